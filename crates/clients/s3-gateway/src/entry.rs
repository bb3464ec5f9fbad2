//! Turns an HTTP request into a call of an S3 operation.
//!
//! `s3s` could verify a signature only with the secret access key, which never leaves the cluster.
//! So this module parses the signature and verifies the body. `s3s` receives the request without
//! credentials and keys, and with a [`S3Call`] attached.

mod body;
mod chunks;
mod document;
mod form;
pub(crate) mod xml;

use std::{
    borrow::Cow,
    net::IpAddr,
    sync::{Arc, OnceLock},
};

use futures::TryStreamExt as _;
use http::{Method, Request, Response, StatusCode, header, request::Parts};
use http_body::Frame;
use http_body_util::StreamBody;
use hyper::body::Incoming;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use s3s::{
    Body, S3Error, S3Result,
    config::{S3Config, StaticConfigProvider},
    s3_error,
    service::{S3Service, S3ServiceBuilder},
};
use strongroom_aws::s3::S3Signature;
use strongroom_base::limits::gateway::XML_BYTES_MAX;

pub(crate) use self::body::STALL_TIMEOUT;
use self::document::DocumentKind;
use crate::{
    api::S3Operations,
    call::{S3Call, S3CallState, decode_latin1},
    checksum::Algorithm,
    content::PlaintextStream,
    errors,
    gateway::S3Gateway,
    records::{StringPairs, Time},
};

/// The headers that `s3s` needs to identify the operation and parse its XML. It receives no others.
const ROUTING_HEADERS: [&str; 5] = [
    "content-length",
    "x-amz-copy-source",
    "x-amz-max-parts",
    "x-amz-object-attributes",
    "x-amz-part-number-marker",
];

/// The HTTP entry point of the gateway: parses a request's signature, and dispatches it to its S3
/// operation.
pub(crate) struct S3RequestDispatcher {
    /// The `s3s` service that identifies each request's operation and calls its handler.
    operations: S3Service,
    /// The configured domain with a leading dot. A host name that ends with it names a bucket.
    virtual_host_suffix: Option<String>,
}

/// A parsed request that is ready to be dispatched to `s3s`.
struct ParsedS3Request {
    /// The request's signature, headers and query, which the S3 operation's handler receives.
    call: Arc<S3Call>,
    /// The HTTP method with which the request is routed. A form upload becomes `PUT`.
    method: Method,
    /// The percent-encoded path, which always includes the bucket.
    path: String,
    /// The request's content, decoded and checked against its signed hash or chunk signatures as it
    /// is read.
    body: PlaintextStream,
}

/// Percent-encodes an object name, except for its slashes.
pub(crate) fn percent_encode_name(name: &str) -> String {
    /// The characters that are percent-encoded in the name of an S3 object.
    const NAME_ESCAPE_SET: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(name, NAME_ESCAPE_SET).to_string()
}

/// Converts an S3 error to its HTTP response with an XML body, or to a bare status 500 if that
/// fails.
pub(crate) fn error_response(error: S3Error) -> Response<Body> {
    error.to_http_response().unwrap_or_else(|_| {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })
}

impl S3RequestDispatcher {
    pub(crate) fn new(gateway: Arc<S3Gateway>) -> Self {
        let virtual_host_suffix =
            gateway.config.domain.as_ref().map(|virtual_host_suffix| {
                format!(".{}", virtual_host_suffix.to_ascii_lowercase())
            });
        let mut config = S3Config::default();
        config.xml_max_body_size = XML_BYTES_MAX;
        config.normalize_forward_slash_path = false;
        // The gateway limits the content itself. The length that `s3s` sees includes chunk headers.
        config.put_object_max_size = None;
        // Otherwise `?tagging&x-id=PutObject` would name an operation that the URL contradicts.
        config.operation_id_routing = false;
        let mut builder = S3ServiceBuilder::new(S3Operations(gateway));
        builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
        Self { operations: builder.build(), virtual_host_suffix }
    }

    /// Handles a request and returns its response. Sets `parsed_call` as soon as the request is
    /// parsed, so that the listener can follow its progress.
    pub(crate) async fn handle(
        &self,
        request: Request<Incoming>,
        address: IpAddr,
        parsed_call: &OnceLock<Arc<S3Call>>,
    ) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let (path, body) = (self.path_with_bucket(&parts), body::with_stall_timeout(body));
        let read = match form::upload_form_boundary(&parts, &path) {
            Some(boundary) => form::read_upload_form(&parts, (&path, address), boundary, body)
                .await
                .map(|(parsed, form)| (parsed, Some(form))),
            None => parse_signed_request(&parts, path, address, body).map(|parsed| (parsed, None)),
        };
        match read {
            Ok((parsed, form)) => {
                parsed_call.get_or_init(|| Arc::clone(&parsed.call));
                if let Some(version) = parts.extensions.get() {
                    parsed.call.progress.tls_version.get_or_init(|| *version);
                }
                let scheme = parsed.call.progress.tls_version.get().map_or("http", |_| "https");
                let host = parts.uri.authority().map(http::uri::Authority::as_str);
                let host = host.or(parsed.call.header("host")).unwrap_or_default();
                let url = format!("{scheme}://{host}{}", parts.uri.path());
                parsed.call.progress.url.get_or_init(|| url.clone());
                let mut response = self.dispatch(parsed).await.unwrap_or_else(error_response);
                if let Some(form) = form.filter(|_| response.status().is_success()) {
                    form.apply_success_action(&url, &mut response);
                }
                response
            }
            Err(error) => error_response(error),
        }
    }

    /// Returns the request's path. For a virtual-hosted request, prepends the bucket from the host
    /// name.
    fn path_with_bucket(&self, parts: &Parts) -> String {
        let host = parts.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let host =
            host.and_then(|host| host.split(':').next()).unwrap_or_default().to_ascii_lowercase();
        let bucket = self.virtual_host_suffix.as_ref().and_then(|domain| host.strip_suffix(domain));
        match bucket.filter(|bucket| s3s::path::check_bucket_name(bucket)) {
            Some(bucket) => format!("/{bucket}{}", parts.uri.path()),
            None => parts.uri.path().to_owned(),
        }
    }

    /// Passes a parsed request to its S3 operation, and adds the headers and status that the
    /// handler recorded to the response.
    async fn dispatch(&self, parsed: ParsedS3Request) -> S3Result<Response<Body>> {
        let ParsedS3Request { call, method, path, body } = parsed;
        call.progress
            .path
            .get_or_init(|| percent_decode_str(&path).decode_utf8_lossy().into_owned());
        let document = DocumentKind::of_request(&method, &path, &call.query);
        let routing_parameters =
            call.query.iter().filter(|(name, _)| !name.starts_with("response-"));
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(routing_parameters)
            .finish();
        let mut request = Request::builder().method(method).uri(format!("{path}?{query}"));
        for (name, value) in
            ROUTING_HEADERS.iter().filter_map(|name| Some((*name, call.header(name)?)))
        {
            request = match name {
                // Treat `+` as a space, as in a query string, because Go programs encode spaces
                // that way.
                "x-amz-copy-source" => request.header(name, value.replace('+', "%20").into_bytes()),
                _ => request.header(name, value.as_bytes()),
            };
        }
        let body = if let Some(document) = document {
            document.read(&call, body).await?.into()
        } else {
            let failing = Arc::clone(&call);
            let frames = body.map_ok(Frame::data).map_err(move |error| {
                *failing.progress.body_error.lock() = Some(error);
                s3_error!(IncompleteBody)
            });
            Body::http_body_unsync(StreamBody::new(frames))
        };
        let request = request.extension(Arc::clone(&call)).body(body);
        let request = request.map_err(|_| s3_error!(InvalidURI))?;
        let mut response =
            self.operations.call(request).await.map_err(|_| s3_error!(InternalError))?;
        if let Some(error) = call.progress.body_error.lock().take() {
            return Err(error);
        }
        if response.status().is_success() || response.status() == StatusCode::NOT_MODIFIED {
            response
                .headers_mut()
                .extend(std::mem::take(&mut *call.progress.response_headers.lock()));
            if response.headers().contains_key(header::CONTENT_RANGE) {
                *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            }
            if let Some(status) = call.progress.status.get() {
                *response.status_mut() = *status;
            }
        }
        Ok(response)
    }
}

/// Parses a request that is signed in its headers or in its URL.
fn parse_signed_request(
    parts: &Parts,
    path: String,
    client_address: IpAddr,
    body: PlaintextStream,
) -> S3Result<ParsedS3Request> {
    let signature = parse_signature(parts, &path)?;
    let mut headers = StringPairs::new();
    for name in parts.headers.keys() {
        let values: Vec<_> =
            parts.headers.get_all(name).iter().map(|it| decode_latin1(it.as_bytes())).collect();
        headers.insert(name.as_str().to_owned(), values.join(","));
    }
    let mut query = StringPairs::new();
    for (name, value) in form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes()) {
        let lower = name.to_ascii_lowercase();
        // Some SDKs put the checksum of an empty body into a presigned URL that is meant for any body.
        let is_empty_checksum = |algorithm: Algorithm| {
            lower == algorithm.header_name() && value == algorithm.checksum_of(b"").value
        };
        if name == "Signature" || Algorithm::ALL.into_iter().any(is_empty_checksum) {
            continue;
        }
        if lower.starts_with("x-amz-") {
            headers.insert(lower, decode_latin1(value.as_bytes()));
        } else if query.insert(name.to_string(), value.into_owned()).is_some() {
            return Err(s3_error!(InvalidArgument, "The URL has the parameter {name} twice."));
        }
    }
    let auth_type = if parts.headers.contains_key(header::AUTHORIZATION) {
        "REST-HEADER"
    } else {
        "REST-QUERY-STRING"
    };
    let call = Arc::new(S3Call {
        signature,
        auth_type,
        client_address,
        headers,
        query,
        progress: S3CallState::default(),
    });
    Ok(ParsedS3Request {
        body: body::verify_body(&call, body)?,
        call,
        method: parts.method.clone(),
        path,
    })
}

/// Extracts the AWS signature from an S3 request's headers or presigned URL, without verifying it.
fn parse_signature(parts: &Parts, resource: &str) -> S3Result<S3Signature> {
    // Python sends header values as Latin-1, but signs them as UTF-8.
    let text =
        |bytes| str::from_utf8(bytes).map_or_else(|_| Cow::from(decode_latin1(bytes)), Cow::from);
    let texts: Vec<_> =
        parts.headers.iter().map(|(name, value)| (name.as_str(), text(value.as_bytes()))).collect();
    let headers: Vec<_> = texts.iter().map(|(name, value)| (*name, &**value)).collect();
    let request = strongroom_aws::SignableRequest {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        query: parts.uri.query().unwrap_or_default(),
        headers: &headers,
        body_sha256: [0; 32],
    };
    S3Signature::from_request(&request, resource, Time::now().0 / 1000).map_err(|mut refusal| {
        match parts.headers.get(header::AUTHORIZATION) {
            Some(old) if old.as_bytes().starts_with(b"AWS ") => refusal.code = "InvalidRequest",
            None if refusal.code == "AuthorizationHeaderMalformed" => {
                refusal.code = "AuthorizationQueryParametersError"
            }
            _ => {}
        }
        errors::invalid_signature(refusal)
    })
}
