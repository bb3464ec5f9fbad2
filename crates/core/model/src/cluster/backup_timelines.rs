//! Backup timelines, which the command line calls branches (ADR 0086).
//!
//! A cluster writes its backups to one timeline. If it finds files from another cluster with the
//! same identity, it raises an alert, and forks a new timeline if that cluster has written to its
//! own.

use std::ops::Range;

use strongroom_audit::Operation;
use strongroom_base::{HistoryId, LogIndex, UnixMillis};
use strongroom_store_proto::store::{self, BackupFork};

use super::backup_progress::BackupProgress;
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::permit_on_account,
    },
    decision::{ApprovalStatus, DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    rows::read::ReadError,
};

/// The number of forks that fit in a backup's header. Older forks are forgotten, and count as other
/// timelines.
const FORKS_MAX: usize = 16;
/// The maximum number of other timelines that are remembered. If a backup location has more, the
/// alert keeps being raised.
const OTHER_TIMELINES_MAX: usize = 4_096;
/// The maximum number of forks that are remembered as separate gaps of the audit log. Older ones are
/// merged.
const FORK_GAPS_MAX: usize = 16;

/// The backup timelines that this cluster knows of since it was initialised or last restored: its
/// own, and those of other clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupTimelines {
    /// The cluster history (since `init` or the last restore) that these timelines belong to.
    history: Option<HistoryId>,
    /// The forks that lead to this cluster's own timeline, oldest first.
    pub forks: Vec<BackupFork>,
    /// The ids of other backup timelines that this cluster has left or already reported, so that
    /// they raise no new alert.
    reported_timelines: Vec<String>,
    /// Whether an administrator has yet to acknowledge the latest fork.
    pub has_unacknowledged_fork: bool,
}

/// A fork that the leader detected: files in the backup location that another cluster with the same
/// identity wrote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DetectedFork {
    /// A message that names one of the foreign files.
    pub problem: String,
    /// The timelines that were not known before.
    pub new_timelines: Vec<String>,
    /// A random id for this cluster's next timeline, or `None` if no other cluster has written to
    /// the current one.
    pub next_timeline_id: Option<u32>,
    /// The last log index up to which the current timeline's files are this cluster's own.
    pub shared_through: LogIndex,
    /// The part of the audit log beside which the other side can have events: from the last backup that
    /// both share, to the present end.
    pub events: Range<u64>,
    /// The automatic backups of the current timeline, whichever side wrote them, oldest first.
    pub backups: Vec<store::BackupBeforeFork>,
}

impl BackupTimelines {
    /// Returns the id of the timeline that this cluster writes to. The first timeline's id is
    /// derived from the history id.
    #[must_use]
    pub fn own_timeline_id(&self) -> String {
        match self.forks.last() {
            Some(fork) => fork.branch.clone(),
            None => self.history.map_or_else(String::new, |id| id.to_string()[..8].to_owned()),
        }
    }

    /// Returns whether this cluster has left the timeline, or has already reported it.
    #[must_use]
    pub fn is_reported(&self, timeline_id: &str) -> bool {
        self.reported_timelines.iter().any(|other| other == timeline_id)
    }

    /// Raises the fork alert and remembers the other timelines. Starts a new timeline if another
    /// cluster has written to this one's.
    fn record_fork(&mut self, fork: &DetectedFork) {
        self.has_unacknowledged_fork = true;
        self.reported_timelines.extend(fork.new_timelines.iter().cloned());
        if let Some(id) = fork.next_timeline_id {
            self.reported_timelines.push(self.own_timeline_id());
            self.forks.push(BackupFork {
                branch: format!("{id:08x}"),
                parent: self.own_timeline_id(),
                shared_through: fork.shared_through.0,
            });
        }
        self.forks.drain(..self.forks.len().saturating_sub(FORKS_MAX));
        self.reported_timelines
            .drain(..self.reported_timelines.len().saturating_sub(OTHER_TIMELINES_MAX));
    }

    /// Returns the stored form of the timelines, or `None` if no fork was ever found.
    pub(super) fn encode(&self) -> Option<store::BackupBranches> {
        let history = self.history.filter(|_| !self.reported_timelines.is_empty())?;
        Some(store::BackupBranches {
            history_id: history.as_bytes().to_vec(),
            forks: self.forks.clone(),
            others: self.reported_timelines.clone(),
            alert: self.has_unacknowledged_fork,
        })
    }

    /// Converts the stored form of the timelines. Those recorded before the last restore are
    /// discarded.
    pub(super) fn decode(record: Option<store::BackupBranches>, history: HistoryId) -> Self {
        let record = record.filter(|record| record.history_id == history.as_bytes());
        let store::BackupBranches {
            forks,
            others: reported_timelines,
            alert: has_unacknowledged_fork,
            ..
        } = record.unwrap_or_default();
        Self { history: Some(history), forks, reported_timelines, has_unacknowledged_fork }
    }
}

impl BackupProgress {
    /// Records a fork: in the timelines, and as a gap of the audit log.
    pub(super) fn record_fork(&mut self, fork: &DetectedFork, now: UnixMillis) {
        let other = fork.new_timelines.first().cloned();
        let gaps = &mut self.findings.fork_gaps;
        gaps.push(store::ForkGap {
            first_sequence: fork.events.start,
            last_sequence: fork.events.end,
            until_ms: now.0,
            branch: other.unwrap_or_else(|| self.timelines.own_timeline_id()),
        });
        if gaps.len() > FORK_GAPS_MAX {
            let oldest = gaps.remove(0);
            gaps[0].first_sequence = gaps[0].first_sequence.min(oldest.first_sequence);
        }
        self.timelines.record_fork(fork);
    }

    /// Records that another timeline has advanced. If it forked from this history, the gap of the
    /// latest fork now reaches to the audit log's present size.
    pub(super) fn record_other_writer(&mut self, timeline: &str, audit_size: u64, now: UnixMillis) {
        timeline.clone_into(&mut self.findings.other_writer);
        let latest = self.findings.fork_gaps.last_mut();
        if let Some(gap) = latest.filter(|_| self.timelines.is_reported(timeline)) {
            (gap.last_sequence, gap.until_ms) = (audit_size, now.0);
        }
    }
}

/// Clears the warnings about a fork and about another writer. This deletes no files, so it needs no
/// approval.
pub fn acknowledge_fork(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
) -> Result<DecisionOutcome<()>, ReadError> {
    let operation = Operation::SetBackupSchedule;
    let event = EventDraft::by_caller(caller, operation).parameter("acknowledge_fork", "true");
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    let has_found_any = |progress: &BackupProgress| {
        !progress.timelines.reported_timelines.is_empty()
            || !progress.findings.other_writer.is_empty()
            || progress.findings.acknowledged_ms > 0
    };
    let mut progress = BackupProgress::read(&mut reader)?;
    if !has_found_any(&progress) {
        let problem = FieldProblem::Malformed("used after a fork, but this cluster has found none");
        return Ok(reader.refuse(event, Refusal::invalid("acknowledge_fork", problem)));
    }

    reader.set_approval(ApprovalStatus::NotRequired);
    let mut writer = reader.finish_reading(proof);
    progress.timelines.has_unacknowledged_fork = false;
    progress.findings.other_writer.clear();
    progress.findings.acknowledged_ms = ctx.cluster_time.0;
    progress.write(&mut writer);
    Ok(writer.allow(event, ()))
}

/// Clears the warning that restore points have disappeared. Whoever deleted them must not be able to
/// hide that alone, so it needs approval.
pub fn acknowledge_loss(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
) -> Result<DecisionOutcome<()>, ReadError> {
    let operation = Operation::SetBackupSchedule;
    let event = EventDraft::by_caller(caller, operation).parameter("acknowledge_loss", "true");
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    let mut progress = BackupProgress::read(&mut reader)?;
    if progress.findings.vanished_restore_points == 0 {
        let problem =
            FieldProblem::Malformed("used after restore points have disappeared, but none has");
        return Ok(reader.refuse(event, Refusal::invalid("acknowledge_loss", problem)));
    }
    let count = std::mem::take(&mut progress.findings.vanished_restore_points);
    let request = ChangeRequest::new(operation).with("acknowledge_lost_restore_points", count);
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    progress.write(&mut writer);
    Ok(writer.allow(event, ()))
}
