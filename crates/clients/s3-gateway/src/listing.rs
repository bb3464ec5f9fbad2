//! Lists the objects in a bucket page by page, in the order of their names.

use aws_lc_rs::digest::{SHA256, digest};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quick_cache::sync::Cache;
use s3s::S3Result;
use strongroom_base::limits::gateway::LISTED_OBJECTS_MAX;

use crate::{
    catalog::{FoundRecord, VersionedRecord},
    checksum::Algorithm,
    gateway::S3Gateway,
    layout,
    records::{Id, Object, Time},
    store::{Class, StorePathCursor},
};

/// A character that sorts after every character of a path. Appending it to a prefix skips all paths
/// with that prefix.
const AFTER_ALL_PATH_CHARS: char = 'z';

/// Selects one page of an S3 bucket's objects: by prefix, delimiter, start and page size.
pub(crate) struct ObjectListingQuery<'a> {
    /// Only objects whose names begin with this are listed.
    pub(crate) prefix: &'a str,
    /// Names that have this text after the prefix are grouped into one common prefix. Empty for no
    /// grouping.
    pub(crate) delimiter: &'a str,
    /// The page begins with the first name that sorts after this one.
    pub(crate) after: &'a str,
    /// Maximum number of objects and common prefixes in the page, together.
    pub(crate) entries_max: usize,
}

impl ObjectListingQuery<'_> {
    /// Returns the common prefix under which `name` is listed, if it has the delimiter after the
    /// query's prefix.
    pub(crate) fn common_prefix<'n>(&self, name: &'n str) -> Option<&'n str> {
        let at = name
            .strip_prefix(self.prefix)?
            .find(self.delimiter)
            .filter(|_| !self.delimiter.is_empty())?;
        Some(&name[..self.prefix.len() + at + self.delimiter.len()])
    }
}

/// The metadata of one object in the listing of an S3 bucket.
pub(crate) struct ListedObject {
    pub(crate) name: String,
    /// The size of the S3 object's plaintext.
    pub(crate) bytes: u64,
    /// The S3 object's entity tag without quotes, or `damaged` if its record can't be read.
    pub(crate) etag: String,
    /// When the S3 object's content was written.
    pub(crate) modified: Time,
    pub(crate) storage_class: Class,
    /// The algorithm of the object's checksum, and whether it covers the whole content. The value
    /// is never listed, because it could reveal encrypted content.
    pub(crate) checksum: Option<(Algorithm, bool)>,
}

/// The size, entity tag, time, class and kind of checksum in an object's record.
type ListedFields = (u64, String, Time, Class, Option<(Algorithm, bool)>);

/// Caches what listings have read from the records in a remote object store. The store's own
/// listing shows whether a record is unchanged.
pub(crate) struct ListingCache(Cache<Id, ListedFields>);

impl Default for ListingCache {
    fn default() -> Self {
        Self(Cache::new(LISTED_OBJECTS_MAX))
    }
}

impl ListingCache {
    /// Returns the cache key for the record at `path` with this entity tag. Quotes are ignored,
    /// because some stores add them only in headers.
    fn cache_key(path: &str, tag: &str) -> Id {
        let digest = digest(&SHA256, format!("{path} {}", tag.trim_matches('"')).as_bytes());
        Id(digest.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

/// One page of the listing of an S3 bucket: objects, common prefixes, and where the next page
/// starts.
#[derive(Default)]
pub(crate) struct ObjectListingPage {
    pub(crate) objects: Vec<ListedObject>,
    /// The folder-like prefixes into which the delimiter grouped names.
    pub(crate) common_prefixes: Vec<String>,
    /// The value of `after` for the next page, if there is one.
    pub(crate) next: Option<String>,
}

/// Returns one page of an S3 bucket's objects and common prefixes, in the order of their names.
pub(crate) async fn list_objects_page(
    gateway: &S3Gateway,
    bucket: &str,
    query: &ObjectListingQuery<'_>,
) -> S3Result<ObjectListingPage> {
    let folder = layout::bucket_folder(layout::OBJECTS, bucket);
    let mut paths = gateway.store.paths(folder.clone() + &layout::name_stem(query.prefix).0);
    paths.skip_through(folder.clone() + &layout::name_stem(query.after).0);
    let mut names = ObjectNameScanner { gateway, folder, paths, long_names: Vec::new() };
    let (mut page, mut objects, mut last) =
        (ObjectListingPage::default(), Vec::new(), query.after.to_owned());
    while let Some((name, tag)) = names.next().await? {
        let group = query.common_prefix(&name);
        if let Some((stem, true)) = group.map(layout::name_stem) {
            names.paths.skip_through(format!("{}{stem}{AFTER_ALL_PATH_CHARS}", names.folder));
        }
        let shown = group.unwrap_or(&name);
        if !name.starts_with(query.prefix) || name <= last || shown == last {
            continue;
        }
        if objects.len() + page.common_prefixes.len() == query.entries_max {
            page.next = (query.entries_max > 0).then_some(last);
            break;
        }
        shown.clone_into(&mut last);
        match group {
            Some(_) => page.common_prefixes.push(last.clone()),
            None => objects.push((name, tag)),
        }
    }
    page.objects = read_listed_objects(gateway, bucket, objects).await?;
    Ok(page)
}

/// Reads the listing entries of the objects with these names and entity tags of records. Skips an
/// object that was just deleted. A damaged object is listed, so that nobody overlooks it.
async fn read_listed_objects(
    gateway: &S3Gateway,
    bucket: &str,
    objects: Vec<(String, Option<String>)>,
) -> S3Result<Vec<ListedObject>> {
    let ListingCache(cache) = &gateway.listing_cache;
    let (mut entries, mut unknown_paths) = (Vec::new(), Vec::new());
    for (name, tag) in objects {
        let path = layout::object_path(bucket, &name);
        // Trust the store's entity tags only if it has conditional writes, which prove that they
        // change with the content.
        let tag = tag.filter(|_| !gateway.store.is_unconditional());
        let known = tag.as_ref().and_then(|tag| cache.get(&ListingCache::cache_key(&path, tag)));
        if known.is_none() {
            unknown_paths.push(Ok(path));
        }
        entries.push((name, tag, known));
    }

    let mut records = gateway.catalog.read_each::<Object>(stream::iter(unknown_paths).boxed());
    let mut listed = Vec::with_capacity(entries.len());
    for (name, tag, known) in entries {
        let (bytes, etag, modified, class, checksum) = match known {
            Some(known) => known,
            None => match records.try_next().await? {
                Some((path, FoundRecord::Intact(VersionedRecord { record, version }))) => {
                    let checksum =
                        record.checksum.as_ref().map(|sum| (sum.algorithm, sum.is_full()));
                    let read =
                        (record.size_bytes(), record.etag, record.modified, record.class, checksum);
                    if let Some(tag) = tag.and(version.e_tag()) {
                        cache.insert(ListingCache::cache_key(&path, tag), read.clone());
                    }
                    read
                }
                Some((_, FoundRecord::Damaged)) => {
                    (0, "damaged".to_owned(), Time(0), Class::Standard, None)
                }
                Some((_, FoundRecord::Missing)) | None => continue,
            },
        };
        let storage_class = gateway.store.effective_class(class);
        listed.push(ListedObject { name, bytes, etag, modified, storage_class, checksum });
    }
    Ok(listed)
}

/// Iterates over the names of the objects in a bucket, in ascending order.
struct ObjectNameScanner<'a> {
    /// The S3 gateway whose records supply the object names that are too long for a path.
    gateway: &'a S3Gateway,
    /// The prefix of the paths of this S3 bucket's object records.
    folder: String,
    /// The cursor over the paths of the bucket's object records, from which the names are decoded.
    paths: StorePathCursor<'a>,
    /// The remaining names whose paths were cut to the same stem, in descending order. Only their
    /// records contain the whole names.
    long_names: Vec<String>,
}

impl ObjectNameScanner<'_> {
    /// Returns the next name, and the entity tag of its record if the object store listed one.
    async fn next(&mut self) -> S3Result<Option<(String, Option<String>)>> {
        while self.long_names.is_empty() {
            let Some(path) = self.paths.next().await? else { break };
            let encoded_name = &path[self.folder.len()..];
            if let Some(name) = layout::decode_object_name(encoded_name) {
                return Ok(Some((name, self.paths.take_tag(&path))));
            }
            let Some((stem, _)) = encoded_name.split_once('-') else { continue };
            let stem = format!("{}{stem}-", self.folder);
            self.paths.skip_through(format!("{stem}{AFTER_ALL_PATH_CHARS}"));
            let records = self.gateway.catalog.scan_intact::<Object>(stem).boxed();
            self.long_names = records.map_ok(|record| record.name).try_collect().await?;
            self.long_names.sort_unstable_by(|one, other| other.cmp(one));
        }
        Ok(self.long_names.pop().map(|name| (name, None)))
    }
}
