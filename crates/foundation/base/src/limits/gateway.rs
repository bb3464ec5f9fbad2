//! The limits of the S3 gateway. A limit that clients can notice has the same value as in Amazon
//! S3, if Amazon S3 has such a limit.

/// Largest XML body. The longest is a list of 10,000 parts with their checksums.
pub const XML_BYTES_MAX: usize = 3 << 20;
/// Maximum number of headers in a request. An object's metadata can consist of many short ones.
pub const HEADERS_MAX: usize = 512;
/// Maximum total size of the headers that are stored with an object. Amazon S3 allows 2 KiB for
/// user metadata, and 8 KiB for all headers.
pub const HEADERS_BYTES_MAX: usize = 8 * 1024;
/// Maximum total size of an upload form's fields before its file. Amazon S3 allows 20 KiB.
pub const FORM_FIELDS_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of bytes that the form parser may consume before it returns the next piece of the
/// file.
pub const FORM_HELD_BYTES_MAX: usize = 2 << 20;
/// Largest single upload, part or copy, as in Amazon S3.
pub const BODY_BYTES_MAX: u64 = 5 << 30;
/// Longest time for one upload, part or copy. The sweep relies on no write in progress being older
/// than this.
pub const BODY_WRITE_MS_MAX: u64 = 12 * 3600 * 1000;
/// Maximum number of parts in a multipart upload, as in Amazon S3.
pub const PARTS_MAX: i32 = 10_000;
/// Minimum size of every part of a multipart upload except the last, as in Amazon S3.
pub const PART_BYTES_MIN: u64 = 5 << 20;
/// Maximum number of objects that one request deletes, as in Amazon S3.
pub const DELETIONS_MAX: usize = 1000;
/// Largest page of buckets, as in Amazon S3.
pub const PAGE_BUCKETS_MAX: i32 = 10_000;
/// Largest record that the gateway stores. The record of an object with 10,000 parts takes about 1
/// MiB.
pub const RECORD_BYTES_MAX: u64 = 4 << 20;
/// Maximum number of record keys that a gateway keeps. There is one for each start of a gateway.
pub const RECORD_KEYS_MAX: usize = 4096;
/// Maximum number of bucket keys that a gateway holds. Beyond that, objects get their own data
/// keys.
pub const BUCKET_KEYS_MAX: usize = 4096;
/// Maximum number of a remote store's objects that are cached so that a listing need not read them
/// again. They take about 20 MiB.
pub const LISTED_OBJECTS_MAX: usize = 100_000;
/// Maximum size of the sorted folders of a directory store that are kept for listings. It holds about
/// a million names.
pub const SORTED_FOLDERS_BYTES_MAX: u64 = 128 << 20;
/// Maximum number of tags on an object, as in Amazon S3.
pub const OBJECT_TAGS_MAX: usize = 10;
/// Maximum number of tags on a bucket, as in Amazon S3.
pub const BUCKET_TAGS_MAX: usize = 50;
/// Maximum number of large objects in cold storage that a gateway remembers as restored.
pub const RESTORED_OBJECTS_MAX: usize = 4096;
