//! Lists the changes that a later state has and a restored state lacks, from the later state's
//! journal. Reading the journal needs shares.

use std::sync::Arc;

use strongroom_base::{LogIndex, Revision};
use strongroom_model::{
    DecisionContext, DecryptedRow, ReadError, RowId, RowSource, RowTable,
    journal::{self, JournalReader},
};
use strongroom_node::{
    membership::restore::losses::each_row, replica::changes, secrets::RowCipher,
};
use strongroom_state::TablesError;
use strongroom_storage::StateView;
use strongroom_store_proto::store::PlainName;
use strongroom_wire::v1::ListChangesResponse;

/// Returns the journal entries that `later` has and `restored` lacks. The current values shown are
/// those of `later`.
pub(super) fn list_missing_changes(
    restored: &StateView,
    later: &StateView,
    cipher: RowCipher<'_>,
) -> anyhow::Result<ListChangesResponse> {
    let time = strongroom_state::cluster_time(later)?;
    let ctx = DecisionContext {
        rows: &DecryptingStateReader { tables: later, cipher },
        index: &cipher,
        cluster: cipher.cluster(),
        // Placeholders, because no decision is committed from this context.
        cluster_revision: Revision::ABSENT,
        keyring_revision: Revision::ABSENT,
        applied: LogIndex(0),
        cluster_time: time,
        clocks: strongroom_model::Clocks::of_one_node(time),
        is_emulated: false,
    };
    let mut reader = JournalReader::unrestricted(&ctx);
    let mut found =
        ListChangesResponse { complete_from_ms: changes::complete_from_ms(&ctx), ..<_>::default() };
    let restored_time = strongroom_state::cluster_time(restored)?;
    each_row(later, RowTable::Journal, |id, _| {
        let is_new = strongroom_state::row(restored, RowTable::Journal.number(), id)?.is_none();
        // A row that counts an hour's changes can be in both states, with different counts.
        if is_new || journal::JournalEntryId::parse(id).is_some_and(|id| id.time > restored_time) {
            let view = reader.view(&RowId::from_slice(id)?)?;
            found
                .changes
                .extend(view.filter(|view| is_new || view.row.counted > 0).map(changes::render));
        }
        Ok(())
    })?;
    Ok(found)
}

/// Reads and decrypts rows from the state of a trial restore, so that its journal of changes can be
/// listed.
struct DecryptingStateReader<'a> {
    /// The replayed state whose encrypted rows are read.
    tables: &'a StateView,
    cipher: RowCipher<'a>,
}

impl RowSource for DecryptingStateReader<'_> {
    fn read(&self, table: RowTable, id: &RowId) -> Result<Option<Arc<DecryptedRow>>, ReadError> {
        let stored = strongroom_state::row(self.tables, table.number(), id.as_bytes())
            .map_err(to_journal_read_error)?;
        stored
            .map(|row| self.cipher.decrypt_row(table, id.as_bytes(), &row).map(Arc::new))
            .transpose()
    }

    fn read_plain_record(&self, name: PlainName) -> Result<Option<(Revision, Vec<u8>)>, ReadError> {
        let record = strongroom_state::read_plain_record(self.tables, name)
            .map_err(to_journal_read_error)?;
        Ok(record.map(|record| (record.revision, record.value)))
    }
}

/// Reports a database error as a failure to read the journal of changes.
fn to_journal_read_error(error: TablesError) -> ReadError {
    ReadError { table: RowTable::Journal, source: Box::new(error) }
}
