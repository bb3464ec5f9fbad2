//! Reads the request bodies that are documents instead of an object's content, and verifies their
//! digests before any operation acts on them.

use futures::TryStreamExt as _;
use http::Method;
use s3s::{
    S3Result,
    crypto::{Checksum as _, Md5},
    s3_error,
};
use strongroom_base::limits::gateway::XML_BYTES_MAX;

use super::xml::without_cdata;
use crate::{call::S3Call, content::PlaintextStream, digests, records::StringPairs};

/// The kind of document in the body of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DocumentKind {
    Xml,
    /// The XML of `CompleteMultipartUpload`. Its request's checksum describes the object instead.
    PartList,
    /// A bucket policy, in JSON.
    Policy,
}

impl DocumentKind {
    /// Returns the kind of this request's body, or `None` if it can be the content of an object.
    pub(super) fn of_request(method: &Method, path: &str, query: &StringPairs) -> Option<Self> {
        let has = |name| query.contains_key(name);
        let is_to_bucket = s3s::path::check_bucket_name(path.trim_matches('/'));
        match *method {
            Method::POST if has("delete") || has("restore") => Some(Self::Xml),
            Method::POST if has("uploadId") => Some(Self::PartList),
            Method::PUT if has("uploadId") => None,
            Method::PUT if has("tagging") || has("acl") => Some(Self::Xml),
            Method::PUT if is_to_bucket && has("policy") => Some(Self::Policy),
            Method::PUT if is_to_bucket => Some(Self::Xml),
            _ => None,
        }
    }

    /// Reads and verifies a whole document, and returns it in the form that `s3s` reads correctly.
    pub(super) async fn read(self, call: &S3Call, mut body: PlaintextStream) -> S3Result<Vec<u8>> {
        let mut document = Vec::new();
        while let Some(piece) = body.try_next().await? {
            if document.len() + piece.len() > XML_BYTES_MAX {
                return Err(s3_error!(MaxMessageLengthExceeded, "The body is too long."));
            }
            document.extend_from_slice(&piece);
        }
        let mut md5 = Md5::new();
        md5.update(&document);
        digests::verify_md5(digests::sent_md5(call)?, md5.finalize())?;
        if self != Self::PartList
            && let Some(algorithm) = digests::sent_checksum_algorithm(call)?
        {
            digests::verify_checksum(call, &algorithm.checksum_of(&document))?;
        }
        if self == Self::Policy {
            return Ok(document);
        }
        without_cdata(&document).ok_or_else(|| {
            s3_error!(MalformedXML, "The body is not XML in UTF-8, or has too many elements.")
        })
    }
}
