//! A view of the state in which some rows are replaced.

use std::{collections::BTreeMap, sync::Arc};

use strongroom_base::{AuditSequence, KeyId, LogIndex, Revision, UnixMillis};
use strongroom_store_proto::store::PlainName;

use crate::{
    EarlierHistory,
    decision::{Decision, RowChange},
    rows::{
        read::{DecryptedRow, ReadError, ReadSet, RowSource},
        tables::{RowId, RowTable},
    },
};

/// The rows and plain records that hide those of the state.
#[derive(Default)]
pub(crate) struct ReplacedRows {
    /// `None` stands for a row that does not exist.
    rows: BTreeMap<(RowTable, RowId), Option<Arc<DecryptedRow>>>,
    plain_records: BTreeMap<PlainName, (Revision, Vec<u8>)>,
}

impl ReplacedRows {
    /// Keeps the rows of a read set at the versions that it has seen.
    pub(super) fn pinned(reads: &ReadSet) -> Self {
        let rows = reads.observed_rows().map(|(table, id, row)| ((table, id), row));
        Self { rows: rows.collect(), ..Self::default() }
    }

    /// Takes over the writes of a decision that is never committed.
    pub(super) fn apply(&mut self, decision: Decision) {
        let revision = decision.revision();
        for write in decision.writes {
            self.replace(write, revision);
        }
        for write in decision.plain_writes {
            self.plain_records.insert(write.name, (revision, write.value));
        }
    }

    /// Replaces or hides one row.
    pub(crate) fn replace(&mut self, change: RowChange, revision: Revision) {
        // The row was never encrypted, so it has no tag.
        let row = change.row.map(|row| Arc::new(DecryptedRow::new(revision, [0; 16], row)));
        self.rows.insert((change.table, change.id), row);
    }

    pub(crate) fn row_ids(&self) -> impl Iterator<Item = &(RowTable, RowId)> {
        self.rows.keys()
    }

    /// Returns the view of `state` with these rows in place of its own.
    pub(crate) fn over<'a>(&'a self, state: &'a dyn RowSource) -> RowOverlay<'a> {
        RowOverlay { replaced: self, state }
    }
}

/// The state, seen through [`ReplacedRows`].
pub(crate) struct RowOverlay<'a> {
    replaced: &'a ReplacedRows,
    state: &'a dyn RowSource,
}

impl RowSource for RowOverlay<'_> {
    fn read(&self, table: RowTable, id: &RowId) -> Result<Option<Arc<DecryptedRow>>, ReadError> {
        match self.replaced.rows.get(&(table, *id)) {
            Some(row) => Ok(row.clone()),
            None => self.state.read(table, id),
        }
    }

    fn read_plain_record(&self, name: PlainName) -> Result<Option<(Revision, Vec<u8>)>, ReadError> {
        match self.replaced.plain_records.get(&name) {
            Some(record) => Ok(Some(record.clone())),
            None => self.state.read_plain_record(name),
        }
    }

    fn last_use(&self, key: KeyId) -> Result<Option<AuditSequence>, ReadError> {
        self.state.last_use(key)
    }

    fn committed_at(&self, record: AuditSequence) -> Result<Option<UnixMillis>, ReadError> {
        self.state.committed_at(record)
    }

    fn restored_at(&self, earlier: &EarlierHistory) -> Result<Option<UnixMillis>, ReadError> {
        self.state.restored_at(earlier)
    }

    fn material_created_after(&self, index: LogIndex) -> Result<Vec<RowId>, ReadError> {
        self.state.material_created_after(index)
    }

    fn recent_journal_rows(&self) -> Result<Vec<RowId>, ReadError> {
        self.state.recent_journal_rows()
    }

    fn is_abandoned(&self) -> bool {
        self.state.is_abandoned()
    }
}
