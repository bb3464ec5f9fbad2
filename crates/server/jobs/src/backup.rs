//! Creates and maintains backups. The crate `node` restores them.
//!
//! A backup is a snapshot of the state in the layout of the crate `backup-format`. Creating one
//! needs no secret: rows, keyring and audit bodies are already encrypted in the state, so sealed
//! nodes can create backups too. An unsealed node signs its backups.
//!
//! The leader also creates backups on the cluster's schedule, and deletes the oldest. With
//! continuous backup, it also copies the Raft log, which a restore replays (ADR 0067). It inspects
//! the backup location regularly, for lost files and for files of another timeline (ADR 0086),
//! and records when deleted key material has left it (ADR 0129).

mod chain;
mod comparison;
mod copier;
mod create;
mod decrypted_state;
mod destruction;
mod erased;
pub mod exposure;
mod forks;
mod inspection;
mod later_changes;
mod other_writers;
pub mod probe;
mod purge;
mod restore_points;
mod retention;
mod scheduled;
mod store;
pub mod trial;

use strongroom_base::SealEpoch;
use strongroom_node::{core::NodeCore, secrets::records};

pub use comparison::find_restore_drill_problem;
pub use copier::{copy_before_exit, run as copy_log};
pub use create::{BackupRequirements, confirm_backup, create_backup};
pub use destruction::run as record_destructions;
pub use inspection::run as inspect_place;
pub(crate) use purge::awaits_erasure as purge_awaits_erasure;
pub use purge::preview::{preview_purge, purge_message};
pub use restore_points::oldest_restore_point_ms;
pub use scheduled::{
    list_stored_backups, run as run_schedule, sample_backup_schedule as sample_schedule,
};
pub use store::SharedBackupLocation;
pub use strongroom_backup_format::REPLACED_SECRETS_WARNING;

/// Returns the current seal epoch if a rekey created it, which means that earlier backups need
/// other shares.
///
/// Also returns `None` if the cluster
/// has been restored since the rekey, because the restore proves that a backup of this epoch
/// exists.
#[must_use]
pub fn seal_epoch_of_last_rekey(core: &NodeCore) -> Option<SealEpoch> {
    let records = records::read_plain_records(&core.replica.state).ok()?;
    records.last_rekey()?;
    let records::PlainRecords { cluster, seal, revisions, .. } = records;
    let was_restored = cluster.history_of_row(revisions.seal_config) != cluster.history;
    (!was_restored).then_some(seal.seal_epoch)
}
