//! The product names operations and reasons by their types, so that the compiler finds each use.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::{
    fs,
    path::{Path, PathBuf},
};

use strongroom_operations::{Operation, Reason};

const CRATES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Code that parses or writes the names of others, and code that is not shipped.
const MAY_SPELL_NAMES: &[&str] = &[
    "clients/commands/src/reference/",
    "clients/kubernetes/",
    "formats/aws/",
    "io/audit-export/src/cloudtrail.rs",
    "io/unsealer/",
    "server/adapters/src/aws/",
    "server/api/src/layers/call.rs",
    "server/server/src/commands/dev/emulator/proxy.rs",
    "testing/",
];

/// The table, names of gRPC codes and member states that look like reasons, and code that is not
/// shipped.
const MAY_SPELL_REASONS: &[&str] = &[
    "clients/commands/src/names.rs",
    "clients/front/src/metrics.rs",
    "foundation/operations/src/reason.rs",
    "io/audit-export/src/interface.rs",
    "server/node/src/monitoring/metrics/names.rs",
    "testing/",
];

/// Adds the shipped sources and templates below `folder` to `files`.
fn collect_sources(folder: &Path, files: &mut Vec<PathBuf>) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.file_stem().is_some_and(|stem| stem == "tests" || stem == "testdata") {
            continue;
        }
        if path.is_dir() {
            collect_sources(&path, files);
        } else if path.extension().is_some_and(|ending| ending == "rs" || ending == "html") {
            files.push(path);
        }
    }
}

/// Requires that only the `exceptions` have string literals for which `is_name` is true.
fn require_no_literals(is_name: impl Fn(&str) -> bool, exceptions: &[&str], advice: &str) {
    let mut files = Vec::new();
    collect_sources(Path::new(CRATES), &mut files);
    let mut found = Vec::new();
    for path in files {
        let name = path.strip_prefix(CRATES).unwrap().display();
        let text = fs::read_to_string(&path).unwrap();
        let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let literals = product.split('"').filter(|text| is_name(text));
        found.extend(literals.map(|literal| format!("{name}: {literal}")));
    }
    // The exceptions are in nearly every layer, so finding each proves that the scan is complete.
    for exception in exceptions {
        let count_before = found.len();
        found.retain(|line| !line.starts_with(exception));
        assert!(found.len() < count_before, "the scan found no name in {exception}");
    }
    assert_eq!(found, [""; 0], "{advice}");
}

#[test]
fn operations_are_strings_only_where_outside_names_are_parsed() {
    let advice = "use `Operation`, or add a column to its table";
    require_no_literals(|text| Operation::from_name(text).is_some(), MAY_SPELL_NAMES, advice);
}

#[test]
fn reasons_are_strings_only_in_their_table() {
    let is_reason = |text: &str| Reason::of(text) != Reason::Unrecognised;
    require_no_literals(is_reason, MAY_SPELL_REASONS, "use `Reason`");
}
