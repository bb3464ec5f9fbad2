//! Completes and aborts multipart uploads. No content is copied: the object's record refers to the
//! parts' bodies.
//!
//! Both operations first change the upload's record with a conditional write. So an abort never
//! deletes the bodies of an object, even after a crash in the middle of a completion.

use data_encoding::HEXLOWER;
use futures::{StreamExt as _, TryStreamExt as _};
use s3s::{
    S3ErrorCode, S3Result,
    crypto::{Checksum as _, Md5},
    dto::*,
    s3_error,
};
use strongroom_base::limits::gateway::PART_BYTES_MIN;
use strongroom_policy::Action;

use super::{
    conditions,
    multipart::{MultipartUploadRef, no_such_upload, restore_upload_condition_values},
};
use crate::{
    call::S3Call,
    catalog::{CONCURRENT_READS_MAX, VersionedRecord},
    checksum::{self, field, with_checksum},
    digests,
    encryption::SSE_C_PREFIX,
    errors,
    gateway::S3Gateway,
    layout,
    objects::delete_bodies,
    records::{Object, Part, Time, Upload, UploadState},
};

/// Handles S3's `CompleteMultipartUpload`: turns the listed parts into an object, without copying
/// their content.
pub(super) async fn complete_multipart_upload(
    gateway: &S3Gateway,
    call: &S3Call,
    input: CompleteMultipartUploadInput,
) -> S3Result<CompleteMultipartUploadOutput> {
    let upload_ref = MultipartUploadRef::new(gateway, &input.bucket, &input.key, &input.upload_id)?;
    let mut authorizer = gateway.authorizer(call, &input.bucket).await?;
    let (target, has_checksum) = authorizer
        .reveal_error_if_authorized(Action::PutObject, &input.key, upload_ref.target_object().await)
        .await?;
    restore_upload_condition_values(&mut authorizer, &target);
    if has_checksum && target.encryption.mode.hides_digests() {
        // The response contains a digest of the content, so the caller must be able to decrypt it.
        authorizer
            .authorize_decryption(Action::PutObject, &input.key, &target.encryption, SSE_C_PREFIX)
            .await?;
    } else {
        authorizer.authorize(Action::PutObject, &input.key, Vec::new()).await?;
        target.encryption.has_valid_customer_key(call)?;
    }
    let mut listed = input.multipart_upload.and_then(|upload| upload.parts).unwrap_or_default();
    listed.iter().try_for_each(require_supported_checksums)?;
    if !has_checksum && target.encryption.mode.hides_digests() {
        // The caller has not proved access to the key, so the response must not confirm a guessed
        // checksum of a part.
        for part in &mut listed {
            let (part_number, e_tag) = (part.part_number, part.e_tag.take());
            *part = CompletedPart { part_number, e_tag, ..Default::default() };
        }
    }
    target.encryption.set_response_headers(call);
    call.allow_early_response();
    let object = upload_ref.complete(call, listed).await?;
    let output = CompleteMultipartUploadOutput {
        location: call.progress.url.get().cloned(),
        bucket: Some(input.bucket.clone()),
        key: Some(input.key.clone()),
        e_tag: Some(object.e_tag()),
        checksum_type: object
            .checksum
            .as_ref()
            .map(|it| ChecksumType::from_static(it.checksum_type())),
        ..Default::default()
    };
    Ok(with_checksum!(output, object.checksum))
}

/// Refuses a listed part with a checksum that the gateway can't compare. The pattern names every
/// field, so that a checksum that `s3s` adds is not ignored.
fn require_supported_checksums(part: &CompletedPart) -> S3Result<()> {
    match part {
        CompletedPart {
            checksum_md5: None,
            checksum_sha512: None,
            checksum_xxhash128: None,
            checksum_xxhash3: None,
            checksum_xxhash64: None,
            checksum_crc32: _,
            checksum_crc32c: _,
            checksum_crc64nvme: _,
            checksum_sha1: _,
            checksum_sha256: _,
            e_tag: _,
            part_number: _,
        } => Ok(()),
        _ => Err(s3_error!(
            MalformedXML,
            "The checksum of a part must be CRC32, CRC32C, CRC64NVME, SHA1 or SHA256."
        )),
    }
}

/// Handles S3's `AbortMultipartUpload`: removes the upload's records, and its parts' content if no
/// object can refer to it.
pub(super) async fn abort_multipart_upload(
    gateway: &S3Gateway,
    call: &S3Call,
    input: AbortMultipartUploadInput,
) -> S3Result<AbortMultipartUploadOutput> {
    gateway.authorize(call, Action::AbortMultipartUpload, &input.bucket, &input.key).await?;
    let upload_ref = MultipartUploadRef::new(gateway, &input.bucket, &input.key, &input.upload_id)?;
    if let Some(expected) = call.header(conditions::INITIATED_TIME_HEADER) {
        let initiated = match upload_ref.read().await {
            // With this condition, Amazon S3 reports success for a missing upload.
            Err(error) if *error.code() == S3ErrorCode::NoSuchUpload => {
                return Ok(Default::default());
            }
            // Listings show this time for an upload whose record is damaged.
            Err(error) if errors::is_damage(&error) => Time(0),
            upload => upload?.record.object.modified,
        };
        conditions::require_initiated_at(call, expected, initiated)?;
    }
    let exclusive_lock =
        gateway.locks.lock_for(upload_ref.bucket_name, upload_ref.object_name).write().await;
    let is_unused = upload_ref.abort().await?;
    drop(exclusive_lock);
    upload_ref.remove(|_| is_unused).await.map(|()| Default::default())
}

impl MultipartUploadRef<'_> {
    /// Returns the object that the upload will become, or has already become, and whether it has a
    /// checksum.
    async fn target_object(&self) -> S3Result<(Object, bool)> {
        match self.read().await {
            Err(error) if *error.code() == S3ErrorCode::NoSuchUpload => {
                let found = self
                    .gateway
                    .catalog
                    .read::<Object>(&layout::object_path(self.bucket_name, self.object_name))
                    .await?;
                let object =
                    found.map(|it| it.record).filter(|it| it.id == self.upload_id).ok_or(error)?;
                let has_checksum = object.checksum.is_some();
                Ok((object, has_checksum))
            }
            found => found.map(|it| (it.record.object, it.record.algorithm.is_some())),
        }
    }

    /// Assembles the `listed` parts into the object, writes its record, and removes the upload. A
    /// retry returns the same object.
    async fn complete(&self, call: &S3Call, listed: Vec<CompletedPart>) -> S3Result<Object> {
        let locked_name = self.gateway.lock_object_name(self.bucket_name, self.object_name).await?;
        // The upload is already complete: this is a retry after a lost response.
        if let Some(object) =
            locked_name.current.clone().filter(|object| object.id == self.upload_id)
        {
            drop(locked_name);
            if multipart_etag(&listed) != object.etag {
                return Err(no_such_upload());
            }
            return self.remove(|_| false).await.map(|()| object);
        }
        let upload = self.read().await?;
        if upload.record.state == UploadState::Aborted {
            return Err(no_such_upload());
        }
        conditions::require_write_conditions(call, &locked_name)?;
        let parts: Vec<Part> = self
            .gateway
            .catalog
            .scan_intact(layout::parts_folder(self.upload_id))
            .boxed()
            .try_collect()
            .await?;
        let object = assemble_object(call, &upload.record, &parts, listed)?;
        self.set_state(upload, UploadState::Completing).await?;
        locked_name.replace(Some(&object)).await?;
        self.remove(|part| !object.bodies.contains(&part.body)).await?;
        Ok(object)
    }

    /// Aborts the upload, and returns `true` if no object can refer to its parts' bodies, so that
    /// they may be deleted. It works even if the object store is full.
    async fn abort(&self) -> S3Result<bool> {
        let (store, upload) = match self.read().await {
            Err(error) if errors::is_damage(&error) => return Ok(false),
            found => (&self.gateway.store, found?),
        };
        if upload.record.state == UploadState::Completing {
            return Ok(false);
        }
        if store.local_directory().is_some() {
            return store.remove(&self.record_path(), Some(&upload.version)).await.map(|()| true);
        }
        match self.set_state(upload, UploadState::Aborted).await {
            Err(error) if *error.code() == S3ErrorCode::ServiceUnavailable => Ok(false),
            entered => entered.map(|()| true),
        }
    }

    /// Marks the multipart upload as completing or aborted, unless its record has changed since it
    /// was read.
    async fn set_state(&self, upload: VersionedRecord<Upload>, state: UploadState) -> S3Result<()> {
        self.gateway
            .catalog
            .write(&self.record_path(), &Upload { state, ..upload.record }, Some(&upload.version))
            .await
    }

    /// Removes the records of the upload, and the bodies of its unused parts.
    async fn remove(&self, is_unused: impl Fn(&Part) -> bool + Sync) -> S3Result<()> {
        let (S3Gateway { store, catalog, .. }, is_unused) = (self.gateway, &is_unused);
        store.remove(&self.record_path(), None).await?;
        let remove = |part: Part| async move {
            if is_unused(&part) {
                delete_bodies(store, &[part.body]).await;
            }
            store.remove(&layout::part_path(self.upload_id, part.number), None).await
        };
        let parts = catalog.scan_intact::<Part>(layout::parts_folder(self.upload_id)).boxed();
        let _left_to_the_sweep = parts.try_for_each_concurrent(CONCURRENT_READS_MAX, remove).await;
        Ok(())
    }
}

/// Computes the entity tag of a multipart object: the MD5 of its parts' entity tags, followed by
/// their number.
fn multipart_etag(listed: &[CompletedPart]) -> String {
    let mut md5 = Md5::new();
    for tag in listed.iter().filter_map(|part| part.e_tag.as_ref()) {
        md5.update(&HEXLOWER.decode(tag.value().as_bytes()).unwrap_or_default());
    }
    format!("{}-{}", HEXLOWER.encode(&md5.finalize()), listed.len())
}

/// Validates the `listed` parts and builds the object that consists of them. `stored` must be
/// sorted by part number.
fn assemble_object(
    call: &S3Call,
    upload: &Upload,
    stored: &[Part],
    listed: Vec<CompletedPart>,
) -> S3Result<Object> {
    if !listed.is_sorted_by(|one, next| one.part_number < next.part_number) {
        return Err(s3_error!(InvalidPartOrder, "The numbers of the parts must be ascending."));
    }
    let etag = multipart_etag(&listed);
    let parts: Vec<&Part> = listed
        .into_iter()
        .map(|listed| find_listed_part(call, upload, stored, listed))
        .collect::<S3Result<_>>()?;
    let (_, full) =
        parts.split_last().ok_or_else(|| s3_error!(MalformedXML, "The request lists no part."))?;
    if let Some(small) = full.iter().find(|part| part.body.bytes < PART_BYTES_MIN) {
        call.set_error_details(&[
            ("ProposedSize", small.body.bytes.to_string().as_str()),
            ("MinSizeAllowed", PART_BYTES_MIN.to_string().as_str()),
            ("PartNumber", small.number.to_string().as_str()),
            ("ETag", small.etag.as_str()),
        ]);
        return Err(s3_error!(EntityTooSmall, "Each part but the last must have at least 5 MiB."));
    }
    let sums: Vec<_> =
        parts.iter().filter_map(|part| Some((part.checksum.as_ref()?, part.body.bytes))).collect();
    let checksum =
        upload.algorithm.map(|algorithm| algorithm.combine_parts(&sums, upload.full_checksum));
    verify_object_checksum(call, checksum.as_ref())?;
    let bodies = parts.iter().map(|part| part.body).collect();
    let object = Object { modified: Time::now(), etag, checksum, bodies, ..upload.object.clone() };
    if call
        .header("x-amz-mp-object-size")
        .is_some_and(|size| size.parse() != Ok(object.size_bytes()))
    {
        return Err(s3_error!(
            InvalidRequest,
            "The parts have {} bytes, not x-amz-mp-object-size.",
            object.size_bytes()
        ));
    }
    Ok(object)
}

/// Compares the checksum of the assembled object with the checksum and its type in the request.
fn verify_object_checksum(call: &S3Call, checksum: Option<&checksum::Checksum>) -> S3Result<()> {
    if let Some(sent) = call.header("x-amz-checksum-type")
        && checksum.map(checksum::Checksum::checksum_type) != Some(sent)
    {
        return Err(s3_error!(
            BadDigest,
            "The upload was not created with this x-amz-checksum-type."
        ));
    }
    let Some(algorithm) = digests::sent_checksum_algorithm(call)? else { return Ok(()) };
    let checksum =
        checksum.filter(|checksum| checksum.algorithm == algorithm).ok_or_else(|| {
            s3_error!(
                InvalidRequest,
                "{} can't be verified, because the upload was not created with this algorithm.",
                algorithm.header_name()
            )
        })?;
    digests::verify_checksum(call, checksum)
}

/// Returns the uploaded part that an entry of `CompleteMultipartUpload` names. Fails unless its
/// entity tag and checksum match.
fn find_listed_part<'a>(
    call: &S3Call,
    upload: &Upload,
    stored: &'a [Part],
    mut listed: CompletedPart,
) -> S3Result<&'a Part> {
    let number = listed.part_number.unwrap_or_default();
    let found = stored.binary_search_by_key(&number, |part| part.number).ok().map(|at| &stored[at]);
    let is_same = |part: &&Part| {
        listed.e_tag.as_ref().is_some_and(|tag| tag.value() == part.etag)
            && part.checksum.as_ref().is_none_or(|own| {
                field!(listed, own.algorithm).as_ref().is_none_or(|it| *it == own.value)
            })
    };
    let found = found.filter(is_same);
    found.ok_or_else(|| {
        call.set_error_details(&[
            ("UploadId", upload.object.id.to_string().as_str()),
            ("PartNumber", number.to_string().as_str()),
            ("ETag", listed.e_tag.as_ref().map_or("", |tag| tag.value())),
        ]);
        s3_error!(InvalidPart, "Part {number} was not uploaded with this ETag and checksum.")
    })
}
