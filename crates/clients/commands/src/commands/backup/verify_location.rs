//! `strongroom backup verify LOCATION`: verifies every byte of every backup and log segment in a
//! backup location, and that they form an unbroken chain.

use anyhow::ensure;
use futures::{StreamExt as _, stream};
use serde::Serialize;
use serde_json::json;
use strongroom_backup_format::{
    BackupPreamble, REPLACED_SECRETS_WARNING, segment::SignedLogSegment,
};
use strongroom_restore_plan::{
    BackupCatalog, BackupFeeder, BackupTimeline, CONCURRENT_FILES, ReplayOutcome, VerifiedTimelines,
};
use strongroom_storage_targets::{SegmentError, SegmentFile, SegmentFolder, StorageLocation};

use super::{
    EXIT_INCOMPLETE,
    local::{LocalReplayer, LocalRestore},
    preview::{TRUNCATION_WARNING, print_warning},
};
use crate::{
    commands::EXIT_SUCCESS,
    output::{Output, printable},
    progress::{TransferProgress, with_spinner},
    times::time_text,
};

/// The result of verifying one branch: how many of its files are intact, and how far a restore
/// reaches.
#[derive(Default, Serialize)]
struct VerifiedTimelineView {
    /// The id of the cluster history, begun by `init` or a restore, that the branch belongs to.
    history: String,
    /// The id of the backup branch.
    branch: String,
    /// Whether the branch is a leaf: it has log entries that no other branch continues.
    is_end: bool,
    /// The number of full backups that are intact.
    backups: u64,
    /// The number of Raft log segments that are intact.
    segments: u64,
    /// The last log index that a restore reaches. `time_ms` is its time.
    index: u64,
    /// The latest point in time that a restore reaches, in Unix milliseconds.
    time_ms: u64,
}

/// Checks the backups and log segments of a backup location for `strongroom backup verify`, and
/// collects the findings.
struct BackupLocationVerifier<'a> {
    location: &'a StorageLocation,
    progress_bar: TransferProgress,
    /// Findings that make the verification fail, such as damaged files, gaps in the log and forks.
    problems: Vec<String>,
    /// Findings that are unusual, but mean no loss of data.
    notes: Vec<String>,
}

/// Verifies every branch, prints how far each can be restored, and fails if the location is
/// damaged, forked or empty.
pub(super) async fn verify_backup_location(
    location: &StorageLocation,
    output: Output,
    restore: anyhow::Result<Box<dyn LocalRestore>>,
) -> anyhow::Result<u8> {
    let mut catalog =
        with_spinner(output, "reading the backups", BackupCatalog::read(location)).await?;
    let mut comparisons = Vec::new();
    match restore {
        Ok(restore) => {
            let mut feeder = BackupFeeder {
                location,
                catalog: &catalog,
                replayer: LocalReplayer { restore, shares: &[] },
                allow_unsigned: true,
                observer: &output,
            };
            let mut found = Vec::new();
            for timelines in catalog.clusters() {
                let mut verified = VerifiedTimelines::discover(&mut feeder, &timelines).await;
                let ends = Vec::from_iter(verified.ends().cloned());
                if ends.len() > 1 {
                    comparisons.extend(verified.show_comparisons(&mut feeder, &ends).await?);
                }
                found.push(verified);
            }
            catalog.notes.extend(found.iter().flat_map(|verified| verified.notes.clone()));
            catalog.branches = found.into_iter().flat_map(|verified| verified.branches).collect();
            catalog.branches.sort_by(|one, other| one.history.cmp(&other.history));
        }
        Err(_) if output.is_json() => {}
        Err(error) => eprintln!(
            "note: a fork that no cluster has noticed is found only by a replay, for which {error}"
        ),
    }
    let (removed, present) = catalog.branches.drain(..).partition(|timeline| timeline.is_removed);
    catalog.branches = present;
    catalog.notes.extend(
        removed
            .iter()
            .map(|it| format!("the deleted branch {} is still behind delete markers", it.id)),
    );

    let mut verifier = BackupLocationVerifier {
        location,
        progress_bar: TransferProgress::new(output, "verifying", None),
        problems: catalog.damaged().map(|(_, problem)| problem).collect(),
        notes: catalog.notes.clone(),
    };
    let mut histories = Vec::new();
    for timeline in &catalog.branches {
        histories.push(verifier.verify_timeline(timeline).await?);
    }
    let is_damaged = !verifier.problems.is_empty();
    verifier.report_ambiguities(&catalog);
    let BackupLocationVerifier { progress_bar, problems, notes, .. } = verifier;
    progress_bar.finish();

    if output.is_json() {
        output.json(&json!({
            "histories": histories,
            "problems": problems,
            "notes": notes,
            "complete": catalog.failed_listing.is_none(),
            "comparisons": Vec::from_iter(comparisons.iter().map(ReplayOutcome::to_json)),
        }))?;
    } else {
        for VerifiedTimelineView {
            history,
            branch: timeline,
            backups,
            segments,
            index,
            time_ms,
            ..
        } in &histories
        {
            output.print_text(format!("history:        {}", printable(history)))?;
            if histories.iter().filter(|other| other.history == *history).count() > 1 {
                output.print_text(format!("branch:         {}", printable(timeline)))?;
            }
            output.print_text(format!("whole backups:  {backups}"))?;
            output.print_text(format!("whole segments: {segments}"))?;
            output.print_text(format!(
                "restores until: {}, log index {index}\n",
                time_text(*time_ms)
            ))?;
        }
        notes
            .iter()
            .try_for_each(|note| output.print_text(format!("note: {}", printable(note))))?;
        problems.iter().try_for_each(|problem| output.print_text(printable(problem)))?;
    }
    catalog.failed_listing.iter().for_each(|problem| print_warning(problem));
    if let Some(first) = problems.first() {
        ensure!(is_damaged, "{first}");
        anyhow::bail!("the backup location is damaged; problem 1 of {}: {first}", problems.len());
    }
    if catalog.failed_listing.is_some() {
        return Ok(EXIT_INCOMPLETE);
    }
    ensure!(!histories.is_empty(), "there is no backup in this location");
    eprintln!("{TRUNCATION_WARNING}");
    Ok(EXIT_SUCCESS)
}

impl BackupLocationVerifier<'_> {
    /// Reports each case in which a restore would need the user to choose a cluster history or a
    /// branch.
    fn report_ambiguities(&mut self, catalog: &BackupCatalog) {
        let histories = catalog.histories();
        for (id, timelines) in &histories {
            let newest =
                timelines.iter().flat_map(|it| &it.backups).max_by_key(|it| it.created_ms());
            if let Some(newest) = newest.filter(|_| histories.len() > 1) {
                let (name, cluster) = (&newest.entry.name, &newest.header.cluster);
                self.notes
                    .push(format!("{name} is of cluster {cluster}: a restore needs --branch {id}"));
            }
            let leaves: Vec<_> =
                timelines.iter().filter(|it| it.is_leaf()).map(|it| &*it.id).collect();
            if leaves.len() > 1 {
                self.problems.push(format!(
                    "history {id} has forked, so no restore has everything. Its ends are the branches {}. \
                     `strongroom backup drill` shows what each lacks",
                    leaves.join(", ")
                ));
            }
        }
    }

    /// Verifies a branch's backups and log segments, records the problems, and returns how far a
    /// restore reaches.
    async fn verify_timeline(
        &mut self,
        timeline: &BackupTimeline,
    ) -> anyhow::Result<VerifiedTimelineView> {
        let id = &timeline.history;
        let mut verified = VerifiedTimelineView {
            history: id.clone(),
            branch: timeline.id.clone(),
            is_end: timeline.is_leaf(),
            ..VerifiedTimelineView::default()
        };
        self.problems.extend(timeline.delete_marker_warning());
        let mut newest_signed = None;
        for backup in &timeline.backups {
            let name = &backup.entry.name;
            match self.location.verify(name, |bytes| self.progress_bar.advance(bytes)).await {
                Ok(summary) => {
                    verified.backups += 1;
                    self.notes
                        .extend(backup.header.unerased.iter().map(|it| format!("{name}: {it}")));
                    if backup.header.has_replaced_secrets {
                        self.notes.push(format!("{name}: {REPLACED_SECRETS_WARNING}"));
                    }
                    verified.index = backup.header.index;
                    verified.time_ms = backup.created_ms();
                    if backup.is_signed {
                        newest_signed = Some(summary.preamble);
                    } else {
                        self.notes.push(format!("{name} has no signature"));
                    }
                }
                Err(error) => self.problems.push(format!("{name}: {error}")),
            }
        }

        for path in &timeline.log_segments.others {
            // A node that is killed leaves an unfinished file behind, which is harmless.
            let is_unfinished = path.rsplit('.').next() == Some("tmp");
            let findings = if is_unfinished { &mut self.notes } else { &mut self.problems };
            findings.push(format!("{path} does not belong to the log"));
        }
        if let Some(backup) = newest_signed {
            self.verify_log_segments(timeline, &backup, &mut verified).await?;
        } else if !timeline.log_segments.files.is_empty() {
            self.problems.push(format!("log/{id}: the signed backup that it continues is missing"));
        }
        Ok(verified)
    }

    /// Checks that a branch's log segments are signed like `backup`, agree with each other and
    /// leave no gap. Updates `verified`.
    async fn verify_log_segments(
        &mut self,
        timeline: &BackupTimeline,
        backup: &BackupPreamble,
        verified: &mut VerifiedTimelineView,
    ) -> anyhow::Result<()> {
        let location = self.location;
        let segments = timeline.segment_folder(location);
        let files = stream::iter(timeline.log_segments.files.iter().copied());
        let mut reads =
            files
                .map(|file| async move {
                    (file, timeline.read_segment(location, Some(backup), file).await)
                })
                .buffered(CONCURRENT_FILES);

        let mut reached = timeline.backups[0].header.index;
        let mut furthest = None::<SignedLogSegment>;
        while let Some((file, read)) = reads.next().await {
            self.progress_bar.advance(file.bytes);
            if file.first - 1 > reached {
                let starts_log = read.as_ref().is_ok_and(|segment| segment.header.starts_log);
                self.report_gap(timeline, &segments, reached, file, starts_log);
            }
            reached = reached.max(file.last);
            let segment = match read {
                Ok(segment) => segment,
                Err(damage) => {
                    if matches!(damage, SegmentError::Unreadable { .. }) {
                        // Fail now if the whole location is unreachable: an outage is not damage,
                        // and every further file would time out.
                        location.entries().await?;
                    }
                    self.problems.push(damage.to_string());
                    continue;
                }
            };
            if furthest.as_ref().is_some_and(|before| !before.agrees_with(&segment)) {
                self.problems
                    .push(format!("{} contradicts the segment before it", segments.path(file)));
                continue;
            }

            verified.segments += 1;
            if (file.first - 1..file.last).contains(&verified.index) {
                verified.index = file.last;
                verified.time_ms = verified.time_ms.max(segment.header.time_ms);
            }
            if file.last == reached {
                furthest = Some(segment);
            }
        }
        Ok(())
    }

    /// Reports that no segment contains the log entries between `reached` and `next`. This is not
    /// damage if a backup follows, and the cluster deleted the entries as too old or never copied
    /// them.
    fn report_gap(
        &mut self,
        timeline: &BackupTimeline,
        segments: &SegmentFolder<'_>,
        reached: u64,
        next: SegmentFile,
        starts_log: bool,
    ) {
        let indexes = timeline.backups.iter().map(|backup| backup.header.index);
        let (earlier, later): (Vec<_>, Vec<_>) = indexes.partition(|index| *index < next.first - 1);
        let is_oldest = timeline.log_segments.files[0] == next;
        match later.first() {
            Some(index) if is_oldest && (starts_log || *index <= next.last) => {}
            Some(_) if starts_log => self.notes.push(format!(
                "the entries {} to {} were never copied; a later backup has their result",
                reached + 1,
                next.first - 1
            )),
            _ => {
                let reached = earlier.last().filter(|_| is_oldest).map_or(reached, |index| *index);
                self.problems.push(segments.describe_gap(reached, next));
            }
        }
    }
}
