//! Tests of the crate `cli` through its public interface.

#![allow(clippy::unwrap_used, reason = "tests")]

mod commands;
mod version;
