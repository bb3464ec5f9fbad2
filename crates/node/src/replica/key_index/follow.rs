//! Reads the zones that no search has read yet, so that searches are fast and metrics have their
//! counts. Saves the zones that changed.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_base::limits;
use strongroom_model::ReadError;
use strongroom_storage::StorageError;

use super::{KeyIndex, KeyReader, ZONES};
use crate::{core::Core, monitoring::warnings::Kind, seal::lifecycle::Phase};

/// A step ends after this many keys, which take some milliseconds.
const STEP: usize = 256;
/// Shortest pause after a step; it is nine times what the step took.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// Pause after a row that can't be read.
const AGAIN: Duration = Duration::from_secs(5);
/// Between two times that zones are saved. Each time writes at most 68 bytes for each key.
const SAVE_EVERY: Duration = Duration::from_secs(10);

/// Keeps the index up to date while the node is unsealed, for ever.
pub async fn run(core: Arc<Core>) {
    let mut phases = core.seal.lifecycle.watch();
    loop {
        if phases.wait_for(|phase| *phase == Phase::Unsealed).await.is_err() {
            return;
        }
        tokio::select! {
            () = follow(&core) => {}
            () = save(&core) => {}
            _ = phases.wait_for(|phase| *phase != Phase::Unsealed) => {}
        }
        core.replica.key_index.forget();
    }
}

async fn follow(core: &Arc<Core>) {
    core.seal.verification.scrubbed().await;
    let reading = Arc::clone(core);
    if tokio::task::spawn_blocking(move || read_at_once(&reading)).await.is_err() {
        return;
    }
    loop {
        let mut next = Some(0);
        while let Some(zone) = next {
            let begin = Instant::now();
            let reading = Arc::clone(core);
            let read = tokio::task::spawn_blocking(move || step(&reading, zone)).await;
            let pause = match read {
                Ok(Ok(further)) => {
                    next = further;
                    PAUSE_MIN.max(begin.elapsed() * 9)
                }
                Ok(Err(error)) => {
                    tracing::warn!(%error, "can't continue the index of keys");
                    AGAIN
                }
                Err(_) => return,
            };
            tokio::time::sleep(pause).await;
        }
        core.replica.key_index.arrival.notified().await;
    }
}

/// Does as much work as one page of a search, without a pause. That loads the saved summaries of a
/// million keys. A search begins with the first zone and this with the last, so they share the work.
fn read_at_once(core: &Core) {
    let mut read = 0;
    for zone in (0..ZONES).rev() {
        if read >= limits::KEYS_SCAN_MAX || core.is_draining() {
            return;
        }
        // For one zone at a time: sealing waits for them.
        let Ok(secrets) = core.seal.lifecycle.serving() else { return };
        match core.replica.key_index.ask(zone, &KeyReader::new(core, &secrets), |_| ()) {
            Ok(((), work)) => read += work,
            // The steps that follow try again, and report the error.
            Err(_) => return,
        }
    }
}

/// Brings zones up to date, starting at `zone`; returns where to continue.
fn step(core: &Core, mut zone: usize) -> Result<Option<usize>, ReadError> {
    let Ok(secrets) = core.seal.lifecycle.serving() else { return Ok(None) };
    let reader = KeyReader::new(core, &secrets);
    let mut read = 0;
    while read < STEP {
        let Some(behind) = core.replica.key_index.next_behind(zone) else { return Ok(None) };
        read += core.replica.key_index.ask(behind, &reader, |_| ())?.1;
        zone = behind + 1;
    }
    Ok(Some(zone))
}

async fn save(core: &Arc<Core>) {
    let mut pause = SAVE_EVERY;
    loop {
        tokio::time::sleep(pause).await;
        let (begin, saving) = (Instant::now(), Arc::clone(core));
        match tokio::task::spawn_blocking(move || save_zones(&saving)).await {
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
        pause = SAVE_EVERY.max(begin.elapsed() * 50);
    }
}

fn save_zones(core: &Core) -> Result<(), StorageError> {
    for (zone, place) in core.replica.key_index.places.iter().enumerate() {
        if core.replica.disk.is_low() || core.is_draining() {
            break;
        }
        // For one zone at a time: sealing waits for them.
        let Ok(secrets) = core.seal.lifecycle.serving() else { break };
        let unsaved = place.zone.lock().take_unsaved();
        if let Some(keys) = unsaved {
            KeyReader::new(core, &secrets).save(zone, &keys)?;
        }
    }
    Ok(())
}

impl KeyIndex {
    /// The next zone, starting at `zone`, that has something to read. If there is no room for
    /// another zone, unknown zones are skipped.
    fn next_behind(&self, zone: usize) -> Option<usize> {
        let full = self.known() + self.known() / ZONES >= limits::KEYS_INDEXED_MAX;
        (zone..ZONES).find(|zone| {
            let zone = self.places[*zone].zone.lock();
            zone.is_behind() && !(full && zone.known().is_none())
        })
    }
}
