//! The licences of everything that is compiled into the program.

use std::{collections::BTreeSet, fmt::Write as _, fs, path::Path};

use anyhow::{Context as _, ensure};
use serde_json::Value;

use super::cargo;

/// Files of a crate's folder that hold licences and notices.
const NAMES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "NOTICE", "COPYRIGHT"];
/// Third-party sources inside crates, with licences of their own.
const INSIDE: [&str; 4] = ["rocksdb", "liblz4", "aws-lc", "mimalloc"];

/// Returns the third-party crates in the program, as `cargo metadata` describes them.
pub(super) fn packages() -> anyhow::Result<Vec<Value>> {
    let tree = ["tree", "--package=strongroom-cli", "--edges=normal", "--prefix=none"];
    let output = cargo(tree).args(["--format={p}"]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    let used: BTreeSet<String> = String::from_utf8(output.stdout)?
        .lines()
        .filter_map(|line| line.split_once(" v"))
        .map(|(name, rest)| format!("{name} {}", rest.split(' ').next().unwrap_or_default()))
        .collect();

    let output = cargo(["metadata", "--format-version=1"]).output()?;
    let metadata: Value = serde_json::from_slice(&output.stdout)?;
    let packages = metadata["packages"].as_array().context("cargo names no packages")?;
    let is_used =
        |it: &&Value| used.contains(&format!("{} {}", text(it, "name"), text(it, "version")));
    Ok(packages.iter().filter(|it| !it["source"].is_null()).filter(is_used).cloned().collect())
}

pub(super) fn text<'a>(package: &'a Value, field: &str) -> &'a str {
    package[field].as_str().unwrap_or_default()
}

/// Returns the licence notice: the name, version and licence of each crate, followed by each
/// licence text once.
pub(super) fn collect() -> anyhow::Result<String> {
    let mut list = String::from("Strongroom contains these packages of others:\n\n");
    let mut texts = BTreeSet::new();
    let mut missing = BTreeSet::from(INSIDE);
    for package in &packages()? {
        let text = |field| text(package, field);
        writeln!(list, "{} {}: {}", text("name"), text("version"), text("license"))?;
        let folder =
            Path::new(text("manifest_path")).parent().context("the manifest has no folder")?;
        texts.extend(read(folder));
        for inside in INSIDE {
            for text in read(&folder.join(inside)) {
                missing.remove(inside);
                texts.insert(text);
            }
        }
    }
    ensure!(missing.is_empty(), "no crate has a licence in {missing:?}: has an update moved it?");
    for text in texts {
        write!(list, "\n{}\n\n{text}\n", "=".repeat(78))?;
    }
    Ok(list)
}

/// Returns the texts of a folder's licences, if it has any.
fn read(folder: &Path) -> Vec<String> {
    let mut texts = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().to_uppercase();
        if NAMES.iter().any(|start| name.starts_with(start))
            && let Ok(text) = fs::read_to_string(entry.path())
        {
            texts.push(text.trim().replace("\r\n", "\n"));
        }
    }
    texts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_storage_engine_and_its_licence_are_in() {
        let all = collect().unwrap();
        assert!(all.contains("\nlibrocksdb-sys "), "{}", &all[..2_000]);
        assert!(all.contains("Apache License"));
        assert!(all.contains("Daan Leijen"), "the allocator's licence is inside its crate");
        assert!(!all.contains("\ntrycmd "), "a package of tests only");
    }
}
