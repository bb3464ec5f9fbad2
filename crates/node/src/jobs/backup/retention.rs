//! Deletes the oldest scheduled backups, and the copied log before them.
//!
//! A backup is deleted only if this cluster created it by its schedule, in its present history: a
//! copy of the cluster has the same id, but another history. The order is that of the log, because
//! a clock can be wrong. The caller has just read back a newer backup completely; that one always
//! stays.
//!
//! Extra backups are not counted, so that load can't push history out. They go with the log around them.

use futures::{StreamExt as _, stream};
use strongroom_archive::{Archive, ArchiveError, Entry, Head, Segments, Summary, name};
use strongroom_backup::Header;
use strongroom_base::UnixMillis;

const DAY_MS: u64 = 86_400_000;
/// Beginnings of files that are read at a time.
const TOGETHER: usize = 8;

/// What stays.
#[derive(Clone, Copy)]
pub(super) struct Keep {
    /// The newest scheduled backups; `None`: all.
    pub(super) backups: Option<u32>,
    /// Hours of the log; `None`: all since the oldest of those backups.
    pub(super) log_hours: Option<u32>,
    /// When those hours end.
    pub(super) now: UnixMillis,
}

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

/// Deletes what `keep` does not cover. `newest` is among the backups that stay, under the name `kept`.
/// A file that can't be read or deleted does not keep the others.
pub(super) async fn prune(
    archive: &Archive,
    keep: Keep,
    (kept, newest): (&str, &Summary),
) -> Pruned {
    if keep.backups.is_none() && keep.log_hours.is_none() {
        return Pruned::default();
    }
    let newest = &newest.opening.header;
    let (entries, others): (Vec<_>, Vec<_>) = match archive.entries().await {
        Ok(entries) => entries.into_iter().partition(|entry| is_own(&entry.name)),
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
    known.retain(|(_, header)| is_before(header, newest));
    let mut old = Vec::new();
    if let Some(count) = keep.backups.filter(|_| is_scheduled(kept)) {
        let scheduled = known.iter().copied().filter(|(entry, _)| is_scheduled(&entry.name));
        old = outdated(scheduled, count, (kept, newest));
    }
    known.retain(|(entry, _)| !old.contains(&entry.name.as_str()));

    // A backup that can't be read just now may need more of the log.
    let log_start = if pruned.problem.is_none() { log_start(&known, keep) } else { 0 };
    prune_log(archive, &newest.history, log_start, &mut pruned).await;
    let extras = known
        .iter()
        .filter(|(entry, header)| !is_scheduled(&entry.name) && header.index < log_start);
    old.extend(extras.map(|(entry, _)| entry.name.as_str()));
    for name in old {
        match archive.delete(name).await {
            Ok(()) => pruned.deleted += 1,
            Err(error) => pruned.note(name, &error),
        }
    }
    // A node that is killed leaves its unfinished file.
    let is_old = |name: &str| name::time_ms(name).is_some_and(|time| time + DAY_MS < keep.now.0);
    for Entry { name, .. } in others.iter().filter(|it| is_unfinished(&it.name) && is_old(&it.name))
    {
        if let Err(error) = archive.delete(name).await {
            pruned.note(name, &error);
        }
    }
    pruned
}

/// The index of the backup from which on the log stays.
fn log_start(backups: &[(&Entry, &Header)], keep: Keep) -> u64 {
    let scheduled = backups.iter().filter(|(entry, _)| is_scheduled(&entry.name));
    let oldest = scheduled.map(|(_, header)| header.index).min();
    let by_age = keep.log_hours.and_then(|hours| {
        let since = keep.now.0.saturating_sub(u64::from(hours) * 3_600_000);
        let earlier = backups
            .iter()
            .filter(|(entry, _)| name::time_ms(&entry.name).is_some_and(|time| time <= since));
        earlier.map(|(_, header)| header.index).max()
    });
    oldest.max(by_age).unwrap_or(0)
}

/// Deletes the segments without an entry after `index`, the oldest first.
async fn prune_log(archive: &Archive, history: &str, index: u64, pruned: &mut Pruned) {
    let segments = Segments::new(archive, history);
    let files = match segments.list(0).await {
        Ok(list) => list.files,
        Err(error) => return pruned.note("log", &error),
    };
    let paths: Vec<_> = files
        .into_iter()
        .filter(|file| file.last <= index)
        .map(|file| segments.path(file))
        .collect();
    let deletions =
        stream::iter(paths).map(|path| async move { (archive.delete(&path).await, path) });
    let mut deletions = deletions.buffered(TOGETHER);
    while pruned.problem.is_none()
        && let Some((deleted, path)) = deletions.next().await
    {
        if let Err(error) = deleted {
            pruned.note(&path, &error);
        }
    }
}

fn is_unfinished(name: &str) -> bool {
    let stem = name.strip_suffix(".tmp").and_then(|name| name.rsplit_once('.'));
    stem.is_some_and(|(stem, _random)| is_own(stem))
}

async fn with_head(archive: &Archive, entry: Entry) -> (Entry, Result<Head, ArchiveError>) {
    let head = archive.head(&entry).await;
    (entry, head)
}

/// Whether a cluster gives its own backups such a name.
pub(super) fn is_own(name: &str) -> bool {
    is_scheduled(name) || (name.starts_with(name::EXTRA) && name.ends_with(name::ENDING))
}

/// Whether a backup is of the same history as `newest`, and not newer.
fn is_before(header: &Header, newest: &Header) -> bool {
    header.cluster == newest.cluster
        && header.history == newest.history
        && header.index <= newest.index
}

fn is_scheduled(name: &str) -> bool {
    name.starts_with(name::SCHEDULED) && name.ends_with(name::ENDING)
}

/// Names of the backups that are older than the `keep` newest.
fn outdated<'a>(
    known: impl Iterator<Item = (&'a Entry, &'a Header)>,
    keep: u32,
    (kept, newest): (&str, &Header),
) -> Vec<&'a str> {
    let older = known.filter(|(entry, header)| entry.name != kept && is_before(header, newest));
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
