//! The copied Raft log of one history: `log/<history>/<first>-<last>.srl` beside the backups.
//!
//! Names say which files should make a chain. Only a file that was read and verified says that it does.

use futures::TryStreamExt as _;
use strongroom_backup::segment::{ENTRIES_MAX, FILE_BYTES_MAX, Origin, Segment, SegmentDamage};
use strongroom_files::Existing;

use crate::{Archive, ArchiveError, Entry, archive::Listing};

const FOLDER: &str = "log";

/// Why a segment can't be had.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum SegmentError {
    #[error("{path} is missing")]
    Missing { path: String },
    #[error("{path}: {damage}")]
    Damaged { path: String, damage: SegmentDamage },
    #[error(transparent)]
    Place(#[from] ArchiveError),
}

/// A file with the name of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentFile {
    /// Index of its first entry, from 1.
    pub first: u64,
    /// Index of its last entry.
    pub last: u64,
    /// Its length.
    pub bytes: u64,
}

impl SegmentFile {
    fn of(segment: &Segment) -> Self {
        Self {
            first: segment.header.previous.index + 1,
            last: segment.header.last.index,
            bytes: segment.bytes().len() as u64,
        }
    }

    fn parse(entry: &Entry) -> Option<Self> {
        let (first, last) = entry.name.strip_suffix(".srl")?.split_once('-')?;
        let file =
            Self { first: first.parse().ok()?, last: last.parse().ok()?, bytes: entry.bytes };
        let is_possible = file.first > 0 && file.last.checked_sub(file.first)? < ENTRIES_MAX;
        (is_possible && file.name() == entry.name).then_some(file)
    }

    /// Names sort as the numbers do.
    fn name(self) -> String {
        format!("{:020}-{:020}.srl", self.first, self.last)
    }
}

/// The files of a log.
#[derive(Default)]
pub struct SegmentList {
    /// In the order of their first entries. Those of two leaders can overlap.
    pub files: Vec<SegmentFile>,
    /// Paths of files that have no segment's name.
    pub others: Vec<String>,
}

impl SegmentList {
    /// The files that continue after the entry `index`, up to the first gap.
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

/// The copied log of one history.
pub struct Segments<'a> {
    place: &'a Archive,
    folder: String,
}

impl<'a> Segments<'a> {
    /// Asks nobody yet.
    #[must_use]
    pub fn new(place: &'a Archive, history: &str) -> Self {
        // The id can come from a file that anybody wrote.
        let history = history.replace(['/', '.'], "_");
        Self { place, folder: format!("{FOLDER}/{history}") }
    }

    /// The histories that have a folder in this place.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn histories(place: &Archive) -> Result<Vec<String>, ArchiveError> {
        Ok(list(place, FOLDER, "").await?.folders)
    }

    /// Where a file is in the place.
    #[must_use]
    pub fn path(&self, file: SegmentFile) -> String {
        format!("{}/{}", self.folder, file.name())
    }

    /// Says that no file has the entries between `reached` and the file `next`.
    #[must_use]
    pub fn describe_gap(&self, reached: u64, next: SegmentFile) -> String {
        let missing = SegmentFile { first: reached + 1, last: next.first - 1, bytes: 0 };
        format!(
            "the entries {} to {} are missing: {}, or the files that had them",
            missing.first,
            missing.last,
            self.path(missing)
        )
    }

    /// The files with entries after `index`.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn list(&self, index: u64) -> Result<SegmentList, ArchiveError> {
        let after = index.checked_sub(ENTRIES_MAX).map(|first| format!("{first:020}"));
        let mut found = SegmentList::default();
        for entry in list(self.place, &self.folder, &after.unwrap_or_default()).await?.files {
            match SegmentFile::parse(&entry) {
                Some(file) if file.last > index => found.files.push(file),
                Some(_) => {}
                None => found.others.push(format!("{}/{}", self.folder, entry.name)),
            }
        }
        found.files.sort_unstable();
        Ok(found)
    }

    /// Reads a segment, and checks every byte.
    ///
    /// # Errors
    ///
    /// [`SegmentError`].
    pub async fn read(
        &self,
        file: SegmentFile,
        origin: Origin<'_>,
    ) -> Result<Segment, SegmentError> {
        let damaged = |damage| SegmentError::Damaged { path: self.path(file), damage };
        let segment = Segment::open(self.bytes(file).await?, origin).map_err(damaged)?;
        let SegmentFile { first, last, .. } = SegmentFile::of(&segment);
        if (first, last) != (file.first, file.last) {
            return Err(damaged(SegmentDamage::Misnamed { first, last }));
        }
        Ok(segment)
    }

    async fn bytes(&self, file: SegmentFile) -> Result<Vec<u8>, SegmentError> {
        let path = self.path(file);
        let mut pieces = match self.place.read(&path, 0, None).await {
            Err(ArchiveError::NotFound { .. }) => return Err(SegmentError::Missing { path }),
            pieces => pieces?,
        };
        let mut bytes = Vec::new();
        while let Some(piece) = pieces.try_next().await? {
            bytes.extend_from_slice(&piece);
            if bytes.len() > FILE_BYTES_MAX {
                return Err(SegmentError::Damaged { path, damage: SegmentDamage::NotASegment });
            }
        }
        Ok(bytes)
    }

    /// Writes a segment unless its file exists, and reads it back.
    ///
    /// # Errors
    ///
    /// [`SegmentError`], also if the file has other entries: it is never replaced.
    pub async fn add(
        &self,
        segment: &Segment,
        origin: Origin<'_>,
    ) -> Result<SegmentFile, SegmentError> {
        let file = SegmentFile::of(segment);
        let path = self.path(file);
        match self.place.write(&path, segment.bytes().to_vec().into(), Existing::Refuse).await {
            Ok(()) | Err(ArchiveError::Exists { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        if self.bytes(file).await? == segment.bytes() {
            return Ok(file);
        }

        // Another leader's header can differ.
        let stored = self.read(file, origin).await?;
        if stored.agrees_with(segment) {
            Ok(SegmentFile::of(&stored))
        } else {
            Err(ArchiveError::Exists { name: path }.into())
        }
    }
}

/// A folder exists only once it has a file.
async fn list(place: &Archive, folder: &str, after: &str) -> Result<Listing, ArchiveError> {
    match place.below(folder).list(after).await {
        Err(ArchiveError::NotFound { .. }) => Ok(Listing::default()),
        listed => listed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_passes_overlaps_and_ends_at_a_gap() {
        let files = [(1, 4), (5, 6), (5, 9), (7, 8), (10, 10), (12, 15)];
        let files = files.map(|(first, last)| SegmentFile { first, last, bytes: 0 });
        let list = SegmentList { files: files.into(), others: Vec::new() };
        let ends = |index| Vec::from_iter(list.chain_after(index).iter().map(|file| file.last));
        assert_eq!(ends(2), [4, 6, 9, 10]);
        assert_eq!(ends(10), [0_u64; 0]);
        assert_eq!(ends(11), [15]);
    }
}
