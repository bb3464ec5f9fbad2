//! Looks after the records of deleted keys (ADR 0128): stores the proofs of their audit events while
//! those are still on the nodes, and drops old records.

mod proofs;

use std::{sync::Arc, time::Duration};

use anyhow::bail;
use strongroom_base::{KeyId, UnixMillis, limits};
use strongroom_model::{
    self as model, DELETIONS_PER_DECISION_MAX, Decision, DecisionContext, DeletedKeyId, Deletion,
    DeletionQueue, ReadError, RowTable,
};
use strongroom_node::{
    commit::internal_transactions::{self, secrets_if_leading},
    core::NodeCore,
    monitoring::warnings::Kind,
};
use strongroom_state::{TablesError, TablesReader, TransactionVerdict};

pub(crate) use self::proofs::store_proofs;

/// Interval between checks for records that lack a proof. That is one read while there is none.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between passes over all records, in cluster time.
const PASS_INTERVAL_MS: u64 = 3_600_000;
/// Number of rows of the queue that are counted at a time.
const COUNTED_PER_PAGE: usize = 4_096;
/// The most records of one key that are read. Only a caller who keeps importing material that is never
/// used can have more than a few dozen.
pub const RECORDS_OF_KEY_MAX: usize = 1_000;

/// Returns the next entries of a part of the queue, oldest first. In [`DeletionQueue::Destroyed`], the
/// time of an entry is that of the destruction.
pub fn queue_page(
    state: &impl TablesReader,
    queue: DeletionQueue,
    after: Option<Deletion>,
    limit: usize,
) -> Result<Vec<Deletion>, TablesError> {
    let (start, end) = queue.bounds();
    let from = match after {
        // A zero byte makes the least id after that of `after`.
        Some(after) => [queue.row_id(after.deleted_at, after.id).as_bytes(), &[0]].concat(),
        None => start.to_vec(),
    };
    let table = RowTable::DeletionQueue.number();
    let rows = strongroom_state::rows_between(state, table, &from, Some(&end[..]), limit)?;
    let entries = rows.iter().filter_map(|(id, _)| DeletionQueue::parse_row_id(id));
    Ok(entries.map(|(deleted_at, id)| Deletion { deleted_at, id }).collect())
}

/// Returns the ids of the records of one key, at most [`RECORDS_OF_KEY_MAX`]. That of the whole key
/// comes first.
pub fn records_of_key(
    state: &impl TablesReader,
    key: KeyId,
) -> Result<Vec<DeletedKeyId>, TablesError> {
    let (table, from) = (RowTable::DeletedKeys.number(), key.as_bytes().as_slice());
    let end = [from, &[u8::MAX; 9]].concat();
    let rows =
        strongroom_state::rows_between(state, table, from, Some(&end[..]), RECORDS_OF_KEY_MAX)?;
    Ok(rows.iter().filter_map(|(id, _)| DeletedKeyId::from_row_id(id)).collect())
}

/// Looks after the records whenever this node is the leader. Never returns.
pub async fn run(core: Arc<NodeCore>) {
    let mut next_pass = UnixMillis(0);
    loop {
        // Work also becomes due as time passes, which no change of the state announces.
        tokio::time::sleep(POLL_INTERVAL).await;
        if secrets_if_leading(&core).is_none() {
            continue;
        }
        let mut result = store_proofs(&core).await;
        // This time is 0 while a leap of the clocks is pending, so nothing is dropped then.
        let now = crate::time_for_erasing(&core);
        if result.is_ok() && now > next_pass {
            result = drop_old_records(&core, now).await;
            next_pass = if result.is_ok() { now.plus_ms(PASS_INTERVAL_MS) } else { next_pass };
        }
        if let Err(error) = result {
            tracing::warn!(%error, "can't look after the records of deleted keys; it will be tried again");
            core.monitoring.warnings.failed(Kind::DeletedKeys);
        }
    }
}

/// Drops the records that are beyond the limits of age and number, and those whose key has come back.
async fn drop_old_records(core: &NodeCore, now: UnixMillis) -> anyhow::Result<()> {
    let mut after = None;
    while let Some(page) = next_page(core, DeletionQueue::AwaitsDestruction, &mut after)? {
        // The decision keeps every record that really waits.
        let ids: Vec<_> = page.iter().map(|entry| entry.id).collect();
        commit(core, |ctx| model::drop_deleted_keys(ctx, &ids, UnixMillis(0))).await?;
    }

    let waiting = count(core, DeletionQueue::AwaitsDestruction).await?;
    let destroyed = count(core, DeletionQueue::Destroyed).await?;
    let mut surplus = (waiting + destroyed).saturating_sub(limits::DELETED_KEYS_MAX);
    let mut after = None;
    while let Some(page) = next_page(core, DeletionQueue::Destroyed, &mut after)? {
        let ids = droppable(&page, surplus, now);
        commit(core, |ctx| model::drop_deleted_keys(ctx, &ids, now)).await?;
        surplus = surplus.saturating_sub(ids.len());
        if ids.len() < page.len() {
            break;
        }
    }
    if surplus > 0 {
        core.monitoring.warnings.failed(Kind::DeletedKeysLimit);
    }
    Ok(())
}

/// Returns those of the oldest destroyed records that go at `now`, if the cluster has `surplus` records
/// too many.
fn droppable(oldest: &[Deletion], surplus: usize, now: UnixMillis) -> Vec<DeletedKeyId> {
    let dropped = oldest.iter().enumerate().take_while(|(position, entry)| {
        let kept_ms = if *position < surplus {
            limits::DELETED_KEYS_KEPT_MIN_MS
        } else {
            limits::DELETED_KEYS_KEPT_MS
        };
        entry.deleted_at.plus_ms(kept_ms) <= now
    });
    dropped.map(|(_, entry)| entry.id).collect()
}

/// Reads as many entries after `after` as one decision takes, and advances `after`. Returns `None` at
/// the end.
fn next_page(
    core: &NodeCore,
    queue: DeletionQueue,
    after: &mut Option<Deletion>,
) -> Result<Option<Vec<Deletion>>, TablesError> {
    let page = queue_page(&core.replica.state.latest(), queue, *after, DELETIONS_PER_DECISION_MAX)?;
    *after = page.last().copied();
    Ok(after.is_some().then_some(page))
}

async fn count(core: &NodeCore, queue: DeletionQueue) -> Result<usize, TablesError> {
    let (mut count, mut after) = (0, None);
    loop {
        let page = queue_page(&core.replica.state.latest(), queue, after, COUNTED_PER_PAGE)?;
        count += page.len();
        if page.len() < COUNTED_PER_PAGE {
            return Ok(count);
        }
        after = page.last().copied();
        tokio::task::yield_now().await;
    }
}

/// Commits a decision of the leader, and decides again if it is superseded.
pub(crate) async fn commit(
    core: &NodeCore,
    decide: impl Fn(&DecisionContext<'_>) -> Result<Option<Decision>, ReadError> + Sync,
) -> anyhow::Result<()> {
    for _ in 0..limits::DECISIONS_MAX {
        // A long pass that changes nothing must still let requests run.
        tokio::task::yield_now().await;
        let Some(secrets) = secrets_if_leading(core) else { bail!("this node no longer leads") };
        let verdict = internal_transactions::commit(core, secrets, &decide).await?;
        if matches!(verdict, None | Some(TransactionVerdict::Admitted)) {
            return Ok(());
        }
    }
    bail!("other changes came first each time")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_surplus_shortens_the_life_of_the_oldest_records_but_never_below_the_minimum() {
        let (day_ms, now) = (86_400_000, UnixMillis(1_800_000_000_000));
        let destroyed_days_ago = |days: u64| Deletion {
            deleted_at: UnixMillis(now.0 - days * day_ms),
            id: DeletedKeyId::new(KeyId::from_bytes([1; 16]), None),
        };
        let oldest = [1_097, 1_095, 400, 31, 29, 1].map(destroyed_days_ago);
        for (surplus, dropped) in [(0, 1), (1, 1), (2, 2), (4, 4), (6, 4), (1_000, 4)] {
            assert_eq!(droppable(&oldest, surplus, now).len(), dropped, "{surplus} too many");
        }
    }
}
