//! Deleted data stays in the files until it is erased, and is in none of them afterwards.

#![allow(clippy::disallowed_methods, reason = "tests measure")]

use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use bytes::Bytes;
use strongroom_base::{BarrierEpoch, LogIndex};
use strongroom_state::{StateTable, Tables as _, TablesReader as _};
use strongroom_storage::{ErasureExtent, ErasureProgress, LogEntry, StateDb};

use crate::support::{directory, files, log, open, state, wait};

/// Nothing compresses it or has it by chance.
const SECRET: [u8; 48] = {
    let mut bytes = [0; 48];
    let (mut at, mut value) = (0, 0x9d_u8);
    while at < bytes.len() {
        value = value.wrapping_mul(109).wrapping_add(89);
        bytes[at] = value;
        at += 1;
    }
    bytes
};

/// The row table whose deletions are erased.
const TABLE: u8 = 2;

/// Files that contain the secret.
fn found(root: &Path) -> Vec<String> {
    let has = |path: &std::path::PathBuf| {
        // One that was removed since it was listed has nothing.
        fs::read(path).is_ok_and(|bytes| bytes.windows(SECRET.len()).any(|at| at == SECRET))
    };
    files(root).iter().filter(|path| has(path)).map(|path| path.display().to_string()).collect()
}

/// The database removes files shortly after it let go of them.
fn until_gone(root: &Path) {
    let began = Instant::now();
    while !found(root).is_empty() {
        assert!(began.elapsed() < Duration::from_secs(20), "left: {:?}", found(root));
        std::thread::yield_now();
    }
}

fn commit(state: &StateDb, index: u64, key: &[u8], value: Option<&[u8]>) {
    let mut batch = state.begin();
    match value {
        Some(value) => batch.put(StateTable::Rows, key, value).unwrap(),
        None => batch.delete(StateTable::Rows, key).unwrap(),
    }
    batch.commit(LogIndex(index)).unwrap();
}

#[test]
fn an_erasure_finishes_if_one_of_its_tables_is_empty_between_others() {
    let (root, directory) = directory();
    let state = state(&directory);
    commit(&state, 1, &[TABLE, 1], Some(&SECRET));
    commit(&state, 2, &[TABLE, 2], Some(b"another row"));
    commit(&state, 3, &[TABLE + 2, 1], Some(b"a row of a later table"));
    state.flush().unwrap();
    commit(&state, 4, &[TABLE, 1], None);
    assert!(state.erase_deleted_rows(&[TABLE, TABLE + 1]).unwrap().is_some());
    until_gone(root.path());
}

#[test]
fn a_deleted_row_leaves_state_and_snapshots() {
    let (root, directory) = directory();
    let state = state(&directory);
    commit(&state, 1, &[TABLE, 1], Some(&SECRET));
    commit(&state, 2, &[TABLE, 2], Some(b"another row"));
    let old = state.checkpoint(Vec::new()).unwrap();
    commit(&state, 3, &[TABLE, 1], None);
    state.flush().unwrap();
    assert!(!found(&root.path().join("data/state")).is_empty(), "the scan is blind");
    assert!(!found(&root.path().join("data/snapshots")).is_empty(), "the scan is blind");

    let erasure = state.erase_deleted_rows(&[TABLE]).unwrap().unwrap();
    assert_eq!(state.erasure_progress(&erasure).unwrap(), ErasureProgress::NoSnapshot);
    let new = state.checkpoint(Vec::new()).unwrap();
    assert_eq!(state.erasure_progress(&erasure).unwrap(), ErasureProgress::OldSnapshots);
    drop(old);
    assert_eq!(state.erasure_progress(&erasure).unwrap(), ErasureProgress::Done);
    until_gone(root.path());
    assert_eq!(state.latest().get(StateTable::Rows, &[TABLE, 2]).unwrap().unwrap(), b"another row");
    assert_eq!(new.manifest().applied_index, 3);
}

#[test]
fn a_replaced_state_that_somebody_reads_is_not_called_erased() {
    let (root, directory) = directory();
    let state = state(&directory);
    commit(&state, 1, &[TABLE, 1], Some(&SECRET));
    state.flush().unwrap();
    let view = state.latest();
    commit(&state, 2, &[TABLE, 1], None);
    let taken = state.checkpoint(Vec::new()).unwrap();
    state.install(&taken, |_| true).unwrap();
    drop(taken);
    let erasure = state.erase_deleted_rows(&[TABLE]).unwrap().unwrap();
    drop(state.checkpoint(Vec::new()).unwrap());
    assert!(!found(&root.path().join("data/state/1")).is_empty(), "the scan is blind");
    assert_eq!(state.erasure_progress(&erasure).unwrap(), ErasureProgress::OldState);
    drop(view);
    assert_eq!(state.erasure_progress(&erasure).unwrap(), ErasureProgress::Done);
    until_gone(root.path());
}

#[test]
fn what_is_in_files_that_somebody_still_reads_is_not_called_erased() {
    let (root, directory) = directory();
    let state = state(&directory);
    commit(&state, 1, &[TABLE, 1], Some(&SECRET));
    commit(&state, 2, &[TABLE, 2], Some(b"another row"));
    state.flush().unwrap();
    commit(&state, 3, &[TABLE, 1], None);
    let view = state.latest();
    let mut begun = None;
    view.reader()
        .walk(StateTable::Rows, b"", None, &mut |_, _| {
            let erasure = state.erase_deleted_rows(&[TABLE]).unwrap().unwrap();
            drop(state.checkpoint(Vec::new()).unwrap());
            assert_eq!(state.erasure_progress(&erasure).unwrap(), ErasureProgress::OldState);
            assert!(!found(root.path()).is_empty(), "the scan is blind");
            begun = Some(erasure);
            Ok(())
        })
        .unwrap();
    let erasure = begun.unwrap();
    let began = Instant::now();
    while state.erasure_progress(&erasure).unwrap() != ErasureProgress::Done {
        assert!(began.elapsed() < Duration::from_secs(20), "left: {:?}", found(root.path()));
    }
    assert_eq!(found(root.path()), Vec::<String>::new());
}

#[test]
fn what_a_reader_holds_back_is_not_called_erased() {
    let (_root, directory) = directory();
    let state = state(&directory);
    commit(&state, 1, &[TABLE, 1], Some(&SECRET));
    state.flush().unwrap();
    let view = state.latest();
    let reader = view.reader();
    commit(&state, 2, &[TABLE, 1], None);
    assert!(state.erase_deleted_rows(&[TABLE]).unwrap().is_none());
    assert_eq!(reader.get(StateTable::Rows, &[TABLE, 1]).unwrap().unwrap(), SECRET);
    drop(reader);
    assert!(state.erase_deleted_rows(&[TABLE]).unwrap().is_some());
}

#[test]
fn a_reader_of_the_newest_state_short_ones_and_other_deletions_hold_nothing_back() {
    let (root, directory) = directory();
    let state = state(&directory);
    commit(&state, 1, &[TABLE, 1], Some(&SECRET));
    state.flush().unwrap();
    commit(&state, 2, &[TABLE, 1], None);
    let view = state.latest();
    let reader = view.reader();
    assert!(reader.get(StateTable::Rows, &[TABLE, 1]).unwrap().is_none());
    assert!(state.erase_deleted_rows(&[TABLE]).unwrap().is_some());
    let ends = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for index in (3..).step_by(2).take_while(|_| !ends.load(Ordering::Acquire)) {
                commit(&state, index, &[TABLE, 2], Some(b"another row"));
                state.flush().unwrap();
                // One that is gone at once.
                let view = state.latest();
                let _reader = view.reader();
                commit(&state, index + 1, &[TABLE, 2], None);
                state.flush().unwrap();
            }
        });
        drop(reader);
        let erased: Vec<bool> =
            (0..20).map(|_| state.erase_deleted_rows(&[TABLE]).unwrap().is_some()).collect();
        ends.store(true, Ordering::Release);
        assert_eq!(erased, [true; 20]);
    });
    until_gone(&root.path().join("data/state"));
}

#[test]
fn purged_entries_leave_the_log_and_its_write_ahead_files() {
    let (root, directory) = directory();
    let log = log(&directory);
    let entry = |index, payload: &[u8]| LogEntry {
        index,
        term: 1,
        payload: Bytes::copy_from_slice(payload),
    };
    wait(|done| log.append(vec![entry(1, &SECRET), entry(2, b"kept")], done)).unwrap();
    assert!(!found(root.path()).is_empty(), "the scan is blind");
    log.rewrite().unwrap();
    assert!(!found(root.path()).is_empty(), "an entry that is not purged is lost");
    wait(|done| log.purge_to(1, b"one".to_vec(), done)).unwrap();
    log.rewrite().unwrap();
    until_gone(root.path());
    assert_eq!(log.read(2, 3, usize::MAX).unwrap(), [entry(2, b"kept")]);
}

#[test]
fn how_far_it_came_is_known_after_a_restart_and_void_where_the_file_is_damaged() {
    let (root, directory) = directory();
    let path = root.path().join("data");
    let first = state(&directory);
    commit(&first, 1, &[TABLE, 1], Some(&SECRET));
    assert_eq!(first.erased(), ErasureExtent::NOTHING);
    let erasure = first.erase_deleted_rows(&[TABLE]).unwrap().unwrap();
    let extent = ErasureExtent { deleted_through: LogIndex(1), below_epoch: Some(BarrierEpoch(3)) };
    first.record_erased(&erasure, extent).unwrap();
    assert_eq!(first.erased(), extent);
    drop((first, directory));

    let directory = open(&path).unwrap();
    let again = state(&directory);
    assert_eq!(again.erased(), extent);
    drop((again, directory));

    let mut bytes = fs::read(path.join("erased")).unwrap();
    bytes[10] ^= 1;
    fs::write(path.join("erased"), bytes).unwrap();
    let directory = open(&path).unwrap();
    assert_eq!(state(&directory).erased(), ErasureExtent::NOTHING);
}
