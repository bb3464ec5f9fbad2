//! Profile-guided optimisation: an instrumented server collects a profile under load, and the
//! compiler builds the final server with it (ADR 0083).

use std::{fs, path::Path, process::Command};

use anyhow::Context as _;

use super::{BuiltPrograms, portable};
use crate::{cargo, prerequisites, program, steps, tools};

/// The version of the LLVM tools, which must match the LLVM of the compiler in
/// `rust-toolchain.toml`.
const LLVM_TOOLS: &str = "llvm-tools=23.1";
const DRIVER: &str = "strongroom-bench";
const TRAINING: [&str; 4] = ["operations", "data-key", "p256", "new-connection"];
/// Turns off value profiling. Counters in a mapped file can't record values, such as the targets of
/// calls.
const NO_VALUES: &str = "-Cllvm-args=-disable-vp";

/// Builds `strongroom` and `strongroomctl` with profile-guided optimisation.
pub(super) fn build() -> anyhow::Result<BuiltPrograms> {
    let folder = cargo::build_directory()?.join("pgo");
    let counts = folder.join("counts");
    let profile = folder.join("server.profdata");
    // This comes first, because the build below takes long.
    let llvm = tools::conda_environment("llvm", &[LLVM_TOOLS])
        .with_context(|| format!("can't install {LLVM_TOOLS}; --no-pgo builds without it"))?;

    // A node exits without running handlers, so `%c` keeps its counters in a mapped file.
    let generate = format!("-Cprofile-generate={}%c", counts.display());
    let mut counting =
        portable::cargo_build(&[NO_VALUES, "-Cllvm-args=-runtime-counter-relocation", &generate])?;
    counting.args(["--bin", program::SERVER]);
    let server = program::find(&cargo::build(counting)?, program::SERVER)?;

    let digest = steps::capture_output(Command::new("sha256sum").arg(&server))?;
    let trained_with = folder.join("trained-with.txt");
    if !fs::read_to_string(&trained_with).is_ok_and(|earlier| earlier == digest) {
        // This also removes crates that were built with the old profile, which cargo would keep.
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        train(&server, &llvm, &counts, &profile)?;
        fs::write(trained_with, digest)?;
    }

    let mut optimised =
        portable::cargo_build(&[NO_VALUES, &format!("-Cprofile-use={}", profile.display())])?;
    optimised.env("CARGO_BUILD_BUILD_DIR", folder.join("build"));
    portable::build_and_check(optimised)
}

fn train(server: &Path, llvm: &Path, counts: &Path, profile: &Path) -> anyhow::Result<()> {
    prerequisites::ensure()?;
    let driver = program::find(&cargo::build_in_profile(&[DRIVER], "optimized")?, DRIVER)?;
    let mut load = Command::new(driver);
    load.args(TRAINING).env("STRONGROOM_BIN", server);
    steps::run(load)?;

    let mut merge = Command::new(llvm.join("llvm-profdata"));
    merge.args(["merge", "--output"]).args([profile, counts]);
    steps::run(merge)
}
