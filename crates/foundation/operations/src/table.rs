//! The operations table: one row for each operation, and the list of calls that are not audited.

use crate::{
    AllowedCallers, Approval, AuditEventKind, AwsService, SideEffect,
    call::{
        CallEffect::{self, Changes, ChangesAsAsked, ChangesOnce, Reads, Uses},
        CallRouting, CallSpec,
    },
    effects::{AccessEffect, KeyHandling, Undo},
    role::Role,
};

/// One row of the operations table: the properties of an operation.
pub(crate) struct OperationSpec {
    /// The operation's name in audit events and filters.
    pub(crate) name: &'static str,
    /// The category of the operation's audit events.
    pub(crate) kind: AuditEventKind,
    /// The operation that this one performs several times, such as `Decrypt` for `DecryptBatch`.
    pub(crate) single: Option<Operation>,
    /// The AWS service under which audit feeds report the operation.
    pub(crate) service: AwsService,
    /// The side effects that the operation can have besides its audit event.
    pub(crate) traces: &'static [SideEffect],
    /// What the operation does with an existing key.
    pub(crate) key_handling: KeyHandling,
    /// Who may request the operation.
    pub(crate) who: AllowedCallers,
    /// The gRPC call that requests the operation, if there is one.
    pub(crate) call: Option<CallSpec>,
}

macro_rules! operations {
    ($(
        $(#[$doc:meta])*
        $name:ident = $number:literal: $kind:ident $(of $single:ident)?, $service:ident,
        [$($trace:ident $(($access:ident, $undo:ident))?),*], $key_handling:ident,
        $who:ident $(($roles:ident, [$($action:ident),+] $(, $title:literal)?))?,
        $call:expr;
    )*) => {
        /// Something that the cluster does, under its AWS KMS name if it has one.
        ///
        /// The numbers are a stored format: never changed, never reused.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        pub enum Operation {
            $($(#[$doc])* $name = $number,)*
        }

        impl Operation {
            /// Every operation, ascending by number.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            #[must_use]
            pub const fn from_number(number: u16) -> Option<Self> {
                match number {
                    $($number => Some(Self::$name),)*
                    _ => None,
                }
            }

            pub(crate) const fn row(self) -> &'static OperationSpec {
                match self {
                    $(Self::$name => const {
                        &OperationSpec {
                            name: stringify!($name),
                            kind: AuditEventKind::$kind,
                            single: [$(Self::$single)?].first().copied(),
                            service: AwsService::$service,
                            traces: &[
                                $(SideEffect::$trace $((AccessEffect::$access, Undo::$undo))?),*
                            ],
                            key_handling: KeyHandling::$key_handling,
                            who: $who $(($roles $(, $title)?))?,
                            call: $call,
                        }
                    },)*
                }
            }
        }

        /// Lends each operation's actions to the crate that defines them.
        /// `with_required_actions!(other)` expands to `other! { Sign: [Sign]; Init: []; … }`.
        #[macro_export]
        macro_rules! with_required_actions {
            ($apply:ident) => {
                $apply! { $($name: [$($($action),+)?];)* }
            };
        }
    };
}

/// The allowed fixed roles of operations that only administrators may request.
const ADMINISTRATOR: &[Role] = &[Role::Administrator];
/// The allowed fixed roles of operations that administrators, users and auditors may all request.
const ANY_ROLE: &[Role] = &Role::FIXED;
/// The fixed roles that may retire a grant.
const GRANTEES: &[Role] = &[Role::Administrator, Role::User];
/// The allowed fixed roles of operations that no fixed role permits, so that a policy or another
/// credential must.
const NO_ROLE: &[Role] = &[];
/// The fixed roles that may read settings, permissions and the audit log.
const READERS: &[Role] = &[Role::Administrator, Role::Auditor];
/// The allowed fixed roles of operations that only the fixed role `user` permits, such as key
/// operations.
const USER: &[Role] = &[Role::User];

/// Marks a row of the operations table as an operation that share holders request.
const SHARES: AllowedCallers = AllowedCallers::Shares;
/// Marks a row of the operations table as an operation that only the cluster itself performs.
const CLUSTER: AllowedCallers = AllowedCallers::Cluster;
/// Marks a row of the operations table as an operation that has no gRPC call of its own.
const NO_CALL: Option<CallSpec> = None;

/// Allows an operation in the operations table to these fixed roles, without any need for approval.
const fn roles(roles: &'static [Role]) -> AllowedCallers {
    AllowedCallers::Roles { roles, approval: None }
}

/// Allows an operation in the operations table to these fixed roles, subject to approval under the
/// second-person rule.
const fn second_person(roles: &'static [Role], title: &'static str) -> AllowedCallers {
    AllowedCallers::Roles { roles, approval: Some(Approval { title }) }
}

/// Describes a gRPC call in the operations table that can be sent to any node.
const fn any_node(name: &'static str, effect: CallEffect) -> Option<CallSpec> {
    Some(CallSpec { name, effect, routing: CallRouting::AnyNode })
}

/// Describes a call that must be sent to one specific node. Clients never retry such a call.
const fn one_node(name: &'static str) -> Option<CallSpec> {
    Some(CallSpec { name, effect: Changes, routing: CallRouting::OneNode })
}

// Each row is:
//
//     Name = number: event kind, AWS service in feeds, [side effects], key handling, callers, call;
//
// The kind `Use of X` performs `X` several times. The callers are one of:
//
//     SHARES
//     CLUSTER
//     roles(FIXED_ROLES, [policy actions])
//     second_person(FIXED_ROLES, [policy actions], "title")
//
// A name in braces in a title stands for a value that the decision gives its `ChangeRequest`.
operations! {
    CreateKey = 1: Administration, Kms, [NewMaterial], NoKey,
        second_person(ADMINISTRATOR, [CreateKey], "Create a key with the alias {alias}"),
        any_node("Keys/CreateKey", ChangesAsAsked);
    DescribeKey = 2: Administration, Kms, [], AnyState,
        roles(ANY_ROLE, [DescribeKey]), any_node("Keys/DescribeKey", Reads);
    ListKeys = 3: Administration, Kms, [], NoKey,
        roles(ANY_ROLE, [ListKeys]), any_node("Keys/ListKeys", Reads);
    EnableKey = 4: Administration, Kms, [Change(OnlyGives, Journal)], EnablesKey,
        second_person(ADMINISTRATOR, [EnableKey], "Enable the key {key}"),
        any_node("Keys/EnableKey", Changes);
    DisableKey = 5: Administration, Kms, [Change(Revokes, Journal)], DisablesKey,
        roles(ADMINISTRATOR, [DisableKey]), any_node("Keys/DisableKey", Changes);

    /// Schedules the deletion of a key after a waiting period.
    ScheduleKeyDeletion = 16: Administration, Kms, [Change(Revokes, CancelKeyDeletion)],
        SchedulesDeletion,
        second_person(ADMINISTRATOR, [ScheduleKeyDeletion],
            "Delete the key {key} after {waiting_period_in_days} days"),
        any_node("Keys/ScheduleKeyDeletion", Changes);
    /// Cancels the scheduled deletion of a key.
    CancelKeyDeletion = 17: Administration, Kms, [Change(MayRevoke, Journal)], CancelsDeletion,
        roles(ADMINISTRATOR, [CancelKeyDeletion]), any_node("Keys/CancelKeyDeletion", Changes);
    /// The cluster deletes a key whose waiting period is over.
    DeleteKey = 18: Administration, Kms, [Change(Revokes, Journal)], NoKey,
        CLUSTER, NO_CALL;
    /// Turns on automatic rotation of a key.
    EnableKeyRotation = 19: Administration, Kms, [Change(MayRevoke, Journal)], UsesKey,
        second_person(ADMINISTRATOR, [EnableKeyRotation], "Rotate the key {key} later"),
        any_node("Keys/EnableKeyRotation", Changes);
    /// Turns off automatic rotation of a key.
    DisableKeyRotation = 20: Administration, Kms, [Change(MayRevoke, Journal)], UsesKey,
        second_person(ADMINISTRATOR, [DisableKeyRotation], "Stop rotating the key {key}"),
        any_node("Keys/DisableKeyRotation", Changes);
    /// Creates a new key version immediately.
    RotateKeyOnDemand = 21: Administration, Kms, [NewMaterial], UsesKey,
        roles(ADMINISTRATOR, [RotateKeyOnDemand]), any_node("Keys/RotateKeyOnDemand", Changes);
    /// The cluster creates a new key version when automatic rotation is due.
    RotateKey = 22: Administration, Kms, [NewMaterial], NoKey,
        CLUSTER, NO_CALL;
    /// Returns the rotation settings of a key.
    GetKeyRotationStatus = 23: Administration, Kms, [], AnyState,
        roles(ANY_ROLE, [GetKeyRotationStatus]), any_node("Keys/GetKeyRotationStatus", Reads);
    /// Lists the versions of a key.
    ListKeyRotations = 24: Administration, Kms, [], AnyState,
        roles(ANY_ROLE, [ListKeyRotations]), any_node("Keys/ListKeyRotations", Reads);
    /// Returns when a key was last used.
    GetKeyLastUsage = 25: Administration, Kms, [], AnyState,
        roles(READERS, [GetKeyLastUsage]), any_node("Keys/GetKeyLastUsage", Reads);
    /// The cluster announces the deletion of a key, a day in advance.
    // A late announcement postpones the deletion date.
    AnnounceKeyDeletion = 26: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        CLUSTER, NO_CALL;

    /// Changes the description of a key.
    UpdateKeyDescription = 32: Administration, Kms, [Change(MayRevoke, Journal)], EditsKey,
        roles(ADMINISTRATOR, [UpdateKeyDescription]),
        any_node("Keys/UpdateKeyDescription", Changes);
    CreateAlias = 33: Administration, Kms, [Change(MayRevoke, Journal)], EditsKey,
        second_person(ADMINISTRATOR, [CreateAlias], "Give the alias {alias} to the key {key}"),
        any_node("Keys/CreateAlias", Changes);
    /// Points an alias to another key.
    UpdateAlias = 34: Administration, Kms, [Change(MayRevoke, Journal)], EditsKey,
        second_person(ADMINISTRATOR, [UpdateAlias], "Move the alias {alias} to the key {key}"),
        any_node("Keys/UpdateAlias", Changes);
    DeleteAlias = 35: Administration, Kms, [Change(MayRevoke, Journal)], AnyState,
        second_person(ADMINISTRATOR, [DeleteAlias], "Delete the alias {alias}"),
        any_node("Keys/DeleteAlias", Changes);
    ListAliases = 36: Administration, Kms, [], AnyState,
        roles(ANY_ROLE, [ListAliases]), any_node("Keys/ListAliases", Reads);
    /// Adds tags to a key.
    TagResource = 37: Administration, Kms, [Change(MayRevoke, Journal)], EditsKey,
        second_person(ADMINISTRATOR, [TagResource], "Change the tags of the key {key} to these"),
        any_node("Keys/TagResource", Changes);
    /// Removes tags from a key.
    UntagResource = 38: Administration, Kms, [Change(MayRevoke, Journal)], EditsKey,
        second_person(ADMINISTRATOR, [UntagResource], "Leave the key {key} only these tags"),
        any_node("Keys/UntagResource", Changes);
    /// Lists the tags of a key.
    ListResourceTags = 39: Administration, Kms, [], AnyState,
        roles(ANY_ROLE, [ListResourceTags]), any_node("Keys/ListResourceTags", Reads);

    /// Creates a wrapping key for an import of key material.
    GetParametersForImport = 40: Administration, Kms, [Upkeep], PreparesImport,
        roles(ADMINISTRATOR, [GetParametersForImport]),
        any_node("Keys/GetParametersForImport", Changes);
    /// Imports key material.
    ImportKeyMaterial = 41: Administration, Kms, [Change(MayRevoke, Journal), KnownMaterial],
        ImportsMaterial,
        second_person(ADMINISTRATOR, [ImportKeyMaterial], "Import key material"),
        any_node("Keys/ImportKeyMaterial", Changes);
    /// Deletes imported key material.
    DeleteImportedKeyMaterial = 42: Administration, Kms, [Change(Revokes, Journal)],
        DeletesMaterial,
        second_person(ADMINISTRATOR, [DeleteImportedKeyMaterial],
            "Delete the imported material of the key {key}"),
        any_node("Keys/DeleteImportedKeyMaterial", Changes);
    /// The cluster deletes imported key material that has expired.
    DeleteExpiredKeyMaterial = 43: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        CLUSTER, NO_CALL;
    /// The cluster deletes a wrapping key that was not used in time.
    DeleteExpiredImportParameters = 44: Administration, Kms, [Upkeep], NoKey,
        CLUSTER, NO_CALL;
    /// Returns a public key.
    GetPublicKey = 48: Administration, Kms, [], UsesKey,
        roles(ANY_ROLE, [GetPublicKey]), any_node("Keys/GetPublicKey", Reads);
    /// Returns a service-managed key, and creates it on the first request.
    GetServiceKey = 49: Administration, Kms, [NewMaterial], NoKey,
        roles(USER, [GetServiceKey]), any_node("Keys/GetServiceKey", ChangesOnce);
    /// The cluster creates a service-managed key when it is first requested.
    CreateServiceKey = 50: Administration, Kms, [NewMaterial], NoKey,
        CLUSTER, NO_CALL;
    /// Returns the policy of a key.
    GetKeyPolicy = 51: Administration, Kms, [], AnyState,
        roles(READERS, [GetKeyPolicy]), any_node("Keys/GetKeyPolicy", Reads);
    /// Sets the policy of a key.
    PutKeyPolicy = 52: Administration, Kms, [Change(MayRevoke, Journal)], AnyState,
        second_person(ADMINISTRATOR, [PutKeyPolicy], "Change the policy of the key {key}"),
        any_node("Keys/PutKeyPolicy", Changes);
    /// Lets a principal use a key for some operations.
    CreateGrant = 53: Administration, Kms, [Change(OnlyGives, RevokeGrant)], GrantsKey,
        second_person(ADMINISTRATOR, [CreateGrant], "Let {grantee} use the key {key}"),
        any_node("Keys/CreateGrant", Changes);
    /// Lists the grants of a key.
    ListGrants = 54: Administration, Kms, [], AnyState,
        roles(READERS, [ListGrants]), any_node("Keys/ListGrants", Reads);
    /// Lists the grants that a principal can retire.
    ListRetirableGrants = 55: Administration, Kms, [], NoKey,
        roles(ANY_ROLE, [ListRetirableGrants]), any_node("Keys/ListRetirableGrants", Reads);
    /// Removes a grant on behalf of a principal that no longer needs it.
    RetireGrant = 56: Administration, Kms, [Change(Revokes, Journal)], AnyState,
        roles(GRANTEES, [RetireGrant]), any_node("Keys/RetireGrant", Changes);
    /// Removes a grant on behalf of the key's managers.
    RevokeGrant = 57: Administration, Kms, [Change(Revokes, Journal)], AnyState,
        roles(ADMINISTRATOR, [RevokeGrant]), any_node("Keys/RevokeGrant", Changes);
    /// Lists the names of a key's policies. There is only one.
    ListKeyPolicies = 58: Administration, Kms, [], AnyState,
        roles(READERS, [ListKeyPolicies]), any_node("Keys/ListKeyPolicies", Reads);
    /// Creates a replica of a multi-Region key in another region.
    ReplicateKey = 59: Administration, Kms, [Change(MayRevoke, Journal), KnownMaterial], UsesKey,
        second_person(ADMINISTRATOR, [ReplicateKey], "Replicate key"),
        any_node("Keys/ReplicateKey", Changes);
    /// Changes the primary region of a multi-Region key.
    UpdatePrimaryRegion = 60: Administration, Kms, [Change(MayRevoke, Journal)], UsesKey,
        second_person(ADMINISTRATOR, [UpdatePrimaryRegion], "Update primary region"),
        any_node("Keys/UpdatePrimaryRegion", Changes);
    /// One region sends the state of a multi-Region key to another. Both regions record it.
    SynchronizeMultiRegionKey = 61: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        roles(ADMINISTRATOR, [SynchronizeMultiRegionKey]),
        one_node("Keys/SynchronizeMultiRegionKey");
    /// Stops synchronising a multi-Region key with another region.
    // Like `UpdatePrimaryRegion`, it determines which region has the primary key.
    ForgetRegion = 62: Administration, Kms, [Change(MayRevoke, Journal)], EditsKey,
        second_person(ADMINISTRATOR, [UpdatePrimaryRegion], "Forget region"),
        any_node("Keys/ForgetRegion", Changes);
    /// Lists custom key stores. The list is always empty.
    DescribeCustomKeyStores = 63: Administration, Kms, [], NoKey,
        roles(ANY_ROLE, [DescribeCustomKeyStores]), any_node("Keys/DescribeCustomKeyStores", Reads);

    /// Generates a data key, in plaintext and wrapped.
    GenerateDataKey = 64: Use, Kms, [], UsesKey,
        roles(USER, [GenerateDataKey]), any_node("Crypto/GenerateDataKey", Uses);
    /// Generates a data key, wrapped only.
    GenerateDataKeyWithoutPlaintext = 65: Use, Kms, [], UsesKey,
        roles(USER, [GenerateDataKeyWithoutPlaintext]),
        any_node("Crypto/GenerateDataKeyWithoutPlaintext", Uses);
    /// Generates several data keys.
    GenerateDataKeys = 66: Use of GenerateDataKey, Kms, [], UsesKey,
        roles(USER, [GenerateDataKey]), any_node("Crypto/GenerateDataKeys", Uses);
    /// Encrypts a plaintext under a key.
    Encrypt = 67: Use, Kms, [], UsesKey,
        roles(USER, [Encrypt]), any_node("Crypto/Encrypt", Uses);
    /// Decrypts a ciphertext blob.
    Decrypt = 68: Use, Kms, [], UsesKey,
        roles(USER, [Decrypt]), any_node("Crypto/Decrypt", Uses);
    /// Decrypts several ciphertext blobs.
    DecryptBatch = 69: Use of Decrypt, Kms, [], UsesKey,
        roles(USER, [Decrypt]), any_node("Crypto/DecryptBatch", Uses);
    /// Decrypts a ciphertext blob and encrypts it again, without revealing the plaintext.
    ReEncrypt = 70: Use, Kms, [], UsesKey,
        roles(USER, [ReEncryptFrom, ReEncryptTo]), any_node("Crypto/ReEncrypt", Uses);
    /// Generates random bytes.
    GenerateRandom = 71: Use, Kms, [], NoKey,
        roles(USER, [GenerateRandom]), any_node("Crypto/GenerateRandom", Uses);
    /// Generates a data key pair, with the private key in plaintext and wrapped.
    GenerateDataKeyPair = 72: Use, Kms, [], UsesKey,
        roles(USER, [GenerateDataKeyPair]), any_node("Crypto/GenerateDataKeyPair", Uses);
    /// Generates a data key pair, with the private key wrapped only.
    GenerateDataKeyPairWithoutPlaintext = 73: Use, Kms, [], UsesKey,
        roles(USER, [GenerateDataKeyPairWithoutPlaintext]),
        any_node("Crypto/GenerateDataKeyPairWithoutPlaintext", Uses);
    /// Encrypts several plaintexts.
    EncryptBatch = 74: Use of Encrypt, Kms, [], UsesKey,
        roles(USER, [Encrypt]), any_node("Crypto/EncryptBatch", Uses);
    /// Signs a message or digest.
    Sign = 75: Use, Kms, [], UsesKey,
        roles(USER, [Sign]), any_node("Crypto/Sign", Uses);
    /// Signs several messages.
    SignBatch = 76: Use of Sign, Kms, [], UsesKey,
        roles(USER, [Sign]), any_node("Crypto/SignBatch", Uses);
    /// Verifies a signature.
    Verify = 77: Use, Kms, [], UsesKey,
        roles(USER, [Verify]), any_node("Crypto/Verify", Uses);
    /// Verifies several signatures.
    VerifyBatch = 78: Use of Verify, Kms, [], UsesKey,
        roles(USER, [Verify]), any_node("Crypto/VerifyBatch", Uses);
    /// Generates a MAC.
    GenerateMac = 79: Use, Kms, [], UsesKey,
        roles(USER, [GenerateMac]), any_node("Crypto/GenerateMac", Uses);
    /// Generates several MACs.
    GenerateMacBatch = 80: Use of GenerateMac, Kms, [], UsesKey,
        roles(USER, [GenerateMac]), any_node("Crypto/GenerateMacBatch", Uses);
    /// Verifies a MAC.
    VerifyMac = 81: Use, Kms, [], UsesKey,
        roles(USER, [VerifyMac]), any_node("Crypto/VerifyMac", Uses);
    /// Derives a secret shared with the owner of another key.
    DeriveSharedSecret = 82: Use, Kms, [], UsesKey,
        roles(USER, [DeriveSharedSecret]), any_node("Crypto/DeriveSharedSecret", Uses);
    /// Generates a secret and encapsulates it.
    Encapsulate = 83: Use, Kms, [], UsesKey,
        roles(USER, [Encapsulate]), any_node("Crypto/Encapsulate", Uses);
    /// Recovers an encapsulated secret.
    Decapsulate = 84: Use, Kms, [], UsesKey,
        roles(USER, [Decapsulate]), any_node("Crypto/Decapsulate", Uses);
    /// Authorises a request that an S3 gateway received.
    // No fixed role allows this: only a policy makes a caller a gateway.
    // The caller who signed the S3 request needs an `s3` action.
    AccessObject = 96: Use, Kms, [BucketChange], UsesKey,
        roles(NO_ROLE, [ServeObjects]), any_node("Objects/AccessObject", Uses);
    /// Signs a login or a file for an SSH agent.
    SignSshMessage = 97: Use, Kms, [], UsesKey,
        roles(USER, [Sign]), any_node("Ssh/SignSshMessage", Uses);
    /// Issues an SSH certificate.
    // This and the operations of KMIP clients need a policy that names them.
    SignSshCertificate = 98: Use, Kms, [Credential], UsesKey,
        roles(NO_ROLE, [SignSshCertificate]), any_node("Ssh/SignSshCertificate", Uses);

    /// A KMIP client creates a key.
    KmipCreate = 100: Administration, Kms, [NewMaterial], NoKey,
        roles(NO_ROLE, [KmipCreate]), NO_CALL;
    /// A KMIP client stores a key or Secret Data.
    KmipRegister = 101: Administration, Kms, [NewMaterial, KnownMaterial], NoKey,
        roles(NO_ROLE, [KmipRegister]), NO_CALL;
    /// A KMIP client searches its objects.
    KmipLocate = 102: Administration, Kms, [], NoKey,
        roles(NO_ROLE, [KmipLocate]), NO_CALL;
    /// A KMIP client retrieves the secret bytes of an object.
    KmipGet = 103: Use, Kms, [KnownMaterial], NoKey,
        roles(NO_ROLE, [KmipGet]), NO_CALL;
    /// A KMIP client reads an object's attributes, or their names.
    KmipGetAttributes = 104: Administration, Kms, [], NoKey,
        roles(NO_ROLE, [KmipGetAttributes]), NO_CALL;
    /// A KMIP client adds, modifies or deletes an attribute.
    KmipSetAttribute = 105: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        roles(NO_ROLE, [KmipSetAttribute]), NO_CALL;
    /// A KMIP client activates an object.
    KmipActivate = 106: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        roles(NO_ROLE, [KmipActivate]), NO_CALL;
    /// A KMIP client revokes an object.
    KmipRevoke = 107: Administration, Kms, [Change(Revokes, Journal)], NoKey,
        roles(NO_ROLE, [KmipRevoke]), NO_CALL;
    /// A KMIP client schedules the deletion of an object.
    KmipDestroy = 108: Administration, Kms, [Change(Revokes, Journal)], NoKey,
        second_person(NO_ROLE, [KmipDestroy],
            "Delete the KMIP object {object} of {user} after 30 days"),
        NO_CALL;
    /// A KMIP client has the cluster encrypt data.
    KmipEncrypt = 109: Use, Kms, [], NoKey,
        roles(NO_ROLE, [KmipEncrypt]), NO_CALL;
    /// A KMIP client has the cluster decrypt data.
    KmipDecrypt = 110: Use, Kms, [], NoKey,
        roles(NO_ROLE, [KmipDecrypt]), NO_CALL;
    /// Lists the objects of KMIP clients.
    ListKmipObjects = 112: Administration, Kms, [], NoKey,
        roles(READERS, [ListKmipObjects]), any_node("Kmip/ListKmipObjects", Reads);
    /// Disables or enables a KMIP object, or schedules or cancels its deletion.
    UpdateKmipObject = 113: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [UpdateKmipObject],
            "{change}: the KMIP object {object} of {user}"),
        any_node("Kmip/UpdateKmipObject", Changes);

    /// Lists audit events.
    ListEvents = 128: Administration, Kms, [], NoKey,
        roles(READERS, [ListEvents]), any_node("Audit/ListEvents", Reads);
    /// Streams audit events as they are recorded.
    TailEvents = 129: Administration, Kms, [], NoKey,
        roles(READERS, [TailEvents]), any_node("Audit/TailEvents", Reads);
    /// Proves that an event is in the audit log.
    GetEventProof = 130: Administration, Kms, [], NoKey,
        roles(READERS, [ListEvents]), any_node("Audit/GetEventProof", Reads);
    /// Signs the size and the root of the audit log.
    GetCheckpoint = 131: Administration, Kms, [], NoKey,
        roles(READERS, [ListEvents]), any_node("Audit/GetCheckpoint", Reads);
    /// Returns the retention and archive settings of the audit log.
    GetAuditSettings = 132: Administration, Kms, [], NoKey,
        roles(READERS, [ListEvents]), any_node("Audit/GetAuditSettings", Reads);
    /// Sets how many events the nodes keep.
    SetAuditRetention = 133: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [SetAuditRetention], "Set audit retention"),
        any_node("Audit/SetAuditRetention", Changes);
    /// Sets or removes the archive location for audit events.
    SetAuditArchive = 134: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [SetAuditArchive], "Set audit archive"),
        one_node("Audit/SetAuditArchive");
    /// The cluster has written events to the archive, or has failed to.
    ArchiveEvents = 135: Administration, Kms, [Upkeep], NoKey,
        CLUSTER, NO_CALL;
    /// The cluster deletes its oldest audit events from the nodes.
    PruneEvents = 136: Administration, Kms, [Upkeep], NoKey,
        CLUSTER, NO_CALL;
    /// Creates or replaces an audit feed.
    CreateAuditFeed = 137: Administration, Kms, [Change(MayRevoke, DeleteAuditFeed)], NoKey,
        second_person(ADMINISTRATOR, [CreateAuditFeed], "Create audit feed"),
        one_node("Audit/CreateAuditFeed");
    DeleteAuditFeed = 138: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [DeleteAuditFeed], "Delete audit feed"),
        any_node("Audit/DeleteAuditFeed", Changes);
    ListAuditFeeds = 139: Administration, Kms, [], NoKey,
        roles(READERS, [ListEvents]), any_node("Audit/ListAuditFeeds", Reads);
    /// An audit feed starts to fail, recovers, or has lost events.
    DeliverEvents = 140: Administration, Kms, [Upkeep], NoKey,
        CLUSTER, NO_CALL;
    /// Somebody has signed in to the console.
    ConsoleLogin = 141: Administration, SignIn, [], NoKey,
        CLUSTER, NO_CALL;
    /// Changes, resumes or rewinds a feed.
    UpdateAuditFeed = 142: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [CreateAuditFeed], "Update audit feed"),
        one_node("Audit/UpdateAuditFeed");

    /// Creates a new barrier and audit epoch.
    RotateBarrier = 192: Administration, Kms, [Upkeep], NoKey,
        roles(ADMINISTRATOR, [RotateBarrier]), any_node("Cluster/RotateBarrier", Changes);
    /// Removes an epoch from the keyring once nothing is encrypted under it.
    DropBarrierEpoch = 193: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [DropBarrierEpoch], "Drop barrier epoch"),
        any_node("Cluster/DropEpoch", Changes);
    /// Lists the epochs, and the number of rows or audit bodies encrypted under each.
    ListEpochs = 194: Administration, Kms, [], NoKey,
        roles(READERS, [ListEpochs]), any_node("Cluster/ListEpochs", Reads);
    ListMembers = 195: Administration, Kms, [], NoKey,
        roles(ANY_ROLE, [ListMembers]), any_node("Cluster/ListMembers", Reads);
    /// Hands Raft leadership to another voter.
    TransferLeader = 196: Administration, Kms, [Upkeep], NoKey,
        roles(ADMINISTRATOR, [TransferLeader]), one_node("Cluster/TransferLeader");
    TakeSnapshot = 197: Administration, Kms, [Upkeep], NoKey,
        roles(ADMINISTRATOR, [TakeSnapshot]), one_node("Cluster/TakeSnapshot");
    /// Erases deleted data from a node's files.
    EraseDeleted = 198: Administration, Kms, [Upkeep], NoKey,
        roles(ADMINISTRATOR, [EraseDeleted]), one_node("Cluster/EraseDeleted");
    /// Streams a backup of the cluster.
    CreateBackup = 199: Administration, Kms, [KnownMaterial], NoKey,
        roles(ADMINISTRATOR, [CreateBackup]), one_node("Backup/CreateBackup");
    /// The cluster raises its version, because every member understands the new one.
    UpgradeCluster = 200: Administration, Kms, [Upkeep], NoKey,
        CLUSTER, NO_CALL;
    /// Lets a node join the cluster.
    AddMember = 201: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [AddMember], "Add the node {node}"),
        any_node("Cluster/AddMember", ChangesOnce);
    /// Lets a node join, and removes another member once the new one has replaced it.
    // Requested by `AddMember` with `replaces`.
    ReplaceMember = 202: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [ReplaceMember], "Replace member"),
        NO_CALL;
    RemoveMember = 203: Administration, Kms, [Change(Revokes, Journal)], NoKey,
        second_person(ADMINISTRATOR, [RemoveMember], "Remove the node {node}"),
        any_node("Cluster/RemoveMember", ChangesOnce);
    /// Returns a summary of the cluster's contents and recent activity.
    GetOverview = 204: Administration, Kms, [], NoKey,
        roles(ANY_ROLE, [ListKeys]), any_node("Cluster/GetOverview", Reads);
    /// Sets the cluster's own CA.
    SetCertificateAuthority = 208: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [SetCertificateAuthority], "Set certificate authority"),
        any_node("Certificates/SetCertificateAuthority", Changes);
    /// Returns the certificate of the cluster's CA.
    GetCertificateAuthority = 209: Administration, Kms, [], NoKey,
        roles(READERS, [GetCertificateAuthority]),
        any_node("Certificates/GetCertificateAuthority", Reads);
    /// Removes the cluster's CA.
    RemoveCertificateAuthority = 210: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [RemoveCertificateAuthority],
            "Remove certificate authority"),
        any_node("Certificates/RemoveCertificateAuthority", Changes);
    /// Creates an invitation, with which a new node gets its certificate.
    InviteNode = 211: Administration, Kms, [Change(MayRevoke, Journal), Credential], NoKey,
        roles(ADMINISTRATOR, [InviteNode]), any_node("Certificates/InviteNode", Changes);
    /// Issues the first certificate of a node.
    // The caller is a node with an invitation.
    IssueNodeCertificate = 212: Administration, Kms, [Change(MayRevoke, Journal), Credential],
        NoKey, CLUSTER, any_node("Certificates/IssueNodeCertificate", Changes);
    /// Issues a new certificate for a node before the current one expires.
    RenewNodeCertificate = 213: Administration, Kms, [Upkeep], NoKey,
        CLUSTER, NO_CALL;
    /// Sets the schedule for automatic backups.
    SetBackupSchedule = 216: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [SetBackupSchedule], "Set backup schedule"),
        one_node("Backup/SetBackupSchedule");
    GetBackupSchedule = 217: Administration, Kms, [], NoKey,
        roles(READERS, [GetBackupSchedule]), one_node("Backup/GetBackupSchedule");
    RemoveBackupSchedule = 218: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [RemoveBackupSchedule], "Remove backup schedule"),
        one_node("Backup/RemoveBackupSchedule");
    /// The cluster creates a scheduled backup, or fails to.
    RunBackupSchedule = 219: Administration, Kms, [Upkeep], NoKey,
        CLUSTER, NO_CALL;
    /// Lists the certificates of callers.
    ListCertificates = 224: Administration, Kms, [], NoKey,
        roles(READERS, [ListCertificates]), any_node("Certificates/ListCertificates", Reads);
    /// Revokes a caller's certificate.
    RevokeCertificate = 225: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        roles(ADMINISTRATOR, [RevokeCertificate]),
        any_node("Certificates/RevokeCertificate", Changes);
    /// Undoes the revocation of a caller's certificate.
    ReinstateCertificate = 226: Administration, Iam, [Change(MayRevoke, RevokeCertificate)], NoKey,
        second_person(ADMINISTRATOR, [ReinstateCertificate], "Reinstate certificate"),
        any_node("Certificates/ReinstateCertificate", Changes);

    CreateToken = 256: Administration, Iam, [Change(OnlyGives, RevokeToken)], NoKey,
        second_person(ADMINISTRATOR, [CreateToken],
            "Create a token with the role {role} for {user}"),
        any_node("Access/CreateToken", Changes);
    ListTokens = 257: Administration, Iam, [], NoKey,
        roles(READERS, [ListTokens]), any_node("Access/ListTokens", Reads);
    /// Revokes tokens.
    // A revoked token never becomes valid again, but new tokens can be issued for a role.
    RevokeToken = 258: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        roles(ADMINISTRATOR, [RevokeToken]), any_node("Access/RevokeToken", ChangesAsAsked);
    /// Gives a principal a fixed role.
    AttachRole = 259: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [AttachRole], "Let {user} have tokens with the role {role}"),
        any_node("Access/AttachRole", Changes);
    /// Removes a fixed role from a principal.
    // Not safe to retry: somebody may have attached the role again in between.
    DetachRole = 260: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        roles(ADMINISTRATOR, [DetachRole]), any_node("Access/DetachRole", Changes);
    /// Returns the caller's identity.
    WhoAmI = 261: Administration, Kms, [], NoKey,
        roles(ANY_ROLE, [WhoAmI]), any_node("Access/WhoAmI", Reads);
    /// Creates a policy, or replaces its document.
    PutPolicy = 264: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [PutPolicy], "Set the policy {policy}"),
        any_node("Policies/PutPolicy", Changes);
    GetPolicy = 265: Administration, Iam, [], NoKey,
        roles(READERS, [GetPolicy]), any_node("Policies/GetPolicy", Reads);
    ListPolicies = 266: Administration, Iam, [], NoKey,
        roles(READERS, [ListPolicies]), any_node("Policies/ListPolicies", Reads);
    DeletePolicy = 267: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [DeletePolicy], "Delete the policy {policy}"),
        any_node("Policies/DeletePolicy", Changes);
    /// Attaches a policy to a user or a group.
    AttachPolicy = 268: Administration, Iam, [Change(MayRevoke, DetachPolicy)], NoKey,
        second_person(ADMINISTRATOR, [AttachPolicy],
            "Give the policy {policy} to {principal}{group}"),
        any_node("Policies/AttachPolicy", Changes);
    /// Detaches a policy from a user or a group.
    DetachPolicy = 269: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        second_person(ADMINISTRATOR, [DetachPolicy],
            "Take the policy {policy} from {principal}{group}"),
        any_node("Policies/DetachPolicy", Changes);
    /// Limits what policies can allow a user, or removes that limit.
    SetPermissionsBoundary = 270: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [SetPermissionsBoundary], "Set permissions boundary"),
        any_node("Policies/SetPermissionsBoundary", Changes);
    CreateGroup = 271: Administration, Iam, [Change(OnlyGives, Journal)], NoKey,
        roles(ADMINISTRATOR, [CreateGroup]), any_node("Policies/CreateGroup", Changes);
    /// Returns a group with its members.
    GetGroup = 272: Administration, Iam, [], NoKey,
        roles(READERS, [GetGroup]), any_node("Policies/GetGroup", Reads);
    ListGroups = 273: Administration, Iam, [], NoKey,
        roles(READERS, [ListGroups]), any_node("Policies/ListGroups", Reads);
    DeleteGroup = 274: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        roles(ADMINISTRATOR, [DeleteGroup]), any_node("Policies/DeleteGroup", Changes);
    AddUserToGroup = 275: Administration, Iam, [Change(MayRevoke, RemoveFromGroup)], NoKey,
        second_person(ADMINISTRATOR, [AddUserToGroup], "Add {principal} to the group {group}"),
        any_node("Policies/AddUserToGroup", Changes);
    RemoveUserFromGroup = 276: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        second_person(ADMINISTRATOR, [RemoveUserFromGroup],
            "Remove {principal} from the group {group}"),
        any_node("Policies/RemoveUserFromGroup", Changes);
    /// Returns a user with its roles, policies and groups.
    GetUser = 277: Administration, Iam, [], NoKey,
        roles(READERS, [GetUser]), any_node("Policies/GetUser", Reads);
    ListUsers = 278: Administration, Iam, [], NoKey,
        roles(READERS, [ListUsers]), any_node("Policies/ListUsers", Reads);
    /// Adds tags to a user.
    TagUser = 279: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [TagUser], "Tag user"),
        any_node("Policies/TagUser", Changes);
    /// Removes tags from a user.
    UntagUser = 280: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [UntagUser], "Untag user"),
        any_node("Policies/UntagUser", Changes);
    /// Reports what a user may do, and why.
    SimulatePrincipalPolicy = 281: Administration, Iam, [], NoKey,
        roles(READERS, [SimulatePrincipalPolicy]),
        any_node("Policies/SimulatePrincipalPolicy", Reads);
    CreateUser = 282: Administration, Iam, [Change(OnlyGives, Journal)], NoKey,
        second_person(ADMINISTRATOR, [CreateUser], "Create the user {user} with these tags"),
        any_node("Policies/CreateUser", Changes);
    DeleteUser = 283: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        second_person(ADMINISTRATOR, [DeleteUser], "Delete the user {principal}"),
        any_node("Policies/DeleteUser", Changes);
    /// Sets whether a client certificate alone authenticates a user.
    SetCertificateLogin = 284: Administration, Iam, [Change(MayRevoke, EndCertificateLogin)], NoKey,
        second_person(ADMINISTRATOR, [SetCertificateLogin], "Let {user} sign in with a certificate"),
        any_node("Policies/SetCertificateLogin", Changes);
    CreateAccessKey = 288: Administration, Iam, [Change(OnlyGives, DeactivateNewAccessKey)], NoKey,
        second_person(ADMINISTRATOR, [CreateAccessKey], "Create an access key for {user}"),
        any_node("Access/CreateAccessKey", Changes);
    /// Lists the access keys of a user.
    ListAccessKeys = 289: Administration, Iam, [], NoKey,
        roles(READERS, [ListAccessKeys]), any_node("Access/ListAccessKeys", Reads);
    /// Activates or deactivates an access key.
    UpdateAccessKey = 290: Administration, Iam, [Change(Revokes, DeactivateAccessKey)], NoKey,
        second_person(ADMINISTRATOR, [UpdateAccessKey], "Activate the access key {access_key_id}"),
        any_node("Access/UpdateAccessKey", Changes);
    DeleteAccessKey = 291: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        roles(ADMINISTRATOR, [DeleteAccessKey]), any_node("Access/DeleteAccessKey", Changes);
    /// Creates a role that callers assume.
    CreateRole = 296: Administration, Iam, [Change(OnlyGives, DeleteRole)], NoKey,
        second_person(ADMINISTRATOR, [CreateRole], "Create the role {role}"),
        any_node("Policies/CreateRole", Changes);
    GetRole = 297: Administration, Iam, [], NoKey,
        roles(READERS, [GetRole]), any_node("Policies/GetRole", Reads);
    ListRoles = 298: Administration, Iam, [], NoKey,
        roles(READERS, [ListRoles]), any_node("Policies/ListRoles", Reads);
    /// Changes a role, such as its trust policy.
    UpdateRole = 299: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [UpdateRole], "Change the role {role}"),
        any_node("Policies/UpdateRole", Changes);
    DeleteRole = 300: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        second_person(ADMINISTRATOR, [DeleteRole], "Delete {principal}"),
        any_node("Policies/DeleteRole", Changes);
    /// Revokes all sessions of a role.
    RevokeSessions = 301: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        roles(ADMINISTRATOR, [RevokeSessions]), any_node("Policies/RevokeSessions", Changes);
    /// Begins a session of a role.
    // The role's trust policy must allow it too. No node stores sessions, so a session whose
    // response was lost does no harm.
    AssumeRole = 302: Administration, Sts, [Credential], NoKey,
        roles(ADMINISTRATOR, [AssumeRole]), any_node("Access/AssumeRole", Uses);
    /// Creates an identity provider, or replaces its settings.
    PutIdentityProvider = 303: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [PutIdentityProvider], "Put identity provider"),
        any_node("Policies/PutIdentityProvider", Changes);
    ListIdentityProviders = 304: Administration, Kms, [], NoKey,
        roles(READERS, [ListIdentityProviders]), any_node("Policies/ListIdentityProviders", Reads);
    DeleteIdentityProvider = 305: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        roles(ADMINISTRATOR, [DeleteIdentityProvider]),
        any_node("Policies/DeleteIdentityProvider", Changes);
    /// Begins a session of a role, authenticated by an identity provider's token.
    // The provider's token authorises the request, so no fixed role is needed.
    AssumeRoleWithWebIdentity = 306: Administration, Sts, [Credential], NoKey,
        roles(NO_ROLE, [AssumeRoleWithWebIdentity]),
        any_node("Access/AssumeRoleWithWebIdentity", Uses);
    /// Sets whether changes of access need a second person's approval.
    SetApprovalRule = 307: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [SetApprovalRule], "Require a second person for changes"),
        any_node("Policies/SetApprovalRule", Changes);
    /// Lists the changes that are waiting for approval.
    ListPendingChanges = 308: Administration, Kms, [], NoKey,
        roles(READERS, [ListPendingChanges]), any_node("Policies/ListPendingChanges", Reads);
    /// Approves a change that somebody else requested.
    ApproveChange = 309: Administration, Kms, [Change(MayRevoke, RejectChange)], NoKey,
        roles(ADMINISTRATOR, [ApproveChange]), any_node("Policies/ApproveChange", Changes);
    /// Rejects a change, or withdraws an approval.
    RejectChange = 310: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        roles(ADMINISTRATOR, [RejectChange]), any_node("Policies/RejectChange", Changes);
    /// The cluster records that access keys were used.
    RecordAccessKeyUses = 311: Administration, Kms, [Upkeep], NoKey,
        CLUSTER, NO_CALL;
    /// Replaces the caller's own token.
    RenewToken = 312: Administration, Iam, [Change(MayRevoke, RevokeToken)], NoKey,
        second_person(ANY_ROLE, [RenewToken], "Renew token"),
        any_node("Access/RenewToken", Changes);
    /// Begins a session of a user with an access key.
    // The access key authorises the request. As with role sessions, a session whose response was
    // lost does no harm.
    GetSessionToken = 313: Administration, Sts, [Credential], NoKey,
        roles(NO_ROLE, [GetSessionToken]), any_node("Access/GetSessionToken", Uses);
    /// Turned strict permissions on or off, up to release 0.12.0. Stored events have it.
    SetStrictPermissions = 314: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        roles(NO_ROLE, [SetStrictPermissions]), NO_CALL;
    /// Returned whether strict permissions were on, up to release 0.12.0. Stored events have it.
    GetStrictPermissions = 315: Administration, Kms, [], NoKey,
        roles(NO_ROLE, [GetStrictPermissions]), NO_CALL;

    /// Forms the cluster and generates its root key.
    Init = 320: Ceremony, Kms, [Change(MayRevoke, Journal)], NoKey,
        SHARES, one_node("Seal/Init");
    /// Enters a share on a node.
    SubmitShare = 321: Ceremony, Kms, [Upkeep], NoKey,
        SHARES, one_node("Seal/SubmitShare");
    /// A node has received its threshold of shares.
    Unseal = 322: Ceremony, Kms, [Upkeep], NoKey,
        SHARES, NO_CALL;
    /// Seals a node.
    Seal = 323: Ceremony, Kms, [Upkeep], NoKey,
        roles(ADMINISTRATOR, [Seal]), one_node("Seal/SealNode");
    /// Discards the shares entered on a node so far.
    ResetUnseal = 324: Ceremony, Kms, [Upkeep], NoKey,
        roles(ADMINISTRATOR, [ResetUnseal]), one_node("Seal/ResetUnseal");
    /// Forms a cluster from a backup.
    RestoreBackup = 325: Ceremony, Kms, [Change(MayRevoke, Journal)], NoKey,
        SHARES, one_node("Backup/RestoreBackup");
    /// Begins emergency access.
    BeginEmergencyAccess = 326: Ceremony, Kms, [Upkeep], NoKey,
        SHARES, one_node("Seal/BeginEmergencyAccess");
    /// Enters a share for emergency access. The last share grants administrator access.
    SubmitEmergencyShare = 327: Ceremony, Kms, [Change(MayRevoke, Journal)], NoKey,
        SHARES, one_node("Seal/SubmitEmergencyShare");
    /// Begins the replacement of the root key and its shares.
    BeginRekey = 328: Ceremony, Kms, [Upkeep], NoKey,
        SHARES, one_node("Seal/BeginRekey");
    /// Enters a share for a rekey: a current share to approve it, or a new share to prove that its
    /// holder has it.
    SubmitRekeyShare = 329: Ceremony, Kms, [Upkeep], NoKey,
        SHARES, one_node("Seal/SubmitRekeyShare");
    /// The root key and its shares were replaced.
    Rekey = 330: Ceremony, Kms, [Change(Revokes, Journal)], NoKey,
        SHARES, NO_CALL;
    /// A share holder proves that they have a valid share.
    VerifyShare = 331: Ceremony, Kms, [Upkeep], NoKey,
        SHARES, one_node("Seal/VerifyShare");
    /// Begins to add an unsealer, or to open a maintenance window.
    BeginHandover = 332: Ceremony, Kms, [Upkeep], NoKey,
        SHARES, one_node("Seal/BeginHandover");
    /// Enters a share to approve a handover of the root key.
    SubmitHandoverShare = 333: Ceremony, Kms, [Upkeep], NoKey,
        SHARES, one_node("Seal/SubmitHandoverShare");
    /// An unsealer has received the root key.
    AddUnsealer = 334: Ceremony, Kms, [Change(MayRevoke, Journal)], NoKey,
        SHARES, NO_CALL;
    /// Removes an unsealer.
    RemoveUnsealer = 335: Ceremony, Kms, [Change(Revokes, Journal)], NoKey,
        SHARES, one_node("Seal/RemoveUnsealer");
    /// A maintenance window was opened.
    OpenMaintenanceWindow = 336: Ceremony, Kms, [Change(MayRevoke, Journal)], NoKey,
        SHARES, NO_CALL;
    /// Closes the maintenance window.
    CloseMaintenanceWindow = 337: Ceremony, Kms, [Change(MayRevoke, Journal)], NoKey,
        SHARES, one_node("Seal/CloseMaintenanceWindow");
    /// A member receives the root key during a maintenance window.
    HandOverRootKey = 338: Ceremony, Kms, [Upkeep], NoKey,
        CLUSTER, NO_CALL;
    /// Stops all nodes from unsealing automatically, until shares have unsealed one.
    MarkClusterSealed = 339: Ceremony, Kms, [Change(MayRevoke, Journal)], NoKey,
        SHARES, one_node("Seal/MarkClusterSealed");
    /// Confirms that the shares from `Init` are stored, which allows auto-unseal.
    ConfirmInit = 340: Ceremony, Kms, [Upkeep], NoKey,
        SHARES, one_node("Seal/ConfirmInit");
    /// Cancels a ceremony that is waiting for shares.
    CancelCeremony = 341: Ceremony, Kms, [Upkeep], NoKey,
        SHARES, one_node("Seal/CancelCeremony");

    /// Turned IAM permissions on or off, up to release 0.12.0. Stored events have it.
    SetIamPermissions = 352: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        roles(NO_ROLE, [SetIamPermissions]), NO_CALL;
    /// Creates a policy whose name is free.
    CreatePolicy = 353: Administration, Iam, [Change(OnlyGives, Journal)], NoKey,
        second_person(ADMINISTRATOR, [PutPolicy], "Create the policy {policy}"),
        any_node("Iam/CreatePolicy", Changes);
    /// Adds tags to a policy, and removes others.
    TagPolicy = 354: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [PutPolicy], "Change the tags of the policy {policy}"),
        any_node("Iam/TagPolicy", Changes);
    /// Adds a version to a policy, which can have up to five.
    CreatePolicyVersion = 355: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [PutPolicy], "Add a version to the policy {policy}"),
        any_node("Iam/CreatePolicyVersion", Changes);
    /// Returns a version of a policy.
    GetPolicyVersion = 356: Administration, Iam, [], NoKey,
        roles(READERS, [GetPolicy]), any_node("Iam/GetPolicyVersion", Reads);
    /// Puts a version of a policy in force.
    SetDefaultPolicyVersion = 357: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [PutPolicy],
            "Put version {version} of the policy {policy} in force"),
        any_node("Iam/SetDefaultPolicyVersion", Changes);
    /// Deletes a version that is not in force.
    DeletePolicyVersion = 358: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [PutPolicy], "Delete version {version} of the policy {policy}"),
        any_node("Iam/DeletePolicyVersion", Changes);
    /// Creates or replaces a policy that belongs to one user, role or group.
    PutInlinePolicy = 359: Administration, Iam, [Change(MayRevoke, DeleteInlinePolicy)], NoKey,
        second_person(ADMINISTRATOR, [PutPolicy, AttachPolicy],
            "Set the inline policy {policy} of {holder}"),
        any_node("Iam/PutInlinePolicy", Changes);
    GetInlinePolicy = 360: Administration, Iam, [], NoKey,
        roles(READERS, [GetPolicy]), any_node("Iam/GetInlinePolicy", Reads);
    DeleteInlinePolicy = 361: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        second_person(ADMINISTRATOR, [DetachPolicy],
            "Delete the inline policy {policy} of {holder}"),
        any_node("Iam/DeleteInlinePolicy", Changes);
    /// Lists the users, roles and groups that have a policy.
    ListPolicyHolders = 362: Administration, Iam, [], NoKey,
        roles(READERS, [ListUsers, ListRoles, ListGroups]),
        any_node("Iam/ListPolicyHolders", Reads);
    /// Lists the users of a group.
    ListGroupMembers = 363: Administration, Iam, [], NoKey,
        roles(READERS, [GetGroup]), any_node("Iam/ListGroupMembers", Reads);
    /// Lists the grants whose grantee is a user or role.
    ListPrincipalGrants = 364: Administration, Kms, [], NoKey,
        roles(READERS, [GetUser]), any_node("Iam/ListPrincipalGrants", Reads);
    /// Lists the users and roles that can use a key.
    ListKeyUsers = 365: Administration, Kms, [], NoKey,
        roles(READERS, [ListKeyUsers]), any_node("Iam/ListKeyUsers", Reads);
    /// Returns an access key without its secret.
    GetAccessKey = 366: Administration, Iam, [], NoKey,
        roles(READERS, [ListAccessKeys]), any_node("Iam/GetAccessKey", Reads);
    /// Creates an identity provider whose URL is not in use yet. Nodes fetch the provider's keys
    /// from that URL.
    CreateIdentityProvider = 367: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [PutIdentityProvider], "Trust the identity provider {url}"),
        any_node("Iam/CreateIdentityProvider", Changes);
    GetIdentityProvider = 368: Administration, Iam, [], NoKey,
        roles(READERS, [ListIdentityProviders]), any_node("Iam/GetIdentityProvider", Reads);
    /// Changes audiences, thumbprints or tags of an identity provider.
    UpdateIdentityProvider = 369: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [PutIdentityProvider], "Change the identity provider {url}"),
        any_node("Iam/UpdateIdentityProvider", Changes);
    /// Proposes to restore one key or KMIP object from a backup, which share holders must then
    /// approve.
    BeginKeyRestore = 370: Ceremony, Kms, [Upkeep], NoKey,
        SHARES, one_node("Backup/BeginKeyRestore");
    /// A key, further versions of a key, or a KMIP object were restored from a backup.
    RestoreKey = 371: Ceremony, Kms, [Change(MayRevoke, Journal), NewMaterial, KnownMaterial],
        NoKey, SHARES, NO_CALL;

    /// Lists the journal of changes.
    ListChanges = 372: Administration, Kms, [], NoKey,
        roles(READERS, [ListChanges]), any_node("Audit/ListChanges", Reads);
    /// Revokes all credentials and sessions of a person, and refuses new ones.
    LockOut = 373: Administration, Iam, [Change(Revokes, Journal)], NoKey,
        roles(ADMINISTRATOR, [LockOut]), any_node("Access/LockOut", Changes);
    /// Lets a locked-out person get credentials again.
    Unlock = 374: Administration, Iam, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [Unlock], "Lift the lock-out of {person}"),
        any_node("Access/Unlock", Changes);
    /// Lists who is locked out.
    ListLockOuts = 375: Administration, Iam, [], NoKey,
        roles(READERS, [ListUsers]), any_node("Access/ListLockOuts", Reads);
    /// Sets whether audit events contain the digests of the messages that a key signs.
    // Like a key policy, this setting controls who can learn something.
    SetDigestRecording = 376: Administration, Kms, [Change(MayRevoke, Journal)], AnyState,
        second_person(ADMINISTRATOR, [PutKeyPolicy],
            "Set the recording of what the key {key} signs to {enabled}"),
        any_node("Keys/SetDigestRecording", Changes);

    /// Runs the production checklist.
    // Like audit events, the risks reveal information about the audit log and about users.
    ListRisks = 377: Administration, Kms, [], NoKey,
        roles(READERS, [ListEvents]), any_node("Cluster/ListRisks", Reads);
    /// Accepts a risk from the production checklist, or withdraws the acceptance.
    AcceptRisk = 378: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [AcceptRisk], "Accept risk"),
        any_node("Cluster/AcceptRisk", Changes);
    /// Makes every member get a new certificate from the cluster's CA.
    ReissueNodeCertificates = 379: Administration, Kms, [Upkeep], NoKey,
        roles(ADMINISTRATOR, [SetCertificateAuthority]),
        any_node("Certificates/ReissueNodeCertificates", Changes);

    /// Sets the lowest version of a key that still decrypts.
    // A new action would be missing from every existing key policy. A caller with this one can
    // already stop and allow decryption.
    RetireKeyVersions = 380: Administration, Kms, [Change(Revokes, Journal)], AnyState,
        second_person(ADMINISTRATOR, [PutKeyPolicy],
            "Let the key {key} decrypt only with version {min_decryption_version} and later ones"),
        any_node("Keys/RetireKeyVersions", Changes);
    /// Lists who can use or change keys, and who can get that access in one step.
    ListEffectiveAccess = 381: Administration, Kms, [], NoKey,
        roles(READERS, [ListKeyUsers]), any_node("Iam/ListEffectiveAccess", Reads);
    /// Replaces all secrets of the cluster in a backup, after a compromise.
    ReplaceSecrets = 382: Ceremony, Kms, [Change(MayRevoke, Journal)], NoKey,
        SHARES, NO_CALL;

    /// Lists what the migration of an upgraded cluster holds back.
    ListHeldChanges = 383: Administration, Kms, [], NoKey,
        roles(READERS, [ListEvents]), any_node("Cluster/ListHeldChanges", Reads);
    /// Accepts what the migration holds back.
    // No policy is enough: the decision also requires the fixed role.
    AcceptMigration = 384: Administration, Kms, [Change(MayRevoke, Journal)], NoKey,
        second_person(ADMINISTRATOR, [AcceptRisk],
            "Accept the list {code} of `strongroom cluster migration`"),
        any_node("Cluster/AcceptMigration", Changes);
    /// Accepts a leap of the members' clocks.
    // No policy is enough: the decision also requires the fixed role.
    AcceptTime = 385: Ceremony, Kms, [Upkeep], NoKey,
        roles(ADMINISTRATOR, [AcceptRisk]), any_node("Cluster/AcceptTime", Changes);

    /// A node records how many calls of one principal it refused without an event of their own.
    CountRefusals = 386: Administration, Kms, [Upkeep], NoKey,
        CLUSTER, NO_CALL;

    /// Changes several settings of a key at once.
    // A request needs only the actions, and the key states, of the settings that it has.
    ConfigureKey = 387: Administration, Kms, [Change(MayRevoke, Journal)], AnyState,
        second_person(ADMINISTRATOR,
            [PutKeyPolicy, EnableKeyRotation, DisableKeyRotation, TagResource],
            "Change these settings of the key {key}"),
        any_node("Keys/ConfigureKey", Changes);
    /// Asks for one approval of several requests.
    // Every caller may ask, because each step has its own access check.
    RequestPlan = 388: Administration, Kms, [Change(OnlyGives, Journal)], NoKey,
        roles(ANY_ROLE, [WhoAmI]), any_node("Policies/RequestPlan", Changes);

    /// The cluster records that no member and no file of the backup location has deleted key material.
    RecordKeyDestruction = 389: Administration, Kms, [Upkeep], NoKey,
        CLUSTER, NO_CALL;
    /// Lists the deleted keys and deleted imported materials that the cluster remembers.
    // Each record also needs `DescribeDeletedKey`.
    ListDeletedKeys = 390: Administration, Kms, [], NoKey,
        roles(ANY_ROLE, [ListKeys]), any_node("Keys/ListDeletedKeys", Reads);
    /// Returns what the cluster remembers of a deleted key, or of a key's deleted materials.
    DescribeDeletedKey = 391: Administration, Kms, [], NoKey,
        roles(ANY_ROLE, [DescribeKey]), any_node("Keys/DescribeDeletedKey", Reads);
    /// Returns the certificate that a deleted key, or a deleted imported material, is destroyed.
    GetDestructionCertificate = 392: Administration, Kms, [], NoKey,
        roles(ANY_ROLE, [DescribeKey]), any_node("Keys/GetDestructionCertificate", Reads);
    /// Has the leader give up all restore points, so that deleted key material leaves the backups.
    PurgeBackups = 393: Administration, Kms, [Change(OnlyGives, Journal)], NoKey,
        second_person(ADMINISTRATOR, [SetBackupSchedule],
            "Give up all restore points, to destroy the deleted key {key}"),
        one_node("Backup/PurgeBackups");

    /// Re-encrypts several ciphertext blobs.
    ReEncryptBatch = 421: Use of ReEncrypt, Kms, [], UsesKey,
        roles(USER, [ReEncryptFrom, ReEncryptTo]), any_node("Crypto/ReEncryptBatch", Uses);
    /// Generates several data keys, wrapped only.
    GenerateDataKeysWithoutPlaintext = 422: Use of GenerateDataKeyWithoutPlaintext, Kms, [], UsesKey,
        roles(USER, [GenerateDataKeyWithoutPlaintext]),
        any_node("Crypto/GenerateDataKeysWithoutPlaintext", Uses);
}

/// The calls that are not recorded in the audit log.
pub(crate) const UNAUDITED_CALLS: &[CallSpec] = &[
    // The request that it sends is audited.
    CallSpec { name: "Policies/CompleteChange", effect: Changes, routing: CallRouting::AnyNode },
    CallSpec { name: "Iam/CheckOwnRights", effect: Reads, routing: CallRouting::AnyNode },
    CallSpec { name: "Iam/CheckRemovals", effect: Reads, routing: CallRouting::AnyNode },
    CallSpec { name: "Keys/PrepareKeyTransfer", effect: Reads, routing: CallRouting::OneNode },
    CallSpec { name: "Backup/ConfirmBackup", effect: Changes, routing: CallRouting::OneNode },
    CallSpec { name: "Backup/PrepareKeyRestore", effect: Reads, routing: CallRouting::OneNode },
    CallSpec { name: "Cluster/NodeStatus", effect: Reads, routing: CallRouting::OneNode },
    CallSpec { name: "Cluster/Diagnose", effect: Reads, routing: CallRouting::OneNode },
    CallSpec { name: "Cluster/GetDebugFiles", effect: Reads, routing: CallRouting::OneNode },
    CallSpec { name: "Cluster/SetLogLevel", effect: Changes, routing: CallRouting::OneNode },
    CallSpec { name: "Iam/ListAssumableRoles", effect: Reads, routing: CallRouting::AnyNode },
    CallSpec { name: "Seal/GetTerms", effect: Reads, routing: CallRouting::OneNode },
    CallSpec { name: "Seal/TestUnsealers", effect: Reads, routing: CallRouting::OneNode },
    CallSpec { name: "Seal/SealStatus", effect: Reads, routing: CallRouting::OneNode },
];
