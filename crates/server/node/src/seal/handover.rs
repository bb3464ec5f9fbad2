//! Handover ceremonies, which gather the shares to add an unsealer, open a maintenance window, or
//! restore a key.
//!
//! An operator begins a ceremony on one unsealed node. From then on its receivers are fixed, and
//! each share is entered for the digest of exactly these.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_audit::{AuditFact, FactName, Operation};
use strongroom_barrier::{self as barrier, Share, UnsealProgress, UnsealStep};
use strongroom_base::{Incarnation, NodeId, limits};
use strongroom_model::{Refusal, facts};
use strongroom_operations::Reason;
use strongroom_store_proto::store::{PinnedMember, WindowRecord};
use strongroom_wire::v1;
use tonic::Status;

use crate::{
    commit::{caller::UnverifiedCaller, errors},
    core::NodeCore,
    seal::{
        ceremony::ShareSubmitError,
        custody,
        key_restore::{self, PendingKeyRestore},
        parameters::{self, CeremonyParameters},
        presence,
        unsealers::UnsealerRecipient,
        waiting,
    },
    secrets::{lifecycle::NodePhase, records},
    text::hex,
};

/// How long shares can be entered after the ceremony has begun.
const CEREMONY_LIFETIME: Duration = Duration::from_hours(1);
/// The maximum length of a maintenance window.
const WINDOW_SECONDS_MAX: u64 = 86_400;
/// The number of key restores that can wait for shares on one node.
const KEY_RESTORES_MAX: usize = 16;

/// The handover ceremonies that are waiting for shares on this node: key restores, and at most one
/// other. Sealing the node discards them.
#[derive(Default)]
pub(crate) struct WaitingHandovers {
    pending: Mutex<Vec<PendingHandover>>,
    /// The id and the keys of a set whose ceremony has not begun yet.
    pub(super) unfinished_set: Mutex<Option<(String, PendingKeyRestore)>>,
}

/// A handover ceremony that is waiting for shares.
struct PendingHandover {
    /// The ceremony's id, and the text that share holders read before they approve it.
    parameters: CeremonyParameters,
    /// What the shares approve: an unsealer, a maintenance window or the restore of a key.
    purpose: HandoverPurpose,
    /// The shares entered so far to approve the handover.
    shares: UnsealProgress,
}

/// What the share holders approve in a handover ceremony.
pub(super) enum HandoverPurpose {
    Key(PendingKeyRestore),
    Unsealer(String, UnsealerRecipient),
    /// A maintenance window. Until it is opened, `ends_ms` holds its length instead of its end.
    Window(WindowRecord),
}

impl HandoverPurpose {
    /// Returns the name of this kind of ceremony, by which the status shows it and an operator
    /// cancels it.
    fn kind(&self) -> &'static str {
        match self {
            Self::Key(_) => waiting::KEY_RESTORE_CEREMONY_KIND,
            Self::Unsealer(..) => waiting::UNSEALER_CEREMONY_KIND,
            Self::Window(_) => waiting::MAINTENANCE_CEREMONY_KIND,
        }
    }
}

impl WaitingHandovers {
    /// Describes the ceremonies that are waiting for shares, for the node's status.
    pub(super) fn waiting(&self) -> Vec<v1::WaitingCeremony> {
        let describe =
            |it: &PendingHandover| waiting::to_waiting_ceremony(it.purpose.kind(), &it.shares);
        self.pending.lock().iter().map(describe).collect()
    }

    /// Discards the pending ceremonies of this kind, and returns their ids.
    pub(super) fn cancel(&self, kind: &str) -> Vec<strongroom_base::ChangeId> {
        let mut pending = self.pending.lock();
        pending.extract_if(.., |it| it.purpose.kind() == kind).map(|it| it.parameters.id).collect()
    }

    /// Discards all ceremonies, with the keys and shares that they have so far.
    pub(crate) fn forget(&self) {
        self.pending.lock().clear();
        drop(self.unfinished_set.lock().take());
    }
}

impl PendingHandover {
    fn is_key_restore(&self) -> bool {
        matches!(self.purpose, HandoverPurpose::Key(_))
    }
}

/// Returns the error for a ceremony id that is not waiting for shares on this node.
fn handover_not_found() -> Status {
    errors::precondition(
        Reason::HandoverNotFound,
        "nothing with this id waits for shares on this node: check id and address. It may be done, which `strongroom \
         status` shows. A node forgets it after an hour, and when it is sealed or restarted. A new unsealer or window replaces an earlier one",
    )
}

/// Returns the error for adding an unsealer to a cluster that already has the maximum number.
fn too_many_unsealers() -> Status {
    errors::invalid_argument(
        "unsealer",
        &format!("is one more than the {} that a cluster can have", limits::UNSEALERS_MAX),
    )
}

/// Begins a ceremony to add an unsealer or open a maintenance window, and discards any earlier
/// one of these on this node.
pub async fn begin(
    core: &Arc<NodeCore>,
    caller: &UnverifiedCaller,
    request: &v1::BeginHandoverRequest,
) -> Result<v1::BeginHandoverResponse, Status> {
    core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
    core.replica.reads.wait(caller.deadline().0).await.map_err(|_| errors::no_quorum())?;
    let records = records::read_plain_records(&core.replica.state)
        .map_err(|error| errors::internal(&error))?;
    let (name, cluster) = (&request.unsealer, records.cluster.id);
    let (purpose, parameters) = if name.is_empty() {
        plan_maintenance_window(core, request).await?
    } else if (request.window_seconds, request.downtime_seconds) != (0, 0) {
        return Err(errors::invalid_argument(
            "unsealer",
            "can't be given with the times of a window",
        ));
    } else if records.seal.custody.unsealers.iter().filter(|it| it.name != *name).count()
        >= limits::UNSEALERS_MAX
    {
        return Err(too_many_unsealers());
    } else {
        let receiver = UnsealerRecipient::for_request(core, name).await?;
        let parameters = vec![
            format!("The unsealer {name} gets the root key of cluster {cluster}. It is {}.", receiver.wrapped.description),
            "Whoever can use it, and has any disk or backup of the cluster, then has all keys without a share.".to_owned(),
        ];
        (HandoverPurpose::Unsealer(name.clone(), receiver), parameters)
    };
    await_shares(core, caller, Operation::BeginHandover, purpose, parameters).await
}

/// Records the start of a ceremony as `operation`, and from then on accepts shares for its
/// parameters. `parameters` are the sentences that describe them.
pub(super) async fn await_shares(
    core: &Arc<NodeCore>,
    caller: &UnverifiedCaller,
    operation: Operation,
    purpose: HandoverPurpose,
    parameters: Vec<String>,
) -> Result<v1::BeginHandoverResponse, Status> {
    let records = records::read_plain_records(&core.replica.state)
        .map_err(|error| errors::internal(&error))?;
    let config = records::barrier_config(&records).map_err(|error| errors::internal(&error))?;
    let (parameters, threshold) =
        (CeremonyParameters::new(parameters, true), config.scheme().threshold().into());
    let id = parameters.id;
    let new = PendingHandover { parameters, purpose, shares: UnsealProgress::new(config) };
    let handovers = &core.seal.handover.pending;
    let key_restores = handovers.lock().iter().filter(|it| it.is_key_restore()).count();
    if new.is_key_restore() && key_restores >= KEY_RESTORES_MAX {
        return Err(errors::invalid_argument(
            "about",
            &format!(
                "is one more than the {KEY_RESTORES_MAX} key restores that can wait for shares: finish \
                 some, or run `strongroom key restore cancel`"
            ),
        ));
    }
    core.seal
        .ceremony
        .record_with_caller(
            core,
            &caller.with_audit_parameter("terms", new.parameters.audit_text()),
            operation,
            &[facts::change(id)],
        )
        .await;
    {
        let mut pending = handovers.lock();
        pending.retain(|earlier| earlier.is_key_restore() || new.is_key_restore());
        pending.push(new);
    }
    // The node may have been sealed meanwhile, and a sealed node must hold no key material.
    core.lifecycle.serving_secrets().map_err(|phase| {
        core.seal.handover.forget();
        errors::sealed(phase.name())
    })?;
    let weak_core = Arc::downgrade(core);
    tokio::spawn(async move {
        tokio::time::sleep(CEREMONY_LIFETIME).await;
        if let Some(core) = weak_core.upgrade() {
            core.seal.handover.pending.lock().retain(|pending| pending.parameters.id != id);
        }
    });
    Ok(v1::BeginHandoverResponse { id: id.to_string(), threshold })
}

/// Validates a requested maintenance window, pins the unsealed members, and words the parameters
/// that share holders approve.
async fn plan_maintenance_window(
    core: &NodeCore,
    request: &v1::BeginHandoverRequest,
) -> Result<(HandoverPurpose, Vec<String>), Status> {
    let v1::BeginHandoverRequest { window_seconds, downtime_seconds, .. } = *request;
    if !(60..=WINDOW_SECONDS_MAX).contains(&window_seconds) {
        return Err(errors::invalid_argument("window_seconds", "must be from a minute to a day"));
    }
    if !(10..=window_seconds).contains(&downtime_seconds) {
        return Err(errors::invalid_argument(
            "downtime_seconds",
            "must be from ten seconds to the length of the window",
        ));
    }
    // Wait briefly, because a member that was just unsealed has not proved that yet.
    let began = Instant::now();
    let phase = |node| match core.cluster.reports.latest(node) {
        _ if node == core.node => Some(core.lifecycle.phase()),
        report => report.filter(|report| report.is_fresh()).map(|report| report.phase),
    };
    let all = core.cluster.raft.status().members;
    let phases = all.iter().filter_map(|status| phase(status.member.node));
    let may_serve = phases.filter(|phase| *phase != NodePhase::Uninitialised).count();
    while presence::unsealed_members(core).len() < may_serve
        && began.elapsed() < presence::PROOF_AGE_MAX / 2
    {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let members = presence::unsealed_members(core);
    if members.len() < 2 {
        return Err(errors::invalid_argument(
            "window_seconds",
            "needs at least two unsealed members",
        ));
    }
    let length = |seconds: u64| jiff::SignedDuration::from_secs(seconds.cast_signed());
    let first = format!(
        "For {:#}, these members of cluster {} get the root key from each other after a restart of at most {:#}:",
        length(window_seconds),
        core.config.cluster.id,
        length(downtime_seconds)
    );
    let line = |pin: &PinnedMember| {
        let member = parameters::describe_member(
            core,
            NodeId::new(pin.node_id).ok()?,
            Incarnation::from_slice(&pin.incarnation).ok(),
        );
        Some(format!("{member}, with the public key {}.", hex(&pin.key_digest[..16])))
    };
    let last =
        "Meanwhile, a thief of such a disk who reaches the other members can get the root key."
            .to_owned();
    let parameters =
        [first].into_iter().chain(members.iter().filter_map(line)).chain([last]).collect();
    Ok((
        HandoverPurpose::Window(WindowRecord {
            ends_ms: window_seconds * 1000,
            downtime_ms: downtime_seconds * 1000,
            members,
        }),
        parameters,
    ))
}

/// Returns the ceremony parameters of the handover or rekey with this id.
///
/// # Errors
///
/// If no such ceremony is in progress on this node.
pub fn ceremony_parameters(core: &NodeCore, id: &str) -> Result<v1::GetTermsResponse, Status> {
    let id = id.parse().map_err(|_| handover_not_found())?;
    let pending = core.seal.handover.pending.lock();
    let own =
        pending.iter().find(|it| it.parameters.id == id).map(|it| it.parameters.response.clone());
    drop(pending);
    own.or_else(|| core.seal.rekeying.ceremony_parameters(id)).ok_or_else(handover_not_found)
}

/// Accepts one share for the pending handover, and commits the handover with the last one. If that
/// fails, the last share can be entered again.
pub async fn submit(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    request: &v1::SubmitHandoverShareRequest,
) -> Result<v1::SubmitHandoverShareResponse, ShareSubmitError> {
    let epoch = core
        .lifecycle
        .serving_secrets()
        .map_err(|phase| errors::sealed(phase.name()))?
        .seal_config()
        .seal_epoch();
    let index = Share::parse(&request.share)
        .map_err(|error| ShareSubmitError::Share(error.into()))?
        .index();
    let (id, threshold, progress, complete) = {
        let mut all = core.seal.handover.pending.lock();
        let is_requested = |it: &PendingHandover| {
            request.id.parse().ok() == Some(it.parameters.id)
                && it.shares.config().seal_epoch() == epoch
        };
        let position = all.iter().position(is_requested).ok_or_else(handover_not_found)?;
        let pending = &mut all[position];
        let (id, threshold) = (pending.parameters.id, pending.shares.config().scheme().threshold());
        match pending.shares.submit_text(&request.share).map_err(ShareSubmitError::Share)? {
            UnsealStep::NeedShares { missing } => (id, threshold, threshold - missing, None),
            UnsealStep::Combine(shares) => {
                (id, threshold, threshold, Some((all.remove(position), shares)))
            }
        }
    };
    core.seal
        .ceremony
        .record_with_caller(
            core,
            &custody::with_holder(core, caller, &request.share),
            Operation::SubmitHandoverShare,
            &[facts::share_index(index), facts::change(id)],
        )
        .await;
    if let Some((mut pending, shares)) = complete
        && let Err(status) = commit_handover(core, caller, &pending, &shares).await
    {
        pending.shares.restore_shares(shares, index);
        let mut all = core.seal.handover.pending.lock();
        let is_replaced = !pending.is_key_restore() && all.iter().any(|it| !it.is_key_restore());
        if core.lifecycle.phase().has_secrets() && !is_replaced {
            all.push(pending);
        }
        return Err(status.into());
    }
    Ok(v1::SubmitHandoverShareResponse { progress: progress.into(), threshold: threshold.into() })
}

/// Rebuilds the root key from the shares, and commits what they approved: an unsealer, a
/// maintenance window or a restored key.
async fn commit_handover(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    pending: &PendingHandover,
    shares: &[Share],
) -> Result<(), Status> {
    let records = records::read_plain_records(&core.replica.state)
        .map_err(|error| errors::internal(&error))?;
    let (config, now) = (pending.shares.config(), core.cluster.time.present());
    // The root key comes from the shares, not from this node's memory.
    let opened = barrier::unseal(shares, config, records.revisions.keyring, &records.keyring)
        .map_err(|_| handover_not_found())?;
    let (mut facts, mut unsealer, mut window) =
        (vec![facts::change(pending.parameters.id)], None, None);
    let indexes: Vec<_> = shares.iter().map(Share::index).collect();
    let caller = caller
        .with_audit_parameter("terms", pending.parameters.audit_text())
        .with_audit_parameter("holders", records.seal.holder_names(&indexes));
    let (operation, name) = match &pending.purpose {
        HandoverPurpose::Key(offered) => {
            drop(opened);
            return key_restore::commit_restored_keys(core, &caller, offered, config.seal_epoch())
                .await;
        }
        HandoverPurpose::Unsealer(name, receiver) => {
            unsealer = Some(receiver.encrypt_root_key(
                config.cluster(),
                config.seal_epoch(),
                opened.root(),
            ));
            (Operation::AddUnsealer, Some(&**name))
        }
        HandoverPurpose::Window(agreed) => {
            let time = core.cluster.time.read();
            if let Some(median) = time.median.filter(|_| time.is_leap_pending) {
                return Err(errors::refused(&Refusal::ClockLeap { median }));
            }
            let (ends_ms, mut members) = (now.0 + agreed.ends_ms, presence::unsealed_members(core));
            members.retain(|member| agreed.members.contains(member));
            facts.push(AuditFact::Number(FactName::ExpiresMs, ends_ms));
            window = Some(WindowRecord { ends_ms, members, downtime_ms: agreed.downtime_ms });
            (Operation::OpenMaintenanceWindow, None)
        }
    };
    drop(opened);
    custody::change_seal_config(core, &caller, operation, (&facts, name), |seal, cluster| {
        if seal.seal_epoch != config.seal_epoch() {
            return Err(handover_not_found());
        }
        seal.record_shares_verified(&indexes, now);
        seal.allow_unattended_unseal(cluster);
        seal.custody.unsealers.retain(|it| Some(&*it.name) != name);
        seal.custody.unsealers.extend(unsealer.clone());
        seal.custody.window = window.clone().or(seal.custody.window.take());
        if seal.custody.unsealers.len() > limits::UNSEALERS_MAX {
            Err(too_many_unsealers())
        } else {
            Ok(())
        }
    })
    .await
}
