//! Builds programs that need only glibc 2.28, as RHEL 8 and Debian 10 have it (ADR 0082).

use std::{
    env::consts::ARCH,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::ensure;
use serde_json::json;

use super::Programs;
use crate::{
    cargo::{self, MESSAGES},
    steps::printed,
    tools,
};

/// The minor version of glibc 2.
pub(super) const GLIBC: u32 = 28;
/// How the names of its libraries begin.
const PARTS_OF_GLIBC: [&str; 7] =
    ["ld-linux", "libc.", "libdl.", "libm.", "libpthread.", "librt.", "libutil."];

/// The `bin` of a GCC that compiles against that glibc.
pub(crate) fn toolchain() -> anyhow::Result<PathBuf> {
    let platform = if ARCH == "x86_64" { "64" } else { ARCH };
    let compiler = format!("gxx_impl_linux-{platform}=13");
    let sysroot = format!("sysroot_linux-{platform}=2.{GLIBC}");
    tools::conda_environment("portable-gcc", &[&compiler, &sysroot])
}

/// Builds both programs in the profile `release`.
pub(super) fn build() -> anyhow::Result<Programs> {
    finish(cargo_build(&[])?)
}

/// The command for that, with further flags for the compiler.
pub(super) fn cargo_build(more_flags: &[&str]) -> anyhow::Result<Command> {
    let bin = toolchain()?;
    let tool = |name: &str| bin.join(format!("{ARCH}-conda-linux-gnu-{name}"));

    // This file only makes programs look for libraries in the compiler's folder.
    let specs = printed(Command::new(tool("gcc")).arg("-print-file-name=specs"))?;
    let specs = Path::new(specs.trim());
    if specs.is_absolute() {
        fs::remove_file(specs)?;
    }

    // Crates ask for these two as shared libraries. The linker finds scripts under their names first.
    let scripts = bin.with_file_name("static-runtime");
    fs::create_dir_all(&scripts)?;
    fs::write(scripts.join("libstdc++.so"), "INPUT(-l:libstdc++.a)\n")?;
    fs::write(scripts.join("libgcc_s.so"), "INPUT(-lgcc_eh -lgcc)\n")?;
    let linker = format!("-Clinker={}", tool("gcc").display());
    let libraries = format!("-Lnative={}", scripts.display());
    let flags = json!([&[linker.as_str(), libraries.as_str()], more_flags].concat());

    // With a target, build scripts don't get these flags.
    let target = format!("{ARCH}-unknown-linux-gnu");
    let mut build = cargo::cargo(["build", "--release", "--locked", "--target", &target, MESSAGES]);
    build.args(["--package=strongroom-cli", "--package=strongroom-ctl"]);
    build.arg(format!("--config=target.{target}.rustflags={flags}")).env_remove("RUSTFLAGS");
    build.env("CC", tool("gcc")).env("CXX", tool("g++")).env("AR", tool("ar"));
    Ok(build)
}

/// Runs that command, and checks its programs.
pub(super) fn finish(build: Command) -> anyhow::Result<Programs> {
    let programs = cargo::build(build)?;
    programs.values().try_for_each(|program| check(program))?;
    Ok(programs)
}

/// Fails if a program needs anything but that glibc.
pub(crate) fn check(program: &Path) -> anyhow::Result<()> {
    let mut readelf = Command::new("readelf");
    readelf.args(["--dynamic", "--version-info", "--wide"]).arg(program).env("LC_ALL", "C");
    let listing = printed(&mut readelf)?;
    ensure!(listing.contains("Name: GLIBC_2."), "readelf lists no versions of symbols");
    let needs = other_needs(&listing);
    ensure!(
        needs.is_empty(),
        "{} is not portable: it needs {}",
        program.display(),
        needs.join(", ")
    );
    Ok(())
}

/// The libraries, search paths and versions of symbols that an old system lacks.
fn other_needs(listing: &str) -> Vec<&str> {
    let mut needs = Vec::new();
    for line in listing.lines() {
        if let Some((_, name)) = line.split_once(": [") {
            let is_glibc = PARTS_OF_GLIBC.iter().any(|part| name.starts_with(part));
            needs.extend((!is_glibc).then(|| name.trim_end_matches(']')));
        } else if let Some(version) =
            line.split_whitespace().skip_while(|word| *word != "Name:").nth(1)
        {
            let minor = version
                .strip_prefix("GLIBC_2.")
                .and_then(|rest| rest.split('.').next()?.parse::<u32>().ok());
            needs.extend(minor.is_none_or(|minor| minor > GLIBC).then_some(version));
        }
    }
    needs
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_newer_symbol_another_library_and_a_search_path_are_found() {
        let listing = "
            0x01 (NEEDED)   Shared library: [libc.so.6]
            0x01 (NEEDED)   Shared library: [libstdc++.so.6]
            0x1d (RUNPATH)  Library runpath: [/opt/lib]
            0x10:   Name: GLIBC_2.3.4  Flags: none  Version: 2
            0x20:   Name: GLIBC_2.28  Flags: none  Version: 3
            0x30:   Name: GLIBC_2.29  Flags: none  Version: 4
            0x40:   Name: GLIBC_ABI_DT_RELR  Flags: none  Version: 5";
        assert_eq!(
            super::other_needs(listing),
            ["libstdc++.so.6", "/opt/lib", "GLIBC_2.29", "GLIBC_ABI_DT_RELR"]
        );
    }
}
