//! The workload for scheduled tasks under load. Services request their keys on all nodes at the
//! same time. Many keys become due for rotation together at the end. Barrier epochs are dropped as
//! soon as nothing is encrypted under them.

use std::{
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, Instant},
};

use rand::RngExt as _;
use strongroom_jepsen::value::EdnValue;
use tokio::task::JoinSet;

use crate::{
    scribe::RecordingClient,
    stand::{EndpointClients, TestBench},
};

/// Interval at which another service begins to ask for its key. So keys are created during
/// different faults.
const NEXT_SERVICE: Duration = Duration::from_secs(6);
/// Maximum number of keys that one principal creates for services.
const SERVICES: u64 = 8;
/// Keys that become due together: enough for several transactions.
const TURNING: usize = 80;
/// Pause between two rotations of the barrier, in milliseconds.
const ROTATE_MS: RangeInclusive<u64> = 4_000..=8_000;
/// How many leaders are killed while they rotate keys that are due.
const KILLS: usize = 3;
/// After that, everything that is due is done within this time.
const PATIENCE: Duration = Duration::from_mins(1);
/// Time in which a finished task could be repeated. The leader checks every two seconds.
const AGAIN: Duration = Duration::from_secs(5);

pub(super) fn start(stand: &Arc<TestBench>, callers: &mut JoinSet<()>) {
    let began = Instant::now();
    for place in &stand.endpoints {
        callers.spawn(ask_for_keys(Arc::clone(stand), place.clone(), began));
        callers.spawn(create_auto_rotating_keys(Arc::clone(stand), place.clone()));
    }
    callers.spawn(drop_epochs(Arc::clone(stand)));
}

async fn ask_for_keys(stand: Arc<TestBench>, place: EndpointClients, began: Instant) {
    let mut scribe = stand.history.new_client();
    while stand.should_continue_at(&place).await {
        let services = 1 + began.elapsed().as_secs() / NEXT_SERVICE.as_secs();
        let newest = services.min(SERVICES) - 1;
        // Half of the calls ask for the newest service's key.
        let number =
            if scribe.random.random() { newest } else { scribe.random.random_range(0..=newest) };
        let asked = scribe.service_key(&place.user, &format!("service-{number}")).await;
        if let Some(key) = scribe.pause_after(asked, 0..=100).await {
            let made = scribe.create_ciphertext(&place.user, &key, None).await;
            let made = scribe.pause_after(made, 0..=100).await;
            stand.blobs.lock().extend(made);
        }
    }
}

async fn create_auto_rotating_keys(stand: Arc<TestBench>, own: EndpointClients) {
    let mut scribe = stand.history.new_client();
    while stand.should_continue_at(&own).await {
        if let Some(key) = to_be_counted(&stand, &mut scribe) {
            let counted = scribe.count_versions(&own.auditor, &key).await;
            scribe.pause_after(counted, 100..=400).await;
            continue;
        }
        let token = format!("turning-{}", scribe.random.random::<u64>());
        let made = scribe.create_key(&own.administrator, &token).await;
        let Some(key) = scribe.pause_after(made, 0..=50).await else { continue };
        let place = stand.random_endpoint(&mut scribe).clone();
        let enabled = scribe.enable_rotation(&place.administrator, &key).await;
        if scribe.pause_after(enabled, 0..=100).await.is_some() {
            stand.auto_rotating_keys.lock().push(key);
        }
    }
}

/// A random existing key. Usually `None` until there are enough keys.
fn to_be_counted(stand: &TestBench, scribe: &mut RecordingClient) -> Option<String> {
    let turning = stand.auto_rotating_keys.lock();
    if turning.is_empty() || (turning.len() < TURNING && scribe.random.random_ratio(3, 4)) {
        return None;
    }
    Some(turning[scribe.random.random_range(0..turning.len())].clone())
}

async fn drop_epochs(stand: Arc<TestBench>) {
    let mut scribe = stand.history.new_client();
    while stand.should_continue() {
        let place = stand.random_endpoint(&mut scribe).clone();
        let rotated = scribe.rotate_barrier(&place.administrator).await;
        scribe.pause_after(rotated, ROTATE_MS).await;
        let place = stand.random_endpoint(&mut scribe).clone();
        let dropped = scribe.drop_epoch(&place.administrator).await;
        scribe.pause_after(dropped, 0..=100).await;
    }
}

/// Kills leaders while all keys are due, waits until all are rotated, and checks whether any is
/// rotated again.
///
/// # Errors
///
/// When the cluster does not recover.
pub(crate) async fn run_final_checks(stand: &TestBench) -> anyhow::Result<()> {
    let turning = stand.auto_rotating_keys.lock().clone();
    if turning.is_empty() {
        return Ok(());
    }
    let mut scribe = stand.history.new_client();
    for _ in 0..KILLS {
        let leader = stand.cluster.leader().await?;
        scribe.pause(0..=300).await;
        leader.kill()?;
        stand.revive(&leader).await?;
    }
    for rest in [AGAIN, Duration::ZERO] {
        let until = Instant::now() + PATIENCE;
        for key in &turning {
            count_until(&mut scribe, stand, key, until).await;
        }
        tokio::time::sleep(rest).await;
    }
    let waited = EdnValue::map([("keys", i64::try_from(turning.len())?.into())]);
    stand.history.recorder.note("cluster", "waited-for-rotations", waited);
    Ok(())
}

/// Counts the versions of a key until it is rotated or the time is over.
async fn count_until(scribe: &mut RecordingClient, stand: &TestBench, key: &str, until: Instant) {
    loop {
        let place = stand.random_endpoint(scribe).clone();
        match scribe.count_versions(&place.auditor, key).await {
            Ok(versions) if versions > 1 => return,
            _ if Instant::now() > until => return,
            _ => scribe.pause(100..=300).await,
        }
    }
}
