//! Shows the steps of a plan, collects a person's consent, and runs them.
//!
//! Each step is an ordinary command, so it needs the same rights and approvals as if a person had
//! typed it. The steps that need a second person are approved together, as one plan.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _},
};

use anyhow::ensure;
use data_encoding::HEXLOWER;
use serde::Serialize;

use sha2::{Digest as _, Sha256};
use strongroom_admin_workflows::{
    Calls as _,
    history::PlannedStep,
    plans::{self, Plan},
    shell::ShellCommand,
};
use strongroom_client::{
    ChangeRecorder,
    proto::{PlanStep, RequestPlanRequest},
};
use strongroom_operations::Operation;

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

impl Outcome {
    fn of_error(error: anyhow::Error) -> Self {
        let failure = CommandFailure::from(error);
        match failure.pending_change_id() {
            Some(id) => Self::Waiting(id.to_owned()),
            None => Self::Failed(failure.message),
        }
    }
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
    /// The command's request, while that is held back for a plan.
    #[serde(skip)]
    held_request: Option<PlanStep>,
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
            held_request: None,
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

/// Runs the agreed steps, and prints what has become of them. Those that need no second person run
/// at once, because they may stop a leak.
pub(crate) async fn execute(
    steps: &mut [Step],
    session: &CommandSession,
    runner: &dyn StepRunner,
) -> anyhow::Result<()> {
    let output = session.output;
    let has_work = steps.iter().any(|step| step.outcome == Outcome::Agreed);
    let is_rule_on = has_work && plans::are_required(session).await?;
    with_spinner(output, "running the steps", async {
        run_unless_held(steps, session, runner, is_rule_on).await;
        // A step that has failed may have needed one of the plan.
        while run_held_steps(steps, session, runner).await {
            run_unless_held(steps, session, runner, is_rule_on).await;
        }
    })
    .await;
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

/// Runs the agreed steps in order, but holds back those that need approval. A step that fails or is
/// held may need a later one, so it is tried again for as long as any succeeds.
async fn run_unless_held(
    steps: &mut [Step],
    session: &CommandSession,
    runner: &dyn StepRunner,
    is_rule_on: bool,
) {
    let mut has_progress = true;
    while std::mem::take(&mut has_progress) {
        let mut has_open_step = false;
        let is_open =
            |step: &&mut Step| matches!(step.outcome, Outcome::Agreed | Outcome::Failed(_));
        for step in steps.iter_mut().filter(is_open) {
            let Some(command) = &step.runnable else { continue };
            step.held_request = match is_rule_on {
                true => request_for_plan(command, session, runner).await,
                false => None,
            };
            step.outcome = match step.held_request {
                Some(_) => Outcome::Agreed,
                None => run_command(command, session, runner).await,
            };
            has_progress |= has_open_step && step.outcome == Outcome::Done;
            has_open_step |= matches!(step.outcome, Outcome::Agreed | Outcome::Failed(_));
        }
    }
}

/// Returns the request of a command if it belongs into a plan: because it needs approval, or because
/// it may work only after a step that does. The command of a step makes one change.
async fn request_for_plan(
    command: &ShellCommand,
    session: &CommandSession,
    runner: &dyn StepRunner,
) -> Option<PlanStep> {
    let recorder = ChangeRecorder::default();
    let recording =
        CommandSession { client: session.client.recording(&recorder), ..session.clone() };
    // The command fails at its change, which is all that is wanted of it.
    run_command(command, &recording, runner).await;
    let request = recorder.first_change()?;
    Operation::from_name(&request.operation).filter(|operation| operation.can_be_step())?;
    let dry_run = RequestPlanRequest { steps: vec![request.clone()], dry_run: true };
    match session.call(dry_run).await {
        Ok(response) => response.needs_approval.then_some(request),
        Err(error) => plans::refused_position::<CommandSession>(&error).map(|_| request),
    }
}

/// Asks for one approval of the held steps, and runs them if they have it. Returns whether any of
/// them is done.
async fn run_held_steps(
    steps: &mut [Step],
    session: &CommandSession,
    runner: &dyn StepRunner,
) -> bool {
    let mut held = Vec::new();
    for step in steps {
        if let Some(request) = step.held_request.take() {
            held.push(HeldStep { step, request, was_moved: false });
        }
    }
    let count = plans::count_that_fits(held.iter().map(|held| &held.request));
    for HeldStep { step, .. } in held.split_off(count) {
        let message = "one plan has no room for it: run this again when the others are done";
        step.outcome = Outcome::Failed(message.to_owned());
    }
    let mut run = loop {
        let plan = Plan { steps: held.iter().map(|held| held.request.clone()).collect() };
        let error = match plan.start(session).await {
            Ok(run) => break run,
            Err(error) => error,
        };
        let refused = plans::refused_position::<CommandSession>(&error);
        let Some(position) = refused.filter(|position| *position < held.len()) else {
            let outcome = Outcome::of_error(error);
            held.into_iter().for_each(|held| held.step.outcome = outcome.clone());
            return false;
        };
        // The refused step may need a later one, so it gets a second chance at the end.
        let refused = held.remove(position);
        if refused.was_moved {
            refused.step.outcome = Outcome::of_error(error);
        } else {
            held.push(HeldStep { was_moved: true, ..refused });
        }
    };

    let (mut has_progress, mut is_stopped) = (false, false);
    for HeldStep { step, .. } in held {
        step.outcome = match &step.runnable {
            Some(command) if run.change_id().is_none() => {
                run_command(command, session, runner).await
            }
            _ if is_stopped => Outcome::Failed("an earlier step of the plan has failed".to_owned()),
            _ => run.complete_next(session).await.map_or_else(Outcome::of_error, |_| Outcome::Done),
        };
        has_progress |= step.outcome == Outcome::Done;
        is_stopped |= step.outcome != Outcome::Done;
    }
    has_progress
}

/// A step that is held back for a plan.
struct HeldStep<'a> {
    step: &'a mut Step,
    request: PlanStep,
    /// Whether the cluster has refused the step at its own place, so that it was moved to the end.
    was_moved: bool,
}

/// Runs one command with the caller's session, and returns what became of it.
async fn run_command(
    command: &ShellCommand,
    session: &CommandSession,
    runner: &dyn StepRunner,
) -> Outcome {
    let arguments = Vec::from_iter(command.program_arguments().map(str::to_owned));
    let result = runner.run_step(&arguments, command.standard_input(), Some(session)).await;
    result.map_or_else(Outcome::of_error, |()| Outcome::Done)
}
