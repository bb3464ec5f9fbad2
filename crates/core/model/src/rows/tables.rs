//! The tables of the replicated state, and the ids of their rows.
//!
//! Table numbers are a stored format: they appear in guards, in writes, and in the address that a
//! row's encryption is bound to. A row id reveals nothing: it is a UUID, the HMAC of a name under
//! the index key, or a number.

use std::fmt;

use data_encoding::HEXLOWER;
use strongroom_base::{ChangeId, KeyId, KeyVersion, NodeId, PrincipalId, TokenId, UnixMillis};

use crate::Role;

/// A table of encrypted rows in the replicated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum RowTable {
    /// Keys; row id: the key's UUID.
    Keys = 1,
    /// Key materials; row id: the key's UUID, then the version (4 bytes). See also [`crate::RestoredKeyVersion::material_row_id`].
    KeyMaterials = 2,
    /// Principals; row id: the principal's UUID.
    Principals = 3,
    /// Bearer tokens; row id: HMAC of the token.
    Tokens = 4,
    /// Revocation state of the fixed roles; row id: the role's number (4 bytes).
    Roles = 5,
    /// Fixed roles, policies and groups attached to principals; row id: the principal's UUID.
    PrincipalRoles = 6,
    /// Client tokens that make key creation idempotent; row id: HMAC of principal and client token.
    ClientTokens = 8,
    /// Principals by name; row id: HMAC of the name.
    PrincipalNames = 9,
    /// Bearer tokens by their public id; row id: the token's UUID.
    TokenIds = 10,
    /// Generation of each fixed role's set of tokens; row id: the role's number.
    RoleTokens = 11,
    /// Aliases; row id: HMAC of the name.
    Aliases = 16,
    /// The alias names of each key; row id: the key's UUID.
    KeyAliases = 17,
    /// Tags of keys; row id: the key's UUID.
    KeyTags = 18,
    /// Scheduled tasks; row id: the due time (8 bytes), then an HMAC (24 bytes).
    Schedule = 20,
    /// When and why each key version was created; row id: as in [`RowTable::KeyMaterials`].
    KeyVersions = 21,
    /// Secret wrapping keys for imports of key material; row id: 16 random bytes.
    ImportParameters = 22,
    /// Each key's imported materials and pending imports; row id: the key's UUID.
    KeyImports = 23,
    /// Services that have a service-managed key; one row: [`RowId::singleton`].
    ServiceKeys = 24,
    /// Schedule of automatic backups; one row: [`RowId::singleton`].
    BackupSchedule = 25,
    /// Results of automatic backups; one row: [`RowId::singleton`].
    BackupRuns = 26,
    /// The cluster's own CA; one row: [`RowId::singleton`].
    CertificateAuthority = 27,
    /// Invitations for new nodes; row id: the node id.
    Invitations = 28,
    /// Key policies; row id: the key's UUID.
    KeyPolicies = 32,
    /// The list of each key's grantees; row id: the key's UUID.
    KeyGrants = 33,
    /// Grants by grantee; row id: HMAC of the key's UUID and the grantee.
    Grantees = 34,
    /// Identity-based policies; row id: HMAC of the name.
    Policies = 35,
    /// Groups; row id: HMAC of the name.
    Groups = 36,
    /// Number of attachments of each policy, and of members of each group; row id: that of the
    /// policy or group.
    Users = 37,
    /// Access keys; row id: HMAC of the key's id.
    AccessKeys = 38,
    /// Trust policies of roles; row id: the role's UUID.
    RoleTrusts = 39,
    /// Identity providers; row id: HMAC of the name.
    IdentityProviders = 40,
    /// The second-person rule for changes to access; one row: [`RowId::singleton`].
    ApprovalRule = 41,
    /// Index of the changes that are pending approval, with their expiry times; one row:
    /// [`RowId::singleton`].
    PendingChanges = 42,
    /// Details of each change that is pending approval; row id: the change's UUID.
    PendingChange = 43,
    /// When access keys were last used; row id: as in [`RowTable::AccessKeys`].
    AccessKeyUses = 44,
    /// Marks that strict permissions are on, so that second actions need an `Allow`; one row:
    /// [`RowId::singleton`].
    StrictPermissions = 45,
    /// Retention and archive settings of the audit log; one row: [`RowId::singleton`].
    AuditSettings = 46,
    /// Audit feeds; row id: one byte.
    AuditFeeds = 47,
    /// Metadata of KMIP objects; row id: [`RowId::kmip`].
    KmipObjects = 48,
    /// Secret bytes of KMIP objects; row id: the same as for the object's metadata.
    KmipSecrets = 49,
    /// KMIP objects by name; row id: HMAC of owner and name.
    KmipNames = 50,
    /// Number of KMIP objects per user; row id: the owner's UUID.
    KmipCounts = 51,
    /// Client certificates of callers; row id: the certificate's id.
    Certificates = 52,
    /// Marks that IAM permissions are on; one row: [`RowId::singleton`].
    IamPermissions = 53,
    /// Counter of reuses of principals' names; one row: [`RowId::singleton`].
    NameGeneration = 54,
    /// Descriptions, tags and version lists of managed policies; row id: as in
    /// [`RowTable::Policies`].
    PolicyDetails = 55,
    /// Non-default versions of managed policies; row id: HMAC of name and number.
    PolicyVersions = 56,
    /// Inline policies; row id: HMAC of the owner's row id and the name.
    InlinePolicies = 57,
    /// The journal of changes; row id: [`crate::journal::JournalEntryId`].
    Journal = 58,
    /// Persons who are or were locked out; row id: the person's UUID.
    Locks = 59,
    /// The users that deleted tokens and access keys belonged to; row id: one of the credential's
    /// former row ids.
    EndedCredentials = 60,
    /// Accepted risks of the production checklist; one row: [`RowId::singleton`].
    AcceptedRisks = 61,
    /// The credentials for other systems that were exposed in a compromise; one row:
    /// [`RowId::singleton`].
    ExposedCredentials = 62,
    /// The steps of pending changes, in pieces; row id: [`RowId::steps_of_change`].
    PendingSteps = 63,
    /// The keys that deleted aliases have named; row id: HMAC of the alias name.
    DeletedAliases = 68,
    /// Deleted keys and deleted imported materials; row id: [`crate::DeletedKeyId::row_id`].
    DeletedKeys = 70,
    /// The tags of deleted keys; row id: as in [`RowTable::DeletedKeys`].
    DeletedKeyTags = 71,
    /// Deleted keys by their stage and time; row id: see [`crate::DeletionQueue`].
    DeletionQueue = 72,
    /// The aliases and former regions of deleted keys; row id: as in [`RowTable::DeletedKeys`].
    DeletedKeyNotes = 76,
    /// Manual backups and earlier backup locations; one row: [`RowId::singleton`].
    BackupCopies = 77,
    /// The rows of [`Self::DeletedAliases`] that go with a key; row id: [`RowId::key`].
    KeyDeletedAliases = 80,
}

impl RowTable {
    /// Every table, by ascending number.
    pub const ALL: [Self; 61] = [
        Self::Keys,
        Self::KeyMaterials,
        Self::Principals,
        Self::Tokens,
        Self::Roles,
        Self::PrincipalRoles,
        Self::ClientTokens,
        Self::PrincipalNames,
        Self::TokenIds,
        Self::RoleTokens,
        Self::Aliases,
        Self::KeyAliases,
        Self::KeyTags,
        Self::Schedule,
        Self::KeyVersions,
        Self::ImportParameters,
        Self::KeyImports,
        Self::ServiceKeys,
        Self::BackupSchedule,
        Self::BackupRuns,
        Self::CertificateAuthority,
        Self::Invitations,
        Self::KeyPolicies,
        Self::KeyGrants,
        Self::Grantees,
        Self::Policies,
        Self::Groups,
        Self::Users,
        Self::AccessKeys,
        Self::RoleTrusts,
        Self::IdentityProviders,
        Self::ApprovalRule,
        Self::PendingChanges,
        Self::PendingChange,
        Self::AccessKeyUses,
        Self::StrictPermissions,
        Self::AuditSettings,
        Self::AuditFeeds,
        Self::KmipObjects,
        Self::KmipSecrets,
        Self::KmipNames,
        Self::KmipCounts,
        Self::Certificates,
        Self::IamPermissions,
        Self::NameGeneration,
        Self::PolicyDetails,
        Self::PolicyVersions,
        Self::InlinePolicies,
        Self::Journal,
        Self::Locks,
        Self::EndedCredentials,
        Self::AcceptedRisks,
        Self::ExposedCredentials,
        Self::PendingSteps,
        Self::DeletedAliases,
        Self::DeletedKeys,
        Self::DeletedKeyTags,
        Self::DeletionQueue,
        Self::DeletedKeyNotes,
        Self::BackupCopies,
        Self::KeyDeletedAliases,
    ];

    /// The tables that contain key material. Their deleted rows are also erased from the database
    /// files.
    pub const SECRET: [Self; 3] = [Self::KeyMaterials, Self::ImportParameters, Self::KmipSecrets];

    /// The tables whose new rows can be held back for continuous backup. `KeyVersions` is included
    /// because a rotation to imported material writes only the version's row.
    pub const HELD: [Self; 3] = [Self::KeyMaterials, Self::KeyVersions, Self::KmipSecrets];

    /// Returns the number that identifies the table in guards, writes and row encryption.
    #[must_use]
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// Returns the table with this number, or `None` if this version doesn't know it.
    #[must_use]
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|table| table.number() == number)
    }

    /// Returns a human-readable name for messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Keys => "keys",
            Self::KeyMaterials => "key materials",
            Self::Principals => "principals",
            Self::Tokens => "tokens",
            Self::Roles => "roles",
            Self::PrincipalRoles => "roles of principals",
            Self::ClientTokens => "client tokens",
            Self::PrincipalNames => "principal names",
            Self::TokenIds => "token ids",
            Self::RoleTokens => "tokens of roles",
            Self::Aliases => "aliases",
            Self::KeyAliases => "aliases of keys",
            Self::DeletedAliases => "deleted aliases",
            Self::KeyDeletedAliases => "deleted aliases of keys",
            Self::KeyTags => "tags of keys",
            Self::Schedule => "schedule",
            Self::KeyVersions => "key versions",
            Self::ImportParameters => "wrapping keys",
            Self::KeyImports => "imports of keys",
            Self::ServiceKeys => "keys of services",
            Self::BackupSchedule => "schedule of backups",
            Self::BackupRuns => "scheduled backups",
            Self::CertificateAuthority => "the cluster's CA",
            Self::Invitations => "invitations of nodes",
            Self::KeyPolicies => "policies of keys",
            Self::KeyGrants => "grantees of keys",
            Self::Grantees => "grants",
            Self::Policies => "policies",
            Self::Groups => "groups",
            Self::Users => "numbers of users",
            Self::AccessKeys => "access keys",
            Self::RoleTrusts => "trust policies",
            Self::IdentityProviders => "identity providers",
            Self::ApprovalRule => "the rule of approvals",
            Self::PendingChanges => "pending changes",
            Self::PendingChange => "parts of pending changes",
            Self::PendingSteps => "steps of pending changes",
            Self::AccessKeyUses => "uses of access keys",
            Self::StrictPermissions => "strict permissions",
            Self::AuditSettings => "settings of the audit log",
            Self::AuditFeeds => "feeds of the audit log",
            Self::KmipObjects => "KMIP objects",
            Self::KmipSecrets => "bytes of KMIP objects",
            Self::KmipNames => "names of KMIP objects",
            Self::KmipCounts => "numbers of KMIP objects",
            Self::Certificates => "certificates",
            Self::IamPermissions => "IAM permissions",
            Self::NameGeneration => "the generation of names",
            Self::PolicyDetails => "details of policies",
            Self::PolicyVersions => "versions of policies",
            Self::InlinePolicies => "inline policies",
            Self::DeletedKeys => "deleted keys",
            Self::DeletedKeyTags => "tags of deleted keys",
            Self::DeletionQueue => "the queue of deleted keys",
            Self::DeletedKeyNotes => "notes on deleted keys",
            Self::BackupCopies => "copies of the state",
            Self::Journal => "the journal of changes",
            Self::Locks => "lock-outs",
            Self::AcceptedRisks => "accepted risks",
            Self::ExposedCredentials => "exposed credentials",
            Self::EndedCredentials => "ended credentials",
        }
    }
}

/// Id of a row within its table: 1 to 32 bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RowId {
    /// The id of a row within its table, padded with zeros after `len` bytes.
    bytes: [u8; Self::LEN_MAX],
    /// How many of `bytes` belong to the id: 1 to 32.
    len: u8,
}

/// The error for a row id that is empty or longer than 32 bytes. This version never writes one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a row id must have 1 to 32 bytes, but this one has {0}")]
pub struct RowIdError(pub usize);

impl RowId {
    /// Longest row id that any table of this version uses, in bytes.
    pub const LEN_MAX: usize = 32;

    /// Wraps raw bytes as a row id.
    ///
    /// # Errors
    ///
    /// [`RowIdError`] if `id` is empty or longer than 32 bytes.
    pub fn from_slice(id: &[u8]) -> Result<Self, RowIdError> {
        if id.is_empty() || id.len() > Self::LEN_MAX {
            return Err(RowIdError(id.len()));
        }
        Ok(Self::padded(id))
    }

    /// Returns the row id that is used in tables with a single row.
    #[must_use]
    pub fn singleton() -> Self {
        Self::padded(&[1])
    }

    /// Returns the row id for a node.
    #[must_use]
    pub fn node(node: NodeId) -> Self {
        Self::padded(&node.value().to_be_bytes())
    }

    /// Returns the row id of a key, which its tags, policy and other per-key rows also use.
    #[must_use]
    pub fn key(key: KeyId) -> Self {
        Self::padded(key.as_bytes())
    }

    /// Returns the row id of a key version, for both its material and its origin.
    #[must_use]
    pub fn material(key: KeyId, version: KeyVersion) -> Self {
        let mut id = [0; 20];
        id[..16].copy_from_slice(key.as_bytes());
        id[16..].copy_from_slice(&version.0.to_be_bytes());
        Self::padded(&id)
    }

    /// Returns the row id of an import's wrapping key, from its random id.
    #[must_use]
    pub fn import(id: &[u8; 16]) -> Self {
        Self::padded(id)
    }

    /// Returns the row id of a principal, which its attachments also use.
    #[must_use]
    pub fn principal(principal: PrincipalId) -> Self {
        Self::padded(principal.as_bytes())
    }

    /// Returns the row id of a KMIP object. It starts with the owner, so that no other user can
    /// address the object.
    #[must_use]
    pub fn kmip(owner: PrincipalId, object: KeyId) -> Self {
        Self::padded([*owner.as_bytes(), *object.as_bytes()].as_flattened())
    }

    /// Returns the row id of a change that is pending approval.
    #[must_use]
    pub fn change(change: ChangeId) -> Self {
        Self::padded(change.as_bytes())
    }

    /// Returns the row id of one piece of a pending change's steps.
    #[must_use]
    pub fn steps_of_change(change: ChangeId, piece_index: u8) -> Self {
        Self::padded(&[change.as_bytes().as_slice(), &[piece_index]].concat())
    }

    /// Returns the id of the index row for a token's public id.
    #[must_use]
    pub fn token_id(token: TokenId) -> Self {
        Self::padded(token.as_bytes())
    }

    /// Returns the row id of a fixed role, for both its state and the generation of its tokens.
    #[must_use]
    pub fn role(role: Role) -> Self {
        Self::padded(&role.number().to_be_bytes())
    }

    /// Wraps the HMAC of a name or token as a row id.
    #[must_use]
    pub fn hashed(hash: [u8; 32]) -> Self {
        Self::padded(&hash)
    }

    /// Returns the row id of a task that is due at `due`. `hash` distinguishes tasks with the same
    /// time.
    #[must_use]
    pub fn scheduled_task(due: UnixMillis, hash: &Self) -> Self {
        let mut id = [0; Self::LEN_MAX];
        id[..8].copy_from_slice(&due.0.to_be_bytes());
        id[8..].copy_from_slice(&hash.bytes[..Self::LEN_MAX - 8]);
        Self::padded(&id)
    }

    /// Extracts the due time from the row id of a scheduled task. Returns `None` if `id` has the
    /// wrong length.
    #[must_use]
    pub fn parse_due_time(id: &[u8]) -> Option<UnixMillis> {
        let due = id.first_chunk().filter(|_| id.len() == Self::LEN_MAX)?;
        Some(UnixMillis(u64::from_be_bytes(*due)))
    }

    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }

    /// Builds an id from 1 to 32 bytes. The rest of the array stays zero, so that equal ids have
    /// equal arrays.
    fn padded(id: &[u8]) -> Self {
        let mut bytes = [0; Self::LEN_MAX];
        bytes[..id.len()].copy_from_slice(id);
        let len = u8::try_from(id.len()).expect("at most 32 bytes");
        Self { bytes, len }
    }
}

impl fmt::Debug for RowId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(self.as_bytes(), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_ids_outside_their_bounds_are_refused() {
        assert_eq!(RowId::from_slice(&[]), Err(RowIdError(0)));
        assert_eq!(RowId::from_slice(&[1; 33]), Err(RowIdError(33)));
        assert_eq!(RowId::from_slice(&[1; 32]).unwrap().as_bytes(), &[1; 32]);
    }

    #[test]
    fn ids_that_differ_in_trailing_zeros_differ() {
        assert_ne!(RowId::from_slice(&[1]), RowId::from_slice(&[1, 0]));
    }

    #[test]
    fn numbers_are_distinct_and_found_again() {
        for table in RowTable::ALL {
            assert_eq!(RowTable::from_number(table.number()), Some(table));
            assert!((1..=255).contains(&table.number()));
        }
        assert_eq!(RowTable::from_number(7), None);
        assert_eq!(RowTable::from_number(0), None);
    }

    #[test]
    fn what_is_due_earlier_sorts_first_whatever_it_is() {
        let (low, high) = (RowId::hashed([0; 32]), RowId::hashed([255; 32]));
        let (early, late) = (
            RowId::scheduled_task(UnixMillis(255), &high),
            RowId::scheduled_task(UnixMillis(256), &low),
        );
        assert!(early.as_bytes() < late.as_bytes());
        assert_ne!(RowId::scheduled_task(UnixMillis(255), &low), early);
        assert_eq!(RowId::parse_due_time(late.as_bytes()), Some(UnixMillis(256)));
        assert_eq!(RowId::parse_due_time(&[0; 20]), None);
    }

    #[test]
    fn a_material_is_found_by_key_and_version() {
        let id = RowId::material(KeyId::from_bytes([7; 16]), KeyVersion(0x0102_0304));
        assert_eq!(id.as_bytes()[16..], [1, 2, 3, 4]);
        assert_eq!(id.as_bytes().len(), 20);
    }
}
