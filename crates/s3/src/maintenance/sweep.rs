//! Deletes what writes have left that broke off.
//!
//! It deletes nothing unless it has read every record: a damaged one may name any body.

use std::{
    collections::HashSet,
    pin::pin,
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, ensure};
use futures::TryStreamExt as _;
use s3s::S3Result;
use serde::Serialize;
use strongroom_base::limits::gateway::BODY_WRITE_MS_MAX;

use super::Maintenance;
use crate::{
    errors,
    gateway::Gateway,
    layout,
    records::{Id, Object, Part, Upload},
};

/// Younger files may belong to a write in progress. S3 dates a large file by the start of its upload.
const AGE_MIN: Duration = Duration::from_millis(2 * BODY_WRITE_MS_MAX);

/// What belongs to no object and no upload.
#[derive(Default, Serialize)]
pub struct Swept {
    /// Number of files.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
}

impl Maintenance {
    /// Deletes files that are a day old and belong to no object or upload; with `dry_run`, counts them.
    ///
    /// # Errors
    ///
    /// If a record can't be read, or the store fails.
    pub async fn sweep(&self, dry_run: bool) -> anyhow::Result<Swept> {
        let store = &self.0.store;
        let bucket = store.paths(layout::BUCKETS.to_owned()).next().await.map_err(errors::told)?;
        ensure!(
            bucket.is_some(),
            "the store has no bucket, so its records may be missing: nothing was deleted"
        );
        // The store's clock dates the files. Either clock can be ahead.
        let before = store.now().await.map_err(errors::told)?.min(SystemTime::now()) - AGE_MIN;
        let mut used = HashSet::new();
        // Twice: a listing can miss a file that is replaced at that moment.
        for _ in 0..2 {
            mark(&self.0, &mut used).await.map_err(errors::told).context("nothing was deleted")?;
        }
        let mut swept = unused(&self.0, &used, before, dry_run).await.map_err(errors::told)?;
        if let Some(directory) = store.directory() {
            for (path, bytes) in directory.unfinished(before).await.map_err(errors::told)? {
                if !dry_run {
                    tokio::fs::remove_file(&path)
                        .await
                        .with_context(|| format!("can't delete {}", path.display()))?;
                }
                swept.files += 1;
                swept.bytes += bytes;
            }
        }
        Ok(swept)
    }
}

/// Adds the ids of uploads and bodies. Uploads come first, because their bodies move to objects.
async fn mark(gateway: &Gateway, used: &mut HashSet<Id>) -> S3Result<()> {
    let mut uploads = pin!(gateway.catalog.all::<Upload>(layout::UPLOADS.to_owned()));
    while let Some(upload) = uploads.try_next().await? {
        used.insert(upload.object.id);
        let parts: Vec<Part> =
            gateway.catalog.all(layout::parts(upload.object.id)).try_collect().await?;
        used.extend(parts.iter().map(|part| part.body.id));
    }
    let mut objects = pin!(gateway.catalog.all::<Object>(layout::OBJECTS.to_owned()));
    while let Some(object) = objects.try_next().await? {
        used.extend(object.bodies.iter().map(|body| body.id));
    }
    Ok(())
}

async fn unused(
    gateway: &Gateway,
    used: &HashSet<Id>,
    before: SystemTime,
    dry_run: bool,
) -> S3Result<Swept> {
    let (store, mut swept) = (&gateway.store, Swept::default());
    for folder in [layout::PARTS, layout::BODIES] {
        let mut paths = store.paths(folder.to_owned());
        while let Some(path) = paths.next().await? {
            if path.split('/').find_map(Id::parse).is_some_and(|id| !used.contains(&id))
                && let Some(file) = store.describe(&path).await?
                && SystemTime::from(file.last_modified) < before
            {
                match folder {
                    _ if dry_run => {}
                    layout::PARTS => store.remove(&path, None).await?,
                    _ => store.discard(&path).await?,
                }
                swept.files += 1;
                swept.bytes += file.size;
            }
        }
    }
    Ok(swept)
}
