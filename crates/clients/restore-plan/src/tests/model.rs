//! Real backup files of a cluster whose whole state is a word, and a replayer for them.
//!
//! Each letter is a log entry with one audit event, one second after the letter before it. A capital
//! letter creates a key. `X` deletes the key `K`, and `P` does so by an event that was pruned.

use std::{cell::RefCell, fs, path::Path};

use data_encoding::HEXLOWER;
use sha2::{Digest as _, Sha256};
use strongroom_admin_workflows::v1::{
    Ancestry, LostVersion, ReplayAction, ReplayProgress, ReplayStep, RestorePreview,
};
use strongroom_backup_format::{
    BackupEncoder, BackupFileHeader, RestoredFrom, TimelineFork, first_branch,
    segment::{SegmentEntryId, SegmentHeader, SignedLogSegment},
};
use strongroom_base::KeyId;
use strongroom_crypto::{BatchKey, Entropy, batch_public_key, sign_backup, sign_segment};
use strongroom_storage_targets::{SegmentFile, SegmentFolder, StorageLocation, name};
use strongroom_store_proto::store::{SnapshotFile, SnapshotManifest};

use crate::{KeyFinder, KeyPresence, ReplayObserver, Replayer};

const HISTORY: &str = "11111111-1111-4111-8111-111111111111";
pub(super) const RESTORED_HISTORY: &str = "22222222-2222-4222-8222-222222222222";
pub(super) const FORK: &str = "ffffffff";
/// The last log index that the timelines `fork` and `restored` share with `main`.
const SHARED_THROUGH: u64 = 3;

struct Sevens;

impl Entropy for Sevens {
    fn fill(&mut self, bytes: &mut [u8]) {
        bytes.fill(7);
    }
}

/// Writes files, which are separated by commas. `main abc` is a backup of the timeline `main`, and
/// `main abc+de` is a log segment with two entries. The word `damaged` or `unsigned` may follow.
pub(super) fn write_files(folder: &Path, files: &str) {
    let key = BatchKey::generate(&mut Sevens);
    for (file, number) in files.split_terminator(", ").zip(0..) {
        let words = Vec::from_iter(file.split(' '));
        let header = backup_header(words[0], &words[1].replace('+', ""));
        let (path, mut bytes) = if let Some((_, entries)) = words[1].split_once('+') {
            let segment = log_segment(&header, entries, &key);
            let first = segment.header.previous.index + 1;
            let file = SegmentFile { first, last: header.index, ..<_>::default() };
            let location = StorageLocation::directory(folder);
            let path = SegmentFolder::new(&location, &header.history, header.branch()).path(file);
            (path, segment.bytes().to_vec())
        } else {
            let sign = |digest: &[u8; 32]| match words.contains(&"unsigned") {
                true => Vec::new(),
                false => sign_backup(&key, digest).to_vec(),
            };
            let sha256 = Sha256::digest([]).to_vec();
            let files = vec![SnapshotFile { name: "empty".to_owned(), length: 0, sha256 }];
            let manifest = SnapshotManifest { files, ..<_>::default() };
            let (encoder, start) = BackupEncoder::begin(&header, &manifest, sign);
            let name =
                name::new_backup_name(name::SCHEDULED_PREFIX, header.created_ms(), [number; 4]);
            (name, [start, encoder.end()].concat())
        };
        *bytes.last_mut().unwrap() ^= u8::from(words.contains(&"damaged"));
        let path = folder.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
}

fn backup_header(timeline: &str, state: &str) -> BackupFileHeader {
    let header = BackupFileHeader {
        cluster: "cluster".to_owned(),
        history: HISTORY.to_owned(),
        cluster_version: 25,
        index: state.len() as u64,
        created: format!("1970-01-01T00:00:{:02}Z", state.len()),
        audit_size: state.len() as u64,
        audit_root: state.to_owned(),
        ..<_>::default()
    };
    match timeline {
        "main" => header,
        "fork" => {
            let (branch, parent) = (FORK.to_owned(), first_branch(HISTORY).to_owned());
            let fork = TimelineFork { branch, parent, shared_through: SHARED_THROUGH };
            BackupFileHeader { forks: vec![fork], ..header }
        }
        "restored" => BackupFileHeader {
            history: RESTORED_HISTORY.to_owned(),
            restored_from: Some(RestoredFrom {
                history: HISTORY.to_owned(),
                index: SHARED_THROUGH,
            }),
            ..header
        },
        other => panic!("there is no timeline {other}"),
    }
}

/// Builds the segment whose `entries` lead to the state of `end`.
fn log_segment(end: &BackupFileHeader, entries: &str, key: &BatchKey) -> SignedLogSegment {
    let id = |index| SegmentEntryId { term: 1, leader: 1, index };
    let header = SegmentHeader {
        cluster: end.cluster.clone(),
        history: end.history.clone(),
        previous: id(end.index - entries.len() as u64),
        last: id(end.index),
        public_key: HEXLOWER.encode(&batch_public_key(key)),
        audit: Some((end.audit_size, end.audit_root.clone())),
        ..<_>::default()
    };
    let entries = Vec::from_iter(entries.as_bytes().chunks(1));
    SignedLogSegment::new(header, &entries, |bytes| sign_segment(key, bytes))
}

#[derive(Default)]
pub(super) struct WordReplayer {
    /// The state of the backup from which the replay has started.
    pub(super) backup: String,
    pub(super) state: String,
    /// The state that the next preview compares with `state`.
    later: Option<String>,
}

impl WordReplayer {
    fn preview(&mut self, step: &ReplayStep) -> RestorePreview {
        let later = self.later.take().unwrap_or_default();
        let lost = later.chars().filter(|key| key.is_uppercase() && !self.state.contains(*key));
        let lost = lost.map(|key| LostVersion { key_id: key.into(), version: 1, deleted: false });
        let lost_versions = Vec::from_iter(lost);
        let ancestries = step.audit_points.iter().map(|point| {
            let is_contained = self.state.starts_with(&point.audit_root);
            i32::from(if is_contained { Ancestry::Contained } else { Ancestry::Foreign })
        });
        let length = self.state.len() as u64;
        RestorePreview {
            index: length,
            time_ms: length * 1000,
            audit_size: length,
            audit_root: self.state.clone(),
            state_hash: self.state.clone(),
            ancestries: ancestries.collect(),
            lost_version_count: lost_versions.len() as u64,
            lost_versions,
            ..<_>::default()
        }
    }
}

impl Replayer for WordReplayer {
    async fn begin(&mut self) -> anyhow::Result<()> {
        *self = Self::default();
        Ok(())
    }

    async fn replay_step(
        &mut self,
        step: ReplayStep,
        data: &[u8],
    ) -> anyhow::Result<ReplayProgress> {
        let mut progress = ReplayProgress::default();
        if step.action() == ReplayAction::Preview {
            progress.preview = Some(self.preview(&step));
            return Ok(progress);
        }
        let mut state = if step.is_segment {
            SegmentHeader::parse_unverified(data)?.audit.unwrap().1
        } else {
            let header = data.split(|byte| *byte == b'\n').nth(1).unwrap();
            serde_json::from_slice::<BackupFileHeader>(header)?.audit_root
        };
        if step.action() == ReplayAction::LaterFile {
            self.later = Some(state);
        } else if !step.is_segment {
            self.backup.clone_from(&state);
            self.state = state;
        } else if state.starts_with(&self.state) {
            let limit = step.until_event.map(|last| last + 1).or(step.until_ms.map(|ms| ms / 1000));
            let length = limit.map_or(usize::MAX, |length| length as usize);
            progress.reached_limit = state.len() > length;
            state.truncate(length);
            self.state = state;
        } else {
            progress.diverges = true;
        }
        Ok(progress)
    }
}

impl KeyFinder for WordReplayer {
    /// The first key is created by `K` and deleted by `X`. The second is created by `L`, rotated by `R`
    /// and deleted by `Y`.
    fn find_key(&self, id: KeyId) -> anyhow::Result<KeyPresence> {
        let (changes, deletion) =
            if id == KeyId::from_random([2; 16]) { (['L', 'R'], 'Y') } else { (['K'; 2], 'X') };
        let exists = self.state.contains(changes) && !self.state.contains([deletion, 'P']);
        Ok(KeyPresence {
            exists,
            has_all_material: exists,
            deleted_by: self.state.find(deletion).map(|event| event as u64),
            last_event_before_deletion: self.state.rfind(changes).map(|event| event as u64),
        })
    }
}

/// Collects the lines and warnings that a person would see.
#[derive(Default)]
pub(super) struct ShownLines(pub(super) RefCell<Vec<String>>);

impl ReplayObserver for ShownLines {
    fn begin_pass(&self) -> Box<dyn Fn(u64)> {
        Box::new(|_| ())
    }

    fn show(&self, line: &str) {
        self.0.borrow_mut().push(line.to_owned());
    }

    fn warn(&self, warning: &str) {
        self.show(&format!("warning: {warning}"));
    }
}
