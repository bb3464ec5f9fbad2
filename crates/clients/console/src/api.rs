//! Calls the node's gRPC services in-process, with the credentials of the person who signed in.

mod history;

use std::{
    convert::Infallible,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use http::Extensions;
use parking_lot::{Mutex, MutexGuard};
use strongroom_operations::Reason;
use strongroom_secmem::SecretText;
use strongroom_wire::{
    AnyCall, AnyMessage, Rpc, downcast, send_unary,
    v1::{self, *},
};
use tonic::{Request, Status, body::Body, metadata::MetadataValue};
use tower::util::BoxCloneSyncService;

use self::history::CallHistory;
use crate::problem::ConsoleError;

/// The node's gRPC services, as one HTTP service that the console calls in-process.
pub(crate) type InProcessServices =
    BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

/// The timeout of a call that a page makes.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a call that generates an RSA key.
const RSA_TIMEOUT: Duration = Duration::from_secs(55);
/// The maximum size of a response. A queue full of large plans makes the largest.
const RESPONSE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The operations that a page should not offer, because they must fail.
pub(crate) struct FutileOperations {
    /// The operations that the visitor can never do.
    pub(crate) denied: Vec<crate::Operation>,
    /// The operations that the key's state or kind rules out, each with the cluster's message.
    pub(crate) inapplicable: Vec<(crate::Operation, String)>,
}

/// A client that calls the node's services on behalf of one visitor.
#[derive(Clone)]
pub(crate) struct ConsoleApiClient {
    /// The node's own gRPC services, which the console calls in-process.
    services: InProcessServices,
    /// The extensions of the visitor's HTTP request, which identify its connection.
    extensions: Extensions,
    /// The visitor's bearer credential, which is attached to every call. It is `None` before
    /// sign-in.
    credential: Option<Arc<SecretText>>,
    /// The outcomes of the calls so far, which clones share.
    history: Arc<Mutex<CallHistory>>,
}

impl ConsoleApiClient {
    /// Creates a client without credentials.
    pub(crate) fn new(services: InProcessServices, extensions: Extensions) -> Self {
        Self { services, extensions, credential: None, history: Arc::default() }
    }

    /// Returns the outcomes of the calls that this client and its clones have made.
    pub(crate) fn history(&self) -> MutexGuard<'_, CallHistory> {
        self.history.lock()
    }

    /// Returns this client with `credential` attached to every call.
    pub(crate) fn with(self, credential: Arc<SecretText>) -> Self {
        Self { credential: Some(credential), ..self }
    }

    /// Asks the cluster who the visitor is, and has it record the sign-in in the audit log.
    pub(crate) async fn sign_in(mut self) -> Result<v1::WhoAmIResponse, Status> {
        self.extensions.insert(strongroom_server_common::ConsoleLogin);
        self.send(v1::WhoAmIRequest {}).await
    }

    /// Returns those of `operations` that must fail, on the key `key_id` if it is not empty.
    /// Returns none if the node does not respond within a second.
    pub(crate) async fn futile_operations(
        &self,
        operations: &'static [crate::Operation],
        key_id: &str,
    ) -> FutileOperations {
        let query = strongroom_server_common::DeniedOperationsQuery {
            operations,
            key_id: key_id.to_owned(),
            ..<_>::default()
        };
        let mut api = self.clone();
        api.extensions.insert(query.clone());
        let _ = tokio::time::timeout(Duration::from_secs(1), api.send(v1::WhoAmIRequest {})).await;
        FutileOperations {
            denied: query.denied.get().cloned().unwrap_or_default(),
            inapplicable: query.inapplicable.get().cloned().unwrap_or_default(),
        }
    }

    /// Sends a request to the node and returns its response.
    pub(crate) async fn send<M: Rpc>(&self, message: M) -> Result<M::Response, Status> {
        let timeout =
            if strongroom_wire::rsa::generates_rsa(&message) { RSA_TIMEOUT } else { CALL_TIMEOUT };
        self.send_any(M::PATH, AnyCall::new(message), timeout).await.map(downcast)
    }

    /// Sends a type-erased request, so that this code is compiled only once for all calls.
    fn send_any(
        &self,
        path: &'static str,
        call: AnyCall,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Box<dyn AnyMessage>, Status>> {
        Box::pin(async move {
            let mut request = self.request(call)?;
            request.set_timeout(timeout);
            let sent_at = Instant::now();
            let result = send_unary(self.services.clone(), request, RESPONSE_BYTES_MAX).await;
            self.history().add(path, sent_at, &result);
            Ok(result?.into_inner())
        })
    }

    /// Returns the matching audit events from sequence number `from` on, as many as fit into one
    /// response of the tail stream.
    pub(crate) async fn events_from(
        &self,
        filter: EventFilter,
        from: u64,
    ) -> Result<TailEventsResponse, Status> {
        let message =
            TailEventsRequest { filter: Some(filter), from_sequence: from, ..<_>::default() };
        let request = self.request(message)?;
        let mut client = audit_client::AuditClient::new(self.services.clone());
        let mut parts = client.tail_events(request).await?.into_inner();
        let nothing = TailEventsResponse { next_sequence: from, ..<_>::default() };
        Ok(parts.message().await?.unwrap_or(nothing))
    }

    /// Wraps a message as a gRPC request with the visitor's connection details, credential and the
    /// default timeout.
    fn request<M>(&self, message: M) -> Result<Request<M>, Status> {
        let mut request = Request::new(message);
        *request.extensions_mut() = self.extensions.clone();
        request.set_timeout(CALL_TIMEOUT);
        if let Some(credential) = &self.credential {
            let value = MetadataValue::try_from(format!("Bearer {}", credential.expose()));
            let mut value =
                value.map_err(|_| Status::unauthenticated("these are no credentials"))?;
            value.set_sensitive(true);
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

impl strongroom_admin_workflows::Calls for ConsoleApiClient {
    type Error = ConsoleError;

    fn reason(error: &ConsoleError) -> Reason {
        Reason::of(error.reason())
    }

    fn metadata<'a>(error: &'a ConsoleError, name: &str) -> Option<&'a str> {
        error.metadata.get(name).map(String::as_str)
    }

    fn refusal(message: String) -> ConsoleError {
        ConsoleError::refused(&message)
    }

    fn skipped() -> ConsoleError {
        ConsoleError::denied(strongroom_admin_workflows::optional::SKIPPED_MESSAGE)
    }

    async fn call<R: Rpc>(&self, request: R) -> Result<R::Response, ConsoleError> {
        Ok(self.send(request).await?)
    }
}
