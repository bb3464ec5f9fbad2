//! The `GetObjectAttributes` operation. As in Amazon S3, it needs the same permissions and keys as
//! a download.

use s3s::{S3Result, dto::*, s3_error};

use super::{download::ReadableObject, page_size};
use crate::{
    call::S3Call, checksum::with_checksum, encryption::SSE_C_PREFIX, gateway::S3Gateway, records,
};

/// The attributes that a client may request in S3's `GetObjectAttributes`.
const OBJECT_ATTRIBUTE_NAMES: [&str; 5] =
    ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"];

/// Handles S3's `GetObjectAttributes`: returns the requested ones among an object's entity tag,
/// checksum, parts, storage class and size.
pub(super) async fn get_object_attributes(
    gateway: &S3Gateway,
    call: &S3Call,
    input: GetObjectAttributesInput,
) -> S3Result<GetObjectAttributesOutput> {
    let requested = input.object_attributes.iter().flat_map(|list| list.as_str().split(','));
    let requested: Vec<_> = requested.map(str::trim).collect();
    if let Some(other) = requested.iter().find(|name| !OBJECT_ATTRIBUTE_NAMES.contains(name)) {
        return Err(s3_error!(
            InvalidArgument,
            "{other} is none of {}.",
            OBJECT_ATTRIBUTE_NAMES.join(", ")
        ));
    }
    let [etag, checksum, parts, class, size] =
        OBJECT_ATTRIBUTE_NAMES.map(|name| requested.contains(&name));
    let object =
        ReadableObject::open(gateway, call, &input.bucket, &input.key, SSE_C_PREFIX).await?.object;
    let checksum = object.checksum.as_ref().filter(|_| checksum).map(|stored| {
        let checksum_type = Some(ChecksumType::from_static(stored.checksum_type()));
        with_checksum!(
            Checksum { checksum_type, ..Default::default() },
            Some(stored.without_count())
        )
    });
    let has_parts = parts && object.multipart.is_some();
    Ok(GetObjectAttributesOutput {
        checksum,
        e_tag: etag.then(|| object.e_tag()),
        last_modified: Some(object.modified.to_timestamp()),
        object_parts: has_parts.then(|| parts_page(&object.bodies, &input)).transpose()?,
        object_size: size.then(|| object.size_bytes().cast_signed()),
        storage_class: class
            .then(|| StorageClass::from_static(gateway.store.effective_class(object.class).name())),
        ..Default::default()
    })
}

/// Returns the requested page of an object's parts. They are numbered from 1 without gaps, as in a
/// download.
fn parts_page(
    bodies: &[records::Body],
    input: &GetObjectAttributesInput,
) -> S3Result<GetObjectAttributesParts> {
    let (page_size_max, after) =
        (page_size(input.max_parts)?, input.part_number_marker.unwrap_or(0));
    let mut later = bodies.iter().zip(1..).filter(|(_, number)| *number > after);
    let part = |(body, number): (&records::Body, i32)| ObjectPart {
        part_number: Some(number),
        size: Some(body.bytes.cast_signed()),
        ..Default::default()
    };
    let parts: Vec<_> = later.by_ref().take(page_size_max).map(part).collect();
    Ok(GetObjectAttributesParts {
        is_truncated: Some(later.next().is_some()),
        max_parts: page_size_max.try_into().ok(),
        next_part_number_marker: parts.last().and_then(|part| part.part_number),
        part_number_marker: Some(after),
        parts: Some(parts),
        total_parts_count: bodies.len().try_into().ok(),
    })
}
