//! The data directory of an emulator.
//!
//! | path | content |
//! |---|---|
//! | `.strongroom-emulator` | the marker file, with the last account and first region. A running emulator holds its lock |
//! | `<region>` | the directory of that region's node |
//! | `<region>.seeded` | a copy of that directory from before the first request, which a reset restores |
//! | `.unfinished` | a folder that is being copied or deleted |

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, ensure};
use strongroom_commands::files;
use strongroom_net::CaDirectory;

use crate::{
    commands::dev::home::DevDirectory,
    emulated::{self, MARKER_FILE},
};

/// The locked data directory of `strongroom dev --emulator`, with a folder for each region's node.
pub(super) struct EmulatorDirectory {
    path: PathBuf,
    /// The locked marker file, which keeps a second emulator out of the directory.
    _lock: File,
}

impl EmulatorDirectory {
    /// Opens and locks a directory, which must be empty or marked as an emulator's.
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let (marker_file, shown) = (path.join(MARKER_FILE), path.display());
        let mut entries = fs::read_dir(path).into_iter().flatten();
        let is_empty = entries.all(|entry| entry.is_ok_and(|it| it.file_name() == "lost+found"));
        ensure!(
            is_empty || marker_file.is_file(),
            "{shown} is not empty, and no emulator created it: use another directory"
        );
        files::create_private_directory(path)?;
        let lock = File::options()
            .create(true)
            .append(true)
            .open(marker_file)
            .with_context(|| format!("can't write to {shown}"))?;
        ensure!(
            lock.try_lock().is_ok(),
            "another emulator uses {shown}: give each its own --dir, or none"
        );
        Ok(Self { path: path.canonicalize()?, _lock: lock })
    }

    /// Returns the account and the first region of the last start.
    pub(super) fn last_account_and_region(&self) -> Option<(String, String)> {
        let text = fs::read_to_string(self.path.join(MARKER_FILE)).ok()?;
        text.trim().split_once(' ').map(|(account, region)| (account.into(), region.into()))
    }

    /// Records the AWS account and the first region in the marker file, as defaults for the next
    /// start.
    pub(super) fn save_account_and_region(&self, account: &str, region: &str) -> io::Result<()> {
        fs::write(self.path.join(MARKER_FILE), format!("{account} {region}\n"))
    }

    /// Deletes the data of all regions, including those that are not running now. Their seeded
    /// copies are kept.
    pub(super) fn remove_regions(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.path)? {
            if let Some(name) = entry?.file_name().to_str()
                && !name.contains('.')
                && let Ok(home) = self.region_directory(name)
                && home.ca_certificate_path().exists()
            {
                self.remove(&home)?;
            }
        }
        Ok(())
    }

    /// Returns the folder of one region's node. Fails if it exists and no emulator created it.
    pub(super) fn region_directory(&self, region: &str) -> anyhow::Result<DevDirectory> {
        let path = self.path.join(region);
        // An interrupted first start leaves only temporary files.
        let mut entries = fs::read_dir(&path).into_iter().flatten().flatten();
        let is_unused = entries.all(|it| it.file_name().to_string_lossy().starts_with(".tmp"));
        let ca = CaDirectory::load(&path.join("tls"));
        let is_own = is_unused || ca.is_ok_and(|ca| emulated::is_emulator_cluster(ca.cluster()));
        ensure!(
            is_own && !path.is_symlink() && !path.is_file(),
            "no emulator created {}: move it away",
            path.display()
        );
        Ok(DevDirectory::emulated(path))
    }

    /// Returns the folder with a copy of a region's node just after seeding, which a reset
    /// restores.
    pub(super) fn seeded_copy(&self, region: &str) -> anyhow::Result<DevDirectory> {
        self.region_directory(&format!("{region}.seeded"))
    }

    /// Deletes a node's folder atomically.
    pub(super) fn remove(&self, home: &DevDirectory) -> io::Result<()> {
        if home.folder().exists() {
            fs::rename(home.folder(), self.clear_scratch_folder()?)?;
        }
        self.clear_scratch_folder().map(drop)
    }

    /// Replaces a node's folder with a copy of another, which appears only once it is complete.
    pub(super) fn copy(&self, from: &DevDirectory, to: &DevDirectory) -> io::Result<()> {
        self.remove(to)?;
        let unfinished = self.clear_scratch_folder()?;
        copy_folder(from.folder(), &unfinished)?;
        fs::rename(unfinished, to.folder())
    }

    /// Deletes the folder `.unfinished`, through which copies and deletions are made atomic, and
    /// returns its path.
    fn clear_scratch_folder(&self) -> io::Result<PathBuf> {
        let path = self.path.join(".unfinished");
        if path.exists() {
            fs::remove_dir_all(&path)?;
        }
        Ok(path)
    }
}

/// Copies a folder recursively, with its permissions, to a path that does not exist yet.
fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    fs::set_permissions(to, from.metadata()?.permissions())?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type()?.is_dir() {
            copy_folder(&from, &to)?;
        } else {
            fs::copy(from, to)?;
        }
    }
    Ok(())
}
