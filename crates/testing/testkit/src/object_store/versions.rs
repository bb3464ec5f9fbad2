//! Versioning in the fake object store, and its listings of versions and uploads.
//!
//! Until [`FakeObjectStore::keep_versions`], the store behaves like Garage: it lists no versions,
//! and says that its buckets have no versioning.

use std::fmt::Write as _;

use http_body_util::Full;
use hyper::{Response, StatusCode, body::Bytes};

use super::{
    FakeObjectStore, FakeStoreError, FakeStoreRequest, FakeStoreResponse, FakeStoreState,
    NOT_IMPLEMENTED, ObjectStoreFault, tag,
};

/// The number of versions in a page. It is small, so that tests need several pages.
const PAGE_VERSIONS: usize = 10;

impl FakeObjectStore {
    /// Turns versioning on: from now on, deleted and overwritten objects stay as old versions.
    pub fn keep_versions(&self) {
        self.content.lock().old_versions.get_or_insert_default();
    }

    /// Returns the name and the content of every object and old version.
    #[must_use]
    pub fn all_versions(&self) -> Vec<(String, Bytes)> {
        let content = self.content.lock();
        let old = content.old_versions.iter().flatten().cloned();
        content.objects.clone().into_iter().chain(old).collect()
    }

    /// Removes the old versions whose names `expires` accepts, as a lifecycle rule does.
    pub fn expire_versions(&self, mut expires: impl FnMut(&str) -> bool) {
        if let Some(versions) = &mut self.content.lock().old_versions {
            versions.retain(|(name, _)| !expires(name));
        }
    }

    /// Leaves an unfinished multipart upload behind, as a client that is killed does.
    pub fn abandon_upload(&self, name: &str) {
        self.content.lock().begin_upload(name);
    }

    /// Aborts all multipart uploads, as a lifecycle rule does.
    pub fn abort_uploads(&self) {
        self.content.lock().uploads.clear();
    }
}

impl FakeStoreState {
    /// Begins a multipart upload, and returns its id.
    pub(super) fn begin_upload(&mut self, name: &str) -> String {
        let id = self.upload_names.len().to_string();
        self.upload_names.insert(id.clone(), name.to_owned());
        self.uploads.entry(id.clone()).or_default();
        id
    }

    /// Keeps `before` as an old version if a request has replaced or deleted it.
    pub(super) fn keep_replaced(&mut self, name: &str, before: Option<Bytes>) {
        if let Some((versions, before)) = self.old_versions.as_mut().zip(before)
            && self.objects.get(name) != Some(&before)
        {
            let version = (name.to_owned(), before);
            if !versions.contains(&version) {
                versions.push(version);
            }
        }
    }

    /// Returns the version of an object that a request names, or the current one.
    pub(super) fn requested_version(&self, asked: &FakeStoreRequest) -> Option<&Bytes> {
        let current = self.objects.get(&asked.name);
        let Some(id) = asked.query.get("versionId") else { return current };
        let old = self.old_versions.iter().flatten().filter(|(name, _)| *name == asked.name);
        old.map(|(_, object)| object).chain(current).find(|object| version_id(object) == *id)
    }
}

/// Responds to `GetBucketVersioning`.
pub(super) fn versioning(content: &FakeStoreState) -> FakeStoreResponse {
    let status = if content.old_versions.is_some() { "<Status>Enabled</Status>" } else { "" };
    Response::new(Full::from(format!(
        "<VersioningConfiguration>{status}</VersioningConfiguration>"
    )))
}

/// Responds to `ListMultipartUploads`. Like MinIO, it finds nothing by a prefix.
pub(super) fn list_uploads(
    content: &FakeStoreState,
    asked: &FakeStoreRequest,
) -> FakeStoreResponse {
    let bucket = format!("{}/", asked.name);
    let names = content.uploads.keys().map(|id| &content.upload_names[id]);
    let uploads: String = names
        .filter_map(|name| name.strip_prefix(&bucket))
        .filter(|_| !asked.query.contains_key("prefix"))
        .flat_map(|key| ["<Upload><Key>", key, "</Key></Upload>"])
        .collect();
    let xml = format!("<ListMultipartUploadsResult>{uploads}</ListMultipartUploadsResult>");
    Response::new(Full::from(xml))
}

/// Responds to `ListObjectVersions`.
pub(super) fn list_versions(
    content: &FakeStoreState,
    asked: &FakeStoreRequest,
) -> Result<FakeStoreResponse, FakeStoreError> {
    let old = match (content.mishap, &content.old_versions) {
        (Some(ObjectStoreFault::DeniesVersions), _) => {
            return Err((StatusCode::FORBIDDEN, "AccessDenied"));
        }
        (Some(ObjectStoreFault::HidesVersions), _) | (_, None) => return Err(NOT_IMPLEMENTED),
        (_, Some(old)) => old,
    };
    let parameter = |name: &str| asked.query.get(name).map_or("", String::as_str);
    let prefix = format!("{}/{}", asked.name, parameter("prefix"));
    let current = content.objects.iter().map(|(name, object)| (name, object, true));
    let old = old.iter().rev().map(|(name, object)| (name, object, false));
    let mut versions: Vec<_> = current
        .chain(old)
        .filter(|(name, ..)| {
            let rest = name.strip_prefix(&prefix);
            rest.is_some_and(|rest| parameter("delimiter").is_empty() || !rest.contains('/'))
        })
        .map(|(name, object, is_latest)| (&name[asked.name.len() + 1..], object, is_latest))
        .filter(|(key, ..)| *key > parameter("key-marker"))
        .collect();
    versions.sort_by_key(|(key, ..)| *key);

    // A page ends with the last version of a key, so the key is enough of a marker.
    let last_key = versions.get(PAGE_VERSIONS).map(|(key, ..)| *key);
    let mut xml = format!("<IsTruncated>{}</IsTruncated>", last_key.is_some());
    if let Some(last_key) = last_key {
        versions.retain(|(key, ..)| *key <= last_key);
        write!(xml, "<NextKeyMarker>{last_key}</NextKeyMarker>").expect("a string takes any text");
    }
    for (key, object, is_latest) in versions {
        write!(
            xml,
            "<Version><Key>{key}</Key><VersionId>{}</VersionId><IsLatest>{is_latest}</IsLatest>\
             <ETag>{}</ETag><Size>{}</Size></Version>",
            version_id(object),
            tag(object),
            object.len()
        )
        .expect("a string takes any text");
        if !is_latest {
            write!(xml, "<DeleteMarker><Key>{key}</Key></DeleteMarker>")
                .expect("a string takes any text");
        }
    }
    Ok(Response::new(Full::from(format!("<ListVersionsResult>{xml}</ListVersionsResult>"))))
}

fn version_id(object: &[u8]) -> String {
    tag(object).replace('"', "")
}
