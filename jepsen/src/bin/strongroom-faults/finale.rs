//! The final checks, when all faults are healed and the callers have ended. They record in the
//! history: the members, state hashes, every blob on every node before and after a power cut, the
//! list of keys, keys whose imported material is restored, keys that are deleted or rotated when
//! a hundred days have passed, archive and feed, and the whole audit log. Then a backup
//! is restored.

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
use strongroom_jepsen::value::Value;
use tokio::task::JoinSet;

use crate::{
    calls::Blob,
    monitor,
    scribe::{Failed, Scribe},
    stand::{Place, Stand},
    workloads::{backup, deletion, import, members, retention, scheduled_work, unsealer},
};

/// Names of the sweeps over all blobs, as in the history.
pub(crate) const SWEEPS: [&str; 2] = ["end", "restart"];
/// Simultaneous calls of a sweep on one node.
const TOGETHER: usize = 8;
/// How long a call is repeated that a node cannot answer yet.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// How far the clocks of all members are set forward: beyond every date.
pub(crate) const PASSED_DAYS: u32 = 100;
/// Pause between two attempts.
const AGAIN_MS: RangeInclusive<u64> = 100..=300;

/// Does the final checks.
///
/// # Errors
///
/// When the cluster does not recover. The history has everything recorded until then.
pub(crate) async fn look(stand: &Arc<Stand>) -> anyhow::Result<()> {
    stand.revive_all().await?;
    let mut scribe = stand.book.scribe();
    members::list(stand).await?;
    let (place, keys) = (stand.open_places()[0], stand.switched_keys.lock().clone());
    for key in &keys {
        let enable =
            async |scribe: &mut Scribe| scribe.set_enabled(&place.administrator, key, true).await;
        repeated(&mut scribe, enable).await?;
    }
    tell_hashes(stand).await?;
    sweep(stand, SWEEPS[0]).await?;
    stand.cluster.kill_all()?;
    stand.revive_all().await?;
    sweep(stand, SWEEPS[1]).await?;
    tell_hashes(stand).await?;
    for place in stand.open_places() {
        let list = async |scribe: &mut Scribe| scribe.list_keys(&place.auditor).await;
        repeated(&mut scribe, list).await?;
    }
    import::restore(stand).await;
    if let_time_pass(stand).await? {
        scheduled_work::look(stand).await?;
        deletion::look(stand).await?;
    }
    unsealer::look(stand).await?;
    retention::look(stand).await?;
    // The audit log comes last, because it must contain all calls before.
    for node in stand.nodes() {
        let place = stand.place_of(node.id);
        let read = async |scribe: &mut Scribe| scribe.read_audit(&place.auditor).await;
        repeated(&mut scribe, read).await?;
        monitor::tell(stand, &node).await;
    }
    backup::restore(stand).await
}

/// Sets the clocks of all members forward by a hundred days, if this makes anything due.
/// Returns whether it did.
///
/// # Errors
///
/// When the cluster does not recover.
async fn let_time_pass(stand: &Stand) -> anyhow::Result<bool> {
    let waits = !stand.doomed.lock().is_empty() || !stand.turning.lock().is_empty();
    // The clocks of the nodes can be set only in runs with faults of clocks.
    if !waits || !stand.machines.have_clocks() {
        return Ok(false);
    }
    put_forward(stand, PASSED_DAYS, 0).await?;
    Ok(true)
}

/// Sets all clocks to this many days and seconds ahead of the correct time.
///
/// # Errors
///
/// When the cluster does not recover.
pub(crate) async fn put_forward(stand: &Stand, days: u32, seconds: i64) -> anyhow::Result<()> {
    let passed = Value::map([("days", i64::from(days).into())]);
    stand.book.recorder.note("cluster", "time-passed", passed);
    for id in stand.ids() {
        stand.machines.jump(id, i64::from(days) * 86_400 + seconds)?;
    }
    // The next leader follows the new clocks immediately.
    stand.cluster.kill_all()?;
    stand.revive_all().await
}

/// Repeats a call until it succeeds.
///
/// # Errors
///
/// When it has not succeeded within [`PATIENCE`].
pub(crate) async fn repeated<T>(
    scribe: &mut Scribe,
    mut call: impl AsyncFnMut(&mut Scribe) -> Result<T, Failed>,
) -> anyhow::Result<T> {
    let began = Instant::now();
    loop {
        match call(scribe).await {
            Ok(value) => return Ok(value),
            Err(failed) if began.elapsed() > PATIENCE => {
                anyhow::bail!("a final call failed: {failed:?}")
            }
            Err(_) => scribe.pause(AGAIN_MS).await,
        }
    }
}

/// Records the state hash of every node at the same index.
async fn tell_hashes(stand: &Stand) -> anyhow::Result<()> {
    let mut calls: Vec<_> =
        stand.ids().into_iter().map(|id| (id, stand.book.invoke_alone("state-hash", id))).collect();
    let (index, hashes) = stand.cluster.hashes().await?;
    for (node, hash) in hashes {
        let position = calls.iter().position(|(id, _)| *id == node).context("a node of the run")?;
        let hash = HEXLOWER.encode(&hash);
        let (_, call) = calls.swap_remove(position);
        call.ok(Value::map([("index", index.into()), ("hash", hash.into())]));
    }
    Ok(())
}

/// Decrypts every blob on every node.
async fn sweep(stand: &Arc<Stand>, name: &'static str) -> anyhow::Result<()> {
    let blobs = Arc::new(stand.blobs.lock().clone());
    let mut callers = JoinSet::new();
    for node in stand.nodes() {
        let next = Arc::new(AtomicUsize::new(0));
        for _ in 0..TOGETHER {
            let (blobs, next) = (Arc::clone(&blobs), Arc::clone(&next));
            let (scribe, place) = (stand.book.scribe(), stand.place_of(node.id).clone());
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

/// Repeats the call until the answer is about the blob itself. The checkers report a lost blob.
async fn decrypt(scribe: &mut Scribe, place: &Place, blob: &Blob, sweep: &str) {
    let began = Instant::now();
    while let Err(failed) = scribe.sweep(&place.user, blob, sweep).await {
        if failed.reason == "KEY_DISABLED" {
            // A change with an unknown outcome has disabled the key.
            let _asked_again = scribe.set_enabled(&place.administrator, &blob.key, true).await;
        } else if !failed.is_of_the_node() && failed.reason != "OVERLOADED" {
            return;
        }
        if began.elapsed() > PATIENCE {
            return;
        }
        scribe.pause(AGAIN_MS).await;
    }
}
