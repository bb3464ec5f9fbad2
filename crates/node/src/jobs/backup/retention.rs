//! Deletes the oldest scheduled backups.
//!
//! A backup is deleted only if this cluster created it by its schedule, in its present history: a
//! copy of the cluster has the same id, but another history. The order is that of the log, because
//! a clock can be wrong. The caller has just read back a newer backup completely; that one always
//! stays.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use strongroom_archive::{Archive, ArchiveError, Entry, Head, Summary, name};
use strongroom_backup::Header;

/// Beginnings of files that are read at a time.
const TOGETHER: usize = 8;

/// Deletes all but the `keep` newest backups; returns how many. `newest` is among those that stay,
/// under the name `kept`.
///
/// # Errors
///
/// [`ArchiveError`]: older backups may be left.
pub(super) async fn prune(
    archive: &Archive,
    keep: u32,
    (kept, newest): (&str, &Summary),
) -> Result<u64, ArchiveError> {
    let entries = archive.entries().await?.into_iter().filter(|entry| is_scheduled(&entry.name));
    let heads = stream::iter(entries.map(|entry| with_head(archive, entry)));
    let heads: Vec<_> = heads.buffer_unordered(TOGETHER).try_collect().await?;
    let known = heads.iter().filter_map(|(entry, head)| Some((entry, head.header()?)));
    let mut deleted = 0;
    for name in outdated(known, keep, (kept, &newest.opening.header)) {
        archive.delete(name).await?;
        deleted += 1;
    }
    Ok(deleted)
}

async fn with_head(archive: &Archive, entry: Entry) -> Result<(Entry, Head), ArchiveError> {
    let head = archive.head(&entry).await?;
    Ok((entry, head))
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
