//! The S3 operations on multipart uploads in progress. All parts share the data keys of their
//! upload, and each is stored as one body.

use futures::{StreamExt as _, TryStreamExt as _};
use s3s::{
    S3Error, S3Result,
    dto::{self, *},
    s3_error,
};
use strongroom_base::limits::gateway::PARTS_MAX;
use strongroom_policy::Action;

use super::{
    account_as_initiator, account_as_owner, download::ReadableObject,
    new_object::prepare_new_object, page_size, receive::IncomingContent,
};
use crate::{
    access::BucketAuthorizer,
    call::S3Call,
    catalog::VersionedRecord,
    checksum::{self, Algorithm, with_checksum},
    content::ObjectDataKeys,
    encryption::SSE_C_PREFIX,
    gateway::S3Gateway,
    layout,
    objects::delete_bodies,
    records::{Id, Object, Part, Time, Upload, UploadState},
};

/// The prefixes of the condition keys that describe the object, and so are stored with a multipart
/// upload.
const OBJECT_CONDITION_KEY_PREFIXES: [&str; 2] =
    ["s3:x-amz-server-side-encryption", "s3:x-amz-acl"];

/// Builds S3's `NoSuchUpload` error for a multipart upload that does not exist.
pub(super) fn no_such_upload() -> S3Error {
    s3_error!(NoSuchUpload, "The upload does not exist. It may have been completed or aborted.")
}

/// A multipart upload as a request identifies it: by bucket, object name and upload id. It may not
/// exist.
pub(super) struct MultipartUploadRef<'a> {
    /// The S3 gateway whose object store holds the upload's records.
    pub(super) gateway: &'a S3Gateway,
    pub(super) bucket_name: &'a str,
    pub(super) object_name: &'a str,
    pub(super) upload_id: Id,
}

impl<'a> MultipartUploadRef<'a> {
    pub(super) fn new(
        gateway: &'a S3Gateway,
        bucket_name: &'a str,
        object_name: &'a str,
        id: &str,
    ) -> S3Result<Self> {
        Ok(Self {
            gateway,
            bucket_name,
            object_name,
            upload_id: Id::parse(id).ok_or_else(no_such_upload)?,
        })
    }

    /// Returns the path of the multipart upload's record in the object store.
    pub(super) fn record_path(&self) -> String {
        layout::upload_path(self.bucket_name, self.object_name, self.upload_id)
    }

    /// Reads the multipart upload's record in any state, or fails with `NoSuchUpload`.
    pub(super) async fn read(&self) -> S3Result<VersionedRecord<Upload>> {
        self.gateway.catalog.read(&self.record_path()).await?.ok_or_else(no_such_upload)
    }

    /// Reads the multipart upload's record, and fails with `NoSuchUpload` unless parts can still be
    /// added.
    async fn read_if_open(&self) -> S3Result<Upload> {
        Some(self.read().await?.record)
            .filter(|it| it.state == UploadState::Open)
            .ok_or_else(no_such_upload)
    }

    /// Has the cluster authorise writing part `number`, and returns the upload with its data keys.
    async fn authorize_part(
        &self,
        call: &S3Call,
        number: i32,
    ) -> S3Result<(Upload, ObjectDataKeys)> {
        if !(1..=PARTS_MAX).contains(&number) {
            return Err(s3_error!(
                InvalidArgument,
                "The number of a part must be from 1 to {PARTS_MAX}."
            ));
        }
        let (mut authorizer, upload) =
            (self.gateway.authorizer(call, self.bucket_name).await?, self.read_if_open().await);
        let upload = authorizer
            .reveal_error_if_authorized(Action::PutObject, self.object_name, upload)
            .await?;
        restore_upload_condition_values(&mut authorizer, &upload.object);
        let keys = authorizer
            .authorize_decryption(
                Action::PutObject,
                self.object_name,
                &upload.object.encryption,
                SSE_C_PREFIX,
            )
            .await?;
        upload.object.encryption.set_response_headers(call);
        Ok((upload, keys))
    }

    /// Stores a part's content and writes its record.
    ///
    /// If it replaces an earlier part, the earlier body is left to the sweep, because another
    /// gateway may be completing the upload with it.
    async fn write_part(
        &self,
        number: i32,
        (upload, keys): (Upload, ObjectDataKeys),
        mut incoming: IncomingContent<'_>,
    ) -> S3Result<Part> {
        let S3Gateway { store, catalog, locks, .. } = self.gateway;
        if let Some(algorithm) = upload.algorithm
            && *incoming.checksum_algorithm.get_or_insert(algorithm) != algorithm
        {
            return Err(s3_error!(
                InvalidRequest,
                "The checksums of this upload are {}.",
                algorithm.name()
            ));
        }
        incoming.part = Some(number);
        let received = incoming.store(self.gateway, &upload.object, &keys).await?;
        let (etag, checksum, body) = (received.etag, received.checksum, received.body);
        let _upload_guard = locks.lock_for(self.bucket_name, self.object_name).read().await;
        if let Err(error) = self.read_if_open().await {
            delete_bodies(store, &[body]).await;
            return Err(error);
        }
        let (path, part) = (
            layout::part_path(self.upload_id, number),
            Part { number, modified: Time::now(), etag, checksum, body },
        );
        catalog.write(&path, &part, store.read(&path).await?.as_ref()).await?;
        Ok(part)
    }
}

/// Makes policies see the encryption and ACL settings with which the upload began, because its
/// later requests don't repeat them.
pub(super) fn restore_upload_condition_values(
    authorizer: &mut BucketAuthorizer<'_>,
    object: &Object,
) {
    authorizer.condition_values.retain(|key, _| !is_object_condition_key(key));
    authorizer.condition_values.extend(object.multipart.clone().unwrap_or_default());
}

/// Returns whether a policy condition key describes an S3 object's encryption or ACL, and so is
/// stored with a multipart upload.
fn is_object_condition_key(key: &str) -> bool {
    OBJECT_CONDITION_KEY_PREFIXES.iter().any(|start| key.starts_with(start))
}

/// Handles S3's `CreateMultipartUpload`: chooses the data keys and checksum for all parts, and
/// stores the upload's record.
pub(super) async fn create_multipart_upload(
    gateway: &S3Gateway,
    call: &S3Call,
    input: CreateMultipartUploadInput,
) -> S3Result<CreateMultipartUploadOutput> {
    let algorithm = call.header("x-amz-checksum-algorithm").map(Algorithm::parse).transpose()?;
    let full_checksum = match (call.header("x-amz-checksum-type"), algorithm) {
        (None, _) => algorithm == Some(Algorithm::Crc64Nvme),
        (Some("FULL_OBJECT"), Some(algorithm)) if algorithm.crc().is_some() => true,
        (Some("COMPOSITE"), Some(algorithm)) if algorithm != Algorithm::Crc64Nvme => false,
        _ => {
            return Err(s3_error!(
                InvalidRequest,
                "The algorithm of the checksum can't have this type."
            ));
        }
    };
    let authorizer = gateway.authorizer(call, &input.bucket).await?;
    let (mut object, _) = prepare_new_object(gateway, call, &authorizer, input.key.clone()).await?;
    object.multipart = Some(
        authorizer
            .condition_values
            .into_iter()
            .filter(|(key, _)| is_object_condition_key(key))
            .collect(),
    );
    let (id, _bucket_guard) =
        (object.id, gateway.lock_object_name(&input.bucket, &input.key).await?);
    let upload = Upload { object, algorithm, full_checksum, state: UploadState::Open };
    gateway
        .catalog
        .write(&layout::upload_path(&input.bucket, &input.key, id), &upload, None)
        .await?;
    Ok(CreateMultipartUploadOutput {
        bucket: Some(input.bucket.clone()),
        key: Some(input.key),
        upload_id: Some(id.to_string()),
        checksum_algorithm: algorithm.map(|it| it.name().into()),
        checksum_type: algorithm
            .map(|_| ChecksumType::from_static(checksum::checksum_type_name(full_checksum))),
        ..Default::default()
    })
}

/// Handles S3's `UploadPart`: encrypts and stores one part under its multipart upload's data keys.
pub(super) async fn upload_part(
    gateway: &S3Gateway,
    call: &S3Call,
    input: UploadPartInput,
) -> S3Result<UploadPartOutput> {
    let upload_ref = MultipartUploadRef::new(gateway, &input.bucket, &input.key, &input.upload_id)?;
    let incoming = IncomingContent::from_request(call, input.body)?;
    let upload_and_keys = upload_ref.authorize_part(call, input.part_number).await?;
    let part = upload_ref.write_part(input.part_number, upload_and_keys, incoming).await?;
    let output = UploadPartOutput { e_tag: Some(ETag::Strong(part.etag)), ..Default::default() };
    Ok(with_checksum!(output, part.checksum))
}

/// Handles S3's `UploadPartCopy`: decrypts a range of an existing object, and stores it as a part
/// of a multipart upload.
pub(super) async fn upload_part_copy(
    gateway: &S3Gateway,
    call: &S3Call,
    input: UploadPartCopyInput,
) -> S3Result<UploadPartCopyOutput> {
    let upload_ref = MultipartUploadRef::new(gateway, &input.bucket, &input.key, &input.upload_id)?;
    let source = ReadableObject::open_copy_source(gateway, call, &input.copy_source).await?;
    let bytes = source.object.size_bytes();
    let range = match call.header("x-amz-copy-source-range").map(Range::parse) {
        None => 0..bytes,
        Some(Ok(Range::Int { first, last: Some(last) })) if first <= last && last < bytes => {
            first..last + 1
        }
        Some(_) => {
            return Err(s3_error!(
                InvalidArgument,
                "The range must be bytes=FIRST-LAST, within {bytes} bytes."
            ));
        }
    };
    let upload_and_keys = upload_ref.authorize_part(call, input.part_number).await?;
    let (plaintext, _) = source.read_range(gateway, call, range).await?;
    let incoming = IncomingContent::from_copy_source(plaintext, None);
    call.allow_early_response();
    let part = upload_ref.write_part(input.part_number, upload_and_keys, incoming).await?;
    let (e_tag, last_modified) =
        (Some(ETag::Strong(part.etag)), Some(part.modified.to_timestamp()));
    let result = CopyPartResult { e_tag, last_modified, ..Default::default() };
    Ok(UploadPartCopyOutput {
        copy_part_result: Some(with_checksum!(result, part.checksum)),
        ..Default::default()
    })
}

/// Handles S3's `ListParts`: returns a page of a multipart upload's parts, without checksums that
/// could reveal encrypted content.
pub(super) async fn list_parts(
    gateway: &S3Gateway,
    call: &S3Call,
    input: ListPartsInput,
) -> S3Result<ListPartsOutput> {
    let account = gateway
        .authorize(call, Action::ListMultipartUploadParts, &input.bucket, &input.key)
        .await?
        .account;
    let upload_ref = MultipartUploadRef::new(gateway, &input.bucket, &input.key, &input.upload_id)?;
    let (upload, page_size_max) = (upload_ref.read().await?.record, page_size(input.max_parts)?);
    let after = input.part_number_marker.unwrap_or(0);
    let mut paths = gateway.store.paths(layout::parts_folder(upload_ref.upload_id));
    paths.skip_through(layout::part_path(upload_ref.upload_id, after.clamp(0, PARTS_MAX)));
    let later = gateway.catalog.read_paths::<Part>(paths).boxed();
    let later = later.try_filter_map(|(_, intact)| std::future::ready(Ok(intact)));
    let mut parts: Vec<Part> = later.take(page_size_max + 1).try_collect().await?;
    let is_truncated = Some(parts.len() > page_size_max);
    parts.truncate(page_size_max);
    let encryption = &upload.object.encryption;
    let shows_checksums =
        encryption.has_valid_customer_key(call)? || !encryption.mode.hides_digests();
    let shown = |part: Part| {
        let shown = dto::Part {
            part_number: Some(part.number),
            e_tag: Some(ETag::Strong(part.etag)),
            last_modified: Some(part.modified.to_timestamp()),
            size: Some(part.body.bytes.cast_signed()),
            ..Default::default()
        };
        with_checksum!(shown, part.checksum.filter(|_| shows_checksums))
    };
    Ok(ListPartsOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        max_parts: page_size_max.try_into().ok(),
        part_number_marker: Some(after),
        next_part_number_marker: parts.last().map(|part| part.number),
        is_truncated,
        parts: Some(parts.into_iter().map(shown).collect()),
        checksum_algorithm: upload.algorithm.map(|it| it.name().into()),
        checksum_type: upload
            .algorithm
            .map(|_| ChecksumType::from_static(checksum::checksum_type_name(upload.full_checksum))),
        initiator: Some(account_as_initiator(&account)),
        owner: Some(account_as_owner(&account)),
        storage_class: Some(StorageClass::from_static(
            gateway.store.effective_class(upload.object.class).name(),
        )),
        ..Default::default()
    })
}
