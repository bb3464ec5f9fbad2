//! Sets flags of the linker, and finds the commit that is built. Only the programs know the commit,
//! so a new one compiles nothing else.

use std::{env, path::Path, process::Command};

/// Compiled again when another checkout is built in the same build directory (`.cargo/config.toml`).
const _: Option<&str> = option_env!("STRONGROOM_CHECKOUT");

fn main() {
    drop_unused_code_when_profiling();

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

/// Unused functions of our RocksDB refer to parts that are not compiled (ADR 0029), so the linker must
/// drop them. rustc does not ask for that in a program that writes a profile, as the first one of
/// `dist` does. Without `start-stop-gc`, the records of the profile would keep some of them.
fn drop_unused_code_when_profiling() {
    let has = |name, text| env::var(name).is_ok_and(|value| value.contains(text));
    if has("CARGO_CFG_TARGET_OS", "linux") && has("CARGO_ENCODED_RUSTFLAGS", "profile-generate") {
        println!("cargo::rustc-link-arg-bins=-Wl,--gc-sections,-z,start-stop-gc");
    }
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
