//! The S3 operations on bucket tags. Tags do not affect access decisions.

use s3s::{S3Result, dto::*, s3_error};
use strongroom_base::limits::gateway::BUCKET_TAGS_MAX;
use strongroom_policy::Action;

use super::tags;
use crate::{
    access::no_such_bucket,
    call::S3Call,
    gateway::S3Gateway,
    layout,
    records::{self, BucketTags, StringPairs},
};

/// Handles S3's `GetBucketTagging`. Ignores tags that an earlier bucket with the same name left
/// behind.
pub(super) async fn get_bucket_tagging(
    gateway: &S3Gateway,
    call: &S3Call,
    input: GetBucketTaggingInput,
) -> S3Result<GetBucketTaggingOutput> {
    let bucket = gateway.authorize(call, Action::GetBucketTagging, &input.bucket, "").await?.bucket;
    let found =
        gateway.catalog.read::<BucketTags>(&layout::bucket_tags_path(&input.bucket)).await?;
    let current = found.filter(|it| it.record.bucket_created == bucket.record.created);
    let current = current.ok_or_else(|| s3_error!(NoSuchTagSet, "The bucket has no tags."))?;
    Ok(GetBucketTaggingOutput { tag_set: tags::to_tag_set(current.record.tags) })
}

/// Handles S3's `PutBucketTagging`, which replaces all of a bucket's tags.
pub(super) async fn put_bucket_tagging(
    gateway: &S3Gateway,
    call: &S3Call,
    input: PutBucketTaggingInput,
) -> S3Result<PutBucketTaggingOutput> {
    gateway.authorize(call, Action::PutBucketTagging, &input.bucket, "").await?;
    replace_bucket_tags(
        gateway,
        &input.bucket,
        tags::from_tag_set(input.tagging.tag_set, BUCKET_TAGS_MAX)?,
    )
    .await?;
    Ok(PutBucketTaggingOutput {})
}

/// Handles S3's `DeleteBucketTagging`, which needs the permission `s3:PutBucketTagging`.
pub(super) async fn delete_bucket_tagging(
    gateway: &S3Gateway,
    call: &S3Call,
    input: DeleteBucketTaggingInput,
) -> S3Result<DeleteBucketTaggingOutput> {
    gateway.authorize(call, Action::PutBucketTagging, &input.bucket, "").await?;
    replace_bucket_tags(gateway, &input.bucket, StringPairs::new()).await?;
    Ok(DeleteBucketTaggingOutput {})
}

/// Stores an S3 bucket's new tags under the bucket's lock, or removes their record if there are
/// none.
async fn replace_bucket_tags(gateway: &S3Gateway, name: &str, tags: StringPairs) -> S3Result<()> {
    let _exclusive_lock = gateway.locks.lock_for(name, "").write().await;
    let _bucket_guard = gateway.locks.buckets.read().await;
    let bucket =
        gateway.catalog.read(&layout::bucket_path(name)).await?.ok_or_else(no_such_bucket)?;
    if tags.is_empty() {
        return gateway.store.remove(&layout::bucket_tags_path(name), None).await;
    }
    write_bucket_tags(gateway, name, &bucket.record, tags).await
}

/// Writes the record of a bucket's tags. The caller must hold the bucket's lock.
pub(super) async fn write_bucket_tags(
    gateway: &S3Gateway,
    name: &str,
    bucket: &records::Bucket,
    tags: StringPairs,
) -> S3Result<()> {
    let (path, record) =
        (layout::bucket_tags_path(name), BucketTags { bucket_created: bucket.created, tags });
    gateway.catalog.write(&path, &record, gateway.store.read(&path).await?.as_ref()).await
}

/// Returns the tags in the body of a `CreateBucket` request.
pub(super) fn tags_of_new_bucket(input: &CreateBucketInput) -> S3Result<StringPairs> {
    let sent = input.create_bucket_configuration.as_ref().and_then(|it| it.tags.clone());
    tags::from_tag_set(sent.unwrap_or_default(), BUCKET_TAGS_MAX)
}
