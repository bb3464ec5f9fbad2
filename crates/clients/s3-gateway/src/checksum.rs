//! The checksums that S3 clients send with uploads, and request with downloads.

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use crc_fast::{CrcAlgorithm, Digest};
use data_encoding::BASE64;
use s3s::{S3Result, s3_error};
use serde::{Deserialize, Serialize};

/// An algorithm for the checksum that S3 clients send with an upload and can request with a
/// download.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Algorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
}

/// The checksum of an S3 object or part, as stored in its record and sent in `x-amz-checksum-*`
/// headers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Checksum {
    pub(crate) algorithm: Algorithm,
    /// The checksum in base64. A composite checksum (of the parts' checksums) ends with `-` and the
    /// number of parts.
    pub(crate) value: String,
}

/// The prefix of the S3 headers that carry a checksum. The algorithm's name follows it.
pub(crate) const CHECKSUM_HEADER_PREFIX: &str = "x-amz-checksum-";

/// Borrows the field of an `s3s` message that holds the checksum for an algorithm.
macro_rules! field {
    ($message:expr, $algorithm:expr) => {
        match $algorithm {
            $crate::checksum::Algorithm::Crc32 => &mut $message.checksum_crc32,
            $crate::checksum::Algorithm::Crc32c => &mut $message.checksum_crc32c,
            $crate::checksum::Algorithm::Crc64Nvme => &mut $message.checksum_crc64nvme,
            $crate::checksum::Algorithm::Sha1 => &mut $message.checksum_sha1,
            $crate::checksum::Algorithm::Sha256 => &mut $message.checksum_sha256,
        }
    };
}

/// Returns an `s3s` message with its checksum field set, if there is a checksum.
macro_rules! with_checksum {
    ($message:expr, $checksum:expr) => {{
        let mut message = $message;
        if let Some(checksum) = $checksum {
            *$crate::checksum::field!(message, checksum.algorithm) = Some(checksum.value.clone());
        }
        message
    }};
}
pub(crate) use {field, with_checksum};

impl Algorithm {
    /// Every checksum algorithm that the S3 gateway supports.
    pub(crate) const ALL: [Self; 5] =
        [Self::Crc32, Self::Crc32c, Self::Crc64Nvme, Self::Sha1, Self::Sha256];

    /// Returns the S3 header that carries a checksum of this algorithm, such as
    /// `x-amz-checksum-crc32`.
    pub(crate) fn header_name(self) -> &'static str {
        match self {
            Self::Crc32 => "x-amz-checksum-crc32",
            Self::Crc32c => "x-amz-checksum-crc32c",
            Self::Crc64Nvme => "x-amz-checksum-crc64nvme",
            Self::Sha1 => "x-amz-checksum-sha1",
            Self::Sha256 => "x-amz-checksum-sha256",
        }
    }

    /// Returns the checksum algorithm's name in the S3 API, such as `CRC32C`.
    pub(crate) fn name(self) -> String {
        self.header_name()[CHECKSUM_HEADER_PREFIX.len()..].to_ascii_uppercase()
    }

    /// Parses the name of an S3 checksum algorithm, in any case.
    pub(crate) fn parse(name: &str) -> S3Result<Self> {
        let found = Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            s3_error!(
                InvalidRequest,
                "The checksum must be CRC32, CRC32C, CRC64NVME, SHA1 or SHA256."
            )
        })
    }

    /// Returns the CRC variant behind this S3 checksum algorithm, or `None` for SHA-1 and SHA-256.
    pub(crate) fn crc(self) -> Option<CrcAlgorithm> {
        match self {
            Self::Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
            Self::Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
            Self::Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
            Self::Sha1 | Self::Sha256 => None,
        }
    }

    /// Computes the checksum of content that is in memory.
    pub(crate) fn checksum_of(self, content: &[u8]) -> Checksum {
        let mut hasher = ChecksumHasher::new(self);
        hasher.update(content);
        hasher.finish()
    }

    /// Encodes a computed CRC as an S3 checksum: its big-endian bytes in base64.
    fn checksum_from_crc(self, crc: u64) -> Checksum {
        let unused = if self == Self::Crc64Nvme { 0 } else { 4 };
        Checksum { algorithm: self, value: BASE64.encode(&crc.to_be_bytes()[unused..]) }
    }

    /// Computes a multipart object's checksum from the checksums and sizes of its parts. With
    /// `full` it is the CRC of the whole content, and otherwise a checksum of the checksums.
    pub(crate) fn combine_parts(self, parts: &[(&Checksum, u64)], full: bool) -> Checksum {
        let bytes = |part: &Checksum| BASE64.decode(part.value.as_bytes()).unwrap_or_default();
        if let Some(crc) = self.crc().filter(|_| full) {
            let number = |part| bytes(part).iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
            let non_empty = parts.iter().filter(|(_, len)| *len > 0);
            return self.checksum_from_crc(non_empty.fold(0, |sum, (part, len)| {
                crc_fast::checksum_combine(crc, sum, number(part), *len)
            }));
        }
        let mut hasher = ChecksumHasher::new(self);
        parts.iter().for_each(|(part, _)| hasher.update(&bytes(part)));
        Checksum { algorithm: self, value: format!("{}-{}", hasher.finish().value, parts.len()) }
    }
}

impl Checksum {
    /// Returns whether this is a checksum of the whole content, instead of the parts' checksums.
    pub(crate) fn is_full(&self) -> bool {
        !self.value.contains('-')
    }

    /// Returns the value of `x-amz-checksum-type` for this checksum.
    pub(crate) fn checksum_type(&self) -> &'static str {
        checksum_type_name(self.is_full())
    }

    /// Returns this checksum without the suffix that gives the number of parts.
    pub(crate) fn without_count(&self) -> Self {
        let value = self.value.split('-').next().unwrap_or_default().to_owned();
        Self { algorithm: self.algorithm, value }
    }

    /// Fails with `BadDigest` unless this checksum matches the one that the client sent, which may
    /// omit the number of parts.
    pub(crate) fn require_match(&self, sent: &str) -> S3Result<()> {
        if self.value == sent || self.without_count().value == sent {
            return Ok(());
        }
        Err(s3_error!(
            BadDigest,
            "The {} that you sent does not match the content.",
            self.algorithm.name()
        ))
    }
}

/// Returns the value of S3's `x-amz-checksum-type`: `FULL_OBJECT`, or `COMPOSITE` for a checksum of
/// the parts' checksums.
pub(crate) fn checksum_type_name(full: bool) -> &'static str {
    if full { "FULL_OBJECT" } else { "COMPOSITE" }
}

/// Computes the S3 checksum (a CRC or a SHA) of content as it streams past.
pub(crate) enum ChecksumHasher {
    Crc(Algorithm, Box<Digest>),
    Sha(Algorithm, Context),
}

impl ChecksumHasher {
    pub(crate) fn new(algorithm: Algorithm) -> Self {
        match algorithm.crc() {
            Some(crc) => Self::Crc(algorithm, Box::new(Digest::new(crc))),
            None if algorithm == Algorithm::Sha1 => {
                Self::Sha(algorithm, Context::new(&SHA1_FOR_LEGACY_USE_ONLY))
            }
            None => Self::Sha(algorithm, Context::new(&SHA256)),
        }
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Crc(_, crc) => crc.update(bytes),
            Self::Sha(_, sha) => sha.update(bytes),
        }
    }

    pub(crate) fn finish(self) -> Checksum {
        match self {
            Self::Crc(algorithm, crc) => algorithm.checksum_from_crc(crc.finalize()),
            Self::Sha(algorithm, sha) => {
                Checksum { algorithm, value: BASE64.encode(sha.finish().as_ref()) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crcs_of_parts_combine_to_the_published_check_values() {
        for (algorithm, check) in [
            (Algorithm::Crc32, 0xcbf4_3926),
            (Algorithm::Crc32c, 0xe306_9283),
            (Algorithm::Crc64Nvme, 0xae8b_1486_0a79_9888),
        ] {
            let [one, two, empty] =
                ["1234", "56789", ""].map(|text| algorithm.checksum_of(text.as_bytes()));
            assert_eq!(
                algorithm.combine_parts(&[(&one, 4), (&two, 5), (&empty, 0)], true),
                algorithm.checksum_from_crc(check)
            );
        }
    }
}
