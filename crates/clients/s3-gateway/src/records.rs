//! The stored metadata of buckets, objects and uploads. The JSON of these types is a stored format.
//!
//! Unknown fields are refused, so that an older gateway can't drop what a newer one wrote.

use std::{
    collections::BTreeMap,
    fmt,
    num::NonZeroU64,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use data_encoding::HEXLOWER;
use s3s::{
    S3Error, S3Result,
    dto::{ETag, Timestamp, TimestampFormat},
};
use serde::{Deserialize, Serialize};

use crate::{
    checksum::{Algorithm, Checksum},
    store::Class,
};

/// The metadata in which rclone looks for an object's MD5, in base64.
pub(crate) const RCLONE_MD5_HEADER: &str = "x-amz-meta-md5chksum";
/// Begins the name under which an object's `headers` hold its masked MD5. A new field would make
/// gateways of 0.12.0 refuse the record.
const MASKED_MD5_PREFIX: &str = "x-strongroom-md5-";

/// A sorted map of text, for the S3 gateway's headers, query parameters, tags and encryption
/// contexts.
pub(crate) type StringPairs = BTreeMap<String, String>;

/// A 32-byte value, stored in hexadecimal: the id of an object, upload or body, a salt, or a key
/// commitment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Id(pub(crate) [u8; 32]);

impl Id {
    /// Generates 32 random bytes, for the S3 gateway's content ids, salts and request ids.
    pub(crate) fn random() -> Self {
        let mut id = [0; 32];
        getrandom::fill(&mut id).expect("the system gives random bytes");
        Self(id)
    }

    /// Generates a random id that begins with the current time, so that it sorts after earlier
    /// ones.
    pub(crate) fn time_ordered() -> Self {
        let mut id = Self::random();
        id.0[..8].copy_from_slice(&Time::now().0.to_be_bytes());
        id
    }

    /// Parses an S3 gateway's id of an object, upload or body from 64 lower-case hexadecimal
    /// digits.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok().map(Self)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

impl From<Id> for String {
    fn from(id: Id) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for Id {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text).ok_or("not an id")
    }
}

/// A point in time, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Time(pub(crate) u64);

impl Time {
    pub(crate) fn now() -> Self {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self(since.as_millis().try_into().unwrap_or(u64::MAX))
    }

    /// Parses a date in an HTTP header, such as the expiry of an object that was restored from cold
    /// storage.
    pub(crate) fn from_http_date(text: &str) -> Option<Self> {
        let time = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?;
        time.as_millisecond().try_into().ok().map(Self)
    }

    /// Formats the time for an HTTP header such as `Last-Modified`.
    pub(crate) fn http_date(self) -> S3Result<String> {
        let mut text = Vec::new();
        self.to_timestamp()
            .format(TimestampFormat::HttpDate, &mut text)
            .map_err(S3Error::internal_error)?;
        String::from_utf8(text).map_err(S3Error::internal_error)
    }

    /// Converts the time to a timestamp for responses. It is cut to whole seconds, so that listings
    /// and headers agree.
    pub(crate) fn to_timestamp(self) -> Timestamp {
        (UNIX_EPOCH + Duration::from_secs(self.0 / 1000)).into()
    }
}

/// The stored record of a bucket and its settings.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bucket {
    /// When the S3 bucket was created.
    pub(crate) created: Time,
    /// The S3 bucket's default encryption for new objects, or `None` if the gateway's default
    /// applies.
    pub(crate) encryption: Option<BucketEncryption>,
    /// The S3 bucket policy as JSON text, if the bucket has one.
    pub(crate) policy: Option<String>,
    /// The cluster's name generation when the policy was put, so that the policy allows nothing to
    /// later users or roles with the same names. `None` if no name had been reused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) name_generation: Option<NonZeroU64>,
    /// Ignored: every bucket gives Amazon's entity tags. It is `true` in new records, because a
    /// gateway of 0.12.0 on the same store would otherwise append `-1` to them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) amazon_etags: bool,
    /// The settings with which the bucket blocks public access, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) public_access_block: Option<PublicAccessBlock>,
    /// The bucket's ownership controls.
    #[serde(default, skip_serializing_if = "Ownership::is_default")]
    pub(crate) ownership: Ownership,
    /// The region that the bucket was created for. Only an emulator stores one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) region: Option<String>,
}

/// A bucket's ownership controls. All have the same effect: there is only one account, which owns
/// every object, and no ACL gives access.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ownership {
    #[default]
    BucketOwnerEnforced,
    BucketOwnerPreferred,
    ObjectWriter,
    /// The controls were deleted.
    Deleted,
}

impl Ownership {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The four settings with which an S3 bucket blocks public access.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "the four switches of Amazon S3")]
pub(crate) struct PublicAccessBlock {
    /// S3's `BlockPublicAcls`. It is only stored and reported, because the gateway has no public
    /// ACLs.
    pub(crate) block_public_acls: bool,
    /// S3's `IgnorePublicAcls`. It is only stored and reported, because the gateway has no public
    /// ACLs.
    pub(crate) ignore_public_acls: bool,
    /// Whether `PutBucketPolicy` refuses a policy with a public statement.
    pub(crate) block_public_policy: bool,
    /// S3's `RestrictPublicBuckets`, which the cluster applies to a public bucket policy when it
    /// authorises a request.
    pub(crate) restrict_public_buckets: bool,
}

/// The stored tags of a bucket. They are a record of their own.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BucketTags {
    /// When the bucket was created. Gateways before 0.11.0 deleted a bucket without its tags, and a
    /// new bucket with that name must not inherit them.
    pub(crate) bucket_created: Time,
    pub(crate) tags: StringPairs,
}

/// A bucket's default encryption for new objects.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BucketEncryption {
    /// The server-side encryption mode for new objects whose request selects none.
    pub(crate) mode: Mode,
    /// The KMS key for new objects, or `None` for the service-managed key.
    pub(crate) key_id: Option<String>,
    /// Whether new SSE-KMS objects share a cached data key (an S3 bucket key) instead of each
    /// getting its own.
    pub(crate) bucket_key: bool,
}

/// A mode of S3 server-side encryption.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Mode {
    None,
    SseS3,
    SseKms,
    DsseKms,
    SseC,
}

/// The stored record of an object: its metadata, its encryption, and the bodies that hold its
/// content.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Object {
    /// Changes with each write of the content. For a multipart object, it is the id of the upload.
    pub(crate) id: Id,
    /// The S3 object's name in its bucket, which S3 calls its key.
    pub(crate) name: String,
    /// When the S3 object's content was written.
    pub(crate) modified: Time,
    /// The S3 object's entity tag, without quotes. It is not derived from a plain MD5 if the
    /// encryption hides digests.
    pub(crate) etag: String,
    /// The S3 checksum of the plaintext, if the upload selected an algorithm.
    pub(crate) checksum: Option<Checksum>,
    /// The headers that downloads return, and the masked MD5. Each character of a value stands for
    /// one byte.
    pub(crate) headers: StringPairs,
    /// The S3 object's tags, which do not affect access decisions.
    pub(crate) tags: StringPairs,
    /// The S3 object's server-side encryption mode and wrapped data keys.
    pub(crate) encryption: Encryption,
    /// The bodies that make up the content, in order.
    pub(crate) bodies: Vec<Body>,
    /// The stored bytes of the only body, in base64, if it is so small that it has no file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) embedded_body: Option<String>,
    /// For a multipart upload, the values of the condition keys in the request that began it.
    /// Otherwise `None`.
    pub(crate) multipart: Option<StringPairs>,
    /// The storage class with which the bodies are written.
    #[serde(default, skip_serializing_if = "Class::is_standard")]
    pub(crate) class: Class,
}

impl Object {
    /// Returns the size of the S3 object's plaintext, over all its parts.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.bodies.iter().map(|body| body.bytes).sum()
    }

    /// Returns the bodies that are files of their own in the store.
    pub(crate) fn body_files(&self) -> &[Body] {
        if self.embedded_body.is_some() { &[] } else { &self.bodies }
    }

    /// Returns the S3 object's entity tag in the form for responses.
    pub(crate) fn e_tag(&self) -> ETag {
        ETag::Strong(self.etag.clone())
    }

    /// Returns the headers that came with the upload.
    pub(crate) fn client_headers(&self) -> impl Iterator<Item = (&String, &String)> {
        self.headers.iter().filter(|(name, _)| !name.starts_with(MASKED_MD5_PREFIX))
    }

    /// Returns whether the entity tag of a single-part object ends with `-1`, and rclone has stored
    /// no MD5 with it. Gateways before 0.13.0 wrote such objects, with SSE-KMS, DSSE-KMS and SSE-C.
    pub(crate) fn needs_md5_for_rclone(&self) -> bool {
        self.multipart.is_none()
            && self.etag.ends_with("-1")
            && !self.headers.contains_key(RCLONE_MD5_HEADER)
    }

    /// Returns the MD5 of the content, masked with the data key, if a gateway has computed it.
    pub(crate) fn masked_md5(&self) -> Option<u128> {
        u128::from_str_radix(self.headers.get(&self.masked_md5_name())?, 16).ok()
    }

    pub(crate) fn set_masked_md5(&mut self, masked: u128) {
        self.headers.insert(self.masked_md5_name(), format!("{masked:032x}"));
    }

    /// The name has the object's id, because a gateway of 0.12.0 gives all headers to a copy, which
    /// has another mask.
    fn masked_md5_name(&self) -> String {
        format!("{MASKED_MD5_PREFIX}{}", self.id)
    }
}

/// The stored record of the bodies that an object had until it was replaced or deleted, which are
/// retained for a while.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Replaced {
    /// The path of the object's record.
    pub(crate) path: String,
    /// The retained content files of an S3 object that was replaced or deleted.
    pub(crate) bodies: Vec<Body>,
}

/// A reference to one stored file of content: a whole object, or one part of a multipart object.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Body {
    /// The body's name in the object store, and the message id from which its keys are derived.
    pub(crate) id: Id,
    /// The size of the plaintext.
    pub(crate) bytes: u64,
}

/// How a stored object is encrypted: its mode, and the data key of each layer.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Encryption {
    /// The S3 server-side encryption mode with which the object was written.
    pub(crate) mode: Mode,
    /// The layers of encryption, innermost first.
    pub(crate) layers: Vec<Layer>,
}

/// One layer of an object's encryption: its wrapped data key, and a commitment to that key.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Layer {
    /// The random message id from which the commitment is derived.
    pub(crate) salt: Id,
    /// The key commitment by which the right data key is recognised.
    pub(crate) commitment: Id,
    /// The wrapped data key, or `None` if the customer provides the key (SSE-C).
    pub(crate) wrapped: Option<Wrapped>,
}

/// An object's data key as the cluster wrapped it, with what is needed to unwrap it.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Wrapped {
    /// The ARN of the wrapping key.
    pub(crate) key_id: String,
    /// Whether the wrapping key is the service-managed key, for which callers need no permissions.
    pub(crate) of_service: bool,
    /// Whether this data key is an S3 bucket key, which several objects of the bucket share.
    pub(crate) bucket_key: bool,
    /// The ciphertext blob, in base64.
    pub(crate) blob: String,
    /// The encryption context that the cluster needs to unwrap the S3 object's data key.
    pub(crate) context: StringPairs,
}

/// The stored record of a multipart upload in progress.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Upload {
    /// The object that the upload will become, without its content.
    pub(crate) object: Object,
    /// The checksum algorithm that all parts of the multipart upload must use, if it has one.
    pub(crate) algorithm: Option<Algorithm>,
    /// Whether the checksum covers the whole content, instead of the parts' checksums.
    pub(crate) full_checksum: bool,
    /// Whether the multipart upload is open, being completed, or aborted.
    pub(crate) state: UploadState,
}

/// The state of a multipart upload, which determines whether its parts' bodies may be deleted.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum UploadState {
    /// Parts can still be added, so the bodies must not be deleted.
    Open,
    /// A completion has begun, so an object may refer to the bodies.
    Completing,
    /// No object will refer to the bodies, so anybody may delete them.
    Aborted,
}

/// The stored record of one part of a multipart upload.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Part {
    /// The part's number in its multipart upload, as the S3 client chose it.
    pub(crate) number: i32,
    /// When this part of a multipart upload was stored.
    pub(crate) modified: Time,
    /// The entity tag that the S3 client must quote for this part to complete the multipart upload.
    pub(crate) etag: String,
    /// The S3 checksum of the part's plaintext, if an algorithm was selected.
    pub(crate) checksum: Option<Checksum>,
    /// The id and plaintext size of the file that holds this part of a multipart upload.
    pub(crate) body: Body,
}
