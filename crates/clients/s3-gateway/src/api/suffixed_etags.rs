//! The MD5 of stored objects whose entity tag ends with `-1`, for rclone (ADR 0114).
//!
//! rclone takes an object's MD5 from its entity tag or from its metadata. If neither has one,
//! `rclone sync --checksum` compares only the sizes, and skips a changed file. So the gateway
//! computes the MD5 when rclone first asks for it, and stores it in the object's record.
//!
//! An MD5 confirms a guess of the content, so only a caller who can decrypt the object gets it.

use data_encoding::BASE64;
use futures::TryStreamExt as _;
use http::StatusCode;
use s3s::{
    S3Result,
    crypto::{Checksum as _, Md5},
};

use super::download::ReadableObject;
use crate::{
    call::S3Call,
    encryption::SSE_C_PREFIX,
    errors,
    gateway::S3Gateway,
    records::{Object, RCLONE_MD5_HEADER},
};

/// Stands for an MD5 that the caller can't get. No file has it, so rclone uploads the file again.
const MD5_OF_NO_FILE: [u8; 16] = [0; 16];
/// The text from which the mask of a stored MD5 is derived. That of an entity tag begins with a
/// digit, so the two never coincide.
const MASK_LABEL: &str = "md5";

/// Adds the object's MD5 to the response of `HeadObject`, if the caller is rclone and would
/// otherwise find none. Other clients don't use it, and their requests must not need the key.
pub(super) async fn report_md5_to_rclone(
    gateway: &S3Gateway,
    call: &S3Call,
    bucket: &str,
    object: &Object,
) -> S3Result<()> {
    let is_rclone = call.header("user-agent").is_some_and(|agent| agent.starts_with("rclone/"));
    if !is_rclone || !object.needs_md5_for_rclone() {
        return Ok(());
    }
    let md5 = match find_md5(gateway, call, bucket, object).await {
        Ok(md5) => md5,
        // The caller can't use the key, or the content is cold.
        Err(error)
            if matches!(
                error.status_code(),
                Some(StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN)
            ) =>
        {
            MD5_OF_NO_FILE
        }
        Err(error) => return Err(error),
    };
    call.set_response_header(RCLONE_MD5_HEADER, &BASE64.encode(&md5));
    Ok(())
}

/// Has the cluster authorise decrypting the object, and returns its MD5: from the record, or else
/// by reading all of the content.
async fn find_md5(
    gateway: &S3Gateway,
    call: &S3Call,
    bucket: &str,
    object: &Object,
) -> S3Result<[u8; 16]> {
    let readable = ReadableObject::open(gateway, call, bucket, &object.name, SSE_C_PREFIX).await?;
    if readable.object.id != object.id {
        return Err(errors::conflict());
    }
    // masked = MD5 xor HMAC(a key of this object, "md5"). The content of an object never changes,
    // so a mask hides only one value.
    let mask = u128::from_be_bytes(object.encryption.keyed_digest(&readable.data_keys, MASK_LABEL));
    if let Some(masked) = object.masked_md5() {
        return Ok((masked ^ mask).to_be_bytes());
    }

    let (mut content, _) = readable.read_range(gateway, call, 0..object.size_bytes()).await?;
    let mut hasher = Md5::new();
    while let Some(piece) = content.try_next().await? {
        hasher.update(&piece);
    }
    let md5 = hasher.finalize();
    // If the record can't be written, as in a read-only store, the next request computes it again.
    let _ = store_masked_md5(gateway, bucket, object, u128::from_be_bytes(md5) ^ mask).await;
    Ok(md5)
}

/// Writes the masked MD5 into the object's record, unless the object was replaced meanwhile.
async fn store_masked_md5(
    gateway: &S3Gateway,
    bucket: &str,
    object: &Object,
    masked: u128,
) -> S3Result<()> {
    let locked_name = gateway.lock_object_name(bucket, &object.name).await?;
    let unchanged = locked_name.current.clone().filter(|current| current.id == object.id);
    let Some(mut current) = unchanged else { return Ok(()) };
    current.set_masked_md5(masked);
    locked_name.replace(Some(&current)).await
}
