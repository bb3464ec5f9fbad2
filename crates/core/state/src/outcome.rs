//! The results of applying a command: verdicts, refusals, and their encoding.
//!
//! An encoded outcome is the content of the Raft layer's response to the proposing node. Integers
//! are big endian:
//!
//! | bytes | batch | hash point | refused |
//! |---|---|---|---|
//! | 1 | format, 1 | format, 1 | format, 1 |
//! | 1 | kind, 1 | kind, 2 | kind, 3 |
//! | 8 | node | node | node; 0 if node, boot and sequence are unknown |
//! | 8 | boot count | nonce | boot count |
//! | 8 | boot nonce | state hash (32) | boot nonce |
//! | 8 | sequence | | sequence |
//! | 8 | log index | | cause (1) |
//! | 1 | repeated, 0 or 1 | | |
//! | 8 | first audit sequence | | |
//! | rest | verdicts, one byte each | | |
//!
//! Each outcome has exactly one encoding. Decoding refuses any bytes that no entry could have
//! produced, regardless of their sender.

use std::fmt;

use data_encoding::HEXLOWER;
use strongroom_base::{AuditSequence, BootId, LogIndex, NodeId, UnixMillis, limits};

/// The format byte of an encoded outcome.
const OUTCOME_FORMAT: u8 = 1;

/// Whether one guarded transaction was admitted, and if not, why.
///
/// The numbers are a stored format: they appear in the deduplication window and in responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum TransactionVerdict {
    /// The transaction was applied in full.
    Admitted = 1,
    /// The read set is no longer current, so the transaction had no effect. The request must be
    /// decided again on a state at or after this entry's index.
    Superseded = 2,
    /// The transaction is malformed. It had no effect, and never will.
    Malformed = 3,
    /// Cluster time is before the transaction's `not_before`, so it had no effect.
    TooEarly = 4,
    /// Cluster time is after the transaction's `not_after`, so it had no effect.
    TooLate = 5,
}

impl TransactionVerdict {
    /// Returns the verdict that is stored as `number` in a batch's outcome, or `None` if it is
    /// unknown.
    #[must_use]
    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Admitted),
            2 => Some(Self::Superseded),
            3 => Some(Self::Malformed),
            4 => Some(Self::TooEarly),
            5 => Some(Self::TooLate),
            _ => None,
        }
    }

    /// Returns the byte under which the verdict is stored in a batch's outcome and in the
    /// deduplication window.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8
    }
}

/// Identifies a batch by its proposing node, that node's boot, and a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BatchId {
    /// The id of the proposing node.
    pub node_id: u64,
    /// The boot (the run of the node's process) that proposed the batch.
    pub boot: BootId,
    /// Counts the batches of that boot, from 1.
    pub sequence: u64,
}

impl BatchId {
    /// The placeholder in an encoded refusal for a batch that could not be identified.
    const UNKNOWN: Self = Self { node_id: 0, boot: BootId { count: 0, nonce: 0 }, sequence: 0 };

    /// Whether `node_id` is a valid node id.
    fn has_valid_node_id(&self) -> bool {
        NodeId::new(self.node_id).is_ok()
    }
}

/// Why a whole command was refused. The numbers are a stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum RefusalCause {
    /// The bytes are not a protobuf encoding of a command, or contain unknown fields.
    Undecodable = 1,
    /// A format or kind of command that this cluster version doesn't know.
    UnknownCommand = 2,
    /// The batch as a whole, or its timestamp, breaks a limit or a rule.
    Malformed = 3,
    /// The batch is older than the deduplication window, so it is no longer known whether it was
    /// applied.
    BelowWindow = 4,
    /// The batch comes from an earlier boot of its node than one already seen, or from a boot with
    /// the same count but another nonce.
    OlderBoot = 5,
    /// The batch needs the signature of an unsealed member, and has no valid one.
    Unproven = 6,
}

impl RefusalCause {
    /// Returns the cause for refusing a whole Raft command that is stored as `number`, or `None` if
    /// it is unknown.
    const fn from_number(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Undecodable),
            2 => Some(Self::UnknownCommand),
            3 => Some(Self::Malformed),
            4 => Some(Self::BelowWindow),
            5 => Some(Self::OlderBoot),
            6 => Some(Self::Unproven),
            _ => None,
        }
    }
}

/// The outcome of a command that was refused as a whole. It had no effect, except on cluster time
/// if its timestamp could be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchRefusal {
    /// Why the state machine refused the whole command.
    pub cause: RefusalCause,
    /// The batch's id, if decoding got that far and its node id is valid.
    pub batch: Option<BatchId>,
}

/// The results of a batch that was not refused as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchOutcome {
    /// The id of the proposing node.
    pub node_id: u64,
    /// The boot of the proposing node.
    pub boot: BootId,
    /// The batch's sequence number within that boot.
    pub sequence: u64,
    /// The index of the Raft log entry that first applied the batch.
    pub log_index: LogIndex,
    /// Whether this entry was a retry of an applied batch, and therefore had no effect.
    pub is_duplicate: bool,
    /// The verdict of each transaction, in order.
    pub verdicts: Vec<TransactionVerdict>,
    /// The sequence number of the batch's first admitted audit record. The others follow without
    /// gaps. If no record was admitted, this is the next unused number.
    pub first_sequence: AuditSequence,
}

/// The result of applying one command from the Raft log, as reported to its proposer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandOutcome {
    /// A batch was applied, or is a retry of one that was.
    Batch(BatchOutcome),
    /// A hash point: a command that makes every node compute its state hash at the same index.
    HashPoint {
        /// The id of the node that requested the hash point.
        node_id: u64,
        /// A random value chosen by that node.
        nonce: u64,
        /// The state hash immediately after the entry.
        hash: StateHash,
    },
    /// The command was refused as a whole.
    Refused(BatchRefusal),
}

/// The effects of applying one Raft log entry: its outcome, the rows that it changed, and the audit
/// records that it appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedEffects {
    /// Cluster time after the entry.
    pub cluster_time: UnixMillis,
    /// The result of the Raft log entry's command, as it is reported to its proposer.
    pub outcome: CommandOutcome,
    /// Whether an unsealed member signed the batch, so that the outcome belongs to that member and
    /// not to an impostor.
    pub is_signed: bool,
    /// The rows that the entry wrote or deleted, in order. A row may occur twice.
    pub rows_changed: Vec<RowKey>,
    /// The plain records that the entry wrote, in order.
    pub plain_changed: Vec<strongroom_store_proto::store::PlainName>,
    /// The sequence number of the entry's first audit record, or of the next record if it appended
    /// none.
    pub first_sequence: AuditSequence,
    /// The number of audit records that the entry appended.
    pub record_count: u64,
}

/// Identifies a row by its table number and its id.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RowKey {
    /// The number of the row's table, from 1.
    pub table: u8,
    /// The row's opaque id.
    pub row_id: Vec<u8>,
}

impl fmt::Debug for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "row {}/", self.table)?;
        HEXLOWER.encode_write(&self.row_id, f)
    }
}

/// The hash of the whole replicated state. It is the same on every node at the same applied index.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct StateHash(pub [u8; 32]);

impl fmt::Display for StateHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

impl fmt::Debug for StateHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The error for bytes that are not an encoded outcome in a format that this program knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the outcome has an unknown format")]
pub struct MalformedOutcome;

impl CommandOutcome {
    /// Encodes the outcome for the response to the proposer. The layout is in the module's
    /// documentation.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(64);
        match self {
            Self::Batch(batch) => {
                bytes.extend([OUTCOME_FORMAT, 1]);
                for number in [batch.node_id, batch.boot.count, batch.boot.nonce, batch.sequence] {
                    bytes.extend(number.to_be_bytes());
                }
                bytes.extend(batch.log_index.0.to_be_bytes());
                bytes.push(u8::from(batch.is_duplicate));
                bytes.extend(batch.first_sequence.0.to_be_bytes());
                bytes.extend(batch.verdicts.iter().map(|verdict| verdict.number()));
            }
            Self::HashPoint { node_id, nonce, hash } => {
                bytes.extend([OUTCOME_FORMAT, 2]);
                bytes.extend(node_id.to_be_bytes());
                bytes.extend(nonce.to_be_bytes());
                bytes.extend(hash.0);
            }
            Self::Refused(BatchRefusal { cause, batch }) => {
                bytes.extend([OUTCOME_FORMAT, 3]);
                let BatchId { node_id, boot, sequence } = batch.unwrap_or(BatchId::UNKNOWN);
                for number in [node_id, boot.count, boot.nonce, sequence] {
                    bytes.extend(number.to_be_bytes());
                }
                bytes.push(*cause as u8);
            }
        }
        bytes
    }

    /// Decodes the output of [`CommandOutcome::encode`], and refuses anything else.
    pub fn decode(bytes: &[u8]) -> Result<Self, MalformedOutcome> {
        let mut fields = OutcomeReader(bytes);
        let [format, kind] = fields.take()?;
        let outcome = match (format, kind) {
            (OUTCOME_FORMAT, 1) => Self::Batch(fields.read_batch_outcome()?),
            (OUTCOME_FORMAT, 2) => Self::HashPoint {
                node_id: fields.read_u64()?,
                nonce: fields.read_u64()?,
                hash: StateHash(fields.take()?),
            },
            (OUTCOME_FORMAT, 3) => {
                let id = fields.read_batch_id()?;
                let [cause] = fields.take()?;
                let batch = Some(id).filter(|id| *id != BatchId::UNKNOWN);
                if batch.is_some_and(|batch| !batch.has_valid_node_id()) {
                    return Err(MalformedOutcome);
                }
                let cause = RefusalCause::from_number(cause).ok_or(MalformedOutcome)?;
                Self::Refused(BatchRefusal { cause, batch })
            }
            _ => return Err(MalformedOutcome),
        };
        if fields.0.is_empty() { Ok(outcome) } else { Err(MalformedOutcome) }
    }
}

/// A cursor over the unread bytes of an encoded outcome.
struct OutcomeReader<'a>(&'a [u8]);

impl OutcomeReader<'_> {
    /// Reads the next `N` bytes of a Raft command's encoded outcome.
    fn take<const N: usize>(&mut self) -> Result<[u8; N], MalformedOutcome> {
        let (head, rest) = self.0.split_first_chunk().ok_or(MalformedOutcome)?;
        self.0 = rest;
        Ok(*head)
    }

    /// Reads the next big-endian integer of a Raft command's encoded outcome.
    fn read_u64(&mut self) -> Result<u64, MalformedOutcome> {
        self.take().map(u64::from_be_bytes)
    }

    /// Reads the proposing node, its boot and the sequence number from a Raft command's encoded
    /// outcome.
    fn read_batch_id(&mut self) -> Result<BatchId, MalformedOutcome> {
        Ok(BatchId {
            node_id: self.read_u64()?,
            boot: BootId { count: self.read_u64()?, nonce: self.read_u64()? },
            sequence: self.read_u64()?,
        })
    }

    /// Reads the rest of an encoded outcome as that of an applied batch, with the verdict of each
    /// transaction.
    fn read_batch_outcome(&mut self) -> Result<BatchOutcome, MalformedOutcome> {
        let id = self.read_batch_id()?;
        if !id.has_valid_node_id() || id.boot.count == 0 || id.sequence == 0 {
            return Err(MalformedOutcome);
        }
        let BatchId { node_id, boot, sequence } = id;
        let log_index = LogIndex(self.read_u64()?);
        let is_duplicate = match self.take()? {
            [0] => false,
            [1] => true,
            _ => return Err(MalformedOutcome),
        };
        let first_sequence = AuditSequence(self.read_u64()?);
        let numbers = std::mem::take(&mut self.0);
        if numbers.len() > limits::BATCH_TRANSACTIONS_MAX {
            return Err(MalformedOutcome);
        }
        let verdicts = decode_verdicts(numbers).ok_or(MalformedOutcome)?;
        Ok(BatchOutcome {
            node_id,
            boot,
            sequence,
            log_index,
            is_duplicate,
            verdicts,
            first_sequence,
        })
    }
}

/// Decodes one verdict from each byte, or returns `None` if a number is unknown.
pub(crate) fn decode_verdicts(numbers: &[u8]) -> Option<Vec<TransactionVerdict>> {
    numbers.iter().map(|number| TransactionVerdict::from_number(*number)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch() -> CommandOutcome {
        CommandOutcome::Batch(BatchOutcome {
            node_id: 3,
            boot: BootId { count: 2, nonce: 9 },
            sequence: 7,
            log_index: LogIndex(100),
            is_duplicate: true,
            verdicts: vec![
                TransactionVerdict::Admitted,
                TransactionVerdict::Superseded,
                TransactionVerdict::TooLate,
            ],
            first_sequence: AuditSequence(55),
        })
    }

    #[test]
    fn truncated_lengthened_and_unknown_outcomes_are_refused() {
        let bytes = batch().encode();
        assert_eq!(CommandOutcome::decode(&bytes[..50]), Err(MalformedOutcome));
        for (position, value) in [(0, 2), (1, 4), (42, 2), (51, 0), (51, 6)] {
            let mut wrong = bytes.clone();
            wrong[position] = value;
            assert_eq!(CommandOutcome::decode(&wrong), Err(MalformedOutcome), "byte {position}");
        }
        let refused =
            CommandOutcome::Refused(BatchRefusal { cause: RefusalCause::OlderBoot, batch: None });
        let mut long = refused.encode();
        long.push(0);
        assert_eq!(CommandOutcome::decode(&long), Err(MalformedOutcome));
    }

    #[test]
    fn outcomes_that_no_entry_has_are_refused() {
        let named = |node_id, count, sequence| BatchId {
            node_id,
            boot: BootId { count, nonce: 1 },
            sequence,
        };
        for id in [named(0, 1, 1), named(1 << 32, 1, 1), named(1, 0, 1), named(1, 1, 0)] {
            let BatchId { node_id, boot, sequence } = id;
            let CommandOutcome::Batch(good) = batch() else { panic!("a batch") };
            let wrong = CommandOutcome::Batch(BatchOutcome { node_id, boot, sequence, ..good });
            assert_eq!(CommandOutcome::decode(&wrong.encode()), Err(MalformedOutcome), "{id:?}");
        }
        // A partial name: a refusal names a batch completely or not at all.
        let cause = RefusalCause::Malformed;
        for id in [named(0, 1, 1), named(0, 0, 0), named(1 << 32, 1, 1)] {
            let wrong = CommandOutcome::Refused(BatchRefusal { cause, batch: Some(id) });
            assert_eq!(CommandOutcome::decode(&wrong.encode()), Err(MalformedOutcome), "{id:?}");
        }
        let CommandOutcome::Batch(good) = batch() else { panic!("a batch") };
        let verdicts = vec![TransactionVerdict::Admitted; limits::BATCH_TRANSACTIONS_MAX + 1];
        let long = CommandOutcome::Batch(BatchOutcome { verdicts, ..good });
        assert_eq!(CommandOutcome::decode(&long.encode()), Err(MalformedOutcome));
    }

    #[test]
    fn every_outcome_is_read_as_it_was_written() {
        let id = BatchId { node_id: 1, boot: BootId { count: 1, nonce: 2 }, sequence: 3 };
        let cause = RefusalCause::BelowWindow;
        for outcome in [
            batch(),
            CommandOutcome::HashPoint { node_id: 1, nonce: 2, hash: StateHash([3; 32]) },
            CommandOutcome::Refused(BatchRefusal { cause, batch: None }),
            CommandOutcome::Refused(BatchRefusal { cause, batch: Some(id) }),
        ] {
            assert_eq!(CommandOutcome::decode(&outcome.encode()), Ok(outcome));
        }
    }

    #[test]
    fn numbers_of_verdicts_and_causes_are_frozen() {
        for number in 0..=u8::MAX {
            assert!(
                TransactionVerdict::from_number(number)
                    .is_none_or(|verdict| verdict.number() == number)
            );
            assert!(RefusalCause::from_number(number).is_none_or(|cause| cause as u8 == number));
        }
        assert_eq!(TransactionVerdict::Admitted.number(), 1);
        assert_eq!(TransactionVerdict::TooLate.number(), 5);
    }
}
