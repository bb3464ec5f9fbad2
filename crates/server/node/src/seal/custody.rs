//! Manages the holders of shares, and reports the status of holders, unsealers and the maintenance
//! window.

use std::{collections::BTreeMap, sync::Arc};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use strongroom_audit::{AuditFact, Operation};
use strongroom_barrier::Share;
use strongroom_base::{Revision, limits, text::plural};
use strongroom_model::{self as model, ClusterInfo, SealConfig, facts};
use strongroom_share_encryption::ShareRecipient;
use strongroom_state::TransactionVerdict;
use strongroom_store_proto::store::{Custody, HolderRecord};
use strongroom_wire::v1;
use tonic::Status;

use crate::{
    commit::{caller::UnverifiedCaller, errors, internal_transactions},
    core::NodeCore,
    monitoring::warnings::{Kind, OperatorWarning},
    seal::{ceremony::ShareSubmitError, holder_files, unsealers},
    secrets::{
        lifecycle::NodePhase,
        records::{self, PlainRecords},
    },
};

/// The cached status of share holders and unsealers, so that metrics and warnings never wait for
/// the disk.
#[derive(Default)]
pub struct CustodyStatusCache {
    /// The last copy of the plain records, which describe share holders, unsealers and the
    /// maintenance window.
    records: ArcSwapOption<PlainRecords>,
    /// For each unsealer by name, why it failed when it was last used, or `None` if it worked.
    pub(super) problems: Mutex<BTreeMap<String, Option<String>>>,
}

impl CustodyStatusCache {
    /// Rereads the plain records about share holders and unsealers from the state, and returns
    /// them.
    pub(super) fn refresh(&self, core: &NodeCore) -> Option<Arc<PlainRecords>> {
        let records = records::read_plain_records(&core.replica.state).ok().map(Arc::new);
        self.records.store(records.clone());
        records
    }

    /// Returns the cached plain records, which are at most a second old.
    #[must_use]
    pub fn records(&self) -> Option<Arc<PlainRecords>> {
        self.records.load_full()
    }
}

/// Parses the share holders in a request. There must be one for each of the `shares`, or none.
pub(super) fn parse_request_holders(
    requested: &[v1::Holder],
    shares: u8,
) -> Result<Vec<ShareRecipient>, Status> {
    if ![0, shares.into()].contains(&requested.len()) {
        return Err(errors::invalid_argument("holders", "must be as many as the shares, or none"));
    }
    strongroom_share_encryption::parse_holders(
        requested.iter().map(|it| (&*it.name, &*it.recipient)),
    )
    .map_err(|(at, error)| {
        errors::invalid_argument("holders", &format!("are refused at number {}: {error}", at + 1))
    })
}

/// Lists the people for whom the shares are encrypted, or returns `None` if they are not encrypted.
#[must_use]
pub fn holder_names(custody: &Custody) -> Option<String> {
    let names = custody.holders.iter().map(|holder| &*holder.name);
    let names = Vec::from_iter(names.filter(|name| !name.is_empty()));
    (!names.is_empty()).then(|| names.join(", "))
}

/// Returns what the cluster stores about each holder: the name and the key's fingerprint.
#[must_use]
pub fn to_holder_records(holders: &[ShareRecipient]) -> Vec<HolderRecord> {
    let record = |it: &ShareRecipient| HolderRecord {
        name: it.name.clone(),
        fingerprint: it.recipient.fingerprint().to_owned(),
        proved_ms: 0,
        known: Vec::new(),
    };
    holders.iter().map(record).collect()
}

/// Returns the shares as the texts that leave this node: each encrypted for its holder, or in the
/// clear if there are no holders.
#[must_use]
pub fn hand_out(shares: &[Share], holders: &[ShareRecipient]) -> Vec<String> {
    let text = |(at, share): (usize, &Share)| match (holders.get(at), share.expose_text()) {
        (Some(holder), text) => holder.recipient.encrypt(text.expose()),
        (None, text) => text.expose().to_owned(),
    };
    shares.iter().enumerate().map(text).collect()
}

/// Applies `edit` to the seal configuration and commits the result, retrying if it is superseded.
/// `audit_details` has the facts and the name for the audit event.
pub(super) async fn change_seal_config(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    operation: Operation,
    audit_details: (&[AuditFact], Option<&str>),
    mut edit: impl FnMut(&mut SealConfig, &ClusterInfo) -> Result<(), Status>,
) -> Result<(), Status> {
    let serving = || core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()));
    core.lifecycle.wait_for_scrub(caller.deadline().0).await;
    serving()?;
    for _ in 0..limits::DECISIONS_MAX {
        core.replica.reads.wait(caller.deadline().0).await.map_err(|_| errors::no_quorum())?;
        let PlainRecords { mut seal, cluster, revisions, .. } =
            records::read_plain_records(&core.replica.state)
                .map_err(|error| errors::internal(&error))?;
        let present = seal.clone();
        edit(&mut seal, &cluster)?;
        let decide = |ctx: &model::DecisionContext<'_>| {
            Ok(Some(model::change_custody(
                ctx,
                (revisions.seal_config, &present, &seal),
                operation,
                audit_details,
            )))
        };
        match internal_transactions::commit_for(core, serving()?, Some(caller), decide).await {
            Ok(Some(TransactionVerdict::Admitted)) => {
                // Wait until the change is applied here, so that this node's status shows it
                // immediately.
                let _late = core.replica.reads.wait(caller.deadline().0).await;
                core.seal.custody_status.refresh(core);
                return Ok(());
            }
            Ok(Some(TransactionVerdict::Malformed)) => {
                return Err(errors::fault("a transaction was refused as malformed"));
            }
            Ok(_) => {}
            Err(_) => return Err(errors::outcome_unknown()),
        }
    }
    Err(errors::contention())
}

/// Returns a copy of `caller` whose audit event names the holder of `share`, if that share is of
/// the current root key.
pub(super) fn with_holder(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    share: &str,
) -> UnverifiedCaller {
    let found = Share::parse(share).ok().zip(records::read_plain_records(&core.replica.state).ok());
    let present = found.filter(|(share, records)| share.seal_epoch() == records.seal.seal_epoch);
    caller.with_audit_parameter(
        "holders",
        present
            .map(|(share, records)| records.seal.holder_names(&[share.index()]))
            .unwrap_or_default(),
    )
}

/// Checks a share, and records that its holder has it.
pub async fn verify_share(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    text: &str,
    file: &v1::VerifyShareRequest,
) -> Result<v1::VerifyShareResponse, ShareSubmitError> {
    let known = holder_files::known_to(core, file)?;
    let index = Share::parse(text).map_err(|error| ShareSubmitError::Share(error.into()))?.index();
    let (mut holder, mut refusal) = (None, None);
    let changed = change_seal_config(
        core,
        &with_holder(core, caller, text),
        Operation::VerifyShare,
        (&[facts::share_index(index)], None),
        |seal, cluster| {
            let config = records::to_barrier_config(seal, cluster)
                .map_err(|error| errors::internal(&error))?;
            refusal = config.check_share_text(text).err();
            refusal.map_or(Ok(()), |_| Err(Status::invalid_argument("the share is refused")))?;
            seal.record_shares_verified(&[index], core.cluster.time.present());
            holder_files::record(core, seal, index, &known);
            holder = holder_statuses(seal).into_iter().nth(usize::from(index) - 1);
            Ok(())
        },
    )
    .await;
    changed.map_err(|status| {
        refusal.map_or(ShareSubmitError::Call(status), ShareSubmitError::Share)
    })?;
    let ca = holder_files::trusted_cas(core).await.unwrap_or_default();
    Ok(v1::VerifyShareResponse { holder, addresses: holder_files::member_addresses(core), ca })
}

/// Lists each share with its holder's name and key fingerprint, and when it was last proved, for
/// the seal status.
fn holder_statuses(seal: &SealConfig) -> Vec<v1::HolderStatus> {
    let shown = |(HolderRecord { name, proved_ms, fingerprint, known: _ }, index)| {
        v1::HolderStatus { index, name, proved_ms, fingerprint }
    };
    seal.holders().into_iter().zip(1..).map(shown).collect()
}

/// Returns the fields of the seal status that describe holders, unsealers, the maintenance window
/// and seal marks.
#[must_use]
pub fn status(core: &NodeCore, records: Option<&PlainRecords>) -> v1::SealStatusResponse {
    let lifecycle = &core.lifecycle;
    let mut status = v1::SealStatusResponse {
        node_marked: lifecycle.unmarked_round().is_none(),
        ..<_>::default()
    };
    let Some(PlainRecords { seal, cluster, .. }) = records else { return status };
    (status.holders, status.cluster_marked) =
        (holder_statuses(seal), seal.is_unattended_unseal_blocked(cluster));
    let unsealer = |name: &String| v1::UnsealerStatus {
        name: name.clone(),
        state: unsealers::last_status(core, name).to_owned(),
        ..<_>::default()
    };
    status.unsealers = seal.custody.unsealers.iter().map(|it| unsealer(&it.name)).collect();
    if let Some(window) = seal.open_window(cluster, core.clock.now()) {
        status.window_ends_ms = window.ends_ms;
        status.window_node_ids = window.members.iter().map(|member| member.node_id).collect();
    }
    let entered = lifecycle.entered_share_indexes();
    let missing = status
        .holders
        .iter()
        .zip(1..=u8::MAX)
        .filter(|(it, index)| !it.name.is_empty() && !entered.contains(index));
    let names: Vec<_> = missing.map(|(holder, _)| holder.name.as_str()).collect();
    if lifecycle.phase() == NodePhase::Sealed && !names.is_empty() {
        status.waiting_for = format!(
            "{} of {}",
            usize::from(seal.threshold).saturating_sub(entered.len()),
            names.join(", ")
        );
    }

    status
}

/// Returns the warnings about share holders and unsealers.
pub fn warnings(core: &NodeCore) -> Vec<OperatorWarning> {
    let records = core.seal.custody_status.records();
    let Some(PlainRecords { seal, cluster, revisions, .. }) = records.as_deref() else {
        return Vec::new();
    };
    let (mut warnings, proved) =
        (Vec::new(), seal.count_recently_verified_shares(core.cluster.time.present()));
    if proved < seal.threshold.into() && revisions.unseal_mark != Revision::ABSENT {
        let problem = format!(
            "{} verified within a year, but the threshold is {}",
            plural(proved, "share") + if proved == 1 { " was" } else { " were" },
            seal.threshold
        );
        let advice = "each holder runs `strongroom share verify`";
        warnings.push(OperatorWarning::new(Kind::Holders, problem, advice));
    }
    for name in seal.custody.unsealers.iter().map(|it| &it.name) {
        let (problem, advice) = match unsealers::last_status(core, name) {
            unsealers::FAILS => {
                ("fails", "`strongroom --profile operator unsealer test` has the reason")
            }
            unsealers::NOT_CONFIGURED => {
                ("is not in this node's configuration", "put it there, or remove it")
            }
            _ => continue,
        };
        let problem = format!("the unsealer {name} {problem}");
        warnings.push(OperatorWarning::new(Kind::Unsealer, problem, advice));
    }
    if seal.is_unattended_unseal_blocked(cluster) && core.lifecycle.phase() == NodePhase::Unsealed {
        let problem = "`seal --all` has not reached this node. No unsealer acts until shares have unsealed a node";
        warnings.push(OperatorWarning::without_advice(Kind::Unsealer, problem));
    }
    warnings
}
