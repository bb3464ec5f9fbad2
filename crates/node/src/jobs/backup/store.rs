//! This node's connection to the place of the scheduled backups.

use std::{sync::Arc, time::Instant};

use anyhow::Context as _;
use futures::TryStreamExt as _;
use parking_lot::Mutex;
use strongroom_archive::Archive;
use strongroom_base::Revision;
use strongroom_model as model;

use super::open_place;
use crate::{commit::own_acts, core::Core};

/// The place, while this node is unsealed.
#[derive(Default)]
pub(crate) struct Store {
    /// As of this revision of the schedule. It has the keys of the store.
    place: Mutex<Option<(Revision, Arc<Archive>)>>,
    /// When the last successful probe began. Held during a probe.
    probed: tokio::sync::Mutex<Option<Instant>>,
    /// Held while the leader deletes files that the recorded chain still names.
    pub(super) pruning: tokio::sync::Mutex<()>,
}

impl Store {
    pub(super) fn open(&self, core: &Core) -> anyhow::Result<Arc<Archive>> {
        let mut place = self.place.lock();
        let secrets = core.seal.lifecycle.secrets().context("the node is sealed")?;
        let scheduled = own_acts::decide_on(core, &secrets, model::scheduled_backups)?;
        let schedule = scheduled.context("there is no schedule")?.schedule;
        if let Some((revision, archive)) = &*place
            && *revision == schedule.revision()
        {
            return Ok(Arc::clone(archive));
        }

        let archive =
            open_place(&core.config.backup, &schedule.destination, schedule.store.as_ref());
        let archive =
            Arc::new(archive.map_err(|error| anyhow::anyhow!("the destination {error}"))?);
        *place = Some((schedule.revision(), Arc::clone(&archive)));
        Ok(archive)
    }

    /// Drops the keys of the store.
    pub(super) fn close(&self) {
        *self.place.lock() = None;
    }

    /// Requires that the place has the newest backup at some time after this call. Simultaneous
    /// callers share a request.
    pub(super) async fn probe(&self, core: &Core) -> anyhow::Result<()> {
        let asked = Instant::now();
        let mut probed = self.probed.lock().await;
        if probed.is_some_and(|began| began >= asked) {
            return Ok(());
        }

        let began = Instant::now();
        let base = core.replica.backups.progress().base;
        self.open(core)?.read(&base.name, 0, Some(1)).await?.try_next().await?;
        *probed = Some(began);
        Ok(())
    }
}
