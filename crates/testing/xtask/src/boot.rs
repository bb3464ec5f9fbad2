//! `boot`: boots a virtual machine that has the Debian package, and whose disks a cluster unlocks.

use std::process::Command;

use anyhow::ensure;

use crate::{
    cargo::build_tests,
    dist, prerequisites, root,
    steps::{self, StepRunner},
};

/// The programs that the boot script needs, each with its Debian package.
const PROGRAMS: [(&str, &str); 3] =
    [("qemu-system-x86_64", "qemu-system-x86"), ("cryptsetup", "cryptsetup-bin"), ("jq", "jq")];

pub(crate) fn run() -> anyhow::Result<bool> {
    ensure!(prerequisites::is_root(), "this task installs a system into a folder: run it as root");
    prerequisites::ensure_programs(&PROGRAMS)?;
    prerequisites::ensure_mmdebstrap()?;
    prerequisites::ensure_for_release()?;
    if !dist::pack("build", build_tests)? {
        return Ok(false);
    }
    let mut steps = StepRunner::new();
    steps.step("boot a host", || {
        let mut script = Command::new(root().join("crates/testing/testkit/tests/boot/run.sh"));
        script.args(["target/dist", "target/boot"].map(|folder| root().join(folder)));
        steps::run(script)
    });
    Ok(steps.finish())
}
