//! Applies one committed Raft log entry to the state.
//!
//! Applying is deterministic and total: the same entries produce the same tables everywhere, and
//! any bytes produce an outcome. The caller must make an entry's changes durable atomically,
//! together with its own record of having applied the entry.

use prost::{Message, bytes::Bytes};
use strongroom_base::{AuditSequence, BootId, LogIndex, NodeId, Revision, UnixMillis, limits};
use strongroom_store_proto::{
    COMMAND_FORMAT,
    store::{Batch, Command, Transaction, command::Body},
};

use crate::{
    AppliedEffects, BatchId, BatchOutcome, BatchRefusal, CommandOutcome, RefusalCause, StateTable,
    Tables, TablesError, TransactionVerdict,
    append::AuditAppender,
    deduplication::{self, AppliedBatchRecord, DeduplicationLane, DeduplicationStatus},
    epochs::EpochCounts,
    guards::BatchGuards,
    layout::META_CLUSTER_TIME,
    new_material,
    provenance::ProposerPolicy,
    prune, read,
    rows::{self, WriteInstaller},
    state_hash, transaction,
};

/// The length of a batch's signature.
const SIGNATURE_BYTES: usize = 64;

/// The newest cluster version whose effects this program knows.
pub const CLUSTER_VERSION_MAX: u32 = 25;

/// Applies the command of the committed Raft log entry at `index`, provided that `proposers`
/// accepts its origin.
///
/// Cluster time advances to the command's timestamp if that is later. A batch's transactions are
/// then applied in order, each atomically, unless the batch is a retry of an applied one, is too
/// old, or exceeds a limit.
///
/// # Errors
///
/// After a [`TablesError`], the caller must discard all of the entry's changes and stop the node.
/// An entry that raises the cluster to a version that this program doesn't know fails with
/// [`TablesError::ProgramTooOld`].
pub fn apply(
    tables: &mut impl Tables,
    proposers: &ProposerPolicy,
    index: LogIndex,
    command: &[u8],
) -> Result<AppliedEffects, TablesError> {
    let cluster_time = read::cluster_time(tables)?;
    let Ok(decoded) = Command::decode(command) else {
        return refuse_command(tables, cluster_time, RefusalCause::Undecodable, None);
    };
    if decoded.format != COMMAND_FORMAT {
        return refuse_command(tables, cluster_time, RefusalCause::UnknownCommand, None);
    }
    if decoded.encoded_len() != command.len() {
        return refuse_command(tables, cluster_time, RefusalCause::Undecodable, None);
    }
    if decoded.stamp_ms > UnixMillis::MAX.0
        || !matches!(decoded.signature.len(), 0 | SIGNATURE_BYTES)
    {
        return refuse_command(tables, cluster_time, RefusalCause::Malformed, None);
    }
    let command_time = UnixMillis(decoded.stamp_ms);
    let cluster_time = if command_time > cluster_time {
        tables.put(StateTable::Meta, META_CLUSTER_TIME, &command_time.0.to_be_bytes())?;
        command_time
    } else {
        cluster_time
    };
    match decoded.body {
        None => refuse_command(tables, cluster_time, RefusalCause::UnknownCommand, None),
        Some(Body::HashPoint(point)) => {
            let hash = state_hash(tables)?;
            let (node_id, nonce) = (point.node_id, point.nonce);
            outcome_without_effects(
                tables,
                cluster_time,
                CommandOutcome::HashPoint { node_id, nonce, hash },
            )
        }
        Some(Body::Batch(bytes)) => {
            if bytes.len() > limits::BATCH_BYTES_MAX {
                return refuse_command(tables, cluster_time, RefusalCause::Malformed, None);
            }
            let bytes = Bytes::from(bytes);
            if decoded.signature.is_empty() {
                return apply_batch(
                    tables,
                    proposers,
                    index,
                    cluster_time,
                    DeduplicationLane::Unsigned,
                    &bytes,
                );
            }
            if !proposers.accepts_signed(tables, &bytes, &decoded.signature)? {
                return refuse_command(tables, cluster_time, RefusalCause::Unproven, None);
            }
            let applied = apply_batch(
                tables,
                proposers,
                index,
                cluster_time,
                DeduplicationLane::Signed,
                &bytes,
            )?;
            Ok(AppliedEffects { is_signed: true, ..applied })
        }
    }
}

/// Builds the result of a Raft log entry that changed nothing but cluster time.
fn outcome_without_effects(
    tables: &impl Tables,
    cluster_time: UnixMillis,
    outcome: CommandOutcome,
) -> Result<AppliedEffects, TablesError> {
    Ok(AppliedEffects {
        cluster_time,
        outcome,
        is_signed: false,
        rows_changed: Vec::new(),
        plain_changed: Vec::new(),
        first_sequence: AuditSequence(read::audit_size(tables)?),
        record_count: 0,
    })
}

/// Builds the result of a Raft log entry whose command is refused as a whole, and so changes
/// nothing but cluster time.
fn refuse_command(
    tables: &impl Tables,
    cluster_time: UnixMillis,
    cause: RefusalCause,
    batch: Option<BatchId>,
) -> Result<AppliedEffects, TablesError> {
    outcome_without_effects(
        tables,
        cluster_time,
        CommandOutcome::Refused(BatchRefusal { cause, batch }),
    )
}

/// Decodes a batch of transactions from a Raft log entry, and applies each in turn. A retry of an
/// applied batch only gets its earlier outcome.
fn apply_batch(
    tables: &mut impl Tables,
    proposers: &ProposerPolicy,
    log_index: LogIndex,
    cluster_time: UnixMillis,
    lane: DeduplicationLane,
    bytes: &Bytes,
) -> Result<AppliedEffects, TablesError> {
    // Decode from `Bytes`, because from a slice the library would copy each leaf and body twice.
    let batch = match Batch::decode(bytes.clone()) {
        Ok(batch) if is_fully_decoded(&batch, lane, bytes) => batch,
        _ => return refuse_command(tables, cluster_time, RefusalCause::Undecodable, None),
    };
    let id = BatchId {
        node_id: batch.node_id,
        boot: BootId { count: batch.boot_count, nonce: batch.boot_nonce },
        sequence: batch.sequence,
    };
    if NodeId::new(batch.node_id).is_err() {
        return refuse_command(tables, cluster_time, RefusalCause::Malformed, None);
    }
    if !is_batch_well_formed(&batch) {
        return refuse_command(tables, cluster_time, RefusalCause::Malformed, Some(id));
    }
    let newest = match deduplication::look_up_batch(tables, lane, &id)? {
        DeduplicationStatus::New { newest } => newest,
        DeduplicationStatus::Duplicate(applied_batch) => {
            return outcome_without_effects(
                tables,
                cluster_time,
                CommandOutcome::Batch(batch_outcome(&id, applied_batch, true)),
            );
        }
        DeduplicationStatus::Refused(cause) => {
            return refuse_command(tables, cluster_time, cause, Some(id));
        }
    };
    if lane == DeduplicationLane::Unsigned && !proposers.accepts_unsigned(tables, &batch)? {
        return refuse_command(tables, cluster_time, RefusalCause::Unproven, Some(id));
    }

    // Announce the guarded rows, because each is read once to check it, and again if it is written.
    let guards = BatchGuards::new(&batch.guards);
    tables.prefetch(StateTable::Rows, guards.row_keys())?;
    let mut applier = BatchApplier {
        log_index,
        cluster_time,
        guards,
        epochs: EpochCounts::default(),
        write_installer: WriteInstaller::default(),
        audit_appender: AuditAppender::load(tables, cluster_time)?,
    };
    let mut verdicts = Vec::with_capacity(batch.transactions.len());
    for transaction in &batch.transactions {
        verdicts.push(applier.apply(tables, transaction)?);
    }
    let (first_sequence, record_count) =
        (applier.audit_appender.first_sequence(), applier.audit_appender.record_count());
    let applied_batch = AppliedBatchRecord { log_index, first_sequence, verdicts };
    deduplication::remember_applied_batch(tables, lane, &id, newest, &applied_batch)?;
    let WriteInstaller { rows: rows_changed, plain: plain_changed, .. } = applier.store(tables)?;
    let outcome = CommandOutcome::Batch(batch_outcome(&id, applied_batch, false));
    let is_signed = false;
    Ok(AppliedEffects {
        cluster_time,
        outcome,
        is_signed,
        rows_changed,
        plain_changed,
        first_sequence,
        record_count,
    })
}

/// Whether `batch` accounts for all of `bytes`. A later program may know more fields, and must not
/// act on them in a batch that this program applies.
///
/// A non-canonical encoding could be shorter, and so hide an unknown field in the same length.
/// Unsealed members write the canonical encoding, so only unsigned batches are compared byte by
/// byte.
fn is_fully_decoded(batch: &Batch, lane: DeduplicationLane, bytes: &[u8]) -> bool {
    batch.encoded_len() == bytes.len()
        && (lane == DeduplicationLane::Signed || batch.encode_to_vec() == bytes)
}

/// Whether a batch has a boot count and a sequence number, and is within the limits on guards and
/// transactions.
fn is_batch_well_formed(batch: &Batch) -> bool {
    batch.boot_count != 0
        && batch.sequence != 0
        && batch.guards.len() <= limits::BATCH_GUARDS_MAX
        && batch.transactions.len() <= limits::BATCH_TRANSACTIONS_MAX
}

/// Builds the outcome that is reported to a batch's proposer, from what the deduplication window
/// remembers about the batch.
fn batch_outcome(
    id: &BatchId,
    applied_batch: AppliedBatchRecord,
    is_duplicate: bool,
) -> BatchOutcome {
    BatchOutcome {
        node_id: id.node_id,
        boot: id.boot,
        sequence: id.sequence,
        log_index: applied_batch.log_index,
        is_duplicate,
        verdicts: applied_batch.verdicts,
        first_sequence: applied_batch.first_sequence,
    }
}

/// The working state while one batch of transactions is applied.
struct BatchApplier<'a> {
    /// The index of the Raft log entry that contains the batch.
    log_index: LogIndex,
    /// Cluster time at this Raft log entry, against which the time limits of its transactions are
    /// checked.
    cluster_time: UnixMillis,
    /// The conditions on the state under which the batch's transactions are admitted.
    guards: BatchGuards<'a>,
    /// How many rows and audit bodies are encrypted under each epoch of the keyring.
    epochs: EpochCounts,
    /// Installs the writes of admitted transactions, and lists the rows and plain records that
    /// changed.
    write_installer: WriteInstaller,
    /// Appends the audit records of admitted transactions to the audit log.
    audit_appender: AuditAppender,
}

impl<'a> BatchApplier<'a> {
    /// Applies one transaction if it is well formed, is within its time limits, and its guards
    /// hold.
    fn apply(
        &mut self,
        tables: &mut impl Tables,
        transaction: &'a Transaction,
    ) -> Result<TransactionVerdict, TablesError> {
        let Some(checked) = transaction::validate(transaction, &self.guards, self.log_index) else {
            return Ok(TransactionVerdict::Malformed);
        };
        if self.cluster_time.0 < transaction.not_before_ms {
            return Ok(TransactionVerdict::TooEarly);
        }
        if transaction.not_after_ms != 0 && self.cluster_time.0 > transaction.not_after_ms {
            return Ok(TransactionVerdict::TooLate);
        }
        if !self.guards.all_hold(tables, &self.epochs, self.audit_appender.uses(), checked.reads)? {
            return Ok(TransactionVerdict::Superseded);
        }
        for change in &checked.changes {
            if !rows::advances_version(tables, change, checked.decided_at)? {
                return Ok(TransactionVerdict::Superseded);
            }
        }
        if let Some(cluster) = checked.cluster_version.filter(|it| *it > CLUSTER_VERSION_MAX) {
            return Err(TablesError::ProgramTooOld { cluster, known: CLUSTER_VERSION_MAX });
        }
        if let Some(step) = &transaction.audit_step
            && !prune::apply_audit_step(tables, &mut self.epochs, step)?
        {
            return Ok(TransactionVerdict::Superseded);
        }
        new_material::update_journal(tables, &checked.changes, self.log_index, self.cluster_time)?;
        let revision = Revision::decided_at(checked.decided_at);
        for change in &checked.changes {
            self.write_installer.install(
                tables,
                &mut self.epochs,
                change,
                revision,
                self.log_index,
            )?;
            self.guards.invalidate(&change.target);
        }
        for record in &checked.records {
            self.audit_appender.append(tables, &mut self.epochs, record)?;
        }
        Ok(TransactionVerdict::Admitted)
    }

    /// Writes the epoch counts, the state hash's accumulator and the end of the audit log after the
    /// last transaction. Returns what changed.
    fn store(self, tables: &mut impl Tables) -> Result<WriteInstaller, TablesError> {
        self.epochs.store(tables)?;
        self.write_installer.store(tables)?;
        self.audit_appender.store(tables)?;
        Ok(self.write_installer)
    }
}
