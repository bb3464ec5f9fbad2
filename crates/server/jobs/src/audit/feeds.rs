//! Delivers audit events to the feeds while this node is the leader.
//!
//! Each feed has its own task, so that an unresponsive feed delays no other. A feed's cursor is
//! stored after a delivery, so a new leader redelivers at most about a second of events, and skips
//! none.

mod destination;
mod encryption;
mod farewell;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, anyhow, ensure};
use strongroom_audit::{segment::ArchivedRecord, tile::WIDTH};
use strongroom_audit_export::{ExportBatch, ExportDestination, ExportSource, HttpRefusal};
pub use strongroom_audit_export::{ExportFormat, ReceiverUrl};
use strongroom_base::{PlantedBug, planted};
use strongroom_model::{self as model, AuditFeedState, FeedProgress};
use strongroom_node::{commit::internal_transactions, core::NodeCore, monitoring::warnings::Kind};
use strongroom_state::{ScanOrder, TablesReader, window};
use tokio::{runtime::Handle, task::JoinSet};

pub use self::destination::{FeedDestinationError, certificate_expiry, open_destination};
use self::encryption::FeedFileKey;
use super::{
    ArchiveReadError, ArchiveReader, POLL_INTERVAL, backlog::BacklogMonitor, commit, read_state,
    render_event,
};

/// Maximum delay before a failed delivery is retried.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(15);
/// Time limit for reading one batch of events from the archive.
const ARCHIVE_TIMEOUT: Duration = Duration::from_mins(1);

/// Runs one delivery task for each active feed while this node is the leader. Never returns.
pub async fn run_audit_feeds(core: Arc<NodeCore>) {
    // Keyed by the feed's name and the revision of its settings. Dropping a `JoinSet` aborts its
    // task.
    let mut running = BTreeMap::<_, JoinSet<()>>::new();
    let mut phases = core.lifecycle.watch();
    let mut final_deliveries = farewell::FinalDeliveries::default();
    loop {
        let _ = tokio::time::timeout(POLL_INTERVAL, phases.changed()).await;
        let size = *core.replica.audit_size.borrow();
        let feeds = internal_transactions::secrets_if_leading(&core)
            .map(|it| internal_transactions::decide_on(&core, &it, model::audit_feeds));
        let feeds = feeds.transpose().unwrap_or_else(|error| {
            tracing::warn!(%error, "the feeds can't be read");
            core.monitoring.warnings.failed(Kind::AuditFeed);
            None
        });
        let expiries =
            feeds.iter().flatten().filter_map(|feed| certificate_expiry(&feed.row.target));
        core.monitoring.warnings.set_expiry(Kind::FeedCertificateExpiry, expiries.min());
        final_deliveries.start_for_removed_feeds(&core, feeds.as_deref(), size);
        let mut before = std::mem::take(&mut running);
        for feed in feeds.into_iter().flatten().filter(|feed| !feed.is_paused && !feed.is_held) {
            let key = (feed.row.set_at, feed.row.target.name.clone());
            let mut task = before.remove(&key).unwrap_or_default();
            if task.try_join_next().is_some() || task.is_empty() {
                task.spawn(run_feed(Arc::clone(&core), feed));
            }
            running.insert(key, task);
        }
    }
}

/// Delivers audit events to one feed, retries with backoff, and stores the feed's cursor. Runs
/// until it is aborted.
async fn run_feed(core: Arc<NodeCore>, feed: AuditFeedState) {
    core.lifecycle.verification().wait_until_audit_log_verified().await;
    let (target, mut progress) = (&feed.row.target, feed.row.progress.clone());
    let (destination, delivery_interval) = (
        open_destination(&core.config.feeds, core.config.cluster.id, target),
        Duration::from_millis(target.every_ms),
    );
    let (mut cursor_stored_at, mut pause, mut key) = (Instant::now(), Duration::ZERO, None);
    let mut backlog = BacklogMonitor::default();
    if planted(PlantedBug::CursorSkips) && progress.next_sequence > 0 {
        progress.next_sequence = *core.replica.audit_size.borrow();
    }
    loop {
        let delivered = match &destination {
            Ok(destination) => {
                deliver_batch(&core, &feed, destination, &mut key, &mut progress, u64::MAX).await
            }
            Err(error) => Err(anyhow!("the destination {error}")),
        };
        let waiting = core.replica.audit_size.borrow().saturating_sub(progress.next_sequence);
        let is_busy = matches!(delivered, Ok(FeedDeliveryOutcome::Full));
        if backlog.has_grown(is_busy.then_some(waiting), Instant::now()) {
            tracing::warn!(feed = target.name, waiting, "a feed can't keep up");
            core.monitoring.warnings.failed(Kind::AuditFeedSlow);
        }
        let previous_problem = std::mem::take(&mut progress.problem);
        pause = match delivered {
            Ok(FeedDeliveryOutcome::Full) => Duration::ZERO,
            Ok(FeedDeliveryOutcome::All) => delivery_interval,
            Ok(FeedDeliveryOutcome::Nothing) => POLL_INTERVAL,
            Err(error) => {
                progress.problem = format!("{error:#}");
                tracing::warn!(
                    feed = target.name,
                    problem = progress.problem,
                    "audit events can't be delivered"
                );
                let refusal = error.downcast_ref::<HttpRefusal>();
                if let Some(refusal) = refusal.filter(|refusal| !refusal.message.is_empty()) {
                    progress.problem += &format!(": {}", refusal.message);
                }
                let backoff = if previous_problem.is_empty() {
                    POLL_INTERVAL
                } else {
                    (pause * 2).clamp(POLL_INTERVAL, RETRY_DELAY_MAX)
                };
                backoff.max(refusal.and_then(|refusal| refusal.retry_after).unwrap_or_default())
            }
        };
        if !pause.is_zero() || cursor_stored_at.elapsed() > POLL_INTERVAL {
            // If this fails, the cursor is stored again after the next delivery.
            if let Err(error) =
                commit(&core, |ctx| model::record_feed_progress(ctx, &feed, &progress)).await
            {
                tracing::warn!(feed = target.name, %error, "the cursor of a feed can't be stored");
            }
            cursor_stored_at = Instant::now();
        }
        tokio::time::sleep(pause).await;
    }
}

/// How much of a feed's backlog one delivery sent.
enum FeedDeliveryOutcome {
    Nothing,
    All,
    /// The batch was full, and more events are waiting.
    Full,
}

/// Delivers the next batch of events before `end`, and advances `progress` only after that. If the
/// delivery fails, `key` is kept for the next attempt.
async fn deliver_batch(
    core: &Arc<NodeCore>,
    feed: &AuditFeedState,
    destination: &ExportDestination,
    key: &mut Option<FeedFileKey>,
    progress: &mut FeedProgress,
    end: u64,
) -> anyhow::Result<FeedDeliveryOutcome> {
    if progress.next_sequence >= *core.replica.audit_size.borrow() {
        return Ok(FeedDeliveryOutcome::Nothing);
    }
    // Generate the data key first, so that the file includes the audit event of its own key.
    // Otherwise every file would cause another.
    if let Some(id) = feed.row.key.filter(|_| key.is_none()) {
        *key = Some(FeedFileKey::generate(core, id, &feed.row.target.name).await?);
    }
    // Fix the end before borrowing the secrets: later records may need a keyring that is not loaded
    // yet.
    let (first, size) = (progress.next_sequence, end.min(*core.replica.audit_size.borrow()));
    let (retention, generation, mut batch) = {
        let secrets = core.lifecycle.secrets().context("the node is sealed")?;
        // Events after a change of the feed belong to the task with the new settings, which starts
        // only at the next poll. A final delivery has an `end`, and uses the old settings on purpose.
        if end == u64::MAX {
            let feeds = internal_transactions::decide_on(core, &secrets, model::audit_feeds)?;
            let is_current = |it: &AuditFeedState| {
                it.row.set_at == feed.row.set_at && it.row.target.name == feed.row.target.name
            };
            if !feeds.iter().any(is_current) {
                return Ok(FeedDeliveryOutcome::Nothing);
            }
        }
        let model::ClusterInfo { id, partition, region, account, .. } = &*secrets.cluster;
        let [partition, region, account] =
            [partition.as_str(), region.as_str(), account.as_str()].map(str::to_owned);
        let source = ExportSource { cluster: id.to_string(), partition, region, account };
        let format =
            feed.row.target.format.parse().map_err(|problem| anyhow!("its format {problem}"))?;
        (
            internal_transactions::decide_on(core, &secrets, model::read_audit_retention_state)?,
            secrets.generation,
            destination.batch(format, source, core.config.feeds.request_bytes),
        )
    };
    let (reader, runtime) = (Arc::clone(core), Handle::current());
    let read = read_state(core, move |tables| {
        let archive =
            ArchiveReader::new(&reader, &retention, runtime, Instant::now() + ARCHIVE_TIMEOUT);
        let (next, added) = fill_batch(&reader, tables, &archive, first..size, &mut batch)?;
        Ok((next, added, batch.pack()))
    });
    let (next, added, packed) = read.await?;
    // If the node was sealed meanwhile, some events lack their encrypted fields.
    ensure!(core.lifecycle.may_release(generation), "the node is sealed");
    if let Some(mut packed) = packed {
        if let Some(key) = key {
            packed = key.encrypt_batch(packed).await?;
        }
        destination.deliver(packed).await?;
    }
    *key = None;
    (progress.next_sequence, progress.lost_events) =
        (next, progress.lost_events + next - first - added);
    Ok(if next < size { FeedDeliveryOutcome::Full } else { FeedDeliveryOutcome::All })
}

/// Adds events to `batch` until it is full. Returns the next sequence number and the number of
/// events added, which excludes discarded events.
fn fill_batch(
    core: &NodeCore,
    tables: &impl TablesReader,
    archive: &ArchiveReader<'_>,
    mut events: std::ops::Range<u64>,
    batch: &mut ExportBatch,
) -> Result<(u64, u64), ArchiveReadError> {
    let (start, mut added) = (window::first_unpruned(tables)?, 0);
    while !events.is_empty() && !batch.is_full() {
        let next = events.start;
        let end = events.end.min(next / WIDTH * WIDTH + WIDTH);
        let (records, end) = if next < start {
            // Read more blocks at a time as the batch grows.
            let blocks =
                (4 + added / WIDTH).min(start.min(events.end).div_ceil(WIDTH) - next / WIDTH);
            read_archived_blocks(
                tables,
                archive,
                next,
                start,
                usize::try_from(blocks).unwrap_or(1),
            )?
        } else {
            (window::records(tables, next..end)?, end)
        };
        for record in records.iter().skip_while(|record| record.sequence < next) {
            if batch.is_full() {
                return Ok((record.sequence, added));
            }
            batch.add(&render_event(core, record));
            added += 1;
        }
        events.start = end;
    }
    Ok((events.start, added))
}

/// Reads up to `count` archived blocks, starting with the one that contains event `next`. Returns
/// their records and the sequence number after them. If the events are gone, returns no records and
/// the end of the gap.
fn read_archived_blocks(
    tables: &impl TablesReader,
    archive: &ArchiveReader<'_>,
    next: u64,
    start: u64,
    count: usize,
) -> Result<(Vec<ArchivedRecord>, u64), ArchiveReadError> {
    let segment = match window::find_segment(tables, next, ScanOrder::Ascending)? {
        Some(segment) if segment.events.start <= next => segment,
        later => return Ok((Vec::new(), later.map_or(start, |it| it.events.start.min(start)))),
    };
    let block_idx = usize::try_from((next - segment.events.start) / WIDTH).expect("below 256");
    let blocks = archive.manifest(&segment).and_then(|manifest| {
        archive.blocks(&segment, &manifest, (block_idx..manifest.blocks.len()).take(count))
    });
    match blocks {
        Err(ArchiveReadError::Pruned) => Ok((Vec::new(), segment.events.end.min(start))),
        Err(error) => Err(error),
        Ok(blocks) => {
            let end = (next / WIDTH + blocks.len() as u64) * WIDTH;
            Ok((blocks.into_iter().flatten().collect(), end))
        }
    }
}
