//! An inventory of a backup location: its backups and log segments, by cluster history and
//! timeline.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use anyhow::{Context as _, bail, ensure};
use futures::{StreamExt as _, stream};
use strongroom_admin_workflows::units::time_text;
use strongroom_backup_format::BackupFileHeader;
use strongroom_storage_targets::{
    BackupHead, ListedFile, SegmentFolder, StorageLocation, StorageLocationError, name,
};

use crate::{
    timelines::{self, BackupTimeline, ListedBackup},
    writers,
};

/// The number of files that are read or deleted concurrently.
pub const CONCURRENT_FILES: usize = 8;
/// How many of the newest backups behind delete markers are read. Retention can leave any number of
/// older ones.
const DELETED_BACKUPS_MAX: usize = 200;

/// The files in a backup location, grouped by timeline. It is built from file names and headers,
/// and only overlapping log segments are read in full.
#[derive(Default)]
pub struct BackupCatalog {
    /// The timelines, sorted by cluster history.
    pub branches: Vec<BackupTimeline>,
    /// The files that are not backups or can't be read, each with the reason.
    pub unusable_files: Vec<(ListedFile, String)>,
    /// Warnings about what else the location contains, or may contain.
    pub notes: Vec<String>,
    /// Why the location may have files that the catalog lacks: a listing failed or ended early.
    pub failed_listing: Option<String>,
}

impl BackupCatalog {
    /// Reads the catalog of the single backup `name`, with a note if its location has more.
    pub async fn read_one(location: &StorageLocation, name: &str) -> anyhow::Result<Self> {
        let entry = location.entries().await?.into_iter().find(|entry| entry.name == name);
        let entry = entry.with_context(|| format!("{name} does not exist"))?;
        let (mut catalog, _) = Self::from_entries(location, vec![entry]).await;
        if let Some(branch) = catalog.branches.first() {
            catalog
                .notes
                .extend(more_in_location_warning(location, &branch.backups[0].header).await);
        }
        Ok(catalog)
    }

    /// Lists all backups and log segments in a location, including those behind delete markers, and
    /// groups them into timelines.
    pub async fn read(location: &StorageLocation) -> Result<Self, StorageLocationError> {
        let mut catalog = Self::from_visible_files(location, location.entries().await?).await?;
        match catalog.add_deleted(location).await {
            Ok(()) => {}
            Err(error @ StorageLocationError::Refused(_)) => catalog.notes.push(format!(
                "files behind delete markers can't be listed, which needs s3:ListBucketVersions: {error}"
            )),
            Err(error) => catalog.note_failed_listing(&error),
        }
        for branch in std::mem::take(&mut catalog.branches) {
            catalog
                .branches
                .extend(writers::split_by_writer(location, branch, &mut catalog.notes).await);
        }
        timelines::link_timelines(&mut catalog.branches);
        Ok(catalog)
    }

    fn note_failed_listing(&mut self, error: &StorageLocationError) {
        self.failed_listing = Some(format!(
            "the result is incomplete: the backup location may have newer files behind delete markers, but {error}"
        ));
    }

    /// Builds a catalog from these backup files and the location's log segments, ignoring files
    /// behind delete markers.
    async fn from_visible_files(
        location: &StorageLocation,
        entries: Vec<ListedFile>,
    ) -> Result<Self, StorageLocationError> {
        let (mut catalog, _) = Self::from_entries(location, entries).await;
        for (history, id) in SegmentFolder::branches(location).await? {
            catalog.timeline_mut(&history, &id);
        }
        for branch in &mut catalog.branches {
            branch.log_segments = branch.segment_folder(location).list(0).await?;
        }
        catalog.branches.retain(|branch| branch.last_index() > 0);
        Ok(catalog)
    }

    /// Reads the header of each file, and sorts the files into the backups of each timeline and
    /// unusable ones. It lists no log segments. Also returns the first failure of the object store.
    async fn from_entries(
        location: &StorageLocation,
        entries: Vec<ListedFile>,
    ) -> (Self, Option<StorageLocationError>) {
        let heads =
            stream::iter(entries).map(|entry| async { (location.read_head(&entry).await, entry) });
        let (mut catalog, mut failure) = (Self::default(), None);
        for (head, entry) in heads.buffer_unordered(CONCURRENT_FILES).collect::<Vec<_>>().await {
            let problem = match head {
                Ok(BackupHead::Backup { header, signed: is_signed }) => {
                    let branch = catalog.timeline_mut(&header.history, header.branch());
                    branch.backups.push(ListedBackup { entry, header, is_signed });
                    continue;
                }
                Ok(BackupHead::Unusable(strongroom_backup_format::BackupDamage::NotABackup)) => {
                    "not a backup".to_owned()
                }
                Ok(BackupHead::Unusable(damage)) => damage.to_string(),
                Err(error) => {
                    let problem = format!("can't be read: {error}");
                    failure = failure
                        .or(matches!(error, StorageLocationError::Store(_)).then_some(error));
                    problem
                }
            };
            catalog.unusable_files.push((entry, problem));
        }
        for branch in &mut catalog.branches {
            branch.backups.sort_by_key(|backup| (backup.header.index, backup.is_signed));
        }
        (catalog, failure)
    }

    /// Returns the timeline with this id in this cluster history, and adds it if it is missing.
    fn timeline_mut(&mut self, history: &str, id: &str) -> &mut BackupTimeline {
        let found = self.branches.binary_search_by_key(&(history, id), |it| (&it.history, &it.id));
        let position = found.unwrap_or_else(|position| {
            self.branches.insert(position, BackupTimeline::new(history, id));
            position
        });
        &mut self.branches[position]
    }

    /// Adds the files behind delete markers that lead further than the visible files. Retention
    /// never deletes such files.
    async fn add_deleted(
        &mut self,
        location: &StorageLocation,
    ) -> Result<(), StorageLocationError> {
        let mut entries = location.deleted_entries("").await?;
        entries.retain(|entry| entry.name.ends_with(name::EXTENSION));
        entries.sort_by_cached_key(|entry| Reverse(name::backup_name_time_ms(&entry.name)));
        entries.truncate(DELETED_BACKUPS_MAX);
        let (deleted, failure) = Self::from_entries(location, entries).await;
        failure.iter().for_each(|error| self.note_failed_listing(error));
        if let Some((_, problem)) = deleted.damaged().next() {
            self.notes.push(format!("behind a delete marker is {problem}"));
        }
        for mut hidden in deleted.branches {
            let newest = hidden.backups.pop().expect("a backup has made this branch");
            let branch = self.timeline_mut(&hidden.history, &hidden.id);
            branch.visible_through = Some(branch.last_index());
            if branch.last_reachable_index() < newest.header.index {
                branch.behind_delete_markers.push(newest.entry.name.clone());
                branch.backups.push(newest);
            }
        }
        for branch in self.branches.iter_mut().filter(|branch| !branch.backups.is_empty()) {
            branch.visible_through = branch.visible_through.or(Some(branch.last_index()));
            let segments = branch.segment_folder(location);
            let files = segments.list_deleted(branch.last_reachable_index()).await?;
            branch.behind_delete_markers.extend(files.iter().map(|file| segments.path(*file)));
            branch.log_segments.files.extend(files);
            branch.log_segments.files.sort_unstable();
        }
        Ok(())
    }

    /// Returns the name and the problem of each unusable file that is named like a backup.
    pub fn damaged(&self) -> impl Iterator<Item = (&str, String)> {
        let named =
            self.unusable_files.iter().filter(|(entry, _)| entry.name.ends_with(name::EXTENSION));
        named.map(|(entry, problem)| (entry.name.as_str(), format!("{}: {problem}", entry.name)))
    }

    /// Returns the timelines grouped by the id of their cluster history.
    pub fn histories(&self) -> BTreeMap<&str, &[BackupTimeline]> {
        let histories = self.branches.chunk_by(|one, other| one.history == other.history);
        histories.map(|branches| (branches[0].history.as_str(), branches)).collect()
    }

    /// Returns the timelines of each cluster, with all its histories. A history without a backup names
    /// no cluster, and counts as one of its own.
    pub fn clusters(&self) -> Vec<Vec<BackupTimeline>> {
        let mut clusters = BTreeMap::<_, Vec<_>>::new();
        for (id, timelines) in self.histories() {
            let cluster = newest_backup(timelines).map_or(id, |it| &it.header.cluster);
            clusters.entry(cluster).or_default().extend_from_slice(timelines);
        }
        clusters.into_values().collect()
    }

    /// Returns the timelines of one cluster: the one that has this history, or else this branch, or
    /// else the only one. Fails if there is none or the choice is ambiguous.
    pub fn select_cluster(
        &self,
        history: Option<&str>,
        branch: Option<&str>,
    ) -> anyhow::Result<Vec<BackupTimeline>> {
        if self.branches.is_empty() {
            match self.damaged().next() {
                Some((_, problem)) => bail!("there is no backup that can be restored. {problem}"),
                None => bail!("there is no backup in this location"),
            }
        }
        let is_selected = |it: &BackupTimeline| match (history, branch) {
            (Some(id), _) => it.history == id,
            (None, Some(id)) => id.starts_with(&it.folder),
            (None, None) => !it.is_removed,
        };
        let mut clusters = self.clusters();
        clusters.retain(|timelines| timelines.iter().any(is_selected));
        ensure!(clusters.len() < 2, self.several_histories_error(""));
        clusters.pop().with_context(|| match history {
            Some(_) => format!(
                "the backup location has no such history, but: {}",
                self.describe_histories()
            ),
            None => {
                "the backup location has no such branch: see `strongroom backup list`".to_owned()
            }
        })
    }

    /// Returns the error for a location in which a person must choose. `advice` is empty, or a sentence
    /// with a space after it.
    pub(crate) fn several_histories_error(&self, advice: &str) -> String {
        format!(
            "the backup location has several histories. Name one with --branch. {advice}The newest first: {}",
            self.describe_histories()
        )
    }

    fn describe_histories(&self) -> String {
        let mut all = Vec::from_iter(self.histories().into_values());
        all.sort_by_key(|it| Reverse(newest_backup(it).map(ListedBackup::created_ms)));
        Vec::from_iter(all.into_iter().map(describe_history)).join("; ")
    }
}

/// Returns the most recently created backup on any timeline of a cluster history.
fn newest_backup(history: &[BackupTimeline]) -> Option<&ListedBackup> {
    history.iter().flat_map(|it| &it.backups).max_by_key(|it| it.created_ms())
}

/// Describes a cluster history in a backup location: its id, its newest backup, and the point that
/// it was restored from.
pub(crate) fn describe_history(branches: &[BackupTimeline]) -> String {
    let id = &branches[0].history;
    let Some(newest) = newest_backup(branches) else {
        return format!("{id} (a log without a backup)");
    };
    let restored = newest
        .header
        .restored_from
        .as_ref()
        .map(|from| format!(", restored from {} at log index {}", from.history, from.index));
    format!(
        "{id} (cluster {}, newest backup {} of {}{})",
        newest.header.cluster,
        newest.entry.name,
        time_text(newest.created_ms()),
        restored.unwrap_or_default()
    )
}

/// Returns a warning if the user named a single backup, but its location has more: a later backup
/// or log, another timeline, or another history of the cluster.
pub async fn more_in_location_warning(
    location: &StorageLocation,
    named: &BackupFileHeader,
) -> Option<String> {
    let listed = async {
        let mut entries = location.entries().await?;
        entries.retain(|entry| entry.name.ends_with(name::EXTENSION));
        BackupCatalog::from_visible_files(location, entries).await
    };
    let catalog = match listed.await {
        Ok(catalog) => catalog,
        Err(error) => {
            return Some(format!("only this file is used, and its place may have more: {error}"));
        }
    };
    let more = catalog.branches.iter().filter_map(|branch| {
        let of_cluster =
            || branch.backups.iter().map(|it| &it.header).filter(|it| it.cluster == named.cluster);
        if branch.history != named.history {
            return of_cluster().next().map(|_| "another history");
        }
        if branch.id != named.branch() {
            return Some("another branch");
        }
        if branch.log_segments.files.iter().any(|file| file.last > named.index) {
            return Some("the log after it");
        }
        of_cluster()
            .any(|it| it.index > named.index || it.created > named.created)
            .then_some("a later backup")
    });
    let more = Vec::from_iter(more.collect::<BTreeSet<_>>()).join(", ");
    (!more.is_empty()).then(|| format!(
        "only this file is used, but its place has more, which can have further keys and revocations: {more}. \
         To use that, name the directory or prefix"
    ))
}
