//! Tests of the crate `storage-targets` through its public interface.

#![allow(clippy::unwrap_used, reason = "tests")]

mod contents;
mod markers;
mod places;

mod extended {
    mod wrong_answers;
}
