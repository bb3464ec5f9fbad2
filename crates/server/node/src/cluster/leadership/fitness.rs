//! A leader that can't do its work hands over to a member that clearly can (ADR 0091).

use std::time::{Duration, Instant};

use strongroom_base::NodeId;
use strongroom_raft::RaftRole;
use strongroom_wire::peer::Fitness;

use crate::{
    cluster::{member_list, setup::LocationAccess},
    core::NodeCore,
    monitoring::speed::{Slowness, SpeedLimits},
};

/// How long a flaw must last before the leader hands over.
const FLAW_DURATION_MIN: Duration = Duration::from_secs(5);
/// A slow leader hands over only to a member that is this many times as fast.
const SPEEDUP_FACTOR_MIN: u32 = 4;
/// The cooldown after a node's first handover for unfitness. Each further cooldown is four times as
/// long.
const FIRST_COOLDOWN: Duration = Duration::from_mins(1);
/// The longest cooldown. After this long without a cooldown, a node starts again with the first
/// one.
const LONGEST_COOLDOWN: Duration = Duration::from_hours(24);

/// Collects the measurements that this node reports to the other members, from which they judge its
/// fitness to lead.
pub fn own_fitness(core: &NodeCore) -> Fitness {
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let speed = &core.monitoring.speed;
    Fitness {
        sync_us: speed.recent_sync().map_or(0, micros),
        unsynced_us: micros(core.replica.log.flush_lag()),
        processor_wait_us: micros(speed.processor_wait()),
        task_wait_us: micros(speed.task_wait()),
        reaches: core.cluster.reports.fresh().iter().map(|(node, _)| node.value()).collect(),
        lacks_directory: matches!(
            core.cluster.setup.location_access(),
            LocationAccess::Lacking | LocationAccess::Hung
        ),
        forbids_place: core.cluster.setup.location_access() == LocationAccess::Forbidden,
        rests: core
            .cluster
            .leader_cooldown
            .lock()
            .is_some_and(|cooldown| Instant::now() < cooldown.until),
    }
}

/// A period after a handover for unfitness. During it the node is not preferred as the leader, and
/// takes over only from a leader that can't work at all.
#[derive(Clone, Copy)]
pub(crate) struct LeaderCooldown {
    /// When the cooldown ends, so that the node can be preferred as the leader again.
    until: Instant,
    /// The cooldown's total duration, from which the next, longer one is computed.
    length: Duration,
}

impl LeaderCooldown {
    /// Starts a cooldown four times as long as the `earlier` one, up to a day. Without a recent
    /// one, it lasts a minute.
    fn after(earlier: Option<Self>, now: Instant) -> Self {
        let earlier = earlier.filter(|cooldown| now < cooldown.until + LONGEST_COOLDOWN);
        let length =
            earlier.map_or(FIRST_COOLDOWN, |cooldown| (cooldown.length * 4).min(LONGEST_COOLDOWN));
        Self { until: now + length, length }
    }
}

/// Why a node would be a bad leader, the worst reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaderFlaw {
    NotDialled,
    LacksDirectory,
    Slow(Slowness),
}

impl LeaderFlaw {
    /// Describes why the leader is unfit, for the log messages about its handover.
    fn reason(self) -> String {
        match self {
            Self::NotDialled => "the others can't connect to it".to_owned(),
            Self::LacksDirectory => {
                "it lacks the directory of the backups or the audit archive".to_owned()
            }
            Self::Slow(slowness) => format!("it {slowness}"),
        }
    }
}

/// The fitness reports of the voters, including this node, from which a better leader is chosen.
pub(super) struct VoterFitness {
    /// The latest measurements of speed and connectivity of each voter that reported recently, and
    /// of this node.
    reported: Vec<(NodeId, Fitness)>,
    /// The number of Raft voters, including those that have not reported.
    voter_count: usize,
    /// The thresholds beyond which a node counts as too slow to lead.
    limits: SpeedLimits,
}

impl VoterFitness {
    /// Gathers this node's measurements and the recent reports of the other voters, to judge who is
    /// fit to lead.
    pub(super) fn collect(core: &NodeCore) -> Self {
        let voters = member_list::voters(&core.cluster);
        let reports =
            core.cluster.reports.fresh().into_iter().filter(|(node, _)| voters.contains(node));
        let others = reports.filter_map(|(node, report)| Some((node, report.fitness?)));
        Self {
            reported: others.chain([(core.node, own_fitness(core))]).collect(),
            voter_count: voters.len(),
            limits: SpeedLimits::from_raft_times(core.config.raft.times()),
        }
    }

    /// Returns the measurements that `node` reported, or `None` if it has no recent report.
    fn fitness(&self, node: NodeId) -> Option<&Fitness> {
        self.reported.iter().find(|(of, _)| *of == node).map(|(_, fitness)| fitness)
    }

    /// Returns the reasons why `node` would be a bad leader, the worst first. Empty if it has not
    /// reported.
    pub(super) fn flaws(&self, node: NodeId) -> Vec<LeaderFlaw> {
        let Some(fitness) = self.fitness(node) else { return Vec::new() };
        let failing = self
            .reported
            .iter()
            .filter(|(of, it)| *of != node && !it.reaches.contains(&node.value()));
        let flaws = [
            (2 * failing.count() >= self.reported.len()).then_some(LeaderFlaw::NotDialled),
            fitness.lacks_directory.then_some(LeaderFlaw::LacksDirectory),
            self.limits.slowness(fitness).map(LeaderFlaw::Slow),
        ];
        flaws.into_iter().flatten().collect()
    }

    /// Returns the flaw of `leader` that a handover to `node` would cure, unless `node` has a worse
    /// one.
    fn cured_by(&self, leader: NodeId, node: NodeId) -> Option<LeaderFlaw> {
        let fitness = self.fitness(node)?;
        let reached = self.reported.iter().filter(|(of, _)| fitness.reaches.contains(&of.value()));
        let (present, new) = (self.flaws(leader), self.flaws(node));
        if reached.count() < self.voter_count / 2 || new.contains(&LeaderFlaw::NotDialled) {
            return None;
        }
        let is_faster = |us, time| {
            Duration::from_micros(us) * SPEEDUP_FACTOR_MIN < time
                && !fitness.rests
                && new
                    .iter()
                    .all(|flaw| *flaw == LeaderFlaw::LacksDirectory && present.contains(flaw))
        };
        present.iter().copied().find(|flaw| match *flaw {
            LeaderFlaw::NotDialled => true,
            // Backups would stop on that node, and it would not hand over again, because a
            // restrictive setting is not a flaw.
            _ if fitness.forbids_place => false,
            LeaderFlaw::LacksDirectory => {
                !fitness.lacks_directory
                    && !matches!(new[..], [LeaderFlaw::Slow(Slowness::HungDisk(_))])
            }
            LeaderFlaw::Slow(Slowness::Processor(wait)) => {
                is_faster(fitness.processor_wait_us, wait)
            }
            LeaderFlaw::Slow(Slowness::Disk(sync)) => {
                fitness.sync_us > 0 && is_faster(fitness.sync_us, sync)
            }
            // Raft's watchdog handles this: it hands over, and exits the process.
            LeaderFlaw::Slow(Slowness::HungDisk(_)) => false,
        })
    }
}

/// Whether this node is fit to lead: it has no flaw, no cooldown, no setting that forbids the
/// backup location, and no slow disk.
pub(super) fn is_fit(core: &NodeCore) -> bool {
    let voters = VoterFitness::collect(core);
    voters.flaws(core.node).is_empty()
        && voters.fitness(core.node).is_some_and(|own| !own.rests && !own.forbids_place)
        && core.monitoring.speed.last_known_sync() <= voters.limits.sync
}

/// Hands over leadership when another member has been the better leader for long enough.
///
/// It runs on followers too, so that an unfit node that gets elected hands over immediately.
#[derive(Default)]
pub(super) struct FitnessWatch {
    /// Since when another member has been the better choice for leader.
    worse_since: Option<Instant>,
    /// The earliest time at which this node, as an unfit leader, tries again to hand over
    /// leadership.
    next_handover_not_before: Option<Instant>,
}

impl FitnessWatch {
    /// Hands over leadership if this node leads and has been unfit for long enough.
    pub(super) async fn hand_over_if_due(&mut self, core: &NodeCore) {
        let Some((to, flaw)) = better_member(core) else {
            self.worse_since = None;
            return;
        };
        let (now, status) = (Instant::now(), core.cluster.raft.status());
        let is_steady = now - *self.worse_since.get_or_insert(now) >= FLAW_DURATION_MIN;
        let is_due = is_steady && self.next_handover_not_before.is_none_or(|at| at <= now);
        if !is_due
            || status.role != RaftRole::Leader
            || status.membership_changing
            || status.in_joint_consensus
        {
            return;
        }
        let cooldown = LeaderCooldown::after(*core.cluster.leader_cooldown.lock(), now);
        *core.cluster.leader_cooldown.lock() = Some(cooldown);
        // Each attempt delays requests, so attempts become rarer if this node keeps being elected.
        self.next_handover_not_before = Some(now + (cooldown.length / 16).min(5 * FIRST_COOLDOWN));
        let _is_logged = super::hand_over(core, to, &flaw.reason()).await;
    }
}

/// Returns the best member that would cure one of this node's flaws as the leader, and that flaw.
fn better_member(core: &NodeCore) -> Option<(NodeId, LeaderFlaw)> {
    let voters = VoterFitness::collect(core);
    voters.flaws(core.node).first()?;
    let desired = member_list::desired_members(core).ok()?.members;
    let own = core.cluster.setup.latest()?;
    let candidates = core.cluster.reports.fresh().into_iter().filter_map(|(node, report)| {
        let flaw = voters.cured_by(core.node, node)?;
        let has_same_settings = report.setup.as_ref()?.settings == own.settings;
        let rank = (
            voters.flaws(node).is_empty(),
            report.wants_to_lead,
            has_same_settings,
            report.applied,
        );
        (report.can_verify_batches() && !report.disk_low && desired.contains(node))
            .then_some((rank, node, flaw))
    });
    candidates.max_by_key(|(rank, ..)| *rank).map(|(_, node, flaw)| (node, flaw))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::RaftConfig;

    fn node(id: u64) -> NodeId {
        NodeId::new(id).unwrap()
    }

    /// Each kind of member, good and bad.
    fn kinds() -> Vec<Fitness> {
        let mut all = Vec::new();
        for (sync_us, processor_wait_us) in
            [(1_000, 0), (90_000, 0), (120_000, 0), (500_000, 0), (0, 90_000)]
        {
            for lacks_directory in [false, true] {
                for reaches in [vec![1, 2, 3], vec![2, 3], vec![]] {
                    all.push(Fitness {
                        sync_us,
                        processor_wait_us,
                        lacks_directory,
                        reaches,
                        ..<_>::default()
                    });
                }
            }
        }
        all
    }

    fn voters(members: [&Fitness; 3]) -> VoterFitness {
        let known = members.into_iter().zip(1..).map(|(fitness, id)| {
            let mut fitness = fitness.clone();
            fitness.reaches.retain(|other| *other != id);
            (node(id), fitness)
        });
        let limits = SpeedLimits::from_raft_times(RaftConfig::default().times());
        VoterFitness { reported: known.collect(), voter_count: 3, limits }
    }

    #[test]
    fn leadership_never_goes_round_while_the_members_stay_as_they_are() {
        let (kinds, mut handovers) = (kinds(), 0);
        for first in &kinds {
            for second in &kinds {
                for third in &kinds {
                    let voters = voters([first, second, third]);
                    let moves = |from, to| voters.cured_by(node(from), node(to)).is_some();
                    let returns = moves(2, 1) || (moves(2, 3) && moves(3, 1));
                    assert!(!(moves(1, 2) && returns), "{:?}", voters.reported);
                    handovers += usize::from(moves(1, 2));
                }
            }
        }
        assert!(handovers > 1000, "{handovers}");
    }

    #[test]
    fn a_successor_must_be_much_faster_and_rested() {
        let disk =
            |ms: u64| Fitness { sync_us: ms * 1000, reaches: vec![1, 2, 3], ..<_>::default() };
        let moves =
            |own, other| voters([&own, &other, &other]).cured_by(node(1), node(2)).is_some();
        assert!(moves(disk(500), disk(5)));
        assert!(!moves(disk(500), disk(500)));
        assert!(!moves(disk(120), disk(90)));
        assert!(!moves(disk(50), disk(1)));
        let lacking = Fitness { lacks_directory: true, ..disk(5) };
        let forbidding = Fitness { forbids_place: true, ..disk(5) };
        assert!(moves(lacking.clone(), disk(5)));
        assert!(!moves(lacking, forbidding.clone()));
        assert!(!moves(forbidding, disk(5)));
        assert!(!moves(disk(500), Fitness { rests: true, ..disk(5) }));
    }

    #[test]
    fn rests_grow_and_begin_anew_after_a_quiet_day() {
        let first = LeaderCooldown::after(None, Instant::now());
        let second = LeaderCooldown::after(Some(first), first.until);
        assert_eq!(second.length, 4 * FIRST_COOLDOWN);
        assert_eq!(
            LeaderCooldown::after(Some(second), second.until + LONGEST_COOLDOWN).length,
            FIRST_COOLDOWN
        );
    }
}
