//! This node's copy of the state: what it stores, and what it learns from its own `apply`.

pub mod access_index;
pub mod allowed_location;
pub mod backups;
pub mod certificates;
pub mod changes;
pub(crate) mod disk;
pub(crate) mod hash_points;
pub mod key_index;
pub(crate) mod observer;
pub(crate) mod outcomes;
pub mod parsed_keys;
pub mod read_index;
pub mod rows;
pub(crate) mod signatures;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use strongroom_base::UnixMillis;
use strongroom_model::{ReadError, RowId, RowTable};
use strongroom_storage::{DataDir, RaftLog, StateDb};
use tokio::sync::watch;

use self::{
    backups::BackupProgressTracker, certificates::CallerCertificateTracker, disk::DiskSpaceMonitor,
    hash_points::HashPoints, key_index::KeyIndex, read_index::ReadIndex, rows::RowCache,
};

/// The parts of a node's replica layer: what it stores, and the caches derived from that.
pub struct ReplicaParts {
    /// The data directory, locked for this process.
    pub data: Arc<DataDir>,
    /// The Raft log.
    pub log: RaftLog,
    /// The replicated state.
    pub state: StateDb,
    /// Free space of the data directory's file system.
    pub disk: Arc<DiskSpaceMonitor>,
    /// Provides the ReadIndex for linearizable reads.
    pub reads: ReadIndex,
    /// State hashes at the last hash points.
    pub hash_points: Arc<HashPoints>,
    /// A size-limited cache of decrypted rows.
    pub rows: Arc<RowCache>,
    /// Summaries of keys, for searches and metrics.
    pub key_index: Arc<KeyIndex>,
    /// How much of the log is in backups.
    pub backups: Arc<BackupProgressTracker>,
    /// The revoked certificates, and those that callers have presented.
    pub certificates: Arc<CallerCertificateTracker>,
    /// The number of records in the audit log, as applied here.
    pub audit_size: watch::Sender<u64>,
    /// Cluster time in milliseconds, as applied here.
    pub(crate) applied_time: Arc<AtomicU64>,
}

impl ReplicaParts {
    /// Returns the ids of all rows of a table, in ascending order.
    pub fn all_row_ids(&self, table: RowTable) -> Result<Vec<RowId>, ReadError> {
        const ROWS_PER_PAGE: usize = 1000;
        let (state, mut ids) = (self.state.latest(), Vec::<RowId>::new());
        loop {
            let after = ids.last().map(RowId::as_bytes);
            let page = strongroom_state::rows_page(&state, table.number(), after, ROWS_PER_PAGE);
            let page = page.map_err(|error| ReadError { table, source: Box::new(error) })?;
            ids.extend(page.iter().flat_map(|(id, _)| RowId::from_slice(id)));
            if page.len() < ROWS_PER_PAGE {
                return Ok(ids);
            }
        }
    }

    /// Returns cluster time as applied here. It is never ahead of the state, and never behind the
    /// applied index that was published earlier.
    #[must_use]
    pub fn cluster_time(&self) -> UnixMillis {
        UnixMillis(self.applied_time.load(Ordering::Acquire))
    }
}
