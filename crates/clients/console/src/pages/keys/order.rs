//! Picks one page of the sorted table out of all keys, which arrive in the order of their ids.
//!
//! Only that page stays in memory. The next one is named by the position of this page's last key,
//! so keys that are created or deleted meanwhile don't shift it.

use std::{cmp::Reverse, collections::BTreeMap};

use serde::{Deserialize, Serialize};

use super::row::KeyTableRow;

/// Texts are compared up to this length, so that a position fits into a URL.
const SORTED_CHARS_MAX: usize = 256;

/// The value of one cell. The variants are in sort order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum SortValue {
    Number(u64),
    Text(String),
    /// The key has no such value.
    Absent,
    /// The cluster did not return the value.
    Unknown,
}

/// The place of a cell in a column. Cells without a value come last in both directions.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Rank {
    Ascending(SortValue),
    Descending(Reverse<SortValue>),
    Last(SortValue),
}

/// The place of a key in the sorted table.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Position {
    rank: Rank,
    id: String,
}

/// The keys that belong on one page of the sorted table, among those seen so far.
pub(super) struct SortedPage<'a> {
    column: &'a str,
    is_descending: bool,
    /// The position of the previous page's last key.
    after: Option<Position>,
    size: usize,
    rows: BTreeMap<Position, KeyTableRow>,
    /// Whether a key was seen that belongs on a later page.
    has_more: bool,
}

impl<'a> SortedPage<'a> {
    /// `sort` is a column, with a leading `-` for descending order. `marker` comes from
    /// [`SortedPage::finish`]; any other text means the first page.
    pub(super) fn new(sort: &'a str, marker: &str, size: usize) -> Self {
        Self {
            column: sort.trim_start_matches('-'),
            is_descending: sort.starts_with('-'),
            after: serde_json::from_str(marker).ok(),
            size,
            rows: BTreeMap::new(),
            has_more: false,
        }
    }

    pub(super) fn add(&mut self, row: KeyTableRow) {
        let value = match row.cell(self.column) {
            SortValue::Text(text) => {
                SortValue::Text(text.to_lowercase().chars().take(SORTED_CHARS_MAX).collect())
            }
            value => value,
        };
        let rank = match value {
            SortValue::Absent | SortValue::Unknown => Rank::Last(value),
            _ if self.is_descending => Rank::Descending(Reverse(value)),
            _ => Rank::Ascending(value),
        };
        let position = Position { rank, id: row.id.clone() };
        if self.after.as_ref().is_none_or(|after| position > *after) {
            self.rows.insert(position, row);
        }
        if self.rows.len() > self.size {
            self.rows.pop_last();
            self.has_more = true;
        }
    }

    /// Returns the page's keys, and the marker of the next page, which is empty after the last.
    pub(super) fn finish(self) -> (Vec<KeyTableRow>, String) {
        let last = self.rows.keys().next_back().filter(|_| self.has_more);
        let marker = last.map(|last| serde_json::json!(last).to_string()).unwrap_or_default();
        (self.rows.into_values().collect(), marker)
    }
}

#[cfg(test)]
mod tests {
    use strongroom_wire::v1::{KeyInventory, KeyListEntry};

    use super::*;

    #[test]
    fn the_pages_hold_every_key_once_by_its_exact_value_and_unknown_ones_last() {
        // All times are within one minute, and many are equal.
        let last_use = |number: u64| (!number.is_multiple_of(7)).then_some(number * 31 % 400);
        let row = |number: u64| {
            let inventory = Some(KeyInventory { last_used_ms: last_use(number), ..<_>::default() });
            KeyTableRow::new(KeyListEntry {
                key_id: number.to_string(),
                inventory,
                ..<_>::default()
            })
        };
        for sort in ["used", "-used"] {
            let (mut listed, mut marker) = (Vec::<u64>::new(), String::new());
            loop {
                let mut page = SortedPage::new(sort, &marker, 100);
                (0..1200).for_each(|number| page.add(row(number)));
                let (rows, next) = page.finish();
                listed.extend(rows.iter().map(|row| row.id.parse::<u64>().unwrap()));
                marker = next;
                if marker.is_empty() {
                    break;
                }
            }
            let mut expected = Vec::from_iter((0..1200).filter_map(last_use).map(Some));
            expected.sort_unstable();
            if sort == "-used" {
                expected.reverse();
            }
            expected.resize(1200, None);
            assert_eq!(Vec::from_iter(listed.iter().copied().map(last_use)), expected);
            listed.sort_unstable();
            assert!(listed.into_iter().eq(0..1200));
        }
    }
}
