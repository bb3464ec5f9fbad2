//! `strongroom backup schedule show`: prints the backup schedule and the state of its backups.

use anyhow::Context as _;
use serde::Serialize;
use strongroom_client::proto::{BackupSchedule, GetBackupScheduleResponse, ScheduledBackups};

use crate::{
    output::{CellTone, Output},
    times::time_text,
};

/// The JSON output of `strongroom backup schedule show`: the schedule's settings and the state
/// of its backups.
#[derive(Serialize)]
struct BackupScheduleView<'a> {
    /// The backup location: `s3://BUCKET/PREFIX`, or a directory.
    destination: &'a str,
    every_hours: u32,
    /// The number of scheduled backups to keep, or 0 to keep all.
    keep: u32,
    /// The URL of the object store that receives the backups, or `None` for a directory.
    endpoint: Option<&'a str>,
    /// The region of the object store that receives the backups, or `None` for a directory.
    region: Option<&'a str>,
    /// The access key with which the cluster writes backups to the object store.
    access_key_id: Option<&'a str>,
    /// When the latest successful backup began, in Unix milliseconds, or 0 if there is none.
    last_ms: u64,
    /// The file name of the latest successful backup.
    last_name: &'a str,
    /// The size of the latest successful backup.
    last_bytes: u64,
    /// The number of failed attempts since the latest successful backup.
    failures: u32,
    /// When a backup last failed, in Unix milliseconds, or 0 if none has since the latest
    /// successful one.
    failed_ms: u64,
    /// Why the latest attempt at a backup failed.
    problem: &'a str,
    /// When the next backup is due, in Unix milliseconds, or 0 if a restore has paused the
    /// schedule.
    next_ms: u64,
    /// The seal epoch of the shares that can restore the latest successful backup, or 0 if
    /// unknown.
    last_seal_epoch: u64,
    /// Whether a rekey replaced the shares after the latest successful backup, so that only the
    /// old shares can restore it.
    last_needs_earlier_shares: bool,
    /// Why older backups could not be deleted after the latest successful one. Empty if they
    /// were.
    not_deleted: &'a str,
    /// Whether the leader also copies the Raft log to the backup location.
    continuous: bool,
    /// Whether new key material is used only after it is stored in the backup location.
    hold_new_material: bool,
    /// How long the copied Raft log is kept, or 0 for as long as the backups.
    keep_log_hours: u32,
    /// With continuous backup, the last Raft log index that a restore can reach, or 0 if a full
    /// backup is needed first.
    restorable_index: u64,
    /// Why the Raft log is not being copied, or which file a restore would lack. Empty if all
    /// is well.
    log_problem: &'a str,
    /// The last `log_problem`, after it has been resolved.
    mended_problem: &'a str,
    /// The id of the backup branch that the cluster writes to.
    branch: &'a str,
    /// The file that revealed a fork of the backups. Empty if there is no fork, or if it was
    /// acknowledged.
    fork: &'a str,
    /// Describes deleted key material that the newest backup may still contain. Empty if there
    /// is none.
    unerased: &'a str,
    /// The oldest time that the schedule can restore, in Unix milliseconds, or 0 if it is not known.
    oldest_ms: u64,
    /// How many restore points have disappeared early, and were not acknowledged.
    vanished_restore_points: u64,
    /// The id of another branch that has advanced. Empty if there is none, or if it was
    /// acknowledged.
    other_writer: &'a str,
    /// What keeps deleted key material from counting as destroyed. Empty if nothing does.
    destruction_obstacle: &'a str,
    /// Why the latest purge failed. Empty if it did not.
    purge_problem: &'a str,
}

pub(super) fn print_backup_schedule(
    output: Output,
    response: &GetBackupScheduleResponse,
) -> anyhow::Result<()> {
    let Some(schedule) = &response.schedule else {
        return if output.is_json() {
            output.json(&serde_json::Value::Null)
        } else {
            output
                .print_text("There is no schedule. Set one: strongroom backup schedule set --help")
        };
    };
    let backups = response.backups.as_ref().context("the node did not say how the backups went")?;
    let store = schedule.object_store.as_ref();
    if output.is_json() {
        return output.json(&BackupScheduleView {
            destination: &schedule.destination,
            every_hours: schedule.every_hours,
            keep: schedule.keep,
            endpoint: store.map(|store| &*store.endpoint),
            region: store.map(|store| &*store.region),
            access_key_id: store.map(|store| &*store.access_key_id),
            last_ms: backups.last_ms,
            last_name: &backups.last_name,
            last_bytes: backups.last_bytes,
            failures: backups.failures,
            failed_ms: backups.failed_ms,
            problem: &backups.problem,
            next_ms: backups.next_ms,
            last_seal_epoch: backups.last_seal_epoch,
            last_needs_earlier_shares: backups.last_needs_earlier_shares,
            not_deleted: &backups.not_deleted,
            continuous: schedule.continuous(),
            hold_new_material: schedule.hold_new_material(),
            keep_log_hours: schedule.keep_log_hours(),
            restorable_index: backups.restorable_index,
            log_problem: &backups.log_problem,
            mended_problem: &backups.mended_problem,
            branch: &backups.branch,
            fork: &backups.fork,
            unerased: &backups.unerased,
            oldest_ms: backups.oldest_ms,
            vanished_restore_points: backups.vanished_restore_points,
            other_writer: &backups.other_writer,
            destruction_obstacle: &backups.destruction_obstacle,
            purge_problem: backups.purge.as_ref().map_or("", |purge| &purge.problem),
        });
    }
    let cell = |text: String| output.cell(text, CellTone::Plain);
    let keep = if schedule.keep == 0 { "all".to_owned() } else { schedule.keep.to_string() };
    let mut rows = vec![
        ("destination", cell(schedule.destination.clone())),
        (
            "every",
            cell(match schedule.every_hours {
                1 => "hour".to_owned(),
                hours => format!("{hours} hours"),
            }),
        ),
        ("keep", cell(keep)),
    ];
    if let Some(store) = store {
        let or = |text: &str, other: &str| if text.is_empty() { other } else { text }.to_owned();
        rows.push(("endpoint", cell(or(&store.endpoint, "AWS"))));
        rows.push(("region", cell(or(&store.region, "us-east-1"))));
        rows.push(("access key id", cell(store.access_key_id.clone())));
    }
    rows.extend(backup_status_rows(output, backups));
    rows.extend(continuous_backup_rows(output, schedule, backups));
    rows.extend(location_rows(output, schedule, backups));
    output.show(&output.key_value_table(rows))?;
    if !backups.fork.is_empty() {
        eprintln!(
            "\nNothing of the other branch is deleted. `strongroom backup drill` shows what this one lacks, and \
             `strongroom key restore --missing` brings it over. Then run `strongroom backup acknowledge-fork`."
        );
    }
    Ok(())
}

/// Returns the table rows about what the leader found in the backup location, such as a fork.
fn location_rows(
    output: Output,
    schedule: &BackupSchedule,
    backups: &ScheduledBackups,
) -> Vec<(&'static str, comfy_table::Cell)> {
    let unless_zero = |number: u64, text: String| if number == 0 { String::new() } else { text };
    let oldest = unless_zero(backups.oldest_ms, time_text(backups.oldest_ms));
    let vanished = backups.vanished_restore_points;
    let vanished = unless_zero(vanished, vanished.to_string());
    let purge = backups.purge.as_ref().map_or_else(String::new, |purge| {
        let result = match (purge.finished, purge.problem.as_str()) {
            (false, _) => "in progress".to_owned(),
            (true, "") => format!("done, backups deleted: {}", purge.deleted_backups),
            (true, problem) => format!("failed, because {problem}"),
        };
        format!("{}: {result}", time_text(purge.requested_ms))
    });
    let rows = [
        ("problem", if schedule.continuous() { "" } else { &backups.log_problem }, CellTone::Bad),
        ("last problem, now over", &backups.mended_problem, CellTone::Plain),
        ("newest backup", &backups.unerased, CellTone::Warning),
        ("branch", &backups.branch, CellTone::Plain),
        ("fork", &backups.fork, CellTone::Bad),
        ("also written", &backups.other_writer, CellTone::Bad),
        ("oldest restore point", &oldest, CellTone::Plain),
        ("vanished restore points", &vanished, CellTone::Bad),
        ("deleted keys stay", &backups.destruction_obstacle, CellTone::Warning),
        ("last purge", &purge, CellTone::Plain),
    ];
    let shown = rows.into_iter().filter(|(_, text, _)| !text.is_empty());
    shown.map(|(title, text, tone)| (title, output.cell(text, tone))).collect()
}

/// Returns the table rows about continuous backup.
fn continuous_backup_rows(
    output: Output,
    schedule: &BackupSchedule,
    backups: &ScheduledBackups,
) -> Vec<(&'static str, comfy_table::Cell)> {
    if !schedule.continuous() {
        let text = "no: what is newer than the last backup can be lost";
        return vec![("continuous", output.cell(text, CellTone::Warning))];
    }
    let is_paused = backups.next_ms == 0;
    let state = match backups.restorable_index {
        _ if is_paused => output.cell("paused since the restore", CellTone::Bad),
        _ if !backups.log_problem.is_empty() => output.cell(&backups.log_problem, CellTone::Bad),
        0 => output.cell("waits for a full backup", CellTone::Warning),
        index => output.cell(format!("yes, up to log index {index}"), CellTone::Good),
    };
    let held = match schedule.hold_new_material() && !is_paused {
        true if backups.hold_awaits_segment => "used at once, until the log has been copied",
        true => "held until it is stored",
        false => "used at once",
    };
    let kept = match schedule.keep_log_hours() {
        0 => "as long as the backups".to_owned(),
        hours => format!("{hours}h"),
    };
    vec![
        ("continuous", state),
        ("new material", output.cell(held, CellTone::Plain)),
        ("keep log", output.cell(kept, CellTone::Plain)),
    ]
}

/// Returns the table rows about the last backup, the next one, and any failures.
fn backup_status_rows(
    output: Output,
    backups: &ScheduledBackups,
) -> Vec<(&'static str, comfy_table::Cell)> {
    let ScheduledBackups { last_ms, last_name, last_bytes, .. } = backups;
    let last = match last_ms {
        0 => output.cell("none yet", CellTone::Warning),
        ms => {
            let text = format!("{}, {last_bytes} bytes: {last_name}", time_text(*ms));
            output.cell(text, CellTone::Good)
        }
    };
    let next = match backups.next_ms {
        0 => output.cell(
            "never: the cluster was restored since. Set the schedule again to continue it",
            CellTone::Bad,
        ),
        ms => output.cell(time_text(ms), CellTone::Plain),
    };
    let mut rows = vec![("last good backup", last), ("next backup", next)];
    if backups.last_needs_earlier_shares {
        let text = "it opens only with the shares from before the last rekey: keep them";
        rows.insert(1, ("shares", output.cell(text, CellTone::Bad)));
    }
    if !backups.not_deleted.is_empty() {
        rows.push(("old backups not deleted", output.cell(&backups.not_deleted, CellTone::Bad)));
    }
    if backups.failures > 0 {
        let (times, at) = (backups.failures, time_text(backups.failed_ms));
        let text = format!("{times} since then, the last at {at}: {}", backups.problem);
        rows.push(("failures", output.cell(text, CellTone::Bad)));
    }
    rows
}
