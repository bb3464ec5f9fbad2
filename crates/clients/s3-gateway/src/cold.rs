//! Checks and restores objects whose bodies are in cold storage (ADR 0095).
//!
//! No record says whether an object is restored. The gateway asks the object store instead, so all
//! gateways agree, and an interrupted restore can be retried.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use quick_cache::sync::Cache;
use s3s::S3Result;
use strongroom_base::limits::gateway::RESTORED_OBJECTS_MAX;

use crate::{
    content, errors,
    gateway::S3Gateway,
    layout,
    records::{Body, Id, Object},
    store::{ColdStorageClient, RestoreParameters, RestoreState},
};

/// The maximum number of concurrent requests to the object store for one object.
const CONCURRENT_BODIES_MAX: usize = 32;
/// How long after finding a large object fully restored from cold storage the S3 gateway checks
/// only the bodies that a download touches.
const RESTORED_CACHE_TIME: Duration = Duration::from_mins(10);

/// Caches when all bodies of a large object were last found readable. Clients download such an
/// object in thousands of ranges, and each range should not check thousands of bodies.
pub(crate) struct RestoredObjectCache(Cache<Id, Instant>);

impl Default for RestoredObjectCache {
    fn default() -> Self {
        Self(Cache::new(RESTORED_OBJECTS_MAX))
    }
}

impl S3Gateway {
    /// Returns the cold storage client if the store has one and the object's storage class can be
    /// cold.
    fn cold_storage_for(&self, object: &Object) -> Option<&ColdStorageClient> {
        self.store.cold_storage.as_ref().filter(|_| object.class.can_be_cold())
    }

    /// Asks the object store whether an object is in cold storage, being restored, or readable.
    pub(crate) async fn restore_state(&self, object: &Object) -> S3Result<RestoreState> {
        let Some(cold_storage) = self.cold_storage_for(object) else {
            return Ok(RestoreState::Warm);
        };
        let state = coldest_restore_state(cold_storage, &object.bodies).await?;
        if !state.is_readable() {
            self.restored_cache.0.remove(&object.id);
        } else if object.bodies.len() > CONCURRENT_BODIES_MAX {
            self.restored_cache.0.insert(object.id, Instant::now());
        }
        Ok(object_restore_state(object, state))
    }

    /// Fails with `InvalidObjectState` if reading `range` needs bodies that are cold and not
    /// restored. Otherwise returns the state of the bodies that it has checked.
    pub(crate) async fn require_readable(
        &self,
        object: &Object,
        range: &Range<u64>,
    ) -> S3Result<RestoreState> {
        let Some(cold_storage) = self.cold_storage_for(object) else {
            return Ok(RestoreState::Warm);
        };
        let found = self.restored_cache.0.get(&object.id);
        let state = if found.is_some_and(|found| found.elapsed() < RESTORED_CACHE_TIME) {
            let touched: Vec<_> = content::body_ranges(&object.bodies, range)
                .into_iter()
                .map(|(body, _)| body)
                .collect();
            object_restore_state(object, coldest_restore_state(cold_storage, &touched).await?)
        } else {
            self.restore_state(object).await?
        };
        if state.is_readable() { Ok(state) } else { Err(errors::object_is_cold()) }
    }

    /// Starts to restore each cold body of an object, and returns the state that the object had
    /// before. The class in the record is ignored, because a lifecycle rule of the object store can
    /// have moved a body.
    pub(crate) async fn restore(
        &self,
        object: &Object,
        parameters: RestoreParameters,
    ) -> S3Result<RestoreState> {
        let Some(cold_storage) = &self.store.cold_storage else { return Ok(RestoreState::Warm) };
        let restore = |path: String| async move {
            let state = cold_storage.fetch_restore_state(&path).await?;
            // Also send the request during a restore, because a faster tier can speed it up.
            if state != RestoreState::Warm {
                cold_storage.restore(&path, parameters).await?;
            }
            Ok::<_, s3s::S3Error>(state)
        };
        let states = stream::iter(body_paths(object.body_files()))
            .map(restore)
            .buffer_unordered(CONCURRENT_BODIES_MAX);
        let states: Vec<_> = states.try_collect().await?;
        Ok(object_restore_state(object, states.into_iter().min().unwrap_or(RestoreState::Warm)))
    }
}

/// Derives an object's restore state from that of its bodies. In a copy of the object store, the
/// bodies of a cold object can be warm, and clients must then see it as restored.
fn object_restore_state(object: &Object, bodies_state: RestoreState) -> RestoreState {
    if object.class.is_cold() { bodies_state.min(RestoreState::Restored) } else { bodies_state }
}

/// Returns the object store paths of the files that hold an S3 object's content.
fn body_paths(bodies: &[Body]) -> Vec<String> {
    bodies.iter().map(|body| layout::body_path(body.id)).collect()
}

/// Asks the object store for the restore state of each body, and returns the one that is furthest
/// from readable.
async fn coldest_restore_state(
    cold_storage: &ColdStorageClient,
    bodies: &[Body],
) -> S3Result<RestoreState> {
    let state = |path: String| async move { cold_storage.fetch_restore_state(&path).await };
    let mut states =
        stream::iter(body_paths(bodies)).map(state).buffer_unordered(CONCURRENT_BODIES_MAX);
    let mut coldest = RestoreState::Warm;
    while coldest > RestoreState::Cold
        && let Some(state) = states.try_next().await?
    {
        coldest = coldest.min(state);
    }
    Ok(coldest)
}
