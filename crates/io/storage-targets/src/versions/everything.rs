//! Lists every version and unfinished upload below a prefix, for [`LocationContents`].
//!
//! `ListObjectVersions` also lists a bucket that never had versioning: each object then has the one
//! version `null`. Delete markers have no content, and are ignored.

use object_store::aws::AwsCredential;
use serde::Deserialize;

use super::{ObjectVersionLister, VersionsPage, parse_response};
use crate::{
    FileStanding, ListedFile, LocationContents, StorageLocationError, archive::FILES_MAX,
    contents::folder_of_tile, transport::ListingKind,
};

/// The most pages of one listing. A page has up to 1,000 entries.
const PAGES_MAX: usize = FILES_MAX / 1_000;
/// How an error names the versions, with the permission that lists them.
const VERSIONS: &str = "old versions of objects (s3:ListBucketVersions)";
/// How an error names the uploads, with the permission that lists them.
const UPLOADS: &str = "unfinished uploads (s3:ListBucketMultipartUploads)";

/// One page of the response to `ListMultipartUploads` or `ListObjectsV2`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ObjectsPage {
    is_truncated: bool,
    next_key_marker: String,
    next_upload_id_marker: String,
    next_continuation_token: String,
    upload: Vec<Upload>,
    contents: Vec<Object>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Upload {
    key: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Object {
    key: String,
    size: u64,
    #[serde(default)]
    e_tag: String,
}

/// The response to `GetBucketVersioning`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct VersioningConfiguration {
    /// `Enabled` or `Suspended`. Empty if versioning was never turned on.
    #[serde(default)]
    status: String,
}

impl ObjectVersionLister {
    /// Lists everything below `folder`, which is empty or ends with a slash.
    pub(crate) async fn list_everything(
        &self,
        credential: &AwsCredential,
        folder: &str,
    ) -> Result<LocationContents, StorageLocationError> {
        let mut contents = LocationContents::default();
        // Uploads come first, so that one which is completed in between is seen as an object.
        self.add_uploads(credential, folder, &mut contents).await.map_err(unlisted(UPLOADS))?;
        let has_versions = self.add_versions(credential, folder, &mut contents).await;
        if !has_versions.map_err(unlisted(VERSIONS))? {
            self.require_unversioned(credential).await.map_err(unlisted(VERSIONS))?;
            self.add_objects(credential, folder, &mut contents).await?;
        }
        Ok(contents)
    }

    async fn add_uploads(
        &self,
        credential: &AwsCredential,
        folder: &str,
        contents: &mut LocationContents,
    ) -> Result<(), StorageLocationError> {
        // MinIO finds nothing by a prefix, so ask for the whole bucket unless that is refused.
        let mut prefix = "";
        let mut page = ObjectsPage::default();
        for _ in 0..PAGES_MAX {
            let parameters = [
                ("prefix", prefix),
                ("key-marker", &page.next_key_marker),
                ("upload-id-marker", &page.next_upload_id_marker),
            ];
            let (status, text) =
                self.send(credential, ListingKind::Uploads, "uploads=", &parameters).await?;
            page = match parse_response(status, &text) {
                Err(StorageLocationError::Refused(_)) if prefix != folder => {
                    prefix = folder;
                    continue;
                }
                parsed => parsed?,
            };
            for path in page.upload.iter().filter_map(|upload| upload.key.strip_prefix(folder)) {
                contents.add(ListedFile::new(path.to_owned(), 0, ()), FileStanding::Upload)?;
            }
            if !page.is_truncated {
                return Ok(());
            }
        }
        Err(StorageLocationError::TooMany { max: FILES_MAX })
    }

    /// Adds all versions. Returns `false` if the object store has no listing of versions.
    async fn add_versions(
        &self,
        credential: &AwsCredential,
        folder: &str,
        contents: &mut LocationContents,
    ) -> Result<bool, StorageLocationError> {
        let mut page = VersionsPage::default();
        for _ in 0..PAGES_MAX {
            let Some(next) = self.fetch_next_page(credential, folder, "", &page).await? else {
                return Ok(false);
            };
            page = next;
            for version in page.version.drain(..) {
                let Some(path) = version.key.strip_prefix(folder) else { continue };
                let identity = (&version.version_id, &version.e_tag);
                let listed = ListedFile::new(path.to_owned(), version.size, identity);
                contents.keeps_versions |= !matches!(&*version.version_id, "" | "null");
                let standing = if version.is_latest {
                    FileStanding::Current
                } else {
                    FileStanding::OldVersion(version.version_id)
                };
                contents.add(listed, standing)?;
            }
            if !page.is_truncated {
                return Ok(true);
            }
            if let Some(key) = key_after_tiles(&page.next_key_marker, folder) {
                page = VersionsPage { next_key_marker: key, ..<_>::default() };
            }
        }
        Err(StorageLocationError::TooMany { max: FILES_MAX })
    }

    /// Fails unless the object store states that the bucket never had versioning, as Garage does.
    async fn require_unversioned(
        &self,
        credential: &AwsCredential,
    ) -> Result<(), StorageLocationError> {
        let (status, text) =
            self.send(credential, ListingKind::Versioning, "versioning=", &[]).await?;
        if parse_response::<VersioningConfiguration>(status, &text)?.status.is_empty() {
            return Ok(());
        }
        let cause = "the bucket has versioning, but the object store has no such listing";
        Err(StorageLocationError::Refused(cause.to_owned()))
    }

    /// Adds the current objects. Unlike `object_store`, this also lists names such as `a//b`.
    async fn add_objects(
        &self,
        credential: &AwsCredential,
        folder: &str,
        contents: &mut LocationContents,
    ) -> Result<(), StorageLocationError> {
        let mut page = ObjectsPage::default();
        for _ in 0..PAGES_MAX {
            let last = page.contents.last();
            let skip_to = last.and_then(|object| key_after_tiles(&object.key, folder));
            let position = match &skip_to {
                Some(key) => ("start-after", key.as_str()),
                None => ("continuation-token", page.next_continuation_token.as_str()),
            };
            let parameters = [("prefix", folder), position];
            let (status, text) =
                self.send(credential, ListingKind::Objects, "list-type=2", &parameters).await?;
            page = parse_response(status, &text)?;
            for object in &page.contents {
                let Some(path) = object.key.strip_prefix(folder) else { continue };
                let listed = ListedFile::new(path.to_owned(), object.size, &object.e_tag);
                contents.add(listed, FileStanding::Current)?;
            }
            if !page.is_truncated {
                return Ok(());
            }
        }
        Err(StorageLocationError::TooMany { max: FILES_MAX })
    }
}

/// If `key` is a tile of an audit archive in `folder`, returns a key between that archive's tiles and
/// whatever follows them.
fn key_after_tiles(key: &str, folder: &str) -> Option<String> {
    // The folders of tiles are named `0` to `63`, and `entries`.
    let tiles = folder_of_tile(key.strip_prefix(folder)?)?;
    Some(format!("{folder}{tiles}/f")).filter(|after| after.as_str() > key)
}

/// Returns a function that tells a refusal to list `what` from a passing failure.
fn unlisted(what: &'static str) -> impl Fn(StorageLocationError) -> StorageLocationError {
    move |error| match error {
        StorageLocationError::Refused(cause) => StorageLocationError::Unlisted { what, cause },
        error => error,
    }
}
