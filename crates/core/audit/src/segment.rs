//! The files of an audit archive, other than its tiles. A *segment* consists of whole blocks of
//! audit events that were archived together.
//!
//! | path | content |
//! |---|---|
//! | `segment/FIRST` | the [`SegmentManifest`], a signed note. It is written last |
//! | `bodies/FIRST-END` | for each event: length (4) ‖ its encrypted body |
//! | `index/FIRST-END` | ascending: first four bytes of the id of a key or principal ‖ a block that mentions it (1) |
//!
//! Numbers in paths have 20 digits, and integers are big endian. The contents don't depend on which
//! node writes them, or when.

use std::ops::Range;

use data_encoding::BASE64;
use strongroom_base::UnixMillis;

use crate::{
    Hash, LeafIndexFields, MerkleFrontier, NoteError, VerifierKey,
    digest::sha256,
    leaf_hash,
    note::{parse_base64_hash, parse_decimal},
    tile::{self, Tile, WIDTH},
};

/// The maximum number of audit events in a segment. No segment crosses a multiple of this number.
pub const EVENTS_MAX: u64 = WIDTH * WIDTH;
/// The archive's folder for segment manifests.
pub const MANIFESTS_FOLDER: &str = "segment";
/// The archive's file with the newest signed checkpoint.
pub const CHECKPOINT_FILE: &str = "checkpoint";

/// Computes the SHA-256 of an archive file.
#[must_use]
pub fn digest(file: &[u8]) -> Hash {
    sha256(file, &[])
}

/// A committed audit record as it is written to an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchivedRecord {
    /// The record's position in the audit log, counting from 0.
    pub sequence: u64,
    /// The cluster time at which the record was committed.
    pub committed_at: UnixMillis,
    /// The canonical bytes of the record's leaf.
    pub leaf: Vec<u8>,
    /// The encrypted body. Empty if the record has none.
    pub body: Vec<u8>,
}

impl ArchivedRecord {
    /// Returns the record's entry in the Merkle tree: sequence number, cluster time and leaf.
    #[must_use]
    pub fn tree_entry(&self) -> Vec<u8> {
        [&self.sequence.to_be_bytes()[..], &self.committed_at.0.to_be_bytes(), &self.leaf].concat()
    }

    /// Appends the record to the files of entries and bodies, and returns the hash of its entry.
    pub(crate) fn append_to(&self, entries: &mut Vec<u8>, bodies: &mut Vec<u8>) -> Hash {
        let entry = self.tree_entry();
        entries.extend(u16::try_from(entry.len()).expect("leaves are short").to_be_bytes());
        entries.extend(&entry);
        bodies.extend(u32::try_from(self.body.len()).expect("bodies are short").to_be_bytes());
        bodies.extend(&self.body);
        leaf_hash(&[&entry])
    }

    /// Parses a Merkle tree entry into a record without a body.
    #[must_use]
    pub fn from_entry(entry: &[u8]) -> Option<Self> {
        let (sequence, rest) = entry.split_first_chunk()?;
        let (committed_at, leaf) = rest.split_first_chunk()?;
        let (sequence, committed_at) =
            (u64::from_be_bytes(*sequence), u64::from_be_bytes(*committed_at));
        Some(Self {
            sequence,
            committed_at: UnixMillis(committed_at),
            leaf: leaf.to_vec(),
            body: Vec::new(),
        })
    }
}

/// Iterates over the pieces of a file, each of which is prefixed with its length in `N` bytes.
/// Stops at the first incomplete piece.
pub fn length_prefixed_pieces<const N: usize>(mut file: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = file.split_first_chunk::<N>()?;
        let length = length.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
        let piece;
        (piece, file) = rest.split_at_checked(length)?;
        Some(piece)
    })
}

/// Looks up a key or principal in a segment's index, and returns the blocks that may contain its
/// events, in ascending order.
pub fn blocks_mentioning<'a>(index: &'a [u8], id: &'a [u8; 16]) -> impl Iterator<Item = u8> + 'a {
    let (entries, _) = index.as_chunks::<5>();
    let from = entries.partition_point(|entry| entry[..4] < id[..4]);
    entries[from..].iter().take_while(|entry| entry[..4] == id[..4]).map(|entry| entry[4])
}

/// A segment manifest's description of one block of 256 audit events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestBlock {
    /// The cluster time of the block's last event.
    pub last_event_at: UnixMillis,
    /// The digest of the block's file of entries.
    pub entries_digest: Hash,
    /// The byte range of the block's bodies in the segment's file of bodies.
    pub bodies_range: Range<u64>,
    /// The digest of the block's bodies.
    pub bodies_digest: Hash,
}

/// The signed description of one segment of an audit archive: its position in the audit log, and
/// the digests of its files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentManifest {
    /// The first sequence number of the previous segment of this log, if there is one. Any events
    /// between the two segments were discarded.
    pub previous: Option<u64>,
    /// The Merkle tree before the segment's first event.
    pub tree_before: MerkleFrontier,
    /// The digest of the segment's index file.
    pub index_digest: Hash,
    /// The segment's blocks of 256 audit events, in order. Never empty.
    pub blocks: Vec<ManifestBlock>,
}

impl SegmentManifest {
    /// Returns the path of the manifest of the segment that starts at sequence number `first`.
    #[must_use]
    pub fn path(first: u64) -> String {
        format!("{MANIFESTS_FOLDER}/{first:020}")
    }

    /// Returns the sequence numbers of the segment's events.
    #[must_use]
    pub fn events(&self) -> Range<u64> {
        self.tree_before.size()..self.tree_before.size() + WIDTH * self.blocks.len() as u64
    }

    /// Returns the path of the segment's file of bodies.
    #[must_use]
    pub fn bodies_path(&self) -> String {
        format!("bodies/{:020}-{:020}", self.events().start, self.events().end)
    }

    /// Returns the path of the segment's index file.
    #[must_use]
    pub fn index_path(&self) -> String {
        format!("index/{:020}-{:020}", self.events().start, self.events().end)
    }

    /// Formats the manifest as the text that gets signed. Its first line can't be mistaken for that
    /// of a checkpoint.
    #[must_use]
    pub fn text_to_sign(&self, origin: &str) -> String {
        let line = |ManifestBlock {
                        last_event_at,
                        entries_digest,
                        bodies_range,
                        bodies_digest,
                    }: &ManifestBlock| {
            let [entries_digest, bodies_digest] =
                [entries_digest, bodies_digest].map(|hash| BASE64.encode(hash));
            format!("{} {entries_digest} {} {bodies_digest}\n", last_event_at.0, bodies_range.end)
        };
        format!(
            "segment 1 of {origin}\n{}\n{}\n{}\n{}",
            self.previous.map_or_else(|| "-".to_owned(), |first| first.to_string()),
            BASE64.encode(&self.tree_before.encode()),
            BASE64.encode(&self.index_digest),
            self.blocks.iter().map(line).collect::<String>()
        )
    }

    /// Verifies and parses a signed manifest.
    pub fn parse_verified(note: &[u8], key: &VerifierKey) -> Result<Self, NoteError> {
        let text = key.verify_note(str::from_utf8(note).map_err(|_| NoteError::Malformed)?)?;
        let (mut lines, mut start) = (text.lines().skip(1), 0);
        let block = |line: &str| {
            let mut words = line.split(' ');
            let (last_event_at, entries_digest) =
                (UnixMillis(parse_decimal(words.next()?)?), parse_base64_hash(words.next()?)?);
            let bodies_range = start..parse_decimal(words.next()?).filter(|end| *end > start)?;
            start = bodies_range.end;
            Some(ManifestBlock {
                last_event_at,
                entries_digest,
                bodies_range,
                bodies_digest: parse_base64_hash(words.next()?)?,
            })
        };
        let read = || {
            let previous = parse_decimal(lines.next()?);
            let tree_before =
                MerkleFrontier::decode(&BASE64.decode(lines.next()?.as_bytes()).ok()?).ok()?;
            let index_digest = parse_base64_hash(lines.next()?)?;
            let blocks: Vec<_> = lines.map(block).collect::<Option<_>>()?;
            let (first, events) = (tree_before.size(), WIDTH * blocks.len() as u64);
            let fits = first.is_multiple_of(WIDTH)
                && first < 1 << 63
                && (1..=EVENTS_MAX - first % EVENTS_MAX).contains(&events);
            fits.then_some(Self { previous, tree_before, index_digest, blocks })
        };
        read()
            .filter(|manifest| manifest.text_to_sign(&key.name) == text)
            .ok_or(NoteError::Malformed)
    }
}

/// A file of an audit archive: its path and its contents.
pub type ArchiveFile = (String, Vec<u8>);

/// Builds the files and the manifest of one archive segment, block by block.
pub struct SegmentBuilder {
    /// The description of the audit archive segment, which grows with each block.
    manifest: SegmentManifest,
    /// The audit log's Merkle tree, including the events added to the segment so far.
    tree: MerkleFrontier,
    /// The tile and entry files of the blocks that were added to the audit archive segment.
    files: Vec<ArchiveFile>,
    /// The segment's file of encrypted audit bodies, each with a length prefix.
    bodies: Vec<u8>,
    /// The entries of the segment's index file: the first four bytes of a key's or principal's id,
    /// then a block that mentions it.
    index: Vec<[u8; 5]>,
}

impl SegmentBuilder {
    /// Starts a segment that continues the tree `before`. `previous` is the first sequence number
    /// of the previous segment.
    #[must_use]
    pub fn new(previous: Option<u64>, before: MerkleFrontier) -> Self {
        let manifest = SegmentManifest {
            previous,
            tree_before: before.clone(),
            index_digest: [0; 32],
            blocks: Vec::new(),
        };
        Self { manifest, tree: before, files: Vec::new(), bodies: Vec::new(), index: Vec::new() }
    }

    /// Returns the Merkle tree including the events added so far.
    #[must_use]
    pub fn tree(&self) -> &MerkleFrontier {
        &self.tree
    }

    /// Returns the approximate size of the segment's files so far.
    #[must_use]
    pub fn approximate_bytes(&self) -> usize {
        self.bodies.len() + self.files.iter().map(|(_, file)| file.len()).sum::<usize>()
    }

    /// Adds the next block of audit records.
    ///
    /// # Panics
    ///
    /// Panics unless `block` is exactly the next 256 records, or if the segment already has 256
    /// blocks.
    pub fn add_block(&mut self, block: &[ArchivedRecord]) {
        let (first, start) = (self.tree.size(), self.bodies.len());
        assert!(block.iter().map(|it| it.sequence).eq(first..first + WIDTH), "the next block");
        let block_idx = u8::try_from(self.manifest.blocks.len()).expect("a segment has 256 blocks");
        let (mut entries, mut hashes, mut ids) = (Vec::new(), Vec::new(), Vec::new());
        for record in block {
            let hash = record.append_to(&mut entries, &mut self.bodies);
            hashes.extend(hash);
            self.tree.push(hash, |_, _, _| {});
            if let Ok(leaf) = LeafIndexFields::parse(&record.leaf) {
                let keys = leaf.keys().map(|key| *key.as_bytes());
                let all = keys.chain(leaf.principal.map(|id| *id.as_bytes()));
                ids.extend(all.map(|[a, b, c, d, ..]| [a, b, c, d, block_idx]));
            }
        }
        ids.sort_unstable();
        ids.dedup();
        self.index.extend(ids);
        self.manifest.blocks.push(ManifestBlock {
            last_event_at: block[block.len() - 1].committed_at,
            entries_digest: digest(&entries),
            bodies_range: start as u64..self.bodies.len() as u64,
            bodies_digest: digest(&self.bodies[start..]),
        });
        self.files.push((Tile::full(0, first / WIDTH).path(), hashes));
        self.files.push((tile::entries_path(first / WIDTH), entries));
    }

    /// Returns the manifest, and the files that it describes.
    #[must_use]
    pub fn finish(mut self) -> (SegmentManifest, Vec<ArchiveFile>) {
        self.index.sort_unstable();
        let index = self.index.into_flattened();
        self.manifest.index_digest = digest(&index);
        self.files.push((self.manifest.index_path(), index));
        self.files.push((self.manifest.bodies_path(), self.bodies));
        (self.manifest, self.files)
    }
}
