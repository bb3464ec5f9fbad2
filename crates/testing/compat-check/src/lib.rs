//! Interfaces that users depend on, compared with their records.
//!
//! Programs, scripts, dashboards and configuration files depend on names in this product: of
//! messages, commands, keys, reasons, metrics. Each such interface has a record in the folder
//! `interface/` of the checkout, with a line for each name of the last release. A test, beside the
//! code that owns the names, passes the current ones to [`hold`]. A name that is in the record but
//! no longer in the code is a break, and the test reports it. An intended break removes the line by
//! hand. New names pass, and are added to the record by `cargo xtask record`, which never removes
//! anything.
//!
//! A line has a name and its promises, separated by bars:
//!
//! ```text
//! strongroom key create --origin | optional | value | AWS_KMS | EXTERNAL
//! ```
//!
//! Promises can be added to a name. This crate knows no particular interface, and none of our other
//! crates.

mod item;
pub mod json;
pub mod keys;
mod record;
pub mod source;

use std::{fs, path::PathBuf};

pub use item::Item;
pub use record::{Comparison, compare, merged};

/// Environment variable with which tests add new names to the records.
pub const RECORD: &str = "STRONGROOM_RECORD";

/// Compares the current items with `interface/<name>.txt`. If several crates share the record, only
/// with the lines that begin with `part` and a colon; empty: all lines.
///
/// # Panics
///
/// Panics if a recorded item was removed or changed, and names it; also if the record can't be
/// read.
pub fn hold(name: &str, part: &str, now: impl IntoIterator<Item = Item>) {
    let prefix = if part.is_empty() { String::new() } else { format!("{part}: ") };
    let now: Vec<Item> = now.into_iter().map(|item| item.below(&prefix)).collect();
    let path = path(name);
    let recording = std::env::var_os(RECORD).is_some();
    let record = match fs::read_to_string(&path) {
        Ok(record) => record,
        Err(error) if recording && error.kind() == std::io::ErrorKind::NotFound => String::new(),
        Err(error) => panic!("the record {}: {error}", path.display()),
    };
    let own: String = record
        .lines()
        .filter(|line| line.starts_with(&prefix))
        .flat_map(|line| [line, "\n"])
        .collect();
    let Comparison { broken, added } = compare(&own, &now);
    assert!(
        broken.is_empty(),
        "programs written for the last release would break:\n  {}\n{}",
        broken.join("\n  "),
        advice_for_break(name)
    );
    if recording && !added.is_empty() {
        let text = merged(&record, &now);
        fs::write(&path, text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }
}

/// Says what to do about a break of the interface `name`.
#[must_use]
pub fn advice_for_break(name: &str) -> String {
    format!(
        "If users gain from that, remove or change these lines in interface/{name}.txt, and add \
         the upgrade step to CHANGELOG.md in the same commit (docs/internals/compatibility.md)."
    )
}

/// Path of an interface's record.
#[must_use]
pub fn path(name: &str) -> PathBuf {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../../interface");
    folder.join(name).with_extension("txt")
}

/// Compiled anew when another checkout is built in the same build directory (`.cargo/config.toml`).
/// The variable is not set without that file: in a vendored copy of the crate.
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");
