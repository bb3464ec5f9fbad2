//! The download of audit events as CSV.

use http::Uri;
use strongroom_admin_workflows::{
    csv,
    event_search::{self, EventSearch},
};

use super::query::AuditPageQuery;
use crate::{
    api::ConsoleApiClient,
    download::{self, CsvSource},
    problem::{ConsoleError, PageResult},
    visitor::Visitor,
};

/// A search whose events are being downloaded.
struct EventDownload {
    api: ConsoleApiClient,
    search: EventSearch,
    /// Whether the search has left out events that may match.
    has_gaps: bool,
}

impl CsvSource for EventDownload {
    async fn next_lines(&mut self) -> Result<Option<String>, ConsoleError> {
        let page = self.search.next_page(&self.api, usize::MAX).await?;
        self.has_gaps |= page.as_ref().is_some_and(event_search::has_gaps);
        Ok(page.map(|page| page.events.iter().map(csv::events::lines).collect()))
    }

    fn gap(&self) -> Option<String> {
        let reason = "some events could not be searched. `strongroom audit list` says why";
        self.has_gaps.then(|| reason.to_owned())
    }
}

/// Exports all matching events as CSV.
pub(crate) async fn export(visitor: Visitor, uri: Uri) -> PageResult {
    let search = EventSearch::new(AuditPageQuery::read(&uri).filter()?, false, String::new());
    let events = EventDownload { api: visitor.api.clone(), search, has_gaps: false };
    download::csv_file("strongroom-audit", &csv::events::COLUMNS, events).await
}
