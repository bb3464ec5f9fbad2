//! One pass over the deletions that await their destruction, a page at a time.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_base::{LogIndex, UnixMillis};
use strongroom_model::{
    self as model, DELETIONS_PER_DECISION_MAX, Deletion, DeletionQueue, DestructionHold,
    DestructionObstacle, DestructionProgress, DestructionStatus, ScheduledBackups,
};
use strongroom_node::{commit::internal_transactions::COMMIT_TIMEOUT, core::NodeCore};

use super::{
    DestructionJob, commit,
    day::BackupTimes,
    files::{LocationReader, Scrutiny},
    judgement::{DeletionPoint, Finding, LocationJudgement, Verdict},
    members::MemberErasure,
    read_state,
};
use crate::{
    backup::{seal_epoch_of_last_rekey, store::SharedBackupLocation},
    deleted_keys::queue_page,
};

/// The most deletions that one pass keeps in memory, to settle or to record them. The next pass
/// takes the others.
const REMEMBERED_MAX: usize = 100_000;
/// How long a member that responds may take to erase, before that counts as a fault.
const ERASURE_PATIENCE_MS: u64 = 30 * 60_000;
/// The warning about a day that was not kept ends this long after that day.
const POSTPONED_WARNING_MS: u64 = 7 * 86_400_000;

/// New deletions. A transaction that was decided before one of them may still enter the log with its
/// material, for as long as a commit may take. Erasure waits just as long.
pub(super) struct Settling {
    deletions: BTreeSet<Deletion>,
    /// A log index that none of these deletions is after.
    deleted_index: LogIndex,
    since: Instant,
}

impl Settling {
    pub(super) fn is_over(&self) -> bool {
        self.since.elapsed() >= COMMIT_TIMEOUT
    }
}

/// The result of a pass.
#[derive(Default)]
pub(super) struct PassOutcome {
    pub(super) status: DestructionStatus,
    /// How long it took to read the records.
    pub(super) reading_time: Duration,
    /// The deletions that have no log indexes yet.
    new: BTreeSet<Deletion>,
    /// The deletions whose material seems to be gone.
    gone: Vec<(Deletion, DeletionPoint)>,
}

impl PassOutcome {
    /// Notes that something holds up a deletion. The status names the most serious obstacle.
    fn add_hold(&mut self, Finding { obstacle, detail }: Finding, from_index: LogIndex) {
        let is_first =
            |known: &DestructionHold| (obstacle, from_index) < (known.obstacle, known.from_index);
        if self.status.hold.as_ref().is_none_or(is_first) {
            self.status.hold = Some(DestructionHold { obstacle, detail, from_index });
        }
    }
}

/// What a pass knows when it begins.
pub(super) struct Pass<'a> {
    pub(super) core: &'a Arc<NodeCore>,
    pub(super) store: &'a SharedBackupLocation,
    pub(super) scheduled: Option<ScheduledBackups>,
    pub(super) members: MemberErasure,
}

impl Pass<'_> {
    pub(super) async fn run(&self, job: &mut DestructionJob) -> anyhow::Result<PassOutcome> {
        let core = self.core;
        let settled = job.settling.take_if(|settling| settling.is_over());
        let settled_index = core.cluster.raft.applied();
        let times = self.backup_times();
        let (mut outcome, mut after) = (PassOutcome::default(), None);
        loop {
            let began = Instant::now();
            let reading = Arc::clone(core);
            let (last, page) =
                tokio::task::spawn_blocking(move || read_page(&reading, after)).await??;
            outcome.reading_time += began.elapsed();
            let Some(last) = last else { break };
            after = Some(last);

            let mut updates = Vec::new();
            for (deletion, before) in page {
                let mut progress = before;
                if let Some(settled) =
                    settled.as_ref().filter(|new| new.deletions.contains(&deletion))
                {
                    progress.deleted_index = Some(settled.deleted_index);
                    progress.settled_index = Some(settled_index);
                }
                let Some(point) = DeletionPoint::new(deletion.deleted_at, progress) else {
                    outcome.new.extend((outcome.new.len() < REMEMBERED_MAX).then_some(deletion));
                    continue;
                };
                let judgement = match &mut job.judgement {
                    Some(judgement) => judgement,
                    missing => missing.insert(self.judge(&mut job.reader).await),
                };
                let verdict = self.verdict(judgement, point, times.now);
                let progress =
                    with_day(progress, times.day_to_announce(progress.expected_at, &verdict));
                updates.extend((progress != before).then_some((deletion, progress)));
                outcome.status.is_postponed |= progress
                    .postponed_from
                    .is_some_and(|day| times.now < day.plus_ms(POSTPONED_WARNING_MS));
                match verdict {
                    Verdict::Held(finding) => outcome.add_hold(finding, point.deleted_index),
                    Verdict::Gone
                        if self.members.find_unerased(point.deleted_index).is_none()
                            && outcome.gone.len() < REMEMBERED_MAX =>
                    {
                        outcome.gone.push((deletion, point));
                    }
                    Verdict::Gone | Verdict::AfterBackups(_) => {}
                }
            }
            commit(core, |ctx| model::set_destruction_progress(ctx, &updates)).await?;
        }
        job.newest = after;

        if job.settling.is_none() && !outcome.new.is_empty() {
            // No deletion has the index 0, which stands for a file that lacks none.
            let deleted_index = super::last_deletion(core)?.max(LogIndex(1));
            let deletions = std::mem::take(&mut outcome.new);
            job.settling = Some(Settling { deletions, deleted_index, since: Instant::now() });
        }
        if !outcome.gone.is_empty() {
            self.confirm_and_record(job, &mut outcome).await?;
        }
        Ok(outcome)
    }

    /// Looks again, and closely, at what seems to be gone, and records what still is.
    async fn confirm_and_record(
        &self,
        job: &mut DestructionJob,
        outcome: &mut PassOutcome,
    ) -> anyhow::Result<()> {
        // The members were asked before this listing. An earlier one may lack a file of theirs.
        job.reader.scrutiny = Scrutiny::Headers;
        let judgement = job.judgement.insert(self.judge(&mut job.reader).await);
        let members = MemberErasure::ask(self.core)?;
        let mut destroyed = Vec::new();
        for (deletion, point) in std::mem::take(&mut outcome.gone) {
            match judgement.verdict(point, self.keep()) {
                Verdict::Gone if members.find_unerased(point.deleted_index).is_none() => {
                    destroyed.push(deletion);
                }
                Verdict::Held(finding) => outcome.add_hold(finding, point.deleted_index),
                Verdict::Gone | Verdict::AfterBackups(_) => {}
            }
        }

        let examined = self.scheduled.as_ref().map(|scheduled| scheduled.schedule.revision());
        let timelines = self.scheduled.as_ref().map(|scheduled| &scheduled.progress.timelines);
        for deletions in destroyed.chunks(DELETIONS_PER_DECISION_MAX) {
            commit(self.core, |ctx| {
                // A fork that was found meanwhile means that the listing lacks files.
                let now = model::scheduled_backups(ctx)?;
                if now.as_ref().map(|now| &now.progress.timelines) != timelines {
                    return Ok(None);
                }
                model::record_destructions(ctx, examined, deletions)
            })
            .await?;
        }
        if !destroyed.is_empty() {
            tracing::info!(count = destroyed.len(), "deleted key material is destroyed");
            // Another pass is due, because the status may still warn about these.
            job.newest = None;
        }
        Ok(())
    }

    async fn judge(&self, reader: &mut LocationReader) -> LocationJudgement {
        match &self.scheduled {
            Some(scheduled) => reader.judge(self.core, self.store, scheduled).await,
            None => LocationJudgement::without_location(),
        }
    }

    /// Judges a deletion by the location, and then by the members.
    fn verdict(
        &self,
        judgement: &LocationJudgement,
        point: DeletionPoint,
        now: UnixMillis,
    ) -> Verdict {
        let verdict = judgement.verdict(point, self.keep());
        let is_late = now > point.deleted_at.plus_ms(ERASURE_PATIENCE_MS);
        match self.members.find_unerased(point.deleted_index) {
            Some(member) if verdict == Verdict::Gone && (is_late || !member.responds) => {
                let node = format!("node {}", member.node);
                Verdict::Held(Finding::new(DestructionObstacle::UnerasedMember, node))
            }
            _ => verdict,
        }
    }

    fn keep(&self) -> Option<u32> {
        self.scheduled.as_ref().and_then(|scheduled| scheduled.schedule.keep)
    }

    fn backup_times(&self) -> BackupTimes {
        let (core, now) = (self.core, self.core.cluster.time.present());
        let Some(scheduled) = &self.scheduled else {
            return BackupTimes { now, next_due: now, every_hours: 0 };
        };
        // The schedule runs on cluster time, which can be ahead of the calendar.
        let due = scheduled.next_due_time(seal_epoch_of_last_rekey(core));
        let wait_ms = due.0.saturating_sub(core.commit.admission.cluster_time().0);
        let every_hours = scheduled.schedule.every_hours;
        BackupTimes { now, next_due: now.plus_ms(wait_ms), every_hours }
    }
}

/// The last deletion of a page of the queue, and those of the page that still wait.
type WaitingPage = (Option<Deletion>, Vec<(Deletion, DestructionProgress)>);

/// Reads the page of waiting deletions that follows `after`. Blocks on the disk.
fn read_page(core: &NodeCore, after: Option<Deletion>) -> anyhow::Result<WaitingPage> {
    let queue = DeletionQueue::AwaitsDestruction;
    let page = queue_page(&core.replica.state.latest(), queue, after, DELETIONS_PER_DECISION_MAX)?;
    read_state(core, |ctx| {
        let mut waiting = Vec::new();
        for deletion in &page {
            let record = model::find_deleted_key(ctx, deletion.id)?;
            let record = record
                .filter(|record| record.deletion() == *deletion && record.destruction.is_none());
            waiting.extend(record.map(|record| (*deletion, record.progress)));
        }
        Ok((page.last().copied(), waiting))
    })
}

/// Announces `day`, and remembers an earlier day that it breaks.
fn with_day(progress: DestructionProgress, day: Option<UnixMillis>) -> DestructionProgress {
    let broken = progress.expected_at.filter(|announced| day.is_none_or(|day| day > *announced));
    let postponed_from = broken.or(progress.postponed_from);
    // A promise counts as kept again if the new day is no later.
    let postponed_from = postponed_from.filter(|from| day.is_none_or(|day| day > *from));
    DestructionProgress { expected_at: day, postponed_from, ..progress }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_that_moves_later_or_is_withdrawn_is_remembered() {
        let mut progress = DestructionProgress::default();
        for (day, postponed_from) in [
            (None, None),
            (Some(5), None),
            (Some(4), None),
            (Some(6), Some(4)),
            (Some(6), Some(4)),
            (None, Some(6)),
            (Some(7), Some(6)),
            (Some(3), None),
        ] {
            progress = with_day(progress, day.map(UnixMillis));
            assert_eq!(progress.expected_at, day.map(UnixMillis));
            assert_eq!(progress.postponed_from, postponed_from.map(UnixMillis), "{day:?}");
        }
    }
}
