//! Maintains the journal of changes: measures its size, counts the changes that exceed a person's
//! quota of entries, and prunes old entries (ADR 0088).
//!
//! Each node measures independently, because a shared counter would make all changes contend for
//! one row.

use std::{mem, sync::Arc, time::Duration};

use parking_lot::Mutex;
use strongroom_base::{UnixMillis, limits::JOURNAL_KEPT_MS};
use strongroom_model::{
    RowId, RowTable, TypedRow,
    journal::{self, JournalEntryId, JournalUsage},
};
use strongroom_node::{commit::internal_transactions, core::NodeCore, monitoring::warnings::Kind};
use strongroom_state::{StoredRow, TransactionVerdict};

/// Interval between rounds of the job. It polls because entries expire without any event, and so
/// that one write covers many counted changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The whole journal is measured again after this time, or after it has grown by `REMEASURE_BYTES`.
/// An ordinary round reads only the newest rows, so it misses deletions, and entries that were
/// decided earlier but committed later.
const REMEASURE_MS: u64 = 3_600_000;
/// The size of the journal of changes is measured afresh once it has grown by this much.
const REMEASURE_BYTES: u64 = 32 << 20;
/// Pruning starts once the oldest entry has this age. A deletion supersedes every change in flight,
/// so expired entries are left to accumulate for a day.
const PRUNE_AT_AGE_MS: u64 = JOURNAL_KEPT_MS + 86_400_000;
/// Number of rows that are read or deleted at a time.
const ROWS_PER_PAGE: usize = 512;

/// The progress of the incremental measurement of the journal's size.
#[derive(Default)]
struct JournalMeasurement {
    /// When the whole journal of changes was last measured. Only new entries have been added since.
    full_measurement_at: UnixMillis,
    /// The row id of the newest entry.
    newest: Option<Vec<u8>>,
    /// The time of the oldest journal entry that the last full measurement found, which determines
    /// when to prune.
    oldest_entry_time: Option<UnixMillis>,
    /// How much the journal of changes has grown since its last full measurement.
    grown_bytes: u64,
}

/// Measures and prunes the journal of changes until the node stops.
pub async fn run(core: Arc<NodeCore>) {
    let oldest = Mutex::new(None);
    let report = |result: anyhow::Result<()>| {
        if let Err(error) = result {
            tracing::warn!(%error, "can't look after the journal of changes; it will be tried again");
            core.monitoring.warnings.failed(Kind::ChangeJournal);
        }
    };
    let measuring = async {
        let mut measurement = JournalMeasurement::default();
        loop {
            report(measurement.update(&core).await);
            if let Some(time) = measurement.oldest_entry_time.take() {
                *oldest.lock() = Some(time);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let writing = async {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            commit_journal_change_counts(&core).await;
            let is_due = oldest
                .lock()
                .is_some_and(|time| time.plus_ms(PRUNE_AT_AGE_MS) < crate::time_for_erasing(&core));
            if is_due && internal_transactions::secrets_if_leading(&core).is_some() {
                report(prune_journal(&core).await.map(|()| *oldest.lock() = None));
            }
        }
    };
    tokio::join!(measuring, writing);
}

/// Reads the next page of rows from `from` up to, but excluding, `to`, and advances `from` past
/// them.
///
/// A page can be tens of megabytes, so it is not read on a thread that serves requests.
async fn read_page(
    core: &NodeCore,
    table: RowTable,
    from: &mut Vec<u8>,
    to: Option<&[u8]>,
) -> anyhow::Result<Vec<(Vec<u8>, StoredRow)>> {
    let (state, start, end) = (core.replica.state.clone(), from.clone(), to.map(<[u8]>::to_vec));
    let rows = tokio::task::spawn_blocking(move || {
        strongroom_state::rows_between(
            &state.latest(),
            table.number(),
            &start,
            end.as_deref(),
            ROWS_PER_PAGE,
        )
    })
    .await??;
    if let Some((last, _)) = rows.last() {
        *from = [last, &[0][..]].concat();
    }
    Ok(rows)
}

impl JournalMeasurement {
    /// Adds new journal entries to each person's usage. Measures the whole journal again after an
    /// hour, or after much growth.
    async fn update(&mut self, core: &NodeCore) -> anyhow::Result<()> {
        let now = core.cluster.time.present();
        if now.0.abs_diff(self.full_measurement_at.0) > REMEASURE_MS
            || self.grown_bytes > REMEASURE_BYTES
        {
            *self = Self { full_measurement_at: now, ..Self::default() };
        }
        let last_measured_id = self.newest.take();
        let mut newest = None;
        let mut total_usage = JournalUsage::default();
        let mut from = Vec::new();
        loop {
            let rows =
                read_page(core, RowTable::Journal, &mut from, last_measured_id.as_deref()).await?;
            for (id, row) in &rows {
                let Some(entry) = JournalEntryId::parse(id) else { continue };
                let bytes = (id.len() + row.value.len()) as u64;
                newest.get_or_insert_with(|| id.clone());
                if last_measured_id.is_some() {
                    self.grown_bytes += bytes;
                    core.commit.journal.usage.lock().add(entry.person, bytes);
                } else {
                    self.oldest_entry_time = Some(
                        self.oldest_entry_time.map_or(entry.time, |time| time.min(entry.time)),
                    );
                    total_usage.add(entry.person, bytes);
                }
            }
            if rows.len() < ROWS_PER_PAGE {
                break;
            }
        }
        if last_measured_id.is_none() {
            *core.commit.journal.usage.lock() = total_usage;
        }
        self.newest = newest.or(last_measured_id);
        Ok(())
    }
}

/// Adds the changes that got no journal entry, because a person's quota was used up, to that
/// person's counter row.
async fn commit_journal_change_counts(core: &NodeCore) {
    let uncounted = mem::take(&mut *core.commit.journal.uncounted.lock());
    for (row, changes) in uncounted {
        let Ok(secrets) = core.lifecycle.serving_secrets() else { return };
        let verdict = internal_transactions::commit(core, secrets, |ctx| {
            journal::add_to_change_counter(ctx, row, changes).map(Some)
        })
        .await;
        // If the outcome is unknown, drop the changes rather than count them twice: the count is a
        // lower limit.
        if matches!(verdict, Ok(Some(verdict)) if verdict != TransactionVerdict::Admitted) {
            core.commit.journal.add_uncounted(row, changes);
        }
    }
}

/// Deletes the entries of the journal of changes, and the records of ended credentials, that are
/// past their retention time.
async fn prune_journal(core: &NodeCore) -> anyhow::Result<()> {
    let now = crate::time_for_erasing(core);
    // Delete journal entries last: while old ones remain, the next leader resumes the pruning.
    for table in [RowTable::EndedCredentials, RowTable::Journal] {
        let mut from = Vec::new();
        while let Some(secrets) = internal_transactions::secrets_if_leading(core) {
            let rows = read_page(core, table, &mut from, None).await?;
            if rows.is_empty() {
                break;
            }
            let time = |id: &[u8], stored| match table {
                RowTable::Journal => Some(JournalEntryId::parse(id)?.time),
                _ => match secrets.row_cipher().decrypt_row(table, id, stored).ok()?.row {
                    TypedRow::EndedCredential(credential) => Some(credential.deleted_at),
                    _ => None,
                },
            };
            let old: Vec<_> = rows
                .iter()
                .filter_map(|(id, stored)| Some((RowId::from_slice(id).ok()?, time(id, stored)?)))
                .filter(|(_, time)| time.plus_ms(JOURNAL_KEPT_MS) < now)
                .collect();
            match internal_transactions::commit(core, secrets, |ctx| {
                journal::prune_journal_rows(ctx, table, &old)
            })
            .await?
            {
                None => tokio::task::yield_now().await,
                // Give the changes that this deletion superseded time for their next attempt.
                Some(TransactionVerdict::Admitted) => tokio::time::sleep(3 * POLL_INTERVAL).await,
                Some(verdict) => anyhow::bail!("old entries were not deleted: {verdict:?}"),
            }
        }
    }
    Ok(())
}
