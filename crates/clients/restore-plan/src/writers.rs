//! Separates the log segments of two clusters that wrote to the same folder, either under version
//! 0.10.0 or just before they noticed each other.
//!
//! A writer continues exactly after its last recorded segment. The file names therefore form a
//! tree, and only overlapping files have to be read.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher as _, RandomState},
};

use futures::{StreamExt as _, stream};
use strongroom_backup_format::segment::SegmentHeader;
use strongroom_storage_targets::{SegmentError, SegmentFile, StorageLocation};

use crate::{catalog::CONCURRENT_FILES, timelines::BackupTimeline};

/// The parts of a log segment that are needed to compare it with others: its header, its tag and a
/// hash of each entry.
struct SegmentFingerprint {
    header: SegmentHeader,
    /// The log segment's tag, by which the next segment's header refers to it.
    tag: u64,
    /// A hash of each Raft log entry in the segment, to detect overlapping segments that disagree.
    entry_hashes: Vec<u64>,
}

/// The fingerprints of the log segments that were read to tell two writing clusters apart, by file.
type SegmentFingerprints = BTreeMap<SegmentFile, SegmentFingerprint>;

/// Splits a timeline into one for each cluster that wrote its log segments. The results share the
/// backups, because only a replay can tell whose they are.
pub(crate) async fn split_by_writer(
    location: &StorageLocation,
    timeline: BackupTimeline,
    notes: &mut Vec<String>,
) -> Vec<BackupTimeline> {
    let files = &timeline.log_segments.files;
    let mut pairs = Vec::new();
    for (position, file) in files.iter().enumerate() {
        let overlapping = files[position + 1..].iter().take_while(|later| later.first <= file.last);
        pairs.extend(overlapping.map(|later| (*file, *later)));
    }
    let mut wanted: BTreeSet<_> = pairs.iter().flat_map(|(one, other)| [*one, *other]).collect();
    let ambiguous: BTreeSet<_> =
        pairs.iter().filter(|(one, other)| one.last == other.last).map(|it| it.0.last).collect();
    wanted.extend(files.iter().filter(|file| ambiguous.contains(&(file.first - 1))));
    let fingerprints = read_segment_fingerprints(location, &timeline, wanted, notes).await;
    pairs.retain(|(earlier, later)| segments_contradict(&fingerprints, *earlier, *later));
    if pairs.is_empty() {
        return vec![timeline];
    }

    let mut writers: Vec<BTreeSet<SegmentFile>> = Vec::new();
    for path in segment_chains(files, &fingerprints) {
        let fits = |writer: &&mut BTreeSet<_>| {
            let has = |file| writer.contains(file) || path.contains(file);
            !pairs.iter().any(|(one, other)| has(one) && has(other))
        };
        match writers.iter_mut().find(fits) {
            Some(writer) => writer.extend(&path),
            None => writers.push(path),
        }
    }
    let timelines = writers.iter().map(|writer| {
        let last_own =
            writer.difference(&writers[0]).filter_map(|file| fingerprints.get(file)).last();
        let mut own = last_own.map_or_else(
            || timeline.clone(),
            |it| timeline.copy_for_second_writer(&format!("{:016x}", it.tag)),
        );
        own.log_segments.files = writer.iter().copied().collect();
        if last_own.is_some() {
            let end = writer.iter().map(|file| file.last).max();
            own.backups.retain(|backup| Some(backup.header.index) < end);
        }
        own
    });
    timelines.collect()
}

/// Reads log segments from a backup location for comparison. Skips damaged ones, and adds a note
/// for each unreadable one.
async fn read_segment_fingerprints(
    location: &StorageLocation,
    timeline: &BackupTimeline,
    files: BTreeSet<SegmentFile>,
    notes: &mut Vec<String>,
) -> SegmentFingerprints {
    let hasher = RandomState::new();
    let reads = stream::iter(files)
        .map(|file| async move { (file, timeline.read_segment(location, None, file).await) });
    let mut reads = reads.buffered(CONCURRENT_FILES);
    let mut fingerprints = SegmentFingerprints::new();
    while let Some((file, read)) = reads.next().await {
        match read {
            Ok(segment) => {
                let entry_hashes = segment.entries().map(|entry| hasher.hash_one(entry)).collect();
                fingerprints.insert(
                    file,
                    SegmentFingerprint { tag: segment.tag(), entry_hashes, header: segment.header },
                );
            }
            Err(error @ SegmentError::Unreadable { .. }) => {
                notes.push(format!(
                    "{error}. It overlaps another segment, and may be of another branch"
                ));
            }
            // A replay or `backup verify` reports the damage if it matters.
            Err(_) => {}
        }
    }
    fingerprints
}

/// Returns whether two overlapping log segments of a backup have different entries at the same Raft
/// index.
fn segments_contradict(
    fingerprints: &SegmentFingerprints,
    earlier: SegmentFile,
    later: SegmentFile,
) -> bool {
    let (Some(one), Some(other)) = (fingerprints.get(&earlier), fingerprints.get(&later)) else {
        return false;
    };
    let shared = one.entry_hashes.iter().skip((later.first - earlier.first) as usize);
    shared.zip(&other.entry_hashes).any(|(one, other)| one != other)
}

/// Returns one chain of segments for each segment without a successor, traced backwards from it.
/// The chain that reaches furthest comes first.
fn segment_chains(
    files: &[SegmentFile],
    fingerprints: &SegmentFingerprints,
) -> Vec<BTreeSet<SegmentFile>> {
    let mut by_end = BTreeMap::<u64, Vec<SegmentFile>>::new();
    for file in files {
        by_end.entry(file.last).or_default().push(*file);
    }
    let previous = |file: &SegmentFile| {
        let (_, candidates) = by_end.range(..file.first).next_back()?;
        candidates.iter().copied().max_by_key(|candidate| {
            let (before, after) = (fingerprints.get(candidate)?, &fingerprints.get(file)?.header);
            let closeness = Reverse(after.time_ms.wrapping_sub(before.header.time_ms));
            Some((
                after.follows == Some(before.tag),
                after.previous == before.header.last,
                closeness,
            ))
        })
    };
    let followed: BTreeSet<_> = files.iter().filter_map(previous).collect();
    let tips = by_end.values().rev().flatten().filter(|file| !followed.contains(file));
    tips.map(|tip| std::iter::successors(Some(*tip), previous).collect()).collect()
}
