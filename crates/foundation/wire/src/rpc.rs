//! Maps each request type of `strongroom.v1` to its gRPC call, for code that treats all calls
//! alike.

use std::sync::Arc;

use prost::Message;
use tonic::{
    Request, Response, Status,
    client::{Grpc, GrpcService},
    codegen::{Body, StdError, http::uri::PathAndQuery},
};

use crate::{
    any_message::{AnyCodec, AnyMessage, DecodeMessageFn, any_message},
    v1,
};

/// The request of a unary call. `build.rs` implements it for each one in the `.proto` files.
pub trait Rpc: Message + AnyMessage + Clone {
    /// The response of the call.
    type Response: Message + AnyMessage + Default;

    /// `/strongroom.v1.Service/Method`.
    const PATH: &'static str;

    /// Decodes a response that arrived inside another message, or returns `None` if it is damaged.
    #[must_use]
    fn decode_response(bytes: &[u8]) -> Option<Self::Response> {
        Self::Response::decode(bytes).ok()
    }
}

/// The response to a change that may have had nothing to do.
pub trait ChangeResponse {
    /// Whether the requested state already existed.
    fn is_unchanged(&self) -> bool;
}

include!(concat!(env!("OUT_DIR"), "/rpcs.rs"));

/// A type-erased unary gRPC call with its request. Clones share the request.
#[derive(Clone)]
pub struct AnyCall {
    /// The gRPC path, `/strongroom.v1.Service/Method`.
    path: &'static str,
    /// The call's type-erased protobuf request.
    request: Arc<dyn AnyMessage>,
    /// The function that decodes the response as the call's concrete type.
    decode_response: DecodeMessageFn,
}

impl AnyCall {
    /// Creates the call that this request's type belongs to.
    pub fn new<R: Rpc>(request: R) -> Self {
        let decode_response = <R::Response as AnyMessage>::decode_from;
        Self { path: R::PATH, request: Arc::new(request), decode_response }
    }

    /// Returns the name of the call's method, such as `CreateAlias`.
    #[must_use]
    pub fn method(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    /// Converts the call to a step of a plan.
    #[must_use]
    pub fn to_plan_step(&self) -> v1::PlanStep {
        let operation = self.method().to_owned();
        v1::PlanStep { operation, request: self.request.to_bytes(), key_from_step: 0 }
    }
}

/// Sends a type-erased unary call, as the generated client of its service would. Use
/// [`downcast`](crate::downcast) to restore the response's type.
pub async fn send_unary<T>(
    transport: T,
    request: Request<AnyCall>,
    response_bytes_max: usize,
) -> Result<Response<Box<dyn AnyMessage>>, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::ResponseBody: Send + 'static,
    <T::ResponseBody as Body>::Error: Into<StdError>,
{
    let path = PathAndQuery::from_static(request.get_ref().path);
    let codec = AnyCodec::new(request.get_ref().decode_response);
    let mut grpc = Grpc::new(transport).max_decoding_message_size(response_bytes_max);
    grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
    grpc.unary(request.map(|call| call.request), path, codec).await
}
