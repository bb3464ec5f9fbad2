//! A full disk: the first failed write ends the process, and everything that was durable before is
//! there afterwards.
//!
//! The system refuses the writes of a child process: a limit on the length of
//! its files (RLIMIT_FSIZE, its signal ignored) makes them fail with EFBIG. Set
//! `STORAGE_SMALL_DISK` to a directory on a small file system to run the tests
//! on a disk that is really full.

#![allow(clippy::disallowed_methods, reason = "tests measure")]
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests; the child tells its parent")]

#[path = "it/support/mod.rs"]
mod support;

use std::{
    env,
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use sha2::{Digest as _, Sha256};
use strongroom_base::LogIndex;
use strongroom_state::{StateTable, Tables, TablesReader};
use strongroom_storage::{
    FatalHook, LogEntry, LogOptions, RaftLog, StateDb, StateOptions, StorageError,
};
use strongroom_testkit::skip;
use support::{copy, entries, entry, log, open, state, wait};

const CHILD: &str = "STORAGE_FULL_DISK_CHILD";
/// The exit code with which the fatal hook ends the child.
const ENDED: i32 = 7;

fn end_process() -> FatalHook {
    Arc::new(|error: &StorageError| {
        println!("ended: {error}");
        std::process::exit(ENDED);
    })
}

/// Runs a test of this file as a process whose files can't grow beyond 256 KiB; returns its output.
fn run_limited(test: &str, directory: &Path) -> String {
    let limit = if env::var_os("STORAGE_SMALL_DISK").is_some() { "unlimited" } else { "512" };
    let child = Command::new("sh")
        .args(["-c", "trap '' XFSZ; ulimit -f $LIMIT; exec \"$0\" \"$@\""])
        .arg(env::current_exe().unwrap())
        .args(["--exact", test, "--nocapture"])
        .env("LIMIT", limit)
        .env(CHILD, directory)
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&child.stdout).into_owned();
    assert_eq!(child.status.code(), Some(ENDED), "{said}");
    said
}

/// Runs a test of this file as a process that has its own disk of the given size in MiB at
/// `directory`; returns its output. `None` if the system does not support this.
fn run_on_own_disk(test: &str, directory: &Path, size_mib: u32) -> Option<String> {
    let mount = "mount -t tmpfs -o size=${SIZE}m tmpfs \"$PLACE\" && exec \"$0\" \"$@\"";
    let run = |program: &Path, arguments: &[&str]| {
        Command::new("unshare")
            .args(["--user", "--map-root-user", "--mount", "sh", "-c", mount])
            .arg(program)
            .args(arguments)
            .env("SIZE", size_mib.to_string())
            .env("PLACE", directory)
            .env(CHILD, directory.join("data"))
            .output()
    };
    if !run(Path::new("true"), &[]).is_ok_and(|tried| tried.status.success()) {
        skip("a process can't have a disk of its own here");
        return None;
    }
    let child = run(&env::current_exe().unwrap(), &["--exact", test, "--nocapture"]).unwrap();
    let said = String::from_utf8_lossy(&child.stdout).into_owned();
    assert_eq!(child.status.code(), Some(ENDED), "{said}");
    Some(said)
}

/// Bytes that nothing compresses.
fn noise(index: u64, length: usize) -> LogEntry {
    let blocks =
        (0_u64..).flat_map(|part| Sha256::digest([index, part].map(u64::to_be_bytes).concat()));
    LogEntry { index, term: 1, payload: blocks.take(length).collect() }
}

fn place() -> (tempfile::TempDir, PathBuf) {
    let root = match env::var_os("STORAGE_SMALL_DISK") {
        Some(disk) => tempfile::tempdir_in(disk).unwrap(),
        None => tempfile::tempdir().unwrap(),
    };
    let path = root.path().join("data");
    (root, path)
}

/// The number that the child said last after `word`.
fn last_number(said: &str, word: &str) -> u64 {
    let numbers = said.lines().filter_map(|line| line.strip_prefix(word));
    numbers.filter_map(|number| number.parse().ok()).max().unwrap()
}

/// A copy of the directory on a disk with room.
fn with_room(path: &Path) -> (tempfile::TempDir, PathBuf) {
    let root = tempfile::tempdir().unwrap();
    let roomy = root.path().join("data");
    copy(path, &roomy);
    (root, roomy)
}

fn assert_names_file_and_remedy(said: &str, path: &Path) {
    let reason = said.lines().find(|line| line.starts_with("ended: ")).unwrap();
    assert!(reason.contains(path.to_str().unwrap()) && reason.contains("Remedy"), "{reason}");
    if env::var_os("STORAGE_SMALL_DISK").is_some() {
        assert!(reason.contains("no space left"), "{reason}");
    }
}

mod extended {
    use super::*;

    #[test]
    fn a_log_that_cannot_be_written_ends_the_process_and_keeps_what_it_acknowledged() {
        if let Some(path) = env::var_os(CHILD) {
            let directory = open(Path::new(&path)).unwrap();
            let log = RaftLog::open(&directory, LogOptions::default(), end_process()).unwrap();
            for index in 1..=u64::MAX {
                let result = wait(|done| log.append(entries(index..index + 1, 1), done));
                result.expect("the hook ends the process before a failure is completed");
                println!("durable {index}");
            }
        }
        let (_root, path) = place();
        let test = "extended::a_log_that_cannot_be_written_ends_the_process_and_keeps_what_it_acknowledged";
        drop(open(&path).unwrap());
        let said = run_limited(test, &path);
        assert_names_file_and_remedy(&said, &path);
        let durable = last_number(&said, "durable ");
        assert!(durable > 100, "{durable}");
        let (_roomy, path) = with_room(&path);
        let directory = open(&path).unwrap();
        let log = log(&directory);
        let last = log.last_index().unwrap();
        assert!(last >= durable, "{last} < {durable}");
        let expected: Vec<_> = (1..=last).map(|index| entry(index, 1)).collect();
        assert_eq!(log.read(0, u64::MAX, usize::MAX).unwrap(), expected);
    }

    #[test]
    fn a_log_without_room_for_its_zeros_goes_on_until_a_record_does_not_fit() {
        const ROOM_BYTES: u64 = 128 * 1024;
        if let Some(path) = env::var_os(CHILD) {
            let directory = open(Path::new(&path)).unwrap();
            let log = RaftLog::open(&directory, LogOptions::default(), end_process()).unwrap();
            // Fill the disk, except for half the room that the zeros need.
            let ballast =
                std::fs::File::create(Path::new(&path).with_file_name("ballast")).unwrap();
            while (&ballast).write_all(&[1; 4096]).is_ok() {}
            ballast.set_len(ballast.metadata().unwrap().len() - ROOM_BYTES).unwrap();
            for index in 1..=u64::MAX {
                wait(|done| log.append(vec![noise(index, 200)], done)).unwrap();
                let files = support::files(&Path::new(&path).join("log"));
                let logs = files.iter().filter(|file| file.extension() == Some("log".as_ref()));
                let bytes: u64 = logs.map(|file| file.metadata().unwrap().len()).sum();
                println!("ahead {}", bytes.saturating_sub(index * 300));
                println!("durable {index}");
                // The log writes zeros only while nothing is queued.
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        let test = "extended::a_log_without_room_for_its_zeros_goes_on_until_a_record_does_not_fit";
        let disk = tempfile::tempdir().unwrap();
        let Some(said) = run_on_own_disk(test, disk.path(), 160) else { return };
        assert!(last_number(&said, "ahead ") > ROOM_BYTES / 2, "no zeros were tried: {said}");
        assert!(last_number(&said, "durable ") > ROOM_BYTES / 300, "{said}");
        assert!(said.contains("no space left"), "{said}");
    }

    #[test]
    fn a_state_that_cannot_be_flushed_ends_the_process_and_keeps_the_last_flush() {
        if let Some(path) = env::var_os(CHILD) {
            let directory = open(Path::new(&path)).unwrap();
            let state = StateDb::open(&directory, StateOptions::default(), end_process()).unwrap();
            for index in 1..=u64::MAX {
                let mut batch = state.begin();
                for part in 0..u64::from(index > 20) * 64 {
                    let key = [index, part].map(u64::to_be_bytes).concat();
                    batch.put(StateTable::Rows, &key, &[index as u8; 1000]).unwrap();
                }
                batch.put(StateTable::Meta, b"newest", &index.to_be_bytes()).unwrap();
                batch.commit(LogIndex(index)).unwrap();
                if index % 10 == 0 {
                    state.flush().unwrap();
                    println!("durable {index}");
                }
            }
        }
        let (_root, path) = place();
        let test =
            "extended::a_state_that_cannot_be_flushed_ends_the_process_and_keeps_the_last_flush";
        drop(open(&path).unwrap());
        let said = run_limited(test, &path);
        assert_names_file_and_remedy(&said, &path);
        let durable = last_number(&said, "durable ");
        let (_roomy, path) = with_room(&path);
        let directory = open(&path).unwrap();
        let state = state(&directory);
        assert_eq!(state.applied_index(), Some(LogIndex(durable)));
        let newest = state.latest().get(StateTable::Meta, b"newest").unwrap().unwrap();
        assert_eq!(newest, durable.to_be_bytes());
    }

    #[test]
    fn erasing_from_a_log_that_cannot_be_rewritten_is_no_success() {
        const KEPT: usize = 150 * 1024;
        if let Some(path) = env::var_os(CHILD) {
            let directory = open(Path::new(&path)).unwrap();
            let log = RaftLog::open(&directory, LogOptions::default(), end_process()).unwrap();
            wait(|done| log.append(vec![noise(1, 100), noise(2, KEPT)], done)).unwrap();
            log.rewrite().unwrap();
            println!("rewritten");
            wait(|done| log.purge_to(1, b"one".to_vec(), done)).unwrap();
            wait(|done| log.append(vec![noise(3, KEPT)], done)).unwrap();
            // Both entries in one file are more than the disk takes.
            println!("erased: {:?}", log.rewrite());
            std::process::exit(0);
        }
        let (_root, path) = place();
        let test = "extended::erasing_from_a_log_that_cannot_be_rewritten_is_no_success";
        drop(open(&path).unwrap());
        if env::var_os("STORAGE_SMALL_DISK").is_some() {
            return;
        }
        let said = run_limited(test, &path);
        assert!(said.contains("rewritten") && !said.contains("erased"), "{said}");
        assert_names_file_and_remedy(&said, &path);
    }

    #[test]
    fn a_log_whose_background_work_found_no_room_ends_the_process_though_nothing_is_written() {
        const SIZE_MIB: u32 = 48;
        if let Some(path) = env::var_os(CHILD) {
            let path = Path::new(&path);
            let directory = open(path).unwrap();
            let log = RaftLog::open(&directory, LogOptions::default(), end_process()).unwrap();
            let append =
                |index, length| wait(|done| log.append(vec![noise(index, length)], done)).unwrap();
            (1..56).for_each(|index| append(index, 256 * 1024));
            // The remaining space is enough for the log, but not for the table that follows.
            let left = directory.free_bytes().unwrap().saturating_sub(6 << 20);
            std::fs::write(path.with_file_name("filler"), vec![1; left as usize]).unwrap();
            // In small steps: the write that begins the table ends before the table runs out of space.
            let is_log = |file: &PathBuf| file.extension().is_some_and(|ending| ending == "log");
            let newest = || support::files(&path.join("log")).into_iter().rfind(is_log);
            let first = newest();
            (56..).take_while(|_| newest() == first).for_each(|index| append(index, 8 * 1024));
            println!("nothing more is written");
            let begin = Instant::now();
            while begin.elapsed() < Duration::from_secs(30) {
                assert_eq!(log.stats().overloaded, 0);
                std::thread::yield_now();
            }
            println!("it went on");
            std::process::exit(0);
        }
        let (root, _) = place();
        let test = "extended::a_log_whose_background_work_found_no_room_ends_the_process_though_nothing_is_written";
        if let Some(said) = run_on_own_disk(test, root.path(), SIZE_MIB) {
            // On a busy machine the last write may still be in progress when the table runs out of
            // space.
            assert!(said.contains("ended: ") && said.contains("table files"), "{said}");
        }
    }
}
