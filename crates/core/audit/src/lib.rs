//! Audit records: their canonical encoding, their Merkle tree, and proofs about it.
//!
//! An audit record consists of a permanent [`AuditLeaf`] and an encrypted body, which may be
//! pruned. The leaves form a Merkle tree (RFC 6962, section 2.1; RFC 9162, section 2.1), so that
//! removing or changing one is detected. This crate uses no I/O, clock or randomness. The proposing
//! node creates leaves, the crate `state` appends them, and readers decode and verify them.

mod certificate;
mod checkpoint;
mod commitment;
mod detail;
mod digest;
#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod interface;
mod leaf;
mod note;
mod proof;
pub mod segment;
pub mod tail;
pub mod tile;
mod tree;
mod uses;

pub use certificate::{CertificateError, CertifiedEvent, DestructionCertificate};
pub use checkpoint::{AuditReceipt, Checkpoint};
pub use commitment::LeafCommitments;
pub use detail::{AuditFact, FactName, LeafFacts, LeafFactsError};
pub use leaf::{
    AuditLeaf, FURTHER_KEYS_MAX, LeafError, LeafIndexFields, LeafOutcome, committed_leaf_hash,
    leaf_digest,
};
pub use note::{NoteError, VerifierKey};
pub use proof::{
    MerkleNodeSource, ProofError, consistency_proof, inclusion_proof, root_from_inclusion_proof,
    verify_consistency, verify_inclusion,
};
pub use strongroom_operations::Reason;
pub use strongroom_operations::{AuditEventKind, Operation};
pub use tree::{Hash, MalformedFrontier, MerkleFrontier, empty_root, leaf_hash, node_hash};
pub use uses::KeyVersionUse;
