//! The one form of a handler (ADR 0118), and the macro that connects handlers to their gRPC service.
//!
//! A handler is a method of its service that has the name of its call. It can be in any module:
//!
//! ```text
//! async fn enable_key(
//!     &self,
//!     caller: UnverifiedCaller,
//!     request: v1::EnableKeyRequest,
//! ) -> Result<v1::EnableKeyResponse, HandlerError>
//! ```

use strongroom_model::Refusal;
use strongroom_node::commit::{caller::UnverifiedCaller, errors};
use strongroom_wire::AuditedRequest;
use tonic::{Extensions, Request, Status};

/// The error of a handler. It exists so that `?` converts a [`Refusal`], which the pure crate
/// `model` can't convert to a [`Status`].
#[derive(Debug)]
pub(super) struct HandlerError(Status);

impl From<Status> for HandlerError {
    fn from(status: Status) -> Self {
        Self(status)
    }
}

impl From<Refusal> for HandlerError {
    fn from(refusal: Refusal) -> Self {
        Self(errors::refused(&refusal))
    }
}

impl From<HandlerError> for Status {
    fn from(error: HandlerError) -> Self {
        error.0
    }
}

/// A type that a handler's first parameter can have.
pub(super) trait CallerParameter: Sized {
    /// Splits a request into what it says about its caller, and its message.
    fn split<T: AuditedRequest>(request: Request<T>) -> Result<(Self, T), Status>;
}

impl CallerParameter for UnverifiedCaller {
    fn split<T: AuditedRequest>(request: Request<T>) -> Result<(Self, T), Status> {
        Ok((Self::from_request(&request)?, request.into_inner()))
    }
}

/// For a handler that also reads the extensions of an in-process call.
impl CallerParameter for (UnverifiedCaller, Extensions) {
    fn split<T: AuditedRequest>(request: Request<T>) -> Result<(Self, T), Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let (_, extensions, message) = request.into_parts();
        Ok(((caller, extensions), message))
    }
}

/// Stands in for the caller of a call that needs no login. Such a call works even with a malformed
/// token.
pub(super) struct NoCaller;

impl CallerParameter for NoCaller {
    fn split<T: AuditedRequest>(request: Request<T>) -> Result<(Self, T), Status> {
        Ok((Self, request.into_inner()))
    }
}

/// Implements a generated gRPC service trait. `serve!(KeysService: keys_server::Keys)` needs a
/// handler in `KeysService` for each unary call. Items for streaming calls follow in braces.
///
/// Writing the handlers in the trait with `#[tonic::async_trait]` would work, but it adds lifetime
/// bounds to each method. Under such bounds the compiler does not cache that the node is `Send`,
/// and proves it again for each method, which more than doubles this crate's build time.
macro_rules! serve {
    ($type:ident: $module:ident::$service:ident $({ $($streaming:tt)* })?) => {
        strongroom_wire::with_rpcs!($service, serve, { $type $module $($($streaming)*)? });
    };
    (
        $service:ident { $($name:ident($request:ident) -> $response:ident;)* }
        { $type:ident $module:ident $($streaming:tt)* }
    ) => {
        /// Wrappers without lifetime bounds that box each method's future. The trait is not in
        /// scope here, so a missing method is a compile error.
        mod boxed {
            use strongroom_wire::v1;
            use tonic::{Request, Response, Status};

            use $crate::services::handler::CallerParameter;

            $(
                pub(super) fn $name(
                    service: &super::$type,
                    request: Request<v1::$request>,
                ) -> futures::future::BoxFuture<'_, Result<Response<v1::$response>, Status>> {
                    Box::pin(async move {
                        let (caller, message) = CallerParameter::split(request)?;
                        Ok(Response::new(service.$name(caller, message).await?))
                    })
                }
            )*
        }

        #[tonic::async_trait]
        impl v1::$module::$service for $type {
            $(
                fn $name<'service, 'call>(
                    &'service self,
                    request: tonic::Request<v1::$request>,
                ) -> futures::future::BoxFuture<
                    'call,
                    Result<tonic::Response<v1::$response>, tonic::Status>,
                >
                where
                    'service: 'call,
                    Self: 'call,
                {
                    boxed::$name(self, request)
                }
            )*
            $($streaming)*
        }
    };
}
