//! Lets the code of `model` read the state of a trial restore, which shares have opened.

use std::sync::Arc;

use strongroom_base::{LogIndex, Revision};
use strongroom_model::{
    Clocks, DecisionContext, DecryptedRow, ReadError, RowId, RowSource, RowTable,
};
use strongroom_node::{membership::restore::losses::each_row, secrets::RowCipher};
use strongroom_state::TablesError;
use strongroom_storage::StateView;
use strongroom_store_proto::store::PlainName;

/// A replayed state, with the cipher of its rows.
pub(super) struct DecryptedState<'a> {
    pub(super) tables: &'a StateView,
    pub(super) cipher: RowCipher<'a>,
}

impl DecryptedState<'_> {
    /// Returns a context for reads, at the state's own time.
    pub(super) fn context(&self) -> anyhow::Result<DecisionContext<'_>> {
        let time = strongroom_state::cluster_time(self.tables)?;
        Ok(DecisionContext {
            rows: self,
            index: &self.cipher,
            cluster: self.cipher.cluster(),
            // Placeholders, because no decision is committed from this context.
            cluster_revision: Revision::ABSENT,
            keyring_revision: Revision::ABSENT,
            applied: LogIndex(0),
            cluster_time: time,
            clocks: Clocks::of_one_node(time),
            is_emulated: false,
        })
    }

    /// Returns the ids of all rows of a table.
    pub(super) fn row_ids(&self, table: RowTable) -> Result<Vec<RowId>, ReadError> {
        let mut ids = Vec::new();
        let listed = each_row(self.tables, table, |id, _| {
            ids.push(RowId::from_slice(id)?);
            Ok(())
        });
        listed.map(|()| ids).map_err(|error| ReadError { table, source: error.into() })
    }
}

impl RowSource for DecryptedState<'_> {
    fn read(&self, table: RowTable, id: &RowId) -> Result<Option<Arc<DecryptedRow>>, ReadError> {
        let stored = strongroom_state::row(self.tables, table.number(), id.as_bytes())
            .map_err(|error| to_read_error(table, error))?;
        stored
            .map(|row| self.cipher.decrypt_row(table, id.as_bytes(), &row).map(Arc::new))
            .transpose()
    }

    fn read_plain_record(&self, name: PlainName) -> Result<Option<(Revision, Vec<u8>)>, ReadError> {
        // A plain record is in no table. Only the journal's reader asks for one.
        let record = strongroom_state::read_plain_record(self.tables, name)
            .map_err(|error| to_read_error(RowTable::Journal, error))?;
        Ok(record.map(|record| (record.revision, record.value)))
    }
}

fn to_read_error(table: RowTable, error: TablesError) -> ReadError {
    ReadError { table, source: Box::new(error) }
}
