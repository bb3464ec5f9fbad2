//! The product names operations by the table's type, so that the compiler finds each use.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::{fs, path::Path};

use strongroom_operations::Operation;

/// Code that parses or writes the names of others, and code that is not shipped.
const MAY_SPELL_NAMES: &[&str] = &[
    "api/src/layers/call.rs",
    "audit-export/src/cloudtrail.rs",
    "aws/",
    "commands/src/reference/",
    "compat-check/",
    "kubernetes/",
    "policy/src/lint/",
    "protocols/src/aws/",
    "server/src/commands/dev/emulator/proxy.rs",
    "simulation/",
    "testkit/",
    "unsealer/",
    "xtask/",
];

fn find_literals(folder: &Path, found: &mut Vec<String>) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.to_str().unwrap().trim_start_matches("../");
        if path.file_stem().is_some_and(|stem| stem == "tests" || stem == "testdata")
            || MAY_SPELL_NAMES.iter().any(|allowed| name.starts_with(allowed))
        {
            continue;
        }
        if path.is_dir() {
            find_literals(&path, found);
        } else if path.extension().is_some_and(|ending| ending == "rs" || ending == "html") {
            let text = fs::read_to_string(&path).unwrap();
            let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            let literals = product.split('"').filter(|text| Operation::from_name(text).is_some());
            found.extend(literals.map(|literal| format!("{name}: {literal}")));
        }
    }
}

#[test]
fn operations_are_strings_only_where_outside_names_are_parsed() {
    let mut found = Vec::new();
    find_literals(Path::new(".."), &mut found);
    assert_eq!(found, [""; 0], "use `Operation`, or add a column to its table");
}
