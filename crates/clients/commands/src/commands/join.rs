//! `strongroom join`: uses an invitation to create a new node's private key, certificate and
//! configuration.

mod install;

use std::{
    fs,
    net::{IpAddr, ToSocketAddrs as _, UdpSocket},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};
use clap::Args;
use serde::Serialize;
use strongroom_client::{
    Client, Config, NodeId,
    proto::{IssueNodeCertificateRequest, IssueNodeCertificateResponse},
};
use strongroom_files::pem;
use strongroom_net::CertificateKey;

use crate::{
    commands::{
        EXIT_SUCCESS,
        invitation::{self, Invitation},
        tls::{
            self, PlannedNode, config,
            settings::{self, ConfigSetting},
        },
    },
    connect::on_first_available_node,
    files::{self, FilePrivacy, OverwritePolicy},
    output::{Output, shell_word},
    progress::with_spinner,
};

#[derive(Args)]
#[command(after_help = "\
Run this on the new node's machine. It creates the node's certificate and configuration. The
private key is created here and never leaves the machine.

The invitation comes from `strongroom cluster add --invitation FILE`. It is valid for a day, and for one
private key: if the command was interrupted, run it again with the same directory.

With --install, run as root, the command sets up and starts the packaged service. In that mode it
also accepts the node-N.tar file of one of the cluster's initial nodes. It never replaces a
node's data, or a configuration that somebody has edited.

Examples:
  sudo strongroom join --install node-4.invitation --host kms-4.example.com
  strongroom join node-4.invitation --host kms-4.example.com --dir /etc/strongroom
  ssh kms-1 strongroom cluster add --invitation - | strongroom join -")]
pub(crate) struct JoinArgs {
    /// File with the invitation; - is standard input
    #[arg(value_name = "INVITATION")]
    invitation: PathBuf,
    /// Directory for the node's certificate and configuration; it is created if it is missing
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Host names and IP addresses of the new node. The other nodes connect to the first one
    /// [default: the address with which this machine reaches them]
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    host: Vec<String>,
    /// Port for clients. The next two ports are for the other nodes and for monitoring [default: as
    /// `tls init` numbers them]
    #[arg(long, value_name = "PORT",
        value_parser = clap::value_parser!(u16).range(1..=i64::from(config::PORT_MAX)))]
    port: Option<u16>,
    /// Install the files for the packaged systemd service, and start the service
    #[arg(long, conflicts_with_all = ["dir", "port"])]
    install: bool,
    /// With --install: the file that describes the cluster; the node takes its unsealer settings
    /// from it
    #[arg(long, value_name = "FILE", requires = "install")]
    cluster_file: Option<PathBuf>,
}

/// The paths of the files that `join` writes for a new node.
struct NewNodePaths {
    /// The file with the new node's TLS private key.
    key: PathBuf,
    certificate: PathBuf,
    /// The file with the certificate of the cluster's CA.
    ca: PathBuf,
    config: PathBuf,
}

/// The settings that a new node inherits from the other members, and those that must be added by
/// hand.
#[derive(Serialize)]
struct InheritedSettings {
    /// The names of the settings that were copied into the new configuration.
    settings: Vec<String>,
    /// Settings in TOML that the operator must add by hand.
    manual_settings: String,
    /// A systemd drop-in for the directories that the inherited settings name, if the new node
    /// needs one.
    unit_drop_in: Option<String>,
}

impl InheritedSettings {
    /// Tells the operator which settings the joining node took over from the cluster, and which
    /// must be added by hand.
    fn print_for_operator(&self) {
        let indented = |text: &str| {
            text.lines().for_each(|line| eprintln!("    {}", crate::output::printable(line)))
        };
        if self.settings.is_empty() {
            eprintln!("No settings were taken over from the other members.");
        } else {
            eprintln!("Taken over from the other members:");
            indented(&self.settings.join(", "));
        }
        if !self.manual_settings.is_empty() {
            eprintln!(
                "They also have the following. Copy the files that it names, and add it to the configuration:"
            );
            indented(&self.manual_settings);
        }
        if let Some(text) = &self.unit_drop_in {
            eprintln!(
                "Mount the directories. With the package, add this by `sudo systemctl edit strongroom`:"
            );
            indented(text);
        }
    }
}

/// Runs `strongroom join`: uses an invitation to create a new node's private key, certificate and
/// configuration.
pub(crate) async fn run(
    args: &JoinArgs,
    addresses: &[String],
    output: Output,
) -> anyhow::Result<u8> {
    if args.install {
        return install::run(args, addresses, output).await.map(|()| EXIT_SUCCESS);
    }
    let invitation = invitation::read_invitation(&args.invitation)?;
    let (node, hosts) = plan_node(args, &invitation)?;
    let (id, name) = (node.id, &node.name);
    files::create_private_directory(&args.dir)?;
    // Use absolute paths, so that the configuration file can be moved to where a service expects
    // it.
    let folder = args.dir.canonicalize().with_context(|| format!("{}", args.dir.display()))?;
    let (config_name, config) = base_config(&invitation, &node, &folder, args.port);
    let paths = NewNodePaths {
        key: args.dir.join(format!("{name}-key.pem")),
        certificate: args.dir.join(format!("{name}.pem")),
        ca: args.dir.join("ca.pem"),
        config: args.dir.join(config_name),
    };
    // Check for conflicting files before the invitation is used up.
    require_absent_or_ours(&paths.ca, |present| present == invitation.ca)?;
    // An existing configuration may have extra lines: the cluster's settings from an earlier run,
    // or the operator's own.
    require_absent_or_ours(&paths.config, |present| {
        config.lines().all(|line| present.lines().any(|it| it == line))
    })?;
    let key = load_or_create_private_key(&paths.key)?;
    let request = key.create_signing_request(&tls::host_names(&hosts))?;
    let issued = request_node_certificate(&invitation, addresses, request, output).await?;
    let shared = ConfigSetting::from_json_map(&issued.settings)?;
    let config = match fs::read_to_string(&paths.config) {
        Ok(present) if present != config => present,
        _ => settings::merge_into_config(&config, &shared)?,
    };
    let write = |path: &Path, text: &str| {
        files::write(path, text.as_bytes(), FilePrivacy::Usual, OverwritePolicy::Replace)
    };
    write(&paths.certificate, &issued.certificate)?;
    write(&paths.ca, &invitation.ca)?;
    write(&paths.config, &config)?;
    let inherited = InheritedSettings {
        manual_settings: settings::merge_into_config(
            "",
            &ConfigSetting::from_json_map(&issued.manual_settings)?,
        )?,
        unit_drop_in: settings::unit_drop_in(&shared),
        settings: issued.settings.into_keys().collect(),
    };
    print_join_result(output, id, &paths, &client_address(&node, &config), &inherited)?;
    Ok(EXIT_SUCCESS)
}

/// Returns the new node, and the host names and addresses for its certificate.
fn plan_node(
    args: &JoinArgs,
    invitation: &Invitation,
) -> anyhow::Result<(PlannedNode, Vec<String>)> {
    let id = NodeId::new(invitation.node_id)?;
    let hosts =
        if args.host.is_empty() { own_address(&invitation.join)? } else { args.host.clone() };
    let host =
        hosts.first().map(|host| tls::without_brackets(host)).filter(|host| *host != "localhost");
    let is_loopback = host.is_none_or(|it| {
        strongroom_base::fields::is_loopback_address(&format!("{}:1", tls::bracketed(it)))
    });
    if is_loopback
        && !invitation
            .join
            .iter()
            .all(|member| strongroom_base::fields::is_loopback_address(member))
    {
        eprintln!(
            "warning: the new node gets a loopback address, at which members on other machines can't \
             reach it: name this machine with --host"
        );
    }
    Ok((PlannedNode { id, name: format!("node-{id}"), host: host.map(str::to_owned) }, hosts))
}

/// Returns the name and the text of the new node's configuration, without the other members' settings.
fn base_config(
    invitation: &Invitation,
    node: &PlannedNode,
    folder: &Path,
    port: Option<u16>,
) -> (String, String) {
    let settings = [
        ("account", invitation.account.clone()),
        ("region", invitation.region.clone()),
        ("partition", invitation.partition.clone()),
    ];
    config::joining_config(
        invitation.cluster_id,
        node,
        &invitation.join,
        &settings,
        Some(folder),
        port,
    )
}

/// Returns the local IP address from which this machine reaches the members, or nothing if it
/// reaches them over loopback.
fn own_address(members: &[String]) -> anyhow::Result<Vec<String>> {
    let resolved = members.iter().filter_map(|member| member.to_socket_addrs().ok()).flatten();
    // Connecting a UDP socket selects the route without sending anything.
    let routes = resolved.filter_map(|member| {
        let socket = UdpSocket::bind(if member.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
        socket.connect(member).and_then(|()| socket.local_addr()).ok()
    });
    let own = routes.map(|own| own.ip()).min_by_key(IpAddr::is_loopback).with_context(|| {
        format!("this machine has no route to {}: name its address with --host", members.join(", "))
    })?;
    Ok(if own.is_loopback() { Vec::new() } else { vec![own.to_string()] })
}

/// Fails if a file exists with content that `is_ours` rejects, because it then belongs to another
/// cluster or node.
fn require_absent_or_ours(path: &Path, is_ours: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    match fs::read(path) {
        Ok(present) if !str::from_utf8(&present).is_ok_and(is_ours) => {
            bail!(
                "{} exists, and has other content. Delete it to use other settings for this node, or \
                 choose another directory",
                path.display()
            )
        }
        _ => Ok(()),
    }
}

/// Loads the private key of an earlier attempt, or generates and stores a new one.
fn load_or_create_private_key(path: &Path) -> anyhow::Result<CertificateKey> {
    if path.exists() {
        let file = files::read_secret(path)?;
        let key = pem::private_key(&file).with_context(|| format!("in {}", path.display()))?;
        return Ok(CertificateKey::from_der(&key)?);
    }
    let key = CertificateKey::generate()?;
    files::write(path, key.to_pem().as_bytes(), FilePrivacy::Owner, OverwritePolicy::Refuse)?;
    Ok(key)
}

/// Sends a joining node's signing request to the cluster, authorised by the secret of its
/// invitation.
async fn request_node_certificate(
    invitation: &Invitation,
    addresses: &[String],
    request: Vec<u8>,
    output: Output,
) -> anyhow::Result<IssueNodeCertificateResponse> {
    let addresses = if addresses.is_empty() { &invitation.address } else { addresses };
    let config = Config::new(addresses, invitation.ca.as_bytes())?.with_fail_fast(true);
    let client = Client::new(&config)?;
    let issued = on_first_available_node(&client, |node| {
        let request = IssueNodeCertificateRequest {
            node_id: invitation.node_id,
            secret: invitation.secret.clone(),
            signing_request: request.clone(),
        };
        async move { node.issue_node_certificate(request).await }
    });
    let issued = with_spinner(output, "asking for the certificate", issued).await;
    issued.context("no certificate was issued")
}

/// Returns the address at which clients reach a node with this configuration.
fn client_address(node: &PlannedNode, config: &str) -> String {
    let config: toml::Table =
        strongroom_files::toml_text::parse_with(config, str::parse).unwrap_or_default();
    let listen = config.get("listen").and_then(|listen| listen.get("client"));
    let port = listen.and_then(toml::Value::as_str).and_then(|listen| listen.rsplit(':').next());
    let host = node.host.as_deref().unwrap_or("127.0.0.1");
    format!("{}:{}", tls::bracketed(host), port.unwrap_or_default())
}

/// Prints the files that `strongroom join` wrote, and the commands that start and unseal the new
/// node.
fn print_join_result(
    output: Output,
    node: NodeId,
    files: &NewNodePaths,
    address: &str,
    inherited: &InheritedSettings,
) -> anyhow::Result<()> {
    /// The JSON output of `strongroom join`: the new node's id, files and inherited settings.
    #[derive(Serialize)]
    struct JoinedNodeView<'a> {
        node_id: u64,
        /// The path of the new node's configuration file.
        config: &'a Path,
        certificate: &'a Path,
        /// The path of the new node's TLS private key.
        key: &'a Path,
        /// The settings that the new node took over from the other members.
        #[serde(flatten)]
        taken: &'a InheritedSettings,
    }
    if output.is_json() {
        return output.json(&JoinedNodeView {
            node_id: node.value(),
            config: &files.config,
            certificate: &files.certificate,
            key: &files.key,
            taken: inherited,
        });
    }
    output
        .print_text(format!("node {node} has its certificate: {}", files.certificate.display()))?;
    inherited.print_for_operator();
    eprintln!(
        "Next:\n  1. strongroom server --config {0}\n  2. strongroom --address {address} --ca {1} unseal",
        shell_word(&files.config),
        shell_word(&files.ca)
    );
    Ok(())
}
