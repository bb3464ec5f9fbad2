//! Backups: a stream of this node's state, and a new cluster from one.
//!
//! A backup is a snapshot of the state in the layout of the crate `backup`. It needs no secret:
//! rows, keyring and audit bodies are encrypted in the state, so sealed nodes create backups, too.
//! An unsealed node signs what it creates.
//!
//! The leader also creates backups by the cluster's own schedule, and deletes the oldest of them.

mod contents;
mod create;
mod place;
mod restore;
mod retention;
mod scheduled;

pub(crate) use contents::Contents;
pub use create::{Wanted, create};
pub use place::{PlaceError, open_place};
pub use restore::{Restores, restore};
pub use scheduled::{run as run_schedule, sample as sample_schedule};
