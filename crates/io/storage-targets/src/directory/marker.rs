//! Tells a cluster's directory from the empty mount point that is left when its share is not mounted.
//!
//! Only a person's command leaves the marker in a new directory. One that already has the cluster's
//! files gets it at its first use.

use std::{
    fs,
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use strongroom_files::{FilePrivacy, OutputTarget, OverwritePolicy};

use super::to_location_error;
use crate::{BackupStreamVerifier, StorageLocationError, name};

const MARKER_TEXT: &[u8] =
    b"Strongroom writes to this directory only while it has this file, or others of this cluster.\n";
/// How much of a file is read to learn which cluster wrote it. A backup's header lists its files.
const EVIDENCE_BYTES_MAX: u64 = 16 << 20;

/// The nested folders that feeds create: by date, or as CloudTrail does. `#` is any digit.
const FEED_FOLDERS: [&[&str]; 2] =
    [&["####", "##", "##"], &["AWSLogs", "############", "CloudTrail"]];

/// The cluster that writes to a directory.
#[derive(Clone, Debug)]
pub struct StoreOwner {
    /// The cluster's id.
    pub cluster: String,
    /// Whether the directory is a feed's, rather than one for backups or the audit archive.
    pub is_feed: bool,
}

/// A directory that counts as down unless it has its owner's marker or files.
pub(super) struct MarkedDirectory {
    pub(super) path: PathBuf,
    pub(super) owner: StoreOwner,
}

impl StoreOwner {
    /// Returns whether `directory` has the cluster's marker or files. This can block for ever.
    #[must_use]
    pub fn has_store_in(&self, directory: &Path) -> bool {
        directory.join(self.marker_name()).exists() || self.has_files_in(directory).unwrap_or(false)
    }

    fn marker_name(&self) -> String {
        // Every member marks a feed's directory, perhaps in an empty mount point. That must not make
        // it a location for backups.
        let purpose = if self.is_feed { "feed-" } else { "" };
        format!(".strongroom-{purpose}{}", self.cluster)
    }

    fn has_files_in(&self, directory: &Path) -> io::Result<bool> {
        for entry in fs::read_dir(directory)? {
            if self.has_written(&entry?.path()).unwrap_or(false) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether the cluster wrote this file or folder. A manual backup does not count,
    /// because anybody can leave one anywhere.
    fn has_written(&self, path: &Path) -> io::Result<bool> {
        let file_name = path.file_name().unwrap_or_default().to_string_lossy();
        if self.is_feed {
            // A feed's files name no cluster, and their readers may delete them. The folders stay.
            return Ok(FEED_FOLDERS.iter().any(|patterns| has_folders(path, patterns)));
        }
        if path.is_dir() {
            // The folder of an audit log has its public key, whose name begins with the cluster's.
            let key = fs::read_to_string(path.join("key"))?;
            return Ok(key.starts_with(&format!("strongroom/{}/", self.cluster)));
        }
        if ![name::SCHEDULED_PREFIX, name::EXTRA_PREFIX].iter().any(|it| file_name.starts_with(it))
        {
            return Ok(false);
        }
        let mut file = fs::File::open(path)?.take(EVIDENCE_BYTES_MAX);
        let (mut verifier, mut chunk) = (BackupStreamVerifier::default(), vec![0; 64 << 10]);
        while verifier.preamble().is_none() {
            let length = file.read(&mut chunk)?;
            if length == 0 || verifier.update(&chunk[..length]).is_err() {
                break;
            }
        }
        Ok(verifier.preamble().is_some_and(|it| it.header.cluster == self.cluster))
    }
}

/// Returns whether `path` is a folder whose name fits the first of `patterns`, and has nested folders
/// that fit the others.
fn has_folders(path: &Path, patterns: &[&str]) -> bool {
    let Some((pattern, below)) = patterns.split_first() else { return true };
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if name.replace(|letter: char| letter.is_ascii_digit(), "#") != *pattern {
        return false;
    }
    fs::read_dir(path).is_ok_and(|entries| {
        below.is_empty() || entries.flatten().any(|entry| has_folders(&entry.path(), below))
    })
}

impl MarkedDirectory {
    /// Leaves the marker in the directory, which must exist.
    pub(super) fn mark(&self) -> Result<(), StorageLocationError> {
        let marker = self.path.join(self.owner.marker_name());
        self.identity()?;
        if marker.exists() {
            return Ok(());
        }
        OutputTarget::open(&marker, FilePrivacy::Usual, OverwritePolicy::Replace)
            .and_then(|target| target.write(MARKER_TEXT))
            .map_err(|error| to_location_error(&self.owner.marker_name(), error))
    }

    /// Fails unless the directory is the cluster's. Returns what identifies it in the file system.
    pub(super) fn require_store(&self) -> Result<(u64, u64), StorageLocationError> {
        let identity = self.identity()?;
        let marker = self.path.join(self.owner.marker_name());
        if !marker.try_exists().map_err(StorageLocationError::File)? {
            if !self.owner.has_files_in(&self.path).map_err(StorageLocationError::File)? {
                return Err(self.not_a_store());
            }
            self.require_same(identity)?;
            // A node that may only read the directory looks for the files each time.
            drop(self.mark());
        }
        Ok(identity)
    }

    /// Fails if the directory was unmounted or replaced since [`Self::require_store`].
    pub(super) fn require_same(&self, identity: (u64, u64)) -> Result<(), StorageLocationError> {
        if self.identity()? == identity { Ok(()) } else { Err(self.not_a_store()) }
    }

    fn identity(&self) -> Result<(u64, u64), StorageLocationError> {
        match fs::metadata(&self.path) {
            Ok(directory) => Ok((directory.dev(), directory.ino())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(StorageLocationError::NoDirectory { path: self.path.clone() })
            }
            Err(error) => Err(StorageLocationError::File(error)),
        }
    }

    fn not_a_store(&self) -> StorageLocationError {
        StorageLocationError::NotAStore { path: self.path.clone() }
    }
}
