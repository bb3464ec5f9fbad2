//! Errors that a front itself returns. Errors of nodes pass through unchanged.
//!
//! | what happened | code | reason |
//! |---|---|---|
//! | no node could take the request | `UNAVAILABLE` | `NO_SERVING_NODE` |
//! | the nodes' program is too old | `FAILED_PRECONDITION` | `MEMBER_TOO_OLD` |
//! | a node was lost during a change | `UNAVAILABLE` | `OUTCOME_UNKNOWN` |
//! | no response in time | `DEADLINE_EXCEEDED` | `DEADLINE_EXCEEDED` |
//! | limits on requests, bytes, streams, rate | `RESOURCE_EXHAUSTED` | `OVERLOADED` |
//! | there was no room for a node's response | `RESOURCE_EXHAUSTED` | `ANSWER_LOST` |
//! | a node was lost while it sent a stream | `UNAVAILABLE` | `STREAM_LOST` |
//! | a call that acts on one node | `FAILED_PRECONDITION` | `NOT_THROUGH_A_FRONT` |
//! | metadata entries that only a front may send | `PERMISSION_DENIED` | `ACCESS_DENIED` |
//! | too large, not one message | `INVALID_ARGUMENT` | `MESSAGE_TOO_LARGE`, `MALFORMED_MESSAGE` |
//! | this front shuts down | `UNAVAILABLE` | `SHUTTING_DOWN` |
//! | a newer health or reflection stream took the slot | `UNAVAILABLE` | `DISPLACED` |

use std::time::Duration;

use strongroom_operations::Reason;
use strongroom_server_common::statuses::{self, RETRY_SOON, error_status, status_without_metadata};
pub(crate) use strongroom_server_common::statuses::{displaced, unimplemented};
use tonic::{Code, Status};

/// The retry delay that the front advises when no node serves.
const NO_SERVING_NODE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// A node's address, and a readable description of why it doesn't serve.
pub(crate) type NodeStateDescription = (String, String);

/// Returns the error for a request that no node could take, and which had no effect. The `states`
/// of all nodes are listed in the message, and in the metadata by address.
pub(crate) fn no_serving_node(states: Vec<NodeStateDescription>) -> Status {
    let mut message = "no node can serve this request: ".to_owned();
    if states.is_empty() {
        message.push_str("no node is known (can the names in `nodes` be resolved?)");
    }
    for (index, (address, state)) in states.iter().enumerate() {
        let comma = if index > 0 { ", " } else { "" };
        message.push_str(&format!("{comma}{address} is {state}"));
    }
    error_status(
        Code::Unavailable,
        Reason::NoServingNode,
        message,
        states,
        Some(NO_SERVING_NODE_RETRY_DELAY),
    )
}

/// Returns the error for a request that was not sent, because the nodes' program is too old.
/// `advice` says how to upgrade them.
pub(crate) fn node_too_old(advice: &str) -> Status {
    status_without_metadata(Code::FailedPrecondition, Reason::MemberTooOld, advice, None)
}

/// Returns the error for a change whose node was lost before it responded, so that the change may
/// have taken effect.
pub(crate) fn outcome_unknown() -> Status {
    let message = "the connection to the node broke before it answered, and the change may have \
                   taken effect: read the state before you try again";
    status_without_metadata(Code::Unavailable, Reason::OutcomeUnknown, message, None)
}

/// Returns the error for a request that no node responded to before its deadline.
pub(crate) fn deadline_exceeded() -> Status {
    statuses::deadline_exceeded("a node")
}

/// Returns the error for a request that exceeds the front's limit named by `what`.
pub(crate) fn overloaded(what: &'static str) -> Status {
    statuses::overloaded("this front", what)
}

/// Returns the error for a node's response that the front dropped because it had no room to buffer
/// it.
pub(crate) fn response_dropped() -> Status {
    let message = "the node answered, but this front had no room for the answer and dropped it";
    status_without_metadata(Code::ResourceExhausted, Reason::AnswerLost, message, None)
}

/// Returns the error for a call that acts on one node, and so can't go through a front.
pub(crate) fn not_through_a_front() -> Status {
    let message = "this call acts on one node, but a front chooses a node for each request: send \
                   it to the node itself";
    status_without_metadata(Code::FailedPrecondition, Reason::NotThroughAFront, message, None)
}

/// Returns the error for a caller that sent metadata entries that only a front may send.
pub(crate) fn forwarded_by_caller() -> Status {
    let message = "only a front may send the metadata that names another caller";
    status_without_metadata(Code::PermissionDenied, Reason::AccessDenied, message, None)
}

/// Returns the error for a message that is larger than `bytes_max`.
pub(crate) fn message_too_large(bytes_max: usize) -> Status {
    let message = format!("the message is larger than {bytes_max} bytes");
    status_without_metadata(Code::InvalidArgument, Reason::MessageTooLarge, message, None)
}

/// Returns the error for a request body that is not exactly one complete gRPC message.
pub(crate) fn malformed_message() -> Status {
    let message = "the request must be exactly one complete gRPC message";
    status_without_metadata(Code::InvalidArgument, Reason::MalformedMessage, message, None)
}

/// Returns the error for a request or stream that ends because this front is shutting down.
pub(crate) fn shutting_down() -> Status {
    let message = "this front is shutting down; try again";
    status_without_metadata(Code::Unavailable, Reason::ShuttingDown, message, Some(RETRY_SOON))
}

/// Returns the error for a stream whose connection to the node broke. The stream changed nothing.
pub(crate) fn stream_lost() -> Status {
    let message = "the connection to the node broke during the stream; open it again where it \
                   ended";
    status_without_metadata(Code::Unavailable, Reason::StreamLost, message, Some(RETRY_SOON))
}

#[cfg(test)]
mod tests {
    use strongroom_server_common::statuses::DOMAIN;
    use tonic_types::StatusExt as _;

    use super::*;

    #[test]
    fn no_serving_node_names_each_node_and_its_state() {
        let states = [("a:1", "sealed"), ("b:2", "unreachable")]
            .map(|(address, state)| (address.to_owned(), state.to_owned()));
        let status = no_serving_node(states.to_vec());
        assert!(status.message().ends_with("a:1 is sealed, b:2 is unreachable"));
        let details = status.get_error_details();
        let info = details.error_info().unwrap();
        assert_eq!((info.reason.as_str(), info.domain.as_str()), ("NO_SERVING_NODE", DOMAIN));
        assert_eq!(info.metadata["b:2"], "unreachable");
        assert!(details.retry_info().is_some());
    }

    #[test]
    fn a_retry_is_not_advised_where_a_change_may_have_taken_effect() {
        for status in [outcome_unknown(), deadline_exceeded()] {
            assert!(status.get_error_details().retry_info().is_none());
        }
    }
}
