//! Builds both programs for arm64, and what `qemu-user` needs to run them in the long test `arm64`.
//!
//! They are linked like those of a release, but have the profile `dev`.

mod rust;

use std::{fs, os::unix::fs::symlink, path::PathBuf, process::Command};

use crate::{
    cargo::build_directory,
    dist::portable::{self, PortableGcc},
    prerequisites,
    steps::capture_output,
};

/// The environment variable in which scenarios find the result of [`build`].
pub(crate) const VARIABLE: &str = "STRONGROOM_ARM64";
const LOADER: &str = "lib/ld-linux-aarch64.so.1";
/// The C source of a library that hides the optional instructions for cryptography and CRC from a
/// program. All of qemu's processors have them.
const NO_EXTENSIONS: &str = "#include <sys/auxv.h>
unsigned long __getauxval(unsigned long);
unsigned long getauxval(unsigned long type) {
    return type == AT_HWCAP ? HWCAP_FP | HWCAP_ASIMD : type == AT_HWCAP2 ? 0 : __getauxval(type);
}
";

/// Builds the arm64 programs. Returns a folder for qemu's option `-L`, which contains glibc, the
/// programs, and `no-extensions.so`.
pub(crate) fn build() -> anyhow::Result<PathBuf> {
    prerequisites::ensure_programs(&[("qemu-aarch64", "qemu-user")])?;
    let gcc = PortableGcc::install("aarch64")?;
    let mut build = gcc.cargo_build("dev", &[])?;
    // Other builds don't have to wait for this one.
    let own_directory = build_directory()?.join("arm64");
    build.env("CARGO_BUILD_BUILD_DIR", &own_directory).env("CARGO_INCREMENTAL", "0");
    if !rust::add_target()? {
        // Debian's compiler is older than ours. It fails by itself if it lacks a feature.
        build.env("RUSTC", rust::from_debian()?).arg("--ignore-rust-version");
    }
    let programs = portable::build_and_check(build)?;

    let folder = own_directory.join("system");
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir_all(folder.join("lib"))?;
    programs.iter().try_for_each(|(name, path)| symlink(path, folder.join(name)))?;
    symlink(gcc.sysroot().join("lib64"), folder.join("lib64"))?;

    // The loader expects zeros from the end of its data to the end of that page. qemu clears only the
    // host's smaller page, so nothing may follow the data in the file.
    let mut strip = Command::new(gcc.tool("objcopy"));
    strip.arg("--strip-section-headers").args([gcc.sysroot().join(LOADER), folder.join(LOADER)]);
    capture_output(&mut strip)?;

    fs::write(folder.join("no-extensions.c"), NO_EXTENSIONS)?;
    let mut compile = Command::new(gcc.tool("gcc"));
    compile.args(["-shared", "-fPIC", "-o", "no-extensions.so", "no-extensions.c"]);
    capture_output(compile.current_dir(&folder))?;
    Ok(folder)
}
