//! `strongroom backup list`: shows the backups in a location, and the times that can be restored.

use std::ffi::OsString;

use anyhow::bail;
use clap::Args;
use jiff::Timestamp;
use serde::Serialize;
use strongroom_restore_plan::{BackupCatalog, BackupTimeline, ListedBackup, draw_timeline_tree};
use strongroom_storage_targets::StorageLocation;

use super::{
    EXIT_INCOMPLETE,
    location::{BackupLocationArg, StoreArgs},
    preview::print_warning,
};
use crate::{
    commands::EXIT_SUCCESS,
    environment::Environment,
    output::{CellTone, Output, align_right, printable},
    progress::with_spinner,
    times::time_text,
};

#[derive(Args)]
#[command(after_help = "\
This reads only the beginning of each backup, and the end of the log. `strongroom backup verify`
checks every byte.

Example:
  strongroom backup list s3://backups/strongroom --endpoint https://minio.example:9000")]
pub(crate) struct ListArgs {
    /// Backup location: a directory, or s3://BUCKET/PREFIX
    #[arg(value_name = "LOCATION")]
    location: OsString,
    #[command(flatten)]
    store: StoreArgs,
}

/// The set of shares that is needed to decrypt a backup.
#[derive(Serialize)]
struct RequiredSharesView {
    /// The generation of the root key whose shares decrypt the backup.
    seal_epoch: u64,
    /// The total number of shares that existed when the backup was created.
    shares: u32,
    /// The number of shares that are needed to decrypt the backup.
    threshold: u32,
}

/// How far the log of continuous backup reaches beyond a backup.
#[derive(Clone, Copy, Serialize)]
struct LogReach {
    /// The last log index that can be restored from the backup and the log after it.
    log_until_index: u64,
    /// The latest time that can be restored from the backup and the log after it, in Unix
    /// milliseconds.
    log_until_ms: u64,
}

/// One file in the output of `backup list`.
#[derive(Default, Serialize)]
struct BackupListItem {
    /// The file's name in the backup location.
    name: String,
    /// The size of the backup file.
    file_bytes: u64,
    /// When the backup was created, as its header says.
    #[serde(skip_serializing_if = "Option::is_none")]
    created: Option<String>,
    /// The id of the cluster that created the backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
    /// The id of the backup's cluster history, which began with `init` or a restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<String>,
    /// The branches whose restore can start from this backup.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    branches: Vec<String>,
    /// The branches in `branches` that are leaves, which no other branch continues.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ends: Vec<String>,
    /// Whether the backup has a signature. One that a sealed node created has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    signed: Option<bool>,
    /// How far the log of continuous backup reaches beyond this backup, if it does.
    #[serde(flatten)]
    log: Option<LogReach>,
    /// The shares that are needed to decrypt the backup.
    #[serde(flatten)]
    opened_by: Option<RequiredSharesView>,
    /// Why the file is not a backup that can be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

impl BackupListItem {
    /// Describes a backup from its header, with how far the log after it reaches.
    fn new(backup: &ListedBackup, log_reach: Option<LogReach>) -> Self {
        let header = &backup.header;
        Self {
            name: backup.entry.name.clone(),
            file_bytes: backup.entry.bytes,
            opened_by: Some(RequiredSharesView {
                seal_epoch: header.seal_epoch,
                shares: header.shares,
                threshold: header.threshold,
            }),
            created: Some(header.created.clone()),
            cluster: Some(header.cluster.clone()),
            history: Some(header.history.clone()),
            signed: Some(backup.is_signed),
            log: log_reach,
            ..Self::default()
        }
    }

    /// Parses the backup's creation time, or returns `None` for a file without one.
    fn created_at(&self) -> Option<Timestamp> {
        self.created.as_ref()?.parse().ok()
    }
}

/// Runs `strongroom backup list`: prints the backups in a location, and the times to which each
/// branch can be restored.
pub(crate) async fn list(
    args: &ListArgs,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<u8> {
    let archive = match BackupLocationArg::resolve(&args.location, &args.store, environment)? {
        BackupLocationArg::Archive { archive, name: None, .. } => archive,
        _ => bail!("give a directory that exists, or s3://BUCKET/PREFIX"),
    };
    let catalog =
        with_spinner(output, "reading the backups", BackupCatalog::read(&archive)).await?;
    let mut listed = Vec::new();
    let mut ranges = Vec::new();
    for branches in catalog.histories().into_values() {
        for branch in branches {
            let title = match branches.len() {
                1 => format!("History {} can be restored to:", branch.history),
                _ => format!(
                    "Branch {} of history {} can be restored to:",
                    branch.id, branch.history
                ),
            };
            ranges.extend([String::new(), title]);
            ranges.extend(list_timeline(&archive, branch, &mut listed).await);
        }
    }
    if catalog.branches.len() > 1 {
        ranges.push(String::new());
        ranges.extend(draw_timeline_tree(&catalog.branches));
    }
    listed.extend(catalog.unusable_files.iter().map(|(entry, problem)| BackupListItem {
        name: entry.name.clone(),
        file_bytes: entry.bytes,
        problem: Some(problem.clone()),
        ..BackupListItem::default()
    }));
    // Newest first. Files without a time come last.
    listed.sort_by(|one, other| {
        other.created_at().cmp(&one.created_at()).then_with(|| one.name.cmp(&other.name))
    });
    print_backup_list(output, &listed)?;
    catalog.failed_listing.iter().for_each(|problem| print_warning(problem));
    let code = if catalog.failed_listing.is_some() { EXIT_INCOMPLETE } else { EXIT_SUCCESS };
    if output.is_json() {
        return Ok(code);
    }
    if catalog.branches.len() > 1
        || catalog.branches.iter().any(|it| !it.log_segments.files.is_empty())
    {
        ranges.iter().try_for_each(|line| output.print_wrapped(printable(line)))?;
    }
    catalog.notes.iter().for_each(|note| print_warning(note));
    let present = || catalog.branches.iter().filter(|branch| !branch.is_removed);
    present()
        .filter_map(BackupTimeline::delete_marker_warning)
        .for_each(|note| print_warning(&note));
    if present()
        .any(|it| it.backups.len() > 1 && !it.backups.iter().all(ListedBackup::supports_timelines))
    {
        eprintln!(
            "note: backups of earlier versions name no branch. `strongroom backup verify` finds a fork among them"
        );
    }
    Ok(code)
}

/// Adds the backups of a branch to `listed`, and returns lines that describe the times to which
/// it can be restored.
async fn list_timeline(
    location: &StorageLocation,
    branch: &BackupTimeline,
    listed: &mut Vec<BackupListItem>,
) -> Vec<String> {
    let mut lines = Vec::new();
    let mut log_reach = None::<LogReach>;
    for backup in &branch.backups {
        if log_reach.is_none_or(|log_reach| log_reach.log_until_index <= backup.header.index) {
            log_reach = find_log_reach(location, branch, backup).await;
            // Round up to whole seconds, so that the times shown can be passed to `--until`.
            let from = time_text(backup.created_ms() + 999);
            lines.push(match log_reach {
                Some(log_reach) => format!(
                    "  any time from {from} to {}",
                    time_text(log_reach.log_until_ms.max(backup.created_ms()) + 999)
                ),
                None => format!("  {from}"),
            });
        }
        if branch.is_removed && branch.behind_delete_markers.contains(&backup.entry.name) {
            continue;
        }
        let position =
            listed.iter().position(|it| it.name == backup.entry.name).unwrap_or_else(|| {
                listed.push(BackupListItem::new(backup, log_reach));
                listed.len() - 1
            });
        listed[position].branches.push(branch.id.clone());
        listed[position].ends.extend(branch.is_leaf().then(|| branch.id.clone()));
    }

    let reached = log_reach
        .map(|log_reach| log_reach.log_until_index)
        .or(branch.backups.last().map(|newest| newest.header.index));
    match reached {
        None => lines.push("  nothing: its log has no backup".to_owned()),
        Some(reached) if branch.log_segments.files.iter().any(|file| file.last > reached) => {
            lines.push("  Then its log has a gap: see `strongroom backup verify`".to_owned());
        }
        Some(_) => {}
    }
    lines
}

/// Finds how far the log continues a backup, from the segments' names and the last segment that is
/// intact.
async fn find_log_reach(
    location: &StorageLocation,
    branch: &BackupTimeline,
    backup: &ListedBackup,
) -> Option<LogReach> {
    /// The number of damaged segments after which the search gives up, and leaves it to
    /// `backup verify`.
    const SEGMENTS_TRIED_MAX: usize = 16;
    for file in branch
        .log_segments
        .chain_after(backup.header.index)
        .into_iter()
        .rev()
        .take(SEGMENTS_TRIED_MAX)
    {
        if let Ok(segment) = branch.read_segment(location, None, file).await {
            return Some(LogReach {
                log_until_index: file.last,
                log_until_ms: segment.header.time_ms,
            });
        }
    }
    None
}

/// Prints the files of a backup location as a table or as JSON.
fn print_backup_list(output: Output, listed: &[BackupListItem]) -> anyhow::Result<()> {
    if output.is_json() {
        return output.json(&listed);
    }
    let mut table = output.table(["NAME", "CREATED", "BYTES", "CLUSTER", "SIGNED", "OPENED BY"]);
    align_right(&mut table, &[2]);
    for file in listed {
        let to_second = |time: Timestamp| time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        let created = file.created_at().map_or_else(|| "-".to_owned(), to_second);
        let (what, signed) = match (&file.problem, file.signed) {
            (Some(problem), _) => (output.cell(problem, CellTone::Bad), ""),
            (None, Some(true)) => (plain_cell(output, file.cluster.as_deref()), "yes"),
            (None, _) => (plain_cell(output, file.cluster.as_deref()), "no"),
        };
        let shares =
            file.opened_by.as_ref().map(|RequiredSharesView { seal_epoch, shares, threshold }| {
                format!("{threshold} of {shares} shares, seal epoch {seal_epoch}")
            });
        table.add_row([
            output.cell(&file.name, CellTone::Plain),
            output.cell(created, CellTone::Plain),
            output.cell(file.file_bytes, CellTone::Plain),
            what,
            output.cell(signed, CellTone::Plain),
            plain_cell(output, shares.as_deref()),
        ]);
    }
    if !output.is_terminal() {
        return output.show(&table);
    }
    // The columns that say what is wrong with a file may be left out, so that gets a line of its own.
    output.show_fitted(table, &[3, 1, 5, 4, 2])?;
    let mut problems = listed.iter().filter_map(|file| {
        let unsigned = (file.signed == Some(false)).then_some("it has no signature");
        Some(format!("{}: {}", file.name, file.problem.as_deref().or(unsigned)?))
    });
    problems.try_for_each(|line| output.print_wrapped(printable(&line)))
}

/// Returns an uncoloured table cell, which is empty for `None`.
fn plain_cell(output: Output, text: Option<&str>) -> comfy_table::Cell {
    output.cell(text.unwrap_or_default(), CellTone::Plain)
}
