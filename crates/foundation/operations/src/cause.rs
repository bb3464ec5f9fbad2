//! Machine-readable details of a failure beyond its [reason](crate::Reason), so that programs never
//! have to parse error messages.

/// Distinguishes errors that have the same reason but need different advice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorCause {
    /// A policy names a principal that can't match any caller.
    InvalidPrincipal,
    /// A key policy would prevent its author from changing it again.
    KeyPolicyLockout,
    /// The user owns KMIP objects.
    KmipObjects,
    /// The policy exists, but not this version.
    NoSuchVersion,
    /// The request needs an operator's certificate, which the caller has not presented.
    OperatorCertificate,
    /// An administrator would remove their own rights.
    OwnRights,
    /// The server's certificate, or another certificate in its chain, has expired.
    ServerCertificateExpired,
    /// The request needs a node, but the server is a front.
    ServerIsFront,
}

impl ErrorCause {
    /// The key under which an error's metadata contains the cause.
    pub const FIELD: &str = "cause";

    const ALL: [Self; 8] = [
        Self::InvalidPrincipal,
        Self::KeyPolicyLockout,
        Self::KmipObjects,
        Self::NoSuchVersion,
        Self::OperatorCertificate,
        Self::OwnRights,
        Self::ServerCertificateExpired,
        Self::ServerIsFront,
    ];

    /// Returns the value sent in an error's metadata. These values are a public interface and never
    /// change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::InvalidPrincipal => "invalid_principal",
            Self::KeyPolicyLockout => "key_policy_lockout",
            Self::KmipObjects => "kmip_objects",
            Self::NoSuchVersion => "no_such_version",
            Self::OperatorCertificate => "operator_certificate",
            Self::OwnRights => "own_rights",
            Self::ServerCertificateExpired => "server_certificate_expired",
            Self::ServerIsFront => "server_is_front",
        }
    }

    /// Parses a cause from an error's metadata. Returns `None` for a value that only a newer
    /// program knows.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|candidate| candidate.name() == name)
    }
}

/// Why a request was denied. If several kinds apply, the first one in this list is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialKind {
    /// The request does not name an existing key.
    MissingKey,
    /// A `Deny` in the team's own policy applies.
    BeyondTeam,
    /// The person is locked out.
    LockedOut,
    /// A `Deny` of a trust policy applies only because the caller's token lacks a claim.
    MissingClaim,
    /// Another `Deny` applies.
    ExplicitDeny,
    /// The token's fixed role does not allow the operation.
    FixedRole,
    /// The caller may use the key only with other encryption contexts, for other actions.
    OtherContexts,
    /// A statement would allow the request, but its condition is false.
    FalseCondition,
    /// The permissions boundary does not allow the action.
    Boundary,
    /// The session policy does not allow the action.
    SessionPolicy,
    /// A grant would allow the request, but is for another encryption context.
    GrantContext,
    /// The role's trust policy does not allow the caller.
    TrustPolicy,
    /// Nothing allows the request.
    NoAllow,
}

impl DenialKind {
    /// The name of the audit event parameter that contains the denial kind.
    pub const FIELD: &str = "denial_kind";

    const ALL: [Self; 13] = [
        Self::MissingKey,
        Self::BeyondTeam,
        Self::LockedOut,
        Self::MissingClaim,
        Self::ExplicitDeny,
        Self::FixedRole,
        Self::OtherContexts,
        Self::FalseCondition,
        Self::Boundary,
        Self::SessionPolicy,
        Self::GrantContext,
        Self::TrustPolicy,
        Self::NoAllow,
    ];

    /// Returns the value recorded in audit events. These values are a public interface and never
    /// change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::MissingKey => "missing_key",
            Self::BeyondTeam => "beyond_team",
            Self::LockedOut => "locked_out",
            Self::MissingClaim => "missing_claim",
            Self::ExplicitDeny => "explicit_deny",
            Self::FixedRole => "fixed_role",
            Self::OtherContexts => "other_contexts",
            Self::FalseCondition => "false_condition",
            Self::Boundary => "boundary",
            Self::SessionPolicy => "session_policy",
            Self::GrantContext => "grant_context",
            Self::TrustPolicy => "trust_policy",
            Self::NoAllow => "no_allow",
        }
    }

    /// Parses the denial kind of an audit event. Returns `None` for a value that only a newer
    /// program knows.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|candidate| candidate.name() == name)
    }
}
