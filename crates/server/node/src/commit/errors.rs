//! The only place that maps failures to the gRPC status that a caller gets.
//!
//! No status contains a secret that the caller sent. The status of a failed decryption has no
//! detail.
//!
//! | what happened | code | reason |
//! |---|---|---|
//! | refusal by a decision | by its class | its own |
//! | superseded too often | `ABORTED` | `CONTENTION` |
//! | node sealed | `FAILED_PRECONDITION` | `SEALED` |
//! | no quorum, nothing changed | `UNAVAILABLE` | `NO_QUORUM` |
//! | a change was proposed, outcome not known | `UNAVAILABLE` | `OUTCOME_UNKNOWN` |
//! | limits on calls, bytes, queues, denials, disk | `RESOURCE_EXHAUSTED` | `OVERLOADED`, `DENIAL_LIMIT`, `DISK_RESERVE` |
//! | too large, undecodable | `INVALID_ARGUMENT` | `MESSAGE_TOO_LARGE`, `MALFORMED_MESSAGE` |
//! | a fault of this node | `INTERNAL` | `INTERNAL` |

use std::time::Duration;

use strongroom_audit::Reason;
use strongroom_model::{Refusal, RefusalClass};
use strongroom_operations::ErrorCause;
pub use strongroom_server_common::statuses::invalid_argument;
use strongroom_server_common::statuses::{self, RETRY_SOON, error_status, status_without_metadata};
use tonic::{Code, Status};

/// How long a caller should wait before retrying when there is no quorum, or after a similar
/// lasting failure.
const RETRY_LATER: Duration = Duration::from_secs(1);
/// The metadata of `DENIAL_LIMIT` that has the reason for which the call was refused.
const COUNTED_REASON_FIELD: &str = "refused_with";

/// Converts a decision's refusal to a gRPC status.
#[must_use]
pub fn refused(refusal: &Refusal) -> Status {
    let code = code_for_class(refusal.class());
    error_status(code, refusal.reason(), refusal.to_string(), refusal.metadata(), None)
}

/// Like [`invalid_argument`], for an `error` whose text has its own subject, so that the field's name
/// must not precede it.
#[must_use]
pub fn invalid_value(field: &'static str, error: &dyn std::fmt::Display) -> Status {
    let metadata = [("field", field.to_owned())];
    error_status(Code::InvalidArgument, Reason::InvalidArgument, error.to_string(), metadata, None)
}

/// Adds to the error of a rehearsed step which step of its plan that was.
#[must_use]
pub fn of_plan_step(status: &Status, step_number: usize, operation: &str) -> Status {
    let mut info = statuses::error_info(status);
    // Only tonic's own errors have no reason, and the one that a step can cause is about decoding.
    let (code, reason) = match Reason::of(&info.reason) {
        Reason::Unrecognised => (Code::InvalidArgument, Reason::MalformedMessage),
        reason => (status.code(), reason),
    };
    info.metadata.insert("step".to_owned(), step_number.to_string());
    let message = format!("step {step_number} of the plan, {operation}: {}", status.message());
    error_status(code, reason, message, info.metadata, None)
}

/// Returns the gRPC code for a class of refusals.
#[must_use]
pub fn code_for_class(class: RefusalClass) -> Code {
    match class {
        RefusalClass::InvalidArgument => Code::InvalidArgument,
        RefusalClass::Unauthenticated => Code::Unauthenticated,
        RefusalClass::PermissionDenied => Code::PermissionDenied,
        RefusalClass::NotFound => Code::NotFound,
        RefusalClass::AlreadyExists => Code::AlreadyExists,
        RefusalClass::FailedPrecondition => Code::FailedPrecondition,
        RefusalClass::ResourceExhausted => Code::ResourceExhausted,
    }
}

/// Returns the error for a node that is sealed, or does not serve yet.
#[must_use]
pub fn sealed(state: &'static str) -> Status {
    let message = format!("this node is {state}, and can't use or manage keys");
    error_status(
        Code::FailedPrecondition,
        Reason::Sealed,
        message,
        [("state", state.to_owned())],
        None,
    )
}

/// Returns the error for a missing quorum. Nothing was released and nothing was changed.
#[must_use]
pub fn no_quorum() -> Status {
    let message = "no majority of the cluster answered in time; nothing was done";
    status_without_metadata(Code::Unavailable, Reason::NoQuorum, message, Some(RETRY_LATER))
}

/// Returns the error for a change that was proposed, but whose outcome is not known.
#[must_use]
pub fn outcome_unknown() -> Status {
    let message = "the change may have taken effect: it was proposed, but not confirmed in time. \
                   Read the state before you try again";
    status_without_metadata(Code::Unavailable, Reason::OutcomeUnknown, message, None)
}

/// Returns the error that refuses to create key material, because it could not reach the backup
/// location soon. `cause` says why.
#[must_use]
pub(crate) fn backup_store_unavailable(cause: &str) -> Status {
    let message = format!(
        "new key material must reach the backup location, but {cause}. Nothing was created, and \
         existing keys work: see `strongroom backup schedule show`"
    );
    precondition(Reason::BackupStoreUnavailable, message)
}

/// Returns the error that refuses a new key, because nobody has decided to run without backups.
#[must_use]
pub(crate) fn backups_required(missing: strongroom_model::MissingBackups) -> Status {
    let message = format!(
        "no key can be created, imported or rotated, because {}. An administrator must run \
         `strongroom backup schedule set LOCATION`, or accept that keys are lost with the nodes: \
         `strongroom doctor accept backups --reason TEXT`",
        missing.cause()
    );
    precondition(Reason::BackupsRequired, message)
}

/// Returns the error for new key material that was committed, but has not reached the backup
/// location in time. Losing the site would still lose it.
#[must_use]
pub(crate) fn not_stored_in_time() -> Status {
    let message = "the key material was created, but the backup location did not get it in time. It \
                   is held until then: see `strongroom backup schedule show`";
    status_without_metadata(Code::Unavailable, Reason::OutcomeUnknown, message, None)
}

/// Returns the error for a request that was carried out, but whose response was dropped because too
/// many responses were waiting to be read.
#[must_use]
pub fn response_lost() -> Status {
    let message = "the answer was dropped, because too many answers wait to be read; a change \
                   took effect";
    status_without_metadata(Code::ResourceExhausted, Reason::AnswerLost, message, Some(RETRY_SOON))
}

/// Returns the error for a request that was superseded too often.
#[must_use]
pub fn contention() -> Status {
    let message = "other calls kept changing the same data; nothing was done";
    status_without_metadata(Code::Aborted, Reason::Contention, message, Some(RETRY_SOON))
}

/// Returns the error for a contended lock-out of which only the first of two steps is known to be
/// committed.
#[must_use]
pub fn lock_out_unfinished() -> Status {
    let message = "the lock-out is not finished, and the credentials may still use keys. Repeat it, and \
                   add whoever keeps changing these users: see `strongroom changes --since 5m`";
    status_without_metadata(Code::Unavailable, Reason::OutcomeUnknown, message, None)
}

/// Returns the error for shares that are entered faster than the node accepts them.
#[must_use]
pub fn share_rate_exceeded() -> Status {
    let message = "too many shares arrive in a second; enter this share again";
    let retry = Some(RETRY_SOON);
    status_without_metadata(Code::ResourceExhausted, Reason::ShareRateLimit, message, retry)
}

/// Returns the error for reaching this node's limit on `what`.
#[must_use]
pub fn overloaded(what: &'static str) -> Status {
    statuses::overloaded("this node", what)
}

/// Returns the error for a caller that has used up its rate for an operation, and may retry after
/// `retry_after`.
#[must_use]
pub fn caller_limit(retry_after: Duration) -> Status {
    let message = "you have made as many calls of this operation in a second as this node allows one caller; \
                   nothing was done";
    status_without_metadata(
        Code::ResourceExhausted,
        Reason::CallerLimit,
        message,
        Some(retry_after.max(RETRY_SOON)),
    )
}

/// Returns the error for a call that was refused for `reason`, and is only counted in the audit log.
#[must_use]
pub fn denials_limit(reason: Reason) -> Status {
    let message = format!("{} (it was refused with {})", Refusal::DenialLimit, reason.text());
    let metadata = [(COUNTED_REASON_FIELD, reason.text().to_owned())];
    error_status(Code::ResourceExhausted, Reason::DenialLimit, message, metadata, Some(RETRY_LATER))
}

/// Returns why a call was refused, even if its caller is told `DENIAL_LIMIT`. A handler that goes on
/// after some refusal must use this, or other calls' refusals could make it fail.
#[must_use]
pub fn decided_reason(status: &Status) -> Reason {
    let info = statuses::error_info(status);
    Reason::of(info.metadata.get(COUNTED_REASON_FIELD).unwrap_or(&info.reason))
}

/// Returns the error for this node's data disk being below its reserve.
#[must_use]
pub(crate) fn disk_reserve(free_bytes: u64) -> Status {
    let message = "the data disk of this node has less free space than its reserve, so the node \
                   refuses uses of keys: free space, or lower limits.disk_reserve_bytes";
    let metadata = [("free_bytes", free_bytes.to_string())];
    error_status(Code::ResourceExhausted, Reason::DiskReserve, message, metadata, Some(RETRY_LATER))
}

/// Returns the error for the data disks of so many other members being below their reserve that no
/// majority would be left.
#[must_use]
pub(crate) fn disk_reserve_of_others() -> Status {
    let message = "the data disks of too many members have less free space than their reserve, so \
                   uses of keys are refused: free space on these members";
    status_without_metadata(
        Code::ResourceExhausted,
        Reason::DiskReserve,
        message,
        Some(RETRY_LATER),
    )
}

/// Returns the error for a request message that is refused as a whole.
#[must_use]
pub fn invalid_message(reason: Reason, message: &str) -> Status {
    status_without_metadata(Code::InvalidArgument, reason, message, None)
}

/// Returns the error for a share that was refused.
#[must_use]
pub fn share_refused(reason: Reason, message: String) -> Status {
    status_without_metadata(Code::InvalidArgument, reason, message, None)
}

/// Returns a `FAILED_PRECONDITION` error: the cluster's state forbids the request.
#[must_use]
pub fn precondition(reason: Reason, message: impl Into<String>) -> Status {
    status_without_metadata(Code::FailedPrecondition, reason, message, None)
}

/// Returns the error for a share that is meant for an emergency access which is not in progress on
/// this node.
#[must_use]
pub(crate) fn emergency_access_not_found() -> Status {
    let message = "no emergency access with this id and name was begun on this node within the last hour: check \
                   both, and the node's address";
    status_without_metadata(
        Code::NotFound,
        Reason::EmergencyAccessNotFound,
        message.to_owned(),
        None,
    )
}

/// Returns the error for a share that is meant for a rekey which is not in progress on this node.
#[must_use]
pub(crate) fn rekey_not_found() -> Status {
    let message = "no rekey with this id, number of shares and threshold is under way on this node: check them, and \
                   the node's address. A node forgets a rekey after a day, and when it is sealed or restarted. Keep \
                   all shares until you know which ones unseal a node";
    status_without_metadata(Code::NotFound, Reason::RekeyNotFound, message.to_owned(), None)
}

/// Returns the error for a rekey that an operator has cancelled.
#[must_use]
pub(crate) fn rekey_cancelled() -> Status {
    let message = "an operator has cancelled this rekey, and the present shares stay valid. To begin it again, add --discard";
    status_without_metadata(Code::NotFound, Reason::RekeyNotFound, message.to_owned(), None)
}

/// Returns the error for a rekey that another rekey completed ahead of.
#[must_use]
pub(crate) fn rekey_overtaken() -> Status {
    let message = "another rekey was finished on another node: only its shares count. Begin again if you still want to \
                   replace them";
    status_without_metadata(Code::NotFound, Reason::RekeyNotFound, message.to_owned(), None)
}

/// Returns an `ALREADY_EXISTS` gRPC status with this reason.
#[must_use]
pub(crate) fn already_exists(reason: Reason, message: impl Into<String>) -> Status {
    status_without_metadata(Code::AlreadyExists, reason, message, None)
}

/// Returns a `PERMISSION_DENIED` error.
#[must_use]
pub fn denied(message: &'static str) -> Status {
    status_without_metadata(Code::PermissionDenied, Reason::AccessDenied, message, None)
}

/// Returns the denial for a caller who lacks an operator's certificate.
#[must_use]
pub fn not_an_operator(message: &'static str) -> Status {
    let cause = [(ErrorCause::FIELD, ErrorCause::OperatorCertificate.name().to_owned())];
    error_status(Code::PermissionDenied, Reason::AccessDenied, message.to_owned(), cause, None)
}

/// Returns the error for a revoked certificate of the caller or its front.
#[must_use]
pub fn certificate_revoked(id: strongroom_base::CertificateId) -> Status {
    let message = format!("the certificate {id} is revoked: use one with a new private key");
    status_without_metadata(Code::Unauthenticated, Reason::Unauthenticated, message, None)
}

/// Returns an `UNAVAILABLE` error, with the advice to retry later.
#[must_use]
pub fn unavailable(reason: Reason, message: impl Into<String>) -> Status {
    status_without_metadata(Code::Unavailable, reason, message, Some(RETRY_LATER))
}

/// Returns the gRPC status for a request whose deadline passed on this node.
#[must_use]
pub fn deadline_exceeded() -> Status {
    statuses::deadline_exceeded("the node")
}

/// Returns the error for an unknown gRPC method.
#[must_use]
pub fn unimplemented(message: &str) -> Status {
    let message = if message.is_empty() { "no such method" } else { message };
    status_without_metadata(Code::Unimplemented, Reason::Unimplemented, message, None)
}

/// Logs `what` as a bug in this node, and returns an `INTERNAL` error without details. Use it if
/// there is no error value.
#[must_use]
pub fn fault(what: &'static str) -> Status {
    tracing::error!("a call failed because of a bug in this node: {what}");
    let message = "internal error of this node; its log has the details";
    status_without_metadata(Code::Internal, Reason::Internal, message, None)
}

/// Logs `error` with its chain of causes, and returns an `INTERNAL` error without details.
#[must_use]
pub fn internal(error: &dyn std::error::Error) -> Status {
    let mut chain = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        chain.push_str(": ");
        chain.push_str(&cause.to_string());
        source = cause.source();
    }
    tracing::error!(error = %chain, "a call failed because of an internal error of this node");
    let message = "internal error of this node; its log has the details";
    status_without_metadata(Code::Internal, Reason::Internal, message, None)
}

#[cfg(test)]
mod tests {
    use tonic_types::StatusExt as _;

    use super::*;

    #[test]
    fn a_retry_is_advised_only_where_nothing_was_done() {
        assert!(no_quorum().get_error_details().retry_info().is_some());
        assert!(outcome_unknown().get_error_details().retry_info().is_none());
    }
}
