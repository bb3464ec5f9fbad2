//! The tower layer that passes the requests of one foreign protocol to its adapter.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::{BoxFuture, Either};
use http::{Request, Response};
use strongroom_api::{calls::Calls, routes::PublicRoutes};
use strongroom_node::core::NodeCore;
use tonic::{Status, body::Body};
use tower::{Layer, Service};

/// The outcome of a request, which the layer turns into an HTTP response even if it is an error.
type PendingResponse = BoxFuture<'static, Result<Response<Body>, Infallible>>;
/// An adapter's function that handles one request. `Calls` reaches the node's gRPC services.
type Handler = fn(Arc<NodeCore>, Calls, Request<Body>) -> PendingResponse;

/// A tower layer that wraps a node's services in [`AdapterService`]. Requests must have passed the
/// limits before they reach it.
#[derive(Clone)]
pub struct AdapterLayer(Arc<Adapter>);

struct Adapter {
    core: Arc<NodeCore>,
    calls: Calls,
    /// How the internal paths of this protocol's requests begin.
    path_prefix: &'static str,
    handle: Handler,
}

impl AdapterLayer {
    pub(crate) fn new(
        core: Arc<NodeCore>,
        routes: PublicRoutes,
        path_prefix: &'static str,
        handle: Handler,
    ) -> Self {
        Self(Arc::new(Adapter { core, calls: Calls::within_limits(routes), path_prefix, handle }))
    }
}

/// Converts a handler's future, so that its failure becomes an HTTP error response.
pub(crate) fn respond(
    outcome: impl Future<Output = Result<Response<Body>, Status>> + Send + 'static,
) -> PendingResponse {
    Box::pin(async { Ok(outcome.await.unwrap_or_else(Status::into_http)) })
}

impl<S> Layer<S> for AdapterLayer {
    type Service = AdapterService<S>;

    fn layer(&self, inner: S) -> AdapterService<S> {
        AdapterService { inner, adapter: Arc::clone(&self.0) }
    }
}

/// Handles the requests of one protocol, and passes all others to the inner service.
#[derive(Clone)]
pub struct AdapterService<S> {
    inner: S,
    adapter: Arc<Adapter>,
}

impl<S> Service<Request<Body>> for AdapterService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, PendingResponse>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Adapter { core, calls, path_prefix, handle } = &*self.adapter;
        if request.uri().path().starts_with(path_prefix) {
            Either::Right(handle(Arc::clone(core), calls.clone(), request))
        } else {
            Either::Left(self.inner.call(request))
        }
    }
}
