//! The gaps of the audit log: each restore, and each fork that the cluster has found (ADR 0108).

use sha2::{Digest as _, Sha256};
use strongroom_base::{AuditSequence, UnixMillis};
use strongroom_model::EarlierHistory;
use strongroom_node::{commit::errors, core::NodeCore, membership::restore::ancestry};
use strongroom_state::{TablesError, TablesReader, window};
use strongroom_wire::v1::AuditGap;
use tonic::Status;

use super::search::locate_time;

/// Returns all gaps of the audit log.
pub(super) fn all_gaps(core: &NodeCore) -> Result<Vec<AuditGap>, Status> {
    let secrets = core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
    let earlier = &secrets.cluster.earlier_histories;
    // The history that a recovery begins has only its own event, and is ended by the restore.
    let follows_recovery = |it: &EarlierHistory| {
        earlier.iter().any(|before| {
            before.audit_size + 1 == it.audit_size
                && before.exposed_audit_key != it.exposed_audit_key
        })
    };
    let restores = core.replica.state.read(|tables| {
        earlier
            .iter()
            .filter(|it| !follows_recovery(it))
            .map(|it| restore_gap(tables, it))
            .collect::<Result<Vec<_>, _>>()
    });
    let mut gaps = restores.map_err(|error| errors::internal(&error))?;

    let progress = core.replica.backups.progress();
    let fork = |found: &str, branch: &str| {
        format!(
            "the backups have forked{found}: the disks were rolled back, or a copy of them has run, so \
             calls can be missing. To read them, restore {branch} into a separate cluster"
        )
    };
    gaps.extend(progress.findings.fork_gaps.iter().map(|gap| AuditGap {
        first_sequence: gap.first_sequence,
        last_sequence: gap.last_sequence,
        until_ms: gap.until_ms,
        message: fork(
            &format!(" between the events {} and {}", gap.first_sequence, gap.last_sequence),
            &format!("the branch {}", gap.branch),
        ),
    }));
    // Earlier versions did not record where a fork is, and a copy that still runs has no last event.
    let is_unplaced =
        progress.timelines.has_unacknowledged_fork && progress.findings.fork_gaps.is_empty();
    let is_growing = progress.timelines.is_reported(&progress.findings.other_writer);
    if is_unplaced || is_growing {
        gaps.push(AuditGap {
            first_sequence: progress.findings.fork_gaps.last().map_or(0, |it| it.last_sequence),
            last_sequence: u64::MAX,
            until_ms: u64::MAX,
            message: fork("", "the other branch"),
        });
    }
    Ok(gaps)
}

/// Describes the gap of the restore that ended an earlier history.
fn restore_gap(
    tables: &impl TablesReader,
    earlier: &EarlierHistory,
) -> Result<AuditGap, TablesError> {
    let EarlierHistory { history, audit_size: sequence, .. } = *earlier;
    let next = strongroom_state::audit_leaf(tables, AuditSequence(sequence + 1))?;
    let until = ancestry::restored_at(tables, earlier)?;
    let message = if earlier.exposed_audit_key.is_some() {
        format!(
            "the cluster was restored at event {sequence}, and all events up to there are from before \
             its recovery from a compromise: the attacker can have added events, or acted without any"
        )
    } else {
        format!(
            "the cluster was restored at event {sequence}: calls that are newer than its backup can be \
             missing. If the backups of the history {history} go further, restore them into a separate \
             cluster"
        )
    };
    Ok(AuditGap {
        first_sequence: sequence,
        last_sequence: sequence,
        until_ms: next.map_or(until, |leaf| leaf.committed_at.max(until)).0,
        message,
    })
}

/// Whether events can be missing among those from `start` up to `end`, or directly beside them.
pub(super) fn touches(gap: &AuditGap, start: u64, end: u64) -> bool {
    start <= gap.last_sequence.saturating_add(1) && gap.first_sequence <= end
}

/// Identifies the audit log up to `size` events, by the time and a digest of the last one. Empty if
/// this node does not have that event.
pub(super) fn position(tables: &impl TablesReader, size: u64) -> Result<Vec<u8>, TablesError> {
    let last =
        size.checked_sub(1).map(|it| strongroom_state::audit_leaf(tables, AuditSequence(it)));
    Ok(last.transpose()?.flatten().map_or_else(Vec::new, |it| {
        [&it.committed_at.0.to_be_bytes(), &Sha256::digest(&it.leaf)[..8]].concat()
    }))
}

/// Returns where a stream begins that should resume at `from`, having `seen` that position. If the log
/// is not the one that its reader knows, also returns the gap that says so.
pub(super) fn resume(
    tables: &impl TablesReader,
    from: u64,
    seen: &[u8],
    gaps: &[AuditGap],
) -> Result<(u64, Option<AuditGap>), TablesError> {
    let size = strongroom_state::audit_size(tables)?;
    let gap = |first_sequence, message| {
        Some(AuditGap { first_sequence, last_sequence: from, until_ms: u64::MAX, message })
    };
    let Some(seen_ms) = seen.first_chunk().copied().map(u64::from_be_bytes) else {
        let message = format!(
            "the log has only {size} events, so those before {from} are skipped. If it had more, the \
             cluster was restored or rolled back"
        );
        return Ok((from, gap(size, message).filter(|_| from > size)));
    };
    if from <= window::first_unpruned(tables)? || position(tables, from)? == seen {
        return Ok((from, None));
    }
    // Whatever has replaced the reader's events is newer than they are. Only the event of a restore has
    // the time of its backup.
    let newer = locate_time(tables, UnixMillis(seen_ms.saturating_add(1)))?.start;
    let restores = gaps.iter().filter(|it| it.first_sequence == it.last_sequence);
    let restores = restores.filter(|it| it.until_ms >= seen_ms).map(|it| it.first_sequence);
    let start = restores.fold(newer.min(from), u64::min);
    let message = format!(
        "the cluster was restored or rolled back, and uses the sequence numbers from {start} on again"
    );
    Ok((start, gap(start, message)))
}
