//! Refusals: the reasons why an operation is rejected.
//!
//! A refusal is an ordinary outcome, and is the same on every node that decides on the same rows.
//! Its text reveals nothing that the caller may not know, and never repeats a secret.

mod codes;
pub(crate) mod limit;

use strongroom_audit::Operation;
use strongroom_base::{ChangeId, KeyId, KeyVersion, NodeId, UnixMillis};
use strongroom_crypto::{KeySpec, KeyUsage};
use strongroom_operations::DenialKind;
use strongroom_policy::{Action, PolicyParseError};

pub use strongroom_base::fields::FieldProblem;

pub use self::limit::{FEEDS_MAX, QuotaKind};
use crate::{Role, clocks::leap_advice, rows::KeyState};

/// The category of a refusal. The gRPC layer maps it to the status code with the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RefusalClass {
    /// The request itself is invalid, regardless of the state.
    InvalidArgument,
    /// The request has no valid credentials.
    Unauthenticated,
    /// The caller is authenticated, but lacks permission.
    PermissionDenied,
    /// The resource that the request names does not exist.
    NotFound,
    /// The resource that the request would create already exists.
    AlreadyExists,
    /// The current state does not allow the request.
    FailedPrecondition,
    /// The caller has used up a budget that refills with time.
    ResourceExhausted,
}

/// Why an operation was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// A field of the request is invalid.
    #[error("{field} {problem}")]
    InvalidArgument {
        /// The field's name in the API.
        field: &'static str,
        problem: FieldProblem,
    },
    /// The request would replace a value that differs from the one that its author has seen.
    #[error(
        "{subject} has changed meanwhile, so it was not replaced: read it again, and request your \
         change again"
    )]
    ChangedMeanwhile {
        /// The name of the request's field that has the precondition.
        field: &'static str,
        /// What has changed, such as `the policy`.
        subject: &'static str,
    },
    /// The credentials are missing, unknown or no longer valid. The response is the same for every
    /// cause; [`crate::AuthenticationFailure`] distinguishes them internally.
    #[error("the bearer token is not valid")]
    Unauthenticated,
    /// The caller's fixed role does not allow the operation.
    #[error("the role {role} does not allow {}", .operation.name())]
    AccessDenied {
        /// The fixed role of the caller's token.
        role: Role,
        operation: Operation,
    },
    /// No policy allows the request, or a policy denies it. The message is worded as in AWS, and
    /// names the key only in the way that the caller did.
    #[error("{message}")]
    NotAuthorised {
        operation: Operation,
        /// The message for the caller: who may not do what, and which kind of policy is missing or
        /// denies it.
        message: Box<str>,
        /// Which statement denies the request, or what is missing. Only for the audit log, because
        /// the caller may not be allowed to read the policies.
        cause: Box<str>,
        /// The cause in machine-readable form. Also only for the audit log.
        kind: DenialKind,
        /// The action that the message names, if any.
        action: Option<Action>,
        /// The caller's team, which the message shows in the caller's ARN.
        team: Option<Box<str>>,
    },
    /// The request, or this item of it, was refused for some other reason, and the caller's refusals
    /// have used up their budget in the audit log.
    #[error(
        "this was refused, like too many other recent calls of this principal; nothing was done"
    )]
    DenialLimit,
    /// The key does not exist in this account and region.
    #[error("the key does not exist")]
    KeyNotFound,
    /// An ARN has a different partition, region or account from the cluster's, so the cluster has
    /// no such key or alias.
    #[error("the ARN belongs to another cluster: ARNs of this cluster begin with {ours}")]
    ForeignArn {
        /// The prefix of this cluster's ARNs.
        ours: String,
        /// Whether the ARN is that of an alias.
        is_alias: bool,
    },
    #[error("the key {key} is disabled")]
    KeyDisabled { key: KeyId },
    /// The key's state does not allow the operation.
    #[error("the key {key} is in state {}", .state.name())]
    KeyStateInvalid { key: KeyId, state: KeyState },
    /// The operation is possible only in the multi-Region key's primary region, and this region has
    /// a replica.
    #[error("this region has a replica of the key {key}: call {primary} for {}", .operation.name())]
    OfPrimaryRegion { key: KeyId, operation: Operation, primary: String },
    /// This kind of key does not support the operation.
    #[error("the key {key} is of a kind that does not support {}", .operation.name())]
    UnsupportedOperation { key: KeyId, operation: Operation },
    /// The ciphertext is under a key version that was retired.
    #[error(
        "version {} of the key {key} is retired: an administrator can let it decrypt again with \
         `strongroom key retire-versions {key} --before {}`",
        .version.0,
        .version.0
    )]
    VersionRetired { key: KeyId, version: KeyVersion },
    /// The key is a service-managed key, whose life cycle only the cluster controls.
    #[error("the key {key} belongs to a service, and only the cluster manages it")]
    KeyOfService { key: KeyId },
    /// The key's usage does not match the operation.
    #[error("the key {key} has the usage {}", .usage.name())]
    KeyUsageInvalid { key: KeyId, usage: KeyUsage },
    /// The key's spec does not support the algorithm.
    #[error("the key {key} has the spec {}, which does not support this algorithm", .spec.name())]
    AlgorithmInvalid { key: KeyId, spec: KeySpec },
    /// The signature is not valid for this key and message. Deliberately carries no detail.
    #[error("the signature is not valid for this key and message")]
    InvalidSignature,
    /// The MAC is not valid for this key and message. Deliberately carries no detail.
    #[error("the MAC is not valid for this key and message")]
    InvalidMac,
    /// The request would have succeeded, but it was a dry run.
    #[error("this was a dry run; the request would have succeeded")]
    DryRun,
    /// The ciphertext does not decrypt with the given key and encryption context. Deliberately
    /// carries no detail.
    #[error("the ciphertext is not valid for this key and encryption context")]
    InvalidCiphertext,
    /// The ciphertext belongs to a different key from the one that the request names. This is
    /// returned only to callers who may decrypt, and reveals no more than the ciphertext itself,
    /// which names its key.
    #[error("the ciphertext does not belong to the key that the request names")]
    IncorrectKey,
    /// The client token was already used for a different request.
    #[error("the client token was already used for a different request")]
    IdempotencyMismatch,
    /// The user or role does not exist.
    #[error("the principal does not exist")]
    PrincipalNotFound,
    /// A user or role with this name already exists.
    #[error("the principal already exists")]
    PrincipalExists,
    /// A token request would create a user with the name of a deleted one, but did not opt in to
    /// reusing the name.
    #[error(
        "a user with this name was deleted: to create a new one, give --reuse-name, or run `strongroom user create` first"
    )]
    NameNotReused,
    /// A token request would create a user with the name of a role, which is probably a mistake.
    #[error(
        "a role has this name, and roles have no tokens: for a user beside it, run `strongroom user create` first"
    )]
    NameOfRole,
    /// No user has this name, but a role has.
    #[error("the principal does not exist: a role has this name, so write role/NAME")]
    PrincipalIsRole,
    /// A name in a search of the audit log or the journal belongs to nothing.
    #[error("{message}")]
    SearchedNameNotFound {
        /// The reason for the kind of thing that is missing.
        reason: strongroom_operations::Reason,
        message: Box<str>,
    },
    /// The request would give credentials to a user who is locked out.
    #[error("the user is locked out, and gets no credentials until `strongroom user unlock`")]
    LockedOut,
    /// The request would start a period while a leap of the members' clocks is pending.
    #[error(
        "the nodes' clocks have leapt ahead, so nothing that expires or waits can begin: {}",
        leap_advice(*.median)
    )]
    ClockLeap {
        /// What the clocks show.
        median: UnixMillis,
    },
    /// The request would activate an access key that a lock-out revoked.
    #[error("this access key ended when its user was locked out: delete it, and create a new one")]
    EndedByLockOut,
    /// A name or credential in a lock-out request belongs to nobody.
    #[error("number {} of the names and credentials belongs to nobody, so nothing was done", .position + 1)]
    SuspectNotFound {
        /// The zero-based position of that name or credential in the request.
        position: usize,
    },
    /// The principal does not exist, because it was deleted.
    #[error("the principal does not exist: it was deleted")]
    PrincipalGone {
        /// The owner of the file that pruned the principal, if it was pruned.
        pruned_by: Option<Box<str>>,
    },
    /// The principal can't be deleted while it has policies, groups or access keys.
    #[error("the principal has policies, groups or access keys: remove them first")]
    PrincipalInUse,
    /// The user can't be deleted while it has KMIP objects, because nobody else could ever reach
    /// them.
    #[error("the user has KMIP objects: schedule their deletion, and wait for it")]
    PrincipalHasObjects,
    /// An operation on a KMIP object failed.
    #[error(transparent)]
    Kmip(#[from] strongroom_kmip::KmipFailure),
    #[error("the access key does not exist")]
    AccessKeyNotFound,
    #[error("the identity provider does not exist")]
    IdentityProviderNotFound,
    /// The change needs another person's approval, and is stored as a pending change.
    #[error(
        "a second person must approve this change; then repeat the same call. If nobody can, holders of \
         shares can give emergency access"
    )]
    ApprovalRequired { change: ChangeId },
    /// There is no pending change with this id.
    #[error("no such change waits: it was never asked for, was made or rejected, or has expired")]
    ChangeNotFound,
    /// An approved plan does not cover this step.
    #[error(
        "the approved plan does not cover this step: it is not the next one, or its request or the \
         cluster has changed since the plan was requested"
    )]
    NotInPlan,
    /// No audit feed has this name.
    #[error("no feed has this name")]
    FeedNotFound,
    /// An audit feed with this name already exists.
    #[error("a feed has this name: choose another one, or replace it")]
    FeedExists,
    /// The caller can't approve this change: it requested it, created the token that the change
    /// replaces, or can't be identified as a person.
    #[error(
        "somebody else must approve this change: neither who asked for it, nor who created the token that it \
         replaces. If nobody else can, holders of shares can give emergency access"
    )]
    OwnChange,
    /// Someone else created the caller's credentials and may have kept a copy, so they don't prove
    /// who is calling.
    #[error(
        "others may have a copy of your credentials: run `strongroom token renew`, and use the new token. If that is \
         refused too, ask an administrator for a new token, and renew that one"
    )]
    SharedCredentials,
    #[error("the token does not exist")]
    TokenNotFound,
    /// The user does not have the requested fixed role.
    #[error(
        "the principal does not have the role {role}{}: attach it first",
        if *.detached { ", because somebody detached it" } else { "" }
    )]
    RoleNotAttached {
        role: Role,
        /// Whether the role was deliberately detached. If so, tools must not attach it again
        /// automatically.
        detached: bool,
    },
    /// The document is not a valid policy.
    #[error("{0}")]
    MalformedPolicy(Box<str>),
    /// A policy names a principal that no caller can be.
    #[error("{0}")]
    InvalidPrincipalInPolicy(Box<str>),
    /// A new key policy would prevent its author from changing it again.
    #[error("{0}")]
    KeyPolicyLockout(Box<str>),
    #[error("the policy does not exist; names of ready-made ones begin with strongroom/")]
    PolicyNotFound,
    /// The policy can't be deleted, because it is still in use.
    #[error(
        "the policy is in use by {}: detach it first",
        if *.users == 1 {
            "1 user, group or role".to_owned()
        } else {
            format!("{} users, groups or roles", .users)
        }
    )]
    PolicyInUse {
        /// The number of users, groups and roles that use the policy.
        users: u64,
    },
    /// The principal already has a different permissions boundary.
    #[error("the principal already has a permissions boundary: remove it first")]
    BoundaryExists,
    #[error("the group does not exist")]
    GroupNotFound,
    #[error("the group already exists")]
    GroupExists,
    /// The group can't be deleted while it has members or policies.
    #[error("the group has members or policies: remove them first")]
    GroupInUse,
    /// The requested grant is not valid.
    #[error("{0}")]
    MalformedGrant(Box<str>),
    /// The grant does not exist, or the caller may not retire it.
    #[error("the grant does not exist")]
    GrantNotFound,
    /// The change could leave the cluster without a non-expiring administrator token.
    #[error("this could leave the cluster without a permanent administrator: {}", .0.advice())]
    LastAdministrator(LastAdministratorRisk),
    /// The cluster has been unsealed before, so it can't be initialised again.
    #[error("the cluster is already initialised, and was unsealed")]
    AlreadyInitialised,
    /// The cluster was initialised with a different init token, and has not been unsealed yet.
    #[error("the cluster was initialised with another init token")]
    InitTokenMismatch,
    /// The keyring epoch can't be dropped, because it is the newest or data is still encrypted
    /// under it.
    #[error("the epoch {epoch} is in use")]
    EpochInUse { epoch: u32 },
    /// The keyring has no such epoch.
    #[error("the epoch {epoch} does not exist")]
    EpochNotFound { epoch: u32 },
    /// The node is not a member of the cluster.
    #[error("node {node} is not a member")]
    MemberNotFound { node: NodeId },
    /// The node is already a member of the cluster.
    #[error("node {node} is already a member")]
    MemberExists { node: NodeId },
    /// A new member's node id must be higher than every id used before.
    #[error(
        "the node id was used before, or is lower than one that was: give the new node an id from \
         {next} on"
    )]
    NodeIdUsed {
        /// The lowest id that a new member can have.
        next: u64,
    },
    /// The cluster would have no member left.
    #[error("this is the last member: add another one first")]
    LastMember,
    /// The cluster has no CA of its own with which to issue node certificates.
    #[error(
        "the cluster has no CA: give it one with `strongroom cluster ca adopt`, or issue the node's \
         certificate with your own CA"
    )]
    NoCertificateAuthority,
    /// The invitation is unknown, expired, or was used with another public key. The response is the
    /// same in all cases.
    #[error("the invitation is not valid, was used on another machine, or has expired")]
    InvitationInvalid,
    /// The node's invitation was already used, so a certificate for the node exists.
    #[error(
        "the invitation of node {node} was used. If it was not you, or if the node's private key is \
         lost, remove the node, and add one with a new id"
    )]
    InvitationUsed { node: NodeId },
    /// The change would exceed a quota.
    #[error("{0}")]
    LimitExceeded(QuotaKind),
    /// The alias does not exist in this account and region.
    #[error("the alias does not exist")]
    AliasNotFound,
    /// The alias does not exist, but has named a key that still does. Only `DescribeKey` says so.
    #[error("the alias does not exist: it was deleted")]
    AliasDeleted { key: KeyId },
    #[error("the alias already exists: update it, or delete it first")]
    AliasExists,
    /// An alias can be moved only to a key of the same type and usage.
    #[error(
        "the alias belongs to a key of another type or usage: delete the alias, then create it \
         again"
    )]
    AliasTargetDiffers,
    /// The import token does not belong to this key, or was already used.
    #[error("the import token is not valid for this key: get new parameters for the import")]
    InvalidImportToken,
    #[error("the import token has expired: get new parameters for the import")]
    ExpiredImportToken,
    /// The imported key material has the wrong type or length, or is already known when new
    /// material is required, or the reverse. Deliberately carries no detail.
    #[error("the key material is not the material that the key expects")]
    IncorrectKeyMaterial,
    /// The key never had material with this id.
    #[error("the key {key} has no key material with this id")]
    MaterialNotFound { key: KeyId },
    /// The key already has imported material that is waiting for the next rotation.
    #[error("the key {key} already has new material: rotate the key, or delete that material")]
    MaterialWaits { key: KeyId },
    /// This region already has the multi-Region key.
    #[error("this region has the key already")]
    ReplicaExists,
    /// A primary key can't be deleted while it has replicas.
    #[error(
        "the key {key} has replicas: delete them first, or make another region the primary one. A replica \
         exists until its waiting period is over"
    )]
    KeyHasReplicas { key: KeyId },
    /// A new replica region has not yet confirmed that it has the key.
    #[error(
        "the region {region} does not have the key {key} yet: finish its replication first, or forget the region"
    )]
    ReplicationInProgress { key: KeyId, region: String },
    /// The key material is new, and can't be used until continuous backup has copied it to the
    /// backup location.
    #[error(
        "the material of {key} is new, and is held until the backup location has it: see \
         `strongroom backup schedule show`"
    )]
    MaterialHeld {
        /// The id of the key or KMIP object.
        key: KeyId,
    },
    /// The previous rotation is waiting until all regions have its new material.
    #[error("a rotation of the key {key} waits until all regions have its new material")]
    RotationInProgress { key: KeyId },
    /// The key has no newly imported material to rotate to.
    #[error("the key {key} has no new material for a rotation: import it first")]
    NoNewMaterial { key: KeyId },
    #[error("the policy already exists")]
    PolicyExists,
    #[error("the policy has no such version")]
    PolicyVersionNotFound,
    #[error("this user, role or group has no inline policy of that name")]
    InlinePolicyNotFound,
    /// The default version of a policy can't be deleted.
    #[error("this is the default version: make another one the default, or delete the policy")]
    PolicyVersionInUse,
    /// An identity provider with this URL already exists.
    #[error("the identity provider already exists")]
    IdentityProviderExists,
    /// The request could succeed only since the migration, which an administrator has yet to accept.
    #[error(
        "this is held back, because the upgrade could give somebody more access: an administrator must run `strongroom cluster migration`"
    )]
    HeldByMigration,
    /// The change would break the isolation of a team, for example by giving its policies or its
    /// name prefix to an outsider.
    #[error("{0}")]
    BeyondTeam(Box<str>),
}

/// The way in which a refused change could have left the cluster without an administrator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastAdministratorRisk {
    /// The change removes a right on which the request itself depends.
    OwnRights,
    /// The caller's own token expires, and the change could remove the last token that does not.
    ExpiringCaller,
    /// The caller or the last administrator would be locked out.
    NobodyLeft,
}

impl LastAdministratorRisk {
    /// Returns advice for the caller on what to do instead.
    #[must_use]
    pub const fn advice(self) -> &'static str {
        match self {
            Self::NobodyLeft => {
                "you can't lock out yourself or the last administrator, so nothing was done. Run \
                 `strongroom token create --user NEW-NAME --role administrator`, and repeat this \
                 with that token"
            }
            Self::OwnRights => "another administrator must do it",
            Self::ExpiringCaller => "use an administrator's token that never expires",
        }
    }
}

impl Refusal {
    /// Creates an `InvalidArgument` refusal for a field of the request.
    pub(crate) const fn invalid(field: &'static str, problem: FieldProblem) -> Self {
        Self::InvalidArgument { field, problem }
    }

    /// Creates a `NotAuthorised` refusal for a denial that does not come from evaluating a policy.
    #[must_use]
    pub fn not_authorised(
        operation: Operation,
        kind: DenialKind,
        message: &str,
        cause: &str,
    ) -> Self {
        let (message, cause) = (message.into(), cause.into());
        Self::NotAuthorised { operation, message, cause, kind, action: None, team: None }
    }

    /// Creates the refusal for a policy document that can't be parsed.
    pub(crate) fn from_policy_parse_error(error: &PolicyParseError) -> Self {
        let message = error.to_string().into();
        match error.problem() {
            strongroom_policy::PolicyProblem::Principal { .. } => {
                Self::InvalidPrincipalInPolicy(message)
            }
            _ => Self::MalformedPolicy(message),
        }
    }

    /// Converts the result of validating a field into a refusal that names the field.
    pub(crate) fn for_field<T>(
        field: &'static str,
        checked: Result<T, FieldProblem>,
    ) -> Result<T, Self> {
        checked.map_err(|problem| Self::invalid(field, problem))
    }

    /// Returns whether the refusal is for lack of permission. The audit log records such refusals
    /// as denials.
    #[must_use]
    pub const fn is_denial(&self) -> bool {
        matches!(self, Self::AccessDenied { .. } | Self::NotAuthorised { .. })
    }

    /// Returns whether the refusal is the regular end of an allowed request, which always gets its own
    /// audit event.
    pub(crate) const fn ends_allowed_request(&self) -> bool {
        matches!(self, Self::DryRun | Self::ApprovalRequired { .. })
    }

    /// Marks a denial as being about a key that does not exist. Only the audit log shows this.
    pub(crate) fn for_missing_key(mut self) -> Self {
        if let Self::NotAuthorised { kind, .. } = &mut self {
            *kind = DenialKind::MissingKey;
        }
        self
    }

    /// Returns the kind of denial, or `None` if the refusal is not a denial.
    pub(crate) const fn denial_kind(&self) -> Option<DenialKind> {
        match self {
            Self::AccessDenied { .. } => Some(DenialKind::FixedRole),
            Self::NotAuthorised { kind, .. } => Some(*kind),
            _ => None,
        }
    }

    /// Returns the detailed cause of a denial, for people who manage access. Returns `None` if the
    /// refusal is not a denial.
    #[must_use]
    pub fn cause(&self) -> Option<String> {
        match self {
            Self::AccessDenied { .. } => Some(format!("denied: {self}")),
            Self::NotAuthorised { cause, .. } => Some(cause.to_string()),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
