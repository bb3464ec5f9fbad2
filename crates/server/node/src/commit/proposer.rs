//! Sends a batch to the leader until its outcome is known, and confirms reads with the leader.
//!
//! Until a batch is known to be applied, it is resent, byte for byte, to whichever node leads at
//! that time. The replicated state recognises a resent batch by its node, boot and sequence number.
//! So the batch counts once, however often it is sent.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use strongroom_base::{LogIndex, NodeId, PlantedBug, UnixMillis, planted};
use strongroom_crypto::{BatchSignature, LeaderRequestBinding};
use strongroom_raft::{PeerChannel, PeerPool, RaftNode};
use strongroom_state::{BatchOutcome, CommandOutcome};
use strongroom_wire::peer::{self, node_client::NodeClient};
use tokio::time::timeout;

use crate::{
    cluster::peers,
    commit::{
        admission::{AdmissionOutcome, BatchAdmission},
        ledger::{BatchResolution, BatchTransport},
    },
    entropy::random_id,
    monitoring::metrics::NodeMetrics,
    replica::{
        outcomes::OwnBatchOutcomes,
        read_index::{ConfirmRead, ReadPoint},
    },
    secrets::lifecycle::{NodePhase, SealLifecycle},
};

/// The timeout of one call to the leader, after which the batch is resent.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of one confirmation of a read: the longest that any caller waits. Starting again would
/// not help a slow node, and a new leader or a broken connection ends a confirmation earlier.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(strongroom_base::limits::DEADLINE_MAX_MS);
/// How often to check whether a caller still waits.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The first and the longest pause before a batch is resent.
const RESEND_PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(250));

/// Sends batches to the leader, whichever node that is.
pub struct Proposer {
    /// The id of this node, to tell whether it is the leader itself.
    node: NodeId,
    /// This node's Raft instance, which knows the current leader.
    raft: RaftNode,
    /// The connections to the other members, over which batches reach the leader.
    peers: PeerPool,
    /// Checks and proposes batches directly while this node is the leader.
    admission: Arc<BatchAdmission>,
    /// Provides the secrets with which to verify that a response comes from an unsealed leader.
    lifecycle: Arc<SealLifecycle>,
    /// Reports the outcomes of this node's own batches as it applies them, even if the leader's
    /// response is lost.
    outcomes: Arc<OwnBatchOutcomes>,
    /// The metrics in which the outcome and duration of each proposed batch are recorded.
    metrics: Arc<NodeMetrics>,
    /// The total number of times that a batch was sent to the leader again.
    resends: AtomicU64,
}

/// The result of sending a batch to the leader once.
enum SendOutcome {
    Applied(BatchOutcome),
    /// Definitely not proposed. Another try may succeed.
    NotProposed,
    /// Definitely not proposed. Another try would fail too.
    Refused,
    /// Committed, but refused as a whole by the replicated state. Either it is a resend that came
    /// too late to get its original outcome, or the batch was never applied.
    RefusedByState,
    /// The batch may have been proposed.
    Unknown,
}

impl Proposer {
    #[must_use]
    pub(crate) fn new(
        node: NodeId,
        raft: RaftNode,
        peers: PeerPool,
        admission: Arc<BatchAdmission>,
        lifecycle: Arc<SealLifecycle>,
        outcomes: Arc<OwnBatchOutcomes>,
        metrics: Arc<NodeMetrics>,
    ) -> Self {
        let resends = AtomicU64::new(0);
        Self { node, raft, peers, admission, lifecycle, outcomes, metrics, resends }
    }

    /// Returns the total number of times that a batch was resent.
    #[must_use]
    pub fn resends(&self) -> u64 {
        self.resends.load(Ordering::Relaxed)
    }

    /// Proposes `batch` until its outcome is known or `is_wanted` returns false. A batch without a
    /// signature is a ceremony batch.
    ///
    /// `set_maybe_proposed` is told whether the batch may have been proposed by now, each time that
    /// this changes. If it returns false before a try, the batch must not be proposed.
    pub(crate) async fn propose(
        &self,
        sequence: u64,
        batch: Bytes,
        signature: Option<BatchSignature>,
        is_wanted: impl Fn() -> bool + Send + Sync,
        set_maybe_proposed: impl Fn(bool) -> bool + Send + Sync,
    ) -> BatchResolution {
        let begin = Instant::now();
        let resolution = self
            .propose_with_retry(sequence, batch, signature, is_wanted, set_maybe_proposed)
            .await;
        self.metrics.batch_resolved(resolution.name(), begin.elapsed());
        resolution
    }

    /// Sends a batch to the leader again and again, with growing pauses, until its outcome is known
    /// or no caller waits.
    async fn propose_with_retry(
        &self,
        sequence: u64,
        batch: Bytes,
        signature: Option<BatchSignature>,
        is_wanted: impl Fn() -> bool + Send + Sync,
        set_maybe_proposed: impl Fn(bool) -> bool + Send + Sync,
    ) -> BatchResolution {
        let mut expected = self.outcomes.subscribe(sequence, signature.is_some());
        let mut poll = tokio::time::interval(POLL_INTERVAL);
        poll.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut pause = RESEND_PAUSE.0;
        let mut may_be_proposed = false;
        loop {
            if !set_maybe_proposed(true) {
                return BatchResolution::Refused;
            }
            let send_outcome = {
                let attempt = self.send_to_leader_once(batch.clone(), signature);
                tokio::pin!(attempt);
                loop {
                    tokio::select! {
                        biased;
                        Ok(outcome) = &mut expected.arrival, if signature.is_none() => {
                            return BatchResolution::Applied(outcome);
                        }
                        send_outcome = &mut attempt => break send_outcome,
                        _ = poll.tick() => if !is_wanted() { return BatchResolution::Abandoned },
                    }
                }
            };
            // If this node has applied the batch, it was proposed, whatever the leader reports.
            may_be_proposed |= signature.is_some() && expected.has_arrived();
            match send_outcome {
                SendOutcome::Applied(outcome) => return BatchResolution::Applied(outcome),
                SendOutcome::Refused | SendOutcome::RefusedByState if !may_be_proposed => {
                    return BatchResolution::Refused;
                }
                SendOutcome::RefusedByState => return BatchResolution::Abandoned,
                SendOutcome::Refused | SendOutcome::NotProposed => {}
                SendOutcome::Unknown if planted(PlantedBug::RecordLostWithLeader) => {
                    return BatchResolution::Abandoned;
                }
                SendOutcome::Unknown => may_be_proposed = true,
            }
            set_maybe_proposed(may_be_proposed);
            if !is_wanted() {
                return if may_be_proposed {
                    BatchResolution::Abandoned
                } else {
                    BatchResolution::Refused
                };
            }
            self.resends.fetch_add(1, Ordering::Relaxed);
            let mut changes = self.raft.watch();
            changes.mark_unchanged();
            tokio::select! {
                Ok(outcome) = &mut expected.arrival, if signature.is_none() => {
                    return BatchResolution::Applied(outcome);
                }
                _ = changes.changed() => tokio::time::sleep(RESEND_PAUSE.0).await,
                () = tokio::time::sleep(pause) => {}
            }
            pause = (pause * 2).min(RESEND_PAUSE.1);
        }
    }

    /// Sends a batch to the current leader, which may be this node. Stops waiting if another leader
    /// is elected.
    async fn send_to_leader_once(
        &self,
        batch: Bytes,
        signature: Option<BatchSignature>,
    ) -> SendOutcome {
        match self.raft.status().leader {
            None => SendOutcome::NotProposed,
            Some(leader) if leader == self.node => self.propose_locally(batch, signature).await,
            Some(leader) => {
                let mut changes = self.raft.watch();
                // A leader that hangs or is cut off does not respond. Don't wait for the timeout if
                // there is a new leader.
                let replaced =
                    changes.wait_for(|status| status.leader.is_some_and(|newer| newer != leader));
                tokio::select! {
                    biased;
                    send_outcome = self.send_to_remote_leader(leader, batch, signature) => send_outcome,
                    _ = replaced => SendOutcome::Unknown,
                }
            }
        }
    }

    /// Checks and proposes a batch on this node, which is the leader.
    async fn propose_locally(
        &self,
        batch: Bytes,
        signature: Option<BatchSignature>,
    ) -> SendOutcome {
        match self
            .admission
            .check_and_propose(self.node, batch, batch_signature_bytes(signature))
            .await
        {
            AdmissionOutcome::Applied { outcome, .. } => decode_batch_outcome(&outcome),
            AdmissionOutcome::NotLeader { .. }
            | AdmissionOutcome::NoQuorum
            | AdmissionOutcome::Sealed => SendOutcome::NotProposed,
            AdmissionOutcome::Refused => SendOutcome::Refused,
            AdmissionOutcome::Unknown => SendOutcome::Unknown,
        }
    }

    /// Sends a batch to another node that leads, and verifies that the response to a signed batch
    /// comes from an unsealed leader.
    async fn send_to_remote_leader(
        &self,
        leader: NodeId,
        batch: Bytes,
        signature: Option<BatchSignature>,
    ) -> SendOutcome {
        use peer::propose_response::Result as Answer;
        let proposed = peer::ProposeRequest { batch, signature: batch_signature_bytes(signature) };
        let sent = match self.peers.links().link_to_leader(leader) {
            Some(link) => timeout(CALL_TIMEOUT, link.propose(proposed)).await,
            None => match peers::node_client(&self.peers, leader) {
                Ok(client) => timeout(CALL_TIMEOUT, propose_unary(client, proposed)).await,
                Err(_) => return SendOutcome::NotProposed,
            },
        };
        // The batch may have arrived, whatever went wrong.
        let Ok(Some(response)) = sent else { return SendOutcome::Unknown };
        match response.result {
            Some(Answer::Applied(response)) => match signature {
                Some(signature) if !self.is_from_unsealed_leader(&signature, &response) => {
                    tracing::warn!(
                        %leader,
                        "the leader's answer does not prove that the leader is unsealed"
                    );
                    SendOutcome::Unknown
                }
                _ => decode_batch_outcome(&response.outcome),
            },
            Some(Answer::NotProposed(not)) => {
                if not.cause() == peer::not_proposed::Cause::Refused {
                    SendOutcome::Refused
                } else {
                    SendOutcome::NotProposed
                }
            }
            Some(Answer::Unknown(_)) | None => SendOutcome::Unknown,
        }
    }
}

/// Sends a batch by a unary gRPC call, for a leader that has no streaming link to this node.
async fn propose_unary(
    mut client: NodeClient<PeerChannel>,
    proposed: peer::ProposeRequest,
) -> Option<peer::ProposeResponse> {
    let mut request = tonic::Request::new(proposed);
    request.set_timeout(CALL_TIMEOUT);
    client.propose(request).await.ok().map(tonic::Response::into_inner)
}

/// Encodes a batch's signature for the leader. An unsigned batch has empty bytes.
fn batch_signature_bytes(signature: Option<BatchSignature>) -> Bytes {
    signature.map_or_else(Bytes::new, |signature| Bytes::copy_from_slice(&signature))
}

/// Decodes the leader's report of how the replicated state applied a batch.
fn decode_batch_outcome(outcome: &[u8]) -> SendOutcome {
    match CommandOutcome::decode(outcome) {
        Ok(CommandOutcome::Batch(outcome)) => SendOutcome::Applied(outcome),
        // The state machine refused the batch as a whole, deterministically.
        Ok(_) => SendOutcome::RefusedByState,
        Err(error) => {
            tracing::error!(%error, "can't read the leader's answer");
            SendOutcome::Unknown
        }
    }
}

impl Proposer {
    /// Whether an unsealed leader sent this response to the batch with `signature`. Without this
    /// check, an attacker with a sealed member's certificate could lead, and claim that a key
    /// operation was recorded.
    fn is_from_unsealed_leader(
        &self,
        signature: &BatchSignature,
        response: &peer::Applied,
    ) -> bool {
        let binding = LeaderRequestBinding::Batch(signature);
        self.lifecycle.secrets().is_some_and(|secrets| {
            secrets
                .member_signer()
                .verify_response_mac(binding, &response.outcome, &response.mac)
                .is_ok()
        })
    }
}

impl BatchTransport for Proposer {
    async fn resolve(
        &self,
        sequence: u64,
        batch: Bytes,
        signature: BatchSignature,
        is_wanted: impl Fn() -> bool + Send + Sync,
        set_maybe_proposed: impl Fn(bool) -> bool + Send + Sync,
    ) -> BatchResolution {
        self.propose(sequence, batch, Some(signature), is_wanted, set_maybe_proposed).await
    }

    fn network_time_max(&self) -> Duration {
        // One round trip to the leader, and one from there to a quorum.
        2 * self.admission.reports.longest_round_trip()
    }
}

/// Confirms linearizable reads: takes a ReadIndex, locally or from the leader, and waits until this
/// node has applied it.
pub(crate) struct ReadConfirmer {
    /// The id of this node, to tell whether it can take a ReadIndex itself as the leader.
    node: NodeId,
    /// This node's Raft instance, which knows the leader and what has been applied.
    raft: RaftNode,
    /// The connections to the other members, over which a ReadIndex is requested from the leader.
    peers: PeerPool,
    /// Provides the cluster time for a read while this node is the leader.
    admission: Arc<BatchAdmission>,
    /// Provides the secrets with which to verify that a ReadIndex comes from an unsealed leader.
    lifecycle: Arc<SealLifecycle>,
}

impl ReadConfirmer {
    /// Creates a confirmer for the reads of `node`. `admission` provides cluster time.
    ///
    /// Once the node is unsealed, it accepts a confirmation only from a leader that proves that it
    /// is unsealed too.
    #[must_use]
    pub(crate) fn new(
        node: NodeId,
        raft: RaftNode,
        peers: PeerPool,
        admission: Arc<BatchAdmission>,
        lifecycle: Arc<SealLifecycle>,
    ) -> Self {
        Self { node, raft, peers, admission, lifecycle }
    }

    /// Confirms a linearizable read with the current leader, and starts again if another one is
    /// elected meanwhile.
    async fn confirm_with_current_leader(&self) -> Option<ReadPoint> {
        let mut changes = self.raft.watch();
        loop {
            let leader = changes.borrow_and_update().leader?;
            // A leader that hangs or is cut off does not respond. Don't wait for the timeout if
            // there is a new leader.
            let replaced =
                changes.wait_for(|status| status.leader.is_some_and(|newer| newer != leader));
            tokio::select! {
                biased;
                point = self.confirm_with_leader(leader) => return point,
                replaced = replaced => drop(replaced.ok()?),
            }
        }
    }

    /// Gets a ReadIndex from `leader`, which may be this node, and waits until this node has
    /// applied it.
    async fn confirm_with_leader(&self, leader: NodeId) -> Option<ReadPoint> {
        let point = if leader == self.node {
            let index = self.raft.read_index().await.ok()?;
            ReadPoint { index, stamp: self.admission.cluster_time() }
        } else {
            self.request_read_index(leader).await?
        };
        self.raft.wait_applied(point.index).await.ok()?;
        Some(point)
    }

    /// Requests a ReadIndex and cluster time from another node that leads. An unsealed node
    /// verifies the response's MAC.
    async fn request_read_index(&self, leader: NodeId) -> Option<ReadPoint> {
        let mut client = peers::node_client(&self.peers, leader).ok()?;
        let nonce = random_id();
        let binding = peer::ReadIndexRequest { nonce: Bytes::copy_from_slice(&nonce) };
        let mut request = tonic::Request::new(binding);
        request.set_timeout(CONFIRM_TIMEOUT);
        let response = client.read_index(request).await.ok()?.into_inner();
        let (index, stamp) = (LogIndex(response.log_index), UnixMillis(response.stamp_ms));
        let point = ReadPoint { index, stamp };
        let verify_mac = || {
            let secrets = self.lifecycle.secrets()?;
            let binding = LeaderRequestBinding::Read(&nonce);
            secrets
                .member_signer()
                .verify_response_mac(binding, &point.to_bytes(), &response.mac)
                .ok()
        };
        // A node that is being unsealed needs no proof: it has to catch up first, possibly with a
        // sealed leader.
        let serves = self.lifecycle.phase() == NodePhase::Unsealed;
        (response.confirmed && (!serves || verify_mac().is_some())).then_some(point)
    }
}

impl ConfirmRead for ReadConfirmer {
    async fn confirm(&self) -> Option<ReadPoint> {
        let point =
            timeout(CONFIRM_TIMEOUT, self.confirm_with_current_leader()).await.ok().flatten();
        if point.is_none() {
            // Most likely there is no leader: leave time for an election to end.
            tokio::time::sleep(RESEND_PAUSE.0 * 5).await;
        }
        point
    }
}
