//! Finds the service of a call.

use std::{
    convert::Infallible,
    task::{Context, Poll},
};

use futures::future::Either;
use http::{Request, Response};
use strongroom_wire::v1::crypto_server::CryptoServer;
use tonic::{body::Body, service::Routes};
use tower::Service;

use crate::services::CryptoService;

/// Beginning of the path of each use of a key.
const USES: &str = "/strongroom.v1.Crypto/";

type Uses = CryptoServer<CryptoService>;

/// The public services. Nearly all calls are uses of keys, so these skip the library's router, which
/// wraps each request and answer several times.
#[derive(Clone)]
pub(super) struct PublicRoutes {
    pub(super) uses: Uses,
    pub(super) others: Routes,
}

impl Service<Request<Body>> for PublicRoutes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<
        <Uses as Service<Request<Body>>>::Future,
        <Routes as Service<Request<Body>>>::Future,
    >;

    /// Both are always ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if request.uri().path().starts_with(USES) {
            Either::Left(self.uses.call(request))
        } else {
            Either::Right(self.others.call(request))
        }
    }
}
