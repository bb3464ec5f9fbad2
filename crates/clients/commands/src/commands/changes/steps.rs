//! Shows the steps of a plan, collects a person's consent, and runs them.
//!
//! Each step is an ordinary command in a process of its own, so it needs the same rights and
//! approvals as if a person had typed it.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    io::{self, IsTerminal as _},
    process::Stdio,
};

use anyhow::{Context as _, ensure};
use data_encoding::HEXLOWER;
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use strongroom_admin_workflows::{history::PlannedStep, shell::ShellCommand};
use strongroom_operations::Reason;
use tokio::{io::AsyncWriteExt as _, process::Command};

use crate::{
    global_args::GlobalArgs,
    output::{Output, printable},
    progress::with_spinner,
    shares::confirm_on_terminal,
};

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
pub(crate) struct Step {
    /// A digest of the command, so that consent is for exactly what the plan showed.
    id: Option<String>,
    /// The object and property that the step is for.
    subject: String,
    /// The command as a shell reads it, or `None` if no command can do it.
    command: Option<String>,
    /// Why the step needs its own consent, or the advice if there is no command.
    caution: Option<String>,
    /// Who made the changes that the step is for.
    authors: BTreeSet<String>,
    #[serde(flatten)]
    outcome: Outcome,
    #[serde(skip)]
    runnable: Option<ShellCommand>,
}

impl From<PlannedStep> for Step {
    fn from(PlannedStep { subject, command, caution, authors }: PlannedStep) -> Self {
        let line = command.as_ref().map(ToString::to_string);
        let id = line.as_ref().map(|line| HEXLOWER.encode(&Sha256::digest(line)[..6]));
        Self {
            id,
            subject,
            command: line,
            caution,
            authors,
            outcome: Outcome::NotRun,
            runnable: command,
        }
    }
}

impl Step {
    /// Returns a step that repeats a change of another branch. That may be a thief's, so every such step
    /// needs its own consent.
    pub(crate) fn from_other_branch(step: PlannedStep) -> Self {
        let by = Vec::from_iter(step.authors.iter().map(String::as_str)).join(" and ");
        let subject = format!("{}, by {by}", step.subject);
        let caution = step.caution.clone().or(Some("it takes access away".to_owned()));
        PlannedStep { subject, caution, ..step }.into()
    }

    /// Whether the step had consent, and has failed or waits for a second person.
    pub(crate) fn is_unfinished(&self) -> bool {
        matches!(self.outcome, Outcome::Failed(_) | Outcome::Waiting(_))
    }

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

/// Prints steps under a heading, if there are any.
pub(crate) fn print_steps(output: Output, heading: &str, steps: &[Step]) -> anyhow::Result<()> {
    let heading = (!steps.is_empty()).then(|| heading.to_owned());
    heading
        .into_iter()
        .chain(steps.iter().flat_map(Step::lines))
        .try_for_each(|line| output.print_text(line))
}

/// Asks at the terminal whether the plan should run at all, unless it has no command.
pub(super) fn confirm_plan(steps: &[Step], question: &str) -> anyhow::Result<()> {
    if steps.iter().all(|step| step.command.is_none()) {
        return Ok(());
    }
    ensure!(
        io::stdin().is_terminal(),
        "nothing was changed. Without a terminal, give --yes, and --allow for each step that needs consent"
    );
    let plan = Vec::from_iter(steps.iter().flat_map(Step::lines));
    ensure!(confirm_on_terminal(&plan, question)?, "nothing was changed");
    Ok(())
}

/// Marks the steps to which the caller agrees: those that need no consent, those that are `allowed`, and
/// with `asks` those that a person accepts at the terminal.
pub(crate) fn collect_consent(
    steps: &mut [Step],
    asks: bool,
    allowed: &[String],
) -> anyhow::Result<()> {
    for id in allowed.iter().filter(|id| steps.iter().all(|step| step.id.as_ref() != Some(id))) {
        eprintln!("warning: the plan has no step {}: it is done, or has changed", printable(id));
    }
    for step in steps {
        let Some((id, command)) = step.id.as_ref().zip(step.command.as_ref()) else { continue };
        let has_consent = match &step.caution {
            Some(caution) if !allowed.contains(id) => {
                asks && confirm_on_terminal(
                    &[],
                    &format!(
                        "\n{}\n{command}\nRun it, although {caution}?",
                        printable(&step.subject)
                    ),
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
pub(crate) async fn execute(
    steps: &mut [Step],
    output: Output,
    global: &GlobalArgs,
) -> anyhow::Result<()> {
    let mut has_progress = true;
    while std::mem::take(&mut has_progress) {
        let mut has_failure = false;
        for step in
            steps.iter_mut().filter(|it| matches!(it.outcome, Outcome::Agreed | Outcome::Failed(_)))
        {
            let Some(command) = &step.runnable else { continue };
            step.outcome =
                with_spinner(output, "running the steps", run_command(command, global)).await?;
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
