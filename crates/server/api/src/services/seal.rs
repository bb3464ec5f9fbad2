//! The gRPC service `strongroom.v1.Seal`: initialising, sealing and unsealing, and the other
//! ceremonies that need shares.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_audit::{Operation, Reason};
use strongroom_barrier::{self as barrier, Share, ShareRefusal};
use strongroom_base::limits;
use strongroom_model::{self as model, facts};
use strongroom_node::{
    cluster::time::acceptance,
    commit::{
        attempt::{RequestEffect, commit},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    membership::form,
    monitoring::metrics::NodeLimit,
    seal::{
        ceremony::ShareSubmitError,
        cluster_seal, custody, emergency, handover, init, marks, rekey, removed,
        shares::{self, EnteredShare, UnsealFailure},
        unattended, unseal, unsealers, waiting, window,
    },
    secrets::{lifecycle::NodePhase, records},
};
use strongroom_wire::v1;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::Status;
use zeroize::{Zeroize as _, Zeroizing};

use super::handler::{HandlerError, NoCaller};

/// Interval between checks whether the state has been rebuilt from the Raft log.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long to wait for a quorum to confirm the newest seal configuration before a share is
/// checked.
const SEAL_CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);

/// Implements the gRPC service `strongroom.v1.Seal`, which initialises, seals and unseals nodes,
/// and runs share ceremonies.
#[derive(Clone)]
pub(crate) struct SealService {
    core: Arc<NodeCore>,
    /// Limits how many submitted shares this node processes at one time.
    share_entry_permits: Arc<Semaphore>,
}

impl SealService {
    #[must_use]
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core, share_entry_permits: Arc::new(Semaphore::new(limits::SHARE_ENTRIES_MAX)) }
    }

    /// Requires an operator's certificate or an administrator's token. The use of a token is
    /// audited as `operation`.
    async fn require_operator(
        &self,
        caller: &UnverifiedCaller,
        operation: Operation,
    ) -> Result<(), Status> {
        if caller.operator_name().is_some() {
            return Ok(());
        }
        if caller.credentials.is_none() {
            return Err(errors::not_an_operator(
                "this call needs an operator's certificate from the cluster's CA, or an \
                 administrator's token",
            ));
        }
        commit(&self.core, caller, RequestEffect::Change, |ctx, by, _| {
            model::record_administrative_action(ctx, by, operation, &[])
        })
        .await
    }

    /// Admits the submission of a share, within the rate limit for the caller's address and the
    /// limit on concurrent submissions.
    fn acquire_share_entry_permit(
        &self,
        caller: &UnverifiedCaller,
    ) -> Result<SemaphorePermit<'_>, Status> {
        let within_rate = self.core.seal.share_entries.take(caller.source_address, Instant::now());
        within_rate.then(|| self.share_entry_permits.try_acquire().ok()).flatten().ok_or_else(
            || {
                self.core.monitoring.metrics.count_limit_hit(NodeLimit::ShareEntries);
                errors::share_rate_exceeded()
            },
        )
    }

    /// Counts, logs and audits a share that was refused in an unseal or another ceremony, and
    /// returns the error for its holder.
    async fn refuse_share(&self, operation: Operation, refusal: &ShareRefusal) -> Status {
        let reason = share_refusal_reason(refusal);
        self.core.monitoring.metrics.share_refused(reason);
        tracing::warn!(reason = reason.text(), "a share was refused");
        self.core.seal.ceremony.record(&self.core, operation, Some(reason), &[]).await;
        errors::share_refused(reason, refusal.to_string())
    }

    /// Reports that the shares are genuine but the keyring can't be unwrapped, because its record
    /// is damaged or newer than this program. All shares but the last are kept, and the last can be
    /// entered again after the repair.
    async fn report_unseal_failure(&self, error: &barrier::UnsealError) -> Status {
        let cause = std::error::Error::source(error).map(ToString::to_string).unwrap_or_default();
        tracing::error!(
            %error,
            cause,
            "enough shares were entered, but they do not unseal this node"
        );
        self.core.monitoring.metrics.share_refused(Reason::UnsealFailed);
        let failed = Some(Reason::UnsealFailed);
        self.core.seal.ceremony.record(&self.core, Operation::SubmitShare, failed, &[]).await;
        errors::precondition(
            Reason::UnsealFailed,
            format!(
                "the shares are correct, but {error} on this node ({cause}). Its keyring record \
                 is damaged or newer than this program. Check the node's log, and run the version \
                 that the other nodes run, or replace the node. Then enter this share again; the \
                 other shares are kept"
            ),
        )
    }

    /// Reports that the shares unwrap the keyring, but the cluster record names a different one, so
    /// this node could prove nothing to the others. The shares are discarded.
    async fn report_forged_state(&self) -> Status {
        tracing::error!(
            "the record of the cluster and its keyring do not belong together: somebody changed \
             the stored state, or the backup that it comes from"
        );
        self.core.monitoring.metrics.share_refused(Reason::UnsealFailed);
        let failed = Some(Reason::UnsealFailed);
        self.core.seal.ceremony.record(&self.core, Operation::SubmitShare, failed, &[]).await;
        errors::precondition(
            Reason::BackupForged,
            "the shares are correct, but the state of this cluster was forged: its record names \
             another signing key than its keyring has. Somebody changed the backup that it was \
             restored from, and signed it anew. Do not use this cluster. Restore another backup, \
             and find out who can write to your backup location",
        )
    }

    /// Returns the plain records as soon as this node's state has them. After a start, the state
    /// may still be being rebuilt from the Raft log.
    async fn wait_for_records(
        &self,
        caller: &UnverifiedCaller,
    ) -> Result<records::PlainRecords, Status> {
        loop {
            match records::read_plain_records(&self.core.replica.state) {
                Ok(records) => return Ok(records),
                Err(records::RecordsError::NotFormed) if Instant::now() < caller.deadline().0 => {
                    tokio::time::sleep(CATCH_UP_POLL_INTERVAL).await;
                }
                Err(records::RecordsError::NotFormed) => {
                    return Err(errors::unavailable(
                        Reason::CatchingUp,
                        "this node is still rebuilding its state, which needs a majority of the \
                         members; start them, then try again",
                    ));
                }
                Err(error) => return Err(errors::internal(&error)),
            }
        }
    }

    /// Waits until this node knows the seal configuration that a quorum last acknowledged, so that
    /// it refuses shares that a repeated `init` has invalidated. If no quorum responds in time,
    /// this node's own configuration is used, because shares are also accepted without a quorum.
    async fn catch_up_with_seal(&self, caller: &UnverifiedCaller) {
        // A read can take three round trips, and may first have to wait for another read.
        let timeout =
            SEAL_CONFIRMATION_TIMEOUT + 6 * self.core.cluster.reports.longest_round_trip();
        let deadline = caller.deadline().0.min(Instant::now() + timeout);
        if let Err(error) = self.core.replica.reads.wait(deadline).await {
            tracing::debug!(
                %error,
                "can't look for a newer init; the share is checked against the one that this node \
                 knows"
            );
        }
    }

    /// Handles an unseal share: uses it if the node is sealed, and otherwise only verifies it.
    async fn enter_share(&self, caller: &UnverifiedCaller, share: &str) -> Result<(), Status> {
        let malformed = Share::parse(share).err();
        if malformed.is_none() && !self.core.lifecycle.phase().has_secrets() {
            self.catch_up_with_seal(caller).await;
        }
        if self.core.cluster.reports.was_removed() {
            return Err(errors::precondition(Reason::NodeRemoved, removed::REMOVED_MESSAGE));
        }
        let phase = self.core.lifecycle.phase();
        if phase == NodePhase::Uninitialised {
            form::require_never_member(&self.core)?;
            return Err(errors::precondition(
                Reason::Uninitialised,
                "the cluster is not initialised: run `strongroom init` first, or restore a backup",
            ));
        }
        match malformed {
            Some(error) => Err(self.refuse_share(Operation::SubmitShare, &error.into()).await),
            None if phase.has_secrets() => {
                self.check_share(share, &self.wait_for_records(caller).await?).await
            }
            None => {
                self.submit_unseal_share(caller, share, self.wait_for_records(caller).await?).await
            }
        }
    }

    /// Verifies a share that this node does not need, so that its holder learns whether it would
    /// unseal.
    async fn check_share(
        &self,
        share: &str,
        records: &records::PlainRecords,
    ) -> Result<(), Status> {
        let config = records::barrier_config(records).map_err(|error| errors::internal(&error))?;
        match config.check_share_text(share) {
            Ok(_) => Ok(()),
            Err(refusal) => Err(self.refuse_share(Operation::SubmitShare, &refusal).await),
        }
    }

    /// Adds a share to those that unseal this sealed node, and audits it. Reports the failure if a
    /// complete set does not unseal it.
    async fn submit_unseal_share(
        &self,
        caller: &UnverifiedCaller,
        share: &str,
        records: records::PlainRecords,
    ) -> Result<(), Status> {
        let core = &self.core;
        let config = records::barrier_config(&records).map_err(|error| errors::internal(&error))?;
        let EnteredShare { shares_entered: given, unseal_result } =
            match shares::enter_unseal_share(core, &config, records, share) {
                Ok(entered) => entered,
                Err(refusal) => {
                    return Err(self.refuse_share(Operation::SubmitShare, &refusal).await);
                }
            };
        let threshold = config.scheme().threshold();
        let index = Share::parse(share).map_or(0, |share| share.index());
        let step_facts = [
            facts::share_index(index),
            facts::progress(given),
            facts::threshold(threshold),
            facts::seal_epoch(config.seal_epoch()),
        ];
        core.seal.ceremony.record_sealed(core, caller, Operation::SubmitShare, &step_facts).await;
        tracing::info!(given, threshold, "a share was accepted");
        match unseal_result {
            Ok(()) => Ok(()),
            Err(UnsealFailure::Keyring(error)) => Err(self.report_unseal_failure(&error).await),
            Err(UnsealFailure::Records(records::RecordsError::ForeignKeyring)) => {
                Err(self.report_forged_state().await)
            }
            Err(UnsealFailure::Records(error)) => Err(errors::internal(&error)),
        }
    }

    /// Converts the outcome of a share for a ceremony other than unsealing to a response, and
    /// records a refused share.
    async fn respond_to_share<T>(
        &self,
        operation: Operation,
        outcome: Result<T, ShareSubmitError>,
    ) -> Result<T, Status> {
        match outcome {
            Ok(response) => Ok(response),
            Err(ShareSubmitError::Call(status)) => Err(status),
            Err(ShareSubmitError::Share(refusal)) => {
                Err(self.refuse_share(operation, &refusal).await)
            }
        }
    }

    /// Waits until the secrets that sealing removed have been wiped. Fails if a call still holds
    /// them.
    async fn require_wiped(&self, caller: &UnverifiedCaller) -> Result<(), Status> {
        let time_left = caller.deadline().0.saturating_duration_since(Instant::now());
        if unseal::wait_until_wiped(&self.core, time_left).await {
            return Ok(());
        }
        Err(errors::precondition(
            Reason::StillBorrowed,
            "this node is sealed and answers no calls, but a call in progress still holds \
             secrets. They are wiped when it ends. Check the node's log; if you suspect an \
             attack, end the process",
        ))
    }
}

/// A request whose secret is wiped however its call ends, even if the call is refused or cancelled.
struct WipedOnDrop<T> {
    message: T,
    wipe: fn(&mut T),
}

impl<T> WipedOnDrop<T> {
    fn new(message: T, wipe: fn(&mut T)) -> Self {
        Self { message, wipe }
    }
}

impl<T> Drop for WipedOnDrop<T> {
    fn drop(&mut self) {
        (self.wipe)(&mut self.message);
    }
}

/// Fails unless the caller has an operator's certificate.
pub(super) fn require_operator_certificate(caller: &UnverifiedCaller) -> Result<(), Status> {
    if caller.operator_name().is_none() {
        return Err(errors::not_an_operator(
            "this call needs an operator's certificate of the cluster's CA",
        ));
    }
    Ok(())
}

/// Maps why a share was refused, such as a typo or an old seal epoch, to the API's error reason.
fn share_refusal_reason(refusal: &ShareRefusal) -> Reason {
    match refusal {
        ShareRefusal::Mistyped => Reason::ShareMistyped,
        ShareRefusal::NotAShare | ShareRefusal::Inconsistent => Reason::ShareMalformed,
        ShareRefusal::UnsupportedFormat { .. } => Reason::ShareUnsupportedFormat,
        ShareRefusal::ForeignCluster(_) => Reason::ShareForeignCluster,
        ShareRefusal::OldEpoch { .. } => Reason::ShareOldEpoch,
        ShareRefusal::Repeated { .. } => Reason::ShareRepeated,
        _ => Reason::ShareUnknown,
    }
}

/// Returns the status of this node's seal, as `SealStatus` reports it.
#[must_use]
pub(crate) fn seal_status(core: &NodeCore) -> v1::SealStatusResponse {
    let (phase, progress) = core.lifecycle.progress();
    let records = records::read_plain_records(&core.replica.state).ok();
    let seal = records.as_ref().map(|records| &records.seal);
    v1::SealStatusResponse {
        state: match phase {
            NodePhase::Uninitialised => v1::NodeState::Uninitialised,
            NodePhase::Sealed => v1::NodeState::Sealed,
            NodePhase::Verifying => v1::NodeState::Verifying,
            NodePhase::Unsealed => v1::NodeState::Unsealed,
        }
        .into(),
        shares: seal.map_or(0, |seal| seal.shares.into()),
        threshold: seal.map_or(0, |seal| seal.threshold.into()),
        progress: progress.into(),
        seal_epoch: seal.map_or(0, |seal| seal.seal_epoch.0),
        cluster_version: records.as_ref().map_or(0, |records| records.cluster.version),
        cluster_id: records
            .as_ref()
            .map(|records| records.cluster.id.to_string())
            .unwrap_or_default(),
        node_id: core.node.value(),
        node_name: core.config.node_name(),
        version: strongroom_node::VERSION.to_owned(),
        commit: strongroom_node::version::commit().to_owned(),
        cluster_version_max: strongroom_model::ClusterInfo::VERSION_KNOWN,
        ceremonies: waiting::list(core),
        upgrade_halt: strongroom_node::cluster::leadership::upgrade_halt(core).unwrap_or_default(),
        ..custody::status(core, records.as_ref())
    }
}

serve!(SealService: seal_server::Seal);

impl SealService {
    /// Handles `Init`: forms the cluster, and creates its root key and shares. Needs an operator's
    /// certificate.
    async fn init(
        &self,
        caller: UnverifiedCaller,
        request: v1::InitRequest,
    ) -> Result<v1::InitResponse, HandlerError> {
        if caller.operator_name().is_none() {
            return Err(errors::not_an_operator(
                "init needs an operator's certificate of the cluster's CA",
            )
            .into());
        }
        Ok(init::init(&self.core, &caller, request).await?)
    }

    /// Handles `SubmitShare`: accepts one share of the root key towards unsealing this node, and
    /// returns the seal status.
    async fn submit_share(
        &self,
        caller: UnverifiedCaller,
        request: v1::SubmitShareRequest,
    ) -> Result<v1::SubmitShareResponse, HandlerError> {
        // Wipe the share however this call ends.
        let share = Zeroizing::new(request.share);
        let _entry = self.acquire_share_entry_permit(&caller)?;
        let is_unsealing = !self.core.lifecycle.phase().has_secrets();
        self.enter_share(&caller, &share).await?;
        if is_unsealing {
            acceptance::confirm_by_other_machine(&self.core, caller.clock.as_ref());
        }
        let status = Some(seal_status(&self.core));
        Ok(v1::SubmitShareResponse { status })
    }

    /// Handles `ResetUnseal`: discards the shares entered so far, and seals a node that does not
    /// serve yet.
    async fn reset_unseal(
        &self,
        caller: UnverifiedCaller,
        _: v1::ResetUnsealRequest,
    ) -> Result<v1::ResetUnsealResponse, HandlerError> {
        self.require_operator(&caller, Operation::ResetUnseal).await?;
        let sealed = unseal::reset(&self.core);
        self.core
            .seal
            .ceremony
            .record_sealed(&self.core, &caller, Operation::ResetUnseal, &[])
            .await;
        if sealed {
            tracing::warn!(
                "sealed again before this node served; the shares entered so far are forgotten"
            );
            self.require_wiped(&caller).await?;
        }
        let status = Some(seal_status(&self.core));
        Ok(v1::ResetUnsealResponse { status })
    }

    /// Handles `SealNode`: wipes the root key and all other secrets from this node's memory, until
    /// shares unseal it again.
    async fn seal_node(
        &self,
        caller: UnverifiedCaller,
        _: v1::SealNodeRequest,
    ) -> Result<v1::SealNodeResponse, HandlerError> {
        self.require_operator(&caller, Operation::Seal).await?;
        // Drop the caller's token, which must be wiped with the other secrets.
        let mut caller = caller;
        caller.credentials = None;
        let (sealed, stored) = marks::seal_node(&self.core, caller.deadline()).await;
        if sealed {
            // Record this before waiting for the wipe, because the caller may give up meanwhile.
            self.core.seal.ceremony.record_sealed(&self.core, &caller, Operation::Seal, &[]).await;
        }
        self.require_wiped(&caller).await?;
        if sealed {
            tracing::warn!("sealed; all secrets are wiped from this node's memory");
        }
        stored?;
        Ok(v1::SealNodeResponse {})
    }

    /// Handles `BeginEmergencyAccess`: starts the ceremony in which share holders make somebody an
    /// administrator.
    async fn begin_emergency_access(
        &self,
        caller: UnverifiedCaller,
        request: v1::BeginEmergencyAccessRequest,
    ) -> Result<v1::BeginEmergencyAccessResponse, HandlerError> {
        if caller.operator_name().is_none() {
            return Err(errors::not_an_operator(
                "emergency access needs an operator's certificate of the cluster's CA",
            )
            .into());
        }
        Ok(emergency::begin(&self.core, &caller, request).await?)
    }

    /// Handles `SubmitEmergencyShare`: accepts one holder's share as approval of emergency
    /// administrator access.
    async fn submit_emergency_share(
        &self,
        caller: UnverifiedCaller,
        request: v1::SubmitEmergencyShareRequest,
    ) -> Result<v1::SubmitEmergencyShareResponse, HandlerError> {
        let request = WipedOnDrop::new(request, |it| it.share.zeroize());
        let _entry = self.acquire_share_entry_permit(&caller)?;
        let submitted = emergency::submit(&self.core, &caller, &request.message).await;
        Ok(self.respond_to_share(Operation::SubmitEmergencyShare, submitted).await?)
    }

    /// Handles `BeginRekey`: starts the ceremony that replaces the root key and all shares, or
    /// reports its progress.
    async fn begin_rekey(
        &self,
        caller: UnverifiedCaller,
        mut request: v1::BeginRekeyRequest,
    ) -> Result<v1::BeginRekeyResponse, HandlerError> {
        if caller.operator_name().is_none() {
            return Err(errors::not_an_operator(
                "a rekey needs an operator's certificate of the cluster's CA",
            )
            .into());
        }
        let begun = rekey::begin_rekey(&self.core, &caller, &request).await;
        request.rekey_token.zeroize();
        Ok(begun?)
    }

    /// Handles `SubmitRekeyShare`: accepts a current share as approval of a new root key, or a new
    /// share as proof of its receipt.
    async fn submit_rekey_share(
        &self,
        caller: UnverifiedCaller,
        request: v1::SubmitRekeyShareRequest,
    ) -> Result<v1::SubmitRekeyShareResponse, HandlerError> {
        let request = WipedOnDrop::new(request, |it| it.share.zeroize());
        let _entry = self.acquire_share_entry_permit(&caller)?;
        let submitted = rekey::submit_rekey_share(&self.core, &caller, &request.message).await;
        Ok(self.respond_to_share(Operation::SubmitRekeyShare, submitted).await?)
    }

    /// Handles `ConfirmInit`: takes the operator's word that the new shares are stored, and unseals
    /// the node for the first time with an unsealer.
    async fn confirm_init(
        &self,
        caller: UnverifiedCaller,
        mut request: v1::ConfirmInitRequest,
    ) -> Result<v1::ConfirmInitResponse, HandlerError> {
        require_operator_certificate(&caller)?;
        let confirmed = unattended::confirm_init(&self.core, &caller, &request).await;
        request.init_token.zeroize();
        confirmed?;
        Ok(v1::ConfirmInitResponse {})
    }

    /// Handles `VerifyShare`: checks a share of the root key on an unsealed node, and records that
    /// its holder still has it.
    async fn verify_share(
        &self,
        caller: UnverifiedCaller,
        mut request: v1::VerifyShareRequest,
    ) -> Result<v1::VerifyShareResponse, HandlerError> {
        let share = Zeroizing::new(std::mem::take(&mut request.share));
        let _entry = self.acquire_share_entry_permit(&caller)?;
        let verified = custody::verify_share(&self.core, &caller, &share, &request).await;
        Ok(self.respond_to_share(Operation::VerifyShare, verified).await?)
    }

    /// Handles `BeginHandover`: starts the ceremony in which share holders approve a new unsealer
    /// or a maintenance window.
    async fn begin_handover(
        &self,
        caller: UnverifiedCaller,
        request: v1::BeginHandoverRequest,
    ) -> Result<v1::BeginHandoverResponse, HandlerError> {
        require_operator_certificate(&caller)?;
        Ok(handover::begin(&self.core, &caller, &request).await?)
    }

    /// Handles `GetTerms`: returns the parameters of a handover or rekey, which a share holder
    /// reads before approving it.
    async fn get_terms(
        &self,
        _: NoCaller,
        request: v1::GetTermsRequest,
    ) -> Result<v1::GetTermsResponse, HandlerError> {
        Ok(handover::ceremony_parameters(&self.core, &request.id)?)
    }

    /// Handles `SubmitHandoverShare`: accepts one holder's share as approval of a new unsealer, a
    /// maintenance window or a key restore.
    async fn submit_handover_share(
        &self,
        caller: UnverifiedCaller,
        request: v1::SubmitHandoverShareRequest,
    ) -> Result<v1::SubmitHandoverShareResponse, HandlerError> {
        let request = WipedOnDrop::new(request, |it| it.share.zeroize());
        let _entry = self.acquire_share_entry_permit(&caller)?;
        let submitted = handover::submit(&self.core, &caller, &request.message).await;
        Ok(self.respond_to_share(Operation::SubmitHandoverShare, submitted).await?)
    }

    /// Handles `TestUnsealers`: checks whether each key file, token or key service for auto-unseal
    /// works on this node.
    async fn test_unsealers(
        &self,
        caller: UnverifiedCaller,
        _: v1::TestUnsealersRequest,
    ) -> Result<v1::TestUnsealersResponse, HandlerError> {
        require_operator_certificate(&caller)?;
        Ok(v1::TestUnsealersResponse { unsealers: unsealers::test_all_unsealers(&self.core).await })
    }

    /// Handles `RemoveUnsealer`: stops the cluster from using one key file, token or key service
    /// for auto-unseal.
    async fn remove_unsealer(
        &self,
        caller: UnverifiedCaller,
        request: v1::RemoveUnsealerRequest,
    ) -> Result<v1::RemoveUnsealerResponse, HandlerError> {
        require_operator_certificate(&caller)?;
        unsealers::remove(&self.core, &caller, &request.name).await?;
        Ok(v1::RemoveUnsealerResponse {})
    }

    /// Handles `CloseMaintenanceWindow`: ends the period in which restarted members get the root
    /// key from each other.
    async fn close_maintenance_window(
        &self,
        caller: UnverifiedCaller,
        _: v1::CloseMaintenanceWindowRequest,
    ) -> Result<v1::CloseMaintenanceWindowResponse, HandlerError> {
        require_operator_certificate(&caller)?;
        window::close(&self.core, &caller).await?;
        Ok(v1::CloseMaintenanceWindowResponse {})
    }

    /// Handles `MarkClusterSealed`: blocks auto-unseal until shares have unsealed a node. On
    /// request, also seals all running nodes.
    async fn mark_cluster_sealed(
        &self,
        caller: UnverifiedCaller,
        request: v1::MarkClusterSealedRequest,
    ) -> Result<v1::MarkClusterSealedResponse, HandlerError> {
        let nodes_sealed = request.seal_nodes;
        let marked = nodes_sealed || marks::is_seal_mark_needed(&self.core);
        if marked {
            self.require_operator(&caller, Operation::Seal).await?;
            if nodes_sealed {
                cluster_seal::commit(&self.core, &caller).await?;
            } else {
                marks::mark_cluster(&self.core, &caller).await?;
            }
        }
        Ok(v1::MarkClusterSealedResponse { marked, nodes_sealed })
    }

    /// Handles `CancelCeremony`: discards a rekey, emergency access, handover or key restore that
    /// is waiting for shares on this node.
    async fn cancel_ceremony(
        &self,
        caller: UnverifiedCaller,
        request: v1::CancelCeremonyRequest,
    ) -> Result<v1::CancelCeremonyResponse, HandlerError> {
        require_operator_certificate(&caller)?;
        let cancelled = waiting::cancel(&self.core, &caller, &request.kind).await?;
        Ok(v1::CancelCeremonyResponse { cancelled })
    }

    /// Handles `SealStatus`: returns whether this node is sealed, and how many shares were entered.
    /// Needs no login.
    async fn seal_status(
        &self,
        _: NoCaller,
        _: v1::SealStatusRequest,
    ) -> Result<v1::SealStatusResponse, HandlerError> {
        Ok(seal_status(&self.core))
    }
}
