//! The long tests: named groups of tests that need minutes or big programs.
//!
//! The tests of the group `aws-clients` are those in any module named `long_aws_clients`.

mod table;

pub(crate) use self::table::ALL;
use crate::prerequisites::LongTestDependency;

/// The long test that needs the programs for arm64.
pub(super) const ARM64: &str = "arm64";
/// The long test that needs the program of the latest release.
pub(super) const UPGRADE: &str = "upgrade";

/// A group of tests that `cargo xtask test NAME` runs.
pub(crate) struct LongTest {
    pub(crate) name: &'static str,
    /// The estimated duration on two slow cores, with which continuous integration plans its hour.
    pub(super) minutes: u64,
    /// The files and folders whose changes affect the group. A path begins in `crates/` or at the
    /// root of the checkout, and may leave out `.rs`.
    pub(super) affected_by: &'static [&'static str],
    /// The programs to install in addition to those of the extended suite.
    pub(super) needs: &'static [LongTestDependency],
}

impl LongTest {
    /// The name of the modules that contain the group's tests.
    pub(super) fn module(&self) -> String {
        format!("long_{}", self.name.replace('-', "_"))
    }
}

pub(crate) fn named(name: &str) -> Option<&'static LongTest> {
    ALL.iter().find(|long| long.name == name)
}

/// Prints each group with its estimate, and the paths that affect it.
pub(super) fn print() {
    for long in ALL {
        println!("{:<18}{:>2} min  {}", long.name, long.minutes, long.affected_by.join(" "));
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs, path::Path};

    use super::*;
    use crate::root;

    /// Adds the names of the modules `long_…` that the Rust files below `folder` declare.
    fn collect_long_modules(folder: &Path, modules: &mut BTreeSet<String>) {
        for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                collect_long_modules(&path, modules);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let source = fs::read_to_string(&path).unwrap();
                let words: Vec<_> = source.split([' ', '\n', ';']).collect();
                let declared = words.windows(2).filter(|pair| pair[0] == "mod").map(|pair| pair[1]);
                modules
                    .extend(declared.filter(|name| name.starts_with("long_")).map(str::to_owned));
            }
        }
    }

    /// The tests of a module without a group would never run.
    #[test]
    fn every_long_module_has_a_group_and_every_group_a_module() {
        let mut modules = BTreeSet::new();
        for folder in ["crates", "benches", "jepsen"] {
            collect_long_modules(&root().join(folder), &mut modules);
        }
        assert_eq!(modules, ALL.iter().map(LongTest::module).collect());
    }

    #[test]
    fn every_path_that_affects_a_group_exists() {
        for path in ALL.iter().flat_map(|long| long.affected_by) {
            let forms = [path.to_string(), format!("crates/{path}"), format!("crates/{path}.rs")];
            assert!(forms.iter().any(|form| root().join(form).exists()), "{path}");
        }
    }
}
