//! The state database: its tables, their checkpoints, and their replacement by a snapshot. It has
//! no write-ahead log of its own.
//!
//! Commits go to memory. [`StateDb::flush`] makes all tables durable at one applied index, and must
//! happen before the Raft log is purged that far. After a crash, all tables are as of the last
//! flush, and the entries since then are applied again.
//!
//! The database lives in `state/<generation>/`, and `state/CURRENT` names the current generation.
//! Installing a snapshot creates the next generation next to it, checks it, and then changes
//! `CURRENT`, so that a crash leaves either the old or the new state. `state/verifying/` exists
//! while a snapshot is checked without being installed.

mod batch;
mod checkpoint;
mod current;
mod erasure;
#[cfg(test)]
mod fuzz;
mod generation;
mod merge;
mod pruned;
mod reader;
mod resources;
mod runs;
mod scratch;
mod snapshot;
mod snapshot_manifest;
mod writer;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::{Mutex, RwLock};
use strongroom_base::{ClusterId, LogIndex, PlantedBug, limits, planted};
use strongroom_state::StateTable;

pub use self::{
    batch::StateBatch,
    checkpoint::StateCheckpoint,
    erasure::{ErasureExtent, ErasurePoint, ErasureProgress},
    reader::{StateReader, StateView},
    scratch::ScratchState,
    snapshot::{SnapshotDir, SnapshotError},
    snapshot_manifest::SnapshotManifest,
    writer::SnapshotWriter,
};
use self::{
    current::CurrentGeneration, erasure::ErasedPosition, generation::StateGeneration,
    resources::StateDbMemory, snapshot::SnapshotStore,
};
use crate::{
    DataDir, FatalHook, RaftLog, StorageError,
    error::{FatalErrorLatch, FileDamage},
    files, options,
};

/// Memory limits of a [`StateDb`].
#[derive(Clone, Copy, Debug)]
pub struct StateOptions {
    /// Size of the block cache, including indexes and filters.
    pub cache_bytes: usize,
    /// Maximum bytes of changes that aren't flushed yet.
    pub memtable_bytes: usize,
}

impl Default for StateOptions {
    fn default() -> Self {
        Self {
            cache_bytes: limits::LOG_CACHE_BYTES_MAX,
            memtable_bytes: limits::LOG_CACHE_BYTES_MAX,
        }
    }
}

/// Statistics about the state database's size and whether it keeps up with writes.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct StateStats {
    /// One more than the newest applied index, or 0 if nothing was applied.
    pub applied_next: u64,
    /// The effects of all entries below this index are durable without the Raft log.
    pub flushed_next: u64,
    /// Number of the current generation, which rises with each installed snapshot.
    pub generation: u64,
    /// Total size of the table (SST) files.
    pub table_bytes: u64,
    /// Size of the changes that aren't flushed yet.
    pub memtable_bytes: u64,
    /// Size of the cached blocks.
    pub cache_bytes: u64,
    /// Bytes that compactions have yet to rewrite.
    pub compaction_pending_bytes: u64,
    /// Number of errors in RocksDB's background work.
    pub background_errors: u64,
}

/// The database of the replicated state. Clones share the same database, even after
/// [`StateDb::install`].
#[derive(Clone)]
pub struct StateDb {
    inner: Arc<StateDbInner>,
}

/// The open database, snapshots and applied positions of the replicated state, which all clones of
/// `StateDb` share.
struct StateDbInner {
    /// The current generation.
    generation: RwLock<Arc<StateGeneration>>,
    /// Held by commits, checkpoints and installs, so that they exclude each other.
    commits: Mutex<()>,
    /// Held while a snapshot is verified, because only one can be verified at a time.
    verifying: Mutex<()>,
    /// One more than the newest applied index.
    applied_next: AtomicU64,
    /// The effects of all entries below this index are durable without the Raft log.
    flushed_next: AtomicU64,
    /// One more than the applied index of the snapshot installed last.
    installed_next: AtomicU64,
    /// The Raft snapshots of the state that are on disk.
    snapshots: SnapshotStore,
    /// How far deleted data is known to be gone from the state's files.
    erased: Mutex<ErasedPosition>,
    /// The RocksDB block cache and memtable budget, which all generations share.
    memory: StateDbMemory,
    /// Reports the state database's first fatal failure, and refuses later writes.
    fatal: Arc<FatalErrorLatch>,
    /// The node's data directory, which stays locked as long as the state is open.
    directory: DataDir,
}

/// Creates the empty first generation below `root`, durably on return.
pub(crate) fn create_state_db(root: &Path, cluster: ClusterId) -> Result<(), StorageError> {
    let state = root.join("state");
    files::make_directory(&state)?;
    let current = CurrentGeneration { generation: 1, installed_next: 0 };
    let path = current.path(&state);
    files::make_directory(&path)?;
    StateGeneration::create(&path, cluster)?;
    files::sync_directory(&path)?;
    current.write(&state)
}

impl StateDb {
    /// Opens the current generation, and removes other generations and unfinished snapshots that a
    /// crash left behind.
    pub fn open(
        directory: &DataDir,
        options: StateOptions,
        on_fatal: FatalHook,
    ) -> Result<Self, StorageError> {
        let state = directory.join("state");
        let current = CurrentGeneration::read(&state)?;
        let fatal = Arc::new(FatalErrorLatch::new(on_fatal));
        let memory = StateDbMemory::new(options);
        let path = current.path(&state);
        let generation =
            StateGeneration::open(&path, current.generation, directory.cluster(), &memory, &fatal)?;
        current.remove_others(&state)?;
        let applied_next = generation.applied_next()?;
        let snapshots = SnapshotStore::open(directory.join("snapshots"), applied_next)?;
        let inner = StateDbInner {
            generation: RwLock::new(Arc::new(generation)),
            commits: Mutex::new(()),
            verifying: Mutex::new(()),
            applied_next: AtomicU64::new(applied_next),
            flushed_next: AtomicU64::new(applied_next),
            installed_next: AtomicU64::new(current.installed_next),
            snapshots,
            erased: Mutex::new(ErasedPosition::read(directory.path())),
            memory,
            fatal,
            directory: directory.clone(),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Checks that the log and the state fit together: the log reaches back to the applied index,
    /// and contains everything that was applied, except what came with a snapshot. Call this before
    /// the Raft layer starts.
    ///
    /// # Errors
    ///
    /// [`FileDamage::LostWrites`], naming the database that lost writes.
    pub fn check_against(&self, log: &RaftLog) -> Result<(), StorageError> {
        let applied_next = self.applied_next();
        let purged_next = log.last_purged().map_or(0, |(index, _)| index.saturating_add(1));
        let compare = |name, what, expected, found| {
            let damage = FileDamage::LostWrites { what, expected, found };
            let path = self.inner.directory.join(name);
            if found < expected { Err(StorageError::corrupt(&path, damage)) } else { Ok(()) }
        };
        compare("state", "applied entries", purged_next, applied_next)?;
        if applied_next == self.inner.installed_next.load(Ordering::Acquire) {
            return Ok(());
        }
        let log_next = log.last_index().map_or(purged_next, |index| index.saturating_add(1));
        compare("log", "entries", applied_next, log_next)
    }

    /// Begins a batch of changes on the newest state. Only one batch may exist at a time; it must
    /// not be held during an install.
    #[must_use]
    pub fn begin(&self) -> StateBatch {
        StateBatch::new(self.clone(), self.current_generation())
    }

    /// Returns a view in which each read sees the newest state. For several consistent reads, get a
    /// [`StateReader`] from it.
    #[must_use]
    pub fn latest(&self) -> StateView {
        StateView::new(self.current_generation())
    }

    /// Runs `read` on a consistent view of the state as of one moment.
    pub fn read<T>(&self, read: impl FnOnce(&StateReader<'_>) -> T) -> T {
        read(&self.latest().reader())
    }

    /// Returns the newest applied index, as passed to [`StateBatch::commit`].
    #[must_use]
    pub fn applied_index(&self) -> Option<LogIndex> {
        self.applied_next().checked_sub(1).map(LogIndex)
    }

    /// Returns the newest applied index that is durable without the Raft log. The log may be purged
    /// up to it.
    #[must_use]
    pub fn flushed_index(&self) -> Option<LogIndex> {
        self.inner.flushed_next.load(Ordering::Acquire).checked_sub(1).map(LogIndex)
    }

    /// Makes all tables durable as of one applied index, which is at least the newest at the time
    /// of the call. An error is also reported to the fatal hook.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.inner.fatal.check()?;
        let generation = self.current_generation();
        let applied_next = self.applied_next();
        generation.flush().inspect_err(|error| self.inner.fatal.report(error))?;
        // Check the generation under the lock: an install in the meantime has set its own flushed
        // index.
        let _commits = self.inner.commits.lock();
        if Arc::ptr_eq(&generation, &self.current_generation()) {
            self.inner.flushed_next.fetch_max(applied_next, Ordering::AcqRel);
        }
        Ok(())
    }

    /// Flushes the state and freezes its files as a checkpoint, blocking commits while it freezes.
    /// `raft_meta` must describe the state that was committed last. [`StateCheckpoint::finish`]
    /// then turns the checkpoint into a snapshot, on any thread. An error is also reported to the
    /// fatal hook.
    pub fn freeze(&self, raft_meta: Vec<u8>) -> Result<StateCheckpoint, StorageError> {
        self.flush()?;
        let _commits = self.inner.commits.lock();
        StateCheckpoint::freeze(self, raft_meta).inspect_err(|error| self.inner.fatal.report(error))
    }

    /// Takes a snapshot of the newest state: [`StateDb::freeze`], then [`StateCheckpoint::finish`].
    pub fn checkpoint(&self, raft_meta: Vec<u8>) -> Result<SnapshotDir, StorageError> {
        self.freeze(raft_meta)?.finish()
    }

    /// Returns the newest snapshot, whether it was taken locally or installed.
    #[must_use]
    pub fn newest_snapshot(&self) -> Option<SnapshotDir> {
        self.inner.snapshots.newest()
    }

    /// Starts receiving the snapshot that `manifest` describes. Only one may be received at a time.
    ///
    /// # Errors
    ///
    /// Fails if the manifest is from another cluster, malformed or in a newer format, or if the
    /// disk lacks room for the snapshot and the log's headroom.
    pub fn receive(&self, manifest: SnapshotManifest) -> Result<SnapshotWriter, SnapshotError> {
        let directory = &self.inner.directory;
        snapshot_manifest::check_snapshot_manifest(&manifest, directory.cluster())?;
        let bytes = snapshot_manifest::total_bytes(&manifest);
        let free_bytes = directory.free_bytes()?;
        // Keep some headroom, because a full disk stops the node.
        let room_bytes = free_bytes.saturating_sub(limits::SNAPSHOT_HEADROOM_BYTES);
        if bytes > room_bytes {
            return Err(SnapshotError::NoRoom { bytes, free_bytes });
        }
        self.inner.snapshots.receive(manifest)
    }

    /// Checks whether [`StateDb::install`] would accept a snapshot, without changing the state.
    /// Commits continue meanwhile. An error is never reported to the fatal hook.
    pub fn verify(
        &self,
        snapshot: &SnapshotDir,
        is_as_described: impl FnOnce(&StateView) -> bool,
    ) -> Result<(), SnapshotError> {
        let _verifying = self.inner.verifying.lock();
        let path = self.inner.directory.join("state").join("verifying");
        // Use a separate, silent hook: an unreadable snapshot says nothing about this node's own
        // state.
        let fatal = Arc::new(FatalErrorLatch::new(Arc::new(|_: &StorageError| ())));
        let verified = self.open_snapshot_as_generation(
            snapshot,
            (0, path.as_path()),
            &fatal,
            is_as_described,
        );
        let verified = verified.map(drop);
        // If this fails, the next start removes the leftovers.
        let _ = files::remove(&path);
        verified
    }

    /// Replaces the state with a snapshot, durably on return. Later reads see the snapshot's state,
    /// while existing readers keep the old one until they are dropped. A crash leaves either the
    /// old or the new state.
    ///
    /// `is_as_described` checks the snapshot's state before anything is replaced. If it returns
    /// `false`, the snapshot is refused.
    ///
    /// # Errors
    ///
    /// If the snapshot does not match its manifest, the old state stays. [`SnapshotError::Storage`]
    /// is also reported to the fatal hook.
    pub fn install(
        &self,
        snapshot: &SnapshotDir,
        is_as_described: impl FnOnce(&StateView) -> bool,
    ) -> Result<(), SnapshotError> {
        self.inner.fatal.check()?;
        let _commits = self.inner.commits.lock();
        self.install_locked(snapshot, is_as_described).inspect_err(|error| {
            if let SnapshotError::Storage(error) = error {
                self.inner.fatal.report(error);
            }
        })
    }

    /// Opens a snapshot as the state's next generation, and durably makes it the current one. The
    /// caller holds the commit lock.
    fn install_locked(
        &self,
        snapshot: &SnapshotDir,
        is_as_described: impl FnOnce(&StateView) -> bool,
    ) -> Result<(), SnapshotError> {
        let inner = &self.inner;
        let state = inner.directory.join("state");
        let before = self.current_generation();
        let mut next = CurrentGeneration { generation: before.number() + 1, installed_next: 0 };
        let path = next.path(&state);
        let number_and_path = (next.generation, path.as_path());
        let generation = self
            .open_snapshot_as_generation(snapshot, number_and_path, &inner.fatal, is_as_described)
            .inspect_err(|_| {
                // If this fails, the next start removes the leftovers.
                let _ = files::remove(&path);
            })?;
        if planted(PlantedBug::SnapshotWithoutTable) {
            generation.clear(StateTable::Bodies)?;
        }
        let applied_next = generation.applied_next()?;
        next.installed_next = applied_next;
        files::sync_directory(&state)?;
        next.write(&state)?;
        *inner.generation.write() = generation;
        inner.applied_next.store(applied_next, Ordering::Release);
        inner.flushed_next.store(applied_next, Ordering::Release);
        inner.installed_next.store(applied_next, Ordering::Release);
        before.remove_when_unused();
        inner.snapshots.publish(snapshot);
        Ok(())
    }

    /// Links a snapshot's files into `path`, opens them as generation `number`, and checks the
    /// result.
    fn open_snapshot_as_generation(
        &self,
        snapshot: &SnapshotDir,
        (number, path): (u64, &Path),
        fatal: &Arc<FatalErrorLatch>,
        is_as_described: impl FnOnce(&StateView) -> bool,
    ) -> Result<Arc<StateGeneration>, SnapshotError> {
        snapshot.link_into(path)?;
        let (cluster, resources) = (self.inner.directory.cluster(), &self.inner.memory);
        let generation = StateGeneration::open(path, number, cluster, resources, fatal)
            .map_err(|source| SnapshotError::Unusable { source })?;
        let applied_next =
            generation.applied_next().map_err(|source| SnapshotError::Unusable { source })?;
        if applied_next.saturating_sub(1) != snapshot.manifest().applied_index {
            let detail = "its applied index is not the database's";
            return Err(SnapshotError::Manifest { detail });
        }
        let generation = Arc::new(generation);
        if is_as_described(&StateView::new(Arc::clone(&generation))) {
            Ok(generation)
        } else {
            Err(SnapshotError::Mismatch)
        }
    }

    /// Returns statistics about the database. Also reports failed background work to the fatal
    /// hook.
    #[must_use]
    pub fn stats(&self) -> StateStats {
        let generation = self.current_generation();
        let sum =
            |property| StateTable::ALL.iter().map(|t| generation.int_property(*t, property)).sum();
        let stats = StateStats {
            applied_next: self.applied_next(),
            flushed_next: self.inner.flushed_next.load(Ordering::Acquire),
            generation: generation.number(),
            table_bytes: sum("rocksdb.total-sst-files-size"),
            memtable_bytes: sum("rocksdb.cur-size-all-mem-tables"),
            cache_bytes: self.inner.memory.cache_bytes(),
            compaction_pending_bytes: sum("rocksdb.estimate-pending-compaction-bytes"),
            background_errors: options::background_errors(generation.db()),
        };
        if let Err(error) = options::check_background(generation.db()) {
            self.inner.fatal.report(&error);
        }
        stats
    }

    /// Returns the RocksDB instance that is in use. Installing a snapshot replaces it.
    fn current_generation(&self) -> Arc<StateGeneration> {
        Arc::clone(&self.inner.generation.read())
    }

    /// Returns one more than the newest applied Raft index, or 0 if nothing was applied.
    fn applied_next(&self) -> u64 {
        self.inner.applied_next.load(Ordering::Acquire)
    }
}
