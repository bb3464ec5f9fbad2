//! Locks, replaces and deletes objects. Bodies are written first, and then one write of the record
//! makes them the object's content.
//!
//! A body is deleted only when it is certain that no record refers to it. In doubt it is left to
//! the sweep. Locks order the requests within this process, and conditional writes order those of
//! different processes.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use s3s::{S3Result, s3_error};
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::{
    access::no_such_bucket,
    errors,
    gateway::S3Gateway,
    layout,
    records::{Body, Id, Object},
    replaced,
    store::{BackingStore, RecordVersion},
};

/// The number of locks to which object names are hashed.
const NAME_LOCK_COUNT: usize = 1024;

/// The in-process locks on object names and buckets, and the leases of objects that are being read.
pub(crate) struct ObjectLocks {
    /// Maps a bucket and object name to one of the name locks.
    hasher: RandomState,
    /// A fixed set of locks that serialise the writes to an S3 object. Several names share each
    /// lock.
    name_locks: Vec<RwLock<()>>,
    /// Held shared while something is added to any bucket, and exclusively while a bucket is
    /// deleted.
    pub(crate) buckets: RwLock<()>,
    /// The lease of each S3 object that is being read, by its id, which delays the deletion of its
    /// content.
    leases: Mutex<HashMap<Id, Weak<ObjectReadLease>>>,
}

impl Default for ObjectLocks {
    fn default() -> Self {
        let name_locks = (0..NAME_LOCK_COUNT).map(|_| RwLock::default()).collect();
        Self {
            hasher: RandomState::new(),
            name_locks,
            buckets: RwLock::default(),
            leases: Mutex::default(),
        }
    }
}

impl ObjectLocks {
    /// Returns `true` if a request in this process is reading the object.
    pub(crate) fn is_being_read(&self, object: Id) -> bool {
        self.leases.lock().get(&object).is_some_and(|lease| lease.strong_count() > 0)
    }

    /// Returns the lock for an object and the uploads to its name. With an empty `name`, it is the
    /// lock for the bucket's record.
    pub(crate) fn lock_for(&self, bucket: &str, name: &str) -> &RwLock<()> {
        &self.name_locks[self.hasher.hash_one((bucket, name)) as usize % NAME_LOCK_COUNT]
    }
}

/// Prevents the deletion of an object's bodies while it is read, even if the object is replaced.
/// Obsolete bodies are deleted when the lease is dropped.
pub(crate) struct ObjectReadLease {
    /// The object store from which obsolete content is deleted when the last reader finishes.
    store: Arc<BackingStore>,
    /// The content of an S3 object that was replaced or deleted, to be removed when the lease is
    /// dropped.
    obsolete_bodies: Mutex<Vec<Body>>,
}

impl Drop for ObjectReadLease {
    fn drop(&mut self) {
        let (store, bodies) =
            (Arc::clone(&self.store), std::mem::take(self.obsolete_bodies.get_mut()));
        if !bodies.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(async move { delete_bodies(&store, &bodies).await });
        }
    }
}

/// Deletes bodies to which no record refers. A failure is logged, and the rest is left to the
/// sweep.
pub(crate) async fn delete_bodies(store: &BackingStore, bodies: &[Body]) {
    for body in bodies {
        if store.delete_unsynced(&layout::body_path(body.id)).await.is_err() {
            return;
        }
    }
}

/// Builds S3's `NoSuchKey` error for an object that does not exist.
pub(crate) fn no_such_key() -> s3s::S3Error {
    s3_error!(NoSuchKey, "The object does not exist.")
}

/// An object name that is locked for writing, with the object that currently has it.
pub(crate) struct LockedObjectName<'a> {
    /// The S3 gateway whose object store holds the locked object.
    gateway: &'a S3Gateway,
    bucket_name: &'a str,
    /// The path of the S3 object's record in the object store.
    record_path: String,
    /// The current object. `None` if there is none, or if its record is damaged. A damaged object
    /// can still be replaced or deleted.
    pub(crate) current: Option<Object>,
    /// The object's record as it was read, even if damaged, for replacing it conditionally. `None`
    /// if there is none.
    version: Option<RecordVersion>,
    /// Holds the object name exclusively, and keeps its bucket from being deleted.
    _locks: (RwLockWriteGuard<'a, ()>, RwLockReadGuard<'a, ()>),
}

impl S3Gateway {
    /// Reads an object's record, and takes a lease that keeps its bodies from being deleted.
    pub(crate) async fn read_object(
        &self,
        bucket: &str,
        name: &str,
    ) -> S3Result<(Object, Arc<ObjectReadLease>)> {
        let _unchanged = self.locks.lock_for(bucket, name).read().await;
        let found = self.catalog.read::<Object>(&layout::object_path(bucket, name)).await?;
        let object = found.ok_or_else(no_such_key)?.record;
        let lease = self.read_lease_for(object.id);
        Ok((object, lease))
    }

    /// Returns the lease that all readers of an object share, which keeps its content from being
    /// deleted.
    fn read_lease_for(&self, object: Id) -> Arc<ObjectReadLease> {
        let mut leases = self.locks.leases.lock();
        if let Some(lease) = leases.get(&object).and_then(Weak::upgrade) {
            return lease;
        }
        if leases.len() >= 2 * self.config.limits.connections {
            leases.retain(|_, lease| lease.strong_count() > 0);
        }
        let lease = Arc::new(ObjectReadLease {
            store: Arc::clone(&self.store),
            obsolete_bodies: Mutex::default(),
        });
        leases.insert(object, Arc::downgrade(&lease));
        lease
    }

    /// Locks an object name for writing, and reads its current record. Fails if the bucket no
    /// longer exists.
    pub(crate) async fn lock_object_name<'a>(
        &'a self,
        bucket_name: &'a str,
        name: &str,
    ) -> S3Result<LockedObjectName<'a>> {
        let locks =
            (self.locks.lock_for(bucket_name, name).write().await, self.locks.buckets.read().await);
        let (record_path, bucket_path) =
            (layout::object_path(bucket_name, name), layout::bucket_path(bucket_name));
        let (version, exists) =
            tokio::try_join!(self.store.read(&record_path), self.store.metadata(&bucket_path))?;
        if exists.is_none() {
            self.store.require_present().await?;
            return Err(no_such_bucket());
        }
        let current = match &version {
            Some(version) => match self.catalog.decode(&record_path, version).await {
                Err(error) if errors::is_damage(&error) => None,
                decoded => Some(decoded?),
            },
            None => None,
        };
        Ok(LockedObjectName {
            gateway: self,
            bucket_name,
            record_path,
            current,
            version,
            _locks: locks,
        })
    }
}

impl LockedObjectName<'_> {
    /// Returns whether an S3 object exists under this name, even if its record is damaged.
    pub(crate) fn has_record(&self) -> bool {
        self.version.is_some()
    }

    /// Replaces the current object, or deletes it if `object` is `None`. After an error, either the
    /// old or the new state may be in force.
    pub(crate) async fn replace(self, object: Option<&Object>) -> S3Result<()> {
        let S3Gateway { store, catalog, .. } = self.gateway;
        let old = self.current.filter(|old| object.is_none_or(|new| new.id != old.id));
        if let Some(old) = old.as_ref().filter(|old| old.multipart.is_some()) {
            // A crash may have left the old object's upload record, which must not be completed
            // again once its bodies are deleted.
            store.remove(&layout::upload_path(self.bucket_name, &old.name, old.id), None).await?;
        }
        match (object, self.version.as_ref()) {
            (Some(object), version) => catalog.write(&self.record_path, object, version).await?,
            (None, None) => {}
            (None, version) => store.remove(&self.record_path, version).await?,
        }
        if let Some(old) = old
            && !old.body_files().is_empty()
            && !replaced::retain_bodies(self.gateway, &self.record_path, &old).await
        {
            *self.gateway.read_lease_for(old.id).obsolete_bodies.lock() = old.bodies;
        }
        Ok(())
    }
}
