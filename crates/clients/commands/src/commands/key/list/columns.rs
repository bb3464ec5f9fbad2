//! One key of `strongroom key list`, as cells of a table, as JSON and as fields of CSV.
//!
//! A detail that the cluster did not return is `unknown`, or `null` in JSON. It never looks empty.

use comfy_table::Cell;
use serde::Serialize;
use strongroom_client::proto::{KeyDetails, KeyInventory, KeyListEntry};

use crate::{
    names,
    output::{CellTone, Output},
    times::{span_text, time_text},
};

/// The titles of the inventory's table. Shorter tables have some of these columns.
pub(super) const TABLE_TITLES: [&str; 12] = [
    "KEY ID",
    "STATE",
    "CREATED",
    "ALIASES",
    "DESCRIPTION",
    "SPEC",
    "ORIGIN",
    "AGE",
    "ROTATION",
    "LAST ROTATED",
    "LAST USED",
    "TAGS",
];
/// The number of columns without `--long`.
pub(super) const SHORT_COLUMNS: usize = 3;
/// The number of columns up to the description.
pub(super) const DESCRIBED_COLUMNS: usize = 5;

pub(super) const CSV_COLUMNS: [&str; 16] = [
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

const UNKNOWN: &str = "unknown";
const DAY_MS: u64 = 86_400_000;

/// Returns the titles of the table with this number of columns.
pub(super) fn table_titles(count: usize) -> Vec<&'static str> {
    select_columns(TABLE_TITLES, count)
}

fn select_columns<T>(all: [T; TABLE_TITLES.len()], count: usize) -> Vec<T> {
    // The short table has the aliases in place of the time of creation.
    let is_shown = |index: usize| count != SHORT_COLUMNS || index != 2;
    let shown = all.into_iter().enumerate().filter(|(index, _)| is_shown(*index));
    shown.map(|(_, column)| column).take(count).collect()
}

/// One listed key.
pub(super) struct KeyRow {
    id: String,
    arn: String,
    /// Whether the command has asked for details, and for the inventory.
    has_details: bool,
    has_inventory: bool,
    details: KeyDetails,
    inventory: KeyInventory,
}

impl KeyRow {
    pub(super) fn new(entry: KeyListEntry, has_inventory: bool) -> Self {
        Self {
            id: entry.key_id,
            arn: entry.key_arn,
            has_details: entry.details.is_some(),
            has_inventory,
            details: entry.details.unwrap_or_default(),
            inventory: entry.inventory.unwrap_or_default(),
        }
    }

    /// Returns the cells of a table with `count` columns.
    pub(super) fn cells(&self, output: Output, count: usize, now_ms: u64) -> Vec<Cell> {
        let details = &self.details;
        let plain = |text: &str| output.cell(text, CellTone::Plain);
        let rotation = match self.inventory.rotation_period_in_days {
            Some(0) => "off".to_owned(),
            Some(days) => format!("{days} days"),
            None => UNKNOWN.to_owned(),
        };
        let state = details.key_state;
        let cells = [
            plain(&self.id),
            output.cell(names::key_state_name(state), names::key_state_tone(state)),
            plain(&time_text(details.created_ms)),
            plain(&self.aliases()),
            plain(self.description().unwrap_or(UNKNOWN)),
            plain(names::key_spec(details.key_spec)),
            plain(&details.origin),
            plain(&span_text(now_ms.saturating_sub(details.created_ms))),
            plain(&rotation),
            plain(&self.last_rotated()),
            plain(&self.last_used()),
            plain(&self.tags()),
        ];
        select_columns(cells, count)
    }

    pub(super) fn csv_fields(&self, now_ms: u64) -> [String; CSV_COLUMNS.len()] {
        let details = &self.details;
        let date = |unix_ms: u64| if unix_ms == 0 { String::new() } else { time_text(unix_ms) };
        let rotation = match self.inventory.rotation_period_in_days {
            Some(0) => "off".to_owned(),
            Some(days) => days.to_string(),
            None => UNKNOWN.to_owned(),
        };
        [
            self.id.clone(),
            self.aliases(),
            self.description().unwrap_or(UNKNOWN).to_owned(),
            self.tags(),
            names::key_state_name(details.key_state).to_owned(),
            names::key_spec(details.key_spec).to_owned(),
            names::key_usage(details.key_usage).to_owned(),
            details.origin.clone(),
            details.key_manager.clone(),
            date(details.created_ms),
            (now_ms.saturating_sub(details.created_ms) / DAY_MS).to_string(),
            rotation,
            self.last_rotated(),
            self.last_used(),
            date(details.deletion_date_ms),
            date(details.valid_to_ms),
        ]
    }

    pub(super) fn json(&self) -> KeyRowView<'_> {
        let (details, inventory) = (&self.details, &self.inventory);
        let are_aliases_unknown = details.aliases_hidden && details.alias_names.is_empty();
        let tags = inventory.tags.as_ref().map(|listed| {
            let tags = listed.tags.iter();
            tags.map(|tag| TagView { tag_key: &tag.tag_key, tag_value: &tag.tag_value }).collect()
        });
        KeyRowView {
            key_id: &self.id,
            key_arn: &self.arn,
            details: self.has_details.then(|| DetailsView {
                key_state: names::key_state_name(details.key_state),
                key_spec: names::key_spec(details.key_spec),
                key_usage: names::key_usage(details.key_usage),
                created_ms: details.created_ms,
                description: self.description(),
                alias_names: (!are_aliases_unknown).then_some(details.alias_names.as_slice()),
                aliases_hidden: details.aliases_hidden,
                key_manager: &details.key_manager,
                origin: &details.origin,
                deletion_date_ms: details.deletion_date_ms,
                valid_to_ms: details.valid_to_ms,
            }),
            inventory: self.has_inventory.then_some(InventoryView {
                tags,
                rotation_period_in_days: inventory.rotation_period_in_days,
                last_rotated_ms: inventory.last_rotated_ms,
                last_used_ms: inventory.last_used_ms,
            }),
        }
    }

    /// Returns the aliases that the caller may list, and `unknown` if there may be more.
    fn aliases(&self) -> String {
        let names = self.details.alias_names.iter().map(String::as_str);
        Vec::from_iter(names.chain(self.details.aliases_hidden.then_some(UNKNOWN))).join(", ")
    }

    fn description(&self) -> Option<&str> {
        (!self.details.description_hidden).then_some(self.details.description.as_str())
    }

    /// Returns the tags as one text. No tag can contain a comma.
    fn tags(&self) -> String {
        let Some(listed) = &self.inventory.tags else { return UNKNOWN.to_owned() };
        let pairs = listed.tags.iter().map(|tag| format!("{}={}", tag.tag_key, tag.tag_value));
        Vec::from_iter(pairs).join(", ")
    }

    fn last_rotated(&self) -> String {
        time_or(self.inventory.last_rotated_ms, "never")
    }

    /// A restore loses the latest uses, so the cluster can't say "never".
    fn last_used(&self) -> String {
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

/// One key in the JSON output of `strongroom key list`.
#[derive(Serialize)]
pub(super) struct KeyRowView<'a> {
    key_id: &'a str,
    key_arn: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    details: Option<DetailsView<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    inventory: Option<InventoryView<'a>>,
}

#[derive(Serialize)]
struct DetailsView<'a> {
    key_state: &'static str,
    key_spec: &'static str,
    key_usage: &'static str,
    created_ms: u64,
    description: Option<&'a str>,
    alias_names: Option<&'a [String]>,
    /// Whether the key may have aliases that are not in `alias_names`.
    aliases_hidden: bool,
    /// `CUSTOMER`, or `AWS` for a service-managed key, which only the cluster can manage.
    key_manager: &'a str,
    origin: &'a str,
    deletion_date_ms: u64,
    valid_to_ms: u64,
}

/// The details that need a right on the key. A number is 0 for "off" or "never".
#[derive(Serialize)]
struct InventoryView<'a> {
    tags: Option<Vec<TagView<'a>>>,
    rotation_period_in_days: Option<u32>,
    last_rotated_ms: Option<u64>,
    last_used_ms: Option<u64>,
}

#[derive(Serialize)]
struct TagView<'a> {
    tag_key: &'a str,
    tag_value: &'a str,
}
