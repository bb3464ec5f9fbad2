//! The downloads of keys and of deleted keys as CSV, with the columns of `strongroom key list --csv`.

use http::Uri;
use strongroom_admin_workflows::{
    deleted_keys,
    inventory::{self, InventoryRow},
    key_search::{self, UncheckedKeys},
};
use strongroom_base::limits;
use strongroom_wire::v1::{KeyFilter, ListDeletedKeysRequest, ListKeysRequest};

use super::query::KeyTableQuery;
use crate::{
    api::ConsoleApiClient,
    download::{self, CsvSource},
    problem::{ConsoleError, PageResult},
    text,
    visitor::Visitor,
};

/// The number of rows that a download requests at a time.
const PAGE_ROWS: u32 = limits::KEYS_PAGE_MAX as u32;

/// A search of keys whose results are being downloaded. `U` counts those that could not be checked.
struct KeyDownload<U> {
    api: ConsoleApiClient,
    filter: KeyFilter,
    /// The marker of the next page, or `None` after the last one.
    marker: Option<String>,
    unchecked: U,
}

/// The number of deletions that a list has left out, because the visitor may not read them.
#[derive(Default)]
struct UnreadableDeletions(u64);

impl<U: Default> KeyDownload<U> {
    fn new(visitor: &Visitor, uri: &Uri) -> Result<Self, ConsoleError> {
        Ok(Self {
            api: visitor.api.clone(),
            filter: KeyTableQuery::read(uri.query().unwrap_or_default()).filter()?,
            marker: Some(String::new()),
            unchecked: U::default(),
        })
    }
}

impl CsvSource for KeyDownload<UncheckedKeys> {
    async fn next_lines(&mut self) -> Result<Option<String>, ConsoleError> {
        let Some(marker) = self.marker.take() else { return Ok(None) };
        let request = ListKeysRequest {
            limit: PAGE_ROWS,
            marker,
            filter: Some(self.filter.clone()),
            details: true,
            inventory: true,
        };
        let page = self.api.send(request).await?;
        key_search::require_filter_applied(&self.filter, &page.keys)
            .map_err(|problem| ConsoleError::refused(&problem))?;
        self.unchecked.add(&page.unchecked_keys);
        self.marker = Some(page.next_marker).filter(|marker| !marker.is_empty());
        let now_ms = text::now_ms();
        Ok(Some(page.keys.into_iter().map(|key| InventoryRow::new(key).csv_line(now_ms)).collect()))
    }

    fn gap(&self) -> Option<String> {
        (self.unchecked.count() > 0).then(|| self.unchecked.to_string())
    }
}

impl CsvSource for KeyDownload<UnreadableDeletions> {
    async fn next_lines(&mut self) -> Result<Option<String>, ConsoleError> {
        let Some(marker) = self.marker.take() else { return Ok(None) };
        let filter = Some(self.filter.clone());
        let page =
            self.api.send(ListDeletedKeysRequest { limit: PAGE_ROWS, marker, filter }).await?;
        self.unchecked.0 += u64::from(page.unchecked);
        self.marker = Some(page.next_marker).filter(|marker| !marker.is_empty());
        Ok(Some(page.deletions.iter().map(deleted_keys::csv_line).collect()))
    }

    fn gap(&self) -> Option<String> {
        (self.unchecked.0 > 0).then(|| deleted_keys::unreadable_text(self.unchecked.0))
    }
}

/// Exports the inventory of all keys that match the table's search.
pub(crate) async fn keys(visitor: Visitor, uri: Uri) -> PageResult {
    let keys = KeyDownload::<UncheckedKeys>::new(&visitor, &uri)?;
    download::csv_file("strongroom-keys", &inventory::CSV_COLUMNS, keys).await
}

/// Exports all deletions that match the search.
pub(crate) async fn deletions(visitor: Visitor, uri: Uri) -> PageResult {
    let deletions = KeyDownload::<UnreadableDeletions>::new(&visitor, &uri)?;
    download::csv_file("strongroom-deleted-keys", &deleted_keys::CSV_COLUMNS, deletions).await
}
