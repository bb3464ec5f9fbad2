//! Searches for audit events on this node and in the archive. Each page takes a limited time.

mod archive;
mod lost;
mod read_ahead;
mod resolved;
mod source;

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use prost::Message as _;
use strongroom_audit::{AuditLeaf, segment::ArchivedRecord};
use strongroom_base::{AuditSequence, UnixMillis, limits};
use strongroom_jobs::audit::{
    ArchiveReadError, ArchiveReader, decrypt_body, render_event_of_history,
};
use strongroom_node::{core::NodeCore, secrets::work_deadline::WorkDeadline};
use strongroom_state::{ScanOrder, TablesError, TablesReader, window};

pub(super) use self::resolved::{ResolvedAuditFilter, UnconfirmedNames};
use self::{read_ahead::ReadAheadBuffer, source::AuditSearchSource};
use super::{
    AuditEventFilter, AuditEventPage,
    filter::{FilterMatch, match_caller},
};
use crate::services::audit::other_keys::hide_other_keys;

/// Number of leaves that are read at a time.
const LEAVES_PER_READ: usize = 256;
/// Reading a segment's manifest and index counts as examining this many leaves.
const SEGMENT_COST: usize = 16;

/// A page continues for at least this long even after it has examined enough leaves, because each
/// page costs round trips.
const PAGE_TIME_MIN: Duration = Duration::from_millis(250);
/// A page ends after this time, or after half of the caller's remaining time, however little it has
/// examined.
const PAGE_TIME_MAX: Duration = Duration::from_secs(5);

/// The start, direction and size limit of one page of an audit search.
#[derive(Clone, Copy)]
pub(super) struct AuditPageRequest {
    /// Whether the oldest or the newest audit events come first.
    pub(super) order: ScanOrder,
    /// The first sequence number to examine, or `None` to start at the oldest or newest event,
    /// depending on `order`.
    pub(super) at: Option<AuditSequence>,
    /// The maximum number of audit events in the page.
    pub(super) limit: usize,
    /// Whether this page begins the search.
    pub(super) is_first: bool,
}

/// Searches for one page of events, and stops early if the result can no longer be released. Reads
/// many leaves, so it must not run on a thread that serves requests.
pub(super) fn search_audit_events(
    core: &NodeCore,
    archive: &ArchiveReader<'_>,
    (resolved_filter, filter): (&ResolvedAuditFilter, &AuditEventFilter),
    page_request: AuditPageRequest,
    deadline: &WorkDeadline<'_>,
) -> Result<AuditEventPage, ArchiveReadError> {
    let view = core.replica.state.latest();
    let reader = view.reader();
    // Search only up to the size that this node has been notified of: later records may need a
    // keyring that is not loaded yet.
    let notified_size = *core.replica.audit_size.borrow();
    let size = AuditSequence(strongroom_state::audit_size(&reader)?.min(notified_size));
    let (range, start) = (
        sequence_range_to_search(&reader, size, filter, page_request)?,
        window::first_unpruned(&reader)?,
    );
    let page = AuditEventPage {
        events: Vec::new(),
        next_sequence: None,
        size,
        covered: 0..0,
        remaining: 0,
        lacks_events: false,
        unreadable_events: 0,
        lost_histories: Vec::new(),
        unconfirmed: resolved_filter.unconfirmed_names(&reader, size)?,
        selected: resolved_filter.selected_names(),
    };
    let mut page_search = AuditPageSearch {
        core,
        reader: &reader,
        resolved_filter,
        filter,
        page_request,
        deadline,
        page,
        scanned_count: 0,
        page_bytes: 0,
        began_at: Instant::now(),
        time_max: (deadline.time_remaining() / 2).min(PAGE_TIME_MAX),
        has_advanced: false,
        blocks_read: 0,
    };
    if let Some(earlier) =
        resolved_filter.earlier_histories.iter().find(|it| Some(it.history) == filter.lost_history)
    {
        return page_search.search_lost_history(archive, earlier).map(|()| page_search.page);
    }
    let parts = [range.start..range.end.min(start), range.start.max(start)..range.end];
    for part in in_scan_order(parts.into(), page_request.order) {
        if page_search.page.next_sequence.is_some()
            || part.is_empty()
            || matches!(resolved_filter.source, AuditSearchSource::Nothing)
        {
            continue;
        }
        if part.start >= start || filter.without_archive {
            page_search.search_node(part.clone(), part.start < start)?;
        } else if archive.is_configured() {
            page_search.search_archive(archive, part)?;
        } else {
            page_search.page.lacks_events = true;
        }
    }
    page_search.count_remaining(&range);
    page_search.page.covered = match (page_search.page.next_sequence, page_request.order) {
        (Some(next), ScanOrder::Ascending) => range.start..next.0,
        (Some(next), ScanOrder::Descending) => next.0..range.end,
        (None, _) => range,
    };
    page_search.report_lost_histories(archive);
    Ok(page_search.page)
}

/// Reverses an ascending list if the audit search goes from newest to oldest.
fn in_scan_order<T>(mut ascending: Vec<T>, order: ScanOrder) -> Vec<T> {
    if order == ScanOrder::Descending {
        ascending.reverse();
    }
    ascending
}

/// The state of an audit search while it fills one page.
struct AuditPageSearch<'a, T> {
    core: &'a NodeCore,
    /// The view of the replicated state in which the audit records are read.
    reader: &'a T,
    /// The ids that the filter's key and principal names stand for, and what the caller may see.
    resolved_filter: &'a ResolvedAuditFilter,
    filter: &'a AuditEventFilter,
    /// The start, direction and size limit of the page of audit events.
    page_request: AuditPageRequest,
    /// Stops the audit search when the caller's time is up, or the node is sealed.
    deadline: &'a WorkDeadline<'a>,
    /// The matching audit events found so far.
    page: AuditEventPage,
    /// How many audit records this page has examined. Opening an archived segment counts as
    /// several.
    scanned_count: usize,
    /// The encoded size of the audit events found so far, which limits the page.
    page_bytes: usize,
    began_at: Instant,
    /// How long the search for this page may take before it returns what it has found.
    time_max: Duration,
    /// Whether the search has made progress, so that the next page would begin later than this one.
    has_advanced: bool,
    /// Number of blocks read from the archive.
    blocks_read: usize,
}

impl<T: TablesReader> AuditPageSearch<'_, T> {
    /// Returns whether the page must end before the events `rest`, because it is full or out of
    /// time. If so, the next page begins there.
    fn ends_before(&mut self, rest: &Range<u64>) -> bool {
        let took = self.began_at.elapsed();
        let is_late = (self.scanned_count >= limits::EVENTS_SCAN_MAX && took >= PAGE_TIME_MIN)
            || (self.has_advanced && took >= self.time_max);
        if is_late {
            self.page.next_sequence = Some(first_in_order(rest, self.page_request.order));
        }
        is_late || self.is_full_before(rest)
    }

    /// Returns whether the page is full, ignoring its time budget. Used for events that have
    /// already been fetched from the archive, which the next page would have to fetch again.
    fn is_full_before(&mut self, rest: &Range<u64>) -> bool {
        let ends = self.page.events.len() == self.page_request.limit
            || self.page_bytes >= limits::EVENTS_PAGE_BYTES_MAX
            || (rest.end - rest.start > 1 && self.deadline.has_expired());
        self.page.next_sequence = ends.then(|| first_in_order(rest, self.page_request.order));
        ends
    }

    /// Counts the events of `range` that are left for later pages.
    fn count_remaining(&mut self, range: &Range<u64>) {
        self.page.remaining =
            self.page.next_sequence.map_or(0, |next| match self.page_request.order {
                ScanOrder::Ascending => range.end.saturating_sub(next.0),
                ScanOrder::Descending => (next.0 + 1).saturating_sub(range.start),
            });
    }

    /// Adds an event to the page if it matches. Calls `body` only if the leaf matches; if that
    /// returns `None`, the body in `record` is used.
    fn add_if_matching(
        &mut self,
        mut record: ArchivedRecord,
        body: impl FnOnce() -> Result<Option<Vec<u8>>, TablesError>,
    ) -> Result<(), TablesError> {
        self.scanned_count += 1;
        self.has_advanced = true;
        let Ok(leaf) = AuditLeaf::decode(&record.leaf) else {
            self.page.unreadable_events += 1;
            return Ok(());
        };
        let AuditEventFilter { from, to, .. } = *self.filter;
        let resolved = self.resolved_filter;
        if !resolved.covers_leaf(&leaf) {
            return Ok(());
        }
        self.page.unconfirmed.confirm_by_leaf(resolved, &leaf);
        let is_in_period = from <= record.committed_at && (to.0 == 0 || record.committed_at < to);
        if !is_in_period || !self.filter.may_match_leaf(&leaf) {
            return Ok(());
        }
        record.body = body()?.unwrap_or(record.body);
        if self.filter.rules_out(|| decrypt_body(self.core, self.filter.lost_history, &record)) {
            return Ok(());
        }
        let mut event = render_event_of_history(self.core, self.filter.lost_history, &record);
        let keys = resolved.selected_keys(&leaf, &event);
        if let Some(keys) = &keys {
            if keys.is_empty() {
                // Only the body says by which alias an earlier key of the alias was named.
                self.page.unreadable_events += u32::from(!event.complete);
                return Ok(());
            }
            if resolved.hides_other_keys {
                hide_other_keys(&mut event, keys);
            }
        }
        let detail = resolved.caller_detail.as_ref();
        let caller = detail.map_or(FilterMatch::Yes, |detail| match_caller(detail, &event));
        self.page.unconfirmed.caller &= caller != FilterMatch::Yes;
        let fits = self.filter.match_operations(&mut event, keys.as_ref(), caller);
        self.page.unreadable_events += u32::from(fits.contains(&FilterMatch::Unknown));
        if fits.contains(&FilterMatch::Yes) {
            self.page.unconfirmed.credential = false;
            self.page_bytes += event.encoded_len();
            self.page.events.push(event);
        }
        Ok(())
    }

    /// Searches the events on this node or, with `is_pruned`, the leaves that it keeps of pruned
    /// events.
    fn search_node(&mut self, mut range: Range<u64>, is_pruned: bool) -> Result<(), TablesError> {
        let (reader, order) = (self.reader, self.page_request.order);
        let mut leaves = ReadAheadBuffer::new(order, read_ahead::LEAVES_MAX);
        let mut bodies = ReadAheadBuffer::new(order, read_ahead::BODIES_MAX);
        while !range.is_empty() {
            let sequences = if is_pruned {
                window::retained_leaves(reader, range.clone(), order, LEAVES_PER_READ)?
            } else {
                self.resolved_filter.source.next_candidates(
                    reader,
                    AuditSequence(range.start)..AuditSequence(range.end),
                    order,
                )?
            };
            let Some(AuditSequence(last)) = sequences.last().copied() else { break };
            if self.deadline.has_expired() {
                self.page.next_sequence = Some(first_in_order(&range, order));
                break;
            }
            for at @ AuditSequence(sequence) in sequences {
                if self.ends_before(&(sequence..sequence + 1)) {
                    return Ok(());
                }
                let stored = if is_pruned {
                    strongroom_state::audit_leaf(reader, at)?
                } else {
                    leaves.take(sequence, |events| read_ahead::read_audit_leaves(reader, events))?
                };
                let Some(stored) = stored else { continue };
                let record = ArchivedRecord {
                    sequence,
                    committed_at: stored.committed_at,
                    leaf: stored.leaf,
                    body: Vec::new(),
                };
                self.add_if_matching(record, || {
                    if is_pruned {
                        return Ok(None);
                    }
                    bodies.take(sequence, |events| read_ahead::read_audit_bodies(reader, events))
                })?;
            }
            advance_past(&mut range, &(last..last + 1), order);
        }
        Ok(())
    }
}

/// Removes `done`, and everything before it in the search order, from `range`.
fn advance_past(range: &mut Range<u64>, done: &Range<u64>, order: ScanOrder) {
    match order {
        ScanOrder::Ascending => range.start = done.end,
        ScanOrder::Descending => range.end = done.start,
    }
}

/// Returns the first sequence number of a non-empty range in the search order.
fn first_in_order(range: &Range<u64>, order: ScanOrder) -> AuditSequence {
    AuditSequence(if order == ScanOrder::Ascending { range.start } else { range.end - 1 })
}

/// Locates the first event committed at or after `time`. Returns an empty range at that event if it
/// is still on the node, or else the range of its archived segment.
pub(super) fn locate_time(
    reader: &impl TablesReader,
    time: UnixMillis,
) -> Result<Range<u64>, TablesError> {
    let start = window::first_unpruned(reader)?;
    let AuditSequence(resolved) =
        strongroom_state::first_leaf_not_before(reader, time, AuditSequence(0))?;
    if resolved > start {
        return Ok(resolved..resolved);
    }
    let (mut low, mut high, mut end) = (0, start, start);
    while low < high {
        let middle = low + (high - low) / 2;
        match window::find_segment(reader, middle, ScanOrder::Ascending)? {
            Some(segment) if segment.last_event_at < time => low = segment.events.end,
            segment => (high, end) = (middle, segment.map_or(end, |it| it.events.end)),
        }
    }
    Ok(low.min(start)..end.min(start))
}

/// Returns the sequence numbers of the audit events that lie in the filter's time range and are not
/// before the page's start.
fn sequence_range_to_search(
    reader: &impl TablesReader,
    size: AuditSequence,
    filter: &AuditEventFilter,
    search: AuditPageRequest,
) -> Result<Range<u64>, TablesError> {
    let mut start = if filter.from.0 > 0 { locate_time(reader, filter.from)?.start } else { 0 };
    let mut end =
        if filter.to.0 > 0 { locate_time(reader, filter.to)?.end.min(size.0) } else { size.0 };
    match (search.at, search.order) {
        (Some(at), ScanOrder::Ascending) => start = start.max(at.0),
        (Some(at), ScanOrder::Descending) => end = end.min(at.0.saturating_add(1)),
        (None, _) => {}
    }
    Ok(start..end)
}

/// Encodes the token of a page that begins at `at`.
pub(super) fn encode_page_token(at: AuditSequence, order: ScanOrder) -> String {
    let direction = if order == ScanOrder::Ascending { 'a' } else { 'd' };
    format!("{direction}{}", at.0)
}

/// Decodes the position in a page token. Returns `None` if the token is malformed or is for the
/// opposite order.
pub(super) fn decode_page_token(text: &str, order: ScanOrder) -> Option<AuditSequence> {
    let direction = if order == ScanOrder::Ascending { 'a' } else { 'd' };
    let digits = text.strip_prefix(direction)?;
    if digits.is_empty() || digits.len() > 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok().map(AuditSequence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_of_the_other_order_or_of_no_order_is_refused() {
        let token = encode_page_token(AuditSequence(7), ScanOrder::Ascending);
        assert_eq!(decode_page_token(&token, ScanOrder::Descending), None);
        for text in ["", "a", "7", "a-1", "a 1", "a184467440737095516160"] {
            assert_eq!(decode_page_token(text, ScanOrder::Ascending), None, "{text}");
        }
        assert_eq!(decode_page_token(&token, ScanOrder::Ascending), Some(AuditSequence(7)));
    }
}
