//! The digests with which a request describes its body: `Content-MD5`, and a checksum in a header or
//! a trailer.

use data_encoding::BASE64;
use s3s::{S3Result, s3_error};

use crate::{
    call::S3Call,
    checksum::{Algorithm, CHECKSUM_HEADER_PREFIX, Checksum},
};

/// Returns the digest in the request's `Content-MD5`, if it has that header.
pub(crate) fn sent_md5(call: &S3Call) -> S3Result<Option<[u8; 16]>> {
    let parse = |text: &str| {
        let md5 = BASE64.decode(text.as_bytes()).ok().and_then(|bytes| bytes.try_into().ok());
        md5.ok_or_else(|| s3_error!(InvalidDigest, "Content-MD5 must be 16 bytes in base64."))
    };
    call.header("content-md5").map(parse).transpose()
}

/// Compares the computed MD5 of a body with the one that was sent, if any.
pub(crate) fn verify_md5(sent: Option<[u8; 16]>, computed: [u8; 16]) -> S3Result<()> {
    if sent.is_some_and(|sent| sent != computed) {
        return Err(s3_error!(BadDigest, "Content-MD5 does not match the content."));
    }
    Ok(())
}

/// Returns the algorithm of the checksum that the request has in a header, or announces as a trailer.
pub(crate) fn sent_checksum_algorithm(call: &S3Call) -> S3Result<Option<Algorithm>> {
    let trailer = call.header("x-amz-trailer").map(str::to_ascii_lowercase);
    let names: Vec<_> = call
        .headers
        .keys()
        .chain(&trailer)
        .filter_map(|name| name.strip_prefix(CHECKSUM_HEADER_PREFIX))
        .filter(|name| !["algorithm", "mode", "type"].contains(name))
        .collect();
    match names[..] {
        [] => Ok(None),
        [name] => Algorithm::parse(name).map(Some),
        _ => Err(s3_error!(InvalidRequest, "A request can have only one checksum.")),
    }
}

/// Compares a computed checksum with the one in the request's header or trailer, if any.
pub(crate) fn verify_checksum(call: &S3Call, checksum: &Checksum) -> S3Result<()> {
    let name = checksum.algorithm.header_name();
    match call.headers.get(name).or_else(|| call.progress.trailers.get()?.get(name)) {
        Some(sent) => checksum.require_match(sent),
        None if call.header("x-amz-trailer").is_some() => {
            Err(s3_error!(InvalidRequest, "The trailer {name} is missing."))
        }
        None => Ok(()),
    }
}
