//! Checks the end of the newest write-ahead log, and cuts off a torn write, before RocksDB opens
//! it.
//!
//! One thread writes the log, one record at a time, and syncs each record before it writes the next
//! or acknowledges anything. Every acknowledged record is therefore intact, and at most the last
//! record is torn. Older files have no torn end, because they were synced before the next one was
//! created. A power cut may leave part of the last record, zeros, or whatever was on the disk
//! before, including old records with lower sequence numbers.
//!
//! A damaged record that is followed by a newer one had been synced, so the log is refused. The log
//! is also refused if the [watermark](super::watermark) shows that more was synced than is intact.
//! In the remaining case, nothing proves that the last record was synced, and it is cut off.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{
    error::{FileDamage, StorageError},
    files,
    records::{self, WriteSequenceRange},
    torn,
};

/// The condition of the end of a write-ahead log.
#[derive(Debug, PartialEq, Eq)]
enum WalEndState {
    /// Nothing but zeros follows the last intact record.
    Whole,
    /// The file is torn from this byte offset on.
    Torn(usize),
    /// Data that was synced is damaged or missing.
    Damaged(FileDamage),
}

/// Cuts a torn last write off the newest write-ahead log in `directory`. Call this before opening
/// the database. `synced` is the number of changes that are known to have been synced.
///
/// # Errors
///
/// Fails without changing anything if synced data is damaged.
pub(super) fn cut_off_torn_wal_write(directory: &Path, synced: u64) -> Result<(), StorageError> {
    let Some(path) = newest_wal_file(directory)? else { return Ok(()) };
    let bytes = fs::read(&path).map_err(|error| StorageError::io(&path, "reading", error))?;
    match classify_wal_end(&bytes, synced) {
        WalEndState::Whole => Ok(()),
        WalEndState::Torn(end) => torn::cut_off_torn_write(&path, &bytes, end),
        WalEndState::Damaged(damage) => Err(StorageError::corrupt(&path, damage)),
    }
}

/// Returns the path of RocksDB's write-ahead log with the highest number, if there is one.
pub(super) fn newest_wal_file(directory: &Path) -> Result<Option<PathBuf>, StorageError> {
    let number = |name: &String| name.strip_suffix(".log")?.parse::<u64>().ok();
    let names = files::list_names(directory)?;
    let newest = names.iter().filter_map(|name| Some((number(name)?, name))).max();
    Ok(newest.map(|(_, name)| directory.join(name)))
}

/// Decides whether a RocksDB write-ahead log ends cleanly, with a torn write that can be cut off,
/// or with damage to synced data.
fn classify_wal_end(bytes: &[u8], synced: u64) -> WalEndState {
    let mut end = 0;
    let mut next = None;
    while let Some(record) = records::record_at(bytes, end) {
        if let Some(write) = record.write {
            if next.is_some_and(|next| write.first < next) {
                break;
            }
            next = Some(write.next);
        }
        end = record.end;
    }
    if let Some(found) = next.map(|next| next.saturating_sub(1))
        && found < synced
    {
        return WalEndState::Damaged(FileDamage::LostWrites {
            what: "writes",
            expected: synced,
            found,
        });
    }
    let rest = &bytes[end..];
    // The file may have been extended in advance, by the file system or by this program.
    if rest.iter().all(|byte| *byte == 0) {
        return WalEndState::Whole;
    }
    let is_newer = |write: WriteSequenceRange| match next {
        // Each change takes at least one byte, so a sequence number further ahead than that belongs
        // to another database.
        Some(next) => write.first > next && write.first - next <= rest.len() as u64,
        // No intact write precedes this point to compare with, so treat any write that reaches the
        // synced position as new.
        None => write.next > synced,
    };
    if records::scan_after(bytes, end).filter_map(|record| record.write).any(is_newer) {
        return WalEndState::Damaged(FileDamage::Record { offset: end as u64 });
    }
    WalEndState::Torn(end)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::records::tests::append;

    /// The record of a write with the given number of changes, of any length.
    fn write(bytes: &mut Vec<u8>, first: u64, count: u32) {
        let head = [&first.to_le_bytes()[..], &count.to_le_bytes()].concat();
        let body = vec![0x77; 900 * count as usize];
        append(bytes, &[head, body].concat());
    }

    /// Ten writes with ten changes each, and where the last one begins.
    fn ten() -> (Vec<u8>, usize) {
        let mut bytes = Vec::new();
        (1..90).step_by(10).for_each(|first| write(&mut bytes, first, 10));
        let last = bytes.len();
        write(&mut bytes, 91, 10);
        (bytes, last)
    }

    #[test]
    fn a_last_record_is_torn_unless_it_is_known_to_be_synced() {
        let (whole, last) = ten();
        assert_eq!(classify_wal_end(&whole, 100), WalEndState::Whole);
        assert_eq!(classify_wal_end(&[&whole[..], &[0; 9000]].concat(), 100), WalEndState::Whole);
        for at in (last + 1..whole.len()).step_by(77) {
            let mut torn = whole.clone();
            torn[at..].fill(0);
            for torn in [&torn, &whole[..at]] {
                assert_eq!(classify_wal_end(torn, 90), WalEndState::Torn(last), "{at}");
                let damage = FileDamage::LostWrites { what: "writes", expected: 100, found: 90 };
                assert_eq!(classify_wal_end(torn, 100), WalEndState::Damaged(damage), "{at}");
            }
        }
    }

    #[test]
    fn a_damaged_record_with_a_newer_one_behind_it_was_synced() {
        let (whole, last) = ten();
        for at in (0..last).step_by(501) {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            for synced in [0, 95, 100] {
                let judged = classify_wal_end(&damaged, synced);
                assert_matches!(judged, WalEndState::Damaged(_), "{at}, {synced}");
            }
        }
    }

    #[test]
    fn older_records_behind_the_last_one_are_what_the_disk_held_before() {
        let (mut bytes, _) = ten();
        let end = bytes.len();
        write(&mut bytes, 1, 1);
        write(&mut bytes, 2, 5);
        assert_eq!(classify_wal_end(&bytes, 100), WalEndState::Torn(end));
        write(&mut bytes, 102, 1);
        let damage = FileDamage::Record { offset: end as u64 };
        assert_eq!(classify_wal_end(&bytes, 100), WalEndState::Damaged(damage));
    }
}
