//! Which long tests the recent changes affect, by the table in `CONTRIBUTING.md`.

use std::{env, fs, time::Duration};

use anyhow::Context as _;

use crate::{git, root};

/// Names the commit after which changes count as recent, such as the base of a pull request.
const BASE: &str = "STRONGROOM_CI_BASE";
/// Without it, commits count that are at most this much older than the newest one.
const RECENT_SECONDS: u64 = 6 * 3600;
const SCENARIOS: &str = "crates/testkit/tests/scenarios/";

/// A long test that continuous integration can run.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) name: String,
    pub(super) estimate: Duration,
    /// A changed file that affects it.
    pub(super) affected_by: Option<String>,
}

/// A row of the table.
struct TableRow {
    name: String,
    /// Beginnings of paths, from the top of the checkout or from `crates/`.
    paths: Vec<String>,
    minutes: u64,
}

/// All long tests, in the order in which they should run.
pub(super) fn candidates() -> anyhow::Result<Vec<Candidate>> {
    let turn = git(&["rev-list", "--count", "HEAD"])?.parse()?;
    Ok(in_order(table()?, &changed_files()?, turn))
}

/// Prints the affected ones.
pub(super) fn print() -> anyhow::Result<()> {
    for candidate in candidates()? {
        if let Some(file) = candidate.affected_by {
            println!("{:<18}{file}", candidate.name);
        }
    }
    Ok(())
}

/// The affected tests come first. Both groups begin at a place that moves with `turn`, so that no
/// test is always the one that is left out.
fn in_order(mut rows: Vec<TableRow>, changed: &[String], turn: usize) -> Vec<Candidate> {
    let first = turn % rows.len();
    rows.rotate_left(first);
    let candidate = |row: TableRow| Candidate {
        affected_by: changed.iter().find(|file| row.is_affected_by(file)).cloned(),
        estimate: Duration::from_mins(row.minutes),
        name: row.name,
    };
    let mut candidates: Vec<_> = rows.into_iter().map(candidate).collect();
    candidates.sort_by_key(|candidate| candidate.affected_by.is_none());
    candidates
}

impl TableRow {
    fn parse(line: &str) -> Option<Self> {
        let cells: Vec<_> = line.split('|').map(str::trim).collect();
        let [_, name, paths, minutes, ..] = cells[..] else { return None };
        Some(Self {
            name: name.trim_matches('`').to_owned(),
            paths: paths.split('`').skip(1).step_by(2).map(str::to_owned).collect(),
            minutes: minutes.parse().ok()?,
        })
    }

    fn is_affected_by(&self, file: &str) -> bool {
        self.paths.iter().any(|path| is_within(file, path)) || self.has_scenarios_in(file)
    }

    /// Whether the file is a module of its scenarios, or above or below one.
    fn has_scenarios_in(&self, file: &str) -> bool {
        let Some(path) = file.strip_prefix(SCENARIOS) else { return false };
        let module = path.replace(".rs", "/").replace('/', "::");
        let mut tests = super::long::named(&self.name).into_iter().flat_map(|long| long.tests);
        tests.any(|test| test.starts_with(&module) || module.starts_with(test))
    }
}

/// `node/src/seal` stands for that folder and for `seal.rs`, but not for `sealed.rs`.
fn is_within(file: &str, path: &str) -> bool {
    let rest = file.strip_prefix("crates/").unwrap_or(file).strip_prefix(path);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '.']))
}

fn table() -> anyhow::Result<Vec<TableRow>> {
    let guide = fs::read_to_string(root().join("CONTRIBUTING.md")).context("CONTRIBUTING.md")?;
    let (_, table) =
        guide.split_once("| long test |").context("CONTRIBUTING.md has no table of long tests")?;
    let lines = table.lines().skip(2).take_while(|line| line.starts_with('|'));
    let parse = |line| {
        TableRow::parse(line)
            .with_context(|| format!("this row of CONTRIBUTING.md has no whole minutes: {line}"))
    };
    lines.map(parse).collect()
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

    use super::{super::long, *};

    /// The tests at the front of the order that a file affects.
    fn affected(file: &str) -> Vec<String> {
        let order = in_order(table().unwrap(), &[file.to_owned()], 0).into_iter();
        order.take_while(|test| test.affected_by.is_some()).map(|test| test.name).collect()
    }

    #[test]
    fn the_guide_has_exactly_the_long_tests_and_paths_that_exist() {
        let rows = table().unwrap();
        let documented: Vec<_> = rows.iter().map(|row| &row.name).collect();
        assert_eq!(documented, long::ALL.iter().map(|long| long.name).collect::<Vec<_>>());
        for path in rows.iter().flat_map(|row| &row.paths) {
            let forms = [path.clone(), format!("crates/{path}"), format!("crates/{path}.rs")];
            assert!(forms.iter().any(|form| root().join(form).exists()), "{path}");
        }
    }

    #[test]
    fn a_change_puts_its_tests_first() {
        assert_eq!(
            affected("crates/s3/src/listing.rs"),
            ["emulator", "engines", "more-clients", "s3"]
        );
        assert_eq!(affected("docs/proxies.md"), ["proxies"]);
        assert_eq!(affected("crates/testkit/tests/scenarios/partitions.rs"), ["failover"]);
        assert_eq!(affected("crates/s3-other/src/lib.rs"), [""; 0]);
    }

    #[test]
    fn every_long_test_gets_its_turn() {
        let first = |turn| in_order(table().unwrap(), &[], turn).remove(0).name;
        let names: BTreeSet<_> = (700..700 + long::ALL.len()).map(first).collect();
        assert_eq!(names.len(), long::ALL.len());
    }
}
