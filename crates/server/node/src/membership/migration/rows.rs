//! Scans the rows of a node or of a restored backup for the migration.

use anyhow::Context as _;
use strongroom_model::{
    ClusterInfo, NameIndex, ReadError, Row, RowId,
    migration::{HeldChanges, RowScanner},
};
use strongroom_state::TablesReader;
use strongroom_storage::StateView;
use strongroom_wire::v1;

use crate::{core::NodeCore, membership::restore::losses::each_row, secrets::RowCipher};

/// The most changes that a message lists, which keeps it well within the limit of a response.
const LISTED_CHANGES_MAX: usize = 4000;

/// The tables of a state, with the keys that decrypt their rows.
pub struct StateRows<'a, R> {
    pub tables: &'a R,
    pub cipher: RowCipher<'a>,
}

impl<R: TablesReader> RowScanner for StateRows<'_, R> {
    fn cluster(&self) -> &ClusterInfo {
        self.cipher.cluster()
    }

    fn index(&self) -> &dyn NameIndex {
        &self.cipher
    }

    fn scan<T: Row>(&self, mut visit: impl FnMut(RowId, &T)) -> Result<(), ReadError> {
        let scanned = each_row(self.tables, T::TABLE, |id, stored| {
            let row = self.cipher.decrypt_row(T::TABLE, id, stored)?.row;
            visit(RowId::from_slice(id)?, T::from_typed(&row).context("a row has another type")?);
            Ok(())
        });
        scanned.map_err(|error| ReadError { table: T::TABLE, source: error.into() })
    }
}

/// Runs `read` on this node's applied state, on a thread that may block.
pub(super) async fn scan<T: Send + 'static>(
    core: &NodeCore,
    read: impl FnOnce(&StateRows<'_, StateView>) -> Result<T, ReadError> + Send + 'static,
) -> anyhow::Result<T> {
    let secrets = core.lifecycle.secrets().context("the node is sealed")?;
    let state = core.replica.state.clone();
    let scanned = tokio::task::spawn_blocking(move || {
        read(&StateRows { tables: &state.latest(), cipher: secrets.row_cipher() })
    });
    Ok(scanned.await??)
}

/// Converts the list of held changes to its gRPC message.
#[must_use]
pub fn to_message(held: &HeldChanges) -> v1::ListHeldChangesResponse {
    let changes = held.changes.iter().take(LISTED_CHANGES_MAX).map(|change| v1::HeldChange {
        subject: change.subject.clone(),
        effect: change.effect.clone(),
    });
    v1::ListHeldChangesResponse {
        changes: changes.collect(),
        omitted: held.changes.len().saturating_sub(LISTED_CHANGES_MAX) as u64,
        code: if held.changes.is_empty() { String::new() } else { held.code() },
    }
}
