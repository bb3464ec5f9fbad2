//! The machine-readable parts of a refusal: its reason, class and metadata.

use strongroom_audit::Reason;
use strongroom_operations::ErrorCause;

use super::{LastAdministratorRisk, Refusal, RefusalClass};

impl Refusal {
    /// Returns the reason that appears in gRPC's `ErrorInfo` and in the audit log.
    #[must_use]
    pub const fn reason(&self) -> Reason {
        match self {
            Self::InvalidArgument { .. } | Self::ChangedMeanwhile { .. } => Reason::InvalidArgument,
            Self::Unauthenticated => Reason::Unauthenticated,
            Self::DenialLimit => Reason::DenialLimit,
            Self::AccessDenied { .. } | Self::NotAuthorised { .. } => Reason::AccessDenied,
            Self::MalformedPolicy(_)
            | Self::InvalidPrincipalInPolicy(_)
            | Self::KeyPolicyLockout(_) => Reason::MalformedPolicy,
            Self::MalformedGrant(_) | Self::BeyondTeam(_) => Reason::InvalidArgument,
            Self::PolicyExists => Reason::PolicyExists,
            Self::IdentityProviderExists => Reason::IdentityProviderExists,
            Self::HeldByMigration => Reason::Unsupported,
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
            // AWS KMS reports all these as `KMSInvalidStateException`.
            Self::KeyStateInvalid { .. }
            | Self::MaterialWaits { .. }
            | Self::NoNewMaterial { .. }
            | Self::KeyHasReplicas { .. }
            | Self::ReplicationInProgress { .. } => Reason::KeyStateInvalid,
            Self::ReplicaExists => Reason::ReplicaExists,
            Self::RotationInProgress { .. } => Reason::RotationInProgress,
            Self::MaterialHeld { .. } => Reason::MaterialHeld,
            Self::VersionRetired { .. } => Reason::KeyVersionRetired,
            // AWS KMS also uses one reason for both.
            Self::KeyUsageInvalid { .. } | Self::AlgorithmInvalid { .. } => Reason::InvalidKeyUsage,
            Self::UnsupportedOperation { .. } | Self::OfPrimaryRegion { .. } => Reason::Unsupported,
            Self::KeyOfService { .. } => Reason::KeyManagedByService,
            Self::InvalidSignature => Reason::InvalidSignature,
            Self::InvalidMac => Reason::InvalidMac,
            Self::DryRun => Reason::DryRun,
            Self::InvalidCiphertext => Reason::InvalidCiphertext,
            Self::IncorrectKey => Reason::IncorrectKey,
            Self::IdempotencyMismatch => Reason::IdempotencyMismatch,
            Self::PrincipalNotFound | Self::PrincipalGone { .. } | Self::PrincipalIsRole => {
                Reason::PrincipalNotFound
            }
            Self::SearchedNameNotFound { reason, .. } => *reason,
            Self::PrincipalExists | Self::NameNotReused | Self::NameOfRole => {
                Reason::PrincipalExists
            }
            Self::PrincipalInUse | Self::PrincipalHasObjects => Reason::PrincipalInUse,
            Self::Kmip(failure) => kmip_reason_and_class(failure.cause).0,
            Self::AccessKeyNotFound => Reason::AccessKeyNotFound,
            Self::IdentityProviderNotFound => Reason::IdentityProviderNotFound,
            Self::ApprovalRequired { .. } => Reason::ApprovalRequired,
            Self::ChangeNotFound => Reason::ChangeNotFound,
            Self::NotInPlan => Reason::NotInPlan,
            Self::FeedNotFound => Reason::FeedNotFound,
            Self::FeedExists => Reason::FeedExists,
            Self::OwnChange => Reason::OwnChange,
            Self::SharedCredentials => Reason::SharedCredentials,
            Self::TokenNotFound => Reason::TokenNotFound,
            Self::RoleNotAttached { .. } => Reason::RoleNotAttached,
            Self::LastAdministrator(_) => Reason::LastAdministrator,
            Self::LockedOut | Self::EndedByLockOut => Reason::LockedOut,
            Self::ClockLeap { .. } => Reason::ClockLeap,
            Self::SuspectNotFound { .. } => Reason::PrincipalNotFound,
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
            Self::AliasNotFound
            | Self::AliasDeleted { .. }
            | Self::ForeignArn { is_alias: true, .. } => Reason::AliasNotFound,
            Self::AliasExists => Reason::AliasExists,
            Self::AliasTargetDiffers => Reason::AliasTargetDiffers,
            Self::InvalidImportToken => Reason::InvalidImportToken,
            Self::ExpiredImportToken => Reason::ExpiredImportToken,
            Self::IncorrectKeyMaterial => Reason::IncorrectKeyMaterial,
            Self::MaterialNotFound { .. } => Reason::KeyMaterialNotFound,
        }
    }

    /// Returns the refusal's class, which determines the gRPC status code.
    #[must_use]
    pub const fn class(&self) -> RefusalClass {
        match self {
            Self::InvalidArgument { .. }
            | Self::ChangedMeanwhile { .. }
            | Self::MalformedPolicy(_)
            | Self::InvalidPrincipalInPolicy(_)
            | Self::KeyPolicyLockout(_)
            | Self::MalformedGrant(_)
            | Self::BeyondTeam(_)
            | Self::InvalidCiphertext
            | Self::IncorrectKey
            | Self::InvalidSignature
            | Self::InvalidImportToken
            | Self::ExpiredImportToken
            | Self::IncorrectKeyMaterial
            | Self::InvalidMac => RefusalClass::InvalidArgument,
            Self::Unauthenticated => RefusalClass::Unauthenticated,
            Self::DenialLimit => RefusalClass::ResourceExhausted,
            Self::Kmip(failure) => kmip_reason_and_class(failure.cause).1,
            Self::AccessDenied { .. } | Self::NotAuthorised { .. } | Self::InvitationInvalid => {
                RefusalClass::PermissionDenied
            }
            Self::KeyNotFound
            | Self::ForeignArn { .. }
            | Self::PrincipalNotFound
            | Self::PrincipalIsRole
            | Self::SearchedNameNotFound { .. }
            | Self::SuspectNotFound { .. }
            | Self::PrincipalGone { .. }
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
            | Self::AliasDeleted { .. }
            | Self::MaterialNotFound { .. }
            | Self::MemberNotFound { .. }
            | Self::EpochNotFound { .. } => RefusalClass::NotFound,
            Self::AlreadyInitialised
            | Self::InitTokenMismatch
            | Self::IdempotencyMismatch
            | Self::MemberExists { .. }
            | Self::GroupExists
            | Self::PolicyExists
            | Self::IdentityProviderExists
            | Self::PrincipalExists
            | Self::NameNotReused
            | Self::NameOfRole
            | Self::BoundaryExists
            | Self::ReplicaExists
            | Self::FeedExists
            | Self::AliasExists => RefusalClass::AlreadyExists,
            Self::KeyDisabled { .. }
            | Self::KeyStateInvalid { .. }
            | Self::MaterialWaits { .. }
            | Self::NoNewMaterial { .. }
            | Self::KeyHasReplicas { .. }
            | Self::ReplicationInProgress { .. }
            | Self::RotationInProgress { .. }
            | Self::MaterialHeld { .. }
            | Self::VersionRetired { .. }
            | Self::KeyUsageInvalid { .. }
            | Self::UnsupportedOperation { .. }
            | Self::OfPrimaryRegion { .. }
            | Self::KeyOfService { .. }
            | Self::AlgorithmInvalid { .. }
            | Self::DryRun
            | Self::RoleNotAttached { .. }
            | Self::LastAdministrator(_)
            | Self::LockedOut
            | Self::EndedByLockOut
            | Self::ClockLeap { .. }
            | Self::EpochInUse { .. }
            | Self::PolicyInUse { .. }
            | Self::GroupInUse
            | Self::PolicyVersionInUse
            | Self::HeldByMigration
            | Self::PrincipalInUse
            | Self::PrincipalHasObjects
            | Self::ApprovalRequired { .. }
            | Self::NotInPlan
            | Self::OwnChange
            | Self::SharedCredentials
            | Self::NodeIdUsed { .. }
            | Self::LastMember
            | Self::NoCertificateAuthority
            | Self::InvitationUsed { .. }
            | Self::LimitExceeded(_)
            | Self::AliasTargetDiffers => RefusalClass::FailedPrecondition,
        }
    }

    /// Returns the metadata for gRPC's `ErrorInfo`. Keys are lower-case, and values contain nothing
    /// private.
    #[must_use]
    pub fn metadata(&self) -> Vec<(&'static str, String)> {
        let cause = |cause: ErrorCause| vec![(ErrorCause::FIELD, cause.name().to_owned())];
        match self {
            Self::InvalidArgument { field, .. } | Self::ChangedMeanwhile { field, .. } => {
                vec![("field", (*field).to_owned())]
            }
            Self::AccessDenied { role, operation } => {
                vec![("role", role.name().to_owned()), ("operation", operation.name().to_owned())]
            }
            Self::NotAuthorised { operation, action, team, kind, .. } => {
                let mut metadata = vec![("operation", operation.name().to_owned())];
                metadata.extend(action.map(|action| ("action", action.name().to_owned())));
                metadata.extend(team.as_ref().map(|team| ("team", team.to_string())));
                // The message tells the caller this kind anyway.
                if *kind == strongroom_operations::DenialKind::MissingClaim {
                    metadata
                        .push((strongroom_operations::DenialKind::FIELD, kind.name().to_owned()));
                }
                metadata
            }
            Self::InvalidPrincipalInPolicy(_) => cause(ErrorCause::InvalidPrincipal),
            Self::KeyPolicyLockout(_) => cause(ErrorCause::KeyPolicyLockout),
            Self::PrincipalHasObjects => cause(ErrorCause::KmipObjects),
            Self::PolicyVersionNotFound => cause(ErrorCause::NoSuchVersion),
            Self::LastAdministrator(LastAdministratorRisk::OwnRights) => {
                cause(ErrorCause::OwnRights)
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
            Self::AliasDeleted { key } => vec![("earlier_key_id", key.to_string())],
            Self::VersionRetired { key, version } => {
                vec![("key_id", key.to_string()), ("key_version", version.0.to_string())]
            }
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
            Self::SuspectNotFound { position } => vec![("suspect", position.to_string())],
            Self::PrincipalIsRole => vec![("is_role", true.to_string())],
            Self::NameNotReused => vec![("deleted", true.to_string())],
            Self::PrincipalGone { pruned_by } => {
                let owner = pruned_by.iter().map(|owner| ("pruned_by", owner.to_string()));
                owner.chain([("deleted", true.to_string())]).collect()
            }
            Self::Kmip(failure) => vec![("kmip_reason", failure.cause.result_reason().to_string())],
            Self::ApprovalRequired { change } => vec![("change_id", change.to_string())],
            Self::EpochInUse { epoch } | Self::EpochNotFound { epoch } => {
                vec![("epoch", epoch.to_string())]
            }
            _ => Vec::new(),
        }
    }
}

/// Maps a KMIP failure to the reason and class that the same failure would have for a key.
const fn kmip_reason_and_class(cause: strongroom_kmip::KmipFailureCause) -> (Reason, RefusalClass) {
    use strongroom_kmip::KmipFailureCause;
    match cause {
        KmipFailureCause::NotFound => (Reason::KeyNotFound, RefusalClass::NotFound),
        KmipFailureCause::NameTaken => (Reason::AliasExists, RefusalClass::AlreadyExists),
        KmipFailureCause::Ciphertext => (Reason::InvalidCiphertext, RefusalClass::InvalidArgument),
        KmipFailureCause::Usage => (Reason::InvalidKeyUsage, RefusalClass::FailedPrecondition),
        KmipFailureCause::State => (Reason::KeyStateInvalid, RefusalClass::FailedPrecondition),
        KmipFailureCause::Disabled => (Reason::KeyDisabled, RefusalClass::FailedPrecondition),
        KmipFailureCause::Limit => (Reason::LimitExceeded, RefusalClass::FailedPrecondition),
        _ => (Reason::InvalidArgument, RefusalClass::InvalidArgument),
    }
}
