//! Tests a storage location with a small file, which listings don't show.

use std::fmt::Display;

use bytes::Bytes;
use strongroom_files::OverwritePolicy;

use crate::{StorageLocation, StorageLocationError, archive::LocationBackend};

/// The name prefix of probe files.
pub(crate) const PROBE_FILE_PREFIX: &str = ".strongroom-probe";
/// The text of the small file that is written and read back to test a storage location.
const PROBE_FILE_CONTENT: Bytes =
    Bytes::from_static(b"Strongroom tested this location. You can delete this file.\n");

impl StorageLocation {
    /// Tests that the location can be listed, written and read. `random` keeps concurrent probes
    /// apart.
    ///
    /// # Errors
    ///
    /// Returns the error of the first step that fails.
    pub async fn probe(&self, random: u64) -> Result<(), StorageLocationError> {
        let name = format!("{PROBE_FILE_PREFIX}-{random:016x}");
        match &self.0 {
            LocationBackend::Directory(directory) => drop(directory.list("").await?),
            LocationBackend::Bucket(bucket) => _ = bucket.is_listed(&name).await?,
        }
        self.write(&name, PROBE_FILE_CONTENT, OverwritePolicy::Replace).await?;
        let read = self.read_prefix(&name, PROBE_FILE_CONTENT.len() as u64).await;
        // Ignore a failure: a location that keeps everything needs no permission to delete, and
        // retention reports its own failures.
        let _ = self.delete(&name).await;
        if read? == PROBE_FILE_CONTENT {
            return Ok(());
        }
        Err(StorageLocationError::ReadBackMismatch {
            name,
            problem: "other bytes were read back".to_owned(),
        })
    }

    /// Tests whether the object store overwrites a file despite a conditional write, as Garage
    /// does. `node` keeps concurrent callers apart.
    pub async fn replaces_files(&self, node: impl Display) -> Result<bool, StorageLocationError> {
        let LocationBackend::Bucket(bucket) = &self.0 else { return Ok(false) };
        let name = format!("{PROBE_FILE_PREFIX}-{node}");
        let is_refused = bucket.refuses_to_replace(&name, PROBE_FILE_CONTENT).await?;
        let _ = self.delete(&name).await;
        Ok(!is_refused)
    }
}
