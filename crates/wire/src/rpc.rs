//! Calls of `strongroom.v1` by the type of their request, for code that treats all calls alike.

use prost::Message;
use tonic::{
    Request, Response, Status,
    client::{Grpc, GrpcService},
    codegen::{Body, StdError, http::uri::PathAndQuery},
};

use crate::{codec::SmallBuffers, v1};

/// The request of a unary call. `build.rs` implements it for each one in the `.proto` files.
pub trait Rpc: Message + Clone + 'static {
    /// The response of the call.
    type Response: Message + Default + 'static;

    /// `/strongroom.v1.Service/Method`.
    const PATH: &'static str;
}

include!(concat!(env!("OUT_DIR"), "/rpcs.rs"));

/// Makes a call as the generated client of its service would.
///
/// # Errors
///
/// The status of the call.
pub async fn unary<R: Rpc, T>(
    transport: T,
    request: Request<R>,
    response_bytes_max: usize,
) -> Result<Response<R::Response>, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::ResponseBody: Send + 'static,
    <T::ResponseBody as Body>::Error: Into<StdError>,
{
    let mut grpc = Grpc::new(transport).max_decoding_message_size(response_bytes_max);
    grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
    grpc.unary(request, PathAndQuery::from_static(R::PATH), SmallBuffers::default()).await
}
