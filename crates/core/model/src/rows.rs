//! The row types of all tables, with their plaintext encodings.
//!
//! Decoding is strict: if this version doesn't know a field or its value, the row is unreadable
//! instead of partly understood.

mod access;
mod approvals;
mod audit;
mod backups;
mod certificates;
pub(crate) mod cluster;
mod deleted_keys;
mod destruction_status;
mod exposed;
mod feeds;
mod grants;
mod iam;
mod identities;
mod import;
mod journal;
pub(crate) mod journal_id;
mod key;
mod kmip;
pub(crate) mod migration;
mod multi_region;
pub(crate) mod name_index;
mod names;
pub(crate) mod partition;
mod policies;
pub(crate) mod read;
mod restoration;
mod risks;
pub(crate) mod schedule;
mod service;
pub(crate) mod tables;
mod version;

pub use access::{
    AttachedPolicies, FixedRoleState, Principal, PrincipalAttachments, PrincipalByName,
    PrincipalKind, RoleTokensGeneration, TokenById, TokenRecord,
};
pub use approvals::{
    ApprovalRule, Approver, PendingChange, PendingChanges, PendingStep, PendingStepsPiece,
};
pub use audit::{AuditArchive, AuditRetentionLimits, AuditSettings};
pub use backups::{BackupRuns, BackupSchedule, LastBackup, ObjectStoreAccess};
pub use certificates::{CallerCertificate, CertificateAuthority, NodeInvitation};
pub use deleted_keys::{
    BackupCopies, DeletedKey, DeletedKeyId, DeletedKeyNotes, DeletedKeyTags, DeletionQueue,
    Destruction, DestructionProgress, EventProof, QueuedDeletion,
};
pub use destruction_status::{DestructionHold, DestructionObstacle, DestructionStatus};
pub use exposed::ExposedCredentials;
pub use feeds::{AuditFeed, FeedProgress, FeedTarget};
pub use grants::{Grant, GranteeGrants, KeyGrants};
pub use iam::{IamPermissions, InlinePolicy, NameGeneration, PolicyDetails, PolicyVersion};
pub use identities::{AccessKeyLastUse, IdentityProvider, RoleTrust, UserAccessKey};
pub use import::{ImportParameters, ImportedMaterial, KeyImports, PendingImport};
pub use journal::{DeletedCredential, JournalEntry, LockOutRecord};
pub(crate) use journal::{object_of, parse_principal_object, principal_object};
pub use key::{
    ClientToken, Key, KeyManager, KeyOrigin, KeyState, RotationSchedule, ScheduledDeletion,
};
pub use kmip::{KmipName, KmipObject, KmipObjectCount, KmipSecret, KmipWithdrawal};
pub(crate) use multi_region::{MultiRegionState, OtherRegion};
pub(crate) use names::stored_tags;
pub use names::{Alias, DeletedAlias, KeyAliases, KeyDeletedAliases, KeyTags};
pub use policies::{AttachmentCount, Group, KeyPolicy, ManagedPolicy, StrictPermissions};
pub use restoration::{RestorationInfo, RestoredKeyVersion};
pub use risks::{AcceptedRisks, RiskAcceptance};
pub use schedule::{KeyTask, ScheduledKeyTask};
pub use service::ServiceKeys;
pub use version::{KeyVersionOrigin, RotationType};

use strongroom_crypto::{KeyMaterial, SecretBytes};
use strongroom_store_proto as format;

use self::cluster::RecordError;
use crate::rows::tables::{RowId, RowTable};

/// A decrypted and decoded row of any table, with one variant per [`RowTable`].
pub enum TypedRow {
    Key(Key),
    /// Secret key material, from [`RowTable::KeyMaterials`].
    Material(KeyMaterial),
    Principal(Principal),
    Token(TokenRecord),
    Role(FixedRoleState),
    Attachments(PrincipalAttachments),
    ClientToken(ClientToken),
    PrincipalByName(PrincipalByName),
    TokenById(TokenById),
    RoleTokens(RoleTokensGeneration),
    Alias(Alias),
    KeyAliases(KeyAliases),
    DeletedAlias(DeletedAlias),
    KeyDeletedAliases(KeyDeletedAliases),
    KeyTags(KeyTags),
    Scheduled(ScheduledKeyTask),
    KeyVersion(KeyVersionOrigin),
    /// Contains the private wrapping key for an import.
    ImportParameters(ImportParameters),
    KeyImports(KeyImports),
    ServiceKeys(ServiceKeys),
    /// Contains the object store's secret access key.
    BackupSchedule(BackupSchedule),
    BackupRuns(BackupRuns),
    /// Contains the CA's private key.
    CertificateAuthority(CertificateAuthority),
    Invitation(NodeInvitation),
    KeyPolicy(KeyPolicy),
    KeyGrants(KeyGrants),
    Grantee(GranteeGrants),
    Policy(ManagedPolicy),
    Group(Group),
    Users(AttachmentCount),
    /// Contains the secret access key.
    AccessKey(UserAccessKey),
    RoleTrust(RoleTrust),
    IdentityProvider(IdentityProvider),
    ApprovalRule(ApprovalRule),
    PendingChanges(PendingChanges),
    PendingChange(PendingChange),
    PendingSteps(PendingStepsPiece),
    AccessKeyUse(AccessKeyLastUse),
    StrictPermissions(StrictPermissions),
    /// Contains the secret access key for the archive's object store.
    AuditSettings(AuditSettings),
    /// Contains the credentials for the feed's destination.
    AuditFeed(AuditFeed),
    KmipObject(KmipObject),
    /// Contains the secret bytes of a KMIP object.
    KmipSecret(KmipSecret),
    KmipName(KmipName),
    KmipCount(KmipObjectCount),
    CallerCertificate(CallerCertificate),
    IamPermissions(IamPermissions),
    NameGeneration(NameGeneration),
    PolicyDetails(PolicyDetails),
    PolicyVersion(PolicyVersion),
    InlinePolicy(InlinePolicy),
    DeletedKey(DeletedKey),
    DeletedKeyTags(DeletedKeyTags),
    QueuedDeletion(QueuedDeletion),
    DeletedKeyNotes(DeletedKeyNotes),
    BackupCopies(BackupCopies),
    JournalEntry(JournalEntry),
    Lock(LockOutRecord),
    EndedCredential(DeletedCredential),
    AcceptedRisks(AcceptedRisks),
    ExposedCredentials(ExposedCredentials),
}

/// A type that represents the rows of one table, and converts to and from `TypedRow`.
pub trait Row: Sized {
    /// The table of the replicated state that stores rows of this type.
    const TABLE: RowTable;

    /// Downcasts `row`, or returns `None` if it belongs to another table.
    fn from_typed(row: &TypedRow) -> Option<&Self>;

    /// Wraps the row in its variant of `TypedRow`.
    fn into_typed(self) -> TypedRow;
}

macro_rules! rows {
    ($($type:ident => $variant:ident of $table:ident),* $(,)?) => {$(
        impl Row for $type {
            const TABLE: RowTable = RowTable::$table;

            fn from_typed(row: &TypedRow) -> Option<&Self> {
                match row {
                    TypedRow::$variant(row) => Some(row),
                    _ => None,
                }
            }

            fn into_typed(self) -> TypedRow {
                TypedRow::$variant(self)
            }
        }
    )*

        impl TypedRow {
            /// Returns the table that this row belongs to.
            #[must_use]
            pub fn table(&self) -> RowTable {
                match self {
                    $(Self::$variant(_) => RowTable::$table,)*
                }
            }
        }
    };
}

rows! {
    Key => Key of Keys,
    KeyMaterial => Material of KeyMaterials,
    Principal => Principal of Principals,
    TokenRecord => Token of Tokens,
    FixedRoleState => Role of Roles,
    PrincipalAttachments => Attachments of PrincipalRoles,
    ClientToken => ClientToken of ClientTokens,
    PrincipalByName => PrincipalByName of PrincipalNames,
    TokenById => TokenById of TokenIds,
    RoleTokensGeneration => RoleTokens of RoleTokens,
    Alias => Alias of Aliases,
    KeyAliases => KeyAliases of KeyAliases,
    DeletedAlias => DeletedAlias of DeletedAliases,
    KeyDeletedAliases => KeyDeletedAliases of KeyDeletedAliases,
    KeyTags => KeyTags of KeyTags,
    ScheduledKeyTask => Scheduled of Schedule,
    KeyVersionOrigin => KeyVersion of KeyVersions,
    ImportParameters => ImportParameters of ImportParameters,
    KeyImports => KeyImports of KeyImports,
    ServiceKeys => ServiceKeys of ServiceKeys,
    BackupSchedule => BackupSchedule of BackupSchedule,
    BackupRuns => BackupRuns of BackupRuns,
    CertificateAuthority => CertificateAuthority of CertificateAuthority,
    NodeInvitation => Invitation of Invitations,
    KeyPolicy => KeyPolicy of KeyPolicies,
    KeyGrants => KeyGrants of KeyGrants,
    GranteeGrants => Grantee of Grantees,
    ManagedPolicy => Policy of Policies,
    Group => Group of Groups,
    AttachmentCount => Users of Users,
    UserAccessKey => AccessKey of AccessKeys,
    RoleTrust => RoleTrust of RoleTrusts,
    IdentityProvider => IdentityProvider of IdentityProviders,
    ApprovalRule => ApprovalRule of ApprovalRule,
    PendingChanges => PendingChanges of PendingChanges,
    PendingChange => PendingChange of PendingChange,
    PendingStepsPiece => PendingSteps of PendingSteps,
    AccessKeyLastUse => AccessKeyUse of AccessKeyUses,
    StrictPermissions => StrictPermissions of StrictPermissions,
    AuditSettings => AuditSettings of AuditSettings,
    AuditFeed => AuditFeed of AuditFeeds,
    KmipObject => KmipObject of KmipObjects,
    KmipSecret => KmipSecret of KmipSecrets,
    KmipName => KmipName of KmipNames,
    KmipObjectCount => KmipCount of KmipCounts,
    CallerCertificate => CallerCertificate of Certificates,
    IamPermissions => IamPermissions of IamPermissions,
    NameGeneration => NameGeneration of NameGeneration,
    PolicyDetails => PolicyDetails of PolicyDetails,
    PolicyVersion => PolicyVersion of PolicyVersions,
    InlinePolicy => InlinePolicy of InlinePolicies,
    DeletedKey => DeletedKey of DeletedKeys,
    DeletedKeyTags => DeletedKeyTags of DeletedKeyTags,
    QueuedDeletion => QueuedDeletion of DeletionQueue,
    DeletedKeyNotes => DeletedKeyNotes of DeletedKeyNotes,
    BackupCopies => BackupCopies of BackupCopies,
    JournalEntry => JournalEntry of Journal,
    LockOutRecord => Lock of Locks,
    DeletedCredential => EndedCredential of EndedCredentials,
    AcceptedRisks => AcceptedRisks of AcceptedRisks,
    ExposedCredentials => ExposedCredentials of ExposedCredentials,
}

impl TypedRow {
    /// Decodes the decrypted bytes of a row of `table`.
    ///
    /// # Errors
    ///
    /// [`RecordError`] if the bytes are not understood. They were authenticated, so another version
    /// must have written the row.
    pub fn decode(table: RowTable, plaintext: &[u8]) -> Result<Self, RecordError> {
        Ok(match table {
            RowTable::Keys => Self::Key(Key::decode(plaintext)?),
            RowTable::KeyMaterials => Self::Material(
                KeyMaterial::decode(plaintext)
                    .map_err(|_| RecordError::Field { record: "KeyMaterial", field: "layout" })?,
            ),
            RowTable::Principals => Self::Principal(Principal::decode(plaintext)?),
            RowTable::Tokens => Self::Token(TokenRecord::decode(plaintext)?),
            RowTable::Roles => Self::Role(FixedRoleState::decode(plaintext)?),
            RowTable::PrincipalRoles => Self::Attachments(PrincipalAttachments::decode(plaintext)?),
            RowTable::ClientTokens => Self::ClientToken(ClientToken::decode(plaintext)?),
            RowTable::PrincipalNames => Self::PrincipalByName(PrincipalByName::decode(plaintext)?),
            RowTable::TokenIds => Self::TokenById(TokenById::decode(plaintext)?),
            RowTable::RoleTokens => Self::RoleTokens(RoleTokensGeneration::decode(plaintext)?),
            RowTable::Aliases => Self::Alias(Alias::decode(plaintext)?),
            RowTable::KeyAliases => Self::KeyAliases(KeyAliases::decode(plaintext)?),
            RowTable::DeletedAliases => Self::DeletedAlias(DeletedAlias::decode(plaintext)?),
            RowTable::KeyDeletedAliases => {
                Self::KeyDeletedAliases(KeyDeletedAliases::decode(plaintext)?)
            }
            RowTable::KeyTags => Self::KeyTags(KeyTags::decode(plaintext)?),
            RowTable::Schedule => Self::Scheduled(ScheduledKeyTask::decode(plaintext)?),
            RowTable::KeyVersions => Self::KeyVersion(KeyVersionOrigin::decode(plaintext)?),
            RowTable::ImportParameters => {
                Self::ImportParameters(ImportParameters::decode(plaintext)?)
            }
            RowTable::KeyImports => Self::KeyImports(KeyImports::decode(plaintext)?),
            RowTable::ServiceKeys => Self::ServiceKeys(ServiceKeys::decode(plaintext)?),
            RowTable::BackupSchedule => Self::BackupSchedule(BackupSchedule::decode(plaintext)?),
            RowTable::BackupRuns => Self::BackupRuns(BackupRuns::decode(plaintext)?),
            RowTable::CertificateAuthority => {
                Self::CertificateAuthority(CertificateAuthority::decode(plaintext)?)
            }
            RowTable::Invitations => Self::Invitation(NodeInvitation::decode(plaintext)?),
            RowTable::KeyPolicies => Self::KeyPolicy(KeyPolicy::decode(plaintext)?),
            RowTable::KeyGrants => Self::KeyGrants(KeyGrants::decode(plaintext)?),
            RowTable::Grantees => Self::Grantee(GranteeGrants::decode(plaintext)?),
            RowTable::Policies => Self::Policy(ManagedPolicy::decode(plaintext)?),
            RowTable::Groups => Self::Group(Group::decode(plaintext)?),
            RowTable::Users => Self::Users(AttachmentCount::decode(plaintext)?),
            RowTable::AccessKeys => Self::AccessKey(UserAccessKey::decode(plaintext)?),
            RowTable::RoleTrusts => Self::RoleTrust(RoleTrust::decode(plaintext)?),
            RowTable::IdentityProviders => {
                Self::IdentityProvider(IdentityProvider::decode(plaintext)?)
            }
            RowTable::ApprovalRule => Self::ApprovalRule(ApprovalRule::decode(plaintext)?),
            RowTable::PendingChanges => Self::PendingChanges(PendingChanges::decode(plaintext)?),
            RowTable::PendingChange => Self::PendingChange(PendingChange::decode(plaintext)?),
            RowTable::PendingSteps => Self::PendingSteps(PendingStepsPiece::decode(plaintext)?),
            RowTable::AccessKeyUses => Self::AccessKeyUse(AccessKeyLastUse::decode(plaintext)?),
            RowTable::AuditFeeds => Self::AuditFeed(AuditFeed::decode(plaintext)?),
            RowTable::KmipObjects => Self::KmipObject(KmipObject::decode(plaintext)?),
            RowTable::KmipSecrets => Self::KmipSecret(KmipSecret::decode(plaintext)?),
            RowTable::KmipNames => Self::KmipName(KmipName::decode(plaintext)?),
            RowTable::Certificates => {
                Self::CallerCertificate(CallerCertificate::decode(plaintext)?)
            }
            RowTable::IamPermissions => Self::IamPermissions(IamPermissions::decode(plaintext)?),
            RowTable::NameGeneration => Self::NameGeneration(NameGeneration::decode(plaintext)?),
            RowTable::PolicyDetails => Self::PolicyDetails(PolicyDetails::decode(plaintext)?),
            RowTable::PolicyVersions => Self::PolicyVersion(PolicyVersion::decode(plaintext)?),
            RowTable::InlinePolicies => Self::InlinePolicy(InlinePolicy::decode(plaintext)?),
            RowTable::DeletedKeys => Self::DeletedKey(DeletedKey::decode(plaintext)?),
            RowTable::DeletedKeyTags => {
                Self::DeletedKeyTags(DeletedKeyTags(KeyTags::decode(plaintext)?))
            }
            RowTable::DeletionQueue => Self::QueuedDeletion(QueuedDeletion::decode(plaintext)?),
            RowTable::DeletedKeyNotes => Self::DeletedKeyNotes(DeletedKeyNotes::decode(plaintext)?),
            RowTable::BackupCopies => {
                Self::BackupCopies(BackupCopies(format::decode("BackupCopiesRow", plaintext)?))
            }
            RowTable::Journal => Self::JournalEntry(JournalEntry::decode(plaintext)?),
            RowTable::AcceptedRisks => Self::AcceptedRisks(AcceptedRisks::decode(plaintext)?),
            RowTable::ExposedCredentials => {
                Self::ExposedCredentials(ExposedCredentials::decode(plaintext)?)
            }
            RowTable::Locks => Self::Lock(LockOutRecord::decode(plaintext)?),
            RowTable::EndedCredentials => {
                Self::EndedCredential(DeletedCredential::decode(plaintext)?)
            }
            RowTable::KmipCounts => Self::KmipCount(KmipObjectCount::decode(plaintext)?),
            RowTable::AuditSettings => Self::AuditSettings(AuditSettings::decode(plaintext)?),
            RowTable::StrictPermissions => {
                Self::StrictPermissions(StrictPermissions::decode(plaintext)?)
            }
        })
    }

    /// Encodes the row as plaintext for encryption, in memory that is wiped on drop.
    #[must_use]
    pub fn encode(&self) -> SecretBytes {
        match self {
            Self::Key(row) => SecretBytes::take_from(row.encode()),
            Self::Material(row) => row.encode(),
            Self::Principal(row) => SecretBytes::take_from(row.encode()),
            Self::Token(row) => SecretBytes::take_from(row.encode()),
            Self::Role(row) => SecretBytes::take_from(row.encode()),
            Self::Attachments(row) => SecretBytes::take_from(row.encode()),
            Self::ClientToken(row) => SecretBytes::take_from(row.encode()),
            Self::PrincipalByName(row) => SecretBytes::take_from(row.encode()),
            Self::TokenById(row) => SecretBytes::take_from(row.encode()),
            Self::RoleTokens(row) => SecretBytes::take_from(row.encode()),
            Self::Alias(row) => SecretBytes::take_from(row.encode()),
            Self::KeyAliases(row) => SecretBytes::take_from(row.encode()),
            Self::DeletedAlias(row) => SecretBytes::take_from(row.encode()),
            Self::KeyDeletedAliases(row) => SecretBytes::take_from(row.encode()),
            Self::KeyTags(row) => SecretBytes::take_from(row.encode()),
            Self::Scheduled(row) => SecretBytes::take_from(row.encode()),
            Self::KeyVersion(row) => SecretBytes::take_from(row.encode()),
            Self::ImportParameters(row) => row.encode(),
            Self::KeyImports(row) => SecretBytes::take_from(row.encode()),
            Self::ServiceKeys(row) => SecretBytes::take_from(row.encode()),
            Self::BackupSchedule(row) => row.encode(),
            Self::AuditSettings(row) => row.encode(),
            Self::AuditFeed(row) => row.encode(),
            Self::KmipObject(row) => SecretBytes::take_from(row.encode()),
            Self::KmipSecret(row) => row.encode(),
            Self::KmipName(row) => SecretBytes::take_from(row.encode()),
            Self::CallerCertificate(row) => SecretBytes::take_from(row.encode()),
            Self::IamPermissions(row) => SecretBytes::take_from(row.encode()),
            Self::NameGeneration(row) => SecretBytes::take_from(row.encode()),
            Self::PolicyDetails(row) => SecretBytes::take_from(row.encode()),
            Self::PolicyVersion(row) => SecretBytes::take_from(row.encode()),
            Self::InlinePolicy(row) => SecretBytes::take_from(row.encode()),
            Self::DeletedKey(row) => SecretBytes::take_from(row.encode()),
            Self::DeletedKeyTags(row) => SecretBytes::take_from(row.0.encode()),
            Self::QueuedDeletion(_) => SecretBytes::take_from(QueuedDeletion::PLAINTEXT.to_vec()),
            Self::DeletedKeyNotes(row) => SecretBytes::take_from(row.encode()),
            Self::BackupCopies(row) => SecretBytes::take_from(format::encode(&row.0)),
            Self::JournalEntry(row) => SecretBytes::take_from(row.encode()),
            Self::AcceptedRisks(row) => SecretBytes::take_from(row.encode()),
            Self::ExposedCredentials(row) => SecretBytes::take_from(row.encode()),
            Self::Lock(row) => SecretBytes::take_from(row.encode()),
            Self::EndedCredential(row) => SecretBytes::take_from(row.encode()),
            Self::KmipCount(row) => SecretBytes::take_from(row.encode()),
            Self::BackupRuns(row) => SecretBytes::take_from(row.encode()),
            Self::CertificateAuthority(row) => row.encode(),
            Self::Invitation(row) => SecretBytes::take_from(row.encode()),
            Self::KeyPolicy(row) => SecretBytes::take_from(row.encode()),
            Self::KeyGrants(row) => SecretBytes::take_from(row.encode()),
            Self::Grantee(row) => SecretBytes::take_from(row.encode()),
            Self::Policy(row) => SecretBytes::take_from(row.encode()),
            Self::Group(row) => SecretBytes::take_from(row.encode()),
            Self::Users(row) => SecretBytes::take_from(row.encode()),
            Self::AccessKey(row) => row.encode(),
            Self::RoleTrust(row) => SecretBytes::take_from(row.encode()),
            Self::IdentityProvider(row) => SecretBytes::take_from(row.encode()),
            Self::ApprovalRule(row) => SecretBytes::take_from(row.encode()),
            Self::PendingChanges(row) => SecretBytes::take_from(row.encode()),
            Self::PendingChange(row) => SecretBytes::take_from(row.encode()),
            Self::PendingSteps(row) => SecretBytes::take_from(row.encode()),
            Self::AccessKeyUse(row) => SecretBytes::take_from(row.encode()),
            Self::StrictPermissions(row) => SecretBytes::take_from(row.encode()),
        }
    }
}

/// Builds the error for a stored field whose value is invalid.
pub(crate) const fn invalid_field(record: &'static str, field: &'static str) -> RecordError {
    RecordError::Field { record, field }
}

/// Decodes the row id that is stored in the field `name` of `record`.
pub(crate) fn decode_row_id(
    record: &'static str,
    name: &'static str,
    bytes: &[u8],
) -> Result<RowId, RecordError> {
    RowId::from_slice(bytes).map_err(|_| invalid_field(record, name))
}
