//! `strongroom key restore`: restores keys and KMIP objects from a backup into a running cluster (ADRs
//! 0087 and 0108).

mod ceremony;

use std::{
    collections::BTreeSet,
    ffi::OsString,
    io::{self, IsTerminal as _},
};

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_base::KeyId;
use strongroom_client::proto::{ReplayAction, ReplayStep};
use strongroom_restore_plan::{
    BackupFeeder, KeySearch, Replayer as _, TimelineComparison, VerifiedTimelines,
};

use self::ceremony::KeyCeremony;
use super::{
    EXIT_INCOMPLETE,
    create::open_backup_stream,
    local::{self, KeyInBackup, LocalReplayer},
    location::{BackupLocationArg, StoreArgs},
    point_args::RestorePointArgs,
    preview::print_warning,
};
use crate::{
    commands::{
        EXIT_SUCCESS, ServerCommand, StepRunner, cancel_ceremony,
        changes::{
            print_change_history_warnings,
            steps::{self, Step},
        },
        unsealer,
    },
    connect::CommandSession,
    environment::Environment,
    output::printable,
    progress::with_spinner,
    shares::{ShareInputArgs, confirm_on_terminal},
};

/// The hint that is printed after `strongroom key restore`, which says to enable the restored key.
const NEXT_STEP_HINT: &str = "What was missing arrives disabled. Decide who may use it, and then run `strongroom key enable` \
    or `strongroom kmip enable`.";

#[derive(Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "\
This needs an operator certificate, and enough shares to open the backup. The backup's root key
is rebuilt in this process, so run it on a machine that you trust as much as a node. The keys are
sent to the cluster encrypted, and are restored once enough of that cluster's share holders have
approved. If the command is interrupted, run it again. The exit code is 3 if a key was not
restored or a selected step was not run.

A deleted key is restored from the last restore point that has it, and is left disabled. An
existing key gets its missing versions, which can only decrypt.

Examples:
  strongroom --profile operator key restore KEY-ID --from s3://backups/strongroom \\
      --share-file share-1.txt --share-file share-2.txt
  strongroom --profile operator key restore --missing --from s3://backups/strongroom \\
      --branch 5af677c1 --share-file share-1.txt --share-file share-2.txt"
)]
pub(crate) struct RestoreArgs {
    #[command(subcommand)]
    step: Option<KeyRestoreSubcommand>,
    /// Ids or ARNs of keys, or ids of KMIP objects
    #[arg(value_name = "KEY_ID", required_unless_present = "missing", value_parser = parse_key_id)]
    wanted: Vec<KeyId>,
    /// Restore all keys that the cluster lacks, unless it or the backup's branch deleted them.
    /// Then offer that branch's other changes as a plan. Also needs an administrator's token
    #[arg(long, conflicts_with = "until")]
    missing: bool,
    /// Run the plan's steps with these ids
    #[arg(long, value_name = "ID", value_delimiter = ',', requires = "missing")]
    allow: Vec<String>,
    /// Backup location (a directory or s3://BUCKET/PREFIX), or one backup
    #[arg(long, value_name = "LOCATION", required = true)]
    from: Option<OsString>,
    /// User who will own a restored KMIP object [default: the one who had it]
    #[arg(long, value_name = "USER")]
    owner: Option<String>,
    /// If the given shares are also the cluster's current shares, approve the restore with them
    /// without asking
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    point: RestorePointArgs,
    #[command(flatten)]
    shares: ShareInputArgs,
    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Subcommand)]
enum KeyRestoreSubcommand {
    /// Approve the restore with one of the live cluster's shares, on the same node
    Share(unsealer::ShareArgs),
    /// Cancel key restores that are waiting for shares; needs an operator certificate
    Cancel,
}

/// Parses the id or ARN of the key to restore from a backup. An alias is refused.
fn parse_key_id(text: &str) -> Result<KeyId, &'static str> {
    let text = text.trim();
    text.rsplit_once(":key/").map_or(text, |(_, id)| id).parse().map_err(|_| {
        "give an id, not an alias. `strongroom audit list --operation DeleteKey` shows those of deleted keys. \
         A key that is not deleted yet only needs `strongroom key cancel-deletion`"
    })
}

impl RestoreArgs {
    fn names_one_key(&self) -> bool {
        self.wanted.len() == 1 && !self.missing
    }
}

/// Runs `strongroom key restore`: finds keys in the backups, decrypts them with their shares, and offers
/// them to the running cluster.
pub(crate) async fn run(
    args: RestoreArgs,
    session: CommandSession,
    environment: &Environment,
    runner: &dyn StepRunner,
    serve: impl FnOnce(ServerCommand) -> anyhow::Result<u8>,
) -> anyhow::Result<u8> {
    match &args.step {
        Some(KeyRestoreSubcommand::Share(share)) => {
            return unsealer::submit_handover_shares(&session, share, NEXT_STEP_HINT).await;
        }
        Some(KeyRestoreSubcommand::Cancel) => {
            return cancel_ceremony::cancel_ceremony_on_all_nodes("key restore", &session).await;
        }
        None => {}
    }
    let from = args.from.as_ref().expect("it is required without a step");
    ensure!(
        session.settings.identity.is_some(),
        "a restore needs an operator certificate: give --profile operator, or --cert and --key"
    );
    ensure!(
        !args.shares.share_file.is_empty(),
        "give a threshold of the backup's shares, each with --share-file"
    );
    let shares = args.shares.read()?;
    let shares: Vec<_> = shares.iter().map(|share| share.as_str()).collect();
    let (output, restore) = (session.output, local::open(serve)?);
    // Find out before a long replay whether the cluster can accept keys at all.
    ceremony::find_receiving_node(&session).await?;

    let (location, catalog) =
        BackupLocationArg::resolve(from, &args.store, environment)?.read_catalog().await?;
    let mut feeder = BackupFeeder {
        location: &location,
        catalog: &catalog,
        replayer: LocalReplayer { restore, shares: &[] },
        allow_unsigned: args.point.allow_unsigned,
        observer: &output,
    };
    let (timelines, branch) =
        VerifiedTimelines::choose(&mut feeder, args.point.branch.as_deref()).await?;
    let notes = catalog.notes.iter().chain(&catalog.failed_listing).chain(&timelines.notes);
    notes.for_each(|note| print_warning(note));
    let mut search = KeySearch { feeder, timelines, branch, until: args.point.until };

    let named = BTreeSet::from_iter(args.wanted.iter().copied());
    let (mut comparison, mut missing) = (TimelineComparison::default(), BTreeSet::new());
    if args.missing {
        search.feeder.replayer.shares = &shares;
        comparison = compare_with_cluster(&mut search, &session).await?;
        search.feeder.replayer.shares = &[];
        missing = show_missing_keys(&comparison, &named)?;
    }
    let decrypt = |replayer: &LocalReplayer<'_>, id| replayer.restore.decrypt_key(id, &shares);
    let keys = search.extract_keys(&named, &missing, decrypt).await?;
    keys.iter()
        .filter(|(id, _)| named.contains(id))
        .for_each(|(id, key)| show_unrestored_settings(*id, key));
    let restored = if keys.is_empty() {
        KeyCeremony::without_keys()
    } else {
        ceremony::restore_keys(&session, &args, &keys, &shares).await?
    };
    let plan = offer_changes(&comparison, &args, &session, runner).await?;

    let losses = &comparison.losses;
    let is_complete = restored.left_out.is_empty()
        && !plan.iter().any(Step::is_unfinished)
        && (!args.missing
            || (catalog.failed_listing.is_none()
                && comparison.problems.is_empty()
                && comparison.changes.is_some()
                && losses.lost_version_count == losses.lost_versions.len() as u64));
    if output.is_json() {
        let mut shown = serde_json::to_value(&restored)?;
        if let Some((id, key)) = keys.first_key_value().filter(|_| args.names_one_key()) {
            let of = |kind| {
                Vec::from_iter(
                    key.unrestored_settings.iter().filter(|it| it.0 == kind).map(|it| &it.1),
                )
            };
            shown["key_id"] = id.to_string().into();
            shown["policy"] = json!(of("policy").first());
            shown["aliases"] = json!(of("alias"));
            shown["tags"] = json!(of("tag"));
        }
        shown["steps"] = json!(plan);
        shown["complete"] = is_complete.into();
        output.json(&shown)?;
    }
    Ok(if is_complete { EXIT_SUCCESS } else { EXIT_INCOMPLETE })
}

/// Compares the running cluster with the end of the branch. A fresh backup, which is not stored,
/// stands for the cluster.
async fn compare_with_cluster(
    search: &mut KeySearch<'_, LocalReplayer<'_>>,
    session: &CommandSession,
) -> anyhow::Result<TimelineComparison> {
    let mut stream = open_backup_stream(session, false).await?;
    let replayer = &mut search.feeder.replayer;
    let file = "the cluster's state".to_owned();
    let step = ReplayStep { action: ReplayAction::File.into(), file, ..<_>::default() };
    let read = async {
        replayer.begin().await?;
        while let Some(bytes) = stream.next().await? {
            replayer.replay_step(step.clone(), &bytes).await?;
        }
        replayer.replay_step(ReplayStep { file_ends: true, ..step }, &[]).await
    };
    with_spinner(session.output, "reading the cluster's state", read).await?;
    let compared = search.feeder.compare(&search.branch).await;
    compared.context("--missing can't compare: name the keys instead")
}

/// Prints what the cluster lacks, and returns the keys among that which it has not deleted itself.
fn show_missing_keys(
    comparison: &TimelineComparison,
    named: &BTreeSet<KeyId>,
) -> anyhow::Result<BTreeSet<KeyId>> {
    let lines = comparison.lines_lacking_in("The cluster");
    lines.iter().for_each(|line| eprintln!("{}", printable(line)));
    eprintln!();
    let (mut missing, mut deleted) = (BTreeSet::new(), BTreeSet::new());
    for lost in &comparison.losses.lost_versions {
        if lost.deleted { &mut deleted } else { &mut missing }.insert(lost.key_id.parse()?);
    }
    for id in deleted.difference(named) {
        print_warning(&format!(
            "{id} comes only if you name it, because the cluster has deleted material of it, or has \
             pruned the events that would tell"
        ));
    }
    Ok(missing)
}

/// Shows the other side's changes as a plan, and runs the steps that a person selects.
async fn offer_changes(
    comparison: &TimelineComparison,
    args: &RestoreArgs,
    session: &CommandSession,
    runner: &dyn StepRunner,
) -> anyhow::Result<Vec<Step>> {
    let Some(changes) = &comparison.changes else { return Ok(Vec::new()) };
    let mut plan =
        Vec::from_iter(changes.steps_after_key_restore().into_iter().map(Step::from_other_branch));
    print_change_history_warnings(&changes.history);
    let heading = "\nThese steps repeat the other side's changes. Check who made each:";
    steps::print_steps(session.output, heading, &plan)?;
    let can_ask = !args.yes && args.allow.is_empty() && io::stdin().is_terminal();
    let asks = can_ask
        && !plan.is_empty()
        && confirm_on_terminal(&[], "\nGo through the steps one by one?")?;
    steps::collect_consent(&mut plan, asks, &args.allow)?;
    steps::execute(&mut plan, session, runner).await?;
    if !asks && args.allow.is_empty() && !plan.is_empty() {
        eprintln!("\nNo step has run. To run some, repeat this command with --allow ID,ID.");
    }
    Ok(plan)
}

/// Prints the policy, aliases and tags that a key has in the backup, which `strongroom key restore`
/// does not bring back.
fn show_unrestored_settings(id: KeyId, key: &KeyInBackup) {
    if !key.unrestored_settings.is_empty() {
        eprintln!("The backup also has this of {id}. It is not restored; set again what you want:");
    }
    for (kind, text) in &key.unrestored_settings {
        eprintln!("  {kind}: {}", printable(text));
    }
    if key.unrestored_settings.iter().any(|(kind, _)| *kind == "policy") {
        eprintln!(
            "Until `strongroom key policy put`, the policies of users alone decide about a key that was missing."
        );
    }
}
