//! Shows the steps of a plan, collects a person's consent, and runs them.
//!
//! Each step is an ordinary command, so it needs the same rights and approvals as if a person had
//! typed it.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _},
};

use anyhow::ensure;
use data_encoding::HEXLOWER;
use serde::Serialize;

use sha2::{Digest as _, Sha256};
use strongroom_admin_workflows::{history::PlannedStep, shell::ShellCommand};

use crate::{
    commands::StepRunner,
    connect::CommandSession,
    failure::CommandFailure,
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
    session: &CommandSession,
    runner: &dyn StepRunner,
) -> anyhow::Result<()> {
    let output = session.output;
    let mut has_progress = true;
    while std::mem::take(&mut has_progress) {
        let mut has_failure = false;
        for step in
            steps.iter_mut().filter(|it| matches!(it.outcome, Outcome::Agreed | Outcome::Failed(_)))
        {
            let Some(command) = &step.runnable else { continue };
            step.outcome =
                with_spinner(output, "running the steps", run_command(command, session, runner))
                    .await;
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

/// Runs one command with the caller's session, and returns what became of it.
async fn run_command(
    command: &ShellCommand,
    session: &CommandSession,
    runner: &dyn StepRunner,
) -> Outcome {
    let arguments = Vec::from_iter(command.program_arguments().map(str::to_owned));
    let result = runner.run_step(&arguments, command.standard_input(), Some(session)).await;
    let Err(failure) = result.map_err(CommandFailure::from) else { return Outcome::Done };
    match failure.pending_change_id() {
        Some(id) => Outcome::Waiting(id.to_owned()),
        None => Outcome::Failed(failure.message),
    }
}
