//! Fault injection for disks and files.

use std::{
    fs::{self, OpenOptions},
    io::{ErrorKind, Read as _, Seek as _, SeekFrom, Write as _},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Context as _;

/// Lists every file under a folder, in a fixed order, without following links. Leaves out a
/// subfolder that is deleted meanwhile, as a running node deletes an old snapshot.
pub fn files_under(root: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        let entries = match fs::read_dir(&folder) {
            Err(error) if error.kind() == ErrorKind::NotFound && folder != root => continue,
            read => read.with_context(|| format!("can't read {}", folder.display()))?,
        };
        for entry in entries {
            let entry = entry?;
            let kind = entry.file_type()?;
            if kind.is_dir() {
                folders.push(entry.path());
            } else if kind.is_file() {
                files.push(entry.path());
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Classifies a file in a data directory, for reports: `log/sst`, `state/MANIFEST`, `identity.json`
/// and so on.
#[must_use]
pub fn file_kind(data_dir: &Path, file: &Path) -> String {
    let relative = file.strip_prefix(data_dir).unwrap_or(file);
    let mut parts = relative.components().map(|part| part.as_os_str().to_string_lossy());
    let top = parts.next().unwrap_or_default().into_owned();
    let name = relative.file_name().unwrap_or_default().to_string_lossy();
    let kind = match name.rsplit_once('.') {
        Some((_, extension)) => extension.to_owned(),
        None => name.split('-').next().unwrap_or_default().to_owned(),
    };
    if relative.components().count() > 1 { format!("{top}/{kind}") } else { name.into_owned() }
}

/// Flips the bits in `mask` of the byte at `offset` in a file. Calling it again undoes the change.
pub fn flip_bits(path: &Path, offset: u64, mask: u8) -> anyhow::Result<()> {
    let change = || -> std::io::Result<()> {
        let mut file = OpenOptions::new().read(true).write(true).open(path)?;
        let mut byte = [0];
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(&mut byte)?;
        file.seek(SeekFrom::Start(offset))?;
        file.write_all(&[byte[0] ^ mask])?;
        file.sync_all()
    };
    change().with_context(|| format!("can't flip byte {offset} of {}", path.display()))
}

/// Cuts `bytes` bytes off the end of a file, to simulate a torn write.
///
/// # Errors
///
/// Fails if the file can't be written, or is too short.
pub fn tear_end(path: &Path, bytes: u64) -> anyhow::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    let length = file.metadata()?.len().checked_sub(bytes).context("the file is shorter")?;
    file.set_len(length).with_context(|| format!("can't cut {}", path.display()))
}

/// Copies a folder and its contents, unchanged.
pub fn copy_folder(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to)?;
    run(Command::new("cp").arg("-a").arg(from.join(".")).arg(to))
}

/// Copies of all nodes' data directories, like snapshots of their virtual machines.
pub struct DiskImages(tempfile::TempDir);

impl DiskImages {
    /// Copies the data directory of every node. The nodes must not be running.
    pub fn take(cluster: &crate::Cluster) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        for node in cluster.nodes() {
            copy_folder(node.data_dir(), &folder.path().join(node.id.to_string()))?;
        }
        Ok(Self(folder))
    }

    /// Replaces the nodes' data directories with these copies. The nodes must not be running, and
    /// can belong to the same cluster or to a clone of it.
    pub fn restore_into(&self, cluster: &crate::Cluster) -> anyhow::Result<()> {
        for node in cluster.nodes() {
            // The directory itself can be a mount point.
            for entry in fs::read_dir(node.data_dir()).into_iter().flatten() {
                let path = entry?.path();
                if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
            }
            copy_folder(&self.0.path().join(node.id.to_string()), node.data_dir())?;
        }
        Ok(())
    }
}

/// A separate file system, which stays mounted until this value is dropped. Needs root.
pub struct MountedFileSystem {
    path: PathBuf,
    frozen: bool,
}

impl MountedFileSystem {
    /// Mounts an in-memory file system of this size.
    ///
    /// # Errors
    ///
    /// Fails if this process may not mount.
    pub fn tmpfs(path: &Path, bytes: u64) -> anyhow::Result<Self> {
        crate::tier::refuse_in_default_suite("mounts a file system");
        fs::create_dir_all(path)?;
        let size = format!("size={bytes},mode=0700");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(path))?;
        Ok(Self { path: path.to_owned(), frozen: false })
    }

    /// Creates the file `image` with an ext4 file system, and mounts it. Such a file system can be
    /// frozen.
    ///
    /// # Errors
    ///
    /// Fails if this process may not mount.
    pub fn ext4(path: &Path, image: &Path, bytes: u64) -> anyhow::Result<Self> {
        crate::tier::refuse_in_default_suite("mounts a file system");
        fs::create_dir_all(path)?;
        fs::File::create_new(image)?.set_len(bytes)?;
        run(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(image))?;
        run(Command::new("mount").args(["-o", "loop"]).arg(image).arg(path))?;
        Ok(Self { path: path.to_owned(), frozen: false })
    }

    /// The mount point.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Simulates a hung disk: every write and sync blocks until [`MountedFileSystem::thaw`].
    pub fn freeze(&mut self) -> anyhow::Result<()> {
        run(Command::new("fsfreeze").arg("--freeze").arg(&self.path))?;
        self.frozen = true;
        Ok(())
    }

    /// Lets the writes of a frozen file system continue.
    pub fn thaw(&mut self) -> anyhow::Result<()> {
        run(Command::new("fsfreeze").arg("--unfreeze").arg(&self.path))?;
        self.frozen = false;
        Ok(())
    }
}

impl Drop for MountedFileSystem {
    #[expect(clippy::print_stderr, reason = "a mount left behind needs a hand")]
    fn drop(&mut self) {
        if self.frozen
            && let Err(error) = self.thaw()
        {
            eprintln!("{}: {error:#}", self.path.display());
        }
        // Lazy: processes that are about to die may still be in it.
        if let Err(error) = run(Command::new("umount").arg("--lazy").arg(&self.path)) {
            eprintln!("{}: {error:#}", self.path.display());
        }
    }
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = command.output().with_context(|| format!("can't run {command:?}"))?;
    anyhow::ensure!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flip_is_undone_by_a_second_one_and_beyond_the_end_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        fs::write(&path, b"abc").unwrap();
        assert!(flip_bits(&path, 3, 1).is_err());
        flip_bits(&path, 1, 1).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"acc");
        flip_bits(&path, 1, 1).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"abc");
    }

    #[test]
    fn kinds_name_place_and_form() {
        let data = Path::new("/data");
        for (file, kind) in [
            ("/data/identity.json", "identity.json"),
            ("/data/boot", "boot"),
            ("/data/log/000012.sst", "log/sst"),
            ("/data/state/7/MANIFEST-000004", "state/MANIFEST"),
            ("/data/state/CURRENT", "state/CURRENT"),
        ] {
            assert_eq!(file_kind(data, Path::new(file)), kind);
        }
    }
}
