//! Type-erased gRPC requests and responses.
//!
//! tonic is generic over the messages of a call, so each crate would compile the whole transport
//! again for each of about two hundred calls. With these types the transport is compiled once, and
//! each message's encoding is compiled only in this crate.

use std::{any::Any, marker::PhantomData, ops::Deref};

use prost::DecodeError;
use tonic::{
    Status,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

use crate::codec::buffer_settings;

/// The type-erased request or response of a unary gRPC call.
pub trait AnyMessage: Any + Send + Sync {
    /// Appends the message's protobuf encoding to `buffer`.
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>);

    /// Returns the message's protobuf encoding.
    fn to_bytes(&self) -> Vec<u8>;

    /// Decodes all of `buffer`.
    fn decode_from(buffer: &mut DecodeBuf<'_>) -> Result<Box<dyn AnyMessage>, DecodeError>
    where
        Self: Sized;
}

/// A pointer to the [`AnyMessage::decode_from`] function of one message type.
pub type DecodeMessageFn = fn(&mut DecodeBuf<'_>) -> Result<Box<dyn AnyMessage>, DecodeError>;

/// Converts a type-erased message back to its concrete type.
///
/// # Panics
///
/// If the message was decoded as another type.
#[must_use]
pub fn downcast<M: AnyMessage>(message: Box<dyn AnyMessage>) -> M {
    let message: Box<dyn Any> = message;
    *message.downcast().expect("a message is decoded as the type that its call has")
}

/// Implements `AnyMessage` for one message type. A blanket implementation would be compiled again
/// in each crate that uses it.
macro_rules! any_message {
    ($message:ty) => {
        impl AnyMessage for $message {
            fn encode_into(&self, buffer: &mut tonic::codec::EncodeBuf<'_>) {
                self.encode_raw(buffer);
            }

            fn to_bytes(&self) -> Vec<u8> {
                self.encode_to_vec()
            }

            fn decode_from(
                buffer: &mut tonic::codec::DecodeBuf<'_>,
            ) -> Result<Box<dyn AnyMessage>, prost::DecodeError> {
                Ok(Box::new(Self::decode(buffer)?))
            }
        }
    };
}
pub(crate) use any_message;

/// A tonic codec for type-erased messages. Encodes the message behind a pointer `P`, and decodes
/// with the function that it was created with.
pub(crate) struct AnyCodec<P> {
    /// The function that decodes incoming gRPC messages as the call's concrete type.
    decode: DecodeMessageFn,
    /// Marks `P` as the pointer type of the gRPC messages that this codec encodes.
    encodes: PhantomData<fn(P)>,
}

impl<P> AnyCodec<P> {
    pub(crate) fn new(decode: DecodeMessageFn) -> Self {
        Self { decode, encodes: PhantomData }
    }
}

impl<P: Deref<Target = dyn AnyMessage> + Send + 'static> Codec for AnyCodec<P> {
    type Encode = P;
    type Decode = Box<dyn AnyMessage>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::new(self.decode)
    }

    fn decoder(&mut self) -> Self {
        Self::new(self.decode)
    }
}

impl<P: Deref<Target = dyn AnyMessage>> Encoder for AnyCodec<P> {
    type Item = P;
    type Error = Status;

    fn encode(&mut self, message: P, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode_into(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

impl<P> Decoder for AnyCodec<P> {
    type Item = Box<dyn AnyMessage>;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Self::Item>, Status> {
        // tonic's own codec returns the same status.
        (self.decode)(buffer).map(Some).map_err(|error| Status::internal(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}
