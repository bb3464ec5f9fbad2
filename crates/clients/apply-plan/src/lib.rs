//! Compares a file for `strongroom apply` with a cluster, and plans the requests that make the
//! cluster match (ADR 0119).
//!
//! This crate changes nothing, prints nothing and opens no file. It reads the cluster through the
//! caller's [`ApplyHost`]. The plan is plain data, which the caller shows and executes.

mod access;
mod actions;
mod checks;
mod differences;
mod effective_access;
mod file;
mod grants;
mod key_identity;
mod keys;
mod plan;
mod principals;
mod prune;
mod reads;
mod settings;
mod team;
#[cfg(test)]
mod tests;
mod unexplained;
mod unique_keys;

pub use actions::{Action, PlannedChange, PlannedRequest};
pub use file::{File, FixedKey, InstallTable, StoreTable};
pub use plan::{ApplyHost, ApplyPlan};
pub use unexplained::{AccessReport, FINDINGS_SHOWN};

/// The key of the tag that records which file created a resource. Its value is the file's `owner`.
const OWNER_TAG: &str = "apply-owner";
