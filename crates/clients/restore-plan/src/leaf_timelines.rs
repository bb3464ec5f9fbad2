//! Confirms the tree of a cluster's timelines by replaying its ends (ADRs 0086 and 0108).
//!
//! Headers name a new timeline only if a cluster noticed the fork. Each end is therefore replayed,
//! and its audit log must contain the audit log of every file that leads to it. A file that is not
//! contained belongs to a further end.

use std::collections::{BTreeSet, VecDeque};

use anyhow::{Context as _, bail};
use strongroom_admin_workflows::v1::{Ancestry, AuditPoint};
use strongroom_base::{PlantedBug, planted};

use strongroom_storage_targets::{SegmentFile, name};

use crate::{
    replay::{BackupFeeder, LogDivergesError, ReplayOutcome, Replayer, RestoreLimit},
    timelines::BackupTimeline,
};

/// A file that the replay of its timeline skips, and whose membership is therefore checked by its
/// audit log root: a backup, or the last log segment before a gap.
struct AncestryProbe {
    /// The path of the backup or log segment in the backup location.
    path: String,
    /// The last log index that the backup or log segment contains.
    index: u64,
    /// The audit log's size and root at the end of the file, which a replay must contain if the
    /// file is on its timeline.
    point: AuditPoint,
    /// Whether the file was written by a cluster that notices forks, so that the timeline in its
    /// header can be relied on.
    records_timeline: bool,
    /// For a log segment: the first log index of the unbroken run of segments that it ends.
    log_from: Option<u64>,
}

/// The timelines of one cluster, as confirmed or discovered by replaying them.
pub struct VerifiedTimelines {
    /// All timelines of the cluster, including those that only the replay revealed.
    pub branches: Vec<BackupTimeline>,
    /// Warnings about files and timelines whose ancestry could not be determined.
    pub notes: Vec<String>,
    /// The most recent replay, whose state the replayer still holds.
    pub last_replay: Option<ReplayOutcome>,
    /// The ids of the leaf timelines whose replay failed. Their files must not spoil the restore of
    /// another leaf.
    pub unreplayable: Vec<String>,
}

impl VerifiedTimelines {
    /// Replays each end of `by_headers`, the timelines according to the headers, and splits off a
    /// new timeline for each file that turns out not to belong.
    pub async fn discover(
        feeder: &mut BackupFeeder<'_, impl Replayer>,
        by_headers: &[BackupTimeline],
    ) -> Self {
        let (mut to_replay, others): (VecDeque<_>, _) =
            by_headers.iter().cloned().partition(BackupTimeline::is_end);
        to_replay.make_contiguous().sort_by_key(|it| (it.history_start(), it.last_index()));
        let mut verified = Self {
            branches: others.into(),
            notes: Vec::new(),
            last_replay: None,
            unreplayable: Vec::new(),
        };
        let mut probes = Vec::new();
        for branch in by_headers
            .iter()
            .filter(|it| !it.is_removed && !planted(PlantedBug::HighestBranchTaken))
        {
            let found = verified.collect_ancestry_probes(feeder, branch).await;
            probes.extend(found.into_iter().map(|probe| (branch, probe)));
        }
        probes.sort_by_key(|(_, probe)| probe.index);
        let mut points: Vec<_> = probes.iter().map(|(_, probe)| probe.point.clone()).collect();

        let mut roots = BTreeSet::new();
        // The ids of the ends that were replayed completely. In `points`, their audit points follow
        // those of the probes.
        let mut complete = Vec::new();
        let (mut placed, mut foreign, mut undecided) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        while let Some(mut branch) = to_replay.pop_front().or_else(|| {
            let stray = foreign.difference(&placed).copied().max()?;
            placed.insert(stray);
            let (branch, probe): &(&BackupTimeline, AncestryProbe) = &probes[stray];
            Some(probe.to_leaf_timeline(branch))
        }) {
            let (replayed, dropped) = verified.replay(feeder, &mut branch, &points).await;
            let ancestries = Vec::from_iter(replayed.iter().flat_map(|it| it.preview.ancestries()));
            let reached = replayed.as_ref().map_or(0, |it| it.preview.index);
            for (number, (of, probe)) in probes.iter().enumerate() {
                // A file beyond the index reached can't be judged, and the replay has already
                // reported a damaged file.
                let is_ancestor = branch.should_contain(of, probe.index);
                let is_expected = probe.index <= reached && is_ancestor;
                let ancestry = ancestries.get(number);
                if is_ancestor
                    && !complete.contains(&of.id)
                    && ancestry.is_none_or(|it| *it == Ancestry::Foreign)
                {
                    to_replay.extend(verified.take_restored(&of.id));
                }
                match ancestry {
                    Some(Ancestry::Contained) => _ = placed.insert(number),
                    _ if dropped.contains(&probe.path) => _ = foreign.insert(number),
                    Some(Ancestry::Foreign) if is_expected => {
                        foreign.insert(number);
                        probe.remove_from(&mut branch, feeder);
                    }
                    _ if is_expected && !probe.records_timeline => _ = undecided.insert(number),
                    _ => {}
                }
            }
            if replayed.as_ref().is_none_or(|it| roots.insert(it.preview.state_hash.clone())) {
                for (id, ancestry) in complete.iter().zip(ancestries.iter().skip(probes.len())) {
                    if *ancestry == Ancestry::Contained {
                        verified.mark_continued(id, &mut branch);
                    }
                }
                if let Some(ReplayOutcome { preview, .. }) = &replayed
                    && reached == branch.last_index()
                {
                    complete.push(branch.id.clone());
                    points.push(AuditPoint {
                        audit_size: preview.audit_size,
                        audit_root: preview.audit_root.clone(),
                    });
                }
                verified.branches.push(branch);
            }
            verified.last_replay = replayed;
        }
        if let Some(newest) = undecided.difference(&placed).max() {
            verified.note_uncertain_ancestry(
                &probes[*newest].1.path,
                "the audit events that would tell were pruned",
            );
        }
        verified
    }

    /// Removes and returns a timeline that only a header says a restore has continued, so that it can be
    /// replayed as an end.
    fn take_restored(&mut self, id: &str) -> Option<BackupTimeline> {
        let is_restored = |it: &BackupTimeline| it.id == id && it.is_leaf() && !it.is_end();
        let timeline = self.branches.remove(self.branches.iter().position(is_restored)?);
        Some(BackupTimeline { restored_through: 0, ..timeline })
    }

    /// Records that `later` contains all that the timeline `id` has.
    fn mark_continued(&mut self, id: &str, later: &mut BackupTimeline) {
        for earlier in self.branches.iter_mut().filter(|it| it.id == id) {
            let last = earlier.last_index();
            if earlier.history == later.history {
                earlier.shared_through = last;
            } else {
                earlier.restored_through = last;
                later.ancestors.push((earlier.folder.clone(), last));
            }
        }
    }

    /// Replays a timeline to its last entry. Also returns the backups that were removed from it
    /// because the log does not continue them.
    async fn replay(
        &mut self,
        feeder: &mut BackupFeeder<'_, impl Replayer>,
        branch: &mut BackupTimeline,
        points: &[AuditPoint],
    ) -> (Option<ReplayOutcome>, Vec<String>) {
        let mut dropped = Vec::new();
        loop {
            match feeder.restore(branch, None, points).await.map_err(anyhow::Error::downcast) {
                Ok(replayed) => return (Some(replayed), dropped),
                Err(Ok(LogDivergesError { backup })) => {
                    branch.backups.retain(|it| it.entry.name != backup);
                    dropped.push(backup);
                }
                Err(Err(error)) => {
                    self.notes.push(format!(
                        "branch {} can't be replayed, so a fork in it is not ruled out: {error:#}",
                        branch.id
                    ));
                    self.unreplayable.push(branch.id.clone());
                    return (None, dropped);
                }
            }
        }
    }

    /// Collects the audit log roots of a timeline's backups and skipped log segments, so that a
    /// replay can check that they belong to it.
    async fn collect_ancestry_probes(
        &mut self,
        feeder: &mut BackupFeeder<'_, impl Replayer>,
        branch: &BackupTimeline,
    ) -> Vec<AncestryProbe> {
        let usable = branch.backups.iter().filter(|it| it.is_signed || feeder.allow_unsigned);
        // Only a cluster with a backup schedule watches the location, and can notice a fork.
        let is_watched =
            branch.backups.iter().any(|it| it.entry.name.starts_with(name::SCHEDULED_PREFIX));
        let mut probes = Vec::from_iter(usable.map(|backup| AncestryProbe {
            path: backup.entry.name.clone(),
            index: backup.header.index,
            point: AuditPoint {
                audit_size: backup.header.audit_size,
                audit_root: backup.header.audit_root.clone(),
            },
            records_timeline: is_watched && backup.supports_timelines(),
            log_from: None,
        }));
        let newest = probes.last().map_or(0, |newest| newest.index);
        for (first, file) in contiguous_runs(&branch.log_segments.files)
            .into_iter()
            .filter(|(_, last)| last.last <= newest || !branch.is_end())
        {
            let path = branch.segment_folder(feeder.location).path(file);
            match audit_point_after(feeder, branch, file).await {
                Ok((point, records_timeline)) => {
                    probes.push(AncestryProbe {
                        path,
                        index: file.last,
                        point,
                        records_timeline,
                        log_from: Some(first),
                    });
                }
                Err(error) => self.note_uncertain_ancestry(&path, &format!("{error:#}")),
            }
        }
        probes
    }

    /// Adds a warning that a file in the backup location may belong to another timeline.
    fn note_uncertain_ancestry(&mut self, path: &str, cause: &str) {
        self.notes.push(format!(
            "{path} and the files before it may be of another branch, with keys of their own: {cause}"
        ));
    }

    /// Returns the timelines that no other timeline of their history continues.
    pub fn leaves(&self) -> impl Iterator<Item = &BackupTimeline> {
        self.branches.iter().filter(|branch| branch.is_leaf())
    }

    /// Returns the timelines that no other timeline contains.
    pub fn ends(&self) -> impl Iterator<Item = &BackupTimeline> {
        self.branches.iter().filter(|branch| branch.is_end())
    }

    /// Returns the timeline with this id, or an error that lists the existing ones.
    pub fn find_by_id(&self, id: &str) -> anyhow::Result<&BackupTimeline> {
        let ids = || self.branches.iter().map(|it| &*it.id).collect::<Vec<_>>().join(", ");
        let found = self.branches.iter().find(|branch| branch.id == id);
        found.with_context(|| format!("the backup location has no such branch, but: {}", ids()))
    }

    /// Returns `branch` or its nearest ancestor that has a backup from before `until`.
    pub(crate) fn leading_to(
        &self,
        branch: &BackupTimeline,
        until: Option<RestoreLimit>,
    ) -> Option<BackupTimeline> {
        let mut past =
            std::iter::successors(Some(branch.clone()), |later| self.parent_until_fork(later));
        past.find(|branch| {
            until.is_none_or(|until| branch.backups.iter().any(|it| until.includes(it)))
        })
    }

    /// Returns the parent timeline of `branch`, with only the files from before the fork or the restore.
    fn parent_until_fork(&self, branch: &BackupTimeline) -> Option<BackupTimeline> {
        let mut forks = branch.forks().iter().rev();
        let forked =
            forks.find_map(|it| Some((self.find_by_id(&it.parent).ok()?, it.shared_through)));
        let restored = || {
            Some((&self.branches[branch.find_restored(&self.branches)?], branch.history_start()))
        };
        let (parent, last) = forked.or_else(restored)?;
        let parent = BackupTimeline {
            id: format!("{} before the fork", parent.id),
            ..parent.truncated_to(last)
        };
        Some(parent).filter(|it| !it.backups.is_empty() && it.last_index() < branch.last_index())
    }
}

impl AncestryProbe {
    /// Builds a separate timeline that ends with this file, because the replay showed that the file
    /// is not on `branch`.
    fn to_leaf_timeline(&self, branch: &BackupTimeline) -> BackupTimeline {
        let mut leaf =
            branch.copy_for_second_writer(&self.point.audit_root).truncated_to(self.index);
        leaf.backups.retain(|it| it.header.index < self.index || it.entry.name == self.path);
        leaf.log_segments.files.retain(|_| self.log_from.is_some());
        BackupTimeline {
            shared_through: leaf.shared_through.min(self.index.saturating_sub(1)),
            restored_through: 0,
            ..leaf
        }
    }

    /// Removes this backup, or this run of log segments, from a timeline to which it does not
    /// belong.
    fn remove_from(&self, branch: &mut BackupTimeline, feeder: &BackupFeeder<'_, impl Replayer>) {
        branch.backups.retain(|backup| backup.entry.name != self.path);
        let segments = branch.segment_folder(feeder.location);
        if let Some(first) = self.log_from
            && branch.log_segments.files.iter().any(|file| segments.path(*file) == self.path)
        {
            branch.log_segments.files.retain(|file| !(first..=self.index).contains(&file.last));
        }
    }
}

/// Splits log segments into runs without gaps, and returns the first log index and the last file of
/// each run.
fn contiguous_runs(files: &[SegmentFile]) -> Vec<(u64, SegmentFile)> {
    let mut runs: Vec<(u64, SegmentFile)> = Vec::new();
    for file in files {
        match runs.last_mut() {
            Some((_, last)) if file.last <= last.last => {}
            Some((_, last)) if file.first - 1 <= last.last => *last = *file,
            _ => runs.push((file.first, *file)),
        }
    }
    runs
}

/// Returns the audit log's size and root after a segment, and whether they came from the segment's
/// header. Otherwise they are found by a replay.
async fn audit_point_after(
    feeder: &mut BackupFeeder<'_, impl Replayer>,
    branch: &BackupTimeline,
    file: SegmentFile,
) -> anyhow::Result<(AuditPoint, bool)> {
    if let Some((audit_size, audit_root)) =
        branch.read_segment(feeder.location, None, file).await?.header.audit
    {
        return Ok((AuditPoint { audit_size, audit_root }, true));
    }
    let mut earlier = branch.truncated_to(file.last);
    earlier.backups.retain(|backup| backup.header.index < file.last);
    loop {
        match feeder.restore(&earlier, None, &[]).await.map_err(anyhow::Error::downcast) {
            Ok(ReplayOutcome { preview, .. }) if preview.index == file.last => {
                return Ok((
                    AuditPoint { audit_size: preview.audit_size, audit_root: preview.audit_root },
                    false,
                ));
            }
            Ok(_) => bail!("no unbroken log leads to it"),
            Err(Ok(LogDivergesError { backup })) => {
                earlier.backups.retain(|it| it.entry.name != backup)
            }
            Err(Err(error)) => return Err(error),
        }
    }
}
