//! `strongroom backup drill`: rehearses a restore in a temporary directory, without starting a
//! node.

use std::{ffi::OsString, time::Instant};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use strongroom_admin_workflows::history::ChangeWording;
use strongroom_client::{
    Client,
    proto::{AuditPoint, DrillResult, GetBackupScheduleRequest},
};
use strongroom_restore_plan::{BackupFeeder, ReplayOutcome, replay_to_restore_point};

use super::{
    EXIT_INCOMPLETE,
    local::{DecryptedCounts, LocalReplayer, LocalRestore},
    location::{BackupLocationArg, StoreArgs},
    point_args::RestorePointArgs,
    preview::{TRUNCATION_WARNING, print_warning},
    schedule,
};
use crate::{
    commands::{EXIT_SUCCESS, changes, migration},
    connect::{with_session, without_session},
    environment::Environment,
    global_args::GlobalArgs,
    output::Output,
    shares::ShareInputArgs,
};

#[derive(Args)]
#[command(after_help = "\
This restores into a temporary directory (TMPDIR), which needs room for the whole state. It
starts no node, and only reads the backup location. The root key is rebuilt from the shares in
this process, so run it on a machine that you trust as much as a node.

Example:
  strongroom backup drill s3://backups/strongroom --share-file share-1.txt --share-file share-2.txt")]
pub(crate) struct DrillArgs {
    /// Backup location (a directory or s3://BUCKET/PREFIX), or one backup in it
    #[arg(value_name = "LOCATION")]
    location: OsString,
    /// Fail if the backups lag further behind the live cluster than the schedule allows; needs an
    /// auditor's or administrator's token
    #[arg(long, conflicts_with = "until")]
    compare: bool,
    #[command(flatten)]
    point: RestorePointArgs,
    #[command(flatten)]
    shares: ShareInputArgs,
    #[command(flatten)]
    store: StoreArgs,
}

/// Runs `strongroom backup drill`, and connects to the cluster only if `--compare` needs it.
pub(crate) fn run(
    args: &DrillArgs,
    global: &GlobalArgs,
    environment: &Environment,
    output: Output,
    restore: Box<dyn LocalRestore>,
) -> anyhow::Result<u8> {
    ensure!(
        !args.shares.share_file.is_empty(),
        "give a threshold of shares, each with --share-file. `strongroom backup verify` needs none"
    );
    if !args.compare {
        return without_session(run_restore_drill(args, environment, output, restore, None));
    }
    with_session(global, environment, async |session| {
        run_restore_drill(args, environment, session.output, restore, Some(&session.client)).await
    })
}

/// Restores backups into a temporary database, checks that the shares decrypt everything, and
/// prints the result.
async fn run_restore_drill(
    args: &DrillArgs,
    environment: &Environment,
    output: Output,
    restore: Box<dyn LocalRestore>,
    live: Option<&Client>,
) -> anyhow::Result<u8> {
    let shares = args.shares.read()?;
    let shares: Vec<_> = shares.iter().map(|share| share.as_str()).collect();
    let live = match live {
        Some(client) => Some(LiveCluster::query(client).await?),
        None => None,
    };
    let began = Instant::now();
    let (location, catalog) = BackupLocationArg::resolve(&args.location, &args.store, environment)?
        .read_catalog()
        .await?;
    let mut feeder = BackupFeeder {
        location: &location,
        catalog: &catalog,
        replayer: LocalReplayer { restore, shares: &shares },
        allow_unsigned: args.point.allow_unsigned,
        observer: &output,
    };
    let replayed =
        replay_to_restore_point(&mut feeder, args.point.branch.as_deref(), args.point.until)
            .await?;
    let replay_seconds = began.elapsed().as_secs_f64();
    if let Some(shortfall) = replayed.shortfall() {
        bail!(shortfall);
    }
    let decrypted = feeder.replayer.restore.decrypt_all(&shares)?;
    let held = feeder.replayer.restore.held_changes(&shares)?;
    let seconds = began.elapsed().as_secs_f64();
    let later = replayed.later.changes.as_ref().map(|changes| &changes.history);
    later.into_iter().for_each(changes::print_change_history_warnings);
    catalog.failed_listing.iter().for_each(|problem| print_warning(problem));
    let is_complete = catalog.failed_listing.is_none();
    let code = if is_complete { EXIT_SUCCESS } else { EXIT_INCOMPLETE };
    if let Some(live) = live {
        live.compare(&replayed).await?;
    }

    if output.is_json() {
        let mut shown = replayed.to_json();
        shown["opened"] = serde_json::to_value(&decrypted)?;
        shown["replay_seconds"] = replay_seconds.into();
        shown["seconds"] = seconds.into();
        shown["compared"] = args.compare.into();
        shown["later_changes"] = serde_json::to_value(later)?;
        shown["complete"] = is_complete.into();
        shown["held_back"] = migration::to_json(&held);
        return output.json(&shown).map(|()| code);
    }
    let DecryptedCounts { keys, key_versions, kmip_objects } = decrypted;
    output.print_text(replayed.summary_lines().join("\n"))?;
    let verdict = if is_complete {
        "Everything opens"
    } else {
        "Incomplete: files may be missing, and only the others open"
    };
    output.print_text(format!(
        "\n{verdict}. Keys: {keys}, key versions: {key_versions}, KMIP objects: {kmip_objects}."
    ))?;
    output.print_text(format!(
        "The drill took {seconds:.1} s, of which the replay took {replay_seconds:.1} s."
    ))?;
    if args.compare {
        output.print_text("The backup location has all that the cluster's schedule promises.")?;
    } else {
        eprintln!("{TRUNCATION_WARNING} --compare does that.");
    }
    if !held.changes.is_empty() {
        output.print_text(
            "\nThis version would hold back the following, because an upgrade changes it:",
        )?;
        migration::print_held_changes(output, &held)?;
    }
    for comparison in [&replayed.later].into_iter().chain(&replayed.other_ends) {
        let Some(lost) = &comparison.changes else { continue };
        let branch = &comparison.branch;
        output.print_text(if *branch == replayed.branch {
            "\nChanges after this point:".to_owned()
        } else {
            format!("\nChanges of branch {branch}:")
        })?;
        changes::print_changes(
            output,
            &lost.history.changes,
            &ChangeWording::of(&lost.history.changes),
        )?;
        if !lost.history.steps.is_empty() {
            eprintln!(
                "After a restore, `strongroom key restore --missing --branch {branch}` offers to repeat each of them."
            );
        }
    }
    Ok(code)
}

/// The running cluster that a drill is compared with, and how far it had backed up just before the
/// backup location was listed.
struct LiveCluster<'a> {
    /// The connection to the running cluster that the restore drill is compared with.
    client: &'a Client,
    /// When the cluster was asked how far it had backed up.
    queried_at: Instant,
    /// The log index up to which the cluster says that it has stored everything in the backup
    /// location.
    stored_index: u64,
}

impl<'a> LiveCluster<'a> {
    /// Asks the running cluster how far it has backed up. Fails if it has no backup schedule.
    async fn query(client: &'a Client) -> anyhow::Result<Self> {
        let backups = schedule::fetch_backup_schedule(client, <_>::default()).await?.backups;
        let backups = backups.context(
            "the cluster has no schedule to compare with: `strongroom backup schedule set --help`",
        )?;
        Ok(Self { client, queried_at: Instant::now(), stored_index: backups.stored_index })
    }

    /// Fails if the restore drill reached less than the running cluster has stored, or than its
    /// backup schedule promises.
    async fn compare(&self, replayed: &ReplayOutcome) -> anyhow::Result<()> {
        let point = &replayed.preview;
        let drill = DrillResult {
            history_id: replayed.history.clone(),
            audit_point: Some(AuditPoint {
                audit_size: point.audit_size,
                audit_root: point.audit_root.clone(),
            }),
            age_ms: self.queried_at.elapsed().as_millis().try_into()?,
        };
        let request = GetBackupScheduleRequest { drill: Some(drill), ..<_>::default() };
        let problem = schedule::fetch_backup_schedule(self.client, request).await?.drill_problem;
        let mut problem = problem.context("the node sent no comparison")?;
        if problem.is_empty() && point.index < self.stored_index {
            problem =
                format!("the cluster had stored everything up to log index {}", self.stored_index);
        }
        ensure!(
            problem.is_empty(),
            "the backup location restores until {}, which is behind the live cluster: {problem}. See `strongroom backup schedule show`",
            replayed.describe_point()
        );
        Ok(())
    }
}
