//! Writes and removes the files of a local store so that the change survives a power failure.
//! Everything here blocks on the disk.
//!
//! A file is written under a temporary name, synced, and renamed. Then its folder is synced. Requests
//! that change the same folder at the same time share that sync.

use std::{
    collections::HashMap,
    fs::{self, File},
    io::{self, ErrorKind, Write as _},
    num::NonZeroU64,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use parking_lot::{Condvar, Mutex, MutexGuard};
use rustix::fs::{Advice, fadvise};

use super::directory::none_if_not_found;

/// A temporary file is named after its target, followed by this character and a number.
pub(super) const TEMPORARY_FILE_SEPARATOR: char = '#';
/// How often a folder is created again if other requests keep removing it as empty.
const FOLDER_ATTEMPTS_MAX: usize = 4;

/// A file that has yet to get its name. It is removed if it is dropped before that.
pub(super) struct TemporaryFile {
    file: File,
    /// `None` once the file has been renamed.
    temporary_path: Option<PathBuf>,
    target: PathBuf,
    written_bytes: u64,
}

impl TemporaryFile {
    /// Creates an empty file beside `target`, and any folders that are missing.
    pub(super) fn create(target: PathBuf, syncs: &FolderSyncs) -> io::Result<Self> {
        let (mut number, mut attempts) = (1_u64, 0);
        loop {
            let mut path = target.clone().into_os_string();
            path.push(format!("{TEMPORARY_FILE_SEPARATOR}{number}"));
            match File::create_new(&path) {
                Ok(file) => {
                    let temporary_path = Some(path.into());
                    return Ok(Self { file, temporary_path, target, written_bytes: 0 });
                }
                // An interrupted write has left its file.
                Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
                Err(error)
                    if error.kind() == ErrorKind::NotFound && attempts < FOLDER_ATTEMPTS_MAX =>
                {
                    attempts += 1;
                    none_if_not_found(create_folder(parent(&target)?, syncs))?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    pub(super) fn append(&mut self, pieces: &[impl AsRef<[u8]>]) -> io::Result<()> {
        for piece in pieces {
            self.file.write_all(piece.as_ref())?;
            self.written_bytes += piece.as_ref().len() as u64;
        }
        Ok(())
    }

    /// Appends, and has the disk begin to store the pieces. It then works while more content
    /// arrives, and little is left for the sync.
    pub(super) fn append_and_start_writeback(
        &mut self,
        pieces: &[impl AsRef<[u8]>],
    ) -> io::Result<()> {
        let start = self.written_bytes;
        self.append(pieces)?;
        // For dirty pages, Linux takes this advice as the signal to write them. They stay cached.
        let len = NonZeroU64::new(self.written_bytes - start);
        let _only_advice = fadvise(&self.file, start, len, Advice::DontNeed);
        Ok(())
    }

    /// Replaces the target atomically. Content and name are durable on return.
    pub(super) fn publish(mut self, syncs: &FolderSyncs) -> io::Result<()> {
        self.file.sync_all()?;
        if let Some(path) = &self.temporary_path {
            fs::rename(path, &self.target)?;
        }
        self.temporary_path = None;
        syncs.sync_name(&self.target)?;
        // Another request may have created a folder on the way, and not have synced it yet.
        for folder in syncs.new_folders_above(&self.target) {
            syncs.sync_name(&folder)?;
        }
        Ok(())
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        if let Some(path) = &self.temporary_path {
            let _left_to_the_sweep = fs::remove_file(path);
        }
    }
}

fn parent(path: &Path) -> io::Result<&Path> {
    path.parent().ok_or_else(|| ErrorKind::InvalidInput.into())
}

/// Creates a folder and its missing parents durably.
fn create_folder(folder: &Path, syncs: &FolderSyncs) -> io::Result<()> {
    let create = || match fs::create_dir(folder) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    };
    let announced = Arc::new(folder.to_owned());
    {
        let mut new_folders = syncs.new_folders.lock();
        new_folders.retain(|folder| folder.strong_count() > 0);
        new_folders.push(Arc::downgrade(&announced));
    }
    if none_if_not_found(create())?.is_none() {
        create_folder(parent(folder)?, syncs)?;
        create()?;
    }
    syncs.sync_name(folder)
}

/// Removes a file durably, if it exists, and then up to `folders_max` parents that have become empty.
pub(super) fn remove(file: &Path, folders_max: usize, syncs: &FolderSyncs) -> io::Result<()> {
    if none_if_not_found(fs::remove_file(file))?.is_none() {
        return Ok(());
    }
    // Another request may have removed the folder already.
    let folders = file.ancestors().skip(1);
    let mut opened = folders.clone().map(|folder| none_if_not_found(File::open(folder)));
    if let Some(folder) = opened.find_map(Result::transpose) {
        syncs.sync(&folder?)?;
    }
    let _not_empty = folders.take(folders_max).try_for_each(fs::remove_dir);
    Ok(())
}

/// Coordinates the syncs of folders among the requests of this process.
#[derive(Default)]
pub(super) struct FolderSyncs {
    /// The folders that are being synced, by device and inode.
    running: Mutex<HashMap<(u64, u64), Weak<SharedSync>>>,
    /// The folders that are being created, until their names are durable.
    new_folders: Mutex<Vec<Weak<PathBuf>>>,
}

impl FolderSyncs {
    /// Makes the name of a file or folder durable.
    fn sync_name(&self, path: &Path) -> io::Result<()> {
        self.sync(&File::open(parent(path)?)?)
    }

    fn new_folders_above(&self, path: &Path) -> Vec<PathBuf> {
        let new_folders = self.new_folders.lock();
        let folders = new_folders.iter().filter_map(Weak::upgrade);
        folders.filter(|folder| path.starts_with(&**folder)).map(Arc::unwrap_or_clone).collect()
    }

    /// Makes all changes durable that were made to `folder` before this call.
    fn sync(&self, folder: &File) -> io::Result<()> {
        let metadata = folder.metadata()?;
        let shared = {
            let mut folders = self.running.lock();
            folders.retain(|_, shared| shared.strong_count() > 0);
            let entry = folders.entry((metadata.dev(), metadata.ino())).or_default();
            let shared = entry.upgrade().unwrap_or_default();
            *entry = Arc::downgrade(&shared);
            shared
        };
        shared.run(|| folder.sync_all())
    }
}

/// Lets one sync serve all callers that were waiting when it began.
#[derive(Default)]
struct SharedSync {
    state: Mutex<SyncState>,
    finished: Condvar,
}

/// Syncs run one at a time, and are numbered from 1.
#[derive(Default)]
struct SyncState {
    started: u64,
    finished: u64,
    /// The number and the error of the last sync that failed.
    failure: Option<(u64, String)>,
}

impl SharedSync {
    /// Waits for a sync that begins after this call, and runs `sync` if no other caller does.
    fn run(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut state = self.state.lock();
        // A sync that is running may have missed the caller's change.
        let needed = state.started + 1;
        self.finished.wait_while(&mut state, |state| {
            state.finished < needed && state.finished < state.started
        });
        if state.finished < needed {
            state.started = needed;
            let result = MutexGuard::unlocked(&mut state, sync);
            state.finished = needed;
            if let Err(error) = result {
                state.failure = Some((needed, error.to_string()));
            }
            self.finished.notify_all();
        }
        // The kernel reports a failed write once, so a later sync that succeeds proves nothing.
        match &state.failure {
            Some((number, error)) if *number >= needed => Err(io::Error::other(error.clone())),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::atomic::{AtomicUsize, Ordering::SeqCst},
        thread,
    };

    use super::*;

    /// Lets `callers` arrive during a first sync, which succeeds. Later syncs return `outcome`.
    /// Returns the number of later syncs, and of callers that succeeded.
    fn arrive_during_a_sync(callers: usize, outcome: fn() -> io::Result<()>) -> (usize, usize) {
        let (shared, syncs) = (SharedSync::default(), AtomicUsize::new(0));
        let later_sync = || {
            syncs.fetch_add(1, SeqCst);
            outcome()
        };
        let successes = thread::scope(|scope| {
            let mut threads = Vec::new();
            let first_sync = || {
                threads.extend((0..callers).map(|_| scope.spawn(|| shared.run(later_sync))));
                // `notify_all` returns how many wait. They find this sync unfinished, and wait again.
                while shared.finished.notify_all() < callers {
                    assert!(!threads.iter().any(|thread| thread.is_finished()));
                    thread::sleep(std::time::Duration::from_millis(1));
                }
                Ok(())
            };
            shared.run(first_sync).unwrap();
            threads.into_iter().filter_map(|thread| thread.join().unwrap().ok()).count()
        });
        (syncs.into_inner(), successes)
    }

    #[test]
    fn callers_that_arrive_during_a_sync_share_the_next_one_and_its_failure() {
        assert_eq!(arrive_during_a_sync(5, || Ok(())), (1, 5));
        assert_eq!(arrive_during_a_sync(5, || Err(ErrorKind::StorageFull.into())), (1, 0));
    }

    #[test]
    fn a_file_appears_only_when_it_is_published_and_leaves_nothing_behind() {
        let (root, syncs) = (tempfile::tempdir().unwrap(), FolderSyncs::default());
        let target = root.path().join("a/b/c");
        let [mut kept, dropped] =
            [(); 2].map(|()| TemporaryFile::create(target.clone(), &syncs).unwrap());
        kept.append_and_start_writeback(&["one", "two"]).unwrap();
        drop(dropped);
        assert!(!target.exists());
        kept.publish(&syncs).unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"onetwo");
        remove(&target, 2, &syncs).unwrap();
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }
}
