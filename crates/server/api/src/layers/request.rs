//! Request bodies, which are checked as they arrive and count against the limits while any part of
//! them is in memory.

use std::{
    mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use strongroom_base::limits;
use strongroom_net::{RequestSlot, drain_request_body};
use strongroom_node::commit::errors;
use strongroom_operations::Reason;
use strongroom_server_common::{
    body_budget::{BodyBudget, BodyPermit},
    budget::{BudgetPermit, ResourceBudget},
    transit::TRANSIT_PATH_PREFIX,
};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Status;

use super::{
    bounds::{CallClass, CallLimits, CallPermit},
    scan::{ExpectedMessages, RequestScanner},
};

/// The limits that a request holds, shared between its body and its call. The call keeps them too,
/// because the decoded message lives until the call has ended.
pub(super) struct RequestAccounting(Mutex<RequestAccountingState>);

/// What one incoming request holds of the node's limits, and why its body was refused, if it was.
struct RequestAccountingState {
    /// The memory that the request's body has taken from the node's budget so far.
    bytes_permit: BodyPermit,
    /// The permit of a reserved call, which is taken only once its request is complete.
    call_permit: Option<BudgetPermit>,
    /// The error with which the request's body was rejected while it arrived, kept so that the
    /// response can report it.
    refusal: Option<Status>,
}

impl RequestAccounting {
    /// Starts with no bytes counted against `budget`.
    pub(super) fn new(budget: &Arc<BodyBudget>) -> Arc<Self> {
        let held = RequestAccountingState {
            bytes_permit: budget.empty_permit(),
            call_permit: None,
            refusal: None,
        };
        Arc::new(Self(Mutex::new(held)))
    }

    /// Takes the reason why the request was refused, if it was. The code that reads the body does
    /// not preserve the details.
    pub(super) fn take_refusal(&self) -> Option<Status> {
        self.0.lock().refusal.take()
    }
}

/// The rules for receiving a request, in addition to the byte budget.
pub(super) enum ReceiveRules {
    /// No additional rules.
    Plain,
    /// Rules for a stream that any caller may open. Its reader finishes each message before it
    /// reads more, so only an incomplete message is held. Without the `SlotLostSignal` signal, the
    /// reader would keep waiting for a caller that continues to send after the stream lost its
    /// slot.
    PublicStream(SlotLostSignal),
    /// Rules for a reserved call, which counts as in progress only once its request is complete.
    /// Until then, other calls can displace it, or callers that never complete a request could lock
    /// operators out.
    Reserved {
        _arriving: RequestSlot,
        lost: SlotLostSignal,
        calls: Arc<ResourceBudget>,
        bytes_max: usize,
    },
}

/// A future that completes when another caller takes over a request's slot.
type SlotLostSignal = Pin<Box<WaitForCancellationFutureOwned>>;

impl ReceiveRules {
    /// Returns the rules for `class`. For a reserved call, moves its slot out of `permit`.
    pub(super) fn new(class: CallClass, permit: &mut CallPermit, call_limits: &CallLimits) -> Self {
        match class {
            CallClass::Open => {
                permit.slot.as_ref().map(|slot| Self::PublicStream(Box::pin(slot.ended())))
            }
            CallClass::Reserved => permit.slot.take().map(|slot| Self::Reserved {
                lost: Box::pin(slot.ended()),
                _arriving: slot,
                calls: Arc::clone(call_limits.reserved_calls()),
                bytes_max: limits::RESERVED_REQUEST_BYTES_MAX,
            }),
            CallClass::Stream | CallClass::Ordinary => None,
        }
        .unwrap_or(Self::Plain)
    }

    /// Raises the size limit of a reserved call for an operator, to leave room for the share
    /// holders' public keys.
    pub(super) fn raise_limit_for_operator(&mut self) {
        if let Self::Reserved { bytes_max, .. } = self {
            *bytes_max = limits::OPERATOR_REQUEST_BYTES_MAX;
        }
    }
}

/// What a body yields next: a frame, an error of its connection, or `None` at its end.
type NextFrame = Option<Result<Frame<Bytes>, Status>>;

/// The format of a request's body.
enum BodyFormat {
    Grpc(RequestScanner),
    /// JSON or a form, from a client of AWS.
    Aws,
    /// JSON, from a client of Vault.
    Transit,
}

/// A request body that is checked and counted on its way to the decoder.
pub(super) struct CheckedRequestBody {
    /// The unchecked HTTP body from which the request's frames are read.
    inner: tonic::body::Body,
    /// The format of the body, which decides how it is counted.
    format: BodyFormat,
    /// Number of bytes received so far.
    received_bytes: usize,
    /// The additional limits that apply to public streams and reserved calls while their requests
    /// arrive.
    rules: ReceiveRules,
    /// Counts the received bytes against the node's memory budget, and passes a refusal on to the
    /// call.
    accounting: Arc<RequestAccounting>,
}

impl CheckedRequestBody {
    /// Wraps the body `inner` of a request to `path`.
    pub(super) fn new(
        inner: tonic::body::Body,
        path: &str,
        rules: ReceiveRules,
        accounting: Arc<RequestAccounting>,
    ) -> Self {
        let many = path.starts_with("/grpc.reflection.");
        let format = if path.starts_with("/aws.") {
            BodyFormat::Aws
        } else if path.starts_with(TRANSIT_PATH_PREFIX) {
            BodyFormat::Transit
        } else {
            let expected = if many { ExpectedMessages::Many } else { ExpectedMessages::One };
            BodyFormat::Grpc(RequestScanner::new(path, expected))
        };
        Self { inner, format, received_bytes: 0, rules, accounting }
    }

    /// Checks a frame, and counts it against the byte budget.
    fn accept_frame(&mut self, frame: &Frame<Bytes>) -> Result<(), Status> {
        let Some(data) = frame.data_ref() else { return Ok(()) };
        self.received_bytes += data.len();
        let worst_case_bytes = data.len() * limits::AWS_BYTES_PER_BYTE;
        let request_scanner = match &mut self.format {
            BodyFormat::Grpc(scanner) => scanner,
            BodyFormat::Aws => {
                return self.accept_text(worst_case_bytes, limits::AWS_REQUEST_BYTES_MAX);
            }
            // By the worst case, a full batch would not fit into the budget. But it consists of few,
            // long strings, and each value after the first follows one of these three characters.
            BodyFormat::Transit => {
                let values = data.iter().filter(|byte| matches!(byte, b',' | b'[' | b'{')).count();
                let bytes = 4 * data.len() + values * limits::REQUEST_ITEM_BYTES;
                let bytes_max = limits::CLIENT_MESSAGE_BYTES_MAX;
                return self.accept_text(bytes.min(worst_case_bytes), bytes_max);
            }
        };
        let unfinished = request_scanner.incomplete_bytes();
        let items = request_scanner.feed(data)?;
        let fits = match &self.rules {
            ReceiveRules::Reserved { bytes_max: most, .. } if self.received_bytes > *most => {
                let message = format!("a request to this service can have at most {most} bytes");
                return Err(errors::invalid_message(Reason::MessageTooLarge, &message));
            }
            ReceiveRules::PublicStream(_) => {
                unfinished + data.len() <= limits::STREAM_REQUEST_BYTES_HELD_MAX
                    && self.received_bytes <= limits::STREAM_REQUEST_BYTES_MAX
            }
            // The decoder collects a message in a buffer that doubles as it grows, so each byte can
            // occupy two.
            ReceiveRules::Plain | ReceiveRules::Reserved { .. } => {
                let bytes = 2 * data.len() + items * limits::REQUEST_ITEM_BYTES;
                self.accounting.0.lock().bytes_permit.grow(bytes, Instant::now())
            }
        };
        if fits { Ok(()) } else { Err(errors::overloaded("request bytes")) }
    }

    /// Counts what a chunk of JSON or of a form takes once it is parsed against the memory budget.
    /// Fails if the request is too large, or the node is overloaded.
    fn accept_text(&mut self, parsed_bytes: usize, bytes_max: usize) -> Result<(), Status> {
        if self.received_bytes > bytes_max {
            let message = format!("a request can have at most {bytes_max} bytes");
            return Err(errors::invalid_message(Reason::MessageTooLarge, &message));
        }
        let fits = self.accounting.0.lock().bytes_permit.grow(parsed_bytes, Instant::now());
        if fits { Ok(()) } else { Err(errors::overloaded("request bytes")) }
    }

    /// Handles the end of the body: a reserved call now counts as in progress.
    fn on_body_complete(&mut self) -> Result<(), Status> {
        if let ReceiveRules::Reserved { calls, .. } =
            mem::replace(&mut self.rules, ReceiveRules::Plain)
        {
            let call_permit = calls.take(1).ok_or_else(|| errors::overloaded("calls in flight"))?;
            self.accounting.0.lock().call_permit = Some(call_permit);
        }
        Ok(())
    }

    /// Polls for the next frame. While the caller sends none, another request can evict this one from
    /// the byte budget, and this fails with the refusal.
    fn poll_inner(&mut self, cx: &mut Context<'_>) -> Poll<Result<NextFrame, Status>> {
        if !self.accounting.0.lock().bytes_permit.resume() {
            return Poll::Ready(Err(errors::overloaded("request bytes")));
        }
        let polled = Pin::new(&mut self.inner).poll_frame(cx);
        if polled.is_pending() {
            self.accounting.0.lock().bytes_permit.pause(cx.waker(), Instant::now());
        }
        polled.map(Ok)
    }

    /// Returns whether a public stream has lost its slot, so that reading must stop. Fails if a
    /// reserved call has lost its slot.
    fn poll_slot_lost(&mut self, cx: &mut Context<'_>) -> Result<bool, Status> {
        let (lost, calls) = match &mut self.rules {
            ReceiveRules::Plain => return Ok(false),
            ReceiveRules::PublicStream(lost) => (lost, None),
            ReceiveRules::Reserved { lost, calls, .. } => (lost, Some(calls)),
        };
        match (lost.as_mut().poll(cx).is_ready(), calls) {
            (true, Some(calls)) => {
                calls.record_hit();
                Err(errors::overloaded("calls in flight"))
            }
            (is_lost, _) => Ok(is_lost),
        }
    }
}

impl Body for CheckedRequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let taken = match self.poll_slot_lost(cx) {
            Err(refusal) => Err(refusal),
            Ok(true) => Ok(None),
            Ok(false) => match ready!(self.poll_inner(cx)) {
                Err(refusal) => Err(refusal),
                Ok(Some(Err(error))) => return Poll::Ready(Some(Err(error))),
                Ok(Some(Ok(frame))) if frame.is_data() => {
                    self.accept_frame(&frame).map(|()| Some(frame))
                }
                // Drop trailers: they would be treated as metadata, which has already been checked.
                Ok(Some(Ok(_)) | None) => self.on_body_complete().map(|()| None),
            },
        };
        if let Err(refusal) = &taken {
            self.accounting.0.lock().refusal = Some(refusal.clone());
            drain_request_body(mem::replace(&mut self.inner, tonic::body::Body::empty()));
        }
        Poll::Ready(taken.transpose())
    }

    fn is_end_stream(&self) -> bool {
        // Report the end only if no rule is pending. A reader that knows of the end stops polling,
        // and the end of the body would never be handled.
        matches!(self.rules, ReceiveRules::Plain) && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {

    use http::HeaderMap;
    use http_body_util::{BodyExt as _, Full, StreamBody};
    use strongroom_net::RequestSlots;
    use tokio::sync::mpsc;
    use tokio_stream::{StreamExt as _, wrappers::ReceiverStream};

    use super::*;

    const SEAL: &str = "/strongroom.v1.Seal/SubmitShare";
    const REFLECTION: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";

    /// One message of `bytes` bytes, with its prefix.
    fn message(bytes: u32) -> Bytes {
        let mut message = vec![0];
        message.extend(bytes.to_be_bytes());
        message.resize(5 + bytes as usize, 7);
        message.into()
    }

    /// A well-formed `Decrypt` request with a blob of `bytes` bytes, with its prefix.
    fn decrypt_message(bytes: usize) -> Bytes {
        let request = strongroom_wire::v1::DecryptRequest {
            ciphertext_blob: vec![7; bytes],
            ..<_>::default()
        };
        let encoded = prost::Message::encode_to_vec(&request);
        [&[0], &u32::try_from(encoded.len()).unwrap().to_be_bytes()[..], &encoded].concat().into()
    }

    fn request(message: Bytes, accounting: &Arc<RequestAccounting>) -> CheckedRequestBody {
        let body = tonic::body::Body::new(Full::new(message));
        CheckedRequestBody::new(body, SEAL, ReceiveRules::Plain, Arc::clone(accounting))
    }

    #[tokio::test]
    async fn bytes_are_held_until_the_call_ended_and_no_more_than_the_budget() {
        let call_limits = CallLimits::default();
        let budget = call_limits.request_bytes(CallClass::Reserved);
        let half = u32::try_from(limits::RESERVED_BYTES_MAX / 4).unwrap();
        let first = RequestAccounting::new(budget);
        let read = request(message(half), &first).collect().await.unwrap().to_bytes();
        assert_eq!(read.len(), message(half).len());
        assert!(first.take_refusal().is_none());
        let second = RequestAccounting::new(budget);
        assert!(request(message(half), &second).collect().await.is_err(), "the first one lives");
        assert_eq!(second.take_refusal().unwrap().code(), tonic::Code::ResourceExhausted);
        drop((first, second));
        assert!(request(message(half), &RequestAccounting::new(budget)).collect().await.is_ok());
    }

    #[tokio::test]
    async fn stalled_uploads_of_any_protocol_give_way_and_their_readers_are_woken() {
        const DECRYPT: &str = "/strongroom.v1.Crypto/Decrypt";
        let transit = format!("{TRANSIT_PATH_PREFIX}Decrypt");
        // These sizes fill the budget exactly.
        for (path, bytes) in
            [(DECRYPT, 1 << 20), ("/aws.kms/Decrypt", 1 << 17), (&transit, 1 << 19)]
        {
            let call_limits = CallLimits::default();
            let read = |body| {
                let accounting =
                    RequestAccounting::new(call_limits.request_bytes(CallClass::Ordinary));
                CheckedRequestBody::new(body, path, ReceiveRules::Plain, accounting).collect()
            };
            let mut uploads = tokio::task::JoinSet::new();
            for _ in 0..12 {
                let begun = Ok::<_, Status>(Frame::data(decrypt_message(2_000_000).slice(..bytes)));
                let frames = tokio_stream::once(begun).chain(tokio_stream::pending());
                uploads.spawn(read(tonic::body::Body::new(StreamBody::new(frames))));
            }
            while call_limits.usage().request_bytes < limits::REQUEST_BYTES_IN_FLIGHT_MAX {
                assert!(uploads.try_join_next().is_none(), "{path}");
                tokio::task::yield_now().await;
            }
            read(tonic::body::Body::new(Full::new(decrypt_message(100)))).await.unwrap();
            let evicted = uploads.join_next().await.unwrap().unwrap().unwrap_err();
            assert_eq!(evicted.code(), tonic::Code::ResourceExhausted, "{path}");
        }
    }

    #[tokio::test]
    async fn trailers_are_no_metadata() {
        let forged = HeaderMap::from_iter([(
            http::HeaderName::from_static("strongroom-forwarded-for"),
            http::HeaderValue::from_static("192.0.2.1"),
        )]);
        let frames = [Frame::data(message(3)), Frame::trailers(forged)];
        let body = StreamBody::new(tokio_stream::iter(frames.map(Ok::<_, Status>)));
        let accounting =
            RequestAccounting::new(CallLimits::default().request_bytes(CallClass::Reserved));
        let body = CheckedRequestBody::new(
            tonic::body::Body::new(body),
            SEAL,
            ReceiveRules::Plain,
            accounting,
        );
        let read = body.collect().await.unwrap();
        assert!(read.trailers().is_none());
        assert_eq!(read.to_bytes(), message(3));
    }

    #[tokio::test]
    async fn a_stream_that_anyone_may_open_holds_no_bytes_and_ends_with_its_place() {
        let call_limits = CallLimits::default();
        let budget = call_limits.request_bytes(CallClass::Open);
        let places = RequestSlots::new(8);
        let open = |accounting: Arc<RequestAccounting>| {
            let slot = places.take(None, Instant::now()).unwrap();
            let (send, frames) = mpsc::channel::<Result<Frame<Bytes>, Status>>(8);
            let body = tonic::body::Body::new(StreamBody::new(ReceiverStream::new(frames)));
            let rules = ReceiveRules::PublicStream(Box::pin(slot.ended()));
            (CheckedRequestBody::new(body, REFLECTION, rules, accounting), send, slot)
        };
        let (mut body, send, slot) = open(RequestAccounting::new(budget));
        for _ in 0..3 {
            send.send(Ok(Frame::data(message(3000)))).await.unwrap();
            assert!(body.frame().await.unwrap().is_ok());
            assert_eq!(call_limits.usage().request_bytes, 0);
        }
        drop(slot);
        assert!(body.frame().await.is_none(), "its caller is still there");

        let (mut body, send, _place) = open(RequestAccounting::new(budget));
        let begun = message(8000);
        for (part, fits) in [(&begun[..3000], true), (&begun[3000..6000], false)] {
            let part = Bytes::copy_from_slice(part);
            send.send(Ok(Frame::data(part))).await.unwrap();
            assert_eq!(body.frame().await.unwrap().is_ok(), fits);
        }
    }
    #[tokio::test]
    async fn callers_that_send_no_end_keep_no_operator_out() {
        let call_limits = CallLimits::default();
        let reserved = |body| {
            let mut permit =
                call_limits.try_acquire(CallClass::Reserved, None, Instant::now()).unwrap();
            let rules = ReceiveRules::new(CallClass::Reserved, &mut permit, &call_limits);
            let accounting = RequestAccounting::new(call_limits.request_bytes(CallClass::Reserved));
            (CheckedRequestBody::new(body, SEAL, rules, Arc::clone(&accounting)), accounting)
        };
        let whole = |bytes| reserved(tonic::body::Body::new(Full::new(message(bytes))));
        let endless = || {
            let begun = Ok::<_, Status>(Frame::data(message(4000)));
            let frames = tokio_stream::once(begun).chain(tokio_stream::pending());
            reserved(tonic::body::Body::new(StreamBody::new(frames)))
        };
        let mut waiting = Vec::new();
        for _ in 0..limits::RESERVED_CALLS_MAX {
            let (mut body, accounting) = endless();
            body.frame().await.unwrap().unwrap();
            waiting.push((body, accounting));
        }
        let (body, accounting) = whole(4000);
        body.collect().await.unwrap();
        assert!(waiting[0].0.frame().await.unwrap().is_err(), "the oldest gives way");
        let held = call_limits.usage().calls;
        drop(accounting);
        assert_eq!(call_limits.usage().calls, held - 1, "it was at work until then");

        let (body, accounting) = whole(5000);
        assert!(body.collect().await.is_err());
        assert_eq!(accounting.take_refusal().unwrap().code(), tonic::Code::InvalidArgument);
    }
}
