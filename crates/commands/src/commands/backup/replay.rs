//! Chooses the files for a restore or a drill, and passes them to whoever replays them.

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use strongroom_archive::{Archive, ArchiveError, SegmentError, Segments, name};
use strongroom_backup::Opening;
use strongroom_client::{
    limits::RESTORE_BYTES_MAX,
    proto::{ReplayAction, ReplayProgress, ReplayStep, RestorePreview},
};

use super::catalog::{Backup, Catalog, History, TOGETHER, read_segment};
use crate::{
    output::{Output, printable},
    progress::Transfer,
    times::{point_in_time, time_text},
};

/// Which point of a place is restored.
#[derive(Args)]
pub(super) struct PointArgs {
    /// Restore nothing after this time (2026-11-23T18:00:00Z, or 2h ago as 2h), or after the audit event with this sequence number
    #[arg(long, value_name = "TIME|EVENT", value_parser = until)]
    pub(super) until: Option<Until>,
    /// The history to restore, if the place has several; `strongroom backup list` shows them
    #[arg(long, value_name = "ID")]
    pub(super) history: Option<String>,
    /// Accept a backup without a signature, which a sealed node created
    #[arg(long)]
    pub(super) allow_unsigned: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Until {
    Time(u64),
    Event(u64),
}

fn until(text: &str) -> Result<Until, String> {
    if let Ok(sequence) = text.trim().parse() {
        return Ok(Until::Event(sequence));
    }
    let time =
        point_in_time(text).map_err(|advice| format!("{advice}, or an event's sequence number"))?;
    Ok(Until::Time(time.0))
}

/// A node that restores, or a drill.
pub(super) trait Replayer {
    async fn take(&mut self, step: ReplayStep, data: &[u8]) -> anyhow::Result<ReplayProgress>;
}

/// How far a replay has come.
pub(super) struct Replayed {
    /// Name of the backup that it began with.
    pub(super) backup: String,
    pub(super) preview: RestorePreview,
    /// Why it has less than was asked for; empty: it has all.
    pub(super) problems: Vec<String>,
    /// Why the losses in the preview may not be all.
    pub(super) later_problems: Vec<String>,
}

/// Where a run through the log ended.
struct End {
    /// The last entry of the last file that was applied completely.
    index: u64,
    reached_limit: bool,
    /// Why later files don't follow.
    problem: Option<String>,
}

struct Feeder<'a, R> {
    place: &'a Archive,
    history: &'a History,
    args: &'a PointArgs,
    replayer: &'a mut R,
    transfer: Transfer,
    /// Backups that can't be used, with their last entries.
    skipped: Vec<(u64, String)>,
}

/// Replays the newest backup before the wanted point, and the log after it.
pub(super) async fn replay(
    place: &Archive,
    catalog: &Catalog,
    args: &PointArgs,
    replayer: &mut impl Replayer,
    output: Output,
) -> anyhow::Result<Replayed> {
    let history = catalog.history(args.history.as_deref())?;
    let transfer = Transfer::new(output, "replaying", None);
    let mut feeder = Feeder { place, history, args, replayer, transfer, skipped: Vec::new() };
    let replayed = feeder.run(catalog).await;
    feeder.transfer.end();
    replayed
}

impl<'a, R: Replayer> Feeder<'a, R> {
    async fn run(&mut self, catalog: &Catalog) -> anyhow::Result<Replayed> {
        let until = self.args.until;
        let is_early_enough = |backup: &Backup| match until {
            None => true,
            Some(Until::Time(ms)) => backup.created_ms() <= ms,
            Some(Until::Event(last)) => backup.header.audit_size <= last.saturating_add(1),
        };
        let Some((backup, opening)) = self.newest_backup(is_early_enough).await? else {
            bail!("no backup can be restored: {}", self.why_no_backup(catalog));
        };
        self.send_backup(backup, ReplayAction::File).await?;
        let end = self.send_log(&opening, backup.header.index, ReplayAction::File).await?;
        let mut problems = self.problems_at(&end);

        let mut later_problems = Vec::new();
        let is_later = |later: &Backup| !is_early_enough(later) && later.header.index > end.index;
        let newest = self.newest_backup(is_later).await?.map(|(newest, _)| newest);
        if let Some(newest) = newest {
            self.send_backup(newest, ReplayAction::LaterFile).await?;
        }
        if newest.is_some() || end.reached_limit {
            let index = newest.map_or(end.index, |newest| newest.header.index);
            let end = self.send_log(&opening, index, ReplayAction::LaterFile).await?;
            later_problems = self.problems_at(&end);
        }
        later_problems.extend(self.skipped.drain(..).map(|(_, problem)| problem));

        let step = ReplayStep { action: ReplayAction::Preview.into(), ..ReplayStep::default() };
        let preview =
            self.replayer.take(step, &[]).await?.preview.context("the node sent no preview")?;
        for (name, problem) in catalog.damaged() {
            // Names have whole seconds.
            let is_older = name::time_ms(name)
                .is_some_and(|ms| ms + 1000 <= preview.time_ms.max(backup.created_ms()));
            match (is_older, end.reached_limit) {
                (true, _) => eprintln!("warning: {}", printable(&problem)),
                (false, true) => later_problems.push(problem),
                (false, false) => problems.push(problem),
            }
        }
        if let Some(Until::Event(last)) = until {
            if preview.audit_size > last {
                later_problems.append(&mut problems);
            }
            let exists = preview.audit_size > last
                || end.reached_limit
                || newest.is_some()
                || !problems.is_empty();
            ensure!(
                exists,
                "the place has no event {last}: its last one is {}",
                preview.audit_size - 1
            );
        }
        Ok(Replayed { backup: backup.entry.name.clone(), preview, problems, later_problems })
    }

    /// The newest of the wanted backups that is whole.
    async fn newest_backup(
        &mut self,
        is_wanted: impl Fn(&Backup) -> bool,
    ) -> anyhow::Result<Option<(&'a Backup, Box<Opening>)>> {
        for backup in self.history.backups.iter().rev().filter(|backup| is_wanted(backup)) {
            let name = &backup.entry.name;
            let problem = if backup.signed || self.args.allow_unsigned {
                match self.place.verify(name, |bytes| self.transfer.passed(bytes)).await {
                    Ok(summary) => return Ok(Some((backup, summary.opening))),
                    Err(ArchiveError::Damaged(damage)) => damage.to_string(),
                    Err(error) => return Err(error).context(format!("can't read {name}")),
                }
            } else {
                "it has no signature. If you trust the place, use --allow-unsigned".to_owned()
            };
            self.skipped.push((backup.header.index, format!("{name}: {problem}")));
        }
        Ok(None)
    }

    fn why_no_backup(&self, catalog: &Catalog) -> String {
        match (self.skipped.first(), self.history.backups.first(), catalog.damaged().next()) {
            (Some((_, problem)), ..) => problem.clone(),
            (None, Some(oldest), _) => format!(
                "the oldest one is of {}, and ends with event {}",
                time_text(oldest.created_ms() + 999),
                oldest.header.audit_size.saturating_sub(1)
            ),
            (None, None, Some((_, problem))) => problem,
            (None, None, None) => "the place has a log, but its backups are missing".to_owned(),
        }
    }

    /// What is lost at `end`. A backup that the log has made up for is only worth a warning.
    fn problems_at(&mut self, end: &End) -> Vec<String> {
        let mut problems = Vec::from_iter(end.problem.clone());
        for (index, problem) in self.skipped.drain(..) {
            if index > end.index && !end.reached_limit {
                problems.push(problem);
            } else {
                eprintln!(
                    "warning: an older backup and its log take the place of {}",
                    printable(&problem)
                );
            }
        }
        problems
    }

    async fn send_backup(&mut self, backup: &Backup, action: ReplayAction) -> anyhow::Result<()> {
        let name = &backup.entry.name;
        let step = self.step(action, name);
        let mut pieces = self.place.read(name, 0, None).await?;
        let mut buffer = Vec::new();
        while let Some(piece) = pieces.try_next().await? {
            if buffer.len() + piece.len() > RESTORE_BYTES_MAX {
                self.send(&step, &std::mem::take(&mut buffer), false)
                    .await
                    .with_context(|| format!("in {name}"))?;
            }
            buffer.extend_from_slice(&piece);
        }
        self.send(&step, &buffer, true).await.map(drop).with_context(|| format!("in {name}"))
    }

    /// Sends the segments after the entry `index`, up to the limit or the first gap.
    async fn send_log(
        &mut self,
        backup: &Opening,
        index: u64,
        action: ReplayAction,
    ) -> anyhow::Result<End> {
        let place = self.place;
        let segments = Segments::new(place, &backup.header.history);
        let files = self.history.log.files.iter().copied().filter(|file| file.last > index);
        let reads = stream::iter(files)
            .map(|file| async move { (file, read_segment(place, backup, file).await) });
        let mut reads = reads.buffered(TOGETHER);

        let mut end = End { index, reached_limit: false, problem: None };
        // The segment of another leader may have the entries of a damaged one.
        let mut damaged_through = 0;
        while let Some((file, read)) = reads.next().await {
            if file.first - 1 > end.index {
                end.problem.get_or_insert_with(|| segments.describe_gap(end.index, file));
                break;
            }
            match read {
                _ if file.last <= end.index => {}
                Ok(segment) => {
                    let step =
                        ReplayStep { is_segment: true, ..self.step(action, &segments.path(file)) };
                    if self.send(&step, segment.bytes(), true).await?.reached_limit
                        && action == ReplayAction::File
                    {
                        return Ok(End { reached_limit: true, problem: None, ..end });
                    }
                    end.index = file.last;
                    end.problem.take_if(|_| file.last >= damaged_through);
                }
                Err(SegmentError::Place(error)) => {
                    return Err(error).context(format!("can't read {}", segments.path(file)));
                }
                Err(damage) => {
                    damaged_through = damaged_through.max(file.last);
                    end.problem = Some(damage.to_string());
                }
            }
        }
        Ok(end)
    }

    fn step(&self, action: ReplayAction, file: &str) -> ReplayStep {
        let step =
            ReplayStep { action: action.into(), file: file.to_owned(), ..ReplayStep::default() };
        match self.args.until {
            Some(Until::Time(ms)) => ReplayStep { until_ms: Some(ms), ..step },
            Some(Until::Event(last)) => ReplayStep { until_event: Some(last), ..step },
            None => step,
        }
    }

    async fn send(
        &mut self,
        step: &ReplayStep,
        bytes: &[u8],
        file_ends: bool,
    ) -> anyhow::Result<ReplayProgress> {
        let mut progress = ReplayProgress::default();
        let mut pieces = bytes.chunks(RESTORE_BYTES_MAX).peekable();
        while let Some(piece) = pieces.next() {
            let step =
                ReplayStep { file_ends: file_ends && pieces.peek().is_none(), ..step.clone() };
            progress = self.replayer.take(step, piece).await?;
            self.transfer.passed(piece.len() as u64);
        }
        Ok(progress)
    }
}
