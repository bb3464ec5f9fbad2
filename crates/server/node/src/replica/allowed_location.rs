//! Opens the location of backups, the archive or a feed, if this node's configuration allows it.

use std::path::{Component, Path};

use strongroom_base::ClusterId;
use strongroom_model::ObjectStoreAccess;
use strongroom_storage_targets::{
    BucketUrl, ObjectStoreConfigError, ObjectStoreCredentials, ObjectStoreSettings,
    StorageLocation, StoreOwner,
};
use zeroize::Zeroizing;

use crate::config::{Config, FeedsConfig, PlaceConfig};

/// Why a backup or archive location can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LocationError {
    /// The location is neither a bucket's URL nor an absolute path.
    #[error("must have the form s3://BUCKET/PREFIX, or be the absolute path of a directory")]
    Form,
    /// The location is a bucket without credentials, or a directory with them.
    #[error("needs access to an object store if it begins with s3://, and only then")]
    Keys,
    /// The configuration of this node does not allow the directory.
    #[error(
        "is a directory that the configuration of this node does not allow: set backup.directory \
         on all nodes, and restart them"
    )]
    Directory,
    /// The configuration of this node does not allow object stores without TLS.
    #[error(
        "is an object store without TLS, which the configuration of this node does not allow: \
         use https://, or set backup.allow_http on all nodes"
    )]
    Http,
    /// The settings for reaching the object store are invalid.
    #[error("can't be reached like this: {0}")]
    Access(ObjectStoreConfigError),
}

impl LocationError {
    /// Returns the message worded for the audit archive, which has its own settings.
    #[must_use]
    pub fn to_archive_message(self) -> String {
        format!("the destination {self}").replace("backup.", "audit.")
    }
}

/// Returns this cluster as the owner of a directory for backups or the archive.
#[must_use]
pub fn store_owner(config: &Config) -> StoreOwner {
    StoreOwner { cluster: config.cluster.id.to_string(), is_feed: false }
}

/// Opens a client for a backup location, without sending a request to it.
pub fn open_backup_location(
    config: &Config,
    destination: &str,
    store: Option<&ObjectStoreAccess>,
) -> Result<StorageLocation, LocationError> {
    open_location(&config.backup.allowed_locations(), store_owner(config), destination, store)
}

/// Opens a client for an audit archive, which may also be wherever backups may be.
pub fn open_archive_location(
    config: &Config,
    destination: &str,
    store: Option<&ObjectStoreAccess>,
) -> Result<StorageLocation, LocationError> {
    open_backup_location(config, destination, store)
        .or_else(|_| open_location(&config.audit, store_owner(config), destination, store))
}

/// Opens a client for the directory or bucket of a feed.
pub fn open_feed_location(
    config: &FeedsConfig,
    cluster: ClusterId,
    destination: &str,
    store: Option<&ObjectStoreAccess>,
) -> Result<StorageLocation, LocationError> {
    let allowed =
        PlaceConfig { directory: config.directory.clone(), allow_http: config.allow_http };
    let owner = StoreOwner { cluster: cluster.to_string(), is_feed: true };
    open_location(&allowed, owner, destination, store)
}

/// Opens a client for a location, after checking that `config` allows it. Sends no request to the
/// location. A directory counts as down unless it has the marker or the files of `owner`.
fn open_location(
    config: &PlaceConfig,
    owner: StoreOwner,
    destination: &str,
    store: Option<&ObjectStoreAccess>,
) -> Result<StorageLocation, LocationError> {
    if !BucketUrl::has_s3_scheme(destination) {
        let path = Path::new(destination);
        // `..` could lead out of the directory that is allowed.
        if !path.is_absolute() || path.components().any(|part| part == Component::ParentDir) {
            return Err(LocationError::Form);
        }
        let allowed = config.directory.as_ref().is_some_and(|allowed| path.starts_with(allowed));
        return match (store, allowed) {
            (Some(_), _) => Err(LocationError::Keys),
            (None, false) => Err(LocationError::Directory),
            (None, true) => Ok(StorageLocation::directory_of(path, owner)),
        };
    }
    let url = BucketUrl::parse(destination).map_err(|_| LocationError::Form)?;
    let store = store.ok_or(LocationError::Keys)?;
    // The S3 library needs the secret in the clear to sign requests.
    let secret = String::from_utf8(store.secret_access_key.expose().to_vec());
    let access = ObjectStoreSettings {
        endpoint: store.endpoint.clone(),
        region: store.region.clone(),
        ca: store.ca.clone(),
        allow_http: config.allow_http,
        credentials: ObjectStoreCredentials {
            access_key_id: store.access_key_id.clone(),
            secret_access_key: Zeroizing::new(secret.unwrap_or_default()),
            session_token: None,
        },
    };
    StorageLocation::bucket(&url, &access).map_err(|error| match error {
        ObjectStoreConfigError::Http => LocationError::Http,
        error => LocationError::Access(error),
    })
}

#[cfg(test)]
mod tests {
    use strongroom_crypto::SecretBytes;

    use super::*;

    fn refusal(destination: &str, store: Option<&ObjectStoreAccess>) -> Option<LocationError> {
        let config = PlaceConfig { directory: Some("/backup".into()), allow_http: false };
        open_location(&config, owner(), destination, store).err()
    }

    fn owner() -> StoreOwner {
        StoreOwner { cluster: "cluster".to_owned(), is_feed: false }
    }

    fn store(endpoint: &str, secret: &[u8]) -> ObjectStoreAccess {
        ObjectStoreAccess {
            endpoint: endpoint.to_owned(),
            region: String::new(),
            ca: String::new(),
            access_key_id: "id".to_owned(),
            secret_access_key: SecretBytes::copy_from(secret),
        }
    }

    #[test]
    fn a_directory_outside_the_allowed_one_is_refused() {
        for path in ["/", "/etc", "/backups", "/backup2/a"] {
            assert_eq!(refusal(path, None), Some(LocationError::Directory), "{path}");
        }
        for path in ["/backup/../etc", "backup", ""] {
            assert_eq!(refusal(path, None), Some(LocationError::Form), "{path}");
        }
        for path in ["/backup", "/backup/keys/"] {
            assert_eq!(refusal(path, None), None, "{path}");
        }
        let nowhere = open_location(&PlaceConfig::default(), owner(), "/backup", None);
        assert_eq!(nowhere.err(), Some(LocationError::Directory));
    }

    #[test]
    fn a_store_without_keys_or_without_tls_is_refused() {
        let url = "s3://bucket/prefix";
        assert_eq!(refusal(url, None), Some(LocationError::Keys));
        let without = store("https://store.example", b"");
        assert_eq!(
            refusal(url, Some(&without)),
            Some(LocationError::Access(ObjectStoreConfigError::NoKeys))
        );
        let plain = store("http://store.example", b"secret");
        assert_eq!(refusal(url, Some(&plain)), Some(LocationError::Http));
        let good = store("https://store.example", b"secret");
        assert_eq!(refusal(url, Some(&good)), None);
        assert_eq!(refusal("/backup", Some(&good)), Some(LocationError::Keys));
        assert_eq!(refusal("s3://", Some(&good)), Some(LocationError::Form));
    }
}
