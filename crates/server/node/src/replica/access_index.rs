//! Keeps the index for reviews of access while somebody reads their pages (ADR 0124).

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use strongroom_model::{AccessIndex, RowId, RowTable};

/// The index is dropped if no review has used it for this long, or for up to twice as long.
const IDLE_TIME: Duration = Duration::from_secs(60);

/// A node's index for reviews of access, if it has one.
#[derive(Default)]
pub struct AccessIndexCache(Mutex<CacheState>);

#[derive(Default)]
struct CacheState {
    index: Option<Arc<AccessIndex>>,
    /// Whether a review has asked for the index since the last check for idleness.
    was_used: bool,
    /// Whether a task is checking for idleness.
    is_watched: bool,
}

impl AccessIndexCache {
    /// Returns the index, or a new and empty one. It learns of every row that changes from now on.
    /// Call this only while holding the secrets, so that sealing drops the index afterwards.
    pub fn index(self: &Arc<Self>, runtime: &tokio::runtime::Handle) -> Arc<AccessIndex> {
        let mut state = self.0.lock();
        state.was_used = true;
        if !std::mem::replace(&mut state.is_watched, true) {
            runtime.spawn(drop_when_idle(Arc::downgrade(self)));
        }
        Arc::clone(state.index.get_or_insert_default())
    }

    /// Tells the index that `apply` has changed a row.
    pub(super) fn mark_changed(&self, table: RowTable, row: RowId) {
        self.0.lock().index.take_if(|index| !index.mark_changed(table, row));
    }

    /// Drops the index, because the node was sealed or its state replaced.
    pub(super) fn clear(&self) {
        self.0.lock().index = None;
    }
}

async fn drop_when_idle(cache: Weak<AccessIndexCache>) {
    loop {
        tokio::time::sleep(IDLE_TIME).await;
        let Some(cache) = cache.upgrade() else { return };
        let mut state = cache.0.lock();
        if !std::mem::take(&mut state.was_used) {
            // `apply` waits for the lock, so a large index is freed after it is released.
            let idle = std::mem::take(&mut *state);
            drop(state);
            return drop(idle);
        }
    }
}
