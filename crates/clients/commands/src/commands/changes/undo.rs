//! `strongroom changes undo`: runs the commands that `changes --commands` prints, and checks the
//! result.
//!
//! Each step is an ordinary command in a process of its own, so it needs the same rights and
//! approvals as if a person had typed it.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    io::{self, IsTerminal as _},
    process::Stdio,
};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use data_encoding::HEXLOWER;
use serde::Serialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use strongroom_admin_workflows::{
    history::{History, PlannedStep},
    shell::ShellCommand,
};
use strongroom_operations::Reason;
use tokio::{io::AsyncWriteExt as _, process::Command};

use super::{ChangeFilterArgs, EXIT_INCOMPLETE, print_change_history_warnings};
use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    global_args::GlobalArgs,
    output::{Output, printable},
    progress::with_spinner,
    shares::confirm_on_terminal,
};

#[derive(Args)]
#[command(after_help = "\
A step that gives access or destroys something needs its own consent: at the terminal, or by its id. The
exit code is 3 if anything is not as it was. If steps wait for a second person, repeat the command
after the approval.

Examples:
  strongroom changes undo --since 1h --by ann
  strongroom changes undo --since 1h --by ann --yes --allow 3f9a1c07d2e5,8d21b6e4a0c9")]
pub(super) struct UndoArgs {
    #[command(flatten)]
    filter: ChangeFilterArgs,
    /// Don't ask: run the steps that only take access away, and those of --allow
    #[arg(long)]
    yes: bool,
    /// Consent to the steps with these ids, which the plan shows
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    allow: Vec<String>,
    /// Only show the plan
    #[arg(long, conflicts_with_all = ["yes", "allow"])]
    dry_run: bool,
}

/// What has become of a step.
#[derive(Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "state", content = "detail", rename_all = "snake_case")]
enum Outcome {
    /// The step has no command, lacks consent, or is part of a dry run.
    NotRun,
    /// The step has consent, and has not run yet.
    Agreed,
    Done,
    /// The pending change with this id needs a second person.
    Waiting(String),
    Failed(String),
}

/// A step of the plan. Scripts read it, so fields may only be added.
#[derive(Serialize)]
struct Step {
    /// A digest of the command, so that consent is for exactly what the plan showed.
    id: Option<String>,
    /// The object and property that the step is for.
    subject: String,
    /// The command as a shell reads it, or `None` if no command can do it.
    command: Option<String>,
    /// Why the step needs its own consent, or the advice if there is no command.
    caution: Option<String>,
    #[serde(flatten)]
    outcome: Outcome,
    #[serde(skip)]
    runnable: Option<ShellCommand>,
}

impl From<PlannedStep> for Step {
    fn from(PlannedStep { subject, command, caution }: PlannedStep) -> Self {
        let line = command.as_ref().map(ToString::to_string);
        let id = line.as_ref().map(|line| HEXLOWER.encode(&Sha256::digest(line)[..6]));
        Self { id, subject, command: line, caution, outcome: Outcome::NotRun, runnable: command }
    }
}

impl Step {
    /// Describes the step for the plan.
    fn lines(&self) -> Vec<String> {
        let lines = match (&self.id, &self.command, &self.caution) {
            (Some(id), Some(command), Some(caution)) => {
                vec![
                    format!("{}: needs consent as {id}: {caution}", self.subject),
                    format!("    {command}"),
                ]
            }
            (_, Some(command), _) => vec![format!("{}:", self.subject), format!("    {command}")],
            (_, None, advice) => {
                vec![format!("{}: {}", self.subject, advice.as_deref().unwrap_or(""))]
            }
        };
        lines.iter().map(|line| printable(line)).collect()
    }
}

/// Runs `strongroom changes undo`, and returns the exit code.
pub(super) async fn run(
    args: UndoArgs,
    session: &CommandSession,
    global: &GlobalArgs,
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
        collect_consent(&mut steps, args.yes, &args.allow.into_iter().collect())?;
        execute(&mut steps, output, global).await?;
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
        output.json(&json!({
            "steps": steps, "remaining": remaining, "complete": is_complete, "warnings": history.warnings,
        }))?;
    } else if steps.is_empty() {
        output.print_text("There is nothing to undo.")?;
    } else if is_complete && !args.dry_run {
        output.print_text("\nEvery changed property is as it was.")?;
    }
    Ok(if is_complete { EXIT_SUCCESS } else { EXIT_INCOMPLETE })
}

/// Prints steps under a heading, if there are any.
fn print_steps(output: Output, heading: &str, steps: &[Step]) -> anyhow::Result<()> {
    let heading = (!steps.is_empty()).then(|| heading.to_owned());
    heading
        .into_iter()
        .chain(steps.iter().flat_map(Step::lines))
        .try_for_each(|line| output.print_text(line))
}

/// Marks the steps to which the caller agrees, by flags or at the terminal.
fn collect_consent(
    steps: &mut [Step],
    is_agreed: bool,
    allowed: &BTreeSet<String>,
) -> anyhow::Result<()> {
    for id in allowed.iter().filter(|id| steps.iter().all(|step| step.id.as_ref() != Some(id))) {
        eprintln!("warning: the plan has no step {}: it is done, or has changed", printable(id));
    }
    if steps.iter().all(|step| step.command.is_none()) {
        return Ok(());
    }
    if !is_agreed {
        if !io::stdin().is_terminal() {
            bail!(
                "nothing was changed. Without a terminal, give --yes, and --allow for each step that needs consent"
            );
        }
        let plan = Vec::from_iter(steps.iter().flat_map(Step::lines));
        let question = "Undo these changes? Each step that needs consent is asked for separately.";
        ensure!(confirm_on_terminal(&plan, question)?, "nothing was changed");
    }
    for step in steps {
        let Some((id, command)) = step.id.as_ref().zip(step.command.as_ref()) else { continue };
        let has_consent = match &step.caution {
            Some(caution) if !allowed.contains(id) => {
                !is_agreed
                    && confirm_on_terminal(
                        &[],
                        &format!("\n{command}\nRun it, although {caution}?"),
                    )?
            }
            _ => true,
        };
        if has_consent {
            step.outcome = Outcome::Agreed;
        }
    }
    Ok(())
}

/// Runs the agreed steps in order. A step that fails may need a later one, so failed steps are tried
/// again for as long as any succeeds.
async fn execute(steps: &mut [Step], output: Output, global: &GlobalArgs) -> anyhow::Result<()> {
    let mut has_progress = true;
    while std::mem::take(&mut has_progress) {
        let mut has_failure = false;
        for step in
            steps.iter_mut().filter(|it| matches!(it.outcome, Outcome::Agreed | Outcome::Failed(_)))
        {
            let Some(command) = &step.runnable else { continue };
            step.outcome = with_spinner(output, "undoing", run_command(command, global)).await?;
            has_progress |= has_failure && step.outcome == Outcome::Done;
            has_failure |= matches!(step.outcome, Outcome::Failed(_));
        }
    }
    let mut heading = Some("\nThe result:");
    for step in steps {
        let result = match &step.outcome {
            Outcome::NotRun | Outcome::Agreed => continue,
            Outcome::Done => "done".to_owned(),
            Outcome::Waiting(id) => {
                format!("waits for a second person: strongroom approval approve {id}")
            }
            Outcome::Failed(message) => format!("failed: {message}"),
        };
        heading.take().into_iter().try_for_each(|heading| output.print_text(heading))?;
        output.print_text(printable(&format!("{}: {result}", step.subject)))?;
    }
    Ok(())
}

/// Runs one command of this program with the caller's connection, and returns what it reported.
async fn run_command(command: &ShellCommand, global: &GlobalArgs) -> anyhow::Result<Outcome> {
    let mut process = Command::new(std::env::current_exe()?);
    process
        .arg("--output=json")
        .args(command.program_arguments())
        .envs(connection_variables(global));
    if global.token_file.is_some() {
        process.env_remove("STRONGROOM_TOKEN");
    }
    process.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = process.spawn().context("can't start a step")?;
    if let Some(mut input) = child.stdin.take() {
        // A command that fails early does not read its input, and reports why itself.
        let _ = input.write_all(command.standard_input().as_bytes()).await;
    }
    let finished = child.wait_with_output().await?;
    if finished.status.success() {
        return Ok(Outcome::Done);
    }
    // Notes can precede the JSON document of the error.
    let text = String::from_utf8_lossy(&finished.stderr);
    let document = text.rfind("\n{").map_or(&*text, |start| &text[start..]);
    let error = serde_json::from_str::<Value>(document).unwrap_or_default()["error"].take();
    Ok(match error["metadata"]["change_id"].as_str() {
        Some(id) if error["reason"] == Reason::ApprovalRequired.text() => {
            Outcome::Waiting(id.to_owned())
        }
        _ => Outcome::Failed(error["message"].as_str().unwrap_or(text.trim()).to_owned()),
    })
}

/// Returns the variables that stand for the caller's connection flags. Some commands give a flag such
/// as `--ca` a further meaning.
fn connection_variables(global: &GlobalArgs) -> impl Iterator<Item = (&'static str, OsString)> {
    let GlobalArgs { address, ca, cert, key, token_file, profile, timeout, output: _, json: _ } =
        global.clone();
    let variables = [
        ("STRONGROOM_ADDRESS", (!address.is_empty()).then(|| address.join(",").into())),
        ("STRONGROOM_CA", ca.map(Into::into)),
        ("STRONGROOM_CERT", cert.map(Into::into)),
        ("STRONGROOM_KEY", key.map(Into::into)),
        ("STRONGROOM_TOKEN_FILE", token_file.map(Into::into)),
        ("STRONGROOM_PROFILE", profile.map(Into::into)),
        ("STRONGROOM_TIMEOUT", timeout.map(|seconds| seconds.to_string().into())),
    ];
    variables.into_iter().filter_map(|(name, value)| Some((name, value?)))
}
