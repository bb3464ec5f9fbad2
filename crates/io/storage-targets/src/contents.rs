//! Everything in a backup location that could hold key material.
//!
//! Other listings show what a restore can use. This one must prove that something is gone, so it
//! has the files of every folder, hidden files, old versions of objects and unfinished uploads, and
//! fails if it can't see any of these. It leaves out only empty files, the cluster's small markers,
//! and audit archives.

use strongroom_audit::{
    segment::{CHECKPOINT_FILE, MANIFESTS_FOLDER},
    tail::TAILS_FOLDER,
};

use crate::{
    ListedFile, StorageLocation, StorageLocationError,
    archive::{FILES_MAX, LocationBackend},
};

/// The largest marker, probe file, public key or checkpoint. No backup is that small.
const NOTE_BYTES_MAX: u64 = 2_048;

/// The result of [`StorageLocation::list_everything`].
#[derive(Debug, Default)]
pub struct LocationContents {
    /// The files and their old versions, in no particular order.
    pub files: Vec<StoredFile>,
    /// Whether the location is a bucket that keeps old versions of deleted objects.
    pub keeps_versions: bool,
}

/// A file, or one version of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredFile {
    /// The file's path in the location, its size, and a fingerprint that differs between versions.
    pub listed: ListedFile,
    /// Whether the file can be read under its path.
    pub standing: FileStanding,
}

/// How a [`StoredFile`] exists in its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileStanding {
    /// An ordinary file, or the current version of an object.
    Current,
    /// A version that a newer one or a delete marker hides, with its id.
    OldVersion(String),
    /// A multipart upload that was neither completed nor aborted.
    Upload,
    /// A dangling link, a pipe or a device.
    Special,
}

impl StorageLocation {
    /// Lists everything in this location that could hold key material.
    ///
    /// # Errors
    ///
    /// Fails if any folder can't be read. [`StorageLocationError::Unlisted`] if an object store
    /// refuses to list versions or uploads.
    pub async fn list_everything(&self) -> Result<LocationContents, StorageLocationError> {
        match &self.0 {
            LocationBackend::Directory(directory) => directory.list_everything().await,
            LocationBackend::Bucket(bucket) => bucket.list_everything().await,
        }
    }

    /// If `file` is an old version, returns a location in which its path reads as that version.
    #[must_use]
    pub fn at_version_of(&self, file: &StoredFile) -> Option<Self> {
        match (&self.0, &file.standing) {
            (LocationBackend::Bucket(bucket), FileStanding::OldVersion(id)) => {
                Some(Self(LocationBackend::Bucket(Box::new(bucket.at_version(id)))))
            }
            _ => None,
        }
    }
}

impl LocationContents {
    /// Adds a file, unless it can't hold key material.
    pub(crate) fn add(
        &mut self,
        listed: ListedFile,
        standing: FileStanding,
    ) -> Result<(), StorageLocationError> {
        let has_size = matches!(standing, FileStanding::Current | FileStanding::OldVersion(_));
        if has_size && is_harmless(&listed.name, listed.bytes) {
            return Ok(());
        }
        if self.files.len() == FILES_MAX {
            return Err(StorageLocationError::TooMany { max: FILES_MAX });
        }
        self.files.push(StoredFile { listed, standing });
        Ok(())
    }
}

/// If `path` is that of a tile of an audit archive, returns the folder of that archive's tiles,
/// without a final slash. Listings skip the rest of it: it gains two files for every 256 events.
pub(crate) fn folder_of_tile(path: &str) -> Option<&str> {
    let (archive, _) = path.rsplit_once("/tile/")?;
    is_harmless(path, u64::MAX).then(|| &path[..archive.len() + "/tile".len()])
}

/// Whether a file is empty, a marker or probe file, or a file of an audit archive.
fn is_harmless(path: &str, bytes: u64) -> bool {
    let path = crate::name::finished_name(path).unwrap_or(path);
    let name = path.rsplit('/').next().unwrap_or(path);
    let is_note = name.starts_with(".strongroom-") || name == "key" || name == CHECKPOINT_FILE;
    if bytes == 0 || (is_note && bytes <= NOTE_BYTES_MAX) {
        return true;
    }

    // Below its folders, an archive has only numbers, such as `tile/entries/x001/234.p/5`.
    let is_number = |part: &&str| {
        let digits = part.trim_start_matches('x').trim_end_matches(".p");
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-')
    };
    let folder = path.rsplit('/').find(|part| !is_number(part) && *part != "entries");
    is_number(&name)
        && matches!(folder, Some(MANIFESTS_FOLDER | TAILS_FOLDER | "bodies" | "index" | "tile"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_empty_files_markers_and_audit_archives_are_harmless() {
        for (path, bytes, expected) in [
            ("folder/", 0, true),
            (".strongroom-5af677c1", 90, true),
            (".strongroom-probe-1.a8Xz.tmp", 55, true),
            ("log-1/key", 120, true),
            ("audit/log-1/checkpoint.a8Xz.tmp", 300, true),
            ("log-1/segment/00000000000000000000", 9_000, true),
            ("log-1/tail/00000000000000000007", 9_000, true),
            ("log-1/bodies/00000000000000000000-00000000000000000256", 90_000, true),
            ("log-1/tile/0/x001/234.p/5", 9_000, true),
            ("log-1/tile/entries/000", 9_000, true),
            (".strongroom-copy.srb", 90_000, false),
            (".hidden", 1, false),
            ("key", 90_000, false),
            ("log-1/bodies/copy.srb", 90_000, false),
            ("log-1/tile/copies/1", 90_000, false),
            ("tile", 90_000, false),
            ("2027/01/10", 90_000, false),
            ("log/1/00000000000000000001-00000000000000000002.srl", 900, false),
            ("strongroom-scheduled-1.srb.a8Xz.tmp", 90_000, false),
        ] {
            assert_eq!(is_harmless(path, bytes), expected, "{path}");
        }
    }
}
