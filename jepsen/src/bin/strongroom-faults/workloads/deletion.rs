//! The deletion workload: repeatedly schedules and cancels the deletion of keys. Clocks may jump by
//! a month meanwhile, but no key may be deleted. At the end, the clocks of all members are set
//! forward by a hundred days. The deletions are announced then, and happen after one more day.

use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rand::RngExt as _;
use strongroom_jepsen::value::EdnValue;
use tokio::{task::JoinSet, time::Instant};

use crate::{
    calls::IssuedCiphertext,
    finale::{PASSED_DAYS, advance_clocks},
    scribe::{RecordedCallError, RecordingClient},
    stand::{EndpointClients, TestBench},
};

/// Maximum number of changes for one key.
const ROUNDS: usize = 5;
/// Days after which an announced deletion is due: one more day.
const ANNOUNCED_DAYS: u32 = PASSED_DAYS + 1;
/// Additional seconds. The last day begins at most a minute after the announcement, and a
/// deletion that is an hour late is announced again.
const BEYOND_SECONDS: i64 = 600;
/// After each step, everything that is due is done within this time.
const PATIENCE: Duration = Duration::from_mins(1);

/// A key of the deletion workload, and whether its deletion is known to be scheduled.
#[derive(Clone)]
pub(crate) struct DeletionCandidate {
    blob: IssuedCiphertext,
    is_scheduled: bool,
}

pub(super) fn start(stand: &Arc<TestBench>, callers: &mut JoinSet<()>) {
    for place in &stand.endpoints {
        callers.spawn(toggle_deletions(Arc::clone(stand), place.clone()));
    }
}

async fn toggle_deletions(stand: Arc<TestBench>, own: EndpointClients) {
    let mut scribe = stand.history.new_client();
    while stand.should_continue_at(&own).await {
        let decided = decide(&stand, &own, &mut scribe).await;
        // If an outcome is unknown, so is the future of the key: it is not used any further.
        if let Some(doomed) = scribe.pause_after(decided, 0..=200).await {
            stand.deletion_candidates.lock().push(doomed);
        }
    }
}

/// Creates a key, and schedules and cancels its deletion on random nodes.
async fn decide(
    stand: &TestBench,
    own: &EndpointClients,
    scribe: &mut RecordingClient,
) -> Result<DeletionCandidate, RecordedCallError> {
    let token = format!("doomed-{}", scribe.random.random::<u64>());
    let key = scribe.create_key(&own.administrator, &token).await?;
    let blob = scribe.encrypt_with_deletable_key(&own.user, &key).await?;
    let mut is_scheduled = false;
    for _ in 0..scribe.random.random_range(1..=ROUNDS) {
        let place = stand.random_endpoint(scribe).clone();
        if is_scheduled {
            scribe.cancel_deletion(&place.administrator, &key).await?;
        } else {
            scribe.schedule_deletion(&place.administrator, &key).await?;
        }
        is_scheduled = !is_scheduled;
        scribe.pause(0..=300).await;
        let auditor = stand.random_endpoint(scribe).auditor.clone();
        scribe.find_key(&auditor, &key).await?;
    }
    Ok(DeletionCandidate { blob, is_scheduled })
}

/// Records which keys still exist after every deletion date has passed.
///
/// # Errors
///
/// Fails if the cluster does not recover.
pub(crate) async fn run_final_checks(stand: &TestBench) -> anyhow::Result<()> {
    let doomed = stand.deletion_candidates.lock().clone();
    if doomed.is_empty() {
        return Ok(());
    }
    let waited = EdnValue::map([("keys", i64::try_from(doomed.len())?.into())]);
    let mut scribe = stand.history.new_client();
    let until = Instant::now() + PATIENCE;
    for DeletionCandidate { blob, .. } in doomed.iter().filter(|doomed| doomed.is_scheduled) {
        let place = stand.random_endpoint(&mut scribe).clone();
        until_announced(&mut scribe, &place, &blob.key, until).await;
    }
    advance_clocks(stand, ANNOUNCED_DAYS, BEYOND_SECONDS).await?;
    let until = Instant::now() + PATIENCE;
    for DeletionCandidate { blob, is_scheduled } in doomed {
        let place = stand.random_endpoint(&mut scribe).clone();
        if is_scheduled {
            until_gone(&mut scribe, &place, &blob.key, until).await;
            continue;
        }
        while let Err(failed) = scribe.decrypt_with_deletable_key(&place.user, &blob).await {
            if Instant::now() > until || failed.reason == "KEY_NOT_FOUND" {
                break;
            }
            if failed.reason == "KEY_DISABLED" {
                // A key is disabled after its deletion was cancelled.
                let _asked_again = scribe.set_enabled(&place.administrator, &blob.key, true).await;
            }
            scribe.pause(50..=150).await;
        }
    }
    stand.history.recorder.note("cluster", "waited-for-deletions", waited);
    Ok(())
}

/// Waits until the deletion of a key is announced, which moves its date by a day.
async fn until_announced(
    scribe: &mut RecordingClient,
    place: &EndpointClients,
    key: &str,
    until: Instant,
) {
    let right = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let passed = right + Duration::from_secs(u64::from(PASSED_DAYS) * 86_400);
    loop {
        match scribe.find_key(&place.auditor, key).await {
            Ok(date) if u128::from(date) > passed.as_millis() => return,
            // Deleted too early: the checker reports it.
            Err(failed) if failed.reason == "KEY_NOT_FOUND" => return,
            _ if Instant::now() > until => return,
            _ => scribe.pause(100..=300).await,
        }
    }
}

/// Waits until a key is deleted or the time is over.
async fn until_gone(
    scribe: &mut RecordingClient,
    place: &EndpointClients,
    key: &str,
    until: Instant,
) {
    loop {
        match scribe.find_key(&place.auditor, key).await {
            Err(failed) if failed.reason == "KEY_NOT_FOUND" => return,
            _ if Instant::now() > until => return,
            _ => scribe.pause(100..=300).await,
        }
    }
}
