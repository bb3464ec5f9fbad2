//! Tests of the crate `policy` through its public interface.

#![allow(clippy::unwrap_used, reason = "tests")]

mod common;
mod denials;
mod explain;
mod hostile;
mod managed;
mod manual;
mod rules;
mod second;
mod waiver;
