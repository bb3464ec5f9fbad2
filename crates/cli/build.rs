//! Finds the commit that is built. Only the programs know it, so a new commit compiles nothing else.

use std::{env, path::Path, process::Command};

/// Compiled again when another checkout is built in the same build directory (`.cargo/config.toml`).
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");

fn main() {
    // A copy of the source without its history can lie inside another repository.
    let has_history = Path::new("../../.git").exists();
    let found = has_history.then(|| git(&["rev-parse", "--short=7", "HEAD"])).flatten();
    let commit = env::var("STRONGROOM_COMMIT").ok().filter(|it| !it.is_empty()).or(found);
    println!("cargo::rustc-env=COMMIT={}", commit.as_deref().unwrap_or("unknown"));

    println!("cargo::rerun-if-env-changed=STRONGROOM_COMMIT");
    for name in ["HEAD", "refs/heads"] {
        let path = git(&["rev-parse", "--path-format=absolute", "--git-path", name]);
        if let Some(path) = path.filter(|path| has_history && Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
