//! Buffers a whole request message as bytes, within the limits on size and memory.
//!
//! Only the prefix of a gRPC message is examined (gRPC over HTTP/2, `Length-Prefixed-Message`): one
//! byte that says whether it is compressed, then four bytes of length, big endian. The rest passes
//! through.

use std::{future::poll_fn, pin::Pin, sync::Arc, task::Poll, time::Instant};

use bytes::{Bytes, BytesMut};
use http_body::{Body, Frame};
use strongroom_server_common::body_budget::{BodyBudget, BodyPermit};
use tonic::Status;

use crate::errors;

/// The length of the prefix of a gRPC message.
const PREFIX_BYTES: usize = 5;
/// The initial capacity of a message buffer. Most messages fit.
const INITIAL_BUFFER_BYTES: usize = 1024;

/// A complete request message, including its prefix. It counts against the byte budgets until it is
/// dropped.
#[derive(Debug)]
pub(crate) struct BufferedMessage {
    /// The request's whole message, as the front forwards it to a node.
    bytes: Bytes,
    /// Counts the buffer against the byte limits of the whole front and of the caller's connection.
    _byte_permits: [BodyPermit; 2],
}

impl BufferedMessage {
    /// Returns the message, including its prefix, without copying it.
    pub(crate) fn bytes(&self) -> Bytes {
        self.bytes.clone()
    }
}

/// Returns a gRPC message without its prefix, or `None` if it is compressed.
pub(crate) fn uncompressed_payload(message: &[u8]) -> Option<&[u8]> {
    match message.split_at_checked(PREFIX_BYTES) {
        Some(([0, ..], rest)) => Some(rest),
        _ => None,
    }
}

/// Returns the total length that a gRPC prefix announces, including the prefix itself, or `None` if
/// the prefix is incomplete.
fn announced_length(prefix: &[u8]) -> Option<usize> {
    let length = prefix.get(1..PREFIX_BYTES)?.try_into().ok().map(u32::from_be_bytes)?;
    Some(PREFIX_BYTES.saturating_add(length as usize))
}

/// How the body of a request is framed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestFraming {
    /// The body is exactly one length-prefixed gRPC message.
    Grpc,
    /// The body is the unframed bytes of another protocol.
    Plain,
}

/// Reads a whole message of at most `bytes_max` bytes, not counting its prefix.
///
/// The buffer counts against two `budgets`: the connection's, and the front's total. Bytes that are
/// only announced don't count. While this waits for data, another request can evict it.
///
/// # Errors
///
/// Fails if the message is too large, a budget has no room, or the body is not exactly one message.
pub(crate) async fn read_message<B>(
    mut body: B,
    framing: RequestFraming,
    bytes_max: usize,
    budgets: [&Arc<BodyBudget>; 2],
) -> Result<BufferedMessage, Status>
where
    B: Body<Data = Bytes> + Unpin,
{
    let mut permits = budgets.map(BodyBudget::empty_permit);
    let mut buffer = BytesMut::new();
    while let Some(frame) = next_frame(&mut body, &mut permits).await? {
        let Ok(data) = frame.into_data() else { break };
        let length = buffer.len() + data.len();
        if length > bytes_max + PREFIX_BYTES {
            return Err(errors::message_too_large(bytes_max));
        }
        if length > buffer.capacity() {
            let capacity = length.max(buffer.capacity() * 2).max(INITIAL_BUFFER_BYTES);
            let more = capacity - buffer.capacity();
            if !permits.iter_mut().all(|permit| permit.grow(more, Instant::now())) {
                return Err(errors::overloaded("request bytes"));
            }
            // Copy the data, because it shares its memory with the frames around it: a single byte
            // could keep a large buffer alive.
            let mut larger = BytesMut::with_capacity(capacity);
            larger.extend_from_slice(&buffer);
            buffer = larger;
        }
        buffer.extend_from_slice(&data);
        match announced_length(&buffer).filter(|_| framing == RequestFraming::Grpc) {
            Some(whole) if whole > bytes_max + PREFIX_BYTES => {
                return Err(errors::message_too_large(bytes_max));
            }
            Some(whole) if buffer.len() > whole => return Err(errors::malformed_message()),
            _ => {}
        }
    }
    if framing == RequestFraming::Grpc && announced_length(&buffer) != Some(buffer.len()) {
        return Err(errors::malformed_message());
    }
    Ok(BufferedMessage { bytes: buffer.freeze(), _byte_permits: permits })
}

/// Waits for the next frame of `body`. Fails if the request is evicted from a budget meanwhile.
async fn next_frame<B>(
    body: &mut B,
    permits: &mut [BodyPermit],
) -> Result<Option<Frame<Bytes>>, Status>
where
    B: Body<Data = Bytes> + Unpin,
{
    poll_fn(|cx| {
        if !permits.iter_mut().all(BodyPermit::resume) {
            return Poll::Ready(Err(errors::overloaded("request bytes")));
        }
        let polled = Pin::new(&mut *body).poll_frame(cx);
        if polled.is_pending() {
            for permit in permits.iter_mut() {
                permit.pause(cx.waker(), Instant::now());
            }
        }
        // If the connection or the stream broke, nobody will read this error.
        polled.map(|frame| frame.transpose().map_err(|_| errors::malformed_message()))
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http_body_util::StreamBody;
    use tokio_stream::StreamExt as _;
    use tonic_types::StatusExt as _;

    use super::*;

    fn framed(payload: usize) -> Vec<u8> {
        let mut bytes = vec![0];
        bytes.extend(u32::try_from(payload).unwrap().to_be_bytes());
        bytes.resize(PREFIX_BYTES + payload, 7);
        bytes
    }

    async fn read_in_parts(
        bytes: &[u8],
        part: usize,
        budgets: [&Arc<BodyBudget>; 2],
    ) -> Result<BufferedMessage, String> {
        let frames: Vec<Result<Frame<Bytes>, Infallible>> =
            bytes.chunks(part).map(|part| Ok(Frame::data(Bytes::copy_from_slice(part)))).collect();
        let body = StreamBody::new(tokio_stream::iter(frames));
        read_message(body, RequestFraming::Grpc, 5000, budgets).await.map_err(|status| {
            status.get_details_error_info().map(|info| info.reason).unwrap_or_default()
        })
    }

    #[tokio::test]
    async fn what_is_not_one_whole_message_is_refused() {
        let budget = BodyBudget::new(usize::MAX);
        let whole = framed(100);
        let twice = [whole.as_slice(), &whole].concat();
        for wrong in [&[][..], &whole[..3], &whole[..50], &twice] {
            let refused = read_in_parts(wrong, 16, [&budget, &budget]).await;
            assert_eq!(refused.unwrap_err(), "MALFORMED_MESSAGE");
        }
        assert_eq!(budget.held(), 0);
    }

    #[tokio::test]
    async fn a_message_over_its_bound_is_refused_when_it_is_announced() {
        let budget = BodyBudget::new(usize::MAX);
        let large = framed(5001);
        let refused = read_in_parts(&large[..PREFIX_BYTES], 16, [&budget, &budget]).await;
        assert_eq!(refused.unwrap_err(), "MESSAGE_TOO_LARGE");
    }

    #[tokio::test]
    async fn a_message_counts_until_it_is_dropped_and_is_refused_without_room() {
        let (all, own) = (BodyBudget::new(10_000), BodyBudget::new(6000));
        for part in [1, 7, 10_000] {
            let message = read_in_parts(&framed(4000), part, [&all, &own]).await.unwrap();
            assert_eq!(message.bytes(), framed(4000));
            assert!((4000..10_000).contains(&all.held()));
            let refused = read_in_parts(&framed(4000), part, [&all, &own]).await;
            assert_eq!(refused.unwrap_err(), "OVERLOADED");
        }
        assert_eq!((all.held(), own.held()), (0, 0));
    }

    #[tokio::test]
    async fn a_stalled_upload_gives_way_at_once_in_either_budget() {
        let (small, large) = (BodyBudget::new(4000), BodyBudget::new(usize::MAX));
        for budgets in [[&small, &large], [&large, &small]] {
            let begun = Bytes::copy_from_slice(&framed(5000)[..4000]);
            let frames = tokio_stream::once(Ok::<_, Infallible>(Frame::data(begun)));
            let body = StreamBody::new(frames.chain(tokio_stream::pending()));
            let mut stalled = Box::pin(read_message(body, RequestFraming::Grpc, 5000, budgets));
            assert!(futures::poll!(&mut stalled).is_pending());
            read_in_parts(&framed(100), 200, budgets).await.unwrap();
            assert_eq!(stalled.await.unwrap_err().code(), tonic::Code::ResourceExhausted);
            assert_eq!((small.held(), large.held()), (0, 0));
        }
    }

    #[test]
    fn a_compressed_message_is_not_looked_into() {
        assert_eq!(uncompressed_payload(&[0, 0, 0, 0, 1, 9]), Some(&[9][..]));
        assert_eq!(uncompressed_payload(&[1, 0, 0, 0, 1, 9]), None);
        assert_eq!(uncompressed_payload(&[0, 0]), None);
    }
}
