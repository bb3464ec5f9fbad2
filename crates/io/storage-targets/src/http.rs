//! The HTTP client for object stores.
//!
//! Requests go only to the configured server: redirects are not followed, and a request to another
//! server is refused before it is sent. Nothing can therefore ask a metadata service for
//! credentials.
//!
//! The `object_store` crate can't complete a multipart upload conditionally, so this client adds
//! the header that makes the object store refuse to replace an object.

use std::time::Duration;

use async_trait::async_trait;
use http::{
    HeaderValue, Method, StatusCode, Uri,
    header::{CONTENT_LENGTH, IF_NONE_MATCH},
};
use object_store::{
    BackoffConfig, ClientOptions, RetryConfig,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    },
    path::Path,
};
use reqwest::{Client, redirect};

use crate::{
    access::{ObjectStoreConfigError, ObjectStoreSettings},
    error::format_error_chain,
};

/// Time limit for connecting to an object store.
const STORE_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an object store may be silent. This includes the time for uploading a part.
const READ_TIMEOUT: Duration = Duration::from_secs(300);

/// Returns how every request to an object store is retried.
pub(crate) fn retry_config() -> RetryConfig {
    RetryConfig {
        max_retries: usize::MAX,
        retry_timeout: Duration::from_secs(30),
        backoff: BackoffConfig { max_backoff: Duration::from_secs(3), ..BackoffConfig::default() },
    }
}

/// The error for a listing that is cut off, or that announces more without saying where it goes on.
#[derive(Debug, thiserror::Error)]
#[error("a listing ended early")]
pub(crate) struct ListingEndedEarlyError;

/// Returns whether an XML listing ends with its root element, and has the element `marker` if more
/// pages follow. The parsers would take a page that fails this for the last one.
pub(crate) fn is_whole_page(listing: &str, root: &str, marker: &str) -> bool {
    let text_of = |name: &str| {
        let (_, rest) = listing.split_once(&format!("<{name}>"))?;
        rest.split('<').next().map(str::trim)
    };
    let last_tag = listing.trim_end().rsplit('<').next().unwrap_or_default();
    let is_closed =
        last_tag == format!("/{root}>") || (last_tag.starts_with(root) && last_tag.ends_with("/>"));
    is_closed
        && (text_of("IsTruncated") != Some("true")
            || text_of(marker).is_some_and(|it| !it.is_empty()))
}

/// An HTTP client that sends requests only to the configured object store.
#[derive(Clone, Debug)]
pub(crate) struct SingleServerClient {
    /// The URL of the configured object store. Requests to any other server are refused.
    allowed_endpoint: Uri,
    /// The underlying HTTP client, which follows no redirects.
    client: Client,
}

/// The error for a request to a server other than the configured one.
#[derive(Debug, thiserror::Error)]
#[error("a request to another server than the configured one was refused")]
struct UnexpectedServerError;

/// The error for an object store whose certificate is not trusted.
#[derive(Debug, thiserror::Error)]
#[error(
    "its certificate is not trusted ({0}): give its CA, or the certificate itself, with --store-ca"
)]
struct UntrustedCertificateError(String);

impl SingleServerClient {
    /// Creates a client for the object store's endpoint in `settings`.
    pub(crate) fn new(settings: &ObjectStoreSettings) -> Result<Self, ObjectStoreConfigError> {
        let allowed_endpoint = settings.endpoint()?;
        let tls = strongroom_outbound_tls::client_config(settings.ca.as_bytes())
            .map_err(|_| ObjectStoreConfigError::Ca)?;
        let client = Client::builder()
            .redirect(redirect::Policy::none())
            .https_only(!settings.allow_http)
            .connect_timeout(STORE_CONNECT_TIMEOUT)
            .read_timeout(READ_TIMEOUT)
            .user_agent("strongroom")
            .tls_backend_preconfigured(tls);
        let client = client.build().map_err(|_| ObjectStoreConfigError::Ca)?;
        Ok(Self { allowed_endpoint, client })
    }

    /// Sends a request, and marks failures that would only recur as not retryable. `object_store`
    /// would otherwise retry every connection error and server error.
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        match self.client.call(request).await.map(retry_conflict) {
            Ok(mut response) if response.status() == StatusCode::NOT_IMPLEMENTED => {
                *response.status_mut() = StatusCode::BAD_REQUEST;
                Ok(response)
            }
            Err(error) => {
                let text = format_error_chain(&error);
                let Some((_, problem)) = text.split_once("invalid peer certificate: ") else {
                    return Err(error);
                };
                Err(HttpError::new(
                    HttpErrorKind::Unknown,
                    UntrustedCertificateError(problem.to_owned()),
                ))
            }
            result => result,
        }
    }

    /// Returns whether `uri` has the scheme, host and port of the configured object store.
    fn is_configured_server(&self, uri: &Uri) -> bool {
        (uri.scheme(), uri.authority())
            == (self.allowed_endpoint.scheme(), self.allowed_endpoint.authority())
    }
}

impl HttpConnector for SingleServerClient {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for SingleServerClient {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !self.is_configured_server(request.uri()) {
            return Err(HttpError::new(HttpErrorKind::Unknown, UnexpectedServerError));
        }
        if request.uri().query().is_some_and(|query| query.contains("list-type=2")) {
            let (mut parts, body) = self.send(request).await?.into_parts();
            parts.headers.remove(CONTENT_LENGTH);
            let listing = remove_unparsable_names(&String::from_utf8_lossy(&body.bytes().await?));
            if parts.status.is_success()
                && !is_whole_page(&listing, "ListBucketResult", "NextContinuationToken")
            {
                return Err(HttpError::new(HttpErrorKind::Interrupted, ListingEndedEarlyError));
            }
            return Ok(HttpResponse::from_parts(parts, listing.into()));
        }
        if !completes_upload(request.method(), request.uri()) {
            return self.send(request).await;
        }
        let unconditional = request.clone();
        request.headers_mut().insert(IF_NONE_MATCH, HeaderValue::from_static("*"));
        let response = self.client.call(request).await?;
        // Some object stores don't support conditional requests. Complete the upload anyway,
        // because the name was free when it began.
        if response.status() == StatusCode::NOT_IMPLEMENTED {
            return self.send(unconditional).await;
        }
        Ok(retry_conflict(response))
    }
}

/// Turns status 409 into one that `object_store` retries. AWS responds with 409 to concurrent
/// requests for one name and expects a retry, but `object_store` would report that the file exists.
fn retry_conflict(mut response: HttpResponse) -> HttpResponse {
    if response.status() == StatusCode::CONFLICT {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    response
}

/// Removes from an XML listing the names that `object_store` can't represent, such as `a//b`,
/// because it would refuse the whole listing.
fn remove_unparsable_names(listing: &str) -> String {
    let remove_entries = |listing: &str, (entry, name): (&str, &str)| {
        let (start, end) = (format!("<{entry}>"), format!("</{entry}>"));
        let is_unparsable = |text: &str| {
            let name = text.split_once(&format!("<{name}>")).and_then(|it| it.1.split('<').next());
            let name = name.map(quick_xml::escape::unescape);
            name.is_some_and(|name| name.ok().is_none_or(|name| Path::parse(name).is_err()))
        };
        let kept = listing.split_inclusive(&end).map(|piece| match piece.split_once(&start) {
            Some((before, text)) if is_unparsable(text) => before,
            _ => piece,
        });
        kept.collect::<String>()
    };
    remove_entries(&remove_entries(listing, ("Contents", "Key")), ("CommonPrefixes", "Prefix"))
}

/// Returns whether a request completes a multipart upload.
fn completes_upload(method: &Method, uri: &Uri) -> bool {
    let query = uri.query().unwrap_or_default();
    method == Method::POST && query.split('&').any(|pair| pair.starts_with("uploadId="))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_that_is_cut_off_or_does_not_say_where_it_goes_on_is_not_whole() {
        for (listing, is_whole) in [
            ("<R><IsTruncated>false</IsTruncated></R>\n", true),
            ("<?xml?><R xmlns=\"x\"/>", true),
            ("<R><IsTruncated>true</IsTruncated><M>a</M></R>", true),
            ("<R><IsTruncated>true</IsTruncated><M></M></R>", false),
            ("<R><IsTruncated>true</IsTruncated></R>", false),
            ("<R><Contents></Contents>", false),
            ("<Error></Error>", false),
            ("", false),
        ] {
            assert_eq!(is_whole_page(listing, "R", "M"), is_whole, "{listing}");
        }
    }

    #[test]
    fn only_the_last_request_of_an_upload_completes_it() {
        let uri = |text: &str| text.parse::<Uri>().unwrap();
        assert!(completes_upload(&Method::POST, &uri("https://a/b/c?uploadId=1")));
        assert!(!completes_upload(&Method::POST, &uri("https://a/b/c?uploads=")));
        assert!(!completes_upload(&Method::DELETE, &uri("https://a/b/c?uploadId=1")));
        assert!(!completes_upload(&Method::PUT, &uri("https://a/b/c?partNumber=1&uploadId=1")));
    }
}
