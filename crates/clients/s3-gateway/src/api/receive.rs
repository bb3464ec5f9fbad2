//! Stores uploaded or copied content, and verifies it against the digests that came with it.

use data_encoding::HEXLOWER;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use s3s::{
    S3Result,
    crypto::{Checksum as _, Md5},
    dto::StreamingBlob,
    s3_error,
};
use strongroom_base::limits::gateway::BODY_BYTES_MAX;

use crate::{
    call::S3Call,
    checksum::{Algorithm, Checksum, ChecksumHasher},
    content::{self, ObjectDataKeys, PlaintextStream},
    digests,
    gateway::S3Gateway,
    layout,
    objects::delete_bodies,
    records::{Body, Object},
};

/// The content of an upload or a copy that is yet to be stored, with the digests to verify.
pub(super) struct IncomingContent<'a> {
    /// The plaintext of an S3 upload or copy, as it arrives.
    content: PlaintextStream,
    /// The algorithm of the S3 checksum to compute over the content, if any.
    pub(super) checksum_algorithm: Option<Algorithm>,
    /// The request whose digests describe this content. `None` for a copy.
    sender: Option<&'a S3Call>,
    /// The digest from the request's `Content-MD5` header, which the content must match.
    expected_md5: Option<[u8; 16]>,
    /// The part number, if this is a part of a multipart upload.
    pub(super) part: Option<i32>,
}

/// Content that has been stored as a body. No record refers to it yet.
pub(super) struct StoredContent {
    /// The id and plaintext size of the file in the object store that holds the content.
    pub(super) body: Body,
    /// If the body has no file, what the object's record must have in its place.
    pub(super) embedded_body: Option<String>,
    /// The MD5 of the content in hexadecimal, or, if the encryption hides digests, a value of the
    /// same length that reveals nothing about the content.
    pub(super) etag: String,
    /// The S3 checksum that was computed over the plaintext, if an algorithm was selected.
    pub(super) checksum: Option<Checksum>,
}

impl<'a> IncomingContent<'a> {
    /// Takes the content from the body of a request, and the expected digests from its headers.
    pub(super) fn from_request(call: &'a S3Call, body: Option<StreamingBlob>) -> S3Result<Self> {
        let length = call.header("x-amz-decoded-content-length").or(call.header("content-length"));
        if length.and_then(|text| text.parse().ok()) > Some(BODY_BYTES_MAX) {
            return Err(content::entity_too_large());
        }
        let content = stream::iter(body).flatten().map_err(|_| s3_error!(IncompleteBody));
        Ok(Self {
            content: content.boxed(),
            checksum_algorithm: digests::sent_checksum_algorithm(call)?,
            sender: Some(call),
            expected_md5: digests::sent_md5(call)?,
            part: None,
        })
    }

    /// Takes the content from the decrypted source of an S3 copy, which has no digests to verify.
    pub(super) fn from_copy_source(
        content: PlaintextStream,
        checksum_algorithm: Option<Algorithm>,
    ) -> Self {
        Self { content, checksum_algorithm, sender: None, expected_md5: None, part: None }
    }

    /// Encrypts and stores the content, and verifies its digests. Deletes the new body again if
    /// they don't match.
    pub(super) async fn store(
        self,
        gateway: &S3Gateway,
        Object { encryption, class, .. }: &Object,
        keys: &ObjectDataKeys,
    ) -> S3Result<StoredContent> {
        let hides_digests = encryption.mode.hides_digests();
        let mut md5 = (self.expected_md5.is_some() || !hides_digests).then(Md5::new);
        let mut hasher = self.checksum_algorithm.map(ChecksumHasher::new);
        let mut crc = hides_digests.then(|| ChecksumHasher::new(Algorithm::Crc64Nvme));
        let content = self.content.inspect_ok(|piece| {
            md5.iter_mut().for_each(|md5| md5.update(piece));
            hasher.iter_mut().chain(&mut crc).for_each(|hasher| hasher.update(piece));
        });
        let may_embed = self.part.is_none() && gateway.store.embeds_small_bodies;
        let (body, embedded_body) =
            content::write_new_body(&gateway.store, keys, *class, may_embed, content).await?;
        let (md5, checksum) = (md5.map(Md5::finalize), hasher.map(ChecksumHasher::finish));
        let verified =
            digests::verify_md5(self.expected_md5, md5.unwrap_or_default()).and_then(|()| {
                let sent = self.sender.zip(checksum.as_ref());
                sent.map_or(Ok(()), |(call, checksum)| digests::verify_checksum(call, checksum))
            });
        let has_class = gateway.store.require_class(&layout::body_path(body.id), *class).await;
        if let Err(error) = verified.and(has_class) {
            delete_bodies(&gateway.store, &[body]).await;
            return Err(error);
        }
        // A part that is sent twice must get the same entity tag, because the attempt that the
        // client abandoned can finish last.
        let etag = crc.map_or(md5.unwrap_or_default(), |crc| {
            let (part, crc) = (self.part.unwrap_or_default(), crc.finish().value);
            encryption.keyed_digest(keys, &format!("{part} {} {crc}", body.bytes))
        });
        Ok(StoredContent { body, embedded_body, etag: HEXLOWER.encode(&etag), checksum })
    }
}
