//! Backup locations on the command line: files, pipes, directories and object stores.

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use strongroom_apply_plan::StoreTable;
use strongroom_client::proto::ObjectStore;
use strongroom_files::is_standard_output;
use strongroom_restore_plan::BackupCatalog;
use strongroom_storage_targets::{
    BucketUrl, ObjectStoreConfigError, ObjectStoreCredentials, ObjectStoreSettings, StorageLocation,
};
use zeroize::Zeroizing;

use crate::{environment::Environment, files};

/// How an S3-compatible store is reached. Its keys come from the environment, because a command
/// line is visible to other users.
#[derive(Args, Default)]
#[command(next_help_heading = "Object store (keys: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY)")]
pub(crate) struct StoreArgs {
    /// URL of the object store [default: AWS] [env: AWS_ENDPOINT_URL]
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// Region [default: us-east-1] [env: AWS_REGION]
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// CA certificate of the object store, PEM, if the system doesn't trust it [env: AWS_CA_BUNDLE]
    #[arg(long, value_name = "FILE")]
    store_ca: Option<PathBuf>,
    /// Allow an endpoint that begins with http://
    #[arg(long)]
    allow_http: bool,
}

impl From<StoreTable> for StoreArgs {
    fn from(StoreTable { endpoint, region, ca, allow_http }: StoreTable) -> Self {
        Self { endpoint, region, store_ca: ca, allow_http }
    }
}

/// The maximum size of the object store's CA certificates that the cluster stores.
const CA_BYTES_MAX: usize = 32 * 1024;

impl StoreArgs {
    /// Returns the object store settings for the cluster to store, or `None` if `destination` is
    /// not an S3 bucket.
    pub(crate) fn object_store_for(
        &self,
        destination: &str,
        environment: &Environment,
    ) -> anyhow::Result<Option<ObjectStore>> {
        if BucketUrl::has_s3_scheme(destination) {
            return self.for_cluster(environment).map(Some);
        }
        if !self.given_flags().is_empty() || self.allow_http {
            bail!(
                "--endpoint, --region, --store-ca and --allow-http are only for s3://BUCKET/PREFIX"
            );
        }
        Ok(None)
    }

    /// Returns the names of the object store flags that were given.
    pub(super) fn given_flags(&self) -> Vec<&'static str> {
        let flags = [
            ("endpoint", self.endpoint.is_some()),
            ("region", self.region.is_some()),
            ("store-ca", self.store_ca.is_some()),
        ];
        flags.into_iter().filter_map(|(name, is_given)| is_given.then_some(name)).collect()
    }

    /// Returns the object store settings for the cluster to store. Refuses temporary credentials.
    pub(crate) fn for_cluster(&self, environment: &Environment) -> anyhow::Result<ObjectStore> {
        let ObjectStoreSettings { endpoint, region, mut ca, credentials, .. } =
            self.object_store_settings(environment)?;
        if endpoint.starts_with("http://") {
            ca.clear();
        }
        if ca.len() > CA_BYTES_MAX {
            bail!(
                "the file of CA certificates (--store-ca or AWS_CA_BUNDLE) has more than 32 KiB: give \
                 one with the CA of the store only, or none if the nodes' systems know this CA"
            );
        }
        if credentials.session_token.is_some() {
            bail!(
                "the cluster needs keys that do not expire, but AWS_SESSION_TOKEN belongs to \
                 temporary ones"
            );
        }
        Ok(ObjectStore {
            endpoint,
            region,
            access_key_id: credentials.access_key_id.clone(),
            secret_access_key: credentials.secret_access_key.to_string(),
            ca,
        })
    }

    /// Collects the object store's endpoint, region, CA and credentials from the flags and the
    /// environment.
    ///
    /// # Errors
    ///
    /// Fails if the environment has no credentials. No other source of credentials is consulted.
    pub(crate) fn object_store_settings(
        &self,
        environment: &Environment,
    ) -> anyhow::Result<ObjectStoreSettings> {
        let text = |given: &Option<String>, names: &[&str]| {
            let variable = || names.iter().find_map(|name| environment.var(name));
            given.as_deref().or_else(variable).unwrap_or_default().to_owned()
        };
        let (Some(id), Some(secret)) =
            (environment.var("AWS_ACCESS_KEY_ID"), environment.var("AWS_SECRET_ACCESS_KEY"))
        else {
            bail!(
                "an object store needs keys: put them in AWS_ACCESS_KEY_ID and \
                 AWS_SECRET_ACCESS_KEY. No other source is asked for them"
            );
        };
        let ca = match self.store_ca.clone().or_else(|| environment.path("AWS_CA_BUNDLE")) {
            Some(path) => String::from_utf8(files::read_pem(&path)?)
                .ok()
                .with_context(|| format!("{} is no PEM file", path.display()))?,
            None => String::new(),
        };
        let settings = ObjectStoreSettings {
            endpoint: text(&self.endpoint, &["AWS_ENDPOINT_URL"]),
            region: text(&self.region, &["AWS_REGION", "AWS_DEFAULT_REGION"]),
            ca,
            allow_http: self.allow_http,
            credentials: ObjectStoreCredentials {
                access_key_id: id.to_owned(),
                secret_access_key: Zeroizing::new(secret.to_owned()),
                session_token: environment
                    .var("AWS_SESSION_TOKEN")
                    .map(|token| Zeroizing::new(token.to_owned())),
            },
        };
        match settings.check() {
            Err(ObjectStoreConfigError::Http) => {
                bail!(
                    "{}. Use https://, or allow it with --allow-http",
                    ObjectStoreConfigError::Http
                )
            }
            checked => checked.map(|()| settings).context("the object store can't be used"),
        }
    }
}

/// The source or destination of a backup, as named on the command line.
pub(crate) enum BackupLocationArg {
    /// A file, a pipe or a device; `-` stands for standard input and output.
    File(PathBuf),
    /// A directory or object store prefix that contains backups.
    Archive {
        archive: StorageLocation,
        /// The name of a single backup in the location, if the user gave one.
        name: Option<String>,
        /// The location as the user gave it, for display in front of a backup's name.
        folder: String,
    },
}

impl BackupLocationArg {
    /// Interprets a command-line argument as an S3 URL, an existing directory, or else a file or
    /// pipe.
    pub(crate) fn resolve(
        given: &OsStr,
        args: &StoreArgs,
        environment: &Environment,
    ) -> anyhow::Result<Self> {
        if let Some(url) = given.to_str().filter(|text| BucketUrl::has_s3_scheme(text)) {
            let url = BucketUrl::parse(url)?;
            let (url, name) = match url.split_backup_name() {
                Some((location, name)) => (location, Some(name)),
                None => (url, None),
            };
            let archive = StorageLocation::bucket(&url, &args.object_store_settings(environment)?)?;
            return Ok(Self::Archive { archive, name, folder: url.to_string() });
        }
        let path = Path::new(given);
        if !is_standard_output(path) && path.is_dir() {
            let folder = path.display().to_string();
            let folder = folder.trim_end_matches('/').to_owned();
            return Ok(Self::Archive {
                archive: StorageLocation::directory(path),
                name: None,
                folder,
            });
        }
        if given.as_encoded_bytes().ends_with(b"/") {
            bail!("the directory {} does not exist", path.display());
        }
        Ok(Self::File(path.to_owned()))
    }

    /// Reads the catalog of the whole location, or of the single backup that is named.
    pub(super) async fn read_catalog(self) -> anyhow::Result<(StorageLocation, BackupCatalog)> {
        let (location, name) = match self {
            Self::Archive { archive, name, .. } => (archive, name),
            Self::File(path) => {
                ensure!(path.is_file(), "{} is neither a directory nor a file", path.display());
                let name = path
                    .file_name()
                    .and_then(OsStr::to_str)
                    .context("the file's name is not UTF-8")?;
                (parent_directory_location(&path), Some(name.to_owned()))
            }
        };
        let catalog = match name {
            Some(name) => BackupCatalog::read_one(&location, &name).await?,
            None => BackupCatalog::read(&location).await?,
        };
        Ok((location, catalog))
    }
}

/// Returns the directory that contains a backup file, as a backup location.
pub(super) fn parent_directory_location(file: &Path) -> StorageLocation {
    StorageLocation::directory(Path::new(".").join(file.with_file_name("")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args() -> StoreArgs {
        StoreArgs { endpoint: None, region: None, store_ca: None, allow_http: false }
    }

    const KEYS: [(&str, &str); 2] =
        [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "canary")];

    #[test]
    fn without_keys_a_store_is_refused_and_the_variables_are_named() {
        for variables in [&KEYS[..0], &KEYS[..1], &KEYS[1..]] {
            let refused = args()
                .object_store_settings(&Environment::of(variables))
                .err()
                .unwrap()
                .to_string();
            assert!(refused.contains("AWS_SECRET_ACCESS_KEY"), "{refused}");
            assert!(!refused.contains("canary"));
        }
    }

    #[test]
    fn an_endpoint_without_tls_needs_a_flag() {
        let plain = [KEYS[0], KEYS[1], ("AWS_ENDPOINT_URL", "http://store.example")];
        let refused =
            args().object_store_settings(&Environment::of(&plain)).err().unwrap().to_string();
        assert!(refused.contains("--allow-http"), "{refused}");
        let allowed = StoreArgs { allow_http: true, ..args() };
        assert!(allowed.object_store_settings(&Environment::of(&plain)).is_ok());
    }

    #[test]
    fn flags_have_priority_over_variables() {
        let variables = [
            KEYS[0],
            KEYS[1],
            ("AWS_ENDPOINT_URL", "https://variable.example"),
            ("AWS_DEFAULT_REGION", "eu-1"),
        ];
        let flags = StoreArgs { endpoint: Some("https://flag.example".to_owned()), ..args() };
        let access = flags.object_store_settings(&Environment::of(&variables)).unwrap();
        assert_eq!((&*access.endpoint, &*access.region), ("https://flag.example", "eu-1"));
    }

    #[test]
    fn directories_hold_many_backups_and_files_are_one() {
        let folder = tempfile::tempdir().unwrap();
        let environment = Environment::of(&[]);
        let find = |path: &Path| {
            BackupLocationArg::resolve(path.as_os_str(), &args(), &environment).unwrap()
        };
        assert!(matches!(find(folder.path()), BackupLocationArg::Archive { name: None, .. }));
        assert!(matches!(find(&folder.path().join("new.srb")), BackupLocationArg::File(_)));
        assert!(matches!(find(Path::new("-")), BackupLocationArg::File(_)));
    }
}
