//! `strongroom join --install`: sets up the package's service for a first, added or replacing node.
//!
//! It only adds files. The one exception is the example configuration that an earlier package has
//! left, if nobody has edited it.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    io::Read as _,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    os::unix::fs::{PermissionsExt as _, lchown},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use data_encoding::HEXLOWER;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use strongroom_client::NodeId;
use toml::{Table, Value};
use zeroize::Zeroizing;

use super::{
    JoinArgs, base_config, load_or_create_private_key, own_address, plan_node,
    request_node_certificate,
};
use crate::{
    commands::{
        apply::read_file,
        health,
        invitation::{self, Invitation},
        setup::Install,
        tls::{
            self,
            bundle::{
                CERTIFICATE_DIR, CONFIG_PATH, DROP_IN_PATH, NodeFile, SERVICE_USER, node_files,
            },
            settings::{self, ConfigSetting},
        },
    },
    files::{self, FilePrivacy, OverwritePolicy},
    output::{Output, printable},
};

/// The SHA-256 of the example that the package of 0.12.0 installed as the configuration. An upgrade
/// leaves that file alone, whatever its content.
const EXAMPLE_CONFIG_SHA256: &str =
    "596fc4917a5d484592c05fb7cc687a213fc3a5928dc762473273bf0c51039fdd";
/// The drop-in that gives the service the key of its unsealer.
const CREDENTIAL_DROP_IN: &str = "etc/systemd/system/strongroom.service.d/unsealer.conf";
/// How long a started node may take to answer.
const START_TIME: Duration = Duration::from_secs(20);

pub(super) async fn run(
    args: &JoinArgs,
    addresses: &[String],
    output: Output,
) -> anyhow::Result<()> {
    let machine = Machine::examine()?;
    let bytes = invitation::read_secret_or_input(&args.invitation)?;
    let mut node_files = if bytes.get(257..262) == Some(b"ustar") {
        ensure!(
            args.host.is_empty() && args.cluster_file.is_none(),
            "the file of a first node has its host and its unsealer already: leave out --host and --cluster-file"
        );
        from_bundle(&bytes).with_context(|| format!("in {}", args.invitation.display()))?
    } else {
        let invitation = invitation::parse_invitation(&bytes, &args.invitation)?;
        from_invitation(&machine, args, &invitation, addresses, output).await?
    };
    let config: Table =
        str::from_utf8(node_files[0].content.as_deref().map_or(&[][..], |it| it))?.parse()?;
    let is_installed = Machine::has_node(&config)?;
    let config =
        if is_installed { fs::read_to_string(absolute(CONFIG_PATH))?.parse()? } else { config };
    node_files.extend(credential_drop_in(&config)?);

    // The configuration comes last, so that a run that was interrupted can be repeated.
    node_files.rotate_left(1);
    node_files.iter().try_for_each(|file| machine.add(file, is_installed))?;
    machine.create_directories(&config);
    start_service(&config)?;

    let (node_id, path) = (setting(&config, "node.id"), absolute(CONFIG_PATH));
    if output.is_json() {
        return output.json(&json!({ "node_id": node_id, "config": path }));
    }
    if is_installed {
        eprintln!("The node was installed already, and its files are as they were.");
    }
    let node_id = node_id.and_then(Value::as_integer).unwrap_or_default();
    output.print_text(format!("node {node_id} runs with {}", path.display()))
}

fn absolute(path: &str) -> PathBuf {
    Path::new("/").join(path)
}

/// Returns the value of a key such as `node.id`.
fn setting<'a>(config: &'a Table, key: &str) -> Option<&'a Value> {
    let (section, name) = key.split_once('.')?;
    config.get(section)?.get(name)
}

/// Takes the files of a node from the archive that `tls init` has written. Its paths are not trusted.
fn from_bundle(bytes: &[u8]) -> anyhow::Result<Vec<NodeFile>> {
    let mut entries = BTreeMap::new();
    for entry in tar::Archive::new(bytes).entries()? {
        let (mut entry, mut content) = (entry?, Zeroizing::new(Vec::new()));
        entry.read_to_end(&mut content)?;
        entries.insert(entry.path()?.display().to_string(), content);
    }
    let read = |path: &str| entries.get(path).with_context(|| format!("it lacks {path}"));
    let config = str::from_utf8(read(CONFIG_PATH)?)?;
    let id = setting(&config.parse()?, "node.id").and_then(Value::as_integer);
    let id = NodeId::new(id.context("its configuration has no node.id")?.try_into()?)?;
    let drop_in = entries.get(DROP_IN_PATH).map(|it| str::from_utf8(it)).transpose()?;
    node_files(id, config, drop_in, |name| read(&format!("{CERTIFICATE_DIR}/{name}")).cloned())
}

/// Creates the node's private key, and gets its certificate and the other members' settings.
async fn from_invitation(
    machine: &Machine,
    args: &JoinArgs,
    invitation: &Invitation,
    addresses: &[String],
    output: Output,
) -> anyhow::Result<Vec<NodeFile>> {
    let (node, hosts) = plan_node(args, invitation)?;
    let folder = absolute(CERTIFICATE_DIR);
    let (_, config) = base_config(invitation, &node, &folder, None);
    let file = args.cluster_file.as_deref().map(read_file).transpose()?;
    let unsealer = file.and_then(|file| Install(file.install?).unsealer_setting());
    let unsealer =
        unsealer.map(|it| ConfigSetting::parse(&it).map_err(anyhow::Error::msg)).transpose()?;
    let config = settings::merge_into_config(&config, unsealer.as_slice())?;
    // Find every obstacle before the invitation is used up.
    credential_drop_in(&config.parse()?)?;
    if Machine::has_node(&config.parse()?)? {
        return node_files(node.id, &config, None, |name| files::read_secret(&folder.join(name)));
    }

    for directory in node_files(node.id, "", None, |_| Ok(Zeroizing::default()))? {
        if directory.content.is_none() {
            machine.add(&directory, false)?;
        }
    }
    let key = load_or_create_private_key(&folder.join(format!("{}-key.pem", node.name)))?;
    let request = key.create_signing_request(&tls::host_names(&hosts))?;
    let issued = request_node_certificate(invitation, addresses, request, output).await?;
    let mut inherited = ConfigSetting::from_json_map(&issued.settings)?;
    for (key, address) in &issued.listeners {
        let address = listener_like(address.parse()?, invitation)?;
        inherited
            .push(ConfigSetting::parse(&format!("{key}={address}")).map_err(anyhow::Error::msg)?);
    }
    for key in issued.manual_settings.keys().filter(|key| *key != "unsealers" || unsealer.is_none())
    {
        let advice =
            if key == "unsealers" { "Name your file with --cluster-file, or add" } else { "Add" };
        eprintln!(
            "warning: the other members have the setting {}, and this node does not. {advice} it to /{CONFIG_PATH}",
            printable(key)
        );
    }
    let config = settings::merge_into_config(&config, &inherited)?;
    node_files(node.id, &config, settings::unit_drop_in(&inherited).as_deref(), |name| {
        Ok(Zeroizing::new(match name {
            "ca.pem" => invitation.ca.clone().into_bytes(),
            _ if name.ends_with("-key.pem") => key.to_pem().as_bytes().to_vec(),
            _ => issued.certificate.clone().into_bytes(),
        }))
    })
}

/// Returns the address on which this node listens if another member listens on `theirs`.
fn listener_like(theirs: SocketAddr, invitation: &Invitation) -> anyhow::Result<SocketAddr> {
    if theirs.ip().is_unspecified() || theirs.ip().is_loopback() {
        return Ok(theirs);
    }
    let own = own_address(&invitation.join)?.first().map(|it| it.parse::<IpAddr>()).transpose()?;
    Ok((own.unwrap_or(Ipv4Addr::LOCALHOST.into()), theirs.port()).into())
}

/// Returns the drop-in with which systemd decrypts the keys of the unsealers, if any has a credential.
fn credential_drop_in(config: &Table) -> anyhow::Result<Option<NodeFile>> {
    let unsealers = config.get("unsealers").and_then(Value::as_array).into_iter().flatten();
    let mut lines = Vec::new();
    for name in unsealers.filter_map(|it| it.get("credential")?.as_str()) {
        let is_plain = name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
        ensure!(
            is_plain,
            "the name of a credential must have only letters, digits, `.`, `_` and `-`"
        );
        let path = format!("/etc/strongroom/{name}.cred");
        ensure!(
            Path::new(&path).exists(),
            "the unsealer needs its key: first run `sudo systemd-creds encrypt --with-key=tpm2 --name={name} KEY-FILE {path}`"
        );
        lines.push(format!("LoadCredentialEncrypted={name}:{path}\n"));
    }
    Ok((!lines.is_empty()).then(|| NodeFile {
        path: CREDENTIAL_DROP_IN.to_owned(),
        owner: "root",
        mode: 0o644,
        content: Some(Zeroizing::new(format!("[Service]\n{}", lines.concat()).into_bytes())),
    }))
}

/// A machine that has the package, with the ids of the service's user and group.
struct Machine {
    user: u32,
    group: u32,
}

impl Machine {
    fn examine() -> anyhow::Result<Self> {
        ensure!(rustix::process::geteuid().is_root(), "--install needs root: run it with sudo");
        ensure!(
            Path::new("/run/systemd/system").exists(),
            "--install needs a machine that runs systemd"
        );
        let id = |flag| {
            let printed = Command::new("id").args([flag, SERVICE_USER]).output().ok()?.stdout;
            str::from_utf8(&printed).ok()?.trim().parse().ok()
        };
        let (user, group) = id("-u")
            .zip(id("-g"))
            .context("there is no user strongroom: install the package first")?;
        Ok(Self { user, group })
    }

    /// Returns whether the machine has the node of this configuration already. Fails if it has the
    /// configuration or the data of another.
    fn has_node(config: &Table) -> anyhow::Result<bool> {
        let path = absolute(CONFIG_PATH);
        if path.exists()
            && HEXLOWER.encode(&Sha256::digest(fs::read(&path)?)) != EXAMPLE_CONFIG_SHA256
        {
            let present: Table =
                fs::read_to_string(&path).unwrap_or_default().parse().unwrap_or_default();
            let is_same = |key| setting(&present, key) == setting(config, key);
            ensure!(
                is_same("cluster.id") && is_same("node.id"),
                "{} is not the configuration of this node, so nothing was changed. If its node is no \
                 member any more, stop it, and move this file and /var/lib/strongroom away",
                path.display()
            );
            return Ok(true);
        }
        let id = setting(config, "node.id").and_then(Value::as_integer).unwrap_or_default();
        let own = [
            "node".to_owned(),
            "ca.pem".to_owned(),
            format!("node-{id}.pem"),
            format!("node-{id}-key.pem"),
        ];
        let is_foreign = |name: &str| {
            !own.iter().any(|it| it == name) && name != "lost+found" && !name.starts_with('.')
        };
        let folders = ["var/lib/strongroom", CERTIFICATE_DIR].map(|it| fs::read_dir(absolute(it)));
        let mut entries = folders.into_iter().flatten().flatten().flatten();
        match entries.find(|it| is_foreign(&it.file_name().to_string_lossy())) {
            Some(found) => bail!(
                "{} can belong to another node, so nothing was changed. If that node is no member any \
                 more, move /var/lib/strongroom away",
                found.path().display()
            ),
            None => Ok(false),
        }
    }

    /// Creates a file or directory. What an installed node has already is left as it is.
    fn add(&self, file: &NodeFile, is_installed: bool) -> anyhow::Result<()> {
        let path = absolute(&file.path);
        let present = path.symlink_metadata().ok();
        if is_installed && present.is_some() {
            return Ok(());
        }
        // The service's user could point a link at a file that only root may change.
        let is_link = present.is_some_and(|it| it.is_symlink());
        ensure!(
            !is_link || !file.path.starts_with(CERTIFICATE_DIR),
            "{} is a link",
            path.display()
        );
        match &file.content {
            None => fs::create_dir_all(&path)?,
            Some(content) if fs::read(&path).is_ok_and(|it| it == **content) => {}
            Some(content) => {
                fs::create_dir_all(path.parent().context("a file has a directory")?)?;
                let is_ours = file.path == CONFIG_PATH || file.path.starts_with(CERTIFICATE_DIR);
                ensure!(
                    is_ours || !path.exists(),
                    "{} exists, and has other content: move it away",
                    path.display()
                );
                files::write(&path, content, FilePrivacy::Owner, OverwritePolicy::Replace)?;
            }
        }
        let owner = if file.owner == SERVICE_USER { self.user } else { 0 };
        lchown(path.canonicalize()?, Some(owner), Some(self.group))?;
        Ok(fs::set_permissions(&path, Permissions::from_mode(file.mode))?)
    }

    /// Creates the directories for backups, the archive and feeds, if their parents exist.
    fn create_directories(&self, config: &Table) {
        let directories = config.values().filter_map(|section| section.get("directory")?.as_str());
        for directory in directories.map(Path::new).filter(|it| it.is_absolute() && !it.exists()) {
            let created = fs::create_dir(directory)
                .and_then(|()| lchown(directory, Some(self.user), Some(self.group)));
            if let Err(error) = created {
                eprintln!(
                    "warning: can't create {} ({error}): mount it for the user strongroom, and restart the node",
                    directory.display()
                );
            }
        }
    }
}

/// Starts the service now and at each boot, and waits until the node answers.
fn start_service(config: &Table) -> anyhow::Result<()> {
    for arguments in [&["daemon-reload"][..], &["enable", "--quiet", "--now", "strongroom"]] {
        let status =
            Command::new("systemctl").args(arguments).status().context("can't run systemctl")?;
        ensure!(status.success(), "`systemctl {}` has failed", arguments.join(" "));
    }
    let monitor = setting(config, "listen.monitor").and_then(Value::as_str).unwrap_or_default();
    let mut monitor: SocketAddr = monitor.parse().context("listen.monitor is no address")?;
    if monitor.ip().is_unspecified() {
        monitor.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    health::wait_for_yes(monitor, ("livez", "running"), START_TIME, START_TIME)
        .context("the node does not start: see `journalctl --unit strongroom`")
}
