//! The gRPC service `strongroom.v1.Objects`: access decisions for S3 gateways.
//!
//! Wrong signatures and refusals count against the signer, never against the gateway. Otherwise one
//! caller could get the gateway throttled for everybody.

use std::{
    sync::{Arc, OnceLock},
    time::Instant,
};

use strongroom_aws::s3::{S3Signature, S3SigningKey};
use strongroom_base::{UnixMillis, limits};
use strongroom_crypto::{AccessKeyId, AccessKeySecret};
use strongroom_model::{
    self as model, AccessKeyProof, AuthenticationFailure, ObjectAccess, ObjectDataKey,
    ObjectKeyUse, Refusal,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, precheck_credentials},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
};
use strongroom_operations::Reason;
use strongroom_policy::{Action, ActionResourceType, Key, PolicyDocument, PolicyKind};
use strongroom_server_common::statuses;
use strongroom_wire::v1::{self, SignatureRejection};
use tonic::Status;

use super::{crypto::item_error, handler::HandlerError};

/// Implements the gRPC service `strongroom.v1.Objects`, which authorises S3 requests for gateways
/// and returns their data keys.
pub(crate) struct ObjectsService(pub(crate) Arc<NodeCore>);

serve!(ObjectsService: objects_server::Objects);

impl ObjectsService {
    /// Handles `AccessObject`: checks the client signature that an S3 gateway relays, and decides
    /// whether the signer may make the request.
    async fn access_object(
        &self,
        gateway: UnverifiedCaller,
        request: v1::AccessObjectRequest,
    ) -> Result<v1::AccessObjectResponse, HandlerError> {
        let response = decide_s3_access(&self.0, &gateway, request).await?;
        Ok(response.unwrap_or_else(|rejection| v1::AccessObjectResponse {
            rejection: rejection.into(),
            ..Default::default()
        }))
    }
}

/// Authenticates an S3 gateway and the signer of its request, authorises the request, and returns
/// its data keys. The inner error rejects the signature.
async fn decide_s3_access(
    core: &NodeCore,
    gateway: &UnverifiedCaller,
    mut request: v1::AccessObjectRequest,
) -> Result<Result<v1::AccessObjectResponse, SignatureRejection>, Status> {
    precheck_credentials(core, gateway)
        .await?
        .map_err(|_| errors::refused(&Refusal::Unauthenticated))?;
    let missing = || errors::invalid_argument("signature", "is required");
    let signature = request.signature.take().ok_or_else(missing)?;
    let proof = match RelayedSignature::new(signature, request.signed_chunks, core.clock.now()) {
        Ok(proof) => Arc::new(proof),
        Err(rejection) => return Ok(Err(rejection)),
    };
    let policy_text = if request.action == Action::GetBucketPolicy.name() {
        request.bucket_policy.clone()
    } else {
        String::new()
    };
    let validated = if request.signature_only {
        if request != (v1::AccessObjectRequest { signature_only: true, ..Default::default() }) {
            return Err(errors::invalid_argument("signature_only", "allows no other field"));
        }
        None
    } else {
        Some(parse_object_access(request, Arc::clone(&proof))?)
    };
    match precheck_credentials(core, &gateway.relayed_signer(Arc::clone(&proof) as _)).await? {
        Ok(()) => {}
        Err(AuthenticationFailure::WrongSecret) => return Ok(Err(SignatureRejection::Mismatch)),
        Err(AuthenticationFailure::Expired) => return Ok(Err(SignatureRejection::Expired)),
        Err(_) => return Ok(Err(SignatureRejection::UnknownAccessKey)),
    }
    let Some(validated) = validated else { return Ok(Ok(v1::AccessObjectResponse::default())) };
    if proof.session_token.is_none() {
        core.commit.access_key_uses.record_use(proof.access_key_id, Instant::now(), &core.clock);
    }
    let verdict = commit(core, gateway, RequestEffect::Use, |ctx, by, entropy| {
        let decided = model::access_object(ctx, by, &validated, entropy)?;
        let if_allowed = v1::AccessObjectResponse {
            account: ctx.cluster.account.to_string(),
            region: ctx.cluster.region.as_str().to_owned(),
            name_generation: validated.generation_to_store(ctx)?,
            record_key_version: validated.record_key_version(ctx)?.map_or(0, |version| version.0),
            shown_bucket_policy: validated
                .policy_for_display(ctx, &policy_text)?
                .unwrap_or_default(),
            ..Default::default()
        };
        Ok(decided.map(|verdict| verdict.map(|keys| (keys, if_allowed))))
    });
    let verdict = match verdict.await {
        Err(status) if statuses::error_info(&status).reason == Reason::DenialLimit.text() => {
            return Ok(Err(SignatureRejection::Throttled));
        }
        verdict => verdict?,
    };
    Ok(Ok(match verdict {
        Ok((keys, mut response)) => {
            response.data_keys = keys.into_iter().map(object_data_key_message).collect();
            response.signing_key =
                proof.signing_key.get().map(|key| key.expose().to_vec()).unwrap_or_default();
            response
        }
        Err(refusal) => {
            v1::AccessObjectResponse { refusal: Some(item_error(&refusal)), ..Default::default() }
        }
    }))
}

/// The signature of an S3 request that a gateway relays, as proof that the signer has an access
/// key's secret.
struct RelayedSignature {
    /// The access key with which the S3 client claims to have signed its request.
    access_key_id: AccessKeyId,
    /// The decoded session token of the S3 request, if it was signed with temporary credentials.
    session_token: Option<Vec<u8>>,
    /// The S3 client's signature, with the scope and the string that it signed.
    signature: S3Signature,
    /// Whether the S3 gateway needs the derived signing key, to verify the signed chunks of an
    /// upload.
    wants_signing_key: bool,
    /// The signing key, which is set once the signature has matched the secret, if
    /// `wants_signing_key`.
    signing_key: OnceLock<S3SigningKey>,
}

impl RelayedSignature {
    /// Parses the signature that an S3 gateway relays. Rejects a malformed access key id or session
    /// token, and a signature that can't be valid now.
    fn new(
        sent: v1::ObjectSignature,
        wants_signing_key: bool,
        now: UnixMillis,
    ) -> Result<Self, SignatureRejection> {
        let v1::ObjectSignature { access_key_id, session_token, scope, string_to_sign, signature } =
            sent;
        let unknown = SignatureRejection::UnknownAccessKey;
        let id = AccessKeyId::parse(&access_key_id).map_err(|_| unknown)?;
        let session = data_encoding::BASE64URL_NOPAD.decode(session_token.as_bytes());
        let session = Some(session.map_err(|_| unknown)?).filter(|session| !session.is_empty());
        let signature =
            S3Signature { access_key_id, session_token, scope, string_to_sign, signature };
        if !signature.can_be_valid_at(now.0 / 1000) {
            return Err(SignatureRejection::Expired);
        }
        Ok(Self {
            access_key_id: id,
            session_token: session,
            signature,
            wants_signing_key,
            signing_key: OnceLock::new(),
        })
    }
}

impl AccessKeyProof for RelayedSignature {
    fn id(&self) -> AccessKeyId {
        self.access_key_id
    }

    fn session(&self) -> Option<&[u8]> {
        self.session_token.as_deref()
    }

    fn matches_secret(&self, secret: &AccessKeySecret) -> bool {
        let is_signed = self.signature.is_signed_by(secret.expose());
        if is_signed
            && self.wants_signing_key
            && let Some(key) = self.signature.signing_key(secret.expose())
        {
            self.signing_key.get_or_init(|| key);
        }
        is_signed
    }
}

/// Validates an S3 gateway's description of a request: its action, bucket, object, bucket policy,
/// condition values and the data keys it needs.
fn parse_object_access(
    request: v1::AccessObjectRequest,
    proof: Arc<RelayedSignature>,
) -> Result<ObjectAccess, Status> {
    let invalid = errors::invalid_argument;
    let address = request.source_address.parse();
    let address = address.map_err(|_| invalid("source_address", "must be an IP address"))?;
    let action =
        Action::from_name(&request.action).filter(|it| it.resource() == ActionResourceType::Object);
    let action = action.ok_or_else(|| invalid("action", "must be an action of S3"))?;
    let (bucket, object) = (request.bucket, request.object);
    if bucket.len() > limits::BUCKET_NAME_BYTES_MAX || bucket.contains('/') {
        return Err(invalid("bucket", "must be the name of a bucket"));
    }
    if object.len() > limits::OBJECT_NAME_BYTES_MAX {
        return Err(invalid("object", "is too long"));
    }
    let may_use = matches!(action, Action::GetObject | Action::PutObject);
    if request.key_uses.len() > if may_use { limits::OBJECT_LAYERS_MAX } else { 0 } {
        return Err(invalid("key_uses", "has more items than this action can need"));
    }
    let policy = Some(&request.bucket_policy).filter(|text| !text.is_empty());
    let policy =
        policy.map(|text| PolicyDocument::parse(PolicyKind::Bucket, text.as_bytes())).transpose();
    let mut policy =
        policy.map_err(|_| invalid("bucket_policy", "must be the policy of a bucket"))?;
    if let Some(policy) = policy.as_mut().filter(|_| request.restrict_public) {
        policy.void_public_statements();
    }
    let value = |(name, value): (String, String)| match Key::parse(&name).0 {
        key @ (Key::Referer | Key::UserAgent) => Ok((key, value)),
        key if key.text().starts_with("s3:") => Ok((key, value)),
        _ => Err(invalid("values", "must have only condition keys of S3")),
    };
    let values: Vec<_> = request.values.into_iter().map(value).collect::<Result<_, _>>()?;

    let uses = request.key_uses.into_iter().map(|key_use| ObjectKeyUse {
        key_id: key_use.key_id,
        blob: key_use.ciphertext_blob,
        context: key_use.encryption_context,
        bucket_key: key_use.bucket_key,
        cached_key_version: key_use.held_key_version,
    });
    Ok(ObjectAccess {
        proof,
        address,
        action,
        bucket,
        object,
        policy,
        policy_text: request.bucket_policy,
        values,
        name_generation: request.name_generation,
        uses: uses.collect(),
    })
}

/// Converts the data key of an S3 object, including its plaintext, to the gRPC message for the
/// gateway.
fn object_data_key_message(key: ObjectDataKey) -> v1::ObjectDataKey {
    v1::ObjectDataKey {
        key_version: key.key_version(),
        plaintext: key.plaintext.map(|secret| secret.expose().to_vec()).unwrap_or_default(),
        ciphertext_blob: key.blob,
        key_id: key.key.arn,
        encryption_context: key.context.pairs().iter().cloned().collect(),
    }
}
