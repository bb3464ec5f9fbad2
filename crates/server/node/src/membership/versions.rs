//! The cluster version, which determines the features that every member understands.
//!
//! Members report the newest version that their program supports. Once all of them support a newer
//! version than the cluster has, the leader raises the cluster's. From then on the new features are
//! used, and older programs can't take part any more.
//!
//! The `require_` functions refuse a feature with `FAILED_PRECONDITION` and the reason
//! `MEMBER_TOO_OLD` while the cluster version is too old for it.

use std::{sync::Arc, time::Duration};

use strongroom_model::{self as model, ClusterInfo, PolicyName};
use strongroom_operations::Reason;
use strongroom_raft::RaftRole;
use strongroom_state::TransactionVerdict;
use tonic::Status;

use crate::{
    commit::{
        errors,
        internal_transactions::{self, InternalTransactionError},
    },
    core::NodeCore,
    monitoring::warnings::Kind,
    replica::ReplicaParts,
    secrets::records,
};

/// How often the leader checks whether the version can be raised.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Asks all configured members for the newest cluster version that each supports, and returns the
/// lowest. A member that does not respond counts as version 1.
pub(crate) async fn supported_by_all(core: &NodeCore) -> u32 {
    let mut version = ClusterInfo::VERSION_KNOWN;
    for member in core.config.cluster.members.iter().filter(|member| member.id != core.node) {
        let report = core.cluster.reports.fetch_report(&core.cluster.peers, member.id).await;
        version = version.min(report.map_or(1, |report| report.cluster_version_max));
    }
    version
}

/// Requires a cluster version that supports policies.
pub fn require_policies(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_POLICIES, "policies")
}

/// Requires a cluster version that supports access keys, certificate logins, and roles that callers
/// assume.
pub fn require_sessions(replica: &ReplicaParts) -> Result<(), Status> {
    let lacks = "access keys and roles that callers assume";
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_SESSIONS, lacks)
}

/// Requires a cluster version in which changes can need a second person's approval.
pub fn require_approvals(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(
        replica,
        ClusterInfo::VERSION_WITH_APPROVALS,
        "approvals by a second person",
    )
}

/// Requires a cluster version that supports multi-Region keys.
pub fn require_multi_region(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_MULTI_REGION, "multi-Region keys")
}

/// Requires a cluster version that supports replacing the root key and its shares. Older members
/// don't understand that ceremony's audit records.
pub(crate) fn require_rekey(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_REKEY, "replacing the root key")
}

/// Requires a cluster version that supports S3 gateways. Older members don't understand their audit
/// records.
pub fn require_objects(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_OBJECTS, "S3 gateways")
}

/// Requires the cluster version that introduced strict permissions. `what` names the feature that
/// needs it, which an older member would ignore.
pub fn require_version_of_strict_permissions(
    replica: &ReplicaParts,
    what: &str,
) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_STRICT_PERMISSIONS, what)
}

/// Requires a cluster version that supports archiving and pruning audit events.
pub fn require_retention(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(
        replica,
        ClusterInfo::VERSION_WITH_RETENTION,
        "retention of the audit log",
    )
}

/// Requires the cluster version that introduced the journal of changes. `what` names the feature
/// that needs it.
pub fn require_journal(replica: &ReplicaParts, what: &str) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_JOURNAL, what)
}

/// Requires the cluster version that introduced the production checklist. `what` names the feature
/// that needs it.
pub fn require_checklist(replica: &ReplicaParts, what: &str) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_CHECKLIST, what)
}

/// Requires a cluster version in which every member honours the extended names of an identity
/// provider.
pub fn require_extended_names(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(
        replica,
        ClusterInfo::VERSION_WITH_EXTENDED_NAMES,
        "extended names of identity providers",
    )
}

/// Requires a cluster version that supports continuous backup, which copies the log to the backup
/// location.
pub fn require_continuous_backup(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(
        replica,
        ClusterInfo::VERSION_WITH_CONTINUOUS_BACKUP,
        "continuous backup",
    )
}

/// Requires a cluster version that supports KMIP objects, and SSH signatures and certificates.
pub fn require_kmip_and_ssh(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_KMIP_AND_SSH, "KMIP and SSH")
}

/// Requires a cluster version that supports named share holders, unsealers and maintenance windows.
pub(crate) fn require_custody(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(
        replica,
        ClusterInfo::VERSION_WITH_CUSTODY,
        "holders, unsealers and maintenance windows",
    )
}

/// Requires a cluster version in which every member knows the audit event of a cancelled ceremony.
pub(crate) fn require_cancelling(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(
        replica,
        ClusterInfo::VERSION_WITH_CLUSTER_SEAL,
        "a way to cancel ceremonies",
    )
}

/// Requires a cluster version in which every member honours revocations of certificates, and of one
/// user's sessions.
pub fn require_revocations(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(
        replica,
        ClusterInfo::VERSION_WITH_REVOCATIONS,
        "revocations of certificates and of a user's sessions",
    )
}

/// Requires a cluster version that supports updating audit feeds, and their client certificates.
pub fn require_feed_updates(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(
        replica,
        ClusterInfo::VERSION_WITH_REQUESTS,
        "updates and client certificates of feeds",
    )
}

/// Requires a cluster version in which every member honours an audit feed's choice of event names.
pub fn require_event_names(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(
        replica,
        ClusterInfo::VERSION_WITH_EVENT_NAMES,
        "a choice of event names in feeds",
    )
}

/// Requires a cluster version in which every member can read a key that was restored from a backup.
pub(crate) fn require_key_restore(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_BRANCHES, "restoring single keys")
}

/// Requires a cluster version in which every member refuses retired key versions.
pub fn require_retired_versions(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_RENEWAL, "retiring key versions")
}

/// Requires a cluster version in which every member can show the event of a denied
/// `ListEffectiveAccess`.
pub fn require_effective_access(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_RENEWAL, "listing effective access")
}

/// Requires a cluster version in which every member enforces the required claims of a provider.
pub fn require_required_claims(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(replica, ClusterInfo::VERSION_WITH_RENEWAL, "required claims")
}

/// Requires a cluster version in which every member knows the built-in policy `name`. An older
/// member would fail all requests of a principal that has it.
pub fn require_built_in_policy(core: &NodeCore, name: &PolicyName) -> Result<(), Status> {
    match name.as_str() {
        "strongroom/ObjectGateway" => require_objects(&core.replica),
        "strongroom/KmipClient" => require_kmip_and_ssh(&core.replica),
        _ => Ok(()),
    }
}

/// Requires a cluster version that supports the IAM API, teams and policy versions.
pub fn require_iam(replica: &ReplicaParts) -> Result<(), Status> {
    require_cluster_version(
        replica,
        ClusterInfo::VERSION_WITH_IAM,
        "the IAM API, teams and versions of policies",
    )
}

/// Refuses a request with `MEMBER_TOO_OLD` if the cluster version is below the one that `feature`
/// needs.
fn require_cluster_version(
    replica: &ReplicaParts,
    version: u32,
    feature: &str,
) -> Result<(), Status> {
    let records = records::read_plain_records(&replica.state);
    // Without records the node belongs to no cluster, and the request is refused for that reason
    // later.
    if records.is_ok_and(|it| it.cluster.version < version) {
        let message = format!(
            "a member runs an older program without {feature}: run the same version on all members, and \
             unseal a majority once"
        );
        return Err(errors::precondition(Reason::MemberTooOld, &message));
    }
    Ok(())
}

/// Returns the newest cluster version that all members support, by their latest reports. Returns
/// `None` if a member has not reported recently.
fn reported_by_all(core: &NodeCore) -> Option<u32> {
    let members = core.cluster.raft.status().members.into_iter().map(|member| member.member.node);
    let reported = members.filter(|node| *node != core.node).map(|node| {
        let report = core.cluster.reports.latest(node).filter(|report| report.is_fresh())?;
        Some(report.cluster_version_max)
    });
    reported.chain([Some(ClusterInfo::VERSION_KNOWN)]).min()?
}

/// While this node leads, raises the cluster version whenever all members support a newer one.
/// Never returns.
pub async fn run(core: Arc<NodeCore>) {
    let mut tick = tokio::time::interval(CHECK_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        if let Err(error) = raise_cluster_version(&core).await {
            tracing::warn!(%error, "the cluster version was not raised; it will be tried again");
            core.monitoring.warnings.failed(Kind::ClusterVersion);
        }
    }
}

/// Commits a higher cluster version if this node leads and all members report that they support it.
async fn raise_cluster_version(core: &NodeCore) -> Result<(), InternalTransactionError> {
    let leads = core.cluster.raft.status().role == RaftRole::Leader && !core.is_draining();
    let Some(secrets) = core.lifecycle.serving_secrets().ok().filter(|_| leads) else {
        return Ok(());
    };
    let present = secrets.cluster.version;
    let Some(version) = reported_by_all(core).filter(|version| *version > present) else {
        return Ok(());
    };
    let decide = |ctx: &model::DecisionContext<'_>| Ok(Some(model::upgrade_cluster(ctx, version)));
    if internal_transactions::commit(core, secrets, decide).await?
        == Some(TransactionVerdict::Admitted)
    {
        tracing::info!(from = present, to = version, "the cluster has a new version");
    }
    Ok(())
}
