//! Starts the Python package `benches/table`, with its packages and the programs that it measures.

use std::{
    env,
    os::unix::process::CommandExt as _,
    path::{self, Path},
    process::Command,
};

use anyhow::{Context as _, ensure};
use clap::Args;
use strongroom_testkit::server_binary;

use crate::{peers::openbao, stand};

const REQUIREMENTS: &str = include_str!("../../../table/requirements.txt");

#[derive(Args)]
pub(crate) struct Table {
    /// Only these parts, which benches/README.md lists
    parts: Vec<String>,
}

impl Table {
    /// Replaces this process, so it returns only an error.
    pub(crate) fn run(&self, json: Option<&Path>) -> anyhow::Result<()> {
        ensure!(json.is_none(), "the table is printed only as Markdown: leave out --json");
        let programs = stand::install("table", REQUIREMENTS)
            .context("the table's packages come from PyPI, and need python3 with venv")?;
        let mut python = Command::new(programs.join("python"));
        // `-B` keeps compiled files out of the checkout.
        python.args(["-B", "-m", "table"]).current_dir(env!("CARGO_MANIFEST_DIR"));
        python.arg("--strongroom").arg(path::absolute(server_binary()?)?);
        python.arg("--bench").arg(env::current_exe()?);
        python.arg("--bao").arg(openbao::program()?);
        Err(python.args(&self.parts).exec()).context("can't start Python")
    }
}
