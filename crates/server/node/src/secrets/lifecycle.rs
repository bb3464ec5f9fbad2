//! A node's seal lifecycle: uninitialised, sealed, verifying, unsealed.
//!
//! The lifecycle is independent of the node's Raft role. Secrets exist only in the last two phases,
//! and only here. Other code borrows them for the duration of one attempt. Sealing removes them.
//! Results that are still waiting for release are then dropped, because each release checks
//! ([`SealLifecycle::may_release`]) that the secrets that produced the result are still current.
//!
//! Shares are entered in rounds. Sealing the node, or resetting the unseal progress, ends the
//! round. From then on, the shares of that round can't unseal the node, even if they had reached
//! the threshold.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use strongroom_barrier::{
    RootKey, SealConfig, SealedBarrier, Share, ShareRefusal, UnsealStep, Unsealed,
};
use strongroom_base::{Revision, SealEpoch, UnixMillis};
use strongroom_model::ClusterInfo;
use tokio::sync::watch;

use crate::secrets::{
    RootKeyAccess, Secrets, renewal::ClusterSealTracker, signing_keys::SigningKeyCache,
    verification::VerificationTracker,
};

/// Maximum number of root keys kept for rekeys that are about to complete. Several can be in
/// progress on different nodes, but only one will succeed.
const EXPECTED_ROOTS_MAX: usize = 4;

/// A node's stage in the seal lifecycle. The numbers are those of `strongroom.v1.NodeState`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodePhase {
    /// The node does not belong to a formed cluster yet.
    Uninitialised = 1,
    /// The node replicates and votes, but serves no key operations.
    Sealed = 2,
    /// The node has the root key, and is comparing its state with a quorum.
    Verifying = 3,
    /// The node serves requests.
    Unsealed = 4,
}

impl NodePhase {
    /// Converts a `strongroom.v1.NodeState` number. An unknown number becomes `Uninitialised`, so
    /// it never suggests that the node serves requests.
    #[must_use]
    pub(crate) fn from_number(number: u32) -> Self {
        match number {
            4 => Self::Unsealed,
            3 => Self::Verifying,
            2 => Self::Sealed,
            _ => Self::Uninitialised,
        }
    }

    /// Returns the phase's name as shown in `/status`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Uninitialised => "uninitialised",
            Self::Sealed => "sealed",
            Self::Verifying => "verifying",
            Self::Unsealed => "unsealed",
        }
    }

    /// Whether secrets are in memory.
    #[must_use]
    pub fn has_secrets(self) -> bool {
        matches!(self, Self::Verifying | Self::Unsealed)
    }
}

/// Identifies a round of entering shares. Sealing the node or resetting the unseal progress starts
/// a new round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareRound(u64);

/// How a node obtained the root key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnsealMethod {
    /// From the shares with these indexes.
    Shares(Vec<u8>),
    /// From the named unsealer, once the caller of `init` had stored the shares.
    Init(String),
    /// From the named unsealer.
    Unsealer(String),
    /// From another member, during a maintenance window.
    Member,
}

/// The shares entered so far in the current round, and what else determines whether the node may
/// unseal.
#[derive(Default)]
struct UnsealRoundState {
    /// The sealed barrier, which collects the shares entered so far. `None` before the first share
    /// of a round.
    sealed: Option<SealedBarrier>,
    /// Number of shares that reached the threshold and are being used to unwrap the keyring, or 0.
    shares_in_use: u8,
    /// When the first of the shares was entered, by this node's clock.
    first_share_at: UnixMillis,
    /// Time of the last cluster-wide seal against which the entered shares were checked.
    last_cluster_seal_at: UnixMillis,
    /// The current round of entering shares. An unsealing that began in an earlier round is
    /// discarded.
    round: ShareRound,
    /// Whether the node was sealed on purpose, so that only shares can unseal it.
    is_marked: bool,
    /// How the node was last unsealed.
    unseal_method: Option<UnsealMethod>,
}

/// Tracks whether this node is sealed, and owns its secrets and the shares entered so far.
///
/// Locks are taken in the order of the fields.
pub struct SealLifecycle {
    /// Whether the node is uninitialised, sealed, verifying or unsealed, in a channel that tasks
    /// can watch.
    phase: watch::Sender<NodePhase>,
    /// The shares entered so far, and whether the node was sealed on purpose.
    round_state: Mutex<UnsealRoundState>,
    /// Current and former secrets with their generations, tracked until the last borrower drops
    /// them.
    lent_secrets: Mutex<Vec<(u64, Weak<Secrets>)>>,
    /// The root key and the keyring, or `None` while the node is sealed.
    secrets: ArcSwapOption<Secrets>,
    /// Root keys that may replace the current one, newest last. Each comes from a rekey that is
    /// about to complete.
    expected_roots: Mutex<VecDeque<(SealEpoch, RootKey)>>,
    /// Incremented by each unsealing and each sealing.
    generation: AtomicU64,
    /// Which integrity checks this node's state has passed since the process started.
    verification: Arc<VerificationTracker>,
    /// Decides whether a cluster-wide seal in the Raft log is new, and so must seal this node.
    pub(crate) cluster_seals: ClusterSealTracker,
}

impl Default for SealLifecycle {
    fn default() -> Self {
        Self::new().0
    }
}

impl SealLifecycle {
    /// Creates the lifecycle of an uninitialised node, and the only permit to read its root key.
    pub(crate) fn new() -> (Self, RootKeyAccess) {
        let lifecycle = Self {
            phase: watch::Sender::new(NodePhase::Uninitialised),
            round_state: Mutex::default(),
            lent_secrets: Mutex::default(),
            secrets: ArcSwapOption::empty(),
            expected_roots: Mutex::default(),
            generation: AtomicU64::new(0),
            verification: Arc::default(),
            cluster_seals: ClusterSealTracker::default(),
        };
        (lifecycle, RootKeyAccess(()))
    }

    /// Returns whether the node is uninitialised, sealed, verifying or unsealed.
    #[must_use]
    pub fn phase(&self) -> NodePhase {
        *self.phase.borrow()
    }

    /// Subscribes to changes of the node's phase.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<NodePhase> {
        self.phase.subscribe()
    }

    /// Returns the secrets, or `None` if the node is sealed. Hold them for one attempt, no longer.
    #[must_use]
    pub fn secrets(&self) -> Option<Arc<Secrets>> {
        self.secrets.load_full()
    }

    /// Returns the tracker of how far this node has verified its state.
    #[must_use]
    pub fn verification(&self) -> &Arc<VerificationTracker> {
        &self.verification
    }

    /// Returns the secrets if the node is unsealed and its rows have been scrubbed.
    ///
    /// # Errors
    ///
    /// Otherwise returns the node's phase, or [`NodePhase::Verifying`] while the scrub is running.
    pub fn serving_secrets(&self) -> Result<Arc<Secrets>, NodePhase> {
        let secrets = self.secrets_for_key_operations()?;
        if self.verification.is_scrubbed() { Ok(secrets) } else { Err(NodePhase::Verifying) }
    }

    /// Returns the cluster record if the node is unsealed and scrubbed, for code that needs no
    /// secret.
    ///
    /// # Errors
    ///
    /// As for [`SealLifecycle::serving_secrets`].
    pub fn serving_cluster(&self) -> Result<Arc<ClusterInfo>, NodePhase> {
        self.serving_secrets().map(|secrets| Arc::clone(&secrets.cluster))
    }

    /// If the node is unsealed but still scrubbing its rows, waits until the scrub finishes or
    /// `deadline` passes.
    pub async fn wait_for_scrub(&self, deadline: Instant) {
        if self.phase() == NodePhase::Unsealed && !self.verification.is_scrubbed() {
            let _ =
                tokio::time::timeout_at(deadline.into(), self.verification.wait_until_scrubbed())
                    .await;
        }
    }

    /// Returns the secrets of an unsealed node, even while the scrub is running.
    ///
    /// Until the scrub has finished, a row may be one that an attacker rolled back. A decision
    /// based on it MUST take effect only through a commit that checks its read set.
    ///
    /// # Errors
    ///
    /// Returns the node's phase if it is not unsealed.
    pub(crate) fn secrets_for_key_operations(&self) -> Result<Arc<Secrets>, NodePhase> {
        match self.phase() {
            NodePhase::Unsealed => self.secrets().ok_or(NodePhase::Sealed),
            other => Err(other),
        }
    }

    /// Returns the cache of signing keys. The reference is weak, so that no request keeps the keys
    /// after the node is sealed.
    #[must_use]
    pub fn signing_keys(&self) -> Weak<SigningKeyCache> {
        self.secrets().map(|secrets| Arc::downgrade(&secrets.signing_keys)).unwrap_or_default()
    }

    /// Whether a result made with secrets of `generation` may leave the node.
    #[must_use]
    pub fn may_release(&self, generation: u64) -> bool {
        self.phase() == NodePhase::Unsealed && self.generation.load(Ordering::Acquire) == generation
    }

    /// Moves the node from uninitialised to sealed, once the cluster has been formed.
    pub(crate) fn on_cluster_formed(&self) {
        self.phase.send_if_modified(|phase| {
            let formed = *phase == NodePhase::Uninitialised;
            if formed {
                *phase = NodePhase::Sealed;
            }
            formed
        });
    }

    /// Adopts the cluster's current seal configuration, and wipes any shares entered under an older
    /// one.
    pub(crate) fn reconfigure(&self, config: &SealConfig) {
        if let Some(sealed) = &mut self.round_state.lock().sealed {
            sealed.reconfigure(config.clone());
        }
    }

    /// Submits one share, in text form, while the node is sealed under `config`. If the share
    /// reaches the threshold, the caller must use the returned shares immediately, in the returned
    /// round.
    ///
    /// # Errors
    ///
    /// Returns [`ShareRefusal`] if the share is refused. Earlier shares still count.
    pub(crate) fn submit_share(
        &self,
        config: &SealConfig,
        share: &str,
        now: UnixMillis,
    ) -> Result<(UnsealStep, ShareRound), ShareRefusal> {
        let round_state = &mut *self.round_state.lock();
        let sealed = round_state.sealed.get_or_insert_with(|| SealedBarrier::new(config.clone()));
        sealed.reconfigure(config.clone());
        if sealed.progress().share_count() == 0 && round_state.shares_in_use == 0 {
            round_state.first_share_at = now;
        }
        let step = sealed.submit_text(share)?;
        if matches!(step, UnsealStep::Combine(_)) {
            round_state.shares_in_use = config.scheme().threshold();
        }
        Ok((step, round_state.round))
    }

    /// Returns when the first share of the latest set was entered.
    pub(crate) fn first_share_at(&self) -> UnixMillis {
        self.round_state.lock().first_share_at
    }

    /// Wipes an incomplete set of shares if its first share was entered before the cluster-wide
    /// seal at `sealed`.
    ///
    /// Each seal does this only once, so shares entered afterwards are kept, whatever the clocks
    /// say.
    pub(crate) fn forget_shares_before(&self, sealed: UnixMillis) {
        let mut round_state = self.round_state.lock();
        if sealed <= round_state.last_cluster_seal_at {
            return;
        }
        round_state.last_cluster_seal_at = sealed;
        if round_state.first_share_at < sealed {
            round_state.sealed = None;
        }
    }

    /// Returns the shares of a `Combine` step to the unseal progress, except share `last`, after
    /// the keyring failed to unwrap for a reason unrelated to the shares. Wipes them instead if
    /// `round` is over or `config` is outdated.
    pub(crate) fn restore_shares(
        &self,
        round: ShareRound,
        config: &SealConfig,
        shares: Vec<Share>,
        last: u8,
    ) {
        let mut round_state = self.round_state.lock();
        if round_state.round != round {
            return;
        }
        round_state.shares_in_use = 0;
        let sealed = round_state.sealed.get_or_insert_with(|| SealedBarrier::new(config.clone()));
        if sealed.config() == config {
            sealed.restore_shares(shares, last);
        }
    }

    /// Returns the current phase and the number of shares entered so far.
    #[must_use]
    pub fn progress(&self) -> (NodePhase, u8) {
        let phase = self.phase.borrow();
        let round_state = self.round_state.lock();
        let gathered =
            round_state.sealed.as_ref().map_or(0, |sealed| sealed.progress().share_count());
        (*phase, gathered.max(round_state.shares_in_use))
    }

    /// Returns the number of shares entered so far.
    #[must_use]
    pub fn entered_share_count(&self) -> u8 {
        self.progress().1
    }

    /// Returns the indexes of the shares entered so far.
    pub(crate) fn entered_share_indexes(&self) -> Vec<u8> {
        self.round_state
            .lock()
            .sealed
            .iter()
            .flat_map(|sealed| sealed.progress().indexes())
            .collect()
    }

    /// Marks this node as sealed on purpose, so that only shares can unseal it.
    pub(crate) fn mark_sealed_on_purpose(&self) {
        self.round_state.lock().is_marked = true;
    }

    /// Returns the current round, or `None` if the node is marked so that only shares can unseal
    /// it.
    #[must_use]
    pub fn unmarked_round(&self) -> Option<ShareRound> {
        let round_state = self.round_state.lock();
        (!round_state.is_marked).then_some(round_state.round)
    }

    /// Returns how this node last obtained the root key.
    pub(crate) fn last_unseal_method(&self) -> Option<UnsealMethod> {
        self.round_state.lock().unseal_method.clone()
    }

    /// Records that the complete set of shares of `round` has been used, successfully or not.
    pub(crate) fn on_shares_used(&self, round: ShareRound) {
        let mut round_state = self.round_state.lock();
        if round_state.round == round {
            round_state.shares_in_use = 0;
        }
    }

    /// Installs the secrets that were unwrapped in `round`, and moves the node from sealed to
    /// verifying.
    ///
    /// Returns `false`, and wipes the secrets, if the round is over, another unsealing finished
    /// first, or the node is marked and the root key did not come from shares.
    pub(crate) fn begin_verifying(
        &self,
        round: ShareRound,
        method: UnsealMethod,
        make_secrets: impl FnOnce(u64) -> Secrets,
    ) -> bool {
        self.phase.send_if_modified(|phase| {
            let mut round_state = self.round_state.lock();
            let may_begin = *phase == NodePhase::Sealed
                && round_state.round == round
                && (!round_state.is_marked || matches!(method, UnsealMethod::Shares(_)));
            if may_begin {
                (round_state.is_marked, round_state.unseal_method) = (false, Some(method));
                round_state.sealed = None;
                round_state.shares_in_use = 0;
                let generation = self.generation.fetch_add(1, Ordering::AcqRel) + 1;
                self.install_secrets(Arc::new(make_secrets(generation)));
                *phase = NodePhase::Verifying;
            }
            may_begin
        })
    }

    /// Makes `secrets` the current ones, and starts tracking their borrowers.
    fn install_secrets(&self, secrets: Arc<Secrets>) {
        let mut lent = self.lent_secrets.lock();
        lent.retain(|(_, secrets)| secrets.strong_count() > 0);
        lent.push((secrets.generation, Arc::downgrade(&secrets)));
        self.secrets.store(Some(secrets));
    }

    /// Moves the node from verifying to unsealed, after its state was compared with a quorum.
    /// Returns whether it did.
    ///
    /// Does nothing if the node was sealed since `generation`, or if `is_still_compared`, which is called under
    /// the same lock, reports that the comparison is no longer valid.
    pub(crate) fn finish_verifying(
        &self,
        generation: u64,
        is_still_compared: impl FnOnce() -> bool,
    ) -> bool {
        self.phase.send_if_modified(|phase| {
            let may_finish = *phase == NodePhase::Verifying
                && self.generation.load(Ordering::Acquire) == generation
                && is_still_compared();
            if may_finish {
                *phase = NodePhase::Unsealed;
            }
            may_finish
        })
    }

    /// Moves the node from unsealed back to verifying, because its state must be compared again.
    pub(crate) fn verify_again(&self) {
        self.phase.send_if_modified(|phase| {
            let serving = *phase == NodePhase::Unsealed;
            if serving {
                *phase = NodePhase::Verifying;
            }
            serving
        });
    }

    /// Replaces the secrets with ones built from newer records, within the same unsealing. Does
    /// nothing if the node has been sealed since, or already has newer records.
    pub(super) fn replace_secrets(&self, next: Secrets) {
        let next = Arc::new(next);
        self.phase.send_if_modified(|phase| {
            let same = self.generation.load(Ordering::Acquire) == next.generation;
            let newer = self.secrets().is_none_or(|current| current.revisions() < next.revisions());
            if phase.has_secrets() && same && newer {
                self.install_secrets(Arc::clone(&next));
            }
            false
        });
    }

    /// Stores the root key that a rekey is about to make current. Does nothing on a sealed node.
    pub(crate) fn expect_root(&self, epoch: SealEpoch, root: RootKey) {
        let phase = self.phase.borrow();
        let mut expected = self.expected_roots.lock();
        if phase.has_secrets() {
            // A key that arrives twice must not evict the key of another rekey.
            expected.retain(|(expected_epoch, expected_root)| {
                *expected_epoch != epoch || expected_root.expose() != root.expose()
            });
            if expected.len() == EXPECTED_ROOTS_MAX {
                expected.pop_front();
            }
            expected.push_back((epoch, root));
        }
    }

    /// Unwraps the first keyring record under a new root key. Returns `None` unless this node
    /// received that key in advance.
    pub(super) fn unwrap_with_expected_root(
        &self,
        config: &SealConfig,
        revision: Revision,
        record: &[u8],
    ) -> Option<Unsealed> {
        let mut expected = self.expected_roots.lock();
        let of_epoch = expected.iter().filter(|(epoch, _)| *epoch == config.seal_epoch());
        let mut unsealed = of_epoch.filter_map(|(_, root)| {
            Unsealed::from_root_key(config.clone(), root, revision, record).ok()
        });
        let unsealed = unsealed.next();
        if unsealed.is_some() {
            expected.retain(|(epoch, _)| *epoch > config.seal_epoch());
        }
        unsealed
    }

    /// Seals the node by removing its secrets and any entered shares. Returns whether it had
    /// secrets.
    pub fn seal(&self) -> bool {
        self.end_round_and_seal_if(NodePhase::has_secrets)
    }

    /// Wipes the shares entered so far. If they had reached the threshold and the node is still
    /// verifying, also wipes its secrets. Returns whether it wiped secrets.
    pub fn reset_unseal_progress(&self) -> bool {
        self.end_round_and_seal_if(|phase| phase == NodePhase::Verifying)
    }

    /// Ends the round, then removes the secrets if `takes` returns `true` for the current phase.
    ///
    /// With this order, a concurrent unsealing either finds its round over, or has already stored
    /// its secrets where they are removed.
    fn end_round_and_seal_if(&self, takes: impl FnOnce(NodePhase) -> bool) -> bool {
        {
            let mut round_state = self.round_state.lock();
            round_state.round.0 += 1;
            round_state.sealed = None;
            round_state.shares_in_use = 0;
        }
        self.phase.send_if_modified(|phase| {
            let taken = takes(*phase);
            if taken {
                self.generation.fetch_add(1, Ordering::AcqRel);
                self.secrets.store(None);
                self.expected_roots.lock().clear();
                *phase = NodePhase::Sealed;
            }
            taken
        })
    }

    /// Waits until no borrower holds the secrets of an earlier generation. Returns `false` on
    /// timeout.
    pub(crate) async fn wait_until_wiped(&self, timeout: Duration) -> bool {
        let begin = tokio::time::Instant::now();
        let current_generation = self.generation.load(Ordering::Acquire);
        let borrowed = || {
            let lent = self.lent_secrets.lock();
            lent.iter().any(|(generation, secrets)| {
                *generation < current_generation && secrets.strong_count() > 0
            })
        };
        while borrowed() {
            if begin.elapsed() > timeout {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        true
    }
}

#[cfg(test)]
mod tests;
