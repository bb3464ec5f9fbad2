//! The marker file that identifies an object store as a gateway's. It distinguishes an empty store
//! from one that has vanished, and it is the only file that is written to test the store.

use std::time::SystemTime;

use anyhow::{Context as _, ensure};
use http::StatusCode;
use object_store::{Error, ObjectStoreExt as _, PutMode, UpdateVersion};
use s3s::S3Result;
use strongroom_storage_targets::{is_transient_status, response_status};

use super::{BackingStore, directory};
use crate::{config::StoreConfig, errors, layout};

/// The content of the file that identifies an object store as an S3 gateway's.
const MARKER_TEXT: &str = "This is the store of a Strongroom S3 gateway.\n";
/// The content of that file in a directory whose records can contain bodies. Gateways of 0.12.0
/// can't read such records, so a store that one of them may be serving keeps the other text.
const EMBEDDING_MARKER_TEXT: &str = "This is the store of a Strongroom S3 gateway. The records of small objects have their content.\n";

/// The error for a location that has no store. Only a person knows whether it should have one.
const NO_STORE_MESSAGE: &str = "there is none. If it has had objects, mount its disk, or correct store.directory or \
    store.url. To create a new, empty store, run `strongroom s3 init` with the same configuration";

impl BackingStore {
    /// Creates an empty object store, unless there is one. Returns whether it is new.
    pub(crate) async fn create(config: &StoreConfig) -> anyhow::Result<bool> {
        if let Some(path) = &config.directory {
            directory::create_store_directory(path).with_context(|| path.display().to_string())?;
        }
        let store = Self::open(config).await?;
        let is_new = !store.is_present().await.map_err(errors::to_operator_error)?;
        if is_new {
            // A remote store needs a file for each body, to give it a storage class.
            let text = if config.directory.is_some() { EMBEDDING_MARKER_TEXT } else { MARKER_TEXT };
            store.write_marker(text).await.map_err(errors::to_operator_error)?;
        }
        Ok(is_new)
    }

    /// Opens an object store that was created before. Writes nothing.
    pub(crate) async fn open_existing(config: &StoreConfig) -> anyhow::Result<Self> {
        let location = config.directory.as_ref().map(|path| format!("{}: ", path.display()));
        let location = location.unwrap_or_default();
        let is_missing =
            config.directory.as_ref().is_some_and(|path| matches!(path.try_exists(), Ok(false)));
        ensure!(!is_missing, "{location}{NO_STORE_MESSAGE}");
        let store = Self::open(config).await?;
        let is_present = store.is_present().await.map_err(errors::to_operator_error)?;
        ensure!(is_present, "{location}{NO_STORE_MESSAGE}");
        Ok(store)
    }

    /// Opens an existing object store for a gateway, and adds the marker file and the lock files if
    /// they are missing.
    pub(crate) async fn adopt(config: &StoreConfig) -> anyhow::Result<Self> {
        let mut store = Self::open_existing(config).await?;
        if let Some(path) = &config.directory {
            directory::create_store_directory(path).with_context(|| path.display().to_string())?;
        }
        // A store with buckets may be full or read-only, and works without the marker.
        if !store.is_marked().await.map_err(errors::to_operator_error)?
            && store.write_marker(MARKER_TEXT).await.is_ok()
        {
            tracing::info!("adopted the store");
        }
        store.require_conditional_writes(config).await?;
        if config.directory.is_some() {
            let marker =
                store.read(layout::MARKER_FILE).await.map_err(errors::to_operator_error)?;
            store.embeds_small_bodies =
                marker.is_some_and(|marker| marker.encrypted_bytes == EMBEDDING_MARKER_TEXT);
        }
        Ok(store)
    }

    /// Returns whether the object store has the marker file that identifies it as an S3 gateway's.
    pub(crate) async fn is_marked(&self) -> S3Result<bool> {
        Ok(self.metadata(layout::MARKER_FILE).await?.is_some())
    }

    /// Returns whether the S3 gateway's store contains at least one bucket record.
    pub(super) async fn has_buckets(&self) -> S3Result<bool> {
        Ok(self.paths(layout::BUCKETS.to_owned()).next().await?.is_some())
    }

    /// Returns whether there is a store. One from an early release has buckets, but no marker file.
    async fn is_present(&self) -> S3Result<bool> {
        Ok(self.is_marked().await? || self.has_buckets().await?)
    }

    /// Fails if the object store has vanished, that is, has neither its marker file nor a bucket.
    pub(crate) async fn require_present(&self) -> S3Result<()> {
        if self.is_present().await? { Ok(()) } else { Err(errors::store_vanished()) }
    }

    /// Writes the file that identifies the object store as an S3 gateway's.
    async fn write_marker(&self, text: &'static str) -> S3Result<()> {
        let written = self.files.put(&self.full_path(layout::MARKER_FILE), text.into()).await;
        written.map(drop).map_err(errors::store_failure)
    }

    /// Fails if a remote store that gateways may share rejects or ignores conditional writes. It
    /// sends writes whose conditions must fail.
    pub(crate) async fn require_conditional_writes(
        &self,
        config: &StoreConfig,
    ) -> anyhow::Result<()> {
        if self.local_directory().is_some() || config.only_gateway {
            return Ok(());
        }
        let wrong_version =
            UpdateVersion { e_tag: Some("\"0x1\"".into()), version: Some("1".into()) };
        let is_marked = self.is_marked().await.map_err(errors::to_operator_error)?;
        for mode in
            [PutMode::Update(wrong_version)].into_iter().chain(is_marked.then_some(PutMode::Create))
        {
            let marker = self.full_path(layout::MARKER_FILE);
            let is_enforced =
                match self.files.put_opts(&marker, MARKER_TEXT.into(), mode.into()).await {
                    Ok(_) | Err(Error::NotImplemented { .. } | Error::NotSupported { .. }) => false,
                    Err(error) => match response_status(&error) {
                        Some(StatusCode::NOT_IMPLEMENTED) => false,
                        // A store that is full or read-only must still serve what it has.
                        Some(StatusCode::INSUFFICIENT_STORAGE) => true,
                        Some(status) if !is_transient_status(status) => true,
                        _ => return Err(error).context("can't test its conditional writes"),
                    },
                };
            ensure!(
                is_enforced,
                "it has no conditional writes, which gateways need to share a store: if this is its \
                 only gateway, set store.only_gateway = true"
            );
        }
        Ok(())
    }

    /// Returns `true` if writes are sent without conditions, so that a write that loses a race
    /// with another process is not refused.
    pub(crate) fn is_unconditional(&self) -> bool {
        self.is_unconditional
    }

    /// Returns the current time by the object store's clock, which dates its files. With `dry_run`
    /// it writes nothing, and may return this machine's time instead.
    pub(crate) async fn now(&self, dry_run: bool) -> S3Result<SystemTime> {
        match self.local_directory() {
            Some(directory) => directory.now(dry_run).await,
            None if dry_run => Ok(SystemTime::now()),
            None => {
                self.write_marker(MARKER_TEXT).await?;
                let marker =
                    self.metadata(layout::MARKER_FILE).await?.ok_or_else(errors::store_vanished)?;
                Ok(marker.last_modified.into())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn a_store_is_served_only_after_it_was_created() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("store");
        let config = StoreConfig { directory: Some(path.clone()), ..StoreConfig::default() };
        let refusal = async || BackingStore::adopt(&config).await.err().unwrap().to_string();
        assert!(refusal().await.contains("`strongroom s3 init`") && !path.exists());

        // As if its disk were not mounted.
        fs::create_dir(&path).unwrap();
        assert!(refusal().await.contains("`strongroom s3 init`"));
        assert_eq!(fs::read_dir(&path).unwrap().count(), 0);

        assert!(BackingStore::create(&config).await.unwrap());
        assert!(!BackingStore::create(&config).await.unwrap());
        assert!(BackingStore::adopt(&config).await.unwrap().embeds_small_bodies);

        // An earlier release has created the store, and may still serve it.
        fs::write(path.join(layout::MARKER_FILE), MARKER_TEXT).unwrap();
        assert!(!BackingStore::create(&config).await.unwrap());
        assert!(!BackingStore::adopt(&config).await.unwrap().embeds_small_bodies);
    }
}
