//! The columns of the operations table that say what an operation does to keys and to access.
//!
//! Other crates match on these types, and not on `Operation`. So a new row must choose a variant,
//! and a new variant must be handled by each of them.

/// What an operation does with an existing key. This determines which key states allow it, and
/// which state follows (`docs/reference/key-states.md`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyHandling {
    /// No caller requests the operation for an existing key, so no key state is checked.
    NoKey,
    /// Every key state allows the operation.
    AnyState,
    /// Needs an enabled key.
    UsesKey,
    /// Gives access to a key that is enabled or unavailable.
    GrantsKey,
    /// Changes the metadata of a key that is not pending deletion.
    EditsKey,
    EnablesKey,
    DisablesKey,
    SchedulesDeletion,
    CancelsDeletion,
    PreparesImport,
    ImportsMaterial,
    DeletesMaterial,
}

/// How a change affects access. The preview of a restore lists the changes that would be lost in
/// this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AccessEffect {
    /// The purpose of the change is to end some access.
    Revokes,
    /// Most changes can revoke access: a tag can meet a condition, and a group can have a `Deny`.
    MayRevoke,
    /// Losing the change gives nobody any access back.
    OnlyGives,
}

/// How the report after a break-in undoes a change.
///
/// A change with an entry in the journal is always undone from that entry, property by property.
/// Each variant but the first names the command for a change that has only its audit event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undo {
    /// Only from the journal. Without an entry, a person must judge the change.
    Journal,
    RevokeToken,
    DeactivateNewAccessKey,
    /// Only if the request activated the key.
    DeactivateAccessKey,
    RevokeCertificate,
    EndCertificateLogin,
    RejectChange,
    RevokeGrant,
    DeleteInlinePolicy,
    DetachPolicy,
    RemoveFromGroup,
    DeleteAuditFeed,
    CancelKeyDeletion,
    DeleteRole,
}
