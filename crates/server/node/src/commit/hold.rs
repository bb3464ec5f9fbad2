//! Makes requests wait for the backup location while continuous backup holds back new key material.
//!
//! Nothing here holds a secret while it waits, and every wait ends when the node is sealed. `model`
//! decides what is held back. These waits only spare callers a refusal, and keep them from relying
//! on a key that could still be lost.

use std::time::{Duration, Instant};

use strongroom_base::LogIndex;
use strongroom_model::{BackupProgress, MissingBackups, ReadError, Refusal};
use strongroom_state::{ScanOrder, new_material};
use tonic::Status;

use crate::{
    cluster::setup,
    commit::{errors, internal_transactions},
    core::NodeCore,
    secrets::Secrets,
};

/// The longest wait of a request that has changed nothing yet.
const WAIT_MAX: Duration = Duration::from_secs(4);

/// What a request waits for, because of the hold on new key material, before it is decided again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HoldWait {
    /// The request would create key material, so the backup location must be ready for it.
    ForStore,
    /// The request needs key material that is still held back.
    ForRelease,
}

/// The waits for held key material that a request has been through. Each kind occurs only once.
#[derive(Default)]
pub(crate) struct CompletedHoldWaits(Vec<HoldWait>);

impl CompletedHoldWaits {
    /// Returns what a request must wait for before its decision is proposed, unless it has waited
    /// for that already.
    pub(crate) fn next(
        &mut self,
        core: &NodeCore,
        has_new_material: bool,
        refusal: Option<&Refusal>,
    ) -> Option<HoldWait> {
        let wait = match refusal {
            Some(Refusal::MaterialHeld { .. }) => HoldWait::ForRelease,
            None if has_new_material && is_hold_enabled(core) => HoldWait::ForStore,
            _ => return None,
        };
        if self.0.contains(&wait) {
            return None;
        }
        self.0.push(wait);
        Some(wait)
    }
}

impl HoldWait {
    /// Waits briefly until the backup location is ready for new key material, or until held
    /// material is released.
    pub(crate) async fn run(self, core: &NodeCore, deadline: Instant) -> Result<(), Status> {
        if self == Self::ForStore {
            return require_backup_location_ready(core, deadline).await;
        }
        // A lagging node might not know of the release, so take a ReadIndex first. If there is no
        // release, the next decision refuses.
        let _ = core.replica.reads.wait(wait_deadline(deadline)).await;
        wait_until_all_released(core, deadline).await;
        Ok(())
    }
}

/// Returns why no key may be created, imported or rotated for lack of backups, if that is so.
pub fn missing_backups(
    core: &NodeCore,
    secrets: &Secrets,
) -> Result<Option<MissingBackups>, ReadError> {
    if setup::is_trial(core) {
        return Ok(None);
    }
    internal_transactions::decide_on(core, secrets, MissingBackups::find_unaccepted)
}

/// Refuses a new key or version if it would get no backup, and nobody has accepted that.
pub(crate) fn require_backups(core: &NodeCore, secrets: &Secrets) -> Result<(), Status> {
    let missing = missing_backups(core, secrets).map_err(|error| errors::internal(&error))?;
    missing.map_or(Ok(()), |missing| Err(errors::backups_required(missing)))
}

/// Whether continuous backup currently holds back new key material.
pub fn is_hold_enabled(core: &NodeCore) -> bool {
    core.replica.backups.progress.borrow().holds_new_material()
}

/// Returns when to stop waiting. It leaves the caller at least half of its time for the decision
/// that follows.
fn wait_deadline(deadline: Instant) -> Instant {
    let now = Instant::now();
    now + WAIT_MAX.min(deadline.saturating_duration_since(now) / 2)
}

/// Awaits `work`, but returns `None` if the deadline passes or the node is sealed first.
async fn run_while_unsealed<T>(
    core: &NodeCore,
    deadline: Instant,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut phases = core.lifecycle.watch();
    tokio::select! {
        done = tokio::time::timeout_at(deadline.into(), work) => done.ok(),
        _ = phases.wait_for(|phase| !phase.has_secrets()) => None,
    }
}

/// Waits until `condition` holds or nothing is held back any more. Returns false if copying the log
/// fails, the node is sealed or the deadline passes first.
async fn wait_for_progress(
    core: &NodeCore,
    deadline: Instant,
    condition: impl Fn(&BackupProgress) -> bool + Sync,
) -> bool {
    let is_over = |current: &BackupProgress| !current.holds_new_material() || condition(current);
    let mut progress = core.replica.backups.progress.subscribe();
    let waited =
        async { drop(progress.wait_for(|current| is_over(current) || current.failing).await) };
    run_while_unsealed(core, deadline, waited).await;
    is_over(&core.replica.backups.progress())
}

/// Waits until the key material created by the committed entry `index` has reached the backup
/// location, and is released.
pub(crate) async fn require_stored(
    core: &NodeCore,
    index: LogIndex,
    deadline: Instant,
) -> Result<(), Status> {
    // The node knows whether the material is held only once it has applied the entry.
    let applied = run_while_unsealed(core, deadline, core.cluster.raft.wait_applied(index)).await;
    if !matches!(applied, Some(Ok(()))) {
        return Err(errors::outcome_unknown());
    }
    let is_released =
        wait_for_progress(core, deadline, |progress| progress.released >= index).await;
    if is_released { Ok(()) } else { Err(errors::not_stored_in_time()) }
}

/// Waits briefly until all existing key material is released. Returns false if it is not.
pub async fn wait_until_all_released(core: &NodeCore, deadline: Instant) -> bool {
    let released = core.replica.backups.progress.borrow().released;
    let newest = new_material::created_after(
        &core.replica.state.latest(),
        released,
        ScanOrder::Descending,
        1,
    );
    let Ok(newest) = newest else { return false };
    let index = newest.first().map_or(released, |material| material.index);
    wait_for_progress(core, wait_deadline(deadline), |now| now.released >= index).await
}

/// Requires that new key material could reach the backup location, waiting briefly if necessary.
pub async fn require_backup_location_ready(
    core: &NodeCore,
    deadline: Instant,
) -> Result<(), Status> {
    let deadline = wait_deadline(deadline);
    if !wait_for_progress(core, deadline, |now| now.has_chain() && !now.failing && !now.unreachable)
        .await
    {
        let progress = core.replica.backups.progress();
        let cause = if progress.failing || progress.unreachable {
            "the log can't be copied to it"
        } else {
            "it needs a full backup first"
        };
        return Err(errors::backup_store_unavailable(cause));
    }
    if !is_hold_enabled(core) {
        return Ok(());
    }

    // A probe from this node would say nothing about the leader, which stores the material. The
    // material is held back in any case.
    if setup::only_leader_can_use_locations(core) {
        return Ok(());
    }

    // An idle leader writes nothing, so it may not have noticed that the location is down.
    match run_while_unsealed(core, deadline, core.commit.backup_location.probe(core)).await {
        Some(Ok(())) => Ok(()),
        Some(Err(error)) => {
            tracing::warn!(error = format!("{error:#}"), "this node can't read the newest backup");
            Err(errors::backup_store_unavailable("this node can't read the newest backup there"))
        }
        None => Err(errors::backup_store_unavailable("it does not respond to this node")),
    }
}
