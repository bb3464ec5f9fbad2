//! Real clusters of real processes, and the faults that tests inject.
//!
//! | part | does |
//! |---|---|
//! | [`Cluster`] | starts `strongroom server` processes with TLS, separate directories and ports chosen by the system |
//! | [`Node`] | one node of a cluster: start, kill, pause, unseal, inspect, call |
//! | [`LinkProxy`] | a TCP link between two members that can be cut and stalled |
//! | [`NetworkNamespaces`] | a separate address for each member, and links that a firewall breaks |
//! | [`Caller`] | calls one node by gRPC, as an application, administrator or operator would |
//! | [`AwsClient`] | sends signed requests in the protocols of AWS KMS and S3 |
//! | [`kmip`] | sends KMIP requests |
//! | [`GatewayProcess`] | an S3 gateway of a cluster |
//! | [`load`] | many concurrent callers, and the result of each call |
//! | [`fixture`] | stored data of a release, which later programs must open |
//! | [`faults`] | torn and flipped bytes, full and hung disks |
//! | [`FakeObjectStore`] | a small S3-compatible store, which can misbehave |
//! | [`SkewedClock`] | a wall clock that is wrong |
//! | [`FaultyVolume`] | a disk that hangs, is full, fails its syncs, or loses data that was not synced |
//! | [`hostile`] | sends requests that no client library would send |
//! | [`python`], [`node_js`] | install other implementations |
//! | [`skip`] | reports a test that this machine can't run |
//! | [`scan`] | searches files of every kind for secrets |
//!
//! There are no fixed sleeps: tests wait for a condition, with a time limit ([`wait`]). Every
//! process is killed when its [`Cluster`] is dropped. Logs and data are kept unless
//! [`Cluster::finish`] reported success.

#![allow(
    clippy::disallowed_methods,
    reason = "tests wait with the clock of this machine and draw randomness from it"
)]

mod aws;
mod binary;
mod caller;
mod clock;
mod cluster;
mod endpoints;
pub mod evidence;
pub mod faults;
pub mod fixture;
mod front;
mod gateway;
pub mod hostile;
mod in_process;
pub mod kmip;
pub mod load;
mod monitor;
mod namespaces;
mod node;
pub mod node_js;
mod object_store;
mod peer;
mod pki;
mod ports;
mod process;
mod proxy;
pub mod python;
pub mod rounds;
pub mod scan;
mod skip;
mod starvation;
mod tier;
mod transit;
mod volume;
pub mod wait;

pub use aws::{AwsClient, AwsKmsResponse, S3Headers, Sse, create_access_key};
pub use binary::server_binary;
pub use caller::{CallFailure, Caller, ExplainFailure, StatusExt, request_with_id};
pub use clock::SkewedClock;
pub use cluster::{Cluster, ClusterBuilder, InitSecrets, TestTenant, acquire_cluster_slot};
pub use front::{FrontOptions, FrontProcess};
pub use gateway::GatewayProcess;
pub use in_process::{InProcessServer, StopNodeFn};
pub use monitor::{RaftView, ScrapedMetrics, SealView, Status};
pub use namespaces::NetworkNamespaces;
pub use node::Node;
pub use object_store::{FakeObjectStore, ObjectStoreFault, StoreRequest, WrongAnswer};
pub use peer::PeerCaller;
pub use pki::{TestIdentity, TestPki};
pub use ports::free_address;
pub use proxy::{LinkProxy, LinkState};
pub use skip::{skip, skip_if_alone, skip_without};
pub use starvation::CpuStarvation;
pub use transit::TransitClient;
pub use volume::{FaultyVolume, InjectedSyncError};
