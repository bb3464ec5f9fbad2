//! The S3 operations that read objects: downloads, and the sources of copies.

use std::{ops::Range, sync::Arc};

use futures::{StreamExt as _, TryStreamExt as _};
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::{
    S3Result,
    dto::{self, *},
    s3_error,
};
use strongroom_policy::Action;

use super::{
    conditions, new_object::STORED_STANDARD_HEADERS, require_no_version, restore, suffixed_etags,
};
use crate::{
    call::{S3Call, decode_latin1},
    content::{self, ObjectDataKeys, PlaintextStream},
    encryption::{COPY_SOURCE_SSE_C_PREFIX, ENCRYPTION_MODE_HEADER, SSE_C_PREFIX},
    gateway::S3Gateway,
    objects::ObjectReadLease,
    records::{Body, Object},
    store::{Class, RestoreState},
};

/// An object that the caller is authorised to read, with its data keys and a lease on its bodies.
pub(super) struct ReadableObject {
    /// The S3 object's stored metadata.
    pub(super) object: Object,
    /// The plaintext data keys that decrypt the S3 object's content.
    pub(super) data_keys: ObjectDataKeys,
    /// Keeps the S3 object's content from being deleted while it is read.
    lease: Arc<ObjectReadLease>,
}

impl ReadableObject {
    /// Finds an object, and has the cluster authorise reading it. `sse_c_prefix` is the prefix of the
    /// SSE-C headers.
    pub(super) async fn open(
        gateway: &S3Gateway,
        call: &S3Call,
        bucket: &str,
        name: &str,
        sse_c_prefix: &str,
    ) -> S3Result<Self> {
        let (authorizer, found) =
            tokio::join!(gateway.authorizer(call, bucket), gateway.read_object(bucket, name));
        let authorizer = authorizer?;
        // Check the part number first, so that a request for a missing part causes no key
        // operation.
        let part = call.query.get("partNumber").filter(|_| sse_c_prefix == SSE_C_PREFIX);
        let found = found.and_then(|found| match part.and_then(|number| number.parse().ok()) {
            Some(number) => find_part_body(&found.0, number).map(drop).map(|()| found),
            None => Ok(found),
        });
        let (object, lease) =
            authorizer.reveal_error_if_authorized(Action::GetObject, name, found).await?;
        let data_keys = authorizer
            .authorize_decryption(Action::GetObject, name, &object.encryption, sse_c_prefix)
            .await?;
        Ok(Self { object, data_keys, lease })
    }

    /// Opens the source of an S3 copy for reading, and checks the `x-amz-copy-source-*` conditions.
    pub(super) async fn open_copy_source(
        gateway: &S3Gateway,
        call: &S3Call,
        source: &CopySource,
    ) -> S3Result<Self> {
        let CopySource::Bucket { bucket, key, version_id } = source else {
            return Err(s3_error!(NotImplemented, "The source of a copy must be BUCKET/KEY."));
        };
        require_no_version(version_id.as_deref())?;
        let source = Self::open(gateway, call, bucket, key, COPY_SOURCE_SSE_C_PREFIX)
            .await
            .inspect_err(|error| call.set_error_subject(error, (&**bucket, &**key)))?;
        if conditions::is_not_modified(call, "x-amz-copy-source-", &source.object)? {
            return Err(conditions::precondition_failed(
                call,
                "x-amz-copy-source-",
                "If-None-Match",
            ));
        }
        Ok(source)
    }

    /// Streams a byte range of the S3 object's decrypted content, and returns its restore state.
    /// Fails if it is in cold storage and not restored.
    pub(super) async fn read_range(
        self,
        gateway: &S3Gateway,
        call: &S3Call,
        range: Range<u64>,
    ) -> S3Result<(PlaintextStream, RestoreState)> {
        let Self { object, data_keys, lease } = self;
        let content = async {
            let state = gateway.require_readable(&object, &range).await?;
            let content = match (&object.embedded_body, object.bodies.first()) {
                (Some(embedded), Some(body)) => {
                    content::read_embedded_range(&data_keys, *body, embedded, range)
                }
                _ => {
                    content::read_plaintext_range(&gateway.store, data_keys, &object.bodies, range)
                        .await
                }
            };
            content.map(|content| (content, state))
        };
        let (content, state) = content.await.inspect_err(|error| {
            // If the store itself has moved the object to cold storage, its record has no class.
            if *error.code() == s3s::S3ErrorCode::InvalidObjectState && !object.class.is_standard()
            {
                call.set_error_details(&[("StorageClass", object.class.name())]);
            }
        })?;
        let content = content.inspect(move |_| {
            let _kept_until_the_end = &lease;
        });
        Ok((content.boxed(), state))
    }
}

/// Handles S3's `GetObject`: streams the decrypted object, or the requested range or part of it.
pub(super) async fn get_object(
    gateway: &S3Gateway,
    call: &S3Call,
    input: GetObjectInput,
) -> S3Result<GetObjectOutput> {
    let readable =
        ReadableObject::open(gateway, call, &input.bucket, &input.key, SSE_C_PREFIX).await?;
    let range = prepare_download_response(gateway, call, &readable.object, input.part_number)?;
    let (content, state) = readable.read_range(gateway, call, range).await?;
    let restore = restore::restore_header_value(state)?;
    let body = s3s::Body::http_body_unsync(StreamBody::new(content.map_ok(Frame::data)));
    Ok(GetObjectOutput { body: Some(body.into()), restore, ..Default::default() })
}

/// Handles `HeadObject`. As in Amazon S3, it needs no permission for the KMS key, unless it
/// requests the checksum.
pub(super) async fn head_object(
    gateway: &S3Gateway,
    call: &S3Call,
    input: HeadObjectInput,
) -> S3Result<HeadObjectOutput> {
    let object = if wants_checksum(call) {
        ReadableObject::open(gateway, call, &input.bucket, &input.key, SSE_C_PREFIX).await?.object
    } else {
        gateway.authorize(call, Action::GetObject, &input.bucket, &input.key).await?;
        let (object, _) = gateway.read_object(&input.bucket, &input.key).await?;
        object.encryption.require_customer_key(call, SSE_C_PREFIX)?;
        object
    };
    prepare_download_response(gateway, call, &object, input.part_number)?;
    suffixed_etags::report_md5_to_rclone(gateway, call, &input.bucket, &object).await?;
    let restore = restore::restore_header_value(gateway.restore_state(&object).await?)?;
    Ok(HeadObjectOutput { restore, ..Default::default() })
}

/// Returns whether an S3 download requests the object's checksum, with
/// `x-amz-checksum-mode: ENABLED`.
fn wants_checksum(call: &S3Call) -> bool {
    call.header("x-amz-checksum-mode").is_some_and(|mode| mode.eq_ignore_ascii_case("enabled"))
}

/// Checks the request's conditions and sets the response headers that describe the object. Returns
/// the requested byte range.
fn prepare_download_response(
    gateway: &S3Gateway,
    call: &S3Call,
    object: &Object,
    part: Option<i32>,
) -> S3Result<Range<u64>> {
    if call.header(ENCRYPTION_MODE_HEADER).is_some() {
        return Err(s3_error!(
            InvalidArgument,
            "Only uploads can have the header {ENCRYPTION_MODE_HEADER}."
        ));
    }
    call.set_response_header("last-modified", &object.modified.http_date()?);
    call.set_response_header("etag", &format!("\"{}\"", object.etag));
    call.set_response_header("content-type", "binary/octet-stream");
    object.client_headers().for_each(|(name, value)| call.set_response_header(name, value));
    for name in STORED_STANDARD_HEADERS {
        if let Some(value) = call.query.get(&format!("response-{name}")) {
            call.set_response_header(name, &decode_latin1(value.as_bytes()));
        }
    }
    if conditions::is_not_modified(call, "", object)? {
        return Err(s3_error!(NotModified));
    }
    object.encryption.set_response_headers(call);
    if !gateway.store.effective_class(object.class).is_standard() {
        call.set_response_header(Class::HEADER, object.class.name());
    }
    if !object.tags.is_empty() {
        call.set_response_header("x-amz-tagging-count", &object.tags.len().to_string());
    }
    let (range, bytes) = (requested_range(call, object, part)?, object.size_bytes());
    if let Some(range) = range.as_ref().filter(|range| !range.is_empty()) {
        call.set_response_header(
            "content-range",
            &format!("bytes {}-{}/{bytes}", range.start, range.end - 1),
        );
    }
    // A checksum of the whole content also describes a range or a part that has all of it.
    if let Some(checksum) = &object.checksum
        && wants_checksum(call)
        && range.as_ref().is_none_or(|range| checksum.is_full() && *range == (0..bytes))
    {
        call.set_response_header(checksum.algorithm.header_name(), &checksum.value);
        call.set_response_header("x-amz-checksum-type", checksum.checksum_type());
    }
    let range = range.unwrap_or(0..bytes);
    call.set_response_header("accept-ranges", "bytes");
    call.set_response_header("content-length", &(range.end - range.start).to_string());
    Ok(range)
}

/// Returns the byte range that the `Range` header or the part number selects. A malformed range, or
/// several ranges, are ignored.
fn requested_range(
    call: &S3Call,
    object: &Object,
    part: Option<i32>,
) -> S3Result<Option<Range<u64>>> {
    let requested = call.header("range").and_then(|text| dto::Range::parse(text).ok());
    match (requested.filter(|_| conditions::allows_range(call, object)), part) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => {
            Err(s3_error!(InvalidRequest, "Ask for either a range or a part, not both."))
        }
        (Some(range), None) => match range.check(object.size_bytes()) {
            Ok(range) => Ok(Some(range)),
            Err(_) => {
                // `smart_open` takes the object's size from this error.
                let (range, size) = (range.to_header_string(), object.size_bytes().to_string());
                call.set_error_details(&[("RangeRequested", &range), ("ActualObjectSize", &size)]);
                Err(s3_error!(InvalidRange, "The object has {size} bytes."))
            }
        },
        (None, Some(number)) => {
            let (part_body, before) = find_part_body(object, number)?;
            if object.multipart.is_some() {
                call.set_response_header("x-amz-mp-parts-count", &object.bodies.len().to_string());
            }
            let start: u64 = before.iter().map(|body| body.bytes).sum();
            Ok(Some(start..start + part_body.bytes))
        }
    }
}

/// Returns the body of part `number`, and the bodies before it.
fn find_part_body(object: &Object, number: i32) -> S3Result<(&Body, &[Body])> {
    let through = usize::try_from(number).ok().and_then(|number| object.bodies.get(..number));
    let missing = || s3_error!(InvalidPart, "The object has {} parts.", object.bodies.len());
    through.and_then(<[_]>::split_last).ok_or_else(missing)
}
