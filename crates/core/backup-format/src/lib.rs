//! Backup files, format 1.
//!
//! A backup is one stream of bytes: a snapshot of the replicated state with a human-readable
//! header. Everything secret in it is encrypted, as on the disks of the nodes.
//!
//! ```text
//! strongroom backup 1
//!           the format
//! {"cluster": …}
//!                the header, JSON on one line, at most 4,096 bytes with both lines
//! blocks                         until the end
//! ```
//!
//! | bytes | block |
//! |---|---|
//! | 1 | kind |
//! | 4 | length of the content, big endian |
//! | 4 | first bytes of SHA-256(position of the block in the file (8) ‖ kind ‖ length) |
//! | | content |
//! | 32 | SHA-256(digest of the block before ‖ kind ‖ length ‖ content) |
//!
//! The first block follows the SHA-256 of both lines. Each digest therefore covers everything
//! before it, and damage is located to the block that contains it.
//!
//! | kind | content |
//! |---|---|
//! | 1 | the serialised `SnapshotManifest`; the first block |
//! | 2 | signature of an unsealed node over the digest of the first block; empty: the node was sealed. The second block |
//! | 3 | the next bytes of the files, in the order of the manifest; a block contains bytes of only one file |
//! | 4 | the position of this block (8); the last block |
//!
//! This crate does no I/O. [`BackupEncoder`] returns bytes, and [`BackupDecoder`] accepts them
//! incrementally.

mod block;
mod decode;
mod encode;
mod header;
pub mod segment;

pub use block::{CONTENT_BYTES_MAX, DATA_BYTES_MAX};
pub use decode::{BackupDamage, BackupDecoder, BackupPart, BackupPreamble};
pub use encode::BackupEncoder;
pub use header::{
    BackupFileHeader, REPLACED_SECRETS_WARNING, RestoredFrom, TimelineFork, UnerasedMaterial,
    first_branch,
};

/// Forces a rebuild when another checkout is built in the same build directory (see
/// `.cargo/config.toml`). `None` without that file, as in a vendored copy of the crate.
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");
