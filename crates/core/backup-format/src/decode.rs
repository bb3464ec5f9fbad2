//! Reads a backup incrementally, and detects damage in it.

use std::fmt;

use sha2::{Digest as _, Sha256};
use strongroom_store_proto::{
    SNAPSHOT_FORMAT, STATE_FORMAT, check_manifest_files, decode,
    store::{SnapshotFile, SnapshotManifest},
};

use crate::{
    BackupFileHeader, DATA_BYTES_MAX,
    block::{self, BackupBlockKind, DIGEST_BYTES, HEAD_BYTES},
    header::{FORMAT_LINE, HEADER_BYTES_MAX, MAGIC},
};

/// Why a stream of bytes is not a complete and intact backup. Byte positions count from 0.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BackupDamage {
    /// The data does not start like a backup.
    #[error("this is not a backup of Strongroom: it does not begin with \"strongroom backup\"")]
    NotABackup,
    /// The line endings were changed by a copy in text mode.
    #[error(
        "the backup was damaged by a copy in text mode, which changed its line ends: copy it again, in \
         binary mode"
    )]
    TextMode,
    /// The backup has a newer format than this program knows.
    #[error("the backup has a format that this program does not know: use a newer program")]
    NewerFormat,
    /// Some bytes were changed.
    #[error("the backup is damaged between byte {from} and byte {to}")]
    Changed {
        /// The position of the first byte that may have changed.
        from: u64,
        /// The position of the last byte that may have changed.
        to: u64,
    },
    /// Bytes are missing at the end.
    #[error("the backup is incomplete: it ends after {bytes} bytes")]
    Short {
        /// The number of bytes that are present.
        bytes: u64,
    },
    /// There are extra bytes after the end of the backup.
    #[error("the backup ends at byte {end}, but more bytes follow")]
    Long {
        /// The position of the first extra byte.
        end: u64,
    },
    /// A file does not match its hash in the manifest, so the disk of the node that created the
    /// backup is damaged.
    #[error(
        "the file {name} in the backup is damaged: the disk of the node that created the backup is. \
         Create a backup on another node"
    )]
    File { name: String },
    /// Every digest matches, but the content is impossible, so the writer made a mistake.
    #[error("the backup contradicts itself at byte {at}: {problem}")]
    Contradiction {
        /// The position of the block.
        at: u64,
        /// A description of the contradiction.
        problem: &'static str,
    },
}

/// The beginning of a backup: its header, manifest and signature. The block digests have been
/// checked, but the signature has not.
#[derive(Clone)]
pub struct BackupPreamble {
    /// The backup's readable metadata, such as its cluster, seal epoch and Raft log index.
    pub header: BackupFileHeader,
    /// The list of the files that follow.
    pub manifest: SnapshotManifest,
    /// The digest of the header and the manifest, which the signature covers.
    pub digest: [u8; 32],
    /// The signature of an unsealed node. Empty if the node was sealed.
    pub signature: Vec<u8>,
}

impl fmt::Debug for BackupPreamble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupPreamble").field("header", &self.header).finish_non_exhaustive()
    }
}

/// One piece of a decoded backup. The variants occur in this order.
#[derive(Debug)]
pub enum BackupPart {
    /// The header, manifest and signature, which come first.
    Opening(Box<BackupPreamble>),
    /// Some bytes of one file. An empty file produces no such part. Anybody can compute the digest
    /// of a block, so the bytes are known to match the manifest only once their file is complete.
    Data {
        /// The file's index in the manifest.
        file: usize,
        /// The offset of the bytes within the file.
        offset: u64,
        bytes: Vec<u8>,
    },
    /// The backup is complete.
    End,
}

/// An incremental decoder for backup files, which checks every digest as bytes arrive.
#[derive(Default)]
pub struct BackupDecoder {
    /// The bytes of the backup that were pushed, of which those after `consumed` are not decoded
    /// yet.
    buffer: Vec<u8>,
    /// The number of bytes at the start of the buffer that are already consumed.
    consumed: usize,
    /// The position in the backup of the first unconsumed byte.
    position: u64,
    /// The digest of the latest block.
    digest: [u8; 32],
    /// The digest of the first block, which the signature covers.
    signed_digest: [u8; 32],
    /// The part of the backup file that is expected next.
    stage: BackupDecoderStage,
}

/// The part of a backup file that the decoder expects next, with what it keeps from the earlier
/// parts.
#[derive(Default)]
enum BackupDecoderStage {
    #[default]
    Lines,
    Manifest(BackupFileHeader),
    Signature(BackupFileHeader, SnapshotManifest),
    Files(ManifestFileTracker),
    End,
}

/// Tracks the progress through the manifest's files, and verifies the hash of each.
struct ManifestFileTracker {
    /// The snapshot files that the backup's manifest lists, with their lengths and hashes.
    files: Vec<SnapshotFile>,
    /// The position in the backup's manifest of the file that is being read.
    current_file_idx: usize,
    /// How many bytes of the backup's current file have been read.
    offset: u64,
    /// The running hash of the current file.
    content: Sha256,
}

impl ManifestFileTracker {
    /// Starts at the beginning of the first file that a backup's manifest lists.
    fn from_manifest(manifest: &SnapshotManifest) -> Self {
        let files = manifest.files.clone();
        Self { files, current_file_idx: 0, offset: 0, content: Sha256::new() }
    }

    /// Advances to the next file that still lacks bytes, and compares each completed file with its
    /// hash in the manifest.
    fn skip_complete_files(&mut self) -> Result<(), BackupDamage> {
        while let Some(file) = self.files.get(self.current_file_idx)
            && file.length == self.offset
        {
            if self.content.finalize_reset()[..] != file.sha256[..] {
                return Err(BackupDamage::File { name: file.name.clone() });
            }
            (self.current_file_idx, self.offset) = (self.current_file_idx + 1, 0);
        }
        Ok(())
    }

    /// Assigns `bytes` to the current file, and returns its index and their offset. Returns `None`
    /// if they fit in no file.
    fn assign_bytes(&mut self, bytes: &[u8]) -> Result<Option<(usize, u64)>, BackupDamage> {
        self.skip_complete_files()?;
        let file_and_offset = (self.current_file_idx, self.offset);
        let end = self.offset.saturating_add(bytes.len() as u64);
        if bytes.is_empty()
            || self.files.get(self.current_file_idx).is_none_or(|file| end > file.length)
        {
            return Ok(None);
        }
        self.content.update(bytes);
        self.offset = end;
        self.skip_complete_files()?;
        Ok(Some(file_and_offset))
    }

    /// Returns whether every file in the backup's manifest has been read in full. Fails if one does
    /// not match its hash.
    fn are_complete(&mut self) -> Result<bool, BackupDamage> {
        self.skip_complete_files()?;
        Ok(self.current_file_idx == self.files.len())
    }
}

impl BackupDecoder {
    /// Buffers the next bytes of the backup.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.drain(..self.consumed);
        self.consumed = 0;
        self.buffer.extend_from_slice(bytes);
    }

    /// Decodes the next part, or returns `None` if more bytes are needed.
    ///
    /// # Errors
    ///
    /// [`BackupDamage`], after which nothing more can be read from this backup.
    pub fn next_part(&mut self) -> Result<Option<BackupPart>, BackupDamage> {
        loop {
            if let BackupDecoderStage::Lines = self.stage {
                if !self.read_header_lines()? {
                    return Ok(None);
                }
                continue;
            }
            if let BackupDecoderStage::End = self.stage {
                let end = self.position;
                return if self.unconsumed_bytes().is_empty() {
                    Ok(None)
                } else {
                    Err(BackupDamage::Long { end })
                };
            }
            let Some((kind, at, content)) = self.read_block()? else { return Ok(None) };
            if let Some(part) = self.process_block(kind, at, content)? {
                return Ok(Some(part));
            }
        }
    }

    /// Returns the position in the backup of the next byte to push.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position + self.unconsumed_bytes().len() as u64
    }

    /// Returns the digest of everything decoded so far. At the end it identifies the whole backup.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        self.digest
    }

    /// Checks that the backup is complete, once there are no more bytes.
    ///
    /// # Errors
    ///
    /// [`BackupDamage::Short`] if bytes are missing, or [`BackupDamage::NotABackup`] if the data
    /// does not start like a backup.
    pub fn finish(&self) -> Result<(), BackupDamage> {
        match self.stage {
            BackupDecoderStage::End => Ok(()),
            BackupDecoderStage::Lines if !self.could_start_with_magic() => {
                Err(BackupDamage::NotABackup)
            }
            _ => Err(BackupDamage::Short { bytes: self.position() }),
        }
    }

    fn unconsumed_bytes(&self) -> &[u8] {
        &self.buffer[self.consumed..]
    }

    /// Marks the next `bytes` of the buffered backup as decoded.
    fn consume(&mut self, bytes: usize) {
        self.consumed += bytes;
        self.position += bytes as u64;
    }

    /// Whether the bytes received so far match the start of `strongroom backup `, with which every
    /// backup begins.
    fn could_start_with_magic(&self) -> bool {
        let compared_len = self.unconsumed_bytes().len().min(MAGIC.len());
        compared_len > 0 && self.unconsumed_bytes()[..compared_len] == MAGIC[..compared_len]
    }

    /// Reads the format line and the header line. Returns false if they are not complete yet.
    fn read_header_lines(&mut self) -> Result<bool, BackupDamage> {
        let rest = self.unconsumed_bytes();
        if !rest.is_empty() && !self.could_start_with_magic() {
            return Err(BackupDamage::NotABackup);
        }
        let line = FORMAT_LINE.strip_suffix(b"\n").unwrap_or(FORMAT_LINE);
        if rest.strip_prefix(line).is_some_and(|rest| rest.starts_with(b"\r")) {
            return Err(BackupDamage::TextMode);
        }
        if rest.len() >= FORMAT_LINE.len() && !rest.starts_with(FORMAT_LINE) {
            return Err(BackupDamage::NewerFormat);
        }
        let json = rest.get(FORMAT_LINE.len()..).unwrap_or_default();
        let Some(end) = json.iter().position(|byte| *byte == b'\n') else {
            let to = HEADER_BYTES_MAX as u64;
            let long = rest.len() > HEADER_BYTES_MAX;
            return if long { Err(BackupDamage::Changed { from: 0, to }) } else { Ok(false) };
        };
        let length = FORMAT_LINE.len() + end + 1;
        let damaged = BackupDamage::Changed { from: 0, to: length as u64 - 1 };
        let header = serde_json::from_slice(&json[..end]).map_err(|_| damaged)?;
        self.digest = block::digest_of_lines(&rest[..length]);
        self.consume(length);
        self.stage = BackupDecoderStage::Manifest(header);
        Ok(true)
    }

    /// Reads and checks the next block, and returns its kind, position and content.
    fn read_block(&mut self) -> Result<Option<(BackupBlockKind, u64, Vec<u8>)>, BackupDamage> {
        let (rest, at) = (self.unconsumed_bytes(), self.position);
        let Some(head) = rest.first_chunk::<HEAD_BYTES>() else { return Ok(None) };
        let changed =
            |from, bytes: usize| BackupDamage::Changed { from, to: at + bytes as u64 - 1 };
        let (kind, length) = block::parse_head(at, head).ok_or_else(|| changed(at, HEAD_BYTES))?;
        let whole = HEAD_BYTES + length + DIGEST_BYTES;
        if rest.len() < whole {
            return Ok(None);
        }
        let content = &rest[HEAD_BYTES..HEAD_BYTES + length];
        let digest = block::digest(&self.digest, head, content);
        if digest != rest[HEAD_BYTES + length..whole] {
            // Only the first block's digest covers the header, so the damage may be in the header.
            let from = if matches!(self.stage, BackupDecoderStage::Manifest(_)) { 0 } else { at };
            return Err(changed(from, whole));
        }
        let content = content.to_vec();
        self.digest = digest;
        self.consume(whole);
        Ok(Some((kind, at, content)))
    }

    /// Interprets a block of the backup whose digest was checked, and returns the part that it
    /// completes, if any.
    fn process_block(
        &mut self,
        kind: BackupBlockKind,
        at: u64,
        content: Vec<u8>,
    ) -> Result<Option<BackupPart>, BackupDamage> {
        let wrong = |problem| Err(BackupDamage::Contradiction { at, problem });
        match (std::mem::take(&mut self.stage), kind) {
            (BackupDecoderStage::Manifest(header), BackupBlockKind::Manifest) => {
                let Ok(manifest) = decode::<SnapshotManifest>("SnapshotManifest", &content) else {
                    return wrong("its list of files can't be read");
                };
                if manifest.format > SNAPSHOT_FORMAT || manifest.state_format > STATE_FORMAT {
                    return Err(BackupDamage::NewerFormat);
                }
                if let Err(problem) = check_manifest_files(&manifest) {
                    return wrong(problem);
                }
                self.signed_digest = self.digest;
                self.stage = BackupDecoderStage::Signature(header, manifest);
                Ok(None)
            }
            (BackupDecoderStage::Signature(header, manifest), BackupBlockKind::Signature) => {
                self.stage =
                    BackupDecoderStage::Files(ManifestFileTracker::from_manifest(&manifest));
                let digest = self.signed_digest;
                let preamble = BackupPreamble { header, manifest, digest, signature: content };
                Ok(Some(BackupPart::Opening(Box::new(preamble))))
            }
            (BackupDecoderStage::Files(mut files), BackupBlockKind::Data)
                if content.len() <= DATA_BYTES_MAX =>
            {
                let Some((file, offset)) = files.assign_bytes(&content)? else {
                    return wrong("it has bytes that belong to no file");
                };
                self.stage = BackupDecoderStage::Files(files);
                Ok(Some(BackupPart::Data { file, offset, bytes: content }))
            }
            (BackupDecoderStage::Files(mut files), BackupBlockKind::End) => {
                if !files.are_complete()? || content != at.to_be_bytes() {
                    return wrong("it ends before all files are complete");
                }
                self.stage = BackupDecoderStage::End;
                Ok(Some(BackupPart::End))
            }
            _ => wrong("a block is out of order"),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection, prelude::*};

    use super::*;
    use crate::BackupEncoder;

    fn header() -> BackupFileHeader {
        BackupFileHeader {
            forks: Vec::new(),
            restored_from: None,
            unerased: None,
            has_replaced_secrets: false,
            cluster: "c".to_owned(),
            history: "h".to_owned(),
            account: "000000000000".to_owned(),
            region: "local".to_owned(),
            partition: "aws".to_owned(),
            seal_epoch: 1,
            shares: 5,
            threshold: 3,
            index: 9,
            created: "2026-12-20T08:00:00Z".to_owned(),
            node: 1,
            program: "0.1.0".to_owned(),
            cluster_version: 1,
            audit_size: 4,
            audit_root: "00".to_owned(),
            bytes: 700,
        }
    }

    fn content(number: usize, length: usize) -> Vec<u8> {
        vec![u8::try_from(number).unwrap(); length]
    }

    /// A backup of files with these lengths.
    fn backup(lengths: &[usize]) -> Vec<u8> {
        let file = |(number, length): (usize, &usize)| SnapshotFile {
            name: format!("{number:03}"),
            length: *length as u64,
            sha256: Sha256::digest(content(number, *length)).to_vec(),
        };
        let files = lengths.iter().enumerate().map(file).collect();
        let manifest = SnapshotManifest { files, ..SnapshotManifest::default() };
        let (mut encoder, mut bytes) =
            BackupEncoder::begin(&header(), &manifest, |digest| digest.to_vec());
        for (number, length) in lengths.iter().enumerate() {
            for piece in content(number, *length).chunks(300) {
                bytes.extend(encoder.data(piece));
            }
        }
        bytes.extend(encoder.end());
        bytes
    }

    /// What a whole backup contains.
    #[derive(Debug, PartialEq)]
    struct Contents {
        header: BackupFileHeader,
        /// Whether the signature is the one that [`backup`] makes.
        is_signed: bool,
        files: Vec<Vec<u8>>,
    }

    /// Reads a backup whose bytes come in pieces. If the decoder accepts it, each file must match
    /// the manifest.
    fn read(bytes: &[u8], piece: usize) -> Result<Contents, BackupDamage> {
        let (mut decoder, mut preamble) = (BackupDecoder::default(), None);
        let mut files: Vec<Vec<u8>> = Vec::new();
        for piece in bytes.chunks(piece) {
            decoder.push(piece);
            while let Some(part) = decoder.next_part()? {
                match part {
                    BackupPart::Opening(opening) => {
                        files.resize(opening.manifest.files.len(), Vec::new());
                        preamble = Some(opening);
                    }
                    BackupPart::Data { file, offset, bytes } => {
                        assert_eq!(files[file].len() as u64, offset);
                        files[file].extend(bytes);
                    }
                    BackupPart::End => {}
                }
            }
        }
        decoder.finish()?;
        let BackupPreamble { header, manifest, digest, signature } = *preamble.unwrap();
        for (listed, file) in manifest.files.iter().zip(&files) {
            assert_eq!(listed.sha256, Sha256::digest(file).to_vec());
        }
        Ok(Contents { header, is_signed: signature == digest, files })
    }

    mod fuzz {
        use strongroom_fuzz::{Random, Target};

        use super::*;

        #[test]
        fn what_is_read_does_not_depend_on_the_pieces_in_which_it_arrives() {
            let make = |random: &mut Random| backup(&[random.below(2), random.below(400)]);
            let target = Target { name: "backup", words: &[b"\n", b"\r\n"], bytes_max: 2048 };
            target.run(make, |bytes| {
                let whole = read(bytes, bytes.len() + 1).ok();
                assert_eq!(read(bytes, 7).ok(), whole);
                whole.is_some()
            });
        }
    }

    #[test]
    fn every_changed_byte_is_found_and_its_place_named() {
        let whole = backup(&[0, 350, 0, 20]);
        // Without the end of its line, the header may take up all that is there.
        let line_end = header().lines().len() - 1;
        for position in (0..whole.len()).filter(|position| *position != line_end) {
            let mut changed = whole.clone();
            changed[position] ^= 0x20;
            match read(&changed, 4096).unwrap_err() {
                BackupDamage::Changed { from, to } => {
                    let at = position as u64;
                    assert!((from..=to).contains(&at), "{at} is not between {from} and {to}");
                }
                BackupDamage::NotABackup | BackupDamage::NewerFormat => {
                    assert!(position < FORMAT_LINE.len())
                }
                other => panic!("byte {position}: {other}"),
            }
        }
    }

    #[test]
    fn every_missing_end_is_found_and_so_is_what_follows() {
        let whole = backup(&[350, 20]);
        for length in 0..whole.len() {
            let told = read(&whole[..length], 4096).unwrap_err();
            let short = BackupDamage::Short { bytes: length as u64 };
            assert!(told == short || (length == 0 && told == BackupDamage::NotABackup), "{told}");
        }
        let long = [&whole[..], b"\n"].concat();
        assert_eq!(read(&long, 4096), Err(BackupDamage::Long { end: whole.len() as u64 }));
    }

    /// The node read other bytes than it had when it took the snapshot.
    #[test]
    fn a_file_that_differs_from_the_manifest_is_found() {
        for (length, sha256) in [(0, vec![0; 32]), (5, Sha256::digest([1; 5]).to_vec())] {
            let file = SnapshotFile { name: "1".to_owned(), length, sha256 };
            let manifest = SnapshotManifest { files: vec![file], ..SnapshotManifest::default() };
            let (mut encoder, mut bytes) =
                BackupEncoder::begin(&header(), &manifest, |digest| digest.to_vec());
            if length > 0 {
                bytes.extend(encoder.data(&[0; 5]));
            }
            bytes.extend(encoder.end());
            assert_eq!(read(&bytes, 4096), Err(BackupDamage::File { name: "1".to_owned() }));
        }
    }

    #[test]
    fn an_early_block_that_was_changed_together_with_all_digests_is_found() {
        let sha256 = Sha256::digest([1; 10]).to_vec();
        let file = SnapshotFile { name: "1".to_owned(), length: 10, sha256 };
        let manifest = SnapshotManifest { files: vec![file], ..SnapshotManifest::default() };
        let (mut encoder, mut bytes) =
            BackupEncoder::begin(&header(), &manifest, |digest| digest.to_vec());
        bytes.extend(encoder.data(&[0; 5]));
        bytes.extend(encoder.data(&[1; 5]));
        bytes.extend(encoder.end());
        assert_eq!(read(&bytes, 4096), Err(BackupDamage::File { name: "1".to_owned() }));
    }

    #[test]
    fn what_a_node_would_not_restore_is_no_backup() {
        let told = |name: &str, state_format| {
            let file = SnapshotFile { name: name.to_owned(), length: 0, sha256: vec![0; 32] };
            let manifest =
                SnapshotManifest { files: vec![file], state_format, ..Default::default() };
            read(&BackupEncoder::begin(&header(), &manifest, |_| Vec::new()).1, 4096).unwrap_err()
        };
        assert!(matches!(told("../x", STATE_FORMAT), BackupDamage::Contradiction { .. }));
        assert_eq!(told("x", STATE_FORMAT + 1), BackupDamage::NewerFormat);
    }

    #[test]
    fn other_files_are_told_from_backups() {
        for other in [&b"PK\x03\x04"[..], b"strongroom-share-1", b"\xef\xbb\xbfstrongroom backup 1"]
        {
            assert_eq!(read(other, 4096), Err(BackupDamage::NotABackup));
        }
        assert_eq!(read(b"strongroom backup 2\n{}\n", 4096), Err(BackupDamage::NewerFormat));
        assert_eq!(read(b"strongroom backup 1\r\n{}\r\n", 4096), Err(BackupDamage::TextMode));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn what_was_written_is_read_whatever_pieces_it_comes_in(
            lengths in collection::vec(0_usize..1000, 1..6),
            piece in 1_usize..2000,
        ) {
            let files = lengths.iter().enumerate().map(|(at, length)| content(at, *length));
            let expected = Contents { header: header(), is_signed: true, files: files.collect() };
            prop_assert_eq!(read(&backup(&lengths), piece), Ok(expected));
        }
    }
}
