//! The final checks, after all faults are healed and the callers have stopped.
//!
//! They record in the history: the members, the state hashes, the decryption of every blob on every
//! node before and after a power cut, the list of keys, keys whose imported material is restored,
//! keys that are deleted or rotated when a hundred days have passed, the audit archive and feed,
//! and the whole audit log. Then a backup is restored.

use std::{
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Context as _;
use data_encoding::HEXLOWER;
use strongroom_jepsen::value::EdnValue;
use tokio::task::JoinSet;

use crate::{
    calls::IssuedCiphertext,
    monitor,
    scribe::{RecordedCallError, RecordingClient},
    stand::{EndpointClients, TestBench},
    workloads::{backup, deletion, import, members, retention, scheduled_work, unsealer},
};

/// The names of the sweeps, each of which decrypts all blobs, as the history records them.
pub(crate) const SWEEPS: [&str; 2] = ["end", "restart"];
/// Simultaneous calls of a sweep on one node.
const TOGETHER: usize = 8;
/// How long a call is retried while a node cannot serve it yet.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_mins(1);
/// How many days all clocks are set forward, which is beyond every scheduled date.
pub(crate) const PASSED_DAYS: u32 = 100;
/// Pause between two attempts.
const AGAIN_MS: RangeInclusive<u64> = 100..=300;

/// Runs the final checks.
///
/// # Errors
///
/// Fails if the cluster does not recover. The history contains everything recorded until then.
pub(crate) async fn run_final_checks(stand: &Arc<TestBench>) -> anyhow::Result<()> {
    stand.revive_all().await?;
    let mut scribe = stand.history.new_client();
    members::list(stand).await?;
    let (place, keys) = (stand.active_endpoints()[0], stand.switched_keys.lock().clone());
    for key in &keys {
        let enable = async |scribe: &mut RecordingClient| {
            scribe.set_enabled(&place.administrator, key, true).await
        };
        retry_until_ok(&mut scribe, enable).await?;
    }
    record_state_hashes(stand).await?;
    sweep(stand, SWEEPS[0]).await?;
    stand.cluster.kill_all()?;
    stand.revive_all().await?;
    sweep(stand, SWEEPS[1]).await?;
    record_state_hashes(stand).await?;
    for place in stand.active_endpoints() {
        let list = async |scribe: &mut RecordingClient| scribe.list_keys(&place.auditor).await;
        retry_until_ok(&mut scribe, list).await?;
    }
    import::restore(stand).await;
    if let_time_pass(stand).await? {
        scheduled_work::run_final_checks(stand).await?;
        deletion::run_final_checks(stand).await?;
    }
    unsealer::run_final_checks(stand).await?;
    retention::run_final_checks(stand).await?;
    // The audit log comes last, because it must contain all calls before.
    for node in stand.nodes() {
        let place = stand.clients_of(node.id);
        let read = async |scribe: &mut RecordingClient| scribe.read_audit(&place.auditor).await;
        retry_until_ok(&mut scribe, read).await?;
        monitor::record_hashes(stand, &node).await;
    }
    backup::restore(stand).await
}

/// Sets the clocks of all members forward by a hundred days, if this makes anything due.
/// Returns whether it did.
///
/// # Errors
///
/// When the cluster does not recover.
async fn let_time_pass(stand: &TestBench) -> anyhow::Result<bool> {
    let waits =
        !stand.deletion_candidates.lock().is_empty() || !stand.auto_rotating_keys.lock().is_empty();
    // The clocks of the nodes can be set only in runs with faults of clocks.
    if !waits || !stand.machines.have_clocks() {
        return Ok(false);
    }
    advance_clocks(stand, PASSED_DAYS, 0).await?;
    Ok(true)
}

/// Sets all clocks to this many days and seconds ahead of the correct time.
///
/// # Errors
///
/// When the cluster does not recover.
pub(crate) async fn advance_clocks(
    stand: &TestBench,
    days: u32,
    seconds: i64,
) -> anyhow::Result<()> {
    let passed = EdnValue::map([("days", i64::from(days).into())]);
    stand.history.recorder.note("cluster", "time-passed", passed);
    for id in stand.ids() {
        stand.machines.set_clock_offset(id, i64::from(days) * 86_400 + seconds)?;
    }
    stand.cluster.kill_all()?;
    stand.revive_all().await?;
    stand.cluster.accept_time().await
}

/// Retries a call until it succeeds.
///
/// # Errors
///
/// Fails if it has not succeeded within [`RETRY_TIMEOUT`].
pub(crate) async fn retry_until_ok<T>(
    scribe: &mut RecordingClient,
    mut call: impl AsyncFnMut(&mut RecordingClient) -> Result<T, RecordedCallError>,
) -> anyhow::Result<T> {
    let began = Instant::now();
    loop {
        match call(scribe).await {
            Ok(value) => return Ok(value),
            Err(failed) if began.elapsed() > RETRY_TIMEOUT => {
                anyhow::bail!("a final call failed: {failed:?}")
            }
            Err(_) => scribe.pause(AGAIN_MS).await,
        }
    }
}

/// Records the state hash of every node at the same index.
async fn record_state_hashes(stand: &TestBench) -> anyhow::Result<()> {
    let mut calls: Vec<_> = stand
        .ids()
        .into_iter()
        .map(|id| (id, stand.history.invoke_alone("state-hash", id)))
        .collect();
    let (index, hashes) = stand.cluster.state_hashes().await?;
    for (node, hash) in hashes {
        let position = calls.iter().position(|(id, _)| *id == node).context("a node of the run")?;
        let hash = HEXLOWER.encode(&hash);
        let (_, call) = calls.swap_remove(position);
        call.ok(EdnValue::map([("index", index.into()), ("hash", hash.into())]));
    }
    Ok(())
}

/// Decrypts every blob on every node.
async fn sweep(stand: &Arc<TestBench>, name: &'static str) -> anyhow::Result<()> {
    let blobs = Arc::new(stand.blobs.lock().clone());
    let mut callers = JoinSet::new();
    for node in stand.nodes() {
        let next = Arc::new(AtomicUsize::new(0));
        for _ in 0..TOGETHER {
            let (blobs, next) = (Arc::clone(&blobs), Arc::clone(&next));
            let (scribe, place) = (stand.history.new_client(), stand.clients_of(node.id).clone());
            callers.spawn(async move {
                let mut scribe = scribe;
                while let Some(blob) = blobs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    decrypt(&mut scribe, &place, blob, name).await;
                }
            });
        }
    }
    while let Some(ended) = callers.join_next().await {
        ended.context("a caller of a sweep panicked")?;
    }
    Ok(())
}

/// Retries a decryption until the response concerns the blob itself, rather than the node's
/// availability. The checkers report a lost blob.
async fn decrypt(
    scribe: &mut RecordingClient,
    place: &EndpointClients,
    blob: &IssuedCiphertext,
    sweep: &str,
) {
    let began = Instant::now();
    while let Err(failed) = scribe.sweep(&place.user, blob, sweep).await {
        if failed.reason == "KEY_DISABLED" {
            // A change with an unknown outcome has disabled the key.
            let _asked_again = scribe.set_enabled(&place.administrator, &blob.key, true).await;
        } else if !failed.is_node_unavailable() && failed.reason != "OVERLOADED" {
            return;
        }
        if began.elapsed() > RETRY_TIMEOUT {
            return;
        }
        scribe.pause(AGAIN_MS).await;
    }
}
