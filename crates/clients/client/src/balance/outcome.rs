//! Classifies what an attempt's result shows about its node. Does no I/O.

use std::time::Duration;

use tonic::Code;

use super::health::AvoidPeriod;
use crate::error::{Error, ErrorOrigin, reason};

/// A node that can't serve is avoided for this long before calls test it again.
const AVOID_TIME: Duration = Duration::from_secs(1);
/// A node that reached one of its limits is avoided for at least this long.
const AVOID_TIME_MIN: Duration = Duration::from_millis(100);

/// How an attempt ended, as far as that affects its node's load and health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The node did its work: it returned a result, or a refusal that any node would return.
    Answered,
    /// The node responded that it can't serve at the moment.
    Refused {
        /// How long to avoid the node.
        leave: Duration,
    },
    /// The node responded that time ran out, or that it found no quorum in time.
    Late {
        /// How long to avoid the node. Zero means not at all.
        leave: Duration,
    },
    /// The node did not respond within the attempt's timeout.
    GivenUp,
    /// The response is no longer needed, because the caller stopped waiting or another attempt was
    /// faster.
    Dropped,
    /// The connection broke after the request may have been sent.
    Broken {
        /// How long to avoid the node, unless a probe finds it serving sooner.
        leave: Duration,
    },
    /// There was no connection, so nothing was sent.
    Unsent {
        /// How long to avoid the node, unless a probe finds it serving sooner.
        leave: Duration,
    },
}

impl Outcome {
    /// Classifies the error of a failed attempt.
    #[must_use]
    pub fn of(error: &Error) -> Self {
        match error.origin() {
            ErrorOrigin::NotSent => Self::Unsent { leave: AVOID_TIME },
            ErrorOrigin::NoResponse if error.reason() == reason::OUTCOME_UNKNOWN => {
                Self::Broken { leave: AVOID_TIME }
            }
            ErrorOrigin::NoResponse => Self::GivenUp,
            ErrorOrigin::Service => match error.reason() {
                reason::SEALED
                | reason::UNINITIALISED
                | reason::DISK_RESERVE
                | reason::NO_SERVING_NODE
                | reason::SHUTTING_DOWN => Self::Refused { leave: AVOID_TIME },
                reason::OVERLOADED => {
                    let advice = error.retry_after().unwrap_or(AVOID_TIME_MIN);
                    Self::Refused { leave: advice.clamp(AVOID_TIME_MIN, AVOID_TIME) }
                }
                reason::NO_QUORUM => Self::Late { leave: AVOID_TIME },
                reason::DEADLINE_EXCEEDED | reason::OUTCOME_UNKNOWN => {
                    Self::Late { leave: Duration::ZERO }
                }
                _ if error.code() == Code::Unavailable => Self::Refused { leave: AVOID_TIME_MIN },
                _ => Self::Answered,
            },
        }
    }

    /// Returns how long the client should avoid the node after an attempt with this outcome, or
    /// `None` if it need not.
    pub(crate) fn avoid_period(self) -> Option<AvoidPeriod> {
        let (time, until_probe) = match self {
            Self::Answered | Self::GivenUp | Self::Dropped => return None,
            Self::Refused { leave } | Self::Late { leave } => (leave, false),
            Self::Broken { leave } | Self::Unsent { leave } => (leave, true),
        };
        (!time.is_zero()).then_some(AvoidPeriod { time, until_probe })
    }

    /// Returns whether the node sent a response.
    pub(crate) fn got_response(self) -> bool {
        matches!(self, Self::Answered | Self::Refused { .. } | Self::Late { .. })
    }

    /// Returns whether the node should be probed immediately. It is not if it is merely at its
    /// limits, or if its caller stopped waiting.
    pub(crate) fn needs_probe(self) -> bool {
        match self {
            Self::Answered | Self::Dropped | Self::Late { .. } => false,
            Self::GivenUp | Self::Broken { .. } | Self::Unsent { .. } => true,
            Self::Refused { leave } => leave >= AVOID_TIME,
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Status;
    use tonic_types::{ErrorDetails, StatusExt as _};

    use super::*;

    fn refused(code: Code, reason: &str, retry: Option<Duration>) -> Outcome {
        let mut details = ErrorDetails::new();
        details.set_error_info(reason, "strongroom", [("a".to_owned(), "b".to_owned())]);
        if retry.is_some() {
            details.set_retry_info(retry);
        }
        let status = Status::with_error_details(code, "no", details);
        Outcome::of(&Error::from_status(&status, Duration::ZERO))
    }

    #[test]
    fn a_refusal_that_any_node_would_give_speaks_against_none() {
        for (code, reason) in [
            (Code::PermissionDenied, "ACCESS_DENIED"),
            (Code::InvalidArgument, "INVALID_CIPHERTEXT"),
            (Code::ResourceExhausted, "DENIAL_LIMIT"),
            (Code::Aborted, reason::CONTENTION),
        ] {
            let outcome = refused(code, reason, None);
            assert_eq!(outcome, Outcome::Answered);
            assert_eq!(outcome.avoid_period(), None);
        }
    }

    #[test]
    fn a_node_that_cannot_serve_is_left_alone_and_for_no_longer_than_a_second() {
        let minute = Some(Duration::from_mins(1));
        for (code, reason) in [
            (Code::FailedPrecondition, reason::SEALED),
            (Code::Unavailable, reason::NO_QUORUM),
            (Code::Unavailable, reason::NO_SERVING_NODE),
            (Code::Unavailable, reason::SHUTTING_DOWN),
            (Code::ResourceExhausted, reason::OVERLOADED),
        ] {
            let leave = refused(code, reason, minute).avoid_period().unwrap();
            assert_eq!(leave, AvoidPeriod { time: AVOID_TIME, until_probe: false }, "{reason}");
        }
    }

    #[test]
    fn a_caller_in_a_hurry_drives_nobody_away() {
        assert_eq!(Outcome::of(&Error::deadline_exceeded(Duration::ZERO)).avoid_period(), None);
        let late = refused(Code::DeadlineExceeded, reason::DEADLINE_EXCEEDED, None);
        assert_eq!(late.avoid_period(), None);
    }

    #[test]
    fn only_doubt_asks_for_a_probe() {
        assert!(!Outcome::Answered.needs_probe());
        assert!(!Outcome::Dropped.needs_probe());
        assert!(Outcome::GivenUp.needs_probe());
        let soon = Some(Duration::from_millis(100));
        let (precondition, exhausted) = (Code::FailedPrecondition, Code::ResourceExhausted);
        assert!(refused(precondition, reason::SEALED, None).needs_probe());
        assert!(!refused(exhausted, reason::OVERLOADED, soon).needs_probe());
    }

    #[test]
    fn what_the_transport_says_is_no_answer_of_the_node() {
        let status = Status::resource_exhausted("h2 protocol error");
        assert_eq!(Outcome::of(&Error::from_status(&status, Duration::ZERO)), Outcome::GivenUp);
    }

    #[test]
    fn a_broken_connection_is_forgiven_by_a_probe() {
        let lost = Error::from_status(&Status::unavailable("reset"), Duration::ZERO);
        assert!(Outcome::of(&lost).avoid_period().unwrap().until_probe);
    }
}
