//! Serves the Raft calls of the other members.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures::{
    Stream, StreamExt as _,
    stream::{self, BoxStream},
};
use openraft::{
    errors::Fatal,
    raft::{TransferLeaderRequest, VoteRequest},
};
use parking_lot::{Mutex, RwLock};
use serde::de::DeserializeOwned;
use strongroom_base::{PlantedBug, planted};
use strongroom_wire::peer::{RaftRequest, RaftResponse, SnapshotPart, raft_server};
use tokio::{sync::watch, time::Instant};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    codec,
    config::RaftConfig,
    errors::node_id,
    extensions::fast_failover::FastFailover,
    guards::{
        identity::PeerOrigin,
        known_members::KnownMembers,
        memory::PeerPositions,
        validate::{self, RaftRuleViolation},
    },
    node::OpenRaftHandle,
    store::log_store::LogStore,
    transport::{
        messages::{AppendResponseMessage, StreamAppendResponse, VoteMessage},
        snapshot_receive::{SnapshotReceiver, is_only_voter, local_vote_and_committed},
    },
    types::{AppendRequest, Members, TypeConfig, Vote},
};

/// How long to wait for the signed member list that authorises a membership, because the membership
/// may arrive first.
const MEMBER_LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// The time at which a leader was last heard from, shared between tasks.
pub(crate) type LeaderHeardAt = Arc<Mutex<Option<Instant>>>;

/// Serves `strongroom.peer.v1.Raft`.
#[derive(Clone)]
pub struct RaftService {
    /// `None` once stopped, so that the log and the state can be closed even if the service is
    /// still referenced.
    backend: Arc<RwLock<Option<RaftBackend>>>,
    /// The current members, against which callers and proposed membership changes are checked.
    members: KnownMembers,
    /// Remembers the terms in which peers led or campaigned, to detect a peer whose data was rolled
    /// back.
    peer_positions: Arc<PeerPositions>,
    /// When a leader's append request last passed all checks on this node.
    leader_heard_at: LeaderHeardAt,
    /// Starts an early election if the leader's process dies, and knows whether that suspicion was
    /// wrong.
    pub(crate) failover: FastFailover,
    /// True while the node refuses Raft's calls after its start.
    silent: watch::Sender<bool>,
    /// The newest term in which a leader's log contradicted this node's, so that the error is
    /// logged once per term.
    last_diverged_term: Arc<AtomicU64>,
    /// The latest time that a majority's clocks may have given cluster time, in Unix milliseconds.
    pub(crate) plausible_time_ms: Arc<AtomicU64>,
    /// The disk counts as hanging if a write takes longer than this.
    flush_lag_max: Duration,
}

/// The Raft instance and storage behind the service, which are released at shutdown.
#[derive(Clone)]
struct RaftBackend {
    raft: OpenRaftHandle,
    log: LogStore,
    /// Receives snapshots from the leader. `None` if the state is not on a disk.
    snapshots: Option<Arc<SnapshotReceiver>>,
}

impl RaftService {
    pub(crate) fn new(
        raft: OpenRaftHandle,
        log: LogStore,
        snapshots: Option<SnapshotReceiver>,
        members: KnownMembers,
        peer_positions: Arc<PeerPositions>,
        leader_heard_at: LeaderHeardAt,
        config: &RaftConfig,
    ) -> Self {
        let serving = RaftBackend { raft, log, snapshots: snapshots.map(Arc::new) };
        Self {
            backend: Arc::new(RwLock::new(Some(serving))),
            members,
            peer_positions,
            failover: FastFailover::new(config, Arc::clone(&leader_heard_at)),
            leader_heard_at,
            silent: watch::Sender::new(config.silent),
            last_diverged_term: Arc::default(),
            plausible_time_ms: Arc::default(),
            flush_lag_max: Duration::from_millis(config.election_max_ms),
        }
    }

    /// Starts responding to Raft's calls.
    pub(crate) fn start_participating(&self) {
        self.silent.send_replace(false);
    }

    /// Returns whether the service responds to Raft's calls yet.
    pub(crate) fn is_participating(&self) -> bool {
        !*self.silent.borrow()
    }

    /// Waits until the service responds to Raft's calls.
    pub(crate) async fn wait_until_participating(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.silent.subscribe().wait_for(|silent| !silent).await;
    }

    /// Refuses every call from now on.
    pub(crate) fn stop(&self) {
        self.backend.write().take();
    }

    /// Returns the Raft instance and its storage, or `UNAVAILABLE` while the node is still silent
    /// or has stopped.
    fn backend(&self) -> Result<RaftBackend, Status> {
        if !self.is_participating() {
            return Err(Status::unavailable(
                "this node has just started, and has not asked a majority of the members yet what \
                 they remember of it",
            ));
        }
        self.backend.read().clone().ok_or_else(stopped_status)
    }

    /// Handles a leader's stream of appends in order, and returns the responses, up to the first
    /// refusal.
    pub(crate) fn handle_append_stream(
        &self,
        origin: Option<PeerOrigin>,
        requests: impl Stream<Item = Result<RaftRequest, Status>> + Send + Unpin + 'static,
    ) -> Result<BoxStream<'static, Result<RaftResponse, Status>>, Status> {
        self.require_working_disk()?;
        let refusal = Arc::new(Mutex::new(None));
        let refused = Arc::clone(&refusal);
        let service = self.clone();
        let appends = stream::unfold(requests, move |mut requests| {
            let refused = Arc::clone(&refused);
            let service = service.clone();
            async move {
                let append = requests.next().await?.and_then(|request| decode_append(&request));
                let admitted = match append {
                    Ok(append) => service.admit(origin.as_ref(), &append).await.map(|()| append),
                    refused => refused,
                };
                match admitted {
                    Ok(append) => Some((append, requests)),
                    Err(status) => {
                        *refused.lock() = Some(status);
                        None
                    }
                }
            }
        });
        let responses =
            self.backend()?.raft.stream_append(appends).map(|response| match response {
                Ok(response) => Ok(codec::encode_response::<StreamAppendResponse>(
                    &response.map_err(Into::into),
                )),
                Err(fatal) => Err(fatal_to_status(fatal)),
            });
        let end = stream::once(async move { refusal.lock().take() });
        let end = end.filter_map(|status| async move { status.map(Err) });
        Ok(Box::pin(responses.chain(end)))
    }

    /// Refuses a call if this node's disk hangs. openraft responds immediately to a request without
    /// entries, but a member that can't store entries must not look healthy: its leader would count
    /// on it in a membership change.
    fn require_working_disk(&self) -> Result<(), Status> {
        if self.backend()?.log.flush_lag() > self.flush_lag_max {
            return Err(Status::unavailable("the disk of this node hangs"));
        }
        Ok(())
    }

    /// Runs all checks on a leader's append request and, if they pass, records that the leader was
    /// heard from.
    async fn admit(
        &self,
        origin: Option<&PeerOrigin>,
        append: &AppendRequest,
    ) -> Result<(), Status> {
        self.check_vote(origin, &append.vote)?;
        self.require_same_log(append).await?;
        let plausible = Duration::from_millis(self.plausible_time_ms.load(Ordering::Relaxed));
        validate::check_timestamps(
            append,
            SystemTime::now().max(SystemTime::UNIX_EPOCH + plausible),
        )?;
        self.require_authorised_memberships(append).await?;
        self.record_peer_term(origin, append.vote.leader_id.term);
        *self.leader_heard_at.lock() = Some(Instant::now());
        Ok(())
    }

    /// Refuses a leader whose log has a different entry at an index that is committed here. The
    /// library assumes that committed entries are present without checking them, and would
    /// acknowledge entries that this node doesn't have: the states would diverge unnoticed.
    async fn require_same_log(&self, append: &AppendRequest) -> Result<(), Status> {
        let RaftBackend { raft, log, .. } = self.backend()?;
        let (vote, committed) = local_vote_and_committed(&raft);
        // A deposed leader is sent the newer vote in response, whatever its log contains.
        let Some(committed) = committed.filter(|_| append.vote >= vote) else { return Ok(()) };
        let Some(theirs) = validate::newest_committed(append, committed) else { return Ok(()) };
        let own = if theirs.index == committed.index {
            Some(committed)
        } else {
            let own = log.log_id(theirs.index).await;
            own.map_err(|_| Status::internal("can't read the Raft log"))?
        };
        // A purged entry can't be compared.
        if own.is_none_or(|own| own == theirs) {
            return Ok(());
        }
        let term = append.vote.leader_id.term;
        let index = theirs.index;
        if self.last_diverged_term.fetch_max(term, Ordering::Relaxed) < term {
            let leader = append.vote.leader_id.node_id;
            tracing::error!(
                leader,
                term,
                index,
                "refused entries of a leader: its log differs from entries that are committed on \
                 this node, so one of the two nodes has a wrong state"
            );
        }
        Err(RaftRuleViolation::LogsDiverged { index }.into())
    }

    /// Refuses membership entries that the signed member list does not authorise.
    async fn require_authorised_memberships(&self, append: &AppendRequest) -> Result<(), Status> {
        let mut next = validate::memberships(append);
        if next.is_empty() {
            return Ok(());
        }
        let RaftBackend { raft, log, .. } = self.backend()?;
        // Skip the entries that this node already has: a leader resends those that it does not know
        // to have arrived.
        let (_, committed) = local_vote_and_committed(&raft);
        let mut new = Vec::new();
        for (log_id, members) in next.drain(..) {
            let is_committed = committed.is_some_and(|committed| log_id.index <= committed.index);
            let own = log.log_id(log_id.index).await;
            let own = own.map_err(|_| Status::internal("can't read the Raft log"))?;
            if !is_committed && own != Some(log_id) {
                new.push((log_id.index, members));
            }
        }
        let present = raft.with_raft_state(|state| {
            let members = &state.membership_state;
            (members.effective().clone(), members.committed().clone())
        });
        let (newest, committed) = present.await.map_err(fatal_to_status)?;
        let check = || {
            let follow = |present: &Members| {
                validate::check_membership_changes(present, &new, &self.members)
            };
            // The newest membership may be from a deposed leader, so fall back to the committed
            // one.
            follow(newest.membership()).or_else(|refused| match committed.nodes().next() {
                Some(_) => follow(committed.membership()),
                None => Err(refused),
            })
        };
        self.members.signed_lists().wait_until(MEMBER_LIST_TIMEOUT, || check().is_ok()).await;
        Ok(check()?)
    }

    fn decode_vote_request(
        &self,
        request: &RaftRequest,
    ) -> Result<VoteRequest<TypeConfig>, Status> {
        let message: VoteMessage = decode_raft_request(request)?;
        let (own, _) = local_vote_and_committed(&self.backend()?.raft);
        Ok(message.into_request(own))
    }

    /// Checks that a peer is still a member, and that its vote is for itself and in a plausible
    /// term. Refuses every vote if this node is the only voter.
    fn check_vote(&self, origin: Option<&PeerOrigin>, vote: &Vote) -> Result<(), Status> {
        require_vote_for_caller(origin, vote)?;
        // The peer may have been removed since its stream began.
        if origin.is_some_and(|origin| self.members.excludes(origin.node))
            && !planted(PlantedBug::RemovedNodeHeard)
        {
            return Err(Status::permission_denied("the caller is not a member any more"));
        }
        let RaftBackend { raft, .. } = self.backend()?;
        if is_only_voter(&raft) {
            return Err(RaftRuleViolation::OnlyVoter.into());
        }
        Ok(validate::check_term(local_vote_and_committed(&raft).0.leader_id.term, vote)?)
    }

    /// Records that a peer leads or campaigns in `term`, and so has voted for itself in it.
    fn record_peer_term(&self, origin: Option<&PeerOrigin>, term: u64) {
        if let Some(origin) = origin {
            self.peer_positions.record_own_vote(origin.node, origin.incarnation, term);
        }
    }
}

/// Checks that a vote comes from the node that it is for, so that no member can lead or collect
/// votes in another's name.
pub(crate) fn require_vote_for_caller(
    origin: Option<&PeerOrigin>,
    vote: &Vote,
) -> Result<(), Status> {
    match origin {
        Some(origin) if node_id(vote.leader_id.node_id) == Some(origin.node) => Ok(()),
        Some(_) => Err(Status::permission_denied("the vote names another node than the caller")),
        None => Err(Status::internal("a call reached raft unchecked")),
    }
}

fn decode_raft_request<T: DeserializeOwned>(request: &RaftRequest) -> Result<T, Status> {
    codec::decode_payload(request.format, &request.payload)
        .map_err(|error| Status::invalid_argument(format!("the request is {error}")))
}

/// Decodes an AppendEntries request, and checks that it follows the rules of Raft.
fn decode_append(request: &RaftRequest) -> Result<AppendRequest, Status> {
    let append: AppendRequest = decode_raft_request(request)?;
    validate::check_append(&append)?;
    Ok(append)
}

/// Converts a fatal openraft error to `UNAVAILABLE`, without revealing its cause to the peer.
fn fatal_to_status(fatal: Fatal<TypeConfig>) -> Status {
    // The cause is not sent to the peer. It appears in this node's own trace.
    drop(fatal);
    stopped_status()
}

/// Returns the gRPC status that tells a peer that Raft has stopped on this node.
fn stopped_status() -> Status {
    Status::unavailable("Raft has stopped on this node")
}

/// Converts openraft's error in handling a peer's call, which is always fatal, to `UNAVAILABLE`.
fn call_error_to_status(error: openraft::errors::RaftError<TypeConfig>) -> Status {
    fatal_to_status(error.unwrap_fatal())
}

#[tonic::async_trait]
impl raft_server::Raft for RaftService {
    type StreamAppendStream = BoxStream<'static, Result<RaftResponse, Status>>;

    async fn stream_append(
        &self,
        request: Request<Streaming<RaftRequest>>,
    ) -> Result<Response<Self::StreamAppendStream>, Status> {
        let origin = request.extensions().get::<PeerOrigin>().copied();
        self.handle_append_stream(origin, request.into_inner()).map(Response::new)
    }

    async fn append_entries(
        &self,
        request: Request<RaftRequest>,
    ) -> Result<Response<RaftResponse>, Status> {
        let origin = request.extensions().get::<PeerOrigin>().copied();
        let append = decode_append(request.get_ref())?;
        self.admit(origin.as_ref(), &append).await?;
        let response =
            self.backend()?.raft.append_entries(append).await.map_err(call_error_to_status)?;
        if response.is_ok() {
            self.require_working_disk()?;
        }
        Ok(Response::new(codec::encode_response(&AppendResponseMessage::from(response))))
    }

    async fn vote(&self, request: Request<RaftRequest>) -> Result<Response<RaftResponse>, Status> {
        let origin = request.extensions().get::<PeerOrigin>().copied();
        let vote = self.decode_vote_request(request.get_ref())?;
        self.check_vote(origin.as_ref(), &vote.vote)?;
        self.record_peer_term(origin.as_ref(), vote.vote.leader_id.term);
        let response = self.backend()?.raft.vote(vote).await.map_err(call_error_to_status)?;
        Ok(Response::new(codec::encode_response(&response)))
    }

    async fn pre_vote(
        &self,
        request: Request<RaftRequest>,
    ) -> Result<Response<RaftResponse>, Status> {
        let origin = request.extensions().get::<PeerOrigin>().copied();
        let vote = self.decode_vote_request(request.get_ref())?;
        self.check_vote(origin.as_ref(), &vote.vote)?;
        let mut response =
            self.backend()?.raft.pre_vote(vote).await.map_err(call_error_to_status)?;
        response.vote_granted &= !self.failover.is_suspected_leader_alive(&response.vote);
        Ok(Response::new(codec::encode_response(&response)))
    }

    async fn transfer_leader(
        &self,
        request: Request<RaftRequest>,
    ) -> Result<Response<RaftResponse>, Status> {
        let origin = request.extensions().get::<PeerOrigin>().copied();
        let transfer: TransferLeaderRequest<TypeConfig> = decode_raft_request(request.get_ref())?;
        self.check_vote(origin.as_ref(), transfer.from_leader())?;
        let response =
            self.backend()?.raft.handle_transfer_leader(transfer).await.map_err(fatal_to_status)?;
        Ok(Response::new(codec::encode_response(&response)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotPart>>,
    ) -> Result<Response<RaftResponse>, Status> {
        let origin = request.extensions().get::<PeerOrigin>().copied();
        let RaftBackend { raft, snapshots, .. } = self.backend()?;
        if is_only_voter(&raft) {
            return Err(RaftRuleViolation::OnlyVoter.into());
        }
        let snapshots = snapshots.ok_or_else(|| Status::unimplemented("this node has no disk"))?;
        let response = snapshots.receive(&raft, origin, request.into_inner()).await?;
        Ok(Response::new(codec::encode_response(&response)))
    }
}
