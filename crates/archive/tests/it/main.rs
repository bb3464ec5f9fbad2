//! Tests of the crate `archive` through its public interface.

#![allow(clippy::unwrap_used, reason = "tests")]

mod places;
