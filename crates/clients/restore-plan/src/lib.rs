//! Chooses what to restore from a backup location: the timeline, the backup and the log after it,
//! and the point that has a deleted key (ADRs 0108 and 0119).
//!
//! This crate prints nothing, asks nothing and writes nothing. It reads a location's files, feeds
//! them to the caller's [`Replayer`], and reports to the caller's [`ReplayObserver`]. If the backups
//! have forked, it fails rather than choose a branch.

mod catalog;
mod key_search;
mod leaf_timelines;
mod replay;
mod restore_point;
mod summary;
#[cfg(test)]
mod tests;
mod timelines;
mod tree;
mod writers;

pub use catalog::{BackupCatalog, CONCURRENT_FILES, more_in_location_warning};
pub use key_search::{KeyFinder, KeyPresence, KeySearch};
pub use leaf_timelines::VerifiedTimelines;
pub use replay::{
    BackupFeeder, ReplayObserver, ReplayOutcome, Replayer, RestoreLimit, TimelineComparison,
};
pub use restore_point::replay_to_restore_point;
pub use timelines::{BackupTimeline, ListedBackup};
pub use tree::draw_timeline_tree;
