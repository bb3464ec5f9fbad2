//! Builds a state anew in empty tables, for the recovery from a compromise.
//!
//! The audit log is copied, and every row and plain record is written again. So the new tables never
//! contain anything that is encrypted under an old barrier key.

use strongroom_audit::LeafIndexFields;
use strongroom_base::{LogIndex, Revision};
use strongroom_store_proto::store::{EpochKind, PlainName};

use crate::{
    AuditPacking, StateTable, Tables, TablesError, TablesReader,
    append::{AuditAppender, ValidatedAuditRecord},
    epochs::EpochCounts,
    guards::StateTarget,
    layout::META_ACCUMULATOR,
    read,
    rows::{ValidatedWrite, WriteInstaller},
    window::PrunedEntryFilter,
};

/// A state that is being built. Its tables are consistent only after [`StateBuilder::finish`].
pub struct StateBuilder<'a, T> {
    tables: &'a mut T,
    /// The log index as of which everything is written.
    index: LogIndex,
    epochs: EpochCounts,
    writes: WriteInstaller,
}

impl<'a, T: Tables> StateBuilder<'a, T> {
    /// Starts a state in the empty `tables`, with the audit log, the cluster time and the membership
    /// of `earlier`. Everything that is added gets the revision `index`.
    pub fn with_audit_log_of(
        earlier: &impl TablesReader,
        tables: &'a mut T,
        index: LogIndex,
    ) -> Result<Self, TablesError> {
        let pruned = PrunedEntryFilter::load(earlier)?;
        for table in StateTable::ALL {
            earlier.walk(table, &[], None, &mut |key, value| match table {
                StateTable::Rows
                | StateTable::Plain
                | StateTable::Deduplication
                | StateTable::Raft => Ok(()),
                StateTable::Meta if key == META_ACCUMULATOR => Ok(()),
                StateTable::Epochs if key.first() != Some(&(EpochKind::Audit as u8)) => Ok(()),
                StateTable::Meta | StateTable::Epochs | StateTable::Uses => {
                    tables.put(table, key, value)
                }
                _ if pruned.can_drop(table, key) => Ok(()),
                StateTable::Leaves
                | StateTable::Bodies
                | StateTable::Tree
                | StateTable::LeavesByKey
                | StateTable::LeavesByPrincipal => {
                    tables.append(table, key, value, AuditPacking::Runs)
                }
            })?;
        }
        Ok(Self { tables, index, epochs: EpochCounts::default(), writes: <_>::default() })
    }

    /// Returns the revision to which the rows and the keyring must be bound.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        Revision(self.index.0)
    }

    /// Adds an encrypted row.
    pub fn put_row(&mut self, table: u8, row_id: &[u8], row: &[u8]) -> Result<(), TablesError> {
        self.put(StateTarget::Row { table, row_id }, row)
    }

    /// Adds a plain record.
    pub fn put_record(&mut self, name: PlainName, record: &[u8]) -> Result<(), TablesError> {
        self.put(StateTarget::Plain(name), record)
    }

    fn put(&mut self, target: StateTarget<'_>, value: &[u8]) -> Result<(), TablesError> {
        let (write, revision) = (ValidatedWrite { target, value: Some(value) }, self.revision());
        self.writes.install(self.tables, &mut self.epochs, &write, revision, self.index)?;
        // Nobody asks which rows have changed, and there can be millions.
        self.writes.rows.clear();
        Ok(())
    }

    /// Appends one audit record without a body, and completes the state.
    ///
    /// # Panics
    ///
    /// Panics if `leaf` is not a valid leaf.
    pub fn finish(mut self, leaf: &[u8]) -> Result<(), TablesError> {
        self.writes.store(self.tables)?;
        let indexes = LeafIndexFields::parse(leaf).expect("the caller encoded a leaf");
        let mut appender = AuditAppender::load(self.tables, read::cluster_time(self.tables)?)?;
        let record = ValidatedAuditRecord { leaf, indexes, body: &[] };
        appender.append(self.tables, &mut self.epochs, &record)?;
        appender.store(self.tables)?;
        self.epochs.store(self.tables)
    }
}
