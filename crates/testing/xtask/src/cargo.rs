//! Runs cargo with the settings that this workspace needs.

use std::{
    collections::BTreeMap,
    env,
    ffi::OsStr,
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;

use crate::{jobs, root};

/// Builds with the features that tests need, without building the tests: `--examples` makes cargo
/// include development dependencies when it unifies features, and there are no examples.
const BUILD: [&str; 4] = ["build", "--workspace", "--examples", MESSAGES];
pub(crate) const MESSAGES: &str = "--message-format=json-render-diagnostics";

/// Builds the program with planted bugs (crate `base`): with the same features, but a separate
/// compiler wrapper and target folder.
const BUILD_PLANTED: [&str; 9] = [
    "build",
    "--profile=optimized",
    "--workspace",
    "--bin",
    "strongroom",
    "--examples",
    "--target-dir",
    "target/planted",
    MESSAGES,
];
const PLANTED_COMPILER: &str = "jepsen/planted-rustc";

/// Returns a command that runs cargo in the checkout, with the same cargo that started this
/// program.
pub(crate) fn cargo<S: AsRef<OsStr>>(args: impl IntoIterator<Item = S>) -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    in_checkout(&mut command).args(args);
    command
}

/// Sets up a command to run in the checkout. Use it for cargo, and for programs that start cargo.
pub(crate) fn in_checkout(command: &mut Command) -> &mut Command {
    if env::var_os("CARGO_BUILD_JOBS").is_none()
        && let Some(jobs) = jobs::limit()
    {
        command.env("CARGO_BUILD_JOBS", jobs.to_string());
    }
    // Cargo set these for this program. Build scripts that read them would run again whenever a
    // plain cargo command follows a task.
    let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for name in names.filter(|it| it.starts_with("CARGO_PKG_") || it.starts_with("CARGO_MANIFEST_"))
    {
        command.env_remove(name);
    }
    command.current_dir(root())
}

/// Returns the build directory, which contains the intermediate files of all checkouts.
pub(crate) fn build_directory() -> anyhow::Result<PathBuf> {
    let output = cargo(["metadata", "--no-deps", "--format-version=1"]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    let metadata: Value = serde_json::from_slice(&output.stdout)?;
    let folder = metadata["build_directory"].as_str().or(metadata["target_directory"].as_str());
    Ok(folder.context("cargo names no build directory")?.into())
}

/// Builds all tests, and the programs that they start. Returns the paths of those by name.
pub(crate) fn build_tests() -> anyhow::Result<BTreeMap<String, PathBuf>> {
    build(cargo(["test", "--workspace", "--no-run", MESSAGES]))
}

/// Builds these programs and their dependencies in a profile. Returns their paths by name.
pub(crate) fn build_in_profile(
    names: &[&str],
    profile: &str,
) -> anyhow::Result<BTreeMap<String, PathBuf>> {
    let mut command = cargo(BUILD);
    command.args(["--profile", profile]);
    for name in names {
        command.args(["--bin", name]);
    }
    build(command)
}

/// Builds `strongroom` with planted bugs. Returns its path by name.
pub(crate) fn build_planted() -> anyhow::Result<BTreeMap<String, PathBuf>> {
    let mut command = cargo(BUILD_PLANTED);
    command.env("RUSTC_WORKSPACE_WRAPPER", root().join(PLANTED_COMPILER));
    build(command)
}

/// Runs a build that prints [`MESSAGES`]. Returns the paths of its programs by name.
pub(crate) fn build(mut command: Command) -> anyhow::Result<BTreeMap<String, PathBuf>> {
    let mut child = command.stdout(Stdio::piped()).spawn().context("can't start cargo")?;
    let stdout = child.stdout.take().expect("standard output is piped");
    let mut programs = BTreeMap::new();
    for line in BufReader::new(stdout).lines() {
        let line = line.context("can't read cargo's messages")?;
        programs.extend(program(&line));
    }
    let status = child.wait().context("cargo can't be waited for")?;
    if !status.success() {
        bail!("the build failed ({status})");
    }
    Ok(programs)
}

/// Returns the name and path of the program that a cargo message reports, if any. Test executables
/// don't count.
fn program(line: &str) -> Option<(String, PathBuf)> {
    let message: Value = serde_json::from_str(line).ok()?;
    if message.pointer("/profile/test") == Some(&Value::Bool(true)) {
        return None;
    }
    let path = message.get("executable")?.as_str()?;
    let name = message.get("target")?.get("name")?.as_str()?;
    Some((name.to_owned(), PathBuf::from(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_messages_about_programs_name_one() {
        assert_eq!(program("not JSON"), None);
        assert_eq!(program(r#"{"reason":"build-finished","success":true}"#), None);
        assert_eq!(program(r#"{"target":{"name":"a"},"executable":null}"#), None);
        let test = r#"{"target":{"name":"a"},"executable":"/b/a-1","profile":{"test":true}}"#;
        assert_eq!(program(test), None);
        assert_eq!(
            program(r#"{"target":{"name":"a"},"executable":"/b/a"}"#),
            Some(("a".to_owned(), PathBuf::from("/b/a")))
        );
    }
}
