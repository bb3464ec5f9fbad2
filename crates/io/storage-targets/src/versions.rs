//! Lists the objects that are hidden behind delete markers, in a bucket with versioning or Object
//! Lock.
//!
//! The `object_store` crate can read a version, but lacks `ListObjectVersions`.

mod everything;

use std::{collections::BTreeMap, sync::Mutex};

use http::{Request, StatusCode};
use object_store::{
    aws::{AwsAuthorizer, AwsCredential},
    client::{HttpClient, HttpRequestBody},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, de::DeserializeOwned};

use crate::{
    ListedFile, StorageLocationError,
    archive::FILES_MAX,
    error::to_user_message,
    transport::{ListingKind, RetryLimits, is_transient_status, reports_no_versions},
};

/// The characters that must be percent-encoded in a signed query.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Finds the deleted objects of one versioned bucket, and remembers which version of each to read.
pub(crate) struct ObjectVersionLister {
    http_client: HttpClient,
    limits: RetryLimits,
    /// The object store's endpoint followed by the bucket's name, to which `ListObjectVersions` is
    /// sent.
    bucket_url: String,
    /// The region for which requests to the object store are signed.
    region: String,
    /// The id of the newest version of each deleted object that was listed, by object key.
    hidden_versions: Mutex<BTreeMap<String, String>>,
}

/// One page of an object store's response to S3's `ListObjectVersions`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct VersionsPage {
    /// Whether more pages of object versions follow.
    is_truncated: bool,
    /// The object key at which the next page of `ListObjectVersions` starts.
    next_key_marker: String,
    /// The version id at which the next page of `ListObjectVersions` starts.
    next_version_id_marker: String,
    /// The versions, sorted by key and then newest first. Delete markers are separate XML elements,
    /// and are not included.
    version: Vec<ObjectVersion>,
}

/// One version of an object in a versioned bucket, as `ListObjectVersions` reports it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ObjectVersion {
    /// The object's full name in the bucket.
    key: String,
    version_id: String,
    /// Whether this is the object's current version. False if a newer version or a delete marker
    /// hides it.
    is_latest: bool,
    size: u64,
    #[serde(default)]
    e_tag: String,
}

impl ObjectVersionLister {
    pub(crate) fn new(
        http_client: HttpClient,
        limits: RetryLimits,
        bucket_url: String,
        region: &str,
    ) -> Self {
        Self {
            http_client,
            limits,
            bucket_url,
            region: region.to_owned(),
            hidden_versions: Mutex::default(),
        }
    }

    /// Returns the version to read of an object that [`ObjectVersionLister::list_deleted`] has
    /// listed.
    pub(crate) fn version_behind_marker(&self, key: &str) -> Option<String> {
        self.hidden_versions.lock().expect("no holder panics").get(key).cloned()
    }

    /// Lists the deleted objects in `folder` whose names sort after `after`.
    pub(crate) async fn list_deleted(
        &self,
        credential: &AwsCredential,
        folder: &str,
        after: &str,
    ) -> Result<Vec<ListedFile>, StorageLocationError> {
        let mut page = VersionsPage::default();
        if !after.is_empty() {
            page.next_key_marker = format!("{folder}{after}");
        }
        let mut deleted = Vec::new();
        let mut last_key = String::new();
        // A page has up to 1,000 versions.
        for _ in 0..FILES_MAX / 1_000 {
            // An object store without versioning has no delete markers.
            page = self.fetch_next_page(credential, folder, "/", &page).await?.unwrap_or_default();
            let mut found = self.hidden_versions.lock().expect("no holder panics");
            for version in page.version.drain(..) {
                // If a key's newest version is not the latest, a delete marker hides it.
                if version.key != last_key
                    && !version.is_latest
                    && let Some(name) = version.key.strip_prefix(folder)
                {
                    deleted.push(ListedFile::new(
                        name.to_owned(),
                        version.size,
                        &version.version_id,
                    ));
                    found.insert(version.key.clone(), version.version_id);
                }
                last_key = version.key;
            }
            if !page.is_truncated {
                return Ok(deleted);
            }
        }
        Err(StorageLocationError::TooMany { max: FILES_MAX })
    }

    /// Requests the page of versions that follows `previous`. Returns `None` if the object store
    /// has no such listing.
    async fn fetch_next_page(
        &self,
        credential: &AwsCredential,
        folder: &str,
        delimiter: &str,
        previous: &VersionsPage,
    ) -> Result<Option<VersionsPage>, StorageLocationError> {
        let parameters = [
            ("delimiter", delimiter),
            ("prefix", folder),
            ("key-marker", &previous.next_key_marker),
            ("version-id-marker", &previous.next_version_id_marker),
        ];
        let (status, text) =
            self.send(credential, ListingKind::Versions, "versions=", &parameters).await?;
        if reports_no_versions(&text) {
            return Ok(None);
        }
        parse_response(status, &text).map(Some)
    }

    /// Sends a request about the bucket, without the empty ones of `parameters`.
    async fn send(
        &self,
        credential: &AwsCredential,
        kind: ListingKind,
        query: &str,
        parameters: &[(&str, &str)],
    ) -> Result<(StatusCode, String), StorageLocationError> {
        let mut url = format!("{}?{query}", self.bucket_url);
        for (name, value) in parameters.iter().filter(|(_, value)| !value.is_empty()) {
            url += &format!("&{name}={}", utf8_percent_encode(value, RESERVED));
        }
        let request = Request::get(url).extension(kind);
        let mut request = request.body(HttpRequestBody::empty()).map_err(to_location_error)?;
        let signer = AwsAuthorizer::new(credential, "s3", &self.region);
        signer.try_authorize(&mut request, None).map_err(to_location_error)?;

        let response =
            self.limits.send(&self.http_client, request).await.map_err(to_location_error)?;
        let status = response.status();
        let body = response.into_body().bytes().await.map_err(to_location_error)?;
        Ok((status, String::from_utf8_lossy(&body).into_owned()))
    }
}

/// Parses a successful response, and turns any other into an error.
fn parse_response<T: DeserializeOwned>(
    status: StatusCode,
    text: &str,
) -> Result<T, StorageLocationError> {
    let message = || to_user_message(&format!("{status}: {text}"));
    match status {
        StatusCode::OK => quick_xml::de::from_str(text).map_err(to_location_error),
        _ if is_transient_status(status) => Err(StorageLocationError::Store(message())),
        _ => Err(StorageLocationError::Refused(message())),
    }
}

/// Converts a failure of a request about the bucket into a storage location's error.
fn to_location_error(error: impl std::error::Error + 'static) -> StorageLocationError {
    StorageLocationError::from_failure(&error)
}
