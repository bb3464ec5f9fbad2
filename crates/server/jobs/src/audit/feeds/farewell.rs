//! Tells a feed's receiver that the feed was deleted or redirected, which an intruder would do
//! first.

use std::sync::Arc;

use anyhow::Context as _;
use strongroom_audit::{AuditLeaf, LeafOutcome, Operation};
use strongroom_model::AuditFeedState;
use strongroom_node::core::NodeCore;
use strongroom_state::window;
use tokio::task::JoinSet;

use super::{deliver_batch, open_destination, read_state, render_event};

/// Detects deleted or redirected feeds, and runs a final delivery to each old destination.
#[derive(Default)]
pub(super) struct FinalDeliveries {
    /// The audit feeds at the previous check, kept to detect which were deleted or redirected.
    last_seen_feeds: Vec<AuditFeedState>,
    /// Size of the audit log just before `last_seen_feeds` was read.
    audit_size: u64,
    /// The running tasks, each of which tells a removed audit feed's old destination about its
    /// removal.
    deliveries: JoinSet<()>,
}

impl FinalDeliveries {
    /// Starts a final delivery to each destination that has disappeared since the last call.
    /// `feeds` is `None` unless this node is the leader.
    pub(super) fn start_for_removed_feeds(
        &mut self,
        core: &Arc<NodeCore>,
        feeds: Option<&[AuditFeedState]>,
        size: u64,
    ) {
        let Some(feeds) = feeds else {
            // Feeds contain credentials, which a sealed node must not keep.
            *self = Self::default();
            return;
        };
        while self.deliveries.try_join_next().is_some() {}
        let since = std::mem::replace(&mut self.audit_size, size);
        for old in std::mem::replace(&mut self.last_seen_feeds, feeds.to_vec()) {
            if old.is_paused
                || old.is_held
                || feeds.iter().any(|feed| receiver_identity(feed) == receiver_identity(&old))
            {
                continue;
            }
            let core = Arc::clone(core);
            self.deliveries.spawn(async move {
                if let Err(error) = deliver_final_events(&core, &old, since).await {
                    tracing::warn!(feed = old.row.target.name, %error, "the end of a feed was not delivered");
                }
            });
        }
    }
}

/// Returns an audit feed's name, destination and endpoint. If one of them changes, the feed counts
/// as redirected.
fn receiver_identity(feed: &AuditFeedState) -> [&str; 3] {
    let target = &feed.row.target;
    [&target.name, &target.destination, &target.access.endpoint]
}

/// Delivers the event that deleted or redirected a feed to its old destination.
///
/// The feed may belong to an intruder, so it gets at most one batch of its backlog, and no later
/// events.
async fn deliver_final_events(
    core: &Arc<NodeCore>,
    feed: &AuditFeedState,
    since: u64,
) -> anyhow::Result<()> {
    let last = find_last_feed_change(core, feed.row.target.name.clone(), since).await?;
    core.replica.audit_size.subscribe().wait_for(|size| *size > last).await?;
    let destination =
        open_destination(&core.config.feeds, core.config.cluster.id, &feed.row.target)?;
    let mut progress = feed.row.progress.clone();
    while progress.next_sequence <= last {
        deliver_batch(core, feed, &destination, &mut None, &mut progress, last + 1).await?;
        progress.next_sequence = progress.next_sequence.max(last);
    }
    Ok(())
}

/// Returns the sequence number of the latest event that created, updated or deleted the named feed.
async fn find_last_feed_change(
    core: &Arc<NodeCore>,
    name: String,
    since: u64,
) -> anyhow::Result<u64> {
    let is_change = |leaf: AuditLeaf| {
        leaf.outcome == LeafOutcome::Success
            && matches!(
                leaf.operation,
                Operation::DeleteAuditFeed
                    | Operation::UpdateAuditFeed
                    | Operation::CreateAuditFeed
            )
    };
    let reader = Arc::clone(core);
    let found = read_state(core, move |tables| {
        let records = window::records(
            tables,
            since.max(window::first_unpruned(tables)?)..strongroom_state::audit_size(tables)?,
        )?;
        let mut changes =
            records.iter().filter(|record| AuditLeaf::decode(&record.leaf).is_ok_and(is_change));
        let end = changes
            .rfind(|record| render_event(&reader, record).parameters.get("name") == Some(&name));
        Ok(end.map(|record| record.sequence))
    });
    found.await?.context("its event was pruned")
}
