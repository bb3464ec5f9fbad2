//! The ceremonies that unseal and seal a node, and that change who can unseal it.

pub mod ceremony;
pub mod cluster_seal;
pub mod custody;
pub mod emergency;
pub mod handover;
pub mod holder_files;
pub mod init;
pub mod key_restore;
pub mod marks;
mod parameters;
pub mod presence;
pub mod rekey;
pub mod removed;
pub mod shares;
pub mod transfers;
pub mod unattended;
pub mod unseal;
pub mod unsealers;
pub mod verify;
pub mod waiting;
pub mod window;

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Instant,
};

use strongroom_storage::CeremonyBacklog;

use self::{ceremony::CeremonyRecorder, emergency::EmergencyAccess, rekey::RekeySlot};
use crate::{commit::rate_limits::ShareEntryLimiter, secrets::RootKeyAccess};

/// The parts of a node's seal layer: the state of the ceremonies in progress.
pub struct SealParts {
    /// Private, so that only the ceremonies can read the root key.
    root_key_access: RootKeyAccess,
    /// The ceremony steps that wait to be recorded in the audit log.
    pub ceremony: Arc<CeremonyRecorder>,
    /// The generation of secrets whose unsealing is recorded in the audit log, or 0 for none.
    pub(crate) unseal_recorded: AtomicU64,
    /// When this node got the first of its shares, in Unix milliseconds, or 0 for another unseal
    /// method. If the node then knew of a later seal mark, it is that mark's time.
    pub(crate) opened_ms: AtomicU64,
    /// Emergency access that was begun here.
    pub(crate) emergency: EmergencyAccess,
    /// A rekey that was begun here.
    pub(crate) rekeying: RekeySlot,
    /// A handover that was begun here.
    pub(crate) handover: handover::WaitingHandovers,
    /// The other members that have proved that they are unsealed.
    pub(crate) presence: presence::UnsealedMembers,
    /// The cached status of share holders and unsealers.
    pub custody_status: custody::CustodyStatusCache,
    /// Limits the rate at which shares are entered.
    pub share_entries: ShareEntryLimiter,
    /// The key pairs for which others encrypt keys that they send to this node.
    pub transfers: transfers::TransferKeys,
}

impl SealParts {
    /// Creates the parts with no ceremony in progress. `backlog` has the steps that are not
    /// recorded yet.
    pub(crate) fn new(root_key_access: RootKeyAccess, backlog: CeremonyBacklog) -> Self {
        Self {
            root_key_access,
            transfers: <_>::default(),
            ceremony: Arc::new(CeremonyRecorder::new(backlog)),
            unseal_recorded: AtomicU64::new(0),
            opened_ms: AtomicU64::new(0),
            emergency: EmergencyAccess::default(),
            rekeying: RekeySlot::default(),
            handover: <_>::default(),
            presence: <_>::default(),
            custody_status: <_>::default(),
            share_entries: ShareEntryLimiter::new(Instant::now()),
        }
    }
}
