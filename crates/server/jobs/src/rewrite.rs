//! Re-encrypts rows under the newest epoch after a rotation of the barrier or a rekey.
//!
//! Old rows stay readable as long as their epoch is in the keyring, and an epoch can be dropped
//! only when no row uses it. The leader therefore rewrites old rows with unchanged content, a few
//! at a time (`pace`), each time in a guarded transaction with its own audit record. A row that
//! changes meanwhile is under the newest epoch anyway: its rewrite is superseded, and the next pass
//! finds it done.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_base::{BarrierEpoch, limits};
use strongroom_model::{self as model, RowId, RowTable};
use strongroom_node::{
    commit::internal_transactions::{self, InternalTransactionError},
    core::NodeCore,
    monitoring::warnings::Kind,
    replica::ReplicaParts,
    secrets::Secrets,
};
use strongroom_raft::RaftRole;
use strongroom_state::{TablesError, TransactionVerdict};

use crate::pace::{self, AdaptiveLotSize};

/// Interval between checks for rows to rewrite.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of rows in one transaction.
const ROWS_PER_TRANSACTION_MAX: usize = 64;
/// A transaction takes no more rows once they total this size. Even if its last row is the largest
/// possible, it still fits the limit together with its audit record.
const TRANSACTION_FULL_BYTES: usize = limits::TRANSACTION_BYTES_MAX / 2;
/// Number of rows that are examined for one transaction.
const ROWS_PER_PAGE: usize = 1024;

/// The position of a pass over all rows. A new leader starts from the beginning, and skips finished
/// rows at a hundred thousand a second.
#[derive(Clone, Default)]
struct RewriteCursor {
    /// The position in `RowTable::ALL` of the table whose rows are being re-encrypted under the
    /// newest epoch.
    table_idx: usize,
    /// The last row that the re-encryption has examined in the current table, or `None` at the
    /// table's start.
    last_row_id: Option<Vec<u8>>,
}

/// Re-encrypts rows under old epochs whenever there are any and this node is the leader. Never
/// returns.
pub async fn run(core: Arc<NodeCore>) {
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let (mut cursor, mut pace) =
            (RewriteCursor::default(), AdaptiveLotSize::new(ROWS_PER_TRANSACTION_MAX));
        while let Some(secrets) = secrets_if_rewrite_due(&core) {
            let began = Instant::now();
            match rewrite_next_rows(&core, secrets, &mut cursor, &mut pace).await {
                Ok(true) => tokio::time::sleep(pace::pause_after(began.elapsed())).await,
                Ok(false) => break,
                Err(error) => {
                    tracing::warn!(
                        %error,
                        "can't rewrite rows that are encrypted under old barrier epochs"
                    );
                    core.monitoring.warnings.failed(Kind::Rewrite);
                    break;
                }
            }
        }
    }
}

/// Returns the secrets if this node is a serving leader with enough disk space, and has rows under
/// old epochs.
fn secrets_if_rewrite_due(core: &NodeCore) -> Option<Arc<Secrets>> {
    let secrets = core.lifecycle.serving_secrets().ok()?;
    let leads = core.cluster.raft.status().role == RaftRole::Leader;
    if !leads || core.is_draining() || core.replica.disk.is_low() {
        return None;
    }
    count_rows_under_old_epochs(&core.replica, &secrets)
        .is_ok_and(|left| left > 0)
        .then_some(secrets)
}

/// Counts the rows that are encrypted under an epoch older than the newest.
pub fn count_rows_under_old_epochs(
    replica: &ReplicaParts,
    secrets: &Secrets,
) -> Result<u64, TablesError> {
    strongroom_state::count_rows_below_epoch(&replica.state.latest(), secrets.barrier_epoch())
}

/// Why a pass of re-encrypting rows ended early.
#[derive(Debug, thiserror::Error)]
enum RowRewriteError {
    #[error(transparent)]
    Tables(#[from] TablesError),
    #[error(transparent)]
    Commit(#[from] InternalTransactionError),
}

/// Rewrites the next few rows. Returns `false` once all rows have been visited.
async fn rewrite_next_rows(
    core: &NodeCore,
    secrets: Arc<Secrets>,
    cursor: &mut RewriteCursor,
    pace: &mut AdaptiveLotSize,
) -> Result<bool, RowRewriteError> {
    let newest = secrets.barrier_epoch();
    let before = cursor.clone();
    let Some(rows) = next_rows_to_rewrite(&core.replica, newest, cursor, pace.size())? else {
        return Ok(false);
    };
    if rows.is_empty() {
        return Ok(true);
    }
    let rewrite = |ctx: &model::DecisionContext<'_>| model::rewrite_rows(ctx, &rows, newest);
    match internal_transactions::commit(core, secrets, rewrite).await? {
        None | Some(TransactionVerdict::Admitted) => pace.on_success(),
        // One of the rows was changed concurrently, so retry them one by one.
        Some(_) if pace.on_failure() => *cursor = before,
        Some(_) => {}
    }
    Ok(true)
}

/// Finds the next rows under an old epoch. Returns `None` once all rows have been visited.
fn next_rows_to_rewrite(
    replica: &ReplicaParts,
    newest: BarrierEpoch,
    cursor: &mut RewriteCursor,
    rows_max: usize,
) -> Result<Option<Vec<(RowTable, RowId)>>, TablesError> {
    let Some(table) = RowTable::ALL.get(cursor.table_idx).copied() else { return Ok(None) };
    let page = strongroom_state::rows_page(
        &replica.state.latest(),
        table.number(),
        cursor.last_row_id.as_deref(),
        ROWS_PER_PAGE,
    )?;
    let whole = page.len() == ROWS_PER_PAGE;
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for (id, row) in page {
        let old = strongroom_crypto::row_epoch(&row.value).is_ok_and(|epoch| epoch < newest);
        let parsed = RowId::from_slice(&id);
        cursor.last_row_id = Some(id);
        if let (true, Ok(id)) = (old, parsed) {
            rows.push((table, id));
            bytes += row.value.len();
            if is_transaction_full(rows.len(), bytes, rows_max) {
                return Ok(Some(rows));
            }
        }
    }
    if !whole {
        *cursor = RewriteCursor { table_idx: cursor.table_idx + 1, last_row_id: None };
    }
    Ok(Some(rows))
}

/// Whether a transaction with this many rows and bytes has no room for another row.
const fn is_transaction_full(rows: usize, bytes: usize, rows_max: usize) -> bool {
    rows >= rows_max || bytes >= TRANSACTION_FULL_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_rows_fit_one_transaction_with_its_record() {
        let (mut rows, mut bytes) = (0, 0);
        while !is_transaction_full(rows, bytes, ROWS_PER_TRANSACTION_MAX) {
            rows += 1;
            bytes += limits::ROW_BYTES_MAX;
        }
        assert!(
            bytes + limits::BODY_BYTES_MAX + limits::LEAF_BYTES_MAX < limits::TRANSACTION_BYTES_MAX
        );
    }
}
