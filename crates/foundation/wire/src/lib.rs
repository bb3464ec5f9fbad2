//! Generated gRPC code for `strongroom/v1` and `strongroom/peer/v1`.
//!
//! The messages, clients and servers are as the files under `proto/` describe them. Nothing is
//! decided here. `Debug` prints only the type name of a message that carries plaintext, shares,
//! tokens or an encryption context.

mod any_message;
mod audited;
pub mod caller_clock;
mod codec;
pub mod events;
mod redacted;
mod rpc;
pub mod rsa;

pub use any_message::{AnyMessage, DecodeMessageFn, downcast};
pub use audited::{AuditTextFilter, Audited, AuditedRequest};
pub use rpc::{AnyCall, ChangeResponse, Rpc, send_unary};

/// The public interface, `strongroom.v1`.
#[allow(
    unreachable_pub,
    clippy::all,
    clippy::too_many_lines,
    reason = "generated; comments stand in the .proto files"
)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/strongroom.v1.rs"));
}

/// The interface between nodes, `strongroom.peer.v1`.
#[allow(
    unreachable_pub,
    clippy::all,
    clippy::too_many_lines,
    reason = "generated; comments stand in the .proto files"
)]
pub mod peer {
    include!(concat!(env!("OUT_DIR"), "/strongroom.peer.v1.rs"));
}

/// Serialised `google.protobuf.FileDescriptorSet` of `strongroom.v1`, for gRPC
/// reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// Says that only `count` people can approve changes, for `doctor` and for the warning after a
/// removal.
#[must_use]
pub fn describe_missing_approvers(count: usize) -> String {
    let (left, may) = if count == 0 { ("no approver", "will") } else { ("one approver", "may") };
    format!(
        "fewer than two people can approve changes: {left} is left, so a change such as `key enable` \
         {may} wait for ever"
    )
}

/// What to do if too few people can approve changes.
pub const MISSING_APPROVERS_ADVICE: &str =
    "have the holders of shares make another administrator: `strongroom emergency-access --help`";
