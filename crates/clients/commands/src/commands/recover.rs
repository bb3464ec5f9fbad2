//! The arguments of `strongroom recover`. The `server` crate runs the command.

use std::path::PathBuf;

use clap::Args;
use strongroom_server_common::configuration::ConfigSources;

use crate::{environment::Environment, files};

#[derive(Args)]
#[command(after_help = "\
Use this only if a majority of the nodes is permanently lost. If enough nodes can be restarted,
restart them instead: that loses nothing.

Without --write, the command only shows what this node has, and what may be lost. Run it on every
remaining node. Use the node whose last log entry has the highest term, or the highest index if
the terms are equal.

Examples:
  strongroom recover --config /etc/strongroom/strongroom.toml
  strongroom recover --config /etc/strongroom/strongroom.toml --write /backup/recovered.srb
  strongroom backup restore /backup/recovered.srb --allow-unsigned")]
pub struct RecoverArgs {
    /// Configuration file of the stopped node [env: STRONGROOM_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Write all of the node's data to this backup file
    #[arg(long, value_name = "BACKUP")]
    pub write: Option<PathBuf>,
    /// Replace an existing file
    #[arg(long, requires = "write")]
    pub force: bool,
}

impl RecoverArgs {
    /// Returns the source of the node's configuration: `--config`, or else `STRONGROOM_CONFIG`.
    #[must_use]
    pub fn config_sources(&self, environment: &Environment) -> ConfigSources {
        let flag = self.config.as_deref().map(files::clean_path);
        let file = flag.or_else(|| environment.path("STRONGROOM_CONFIG"));
        ConfigSources { file, overrides: Vec::new() }
    }
}
