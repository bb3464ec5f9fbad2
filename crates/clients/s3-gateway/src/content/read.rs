//! Decrypts a range of an object. It reads only the chunks that the range touches.

use std::{fs::File, ops::Range, os::unix::fs::FileExt as _, sync::Arc};

use bytes::Bytes;
use data_encoding::BASE64;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use object_store::GetResultPayload;
use s3s::S3Result;
use tokio::{io::AsyncReadExt as _, task::spawn_blocking};
use tokio_util::io::StreamReader;

use super::{BODY_CHUNK_BYTES, BodyCiphers, ObjectDataKeys, PlaintextStream};
use crate::{errors, layout, records::Body, store::BackingStore};

/// The number of chunks that are read from a local file and decrypted in one batch.
const BATCH_CHUNKS: usize = 4;
/// The number of batches that are read ahead from a local file while an earlier one is sent.
const BATCHES_AHEAD: usize = 2;
/// The plaintext size of a full chunk of an S3 object's content, for computing offsets.
const CHUNK_BYTES_U64: u64 = BODY_CHUNK_BYTES as u64;

/// A stream of decrypted chunks of an S3 object's content, several at a time.
type PlaintextBatches = BoxStream<'static, S3Result<Vec<Bytes>>>;

/// Streams the plaintext `plaintext_range` of the object that consists of `bodies`.
///
/// The first batch is decrypted before this returns, so that damage at the start can still be
/// reported with an HTTP status. Later damage ends the stream with an error.
pub(crate) async fn read_plaintext_range(
    store: &Arc<BackingStore>,
    keys: ObjectDataKeys,
    bodies: &[Body],
    plaintext_range: Range<u64>,
) -> S3Result<PlaintextStream> {
    let touched = body_ranges(bodies, &plaintext_range);
    let store = Arc::clone(store);
    let open = move |(body, plaintext_range): (Body, Range<u64>)| {
        Arc::new(BodyRangeReader {
            ciphers: BodyCiphers::new(&keys, body.id),
            body,
            plaintext_range,
        })
        .open(Arc::clone(&store))
    };
    let mut batches = stream::iter(touched).then(open).try_flatten().boxed();
    let batches = stream::iter(batches.try_next().await?.map(Ok)).chain(batches);
    Ok(batches.map_ok(|texts| stream::iter(texts).map(Ok)).try_flatten().boxed())
}

/// Returns the plaintext `plaintext_range` of a body that its object's record has as `embedded`.
pub(crate) fn read_embedded_range(
    keys: &ObjectDataKeys,
    body: Body,
    embedded: &str,
    plaintext_range: Range<u64>,
) -> S3Result<PlaintextStream> {
    if plaintext_range.is_empty() {
        return Ok(stream::empty().boxed());
    }
    let reader =
        BodyRangeReader { ciphers: BodyCiphers::new(keys, body.id), body, plaintext_range };
    let frame = BASE64.decode(embedded.as_bytes()).ok();
    let frame = frame.filter(|frame| frame.len() as u64 == reader.offset(1));
    let damaged = || errors::damaged(&layout::body_path(body.id), "the content has another length");
    let text = reader.decrypt(0, frame.ok_or_else(damaged)?)?;
    Ok(stream::iter([Ok(text)]).boxed())
}

/// Returns the bodies that a byte range of their object touches, each with the range within that
/// body.
pub(crate) fn body_ranges(bodies: &[Body], range: &Range<u64>) -> Vec<(Body, Range<u64>)> {
    let (mut touched, mut start) = (Vec::new(), 0);
    for body in bodies {
        let within = |at: u64| at.saturating_sub(start).min(body.bytes);
        let range_in_body = within(range.start)..within(range.end);
        if !range_in_body.is_empty() {
            touched.push((*body, range_in_body));
        }
        start += body.bytes;
    }
    touched
}

/// Reads and decrypts a non-empty range of one body's plaintext.
struct BodyRangeReader {
    /// The ciphers that decrypt this body of an S3 object, one for each layer of encryption.
    ciphers: BodyCiphers,
    /// The id and plaintext size of the stored file that holds an S3 object or one of its parts.
    body: Body,
    /// The requested bytes, counted from the start of this body's plaintext.
    plaintext_range: Range<u64>,
}

impl BodyRangeReader {
    /// Returns the number of encrypted chunks in the whole body, not only in the requested range.
    fn chunk_count(&self) -> u64 {
        self.body.bytes.div_ceil(CHUNK_BYTES_U64)
    }

    /// Returns the offset of a chunk in the stored body. For the chunk after the last, that is the
    /// body's stored size.
    fn offset(&self, chunk: u64) -> u64 {
        let overhead = (self.ciphers.frame_bytes() - BODY_CHUNK_BYTES) as u64;
        (chunk * CHUNK_BYTES_U64).min(self.body.bytes) + chunk * overhead
    }

    /// Allocates a buffer with the stored, encrypted size of one chunk of an S3 object.
    fn new_chunk_buffer(&self, chunk: u64) -> Vec<u8> {
        vec![0; (self.offset(chunk + 1) - self.offset(chunk)) as usize]
    }

    /// Starts reading the chunks that the range touches from the object store, and returns the
    /// stream of their plaintext.
    async fn open(self: Arc<Self>, store: Arc<BackingStore>) -> S3Result<PlaintextBatches> {
        let (first, end) = (
            self.plaintext_range.start / CHUNK_BYTES_U64,
            self.plaintext_range.end.div_ceil(CHUNK_BYTES_U64),
        );
        let (path, bytes) = (layout::body_path(self.body.id), self.offset(self.chunk_count()));
        let got = store.read_body(&path, bytes, self.offset(first)..self.offset(end)).await?;
        Ok(match got.payload {
            GetResultPayload::File(file, _) => self.read_from_file(Arc::new(file), first..end),
            GetResultPayload::Stream(pieces) => {
                let state = (self, StreamReader::new(pieces), first..end);
                stream::try_unfold(state, |(body_reader, mut reader, mut chunks)| async move {
                    let Some(chunk) = chunks.next() else { return Ok(None) };
                    let mut frame = body_reader.new_chunk_buffer(chunk);
                    reader.read_exact(&mut frame).await.map_err(errors::store_failure)?;
                    Ok(Some((
                        vec![body_reader.decrypt(chunk, frame)?],
                        (body_reader, reader, chunks),
                    )))
                })
                .boxed()
            }
        })
    }

    /// Streams the plaintext of these chunks from a local file. Batches are read ahead and
    /// decrypted on blocking threads.
    fn read_from_file(self: Arc<Self>, file: Arc<File>, chunks: Range<u64>) -> PlaintextBatches {
        let end = chunks.end;
        let batch = move |first: u64| {
            let (body_reader, file) = (Arc::clone(&self), Arc::clone(&file));
            let text = move |chunk| {
                let mut frame = body_reader.new_chunk_buffer(chunk);
                file.read_exact_at(&mut frame, body_reader.offset(chunk))
                    .map_err(errors::store_failure)?;
                body_reader.decrypt(chunk, frame)
            };
            spawn_blocking(move || (first..end).take(BATCH_CHUNKS).map(text).collect())
        };
        let done = stream::iter(chunks.step_by(BATCH_CHUNKS)).map(batch).buffered(BATCHES_AHEAD);
        done.map(|joined| joined.map_err(errors::store_failure)?).boxed()
    }

    /// Decrypts a chunk, and returns the part of its plaintext that lies in the requested range.
    fn decrypt(&self, chunk: u64, mut frame: Vec<u8>) -> S3Result<Bytes> {
        let text = self.ciphers.decrypt(chunk, chunk + 1 == self.chunk_count(), &mut frame);
        let text =
            text.map_err(|error| errors::damaged(&layout::body_path(self.body.id), error))?;
        let within = |at: u64| {
            text.start + at.saturating_sub(chunk * CHUNK_BYTES_U64).min(text.len() as u64) as usize
        };
        Ok(Bytes::from(frame)
            .slice(within(self.plaintext_range.start)..within(self.plaintext_range.end)))
    }
}
