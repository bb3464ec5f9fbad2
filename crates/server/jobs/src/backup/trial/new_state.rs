//! A temporary database that is filled in pieces, and then written as a backup.

use std::{io::Write, mem};

use strongroom_backup_format::BackupEncoder;
use strongroom_base::{ClusterId, LogIndex, UnixMillis};
use strongroom_node::membership::restore::contents::BackupStateSummary;
use strongroom_state::{
    AuditPacking, ScanOrder, StateTable, TableEntry, Tables, TablesError, TablesReader,
};
use strongroom_storage::{StateBatch, StateDb};
use tempfile::TempDir;

/// The bytes that are collected in memory before they are written to the database.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// A state in fresh database files, which can be larger than the memory.
pub(super) struct NewState {
    batch: StateBatch,
    batch_bytes: usize,
    /// The log index that the state stands for.
    index: LogIndex,
    database: StateDb,
    /// Declared last, so that the directory is removed after the database is closed.
    _folder: TempDir,
}

impl NewState {
    pub(super) fn create(cluster: ClusterId, index: LogIndex) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let database = super::create_empty_state(folder.path(), cluster)?;
        Ok(Self { batch: database.begin(), batch_bytes: 0, index, database, _folder: folder })
    }

    /// Writes the state as a backup whose beginning `sign` signs.
    pub(super) fn write_backup(
        mut self,
        sign: impl FnOnce(&[u8; 32]) -> Vec<u8>,
        now: UnixMillis,
        file: &mut impl Write,
    ) -> anyhow::Result<()> {
        self.commit()?;
        let tables = self.database.latest();
        let description = strongroom_raft::replay::describe_for_snapshot(&tables)?;
        let snapshot = self.database.checkpoint(description)?;
        let manifest = snapshot.manifest();
        // No node has created this backup.
        let header = BackupStateSummary::read(&tables, self.index.0)?.header(0, manifest, now);
        let (mut encoder, beginning) = BackupEncoder::begin(&header, manifest, sign);
        file.write_all(&beginning)?;
        for part in &manifest.files {
            let mut offset = 0;
            while offset < part.length {
                let chunk = snapshot.read_chunk(&part.name, offset)?;
                offset += chunk.len() as u64;
                file.write_all(&encoder.data(&chunk))?;
            }
        }
        Ok(file.write_all(&encoder.end())?)
    }

    fn commit(&mut self) -> Result<(), TablesError> {
        self.batch_bytes = 0;
        let batch = mem::replace(&mut self.batch, self.database.begin());
        batch.commit(self.index).map_err(TablesError::database)
    }

    fn commit_if_full(&mut self, added_bytes: usize) -> Result<(), TablesError> {
        self.batch_bytes += added_bytes;
        if self.batch_bytes < BATCH_BYTES_MAX { Ok(()) } else { self.commit() }
    }
}

impl TablesReader for NewState {
    fn get(&self, table: StateTable, key: &[u8]) -> Result<Option<Vec<u8>>, TablesError> {
        self.batch.get(table, key)
    }

    fn range(
        &self,
        table: StateTable,
        from: &[u8],
        to: Option<&[u8]>,
        order: ScanOrder,
        limit: usize,
    ) -> Result<Vec<TableEntry>, TablesError> {
        self.batch.range(table, from, to, order, limit)
    }
}

impl Tables for NewState {
    fn put(&mut self, table: StateTable, key: &[u8], value: &[u8]) -> Result<(), TablesError> {
        self.batch.put(table, key, value)?;
        self.commit_if_full(key.len() + value.len())
    }

    fn append(
        &mut self,
        table: StateTable,
        key: &[u8],
        value: &[u8],
        packing: AuditPacking,
    ) -> Result<(), TablesError> {
        self.batch.append(table, key, value, packing)?;
        self.commit_if_full(key.len() + value.len())
    }

    fn delete(&mut self, table: StateTable, key: &[u8]) -> Result<(), TablesError> {
        self.batch.delete(table, key)
    }
}
