//! One key in the table of keys: the text of each column, and the value by which it sorts.

use strongroom_wire::v1::{KeyDetails, KeyInventory, KeyListEntry, KeySpec};

use super::order::SortValue;
use crate::text;

/// The text of a cell whose value the cluster did not return.
const UNKNOWN: &str = "Unknown";
/// The text of a cell that does not apply to the key.
const INAPPLICABLE: &str = "–";

/// One key in the console's table of keys.
pub(super) struct KeyTableRow {
    pub(super) id: String,
    /// The key's first alias without `alias/`, or empty if the visitor sees none.
    pub(super) alias: String,
    /// The number of the key's aliases beyond the first.
    pub(super) more_aliases: usize,
    pub(super) details: KeyDetails,
    inventory: KeyInventory,
}

impl KeyTableRow {
    pub(super) fn new(entry: KeyListEntry) -> Self {
        let mut details = entry.details.unwrap_or_default();
        let mut aliases = std::mem::take(&mut details.alias_names).into_iter();
        let alias = aliases.next().unwrap_or_default();
        let alias = alias.strip_prefix("alias/").unwrap_or(&alias).to_owned();
        let inventory = entry.inventory.unwrap_or_default();
        Self { id: entry.key_id, alias, more_aliases: aliases.len(), details, inventory }
    }

    /// Returns the text of this row in `column`.
    pub(super) fn value(&self, column: &str) -> String {
        let number = match self.cell(column) {
            SortValue::Number(number) => number,
            SortValue::Text(text) => return text,
            SortValue::Absent if matches!(column, "alias" | "rotation") => {
                return INAPPLICABLE.to_owned();
            }
            SortValue::Absent => return String::new(),
            SortValue::Unknown => return UNKNOWN.to_owned(),
        };
        match (column, number) {
            ("used", 0) => "None known".to_owned(),
            ("rotated", 0) => "Never".to_owned(),
            ("rotation", 0) => "Off".to_owned(),
            ("rotation", days) => format!("Every {days} days"),
            (_, unix_ms) => text::time(unix_ms),
        }
    }

    /// Returns the value of this row in `column`. Times are exact, although the table shows minutes.
    pub(super) fn cell(&self, column: &str) -> SortValue {
        let (key, inventory) = (&self.details, &self.inventory);
        let number = |number: Option<u64>| number.map_or(SortValue::Unknown, SortValue::Number);
        let words = |words: &str| match words {
            "" => SortValue::Absent,
            _ => SortValue::Text(words.to_owned()),
        };
        match column {
            "alias" if self.alias.is_empty() && key.aliases_hidden => SortValue::Unknown,
            "alias" => words(&self.alias),
            "state" => words(text::key_state(key.key_state)),
            "type" => words(text::key_type(key.key_spec)),
            "spec" => words(text::key_spec(key.key_spec)),
            "usage" => words(text::key_usage(key.key_usage)),
            "used" => number(inventory.last_used_ms),
            "rotation"
                if key.key_spec() != KeySpec::SymmetricDefault || key.origin == "EXTERNAL" =>
            {
                SortValue::Absent
            }
            "rotation" => number(inventory.rotation_period_in_days.map(u64::from)),
            "rotated" => number(inventory.last_rotated_ms),
            "created" => SortValue::Number(key.created_ms),
            "description" if key.description_hidden => SortValue::Unknown,
            "description" => words(&key.description),
            "tags" => inventory.tags.as_ref().map_or(SortValue::Unknown, |listed| {
                let tags =
                    listed.tags.iter().map(|tag| format!("{}={}", tag.tag_key, tag.tag_value));
                words(&Vec::from_iter(tags).join(", "))
            }),
            "origin" => words(&key.origin),
            "expires" => {
                let ends =
                    [key.valid_to_ms, key.deletion_date_ms].into_iter().filter(|end| *end > 0);
                ends.min().map_or(SortValue::Absent, SortValue::Number)
            }
            "regions" => words(if key.multi_region { "Several" } else { "One" }),
            _ => words(&self.id),
        }
    }
}
