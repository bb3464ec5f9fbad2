//! The latest status report of each member.
//!
//! Each member is polled twice a second. A report is only a hint. It determines the member to which
//! a sealed leader hands over, what `status` shows and how far clocks differ, but never whether a
//! key may be used. Scheduled tasks that destroy something wait for the clocks of a majority, in
//! addition to cluster time.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::RwLock;
use strongroom_base::{BarrierEpoch, Incarnation, LogIndex, NodeId, Term, UnixMillis};
use strongroom_model::TOLERATED_LEAD_MS;
use strongroom_raft::{PeerChannel, PeerPool};
use strongroom_wire::peer::{self, node_client::NodeClient};

use crate::{
    clock::WallClock,
    cluster::{peers, round_trips::RoundTrips, time::whole_ms},
    config::Config,
    secrets::lifecycle::NodePhase,
};

/// The interval between two requests for a member's report.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait for a report. On a new connection it takes three round trips.
pub(crate) const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// A report older than this is stale.
pub const REPORT_AGE_MAX: Duration = Duration::from_secs(3);

/// The status that another member reported about itself.
#[derive(Clone, Debug)]
pub struct MemberReport {
    /// The member's seal state.
    pub phase: NodePhase,
    /// Identifies the member's data directory.
    pub incarnation: Incarnation,
    /// The member's times at the moment of the report, accurate to half a round trip.
    times: MemberTimes,
    /// This node's wall clock when the report arrived.
    own_clock: UnixMillis,
    /// The member's clock minus this node's clock.
    pub clock_offset_ms: i64,
    /// The name in the member's configuration.
    pub name: String,
    /// The newest cluster version that the member's program supports, at least 1.
    pub(crate) cluster_version_max: u32,
    /// The newest log index that the member has applied.
    pub applied: LogIndex,
    /// Whether the member belongs to a formed cluster.
    pub(crate) initialised: bool,
    /// The voters in the newest membership that the member knows. Empty if its program does not
    /// report them.
    pub(crate) voters: Vec<u64>,
    /// Whether the member's state was compared with a quorum's since it started.
    pub(crate) verified: bool,
    /// The version of the member's program.
    pub version: String,
    /// The address at which the member serves callers. Empty if its program does not report it.
    pub client_address: String,
    /// When the member's certificate expires. 0 if its program does not report it.
    pub certificate_not_after: UnixMillis,
    /// Whether the member's disk has less free space than its reserve.
    pub disk_low: bool,
    /// Background work that fails on the member, and things that are about to expire there.
    pub warnings: Vec<peer::Warning>,
    /// Whether the member is preferred as the leader, and could serve as one.
    pub(crate) wants_to_lead: bool,
    /// The member's recent speed and connectivity measurements. `None` from an older program.
    pub fitness: Option<peer::Fitness>,
    /// How the member is installed. `None` from an older program.
    pub setup: Option<Arc<peer::Setup>>,
    /// The member has erased what the rekey that added this barrier epoch replaced. 0 for no rekey.
    pub erased_below_epoch: BarrierEpoch,
    /// The member has erased the key material that was deleted up to this log index.
    pub erased_through: LogIndex,
    /// How long the requests for this report and the previous ones took.
    pub round_trips: RoundTrips,
    /// When the report arrived.
    pub received_at: Instant,
}

/// What a member has told about the time.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemberTimes {
    /// The member's wall clock.
    pub(super) clock: UnixMillis,
    /// The time that the member believes, once it knows for how long it was off.
    pub(super) believed: Option<UnixMillis>,
    /// The time that was confirmed at the member.
    pub(super) confirmed: Option<UnixMillis>,
}

impl MemberReport {
    /// Whether the report is recent enough to describe the member's current status.
    #[must_use]
    pub fn is_fresh(&self) -> bool {
        self.received_at.elapsed() < REPORT_AGE_MAX
    }

    /// Returns the round-trip time to the member, or `None` if the report is stale.
    #[must_use]
    pub fn round_trip(&self) -> Option<Duration> {
        self.is_fresh().then(|| self.round_trips.shortest())
    }

    /// Returns the absolute clock offset, minus the part that a slow response could explain.
    pub fn least_clock_offset_ms(&self) -> u64 {
        let error_ms = u64::try_from(self.round_trips.latest().as_millis() / 2).unwrap_or(u64::MAX);
        self.clock_offset_ms.unsigned_abs().saturating_sub(error_ms)
    }

    /// Whether the member could verify batches as the leader: it is unsealed and its state is
    /// verified.
    #[must_use]
    pub(crate) fn can_verify_batches(&self) -> bool {
        self.phase.has_secrets() && self.verified
    }
}

/// Polls the other members for their status, and stores the newest report of each.
#[derive(Default)]
pub struct MemberReports {
    /// This node's wall clock, against which the other members' clock offsets are measured.
    clock: WallClock,
    newest_by_member: RwLock<BTreeMap<NodeId, MemberReport>>,
    /// The request that this node sends, in which it introduces itself.
    own_request: RwLock<peer::ReportRequest>,
    /// The last leadership handover that each other member announced.
    handovers: RwLock<BTreeMap<NodeId, peer::LeaderHandover>>,
    /// The recent failures of the status requests to each member.
    failures: RwLock<BTreeMap<NodeId, PeerFailures>>,
    /// The members that refuse this node as removed, and when each last did.
    refused_as_removed: RwLock<BTreeMap<NodeId, Instant>>,
    /// Whether a member has confirmed that the removal of this node is committed.
    /// That is final, because a node id is never reused.
    was_removed: AtomicBool,
    /// The nodes that poll this one: since when each has done so without a pause, and when it last
    /// did.
    callers: RwLock<BTreeMap<NodeId, (Instant, Instant)>>,
}

/// The recent failures of this node's requests to one member.
#[derive(Clone, Default)]
pub struct PeerFailures {
    /// Why the last request failed, or `None` if it succeeded.
    pub cause: Option<String>,
    /// When the last three series of failures began, the newest first.
    began: [Option<Instant>; 3],
}

impl PeerFailures {
    /// Whether the connection is flapping: three series of failures began in the last 30 seconds.
    pub fn are_frequent(&self) -> bool {
        self.began[2].is_some_and(|at| at.elapsed() < Duration::from_secs(30))
    }
}

/// Returns the text of the innermost error, such as "Connection refused".
fn root_cause_text(status: &tonic::Status) -> String {
    use std::error::Error as _;
    let innermost = std::iter::successors(status.source(), |&error| error.source()).last();
    let text = innermost.map_or_else(|| status.message().to_owned(), ToString::to_string);
    text.chars().take(200).collect()
}

/// The name of an empty file in the data directory of a node that knows that it was removed.
pub(crate) const REMOVED_MARK: &str = "removed";

impl MemberReports {
    /// Creates an empty set of reports. This node introduces itself with the address and name in
    /// `config`.
    #[must_use]
    pub(crate) fn from_config(config: &Config, clock: WallClock) -> Self {
        let (address, name) = (config.advertised_address().to_owned(), config.node_name());
        let was_removed = config.data_dir.join(REMOVED_MARK).exists().into();
        let own_request = peer::ReportRequest { address, name, handover: None }.into();
        Self { clock, own_request, was_removed, ..Self::default() }
    }

    /// Sends the reason for a leadership handover to the other members immediately, because this
    /// node may be about to exit. An empty reason withdraws the announcement.
    pub(crate) fn announce_handover(self: &Arc<Self>, peers: &PeerPool, term: Term, reason: &str) {
        self.own_request.write().handover =
            Some(peer::LeaderHandover { term: term.0, reason: reason.to_owned() });
        for client in peers.nodes().into_iter().flat_map(|node| peers::node_client(peers, node)) {
            let reports = Arc::clone(self);
            tokio::spawn(async move { reports.send_report_request(client, REPORT_TIMEOUT).await });
        }
    }

    /// Returns why the leader of this term handed over, if it did.
    pub fn handover_reason(&self, term: Term) -> Option<String> {
        let (own, others) = (self.own_request.read(), self.handovers.read());
        let found = own.handover.iter().chain(others.values()).find(|it| it.term == term.0)?;
        Some(found.reason.clone()).filter(|reason| !reason.is_empty())
    }

    /// Returns the recent failures of this node's requests for the report of `node`.
    pub fn failures(&self, node: NodeId) -> PeerFailures {
        self.failures.read().get(&node).cloned().unwrap_or_default()
    }

    /// Records whether a status request to `node` failed, and when a series of failures began.
    fn record_poll_result(&self, node: NodeId, error: Option<&tonic::Status>) {
        let mut all = self.failures.write();
        let failures = all.entry(node).or_default();
        if error.is_some() && failures.cause.is_none() {
            failures.began = [Some(Instant::now()), failures.began[0], failures.began[1]];
        }
        failures.cause = error.map(root_cause_text);
    }

    /// Returns the newest report of `node`, even if it is stale.
    #[must_use]
    pub fn latest(&self, node: NodeId) -> Option<MemberReport> {
        self.newest_by_member.read().get(&node).cloned()
    }

    /// Returns the reports that are not stale, ordered by node id.
    #[must_use]
    pub fn fresh(&self) -> Vec<(NodeId, MemberReport)> {
        let newest = self.newest_by_member.read();
        newest
            .iter()
            .filter(|(_, report)| report.is_fresh())
            .map(|(node, report)| (*node, report.clone()))
            .collect()
    }

    /// Returns the longest round-trip time among the members that reported recently.
    #[must_use]
    pub fn longest_round_trip(&self) -> Duration {
        self.newest_by_member
            .read()
            .values()
            .filter_map(MemberReport::round_trip)
            .max()
            .unwrap_or_default()
    }

    /// Returns the present times of those `voters` that reported recently. `own_clock` is this node's
    /// wall clock.
    pub(super) fn clocks(&self, own_clock: UnixMillis, voters: &[NodeId]) -> Vec<MemberTimes> {
        let newest = self.newest_by_member.read();
        let reports = voters.iter().filter_map(|voter| newest.get(voter));
        let advanced = reports.filter(|report| report.is_fresh()).filter_map(|report| {
            let age_ms = whole_ms(report.received_at.elapsed());
            // The monotonic clock stands still while a machine is suspended. So after a leap of
            // the wall clock, nobody knows how old the report is.
            let has_leapt = own_clock > report.own_clock.plus_ms(age_ms + TOLERATED_LEAD_MS);
            let MemberTimes { clock, believed, confirmed } = report.times;
            (!has_leapt).then(|| MemberTimes {
                clock: clock.plus_ms(age_ms),
                believed: believed.map(|time| time.plus_ms(age_ms)),
                confirmed: confirmed.map(|time| time.plus_ms(age_ms)),
            })
        });
        advanced.collect()
    }

    /// Whether so many members' disks are below their reserve that no majority would be left once
    /// those are full.
    ///
    /// `is_own_low` says whether this node's disk is low. The others count by their recent reports.
    /// Every key operation checks this, so `members` is called only if a disk is low.
    #[must_use]
    pub(crate) fn disks_threaten_quorum(
        &self,
        members: impl FnOnce() -> usize,
        is_own_low: bool,
    ) -> bool {
        let low =
            self.newest_by_member.read().values().filter(|it| it.disk_low && it.is_fresh()).count();
        let low = low + usize::from(is_own_low);
        low > 0 && {
            let members = members();
            members - low.min(members) < members / 2 + 1
        }
    }

    /// Requests a report from `node` immediately, and stores it.
    pub(crate) async fn fetch_report(
        &self,
        peers: &PeerPool,
        node: NodeId,
    ) -> Result<MemberReport, tonic::Status> {
        self.fetch_report_within(peers, node, REPORT_TIMEOUT).await
    }

    /// Like `fetch_report`, for a caller who may have more time than a regular poll.
    pub(crate) async fn fetch_report_within(
        &self,
        peers: &PeerPool,
        node: NodeId,
        timeout: Duration,
    ) -> Result<MemberReport, tonic::Status> {
        let sent = self.clock.now();
        let began = Instant::now();
        let response = self.send_report_request(peers::node_client(peers, node)?, timeout).await;
        self.record_poll_result(node, response.as_ref().err());
        if let Err(status) = &response
            && status.code() == tonic::Code::PermissionDenied
        {
            self.refused_as_removed.write().insert(node, Instant::now());
            self.was_removed.fetch_or(strongroom_raft::confirms_removal(status), Relaxed);
        }
        let response = response?;
        for reported in &response.members {
            learn_address(peers, reported);
        }
        let back = self.clock.now();
        let middle = sent.0.midpoint(back.0);
        let mut round_trips = self.latest(node).map(|last| last.round_trips).unwrap_or_default();
        round_trips.record(began.elapsed());
        let report = MemberReport {
            phase: NodePhase::from_number(response.state),
            incarnation: Incarnation::from_slice(&response.incarnation)
                .map_err(|error| tonic::Status::internal(error.to_string()))?,
            times: MemberTimes {
                clock: UnixMillis(response.clock_ms).min(UnixMillis::MAX),
                believed: response.believed_time_ms.map(UnixMillis),
                confirmed: response.confirmed_time_ms.map(UnixMillis),
            },
            // The earlier of the two, in case the machine was suspended during the request.
            own_clock: back.min(sent.plus_ms(whole_ms(began.elapsed()))),
            clock_offset_ms: i64::try_from(i128::from(response.clock_ms) - i128::from(middle))
                .unwrap_or(i64::MAX),
            name: response.name,
            cluster_version_max: response.cluster_version_max.max(1),
            applied: LogIndex(response.applied_index),
            initialised: response.initialised,
            voters: response.voters,
            verified: response.verified,
            disk_low: response.disk_low,
            version: response.version,
            client_address: response.client_address,
            certificate_not_after: UnixMillis(response.certificate_not_after_ms),
            warnings: response.warnings,
            wants_to_lead: response.wants_to_lead,
            fitness: response.fitness,
            setup: response.setup.map(Arc::new),
            erased_below_epoch: BarrierEpoch(response.erased_below_epoch),
            erased_through: LogIndex(response.erased_through),
            round_trips,
            received_at: Instant::now(),
        };
        self.newest_by_member.write().insert(node, report.clone());
        Ok(report)
    }

    /// Asks another member for its status, with a timeout. The request also introduces this node.
    async fn send_report_request(
        &self,
        mut client: NodeClient<PeerChannel>,
        timeout: Duration,
    ) -> Result<peer::ReportResponse, tonic::Status> {
        let mut request = tonic::Request::new(self.own_request.read().clone());
        request.set_timeout(timeout);
        let response = tokio::time::timeout(timeout, client.report(request)).await;
        let response =
            response.map_err(|_| tonic::Status::deadline_exceeded("no report in time"))?;
        Ok(response?.into_inner())
    }

    /// Whether `node` responds at exactly this address.
    pub(crate) async fn responds_at(&self, peers: &PeerPool, node: NodeId, address: &str) -> bool {
        let Some(channel) = peers.channel_only_at(node, address) else { return false };
        self.send_report_request(NodeClient::new(channel), REPORT_TIMEOUT).await.is_ok()
    }

    /// Asks whichever node is at `address` for the members' addresses, and adds the unknown ones to
    /// `peers`.
    pub async fn discover_members(
        &self,
        peers: &PeerPool,
        address: &str,
    ) -> Result<(), tonic::Status> {
        let channel = peers.channel_to_any_node_at(address);
        let channel = channel.ok_or_else(|| tonic::Status::invalid_argument("not host:port"))?;
        let response = self.send_report_request(NodeClient::new(channel), REPORT_TIMEOUT).await?;
        response.members.iter().for_each(|reported| learn_address(peers, reported));
        Ok(())
    }

    /// Records that `node` requested this node's report, and any handover that it announced.
    pub fn record_request(&self, node: NodeId, request: &peer::ReportRequest) {
        if let Some(handover) = &request.handover {
            self.handovers.write().insert(node, handover.clone());
        }
        let (mut callers, now) = (self.callers.write(), Instant::now());
        callers.retain(|_, (_, last)| now - *last < REPORT_AGE_MAX);
        callers.entry(node).or_insert((now, now)).1 = now;
    }

    /// Returns the nodes, with their addresses, that have been calling this one for a while but
    /// don't respond to its calls.
    pub fn unreachable(&self, peers: &PeerPool) -> Vec<(NodeId, String)> {
        let callers = self.callers.read().clone().into_iter();
        let calling = callers.filter(|(_, (since, last))| {
            *last - *since > REPORT_AGE_MAX && last.elapsed() < REPORT_AGE_MAX
        });
        let silent =
            calling.filter(|(node, _)| !self.latest(*node).is_some_and(|it| it.is_fresh()));
        let address =
            |node| peers.advertised_address(node).or_else(|| peers.addresses().remove(&node));
        silent.filter_map(|(node, _)| Some((node, address(node)?))).collect()
    }

    /// Whether this node is known to have been removed permanently.
    #[must_use]
    pub fn was_removed(&self) -> bool {
        self.was_removed.load(Relaxed)
    }

    /// Whether most of the other members have recently refused this node as removed.
    #[must_use]
    pub fn majority_says_removed(&self, members: impl FnOnce() -> usize) -> bool {
        let count = self
            .refused_as_removed
            .read()
            .values()
            .filter(|at| at.elapsed() < REPORT_AGE_MAX)
            .count();
        count > 0 && count > members().saturating_sub(1) / 2
    }

    /// Polls every other member, including those that join later. Never returns.
    pub async fn watch(&self, peers: &PeerPool) {
        let mut tick = tokio::time::interval(POLL_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut in_flight = BTreeMap::new();
        let mut polls = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(node) = polls.next() => drop(in_flight.remove(&node)),
                _ = tick.tick() => for node in peers.nodes() {
                    if in_flight.insert(node, ()).is_none() {
                        polls.push(async move {
                            if let Err(status) = self.fetch_report(peers, node).await {
                                let code = status.code();
                                tracing::trace!(%node, ?code, "a member does not report its state");
                            }
                            node
                        });
                    }
                },
            }
        }
    }
}

/// Stores a member's address that another member reported, unless one is known already.
fn learn_address(peers: &PeerPool, reported: &peer::PeerAddress) {
    if let Ok(node) = NodeId::new(reported.node_id)
        && !peers.addresses().contains_key(&node)
    {
        peers.record_advertised_address(node, &reported.address);
    }
}
