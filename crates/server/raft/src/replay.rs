//! Copies applied log entries out of the Raft log, and replays such copies onto a snapshot without
//! running Raft.

use std::io;

use bytes::Bytes;
use openraft::EntryPayload;
use prost::Message as _;
use strongroom_base::{LogIndex, UnixMillis};
use strongroom_state::{AppliedEffects, ProposerPolicy, StateTable, Tables, TablesReader};
use strongroom_storage::{RaftLog, ScratchState, SnapshotDir, StateDb};
use strongroom_store_proto::store;

use crate::{
    codec,
    errors::RaftError,
    salvage::to_storage_error,
    store::apply::{LAST_APPLIED, StateError, applied_state, apply_entry, snapshot_meta},
    types::{Entry, LogId},
};

/// Identifies a Raft log entry, without exposing openraft's types.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntryId {
    /// Term of the leader that created the entry.
    pub term: u64,
    /// Node id of the leader that created the entry.
    pub leader: u64,
    /// The entry's position in the Raft log.
    pub index: u64,
}

impl EntryId {
    fn from_log_id(id: LogId) -> Self {
        Self { term: id.leader_id.term, leader: id.leader_id.node_id, index: id.index }
    }
}

/// Returns the id of the last entry that was applied to a state.
pub fn last_applied(tables: &impl TablesReader) -> Result<EntryId, RaftError> {
    let (last, _) = applied_state(tables).map_err(to_storage_error)?;
    Ok(last.map(EntryId::from_log_id).unwrap_or_default())
}

/// Records in `tables` that one more entry was applied than in `earlier`, so that what is written
/// there is newer than everything in `earlier`.
pub fn count_one_more_entry(
    earlier: &impl TablesReader,
    tables: &mut impl Tables,
) -> Result<(), RaftError> {
    let (last, _) = applied_state(earlier).map_err(to_storage_error)?;
    let next = last.map(|last| LogId { index: last.index + 1, ..last });
    let mut put = |id| tables.put(StateTable::Raft, LAST_APPLIED, &codec::encode(&id));
    next.map_or(Ok(()), &mut put).map_err(to_storage_error)
}

/// Returns Raft's description of a state, which a snapshot of it must carry.
pub fn describe_for_snapshot(tables: &impl TablesReader) -> Result<Vec<u8>, RaftError> {
    Ok(codec::encode(&snapshot_meta(tables).map_err(to_storage_error)?))
}

/// Returns the id of an encoded log entry, or `None` if the bytes are not an entry.
#[must_use]
pub fn decode_entry_id(entry: &[u8]) -> Option<EntryId> {
    codec::decode::<Entry>(entry).ok().map(|entry| EntryId::from_log_id(entry.log_id))
}

/// Consecutive entries copied from the Raft log.
pub struct LogExcerpt {
    /// Id of the entry just before the excerpt.
    pub previous: EntryId,
    /// Id of the excerpt's last entry.
    pub last: EntryId,
    /// Timestamp of the last command in the excerpt, or zero if it contains no command.
    pub time: UnixMillis,
    /// The encoded entries, as [`LogReplay::apply`] takes them.
    pub entries: Vec<Bytes>,
}

/// Reads the log entries after `after`, up to and including `through`, or until `bytes_max` is
/// reached. Returns `None` if the log does not have the first of them.
pub fn read_log_excerpt(
    log: &RaftLog,
    after: LogIndex,
    through: LogIndex,
    bytes_max: usize,
) -> Result<Option<LogExcerpt>, RaftError> {
    let decode = |bytes: &[u8]| codec::decode::<Entry>(bytes).map_err(to_storage_error);
    let before = log.read(after.0, after.next().0, 1).map_err(to_storage_error)?;
    let previous = match (before.first(), log.last_purged()) {
        (Some(entry), _) => decode(&entry.payload)?.log_id,
        (None, Some((index, id))) if index == after.0 => {
            codec::decode(&id).map_err(to_storage_error)?
        }
        (None, _) => return Ok(None),
    };
    let stored = log.read(after.next().0, through.next().0, bytes_max).map_err(to_storage_error)?;
    let Some(last) = stored.last().filter(|_| stored[0].index == after.next().0) else {
        return Ok(None);
    };

    let stamp_ms = stored.iter().rev().find_map(|entry| {
        let EntryPayload::Normal(command) = decode(&entry.payload).ok()?.payload else {
            return None;
        };
        Some(store::Command::decode(command.0).ok()?.stamp_ms)
    });
    Ok(Some(LogExcerpt {
        previous: EntryId::from_log_id(previous),
        last: EntryId::from_log_id(decode(&last.payload)?.log_id),
        time: UnixMillis(stamp_ms.unwrap_or(0)),
        entries: stored.into_iter().map(|entry| entry.payload).collect(),
    }))
}

/// A scratch copy of a snapshot onto which log entries are replayed, in steps.
pub struct LogReplay {
    /// The temporary database that holds the snapshot's state and the entries replayed so far.
    scratch: ScratchState,
    /// Decides which batches may change the state, as on a running node.
    proposers: ProposerPolicy,
}

impl LogReplay {
    /// Starts a replay from `snapshot`, in a scratch database next to `state`.
    pub fn new(
        state: &StateDb,
        snapshot: &SnapshotDir,
        proposers: ProposerPolicy,
    ) -> Result<Self, RaftError> {
        Ok(Self { scratch: state.scratch(snapshot).map_err(to_storage_error)?, proposers })
    }

    /// Returns the state with the entries replayed so far.
    #[must_use]
    pub fn state(&self) -> &ScratchState {
        &self.scratch
    }

    /// Applies entries in one write, skipping those that are already applied. Stops before the
    /// first entry whose effect `is_wanted` rejects, and then returns false.
    ///
    /// # Errors
    ///
    /// [`RaftError::Storage`] if storage fails, or the entries do not continue the applied ones.
    pub fn apply<'a>(
        &mut self,
        entries: impl Iterator<Item = &'a [u8]>,
        is_wanted: impl Fn(&AppliedEffects) -> bool,
    ) -> Result<bool, RaftError> {
        let entries: Vec<_> = entries.collect();
        let Some(unwanted) =
            self.apply_all_or_none(&entries, &is_wanted).map_err(to_storage_error)?
        else {
            return Ok(true);
        };
        self.apply_all_or_none(&entries[..unwanted], &is_wanted).map_err(to_storage_error)?;
        Ok(false)
    }

    /// Applies all the entries or none. If `is_wanted` rejects one, nothing is applied and its
    /// position in `entries` is returned.
    fn apply_all_or_none(
        &mut self,
        entries: &[&[u8]],
        is_wanted: &dyn Fn(&AppliedEffects) -> bool,
    ) -> Result<Option<usize>, StateError> {
        let mut batch = self.scratch.begin();
        let (mut last, _) = applied_state(&batch)?;
        for (position, bytes) in entries.iter().enumerate() {
            let entry: Entry =
                codec::decode(bytes).map_err(|error| StateError::Log(io::Error::other(error)))?;
            let id = entry.log_id;
            match last {
                Some(last) if id.index < last.index || id == last => continue,
                Some(last) if id.index == last.index => {
                    return Err(StateError::OtherEntry(id.index));
                }
                Some(last) if id.index - 1 != last.index => {
                    return Err(StateError::NotNext { last: last.index, got: id.index });
                }
                _ => last = Some(id),
            }
            let applied = apply_entry(&mut batch, &self.proposers, entry)?;
            if applied.is_some_and(|applied| !is_wanted(&applied)) {
                return Ok(Some(position));
            }
        }

        if let Some(last) = last {
            batch.put(StateTable::Raft, LAST_APPLIED, &codec::encode(&last))?;
            self.scratch.commit(batch, LogIndex(last.index))?;
        }
        Ok(None)
    }

    /// Takes a snapshot of the state with the entries replayed so far.
    pub fn snapshot(&self) -> Result<SnapshotDir, RaftError> {
        let description = describe_for_snapshot(&self.scratch.view())?;
        self.scratch.snapshot(description).map_err(to_storage_error)
    }
}
