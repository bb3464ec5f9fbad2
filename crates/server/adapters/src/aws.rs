//! The adapter for AWS clients: verifies their request signatures, and translates their requests
//! into gRPC calls.
//!
//! Its [`layer`] sits between the limits on calls and the services. A request is processed in this
//! order: the hash of the body, the signature's format and time, its access key, and only then the
//! body itself. The result is an ordinary call, whose credentials are verified again when it is
//! decided.

mod iam;
mod kms;
mod sts;
mod xks;

use std::sync::{Arc, LazyLock, OnceLock, Weak};

use bytes::Bytes;
use http::{HeaderValue, Request, Response, header::CONTENT_TYPE};
use http_body_util::{BodyExt as _, Full};
use strongroom_api::{calls::Calls, routes::PublicRoutes};
use strongroom_aws::{
    AwsError, MessageTranslator, SignatureError, SignatureScope, UnverifiedSignature, XKS_SERVICE,
};
use strongroom_crypto::{AccessKeyId, AccessKeySecret};
use strongroom_model::{AccessKeyProof, AuthenticationFailure};
use strongroom_node::{
    commit::{
        attempt::precheck_credentials,
        caller::{CallInfo, RequestCredentials, UnverifiedCaller},
        errors,
    },
    core::NodeCore,
    secrets::signing_keys::{SigningKey, SigningKeyCache},
};
use strongroom_secmem::SecretBytes;
use strongroom_server_common::aws::{self, IAM_PATH, STS_PATH, SignedRequestLine, XKS_PATH_PREFIX};
use strongroom_wire::FILE_DESCRIPTOR_SET;
use tonic::{Status, body::Body};

use crate::layer::{AdapterLayer, respond};

/// The prefix of the internal paths that mark requests from AWS clients.
const AWS_PATH_PREFIX: &str = "/aws.";

static MESSAGES: LazyLock<MessageTranslator> =
    LazyLock::new(|| MessageTranslator::new(FILE_DESCRIPTOR_SET));

/// An AWS request's parsed signature, which can be verified once the access key's secret is known.
struct AwsRequestSignature {
    access_key_id: AccessKeyId,
    /// The decoded session token, if the request was signed with temporary credentials.
    session_token: Option<Vec<u8>>,
    signature: UnverifiedSignature,
    /// The node's cache of signing keys, which is gone once the node is sealed.
    signing_keys: Weak<SigningKeyCache>,
    /// The key that the signature has been verified with. Each decision verifies again, and
    /// comparing secrets is cheaper than an HMAC.
    verified_with: OnceLock<Arc<SigningKey>>,
}

impl AccessKeyProof for AwsRequestSignature {
    fn id(&self) -> AccessKeyId {
        self.access_key_id
    }

    fn session(&self) -> Option<&[u8]> {
        self.session_token.as_deref()
    }

    fn matches_secret(&self, secret: &AccessKeySecret) -> bool {
        if let Some(key) = self.verified_with.get() {
            return key.is_derived_from(secret);
        }
        let Some(cache) = self.signing_keys.upgrade() else {
            return self.signature.is_signed_by(secret.expose());
        };
        let key = cache.verify(
            (self.access_key_id, secret),
            self.signature.scope(),
            || SecretBytes::copy_from(&self.signature.signing_key(secret.expose())),
            |key| self.signature.is_signed_with(key),
        );
        key.map(|key| self.verified_with.get_or_init(|| key)).is_some()
    }
}

/// Creates the layer with which a node also accepts requests from AWS clients.
#[must_use]
pub fn layer(core: Arc<NodeCore>, routes: PublicRoutes) -> AdapterLayer {
    AdapterLayer::new(core, routes, AWS_PATH_PREFIX, |core, calls, request| {
        respond(AwsRequest::handle(core, calls, request))
    })
}

/// A request from an AWS client whose body has been received completely.
struct AwsRequest {
    core: Arc<NodeCore>,
    /// The in-process channel on which the translated request reaches the node's gRPC services.
    calls: Calls,
    /// The HTTP headers and extensions, with the internal path that selects the AWS API.
    parts: http::request::Parts,
    body: Bytes,
    /// The method, host and URI as the client sent and signed them, before the edge rewrote the
    /// path.
    signed_request_line: SignedRequestLine,
}

impl AwsRequest {
    /// Receives the body of an AWS client's request, and passes the request to the IAM, STS, XKS or
    /// KMS handler.
    async fn handle(
        core: Arc<NodeCore>,
        calls: Calls,
        request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        let (parts, body) = request.into_parts();
        // Only the edge creates these paths, and it attaches the original request. Refuse a caller
        // that sends such a path itself.
        let signed_request_line = parts.extensions.get::<SignedRequestLine>().cloned();
        let signed_request_line = signed_request_line.ok_or_else(|| errors::unimplemented(""))?;
        let body = body.collect().await?.to_bytes();
        let aws_request = Self { core, calls, parts, body, signed_request_line };
        match aws_request.parts.uri.path() {
            IAM_PATH => Box::pin(iam::handle_iam_request(aws_request)).await,
            STS_PATH => sts::handle_sts_request(aws_request).await,
            path if path.starts_with(XKS_PATH_PREFIX) => xks::handle_xks_request(aws_request).await,
            _ => kms::handle_kms_request(aws_request).await,
        }
    }

    /// Verifies the request's signature for `service`, and returns the signer's credentials.
    async fn authenticate(&self, service: &str) -> Result<Arc<RequestCredentials>, Status> {
        let credentials = Arc::new(RequestCredentials::Signed(Arc::new(
            self.parse_signature(service).map_err(|error| aws::protocol_error_status(&error))?,
        )));
        match precheck_credentials(&self.core, &self.caller(&credentials)?).await? {
            Ok(()) => Ok(credentials),
            Err(rejection) => {
                Err(aws::protocol_error_status(&authentication_failure_to_aws_error(rejection)))
            }
        }
    }

    /// Returns the request id, which also appears in the node's log and the audit log.
    fn request_id(&self) -> String {
        let info = self.parts.extensions.get::<CallInfo>();
        info.map_or(String::new(), |info| info.request_id.to_string())
    }

    /// Returns the signer of the request as the caller for a decision.
    fn caller(&self, credentials: &Arc<RequestCredentials>) -> Result<UnverifiedCaller, Status> {
        UnverifiedCaller::from_request_metadata(&tonic::Request::from_http(self.grpc_request(
            "",
            &[],
            credentials,
        )))
    }

    /// Parses the request's Signature Version 4 and checks its scope and time. Does not verify it
    /// against a secret.
    fn parse_signature(&self, service: &str) -> Result<AwsRequestSignature, AwsError> {
        let mut headers: Vec<(&str, &str)> = Vec::with_capacity(self.parts.headers.len() + 1);
        headers.push(("host", &self.signed_request_line.host));
        let sent = self.parts.headers.iter().filter(|(name, _)| *name != http::header::HOST);
        headers
            .extend(sent.filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?))));
        let length = self.body.len().to_string();
        if !self.parts.headers.contains_key(http::header::CONTENT_LENGTH) {
            headers.push(("content-length", &length));
        }
        let request = strongroom_aws::SignableRequest {
            method: self.signed_request_line.method.as_str(),
            path: self.signed_request_line.uri.path(),
            query: self.signed_request_line.uri.query().unwrap_or_default(),
            headers: &headers,
            body_sha256: <sha2::Sha256 as sha2::Digest>::digest(&self.body).into(),
        };
        // For XKS, AWS KMS signs with the region from which it calls. STS and IAM have no regions:
        // clients of their global endpoints sign for us-east-1.
        let has_region =
            ![XKS_SERVICE, sts::STS_SIGNING_NAME, iam::IAM_SIGNING_NAME].contains(&service);
        let region = Some(self.core.config.cluster.region.as_str());
        let scope = SignatureScope { region: region.filter(|_| has_region), service };
        let signature = UnverifiedSignature::parse(&request, scope, self.core.clock.now().0 / 1000)
            .map_err(AwsError::from)?;
        let unknown = || authentication_failure_to_aws_error(AuthenticationFailure::Unknown);
        let access_key_id = AccessKeyId::parse(&signature.access_key_id).map_err(|_| unknown())?;
        let session = signature.session_token.as_ref().map(|token| {
            data_encoding::BASE64URL_NOPAD.decode(token.as_bytes()).map_err(|_| unknown())
        });
        Ok(AwsRequestSignature {
            access_key_id,
            session_token: session.transpose()?,
            signature,
            signing_keys: self.core.lifecycle.signing_keys(),
            verified_with: OnceLock::new(),
        })
    }

    /// Builds a gRPC request to `path` on behalf of the request's signer.
    fn grpc_request(
        &self,
        path: &str,
        message: &[u8],
        credentials: &Arc<RequestCredentials>,
    ) -> Request<Body> {
        let mut request = Calls::request(&self.parts, path, message);
        request.extensions_mut().insert(Arc::clone(credentials));
        request
    }
}

/// Converts a rejection of credentials to the error that AWS would return.
fn authentication_failure_to_aws_error(rejection: AuthenticationFailure) -> AwsError {
    match rejection {
        AuthenticationFailure::WrongSecret => SignatureError::mismatch().into(),
        AuthenticationFailure::Expired => AwsError::new(
            "ExpiredTokenException",
            "The security token included in the request is expired",
        ),
        _ => AwsError::new(
            "UnrecognizedClientException",
            "The security token included in the request is invalid.",
        ),
    }
}

/// Builds a successful HTTP response for an AWS client, with the given content type and a gRPC
/// status of OK.
fn ok_response(content_type: &'static str, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(body.into())));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `get-vanilla` of AWS's test suite for signatures.
    #[test]
    fn a_request_stays_signed_by_one_secret_only() {
        let authorization = "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, \
            SignedHeaders=host;x-amz-date, Signature=5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31";
        let headers = [
            ("host", "example.amazonaws.com"),
            ("x-amz-date", "20150830T123600Z"),
            ("authorization", authorization),
        ];
        let body_sha256 = <sha2::Sha256 as sha2::Digest>::digest([]).into();
        let request = strongroom_aws::SignableRequest {
            method: "GET",
            path: "/",
            query: "",
            headers: &headers,
            body_sha256,
        };
        let signed = UnverifiedSignature::parse(
            &request,
            SignatureScope { region: None, service: "service" },
            1_440_938_160,
        )
        .unwrap();
        let id = AccessKeyId::parse("AKIAIOSFODNN7EXAMPLE").unwrap();
        let cache = Arc::default();
        let request = AwsRequestSignature {
            access_key_id: id,
            session_token: None,
            signature: signed,
            signing_keys: Arc::downgrade(&cache),
            verified_with: OnceLock::new(),
        };
        let [right, wrong] = [b"wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY", &[b'A'; 40]]
            .map(|text| AccessKeySecret::from_slice(text).unwrap());
        let answers =
            [&wrong, &wrong, &right, &wrong, &right].map(|secret| request.matches_secret(secret));
        assert_eq!(answers, [false, false, true, false, true]);
    }
}
