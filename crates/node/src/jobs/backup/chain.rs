//! The leader's check that an unbroken chain leads from the newest backup to the last copied entry.
//!
//! Each check lists the files, and compares their lengths with those that this leader has seen. The
//! regular ones also read a few segments, in turn, and now and then the backup.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use strongroom_archive::{Archive, ArchiveError, SegmentError, SegmentFile, Segments};
use strongroom_backup::segment::Origin;
use strongroom_base::LogIndex;
use strongroom_model::{BackupProgress, BaseBackup, LogStep};
use tokio::task::JoinSet;

/// Between two regular checks.
const EVERY: Duration = Duration::from_secs(30);
/// Before material is released, the chain is checked again unless checks would take more than this
/// share of the time.
const SHARE_OF_TIME: u32 = 10;
/// A regular check reads this many segments, or until it has read [`READ_BYTES`].
const READ_FILES: usize = 16;
const READ_BYTES: u64 = 1 << 20;
/// A log is long if it has more files than this, each of which costs a restore a request.
const LONG_FILES: usize = 20_000;
/// Or if it has more bytes than this, and [`LONG_TIMES`] as many as the backup.
const LONG_BYTES: u64 = 1 << 30;
const LONG_TIMES: u64 = 4;

/// What a leader knows of the chain.
#[derive(Default)]
pub(super) struct ChainCheck {
    next_regular: Option<Instant>,
    not_before: Option<Instant>,
    /// Lengths of the segments that were read, by their first and last entries.
    lengths: BTreeMap<(u64, u64), u64>,
    /// The last entry of the segment that was read last.
    read_through: u64,
    /// The name of the newest backup, and the task that ends when it finds damage there.
    base_check: Option<(String, JoinSet<Option<String>>)>,
}

impl ChainCheck {
    /// Notes a segment that was read completely.
    pub(super) fn verified(&mut self, file: SegmentFile) {
        self.lengths.insert((file.first, file.last), file.bytes);
        if self.lengths.len() > LONG_FILES {
            self.lengths.pop_first();
        }
    }

    /// Checks the chain if that is due. Returns why a full backup is needed, if one is.
    pub(super) async fn run(
        &mut self,
        place: &Arc<Archive>,
        origin: Origin<'_>,
        progress: &BackupProgress,
        releases_material: bool,
    ) -> Result<Option<LogStep>, ArchiveError> {
        let began = Instant::now();
        let is_regular = self.next_regular <= Some(began);
        let is_due = self.not_before <= Some(began) && (is_regular || releases_material);
        if !is_due || !progress.has_chain() {
            return Ok(None);
        }

        let segments = Segments::new(place, origin.history);
        let base = &progress.base;
        let (backups, list) = tokio::try_join!(place.entries(), segments.list(base.index.0))?;
        let pause = (began.elapsed() * SHARE_OF_TIME).min(EVERY);
        let chain = list.chain_after(base.index.0);
        let reached = chain.last().map_or(base.index.0, |file| file.last);
        let gap = |reached, problem| Ok(Some(LogStep::Gap { reached: LogIndex(reached), problem }));

        if !backups.iter().any(|file| file.name == base.name && file.bytes == base.bytes) {
            return gap(0, format!("{} is missing, or has another length", base.name));
        }
        if let Some(damage) = self.damage_of(place, base) {
            return gap(0, format!("{} is damaged: {damage}", base.name));
        }
        if reached < progress.copied.0 {
            let end = SegmentFile { first: progress.copied.next().0, last: 0, bytes: 0 };
            let next = list.files.iter().find(|file| file.last > reached).unwrap_or(&end);
            return gap(reached, segments.describe_gap(reached, *next));
        }
        for file in self.files_to_read(&chain, is_regular) {
            match segments.read(file, origin).await {
                Ok(_) => self.verified(file),
                Err(SegmentError::Place(error)) => return Err(error),
                Err(damage) => return gap(file.first - 1, damage.to_string()),
            }
        }

        self.not_before = Some(began + pause);
        if is_regular {
            self.next_regular = Some(began + EVERY);
        }
        Ok((progress.extra_backup.is_none() && is_long(&chain, base.bytes))
            .then_some(LogStep::Long))
    }

    /// A task reads the backup, because copying must not wait for that.
    fn damage_of(&mut self, place: &Arc<Archive>, base: &BaseBackup) -> Option<String> {
        self.base_check.take_if(|(name, _)| *name != base.name);
        let (_, task) = self.base_check.get_or_insert_with(|| (base.name.clone(), JoinSet::new()));
        if task.is_empty() {
            task.spawn(read_until_damaged(Arc::downgrade(place), base.clone()));
        }
        task.try_join_next()?.ok()?
    }

    /// A file whose length has changed, and in a regular check those whose turn it is.
    fn files_to_read(&mut self, chain: &[SegmentFile], is_regular: bool) -> Vec<SegmentFile> {
        let resized = chain.iter().find(|file| {
            self.lengths.get(&(file.first, file.last)).is_some_and(|bytes| *bytes != file.bytes)
        });
        let mut files = Vec::from_iter(resized.copied());
        if !is_regular {
            return files;
        }

        let (read, unread) =
            chain.split_at(chain.partition_point(|file| file.last <= self.read_through));
        let mut bytes = 0;
        for file in unread.iter().chain(read).take(READ_FILES) {
            files.push(*file);
            self.read_through = file.last;
            bytes += file.bytes;
            if bytes >= READ_BYTES {
                break;
            }
        }
        files
    }
}

/// Reads a backup again and again, on average as fast as segments are read. `None` once the place is closed.
async fn read_until_damaged(place: Weak<Archive>, base: BaseBackup) -> Option<String> {
    let checks = u32::try_from(base.bytes / READ_BYTES + 1).unwrap_or(u32::MAX);
    loop {
        // A store announces no damage, so there is no state to wait on. The pause limits the traffic.
        tokio::time::sleep(EVERY * checks).await;
        // The other checks find a file that is missing, and a store that is down.
        if let Err(ArchiveError::Damaged(damage)) =
            place.upgrade()?.verify(&base.name, |_| ()).await
        {
            return Some(damage.to_string());
        }
    }
}

/// Whether a replay would take much longer than the restore of a backup.
fn is_long(chain: &[SegmentFile], backup_bytes: u64) -> bool {
    let bytes = chain.iter().map(|file| file.bytes).fold(0, u64::saturating_add);
    chain.len() > LONG_FILES || bytes > LONG_BYTES.max(backup_bytes * LONG_TIMES)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chain(files: u64, bytes: u64) -> Vec<SegmentFile> {
        (1..=files).map(|index| SegmentFile { first: index, last: index, bytes }).collect()
    }

    #[test]
    fn a_log_is_long_by_its_files_or_in_comparison_with_its_backup() {
        assert!(!is_long(&chain(100, 8 << 20), 1));
        assert!(is_long(&chain(200, 8 << 20), 1));
        assert!(!is_long(&chain(200, 8 << 20), 1 << 30));
        assert!(is_long(&chain(20_001, 1), 1 << 30));
    }

    #[test]
    fn regular_checks_read_every_file_in_turn_and_others_only_a_resized_one() {
        let mut check = ChainCheck::default();
        let chain = chain(3, READ_BYTES / 2);
        assert_eq!(check.files_to_read(&chain, true), [chain[0], chain[1]]);
        assert_eq!(check.files_to_read(&chain, true), [chain[2], chain[0]]);
        assert_eq!(check.files_to_read(&chain, false), []);
        check.verified(SegmentFile { bytes: 5, ..chain[1] });
        assert_eq!(check.files_to_read(&chain, false), [chain[1]]);
    }
}
