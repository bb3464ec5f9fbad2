//! Raft for this product: the only crate that names openraft.
//!
//! | part | does |
//! |---|---|
//! | [`RaftNode`] | proposes, reads, reports: everything that the daemon needs |
//! | `group_commit` | appends simultaneous proposals together |
//! | `log_store`, `state_machine` | adapters from the library's storage traits to crate `storage` |
//! | `state_thread` | the one thread that changes the replicated state |
//! | `snapshots` | callers that wait for a snapshot of this node's state |
//! | `network`, `pipeline`, `snapshot_send` | calls to the other members |
//! | `pacing` | when a follower is told what is committed |
//! | `service`, `validate`, `snapshot_receive` | calls from them |
//! | [`Links`] | one connection from a leader to each follower, for entries and batches |
//! | [`PeerPool`], [`PeerGuard`] | connections to peers, and who may call |
//! | [`MemberLists`] | the members that the administrators want |
//! | `memory` | position of each peer, sent to it when it restarts |
//! | [`Authority`] | decides which batches and snapshots may change the state |
//! | [`remains`], [`salvage`] | what a stopped node has, when the quorum is lost for ever |
//! | [`replay`] | entries outside of Raft: reads them for a copy, and applies a copy to a snapshot |
//! | `failover` | an election at once when the leader has died |
//! | `monitor`, `watchdog` | detect a growing log and a hung disk |
//!
//! Defaults of the library that are corrected here: pre-vote is on and answered by the peer;
//! appends are pipelined and bounded in bytes; a restarted leader is elected anew; a follower that
//! lost its log is never believed; `apply` waits for the node's own log and has a thread of its
//! own; a leader whose disk hangs hands over.

#![allow(
    clippy::disallowed_methods,
    reason = "Raft runs on a monotonic clock and measures how long disks and peers take"
)]

mod authority;
mod codec;
mod config;
mod errors;
mod failover;
#[cfg(test)]
mod fuzz;
mod gate;
mod group_commit;
mod identity;
mod known_members;
mod link;
mod log_store;
mod member_list;
mod memory;
mod monitor;
mod network;
mod node;
mod pacing;
mod peers;
mod pipeline;
mod reads;
pub mod replay;
mod retention;
mod route;
mod salvage;
mod service;
mod snapshot_receive;
mod snapshot_send;
mod snapshots;
mod state_machine;
mod state_thread;
mod status;
mod types;
mod validate;
mod watchdog;

pub use authority::{Authority, SnapshotProofs};
pub use config::{ConfigError, RaftConfig};
pub use errors::{FatalReason, ProposeError, RaftError, ReadError, Stopped};
pub use identity::{LocalIdentity, PeerGuard, PeerMetadata, PeerOrigin, PeerRefusal};
pub use link::{LeaderLink, Links};
pub use member_list::{MemberListProofs, MemberLists};
pub use memory::Position;
pub use node::{MembershipStep, PeerService, Proposed, RaftNode};
pub use peers::{PeerChannel, PeerPool};
pub use salvage::{Remains, remains, salvage};
pub use state_thread::ApplyObserver;
pub use status::{Member, MemberStatus, RaftRole, RaftStatus};
pub use watchdog::ExitHook;

/// Parts that openraft's own storage suite needs; for this crate's tests only.
#[doc(hidden)]
pub mod conformance {
    pub use crate::{
        gate::{ApplyGate, LogGate, NoGate},
        log_store::LogStore,
        state_machine::{SnapshotBuilder, StateMachine},
        types::{Command, PeerNode, Reply, TypeConfig},
    };
}
