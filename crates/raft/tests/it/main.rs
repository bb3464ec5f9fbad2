//! Tests of the crate `raft` through its public interface.

#![allow(clippy::unwrap_used, reason = "tests")]

mod cluster;
mod openraft_suite;
