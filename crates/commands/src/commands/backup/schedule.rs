//! `strongroom backup schedule`.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use serde::Serialize;
use strongroom_archive::BucketUrl;
use strongroom_client::Client;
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

/// Whoever switches one of these does not mean to shorten the history of backups. Other calls get
/// the defaults, on which scripts rely.
const NO_DEFAULT_WITH: [(&str, &str, Option<&str>); 4] = [
    ("continuous", "true", None),
    ("no_continuous", "true", None),
    ("hold_new_material", "true", None),
    ("no_hold_new_material", "true", None),
];

#[derive(Args)]
#[command(after_help = "\
The unsealed leader creates the backups. It reads each one back before it deletes older ones.

The cluster keeps the keys of the object store, encrypted like its other data, and shows the secret
key to nobody. Give it keys that can read, write, list and delete below this prefix, and nothing
else.

Nodes write to a directory only if their configuration allows it (backup.directory), and to a store
without TLS only with backup.allow_http.

Without --continuous and --hold-new-material, the loss of all nodes loses the keys and versions since
the last backup. If you leave out one of these two or --keep-log, it stays as it is. If you turn one
of the two on or off, --every and --keep stay as they are, too, unless you give them.

Examples:
  strongroom backup schedule set s3://backups/strongroom --continuous --hold-new-material
  strongroom backup schedule set s3://backups/strongroom --endpoint https://minio.example:9000
  strongroom backup schedule set /mnt/backup --every 6h --keep 40")]
pub(crate) struct SetArgs {
    /// s3://BUCKET/PREFIX, or an absolute path that leads to the same directory on every node
    #[arg(value_name = "DEST")]
    to: String,
    /// Time between two backups, in whole hours: 6h, 1d
    #[arg(long, value_name = "SPAN", default_value = "1d", value_parser = hours)]
    #[arg(default_value_ifs = NO_DEFAULT_WITH)]
    every: Option<u32>,
    /// Scheduled backups to keep; older ones are deleted. 0 keeps all
    #[arg(long, value_name = "NUMBER", default_value = "30")]
    #[arg(default_value_ifs = NO_DEFAULT_WITH)]
    keep: Option<u32>,
    /// Also copy the Raft log, so that a restore loses only the last seconds
    #[arg(long)]
    continuous: bool,
    /// Stop copying the log
    #[arg(long, conflicts_with_all = ["continuous", "hold_new_material"])]
    no_continuous: bool,
    /// Use no new key material until DEST has it, and create none while DEST is down; needs --continuous
    #[arg(long)]
    hold_new_material: bool,
    /// Stop holding new key material
    #[arg(long, conflicts_with = "hold_new_material")]
    no_hold_new_material: bool,
    /// How far back any point in time can be restored: 2d; `all` is as far as the backups go
    #[arg(long, value_name = "SPAN", value_parser = log_hours)]
    keep_log: Option<u32>,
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

/// The same, or 0 for `all`.
pub(crate) fn log_hours(text: &str) -> Result<u32, String> {
    if text == "all" { Ok(0) } else { hours(text).map_err(|advice| format!("{advice}, or `all`")) }
}

/// Sets a schedule. Older programs would ignore the options of the log, so they are not sent to one.
pub(crate) async fn set(client: &Client, schedule: BackupSchedule) -> anyhow::Result<()> {
    const KNOWS_OPTIONS: u32 = 15;
    let has_options = schedule.continuous == Some(true)
        || schedule.hold_new_material == Some(true)
        || schedule.keep_log_hours > Some(0);
    let request = SetBackupScheduleRequest { schedule: Some(schedule), back_up_now: false };
    let is_set = on_one(client, |node| {
        let request = request.clone();
        async move {
            if has_options && node.seal_status().await?.cluster_version_max < KNOWS_OPTIONS {
                return Ok(false);
            }
            node.set_backup_schedule(request).await.map(|_| true)
        }
    });
    ensure!(
        is_set.await?,
        "a node runs a program without continuous backup: upgrade all nodes first"
    );
    Ok(())
}

async fn get(client: &Client) -> Result<GetBackupScheduleResponse, strongroom_client::Error> {
    on_one(client, |node| async move {
        node.get_backup_schedule(GetBackupScheduleRequest::default()).await
    })
    .await
}

/// Waits until the copied log has a backup to begin with. False if the caller may not see that.
pub(crate) async fn until_restorable(client: &Client) -> anyhow::Result<bool> {
    loop {
        let answer = match get(client).await {
            Err(error) if error.reason() == "ACCESS_DENIED" => return Ok(false),
            answer => answer.context("the schedule is set, but its state is not known")?,
        };
        let is_continuous = answer.schedule.is_some_and(|schedule| schedule.continuous());
        ensure!(is_continuous, "somebody has changed the schedule meanwhile");
        let backups = answer.backups.unwrap_or_default();
        let problem = if backups.failures > 0 { backups.problem } else { backups.log_problem };
        ensure!(
            problem.is_empty(),
            "the schedule is set, but does not work yet: {problem}. The cluster keeps trying: see \
             `strongroom backup schedule show`"
        );
        if backups.restorable_index > 0 {
            return Ok(true);
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

pub(super) async fn run(
    command: &ScheduleCommand,
    session: &Session,
    environment: &Environment,
) -> anyhow::Result<()> {
    let output = session.output;
    match command {
        ScheduleCommand::Set(args) => {
            let mut schedule = schedule(args, environment)?;
            if args.every.is_none() || args.keep.is_none() {
                let present = get(&session.client)
                    .await
                    .context("can't read the present schedule: give --every and --keep")?;
                if let Some(present) = present.schedule {
                    schedule.every_hours = args.every.unwrap_or(present.every_hours);
                    schedule.keep = args.keep.unwrap_or(present.keep);
                }
            }
            waiting(output, "setting the schedule", set(&session.client, schedule)).await?;
            let first_backup = until_restorable(&session.client);
            if args.continuous && waiting(output, "waiting for a full backup", first_backup).await?
            {
                return output.say("The destination has a backup, and gets the log from now on.");
            }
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
            show(output, &waiting(output, "asking for the schedule", get(&session.client)).await?)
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
    let switch = |on: bool, off: bool| (on || off).then_some(on);
    Ok(BackupSchedule {
        every_hours: args.every.unwrap_or(24),
        keep: args.keep.unwrap_or(30),
        destination,
        object_store,
        continuous: switch(args.continuous, args.no_continuous),
        hold_new_material: switch(args.hold_new_material, args.no_hold_new_material),
        keep_log_hours: args.keep_log,
    })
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
        continuous: bool,
        hold_new_material: bool,
        keep_log_hours: u32,
        restorable_index: u64,
        log_problem: &'a str,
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
            continuous: schedule.continuous(),
            hold_new_material: schedule.hold_new_material(),
            keep_log_hours: schedule.keep_log_hours(),
            restorable_index: backups.restorable_index,
            log_problem: &backups.log_problem,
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
    facts.extend(of_log(output, schedule, backups));
    output.show(&output.facts(facts))
}

/// What happens between the backups.
fn of_log(
    output: Output,
    schedule: &BackupSchedule,
    backups: &ScheduledBackups,
) -> Vec<(&'static str, comfy_table::Cell)> {
    if !schedule.continuous() {
        let text = "no: what is newer than the last backup can be lost";
        return vec![("continuous", output.cell(text, Tone::Warning))];
    }
    let rests = backups.next_ms == 0;
    let state = match backups.restorable_index {
        _ if rests => output.cell("paused since the restore", Tone::Bad),
        _ if !backups.log_problem.is_empty() => output.cell(&backups.log_problem, Tone::Bad),
        0 => output.cell("waits for a full backup", Tone::Warning),
        index => output.cell(format!("yes, up to log index {index}"), Tone::Good),
    };
    let held = if schedule.hold_new_material() && !rests {
        "held until it is stored"
    } else {
        "used at once"
    };
    let kept = match schedule.keep_log_hours() {
        0 => "as long as the backups".to_owned(),
        hours => format!("{hours}h"),
    };
    vec![
        ("continuous", state),
        ("new material", output.cell(held, Tone::Plain)),
        ("keep log", output.cell(kept, Tone::Plain)),
    ]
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
