//! Downloads of CSV, which are sent while they are read. The node holds only one page at a time.

use std::{
    io,
    time::{Duration, Instant},
};

use axum::{
    body::{Body, Bytes},
    response::IntoResponse as _,
};
use futures::{StreamExt as _, stream};
use http::header;
use strongroom_admin_workflows::csv;
use strongroom_server_common::StreamedResponse;
use tokio::sync::Semaphore;

use crate::problem::{ConsoleError, PageResult};

/// Limits the downloads in progress, which share the node's limit on streams with backups.
static DOWNLOADS: Semaphore = Semaphore::const_new(8);
/// How long a download waits for its first row. Until then, an error can be shown as a page.
const FIRST_ROW_TIME_MAX: Duration = Duration::from_secs(30);
/// The size of the parts that are sent. The browser must read each part in time.
const PART_BYTES: usize = 16 * 1024;

/// A list that is read page by page for a download.
pub(crate) trait CsvSource: Send + 'static {
    /// Returns the lines of the next page, or `None` after the last page.
    fn next_lines(&mut self) -> impl Future<Output = Result<Option<String>, ConsoleError>> + Send;

    /// Says why the pages so far have left out rows that may match, if they have.
    fn gap(&self) -> Option<String>;
}

/// Sends all rows of `source` as the file `NAME.csv`. The file's name or its last line says if some
/// are missing, and the browser reports a download that an error has ended.
pub(crate) async fn csv_file(
    name: &str,
    columns: &[&str],
    mut source: impl CsvSource,
) -> PageResult {
    let permit = DOWNLOADS.try_acquire().map_err(|_| {
        ConsoleError::refused("This node is busy with other downloads. Try again in a minute.")
    })?;
    let began = Instant::now();
    let mut first_lines = String::new();
    while first_lines.is_empty() && began.elapsed() < FIRST_ROW_TIME_MAX {
        let Some(lines) = source.next_lines().await? else { break };
        first_lines = lines;
    }
    let is_named_incomplete = source.gap().is_some();
    let suffix = if is_named_incomplete { "-incomplete" } else { "" };

    let rest = stream::unfold(Some((source, permit)), move |download| async move {
        let (mut source, permit) = download?;
        Some(match source.next_lines().await {
            Ok(Some(lines)) => (parts(lines), Some((source, permit))),
            Ok(None) => {
                let gap = source.gap().filter(|_| !is_named_incomplete)?;
                (parts(csv::line([format!("INCOMPLETE: {gap}")])), None)
            }
            Err(error) => {
                let mut last = parts(csv::line([csv::INCOMPLETE, &error.text()]));
                last.push(Err(io::Error::other("the list could not be read to its end")));
                (last, None)
            }
        })
    });
    let first = parts(csv::header(columns) + &first_lines);
    let body = Body::from_stream(stream::iter(first).chain(rest.flat_map(stream::iter)));
    let headers = [
        (header::CONTENT_TYPE, "text/csv; charset=utf-8".to_owned()),
        (header::CONTENT_DISPOSITION, attachment(&format!("{name}{suffix}.csv"))),
    ];
    let mut response = (headers, body).into_response();
    response.extensions_mut().insert(StreamedResponse);
    Ok(response)
}

/// Returns the `Content-Disposition` that makes a browser save a response under this name.
pub(crate) fn attachment(file_name: &str) -> String {
    format!("attachment; filename=\"{file_name}\"")
}

/// Splits lines into the parts of a download.
fn parts(lines: String) -> Vec<io::Result<Bytes>> {
    let lines = Bytes::from(lines);
    lines.chunks(PART_BYTES).map(|part| Ok(lines.slice_ref(part))).collect()
}
