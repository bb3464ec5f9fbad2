//! The S3 requests for cold storage that `object_store` lacks: reading a file's restore state, and
//! `RestoreObject`.

use std::{io, time::Duration};

use http::{HeaderMap, Method, Request, StatusCode, header::CONTENT_TYPE};
use object_store::{
    aws::AmazonS3,
    client::{HttpClient, HttpResponse},
    path::Path,
    signer::{SignedUrlOptions, Signer as _},
};
use s3s::{S3Error, S3Result, s3_error};

use super::{Class, remote::RETRY_LIMITS};
use crate::{errors, records::Time};

/// The lifetime of a presigned URL. It is used immediately, but the object store's clock can be
/// ahead.
const URL_LIFETIME: Duration = Duration::from_mins(15);

/// Sends the S3 requests for cold storage to the object store behind the gateway: reading a file's
/// class and restore state, and `RestoreObject`.
pub(crate) struct ColdStorageClient {
    /// The S3 client with the object store's credentials, used only to presign requests.
    pub(super) url_signer: AmazonS3,
    /// Sends the presigned requests to the object store.
    pub(super) http_client: HttpClient,
    /// The prefix of every path of the gateway in the object store's bucket.
    pub(super) root: String,
}

/// Whether a body can be read, or must be restored from cold storage. The order matters: an
/// object's state is the least of its bodies' states.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RestoreState {
    Cold,
    Restoring,
    RestoredUntil(Time),
    /// The body is restored, and the object store reports no expiry.
    Restored,
    /// The body is not in cold storage, and needs no restore.
    Warm,
}

/// The parameters of a `RestoreObject` request.
#[derive(Clone, Copy)]
pub(crate) struct RestoreParameters {
    /// For how many days the copy that is restored from cold storage stays readable.
    /// Intelligent-Tiering needs none.
    pub(crate) days: Option<i32>,
    /// The speed of the retrieval from cold storage: `Standard`, `Bulk` or `Expedited`.
    pub(crate) tier: &'static str,
}

impl RestoreState {
    /// Returns whether content in this state can be downloaded: it is restored from cold storage,
    /// or was never there.
    pub(crate) fn is_readable(self) -> bool {
        self > Self::Restoring
    }

    /// Derives whether a file is in cold storage, being restored or readable, from the headers of
    /// S3's `HeadObject`.
    fn from_headers(headers: &HeaderMap) -> Self {
        if !storage_class_from_headers(headers).is_cold()
            && !headers.contains_key("x-amz-archive-status")
        {
            return Self::Warm;
        }
        let restore = headers.get("x-amz-restore").and_then(|it| it.to_str().ok());
        let value = |name: &str| restore?.split_once(name)?.1.split('"').nth(1);
        match value("ongoing-request=") {
            Some("true") => Self::Restoring,
            Some("false") => value("expiry-date=")
                .and_then(Time::from_http_date)
                .map_or(Self::Restored, Self::RestoredUntil),
            _ => Self::Cold,
        }
    }
}

/// Returns the storage class in an object store's response, or `STANDARD` if it is missing or
/// unknown.
fn storage_class_from_headers(headers: &HeaderMap) -> Class {
    headers
        .get(Class::HEADER)
        .and_then(|it| Class::parse(it.to_str().ok()?).ok())
        .unwrap_or_default()
}

impl ColdStorageClient {
    pub(super) async fn fetch_storage_class(&self, path: &str) -> S3Result<Class> {
        Ok(storage_class_from_headers(self.head_object(path).await?.headers()))
    }

    /// Asks the object store whether a file is cold, being restored or readable. An expired restore
    /// counts as cold.
    pub(crate) async fn fetch_restore_state(&self, path: &str) -> S3Result<RestoreState> {
        Ok(match RestoreState::from_headers(self.head_object(path).await?.headers()) {
            // The object store can remove an expired copy at any moment.
            RestoreState::RestoredUntil(end) if end <= Time::now() => RestoreState::Cold,
            state => state,
        })
    }

    /// Starts to restore a body, or sets a new expiry for its restored copy.
    pub(crate) async fn restore(
        &self,
        path: &str,
        RestoreParameters { days, tier }: RestoreParameters,
    ) -> S3Result<()> {
        let days = days.map(|days| format!("<Days>{days}</Days>")).unwrap_or_default();
        let xml = format!(
            "<RestoreRequest xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{days}\
             <GlacierJobParameters><Tier>{tier}</Tier></GlacierJobParameters></RestoreRequest>"
        );
        let options = SignedUrlOptions::new().with_query([("restore", "")]);
        let response = self.send_presigned(Method::POST, path, &options, &xml).await?;
        let status = response.status();
        let xml = response.into_body().bytes().await.map_err(errors::store_failure)?;
        let xml = String::from_utf8_lossy(&xml);
        // Pass on only the error code, because the rest can quote the presigned URL.
        let code = xml
            .split_once("<Code>")
            .and_then(|(_, rest)| rest.split('<').next())
            .unwrap_or_default();
        if status.is_success() || code == "RestoreAlreadyInProgress" {
            Ok(())
        } else if status == StatusCode::BAD_REQUEST
            || code == "GlacierExpeditedRetrievalNotAvailable"
        {
            Err(s3_error!(InvalidRequest, "The store refuses these days or this tier ({code})."))
        } else {
            Err(request_failure(format!("RestoreObject of {path}: {status} {code}")))
        }
    }

    /// Sends `HeadObject` for a content file, and reports a missing one as damage.
    async fn head_object(&self, path: &str) -> S3Result<HttpResponse> {
        let response =
            self.send_presigned(Method::HEAD, path, &SignedUrlOptions::new(), "").await?;
        match response.status() {
            StatusCode::OK => Ok(response),
            StatusCode::NOT_FOUND => Err(errors::damaged(path, "the content is missing")),
            status => Err(request_failure(format!("HeadObject of {path}: {status}"))),
        }
    }

    /// Sends a presigned request to the object store, with the same retries as any other.
    async fn send_presigned(
        &self,
        method: Method,
        path: &str,
        options: &SignedUrlOptions,
        xml: &str,
    ) -> S3Result<HttpResponse> {
        let location = Path::from(format!("{}{path}", self.root));
        let url =
            self.url_signer.signed_url_opts(method.clone(), &location, URL_LIFETIME, options).await;
        let url = url.map_err(errors::store_failure)?;
        let request = Request::builder()
            .method(method)
            .uri(url.as_str())
            .header(CONTENT_TYPE, "application/xml");
        let request = request.body(xml.to_owned().into()).map_err(errors::store_failure)?;
        RETRY_LIMITS.send(&self.http_client, request).await.map_err(errors::store_failure)
    }
}

/// Logs that the object store refused a cold storage request, and returns the generic S3 error for
/// a failed store.
fn request_failure(message: String) -> S3Error {
    errors::store_failure(io::Error::other(message))
}
