//! Authorises requests to an S3 gateway. The policies of the request's signer decide, and keys are
//! used on the signer's behalf.
//!
//! A single transaction covers everything: the permissions of both the gateway and the signer are
//! in its read set, and it has one audit record for the access and one for each key operation. The
//! encryption context always names the object or its bucket, so a gateway can't get the signer's
//! other ciphertexts decrypted.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use strongroom_audit::Operation;
use strongroom_base::KeyVersion;
use strongroom_crypto::{Context, Entropy, SecretBytes};
use strongroom_policy::{self as policy, AccessLevel, Action, PolicyDocument};

use crate::{
    access::{
        AccessKeyProof, AuthenticatedCaller, PresentedCredentials, authenticate_with_reads,
        reused_names::{document_for_display, name_generation},
        rights::{AccessRequest, AccessTarget, RequestDetail, permit_by_policies},
    },
    decision::{Decision, DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::Refusal,
    events::EventDraft,
    hold,
    keys::usage::{
        DataKeysRequest, DecryptRequest, UsedKeyInfo, decrypt, generate_data_keys,
        parse_encryption_context,
    },
    references::{AliasName, KeyReference},
    rows::{
        Alias, Key,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// The operation under which the requests that S3 gateways relay are authorised and audited.
const OPERATION: Operation = Operation::AccessObject;
/// The encryption context key whose value is the ARN of the object or bucket, as in Amazon S3.
const ARN_CONTEXT_KEY: &str = "aws:s3:arn";
/// The alias of the service-managed key that wraps an S3 gateway's data keys if a request names no
/// key.
const S3_SERVICE_KEY_ALIAS: &str = "alias/strongroom/s3";
/// The length of the data keys that are generated for S3 gateways.
const DATA_KEY_BYTES: u32 = 32;

/// An S3 request that a gateway relays for authorisation, with the data keys that it needs.
pub struct ObjectAccess {
    /// The request's signature, which identifies its signer.
    pub proof: Arc<dyn AccessKeyProof>,
    /// The IP address that the request came from.
    pub address: IpAddr,
    /// The S3 action that is requested.
    pub action: Action,
    /// The bucket's name. Empty if the action is not about a bucket.
    pub bucket: String,
    /// The object's name. Empty if the action is not about an object.
    pub object: String,
    /// The bucket policy, if there is one.
    pub policy: Option<PolicyDocument>,
    /// The bucket policy's text, for the journal of changes.
    pub policy_text: String,
    /// The name generation in which the bucket policy was written.
    pub name_generation: u64,
    /// The request's values for condition keys.
    pub values: Vec<(policy::Key, String)>,
    /// The data keys that the gateway needs for the request.
    pub uses: Vec<ObjectKeyUse>,
}

/// A gateway's request to generate or unwrap one data key (`strongroom.v1.ObjectKeyUse`).
pub struct ObjectKeyUse {
    /// The wrapping key. If empty, the S3 service-managed key is used, with the gateway's
    /// permissions.
    pub key_id: String,
    /// The wrapped data key to unwrap. If empty, a new data key is generated.
    pub blob: Vec<u8>,
    /// The part of the encryption context that the signer supplied.
    pub context: BTreeMap<String, String>,
    /// Whether the data key is for the whole bucket rather than one object.
    pub bucket_key: bool,
    /// The [`ObjectDataKey::key_version`] of the bucket key that the gateway has cached, if any.
    pub cached_key_version: String,
}

/// A data key that an S3 gateway gets for an object or bucket.
pub struct ObjectDataKey {
    /// The key that wraps the data key.
    pub key: UsedKeyInfo,
    /// The plaintext data key, or `None` if the gateway already has it cached.
    pub plaintext: Option<SecretBytes>,
    /// The wrapped data key. Empty unless it was just generated.
    pub blob: Vec<u8>,
    /// The complete encryption context, including the ARN.
    pub context: Arc<Context>,
}

impl ObjectDataKey {
    /// Returns `KEY_ID/VERSION` for the key that wraps the data key.
    #[must_use]
    pub fn key_version(&self) -> String {
        format!("{}/{}", self.key.id, self.key.version.0)
    }
}

/// The verdict on a relayed S3 request: its data keys, or the refusal for its signer. Such a
/// refusal does not make the gateway's own call fail.
pub type ObjectVerdict = Result<Vec<ObjectDataKey>, Refusal>;

impl ObjectAccess {
    /// For `PutBucketPolicy`, returns the name generation that the gateway must store with the
    /// policy, and otherwise 0. Call this after [`access_object`], which has the generation in its
    /// read set.
    pub fn generation_to_store(&self, ctx: &DecisionContext<'_>) -> Result<u64, ReadError> {
        if self.action == Action::PutBucketPolicy {
            name_generation(&mut DecisionReader::for_cluster(ctx))
        } else {
            Ok(0)
        }
    }

    /// For an action that writes, returns the version of the service-managed key under which the
    /// gateway should encrypt its records. Call this after [`access_object`], which has that key in
    /// its read set.
    pub fn record_key_version(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Option<KeyVersion>, ReadError> {
        let key = self.key_of_records(&mut DecisionReader::for_cluster(ctx))?;
        key.map_or(Ok(None), |key| hold::usable_version(ctx, &key))
    }

    /// Reads the service-managed key, if it exists and the action makes the gateway write a record.
    fn key_of_records(
        &self,
        reader: &mut DecisionReader<'_>,
    ) -> Result<Option<FoundRow<Key>>, ReadError> {
        if matches!(self.action.access_level(), AccessLevel::Read | AccessLevel::List) {
            return Ok(None);
        }
        let alias = reader.find::<Alias>(AliasName::for_service("s3").row(reader.ctx))?;
        alias.map(|alias| reader.must_find(RowId::key(alias.key))).transpose()
    }

    /// For `GetBucketPolicy`, returns the policy `text` for display, with deleted principals shown
    /// by id. Returns `None` for other actions.
    pub fn policy_for_display(
        &self,
        ctx: &DecisionContext<'_>,
        text: &str,
    ) -> Result<Option<String>, ReadError> {
        let policy = self.policy.as_ref().filter(|_| self.action == Action::GetBucketPolicy);
        policy
            .map(|policy| document_for_display(ctx, text, policy, self.name_generation))
            .transpose()
    }

    /// Returns the S3 ARN of the requested object, or of its bucket if `of_bucket` is set or no
    /// object is named.
    fn arn(&self, ctx: &DecisionContext<'_>, of_bucket: bool) -> String {
        let (partition, bucket) = (ctx.cluster.partition.as_str(), &self.bucket);
        match (bucket.as_str(), self.object.as_str()) {
            ("", _) => format!("arn:{partition}:s3:::*"),
            (_, object) if of_bucket || object.is_empty() => {
                format!("arn:{partition}:s3:::{bucket}")
            }
            (_, object) => format!("arn:{partition}:s3:::{bucket}/{object}"),
        }
    }
}

/// Authorises an S3 request that a gateway relays, and generates or unwraps the data keys that it
/// needs.
pub fn access_object(
    ctx: &DecisionContext<'_>,
    gateway: &AuthenticatedCaller,
    request: &ObjectAccess,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<ObjectVerdict>, ReadError> {
    let (mut reader, event) =
        (DecisionReader::for_caller(ctx, gateway), EventDraft::by_caller(gateway, OPERATION));
    let allowed =
        permit_by_policies(&mut reader, gateway, OPERATION.into(), AccessTarget::Account)?;
    let proof = or_refuse!(reader, event, allowed);
    let decided = reader.allow(proof, event, ());
    let (presented, reads) =
        (PresentedCredentials::AccessKey(&*request.proof), decided.decision.reads.clone());
    let Ok(signer) = authenticate_with_reads(reads, ctx, presented, Some(request.address))? else {
        return Ok(with_signer_refused(decided, Refusal::Unauthenticated));
    };

    let mut reader = DecisionReader::for_caller(ctx, &signer);
    decided.decision.not_after.into_iter().for_each(|end| reader.valid_until(end));
    if request.action == Action::PutBucketPolicy {
        // Put the generation in the read set. Otherwise a lagging node could give the gateway an
        // outdated one.
        name_generation(&mut reader)?;
    }
    // Once a rotation is acknowledged, no gateway may write a record under the old version, which
    // is about to be retired.
    request.key_of_records(&mut reader)?;
    let arn = request.arn(ctx, false);
    let values = request.values.iter();
    let details: Vec<_> =
        values.map(|(key, value)| RequestDetail::new(*key, value.as_str())).collect();
    let access_request =
        AccessRequest { action: Some(request.action), details: &details, ..OPERATION.into() };
    let target = AccessTarget::Object {
        arn: &arn,
        policy: request.policy.as_ref(),
        name_generation: request.name_generation,
    };
    let allowed = permit_by_policies(&mut reader, &signer, access_request, target)?;
    let event = EventDraft::by_caller(&signer, OPERATION)
        .parameter("action", request.action.name())
        .parameter("resource", &arn)
        .parameter("gateway", gateway.principal.name.as_str())
        .sent_from(request.address);
    // The gateway's call succeeds even if the verdict is that the signer is denied.
    let mut decided = reader.allow(proof, event, ());
    if let Err(refusal) = allowed {
        return Ok(with_signer_refused(decided, refusal));
    }

    let mut keys = Vec::with_capacity(request.uses.len());
    for key_use in &request.uses {
        let user = if key_use.key_id.is_empty() { gateway } else { &signer };
        match obtain_object_data_key(ctx, user, (request, key_use), &mut decided.decision, entropy)?
        {
            Ok(key) => keys.push(key),
            Err(refusal) => return Ok(with_signer_refused(decided, refusal)),
        }
    }
    decided.decision.bucket_change = crate::decision::BucketChange::from_request(request, &signer);
    Ok(decided.map(|()| Ok(keys)))
}

/// Records the refusal of a relayed S3 request in its audit event and verdict. The gateway's own
/// call still succeeds.
fn with_signer_refused(
    mut decided: DecisionOutcome<()>,
    refusal: Refusal,
) -> DecisionOutcome<ObjectVerdict> {
    decided.decision.event = decided.decision.event.refused(&refusal);
    decided.map(|()| Err(refusal))
}

/// Generates or unwraps one data key with the permissions of `user`, and merges that key operation
/// into `decision`.
fn obtain_object_data_key(
    ctx: &DecisionContext<'_>,
    user: &AuthenticatedCaller,
    (request, key_use): (&ObjectAccess, &ObjectKeyUse),
    decision: &mut Decision,
    entropy: &mut dyn Entropy,
) -> Result<Result<ObjectDataKey, Refusal>, ReadError> {
    let service = format!("s3.{}.amazonaws.com", ctx.cluster.region.as_str());
    let user = AuthenticatedCaller {
        reads: decision.reads.clone(),
        expires: decision.not_after,
        via_service: Some(service.as_str().into()),
        ..user.clone()
    };
    let (context, key_operation) =
        match key_use.to_key_operation(request.arn(ctx, key_use.bucket_key)) {
            Ok(checked) => checked,
            Err(refusal) => return Ok(Err(refusal)),
        };
    let DecisionOutcome { decision: used, mut result, .. } =
        key_operation.decide(ctx, &user, context, entropy)?;
    (decision.reads, decision.decided_at) = (used.reads, used.decided_at);
    decision.not_after = used.not_after;
    match &mut result {
        Ok(key) if key_use.bucket_key && key_use.cached_key_version == key.key_version() => {
            (key.plaintext, key.blob) = (None, Vec::new());
            decision.event = decision.event.clone().key(Some(key.key.id)).version(key.key.version);
        }
        _ => {
            let event = used.event.parameter("via_service", &service);
            decision.additional_events.push(event.sent_from(request.address));
        }
    }
    Ok(result)
}

/// The key operation that supplies an S3 gateway with one data key: generating a new one, or
/// unwrapping a stored one.
enum GatewayKeyOperation {
    Generate(DataKeysRequest),
    Decrypt(DecryptRequest),
}

impl ObjectKeyUse {
    /// Builds the request to generate or unwrap the data key, with the object's or bucket's ARN
    /// added to the encryption context.
    fn to_key_operation(
        &self,
        arn: String,
    ) -> Result<(Arc<Context>, GatewayKeyOperation), Refusal> {
        let mut pairs = self.context.clone();
        pairs.insert(ARN_CONTEXT_KEY.to_owned(), arn);
        let context = parse_encryption_context("encryption_context", pairs)?;
        let key = if self.key_id.is_empty() { S3_SERVICE_KEY_ALIAS } else { &self.key_id };
        let (key, shared) = (KeyReference::parse("key_id", key)?, Arc::clone(&context));
        let key_operation = if self.blob.is_empty() {
            GatewayKeyOperation::Generate(DataKeysRequest::one(key, shared, 0, DATA_KEY_BYTES)?)
        } else {
            GatewayKeyOperation::Decrypt(DecryptRequest::new(self.blob.clone(), shared, Some(key))?)
        };
        Ok((context, key_operation))
    }
}

impl GatewayKeyOperation {
    /// Generates or unwraps a data key for an S3 gateway, with the permissions of `user`.
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
        user: &AuthenticatedCaller,
        context: Arc<Context>,
        entropy: &mut dyn Entropy,
    ) -> Result<DecisionOutcome<ObjectDataKey>, ReadError> {
        Ok(match self {
            Self::Generate(request) => {
                generate_data_keys(ctx, user, request, entropy)?.map(|mut keys| {
                    let data_key = keys.data_keys.pop().expect("one was asked for");
                    let plaintext = data_key.plaintext.map(|key| {
                        let key = key.expose();
                        SecretBytes::init_with(key.len(), |bytes| bytes.copy_from_slice(key))
                    });
                    ObjectDataKey { key: keys.key, plaintext, blob: data_key.blob, context }
                })
            }
            Self::Decrypt(request) => decrypt(ctx, user, request)?.map(|decrypted| {
                let plaintext = Some(decrypted.plaintext);
                ObjectDataKey { key: decrypted.key, plaintext, blob: Vec::new(), context }
            }),
        })
    }
}
