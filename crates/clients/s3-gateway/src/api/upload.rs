//! The S3 operations that write whole objects: uploads, copies and deletions.

use futures::{StreamExt as _, stream};
use s3s::{S3ErrorCode, S3Result, dto::*, s3_error};
use strongroom_base::limits::gateway::{BODY_BYTES_MAX, DELETIONS_MAX};
use strongroom_policy::Action;

use super::{
    conditions,
    download::ReadableObject,
    new_object::{WEBSITE_REDIRECT_HEADER, prepare_new_object},
    receive::IncomingContent,
    require_no_version,
};
use crate::{
    access::BucketAuthorizer,
    call::S3Call,
    catalog::CONCURRENT_READS_MAX,
    checksum::{Algorithm, with_checksum},
    content::{self, ObjectDataKeys},
    gateway::S3Gateway,
    objects::delete_bodies,
    records::{Object, Time},
};

/// Handles S3's `PutObject`: encrypts the request's body, and stores it as an object that replaces
/// any with the same name.
pub(super) async fn put_object(
    gateway: &S3Gateway,
    call: &S3Call,
    input: PutObjectInput,
) -> S3Result<PutObjectOutput> {
    let incoming = IncomingContent::from_request(call, input.body)?;
    let authorizer = gateway.authorizer(call, &input.bucket).await?;
    let new = prepare_new_object(gateway, call, &authorizer, input.key).await?;
    let object = write_object(gateway, call, &input.bucket, new, incoming).await?;
    let checksum_type =
        object.checksum.as_ref().map(|it| ChecksumType::from_static(it.checksum_type()));
    let output =
        PutObjectOutput { e_tag: Some(object.e_tag()), checksum_type, ..Default::default() };
    Ok(with_checksum!(output, object.checksum))
}

/// Handles `CopyObject`. The content is decrypted and encrypted again, because a data key is bound
/// to its object's name.
pub(super) async fn copy_object(
    gateway: &S3Gateway,
    call: &S3Call,
    input: CopyObjectInput,
) -> S3Result<CopyObjectOutput> {
    let is_copied = |directive| match call.header(directive) {
        None | Some("COPY") => Ok(true),
        Some("REPLACE") => Ok(false),
        Some(_) => Err(s3_error!(InvalidArgument, "{directive} must be COPY or REPLACE.")),
    };
    let source = ReadableObject::open_copy_source(gateway, call, &input.copy_source).await?;
    let bytes = source.object.size_bytes();
    if bytes > BODY_BYTES_MAX {
        return Err(content::entity_too_large());
    }
    let authorizer = gateway.authorizer(call, &input.bucket).await?;
    let (mut object, keys) = prepare_new_object(gateway, call, &authorizer, input.key).await?;
    if is_copied("x-amz-metadata-directive")? {
        let copied =
            source.object.client_headers().filter(|(name, _)| *name != WEBSITE_REDIRECT_HEADER);
        object.headers.retain(|name, _| name == WEBSITE_REDIRECT_HEADER);
        object.headers.extend(copied.map(|(name, value)| (name.clone(), value.clone())));
    }
    if is_copied("x-amz-tagging-directive")? {
        object.tags.clone_from(&source.object.tags);
    }
    let algorithm = call.header("x-amz-checksum-algorithm").map(Algorithm::parse).transpose()?;
    let algorithm = algorithm.or(source.object.checksum.as_ref().map(|it| it.algorithm));
    let (plaintext, _) = source.read_range(gateway, call, 0..bytes).await?;
    let incoming = IncomingContent::from_copy_source(plaintext, algorithm);
    call.allow_early_response();
    let object = write_object(gateway, call, &input.bucket, (object, keys), incoming).await?;
    let (e_tag, last_modified) = (Some(object.e_tag()), Some(object.modified.to_timestamp()));
    let checksum_type =
        object.checksum.as_ref().map(|it| ChecksumType::from_static(it.checksum_type()));
    let result = CopyObjectResult { e_tag, last_modified, checksum_type, ..Default::default() };
    Ok(CopyObjectOutput {
        copy_object_result: Some(with_checksum!(result, object.checksum)),
        ..Default::default()
    })
}

/// Encrypts and stores an S3 object's content, and then writes its record if the request's
/// conditions hold. Otherwise deletes the content again.
async fn write_object(
    gateway: &S3Gateway,
    call: &S3Call,
    bucket: &str,
    (mut object, keys): (Object, ObjectDataKeys),
    incoming: IncomingContent<'_>,
) -> S3Result<Object> {
    let received = incoming.store(gateway, &object, &keys).await?;
    object.etag = received.etag;
    (object.bodies, object.checksum) = (vec![received.body], received.checksum);
    object.embedded_body = received.embedded_body;
    let locked_name = gateway.lock_object_name(bucket, &object.name).await;
    match locked_name.and_then(|locked_name| {
        conditions::require_write_conditions(call, &locked_name).map(|()| locked_name)
    }) {
        Ok(locked_name) => {
            object.modified = Time::now();
            locked_name.replace(Some(&object)).await?;
            Ok(object)
        }
        Err(error) => {
            delete_bodies(&gateway.store, object.body_files()).await;
            Err(error)
        }
    }
}

/// Handles S3's `DeleteObject`, which also succeeds for a missing object unless the request has
/// `If-Match`.
pub(super) async fn delete_object(
    gateway: &S3Gateway,
    call: &S3Call,
    input: DeleteObjectInput,
) -> S3Result<DeleteObjectOutput> {
    call.require_plain_write()?;
    gateway.authorize(call, Action::DeleteObject, &input.bucket, &input.key).await?;
    let locked_name = gateway.lock_object_name(&input.bucket, &input.key).await?;
    conditions::require_write_conditions(call, &locked_name)?;
    locked_name.replace(None).await.map(|()| DeleteObjectOutput::default())
}

/// Handles S3's `DeleteObjects`: authorises and deletes each listed object separately, and reports
/// the result of each.
pub(super) async fn delete_objects(
    gateway: &S3Gateway,
    call: &S3Call,
    input: DeleteObjectsInput,
) -> S3Result<DeleteObjectsOutput> {
    let Delete { objects, quiet } = input.delete;
    if !(1..=DELETIONS_MAX).contains(&objects.len()) || objects.iter().any(|it| it.key.is_empty()) {
        return Err(s3_error!(MalformedXML, "The request must name 1 to {DELETIONS_MAX} objects."));
    }
    let (authorizer, bucket) = (&gateway.authorizer(call, &input.bucket).await?, &input.bucket);
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    // Delete the first object on its own, so that a wrong signature costs no more than one call to
    // the cluster.
    let (first, others) = objects.split_at(1);
    for group in [first].into_iter().chain(others.chunks(CONCURRENT_READS_MAX)) {
        let deletions: Vec<_> = group
            .iter()
            .map(|identifier| delete_listed_object(gateway, authorizer, bucket, identifier))
            .collect();
        let results: Vec<_> =
            stream::iter(deletions).buffered(CONCURRENT_READS_MAX).collect().await;
        for (identifier, result) in group.iter().zip(results) {
            let (key, version_id) = (Some(identifier.key.clone()), identifier.version_id.clone());
            match result {
                Ok(()) => deleted.push(DeletedObject { key, version_id, ..Default::default() }),
                Err(error) if is_per_object_error(error.code()) => {
                    let (code, message) =
                        (Some(error.code().as_str().to_owned()), error.message().map(Into::into));
                    errors.push(Error { code, key, message, version_id });
                }
                Err(error) => return Err(error),
            }
        }
    }
    let deleted = (quiet != Some(true)).then_some(deleted);
    Ok(DeleteObjectsOutput { deleted, errors: Some(errors), request_charged: None })
}

/// Returns whether S3's `DeleteObjects` reports this error for one object and continues, instead of
/// failing as a whole.
fn is_per_object_error(code: &S3ErrorCode) -> bool {
    matches!(
        code,
        S3ErrorCode::AccessDenied | S3ErrorCode::NoSuchVersion | S3ErrorCode::PreconditionFailed
    )
}

/// Authorises and deletes one object of an S3 `DeleteObjects` request, if its entity tag, size and
/// time match those given.
async fn delete_listed_object(
    gateway: &S3Gateway,
    authorizer: &BucketAuthorizer<'_>,
    bucket: &str,
    identifier: &ObjectIdentifier,
) -> S3Result<()> {
    authorizer.authorize(Action::DeleteObject, &identifier.key, Vec::new()).await?;
    require_no_version(identifier.version_id.as_deref())
        .map_err(|_| s3_error!(NoSuchVersion, "The gateway keeps no versions of objects."))?;
    let locked_name = gateway.lock_object_name(bucket, &identifier.key).await?;
    let matches_conditions = |object: &Object| {
        identifier
            .e_tag
            .as_ref()
            .is_none_or(|tag| conditions::etag_list_matches(tag.value(), object))
            && identifier.size.is_none_or(|size| size == object.size_bytes().cast_signed())
            && identifier
                .last_modified_time
                .as_ref()
                .is_none_or(|time| *time == object.modified.to_timestamp())
    };
    if locked_name.current.as_ref().is_none_or(matches_conditions) {
        locked_name.replace(None).await
    } else {
        Err(s3_error!(PreconditionFailed, "The object has another ETag, size or time."))
    }
}
