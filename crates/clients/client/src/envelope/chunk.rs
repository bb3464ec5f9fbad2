//! The chunks of an envelope: their order, their encoding, and the reasons to refuse them.
//!
//! Does no I/O. [`ChunkNumberer`] and [`ChunkParser`] assign each chunk its position in the
//! message. [`ChunkBuffer`] is the buffer of one chunk, which encrypts or decrypts it in place on
//! any thread.

use std::ops::Range;

use strongroom_base::limits::ENVELOPE_CHUNKS_MAX;
use strongroom_crypto::{ChunkKey, ChunkPosition, TAG_BYTES};
use zeroize::optimization_barrier;

/// Size of the head before each chunk of an envelope, which holds the chunk's length and whether it
/// is the last.
pub(super) const HEAD_BYTES: usize = 4;
/// Bytes that a chunk adds to its plaintext.
const OVERHEAD_BYTES: usize = HEAD_BYTES + TAG_BYTES;
/// The bit in the head of an envelope's chunk that marks it as the last. The other bits are its
/// length.
const LAST_CHUNK_BIT: u32 = 1 << 31;

/// The reason why a chunk of an envelope is invalid. Chunks are numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChunkError {
    /// The chunk was changed, or does not belong at this position.
    #[error("chunk {chunk} of the envelope is damaged or in the wrong place")]
    NotAuthentic {
        /// The chunk's number.
        chunk: u64,
    },
    /// The stream ends before the last chunk does.
    #[error("the envelope is cut off at chunk {chunk}")]
    Truncated {
        /// The number of the chunk that is missing or incomplete.
        chunk: u64,
    },
    /// Data follows the last chunk.
    #[error("there is data after the end of the envelope")]
    TrailingBytes,
    /// A chunk other than the last is shorter than a full one.
    #[error("chunk {chunk} of the envelope is too short: only the last one may be")]
    ShortChunk {
        /// The chunk's number.
        chunk: u64,
    },
    /// A chunk is longer than a full one.
    #[error("chunk {chunk} of the envelope is longer than its header allows")]
    LongChunk {
        /// The chunk's number.
        chunk: u64,
    },
    /// The last chunk is empty, although other chunks precede it.
    #[error("the last chunk of the envelope is empty")]
    EmptyLastChunk,
    /// The envelope would have more than [`ENVELOPE_CHUNKS_MAX`] chunks.
    #[error("an envelope can have at most {ENVELOPE_CHUNKS_MAX} chunks: use longer ones")]
    TooManyChunks,
}

/// Numbers the chunks of a message that is being encrypted.
///
/// Invariant: each number is assigned once, and none after the last chunk.
pub(super) struct ChunkNumberer {
    next_chunk_number: u64,
}

impl ChunkNumberer {
    pub(super) fn new() -> Self {
        Self { next_chunk_number: 0 }
    }

    /// Returns the position for a full chunk that is not the last.
    ///
    /// # Errors
    ///
    /// [`ChunkError::TooManyChunks`] if no other chunk could follow it.
    pub(super) fn next(&mut self) -> Result<ChunkPosition, ChunkError> {
        let number = self.next_chunk_number;
        if number + 1 >= ENVELOPE_CHUNKS_MAX {
            return Err(ChunkError::TooManyChunks);
        }
        self.next_chunk_number += 1;
        Ok(ChunkPosition { number, last: false })
    }

    /// Returns the position for the message's last chunk.
    pub(super) fn last(self) -> ChunkPosition {
        ChunkPosition { number: self.next_chunk_number, last: true }
    }
}

/// Numbers the chunks of a message that is being decrypted, and checks their heads.
pub(super) struct ChunkParser {
    /// The plaintext size of a full chunk, as the envelope's header states it.
    chunk_bytes: usize,
    next_chunk_number: u64,
}

/// A chunk's position and length according to its head, which is not authenticated yet.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ParsedChunk {
    /// The chunk's number in the envelope, and whether it is the last.
    pub(super) position: ChunkPosition,
    /// Length of the chunk's plaintext.
    pub(super) len: usize,
    /// Whether more bytes were read than belong to the chunk.
    pub(super) has_trailing_bytes: bool,
}

impl ChunkParser {
    pub(super) fn new(chunk_bytes: usize) -> Self {
        Self { chunk_bytes, next_chunk_number: 0 }
    }

    /// Parses the head of the next chunk. `frame` is as long as a full chunk, or shorter if the
    /// stream ends in it. Must not be called after the last chunk.
    ///
    /// # Errors
    ///
    /// Reports every [`ChunkError`] except those that only the tag detects.
    pub(super) fn next(&mut self, frame: &[u8]) -> Result<ParsedChunk, ChunkError> {
        let chunk = self.next_chunk_number;
        if chunk >= ENVELOPE_CHUNKS_MAX {
            return Err(ChunkError::TooManyChunks);
        }
        let head = frame.first_chunk().ok_or(ChunkError::Truncated { chunk })?;
        let head = u32::from_be_bytes(*head);
        let (last, len) = (head & LAST_CHUNK_BIT != 0, (head & !LAST_CHUNK_BIT) as usize);
        if len > self.chunk_bytes {
            return Err(ChunkError::LongChunk { chunk });
        }
        if !last && len < self.chunk_bytes {
            return Err(ChunkError::ShortChunk { chunk });
        }
        if last && len == 0 && chunk > 0 {
            return Err(ChunkError::EmptyLastChunk);
        }
        if frame.len() < OVERHEAD_BYTES + len {
            return Err(ChunkError::Truncated { chunk });
        }
        self.next_chunk_number += 1;
        let has_trailing_bytes = frame.len() > OVERHEAD_BYTES + len;
        Ok(ParsedChunk { position: ChunkPosition { number: chunk, last }, len, has_trailing_bytes })
    }
}

/// Encodes the head of a chunk with `len` bytes of plaintext, or returns `None` if `len` is too
/// large.
pub(super) fn encode_head(last: bool, len: usize) -> Option<[u8; HEAD_BYTES]> {
    let length = u32::try_from(len).ok().filter(|length| *length < LAST_CHUNK_BIT)?;
    Some(if last { length | LAST_CHUNK_BIT } else { length }.to_be_bytes())
}

/// Encrypts the plaintext in `frame` in place, and writes the head and tag around it.
pub(super) fn encrypt(key: &ChunkKey, position: ChunkPosition, frame: &mut [u8]) {
    let (head, rest) = frame.split_first_chunk_mut().expect("a frame has room for the head");
    let (text, tag) = rest.split_last_chunk_mut().expect("a frame has room for the tag");
    *head = encode_head(position.last, text.len()).expect("bounded by ENVELOPE_CHUNK_BYTES_MAX");
    *tag = key.encrypt(position, text);
}

/// The buffer for one chunk's head, text and tag. It is wiped on drop.
pub(super) struct ChunkBuffer(Box<[u8]>);

// `Zeroizing` writes one byte at a time, which takes longer than decrypting the chunk.
impl Drop for ChunkBuffer {
    fn drop(&mut self) {
        self.0.fill(0);
        optimization_barrier(&*self.0);
    }
}

impl ChunkBuffer {
    pub(super) fn new(chunk_bytes: usize) -> Self {
        Self(vec![0; chunk_bytes + OVERHEAD_BYTES].into_boxed_slice())
    }

    /// Returns the whole buffer.
    pub(super) fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.0
    }

    /// Returns a range of the buffer.
    pub(super) fn bytes(&self, range: Range<usize>) -> &[u8] {
        &self.0[range]
    }

    /// Returns the part of the buffer that holds a full chunk's text.
    pub(super) fn text_mut(&mut self) -> &mut [u8] {
        let end = self.0.len() - TAG_BYTES;
        &mut self.0[HEAD_BYTES..end]
    }

    /// Encrypts the first `len` bytes of the text, and returns the range of the finished chunk in
    /// the buffer.
    pub(super) fn encrypt(
        &mut self,
        key: &ChunkKey,
        position: ChunkPosition,
        len: usize,
    ) -> Range<usize> {
        encrypt(key, position, &mut self.0[..OVERHEAD_BYTES + len]);
        0..OVERHEAD_BYTES + len
    }

    /// Decrypts the chunk that [`ChunkParser::next`] parsed from this buffer, and returns the range
    /// of its plaintext.
    ///
    /// # Errors
    ///
    /// [`ChunkError::NotAuthentic`], after which the buffer's content is meaningless.
    pub(super) fn decrypt(
        &mut self,
        key: &ChunkKey,
        position: ChunkPosition,
        len: usize,
    ) -> Result<Range<usize>, ChunkError> {
        let (text, rest) = self.0[HEAD_BYTES..].split_at_mut(len);
        let tag = rest.first_chunk().expect("a chunk that arrived whole has its tag");
        key.decrypt(position, text, tag)
            .map_err(|_| ChunkError::NotAuthentic { chunk: position.number })?;
        Ok(HEAD_BYTES..HEAD_BYTES + len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: usize = 1024;

    /// A frame of `bytes` bytes whose head says `last` and `len`.
    fn frame(last: bool, len: usize, bytes: usize) -> Vec<u8> {
        let mut frame = vec![0; bytes];
        let head = u32::try_from(len).unwrap() | if last { LAST_CHUNK_BIT } else { 0 };
        frame[..4].copy_from_slice(&head.to_be_bytes());
        frame
    }

    fn arrive(number: u64, frame: &[u8]) -> Result<ParsedChunk, ChunkError> {
        ChunkParser { chunk_bytes: FULL, next_chunk_number: number }.next(frame)
    }

    #[test]
    fn a_missing_last_chunk_and_a_cut_one_are_truncation() {
        for bytes in [0, 3] {
            assert_eq!(arrive(5, &vec![0; bytes]), Err(ChunkError::Truncated { chunk: 5 }));
        }
        for (last, len) in [(false, FULL), (true, FULL), (true, 1)] {
            let cut = frame(last, len, len + 19);
            assert_eq!(arrive(5, &cut), Err(ChunkError::Truncated { chunk: 5 }));
        }
    }

    #[test]
    fn short_long_and_empty_chunks_are_refused_where_they_may_not_be() {
        let whole = FULL + OVERHEAD_BYTES;
        for len in [0, FULL - 1] {
            assert_eq!(
                arrive(0, &frame(false, len, whole)),
                Err(ChunkError::ShortChunk { chunk: 0 })
            );
        }
        for (last, len) in
            [(false, FULL + 1), (true, FULL + 1), (true, LAST_CHUNK_BIT as usize - 1)]
        {
            let error = ChunkError::LongChunk { chunk: 2 };
            assert_eq!(arrive(2, &frame(last, len, whole)), Err(error));
        }
        assert_eq!(arrive(1, &frame(true, 0, OVERHEAD_BYTES)), Err(ChunkError::EmptyLastChunk));
        let empty = arrive(0, &frame(true, 0, OVERHEAD_BYTES)).unwrap();
        assert_eq!((empty.len, empty.has_trailing_bytes), (0, false));
    }

    #[test]
    fn bytes_beyond_the_last_chunk_are_noticed() {
        let arrival = arrive(3, &frame(true, 10, 10 + OVERHEAD_BYTES + 1)).unwrap();
        assert!(arrival.has_trailing_bytes);
    }

    #[test]
    fn there_are_no_more_chunks_than_the_bound() {
        let mut outgoing = ChunkNumberer { next_chunk_number: ENVELOPE_CHUNKS_MAX - 2 };
        assert!(outgoing.next().is_ok());
        assert_eq!(outgoing.next(), Err(ChunkError::TooManyChunks));
        assert_eq!(outgoing.last(), ChunkPosition { number: ENVELOPE_CHUNKS_MAX - 1, last: true });
        let last = frame(true, 1, 1 + OVERHEAD_BYTES);
        assert!(arrive(ENVELOPE_CHUNKS_MAX - 1, &last).is_ok());
        assert_eq!(arrive(ENVELOPE_CHUNKS_MAX, &last), Err(ChunkError::TooManyChunks));
    }
}
