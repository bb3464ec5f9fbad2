//! The arguments of `strongroom dev`. The crate `server` runs the command.

#![expect(missing_docs, reason = "the comment of a type of arguments would become its help")]

use std::{net::SocketAddr, path::PathBuf};

use clap::Args;
use strongroom_base::{AccountId, Region};

/// The profile that the exports of a development server select. The variable outlives a change to another
/// profile file, so it selects nothing in a file that lacks this profile.
pub const EXPORTED_PROFILE: &str = "strongroom-dev";

#[derive(Args)]
#[command(after_help = "\
The share is stored beside the data: anyone who can read the directory can read every key. Use this
only for trials and tests.

Examples:
  strongroom dev
  strongroom dev --s3                          with an S3 gateway that encrypts
  strongroom dev --apply keys.toml             with the keys that your tests expect
  strongroom dev --dir ~/.strongroom-dev       keeps the keys for the next start")]
pub struct DevArgs {
    /// Keep everything in this directory [default: a temporary one, removed at the end]
    #[arg(long, value_name = "DIR", env = "STRONGROOM_DEV_DIR")]
    pub dir: Option<PathBuf>,
    /// Address for callers; port 0 picks a free port
    #[arg(
        long,
        value_name = "IP:PORT",
        default_value = "127.0.0.1:7400",
        env = "STRONGROOM_DEV_LISTEN"
    )]
    pub listen: SocketAddr,
    /// Address for metrics and health; port 0 picks a free port
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7402")]
    pub monitor: SocketAddr,
    /// A further host name or IP address for the certificate, such as that of a container. May be repeated
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    pub host: Vec<String>,
    /// Apply this file, as `strongroom apply` does. Here its keys may have a fixed `id` and `material`
    #[arg(long, value_name = "FILE")]
    pub apply: Option<PathBuf>,
    /// Create users and roles of that file again that were deleted
    #[arg(long, requires = "apply")]
    pub reuse_name: bool,
    /// Region in ARNs and signatures [default: that of --dir, or local]
    #[arg(long, value_name = "NAME", value_parser = |text: &str| Region::new(text))]
    pub region: Option<Region>,
    /// Account in ARNs, twelve digits [default: that of --dir, or 000000000000]
    #[arg(long, value_name = "ID")]
    pub account: Option<AccountId>,
    /// A fixed id for the access key, such as AKIAIOSFODNN7EXAMPLE [default: a random one]
    #[arg(long, value_name = "ID", requires = "secret_access_key")]
    pub access_key_id: Option<String>,
    /// Its secret: 40 letters, digits, + or /
    #[arg(long, value_name = "SECRET", requires = "access_key_id")]
    pub secret_access_key: Option<String>,
    /// Also run an S3 gateway, which keeps its objects in the directory
    #[arg(long)]
    pub s3: bool,
    /// Address of the S3 gateway; port 0 picks a free port
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7480", requires = "s3")]
    pub s3_listen: SocketAddr,
    /// Also listen for KMIP clients at this address, such as 127.0.0.1:5696
    #[arg(long, value_name = "IP:PORT")]
    pub kmip: Option<SocketAddr>,
    /// Log filter of the node
    #[arg(long, value_name = "FILTER", default_value = "warn")]
    pub log_level: String,
}
