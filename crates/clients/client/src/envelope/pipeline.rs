//! The pipeline that moves chunks from a reader, through encryption or decryption, to a writer.
//!
//! The reading side fills a buffer and hands it to a thread. The writing side waits for the threads
//! in order, and writes their results. Reading, cryptography and writing therefore overlap, with
//! [`CHUNKS_IN_MEMORY`] chunks in memory. An error keeps its place in the queue: everything before
//! it is written, and nothing after it.

use std::{ops::Range, panic::resume_unwind, sync::Arc};

use strongroom_crypto::ChunkKey;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _},
    sync::mpsc,
    task::{JoinHandle, spawn_blocking, yield_now},
    try_join,
};

use super::{
    chunk::{ChunkBuffer, ChunkError, ChunkNumberer, ChunkParser, ParsedChunk},
    error::EnvelopeError,
};

/// Number of chunks in memory: two at the reader, which must know whether another follows, two on
/// threads, and two at the writer.
const CHUNKS_IN_MEMORY: usize = 6;
/// A chunk up to this size takes less time to encrypt or decrypt than to hand to another thread.
const SMALL_CHUNK_BYTES_MAX: usize = 32 * 1024;

/// A buffer whose chunk was encrypted or decrypted, and the range of it to write.
type ProcessedChunk = (ChunkBuffer, Range<usize>);

/// What the reading side of an envelope's pipeline passes to the writing side: a chunk that is
/// being encrypted or decrypted, a small one that is finished, or an error.
enum PipelineItem {
    Finished(Result<ProcessedChunk, ChunkError>),
    Chunk(JoinHandle<Result<ProcessedChunk, ChunkError>>),
    Fault(EnvelopeError),
}

/// The pipeline's reading side, which fills buffers and hands them to threads.
struct PipelineReader {
    /// Receives the chunk buffers that the writing side has finished with.
    free_buffers_rx: mpsc::Receiver<ChunkBuffer>,
    /// Passes an envelope's chunks, in order, to the writing side.
    chunks_tx: mpsc::Sender<PipelineItem>,
    /// The key that encrypts or decrypts the envelope's chunks.
    key: Arc<ChunkKey>,
    /// The plaintext size of a full chunk of the envelope.
    chunk_bytes: usize,
    /// The number of buffers so far. A short envelope needs few, and each must be wiped.
    allocated_buffers: usize,
}

/// The pipeline's writing side, which writes the results in order and recycles the buffers.
struct PipelineWriter {
    /// Receives an envelope's chunks, in order, from the reading side.
    chunks_rx: mpsc::Receiver<PipelineItem>,
    /// Returns written chunk buffers to the reading side for reuse.
    free_buffers_tx: mpsc::Sender<ChunkBuffer>,
}

/// Creates the reading and writing sides that stream an envelope's chunks, with `CHUNKS_IN_MEMORY`
/// buffers between them.
fn new_chunk_pipeline(key: ChunkKey, chunk_bytes: usize) -> (PipelineReader, PipelineWriter) {
    let (free_tx, free_buffers_rx) = mpsc::channel(CHUNKS_IN_MEMORY);
    let (items_tx, chunks_rx) = mpsc::channel(CHUNKS_IN_MEMORY);
    (
        PipelineReader {
            free_buffers_rx,
            chunks_tx: items_tx,
            key: Arc::new(key),
            chunk_bytes,
            allocated_buffers: 0,
        },
        PipelineWriter { chunks_rx, free_buffers_tx: free_tx },
    )
}

/// Encrypts everything from `reader` into chunks, and returns how many bytes were read and written.
///
/// # Errors
///
/// Returns the first error in the order of the stream.
pub(super) async fn encrypt(
    key: ChunkKey,
    chunk_bytes: usize,
    reader: &mut (impl AsyncRead + Unpin),
    writer: &mut (impl AsyncWrite + Unpin),
) -> Result<EncryptedByteCounts, EnvelopeError> {
    let (mut reading_side, writing_side) = new_chunk_pipeline(key, chunk_bytes);
    let read = async move {
        let plaintext_bytes = match reading_side.encrypt(reader).await {
            Ok(plaintext_bytes) => plaintext_bytes,
            Err(error) => {
                reading_side.send_to_writer(PipelineItem::Fault(error)).await;
                0
            }
        };
        Ok(plaintext_bytes)
    };
    let (plaintext_bytes, chunks_bytes) = try_join!(biased; read, writing_side.write(writer))?;
    Ok(EncryptedByteCounts { plaintext_bytes, chunks_bytes })
}

/// The numbers of plaintext bytes that [`encrypt`] read, and of chunk bytes that it wrote.
pub(super) struct EncryptedByteCounts {
    pub(super) plaintext_bytes: u64,
    /// Total size of the encrypted chunks, without the envelope's header.
    pub(super) chunks_bytes: u64,
}

/// Decrypts all the chunks from `reader`, and returns the number of plaintext bytes written.
///
/// # Errors
///
/// Returns the first error in the order of the stream. The output written until then is authentic,
/// but incomplete.
pub(super) async fn decrypt(
    key: ChunkKey,
    chunk_bytes: usize,
    reader: &mut (impl AsyncRead + Unpin),
    writer: &mut (impl AsyncWrite + Unpin),
) -> Result<u64, EnvelopeError> {
    let (mut reading_side, writing_side) = new_chunk_pipeline(key, chunk_bytes);
    let read = async move {
        if let Err(error) = reading_side.decrypt(reader).await {
            reading_side.send_to_writer(PipelineItem::Fault(error)).await;
        }
        Ok(())
    };
    let ((), text_bytes) = try_join!(biased; read, writing_side.write(writer))?;
    Ok(text_bytes)
}

impl PipelineReader {
    /// Reads the whole stream and queues its chunks for encryption. Returns the number of plaintext
    /// bytes.
    async fn encrypt(
        &mut self,
        reader: &mut (impl AsyncRead + Unpin),
    ) -> Result<u64, EnvelopeError> {
        let mut numberer = ChunkNumberer::new();
        let mut text_bytes = 0;
        let mut frame = self.wait_for_free_buffer().await;
        let mut len = fill(reader, frame.text_mut()).await?;
        while len == self.chunk_bytes {
            let mut next = self.wait_for_free_buffer().await;
            let next_len = fill(reader, next.text_mut()).await?;
            if next_len == 0 {
                break;
            }
            let position = numberer.next()?;
            text_bytes += len as u64;
            self.process(frame, move |frame, key| Ok(frame.encrypt(key, position, len))).await;
            (frame, len) = (next, next_len);
        }
        let position = numberer.last();
        self.process(frame, move |frame, key| Ok(frame.encrypt(key, position, len))).await;
        Ok(text_bytes + len as u64)
    }

    /// Reads all the chunks and queues them for decryption, then checks that the stream has ended.
    async fn decrypt(
        &mut self,
        reader: &mut (impl AsyncRead + Unpin),
    ) -> Result<(), EnvelopeError> {
        let mut parser = ChunkParser::new(self.chunk_bytes);
        loop {
            let mut frame = self.wait_for_free_buffer().await;
            let full = frame.bytes_mut().len();
            let read = fill(reader, frame.bytes_mut()).await?;
            let ParsedChunk { position, len, has_trailing_bytes } =
                parser.next(frame.bytes(0..read))?;
            self.process(frame, move |frame, key| frame.decrypt(key, position, len)).await;
            if position.last {
                // After a short read, the stream is already known to have ended.
                let has_more =
                    has_trailing_bytes || (read == full && fill(reader, &mut [0]).await? > 0);
                return if has_more { Err(ChunkError::TrailingBytes.into()) } else { Ok(()) };
            }
        }
    }

    /// Returns an empty buffer for an envelope's next chunk, once the writing side has released
    /// one.
    async fn wait_for_free_buffer(&mut self) -> ChunkBuffer {
        if self.free_buffers_rx.is_empty() && self.allocated_buffers < CHUNKS_IN_MEMORY {
            self.allocated_buffers += 1;
            return ChunkBuffer::new(self.chunk_bytes);
        }
        match self.free_buffers_rx.recv().await {
            Some(frame) => frame,
            // The writing side has failed and is flushing. Its error will cancel this future.
            None => std::future::pending().await,
        }
    }

    /// Runs `work` on a buffer, and queues the result for the writing side. A large chunk goes to a
    /// blocking thread.
    async fn process(
        &self,
        mut frame: ChunkBuffer,
        work: impl FnOnce(&mut ChunkBuffer, &ChunkKey) -> Result<Range<usize>, ChunkError>
        + Send
        + 'static,
    ) {
        if self.chunk_bytes <= SMALL_CHUNK_BYTES_MAX {
            let outcome = work(&mut frame, &self.key).map(|range| (frame, range));
            return self.send_to_writer(PipelineItem::Finished(outcome)).await;
        }
        let key = Arc::clone(&self.key);
        let outcome = spawn_blocking(move || {
            let range = work(&mut frame, &key)?;
            Ok((frame, range))
        });
        self.send_to_writer(PipelineItem::Chunk(outcome)).await;
        // A reader that is always ready would fill all buffers at once. Their threads would then take
        // the cores from this one, which has the most to do. So reading and writing take turns.
        yield_now().await;
    }

    /// Queues an envelope's chunk, or an error, for the writing side.
    async fn send_to_writer(&self, item: PipelineItem) {
        // If the writing side has failed, this future is dropped before the next poll.
        let _ = self.chunks_tx.send(item).await;
    }
}

impl PipelineWriter {
    /// Writes all the chunks, flushes, and returns the number of bytes written. If a chunk has an
    /// error, everything before it is flushed, and nothing of it or after it is written.
    async fn write(self, writer: &mut (impl AsyncWrite + Unpin)) -> Result<u64, EnvelopeError> {
        let written = self.write_chunks(writer).await;
        let flushed = writer.flush().await;
        let written = written?;
        flushed.map_err(EnvelopeError::Write)?;
        Ok(written)
    }

    /// Writes an envelope's chunks in order as each is encrypted or decrypted, and returns the
    /// number of bytes. Stops at the first error.
    async fn write_chunks(
        mut self,
        writer: &mut (impl AsyncWrite + Unpin),
    ) -> Result<u64, EnvelopeError> {
        let mut written = 0;
        while let Some(item) = self.chunks_rx.recv().await {
            let (frame, range) = match item {
                PipelineItem::Finished(outcome) => outcome?,
                PipelineItem::Chunk(outcome) => match outcome.await {
                    Ok(done) => done?,
                    // This must be a panic: the task is cancelled only with the runtime, which
                    // would cancel this future too.
                    Err(error) => resume_unwind(error.into_panic()),
                },
                PipelineItem::Fault(fault) => return Err(fault),
            };
            written += range.len() as u64;
            writer.write_all(frame.bytes(range)).await.map_err(EnvelopeError::Write)?;
            // If the reading side has finished, the buffer is dropped and wiped.
            let _ = self.free_buffers_tx.try_send(frame);
        }
        Ok(written)
    }
}

/// Reads until `buffer` is full or the stream ends, and returns the number of bytes read.
pub(super) async fn fill(
    reader: &mut (impl AsyncRead + Unpin),
    buffer: &mut [u8],
) -> Result<usize, EnvelopeError> {
    crate::fill::fill_buffer(reader, buffer).await.map_err(EnvelopeError::Read)
}
