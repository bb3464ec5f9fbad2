//! The replicated state with the interface that the library needs: apply, checkpoint, install.
//!
//! Does no work itself: [`StateThread`] changes and freezes the state, blocking
//! tasks read and hash files.

use std::{io, sync::Arc};

use futures::{Stream, StreamExt as _};
use openraft::{
    OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};
use strongroom_base::LogIndex;
use strongroom_state::Proposers;
use strongroom_storage::{SnapshotDir, StateDb};
use tokio::sync::watch;

use crate::{
    codec,
    gate::ApplyGate,
    log_store::blocking,
    pacing::Awaited,
    snapshots::{Snapshots, Taking},
    state_thread::{
        ApplyObserver, Item, StateError, StateThread, ThreadEnd, applied_state, index_of,
    },
    types::{LogId, Membership, SnapshotMeta, TypeConfig},
};

/// Most entries in one write of the state.
const CHUNK_ENTRIES_MAX: usize = 256;
/// Bytes of commands after which no further commands are added to one write of the state.
const CHUNK_BYTES: usize = 2 * 1024 * 1024;

pub(crate) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotDir>;

/// The state and its newest snapshot.
pub struct StateMachine {
    state: StateDb,
    thread: StateThread,
    snapshots: Snapshots,
}

impl StateMachine {
    /// Starts the thread that applies the batches of `proposers` to the state, and looks for a
    /// snapshot of an earlier run.
    ///
    /// # Errors
    ///
    /// If state or snapshot can't be read.
    pub fn open(
        state: StateDb,
        gate: impl ApplyGate,
        proposers: Proposers,
        observer: Arc<dyn ApplyObserver>,
    ) -> io::Result<Self> {
        let thread = StateThread::start(state.clone(), gate, proposers, observer)?;
        Ok(Self { state, thread, snapshots: Snapshots::default() })
    }

    /// Newest index whose effects are in the state and were reported to the observer.
    pub(crate) fn applied(&self) -> watch::Receiver<LogIndex> {
        self.thread.applied()
    }

    /// The entries that followers should apply at once.
    pub(crate) fn awaited(&self) -> Awaited {
        self.thread.awaited.clone()
    }

    /// By which the end of the state thread is awaited.
    pub(crate) fn thread_end(&self) -> ThreadEnd {
        self.thread.end()
    }

    /// The snapshots that are taken of the state.
    pub(crate) fn snapshots(&self) -> Snapshots {
        self.snapshots.clone()
    }

    fn builder(&self) -> SnapshotBuilder {
        let (state, thread) = (self.state.clone(), self.thread.clone());
        SnapshotBuilder { state, thread, taking: self.snapshots.begin() }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotDir;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        let state = self.state.clone();
        blocking(move || applied_state(&state.latest())).await
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut chunk: Vec<Item> = Vec::new();
        let mut bytes = 0;
        while let Some(item) = entries.next().await {
            let item = item?;
            if let openraft::EntryPayload::Normal(command) = &item.0.payload {
                bytes += command.0.len();
            }
            chunk.push(item);
            if chunk.len() >= CHUNK_ENTRIES_MAX || bytes >= CHUNK_BYTES {
                self.thread.apply(std::mem::take(&mut chunk)).await?;
                bytes = 0;
            }
        }
        Ok(self.thread.apply(chunk).await?)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.builder()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotDir,
    ) -> io::Result<()> {
        Ok(self.thread.install(meta.clone(), snapshot).await?)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let Some(snapshot) = self.state.newest_snapshot() else { return Ok(None) };
        match codec::decode(&snapshot.manifest().raft_meta) {
            Ok(meta) => Ok(Some(Snapshot { meta, snapshot })),
            // Only a copy: it is made again.
            Err(error) => {
                tracing::warn!(%error, "the description of the newest snapshot is damaged");
                Ok(None)
            }
        }
    }
}

/// Takes a snapshot while entries are applied.
pub struct SnapshotBuilder {
    state: StateDb,
    thread: StateThread,
    taking: Taking,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotDir;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        // Most of the data is written to disk while `apply` continues. So freezing blocks it only
        // briefly, and hashing not at all.
        let state = self.state.clone();
        blocking(move || state.flush().and_then(|()| state.merge_small_files())).await?;
        let (meta, checkpoint) = self.thread.freeze().await?;
        let snapshot = blocking(move || checkpoint.finish()).await?;
        self.taking.finished(index_of(meta.last_log_id));
        Ok(Snapshot { meta, snapshot })
    }
}

impl From<StateError> for crate::errors::RaftError {
    fn from(error: StateError) -> Self {
        Self::Storage(error.boxed())
    }
}
