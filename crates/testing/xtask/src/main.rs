//! Project tasks: `cargo xtask <task>`.
//!
//! `check` never writes and is what continuous integration runs; `fix` writes.
//! Each cargo call here names the whole workspace and asks for the features of
//! its tests too (`--all-targets`, `test`, or `--examples`): another selection
//! unifies features differently, and dependencies compile once per selection.

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a task runner: it talks to its terminal and times its steps"
)]

mod arm64;
mod bench;
mod book;
mod boot;
mod cargo;
mod check;
mod demo;
mod deploy;
mod dist;
mod examples;
mod features;
mod fixture;
mod fuzz;
mod graph;
mod guards;
mod jepsen;
mod jobs;
mod macos;
mod prerequisites;
mod program;
mod publish;
mod record;
mod release_check;
mod rocksdb;
mod simulate;
mod steps;
mod test;
mod tools;
mod upgrade;
#[cfg(test)]
mod walls;

use std::{
    env,
    ffi::OsString,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use anyhow::{Context as _, ensure};

const USAGE: &str = "\
Project tasks.

Usage: cargo xtask <task>

Tasks:
  check          checks formatting, lints, documentation, crate graph, shipped features,
                 public items of the client, licences and advisories; changes no files
  fix            formats the code, and applies the fixes that the linter suggests
  test           builds everything, then runs the default suite; takes a few minutes
  test extended  runs the tests that inject faults or need root or outside programs, and a short
                 fault test
  test NAME      runs a long test (--list names them), or the tests with NAME in their names;
                 other arguments go to `cargo nextest run`
  test --all     runs both suites and all long tests
  test --ci      runs long tests for up to an hour, less --spent SECONDS: first those that recent
                 changes affect. `test --affected` only names these
  release-check  runs everything, for hours, and prints one table. Run it again to continue;
                 --status only prints the table, --restart forgets it, STEP... runs only those
  demo [--once]  builds the workspace and shows a cluster at work
  docs           builds the manual as a book in target/book/html, and checks its links
  dist           writes tarballs, a Debian package, an RPM, an image, the Helm chart and a bill of
                 materials to target/dist; --no-pgo and --profile dev build faster
  deploy [NAME]  tests those; with --built first, the ones that are there. Needs root
  publish DIR... pushes and signs what dist wrote (docs/internals/releases.md)
  macos          checks that the client and strongroomctl compile for macOS
  bench table    builds the workspace and measures every feature; takes 20 minutes
  bench quick    measures the main ratios; takes two minutes
  bench keys     measures clusters with a thousand, a hundred thousand and a million keys;
                 takes 15 minutes
  bench peers    measures key operations beside three nodes of OpenBao; takes ten minutes
  bench full     runs all benchmarks; takes hours. See --help. Each takes --release
  jepsen [args]  builds the workspace and tests a cluster under faults (see --help):
                 --short (two minutes), --nemesis, --workload, --time, --nodes, --seed,
                 --all (the whole matrix), --prove (checks that planted bugs are found), --list,
                 --release (with servers of the release profile)
  simulate       builds the workspace and runs a million short simulations of the pure
                 crates: --lives N; --seed N repeats one simulation and prints its steps
  simulate raft  simulates Raft under faults for an hour; FIRST..END chooses the seeds
  fuzz [target]  runs libFuzzer on each parser of untrusted bytes, or only one, for a minute:
                 --seconds N, --seed N, --list
  record         adds new items to the recorded interfaces, `interface/*.txt`, and writes
                 docs/reference
  pictures       takes the pictures in docs/images anew, with a browser
  fixture        writes the data that this release stores, which every later release must
                 open; run it once for each release
  boot           boots Debian with the package in qemu: a cluster unlocks its disks and gives a
                 service its secret, until the key is disabled. Needs root
  graph          prints which of our crates imports which
  help           prints this text
";

fn main() -> ExitCode {
    let mut args = env::args_os().skip(1);
    let task = args.next().unwrap_or_default();
    let rest: Vec<OsString> = args.collect();
    if let Some(runtime) = env::var_os(fuzz::RUNTIME) {
        let error = fuzz::compile(runtime.as_ref(), &task, &rest);
        eprintln!("xtask: can't start the compiler: {error}");
        return ExitCode::FAILURE;
    }
    let result = match task.to_str() {
        Some("test") => test::run(&rest),
        Some("release-check") => release_check::run(&rest),
        Some("demo") => demo::run(&rest),
        Some("deploy") => deploy::run(&rest),
        Some("dist") => dist::run(&rest),
        Some("publish") => publish::run(&rest),
        Some("macos") if rest.is_empty() => macos::run(),
        Some("bench") => bench::run(&rest),
        Some("jepsen") => jepsen::run(&rest),
        Some("simulate") => simulate::run(&rest),
        Some("fuzz") => fuzz::run(&rest),
        Some("fixture") => fixture::run(&rest),
        Some("docs") if rest.is_empty() => book::run(),
        Some("boot") if rest.is_empty() => boot::run(),
        Some("pictures") if rest.is_empty() => test::pictures(),
        Some("record") if rest.is_empty() => record::run(),
        Some("check") if rest.is_empty() => check::run(),
        Some("fix") if rest.is_empty() => check::fix(),
        Some("graph") if rest.is_empty() => graph::print(),
        Some("help" | "--help" | "-h") => {
            print!("{USAGE}");
            Ok(true)
        }
        _ => {
            eprint!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the root of the checkout in which cargo was called.
fn root() -> PathBuf {
    let manifest = env::var_os("CARGO_MANIFEST_DIR");
    Path::new(&manifest.unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into()))
        .ancestors()
        .nth(3)
        .expect("this crate lies three folders below the top")
        .to_owned()
}

/// Runs git in the checkout; returns what it prints.
fn git(args: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("git").args(args).current_dir(root()).output();
    let output = output.context("can't start git")?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "git {} failed: {}", args.join(" "), complaint.trim());
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Forces a recompile when another checkout is built in the same build directory
/// (`.cargo/config.toml`). The variable is not set without that file, as in a vendored copy of the
/// crate.
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");
