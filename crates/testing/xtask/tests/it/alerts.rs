//! Prometheus's own `promtool` checks when the example alerts fire, and with which texts.
//!
//! If `promtool` is not installed, the test extracts it once from Debian's package into the
//! build directory, because installing the package would start a server. If that fails, the
//! test fails too, unless `STRONGROOM_ALONE=1` is set.

mod selectors;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use strongroom_testkit::skip_if_alone;

const RULES: &str = "strongroom-alerts.yml";
const TESTS: &str = "strongroom-alerts.test.yml";

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../deploy/prometheus")
}

/// Runs a program to its end. The error has its output.
fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if output.status.success() { Ok(()) } else { Err(format!("{command:?}:\n{out}\n{err}")) }
}

/// Path of `promtool`: the installed one, or a copy that this test extracts.
fn promtool() -> Result<PathBuf, String> {
    let works = |path: &Path| run(Command::new(path).arg("--version")).is_ok();
    let installed = PathBuf::from("promtool");
    if works(&installed) {
        return Ok(installed);
    }
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("promtool");
    let own = folder.join("usr/bin/promtool");
    // Another test may be extracting it.
    let lock = fs::File::create(folder.with_extension("lock")).unwrap();
    lock.lock().unwrap();
    if works(&own) {
        return Ok(own);
    }
    let fetched = folder.join("package");
    let _ = fs::remove_dir_all(&fetched);
    fs::create_dir_all(&fetched).unwrap();
    run(Command::new("apt-get").args(["download", "prometheus"]).current_dir(&fetched))?;
    let mut packages = fs::read_dir(&fetched).unwrap().map(|entry| entry.unwrap().path());
    let package = packages.next().ok_or("apt-get fetched no package")?;
    run(Command::new("dpkg-deb").arg("--extract").arg(package).arg(&folder))?;
    fs::remove_dir_all(&fetched).unwrap();
    if works(&own) { Ok(own) } else { Err(format!("{} does not run", own.display())) }
}

/// The rest of each line that begins with `before`.
fn names(text: &str, before: &str) -> BTreeSet<String> {
    let lines = text.lines().filter_map(|line| line.trim_start().strip_prefix(before));
    lines.map(|name| name.trim().to_owned()).collect()
}

#[test]
fn every_alert_has_a_test_of_its_own_with_its_words() {
    let read = |name| fs::read_to_string(folder().join(name)).unwrap();
    let alerts = names(&read(RULES), "- alert: ");
    assert!(alerts.len() > 20, "{alerts:?}");
    let tests = read(TESTS);
    for alert in alerts {
        let begin = format!("  - name: {alert}\n");
        let (_, test) = tests.split_once(&begin).unwrap_or_else(|| panic!("{alert} has no test"));
        let test = test.split("\n  - name: ").next().unwrap();
        for wanted in [&format!("alertname: {alert}\n"), "summary: ", "description: "] {
            assert!(test.contains(wanted), "the test of {alert} lacks {wanted}");
        }
    }
}

#[test]
fn every_alert_links_to_a_section_of_the_runbook() {
    let rules = fs::read_to_string(folder().join(RULES)).unwrap();
    let runbook = fs::read_to_string(folder().join("../../docs/operations/runbook.md")).unwrap();
    assert_eq!(names(&rules, "- alert: "), names(&runbook, "## "));
    for rule in rules.split("- alert: ").skip(1) {
        let alert = rule.lines().next().unwrap();
        assert!(
            rule.contains(&format!(
                "runbook_url: \"docs/operations/runbook.md#{}\"",
                alert.to_lowercase()
            )),
            "{alert}"
        );
    }
}

mod long_alerts {
    mod chart;

    use super::*;

    #[test]
    fn alerts_fire_when_they_should_and_their_words_are_right() {
        if skip_if_alone() {
            return;
        }
        let promtool = promtool().unwrap_or_else(|error| {
            panic!("`promtool` is not available: install it, or set STRONGROOM_ALONE=1\n{error}")
        });
        for args in [["check", "rules", RULES], ["test", "rules", TESTS]] {
            run(Command::new(&promtool).args(args).current_dir(folder()))
                .unwrap_or_else(|error| panic!("{error}"));
        }
    }
}
