//! The replicated state machine: guarded transactions, `apply`, tables and verdicts.
//!
//! This crate doesn't know what rows mean. A transaction lists what its decision read and what it
//! writes. [`apply`] checks that the reads are still current, and then installs the writes. It uses
//! no I/O of its own, no clock and no randomness, and decrypts nothing, so every node reaches the
//! same state, sealed or not. The Raft layer calls it for each committed entry in order, and
//! commits the [`Tables`] afterwards.

mod append;
mod apply;
mod deduplication;
mod epochs;
#[cfg(test)]
mod fuzz;
mod guards;
mod hash;
mod kept;
pub mod layout;
mod lthash;
mod map;
pub mod new_material;
mod outcome;
mod provenance;
mod prune;
mod read;
mod rebuild;
mod refound;
mod rows;
mod scrub;
mod table;
mod transaction;
mod uses;
pub mod window;

pub use apply::{CLUSTER_VERSION_MAX, apply};
pub use hash::state_hash;
pub use map::MapTables;
pub use outcome::{
    AppliedEffects, BatchId, BatchOutcome, BatchRefusal, CommandOutcome, MalformedOutcome,
    RefusalCause, RowKey, StateHash, TransactionVerdict,
};
pub use provenance::{
    BatchSignatureVerifier, ProposerPolicy, UnsignedBatchRefusal, check_unsigned,
};
pub use read::{
    EpochCount, StoredAuditTree, StoredLeaf, StoredRow, audit_body, audit_leaf, audit_size,
    cluster_time, consistency_proof, count_rows_below_epoch, count_under_epoch, epoch_counts,
    first_leaf_not_before, inclusion_proof, leaves_by_key, leaves_by_principal, leaves_page,
    membership, put_membership, read_plain_record, row, rows_between, rows_page, tree_root,
};
pub use rebuild::StateBuilder;
pub use refound::{RestoredClusterSetup, set_up_restored_cluster};
pub use rows::last_deletion;
pub use scrub::{
    PartialRowSum, ScrubFinding, ScrubReport, recomputed_hash, scrub, scrub_audit,
    scrub_audit_quickly, scrub_rows, scrub_summed_rows, sum_rows,
};
pub use table::{
    AuditPacking, ScanOrder, StateTable, TableEntry, TableEntryVisitor, Tables, TablesError,
    TablesReader,
};
pub use uses::{KeyVersionUsage, last_use, uses_of_key};
