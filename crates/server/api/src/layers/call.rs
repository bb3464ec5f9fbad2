//! The tower layer that applies limits, request ids, deadlines and metrics to every call.

use std::{
    borrow::Cow,
    convert::Infallible,
    future::Future,
    net::IpAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use http::{HeaderValue, Request, Response};
use http_body::Body as _;
use strongroom_base::{RequestId, limits};
use strongroom_net::{CertificateRole, ConnectInfo, drain_request_body, hold_headers};
use strongroom_node::{
    commit::{
        caller::{CallCertificates, CallInfo, Deadline, UnverifiedCaller},
        callers::{CallerLimitExceeded, CallerLimiter, CallerPermit, CredentialTag},
        errors,
    },
    entropy,
    monitoring::metrics::{NodeLimit, NodeMetrics, is_key_operation, operation_label},
    replica::certificates::CallerCertificateTracker,
    secrets::lifecycle::SealLifecycle,
};
use strongroom_operations::{CallRouting, find_call};
use strongroom_server_common::metadata;
use strongroom_traces::CallSpan;
use tonic::{body::Body, server::NamedService};
use tower::{Layer, Service};
use tracing::Instrument as _;

use super::{
    bounds::{CallClass, CallLimits, CallPermit, CallUsage},
    certificates,
    request::{CheckedRequestBody, ReceiveRules, RequestAccounting},
    response::{ResponseBudgetExhausted, StreamingResponseBody, UnaryResponseBody},
    status,
};
use crate::leader_share::LeaderShare;

/// Wraps a service in `CallService`, which applies a node's limits, request ids, deadlines and
/// metrics to each call.
#[derive(Clone)]
pub struct CallLayer {
    /// The node-wide limits on concurrent calls, streams and buffered bytes.
    limits: Arc<CallLimits>,
    metrics: Arc<NodeMetrics>,
    /// Limits each caller's request rate, and its share of the concurrent calls.
    caller_limiter: Arc<CallerLimiter>,
    /// The node's seal state, through which calls other than key operations wait for the scrub of
    /// the rows to finish.
    lifecycle: Arc<SealLifecycle>,
    /// Knows which client certificates are revoked, and records the use of the others.
    certificates: Arc<CallerCertificateTracker>,
    /// The percentage of key operations that a response header asks clients to send directly to
    /// this node, while it leads.
    leader_share: LeaderShare,
}

impl CallLayer {
    /// Creates the layer with its own set of limits, which its clones share.
    #[must_use]
    pub fn new(
        metrics: Arc<NodeMetrics>,
        caller_limiter: Arc<CallerLimiter>,
        lifecycle: Arc<SealLifecycle>,
        certificates: Arc<CallerCertificateTracker>,
    ) -> Self {
        let leader_share = LeaderShare::default();
        Self {
            limits: Arc::default(),
            metrics,
            caller_limiter,
            lifecycle,
            certificates,
            leader_share,
        }
    }

    /// Returns the share of key operations that this node's responses ask clients to send to it.
    #[must_use]
    pub(crate) fn leader_share(&self) -> LeaderShare {
        self.leader_share.clone()
    }

    /// Whether more calls are in progress than there is room left.
    #[must_use]
    pub(crate) fn is_half_full(&self) -> bool {
        self.usage().calls > self.limits.free_calls()
    }

    /// Returns the current usage of the limits on calls.
    #[must_use]
    pub fn usage(&self) -> CallUsage {
        self.limits.usage()
    }

    /// Returns how often each limit on calls was reached.
    #[must_use]
    pub fn hits(&self) -> [(NodeLimit, u64); 6] {
        self.limits.hits()
    }

    /// Closes connections whose peers don't read their responses. Never completes.
    pub fn close_stalled_connections(&self) -> impl Future<Output = ()> + Send + use<> {
        self.limits.close_stalled_connections()
    }

    /// Counts a response that did not pass this layer against the limits until it has been read.
    /// Returns `None` if too many bytes are unread already, or too many streams are open.
    pub async fn track_response(
        &self,
        response: Response<Body>,
        connection: Option<ConnectInfo>,
    ) -> Option<Response<Body>> {
        if response.body().is_end_stream() {
            return Some(track_headers_only_response(response, &self.limits, connection.as_ref()));
        }
        let (parts, body) = response.into_parts();
        if parts.extensions.get::<strongroom_server_common::StreamedResponse>().is_some() {
            let permit = self.limits.try_acquire(CallClass::Stream, None, Instant::now())?;
            let body =
                StreamingResponseBody::new(body, Arc::clone(&self.limits), connection, permit);
            return Some(Response::from_parts(parts, Body::new(body)));
        }
        let unread_guard = self.limits.track_unread(connection.as_ref());
        let body =
            UnaryResponseBody::new(body, self.limits.response_bytes(), unread_guard).await.ok()?;
        Some(Response::from_parts(parts, Body::new(body)))
    }

    /// Runs an operation of a non-HTTP protocol (KMIP) under the same limits and metrics as a gRPC
    /// call. The adapter must limit the bytes itself.
    ///
    /// # Errors
    ///
    /// Returns the refusal if the operation is not admitted or times out, or else the error of
    /// `work`.
    pub async fn run_non_http<T, F: Future<Output = Result<T, tonic::Status>>>(
        &self,
        operation: &'static str,
        (connection, id): (&ConnectInfo, Option<RequestId>),
        work: impl FnOnce(UnverifiedCaller) -> F,
    ) -> Result<T, tonic::Status> {
        let (started_at, metrics) = (Instant::now(), Arc::clone(&self.metrics));
        let mut recorder = CallEndRecorder {
            metrics,
            operation,
            started_at,
            code: tonic::Code::Cancelled,
            span: None,
        };
        let done = async {
            let request = Request::post(format!("/kmip/{operation}"))
                .extension(connection.clone())
                .body(Body::empty());
            let mut request = request.map_err(|error| errors::internal(&error))?;
            let admitted = self.acquire_permits(&request, started_at)?;
            let (times, request_id) =
                (call_deadlines(request.headers(), started_at), id.unwrap_or(admitted.request_id));
            let (deadline, credentials) = (Deadline(times.respond_by), admitted.credentials);
            request.extensions_mut().insert(CallInfo {
                request_id,
                deadline,
                credentials,
                rsa_deadline: None,
                is_key_operation: false,
                certificates: admitted.certificates,
            });
            let caller =
                UnverifiedCaller::from_request_metadata(&tonic::Request::from_http(request))?;
            self.lifecycle.wait_for_scrub(times.respond_by).await;
            tokio::time::timeout_at(times.abort_at.into(), work(caller))
                .await
                .map_err(|_| errors::deadline_exceeded())?
        };
        let done = done.await;
        recorder.code = done.as_ref().map_or_else(tonic::Status::code, |_| tonic::Code::Ok);
        done
    }

    /// Admits a call after checking its certificates, the node's limits and the caller's own
    /// limits.
    ///
    /// # Errors
    ///
    /// Returns the status with which to refuse the call.
    fn acquire_permits(
        &self,
        request: &Request<Body>,
        now: Instant,
    ) -> Result<AdmittedCall, tonic::Status> {
        let (headers, path) = (request.headers(), request.uri().path());
        let request_id = metadata::request_id(headers);
        let request_id = request_id.unwrap_or_else(|| RequestId::from_random(entropy::pooled_id()));
        if metadata::is_forwarded(headers) && acts_on_one_node(path) {
            return Err(errors::denied("a front can't make this call for another caller"));
        }
        let certificates = certificates::check_call_certificates(&self.certificates, request, now)?;
        let class = CallClass::from_path(path);
        let connection = request.extensions().get::<ConnectInfo>();
        let permit = self.limits.try_acquire(class, connection, now);
        let permit = permit.ok_or_else(|| errors::overloaded("calls in flight"))?;
        let address = source_address(headers, connection);
        let credentials = match headers.get(http::header::AUTHORIZATION) {
            Some(value) => {
                Some(self.caller_limiter.tag(&caller_limit_key(value.as_bytes(), address)))
            }
            None => client_certificate_name(connection)
                .map(|name| self.caller_limiter.tag(name.as_bytes())),
        };
        let caller_permit = match class {
            CallClass::Ordinary => {
                Some(self.acquire_caller_share(credentials, address, operation_label(path), now)?)
            }
            CallClass::Stream | CallClass::Open | CallClass::Reserved => None,
        };
        Ok(AdmittedCall { request_id, class, permit, credentials, certificates, caller_permit })
    }

    /// Counts a call against its caller's limits on concurrency and rate.
    fn acquire_caller_share(
        &self,
        credentials: Option<CredentialTag>,
        address: Option<IpAddr>,
        operation: &'static str,
        now: Instant,
    ) -> Result<CallerPermit, tonic::Status> {
        // This call has already been counted, so add its slot back.
        let free = self.limits.free_calls() + 1;
        self.caller_limiter.acquire(credentials, address, operation, (free, now)).map_err(
            |exceeded| match exceeded {
                CallerLimitExceeded::Share => {
                    self.metrics.count_limit_hit(NodeLimit::CallerShare);
                    errors::overloaded("calls in flight for one caller")
                }
                CallerLimitExceeded::Rate(retry_after) => {
                    self.metrics.count_limit_hit(NodeLimit::CallerRate);
                    errors::caller_limit(retry_after)
                }
            },
        )
    }
}

/// A call that has passed admission, with the permits that it holds.
struct AdmittedCall {
    /// The id that the caller sent with the request, or else a random one.
    request_id: RequestId,
    /// Which of the node's limits the call counts against: ordinary, reserved, stream or public
    /// stream.
    class: CallClass,
    /// Counts the call against the node-wide limit of its class until it is dropped.
    permit: CallPermit,
    /// A tag of the caller's `authorization` header or certificate name, which identifies it for
    /// per-caller limits.
    credentials: Option<CredentialTag>,
    /// The ids of the caller's client certificate, and of the front that forwarded the call.
    certificates: CallCertificates,
    /// Counts the call against its caller's own limits. Only ordinary calls have one.
    caller_permit: Option<CallerPermit>,
}

/// Returns the bytes that identify a caller for its limits, given its `authorization` header.
///
/// An AWS signature differs for each request, so the access key and the source address are used
/// instead. Nobody at another address can then use up the key owner's share.
fn caller_limit_key(entry: &[u8], address: Option<IpAddr>) -> Cow<'_, [u8]> {
    let signed = str::from_utf8(entry).ok().filter(|text| text.starts_with("AWS4-"));
    let key = signed.and_then(|text| text.split_once("Credential=")?.1.split_once('/'));
    match key {
        Some((key, _)) => Cow::Owned(format!("{key} {address:?}").into_bytes()),
        None => Cow::Borrowed(entry),
    }
}

/// Returns the name in a client certificate, which can be enough to log in.
fn client_certificate_name(connection: Option<&ConnectInfo>) -> Option<&str> {
    match &connection?.identity.as_deref()?.role {
        CertificateRole::Client(name) => Some(name),
        _ => None,
    }
}

/// Returns the caller's IP address: the one that a front forwarded, or else the connection's.
fn source_address(headers: &http::HeaderMap, connection: Option<&ConnectInfo>) -> Option<IpAddr> {
    let front = connection?
        .identity
        .as_deref()
        .is_some_and(|it| matches!(it.role, CertificateRole::Front(_)));
    let forwarded = headers.get(metadata::FORWARDED_FOR).filter(|_| front);
    let forwarded = forwarded.and_then(|value| value.to_str().ok()?.parse().ok());
    forwarded.or_else(|| Some(connection?.remote.ip()))
}

/// Records a call's metrics and ends its span when dropped. A call that is dropped before it has a
/// status code, because its caller disconnected, counts as cancelled.
struct CallEndRecorder {
    metrics: Arc<NodeMetrics>,
    /// The name of the operation, as the label of the call's metrics.
    operation: &'static str,
    started_at: Instant,
    /// The gRPC status with which the call is recorded. It is `Cancelled` until the call has a
    /// response.
    code: tonic::Code,
    /// The call's span for OTLP tracing, if it is traced.
    span: Option<CallSpan>,
}

impl Drop for CallEndRecorder {
    fn drop(&mut self) {
        self.metrics.call_ended(self.operation, self.code, self.started_at.elapsed());
        if let Some(span) = self.span.take() {
            span.end(self.code);
        }
    }
}

impl<S> Layer<S> for CallLayer {
    type Service = CallService<S>;

    fn layer(&self, inner: S) -> CallService<S> {
        CallService { inner, layer: self.clone() }
    }
}

/// A service wrapper that applies limits, request ids, deadlines and metrics to each call, and
/// translates its statuses.
#[derive(Clone)]
pub struct CallService<S> {
    /// The gRPC service that handles a call once it has been admitted.
    inner: S,
    /// The node's limits, metrics and certificate checks that are applied to each call.
    layer: CallLayer,
}

impl<S: NamedService> NamedService for CallService<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for CallService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let start = Instant::now();
        let operation = operation_label(request.uri().path());
        let metrics = Arc::clone(&self.layer.metrics);
        let is_probe = matches!(operation, "Check" | "Watch");
        let span = if is_probe { None } else { CallSpan::begin(operation, request.headers()) };
        let mut ending = CallEndRecorder {
            metrics,
            operation,
            started_at: start,
            code: tonic::Code::Cancelled,
            span,
        };
        let bounds = Arc::clone(&self.layer.limits);
        let connection = request.extensions().get::<ConnectInfo>().cloned();
        let admitted = match self.layer.acquire_permits(&request, start) {
            Ok(admitted) => admitted,
            Err(refusal) => {
                ending.code = refusal.code();
                drain_request_body(request.into_body());
                let response =
                    track_headers_only_response(refusal.into_http(), &bounds, connection.as_ref());
                return Box::pin(std::future::ready(Ok(response)));
            }
        };
        let AdmittedCall {
            request_id,
            class,
            permit: mut counted,
            credentials,
            certificates,
            caller_permit: share,
        } = admitted;
        ending.span.iter_mut().for_each(|span| span.set_request_id(request_id.to_string()));
        let deadline = call_deadlines(request.headers(), start);
        let for_rsa = rsa_deadlines(operation, request.headers(), start);
        let end = for_rsa.unwrap_or(deadline).abort_at;
        let is_use = is_key_operation(operation);
        let info = CallInfo {
            request_id,
            deadline: Deadline(deadline.respond_by),
            rsa_deadline: for_rsa.map(|times| Deadline(times.respond_by)),
            credentials,
            is_key_operation: is_use,
            certificates,
        };
        let needs_scrub = !is_use && matches!(class, CallClass::Ordinary | CallClass::Stream);
        let lifecycle = needs_scrub.then(|| Arc::clone(&self.layer.lifecycle));
        request.extensions_mut().insert(info);
        let received = RequestAccounting::new(bounds.request_bytes(class));
        let (parts, body) = request.into_parts();
        let mut terms = ReceiveRules::new(class, &mut counted, &bounds);
        let identity = connection.as_ref().and_then(|it| it.identity.as_deref());
        if matches!(operation, "Init" | "BeginRekey")
            && identity.is_some_and(|it| matches!(it.role, CertificateRole::Operator(_)))
        {
            terms.raise_limit_for_operator();
        }
        let body = CheckedRequestBody::new(body, parts.uri.path(), terms, Arc::clone(&received));
        let request = Request::from_parts(parts, Body::new(body));
        let span = tracing::debug_span!("call", operation, request_id = %request_id);
        // Call the instance that was polled ready, and leave a clone in its place.
        let clone = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, clone);
        let leader_share = self.layer.leader_share();
        let call = async move {
            if let Some(lifecycle) = lifecycle {
                lifecycle.wait_for_scrub(deadline.respond_by).await;
            }
            // A service stops waiting at its own deadline. This timeout also ends the wait for a
            // request that never arrives.
            let mut response = match tokio::time::timeout_at(end.into(), inner.call(request)).await
            {
                Ok(Ok(response)) => response,
                Ok(Err(never)) => match never {},
                Err(_) => errors::deadline_exceeded().into_http(),
            };
            if let Some(refusal) = received.take_refusal() {
                response = refusal.into_http();
            }
            let mut code = status::translate_transport_status(&mut response);
            match wrap_response_body(response, class, counted, &bounds, connection.clone()).await {
                Ok(answered) => response = answered,
                Err(ResponseBudgetExhausted) => {
                    let status = errors::response_lost();
                    code = status.code();
                    response = track_headers_only_response(
                        status.into_http(),
                        &bounds,
                        connection.as_ref(),
                    );
                }
            }
            drop((received, share));
            ending.code = code;
            drop(ending);
            tracing::debug!(?code, elapsed_us = start.elapsed().as_micros(), "answered");
            if let Ok(value) = HeaderValue::from_str(&request_id.to_string()) {
                response.headers_mut().insert(metadata::REQUEST_ID, value);
            }
            leader_share.add_header(response.headers_mut());
            Ok(response)
        };
        Box::pin(call.instrument(span))
    }
}

/// Whether a call acts only on the node that receives it. A front must not forward such calls, so
/// their limits by address can rely on the connection's address.
fn acts_on_one_node(path: &str) -> bool {
    find_call(path).is_some_and(|call| call.routing == CallRouting::OneNode)
}

/// Tracks a headers-only response until it has been read, like any other response.
fn track_headers_only_response(
    mut response: Response<Body>,
    call_limits: &CallLimits,
    connection: Option<&ConnectInfo>,
) -> Response<Body> {
    hold_headers(response.headers_mut(), call_limits.track_unread(connection));
    response
}

/// Wraps a response's body, so that it counts against the limits until its stream ends or it has
/// been read.
async fn wrap_response_body(
    response: Response<Body>,
    class: CallClass,
    permit: CallPermit,
    call_limits: &Arc<CallLimits>,
    connection: Option<ConnectInfo>,
) -> Result<Response<Body>, ResponseBudgetExhausted> {
    if response.body().is_end_stream() {
        return Ok(track_headers_only_response(response, call_limits, connection.as_ref()));
    }
    let (parts, body) = response.into_parts();
    let body = match class {
        CallClass::Stream | CallClass::Open => {
            Body::new(StreamingResponseBody::new(body, Arc::clone(call_limits), connection, permit))
        }
        CallClass::Reserved | CallClass::Ordinary => {
            let unread_guard = call_limits.track_unread(connection.as_ref());
            Body::new(
                UnaryResponseBody::new(body, call_limits.response_bytes(), unread_guard).await?,
            )
        }
    };
    Ok(Response::from_parts(parts, body))
}

/// The deadlines of a call on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CallDeadlines {
    /// The service must respond before this time.
    respond_by: Instant,
    /// The call is aborted if the service has not responded by this time.
    abort_at: Instant,
}

/// Returns the deadlines for the caller's timeout, or for the default one, minus a margin for the
/// response to travel back.
fn call_deadlines(headers: &http::HeaderMap, now: Instant) -> CallDeadlines {
    let default = Duration::from_millis(limits::DEADLINE_DEFAULT_MS);
    deadlines_for_timeout(metadata::requested_timeout(headers).unwrap_or(default), now)
}

/// Returns the longer deadlines that replace the default if the request turns out to generate an
/// RSA key. Returns `None` if it can't, or if the caller set a timeout.
fn rsa_deadlines(
    operation: &str,
    headers: &http::HeaderMap,
    now: Instant,
) -> Option<CallDeadlines> {
    (strongroom_wire::rsa::may_generate_rsa(operation)
        && metadata::requested_timeout(headers).is_none())
    .then(|| deadlines_for_timeout(Duration::from_millis(limits::DEADLINE_RSA_MS), now))
}

/// Returns when a call with this timeout must be answered and when it is aborted, leaving a margin
/// for the response to travel back.
fn deadlines_for_timeout(timeout: Duration, now: Instant) -> CallDeadlines {
    let margin = Duration::from_millis(limits::DEADLINE_MARGIN_MS).min(timeout / 4);
    CallDeadlines { respond_by: now + timeout - margin, abort_at: now + timeout - margin / 2 }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use bytes::Bytes;
    use http_body_util::{BodyExt as _, Full};
    use strongroom_node::config::rates::OperationRates;
    use tonic::{Code, Status};
    use tower::ServiceExt as _;

    use super::*;

    const SUBMIT_SHARE: &str = "/strongroom.v1.Seal/SubmitShare";

    fn layer() -> CallLayer {
        let callers = Arc::new(CallerLimiter::new(OperationRates::default()));
        CallLayer::new(Arc::new(NodeMetrics::new("0")), callers, Arc::default(), Arc::default())
    }

    fn request(path: &str, message: &[u8]) -> Request<Body> {
        let mut bytes = vec![0];
        bytes.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
        bytes.extend(message);
        Request::post(path).body(Body::new(Full::new(Bytes::from(bytes)))).unwrap()
    }

    /// Calls a service that reads its request and drops it. Returns its answer, and the bytes of
    /// requests that were held then.
    async fn call(layer: &CallLayer, request: Request<Body>) -> (Status, usize) {
        let held = Arc::new(AtomicUsize::new(0));
        let (call_limits, seen) = (layer.clone(), Arc::clone(&held));
        let service = tower::service_fn(move |request: Request<Body>| {
            let (call_limits, seen) = (call_limits.clone(), Arc::clone(&seen));
            async move {
                let read = request.into_body().collect().await.map(drop);
                seen.store(call_limits.usage().request_bytes, Ordering::Relaxed);
                let code = read.map_or_else(|status| status.code(), |()| Code::Ok);
                Ok::<_, Infallible>(Status::new(code, "").into_http::<Body>())
            }
        });
        let response = layer.layer(service).oneshot(request).await.unwrap();
        let status = Status::from_header_map(response.headers()).unwrap();
        (status, held.load(Ordering::Relaxed))
    }

    #[tokio::test]
    async fn a_request_is_held_until_it_is_answered() {
        let layer = layer();
        let (status, held) = call(&layer, request(SUBMIT_SHARE, &[7; 1000])).await;
        assert_eq!((status.code(), held), (Code::Ok, 2 * 1005));
        assert_eq!(layer.usage().request_bytes, 0);
    }

    #[tokio::test]
    async fn a_million_items_are_refused_before_they_are_decoded() {
        let items = [0x0a, 0].repeat(1_000_000);
        let request = request("/strongroom.v1.Crypto/DecryptBatch", &items);
        let (status, held) = call(&layer(), request).await;
        assert_eq!((status.code(), held), (Code::InvalidArgument, 0));
        assert!(!status.details().is_empty(), "in our own words");
    }

    #[tokio::test]
    async fn where_a_call_acts_on_one_node_nobody_calls_for_others() {
        for (path, code) in [
            (SUBMIT_SHARE, Code::PermissionDenied),
            ("/strongroom.v1.Cluster/TakeSnapshot", Code::PermissionDenied),
            ("/strongroom.v1.Crypto/Decrypt", Code::Ok),
        ] {
            let mut request = request(path, &[]);
            let address = HeaderValue::from_static("192.0.2.1");
            request.headers_mut().insert("strongroom-forwarded-for", address);
            assert_eq!(call(&layer(), request).await.0.code(), code, "{path}");
        }
    }

    #[test]
    fn a_deadline_is_bounded_and_keeps_a_margin() {
        let now = Instant::now();
        let mut headers = http::HeaderMap::new();
        headers.insert("grpc-timeout", HeaderValue::from_static("99999999H"));
        let most = now + Duration::from_millis(limits::DEADLINE_MAX_MS);
        assert!(call_deadlines(&headers, now).abort_at < most);
        headers.insert("grpc-timeout", HeaderValue::from_static("8m"));
        let times = call_deadlines(&headers, now);
        assert_eq!(times.respond_by, now + Duration::from_millis(6));
        assert_eq!(times.abort_at, now + Duration::from_millis(7));
    }
}
