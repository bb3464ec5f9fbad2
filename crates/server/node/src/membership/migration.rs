//! Takes a cluster that an earlier release wrote to the newest cluster version (ADR 0113).
//!
//! A node that has its secrets calls `prepare_to_serve` until that succeeds. There are three
//! cases:
//!
//! - **A rolling upgrade.** The cluster has the previous version, and all of that release's settings
//!   are on, so old and new nodes decide alike. The node serves. Once all members run the new
//!   program, the leader migrates without a pause ([`run`]).
//! - **A halted upgrade.** Old and new nodes would decide differently, and a member with an older
//!   program is reachable. The node votes and replicates, but serves nothing and does not lead.
//! - **Any other.** The leader raises the version with a majority and migrates. Then nodes serve.
//!
//! `strongroom_model::migration` decides the steps.

mod rows;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use anyhow::{Context as _, ensure};
use strongroom_base::NodeId;
use strongroom_model::{
    ClusterInfo, Decision, DecisionContext, ReadError,
    migration::{self, HeldChanges, OldSetting},
};
use strongroom_operations::Reason;
use strongroom_raft::RaftRole;
use strongroom_state::TransactionVerdict;
use tonic::Status;

use self::rows::scan;
pub use self::rows::{StateRows, to_message};
use crate::{
    commit::{errors, internal_transactions},
    core::NodeCore,
    monitoring::warnings::Kind,
    secrets::{
        Secrets,
        records::{self, LastRekey},
    },
};

/// How often a serving node looks for work while the cluster has the previous version.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a search for holds that are no longer needed, which reads all policies.
const RELEASE_PAUSE: Duration = Duration::from_secs(2);
/// How long a member counts as reachable after its last report. Raising the version can't be undone,
/// so one lost report must not cause it.
const REACHABLE_FOR: Duration = Duration::from_secs(10);

/// Refuses to form a cluster with a configured member that reports an older program. One that is
/// absent stops when it later meets the cluster's version.
pub(crate) async fn require_no_older_member(core: &NodeCore) -> Result<(), Status> {
    for member in core.config.cluster.members.iter().filter(|member| member.id != core.node) {
        let report = core.cluster.reports.fetch_report(&core.cluster.peers, member.id).await;
        if report.is_ok_and(|report| report.cluster_version_max < ClusterInfo::VERSION_KNOWN) {
            let message = format!(
                "node {} runs an older program: run the same version on all members",
                member.id
            );
            return Err(errors::precondition(Reason::MemberTooOld, message));
        }
    }
    Ok(())
}

/// Refuses a request that the nodes of the previous release don't know, while the cluster still has
/// their version.
///
/// # Errors
///
/// `MEMBER_TOO_OLD`.
pub fn require_newest_version(core: &NodeCore) -> Result<(), Status> {
    let cluster = core.lifecycle.serving_cluster().map_err(|phase| errors::sealed(phase.name()))?;
    if cluster.is_migrated() {
        return Ok(());
    }
    let message = "the upgrade is not finished: run the new version on all members, or remove those \
                   that are gone. `strongroom status` shows their versions";
    Err(errors::precondition(Reason::MemberTooOld, message))
}

/// Lists what the migration holds back.
///
/// # Errors
///
/// If the node is sealed, or a row can't be read.
pub async fn held_changes(core: &NodeCore) -> anyhow::Result<HeldChanges> {
    scan(core, |rows| migration::held_changes(rows)).await
}

/// Does this node's part of the migration, and returns whether it may serve now.
pub(crate) async fn prepare_to_serve(core: &NodeCore) -> bool {
    try_prepare_to_serve(core).await.unwrap_or_else(|error| {
        report_failure(core, &error);
        false
    })
}

async fn try_prepare_to_serve(core: &NodeCore) -> anyhow::Result<bool> {
    if !cluster_record(core)?.is_migrated() {
        // The migration decides from a scan of whole tables, which no read set covers.
        core.lifecycle.verification().wait_until_scrubbed().await;
    }
    let cluster = cluster_record(core)?;
    if cluster.version < ClusterInfo::VERSION_KNOWN {
        let mut off = BTreeSet::new();
        if !cluster.is_outdated() {
            off = scan(core, |rows| migration::settings_that_are_off(rows)).await?;
            let is_unreserved = scan(core, |rows| migration::has_unreserved_team(rows)).await?;
            off.extend(is_unreserved.then_some(OldSetting::ReservedPrefix));
            if off.is_empty() {
                set_halt(core, None);
                record_detached_roles(core).await?;
                return Ok(true);
            }
        }
        raise_unless_halted(core, &off).await?;
        return Ok(false);
    }
    set_halt(core, None);
    if !cluster.is_migrated() && is_leader(core) {
        finish(core).await?;
    }
    Ok(cluster_record(core)?.is_migrated())
}

/// Raises the version if this node leads, unless a reachable member runs an older program.
async fn raise_unless_halted(core: &NodeCore, off: &BTreeSet<OldSetting>) -> anyhow::Result<()> {
    let (cluster, is_leader) = (&core.cluster, is_leader(core));
    if is_leader {
        // A node that has just started may have no reports yet.
        let fetch = |node| cluster.reports.fetch_report(&cluster.peers, node);
        futures::future::join_all(other_members(core).map(fetch)).await;
    }
    let is_older = |node: &NodeId| {
        cluster.reports.latest(*node).is_some_and(|report| {
            report.cluster_version_max < ClusterInfo::VERSION_KNOWN
                && report.received_at.elapsed() < REACHABLE_FOR
        })
    };
    let older = Vec::from_iter(other_members(core).filter(is_older));
    set_halt(core, (!older.is_empty()).then(|| halt_message(&older, off)));
    if is_leader && older.is_empty() {
        commit(core, |ctx, secrets| {
            let wrap = |revision| secrets.rewrapped_keyring(revision);
            let is_due = ctx.cluster.version < ClusterInfo::VERSION_KNOWN;
            Ok(is_due.then(|| migration::raise_version(ctx, wrap)))
        })
        .await?;
    }
    Ok(())
}

/// Says why this node serves nothing, and what to do. `off` is empty if the cluster is too old for a
/// rolling upgrade. Anybody can read the message, so it names no provider, team or feed.
fn halt_message(older: &[NodeId], off: &BTreeSet<OldSetting>) -> String {
    let nodes = Vec::from_iter(older.iter().map(|node| format!("node {node}"))).join(" and ");
    let halted = format!("the upgrade is halted, because an older program runs on {nodes}");
    if off.is_empty() {
        return format!(
            "{halted}, and a rolling upgrade must start from 0.12.0. Stop all nodes, install the new \
             version on each, start them and unseal them"
        );
    }
    let commands = off.iter().map(|setting| match setting {
        OldSetting::StrictPermissions => "`strongroom policy strict on`",
        OldSetting::IamPermissions => "`strongroom policy iam on`",
        OldSetting::ExtendedNames => {
            "`strongroom identity-provider put … --extended-names on` for each provider"
        }
        OldSetting::ReservedPrefix => {
            "`strongroom team update NAME --reserve-prefix on` for each team"
        }
        OldSetting::AwsEventNames => {
            "`strongroom audit feed update NAME --event-names aws` for each CloudTrail or OCSF feed"
        }
    });
    format!(
        "{halted}, and a setting is off that the new version always has on. With the command line \
         of 0.12.0, read `strongroom policy lint`, and then run {}. This node then begins to serve",
        Vec::from_iter(commands).join(", ")
    )
}

/// Publishes why the upgrade is halted, or that it is not.
fn set_halt(core: &NodeCore, message: Option<String>) {
    let mut halt = core.cluster.upgrade_halt.lock();
    if let Some(message) = message.as_ref().filter(|_| *halt != message) {
        tracing::warn!("{message}");
    }
    *halt = message;
}

/// Takes the steps after the raise, and ends the migration.
async fn finish(core: &NodeCore) -> anyhow::Result<()> {
    record_detached_roles(core).await?;
    let last_rekey = records::read_plain_records(&core.replica.state)?.last_rekey();
    if last_rekey == Some(LastRekey::KeptKeys) {
        commit(core, |ctx, secrets| {
            migration::replace_kept_keys(ctx, |revision| secrets.renewed_keyring(ctx, revision))
        })
        .await?;
    }
    let held = held_changes(core).await?;
    commit(core, |ctx, _| {
        (!ctx.cluster.is_migrated()).then(|| migration::finish(ctx, &held)).transpose()
    })
    .await?;
    let (version, held_back) = (ClusterInfo::VERSION_KNOWN, held.changes.len());
    tracing::info!(version, held_back, "the cluster has a new version");
    Ok(())
}

/// Records the detachments of fixed roles that only a token shows. The previous release can read
/// the result.
async fn record_detached_roles(core: &NodeCore) -> anyhow::Result<()> {
    for user_and_role in scan(core, |rows| migration::token_roles(rows)).await? {
        commit(core, |ctx, _| migration::record_detached_role(ctx, user_and_role)).await?;
    }
    Ok(())
}

/// While this node serves: finishes a rolling upgrade, stops serving if an old node has turned a
/// setting off, and releases holds that are no longer needed. Never returns.
pub async fn run(core: Arc<NodeCore>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Ok(cluster) = core.lifecycle.serving_cluster() else { continue };
        let done = match cluster.is_migrated() {
            false => continue_rolling_upgrade(&core, cluster.version).await,
            true if cluster.migration.holds_anything() && is_leader(&core) => {
                release_unneeded_holds(&core).await
            }
            true => Ok(()),
        };
        if let Err(error) = done {
            report_failure(&core, &error);
        }
    }
}

async fn continue_rolling_upgrade(core: &NodeCore, version: u32) -> anyhow::Result<()> {
    let runs_new_program = |node| {
        core.cluster.reports.latest(node).is_some_and(|report| {
            report.is_fresh() && report.cluster_version_max >= ClusterInfo::VERSION_KNOWN
        })
    };
    let is_due = is_leader(core) && other_members(core).all(runs_new_program);
    if version == ClusterInfo::VERSION_KNOWN
        || !scan(core, |rows| migration::settings_that_are_off(rows)).await?.is_empty()
    {
        core.lifecycle.verify_again();
    } else if is_due {
        finish(core).await?;
    }
    Ok(())
}

async fn release_unneeded_holds(core: &NodeCore) -> anyhow::Result<()> {
    let scanned = cluster_record(core)?;
    let held = held_changes(core).await?;
    // An acceptance during the scan has ended all holds, and this list must not bring any back.
    commit(core, |ctx, _| {
        let is_current = ctx.cluster.migration == scanned.migration;
        Ok(migration::release_unneeded_holds(ctx, &held).filter(|_| is_current))
    })
    .await?;
    tokio::time::sleep(RELEASE_PAUSE).await;
    Ok(())
}

/// Commits a step, and waits until this node has applied it.
async fn commit(
    core: &NodeCore,
    decide: impl FnOnce(&DecisionContext<'_>, &Secrets) -> Result<Option<Decision>, ReadError>,
) -> anyhow::Result<()> {
    let secrets = core.lifecycle.secrets().context("the node is sealed")?;
    let lent = Arc::clone(&secrets);
    let committed = internal_transactions::commit(core, secrets, move |ctx| decide(ctx, &lent));
    if let Some(verdict) = committed.await? {
        ensure!(verdict == TransactionVerdict::Admitted, "the step was not admitted: {verdict:?}");
        let deadline = std::time::Instant::now() + internal_transactions::COMMIT_TIMEOUT;
        core.replica.reads.wait(deadline).await.ok().context("no majority answered in time")?;
    }
    Ok(())
}

fn report_failure(core: &NodeCore, error: &anyhow::Error) {
    tracing::warn!(error = format!("{error:#}"), "a step of the migration will be tried again");
    core.monitoring.warnings.failed(Kind::ClusterVersion);
}

fn cluster_record(core: &NodeCore) -> anyhow::Result<Arc<ClusterInfo>> {
    Ok(Arc::clone(&core.lifecycle.secrets().context("the node is sealed")?.cluster))
}

fn is_leader(core: &NodeCore) -> bool {
    core.cluster.raft.status().role == RaftRole::Leader && !core.is_draining()
}

fn other_members(core: &NodeCore) -> impl Iterator<Item = NodeId> {
    let members = core.cluster.raft.status().members.into_iter().map(|status| status.member.node);
    members.filter(|node| *node != core.node)
}
