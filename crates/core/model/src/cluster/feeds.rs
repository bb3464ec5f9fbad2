//! Audit feeds, which deliver audit events to other systems (ADR 0058).

use strongroom_audit::{AuditFact, FactName, Operation, Reason};
use strongroom_base::Revision;

use super::backups::{truncate_failure_message, with_object_store};
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessProof, permit_on_account},
    },
    decision::{Decision, DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FEEDS_MAX, FieldProblem, QuotaKind, Refusal},
    events::EventDraft,
    keys::usage::key_for_feed,
    references::KeyReference,
    rows::{
        AuditFeed, FeedProgress, FeedTarget,
        migration::name_hash,
        read::{FoundRow, ReadError},
        tables::{RowId, RowTable},
    },
};

/// An audit feed as read from the state, with its slot and whether it is paused.
#[derive(Clone)]
pub struct AuditFeedState {
    /// The feed's position among the fixed number of feed rows, which is also its row id.
    slot: u8,
    /// The feed's settings and progress.
    pub row: FoundRow<AuditFeed>,
    /// Whether the feed is paused, because the cluster was restored after it was set.
    pub is_paused: bool,
    /// Whether the feed waits until an administrator accepts its new event names. It keeps its
    /// events meanwhile, like a feed that is slow.
    pub is_held: bool,
}

impl AuditFeedState {
    /// Returns whether unarchived events must be kept until this feed has delivered them. If the
    /// operator chose to discard such events (`discards`), a paused or failing feed does not hold
    /// them back.
    #[must_use]
    pub fn blocks_pruning(&self, discards: bool) -> bool {
        // A held feed is not tried, so its last problem says nothing about the present.
        !discards || (!self.is_paused && (self.is_held || self.row.progress.problem.is_empty()))
    }
}

fn audit_feed_row_id(slot: u8) -> RowId {
    RowId::from_slice(&[slot]).expect("one byte is a row id")
}

/// Reads all audit feeds into the decision's read set, including the empty slots.
pub(super) fn read_audit_feeds(
    reader: &mut DecisionReader<'_>,
) -> Result<Vec<AuditFeedState>, ReadError> {
    let (mut feeds, history) = (Vec::new(), reader.ctx.cluster.history);
    for slot in 0..FEEDS_MAX {
        let row = reader.find::<AuditFeed>(audit_feed_row_id(slot))?;
        feeds.extend(row.map(|row| AuditFeedState {
            slot,
            is_paused: row.history != history,
            is_held: reader.ctx.cluster.migration.holds_name(&name_hash(
                reader.ctx.index,
                RowTable::AuditFeeds,
                &row.target.name,
            )),
            row,
        }));
    }
    Ok(feeds)
}

/// Reads all audit feeds, without an access check.
pub fn audit_feeds(ctx: &DecisionContext<'_>) -> Result<Vec<AuditFeedState>, ReadError> {
    read_audit_feeds(&mut DecisionReader::for_cluster(ctx))
}

/// Whether an audit feed is being created, replaced or updated, and from which event it delivers.
#[derive(Clone, Copy)]
pub enum FeedStart {
    /// A new feed that starts with the next event, which has this sequence number.
    Now(u64),
    /// A new feed that starts with the oldest event, which has this sequence number.
    Oldest(u64),
    /// Replaces the feed with the same name, and continues from its position.
    Replaced,
    /// Updates the feed with the same name, with settings that were derived from its current ones.
    Updated {
        /// The revision at which those current settings were set. The update is refused if they
        /// have changed since.
        based_on: Revision,
        /// The sequence number of the event to rewind to, if any.
        rewind_to: Option<u64>,
    },
}

/// Creates, replaces or updates an audit feed.
pub fn set_audit_feed(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    target: &FeedTarget,
    key: Option<&KeyReference>,
    start: FeedStart,
) -> Result<DecisionOutcome<()>, ReadError> {
    let operation = match start {
        FeedStart::Updated { .. } => Operation::UpdateAuditFeed,
        _ => Operation::CreateAuditFeed,
    };
    let begins = match start {
        FeedStart::Now(_) => "now",
        FeedStart::Oldest(_) => "with the oldest event",
        FeedStart::Updated { rewind_to: Some(first), .. } => &format!("again with event {first}"),
        FeedStart::Updated { .. } | FeedStart::Replaced => "where it is",
    };
    let every = (target.every_ms / 1000).to_string();
    let values = [
        ("name", &*target.name),
        ("format", &target.format),
        ("destination", &target.destination),
        ("every_seconds", &every),
        ("begins", begins),
    ];
    let event =
        values.iter().fold(EventDraft::by_caller(caller, operation), |it, (name, value)| {
            it.parameter(*name, value)
        });
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    // A feed reads the audit log on the caller's behalf, so the caller needs that permission too.
    or_refuse!(reader, event, permit_on_account(&mut reader, caller, Operation::TailEvents)?);
    let key = match key.map(|key| key_for_feed(&mut reader, caller, key)).transpose()?.transpose() {
        Ok(key) => key,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };
    let (event, feeds) = (event.key(key), read_audit_feeds(&mut reader)?);
    let (slot, progress) = match slot_and_progress(&feeds, &target.name, start) {
        Ok(position) => position,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };
    let request =
        values.iter().fold(ChangeRequest::new(operation), |it, (name, value)| it.with(name, value));
    let request = key.iter().fold(request, |request, key| request.with("key_id", key));
    let request = match target.client_identity.expose() {
        [] => request,
        identity => request.with_secret(ctx, "client_identity", identity),
    };
    if let Err(refusal) = require_approval(
        &mut reader,
        caller,
        with_object_store(ctx, request, Some(&target.access)),
    )? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    let (history, set_at) = (ctx.cluster.history, writer.revision());
    let target = target.duplicate();
    writer.put(audit_feed_row_id(slot), AuditFeed { target, key, history, set_at, progress });
    Ok(writer.allow(event, ()))
}

/// Returns the row slot for a feed that is being set, and the progress that it starts with.
fn slot_and_progress(
    feeds: &[AuditFeedState],
    name: &str,
    start: FeedStart,
) -> Result<(u8, FeedProgress), Refusal> {
    let present = feeds.iter().find(|feed| feed.row.target.name == name);
    if let FeedStart::Now(next_sequence) | FeedStart::Oldest(next_sequence) = start {
        if present.is_some() {
            return Err(Refusal::FeedExists);
        }
        let free = (0..FEEDS_MAX).find(|slot| feeds.iter().all(|feed| feed.slot != *slot));
        return Ok((
            free.ok_or(Refusal::LimitExceeded(QuotaKind::Feeds))?,
            FeedProgress { next_sequence, ..FeedProgress::default() },
        ));
    }
    let AuditFeedState { slot, row, .. } = present.ok_or(Refusal::FeedNotFound)?;
    let mut progress = FeedProgress { problem: String::new(), ..row.progress };
    if let FeedStart::Updated { based_on, rewind_to } = start {
        if based_on != row.set_at {
            return Err(Refusal::invalid(
                "name",
                FieldProblem::Malformed("a feed that nobody else changes at the same time"),
            ));
        }
        // Never move forward, which would hide events from the receiver.
        progress.next_sequence = progress.next_sequence.min(rewind_to.unwrap_or(u64::MAX));
    }
    Ok((*slot, progress))
}

/// Deletes an audit feed.
pub fn delete_audit_feed(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &str,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::DeleteAuditFeed;
    let (event, mut reader) = (
        EventDraft::by_caller(caller, OPERATION).parameter("name", name),
        DecisionReader::for_caller(ctx, caller),
    );
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, OPERATION)?);
    let Some(feed) =
        read_audit_feeds(&mut reader)?.into_iter().find(|feed| feed.row.target.name == name)
    else {
        return Ok(reader.refuse(event, Refusal::FeedNotFound));
    };
    if let Err(refusal) =
        require_approval(&mut reader, caller, ChangeRequest::new(OPERATION).with("name", name))?
    {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    writer.delete(RowTable::AuditFeeds, audit_feed_row_id(feed.slot));
    Ok(writer.allow(event, ()))
}

/// Stores a feed's delivery progress. Returns `None` if that is already stored, or if the feed was
/// changed meanwhile. An audit event is recorded only if the feed lost events, starts to fail, or
/// recovers.
pub fn record_feed_progress(
    ctx: &DecisionContext<'_>,
    feed: &AuditFeedState,
    progress: &FeedProgress,
) -> Result<Option<Decision>, ReadError> {
    let progress =
        FeedProgress { problem: truncate_failure_message(&progress.problem), ..*progress };
    let mut reader = DecisionReader::for_cluster(ctx);
    let is_due = |row: &FoundRow<AuditFeed>| {
        (row.history, row.set_at) == (feed.row.history, feed.row.set_at)
            && row.progress != progress
            && row.progress.next_sequence <= progress.next_sequence
    };
    let Some(row) = reader.find::<AuditFeed>(audit_feed_row_id(feed.slot))?.filter(is_due) else {
        return Ok(None);
    };
    let (lost, fails) = (
        progress.lost_events.saturating_sub(row.progress.lost_events),
        !progress.problem.is_empty(),
    );
    let is_recorded = lost > 0 || fails == row.progress.problem.is_empty();
    let event =
        EventDraft::by_cluster(Operation::DeliverEvents).parameter("name", &row.target.name);
    let event = event.fact(AuditFact::Number(FactName::FirstSequence, progress.next_sequence));
    let event = match (lost, fails) {
        (0, false) => event,
        (0, true) => event.refused_for(Reason::FeedFailed),
        _ => event.parameter("lost", &lost.to_string()).refused_for(Reason::EventsPruned),
    };
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    writer.put(
        audit_feed_row_id(feed.slot),
        AuditFeed { target: row.target.duplicate(), progress, ..*row },
    );
    let decision = writer.finish(event);
    Ok(Some(if is_recorded { decision } else { decision.without_audit_record() }))
}
