//! Reads the folders of a local store in sorted order. A file system has no such order, so every page
//! of a listing would read its whole folder. The names in large folders are therefore kept.

mod kept;
#[cfg(test)]
mod tests;
mod window;

use std::{
    fs::{self, File, FileType},
    io,
    path::Path,
    time::{Duration, Instant, SystemTime},
};

use parking_lot::Mutex;

pub(super) use self::{kept::is_on_local_file_system, window::NameBatch};
use self::{
    kept::{FolderStamp, KeptFolder, KeptFolders},
    window::NameWindow,
};
use super::directory::{may_be_gateway_entry, none_if_not_found};

/// The number of names that are returned at once, a little more than a page of a listing. A folder
/// with more entries is worth keeping.
const BATCH_NAMES: usize = 1024;
/// How many windows of the largest size fit into the limit on memory. That many very large folders
/// can be listed at the same time.
const LARGEST_WINDOWS: usize = 4;
/// The coarsest step in which a file system dates changes. A second change within it may leave a
/// folder's time as it is.
const TIME_STEP: Duration = Duration::from_secs(2);

/// Returns the entries of folders in sorted batches. All its methods block on the disk.
pub(super) struct SortedFolders {
    /// It stays locked while a large folder is read, so only one such reading takes memory at a time.
    kept: Mutex<KeptFolders>,
    window_bytes_max: usize,
    /// Whether the kernel reports all changes of a folder.
    can_watch: fn(&File) -> bool,
    /// The number of entries that were read from the file system.
    #[cfg(test)]
    entries_read: std::sync::atomic::AtomicUsize,
}

impl SortedFolders {
    pub(super) fn new(bytes_max: usize, can_watch: fn(&File) -> bool) -> Self {
        Self {
            kept: Mutex::new(KeptFolders::new(bytes_max)),
            window_bytes_max: bytes_max / LARGEST_WINDOWS,
            can_watch,
            #[cfg(test)]
            entries_read: 0.into(),
        }
    }

    /// Takes the reported changes out of the kernel's queue, so that it does not overflow between two
    /// pages of a listing.
    pub(super) fn follow_changes(&self) {
        if let Some(mut kept) = self.kept.try_lock() {
            kept.follow_changes();
        }
    }

    /// Returns present entries of `folder` from the name `start` on. The folder is below `root`, and
    /// ends with `/`. `now` returns the file system's time.
    pub(super) fn batch(
        &self,
        root: &Path,
        folder: &str,
        start: &str,
        now: impl FnOnce() -> Option<SystemTime>,
    ) -> io::Result<NameBatch> {
        let path = root.join(folder);
        // NFS asks its server for the attributes only when a file is opened.
        let Some(opened) = none_if_not_found(File::open(&path))? else {
            return Ok(NameWindow::new(0).batch(start, 0));
        };
        let stamp = FolderStamp::of(&opened)?;
        let lookup = |kept: &mut KeptFolders, stamp| kept.batch(folder, stamp, start, BATCH_NAMES);
        if let Some(batch) = self.kept.try_lock().and_then(|mut kept| lookup(&mut kept, stamp)) {
            return Ok(batch);
        }
        // A small folder does not wait while a large one is read.
        if let (window, true) = self.read(&path, folder, start, BATCH_NAMES)? {
            return Ok(window.batch(start, BATCH_NAMES));
        }

        let mut kept = self.kept.lock();
        let (stamp, began) = (FolderStamp::of(&opened)?, Instant::now());
        if let Some(batch) = lookup(&mut kept, stamp) {
            return Ok(batch);
        }
        // The watch comes first, so that it reports whatever the reading misses.
        let watch = if (self.can_watch)(&opened) { kept.watch(&path) } else { None };
        let read = self.read(&path, folder, start, usize::MAX);
        let (window, _) = read.inspect_err(|_| kept.release(watch))?;
        // Without a watch, every change after the reading began must give the folder another stamp.
        let changed = Duration::from_secs(stamp.changed.0.unsigned_abs() + 1);
        let settled = SystemTime::UNIX_EPOCH + changed + TIME_STEP;
        if watch.is_none() && now().is_none_or(|now| now <= settled + began.elapsed()) {
            // The caller gets all names, so that it need not have the folder read again.
            return Ok(window.batch(start, usize::MAX));
        }
        let batch = window.batch(start, BATCH_NAMES);
        kept.keep(KeptFolder { folder: folder.to_owned(), path, stamp, watch, window });
        Ok(batch)
    }

    /// Reads a folder into a window that covers `start`. Also returns whether the folder has no more
    /// than `entries_max` entries. Otherwise the reading stops there.
    fn read(
        &self,
        path: &Path,
        folder: &str,
        start: &str,
        entries_max: usize,
    ) -> io::Result<(NameWindow, bool)> {
        let mut window = NameWindow::new(self.window_bytes_max);
        let entries = none_if_not_found(fs::read_dir(path))?.into_iter().flatten();
        for (index, entry) in entries.enumerate() {
            if index == entries_max {
                return Ok((window, false));
            }
            #[cfg(test)]
            self.entries_read.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            let entry = entry?;
            let name = entry.file_name();
            if let Some(name) = name.to_str().filter(|name| may_be_gateway_entry(name)) {
                window.insert(entry_name(path, folder, name, entry.file_type()?)?, start);
            }
        }
        Ok((window, true))
    }
}

/// Returns the name under which an entry of `folder` is sorted: with a `/` if it is a folder itself.
/// `path` is where `folder` is in the file system.
fn entry_name(path: &Path, folder: &str, name: &str, kind: FileType) -> io::Result<String> {
    // A dangling symlink in place of one of our folders is an error, because it may be a disk that
    // is not mounted.
    let may_be_folder =
        || folder.matches('/').count() < 2 || name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_folder = kind.is_dir()
        || (kind.is_symlink() && may_be_folder() && path.join(name).metadata()?.is_dir());
    Ok([name, if is_folder { "/" } else { "" }].concat())
}
