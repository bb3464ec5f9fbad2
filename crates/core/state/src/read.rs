//! Read functions for the replicated state.
//!
//! Each function reads the tables that it is given. Other crates decide what rows mean and who may
//! see them.

use std::ops::Range;

use strongroom_audit::{
    self as audit, Hash, MerkleFrontier, MerkleNodeSource, ProofError, tile::HEIGHT,
};
use strongroom_base::{AuditSequence, BarrierEpoch, KeyId, PrincipalId, Revision, UnixMillis};
use strongroom_store_proto::store::{EpochKind, PlainName};

use crate::{
    ScanOrder, StateTable, TableEntry, Tables, TablesError, TablesReader,
    kept::RetainedKind,
    layout::{
        META_CLUSTER_TIME, META_FRONTIER, META_MEMBERSHIP, audit_index_key, decode_u64, epoch_key,
        node_key, plain_key, prefix_end, row_key, split_versioned,
    },
    window,
};

/// A row or plain record as it is stored, with its revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRow {
    /// One more than the applied index at which its writer made the decision.
    pub revision: Revision,
    /// The encrypted row, or the bytes of the plain record.
    pub value: Vec<u8>,
}

/// A committed audit leaf, with the time of its commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredLeaf {
    /// The cluster time of the Raft log entry that admitted the leaf.
    pub committed_at: UnixMillis,
    /// The leaf's canonical bytes.
    pub leaf: Vec<u8>,
}

impl StoredLeaf {
    /// Computes the leaf's hash in the audit tree.
    #[must_use]
    pub fn hash(&self, sequence: AuditSequence) -> Hash {
        audit::committed_leaf_hash(sequence, self.committed_at, &self.leaf)
    }
}

/// The number of rows or audit bodies that are encrypted under one epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochCount {
    /// Whether this is a barrier epoch (rows) or an audit epoch (bodies).
    pub kind: EpochKind,
    /// The generation of the barrier key or audit key whose rows or bodies are counted.
    pub epoch: BarrierEpoch,
    /// The number of rows or audit bodies that are encrypted under the epoch. Never 0.
    pub count: u64,
}

/// Splits a table's value into the revision and the bytes of a row or plain record.
fn decode_stored_row(table: StateTable, stored: &[u8]) -> Result<StoredRow, TablesError> {
    let (revision, value) = split_versioned(table, stored)?;
    Ok(StoredRow { revision, value: value.to_vec() })
}

/// Returns the encrypted row with this id in the row table with this number, if it exists.
pub fn row(
    tables: &impl TablesReader,
    table: u32,
    row_id: &[u8],
) -> Result<Option<StoredRow>, TablesError> {
    let Ok(table) = u8::try_from(table) else { return Ok(None) };
    let stored = tables.get(StateTable::Rows, &row_key(table, row_id))?;
    stored.map(|stored| decode_stored_row(StateTable::Rows, &stored)).transpose()
}

/// Returns up to `limit` rows of a row table in ascending order of id, starting after the id
/// `after`.
pub fn rows_page(
    tables: &impl TablesReader,
    table: u32,
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<(Vec<u8>, StoredRow)>, TablesError> {
    let mut from = after.map(<[u8]>::to_vec).unwrap_or_default();
    if after.is_some() {
        from.push(0); // the least id after `after`
    }
    rows_between(tables, table, &from, None, limit)
}

/// Returns up to `limit` rows of a row table with `from <= id < to`, in ascending order of id. With
/// `None` there is no upper limit.
pub fn rows_between(
    tables: &impl TablesReader,
    table: u32,
    from: &[u8],
    to: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<(Vec<u8>, StoredRow)>, TablesError> {
    let Ok(table) = u8::try_from(table) else { return Ok(Vec::new()) };
    let end = to.map_or_else(|| prefix_end(&[table]), |to| Some(row_key(table, to)));
    let from = row_key(table, from);
    let entries =
        tables.range(StateTable::Rows, &from, end.as_deref(), ScanOrder::Ascending, limit)?;
    let page = entries.into_iter().map(|(mut key, stored)| {
        key.remove(0);
        Ok((key, decode_stored_row(StateTable::Rows, &stored)?))
    });
    page.collect()
}

/// Returns the plain (unencrypted) record with this name, if it exists.
pub fn read_plain_record(
    tables: &impl TablesReader,
    name: PlainName,
) -> Result<Option<StoredRow>, TablesError> {
    let Some(key) = plain_key(name) else { return Ok(None) };
    let stored = tables.get(StateTable::Plain, &key)?;
    stored.map(|stored| decode_stored_row(StateTable::Plain, &stored)).transpose()
}

/// Stores the Raft membership that applies from this entry on. The Raft layer calls this for its
/// own entries. The bytes must be the same on every node.
pub fn put_membership(tables: &mut impl Tables, membership: &[u8]) -> Result<(), TablesError> {
    tables.put(StateTable::Meta, META_MEMBERSHIP, membership)
}

/// Returns the Raft membership that [`put_membership`] stored last.
pub fn membership(tables: &impl TablesReader) -> Result<Option<Vec<u8>>, TablesError> {
    tables.get(StateTable::Meta, META_MEMBERSHIP)
}

/// Returns cluster time, which is the highest timestamp of any applied command, or zero before the
/// first.
pub fn cluster_time(tables: &impl TablesReader) -> Result<UnixMillis, TablesError> {
    let stored = tables.get(StateTable::Meta, META_CLUSTER_TIME)?;
    let time = stored.map(|stored| decode_u64(StateTable::Meta, &stored)).transpose()?;
    Ok(UnixMillis(time.unwrap_or(0)))
}

/// Returns the number of rows or audit bodies that are encrypted under an epoch.
pub fn count_under_epoch(
    tables: &impl TablesReader,
    kind: EpochKind,
    epoch: BarrierEpoch,
) -> Result<u64, TablesError> {
    let stored = tables.get(StateTable::Epochs, &epoch_key(kind, epoch))?;
    Ok(stored.map(|stored| decode_u64(StateTable::Epochs, &stored)).transpose()?.unwrap_or(0))
}

/// Returns the number of rows that are encrypted under a barrier epoch below `epoch`.
pub fn count_rows_below_epoch(
    tables: &impl TablesReader,
    epoch: BarrierEpoch,
) -> Result<u64, TablesError> {
    let from = epoch_key(EpochKind::Barrier, BarrierEpoch(0));
    let to = epoch_key(EpochKind::Barrier, epoch);
    let counts =
        tables.range(StateTable::Epochs, &from, Some(&to), ScanOrder::Ascending, usize::MAX)?;
    counts.iter().map(|(_, count)| decode_u64(StateTable::Epochs, count)).sum()
}

/// Returns the count of every epoch under which data is encrypted, sorted by kind and epoch.
pub fn epoch_counts(tables: &impl TablesReader) -> Result<Vec<EpochCount>, TablesError> {
    let entries = tables.range(StateTable::Epochs, &[], None, ScanOrder::Ascending, usize::MAX)?;
    let counts = entries.into_iter().map(|(key, count)| {
        let damaged = TablesError::damaged(StateTable::Epochs, "a key is no epoch");
        let (kind, epoch) = key.split_first_chunk::<1>().ok_or(damaged)?;
        let epoch = epoch.try_into().map(u32::from_be_bytes);
        match (EpochKind::try_from(i32::from(kind[0])), epoch) {
            (Ok(kind), Ok(epoch)) if kind != EpochKind::Unspecified => {
                let count = decode_u64(StateTable::Epochs, &count)?;
                Ok(EpochCount { kind, epoch: BarrierEpoch(epoch), count })
            }
            _ => Err(TablesError::damaged(StateTable::Epochs, "a key is no epoch")),
        }
    });
    counts.collect()
}

/// Decodes a value of the table of leaves.
pub(crate) fn decode_stored_leaf(stored: &[u8]) -> Result<StoredLeaf, TablesError> {
    let damaged = TablesError::damaged(StateTable::Leaves, "a leaf has no stamp");
    let (committed_at, leaf) = stored.split_first_chunk().ok_or(damaged)?;
    Ok(StoredLeaf {
        committed_at: UnixMillis(u64::from_be_bytes(*committed_at)),
        leaf: leaf.to_vec(),
    })
}

/// Returns the audit leaf with this sequence number.
///
/// For pruned records, only some leaves are retained: the last use of each key version, the first
/// time that each share was entered, and restores.
pub fn audit_leaf(
    tables: &impl TablesReader,
    sequence: AuditSequence,
) -> Result<Option<StoredLeaf>, TablesError> {
    if sequence.0 < window::first_unpruned(tables)? {
        let retained = RetainedKind::Leaf.get(tables, &sequence.0.to_be_bytes())?;
        return retained
            .map(|retained| decode_stored_leaf(retained.get(4..).unwrap_or_default()))
            .transpose();
    }
    let stored = tables.get(StateTable::Leaves, &sequence.0.to_be_bytes())?;
    stored.map(|stored| decode_stored_leaf(&stored)).transpose()
}

/// Returns the encrypted body of an audit record, or `None` if it never had one or was pruned.
pub fn audit_body(
    tables: &impl TablesReader,
    sequence: AuditSequence,
) -> Result<Option<Vec<u8>>, TablesError> {
    if sequence.0 < window::first_unpruned(tables)? {
        return Ok(None);
    }
    tables.get(StateTable::Bodies, &sequence.0.to_be_bytes())
}

/// Returns up to `limit` unpruned audit leaves with sequence numbers in `sequences`, in the given
/// order.
pub fn leaves_page(
    tables: &impl TablesReader,
    sequences: Range<AuditSequence>,
    order: ScanOrder,
    limit: usize,
) -> Result<Vec<(AuditSequence, StoredLeaf)>, TablesError> {
    let from = sequences.start.0.max(window::first_unpruned(tables)?).to_be_bytes();
    let to = sequences.end.0.to_be_bytes();
    let entries = tables.range(StateTable::Leaves, &from, Some(&to), order, limit)?;
    let page = entries.into_iter().map(|(key, stored)| {
        Ok((AuditSequence(decode_u64(StateTable::Leaves, &key)?), decode_stored_leaf(&stored)?))
    });
    page.collect()
}

/// Returns up to `limit` sequence numbers of the unpruned audit records about one key or principal.
fn look_up_in_audit_index(
    tables: &impl TablesReader,
    table: StateTable,
    id: &[u8; 16],
    sequences: Range<AuditSequence>,
    order: ScanOrder,
    limit: usize,
) -> Result<Vec<AuditSequence>, TablesError> {
    let first = sequences.start.0.max(window::first_unpruned(tables)?);
    let (from, to) = (audit_index_key(id, first), audit_index_key(id, sequences.end.0));
    let entries = tables.range(table, &from, Some(&to), order, limit)?;
    let sequence = |(key, _): TableEntry| {
        let damaged = TablesError::damaged(table, "a key has no sequence number");
        decode_u64(table, key.get(16..).ok_or(damaged)?).map(AuditSequence)
    };
    entries.into_iter().map(sequence).collect()
}

/// Returns up to `limit` sequence numbers in `sequences` of the audit records about a key, in the
/// given order.
pub fn leaves_by_key(
    tables: &impl TablesReader,
    key: &KeyId,
    sequences: Range<AuditSequence>,
    order: ScanOrder,
    limit: usize,
) -> Result<Vec<AuditSequence>, TablesError> {
    look_up_in_audit_index(tables, StateTable::LeavesByKey, key.as_bytes(), sequences, order, limit)
}

/// Returns up to `limit` sequence numbers in `sequences` of the audit records of a principal's
/// attempts, in the given order.
pub fn leaves_by_principal(
    tables: &impl TablesReader,
    principal: &PrincipalId,
    sequences: Range<AuditSequence>,
    order: ScanOrder,
    limit: usize,
) -> Result<Vec<AuditSequence>, TablesError> {
    look_up_in_audit_index(
        tables,
        StateTable::LeavesByPrincipal,
        principal.as_bytes(),
        sequences,
        order,
        limit,
    )
}

/// Returns the frontier (the right edge) of the audit tree.
pub(crate) fn frontier(tables: &impl TablesReader) -> Result<MerkleFrontier, TablesError> {
    let Some(stored) = tables.get(StateTable::Meta, META_FRONTIER)? else {
        return Ok(MerkleFrontier::new());
    };
    let damaged = TablesError::damaged(StateTable::Meta, "the audit tree's frontier is none");
    MerkleFrontier::decode(&stored).map_err(|_| damaged)
}

/// Returns the number of audit records ever written, which is also the next sequence number.
pub fn audit_size(tables: &impl TablesReader) -> Result<u64, TablesError> {
    frontier(tables).map(|frontier| frontier.size())
}

/// Returns the root hash of the audit tree.
pub fn tree_root(tables: &impl TablesReader) -> Result<Hash, TablesError> {
    frontier(tables).map(|frontier| frontier.root())
}

/// Finds the first unpruned audit record that was committed at or after `time`. Returns the next
/// unused sequence number if there is none. Cluster time never decreases, so all later records are
/// at or after `time` too.
///
/// Pass 0 as `from`, or the result for an earlier time. A record near `from` is found with few
/// reads.
pub fn first_leaf_not_before(
    tables: &impl TablesReader,
    time: UnixMillis,
    from: AuditSequence,
) -> Result<AuditSequence, TablesError> {
    let is_earlier = |sequence| {
        let damaged = TablesError::damaged(StateTable::Leaves, "a leaf is missing");
        Ok(audit_leaf(tables, AuditSequence(sequence))?.ok_or(damaged)?.committed_at < time)
    };
    let (mut low, mut high) = (from.0.max(window::first_unpruned(tables)?), audit_size(tables)?);
    let (mut next, mut step) = (low, 1);
    while next < high {
        if is_earlier(next)? {
            low = next + 1;
            next += step;
            step *= 2;
        } else {
            high = next;
        }
    }
    while low < high {
        let middle = low + (high - low) / 2;
        if is_earlier(middle)? {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(AuditSequence(low))
}

/// Read access to the complete nodes of the audit tree that are stored in the tables.
pub struct StoredAuditTree<'a, T> {
    /// The replicated state, from which audit leaves and Merkle tree nodes are read.
    tables: &'a T,
    /// The right edge of the Merkle tree over the pruned audit records, whose hashes stand in for
    /// those records.
    pruned_frontier: MerkleFrontier,
}

impl<'a, T: TablesReader> StoredAuditTree<'a, T> {
    pub fn new(tables: &'a T) -> Result<Self, TablesError> {
        Ok(Self { tables, pruned_frontier: window::pruned_frontier(tables)? })
    }

    /// Returns a node's hash, or `None` if the node is pruned or does not exist yet.
    ///
    /// The scrubber does not check the upper nodes above pruned records, so anything computed from
    /// them must be compared with the root.
    pub fn find(&self, level: u8, index: u64) -> Result<Option<Hash>, TablesError> {
        let key = node_key(level, index);
        if let Some(peak) = self.pruned_frontier.peak(level, index) {
            Ok(Some(peak))
        } else if level < HEIGHT
            && window::is_before(StateTable::Tree, &key, self.pruned_frontier.size())
        {
            Ok(None)
        } else if level == 0 {
            Ok(audit_leaf(self.tables, AuditSequence(index))?
                .map(|leaf| leaf.hash(AuditSequence(index))))
        } else {
            Ok(self.tables.get(StateTable::Tree, &key)?.and_then(|stored| stored.try_into().ok()))
        }
    }
}

impl<T: TablesReader> MerkleNodeSource for StoredAuditTree<'_, T> {
    type Error = TablesError;

    fn node(&self, level: u8, index: u64) -> Result<Hash, TablesError> {
        self.find(level, index)?.ok_or(TablesError::damaged(StateTable::Tree, "a node is missing"))
    }
}

/// Builds the proof that an audit record is in the tree of the first `size` records.
///
/// # Errors
///
/// [`ProofError::OutOfRange`] unless `sequence < size`. If `size` exceeds [`audit_size`], the error
/// reports a missing node.
pub fn inclusion_proof(
    tables: &impl TablesReader,
    sequence: AuditSequence,
    size: u64,
) -> Result<Vec<Hash>, ProofError<TablesError>> {
    audit::inclusion_proof(
        &StoredAuditTree::new(tables).map_err(ProofError::Node)?,
        sequence.0,
        size,
    )
}

/// Builds the proof that the tree of the first `new` audit records extends the tree of the first
/// `old` ones.
///
/// # Errors
///
/// [`ProofError::OutOfRange`] unless `old <= new`. If `new` exceeds [`audit_size`], the error
/// reports a missing node.
pub fn consistency_proof(
    tables: &impl TablesReader,
    old: u64,
    new: u64,
) -> Result<Vec<Hash>, ProofError<TablesError>> {
    audit::consistency_proof(&StoredAuditTree::new(tables).map_err(ProofError::Node)?, old, new)
}
