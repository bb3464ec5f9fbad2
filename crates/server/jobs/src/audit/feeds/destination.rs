//! Opens a feed's destination, if this node's configuration allows sending events there.

use strongroom_audit_export::{DestinationError, ExportDestination, ReceiverUrl};
use strongroom_base::{ClusterId, UnixMillis};
use strongroom_files::pem;
use strongroom_model::FeedTarget;
use strongroom_node::{
    config::FeedsConfig,
    replica::allowed_location::{LocationError, open_feed_location},
};
pub(crate) use strongroom_storage_targets::BucketUrl;

/// Why a feed's destination can't be used. Each message is worded to follow the destination's name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FeedDestinationError {
    /// The destination is invalid, whatever the node's configuration.
    #[error("{0}")]
    Invalid(String),
    /// This node's configuration does not allow the destination. Contains the reason, and the
    /// setting that would allow it.
    #[error(
        "{0}, which the configuration of this node does not allow: set feeds.{1} on all nodes, and restart them"
    )]
    NotAllowed(&'static str, &'static str),
}

/// The error for an audit feed whose destination has no TLS, unless the node's `feeds.allow_http`
/// is set.
const PLAIN_HTTP_NOT_ALLOWED: FeedDestinationError =
    FeedDestinationError::NotAllowed("is reached without TLS", "allow_http");

impl From<DestinationError> for FeedDestinationError {
    fn from(error: DestinationError) -> Self {
        Self::Invalid(error.to_string())
    }
}

/// Validates a feed's destination against this node's configuration, and creates a client for it.
/// Does not contact the destination.
pub fn open_destination(
    config: &FeedsConfig,
    cluster: ClusterId,
    FeedTarget { destination, access, client_identity, .. }: &FeedTarget,
) -> Result<ExportDestination, FeedDestinationError> {
    let require_host = |host: &str| {
        let is_listed = |hosts: &Vec<String>| hosts.iter().any(|it| it.eq_ignore_ascii_case(host));
        config
            .hosts
            .as_ref()
            .is_none_or(is_listed)
            .then_some(())
            .ok_or(FeedDestinationError::NotAllowed("is on a host", "hosts"))
    };
    if ReceiverUrl::is_server_destination(destination) {
        let server = ReceiverUrl::parse(destination)?;
        require_host(server.host())?;
        if server.is_plaintext() && !config.allow_http {
            return Err(PLAIN_HTTP_NOT_ALLOWED);
        }
        return Ok(ExportDestination::server(
            server,
            &access.ca,
            access.secret_access_key.expose(),
            client_identity.expose(),
        )?);
    }
    let store = BucketUrl::has_s3_scheme(destination).then_some(access);
    let location =
        open_feed_location(config, cluster, destination, store).map_err(|error| match error {
            LocationError::Directory => {
                FeedDestinationError::NotAllowed("is a directory", "directory")
            }
            LocationError::Http => PLAIN_HTTP_NOT_ALLOWED,
            error => FeedDestinationError::Invalid(error.to_string()),
        })?;
    match store.map(|store| &*store.endpoint) {
        None => {}
        Some("") => require_host("s3.amazonaws.com")?,
        Some(endpoint) => require_host(ReceiverUrl::parse(endpoint)?.host())?,
    }
    Ok(ExportDestination::files(if config.group_readable {
        location.readable_by_group()
    } else {
        location
    }))
}

/// Returns when a feed's client certificate expires, or `None` if it has none.
#[must_use]
pub fn certificate_expiry(target: &FeedTarget) -> Option<UnixMillis> {
    let chain = pem::certificates(target.client_identity.expose()).ok()?;
    chain.iter().map(|certificate| strongroom_net::not_after(certificate)).min()
}
