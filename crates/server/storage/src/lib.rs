//! A node's storage on disk: the data directory, the Raft log, the state database and snapshots.
//!
//! This crate knows nothing about Raft or the meaning of rows: log payloads, votes and rows are
//! opaque bytes. It guarantees when data is durable, that damage is found before wrong data is
//! served, and that a failed write stops the node.
//!
//! | part | contains |
//! |---|---|
//! | [`DataDir`] | the directory's owner, and the node's number of starts |
//! | [`RaftLog`] | log entries, vote and purge position; all waiting submissions share one synced write |
//! | [`StateDb`] | the tables of the replicated state, without a write-ahead log |
//! | [`SnapshotDir`], [`SnapshotWriter`] | checkpoints of the state, taken locally or received |
//! | [`CeremonyBacklog`] | ceremony records that wait for a quorum |
//! | [`SummaryFiles`] | summaries of keys, which make the first search after a start fast |
//!
//! All calls block, so callers must keep them off the threads of async runtimes. The exception is
//! submissions to the [`RaftLog`], which are only queued.

#![allow(
    clippy::disallowed_methods,
    reason = "measures how long writes take and wait, on the monotonic clock"
)]

mod ceremony;
mod data_dir;
mod error;
mod files;
mod identity;
mod log;
mod manifest;
mod options;
mod records;
mod state;
mod summaries;
mod torn;

pub use ceremony::{
    CEREMONY_RECORD_BYTES_MAX, CeremonyBacklog, CeremonyBacklogError, CeremonyRecord,
};
pub use data_dir::{DataDir, DataDirError};
pub use error::{FatalHook, FileDamage, LogKey, StorageError};
pub use log::{
    AfterSyncHook, BeforeSyncHook, LogEntry, LogOptions, LogStats, LogWriteCallback, RaftLog,
};
pub use state::{
    ErasureExtent, ErasurePoint, ErasureProgress, ScratchState, SnapshotDir, SnapshotError,
    SnapshotManifest, SnapshotWriter, StateBatch, StateCheckpoint, StateDb, StateOptions,
    StateReader, StateStats, StateView,
};
pub use summaries::SummaryFiles;
