//! Observes each node during the run, and records roles, seal states, audit logs and state
//! hashes.

use std::{sync::Arc, time::Duration};

use strongroom_jepsen::value::EdnValue;
use strongroom_testkit::{Node, Status};
use tokio::task::JoinSet;

use crate::stand::TestBench;

/// The interval between two polls of a node.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of polls between two recordings of a node's audit root and state hash.
const POLLS_PER_HASH_RECORD: u64 = 20;

/// Starts one monitoring task for each node. The tasks run until they are aborted.
pub(crate) fn start(stand: &Arc<TestBench>) -> JoinSet<()> {
    let mut monitors = JoinSet::new();
    for node in stand.cluster.nodes() {
        monitors.spawn(watch(Arc::clone(stand), Arc::clone(node)));
    }
    monitors
}

async fn watch(stand: Arc<TestBench>, node: Arc<Node>) {
    if !stand.roster.ids().contains(&node.id) {
        until_started(&node).await;
    }
    let mut before = None;
    for look in 0..=u64::MAX {
        let seen = note(node.id, node.status().await.ok().as_ref());
        if before.as_ref() != Some(&seen) {
            stand.history.recorder.note("monitor", "node", seen.clone());
            before = Some(seen);
        }
        if look % POLLS_PER_HASH_RECORD == 0 {
            record_hashes(&stand, &node).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until a node that can join the cluster was started for the first time.
async fn until_started(node: &Node) {
    while !node.log_path().exists() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn note(node: u64, status: Option<&Status>) -> EdnValue {
    match status {
        Some(status) => EdnValue::map([
            ("node", node.into()),
            ("role", EdnValue::keyword(&status.raft.role)),
            ("term", status.raft.term.into()),
            ("state", EdnValue::keyword(&status.seal.state)),
        ]),
        None => EdnValue::map([("node", node.into()), ("state", EdnValue::keyword("down"))]),
    }
}

/// Records size and root of the node's audit log, and its newest state hash.
pub(crate) async fn record_hashes(stand: &TestBench, node: &Node) {
    let root = stand.history.invoke_alone("audit-root", node.id);
    match node.status().await {
        Ok(Status { audit, .. }) if !audit.root.is_empty() => {
            root.ok(EdnValue::map([("size", audit.size.into()), ("root", audit.root.into())]));
        }
        _ => root.fail("NO_ANSWER"),
    }
    let hash = stand.history.invoke_alone("state-hash", node.id);
    match node.status().await.map(|status| status.state_hash) {
        Ok(Some(view)) if !view.hash.is_empty() => {
            hash.ok(EdnValue::map([("index", view.index.into()), ("hash", view.hash.into())]));
        }
        _ => hash.fail("NO_ANSWER"),
    }
}
