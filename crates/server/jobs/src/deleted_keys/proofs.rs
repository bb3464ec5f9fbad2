//! Copies the proofs of a deletion's audit events into its record, so that a certificate needs neither
//! the nodes' audit log nor an archive.

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use strongroom_audit::{
    AuditLeaf, Operation, root_from_inclusion_proof, segment::ArchivedRecord, verify_consistency,
};
use strongroom_base::AuditSequence;
use strongroom_model::{
    self as model, DeletedKey, DeletionQueue, EventProof, FoundProofs, ReadError, ReadSet,
};
use strongroom_node::{
    commit::internal_transactions::{decide_on, secrets_if_leading},
    core::NodeCore,
};
use strongroom_state::{ScanOrder, StoredLeaf, TablesReader};

use super::{commit, next_page};

/// Number of a key's audit events that are looked up at a time.
const EVENTS_PER_PAGE: usize = 256;
/// A search ends at events that are this much older than the deletion. A record has the time of the
/// members' clocks, and cluster time can be behind that.
const SEARCH_MARGIN_MS: u64 = 86_400_000;

/// Stores the proofs of all records that wait for one.
pub(crate) async fn store_proofs(core: &Arc<NodeCore>) -> anyhow::Result<()> {
    let mut after = None;
    while let Some(page) = next_page(core, DeletionQueue::AwaitsProof, &mut after)? {
        let Some(secrets) = secrets_if_leading(core) else { break };
        // Read the records first. An audit log that is read later has their events.
        let records = decide_on(core, &secrets, |ctx| {
            let mut records = Vec::new();
            for entry in &page {
                let record = ReadSet::default().find::<DeletedKey>(ctx.rows, entry.id.row_id())?;
                records.extend(record.as_deref().cloned());
            }
            Ok::<_, ReadError>(records)
        })?;
        drop(secrets);
        let state = core.replica.state.clone();
        let found = tokio::task::spawn_blocking(move || {
            state.read(|tables| {
                let found = records.into_iter().map(|record| find_proofs(tables, record));
                found.collect::<anyhow::Result<Vec<_>>>()
            })
        })
        .await??;
        commit(core, |ctx| model::store_event_proofs(ctx, &found)).await?;
    }
    Ok(())
}

fn find_proofs(tables: &impl TablesReader, record: DeletedKey) -> anyhow::Result<FoundProofs> {
    let deletion = match record.deletion_proof {
        Some(_) => None,
        None => find_proof(tables, &record, record.operation)?,
    };
    let destruction = match record.destruction {
        Some(_) => find_proof(tables, &record, Operation::RecordKeyDestruction)?,
        None => None,
    };
    Ok(FoundProofs { record, deletion, destruction })
}

/// Searches the key's events for the record's event of `operation`, newest first, and proves it.
fn find_proof(
    tables: &impl TablesReader,
    record: &DeletedKey,
    operation: Operation,
) -> anyhow::Result<Option<EventProof>> {
    let mut end = AuditSequence(strongroom_state::audit_size(tables)?);
    loop {
        let (key, range) = (&record.key.id, AuditSequence(0)..end);
        let sequences = strongroom_state::leaves_by_key(
            tables,
            key,
            range,
            ScanOrder::Descending,
            EVENTS_PER_PAGE,
        )?;
        for &sequence in &sequences {
            let stored = strongroom_state::audit_leaf(tables, sequence)?;
            let stored = stored.context("the index names an audit event that is missing")?;
            if stored.committed_at.plus_ms(SEARCH_MARGIN_MS) < record.deleted_at {
                return Ok(None);
            }
            if AuditLeaf::decode(&stored.leaf).is_ok_and(|leaf| record.has_event(operation, &leaf))
            {
                return prove(tables, sequence, stored).map(Some);
            }
        }
        match sequences.last() {
            Some(last) => end = *last,
            None => return Ok(None),
        }
    }
}

/// Proves an event in the tree that ends with it. That proof is the shortest, and does not tell how the
/// log went on.
fn prove(
    tables: &impl TablesReader,
    sequence: AuditSequence,
    stored: StoredLeaf,
) -> anyhow::Result<EventProof> {
    let (size, present_size) = (sequence.0 + 1, strongroom_state::audit_size(tables)?);
    let path = strongroom_state::inclusion_proof(tables, sequence, size)?;
    // The cluster will sign the root that this path leads to, so a damaged node must not get into it.
    let root = root_from_inclusion_proof(&stored.hash(sequence), sequence.0, size, &path);
    let to_present = strongroom_state::consistency_proof(tables, size, present_size)?;
    let present_root = strongroom_state::tree_root(tables)?;
    ensure!(
        root.is_some_and(|root| verify_consistency(
            size,
            &root,
            present_size,
            &present_root,
            &to_present
        )),
        "the proof of audit event {} does not lead to the root of the audit log",
        sequence.0
    );
    let StoredLeaf { committed_at, leaf } = stored;
    let record = ArchivedRecord { sequence: sequence.0, committed_at, leaf, body: Vec::new() };
    Ok(EventProof { entry: record.tree_entry(), path })
}
