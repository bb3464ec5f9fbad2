//! Reads the files that users provide, and writes results to files.
//!
//! | part | purpose |
//! |---|---|
//! | [`text`] | reads text in the encodings that editors save, and drops invisible characters |
//! | [`digits`] | decodes base64 in either alphabet, and hexadecimal |
//! | [`pem`] | extracts certificates and keys from PEM, ignoring the text around them, and writes PEM |
//! | [`environment`] | reads variables, and cleans up what environment files leave in them |
//! | `configuration` | merges a TOML file, variables and flags |
//! | `toml_text` | guards a TOML parser against deep nesting, and shortens its errors |
//! | [`read`] | reads files of limited size into memory that is wiped |
//! | [`OutputTarget`] | writes results: ordinary files atomically, pipes and devices directly |
//!
//! Ambiguous input is refused, and the error names the cause. No error repeats the input, because
//! it may be a secret.

#[cfg(feature = "configuration")]
pub mod configuration;
mod destination;
pub mod digits;
pub mod environment;
#[cfg(test)]
mod fuzz;
pub mod pem;
pub mod read;
mod target;
pub mod text;
#[cfg(feature = "toml")]
pub mod toml_text;

pub use destination::is_standard_output;
pub use target::{FilePrivacy, OutputTarget, OverwritePolicy, WriteError, write_together};

/// Forces a rebuild when another checkout is built in the same build directory (see
/// `.cargo/config.toml`). `None` without that file, as in a vendored copy of the crate.
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");
