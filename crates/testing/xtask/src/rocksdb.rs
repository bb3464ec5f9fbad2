//! conda-forge's build of RocksDB, which saves the profile `dev` from compiling it (ADR 0029).
//!
//! This module only puts the library into the build directory, or removes it.
//! `crates/server/storage/build.rs` uses it if it is there, and otherwise compiles RocksDB.

use std::{
    env::consts::ARCH,
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Context as _;

use crate::{cargo::build_directory, prerequisites, root, steps::capture_output, tools};

const LIBRARY: &str = "librocksdb.a";
/// While this file exists, conda-forge's build is not installed.
const OWN_ONLY: &str = "own-build-only";
/// The symbol prefixes of the compression libraries that our own build lacks. Snappy's are mangled
/// C++ names.
const OTHER_COMPRESSIONS: [&str; 8] =
    ["ZSTD_", "ZDICT_", "deflate", "inflate", "_ZN6snappy", "_ZTIN6snappy", "_ZTVN6snappy", "BZ2_"];
/// A C program that links only if the library matches this machine's compiler and C library.
const PROBE: &str = "void rocksdb_open(void);\nint main(void) { rocksdb_open(); }\n";

/// Installs conda-forge's RocksDB if `micromamba` is available. If that fails, prints a message and
/// lets the build compile RocksDB.
pub(crate) fn install_prebuilt() -> anyhow::Result<()> {
    let cache = build_directory()?.join("rocksdb");
    let Some(version) = locked_version(&root()) else { return Ok(()) };
    let folder = cache.join("conda-forge").join(&version);
    if cache.join(OWN_ONLY).exists()
        || folder.join(LIBRARY).exists()
        || !cfg!(all(target_os = "linux", target_env = "gnu"))
        || !prerequisites::works("micromamba".as_ref())
    {
        return Ok(());
    }
    if let Err(error) = install(&version, &folder) {
        println!("    can't use conda-forge's RocksDB, so it is compiled: {error:#}");
        println!("    to try again, remove {}", cache.join(OWN_ONLY).display());
        require_own_build()?;
    }
    Ok(())
}

/// Makes all later builds on this machine use our own RocksDB. It is compiled only once, so going back
/// would save nothing.
pub(crate) fn require_own_build() -> anyhow::Result<()> {
    let cache = build_directory()?.join("rocksdb");
    fs::create_dir_all(&cache)?;
    fs::write(cache.join(OWN_ONLY), "")?;
    let prebuilt = cache.join("conda-forge");
    if prebuilt.exists() {
        fs::remove_dir_all(&prebuilt).with_context(|| prebuilt.display().to_string())?;
    }
    Ok(())
}

/// Returns the RocksDB version in a checkout's `Cargo.lock`, which is the suffix of its crate's
/// version.
fn locked_version(checkout: &Path) -> Option<String> {
    let lock = fs::read_to_string(checkout.join("Cargo.lock")).ok()?;
    let (_, rest) = lock.split_once("name = \"librocksdb-sys\"\nversion = \"")?;
    let (_, version) = rest.split('"').next()?.split_once('+')?;
    Some(version.to_owned())
}

/// Builds one static library that does not depend on conda, because tests copy the program and run
/// it as other users.
fn install(version: &str, folder: &Path) -> anyhow::Result<()> {
    let platform = if ARCH == "x86_64" { "64" } else { ARCH };
    // The library was built with a newer libstdc++ than many systems have.
    let runtime = format!("libstdcxx-devel_linux-{platform}");
    let rocksdb = format!("rocksdb=={version}=*_default");
    let libraries =
        tools::conda_environment("rocksdb", &[&rocksdb, &runtime])?.with_file_name("lib");

    let work = folder.join("work");
    fs::create_dir_all(&work)?;
    let run = |program: &str, args: &[&str]| {
        capture_output(Command::new(program).args(args).current_dir(&work))
    };
    fs::copy(libraries.join(LIBRARY), work.join("conda.a"))?;
    fs::copy(cpp_runtime(&libraries)?, work.join("runtime.a"))?;
    fs::copy(libraries.join("liblz4.so.1"), work.join("lz4.so"))?;

    fs::write(work.join("stubs.c"), stubs(&run("nm", &["--undefined-only", "conda.a"])?))?;
    run("cc", &["-fPIC", "-c", "stubs.c"])?;
    let merge = "CREATE merged.a\nADDLIB conda.a\nADDLIB runtime.a\nADDMOD stubs.o\nSAVE\nEND\n";
    fs::write(work.join("merge.mri"), merge)?;
    run("sh", &["-c", "ar -M < merge.mri"])?;

    fs::write(work.join("probe.c"), PROBE)?;
    run("cc", &["probe.c", "merged.a", "lz4.so", "-pthread", "-ldl", "-lm", "-Wl,--gc-sections"])?;
    fs::rename(work.join("merged.a"), folder.join(LIBRARY))?;
    Ok(fs::remove_dir_all(work)?)
}

/// `gcc/TARGET/VERSION/libstdc++.a` below `libraries`.
fn cpp_runtime(libraries: &Path) -> anyhow::Result<PathBuf> {
    let versions = fs::read_dir(libraries.join(format!("gcc/{ARCH}-conda-linux-gnu")))?;
    let mut files = versions.flatten().map(|version| version.path().join("libstdc++.a"));
    files.find(|file| file.is_file()).context("the package has no libstdc++.a")
}

/// Generates C stubs that abort the process, in place of the other compression libraries. This
/// library therefore can't write a file that our own build can't read. `undefined` is the output of
/// `nm`.
fn stubs(undefined: &str) -> String {
    let is_compression =
        |name: &&str| OTHER_COMPRESSIONS.iter().any(|start| name.starts_with(start));
    let names = undefined.lines().filter_map(|line| line.trim().strip_prefix("U "));
    let mut source = "#include <stdlib.h>\n".to_owned();
    for name in std::collections::BTreeSet::from_iter(names.filter(is_compression)) {
        writeln!(source, "void {name}(void) {{ abort(); }}").expect("a string takes any text");
    }
    source
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lock_file_has_the_version_of_rocksdb() {
        assert_eq!(locked_version(&root()).unwrap().split('.').count(), 3);
    }

    #[test]
    fn only_other_compressions_get_a_stub_and_each_gets_one() {
        let source = stubs("a.o:\n    U inflate\n    U LZ4_loadDict\nb.o:\n    U inflate\n");
        assert_eq!(source, "#include <stdlib.h>\nvoid inflate(void) { abort(); }\n");
    }
}
