//! Helpers for Strongroom's own small files, which are checksummed and replaced atomically.
//!
//! Layout of a *checked file*, with big-endian integers:
//!
//! | bytes | content |
//! |---|---|
//! | 1 | format of the body |
//! | 1 | kind of file ([`CheckedFileKind`]) |
//! | 4 | length n of the body |
//! | n | body |
//! | 32 | SHA-256 of all that precedes |
//!
//! Every format keeps this frame, so that a damaged file can be told from a newer one.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use sha2::{Digest, Sha256};

use crate::error::{FileDamage, StorageError};

/// Size of the header and checksum around the body of a checked file.
pub(crate) const FRAME_BYTES: usize = 1 + 1 + 4 + 32;
/// Extension of a file that is being written. At start-up, such files are leftovers.
pub(crate) const TEMPORARY_EXTENSION: &str = "tmp";

/// The kinds of checksummed files. The numbers are stored on disk, and must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum CheckedFileKind {
    /// The number of times that the node has started.
    Boot = 1,
    /// Which generation of the state database is the current one.
    Current = 2,
    /// Ceremony records that wait for a quorum.
    Ceremony = 3,
    /// Manifest of a snapshot.
    Manifest = 4,
    /// How far the Raft log was synced.
    Watermark = 5,
    /// How far deleted data has been removed from the files.
    Erased = 6,
    /// How far a RocksDB manifest was synced.
    Synced = 7,
}

/// Wraps `body` in the header and checksum of a checked file.
pub(crate) fn frame_checked_file(kind: CheckedFileKind, format: u8, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).expect("bodies of own files are bounded far below");
    let mut bytes = Vec::with_capacity(body.len() + FRAME_BYTES);
    bytes.extend([format, kind as u8]);
    bytes.extend(length.to_be_bytes());
    bytes.extend(body);
    let digest = Sha256::digest(&bytes);
    bytes.extend(digest);
    bytes
}

/// Verifies the frame of the checked file at `path`, and returns its body.
///
/// # Errors
///
/// [`StorageError::NewerFormat`] if the frame is intact but its format is newer than `format_max`, and
/// otherwise [`StorageError::Corrupt`].
pub(crate) fn unframe_checked_file<'a>(
    path: &Path,
    kind: CheckedFileKind,
    format_max: u8,
    bytes: &'a [u8],
) -> Result<&'a [u8], StorageError> {
    let corrupt = |damage| StorageError::corrupt(path, damage);
    let framed = bytes.len().checked_sub(32).ok_or_else(|| corrupt(FileDamage::Length))?;
    let (framed, digest) = bytes.split_at(framed);
    if Sha256::digest(framed).as_slice() != digest {
        return Err(corrupt(FileDamage::Checksum));
    }
    let (head, body) =
        framed.split_first_chunk::<6>().ok_or_else(|| corrupt(FileDamage::Length))?;
    let [format, found_kind, length @ ..] = *head;
    if format > format_max {
        let (found, format_max) = (u32::from(format), u32::from(format_max));
        return Err(StorageError::NewerFormat { file: path.to_owned(), found, known: format_max });
    }
    let whole = usize::try_from(u32::from_be_bytes(length)) == Ok(body.len());
    if format == 0 || found_kind != kind as u8 || !whole {
        return Err(corrupt(FileDamage::Shape));
    }
    Ok(body)
}

/// Reads and verifies a checked file, and returns its body, or `None` if the file does not exist.
pub(crate) fn read_checked(
    path: &Path,
    kind: CheckedFileKind,
    format_max: u8,
) -> Result<Option<Vec<u8>>, StorageError> {
    match fs::read(path) {
        Ok(bytes) => {
            unframe_checked_file(path, kind, format_max, &bytes).map(|body| Some(body.to_vec()))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StorageError::io(path, "reading", error)),
    }
}

/// Atomically replaces a checked file, durably on return. After an error, the file has either the
/// old or the new content.
pub(crate) fn write_checked(
    path: &Path,
    kind: CheckedFileKind,
    format: u8,
    body: &[u8],
) -> Result<(), StorageError> {
    replace(path, &frame_checked_file(kind, format, body))
}

/// Atomically replaces a file, durably on return. After a crash, the file has either the old or the
/// new content.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    let temporary = path.with_extension(TEMPORARY_EXTENSION);
    let wrap = |operation| move |error| StorageError::io(path, operation, error);
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&temporary)
        .map_err(wrap("creating"))?;
    file.write_all(bytes).map_err(wrap("writing"))?;
    file.sync_all().map_err(wrap("syncing"))?;
    drop(file);
    fs::rename(&temporary, path).map_err(wrap("renaming"))?;
    sync_parent(path)
}

/// Syncs the directory that contains `path`, so that creations, renames and removals in it are
/// durable.
pub(crate) fn sync_parent(path: &Path) -> Result<(), StorageError> {
    path.parent().map_or(Ok(()), sync_directory)
}

/// Calls `fsync` on a directory, so that creations, renames and removals in it survive a crash.
pub(crate) fn sync_directory(path: &Path) -> Result<(), StorageError> {
    File::open(path)
        .and_then(|directory| directory.sync_all())
        .map_err(|error| StorageError::io(path, "syncing the directory", error))
}

/// Creates a directory with mode 0700 if it doesn't exist.
pub(crate) fn make_directory(path: &Path) -> Result<(), StorageError> {
    use std::os::unix::fs::DirBuilderExt;
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|error| StorageError::io(path, "creating the directory", error))
}

/// Removes a file or a whole directory if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), StorageError> {
    let removed = match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) => Err(error),
    };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(StorageError::io(path, "removing", error))
        }
        _ => Ok(()),
    }
}

/// Returns the names in a directory, sorted. Names that are not UTF-8 are left out.
pub(crate) fn list_names(path: &Path) -> Result<Vec<String>, StorageError> {
    let wrap = |error| StorageError::io(path, "listing the directory", error);
    let mut names = Vec::new();
    for entry in fs::read_dir(path).map_err(wrap)? {
        names.extend(entry.map_err(wrap)?.file_name().into_string());
    }
    names.sort_unstable();
    Ok(names)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn every_flipped_bit_and_every_truncation_is_refused() {
        let path = Path::new("/x");
        let whole = frame_checked_file(CheckedFileKind::Boot, 1, b"body");
        for position in 0..whole.len() {
            for bit in 0..8 {
                let mut flipped = whole.clone();
                flipped[position] ^= 1 << bit;
                assert!(
                    unframe_checked_file(path, CheckedFileKind::Boot, 1, &flipped).is_err(),
                    "{position}.{bit}"
                );
            }
            assert!(
                unframe_checked_file(path, CheckedFileKind::Boot, 1, &whole[..position]).is_err()
            );
        }
        assert_eq!(unframe_checked_file(path, CheckedFileKind::Boot, 1, &whole).unwrap(), b"body");
    }

    #[test]
    fn a_newer_format_and_another_kind_are_told_apart_from_damage() {
        let path = Path::new("/x");
        let newer = unframe_checked_file(
            path,
            CheckedFileKind::Boot,
            1,
            &frame_checked_file(CheckedFileKind::Boot, 2, b""),
        )
        .unwrap_err();
        assert_matches!(newer, StorageError::NewerFormat { found: 2, known: 1, .. });
        let other = unframe_checked_file(
            path,
            CheckedFileKind::Boot,
            1,
            &frame_checked_file(CheckedFileKind::Current, 1, b""),
        )
        .unwrap_err();
        assert_matches!(other, StorageError::Corrupt { damage: FileDamage::Shape, .. });
    }

    #[test]
    fn a_replaced_file_has_the_new_content_and_leaves_no_temporary_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("boot");
        assert!(read_checked(&path, CheckedFileKind::Boot, 1).unwrap().is_none());
        write_checked(&path, CheckedFileKind::Boot, 1, b"old").unwrap();
        write_checked(&path, CheckedFileKind::Boot, 1, b"new").unwrap();
        assert_eq!(read_checked(&path, CheckedFileKind::Boot, 1).unwrap().unwrap(), b"new");
        assert_eq!(list_names(directory.path()).unwrap(), ["boot"]);
    }
}
