//! Reads the folders of a local store in sorted order. A file system has no such order, so every page
//! of a listing would read its whole folder. Large folders are therefore kept while they are unchanged.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt as _,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use quick_cache::{Weighter, unsync::Cache};
use strongroom_base::limits::gateway::SORTED_FOLDERS_BYTES_MAX;

use super::directory::{may_be_gateway_entry, none_if_not_found};

/// A folder is worth keeping if it has more entries than a page of a listing.
const LARGE_FOLDER_ENTRIES: usize = 1000;
/// The coarsest step in which a file system dates changes. A second change within it may leave a
/// folder's time as it is.
const TIME_STEP: Duration = Duration::from_secs(2);

/// The paths in a folder, in ascending order. The paths of folders end with `/`.
pub(super) type SortedEntries = Arc<[String]>;

/// The inode of a folder, and the time of its last change in seconds and nanoseconds. No program can
/// set that time, and every process that adds or removes an entry changes it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct FolderStamp(u64, i64, i64);

struct KeptFolder {
    stamp: FolderStamp,
    entries: SortedEntries,
}

#[derive(Clone)]
struct WeightInBytes;

impl Weighter<String, KeptFolder> for WeightInBytes {
    fn weight(&self, _: &String, folder: &KeptFolder) -> u64 {
        folder.entries.iter().map(|path| (path.capacity() + size_of::<String>()) as u64).sum()
    }
}

/// The large folders that were listed lately.
pub(super) struct SortedFolders(Mutex<Cache<String, KeptFolder, WeightInBytes>>);

impl SortedFolders {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Cache::with_weighter(SORTED_FOLDERS_BYTES_MAX, WeightInBytes)))
    }

    /// Returns the present entries of `folder`, which is below `root` and ends with `/`. `now` returns
    /// the file system's time. This blocks on the disk.
    pub(super) fn entries(
        &self,
        root: &Path,
        folder: &str,
        now: impl FnOnce() -> Option<SystemTime>,
    ) -> io::Result<SortedEntries> {
        let path = root.join(folder);
        // NFS asks its server for the attributes only when a file is opened.
        let Some(opened) = none_if_not_found(File::open(&path))? else { return Ok(Arc::from([])) };
        let metadata = opened.metadata()?;
        let stamp = FolderStamp(metadata.ino(), metadata.ctime(), metadata.ctime_nsec());
        if let Some(kept) = self.0.lock().get(folder).filter(|kept| kept.stamp == stamp) {
            return Ok(Arc::clone(&kept.entries));
        }

        let began = std::time::Instant::now();
        let entries = read_sorted(&path, folder)?;
        // Every change after the reading began must give the folder another stamp.
        let changed = SystemTime::UNIX_EPOCH + Duration::from_secs(stamp.1.unsigned_abs() + 1);
        if entries.len() > LARGE_FOLDER_ENTRIES
            && now().is_some_and(|now| changed + TIME_STEP + began.elapsed() < now)
        {
            let kept = KeptFolder { stamp, entries: Arc::clone(&entries) };
            self.0.lock().insert(folder.to_owned(), kept);
        }
        Ok(entries)
    }
}

/// Reads a folder without the metadata of its entries.
fn read_sorted(path: &Path, folder: &str) -> io::Result<SortedEntries> {
    let mut paths = Vec::new();
    for entry in none_if_not_found(fs::read_dir(path))?.into_iter().flatten() {
        let entry = entry?;
        let kind = entry.file_type()?;
        let name = entry.file_name();
        let Some(name) = name.to_str().filter(|name| may_be_gateway_entry(name)) else {
            continue;
        };
        // A dangling symlink in place of one of our folders is an error, because it may be a disk
        // that is not mounted.
        let may_be_folder =
            || folder.matches('/').count() < 2 || name.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_folder = kind.is_dir()
            || (kind.is_symlink() && may_be_folder() && entry.path().metadata()?.is_dir());
        paths.push([folder, name, if is_folder { "/" } else { "" }].concat());
    }
    paths.sort_unstable();
    Ok(paths.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_folder_is_read_again_only_if_it_may_have_changed() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("a");
        fs::create_dir(&folder).unwrap();
        for number in 0..=LARGE_FOLDER_ENTRIES {
            File::create(folder.join(number.to_string())).unwrap();
        }
        let folders = SortedFolders::new();
        let list = |later: Duration| {
            folders.entries(root.path(), "a/", || Some(SystemTime::now() + later)).unwrap()
        };
        let minute = Duration::from_mins(1);
        assert!(!Arc::ptr_eq(&list(Duration::ZERO), &list(Duration::ZERO)));
        let kept = list(minute);
        assert!(kept.is_sorted() && Arc::ptr_eq(&kept, &list(minute)));

        // The pretended minute has not passed, so the change may need to be repeated to get a new time.
        let time = || fs::metadata(&folder).unwrap().modified().unwrap();
        let before = time();
        while time() == before {
            File::create(folder.join("new")).unwrap();
            fs::remove_file(folder.join("new")).unwrap();
        }
        File::create(folder.join("new")).unwrap();
        assert_eq!(list(minute).last().unwrap(), "a/new");
    }
}
