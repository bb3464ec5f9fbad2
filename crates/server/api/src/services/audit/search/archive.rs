//! The part of a search that reads pruned events from the archive.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::Range,
};

use strongroom_audit::{
    segment::{SegmentManifest, blocks_mentioning},
    tile::WIDTH,
};
use strongroom_jobs::audit::{ArchiveReadError, ArchiveReader};
use strongroom_state::{TablesReader, window};

use super::{AuditPageSearch, SEGMENT_COST, advance_past, first_in_order, in_scan_order};

impl<T: TablesReader> AuditPageSearch<'_, T> {
    /// Searches the archived segments for the pruned audit events in `range`, until the page is
    /// full or out of time.
    pub(super) fn search_archive(
        &mut self,
        archive: &ArchiveReader<'_>,
        mut range: Range<u64>,
    ) -> Result<(), ArchiveReadError> {
        let order = self.page_request.order;
        while !range.is_empty() && !self.ends_before(&range) {
            let segment =
                window::find_segment(self.reader, first_in_order(&range, order).0, order)?;
            let overlaps = |it: &window::ArchivedSegment| {
                it.events.start < range.end && range.start < it.events.end
            };
            self.page.lacks_events |= segment
                .as_ref()
                .is_none_or(|it| !it.events.contains(&first_in_order(&range, order).0));
            let Some(segment) = segment.filter(overlaps) else { break };
            match self.search_segment(archive, &segment, &mut range) {
                Ok(()) if self.page.next_sequence.is_some() => break,
                done @ (Ok(()) | Err(ArchiveReadError::Pruned)) => {
                    self.page.lacks_events |= done.is_err();
                    self.has_advanced = true;
                    advance_past(&mut range, &segment.events, order);
                }
                // Return the results so far. The next page reports the error if it persists.
                Err(_) if self.scanned_count > SEGMENT_COST => {
                    self.page.next_sequence = Some(first_in_order(&range, order));
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Searches one archived segment, and removes the searched events from `range`.
    fn search_segment(
        &mut self,
        archive: &ArchiveReader<'_>,
        segment: &window::ArchivedSegment,
        range: &mut Range<u64>,
    ) -> Result<(), ArchiveReadError> {
        self.scanned_count += SEGMENT_COST;
        self.search_blocks(archive, segment, &archive.manifest(segment)?, range)
    }

    /// Reads those blocks of an archived segment that its index and times don't rule out, and adds
    /// their matching events to the page.
    pub(super) fn search_blocks(
        &mut self,
        archive: &ArchiveReader<'_>,
        segment: &window::ArchivedSegment,
        manifest: &SegmentManifest,
        range: &mut Range<u64>,
    ) -> Result<(), ArchiveReadError> {
        let order = self.page_request.order;
        let block_indexes: Vec<usize> = match self.resolved_filter.source.indexed_ids() {
            Some(ids) => {
                let index = archive.index(segment, manifest)?;
                let blocks = ids.into_iter().flat_map(|id| blocks_mentioning(&index, id));
                blocks.map(usize::from).collect::<BTreeSet<_>>().into_iter().collect()
            }
            None => (0..manifest.blocks.len()).collect(),
        };
        let mut wanted = Vec::new();
        for block_idx in in_scan_order(block_indexes, order) {
            let from = segment.events.start + WIDTH * block_idx as u64;
            let events =
                from.max(range.start)..(from + WIDTH).min(range.end).min(segment.events.end);
            let before =
                block_idx.checked_sub(1).map(|block_idx| manifest.blocks[block_idx].last_event_at);
            let is_later =
                self.filter.to.0 > 0 && before.is_some_and(|last| last >= self.filter.to);
            if events.is_empty()
                || is_later
                || manifest.blocks[block_idx].last_event_at < self.filter.from
            {
                continue;
            }
            wanted.push((block_idx, events));
        }
        let mut blocks = VecDeque::new();
        for (done, (_, events)) in wanted.iter().enumerate() {
            let may_end = blocks.is_empty() || self.began_at.elapsed() >= self.time_max;
            if may_end && self.ends_before(events) {
                return Ok(());
            }
            if blocks.is_empty() {
                // Read more blocks at a time the more this page has already needed.
                let block_indexes = wanted[done..]
                    .iter()
                    .take(1 + 3 * self.blocks_read)
                    .map(|(block_idx, _)| *block_idx);
                blocks = archive.blocks(segment, manifest, block_indexes)?.into();
                self.blocks_read += blocks.len();
            }
            for record in in_scan_order(blocks.pop_front().expect("at least one was read"), order) {
                if events.contains(&record.sequence) {
                    if self.is_full_before(&(record.sequence..record.sequence + 1)) {
                        return Ok(());
                    }
                    self.add_if_matching(record, || Ok(None))?;
                }
            }
            advance_past(range, events, order);
        }
        Ok(())
    }
}
