//! Reads neighbouring audit records on the node together, because one database read costs about as
//! much as dozens of entries.
//!
//! The database is always read forwards, even if the search goes from newest to oldest. Backwards,
//! RocksDB fetches each block from the disk by itself.

use std::{collections::VecDeque, ops::Range};

use strongroom_base::AuditSequence;
use strongroom_state::{ScanOrder, StateTable, StoredLeaf, TablesError, TablesReader};

use super::in_scan_order;

/// Maximum number of leaves that are read at a time. They fill enough blocks for RocksDB to begin
/// reading ahead.
pub(super) const LEAVES_MAX: u64 = 4096;
/// Maximum number of bodies that are read at a time. A body can be much larger than a leaf.
pub(super) const BODIES_MAX: u64 = 256;
/// Reading ahead pays off if the requested entries are at most this far apart.
const NEAR_DISTANCE_MAX: u64 = 16;

/// A read-ahead buffer for the entries of one table, which must be requested by sequence number in
/// a single order.
pub(super) struct ReadAheadBuffer<T> {
    /// The direction, by sequence number, in which audit records are requested and so are read
    /// ahead.
    order: ScanOrder,
    /// The range that was read last. `entries` holds what remains of it.
    covered: Range<u64>,
    /// The maximum length of `covered`.
    length_max: u64,
    /// The audit leaves or bodies that were read ahead and not requested yet, with their sequence
    /// numbers.
    entries: VecDeque<(u64, T)>,
    /// The audit record that was requested last. The buffer reads ahead only if the next request is
    /// near it.
    last_requested_sequence: Option<u64>,
}

impl<T> ReadAheadBuffer<T> {
    pub(super) fn new(order: ScanOrder, length_max: u64) -> Self {
        let entries = VecDeque::new();
        Self { order, covered: 0..0, length_max, entries, last_requested_sequence: None }
    }

    /// Returns the entry with the sequence number `wanted`. `read` must return the entries of a
    /// range in ascending order.
    pub(super) fn take(
        &mut self,
        wanted: u64,
        read: impl FnOnce(Range<u64>) -> Result<Vec<(u64, T)>, TablesError>,
    ) -> Result<Option<T>, TablesError> {
        let is_near = self
            .last_requested_sequence
            .replace(wanted)
            .is_some_and(|last| last.abs_diff(wanted) <= NEAR_DISTANCE_MAX);
        if !self.covered.contains(&wanted) {
            let last_length = self.covered.end - self.covered.start;
            let length = if is_near { (4 * last_length).min(self.length_max) } else { 1 };
            self.covered = match self.order {
                ScanOrder::Ascending => wanted..wanted + length,
                ScanOrder::Descending => (wanted + 1).saturating_sub(length)..wanted + 1,
            };
            self.entries = in_scan_order(read(self.covered.clone())?, self.order).into();
        }
        let position = self.entries.iter().position(|(sequence, _)| *sequence == wanted);
        let entry = position.and_then(|position| self.entries.drain(..=position).next_back());
        Ok(entry.map(|(_, entry)| entry))
    }
}

/// Reads the unencrypted leaves of a range of audit records, with their sequence numbers.
pub(super) fn read_audit_leaves(
    tables: &impl TablesReader,
    events: Range<u64>,
) -> Result<Vec<(u64, StoredLeaf)>, TablesError> {
    let events = AuditSequence(events.start)..AuditSequence(events.end);
    let leaves = strongroom_state::leaves_page(tables, events, ScanOrder::Ascending, usize::MAX)?;
    Ok(leaves.into_iter().map(|(sequence, leaf)| (sequence.0, leaf)).collect())
}

/// Reads the encrypted bodies of a range of audit records, with their sequence numbers.
pub(super) fn read_audit_bodies(
    tables: &impl TablesReader,
    events: Range<u64>,
) -> Result<Vec<(u64, Vec<u8>)>, TablesError> {
    let [from, to] = [events.start, events.end].map(u64::to_be_bytes);
    let bodies =
        tables.range(StateTable::Bodies, &from, Some(&to), ScanOrder::Ascending, usize::MAX)?;
    Ok(bodies
        .into_iter()
        .filter_map(|(key, body)| Some((u64::from_be_bytes(key.try_into().ok()?), body)))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_finds_what_single_reads_would_in_few_reads() {
        let exists = |sequence: &u64| !sequence.is_multiple_of(7);
        for order in [ScanOrder::Ascending, ScanOrder::Descending] {
            let wanted = (0..2000).chain((2000..4000).step_by(3)).chain([5000, 6000, 7000]);
            let mut table = ReadAheadBuffer::new(order, BODIES_MAX);
            let mut reads = 0;
            for sequence in in_scan_order(wanted.collect(), order) {
                let found = table.take(sequence, |range| {
                    reads += 1;
                    Ok(range.filter(exists).map(|it| (it, it)).collect())
                });
                assert_eq!(found.unwrap(), Some(sequence).filter(exists));
            }
            assert!(reads < 30, "{reads}");
        }
    }
}
