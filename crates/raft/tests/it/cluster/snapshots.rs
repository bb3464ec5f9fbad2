//! Snapshots that several callers need at once.

use tokio::time::timeout;

use super::harness::{Cluster, PATIENCE};

/// The library drops a request that comes while a snapshot is being taken. The last of
/// these callers needs an entry that the first snapshot doesn't have.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_asked_for_while_one_is_taken_covers_what_was_applied_by_then() {
    let cluster = Cluster::formed(1).await;
    for _ in 0..3 {
        let mut waiting = Vec::new();
        for _ in 0..5 {
            let wanted = cluster.create(64).await;
            let raft = cluster.raft(1).clone();
            let taken = tokio::spawn(async move { raft.snapshot_now().await });
            waiting.push((wanted, taken));
        }
        for (wanted, taken) in waiting {
            let covered = timeout(PATIENCE, taken).await.expect("a snapshot").unwrap().unwrap();
            assert!(covered >= wanted, "{covered} is before {wanted}");
        }
    }
}
