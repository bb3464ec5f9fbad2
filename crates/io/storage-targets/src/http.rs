//! The HTTP client for the buckets of storage locations.
//!
//! Requests go only to the configured server: redirects are not followed, and a request to another
//! server is refused before it is sent. Nothing can therefore ask a metadata service for
//! credentials.
//!
//! The `object_store` crate can't complete a multipart upload conditionally, so this client adds
//! the header that makes the object store refuse to replace an object.

use std::time::Duration;

use async_trait::async_trait;
use http::{HeaderValue, Method, StatusCode, Uri, header::IF_NONE_MATCH};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    },
};
use reqwest::{Client, redirect};

use crate::{
    access::{ObjectStoreConfigError, ObjectStoreSettings},
    error::format_error_chain,
};

/// Time limit for connecting to an object store.
const STORE_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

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
    pub(crate) fn new(
        settings: &ObjectStoreSettings,
        read_timeout: Duration,
    ) -> Result<Self, ObjectStoreConfigError> {
        let allowed_endpoint = settings.endpoint()?;
        let tls = strongroom_outbound_tls::client_config(settings.ca.as_bytes())
            .map_err(|_| ObjectStoreConfigError::Ca)?;
        let client = Client::builder()
            .redirect(redirect::Policy::none())
            .https_only(!settings.allow_http)
            .connect_timeout(STORE_CONNECT_TIMEOUT)
            .read_timeout(read_timeout)
            .user_agent("strongroom")
            .tls_backend_preconfigured(tls);
        let client = client.build().map_err(|_| ObjectStoreConfigError::Ca)?;
        Ok(Self { allowed_endpoint, client })
    }

    /// Sends a request, and marks an untrusted certificate as not retryable. `object_store` would
    /// otherwise retry it like every connection error.
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.client.call(request).await.map_err(|error| {
            let text = format_error_chain(&error);
            let Some((_, problem)) = text.split_once("invalid peer certificate: ") else {
                return error;
            };
            HttpError::new(HttpErrorKind::Unknown, UntrustedCertificateError(problem.to_owned()))
        })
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
        if !completes_upload(request.method(), request.uri()) {
            return self.send(request).await;
        }
        let unconditional = request.clone();
        request.headers_mut().insert(IF_NONE_MATCH, HeaderValue::from_static("*"));
        let response = self.send(request).await?;
        // Some object stores don't support conditional requests. Complete the upload anyway,
        // because the name was free when it began.
        if response.status() == StatusCode::NOT_IMPLEMENTED {
            return self.send(unconditional).await;
        }
        Ok(response)
    }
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
    fn only_the_last_request_of_an_upload_completes_it() {
        let uri = |text: &str| text.parse::<Uri>().unwrap();
        assert!(completes_upload(&Method::POST, &uri("https://a/b/c?uploadId=1")));
        assert!(!completes_upload(&Method::POST, &uri("https://a/b/c?uploads=")));
        assert!(!completes_upload(&Method::DELETE, &uri("https://a/b/c?uploadId=1")));
        assert!(!completes_upload(&Method::PUT, &uri("https://a/b/c?partNumber=1&uploadId=1")));
    }
}
