//! Seal marks, which keep a node or the whole cluster sealed after it was sealed on purpose. Only
//! shares lift them.

use std::{fs, io, path::Path, time::Duration};

use strongroom_audit::Operation;
use strongroom_operations::Reason;
use tokio::sync::Mutex;
use tonic::Status;

use crate::{
    commit::{
        caller::{Deadline, UnverifiedCaller},
        errors,
    },
    core::NodeCore,
    seal::{custody, unseal},
    secrets::records,
};

/// The name of the empty file in the data directory that is the node's seal mark.
const MARK_FILE: &str = "sealed";
/// How long to wait for the mark to be stored if no caller sets a deadline. The disk may hang.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether the data directory has a seal mark. Returns true if that can't be determined.
pub(crate) fn has_seal_mark(data_dir: &Path) -> bool {
    data_dir.join(MARK_FILE).try_exists().unwrap_or(true)
}

/// Creates or deletes the mark's file durably, so that it matches the mark in memory.
pub(super) async fn store_seal_mark(core: &NodeCore, timeout: Duration) -> io::Result<()> {
    static WRITE_LOCK: Mutex<()> = Mutex::const_new(());
    let stored = async {
        let (write_guard, folder) = (WRITE_LOCK.lock().await, core.config.data_dir.clone());
        let is_marked = core.lifecycle.unmarked_round().is_none();
        let write = move || {
            let _write_guard = write_guard;
            if is_marked {
                fs::File::create(folder.join(MARK_FILE))?.sync_all()?;
            } else if has_seal_mark(&folder) {
                fs::remove_file(folder.join(MARK_FILE))?;
            } else {
                return Ok(());
            }
            fs::File::open(folder)?.sync_all()
        };
        tokio::task::spawn_blocking(write).await?
    };
    let stored =
        tokio::time::timeout(timeout, stored).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    stored.inspect_err(
        |error| tracing::error!(%error, "can't store whether this node was sealed on purpose"),
    )
}

/// Seals this node, and marks it so that it stays sealed after a restart.
///
/// Returns whether it had secrets, and an error if the mark could not be stored although the node
/// might unseal itself.
pub async fn seal_node(core: &NodeCore, deadline: Deadline) -> (bool, Result<(), Status>) {
    core.lifecycle.mark_sealed_on_purpose();
    let sealed = unseal::seal(core);
    let timeout = deadline.half_of_time_left().max(STORE_TIMEOUT);
    let stored = store_seal_mark(core, timeout).await.or_else(|error| {
        if !is_seal_mark_needed(core) {
            return Ok(());
        }
        let message = format!(
            "this node is sealed, but can't store that ({error}), so it may unseal itself after a restart: stop it, \
             or take the unsealers out of its configuration"
        );
        Err(errors::precondition(Reason::MarkNotStored, message))
    });
    (sealed, stored)
}

/// Whether a mark is needed, because something other than shares could unseal a node, as far as
/// this node knows.
#[must_use]
pub fn is_seal_mark_needed(core: &NodeCore) -> bool {
    records::read_plain_records(&core.replica.state)
        .is_ok_and(|records| records.seal.has_unattended_unseal())
}

/// Commits the cluster's seal mark.
///
/// # Errors
///
/// If this node is sealed, or has no majority.
pub async fn mark_cluster(core: &NodeCore, caller: &UnverifiedCaller) -> Result<(), Status> {
    custody::change_seal_config(
        core,
        caller,
        Operation::MarkClusterSealed,
        (&[], None),
        |seal, _| {
            seal.block_unattended_unseal(core.clock.now());
            Ok(())
        },
    )
    .await
}
