//! Keeps the audit log within its limits (ADR 0058).
//!
//! The unsealed leader archives and prunes. The progress of both is in the replicated state, so a
//! new leader continues where the old one stopped. Each node reclaims its own disk space.

mod archived;
mod archiving;
mod backlog;
mod event;
pub mod feeds;
mod files;
mod pruning;
mod reclaim;
mod repair;
mod size;

use std::{
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use anyhow::Context as _;
use strongroom_audit::{VerifierKey, segment::EVENTS_MAX};
use strongroom_base::{HistoryId, PlantedBug, planted};
use strongroom_model::{self as model, Decision, DecisionContext, ReadError};
use strongroom_node::{
    commit::internal_transactions, core::NodeCore, monitoring::warnings::Kind, secrets::Secrets,
};
use strongroom_state::{TransactionVerdict, window};
pub use strongroom_storage::StateReader;
use strongroom_storage_targets::{AuditLogArchive, StorageLocation};
use tokio::runtime::{Builder, Runtime};

pub use self::{
    archived::{ArchiveReadError, ArchiveReader, AuditProofTree},
    event::{decrypt_body, render_event, render_event_of_history},
    reclaim::run_audit_space_reclaim as reclaim,
    size::sample_audit_log,
};
use self::{archiving::Archiver, backlog::BacklogMonitor};
use super::pace;

/// Interval between checks for audit events to archive or prune.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the public key that verifies the signed checkpoints and manifests of one history's audit
/// log.
#[must_use]
pub fn verifier_key(secrets: &Secrets, history: HistoryId) -> VerifierKey {
    let current = || secrets.audit_keys().sign_note("").0;
    let public_key = secrets.cluster.exposed_audit_key(history).unwrap_or_else(current);
    VerifierKey { name: format!("strongroom/{}/{history}", secrets.cluster.id), public_key }
}

/// Signs a note for the current history's audit log. `text` receives the log's origin, and returns
/// the text to sign.
pub fn sign_note(secrets: &Secrets, text: impl FnOnce(&str) -> String) -> String {
    sign_note_for_history(secrets, secrets.cluster.history, text)
}

/// Signs a checkpoint or manifest of one history's audit log. `text` receives the log's origin, and
/// returns the text to sign.
fn sign_note_for_history(
    secrets: &Secrets,
    history: HistoryId,
    text: impl FnOnce(&str) -> String,
) -> String {
    let key = verifier_key(secrets, history);
    let text = text(&key.name);
    key.format_note(&text, &secrets.audit_keys().sign_note(&text).1)
}

/// Opens the audit log of one history in the archive.
fn open_archived_log<'a>(
    core: &NodeCore,
    location: &'a StorageLocation,
    history: HistoryId,
) -> anyhow::Result<AuditLogArchive<'a>> {
    let secrets = core.lifecycle.secrets().context("the node is sealed")?;
    Ok(AuditLogArchive::new(location, Some(&history.to_string()), verifier_key(&secrets, history)))
}

/// Archives and prunes audit events whenever this node is the leader. Never returns.
pub async fn run(core: Arc<NodeCore>) {
    let (mut archiver, mut pause) = (Archiver::default(), POLL_INTERVAL);
    let mut backlog = BacklogMonitor::default();
    loop {
        tokio::time::sleep(pause).await;
        core.lifecycle.verification().wait_until_audit_log_verified().await;
        let (began, mut phases) = (Instant::now(), core.lifecycle.watch());
        let progress = tokio::select! {
            progress = archive_and_prune_audit_log(&core, &mut archiver) => progress,
            // Sealing cancels the step, so that the object store's credentials are dropped too.
            _ = phases.wait_for(|phase| !phase.has_secrets()) => Ok(RetentionProgress::None),
        };
        let waiting = match progress {
            Ok(RetentionProgress::Behind { events }) => Some(events),
            _ => None,
        };
        if backlog.has_grown(waiting, Instant::now()) {
            core.monitoring.warnings.failed(Kind::AuditBacklog);
        }
        pause = match progress {
            Ok(RetentionProgress::Behind { .. }) => Duration::ZERO,
            Ok(RetentionProgress::Some) => pace::pause_after(began.elapsed()).min(POLL_INTERVAL),
            Ok(RetentionProgress::None) => POLL_INTERVAL,
            Err(error) => {
                tracing::warn!(
                    error = format!("{error:#}"),
                    "old audit events wait; it will be tried again"
                );
                core.monitoring.warnings.failed(Kind::AuditRetention);
                POLL_INTERVAL
            }
        };
        if core.lifecycle.secrets().is_none() {
            archiver = Archiver::default();
        }
    }
}

/// The result of one step of archiving and pruning, which determines the pause before the next.
enum RetentionProgress {
    None,
    Some,
    /// The step made progress, but this many events still exceed the limit, or fill segments that
    /// are not archived yet.
    Behind {
        events: u64,
    },
}

/// Runs one step of audit retention: archives a segment if one is due, then prunes old events. Does
/// nothing unless this node is the unsealed leader.
async fn archive_and_prune_audit_log(
    core: &Arc<NodeCore>,
    archiver: &mut Archiver,
) -> anyhow::Result<RetentionProgress> {
    let retention = internal_transactions::secrets_if_leading(core)
        .map(|it| internal_transactions::decide_on(core, &it, model::read_audit_retention_state));
    let Some(retention) = retention.transpose()?.filter(|retention| !retention.is_forked()) else {
        *archiver = Archiver::default();
        return Ok(RetentionProgress::None);
    };
    if adopt_backup_location(core).await? {
        return Ok(RetentionProgress::Some);
    }
    let due = pruning::prunable_end(core, &retention).await?;
    let archived =
        !planted(PlantedBug::PrunedBeforeArchived) && archiver.step(core, &retention, due).await?;
    let discards = retention.discards();
    let end = if discards { due } else { archiver.verified_end() };
    // Certificates need the proofs of some events. If those can't be stored, their own job reports it,
    // and pruning goes on, because a full disk would stop the node.
    if end > 0 {
        drop(crate::deleted_keys::store_proofs(core).await);
    }
    let pruned = pruning::prune_batch(core, &retention, end).await?;
    // Prune everything that was just read back from the archive, or it would have to be read again.
    while pruned && !discards && pruning::prune_batch(core, &retention, end).await? {}

    let tables = core.replica.state.latest();
    let mut events = due.saturating_sub(window::first_unpruned(&tables)?);
    if archived {
        let unarchived = strongroom_state::audit_size(&tables)?
            .saturating_sub(window::first_unarchived(&tables)?);
        if unarchived >= EVENTS_MAX {
            events = events.max(unarchived);
        }
    }
    Ok(match (archived || pruned, events) {
        (false, _) => RetentionProgress::None,
        (true, 0) => RetentionProgress::Some,
        (true, events) => RetentionProgress::Behind { events },
    })
}

/// Puts the archive into the backup location if that is due, and returns whether it did.
pub(crate) async fn adopt_backup_location(core: &NodeCore) -> anyhow::Result<bool> {
    let first_unarchived = window::first_unarchived(&core.replica.state.latest())?;
    commit(core, |ctx| model::adopt_backup_location(ctx, first_unarchived)).await
}

/// Commits a decision. Returns `false` if nothing was admitted, for example because it was
/// superseded or this node no longer leads.
async fn commit(
    core: &NodeCore,
    decide: impl FnOnce(&DecisionContext<'_>) -> Result<Option<Decision>, ReadError>,
) -> anyhow::Result<bool> {
    let Some(secrets) = internal_transactions::secrets_if_leading(core) else { return Ok(false) };
    Ok(internal_transactions::commit(core, secrets, decide).await?
        == Some(TransactionVerdict::Admitted))
}

/// Reads a point-in-time view of the state, on a thread that may block on the disk.
async fn read_state<T: Send + 'static>(
    core: &Arc<NodeCore>,
    read: impl FnOnce(&StateReader<'_>) -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    // Use a separate thread pool. Allocators retain the memory that a thread has freed, which would
    // add up across the dozens of threads that write files.
    static READERS: LazyLock<Runtime> = LazyLock::new(|| {
        Builder::new_current_thread().build().expect("it has no driver that can fail")
    });
    let state = core.replica.state.clone();
    READERS.spawn_blocking(move || state.read(read)).await?
}
