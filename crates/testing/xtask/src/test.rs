//! `test`: builds everything, then runs the default suite, the extended suite, or long tests.
//!
//! A test's module decides its tier (ADR 0103). The runner is cargo-nextest, which starts a process
//! for each test. Scenarios mostly wait, so several clusters run at once.

mod affected;
mod budget;
pub(crate) mod long;
mod skips;

use std::{
    collections::BTreeMap,
    ffi::OsString,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, bail};

use self::{long::LongTest, skips::SkipReport};
use crate::{
    arm64,
    cargo::{build_in_profile, build_tests, cargo},
    jepsen, prerequisites, program,
    steps::{self, StepRunner},
    tools, upgrade,
};

/// The maximum number of test processes. More clusters at once would compete for the disk.
const PROCESSES_MAX: usize = 8;
/// The name of the second tier, on the command line and as a module.
const EXTENDED: &str = "extended";

/// The tests that one call of `cargo xtask test` runs.
#[derive(Default)]
pub(crate) struct TestSelection<'a> {
    /// Whether to run the tests outside of the other tiers, and the examples in the documentation.
    pub(crate) default_suite: bool,
    /// Whether to run the tests in modules named `extended`, and a short fault test.
    pub(crate) extended_suite: bool,
    pub(crate) long: Vec<&'static LongTest>,
    /// Arguments for nextest, such as a part of a test's name.
    pub(crate) other: &'a [OsString],
    /// The folder to which the test of the console writes its pictures.
    pub(crate) pictures: Option<PathBuf>,
}

pub(crate) fn run(args: &[OsString]) -> anyhow::Result<bool> {
    let words: Vec<_> = args.iter().map(|arg| arg.to_str().unwrap_or_default()).collect();
    let selection = match words[..] {
        [] => TestSelection { default_suite: true, ..TestSelection::default() },
        ["--all"] => TestSelection {
            default_suite: true,
            extended_suite: true,
            long: long::ALL.iter().collect(),
            ..TestSelection::default()
        },
        ["--ci"] => return budget::run(Duration::ZERO),
        ["--ci", "--spent", seconds] => {
            let seconds = seconds.parse().context("--spent takes a number of seconds")?;
            return budget::run(Duration::from_secs(seconds));
        }
        ["--setup-script"] => return setup_script().map(|()| true),
        ["--affected"] => return affected::print().map(|()| true),
        ["--list"] => {
            long::print();
            return Ok(true);
        }
        _ => {
            let long: Vec<_> = words.iter().filter_map(|word| long::named(word)).collect();
            let extended_suite = words.contains(&EXTENDED);
            match long.len() + usize::from(extended_suite) {
                0 => TestSelection { other: args, ..TestSelection::default() },
                named if named == args.len() => {
                    TestSelection { extended_suite, long, ..TestSelection::default() }
                }
                _ => bail!(
                    "name either `extended` and long tests, or parts of tests' names; see --list"
                ),
            }
        }
    };
    selection.run()
}

/// Provides the current program to the scenarios of a plain `cargo nextest run`. Cargo would not
/// build it for a selection such as `--test scenarios`.
fn setup_script() -> anyhow::Result<()> {
    if std::env::var_os("STRONGROOM_BIN").is_some() {
        return Ok(());
    }
    let variables = std::env::var_os("NEXTEST_ENV").context("only nextest runs this")?;
    let programs = build_in_profile(&[program::SERVER], "dev")?;
    let server = program::find(&programs, program::SERVER)?;
    Ok(std::fs::write(variables, format!("STRONGROOM_BIN={}\n", server.display()))?)
}

/// Retakes the documentation's screenshots while running the console's tests.
pub(crate) fn pictures() -> anyhow::Result<bool> {
    let long = long::named("console").into_iter().collect();
    let pictures = Some(crate::root().join("docs/images"));
    TestSelection { long, pictures, ..TestSelection::default() }.run()
}

impl TestSelection<'_> {
    pub(crate) fn run(&self) -> anyhow::Result<bool> {
        if self.extended_suite || !self.long.is_empty() || !self.other.is_empty() {
            prerequisites::ensure_for_tests(self.long.iter().flat_map(|long| long.needs))?;
        } else {
            // The default suite needs only what the build needs.
            prerequisites::ensure()?;
        }
        tools::NEXTEST.ensure()?;
        let mut steps = StepRunner::new();
        let mut programs = BTreeMap::new();
        if !steps.step("build", || build_tests().map(|built| programs = built)) {
            return Ok(steps.finish());
        }
        let server = program::find(&programs, program::SERVER)?;
        let mut runner = self.runner(&server)?;
        if self.long.iter().any(|long| long.name == long::UPGRADE) {
            steps.step(&format!("build the program of {}", upgrade::LATEST), || {
                runner.env(upgrade::VARIABLE, upgrade::build()?);
                Ok(())
            });
        }
        if self.long.iter().any(|long| long.name == long::ARM64) {
            steps.step("build the programs for arm64", || {
                runner.env(arm64::VARIABLE, arm64::build()?);
                Ok(())
            });
        }
        let skips = SkipReport::new()?;
        skips.collect(&mut runner);
        steps.step(&self.title(), || steps::run(runner));
        if self.default_suite {
            steps.step("examples in the documentation", || {
                steps::run(cargo(["test", "--workspace", "--doc", "--quiet"]))
            });
        }
        if self.extended_suite {
            steps.step("put a cluster through faults", || {
                let mut faults = Command::new(program::find(&programs, jepsen::FAULTS)?);
                skips.collect(faults.arg("--short").env("STRONGROOM_BIN", &server));
                steps::run(faults)
            });
        }
        skips.report(&mut steps)?;
        Ok(steps.finish())
    }

    fn runner(&self, server: &Path) -> anyhow::Result<Command> {
        let cores = std::thread::available_parallelism().context("the number of processors")?;
        let mut runner = tools::NEXTEST.command()?;
        runner
            .args(["nextest", "run", "--workspace", "--ignore-default-filter"])
            .env("STRONGROOM_BIN", server);
        if std::env::var_os("NEXTEST_TEST_THREADS").is_none() {
            runner.env("NEXTEST_TEST_THREADS", (2 * cores.get()).min(PROCESSES_MAX).to_string());
        }
        if let Some(folder) = &self.pictures {
            runner.env("STRONGROOM_PICTURES", folder);
        }
        if self.other.is_empty() {
            runner.args(["--filterset", &self.filter()]);
        }
        runner.args(self.other);
        Ok(runner)
    }

    /// The selected tiers as a filter of nextest.
    fn filter(&self) -> String {
        let mut parts = Vec::new();
        if self.default_suite {
            // `.config/nextest.toml` defines this set, so that plain nextest runs the same tests.
            parts.push("default()".to_owned());
        }
        let extended = self.extended_suite.then(|| EXTENDED.to_owned());
        let modules = extended.into_iter().chain(self.long.iter().map(|long| long.module()));
        parts.extend(modules.map(|module| format!("test(/(^|::){module}::/)")));
        parts.join(" | ")
    }

    fn title(&self) -> String {
        let suites =
            [self.default_suite.then_some("default"), self.extended_suite.then_some(EXTENDED)];
        let long = self.long.iter().map(|long| long.name);
        let names: Vec<_> = suites.into_iter().flatten().chain(long).collect();
        if names.is_empty() { "tests".to_owned() } else { format!("tests: {}", names.join(", ")) }
    }
}
