//! Erases deleted key material, and what a rekey replaced, from this node's files.
//!
//! Once a key is deleted, no row contains its encrypted material, but the bytes remain in table
//! files, in snapshots and in the Raft log. The replicated state records when material was last
//! deleted. Every node compares that with what it has erased, and catches up: it rewrites the
//! state's files, takes a snapshot that replaces the old ones, purges the log up to that snapshot,
//! and rewrites the log's files.
//!
//! After a rekey, the same files still have the old keyring record, and the rows under old barrier
//! keys. That erasure rewrites all rows, so it waits until the leader has encrypted them again.
//!
//! A transaction that was decided before the deletion may be proposed after it, and contain the
//! material again, newly encrypted. It has no effect, but it is in the log. The erasure therefore
//! waits until no such transaction can still be in flight. A state received from another node
//! brings that node's files with it, so it is erased again.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_base::{BarrierEpoch, LogIndex};
use strongroom_model::RowTable;
use strongroom_node::{
    commit::internal_transactions,
    core::NodeCore,
    monitoring::warnings::Kind,
    replica::{ReplicaParts, key_index},
    secrets::records::{self, RecordsError},
};
use strongroom_raft::RaftError;
use strongroom_state::TablesReader;
use strongroom_storage::{
    ErasureExtent, ErasurePoint, ErasureProgress, StorageError, SummaryFiles,
};
use tokio::{sync::watch, task::JoinError};

/// Interval between checks for something to erase.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum interval between automatic erasures of deleted keys. Each one rewrites all key material,
/// however little was deleted.
const ERASURE_INTERVAL_MIN: Duration = Duration::from_mins(10);
/// Delay before a failed erasure is retried.
const RETRY_DELAY: Duration = Duration::from_mins(1);
/// How long to delay purging the Raft log for members that still need it to catch up.
const MEMBER_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to delay purging the Raft log until continuous backup has copied the entries. After
/// that, the copied log gets a gap.
const LOG_COPY_TIMEOUT: Duration = Duration::from_mins(1);
/// Time limit for one erasure. Sending an old snapshot to another member, or any other use of the
/// old log, should not take longer.
const ERASURE_TIMEOUT: Duration = Duration::from_mins(15);
/// Interval between checks of a condition that an erasure is waiting for.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Why deleted material is still in the files.
#[derive(Debug, thiserror::Error)]
pub enum ErasureError {
    #[error(transparent)]
    Records(#[from] RecordsError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Raft(#[from] RaftError),
    #[error("the erasure failed unexpectedly")]
    Panicked(#[from] JoinError),
    #[error(
        "the erasure is not finished after {minutes} minutes: {0}",
        minutes = ERASURE_TIMEOUT.as_secs() / 60
    )]
    TakesLong(ErasureStage),
    #[error("the disk is nearly full, and has no room to rewrite files")]
    DiskLow,
}

/// The stage that an erasure has reached, for the error message if it times out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ErasureStage {
    #[error("the files of the state are still being rewritten or read")]
    State,
    #[error("a snapshot is still being taken")]
    Snapshot,
    #[error("an old snapshot or a replaced state is still being read")]
    Readers,
    #[error("other members still need the Raft log to catch up")]
    Purge,
    #[error("the files of the Raft log are still being rewritten")]
    Log,
}

/// Ensures that only one erasure runs at a time, whether this job or an operator starts it.
#[derive(Debug, Default)]
pub struct ErasureLock(tokio::sync::Mutex<LastSeenDeletion>);

/// What this node last had to erase, and when it first saw that.
#[derive(Debug, Default)]
struct LastSeenDeletion(Option<(ErasureExtent, Instant)>);

impl LastSeenDeletion {
    /// Returns how long after `now` a transaction that was decided before the last change in
    /// `wanted` could still be proposed.
    fn time_until_settled(&mut self, wanted: ErasureExtent, now: Instant) -> Duration {
        let known = self.0.filter(|(seen, _)| *seen == wanted);
        let (_, since) = *self.0.insert(known.unwrap_or((wanted, now)));
        internal_transactions::COMMIT_TIMEOUT.saturating_sub(now.saturating_duration_since(since))
    }
}

/// When the last automatic erasure began, and how it ended.
#[derive(Clone, Copy, Debug)]
enum LastAttempt {
    Succeeded(Instant),
    Failed(Instant),
}

impl LastAttempt {
    /// Whether it is too early for the next erasure. An urgent one does not wait for
    /// [`ERASURE_INTERVAL_MIN`].
    fn delays(self, is_urgent: bool, now: Instant) -> bool {
        match self {
            Self::Succeeded(began) => !is_urgent && now < began + ERASURE_INTERVAL_MIN,
            Self::Failed(began) => now < began + RETRY_DELAY,
        }
    }
}

/// Returns everything that can be erased from this node's files now, including what already is.
pub fn erasable(replica: &ReplicaParts) -> Result<ErasureExtent, RecordsError> {
    let view = replica.state.latest();
    let state = view.reader();
    let mut deleted_through = LogIndex(0);
    for table in secret_tables() {
        deleted_through = deleted_through.max(strongroom_state::last_deletion(&state, table)?);
    }
    let below_epoch = rewritten_rekey_epoch(&state)?.max(replica.state.erased().below_epoch);
    Ok(ErasureExtent { deleted_through, below_epoch })
}

/// Returns the barrier epoch that followed the latest rekey, once no row is under an earlier one.
fn rewritten_rekey_epoch(state: &impl TablesReader) -> Result<Option<BarrierEpoch>, RecordsError> {
    let renewal = match records::read_from(state) {
        Err(RecordsError::NotFormed) => None,
        records => records?.cluster.renewal,
    };
    let Some(epoch) = renewal.map(|renewal| renewal.barrier_epoch) else { return Ok(None) };
    Ok((strongroom_state::count_rows_below_epoch(state, epoch)? == 0).then_some(epoch))
}

/// Returns the tables whose deleted rows must be erased, because they are secret even though
/// encrypted.
fn secret_tables() -> [u8; RowTable::SECRET.len()] {
    RowTable::SECRET
        .map(|table| u8::try_from(table.number()).expect("numbers of tables are one byte"))
}

/// Erases deleted key material whenever there is some. Never returns.
pub async fn run(core: Arc<NodeCore>, lock: Arc<ErasureLock>) {
    let mut last_attempt: Option<LastAttempt> = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Ok(wanted) = erasable(&core.replica) else { continue };
        let erased = core.replica.state.erased();
        if erased.covers(wanted) {
            core.monitoring.warnings.succeeded(Kind::Erasure);
            continue;
        }
        lock.0.lock().await.time_until_settled(wanted, Instant::now());
        let now = Instant::now();
        // Rekeys are rare, and the old shares open what one replaced until it is erased. For a purge
        // of the backups, a person waits.
        let is_urgent =
            erased.below_epoch < wanted.below_epoch || crate::backup::purge_awaits_erasure(&core);
        let is_early = last_attempt.is_some_and(|last| last.delays(is_urgent, now));
        // Rewriting needs free space, and a full disk would stop the node.
        if is_early || core.is_draining() || core.replica.disk.is_low() {
            continue;
        }
        last_attempt = Some(match erase(&core, &lock).await {
            Ok(_) => LastAttempt::Succeeded(now),
            Err(error) => {
                tracing::warn!(%error, "deleted key material is not erased from this node's files yet");
                core.monitoring.warnings.failed(Kind::Erasure);
                LastAttempt::Failed(now)
            }
        });
    }
}

/// Erases all that is [`erasable`], and returns the log index up to which deleted key material is
/// erased.
///
/// # Errors
///
/// After an [`ErasureError`], the erasure can be retried.
pub async fn erase(core: &Arc<NodeCore>, lock: &ErasureLock) -> Result<LogIndex, ErasureError> {
    let mut seen = lock.0.lock().await;
    let wanted = erasable(&core.replica)?;
    let deleted = wanted.deleted_through;
    if core.replica.state.erased().covers(wanted) {
        return Ok(deleted);
    }
    let begin = Instant::now();
    tokio::time::sleep(seen.time_until_settled(wanted, begin)).await;
    // Check this even if an operator requested the erasure, because a full disk would stop the
    // node.
    if core.replica.disk.is_low() {
        return Err(ErasureError::DiskLow);
    }
    let stage = watch::Sender::new(ErasureStage::State);
    match tokio::time::timeout(ERASURE_TIMEOUT, erase_extent(core, wanted, &stage)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return Err(error),
        Err(_) => return Err(ErasureError::TakesLong(*stage.borrow())),
    }
    let took_ms = u64::try_from(begin.elapsed().as_millis()).unwrap_or(u64::MAX);
    tracing::info!(
        index = deleted.0,
        below_epoch = wanted.below_epoch.map(|epoch| epoch.0),
        took_ms,
        "deleted key material is erased from this node's files"
    );
    Ok(deleted)
}

/// Runs every stage of an erasure, and reports the current stage in `stage`.
async fn erase_extent(
    core: &Arc<NodeCore>,
    wanted: ErasureExtent,
    stage: &watch::Sender<ErasureStage>,
) -> Result<(), ErasureError> {
    let erasure = loop {
        stage.send_replace(ErasureStage::State);
        let erasure = rewrite_state_files(&core.replica, wanted).await?;
        if replace_snapshots(core, &erasure, stage).await? {
            break erasure;
        }
    };
    let covered =
        core.replica.state.newest_snapshot().map(|newest| newest.manifest().applied_index);
    stage.send_replace(ErasureStage::Purge);
    let through = wanted.deleted_through.max(LogIndex(covered.unwrap_or(0)));
    let through = wait_for_log_copy(&core.replica, through).await;
    core.cluster.raft.purge_through(through, MEMBER_CATCH_UP_TIMEOUT).await?;
    stage.send_replace(ErasureStage::Log);
    let log = core.replica.log.clone();
    tokio::task::spawn_blocking(move || log.rewrite()).await??;
    let state = core.replica.state.clone();
    let summaries = SummaryFiles::in_directory(&core.replica.data);
    tokio::task::spawn_blocking(move || {
        if let Some(epoch) = wanted.below_epoch {
            key_index::delete_summaries_below_epoch(&summaries, epoch)?;
        }
        state.record_erased(&erasure, wanted)
    })
    .await??;
    Ok(())
}

/// Waits until continuous backup has copied the batches up to `index`, or times out. Returns how
/// far to purge the Raft log: the last entries of an idle cluster are never copied, but contain no
/// key material.
async fn wait_for_log_copy(replica: &ReplicaParts, index: LogIndex) -> LogIndex {
    let needed = index.min(replica.backups.last_batch());
    let mut progress = replica.backups.progress.subscribe();
    let copied = progress.wait_for(|now| !now.is_copying_log() || now.copied >= needed);
    match tokio::time::timeout(LOG_COPY_TIMEOUT, copied).await {
        Ok(Ok(now)) if now.is_copying_log() => index.min(now.copied),
        _ => index,
    }
}

/// Rewrites this node's table files so that they contain nothing in `wanted`. Retries while a reader
/// prevents that.
pub(super) async fn rewrite_state_files(
    replica: &ReplicaParts,
    wanted: ErasureExtent,
) -> Result<ErasurePoint, ErasureError> {
    let has_rekey_leftovers = || replica.state.erased().below_epoch < wanted.below_epoch;
    loop {
        let state = replica.state.clone();
        let rewrites_all = has_rekey_leftovers();
        let rewritten = tokio::task::spawn_blocking(move || {
            if rewrites_all {
                state.erase_replaced_values()
            } else {
                state.erase_deleted_rows(&secret_tables())
            }
        })
        .await??;
        match rewritten {
            // A snapshot from another member has replaced the state meanwhile.
            Some(_) if !rewrites_all && has_rekey_leftovers() => {}
            Some(erasure) => return Ok(erasure),
            // A reader, such as a scrub, still prevents the removal of deleted rows.
            None => tokio::time::sleep(CHECK_INTERVAL).await,
        }
    }
}

/// Takes a snapshot, and waits until no older snapshot and no replaced state remains. Returns
/// `false` if the state was replaced meanwhile.
async fn replace_snapshots(
    core: &NodeCore,
    erasure: &ErasurePoint,
    stage: &watch::Sender<ErasureStage>,
) -> Result<bool, ErasureError> {
    loop {
        match core.replica.state.erasure_progress(erasure)? {
            ErasureProgress::Done => return Ok(true),
            ErasureProgress::Replaced => return Ok(false),
            ErasureProgress::NoSnapshot => {
                stage.send_replace(ErasureStage::Snapshot);
                core.cluster.raft.snapshot_now().await?;
            }
            ErasureProgress::OldSnapshots | ErasureProgress::OldState => {
                stage.send_replace(ErasureStage::Readers);
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_erasure_that_takes_too_long_says_what_it_was_at() {
        let error = ErasureError::TakesLong(ErasureStage::Snapshot).to_string();
        assert_eq!(
            error,
            "the erasure is not finished after 15 minutes: a snapshot is still being taken"
        );
    }

    #[test]
    fn what_a_rekey_replaced_waits_only_after_a_failure() {
        let start = Instant::now();
        let (soon, later) = (start + CHECK_INTERVAL, start + ERASURE_INTERVAL_MIN);
        assert!(LastAttempt::Succeeded(start).delays(false, soon));
        assert!(!LastAttempt::Succeeded(start).delays(false, later));
        assert!(!LastAttempt::Succeeded(start).delays(true, soon));
        assert!(LastAttempt::Failed(start).delays(true, soon));
        assert!(!LastAttempt::Failed(start).delays(true, start + RETRY_DELAY));
    }

    #[test]
    fn a_deletion_is_left_alone_as_long_as_what_was_decided_before_may_be_proposed() {
        let (mut seen, start) = (LastSeenDeletion::default(), Instant::now());
        let second = Duration::from_secs(1);
        let through = |index| ErasureExtent { deleted_through: LogIndex(index), below_epoch: None };
        assert_eq!(
            seen.time_until_settled(through(5), start),
            internal_transactions::COMMIT_TIMEOUT
        );
        let left = internal_transactions::COMMIT_TIMEOUT - second;
        assert_eq!(seen.time_until_settled(through(5), start + second), left);
        assert_eq!(
            seen.time_until_settled(through(5), start + internal_transactions::COMMIT_TIMEOUT),
            Duration::ZERO
        );
        let next = start + 2 * internal_transactions::COMMIT_TIMEOUT;
        assert_eq!(
            seen.time_until_settled(through(6), next),
            internal_transactions::COMMIT_TIMEOUT
        );
    }
}
