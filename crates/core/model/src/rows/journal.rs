//! Rows of the journal of changes, and of lock-outs. They have no `Debug`, so that names stay out
//! of traces.

use strongroom_base::{AccountId, KeyId, PrincipalId, UnixMillis};
use strongroom_operations::ObjectKind;
use strongroom_store_proto::{self as format, store};

use super::invalid_field;
use crate::rows::cluster::RecordError;

/// One entry in the journal of changes. No decision depends on it, so it stays in its stored form.
pub struct JournalEntry(pub store::JournalRow);

impl JournalEntry {
    /// Encodes one entry of the journal of changes as the plaintext of its row.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&self.0)
    }

    /// Decodes one entry of the journal of changes from the plaintext of its row.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        Ok(Self(format::decode("JournalRow", bytes)?))
    }
}

/// The object prefix for users and roles. They are journalled by id, and their names are looked up
/// when the journal is read.
const PRINCIPAL_OBJECT_PREFIX: &str = "principal/";

/// Returns `principal/ID`, the name under which the journal of changes records a user or role.
pub(crate) fn principal_object(id: PrincipalId) -> String {
    format!("{PRINCIPAL_OBJECT_PREFIX}{id}")
}

/// Returns the id in the journal's object name `principal/ID`, or `None` for any other kind of
/// object.
pub(crate) fn parse_principal_object(object: &str) -> Option<PrincipalId> {
    object.strip_prefix(PRINCIPAL_OBJECT_PREFIX)?.parse().ok()
}

/// Returns the object of a stored part. For a key, the name is omitted in storage and rebuilt from
/// the row id.
pub(crate) fn object_of(part: &store::JournalPart) -> String {
    match KeyId::from_slice(&part.row_id) {
        Ok(key) if part.object.is_empty() => ObjectKind::Key.object(key),
        _ => part.object.clone(),
    }
}

/// The lock-out state of a person who is or was locked out.
#[derive(Clone)]
pub struct LockOutRecord {
    /// The account from which the person is or was locked out.
    pub(crate) account: AccountId,
    /// `PROVIDER#SUBJECT` for the subject of an identity provider, or `None` for a user.
    pub(crate) subject: Option<String>,
    /// Whether the person is currently locked out. The row remains after a lock-out is lifted.
    pub(crate) locked: bool,
    /// How many times the person was locked out. Sessions of a provider's subject store this count,
    /// and become invalid when it grows.
    pub(crate) lock_out_count: u64,
    /// When the person's latest lock-out began.
    pub(crate) since: UnixMillis,
    /// Whether the lock-out was set with a right over individual users, such as a team's. Such a
    /// right can then lift it.
    pub(crate) delegated: bool,
    /// Whether only members of a team set the lock-out. They can't lift any other.
    pub(crate) by_team: bool,
}

impl LockOutRecord {
    /// Encodes the row of a person who is or was locked out.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::LockRow {
            account: self.account.to_string(),
            subject: self.subject.clone().unwrap_or_default(),
            locked: self.locked,
            lock_outs: self.lock_out_count,
            since_ms: self.since.0,
            delegated: self.delegated,
            by_team: self.by_team,
        })
    }

    /// Decodes the row of a person who is or was locked out.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "LockRow";
        let row: store::LockRow = format::decode(ROW, bytes)?;
        Ok(Self {
            account: row.account.parse().map_err(|_| invalid_field(ROW, "account"))?,
            subject: Some(row.subject).filter(|subject| !subject.is_empty()),
            locked: row.locked,
            lock_out_count: row.lock_outs,
            since: UnixMillis(row.since_ms),
            delegated: row.delegated,
            by_team: row.by_team,
        })
    }
}

/// Remembers which user a deleted token or access key belonged to, so that a leaked token can still
/// be traced to its user after a thief has renewed it.
pub struct DeletedCredential {
    /// The account of the user that the deleted token or access key belonged to.
    pub(crate) account: AccountId,
    /// The user that the deleted token or access key belonged to.
    pub(crate) principal: PrincipalId,
    pub deleted_at: UnixMillis,
}

impl DeletedCredential {
    /// Encodes the row that remembers the owner of a deleted token or access key.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::EndedCredentialRow {
            account: self.account.to_string(),
            principal_id: self.principal.as_bytes().to_vec(),
            ended_ms: self.deleted_at.0,
        })
    }

    /// Decodes the row that remembers the owner of a deleted token or access key.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "EndedCredentialRow";
        let row: store::EndedCredentialRow = format::decode(ROW, bytes)?;
        Ok(Self {
            account: row.account.parse().map_err(|_| invalid_field(ROW, "account"))?,
            principal: format::principal_id("principal_id", &row.principal_id)?,
            deleted_at: UnixMillis(row.ended_ms),
        })
    }
}
