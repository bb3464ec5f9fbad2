//! Looks up host names within a time limit, for checks that must tell a failure of DNS from others.

use std::{io, net::SocketAddr, time::Duration};

/// The time that the system's resolver gets.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a host name has no address.
#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    /// The resolver has reported an error.
    #[error("DNS has no address for {0} ({1})")]
    Failed(String, io::Error),
    /// The resolver has not returned in time.
    #[error("DNS does not answer for {0}")]
    Silent(String),
}

/// Returns the socket addresses of `HOST:PORT`.
///
/// # Errors
///
/// [`DnsError`] if there are none, or if the lookup takes longer than three seconds.
pub async fn resolve(address: &str) -> Result<Vec<SocketAddr>, DnsError> {
    let host = || address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned();
    match tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(address)).await {
        Ok(Ok(found)) => Ok(found.collect()),
        Ok(Err(error)) => Err(DnsError::Failed(host(), error)),
        Err(_) => Err(DnsError::Silent(host())),
    }
}
