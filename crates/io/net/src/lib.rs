//! TLS for the connections between cluster members, and from clients to the cluster.
//!
//! The other end of a connection is identified by its certificate alone: a node proves its cluster
//! and node id, and a client may prove a name ([`PeerIdentity`]). What an identity may do is
//! decided elsewhere.
//!
//! | part | does |
//! |---|---|
//! | [`CertStore`] | holds this node's certificate, key and CA; reloads them when the files change |
//! | [`IncomingConnections`] | accepts connections, limits them and their handshakes, passes them to tonic |
//! | [`PeerConnector`] | dials a node, and accepts only the intended one or any of the cluster |
//! | [`UnreadResponses`] | detects when a response was written; closes connections that don't read |
//! | [`drain_request_body`] | keeps the connection open when a request on it is refused |
//! | [`RequestSlots`] | limits the streams that any caller may open |
//! | [`WebCertificate`] | the certificate of an ordinary HTTPS server, such as the S3 gateway |
//! | [`CaDirectory`] | a cluster's CA in a directory, which issues certificates |
//! | [`ClusterCa`], [`SigningRequest`] | issues certificates for keys that never leave their machine |
//!
//! Neither nodes nor the client trust host names or addresses: the identity is the URI in the
//! certificate. A TLS session with an identity is never resumed, so each connection proves it
//! again. An open connection is closed when its peer's certificate expires, or when a CA is
//! removed.

#![allow(
    clippy::disallowed_methods,
    reason = "certificates are compared with the clock of this machine"
)]

mod acceptor;
mod authority;
mod clock;
mod closable;
mod connection;
mod connector;
mod credentials;
mod drain;
mod gather;
mod handshake;
mod issue;
mod key_exchange;
mod listen;
mod offer;
mod request_slots;
mod resolve;
mod roots;
mod sessions;
mod signing_request;
mod source;
mod stats;
mod store;
#[cfg(test)]
mod testing;
mod unread;
mod verify;
mod web;

pub use acceptor::{AcceptorLimits, IncomingConnections, ListenerKind};
pub use authority::{AuthorityError, ClusterCa};
pub use closable::ClosableStream;
pub use connection::{ConnectInfo, ConnectionGate, GatePermit, TlsConnection};
pub use connector::{ConnectError, LinkConnector, LinkStream, PeerConnector, PeerStream};
pub use credentials::{CertificateLoadError, TlsCredentials, TlsPaths, last_expiry, not_after};
pub use drain::drain_request_body;
pub use gather::CoalescingStream;
pub use handshake::HandshakeError;
pub use issue::{CaDirectory, CertificateIssueError, HostNames, IssuedFiles, ValidityPeriod};
pub use listen::listen;
pub use request_slots::{RequestSlot, RequestSlots};
pub use resolve::{DnsError, resolve};
pub use signing_request::{CertificateKey, SigningRequest};
pub use source::source_network;
pub use stats::{AcceptorCounts, AcceptorStats};
pub use store::{CertStore, ReloadCounts};
pub use strongroom_cert_identity::{
    CertificateRole, CertificateSummary, ChainExpiry, ChainPosition, IdentityError, PeerIdentity,
    ca_id, expiry_warning, issuer_id, public_key,
};
pub use unread::{UnreadResponseGuard, UnreadResponses, hold_data, hold_headers};
pub use web::WebCertificate;
