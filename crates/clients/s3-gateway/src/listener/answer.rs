//! Adds the common headers to every response, and keeps slow responses alive.
//!
//! A client gives up if no byte arrives for a while. So, as in Amazon S3, a long copy or completion
//! gets the status 200, then spaces, and finally its result or error. SDKs look for an error in
//! such a body.

use std::{
    convert::Infallible,
    net::IpAddr,
    pin::{Pin, pin},
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{StreamExt as _, channel::mpsc};
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Incoming;
use s3s::{Body, S3Error, S3ErrorCode};
use tokio::{sync::oneshot, time::timeout};

use super::S3Listener;
use crate::{call::S3Call, entry::error_response, records::Id};

/// How long a response waits for its outcome before it starts early. An HTTP status is more useful
/// than an error in a body.
const EARLY_RESPONSE_DELAY: Duration = Duration::from_secs(3);
/// The interval between the spaces that keep an early response alive.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The XML declaration. It is sent first, because nothing may precede it, not even a space.
const XML_DECLARATION: &str = r#"<?xml version="1.0" encoding="UTF-8"?>"#;
/// The messages that replace those of `s3s`, which say too little about what to correct.
const OWN_MESSAGES: [(S3ErrorCode, &str); 3] = [
    (
        S3ErrorCode::InvalidBucketName,
        "The name of a bucket must be like a host name in lower case, of 3 to 63 characters.",
    ),
    (S3ErrorCode::KeyTooLongError, "The name of an object can have at most 1,024 bytes."),
    (
        S3ErrorCode::MalformedXML,
        "The XML is malformed, or has an element that the gateway does not know.",
    ),
];

impl S3Listener {
    /// Handles one S3 request, sends its response to `respond`, and records it in the access log
    /// and metrics. A slow copy or completion gets an early response.
    pub(super) async fn serve_request(
        self: Arc<Self>,
        request: Request<Incoming>,
        address: IpAddr,
        respond: oneshot::Sender<Response<Body>>,
    ) {
        let (started_at, has_body) = (Instant::now(), !request.body().is_end_stream());
        let lacks_continue = !has_body && request.headers().contains_key(header::EXPECT);
        let (id, parsed_call) = (&Id::random().to_string()[..16], OnceLock::<Arc<S3Call>>::new());
        let mut work = pin!(async {
            let mut response = self.dispatcher.handle(request, address, &parsed_call).await;
            add_error_details(
                &mut response,
                id,
                parsed_call.get().and_then(|call| call.progress.error_details.get()),
            );
            // hyper sends no `100 Continue` for an empty body. botocore would then misread the next
            // response on this connection.
            if lacks_continue {
                response
                    .headers_mut()
                    .insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            response
        });
        let status = loop {
            if let Ok(response) = timeout(EARLY_RESPONSE_DELAY, work.as_mut()).await {
                let status = response.status();
                let _client_left = respond.send(with_common_headers(response, id, has_body));
                break status;
            }
            if let Some(call) =
                parsed_call.get().filter(|call| call.progress.allows_early_response.load(Relaxed))
            {
                let (response, body_tx) = early_response(call);
                let _client_left = respond.send(with_common_headers(response, id, has_body));
                break send_spaces_until_done(work, body_tx).await;
            }
        };
        if parsed_call.get().is_some_and(|call| call.progress.is_class_ignored.load(Relaxed)) {
            self.metrics.record_ignored_class();
        }
        let operation = parsed_call.get().and_then(|call| call.progress.operation.get());
        let operation = operation.copied().unwrap_or("other");
        self.metrics.record_request(operation, status, started_at.elapsed());
        let ms = started_at.elapsed().as_secs_f64() * 1000.0;
        tracing::info!(target: "access", request_id = id, %address, operation, status = status.as_u16(), ms);
    }
}

/// Adds the details and the request id to an error response, because `s3s` can't write them.
fn add_error_details(response: &mut Response<Body>, id: &str, details: Option<&String>) {
    let xml = response.body().bytes().filter(|_| response.status().as_u16() >= 400);
    let xml = xml.map(with_own_message);
    if let Some(start) = xml.as_ref().and_then(|xml| xml.strip_suffix(b"</Error>")) {
        let details = details.map_or("", String::as_str);
        let end = format!("{details}<RequestId>{id}</RequestId></Error>");
        *response.body_mut() = [start, end.as_bytes()].concat().into();
    }
}

/// Replaces the default message in the XML of an error, if [`OWN_MESSAGES`] has a better one.
fn with_own_message(xml: Bytes) -> Bytes {
    let xml_of = |error| error_response(error).body().bytes();
    OWN_MESSAGES
        .into_iter()
        .find(|(code, _)| xml_of(S3Error::new(code.clone())).as_ref() == Some(&xml))
        .and_then(|(code, message)| xml_of(S3Error::with_message(code, message)))
        .unwrap_or(xml)
}

/// Adds the request id to an S3 response, `Retry-After` to a status 503, and closes the connection
/// after refusing a request with a body.
fn with_common_headers(mut response: Response<Body>, id: &str, has_body: bool) -> Response<Body> {
    let status = response.status();
    let headers = response.headers_mut();
    headers.insert("x-amz-request-id", HeaderValue::from_str(id).expect("digits"));
    if status == StatusCode::SERVICE_UNAVAILABLE {
        headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    // Close the connection, because the rest of the request body may still be on its way.
    if has_body && status.as_u16() >= 400 {
        headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

/// Creates a response with the status 200 before its outcome is known, and the channel that feeds
/// its body.
fn early_response(call: &S3Call) -> (Response<Body>, mpsc::UnboundedSender<Bytes>) {
    let (body_tx, body) = mpsc::unbounded();
    let frames = body.map(|piece| Ok::<_, Infallible>(Frame::data(piece)));
    let mut response = Response::new(Body::http_body_unsync(StreamBody::new(frames)));
    let headers = response.headers_mut();
    headers.clone_from(&call.progress.response_headers.lock());
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    // Otherwise nginx would buffer the spaces.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    (response, body_tx)
}

/// Sends spaces until `work` is done, and then its body. Returns the status that the response would
/// have had.
async fn send_spaces_until_done(
    mut work: Pin<&mut impl Future<Output = Response<Body>>>,
    body_tx: mpsc::UnboundedSender<Bytes>,
) -> StatusCode {
    let send = |piece| drop(body_tx.unbounded_send(piece));
    send(Bytes::from_static(XML_DECLARATION.as_bytes()));
    let (parts, body) = loop {
        match timeout(KEEP_ALIVE_INTERVAL, work.as_mut()).await {
            Ok(response) => break response.into_parts(),
            Err(_) => send(Bytes::from_static(b" ")),
        }
    };
    let xml = BodyExt::collect(body).await.map(|it| it.to_bytes()).unwrap_or_default();
    send(xml.slice(
        if xml.starts_with(XML_DECLARATION.as_bytes()) { XML_DECLARATION.len() } else { 0 }..,
    ));
    parts.status
}
