//! Erases deleted and replaced rows from the state's files.
//!
//! A deletion only hides a row. Its encrypted bytes stay in older table files until a compaction
//! processes them, and in every snapshot that links those files. This module rewrites the files,
//! and reports when no older snapshot or replaced state is left. The Raft log has its own copies:
//! see [`RaftLog::rewrite`](crate::RaftLog::rewrite).
//!
//! The checked file `erased` in the data directory records the progress, so that a restart does not
//! redo the work. Its body is, big endian: generation (8) ‖ one more than the log index up to which
//! all deleted data is gone (8) ‖ after a rekey, [`ErasureExtent::below_epoch`] (8). The file is
//! derived data: if it is missing or damaged, everything is erased again. The same applies if it
//! belongs to another generation, because the current files then came from another node.

use std::path::Path;

use strongroom_base::{BarrierEpoch, LogIndex};
use strongroom_state::StateTable;

use super::{StateDb, current::other_generations};
use crate::{
    StorageError,
    files::{self, CheckedFileKind},
};

/// Format version of the file `erased`, which records how far deleted rows are gone from the
/// state's files.
const ERASED_FILE_FORMAT: u8 = 1;

/// What is gone from a node's files, or what an erasure is to remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErasureExtent {
    /// Key material that was deleted up to this log index.
    pub deleted_through: LogIndex,
    /// The rows under barrier epochs below this one, and the keyring and seal records from before
    /// the rekey that added it. `None` if no rekey is covered.
    pub below_epoch: Option<BarrierEpoch>,
}

impl ErasureExtent {
    pub const NOTHING: Self = Self { deleted_through: LogIndex(0), below_epoch: None };

    /// Whether this extent includes all of `other`.
    #[must_use]
    pub fn covers(self, other: Self) -> bool {
        self.deleted_through >= other.deleted_through && self.below_epoch >= other.below_epoch
    }
}

/// Marks the point at which the state's files were rewritten without deleted rows. Older snapshots
/// and table files must be gone before the erasure is complete.
#[derive(Clone, Copy, Debug)]
pub struct ErasurePoint {
    /// The generation of the state database that was rewritten. The erasure must start again if a
    /// snapshot replaces it.
    generation: u64,
    /// Snapshots with lower numbers may contain files from before the rewrite.
    snapshots_from: u64,
    /// Unused table files with lower numbers may be from before the rewrite.
    tables_from: u64,
}

/// Whether an erasure of deleted data is complete, or what it still waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErasureProgress {
    /// Neither the state nor any snapshot contains the deleted data.
    Done,
    /// No snapshot was taken since the rewrite, so one must be taken.
    NoSnapshot,
    /// An older snapshot still has a reader, or a snapshot is being received.
    OldSnapshots,
    /// A replaced generation or table file still has readers, or another generation is being
    /// created.
    OldState,
    /// A snapshot replaced the whole state, so the erasure must start again.
    Replaced,
}

/// The content of the file `erased`: how far deleted data is erased, and in which generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ErasedPosition {
    /// The generation of the state database whose files were cleared of deleted data.
    generation: u64,
    /// One more than the Raft index up to which deleted data is gone from all files.
    next: u64,
    /// [`ErasureExtent::below_epoch`], or 0.
    below_epoch: u64,
}

impl ErasedPosition {
    /// Reads the file `erased` below `root`. A missing or damaged file means that nothing is
    /// erased.
    pub(super) fn read(root: &Path) -> Self {
        let read =
            files::read_checked(&root.join("erased"), CheckedFileKind::Erased, ERASED_FILE_FORMAT);
        let read = read.inspect_err(|error| {
            tracing::warn!(%error, "erasing deleted data from the files again");
        });
        match read.ok().flatten().as_deref().map(<[u8]>::as_chunks) {
            Some(([generation, next, rest @ ..], [])) => Self {
                generation: u64::from_be_bytes(*generation),
                next: u64::from_be_bytes(*next),
                below_epoch: rest.first().copied().map_or(0, u64::from_be_bytes),
            },
            _ => Self::default(),
        }
    }

    /// Durably replaces the data directory's file `erased` with this position.
    fn write(self, root: &Path) -> Result<(), StorageError> {
        let mut body = [self.generation.to_be_bytes(), self.next.to_be_bytes()].concat();
        if self.below_epoch != 0 {
            body.extend(self.below_epoch.to_be_bytes());
        }
        files::write_checked(
            &root.join("erased"),
            CheckedFileKind::Erased,
            ERASED_FILE_FORMAT,
            &body,
        )
    }
}

/// The entries of a table from the key `from` up to, but without, `to`.
struct KeyRange {
    table: StateTable,
    from: Vec<u8>,
    to: Option<Vec<u8>>,
}

impl StateDb {
    /// Rewrites the files that contain the row tables with these numbers, so that no row deleted so
    /// far remains in them. This takes as long as writing all the rows of those tables. Returns
    /// `None` if a reader of an older state still holds the data; try again later. A failed rewrite
    /// is also reported to the fatal hook.
    pub fn erase_deleted_rows(&self, tables: &[u8]) -> Result<Option<ErasurePoint>, StorageError> {
        let ranges = tables.iter().map(|table| KeyRange {
            table: StateTable::Rows,
            from: vec![*table],
            to: table.checked_add(1).map(|next| vec![next]),
        });
        self.rewrite_files(ranges)
    }

    /// Like [`StateDb::erase_deleted_rows`], for all rows and plain records. Afterwards the files
    /// contain no value that was deleted or overwritten so far.
    pub fn erase_replaced_values(&self) -> Result<Option<ErasurePoint>, StorageError> {
        let whole = |table| KeyRange { table, from: Vec::new(), to: None };
        self.rewrite_files([StateTable::Plain, StateTable::Rows].map(whole))
    }

    fn rewrite_files(
        &self,
        ranges: impl IntoIterator<Item = KeyRange>,
    ) -> Result<Option<ErasurePoint>, StorageError> {
        self.flush()?;
        let generation = self.current_generation();
        let mut whole = true;
        for KeyRange { table, from, to } in ranges {
            whole &= generation
                .compact(table, (&from, to.as_deref()))
                .inspect_err(|error| self.inner.fatal.report(error))?;
        }
        // Any snapshot that starts from here on has the rewritten files.
        let snapshots_from = self.inner.snapshots.next_number();
        let tables_from = generation.next_table_file_number()?;
        let erasure = ErasurePoint { generation: generation.number(), snapshots_from, tables_from };
        Ok(whole.then_some(erasure))
    }

    /// Checks whether any snapshot or file from before `erasure` is left.
    pub fn erasure_progress(
        &self,
        erasure: &ErasurePoint,
    ) -> Result<ErasureProgress, StorageError> {
        let generation = self.current_generation();
        if generation.number() != erasure.generation {
            return Ok(ErasureProgress::Replaced);
        }
        let from = erasure.snapshots_from;
        if self.newest_snapshot().is_none_or(|newest| newest.number() < Some(from)) {
            return Ok(ErasureProgress::NoSnapshot);
        }
        if self.inner.snapshots.has_older_than(from)? {
            return Ok(ErasureProgress::OldSnapshots);
        }
        let state = self.inner.directory.join("state");
        let replaced = other_generations(&state, erasure.generation)?.next().is_some()
            || generation.has_replaced_tables(erasure.tables_from)?;
        Ok(if replaced { ErasureProgress::OldState } else { ErasureProgress::Done })
    }

    /// Durably records that no file contains anything in `extent`. An error is also
    /// reported to the fatal hook.
    pub fn record_erased(
        &self,
        erasure: &ErasurePoint,
        extent: ErasureExtent,
    ) -> Result<(), StorageError> {
        let erased = ErasedPosition {
            generation: erasure.generation,
            next: extent.deleted_through.next().0,
            below_epoch: extent.below_epoch.map_or(0, |epoch| epoch.0.into()),
        };
        let mut noted = self.inner.erased.lock();
        erased
            .write(self.inner.directory.path())
            .inspect_err(|error| self.inner.fatal.report(error))?;
        *noted = erased;
        Ok(())
    }

    /// Returns what is known to be gone from all files.
    #[must_use]
    pub fn erased(&self) -> ErasureExtent {
        let erased = *self.inner.erased.lock();
        if erased.generation != self.current_generation().number() {
            return ErasureExtent::NOTHING;
        }
        let below_epoch = u32::try_from(erased.below_epoch).ok().filter(|epoch| *epoch != 0);
        ErasureExtent {
            deleted_through: LogIndex(erased.next.saturating_sub(1)),
            below_epoch: below_epoch.map(BarrierEpoch),
        }
    }
}
