//! Tests of the crate `client` through its public interface.

#![allow(clippy::unwrap_used, reason = "tests")]

mod balance;
mod cache;
mod changes;
mod cluster;
mod envelope;
mod law_envelope;
mod raw;
mod support;
mod vault;
mod versions;
