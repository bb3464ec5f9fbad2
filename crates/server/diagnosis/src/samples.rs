//! Periodically samples file sizes and some values from the state. This runs on a thread that may
//! block on the disk, so that a request for metrics never has to.

use std::{io, mem, path::Path, sync::Arc, time::Duration};

use parking_lot::Mutex;
use prost::Message as _;
use strongroom_base::AuditSequence;
use strongroom_files::read;
use strongroom_jobs::{audit, backup, erasure, rewrite, schedule};
use strongroom_net::last_expiry;
use strongroom_node::{
    commit::internal_transactions::decide_on,
    core::NodeCore,
    monitoring::sample::{MEASURED_FOLDERS, PeriodicSample},
    secrets::records,
};

use crate::expiries::ExpiryScanner;

/// Interval between samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum size of a region's CA certificate file.
const CA_BYTES_MAX: usize = 1024 * 1024;

/// Takes a new sample. A value that can't be read keeps its previous value.
fn take_sample(core: &NodeCore) -> PeriodicSample {
    let mut sample = core.monitoring.sample();
    let files = core.config.regions.iter().filter_map(|it| read::file(&it.ca, CA_BYTES_MAX).ok());
    let first = files.filter_map(|file| last_expiry(&file)).min();
    sample.region_ca_expires = first;
    let snapshot = core.replica.state.newest_snapshot();
    sample.manifest_bytes = snapshot.map_or(0, |it| it.manifest().encoded_len());
    core.monitoring.metrics.latencies.advance_to(core.clock.now());
    for (part, bytes) in MEASURED_FOLDERS.iter().zip(&mut sample.bytes) {
        match directory_size_bytes(&core.replica.data.path().join(part)) {
            Ok(sum) => *bytes = sum,
            Err(error) => tracing::debug!(%error, part, "can't read the sizes of files"),
        }
    }
    if let Ok(records) = records::read_plain_records(&core.replica.state) {
        sample.threshold = records.seal.threshold.into();
    }
    let state = core.replica.state.latest();
    if let Ok(size) = strongroom_state::audit_size(&state)
        && let Some(last) = size.checked_sub(1)
        && let Ok(Some(leaf)) = strongroom_state::audit_leaf(&state, AuditSequence(last))
    {
        sample.last_record = leaf.committed_at;
    }
    if let Ok(backlog) = schedule::backlog(&state, core.replica.cluster_time()) {
        sample.first_due = backlog.first_due_at.unwrap_or_default();
        sample.tasks_due = backlog.due_count as u64;
    }
    let done = core.monitoring.metrics.tasks.total();
    let lately = done - mem::replace(&mut sample.tasks_done, done);
    sample.tasks_per_minute = lately * 60 / SAMPLE_INTERVAL.as_secs();
    let left = core
        .lifecycle
        .secrets()
        .map(|secrets| rewrite::count_rows_under_old_epochs(&core.replica, &secrets));
    if let Ok(left) = left.transpose() {
        sample.rows_to_rewrite = left.unwrap_or(0);
    }
    if let Ok(erasable) = erasure::erasable(&core.replica) {
        sample.is_erasure_pending = !core.replica.state.erased().covers(erasable);
    }
    sample.log_overloaded = core.replica.log.stats().overloaded;
    if let Some(audit) = audit::sample_audit_log(core) {
        sample.audit = audit;
    }
    if let Some(backups) = backup::sample_schedule(core) {
        sample.backups = backups;
    }
    if let Some(is_used_up) = is_approval_share_used_up(core) {
        sample.is_approval_share_used_up = is_used_up;
    }
    sample
}

/// Returns whether somebody has used up their share of the pending changes, or `None` if the state
/// can't be read.
pub(crate) fn is_approval_share_used_up(core: &NodeCore) -> Option<bool> {
    let secrets = core.lifecycle.serving_secrets().ok()?;
    decide_on(core, &secrets, strongroom_model::is_any_share_used_up).ok()
}

/// Takes a sample periodically, and stores it for metrics and warnings. Never returns.
pub async fn watch(core: Arc<NodeCore>) {
    let mut tick = tokio::time::interval(SAMPLE_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let expiries = Arc::new(Mutex::new(ExpiryScanner::default()));
    loop {
        tick.tick().await;
        let sampling = Arc::clone(&core);
        let expiries = Arc::clone(&expiries);
        let sampled = tokio::task::spawn_blocking(move || {
            expiries.lock().update_expiry_warnings(&sampling);
            let sample = take_sample(&sampling);
            *sampling.monitoring.sample.lock() = sample;
        });
        if let Err(error) = sampled.await {
            tracing::error!(%error, "reading file sizes and the state failed unexpectedly");
        }
    }
}

/// Returns the total size of the files below `directory`. A file that disappears meanwhile is not
/// counted.
fn directory_size_bytes(directory: &Path) -> io::Result<u64> {
    let Some(entries) = none_if_not_found(std::fs::read_dir(directory))? else { return Ok(0) };
    let mut sum = 0;
    for entry in entries {
        let entry = entry?;
        let Some(metadata) = none_if_not_found(entry.metadata())? else { continue };
        sum +=
            if metadata.is_dir() { directory_size_bytes(&entry.path())? } else { metadata.len() };
    }
    Ok(sum)
}

/// Turns the I/O error for a missing file or directory into `None`.
fn none_if_not_found<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_count_at_every_depth_and_what_is_not_there_is_nothing() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(directory_size_bytes(&root.path().join("absent")).unwrap(), 0);
        std::fs::create_dir_all(root.path().join("a/b")).unwrap();
        std::fs::write(root.path().join("one"), [0; 10]).unwrap();
        std::fs::write(root.path().join("a/b/two"), [0; 200]).unwrap();
        assert_eq!(directory_size_bytes(root.path()).unwrap(), 210);
    }
}
