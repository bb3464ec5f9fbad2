//! Reconciles Raft's membership with the desired members.
//!
//! Administrators change the list of desired members. The leader changes Raft's membership step by
//! step until it equals that list. A new node first receives the log as a learner, and gets a vote
//! once it has been healthy for a while. Only then does the member that it replaces leave: first it
//! loses its vote, and then it is removed.

mod dead;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use strongroom_base::NodeId;
use strongroom_model::DesiredMemberList;
use strongroom_raft::{
    Member, MembershipAction, MembershipStep, MembershipView, ObservedMember, RaftRole, RaftStatus,
    next_membership_action,
};

use crate::{
    cluster::{
        ClusterParts,
        member_list::{desired_members, voters},
        reports::{MemberReport, REPORT_TIMEOUT},
    },
    core::NodeCore,
    monitoring::warnings::Kind,
    secrets::{lifecycle::NodePhase, records::RecordsError},
};

/// How often the leader compares Raft's membership with the desired one.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(250);
/// A new member gets a vote after it has been healthy for this long.
const HEALTHY_FOR: Duration = Duration::from_secs(5);
/// A member that lacks more entries than this is still catching up.
const LAG_MAX: u64 = 1000;
/// A member that acknowledged nothing for this long is not healthy.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// How long to wait for one membership step before planning again. The next leader may have to
/// complete the step.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum interval between two log lines about the same obstacle, and between two tries of a
/// member's new address.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);

/// Returns why removing `node` would cost the cluster its quorum or its last unsealed node, or
/// `None` if that is safe. Contacts the other members to find out, and gives them `timeout` to
/// respond.
pub async fn risk_of_removal(core: &NodeCore, node: NodeId, timeout: Duration) -> Option<String> {
    let desired = desired_members(core).ok()?.members;
    let voters = voters(&core.cluster);
    // Removing a member that has no vote yet is always safe.
    if !desired.contains(node) || !voters.contains(&node) || desired.members().len() == 1 {
        return None;
    }
    let stays = |other: &NodeId| *other != node && desired.contains(*other);
    let others: Vec<NodeId> = voters.into_iter().filter(stays).collect();
    if others.is_empty() {
        return Some(
            "no other member has a vote yet: wait until one has, see `strongroom cluster members`"
                .to_owned(),
        );
    }
    let phases = fetch_phases(core, &others, timeout).await;
    if phases.len() < others.len() / 2 + 1 {
        return Some(format!(
            "of the {} members that would remain, only {} can be reached: the cluster would answer \
             nothing. Start the others, or replace them first",
            others.len(),
            phases.len()
        ));
    }
    if phases.contains(&NodePhase::Unsealed) {
        return None;
    }
    // The leaving node may well be dead, so it gets no more time than usual.
    let phase = fetch_member_phase(core, node, REPORT_TIMEOUT).await;
    (phase == Some(NodePhase::Unsealed)).then(|| {
        "every other member is sealed: the cluster would answer nothing. Unseal one of them first"
            .to_owned()
    })
}

/// Returns the seal states of those of `nodes` that respond within `timeout`. Waits for no others once
/// a majority has responded, including an unsealed node.
async fn fetch_phases(core: &NodeCore, nodes: &[NodeId], timeout: Duration) -> Vec<NodePhase> {
    let mut responses: FuturesUnordered<_> =
        nodes.iter().map(|node| fetch_member_phase(core, *node, timeout)).collect();
    let mut phases = Vec::new();
    while let Some(response) = responses.next().await {
        phases.extend(response);
        if phases.len() > nodes.len() / 2 && phases.contains(&NodePhase::Unsealed) {
            break;
        }
    }
    phases
}

/// Returns the current seal state of a member, or `None` if it does not respond.
async fn fetch_member_phase(core: &NodeCore, node: NodeId, timeout: Duration) -> Option<NodePhase> {
    if node == core.node {
        return Some(core.lifecycle.phase());
    }
    core.cluster
        .reports
        .fetch_report_within(&core.cluster.peers, node, timeout)
        .await
        .ok()
        .map(|report| report.phase)
}

/// While this node leads, moves Raft's membership step by step towards the desired members. Never
/// returns.
pub async fn run(core: Arc<NodeCore>) {
    let mut tick = tokio::time::interval(RECONCILE_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut reconciler = MembershipReconciler::default();
    loop {
        tick.tick().await;
        let status = core.cluster.raft.status();
        if status.role != RaftRole::Leader || core.is_draining() {
            reconciler = MembershipReconciler::default();
            continue;
        }
        match desired_members(&core) {
            Ok(desired) => reconciler.step(&core, &status, &desired.members).await,
            Err(RecordsError::NotFormed) => {}
            Err(error) => tracing::error!(%error, "can't read the list of members"),
        }
    }
}

/// The leader's state for reconciling Raft's membership with the desired members.
#[derive(Default)]
struct MembershipReconciler {
    /// Since when each member has kept up with the Raft log, which decides when a new member gets
    /// its vote.
    healthy_since: BTreeMap<NodeId, Instant>,
    /// The last logged obstacle to a membership change and when it was logged, to limit repeats.
    last_logged: Option<(String, Instant)>,
    dead_member_remover: dead::DeadMemberRemover,
    /// The new addresses that members advertised, and when each was last tried.
    tried_addresses: BTreeMap<(NodeId, String), Instant>,
}

impl MembershipReconciler {
    /// Takes one step towards the desired members, such as updating an address, adding a learner or
    /// changing the voters.
    async fn step(&mut self, core: &NodeCore, status: &RaftStatus, desired: &DesiredMemberList) {
        if let Some(moved) = self
            .find_moved_member(&core.cluster, status)
            .await
            .filter(|_| !status.membership_changing)
        {
            self.apply_step(core, MembershipStep::Readdress(moved)).await;
            return;
        }
        let candidates = self.candidates(core, status, desired);
        let view = MembershipView {
            leader: core.node,
            changing: status.membership_changing,
            joint: status.in_joint_consensus,
            accepts_outage: desired.without_majority,
            candidates: &candidates,
        };
        match next_membership_action(&view) {
            MembershipAction::Nothing => match core.cluster.raft.step_to_confirm_removals() {
                Some(step) if !status.membership_changing => self.apply_step(core, step).await,
                _ => self.dead_member_remover.remove_if_due(core, status, desired).await,
            },
            MembershipAction::Wait(why) => self.report_obstacle(core, why),
            MembershipAction::HandOver(to) => {
                let _is_logged =
                    crate::cluster::leadership::hand_over(core, to, "it leaves the cluster").await;
            }
            MembershipAction::Add(node) => {
                if let Some(member) = joining_member(core, node) {
                    self.apply_step(core, MembershipStep::AddLearner(member)).await;
                }
            }
            MembershipAction::Change(step) => {
                // Without a majority of the new voters, the change could be neither completed nor
                // undone. Ask them again, because their last reports may be two seconds old.
                if let MembershipStep::SetVoters(voters) = &step {
                    let voters: Vec<NodeId> = voters.iter().copied().collect();
                    let responding = fetch_phases(core, &voters, REPORT_TIMEOUT).await.len();
                    if responding <= voters.len() / 2 && !desired.without_majority {
                        self.report_obstacle(
                            core,
                            "too few of the members that would remain answer".to_owned(),
                        );
                        return;
                    }
                }
                self.apply_step(core, step).await;
            }
        }
    }

    /// Asks Raft to make one membership change, and raises a warning if it fails or times out.
    async fn apply_step(&mut self, core: &NodeCore, step: MembershipStep) {
        let what = step.to_string();
        match tokio::time::timeout(STEP_TIMEOUT, core.cluster.raft.change_members(step)).await {
            Ok(Ok(())) => tracing::info!(step = what, "the membership has changed"),
            Ok(Err(error)) => {
                self.report_obstacle(core, format!("the membership did not change: {error}"))
            }
            Err(_) => self.report_obstacle(
                core,
                "no majority agreed to the new membership in time".to_owned(),
            ),
        }
    }

    /// Describes every member, and every node that is to become one, for planning the next step.
    fn candidates(
        &mut self,
        core: &NodeCore,
        status: &RaftStatus,
        desired: &DesiredMemberList,
    ) -> Vec<ObservedMember> {
        let mut candidates: BTreeMap<NodeId, ObservedMember> = BTreeMap::new();
        for member in &status.members {
            let node = member.member.node;
            let report = core.cluster.reports.latest(node).filter(MemberReport::is_fresh);
            let has_log = node == core.node
                || (member.lag.is_some_and(|lag| lag <= LAG_MAX)
                    && member.heard_ago.is_some_and(|ago| ago <= SILENCE_MAX)
                    && report.is_some());
            let phase = match node == core.node {
                true => Some(core.lifecycle.phase()),
                false => report.map(|report| report.phase),
            };
            if !has_log {
                self.healthy_since.remove(&node);
            }
            let is_steady = has_log
                && self.healthy_since.entry(node).or_insert_with(Instant::now).elapsed()
                    >= HEALTHY_FOR;
            let replacement = desired.members().iter().find(|new| new.replaces.contains(&node));
            candidates.insert(
                node,
                ObservedMember {
                    node,
                    is_wanted: desired.contains(node),
                    replacement: replacement.map(|new| new.node),
                    is_member: true,
                    is_voter: member.voter,
                    is_reachable: has_log,
                    is_steady,
                    is_unsealed: phase == Some(NodePhase::Unsealed),
                    has_reported: true,
                },
            );
        }
        for member in desired.members() {
            let has_reported = joining_member(core, member.node).is_some();
            candidates
                .entry(member.node)
                .or_insert(ObservedMember::newcomer(member.node, has_reported));
        }
        candidates.into_values().collect()
    }

    /// Finds a member that advertises another address than the membership has, and responds there.
    /// Returns it with the new address.
    async fn find_moved_member(
        &mut self,
        cluster: &ClusterParts,
        status: &RaftStatus,
    ) -> Option<Member> {
        for member in status.members.iter().map(|status| &status.member) {
            let advertised = cluster
                .peers
                .advertised_address(member.node)
                .filter(|advertised| *advertised != member.address);
            let Some(address) = advertised.filter(|_| member.incarnation.is_some()) else {
                continue;
            };
            let node_and_address = (member.node, address.clone());
            if self
                .tried_addresses
                .get(&node_and_address)
                .is_some_and(|at| at.elapsed() < REPEAT_INTERVAL)
            {
                continue;
            }
            self.tried_addresses.insert(node_and_address, Instant::now());
            if cluster.reports.responds_at(&cluster.peers, member.node, &address).await {
                return Some(Member { address, ..member.clone() });
            }
        }
        None
    }

    /// Raises a warning about what blocks the membership change, and logs it at a limited rate.
    fn report_obstacle(&mut self, core: &NodeCore, why: String) {
        core.monitoring.warnings.failed_because(Kind::MemberChange, &why);
        let now = Instant::now();
        let repeated =
            |(logged, at): &(String, Instant)| *logged == why && now - *at < REPEAT_INTERVAL;
        if !self.last_logged.as_ref().is_some_and(repeated) {
            tracing::warn!(why, "the change of the members waits");
            self.last_logged = Some((why, now));
        }
    }
}

/// Returns a node that was started to join the cluster, as it reported itself. Returns `None` if it
/// has not reported, or its program is older than the cluster version.
fn joining_member(core: &NodeCore, node: NodeId) -> Option<Member> {
    let report = core
        .cluster
        .reports
        .latest(node)
        .filter(|report| report.is_fresh() && !report.initialised)?;
    let address = core.cluster.peers.addresses().remove(&node)?;
    let version =
        crate::secrets::records::read_plain_records(&core.replica.state).ok()?.cluster.version;
    if report.cluster_version_max < version {
        tracing::warn!(%node, "a new node has an older program than the cluster: update it");
        return None;
    }
    Some(Member { node, address, incarnation: Some(report.incarnation), name: report.name })
}
