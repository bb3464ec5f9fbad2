//! `fixture`: writes the stored data of this release, which every later release must open.

use std::ffi::OsString;

use anyhow::bail;

use crate::{git, program::become_one};

const USAGE: &str = "usage: cargo xtask fixture NAME (the version to release)";

/// Builds the workspace and runs `strongroom-fixture` of `crates/testkit`. The source must be
/// committed, because the fixture names the commit.
pub(crate) fn run(args: &[OsString]) -> anyhow::Result<bool> {
    let [name] = args else { bail!(USAGE) };
    anyhow::ensure!(git(&["status", "--porcelain"])?.is_empty(), "commit your changes first");
    let source = git(&["rev-parse", "HEAD"])?;
    let args = [name.clone(), "--source".into(), source.into()];
    become_one("strongroom-fixture", &[], &args)
}
