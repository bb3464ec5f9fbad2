//! Limits the threads that wait for one directory. A call to a network share can hang for ever, and
//! its thread can't be taken back when the caller gives up.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, Weak},
};

use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::Semaphore,
};

use crate::error::StorageLocationError;

/// The maximum number of threads that work in one directory at a time.
const THREADS_MAX: usize = 8;

/// The threads that may block on one directory. All locations with the same path share them.
#[derive(Clone)]
pub(crate) struct DirectoryThreads(Arc<Semaphore>);

impl DirectoryThreads {
    pub(crate) fn of(directory: &Path) -> Self {
        static ALL: Mutex<BTreeMap<PathBuf, Weak<Semaphore>>> = Mutex::new(BTreeMap::new());
        let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, threads| threads.strong_count() > 0);
        Self(all.get(directory).and_then(Weak::upgrade).unwrap_or_else(|| {
            let threads = Arc::new(Semaphore::new(THREADS_MAX));
            all.insert(directory.to_owned(), Arc::downgrade(&threads));
            threads
        }))
    }

    /// Runs work that may block, as soon as one of the threads is free.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, StorageLocationError> {
        let permit = Arc::clone(&self.0).acquire_owned().await;
        let done = tokio::task::spawn_blocking(move || (work(), drop(permit)).0).await;
        done.map_err(|error| StorageLocationError::File(io::Error::other(error)))
    }

    /// Runs work that opens a file, which is then used and closed only on these threads.
    pub(super) async fn open<T: Send + 'static, E: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, E> + Send + 'static,
    ) -> Result<Result<OpenFile<T>, E>, StorageLocationError> {
        let threads = self.clone();
        self.run(move || Ok(OpenFile { file: Some(Arc::new(Mutex::new(work()?))), threads })).await
    }
}

/// An open file in a directory. Even closing it can hang.
pub(super) struct OpenFile<T: Send + 'static> {
    /// `None` only while it is dropped.
    file: Option<Arc<Mutex<T>>>,
    threads: DirectoryThreads,
}

impl<T: Send + 'static> OpenFile<T> {
    pub(super) async fn run<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut T) -> R + Send + 'static,
    ) -> Result<R, StorageLocationError> {
        let file = self.file.clone().expect("it is not dropped yet");
        self.threads
            .run(move || work(&mut file.lock().unwrap_or_else(PoisonError::into_inner)))
            .await
    }
}

impl<T: Send + 'static> Drop for OpenFile<T> {
    fn drop(&mut self) {
        // A command has a single thread, and must remove its temporary file before it exits.
        if let Ok(runtime) = Handle::try_current()
            && runtime.runtime_flavor() != RuntimeFlavor::CurrentThread
        {
            let (file, threads) = (self.file.take(), self.threads.clone());
            runtime.spawn(async move { threads.run(move || drop(file)).await });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            RwLock,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    };

    use super::*;

    #[tokio::test]
    async fn calls_that_hang_take_few_threads_and_none_of_another_directory() {
        let (share, entered) = (Arc::new(RwLock::new(())), Arc::new(AtomicUsize::new(0)));
        let (hang, resume) = std::sync::mpsc::channel::<()>();
        let (has_hung, hangs) = std::sync::mpsc::channel();
        let locked = Arc::clone(&share);
        std::thread::spawn(move || {
            let _lock = locked.write().unwrap();
            has_hung.send(()).unwrap();
            resume.recv().unwrap_err();
        });
        hangs.recv().unwrap();

        for _ in 0..3 * THREADS_MAX {
            let (share, entered) = (Arc::clone(&share), Arc::clone(&entered));
            let threads = DirectoryThreads::of(Path::new("/hung"));
            let call =
                threads.run(move || (entered.fetch_add(1, Ordering::SeqCst), share.read().is_ok()));
            assert!(tokio::time::timeout(Duration::from_millis(10), call).await.is_err());
        }
        assert!(entered.load(Ordering::SeqCst) <= THREADS_MAX);
        DirectoryThreads::of(Path::new("/other")).run(|| ()).await.unwrap();

        drop(hang);
        DirectoryThreads::of(Path::new("/hung")).run(|| ()).await.unwrap();
    }
}
