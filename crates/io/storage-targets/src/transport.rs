//! The layer below every client of an object store, which decides whether a response counts.
//!
//! A proxy can respond in place of the store, and `object_store` would take its web page for an
//! empty listing, a damaged file or a completed deletion. This layer turns such a response into a
//! failure that the library retries. It does the same for the failures that S3 expects a client to
//! retry, but the library does not.

mod listing;
mod retry;

use async_trait::async_trait;
use http::{
    Method, StatusCode,
    header::{CONTENT_LENGTH, CONTENT_TYPE, ETAG, LAST_MODIFIED},
    response::Parts,
};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    },
};

use self::listing::remove_unparsable_names;
pub(crate) use self::listing::{ListingKind, reports_no_versions};
pub use self::retry::{RetryLimits, is_transient_status};
use crate::error::s3_error_code;

/// The error codes with status 400 or 409 after which the same request can succeed.
const TRANSIENT_ERROR_CODES: [&str; 5] = [
    "BadDigest",
    "ConditionalRequestConflict",
    "IncompleteBody",
    "OperationAborted",
    "RequestTimeout",
];

/// Makes the clients of another connector check each response of S3, Google Cloud Storage or Azure
/// Blob Storage.
///
/// A request that timed out is sent again, even if the store may have carried it out. A conditional
/// write can therefore conflict with its own first attempt.
#[derive(Debug)]
pub struct CheckedConnector<C>(pub C);

impl<C: HttpConnector> HttpConnector for CheckedConnector<C> {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(CheckedClient(self.0.connect(options)?)))
    }
}

/// The reason why a response does not count, so that its request is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnusableResponse {
    #[error("a listing ended early, or the response is not a listing")]
    IncompleteListing,
    #[error("the response with status {0} is not an object store's: check any proxy before it")]
    Foreign(u16),
    #[error("it answers {0}")]
    Transient(&'static str),
}

/// An HTTP client that fails unless the response can be the object store's answer to the request.
#[derive(Debug)]
struct CheckedClient(HttpClient);

#[async_trait]
impl HttpService for CheckedClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // `object_store` retries the kind `Request` for every method. After a timeout, it would
        // give up a conditional write or a deletion.
        self.send_and_check(request).await.map_err(|error| match error.kind() {
            HttpErrorKind::Timeout | HttpErrorKind::Interrupted => {
                HttpError::new(HttpErrorKind::Request, error)
            }
            _ => error,
        })
    }
}

impl CheckedClient {
    async fn send_and_check(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let expected = ExpectedResponse::to(&request);
        let unusable = |reason: UnusableResponse| HttpError::new(HttpErrorKind::Request, reason);
        let (mut head, body) = self.0.execute(request).await?.into_parts();
        // The content of a file can be large, so it is passed on unread.
        if head.status.is_success() && expected.is_read() {
            expected.check(&head, "").map_err(unusable)?;
            return Ok(HttpResponse::from_parts(head, body));
        }
        let bytes = body.bytes().await?;
        let text = String::from_utf8_lossy(&bytes).into_owned();
        expected.check(&head, &text).map_err(unusable)?;
        if expected.listing.is_none() || expected.is_own_request {
            return Ok(HttpResponse::from_parts(head, bytes.into()));
        }
        head.headers.remove(CONTENT_LENGTH);
        Ok(HttpResponse::from_parts(head, remove_unparsable_names(&text).into()))
    }
}

/// The properties of a request that determine what its response must look like.
struct ExpectedResponse {
    method: Method,
    listing: Option<ListingKind>,
    /// Whether this crate built the request, and has put its [`ListingKind`] into the extensions.
    /// Its parser takes every name, so none is removed from the response.
    is_own_request: bool,
    /// Whether the request is about a file in S3. The same client also fetches credentials, and for
    /// the other stores `object_store` itself requires the headers of a file.
    is_s3_file: bool,
}

impl ExpectedResponse {
    fn to(request: &HttpRequest) -> Self {
        let query = request.uri().query().unwrap_or_default();
        let declared = request.extensions().get::<ListingKind>().copied();
        Self {
            method: request.method().clone(),
            listing: declared.or_else(|| ListingKind::from_query(query)),
            is_own_request: declared.is_some(),
            // A directory bucket issues credentials at `?session`.
            is_s3_file: request.headers().contains_key("x-amz-content-sha256")
                && !query.starts_with("session"),
        }
    }

    /// Returns whether the request reads a file or its metadata.
    fn is_read(&self) -> bool {
        self.listing.is_none() && matches!(self.method, Method::GET | Method::HEAD)
    }

    /// Checks a response. `body` is not needed for a successful read.
    fn check(&self, head: &Parts, body: &str) -> Result<(), UnusableResponse> {
        let is_from_store = match (head.status, self.listing) {
            (StatusCode::BAD_REQUEST | StatusCode::CONFLICT, _) => {
                let code = s3_error_code(body);
                let transient =
                    TRANSIENT_ERROR_CODES.into_iter().find(|known| Some(*known) == code);
                return transient.map_or(Ok(()), |code| Err(UnusableResponse::Transient(code)));
            }
            // A proxy without a route responds with 404 too, which must not mean that a file is
            // gone. A response to HEAD has no body that could prove it.
            (StatusCode::NOT_FOUND, _) => {
                self.method == Method::HEAD || s3_error_code(body).is_some()
            }
            (status, _) if !status.is_success() => true,
            (_, Some(listing)) => {
                return listing
                    .is_whole(body)
                    .then_some(())
                    .ok_or(UnusableResponse::IncompleteListing);
            }
            (_, None) => self.is_success_of_store(head, body),
        };
        is_from_store.then_some(()).ok_or(UnusableResponse::Foreign(head.status.as_u16()))
    }

    /// Returns whether a successful response, other than a listing, has what a store would send.
    fn is_success_of_store(&self, head: &Parts, body: &str) -> bool {
        if self.is_read() {
            // We store no web pages. Somebody else's file is only read by range, with status 206.
            let content_type = head.headers.get(CONTENT_TYPE);
            let is_web_page = head.status == StatusCode::OK
                && content_type.is_some_and(|value| value.as_bytes().starts_with(b"text/html"));
            return !is_web_page && (!self.is_s3_file || head.headers.contains_key(LAST_MODIFIED));
        }
        // Some stores give every response the type of a web page, so only the body tells here.
        let body = body.to_ascii_lowercase();
        let is_web_page = body.contains("<html") || body.contains("<!doctype html");
        !is_web_page
            && match self.method {
                Method::DELETE => head.status != StatusCode::OK,
                Method::PUT if self.is_s3_file => head.headers.contains_key(ETAG),
                Method::POST if self.is_s3_file => !body.trim().is_empty(),
                _ => true,
            }
    }
}

#[cfg(test)]
mod tests {
    use http::{Request, Response};
    use object_store::client::HttpRequestBody;

    use super::*;

    /// The request is not signed for S3, as those to Google, Azure and metadata services.
    fn counts(request: &str, status: u16, content_type: &str, body: &str) -> bool {
        let (method, uri) = request.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(uri);
        let expected = ExpectedResponse::to(&request.body(HttpRequestBody::empty()).unwrap());
        let response = Response::builder().status(status).header(CONTENT_TYPE, content_type);
        expected.check(&response.body(()).unwrap().into_parts().0, body).is_ok()
    }

    #[test]
    fn a_web_page_does_not_count_as_a_response_of_google_or_azure() {
        let page = "<!DOCTYPE html><p>Back soon";
        for request in [
            "GET /bucket?list-type=2&prefix=a",
            "GET /container?restype=container&comp=list",
            "GET /bucket/a",
            "PUT /container/a?comp=block",
            "POST /container?restype=container&comp=batch",
            "DELETE /bucket/a",
        ] {
            for status in [200, 404] {
                assert!(!counts(request, status, "text/html", page), "{request}: {status}");
            }
        }
    }

    #[test]
    fn what_stores_and_credential_services_send_counts() {
        let missing = "\u{feff}<?xml?><Error><Code>BlobNotFound</Code></Error>";
        let exists = "<Error><Code>BlobAlreadyExists</Code></Error>";
        for (request, status, content_type, body) in [
            ("GET /container/a", 404, "application/xml", missing),
            ("HEAD /container/a", 404, "text/html", ""),
            ("PUT /container/a", 409, "application/xml", exists),
            ("PUT /container/a?comp=block", 201, "text/html", ""),
            ("GET /bucket/index.html", 206, "text/html", ""),
            ("DELETE /bucket/a", 204, "text/html", ""),
            ("GET /credentials", 200, "text/plain", ""),
            ("PUT /token", 200, "text/plain", "token"),
        ] {
            assert!(counts(request, status, content_type, body), "{request}: {status}");
        }
    }
}
