//! `strongroom tls`: creates a CA for a cluster, and issues certificates with it.

use std::{
    fs,
    mem::discriminant,
    net::IpAddr,
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_base::AccountId;
use strongroom_client::{ClusterId, NodeId, limits};
use strongroom_files::pem;
use strongroom_net::{
    CertificateRole, DevelopmentCa, HostNames, IssuedFiles, PeerIdentity, ValidityPeriod,
};

use crate::{
    commands::EXIT_SUCCESS,
    durations::CertificateLifetimeArgs,
    environment::Environment,
    files::{self, FilePrivacy, OverwritePolicy},
    global_args::GlobalArgs,
    output::{Output, shell_word},
    settings::ConnectionSettings,
};

pub(crate) mod bundle;
mod ca;
pub(crate) mod config;
pub(crate) mod settings;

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
any node or operator. In production, keep it offline (docs/install.md). A CA of your own must issue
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
    dir: PathBuf,
    /// Number of nodes, 1 to 9 [default: the number of addresses, or else 3]
    #[arg(long, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=limits::MEMBERS_MAX as u64))]
    nodes: Option<u64>,
    /// Id of an existing cluster, such as one that is to be restored from a backup [default: a new one]
    #[arg(long, value_name = "ID")]
    cluster_id: Option<ClusterId>,
    /// Copy the CA from this directory instead of creating one, so that clients of a restored cluster need no change
    #[arg(long, value_name = "DIR")]
    ca_dir: Option<PathBuf>,
    #[command(flatten)]
    place: ArnPartsArgs,
    /// Names of the nodes, in order [default: node-1, node-2 …]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    names: Vec<String>,
    /// Hosts of the nodes, in order [default: this machine, for all of them]
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    addresses: Vec<String>,
    /// Also write node-N.toml for each node, and client.toml with profiles. With --addresses, also
    /// write node-N.tar, which has a node's files for the packaged service
    #[arg(long)]
    write_config: bool,
    /// Additional setting for every node, such as backup.directory=/mnt/backups. May be repeated
    #[arg(long, value_name = "KEY=VALUE", requires = "write_config", value_parser = settings::ConfigSetting::parse)]
    set: Vec<settings::ConfigSetting>,
    /// The first node's port for clients. The next two ports are for the other nodes and for
    /// monitoring. If the nodes share a machine, each node's ports are ten higher than the previous
    /// node's
    #[arg(long, value_name = "PORT", default_value_t = config::DEFAULT_CLIENT_PORT,
        value_parser = clap::value_parser!(u16).range(1..=i64::from(config::PORT_MAX)))]
    port: u16,
    #[command(flatten)]
    lifetime: CertificateLifetimeArgs,
}

/// Where the keys are, as their ARNs say. `backup verify` shows it for a backup.
#[derive(Args, Default)]
struct ArnPartsArgs {
    /// Account id to write to the configuration, for ARNs: twelve digits [default: 000000000000]
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<AccountId>,
    /// Region to write to the configuration [default: local]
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
    fn settings(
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
    dir: PathBuf,
    /// Id of the node, as in its configuration
    #[arg(long, value_name = "ID")]
    id: u64,
    /// Host names and IP addresses of the node
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    addresses: Vec<String>,
    /// Also write node-ID.toml, which makes the node join the cluster through this member
    /// [host:port of its peer listener]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    join: Vec<String>,
    /// Port for clients in node-ID.toml. The next two ports are for the other nodes and for
    /// monitoring [default: as `tls init` numbers them]
    #[arg(long, value_name = "PORT", requires = "join",
        value_parser = clap::value_parser!(u16).range(1..=i64::from(config::PORT_MAX)))]
    port: Option<u16>,
    #[command(flatten)]
    place: ArnPartsArgs,
    #[arg(long, help = RENEW_HELP, conflicts_with = "join")]
    renew: bool,
    #[command(flatten)]
    lifetime: CertificateLifetimeArgs,
}

#[derive(Args)]
pub(crate) struct FrontArgs {
    /// Directory of the CA that `tls init` created
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Name of the front
    #[arg(long, value_name = "NAME")]
    name: String,
    /// Host names and IP addresses of the front, as callers use them
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    addresses: Vec<String>,
    #[arg(long, help = RENEW_HELP)]
    renew: bool,
    #[command(flatten)]
    lifetime: CertificateLifetimeArgs,
}

#[derive(Args)]
pub(crate) struct CallerCertificateArgs {
    /// Directory of the CA that `tls init` created
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Name of the application or operator [default with --renew: the certificate of the profile, or
    /// else the one that `tls init` created]
    #[arg(long, value_name = "NAME", required_unless_present = "renew")]
    name: Option<String>,
    #[arg(long, help = RENEW_HELP)]
    renew: bool,
    #[command(flatten)]
    lifetime: CertificateLifetimeArgs,
}

/// Runs a subcommand of `strongroom tls`, which issues certificates from a CA in a local directory.
pub(crate) fn run(
    command: &TlsCommand,
    global: &GlobalArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    match command {
        TlsCommand::Init(args) => {
            print_tls_init_result(output, args, &create_cluster_tls_files(args)?)?
        }
        TlsCommand::Node(args) => issue_node_certificate(args, output)?,
        TlsCommand::Front(args) => {
            let role = CertificateRole::Front(args.name.clone());
            print_issued_certificate_paths(
                output,
                &issue_server_certificate(
                    &args.dir,
                    role,
                    &args.addresses,
                    args.lifetime.days(),
                    args.renew,
                )?,
            )?;
        }
        TlsCommand::Client(args) => {
            print_issued_certificate_paths(
                output,
                &issue_caller_certificate(
                    args,
                    CertificateRole::Client,
                    "client",
                    global,
                    environment,
                )?,
            )?;
        }
        TlsCommand::Operator(args) => {
            print_issued_certificate_paths(
                output,
                &issue_caller_certificate(
                    args,
                    CertificateRole::Operator,
                    "operator",
                    global,
                    environment,
                )?,
            )?;
        }
    }
    Ok(EXIT_SUCCESS)
}

/// Checks that a node could start with the settings from `--set`, before anything is written.
pub(crate) fn check_tls_init_settings(
    command: &TlsCommand,
    check: impl Fn(PathBuf) -> anyhow::Result<u8>,
) -> anyhow::Result<()> {
    let TlsCommand::Init(args) = command else { return Ok(()) };
    if args.set.is_empty() {
        return Ok(());
    }
    let nodes = plan_nodes(args.nodes, &args.names, &args.addresses)?;
    let (_, text) =
        &config::cluster_files(ClusterId::from_random([1; 16]), &nodes, &[], args.port)[0];
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("node.toml");
    fs::write(&file, settings::merge_into_config(text, &args.set)?)?;
    check(file)
        .map(drop)
        .context("no node could start with --set; write a list as KEY='[\"a\", \"b\"]'")
}

/// Runs `tls node`: issues or renews a node's certificate, and with `--join` also writes its
/// configuration.
fn issue_node_certificate(args: &NodeArgs, output: Output) -> anyhow::Result<()> {
    let id = NodeId::new(args.id)?;
    let settings = args.place.settings(!args.join.is_empty(), "--join")?;
    let hosts = match args.addresses.as_slice() {
        [] if args
            .join
            .iter()
            .any(|member| !strongroom_base::fields::is_loopback_address(member)) =>
        {
            bail!("the other nodes could not reach this one: name its host with --addresses")
        }
        hosts => hosts,
    };
    print_issued_certificate_paths(
        output,
        &issue_server_certificate(
            &args.dir,
            CertificateRole::Node(id),
            hosts,
            args.lifetime.days(),
            args.renew,
        )?,
    )?;
    if !args.join.is_empty() {
        let host = hosts.first().map(|host| without_brackets(host).to_owned());
        let node = PlannedNode { id, name: format!("node-{id}"), host };
        let cluster = DevelopmentCa::load(&args.dir)?.cluster();
        let (name, text) =
            config::joining_config(cluster, &node, &args.join, &settings, None, args.port);
        let path = args.dir.join(name);
        files::write(&path, text.as_bytes(), FilePrivacy::Usual, OverwritePolicy::Refuse)?;
        output.print_text(format!("configuration: {}", path.display()))?;
    }
    Ok(())
}

/// Issues or renews the certificate of a node or front.
fn issue_server_certificate(
    folder: &Path,
    role: CertificateRole,
    hosts: &[String],
    days: u32,
    renew: bool,
) -> anyhow::Result<IssuedFiles> {
    let ca = DevelopmentCa::load(folder)?;
    let (identity, names) = (PeerIdentity { cluster: ca.cluster(), role }, host_names(hosts));
    let files = IssuedFiles::for_identity(folder, &identity);
    if renew && !files.cert.exists() {
        let of_node =
            ". If the cluster has adopted the CA, `strongroom cluster ca reissue` does all that";
        bail!(
            "{} is missing. Copy the present certificate there, without its private key, run this again, \
             and copy it back{}",
            files.cert.display(),
            if matches!(identity.role, CertificateRole::Node(_)) { of_node } else { "" }
        );
    }
    if renew {
        ca.renew(&files, (!hosts.is_empty()).then_some(names), certificate_validity(days)?)?;
    } else {
        ca.issue_to(&files, &identity, &names, certificate_validity(days)?)?;
    }
    Ok(files)
}

/// Issues or renews the certificate of an application or operator. `first` is the name of the
/// certificate that `tls init` created, and of its files.
fn issue_caller_certificate(
    args: &CallerCertificateArgs,
    role: fn(String) -> CertificateRole,
    first: &str,
    global: &GlobalArgs,
    environment: &Environment,
) -> anyhow::Result<IssuedFiles> {
    let (ca, valid) =
        (DevelopmentCa::load(&args.dir)?, certificate_validity(args.lifetime.days())?);
    let name = args.name.as_deref().unwrap_or(first);
    let identity = PeerIdentity { cluster: ca.cluster(), role: role(name.to_owned()) };
    let own = IssuedFiles::for_identity(&args.dir, &identity);
    let of_init =
        Some(IssuedFiles::named(&args.dir, first)).filter(|it| name == first && it.cert.exists());
    if !args.renew {
        ca.issue_to(&own, &identity, &HostNames::default(), valid)?;
        if let Some(IssuedFiles { cert, .. }) = of_init {
            eprintln!(
                "Profiles that use {} are not changed: --renew renews that one.",
                cert.display()
            );
        }
        return Ok(own);
    }
    let in_use = if args.name.is_some() {
        None
    } else {
        ConnectionSettings::load(global, environment)?.identity
    };
    let is_of_role = |(cert, _): &(PathBuf, PathBuf)| {
        let chain = fs::read(cert).ok().and_then(|file| pem::certificates(&file).ok());
        let found = chain
            .and_then(|chain| PeerIdentity::from_certificate(&chain.first()?.clone().into()).ok());
        // An unreadable certificate is accepted here, because the renewal reports the error.
        found.is_none_or(|found| discriminant(&found.role) == discriminant(&identity.role))
    };
    let files = in_use
        .filter(is_of_role)
        .map(|(cert, key)| IssuedFiles { cert, key })
        .or(of_init)
        .unwrap_or(own);
    ca.renew(&files, None, valid)?;
    Ok(files)
}

/// A node for which certificates and a configuration are created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlannedNode {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    /// The node's host name or IP address, or `None` for this machine.
    pub(crate) host: Option<String>,
}

/// The result of `tls init`: the cluster's id, its nodes and the files that were written.
struct TlsInitResult {
    cluster: ClusterId,
    nodes: Vec<PlannedNode>,
    /// The paths of all certificates, private keys and configurations that were written.
    files: Vec<PathBuf>,
}

/// Runs `tls init`: writes a CA, certificates for the nodes, an operator and a client, and
/// optionally the configurations.
fn create_cluster_tls_files(args: &InitArgs) -> anyhow::Result<TlsInitResult> {
    let settings = args.place.settings(args.write_config, "--write-config")?;
    let nodes = plan_nodes(args.nodes, &args.names, &args.addresses)?;
    let ca = ca::create_or_copy_ca(&args.dir, args.ca_dir.as_deref(), args.cluster_id)?;
    let valid = certificate_validity(args.lifetime.days())?;
    let mut written = vec![args.dir.join("ca.pem"), args.dir.join("ca-key.pem")];
    for node in &nodes {
        let shared = node.host.as_ref().and(settings::shared_host(&args.set));
        let names = host_names(&Vec::from_iter(node.host.iter().cloned().chain(shared)));
        let issued = ca.issue_node(&args.dir, node.id, &names, valid)?;
        written.extend([issued.cert, issued.key]);
    }
    for (issued, name) in [
        (ca.issue_operator(&args.dir, "operator", valid)?, "operator"),
        (ca.issue_client(&args.dir, "client", valid)?, "client"),
    ] {
        let issued = rename_certificate_files(&args.dir, &issued, name)?;
        written.extend([issued.cert, issued.key]);
    }
    written.push(write_cluster_id_file(&args.dir, ca.cluster())?);
    if args.write_config {
        for (name, text) in config::cluster_files(ca.cluster(), &nodes, &settings, args.port) {
            let text = if name.starts_with("node-") {
                settings::merge_into_config(&text, &args.set)?
            } else {
                text
            };
            let path = args.dir.join(name);
            files::write(&path, text.as_bytes(), FilePrivacy::Usual, OverwritePolicy::Refuse)?;
            written.push(path);
        }
        for node in nodes.iter().filter(|node| node.host.is_some()) {
            let config = config::service_config(
                ca.cluster(),
                (node, &nodes),
                &settings,
                args.port,
                bundle::CERTIFICATE_DIR,
            );
            let (config, drop_in) = (
                settings::merge_into_config(&config, &args.set)?,
                settings::unit_drop_in(&args.set),
            );
            written.push(bundle::write_node_bundle(
                &args.dir,
                node.id,
                &config,
                drop_in.as_deref(),
            )?);
        }
    }
    Ok(TlsInitResult { cluster: ca.cluster(), nodes, files: written })
}

/// Builds the list of nodes from `--nodes`, `--names` and `--addresses`. The default is three nodes
/// on this machine.
fn plan_nodes(
    count: Option<u64>,
    names: &[String],
    addresses: &[String],
) -> anyhow::Result<Vec<PlannedNode>> {
    let given = addresses.len().max(names.len()) as u64;
    let count = count.unwrap_or(if given == 0 { 3 } else { given });
    if count > limits::MEMBERS_MAX as u64 {
        bail!("a cluster has at most {} nodes", limits::MEMBERS_MAX);
    }
    for (list, what) in [(names, "names"), (addresses, "addresses")] {
        if !list.is_empty() && list.len() as u64 != count {
            bail!("{} {what} are given for {count} nodes", list.len());
        }
    }
    (1..=count)
        .map(|id| {
            let index = id as usize - 1;
            let host = addresses.get(index).map(|host| without_brackets(host).to_owned());
            if let Some(host) = host.as_deref() {
                let checked =
                    format!("{}:1", bracketed(host)).parse::<strongroom_client::Address>();
                checked.with_context(|| format!("{host:?} is not a host name or IP address"))?;
            }
            let name = names.get(index).cloned().unwrap_or_else(|| format!("node-{id}"));
            Ok(PlannedNode { id: NodeId::new(id)?, name, host })
        })
        .collect()
}

/// Removes the brackets around an IPv6 address.
pub(crate) fn without_brackets(host: &str) -> &str {
    let host = host.trim();
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

/// Puts an IPv6 address in brackets, so that a port can follow. Other hosts are unchanged.
pub(crate) fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

/// Returns the DNS names and IP addresses for a server certificate. Without `hosts`, these are
/// `localhost` and the loopback addresses.
pub(crate) fn host_names(hosts: &[String]) -> HostNames {
    let mut names = HostNames::default();
    if hosts.is_empty() {
        names.dns.push("localhost".to_owned());
        names
            .ips
            .extend([IpAddr::from([127, 0, 0, 1]), IpAddr::from(std::net::Ipv6Addr::LOCALHOST)]);
    }
    for host in hosts {
        match without_brackets(host).parse() {
            Ok(ip) => names.ips.push(ip),
            Err(_) => names.dns.push(host.clone()),
        }
    }
    names
}

/// Returns the period from now until `days` later. Fails if that is longer than a CA's lifetime.
fn certificate_validity(days: u32) -> anyhow::Result<ValidityPeriod> {
    if !(1..=ValidityPeriod::CA_DAYS).contains(&days) {
        bail!("a certificate can be valid for 1 to {} days", ValidityPeriod::CA_DAYS);
    }
    Ok(ValidityPeriod::days(SystemTime::now(), days))
}

/// Renames the files of the first operator's or client's certificate to the short form, such as
/// `operator.pem`.
fn rename_certificate_files(
    folder: &Path,
    issued: &IssuedFiles,
    name: &str,
) -> anyhow::Result<IssuedFiles> {
    let cert = folder.join(format!("{name}.pem"));
    let key = folder.join(format!("{name}-key.pem"));
    for path in [&cert, &key] {
        if path.symlink_metadata().is_ok() {
            bail!("{} exists already", path.display());
        }
    }
    for (from, to) in [(&issued.key, &key), (&issued.cert, &cert)] {
        fs::rename(from, to).with_context(|| format!("can't write {}", to.display()))?;
    }
    Ok(IssuedFiles { cert, key })
}

/// Writes `cluster.json`, with the new cluster's id, next to the certificates of
/// `strongroom tls init`.
fn write_cluster_id_file(folder: &Path, cluster: ClusterId) -> anyhow::Result<PathBuf> {
    /// The content of `cluster.json`, which `strongroom tls init` writes next to the certificates.
    #[derive(Serialize)]
    struct ClusterIdFile {
        cluster_id: String,
    }
    let path = folder.join("cluster.json");
    let identity = ClusterIdFile { cluster_id: cluster.to_string() };
    let text = format!("{}\n", serde_json::to_string_pretty(&identity)?);
    files::write(&path, text.as_bytes(), FilePrivacy::Usual, OverwritePolicy::Refuse)?;
    Ok(path)
}

fn print_issued_certificate_paths(output: Output, issued: &IssuedFiles) -> anyhow::Result<()> {
    /// The JSON output of `strongroom tls` for one new certificate: the paths of its files.
    #[derive(Serialize)]
    struct IssuedCertificateView<'a> {
        certificate: &'a Path,
        /// The path of the certificate's private key.
        key: &'a Path,
    }
    if output.is_json() {
        return output.json(&IssuedCertificateView { certificate: &issued.cert, key: &issued.key });
    }
    output.print_text(format!("certificate: {}", issued.cert.display()))?;
    output.print_text(format!("private key: {}", issued.key.display()))
}

/// Prints the files that `strongroom tls init` wrote, and the commands that start and form the
/// cluster.
fn print_tls_init_result(
    output: Output,
    args: &InitArgs,
    result: &TlsInitResult,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom tls init`.
    #[derive(Serialize)]
    struct TlsInitView<'a> {
        cluster_id: String,
        /// The paths of all certificates, private keys and configurations that were written.
        files: &'a [PathBuf],
    }
    if output.is_json() {
        let cluster_id = result.cluster.to_string();
        return output.json(&TlsInitView { cluster_id, files: &result.files });
    }
    output.print_text(format!("cluster id: {}", result.cluster))?;
    for path in &result.files {
        output.print_text(format!("  {}", path.display()))?;
    }
    eprintln!(
        "\nAnyone who can read {} can impersonate any node or operator. Don't copy it to the \
         nodes.",
        args.dir.join("ca-key.pem").display()
    );
    if args.write_config {
        eprintln!("Next:");
        for node in &result.nodes {
            let path = args.dir.join(format!("node-{}.toml", node.id));
            eprintln!("  strongroom server --config {}", shell_word(&path));
            if let Some(host) = &node.host {
                let bundle = format!("node-{}.tar", node.id);
                eprintln!(
                    "    or on {host}, with the package: sudo strongroom join --install {bundle}"
                );
            }
        }
        let path = args.dir.join("client.toml");
        eprintln!(
            "  export STRONGROOM_CLIENT_CONFIG={}",
            shell_word(&absolute_path_or_unchanged(&path))
        );
        match args.cluster_id {
            // A given cluster id suggests a restore, and `init` would form an empty cluster
            // instead.
            Some(_) => eprintln!("  strongroom --profile operator backup restore BACKUP"),
            None => eprintln!("  strongroom --profile operator init --shares 5 --threshold 3"),
        }
    }
    Ok(())
}

fn absolute_path_or_unchanged(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(list: &[&str]) -> Vec<String> {
        list.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn names_and_addresses_must_fit_the_number_of_nodes() {
        assert!(plan_nodes(Some(3), &texts(&["a"]), &[]).is_err());
        assert!(plan_nodes(Some(2), &[], &texts(&["a", "b", "c"])).is_err());
        assert!(plan_nodes(None, &texts(&["a", "b"]), &texts(&["a"])).is_err());
        assert!(plan_nodes(None, &[], &texts(&["https://a"])).is_err());
        assert!(plan_nodes(None, &[], &vec!["h".to_owned(); 10]).is_err());
    }

    #[test]
    fn three_nodes_on_this_machine_are_the_default() {
        let nodes = plan_nodes(None, &[], &[]).unwrap();
        assert_eq!(nodes.len(), 3);
        assert_eq!((nodes[2].name.as_str(), &nodes[2].host), ("node-3", &None));
    }

    #[test]
    fn an_ipv6_address_may_have_its_brackets() {
        let nodes = plan_nodes(None, &[], &texts(&["[::1]", "::1"])).unwrap();
        assert_eq!(nodes[0].host, nodes[1].host);
    }

    #[test]
    fn hosts_become_names_or_addresses() {
        let names = host_names(&texts(&["kms.example.com", "10.0.0.1", "[::1]"]));
        assert_eq!(names.dns, ["kms.example.com"]);
        assert_eq!(names.ips.len(), 2);
    }

    #[test]
    fn nothing_is_made_twice_in_one_directory() {
        let folder = tempfile::tempdir().unwrap();
        let args = InitArgs {
            set: Vec::new(),
            ca_dir: None,
            dir: folder.path().to_owned(),
            nodes: Some(1),
            cluster_id: Some(ClusterId::from_random([7; 16])),
            place: ArnPartsArgs::default(),
            names: vec![],
            addresses: vec![],
            write_config: true,
            port: config::DEFAULT_CLIENT_PORT,
            lifetime: CertificateLifetimeArgs { duration: Some(30) },
        };
        assert_eq!(
            create_cluster_tls_files(&args).unwrap().cluster,
            ClusterId::from_random([7; 16])
        );
        let ca = fs::read(folder.path().join("ca.pem")).unwrap();
        assert!(create_cluster_tls_files(&args).is_err());
        assert_eq!(fs::read(folder.path().join("ca.pem")).unwrap(), ca);
        for name in ["node-1.pem", "operator-key.pem", "client.pem", "cluster.json", "node-1.toml"]
        {
            assert!(folder.path().join(name).is_file(), "{name}");
        }
    }
}
