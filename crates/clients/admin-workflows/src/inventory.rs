//! The inventory of keys as text and as CSV.
//!
//! A detail that the cluster did not return is `unknown`. It never looks empty.

use crate::{
    csv, names,
    units::time_text,
    v1::{KeyDetails, KeyInventory, KeyListEntry},
};

/// The columns of the inventory's CSV.
pub const CSV_COLUMNS: [&str; 16] = [
    "key_id",
    "aliases",
    "description",
    "tags",
    "state",
    "spec",
    "usage",
    "origin",
    "manager",
    "created",
    "age_days",
    "rotation_period_in_days",
    "last_rotated",
    "last_used",
    "deletion_date",
    "valid_to",
];

/// Stands for a detail that the caller may not read.
pub const UNKNOWN: &str = "unknown";
const DAY_MS: u64 = 86_400_000;

/// One key of the inventory.
pub struct InventoryRow {
    pub id: String,
    pub details: KeyDetails,
    pub inventory: KeyInventory,
}

impl InventoryRow {
    #[must_use]
    pub fn new(entry: KeyListEntry) -> Self {
        Self {
            id: entry.key_id,
            details: entry.details.unwrap_or_default(),
            inventory: entry.inventory.unwrap_or_default(),
        }
    }

    /// Formats the key as a row with [`CSV_COLUMNS`].
    #[must_use]
    pub fn csv_line(&self, now_ms: u64) -> String {
        let details = &self.details;
        let rotation = match self.inventory.rotation_period_in_days {
            Some(0) => "off".to_owned(),
            Some(days) => days.to_string(),
            None => UNKNOWN.to_owned(),
        };
        let fields: [String; CSV_COLUMNS.len()] = [
            self.id.clone(),
            self.aliases(),
            self.description().unwrap_or(UNKNOWN).to_owned(),
            self.tags(),
            names::key_state_name(details.key_state).to_owned(),
            details.key_spec().as_str_name().trim_start_matches("KEY_SPEC_").to_owned(),
            details.key_usage().as_str_name().trim_start_matches("KEY_USAGE_").to_owned(),
            details.origin.clone(),
            details.key_manager.clone(),
            csv::time(details.created_ms),
            (now_ms.saturating_sub(details.created_ms) / DAY_MS).to_string(),
            rotation,
            self.last_rotated(),
            self.last_used(),
            csv::time(details.deletion_date_ms),
            csv::time(details.valid_to_ms),
        ];
        csv::line(fields)
    }

    /// Returns the aliases that the caller may list, and `unknown` if there may be more.
    #[must_use]
    pub fn aliases(&self) -> String {
        let names = self.details.alias_names.iter().map(String::as_str);
        Vec::from_iter(names.chain(self.details.aliases_hidden.then_some(UNKNOWN))).join(", ")
    }

    #[must_use]
    pub fn description(&self) -> Option<&str> {
        (!self.details.description_hidden).then_some(self.details.description.as_str())
    }

    /// Returns the tags as one text. No tag can contain a comma.
    #[must_use]
    pub fn tags(&self) -> String {
        let Some(listed) = &self.inventory.tags else { return UNKNOWN.to_owned() };
        let pairs = listed.tags.iter().map(|tag| format!("{}={}", tag.tag_key, tag.tag_value));
        Vec::from_iter(pairs).join(", ")
    }

    #[must_use]
    pub fn last_rotated(&self) -> String {
        time_or(self.inventory.last_rotated_ms, "never")
    }

    /// A restore loses the latest uses, so the cluster can't say "never".
    #[must_use]
    pub fn last_used(&self) -> String {
        time_or(self.inventory.last_used_ms, "none")
    }
}

/// Formats a time of the inventory, with the word `absent` for 0.
fn time_or(unix_ms: Option<u64>, absent: &str) -> String {
    match unix_ms {
        Some(0) => absent.to_owned(),
        Some(unix_ms) => time_text(unix_ms),
        None => UNKNOWN.to_owned(),
    }
}
