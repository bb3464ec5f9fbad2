//! Raft's calls to the other members.

use std::{
    future::Future,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::Stream;
use openraft::{
    OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2,
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
    vote::RaftLeaderId as _,
};
use prost::Message as _;
use serde::de::DeserializeOwned;
use strongroom_base::{Incarnation, LogIndex, NodeId, limits::PEER_MESSAGE_BYTES_MAX};
use strongroom_storage::SnapshotDir;
use strongroom_wire::peer::{RaftRequest, RaftResponse, raft_client::RaftClient};
use tonic::{Response, Status};

use crate::{
    authority::SnapshotProofs,
    codec,
    errors::node_id,
    memory::PeerMemory,
    pacing::Awaited,
    peers::{Lane, PeerChannel, PeerPool},
    pipeline::{self, Destination},
    reads::Answers,
    retention::Transfers,
    snapshot_send,
    snapshots::Held,
    state_machine::Snapshot,
    types::{AppendRequest, AppendResult, LeaderId, LogId, PeerNode, TypeConfig, Vote},
    validate,
};

pub(crate) type CallError = RPCError<TypeConfig>;
pub(crate) type Client = RaftClient<PeerChannel>;

/// Creates a client for each peer and kind of traffic.
#[derive(Clone)]
pub(crate) struct Network {
    pool: PeerPool,
    memory: Arc<PeerMemory>,
    transfers: Transfers,
    awaited: Awaited,
    answers: Answers,
    snapshots: Arc<dyn SnapshotProofs>,
    node: u64,
    patience: Duration,
}

impl Network {
    /// `patience`: how long an append may stay unanswered before the stream is abandoned. An answer
    /// waits for the peer's disk.
    pub(crate) fn new(
        pool: PeerPool,
        memory: Arc<PeerMemory>,
        transfers: Transfers,
        (awaited, answers): (Awaited, Answers),
        snapshots: Arc<dyn SnapshotProofs>,
        node: u64,
        patience: Duration,
    ) -> Self {
        Self { pool, memory, transfers, awaited, answers, snapshots, node, patience }
    }

    fn peer(&self, target: u64, node: &PeerNode, lane: Lane) -> Peer {
        Peer {
            pool: self.pool.clone(),
            memory: Arc::clone(&self.memory),
            transfers: self.transfers.clone(),
            awaited: self.awaited.clone(),
            answers: self.answers.clone(),
            snapshots: Arc::clone(&self.snapshots),
            id: node_id(target),
            address: node.address.clone(),
            incarnation: node.incarnation(),
            client: None,
            node: self.node,
            target,
            lane,
            patience: self.patience,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &PeerNode) -> Peer {
        self.peer(target, node, Lane::Replication)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &PeerNode) -> Peer {
        self.peer(target, node, Lane::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &PeerNode) -> Peer {
        self.peer(target, node, Lane::Snapshot)
    }
}

/// Records what one peer reports about itself.
#[derive(Clone)]
pub(crate) struct Remember {
    answers: Answers,
    memory: Arc<PeerMemory>,
    peer: NodeId,
    incarnation: Incarnation,
    /// This node: acknowledgements that it receives are for a leader.
    leader: u64,
}

impl Remember {
    /// The newest entry that the peer acknowledged to this node as the leader of `term`.
    pub(crate) fn acknowledged(&self, term: u64, last: Option<LogId>) {
        if let Some(last) = last {
            let leader = LeaderId::new(term, self.leader);
            self.memory.acknowledged(self.peer, self.incarnation, leader, last);
        }
    }

    /// The peer has answered a request of `term` without a higher vote.
    pub(crate) fn followed(&self, term: u64, sent: Instant) {
        self.answers.note(self.peer.value(), term, sent);
    }

    /// See [`PeerMemory::voted`].
    fn voted(&self, vote: &Vote) {
        self.memory.voted(self.peer, self.incarnation, vote.leader_id);
    }
}

/// A peer, over one connection.
pub(crate) struct Peer {
    pool: PeerPool,
    memory: Arc<PeerMemory>,
    transfers: Transfers,
    awaited: Awaited,
    answers: Answers,
    snapshots: Arc<dyn SnapshotProofs>,
    /// `None`: no node has such an id.
    id: Option<NodeId>,
    address: String,
    /// `None`: the member was not there when the cluster was formed. The membership may name its
    /// directory later, while this value lives.
    incarnation: Option<Incarnation>,
    /// Made with the first call.
    client: Option<Client>,
    node: u64,
    target: u64,
    lane: Lane,
    patience: Duration,
}

impl Peer {
    /// The node to call, if it is known which of its directories is meant.
    fn remember(&mut self) -> Result<Remember, CallError> {
        let peer = self.id.ok_or_else(|| unreachable("no node can have this id"))?;
        self.incarnation = self.incarnation.or_else(|| self.pool.incarnation(peer));
        let incarnation =
            self.incarnation.ok_or_else(|| unreachable("the member was never started"))?;
        let memory = Arc::clone(&self.memory);
        Ok(Remember { answers: self.answers.clone(), memory, peer, incarnation, leader: self.node })
    }

    fn client(&mut self) -> Result<Client, CallError> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }
        let Remember { peer, incarnation, .. } = self.remember()?;
        let channel = self.pool.connection(peer, self.lane, Some(incarnation), Some(&self.address));
        let channel = channel.ok_or_else(|| unreachable("the peer's address can't be used"))?;
        let client = RaftClient::new(channel)
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX);
        Ok(self.client.insert(client).clone())
    }

    fn timeout(&self, action: RPCTypes, timeout: Duration) -> Timeout<TypeConfig> {
        Timeout { action, id: self.node, target: self.target, timeout }
    }

    /// One request and one answer, within the time that the library allows.
    async fn call<T, F>(
        &mut self,
        action: RPCTypes,
        option: &RPCOption,
        send: impl FnOnce(Client) -> F,
    ) -> Result<T, CallError>
    where
        T: DeserializeOwned,
        F: Future<Output = Result<Response<RaftResponse>, Status>>,
    {
        let limit = option.soft_ttl();
        match tokio::time::timeout(limit, send(self.client()?)).await {
            Ok(Ok(response)) => decode(&response.into_inner()),
            Ok(Err(status)) => Err(refused(&status)),
            Err(_) => Err(self.timeout(action, limit).into()),
        }
    }
}

pub(crate) fn unreachable(cause: &'static str) -> CallError {
    RPCError::Unreachable(Unreachable::from_string(cause))
}

/// After any refusal by the peer or failure on the way to it, the library waits before it tries
/// again.
pub(crate) fn refused(status: &Status) -> CallError {
    let text = format!("{:?}: {}", status.code(), status.message());
    RPCError::Unreachable(Unreachable::from_string(text))
}

pub(crate) fn decode<T: DeserializeOwned>(response: &RaftResponse) -> Result<T, CallError> {
    codec::from_peer(response.format, &response.payload)
        .map_err(|error| RPCError::Network(NetworkError::new(&error)))
}

/// Refuses an answer with a vote whose term can't result from elections: the library would adopt
/// it. `term` is the request's.
pub(crate) fn require_credible(term: u64, answered: &Vote) -> Result<(), CallError> {
    validate::term(term, answered)
        .map_err(|invalid| RPCError::Unreachable(Unreachable::new(&invalid)))
}

/// Waits between attempts to reach a peer: short at first, because the peer may just be restarting.
fn waits() -> impl Iterator<Item = Duration> {
    [50, 100, 200, 400].into_iter().chain(std::iter::repeat(800)).map(Duration::from_millis)
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotDir;

    async fn append_entries(
        &mut self,
        rpc: AppendRequest,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, CallError> {
        let (request, sent) = (codec::request(&rpc), Instant::now());
        let send = |mut client: Client| async move { client.append_entries(request).await };
        let answer: AppendEntriesResponse<TypeConfig> =
            self.call(RPCTypes::AppendEntries, &option, send).await?;
        match &answer {
            AppendEntriesResponse::HigherVote(vote) => {
                require_credible(rpc.vote.leader_id.term, vote)?
            }
            _ => self.remember()?.followed(rpc.vote.leader_id.term, sent),
        }
        Ok(answer)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, CallError>>, CallError>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        if self.lane == Lane::Heartbeat {
            // One small request: no stream is set up for it.
            return openraft::network::stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            let timeout = self.timeout(RPCTypes::AppendEntries, self.patience);
            let remember = self.remember()?;
            let Remember { peer, incarnation, .. } = remember;
            let to =
                Destination { client: self.client()?, pool: self.pool.clone(), peer, incarnation };
            let input = Box::pin(self.awaited.pace(peer, input));
            pipeline::open(to, input, self.patience, timeout, remember).await
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, CallError> {
        let request = codec::request(&rpc);
        let send = |mut client: Client| async move { client.vote(request).await };
        let answer: VoteResponse<TypeConfig> = self.call(RPCTypes::Vote, &option, send).await?;
        require_credible(rpc.vote.leader_id.term, &answer.vote)?;
        self.remember()?.voted(&answer.vote);
        Ok(answer)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, CallError> {
        let request = codec::request(&rpc);
        let send = |mut client: Client| async move { client.pre_vote(request).await };
        let answer: VoteResponse<TypeConfig> = self.call(RPCTypes::Vote, &option, send).await?;
        require_credible(rpc.vote.leader_id.term, &answer.vote)?;
        Ok(answer)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let (meta, files) = (snapshot.meta, Held::new(snapshot.snapshot));
        let client = self.client().map_err(StreamingError::from)?;
        let remember = self.remember().map_err(StreamingError::from)?;
        let covered = meta.last_log_id.map_or(0, |last| last.index);
        let transfer = self.transfers.begin(remember.peer, LogIndex(covered));
        let timeout = |after| self.timeout(RPCTypes::InstallSnapshot, after);
        let signature = self.snapshots.sign(&files.manifest().encode_to_vec());
        let (leader, last) = (vote.leader_id, meta.last_log_id);
        let answer = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            result = snapshot_send::send(client, signature, vote, &files, timeout) => result?,
        };
        require_credible(leader.term, &answer.vote).map_err(StreamingError::from)?;
        // The answer has a higher vote, possibly of the same term: the entries were not accepted.
        if answer.vote.leader_id == leader {
            remember.acknowledged(leader.term, last);
            transfer.arrived();
        }
        Ok(answer)
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, CallError> {
        let request: RaftRequest = codec::request(&rpc);
        let send = |mut client: Client| async move { client.transfer_leader(request).await };
        self.call(RPCTypes::TransferLeader, &option, send).await
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(waits()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_to_a_bound_and_never_end() {
        let waits: Vec<Duration> = waits().take(100).collect();
        assert!(waits.is_sorted());
        assert_eq!(waits[0], Duration::from_millis(50));
        assert_eq!(waits[99], Duration::from_millis(800));
    }
}
