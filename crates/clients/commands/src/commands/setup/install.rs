//! The table `[install]` of the file that describes a cluster.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use serde::Deserialize;

use crate::{commands::tls::config::DEFAULT_CLIENT_PORT, shares::choose_threshold};

/// The machines and people of a new cluster.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Install {
    /// The host names of the first nodes.
    pub(super) hosts: Vec<String>,
    /// A DNS name that has the addresses of all hosts.
    shared_name: Option<String>,
    /// The public key of each share holder, or the path of a file with it, by the holder's name.
    pub(super) holders: BTreeMap<String, String>,
    /// The number of holders who unseal a node, if it is not a majority.
    threshold: Option<u32>,
    /// The names of the administrators. The first one runs the setup.
    pub(super) administrators: Vec<String>,
    /// One unsealer, with the keys that it has in a node's configuration.
    unsealer: Option<toml::Table>,
    /// Further settings of every node, such as `cluster.region`.
    #[serde(default)]
    settings: toml::Table,
}

impl Install {
    /// The port for the shared name, which follows those for callers, members and monitoring.
    const SHARED_PORT: u16 = DEFAULT_CLIENT_PORT + 3;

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
}

fn flatten(prefix: &str, table: &toml::Table, all: &mut Vec<String>) {
    for (key, value) in table {
        match value {
            toml::Value::Table(inner) => flatten(&format!("{prefix}{key}."), inner, all),
            value => all.push(format!("{prefix}{key}={value}")),
        }
    }
}
