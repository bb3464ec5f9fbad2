//! Files, links, pipes and devices as targets for results. File systems without hard links are
//! tried with the program: `no_hard_links` of the scenarios.

use std::{
    assert_matches,
    os::unix::fs::{MetadataExt as _, symlink},
    thread,
};

use rustix::fs::{CWD, Mode, mkfifoat};
use tempfile::TempDir;

use super::*;

fn write(path: &Path, bytes: &[u8], existing: OverwritePolicy) -> Result<(), WriteError> {
    OutputTarget::open(path, FilePrivacy::Owner, existing)?.write(bytes)
}

fn names(folder: &TempDir) -> usize {
    fs::read_dir(folder).unwrap().count()
}

#[test]
fn an_existing_file_is_kept_unless_it_may_be_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("secret");
    write(&path, b"one", OverwritePolicy::Refuse).unwrap();
    let refused = write(&path, b"two", OverwritePolicy::Refuse);
    assert_matches!(refused, Err(WriteError::Exists { .. }));
    assert_eq!(fs::read(&path).unwrap(), b"one");
    write(&path, b"two", OverwritePolicy::Replace).unwrap();
    assert_eq!(fs::read(&path).unwrap(), b"two");
    assert_eq!(names(&folder), 1);
}

#[test]
fn a_file_that_appears_meanwhile_is_kept() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("secret");
    let target = OutputTarget::open(&path, FilePrivacy::Owner, OverwritePolicy::Refuse).unwrap();
    fs::write(&path, "theirs").unwrap();
    assert!(matches!(target.write(b"ours"), Err(WriteError::Exists { .. })));
    assert_eq!(fs::read(&path).unwrap(), b"theirs");
    assert_eq!(names(&folder), 1);
}

#[test]
fn a_pipe_is_written_to_and_stays_a_pipe_even_by_force() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("pipe");
    mkfifoat(CWD, &path, Mode::RUSR | Mode::WUSR).unwrap();
    for existing in [OverwritePolicy::Refuse, OverwritePolicy::Replace] {
        let reader = thread::spawn({
            let path = path.clone();
            move || fs::read(path).unwrap()
        });
        write(&path, b"secret", existing).unwrap();
        assert_eq!(reader.join().unwrap(), b"secret");
        assert!(path.symlink_metadata().unwrap().file_type().is_fifo());
    }
    assert_eq!(names(&folder), 1);
}

#[test]
fn a_device_stays_a_device_even_by_force() {
    // A link, so that an error replaces the link and not the machine's own device.
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("null");
    symlink("/dev/null", &path).unwrap();
    write(&path, b"secret", OverwritePolicy::Replace).unwrap();
    assert!(path.metadata().unwrap().file_type().is_char_device());
    assert_eq!(names(&folder), 1);
}

#[test]
fn a_link_stays_and_its_file_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let [link, file] = ["link", "file"].map(|name| folder.path().join(name));
    symlink("file", &link).unwrap();
    // Its target does not exist yet; `Replace` decides whether a file may be created there.
    assert!(matches!(
        write(&link, b"one", OverwritePolicy::Refuse),
        Err(WriteError::Exists { .. })
    ));
    for text in [b"one", b"two"] {
        write(&link, text, OverwritePolicy::Replace).unwrap();
        assert_eq!(fs::read(&file).unwrap(), text);
        assert!(link.symlink_metadata().unwrap().is_symlink());
    }
    assert_eq!(names(&folder), 2);
}

#[test]
fn a_secret_is_readable_by_its_owner_only() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("secret");
    fs::write(&path, "open to all").unwrap();
    let before = path.metadata().unwrap().ino();
    write(&path, b"x", OverwritePolicy::Replace).unwrap();
    assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
    // A process that had the file open reads nothing.
    assert_ne!(path.metadata().unwrap().ino(), before);
}

#[test]
fn a_trial_leaves_nothing_of_itself() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("secret");
    for existing in [OverwritePolicy::Refuse, OverwritePolicy::Replace] {
        let target = OutputTarget::open(&path, FilePrivacy::Owner, existing).unwrap();
        let before = names(&folder);
        target.check_writable().unwrap();
        assert_eq!(names(&folder), before);
        target.write(b"short").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"short");
        assert_eq!(names(&folder), 1);
    }
}

#[test]
fn of_results_that_belong_together_all_are_there_or_none() {
    let folder = tempfile::tempdir().unwrap();
    let paths = ["blob", "key"].map(|name| folder.path().join(name));
    let open = || {
        paths.each_ref().map(|path| {
            OutputTarget::open(path, FilePrivacy::Owner, OverwritePolicy::Refuse).unwrap()
        })
    };
    let [blob, key] = open();
    fs::write(&paths[1], "theirs").unwrap();
    let written = write_together(vec![(blob, b"1"), (key, b"2")]);
    assert_matches!(written, Err(WriteError::Exists { .. }));
    assert_eq!(names(&folder), 1);
    fs::remove_file(&paths[1]).unwrap();
    let [blob, key] = open();
    write_together(vec![(blob, b"1"), (key, b"2")]).unwrap();
    assert_eq!(paths.map(|path| fs::read(path).unwrap()), [b"1", b"2"]);
}

#[test]
fn a_stream_takes_its_place_when_it_is_whole() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("large");
    let begin = |text: &[u8], existing| {
        let mut target = OutputTarget::open(&path, FilePrivacy::Usual, existing).unwrap();
        target.writer().unwrap().write_all(text).unwrap();
        target
    };
    drop(begin(b"half", OverwritePolicy::Refuse));
    assert_eq!(names(&folder), 0);
    begin(b"one", OverwritePolicy::Refuse).persist_without_sync().unwrap();
    begin(b"two", OverwritePolicy::Replace).persist().unwrap();
    assert_eq!(fs::read(&path).unwrap(), b"two");
    assert_eq!(names(&folder), 1);
}

#[test]
fn a_file_named_without_a_directory_lies_in_the_present_one() {
    for (path, folder) in [("a", "."), ("./a", "."), ("b/a", "b"), ("/a", "/")] {
        assert_eq!(folder_of(Path::new(path)), Path::new(folder), "{path}");
    }
}
