//! Handles each request to a front: admits or refuses it, then forwards it to a node or serves it
//! locally.

use std::{
    pin::pin,
    sync::Arc,
    task::Poll,
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method as HttpMethod, Request, Response, StatusCode,
    header::{ACCEPT, ALLOW},
};
use http_body_util::Limited;
use hyper::body::{Body as _, Incoming};
use strongroom_base::{RequestId, limits};
use strongroom_client::balance::Kept;
use strongroom_net::{UnreadResponses, drain_request_body, hold_headers};
use strongroom_server_common::{
    aws::{self, HttpRequestTarget, SignedRequestLine},
    metadata::FORWARDED_LINE,
};
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body};

use crate::{
    admission::{FrontAdmission, FrontRequestPermit, RequestClass},
    answer::{LocalRequestBody, LocalResponseBody},
    connection::CallerConnection,
    errors,
    message::{self, BufferedMessage, RequestFraming},
    metadata,
    metrics::FrontMetrics,
    nodes::UpstreamNodes,
    own::LocalServices,
    record::FrontRequestRecord,
    routes::{FrontRoute, ResponseMode, RoutedMethod},
    stream, unary,
};

/// The name, in `OVERLOADED` errors, of the limit on requests whose message has not fully arrived.
const INCOMPLETE_REQUESTS_LIMIT: &str = "requests that are not whole";

/// The request handler of a front, with the state that all requests share.
pub(crate) struct FrontService {
    /// The front's overall limits on concurrent requests, streams and buffered bytes.
    pub(crate) admission: FrontAdmission,
    /// The connection pools to the cluster's nodes, and their last known states.
    pub(crate) nodes: Arc<UpstreamNodes>,
    /// Tracks the responses that callers have not read yet.
    pub(crate) unread: Arc<UnreadResponses>,
    pub(crate) metrics: Arc<FrontMetrics>,
    /// The health and reflection services.
    pub(crate) local_services: LocalServices,
    /// Whether to write an access log line for each request.
    pub(crate) access_log: bool,
    /// Cancelled when the front shuts down, which ends all streams.
    pub(crate) shutdown: CancellationToken,
}

/// An admitted and fully read request that is to be forwarded to a node.
pub(crate) struct ForwardedCall {
    /// The API method that the caller invoked, with its retry rule and its path at the node.
    pub(crate) method: &'static RoutedMethod,
    /// The headers for the node, without those that each attempt adds.
    pub(crate) headers: HeaderMap,
    /// The caller's whole undecoded request body.
    pub(crate) message: Bytes,
    pub(crate) request_id: RequestId,
    /// When the node's response must arrive, so that it still reaches the caller in time.
    pub(crate) deadline: Instant,
    /// The timeout that the caller sent, if any.
    pub(crate) caller_timeout: Option<Duration>,
    /// The caller's connection to the front, which is closed if the caller stops reading the
    /// response.
    pub(crate) connection: Arc<CallerConnection>,
    /// Counts the request against the front's concurrency limits until its response is sent.
    pub(crate) permit: Arc<FrontRequestPermit>,
    /// Keeps the request's permit and buffered bytes counted against the limits.
    pub(crate) kept: Kept,
    /// Collects the request's attempts and outcome for the front's access log and metrics.
    pub(crate) record: FrontRequestRecord,
}

impl ForwardedCall {
    /// Returns the time until the deadline, or zero if it has passed.
    pub(crate) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

impl FrontService {
    /// Handles one request on `connection`, and returns its response.
    pub(crate) async fn serve(
        self: Arc<Self>,
        connection: Arc<CallerConnection>,
        request: Request<Incoming>,
    ) -> Response<Body> {
        let (service, caller_connection) = (Arc::clone(&self), Arc::clone(&connection));
        let (mut response, permit) = self.handle_request(connection, request).await;
        // An error response consists only of headers, so they must hold the permit in place of a
        // body.
        if response.body().is_end_stream() {
            let unread_guard = service.unread.begin(caller_connection.info.clone(), Instant::now());
            hold_headers(response.headers_mut(), (permit, unread_guard));
        }
        response
    }

    /// Admits and routes a request. Returns the response, and the permit if the request was
    /// admitted.
    async fn handle_request(
        self: Arc<Self>,
        connection: Arc<CallerConnection>,
        request: Request<Incoming>,
    ) -> (Response<Body>, Option<Arc<FrontRequestPermit>>) {
        let now = Instant::now();
        let http_target = match HttpRequestTarget::from_request(&request) {
            None => None,
            Some(Ok(http_target)) => Some(http_target),
            Some(Err(refusal)) => {
                drain_request_body(request.into_body());
                return (*refusal, None);
            }
        };
        if let Some(refusal) = refuse_unless_grpc(&request).filter(|_| http_target.is_none()) {
            drain_request_body(request.into_body());
            return (refusal, None);
        }
        let path = request.uri().path();
        let route =
            http_target.map_or_else(|| FrontRoute::from_path(path), FrontRoute::from_http_request);
        let class = RequestClass::from_route(route, path);
        let source = connection.info.remote.ip();
        let metrics = Arc::clone(&self.metrics);
        let mut record = FrontRequestRecord::begin(metrics, self.access_log, route, source, now);
        let id = metadata::request_id(request.headers());
        record.set_request_id(id);
        let admitted = self.admit(&connection, class, request.headers(), now);
        let permit = admitted.as_ref().ok().map(Arc::clone);
        let mut response = match admitted {
            Ok(permit) => {
                self.dispatch_by_route(route, id, permit, connection, request, record, now).await
            }
            Err(refusal) => {
                record.finish_with_error(&refusal);
                drain_request_body(request.into_body());
                refusal.into_http()
            }
        };
        metadata::prepare_response_headers(response.headers_mut(), id);
        if let Some(http_target) = http_target {
            response = aws::to_client_response(http_target, response);
        }
        (response, permit)
    }

    /// Admits a request within the front's limits, and refuses one with headers that only a front
    /// may send.
    fn admit(
        &self,
        connection: &Arc<CallerConnection>,
        class: RequestClass,
        headers: &HeaderMap,
        now: Instant,
    ) -> Result<Arc<FrontRequestPermit>, Status> {
        let permit = self.admission.admit(connection, class, now)?;
        metadata::refuse_forwarding_headers(headers)?;
        Ok(Arc::new(permit))
    }

    /// Forwards an admitted request to a node, serves it locally (health, reflection), or refuses
    /// it.
    #[expect(clippy::too_many_arguments, reason = "what is known of one request, taken apart")]
    async fn dispatch_by_route(
        self: Arc<Self>,
        route: FrontRoute,
        id: RequestId,
        permit: Arc<FrontRequestPermit>,
        connection: Arc<CallerConnection>,
        request: Request<Incoming>,
        mut record: FrontRequestRecord,
        now: Instant,
    ) -> Response<Body> {
        let refusal = match route {
            FrontRoute::Node(method) => {
                return self
                    .forward_to_node(method, id, permit, connection, request, record, now)
                    .await;
            }
            FrontRoute::Health | FrontRoute::Reflection => {
                let limited = request.map(|body| {
                    let limited = Limited::new(body, limits::STREAM_REQUEST_BYTES_MAX);
                    Body::new(LocalRequestBody::new(limited, permit.stream_slot.as_ref()))
                });
                // A load balancer's health check must not hang. The timeout covers only the start
                // of the response, so a stream may last longer.
                let time = Duration::from_millis(limits::FRONT_PROBE_MS);
                match tokio::time::timeout(time, self.local_services.handle(limited)).await {
                    Ok(response) => {
                        record.finish_with_success();
                        let ending = self.shutdown.clone();
                        return response
                            .map(|body| Body::new(LocalResponseBody::new(body, ending, permit)));
                    }
                    Err(_) => errors::deadline_exceeded(),
                }
            }
            FrontRoute::OneNodeOnly | FrontRoute::Unknown => {
                drain_request_body(request.into_body());
                match route {
                    FrontRoute::OneNodeOnly => errors::not_through_a_front(),
                    _ => errors::unimplemented(),
                }
            }
        };
        record.finish_with_error(&refusal);
        refusal.into_http()
    }

    /// Reads the whole message of a request, which must arrive before `deadline`. A request that
    /// arrives slowly can be evicted to make room for others.
    async fn receive_message(
        &self,
        connection: &CallerConnection,
        body: &mut Incoming,
        framing: RequestFraming,
        deadline: Instant,
    ) -> Result<BufferedMessage, Status> {
        let budgets = [&connection.request_bytes, &self.admission.request_bytes];
        let reading =
            message::read_message(body, framing, limits::CLIENT_MESSAGE_BYTES_MAX, budgets);
        let mut reading = pin!(reading);
        // Most messages have already arrived, and need no slot for an incomplete request.
        if let Poll::Ready(read) = futures::poll!(reading.as_mut()) {
            return read;
        }
        let now = Instant::now();
        let source_slot = connection.source.incomplete_requests.take(None, now);
        let source_slot =
            source_slot.ok_or_else(|| errors::overloaded(INCOMPLETE_REQUESTS_LIMIT))?;
        let front_slot = self
            .admission
            .incomplete_requests
            .take(None, now)
            .ok_or_else(|| errors::overloaded(INCOMPLETE_REQUESTS_LIMIT))?;
        tokio::select! {
            read = reading => read,
            () = source_slot.ended() => Err(errors::overloaded(INCOMPLETE_REQUESTS_LIMIT)),
            () = front_slot.ended() => Err(errors::overloaded(INCOMPLETE_REQUESTS_LIMIT)),
            () = tokio::time::sleep_until(deadline.into()) => Err(errors::deadline_exceeded()),
        }
    }

    /// Buffers the request's message, sets its deadline and forwarding headers, and sends it to a
    /// node as a unary or streaming call.
    #[expect(clippy::too_many_arguments, reason = "what is known of one request, taken apart")]
    async fn forward_to_node(
        self: Arc<Self>,
        method: &'static RoutedMethod,
        request_id: RequestId,
        permit: Arc<FrontRequestPermit>,
        connection: Arc<CallerConnection>,
        request: Request<Incoming>,
        mut record: FrontRequestRecord,
        now: Instant,
    ) -> Response<Body> {
        let caller_timeout = metadata::requested_timeout(request.headers());
        let time = caller_timeout.unwrap_or(Duration::from_millis(limits::DEADLINE_DEFAULT_MS));
        let margin = Duration::from_millis(limits::FRONT_DEADLINE_MARGIN_MS).min(time / 8);
        let deadline = now + time - margin;
        let is_grpc = metadata::is_grpc(request.headers());
        let line = (!is_grpc).then(|| SignedRequestLine::from_request(&request).to_header_value());
        let framing = if is_grpc { RequestFraming::Grpc } else { RequestFraming::Plain };
        let (parts, mut body) = request.into_parts();
        let buffered = match self.receive_message(&connection, &mut body, framing, deadline).await {
            Ok(buffered) => buffered,
            Err(refusal) => {
                drain_request_body(body);
                record.finish_with_error(&refusal);
                return refusal.into_http();
            }
        };
        let certificate = connection.info.certificate.as_ref();
        let mut headers =
            metadata::headers_for_node(&parts.headers, connection.info.remote.ip(), certificate);
        if let Some(line) = line.and_then(|line| HeaderValue::from_bytes(line.as_bytes()).ok()) {
            headers.insert(FORWARDED_LINE, line);
        }
        let call = ForwardedCall {
            method,
            headers,
            message: buffered.bytes(),
            request_id,
            deadline,
            caller_timeout,
            connection,
            kept: Kept::new(Arc::new((Arc::clone(&permit), buffered))),
            permit,
            record,
        };
        match method.response_mode {
            ResponseMode::Unary => unary::forward_unary_call(&self, call).await,
            ResponseMode::Stream => stream::forward_streaming_call(self, call).await,
        }
    }
}

/// Returns an HTTP error response if `request` is not a gRPC request.
fn refuse_unless_grpc(request: &Request<Incoming>) -> Option<Response<Body>> {
    if request.method() != HttpMethod::POST {
        return Some(http_error_response(StatusCode::METHOD_NOT_ALLOWED, ALLOW, "POST"));
    }
    let is_grpc = metadata::is_grpc(request.headers());
    (!is_grpc).then(|| {
        http_error_response(StatusCode::UNSUPPORTED_MEDIA_TYPE, ACCEPT, "application/grpc")
    })
}

/// Builds an empty HTTP error response, with a header that says what would be accepted (RFC 9110,
/// sections 10.2.1 and 15.5.16).
fn http_error_response(
    status: StatusCode,
    name: HeaderName,
    accepted: &'static str,
) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    response.headers_mut().insert(name, HeaderValue::from_static(accepted));
    response
}
