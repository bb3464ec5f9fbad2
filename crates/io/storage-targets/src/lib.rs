//! The directories and buckets that store backups and audit archives, for the command line and for
//! nodes.
//!
//! | part | does |
//! |---|---|
//! | [`StorageLocation`] | one location: a directory, or a prefix in a bucket of an S3-compatible object store |
//! | [`BucketUrl`], [`ObjectStoreSettings`] | where a bucket is, and the credentials for it |
//! | [`BackupStreamVerifier`] | verifies every byte of a backup as it streams past |
//! | [`BackupHead`] | what the beginning of a file says about the backup in it |
//! | [`LocationContents`] | everything in a location, also hidden files, old versions and unfinished uploads |
//! | [`SegmentFolder`] | the copied Raft log next to the backups |
//! | [`AuditLogArchive`] | the archive of an audit log |
//! | [`CheckedConnector`], [`RetryLimits`] | the checks of an object store's responses and the retries, also for the S3 gateway |
//! | [`name`] | names of new backups |
//!
//! A backup appears under its name only when it is complete, and never replaces another. It counts
//! only once [`UnconfirmedBackup::confirm`] has read all of it back from its location.
//!
//! Credentials are never looked up in the environment or at a metadata service: they must be in
//! [`ObjectStoreSettings`].

#![allow(clippy::disallowed_methods, reason = "reads and writes files and stores")]

mod access;
mod archive;
mod audit_log;
mod bucket;
mod check;
mod contents;
mod directory;
mod error;
mod head;
mod http;
pub mod name;
mod probe;
mod segments;
mod transport;
mod versions;

pub use access::{
    BucketUrl, InvalidBucketUrl, ObjectStoreConfigError, ObjectStoreCredentials,
    ObjectStoreSettings,
};
pub use archive::{FileChunks, PutBackupError, StorageLocation, UnconfirmedBackup};
pub use audit_log::{AuditArchiveError, AuditLogArchive, VerifiedAuditArchive};
pub use check::{BackupStreamVerifier, VerifiedBackup};
pub use contents::{FileStanding, LocationContents, StoredFile};
pub use directory::StoreOwner;
pub use error::{StorageLocationError, response_status};
pub use head::{BackupHead, ListedFile};
pub use segments::{SegmentError, SegmentFile, SegmentFolder, SegmentList};
pub use transport::{CheckedConnector, RetryLimits, is_transient_status};
