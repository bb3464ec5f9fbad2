//! The table of keys, and the page of service-managed keys.
//!
//! Keys that fit on one page are sorted by alias. Otherwise pages follow the order of key ids, so
//! that a page costs the same with a million keys. Sorting by a column reads all keys that match.

pub(crate) mod deleted;
pub(crate) mod export;
mod order;
mod query;
mod row;

use std::time::Duration;

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use http::Uri;
use strongroom_admin_workflows::{
    key_search::{self, UncheckedKeys},
    pages::list_all,
};
use strongroom_base::limits;
use strongroom_wire::v1::{GetServiceKeyRequest, KeyFilter, ListKeysRequest};
use tokio::time::Instant;

use self::{
    order::SortedPage,
    query::{KeyTableQuery, alias_name, key_id},
    row::KeyTableRow,
};
use crate::{
    pages::{PageFrame, html, key::encoded},
    problem::{ConsoleError, PageResult},
    text,
    visitor::{PostedForm, Visitor},
};

/// The time after which a search requests no further page of keys.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(20);

/// The console page with the searchable table of keys.
#[derive(Template)]
#[template(path = "keys.html")]
struct KeyTablePage {
    /// The layout around the table of keys: navigation, identity and notice.
    frame: PageFrame,
    /// The keys on this page of the table.
    rows: Vec<KeyTableRow>,
    /// The filters, sorting and columns that the visitor has chosen.
    query: KeyTableQuery,
    /// The query string of the next page, or empty if this is the last one.
    next: String,
    /// The query string of the first page, or empty if this is the first one.
    first: String,
    /// The error message to show if the keys could not be listed, or empty.
    problem: String,
    /// The keys that are left out although they may match.
    unchecked: UncheckedKeys,
}

/// One page of the table, as the cluster has returned it.
#[derive(Default)]
struct FoundKeys {
    rows: Vec<KeyTableRow>,
    /// The marker of the next page, or empty if this is the last one.
    next_marker: String,
    unchecked: UncheckedKeys,
}

/// Shows the table of keys.
pub(crate) async fn page(visitor: Visitor, uri: Uri) -> PageResult {
    let mut query = KeyTableQuery::read(uri.query().unwrap_or_default());
    if let Some(id) = key_id(&query.search) {
        return Ok(Redirect::to(&format!("/console/keys/{id}")).into_response());
    }
    let (found, problem) = match find(&visitor, &query).await {
        Ok(found) => (found, String::new()),
        // A visitor who may not list keys can still open one by its alias.
        Err(error) if error.is_denied() && !query.search.is_empty() => {
            let alias = encoded(&alias_name(&query.search));
            return Ok(Redirect::to(&format!("/console/keys/{alias}")).into_response());
        }
        Err(error) => (FoundKeys::default(), error.shown()?),
    };
    let FoundKeys { mut rows, next_marker: next, unchecked } = found;
    query.is_sorted_by_default =
        query.sort.is_empty() && next.is_empty() && query.marker.is_empty();
    if query.is_sorted_by_default {
        rows.sort_by_cached_key(|row| (row.alias.is_empty(), row.alias.to_lowercase()));
    }
    let page = KeyTablePage {
        next: if next.is_empty() { next } else { query.with(&query.sort, &next) },
        first: if query.marker.is_empty() { String::new() } else { query.with(&query.sort, "") },
        frame: PageFrame::of(&visitor),
        rows,
        query,
        problem,
        unchecked,
    };
    Ok(html(&page)?)
}

/// Reads the page of the table that the query selects.
async fn find(visitor: &Visitor, query: &KeyTableQuery) -> Result<FoundKeys, ConsoleError> {
    let filter = query.filter()?;
    let size = query.size as usize;
    let mut sorted =
        (!query.sort.is_empty()).then(|| SortedPage::new(&query.sort, &query.marker, size));
    let mut found = FoundKeys::default();
    if sorted.is_none() {
        found.next_marker.clone_from(&query.marker);
    }
    let deadline = Instant::now() + SEARCH_TIME_MAX;
    loop {
        let limit = if sorted.is_some() { limits::KEYS_PAGE_MAX } else { size - found.rows.len() };
        let request = ListKeysRequest {
            limit: u32::try_from(limit).expect("a page has few keys"),
            marker: found.next_marker,
            filter: Some(filter.clone()),
            details: true,
            inventory: true,
        };
        let page = visitor.api.send(request).await?;
        key_search::require_filter_applied(&filter, &page.keys)
            .map_err(|problem| ConsoleError::refused(&problem))?;
        found.unchecked.add(&page.unchecked_keys);
        found.next_marker = page.next_marker;
        let rows = page.keys.into_iter().map(KeyTableRow::new);
        match &mut sorted {
            Some(sorted) => rows.for_each(|row| sorted.add(row)),
            None => found.rows.extend(rows),
        }
        if found.next_marker.is_empty() || found.rows.len() >= size || Instant::now() >= deadline {
            break;
        }
    }
    if let Some(sorted) = sorted {
        // A part of the keys, sorted, would look like the beginning of all.
        if !found.next_marker.is_empty() {
            return Err(ConsoleError::refused(
                "Too many keys match to sort them here. Search for fewer, or sort the output of \
                 `strongroom key list --csv`.",
            ));
        }
        (found.rows, found.next_marker) = sorted.finish();
    }
    Ok(found)
}

/// The console page that lists the service-managed keys.
#[derive(Template)]
#[template(path = "service_keys.html")]
struct ServiceKeysPage {
    /// The layout around the list of service-managed keys: navigation, identity, notice and CSRF
    /// token.
    frame: PageFrame,
    /// The service-managed keys, which are those with an alias under `alias/strongroom/`.
    rows: Vec<KeyTableRow>,
}

/// Shows the service-managed keys.
pub(crate) async fn services(visitor: Visitor) -> PageResult {
    let filter = KeyFilter { alias_name: "alias/strongroom/".to_owned(), ..<_>::default() };
    let request = ListKeysRequest { filter: Some(filter), details: true, ..<_>::default() };
    let rows = list_all(&visitor.api, request).await?.into_iter().map(KeyTableRow::new).collect();
    Ok(html(&ServiceKeysPage { frame: PageFrame::of(&visitor), rows })?)
}

/// Creates the service-managed key of a service, unless it exists.
pub(crate) async fn create_service_key(PostedForm { visitor, form }: PostedForm) -> PageResult {
    let service = form.trimmed("service").to_owned();
    let text = format!("The service {service} has its key.");
    visitor.report(visitor.api.send(GetServiceKeyRequest { service }).await, &text);
    Ok(Redirect::to("/console/keys/services").into_response())
}
