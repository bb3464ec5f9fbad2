//! `strongroom apply`: compares a declarative file with the cluster, then sends the requests that
//! make the cluster match. The crate `apply-plan` decides what they are.
//!
//! The command keeps no state of its own, and deletes only with `--prune`. An interrupted run can
//! be started again.

mod creation;
mod execution;
mod host;
mod report;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::Args;
use strongroom_admin_workflows::{teams::parse_team_name, unmatched};
pub use strongroom_apply_plan::File;
use strongroom_apply_plan::{AccessReport, ApplyHost as _, ApplyPlan};
use strongroom_client::Client;
use strongroom_files::text;
use strongroom_policy::Team;

use self::{
    execution::PlanExecution,
    host::CommandLineHost,
    report::{check_access, print_summary, summary_json},
};
use crate::{
    commands::{EXIT_SUCCESS, policy, setup::InstallComparison},
    connect::CommandSession,
    environment::Environment,
    output::Output,
    progress::with_spinner,
};

/// The exit code of `--check` if the cluster differs from the file, and of `--strict` if there is
/// access that the file does not explain. Failures exit with 1.
pub(super) const EXIT_DRIFT: u8 = 3;

#[derive(Args)]
#[command(after_help = "\
Objects that the file does not name are left unchanged, unless you give --prune. A list or a
table of tags in the file replaces the existing one: other entries are removed. The command also
reports access that the file does not declare, both to the file's keys and by its users.

Example of a file:
  [keys.orders]                    # the key with the alias alias/orders
  rotation_days = 365

  [policies]
  orders = \"orders-policy.json\"

  [users.orders]
  policies = [\"orders\"]")]
pub(crate) struct ApplyArgs {
    /// File to apply, TOML or JSON; - is standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Like --dry-run, but exit with 3 if the cluster differs from the file
    #[arg(long)]
    check: bool,
    /// Exit with 3 if somebody has access that the file does not declare, or if access can't be
    /// checked
    #[arg(long)]
    strict: bool,
    /// Delete objects that were created for the file's `owner` and are no longer in the file. Keys
    /// and aliases are never deleted
    #[arg(long)]
    prune: bool,
    /// Recreate deleted users and roles that the file names. Not needed if this owner's --prune
    /// deleted them
    #[arg(long)]
    reuse_name: bool,
    /// Apply the file within this team, as the team's lead would; same as `team = "NAME"` in the
    /// file
    #[arg(long, value_name = "NAME", value_parser = parse_team_name)]
    team: Option<Team>,
}

/// Reads an apply file, and the documents that it refers to.
pub fn read_file(path: &Path) -> anyhow::Result<File> {
    let bytes = crate::bytes::read_from(path, "file", 16 << 20)?;
    let parse = || File::parse(&text::decode(&bytes)?, path, policy::read_document);
    parse().with_context(|| format!("in {}", path.display()))
}

/// Runs `strongroom apply`: compares the file with the cluster, and prints or makes the changes.
/// Returns the exit code.
pub(crate) async fn run(
    args: ApplyArgs,
    session: CommandSession,
    environment: &Environment,
) -> anyhow::Result<u8> {
    let mut file = read_file(&args.file)?;
    if let Some(team) = &args.team {
        let named = file.team.get_or_insert_with(|| team.name().to_owned());
        ensure!(named == team.name(), "the file is for the team {named}, not for {}", team.name());
    }
    ensure!(
        !args.prune || file.owner.is_some(),
        "--prune needs a line such as `owner = \"platform\"` at the top of the file"
    );
    let (output, host) = (session.output, CommandLineHost { client: &session.client, environment });
    let comparing = ApplyPlan::build(&file, &host, args.reuse_name);
    let mut plan = with_spinner(output, "comparing", comparing).await?;
    if args.prune {
        let pruning = with_spinner(output, "looking for what to prune", plan.plan_prune());
        pruning.await.context("nothing was changed")?;
    }
    let should_apply = !args.dry_run && !args.check;
    let mut install = None;
    if !should_apply {
        let folder = args.file.parent().unwrap_or(&args.file);
        install = InstallComparison::of(&file, folder, &session, &plan.caller).await?;
    }
    let has_drift = !plan.changes.is_empty()
        || !plan.still_referenced.is_empty()
        || install.as_ref().is_some_and(InstallComparison::differs);
    let finish = async {
        let execution = PlanExecution::new(&host, &plan.changes, Some(output));
        if should_apply {
            execution.make_changes().await?;
        } else {
            execution.print(0..plan.changes.len())?;
        }
        let access = check_access(&plan, output, args.strict).await;
        if output.is_json() {
            let summary = summary_json(&plan, should_apply, &access, install.as_ref());
            crate::removal::print_json(&session, &summary).await?;
        } else {
            print_summary(&plan, output, should_apply, &access, install.as_ref())?;
        }
        let fails = (args.check && has_drift) || (args.strict && !access.is_explained());
        anyhow::Ok(if fails { EXIT_DRIFT } else { EXIT_SUCCESS })
    };
    let result = finish.await;
    if policy::should_print_notes(&session, &result) {
        let mut notes = plan.unmanaged_access_notes.clone();
        if !should_apply {
            notes.extend(plan.lint_documents());
        } else if !plan.documents.is_empty() {
            let time = unmatched::SEARCH_TIME;
            notes.extend(unmatched::check_documents(&session, &plan.documents, time).await);
        }
        notes.iter().for_each(|note| host.note(note));
    }
    result
}

/// Applies a file without listing the changes, and stops at the first that fails.
pub async fn apply_quietly(
    file: &File,
    client: &Client,
    environment: &Environment,
    reuses_names: bool,
) -> anyhow::Result<()> {
    let host = CommandLineHost { client, environment };
    let plan = ApplyPlan::build(file, &host, reuses_names).await?;
    PlanExecution::new(&host, &plan.changes, None).make_changes().await
}

/// Applies a file, lists the changes, and then says how many there were.
pub(crate) async fn apply_and_list(
    file: &File,
    client: &Client,
    environment: &Environment,
    output: Output,
) -> anyhow::Result<()> {
    let host = CommandLineHost { client, environment };
    let plan = ApplyPlan::build(file, &host, false).await?;
    PlanExecution::new(&host, &plan.changes, Some(output)).make_changes().await?;
    let access = AccessReport::default();
    if output.is_json() {
        return output.json(&summary_json(&plan, true, &access, None));
    }
    print_summary(&plan, output, true, &access, None)
}
