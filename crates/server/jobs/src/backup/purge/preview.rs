//! Finds what a purge would give up, for the person who asks and for the approver.

use std::collections::BTreeSet;

use anyhow::Context as _;
use strongroom_base::{KeyId, UnixMillis};
use strongroom_model::{
    self as model, Deletion, DeletionQueue, PURGE_LISTED_KEYS_MAX, PurgeBackups,
};
use strongroom_node::{commit::internal_transactions, core::NodeCore};
use strongroom_store_proto::store::BackupPurge;
use strongroom_wire::v1;

use super::{deletions_of_key, last_material_deletion};
use crate::{backup::oldest_restore_point_ms, deleted_keys::queue_page};

/// The number of waiting deletions that are listed at a time.
const QUEUE_PAGE: usize = 4_096;

/// Returns the request for a purge for `key`, and its description, which also says how the latest
/// purge went. Blocks on the disk.
///
/// # Errors
///
/// Fails if the state can't be read, or the node is sealed.
pub fn preview_purge(
    core: &NodeCore,
    key: KeyId,
) -> anyhow::Result<(PurgeBackups, v1::PurgeBackupsResponse)> {
    // Read this first: a deletion that the listing misses then makes the purge fail.
    let last_deletion = last_material_deletion(core)?;
    let queued = waiting_deletions(core)?;

    let secrets = core.lifecycle.secrets().context("the node is sealed")?;
    internal_transactions::decide_on(core, &secrets, |ctx| {
        // The queue still lists material that has come back, and a purge does not give that up.
        let mut other_keys = BTreeSet::new();
        for other in queued.iter().filter(|other| other.id.key != key) {
            if model::find_deleted_key(ctx, other.id)?.is_some() {
                other_keys.insert(other.id.key);
            }
        }
        let runs = model::scheduled_backups(ctx)?.map(|scheduled| scheduled.runs);
        let runs = runs.unwrap_or_default();
        let oldest_ms = oldest_restore_point_ms(&runs);
        let records = deletions_of_key(core, ctx, key)?;
        let mut waiting = records.iter().filter(|record| record.destruction.is_none());
        let is_waiting = waiting.clone().next().is_some();
        let hold = waiting.find_map(|record| runs.destruction.hold_on(record.progress));
        // People ask for the certificate next, and that needs the proof of the destruction.
        let is_unfinished = is_waiting || records.iter().any(|record| record.awaits_proof);
        let listed = other_keys.iter().take(PURGE_LISTED_KEYS_MAX);
        let response = v1::PurgeBackupsResponse {
            waiting: is_unfinished,
            destroyed: !is_unfinished && !records.is_empty(),
            oldest_ms: oldest_ms.unwrap_or(0),
            other_key_ids: listed.map(ToString::to_string).collect(),
            other_key_count: other_keys.len() as u64,
            latest: runs.purge.as_ref().map(purge_message),
            obstacle: hold.map(model::DestructionHold::full_description).unwrap_or_default(),
        };
        let oldest_restore_point = oldest_ms.map(UnixMillis);
        let request =
            PurgeBackups { key, is_waiting, other_keys, last_deletion, oldest_restore_point };
        Ok((request, response))
    })
}

/// Lists the deletions that await their destruction, oldest first, without reading their records.
pub(super) fn waiting_deletions(core: &NodeCore) -> anyhow::Result<Vec<Deletion>> {
    let (tables, mut all) = (core.replica.state.latest(), Vec::new());
    loop {
        let after = all.last().copied();
        let page = queue_page(&tables, DeletionQueue::AwaitsDestruction, after, QUEUE_PAGE)?;
        if page.is_empty() {
            return Ok(all);
        }
        all.extend(page);
    }
}

/// Converts a stored purge to its gRPC message.
#[must_use]
pub fn purge_message(purge: &BackupPurge) -> v1::BackupPurge {
    let key = purge.key_id.as_slice().try_into().map(KeyId::from_bytes);
    v1::BackupPurge {
        key_id: key.map(|key| key.to_string()).unwrap_or_default(),
        requested_ms: purge.requested_ms,
        finished: purge.finished,
        deleted_backups: purge.deleted_backups,
        problem: purge.problem.clone(),
    }
}
