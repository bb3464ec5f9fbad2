//! Searches the events that a cluster archived after the point to which it was later restored.
//!
//! The restored cluster reuses their sequence numbers, so they are searched separately. Its state
//! has no digests of them, so they are verified by the signatures in the archive.

use std::ops::Range;

use strongroom_audit::segment::ArchivedRecord;
use strongroom_base::{HistoryId, UnixMillis};
use strongroom_jobs::audit::{ArchiveReadError, ArchiveReader};
use strongroom_model::EarlierHistory;
use strongroom_state::{ScanOrder, TablesReader, window::ArchivedSegment};

use super::{AuditPageSearch, SEGMENT_COST, first_in_order, in_scan_order};

impl<T: TablesReader> AuditPageSearch<'_, T> {
    /// Adds to the page each earlier history that has lost events, if the restore lies in the part of
    /// the log that this page has covered.
    pub(super) fn report_lost_histories(&mut self, archive: &ArchiveReader<'_>) {
        if self.filter.without_archive {
            return;
        }
        let range = self.page.covered.clone();
        let earlier = self.resolved_filter.earlier_histories.iter();
        for EarlierHistory { history, audit_size, .. } in
            earlier.filter(|it| it.exposed_audit_key.is_none())
        {
            // A restore's event has the time of the restored point, so the lost events belong
            // directly after it.
            let is_passed = range.start <= audit_size + 1 && *audit_size <= range.end;
            if is_passed && archive.may_have_more(*history, *audit_size) {
                self.page.lost_histories.push(history.to_string());
            }
        }
    }

    /// Searches the events that an earlier history archived after the point to which the cluster
    /// was later restored.
    pub(super) fn search_lost_history(
        &mut self,
        archive: &ArchiveReader<'_>,
        earlier: &EarlierHistory,
    ) -> Result<(), ArchiveReadError> {
        let order = self.page_request.order;
        let history = earlier.history;
        let (mut segment_starts, end, tail) = archive.unrecorded_segments(history)?;
        let mut range = match (self.page_request.at, order) {
            (Some(at), ScanOrder::Ascending) => earlier.audit_size.max(at.0)..u64::MAX,
            (Some(at), ScanOrder::Descending) => earlier.audit_size..at.0.saturating_add(1),
            (None, _) => earlier.audit_size..u64::MAX,
        };
        segment_starts.retain(|first| *first < end);
        segment_starts.extend([end, end + tail.len() as u64]);
        self.page.lacks_events = segment_starts[0] > earlier.audit_size;

        for part in
            in_scan_order(segment_starts.windows(2).map(|pair| pair[0]..pair[1]).collect(), order)
        {
            let rest = part.start.max(range.start)..part.end.min(range.end);
            if rest.is_empty() || self.page.next_sequence.is_some() || self.ends_before(&rest) {
                continue;
            }
            if part.start == end {
                self.search_tail(tail.clone(), &rest)?;
                continue;
            }
            match self.search_unrecorded_segment(archive, history, part, &mut range) {
                Ok(()) => self.has_advanced = true,
                // Return the results so far. The next page reports the error if it persists.
                Err(_) if self.has_advanced => {
                    let rest = rest.start.max(range.start)..rest.end.min(range.end);
                    self.page.next_sequence = Some(first_in_order(&rest, order));
                }
                Err(error) => return Err(error),
            }
        }
        self.count_remaining(&(earlier.audit_size..end + tail.len() as u64));
        Ok(())
    }

    /// Searches the earlier history's segment that should contain the events of `part`.
    fn search_unrecorded_segment(
        &mut self,
        archive: &ArchiveReader<'_>,
        history: HistoryId,
        part: Range<u64>,
        range: &mut Range<u64>,
    ) -> Result<(), ArchiveReadError> {
        self.scanned_count += SEGMENT_COST;
        let manifest = archive.unrecorded_manifest(history, part.start)?;
        self.page.lacks_events |= manifest.events().end < part.end;
        let segment = ArchivedSegment {
            events: manifest.events(),
            history,
            last_event_at: UnixMillis(0),
            manifest_digest: [0; 32],
        };
        self.search_blocks(archive, &segment, &manifest, range)
    }

    /// Searches the last archived events of an earlier history, which did not fill a block.
    fn search_tail(
        &mut self,
        mut tail: Vec<ArchivedRecord>,
        range: &Range<u64>,
    ) -> Result<(), ArchiveReadError> {
        tail.retain(|record| range.contains(&record.sequence));
        for record in in_scan_order(tail, self.page_request.order) {
            if self.is_full_before(&(record.sequence..record.sequence + 1)) {
                break;
            }
            self.add_if_matching(record, || Ok(None))?;
        }
        Ok(())
    }
}
