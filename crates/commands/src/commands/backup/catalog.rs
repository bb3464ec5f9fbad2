//! What a place has: its backups by history, and the copied log of each.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail};
use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use strongroom_archive::{
    Archive, ArchiveError, Entry, Head, SegmentError, SegmentFile, SegmentList, Segments, name,
};
use strongroom_backup::{
    Header, Opening,
    segment::{Origin, Segment},
};

use crate::times::time_text;

/// Files that are read at a time.
pub(super) const TOGETHER: usize = 8;

/// A backup, by its beginning.
pub(super) struct Backup {
    pub(super) entry: Entry,
    pub(super) header: Box<Header>,
    pub(super) signed: bool,
}

impl Backup {
    pub(super) fn created_ms(&self) -> u64 {
        let created = self.header.created.parse::<Timestamp>().unwrap_or_default();
        created.as_millisecond().try_into().unwrap_or(0)
    }
}

/// A cluster from its `init` or restore on.
#[derive(Default)]
pub(super) struct History {
    /// The oldest first.
    pub(super) backups: Vec<Backup>,
    pub(super) log: SegmentList,
}

/// The files of a place. Only their names and beginnings were read.
#[derive(Default)]
pub(super) struct Catalog {
    pub(super) histories: BTreeMap<String, History>,
    /// Files that are no backups or can't be read, and why.
    pub(super) others: Vec<(Entry, String)>,
}

impl Catalog {
    pub(super) async fn read(place: &Archive) -> Result<Self, ArchiveError> {
        let mut catalog = Self::of_files(place, place.entries().await?).await;
        let mut ids = BTreeSet::from_iter(Segments::histories(place).await?);
        ids.extend(catalog.histories.keys().cloned());
        for id in ids {
            let log = Segments::new(place, &id).list(0).await?;
            if !log.files.is_empty() || catalog.histories.contains_key(&id) {
                catalog.histories.entry(id).or_default().log = log;
            }
        }
        Ok(catalog)
    }

    /// Of these files alone.
    pub(super) async fn of_files(place: &Archive, entries: Vec<Entry>) -> Self {
        let heads = stream::iter(entries).map(|entry| async { (place.head(&entry).await, entry) });
        let mut catalog = Self::default();
        for (head, entry) in heads.buffer_unordered(TOGETHER).collect::<Vec<_>>().await {
            let problem = match head {
                Ok(Head::Backup { header, signed }) => {
                    let history = catalog.histories.entry(header.history.clone()).or_default();
                    history.backups.push(Backup { entry, header, signed });
                    continue;
                }
                Ok(Head::Unusable(strongroom_backup::Damage::NotABackup)) => {
                    "not a backup".to_owned()
                }
                Ok(Head::Unusable(damage)) => damage.to_string(),
                Err(error) => format!("can't be read: {error}"),
            };
            catalog.others.push((entry, problem));
        }
        for history in catalog.histories.values_mut() {
            history.backups.sort_by_key(|backup| (backup.header.index, backup.signed));
        }
        catalog
    }

    /// Those of the other files that are named like backups: their names, and what is wrong.
    pub(super) fn damaged(&self) -> impl Iterator<Item = (&str, String)> {
        let named = self.others.iter().filter(|(entry, _)| entry.name.ends_with(name::ENDING));
        named.map(|(entry, problem)| (entry.name.as_str(), format!("{}: {problem}", entry.name)))
    }

    /// The history with this id, or the only one.
    pub(super) fn history(&self, id: Option<&str>) -> anyhow::Result<&History> {
        let lines = self.histories.iter().map(|(id, history)| match history.backups.last() {
            Some(newest) => format!(
                "{id} (cluster {}, newest backup {} of {})",
                newest.header.cluster,
                newest.entry.name,
                time_text(newest.created_ms())
            ),
            None => format!("{id} (a log without a backup)"),
        });
        let all = lines.collect::<Vec<_>>().join("; ");
        let mut histories = self.histories.values();
        match (id, histories.next(), histories.next()) {
            (_, None, _) => match self.damaged().next() {
                Some((_, problem)) => bail!("there is no backup that can be restored. {problem}"),
                None => bail!("there is no backup in this place"),
            },
            (Some(id), ..) => self
                .histories
                .get(&id.trim().to_ascii_lowercase())
                .with_context(|| format!("the place has no such history, but: {all}")),
            (None, Some(only), None) => Ok(only),
            (None, ..) => bail!("the place has several histories. Name one with --history: {all}"),
        }
    }
}

/// Reads a segment of the history of `backup`. The same key must have signed both, unless the
/// backup has no signature.
pub(super) async fn read_segment(
    place: &Archive,
    backup: &Opening,
    file: SegmentFile,
) -> Result<Segment, SegmentError> {
    let origin = Origin {
        cluster: &backup.header.cluster,
        history: &backup.header.history,
        is_its_key: &|key| {
            backup.signature.is_empty()
                || strongroom_crypto::verify_backup(key, &backup.digest, &backup.signature).is_ok()
        },
    };
    Segments::new(place, origin.history).read(file, origin).await
}
