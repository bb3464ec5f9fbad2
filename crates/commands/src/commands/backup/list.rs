//! `strongroom backup list`.

use std::ffi::OsString;

use anyhow::bail;
use clap::Args;
use jiff::Timestamp;
use serde::Serialize;
use strongroom_archive::{Archive, ArchiveError, SegmentError, Segments};
use strongroom_backup::segment::Origin;

use super::{
    catalog::{Backup, Catalog, History},
    place::{Place, StoreArgs},
};
use crate::{
    commands::DONE,
    output::{Output, Tone, printable, right},
    progress::waiting,
    settings::Environment,
    times::time_text,
};

#[derive(Args)]
#[command(after_help = "\
This reads only the beginning of each backup, and the end of the log. `strongroom backup verify`
checks every byte.

Example:
  strongroom backup list s3://backups/strongroom --endpoint https://minio.example:9000")]
pub(crate) struct ListArgs {
    /// Directory, or s3://BUCKET/PREFIX
    #[arg(value_name = "PLACE")]
    place: OsString,
    #[command(flatten)]
    store: StoreArgs,
}

/// The shares that open a backup.
#[derive(Serialize)]
struct Shares {
    seal_epoch: u64,
    shares: u32,
    threshold: u32,
}

/// How far the copied log continues a backup.
#[derive(Clone, Copy, Serialize)]
struct LogEnd {
    log_until_index: u64,
    log_until_ms: u64,
}

/// A file, as it is shown.
#[derive(Default, Serialize)]
struct Listed {
    name: String,
    file_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    created: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    signed: Option<bool>,
    #[serde(flatten)]
    log: Option<LogEnd>,
    #[serde(flatten)]
    opened_by: Option<Shares>,
    /// Why it is no backup that can be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

impl Listed {
    fn new(backup: &Backup, end: Option<LogEnd>) -> Self {
        let header = &backup.header;
        Self {
            name: backup.entry.name.clone(),
            file_bytes: backup.entry.bytes,
            opened_by: Some(Shares {
                seal_epoch: header.seal_epoch,
                shares: header.shares,
                threshold: header.threshold,
            }),
            created: Some(header.created.clone()),
            cluster: Some(header.cluster.clone()),
            history: Some(header.history.clone()),
            signed: Some(backup.signed),
            log: end,
            problem: None,
        }
    }

    fn time(&self) -> Option<Timestamp> {
        self.created.as_ref()?.parse().ok()
    }
}

pub(crate) async fn list(
    args: &ListArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    let archive = match Place::find(&args.place, &args.store, environment)? {
        Place::Archive { archive, name: None, .. } => archive,
        _ => bail!("give a directory that exists, or s3://BUCKET/PREFIX"),
    };
    let catalog = waiting(output, "reading the backups", Catalog::read(&archive)).await?;
    let mut listed = Vec::new();
    let mut ranges = Vec::new();
    for (id, history) in &catalog.histories {
        ranges.extend(list_history(&archive, id, history, &mut listed).await?);
    }
    listed.extend(catalog.others.into_iter().map(|(entry, problem)| Listed {
        name: entry.name,
        file_bytes: entry.bytes,
        problem: Some(problem),
        ..Listed::default()
    }));
    // What has no time comes last.
    listed.sort_by(|one, other| {
        other.time().cmp(&one.time()).then_with(|| one.name.cmp(&other.name))
    });
    show(output, &listed)?;
    let has_log = catalog.histories.values().any(|history| !history.log.files.is_empty());
    if !output.is_json() && (has_log || catalog.histories.len() > 1) {
        ranges.iter().try_for_each(|line| output.say(printable(line)))?;
    }
    Ok(DONE)
}

/// Adds the backups of a history to `listed`, and says which times can be restored.
async fn list_history(
    place: &Archive,
    id: &str,
    history: &History,
    listed: &mut Vec<Listed>,
) -> Result<Vec<String>, ArchiveError> {
    let mut lines = vec![String::new(), format!("History {id} can be restored to:")];
    let mut end = None::<LogEnd>;
    for backup in &history.backups {
        if end.is_none_or(|end| end.log_until_index <= backup.header.index) {
            end = log_end(place, history, backup).await?;
            // Rounded up, so that `--until` takes these times as they are shown.
            let from = time_text(backup.created_ms() + 999);
            lines.push(match end {
                Some(end) => format!(
                    "  any time from {from} to {}",
                    time_text(end.log_until_ms.max(backup.created_ms()) + 999)
                ),
                None => format!("  {from}"),
            });
        }
        listed.push(Listed::new(backup, end));
    }

    let reached = end
        .map(|end| end.log_until_index)
        .or(history.backups.last().map(|newest| newest.header.index));
    match reached {
        None => lines.push("  nothing: its log has no backup".to_owned()),
        Some(reached) if history.log.files.iter().any(|file| file.last > reached) => {
            lines.push("  Then its log has a gap: see `strongroom backup verify`".to_owned());
        }
        Some(_) => {}
    }
    Ok(lines)
}

/// By the names of the segments, and the last one that is whole.
async fn log_end(
    place: &Archive,
    history: &History,
    backup: &Backup,
) -> Result<Option<LogEnd>, ArchiveError> {
    let header = &backup.header;
    let origin =
        Origin { cluster: &header.cluster, history: &header.history, is_its_key: &|_| true };
    for file in history.log.chain_after(header.index).into_iter().rev() {
        match Segments::new(place, origin.history).read(file, origin).await {
            Ok(segment) => {
                return Ok(Some(LogEnd {
                    log_until_index: file.last,
                    log_until_ms: segment.header.time_ms,
                }));
            }
            Err(SegmentError::Place(error)) => return Err(error),
            Err(_) => {}
        }
    }
    Ok(None)
}

fn show(output: Output, listed: &[Listed]) -> anyhow::Result<()> {
    if output.is_json() {
        return output.json(&listed);
    }
    let mut table = output.table(["NAME", "CREATED", "BYTES", "CLUSTER", "SIGNED", "OPENED BY"]);
    right(&mut table, &[2]);
    for file in listed {
        let to_second = |time: Timestamp| time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        let created = file.time().map_or_else(|| "-".to_owned(), to_second);
        let (what, signed) = match (&file.problem, file.signed) {
            (Some(problem), _) => (output.cell(problem, Tone::Bad), ""),
            (None, Some(true)) => (plain(output, file.cluster.as_deref()), "yes"),
            (None, _) => (plain(output, file.cluster.as_deref()), "no"),
        };
        let shares = file.opened_by.as_ref().map(|Shares { seal_epoch, shares, threshold }| {
            format!("{threshold} of {shares} shares, seal epoch {seal_epoch}")
        });
        table.add_row([
            output.cell(&file.name, Tone::Plain),
            output.cell(created, Tone::Plain),
            output.cell(file.file_bytes, Tone::Plain),
            what,
            output.cell(signed, Tone::Plain),
            plain(output, shares.as_deref()),
        ]);
    }
    output.show(&table)
}

fn plain(output: Output, text: Option<&str>) -> comfy_table::Cell {
    output.cell(text.unwrap_or_default(), Tone::Plain)
}
