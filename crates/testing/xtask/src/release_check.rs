//! `release-check`: runs every check that the project has. It takes hours, so it can be stopped and continued.
//!
//! Each step is another task of this program. Its result counts only for the source that it ran on.

use std::{
    ffi::OsString,
    fs::{self, File},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};

use crate::{cargo::cargo, deploy, git, root, steps, test::long};

const USAGE: &str = "usage: cargo xtask release-check [--status | --restart | [--only] STEP...]";
/// The fault matrix writes this file, so it does not count as source.
const MATRIX_RESULTS: &str = "jepsen/RESULTS.md";

/// One step of the release check: a task with its arguments, and the files for its log and result.
struct ReleaseCheckStep {
    task: String,
    log: PathBuf,
    /// The file that contains `passed` or `failed`, and the seconds that the step took. It is
    /// missing until the step has finished.
    result: PathBuf,
}

struct StepResult {
    passed: bool,
    took: Duration,
}

/// Runs the release check. It succeeds only if all steps have passed, in this call or an earlier
/// one. With `--only`, the named steps are enough.
pub(crate) fn run(args: &[OsString]) -> anyhow::Result<bool> {
    let only_named = args.len() > 1 && args[0] == "--only";
    let words: Vec<_> = args[usize::from(only_named)..]
        .iter()
        .map(|arg| arg.to_str().unwrap_or_default())
        .collect();
    let source = source_id()?;
    let folder = root().join("target/release-check").join(&source);
    let all: Vec<_> = tasks().iter().map(|task| ReleaseCheckStep::new(&folder, task)).collect();
    let chosen: Vec<_> = match words[..] {
        ["--status"] => Vec::new(),
        [] | ["--restart"] => all.iter().collect(),
        _ => {
            if let Some(word) =
                words.iter().find(|word| !all.iter().any(|step| step.is_named(word)))
            {
                bail!("no step is called `{word}`; --status lists them\n{USAGE}");
            }
            all.iter().filter(|step| words.iter().any(|word| step.is_named(word))).collect()
        }
    };
    if words == ["--restart"] && folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| folder.display().to_string())?;
    }
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;

    if !chosen.is_empty() {
        crate::prerequisites::ensure_for_release()?;
    }
    for step in chosen.iter().filter(|step| !step.has_passed()) {
        println!("==> cargo xtask {} (log: {})", step.task, step.log.display());
        let mut command = cargo(["xtask"]);
        // As in continuous integration, a skipped test fails.
        command.args(step.task.split(' ')).env("CI", "true");
        let result = step.run(command)?;
        ensure!(source_id()? == source, "the source changed during `{}`: start again", step.task);
        step.save(&result)?;
        println!("{}", step.row());
    }

    println!("==> release check of {}", git(&["rev-parse", "--short", "HEAD"])?);
    all.iter().for_each(|step| println!("{}", step.row()));
    let passed = all.iter().filter(|step| step.has_passed()).count();
    println!("    {passed} of {} steps passed. Logs: {}", all.len(), folder.display());
    Ok(if only_named { chosen.iter().all(|step| step.has_passed()) } else { passed == all.len() })
}

/// Returns the tasks to run, quickest first. `dist` follows the deployments, which write packages
/// of the profile `dev`.
fn tasks() -> Vec<String> {
    let mut tasks =
        ["docs", "check", "demo --once", "test", "test extended"].map(str::to_owned).to_vec();
    tasks.extend(long::ALL.iter().map(|long| format!("test {}", long.name)));
    tasks.extend(deploy::names().map(|name| format!("deploy {name}")));
    let rest = [
        "macos",
        "boot",
        "simulate",
        "simulate raft",
        "fuzz",
        "jepsen --prove",
        "jepsen --all",
        "dist",
        "jepsen --short --release",
    ];
    tasks.extend(rest.map(str::to_owned));
    tasks
}

/// Returns an id for the content of the checkout, which must be committed.
fn source_id() -> anyhow::Result<String> {
    let changes = git(&["status", "--porcelain", "--", ".", &format!(":!{MATRIX_RESULTS}")])?;
    ensure!(
        changes.is_empty(),
        "results belong to committed source; commit these first:\n{changes}"
    );
    let files = git(&["ls-tree", "-r", "HEAD"])?;
    let mut hasher = DefaultHasher::new();
    for file in files.lines().filter(|file| !file.ends_with(MATRIX_RESULTS)) {
        file.hash(&mut hasher);
    }
    Ok(format!("{:016x}", hasher.finish()))
}

impl ReleaseCheckStep {
    fn new(folder: &Path, task: &str) -> Self {
        let stem = task.replace("--", "").replace(' ', "-");
        Self {
            task: task.to_owned(),
            log: folder.join(format!("{stem}.log")),
            result: folder.join(format!("{stem}.result")),
        }
    }

    /// Returns whether `name` selects this step. `deploy` selects all deployments, and `chart` or
    /// `deploy chart` selects one.
    fn is_named(&self, name: &str) -> bool {
        self.task == name || self.task.split(' ').any(|word| word == name)
    }

    fn run(&self, mut command: Command) -> anyhow::Result<StepResult> {
        let log = File::create(&self.log).with_context(|| self.log.display().to_string())?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let began = Instant::now();
        let status = command.status().with_context(|| format!("can't start `{}`", self.task))?;
        Ok(StepResult { passed: status.success(), took: began.elapsed() })
    }

    fn save(&self, result: &StepResult) -> anyhow::Result<()> {
        let outcome = if result.passed { "passed" } else { "failed" };
        let text = format!("{outcome} {}", result.took.as_secs());
        fs::write(&self.result, text).with_context(|| self.result.display().to_string())
    }

    fn saved(&self) -> Option<StepResult> {
        let text = fs::read_to_string(&self.result).ok()?;
        let (outcome, seconds) = text.split_once(' ')?;
        Some(StepResult {
            passed: outcome == "passed",
            took: Duration::from_secs(seconds.parse().ok()?),
        })
    }

    fn has_passed(&self) -> bool {
        self.saved().is_some_and(|result| result.passed)
    }

    /// Its row of the table, and below it whatever the task says that it skipped.
    fn row(&self) -> String {
        let (outcome, took) = match self.saved() {
            Some(result) if result.passed => ("ok", steps::seconds(result.took)),
            Some(result) => ("FAILED", steps::seconds(result.took)),
            None => ("not run", String::new()),
        };
        let mut lines = vec![format!("    {outcome:<7} {took:>12}  {}", self.task)];
        let log = fs::read(&self.log).unwrap_or_default();
        for line in String::from_utf8_lossy(&log).lines().map(str::trim) {
            // The forms of `Steps` and of the fault tests.
            if line.starts_with("SKIPPED ") || line.contains(": skipped, ") {
                lines.push(format!("{:28}{line}", ""));
            }
        }
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn only_a_step_that_ended_well_is_done_and_its_skips_are_shown() {
        let folder = tempfile::tempdir().unwrap();
        let step = || ReleaseCheckStep::new(folder.path(), "check");
        let run = |script| {
            let mut shell = Command::new("sh");
            shell.args(["-c", script]);
            step().run(shell).unwrap()
        };
        // Stopped before its result was saved.
        run("true");
        assert!(!step().has_passed() && step().row().contains("not run"));
        step().save(&run("exit 1")).unwrap();
        assert!(!step().has_passed() && step().row().contains("FAILED"));
        step().save(&run("echo '    SKIPPED advisories: offline'")).unwrap();
        assert!(step().has_passed() && step().row().ends_with("SKIPPED advisories: offline"));
    }

    #[test]
    fn no_two_steps_share_a_result() {
        let results: BTreeSet<_> =
            tasks().iter().map(|task| ReleaseCheckStep::new(Path::new(""), task).result).collect();
        assert_eq!(results.len(), tasks().len());
    }

    #[test]
    fn the_nightly_workflow_names_every_step() {
        let workflow = fs::read_to_string(root().join(".github/workflows/nightly.yml")).unwrap();
        let lists = workflow.lines().filter_map(|line| line.strip_prefix("          - "));
        let names: Vec<_> = lists.flat_map(|list| list.split(' ')).collect();
        for task in tasks() {
            assert!(
                names.iter().any(|name| ReleaseCheckStep::new(Path::new(""), &task).is_named(name)),
                "{task}"
            );
        }
    }
}
