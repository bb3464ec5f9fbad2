//! The configuration of an S3 gateway. It has no `Debug`, because the options of the object store
//! can be secrets.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf};

use serde::Deserialize;
use strongroom_files::configuration::{self, listen_address};
use strongroom_server_common::{configuration::require, logging::LogSettings};
pub use strongroom_server_common::{
    configuration::{ConfigError, ConfigSources},
    logging::LogFormat,
};

/// Prefix of environment variables: `STRONGROOM_S3__LISTEN__CLIENT` is `listen.client`.
pub const ENVIRONMENT_PREFIX: &str = "STRONGROOM_S3";
/// The known prefixes of log targets: our crates, the access log, and libraries.
const LOG_TARGETS: [&str; 6] = ["strongroom", "access", "hyper", "object_store", "rustls", "tonic"];

/// The configuration of an S3 gateway.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The encryption of uploads that request none, in buckets without a default of their own.
    #[serde(default)]
    pub default_encryption: DefaultEncryption,
    /// The domain for virtual-hosted requests. If it is set, the host `<bucket>.<domain>` names a
    /// bucket.
    pub domain: Option<String>,
    /// How to reach the key cluster.
    pub cluster: ClusterConfig,
    /// Addresses to listen on.
    pub listen: ListenConfig,
    /// The certificate that the gateway presents to S3 clients.
    pub tls: TlsConfig,
    /// The object store behind the gateway.
    #[serde(default)]
    pub store: StoreConfig,
    /// Limits on connections, and the timeout for the cluster.
    #[serde(default)]
    pub limits: LimitsConfig,
    /// The level and format of the S3 gateway's log.
    #[serde(default)]
    pub log: LogConfig,
    /// Whether the gateway runs behind `strongroom dev --emulator`, which alone can set this. Its
    /// buckets can then name other regions. The first write creates the service-managed key, because
    /// tests count keys.
    #[serde(skip)]
    pub is_emulated: bool,
}

/// How objects are encrypted if neither the request nor the bucket specifies it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DefaultEncryption {
    /// Encrypt with the service-managed key (SSE-S3), as Amazon S3 does.
    #[default]
    SseS3,
    /// Store objects as plaintext.
    None,
}

/// How an S3 gateway connects and authenticates to the key cluster.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterConfig {
    /// Client addresses of nodes or fronts, `host:port`.
    #[serde(deserialize_with = "configuration::list")]
    pub nodes: Vec<String>,
    /// The file with the cluster's CA certificates.
    pub ca: PathBuf,
    /// The file with the token or access key of a user with the policy `strongroom/ObjectGateway`.
    pub token_file: PathBuf,
}

/// The addresses on which an S3 gateway listens.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListenConfig {
    /// The HTTPS address for S3 clients.
    #[serde(deserialize_with = "listen_address")]
    pub client: SocketAddr,
    /// The plain HTTP address for metrics and health.
    #[serde(deserialize_with = "listen_address")]
    pub monitor: SocketAddr,
}

/// The gateway's TLS certificate and private key, as PEM files. The certificate can be from any CA
/// that clients trust.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    /// The certificate, chain included.
    pub certificate: PathBuf,
    /// The private key of the S3 gateway's certificate.
    pub key: PathBuf,
}

/// The directory or remote object store in which an S3 gateway stores objects.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StoreConfig {
    /// A local directory. If neither this nor `url` is set, it is `objects`, beside the
    /// configuration file.
    pub directory: Option<PathBuf>,
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`.
    pub url: Option<String>,
    /// Endpoint, credentials and other options, as the crate `object_store` names them.
    pub options: BTreeMap<String, String>,
    /// A file with CA certificates for the object store, in addition to the system's.
    pub ca: Option<PathBuf>,
    /// Whether credentials may come from the environment, and from the cloud's metadata service.
    pub instance_credentials: bool,
    /// Whether this is the only process that writes to the remote object store, which then needs no
    /// conditional writes.
    pub only_gateway: bool,
    /// How many hours the content of a replaced or deleted object is retained, so that a copy of
    /// the object store in progress stays consistent.
    pub keep_replaced_hours: u32,
    /// Whether the storage class of an upload is passed on to the object store, which must be S3.
    pub storage_classes: bool,
    /// Whether it is intended that uploads with a storage class are stored as `STANDARD`, so that the
    /// gateway does not warn of them.
    pub ignore_storage_classes: bool,
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self {
            directory: None,
            url: None,
            options: BTreeMap::new(),
            ca: None,
            instance_credentials: false,
            only_gateway: false,
            keep_replaced_hours: 24,
            storage_classes: false,
            ignore_storage_classes: false,
        }
    }
}

/// The connection limits and the cluster timeout of an S3 gateway.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsConfig {
    /// The maximum number of concurrent connections. Each has at most one request in progress.
    pub connections: usize,
    /// The maximum number of concurrent connections from one address. 0 means no limit. The default
    /// is half of `connections`.
    pub connections_per_source: Option<usize>,
    /// How many milliseconds a request waits for the cluster.
    pub cluster_timeout_ms: u64,
}

impl Default for LimitsConfig {
    fn default() -> Self {
        // The timeout is long enough for a leader election.
        Self { connections: 1024, connections_per_source: None, cluster_timeout_ms: 5000 }
    }
}

/// The `[log]` section of an S3 gateway's configuration.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogConfig {
    /// Filter in the syntax of `tracing-subscriber`'s `EnvFilter`.
    pub level: String,
    /// The format of log lines.
    pub format: LogFormat,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self { level: "info".to_owned(), format: LogFormat::Auto }
    }
}

impl LogConfig {
    /// Returns the settings with which the S3 gateway's logging is installed.
    pub(crate) fn log_settings(&self) -> LogSettings<'_> {
        let level_problem = configuration::check_log_filter(&self.level, &LOG_TARGETS).err();
        LogSettings {
            level: &self.level,
            level_problem,
            quiet_library: Some("object_store"),
            format: self.format,
        }
    }
}

impl Config {
    /// Loads and validates a configuration.
    ///
    /// # Errors
    ///
    /// Returns a [`ConfigError`] that names the invalid key and its valid values.
    pub fn load(sources: &ConfigSources) -> Result<Self, ConfigError> {
        let mut config: Self = sources.read(ENVIRONMENT_PREFIX)?;
        let Self { cluster, tls, store, limits, .. } = &mut config;
        let need = |holds, key, problem: &str| require(holds, key, || problem.to_owned());
        if store.url.is_some() {
            need(
                store.directory.is_none(),
                "store.directory",
                "can't be set together with store.url",
            )?;
        } else {
            need(store.options.is_empty(), "store.options", "have no meaning without store.url")?;
            need(!store.only_gateway, "store.only_gateway", "has no meaning without store.url")?;
            let directory = store.directory.get_or_insert_with(|| "objects".into());
            let is_url = directory.to_string_lossy().contains("://");
            need(!is_url, "store.directory", "is a URL: put it into store.url")?;
        }
        let is_s3 = store.url.as_ref().is_some_and(|url| url.trim().starts_with("s3://"));
        need(
            is_s3 || !store.storage_classes,
            "store.storage_classes",
            "needs a store.url that begins with s3://",
        )?;
        need(
            !(store.storage_classes && store.ignore_storage_classes),
            "store.ignore_storage_classes",
            "contradicts store.storage_classes",
        )?;
        sources.resolve_relative_paths([
            &mut cluster.ca,
            &mut cluster.token_file,
            &mut tls.certificate,
            &mut tls.key,
        ]);
        sources.resolve_relative_paths(store.directory.iter_mut().chain(&mut store.ca));
        need(!cluster.nodes.is_empty(), "cluster.nodes", "must list at least one node")?;
        need(
            (1..=65_536).contains(&limits.connections),
            "limits.connections",
            "must be from 1 to 65536",
        )?;
        let waits = (100..=60_000).contains(&limits.cluster_timeout_ms);
        need(waits, "limits.cluster_timeout_ms", "must be from 100 to 60000")?;
        let is_host =
            config.domain.as_ref().is_none_or(|it| !it.is_empty() && !it.contains([':', '/', '*']));
        need(is_host, "domain", "must be a host name without a port, such as s3.example.com")?;
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use strongroom_compat_check::{hold, keys};

    use super::*;

    fn example(overrides: &[(&str, &str)]) -> Result<Config, ConfigError> {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../deploy/strongroom-s3.toml");
        let overrides = overrides.iter().map(|(key, value)| ((*key).into(), (*value).into()));
        Config::load(&ConfigSources { file: Some(file.into()), overrides: overrides.collect() })
    }

    #[test]
    fn a_store_that_is_named_in_two_ways_or_in_the_wrong_key_is_refused() {
        for wrong in
            [("store.url", "s3://a"), ("store.directory", "s3://a"), ("store.options.region", "a")]
        {
            assert!(example(&[wrong]).err().unwrap().to_string().contains("store.url"));
        }
        assert!(example(&[]).unwrap().default_encryption == DefaultEncryption::SseS3);
    }

    #[test]
    fn configuration_keys_are_as_recorded() {
        let complete = json!({
            "cluster": { "nodes": ["127.0.0.1:7400"], "ca": "a", "token_file": "t" },
            "listen": { "client": "127.0.0.1:0", "monitor": "127.0.0.1:0" },
            "tls": { "certificate": "c", "key": "k" },
        });
        hold("configuration", "gateway", keys::of::<Config>(&complete));
    }
}
