//! Finds the long tests that recent changes affect.

use std::{env, fs, time::Duration};

use super::long::{self, LongTest};
use crate::{git, root};

/// The environment variable that names the commit after which changes count as recent, such as the
/// base of a pull request.
const BASE: &str = "STRONGROOM_CI_BASE";
/// Without a base commit, a commit counts as recent if it is at most this much older than the
/// newest one.
const RECENT_SECONDS: u64 = 6 * 3600;

/// A long test that continuous integration can run.
#[derive(Debug)]
pub(super) struct LongTestCandidate {
    pub(super) name: String,
    pub(super) estimate: Duration,
    /// A changed file that affects the test, if there is one.
    pub(super) affected_by: Option<String>,
}

/// Returns all long tests, in the order in which they should run.
pub(super) fn candidates() -> anyhow::Result<Vec<LongTestCandidate>> {
    let turn = git(&["rev-list", "--count", "HEAD"])?.parse()?;
    Ok(in_order(&changed_files()?, turn))
}

/// Prints the long tests that recent changes affect.
pub(super) fn print() -> anyhow::Result<()> {
    for candidate in candidates()? {
        if let Some(file) = candidate.affected_by {
            println!("{:<18}{file}", candidate.name);
        }
    }
    Ok(())
}

/// Orders the long tests, with the affected ones first. Both groups are rotated by `turn`, so that
/// no test is always the one that is left out.
fn in_order(changed: &[String], turn: usize) -> Vec<LongTestCandidate> {
    let candidate = |test: &LongTest| LongTestCandidate {
        name: test.name.to_owned(),
        estimate: Duration::from_mins(test.minutes),
        affected_by: changed.iter().find(|file| affects(file, test)).cloned(),
    };
    let mut candidates: Vec<_> = long::ALL.iter().map(candidate).collect();
    candidates.rotate_left(turn % long::ALL.len());
    candidates.sort_by_key(|candidate| candidate.affected_by.is_none());
    candidates
}

fn affects(file: &str, test: &LongTest) -> bool {
    test.affected_by.iter().any(|path| is_within(file, path)) || has_tests_of(file, &test.module())
}

/// Returns whether the file is a part of the module, or declares it and so contains its helpers.
fn has_tests_of(file: &str, module: &str) -> bool {
    let Some(path) = file.strip_suffix(".rs").filter(|path| path.contains("/tests/")) else {
        return false;
    };
    // The root of a test program declares many groups, but has no helpers.
    if path.ends_with("/main") {
        return false;
    }
    // A deleted file declares nothing.
    let source = || fs::read_to_string(root().join(file)).unwrap_or_default();
    path.split('/').any(|part| part == module)
        || source().split([' ', ';']).any(|word| word == module)
}

/// Returns whether `file` is within `path`. The path `server/node/src/seal` covers that folder and
/// `seal.rs`, but not `sealed.rs`.
fn is_within(file: &str, path: &str) -> bool {
    let rest = file.strip_prefix("crates/").unwrap_or(file).strip_prefix(path);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '.']))
}

/// The files of the recent commits, and those with changes that are not committed.
fn changed_files() -> anyhow::Result<Vec<String>> {
    let commits = match env::var(BASE) {
        Ok(base) if !base.is_empty() => format!("{base}..HEAD"),
        _ => {
            let newest: u64 = git(&["log", "-1", "--format=%ct"])?.parse()?;
            format!("--max-age={}", newest.saturating_sub(RECENT_SECONDS))
        }
    };
    let lists = [
        git(&["diff", "--name-only", "--no-renames", "HEAD"])?,
        git(&["ls-files", "--others", "--exclude-standard"])?,
        git(&["log", "--format=", "--name-only", "--no-renames", &commits, "--"])?,
    ];
    Ok(lists.iter().flat_map(|list| list.lines()).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The tests at the front of the order that a file affects.
    fn affected(file: &str) -> Vec<String> {
        let order = in_order(&[file.to_owned()], 0).into_iter();
        order.take_while(|test| test.affected_by.is_some()).map(|test| test.name).collect()
    }

    #[test]
    fn a_change_puts_its_tests_first() {
        assert_eq!(
            affected("crates/clients/s3-gateway/src/listing.rs"),
            ["emulator", "engines", "more-clients", "s3", "upgrade"]
        );
        assert_eq!(affected("docs/deployment/proxies.md"), ["proxies"]);
        assert_eq!(
            affected("crates/testing/testkit/tests/scenarios/long_failover/partitions.rs"),
            ["failover"]
        );
        assert_eq!(affected("crates/testing/testkit/tests/scenarios/growth.rs"), ["time"]);
        assert_eq!(affected("crates/clients/s3-gateway-other/src/lib.rs"), [""; 0]);
    }

    #[test]
    fn every_long_test_gets_its_turn() {
        let first = |turn| in_order(&[], turn).remove(0).name;
        let names: BTreeSet<_> = (700..700 + long::ALL.len()).map(first).collect();
        assert_eq!(names.len(), long::ALL.len());
    }
}
