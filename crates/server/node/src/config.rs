//! Configuration of a node.

pub mod kmip;
mod raft;
pub mod rates;
pub(crate) mod shared;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
};

use http::uri::Authority;
use serde::{Deserialize, Serialize};
use strongroom_base::{AccountId, ClusterId, KeyId, NodeId, limits};
use strongroom_crypto::KeyMaterial;
use strongroom_files::configuration::{self, listen_address};
use strongroom_model::Partition;
pub use strongroom_server_common::{
    configuration::{ConfigError, ConfigSources, TlsConfig},
    logging::LogFormat,
};
use strongroom_server_common::{
    configuration::{invalid_config_value, require},
    logging::LogSettings,
};

use self::rates::OperationRates;

pub use self::raft::{RaftConfig, RaftTimes};

/// Prefix of environment variables: `STRONGROOM_SERVER__LISTEN__CLIENT` is
/// `listen.client`.
pub const ENVIRONMENT_PREFIX: &str = "STRONGROOM_SERVER";
/// The prefixes of log targets that a filter can name: those of Strongroom's crates and of its
/// libraries.
const LOG_TARGETS: [&str; 7] =
    ["strongroom", "h2", "hyper", "openraft", "rustls", "tonic", "tower"];

/// Configuration of a node.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The directory that holds everything that the node stores.
    pub data_dir: PathBuf,
    /// This node's id, name and addresses.
    pub node: NodeConfig,
    /// The cluster that this node belongs to.
    pub cluster: ClusterConfig,
    /// The addresses on which the node listens for callers, members, monitoring and KMIP.
    pub listen: ListenConfig,
    /// The node's TLS certificate, private key and trusted CAs.
    pub tls: TlsConfig,
    /// A separate certificate for the KMIP listener.
    #[serde(default)]
    pub kmip: Option<crate::config::kmip::KmipConfig>,
    /// Raft's timeouts, snapshots and leader preference.
    #[serde(default)]
    pub raft: RaftConfig,
    /// Limits that depend on the machine.
    #[serde(default)]
    pub limits: LimitsConfig,
    /// Where scheduled backups may go.
    #[serde(default)]
    pub backup: BackupConfig,
    /// Where the archive of the audit log may be.
    #[serde(default)]
    pub audit: PlaceConfig,
    /// Where feeds may send audit events.
    #[serde(default)]
    pub feeds: FeedsConfig,
    /// The level and format of the node's diagnostic log.
    #[serde(default)]
    pub log: LogConfig,
    /// The web console.
    #[serde(default)]
    pub console: ConsoleConfig,
    /// Vault's transit API.
    #[serde(default)]
    pub transit: TransitConfig,
    /// Other clusters that can have the same multi-Region keys.
    #[serde(default)]
    pub regions: Vec<RegionConfig>,
    /// How this node reaches the cluster's unsealers.
    #[serde(default)]
    pub unsealers: Vec<strongroom_unsealer::UnsealerConfig>,
    /// Where to send the OTLP spans of requests.
    #[serde(default)]
    pub traces: Option<strongroom_traces::TracesConfig>,
    /// The settings as the file, the environment and the flags gave them. They contain no secret,
    /// because a configuration names only the files of secrets.
    #[serde(skip)]
    pub given: serde_json::Value,
    /// Whether `strongroom dev` runs the node, which alone can set this. The console then says so.
    #[serde(skip)]
    pub is_development: bool,
    /// Predetermined keys for a development server. Only `strongroom dev` sets them: no file,
    /// variable or request can.
    #[serde(skip)]
    pub fixed_keys: FixedKeys,
    /// Whether the node runs behind `strongroom dev --emulator`, which alone can set this. The node
    /// then marks the ids of access keys, accepts `alias/aws/…`, and elects itself immediately. It
    /// checks every request as usual.
    #[serde(skip)]
    pub is_emulated: bool,
}

/// Predetermined secrets that a development server uses in place of random ones.
#[derive(Clone, Default)]
pub struct FixedKeys {
    /// The id and material for keys that are created with a client token `NAME-NUMBER`, by `NAME`.
    pub keys: Arc<BTreeMap<String, FixedKey>>,
    /// The access key that `CreateAccessKey` creates while this is set.
    pub access_key: Arc<parking_lot::Mutex<Option<strongroom_crypto::AccessKey>>>,
}

/// The predetermined id and material of one key of a development server. Either may be left random.
type FixedKey = (Option<KeyId>, Option<KeyMaterial>);

impl std::fmt::Debug for FixedKeys {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.keys.len().fmt(formatter)
    }
}

/// How to reach another region: a cluster with the same account and partition.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RegionConfig {
    /// The other cluster's `cluster.region`.
    pub name: String,
    /// The client addresses (`host:port`) of its nodes, not of fronts.
    #[serde(deserialize_with = "configuration::list")]
    pub nodes: Vec<String>,
    /// The file with the CA of the other cluster's certificates.
    pub ca: PathBuf,
    /// The file with a token or access key of the user that this region has in the other cluster.
    pub token: PathBuf,
}

/// The section `[node]`: this node's id, name and addresses.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// The node id, as in the node's certificate.
    pub id: NodeId,
    /// The node's display name.
    #[serde(default)]
    pub name: String,
    /// The address (`host:port`) at which the other members reach the peer listener. If empty, this
    /// node's entry in `cluster.members` is used.
    #[serde(default)]
    pub address: String,
    /// The address (`host:port`) at which callers and browsers reach the client listener. If empty,
    /// it is the host of the peer address with the port of `listen.client`.
    #[serde(default)]
    pub client_address: String,
}

/// The section `[cluster]`: the cluster's identity and its initial members.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterConfig {
    /// The cluster's UUID, as in each of its certificates.
    pub id: ClusterId,
    /// The account id in the ARNs of the cluster's keys: twelve digits.
    #[serde(default = "default_account")]
    pub account: AccountId,
    /// Region, as in ARNs.
    #[serde(default = "default_region")]
    pub region: String,
    /// Partition, as in ARNs.
    #[serde(default = "default_partition")]
    pub partition: String,
    /// The initial members, which must be the same on every node. A node that joins needs none.
    #[serde(default)]
    pub members: Vec<MemberConfig>,
    /// Peer addresses of members of a running cluster that this node is to join.
    #[serde(default, deserialize_with = "configuration::list")]
    pub join: Vec<String>,
    /// Minutes without a sign of life after which the leader removes a member, if at least three others
    /// remain; 0: never.
    #[serde(default)]
    pub remove_dead_after_minutes: u32,
    /// The address (`host:port`) at which AWS clients reach the cluster even if a machine is lost: a
    /// DNS name for all nodes or fronts, or a load balancer.
    #[serde(default, deserialize_with = "shared_address")]
    pub shared_address: String,
}

/// One of the cluster's initial members.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberConfig {
    /// The member's node id, as in its certificate.
    pub id: NodeId,
    /// The member's display name.
    #[serde(default)]
    pub name: String,
    /// The member's peer address (`host:port`), as this node dials it.
    pub address: String,
}

/// The section `[listen]`: the addresses that the node listens on.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListenConfig {
    /// The address for callers: gRPC, and HTTP for AWS clients.
    #[serde(deserialize_with = "listen_address")]
    pub client: SocketAddr,
    /// The address for gRPC between members.
    #[serde(deserialize_with = "listen_address")]
    pub peer: SocketAddr,
    /// The HTTP address for metrics, health checks and status.
    #[serde(deserialize_with = "listen_address")]
    pub monitor: SocketAddr,
    /// The address for KMIP clients. KMIP is off if it is not set.
    #[serde(default, deserialize_with = "optional_listen_address")]
    pub kmip: Option<SocketAddr>,
    /// A second address for callers, which accepts connections only while the node is ready. A client
    /// of a DNS name for all nodes then tries the next one.
    #[serde(default, deserialize_with = "optional_listen_address")]
    pub shared: Option<SocketAddr>,
}

/// Deserialises a listen address that the node's configuration may leave out.
fn optional_listen_address<'de, D: serde::Deserializer<'de>>(
    text: D,
) -> Result<Option<SocketAddr>, D::Error> {
    listen_address(text).map(Some)
}

/// The section `[limits]`: limits that depend on the machine.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsConfig {
    /// Key operations are refused while the data disk has fewer free bytes than this.
    pub disk_reserve_bytes: u64,
    /// The size of the database's read cache.
    pub database_cache_bytes: usize,
    /// The number of threads of the async runtime. 0 means one per core.
    pub worker_threads: usize,
    /// The maximum duration of a shutdown.
    pub shutdown_ms: u64,
    /// The requests per second that one caller may make: `Decrypt=500`, or `*=2000` for each other
    /// operation.
    #[serde(deserialize_with = "configuration::list")]
    pub rates: Vec<String>,
    /// Whether this node asks clients and fronts to send it their key operations, while it leads
    /// and has spare capacity.
    pub prefer_leader: bool,
}

impl Default for LimitsConfig {
    fn default() -> Self {
        Self {
            disk_reserve_bytes: 256 * 1024 * 1024,
            database_cache_bytes: strongroom_storage::StateOptions::default().cache_bytes,
            worker_threads: 0,
            shutdown_ms: 10_000,
            rates: Vec::new(),
            prefer_leader: true,
        }
    }
}

/// The locations that this node allows for scheduled backups or the audit archive.
///
/// The location itself is a setting of the cluster, which administrators change without access to
/// this machine.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct PlaceConfig {
    /// The location may be this directory or one below it. If it is not set, only object stores are
    /// allowed.
    pub directory: Option<PathBuf>,
    /// Whether the location may be an object store without TLS.
    pub allow_http: bool,
}

/// The section `[backup]`: where scheduled backups may go, and how often they are read back.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct BackupConfig {
    /// Backups may go to this directory or one below it. If it is not set, only object stores are
    /// allowed.
    pub directory: Option<PathBuf>,
    /// Whether backups may go to an object store without TLS.
    pub allow_http: bool,
    /// The interval within which the leader rereads the files that the next restore would need.
    pub reread_interval_ms: u64,
}

impl Default for BackupConfig {
    fn default() -> Self {
        Self { directory: None, allow_http: false, reread_interval_ms: 6 * 3_600_000 }
    }
}

impl BackupConfig {
    /// Returns the locations that are allowed for backups.
    #[must_use]
    pub fn allowed_locations(&self) -> PlaceConfig {
        PlaceConfig { directory: self.directory.clone(), allow_http: self.allow_http }
    }
}

/// The section `[feeds]`: where feeds may send audit events, which they have decrypted.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct FeedsConfig {
    /// Feeds may write to this directory and those below it. If it is not set, they may write to
    /// none.
    pub directory: Option<PathBuf>,
    /// Whether feeds may send to a server or an object store without TLS.
    pub allow_http: bool,
    /// The only servers and object stores that feeds may send to. If it is not set, any are
    /// allowed.
    pub hosts: Option<Vec<String>>,
    /// Whether the files that feeds write are readable by their Unix group.
    pub group_readable: bool,
    /// The size at which a feed's request to a server is full.
    pub request_bytes: usize,
}

impl Default for FeedsConfig {
    fn default() -> Self {
        Self {
            directory: None,
            allow_http: false,
            hosts: None,
            group_readable: false,
            request_bytes: strongroom_audit_export::REQUEST_BYTES,
        }
    }
}

/// The section `[transit]`: Vault's transit API.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct TransitConfig {
    /// Whether the API is served on `listen.client`.
    pub enabled: bool,
}

/// The section `[console]`: the web console.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct ConsoleConfig {
    /// Whether the console is served on `listen.client`.
    pub enabled: bool,
    /// An identity provider with which people sign in.
    pub identity_provider: Option<ConsoleProviderConfig>,
}

/// The identity provider with which people sign in to the console.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ConsoleProviderConfig {
    /// The provider's URL, as it is registered in the cluster.
    pub url: String,
    /// The provider's display name.
    #[serde(default = "default_provider_name")]
    pub name: String,
    /// The console's client id at the provider.
    pub client_id: String,
    /// The file with the console's client secret, if it has one.
    #[serde(default)]
    pub client_secret: Option<PathBuf>,
    /// A file with additional CA certificates to trust for the provider.
    #[serde(default)]
    pub ca: Option<PathBuf>,
    /// The role that people assume when they sign in. If it is not set, they choose among the roles
    /// that trust them.
    #[serde(default)]
    pub role: Option<String>,
    /// Additional scopes to request, such as `groups`.
    #[serde(default)]
    pub scopes: Vec<String>,
    /// Whether a new token without `auth_time` counts as a recent sign-in. `docs/security/threat-model.md`
    /// describes the risk.
    #[serde(default)]
    pub accept_iat: bool,
}

impl Default for ConsoleConfig {
    fn default() -> Self {
        Self { enabled: true, identity_provider: None }
    }
}

/// The section `[log]`: what is logged, and in which format.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogConfig {
    /// Filter in the syntax of `tracing-subscriber`'s `EnvFilter`.
    pub level: String,
    /// The format in which the node writes its diagnostic log.
    pub format: LogFormat,
}

impl LogConfig {
    /// Returns why the filter would hide everything by mistake, if it would. The program then logs
    /// at `info`, so that a misspelt level leaves nobody without a log.
    #[must_use]
    pub fn filter_problem(&self) -> Option<String> {
        configuration::check_log_filter(&self.level, &LOG_TARGETS).err()
    }

    /// Returns the options with which to set up logging.
    pub fn output_options(&self) -> LogSettings<'_> {
        let (level_problem, quiet_library) = (self.filter_problem(), Some("openraft"));
        LogSettings { level: &self.level, level_problem, quiet_library, format: self.format }
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        Self { level: "info".to_owned(), format: LogFormat::Auto }
    }
}

/// Returns the AWS account id that ARNs have if `cluster.account` is not set.
fn default_account() -> AccountId {
    "000000000000".parse().expect("twelve digits")
}

/// Returns the region that ARNs have if `cluster.region` is not set.
fn default_region() -> String {
    "local".to_owned()
}

/// Returns the name that the console shows for an identity provider without a configured name.
fn default_provider_name() -> String {
    "your organisation".to_owned()
}

/// Returns the partition that ARNs have if `cluster.partition` is not set.
fn default_partition() -> String {
    Partition::AWS.to_owned()
}

impl Config {
    /// Loads and validates the configuration.
    ///
    /// # Errors
    ///
    /// A [`ConfigError`] that names the key and says what would be valid.
    pub fn load(sources: &ConfigSources) -> Result<Self, ConfigError> {
        let (config, given) = sources.read_with_given::<Self>(ENVIRONMENT_PREFIX)?;
        let mut config = Self { given, ..config };
        let paths = config.tls.paths_mut().into_iter().chain([&mut config.data_dir]);
        let region_paths = config.regions.iter_mut().flat_map(|it| [&mut it.ca, &mut it.token]);
        let provider_paths = config.console.identity_provider.iter_mut();
        let provider_paths =
            provider_paths.flat_map(|it| [&mut it.client_secret, &mut it.ca]).flatten();
        let paths = paths
            .chain(&mut config.backup.directory)
            .chain(&mut config.audit.directory)
            .chain(&mut config.feeds.directory)
            .chain(config.kmip.iter_mut().flat_map(|it| [&mut it.certificate, &mut it.key]))
            .chain(config.traces.iter_mut().flat_map(|it| &mut it.ca))
            .chain(
                config
                    .unsealers
                    .iter_mut()
                    .flat_map(strongroom_unsealer::UnsealerConfig::paths_mut),
            )
            .chain(region_paths);
        sources.resolve_relative_paths(paths.chain(provider_paths));
        config.check()?;
        Ok(config)
    }

    /// Returns the address (`host:port`) at which the other members reach this node.
    #[must_use]
    pub fn peer_address(&self) -> Option<&str> {
        let own = self.cluster.members.iter().find(|member| member.id == self.node.id);
        let configured = Some(self.node.address.as_str()).filter(|address| !address.is_empty());
        configured.or(own.map(|member| member.address.as_str()))
    }

    /// Returns the address (`host:port`) at which callers reach this node, or an empty string if it
    /// is not known.
    #[must_use]
    pub fn client_address(&self) -> String {
        if !self.node.client_address.is_empty() {
            return self.node.client_address.clone();
        }
        let host = self.peer_address().and_then(|address| Some(address.rsplit_once(':')?.0));
        host.map(|host| format!("{host}:{}", self.listen.client.port())).unwrap_or_default()
    }

    /// Returns the node's name, or `node-<id>` if it has none.
    #[must_use]
    pub fn node_name(&self) -> String {
        if self.node.name.is_empty() {
            format!("node-{}", self.node.id)
        } else {
            self.node.name.clone()
        }
    }

    /// Returns the address that this node advertises to the other members, so that they find it
    /// after a move. Empty if there is none.
    ///
    /// The entry in `cluster.members` is used only by a joining node, because it may be right on
    /// this node only.
    #[must_use]
    pub fn advertised_address(&self) -> &str {
        match &self.node.address {
            address if !address.is_empty() => address,
            _ if !self.cluster.join.is_empty() => self.peer_address().unwrap_or_default(),
            _ => "",
        }
    }

    /// Validates all sections of a node's configuration, and names the first invalid key.
    fn check(&self) -> Result<(), ConfigError> {
        self.check_members()?;
        self.raft.check()?;
        self.check_regions()?;
        self.check_unsealers()?;
        require(self.kmip.is_none() || self.listen.kmip.is_some(), "kmip.certificate", || {
            "needs listen.kmip".to_owned()
        })?;
        let region = &self.cluster.region;
        let fits = (1..=32).contains(&region.len())
            && region.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
        require(fits, "cluster.region", || {
            "must have 1 to 32 characters: a-z, 0-9 and '-'. It is part of ARNs".to_owned()
        })?;
        Partition::new(self.cluster.partition.clone())
            .map_err(|error| invalid_config_value("cluster.partition", error.to_string()))?;
        require(self.node.name.len() <= 64, "node.name", || "at most 64 bytes".to_owned())?;
        require((1000..=300_000).contains(&self.limits.shutdown_ms), "limits.shutdown_ms", || {
            "must be from 1000 to 300000".to_owned()
        })?;
        require(self.backup.reread_interval_ms >= 1000, "backup.reread_interval_ms", || {
            "must be at least 1000".to_owned()
        })?;
        require(self.limits.worker_threads <= 256, "limits.worker_threads", || {
            "must be from 0 (one for each core) to 256".to_owned()
        })?;
        require(
            self.limits.database_cache_bytes >= 8 << 20,
            "limits.database_cache_bytes",
            || "must be at least 8388608 (8 MiB)".to_owned(),
        )?;
        require(
            (1024..=16 << 20).contains(&self.feeds.request_bytes),
            "feeds.request_bytes",
            || "must be from 1024 to 16777216 (16 MiB)".to_owned(),
        )?;
        OperationRates::parse(&self.limits.rates)
            .map_err(|problem| invalid_config_value("limits.rates", problem))?;
        tracing_subscriber::EnvFilter::try_new(&self.log.level)
            .map(drop)
            .map_err(|error| invalid_config_value("log.level", error.to_string()))
    }

    /// Validates the configured unsealers, whose names must be unique.
    fn check_unsealers(&self) -> Result<(), ConfigError> {
        let names: BTreeSet<_> = self.unsealers.iter().map(|unsealer| &unsealer.name).collect();
        require(names.len() == self.unsealers.len(), "unsealers.name", || {
            "two unsealers have the same name".to_owned()
        })?;
        self.unsealers.iter().try_for_each(|unsealer| {
            unsealer.check(&self.data_dir).map_err(|error| {
                invalid_config_value("unsealers", format!("{}: {error}", unsealer.name))
            })
        })
    }

    /// Validates the other regions for multi-Region keys: unique names other than this cluster's,
    /// and valid node addresses.
    fn check_regions(&self) -> Result<(), ConfigError> {
        let names: BTreeSet<_> = self.regions.iter().map(|region| &region.name).collect();
        require(names.len() == self.regions.len(), "regions.name", || {
            "two regions have the same name".to_owned()
        })?;
        for region in &self.regions {
            strongroom_model::Region::new(&region.name)
                .map_err(|error| invalid_config_value("regions.name", error.to_string()))?;
            require(region.name != self.cluster.region, "regions.name", || {
                format!("{} is the region of this cluster", region.name)
            })?;
            require(!region.nodes.is_empty(), "regions.nodes", || {
                "must list at least one address".to_owned()
            })?;
            for address in &region.nodes {
                require_host_and_port("regions.nodes", address)?;
            }
        }
        Ok(())
    }

    /// Validates the addresses in `cluster.join`, and that this node has a peer address of its own.
    fn check_join(&self) -> Result<(), ConfigError> {
        for address in &self.cluster.join {
            require_host_and_port("cluster.join", address)?;
        }
        require(self.peer_address().is_some(), "node.address", || {
            "is required with cluster.join: the address (host:port) at which the other members \
             reach this node"
                .to_owned()
        })
    }

    /// Validates `cluster.members`: their number, unique ids and addresses, and that this node is
    /// one of them unless it joins.
    fn check_members(&self) -> Result<(), ConfigError> {
        if !self.node.address.is_empty() {
            require_host_and_port("node.address", &self.node.address)?;
        }
        let members = &self.cluster.members;
        if members.is_empty() && !self.cluster.join.is_empty() {
            return self.check_join();
        }
        require((1..=limits::MEMBERS_MAX).contains(&members.len()), "cluster.members", || {
            format!("must list 1 to {} members, but lists {}", limits::MEMBERS_MAX, members.len())
        })?;
        let ids: BTreeSet<_> = members.iter().map(|member| member.id).collect();
        require(ids.len() == members.len(), "cluster.members", || {
            "two members have the same id".to_owned()
        })?;
        require(ids.contains(&self.node.id), "cluster.members", || {
            format!("node.id {} is not among the members", self.node.id)
        })?;
        for member in members {
            require_host_and_port("cluster.members.address", &member.address)?;
        }
        self.check_join()
    }
}

/// Refuses an address in the configuration that is not of the form `host:port`.
fn require_host_and_port(key: &'static str, address: &str) -> Result<(), ConfigError> {
    let authority = address.parse::<Authority>().ok();
    let port = authority.filter(|at| !at.host().is_empty()).and_then(|at| at.port_u16());
    require(port.is_some_and(|port| port > 0), key, || {
        format!("'{address}' is not of the form host:port (write an IPv6 address in brackets)")
    })
}

/// Parses `cluster.shared_address`, which is empty or has a host and a port.
fn shared_address<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let text = String::deserialize(deserializer)?.trim().to_owned();
    let has_port = |(host, port): (&str, &str)| {
        !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok()
    };
    if text.is_empty() || text.rsplit_once(':').is_some_and(has_port) {
        return Ok(text);
    }
    Err(serde::de::Error::custom("must be HOST:PORT, such as kms.example.org:7403"))
}

#[cfg(test)]
mod tests;
