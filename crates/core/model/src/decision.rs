//! Decisions: the rows that an operation relied on, the changes that it makes, and its audit
//! events.
//!
//! A decision takes effect when the replicated state admits its transaction
//! ([`crate::transaction`]), or not at all. Its outcome, even a refusal, is not released before
//! that.

use std::{mem, sync::Arc};

use strongroom_base::{
    AuditSequence, BarrierEpoch, ChangeId, KeyId, LogIndex, MaterialId, PrincipalId, Revision,
    UnixMillis, fields::WAIVER_PARAMETER,
};
use strongroom_crypto::KeyMaterial;
use strongroom_store_proto::store::{AuditStep, EpochKind, JournalPart, PlainName};

use crate::{
    access::{
        AuthenticatedCaller,
        principals::{
            PrincipalName, PrincipalReference, find_principal_by_name, look_up_principal,
        },
        rights::{AccessProof, PolicyExplanation},
    },
    decision_context::DecisionContext,
    errors::Refusal,
    events::{EventDraft, facts},
    references::KeyReference,
    rows::{
        Approver, Key, KeyImports, KeyOrigin, Principal, PrincipalKind, Row, TypedRow,
        read::{DecryptedRow, FoundRow, ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// A write or deletion of one row.
pub struct RowChange {
    /// The table of the replicated state in which the row is written or deleted.
    pub table: RowTable,
    /// The id, within its table, of the row that the decision writes or deletes.
    pub id: RowId,
    /// The new contents, or `None` to delete the row.
    pub row: Option<TypedRow>,
}

/// A write of a plain record, which is stored unencrypted.
pub struct PlainChange {
    /// Which of the unencrypted records, such as the seal configuration or the member list, is
    /// written.
    pub name: PlainName,
    /// The record's new contents.
    pub value: Vec<u8>,
    /// The previous contents for the journal to compare against, if they differ from what is
    /// stored.
    pub(crate) earlier: Option<Vec<u8>>,
}

/// The read set, writes and audit events of one operation, ready to be proposed as a transaction.
pub struct Decision {
    /// The applied index that the decision is based on. It is at least that of the decision context
    /// and of every row read. The decision's writes get the next revision.
    pub decided_at: LogIndex,
    /// The rows and plain records that the decision relied on. This includes every one that it
    /// writes.
    pub reads: ReadSet,
    /// The rows to write or delete, each at most once.
    pub writes: Vec<RowChange>,
    /// The plain records to write, each at most once.
    pub plain_writes: Vec<PlainChange>,
    /// The earliest cluster time at which the decision may be admitted.
    pub not_before: Option<UnixMillis>,
    /// The latest cluster time at which the decision may be admitted, such as the expiry of the
    /// caller's token or of a resource that it uses.
    pub not_after: Option<UnixMillis>,
    /// The audit event to record.
    pub event: EventDraft,
    /// Additional audit events: one for each further action in the same transaction.
    pub additional_events: Vec<EventDraft>,
    /// An instruction to archive, prune or give up old audit records.
    pub audit_step: Option<AuditStep>,
    /// Whether the decision gets an audit record. False only for bookkeeping, such as the progress
    /// of a feed or of backups, whose record would have to be delivered in turn, endlessly.
    pub is_recorded: bool,
    /// Whether the decision writes key material. If new material is held, the caller waits until
    /// the backup location has it.
    pub has_new_material: bool,
    /// Whether the decision creates, imports or rotates a key, which needs backups or the decision
    /// to run without them. Material that exists elsewhere needs neither.
    pub needs_backups: bool,
    /// The bucket change that the decision allows an S3 gateway to make, for the journal.
    pub(crate) bucket_change: Option<Box<BucketChange>>,
    /// Keeps other modules from building a decision that has passed no access check.
    _private: ConstructionGuard,
}

impl Decision {
    /// Returns the revision of everything that the decision writes.
    #[must_use]
    pub fn revision(&self) -> Revision {
        Revision::decided_at(self.decided_at)
    }

    /// Returns whether the decision is a refusal that needs no commit once its caller's budget for
    /// refusals is used up.
    #[must_use]
    pub fn is_limited_refusal(&self) -> bool {
        self.event.is_limited
            && self.additional_events.iter().all(|event| event.is_limited)
            && self.writes.is_empty()
            && self.plain_writes.is_empty()
    }

    /// Returns how many of the `record_bytes` of the decision's audit records count against its caller's
    /// budget for refusals. For a batch, that is the share of its limited items.
    #[must_use]
    pub fn limited_bytes(&self, record_bytes: usize) -> usize {
        if self.is_limited_refusal() {
            return record_bytes;
        }
        let items = &self.event.items;
        record_bytes * items.iter().filter(|item| item.is_limited).count() / items.len().max(1)
    }

    /// Marks the decision as having no audit record.
    pub(crate) fn without_audit_record(mut self) -> Self {
        self.is_recorded = false;
        self
    }

    /// Checks the invariants that every decision must meet.
    ///
    /// # Panics
    ///
    /// Panics if the decision writes something that it did not read, or writes it twice. The
    /// replicated state would always refuse such a transaction.
    pub fn assert_invariants(&self) {
        for (position, change) in self.writes.iter().enumerate() {
            let row = (change.table, &change.id);
            assert!(self.reads.has_row(change.table, &change.id), "{row:?} was not read");
            let twice = self.writes[..position].iter().any(|other| (other.table, &other.id) == row);
            assert!(!twice, "{row:?} is written twice");
            let is_right_table =
                change.row.as_ref().is_none_or(|typed| typed.table() == change.table);
            assert!(is_right_table, "{row:?} is written as a row of another table");
        }
        for (position, change) in self.plain_writes.iter().enumerate() {
            assert!(self.reads.has_plain(change.name), "{:?} was not read", change.name);
            let twice = self.plain_writes[..position].iter().any(|other| other.name == change.name);
            assert!(!twice, "{:?} is written twice", change.name);
        }
        assert!(
            self.reads.newest_revision().0 <= self.decided_at.0,
            "decided before what was read"
        );
    }
}

/// A decision, together with the result that the caller gets once the decision is admitted.
#[must_use = "a decision that is not proposed never happened"]
pub struct DecisionOutcome<R> {
    /// The decision to propose.
    pub decision: Decision,
    /// The response or refusal. It must not be released until the decision is admitted.
    pub result: Result<R, Refusal>,
    /// Keeps other modules from building an outcome that has passed no access check.
    _private: ConstructionGuard,
}

/// A private field that keeps other modules from building a decision that has passed no access
/// check.
struct ConstructionGuard;

impl<R> DecisionOutcome<R> {
    /// Adds an event for each further action that the request has performed, under its approval.
    pub(crate) fn with_events(mut self, events: impl IntoIterator<Item = EventDraft>) -> Self {
        let Decision { event: main, additional_events, .. } = &mut self.decision;
        additional_events.extend(events.into_iter().map(|event| event.approved_with(main)));
        self
    }

    /// Transforms a successful result, and keeps the decision.
    pub fn map<T>(self, change: impl FnOnce(R) -> T) -> DecisionOutcome<T> {
        DecisionOutcome {
            decision: self.decision,
            result: self.result.map(change),
            _private: ConstructionGuard,
        }
    }
}

/// The outcome of a step that only reads: a value, a refusal for the caller, or an error reading a
/// row.
pub type ReadOutcome<R> = Result<Result<R, Refusal>, ReadError>;

/// Unwraps the result of a step. On a refusal, returns from the enclosing function with a decision
/// that records the refusal.
macro_rules! or_refuse {
    ($reading:ident, $event:ident, $step:expr) => {
        match $step {
            Ok(value) => value,
            Err(refusal) => return Ok($reading.refuse($event, refusal)),
        }
    };
}

/// Unwraps the result of a step. On a refusal, returns it from the enclosing function as a
/// [`ReadOutcome`].
macro_rules! or_return {
    ($step:expr) => {
        match $step {
            Ok(value) => value,
            Err(refusal) => return Ok(Err(refusal)),
        }
    };
}

pub(crate) use {or_refuse, or_return};

/// The first phase of a decision: reads rows, and collects them in the read set. It ends in a
/// refusal, in a success without writes, or in a `DecisionWriter`.
pub(crate) struct DecisionReader<'a> {
    /// The applied state, the cluster's identity and the time on which the decision is based.
    pub(crate) ctx: &'a DecisionContext<'a>,
    /// The versions of the rows and records read so far. The decision is admitted only if they are
    /// still current.
    reads: ReadSet,
    /// The latest cluster time at which the decision may be admitted, such as the expiry of the
    /// caller's credentials.
    not_after: Option<UnixMillis>,
    /// The alias by which the request named its key, and the key that it resolved to.
    alias: Option<(String, KeyId)>,
    /// Whether the decision has read key material, which a refusal may therefore say something about.
    has_read_secret: bool,
    /// Whether the change needs a second person's approval, and whether it has it.
    approval: ApprovalStatus,
    /// Collects what policies said about each action. `None` unless an explanation is wanted, as in
    /// a simulation.
    pub(crate) explanations: Option<Vec<PolicyExplanation>>,
    /// Draft policies that a simulation treats as if they were in force.
    pub(crate) drafts: crate::access::rights::DraftPolicies,
}

/// The result of checking a change against the second-person rule ([`crate::access::approvals`]).
#[derive(Default)]
pub(crate) enum ApprovalStatus {
    /// The rule has not been checked yet.
    #[default]
    Unchecked,
    /// The change needs no approval.
    NotRequired,
    /// The change was approved. The row changes, which consume the approval, are written together
    /// with it.
    Approved(ChangeId, Approver, Vec<RowChange>),
    /// The change must wait for approval. The row changes, which store it as pending, are written
    /// with the refusal.
    Pending(ChangeId, Vec<RowChange>),
    /// The change needs no approval. The row changes add or remove another pending change, which
    /// does.
    NotRequiredWithWrites(Vec<RowChange>),
    /// The change needs no approval, because these statements give the caller the waiver for it.
    Waived(String),
}

impl<'a> DecisionReader<'a> {
    /// Starts a decision on behalf of a caller. The read set begins with the rows that
    /// authentication read.
    pub(crate) fn for_caller(ctx: &'a DecisionContext<'a>, caller: &AuthenticatedCaller) -> Self {
        let mut reads = caller.reads.clone();
        ctx.add_common_reads(&mut reads);
        let approval = ApprovalStatus::Unchecked;
        Self {
            ctx,
            reads,
            not_after: caller.expires,
            alias: None,
            has_read_secret: false,
            approval,
            explanations: None,
            drafts: <_>::default(),
        }
    }

    /// Starts a decision on behalf of the cluster itself. A temporary reader of this kind also
    /// serves to read rows without adding them to another decision's read set.
    pub(crate) fn for_cluster(ctx: &'a DecisionContext<'a>) -> Self {
        let mut reads = ReadSet::default();
        ctx.add_common_reads(&mut reads);
        let approval = ApprovalStatus::NotRequired;
        Self {
            ctx,
            reads,
            not_after: None,
            alias: None,
            has_read_secret: false,
            approval,
            explanations: None,
            drafts: <_>::default(),
        }
    }

    /// Reads a row, and adds it, or its absence, to the read set.
    pub(crate) fn find<T: Row>(&mut self, id: RowId) -> Result<Option<FoundRow<T>>, ReadError> {
        let found = self.reads.find(self.ctx.rows, id)?;
        self.has_read_secret |= found.is_some() && RowTable::SECRET.contains(&T::TABLE);
        Ok(found)
    }

    /// Returns whether `refusal` is only counted once the caller's budget for refusals is used up. One
    /// that may come from using key material never is, because it answers a guess about a secret.
    pub(crate) fn is_limited(&self, refusal: &Refusal) -> bool {
        refusal.is_denial() || !(self.has_read_secret || refusal.ends_allowed_request())
    }

    /// Declares that no later refusal depends on the key material that was read so far.
    pub(crate) fn forget_secret_reads(&mut self) {
        self.has_read_secret = false;
    }

    /// Returns the user or role with this name, even if it was deleted.
    pub(crate) fn principal_by_name(
        &mut self,
        kind: PrincipalKind,
        name: &PrincipalName,
    ) -> Result<Option<FoundRow<Principal>>, ReadError> {
        find_principal_by_name(&mut self.reads, self.ctx, kind, name)
    }

    /// Returns the user or role that a reference identifies, unless it was deleted.
    pub(crate) fn principal(
        &mut self,
        reference: &PrincipalReference,
    ) -> Result<Option<FoundRow<Principal>>, ReadError> {
        look_up_principal(&mut self.reads, self.ctx, reference)
    }

    /// Returns the holder of a valid token. The decision then relies on the token staying valid.
    pub(crate) fn holder_of_token(
        &mut self,
        token: RowId,
    ) -> Result<Option<PrincipalId>, ReadError> {
        let verified = crate::access::authenticate_token(&mut self.reads, self.ctx, token)?;
        Ok(verified.ok().map(|verified| verified.principal.id))
    }

    /// Returns what has been read so far.
    pub(crate) fn reads(&self) -> &ReadSet {
        &self.reads
    }

    /// Returns the users and roles that have been read so far, including deleted ones.
    pub(crate) fn principals_read(&self) -> impl Iterator<Item = &Principal> {
        self.reads.found_rows()
    }

    /// Resolves a key reference to a key id. For an alias, the alias row is read, and the audit
    /// event will name both the alias and the key.
    pub(crate) fn resolve_key(
        &mut self,
        reference: &KeyReference,
    ) -> Result<Result<KeyId, Refusal>, ReadError> {
        let found = reference.resolve(self.ctx, &mut self.reads)?;
        let alias = reference.alias().zip(found.as_ref().ok());
        self.alias = alias.map(|(alias, key)| (alias.as_str().to_owned(), *key));
        Ok(found)
    }

    /// Resolves a key reference without noting the alias for the audit event. Returns `None` if it
    /// refers to no key.
    pub(crate) fn try_resolve_key(
        &mut self,
        reference: Option<&KeyReference>,
    ) -> Result<Option<KeyId>, ReadError> {
        let found = reference.map(|reference| reference.resolve(self.ctx, &mut self.reads));
        Ok(found.transpose()?.and_then(Result::ok))
    }

    /// Returns the key of the most recently resolved reference, if that reference was an alias.
    pub(crate) fn key_of_alias(&self) -> Option<KeyId> {
        self.alias.as_ref().map(|(_, key)| *key)
    }

    /// Returns the most recently resolved alias with its key, and forgets them, so that the audit
    /// event does not name them as those of the whole request.
    pub(crate) fn take_alias(&mut self) -> Option<(String, KeyId)> {
        self.alias.take()
    }

    /// Returns the id of the key material with which a key encrypts.
    pub(crate) fn current_material_id(
        &mut self,
        key: &Key,
    ) -> Result<Option<MaterialId>, ReadError> {
        current_material_id(&mut self.reads, self.ctx, key)
    }

    /// Reads a row that another row refers to. A missing row is an error.
    pub(crate) fn must_find<T: Row>(&mut self, id: RowId) -> Result<FoundRow<T>, ReadError> {
        self.find(id)?.ok_or_else(|| ReadError::dangling(T::TABLE))
    }

    /// Reads a row of any table, and returns an owned copy. Returns `None` if the row doesn't exist
    /// or was already read.
    pub(crate) fn copy_row(
        &mut self,
        table: RowTable,
        id: RowId,
    ) -> Result<Option<TypedRow>, ReadError> {
        if self.reads.has_row(table, &id) {
            return Ok(None);
        }
        let decrypted = self.reads.read_untyped(self.ctx.rows, table, id)?;
        let copy =
            |decrypted: Arc<DecryptedRow>| TypedRow::decode(table, decrypted.row.encode().expose());
        decrypted.map(copy).transpose().map_err(|error| ReadError::undecodable(table, error))
    }

    /// Limits the decision's admission to cluster times up to `end`. An earlier limit stays in
    /// force.
    pub(crate) fn valid_until(&mut self, end: UnixMillis) {
        self.not_after = Some(self.not_after.map_or(end, |earlier| earlier.min(end)));
    }

    /// Makes the decision depend on a row being absent, without reading it. Typically used for a
    /// fresh random id.
    pub(crate) fn expect_absent(&mut self, table: RowTable, id: RowId) {
        self.reads.expect_absent(table, id);
    }

    /// Makes the decision depend on a plain record having this revision.
    pub(crate) fn expect_plain(&mut self, name: PlainName, revision: Revision) {
        self.reads.expect_plain(name, revision);
    }

    /// Makes the decision depend on nothing being encrypted under this epoch.
    pub(crate) fn expect_epoch_unused(&mut self, kind: EpochKind, epoch: BarrierEpoch) {
        self.reads.expect_epoch_unused(kind, epoch);
    }

    /// Makes the decision depend on the key not being used after the audit record `last`, or never
    /// if that is `None`.
    pub(crate) fn expect_last_use(&mut self, key: KeyId, last: Option<AuditSequence>) {
        self.reads.expect_last_use(key, last);
    }

    /// Returns the revision that the decision's writes would get if reading ended now.
    pub(crate) fn revision(&self) -> Revision {
        Revision::decided_at(decided_at(&self.reads, self.ctx.applied))
    }

    /// Sets the result of checking the change against the second-person rule.
    pub(crate) fn set_approval(&mut self, approval: ApprovalStatus) {
        self.approval = approval;
    }

    /// Lets the decision succeed while the pending change is still stored for later approval.
    /// Returns that change's id, or `None` if it could not be added to the list.
    pub(crate) fn defer_approval(&mut self) -> Option<ChangeId> {
        let ApprovalStatus::Pending(id, writes) =
            mem::replace(&mut self.approval, ApprovalStatus::NotRequired)
        else {
            return None;
        };
        self.approval = ApprovalStatus::NotRequiredWithWrites(writes);
        Some(id)
    }

    /// Ends the reading phase, and returns the writer. From here on, the revision of all writes is
    /// fixed.
    pub(crate) fn finish_reading(self, proof: AccessProof) -> DecisionWriter {
        self.into_writer(Some(proof))
    }

    /// Converts the reader into a writer. `proof` is `None` only for a refusal.
    fn into_writer(self, proof: Option<AccessProof>) -> DecisionWriter {
        let Self { ctx, reads, not_after, approval, .. } = self;
        let mut writer = DecisionWriter::begin(proof, reads, ctx.applied, not_after);
        (writer.is_approval_checked, writer.approved) = match approval {
            ApprovalStatus::Unchecked | ApprovalStatus::Pending(..) => (false, None),
            ApprovalStatus::NotRequired => (true, None),
            ApprovalStatus::Waived(statements) => {
                writer.waived_by = Some(statements);
                (true, None)
            }
            ApprovalStatus::NotRequiredWithWrites(writes) => {
                writer.writes = writes;
                (true, None)
            }
            ApprovalStatus::Approved(id, approver, writes) => {
                writer.writes = writes;
                (true, Some((id, approver)))
            }
        };
        writer
    }

    /// Finishes the decision as a refusal, which its audit event records.
    pub(crate) fn refuse<R>(mut self, event: EventDraft, refusal: Refusal) -> DecisionOutcome<R> {
        let mut event = self.add_alias_to_event(event).refused(&refusal);
        event.is_limited = self.is_limited(&refusal);
        let mut writes = Vec::new();
        if let ApprovalStatus::Pending(id, rows) =
            mem::replace(&mut self.approval, ApprovalStatus::NotRequired)
        {
            event = event.fact(facts::change(id));
            writes = rows;
        }
        let mut writer = self.into_writer(None);
        writer.writes = writes;
        DecisionOutcome {
            decision: writer.finish(event),
            result: Err(refusal),
            _private: ConstructionGuard,
        }
    }

    /// Finishes the decision as a success that writes no rows.
    pub(crate) fn allow<R>(
        self,
        proof: AccessProof,
        event: EventDraft,
        result: R,
    ) -> DecisionOutcome<R> {
        let event = self.add_alias_to_event(event);
        self.finish_reading(proof).allow(event, result)
    }

    /// Adds the alias by which the request named its key, if any, to the audit event.
    fn add_alias_to_event(&self, event: EventDraft) -> EventDraft {
        match &self.alias {
            Some((alias, key)) => event.through_alias(alias, *key),
            None => event,
        }
    }
}

/// The second phase of a decision: collects its writes. It can be created only with an
/// `AccessProof`, except to record a refusal.
pub(crate) struct DecisionWriter {
    /// The proof of the access check. `None` only while a refusal is recorded.
    proof: Option<AccessProof>,
    /// The applied log index that the decision is based on, which determines the revision of its
    /// writes.
    decided_at: LogIndex,
    /// The versions of the rows and records that the decision relied on. It is admitted only if
    /// they are still current.
    reads: ReadSet,
    /// The latest cluster time at which the decision may be admitted, if there is a limit.
    not_after: Option<UnixMillis>,
    /// The row writes and deletions that the decision has collected so far.
    writes: Vec<RowChange>,
    /// The writes of unencrypted records that the decision has collected so far.
    plain_writes: Vec<PlainChange>,
    /// Whether the change was checked against the second-person rule.
    is_approval_checked: bool,
    /// The pending change whose approval this decision consumes, and who approved it, for the audit
    /// event.
    approved: Option<(ChangeId, Approver)>,
    /// The statements that waive the second person for this change, for the audit event.
    waived_by: Option<String>,
}

impl DecisionWriter {
    /// Creates a writer directly from a read set, for a decision that reads no rows.
    pub(crate) fn new(proof: AccessProof, reads: ReadSet, applied: LogIndex) -> Self {
        Self::begin(Some(proof), reads, applied, None)
    }

    /// Creates a writer without any writes, and fixes the applied index that the decision is based
    /// on.
    fn begin(
        proof: Option<AccessProof>,
        reads: ReadSet,
        applied: LogIndex,
        not_after: Option<UnixMillis>,
    ) -> Self {
        let decided_at = decided_at(&reads, applied);
        let (writes, plain_writes) = (Vec::new(), Vec::new());
        Self {
            proof,
            decided_at,
            reads,
            not_after,
            writes,
            plain_writes,
            is_approval_checked: true,
            approved: None,
            waived_by: None,
        }
    }

    /// Returns the applied index that the decision is based on.
    pub(crate) fn decided_at(&self) -> LogIndex {
        self.decided_at
    }

    /// Returns the revision of everything that the decision writes.
    pub(crate) fn revision(&self) -> Revision {
        Revision::decided_at(self.decided_at)
    }

    /// Adds the write of a row to the decision. The row, or its absence, must be in the read set.
    pub(crate) fn put<T: Row>(&mut self, id: RowId, row: T) {
        self.put_typed(id, row.into_typed());
    }

    /// Writes a row whose table is known only at run time.
    pub(crate) fn put_typed(&mut self, id: RowId, row: TypedRow) {
        self.writes.push(RowChange { table: row.table(), id, row: Some(row) });
    }

    /// Adds the deletion of a row to the decision. The row must be in the read set.
    pub(crate) fn delete(&mut self, table: RowTable, id: RowId) {
        self.writes.push(RowChange { table, id, row: None });
    }

    /// Returns whether the decision already writes or deletes this row.
    pub(crate) fn writes_row(&self, table: RowTable, id: &RowId) -> bool {
        self.writes.iter().any(|change| change.table == table && change.id == *id)
    }

    /// Adds the write of a plain (unencrypted) record to the decision. The record must be in the
    /// read set.
    pub(crate) fn put_plain(&mut self, name: PlainName, value: Vec<u8>) {
        self.plain_writes.push(PlainChange { name, value, earlier: None });
    }

    /// Writes a plain record, and supplies its previous contents for the journal, because they may
    /// not be stored.
    pub(crate) fn replace_plain(&mut self, name: PlainName, earlier: Vec<u8>, value: Vec<u8>) {
        self.plain_writes.push(PlainChange { name, value, earlier: Some(earlier) });
    }

    /// Builds the decision, with `event` as its audit event.
    ///
    /// # Panics
    ///
    /// Panics if the access check was for another operation, or if the operation can need approval
    /// and makes changes, but the second-person rule was never checked.
    pub(crate) fn finish(self, event: EventDraft) -> Decision {
        assert!(
            self.proof.is_none_or(|proof| proof.covers(&event)),
            "{:?} does not cover {:?}",
            self.proof,
            event.operation()
        );
        let event = match &self.waived_by {
            Some(statements) => event.parameter(WAIVER_PARAMETER, statements),
            None => event,
        };
        let event = match self.target_name(&event) {
            Some(name) => event.parameter("target", &name),
            None => event,
        };
        let Self {
            decided_at,
            reads,
            not_after,
            writes,
            plain_writes,
            is_approval_checked,
            approved,
            ..
        } = self;
        let changes = !writes.is_empty() || !plain_writes.is_empty();
        let operation = event.operation();
        assert!(
            is_approval_checked || !changes || !operation.can_need_approval(),
            "{operation:?} was not asked"
        );
        let event = match approved {
            Some((id, by)) => event
                .fact(facts::change(id))
                .fact(facts::approver(by.person))
                .parameter("approved_by", &by.arn),
            None => event,
        };
        let has_new_material = writes
            .iter()
            .any(|change| change.row.is_some() && RowTable::HELD.contains(&change.table));
        let decision = Decision {
            has_new_material,
            needs_backups: has_new_material,
            decided_at,
            reads,
            writes,
            plain_writes,
            not_before: None,
            not_after,
            event,
            additional_events: Vec::new(),
            audit_step: None,
            is_recorded: true,
            bucket_change: None,
            _private: ConstructionGuard,
        };
        decision.assert_invariants();
        decision
    }

    /// Returns `user/NAME` or `role/NAME` for the principal that an event is about, because the
    /// request may have given only an id.
    fn target_name(&self, event: &EventDraft) -> Option<String> {
        let row = RowId::principal(event.target_principal()?);
        let written = self
            .writes
            .iter()
            .filter(|change| change.id == row)
            .filter_map(|change| change.row.as_ref());
        let principal = written
            .chain(self.reads.found_row(RowTable::Principals, &row))
            .find_map(Principal::from_typed)?;
        let kind = if principal.kind == PrincipalKind::Role { "role" } else { "user" };
        Some(format!("{kind}/{}", principal.name))
    }

    /// Finishes the decision as a success with this result.
    pub(crate) fn allow<R>(self, event: EventDraft, result: R) -> DecisionOutcome<R> {
        DecisionOutcome {
            decision: self.finish(event),
            result: Ok(result),
            _private: ConstructionGuard,
        }
    }
}

/// Returns the applied index that a decision is based on. A row with revision r was applied at
/// index r or later, so the node that read it has applied r.
fn decided_at(reads: &ReadSet, applied: LogIndex) -> LogIndex {
    applied.max(LogIndex(reads.newest_revision().0))
}

/// Returns the id of the key material with which a key encrypts, or `None` if the key never had
/// any. The id of imported material is kept even after the material is deleted.
pub(crate) fn current_material_id(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    key: &Key,
) -> Result<Option<MaterialId>, ReadError> {
    if key.origin == KeyOrigin::External {
        let imports = reads.find::<KeyImports>(ctx.rows, RowId::key(key.id))?;
        return Ok(imports.and_then(|imports| Some(imports.material(key.current_version)?.id)));
    }
    let row = RowId::material(key.id, key.current_version);
    let material = reads.find::<KeyMaterial>(ctx.rows, row)?;
    material.map(|found| Some(found.id())).ok_or(ReadError::dangling(RowTable::KeyMaterials))
}

/// A change to a bucket that an S3 gateway will make in its own object store. The cluster journals
/// it, but never learns the outcome.
pub(crate) struct BucketChange {
    /// The S3 client who signed the request. The journal names this client, not the gateway, as the
    /// author.
    pub(crate) signer: AuthenticatedCaller,
    /// The bucket's changed properties, as the journal of changes stores them.
    pub(crate) journal_part: JournalPart,
}
