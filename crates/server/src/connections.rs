//! Serves the connections of callers: HTTP/2 for gRPC, HTTP/1.1 for clients of AWS.
//!
//! The gRPC library's own server is not used here. It writes the names of HTTP/1.1 headers in lower case, and MongoDB's
//! client of AWS KMS knows only `Content-Length`. It also gives each call a second timer, and more layers to pass.

use std::{
    convert::Infallible,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::StreamExt as _;
use http::{Request, Response};
use hyper::body::Incoming as RequestBody;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto::Builder,
};
use strongroom_base::limits;
use strongroom_edge::http1;
use strongroom_net::{Incoming, TlsConn};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::body::Body;
use tower::{Service, ServiceExt as _};

use super::serve::{KEEP_ALIVE_EVERY, KEEP_ALIVE_TIMEOUT, LOCAL_RESETS_MAX, PENDING_RESETS_MAX};

/// A connection that did not agree on HTTP/2 ends after this time without a request.
const FIRST_REQUEST: Duration = Duration::from_secs(30);
/// Bytes that a caller may send in one stream before they are read.
const STREAM_WINDOW_BYTES: u32 = 64 * 1024;
/// The same over all streams of a connection.
const CONNECTION_WINDOW_BYTES: u32 = 256 * 1024;

/// Has the connections served by `service` until `ended`.
pub(super) async fn accept<S>(
    mut incoming: Incoming,
    service: S,
    tasks: TaskTracker,
    ended: CancellationToken,
) -> Result<(), Infallible>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static,
{
    while let Some(Some(accepted)) = ended.run_until_cancelled(incoming.next()).await {
        match accepted {
            Ok(connection) => drop(tasks.spawn(serve(connection, service.clone(), ended.clone()))),
            Err(error) => tracing::debug!(%error, "a connection was not accepted"),
        }
    }
    Ok(())
}

async fn serve<S>(connection: TlsConn, service: S, ended: CancellationToken)
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static,
{
    let info = connection.info().clone();
    let remote = info.remote;
    let is_http2 = connection.agreed_on_http2();
    // Clients of gRPC connect long before their first call. Pings find those that are gone.
    let asked = Arc::new(AtomicBool::new(is_http2));
    let is_asked = Arc::clone(&asked);
    let answer = hyper::service::service_fn(move |request: Request<RequestBody>| {
        asked.store(true, Ordering::Relaxed);
        let version = request.version();
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(info.clone());
        let answered = service.clone().oneshot(request);
        async move { answered.await.map(|answer| http1::bounded(version, answer)) }
    });
    let builder = if is_http2 { builder().http2_only() } else { builder() };
    let mut served = pin!(builder.serve_connection(TokioIo::new(connection), answer));
    let done = tokio::select! {
        done = served.as_mut() => done,
        () = ended.cancelled() => {
            // Requests in progress are still answered.
            served.as_mut().graceful_shutdown();
            served.await
        }
        () = silence(&is_asked) => return,
    };
    if let Err(error) = done {
        tracing::debug!(%remote, %error, "a connection broke");
    }
}

/// Resolves if no request has come in time.
async fn silence(is_asked: &AtomicBool) {
    tokio::time::sleep(FIRST_REQUEST).await;
    if is_asked.load(Ordering::Relaxed) {
        std::future::pending::<()>().await;
    }
}

fn builder() -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    // With a timer, a request whose headers don't arrive ends after 30 seconds. With `writev`, hyper keeps the parts of an
    // answer apart until they are written, and so notices that there are too many.
    builder
        .http1()
        .timer(TokioTimer::new())
        .title_case_headers(true)
        .writev(true)
        .max_buf_size(http1::BUFFER_BYTES);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEP_ALIVE_EVERY)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .max_header_list_size(limits::HEADER_LIST_BYTES_MAX)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_local_error_reset_streams(LOCAL_RESETS_MAX)
        .max_concurrent_streams(limits::CLIENT_STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    builder
}
