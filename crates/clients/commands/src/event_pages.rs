//! Paging through long searches of the audit log, with progress reports and retries of failed
//! pages.

use std::{
    io::{self, IsTerminal as _},
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use strongroom_client::{
    Error, ErrorKind,
    proto::{ListEventsRequest, ListEventsResponse},
};
use strongroom_operations::Reason;

use crate::{connect::CommandSession, output::Output};

/// The interval between two progress reports.
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// How long a failing page is retried. This covers an election or a restart.
const RETRY_PERIOD: Duration = Duration::from_mins(1);
/// The pause before a retry, so that a node which refuses immediately is not flooded.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Returns the time at which this command received its first page, or last reported its progress.
fn last_report() -> MutexGuard<'static, Option<Instant>> {
    static TIME: Mutex<Option<Instant>> = Mutex::new(None);
    TIME.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Fetches one page of audit events, retrying after transient errors. A command's first page is not
/// retried, because its failure loses no work.
pub(crate) async fn fetch_page(
    session: &CommandSession,
    request: ListEventsRequest,
) -> Result<ListEventsResponse, Error> {
    let mut first_failure = None;
    loop {
        let error = match session.client.list_events(request.clone()).await {
            Ok(page) => {
                report_progress(session.output, page.remaining_events);
                return Ok(page);
            }
            Err(error) => error,
        };
        let has_time = first_failure.get_or_insert_with(Instant::now).elapsed() < RETRY_PERIOD;
        if !(is_transient(&error) && has_time && last_report().is_some()) {
            return Err(error);
        }
        print_audit_search_note(session.output, &format!("{}; asking again", error.reason()));
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Returns whether a retry can succeed. An unavailable archive does not count, because it needs an
/// operator's attention.
fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Deadline | ErrorKind::Unavailable | ErrorKind::Overloaded)
        && error.reason() != Reason::ArchiveUnavailable.text()
}

/// Prints how many events remain to be searched, at most once every few seconds.
pub(crate) fn report_progress(output: Output, remaining: u64) {
    let mut last = last_report();
    if last.get_or_insert_with(Instant::now).elapsed() >= REPORT_EVERY && remaining > 0 {
        *last = Some(Instant::now());
        print_audit_search_note(output, &format!("{remaining} events to go"));
    }
}

/// Tells the user on standard error how a long search of the audit log is going.
fn print_audit_search_note(output: Output, text: &str) {
    let text = crate::output::printable(text);
    if io::stderr().is_terminal() {
        // Overwrite the spinner's line. The spinner redraws itself below.
        eprintln!("\r\x1b[2Ksearching the audit log: {text}");
    } else if !output.is_json() {
        eprintln!("searching the audit log: {text}");
    }
}
