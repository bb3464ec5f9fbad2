//! Seals, and the reports by which the nodes learn of them. This is a model of the daemon: a sealed
//! leader takes no write and hands over, and a node that hears of its removal seals itself.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use strongroom_base::NodeId;
use strongroom_raft::{RaftNode, RaftRole, confirms_removal};
use strongroom_wire::peer::{ReportRequest, node_client::NodeClient};
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);

pub(crate) type SharedSeals = Arc<Mutex<Seals>>;

/// A restart changes no seal: other nodes unseal themselves, and these were sealed on purpose.
#[derive(Default)]
pub(crate) struct Seals {
    /// The nodes that need shares.
    pub(crate) sealed: BTreeSet<u64>,
    /// The nodes that were told of their removal. Nothing unseals them again.
    pub(crate) removed: BTreeSet<u64>,
}

impl Seals {
    pub(crate) fn is_unsealed(&self, node: u64) -> bool {
        !self.sealed.contains(&node) && !self.removed.contains(&node)
    }
}

/// What one node knows of its own seal, and of the others'.
#[derive(Clone)]
pub(crate) struct SealReports {
    node: NodeId,
    seals: SharedSeals,
    /// When each peer last responded, and whether it was unsealed.
    latest: Arc<Mutex<BTreeMap<NodeId, (Instant, bool)>>>,
}

impl SealReports {
    pub(crate) fn new(node: NodeId, seals: SharedSeals) -> Self {
        Self { node, seals, latest: Arc::default() }
    }

    /// Returns whether `node` is unsealed, or `None` if it has not reported recently.
    pub(crate) fn is_unsealed(&self, node: NodeId) -> Option<bool> {
        if node == self.node {
            return Some(self.seals.lock().is_unsealed(node.value()));
        }
        let (received_at, is_unsealed) = *self.latest.lock().get(&node)?;
        (received_at.elapsed() < REPORT_AGE_MAX).then_some(is_unsealed)
    }

    /// Asks the peers for reports, which also keeps the connections open.
    pub(crate) async fn poll_peers(self, raft: RaftNode) {
        loop {
            let polls = raft.peers().nodes().into_iter().map(|peer| self.poll(&raft, peer));
            let polls = timeout(POLL_INTERVAL, futures::future::join_all(polls));
            drop(tokio::join!(polls, sleep(POLL_INTERVAL)));
        }
    }

    async fn poll(&self, raft: &RaftNode, peer: NodeId) {
        let Some(channel) = raft.peers().channel(peer) else { return };
        // Nobody serves this call here. It is unimplemented if the peer's guard has admitted it.
        let refusal = NodeClient::new(channel).report(ReportRequest::default()).await.unwrap_err();
        let mut seals = self.seals.lock();
        if refusal.code() == Code::Unimplemented {
            self.latest.lock().insert(peer, (Instant::now(), seals.is_unsealed(peer.value())));
        } else if confirms_removal(&refusal) && seals.removed.insert(self.node.value()) {
            println!("node {} hears from node {peer} that it was removed", self.node);
        }
    }

    /// Hands over to an unsealed voter whenever this node leads and is sealed.
    pub(crate) async fn hand_over_while_sealed(self, raft: RaftNode) {
        loop {
            sleep(Duration::from_millis(250)).await;
            let status = raft.status();
            if status.role != RaftRole::Leader || self.is_unsealed(self.node) == Some(true) {
                continue;
            }
            let successor = status
                .members
                .iter()
                .filter(|member| member.voter && self.is_unsealed(member.member.node) == Some(true))
                .max_by_key(|member| member.matched);
            if let Some(successor) = successor
                && raft.transfer_leader(successor.member.node).await.is_err()
            {
                sleep(Duration::from_secs(2)).await;
            }
        }
    }
}
