//! Where a search finds the events that may match.

use std::{collections::BTreeSet, ops::Range};

use strongroom_base::{AuditSequence, KeyId, PrincipalId};
use strongroom_state::{ScanOrder, TablesError, TablesReader, leaves_by_key, leaves_by_principal};

use super::{LEAVES_PER_READ, in_scan_order};

/// Where a search finds candidate events: in an index, or in the whole audit log.
pub(super) enum AuditSearchSource {
    All,
    Keys(BTreeSet<KeyId>),
    /// Every principal that has had the requested name.
    Principals(BTreeSet<PrincipalId>),
    /// The first event of each history that began with a restore, in ascending order.
    Restores(Vec<AuditSequence>),
    Nothing,
}

impl AuditSearchSource {
    /// Returns the ids to look up in an archived segment's index, or `None` if that does not help.
    pub(super) fn indexed_ids(&self) -> Option<Vec<&[u8; 16]>> {
        match self {
            Self::Keys(ids) => Some(ids.iter().map(KeyId::as_bytes).collect()),
            Self::Principals(ids) => Some(ids.iter().map(PrincipalId::as_bytes).collect()),
            Self::Nothing => Some(Vec::new()),
            Self::All | Self::Restores(_) => None,
        }
    }

    /// Returns the sequence numbers of the next audit events in `range` that may match, from an
    /// index if there is one.
    pub(super) fn next_candidates(
        &self,
        reader: &impl TablesReader,
        range: Range<AuditSequence>,
        order: ScanOrder,
    ) -> Result<Vec<AuditSequence>, TablesError> {
        let chunk = LEAVES_PER_READ as u64;
        let (start, end) = (range.start.0, range.end.0);
        let ascending = match self {
            Self::Nothing => Vec::new(),
            Self::Keys(ids) => first_of_indexes(ids, range, order, |id, range| {
                leaves_by_key(reader, id, range, order, LEAVES_PER_READ)
            })?,
            Self::Principals(ids) => first_of_indexes(ids, range, order, |id, range| {
                leaves_by_principal(reader, id, range, order, LEAVES_PER_READ)
            })?,
            Self::Restores(all) => all.iter().copied().filter(|at| range.contains(at)).collect(),
            Self::All => match order {
                ScanOrder::Ascending => start..end.min(start + chunk),
                ScanOrder::Descending => start.max(end.saturating_sub(chunk))..end,
            }
            .map(AuditSequence)
            .collect(),
        };
        Ok(in_scan_order(ascending, order))
    }
}

/// Merges the indexes of several keys or principals. Returns, in ascending order, the
/// [`LEAVES_PER_READ`] events of `range` that a search in `order` meets first.
fn first_of_indexes<Id>(
    ids: &BTreeSet<Id>,
    mut range: Range<AuditSequence>,
    order: ScanOrder,
    look_up: impl Fn(&Id, Range<AuditSequence>) -> Result<Vec<AuditSequence>, TablesError>,
) -> Result<Vec<AuditSequence>, TablesError> {
    let mut found = BTreeSet::new();
    for id in ids {
        found.extend(look_up(id, range.clone())?);
        // Nothing beyond a dropped event can be among the first, so the next indexes read less.
        while found.len() > LEAVES_PER_READ {
            match order {
                ScanOrder::Ascending => range.end = found.pop_last().expect("it is not empty"),
                ScanOrder::Descending => range.start = found.pop_first().expect("it is not empty"),
            }
        }
    }
    Ok(found.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_indexes_skip_no_event() {
        let divisors = BTreeSet::from([2_u64, 3, 7, 1000]);
        let matches = |at: &u64| divisors.iter().any(|divisor| at.is_multiple_of(*divisor));
        for order in [ScanOrder::Ascending, ScanOrder::Descending] {
            let first = |all: Vec<u64>| {
                let first = in_scan_order(all, order).into_iter().take(LEAVES_PER_READ);
                first.map(AuditSequence).collect::<Vec<_>>()
            };
            let range = AuditSequence(5)..AuditSequence(3000);
            let merged = first_of_indexes(&divisors, range, order, |divisor, range| {
                let all = range.start.0..range.end.0;
                Ok(first(all.filter(|at| at.is_multiple_of(*divisor)).collect()))
            });
            let expected = first((5..3000).filter(matches).collect());
            assert_eq!(in_scan_order(merged.unwrap(), order), expected);
        }
    }
}
