//! The vocabulary that workloads and checkers share: the names of operations, fields and reasons.
//!
//! An operation's fields are in its value, which is a map. A field that the response lacks is taken
//! from the request. `:node` (a number), `:request` (the request id) and `:credential` (a token's
//! name, never the token) are stored beside the value. So is `:error`, which is a reason from
//! `docs/reference/errors.md`. A call through a front names no node and has `:through :front`: the front may
//! try it at several nodes, each of which records its attempt.
//!
//! | operation | request | response |
//! |---|---|---|
//! | `create-key` | `:token` | `:key` |
//! | `get-service-key` | `:token`: the service | `:key` |
//! | `enable-key`, `disable-key` | `:key` | |
//! | `describe-key` | `:key` | `:state`: `:enabled`, `:disabled` |
//! | `encrypt`, `generate-data-key` | `:key` | `:blob`, `:digest` |
//! | `decrypt` | `:key`, `:blob`; `:sweep` if it is part of a sweep | `:digest` |
//! | `rotate-key` | `:key` | |
//! | `list-rotations` | `:key` | `:versions`: identities of the materials, ascending |
//! | `enable-rotation` | `:key`: every 90 days | |
//! | `count-versions` | `:key`, of a key with automatic rotation | `:versions`: how many |
//! | `schedule-deletion`, `cancel-deletion` | `:key` | |
//! | `find-key` | `:key` | |
//! | `keep` | `:key` | `:blob`, `:digest`, of a key that may be deleted, or lose its material |
//! | `recall` | `:key`, `:blob` | `:digest` |
//! | `get-parameters` | `:key` | |
//! | `import-material` | `:key`, `:material` (a unique name), `:ends` if it expires | |
//! | `delete-material` | `:key` | |
//! | `create-token`, `revoke-token`, `revoke-certificate` | `:credential`, in the value | |
//! | `register-object` | | `:blob`: the id of a KMIP object; `:digest` of its bytes |
//! | `fetch-object` | `:key`, `:blob`: both its id | `:digest` |
//! | `enable-object`, `disable-object` | `:key` | |
//! | `prepare-rights` | | |
//! | `give-right`, `take-right` | `:credential`, in the value: the right of its user to use keys | |
//! | `list-keys` | | `:keys`: ids |
//! | `read-audit` | | `:size`, `:root`; `:events` of `:sequence`, `:request`, `:outcome`, `:leaf` |
//! | `audit-root` | | `:size`, `:root`, as `/status` reports them |
//! | `verify-archive` | | `:pruned`: events that the nodes lack; `:whole`: the first that the archive lacks |
//! | `read-feed` | | `:cursor`; `:events` of `:sequence`, `:leaf`, as they were delivered |
//! | `rotate-barrier` | | `:epoch` |
//! | `drop-epoch` | | `:epoch` |
//! | `transfer-leader` | | `:leader` |
//! | `add-member` | `:member`, a node id; `:replaces`, that of the member that leaves for it | |
//! | `remove-member` | `:member` | |
//! | `list-members` | | `:members`: ids of those with a vote |
//! | `create-backup` | | `:backup` |
//! | `verify-backup` | `:backup` | `:size`, `:root` of the audit log in it |
//! | `restore-backup` | `:backup` | `:size` of the audit log in it |
//! | `decrypt-restored` | `:key`, `:blob`, on the restored cluster | `:digest` |
//! | `list-restored` | | `:keys`: ids on the restored cluster |
//! | `audit-restored` | | `:events` of the restored cluster; `:restores`: which of them are restores |
//! | `seal-node`, `reset-unseal`, `mark-cluster`, `seal-cluster` | | |
//! | `unseal-itself` | | the driver saw a node start serving without shares |
//! | `submit-share` | `:share` (its index), `:kind`: `:right` or another word | `:state`, `:progress` |
//! | `seal-status` | | `:state`, `:progress` |
//! | `state-hash` | | `:index`, `:hash` |
//!
//! A blob is identified by something unique to it, such as a digest. Histories contain no
//! plaintext, token or share.
//!
//! **Outcome.** A call is `fail` only if the product says that nothing happened, and it can't lead
//! to an audit record of success. A call that may be recorded or may have taken effect is `info`
//! (see [`is_unknown`]).
//!
//! | note of | name | value |
//! |---|---|---|
//! | `cluster` | `started` | `:node`; after the old process is gone, before the new one is started |
//! | `cluster` | `ended` | `:node`, and `:code` or `:signal`; once for each process |
//! | `cluster` | `panicked` | `:node`; its log says so |
//! | `cluster` | `put-back`, `restored` | `:node`; between the two notes, it has an older copy of its data directory |
//! | `cluster` | `changing`, `settled` | `:node`; between the two notes, it joins or leaves, and need not respond in time |
//! | `cluster` | `left` | `:node`; it is certainly no longer a member |
//! | `cluster` | `time-passed` | `:days`; from here on all wall clocks are ahead by this many days |
//! | `monitor` | `node` | `:node`, `:role`, `:term`, `:state` of the seal, or `:down` |
//! | `nemesis` | the kind of fault | as [`schedule`](crate::schedule) says |

use crate::{
    history::{HistoryOperation, OperationHistory},
    value::EdnValue,
    verdict::MalformedHistoryEntry,
};

/// The operations that create a key under a token of the caller's choice, and return the same key
/// if they are retried.
pub const CREATIONS: [&str; 2] = ["create-key", "get-service-key"];
/// Operations that use key material.
pub const KEY_OPERATIONS: [&str; 3] = ["encrypt", "generate-data-key", "decrypt"];
/// The operations that return a new ciphertext blob.
pub const ENCRYPTING_OPERATIONS: [&str; 2] = ["encrypt", "generate-data-key"];
/// The operations that a sealed node serves: those about its seal, and what it reports to its peers
/// and to monitoring.
pub const SEALED_NODE_OPERATIONS: [&str; 9] = [
    "seal-node",
    "reset-unseal",
    "mark-cluster",
    "seal-cluster",
    "unseal-itself",
    "submit-share",
    "seal-status",
    "state-hash",
    "audit-root",
];
/// The read-only operations, which leave no audit record unless they are denied.
pub const READS: [&str; 10] = [
    "describe-key",
    "list-keys",
    "read-audit",
    "audit-root",
    "seal-status",
    "state-hash",
    "find-key",
    "list-rotations",
    "count-versions",
    "list-members",
];
/// The operations on keys that may be deleted. If such a key is gone, that does not count as a
/// loss.
pub const DELETABLE_KEY_OPERATIONS: [&str; 5] =
    ["schedule-deletion", "cancel-deletion", "find-key", "keep", "recall"];

/// The operations on keys with imported material. If such a key has no material, that does not
/// count as a loss.
pub const IMPORTED_KEY_OPERATIONS: [&str; 4] =
    ["import-material", "delete-material", "keep", "recall"];

/// The operations on the restored cluster, which lacks everything newer than its backup.
pub const RESTORED_CLUSTER_OPERATIONS: [&str; 3] =
    ["decrypt-restored", "list-restored", "audit-restored"];

/// The error reasons that mean data loss if they are returned for a key or blob that was created
/// earlier.
pub const DATA_LOSS_REASONS: [&str; 3] = ["INVALID_CIPHERTEXT", "KEY_NOT_FOUND", "INTERNAL"];
/// The error reasons after which a call may still have taken effect, or have an audit record.
pub const UNKNOWN_OUTCOME_REASONS: [&str; 10] = [
    "OUTCOME_UNKNOWN",
    "NO_QUORUM",
    "DEADLINE_EXCEEDED",
    "SEALED",
    "NO_ANSWER",
    // A front had no room for the response.
    "ANSWER_LOST",
    // A leader transfer is audited before it is tried.
    "NOT_TRANSFERRED",
    // A backup is audited before its first byte is sent.
    "BACKUP_BROKEN_OFF",
    // The node is sealed, but has not wiped its secrets yet.
    "STILL_BORROWED",
    // The node is sealed, but its disk fails.
    "MARK_NOT_STORED",
];
/// The error reasons which mean that a node can't serve at the moment.
pub const UNAVAILABLE_REASONS: [&str; 5] =
    ["OUTCOME_UNKNOWN", "NO_QUORUM", "DEADLINE_EXCEEDED", "NO_ANSWER", "NOT_SENT"];

/// Returns whether a call that failed with this reason has an unknown outcome, and must be recorded
/// as `info`.
#[must_use]
pub fn is_unknown(reason: &str) -> bool {
    UNKNOWN_OUTCOME_REASONS.contains(&reason)
}

/// Returns an operation's field as a string.
///
/// # Errors
///
/// Fails if the field is missing or has another type.
pub fn text_field<'h>(
    operation: &HistoryOperation<'h>,
    field: &'static str,
) -> Result<&'h str, MalformedHistoryEntry> {
    operation.field(field).and_then(EdnValue::name).ok_or_else(|| malformed(operation, field))
}

/// Returns an operation's field as a non-negative number.
///
/// # Errors
///
/// Fails if the field is missing or has another type.
pub fn number_field(
    operation: &HistoryOperation<'_>,
    field: &'static str,
) -> Result<u64, MalformedHistoryEntry> {
    operation.field(field).and_then(EdnValue::unsigned).ok_or_else(|| malformed(operation, field))
}

/// Returns the id of the node that an operation called.
///
/// # Errors
///
/// Fails if the operation names no node.
pub fn node(operation: &HistoryOperation<'_>) -> Result<u64, MalformedHistoryEntry> {
    operation.node().ok_or_else(|| malformed(operation, "node"))
}

/// Returns the error for an operation that lacks a field, which is a bug in the harness.
#[must_use]
pub fn malformed(operation: &HistoryOperation<'_>, field: &'static str) -> MalformedHistoryEntry {
    MalformedHistoryEntry { index: operation.index(), f: operation.f().to_owned(), field }
}

/// Returns the history's operations with this name.
pub fn operations_named<'h>(
    history: &'h OperationHistory,
    f: &'h str,
) -> impl Iterator<Item = HistoryOperation<'h>> + Clone {
    history.operations().filter(move |operation| operation.f() == f)
}
