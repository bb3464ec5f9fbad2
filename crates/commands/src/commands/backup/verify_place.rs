//! `strongroom backup verify PLACE`: checks every byte of every backup and segment, and the chain.

use anyhow::ensure;
use futures::{StreamExt as _, stream};
use serde::Serialize;
use serde_json::json;
use strongroom_archive::{Archive, SegmentError, SegmentFile, Segments};
use strongroom_backup::{Opening, segment::Segment};

use super::{
    catalog::{Catalog, History, TOGETHER, read_segment},
    preview::CHECK_THE_END,
};
use crate::{
    commands::DONE,
    output::{Output, printable},
    progress::{Transfer, waiting},
    times::time_text,
};

/// What is whole of a history.
#[derive(Default, Serialize)]
struct Verified {
    history: String,
    backups: u64,
    segments: u64,
    /// The last entry that a restore reaches, and its time.
    index: u64,
    time_ms: u64,
}

struct Verifier<'a> {
    place: &'a Archive,
    transfer: Transfer,
    problems: Vec<String>,
    /// What is odd, but loses nothing.
    notes: Vec<String>,
}

pub(super) async fn verify(place: &Archive, output: Output) -> anyhow::Result<u8> {
    let catalog = waiting(output, "reading the backups", Catalog::read(place)).await?;
    let mut verifier = Verifier {
        place,
        transfer: Transfer::new(output, "verifying", None),
        problems: catalog.damaged().map(|(_, problem)| problem).collect(),
        notes: Vec::new(),
    };
    let mut histories = Vec::new();
    for (id, history) in &catalog.histories {
        histories.push(verifier.history(id, history).await?);
        if let Some(newest) = history.backups.last().filter(|_| catalog.histories.len() > 1) {
            let cluster = &newest.header.cluster;
            verifier.notes.push(format!(
                "{} is of cluster {cluster}: a restore needs --history {id}",
                newest.entry.name
            ));
        }
    }
    let Verifier { transfer, problems, notes, .. } = verifier;
    transfer.end();

    if output.is_json() {
        output.json(&json!({ "histories": histories, "problems": problems, "notes": notes }))?;
    } else {
        for Verified { history, backups, segments, index, time_ms } in &histories {
            output.say(format!("history:        {}", printable(history)))?;
            output.say(format!("whole backups:  {backups}"))?;
            output.say(format!("whole segments: {segments}"))?;
            output.say(format!("restores until: {}, log index {index}\n", time_text(*time_ms)))?;
        }
        notes.iter().try_for_each(|note| output.say(format!("note: {}", printable(note))))?;
        problems.iter().try_for_each(|problem| output.say(printable(problem)))?;
    }
    if let Some(first) = problems.first() {
        anyhow::bail!("the place is damaged; problem 1 of {}: {first}", problems.len());
    }
    ensure!(!histories.is_empty(), "there is no backup in this place");
    eprintln!("{CHECK_THE_END}");
    Ok(DONE)
}

impl Verifier<'_> {
    async fn history(&mut self, id: &str, history: &History) -> anyhow::Result<Verified> {
        let mut verified = Verified { history: id.to_owned(), ..Verified::default() };
        let mut newest_signed = None;
        for backup in &history.backups {
            let name = &backup.entry.name;
            match self.place.verify(name, |bytes| self.transfer.passed(bytes)).await {
                Ok(summary) => {
                    verified.backups += 1;
                    verified.index = backup.header.index;
                    verified.time_ms = backup.created_ms();
                    if backup.signed {
                        newest_signed = Some(summary.opening);
                    } else {
                        self.notes.push(format!("{name} has no signature"));
                    }
                }
                Err(error) => self.problems.push(format!("{name}: {error}")),
            }
        }

        for path in &history.log.others {
            // A node that is killed leaves its unfinished file.
            let is_unfinished = path.rsplit('.').next() == Some("tmp");
            let findings = if is_unfinished { &mut self.notes } else { &mut self.problems };
            findings.push(format!("{path} does not belong to the log"));
        }
        if let Some(backup) = newest_signed {
            self.log(history, &backup, &mut verified).await?;
        } else if !history.log.files.is_empty() {
            self.problems.push(format!("log/{id}: the signed backup that it continues is missing"));
        }
        Ok(verified)
    }

    async fn log(
        &mut self,
        history: &History,
        backup: &Opening,
        verified: &mut Verified,
    ) -> anyhow::Result<()> {
        let place = self.place;
        let segments = Segments::new(place, &backup.header.history);
        let files = stream::iter(history.log.files.iter().copied());
        let mut reads = files
            .map(|file| async move { (file, read_segment(place, backup, file).await) })
            .buffered(TOGETHER);

        let mut reached = history.backups[0].header.index;
        let mut furthest = None::<Segment>;
        while let Some((file, read)) = reads.next().await {
            self.transfer.passed(file.bytes);
            if file.first - 1 > reached {
                let starts_log = read.as_ref().is_ok_and(|segment| segment.header.starts_log);
                self.gap(history, &segments, reached, file, starts_log);
            }
            reached = reached.max(file.last);
            let segment = match read {
                Ok(segment) => segment,
                Err(SegmentError::Place(error)) => return Err(error.into()),
                Err(damage) => {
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

    /// No segment has the entries between `reached` and `next`. That is no damage if a backup
    /// follows, and the cluster has deleted them as too old or never copied them.
    fn gap(
        &mut self,
        history: &History,
        segments: &Segments<'_>,
        reached: u64,
        next: SegmentFile,
        starts_log: bool,
    ) {
        let indexes = history.backups.iter().map(|backup| backup.header.index);
        let (earlier, later): (Vec<_>, Vec<_>) = indexes.partition(|index| *index < next.first - 1);
        let is_oldest = history.log.files[0] == next;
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
