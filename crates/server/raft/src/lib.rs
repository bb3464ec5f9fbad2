//! Raft for Strongroom. This is the only crate that names openraft.
//!
//! | part | purpose |
//! |---|---|
//! | [`RaftNode`] | proposals, reads and status: everything that the server needs |
//! | `extensions` | what we add to openraft, or do differently |
//! | `plan` | the next step from the present members to the desired ones |
//! | `guards` | checks of what peers send, before openraft sees it |
//! | `transport` | calls to and from the other members |
//! | `store` | the log and the state, with the interfaces that openraft needs |
//! | `monitor` | detects a growing log and a stopped Raft core |
//! | [`inspect_stopped_node`], [`salvage`] | read a stopped node's data when the quorum is permanently lost |
//! | [`replay`] | reads log entries for a backup, and applies them to a snapshot outside Raft |
//!
//! This crate changes some of openraft's defaults: pre-vote is on, and the peer responds to it;
//! appends are pipelined and limited in bytes; a restarted leader must be elected again; a follower
//! that lost its log is never trusted; `apply` waits for the node's own log and has its own thread;
//! a leader whose disk hangs hands over leadership.

#![allow(
    clippy::disallowed_methods,
    reason = "Raft runs on a monotonic clock and measures how long disks and peers take"
)]

mod codec;
mod config;
mod errors;
mod extensions;
#[cfg(test)]
mod fuzz;
mod guards;
mod monitor;
mod node;
mod overlap;
mod plan;
pub mod replay;
mod salvage;
mod status;
mod store;
mod transport;
mod types;

pub use config::{ConfigError, RaftConfig};
pub use errors::{FatalReason, ProposeError, RaftError, RaftStopped, ReadError};
pub use guards::authority::{Authority, SnapshotProofs};
pub use guards::identity::{
    LocalIdentity, PeerGuard, PeerMetadata, PeerOrigin, PeerRefusal, confirms_removal,
};
pub use guards::member_list::{MemberListTracker, MemberListVerifier};
pub use guards::memory::RaftPosition;
pub use node::{AppliedProposal, MembershipStep, PeerService, RaftNode};
pub use overlap::OverlapPacer;
pub use plan::{MembershipAction, MembershipView, ObservedMember, next_membership_action};
pub use salvage::{StoppedNodeSummary, inspect_stopped_node, salvage};
pub use status::{Member, MemberStatus, RaftRole, RaftStatus};
pub use store::apply::ApplyObserver;
pub use store::watchdog::ExitHook;
pub use transport::link::{LeaderLink, LinkRegistry};
pub use transport::peers::{PeerChannel, PeerPool};

/// Internals that the simulation and openraft's storage test suite need. Only for this crate's
/// tests.
#[doc(hidden)]
pub mod conformance {
    pub use crate::{
        codec::DecodeError,
        node::start::{NodeIo, RealDisk},
        store::{
            apply::{
                ApplyProgress, EntryApplier, EntryToApply, StateError, WrittenEntry, applied_state,
            },
            gate::{ApplyGate, LogGate, NoGate},
            log_io::{DiskLog, LogIo},
            log_store::LogStore,
            state_machine::{SnapshotBuilder, StateIo, StateMachine},
            state_thread::StateThread,
        },
        transport::dial::{ByteStream, CONNECT_TIMEOUT, DialError, PeerConnection, PeerDialer},
        types::{ApplyReply, Command, PeerNode, TypeConfig},
    };
}
