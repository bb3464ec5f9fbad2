//! Asks the cluster to authorise a request and to release its data keys, both in one call.
//!
//! Records are read first, because they determine which keys are needed, but only after the cluster
//! has verified the signature. Errors about an object or a request are revealed only after the
//! cluster has authorised the request.

use std::sync::Arc;

use data_encoding::BASE64;
use s3s::{S3Error, S3Result, s3_error};
use strongroom_aws::s3::{S3Signature, S3SigningKey};
use strongroom_client::{
    Error,
    proto::{AccessObjectRequest, AccessObjectResponse, ObjectKeyUse, ObjectSignature},
};
use strongroom_policy::Action;
use zeroize::Zeroizing;

use crate::{
    bucket_keys::ReleasedDataKey,
    call::S3Call,
    catalog::VersionedRecord,
    content::ObjectDataKeys,
    encryption::{self, ObjectEncryptionPlan},
    errors,
    gateway::S3Gateway,
    layout,
    records::{Bucket, Encryption, StringPairs, Wrapped},
};

/// Authorises the actions of one request on one bucket, and obtains their data keys from the
/// cluster.
pub(crate) struct BucketAuthorizer<'a> {
    /// The S3 gateway, whose client of the cluster and cache of bucket keys are used.
    gateway: &'a S3Gateway,
    /// The S3 request that is being authorised, with its signature and headers.
    call: &'a S3Call,
    /// The S3 bucket that the request acts on, or empty if it concerns none.
    bucket_name: &'a str,
    /// The bucket's record with its policy and settings, or `None` if it is missing or damaged.
    pub(crate) bucket: Option<VersionedRecord<Bucket>>,
    /// Set if the bucket's record is damaged. Its policy is then unknown, and the bucket can only
    /// be deleted.
    damage: Option<S3Error>,
    /// The values of the S3 request that conditions in policies can test, by condition key.
    pub(crate) condition_values: StringPairs,
}

impl S3Gateway {
    /// Has the cluster verify the request's signature, so that an unauthenticated caller causes no
    /// request to the object store.
    pub(crate) async fn verify(&self, call: &S3Call) -> S3Result<()> {
        let request = AccessObjectRequest { signature_only: true, ..request_with_signature(call) };
        require_accepted_signature(call, self.client.access_object(request).await).map(drop)
    }

    /// Reads the record of the bucket `bucket_name`, and returns an authoriser for it. An empty
    /// `bucket_name` means that the request is for no bucket.
    pub(crate) async fn authorizer<'a>(
        &'a self,
        call: &'a S3Call,
        bucket_name: &'a str,
    ) -> S3Result<BucketAuthorizer<'a>> {
        let read = if bucket_name.is_empty() {
            Ok(None)
        } else {
            self.catalog.read(&layout::bucket_path(bucket_name)).await
        };
        let (bucket, damage) = match read {
            Err(error) if errors::is_damage(&error) => (None, Some(error)),
            read => (read?, None),
        };
        if bucket.is_none() && damage.is_none() && !bucket_name.is_empty() {
            self.store.require_present().await?;
        }
        Ok(BucketAuthorizer {
            gateway: self,
            call,
            bucket_name,
            bucket,
            damage,
            condition_values: call.condition_values(),
        })
    }

    /// Has the cluster authorise an action that needs no data key. `object` is empty for an action
    /// on the bucket itself.
    pub(crate) async fn authorize(
        &self,
        call: &S3Call,
        action: Action,
        bucket: &str,
        object: &str,
    ) -> S3Result<AuthorizedBucket> {
        self.authorizer(call, bucket).await?.authorize_in_existing_bucket(action, object).await
    }
}

/// The result of a successful authorisation: the bucket's record, and what the cluster reported.
pub(crate) struct AuthorizedBucket {
    /// The S3 bucket's stored record, as it was read for the authorisation.
    pub(crate) bucket: VersionedRecord<Bucket>,
    /// The cluster's account id, which S3 responses show as the owner.
    pub(crate) account: String,
    /// The bucket's region. Outside an emulator, that is always the cluster's.
    pub(crate) region: String,
    /// The value to store with a new bucket policy, so that it allows nothing to a later principal
    /// that reuses a name.
    pub(crate) name_generation: u64,
    /// The bucket policy, with ids in place of deleted users and roles. Empty except for
    /// `GetBucketPolicy`.
    pub(crate) shown_bucket_policy: String,
}

/// Builds S3's `NoSuchBucket` error.
pub(crate) fn no_such_bucket() -> S3Error {
    s3_error!(NoSuchBucket, "The bucket does not exist.")
}

/// Returns an `AccessObject` request that contains only the S3 client's signature, for the cluster
/// to verify.
fn request_with_signature(call: &S3Call) -> AccessObjectRequest {
    let S3Signature { access_key_id, session_token, scope, string_to_sign, signature } =
        call.signature.clone();
    let signature =
        ObjectSignature { access_key_id, session_token, scope, string_to_sign, signature };
    AccessObjectRequest { signature: Some(signature), ..Default::default() }
}

/// Returns the cluster's response, or an S3 error if the call failed or the cluster rejected the
/// signature.
fn require_accepted_signature(
    call: &S3Call,
    response: Result<AccessObjectResponse, Error>,
) -> S3Result<AccessObjectResponse> {
    let response = response.map_err(|error| errors::from_cluster_error(&error))?;
    // Compare the raw number, because a newer cluster may have more kinds of rejection.
    if response.rejection == 0 {
        return Ok(response);
    }
    Err(errors::from_signature_rejection(
        response.rejection(),
        !call.signature.session_token.is_empty(),
    ))
}

impl BucketAuthorizer<'_> {
    /// Has the cluster authorise an action that needs no data key. Fails with `NoSuchBucket` if the
    /// bucket does not exist.
    pub(crate) async fn authorize_in_existing_bucket(
        self,
        action: Action,
        object: &str,
    ) -> S3Result<AuthorizedBucket> {
        let AccessObjectResponse { account, region, name_generation, shown_bucket_policy, .. } =
            self.authorize(action, object, Vec::new()).await?;
        let bucket = self.bucket.ok_or_else(no_such_bucket)?;
        let region = bucket.record.region.clone().unwrap_or(region);
        Ok(AuthorizedBucket { bucket, account, region, name_generation, shown_bucket_policy })
    }

    /// Has the cluster authorise an action and perform `key_uses`, whether or not the bucket
    /// exists.
    pub(crate) async fn authorize(
        &self,
        action: Action,
        object: &str,
        key_uses: Vec<ObjectKeyUse>,
    ) -> S3Result<AccessObjectResponse> {
        let block = self.bucket.as_ref().and_then(|it| it.record.public_access_block);
        let request = AccessObjectRequest {
            source_address: self.call.client_address.to_string(),
            action: action.name().to_owned(),
            bucket: self.bucket_name.to_owned(),
            object: object.to_owned(),
            bucket_policy: self
                .bucket
                .as_ref()
                .and_then(|it| it.record.policy.clone())
                .unwrap_or_default(),
            name_generation: self
                .bucket
                .as_ref()
                .and_then(|it| it.record.name_generation)
                .map_or(0, u64::from),
            restrict_public: block.is_some_and(|block| block.restrict_public_buckets),
            values: self.condition_values.clone(),
            key_uses,
            signed_chunks: self.call.has_signed_chunks(),
            ..request_with_signature(self.call)
        };
        let response = self.gateway.client.access_object(request).await;
        let mut response = require_accepted_signature(self.call, response)?;
        if let Some(refusal) = response.refusal {
            return Err(errors::from_refusal(refusal));
        }
        self.gateway.catalog.note_service_key_version(response.record_key_version);
        // All buckets belong to one account, so both sides of a copy have the same owner.
        let expected_owners = ["x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"];
        if expected_owners
            .iter()
            .filter_map(|it| self.call.header(it))
            .any(|it| it != response.account)
        {
            return Err(s3_error!(AccessDenied, "The bucket belongs to another account."));
        }
        // Only an empty bucket can be deleted, and it has nothing that its unreadable policy could
        // protect.
        if let Some(damage) = self.damage.as_ref().filter(|_| action != Action::DeleteBucket) {
            return Err(errors::copy_damage_error(damage));
        }
        let key = Some(std::mem::take(&mut response.signing_key)).filter(|key| !key.is_empty());
        *self.call.progress.signing_key.lock() = key.map(S3SigningKey::new);
        Ok(response)
    }

    /// Returns the result of a lookup, `found`. If it is an error, it is revealed only to a caller
    /// who is authorised for `action`.
    pub(crate) async fn reveal_error_if_authorized<T>(
        &self,
        action: Action,
        object: &str,
        found: S3Result<T>,
    ) -> S3Result<T> {
        let found = if self.bucket.is_some() { found } else { Err(no_such_bucket()) };
        if found.is_err() {
            self.authorize(action, object, Vec::new()).await?;
        }
        found
    }

    /// Authorises writing a new object, and obtains the data keys for the encryption that the
    /// request or the bucket selects.
    pub(crate) async fn authorize_encryption(
        &self,
        object: &str,
    ) -> S3Result<(Encryption, ObjectDataKeys)> {
        let bucket_default = self.bucket.as_ref().and_then(|it| it.record.encryption.as_ref());
        let plan = ObjectEncryptionPlan::from_request(
            self.call,
            bucket_default,
            self.gateway.config.default_encryption,
        );
        let plan = self.reveal_error_if_authorized(Action::PutObject, object, plan).await?;
        let released =
            self.fetch_data_keys(Action::PutObject, object, plan.key_uses.clone()).await?;
        Ok(plan.into_encryption(released))
    }

    /// Authorises an action that needs an object's data keys, and returns those keys. `headers` is
    /// the prefix of the headers with the customer-provided key (SSE-C).
    pub(crate) async fn authorize_decryption(
        &self,
        action: Action,
        object: &str,
        encryption: &Encryption,
        headers: &str,
    ) -> S3Result<ObjectDataKeys> {
        let released = self.fetch_data_keys(action, object, encryption.unwrap_requests()).await?;
        let customer = encryption.require_customer_key(self.call, headers)?;
        let keys = customer.into_iter().chain(released.into_iter().map(|it| it.key)).collect();
        if encryption.matches_keys(&keys) {
            Ok(keys)
        } else {
            Err(errors::damaged("", "the data key is another one"))
        }
    }

    /// Authorises `action`, and returns a data key for each of `uses`. Reuses a cached bucket key
    /// if the cluster confirms its key version.
    async fn fetch_data_keys(
        &self,
        action: Action,
        object: &str,
        mut uses: Vec<ObjectKeyUse>,
    ) -> S3Result<Vec<ReleasedDataKey>> {
        let bucket_keys = &self.gateway.bucket_keys;
        let cached: Vec<_> =
            uses.iter().map(|key_use| bucket_keys.lookup(self.bucket_name, key_use)).collect();
        for (key_use, cached) in uses.iter_mut().zip(&cached) {
            key_use.held_key_version =
                cached.as_ref().map(|it| it.key_version.clone()).unwrap_or_default();
        }
        let mut sent = self.authorize(action, object, uses.clone()).await?.data_keys.into_iter();
        let missing = || s3_error!(InternalError, "The cluster sent no data key.");
        let release = |(key_use, cached): (ObjectKeyUse, Option<ReleasedDataKey>)| {
            let sent = sent.next().ok_or_else(missing)?;
            if let Some(cached) = cached.filter(|cached| cached.key_version == sent.key_version) {
                return Ok(cached);
            }
            let key = Arc::new(
                encryption::data_key_from_bytes(&Zeroizing::new(sent.plaintext))
                    .ok_or_else(missing)?,
            );
            let wrapped = Wrapped {
                key_id: sent.key_id,
                of_service: key_use.key_id.is_empty(),
                bucket_key: key_use.bucket_key,
                blob: BASE64.encode(&sent.ciphertext_blob),
                context: sent.encryption_context,
            };
            let released = ReleasedDataKey { key, wrapped, key_version: sent.key_version };
            bucket_keys.insert(self.bucket_name, &key_use, &released);
            Ok(released)
        };
        uses.into_iter().zip(cached).map(release).collect()
    }
}
