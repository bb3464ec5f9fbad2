//! `strongroom backup purge`: gives up all restore points, so that a deleted key is destroyed now.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde::Serialize;
use strongroom_admin_workflows::Calls as _;
use strongroom_client::proto::{BackupPurge, PurgeBackupsRequest, PurgeBackupsResponse};

use super::{EXIT_INCOMPLETE, preview::confirm_loss};
use crate::{
    commands::EXIT_SUCCESS, connect::CommandSession, output::printable, progress::with_spinner,
    times::time_text,
};

/// Interval between two questions about the purge.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the command waits for the members to erase, after the files are deleted.
const DESTRUCTION_TIMEOUT: Duration = Duration::from_mins(2);

#[derive(Args)]
#[command(after_help = "\
The leader makes a new backup, and deletes all older automatic backups and the log before it. No
earlier time can then be restored, and no other deleted key or KMIP object. The audit archive and
manual backups stay. Nothing is deleted if the new backup may have the material, or if the backup
location has another branch.

The command waits until the cluster has recorded the destruction. If something else prevents that,
such as a bucket's old versions, it says what, and exits with code 3.

Example:
  strongroom backup purge 1234abcd-12ab-34cd-56ef-1234567890ab")]
pub(crate) struct PurgeArgs {
    /// Id or ARN of a deleted key, or of a key with deleted material
    #[arg(value_name = "KEY_ID")]
    key_id: String,
    /// Give up the restore points without asking
    #[arg(long)]
    yes: bool,
}

/// The JSON output of `strongroom backup purge`.
#[derive(Serialize)]
struct PurgeView<'a> {
    /// The number of backups that the purge has deleted.
    deleted_backups: u32,
    /// Whether the destruction is in the audit log.
    destroyed: bool,
    /// What prevents that. Empty if nothing is known to.
    obstacle: &'a str,
}

/// Runs `strongroom backup purge`, and returns the exit code.
pub(super) async fn run(mut args: PurgeArgs, session: &CommandSession) -> anyhow::Result<u8> {
    crate::workflows::resolve_alias(session, &mut args.key_id, true).await?;
    let args = &args;
    let output = session.output;
    let mut state = preview(args, session).await?;
    let mut deleted_backups = 0;
    if !state.destroyed {
        ensure!(
            state.waiting,
            "the cluster knows no deletion of {}: see `strongroom key list --deleted`",
            args.key_id
        );
        confirm_loss(&describe_loss(&state), "Purge?", args.yes, "--yes")
            .context("nothing was deleted")?;
        let request = PurgeBackupsRequest { key_id: args.key_id.clone(), preview: false };
        let requested = session.call(request).await?.latest;
        let requested = requested.context("the node did not say which purge it has begun")?;
        let purged = with_spinner(output, "purging", wait_for_purge(args, session, &requested));
        deleted_backups = purged.await?.deleted_backups;
        output.print_text(format!(
            "The backups are purged. Older backups deleted: {deleted_backups}."
        ))?;
        state = with_spinner(output, "waiting for the destruction", wait_for_end(args, session))
            .await?;
    }

    let PurgeBackupsResponse { destroyed, obstacle, .. } = &state;
    if output.is_json() {
        output.json(&PurgeView { deleted_backups, destroyed: *destroyed, obstacle })?;
    }
    let key = &args.key_id;
    output.print_text(printable(&match (destroyed, obstacle.as_str()) {
        (true, _) => format!("It is destroyed. See: strongroom key show {key}"),
        (false, "") => format!("It is not destroyed yet. See: strongroom key show {key}"),
        (false, obstacle) => format!("It is not destroyed yet: {obstacle}."),
    }))?;
    Ok(if *destroyed { EXIT_SUCCESS } else { EXIT_INCOMPLETE })
}

async fn preview(
    args: &PurgeArgs,
    session: &CommandSession,
) -> anyhow::Result<PurgeBackupsResponse> {
    session.call(PurgeBackupsRequest { key_id: args.key_id.clone(), preview: true }).await
}

/// Says what a purge gives up.
fn describe_loss(preview: &PurgeBackupsResponse) -> String {
    let mut text = "this gives up all restore points".to_owned();
    if preview.oldest_ms > 0 {
        text += &format!(" since {}", time_text(preview.oldest_ms));
    }
    let (count, listed) = (preview.other_key_count, &preview.other_key_ids);
    if count > 0 {
        let further = if count > listed.len() as u64 { ", …" } else { "" };
        text += &format!(", and other deleted keys: {count} ({}{further})", listed.join(", "));
    }
    text
}

/// Waits until the leader has ended the purge, and fails if it has not deleted the files.
async fn wait_for_purge(
    args: &PurgeArgs,
    session: &CommandSession,
    requested: &BackupPurge,
) -> anyhow::Result<BackupPurge> {
    loop {
        // The leader purges in the background, and no call waits for the result.
        tokio::time::sleep(POLL_INTERVAL).await;
        let latest = preview(args, session).await.context(
            "the purge is requested, but its result is not known: see `strongroom backup schedule show`",
        )?;
        // A later purge takes the place of this one, and deletes at least the same files.
        match latest.latest.filter(|purge| purge.requested_ms >= requested.requested_ms) {
            None => bail!("somebody has changed the backup location meanwhile"),
            Some(purge) if !purge.finished => {}
            Some(purge) if purge.problem.is_empty() => return Ok(purge),
            Some(purge) => bail!("the backups were not purged: {}", purge.problem),
        }
    }
}

/// Waits until the destruction is recorded, or the cluster knows what prevents that.
async fn wait_for_end(
    args: &PurgeArgs,
    session: &CommandSession,
) -> anyhow::Result<PurgeBackupsResponse> {
    let deadline = Instant::now() + DESTRUCTION_TIMEOUT;
    loop {
        let state = preview(args, session).await?;
        if !state.waiting || !state.obstacle.is_empty() || Instant::now() >= deadline {
            return Ok(state);
        }
        // No call waits for a destruction, so the command polls.
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
