//! The flags that every command accepts.

use std::path::PathBuf;

use clap::Args;

use crate::{durations, output::Format};

/// Options of every command that talks to a cluster. A flag beats its
/// environment variable, which beats the profile, which beats the default.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Connection")]
pub struct GlobalArgs {
    /// Addresses of nodes or fronts, separated by commas [env: STRONGROOM_ADDRESS]
    #[arg(long, global = true, value_name = "HOST:PORT", value_delimiter = ',')]
    pub address: Vec<String>,
    /// CA certificate to verify nodes with, PEM [env: STRONGROOM_CA]
    #[arg(long, global = true, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Client or operator certificate, PEM [env: STRONGROOM_CERT]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) cert: Option<PathBuf>,
    /// Private key of that certificate, PEM [env: STRONGROOM_KEY]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
    /// File with the token; or put the token in STRONGROOM_TOKEN [env: STRONGROOM_TOKEN_FILE]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Profile to take the other settings from [env: STRONGROOM_PROFILE]
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) profile: Option<String>,
    /// Timeout of a call, in seconds [default: 10] [env: STRONGROOM_TIMEOUT]
    #[arg(long, global = true, value_name = "SECONDS", value_parser = durations::fractional_seconds)]
    pub(crate) timeout: Option<f64>,
    /// Format of results and errors [default: table] [env: STRONGROOM_OUTPUT]
    #[arg(long, short, global = true, value_name = "FORMAT", help_heading = "Output")]
    pub output: Option<Format>,

    /// Short for --output json
    #[arg(long, global = true, help_heading = "Output")]
    pub(crate) json: bool,
}
