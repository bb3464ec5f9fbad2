//! What a node reports about its own health and that of its cluster: status, readiness, warnings,
//! `doctor` and the production checklist.
//!
//! This crate reads what `node` and `jobs` know, and commits nothing.

#![allow(clippy::disallowed_methods, reason = "a running node reads clocks and draws entropy")]

pub mod checklist;
pub mod diagnose;
pub mod doctor;
pub mod elections;
pub mod events;
pub(crate) mod expiries;
pub mod lag;
pub mod readiness;
pub mod rekey;
pub mod samples;
pub mod status;
pub mod stopping;
pub mod warnings;
