//! Maintenance tasks on the object store that an operator starts. Gateways can keep serving
//! meanwhile.

mod check;
mod rewrap;
mod sweep;

use std::os::unix::fs::MetadataExt as _;

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use serde::de::IgnoredAny;

pub use self::{
    check::{StoreCheckFinding, StoreCheckReport},
    rewrap::BucketRewrapReport,
    sweep::{SweepOptions, SweepReport},
};
use crate::{
    config::Config,
    errors,
    gateway::{self, S3Gateway},
    layout,
    store::BackingStore,
};

/// How many bucket records, and how many object records, are tried to find out whether the store
/// belongs to this cluster.
const OWNERSHIP_PROBE_RECORDS_MAX: usize = 100;

/// A gateway's object store, opened for maintenance with the gateway's own credentials.
pub struct GatewayMaintenance(S3Gateway);

impl GatewayMaintenance {
    /// Opens an existing object store for read-only tasks.
    ///
    /// # Errors
    ///
    /// Fails if the store can't be used, or does not belong to a gateway of this cluster.
    pub async fn open_read_only(config: Config) -> anyhow::Result<Self> {
        let client = gateway::cluster_client(&config)?;
        let store = BackingStore::open(&config.store).await.context("can't use the store")?;
        let gateway = S3Gateway::new(config, client, store);
        let (mut is_own, mut has_records) = (false, false);
        for folder in [layout::BUCKETS, layout::OBJECTS] {
            let records = gateway.catalog.scan::<IgnoredAny>(folder.to_owned());
            let mut records = records.take(OWNERSHIP_PROBE_RECORDS_MAX).boxed();
            while !is_own
                && let Some((_, it)) =
                    records.try_next().await.map_err(errors::to_operator_error)?
            {
                (is_own, has_records) = (it.is_some(), true);
            }
        }
        ensure!(
            is_own || !has_records,
            "no record can be read: this is not the store of a gateway of this cluster"
        );
        ensure!(
            is_own || gateway.store.is_marked().await.map_err(errors::to_operator_error)?,
            "this is not the store of a gateway: check store.directory or store.url"
        );
        Ok(Self(gateway))
    }

    /// Opens an existing object store for tasks that change it.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::open_read_only`], and also if the directory belongs to another system
    /// user, because the gateway could not use the files that this one writes.
    pub async fn open(config: Config) -> anyhow::Result<Self> {
        require_own_directory(&config)?;
        let S3Gateway { config, client, .. } = Self::open_read_only(config).await?.0;
        let store = BackingStore::adopt(&config.store).await.context("can't use the store")?;
        Ok(Self(S3Gateway::new(config, client, store)))
    }

    /// Removes the policy of a bucket, to recover from a policy that locks everybody out.
    ///
    /// # Errors
    ///
    /// Fails if there is no such bucket, or the object store or the cluster fails.
    pub async fn remove_policy(&self, bucket: &str) -> anyhow::Result<()> {
        self.require_bucket(bucket).await?;
        self.0
            .change_bucket(bucket, |bucket| bucket.policy = None)
            .await
            .map_err(errors::to_operator_error)
    }

    /// Fails with a message for the operator unless the S3 bucket exists.
    async fn require_bucket(&self, bucket: &str) -> anyhow::Result<()> {
        let exists = s3s::path::check_bucket_name(bucket)
            && self
                .0
                .store
                .metadata(&layout::bucket_path(bucket))
                .await
                .map_err(errors::to_operator_error)?
                .is_some();
        ensure!(exists, "there is no bucket named {bucket:?}");
        Ok(())
    }
}

/// Fails if the store is a directory that belongs to another system user.
pub(crate) fn require_own_directory(config: &Config) -> anyhow::Result<()> {
    if let Some(path) = &config.store.directory
        && let Ok(found) = path.join("locks").metadata().or_else(|_| path.metadata())
    {
        let owner = found.uid();
        ensure!(
            owner == rustix::process::geteuid().as_raw(),
            "the store belongs to the user with id {owner}: run this command with `sudo -u '#{owner}'`"
        );
    }
    Ok(())
}
