//! A stream that combines the concurrent writes of many tasks into one write.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A flush of at least this many bytes means that the writer has more to write. HTTP/2 flushes
/// after each full frame of 16 KiB, and when its buffer of that size is full.
const LARGE_FLUSH_BYTES: usize = 14 * 1024;

/// A TLS stream that coalesces HTTP/2 frames into few records.
///
/// Calls that share a commit get their responses at the same moment, each from its own task, and
/// the runtime runs the connection's task right after the first of them. Every response would then
/// cost a TLS record, a system call and a packet. The connection's task therefore yields before it
/// writes, and finds the other responses' frames when it runs again. For a long message it yields
/// only once, not for each frame, which would be slow on a busy node.
///
/// Vectored writes are off, so that HTTP/2 copies small frames together instead of writing each
/// payload separately. HTTP/1.1 uses them regardless, for a response's head and body.
#[derive(Debug)]
pub struct CoalescingStream<S> {
    /// The underlying TLS stream, which receives the combined writes.
    stream: S,
    /// True if the task has already yielded for the current write.
    has_yielded: bool,
    /// Bytes written since the last flush.
    written: usize,
}

impl<S> CoalescingStream<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self { stream, has_yielded: false, written: 0 }
    }

    /// The inner stream, for the results of its handshake.
    #[cfg(test)]
    pub(crate) fn get_ref(&self) -> &S {
        &self.stream
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CoalescingStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: Unpin> CoalescingStream<S> {
    /// Calls `write` with the inner stream, after the other tasks have had their turn.
    fn poll_in_turn(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if !self.has_yielded {
            self.has_yielded = true;
            // Yield: a task that is woken while it runs goes to the end of the run queue.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let written = ready!(write(Pin::new(&mut self.stream), cx))?;
        self.written += written;
        Poll::Ready(Ok(written))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_in_turn(cx, |stream, cx| stream.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_in_turn(cx, |stream, cx| stream.poll_write_vectored(cx, bufs))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.has_yielded = self.written >= LARGE_FLUSH_BYTES;
        self.written = 0;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        task::{Wake, Waker},
    };

    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[tokio::test]
    async fn others_have_their_turn_before_each_flush_and_once() {
        let (near, mut far) = tokio::io::duplex(64);
        let mut near = CoalescingStream::new(near);
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&woken));
        let mut cx = Context::from_waker(&waker);
        for flushes in 1..=2 {
            assert!(Pin::new(&mut near).poll_write(&mut cx, b"one").is_pending());
            assert_eq!(woken.0.load(Ordering::Relaxed), flushes, "it comes back by itself");
            for part in [b"one", b"two"] {
                let written = Pin::new(&mut near).poll_write(&mut cx, part);
                assert!(matches!(written, Poll::Ready(Ok(3))));
            }
            assert!(Pin::new(&mut near).poll_flush(&mut cx).is_ready());
            let mut read = [0; 6];
            far.read_exact(&mut read).await.unwrap();
            assert_eq!(&read, b"onetwo");
        }
        assert!(!near.is_write_vectored());
    }

    #[tokio::test]
    async fn the_head_and_body_of_a_response_are_one_write() {
        let mut stream = CoalescingStream::new(Vec::new());
        let parts = [b"head", b"body"].map(|part| io::IoSlice::new(part));
        let written = tokio::io::AsyncWriteExt::write_vectored(&mut stream, &parts).await;
        assert_eq!(written.unwrap(), 8);
    }

    #[tokio::test]
    async fn a_long_message_waits_for_others_once() {
        let (near, _far) = tokio::io::duplex(1 << 20);
        let mut near = CoalescingStream::new(near);
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&woken));
        let mut cx = Context::from_waker(&waker);
        let frame = vec![7; 16 * 1024];
        assert!(Pin::new(&mut near).poll_write(&mut cx, &frame).is_pending());
        for _ in 0..4 {
            assert!(Pin::new(&mut near).poll_write(&mut cx, &frame).is_ready());
            assert!(Pin::new(&mut near).poll_flush(&mut cx).is_ready());
        }
        // As HTTP/2 does once it has nothing more to write.
        assert!(Pin::new(&mut near).poll_flush(&mut cx).is_ready());
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
        assert!(Pin::new(&mut near).poll_write(&mut cx, b"next").is_pending());
    }
}
