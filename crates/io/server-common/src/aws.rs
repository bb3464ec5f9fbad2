//! Serves AWS clients on the same address as gRPC clients.
//!
//! AWS clients speak HTTP with JSON (AWS KMS, and its external key store API) or with forms and XML
//! (STS and IAM). [`AwsProtocolLayer`] rewrites each such request to a gRPC-like path such as
//! `/aws.kms/Decrypt`, so that it passes the same limits as a gRPC call, and writes errors in the
//! form that those clients expect. A node does the rest. A front forwards such a request unchanged,
//! and receives a gRPC status with the response, which tells it whether it may try another node.
//!
//! Requests to the [transit API](crate::transit) take the same way.

use std::{
    collections::HashMap,
    convert::Infallible,
    future::{Future, ready},
    pin::Pin,
    task::{Context, Poll},
};

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri,
    header::{ALLOW, CONTENT_TYPE, HOST},
};
use strongroom_aws::{
    AwsError, AwsKmsOperation, RefusalDetails, StsError, XksError, XksOperation, iam,
};
use strongroom_net::{CertificateRole, ConnectInfo};
use strongroom_operations::{ErrorCause, Reason};
use strongroom_transit::TransitOperation;
use tonic::{Code, Status, body::Body};
use tonic_types::{ErrorDetails, ErrorInfo, StatusExt as _};
use tower::{Layer, Service};

use crate::{
    metadata, statuses,
    transit::{self, TRANSIT_PATH_PREFIX},
};

/// The internal path prefix of requests to the AWS KMS API.
pub const KMS_PATH_PREFIX: &str = "/aws.kms/";
/// The internal path prefix of requests from AWS KMS to its external key store.
pub const XKS_PATH_PREFIX: &str = "/aws.xks/";
/// The internal path of all requests to the AWS STS API. The body names the operation.
pub const STS_PATH: &str = "/aws.sts/Request";
/// The internal path of all requests to the IAM API.
pub const IAM_PATH: &str = "/aws.iam/Request";
/// The reason in a gRPC status that carries an AWS protocol error. Its metadata contains the
/// error's name, and a flag if the error has no message.
const AWS_ERROR: &str = "AWS_ERROR";
/// The metadata entry of a gRPC status that holds the name of the AWS error which it carries.
const ERROR_NAME_KEY: &str = "name";
/// The metadata entry of a gRPC status that marks the AWS error which it carries as having no
/// message.
const NO_MESSAGE_KEY: &str = "silent";
/// The metadata entry that holds the cluster's own reason, in a gRPC status that carries an AWS
/// error.
const REASON_KEY: &str = "reason";
/// Maximum length of an error message. It travels to a front in headers, encoded twice, and those
/// are limited to 16 KiB.
const MESSAGE_BYTES_MAX: usize = 2500;
/// The header in which AWS clients expect the request id.
const AMZN_REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
/// The header for the cluster's own reason for a refusal, which is more specific than AWS's errors.
const STRONGROOM_REASON: HeaderName = HeaderName::from_static("x-strongroom-reason");
/// The content type of the AWS KMS API's responses.
const AMZ_JSON_CONTENT_TYPE: &str = "application/x-amz-json-1.1";
/// The content type of responses to AWS KMS when it calls this cluster as an external key store.
const JSON_CONTENT_TYPE: &str = "application/json";
/// The content type of error responses to AWS STS and IAM clients.
const XML_CONTENT_TYPE: &str = "text/xml";
/// The path prefixes of the gRPC services.
const GRPC_PATH_PREFIXES: [&str; 3] = ["/strongroom.v1.", "/grpc.health.", "/grpc.reflection."];
/// The XML error for an AWS client that sends a request for another service, such as S3, to a node.
const OTHER_SERVICE_ERROR_BODY: &str = "<Error><Code>InvalidAction</Code><Message>This address serves AWS KMS, \
    STS and IAM only. S3 is served by a gateway.</Message></Error>";

/// The method, URI and host of an AWS request as its client signed them, before the path was
/// rewritten.
#[derive(Clone, Debug)]
pub struct SignedRequestLine {
    /// The HTTP method, such as `POST`.
    pub method: Method,
    /// The path and query.
    pub uri: Uri,
    /// The host that the client addressed.
    pub host: String,
}

/// The API other than gRPC that a request is for, with the operation if the headers or path name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpRequestTarget {
    /// An operation of AWS KMS.
    Kms(AwsKmsOperation),
    /// A request to AWS STS, whose form names the operation.
    Sts,
    /// A request to IAM, whose form names the operation.
    Iam,
    /// An operation that AWS KMS calls on this cluster as its external key store.
    Xks(XksOperation),
    /// An operation of Vault's transit API.
    Transit(TransitOperation),
}

impl HttpRequestTarget {
    /// Determines the API and operation of `request`. Returns `None` if it is a gRPC call.
    ///
    /// # Errors
    ///
    /// Returns the error response if the operation or service does not exist.
    pub fn from_request<B>(request: &Request<B>) -> Option<Result<Self, Box<Response<Body>>>> {
        Self::from_request_line(request, request.method(), request.uri())
    }

    /// Classifies a request by an explicit method and URI, which differ from the request's own if a
    /// front forwarded it.
    fn from_request_line<B>(
        request: &Request<B>,
        method: &Method,
        uri: &Uri,
    ) -> Option<Result<Self, Box<Response<Body>>>> {
        let text = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
        let content = text("content-type").unwrap_or_default();
        if content.starts_with("application/grpc") {
            return None;
        }
        if let Some(found) = XksOperation::from_path(uri.path()) {
            return Some(match found {
                _ if method != Method::POST => Err(Box::new(method_not_allowed())),
                Ok((operation, _)) => Ok(Self::Xks(operation)),
                Err(fault) => Err(Box::new(xks_error_response(&fault.into()))),
            });
        }
        let query = uri.query().unwrap_or_default();
        if let Some(found) = TransitOperation::from_request_line(method.as_str(), uri.path(), query)
        {
            let refused = |error| Box::new(transit::error_response(&error));
            return Some(found.map(|(operation, _)| Self::Transit(operation)).map_err(refused));
        }
        if uri.path() != "/" {
            // Refuse an unknown path here: gRPC would refuse it with HTTP status 200, which clients
            // of other services take for a success.
            let is_grpc = GRPC_PATH_PREFIXES.iter().any(|package| uri.path().starts_with(package));
            return (!is_grpc).then(|| {
                Err(Box::new(http_response(
                    400,
                    XML_CONTENT_TYPE,
                    OTHER_SERVICE_ERROR_BODY.to_owned(),
                )))
            });
        }
        let target = text("x-amz-target");
        let in_url = uri.query().is_some_and(|query| query.contains("Action="));
        let is_form = content.starts_with("application/x-www-form-urlencoded");
        if target.is_none() && (is_form || in_url) {
            // The body has not arrived yet, but the signature names the service.
            let is_iam = text("authorization").is_some_and(|it| it.contains("/iam/aws4_request"))
                || uri.query().is_some_and(|query| query.contains("%2Fiam%2Faws4_request"));
            return Some(Ok(if is_iam { Self::Iam } else { Self::Sts }));
        }
        // No gRPC call has the path `/`, so this must be for AWS KMS.
        let operation = AwsKmsOperation::from_target(target.unwrap_or_default());
        let refused = |fault: AwsError| {
            Box::new(http_response(fault.status(), AMZ_JSON_CONTENT_TYPE, fault.body()))
        };
        Some(operation.map(Self::Kms).map_err(refused))
    }

    /// Returns the gRPC-like path to which the request is rewritten.
    #[must_use]
    pub fn path(self) -> String {
        match self {
            Self::Kms(operation) => format!("{KMS_PATH_PREFIX}{}", operation.name()),
            Self::Sts => STS_PATH.to_owned(),
            Self::Iam => IAM_PATH.to_owned(),
            Self::Xks(operation) => format!("{XKS_PATH_PREFIX}{}", operation.grpc_method()),
            Self::Transit(operation) => format!("{TRANSIT_PATH_PREFIX}{}", operation.method_name()),
        }
    }

    /// Converts a gRPC `status` to the error response that this API's clients expect. `id` is the
    /// request id.
    #[must_use]
    pub fn error_response(self, status: &Status, id: &str) -> Response<Body> {
        let info = statuses::error_info(status);
        let details = refusal_details(&info, status.message());
        let protocol_error = (info.reason == AWS_ERROR).then(|| AwsError {
            name: AwsError::intern_name(
                info.metadata.get(ERROR_NAME_KEY).map_or("", String::as_str),
            ),
            message: (!info.metadata.contains_key(NO_MESSAGE_KEY))
                .then(|| status.message().to_owned()),
        });
        match self {
            Self::Kms(operation) => {
                let fault = protocol_error.unwrap_or_else(|| operation.to_aws_error(details));
                http_response(fault.status(), AMZ_JSON_CONTENT_TYPE, fault.body())
            }
            Self::Sts | Self::Iam => {
                use Code::{
                    Aborted, Cancelled, DataLoss, DeadlineExceeded, Internal, Unavailable, Unknown,
                };
                let may_pass = matches!(
                    status.code(),
                    Aborted
                        | Cancelled
                        | DataLoss
                        | DeadlineExceeded
                        | Internal
                        | Unavailable
                        | Unknown
                );
                if self == Self::Iam {
                    let mut fault = protocol_error
                        .map_or_else(|| iam::to_iam_error(details, may_pass), StsError::from);
                    if let Some(change) = info.metadata.get("change_id") {
                        fault.message = format!("{} (change {change})", fault.message);
                    }
                    return http_response(
                        fault.http_status(),
                        XML_CONTENT_TYPE,
                        iam::error_body(&fault, id),
                    );
                }
                let fault = protocol_error
                    .map_or_else(|| StsError::from_refusal(details, may_pass), StsError::from);
                http_response(fault.http_status(), XML_CONTENT_TYPE, fault.body(id))
            }
            Self::Transit(operation) => transit::refusal_response(operation, status),
            Self::Xks(_) => xks_error_response(
                &protocol_error.map_or_else(|| XksError::from_refusal(details), XksError::from),
            ),
        }
    }
}

/// Extracts the details of a refusal, such as its reason and key, from a gRPC status's `ErrorInfo`.
#[must_use]
pub fn refusal_details<'a>(info: &'a ErrorInfo, message: &'a str) -> RefusalDetails<'a> {
    let text = |name: &str| info.metadata.get(name).map_or("", String::as_str);
    RefusalDetails {
        reason: Reason::of(&info.reason),
        cause: ErrorCause::from_name(text(ErrorCause::FIELD)),
        message,
        key: text("key_arn"),
        field: text("field"),
        key_state: text("key_state"),
        key_usage: text("key_usage"),
        key_spec: text("key_spec"),
        ..RefusalDetails::default()
    }
}

/// Wraps an AWS protocol error in a gRPC status, to carry it back to the client.
#[must_use]
pub fn protocol_error_status(fault: &AwsError) -> Status {
    refusal_status(Code::InvalidArgument, "", fault)
}

/// Wraps an AWS error in a gRPC status, together with the code and reason of the cluster's refusal.
#[must_use]
pub fn refusal_status(code: Code, reason: &str, fault: &AwsError) -> Status {
    let mut metadata = vec![(ERROR_NAME_KEY, fault.name.to_owned())];
    if !reason.is_empty() {
        metadata.push((REASON_KEY, reason.to_owned()));
    }
    if fault.message.is_none() {
        metadata.push((NO_MESSAGE_KEY, "true".to_owned()));
    }
    let mut message = fault.message.clone().unwrap_or_default();
    message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
    let metadata: HashMap<_, _> =
        metadata.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    let details = ErrorDetails::with_error_info(AWS_ERROR, statuses::DOMAIN, metadata);
    Status::with_error_details(code, message, details)
}

/// Builds the JSON error response that AWS KMS expects from its external key store.
fn xks_error_response(fault: &XksError) -> Response<Body> {
    http_response(fault.http_status(), JSON_CONTENT_TYPE, fault.body())
}

/// Returns the response to a method other than POST.
fn method_not_allowed() -> Response<Body> {
    let mut response = http_response(405, JSON_CONTENT_TYPE, String::new());
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
    response
}

/// Builds an HTTP response for an AWS client from a status code, content type and body.
fn http_response(status: u16, content_type: &'static str, body: String) -> Response<Body> {
    let mut response = Response::new(Body::new(http_body_util::Full::from(body)));
    *response.status_mut() = status.try_into().unwrap_or(http::StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// The tower layer that wraps a service in [`AwsProtocolService`], so that it serves AWS clients
/// too.
#[derive(Clone, Copy, Debug, Default)]
pub struct AwsProtocolLayer;

impl<S> Layer<S> for AwsProtocolLayer {
    type Service = AwsProtocolService<S>;

    fn layer(&self, inner: S) -> AwsProtocolService<S> {
        AwsProtocolService(inner)
    }
}

/// A tower service that recognises the requests of AWS clients, rewrites their paths, and converts
/// the responses for them.
#[derive(Clone, Debug)]
pub struct AwsProtocolService<S>(S);

impl<S> Service<Request<Body>> for AwsProtocolService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let is_forwarded = is_from_front(&request);
        let forwarded = SignedRequestLine::from_forwarded_header(&request).filter(|_| is_forwarded);
        let target = match &forwarded {
            Some(original) => {
                HttpRequestTarget::from_request_line(&request, &original.method, &original.uri)
            }
            None => HttpRequestTarget::from_request(&request),
        };
        let target = match target {
            None => return Box::pin(self.0.call(request)),
            Some(Err(refusal)) => {
                strongroom_net::drain_request_body(request.into_body());
                return Box::pin(ready(Ok(*refusal)));
            }
            Some(Ok(target)) => target,
        };
        let original = forwarded.unwrap_or_else(|| SignedRequestLine::from_request(&request));
        request.extensions_mut().insert(original);
        if matches!(target, HttpRequestTarget::Transit(_)) {
            transit::move_token(request.headers_mut());
        }
        *request.uri_mut() = target.path().parse().expect("names of operations are letters");
        let response_future = self.0.call(request);
        Box::pin(async move {
            let response = response_future.await?;
            Ok(if is_forwarded { response } else { to_client_response(target, response) })
        })
    }
}

/// Whether a request's connection has the client certificate of a front (load balancer).
fn is_from_front<B>(request: &Request<B>) -> bool {
    let connection = request.extensions().get::<ConnectInfo>();
    let identity = connection.and_then(|connection| connection.identity.as_deref());
    identity.is_some_and(|identity| matches!(identity.role, CertificateRole::Front(_)))
}

impl SignedRequestLine {
    /// Reads the request line of a request that came directly from its client.
    #[must_use]
    pub fn from_request<B>(request: &Request<B>) -> Self {
        let host = request.headers().get(HOST).and_then(|value| value.to_str().ok());
        let authority = || request.uri().authority().map(http::uri::Authority::as_str);
        let host = host.or_else(authority).unwrap_or_default().to_owned();
        Self { method: request.method().clone(), uri: request.uri().clone(), host }
    }

    /// Encodes the request line for the header in which a front forwards it to a node.
    #[must_use]
    pub fn to_header_value(&self) -> String {
        let path = self.uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
        format!("{} https://{}{path}", self.method, self.host)
    }

    /// Reads the request line from the header that a front added.
    fn from_forwarded_header<B>(request: &Request<B>) -> Option<Self> {
        let line = request.headers().get(metadata::FORWARDED_LINE)?.to_str().ok()?;
        let (method, uri) = line.split_once(' ')?;
        let (method, uri): (_, Uri) = (method.parse().ok()?, uri.parse().ok()?);
        let host = uri.authority()?.as_str().to_owned();
        Some(Self { method, uri, host })
    }
}

/// Converts a response for the client itself: turns a gRPC error into one of the client's protocol,
/// and removes gRPC's headers.
#[must_use]
pub fn to_client_response(target: HttpRequestTarget, response: Response<Body>) -> Response<Body> {
    let id = response.headers().get(metadata::REQUEST_ID).cloned();
    let status = Status::from_header_map(response.headers());
    let mut response = match status.filter(|status| status.code() != Code::Ok) {
        Some(status) => {
            let id = id.as_ref().and_then(|id| id.to_str().ok()).unwrap_or_default();
            let mut refusal = target.error_response(&status, id);
            let info = statuses::error_info(&status);
            let reason = match info.reason.as_str() {
                AWS_ERROR => info.metadata.get(REASON_KEY).map_or("", String::as_str),
                reason => reason,
            };
            if let Some(reason) = HeaderValue::from_str(reason).ok().filter(|it| !it.is_empty()) {
                refusal.headers_mut().insert(STRONGROOM_REASON, reason);
            }
            refusal
        }
        None => response,
    };
    transit::restore_status(&mut response);
    let grpc_header_names = |headers: &HeaderMap| {
        let names = headers.keys().filter(|name| name.as_str().starts_with("grpc-"));
        names.cloned().collect::<Vec<_>>()
    };
    for name in grpc_header_names(response.headers()) {
        response.headers_mut().remove(name);
    }
    if let Some(id) = id {
        response.headers_mut().insert(AMZN_REQUEST_ID, id);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sts_reports_every_outage_so_that_sdks_try_again() {
        let told = |code, reason| {
            let status = statuses::error_status(
                code,
                Reason::of(reason),
                String::new(),
                Vec::<(&str, String)>::new(),
                None,
            );
            HttpRequestTarget::Sts.error_response(&status, "").status().as_u16()
        };
        for (code, reason) in [
            (Code::Unavailable, "NO_SERVING_NODE"),
            (Code::Unavailable, "OUTCOME_UNKNOWN"),
            (Code::DeadlineExceeded, "DEADLINE_EXCEEDED"),
            (Code::Aborted, "CONTENTION"),
            (Code::ResourceExhausted, "DISK_RESERVE"),
            (Code::FailedPrecondition, "SEALED"),
        ] {
            assert_eq!(told(code, reason), 503, "{reason}");
        }
        assert_eq!(told(Code::InvalidArgument, "INVALID_ARGUMENT"), 400);
    }

    #[test]
    fn the_longest_message_fits_into_the_headers_of_an_answer() {
        let long = AwsError::new("NotFoundException", "é".repeat(100_000));
        let response = refusal_status(Code::NotFound, "KEY_NOT_FOUND", &long).into_http::<Body>();
        let bytes = |(name, value): (&HeaderName, &HeaderValue)| name.as_str().len() + value.len();
        let all: usize = response.headers().iter().map(bytes).sum();
        assert!((MESSAGE_BYTES_MAX..15_000).contains(&all), "{all}");
    }
}
