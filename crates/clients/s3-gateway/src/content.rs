//! Encrypts and decrypts *bodies*, the stored content of objects and parts. A body is the chunks of
//! an envelope whose header is in the object's record.
//!
//! Each body is a separate message, so its keys are derived from the data key and the body's id. A
//! chunk has 128 KiB of plaintext, and the last one has the rest. With two layers of encryption,
//! each chunk of the inner layer is the plaintext of a chunk of the outer one. Without encryption,
//! a body is its plaintext.
//!
//! A body is a file, unless it is small enough to be embedded in the record of its object.

mod read;
#[cfg(test)]
mod tests;
mod write;

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures::stream::BoxStream;
use s3s::S3Result;
use strongroom_client::envelope::{ChunkCipher, ChunkError, EnvelopeDataKey};

pub(crate) use self::{
    read::{body_ranges, read_embedded_range, read_plaintext_range},
    write::{entity_too_large, write_new_body},
};
use crate::records::{Body, Id};

/// The plaintext size of a full chunk. Stored bodies depend on it, so it can't change.
const BODY_CHUNK_BYTES: usize = 128 * 1024;

/// The data keys of an object, one for each layer of encryption, innermost first.
pub(crate) type ObjectDataKeys = Vec<Arc<EnvelopeDataKey>>;
/// A stream of an object's plaintext. It is complete only if it ends without an error.
pub(crate) type PlaintextStream = BoxStream<'static, S3Result<Bytes>>;

/// Returns the size that `body` has in the object store with this many `layers` of encryption.
pub(crate) fn stored_bytes(body: Body, layers: usize) -> u64 {
    let overhead = layers * (ChunkCipher::HEAD_BYTES + ChunkCipher::TAG_BYTES);
    body.bytes + body.bytes.div_ceil(BODY_CHUNK_BYTES as u64).max(1) * overhead as u64
}

/// The ciphers of one body, one for each layer of encryption, outermost first.
struct BodyCiphers(Vec<ChunkCipher>);

impl BodyCiphers {
    /// Derives the ciphers of the body with this id. The caller must have checked `keys` against
    /// their commitments.
    fn new(keys: &ObjectDataKeys, body: Id) -> Self {
        Self(keys.iter().rev().map(|key| ChunkCipher::dangerous_new(key, &body.0)).collect())
    }

    /// Returns the size of the heads that all layers of encryption together put before a chunk of
    /// an S3 object.
    fn heads_bytes(&self) -> usize {
        self.0.len() * ChunkCipher::HEAD_BYTES
    }

    /// Returns the size of the authentication tags that all layers of encryption together append to
    /// a chunk of an S3 object.
    fn tags_bytes(&self) -> usize {
        self.0.len() * ChunkCipher::TAG_BYTES
    }

    /// Returns the stored size of a full chunk.
    fn frame_bytes(&self) -> usize {
        self.heads_bytes() + BODY_CHUNK_BYTES + self.tags_bytes()
    }

    /// Returns the range that remains of a frame of `len` bytes without its `depth` outer layers.
    fn inner_range(depth: usize, len: usize) -> Range<usize> {
        depth * ChunkCipher::HEAD_BYTES..len - depth * ChunkCipher::TAG_BYTES
    }

    /// Encrypts one chunk of an S3 object in place, with each layer's key from the innermost
    /// outwards.
    fn encrypt(&self, number: u64, last: bool, frame: &mut [u8]) {
        let len = frame.len();
        for (depth, cipher) in self.0.iter().enumerate().rev() {
            cipher.encrypt(number, last, &mut frame[Self::inner_range(depth, len)]);
        }
    }

    /// Decrypts a frame in place, and returns the range of its plaintext.
    fn decrypt(
        &self,
        number: u64,
        last: bool,
        frame: &mut [u8],
    ) -> Result<Range<usize>, ChunkError> {
        let len = frame.len();
        for (depth, cipher) in self.0.iter().enumerate() {
            cipher.decrypt(number, last, &mut frame[Self::inner_range(depth, len)])?;
        }
        Ok(Self::inner_range(self.0.len(), len))
    }
}
