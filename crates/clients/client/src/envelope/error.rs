//! The errors of encrypting or decrypting an envelope.

use std::io;

use super::{chunk::ChunkError, header::HeaderError, keys::KeyError};

/// The reason why a stream could not be encrypted or decrypted.
///
/// Any output written before the error is the beginning of an envelope, or of the plaintext. It is
/// authentic, but incomplete.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnvelopeError {
    /// The header is invalid, or can't be created from the given settings.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// A chunk is not the one expected at its position.
    #[error(transparent)]
    Chunk(#[from] ChunkError),
    /// The header was changed, or combined with the wrapped keys of another envelope.
    #[error("the envelope's header was changed: it does not match its data key")]
    NotCommitted,
    /// The encryption context lacks a pair that was expected.
    #[error("the envelope's encryption context does not contain the expected pairs")]
    UnexpectedContext,
    /// The data key is not wrapped under any of the expected keys.
    #[error("the envelope is not encrypted under any of the expected keys")]
    UnexpectedKey,
    /// A data key could not be generated or wrapped.
    #[error("one of the given keys can't create or wrap a data key")]
    NoDataKey(#[source] KeyError),
    /// No wrapped data key could be unwrapped. The source is the first refusal, or the failure of
    /// the call.
    #[error("can't unwrap the envelope's data key")]
    NotUnwrapped(#[source] KeyError),
    /// The operating system supplied no random bytes.
    #[error("can't get random bytes from the operating system")]
    Entropy(#[source] getrandom::Error),
    /// The stream to encrypt or decrypt could not be read.
    #[error("can't read the stream")]
    Read(#[source] io::Error),
    /// The result could not be written.
    #[error("can't write the stream")]
    Write(#[source] io::Error),
}
