//! Builds the program of the latest release, from which the long test `upgrade` starts.

use std::{fs, os::unix::fs::PermissionsExt as _, path::PathBuf};

use anyhow::Context as _;

use crate::{
    cargo::{build_directory, cargo},
    git, root, steps,
};

/// The commit of the latest release.
pub(crate) const LATEST: &str = "e113dd4c";
/// The environment variable in which scenarios find the path of that release's program.
pub(crate) const VARIABLE: &str = "STRONGROOM_EARLIER_PROGRAM";
/// A compiler wrapper that changes nothing. Only its path matters.
const WRAPPER: &str = "#!/bin/sh\nexec \"$@\"\n";

/// Builds the program of the latest release in a clone. It uses the current compiler and profiles,
/// and so shares the compiled dependencies whose versions are the same.
pub(crate) fn build() -> anyhow::Result<PathBuf> {
    let commit = git(&["rev-parse", "--verify", "--short=12", &format!("{LATEST}^{{commit}}")])?;
    // Outside of this checkout: below it, cargo would merge the flags of both.
    let build_directory = build_directory()?;
    let place = build_directory.join("earlier").join(&commit);
    let clone = place.to_str().context("the build directory is not UTF-8")?;
    // Only a complete build leaves this file.
    let program = place.join("target/debug/strongroom");
    if program.exists() {
        return Ok(program);
    }
    if !place.exists() {
        git(&["clone", "--quiet", "--no-checkout", ".", clone])?;
    }
    git(&["-C", clone, "checkout", "--quiet", "--force", "--detach", &commit])?;
    let (manifest, today) = (place.join("Cargo.toml"), root().join("Cargo.toml"));
    let text = with_profiles(&fs::read_to_string(&manifest)?, &fs::read_to_string(today)?);
    fs::write(manifest, text.context("a manifest has no profile `dev`")?)?;

    // Both checkouts have crates of the same names. Cargo keeps them apart by the path of a wrapper.
    let wrapper = place.join("rustc-wrapper");
    fs::write(&wrapper, WRAPPER)?;
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
    let mut build = cargo(["build", "--workspace", "--examples", "--bin", "strongroom"]);
    build.arg("--target-dir").arg(place.join("target")).current_dir(&place);
    build.env("RUSTC_WORKSPACE_WRAPPER", wrapper).env("CARGO_INCREMENTAL", "0");
    build.env("CARGO_BUILD_BUILD_DIR", &build_directory);
    steps::run(build)?;
    Ok(program)
}

/// Returns `manifest` with the profiles of `other`. In both, the profiles are the last sections.
fn with_profiles(manifest: &str, other: &str) -> Option<String> {
    const START: &str = "\n[profile.dev]\n";
    Some(format!("{}{START}{}", manifest.split_once(START)?.0, other.split_once(START)?.1))
}
