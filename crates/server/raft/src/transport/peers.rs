//! The pool of connections to the other members, shared by Raft and the rest of the node.
//!
//! Each peer has one connection for each kind of traffic, so that a snapshot never delays a
//! heartbeat. Connections are opened on first use and reopened when they break. A call on a broken
//! connection fails instead of waiting.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::select_ok;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use strongroom_base::{Incarnation, NodeId};
use tonic::{
    Status,
    service::interceptor::InterceptedService,
    transport::{Channel, Endpoint},
};

use crate::{
    errors::node_id,
    guards::{
        identity::{LocalIdentity, PeerMetadata},
        known_members::KnownMembers,
    },
    status::possible_members,
    transport::{
        dial::{CONNECT_TIMEOUT, PeerConnection, PeerDialer},
        link::{LinkRegistry, LinkedFollower},
        route::{self, PeerAddresses, PeerRoute},
    },
    types::Membership,
};

/// A gRPC channel to a peer, whose calls carry this node's identity.
pub type PeerChannel = InterceptedService<Channel, PeerMetadata>;

/// A connection that is silent for this long is sent a keep-alive ping.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(3);
/// A connection that does not respond to a keep-alive ping for this long is dropped.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Bytes that may be in flight in one stream before the peer reads them.
const STREAM_WINDOW_BYTES: u32 = 2 * 1024 * 1024;
/// Bytes that may be in flight in all the streams of a connection together.
const CONNECTION_WINDOW_BYTES: u32 = 4 * 1024 * 1024;

/// A kind of traffic that has its own connection to each peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TrafficLane {
    /// Heartbeats, votes, leadership transfers, and the node's own calls. Members request reports
    /// from each other all the time, so an election finds this connection open. A new one would
    /// cost two round trips.
    Calls,
    /// Log entries, for a peer that does not support links.
    Replication,
    /// Snapshot transfers.
    Snapshot,
}

/// The addresses of the other members, and lazily opened connections to them.
#[derive(Clone)]
pub struct PeerPool(Arc<PeerPoolInner>);

/// The state that all clones of a `PeerPool` share: the other members' addresses and the
/// connections to them.
struct PeerPoolInner {
    local_identity: LocalIdentity,
    /// Opens the connections to other members, over TLS or in a simulation.
    dialer: Arc<dyn PeerDialer>,
    /// Peer addresses from the configuration, which override those in the membership.
    configured_addresses: BTreeMap<NodeId, String>,
    /// The current members, so that addresses and connections of removed nodes are dropped.
    members: KnownMembers,
    /// The replication links between this node and its leader or followers.
    links: LinkRegistry,
    /// The peer addresses learned at run time, and the gRPC channels that use them.
    routes: Mutex<PeerRoutes>,
}

/// The peer addresses learned at run time, and the channels that use them.
#[derive(Default)]
struct PeerRoutes {
    /// Addresses from the Raft membership.
    addresses: BTreeMap<NodeId, String>,
    /// Addresses that nodes advertised for themselves, or that a member reported for them.
    advertised: BTreeMap<NodeId, String>,
    /// The shared gRPC channel for each peer and kind of traffic, with the addresses that it dials.
    channels: BTreeMap<(NodeId, TrafficLane), (PeerAddresses, Channel)>,
    /// The routes for dialling links. They share their addresses with the replication channels.
    link_routes: BTreeMap<NodeId, PeerRoute>,
}

impl PeerPool {
    pub(crate) fn new(
        local_identity: LocalIdentity,
        dialer: Arc<dyn PeerDialer>,
        configured_addresses: BTreeMap<NodeId, String>,
        members: KnownMembers,
    ) -> Self {
        Self(Arc::new(PeerPoolInner {
            local_identity,
            dialer,
            configured_addresses,
            members,
            links: LinkRegistry::default(),
            routes: Mutex::default(),
        }))
    }

    /// Returns the replication links between this node and its leader or followers.
    #[must_use]
    pub fn links(&self) -> &LinkRegistry {
        &self.0.links
    }

    /// Returns this node's view of who is a member.
    pub(crate) fn known_members(&self) -> &KnownMembers {
        &self.0.members
    }

    /// Adopts the committed and the newest membership, and drops the addresses and connections of
    /// nodes that are in neither.
    pub(crate) fn update_membership(&self, committed: &Membership, newest: &Membership) {
        let members: BTreeMap<_, _> = possible_members(committed, newest)
            .into_iter()
            .filter_map(|(id, peer)| Some((node_id(*id)?, peer)))
            .collect();
        let index = committed.log_id().map_or(0, |log_id| log_id.index);
        let incarnations = members.iter().map(|(node, peer)| (*node, peer.incarnation()));
        self.0.members.replace(incarnations.collect(), index);
        let mut routes = self.0.routes.lock();
        routes.addresses =
            members.iter().map(|(node, peer)| (*node, peer.address.clone())).collect();
        let PeerRoutes { addresses, advertised, channels, link_routes } = &mut *routes;
        advertised.retain(|node, _| !self.0.members.excludes(*node));
        channels.retain(|(node, _), _| !self.0.members.excludes(*node));
        link_routes.retain(|node, _| !self.0.members.excludes(*node));
        for ((node, _), (route, _)) in channels {
            if !self.0.configured_addresses.contains_key(node) {
                route.add(addresses.get(node).map(String::as_str));
            }
        }
    }

    /// Records an address that a node advertised for itself, or that a member reported for it. It
    /// is tried after the other addresses, and the certificate shows whether the right node is
    /// there.
    pub fn record_advertised_address(&self, node: NodeId, address: &str) {
        let mut routes = self.0.routes.lock();
        let fits = (1..=route::ADDRESS_BYTES_MAX).contains(&address.len());
        if fits && routes.advertised.get(&node).is_none_or(|current| current != address) {
            routes.advertised.insert(node, address.to_owned());
            let channels = routes.channels.iter().filter(|((to, _), _)| *to == node);
            channels.for_each(|(_, (route, _))| route.add([address]));
        }
    }

    /// Returns the address that a node advertised for itself, or that a member reported for it.
    #[must_use]
    pub fn advertised_address(&self, node: NodeId) -> Option<String> {
        self.0.routes.lock().advertised.get(&node).cloned()
    }

    /// Returns the other members and prospective members whose address is known. Before there is a
    /// membership, returns all other nodes whose address is known.
    #[must_use]
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        let routes = self.0.routes.lock();
        let nodes = [&self.0.configured_addresses, &routes.addresses, &routes.advertised];
        let nodes = nodes.into_iter().flat_map(BTreeMap::keys).copied();
        nodes
            .filter(|node| *node != self.0.local_identity.node && !self.0.members.excludes(*node))
            .collect()
    }

    /// Returns the addresses of the other members, as far as this node knows them.
    #[must_use]
    pub fn addresses(&self) -> BTreeMap<NodeId, String> {
        let nodes = self.nodes();
        let routes = self.0.routes.lock();
        let address = |node: NodeId| {
            let sources = [&routes.addresses, &routes.advertised, &self.0.configured_addresses];
            sources.into_iter().find_map(|source| source.get(&node)).cloned()
        };
        nodes.into_iter().filter_map(|node| Some((node, address(node)?))).collect()
    }

    /// Returns a channel to `node` for calls other than Raft's, or `None` if no usable address is
    /// known. Must be called within the async runtime.
    #[must_use]
    pub fn channel(&self, node: NodeId) -> Option<PeerChannel> {
        self.connection(node, TrafficLane::Calls, self.0.members.incarnation(node), None)
    }

    /// Returns the incarnation of a node's data directory, if the membership names one.
    pub(crate) fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.0.members.incarnation(node)
    }

    /// Returns a channel to the data directory `incarnation` of a node, at an address that need not
    /// be in the membership. Must be called within the async runtime.
    #[must_use]
    pub fn channel_to(
        &self,
        node: NodeId,
        incarnation: Option<Incarnation>,
        address: &str,
    ) -> Option<PeerChannel> {
        self.connection(node, TrafficLane::Calls, incarnation, Some(address))
    }

    /// Returns a channel to whichever node of the cluster is at `address`, for a node that knows no
    /// other member yet. Must be called within the async runtime.
    #[must_use]
    pub fn channel_to_any_node_at(&self, address: &str) -> Option<PeerChannel> {
        let channel = self.lazy_channel(None, &single_address(address))?;
        Some(InterceptedService::new(channel, self.identity_interceptor(None)))
    }

    /// Returns a new channel to `node` that uses only `address`, to test whether the node is
    /// reachable there. Must be called within the async runtime.
    #[must_use]
    pub fn channel_only_at(&self, node: NodeId, address: &str) -> Option<PeerChannel> {
        let channel = self.lazy_channel(Some(node), &single_address(address))?;
        Some(InterceptedService::new(
            channel,
            self.identity_interceptor(self.0.members.incarnation(node)),
        ))
    }

    /// Returns the shared channel of `lane` to the data directory `incarnation` of a node.
    /// `address` is the one in the membership, and is used if the configuration has none. The
    /// node's advertised address is tried in turn with it.
    pub(crate) fn connection(
        &self,
        node: NodeId,
        lane: TrafficLane,
        incarnation: Option<Incarnation>,
        address: Option<&str>,
    ) -> Option<PeerChannel> {
        let mut routes = self.0.routes.lock();
        let configured = self.0.configured_addresses.get(&node).map(String::as_str);
        let member = routes.addresses.get(&node).map(String::as_str);
        let advertised_address = routes.advertised.get(&node).map(String::as_str);
        // The configured address overrides the membership's, but the advertised one is still tried.
        let preferred = configured.or(address).or(member);
        let addresses = [preferred, advertised_address].into_iter().flatten();
        let channel = if let Some((route, channel)) = routes.channels.get(&(node, lane)) {
            route.add(addresses);
            channel.clone()
        } else {
            let route = PeerAddresses::default();
            route.add(addresses);
            let channel = self.lazy_channel(Some(node), &route)?;
            routes.channels.insert((node, lane), (route, channel.clone()));
            channel
        };
        drop(routes);
        Some(InterceptedService::new(channel, self.identity_interceptor(incarnation)))
    }

    /// Dials a link to the data directory `incarnation` of a node. Returns `None` if there is no
    /// [`PeerPool::connection`] for replication to it, or its version does not support links.
    pub(crate) async fn dial_link(
        &self,
        node: NodeId,
        incarnation: Incarnation,
    ) -> Result<Option<(PeerConnection, PeerMetadata, LinkedFollower)>, Status> {
        let route = {
            let PeerRoutes { channels, link_routes, .. } = &mut *self.0.routes.lock();
            let Some((addresses, _)) = channels.get(&(node, TrafficLane::Replication)) else {
                return Ok(None);
            };
            link_routes.entry(node).or_insert_with(|| PeerRoute::new(addresses.clone())).clone()
        };
        let dialling = route.dial(|address| self.0.dialer.connect_for_link(node, address));
        let connection = dialling.await.map_err(|error| Status::unavailable(error.to_string()))?;
        let follower =
            LinkedFollower { node, members: self.0.members.clone(), links: self.0.links.clone() };
        Ok(connection
            .map(|connection| (connection, self.identity_interceptor(Some(incarnation)), follower)))
    }

    /// Returns whether new connections to a member fail immediately at all of its addresses. A
    /// connection to an unresponsive machine times out instead, and does not count.
    pub(crate) async fn refuses_connections(&self, node: NodeId) -> bool {
        // Creating the channel collects the node's addresses, in case it was never called.
        drop(self.channel(node));
        let addresses = self
            .0
            .routes
            .lock()
            .channels
            .get(&(node, TrafficLane::Calls))
            .map(|(route, _)| route.all());
        let Some(addresses) = addresses else { return false };
        let dials =
            addresses.into_iter().map(|address| self.0.dialer.connect_for_link(node, address));
        // A refusal takes one round trip, and two if a proxy accepts the connection first.
        let first_success = tokio::time::timeout(CONNECT_TIMEOUT / 2, select_ok(dials));
        matches!(first_success.await, Ok(Err(_)))
    }

    /// Creates a channel that connects on its first call, trying the addresses in turn. Returns
    /// `None` if there is no address.
    fn lazy_channel(&self, node: Option<NodeId>, addresses: &PeerAddresses) -> Option<Channel> {
        let endpoint = Endpoint::from(addresses.first()?)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let route = PeerRoute::new(addresses.clone());
        let dialer = Arc::clone(&self.0.dialer);
        let connector = tower::service_fn(move |_first_address| {
            let route = route.clone();
            let dialer = Arc::clone(&dialer);
            async move {
                route
                    .dial(|address| dialer.connect_for_calls(node, address))
                    .await
                    .map(TokioIo::new)
            }
        });
        Some(endpoint.connect_with_connector_lazy(connector))
    }

    /// Returns the interceptor that adds this node's identity, and the expected data directory, to
    /// calls to a peer.
    fn identity_interceptor(&self, to: Option<Incarnation>) -> PeerMetadata {
        PeerMetadata::new(&self.0.local_identity, to, self.0.members.signed_lists().clone())
    }
}

/// Returns a list of a peer's addresses that contains only this one.
fn single_address(address: &str) -> PeerAddresses {
    let addresses = PeerAddresses::default();
    addresses.add([address]);
    addresses
}
