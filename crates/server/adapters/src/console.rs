//! Serves the web console on the client address: recognises browsers' requests, and limits the
//! resources that they hold.
//!
//! The pages make their own calls, which pass the same limits as those of other clients.

use std::{
    convert::Infallible,
    path::PathBuf,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use anyhow::Context as _;
use futures::future::{BoxFuture, Either};
use http::{Request, Response, StatusCode};
use http_body::Body as _;
use http_body_util::{BodyExt as _, Full, Limited};
use strongroom_api::layers::CallLayer;
use strongroom_console::{Console, ConsoleHost, ConsoleNodeInfo, SignInProvider};
use strongroom_crypto::TokenSecret;
use strongroom_files::pem;
use strongroom_net::{ConnectInfo, RequestSlots};
use strongroom_node::{
    config::ConsoleConfig, core::NodeCore, entropy::OsEntropy, secrets::lifecycle::NodePhase,
};
use strongroom_secmem::SecretText;
use strongroom_wire::v1::NodeState;
use tokio::sync::Semaphore;
use tonic::body::Body;
use tower::{Layer, Service};
use zeroize::Zeroizing;

/// Maximum number of browser requests that are handled concurrently.
const REQUESTS_MAX: usize = 64;
/// Maximum number of browser requests whose bodies are still arriving. Each can hold a form of 256
/// KiB, and can be displaced by a new request, so that nobody can lock others out with forms that
/// never end.
const ARRIVING_REQUESTS_MAX: usize = 256;
/// Maximum size of a submitted form.
const FORM_BYTES_MAX: usize = 256 * 1024;
/// Time limit for receiving a browser's request, and again for handling it.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);

/// Maximum size of a file that contains the identity provider's client secret or CA.
const FILE_BYTES_MAX: usize = 64 * 1024;

/// Loads the console's configured identity provider, including its secret and CA files. Returns
/// `None` if there is none.
///
/// # Errors
///
/// The error names the file that can't be read.
pub fn load_sign_in_provider(config: &ConsoleConfig) -> anyhow::Result<Option<SignInProvider>> {
    let Some(provider) = &config.identity_provider else { return Ok(None) };
    let read = |path: &Option<PathBuf>| match path {
        None => Ok(Zeroizing::default()),
        Some(path) => strongroom_files::read::text(path, FILE_BYTES_MAX)
            .with_context(|| format!("can't read {} (console.identity_provider)", path.display())),
    };
    let secret =
        strongroom_files::text::normalise_word(&read(&provider.client_secret)?).to_string();
    Ok(Some(SignInProvider {
        name: provider.name.clone(),
        issuer: provider.url.clone(),
        ca: read(&provider.ca)?.to_string(),
        client_id: provider.client_id.clone(),
        client_secret: SecretText::take_from(secret),
        role: provider.role.clone(),
        scopes: provider.scopes.join(" "),
        accept_iat: provider.accept_iat,
    }))
}

/// Gives the console the information that it needs about its node and the other members.
pub struct ConsoleSite(pub Arc<NodeCore>);

/// Converts a node's lifecycle phase to the API's `NodeState`, for the console's list of nodes.
fn node_state(phase: NodePhase) -> NodeState {
    NodeState::try_from(phase as i32).unwrap_or_default()
}

impl ConsoleHost for ConsoleSite {
    fn ca_pem(&self) -> Option<String> {
        const CA_FILE_BYTES_MAX: usize = 1024 * 1024;
        let file = strongroom_files::read::file(&self.0.config.tls.ca, CA_FILE_BYTES_MAX).ok()?;
        Some(
            pem::certificates(&file).ok()?.iter().map(|der| pem::certificate_to_pem(der)).collect(),
        )
    }

    fn is_development(&self) -> bool {
        self.0.config.is_development
    }

    fn new_token(&self) -> SecretText {
        TokenSecret::generate(&mut OsEntropy).expose_text()
    }

    fn nodes(&self) -> Vec<ConsoleNodeInfo> {
        let core = &self.0;
        let own = ConsoleNodeInfo {
            id: core.node.value(),
            name: core.config.node_name(),
            address: core.config.client_address(),
            state: node_state(core.lifecycle.phase()),
            is_this: true,
        };
        let others = core.cluster.peers.nodes().into_iter().filter(|node| *node != core.node);
        let others = others.map(|node| {
            let report = core.cluster.reports.latest(node);
            let configured = core.config.cluster.members.iter().find(|member| member.id == node);
            let phase = report.as_ref().filter(|it| it.is_fresh()).map(|it| it.phase);
            let name = report.as_ref().map(|it| it.name.clone());
            let name = name.or(configured.map(|it| it.name.clone())).unwrap_or_default();
            ConsoleNodeInfo {
                id: node.value(),
                name: if name.is_empty() { format!("node-{node}") } else { name },
                address: report.map(|it| it.client_address).unwrap_or_default(),
                state: phase.map_or(NodeState::Unspecified, node_state),
                is_this: false,
            }
        });
        let mut nodes: Vec<_> = others.chain([own]).collect();
        nodes.sort_by_key(|node| node.id);
        nodes
    }
}

/// A tower layer that wraps the API services in [`ConsoleService`], so that browsers get the web
/// console.
#[derive(Clone)]
pub struct ConsoleLayer {
    /// The web console, or `None` if browsers' requests go to the API like any others.
    console: Option<Console>,
    /// Tracks the console's responses under the same limits as those of API calls.
    call_layer: CallLayer,
    /// Limits how many browser requests are handled concurrently.
    request_permits: Arc<Semaphore>,
    /// Limits how many browser requests may still be sending their bodies.
    arriving_requests: Arc<RequestSlots>,
}

impl ConsoleLayer {
    /// Creates the layer. If `console` is `None`, browsers' requests go to the API like any others.
    pub fn new(console: Option<Console>, call_layer: CallLayer) -> Self {
        Self {
            console,
            call_layer,
            request_permits: Arc::new(Semaphore::new(REQUESTS_MAX)),
            arriving_requests: Arc::new(RequestSlots::for_short_requests(ARRIVING_REQUESTS_MAX)),
        }
    }

    /// Receives the request's body and lets the console respond, within the limits on concurrency
    /// and time.
    async fn handle_browser_request(
        self,
        console: Console,
        request: Request<Body>,
    ) -> Response<Body> {
        let connection = request.extensions().get::<ConnectInfo>().cloned();
        let request = match self.receive_body(request, connection.clone()).await {
            Ok(request) => request,
            Err(status) => return error_response(status),
        };
        let Ok(_permit) = self.request_permits.try_acquire() else {
            return error_response(StatusCode::SERVICE_UNAVAILABLE);
        };
        let response = match tokio::time::timeout(REQUEST_TIMEOUT, console.answer(request)).await {
            Ok(response) => response,
            Err(_) => error_response(StatusCode::GATEWAY_TIMEOUT),
        };
        let held = self.call_layer.track_response(response, connection).await;
        held.unwrap_or_else(|| error_response(StatusCode::SERVICE_UNAVAILABLE))
    }

    /// Receives a request's whole body, within the limits on size, time and arriving requests.
    async fn receive_body(
        &self,
        request: Request<Body>,
        connection: Option<ConnectInfo>,
    ) -> Result<Request<Body>, StatusCode> {
        if request.body().is_end_stream() {
            return Ok(request);
        }
        let slot = self.arriving_requests.take(connection, Instant::now());
        let slot = slot.ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
        let (parts, body) = request.into_parts();
        let body = Limited::new(body, FORM_BYTES_MAX).collect();
        let body = tokio::select! {
            body = body => body.map_err(|_| StatusCode::PAYLOAD_TOO_LARGE)?,
            () = slot.ended() => return Err(StatusCode::SERVICE_UNAVAILABLE),
            () = tokio::time::sleep(REQUEST_TIMEOUT) => return Err(StatusCode::REQUEST_TIMEOUT),
        };
        Ok(Request::from_parts(parts, Body::new(Full::new(body.to_bytes()))))
    }
}

/// Builds the plain-text page for a browser whose form is too large, or whose request the node is
/// too busy to handle.
fn error_response(status: StatusCode) -> Response<Body> {
    let text = match status {
        StatusCode::PAYLOAD_TOO_LARGE => "The form is too large: at most 256 KiB fit.",
        _ => "This node has too much to do. Try again in a moment.",
    };
    let mut response = Response::new(Body::new(Full::from(text)));
    *response.status_mut() = status;
    response
}

impl<S> Layer<S> for ConsoleLayer {
    type Service = ConsoleService<S>;

    fn layer(&self, inner: S) -> ConsoleService<S> {
        ConsoleService { inner, layer: self.clone() }
    }
}

/// Serves the console to browsers, and passes all other requests to the inner service.
#[derive(Clone)]
pub struct ConsoleService<S> {
    /// The API services, which get every request that is not for the console.
    inner: S,
    layer: ConsoleLayer,
}

impl<S> Service<Request<Body>> for ConsoleService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match &self.layer.console {
            Some(console) if Console::is_console_request(&request) => {
                let (layer, console) = (self.layer.clone(), console.clone());
                Either::Right(Box::pin(async move {
                    Ok(layer.handle_browser_request(console, request).await)
                }))
            }
            _ => Either::Left(self.inner.call(request)),
        }
    }
}
