//! Encrypts a stream into a new body.

use std::time::Duration;

use bytes::Bytes;
use data_encoding::BASE64;
use futures::{Stream, TryStreamExt as _};
use s3s::{S3Error, S3Result, s3_error};
use strongroom_base::limits::gateway::{BODY_BYTES_MAX, BODY_WRITE_MS_MAX};
use tokio::time::timeout;

use super::{BODY_CHUNK_BYTES, BodyCiphers, ObjectDataKeys};
use crate::{
    layout,
    records::Body,
    store::{BackingStore, BodyWriter, Class},
};

/// The largest content that is embedded in its object's record. That saves a file and its syncs,
/// but a listing reads each record whole.
const EMBEDDED_BYTES_MAX: u64 = 16 * 1024;
const _: () = assert!(EMBEDDED_BYTES_MAX <= BODY_CHUNK_BYTES as u64, "it must be one chunk");

/// Builds S3's `EntityTooLarge` error for a request that writes more than 5 GiB.
pub(crate) fn entity_too_large() -> S3Error {
    s3_error!(EntityTooLarge, "One request can write at most 5 GiB. Use a multipart upload.")
}

/// Encrypts `plaintext` and stores it durably as a new body. No record refers to the body yet.
///
/// With `may_embed`, a small body is not stored, but returned in base64 for its object's record.
pub(crate) async fn write_new_body(
    store: &BackingStore,
    keys: &ObjectDataKeys,
    class: Class,
    may_embed: bool,
    plaintext: impl Stream<Item = S3Result<Bytes>> + Unpin,
) -> S3Result<(Body, Option<String>)> {
    let id = store.new_body_id();
    let mut writer = store.write_body(&layout::body_path(id), class);
    let (ciphers, limit) = (BodyCiphers::new(keys, id), Duration::from_millis(BODY_WRITE_MS_MAX));
    let too_slow = |_| {
        Err(s3_error!(
            RequestTimeout,
            "One request can write for at most 12 hours. Use a multipart upload."
        ))
    };
    match timeout(limit, encrypt_body(&ciphers, plaintext, &mut writer))
        .await
        .unwrap_or_else(too_slow)
    {
        Ok((bytes, only_frame)) if may_embed && bytes <= EMBEDDED_BYTES_MAX => {
            Ok((Body { id, bytes }, Some(BASE64.encode(&only_frame))))
        }
        Ok((bytes, last_frame)) => {
            writer.finish(last_frame).await.map(|()| (Body { id, bytes }, None))
        }
        Err(error) => {
            writer.abort().await;
            Err(error)
        }
    }
}

/// Splits an S3 upload's plaintext into chunks, encrypts each, and writes all but the last. Returns
/// the plaintext size, and the last chunk.
async fn encrypt_body(
    ciphers: &BodyCiphers,
    mut plaintext: impl Stream<Item = S3Result<Bytes>> + Unpin,
    writer: &mut BodyWriter,
) -> S3Result<(u64, Bytes)> {
    let finish = |mut frame: Vec<u8>, number, last| {
        frame.resize(frame.len() + ciphers.tags_bytes(), 0);
        ciphers.encrypt(number, last, &mut frame);
        Bytes::from(frame)
    };
    let full = ciphers.heads_bytes() + BODY_CHUNK_BYTES;
    let (mut frame, mut number, mut bytes) = (vec![0; ciphers.heads_bytes()], 0, 0);
    while let Some(mut piece) = plaintext.try_next().await? {
        bytes += piece.len() as u64;
        if bytes > BODY_BYTES_MAX {
            return Err(entity_too_large());
        }
        while !piece.is_empty() {
            // A full chunk is written only when more plaintext arrives, which proves that it is not
            // the last.
            if frame.len() == full {
                writer.append(finish(frame, number, false)).await?;
                number += 1;
                frame = Vec::with_capacity(ciphers.frame_bytes());
                frame.resize(ciphers.heads_bytes(), 0);
            }
            frame.extend_from_slice(&piece.split_to(piece.len().min(full - frame.len())));
        }
    }
    Ok((bytes, finish(frame, number, true)))
}
