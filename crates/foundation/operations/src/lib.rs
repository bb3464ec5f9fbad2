//! The single table of all operations of the cluster and their gRPC calls.
//!
//! Each operation is one row of the table: its number in the audit log, its event kind, its side
//! effects, the key states that allow it, who may request it, with which policy actions and whose
//! approval, its call in `strongroom.v1`, and whether that call is safe to retry. No column has a
//! default. Services, fronts, clients, feeds and reports read the table instead of keeping their
//! own lists (ADR 0118).

mod call;
mod cause;
mod effects;
mod operation;
mod property;
mod reason;
mod role;
mod stored_requests;
pub mod stored_text;
mod table;

pub use call::{CallEffect, CallRouting, CallSpec, all_calls, find_call};
pub use cause::{DenialKind, ErrorCause};
pub use effects::{AccessEffect, KeyHandling, Undo};
pub use property::{JournalProperty, ObjectKind};
pub use reason::Reason;
pub use role::Role;
pub use table::Operation;

/// The key that marks an encryption context, or the parameters, as shortened in the audit event of a
/// refusal. Its value has the digest of the whole.
pub const SHORTENED_MARKER: &str = "strongroom:shortened";

/// The category of an audit event. The numbers are a stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum AuditEventKind {
    /// A key operation, whether it succeeded or was refused because of the key's state or the
    /// input.
    Use = 1,
    /// The caller was refused for lack of permission.
    Denial = 2,
    /// An administrative change, or an audited read.
    Administration = 3,
    /// A step of a seal ceremony. Its audit record has only a leaf, and no encrypted body.
    Ceremony = 4,
}

impl AuditEventKind {
    /// Returns the name used in audit events and filters.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Use => "use",
            Self::Denial => "denial",
            Self::Administration => "administration",
            Self::Ceremony => "ceremony",
        }
    }

    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        (1..=4).filter_map(Self::from_number).find(|kind| kind.name() == name)
    }

    #[must_use]
    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Use),
            2 => Some(Self::Denial),
            3 => Some(Self::Administration),
            4 => Some(Self::Ceremony),
            _ => None,
        }
    }
}

/// A lasting effect that an operation can have besides its audit event. The reports after a
/// break-in and before a restore select events by these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SideEffect {
    /// A change of permissions, of a setting, or of a key's state.
    Change(AccessEffect, Undo),
    /// A new key, key version or KMIP object.
    NewMaterial,
    /// The cluster's own housekeeping, or a ceremony step that changes nothing on its own.
    Upkeep,
    /// A change of an S3 bucket, unless the request is about objects. The cluster does not store
    /// buckets.
    BucketChange,
    /// A credential that is not stored in any row, such as a session or a certificate.
    Credential,
    /// Key material that somebody outside the cluster has afterwards, in the clear or encrypted.
    KnownMaterial,
}

impl SideEffect {
    /// Returns the side effects of an operation. `None`, an operation that this program does not
    /// know, counts as a change.
    #[must_use]
    pub fn of_operation(operation: Option<Operation>) -> &'static [Self] {
        operation.map_or(
            &[Self::Change(AccessEffect::MayRevoke, Undo::Journal)],
            Operation::side_effects,
        )
    }
}

/// The AWS service to which CloudTrail attributes an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AwsService {
    /// Keys, and everything that has no counterpart in another AWS service.
    Kms,
    /// Users, roles, groups, policies and credentials.
    Iam,
    /// New sessions.
    Sts,
    /// Sign-ins to the console.
    SignIn,
}

impl AwsService {
    /// Returns the `eventSource` of this service's CloudTrail records.
    #[must_use]
    pub const fn event_source(self) -> &'static str {
        match self {
            Self::Kms => "kms.amazonaws.com",
            Self::Iam => "iam.amazonaws.com",
            Self::Sts => "sts.amazonaws.com",
            Self::SignIn => "signin.amazonaws.com",
        }
    }
}

/// Who may request an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllowedCallers {
    /// Callers whose token has one of these fixed roles, or whose policies allow the operation.
    Roles {
        roles: &'static [Role],
        /// Set if the second-person rule can require approval. Some requests may be exempt, for
        /// example those that affect only the caller.
        approval: Option<Approval>,
    },
    /// Share holders.
    Shares,
    /// No caller: only the cluster itself performs the operation.
    Cluster,
}

/// How a pending change of an operation is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Approval {
    /// The line that the approver reads. A name in braces stands for that part of the change.
    pub title: &'static str,
}

/// Forces a rebuild when another checkout uses the same build directory (see `.cargo/config.toml`).
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");
