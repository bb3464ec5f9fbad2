//! One key of `strongroom key list`, as cells of a table and as JSON.
//!
//! A detail that the cluster did not return is `unknown`, or `null` in JSON. It never looks empty.

use comfy_table::Cell;
use serde::Serialize;
use strongroom_admin_workflows::inventory::{InventoryRow, UNKNOWN};
use strongroom_client::proto::KeyListEntry;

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
    pub(super) key: InventoryRow,
    arn: String,
    /// Whether the command has asked for details, and for the inventory.
    has_details: bool,
    has_inventory: bool,
}

impl KeyRow {
    pub(super) fn new(entry: KeyListEntry, has_inventory: bool) -> Self {
        Self {
            arn: entry.key_arn.clone(),
            has_details: entry.details.is_some(),
            has_inventory,
            key: InventoryRow::new(entry),
        }
    }

    /// Returns the cells of a table with `count` columns.
    pub(super) fn cells(&self, output: Output, count: usize, now_ms: u64) -> Vec<Cell> {
        let details = &self.key.details;
        let plain = |text: &str| output.cell(text, CellTone::Plain);
        let rotation = match self.key.inventory.rotation_period_in_days {
            Some(0) => "off".to_owned(),
            Some(days) => format!("{days} days"),
            None => UNKNOWN.to_owned(),
        };
        let state = details.key_state;
        let cells = [
            plain(&self.key.id),
            output.cell(names::key_state_name(state), names::key_state_tone(state)),
            plain(&time_text(details.created_ms)),
            plain(&self.key.aliases()),
            plain(self.key.description().unwrap_or(UNKNOWN)),
            plain(names::key_spec(details.key_spec)),
            plain(&details.origin),
            plain(&span_text(now_ms.saturating_sub(details.created_ms))),
            plain(&rotation),
            plain(&self.key.last_rotated()),
            plain(&self.key.last_used()),
            plain(&self.key.tags()),
        ];
        select_columns(cells, count)
    }

    pub(super) fn json(&self) -> KeyRowView<'_> {
        let (details, inventory) = (&self.key.details, &self.key.inventory);
        let are_aliases_unknown = details.aliases_hidden && details.alias_names.is_empty();
        let tags = inventory.tags.as_ref().map(|listed| {
            let tags = listed.tags.iter();
            tags.map(|tag| TagView { tag_key: &tag.tag_key, tag_value: &tag.tag_value }).collect()
        });
        KeyRowView {
            key_id: &self.key.id,
            key_arn: &self.arn,
            details: self.has_details.then(|| DetailsView {
                key_state: names::key_state_name(details.key_state),
                key_spec: names::key_spec(details.key_spec),
                key_usage: names::key_usage(details.key_usage),
                created_ms: details.created_ms,
                description: self.key.description(),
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
