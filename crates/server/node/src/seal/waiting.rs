//! Lists and cancels the ceremonies that are waiting for shares on this node.

use strongroom_audit::Operation;
use strongroom_barrier::UnsealProgress;
use strongroom_model::facts;
use strongroom_wire::v1::WaitingCeremony;
use tonic::Status;

use crate::{
    commit::{caller::UnverifiedCaller, errors},
    core::NodeCore,
};

/// The API's name for the ceremony in which share holders approve a new root key.
pub(super) const REKEY_CEREMONY_KIND: &str = "rekey";
/// The API's name for the ceremony in which share holders approve emergency access.
pub(super) const EMERGENCY_ACCESS_CEREMONY_KIND: &str = "emergency-access";
/// The API's name for the ceremony in which share holders approve a new unsealer.
pub(super) const UNSEALER_CEREMONY_KIND: &str = "unsealer";
/// The API's name for the ceremony in which share holders approve a maintenance window.
pub(super) const MAINTENANCE_CEREMONY_KIND: &str = "maintenance";
/// The API's name for the ceremony in which share holders approve the restore of one key from a
/// backup.
pub(super) const KEY_RESTORE_CEREMONY_KIND: &str = "key restore";

/// Describes a ceremony for the API: its kind, how many shares were entered, and how many it needs.
pub(super) fn to_waiting_ceremony(kind: &str, shares: &UnsealProgress) -> WaitingCeremony {
    WaitingCeremony {
        kind: kind.to_owned(),
        progress: shares.share_count().into(),
        needed: shares.config().scheme().threshold().into(),
    }
}

/// Lists the ceremonies that are waiting for shares on this node.
#[must_use]
pub fn list(core: &NodeCore) -> Vec<WaitingCeremony> {
    let seal = &core.seal;
    [seal.rekeying.waiting_ceremony(&core.lifecycle), seal.emergency.waiting()]
        .into_iter()
        .flatten()
        .chain(seal.handover.waiting())
        .collect()
}

/// Cancels the ceremonies of this kind, discards their shares, and writes audit records. Returns
/// `false` if no such ceremony is waiting.
///
/// # Errors
///
/// Fails if `kind` is unknown, or if a member's version is too old.
pub async fn cancel(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    kind: &str,
) -> Result<bool, Status> {
    let cancelled = match kind {
        REKEY_CEREMONY_KIND => Vec::from_iter(core.seal.rekeying.cancel()),
        EMERGENCY_ACCESS_CEREMONY_KIND => Vec::from_iter(core.seal.emergency.cancel()),
        UNSEALER_CEREMONY_KIND | MAINTENANCE_CEREMONY_KIND | KEY_RESTORE_CEREMONY_KIND => {
            core.seal.handover.cancel(kind)
        }
        _ => {
            return Err(errors::invalid_argument(
                "kind",
                "must be rekey, emergency-access, unsealer, maintenance or key restore",
            ));
        }
    };
    for id in &cancelled {
        tracing::warn!(kind, %id, "a ceremony was cancelled");
        core.seal
            .ceremony
            .record_with_caller(core, caller, Operation::CancelCeremony, &[facts::change(*id)])
            .await;
    }
    Ok(!cancelled.is_empty())
}
