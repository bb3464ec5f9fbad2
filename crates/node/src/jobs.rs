//! Work that no call waits for.

pub(crate) mod access_key_uses;
pub(crate) mod backup;
pub(crate) mod erasure;
pub(crate) mod pace;
pub(crate) mod regions;
pub(crate) mod rewrite;
pub(crate) mod schedule;

use self::{access_key_uses::AccessKeyUses, backup::Restores, regions::Transfers};

/// The state of background work.
#[derive(Default)]
pub(crate) struct JobParts {
    /// Which access keys were used here.
    pub(crate) access_key_uses: AccessKeyUses,
    /// Key pairs for keys that other regions send.
    pub(crate) transfers: Transfers,
    /// Held while deleted key material is erased from this node's files.
    pub(crate) erasing: tokio::sync::Mutex<erasure::Seen>,
    /// The restore of a backup in progress.
    pub(crate) restores: Restores,
}
