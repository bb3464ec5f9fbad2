//! Keeps the changes of a long history in a temporary file.
//!
//! The cluster returns the newest changes first, and people read the oldest first. The journal can
//! have a gigabyte, so its pages wait here in between.

use std::{
    collections::VecDeque,
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
};

use prost::Message;
use tempfile::SpooledTempFile;

use super::ChangeHistoryEntry;
use crate::v1::{Change, Event, ListChangesResponse, ListEventsResponse};

/// Where an encoded page is in the file.
#[derive(Clone, Copy)]
struct PagePosition {
    offset: u64,
    bytes: usize,
}

/// The changes of a history, which come back oldest first.
pub struct ChangeSpool {
    /// The encoded pages. The file has no name, and is created only beyond `memory_bytes`.
    file: SpooledTempFile,
    /// How many encoded bytes may be in memory at a time, apart from one page.
    memory_bytes: usize,
    /// The pages of the changes that are known only from audit events, oldest first.
    event_pages: VecDeque<PagePosition>,
    /// The pages of the journal, newest first. All are newer than the events.
    journal_pages: Vec<PagePosition>,
}

impl ChangeSpool {
    pub(super) fn new(memory_bytes: usize) -> Self {
        let file = SpooledTempFile::new(memory_bytes);
        Self { file, memory_bytes, event_pages: VecDeque::new(), journal_pages: Vec::new() }
    }

    /// Adds the next page of the journal, which has its newest change first.
    pub(super) fn add_journal_page(&mut self, changes: Vec<Change>) -> io::Result<()> {
        let position = self.write(&ListChangesResponse { changes, ..<_>::default() })?;
        self.journal_pages.push(position);
        Ok(())
    }

    /// Adds the next audit events, oldest first.
    pub(super) fn add_events(&mut self, events: Vec<Event>) -> io::Result<()> {
        let position = self.write(&ListEventsResponse { events, ..<_>::default() })?;
        self.event_pages.push_back(position);
        Ok(())
    }

    /// Returns all changes of the journal, oldest first, or `None` if they don't fit into memory.
    pub(super) fn whole_journal(&mut self) -> io::Result<Option<Vec<Change>>> {
        if self.journal_pages.iter().map(|page| page.bytes).sum::<usize>() > self.memory_bytes {
            return Ok(None);
        }
        let mut changes = Vec::new();
        for position in self.journal_pages.clone() {
            changes.extend(self.read::<ListChangesResponse>(position)?.changes);
        }
        changes.reverse();
        Ok(Some(changes))
    }

    /// Removes the oldest changes, as many as fit into memory. Returns none only at the end.
    pub fn next_changes(&mut self) -> io::Result<Vec<ChangeHistoryEntry>> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while bytes <= self.memory_bytes {
            if let Some(position) = self.event_pages.pop_front() {
                let page: ListEventsResponse = self.read(position)?;
                entries.extend(page.events.iter().map(ChangeHistoryEntry::from));
                bytes += position.bytes;
            } else if let Some(position) = self.journal_pages.pop() {
                let page: ListChangesResponse = self.read(position)?;
                entries.extend(page.changes.iter().rev().map(ChangeHistoryEntry::from));
                bytes += position.bytes;
            } else {
                break;
            }
        }
        Ok(entries)
    }

    fn write(&mut self, page: &impl Message) -> io::Result<PagePosition> {
        let encoded = page.encode_to_vec();
        let offset = self.file.seek(SeekFrom::End(0)).map_err(explain)?;
        self.file.write_all(&encoded).map_err(explain)?;
        Ok(PagePosition { offset, bytes: encoded.len() })
    }

    fn read<M: Message + Default>(&mut self, position: PagePosition) -> io::Result<M> {
        let mut encoded = vec![0; position.bytes];
        self.file.seek(SeekFrom::Start(position.offset)).map_err(explain)?;
        self.file.read_exact(&mut encoded).map_err(explain)?;
        M::decode(&encoded[..]).map_err(explain)
    }
}

fn explain(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!(
        "can't keep this many changes in a temporary file: {error}. Set TMPDIR, or ask for fewer"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a spool with changes at the times 0 to 999, of which the first 200 are events.
    fn filled(memory_bytes: usize) -> ChangeSpool {
        let mut spool = ChangeSpool::new(memory_bytes);
        for times in Vec::from_iter((200..1000).rev()).chunks(50) {
            let change = |time: &u64| Change { time_ms: *time, ..<_>::default() };
            spool.add_journal_page(times.iter().map(change).collect()).unwrap();
            spool.add_journal_page(Vec::new()).unwrap();
        }
        for times in Vec::from_iter(0..200).chunks(50) {
            let event = |time: &u64| Event { committed_ms: *time, ..<_>::default() };
            spool.add_events(times.iter().map(event).collect()).unwrap();
        }
        spool
    }

    #[test]
    fn changes_come_back_oldest_first_and_only_as_many_as_fit() {
        for (memory_bytes, longest_part) in [(0, 50), (600, 150), (usize::MAX, 1000)] {
            let mut spool = filled(memory_bytes);
            let is_in_file = memory_bytes != usize::MAX;
            assert_eq!(spool.file.is_rolled(), is_in_file);
            let journal = spool.whole_journal().unwrap();
            let journal = journal.map(|all| Vec::from_iter(all.iter().map(|one| one.time_ms)));
            assert_eq!(journal, (!is_in_file).then(|| Vec::from_iter(200..1000)));

            let mut times = Vec::new();
            loop {
                let part = spool.next_changes().unwrap();
                if part.is_empty() {
                    break;
                }
                assert!(part.len() <= longest_part, "{}", part.len());
                times.extend(part.iter().map(|entry| entry.time_ms));
            }
            assert_eq!(times, Vec::from_iter(0..1000));
        }
    }
}
