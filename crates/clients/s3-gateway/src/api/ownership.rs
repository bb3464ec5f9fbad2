//! The S3 operations on a bucket's ownership controls. Each setting describes what the gateway does
//! anyway. It is stored because tools such as OpenTofu read it back.

use http::StatusCode;
use s3s::{S3Result, dto::*, s3_error};
use strongroom_policy::Action;

use crate::{call::S3Call, errors, gateway::S3Gateway, records::Ownership};

const NAMES: [(Ownership, &str); 3] = [
    (Ownership::BucketOwnerEnforced, ObjectOwnership::BUCKET_OWNER_ENFORCED),
    (Ownership::BucketOwnerPreferred, ObjectOwnership::BUCKET_OWNER_PREFERRED),
    (Ownership::ObjectWriter, ObjectOwnership::OBJECT_WRITER),
];

fn parse(name: &str) -> Option<Ownership> {
    NAMES.iter().find(|(_, known)| *known == name).map(|(ownership, _)| *ownership)
}

/// Handles S3's `GetBucketOwnershipControls`, which fails if the controls were deleted.
pub(super) async fn get_bucket_ownership_controls(
    gateway: &S3Gateway,
    call: &S3Call,
    input: GetBucketOwnershipControlsInput,
) -> S3Result<GetBucketOwnershipControlsOutput> {
    let allowed =
        gateway.authorize(call, Action::GetBucketOwnershipControls, &input.bucket, "").await?;
    let found = NAMES.iter().find(|(ownership, _)| *ownership == allowed.bucket.record.ownership);
    let (_, name) = found.ok_or_else(|| {
        let (code, message) =
            ("OwnershipControlsNotFoundError", "The bucket has no ownership controls.");
        errors::custom_s3_error(StatusCode::NOT_FOUND, code, message)
    })?;
    let rules =
        vec![OwnershipControlsRule { object_ownership: ObjectOwnership::from_static(name) }];
    Ok(GetBucketOwnershipControlsOutput { ownership_controls: Some(OwnershipControls { rules }) })
}

/// Handles S3's `PutBucketOwnershipControls`.
pub(super) async fn put_bucket_ownership_controls(
    gateway: &S3Gateway,
    call: &S3Call,
    input: PutBucketOwnershipControlsInput,
) -> S3Result<PutBucketOwnershipControlsOutput> {
    gateway.authorize(call, Action::PutBucketOwnershipControls, &input.bucket, "").await?;
    let ownership = match input.ownership_controls.rules.as_slice() {
        [rule] => parse(rule.object_ownership.as_str()),
        _ => None,
    };
    let ownership = ownership.ok_or_else(|| {
        s3_error!(
            MalformedXML,
            "Send one rule, with BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter."
        )
    })?;
    gateway.change_bucket(&input.bucket, |bucket| bucket.ownership = ownership).await?;
    Ok(PutBucketOwnershipControlsOutput {})
}

/// Handles S3's `DeleteBucketOwnershipControls`, which needs `s3:PutBucketOwnershipControls`.
pub(super) async fn delete_bucket_ownership_controls(
    gateway: &S3Gateway,
    call: &S3Call,
    input: DeleteBucketOwnershipControlsInput,
) -> S3Result<DeleteBucketOwnershipControlsOutput> {
    gateway.authorize(call, Action::PutBucketOwnershipControls, &input.bucket, "").await?;
    gateway.change_bucket(&input.bucket, |bucket| bucket.ownership = Ownership::Deleted).await?;
    Ok(DeleteBucketOwnershipControlsOutput {})
}
