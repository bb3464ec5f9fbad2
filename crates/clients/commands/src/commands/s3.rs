//! The arguments of `strongroom s3`, the encrypting S3 gateway. The `server` crate runs the
//! command.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use strongroom_server_common::configuration::ConfigSources;

use crate::{environment::Environment, files};

#[derive(Args)]
#[command(after_help = "\
Without a subcommand, this runs the gateway. --set overrides the environment
(STRONGROOM_S3__SECTION__KEY), which overrides the file.

Signals: on TERM or INT, the gateway finishes requests in progress and exits. HUP reloads its
certificate.

Examples:
  strongroom s3 --config /etc/strongroom-s3/strongroom-s3.toml
  strongroom s3 --config s3.toml --check-config
  strongroom s3 --config s3.toml rewrap invoices")]
pub struct S3Args {
    /// Configuration file of the gateway, TOML [env: STRONGROOM_S3_CONFIG]
    #[arg(long, value_name = "FILE", global = true)]
    config: Option<PathBuf>,
    /// Any configuration key, as section.key=value. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = crate::context::parse_key_value_pair, global = true)]
    set: Vec<(String, String)>,
    /// Check the configuration and the files that it names, then exit
    #[arg(long)]
    pub check_config: bool,
    #[command(subcommand)]
    pub command: Option<S3Command>,
}

impl S3Args {
    /// Returns the sources of the gateway's configuration: the file, and the overrides from
    /// `--set`.
    #[must_use]
    pub fn config_sources(&self, environment: &Environment) -> ConfigSources {
        let flag = self.config.as_deref().map(files::clean_path);
        let file = flag.or_else(|| environment.path("STRONGROOM_S3_CONFIG"));
        ConfigSources { file, overrides: self.set.clone() }
    }
}

#[derive(Subcommand)]
pub enum S3Command {
    /// Create a new, empty store; a gateway does not start without one
    #[command(after_help = "\
Run this once, as the system user of the gateway. It does not change a store that exists. Don't
run it at each start: a gateway whose disk is missing would then serve an empty store.")]
    Init,
    /// Rewrap data keys and records under the current key versions
    #[command(after_help = "\
This command uses your own credentials, and does not read the content of objects.")]
    Rewrap {
        /// Name of the bucket [default: all buckets]
        #[arg(value_parser = parse_bucket)]
        bucket: Option<String>,
        /// Move objects with SSE-KMS and DSSE-KMS to this key [default: each keeps its key]
        #[arg(long, value_name = "KEY", requires = "bucket")]
        key_id: Option<String>,
    },
    /// Delete data that interrupted writes left in the store more than a day ago
    Sweep {
        /// Only count what would be deleted
        #[arg(long)]
        dry_run: bool,
        /// Also delete content that may belong to objects whose records are damaged
        #[arg(long)]
        give_up_damaged: bool,
    },
    /// Find objects that are missing from the store or a copy of it; changes nothing
    Check,
    /// Remove a bucket policy that locks everybody out
    RemovePolicy {
        /// Name of the bucket
        #[arg(value_parser = parse_bucket)]
        bucket: String,
    },
}

/// Parses a bucket's name, also in the form `s3://NAME/` that the AWS CLI uses.
fn parse_bucket(text: &str) -> Result<String, &'static str> {
    let name = text.trim().trim_start_matches("s3://").trim_end_matches('/');
    if name.contains('/') {
        Err("name a whole bucket, without a prefix")
    } else {
        Ok(name.to_owned())
    }
}
