//! What the hosts of `[install]` say about themselves.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::future::join_all;
use strongroom_client::{
    Client, Config, Error,
    proto::{NodeState, SealStatusResponse},
};
use tokio::{net::TcpStream, time::timeout};

use crate::shares::holder_file::Destination;

/// How long a host may take to accept a connection, before it counts as having no node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The seal status of the node on each host, with its address.
pub(super) struct HostStatuses(Vec<(String, Result<SealStatusResponse, Error>)>);

impl HostStatuses {
    pub(super) async fn fetch(destination: &Destination) -> anyhow::Result<Self> {
        let config = Config::new(&destination.address, destination.ca.as_bytes())?;
        let client = Client::new(&config.with_fail_fast(true))?;
        let statuses = client
            .nodes()
            .iter()
            .map(async |node| (node.address().to_string(), node.seal_status().await));
        Ok(Self(join_all(statuses).await))
    }

    fn responses(&self) -> impl Iterator<Item = &SealStatusResponse> {
        self.0.iter().filter_map(|(_, status)| status.as_ref().ok())
    }

    /// Returns the status that describes the newest root key, or `None` if no node has one.
    pub(super) fn newest_root_key(&self) -> Option<&SealStatusResponse> {
        self.responses()
            .filter(|status| status.seal_epoch > 0)
            .max_by_key(|status| status.seal_epoch)
    }

    pub(super) fn any_is(&self, state: NodeState) -> bool {
        self.responses().any(|status| status.state() == state)
    }

    /// Fails if the node of a host has not responded.
    pub(super) fn require_responses(self) -> anyhow::Result<()> {
        let advice = "run `sudo strongroom join --install` there, and open its ports 7400 and 7401";
        self.0.into_iter().try_for_each(|(address, status)| {
            status.map(drop).with_context(|| format!("{address} does not answer: {advice}"))
        })
    }

    /// Fails unless every host has an unsealed node.
    pub(super) fn require_unsealed(self) -> anyhow::Result<()> {
        for (address, status) in &self.0 {
            let state = status.as_ref().map_or(NodeState::Unsealed, SealStatusResponse::state);
            ensure!(
                state == NodeState::Unsealed,
                "{address} does not serve: see `strongroom status`"
            );
        }
        self.require_responses()
    }
}

/// Returns an address that accepts connections. Without its CA, a node can't be asked anything else.
pub(super) async fn find_listening(addresses: &[String]) -> Option<&String> {
    let attempts = addresses.iter().map(async |address| {
        let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect(address.as_str())).await;
        matches!(connected, Ok(Ok(_))).then_some(address)
    });
    join_all(attempts).await.into_iter().flatten().next()
}
