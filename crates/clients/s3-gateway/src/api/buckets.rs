//! The S3 operations on buckets and their settings.

use s3s::{S3Result, dto::*, s3_error};
use serde_json::Value;
use strongroom_base::{Region, limits::KEY_ID_CHARS_MAX};
use strongroom_policy::{
    Action, ArnScope, LintConcern, PolicyDocument, PolicyKind, PolicySite, RefusalRules,
    find_refusal_reason, lint,
};

use super::{bucket_tags, public_access};
use crate::{
    access::{AuthorizedBucket, no_such_bucket},
    call::S3Call,
    catalog::VersionedRecord,
    errors,
    gateway::S3Gateway,
    layout,
    records::{Bucket, BucketEncryption, Mode, Ownership, Time},
};

/// Handles S3's `CreateBucket`: writes the bucket's record and its tags, unless it exists.
pub(super) async fn create_bucket(
    gateway: &S3Gateway,
    call: &S3Call,
    input: CreateBucketInput,
) -> S3Result<CreateBucketOutput> {
    call.require_plain_write()?;
    gateway
        .authorizer(call, &input.bucket)
        .await?
        .authorize(Action::CreateBucket, "", Vec::new())
        .await?;
    let tags = bucket_tags::tags_of_new_bucket(&input)?;
    let (path, _exclusive_lock) = (
        layout::bucket_path(&input.bucket),
        gateway.locks.lock_for(&input.bucket, "").write().await,
    );
    if gateway.store.metadata(&path).await?.is_some() {
        return Err(s3_error!(BucketAlreadyOwnedByYou, "The bucket exists already."));
    }
    let bucket = Bucket {
        created: Time::now(),
        encryption: None,
        policy: None,
        name_generation: None,
        amazon_etags: true,
        public_access_block: None,
        ownership: Ownership::default(),
        region: gateway.config.is_emulated.then(|| emulated_region(&input)).flatten(),
    };
    gateway.catalog.write(&path, &bucket, None).await?;
    if !tags.is_empty() {
        bucket_tags::write_bucket_tags(gateway, &input.bucket, &bucket, tags).await?;
    }
    Ok(CreateBucketOutput { location: Some(format!("/{}", input.bucket)), bucket_arn: None })
}

/// Returns the region that a `CreateBucket` request names, if it is a valid one.
fn emulated_region(input: &CreateBucketInput) -> Option<String> {
    let name = input.create_bucket_configuration.as_ref()?.location_constraint.as_ref()?.as_str();
    let name = if name == "EU" { "eu-west-1" } else { name };
    let region = Region::new(name).ok();
    if region.is_none() && !name.is_empty() {
        tracing::warn!(bucket = input.bucket, "LocationConstraint is ignored: it is not a region");
    }
    Some(region?.as_str().to_owned())
}

/// Handles S3's `DeleteBucket`. Refuses a bucket that has objects, and discards its unfinished
/// multipart uploads.
pub(super) async fn delete_bucket(
    gateway: &S3Gateway,
    call: &S3Call,
    input: DeleteBucketInput,
) -> S3Result<DeleteBucketOutput> {
    call.require_plain_write()?;
    gateway
        .authorizer(call, &input.bucket)
        .await?
        .authorize(Action::DeleteBucket, "", Vec::new())
        .await?;
    let (store, _exclusive_lock) = (&gateway.store, gateway.locks.buckets.write().await);
    store.metadata(&layout::bucket_path(&input.bucket)).await?.ok_or_else(no_such_bucket)?;
    if store.paths(layout::bucket_folder(layout::OBJECTS, &input.bucket)).next().await?.is_some() {
        return Err(s3_error!(BucketNotEmpty, "The bucket has objects. Delete them first."));
    }
    // Remove the unfinished multipart uploads. The maintenance sweep deletes their parts later.
    let mut uploads = store.paths(layout::bucket_folder(layout::UPLOADS, &input.bucket));
    while let Some(path) = uploads.next().await? {
        store.remove(&path, None).await?;
    }
    store.remove(&layout::bucket_path(&input.bucket), None).await?;
    let _harmless_if_left = store.remove(&layout::bucket_tags_path(&input.bucket), None).await;
    Ok(DeleteBucketOutput {})
}

/// Handles S3's `HeadBucket`: checks that the bucket exists and the caller may list it, and reports
/// its region.
pub(super) async fn head_bucket(
    gateway: &S3Gateway,
    call: &S3Call,
    input: HeadBucketInput,
) -> S3Result<HeadBucketOutput> {
    let region = gateway.authorize(call, Action::ListBucket, &input.bucket, "").await?.region;
    Ok(HeadBucketOutput {
        bucket_region: Some(region),
        access_point_alias: Some(false),
        ..Default::default()
    })
}

/// Handles S3's `GetBucketLocation`, which reports no constraint for `us-east-1`, as Amazon S3 does.
pub(super) async fn get_bucket_location(
    gateway: &S3Gateway,
    call: &S3Call,
    input: GetBucketLocationInput,
) -> S3Result<GetBucketLocationOutput> {
    let region =
        gateway.authorize(call, Action::GetBucketLocation, &input.bucket, "").await?.region;
    let location_constraint = (region != "us-east-1").then(|| region.into());
    Ok(GetBucketLocationOutput { location_constraint })
}

/// Handles S3's `GetBucketVersioning`. The response is always empty, because the gateway keeps no
/// versions.
pub(super) async fn get_bucket_versioning(
    gateway: &S3Gateway,
    call: &S3Call,
    input: GetBucketVersioningInput,
) -> S3Result<GetBucketVersioningOutput> {
    gateway.authorize(call, Action::GetBucketVersioning, &input.bucket, "").await?;
    Ok(GetBucketVersioningOutput::default())
}

/// Handles S3's `GetBucketEncryption`: returns the bucket's own default encryption, and fails if it
/// has none.
pub(super) async fn get_bucket_encryption(
    gateway: &S3Gateway,
    call: &S3Call,
    input: GetBucketEncryptionInput,
) -> S3Result<GetBucketEncryptionOutput> {
    let bucket = gateway
        .authorize(call, Action::GetEncryptionConfiguration, &input.bucket, "")
        .await?
        .bucket;
    let BucketEncryption { mode, key_id, bucket_key } =
        bucket.record.encryption.ok_or_else(|| {
            let code = "ServerSideEncryptionConfigurationNotFoundError";
            errors::custom_s3_error(
                http::StatusCode::NOT_FOUND,
                code,
                "The bucket has no default of its own. That of the gateway applies.",
            )
        })?;
    let sse_algorithm = ServerSideEncryption::from_static(mode.name().unwrap_or_default());
    let default = ServerSideEncryptionByDefault { kms_master_key_id: key_id, sse_algorithm };
    let rules = vec![ServerSideEncryptionRule {
        apply_server_side_encryption_by_default: Some(default),
        blocked_encryption_types: None,
        bucket_key_enabled: Some(bucket_key),
    }];
    Ok(GetBucketEncryptionOutput {
        server_side_encryption_configuration: Some(ServerSideEncryptionConfiguration { rules }),
    })
}

/// Handles S3's `PutBucketEncryption`: sets the default encryption mode and key for the bucket's
/// new objects.
pub(super) async fn put_bucket_encryption(
    gateway: &S3Gateway,
    call: &S3Call,
    input: PutBucketEncryptionInput,
) -> S3Result<PutBucketEncryptionOutput> {
    gateway.authorize(call, Action::PutEncryptionConfiguration, &input.bucket, "").await?;
    let rules = &input.server_side_encryption_configuration.rules[..];
    if rules.iter().any(|rule| rule.blocked_encryption_types.is_some()) {
        return Err(s3_error!(
            MalformedXML,
            "The gateway does not support BlockedEncryptionTypes."
        ));
    }
    let [
        ServerSideEncryptionRule {
            apply_server_side_encryption_by_default: Some(default),
            blocked_encryption_types: None,
            bucket_key_enabled,
        },
    ] = rules
    else {
        return Err(s3_error!(
            MalformedXML,
            "There must be one rule, with ApplyServerSideEncryptionByDefault."
        ));
    };
    let mode = Mode::parse(default.sse_algorithm.as_str())?;
    let key_id = default.kms_master_key_id.as_deref().map(str::trim).filter(|id| !id.is_empty());
    if key_id.is_some_and(|id| !mode.has_kms_key() || id.len() > KEY_ID_CHARS_MAX) {
        return Err(s3_error!(
            InvalidArgument,
            "KMSMasterKeyID must name a key, and needs aws:kms or aws:kms:dsse."
        ));
    }
    let encryption = BucketEncryption {
        mode,
        key_id: key_id.map(ToOwned::to_owned),
        bucket_key: *bucket_key_enabled == Some(true),
    };
    gateway.change_bucket(&input.bucket, |bucket| bucket.encryption = Some(encryption)).await?;
    Ok(PutBucketEncryptionOutput {})
}

/// Handles S3's `DeleteBucketEncryption`, after which the gateway's default encryption applies to
/// new objects.
pub(super) async fn delete_bucket_encryption(
    gateway: &S3Gateway,
    call: &S3Call,
    input: DeleteBucketEncryptionInput,
) -> S3Result<DeleteBucketEncryptionOutput> {
    gateway.authorize(call, Action::PutEncryptionConfiguration, &input.bucket, "").await?;
    gateway.change_bucket(&input.bucket, |bucket| bucket.encryption = None).await?;
    Ok(DeleteBucketEncryptionOutput {})
}

/// Handles S3's `GetBucketPolicy`. The policy shows ids in place of deleted users and roles.
pub(super) async fn get_bucket_policy(
    gateway: &S3Gateway,
    call: &S3Call,
    input: GetBucketPolicyInput,
) -> S3Result<GetBucketPolicyOutput> {
    let AuthorizedBucket { bucket, shown_bucket_policy, .. } =
        gateway.authorize(call, Action::GetBucketPolicy, &input.bucket, "").await?;
    if bucket.record.policy.is_none() {
        return Err(s3_error!(NoSuchBucketPolicy, "The bucket has no policy."));
    }
    Ok(GetBucketPolicyOutput { policy: Some(shown_bucket_policy) })
}

/// Handles S3's `PutBucketPolicy`. Refuses a policy that is malformed, names another bucket or a
/// deleted principal, or violates the public access block.
pub(super) async fn put_bucket_policy(
    gateway: &S3Gateway,
    call: &S3Call,
    input: PutBucketPolicyInput,
) -> S3Result<PutBucketPolicyOutput> {
    let AuthorizedBucket { bucket, name_generation, account, .. } =
        gateway.authorize(call, Action::PutBucketPolicy, &input.bucket, "").await?;
    let document = PolicyDocument::parse(PolicyKind::Bucket, input.policy.as_bytes());
    let document = document.map_err(|error| s3_error!(MalformedPolicy, "{error}"))?;
    let previous_policy = bucket
        .record
        .policy
        .and_then(|text| PolicyDocument::parse(PolicyKind::Bucket, text.as_bytes()).ok());
    // Refuse these mistakes, because a `Deny` that contains one would protect nothing.
    let mistake = lint(&document).into_iter().find(|advice| {
        matches!(advice.concern, LintConcern::NoSuchKey { .. } | LintConcern::NeverApplies(_))
            && advice
                .statement
                .is_none_or(|index| document.is_statement_new(index, previous_policy.as_ref()))
    });
    if let Some(other) = find_other_bucket(&input.policy, &input.bucket) {
        return Err(s3_error!(
            MalformedPolicy,
            "The policy names the bucket {other}, not this one."
        ));
    }
    let scope = ArnScope { account: &account, ..ArnScope::UNKNOWN };
    let site = PolicySite { scope, owner: Some(&input.bucket) };
    let rules = RefusalRules::new(gateway.config.is_emulated);
    if let Some(advice) =
        find_refusal_reason(&document, previous_policy.as_ref(), site, rules).or(mistake)
    {
        return Err(s3_error!(MalformedPolicy, "{}", advice.concern));
    }
    if let Some(id) = document.deleted_principal() {
        return Err(s3_error!(MalformedPolicy, "Invalid principal in policy: {id} was deleted."));
    }
    gateway
        .try_change_bucket(&input.bucket, |bucket| {
            public_access::refuse_blocked_public_policy(bucket, &document)?;
            bucket.policy = Some(input.policy);
            bucket.name_generation = name_generation.try_into().ok();
            Ok(())
        })
        .await?;
    Ok(PutBucketPolicyOutput {})
}

/// Returns a bucket other than `own_bucket` that the policy names as a resource. Such a policy was
/// probably copied from that bucket.
fn find_other_bucket(policy: &str, own_bucket: &str) -> Option<String> {
    /// Returns the elements of a JSON array, or any other value as a list of one, because policies
    /// allow both.
    fn json_as_list(value: &Value) -> &[Value] {
        value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
    }
    let policy = strongroom_policy::policy_json(policy);
    let resources = json_as_list(&policy["Statement"])
        .iter()
        .flat_map(|statement| json_as_list(&statement["Resource"]));
    let mut buckets =
        resources.filter_map(|arn| arn.as_str()?.split_once(":::")?.1.split('/').next());
    buckets
        .find(|name| *name != own_bucket && !name.contains(['*', '?', '$']))
        .map(ToOwned::to_owned)
}

/// Handles S3's `DeleteBucketPolicy`.
pub(super) async fn delete_bucket_policy(
    gateway: &S3Gateway,
    call: &S3Call,
    input: DeleteBucketPolicyInput,
) -> S3Result<DeleteBucketPolicyOutput> {
    gateway.authorize(call, Action::DeleteBucketPolicy, &input.bucket, "").await?;
    gateway.change_bucket(&input.bucket, |bucket| bucket.policy = None).await?;
    Ok(DeleteBucketPolicyOutput {})
}

impl S3Gateway {
    /// Applies `change` to a bucket's stored settings under the bucket's lock, and writes them
    /// back.
    pub(crate) async fn change_bucket(
        &self,
        name: &str,
        change: impl FnOnce(&mut Bucket),
    ) -> S3Result<()> {
        let change = |bucket: &mut Bucket| {
            change(bucket);
            Ok(())
        };
        self.try_change_bucket(name, change).await
    }

    /// Applies `change` to a bucket's stored settings under the bucket's lock, and writes them back
    /// unless `change` fails.
    async fn try_change_bucket(
        &self,
        name: &str,
        change: impl FnOnce(&mut Bucket) -> S3Result<()>,
    ) -> S3Result<()> {
        let (path, _exclusive_lock) =
            (layout::bucket_path(name), self.locks.lock_for(name, "").write().await);
        let VersionedRecord { mut record, version } =
            self.catalog.read(&path).await?.ok_or_else(no_such_bucket)?;
        change(&mut record)?;
        self.catalog.write(&path, &record, Some(&version)).await
    }
}
