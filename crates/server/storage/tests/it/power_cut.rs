//! A power cut loses only what was not synced: whatever it leaves of that in any file, the node
//! starts again with everything that it acknowledged.
//!
//! | file | how it is written | what a power cut may leave |
//! |---|---|---|
//! | `log/#.log` | at its end or over zeros, one record a sync | a torn record, also with holes |
//! | `log/MANIFEST-#`, `state/#/MANIFEST-#` | at its end, some records a sync | torn records |
//! | `log.watermark` | in place, in turn (tested there) | one slot of two |
//! | `identity.json`, `boot`, `ceremony`, `erased`, `state/CURRENT`, `SYNCED`, `CONTENTS`, `CURRENT`, `endpoints.json` | beside it, synced, renamed | another file, torn |
//! | `#.sst`, a new manifest, a generation, a snapshot | whole, synced, then named elsewhere | a file that nothing names, torn |
//! | `LOCK`, `CREATING` | empty | – |
//! | `LOG`, `OPTIONS-#`, `IDENTITY` | by RocksDB, which needs none of them | anything |

use std::{
    assert_matches, fs,
    ops::Range,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use strongroom_base::LogIndex;
use strongroom_state::{ScanOrder, StateTable, Tables, TablesReader};
use strongroom_storage::{
    CeremonyBacklog, FileDamage, LogEntry, LogOptions, RaftLog, StateDb, StateOptions, StorageError,
};

use crate::support::{copy, directory, files, log, open, recorder, state, wait};

/// What disks write at once, at least.
const SECTOR: usize = 512;
/// RocksDB's log files are rows of such blocks.
const BLOCK: usize = 32 * 1024;
const TABLES: [StateTable; 4] =
    [StateTable::Rows, StateTable::Leaves, StateTable::Meta, StateTable::Uses];

/// What a power cut may leave of a file with `synced` synced bytes that was to become `whole`, each
/// with a name.
fn torn(synced: &[u8], whole: &[u8]) -> Vec<(String, Vec<u8>)> {
    let (from, to) = (synced.len(), whole.len());
    assert!(from < to && whole.starts_with(synced));
    let step = (to - from).div_ceil(12).max(1);
    let places =
        || (from..to).step_by(step).chain([from + 1, from + 6, from + 7, from + 8, to - 1]);
    let with = |range: Range<usize>, bytes: &dyn Fn(usize) -> u8| {
        let mut torn = whole.to_vec();
        range.for_each(|at| torn[at] = bytes(at));
        torn
    };
    let mut all: Vec<(String, Vec<u8>)> = Vec::new();
    for at in places() {
        all.push((format!("cut short at {at}"), whole[..at].to_vec()));
        all.push((format!("zeros from {at}"), with(at..to, &|_| 0)));
        all.push((format!("noise from {at}"), with(at..to, &|at| (at * 31 % 251) as u8)));
    }
    for begin in (from / SECTOR * SECTOR..to).step_by(SECTOR * step.div_ceil(SECTOR)) {
        let sector = begin.max(from)..(begin + SECTOR).min(to);
        all.push((format!("sector at {begin} lost"), with(sector, &|_| 0)));
    }
    // What was on the disk before: an older file, its records out of place.
    let before = |at: usize| synced[(at - from + 1) % from];
    all.push(("an older file".to_owned(), with(from..to, &before)));
    all.retain(|(_, torn)| torn != whole);
    all
}

fn entries(indexes: Range<u64>) -> Vec<LogEntry> {
    let payload = |index: u64| -> Bytes {
        (0..3000_u64).map(|at| (index * 131 + at * at % 241) as u8).collect::<Vec<_>>().into()
    };
    indexes.map(|index| LogEntry { index, term: 1, payload: payload(index) }).collect()
}

fn append(log: &RaftLog, indexes: Range<u64>) {
    wait(|done| log.append(entries(indexes), done)).unwrap();
}

/// The newest file in a directory whose name has this in it.
fn newest(directory: &Path, part: &str) -> PathBuf {
    let has = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().contains(part);
    files(directory).into_iter().rfind(has).unwrap()
}

/// A copy of `from` in which the file at `name` has other bytes.
fn with(from: &Path, to: &Path, name: &Path, bytes: &[u8]) {
    if to.exists() {
        fs::remove_dir_all(to).unwrap();
    }
    copy(from, to);
    fs::write(to.join(name), bytes).unwrap();
}

fn refusal(path: &Path) -> Option<StorageError> {
    let (hook, _) = recorder();
    let directory = open(path).unwrap();
    let log = RaftLog::open(&directory, LogOptions::default(), hook.clone()).err();
    log.or_else(|| StateDb::open(&directory, StateOptions::default(), hook).err())
}

#[test]
fn a_torn_record_of_the_log_is_cut_off_and_all_before_it_is_there() {
    let (root, directory) = directory();
    let log = log(&directory);
    (1..30).for_each(|index| append(&log, index..index + 1));
    wait(|done| log.save_vote(b"vote".to_vec(), done)).unwrap();
    let (before, path) = (root.path().join("before"), root.path().join("torn"));
    copy(directory.path(), &before);
    // One record over several blocks.
    append(&log, 30..60);
    let file = newest(&directory.path().join("log"), ".log");
    let name = file.strip_prefix(directory.path()).unwrap();
    let (synced, whole) = (fs::read(before.join(name)).unwrap(), fs::read(&file).unwrap());
    let mut cases = torn(&synced, &whole);
    // Older records in their places, whole and with their checksums.
    let aligned = synced[synced.len() % BLOCK..].iter().take(whole.len() - synced.len());
    cases.push(("old records".to_owned(), synced.iter().chain(aligned).copied().collect()));
    let again = synced.iter().chain(&synced[..BLOCK]).copied().collect();
    cases.push(("the first records again".to_owned(), again));
    for (what, bytes) in cases {
        with(&before, &path, name, &bytes);
        for last in [29, 31] {
            let directory = open(&path).unwrap();
            let log = RaftLog::open(&directory, LogOptions::default(), crate::support::never())
                .unwrap_or_else(|error| panic!("{what}: {error}"));
            assert_eq!(log.read(0, 99, usize::MAX).unwrap(), entries(1..last + 1), "{what}");
            assert_eq!(log.vote().unwrap(), b"vote"[..], "{what}");
            append(&log, last + 1..last + 3);
        }
    }
}

/// Appends single entries until the log has zeros ahead of its records. Returns the next index.
#[expect(clippy::disallowed_methods, reason = "the log writes zeros only while nothing is queued")]
fn append_until_extended(log: &RaftLog, directory: &Path, from: u64) -> u64 {
    for index in from..from + 400 {
        append(log, index..index + 1);
        std::thread::sleep(std::time::Duration::from_millis(2));
        let bytes = fs::read(newest(&directory.join("log"), ".log")).unwrap();
        if bytes.ends_with(&vec![0; 4 * BLOCK]) {
            // This append waits until all the zeros are written.
            append(log, index + 1..index + 2);
            return index + 2;
        }
    }
    panic!("the log has no zeros ahead");
}

#[test]
fn a_record_that_is_torn_inside_the_zeros_is_cut_off_whichever_sectors_arrive() {
    let (root, directory) = directory();
    let log = log(&directory);
    let next = append_until_extended(&log, directory.path(), 1);
    let (before, path) = (root.path().join("before"), root.path().join("torn"));
    copy(directory.path(), &before);
    append(&log, next..next + 25);
    let file = newest(&directory.path().join("log"), ".log");
    let name = file.strip_prefix(directory.path()).unwrap();
    let (synced, whole) = (fs::read(before.join(name)).unwrap(), fs::read(&file).unwrap());
    assert_eq!(synced.len(), whole.len(), "the commit has overwritten zeros");
    let differs = |at: &usize| synced[*at] != whole[*at];
    let (from, to) =
        ((0..whole.len()).find(differs).unwrap(), (0..whole.len()).rfind(differs).unwrap() + 1);

    let mut cases = torn(&whole[..from], &whole[..to]);
    for (_, bytes) in &mut cases {
        bytes.resize(whole.len(), 0);
    }
    for unit in [SECTOR, 4096, BLOCK] {
        for lost in 0..2 {
            let pick = |at: usize| if at / unit % 2 == lost { synced[at] } else { whole[at] };
            cases.push((
                format!("every other {unit} bytes, from {lost}"),
                (0..whole.len()).map(pick).collect(),
            ));
        }
    }
    // The power can also fail while the zeros themselves are written.
    for length in [from + 1, from + 6, from + 7, from + BLOCK] {
        cases.push((format!("zeros up to {length}"), synced[..length].to_vec()));
    }
    cases.push(("noise in the zeros".to_owned(), [&synced[..to], &[0x5a; SECTOR]].concat()));
    for (what, bytes) in cases {
        with(&before, &path, name, &bytes);
        for next in [next, next + 2] {
            let directory = open(&path).unwrap();
            let log = RaftLog::open(&directory, LogOptions::default(), crate::support::never())
                .unwrap_or_else(|error| panic!("{what}: {error}"));
            assert_eq!(log.read(0, 999, usize::MAX).unwrap(), entries(1..next), "{what}");
            append(&log, next..next + 2);
        }
    }

    // An acknowledged record that turns back into zeros is damage, and no end of the log.
    for lost in [from - 9..from, from - 9000..from, from - 9000..from - 8000] {
        let mut bytes = synced.clone();
        bytes[lost.clone()].fill(0);
        with(&before, &path, name, &bytes);
        assert_matches!(refusal(&path), Some(StorageError::Corrupt { .. }), "{lost:?}");
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the log needs time to write zeros")]
fn zeros_neither_cover_a_record_nor_keep_an_erased_log_alive() {
    let (root, directory) = directory();
    let log = log(&directory);
    let mut next = append_until_extended(&log, directory.path(), 1);
    let first = newest(&directory.path().join("log"), ".log");
    // Another thread switches logs at any moment, while small and large writes alternate.
    std::thread::scope(|scope| {
        let rewrites = scope.spawn(|| {
            for _ in 0..8 {
                log.rewrite().unwrap();
                std::thread::sleep(std::time::Duration::from_millis(60));
            }
        });
        while !rewrites.is_finished() {
            let count = if next.is_multiple_of(200) { 101 } else { 1 };
            append(&log, next..next + count);
            next += count;
        }
    });
    assert!(!first.exists());
    let open_files = fs::read_dir("/proc/self/fd").unwrap().flatten();
    let mut targets = open_files.filter_map(|it| fs::read_link(it.path()).ok());
    assert!(!targets.any(|it| it.to_str().unwrap().starts_with(first.to_str().unwrap())));

    log.rewrite().unwrap();
    let next = append_until_extended(&log, directory.path(), next);
    let killed = root.path().join("killed");
    copy(directory.path(), &killed);
    let directory = open(&killed).unwrap();
    let found = crate::support::log(&directory).read(0, u64::MAX, usize::MAX).unwrap();
    assert!(found == entries(1..next));
}

#[test]
fn what_was_cut_off_is_kept_until_deleted_material_is_erased() {
    let (root, directory) = directory();
    let first = log(&directory);
    append(&first, 1..3);
    let before = root.path().join("before");
    copy(directory.path(), &before);
    append(&first, 3..4);
    let file = newest(&directory.path().join("log"), ".log");
    let name = file.strip_prefix(directory.path()).unwrap();
    let synced = fs::metadata(before.join(name)).unwrap().len() as usize;
    let mut bytes = fs::read(&file).unwrap();
    let length = bytes.len();
    bytes[length - 100..].fill(0);
    fs::write(before.join(name), &bytes).unwrap();

    let directory = open(&before).unwrap();
    let log = log(&directory);
    assert_eq!(fs::read(newest(&before, "torn-")).unwrap(), bytes[synced..]);
    log.rewrite().unwrap();
    assert!(!files(&before).iter().any(|path| path.to_str().unwrap().contains("torn-")));
}

#[test]
fn damage_to_a_record_of_the_log_that_was_synced_is_refused_wherever_it_is() {
    let (root, directory) = directory();
    let log = log(&directory);
    (1..40).for_each(|index| append(&log, index..index + 1));
    let (before, path) = (root.path().join("before"), root.path().join("damaged"));
    copy(directory.path(), &before);
    let file = newest(&before.join("log"), ".log");
    let name = file.strip_prefix(&before).unwrap();
    let whole = fs::read(&file).unwrap();
    for begin in (0..whole.len()).step_by(5 * SECTOR).chain([BLOCK - SECTOR, whole.len() - 9]) {
        for garbage in [0, 0x5a] {
            let mut bytes = whole.clone();
            bytes[begin..(begin + SECTOR).min(whole.len())].fill(garbage);
            with(&before, &path, name, &bytes);
            let error = refusal(&path).unwrap_or_else(|| panic!("taken: {garbage} at {begin}"));
            assert_matches!(error, StorageError::Corrupt { .. }, "{begin}");
            let left = fs::read(path.join(name)).unwrap_or_default();
            assert!(left == bytes, "{garbage} at {begin}: evidence was changed: {error}");
        }
    }
}

fn is_table(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "sst")
}

fn commit(state: &StateDb, indexes: Range<u64>) {
    for index in indexes {
        let mut batch = state.begin();
        for table in TABLES {
            batch.put(table, &index.to_be_bytes(), &[index as u8; 50]).unwrap();
        }
        batch.commit(LogIndex(index)).unwrap();
    }
}

/// The state is as of one index in each of its tables; returns that index.
fn whole_state(state: &StateDb, what: &str) -> u64 {
    let applied = state.applied_index().unwrap().0;
    for table in TABLES {
        let found = state.latest().range(table, b"", None, ScanOrder::Ascending, 999).unwrap();
        assert_eq!(found.len() as u64, applied, "{what}: {}", table.name());
    }
    applied
}

#[test]
fn a_torn_list_of_the_states_files_leaves_the_state_as_it_was_flushed_before() {
    let (root, directory) = directory();
    let first = state(&directory);
    commit(&first, 1..11);
    first.flush().unwrap();
    let (before, path) = (root.path().join("before"), root.path().join("torn"));
    copy(directory.path(), &before);
    commit(&first, 11..21);
    first.flush().unwrap();
    let file = newest(&directory.path().join("state"), "MANIFEST");
    let name = file.strip_prefix(directory.path()).unwrap();
    let (synced, whole) = (fs::read(before.join(name)).unwrap(), fs::read(&file).unwrap());
    for (what, bytes) in torn(&synced, &whole) {
        with(&before, &path, name, &bytes);
        for table in files(&directory.path().join("state/1")).iter().filter(|path| is_table(path)) {
            fs::copy(table, path.join("state/1").join(table.file_name().unwrap())).unwrap();
        }
        let directory = open(&path).unwrap();
        let state = StateDb::open(&directory, StateOptions::default(), crate::support::never())
            .unwrap_or_else(|error| panic!("{what}: {error}"));
        assert_eq!(whole_state(&state, &what), 10, "{what}");
    }
}

#[test]
fn damage_to_a_list_of_files_that_was_synced_is_refused_and_no_table_is_empty() {
    let (root, directory) = directory();
    let (log, state) = (log(&directory), state(&directory));
    append(&log, 1..20);
    commit(&state, 1..11);
    state.flush().unwrap();
    let (before, path) = (root.path().join("before"), root.path().join("damaged"));
    copy(directory.path(), &before);
    for database in ["log", "state/1"] {
        let file = newest(&before.join(database), "MANIFEST");
        let name = file.strip_prefix(&before).unwrap();
        let whole = fs::read(&file).unwrap();
        for begin in (0..whole.len()).step_by(97).chain([whole.len() - 1]) {
            let mut zeros = whole.clone();
            zeros[begin..(begin + 40).min(whole.len())].fill(0);
            for bytes in [&whole[..begin], &zeros] {
                if bytes == whole {
                    continue;
                }
                with(&before, &path, name, bytes);
                let error = refusal(&path).unwrap_or_else(|| panic!("taken: {name:?} at {begin}"));
                let named = matches!(&error, StorageError::Corrupt { file, damage: FileDamage::Record { .. } }
                    if file.ends_with(name));
                assert!(named, "{begin}: {error}");
            }
        }
    }
}

#[test]
fn files_that_nothing_names_yet_keep_no_node_from_starting() {
    let (_root, directory) = directory();
    let path = directory.path().to_owned();
    let (first, tables) = (log(&directory), state(&directory));
    append(&first, 1..20);
    commit(&tables, 1..11);
    tables.checkpoint(b"meta".to_vec()).unwrap();
    CeremonyBacklog::open(&directory).unwrap().push(1, b"a share").unwrap();
    let boot = directory.next_boot(1).unwrap().count;
    drop((first, tables, directory));
    let garbage: Vec<u8> = (0..5000_u32).map(|at| (at * 31 % 251) as u8).collect();
    let made = ["snapshots/building-9", "snapshots/incoming", "state/verifying", "state/2"];
    made.iter().for_each(|name| fs::create_dir(path.join(name)).unwrap());
    for name in [
        "identity.tmp",
        "boot.tmp",
        "ceremony.tmp",
        "erased.tmp",
        "endpoints.json",
        "endpoints.json.a1B2c3.tmp",
        "state/CURRENT.tmp",
        "state/2/MANIFEST-000004",
        "state/2/CURRENT",
        "state/verifying/000012.sst",
        "snapshots/building-9/CONTENTS.tmp",
        "snapshots/incoming/000012.sst",
    ] {
        fs::write(path.join(name), &garbage).unwrap();
    }
    for database in ["log", "state/1"] {
        for name in
            ["000900.sst", "MANIFEST-000901", "000902.dbtmp", "OPTIONS-000903", "SYNCED.tmp", "LOG"]
        {
            fs::write(path.join(database).join(name), &garbage).unwrap();
        }
    }
    // A file of the log whose first record is torn.
    fs::write(path.join("log/000904.log"), &garbage).unwrap();

    for again in 1..3 {
        let directory = open(&path).unwrap();
        let (log, state) = (log(&directory), state(&directory));
        state.check_against(&log).unwrap();
        assert_eq!(log.read(0, 99, usize::MAX).unwrap(), entries(1..20));
        assert_eq!(whole_state(&state, "the state"), 10);
        assert!(state.newest_snapshot().is_some());
        assert_eq!(CeremonyBacklog::open(&directory).unwrap().list().len(), 1);
        assert_eq!(directory.next_boot(1).unwrap().count, boot + again);
    }
}
