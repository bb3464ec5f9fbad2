//! Deletes the oldest scheduled backups.
//!
//! A backup is deleted only if this cluster created it by its schedule, in its present history: a
//! copy of the cluster has the same id, but another history. The order is that of the log, because
//! a clock can be wrong. The caller has just read back a newer backup completely; that one always
//! stays.

use futures::{StreamExt as _, stream};
use strongroom_archive::{Archive, ArchiveError, Entry, Head, Summary, name};
use strongroom_backup::Header;

use crate::cluster::clock;

const DAY_MS: u64 = 86_400_000;
/// Beginnings of files that are read at a time.
const TOGETHER: usize = 8;

/// What became of the oldest backups.
#[derive(Default)]
pub(super) struct Pruned {
    pub(super) deleted: u64,
    /// Why some may be left.
    pub(super) problem: Option<String>,
}

impl Pruned {
    /// What is gone already needs no deletion.
    fn note(&mut self, name: &str, error: &ArchiveError) {
        if !matches!(error, ArchiveError::NotFound { .. }) {
            self.problem.get_or_insert_with(|| format!("{name}: {error}"));
        }
    }
}

/// Deletes all but the `keep` newest backups. `newest` is among those that stay, under the name `kept`.
/// A file that can't be read or deleted does not keep the others.
pub(super) async fn prune(
    archive: &Archive,
    keep: u32,
    (kept, newest): (&str, &Summary),
) -> Pruned {
    let (entries, others): (Vec<_>, Vec<_>) = match archive.entries().await {
        Ok(entries) => entries.into_iter().partition(|entry| is_scheduled(&entry.name)),
        Err(error) => return Pruned { deleted: 0, problem: Some(error.to_string()) },
    };
    let heads = stream::iter(entries.into_iter().map(|entry| with_head(archive, entry)));
    let heads: Vec<_> = heads.buffer_unordered(TOGETHER).collect().await;
    let (mut pruned, mut known) = (Pruned::default(), Vec::new());
    for (entry, head) in &heads {
        match head {
            Ok(head) => known.extend(head.header().map(|header| (entry, header))),
            Err(error) => pruned.note(&entry.name, error),
        }
    }
    for name in outdated(known.into_iter(), keep, (kept, &newest.opening.header)) {
        match archive.delete(name).await {
            Ok(()) => pruned.deleted += 1,
            Err(error) => pruned.note(name, &error),
        }
    }
    // A node that is killed leaves its unfinished file. Names sort by time.
    let yesterday = clock::wall_now().0.saturating_sub(DAY_MS);
    let old = name::new(name::SCHEDULED, yesterday, [0; 4]);
    for Entry { name, .. } in others.iter().filter(|it| is_unfinished(&it.name) && it.name < old) {
        if let Err(error) = archive.delete(name).await {
            pruned.note(name, &error);
        }
    }
    pruned
}

fn is_unfinished(name: &str) -> bool {
    let stem = name.strip_suffix(".tmp").and_then(|name| name.rsplit_once('.'));
    stem.is_some_and(|(stem, _random)| is_scheduled(stem))
}

async fn with_head(archive: &Archive, entry: Entry) -> (Entry, Result<Head, ArchiveError>) {
    let head = archive.head(&entry).await;
    (entry, head)
}

pub(super) fn is_scheduled(name: &str) -> bool {
    name.starts_with(name::SCHEDULED) && name.ends_with(name::ENDING)
}

/// Names of the backups that are older than the `keep` newest.
fn outdated<'a>(
    known: impl Iterator<Item = (&'a Entry, &'a Header)>,
    keep: u32,
    (kept, newest): (&str, &Header),
) -> Vec<&'a str> {
    let ours = |header: &Header| {
        (&header.cluster, &header.history) == (&newest.cluster, &newest.history)
            && header.index <= newest.index
    };
    let older = known.filter(|(entry, header)| entry.name != kept && ours(header));
    let mut older: Vec<_> = older.map(|(entry, header)| (header.index, &*entry.name)).collect();
    older.sort_unstable_by(|one, other| other.cmp(one));
    let others = usize::try_from(keep).unwrap_or(usize::MAX).saturating_sub(1);
    older.into_iter().skip(others).map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(history: &str, index: u64) -> Header {
        Header {
            cluster: "c".to_owned(),
            history: history.to_owned(),
            account: String::new(),
            region: String::new(),
            partition: String::new(),
            seal_epoch: 1,
            shares: 1,
            threshold: 1,
            index,
            created: String::new(),
            node: 1,
            program: String::new(),
            cluster_version: 2,
            audit_size: 1,
            audit_root: String::new(),
            bytes: 1,
        }
    }

    fn outdated_of(files: &[(&str, Header)], keep: u32) -> Vec<String> {
        let entries: Vec<_> =
            files.iter().map(|(name, _)| Entry { name: (*name).to_owned(), bytes: 9 }).collect();
        let known = entries.iter().zip(files.iter().map(|(_, header)| header));
        let names = outdated(known, keep, ("new", &header("h", 9)));
        names.into_iter().map(str::to_owned).collect()
    }

    #[test]
    fn only_older_backups_of_this_history_are_deleted_and_never_the_newest() {
        let foreign = Header { cluster: "other".to_owned(), ..header("h", 1) };
        let files = [
            ("a", header("h", 3)),
            ("b", header("h", 7)),
            ("c", header("h", 5)),
            ("new", header("h", 9)),
            ("later", header("h", 10)),
            ("copy", header("other", 1)),
            ("foreign", foreign),
        ];
        assert_eq!(outdated_of(&files, 0), ["b", "c", "a"]);
        assert_eq!(outdated_of(&files, 1), ["b", "c", "a"]);
        assert_eq!(outdated_of(&files, 2), ["c", "a"]);
        assert_eq!(outdated_of(&files, 4), <[&str; 0]>::default());
    }

    #[test]
    fn backups_that_people_created_have_other_names() {
        let manual = name::new(name::MANUAL, 1_797_753_600_000, [0; 4]);
        let scheduled = name::new(name::SCHEDULED, 1_797_753_600_000, [0; 4]);
        assert!(!is_scheduled(&manual));
        assert!(is_scheduled(&scheduled));
    }
}
