//! The directory of a development server.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, bail};
use serde::Deserialize;
use strongroom_client::{Client, ClusterId, Config, NodeId, Token};
use strongroom_commands::{
    commands::{apply, dev::DevArgs},
    connect,
    files::{self, FilePrivacy, OverwritePolicy},
    settings::EXPORTED_PROFILE,
};
use strongroom_net::{CaDirectory, HostNames, IssuedFiles, ValidityPeriod};

use super::{
    emulator::{RegionLink, node_settings},
    ports::DevPorts,
};
use crate::emulated;

/// Timeout of each call to the development node.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The prefix of the names of an emulator's own users and policies, which keeps them apart from
/// those of tests.
pub(super) const OWN_PREFIX: &str = "strongroom-";

/// The directory of a development server, and the paths of the files in it.
pub(crate) struct DevDirectory {
    path: PathBuf,
    /// Whether the directory belongs to an emulator's node.
    pub(super) is_emulated: bool,
}

/// The addresses that the node writes to `endpoints.json` after it has started.
#[derive(Deserialize)]
pub(crate) struct Endpoints {
    /// The host and port at which the node accepts gRPC clients, AWS clients and browsers.
    pub(crate) client: String,
    /// The address of the node's HTTP listener for metrics and health probes.
    pub(crate) monitor: String,
    /// The id of the process that wrote the file, by which a file from an earlier run is
    /// recognised.
    pid: u32,
}

impl DevDirectory {
    /// Returns the directory of an emulator's node, which need not exist yet.
    pub(super) fn emulated(path: PathBuf) -> Self {
        Self { path, is_emulated: true }
    }

    /// Creates whatever is missing in `folder`, and writes the node's configuration. `links` is set
    /// only for an emulator's node.
    pub(super) fn prepare(
        folder: &Path,
        args: &DevArgs,
        ports: &DevPorts,
        links: Option<&[RegionLink]>,
    ) -> anyhow::Result<Self> {
        if links.is_none() {
            emulated::require_outside_emulator(folder)?;
        }
        files::create_private_directory(folder)?;
        let folder = fs::canonicalize(folder)
            .with_context(|| format!("can't open the directory {}", folder.display()))?;
        let home = Self { path: folder, is_emulated: links.is_some() };
        let ca = home.load_or_create_ca()?;
        home.write_node_config(ca.cluster(), args, ports, links)?;
        // A file left by an earlier run has the wrong ports.
        match fs::remove_file(home.endpoints_file()) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(error).context("can't remove the endpoints of an earlier run")
            }
            _ => Ok(home),
        }
    }

    /// Loads the CA, or creates it together with a node's and an operator's certificate.
    fn load_or_create_ca(&self) -> anyhow::Result<CaDirectory> {
        let folder = self.path.join("tls");
        if folder.exists() {
            return Ok(CaDirectory::load(&folder)?);
        }
        if fs::read_dir(&self.path)?.next().is_some() {
            bail!(
                "{} is not empty, and no development server created it: use another directory",
                self.path.display()
            );
        }
        // Create the certificates in a temporary directory and then rename it, so that an
        // interrupted start leaves no partial set.
        let making = tempfile::tempdir_in(&self.path).context("can't make a directory")?;
        let mut random = [0; 16];
        getrandom::fill(&mut random).context("the system gives no random bytes")?;
        let valid = ValidityPeriod::days(SystemTime::now(), ValidityPeriod::CA_DAYS);
        let id = if self.is_emulated {
            emulated::emulator_cluster_id(random)
        } else {
            ClusterId::from_random(random)
        };
        let ca = CaDirectory::create(making.path(), id, valid)?;
        ca.issue_node(making.path(), NodeId::new(1)?, &certificate_names(&[]), valid)?;
        ca.issue_operator(making.path(), "developer", valid)?;
        fs::rename(making.keep(), &folder).context("can't rename the certificates' directory")?;
        Ok(CaDirectory::load(&folder)?)
    }

    /// Renews the node's certificate so that it is also valid for these hosts.
    pub(crate) fn add_certificate_hosts(&self, hosts: &[String]) -> anyhow::Result<()> {
        if !hosts.is_empty() {
            let (folder, valid) = (
                self.path.join("tls"),
                ValidityPeriod::days(SystemTime::now(), ValidityPeriod::CA_DAYS),
            );
            CaDirectory::load(&folder)?
                .renew(
                    &IssuedFiles::named(&folder, "node-1"),
                    Some(certificate_names(hosts)),
                    valid,
                )
                .context("--host")?;
        }
        Ok(())
    }

    /// Returns the line of `[cluster]` for a setting that can't change after the first start. Fails
    /// if `given` differs from the earlier value.
    fn permanent_setting_line(
        &self,
        name: &str,
        given: Option<String>,
        default: &str,
    ) -> anyhow::Result<String> {
        let mut value = given.clone().unwrap_or_else(|| default.to_owned());
        if self.init_token_path().exists() || self.share_path().exists() {
            // If the file is lost, the node itself compares the setting with its data.
            if let Ok(text) = fs::read_to_string(self.node_config_path()) {
                let earlier: toml::Table =
                    strongroom_files::toml_text::parse_with(&text, str::parse)
                        .context("node.toml is damaged: delete it")?;
                let earlier =
                    earlier.get("cluster").and_then(|cluster| cluster.get(name)?.as_str());
                earlier.unwrap_or(default).clone_into(&mut value);
            }
        }
        if given.is_some_and(|given| given != value) {
            bail!(
                "this directory has the {name} {value}: leave out --{name}, or use another --dir"
            );
        }
        Ok(format!("{name} = {}\n", toml::Value::from(value)))
    }

    /// Writes `node.toml` for a development cluster of one node, with the chosen ports.
    fn write_node_config(
        &self,
        cluster: ClusterId,
        args: &DevArgs,
        ports: &DevPorts,
        links: Option<&[RegionLink]>,
    ) -> anyhow::Result<()> {
        let (listen, peer, monitor) = (ports.client, ports.peer.address, ports.monitor.address);
        let region = args.region.as_ref().map(|region| region.as_str().to_owned());
        let region = self.permanent_setting_line("region", region, "local")?;
        let account = args.account.as_ref().map(ToString::to_string);
        let account = self.permanent_setting_line("account", account, "000000000000")?;
        let emulator_settings = links.map(node_settings).unwrap_or_default();
        let text = format!(
            "data_dir = \"data\"\n\
             [node]\nid = 1\nname = \"dev\"\n\
             [cluster]\nid = \"{cluster}\"\n{region}{account}\
             [[cluster.members]]\nid = 1\nname = \"dev\"\naddress = \"{peer}\"\n\
             [listen]\nclient = \"{listen}\"\npeer = \"{peer}\"\nmonitor = \"{monitor}\"\n\
             [tls]\n\
             certificate = \"tls/node-1.pem\"\nkey = \"tls/node-1-key.pem\"\nca = \"tls/ca.pem\"\n\
             [backup]\ndirectory = \"backups\"\n\
             [transit]\nenabled = true\n\
             [log]\nlevel = {}\n{emulator_settings}",
            toml::Value::from(args.log_level.as_str())
        );
        files::write(
            &self.node_config_path(),
            text.as_bytes(),
            FilePrivacy::Usual,
            OverwritePolicy::Replace,
        )
    }

    /// Returns the addresses of this process's node, or `None` until it has reported them.
    pub(crate) fn endpoints(&self) -> anyhow::Result<Option<Endpoints>> {
        let text = match fs::read(self.endpoints_file()) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).context("can't read the node's endpoints"),
        };
        let mut endpoints: Endpoints =
            serde_json::from_slice(&text).context("the node's endpoints can't be read")?;
        // Use the loopback address instead of the wildcard address, which no certificate names.
        endpoints.client = match endpoints.client.rsplit_once(':') {
            Some(("0.0.0.0" | "[::]", port)) => format!("127.0.0.1:{port}"),
            _ => endpoints.client,
        };
        Ok((endpoints.pid == std::process::id()).then_some(endpoints))
    }

    /// Writes the command-line profiles, including `user`, `administrator` and `dev`.
    pub(crate) fn write_profiles(&self, address: &str, has_dev_token: bool) -> anyhow::Result<()> {
        let profile = |name: &str, token: &str| {
            format!(
                "\n[profiles.{name}]\naddress = [\"{address}\"]\nca = \"tls/ca.pem\"\n\
                 token_file = \"{token}\"\n"
            )
        };
        let default = if self.is_emulated { "dev" } else { "user" };
        let text = format!(
            "# Profiles of a development server.\ndefault_profile = \"{default}\"\n{}{}{}{}",
            profile("user", "user-token.txt"),
            profile("administrator", "administrator-token.txt"),
            profile("dev", "strongroom-dev-token.txt"),
            profile(
                EXPORTED_PROFILE,
                if has_dev_token { "strongroom-dev-token.txt" } else { "user-token.txt" }
            ),
        );
        files::write(
            &self.profiles_path(),
            text.as_bytes(),
            FilePrivacy::Usual,
            OverwritePolicy::Replace,
        )
    }

    /// Returns the name of a user or policy that the server creates for itself, with a prefix in an
    /// emulator.
    pub(super) fn own_name(&self, name: &str) -> String {
        format!("{}{name}", if self.is_emulated { OWN_PREFIX } else { "" })
    }

    /// Returns a client of the development node that authenticates with the token, or else with the
    /// operator's certificate.
    pub(super) fn client(&self, address: &str, token: Option<Token>) -> anyhow::Result<Client> {
        let mut config = Config::new([address], files::read_pem(&self.ca_certificate_path())?)?
            .with_timeout(CALL_TIMEOUT);
        // Present the operator's certificate only without a token, since only the ceremonies need
        // it. A test can revoke it, and every other call would then fail.
        if token.is_none() {
            config = config.with_identity(connect::read_identity(
                &self.operator_identity_paths().0,
                &self.operator_identity_paths().1,
            )?);
        }
        config.token = token;
        Ok(Client::new(&config)?)
    }

    /// Returns a client of the development node that authenticates with the token in this file.
    pub(super) fn client_with_token_file(
        &self,
        address: &str,
        token_file: &Path,
    ) -> anyhow::Result<Client> {
        self.client(address, Some(Token::new(&files::read_secret_text(token_file)?)?))
    }

    /// Whether `file` is the `--apply` file that was last applied to this directory.
    pub(super) fn has_seed(&self, file: &apply::File) -> bool {
        fs::read_to_string(self.seed_digest_path()).is_ok_and(|digest| digest == file.digest)
    }

    /// Returns the path of the file with the digest of the `--apply` file that was last applied.
    pub(super) fn seed_digest_path(&self) -> PathBuf {
        self.path.join("applied.sha256")
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.path
    }

    pub(crate) fn node_config_path(&self) -> PathBuf {
        self.path.join("node.toml")
    }

    pub(crate) fn gateway_config_path(&self) -> PathBuf {
        self.path.join("s3.toml")
    }

    /// Returns the path of `client.toml`, which has the command line's profiles for this
    /// development server.
    pub(crate) fn profiles_path(&self) -> PathBuf {
        self.path.join("client.toml")
    }

    pub(crate) fn ca_certificate_path(&self) -> PathBuf {
        self.path.join("tls").join("ca.pem")
    }

    /// Returns the path of the AWS credentials file, in the format that AWS tools read.
    pub(crate) fn aws_credentials_path(&self) -> PathBuf {
        self.path.join("aws-credentials")
    }

    /// Returns the paths of the operator's certificate and private key.
    pub(crate) fn operator_identity_paths(&self) -> (PathBuf, PathBuf) {
        let folder = self.path.join("tls");
        (folder.join("operator-developer.pem"), folder.join("operator-developer-key.pem"))
    }

    /// Returns the path of the file with the shares that unseal the development node, one on each
    /// line.
    pub(crate) fn share_path(&self) -> PathBuf {
        self.path.join("share.txt")
    }

    /// Returns the path of the token with which an interrupted initialisation of the cluster can be
    /// retried.
    pub(crate) fn init_token_path(&self) -> PathBuf {
        self.path.join("init-token")
    }

    pub(crate) fn administrator_token_path(&self) -> PathBuf {
        self.path.join("administrator-token.txt")
    }

    pub(crate) fn user_token_path(&self) -> PathBuf {
        self.path.join("user-token.txt")
    }

    /// Returns the path of `endpoints.json`, in which the running node reports the addresses that
    /// it listens on.
    fn endpoints_file(&self) -> PathBuf {
        self.path.join("data").join("endpoints.json")
    }
}

/// Returns the names for a development node's TLS certificate: `localhost`, the loopback addresses
/// and `hosts`.
fn certificate_names(hosts: &[String]) -> HostNames {
    let mut names = HostNames::default();
    for host in
        ["localhost", "127.0.0.1", "::1"].into_iter().chain(hosts.iter().map(String::as_str))
    {
        match host.parse() {
            Ok(ip) => names.ips.push(ip),
            Err(_) => names.dns.push(host.to_owned()),
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prepare(folder: &Path) -> anyhow::Result<DevDirectory> {
        use clap::{Args as _, FromArgMatches as _};
        let defaults = DevArgs::augment_args(clap::Command::new("dev")).get_matches_from([
            "dev",
            "--listen=127.0.0.1:0",
            "--monitor=127.0.0.1:0",
        ]);
        let args = DevArgs::from_arg_matches(&defaults)?;
        DevDirectory::prepare(folder, &args, &DevPorts::choose(&args)?, None)
    }

    #[test]
    fn a_directory_of_something_else_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("thesis.txt"), "x").unwrap();
        assert!(prepare(folder.path()).is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_second_start_finds_the_same_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let ca = |home: &DevDirectory| fs::read(home.ca_certificate_path()).unwrap();
        let first = ca(&prepare(folder.path()).unwrap());
        assert_eq!(first, ca(&prepare(folder.path()).unwrap()));
    }

    #[test]
    fn the_endpoints_of_another_process_are_not_ours() {
        let folder = tempfile::tempdir().unwrap();
        let home = prepare(folder.path()).unwrap();
        assert!(home.endpoints().unwrap().is_none());
        fs::create_dir(folder.path().join("data")).unwrap();
        let text =
            r#"{"client":"127.0.0.1:1","peer":"127.0.0.1:2","monitor":"127.0.0.1:3","pid":0}"#;
        fs::write(home.endpoints_file(), text).unwrap();
        assert!(home.endpoints().unwrap().is_none());
    }
}
