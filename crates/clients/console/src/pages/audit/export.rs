//! The download of audit events as CSV. The node holds only one page of it at a time.

use std::{
    io,
    time::{Duration, Instant},
};

use axum::{
    body::{Body, Bytes},
    response::IntoResponse as _,
};
use futures::{StreamExt as _, stream};
use http::{Uri, header};
use strongroom_admin_workflows::{
    csv,
    event_search::{self, EventSearch},
};
use strongroom_server_common::StreamedResponse;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::query::AuditPageQuery;
use crate::{
    api::ConsoleApiClient,
    problem::{ConsoleError, PageResult},
    visitor::Visitor,
};

/// Limits the downloads in progress, which share the node's limit on streams with backups.
static DOWNLOADS: Semaphore = Semaphore::const_new(8);
/// How long the download waits for its first event. Until then, an error can be shown as a page.
const FIRST_EVENT_TIME_MAX: Duration = Duration::from_secs(30);
/// The size of the parts that are sent. The browser must read each part in time.
const PART_BYTES: usize = 16 * 1024;
/// The last line of a download that has reached a gap after its file got its name.
const GAP_LINE: &str =
    "INCOMPLETE: some events could not be searched. `strongroom audit list` says why";

/// A search whose events are being downloaded.
struct EventDownload {
    api: ConsoleApiClient,
    search: EventSearch,
    /// Whether the search has left out events that may match.
    has_gaps: bool,
    _permit: SemaphorePermit<'static>,
}

impl EventDownload {
    /// Returns the lines of the next page, or `None` after the last page.
    async fn next_lines(&mut self) -> Result<Option<String>, ConsoleError> {
        let page = self.search.next_page(&self.api, usize::MAX).await?;
        self.has_gaps |= page.as_ref().is_some_and(event_search::has_gaps);
        Ok(page.map(|page| page.events.iter().map(csv::events::lines).collect()))
    }
}

/// Exports all matching events as CSV. The file's name or its last line says if some are missing,
/// and the browser reports a download that an error has ended.
pub(crate) async fn export(visitor: Visitor, uri: Uri) -> PageResult {
    let search = EventSearch::new(AuditPageQuery::read(&uri).filter()?, false, String::new());
    let permit = DOWNLOADS.try_acquire().map_err(|_| {
        ConsoleError::refused("This node is busy with other downloads. Try again in a minute.")
    })?;
    let mut download =
        EventDownload { api: visitor.api.clone(), search, has_gaps: false, _permit: permit };
    let began = Instant::now();
    let mut first_lines = String::new();
    while first_lines.is_empty() && began.elapsed() < FIRST_EVENT_TIME_MAX {
        let Some(lines) = download.next_lines().await? else { break };
        first_lines = lines;
    }
    let is_named_incomplete = download.has_gaps;
    let name = if is_named_incomplete {
        "attachment; filename=\"strongroom-audit-incomplete.csv\""
    } else {
        "attachment; filename=\"strongroom-audit.csv\""
    };

    let rest = stream::unfold(Some(download), move |download| async move {
        let mut download = download?;
        Some(match download.next_lines().await {
            Ok(Some(lines)) => (parts(lines), Some(download)),
            Ok(None) if download.has_gaps && !is_named_incomplete => {
                (parts(csv::line([GAP_LINE])), None)
            }
            Ok(None) => return None,
            Err(error) => {
                let mut last = parts(csv::line([csv::INCOMPLETE, &error.text()]));
                last.push(Err(io::Error::other("the search of the audit log failed")));
                (last, None)
            }
        })
    });
    let first = parts(csv::header(&csv::events::COLUMNS) + &first_lines);
    let body = Body::from_stream(stream::iter(first).chain(rest.flat_map(stream::iter)));
    let headers =
        [(header::CONTENT_TYPE, "text/csv; charset=utf-8"), (header::CONTENT_DISPOSITION, name)];
    let mut response = (headers, body).into_response();
    response.extensions_mut().insert(StreamedResponse);
    Ok(response)
}

/// Splits lines into the parts of a download.
fn parts(lines: String) -> Vec<io::Result<Bytes>> {
    let lines = Bytes::from(lines);
    lines.chunks(PART_BYTES).map(|part| Ok(lines.slice_ref(part))).collect()
}
