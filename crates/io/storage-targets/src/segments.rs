//! The segment files of continuous backup, which contain the copied Raft log of one timeline.
//!
//! They are stored next to the backups, as `log/<history>[_<branch>]/<first>-<last>[-<tag>].srl`.
//! The folder of a history's first branch has no `<branch>`. Names have a `<tag>` only in object
//! stores that would let two writers overwrite each other's files.
//!
//! Names only suggest which files form a chain. Only reading and verifying the files proves it.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt as _;
use strongroom_backup_format::{
    first_branch,
    segment::{
        ENTRIES_MAX, ExpectedSegmentOrigin, FILE_BYTES_MAX, SegmentDamage, SegmentHeader,
        SignedLogSegment,
    },
};
use strongroom_files::OverwritePolicy;

use crate::{ListedFile, StorageLocation, StorageLocationError, archive::LocationListing};

/// The folder in a backup location under which continuous backup stores the Raft log segments of
/// all timelines.
const SEGMENTS_FOLDER: &str = "log";

/// The reason why a segment of continuous backup can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum SegmentError {
    #[error("{path} is missing")]
    Missing { path: String },
    #[error("{path}: {damage}")]
    Damaged { path: String, damage: SegmentDamage },
    #[error("{path} can't be read: {cause}")]
    Unreadable { path: String, cause: StorageLocationError },
    #[error(transparent)]
    Location(#[from] StorageLocationError),
}

/// A file of continuous backup, as described by its name and the listing. Its content is not
/// verified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentFile {
    /// Index of the segment's first log entry, starting at 1.
    pub first: u64,
    /// Index of the segment's last log entry.
    pub last: u64,
    /// The file's size.
    pub bytes: u64,
    /// The [`SignedLogSegment::tag`] in the file's name, if it has one.
    pub tag: Option<u64>,
    /// A value that changes when the file is rewritten: see [`ListedFile::fingerprint`].
    pub fingerprint: u64,
}

impl SegmentFile {
    /// Describes the continuous backup file that would store `segment`, without a tag or
    /// fingerprint.
    fn from_segment(segment: &SignedLogSegment) -> Self {
        Self {
            first: segment.header.previous.index + 1,
            last: segment.header.last.index,
            bytes: segment.bytes().len() as u64,
            ..Self::default()
        }
    }

    /// Parses the name of a continuous backup file, `FIRST-LAST[-TAG].srl`, or returns `None` if it
    /// is not of that form.
    fn parse(entry: &ListedFile) -> Option<Self> {
        let mut parts = entry.name.strip_suffix(".srl")?.split('-');
        let file = Self {
            first: parts.next()?.parse().ok()?,
            last: parts.next()?.parse().ok()?,
            tag: parts.next().and_then(|tag| u64::from_str_radix(tag, 16).ok()),
            bytes: entry.bytes,
            fingerprint: entry.fingerprint,
        };
        let is_possible = file.first > 0 && file.last.checked_sub(file.first)? < ENTRIES_MAX;
        (is_possible && file.name() == entry.name).then_some(file)
    }

    /// Returns the file's name. Names sort in the order of their log indexes.
    #[must_use]
    pub fn name(self) -> String {
        let tag = self.tag.map_or_else(String::new, |tag| format!("-{tag:016x}"));
        format!("{:020}-{:020}{tag}.srl", self.first, self.last)
    }
}

/// The files in the folder of one timeline's continuous backup.
#[derive(Clone, Default)]
pub struct SegmentList {
    /// The segment files, ordered by their first entry. Those of two leaders can overlap.
    pub files: Vec<SegmentFile>,
    /// The paths of files that are not named like a segment.
    pub others: Vec<String>,
}

impl SegmentList {
    /// Returns the files that may be the last that their writer wrote: no file follows them, or
    /// another ends at the same entry. If a second cluster wrote here, one of these is from it.
    #[must_use]
    pub fn tips(&self) -> Vec<SegmentFile> {
        let followed: BTreeSet<_> = self.files.iter().map(|file| file.first - 1).collect();
        let mut ending = BTreeMap::<u64, usize>::new();
        for file in &self.files {
            *ending.entry(file.last).or_default() += 1;
        }
        let is_tip = |file: &SegmentFile| !followed.contains(&file.last) || ending[&file.last] > 1;
        self.files.iter().copied().filter(is_tip).collect()
    }

    /// Returns the last log index that an unbroken chain of files reaches from `index`.
    #[must_use]
    pub fn last_reachable_index(&self, index: u64) -> u64 {
        self.chain_after(index).last().map_or(index, |file| file.last)
    }

    /// Returns the chain of files that continues after the entry `index`, up to the first gap.
    #[must_use]
    pub fn chain_after(&self, mut index: u64) -> Vec<SegmentFile> {
        let mut chain = Vec::new();
        for file in &self.files {
            if file.first - 1 <= index && file.last > index {
                chain.push(*file);
                index = file.last;
            }
        }
        chain
    }
}

/// Reads and writes the segment files of one timeline's continuous backup in a backup location.
pub struct SegmentFolder<'a> {
    /// The backup location that contains the folder.
    location: &'a StorageLocation,
    /// The path, relative to the backup location, of the folder with this timeline's log segments.
    folder: String,
}

impl<'a> SegmentFolder<'a> {
    /// Returns the folder of a timeline, without contacting the location.
    #[must_use]
    pub fn new(location: &'a StorageLocation, history: &str, branch: &str) -> Self {
        let name = match branch == first_branch(history) {
            true => history.to_owned(),
            false => format!("{history}_{branch}"),
        };
        // Sanitise the ids, which may come from an untrusted file.
        Self { location, folder: format!("{SEGMENTS_FOLDER}/{}", name.replace(['/', '.'], "_")) }
    }

    /// Lists the timelines that have a folder in `location`, as pairs of history id and branch id.
    pub async fn branches(
        location: &StorageLocation,
    ) -> Result<Vec<(String, String)>, StorageLocationError> {
        let ids = |folder: &String| {
            let (history, branch) =
                folder.split_once('_').unwrap_or((folder, first_branch(folder)));
            (history.to_owned(), branch.to_owned())
        };
        Ok(list_folder(location, SEGMENTS_FOLDER, "").await?.folders.iter().map(ids).collect())
    }

    /// Returns the timeline (branch) and the segment that a file's path in a backup location names.
    #[must_use]
    pub fn parse_path(path: &str) -> Option<(&str, SegmentFile)> {
        let below = path.strip_prefix(SEGMENTS_FOLDER)?.strip_prefix('/')?;
        let (folder, name) = below.split_once('/')?;
        let branch = folder.split_once('_').map_or(first_branch(folder), |(_, branch)| branch);
        Some((branch, SegmentFile::parse(&ListedFile::new(name.to_owned(), 0, ()))?))
    }

    /// Returns a file's path in the backup location.
    #[must_use]
    pub fn path(&self, file: SegmentFile) -> String {
        format!("{}/{}", self.folder, file.name())
    }

    /// Describes, for users, the missing entries between `reached` and the file `next`.
    #[must_use]
    pub fn describe_gap(&self, reached: u64, next: SegmentFile) -> String {
        let missing = SegmentFile { first: reached + 1, last: next.first - 1, ..<_>::default() };
        format!(
            "the entries {} to {} are missing: {}, or the files that had them",
            missing.first,
            missing.last,
            self.path(missing)
        )
    }

    /// Lists the files that contain entries after `index`.
    pub async fn list(&self, index: u64) -> Result<SegmentList, StorageLocationError> {
        let mut found = self.list_from(index.saturating_sub(ENTRIES_MAX)).await?;
        found.files.retain(|file| file.last > index);
        Ok(found)
    }

    /// Lists the files whose first entry is `first` or later.
    pub async fn list_from(&self, first: u64) -> Result<SegmentList, StorageLocationError> {
        let after = if first == 0 { String::new() } else { format!("{first:020}") };
        let mut found = SegmentList::default();
        for entry in list_folder(self.location, &self.folder, &after).await?.files {
            match SegmentFile::parse(&entry) {
                Some(file) if file.first >= first => found.files.push(file),
                Some(_) => {}
                None => found.others.push(format!("{}/{}", self.folder, entry.name)),
            }
        }
        found.files.sort_unstable();
        Ok(found)
    }

    /// Lists the files that are hidden behind delete markers and contain entries after `index`.
    ///
    /// # Errors
    ///
    /// Also fails if the access key may not list versions.
    pub async fn list_deleted(&self, index: u64) -> Result<Vec<SegmentFile>, StorageLocationError> {
        let after = format!("{:020}", index.saturating_sub(ENTRIES_MAX));
        let entries = self.location.subfolder(&self.folder).deleted_entries(&after).await?;
        Ok(entries.iter().filter_map(SegmentFile::parse).filter(|file| file.last > index).collect())
    }

    /// Reads only a segment's header, without verifying its signature.
    pub async fn header(&self, file: SegmentFile) -> Result<SegmentHeader, SegmentError> {
        let path = self.path(file);
        let bytes = self.location.read_prefix(&path, SegmentHeader::BYTES_MAX).await;
        let bytes = bytes.map_err(|cause| self.read_error(file, cause))?;
        SegmentHeader::parse_unverified(&bytes)
            .map_err(|damage| SegmentError::Damaged { path, damage })
    }

    /// Converts a failure to read a continuous backup file into an error that says whether it is
    /// missing or unreadable.
    fn read_error(&self, file: SegmentFile, cause: StorageLocationError) -> SegmentError {
        let path = self.path(file);
        match cause {
            StorageLocationError::NotFound { .. } => SegmentError::Missing { path },
            cause => SegmentError::Unreadable { path, cause },
        }
    }

    /// Reads a segment, and verifies every byte.
    pub async fn read(
        &self,
        file: SegmentFile,
        origin: ExpectedSegmentOrigin<'_>,
    ) -> Result<SignedLogSegment, SegmentError> {
        let damaged = |damage| SegmentError::Damaged { path: self.path(file), damage };
        let segment = SignedLogSegment::parse_verified(self.read_bytes(file).await?, origin)
            .map_err(damaged)?;
        let SegmentFile { first, last, .. } = SegmentFile::from_segment(&segment);
        if (first, last) != (file.first, file.last) {
            return Err(damaged(SegmentDamage::Misnamed { first, last }));
        }
        Ok(segment)
    }

    /// Reads a whole continuous backup file without verifying it. Refuses one that is too long for
    /// a segment.
    async fn read_bytes(&self, file: SegmentFile) -> Result<Vec<u8>, SegmentError> {
        let path = self.path(file);
        let unreadable = |cause| self.read_error(file, cause);
        let mut chunks = self.location.read(&path, 0, None).await.map_err(unreadable)?;
        let mut bytes = Vec::new();
        while let Some(chunk) = chunks.try_next().await.map_err(unreadable)? {
            bytes.extend_from_slice(&chunk);
            if bytes.len() > FILE_BYTES_MAX {
                return Err(SegmentError::Damaged { path, damage: SegmentDamage::NotASegment });
            }
        }
        Ok(bytes)
    }

    /// Writes a segment unless its file exists, and reads it back. Its name needs a tag if the
    /// location [overwrites files](StorageLocation::replaces_files).
    ///
    /// # Errors
    ///
    /// Also fails if the file exists with other entries. It is never replaced.
    pub async fn add(
        &self,
        segment: &SignedLogSegment,
        origin: ExpectedSegmentOrigin<'_>,
        needs_tag: bool,
    ) -> Result<SegmentFile, SegmentError> {
        let file = SegmentFile {
            tag: needs_tag.then(|| segment.tag()),
            ..SegmentFile::from_segment(segment)
        };
        let path = self.path(file);
        match self
            .location
            .write(&path, segment.bytes().to_vec().into(), OverwritePolicy::Refuse)
            .await
        {
            Ok(()) | Err(StorageLocationError::Exists { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        if self.read_bytes(file).await? == segment.bytes() {
            return Ok(file);
        }

        // Another leader may have written the same entries with a different header.
        let stored = self.read(file, origin).await?;
        if stored.agrees_with(segment) {
            Ok(SegmentFile { tag: file.tag, ..SegmentFile::from_segment(&stored) })
        } else {
            Err(StorageLocationError::Exists { name: path }.into())
        }
    }
}

/// Lists a folder. A missing folder counts as empty, because it exists only once it has a file.
async fn list_folder(
    location: &StorageLocation,
    folder: &str,
    after: &str,
) -> Result<LocationListing, StorageLocationError> {
    match location.subfolder(folder).list(after).await {
        Err(StorageLocationError::NotFound { .. }) => Ok(LocationListing::default()),
        listed => listed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_passes_overlaps_and_ends_at_a_gap() {
        let files = [(1, 4), (5, 6), (5, 9), (7, 8), (10, 10), (12, 15)];
        let files = files.map(|(first, last)| SegmentFile { first, last, ..<_>::default() });
        let list = SegmentList { files: files.into(), others: Vec::new() };
        let ends = |index| Vec::from_iter(list.chain_after(index).iter().map(|file| file.last));
        assert_eq!(ends(2), [4, 6, 9, 10]);
        assert_eq!(ends(10), [0_u64; 0]);
        assert_eq!(ends(11), [15]);
        assert_eq!(Vec::from_iter(list.tips().iter().map(|file| file.last)), [8, 10, 15]);
    }
}
