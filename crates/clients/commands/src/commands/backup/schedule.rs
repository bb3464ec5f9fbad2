//! `strongroom backup schedule`: configures automatic and continuous backups.

mod show;

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use strongroom_admin_workflows::{
    Calls as _,
    units::{parse_hours, parse_keep_log_hours},
};
use strongroom_client::Client;
use strongroom_client::proto::{
    BackupScheduleUpdate, ChangedSetting, GetBackupScheduleRequest, GetBackupScheduleResponse,
    ObjectStore, RemoveBackupScheduleRequest, SetBackupScheduleRequest, SetBackupScheduleResponse,
};
use strongroom_operations::Reason;
use strongroom_storage_targets::BucketUrl;

use super::{location::StoreArgs, preview::print_warning};
use crate::{
    connect::{CommandSession, on_first_available_node},
    environment::Environment,
    output::printable,
    progress::{await_change, with_spinner},
};

#[derive(Subcommand)]
pub(crate) enum ScheduleCommand {
    /// Set the schedule's destination, and change the other settings that you give
    Set(SetArgs),
    /// Change the settings that you give
    Update(UpdateArgs),
    /// Show the schedule, and the results of the latest backups
    Show,
    /// Run the next scheduled backup now
    Run,
    /// Remove the schedule; existing backups are kept
    Remove,
}

#[derive(Args)]
#[command(after_help = "\
The unsealed leader creates the backups. It reads each one back before it deletes older ones.

The cluster stores the object store's credentials, encrypted like its other data, and never shows
the secret key. Use credentials that can read, write, list and delete below this prefix, and
nothing else.

Nodes write to a directory only if their configuration allows it (backup.directory), and to a store
without TLS only with backup.allow_http.

A new schedule also copies the log continuously, and holds new key material until it is copied. The
audit log is archived in the same location, unless it has an archive. Settings that you omit stay
as they are, but a new DEST inherits no endpoint, region or CA.

Examples:
  strongroom backup schedule set s3://backups/strongroom --endpoint https://minio.example:9000
  strongroom backup schedule set /mnt/backup --every 6h --keep 40")]
pub(crate) struct SetArgs {
    /// s3://BUCKET/PREFIX, or the absolute path of a directory that all nodes share
    #[arg(value_name = "DEST")]
    to: String,
    #[command(flatten)]
    settings: ScheduleSettings,
}

#[derive(Args)]
#[command(after_help = "\
The object store's credentials are read from the environment only if you give DEST. To replace
them, give the current destination again.

Examples:
  strongroom backup schedule update --keep-log 2d
  strongroom backup schedule update --no-hold-new-material
  strongroom backup schedule update s3://backups/strongroom")]
pub(crate) struct UpdateArgs {
    /// s3://BUCKET/PREFIX, or the absolute path of a directory that all nodes share
    #[arg(value_name = "DEST")]
    to: Option<String>,
    #[command(flatten)]
    settings: ScheduleSettings,
}

#[derive(Args)]
struct ScheduleSettings {
    /// Interval between backups, in whole hours, such as 6h or 1d [default for a new schedule: 1d]
    #[arg(long, value_name = "SPAN", value_parser = parse_hours)]
    every: Option<u32>,
    /// Number of scheduled backups to keep; 0 keeps all [default for a new schedule: 30]
    #[arg(long, value_name = "NUMBER")]
    keep: Option<u32>,
    /// Copy the Raft log again after --no-continuous, and hold new key material
    #[arg(long)]
    continuous: bool,
    /// Make only full backups, and hold nothing; keys since the last one are lost with the nodes
    #[arg(long, conflicts_with_all = ["continuous", "hold_new_material"])]
    no_continuous: bool,
    /// Hold new key material again after --no-hold-new-material
    #[arg(long)]
    hold_new_material: bool,
    /// Use new key material without waiting for its backup, even while DEST is down
    #[arg(long, conflicts_with = "hold_new_material")]
    no_hold_new_material: bool,
    /// How far back point-in-time restore reaches, such as 2d; `all` means back to the oldest
    /// backup
    #[arg(long, value_name = "SPAN", value_parser = parse_keep_log_hours)]
    keep_log: Option<u32>,
    #[command(flatten)]
    store: StoreArgs,
}

impl ScheduleSettings {
    /// Returns `true` for `--continuous`, `false` for `--no-continuous`, and `None` if the setting
    /// is to stay as it is.
    fn continuous(&self) -> Option<bool> {
        (self.continuous || self.no_continuous).then_some(self.continuous)
    }

    /// Returns whether new key material must wait until it is backed up, or `None` if neither flag
    /// was given.
    fn hold_new_material(&self) -> Option<bool> {
        (self.hold_new_material || self.no_hold_new_material).then_some(self.hold_new_material)
    }
}

/// Warns that the leader can't use the backup or archive location that was just set. Does nothing
/// if `problem` is empty.
pub(crate) fn warn_of_unusable_location(problem: &str) {
    if !problem.is_empty() {
        print_warning(&format!("the destination is set, but does not work: {problem}"));
    }
}

pub(super) async fn fetch_backup_schedule(
    client: &Client,
    request: GetBackupScheduleRequest,
) -> Result<GetBackupScheduleResponse, strongroom_client::Error> {
    on_first_available_node(client, async |node| node.get_backup_schedule(request.clone()).await)
        .await
}

/// Waits until continuous backup has a full backup to start from, so that keys can be created.
/// Returns `false` if the schedule is not continuous, that backup can't be seen in the location, or
/// the caller may not read the schedule.
pub(crate) async fn wait_until_restorable(client: &Client) -> anyhow::Result<bool> {
    if !crate::workflows::may_look_up(client, &GetBackupScheduleRequest::default()).await {
        return Ok(false);
    }
    loop {
        let response = match fetch_backup_schedule(client, <_>::default()).await {
            Err(error) if error.reason() == Reason::AccessDenied.text() => return Ok(false),
            response => response.context("the schedule is set, but its state is not known")?,
        };
        if !response.schedule.context("somebody has removed the schedule meanwhile")?.continuous() {
            return Ok(false);
        }
        let backups = response.backups.unwrap_or_default();
        let problem = if backups.failures > 0 { backups.problem } else { backups.log_problem };
        ensure!(
            problem.is_empty(),
            "the schedule is set, but does not work yet: {problem}. The cluster keeps trying: see \
             `strongroom backup schedule show`"
        );
        if backups.restorable_index > 0 {
            let listed = fetch_backup_schedule(
                client,
                GetBackupScheduleRequest { list_backups: true, ..<_>::default() },
            )
            .await?;
            return Ok(!listed.stored.is_empty());
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

/// Runs a subcommand of `strongroom backup schedule`.
pub(super) async fn run(
    command: &ScheduleCommand,
    session: &CommandSession,
    environment: &Environment,
) -> anyhow::Result<()> {
    let output = session.output;
    match command {
        ScheduleCommand::Set(SetArgs { to, settings }) => {
            change_schedule(Some(to), settings, session, environment).await
        }
        ScheduleCommand::Update(UpdateArgs { to, settings }) => {
            change_schedule(to.as_deref(), settings, session, environment).await
        }
        ScheduleCommand::Run => {
            let request = SetBackupScheduleRequest { back_up_now: true, ..<_>::default() };
            with_spinner(output, "asking for a backup", session.call(request)).await?;
            output.print_text("A backup begins now. See: strongroom backup schedule show")
        }
        ScheduleCommand::Show => {
            let call = fetch_backup_schedule(&session.client, <_>::default());
            show::print_backup_schedule(
                output,
                &with_spinner(output, "asking for the schedule", call).await?,
            )
        }
        ScheduleCommand::Remove => {
            let removed = session.call(RemoveBackupScheduleRequest {});
            await_change(output, "removing the schedule", removed).await?;
            output.print_text("The cluster creates no more backups automatically.")
        }
    }
}

/// Runs `backup schedule set` or `update`, which change only the settings that the user gave.
async fn change_schedule(
    destination: Option<&str>,
    settings: &ScheduleSettings,
    session: &CommandSession,
    environment: &Environment,
) -> anyhow::Result<()> {
    let object_store = match destination {
        Some(destination) => {
            object_store_for_destination(destination, &settings.store, environment)?
        }
        None => settings
            .store
            .object_store_for("", environment)
            .context("give the bucket as DEST, too")?,
    };
    let update = BackupScheduleUpdate {
        every_hours: settings.every,
        keep: settings.keep,
        destination: destination.map(str::to_owned),
        object_store,
        continuous: settings.continuous(),
        hold_new_material: settings.hold_new_material(),
        keep_log_hours: settings.keep_log,
    };
    ensure!(
        update != <_>::default(),
        "give a setting to change: see `strongroom backup schedule update --help`"
    );
    let request = SetBackupScheduleRequest { update: Some(update), ..<_>::default() };
    let set = session.call(request);
    let response = with_spinner(session.output, "setting the schedule", set).await?;
    warn_of_unusable_location(&response.problem);
    for ChangedSetting { name, before, after } in &response.changed {
        session.output.print_text(printable(&format!("{name}: {before} → {after}")))?;
    }
    // Whoever ends the hold may do so because the location is down.
    let waits = settings.continuous || (destination.is_some() && !settings.no_hold_new_material);
    report_schedule_state(session, &response, waits).await
}

/// Runs `backup acknowledge-fork`, which clears the alert about a fork of the backups. The other
/// branch is not deleted.
pub(super) async fn acknowledge_fork(session: &CommandSession) -> anyhow::Result<()> {
    let request = SetBackupScheduleRequest { acknowledge_fork: true, ..<_>::default() };
    with_spinner(session.output, "asking the cluster", session.call(request)).await?;
    session.output.print_text(
        "The alert has ended. The other branch stays until `strongroom backup remove-branch`.",
    )
}

/// Runs `backup acknowledge-loss`, which clears the warning that restore points have disappeared.
pub(super) async fn acknowledge_loss(session: &CommandSession) -> anyhow::Result<()> {
    let request = SetBackupScheduleRequest { acknowledge_loss: true, ..<_>::default() };
    with_spinner(session.output, "asking the cluster", session.call(request)).await?;
    session.output.print_text("The warning has ended.")
}

/// Prints the state of a schedule that was just set. If `waits_for_backup` is set, first waits for
/// a full backup.
async fn report_schedule_state(
    session: &CommandSession,
    response: &SetBackupScheduleResponse,
    waits_for_backup: bool,
) -> anyhow::Result<()> {
    let output = session.output;
    let has_backup = waits_for_backup
        && with_spinner(
            output,
            "waiting for a full backup",
            wait_until_restorable(&session.client),
        )
        .await?;
    output.print_text(match (response.problem.is_empty(), has_backup) {
        (false, _) => "The cluster keeps trying. See: strongroom backup schedule show",
        (true, true) => "The destination has a backup, and gets the log from now on.",
        (true, false) => "A backup that is due begins now. See: strongroom backup schedule show",
    })
}

/// Returns the endpoint and credentials that the cluster needs for an `s3://` backup location, or
/// `None` for a directory.
fn object_store_for_destination(
    destination: &str,
    args: &StoreArgs,
    environment: &Environment,
) -> anyhow::Result<Option<ObjectStore>> {
    if BucketUrl::has_s3_scheme(destination)
        && BucketUrl::parse(destination)?.split_backup_name().is_some()
    {
        bail!("give a prefix, not the name of one backup: the cluster chooses the names");
    }
    args.object_store_for(destination, environment)
}
