//! Shows the records of deleted keys to callers.
//!
//! A deleted key has no policy and no grants. The caller's own policies decide, with the tags and
//! aliases that the key had. While the key of a deleted material exists, the rights on that key decide.

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::{AuditSequence, KeyId, Revision, UnixMillis};

use super::{find_record, labels::KeyLabels};
use crate::{
    EarlierHistory,
    access::{
        AuthenticatedCaller,
        rights::{AccessRequest, AccessTarget, permit},
    },
    decision::{DecisionReader, ReadOutcome},
    decision_context::DecisionContext,
    rows::{
        DeletedKey, DeletedKeyId, Key, KeyAliases, Row as _,
        read::{DecryptedRow, FoundRow, ReadError, RowSource},
        tables::{RowId, RowTable},
    },
};

/// The record of a deleted key or material, with the aliases and tags that the key had.
#[derive(Clone)]
pub struct DeletedKeyView {
    pub record: FoundRow<DeletedKey>,
    pub labels: KeyLabels,
}

impl DeletedKeyView {
    /// Reads a record without an access check. Returns `None` if there is none, or if its key or
    /// material has come back.
    pub fn read(ctx: &DecisionContext<'_>, id: DeletedKeyId) -> Result<Option<Self>, ReadError> {
        let mut reader = DecisionReader::for_cluster(ctx);
        let Some(record) = find_record(&mut reader, id)? else { return Ok(None) };
        Ok(Some(Self { record, labels: KeyLabels::saved(&mut reader, id)? }))
    }

    /// Checks that the caller may perform the read-only `operation` on the record's key.
    pub fn check_access(
        &self,
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        operation: Operation,
    ) -> ReadOutcome<()> {
        self.permit(ctx, caller, operation.into())
    }

    /// Like [`Self::check_access`], for a request that has values for conditions.
    pub(crate) fn permit(
        &self,
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        request: AccessRequest<'_>,
    ) -> ReadOutcome<()> {
        let mut reader = DecisionReader::for_caller(ctx, caller);
        if let Some(key) = reader.find::<Key>(RowId::key(self.record.key.id))? {
            return Ok(permit(&mut reader, caller, request, AccessTarget::Key(&key))?.map(drop));
        }
        let rows = RowsWithLabels { state: ctx.rows, view: self };
        let ctx = DecisionContext { rows: &rows, ..*ctx };
        let mut reader = DecisionReader::for_caller(&ctx, caller);
        Ok(permit(&mut reader, caller, request, AccessTarget::Key(&self.record.key))?.map(drop))
    }
}

/// The state as if a deleted key still had its aliases and tags, so that the one evaluator of policies
/// finds them.
struct RowsWithLabels<'a> {
    state: &'a dyn RowSource,
    view: &'a DeletedKeyView,
}

impl RowSource for RowsWithLabels<'_> {
    fn read(&self, table: RowTable, id: &RowId) -> Result<Option<Arc<DecryptedRow>>, ReadError> {
        let is_of_key = *id == RowId::key(self.view.record.key.id);
        let labels = &self.view.labels;
        let row = match table {
            RowTable::KeyTags if is_of_key => labels.tags.clone().into_typed(),
            RowTable::KeyAliases if is_of_key => KeyAliases(labels.aliases.clone()).into_typed(),
            _ => return self.state.read(table, id),
        };
        // No decision is committed with this row, so its version does not matter.
        Ok(Some(Arc::new(DecryptedRow::new(Revision(1), [0; 16], row))))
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
}
