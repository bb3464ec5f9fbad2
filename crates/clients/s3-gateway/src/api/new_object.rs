//! Builds the record of a new object from its request: everything but the content.

use std::sync::atomic::Ordering::Relaxed;

use s3s::{S3Result, s3_error};
use strongroom_base::limits::gateway::{HEADERS_BYTES_MAX, OBJECT_TAGS_MAX};

use super::tags;
use crate::{
    access::BucketAuthorizer,
    call::S3Call,
    content::ObjectDataKeys,
    gateway::S3Gateway,
    records::{Id, Object, StringPairs, Time},
    store::Class,
};

/// The standard HTTP headers that are stored with an object, and that a download can override.
pub(super) const STORED_STANDARD_HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];
/// A header that is stored with an object like its metadata, but is never copied with it.
pub(super) const WEBSITE_REDIRECT_HEADER: &str = "x-amz-website-redirect-location";
/// The prefix of the headers in which S3 clients attach their own metadata to an object.
const USER_METADATA_PREFIX: &str = "x-amz-meta-";

/// Has the cluster authorise a write. Returns the new object's record without content, and the data
/// keys for encrypting the content.
pub(super) async fn prepare_new_object(
    gateway: &S3Gateway,
    call: &S3Call,
    authorizer: &BucketAuthorizer<'_>,
    name: String,
) -> S3Result<(Object, ObjectDataKeys)> {
    call.require_plain_write()?;
    let headers = headers_to_store(call)?;
    let sent = form_urlencoded::parse(call.header("x-amz-tagging").unwrap_or_default().as_bytes());
    let tags = tags::validate_tags(sent.into_owned(), OBJECT_TAGS_MAX)?;
    let (encryption, keys) = authorizer.authorize_encryption(&name).await?;
    gateway.catalog.prepare_record_key().await?;
    encryption.set_response_headers(call);
    let object = Object {
        id: Id::time_ordered(),
        name,
        modified: Time::now(),
        etag: String::new(),
        checksum: None,
        headers,
        tags,
        encryption,
        bodies: Vec::new(),
        embedded_body: None,
        multipart: None,
        class: requested_storage_class(gateway, call)?,
    };
    Ok((object, keys))
}

/// Returns the storage class for a new S3 object: the one in `x-amz-storage-class` if
/// `store.storage_classes` is on, and otherwise `STANDARD`.
fn requested_storage_class(gateway: &S3Gateway, call: &S3Call) -> S3Result<Class> {
    match call.header(Class::HEADER) {
        None | Some("" | "STANDARD") => Ok(Class::Standard),
        Some(name) if gateway.config.store.storage_classes => Class::parse(name),
        // Ignore the class: reporting it without storing the object in it would make the AWS CLI
        // skip the object.
        Some(_) => {
            let is_unintended = !gateway.config.store.ignore_storage_classes;
            call.progress.is_class_ignored.store(is_unintended, Relaxed);
            Ok(Class::Standard)
        }
    }
}

/// Selects the user metadata and standard headers of an S3 upload that are stored with the object
/// and returned by downloads.
fn headers_to_store(call: &S3Call) -> S3Result<StringPairs> {
    let stored = call.headers.iter().filter(|(name, _)| {
        name.starts_with(USER_METADATA_PREFIX)
            || *name == WEBSITE_REDIRECT_HEADER
            || STORED_STANDARD_HEADERS.contains(&name.as_str())
    });
    let mut stored: StringPairs =
        stored.map(|(name, value)| (name.clone(), value.clone())).collect();
    if stored.iter().map(|(name, value)| name.len() + value.chars().count()).sum::<usize>()
        > HEADERS_BYTES_MAX
    {
        return Err(s3_error!(
            MetadataTooLarge,
            "The metadata of an object can have at most 8 KiB."
        ));
    }
    // The encoding `aws-chunked` describes the request, not the object.
    if let Some((name, value)) = stored.remove_entry("content-encoding") {
        let rest: Vec<_> = value.split(',').filter(|it| it.trim() != "aws-chunked").collect();
        if !rest.is_empty() {
            stored.insert(name, rest.join(",").trim().to_owned());
        }
    }
    Ok(stored)
}
