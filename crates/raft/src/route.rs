//! Dials a node that may have moved: its known addresses in turn.

use std::{
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
};

use http::Uri;
use parking_lot::Mutex;
use tower::Service;

/// The addresses of a node. Clones share them, so that connections that exist already find a node
/// that moved.
#[derive(Clone, Default)]
pub(crate) struct Addresses(Arc<Mutex<Vec<Uri>>>);

/// Addresses that are kept: those of the configuration and of the membership, and the latest that the node
/// gave for itself.
pub(crate) const KEPT: usize = 4;
/// Longest address: a host name and a port.
pub(crate) const BYTES_MAX: usize = 262;

impl Addresses {
    /// Adds those that are not known yet. Only those that can be used count. The last one gives way if there
    /// are too many.
    pub(crate) fn add<'a>(&self, addresses: impl IntoIterator<Item = &'a str>) {
        let mut known = self.0.lock();
        for address in addresses {
            if address.len() > BYTES_MAX {
                continue;
            }
            match format!("http://{address}").parse::<Uri>() {
                Ok(uri) if !known.contains(&uri) => {
                    known.truncate(KEPT - 1);
                    known.push(uri);
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(address, %error, "the address of a peer can't be used");
                }
            }
        }
    }

    /// The first one.
    pub(crate) fn first(&self) -> Option<Uri> {
        self.0.lock().first().cloned()
    }

    fn at(&self, turn: usize) -> Option<Uri> {
        let known = self.0.lock();
        known.get(turn.checked_rem(known.len())?).cloned()
    }
}

/// Dials one address after the other: after a failure, the next connection goes to the next address.
/// The certificate shows whether the right node is there.
#[derive(Clone)]
pub(crate) struct Route<C> {
    connector: C,
    addresses: Addresses,
    turn: Arc<AtomicUsize>,
}

impl<C> Route<C> {
    pub(crate) fn new(connector: C, addresses: Addresses) -> Self {
        Self { connector, addresses, turn: Arc::default() }
    }
}

impl<C> Service<Uri> for Route<C>
where
    C: Service<Uri, Future: Send + 'static>,
{
    type Response = C::Response;
    type Error = C::Error;
    type Future = Pin<Box<dyn Future<Output = Result<C::Response, C::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), C::Error>> {
        self.connector.poll_ready(cx)
    }

    fn call(&mut self, asked: Uri) -> Self::Future {
        let turn = self.turn.load(Ordering::Relaxed);
        let address = self.addresses.at(turn).unwrap_or(asked);
        let (connecting, next) = (self.connector.call(address), Arc::clone(&self.turn));
        Box::pin(async move {
            let connected = connecting.await;
            if connected.is_err() {
                next.store(turn.wrapping_add(1), Ordering::Relaxed);
            }
            connected
        })
    }
}

#[cfg(test)]
mod tests {
    use tower::{ServiceExt as _, service_fn};

    use super::*;

    #[tokio::test]
    async fn after_a_failure_the_next_address_is_tried_and_one_that_works_is_kept() {
        let connector = service_fn(async |address: Uri| match address.host() {
            Some("new") => Ok(address),
            _ => Err("nobody is there"),
        });
        let addresses = Addresses::default();
        addresses.add(["old:1", "older:1", "no address"]);
        let asked = addresses.first().unwrap();
        let mut route = Route::new(connector, addresses.clone());
        let mut works = async || route.ready().await.unwrap().call(asked.clone()).await.is_ok();
        assert!(!works().await && !works().await);
        // The node tells its new address while the others are being tried.
        addresses.add(["old:1", "new:1"]);
        assert!(works().await && works().await);
        for number in 0..100 {
            addresses.add([format!("new-{number}:1").as_str()]);
        }
        let known: Vec<String> = addresses.0.lock().iter().map(ToString::to_string).collect();
        assert_eq!(
            known,
            ["http://old:1/", "http://older:1/", "http://new:1/", "http://new-99:1/"]
        );
    }
}
