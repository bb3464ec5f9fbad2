//! `strongroom approval`: lists, approves, completes and rejects pending changes, and turns the
//! approval rule on or off.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Subcommand, ValueEnum};
use serde::Serialize;
use strongroom_admin_workflows::{
    changes::{self, CompletedChange, PendingChangeDescription},
    removal::{Outcome, end_state_of_change},
};
use strongroom_base::text::plural;
use strongroom_client::proto::{
    self, ApproveChangeRequest, ListPendingChangesRequest, ListPendingChangesResponse,
    RejectChangeRequest, SetApprovalRuleRequest,
};
use strongroom_operations::Operation;

use super::access_key::AccessKeyFiles;
use crate::{
    commands::{EXIT_SUCCESS, policy::print_success},
    connect::CommandSession,
    durations,
    files::{FilePrivacy, OverwritePolicy},
    output::{Output, printable},
    progress::{await_change, with_spinner},
    removal,
    result_files::ResultFiles,
    times::time_text,
};

/// How long a pending change is kept if `approval rule` has no `--duration`.
const VALID_HOURS_DEFAULT: u32 = 24;

#[derive(Subcommand)]
pub(crate) enum ApprovalCommand {
    /// List pending changes, and show whether the second-person rule is on
    List,
    /// Approve a change that somebody else requested
    #[command(after_help = "\
Example:
  strongroom approval list
  strongroom approval approve 1c5b1f3e-6d0b-4c5e-9d43-3a3f0f0f2c11

The requester then runs `strongroom approval complete`, or repeats the refused command.")]
    Approve {
        /// Id of the change
        id: String,
    },
    /// Carry out a change that you requested, after somebody else has approved it
    Complete {
        /// Id of the change
        id: String,
        /// Write a new token or access key to a file of mode 0600, instead of showing it
        #[arg(long, value_name = "FILE")]
        token_out: Option<PathBuf>,
        /// Write a new access key, the endpoint and the region to FILE as environment variables for
        /// the AWS SDKs, and the CA certificate to FILE.ca.pem
        #[arg(long, value_name = "FILE", conflicts_with = "token_out")]
        env_out: Option<PathBuf>,
    },
    /// Reject a change, or withdraw an approval that has not been used yet
    Reject {
        /// Id of the change
        #[arg(required_unless_present = "author")]
        id: Option<String>,
        /// Reject all changes of a user, of role/NAME, or of an ARN that `approval list` shows
        #[arg(long, value_name = "WHO", conflicts_with = "id")]
        author: Option<String>,
    },
    /// Turn the second-person rule (dual control) on or off
    #[command(after_help = "\
While the rule is on, a second person must approve each change that gives access, destroys
something or weakens a protection. This command itself always needs approval: run it again after
somebody else has approved it.

Example:
  strongroom approval rule on --duration 48h")]
    Rule {
        /// Whether changes need approval
        #[arg(value_enum)]
        rule: ApprovalRuleArg,
        /// How long a pending change is kept before it expires, 1h to 7d [default: 24h]
        #[arg(long, value_name = "SPAN",
              value_parser = durations::whole_hours_parser(1..=168))]
        duration: Option<u32>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ApprovalRuleArg {
    /// A second person must approve
    On,
    /// One person is enough
    Off,
}

/// The JSON output of `strongroom approval list`.
#[derive(Serialize)]
struct PendingChangeListView<'a> {
    /// Whether the approval rule is on, so that changes need a second person.
    required: bool,
    /// The number of hours within which a pending change must be approved.
    valid_hours: u32,
    /// The changes that are waiting to be approved or completed.
    changes: Vec<PendingChangeView<'a>>,
}

/// One pending change in the JSON output of `strongroom approval list`.
#[derive(Serialize)]
struct PendingChangeView<'a> {
    /// The id with which the change is approved, completed or rejected.
    change_id: &'a str,
    /// The name of the API operation that needs approval, such as `PutKeyPolicy`.
    operation: &'a str,
    /// The named arguments of the request that needs approval.
    parts: Vec<ChangePartView<'a>>,
    /// The ARN of the caller who requested the change.
    requested_by: &'a str,
    /// When the change was requested, in Unix milliseconds.
    created_ms: u64,
    /// When the pending change expires, in Unix milliseconds.
    expires_ms: u64,
    /// The ARN of the second person who approved the change, or empty if nobody has.
    approved_by: &'a str,
    /// The steps, if the change is a plan.
    steps: Vec<PendingStepView<'a>>,
    /// How many steps of the plan have been carried out.
    steps_done: u32,
}

/// One step of a pending plan in the JSON output of `strongroom approval list`.
#[derive(Serialize)]
struct PendingStepView<'a> {
    /// The name of the step's API operation.
    operation: &'a str,
    /// The named arguments of the step.
    parts: Vec<ChangePartView<'a>>,
    /// Whether the step would need approval on its own.
    needs_approval: bool,
}

/// One named argument of a pending change, in the JSON output of `strongroom approval list`.
#[derive(Serialize)]
struct ChangePartView<'a> {
    /// The name of the pending change's argument, such as `key` or `policy`.
    name: &'a str,
    /// The value of the pending change's argument, as text.
    value: &'a str,
}

impl<'a> From<&'a proto::PendingChange> for PendingChangeView<'a> {
    fn from(change: &'a proto::PendingChange) -> Self {
        let part =
            |part: &'a proto::ChangePart| ChangePartView { name: &part.name, value: &part.value };
        let step = |step: &'a proto::PendingStep| PendingStepView {
            operation: &step.operation,
            parts: step.parts.iter().map(part).collect(),
            needs_approval: step.needs_approval,
        };
        Self {
            change_id: &change.change_id,
            operation: &change.operation,
            parts: change.parts.iter().map(part).collect(),
            requested_by: &change.requested_by,
            created_ms: change.created_ms,
            expires_ms: change.expires_ms,
            approved_by: &change.approved_by,
            steps: change.steps.iter().map(step).collect(),
            steps_done: change.steps_done,
        }
    }
}

/// Runs a `strongroom approval` subcommand, and returns the exit code.
pub(crate) async fn run(command: ApprovalCommand, session: CommandSession) -> anyhow::Result<u8> {
    let CommandSession { client, output, .. } = &session;
    let output = *output;
    let text = match command {
        ApprovalCommand::List => {
            let request = ListPendingChangesRequest {};
            let response =
                with_spinner(output, "asking", client.list_pending_changes(request)).await?;
            print_pending_changes(&session, &response).await?;
            return Ok(EXIT_SUCCESS);
        }
        ApprovalCommand::Approve { id } => {
            let request = ApproveChangeRequest { change_id: id.clone() };
            await_change(output, "approving the change", client.approve_change(request)).await?;
            format!(
                "{id} is approved: the person who asked for it (for a KMIP client, an administrator) can now run `strongroom approval complete {id}`. A member of a team repeats the command instead"
            )
        }
        ApprovalCommand::Complete { id, token_out, env_out } => {
            let files = AccessKeyFiles { token_file: token_out, env_file: env_out, xks_file: None };
            return complete_approved_change(&session, &id, files).await;
        }
        ApprovalCommand::Reject { id, author } => {
            let request = RejectChangeRequest {
                change_id: id.clone().unwrap_or_default(),
                author: author.clone().unwrap_or_default(),
            };
            let rejected = with_spinner(output, "rejecting", client.reject_change(request)).await?;
            match author {
                Some(author) => {
                    format!("changes of {author} rejected: {}", rejected.change_ids.len())
                }
                None => format!("{} is rejected", id.unwrap_or_default()),
            }
        }
        ApprovalCommand::Rule { rule, duration } => {
            anyhow::ensure!(
                duration.is_none() || matches!(rule, ApprovalRuleArg::On),
                "the rule stays off until you turn it on again: leave out --duration"
            );
            let hours = duration.unwrap_or(VALID_HOURS_DEFAULT);
            let required = rule == ApprovalRuleArg::On;
            let request = SetApprovalRuleRequest { required, valid_hours: hours };
            await_change(output, "setting the rule", client.set_approval_rule(request)).await?;
            match rule {
                ApprovalRuleArg::On => {
                    format!(
                        "a second person must approve changes, within {}",
                        plural(hours, "hour")
                    )
                }
                ApprovalRuleArg::Off => "one person is enough for each change".to_owned(),
            }
        }
    };
    print_success(output, text)?;
    Ok(EXIT_SUCCESS)
}

/// Runs `strongroom approval complete`: carries out an approved change, and delivers any token or
/// access key that it creates. The exit code is that of the command that asked for the change.
async fn complete_approved_change(
    session: &CommandSession,
    id: &str,
    files: AccessKeyFiles,
) -> anyhow::Result<u8> {
    let token_out = files.token_file.clone();
    let CommandSession { client, output, .. } = session;
    let pending = client.list_pending_changes(ListPendingChangesRequest {}).await?.changes;
    let change = pending.iter().find(|it| it.change_id.eq_ignore_ascii_case(id));
    let change = change.context("no such change waits: see `strongroom approval list`")?;
    let operation = changes::last_operation(change);
    anyhow::ensure!(
        token_out.is_none() || changes::creates_credential(operation),
        "this change creates no credentials: leave out --token-out"
    );
    anyhow::ensure!(
        files.env_file.is_none() || operation == Operation::CreateAccessKey.name(),
        "this change creates no access key: leave out --env-out"
    );
    let delivery = files.prepare(OverwritePolicy::Refuse, session).await?;
    let parts =
        ResultFiles::open_and_test([(&token_out, FilePrivacy::Owner)], OverwritePolicy::Refuse)?;
    let (title, caller) = (
        changes::describe(session, change).await.title,
        client.who_am_i(<_>::default()).await?.arn,
    );
    let end_state = end_state_of_change(session, change).await;
    let completed =
        changes::complete(session, change, &caller).await.map_err(|failed| {
            match change.steps.len() {
                0 => failed.cause,
                count => {
                    failed.cause.context(format!("{} of {count} steps are done", failed.steps_done))
                }
            }
        });
    let done = printable(&format!("done: {title}"));
    match (completed?, end_state) {
        (CompletedChange::Token(created), _) => {
            super::token::deliver_new_token(created, parts, token_out.as_ref(), *output)?;
        }
        (CompletedChange::AccessKey(created), _) => delivery.deliver(created, *output)?,
        (CompletedChange::Done, Ok(None)) => print_success(*output, done)?,
        (CompletedChange::Done, end_state) => {
            output.print_text(done)?;
            let mut report =
                removal::check(session, end_state.as_ref().ok().and_then(Option::as_ref)).await;
            if let Err(error) = end_state {
                report.outcome = Outcome::Unknown;
                report
                    .unchecked
                    .insert(format!("which access the change was meant to end: {error:#}"));
            }
            return removal::finish(session, &report, Vec::new());
        }
    }
    Ok(EXIT_SUCCESS)
}

/// Prints the approval rule and the pending changes with their diffs, as text or JSON.
async fn print_pending_changes(
    session: &CommandSession,
    response: &ListPendingChangesResponse,
) -> anyhow::Result<()> {
    let output = session.output;
    let ListPendingChangesResponse { required, valid_hours, changes } = response;
    if output.is_json() {
        let changes = changes.iter().map(Into::into).collect();
        return output.json(&PendingChangeListView {
            required: *required,
            valid_hours: *valid_hours,
            changes,
        });
    }
    output.print_text(match required {
        true => {
            format!("a second person must approve changes, within {}", plural(valid_hours, "hour"))
        }
        false => "one person is enough for each change".to_owned(),
    })?;
    for change in changes {
        output.print_text(String::new())?;
        let described = changes::describe(session, change).await;
        output.print_text(format!("{} {}", change.change_id, change.operation))?;
        output.print_text(format!("  {}", printable(&described.title)))?;
        let approved = match change.approved_by.as_str() {
            "" => "nobody yet",
            arn => arn,
        };
        let (created, expires) = (time_text(change.created_ms), time_text(change.expires_ms));
        let facts = [
            ("requested by", change.requested_by.as_str()),
            ("requested at", &created),
            ("expires at", &expires),
            ("approved by", approved),
        ];
        for (name, value) in facts {
            output.print_text(format!("  {name}: {}", printable(value)))?;
        }
        print_details(output, &described, "  ")?;
        for step in &described.steps {
            output.print_text(format!("  {}", printable(&step.title)))?;
            print_details(output, step, "    ")?;
        }
    }
    Ok(())
}

/// Prints the parts and the diff of a change, or of a step of a plan.
fn print_details(
    output: Output,
    described: &PendingChangeDescription,
    indent: &str,
) -> anyhow::Result<()> {
    for (name, value) in &described.parts {
        // Another user wrote this text, so escape it for the terminal.
        let lines: Vec<_> = value.lines().map(printable).collect();
        let value = lines.join(format!("\n{indent}  ").as_str());
        output.print_text(format!("{indent}{}: {value}", printable(name)))?;
    }
    described
        .diff
        .iter()
        .try_for_each(|line| output.print_text(format!("{indent}  {}", printable(line))))
}
