//! Keeps deleted key material, and what a rekey replaced, out of backups.
//!
//! A backup copies table files, which contain the bytes of a deleted row until they are rewritten.
//! The other steps of an erasure concern only the node's own disk, so a backup does not wait for
//! them.

use std::{collections::BTreeSet, time::Duration};

use strongroom_backup_format::UnerasedMaterial;
use strongroom_base::{AuditSequence, LogIndex};
use strongroom_node::{
    core::NodeCore,
    membership::restore::{
        ancestry,
        losses::{MATERIAL_DELETIONS, MATERIAL_TABLES},
    },
    secrets::records::{self, LastRekey, RecordsError},
};
use strongroom_state::TablesReader;
use strongroom_storage::ErasureExtent;

use crate::erasure;

/// Time limit for rewriting the table files. After that, the backup is created anyway.
const REWRITE_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a backup waits for the leader to encrypt all rows again after a rekey. It is short,
/// because no backup opens with the new shares yet.
const REKEY_TIMEOUT: Duration = Duration::from_secs(15);
/// Interval between checks whether the leader has done that.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of recent audit records to search for deletions.
const SEARCHED_RECORDS_MAX: usize = 100_000;
/// Maximum number of deleted keys that a backup's header names.
const REPORTED_KEYS_MAX: usize = 6;

/// Rewrites the table files if they contain something to erase. Returns what is absent from every
/// snapshot that begins afterwards.
pub(super) async fn erase_from_table_files(core: &NodeCore) -> ErasureExtent {
    let _ = tokio::time::timeout(REKEY_TIMEOUT, wait_for_rewritten_rows(core)).await;
    let erased = core.replica.state.erased();
    let Ok(wanted) = erasure::erasable(&core.replica) else { return ErasureExtent::NOTHING };
    // Rewriting needs free space, and a full disk would stop the node.
    if erased.covers(wanted) || core.replica.disk.is_low() {
        return erased;
    }
    let rewriting = async {
        erasure::rewrite_state_files(&core.replica, wanted).await?;
        // Wait for any snapshot in progress: it has the old files, and the backup would reuse it.
        core.cluster.raft.snapshot_now().await?;
        anyhow::Ok(wanted)
    };
    tokio::time::timeout(REWRITE_TIMEOUT, rewriting)
        .await
        .ok()
        .and_then(Result::ok)
        .unwrap_or(erased)
}

/// Waits while rows from before the latest rekey are left. Returns at once on a sealed node, where
/// the whole cluster may be sealed, so that nobody rewrites them.
async fn wait_for_rewritten_rows(core: &NodeCore) {
    while let Some(renewal) = core.lifecycle.serving_cluster().ok().and_then(|it| it.renewal)
        && strongroom_state::count_rows_below_epoch(
            &core.replica.state.latest(),
            renewal.barrier_epoch,
        )
        .is_ok_and(|left| left > 0)
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether the table files of a snapshot, from which `erased` is absent, may have rows or records
/// that the shares from before the latest rekey can open.
pub(super) fn has_replaced_secrets(
    tables: &impl TablesReader,
    erased: ErasureExtent,
) -> Result<bool, RecordsError> {
    Ok(records::read_from(tables)?.last_rekey().is_some_and(|rekey| match rekey {
        LastRekey::KeptKeys => true,
        LastRekey::Renewed(renewal) => erased.below_epoch < Some(renewal.barrier_epoch),
    }))
}

/// Describes the key material that was deleted after log index `erased`, and so may remain in the
/// table files. Returns `None` if there is none.
pub(super) fn find_unerased(
    tables: &impl TablesReader,
    erased: LogIndex,
) -> anyhow::Result<Option<UnerasedMaterial>> {
    let mut deleted = LogIndex(0);
    for table in MATERIAL_TABLES {
        deleted = deleted.max(strongroom_state::last_deletion(tables, table.number().try_into()?)?);
    }
    if deleted <= erased {
        return Ok(None);
    }
    let mut keys = BTreeSet::new();
    for sequence in (0..strongroom_state::audit_size(tables)?).rev().take(SEARCHED_RECORDS_MAX) {
        let leaf = ancestry::successful_leaf(tables, AuditSequence(sequence))?;
        keys.extend(
            leaf.filter(|leaf| MATERIAL_DELETIONS.contains(&leaf.operation))
                .and_then(|leaf| leaf.key),
        );
        if keys.len() == REPORTED_KEYS_MAX {
            break;
        }
    }
    Ok(Some(UnerasedMaterial {
        erased_through: erased.0,
        keys: keys.iter().map(ToString::to_string).collect(),
    }))
}
