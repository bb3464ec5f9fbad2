//! The FUSE handler, which passes the kernel's requests on to the underlying folder unless the disk
//! is failing.

use std::{
    ffi::OsStr,
    fs, io,
    os::unix::fs::{FileExt as _, PermissionsExt as _},
    sync::Arc,
    time::Duration,
};

use fuser::{
    Errno, FileAttr, FileHandle, Filesystem, FopenFlags, Generation, INodeNo, LockOwner, Mode,
    OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty,
    ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request, SecurityContext, SetAttr, WriteFlags,
};

use super::{InjectedSyncError, SimulatedDisk};

/// How long the kernel may cache entries: not at all, because a power cut changes files without its
/// knowledge.
const CACHE_TTL: Duration = Duration::ZERO;
/// The inode generation is constant, because inode numbers are never reused.
const GENERATION: Generation = Generation(0);

pub(super) struct PassthroughFileSystem {
    disk: Arc<SimulatedDisk>,
}

impl PassthroughFileSystem {
    pub(super) fn new(disk: Arc<SimulatedDisk>) -> Self {
        Self { disk }
    }

    /// Runs before each write: blocks while the disk hangs.
    ///
    /// # Errors
    ///
    /// Fails while the disk is full.
    fn check_writable(&self) -> io::Result<()> {
        self.disk.wait();
        if self.disk.is_full() { Err(rustix::io::Errno::NOSPC.into()) } else { Ok(()) }
    }

    /// Runs before each sync: blocks while the disk hangs.
    ///
    /// # Errors
    ///
    /// Fails while syncs are set to fail.
    fn sync(&self) -> io::Result<()> {
        self.disk.wait();
        let delay = *self.disk.sync_delay.lock();
        std::thread::sleep(delay);
        match self.disk.sync_error() {
            None => Ok(()),
            Some(InjectedSyncError::Device) => Err(rustix::io::Errno::IO.into()),
            Some(InjectedSyncError::Room) => Err(rustix::io::Errno::NOSPC.into()),
        }
    }
}

impl Filesystem for PassthroughFileSystem {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        entry(self.disk.files.lock().look_up(parent, name), reply);
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        attributes(self.disk.files.lock().attributes(ino), reply);
    }

    fn setattr(
        &self,
        _: &Request,
        ino: INodeNo,
        changes: SetAttr,
        _fh: Option<FileHandle>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let set = || {
            self.disk.wait();
            let mut files = self.disk.files.lock();
            if let Some(size) = changes.size {
                files.set_length(ino, size)?;
            }
            if let Some(mode) = changes.mode {
                fs::set_permissions(
                    files.path(ino)?,
                    fs::Permissions::from_mode(u32::from(mode.bits()) & 0o7777),
                )?;
            }
            files.attributes(ino)
        };
        attributes(set(), reply);
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _mode: Mode,
        _umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let made =
            self.check_writable().and_then(|()| self.disk.files.lock().make_folder(parent, name));
        entry(made, reply);
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.disk.wait();
        done(self.disk.files.lock().remove_file(parent, name), reply);
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.disk.wait();
        done(self.disk.files.lock().remove_folder(parent, name), reply);
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        newparent: INodeNo,
        newname: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        if !flags.is_empty() {
            return reply.error(Errno::EINVAL);
        }
        self.disk.wait();
        done(self.disk.files.lock().rename((parent, name), (newparent, newname)), reply);
    }

    fn link(
        &self,
        _: &Request,
        ino: INodeNo,
        newparent: INodeNo,
        newname: &OsStr,
        reply: ReplyEntry,
    ) {
        self.disk.wait();
        if self.disk.refuses_links() {
            return reply.error(Errno::EPERM);
        }
        entry(self.disk.files.lock().link(ino, newparent, newname), reply);
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        _: OpenFlags,
        _kill_suid_gid: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let mode = u32::from(mode.bits() & !umask.bits());
        match self.check_writable().and_then(|()| self.disk.files.lock().create(parent, name, mode))
        {
            Ok((attributes, handle)) => {
                let (handle, flags) = (FileHandle(handle), FopenFlags::empty());
                reply.created(&CACHE_TTL, &attributes, GENERATION, handle, flags);
            }
            Err(error) => reply.error(error.into()),
        }
    }

    fn open(&self, _: &Request, ino: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        match self.disk.files.lock().open(ino) {
            Ok(handle) => reply.opened(FileHandle(handle), FopenFlags::empty()),
            Err(error) => reply.error(error.into()),
        }
    }

    fn read(
        &self,
        _: &Request,
        _ino: INodeNo,
        fh: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let file = self.disk.files.lock().file(fh.0);
        let read = file.and_then(|file| {
            let mut bytes = vec![0; size as usize];
            let mut length = 0;
            while length < bytes.len() {
                match file.read_at(&mut bytes[length..], offset + length as u64)? {
                    0 => break,
                    count => length += count,
                }
            }
            bytes.truncate(length);
            Ok(bytes)
        });
        match read {
            Ok(bytes) => reply.data(&bytes),
            Err(error) => reply.error(error.into()),
        }
    }

    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        fh: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        match self
            .check_writable()
            .and_then(|()| self.disk.files.lock().write(ino, fh.0, offset, data))
        {
            Ok(()) => reply.written(u32::try_from(data.len()).expect("a request is below 4 GiB")),
            Err(error) => reply.error(error.into()),
        }
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn release(
        &self,
        _: &Request,
        _ino: INodeNo,
        fh: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _flush: bool,
        reply: ReplyEmpty,
    ) {
        self.disk.files.lock().close(fh.0);
        reply.ok();
    }

    fn fsync(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        done(self.sync().map(|()| self.disk.files.lock().sync(ino)), reply);
    }

    fn fsyncdir(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        done(self.sync(), reply);
    }

    fn opendir(&self, _: &Request, ino: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        match self.disk.files.lock().open_folder(ino) {
            Ok(handle) => reply.opened(FileHandle(handle), FopenFlags::empty()),
            Err(error) => reply.error(error.into()),
        }
    }

    fn releasedir(
        &self,
        _: &Request,
        _ino: INodeNo,
        fh: FileHandle,
        _: OpenFlags,
        reply: ReplyEmpty,
    ) {
        self.disk.files.lock().close(fh.0);
        reply.ok();
    }

    fn readdir(
        &self,
        _: &Request,
        _ino: INodeNo,
        fh: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        match self.disk.files.lock().listing(fh.0) {
            Ok(listing) => {
                for (position, (name, kind)) in listing.iter().enumerate().skip(offset as usize) {
                    // These numbers are not used; 0 would mean a removed entry.
                    if reply.add(INodeNo(u64::MAX), position as u64 + 1, *kind, name) {
                        break;
                    }
                }
                reply.ok();
            }
            Err(error) => reply.error(error.into()),
        }
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let root = self.disk.files.lock().path(INodeNo::ROOT);
        match root.and_then(|root| Ok(rustix::fs::statvfs(root)?)) {
            Ok(behind) => {
                let free = |blocks: u64| if self.disk.is_full() { 0 } else { blocks };
                let narrow = |size: u64| u32::try_from(size).unwrap_or(u32::MAX);
                reply.statfs(
                    behind.f_blocks,
                    free(behind.f_bfree),
                    free(behind.f_bavail),
                    behind.f_files,
                    behind.f_ffree,
                    narrow(behind.f_bsize),
                    narrow(behind.f_namemax),
                    narrow(behind.f_frsize),
                );
            }
            Err(error) => reply.error(error.into()),
        }
    }
}

fn entry(result: io::Result<FileAttr>, reply: ReplyEntry) {
    match result {
        Ok(attributes) => reply.entry(&CACHE_TTL, &attributes, GENERATION),
        Err(error) => reply.error(error.into()),
    }
}

fn attributes(result: io::Result<FileAttr>, reply: ReplyAttr) {
    match result {
        Ok(attributes) => reply.attr(&CACHE_TTL, &attributes),
        Err(error) => reply.error(error.into()),
    }
}

fn done(result: io::Result<()>, reply: ReplyEmpty) {
    match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error.into()),
    }
}
