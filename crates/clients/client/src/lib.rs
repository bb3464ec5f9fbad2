//! The Rust client for a Strongroom cluster, over gRPC and TLS.
//!
//! | part | does |
//! |---|---|
//! | [`Config`] | addresses, CA, certificate, token, timeout |
//! | [`Client`] | every operation of `strongroom.v1`, at any node that responds |
//! | [`Node`] | operations on one node: seal, shares, status |
//! | [`envelope`] | streams of any size, encrypted under a data key |
//! | [`esdk`] | envelope encryption in the message format of the AWS Encryption SDK |
//! | [`EventTail`] | follows the audit log as it grows, across broken connections |
//! | [`DataKeyCache`] | optional reuse of data keys |
//! | [`Error`] | kind, code, reason, metadata, retry delay, outcome of the call |
//! | [`balance`] | nodes, health, load, retries and their budget, for programs that forward calls |
//!
//! A server is trusted if its certificate chains to the configured CA and names a node or a front
//! (load balancer) of the cluster. Host names are not checked, so nodes may be reached under any
//! address. Calls that act on one node, above all those with shares, go only to nodes.
//!
//! The nodes must run version 0.12.0 or later. The client checks that when it connects, and sends
//! no call to an older node: see [`reason::MEMBER_TOO_OLD`].
//!
//! Each attempt of a call is routed separately to one of the healthy nodes. Calls that change
//! nothing go to the leader while it has capacity. A call that certainly had no effect is retried
//! at another node. A call with an unknown outcome is retried only if it changes nothing or the
//! cluster recognises the retry, always under the same request id and never past its deadline. Once
//! an attempt of a change may have taken effect, the outcome is reported as unknown, even if a
//! later attempt is refused.
//!
//! Tokens and private keys are wiped when dropped. This crate can't wipe the copies that the gRPC
//! library makes in headers and message buffers.

// Users read this crate's documentation without its source.
#![warn(missing_docs)]
#![allow(clippy::disallowed_methods, reason = "deadlines are measured and request ids drawn here")]

#[cfg(doctest)]
#[doc = include_str!("../../../../docs/applications/rust-client.md")]
struct Manual;

mod address;
mod attempt;
mod backup;
pub mod balance;
mod cache;
mod client;
mod config;
mod dialer;
pub mod envelope;
mod error;
pub mod esdk;
mod fill;
mod import;
mod methods;
mod node;
mod patience;
mod recording;
mod repeats;
mod retry;
mod rpc;
mod tail;
mod tls;
mod token;

pub use address::{Address, AddressError};
pub use backup::BackupStream;
pub use cache::{CacheLimitError, CacheLimits, DataKey, DataKeyCache};
pub use client::Client;
pub use config::{ClientIdentity, Config, ConfigError};
pub use dialer::{Dialer, Windows};
pub use error::{Error, ErrorKind, FailedAddress, reason};
pub use import::{ImportError, Material};
pub use node::Node;
#[doc(hidden)]
pub use recording::{ChangeRecorder, SentChanges};
/// Identifiers and limits that callers share with the service.
pub use strongroom_base::{ClusterId, NodeId, RequestId, limits};
/// The messages and enums of `strongroom.v1`, as its `.proto` files describe them.
pub use strongroom_wire::v1 as proto;
pub use tail::EventTail;
pub use tls::ConnectError;
pub use token::{Token, TokenError};
pub use tonic::Code;
