//! The crate `raft` with the real openraft, on simulated machines (ADR 0072).
//!
//! | module | has |
//! |---|---|
//! | `network`, `stream` | TCP with delay, loss, resets and cuts |
//! | `disk` | a log and a state that lose unsynced writes |
//! | `process`, `cluster` | a runtime with a paused clock for each node, and the steps of all |
//! | `register` | the callers, and the check of what they saw |
//! | `members` | changes of the members |
//! | `seals` | which nodes are sealed, and what they learn of each other |
//! | `faults` | random lives, and their laws |
//! | `assumptions`, `removals`, `slow_links` | scenarios |
//! | `seeds` | one process for each seed, so that it can be replayed |

#![allow(clippy::unwrap_used, reason = "tests")]
#![allow(clippy::disallowed_methods, reason = "clocks and random numbers are simulated")]
#![allow(clippy::print_stdout, reason = "a failed seed shows what happened")]

mod assumptions;
mod cluster;
mod disk;
mod faults;
mod members;
mod network;
mod process;
mod register;
mod removals;
mod seals;
mod seeds;
mod slow_links;
mod stream;

/// Milliseconds of virtual time.
type Millis = u64;
