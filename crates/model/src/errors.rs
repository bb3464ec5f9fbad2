//! Refusals: why an operation was decided against.
//!
//! A refusal is an ordinary outcome, the same on every node that decides on the same rows. Its text
//! reveals nothing that the caller is not entitled to, and repeats no value that the caller sent.

use strongroom_audit::{Operation, Reason};
use strongroom_base::{ChangeId, KeyId, NodeId, limits};
use strongroom_crypto::{KeySpec, KeyUsage};

use crate::{Role, rows::KeyState};

/// Class of a refusal; the gRPC layer maps it to a status code of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Class {
    /// The request itself is wrong, whatever the state.
    InvalidArgument,
    /// No credentials that are known and valid.
    Unauthenticated,
    /// Known, and not allowed.
    PermissionDenied,
    /// The resource that the request names does not exist.
    NotFound,
    /// The resource that the request would create already exists.
    AlreadyExists,
    /// The state forbids it until something else changes.
    FailedPrecondition,
}

/// The error in a field of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// Required and not given.
    #[error("is required")]
    Missing,
    /// Not of the one length that is right.
    #[error("must be exactly {0} bytes long")]
    WrongLength(usize),
    /// Longer than allowed.
    #[error("must be at most {max} {unit} long")]
    TooLong {
        /// The bound.
        max: usize,
        /// What is counted.
        unit: &'static str,
    },
    /// Outside its range.
    #[error("must be from {min} to {max}")]
    OutOfRange {
        /// Least value.
        min: u64,
        /// Largest value.
        max: u64,
    },
    /// Not of the wanted form.
    #[error("must be {0}")]
    Malformed(&'static str),
    /// A value of an enumeration that means nothing.
    #[error("has an unknown value")]
    UnknownValue,
    /// Given together with a field that excludes it.
    #[error("can't be combined with {0}: set exactly one of them")]
    Conflict(&'static str),
}

/// Why an operation was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// A field of the request is wrong.
    #[error("{field} {problem}")]
    InvalidArgument {
        /// The field, as in the API.
        field: &'static str,
        /// What is wrong.
        problem: Problem,
    },
    /// The token is missing, unknown, or no longer allows anything. The answer is the same for all
    /// causes ([`crate::Rejection`] distinguishes them internally).
    #[error("the bearer token is not valid")]
    Unauthenticated,
    /// The role does not allow the operation.
    #[error("the role {role} does not allow {}", .operation.name())]
    AccessDenied {
        /// Role of the caller's token.
        role: Role,
        /// The caller's request.
        operation: Operation,
    },
    /// No policy allows it, or one denies it. The message is that of AWS, and names the key only as the
    /// caller did.
    #[error("{message}")]
    NotAuthorised {
        /// The caller's request.
        operation: Operation,
        /// Who may not do what, and what kind of policy is missing or denies it.
        message: Box<str>,
        /// Which statement denies it, or what is missing. Only for the audit log: the caller may not know the
        /// documents.
        cause: Box<str>,
    },
    /// No such key in this account and region.
    #[error("the key does not exist")]
    KeyNotFound,
    /// An ARN with another partition, region or account than the cluster's: the cluster has no such
    /// key or alias.
    #[error("the ARN belongs to another cluster: ARNs of this cluster begin with {ours}")]
    ForeignArn {
        /// What they begin with.
        ours: String,
        /// Whether it names an alias.
        is_alias: bool,
    },
    /// The key is disabled.
    #[error("the key {key} is disabled")]
    KeyDisabled {
        /// The key.
        key: KeyId,
    },
    /// The key's state forbids the operation.
    #[error("the key {key} is in state {}", .state.name())]
    KeyStateInvalid {
        /// The key.
        key: KeyId,
        /// Its state.
        state: KeyState,
    },
    /// Only its primary region can do that.
    #[error("this region has a replica of the key {key}: call {primary} for {}", .operation.name())]
    OfPrimaryRegion {
        /// The key.
        key: KeyId,
        /// The operation.
        operation: Operation,
        /// The primary region.
        primary: String,
    },
    /// Not for this kind of key.
    #[error("the key {key} is of a kind that does not support {}", .operation.name())]
    UnsupportedOperation {
        /// The key.
        key: KeyId,
        /// What was asked for.
        operation: Operation,
    },
    /// The key is a service's: its life is the cluster's alone.
    #[error("the key {key} belongs to a service, and only the cluster manages it")]
    KeyOfService {
        /// The key.
        key: KeyId,
    },
    /// The key is for something else.
    #[error("the key {key} has the usage {}", .usage.name())]
    KeyUsageInvalid {
        /// The key.
        key: KeyId,
        /// What it is for.
        usage: KeyUsage,
    },
    /// The key's material has no such algorithm.
    #[error("the key {key} has the spec {}, which does not support this algorithm", .spec.name())]
    AlgorithmInvalid {
        /// The key.
        key: KeyId,
        /// Kind of its material.
        spec: KeySpec,
    },
    /// The signature was not made by this key for this message: constant, without detail.
    #[error("the signature is not valid for this key and message")]
    InvalidSignature,
    /// The MAC was not made by this key for this message: constant, without detail.
    #[error("the MAC is not valid for this key and message")]
    InvalidMac,
    /// The request would have succeeded, but it was a dry run.
    #[error("this was a dry run; the request would have succeeded")]
    DryRun,
    /// The blob does not decrypt under the key and context given: constant,
    /// without detail.
    #[error("the ciphertext is not valid for this key and encryption context")]
    InvalidCiphertext,
    /// The ciphertext belongs to another key than the one that the request names. Returned only to
    /// callers who may decrypt, and reveals no more than the ciphertext, which names its key.
    #[error("the ciphertext does not belong to the key that the request names")]
    IncorrectKey,
    /// The client token was used for another request.
    #[error("the client token was already used for a different request")]
    IdempotencyMismatch,
    /// No such principal.
    #[error("the principal does not exist")]
    PrincipalNotFound,
    /// A principal has the name.
    #[error("the principal already exists")]
    PrincipalExists,
    /// A principal had the name.
    #[error("a deleted principal had this name: choose another one, or finish the upgrade first")]
    PrincipalDeleted,
    /// The principal has something that must be taken away first.
    #[error("the principal has policies, groups or access keys: remove them first")]
    PrincipalInUse,
    /// Nobody else could ever reach these objects.
    #[error("the user has KMIP objects: schedule their deletion, and wait for it")]
    PrincipalHasObjects,
    /// An operation on a KMIP object fails.
    #[error(transparent)]
    Kmip(#[from] strongroom_kmip::Failure),
    /// No such access key.
    #[error("the access key does not exist")]
    AccessKeyNotFound,
    /// No such identity provider.
    #[error("the identity provider does not exist")]
    IdentityProviderNotFound,
    /// The change waits for a second person.
    #[error("a second person must approve this change; then repeat the same call")]
    ApprovalRequired {
        /// Its id.
        change: ChangeId,
    },
    /// No such change waits.
    #[error("no such change waits: it was never asked for, was made or rejected, or has expired")]
    ChangeNotFound,
    /// No feed has this name.
    #[error("no feed has this name")]
    FeedNotFound,
    /// A feed has this name.
    #[error("a feed has this name: choose another one, or replace it")]
    FeedExists,
    /// The same person, or one that is not known.
    #[error(
        "somebody else must approve this change: neither who asked for it, nor who created the token that it \
         replaces"
    )]
    OwnChange,
    /// Another person created the credentials, and may have a copy.
    #[error(
        "others may have a copy of your credentials: run `strongroom token renew`, and use the new token. If that is \
         refused too, ask an administrator for a new token, and renew that one"
    )]
    SharedCredentials,
    /// No such token.
    #[error("the token does not exist")]
    TokenNotFound,
    /// The principal exists and does not have the role.
    #[error(
        "the principal does not have the role {role}{}: attach it first",
        if *.detached { ", because somebody detached it" } else { "" }
    )]
    RoleNotAttached {
        /// The role.
        role: Role,
        /// Whether it was taken away. Tools must then not attach it automatically.
        detached: bool,
    },
    /// A document that is no policy, or one that its author could not change again.
    #[error("{0}")]
    MalformedPolicy(Box<str>),
    /// No such policy.
    #[error("the policy does not exist; names of ready-made ones begin with strongroom/")]
    PolicyNotFound,
    /// Somebody has the policy.
    #[error(
        "the policy is in use by {users} users, groups and roles: detach it from all of them first"
    )]
    PolicyInUse {
        /// How many.
        users: u64,
    },
    /// A principal has another boundary.
    #[error("the principal already has a permissions boundary: remove it first")]
    BoundaryExists,
    /// No such group.
    #[error("the group does not exist")]
    GroupNotFound,
    /// A group of this name exists.
    #[error("the group already exists")]
    GroupExists,
    /// The group has members or policies.
    #[error("the group has members or policies: remove them first")]
    GroupInUse,
    /// A grant that can't be given.
    #[error("{0}")]
    MalformedGrant(Box<str>),
    /// No such grant, or none that the caller may retire.
    #[error("the grant does not exist")]
    GrantNotFound,
    /// The cluster would be left without a permanent way to administer it.
    #[error("this could leave the cluster without a permanent administrator: {}", .0.advice())]
    LastAdministrator(LockOut),
    /// The cluster was unsealed before; it can't be initialised again.
    #[error("the cluster is already initialised, and was unsealed")]
    AlreadyInitialised,
    /// Initialised, never unsealed, and under another init token.
    #[error("the cluster was initialised with another init token")]
    InitTokenMismatch,
    /// Something is left under the epoch, or it is the newest.
    #[error("the epoch {epoch} is in use")]
    EpochInUse {
        /// The epoch.
        epoch: u32,
    },
    /// The keyring has no such epoch.
    #[error("the epoch {epoch} does not exist")]
    EpochNotFound {
        /// The epoch.
        epoch: u32,
    },
    /// No such member.
    #[error("node {node} is not a member")]
    MemberNotFound {
        /// The node.
        node: NodeId,
    },
    /// The node is a member already.
    #[error("node {node} is already a member")]
    MemberExists {
        /// The node.
        node: NodeId,
    },
    /// Node ids only grow.
    #[error(
        "the node id was used before, or is lower than one that was: give the new node an id from \
         {next} on"
    )]
    NodeIdUsed {
        /// The least id that a new member can have.
        next: u64,
    },
    /// The cluster would have no member left.
    #[error("this is the last member: add another one first")]
    LastMember,
    /// Administrators gave it none.
    #[error(
        "the cluster has no CA: give it one with `strongroom cluster ca adopt`, or issue the node's \
         certificate with your own CA"
    )]
    NoCertificateAuthority,
    /// Unknown, used with another key, or expired: the answer is the same.
    #[error("the invitation is not valid, was used on another machine, or has expired")]
    InvitationInvalid,
    /// There is a certificate of the node already.
    #[error(
        "the invitation of node {node} was used. If it was not you, or if the node's private key is \
         lost, remove the node, and add one with a new id"
    )]
    InvitationUsed {
        /// The node.
        node: NodeId,
    },
    /// There are as many as there may be.
    #[error("{0}")]
    LimitExceeded(Limit),
    /// No such alias in this account and region.
    #[error("the alias does not exist")]
    AliasNotFound,
    /// An alias of this name exists.
    #[error("the alias already exists: update it, or delete it first")]
    AliasExists,
    /// An alias always names keys of one type and usage.
    #[error(
        "the alias belongs to a key of another type or usage: delete the alias, then create it \
         again"
    )]
    AliasTargetDiffers,
    /// No import token of this key, or one that was used.
    #[error("the import token is not valid for this key: get new parameters for the import")]
    InvalidImportToken,
    /// The import token has ended.
    #[error("the import token has expired: get new parameters for the import")]
    ExpiredImportToken,
    /// The material has the wrong kind or length, or is known although new material is required, or
    /// the other way round: constant, without detail.
    #[error("the key material is not the material that the key expects")]
    IncorrectKeyMaterial,
    /// The key never had material with this id.
    #[error("the key {key} has no key material with this id")]
    MaterialNotFound {
        /// The key.
        key: KeyId,
    },
    /// The key has material for its next rotation.
    #[error("the key {key} already has new material: rotate the key, or delete that material")]
    MaterialWaits {
        /// The key.
        key: KeyId,
    },
    /// The region has the key already.
    #[error("this region has the key already")]
    ReplicaExists,
    /// A primary key is deleted last.
    #[error(
        "the key {key} has replicas: delete them first, or make another region the primary one. A replica \
         exists until its waiting period is over"
    )]
    KeyHasReplicas {
        /// The key.
        key: KeyId,
    },
    /// A new region has not confirmed yet that it has the key.
    #[error(
        "the region {region} does not have the key {key} yet: finish its replication first, or forget the region"
    )]
    ReplicationInProgress {
        /// The key.
        key: KeyId,
        /// The region.
        region: String,
    },
    /// The store for backups lacks the material.
    #[error(
        "the material of {key} is new, and is held until the store for backups has it: see \
         `strongroom backup schedule show`"
    )]
    MaterialHeld {
        /// The key, or the KMIP object.
        key: KeyId,
    },
    /// Other regions lack the material of the last rotation.
    #[error("a rotation of the key {key} waits until all regions have its new material")]
    RotationInProgress {
        /// The key.
        key: KeyId,
    },
    /// The key has no material for a rotation.
    #[error("the key {key} has no new material for a rotation: import it first")]
    NoNewMaterial {
        /// The key.
        key: KeyId,
    },
    /// A policy has this name.
    #[error("the policy already exists")]
    PolicyExists,
    /// No such version of a policy.
    #[error("the policy has no such version")]
    PolicyVersionNotFound,
    /// No such inline policy.
    #[error("this user, role or group has no inline policy of that name")]
    InlinePolicyNotFound,
    /// The version is in force.
    #[error("this is the default version: make another one the default, or delete the policy")]
    PolicyVersionInUse,
    /// A provider has this URL.
    #[error("the identity provider already exists")]
    IdentityProviderExists,
    /// The call needs a setting of the cluster, with this name in `strongroom policy`.
    #[error(
        "this needs {0} permissions: see `strongroom policy lint`, then run `strongroom policy {0} on`"
    )]
    SettingIsOff(&'static str),
    /// The change would let a team reach beyond itself.
    #[error("{0}")]
    BeyondTeam(Box<str>),
}

/// What there may be no more of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Limit {
    /// Barrier epochs of the keyring.
    #[error("the keyring is full: first drop a barrier epoch that is not in use")]
    BarrierEpochs,
    /// Versions of a key, if rotations on demand create them.
    #[error("a key can have at most {max} versions from rotations on demand", max = limits::VERSIONS_ON_DEMAND_MAX)]
    Versions,
    /// Materials of a key, if its owner imports them.
    #[error("a key can have at most {max} imported materials", max = limits::IMPORTED_MATERIALS_MAX)]
    Materials,
    /// Feeds of audit events.
    #[error("a cluster can have at most {max} feeds", max = crate::FEEDS_MAX)]
    Feeds,
    /// Revoked certificates.
    #[error("at most {max} certificates can be revoked: reinstate those that have expired", max = limits::CERTIFICATES_MAX)]
    RevokedCertificates,
    /// Members of the cluster.
    #[error("a cluster can have at most {max} members", max = limits::MEMBERS_MAX)]
    Members,
    /// Aliases of a key.
    #[error("a key can have at most {max} aliases", max = limits::ALIASES_OF_KEY_MAX)]
    Aliases,
    /// Tags of a key.
    #[error(
        "a key can have at most {max} tags, with at most {bytes} bytes in total",
        max = limits::TAGS_OF_KEY_MAX,
        bytes = limits::TAGS_OF_KEY_BYTES_MAX
    )]
    Tags,
    /// Tags of a principal.
    #[error(
        "a principal or policy can have at most {max} tags, with at most {bytes} bytes in total",
        max = limits::TAGS_OF_KEY_MAX,
        bytes = limits::TAGS_OF_KEY_BYTES_MAX
    )]
    UserTags,
    /// Policies of a principal or group.
    #[error("a principal or group can have at most {max} policies", max = limits::POLICIES_OF_ONE_MAX)]
    Policies,
    /// Groups of a principal.
    #[error("a principal can belong to at most {max} groups", max = limits::GROUPS_OF_PRINCIPAL_MAX)]
    Groups,
    /// Access keys of a user.
    #[error(
        "a user can have at most {max} access keys: delete one first",
        max = limits::ACCESS_KEYS_OF_USER_MAX
    )]
    AccessKeys,
    /// Grants of a key.
    #[error(
        "a key can have at most {max} grantees, each with at most {grants} grants",
        max = limits::GRANTEES_OF_KEY_MAX,
        grants = limits::GRANTS_OF_GRANTEE_MAX
    )]
    Grants,
    /// Changes that wait for a second person.
    #[error(
        "{max} changes already wait for a second person: have some approved or rejected first",
        max = limits::PENDING_CHANGES_MAX
    )]
    PendingChanges,
    /// Those of a team or a KMIP client.
    #[error("too many changes wait for a second person ({of_team} of one team, or {all} in all): \
         have some approved or rejected first", of_team = limits::PENDING_CHANGES_OF_TEAM_MAX, all = limits::PENDING_CHANGES_MAX / 2)]
    ShareOfPendingChanges,
    /// Services that have keys.
    #[error("at most {max} services can have keys", max = limits::SERVICE_KEYS_MAX)]
    ServiceKeys,
    /// Services whose keys one principal made.
    #[error(
        "one principal can create the keys of at most {max} services",
        max = limits::SERVICE_KEYS_OF_PRINCIPAL_MAX
    )]
    ServiceKeysOfPrincipal,
    /// Versions of a policy.
    #[error("a policy can have at most {max} versions: delete one first", max = limits::POLICY_VERSIONS_MAX)]
    PolicyVersions,
    /// Size of an identity provider.
    #[error("the identity provider would be too large: remove tags or audiences")]
    IdentityProvider,
}

/// How a change would leave no administrator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockOut {
    /// It removes a right on which the call itself depends.
    OwnRights,
    /// The call's own token expires, and the change could remove the last token that does not.
    ExpiringCaller,
}

impl LockOut {
    /// What to do instead.
    #[must_use]
    pub const fn advice(self) -> &'static str {
        match self {
            Self::OwnRights => "another administrator must do it",
            Self::ExpiringCaller => "use an administrator's token that never expires",
        }
    }
}

impl Refusal {
    /// A wrong field.
    pub(crate) const fn invalid(field: &'static str, problem: Problem) -> Self {
        Self::InvalidArgument { field, problem }
    }

    /// Whether the caller lacks a right. Such refusals are recorded as denials.
    #[must_use]
    pub const fn is_denial(&self) -> bool {
        matches!(self, Self::AccessDenied { .. } | Self::NotAuthorised { .. })
    }

    /// Why a right is lacking, for those who manage access; `None` if it is no denial.
    #[must_use]
    pub fn cause(&self) -> Option<String> {
        match self {
            Self::AccessDenied { .. } => Some(format!("denied: {self}")),
            Self::NotAuthorised { cause, .. } => Some(cause.to_string()),
            _ => None,
        }
    }

    /// The reason in `ErrorInfo` and in the audit log.
    #[must_use]
    pub const fn reason(&self) -> Reason {
        match self {
            Self::InvalidArgument { .. } => Reason::InvalidArgument,
            Self::Unauthenticated => Reason::Unauthenticated,
            Self::AccessDenied { .. } | Self::NotAuthorised { .. } => Reason::AccessDenied,
            Self::MalformedPolicy(_) => Reason::MalformedPolicy,
            Self::MalformedGrant(_) | Self::BeyondTeam(_) => Reason::InvalidArgument,
            Self::PolicyExists => Reason::PolicyExists,
            Self::IdentityProviderExists => Reason::IdentityProviderExists,
            Self::SettingIsOff(_) => Reason::Unsupported,
            Self::PolicyNotFound | Self::PolicyVersionNotFound | Self::InlinePolicyNotFound => {
                Reason::PolicyNotFound
            }
            Self::PolicyInUse { .. } | Self::PolicyVersionInUse => Reason::PolicyInUse,
            Self::BoundaryExists => Reason::BoundaryExists,
            Self::GroupNotFound => Reason::GroupNotFound,
            Self::GroupExists => Reason::GroupExists,
            Self::GroupInUse => Reason::GroupInUse,
            Self::GrantNotFound => Reason::GrantNotFound,
            Self::KeyNotFound | Self::ForeignArn { is_alias: false, .. } => Reason::KeyNotFound,
            Self::KeyDisabled { .. } => Reason::KeyDisabled,
            // As AWS KMS has it (`KMSInvalidStateException`).
            Self::KeyStateInvalid { .. }
            | Self::MaterialWaits { .. }
            | Self::NoNewMaterial { .. }
            | Self::KeyHasReplicas { .. }
            | Self::ReplicationInProgress { .. } => Reason::KeyStateInvalid,
            Self::ReplicaExists => Reason::ReplicaExists,
            Self::RotationInProgress { .. } => Reason::RotationInProgress,
            Self::MaterialHeld { .. } => Reason::MaterialHeld,
            // One reason for both, as AWS KMS has it.
            Self::KeyUsageInvalid { .. } | Self::AlgorithmInvalid { .. } => Reason::InvalidKeyUsage,
            Self::UnsupportedOperation { .. } | Self::OfPrimaryRegion { .. } => Reason::Unsupported,
            Self::KeyOfService { .. } => Reason::KeyManagedByService,
            Self::InvalidSignature => Reason::InvalidSignature,
            Self::InvalidMac => Reason::InvalidMac,
            Self::DryRun => Reason::DryRun,
            Self::InvalidCiphertext => Reason::InvalidCiphertext,
            Self::IncorrectKey => Reason::IncorrectKey,
            Self::IdempotencyMismatch => Reason::IdempotencyMismatch,
            Self::PrincipalNotFound => Reason::PrincipalNotFound,
            Self::PrincipalExists | Self::PrincipalDeleted => Reason::PrincipalExists,
            Self::PrincipalInUse | Self::PrincipalHasObjects => Reason::PrincipalInUse,
            Self::Kmip(failure) => of_kmip(failure.cause).0,
            Self::AccessKeyNotFound => Reason::AccessKeyNotFound,
            Self::IdentityProviderNotFound => Reason::IdentityProviderNotFound,
            Self::ApprovalRequired { .. } => Reason::ApprovalRequired,
            Self::ChangeNotFound => Reason::ChangeNotFound,
            Self::FeedNotFound => Reason::FeedNotFound,
            Self::FeedExists => Reason::FeedExists,
            Self::OwnChange => Reason::OwnChange,
            Self::SharedCredentials => Reason::SharedCredentials,
            Self::TokenNotFound => Reason::TokenNotFound,
            Self::RoleNotAttached { .. } => Reason::RoleNotAttached,
            Self::LastAdministrator(_) => Reason::LastAdministrator,
            Self::AlreadyInitialised => Reason::AlreadyInitialised,
            Self::InitTokenMismatch => Reason::InitTokenMismatch,
            Self::EpochInUse { .. } => Reason::EpochInUse,
            Self::EpochNotFound { .. } => Reason::EpochNotFound,
            Self::MemberNotFound { .. } => Reason::MemberNotFound,
            Self::MemberExists { .. } => Reason::MemberExists,
            Self::NodeIdUsed { .. } => Reason::NodeIdUsed,
            Self::LastMember => Reason::LastMember,
            Self::NoCertificateAuthority => Reason::NoCertificateAuthority,
            Self::InvitationInvalid => Reason::InvitationInvalid,
            Self::InvitationUsed { .. } => Reason::InvitationUsed,
            Self::LimitExceeded(_) => Reason::LimitExceeded,
            Self::AliasNotFound | Self::ForeignArn { is_alias: true, .. } => Reason::AliasNotFound,
            Self::AliasExists => Reason::AliasExists,
            Self::AliasTargetDiffers => Reason::AliasTargetDiffers,
            Self::InvalidImportToken => Reason::InvalidImportToken,
            Self::ExpiredImportToken => Reason::ExpiredImportToken,
            Self::IncorrectKeyMaterial => Reason::IncorrectKeyMaterial,
            Self::MaterialNotFound { .. } => Reason::KeyMaterialNotFound,
        }
    }

    /// The class.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::InvalidArgument { .. }
            | Self::MalformedPolicy(_)
            | Self::MalformedGrant(_)
            | Self::BeyondTeam(_)
            | Self::InvalidCiphertext
            | Self::IncorrectKey
            | Self::InvalidSignature
            | Self::InvalidImportToken
            | Self::ExpiredImportToken
            | Self::IncorrectKeyMaterial
            | Self::InvalidMac => Class::InvalidArgument,
            Self::Unauthenticated => Class::Unauthenticated,
            Self::Kmip(failure) => of_kmip(failure.cause).1,
            Self::AccessDenied { .. } | Self::NotAuthorised { .. } | Self::InvitationInvalid => {
                Class::PermissionDenied
            }
            Self::KeyNotFound
            | Self::ForeignArn { .. }
            | Self::PrincipalNotFound
            | Self::TokenNotFound
            | Self::AccessKeyNotFound
            | Self::IdentityProviderNotFound
            | Self::ChangeNotFound
            | Self::FeedNotFound
            | Self::PolicyNotFound
            | Self::PolicyVersionNotFound
            | Self::InlinePolicyNotFound
            | Self::GroupNotFound
            | Self::GrantNotFound
            | Self::AliasNotFound
            | Self::MaterialNotFound { .. }
            | Self::MemberNotFound { .. }
            | Self::EpochNotFound { .. } => Class::NotFound,
            Self::AlreadyInitialised
            | Self::InitTokenMismatch
            | Self::IdempotencyMismatch
            | Self::MemberExists { .. }
            | Self::GroupExists
            | Self::PolicyExists
            | Self::IdentityProviderExists
            | Self::PrincipalExists
            | Self::PrincipalDeleted
            | Self::BoundaryExists
            | Self::ReplicaExists
            | Self::FeedExists
            | Self::AliasExists => Class::AlreadyExists,
            Self::KeyDisabled { .. }
            | Self::KeyStateInvalid { .. }
            | Self::MaterialWaits { .. }
            | Self::NoNewMaterial { .. }
            | Self::KeyHasReplicas { .. }
            | Self::ReplicationInProgress { .. }
            | Self::RotationInProgress { .. }
            | Self::MaterialHeld { .. }
            | Self::KeyUsageInvalid { .. }
            | Self::UnsupportedOperation { .. }
            | Self::OfPrimaryRegion { .. }
            | Self::KeyOfService { .. }
            | Self::AlgorithmInvalid { .. }
            | Self::DryRun
            | Self::RoleNotAttached { .. }
            | Self::LastAdministrator(_)
            | Self::EpochInUse { .. }
            | Self::PolicyInUse { .. }
            | Self::GroupInUse
            | Self::PolicyVersionInUse
            | Self::SettingIsOff(_)
            | Self::PrincipalInUse
            | Self::PrincipalHasObjects
            | Self::ApprovalRequired { .. }
            | Self::OwnChange
            | Self::SharedCredentials
            | Self::NodeIdUsed { .. }
            | Self::LastMember
            | Self::NoCertificateAuthority
            | Self::InvitationUsed { .. }
            | Self::LimitExceeded(_)
            | Self::AliasTargetDiffers => Class::FailedPrecondition,
        }
    }

    /// Metadata of `ErrorInfo`: lower-case keys, public values.
    #[must_use]
    pub fn metadata(&self) -> Vec<(&'static str, String)> {
        match self {
            Self::InvalidArgument { field, .. } => vec![("field", (*field).to_owned())],
            Self::AccessDenied { role, operation } => {
                vec![("role", role.name().to_owned()), ("operation", operation.name().to_owned())]
            }
            Self::NotAuthorised { operation, .. } => {
                vec![("operation", operation.name().to_owned())]
            }
            Self::KeyDisabled { key }
            | Self::KeyOfService { key }
            | Self::MaterialNotFound { key }
            | Self::MaterialWaits { key }
            | Self::KeyHasReplicas { key }
            | Self::ReplicationInProgress { key, .. }
            | Self::RotationInProgress { key }
            | Self::MaterialHeld { key }
            | Self::NoNewMaterial { key } => vec![("key_id", key.to_string())],
            Self::UnsupportedOperation { key, operation }
            | Self::OfPrimaryRegion { key, operation, .. } => {
                vec![("key_id", key.to_string()), ("operation", operation.name().to_owned())]
            }
            Self::AlgorithmInvalid { key, spec } => {
                vec![("key_id", key.to_string()), ("key_spec", spec.name().to_owned())]
            }
            Self::KeyStateInvalid { key, state } => {
                vec![("key_id", key.to_string()), ("key_state", state.name().to_owned())]
            }
            Self::KeyUsageInvalid { key, usage } => {
                vec![("key_id", key.to_string()), ("key_usage", usage.name().to_owned())]
            }
            Self::RoleNotAttached { role, detached } => {
                vec![("role", role.name().to_owned()), ("detached", detached.to_string())]
            }
            Self::Kmip(failure) => vec![("kmip_reason", failure.cause.reason().to_string())],
            Self::ApprovalRequired { change } => vec![("change_id", change.to_string())],
            Self::EpochInUse { epoch } | Self::EpochNotFound { epoch } => {
                vec![("epoch", epoch.to_string())]
            }
            _ => Vec::new(),
        }
    }
}

/// A KMIP object fails for the reasons for which a key would.
const fn of_kmip(cause: strongroom_kmip::Cause) -> (Reason, Class) {
    use strongroom_kmip::Cause;
    match cause {
        Cause::NotFound => (Reason::KeyNotFound, Class::NotFound),
        Cause::NameTaken => (Reason::AliasExists, Class::AlreadyExists),
        Cause::Ciphertext => (Reason::InvalidCiphertext, Class::InvalidArgument),
        Cause::Usage => (Reason::InvalidKeyUsage, Class::FailedPrecondition),
        Cause::State => (Reason::KeyStateInvalid, Class::FailedPrecondition),
        Cause::Disabled => (Reason::KeyDisabled, Class::FailedPrecondition),
        Cause::Limit => (Reason::LimitExceeded, Class::FailedPrecondition),
        _ => (Reason::InvalidArgument, Class::InvalidArgument),
    }
}

#[cfg(test)]
mod tests {
    use strongroom_compat_check::{Item, hold};

    use super::*;

    fn all() -> Vec<Refusal> {
        let key = KeyId::from_bytes([1; 16]);
        let problem = Problem::OutOfRange { min: 1, max: 2 };
        vec![
            Refusal::InvalidArgument { field: "count", problem },
            Refusal::Unauthenticated,
            Refusal::AccessDenied { role: Role::User, operation: Operation::CreateKey },
            Refusal::KeyNotFound,
            Refusal::KeyDisabled { key },
            Refusal::KeyStateInvalid { key, state: KeyState::PendingDeletion },
            Refusal::KeyUsageInvalid { key, usage: KeyUsage::SignVerify },
            Refusal::UnsupportedOperation { key, operation: Operation::RotateKeyOnDemand },
            Refusal::KeyOfService { key },
            Refusal::InvalidSignature,
            Refusal::InvalidMac,
            Refusal::DryRun,
            Refusal::InvalidCiphertext,
            Refusal::IncorrectKey,
            Refusal::IdempotencyMismatch,
            Refusal::PrincipalNotFound,
            Refusal::TokenNotFound,
            Refusal::RoleNotAttached { role: Role::User, detached: false },
            Refusal::LastAdministrator(LockOut::OwnRights),
            Refusal::AlreadyInitialised,
            Refusal::InitTokenMismatch,
            Refusal::EpochInUse { epoch: 1 },
            Refusal::EpochNotFound { epoch: 1 },
            Refusal::NoCertificateAuthority,
            Refusal::InvitationInvalid,
            Refusal::InvitationUsed { node: NodeId::new(1).unwrap() },
            Refusal::LimitExceeded(Limit::Tags),
            Refusal::AliasNotFound,
            Refusal::AliasExists,
            Refusal::AliasTargetDiffers,
            Refusal::InvalidImportToken,
            Refusal::ExpiredImportToken,
            Refusal::IncorrectKeyMaterial,
            Refusal::MaterialNotFound { key },
            Refusal::MalformedPolicy("it has no statement".into()),
            Refusal::PolicyNotFound,
            Refusal::PolicyInUse { users: 2 },
            Refusal::BoundaryExists,
            Refusal::GroupNotFound,
            Refusal::GroupExists,
            Refusal::GroupInUse,
            Refusal::GrantNotFound,
            Refusal::PrincipalExists,
            Refusal::PrincipalInUse,
            Refusal::AccessKeyNotFound,
            Refusal::IdentityProviderNotFound,
            Refusal::ApprovalRequired { change: ChangeId::from_bytes([1; 16]) },
            Refusal::ChangeNotFound,
            Refusal::FeedNotFound,
            Refusal::FeedExists,
            Refusal::PolicyExists,
            Refusal::IdentityProviderExists,
            Refusal::OwnChange,
            Refusal::SharedCredentials,
            Refusal::ReplicaExists,
            Refusal::RotationInProgress { key },
            Refusal::MaterialHeld { key },
        ]
    }

    #[test]
    fn each_refusal_has_a_reason_of_its_own_but_for_limits() {
        let mut reasons: Vec<_> = all().iter().map(Refusal::reason).collect();
        reasons.retain(|reason| *reason != Reason::LimitExceeded);
        let others = reasons.len();
        reasons.sort_unstable();
        reasons.dedup();
        assert_eq!(reasons.len(), others);
    }

    #[test]
    fn a_wrong_usage_and_a_wrong_algorithm_have_one_reason() {
        let key = KeyId::from_bytes([1; 16]);
        let algorithm = Refusal::AlgorithmInvalid { key, spec: KeySpec::Rsa2048 };
        let usage = Refusal::KeyUsageInvalid { key, usage: KeyUsage::SignVerify };
        assert_eq!(algorithm.reason(), usage.reason());
        assert_eq!(algorithm.class(), usage.class());
    }

    #[test]
    fn an_invalid_ciphertext_is_told_without_detail() {
        assert!(Refusal::InvalidCiphertext.metadata().is_empty());
        assert!(Refusal::IncorrectKey.metadata().is_empty());
        assert_eq!(Refusal::InvalidCiphertext.class(), Class::InvalidArgument);
    }

    #[test]
    fn messages_are_one_line_that_ends_without_a_stop() {
        for refusal in all() {
            let text = refusal.to_string();
            assert!(!text.is_empty() && !text.contains('\n') && !text.ends_with('.'), "{text}");
        }
        assert_eq!(all()[0].to_string(), "count must be from 1 to 2");
        let denied = "the role user does not allow CreateKey";
        assert_eq!(all()[2].to_string(), denied);
    }
    #[test]
    fn reasons_and_classes_of_refusals_are_as_recorded() {
        let classes: std::collections::BTreeMap<_, _> =
            all().iter().map(|one| (one.reason().text(), one.class())).collect();
        let item = |(reason, class)| Item::new(reason).with(format!("{class:?}"));
        hold("reasons", "refusal", classes.into_iter().map(item));
    }
}
