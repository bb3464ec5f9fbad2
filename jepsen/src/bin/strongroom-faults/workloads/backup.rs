//! The backup workload: creates and verifies backups on random members while other callers work. At
//! the end, one backup is restored into new nodes, which must have everything from before it.

use std::{
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Context as _;
use futures::future::try_join_all;
use strongroom_testkit::{Caller, Cluster, TestIdentity, TestTenant};
use strongroom_wire::v1::EnableKeyRequest;
use tokio::task::JoinSet;

use crate::{
    calls::IssuedCiphertext,
    finale::retry_until_ok,
    scribe::RecordingClient,
    stand::{STOP, TestBench},
};

/// Pause between two backups, in milliseconds.
const CREATE_MS: RangeInclusive<u64> = 3_000..=9_000;
/// Deadline for a whole backup or restore.
const WHOLE: Duration = Duration::from_mins(1);
/// Pause between two attempts, in milliseconds.
const AGAIN_MS: RangeInclusive<u64> = 100..=300;
/// How long a call to the restored cluster is retried.
const PATIENCE: Duration = Duration::from_mins(1);
/// Simultaneous calls to each restored node.
const TOGETHER: usize = 8;
/// The nodes of the restored cluster have higher ids in the history than those of the run.
const RESTORED: u64 = 100;

pub(super) fn start(stand: &Arc<TestBench>, callers: &mut JoinSet<()>) {
    callers.spawn(create(Arc::clone(stand)));
}

async fn create(stand: Arc<TestBench>) {
    let mut scribe = stand.history.new_client();
    let mut number = 0;
    while stand.should_continue() {
        number += 1;
        let path = stand.cluster.folder().join(format!("backup-{number}"));
        let administrator = stand.random_member(&mut scribe).administrator.clone();
        let caller = administrator.with_deadline(WHOLE);
        let created = scribe.create_backup(&caller, path).await;
        if let Some(file) = scribe.pause_after(created, CREATE_MS).await {
            scribe.verify_backup(&file).await;
            stand.backups.lock().push(file);
        }
    }
}

/// Stops the cluster, restores one of its backups into new nodes, and reads everything there. The
/// seed chooses the number of nodes, and the backup among the newer half, which has more in it.
///
/// # Errors
///
/// When a node does not stop or start.
pub(crate) async fn restore(stand: &TestBench) -> anyhow::Result<()> {
    let files = stand.backups.lock().clone();
    let seed = usize::try_from(stand.history.seed)?;
    let newer = &files[files.len() / 2..];
    let Some(file) = newer.get(seed % newer.len().max(1)) else { return Ok(()) };
    let (ceremony, tenant) = (stand.cluster.init_secrets(), stand.cluster.tenant().await?);
    try_join_all(stand.cluster.running().iter().map(|node| node.stop(STOP))).await?;
    let nodes = if seed.is_multiple_of(2) { 3 } else { 1 };
    println!("  one of {} backups is restored into {nodes} nodes", files.len());
    let mut builder = Cluster::builder("restored").succeeding(&stand.cluster);
    if let Some(folder) = &stand.audit_folder {
        builder = super::retention::allow(builder, folder.path());
    }
    let cluster = builder.nodes(nodes).start().await?;
    let mut scribe = stand.history.new_client();
    let operator = named(cluster.node(1).caller_as(TestIdentity::Operator)?).with_deadline(WHOLE);
    if let Err(failed) = scribe.restore_backup(&operator, file).await {
        anyhow::bail!("a backup was not restored: {failed:?}");
    }
    cluster.remember_init_secrets(ceremony);
    cluster.unseal_all().await.context("the shares of the backup's time")?;
    let auditor = named(cluster.node(1).caller().with_token(&tenant.auditor));
    let audit = async |scribe: &mut RecordingClient| scribe.audit_restored(&auditor).await;
    retry_until_ok(&mut scribe, audit).await?;
    let list = async |scribe: &mut RecordingClient| scribe.list_restored(&auditor).await;
    retry_until_ok(&mut scribe, list).await?;
    sweep(stand, &cluster, &tenant).await?;
    cluster.require_equal_hashes().await?;
    cluster.finish().await
}

/// The same caller with the id that its node has in the history.
fn named(mut caller: Caller) -> Caller {
    caller.node += RESTORED;
    caller
}

/// Decrypts every blob on one of the restored nodes, including the blobs that are newer than the
/// backup.
pub(crate) async fn sweep(
    stand: &TestBench,
    cluster: &Cluster,
    tenant: &TestTenant,
) -> anyhow::Result<()> {
    let blobs = Arc::new(stand.blobs.lock().clone());
    let next = Arc::new(AtomicUsize::new(0));
    let mut callers = JoinSet::new();
    for node in cluster.nodes() {
        let user = named(node.caller().with_token(&tenant.user));
        let administrator = node.caller().with_token(&tenant.administrator);
        for _ in 0..TOGETHER {
            let (blobs, next) = (Arc::clone(&blobs), Arc::clone(&next));
            let (user, administrator) = (user.clone(), administrator.clone());
            let mut scribe = stand.history.new_client();
            callers.spawn(async move {
                while let Some(blob) = blobs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    decrypt(&mut scribe, &user, &administrator, blob).await;
                }
            });
        }
    }
    while let Some(ended) = callers.join_next().await {
        ended.context("a caller of the restored cluster panicked")?;
    }
    Ok(())
}

/// Retries a decryption until the response concerns the blob itself, rather than the node's
/// availability.
async fn decrypt(
    scribe: &mut RecordingClient,
    user: &Caller,
    administrator: &Caller,
    blob: &IssuedCiphertext,
) {
    let began = Instant::now();
    while let Err(failed) = scribe.decrypt_restored(user, blob).await {
        if failed.reason == "KEY_DISABLED" {
            // It was disabled when the backup was created. The history has nothing to do with it.
            let request = EnableKeyRequest { key_id: blob.key.clone() };
            let _asked_again = administrator.keys().enable_key(request).await;
        } else if !failed.is_node_unavailable() && failed.reason != "OVERLOADED" {
            return;
        }
        if began.elapsed() > PATIENCE {
            return;
        }
        scribe.pause(AGAIN_MS).await;
    }
}
