//! Distinguishes timelines by their audit logs.
//!
//! Raft's log ids can't do that, because two copies of a cluster count the same terms and indexes.
//! But every change has an audit record with a random id.

use strongroom_audit::{AuditLeaf, Hash, LeafOutcome, MerkleFrontier, MerkleNodeSource};
use strongroom_base::{AuditSequence, UnixMillis};
use strongroom_model::EarlierHistory;
use strongroom_state::{StoredAuditTree, TablesError, TablesReader};
use strongroom_wire::v1::Ancestry;

use crate::text::hex;

/// Determines whether a state descends from the point at which the audit log had this size and
/// root. The result is `Unspecified` if pruning hides that.
pub fn check_ancestry(
    tables: &impl TablesReader,
    size: u64,
    root: &str,
) -> Result<Ancestry, TablesError> {
    if size > strongroom_state::audit_size(tables)? {
        return Ok(Ancestry::Foreign);
    }
    Ok(match root_at(tables, size)? {
        Some(own) if hex(&own) == root => Ancestry::Contained,
        Some(_) => Ancestry::Foreign,
        None => Ancestry::Unspecified,
    })
}

/// Returns the number of audit records that two states provably share, or `None` if pruning hides
/// where they fork.
pub(super) fn shared_records(
    one: &impl TablesReader,
    other: &impl TablesReader,
) -> Result<Option<u64>, TablesError> {
    let agree = |size| {
        let root = root_at(one, size)?;
        Ok::<_, TablesError>(root.is_some() && root == root_at(other, size)?)
    };
    let mut low = strongroom_state::window::first_unpruned(one)?
        .max(strongroom_state::window::first_unpruned(other)?);
    let mut high = strongroom_state::audit_size(one)?.min(strongroom_state::audit_size(other)?);
    if low > high || !agree(low)? {
        return Ok(None);
    }
    while low < high {
        let middle = high - (high - low) / 2;
        if agree(middle)? { low = middle } else { high = middle - 1 }
    }
    Ok(Some(low))
}

/// Returns when the restore that ended an earlier history took place, by the clock of its node. The
/// time of its event is that of the restored point.
pub fn restored_at(
    tables: &impl TablesReader,
    earlier: &EarlierHistory,
) -> Result<UnixMillis, TablesError> {
    Ok(crate::replica::rows::restore_time(tables, earlier)?.unwrap_or_default())
}

/// Returns the leaf (the public part) of an audit record, if it is stored and its operation
/// succeeded.
pub fn successful_leaf(
    tables: &impl TablesReader,
    sequence: AuditSequence,
) -> anyhow::Result<Option<AuditLeaf>> {
    let Some(stored) = strongroom_state::audit_leaf(tables, sequence)? else { return Ok(None) };
    Ok(Some(AuditLeaf::decode(&stored.leaf)?).filter(|leaf| leaf.outcome == LeafOutcome::Success))
}

/// Returns the root of the audit tree when it had `size` records, or `None` if the tree nodes for
/// that were pruned.
fn root_at(tables: &impl TablesReader, size: u64) -> Result<Option<Hash>, TablesError> {
    match MerkleFrontier::from_nodes(&UnprunedNodes(StoredAuditTree::new(tables)?), size) {
        Ok(frontier) => Ok(Some(frontier.root())),
        Err(None) => Ok(None),
        Err(Some(error)) => Err(error),
    }
}

/// A view of the audit log's Merkle tree that distinguishes pruned tree nodes from read errors.
struct UnprunedNodes<'a, T>(StoredAuditTree<'a, T>);

impl<T: TablesReader> MerkleNodeSource for UnprunedNodes<'_, T> {
    /// `None` means that the tree node was pruned.
    type Error = Option<TablesError>;

    fn node(&self, level: u8, index: u64) -> Result<Hash, Self::Error> {
        self.0.find(level, index)?.ok_or(None)
    }
}
