//! `strongroom changes`: shows the journal of administrative changes, and the commands that undo
//! them.

pub(crate) mod steps;
mod undo;

use anyhow::ensure;
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use serde_json::json;
use strongroom_admin_workflows::history::{
    ChangeHistoryEntry, ChangeSpool, ChangeWording, History, PropertyChange,
};
use strongroom_client::proto::ListChangesRequest;

use crate::{
    commands::{EXIT_SUCCESS, StepRunner},
    connect::CommandSession,
    output::{Output, list::ListPrinter, printable},
    progress::with_spinner,
    times::{PointInTime, parse_point_in_time, time_text, unix_ms},
};

/// The exit code if some changes or earlier values are missing from the journal.
const EXIT_INCOMPLETE: u8 = 3;
/// How much of the journal a list has in memory at a time, which is about 20,000 ordinary changes.
const MEMORY_BYTES: usize = 8 << 20;

#[derive(Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "\
Listing changes is read-only. The cluster keeps every change for 90 days. An undo command that
can give access or stop an application is printed as a comment. The exit code is 3 if changes or
values are missing, for example after a restore or a fork.

Examples:
  strongroom changes --since 2d
  strongroom changes --since 90d --key-id orders
  strongroom changes undo --since 1h --by ann"
)]
pub(crate) struct ChangesArgs {
    #[command(flatten)]
    filter: ChangeFilterArgs,
    /// Print only the commands that undo the changes
    #[arg(long)]
    commands: bool,
    #[command(subcommand)]
    command: Option<ChangesCommand>,
}

#[derive(Subcommand)]
enum ChangesCommand {
    /// Undo changes: show the plan, ask, run it, and check the result
    Undo(undo::UndoArgs),
}

/// The flags that select changes.
#[derive(Args)]
struct ChangeFilterArgs {
    /// Only changes from this time on: a timestamp like 2026-11-23T18:00:00Z, a date, or a duration
    /// ago like 2d
    #[arg(long, value_name = "TIME", value_parser = parse_point_in_time, required = true)]
    since: Option<PointInTime>,
    /// Only changes made by this user (including its sessions), role/NAME, identity provider's
    /// user, or credential id
    #[arg(long, value_name = "WHO", value_parser = NonEmptyStringValueParser::new())]
    by: Option<String>,
    /// Only changes to this object, such as key/orders, user/ann or policy/shop. Members of a team
    /// must name a key
    #[arg(long, value_name = "OBJECT", value_parser = NonEmptyStringValueParser::new())]
    of: Option<String>,
    /// Only changes to this key: id, alias, or ARN
    #[arg(long, value_name = "KEY", conflicts_with = "of")]
    key_id: Option<String>,
}

impl ChangeFilterArgs {
    fn into_request(self) -> anyhow::Result<ListChangesRequest> {
        let from_ms = self.since.map_or(0, |since| since.0);
        ensure!(from_ms <= unix_ms(), "--since is in the future");
        Ok(ListChangesRequest {
            from_ms,
            principal: self.by.unwrap_or_default(),
            object: self.key_id.map(|key| format!("key/{key}")).or(self.of).unwrap_or_default(),
            ..<_>::default()
        })
    }
}

/// Runs `strongroom changes`: prints administrative changes from the journal, and the commands that
/// undo them.
pub(crate) async fn run(
    args: ChangesArgs,
    session: CommandSession,
    runner: &dyn StepRunner,
) -> anyhow::Result<u8> {
    if let Some(ChangesCommand::Undo(args)) = args.command {
        return undo::run(args, &session, runner).await;
    }
    let output = session.output;
    ensure!(!(args.commands && output.is_json()), "choose either --commands or --output json");
    let request = args.filter.into_request()?;
    // The commands are one plan, which needs all changes at once.
    let memory_bytes = if args.commands { usize::MAX } else { MEMORY_BYTES };
    let reading = History::read_spooled(&session, request, usize::MAX, memory_bytes);
    let (history, mut spool) = with_spinner(output, "reading changes", reading).await?;
    if output.is_json() {
        print_json(output, &history, &mut spool)?;
    } else if args.commands {
        history.commands.iter().try_for_each(|line| output.print_text(line))?;
    } else {
        let mut entries = spool.next_changes()?;
        loop {
            let wording = ChangeWording::look_up(&session, &entries);
            print_changes(output, &entries, &with_spinner(output, "reading names", wording).await)?;
            entries = spool.next_changes()?;
            if entries.is_empty() {
                break;
            }
        }
        if !history.commands.is_empty() {
            output.print_text(format!(
                "\nTo undo them (weigh each command after a # first):\n{}",
                history.commands.join("\n")
            ))?;
        }
    }
    print_change_history_warnings(&history);
    Ok(if history.complete { EXIT_SUCCESS } else { EXIT_INCOMPLETE })
}

/// Prints the document that a [`History`] would be with the changes in `spool`.
fn print_json(output: Output, history: &History, spool: &mut ChangeSpool) -> anyhow::Result<()> {
    let mut list = ListPrinter::new(output, "changes", &[]);
    loop {
        let entries = spool.next_changes()?;
        if entries.is_empty() {
            break;
        }
        list.print_page(&entries, |entry| entry, |_| [])?;
    }
    let History { changes: _, commands, complete, warnings, steps: _ } = history;
    list.finish_with(&json!({ "commands": commands, "complete": complete, "warnings": warnings }))
}

pub(crate) fn print_change_history_warnings(history: &History) {
    history.warnings.iter().for_each(|warning| eprintln!("warning: {}", printable(warning)));
}

/// Prints each change in sentences.
pub(crate) fn print_changes(
    output: Output,
    entries: &[ChangeHistoryEntry],
    wording: &ChangeWording,
) -> anyhow::Result<()> {
    if entries.is_empty() {
        return output.print_text("No change was found.");
    }
    for entry in entries {
        let described = wording.describe(entry);
        let (time, headline) = (time_text(entry.time_ms), described.headline);
        output.print_text(printable(&format!("{}  {time}  {headline}", entry.id)))?;
        for detail in described.details {
            output.print_text(printable(&format!("    {}", detail.text)))?;
            for line in &detail.diff {
                output.print_text(format!("      {}", printable(line)))?;
            }
        }
    }
    Ok(())
}

/// Formats the first line of an entry in the journal of changes: its id, time, author and
/// operation.
pub(crate) fn change_headline(entry: &ChangeHistoryEntry) -> String {
    printable(&format!(
        "{}  {}  {}  {}",
        entry.id,
        time_text(entry.time_ms),
        entry.author(),
        entry.operation
    ))
}

/// Prints the old and new value of each property that an administrative change touched, with a diff
/// where there is one.
pub(crate) fn print_property_changes(
    output: Output,
    indent: &str,
    differences: &[PropertyChange],
) -> anyhow::Result<()> {
    for difference in differences {
        output.print_text(format!("{indent}{}", printable(&difference.line())))?;
        difference
            .diff()
            .iter()
            .try_for_each(|line| output.print_text(format!("{indent}  {}", printable(line))))?;
    }
    Ok(())
}
