//! Work that no call waits for.

pub(crate) mod access_key_uses;
pub(crate) mod backup;
pub(crate) mod erasure;
pub(crate) mod pace;
pub(crate) mod regions;
pub(crate) mod rewrite;
pub(crate) mod schedule;
