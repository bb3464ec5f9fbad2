//! Decides what a leader accepts into the Raft log.
//!
//! An unsealed leader, whose state was compared with a quorum's, accepts only batches that are
//! signed by an unsealed member. A sealed leader accepts only what needs no signature: the audit
//! records of a sealed cluster about its own unsealing, at a limited rate. `apply` refuses anything
//! else that enters the log through any node (see `provenance` in the crate `state`). Admission
//! prevents such entries from filling the log.
//!
//! Every node trusts the leader's verdicts. Until the leader's scrub has finished, an attacker may
//! have rolled its rows back. So until then it returns verdicts only after a majority has reported
//! the same state hash, which covers them (ADR 0021).

use std::{sync::Arc, time::Instant};

use bytes::Bytes;
use prost::Message;
use strongroom_base::{LogIndex, NodeId, UnixMillis, limits};
use strongroom_raft::{ProposeError, RaftNode};
use strongroom_state::check_unsigned;
use strongroom_storage::StateDb;
use strongroom_store_proto::{COMMAND_FORMAT, store};

use crate::{
    cluster::{
        clock::StampClock,
        quorum::{QuorumComparer, StateComparison},
        reports::MemberReports,
        time::MembersTime,
    },
    commit::rate_limits::RateLimit,
    entropy,
    monitoring::metrics::{NodeLimit, NodeMetrics},
    replica::signatures::BatchSignatures,
    secrets::lifecycle::SealLifecycle,
};

/// How many unsigned entries the leader admits per second.
const UNSIGNED_PER_SECOND: u32 = 30;

/// The leader's response to a batch that a member submitted.
#[derive(Debug)]
pub enum AdmissionOutcome {
    /// The batch was committed, and applied on the leader.
    Applied {
        /// The index of the batch's Raft entry.
        index: LogIndex,
        /// The encoded outcome of applying the batch.
        outcome: Bytes,
    },
    /// This node is not the leader. The batch was definitely not proposed.
    NotLeader {
        /// The leader that this node knows of.
        leader: Option<NodeId>,
    },
    /// The leader has no quorum, or can't take the batch at the moment. The batch was definitely
    /// not proposed.
    NoQuorum,
    /// The batch is malformed, too large or wrongly signed, or names another node than its sender.
    Refused,
    /// The leader is sealed or not verified yet, and the batch is not a ceremony batch.
    Sealed,
    /// The outcome is unknown: the batch may have been proposed.
    Unknown,
}

/// The first field of an encoded batch, which names the proposing node.
#[derive(Clone, PartialEq, Message)]
struct BatchHeader {
    /// The node that claims to have proposed the batch, which must be the one that sent it.
    #[prost(uint64, tag = "1")]
    node_id: u64,
}

/// Checks batches and proposes them to Raft while this node leads.
pub struct BatchAdmission {
    /// This node's Raft instance, to which the leader proposes accepted batches.
    raft: RaftNode,
    /// The replicated state, from which the leader reads cluster time and against which it checks
    /// unsigned batches.
    state: StateDb,
    /// Tells whether this node is unsealed and its state verified, which decides what batches it
    /// accepts.
    lifecycle: Arc<SealLifecycle>,
    /// Compares this node's state hash with the other voters', to confirm verdicts while its
    /// verification is incomplete.
    quorum: QuorumComparer,
    /// The other members' status reports.
    pub(super) reports: Arc<MemberReports>,
    /// The time with which the leader stamps Raft entries.
    time: Arc<MembersTime>,
    /// The metrics in which the leader records commit latency and refusals by the rate limit.
    metrics: Arc<NodeMetrics>,
    /// Verifies that a batch was signed by an unsealed member.
    signatures: Arc<BatchSignatures>,
    /// Assigns cluster time to the Raft entries that this node proposes as the leader.
    stamps: StampClock,
    /// The rate limit for batches and hash points that have no signature.
    unsigned_limit: RateLimit,
}

impl BatchAdmission {
    #[must_use]
    pub(crate) fn new(
        quorum: QuorumComparer,
        state: StateDb,
        lifecycle: Arc<SealLifecycle>,
        reports: Arc<MemberReports>,
        time: Arc<MembersTime>,
        metrics: Arc<NodeMetrics>,
        signatures: Arc<BatchSignatures>,
    ) -> Self {
        Self {
            raft: quorum.raft.clone(),
            state,
            lifecycle,
            quorum,
            reports,
            time,
            metrics,
            signatures,
            stamps: StampClock::default(),
            unsigned_limit: RateLimit::new(UNSIGNED_PER_SECOND, Instant::now()),
        }
    }

    /// Checks a batch that the member `from` sent, and proposes it. `signature` is either empty or
    /// an unsealed member's.
    pub async fn check_and_propose(
        &self,
        from: NodeId,
        batch: Bytes,
        signature: Bytes,
    ) -> AdmissionOutcome {
        if batch.len() > limits::BATCH_BYTES_MAX {
            return AdmissionOutcome::Refused;
        }
        // Decode only the header. Protobuf skips the batch's other fields.
        let claimed = BatchHeader::decode(batch.clone()).map(|header| header.node_id);
        if claimed != Ok(from.value()) {
            tracing::warn!(%from, "refused a batch that is malformed or names another node");
            return AdmissionOutcome::Refused;
        }
        if let Err(refused) = self.check_batch(from, &batch, &signature) {
            return refused;
        }
        let is_doubtful = !signature.is_empty() && !self.lifecycle.verification().is_complete();
        let batch = store::command::Body::Batch(batch.into());
        let admitted = self.propose(batch, signature.into()).await;
        if let AdmissionOutcome::Applied { index, .. } = &admitted {
            self.raft.notify_when_committed(from, *index);
        }
        match admitted {
            // Boxed because the future is large, and rarely needed.
            AdmissionOutcome::Applied { .. }
                if is_doubtful && !Box::pin(self.is_confirmed_by_majority()).await =>
            {
                AdmissionOutcome::Unknown
            }
            admitted => admitted,
        }
    }

    /// Whether a majority has reached the same verdicts as this node so far. Commits a hash point
    /// and compares the state hashes there.
    async fn is_confirmed_by_majority(&self) -> bool {
        let (node_id, nonce) = (self.quorum.node.value(), entropy::random_u64());
        let point = store::command::Body::HashPoint(store::HashPoint { node_id, nonce });
        match self.propose(point, Vec::new()).await {
            AdmissionOutcome::Applied { index, .. } => {
                self.quorum.compare(index).await == StateComparison::Agrees
            }
            _ => false,
        }
    }

    /// Returns the comparer that checks this node's state against the other voters.
    pub(crate) fn quorum(&self) -> &QuorumComparer {
        &self.quorum
    }

    /// Proposes a hash point on behalf of `node`, within the rate limit for unsigned entries.
    pub async fn propose_hash_point(&self, node: NodeId, nonce: u64) -> AdmissionOutcome {
        if !self.take_unsigned_permit() {
            return AdmissionOutcome::NoQuorum;
        }
        let point = store::HashPoint { node_id: node.value(), nonce };
        self.propose(store::command::Body::HashPoint(point), Vec::new()).await
    }

    /// Returns the current cluster time while this node leads: the stamp that a new entry would
    /// get. Reads of metadata use it, because they append no entry.
    pub fn cluster_time(&self) -> UnixMillis {
        let applied = strongroom_state::cluster_time(&self.state.latest()).unwrap_or_default();
        self.stamps.peek(Instant::now(), applied, self.present(applied)).max(applied)
    }

    /// Returns the time that stamps follow. Until a new cluster has heard a majority's clocks, it
    /// has none, and must not take this node's.
    fn present(&self, applied: UnixMillis) -> UnixMillis {
        let time = self.time.read();
        if applied.0 == 0 { time.median.unwrap_or_default() } else { time.present }
    }

    /// Decides whether the leader may propose a batch. If unsealed it needs a valid signature; if
    /// sealed it accepts only unsigned ceremony batches.
    fn check_batch(
        &self,
        from: NodeId,
        batch: &Bytes,
        signature: &Bytes,
    ) -> Result<(), AdmissionOutcome> {
        match (signature.is_empty(), self.lifecycle.secrets()) {
            // The other members trust a leader's verdicts, so it accepts no signed batch until its
            // state is compared with theirs.
            (false, Some(_)) if !self.lifecycle.verification().is_compared() => {
                Err(AdmissionOutcome::Sealed)
            }
            (false, Some(secrets)) => {
                let public_key = secrets.cluster.batch_public_key;
                if self.signatures.verify_for_admission(public_key, batch, signature) {
                    return Ok(());
                }
                tracing::warn!(%from, "refused a batch whose signature is wrong");
                Err(AdmissionOutcome::Refused)
            }
            (false, None) => Err(AdmissionOutcome::Sealed),
            (true, Some(_)) => {
                tracing::debug!(%from, "refused an unsigned batch: this leader is unsealed");
                Err(AdmissionOutcome::Refused)
            }
            (true, None) if !self.take_unsigned_permit() => Err(AdmissionOutcome::NoQuorum),
            (true, None) => match check_unsigned(batch, &self.state.latest()) {
                Ok(Ok(())) => Ok(()),
                Ok(Err(problem)) => {
                    tracing::warn!(%from, %problem, "refused an unsigned batch");
                    Err(AdmissionOutcome::Refused)
                }
                Err(error) => {
                    tracing::error!(%error, "can't verify an unsigned batch");
                    Err(AdmissionOutcome::NoQuorum)
                }
            },
        }
    }

    /// Takes one permit from the rate limit for unsigned batches and hash points. Returns false if
    /// none is left.
    fn take_unsigned_permit(&self) -> bool {
        let within = self.unsigned_limit.take(Instant::now());
        if !within {
            self.metrics.count_limit_hit(NodeLimit::UnprovenEntries);
        }
        within
    }

    /// Stamps a command with cluster time, proposes it to Raft, and waits until it is applied.
    async fn propose(&self, body: store::command::Body, signature: Vec<u8>) -> AdmissionOutcome {
        let applied = strongroom_state::cluster_time(&self.state.latest());
        let Ok(applied) = applied else { return AdmissionOutcome::NoQuorum };
        let stamp = self.stamps.stamp(Instant::now(), applied, self.present(applied));
        let body = Some(body);
        let (format, stamp_ms) = (COMMAND_FORMAT, stamp.0);
        let command = store::Command { format, stamp_ms, body, signature };
        match self.raft.propose(Bytes::from(command.encode_to_vec())).await {
            Ok(proposed) => {
                self.metrics.commit_seconds.observe(proposed.commit_latency.as_secs_f64());
                AdmissionOutcome::Applied { index: proposed.index, outcome: proposed.outcome }
            }
            Err(ProposeError::NotLeader { leader }) => AdmissionOutcome::NotLeader { leader },
            Err(ProposeError::NoQuorum) => AdmissionOutcome::NoQuorum,
            Err(ProposeError::TooLarge { .. }) => AdmissionOutcome::Refused,
            Err(_) => AdmissionOutcome::Unknown,
        }
    }
}
