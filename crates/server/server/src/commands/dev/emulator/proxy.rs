//! The emulator's proxy: determines the service and region of a request, and forwards it.

use std::sync::Arc;

use axum::{
    Json,
    body::{Body, HttpBody as _, to_bytes},
    extract::{Request, State},
    response::{IntoResponse as _, Response},
};
use futures::{SinkExt as _, StreamExt as _};
use http::{
    Method, StatusCode,
    header::{CONTENT_LENGTH, HOST},
    request::Parts,
};
use serde_json::json;
use strongroom_aws::AwsKmsOperation;
use tokio::sync::{RwLock, mpsc, oneshot};

use super::{
    S3_DOMAIN, browsers, forms,
    responses::{AwsErrorFormat, edit_response, remove_members_containing},
    signing::{ClaimedCredential, form_parameter, header_text, query_string},
    upstream::RegionUpstream,
};

use crate::commands::dev::home::OWN_PREFIX;

/// The URL path to which a test posts to reset the emulator to its seeded state.
pub(super) const RESET_PATH: &str = "/_strongroom/reset";
/// The path to which moto's decorators post in its server mode. They ignore a refusal.
const MOTO_RESET_PATH: &str = "/moto-api/reset";
/// Maximum size of a buffered request body. This is more than a node accepts for KMS, STS or IAM.
const BODY_BYTES_MAX: usize = 4 << 20;

/// The shared state of the emulator's HTTP proxy, which forwards AWS requests to each region's
/// node.
pub(super) struct EmulatorProxy {
    /// The running regions. Empty after a failed reset.
    pub(super) regions: RwLock<Arc<[RegionUpstream]>>,
    /// The host names from `--host`, which the proxy accepts in addition to local ones.
    pub(super) allowed_hosts: Vec<String>,
    /// Requests a reset from the emulator's main loop, with a channel for the outcome.
    pub(super) reset_tx: mpsc::Sender<oneshot::Sender<anyhow::Result<()>>>,
}

/// Determines which AWS service a request is for, and forwards it to a node or the S3 gateway.
/// Refuses requests from web pages.
pub(super) async fn handle_emulator_request(
    State(proxy): State<Arc<EmulatorProxy>>,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    let claim = ClaimedCredential::from_request(&parts);
    let service = claim.as_ref().map_or_else(|| guess_service(&parts), |it| &it.service);
    let error_format = match service {
        "s3" => AwsErrorFormat::S3,
        _ if is_query_protocol(&parts) => AwsErrorFormat::Query,
        _ => AwsErrorFormat::Json,
    };
    if let Some(why) = browsers::refusal_reason(&parts, &proxy.allowed_hosts) {
        return error_format.error_response(StatusCode::FORBIDDEN, "AccessDenied", &why);
    }
    let regions = Arc::clone(&*proxy.regions.read().await);
    // No bucket name begins with an underscore.
    let path = parts.uri.path();
    let is_control = (path.starts_with("/_") || path == MOTO_RESET_PATH) && claim.is_none();
    let response = match service {
        _ if regions.is_empty() && !(parts.uri.path().ends_with("/reset") && is_control) => {
            Err(anyhow::anyhow!("The last reset failed. Correct the seed, and reset again."))
        }
        _ if is_control => proxy.handle_control_request(&parts).await,
        "s3" => forward_s3(&regions[0], claim.as_ref(), parts, body).await,
        "kms" | "iam" | "sts" => match to_bytes(body, BODY_BYTES_MAX).await {
            Ok(body) if service == "kms" => {
                forward_kms(&regions, claim.as_ref(), parts, body).await
            }
            Ok(body) if service == "iam" => {
                forward_iam(&regions[0], claim.as_ref(), parts, body).await
            }
            Ok(body) => forward_to_node(&regions[0], claim.as_ref(), parts, body).await,
            Err(_) => Ok(error_format.error_response(
                StatusCode::BAD_REQUEST,
                "ValidationException",
                "The body is too long or incomplete.",
            )),
        },
        other => {
            let message =
                format!("The emulator has KMS, STS, IAM and S3. Give {other} another endpoint.");
            Ok(error_format.error_response(StatusCode::NOT_IMPLEMENTED, "NotImplemented", &message))
        }
    };
    response.unwrap_or_else(|error| {
        error_format.error_response(
            StatusCode::BAD_GATEWAY,
            "InternalFailure",
            &format!("{error:#}"),
        )
    })
}

/// Whether a request uses AWS's form-encoded query protocol, as IAM and STS do.
fn is_query_protocol(parts: &Parts) -> bool {
    header_text(parts, "content-type").is_some_and(|it| it.contains("x-www-form-urlencoded"))
        || form_parameter(query_string(parts).as_bytes(), "Action").is_some()
}

/// Infers the AWS service of an unsigned request to the emulator from its headers and query.
fn guess_service(parts: &Parts) -> &'static str {
    if parts.headers.contains_key("x-amz-target") {
        "kms"
    } else if is_query_protocol(parts) {
        "sts"
    } else {
        "s3"
    }
}

impl EmulatorProxy {
    /// Handles the health and reset endpoints. The paths of LocalStack and moto are accepted
    /// too, for scripts that wait for them or reset them.
    async fn handle_control_request(&self, parts: &Parts) -> anyhow::Result<Response> {
        Ok(match (&parts.method, parts.uri.path()) {
            (&Method::GET | &Method::HEAD, "/_strongroom/health" | "/_localstack/health") => {
                let services = json!({ "iam": "running", "kms": "running", "s3": "running", "sts": "running" });
                Json(json!({ "services": services })).into_response()
            }
            (&Method::POST, RESET_PATH | MOTO_RESET_PATH | "/_localstack/state/reset") => {
                let (respond, response) = oneshot::channel();
                self.reset_tx.send(respond).await?;
                response.await??;
                Json(json!({ "reset": true })).into_response()
            }
            _ => {
                let message =
                    format!("The emulator has GET /_strongroom/health and POST {RESET_PATH}.");
                AwsErrorFormat::Json.error_response(StatusCode::NOT_FOUND, "NotFound", &message)
            }
        })
    }
}

/// Forwards a KMS request to the emulated region that its signature names, first creating any
/// service-managed key that it uses.
async fn forward_kms(
    regions: &[RegionUpstream],
    claim: Option<&ClaimedCredential>,
    parts: Parts,
    body: bytes::Bytes,
) -> anyhow::Result<Response> {
    let first = &regions[0];
    let Some(ClaimedCredential { access_key_id, region, .. }) = claim else {
        return forward_to_node(first, None, parts, body).await;
    };
    let Some(upstream) = regions.iter().find(|it| it.region == *region) else {
        let message = format!(
            "The emulator does not have the region {region}. Use {}, or start the emulator with \
             AWS_REGION={region} or STRONGROOM_DEV_REGIONS={region}.",
            first.region
        );
        return Ok(AwsErrorFormat::Json.error_response(
            StatusCode::BAD_REQUEST,
            "InvalidSignatureException",
            &message,
        ));
    };
    let operation =
        AwsKmsOperation::from_target(header_text(&parts, "x-amz-target").unwrap_or_default());
    if let Ok(Ok(mut request)) = operation.as_ref().map(|it| it.parse_request(&body)) {
        for service in request.rename_aws_aliases() {
            if let Err(error) = upstream.ensure_service_key(service).await {
                let message = format!("The service-managed key can't be created: {error:#}");
                return Ok(AwsErrorFormat::Json.error_response(
                    StatusCode::BAD_REQUEST,
                    "NotFoundException",
                    &message,
                ));
            }
        }
    }
    let response = forward_to_node(upstream, claim, parts, body).await?;
    if upstream.region != first.region
        && first.is_issued(access_key_id)
        && response.status().is_client_error()
    {
        let hint =
            format!("is invalid. The emulator's users and roles exist only in {}.", first.region);
        edit_response(response, |_, json| {
            json.replace("request is invalid.", &format!("request {hint}"))
        })
        .await
    } else if operation.is_ok_and(|it| it.name() == "ListAliases") {
        edit_response(response, |_, json| json.replace("alias/strongroom/", "alias/aws/")).await
    } else {
        Ok(response)
    }
}

/// Forwards a request from the emulator's proxy to a node, re-signing it if it names credentials
/// that no emulator issued.
async fn forward_to_node(
    upstream: &RegionUpstream,
    claim: Option<&ClaimedCredential>,
    mut parts: Parts,
    body: bytes::Bytes,
) -> anyhow::Result<Response> {
    if let Some(claim) = claim.filter(|it| !upstream.is_issued(&it.access_key_id)) {
        claim.sign_as(upstream.signer(), &mut parts, &body)?;
    }
    upstream.send_to_node(parts, body.into()).await
}

/// Forwards an IAM request, but hides and protects the emulator's own users, policies and access
/// key. Tests count users and access keys, and delete all of them when they finish.
async fn forward_iam(
    upstream: &RegionUpstream,
    claim: Option<&ClaimedCredential>,
    parts: Parts,
    body: bytes::Bytes,
) -> anyhow::Result<Response> {
    let [action, user, key] = ["Action", "UserName", "AccessKeyId"]
        .map(|name| form_parameter(&body, name).unwrap_or_default().into_owned());
    let is_own = key == upstream.signer().id
        || ["aws", "s3-gateway"].iter().any(|name| user == upstream.home.own_name(name));
    if is_own && !["Get", "List", "CreateAccessKey"].iter().any(|start| action.starts_with(start)) {
        let message = "The emulator needs this user as it is. Create another one for the test.";
        return Ok(AwsErrorFormat::Query.error_response(
            StatusCode::FORBIDDEN,
            "AccessDenied",
            message,
        ));
    }
    let response = forward_to_node(upstream, claim, parts, body).await?;
    match action.as_str() {
        "ListUsers" | "ListPolicies" => {
            edit_response(response, |_, xml| {
                remove_members_containing(&format!("Name>{OWN_PREFIX}"), xml)
            })
            .await
        }
        "ListAccessKeys" => {
            edit_response(response, |_, xml| remove_members_containing(upstream.signer().id, xml))
                .await
        }
        _ => Ok(response),
    }
}

/// Forwards an S3 request from the emulator's proxy to the gateway, re-signing it if no emulator
/// issued its credentials.
async fn forward_s3(
    upstream: &RegionUpstream,
    claim: Option<&ClaimedCredential>,
    mut parts: Parts,
    body: Body,
) -> anyhow::Result<Response> {
    let refuse = |code, message: &str| {
        Ok(AwsErrorFormat::S3.error_response(StatusCode::BAD_REQUEST, code, message))
    };
    let has_no_body = body.is_end_stream();
    let mut body = always_drained(body);
    let is_issued = claim.is_some_and(|it| upstream.is_issued(&it.access_key_id));
    let host = browsers::host(&parts);
    if let Some(bucket) = bucket_from_host(&host).filter(|_| !host.ends_with(S3_DOMAIN)) {
        // The gateway knows only one domain, and the host can't be rewritten without invalidating
        // the caller's own signature.
        if is_issued {
            return refuse("InvalidRequest", "With these credentials, use path-style addressing.");
        }
        parts.headers.insert(HOST, format!("{bucket}.{S3_DOMAIN}").parse()?);
    }
    let boundary =
        header_text(&parts, "content-type").and_then(|it| multer::parse_boundary(it).ok());
    match (claim, boundary) {
        (Some(claim), _) if !is_issued => claim.sign_as(upstream.signer(), &mut parts, &[])?,
        (None, Some(boundary)) if parts.method == Method::POST => {
            parts.headers.remove(CONTENT_LENGTH);
            body = match forms::re_sign_form(body, &boundary, upstream).await {
                Ok(body) => body,
                Err(error) => {
                    return refuse(
                        "MalformedPOSTRequest",
                        &format!("The form can't be read: {error}."),
                    );
                }
            };
        }
        _ => {}
    }
    let response = upstream.send_to_gateway(parts, body).await?;
    if response.status() == StatusCode::BAD_REQUEST {
        let (code, region) = ("KMS.NotFoundException</Code><Message>", &upstream.region);
        return edit_response(response, |_, xml| {
            xml.replace(code, &format!("{code}S3 uses the keys of {region}: "))
        })
        .await;
    }
    if response.status() != StatusCode::CONFLICT
        || !has_no_body
        || claim.is_none_or(|it| it.region != "us-east-1")
    {
        return Ok(response);
    }
    // In us-east-1, Amazon S3 lets an owner create an existing bucket again, and test fixtures rely
    // on that.
    edit_response(response, |status, xml| {
        if !xml.contains("<Code>BucketAlreadyOwnedByYou<") {
            return xml.to_owned();
        }
        *status = StatusCode::OK;
        String::new()
    })
    .await
}

/// Returns the bucket name that an SDK has put in front of the endpoint's host name, if any.
fn bucket_from_host(host: &str) -> Option<&str> {
    let host = host.strip_suffix(".localstack.cloud").unwrap_or(host).strip_suffix(".localhost")?;
    let bucket = host.rsplit_once(".s3.").map_or(host.trim_end_matches(".s3"), |it| it.0);
    Some(bucket).filter(|it| *it != "s3" && !it.starts_with("s3."))
}

/// Wraps a request body so that it is read to its end even if the gateway refuses it early.
/// Otherwise a client that reads only after it has sent everything would never see the refusal.
fn always_drained(body: Body) -> Body {
    if body.is_end_stream() {
        return body;
    }
    let (mut sender, receiver) = futures::channel::mpsc::channel(1);
    tokio::spawn(async move {
        let mut pieces = body.into_data_stream();
        while let Some(piece) = pieces.next().await {
            let is_broken = piece.is_err();
            let _refused = sender.send(piece).await;
            if is_broken {
                break;
            }
        }
    });
    Body::from_stream(receiver)
}
