//! The S3 operations that list buckets, objects and multipart uploads.

use std::collections::BTreeMap;

use data_encoding::BASE64URL_NOPAD;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use s3s::{S3Result, dto::*, s3_error};
use strongroom_base::limits::gateway::PAGE_BUCKETS_MAX;
use strongroom_policy::Action;

use super::{account_as_initiator, account_as_owner, page_size, restore};
use crate::{
    call::S3Call,
    catalog::CONCURRENT_READS_MAX,
    checksum::checksum_type_name,
    entry::percent_encode_name,
    errors,
    gateway::S3Gateway,
    layout,
    listing::{self, ListedObject, ObjectListingQuery},
    records::{self, Time, Upload},
};

/// Has the cluster authorise listing a bucket's objects, and returns the account. As in Amazon S3,
/// the response names the bucket's region.
async fn authorize_listing(gateway: &S3Gateway, call: &S3Call, bucket: &str) -> S3Result<String> {
    let allowed = gateway.authorize(call, Action::ListBucket, bucket, "").await?;
    call.set_response_header("x-amz-bucket-region", &allowed.region);
    Ok(allowed.account)
}

/// Builds the prefix, delimiter, start and page size of an S3 listing from its request.
fn listing_query<'a>(
    call: &'a S3Call,
    after: Option<&'a str>,
    page_size_max: Option<i32>,
) -> S3Result<ObjectListingQuery<'a>> {
    let [prefix, delimiter] =
        ["prefix", "delimiter"].map(|name| call.query.get(name).map_or("", String::as_str));
    Ok(ObjectListingQuery {
        prefix,
        delimiter,
        after: after.unwrap_or_default(),
        entries_max: page_size(page_size_max)?,
    })
}

/// URL-encodes a name if the request has `encoding-type=url`. Callers request that because XML
/// can't carry every character.
fn encode_listed_name(call: &S3Call, name: &str) -> String {
    if call.query.get("encoding-type").is_some_and(|it| it == "url") {
        percent_encode_name(name)
    } else {
        name.to_owned()
    }
}

/// Returns the delimiter to echo in the response of an S3 listing, URL-encoded if requested, or
/// `None` if there is none.
fn response_delimiter(call: &S3Call, query: &ObjectListingQuery<'_>) -> Option<String> {
    Some(encode_listed_name(call, query.delimiter)).filter(|it| !it.is_empty())
}

/// Converts the folder-like prefixes of an S3 listing to their `CommonPrefixes` elements,
/// URL-encoded if requested.
fn to_common_prefixes(call: &S3Call, prefixes: &[String]) -> Vec<CommonPrefix> {
    prefixes
        .iter()
        .map(|prefix| CommonPrefix { prefix: Some(encode_listed_name(call, prefix)) })
        .collect()
}

/// Converts a page of objects to the `Contents` of an S3 listing, with the owner and restore status
/// if they are requested.
async fn to_listed_objects(
    gateway: &S3Gateway,
    call: &S3Call,
    bucket: &str,
    entries: Vec<ListedObject>,
    account: Option<&str>,
) -> S3Result<Vec<Object>> {
    let object = |entry: ListedObject| async move {
        Ok(Object {
            restore_status: restore::listed_restore_status(gateway, call, bucket, &entry).await?,
            key: Some(encode_listed_name(call, &entry.name)),
            size: Some(entry.bytes.cast_signed()),
            e_tag: Some(ETag::Strong(entry.etag)),
            last_modified: Some(entry.modified.to_timestamp()),
            storage_class: Some(ObjectStorageClass::from_static(entry.storage_class.name())),
            owner: account.map(account_as_owner),
            checksum_algorithm: entry
                .checksum
                .map(|(it, _)| vec![ChecksumAlgorithm::from(it.name())]),
            checksum_type: entry
                .checksum
                .map(|(_, full)| ChecksumType::from_static(checksum_type_name(full))),
        })
    };
    stream::iter(entries).map(object).buffered(CONCURRENT_READS_MAX).try_collect().await
}

/// Handles S3's `ListBuckets`: returns a page of the gateway's buckets, including those whose
/// record is damaged.
pub(super) async fn list_buckets(
    gateway: &S3Gateway,
    call: &S3Call,
    input: ListBucketsInput,
) -> S3Result<ListBucketsOutput> {
    let authorized = gateway
        .authorizer(call, "")
        .await?
        .authorize(Action::ListAllMyBuckets, "", Vec::new())
        .await?;
    let page_size_max =
        input.max_buckets.unwrap_or(PAGE_BUCKETS_MAX).clamp(1, PAGE_BUCKETS_MAX) as usize;
    let mut paths = gateway.store.paths(layout::BUCKETS.to_owned());
    paths
        .skip_through(layout::bucket_path(input.continuation_token.as_deref().unwrap_or_default()));
    let (mut buckets, mut continuation_token) = (Vec::<Bucket>::new(), None);
    while let Some(path) = paths.next().await? {
        let name = &path[layout::BUCKETS.len()..];
        if !name.starts_with(input.prefix.as_deref().unwrap_or_default()) {
            continue;
        }
        if buckets.len() == page_size_max {
            continuation_token = buckets.last().and_then(|bucket| bucket.name.clone());
            break;
        }
        let (created, region) = match gateway.catalog.read::<records::Bucket>(&path).await {
            Err(error) if errors::is_damage(&error) => (Time(0), None),
            found => match found? {
                Some(found) => (found.record.created, found.record.region),
                None => continue,
            },
        };
        let region = region.unwrap_or_else(|| authorized.region.clone());
        if input.bucket_region.as_ref().is_none_or(|wanted| *wanted == region) {
            buckets.push(Bucket {
                name: Some(name.to_owned()),
                creation_date: Some(created.to_timestamp()),
                bucket_region: Some(region),
                bucket_arn: None,
            });
        }
    }
    if buckets.is_empty() {
        gateway.store.require_present().await?;
    }
    Ok(ListBucketsOutput {
        buckets: Some(buckets),
        continuation_token,
        owner: Some(account_as_owner(&authorized.account)),
        prefix: input.prefix,
    })
}

/// Handles S3's `ListObjects`, the first version, which continues from a marker.
pub(super) async fn list_objects(
    gateway: &S3Gateway,
    call: &S3Call,
    input: ListObjectsInput,
) -> S3Result<ListObjectsOutput> {
    let account = authorize_listing(gateway, call, &input.bucket).await?;
    let query = listing_query(call, input.marker.as_deref(), input.max_keys)?;
    let page = listing::list_objects_page(gateway, &input.bucket, &query).await?;
    let contents =
        to_listed_objects(gateway, call, &input.bucket, page.objects, Some(&account)).await?;
    Ok(ListObjectsOutput {
        name: Some(input.bucket),
        prefix: Some(encode_listed_name(call, query.prefix)),
        delimiter: response_delimiter(call, &query),
        marker: Some(encode_listed_name(call, query.after)),
        max_keys: query.entries_max.try_into().ok(),
        is_truncated: Some(page.next.is_some()),
        next_marker: page.next.map(|next| encode_listed_name(call, &next)),
        contents: Some(contents),
        common_prefixes: Some(to_common_prefixes(call, &page.common_prefixes)),
        encoding_type: input.encoding_type,
        request_charged: None,
    })
}

/// Handles S3's `ListObjectsV2`, whose continuation token is the last listed name in base64.
pub(super) async fn list_objects_v2(
    gateway: &S3Gateway,
    call: &S3Call,
    input: ListObjectsV2Input,
) -> S3Result<ListObjectsV2Output> {
    let account = authorize_listing(gateway, call, &input.bucket).await?;
    let after = match input.continuation_token.as_deref() {
        None | Some("") => input.start_after.clone(),
        Some(token) => {
            let after = BASE64URL_NOPAD
                .decode(token.as_bytes())
                .ok()
                .and_then(|it| String::from_utf8(it).ok());
            Some(after.ok_or_else(|| {
                s3_error!(InvalidArgument, "The continuation token is not one of a listing.")
            })?)
        }
    };
    let query = listing_query(call, after.as_deref(), input.max_keys)?;
    let page = listing::list_objects_page(gateway, &input.bucket, &query).await?;
    let account = (input.fetch_owner == Some(true)).then_some(&*account);
    let contents = to_listed_objects(gateway, call, &input.bucket, page.objects, account).await?;
    Ok(ListObjectsV2Output {
        name: Some(input.bucket),
        prefix: Some(encode_listed_name(call, query.prefix)),
        delimiter: response_delimiter(call, &query),
        start_after: input.start_after.map(|after| encode_listed_name(call, &after)),
        continuation_token: input.continuation_token,
        max_keys: query.entries_max.try_into().ok(),
        key_count: (contents.len() + page.common_prefixes.len()).try_into().ok(),
        is_truncated: Some(page.next.is_some()),
        next_continuation_token: page.next.map(|next| BASE64URL_NOPAD.encode(next.as_bytes())),
        contents: Some(contents),
        common_prefixes: Some(to_common_prefixes(call, &page.common_prefixes)),
        encoding_type: input.encoding_type,
        request_charged: None,
    })
}

/// Handles S3's `ListObjectVersions`. Each object has only the version `null`, because the gateway
/// keeps no versions.
pub(super) async fn list_object_versions(
    gateway: &S3Gateway,
    call: &S3Call,
    input: ListObjectVersionsInput,
) -> S3Result<ListObjectVersionsOutput> {
    let account =
        gateway.authorize(call, Action::ListBucketVersions, &input.bucket, "").await?.account;
    let query = listing_query(call, input.key_marker.as_deref(), input.max_keys)?;
    let page = listing::list_objects_page(gateway, &input.bucket, &query).await?;
    let contents =
        to_listed_objects(gateway, call, &input.bucket, page.objects, Some(&account)).await?;
    let version = |object: Object| ObjectVersion {
        key: object.key,
        size: object.size,
        e_tag: object.e_tag,
        last_modified: object.last_modified,
        owner: object.owner,
        storage_class: object.storage_class.map(|class| class.as_str().to_owned().into()),
        restore_status: object.restore_status,
        is_latest: Some(true),
        version_id: Some("null".to_owned()),
        checksum_algorithm: object.checksum_algorithm,
        checksum_type: object.checksum_type,
    };
    Ok(ListObjectVersionsOutput {
        name: Some(input.bucket),
        prefix: Some(encode_listed_name(call, query.prefix)),
        delimiter: response_delimiter(call, &query),
        key_marker: Some(encode_listed_name(call, query.after)),
        max_keys: query.entries_max.try_into().ok(),
        is_truncated: Some(page.next.is_some()),
        version_id_marker: Some(input.version_id_marker.unwrap_or_default()),
        next_version_id_marker: page.next.as_ref().map(|_| "null".to_owned()),
        next_key_marker: page.next.map(|next| encode_listed_name(call, &next)),
        versions: Some(contents.into_iter().map(version).collect()),
        common_prefixes: Some(to_common_prefixes(call, &page.common_prefixes)),
        encoding_type: input.encoding_type,
        ..Default::default()
    })
}

/// Handles S3's `ListMultipartUploads`: returns a page of a bucket's unfinished uploads, ordered by
/// name and upload id.
pub(super) async fn list_multipart_uploads(
    gateway: &S3Gateway,
    call: &S3Call,
    input: ListMultipartUploadsInput,
) -> S3Result<ListMultipartUploadsOutput> {
    let account = gateway
        .authorize(call, Action::ListBucketMultipartUploads, &input.bucket, "")
        .await?
        .account;
    let query = listing_query(call, input.key_marker.as_deref(), input.max_uploads)?;
    let after_id = input.upload_id_marker.filter(|id| !id.is_empty());
    let folder = layout::bucket_folder(layout::UPLOADS, &input.bucket);
    let mut paths = gateway.store.paths(folder.clone() + &layout::name_stem(query.prefix).0);
    paths.skip_through(folder + &layout::name_stem(query.after).0);
    // The page is sorted by name and upload id. A common prefix has no id.
    let (mut page, mut is_truncated) = (BTreeMap::new(), false);
    let mut all = gateway.catalog.read_paths::<Upload>(paths).boxed();
    while let Some((path, upload)) = all.try_next().await? {
        // An upload whose record is damaged is listed too, so that it can be aborted.
        let damaged = || {
            Some((layout::bucket_and_name_in_path(&path)?.1?, layout::id_in_path(&path)?, Time(0)))
        };
        let class = upload
            .as_ref()
            .map(|it| gateway.store.effective_class(it.object.class))
            .unwrap_or_default();
        let checksum = upload.as_ref().and_then(|it| Some((it.algorithm?, it.full_checksum)));
        let intact = upload.map(|Upload { object, .. }| (object.name, object.id, object.modified));
        let Some((name, id, initiated_at)) = intact.or_else(damaged) else { continue };
        let (name, id) =
            query.common_prefix(&name).map_or((&*name, Some(id.to_string())), |it| (it, None));
        let is_later =
            name > query.after || (name == query.after && after_id.is_some() && id > after_id);
        if is_later && name.starts_with(query.prefix) {
            page.insert((name.to_owned(), id), (initiated_at, class, checksum));
        }
        if page.len() > query.entries_max {
            is_truncated = page.pop_last().is_some();
        }
        // Paths sort as names do, except among the names that were cut to the same stem.
        if is_truncated && matches!(layout::bucket_and_name_in_path(&path), Some((_, Some(_)))) {
            break;
        }
    }
    // Unlike in Amazon S3, the last page has no markers. Callers may end their loops on that.
    let (next_key, next_id) = page.keys().next_back().filter(|_| is_truncated).cloned().unzip();
    let groups: Vec<_> =
        page.keys().filter(|(_, id)| id.is_none()).map(|(name, _)| name.clone()).collect();
    let uploads = page.into_iter().filter(|((_, id), _)| id.is_some()).map(
        |((name, upload_id), (time, class, checksum))| MultipartUpload {
            key: Some(encode_listed_name(call, &name)),
            upload_id,
            initiated: Some(time.to_timestamp()),
            owner: Some(account_as_owner(&account)),
            storage_class: Some(StorageClass::from_static(class.name())),
            initiator: Some(account_as_initiator(&account)),
            checksum_algorithm: checksum.map(|(it, _)| ChecksumAlgorithm::from(it.name())),
            checksum_type: checksum
                .map(|(_, full)| ChecksumType::from_static(checksum_type_name(full))),
        },
    );
    Ok(ListMultipartUploadsOutput {
        bucket: Some(input.bucket),
        prefix: Some(encode_listed_name(call, query.prefix)),
        delimiter: response_delimiter(call, &query),
        key_marker: Some(encode_listed_name(call, query.after)),
        upload_id_marker: Some(after_id.unwrap_or_default()),
        max_uploads: query.entries_max.try_into().ok(),
        is_truncated: Some(next_key.is_some()),
        next_key_marker: next_key.map(|name| encode_listed_name(call, &name)),
        next_upload_id_marker: next_id.flatten(),
        uploads: Some(uploads.collect()),
        common_prefixes: Some(to_common_prefixes(call, &groups)),
        encoding_type: input.encoding_type,
        request_charged: None,
    })
}
