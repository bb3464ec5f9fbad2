//! `strongroom backup`: creates, lists, verifies, schedules and restores backups.

mod create;
pub(crate) mod drill;
pub(crate) mod key_restore;

mod list;
pub mod local;
pub(super) mod location;
mod point_args;
mod preview;
mod purge;
pub(crate) mod remove_branch;
pub(crate) mod replace_secrets;

mod restore;

pub(crate) mod schedule;

mod upload;
mod verify;
mod verify_location;

use clap::Subcommand;
use serde::Serialize;
use strongroom_backup_format::{BackupFileHeader, REPLACED_SECRETS_WARNING};
use strongroom_storage_targets::VerifiedBackup;

pub(crate) use self::{list::list, verify::run_backup_verify};
use crate::{
    commands::EXIT_SUCCESS, connect::CommandSession, environment::Environment, output::Output,
};

/// The exit code if a listing of the backup location has failed, or if part of the work is left.
const EXIT_INCOMPLETE: u8 = 3;

#[derive(Subcommand)]
pub(crate) enum BackupCommand {
    /// Write a backup of the whole cluster to a file, a directory or an object store
    Create(create::CreateArgs),
    /// Verify every byte of one backup or a whole backup location; works offline
    Verify(verify::VerifyArgs),
    /// Test a restore, and check that every key version decrypts; works offline
    Drill(drill::DrillArgs),
    /// List the backups in a backup location, newest first; works offline
    List(list::ListArgs),
    /// Restore a backup, and the log that follows it, to a new cluster of empty nodes
    Restore(restore::RestoreArgs),
    /// Copy a backup with new secrets and shares after a compromise; works offline
    ReplaceSecrets(replace_secrets::ReplaceSecretsArgs),
    /// Schedule automatic backups
    #[command(subcommand)]
    Schedule(schedule::ScheduleCommand),
    /// Clear the alert that backups forked or have a second writer; deletes nothing
    AcknowledgeFork,
    /// Clear the warning that restore points have disappeared
    AcknowledgeLoss,
    /// Give up all restore points, so that a deleted key is destroyed now
    Purge(purge::PurgeArgs),
    /// Delete an abandoned branch of backups; works offline
    RemoveBranch(remove_branch::RemoveArgs),
}

/// Runs a `strongroom backup` subcommand that has a cluster session, and returns the exit code.
pub(crate) async fn run(
    command: BackupCommand,
    session: CommandSession,
    environment: &Environment,
) -> anyhow::Result<u8> {
    match command {
        BackupCommand::Create(args) => create::create_backup(&args, &session, environment).await?,
        BackupCommand::Verify(_)
        | BackupCommand::Drill(_)
        | BackupCommand::RemoveBranch(_)
        | BackupCommand::ReplaceSecrets(_) => {
            unreachable!("it needs no session")
        }
        BackupCommand::AcknowledgeFork => schedule::acknowledge_fork(&session).await?,
        BackupCommand::AcknowledgeLoss => schedule::acknowledge_loss(&session).await?,
        BackupCommand::Purge(args) => return purge::run(args, &session).await,
        BackupCommand::List(args) => return list(&args, environment, session.output).await,
        BackupCommand::Restore(args) => {
            restore::restore_cluster(&args, &session, environment).await?
        }
        BackupCommand::Schedule(command) => schedule::run(&command, &session, environment).await?,
    }
    Ok(EXIT_SUCCESS)
}

/// The JSON output that describes one backup.
#[derive(Serialize)]
struct BackupSummaryView<'a> {
    /// The path that the backup was written to, if the command chose the name.
    #[serde(skip_serializing_if = "Option::is_none")]
    written_to: Option<&'a str>,
    /// The backup's header, with its cluster, time, log index and required shares.
    #[serde(flatten)]
    header: &'a BackupFileHeader,
    /// The size of the backup file.
    file_bytes: u64,
    /// Whether the backup has a signature. One that a sealed node created has none.
    signed: bool,
    /// Whether the given shares decrypt the backup. Omitted if no shares were given.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    shares_open_it: bool,
}

/// Prints a backup's cluster, time, size and required shares, as text or JSON.
fn print_backup_summary(
    output: Output,
    summary: &VerifiedBackup,
    written_to: Option<&str>,
) -> anyhow::Result<()> {
    show_summary_with_share_check(output, summary, written_to, false)
}

/// Prints the summary of a backup, and adds that the given shares decrypt it if `shares_open_it` is
/// set.
fn show_summary_with_share_check(
    output: Output,
    summary: &VerifiedBackup,
    written_to: Option<&str>,
    shares_open_it: bool,
) -> anyhow::Result<()> {
    let VerifiedBackup { preamble, bytes, .. } = summary;
    let shown = BackupSummaryView {
        written_to,
        header: &preamble.header,
        file_bytes: *bytes,
        signed: !preamble.signature.is_empty(),
        shares_open_it,
    };
    if output.is_json() {
        return output.json(&shown);
    }
    let BackupFileHeader { cluster, created, node, program, .. } = shown.header;
    let BackupFileHeader { seal_epoch, threshold, shares, index, audit_size, .. } = shown.header;
    let signature = if shown.signed {
        "yes; a restore checks the signature"
    } else {
        "no: a sealed node created it"
    };
    if let Some(location) = written_to {
        output.print_text(format!("written to:     {location}"))?;
    }
    output.print_text(format!("cluster id:     {cluster}"))?;
    let BackupFileHeader { account, region, partition, .. } = shown.header;
    output.print_text(format!(
        "keys of:        account {account}, region {region}, partition {partition}"
    ))?;
    output.print_text(format!("created:        {created} by node {node}, version {program}"))?;
    output.print_text(format!(
        "opened by:      {threshold} of {shares} shares, seal epoch {seal_epoch}"
    ))?;
    output.print_text(format!("log index:      {index}"))?;
    output.print_text(format!("audit records:  {audit_size}"))?;
    output.print_text(format!("bytes:          {bytes}"))?;
    output.print_text(format!("signed:         {signature}"))?;
    if let Some(unerased) = &shown.header.unerased {
        output.print_text(crate::output::printable(&format!("deleted keys:   {unerased}")))?;
    }
    if shown.header.has_replaced_secrets {
        output.print_text(format!("earlier shares: {REPLACED_SECRETS_WARNING}"))?;
    }
    if shares_open_it {
        output.print_text("shares:         the given ones open it")
    } else {
        Ok(())
    }
}
