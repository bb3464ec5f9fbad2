//! Finds events, on this node and in the archive; each page reads a bounded number of them.

mod lost;

use std::{collections::BTreeSet, ops::Range};

use prost::Message as _;
use strongroom_audit::{
    Leaf,
    segment::{Manifest, Record, blocks_with},
    tile::WIDTH,
};
use strongroom_base::{AuditSequence, KeyId, PrincipalId, UnixMillis, limits};
use strongroom_model::{self as model, AuditPlan, Basis, EarlierHistory, KeyScope, ReadError};
use strongroom_node::{
    commit::turns::Patience,
    core::Core,
    jobs::audit::{Archived, PastError, render_of},
};
use strongroom_state::{Order, TablesError, TablesReader, window};

use super::{Filter, Page, filter::Fit};
use crate::services::audit::one_key::hide_other_keys;

/// Leaves that are read at a time.
const CHUNK: usize = 256;
/// The manifest and the index of a segment count as this many leaves.
const SEGMENT_COST: usize = 16;

/// Where a search begins, its direction, and how much it may find.
#[derive(Clone, Copy)]
pub(super) struct Search {
    pub(super) order: Order,
    /// First sequence number to examine; `None`: from the end that `order` names.
    pub(super) at: Option<AuditSequence>,
    pub(super) limit: usize,
}

/// The source of the leaves: an index, or the log itself.
enum Source {
    All,
    Key(KeyId),
    /// All who had a name.
    Principals(BTreeSet<PrincipalId>),
    Nothing,
}

impl Source {
    fn id(&self) -> Option<&[u8; 16]> {
        match self {
            Self::Key(key) => Some(key.as_bytes()),
            Self::Principals(ids) => {
                ids.first().filter(|_| ids.len() == 1).map(PrincipalId::as_bytes)
            }
            Self::All | Self::Nothing => None,
        }
    }

    fn has(&self, leaf: &Leaf) -> bool {
        match self {
            Self::Key(key) => leaf.key == Some(*key) || leaf.further_keys.contains(key),
            Self::Principals(ids) => leaf.principal.is_some_and(|id| ids.contains(&id)),
            Self::All => true,
            Self::Nothing => false,
        }
    }

    fn page(
        &self,
        reader: &impl TablesReader,
        range: Range<AuditSequence>,
        order: Order,
    ) -> Result<Vec<AuditSequence>, TablesError> {
        match self {
            Self::Nothing => Ok(Vec::new()),
            Self::Key(key) => strongroom_state::leaves_by_key(reader, key, range, order, CHUNK),
            Self::Principals(ids) => {
                let mut all = BTreeSet::new();
                for id in ids {
                    all.extend(strongroom_state::leaves_by_principal(
                        reader,
                        id,
                        range.clone(),
                        order,
                        CHUNK,
                    )?);
                }
                Ok(in_order(all.into_iter().collect(), order).into_iter().take(CHUNK).collect())
            }
            Self::All => {
                let chunk = CHUNK as u64;
                Ok(match order {
                    Order::Ascending => (range.start.0..range.end.0.min(range.start.0 + chunk))
                        .map(AuditSequence)
                        .collect(),
                    Order::Descending => (range.start.0.max(range.end.0.saturating_sub(chunk))
                        ..range.end.0)
                        .rev()
                        .map(AuditSequence)
                        .collect(),
                })
            }
        }
    }
}

/// The objects that a filter names, as of the state on which its caller was authorised.
pub(super) struct Resolved {
    source: Source,
    /// Compared with the leaves of `source`.
    principals: Option<BTreeSet<PrincipalId>>,
    scope: KeyScope,
    pub(super) plan: AuditPlan,
    pub(super) earlier: Vec<EarlierHistory>,
}

impl Resolved {
    /// Looks up the names in `filter`.
    ///
    /// # Errors
    ///
    /// What the rows' reader reports.
    pub(super) fn new(
        basis: &Basis<'_>,
        filter: &Filter,
        scope: KeyScope,
    ) -> Result<Self, ReadError> {
        let principals = filter
            .principal
            .as_ref()
            .map(|name| model::resolve_principals(basis, name))
            .transpose()?;
        let source = match (scope, &filter.key, &principals) {
            (_, _, Some(ids)) if ids.is_empty() => Source::Nothing,
            // Not by the filter again: its alias may have moved since the decision.
            (KeyScope::Only(key), ..) => Source::Key(key),
            (_, Some(key), _) => {
                model::resolve_key(basis, key)?.map_or(Source::Nothing, Source::Key)
            }
            (_, None, Some(ids)) => Source::Principals(ids.clone()),
            (_, None, None) => Source::All,
        };
        Ok(Self {
            source,
            principals,
            scope,
            plan: model::audit_plan(basis)?,
            earlier: basis.cluster.earlier.clone(),
        })
    }
}

/// Searches for a page of events; ends early if no caller waits for it any more. Reads many leaves,
/// so don't call it on a thread that others wait for.
pub(super) fn run(
    core: &Core,
    archive: &Archived<'_>,
    (found, filter): (&Resolved, &Filter),
    search: Search,
    patience: &Patience<'_>,
) -> Result<Page, PastError> {
    let view = core.replica.state.latest();
    let reader = view.reader();
    // Only up to the size that this node was notified of: the keyring for later bodies may not be
    // open.
    let heard = *core.replica.audit_size.borrow();
    let size = AuditSequence(strongroom_state::audit_size(&reader)?.min(heard));
    let (range, start) = (bounds(&reader, size, filter, search)?, window::start(&reader)?);
    let page = Page {
        events: Vec::new(),
        next: None,
        size,
        lacks_events: false,
        unreadable_events: 0,
        lost_histories: Vec::new(),
    };
    let mut walk =
        Walk { core, reader: &reader, found, filter, search, patience, page, scanned: 0, bytes: 0 };
    if let Some(earlier) = found.earlier.iter().find(|it| Some(it.history) == filter.lost_history) {
        return walk.in_lost_history(archive, earlier).map(|()| walk.page);
    }
    let parts = [range.start..range.end.min(start), range.start.max(start)..range.end];
    for part in in_order(parts.into(), search.order) {
        if walk.page.next.is_some() || part.is_empty() || matches!(found.source, Source::Nothing) {
            continue;
        }
        if part.start >= start || filter.without_archive {
            walk.on_node(part.clone(), part.start < start)?;
        } else if archive.exists() {
            walk.in_archive(archive, part)?;
        } else {
            walk.page.lacks_events = true;
        }
    }
    walk.note_lost_histories(archive, range);
    Ok(walk.page)
}

fn in_order<T>(mut ascending: Vec<T>, order: Order) -> Vec<T> {
    if order == Order::Descending {
        ascending.reverse();
    }
    ascending
}

/// A page while it is filled.
struct Walk<'a, T> {
    core: &'a Core,
    reader: &'a T,
    found: &'a Resolved,
    filter: &'a Filter,
    search: Search,
    patience: &'a Patience<'a>,
    page: Page,
    scanned: usize,
    bytes: usize,
}

impl<T: TablesReader> Walk<'_, T> {
    /// Whether the page ends before the first event of `rest`, at which the next one then begins.
    fn ends_before(&mut self, rest: &Range<u64>) -> bool {
        let ends = self.page.events.len() == self.search.limit
            || self.scanned >= limits::EVENTS_SCAN_MAX
            || self.bytes >= limits::EVENTS_PAGE_BYTES_MAX
            || (rest.end - rest.start > 1 && self.patience.is_over());
        self.page.next = ends.then(|| first(rest, self.search.order));
        ends
    }

    /// Adds an event if it fits. Only then is `body` asked for its body, unless `record` has it.
    fn offer(
        &mut self,
        mut record: Record,
        body: impl FnOnce() -> Result<Option<Vec<u8>>, TablesError>,
    ) -> Result<(), TablesError> {
        self.scanned += 1;
        let Ok(leaf) = Leaf::decode(&record.leaf) else {
            self.page.unreadable_events += 1;
            return Ok(());
        };
        let Filter { from, to, .. } = *self.filter;
        let fits = self.found.source.has(&leaf)
            && self
                .found
                .principals
                .as_ref()
                .is_none_or(|ids| leaf.principal.is_some_and(|id| ids.contains(&id)))
            && (from <= record.stamp && (to.0 == 0 || record.stamp < to))
            && self.filter.fits(&leaf);
        if fits {
            record.body = body()?.unwrap_or(record.body);
            let mut event = render_of(self.core, self.filter.lost_history, &record);
            self.bytes += event.encoded_len();
            let key = match self.found.source {
                Source::Key(key) => Some(key.to_string()),
                _ => None,
            };
            if let KeyScope::Only(key) = self.found.scope {
                hide_other_keys(&mut event, &key.to_string());
            }
            let fits = self.filter.fit_operations(&mut event, key.as_deref());
            self.page.unreadable_events += u32::from(fits.contains(&Fit::Unknown));
            if fits.contains(&Fit::Yes) {
                self.page.events.push(event);
            }
        }
        Ok(())
    }

    /// Searches the window, or the leaves that are kept of pruned events.
    fn on_node(&mut self, mut range: Range<u64>, is_pruned: bool) -> Result<(), TablesError> {
        let (reader, order) = (self.reader, self.search.order);
        while !range.is_empty() {
            let sequences = if is_pruned {
                window::kept_leaves(reader, range.clone(), order, CHUNK)?
            } else {
                self.found.source.page(
                    reader,
                    AuditSequence(range.start)..AuditSequence(range.end),
                    order,
                )?
            };
            let Some(AuditSequence(last)) = sequences.last().copied() else { break };
            if self.patience.is_over() {
                self.page.next = Some(first(&range, order));
                break;
            }
            for at @ AuditSequence(sequence) in sequences {
                if self.ends_before(&(sequence..sequence + 1)) {
                    return Ok(());
                }
                let Some(stored) = strongroom_state::leaf(reader, at)? else { continue };
                let record =
                    Record { sequence, stamp: stored.stamp, leaf: stored.leaf, body: Vec::new() };
                self.offer(record, || strongroom_state::body(reader, at))?;
            }
            pass(&mut range, &(last..last + 1), order);
        }
        Ok(())
    }

    fn in_archive(
        &mut self,
        archive: &Archived<'_>,
        mut range: Range<u64>,
    ) -> Result<(), PastError> {
        let order = self.search.order;
        while !range.is_empty() && !self.ends_before(&range) {
            let segment = window::segment(self.reader, first(&range, order).0, order)?;
            let overlaps =
                |it: &window::Segment| it.events.start < range.end && range.start < it.events.end;
            self.page.lacks_events |=
                segment.as_ref().is_none_or(|it| !it.events.contains(&first(&range, order).0));
            let Some(segment) = segment.filter(overlaps) else { break };
            match self.in_segment(archive, &segment, &mut range) {
                Ok(()) if self.page.next.is_some() => break,
                done @ (Ok(()) | Err(PastError::Pruned)) => {
                    self.page.lacks_events |= done.is_err();
                    pass(&mut range, &segment.events, order);
                }
                // The next page says what is wrong, if it still is.
                Err(_) if self.scanned > SEGMENT_COST => {
                    self.page.next = Some(first(&range, order));
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Takes what it has searched out of `range`.
    fn in_segment(
        &mut self,
        archive: &Archived<'_>,
        segment: &window::Segment,
        range: &mut Range<u64>,
    ) -> Result<(), PastError> {
        self.scanned += SEGMENT_COST;
        self.in_blocks(archive, segment, &archive.manifest(segment)?, range)
    }

    fn in_blocks(
        &mut self,
        archive: &Archived<'_>,
        segment: &window::Segment,
        manifest: &Manifest,
        range: &mut Range<u64>,
    ) -> Result<(), PastError> {
        let order = self.search.order;
        let places: Vec<usize> = match self.found.source.id() {
            Some(id) => {
                blocks_with(&archive.index(segment, manifest)?, id).map(usize::from).collect()
            }
            None => (0..manifest.blocks.len()).collect(),
        };
        for place in in_order(places, order) {
            let from = segment.events.start + WIDTH * place as u64;
            let events =
                from.max(range.start)..(from + WIDTH).min(range.end).min(segment.events.end);
            let before = place.checked_sub(1).map(|place| manifest.blocks[place].last);
            let is_later =
                self.filter.to.0 > 0 && before.is_some_and(|last| last >= self.filter.to);
            if events.is_empty() || is_later || manifest.blocks[place].last < self.filter.from {
                continue;
            }
            if self.ends_before(&events) {
                return Ok(());
            }
            for record in in_order(archive.block(segment, manifest, place)?, order) {
                if events.contains(&record.sequence) {
                    if self.ends_before(&(record.sequence..record.sequence + 1)) {
                        return Ok(());
                    }
                    self.offer(record, || Ok(None))?;
                }
            }
            pass(range, &events, order);
        }
        Ok(())
    }
}

/// Takes `done`, and all that a search meets before it, out of `range`.
fn pass(range: &mut Range<u64>, done: &Range<u64>, order: Order) {
    match order {
        Order::Ascending => range.start = done.end,
        Order::Descending => range.end = done.start,
    }
}

/// Where a search of a non-empty range begins.
fn first(range: &Range<u64>, order: Order) -> AuditSequence {
    AuditSequence(if order == Order::Ascending { range.start } else { range.end - 1 })
}

/// Events around the first one that was committed at `time` or later: exactly that one in the window, and its
/// segment before it.
pub(super) fn around(
    reader: &impl TablesReader,
    time: UnixMillis,
) -> Result<Range<u64>, TablesError> {
    let start = window::start(reader)?;
    let AuditSequence(found) =
        strongroom_state::first_leaf_not_before(reader, time, AuditSequence(0))?;
    if found > start {
        return Ok(found..found);
    }
    let (mut low, mut high, mut end) = (0, start, start);
    while low < high {
        let middle = low + (high - low) / 2;
        match window::segment(reader, middle, Order::Ascending)? {
            Some(segment) if segment.last < time => low = segment.events.end,
            segment => (high, end) = (middle, segment.map_or(end, |it| it.events.end)),
        }
    }
    Ok(low.min(start)..end.min(start))
}

fn bounds(
    reader: &impl TablesReader,
    size: AuditSequence,
    filter: &Filter,
    search: Search,
) -> Result<Range<u64>, TablesError> {
    let mut start = if filter.from.0 > 0 { around(reader, filter.from)?.start } else { 0 };
    let mut end = if filter.to.0 > 0 { around(reader, filter.to)?.end.min(size.0) } else { size.0 };
    match (search.at, search.order) {
        (Some(at), Order::Ascending) => start = start.max(at.0),
        (Some(at), Order::Descending) => end = end.min(at.0.saturating_add(1)),
        (None, _) => {}
    }
    Ok(start..end)
}

/// The token of a page that begins at `at`.
pub(super) fn token(at: AuditSequence, order: Order) -> String {
    let direction = if order == Order::Ascending { 'a' } else { 'd' };
    format!("{direction}{}", at.0)
}

/// The position in a page token; `None` for any other text, and for a token of the other order.
pub(super) fn cursor(text: &str, order: Order) -> Option<AuditSequence> {
    let direction = if order == Order::Ascending { 'a' } else { 'd' };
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
        let token = token(AuditSequence(7), Order::Ascending);
        assert_eq!(cursor(&token, Order::Descending), None);
        for text in ["", "a", "7", "a-1", "a 1", "a184467440737095516160"] {
            assert_eq!(cursor(text, Order::Ascending), None, "{text}");
        }
        assert_eq!(cursor(&token, Order::Ascending), Some(AuditSequence(7)));
    }
}
