//! `macos`: checks on Linux that the client and the small command line compile for macOS. Nothing is
//! linked or run.

use crate::{
    cargo::{build_directory, in_checkout},
    root, steps, tools,
};

const TARGET: &str = "aarch64-apple-darwin";

pub(crate) fn run() -> anyhow::Result<bool> {
    let bin = tools::conda_environment(
        "rust-for-macos",
        &["rust=1.96", &format!("rust-std-{TARGET}=1.96"), "zig=0.15"],
    )?;
    let mut check = std::process::Command::new(bin.join("cargo"));
    in_checkout(&mut check).args(["check", "--locked", "--target", TARGET]);
    // conda-forge's compiler is older than ours. It fails by itself if it lacks a feature.
    check.arg("--ignore-rust-version");
    check.args(["--package=strongroom-client", "--package=strongroom-ctl"]);
    check.arg("--config=profile.dev.package.aws-lc-sys.opt-level=0");
    check
        .env("RUSTC", bin.join("rustc"))
        .env("CARGO_BUILD_BUILD_DIR", build_directory()?.join("macos"));
    check
        .env("ZIG", bin.join("zig"))
        .env("TARGET_CC", root().join("crates/testing/xtask/macos-cc"));
    check.env("TARGET_AR", format!("{} ar", bin.join("zig").display()));
    steps::run(check).map(|()| true)
}
