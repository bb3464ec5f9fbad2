//! Lists the changes that a later state has and a restored state lacks, from the later state's
//! journal. Reading the journal needs shares.

use strongroom_model::{
    RowId, RowTable,
    journal::{self, JournalReader},
};
use strongroom_node::{
    membership::restore::losses::each_row, replica::changes, secrets::RowCipher,
};
use strongroom_storage::StateView;
use strongroom_wire::v1::ListChangesResponse;

use super::decrypted_state::DecryptedState;

/// Returns the journal entries that `later` has and `restored` lacks. The current values shown are
/// those of `later`.
pub(super) fn list_missing_changes(
    restored: &StateView,
    later: &StateView,
    cipher: RowCipher<'_>,
) -> anyhow::Result<ListChangesResponse> {
    let state = DecryptedState { tables: later, cipher };
    let ctx = state.context()?;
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
