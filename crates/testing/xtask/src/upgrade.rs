//! `upgrade`: upgrades a cluster of an earlier release under load.

use std::{
    ffi::OsString,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};

use crate::{
    cargo::{build_directory, cargo},
    git, rocksdb, root, steps,
    test::{TestSelection, long},
};

const USAGE: &str = "usage: cargo xtask upgrade [COMMIT] (default: the first release)";
/// A compiler wrapper that makes the crates of an earlier release link our RocksDB. If they got it
/// through `ROCKSDB_LIB_DIR`, cargo would afterwards recompile our own crates.
const WRAPPER: &str = r#"#!/bin/sh
[ -z "$LENT_ROCKSDB" ] || exec "$@" -L "native=$LENT_ROCKSDB" -l static:-bundle=rocksdb
exec "$@"
"#;
/// The first commit that counts as released.
const FIRST: &str = "7223759";
/// The latest release.
pub(crate) const LATEST: EarlierProgram =
    EarlierProgram { commit: "9096ee9b", variable: "STRONGROOM_EARLIER_PROGRAM" };
/// The last release without branches of backups.
pub(crate) const RELEASE_0_10: EarlierProgram =
    EarlierProgram { commit: "83f3dfea", variable: "STRONGROOM_PROGRAM_0_10" };
/// The last release without IAM permissions.
pub(crate) const RELEASE_0_9: EarlierProgram =
    EarlierProgram { commit: "507bec91", variable: "STRONGROOM_PROGRAM_0_9" };
/// The last release without strict permissions.
pub(crate) const RELEASE_0_8: EarlierProgram =
    EarlierProgram { commit: "259c8e8", variable: "STRONGROOM_PROGRAM_0_8" };

/// The program of an earlier release, which a long test needs.
pub(crate) struct EarlierProgram {
    pub(crate) commit: &'static str,
    /// The environment variable in which scenarios find the program's path.
    pub(crate) variable: &'static str,
}

/// Runs the long test `upgrade`, from any commit.
pub(crate) fn run(args: &[OsString]) -> anyhow::Result<bool> {
    let commit = match args {
        [] => FIRST,
        [commit] => commit.to_str().filter(|it| !it.starts_with('-')).context(USAGE)?,
        _ => bail!(USAGE),
    };
    let long = long::named("upgrade").into_iter().collect();
    TestSelection { long, earlier: Some(commit), ..TestSelection::default() }.run()
}

/// Builds the program of `commit` in a clone. It uses the current compiler and profiles, and so
/// shares the compiled dependencies whose versions are the same. `library` is this checkout's
/// RocksDB, unless the user has supplied one.
pub(crate) fn build(commit: &str, library: Option<&Path>) -> anyhow::Result<PathBuf> {
    let commit = git(&["rev-parse", "--verify", "--short=12", &format!("{commit}^{{commit}}")])?;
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
    // From 0.11.0 on, a release supplies the library itself, from the shared build directory.
    let supplies_library =
        fs::read_to_string(place.join(".cargo/config.toml"))?.contains("\nROCKSDB_LIB_DIR = ");
    if !supplies_library && let Some(folder) = library.and_then(Path::parent) {
        if rocksdb::locked_version(&place) == rocksdb::locked_version(&root()) {
            build.env("LENT_ROCKSDB", folder);
        } else {
            build.env_remove("ROCKSDB_LIB_DIR");
        }
    }
    steps::run(build)?;
    Ok(program)
}

/// Returns `manifest` with the profiles of `other`. In both, the profiles are the last sections.
fn with_profiles(manifest: &str, other: &str) -> Option<String> {
    const START: &str = "\n[profile.dev]\n";
    Some(format!("{}{START}{}", manifest.split_once(START)?.0, other.split_once(START)?.1))
}
