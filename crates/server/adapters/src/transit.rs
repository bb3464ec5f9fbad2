//! The adapter for clients of Vault's transit API. It translates each request into gRPC calls with
//! the caller's own token, so the usual policies, audit events and revocations apply.

mod batch;
mod crypto;
mod keys;

use std::sync::Arc;

use http::{Request, Response, header::AUTHORIZATION, request::Parts};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use strongroom_api::{calls::Calls, routes::PublicRoutes};
use strongroom_node::{
    commit::{
        caller::{CallInfo, CallProtocol},
        errors,
    },
    core::NodeCore,
};
use strongroom_operations::Reason;
use strongroom_server_common::{
    aws::SignedRequestLine,
    statuses,
    transit::{OpenEarlierKeys, TRANSIT_PATH_PREFIX, completed_response},
};
use strongroom_transit::{
    CryptoRequest, KeySettings, TransitError, TransitOperation, alias_for_name, envelope,
};
use strongroom_wire::v1;
use tonic::{Status, body::Body};

use crate::layer::{AdapterLayer, respond};

/// Headers that ask for a feature of Vault which the cluster does not have.
const UNSUPPORTED_HEADERS: [&str; 2] = ["X-Vault-Namespace", "X-Vault-Wrap-TTL"];

/// Creates the layer with which a node also accepts requests to the transit API.
#[must_use]
pub fn layer(core: Arc<NodeCore>, routes: PublicRoutes) -> AdapterLayer {
    AdapterLayer::new(core, routes, TRANSIT_PATH_PREFIX, |core, calls, request| {
        respond(handle_request(core, calls, request))
    })
}

async fn handle_request(
    core: Arc<NodeCore>,
    calls: Calls,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let (parts, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    if !core.config.transit.enabled {
        let message = "the transit API is off: set transit.enabled on every node";
        return Err(errors::precondition(Reason::Unsupported, message));
    }
    // Only the edge creates these paths, and it attaches the original request.
    let found = parts.extensions.get::<SignedRequestLine>().and_then(|line| {
        let query = line.uri.query().unwrap_or_default();
        TransitOperation::from_request_line(line.method.as_str(), line.uri.path(), query)
    });
    let (operation, name) = found.ok_or_else(|| errors::unimplemented(""))?.map_err(invalid)?;
    let is_set = |name: &&str| parts.headers.get(*name).is_some_and(|it| !it.is_empty());
    if let Some(name) = UNSUPPORTED_HEADERS.into_iter().find(is_set) {
        return Err(invalid(TransitError::invalid(format!("{name} is not supported"))));
    }
    let call = TransitCall { core: &core, calls: &calls, parts: &parts, operation };
    call.handle(name, &body).await
}

/// One request to the transit API, on whose behalf the adapter calls the node's services.
struct TransitCall<'a> {
    core: &'a NodeCore,
    calls: &'a Calls,
    /// The request's headers and extensions.
    parts: &'a Parts,
    operation: TransitOperation,
}

impl TransitCall<'_> {
    async fn handle(&self, name: &str, body: &[u8]) -> Result<Response<Body>, Status> {
        use TransitOperation as Operation;

        let alias = || alias_for_name(name).map_err(invalid);
        let settings = || KeySettings::parse(self.operation, name, body).map_err(invalid);
        match self.operation {
            Operation::Encrypt
            | Operation::Decrypt
            | Operation::Rewrap
            | Operation::DataKey
            | Operation::WrappedDataKey => {
                let request = CryptoRequest::parse(self.operation, name, body).map_err(invalid)?;
                return self.use_key(&alias()?, request).await;
            }
            Operation::ReadKey => return self.read_key(name, &alias()?).await,
            Operation::ListKeys => return self.list_keys().await,
            Operation::LookUpToken => return self.look_up_token().await,
            Operation::RenewToken => {
                self.who_am_i().await?;
                let message = "lease is not renewable: a token keeps the expiry that it was given";
                return Err(errors::precondition(Reason::Unsupported, message));
            }
            Operation::Health(query) => {
                // The edge reports a sealed node, so that a front first tries the others.
                self.core
                    .lifecycle
                    .serving_cluster()
                    .map_err(|phase| errors::sealed(phase.name()))?;
                if let Some(reason) = strongroom_diagnosis::readiness::why_not_ready(self.core) {
                    return Err(errors::unavailable(Reason::NoQuorum, reason));
                }
                let (status, body) = query.answer(true, false);
                return Ok(completed_response(status, body.as_ref()));
            }
            // Every node serves every request, so a client has no leader to look for.
            Operation::Leader => {
                let body = json!({ "ha_enabled": false, "is_self": false, "leader_address": "" });
                return Ok(completed_response(200, Some(&body)));
            }
            Operation::CreateKey => self.create_key(name, &alias()?, &settings()?).await?,
            Operation::ConfigureKey => self.configure_key(&alias()?, &settings()?).await?,
            Operation::RotateKey => self.rotate_key(&settings().and_then(|_| alias())?).await?,
            Operation::DeleteKey => self.delete_key(&settings().and_then(|_| alias())?).await?,
        }
        // Ceph 19 takes any body in the response to a change of a key for an error.
        Ok(completed_response(204, None))
    }

    /// Calls a method, such as `Keys/DescribeKey`, as the request's caller.
    async fn call<Reply: prost::Message + Default>(
        &self,
        method: &str,
        message: impl prost::Message,
    ) -> Result<Reply, Status> {
        let path = format!("/strongroom.v1.{method}");
        let mut request = Calls::request(self.parts, &path, &message.encode_to_vec());
        if let Some(token) = self.parts.headers.get(AUTHORIZATION) {
            request.headers_mut().insert(AUTHORIZATION, token.clone());
        }
        request.extensions_mut().insert(CallProtocol("transit"));
        // In Vault a name never loses its ciphertexts.
        request.extensions_mut().insert(OpenEarlierKeys);
        Reply::decode(self.calls.unary(request).await?).map_err(|error| errors::internal(&error))
    }

    /// Builds a response with `data` in Vault's envelope.
    fn response(&self, status: u16, data: Value, warnings: &[String]) -> Response<Body> {
        let id = self.parts.extensions.get::<CallInfo>().map(|info| info.request_id.to_string());
        completed_response(status, Some(&envelope(&id.unwrap_or_default(), data, warnings)))
    }

    async fn who_am_i(&self) -> Result<v1::WhoAmIResponse, Status> {
        self.call("Access/WhoAmI", v1::WhoAmIRequest {}).await
    }

    async fn look_up_token(&self) -> Result<Response<Body>, Status> {
        let caller = self.who_am_i().await?;
        let expiry = jiff::Timestamp::from_millisecond(caller.expires_ms.cast_signed()).ok();
        let data = json!({
            "accessor": caller.token_id,
            "display_name": caller.principal_name,
            "entity_id": caller.principal_id,
            "expire_time": expiry.filter(|_| caller.expires_ms != 0).map(|it| it.to_string()),
            "ttl": caller.expires_ms.saturating_sub(self.core.clock.now().0).div_ceil(1000),
            "renewable": false,
            "policies": [],
            "type": "service",
        });
        Ok(self.response(200, data, &[]))
    }
}

/// Converts the refusal of a request's form to a gRPC status, which the edge converts back.
#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn invalid(error: TransitError) -> Status {
    errors::invalid_message(Reason::InvalidArgument, &error.message)
}

/// Builds the refusal of a field that asks to encrypt with another version than the latest.
fn not_latest_version(field: &'static str, latest: u32) -> Status {
    let problem = format!("must be 0 or {latest}: only the latest version encrypts");
    statuses::invalid_argument(field, &problem)
}
