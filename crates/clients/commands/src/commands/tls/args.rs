//! The subcommands of `strongroom tls`, and their arguments.

use std::path::PathBuf;

use anyhow::bail;
use clap::{Args, Subcommand};
use strongroom_base::AccountId;
use strongroom_client::{ClusterId, limits};

use super::{config, settings};
use crate::durations::CertificateLifetimeArgs;

#[derive(Subcommand)]
pub(crate) enum TlsCommand {
    /// Create a CA, a cluster id, and certificates for the cluster's nodes
    Init(InitArgs),
    /// Issue a certificate for a node
    Node(NodeArgs),
    /// Issue a certificate for a front
    Front(FrontArgs),
    /// Issue a certificate for an application
    Client(CallerCertificateArgs),
    /// Issue an operator certificate, which commands such as `init` need
    Operator(CallerCertificateArgs),
}

#[derive(Args)]
#[command(after_help = "\
The CA's private key is stored in DIR without protection: anyone who can read it can impersonate
any node or operator. In production, keep it offline (docs/deployment/install.md). A CA of your own must issue
certificates with these identities as URI names:
  strongroom://cluster/CLUSTER-ID/node/NODE-ID
  strongroom://cluster/CLUSTER-ID/operator/NAME
  strongroom://cluster/CLUSTER-ID/client/NAME
  strongroom://cluster/CLUSTER-ID/front/NAME

Examples:
  strongroom tls init --dir pki --nodes 3 --write-config
  strongroom tls init --dir pki --addresses kms-1.example.com,kms-2.example.com,kms-3.example.com")]
pub(crate) struct InitArgs {
    /// Directory to write to; it is created if it is missing
    #[arg(long, value_name = "DIR")]
    pub(super) dir: PathBuf,
    /// Number of nodes, 1 to 9 [default: the number of addresses, or else 3]
    #[arg(long, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=limits::MEMBERS_MAX as u64))]
    pub(super) nodes: Option<u64>,
    /// Id of an existing cluster, such as one that is to be restored from a backup [default: a new one]
    #[arg(long, value_name = "ID")]
    pub(super) cluster_id: Option<ClusterId>,
    /// Copy the CA from this directory instead of creating one, so that clients of a restored cluster need no change
    #[arg(long, value_name = "DIR")]
    pub(super) ca_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(super) place: ArnPartsArgs,
    /// Names of the nodes, in order [default: node-1, node-2 …]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(super) names: Vec<String>,
    /// Hosts of the nodes, in order [default: this machine, for all of them]
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    pub(super) addresses: Vec<String>,
    /// Also write node-N.toml for each node, and client.toml with profiles. With --addresses, also
    /// write node-N.tar, which has a node's files for the packaged service
    #[arg(long)]
    pub(super) write_config: bool,
    /// Additional setting for every node, such as backup.directory=/mnt/backups. May be repeated
    #[arg(long, value_name = "KEY=VALUE", requires = "write_config", value_parser = settings::ConfigSetting::parse)]
    pub(super) set: Vec<settings::ConfigSetting>,
    /// The first node's port for clients. The next two ports are for the other nodes and for
    /// monitoring. If the nodes share a machine, each node's ports are ten higher than the previous
    /// node's
    #[arg(long, value_name = "PORT", default_value_t = config::DEFAULT_CLIENT_PORT,
        value_parser = clap::value_parser!(u16).range(1..=i64::from(config::PORT_MAX)))]
    pub(super) port: u16,
    #[command(flatten)]
    pub(super) lifetime: CertificateLifetimeArgs,
}

/// Where the keys are, as their ARNs say. `backup verify` shows it for a backup.
#[derive(Args, Default)]
pub(super) struct ArnPartsArgs {
    /// Account id to write to the configuration, for ARNs: twelve digits [default: 000000000000]
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<AccountId>,
    /// Region to write to the configuration, such as eu-central-1 [default: local]
    #[arg(long, value_name = "NAME", value_parser = parse_arn_part)]
    region: Option<String>,
    /// Partition to write to the configuration [default: aws]
    #[arg(long, value_name = "NAME", value_parser = parse_arn_part)]
    partition: Option<String>,
}

/// Parses the `--region` or `--partition` that will appear in the ARNs of the cluster's keys.
fn parse_arn_part(text: &str) -> Result<String, &'static str> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_valid = (1..=32).contains(&text.len()) && text.chars().all(is_allowed);
    if is_valid { Ok(text.to_owned()) } else { Err("give 1 to 32 characters: a-z, 0-9 and -") }
}

impl ArnPartsArgs {
    /// Returns the given account, region and partition as settings for the `cluster` table. Fails
    /// if any is given although no configuration is written (`writes_config`), and names the `flag`
    /// that requests one.
    pub(super) fn settings(
        &self,
        writes_config: bool,
        flag: &str,
    ) -> anyhow::Result<Vec<(&'static str, String)>> {
        let all = [
            ("account", self.account.as_ref().map(ToString::to_string)),
            ("region", self.region.clone()),
            ("partition", self.partition.clone()),
        ];
        let given: Vec<_> =
            all.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        match given.first() {
            Some((key, _)) if !writes_config => {
                bail!("--{key} goes into a configuration: add {flag}")
            }
            _ => Ok(given),
        }
    }
}

/// The help text of `--renew` in the `strongroom tls` subcommands that issue certificates.
const RENEW_HELP: &str = "Replace the existing certificate by a new one for the same private key, identity and host names";

#[derive(Args)]
pub(crate) struct NodeArgs {
    /// Directory of the CA that `tls init` created
    #[arg(long, value_name = "DIR")]
    pub(super) dir: PathBuf,
    /// Id of the node, as in its configuration
    #[arg(long, value_name = "ID")]
    pub(super) id: u64,
    /// Host names and IP addresses of the node
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    pub(super) addresses: Vec<String>,
    /// Also write node-ID.toml, which makes the node join the cluster through this member
    /// [host:port of its peer listener]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub(super) join: Vec<String>,
    /// Port for clients in node-ID.toml. The next two ports are for the other nodes and for
    /// monitoring [default: as `tls init` numbers them]
    #[arg(long, value_name = "PORT", requires = "join",
        value_parser = clap::value_parser!(u16).range(1..=i64::from(config::PORT_MAX)))]
    pub(super) port: Option<u16>,
    #[command(flatten)]
    pub(super) place: ArnPartsArgs,
    #[arg(long, help = RENEW_HELP, conflicts_with = "join")]
    pub(super) renew: bool,
    #[command(flatten)]
    pub(super) lifetime: CertificateLifetimeArgs,
}

#[derive(Args)]
pub(crate) struct FrontArgs {
    /// Directory of the CA that `tls init` created
    #[arg(long, value_name = "DIR")]
    pub(super) dir: PathBuf,
    /// Name of the front
    #[arg(long, value_name = "NAME")]
    pub(super) name: String,
    /// Host names and IP addresses of the front, as callers use them
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    pub(super) addresses: Vec<String>,
    #[arg(long, help = RENEW_HELP)]
    pub(super) renew: bool,
    #[command(flatten)]
    pub(super) lifetime: CertificateLifetimeArgs,
}

#[derive(Args)]
pub(crate) struct CallerCertificateArgs {
    /// Directory of the CA that `tls init` created
    #[arg(long, value_name = "DIR")]
    pub(super) dir: PathBuf,
    /// Name of the application or operator [default with --renew: the certificate of the profile, or
    /// else the one that `tls init` created]
    #[arg(long, value_name = "NAME", required_unless_present = "renew")]
    pub(super) name: Option<String>,
    #[arg(long, help = RENEW_HELP)]
    pub(super) renew: bool,
    #[command(flatten)]
    pub(super) lifetime: CertificateLifetimeArgs,
}
