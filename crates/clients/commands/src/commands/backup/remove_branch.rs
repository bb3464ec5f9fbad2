//! `strongroom backup remove-branch`: deletes the files of one branch from a backup location.

use std::{collections::BTreeSet, ffi::OsString};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;
use strongroom_base::text::plural;
use strongroom_client::proto::{LostVersion, RestorePreview};
use strongroom_operations::Operation;
use strongroom_restore_plan::{
    BackupCatalog, BackupFeeder, BackupTimeline, CONCURRENT_FILES, Replayer, TimelineComparison,
    VerifiedTimelines,
};
use strongroom_storage_targets::StorageLocation;

use super::{
    local::{LocalReplayer, LocalRestore},
    location::{BackupLocationArg, StoreArgs},
    point_args::parse_branch_id,
    preview::{confirm_loss, print_warning},
};
use crate::{
    commands::EXIT_SUCCESS,
    environment::Environment,
    output::{Output, printable},
    progress::with_spinner,
};

#[derive(Args)]
#[command(after_help = "\
Before it deletes anything, the command shows the key versions and changes that only this
branch has. Restore what you need first, with `strongroom key restore --missing`. Don't remove
the branch that `strongroom backup schedule show` names: the live cluster writes to it.

The files from before the fork are kept, because another branch continues from them. No
schedule deletes them: run this command again when you no longer need them.

Example:
  strongroom backup remove-branch s3://backups/strongroom --branch 5af677c1")]
pub(crate) struct RemoveArgs {
    /// Backup location: a directory, or s3://BUCKET/PREFIX
    #[arg(value_name = "LOCATION")]
    location: OsString,
    /// Branch to delete, as `strongroom backup list` shows it
    #[arg(long, value_name = "ID", value_parser = parse_branch_id)]
    branch: String,
    /// Delete without asking, even if key versions or revocations are lost
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    store: StoreArgs,
}

/// Runs `strongroom backup remove-branch`: shows which key versions and changes only this branch has,
/// and deletes its files after confirmation.
pub(crate) async fn run(
    args: &RemoveArgs,
    environment: &Environment,
    output: Output,
    restore: Box<dyn LocalRestore>,
) -> anyhow::Result<u8> {
    let BackupLocationArg::Archive { archive: location, name: None, .. } =
        BackupLocationArg::resolve(&args.location, &args.store, environment)?
    else {
        bail!("give a directory that exists, or s3://BUCKET/PREFIX");
    };
    let id = &args.branch;
    let catalog =
        with_spinner(output, "reading the backups", BackupCatalog::read(&location)).await?;
    if let Some(problem) = &catalog.failed_listing {
        bail!("nothing was deleted, because {problem}");
    }
    let mut feeder = BackupFeeder {
        location: &location,
        catalog: &catalog,
        replayer: LocalReplayer { restore, shares: &[] },
        allow_unsigned: true,
        observer: &output,
    };
    let timelines =
        VerifiedTimelines::discover(&mut feeder, &catalog.select_cluster(None, Some(id))?).await;
    let branch = timelines.find_by_id(id)?;
    let to_delete = paths_to_delete(&location, &timelines, branch);
    ensure!(!to_delete.is_empty(), "branch {id} has no visible file of its own");

    let mut uncertainties = [&catalog.notes[..], &timelines.notes].concat();
    uncertainties.extend(catalog.damaged().map(|(_, problem)| problem));
    let losses = only_in(&mut feeder, &timelines, branch, &to_delete, &mut uncertainties).await?;
    let lost = TimelineComparison { branch: id.clone(), losses, ..<_>::default() };
    if lost.losses.lost_versions.is_empty() && uncertainties.is_empty() {
        eprintln!("Other branches have every key version of branch {id}.");
    }
    let titles = [
        format!("Only branch {id} has these key versions. All data under them would be lost:"),
        format!("Only branch {id} has the record of these revocations and other changes:"),
    ];
    lost.lines(titles).iter().for_each(|line| eprintln!("{}", printable(line)));
    BTreeSet::from_iter(uncertainties)
        .iter()
        .for_each(|it| print_warning(&format!("more may be lost than is listed: {it}")));
    if !branch.is_end() {
        print_warning(
            "another branch continues this one. Without its files, points before the fork can't be restored",
        );
    }
    let warning = format!("this deletes {} of branch {id}", plural(to_delete.len(), "file"));
    confirm_loss(&warning, "Delete?", args.yes, "--yes").context("nothing was deleted")?;

    let deletions = stream::iter(&to_delete).map(async |path| {
        location.delete(path).await.with_context(|| format!("can't delete {path}"))
    });
    with_spinner(output, "deleting", deletions.buffered(CONCURRENT_FILES).try_collect::<()>())
        .await?;
    if output.is_json() {
        output
            .json(&lost.add_to_json(json!({ "branch": id, "deleted_files": to_delete.len() })))?;
    }
    output.print_text(format!("Deleted {} of branch {id}.", plural(to_delete.len(), "file")))?;
    if branch.is_leaf()
        && branch.truncated_to(branch.shared_through).last_index() > 0
        && siblings(&timelines, branch).next().is_none()
    {
        output.print_text(
            "Its files from before the fork stay. To delete those too, run this again.",
        )?;
    }
    Ok(EXIT_SUCCESS)
}

/// Returns the other branches whose files are stored under the same branch id as those of
/// `branch`.
fn siblings<'a>(
    timelines: &'a VerifiedTimelines,
    branch: &'a BackupTimeline,
) -> impl Iterator<Item = &'a BackupTimeline> {
    timelines.branches.iter().filter(|other| other.folder == branch.folder && other.id != branch.id)
}

/// Returns the visible files to delete with `branch`: those that no other branch needs.
fn paths_to_delete(
    location: &StorageLocation,
    timelines: &VerifiedTimelines,
    branch: &BackupTimeline,
) -> Vec<String> {
    let other_leaves = timelines.leaves().filter(|other| other.id != branch.id);
    let mut staying: BTreeSet<_> =
        other_leaves.flat_map(|other| paths_newest_first(location, other)).collect();
    if branch.is_leaf() {
        // If two clusters wrote under one branch id, the headers put the fork too late.
        let mut keepers: Vec<_> = siblings(timelines, branch).collect();
        if keepers.is_empty() {
            keepers.push(branch);
        }
        staying.extend(
            keepers.iter().flat_map(|it| {
                paths_newest_first(location, &it.truncated_to(branch.shared_through))
            }),
        );
    }
    let mut own = paths_newest_first(location, branch);
    own.retain(|path| !staying.contains(path) && !branch.behind_delete_markers.contains(path));
    own
}

/// Returns the paths of a branch's files, newest first, so that an interrupted removal leaves no
/// gap.
fn paths_newest_first(location: &StorageLocation, branch: &BackupTimeline) -> Vec<String> {
    let segments = branch.segment_folder(location);
    let backups =
        branch.backups.iter().map(|backup| (backup.header.index, backup.entry.name.clone()));
    let log = branch.log_segments.files.iter().map(|file| (file.last, segments.path(*file)));
    let files: BTreeSet<_> = backups.chain(log).collect();
    files.into_iter().rev().map(|(_, path)| path).collect()
}

/// Returns what would be lost: the changes of `branch`, and the key versions in its last state or in
/// one of the backups to be deleted, as far as no other leaf branch has them.
async fn only_in(
    feeder: &mut BackupFeeder<'_, impl Replayer>,
    timelines: &VerifiedTimelines,
    branch: &BackupTimeline,
    to_delete: &[String],
    uncertainties: &mut Vec<String>,
) -> anyhow::Result<RestorePreview> {
    let is_among = |version: &LostVersion, all: &BTreeSet<(String, u32)>| {
        all.contains(&(version.key_id.clone(), version.version))
    };
    let ids = |losses: &RestorePreview| {
        BTreeSet::from_iter(losses.lost_versions.iter().map(|it| (it.key_id.clone(), it.version)))
    };
    // An earlier backup can only add versions that the branch has deleted since.
    let mut deleted = Vec::new();
    let replayed = feeder.restore(branch, None, &[]).await;
    let can_replay = replayed.inspect_err(|it| uncertainties.push(format!("{it:#}"))).is_ok();
    for backup in
        branch.backups.iter().filter(|it| can_replay && to_delete.contains(&it.entry.name))
    {
        let earlier = BackupTimeline {
            backups: vec![backup.clone()],
            log_segments: <_>::default(),
            ..branch.clone()
        };
        let versions = ids(&missing_from_replay(feeder, &earlier, uncertainties).await?);
        if !versions.is_empty() {
            deleted.push((earlier, versions));
        }
    }

    let mut only = None::<RestorePreview>;
    for other in timelines.leaves().filter(|other| other.id != branch.id) {
        if feeder.restore(other, None, &[]).await.is_err() {
            continue;
        }
        let mut lacks = RestorePreview::default();
        if can_replay {
            lacks = missing_from_replay(feeder, branch, uncertainties).await?;
        }
        for (earlier, versions) in &deleted {
            let (further, known) =
                (missing_from_replay(feeder, earlier, uncertainties).await?, ids(&lacks));
            let further = further.lost_versions.into_iter();
            lacks
                .lost_versions
                .extend(further.filter(|it| is_among(it, versions) && !is_among(it, &known)));
        }
        if let Some(so_far) = only {
            let versions = ids(&so_far);
            let events = BTreeSet::from_iter(so_far.lost_revocations.iter().map(|it| it.sequence));
            lacks.lost_versions.retain(|it| is_among(it, &versions));
            lacks.lost_revocations.retain(|it| events.contains(&it.sequence));
        }
        only = Some(RestorePreview {
            lost_version_count: lacks.lost_versions.len() as u64,
            lost_revocation_count: lacks.lost_revocations.len() as u64,
            lost_versions: lacks.lost_versions,
            lost_revocations: lacks.lost_revocations,
            ..<_>::default()
        });
    }
    only.context("nothing was deleted, because no other branch of this cluster can be restored")
}

/// Returns the key versions and changes of `branch` that the last replay lacks.
async fn missing_from_replay(
    feeder: &mut BackupFeeder<'_, impl Replayer>,
    branch: &BackupTimeline,
    uncertainties: &mut Vec<String>,
) -> anyhow::Result<RestorePreview> {
    let TimelineComparison { losses, problems, .. } = feeder.compare(branch).await?;
    uncertainties.extend(problems);
    let deletions = losses.lost_revocations.iter().filter(|change| {
        matches!(
            Operation::from_name(&change.operation),
            Some(Operation::DeleteKey | Operation::DeleteImportedKeyMaterial)
        )
    });
    uncertainties.extend(deletions.map(|it| {
        format!(
            "the log before event {} has deleted material of {}",
            it.sequence,
            it.subjects.join(", ")
        )
    }));
    for (what, count, listed) in [
        ("versions", losses.lost_version_count, losses.lost_versions.len()),
        ("changes", losses.lost_revocation_count, losses.lost_revocations.len()),
    ] {
        if count > listed as u64 {
            uncertainties
                .push(format!("another branch lacks {count} {what}, which are too many to list"));
        }
    }
    if losses.pruned_events > 0 {
        uncertainties.push("events that may be revocations were pruned".to_owned());
    }
    Ok(losses)
}
