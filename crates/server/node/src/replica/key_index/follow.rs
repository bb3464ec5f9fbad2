//! The background task of the key index. It loads the zones that no search has read yet, so that
//! searches are fast and metrics have their counts, and saves the zones that changed.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_base::limits;
use strongroom_model::ReadError;
use strongroom_storage::StorageError;

use super::{KeyIndex, KeyIndexReader, ZONES};
use crate::{core::NodeCore, monitoring::warnings::Kind, secrets::lifecycle::NodePhase};

/// A step of background loading ends after this many keys, which take some milliseconds.
const KEYS_PER_STEP: usize = 256;
/// The shortest pause after a step.
///
/// After loading whole zones, the pause is nine times as long as they took. Rereading changed keys
/// does not lengthen it: `apply` sets their pace, and the next search would have to read any
/// backlog.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The pause after a row could not be read.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The shortest interval between two saves of the zones. Each save writes at most 68 bytes for each
/// key.
const SAVE_PAUSE_MIN: Duration = Duration::from_secs(10);
/// The longest interval between two saves. Saving may take a fiftieth of the time, but a disk that
/// stalls once must not postpone it for long.
const SAVE_PAUSE_MAX: Duration = Duration::from_mins(1);

/// Keeps the key index up to date, and saves it, whenever the node is unsealed.
pub async fn run(core: Arc<NodeCore>) {
    let mut phases = core.lifecycle.watch();
    loop {
        if phases.wait_for(|phase| *phase == NodePhase::Unsealed).await.is_err() {
            return;
        }
        tokio::select! {
            () = keep_index_up_to_date(&core) => {}
            () = save_index_periodically(&core) => {}
            _ = phases.wait_for(|phase| *phase != NodePhase::Unsealed) => {}
        }
        core.replica.key_index.clear();
    }
}

/// Loads the key index in the background after the scrub, and then rereads keys as they change.
async fn keep_index_up_to_date(core: &Arc<NodeCore>) {
    core.lifecycle.verification().wait_until_scrubbed().await;
    let shared_core = Arc::clone(core);
    if tokio::task::spawn_blocking(move || load_initial_zones(&shared_core)).await.is_err() {
        return;
    }
    loop {
        let mut next = Some(0);
        while let Some(zone) = next {
            let shared_core = Arc::clone(core);
            let read =
                tokio::task::spawn_blocking(move || load_index_step(&shared_core, zone)).await;
            let pause = match read {
                Ok(Ok(step)) => {
                    next = step.next;
                    PAUSE_MIN.max(step.whole_zones * 9)
                }
                Ok(Err(error)) => {
                    tracing::warn!(%error, "can't continue the index of keys");
                    RETRY_PAUSE
                }
                Err(_) => return,
            };
            tokio::time::sleep(pause).await;
        }
        core.replica.key_index.arrival.notified().await;
    }
}

/// Loads zones without pausing, up to the work of one search page. That is enough for the saved
/// summaries of a million keys.
///
/// A search begins with the first zone and this with the last, so they share the work.
fn load_initial_zones(core: &NodeCore) {
    let mut read = 0;
    for zone in (0..ZONES).rev() {
        if read >= limits::KEYS_SCAN_MAX || core.is_draining() {
            return;
        }
        // Hold the secrets for only one zone at a time, because sealing waits for them.
        let Ok(secrets) = core.lifecycle.serving_secrets() else { return };
        match core.replica.key_index.with_current_zone(
            zone,
            &KeyIndexReader::new(core, &secrets),
            |_| (),
        ) {
            Ok(((), work)) => read += work,
            // The steps that follow try again, and report the error.
            Err(_) => return,
        }
    }
}

/// The result of one step of loading the key index in the background.
#[derive(Default)]
struct IndexLoadStep {
    /// The zone at which to continue, or `None` after the last one.
    next: Option<usize>,
    /// The time spent on zones that had to be loaded as a whole.
    whole_zones: Duration,
}

/// Brings zones up to date, starting at `zone`, until one step's work is done.
fn load_index_step(core: &NodeCore, zone: usize) -> Result<IndexLoadStep, ReadError> {
    let Ok(secrets) = core.lifecycle.serving_secrets() else { return Ok(IndexLoadStep::default()) };
    let (index, reader) = (&core.replica.key_index, KeyIndexReader::new(core, &secrets));
    let (mut step, mut read) = (IndexLoadStep::default(), 0);
    for (zone, is_loaded) in index.outdated_zones(zone) {
        let begin = Instant::now();
        read += index.with_current_zone(zone, &reader, |_| ())?.1;
        if !is_loaded {
            step.whole_zones += begin.elapsed();
        }
        if read >= KEYS_PER_STEP {
            step.next = Some(zone + 1);
            break;
        }
    }
    Ok(step)
}

/// Writes the changed zones of the key index to their files at intervals, so that a restart need
/// not decrypt every key.
async fn save_index_periodically(core: &Arc<NodeCore>) {
    let mut pause = SAVE_PAUSE_MIN;
    loop {
        tokio::time::sleep(pause).await;
        let (begin, shared_core) = (Instant::now(), Arc::clone(core));
        match tokio::task::spawn_blocking(move || save_changed_zones(&shared_core)).await {
            Ok(Ok(())) => core.monitoring.warnings.succeeded(Kind::Summaries),
            Ok(Err(error)) => {
                tracing::warn!(
                    %error,
                    "can't save summaries of keys; the first search after a start will be slower"
                );
                core.monitoring.warnings.failed(Kind::Summaries);
            }
            Err(_) => return,
        }
        pause = (begin.elapsed() * 50).clamp(SAVE_PAUSE_MIN, SAVE_PAUSE_MAX);
    }
}

/// Writes the key summaries of each changed zone to its file. Stops if the disk is low, or the node
/// is sealed or shutting down.
fn save_changed_zones(core: &NodeCore) -> Result<(), StorageError> {
    for (zone, locked_zone) in core.replica.key_index.zones.iter().enumerate() {
        if core.replica.disk.is_low() || core.is_draining() {
            break;
        }
        // Hold the secrets for only one zone at a time, because sealing waits for them.
        let Ok(secrets) = core.lifecycle.serving_secrets() else { break };
        let unsaved = locked_zone.zone.lock().take_unsaved();
        if let Some(keys) = unsaved {
            KeyIndexReader::new(core, &secrets).save(zone, &keys)?;
        }
    }
    Ok(())
}

impl KeyIndex {
    /// Returns the zones from `first` on that are not up to date, and whether each is loaded. If
    /// the index is full, zones that are not loaded are skipped.
    fn outdated_zones(&self, first: usize) -> impl Iterator<Item = (usize, bool)> {
        let loaded_count = self.loaded_key_count();
        let is_full = loaded_count + loaded_count / ZONES >= limits::KEYS_INDEXED_MAX;
        (first..ZONES).filter_map(move |number| {
            let zone = self.zones[number].zone.lock();
            let is_loaded = zone.loaded_entries().is_some();
            (zone.is_outdated() && (is_loaded || !is_full)).then_some((number, is_loaded))
        })
    }
}
