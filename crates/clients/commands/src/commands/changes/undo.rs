//! `strongroom changes undo`: runs the commands that `changes --commands` prints, and checks the
//! result.

use anyhow::Context as _;
use clap::Args;
use serde_json::json;
use strongroom_admin_workflows::history::History;

use super::{
    ChangeFilterArgs, EXIT_INCOMPLETE, print_change_history_warnings,
    steps::{Step, collect_consent, confirm_plan, execute, print_steps},
};
use crate::{
    commands::{EXIT_SUCCESS, StepRunner},
    connect::CommandSession,
    progress::with_spinner,
    removal,
};

#[derive(Args)]
#[command(after_help = "\
You must confirm each step that gives access or destroys something, at the terminal or with
--allow. The exit code is 3 if anything was not returned to its earlier state. If steps need a
second person, they are approved as one plan. Then run the command again.

Examples:
  strongroom changes undo --since 1h --by ann
  strongroom changes undo --since 1h --by ann --yes --allow 3f9a1c07d2e5,8d21b6e4a0c9")]
pub(super) struct UndoArgs {
    #[command(flatten)]
    filter: ChangeFilterArgs,
    /// Don't ask: run the steps that only remove access, and the steps named by --allow
    #[arg(long)]
    yes: bool,
    /// Confirm the steps with these ids, which the plan shows
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    allow: Vec<String>,
    /// Only show the plan
    #[arg(long, conflicts_with_all = ["yes", "allow"])]
    dry_run: bool,
}

/// Runs `strongroom changes undo`, and returns the exit code.
pub(super) async fn run(
    args: UndoArgs,
    session: &CommandSession,
    runner: &dyn StepRunner,
) -> anyhow::Result<u8> {
    let (output, request) = (session.output, args.filter.into_request()?);
    let history = History::read(session, request.clone(), usize::MAX);
    let history = with_spinner(output, "reading changes", history).await?;
    let mut steps: Vec<_> = history.steps.iter().cloned().map(Step::from).collect();
    print_steps(output, "The plan:", &steps)?;
    if !output.is_json() {
        print_change_history_warnings(&history);
    }

    let mut remaining = Vec::new();
    if !args.dry_run {
        let question = "Undo these changes? Each step that needs consent is asked for separately.";
        if !args.yes {
            confirm_plan(&steps, question)?;
        }
        collect_consent(&mut steps, !args.yes, &args.allow)?;
        execute(&mut steps, session, runner).await?;
        let check =
            with_spinner(output, "checking the result", history.remaining_steps(session, request));
        remaining = check
            .await
            .context("the result was not checked")?
            .into_iter()
            .map(Step::from)
            .collect();
        print_steps(output, "\nNot as it was:", &remaining)?;
    }
    let is_complete = history.complete && remaining.is_empty();
    if output.is_json() {
        let mut warnings = history.warnings;
        warnings.extend(removal::check(session, None).await.warnings());
        output.json(&json!({
            "steps": steps, "remaining": remaining, "complete": is_complete, "warnings": warnings,
        }))?;
    } else if steps.is_empty() {
        output.print_text("There is nothing to undo.")?;
    } else if is_complete && !args.dry_run {
        output.print_text("\nEvery changed property is as it was.")?;
    }
    Ok(if is_complete { EXIT_SUCCESS } else { EXIT_INCOMPLETE })
}
