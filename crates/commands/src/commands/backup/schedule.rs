//! `strongroom backup schedule`.

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_archive::BucketUrl;
use strongroom_client::proto::{
    BackupSchedule, GetBackupScheduleRequest, GetBackupScheduleResponse,
    RemoveBackupScheduleRequest, ScheduledBackups, SetBackupScheduleRequest,
};

use super::place::StoreArgs;
use crate::{
    connect::{Session, on_one},
    output::{Output, Tone},
    progress::waiting,
    settings::Environment,
    times::{span_seconds, time_text},
};

#[derive(Subcommand)]
pub(crate) enum ScheduleCommand {
    /// Set the schedule, in place of an earlier one; the first backup follows at once
    Set(SetArgs),
    /// Show the schedule, and how its latest backups went
    Show,
    /// Let the cluster create its next backup now
    Run,
    /// Remove the schedule; existing backups stay
    Remove,
}

#[derive(Args)]
#[command(after_help = "\
The unsealed leader creates the backups. It reads each one back before it deletes older ones.

The cluster keeps the keys of the object store, encrypted like its other data, and shows the secret
key to nobody. Give it keys that can read, write, list and delete below this prefix, and nothing
else.

Nodes write to a directory only if their configuration allows it (backup.directory), and to a store
without TLS only with backup.allow_http.

Examples:
  strongroom backup schedule set s3://backups/strongroom --endpoint https://minio.example:9000
  strongroom backup schedule set /mnt/backup --every 6h --keep 40")]
pub(crate) struct SetArgs {
    /// s3://BUCKET/PREFIX, or an absolute path that leads to the same directory on every node
    #[arg(value_name = "DEST")]
    to: String,
    /// Time between two backups, in whole hours: 6h, 1d
    #[arg(long, value_name = "SPAN", default_value = "1d", value_parser = hours)]
    every: u32,
    /// Scheduled backups to keep; older ones are deleted. 0 keeps all
    #[arg(long, value_name = "NUMBER", default_value_t = 30)]
    keep: u32,
    #[command(flatten)]
    store: StoreArgs,
}

/// Reads a span of whole hours.
pub(crate) fn hours(text: &str) -> Result<u32, String> {
    let wrong = || "give whole hours or days, like 6h or 1d".to_owned();
    let seconds = span_seconds(text).map_err(|_| wrong())?;
    let whole = u32::try_from(seconds / 3600).ok().filter(|_| seconds % 3600 == 0);
    whole.filter(|hours| *hours > 0).ok_or_else(wrong)
}

pub(super) async fn run(
    command: &ScheduleCommand,
    session: &Session,
    environment: &Environment,
) -> anyhow::Result<()> {
    let output = session.output;
    match command {
        ScheduleCommand::Set(args) => {
            let schedule = schedule(args, environment)?;
            let set = on_one(&session.client, |node| {
                let schedule = Some(schedule.clone());
                async move {
                    node.set_backup_schedule(SetBackupScheduleRequest {
                        schedule,
                        back_up_now: false,
                    })
                    .await
                }
            });
            waiting(output, "setting the schedule", set).await?;
            output.say("A backup that is due begins now. See: strongroom backup schedule show")
        }
        ScheduleCommand::Run => {
            let request = SetBackupScheduleRequest { schedule: None, back_up_now: true };
            waiting(
                output,
                "asking for a backup",
                strongroom_admin_workflows::Calls::call(session, request),
            )
            .await?;
            output.say("A backup begins now. See: strongroom backup schedule show")
        }
        ScheduleCommand::Show => {
            let shown = on_one(&session.client, |node| async move {
                node.get_backup_schedule(GetBackupScheduleRequest::default()).await
            });
            show(output, &waiting(output, "asking for the schedule", shown).await?)
        }
        ScheduleCommand::Remove => {
            let removed = on_one(&session.client, |node| async move {
                node.remove_backup_schedule(RemoveBackupScheduleRequest {}).await
            });
            waiting(output, "removing the schedule", removed).await?;
            output.say("The cluster creates no more backups automatically.")
        }
    }
}

fn schedule(args: &SetArgs, environment: &Environment) -> anyhow::Result<BackupSchedule> {
    let object_store = if BucketUrl::is_meant(&args.to) {
        let url = BucketUrl::parse(&args.to)?;
        if url.split().is_some() {
            bail!("give a prefix, not the name of one backup: the cluster chooses the names");
        }
        Some(args.store.for_cluster(environment)?)
    } else {
        None
    };
    let destination = args.to.clone();
    Ok(BackupSchedule { every_hours: args.every, keep: args.keep, destination, object_store })
}

fn show(output: Output, answer: &GetBackupScheduleResponse) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct Shown<'a> {
        destination: &'a str,
        every_hours: u32,
        keep: u32,
        endpoint: Option<&'a str>,
        region: Option<&'a str>,
        access_key_id: Option<&'a str>,
        last_ms: u64,
        last_name: &'a str,
        last_bytes: u64,
        failures: u32,
        failed_ms: u64,
        problem: &'a str,
        next_ms: u64,
        last_seal_epoch: u64,
        last_needs_earlier_shares: bool,
        not_deleted: &'a str,
    }
    let Some(schedule) = &answer.schedule else {
        return if output.is_json() {
            output.json(&serde_json::Value::Null)
        } else {
            output.say("There is no schedule. Set one: strongroom backup schedule set --help")
        };
    };
    let backups = answer.backups.as_ref().context("the node did not say how the backups went")?;
    let store = schedule.object_store.as_ref();
    if output.is_json() {
        return output.json(&Shown {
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
        });
    }
    let cell = |text: String| output.cell(text, Tone::Plain);
    let keep = if schedule.keep == 0 { "all".to_owned() } else { schedule.keep.to_string() };
    let mut facts = vec![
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
        facts.push(("endpoint", cell(or(&store.endpoint, "AWS"))));
        facts.push(("region", cell(or(&store.region, "us-east-1"))));
        facts.push(("access key id", cell(store.access_key_id.clone())));
    }
    facts.extend(went(output, backups));
    output.show(&output.facts(facts))
}

/// How the backups went.
fn went(output: Output, backups: &ScheduledBackups) -> Vec<(&'static str, comfy_table::Cell)> {
    let ScheduledBackups { last_ms, last_name, last_bytes, .. } = backups;
    let last = match last_ms {
        0 => output.cell("none yet", Tone::Warning),
        ms => {
            let text = format!("{}, {last_bytes} bytes: {last_name}", time_text(*ms));
            output.cell(text, Tone::Good)
        }
    };
    let next = match backups.next_ms {
        0 => output.cell(
            "never: the cluster was restored since. Set the schedule again to continue it",
            Tone::Bad,
        ),
        ms => output.cell(time_text(ms), Tone::Plain),
    };
    let mut facts = vec![("last good backup", last), ("next backup", next)];
    if backups.last_needs_earlier_shares {
        let text = "it opens only with the shares from before the last rekey: keep them";
        facts.insert(1, ("shares", output.cell(text, Tone::Bad)));
    }
    if !backups.not_deleted.is_empty() {
        facts.push(("old backups not deleted", output.cell(&backups.not_deleted, Tone::Bad)));
    }
    if backups.failures > 0 {
        let (times, at) = (backups.failures, time_text(backups.failed_ms));
        let text = format!("{times} since then, the last at {at}: {}", backups.problem);
        facts.push(("failures", output.cell(text, Tone::Bad)));
    }
    facts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_hours_are_a_schedule() {
        for text in ["90m", "30s", "0h", "soon", ""] {
            assert!(hours(text).is_err(), "{text}");
        }
        assert_eq!(hours("6h"), Ok(6));
        assert_eq!(hours("2d"), Ok(48));
    }
}
