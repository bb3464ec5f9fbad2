//! Opens a store in S3, Google Cloud Storage or Azure Blob Storage.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, bail, ensure};
use object_store::{
    Certificate, ClientConfigKey, ClientOptions, ObjectStore,
    aws::{AmazonS3Builder, AmazonS3ConfigKey as S3},
    azure::{AzureConfigKey as Azure, MicrosoftAzureBuilder},
    client::{HttpClient, HttpConnector, ReqwestConnector},
    gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Google},
    list::PaginatedListStore,
};
use strongroom_files::{pem, read};
use strongroom_storage_targets::{CheckedConnector, RetryLimits};

use super::{BackingStore, ColdStorageClient, StoreBackend};
use crate::{config::StoreConfig, gateway::FILE_BYTES_MAX};

const INVALID_STORE_URL_MESSAGE: &str =
    "store.url must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX";
/// The maximum length of the prefix in `store.url`. It leaves room for the longest path.
const PREFIX_BYTES_MAX: usize = 127;
/// There is no overall timeout, because a download takes as long as its reader does. A store that
/// fails is given up within two seconds, because the gateway's clients retry their requests too.
pub(super) const RETRY_LIMITS: RetryLimits = RetryLimits {
    read_timeout: Duration::from_mins(2),
    retries_max: 4,
    pause_max: Duration::from_millis(500),
};

/// Creates an `object_store` builder with the options of `$config`. Unless instance credentials are
/// allowed, the options must include one of `$credentials`, because the library would otherwise
/// query a metadata service.
macro_rules! builder {
    ($builder:ident, $config:ident, $credentials:expr) => {{
        let builder = if $config.instance_credentials { $builder::from_env() } else { $builder::new() };
        let mut builder = builder
            .with_client_options(client_options($config)?)
            .with_retry(RETRY_LIMITS.retry_config())
            .with_http_connector(StoreConnector::checked($config)?);
        for (name, value) in &$config.options {
            let key = name.parse().with_context(|| format!("store.options.{name}"))?;
            builder = builder.with_config(key, value.trim());
        }
        let has_credentials = $credentials.iter().any(|key| builder.get_config_value(key).is_some());
        ensure!(
            has_credentials || $config.instance_credentials,
            "store.options has no credentials, such as {}: add them, or set store.instance_credentials",
            $credentials[0].as_ref()
        );
        builder
    }};
}

/// Opens the S3, Google Cloud Storage or Azure bucket that the gateway's `store.url` names.
pub(super) fn open_remote_store(config: &StoreConfig) -> anyhow::Result<BackingStore> {
    let (scheme, rest) = config
        .url
        .as_ref()
        .and_then(|url| url.trim().split_once("://"))
        .context(INVALID_STORE_URL_MESSAGE)?;
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let is_valid_segment = |part: &str| {
        !part.starts_with('.')
            && part.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    ensure!(
        !bucket.is_empty()
            && rest.split('/').all(is_valid_segment)
            && prefix.len() <= PREFIX_BYTES_MAX,
        "{INVALID_STORE_URL_MESSAGE}, with at most {PREFIX_BYTES_MAX} letters, digits and -_./ in the prefix"
    );
    let root: String =
        prefix.split('/').filter(|part| !part.is_empty()).flat_map(|part| [part, "/"]).collect();
    Ok(match scheme {
        "s3" => {
            let builder = builder!(AmazonS3Builder, config, [S3::AccessKeyId]);
            let s3 = builder.with_bucket_name(bucket).with_disable_bulk_delete(true).build()?;
            let archive = ColdStorageClient {
                url_signer: s3.clone(),
                http_client: s3_client(config)?,
                root: root.clone(),
            };
            BackingStore { cold_storage: Some(archive), ..remote_store(s3, root) }
        }
        "gs" => {
            let credentials =
                [Google::ServiceAccount, Google::ServiceAccountKey, Google::ApplicationCredentials];
            remote_store(
                builder!(GoogleCloudStorageBuilder, config, credentials)
                    .with_bucket_name(bucket)
                    .build()?,
                root,
            )
        }
        "az" => {
            let credentials = [Azure::AccessKey, Azure::SasKey, Azure::Token];
            remote_store(
                builder!(MicrosoftAzureBuilder, config, credentials)
                    .with_container_name(bucket)
                    .build()?,
                root,
            )
        }
        _ => bail!(INVALID_STORE_URL_MESSAGE),
    })
}

/// Wraps a cloud object store as the gateway's backing store, with all paths under the prefix
/// `root`.
fn remote_store(remote: impl ObjectStore + PaginatedListStore, root: String) -> BackingStore {
    let remote = Arc::new(remote);
    BackingStore {
        files: remote.clone(),
        root,
        backend: StoreBackend::Remote(remote),
        is_unconditional: false,
        embeds_small_bodies: false,
        cold_storage: None,
    }
}

/// Creates an HTTP client with the same settings as the library's own, for the S3 requests that the
/// library lacks.
fn s3_client(config: &StoreConfig) -> anyhow::Result<HttpClient> {
    let mut options = client_options(config)?;
    for (name, value) in &config.options {
        if let S3::Client(key) = name.parse()? {
            options = options.with_config(key, value.trim());
        }
    }
    Ok(StoreConnector::checked(config)?.connect(&options)?)
}

/// Returns the HTTP options for the gateway's object store: its timeouts, and the CAs in
/// `store.ca`.
fn client_options(config: &StoreConfig) -> anyhow::Result<ClientOptions> {
    let mut options =
        ClientOptions::new().with_timeout_disabled().with_read_timeout(RETRY_LIMITS.read_timeout);
    if let Some(path) = &config.ca {
        let error_context = || format!("can't use {} (store.ca)", path.display());
        let file = read::file(path, FILE_BYTES_MAX).with_context(error_context)?;
        for der in pem::certificates(&file).with_context(error_context)? {
            options = options
                .with_root_certificate(Certificate::from_der(&der).with_context(error_context)?);
        }
    }
    Ok(options)
}

/// Creates the HTTP clients for the object store.
#[derive(Debug)]
enum StoreConnector {
    /// The library's own connector, for the settings that only it supports.
    Library,
    /// Also accepts a self-signed certificate in `store.ca`, and works without the system's CAs.
    Own { ca: Vec<u8> },
}

impl StoreConnector {
    /// Returns the connector for this configuration, whose clients check every response.
    fn checked(config: &StoreConfig) -> anyhow::Result<CheckedConnector<Self>> {
        let is_http_client_option = |name: &String| {
            let prefixes = ["aws_", "azure_", "google_"];
            let name = prefixes.iter().find_map(|it| name.strip_prefix(it)).unwrap_or(name);
            name.parse().is_ok_and(|key: ClientConfigKey| key != ClientConfigKey::AllowHttp)
        };
        if config.instance_credentials || config.options.keys().any(is_http_client_option) {
            return Ok(CheckedConnector(Self::Library));
        }
        let ca = config.ca.as_ref().map(|path| read::file(path, FILE_BYTES_MAX)).transpose()?;
        Ok(CheckedConnector(Self::Own { ca: ca.map(|ca| ca.to_vec()).unwrap_or_default() }))
    }

    fn build_http_client(ca: &[u8], options: &ClientOptions) -> anyhow::Result<reqwest::Client> {
        let allowed = options.get_config_value(&ClientConfigKey::AllowHttp).unwrap_or_default();
        // These are the values that the library treats as true.
        let allows_http = ["1", "true", "on", "yes", "y"].contains(&&*allowed.to_lowercase());
        let client = reqwest::Client::builder()
            .https_only(!allows_http)
            .connect_timeout(Duration::from_secs(5))
            .read_timeout(RETRY_LIMITS.read_timeout)
            .user_agent("strongroom")
            .tls_backend_preconfigured(strongroom_outbound_tls::client_config(ca)?);
        Ok(client.build()?)
    }
}

impl HttpConnector for StoreConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let Self::Own { ca } = self else { return ReqwestConnector::default().connect(options) };
        let failed = |error: anyhow::Error| object_store::Error::Generic {
            store: "remote",
            source: error.into(),
        };
        Self::build_http_client(ca, options).map(HttpClient::new).map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_store_is_opened_without_credentials() {
        for url in ["s3://a/b", "gs://a", "az://a/"] {
            let config = StoreConfig { url: Some(url.to_owned()), ..StoreConfig::default() };
            assert!(
                open_remote_store(&config).err().unwrap().to_string().contains("no credentials"),
                "{url}"
            );
        }
    }
}
