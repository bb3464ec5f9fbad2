//! Keeps the sorted names of large folders, and never returns names that are out of date.
//!
//! On a local file system, inotify reports every change by any process before that process's call
//! returns, and the names are updated. Elsewhere other machines can change a folder without a report,
//! so its names are kept only while the time of its last change stays the same.

use std::{
    fs::{self, File},
    io,
    mem::MaybeUninit,
    os::{fd::OwnedFd, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{
        fstatfs,
        inotify::{self, CreateFlags, ReadFlags, WatchFlags},
    },
    io::Errno,
};

use super::{
    entry_name,
    window::{NameBatch, NameWindow},
};
use crate::store::directory::{may_be_gateway_entry, none_if_not_found};

/// Each kept folder can need one of the system's inotify watches.
const KEPT_FOLDERS_MAX: usize = 256;
/// The magic numbers (statfs(2)) of the file systems that only this kernel changes: ext4, XFS, Btrfs,
/// ZFS, F2FS, bcachefs, tmpfs and overlayfs.
const LOCAL_FILE_SYSTEMS: [u32; 8] = [
    0xef53,
    0x5846_5342,
    0x9123_683e,
    0x2fc1_2fc1,
    0xf2f5_2010,
    0xca45_1a4e,
    0x0102_1994,
    0x794c_7630,
];

pub(in crate::store) fn is_on_local_file_system(folder: &File) -> bool {
    fstatfs(folder).is_ok_and(|system| LOCAL_FILE_SYSTEMS.contains(&(system.f_type as u32)))
}

/// Identifies a folder and its state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct FolderStamp {
    device_and_inode: (u64, u64),
    /// The time of the last change, in seconds and nanoseconds. No program can set it.
    pub(super) changed: (i64, i64),
}

impl FolderStamp {
    pub(super) fn of(folder: &File) -> io::Result<Self> {
        let metadata = folder.metadata()?;
        Ok(Self {
            device_and_inode: (metadata.dev(), metadata.ino()),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        })
    }
}

/// One window of a folder's names. A very large folder can have several.
pub(super) struct KeptFolder {
    /// The folder's path within the store.
    pub(super) folder: String,
    /// Its path in the file system.
    pub(super) path: PathBuf,
    /// From before the names were read.
    pub(super) stamp: FolderStamp,
    /// The inotify watch that keeps the names up to date, if there is one.
    pub(super) watch: Option<i32>,
    pub(super) window: NameWindow,
}

impl KeptFolder {
    fn is_current(&self, stamp: FolderStamp) -> bool {
        match self.watch {
            Some(_) => self.stamp.device_and_inode == stamp.device_and_inode,
            None => self.stamp == stamp,
        }
    }

    /// Looks at an entry that has changed. The result does not depend on the kind of change, or on
    /// whether the names already reflect it.
    fn refresh(&mut self, name: &str) -> io::Result<()> {
        self.window.remove(name);
        self.window.remove(&format!("{name}/"));
        if let Some(metadata) = none_if_not_found(fs::symlink_metadata(self.path.join(name)))? {
            let name = entry_name(&self.path, &self.folder, name, metadata.file_type())?;
            self.window.insert(name, "");
        }
        Ok(())
    }
}

/// The large folders that were listed lately.
pub(super) struct KeptFolders {
    /// The one that was used last is at the end.
    folders: Vec<KeptFolder>,
    bytes_max: usize,
    /// Created for the first folder that is watched.
    inotify: Option<OwnedFd>,
}

impl KeptFolders {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { folders: Vec::new(), bytes_max, inotify: None }
    }

    pub(super) fn bytes(&self) -> usize {
        self.folders.iter().map(|kept| kept.window.bytes()).sum()
    }

    /// Returns the present names of `folder` from `start` on, if they are kept.
    pub(super) fn batch(
        &mut self,
        folder: &str,
        stamp: FolderStamp,
        start: &str,
        len_max: usize,
    ) -> Option<NameBatch> {
        self.follow_changes();
        self.forget(|kept| kept.folder == folder && !kept.is_current(stamp));
        let is_wanted = |kept: &KeptFolder| kept.folder == folder && kept.window.covers(start);
        let index = self.folders.iter().rposition(is_wanted)?;
        self.folders[index..].rotate_left(1);
        self.folders.last().map(|kept| kept.window.batch(start, len_max))
    }

    /// Starts to collect the changes of a folder. Returns `None` if the system refuses.
    pub(super) fn watch(&mut self, path: &Path) -> Option<i32> {
        if self.inotify.is_none() {
            self.inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        }
        let changes = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE;
        inotify::add_watch(self.inotify.as_ref()?, path, changes).ok()
    }

    /// Ends a watch, unless a kept folder needs it.
    pub(super) fn release(&self, watch: Option<i32>) {
        if let Some((inotify, watch)) = self.inotify.as_ref().zip(watch)
            && self.folders.iter().all(|kept| kept.watch != Some(watch))
        {
            let _ended_already = inotify::remove_watch(inotify, watch);
        }
    }

    pub(super) fn keep(&mut self, folder: KeptFolder) {
        self.folders.push(folder);
        self.evict();
    }

    fn evict(&mut self) {
        while self.folders.len() > KEPT_FOLDERS_MAX || self.bytes() > self.bytes_max {
            let oldest = self.folders.remove(0);
            self.release(oldest.watch);
        }
    }

    fn forget(&mut self, is_outdated: impl Fn(&KeptFolder) -> bool) {
        let outdated: Vec<_> = self.folders.extract_if(.., |kept| is_outdated(kept)).collect();
        for kept in outdated {
            self.release(kept.watch);
        }
    }

    /// Applies the changes that the kernel has reported. In doubt, it forgets the watched folders.
    pub(super) fn follow_changes(&mut self) {
        if self.apply_events().is_err() {
            self.forget(|kept| kept.watch.is_some());
        }
        self.evict();
    }

    fn apply_events(&mut self) -> io::Result<()> {
        let Some(inotify) = &self.inotify else { return Ok(()) };
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(inotify, &mut buffer);
        loop {
            let event = match events.next() {
                Err(Errno::AGAIN) => return Ok(()),
                event => event?,
            };
            if event.events().contains(ReadFlags::QUEUE_OVERFLOW) {
                return Err(io::Error::other("changes were lost"));
            }
            let watch = Some(event.wd());
            // The folder was removed or unmounted, and its watch has ended.
            if event.events().contains(ReadFlags::IGNORED) {
                self.folders.retain(|kept| kept.watch != watch);
            }
            let name = event.file_name().and_then(|name| name.to_str().ok());
            let Some(name) = name.filter(|name| may_be_gateway_entry(name)) else { continue };
            for kept in self.folders.iter_mut().filter(|kept| kept.watch == watch) {
                kept.refresh(name)?;
            }
        }
    }
}
