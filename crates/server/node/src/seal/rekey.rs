//! The rekey ceremony, which replaces the root key and its shares.
//!
//! An operator begins it on one unsealed node. A threshold of the current share holders approves,
//! each for the digest of all receivers. This node then generates the new root key and its shares,
//! and returns the shares to the operator, encrypted if they have holders. Once every new share has
//! been entered, a transaction puts them in force (see `in_force`). Until then nothing has changed,
//! so it is safe for this node to lose the rekey.

mod in_force;
mod receivers;

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_audit::{AuditFact, Operation};
use strongroom_barrier::{self as barrier, Rekey, Share, ShareScheme, UnsealProgress, UnsealStep};
use strongroom_base::{ChangeId, SealEpoch};
use strongroom_model::{self as model, facts};
use strongroom_operations::Reason;
use strongroom_wire::v1;
use tonic::Status;

use crate::{
    commit::{caller::UnverifiedCaller, errors},
    core::NodeCore,
    entropy::OsEntropy,
    replica::ReplicaParts,
    seal::{ceremony::ShareSubmitError, custody},
    secrets::{lifecycle::SealLifecycle, records},
};

pub use self::in_force::{prepare_root_key_transfer, receive_root_key};
use self::receivers::RekeyReceivers;

/// How long shares can be entered in each stage.
const STAGE_LIFETIME: Duration = Duration::from_hours(24);
/// How often to check whether a stage has expired.
const POLL_INTERVAL: Duration = Duration::from_mins(10);

/// The rekey in progress on this node, if any. Sealing the node discards it.
#[derive(Default)]
pub(crate) struct RekeySlot {
    pending: Mutex<Option<PendingRekey>>,
    /// The token digest of the last rekey that was cancelled, so that its operator's next poll does
    /// not begin it again.
    cancelled: Mutex<Option<[u8; 32]>>,
}

/// A rekey that was begun on this node.
struct PendingRekey {
    /// The digest of the ceremony's parameters, by which share holders name the rekey when they
    /// enter a share.
    id: ChangeId,
    /// The digest of the operator's token, which is needed to fetch the new shares.
    token: [u8; 32],
    new_share_scheme: ShareScheme,
    /// The holders and unsealers named in the request that began the rekey.
    requested: (Vec<v1::Holder>, Vec<String>),
    /// The share holders, unsealers and members that will get the new root key or its shares.
    receivers: Arc<RekeyReceivers>,
    stage_expires_at: Instant,
    /// Whether current holders are still approving, new holders are proving that they have their
    /// shares, or the rekey is done.
    stage: PendingRekeyStage,
    /// Whether the rekey's transaction may be in the log, and so may be committed at any moment.
    was_proposed: bool,
}

/// How far the ceremony that replaces the root key has progressed, with the shares entered in that
/// stage.
enum PendingRekeyStage {
    /// The current share holders are entering their shares to approve.
    Agreeing(UnsealProgress),
    /// The new shares exist, and their holders are entering them. The set has the indexes of those
    /// entered so far.
    Proving(Arc<Rekey>, BTreeSet<u8>),
    /// The new shares are in force.
    Done(barrier::SealConfig),
}

impl RekeySlot {
    /// Discards the rekey, with all its shares.
    pub(crate) fn forget(&self) {
        drop(self.pending.lock().take());
    }

    /// Returns the sentences that share holders approve, if the pending rekey has this id.
    pub(super) fn ceremony_parameters(&self, id: ChangeId) -> Option<v1::GetTermsResponse> {
        self.pending
            .lock()
            .as_ref()
            .filter(|pending| pending.id == id)
            .map(|pending| pending.receivers.parameters.response.clone())
    }

    /// Describes the pending rekey for the list of ceremonies that wait for shares. Returns `None`
    /// if there is none, or it was already proposed.
    pub(super) fn waiting_ceremony(
        &self,
        lifecycle: &SealLifecycle,
    ) -> Option<v1::WaitingCeremony> {
        let (_, progress, needed) = self
            .with_pending(lifecycle, |pending, _| {
                pending.as_ref().filter(|pending| !pending.was_proposed).map(PendingRekey::progress)
            })
            .ok()??;
        Some(v1::WaitingCeremony {
            kind: super::waiting::REKEY_CEREMONY_KIND.to_owned(),
            progress: progress.into(),
            needed: needed.into(),
        })
    }

    /// Cancels the rekey and returns its id, unless its transaction was already proposed.
    pub(super) fn cancel(&self) -> Option<ChangeId> {
        let mut slot = self.pending.lock();
        let pending = slot.take_if(|pending| !pending.was_proposed)?;
        *self.cancelled.lock() = Some(pending.token);
        Some(pending.id)
    }

    /// Marks the rekey as proposed, after which it can't be cancelled. Fails if it was cancelled
    /// already.
    fn mark_proposed(&self, id: ChangeId) -> Result<(), Status> {
        let mut slot = self.pending.lock();
        let pending = slot.as_mut().filter(|pending| pending.id == id);
        pending.ok_or_else(errors::rekey_not_found)?.was_proposed = true;
        Ok(())
    }

    fn discard_if_id_matches(&self, id: ChangeId) {
        drop(self.pending.lock().take_if(|pending| pending.id == id));
    }

    /// Calls `work` with the pending rekey and the current seal configuration, after updating the
    /// rekey's stage and discarding it if it is over.
    ///
    /// # Errors
    ///
    /// `SEALED`.
    fn with_pending<R>(
        &self,
        lifecycle: &SealLifecycle,
        work: impl FnOnce(&mut Option<PendingRekey>, &barrier::SealConfig) -> R,
    ) -> Result<R, Status> {
        let secrets = lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
        let current_config = secrets.seal_config().clone();
        drop(secrets);
        let mut pending = self.pending.lock();
        if let Some(pending) = pending.as_mut() {
            pending.detect_completion(&current_config);
        }
        drop(pending.take_if(|pending| pending.is_over(&current_config)));
        Ok(work(&mut pending, &current_config))
    }
}

impl PendingRekey {
    /// Marks the rekey as done if its shares are in force. That can happen although the last
    /// response was lost.
    fn detect_completion(&mut self, current_config: &barrier::SealConfig) {
        if matches!(&self.stage, PendingRekeyStage::Proving(rekey, _) if rekey.config() == current_config)
        {
            self.stage = PendingRekeyStage::Done(current_config.clone());
        }
    }

    /// Whether the rekey has expired, or another one was completed meanwhile.
    fn is_over(&self, current_config: &barrier::SealConfig) -> bool {
        let is_overtaken = match &self.stage {
            PendingRekeyStage::Agreeing(shares) => shares.config() != current_config,
            PendingRekeyStage::Proving(rekey, _) => {
                rekey.config().seal_epoch() != current_config.seal_epoch().next()
            }
            PendingRekeyStage::Done(config) => config != current_config,
        };
        is_overtaken || Instant::now() >= self.stage_expires_at
    }

    fn new_seal_epoch(&self) -> SealEpoch {
        match &self.stage {
            PendingRekeyStage::Agreeing(shares) => shares.config().seal_epoch().next(),
            PendingRekeyStage::Proving(rekey, _) => rekey.config().seal_epoch(),
            PendingRekeyStage::Done(config) => config.seal_epoch(),
        }
    }

    /// Returns the stage, the number of shares entered, and the number needed.
    fn progress(&self) -> (v1::RekeyStage, u8, u8) {
        match &self.stage {
            PendingRekeyStage::Agreeing(shares) => {
                let needed = shares.config().scheme().threshold();
                (v1::RekeyStage::Agreeing, shares.share_count(), needed)
            }
            PendingRekeyStage::Proving(_, entered) => {
                let entered = u8::try_from(entered.len()).expect("at most 255 shares");
                (v1::RekeyStage::Proving, entered, self.new_share_scheme.shares())
            }
            PendingRekeyStage::Done(_) => (
                v1::RekeyStage::Done,
                self.new_share_scheme.shares(),
                self.new_share_scheme.shares(),
            ),
        }
    }

    /// Reports the rekey's progress. Includes the new shares only if `show_shares` is set and their
    /// holders are due to enter them.
    fn to_begin_response(&self, show_shares: bool) -> v1::BeginRekeyResponse {
        let (stage, progress, needed) = self.progress();
        let new_shares = match &self.stage {
            PendingRekeyStage::Proving(rekey, _) if show_shares => rekey.shares(),
            _ => &[],
        };
        v1::BeginRekeyResponse {
            rekey_id: self.id.to_string(),
            stage: stage.into(),
            progress: progress.into(),
            needed: needed.into(),
            new_shares: custody::hand_out(new_shares, &self.receivers.holders),
            seal_epoch: self.new_seal_epoch().0,
            ..<_>::default()
        }
    }

    /// Returns the new seal epoch, number of shares and threshold, for the audit record of
    /// `BeginRekey`.
    fn audit_facts(&self) -> [AuditFact; 3] {
        let (shares, threshold) =
            (self.new_share_scheme.shares(), self.new_share_scheme.threshold());
        [
            facts::seal_epoch(self.new_seal_epoch()),
            facts::shares(shares),
            facts::threshold(threshold),
        ]
    }
}

/// Validates the number of shares and the threshold in a rekey request. The error names the field
/// at fault.
fn parse_share_scheme(shares: u32, threshold: u32) -> Result<ShareScheme, Status> {
    ShareScheme::new(shares, threshold).map_err(|error| {
        let field = if (1..=255).contains(&shares) { "threshold" } else { "shares" };
        errors::invalid_argument(field, &format!("is not possible: {error}"))
    })
}

/// Begins a rekey, or reports the progress of the one with the same token.
pub async fn begin_rekey(
    core: &Arc<NodeCore>,
    caller: &UnverifiedCaller,
    request: &v1::BeginRekeyRequest,
) -> Result<v1::BeginRekeyResponse, Status> {
    let new_share_scheme = parse_share_scheme(request.shares, request.threshold)?;
    let token = model::rekey_token_digest(&request.rekey_token);
    let token = token.map_err(|refusal| errors::refused(&refusal))?;
    core.replica.reads.wait(caller.deadline().0).await.map_err(|_| errors::no_quorum())?;
    let requested = (request.holders.clone(), request.unsealers.clone());
    let (mut response, audit_facts, new) =
        core.seal.rekeying.with_pending(&core.lifecycle, |slot, config| {
            if let Some(pending) = slot.as_ref() {
                if pending.token == token
                    && pending.new_share_scheme == new_share_scheme
                    && pending.requested == requested
                {
                    let response = pending.to_begin_response(request.show_shares);
                    let audit_facts =
                        (!response.new_shares.is_empty()).then(|| pending.audit_facts());
                    return Ok((response, audit_facts, None));
                }
                if !matches!(pending.stage, PendingRekeyStage::Done(_)) && !request.discard_other {
                    return Err(rekey_under_way_error(pending));
                }
            }
            if *core.seal.rekeying.cancelled.lock() == Some(token) && !request.discard_other {
                return Err(errors::rekey_cancelled());
            }
            let receivers =
                Arc::new(RekeyReceivers::from_rekey_request(core, request, new_share_scheme)?);
            let pending = PendingRekey {
                id: receivers.parameters.id,
                requested,
                receivers,
                token,
                new_share_scheme,
                stage_expires_at: Instant::now() + STAGE_LIFETIME,
                stage: PendingRekeyStage::Agreeing(UnsealProgress::new(config.clone())),
                was_proposed: false,
            };
            let (response, audit_facts, id) =
                (pending.to_begin_response(false), pending.audit_facts(), pending.id);
            *slot = Some(pending);
            Ok((response, Some(audit_facts), Some(id)))
        })??;
    if !response.new_shares.is_empty() {
        response.addresses = super::holder_files::member_addresses(core);
        response.ca = super::holder_files::trusted_cas(core).await.unwrap_or_default();
    }
    if let Some(audit_facts) = audit_facts {
        let parameters_text = core
            .seal
            .rekeying
            .pending
            .lock()
            .as_ref()
            .map(|pending| pending.receivers.parameters.audit_text());
        let caller = caller.with_audit_parameter("terms", parameters_text.unwrap_or_default());
        core.seal
            .ceremony
            .record_with_caller(core, &caller, Operation::BeginRekey, &audit_facts)
            .await;
    }
    if let Some(id) = new {
        tracing::warn!(%id, "a rekey was begun: holders of shares can replace the root key");
        tokio::spawn(discard_rekey_when_expired(Arc::downgrade(core), id));
    }
    Ok(response)
}

/// Returns the error for beginning a rekey while a different one is pending on this node.
fn rekey_under_way_error(pending: &PendingRekey) -> Status {
    let (shares, threshold) =
        (pending.new_share_scheme.shares(), pending.new_share_scheme.threshold());
    errors::precondition(
        Reason::RekeyUnderWay,
        format!(
            "another rekey is under way on this node ({shares} new shares, threshold {threshold}), with another token, \
             other numbers, holders or unsealers. Continue that one, or discard it"
        ),
    )
}

async fn discard_rekey_when_expired(core: Weak<NodeCore>, id: ChangeId) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(core) = core.upgrade() else { return };
        let mut pending = core.seal.rekeying.pending.lock();
        if pending.as_ref().is_none_or(|pending| pending.id != id) {
            return;
        }
        drop(pending.take_if(|pending| Instant::now() >= pending.stage_expires_at));
    }
}

/// Accepts one share for a rekey: a current share as approval, or a new share as proof. The last
/// new share puts the rekey in force.
pub async fn submit_rekey_share(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    request: &v1::SubmitRekeyShareRequest,
) -> Result<v1::SubmitRekeyShareResponse, ShareSubmitError> {
    let scheme = parse_share_scheme(request.shares, request.threshold)?;
    let id = request.rekey_id.parse::<ChangeId>().ok();
    let accepted = core.seal.rekeying.with_pending(&core.lifecycle, |slot, _| {
        let matching =
            slot.as_mut().filter(|it| Some(it.id) == id && it.new_share_scheme == scheme);
        let pending = matching.ok_or_else(errors::rekey_not_found)?;
        let accepted = add_rekey_share(&core.replica, pending, &request.share)?;
        Ok::<_, ShareSubmitError>((accepted, pending.progress(), Arc::clone(&pending.receivers)))
    })?;
    let ((audit_facts, complete), (mut stage, mut progress, needed), receivers) = accepted?;
    let holder = super::custody::with_holder(core, caller, &request.share)
        .with_audit_parameter("terms", receivers.parameters.audit_text());
    core.seal
        .ceremony
        .record_with_caller(core, &holder, Operation::SubmitRekeyShare, &audit_facts)
        .await;
    if let Some(rekey) = complete {
        in_force::put_in_force(core, caller, &receivers, &rekey).await?;
        (stage, progress) = (v1::RekeyStage::Done, needed);
    }
    Ok(v1::SubmitRekeyShareResponse {
        stage: stage.into(),
        progress: progress.into(),
        needed: needed.into(),
    })
}

/// The audit facts about an accepted share, and the rekey if that was the last share it needed.
type AcceptedRekeyShare = ([AuditFact; 2], Option<Arc<Rekey>>);

/// Checks a share, and counts it in the rekey's current stage. Generates the new root key and
/// shares once a threshold of the current shares has been entered.
fn add_rekey_share(
    replica: &ReplicaParts,
    pending: &mut PendingRekey,
    text: &str,
) -> Result<AcceptedRekeyShare, ShareSubmitError> {
    let refused = ShareSubmitError::Share;
    let (index, epoch, complete) = match &mut pending.stage {
        PendingRekeyStage::Agreeing(shares) => {
            let epoch = shares.config().seal_epoch();
            let index = Share::parse(text).map_err(|error| refused(error.into()))?.index();
            if let UnsealStep::Combine(entered_shares) =
                shares.submit_text(text).map_err(refused)?
            {
                match generate_rekey(
                    replica,
                    shares.config(),
                    &entered_shares,
                    pending.new_share_scheme,
                ) {
                    Ok(rekey) => {
                        pending.stage =
                            PendingRekeyStage::Proving(Arc::new(rekey), BTreeSet::new());
                        pending.stage_expires_at = Instant::now() + STAGE_LIFETIME;
                    }
                    Err(status) => {
                        shares.restore_shares(entered_shares, index);
                        return Err(status.into());
                    }
                }
            }
            (index, epoch, None)
        }
        // A new share may be entered again, because the first response may have been lost.
        PendingRekeyStage::Proving(rekey, entered) => {
            let epoch = rekey.config().seal_epoch();
            if Share::parse(text).is_ok_and(|share| share.seal_epoch() < epoch) {
                return Err(new_share_expected_error().into());
            }
            let index = rekey.config().check_share_text(text).map_err(refused)?;
            entered.insert(index);
            let is_complete = entered.len() == usize::from(pending.new_share_scheme.shares());
            (index, epoch, is_complete.then(|| Arc::clone(rekey)))
        }
        PendingRekeyStage::Done(config) => {
            (config.check_share_text(text).map_err(refused)?, config.seal_epoch(), None)
        }
    };
    Ok(([facts::share_index(index), facts::seal_epoch(epoch)], complete))
}

/// Returns the error for entering a current share at the stage of a rekey that accepts only the new
/// ones.
fn new_share_expected_error() -> Status {
    errors::share_refused(
        Reason::ShareOldEpoch,
        "this is one of the present shares, and enough of their holders have agreed. Keep it: it is valid until every \
         new share was entered. Enter a new one"
            .to_owned(),
    )
}

/// Generates the new root key and its shares, after checking that the current shares decrypt the
/// keyring.
fn generate_rekey(
    replica: &ReplicaParts,
    config: &barrier::SealConfig,
    shares: &[Share],
    scheme: ShareScheme,
) -> Result<Rekey, Status> {
    let records =
        records::read_plain_records(&replica.state).map_err(|error| errors::internal(&error))?;
    barrier::unseal(shares, config, records.revisions.keyring, &records.keyring).map_err(
        |error| {
            tracing::error!(%error, "enough shares were entered, but they do not open the keyring");
            errors::internal(&error)
        },
    )?;
    tracing::warn!("holders of enough shares have agreed to a rekey: there are new shares");
    Ok(Rekey::new(config, scheme, &mut OsEntropy))
}
