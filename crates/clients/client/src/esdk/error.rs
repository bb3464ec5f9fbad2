//! The error of encrypting or decrypting an AWS Encryption SDK message.

use std::io;

use super::{FRAME_BYTES_MAX, KEYS_MAX};
use crate::envelope::{ContextError, KeyError};

/// Why an AWS Encryption SDK message could not be encrypted or decrypted. Discard any output that
/// was written before the error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// The input does not begin like a message of version 1 or 2.
    #[error("this is not a message of the AWS Encryption SDK")]
    NotMessage,
    /// The algorithm suite is unknown, or belongs to the other message version.
    #[error("the message has suite {suite:#06x}, which this version does not know")]
    UnsupportedSuite {
        /// The suite's id.
        suite: u16,
    },
    /// The message's suite has no key commitment, and the caller did not allow such suites.
    #[error("the message has no key commitment")]
    Uncommitted,
    /// A part of the message violates the format.
    #[error("the message's {part} is malformed")]
    Malformed {
        /// The name of the malformed part.
        part: &'static str,
    },
    /// The stream ends before the message does.
    #[error("the message is cut off")]
    Truncated,
    /// The stream contains more data after the end of the message.
    #[error("there is data after the end of the message")]
    TrailingBytes,
    /// The message has no wrapped data key, or more than [`KEYS_MAX`].
    #[error("a message must have 1 to {KEYS_MAX} wrapped data keys, not {count}")]
    KeyCount {
        /// The number of wrapped data keys.
        count: usize,
    },
    /// The frame length requested for encryption is 0 or exceeds the maximum.
    #[error("a frame must have 1 to {FRAME_BYTES_MAX} bytes")]
    FrameBytes,
    /// A frame, or a body without frames, needs more memory than is allowed or available.
    #[error("the message needs {bytes} bytes of memory at once, which is over the limit")]
    LongFrame {
        /// The length of the frame or body.
        bytes: u64,
    },
    /// The message needs more frames than a 32-bit frame number can count.
    #[error("the message has too many frames: use longer ones")]
    TooManyFrames,
    /// The encryption context is not one that the cluster accepts.
    #[error("the message's encryption context can't be used")]
    Context(#[from] ContextError),
    /// The caller's encryption context has a key with the prefix that the SDK reserves.
    #[error("context keys that begin with aws-crypto- are reserved: choose another name")]
    ReservedContext,
    /// The message's encryption context does not match the expected pairs.
    #[error("the message's encryption context does not contain the expected pairs")]
    UnexpectedContext,
    /// All data keys were wrapped by other keyrings: raw or hierarchical ones, for example.
    #[error("the message has no key of the provider aws-kms: decrypt it with its own keyring")]
    OtherProvider,
    /// None of the message's data keys is wrapped under an expected key.
    #[error("the message is not encrypted under any of the expected keys")]
    UnexpectedKey,
    /// The tag or the key commitment of the header is wrong.
    #[error("the message's header was changed: it does not match its data key")]
    HeaderNotAuthentic,
    /// A frame was modified, or is in the wrong position.
    #[error("frame {frame} of the message is damaged or in the wrong place")]
    NotAuthentic {
        /// The number of the frame, counted from 1.
        frame: u32,
    },
    /// The signature does not match the header and body.
    #[error("the message's signature is wrong")]
    WrongSignature,
    /// The cryptographic library failed to generate the key pair or the signature.
    #[error("can't sign the message")]
    NotSigned,
    /// A data key could not be generated or wrapped.
    #[error("one of the given keys can't create or wrap a data key")]
    NoDataKey(#[source] KeyError),
    /// No data key could be unwrapped; the source is the first refusal, or the failure of the call.
    #[error("can't unwrap the message's data key")]
    NotUnwrapped(#[source] KeyError),
    /// The operating system failed to provide random bytes.
    #[error("can't get random bytes from the operating system")]
    Entropy(#[source] getrandom::Error),
    /// The stream to encrypt or decrypt could not be read.
    #[error("can't read the stream")]
    Read(#[source] io::Error),
    /// The result could not be written.
    #[error("can't write the stream")]
    Write(#[source] io::Error),
}
