//! The retry policy: decides what follows a failed attempt. It neither waits nor sends anything.

use std::time::Duration;

use tonic::Code;

use crate::{
    error::{Error, ErrorOrigin, reason},
    repeats::Repeat,
};

/// What to do after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Don't retry: the error is final.
    Stop,
    /// Try the next address; if none is left, stop.
    Elsewhere,
    /// Try the next address. If none is left, back off for at least this long, and start again.
    ElsewhereOrLater(Duration),
    /// Wait this long, then start again.
    After(Duration),
}

/// The minimum timeout of one attempt, which is enough for an election and a commit.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_secs(2);
/// The first backoff between two rounds over the addresses.
const BACKOFF_FIRST: Duration = Duration::from_millis(100);
/// The longest backoff between two rounds over the addresses.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Decides whether, where and when to retry after an attempt failed with `error`.
#[must_use]
pub fn next(error: &Error, repeat: Repeat) -> Next {
    match error.origin() {
        ErrorOrigin::NotSent => match error.reason() {
            reason::CLIENT_CONFIGURATION => Next::Stop,
            // Waiting does not change a server's certificate or program, but an unreachable node
            // may come back.
            reason::UNTRUSTED_SERVER | reason::MEMBER_TOO_OLD => Next::Elsewhere,
            _ => Next::ElsewhereOrLater(Duration::ZERO),
        },
        // Waiting does not help: the method will still be missing.
        ErrorOrigin::NoResponse if error.code() == Code::Unimplemented => Next::Stop,
        ErrorOrigin::NoResponse => next_after_unknown_outcome(repeat),
        ErrorOrigin::Service => match (error.code(), error.reason()) {
            (Code::DeadlineExceeded, _) | (_, reason::OUTCOME_UNKNOWN) => {
                next_after_unknown_outcome(repeat)
            }
            // A change that may have taken effect is not retried, whatever its status code
            // suggests.
            _ if repeat == Repeat::Never && !error.is_surely_not_executed() => Next::Stop,
            (Code::Internal, reason::INTERNAL) if repeat == Repeat::Harmless => Next::Elsewhere,
            // These limits and states apply to one node, so another node may serve the call.
            (_, reason::SEALED) if is_verifying(error) => Next::ElsewhereOrLater(Duration::ZERO),
            (_, reason::SEALED | reason::UNINITIALISED | reason::DISK_RESERVE) => Next::Elsewhere,
            (_, reason::OVERLOADED) => {
                Next::ElsewhereOrLater(error.retry_after().unwrap_or_default())
            }
            // Ignore the advised delay: it is meant for callers without their own backoff, and an
            // election takes less time.
            (Code::Unavailable, reason) if !reason.is_empty() => {
                Next::ElsewhereOrLater(Duration::ZERO)
            }
            (Code::Aborted, _) => error.retry_after().map_or(Next::Stop, Next::After),
            _ => Next::Stop,
        },
    }
}

/// Returns `true` if the node has received enough shares and is verifying its state, so that it
/// will soon serve without further action.
fn is_verifying(error: &Error) -> bool {
    error.metadata().get("state").is_some_and(|state| state == "verifying")
}

/// Returns `true` for failures that last until an operator acts or a process starts. Callers that
/// don't want to wait for that can fail fast.
pub(crate) fn needs_intervention(error: &Error) -> bool {
    error.origin() == ErrorOrigin::NotSent
        || [reason::SEALED, reason::NO_SERVING_NODE].contains(&error.reason())
}

/// Returns `true` if the failed attempt cost its node almost nothing, so that the next attempt does
/// not count against the retry budget.
pub(crate) fn is_exempt_from_retry_budget(error: &Error) -> bool {
    let states =
        [reason::SEALED, reason::UNINITIALISED, reason::DISK_RESERVE, reason::SHUTTING_DOWN];
    error.origin() == ErrorOrigin::NotSent || states.contains(&error.reason())
}

/// Decides what follows an attempt that may have taken effect: another node if a retry is harmless,
/// and otherwise no retry.
fn next_after_unknown_outcome(repeat: Repeat) -> Next {
    match repeat {
        Repeat::Harmless => Next::ElsewhereOrLater(Duration::ZERO),
        Repeat::Never => Next::Stop,
    }
}

/// Returns the delay before round `round`, counted from 1. The random `jitter`, from 0 to 1,
/// shortens it by up to half, so that callers that failed together don't retry together.
pub(crate) fn backoff(round: u32, jitter: f64) -> Duration {
    let doubled = BACKOFF_FIRST.saturating_mul(1 << round.saturating_sub(1).min(10));
    doubled.min(BACKOFF_MAX).mul_f64(1.0 - jitter.clamp(0.0, 1.0) / 2.0)
}

/// Returns the timeout of one attempt, given the time `left` for the call and the number of
/// `addresses` still to try in this round.
///
/// A retryable call gives each node only its share of the time, so that one hung node doesn't use
/// up the deadline. Any other call gets all the remaining time.
pub(crate) fn attempt_timeout(left: Duration, addresses: usize, repeat: Repeat) -> Duration {
    match repeat {
        Repeat::Never => left,
        Repeat::Harmless => {
            let parts = u32::try_from(addresses).unwrap_or(u32::MAX).max(1);
            (left / parts).max(ATTEMPT_TIMEOUT_MIN).min(left)
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Status;
    use tonic_types::{ErrorDetails, StatusExt as _};

    use super::*;

    fn service(code: Code, reason: &str, retry: Option<Duration>) -> Error {
        let mut details = ErrorDetails::new();
        details.set_error_info(reason, "strongroom", [("a".to_owned(), "b".to_owned())]);
        if retry.is_some() {
            details.set_retry_info(retry);
        }
        let status = Status::with_error_details(code, "no", details);
        Error::from_status(&status, Duration::ZERO)
    }

    #[test]
    fn an_unknown_outcome_is_repeated_only_where_that_is_harmless() {
        let unknown = service(Code::Unavailable, reason::OUTCOME_UNKNOWN, None);
        let late = service(Code::DeadlineExceeded, reason::DEADLINE_EXCEEDED, None);
        for error in [unknown, late, Error::deadline_exceeded(Duration::ZERO)] {
            assert!(!error.is_surely_not_executed());
            assert_eq!(next(&error, Repeat::Never), Next::Stop);
            let later = Next::ElsewhereOrLater(Duration::ZERO);
            assert_eq!(next(&error, Repeat::Harmless), later);
        }
    }

    #[test]
    fn a_refusal_stands() {
        for code in [Code::InvalidArgument, Code::PermissionDenied, Code::NotFound] {
            assert_eq!(next(&service(code, "ANY", None), Repeat::Harmless), Next::Stop);
        }
        let denied = service(Code::ResourceExhausted, "DENIAL_LIMIT", Some(ATTEMPT_TIMEOUT_MIN));
        assert_eq!(next(&denied, Repeat::Harmless), Next::Stop);
    }

    #[test]
    fn what_surely_did_nothing_is_tried_elsewhere() {
        let sealed = service(Code::FailedPrecondition, reason::SEALED, None);
        assert_eq!(next(&sealed, Repeat::Never), Next::Elsewhere);
        let no_quorum = service(Code::Unavailable, reason::NO_QUORUM, None);
        assert_eq!(next(&no_quorum, Repeat::Never), Next::ElsewhereOrLater(Duration::ZERO));
        let busy = service(Code::ResourceExhausted, reason::OVERLOADED, Some(ATTEMPT_TIMEOUT_MIN));
        assert_eq!(next(&busy, Repeat::Never), Next::ElsewhereOrLater(ATTEMPT_TIMEOUT_MIN));
        let delay = Duration::from_millis(70);
        let contention = service(Code::Aborted, reason::CONTENTION, Some(delay));
        assert_eq!(next(&contention, Repeat::Never), Next::After(delay));
    }

    #[test]
    fn a_node_that_will_serve_soon_is_waited_for_and_a_sealed_one_is_not() {
        let sealed = |state: &str| {
            let mut details = ErrorDetails::new();
            let metadata = [("state".to_owned(), state.to_owned())];
            details.set_error_info(reason::SEALED, "strongroom", metadata);
            let status = Status::with_error_details(Code::FailedPrecondition, "no", details);
            next(&Error::from_status(&status, Duration::ZERO), Repeat::Never)
        };
        assert_eq!(sealed("sealed"), Next::Elsewhere);
        assert_eq!(sealed("verifying"), Next::ElsewhereOrLater(Duration::ZERO));
    }

    #[test]
    fn a_fault_of_one_node_is_tried_elsewhere_only_where_that_is_harmless() {
        let fault = service(Code::Internal, reason::INTERNAL, None);
        assert_eq!(next(&fault, Repeat::Never), Next::Stop);
        assert_eq!(next(&fault, Repeat::Harmless), Next::Elsewhere);
    }

    #[test]
    fn a_change_goes_on_only_after_an_answer_that_says_that_nothing_happened() {
        for reason in ["NOT_TRANSFERRED", "NO_SNAPSHOT", "NOT_ERASED"] {
            let error = service(Code::Unavailable, reason, Some(ATTEMPT_TIMEOUT_MIN));
            assert_eq!(next(&error, Repeat::Never), Next::Stop, "{reason}");
        }
        let lost = service(Code::ResourceExhausted, reason::ANSWER_LOST, Some(ATTEMPT_TIMEOUT_MIN));
        assert_eq!(next(&lost, Repeat::Never), Next::Stop);
    }

    #[test]
    fn what_the_transport_says_is_repeated_only_where_that_is_harmless() {
        for code in [Code::ResourceExhausted, Code::PermissionDenied, Code::Internal] {
            let error = Error::from_status(&Status::new(code, "no"), Duration::ZERO);
            assert_eq!(next(&error, Repeat::Never), Next::Stop);
            let later = Next::ElsewhereOrLater(Duration::ZERO);
            assert_eq!(next(&error, Repeat::Harmless), later, "{code:?}");
        }
    }

    #[test]
    fn what_costs_a_node_work_is_paid_for() {
        let overloaded = service(Code::ResourceExhausted, reason::OVERLOADED, None);
        assert!(!is_exempt_from_retry_budget(&overloaded));
        assert!(!is_exempt_from_retry_budget(&Error::deadline_exceeded(Duration::ZERO)));
        assert!(is_exempt_from_retry_budget(&service(
            Code::FailedPrecondition,
            reason::SEALED,
            None
        )));
    }

    #[test]
    fn waits_grow_to_a_bound_and_keep_half_of_it() {
        assert_eq!(backoff(1, 0.0), BACKOFF_FIRST);
        assert_eq!(backoff(2, 1.0), BACKOFF_FIRST);
        assert_eq!(backoff(u32::MAX, 0.0), BACKOFF_MAX);
    }

    #[test]
    fn one_silent_node_never_takes_the_whole_deadline_of_a_harmless_call() {
        let left = Duration::from_secs(12);
        assert_eq!(attempt_timeout(left, 3, Repeat::Harmless), Duration::from_secs(4));
        assert_eq!(attempt_timeout(left, 3, Repeat::Never), left);
        let short = Duration::from_secs(1);
        assert_eq!(attempt_timeout(short, 3, Repeat::Harmless), short);
        assert_eq!(attempt_timeout(left, 1, Repeat::Harmless), left);
    }
}
