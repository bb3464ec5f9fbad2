//! Delivers audit events over HTTP, and adapts to the receiver's size limit and `Retry-After`.

use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use jiff::{Timestamp, fmt::rfc2822};
use reqwest::{
    Client, Response, StatusCode, Url,
    header::{CONTENT_TYPE, DATE, HeaderMap, RETRY_AFTER},
};
use strongroom_base::text::is_unsafe_to_show;

/// The longest `Retry-After` delay that is honoured.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);
/// Maximum number of characters kept from the error response of an HTTP server that receives audit
/// events.
const RECEIVER_MESSAGE_CHARS_MAX: usize = 200;

/// An HTTP receiver responded, but did not accept the events.
#[derive(Debug, thiserror::Error)]
#[error("it responds with {status}")]
pub struct HttpRefusal {
    /// The HTTP status with which the receiver refused the audit events.
    status: StatusCode,
    /// The beginning of the response body. It may quote events, so it must not be logged.
    pub message: String,
    /// How long the receiver asked us to wait before retrying.
    pub retry_after: Option<Duration>,
}

/// An HTTP server to which exported audit events are posted.
pub(crate) struct HttpReceiver {
    /// The HTTP client that posts audit events, with the destination's TLS settings. It follows no
    /// redirects.
    client: Client,
    /// The URL to which audit events are posted.
    pub(crate) url: Url,
    /// The configured secret header, such as `Authorization`, which accompanies each delivery of
    /// audit events.
    headers: HeaderMap,
    /// The request size that the receiver is believed to accept. It is halved whenever a request is
    /// refused as too large.
    request_bytes: AtomicUsize,
}

impl HttpReceiver {
    pub(crate) fn new(client: Client, url: Url, headers: HeaderMap) -> Self {
        Self { client, url, headers, request_bytes: usize::MAX.into() }
    }

    /// Returns the largest request of audit events that the server is believed to accept.
    pub(crate) fn request_bytes(&self) -> usize {
        self.request_bytes.load(Relaxed)
    }

    /// Sends newline-delimited records, in ever smaller requests while the receiver refuses them as
    /// too large.
    pub(crate) async fn deliver(&self, mut lines: Bytes) -> anyhow::Result<()> {
        while !lines.is_empty() {
            let part = lines.slice(..whole_lines_length(&lines, self.request_bytes()));
            let request = self.client.post(self.url.clone()).headers(self.headers.clone());
            let request = request.header(CONTENT_TYPE, "application/x-ndjson").body(part.clone());
            let response = request.send().await.map_err(reqwest::Error::without_url)?;
            let status = response.status();
            if status.is_success() {
                lines = lines.slice(part.len()..);
            } else if status == StatusCode::PAYLOAD_TOO_LARGE
                && whole_lines_length(&part, 0) < part.len()
            {
                self.request_bytes.store(part.len() / 2, Relaxed);
            } else {
                let retry_after = retry_after(response.headers());
                return Err(HttpRefusal {
                    status,
                    retry_after,
                    message: self.read_error_message(response).await,
                }
                .into());
            }
        }
        Ok(())
    }

    /// Returns the beginning of a response body, with the configured header's secret and control
    /// characters removed.
    async fn read_error_message(&self, mut response: Response) -> String {
        let mut body = Vec::new();
        // Read more than any header's length, so that an echoed secret is found whole and can be
        // redacted.
        while body.len() < 16 << 10
            && let Ok(Some(chunk)) = response.chunk().await
        {
            body.extend(chunk);
        }
        let mut text = String::from_utf8_lossy(&body).into_owned();
        for value in self.headers.values() {
            for word in String::from_utf8_lossy(value.as_bytes()).split_whitespace() {
                text = text.replace(word, "…");
            }
        }
        let shown = text
            .chars()
            .take(RECEIVER_MESSAGE_CHARS_MAX)
            .map(|letter| if is_unsafe_to_show(letter) { ' ' } else { letter });
        shown.collect::<String>().trim().to_owned()
    }
}

/// Returns the length of as many whole lines as fit into `bytes_max`, or of the first line if none
/// fits.
fn whole_lines_length(lines: &[u8], bytes_max: usize) -> usize {
    let is_end = |byte: &u8| *byte == b'\n';
    let fitting = lines[..bytes_max.min(lines.len())].iter().rposition(is_end);
    fitting.or_else(|| lines.iter().position(is_end)).map_or(lines.len(), |end| end + 1)
}

/// Parses the `Retry-After` header, which is a number of seconds or a date (RFC 9110, 10.2.3).
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    let date = |name| rfc2822::DateTimeParser::new().parse_timestamp(text(name)?).ok();
    let pause = match text(RETRY_AFTER)?.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => date(RETRY_AFTER)?
            .duration_since(date(DATE).unwrap_or_else(Timestamp::now))
            .try_into()
            .ok()?,
    };
    Some(pause.min(RETRY_AFTER_MAX))
}
