//! The file `identity.json`, which records the cluster and node that own a data directory.
//!
//! The file is human-readable, and a change of any byte is detected: the last field is the SHA-256,
//! in hexadecimal, of all bytes before its line. Every format keeps `format` first and the checksum
//! last.

use std::{fs, io, path::Path};

use data_encoding::HEXLOWER;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use strongroom_base::{ClusterId, Incarnation, NodeId};
use strongroom_store_proto::DIRECTORY_FORMAT;

use crate::{
    error::{FileDamage, StorageError},
    files,
};

/// The cluster and node that own a data directory, and the directory's incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DirectoryIdentity {
    /// The id of the cluster that owns the data directory.
    pub(crate) cluster: ClusterId,
    /// The id of the node that owns the data directory.
    pub(crate) node: NodeId,
    /// The random id that the data directory received when it was created, which distinguishes it
    /// from a replacement.
    pub(crate) incarnation: Incarnation,
}

/// The fields of `identity.json`, in order.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct IdentityFileFields {
    /// The format version of the data directory, which has been checked before these fields are
    /// read.
    #[serde(rename = "format")]
    _format: u32,
    /// The id of the cluster that owns the data directory.
    cluster: ClusterId,
    /// The id of the node that owns the data directory.
    node: NodeId,
    /// The random id that the data directory received when it was created.
    incarnation: Incarnation,
    /// The SHA-256 of the preceding text of `identity.json`, which has been verified before
    /// parsing.
    #[serde(rename = "checksum")]
    _checksum: String,
}

/// The only field of `identity.json` that is read before its format version is known.
#[derive(Deserialize)]
struct IdentityFileFormat {
    /// The format version of the data directory. A newer one than this program knows is refused.
    format: u32,
}

/// The text with which the checksum's line begins.
const CHECKSUM_LINE_PREFIX: &str = "  \"checksum\": \"";

impl DirectoryIdentity {
    /// Reads the identity file, or returns `None` if it does not exist.
    pub(crate) fn read(path: &Path) -> Result<Option<Self>, StorageError> {
        match fs::read(path) {
            Ok(bytes) => Self::parse(path, &bytes).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(StorageError::io(path, "reading", error)),
        }
    }

    /// Writes the identity file, durably on return.
    pub(crate) fn write(&self, path: &Path) -> Result<(), StorageError> {
        files::replace(path, self.render().as_bytes())
    }

    /// Returns the text of `identity.json`, with its checksum.
    fn render(&self) -> String {
        let Self { cluster, node, incarnation } = self;
        with_checksum(&format!(
            "{{\n  \"format\": {DIRECTORY_FORMAT},\n  \"cluster\": \"{cluster}\",\n  \"node\": \
             {node},\n  \"incarnation\": \"{incarnation}\",\n"
        ))
    }

    /// Parses the content of `identity.json`, after verifying its checksum and format version.
    fn parse(path: &Path, bytes: &[u8]) -> Result<Self, StorageError> {
        let corrupt = |damage| StorageError::corrupt(path, damage);
        let text = std::str::from_utf8(bytes).map_err(|_| corrupt(FileDamage::Checksum))?;
        let start = text.find(CHECKSUM_LINE_PREFIX).ok_or_else(|| corrupt(FileDamage::Length))?;
        if text != with_checksum(&text[..start]) {
            return Err(corrupt(FileDamage::Checksum));
        }
        let IdentityFileFormat { format: found } =
            serde_json::from_str(text).map_err(|_| corrupt(FileDamage::Shape))?;
        if found > DIRECTORY_FORMAT {
            let (file, known) = (path.to_owned(), DIRECTORY_FORMAT);
            return Err(StorageError::NewerFormat { file, found, known });
        }
        let IdentityFileFields { cluster, node, incarnation, .. } =
            serde_json::from_str(text).map_err(|_| corrupt(FileDamage::Shape))?;
        Ok(Self { cluster, node, incarnation })
    }
}

/// Completes the JSON text in `head` with its checksum and the closing brace.
fn with_checksum(head: &str) -> String {
    let digest = HEXLOWER.encode(&Sha256::digest(head));
    format!("{head}{CHECKSUM_LINE_PREFIX}{digest}\"\n}}\n")
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn identity() -> DirectoryIdentity {
        DirectoryIdentity {
            cluster: ClusterId::from_random([1; 16]),
            node: NodeId::new(3).unwrap(),
            incarnation: Incarnation::from_random([2; 16]),
        }
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_refused() {
        let whole = identity().render().into_bytes();
        for position in 0..whole.len() {
            for bit in 0..8 {
                let mut flipped = whole.clone();
                flipped[position] ^= 1 << bit;
                assert!(
                    DirectoryIdentity::parse(Path::new("/x"), &flipped).is_err(),
                    "{position}.{bit}"
                );
            }
            assert!(DirectoryIdentity::parse(Path::new("/x"), &whole[..position]).is_err());
        }
    }

    #[test]
    fn a_newer_format_is_told_by_its_number() {
        let newer = with_checksum("{\n  \"format\": 9,\n  \"colour\": \"blue\",\n");
        let error = DirectoryIdentity::parse(Path::new("/x"), newer.as_bytes()).unwrap_err();
        assert_matches!(error, StorageError::NewerFormat { found: 9, .. });
    }

    #[test]
    fn an_identity_is_read_as_it_was_written() {
        let text = identity().render();
        assert_eq!(DirectoryIdentity::parse(Path::new("/x"), text.as_bytes()).unwrap(), identity());
    }

    #[test]
    fn the_file_is_frozen() {
        assert_eq!(identity().render(), include_str!("../testdata/format/v1/identity.json"),);
    }
}
