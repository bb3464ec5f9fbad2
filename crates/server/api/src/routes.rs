//! Routes each call to its gRPC service.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::{BoxFuture, Either};
use http::{Request, Response};
use strongroom_base::limits;
use strongroom_jobs::erasure::ErasureLock;
use strongroom_node::core::NodeCore;
use strongroom_wire::{
    FILE_DESCRIPTOR_SET,
    v1::{
        access_server::AccessServer, audit_server::AuditServer, backup_server::BackupServer,
        certificates_server::CertificatesServer, cluster_server::ClusterServer,
        crypto_server::CryptoServer, iam_server::IamServer, keys_server::KeysServer,
        kmip_server::KmipServer, objects_server::ObjectsServer, policies_server::PoliciesServer,
        seal_server::SealServer, ssh_server::SshServer,
    },
};
use tonic::{body::Body, service::Routes};
use tonic_health::pb::health_server::{Health, HealthServer};
use tower::Service;

use crate::services::{
    AccessService, AuditService, BackupService, CertificatesService, ClusterService, CryptoService,
    IamService, KeysService, KmipService, ObjectsService, PoliciesService, SealService, SshService,
    StepChannel,
};

/// The path prefix of every key operation.
const CRYPTO_PATH_PREFIX: &str = "/strongroom.v1.Crypto/";
/// Maximum request size for the services that accept no bulk data.
const SMALL_MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// Maximum request size for the services `Keys`, `Objects`, `Policies` and `Iam`. A key's longest
/// description and tags take 90 KiB, and the longest policy with its white space takes 128 KiB.
const KEYS_MESSAGE_BYTES_MAX: usize = 256 * 1024;

/// The gRPC server of the `Crypto` service, which handles the key operations.
type CryptoRoute = CryptoServer<CryptoService>;

/// The router of the public gRPC services. Nearly all calls are key operations, so those bypass the
/// library's router, which wraps each request and response several times.
#[derive(Clone)]
pub struct PublicRoutes {
    /// The gRPC service for key operations, which is called directly.
    crypto: CryptoRoute,
    /// The router for every public gRPC service except `Crypto`.
    other_services: Routes,
}

impl PublicRoutes {
    /// Builds the routes to the services of `core`, with reflection and the given health service.
    pub fn new(
        core: &Arc<NodeCore>,
        eraser: Arc<ErasureLock>,
        health_service: HealthServer<impl Health>,
    ) -> Self {
        let reflection = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .build_v1()
            .expect("the descriptors were made by our own build");
        let small = SMALL_MESSAGE_BYTES_MAX;
        let crypto = CryptoServer::new(CryptoService::new(Arc::clone(core)))
            .max_decoding_message_size(limits::CLIENT_MESSAGE_BYTES_MAX);
        let other_services = Routes::new(health_service)
            .add_service(reflection)
            .add_service(
                KeysServer::new(KeysService::new(Arc::clone(core)))
                    .max_decoding_message_size(KEYS_MESSAGE_BYTES_MAX),
            )
            .add_service(
                AccessServer::new(AccessService::new(Arc::clone(core)))
                    .max_decoding_message_size(small),
            )
            .add_service(
                PoliciesServer::new(PoliciesService::new(Arc::clone(core)))
                    .max_decoding_message_size(KEYS_MESSAGE_BYTES_MAX),
            )
            .add_service(
                ObjectsServer::new(ObjectsService(Arc::clone(core)))
                    .max_decoding_message_size(KEYS_MESSAGE_BYTES_MAX),
            )
            .add_service(
                SealServer::new(SealService::new(Arc::clone(core)))
                    .max_decoding_message_size(small),
            )
            .add_service(
                ClusterServer::new(ClusterService::new(Arc::clone(core), eraser))
                    .max_decoding_message_size(small),
            )
            .add_service(
                BackupServer::new(BackupService::new(Arc::clone(core)))
                    .max_decoding_message_size(limits::CLIENT_MESSAGE_BYTES_MAX),
            )
            .add_service(
                CertificatesServer::new(CertificatesService::new(Arc::clone(core)))
                    .max_decoding_message_size(small),
            )
            .add_service(
                AuditServer::new(AuditService::new(Arc::clone(core)))
                    .max_decoding_message_size(small),
            )
            .add_service(
                IamServer::new(IamService::new(Arc::clone(core)))
                    .max_decoding_message_size(KEYS_MESSAGE_BYTES_MAX),
            )
            .add_service(
                KmipServer::new(KmipService(Arc::clone(core))).max_decoding_message_size(small),
            )
            .add_service(
                SshServer::new(SshService(Arc::clone(core))).max_decoding_message_size(small),
            )
            .prepare();
        Self { crypto, other_services }
    }
}

impl Service<Request<Body>> for PublicRoutes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<
        BoxFuture<'static, Result<Response<Body>, Infallible>>,
        <Routes as Service<Request<Body>>>::Future,
    >;

    /// Both routes are always ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if request.uri().path().starts_with(CRYPTO_PATH_PREFIX) {
            Either::Left(self.crypto.call(request))
        } else {
            // A service that owned the routes would keep itself and the node alive permanently.
            if StepChannel::is_needed_by(request.uri().path()) {
                let channel = StepChannel::new(self.clone(), request.headers());
                request.extensions_mut().insert(channel);
            }
            Either::Right(self.other_services.call(request))
        }
    }
}
