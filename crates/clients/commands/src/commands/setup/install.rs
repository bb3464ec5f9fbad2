//! The table `[install]` of the file that describes a cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Deref,
    path::Path,
};

use anyhow::{Context as _, ensure};
use strongroom_apply_plan::{File, InstallTable};
use strongroom_base::fields::is_loopback_address;

use crate::{
    commands::tls::{bracketed, config::DEFAULT_CLIENT_PORT, without_brackets},
    shares::choose_threshold,
};

/// The table `[install]`, with what follows from it for the nodes and holders.
pub(crate) struct Install(pub(crate) InstallTable);

impl Deref for Install {
    type Target = InstallTable;

    fn deref(&self) -> &InstallTable {
        &self.0
    }
}

impl Install {
    /// The port for the shared name, which follows those for callers, members and monitoring.
    const SHARED_PORT: u16 = DEFAULT_CLIENT_PORT + 3;

    /// Returns the table of a file from which a cluster can be set up.
    pub(super) fn of(file: &File) -> anyhow::Result<Self> {
        let table = file.install.clone();
        let install =
            Self(table.context("the file has no table [install]: see docs/deployment/install.md")?);
        install.check()?;
        install.require_default_ports()?;
        let is_trial = install.addresses().iter().all(|address| is_loopback_address(address));
        ensure!(
            is_trial || file.decides_about_backups(),
            "the file has no backups, so the cluster would create no key. Under [cluster], add \
             `backups = {{ destination = \"LOCATION\" }}`. To run without backups, add \
             `accepted_risks = {{ backups = \"REASON\" }}` there instead"
        );
        Ok(install)
    }

    /// Refuses other ports than those that `setup` writes into the list of members and the profile.
    fn require_default_ports(&self) -> anyhow::Result<()> {
        const ADVICE: &str = "setup uses the default ports. For others, run `strongroom tls init`, \
            `init` and `apply` yourself";
        for host in &self.hosts {
            let has_port = host.contains("]:") || host.matches(':').count() == 1;
            ensure!(!has_port, "give {host} in install.hosts without a port: {ADVICE}");
        }
        let settings = self.stated_settings();
        for (key, port) in [("listen.client", 0), ("listen.peer", 1)] {
            let suffix = format!(":{}", DEFAULT_CLIENT_PORT + port);
            let address = settings.get(key).and_then(toml::Value::as_str);
            ensure!(
                address.is_none_or(|address| address.ends_with(&suffix)),
                "{key} in install.settings must end with {suffix}: {ADVICE}"
            );
        }
        Ok(())
    }

    /// Checks what no single field shows.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        ensure!(!self.hosts.is_empty(), "install.hosts must name a host");
        let hosts = BTreeSet::from_iter(self.hosts.iter().map(|it| it.to_ascii_lowercase()));
        ensure!(hosts.len() == self.hosts.len(), "install.hosts names a host twice");
        ensure!(!self.administrators.is_empty(), "install.administrators must name you");
        ensure!(
            self.shared_name.as_ref().is_none_or(|name| !name.contains([':', '/'])),
            "install.shared_name must be a DNS name, without a port"
        );
        ensure!(
            self.unsealer.is_none() || self.unsealer_name().is_some(),
            "install.unsealer needs a name"
        );
        ensure!(!self.holders.is_empty(), "install.holders must name the holders of the shares");
        self.threshold().map(drop)
    }

    /// Returns the address at which callers reach each host.
    pub(super) fn addresses(&self) -> Vec<String> {
        let address =
            |host: &String| format!("{}:{DEFAULT_CLIENT_PORT}", bracketed(without_brackets(host)));
        self.hosts.iter().map(address).collect()
    }

    /// Returns the values of `--holder`. The files of keys are relative to `folder`.
    pub(super) fn holder_arguments(&self, folder: &Path) -> Vec<String> {
        let argument = |(name, key): (&String, &String)| match folder.join(key) {
            path if path.exists() => format!("{name}={}", path.display()),
            _ => format!("{name}={key}"),
        };
        self.holders.iter().map(argument).collect()
    }

    /// Returns the number of holders who unseal a node.
    pub(super) fn threshold(&self) -> anyhow::Result<u32> {
        choose_threshold(self.holders.len().try_into()?, self.threshold)
            .context("install.threshold")
    }

    pub(super) fn unsealer_name(&self) -> Option<&str> {
        self.unsealer.as_ref()?.get("name")?.as_str()
    }

    /// Returns the nodes' setting for the unsealer, as `KEY=VALUE`.
    pub(crate) fn unsealer_setting(&self) -> Option<String> {
        Some(format!("unsealers=[{}]", toml::Value::Table(self.unsealer.clone()?)))
    }

    /// Returns the address for AWS clients.
    pub(super) fn shared_address(&self) -> Option<String> {
        Some(format!("{}:{}", self.shared_name.as_ref()?, Self::SHARED_PORT))
    }

    /// Returns the settings of every node, as `KEY=VALUE`. A later one replaces an earlier one.
    pub(super) fn node_settings(&self, directories: Vec<String>) -> Vec<String> {
        let mut all = vec![format!("listen.monitor=[::]:{}", DEFAULT_CLIENT_PORT + 2)];
        if let Some(address) = self.shared_address() {
            all.push(format!("cluster.shared_address={address}"));
            all.push(format!("listen.shared=[::]:{}", Self::SHARED_PORT));
        }
        all.extend(directories.into_iter().chain(self.unsealer_setting()));
        flatten("", &self.settings, &mut all);
        all
    }

    /// Returns the nodes' settings that the table itself states, by their dotted keys.
    pub(super) fn stated_settings(&self) -> BTreeMap<String, toml::Value> {
        // The first setting is a default.
        let stated = self.node_settings(Vec::new()).into_iter().skip(1);
        let parse = |setting: String| {
            let (key, value) = setting.split_once('=')?;
            Some((key.to_owned(), value.parse().unwrap_or_else(|_| toml::Value::from(value))))
        };
        stated.filter_map(parse).collect()
    }
}

fn flatten(prefix: &str, table: &toml::Table, all: &mut Vec<String>) {
    for (key, value) in table {
        match value {
            toml::Value::Table(inner) => flatten(&format!("{prefix}{key}."), inner, all),
            value => all.push(format!("{prefix}{key}={value}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(hosts: &str, cluster: &str) -> Option<String> {
        let text = format!(
            "[install]\nhosts = {hosts}\nholders.ann = 'ann.pub'\nadministrators = ['ann']\n[cluster]\n{cluster}"
        );
        let file: File = toml::from_str(&text).unwrap();
        Install::of(&file).err().map(|error| error.to_string())
    }

    #[test]
    fn other_ports_are_refused() {
        for hosts in [
            "['localhost:9000']",
            "['[::1]:9000']",
            "['localhost']\nsettings.listen.client = '0.0.0.0:9000'",
            "['localhost']\nsettings.listen.peer = '0.0.0.0:7400'",
        ] {
            assert!(refusal(hosts, "").unwrap().contains("the default ports"), "{hosts}");
        }
        assert_eq!(refusal("['::1']\nsettings.listen.peer = '0.0.0.0:7401'", ""), None);
    }

    #[test]
    fn only_a_trial_is_set_up_without_a_decision_about_backups() {
        let hosts = "['localhost', 'kms-2']";
        assert!(refusal(hosts, "accepted_risks.manual-unseal = 'on call'").is_some());
        // Each way on that the error names works as it is printed.
        let message = refusal(hosts, "").unwrap();
        let ways = Vec::from_iter(message.split('`').skip(1).step_by(2));
        assert_eq!(ways.len(), 2, "{message}");
        for way in ways {
            assert_eq!(refusal(hosts, way), None, "{way}");
        }
        assert_eq!(refusal("['localhost', '127.0.0.2', '::1']", ""), None);
    }
}
