//! The handlers of the S3 operations. The `s3s` crate identifies the operation, and parses and
//! writes XML.
//!
//! Each handler has the cluster authorise its action before it changes or returns anything.

mod acl;
mod attributes;
mod bucket_tags;
mod buckets;
mod completion;
mod conditions;
mod download;
mod lists;
mod multipart;
mod new_object;
mod ownership;
mod public_access;
mod receive;
mod restore;
mod suffixed_etags;
mod tags;
mod upload;

use std::sync::Arc;

use s3s::{S3, S3Request, S3Response, S3Result, dto, s3_error};

use crate::{call::S3Call, gateway::S3Gateway};

/// The gateway's implementation of the S3 operations, which `s3s` calls.
pub(crate) struct S3Operations(pub(crate) Arc<S3Gateway>);

macro_rules! operations {
    ($($module:ident::$name:ident($input:ident) -> $output:ident;)+) => {
        #[async_trait::async_trait]
        impl S3 for S3Operations {
            $(
                async fn $name(&self, request: S3Request<dto::$input>) -> S3Result<S3Response<dto::$output>> {
                    let call: &Arc<S3Call> = request.extensions.get().ok_or_else(|| s3_error!(AccessDenied))?;
                    call.progress.operation.get_or_init(|| stringify!($input).trim_end_matches("Input"));
                    require_no_version(call.query.get("versionId").map(String::as_str))?;
                    self.0.verify(call).await?;
                    let result = $module::$name(&self.0, call, request.input).await;
                    if let Err(error) = &result {
                        call.set_error_subject(error, call.bucket_and_key());
                    }
                    result.map(S3Response::new)
                }
            )+
        }
    };
}

operations! {
    buckets::create_bucket(CreateBucketInput) -> CreateBucketOutput;
    buckets::delete_bucket(DeleteBucketInput) -> DeleteBucketOutput;
    buckets::head_bucket(HeadBucketInput) -> HeadBucketOutput;
    buckets::get_bucket_location(GetBucketLocationInput) -> GetBucketLocationOutput;
    buckets::get_bucket_versioning(GetBucketVersioningInput) -> GetBucketVersioningOutput;
    buckets::get_bucket_encryption(GetBucketEncryptionInput) -> GetBucketEncryptionOutput;
    buckets::put_bucket_encryption(PutBucketEncryptionInput) -> PutBucketEncryptionOutput;
    buckets::delete_bucket_encryption(DeleteBucketEncryptionInput) -> DeleteBucketEncryptionOutput;
    buckets::get_bucket_policy(GetBucketPolicyInput) -> GetBucketPolicyOutput;
    buckets::put_bucket_policy(PutBucketPolicyInput) -> PutBucketPolicyOutput;
    buckets::delete_bucket_policy(DeleteBucketPolicyInput) -> DeleteBucketPolicyOutput;
    bucket_tags::get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput;
    bucket_tags::put_bucket_tagging(PutBucketTaggingInput) -> PutBucketTaggingOutput;
    bucket_tags::delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput;
    ownership::get_bucket_ownership_controls(GetBucketOwnershipControlsInput) -> GetBucketOwnershipControlsOutput;
    ownership::put_bucket_ownership_controls(PutBucketOwnershipControlsInput) -> PutBucketOwnershipControlsOutput;
    ownership::delete_bucket_ownership_controls(DeleteBucketOwnershipControlsInput)
        -> DeleteBucketOwnershipControlsOutput;
    public_access::get_bucket_policy_status(GetBucketPolicyStatusInput) -> GetBucketPolicyStatusOutput;
    public_access::get_public_access_block(GetPublicAccessBlockInput) -> GetPublicAccessBlockOutput;
    public_access::put_public_access_block(PutPublicAccessBlockInput) -> PutPublicAccessBlockOutput;
    public_access::delete_public_access_block(DeletePublicAccessBlockInput) -> DeletePublicAccessBlockOutput;
    lists::list_buckets(ListBucketsInput) -> ListBucketsOutput;
    lists::list_objects(ListObjectsInput) -> ListObjectsOutput;
    lists::list_objects_v2(ListObjectsV2Input) -> ListObjectsV2Output;
    lists::list_object_versions(ListObjectVersionsInput) -> ListObjectVersionsOutput;
    lists::list_multipart_uploads(ListMultipartUploadsInput) -> ListMultipartUploadsOutput;
    download::get_object(GetObjectInput) -> GetObjectOutput;
    download::head_object(HeadObjectInput) -> HeadObjectOutput;
    restore::restore_object(RestoreObjectInput) -> RestoreObjectOutput;
    acl::get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput;
    acl::put_bucket_acl(PutBucketAclInput) -> PutBucketAclOutput;
    acl::get_object_acl(GetObjectAclInput) -> GetObjectAclOutput;
    acl::put_object_acl(PutObjectAclInput) -> PutObjectAclOutput;
    attributes::get_object_attributes(GetObjectAttributesInput) -> GetObjectAttributesOutput;
    upload::put_object(PutObjectInput) -> PutObjectOutput;
    upload::copy_object(CopyObjectInput) -> CopyObjectOutput;
    upload::delete_object(DeleteObjectInput) -> DeleteObjectOutput;
    upload::delete_objects(DeleteObjectsInput) -> DeleteObjectsOutput;
    tags::get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput;
    tags::put_object_tagging(PutObjectTaggingInput) -> PutObjectTaggingOutput;
    tags::delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput;
    multipart::create_multipart_upload(CreateMultipartUploadInput) -> CreateMultipartUploadOutput;
    multipart::upload_part(UploadPartInput) -> UploadPartOutput;
    multipart::upload_part_copy(UploadPartCopyInput) -> UploadPartCopyOutput;
    multipart::list_parts(ListPartsInput) -> ListPartsOutput;
    completion::complete_multipart_upload(CompleteMultipartUploadInput)
        -> CompleteMultipartUploadOutput;
    completion::abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput;
}

/// Refuses any version id except `null`, the only version that objects have, as in an Amazon S3
/// bucket without versioning.
fn require_no_version(version: Option<&str>) -> S3Result<()> {
    match version {
        None | Some("null") => Ok(()),
        Some(_) => Err(s3_error!(InvalidArgument, "The gateway keeps no versions of objects.")),
    }
}

/// Returns the owner to report for a bucket or object, which is always the account.
fn account_as_owner(account: &str) -> dto::Owner {
    dto::Owner { id: Some(account.to_owned()), display_name: Some(account.to_owned()) }
}

/// Returns the initiator to report for a multipart upload. It is the account, because the upload's
/// record does not name its caller.
fn account_as_initiator(account: &str) -> dto::Initiator {
    dto::Initiator { id: Some(account.to_owned()), display_name: Some(account.to_owned()) }
}

/// Returns the number of entries for a page of a listing: at most 1,000, as in Amazon S3.
fn page_size(requested: Option<i32>) -> S3Result<usize> {
    usize::try_from(requested.unwrap_or(1000).min(1000))
        .map_err(|_| s3_error!(InvalidArgument, "The size of a page can't be negative."))
}
