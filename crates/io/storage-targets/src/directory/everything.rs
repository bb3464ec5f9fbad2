//! Lists every file below a directory, for [`LocationContents`].

use std::{fs, io, path::Path};

use strongroom_audit::segment::CHECKPOINT_FILE;

use crate::{FileStanding, ListedFile, LocationContents, StorageLocationError};

/// The deepest folder that is listed. Links are followed, and this limit ends a loop of them.
const DEPTH_MAX: usize = 16;

/// Lists the files of `root` and of all folders below it. Fails if any folder can't be read.
pub(super) fn list_recursively(root: &Path) -> Result<LocationContents, StorageLocationError> {
    let mut contents = LocationContents::default();
    add_folder(&mut contents, root, "")?;
    Ok(contents)
}

/// Adds the files below `folder`, whose path in the location is `prefix`.
fn add_folder(
    contents: &mut LocationContents,
    folder: &Path,
    prefix: &str,
) -> Result<(), StorageLocationError> {
    let failed = |error: io::Error| {
        StorageLocationError::File(io::Error::new(error.kind(), format!("./{prefix}: {error}")))
    };
    if prefix.matches('/').count() > DEPTH_MAX {
        return Err(failed(io::Error::other("the folders are nested too deeply")));
    }
    for entry in fs::read_dir(folder).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let path = format!("{prefix}{}", entry.file_name().to_string_lossy());
        match fs::metadata(entry.path()) {
            // The tiles of an audit archive can be millions of files.
            Ok(_) if entry.file_name() == "tile" && folder.join(CHECKPOINT_FILE).is_file() => {}
            Ok(metadata) if metadata.is_dir() => {
                add_folder(contents, &entry.path(), &format!("{path}/"))?;
            }
            Ok(metadata) if metadata.is_file() => {
                let listed = ListedFile::new(path, metadata.len(), metadata.modified().ok());
                contents.add(listed, FileStanding::Current)?;
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            // The file was removed after the folder was read.
            Err(_) if !entry.path().is_symlink() => {}
            // A dangling link may lead to a share that is not mounted.
            _ => contents.add(ListedFile::new(path, 0, ()), FileStanding::Special)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn hidden_files_subfolders_and_links_are_listed_and_a_loop_is_an_error() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        fs::create_dir_all(path(".snapshot/daily")).unwrap();
        fs::write(path(".snapshot/daily/a.srb"), "a").unwrap();
        fs::write(path(".nfs0001"), "b").unwrap();
        symlink(path("unmounted/c.srb"), path("link")).unwrap();

        let mut files = list_recursively(root.path()).unwrap().files;
        files.sort_by(|one, other| one.listed.cmp(&other.listed));
        let found = Vec::from_iter(files.iter().map(|file| (&*file.listed.name, &file.standing)));
        let (current, special) = (&FileStanding::Current, &FileStanding::Special);
        assert_eq!(
            found,
            [(".nfs0001", current), (".snapshot/daily/a.srb", current), ("link", special)]
        );

        symlink(root.path(), path("loop")).unwrap();
        assert!(list_recursively(root.path()).unwrap_err().to_string().contains("too deeply"));
        assert!(list_recursively(&path("missing")).is_err());
    }
}
