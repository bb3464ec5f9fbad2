//! Whether this node is sealed, and how that changes.

pub(crate) mod ceremony;
pub(crate) mod emergency;
pub(crate) mod init;
pub(crate) mod lifecycle;
pub(crate) mod rekey;
pub(crate) mod unseal;
pub(crate) mod verify;
