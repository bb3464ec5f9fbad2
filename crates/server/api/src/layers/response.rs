//! Response bodies, which count against the node's limits and are monitored until the caller has
//! read them.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame, SizeHint};
use strongroom_base::limits;
use strongroom_net::{ConnectInfo, RequestSlot, UnreadResponseGuard, hold_data, hold_headers};
use strongroom_server_common::{
    budget::{BudgetPermit, ResourceBudget},
    statuses,
};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Status;

use super::bounds::{CallLimits, CallPermit};

/// A large response is handed to its connection in chunks of this size, so that whatever the caller
/// has not read stays here, where it is counted.
const CHUNK_BYTES: usize = 16 * 1024;

/// The body of a unary response, which holds its share of the limits until it has been read.
pub(super) struct UnaryResponseBody {
    /// The chunks of the encoded response message that have not been handed to the connection yet.
    buffered_frames: VecDeque<Result<Frame<Bytes>, Status>>,
    /// The service's own response body, from which the remaining frames, such as the trailers, are
    /// read.
    inner: tonic::body::Body,
    /// Released when the end of the response has been read.
    resources: Option<ResponseResources>,
}

/// The resources that a response holds until it has been read or its call has ended.
struct ResponseResources {
    /// A large response's share of the byte budget.
    _bytes: Option<BudgetPermit>,
    /// Keeps the timer running that closes the connection if the caller does not read the response.
    _unread_guard: Option<UnreadResponseGuard>,
}

/// The response can't be sent, because too many bytes of other responses are still unread.
pub(super) struct ResponseBudgetExhausted;

impl UnaryResponseBody {
    /// Wraps the body of a unary response. A large response counts against `budget`.
    ///
    /// # Errors
    ///
    /// [`ResponseBudgetExhausted`] if the budget is used up.
    pub(super) async fn new(
        mut inner: tonic::body::Body,
        budget: &Arc<ResourceBudget>,
        unread_guard: Option<UnreadResponseGuard>,
    ) -> Result<Self, ResponseBudgetExhausted> {
        // Poll once to learn the size: the whole message is a single frame, which is encoded when
        // polled.
        let polled = std::future::poll_fn(|cx| Poll::Ready(Pin::new(&mut inner).poll_frame(cx)));
        let (mut buffered_frames, mut bytes) = (VecDeque::new(), None);
        match polled.await {
            Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                Ok(mut data) => {
                    if data.len() > limits::SMALL_ANSWER_BYTES_MAX {
                        bytes = Some(budget.take(data.len()).ok_or(ResponseBudgetExhausted)?);
                    }
                    while !data.is_empty() {
                        let part = data.split_to(data.len().min(CHUNK_BYTES));
                        buffered_frames.push_back(Ok(Frame::data(part)));
                    }
                }
                Err(trailers) => buffered_frames.push_back(Ok(trailers)),
            },
            Poll::Ready(Some(Err(status))) => buffered_frames.push_back(Err(status)),
            Poll::Ready(None) | Poll::Pending => {}
        }
        let resources = Some(ResponseResources { _bytes: bytes, _unread_guard: unread_guard });
        Ok(Self { buffered_frames, inner, resources })
    }
}

impl Body for UnaryResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = match self.buffered_frames.pop_front() {
            Some(frame) => Some(frame),
            None => ready!(Pin::new(&mut self.inner).poll_frame(cx)),
        };
        // Responses to AWS clients have no trailers, so the last data frame may have to hold the
        // resources.
        let is_last = self.buffered_frames.is_empty() && self.inner.is_end_stream();
        Poll::Ready(match frame {
            Some(Ok(frame)) if is_last || frame.is_trailers() => {
                Some(Ok(attach_guard(frame, self.resources.take())))
            }
            other => other,
        })
    }

    fn is_end_stream(&self) -> bool {
        self.buffered_frames.is_empty() && self.inner.is_end_stream()
    }

    /// Returns an exact size if no trailers follow, because AWS KMS clients expect
    /// `Content-Length`.
    fn size_hint(&self) -> SizeHint {
        let length = |frame: &Result<Frame<Bytes>, Status>| {
            Some(frame.as_ref().ok()?.data_ref()?.len() as u64)
        };
        match self.buffered_frames.iter().map(length).sum::<Option<u64>>() {
            Some(bytes) if self.inner.is_end_stream() => SizeHint::with_exact(bytes),
            _ => SizeHint::default(),
        }
    }
}

/// The body of a streaming response. It counts against the limit on streams until it ends, and each
/// frame must be read in time.
pub(super) struct StreamingResponseBody {
    /// The service's own response stream, whose frames are passed on to the caller.
    inner: tonic::body::Body,
    /// The node's call limits, which time how long each frame of the stream stays unread.
    limits: Arc<CallLimits>,
    /// The caller's connection, which is closed if it stops reading the stream.
    connection: Option<ConnectInfo>,
    /// Resolves when the stream loses its slot to another caller.
    displaced: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
    /// Whether the stream was ended early because another caller took over its slot.
    was_displaced: bool,
    /// Counts the stream against the node's limit on open streams until it is dropped.
    _call_permit: CallPermit,
}

impl StreamingResponseBody {
    /// Wraps the body of a streaming response that is sent on `connection`.
    pub(super) fn new(
        inner: tonic::body::Body,
        limits: Arc<CallLimits>,
        connection: Option<ConnectInfo>,
        permit: CallPermit,
    ) -> Self {
        let displaced = permit.slot.as_ref().map(RequestSlot::ended).map(Box::pin);
        Self { inner, limits, connection, displaced, was_displaced: false, _call_permit: permit }
    }
}

impl Body for StreamingResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.was_displaced {
            return Poll::Ready(None);
        }
        let frame = match Pin::new(&mut self.inner).poll_frame(cx) {
            Poll::Ready(frame) => frame,
            Poll::Pending => {
                let Some(displaced) = &mut self.displaced else { return Poll::Pending };
                ready!(displaced.as_mut().poll(cx));
                self.was_displaced = true;
                Some(displaced_stream_trailers())
            }
        };
        Poll::Ready(frame.map(|frame| {
            frame.map(|frame| {
                attach_guard(frame, self.limits.track_unread(self.connection.as_ref()))
            })
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.was_displaced || self.inner.is_end_stream()
    }
}

/// Returns the gRPC trailers that end a public stream whose slot another caller has taken over.
fn displaced_stream_trailers() -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    statuses::displaced().add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

/// Attaches `guard` to a frame, so that it is dropped only when the frame has been read.
fn attach_guard(frame: Frame<Bytes>, guard: impl Send + 'static) -> Frame<Bytes> {
    match frame.into_data() {
        Ok(data) => Frame::data(hold_data(data, guard)),
        Err(mut frame) => {
            if let Some(trailers) = frame.trailers_mut() {
                hold_headers(trailers, guard);
            }
            frame
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use http_body_util::{BodyExt as _, Full, StreamBody};

    use super::*;
    use crate::layers::bounds::CallClass;

    fn body(bytes: usize) -> tonic::body::Body {
        let trailers = HeaderMap::from_iter([(
            http::HeaderName::from_static("grpc-status"),
            http::HeaderValue::from_static("0"),
        )]);
        let data = Full::new(Bytes::from(vec![7; bytes]));
        tonic::body::Body::new(data.with_trailers(async { Some(Ok(trailers)) }))
    }

    #[tokio::test]
    async fn a_large_answer_counts_until_its_end_is_read_and_comes_whole() {
        let bounds = CallLimits::default();
        let budget = bounds.response_bytes();
        let all = limits::ANSWER_BYTES_IN_FLIGHT_MAX;
        let large = 100_000;
        let mut answer = UnaryResponseBody::new(body(large), budget, None).await.ok().unwrap();
        assert!(budget.take(all).is_none());
        assert!(UnaryResponseBody::new(body(all), budget, None).await.is_err(), "over the budget");
        let mut read = 0;
        let trailers = loop {
            match answer.frame().await.unwrap().unwrap().into_data() {
                Ok(data) => {
                    assert!(data.len() <= CHUNK_BYTES);
                    read += data.len();
                }
                Err(trailers) => break trailers,
            }
        };
        assert_eq!(read, large);
        drop(answer);
        assert!(budget.take(all).is_none(), "the connection has the end of it still");
        drop(trailers);
        assert!(budget.take(all).is_some());
    }

    #[tokio::test]
    async fn small_and_empty_answers_are_not_counted() {
        let bounds = CallLimits::default();
        let _all = bounds.response_bytes().take(limits::ANSWER_BYTES_IN_FLIGHT_MAX).unwrap();
        for bytes in [0, 1, limits::SMALL_ANSWER_BYTES_MAX] {
            let answer = UnaryResponseBody::new(body(bytes), bounds.response_bytes(), None).await;
            let read = answer.ok().unwrap().collect().await.unwrap();
            assert!(read.trailers().is_some());
            assert_eq!(read.to_bytes().len(), bytes);
        }
    }

    #[tokio::test]
    async fn a_stream_that_lost_its_place_says_so_and_ends() {
        let bounds = Arc::new(CallLimits::default());
        let (watch, now) = (CallClass::from_path("/grpc.health.v1.Health/Watch"), Instant::now());
        let mut held: Vec<_> =
            std::iter::from_fn(|| bounds.try_acquire(watch, None, now)).collect();
        let oldest = held.remove(0);
        let silent = StreamBody::new(tokio_stream::pending::<Result<Frame<Bytes>, Status>>());
        let silent = tonic::body::Body::new(silent);
        let mut stream = StreamingResponseBody::new(silent, Arc::clone(&bounds), None, oldest);
        let later = now + Duration::from_hours(1);
        assert!(bounds.try_acquire(watch, None, later).is_some());
        let end = stream.frame().await.unwrap().unwrap().into_trailers().unwrap();
        let status = Status::from_header_map(&end).unwrap();
        assert_eq!(status.code(), tonic::Code::Unavailable);
        assert!(stream.frame().await.is_none());
    }
}
