//! `strongroom key users`: lists who can use a key, and who can get that access in one step.

use std::collections::BTreeSet;

use anyhow::ensure;
use clap::Args;
use serde_json::json;
use strongroom_admin_workflows::{
    Calls as _,
    access_review::{self, AccessReviewCsv},
    effective_access::REQUIREMENT,
    key_users::{self, KeyUser},
    v1::ListEffectiveAccessRequest,
};

use crate::{
    commands::EXIT_SUCCESS,
    connect::CommandSession,
    output::{
        CellTone, Output,
        list::{CsvArg, ListPrinter},
        printable,
    },
    progress::{counting_bar, with_spinner},
    workflows,
};

/// The number of characters at which a list of operations is wrapped.
const OPERATIONS_WIDTH: usize = 72;
const WITHOUT_APPROVAL: &str = "manages the key's aliases and deletion without a second person";
const ADMINISTRATOR_STEP: &str = "as an administrator, who can give this right to anybody";

/// The exit code of an access review that leaves something out. Failures exit with 1.
const EXIT_INCOMPLETE: u8 = 3;

#[derive(Args)]
#[command(after_help = "\
With --csv, each access path is a row, and those that change a key are included. If your rights
hide something, the last rows say so, and the command exits with 3.

Examples:
  strongroom key users orders
  strongroom key users --csv > access-review.csv")]
pub(crate) struct UsersArgs {
    /// Key id, alias, or ARN. With --csv, omit it to review all keys
    #[arg(required_unless_present = "csv")]
    key_id: Option<String>,
    #[command(flatten)]
    format: CsvArg,
}

/// Runs `key users`, and returns the exit code.
pub(super) async fn run(args: UsersArgs, session: &CommandSession) -> anyhow::Result<u8> {
    match &args.key_id {
        Some(key_id) if !args.format.csv => {
            show_key_users(key_id, session).await.map(|()| EXIT_SUCCESS)
        }
        _ => print_review(&args, session).await,
    }
}

/// Prints the access to one key, or to all, as CSV. It holds one page at a time.
async fn print_review(args: &UsersArgs, session: &CommandSession) -> anyhow::Result<u8> {
    let mut list = ListPrinter::new(session.output, "paths", &[])
        .with_csv(args.format, &access_review::COLUMNS)?;
    let mut request = match &args.key_id {
        Some(key) => ListEffectiveAccessRequest {
            key_ids: vec![workflows::describe_key(session, key).await?.key_id],
            all_principals: true,
            ..<_>::default()
        },
        None => ListEffectiveAccessRequest { everything: true, ..<_>::default() },
    };
    let bar = counting_bar(session.output, "checking users and roles");
    // `list` was created for CSV, so it needs neither JSON nor cells.
    let mut print = |lines: &[String]| {
        bar.suspend(|| list.print_page_with_csv(lines, |_| (), |_| [], String::clone))
    };
    let (mut review, mut unchecked) = (AccessReviewCsv::default(), BTreeSet::new());
    loop {
        let page = session.call(request.clone()).await?;
        ensure!(page.hidden_key_ids.is_empty(), "you may not list this key's users: {REQUIREMENT}");
        ensure!(
            page.everything == request.everything,
            "a node of an earlier version can't review all keys: finish the upgrade first"
        );
        print(&Vec::from_iter(page.principals.iter().map(|principal| review.lines(principal))))?;
        bar.set_length(page.total.into());
        bar.set_position(page.examined.into());
        unchecked.extend(page.unchecked);
        request.marker = page.next_marker;
        if request.marker.is_empty() {
            break;
        }
    }
    // The file is passed on without standard error, so it must say itself what it lacks.
    print(&Vec::from_iter(unchecked.iter().map(|what| access_review::incomplete_line(what))))?;
    drop(bar);
    list.finish()?;
    unchecked.iter().for_each(|what| eprintln!("warning: not checked: {}", printable(what)));
    Ok(if unchecked.is_empty() { EXIT_SUCCESS } else { EXIT_INCOMPLETE })
}

/// Prints each user and role that can use a key, with its access paths and operations.
async fn show_key_users(key_id: &str, session: &CommandSession) -> anyhow::Result<()> {
    let (output, key) = (session.output, workflows::describe_key(session, key_id).await?);
    let mut list = ListPrinter::new(output, "users", &["WHO", "BY", "OPERATIONS"]);
    let shows_blocks = output.is_terminal() && !output.is_json();
    // Only these two lists wait for the end. They have those who may manage the key or rights.
    let (mut others, mut without_approval) = (Vec::new(), Vec::new());
    let (mut unchecked, mut marker) = (BTreeSet::new(), String::new());
    let needs_approval = loop {
        let page = key_users::page(session, &key, &marker);
        let page = with_spinner(output, "checking users and roles", page).await?;
        let waived = page.users.iter().filter(|user| !user.without_approval.is_empty());
        without_approval.extend(waived.map(|user| json!(user)));
        if !shows_blocks && !output.is_json() {
            page.users.iter().for_each(print_notes);
        }
        // Scripts take each entry of `users`, and each row of the table, for somebody who has access.
        let (users, rest): (Vec<_>, Vec<_>) =
            page.users.into_iter().partition(|user| !user.ways.is_empty());
        others.extend(rest);
        if shows_blocks {
            users.iter().try_for_each(|user| print_block(output, user))?;
        } else if output.is_json() {
            list.print_page(&users, |user| user, |_| [])?;
        } else {
            print_rows(&mut list, output, &users)?;
        }
        unchecked.extend(page.unchecked);
        marker = page.next_marker;
        if marker.is_empty() {
            break page.needs_approval;
        }
    };
    if output.is_json() {
        others.retain(KeyUser::can_get_access);
        return list.finish_with(&json!({
            "key_id": key.key_id, "one_step_away": others,
            "without_approval": without_approval, "unchecked": unchecked,
        }));
    }
    if shows_blocks {
        others.iter().try_for_each(|user| print_block(output, user))?;
    } else {
        list.finish()?;
    }
    if needs_approval {
        let exception = if without_approval.is_empty() { "" } else { ", except as shown" };
        eprintln!("note: a step that changes something needs a second person{exception}");
    }
    unchecked.iter().for_each(|what| eprintln!("note: not checked: {}", printable(what)));
    Ok(())
}

/// Prints on standard error what the table has no column for.
fn print_notes(user: &KeyUser) {
    let mut notes = Vec::from_iter(user.credential_problem.map(str::to_owned));
    notes.extend(steps(user).map(|(step, operations)| match operations.as_slice() {
        [] => format!("can get access {step}"),
        _ => format!("can call {} {step}", operations.join(", ")),
    }));
    notes.extend(waivers(user));
    for note in notes {
        eprintln!("note: {}", printable(&format!("{} {note}", user.name)));
    }
}

/// Returns each of a user's access paths to the key with its operations, and for a role a line
/// about who can assume it.
fn access_paths(user: &KeyUser) -> impl Iterator<Item = (String, Vec<String>)> {
    let assumed = Vec::from_iter(user.assumed_by.iter().map(String::as_str)).join(", ");
    let assumed = (!assumed.is_empty())
        .then(|| (format!("the role can be assumed by {assumed}"), Vec::new()));
    user.ways.clone().into_iter().chain(assumed)
}

/// Returns each step with which a user can get access, with the operations that it gains.
fn steps(user: &KeyUser) -> impl Iterator<Item = (String, Vec<String>)> {
    let as_administrator =
        user.is_administrator.then(|| (ADMINISTRATOR_STEP.to_owned(), Vec::new()));
    user.steps.clone().into_iter().chain(as_administrator)
}

/// Returns a line for each statement that waives the second person for a user.
fn waivers(user: &KeyUser) -> impl Iterator<Item = String> {
    user.without_approval.iter().map(|statement| format!("{WITHOUT_APPROVAL} ({statement})"))
}

/// Prints one row for each access path, for programs.
fn print_rows(list: &mut ListPrinter, output: Output, users: &[KeyUser]) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    for user in users {
        for (access_path, operations) in access_paths(user) {
            rows.push([user.name.clone(), access_path, operations.join(", ")]);
        }
    }
    list.print_page(
        &rows,
        |_| (),
        |row| row.each_ref().map(|text| output.cell(text, CellTone::Plain)),
    )
}

/// Prints a block for one user, for a terminal. A table row could be 300 characters wide.
fn print_block(output: Output, user: &KeyUser) -> anyhow::Result<()> {
    let problem =
        user.credential_problem.map(|problem| format!(" ({problem})")).unwrap_or_default();
    output.print_text(format!("{}{problem}", printable(&user.name)))?;
    let steps = steps(user).map(|(step, operations)| (format!("in one step: {step}"), operations));
    let waivers = waivers(user).map(|line| (line, Vec::new()));
    for (access_path, operations) in access_paths(user).chain(waivers).chain(steps) {
        output.print_text(format!("  {}", printable(&access_path)))?;
        let mut lines: Vec<String> = Vec::new();
        for operation in operations {
            match lines.last_mut() {
                Some(line) if line.len() + operation.len() < OPERATIONS_WIDTH => {
                    *line = format!("{line}, {operation}");
                }
                _ => lines.push(operation),
            }
        }
        lines.iter().try_for_each(|line| output.print_text(format!("    {}", printable(line))))?;
    }
    Ok(())
}
