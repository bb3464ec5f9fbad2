//! Calls of cargo, as the workspace needs them.

use std::{
    collections::BTreeMap,
    env,
    ffi::OsStr,
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::{Context as _, bail};
use serde_json::Value;

use crate::{rocksdb, root};

/// Builds with the features that tests need, without building the tests: `--examples` makes cargo
/// include development dependencies when it unifies features, and there are no examples.
const BUILD: [&str; 4] = ["build", "--workspace", "--examples", MESSAGES];
const MESSAGES: &str = "--message-format=json-render-diagnostics";

/// Builds the program with planted bugs (crate `base`): with the same features, but a separate
/// compiler wrapper and target folder.
const BUILD_PLANTED: [&str; 8] = [
    "build",
    "--workspace",
    "--bin",
    "strongroom",
    "--examples",
    "--target-dir",
    "target/planted",
    MESSAGES,
];
const PLANTED_COMPILER: &str = "jepsen/planted-rustc";

/// The cargo that started this program, in the checkout.
pub(crate) fn cargo<S: AsRef<OsStr>>(args: impl IntoIterator<Item = S>) -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(args).current_dir(root());
    rocksdb::forget_inherited(&mut command);
    command
}

/// Builds all tests, and the programs that they start; returns the programs by name. `cargo build` before it
/// would compile most crates twice: it gives some build dependencies other settings.
///
/// # Errors
///
/// When the build fails; cargo has said why.
pub(crate) fn build_tests() -> anyhow::Result<BTreeMap<String, PathBuf>> {
    build(cargo(["test", "--workspace", "--no-run", MESSAGES]))
}

/// Builds these programs and their dependencies in a profile; returns them by name.
///
/// # Errors
///
/// As for [`build_tests`].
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

/// Builds `strongroom` with planted bugs; returns it by name.
///
/// # Errors
///
/// As for [`build_tests`].
pub(crate) fn build_planted() -> anyhow::Result<BTreeMap<String, PathBuf>> {
    let mut command = cargo(BUILD_PLANTED);
    command.env("RUSTC_WORKSPACE_WRAPPER", root().join(PLANTED_COMPILER));
    build(command)
}

fn build(mut command: Command) -> anyhow::Result<BTreeMap<String, PathBuf>> {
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

/// The program that one of cargo's messages is about, if any. A test is none.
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
