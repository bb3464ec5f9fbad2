//! Load balancing and retries over the nodes of a cluster, independent of the typed calls.
//!
//! | part | does |
//! |---|---|
//! | [`Pool`] | the set of nodes: resolves names, probes nodes, picks one for each attempt |
//! | [`Lease`] | one attempt at one node: its connection, and the guard that reports its outcome |
//! | [`Pool::call`] | runs one call within a deadline: picks, sends, retries if that is safe, hedges |
//! | [`Repeat`], [`changes`] | which calls may be retried, and which change something |
//! | [`next`] | what may follow a failed attempt, judged by its [`Error`](crate::Error) |
//! | [`Outcome`] | what an attempt's result shows about its node |
//! | [`RetryBudget`] | limits the number of retries and hedges |
//!
//! A node is picked for each attempt, independently of existing connections. Of two healthy nodes
//! drawn at random, the one with the lower peak-EWMA load wins or, if they are about equal, the one
//! that was picked longer ago. If that node has many calls in progress, one that is about as fast
//! and has fewer is taken instead. Each node is probed with a `Check` of the standard health
//! service. Responses to calls provide faster information: a node that reports that it can't serve
//! is avoided for a moment. If no node is healthy, all are tried.
//!
//! A key operation costs less at the leader. A leader with spare capacity therefore asks for a
//! share of the calls that change nothing, and gets it unless it responds much more slowly than the
//! node that was picked (ADR 0049).
//!
//! A program that forwards bytes without knowing the messages can use [`Pool::call`] with
//! [`tonic::client::Grpc`] on [`Attempt::connection`], and a codec that passes bytes through.
//!
//! Only the retry budget of [`tower`] is used here, not its balancer. That chooses among services
//! that are ready, but a connection that is dialled on demand is always ready, and it can't be told
//! to use another node.

mod budget;
mod call;
mod choice;
mod connection;
mod details;
mod endpoint;
mod health;
mod leader_share;
mod leave;
mod load;
mod outcome;
mod pool;
mod probe;
mod resolve;
pub(crate) mod version_check;

pub use budget::RetryBudget;
pub use call::{Attempt, Plan};
pub use connection::{Connection, ConnectionError};
pub use endpoint::{Lease, Presence};
pub use health::Health;
pub use leave::{Kept, ResponseBody};
pub use outcome::Outcome;
pub use pool::{NodeView, Pool, Tried};
pub use resolve::Resolver;

pub use crate::{
    repeats::{Repeat, changes},
    retry::{Next, next},
};
