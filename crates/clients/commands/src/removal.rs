//! Runs the check after a removal of access, and prints its findings (ADR 0125).
//!
//! The dispatcher runs the check after every command that it gives a session. A command calls this
//! module only if it names an end state, or has a JSON result to which the warnings belong.

use std::cell::Cell;

use serde::Serialize;
use strongroom_admin_workflows::removal::{self, EndState, RemovalReport, SentChange};

use crate::{connect::CommandSession, output::printable, progress::with_spinner, stdio};

const EXIT_REACHED: u8 = 0;
/// The exit code of a command that names an end state, if that is not reached or can't be checked.
pub(crate) const EXIT_NOT_REACHED: u8 = 3;

tokio::task_local! {
    /// Whether the command has succeeded without a result, and its JSON output waits for the check.
    static HAS_EMPTY_RESULT: Cell<bool>;
}

/// The JSON output of a command that has no result of its own.
#[derive(Serialize)]
struct WarningsView<'a> {
    /// How the access remains, or why that is not known.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    warnings: &'a [String],
}

/// Runs a command, and then checks those of its changes that it has not checked itself.
pub(crate) async fn run_and_check(
    session: &CommandSession,
    command: impl Future<Output = anyhow::Result<u8>>,
) -> anyhow::Result<u8> {
    let command = async { (command.await, HAS_EMPTY_RESULT.with(Cell::get)) };
    let (result, has_empty_result) = HAS_EMPTY_RESULT.scope(Cell::new(false), command).await;
    // A failed command can have made some changes. But with JSON, standard error is for its error.
    if result.is_err() && session.output.is_json() {
        return result;
    }
    let warnings = check(session, None).await.warnings();
    if has_empty_result || !session.output.is_json() {
        print_warnings(session, &warnings)?;
    } else if !warnings.is_empty() {
        // Standard output has its one document already.
        eprintln!("{}", serde_json::to_string(&WarningsView { warnings: &warnings })?);
    }
    result
}

/// Leaves the JSON output of a command without a result to [`run_and_check`], which adds the warnings.
/// Returns `false` if no check follows.
pub(crate) fn defer_empty_result() -> bool {
    !stdio::is_in_step() && HAS_EMPTY_RESULT.try_with(|is_deferred| is_deferred.set(true)).is_ok()
}

/// Checks the changes that the session has made since the last check, and the state that they were
/// meant to reach.
pub(crate) async fn check(session: &CommandSession, end_state: Option<&EndState>) -> RemovalReport {
    // The command that runs the steps checks them all as one change.
    if stdio::is_in_step() {
        return RemovalReport::default();
    }
    let changes = session.sent_changes.take().into_iter();
    let changes = Vec::from_iter(changes.map(|(method, request_id, sent_at)| SentChange {
        method,
        request_id: request_id.to_string(),
        age: sent_at.elapsed(),
    }));
    if end_state.is_none() && !changes.iter().any(SentChange::may_remove_access) {
        return RemovalReport::default();
    }
    // The removal is in force already, so the check must not hold up the command for long.
    let check = removal::check(session, &changes, end_state);
    let check = tokio::time::timeout(session.settings.timeout, Box::pin(check));
    with_spinner(session.output, "checking what access remains", check)
        .await
        .unwrap_or_else(|_| RemovalReport::timed_out(end_state))
}

/// Prints the JSON output of a command that has a result, with the warnings of the check.
pub(crate) async fn print_json(
    session: &CommandSession,
    result: &impl Serialize,
) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct CheckedResult<'a, T> {
        #[serde(flatten)]
        result: &'a T,
        #[serde(flatten)]
        warnings: WarningsView<'a>,
    }
    let warnings = &check(session, None).await.warnings();
    session.output.json(&CheckedResult { result, warnings: WarningsView { warnings } })
}

/// Prints a report after the command's own `warnings`, and returns the exit code.
pub(crate) fn finish(
    session: &CommandSession,
    report: &RemovalReport,
    mut warnings: Vec<String>,
) -> anyhow::Result<u8> {
    warnings.extend(report.warnings());
    print_warnings(session, &warnings)?;
    let Some(problem) = report.outcome.problem() else { return Ok(EXIT_REACHED) };
    if !session.output.is_json() {
        eprintln!(
            "error: {problem}. What was revoked stays revoked, and you can repeat the command"
        );
    }
    Ok(EXIT_NOT_REACHED)
}

/// Prints warnings to standard error, or as the command's JSON output.
fn print_warnings(session: &CommandSession, warnings: &[String]) -> anyhow::Result<()> {
    if session.output.is_json() {
        return session.output.json(&WarningsView { warnings });
    }
    warnings.iter().for_each(|warning| eprintln!("warning: {}", printable(warning)));
    Ok(())
}
