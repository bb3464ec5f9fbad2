//! The S3 operations on a bucket's public access block. Its two settings for ACLs are always
//! satisfied, because no ACL can be public.

use http::StatusCode;
use s3s::{S3Result, dto::*, s3_error};
use strongroom_policy::{Action, PolicyDocument, PolicyKind};

use crate::{
    call::S3Call,
    errors,
    gateway::S3Gateway,
    records::{self, PublicAccessBlock},
};

/// Handles S3's `GetPublicAccessBlock`: returns the bucket's four settings, and fails if it has
/// none.
pub(super) async fn get_public_access_block(
    gateway: &S3Gateway,
    call: &S3Call,
    input: GetPublicAccessBlockInput,
) -> S3Result<GetPublicAccessBlockOutput> {
    let allowed =
        gateway.authorize(call, Action::GetBucketPublicAccessBlock, &input.bucket, "").await?;
    let block = allowed.bucket.record.public_access_block.ok_or_else(|| {
        let code = "NoSuchPublicAccessBlockConfiguration";
        errors::custom_s3_error(
            StatusCode::NOT_FOUND,
            code,
            "The bucket has no public access block.",
        )
    })?;
    let shown = PublicAccessBlockConfiguration {
        block_public_acls: Some(block.block_public_acls),
        ignore_public_acls: Some(block.ignore_public_acls),
        block_public_policy: Some(block.block_public_policy),
        restrict_public_buckets: Some(block.restrict_public_buckets),
    };
    Ok(GetPublicAccessBlockOutput { public_access_block_configuration: Some(shown) })
}

/// Handles S3's `PutPublicAccessBlock`. Settings that the request omits are turned off.
pub(super) async fn put_public_access_block(
    gateway: &S3Gateway,
    call: &S3Call,
    input: PutPublicAccessBlockInput,
) -> S3Result<PutPublicAccessBlockOutput> {
    gateway.authorize(call, Action::PutBucketPublicAccessBlock, &input.bucket, "").await?;
    let sent = input.public_access_block_configuration;
    if sent == PublicAccessBlockConfiguration::default() {
        return Err(s3_error!(InvalidRequest, "Send at least one of the four settings."));
    }
    let block = PublicAccessBlock {
        block_public_acls: sent.block_public_acls == Some(true),
        ignore_public_acls: sent.ignore_public_acls == Some(true),
        block_public_policy: sent.block_public_policy == Some(true),
        restrict_public_buckets: sent.restrict_public_buckets == Some(true),
    };
    gateway.change_bucket(&input.bucket, |bucket| bucket.public_access_block = Some(block)).await?;
    Ok(PutPublicAccessBlockOutput {})
}

/// Handles S3's `DeletePublicAccessBlock`, which removes the bucket's restrictions on public
/// policies.
pub(super) async fn delete_public_access_block(
    gateway: &S3Gateway,
    call: &S3Call,
    input: DeletePublicAccessBlockInput,
) -> S3Result<DeletePublicAccessBlockOutput> {
    gateway.authorize(call, Action::PutBucketPublicAccessBlock, &input.bucket, "").await?;
    gateway.change_bucket(&input.bucket, |bucket| bucket.public_access_block = None).await?;
    Ok(DeletePublicAccessBlockOutput {})
}

/// Handles S3's `GetBucketPolicyStatus`: says whether `BlockPublicPolicy` would refuse the bucket's
/// policy, and fails if it has none.
pub(super) async fn get_bucket_policy_status(
    gateway: &S3Gateway,
    call: &S3Call,
    input: GetBucketPolicyStatusInput,
) -> S3Result<GetBucketPolicyStatusOutput> {
    let allowed = gateway.authorize(call, Action::GetBucketPolicyStatus, &input.bucket, "").await?;
    let text = allowed.bucket.record.policy;
    let text = text.ok_or_else(|| s3_error!(NoSuchBucketPolicy, "The bucket has no policy."))?;
    let policy = PolicyDocument::parse(PolicyKind::Bucket, text.as_bytes())
        .map_err(|_| s3_error!(InternalError, "The bucket's policy can't be read."))?;
    let is_public = Some(policy.first_public_statement().is_some());
    Ok(GetBucketPolicyStatusOutput { policy_status: Some(PolicyStatus { is_public }) })
}

/// Refuses a public policy if the bucket has `BlockPublicPolicy`.
pub(super) fn refuse_blocked_public_policy(
    bucket: &records::Bucket,
    policy: &PolicyDocument,
) -> S3Result<()> {
    let blocks = bucket.public_access_block.is_some_and(|block| block.block_public_policy);
    let Some(index) = policy.first_public_statement().filter(|_| blocks) else { return Ok(()) };
    Err(s3_error!(
        AccessDenied,
        "Statement {} is public, and the bucket has BlockPublicPolicy. Name its users or roles, or \
         limit it to fixed values of aws:PrincipalArn or aws:SourceIp.",
        index + 1
    ))
}
