//! Reads pruned audit events and their Merkle tree nodes from the archive. Every function here
//! blocks its thread.

use std::{
    cell::{OnceCell, RefCell},
    collections::{BTreeMap, btree_map::Entry},
    pin::pin,
    time::{Duration, Instant},
};

use futures::TryStreamExt as _;
use strongroom_audit::{
    Checkpoint, Hash, MerkleFrontier, MerkleNodeSource, ProofError, consistency_proof,
    inclusion_proof,
    segment::{ArchivedRecord, MANIFESTS_FOLDER, SegmentManifest},
    tile::{self, HEIGHT, Tile, WIDTH},
    verify_consistency, verify_inclusion,
};
use strongroom_base::{AuditSequence, HistoryId};
use strongroom_model::{AuditArchive, AuditRetentionState};
use strongroom_node::{
    commit::errors, core::NodeCore, replica::allowed_location::open_archive_location,
};
use strongroom_operations::Reason;
use strongroom_state::{
    ScanOrder, StoredAuditTree, TablesError, TablesReader,
    window::{self, ArchivedSegment},
};
use strongroom_storage_targets::{AuditArchiveError, AuditLogArchive, StorageLocation};
use tokio::runtime::Handle;
use tonic::Status;

use super::verifier_key;

/// Why pruned audit events or tree nodes can't be read.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveReadError {
    /// The events were pruned and are in no archive.
    #[error("this needs events that were pruned, and are in no archive")]
    Pruned,
    /// The archive can't be reached.
    #[error("the archive of the audit log can't be read: {0}")]
    Unavailable(String),
    /// The archive's content differs from what the cluster wrote.
    #[error("the archive of the audit log is damaged: {0}")]
    Damaged(String),
    /// This node's state can't be read.
    #[error(transparent)]
    Tables(#[from] TablesError),
}

impl From<ArchiveReadError> for Status {
    fn from(error: ArchiveReadError) -> Self {
        match error {
            ArchiveReadError::Pruned => {
                errors::precondition(Reason::EventsPruned, error.to_string())
            }
            ArchiveReadError::Unavailable(_) => {
                errors::unavailable(Reason::ArchiveUnavailable, error.to_string())
            }
            ArchiveReadError::Damaged(_) => {
                errors::precondition(Reason::ArchiveDamaged, error.to_string())
            }
            ArchiveReadError::Tables(error) => errors::internal(&error),
        }
    }
}

/// Reads from the audit archive for one request, within that request's deadline.
pub struct ArchiveReader<'a> {
    core: &'a NodeCore,
    /// The audit log's retention settings, which say where the archive is.
    retention: &'a AuditRetentionState,
    /// The Tokio runtime on which this blocking reader runs its requests to the audit archive.
    runtime: Handle,
    /// When the request that reads archived audit events times out.
    deadline: Instant,
    /// The directory or object store of each readable archive, opened at the first read, or why it
    /// can't be opened.
    locations: OnceCell<Vec<Result<StorageLocation, String>>>,
}

impl<'a> ArchiveReader<'a> {
    /// Creates a reader. The archive is not contacted until the first read.
    #[must_use]
    pub fn new(
        core: &'a NodeCore,
        retention: &'a AuditRetentionState,
        runtime: Handle,
        deadline: Instant,
    ) -> Self {
        Self { core, retention, runtime, deadline, locations: OnceCell::new() }
    }

    /// Whether the cluster has an audit archive.
    #[must_use]
    pub fn is_configured(&self) -> bool {
        self.retention.archive().is_some()
    }

    /// Runs `read` on the archived audit log of the history to which a segment belongs.
    fn read_segment<T>(
        &self,
        segment: &ArchivedSegment,
        read: impl AsyncFnMut(&AuditLogArchive<'_>) -> Result<T, AuditArchiveError>,
    ) -> Result<T, ArchiveReadError> {
        self.read_history(segment.history, segment.events.start, read)
    }

    /// Runs `read` on the archived log of one history. `first` is the first event needed, which
    /// distinguishes a pruned event from a damaged archive if a file is missing.
    fn read_history<T>(
        &self,
        history: HistoryId,
        first: u64,
        mut read: impl AsyncFnMut(&AuditLogArchive<'_>) -> Result<T, AuditArchiveError>,
    ) -> Result<T, ArchiveReadError> {
        let open = |archive: &AuditArchive| {
            open_archive_location(&self.core.config, &archive.destination, archive.store.as_ref())
                .map_err(|error| error.to_archive_message())
        };
        let locations =
            self.locations.get_or_init(|| self.retention.readable_archives().map(open).collect());
        let unavailable = |problem: &str| ArchiveReadError::Unavailable(problem.to_owned());
        let mut missing = ArchiveReadError::Pruned;
        for location in locations {
            let location = location.as_ref().map_err(|problem| unavailable(problem))?;
            let key = self.core.lifecycle.secrets().map(|it| verifier_key(&it, history));
            let key = key.ok_or_else(|| unavailable("the node is sealed"))?;
            let log = AuditLogArchive::new(location, Some(&history.to_string()), key);
            let read = async { tokio::time::timeout_at(self.deadline.into(), read(&log)).await };
            match self
                .runtime
                .block_on(read)
                .map_err(|_| unavailable("it does not answer in time"))?
            {
                Ok(read) => return Ok(read),
                // The events went to an earlier archive, which has been removed.
                Err(AuditArchiveError::Missing { .. })
                    if first < self.retention.first_archived() => {}
                Err(error @ AuditArchiveError::Missing { .. }) => {
                    missing = ArchiveReadError::Damaged(error.to_string());
                }
                Err(AuditArchiveError::Location(error)) => {
                    return Err(unavailable(&error.to_string()));
                }
                Err(error) => return Err(ArchiveReadError::Damaged(error.to_string())),
            }
        }
        Err(missing)
    }

    /// Reads a segment's manifest, and checks that it is the one that the cluster recorded.
    pub fn manifest(&self, segment: &ArchivedSegment) -> Result<SegmentManifest, ArchiveReadError> {
        self.read_segment(segment, async |log| {
            log.manifest(segment.events.start, Some(&segment.manifest_digest)).await
        })
    }

    /// Returns whether the archived log of `history` has more than `size` events. Also returns
    /// `true` if the archive can't be read quickly.
    #[must_use]
    pub fn may_have_more(&self, history: HistoryId, size: u64) -> bool {
        /// A search of the events on the nodes must not wait long for the archive.
        const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(1);
        let mut is_missing = false;
        let has_more = self.read_history(history, size, async |log| {
            let read = tokio::time::timeout(CHECKPOINT_TIMEOUT, log.checkpoint()).await;
            is_missing = matches!(read, Ok(Err(AuditArchiveError::Missing { .. })));
            read.map_or(Ok(true), |checkpoint| Ok(checkpoint?.size > size))
        });
        match has_more {
            Ok(has_more) => has_more,
            Err(ArchiveReadError::Unavailable(_)) => true,
            Err(_) => self.is_configured() && !is_missing,
        }
    }

    /// Describes the archived log of an earlier history from its own signed files. Returns the
    /// first event of each segment, the end of the last segment, and the events after that.
    pub fn unrecorded_segments(
        &self,
        history: HistoryId,
    ) -> Result<(Vec<u64>, u64, Vec<ArchivedRecord>), ArchiveReadError> {
        self.read_history(history, u64::MAX, async |log| {
            let size = log.checkpoint().await?.size;
            let tail =
                if size.is_multiple_of(WIDTH) { Vec::new() } else { log.tail(size).await?.1 };
            Ok((log.numbered_files_in(MANIFESTS_FOLDER).await?, size / WIDTH * WIDTH, tail))
        })
    }

    /// Reads the manifest of an earlier history's segment that the cluster's state does not record.
    pub fn unrecorded_manifest(
        &self,
        history: HistoryId,
        first: u64,
    ) -> Result<SegmentManifest, ArchiveReadError> {
        self.read_history(history, u64::MAX, async |log| log.manifest(first, None).await)
    }

    /// Reads a segment's search index.
    pub fn index(
        &self,
        segment: &ArchivedSegment,
        manifest: &SegmentManifest,
    ) -> Result<Vec<u8>, ArchiveReadError> {
        self.read_segment(segment, async |log| log.index(manifest).await)
    }

    /// Reads the audit records in one block of a segment.
    pub fn block(
        &self,
        segment: &ArchivedSegment,
        manifest: &SegmentManifest,
        block_idx: usize,
    ) -> Result<Vec<ArchivedRecord>, ArchiveReadError> {
        self.read_segment(segment, async |log| log.block(manifest, block_idx).await)
    }

    /// Reads several blocks of a segment. Returns at least the first, and stops early if a block
    /// fails or the total grows large.
    ///
    /// # Errors
    ///
    /// Fails only if the first block can't be read.
    pub fn blocks(
        &self,
        segment: &ArchivedSegment,
        manifest: &SegmentManifest,
        block_indexes: impl Iterator<Item = usize>,
    ) -> Result<Vec<Vec<ArchivedRecord>>, ArchiveReadError> {
        /// No further block is read from the audit archive once the encrypted bodies add up to this
        /// size.
        const BODIES_BYTES_MAX: u64 = 4 << 20;
        let mut bytes = 0;
        let block_indexes = Vec::from_iter(block_indexes.take_while(|block_idx| {
            let has_room = bytes < BODIES_BYTES_MAX;
            let bodies = &manifest.blocks[*block_idx].bodies_range;
            bytes += bodies.end - bodies.start;
            has_room
        }));
        let mut blocks = Vec::new();
        let read = self.read_segment(segment, async |log| {
            let mut stream = pin!(log.blocks(manifest, block_indexes[blocks.len()..].to_vec()));
            while let Some(block) = stream.try_next().await? {
                blocks.push(block);
            }
            Ok(())
        });
        match read {
            Err(error) if blocks.is_empty() => Err(error),
            _ => Ok(blocks),
        }
    }
}

/// The Merkle tree of all audit events, read from the state and the archive. Every proof is
/// verified against the state's root before it is returned.
pub struct AuditProofTree<'a, T> {
    /// The view of the replicated state as of which proofs are made.
    tables: &'a T,
    /// The nodes of the Merkle tree that are still in the replicated state.
    stored_tree: StoredAuditTree<'a, T>,
    /// Reads the audit records and tree nodes that were pruned from the state.
    archive: ArchiveReader<'a>,
    /// The tiles (blocks of Merkle tree hashes) that were already read from the archive.
    cached_tiles: RefCell<BTreeMap<Tile, Vec<Hash>>>,
    /// The size and root hash of the complete tree.
    pub latest_checkpoint: Checkpoint,
}

impl<'a, T: TablesReader> AuditProofTree<'a, T> {
    /// Creates the tree as of the view `tables`.
    pub fn new(tables: &'a T, archive: ArchiveReader<'a>) -> Result<Self, ArchiveReadError> {
        let latest_checkpoint = Checkpoint {
            size: strongroom_state::audit_size(tables)?,
            root: strongroom_state::tree_root(tables)?,
        };
        Ok(Self {
            tables,
            stored_tree: StoredAuditTree::new(tables)?,
            archive,
            cached_tiles: RefCell::default(),
            latest_checkpoint,
        })
    }

    /// Returns the archived segment that has the audit event with this sequence number, or `Pruned`
    /// if there is none.
    fn segment_containing(&self, sequence: u64) -> Result<ArchivedSegment, ArchiveReadError> {
        let segment = window::find_segment(self.tables, sequence, ScanOrder::Ascending)?;
        segment.filter(|it| it.events.contains(&sequence)).ok_or(ArchiveReadError::Pruned)
    }

    /// Returns the checkpoint of the first `size` events, which must exist, and the consistency
    /// proof from it to the complete tree.
    pub fn prove_consistency(
        &self,
        size: u64,
    ) -> Result<(Checkpoint, Vec<Hash>), ArchiveReadError> {
        let root = MerkleFrontier::from_nodes(self, size)?.root();
        let path =
            consistency_proof(self, size, self.latest_checkpoint.size).map_err(from_proof_error)?;
        require_valid_proof(verify_consistency(
            size,
            &root,
            self.latest_checkpoint.size,
            &self.latest_checkpoint.root,
            &path,
        ))?;
        Ok((Checkpoint { size, root }, path))
    }

    /// Returns an audit record and the proof of its inclusion in `tree`.
    pub fn prove_inclusion(
        &self,
        sequence: u64,
        tree: &Checkpoint,
    ) -> Result<(ArchivedRecord, Vec<Hash>), ArchiveReadError> {
        let record = if let Some(stored) =
            strongroom_state::audit_leaf(self.tables, AuditSequence(sequence))?
        {
            ArchivedRecord {
                sequence,
                committed_at: stored.committed_at,
                leaf: stored.leaf,
                body: Vec::new(),
            }
        } else {
            let segment = self.segment_containing(sequence)?;
            let block_idx =
                usize::try_from((sequence - segment.events.start) / WIDTH).expect("below 256");
            let block =
                self.archive.block(&segment, &self.archive.manifest(&segment)?, block_idx)?;
            block.into_iter().find(|it| it.sequence == sequence).ok_or(ArchiveReadError::Pruned)?
        };
        let path = inclusion_proof(self, sequence, tree.size).map_err(from_proof_error)?;
        let leaf = strongroom_audit::leaf_hash(&[&record.tree_entry()]);
        require_valid_proof(verify_inclusion(&leaf, sequence, tree.size, &path, &tree.root))
            .map(|()| (record, path))
    }
}

/// Converts a failure to build a Merkle proof of the audit log to an [`ArchiveReadError`].
fn from_proof_error(error: ProofError<ArchiveReadError>) -> ArchiveReadError {
    match error {
        ProofError::Node(error) => error,
        _ => ArchiveReadError::Pruned,
    }
}

/// Reports the audit archive as damaged if a Merkle proof that was built from its tiles does not
/// verify.
fn require_valid_proof(is_proven: bool) -> Result<(), ArchiveReadError> {
    let problem =
        "its tiles don't lead to the root of the log: `strongroom audit verify` names the file";
    is_proven.then_some(()).ok_or_else(|| ArchiveReadError::Damaged(problem.to_owned()))
}

impl<T: TablesReader> MerkleNodeSource for AuditProofTree<'_, T> {
    type Error = ArchiveReadError;

    fn node(&self, level: u8, index: u64) -> Result<Hash, ArchiveReadError> {
        if let Some(hash) = self.stored_tree.find(level, index)? {
            return Ok(hash);
        }
        let height = level % HEIGHT;
        let tile = Tile::full(level / HEIGHT, index >> (HEIGHT - height));
        let mut tiles = self.cached_tiles.borrow_mut();
        if let Entry::Vacant(entry) = tiles.entry(tile) {
            // A tile is archived with the segment that contains its last event.
            let segment =
                self.segment_containing(((tile.index + 1) << (HEIGHT * (tile.level + 1))) - 1)?;
            entry.insert(self.archive.read_segment(&segment, async |log| log.tile(tile).await)?);
        }
        tile::hash_above_tile(&tiles[&tile], height, index % (WIDTH >> height))
            .ok_or(ArchiveReadError::Pruned)
    }
}
