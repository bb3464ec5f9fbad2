//! A snapshot with changes: what a restore makes of a backup before any node has it as its
//! state.

use std::{path::Path, sync::Arc};

use strongroom_base::LogIndex;

use super::{
    SnapshotDir, SnapshotError, SnapshotManifest, StateBatch, StateDb, checkpoint::FrozenFiles,
    snapshot,
};
use crate::{StorageError, error::Fatal, files};

impl StateDb {
    /// Makes another snapshot out of `snapshot`: its state with the changes that `change`
    /// makes. `change` returns the applied index and the `raft_meta` of the result.
    /// This node's own state stays as it is.
    ///
    /// # Errors
    ///
    /// Those of `change`, and [`SnapshotError`]; none is told to the fatal hook.
    pub fn rewrite<E: From<SnapshotError>>(
        &self,
        snapshot: &SnapshotDir,
        change: impl FnOnce(&mut StateBatch) -> Result<(LogIndex, Vec<u8>), E>,
    ) -> Result<SnapshotDir, E> {
        let _verifying = self.inner.verifying.lock();
        let place = self.inner.directory.join("state").join("verifying");
        let rewritten = self.rewrite_at(&place, snapshot, change);
        // What is left is removed at the next start, if not here.
        let _ = files::remove(&place);
        rewritten
    }

    fn rewrite_at<E: From<SnapshotError>>(
        &self,
        place: &Path,
        snapshot: &SnapshotDir,
        change: impl FnOnce(&mut StateBatch) -> Result<(LogIndex, Vec<u8>), E>,
    ) -> Result<SnapshotDir, E> {
        let failed = |error: StorageError| E::from(SnapshotError::from(error));
        // A failure here says nothing about this node's own state.
        let fatal = Arc::new(Fatal::new(Arc::new(|_: &StorageError| ())));
        let (number, frozen) = self.inner.snapshots.build();
        // Numbers of generations count up from 1: digests of files are remembered by them.
        let generation =
            self.make_generation(snapshot, (u64::MAX - number, place), &fatal, |_| true)?;
        let mut batch = StateBatch::new(self.clone(), Arc::clone(&generation));
        let (applied, raft_meta) = change(&mut batch)?;
        batch.write_in_place(applied).map_err(failed)?;
        generation.flush().map_err(failed)?;
        self.merge_in(&generation).map_err(failed)?;
        let frozen = FrozenFiles(frozen);
        generation.checkpoint(&frozen.0).map_err(failed)?;
        let files = self.inner.snapshots.list(generation.number(), &frozen.0).map_err(failed)?;
        let manifest = SnapshotManifest {
            applied_index: applied.0,
            raft_meta,
            files,
            ..snapshot.manifest().clone()
        };
        snapshot::complete(&frozen.0, number, manifest).map_err(failed)
    }
}
