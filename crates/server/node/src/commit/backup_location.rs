//! This node's connection to the location of scheduled backups.
//!
//! The backup jobs write through it. Requests probe it before they create key material that is
//! [held](super::hold) until a backup has it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Instant,
};

use anyhow::Context as _;
use parking_lot::Mutex;
use strongroom_base::{LogIndex, Revision, Term};
use strongroom_model as model;
use strongroom_storage_targets::StorageLocation;

use crate::{
    commit::internal_transactions, core::NodeCore, replica::allowed_location::open_backup_location,
};

/// The cached connection to the location of scheduled backups. It is open only while this node is
/// unsealed.
#[derive(Default)]
pub struct BackupLocationClient {
    /// The open connection to the backup location, or `None` before its first use and after it was
    /// closed.
    connection: Mutex<Option<CachedBackupConnection>>,
    /// When the last successful probe began. The lock is held during a probe.
    probed: tokio::sync::Mutex<Option<Instant>>,
    /// Set when a probe fails. If this node leads, that makes the next inspection of the backups
    /// due.
    pub suspects_damage: AtomicBool,
    /// For each file that is being written: how far this node had erased when that began.
    writes: Mutex<Vec<LogIndex>>,
}

/// A write to the backup location that is in progress. It ends when this is dropped.
pub struct LocationWrite<'a> {
    client: &'a BackupLocationClient,
    /// How far this node had erased deleted key material when the write began.
    erased_through: LogIndex,
}

impl Drop for LocationWrite<'_> {
    fn drop(&mut self) {
        let mut writes = self.client.writes.lock();
        if let Some(position) = writes.iter().position(|index| *index == self.erased_through) {
            writes.swap_remove(position);
        }
    }
}

/// An open client for the backup location, which is reused until the backup schedule or the Raft
/// term changes.
struct CachedBackupConnection {
    /// The client for the location. It holds the object store's credentials.
    archive: Arc<StorageLocation>,
    /// The schedule's revision and the Raft term for which the connection was opened.
    opened_for: (Revision, Term),
}

impl BackupLocationClient {
    /// Returns the client for the current schedule's location. The result is the same [`Arc`] until
    /// the schedule or the Raft term changes.
    ///
    /// # Errors
    ///
    /// If the node is sealed, there is no schedule, or the node may not use the location.
    pub fn open(&self, core: &NodeCore) -> anyhow::Result<Arc<StorageLocation>> {
        let mut connection = self.connection.lock();
        let secrets = core.lifecycle.secrets().context("the node is sealed")?;
        let scheduled = internal_transactions::decide_on(core, &secrets, model::scheduled_backups)?;
        let schedule = scheduled.context("there is no schedule")?.schedule;
        let opened_for = (schedule.revision(), core.cluster.raft.status().term);
        if let Some(open) = connection.as_ref().filter(|open| open.opened_for == opened_for) {
            return Ok(Arc::clone(&open.archive));
        }

        let archive =
            open_backup_location(&core.config, &schedule.destination, schedule.store.as_ref())
                .map_err(|error| anyhow::anyhow!("the destination {error}"))?;
        let archive = Arc::new(archive);
        *connection = Some(CachedBackupConnection { archive: Arc::clone(&archive), opened_for });
        Ok(archive)
    }

    /// Notes that this node begins to read its state or log, in order to write it to the location.
    #[must_use]
    pub fn begin_write(&self, core: &NodeCore) -> LocationWrite<'_> {
        let mut writes = self.writes.lock();
        let erased_through = core.replica.state.erased().deleted_through;
        writes.push(erased_through);
        LocationWrite { client: self, erased_through }
    }

    /// Returns the log index up to which deleted key material is neither in this node's files, nor
    /// on its way from here to the location, where no listing would show it yet.
    pub fn erased_through(&self, core: &NodeCore) -> LogIndex {
        let writes = self.writes.lock();
        writes.iter().copied().fold(core.replica.state.erased().deleted_through, LogIndex::min)
    }

    /// Drops the connection, and with it the object store's credentials.
    pub fn close(&self) {
        *self.connection.lock() = None;
    }

    /// Checks that the newest backup is readable at the location, with a request that starts after
    /// this call. Concurrent callers share one request.
    pub(super) async fn probe(&self, core: &NodeCore) -> anyhow::Result<()> {
        let requested_at = Instant::now();
        let mut probed = self.probed.lock().await;
        if probed.is_some_and(|began| began >= requested_at) {
            return Ok(());
        }

        let began = Instant::now();
        let progress = core.replica.backups.progress();
        let read = self.open(core)?.read_prefix(&progress.base.name, 1).await;
        self.suspects_damage.fetch_or(read.is_err(), Relaxed);
        read?;
        *probed = Some(began);
        Ok(())
    }
}
