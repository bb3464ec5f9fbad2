//! Certificates of destruction: a text for people, and the receipts of the two audit events that it
//! describes (ADR 0128).
//!
//! The text is a function of the receipts and the log's public key. A verifier computes it again and
//! compares, so it never has to understand a sentence. The wording of a format therefore never changes.

use std::fmt::Write as _;

use data_encoding::HEXLOWER;
use strongroom_base::{KeyId, KeyVersion, UnixMillis};

use crate::{
    AuditLeaf, AuditReceipt, FactName, LeafOutcome, NoteError, Operation, VerifierKey,
    segment::ArchivedRecord,
};

/// How the first line begins in every format.
const TITLE: &str = "Strongroom certificate of destruction";
const FORMAT_LINE: &str = "Strongroom certificate of destruction, format 1\n";
const DELETION_HEADING: &str = "\n--- Receipt of the deletion ---\n";
const DESTRUCTION_HEADING: &str = "\n--- Receipt of the destruction ---\n";
/// A checkpoint has three lines, an empty one, and the log's signature.
const CHECKPOINT_LINES: usize = 5;

/// Why a certificate of destruction is not valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    #[error("it is incomplete, or has a format that this program does not know")]
    Malformed,
    #[error("one of its receipts is not valid")]
    Receipt(#[from] NoteError),
    #[error("its receipts are not those of one deletion and its destruction")]
    Unrelated,
    #[error("its line {0} does not say what the receipts prove")]
    AlteredText(usize),
}

/// The position and time of an audit event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertifiedEvent {
    pub sequence: u64,
    pub committed_at: UnixMillis,
    pub operation: Operation,
}

/// What a valid certificate of destruction proves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DestructionCertificate {
    pub key: KeyId,
    /// The version and the first bytes of the id of one imported material, or `None` for the whole key.
    pub material: Option<(KeyVersion, [u8; 16])>,
    pub deletion: CertifiedEvent,
    pub destruction: CertifiedEvent,
    /// Whether the cluster had a backup location, which it has examined.
    pub checked_location: bool,
    pub manual_backups: u64,
    pub earlier_locations: u64,
    pub other_regions: u64,
    /// Whether there may be more copies than the cluster has counted.
    pub has_uncounted_copies: bool,
}

impl DestructionCertificate {
    /// Whether `text` claims to be a certificate, in any format.
    #[must_use]
    pub fn has_title(text: &str) -> bool {
        text.starts_with(TITLE)
    }

    /// Writes the certificate for two receipts, which must verify with `key`.
    pub fn issue(
        deletion: &AuditReceipt,
        destruction: &AuditReceipt,
        key: &VerifierKey,
    ) -> Result<String, CertificateError> {
        Ok(Self::from_receipts(&deletion.to_text(), &destruction.to_text(), key)?.1)
    }

    /// Verifies both receipts of a certificate, and that its text says what they prove.
    pub fn parse_verified(text: &str, key: &VerifierKey) -> Result<Self, CertificateError> {
        let receipts = text.strip_prefix(FORMAT_LINE).and_then(|rest| {
            let (_, receipts) = rest.split_once(DELETION_HEADING)?;
            receipts.split_once(DESTRUCTION_HEADING)
        });
        let (deletion, destruction) = receipts.ok_or(CertificateError::Malformed)?;
        let (certificate, expected) = Self::from_receipts(deletion, destruction, key)?;
        if text != expected {
            let lines = text.lines().zip(expected.lines());
            let same = lines.take_while(|(given, expected)| given == expected).count();
            return Err(CertificateError::AlteredText(same + 1));
        }
        Ok(certificate)
    }

    /// Returns what two receipts prove, and the whole text of their certificate.
    fn from_receipts(
        deletion: &str,
        destruction: &str,
        key: &VerifierKey,
    ) -> Result<(Self, String), CertificateError> {
        let deletion = ProvenEvent::parse_verified(deletion, key)?;
        let destruction = ProvenEvent::parse_verified(destruction, key)?;
        let certificate =
            Self::from_events(&deletion, &destruction).ok_or(CertificateError::Unrelated)?;
        let text = format!(
            "{FORMAT_LINE}\n{}\n\
             Check this file with `strongroom audit verify --public-key FILE CERTIFICATE`. Get the\n\
             public key from a source that you trust. It must be:\n\
             {key}\n\
             {DELETION_HEADING}{}{DESTRUCTION_HEADING}{}",
            certificate.statement(),
            deletion.receipt.to_text(),
            destruction.receipt.to_text(),
        );
        Ok((certificate, text))
    }

    /// Returns `None` unless `destruction` is about the deletion that `deletion` records.
    fn from_events(deletion: &ProvenEvent, destruction: &ProvenEvent) -> Option<Self> {
        let facts = &destruction.leaf.detail;
        let material = match facts.id(FactName::Material) {
            Some(id) => Some((destruction.leaf.key_version?, id)),
            None => None,
        };
        let deletes_it = match deletion.leaf.operation {
            Operation::DeleteKey => material.is_none(),
            Operation::DeleteImportedKeyMaterial | Operation::DeleteExpiredKeyMaterial => {
                material.is_some()
            }
            _ => false,
        };
        // Two deletions of one key never have the same time.
        let deleted_ms = facts.number(FactName::DeletedMs)?;
        let is_related = deletes_it
            && destruction.leaf.operation == Operation::RecordKeyDestruction
            && [deletion, destruction]
                .iter()
                .all(|event| event.leaf.outcome == LeafOutcome::Success)
            && deletion.leaf.key == destruction.leaf.key
            && deletion.leaf.detail.number(FactName::DeletedMs) == Some(deleted_ms);
        is_related.then_some(Self {
            key: destruction.leaf.key?,
            material,
            deletion: deletion.event,
            destruction: destruction.event,
            checked_location: facts.number(FactName::CheckedLocation)? != 0,
            manual_backups: facts.number(FactName::ManualBackups)?,
            earlier_locations: facts.number(FactName::EarlierLocations)?,
            other_regions: facts.number(FactName::OtherRegions)?,
            has_uncounted_copies: facts.number(FactName::UncountedCopies)? != 0,
        })
    }

    /// Returns the part of the text that says what was destroyed, and what was not checked.
    #[must_use]
    pub fn statement(&self) -> String {
        let material = self.material.map_or_else(
            || "all material of this key".to_owned(),
            |(version, id)| {
                let id = HEXLOWER.encode(&id);
                format!("only the imported material of version {} (id {id}...)", version.0)
            },
        );
        let mut text = format!("Key:       {}\nMaterial:  {material}\n", self.key);
        for (label, event) in [("Deleted:  ", self.deletion), ("Destroyed:", self.destruction)] {
            let seconds = (event.committed_at.0 / 1000).cast_signed();
            let time = jiff::Timestamp::from_second(seconds).unwrap_or(jiff::Timestamp::MAX);
            let time = time.strftime("%Y-%m-%d %H:%M:%S UTC");
            writeln!(text, "{label} {time} (audit event {})", event.sequence)
                .expect("a string takes any text");
        }
        let location = if self.checked_location {
            "and no file in its backup location had it"
        } else {
            "and the cluster had no backup location"
        };
        let uncounted = if self.has_uncounted_copies {
            "There may be more, because the key is older than the cluster's list of copies.\n"
        } else {
            ""
        };
        format!(
            "{text}\n\
             At the time of the destruction, every member of the cluster had erased this material,\n\
             {location}.\n\
             \n\
             The cluster can't check these copies, which may still have the material:\n\
             - Manual backups: {}\n\
             - Earlier backup locations: {}\n\
             - Other regions: {}\n\
             {uncounted}\
             It also knows nothing of copied files and disks, the disks of former members, or the\n\
             original of imported material.\n",
            self.manual_backups, self.earlier_locations, self.other_regions,
        )
    }
}

/// An audit event with its verified receipt.
struct ProvenEvent {
    receipt: AuditReceipt,
    event: CertifiedEvent,
    leaf: AuditLeaf,
}

impl ProvenEvent {
    fn parse_verified(text: &str, key: &VerifierKey) -> Result<Self, CertificateError> {
        let (receipt, _) = AuditReceipt::parse_verified(text, key)?;
        // A note may have further signatures that nobody checks. Their names could be any message.
        if receipt.checkpoint.lines().count() != CHECKPOINT_LINES || !text.ends_with('\n') {
            return Err(NoteError::Malformed.into());
        }
        let record = ArchivedRecord::from_entry(&receipt.entry).ok_or(NoteError::Malformed)?;
        let leaf = AuditLeaf::decode(&record.leaf).map_err(|_| CertificateError::Malformed)?;
        let event = CertifiedEvent {
            sequence: receipt.sequence,
            committed_at: record.committed_at,
            operation: leaf.operation,
        };
        Ok(Self { receipt, event, leaf })
    }
}

#[cfg(test)]
mod tests;
