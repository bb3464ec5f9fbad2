//! `strongroom audit exposure`: reports what was done with leaked credentials, and prints the
//! commands that revoke what is still valid.

use clap::{ArgGroup, Args};
use strongroom_admin_workflows::exposure::{
    ExposureReport, KeyOperationSummary, SuspectedCompromise, investigate,
};
use strongroom_base::TokenId;
use strongroom_crypto::AccessKeyId;

use crate::{
    commands::{EXIT_SUCCESS, certificate, changes},
    connect::CommandSession,
    output::{CellTone, Output, align_right, printable},
    progress::with_spinner,
    times::{PointInTime, parse_point_in_time, time_text, unix_ms},
};

/// The exit code if some events could not be searched.
const EXIT_INCOMPLETE: u8 = 3;
/// The exit code of `--fail-if-open` if a command remains to be run, or a change is still open.
const EXIT_NOT_CLEAN: u8 = 4;
/// The maximum number of table rows for one key. JSON output contains all rows.
const ROWS_PER_KEY_MAX: usize = 200;

#[derive(Args)]
#[command(group(ArgGroup::new("suspected").required(true).multiple(true)), after_help = "\
The report also covers the users, roles, credentials and sessions that were created with the
stolen credentials. The command changes nothing. Each option may be repeated. The exit code is 3
if some events could not be searched. See docs/security/incident-response.md.

Example:
  strongroom audit exposure --access-key AKIAIOSFODNN7EXAMPLE --since 2d")]
pub(crate) struct ExposureArgs {
    /// Report on all credentials of this user, or all sessions of role/NAME or PROVIDER#SUBJECT
    #[arg(long, value_name = "NAME", group = "suspected", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    user: Vec<String>,
    /// Report on the access key with this id
    #[arg(long, value_name = "ID", group = "suspected")]
    access_key: Vec<String>,
    /// Report on the token with this id, as `token list` shows it
    #[arg(long, value_name = "ID", group = "suspected")]
    token_id: Vec<String>,
    /// Report on the certificate with this id, or in this file
    #[arg(long, value_name = "ID", group = "suspected")]
    certificate: Vec<String>,
    /// Earliest time of the theft: a timestamp like 2026-11-23T18:00:00Z, a date, or a duration ago
    /// like 2d
    #[arg(long, value_name = "TIME", value_parser = parse_point_in_time)]
    since: PointInTime,
    /// Print only the commands that revoke what is still valid; open changes, which need your
    /// review, go to standard error
    #[arg(long)]
    commands: bool,
    /// Accept the change with this id, because you made it or have dealt with its effects
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    accept: Vec<String>,
    /// Exit with 4 if anything is left to revoke, or a change is still open
    #[arg(long)]
    fail_if_open: bool,
}

/// Runs `strongroom audit exposure`: investigates the suspected credentials, prints the report, and
/// returns the exit code.
pub(super) async fn run(args: ExposureArgs, session: &CommandSession) -> anyhow::Result<u8> {
    let output = session.output;
    anyhow::ensure!(
        !(args.commands && output.is_json()),
        "choose either --commands or --output json"
    );
    anyhow::ensure!(args.since.0 <= unix_ms(), "--since is in the future");
    // Never include the value in an error message: the user may have passed the secret.
    anyhow::ensure!(
        args.access_key.iter().all(|id| AccessKeyId::parse(id).is_ok()),
        "--access-key takes an id, such as AKIA and 16 characters"
    );
    anyhow::ensure!(
        args.token_id.iter().all(|id| id.parse::<TokenId>().is_ok()),
        "--token-id takes an id from `strongroom token list`, or from `strongroom whoami` with that token"
    );
    let suspicion = SuspectedCompromise {
        principals: args
            .user
            .iter()
            .map(|name| name.trim_start_matches("https://").replacen("/#", "#", 1))
            .collect(),
        accepted: args.accept.iter().map(|id| id.trim().to_lowercase()).collect(),
        access_keys: args.access_key,
        tokens: args.token_id.iter().map(|id| id.to_lowercase()).collect(),
        certificates: args
            .certificate
            .iter()
            .map(|given| certificate::resolve_certificate_id(given))
            .collect::<Result<_, _>>()?,
        since_ms: args.since.0,
        now_ms: unix_ms(),
    };
    let report = with_spinner(output, "reading events", investigate(session, &suspicion)).await?;
    if output.is_json() {
        output.json(&report)?;
    } else {
        if !args.commands {
            print_exposure_report(output, &report)?;
        }
        report.commands.iter().try_for_each(|command| output.print_text(printable(command)))?;
        if args.commands {
            open_change_lines(&report).for_each(|line| eprintln!("{line}"));
        }
    }
    for warning in &report.warnings {
        eprintln!("warning: {}", printable(warning));
    }
    Ok(if !report.complete {
        EXIT_INCOMPLETE
    } else if args.fail_if_open && !report.clean {
        EXIT_NOT_CLEAN
    } else {
        EXIT_SUCCESS
    })
}

/// Formats the report's open changes as shell comments, so that nothing runs if somebody pipes both
/// output streams to a shell.
fn open_change_lines(report: &ExposureReport) -> impl Iterator<Item = String> {
    report.open.iter().flat_map(|open| {
        let reasons = open.reasons.iter().map(|reason| format!("##   {}", printable(reason)));
        let commands = open.commands.iter().map(|command| format!("# {command}"));
        [format!("## open: {}", changes::change_headline(&open.change))]
            .into_iter()
            .chain(reasons)
            .chain(commands)
    })
}

/// Prints what was done with leaked credentials as text: totals, key operations, changes and open
/// changes.
fn print_exposure_report(output: Output, report: &ExposureReport) -> anyhow::Result<()> {
    let refused = report.refused.iter().map(|(operation, count)| format!("{count} {operation}"));
    let facts = [
        (
            "key operations",
            vec![report.key_uses.iter().map(|row| row.count).sum::<u64>().to_string()],
        ),
        ("changes", vec![report.changes.len().to_string()]),
        ("refused", refused.collect()),
        ("addresses", report.source_addresses.iter().cloned().collect()),
        ("certificates", report.certificates.iter().cloned().collect()),
    ];
    let facts = facts.into_iter().filter(|(_, values)| !values.is_empty());
    output.show(&output.key_value_table(
        facts.map(|(name, values)| (name, output.cell(values.join(", "), CellTone::Plain))),
    ))?;
    show_key_operations(output, "Key operations", &report.key_uses)?;

    if !report.changes.is_empty() {
        output.print_text("\nChanges. Review each: the commands below don't restore earlier policies or settings.")?;
    }
    for change in &report.changes {
        let time = time_text(change.committed_ms);
        output.print_text(printable(&format!(
            "{:>6}  {time}  {}  {}  {}  (id {})",
            change.sequence, change.caller, change.operation, change.subject, change.id
        )))?;
        if !change.request.is_null() {
            output.print_text(format!("        {}", printable(&change.request.to_string())))?;
        }
        changes::print_property_changes(output, "        ", &change.differences)?;
    }
    show_key_operations(
        output,
        "Others whose access may have been changed",
        &report.uses_by_others,
    )?;
    if !report.open.is_empty() {
        output.print_text(
            "\nOpen changes. Weigh each command after a #, or accept the change by its id:",
        )?;
        open_change_lines(report).try_for_each(|line| output.print_text(line))?;
    }
    output.print_text(if report.clean && !report.key_uses.is_empty() {
        "\nNo command is left to run.\nThe report is clean.\n\
         The results of the key operations above stay exposed: see docs/security/incident-response.md, step 5."
    } else if report.clean {
        "\nNo command is left to run.\nThe report is clean."
    } else if !report.commands.is_empty() {
        "\nTo revoke what is still valid:"
    } else if !report.open.is_empty() {
        "\nThe report is not clean, because changes are open."
    } else {
        "\nNo command is left to run.\n\
         The report is not clean, because it can't cover everything. Check by hand what the warnings name."
    })
}

/// Prints a table of the key operations in an exposure report, with a limited number of rows for
/// each key.
fn show_key_operations(
    output: Output,
    title: &str,
    uses: &[KeyOperationSummary],
) -> anyhow::Result<()> {
    if uses.is_empty() {
        return Ok(());
    }
    output.print_text(format!("\n{title}:"))?;
    let mut table = output.table(["KEY", "OPERATION", "COUNT", "CONTEXT", "CALLER", "LAST"]);
    align_right(&mut table, &[2]);
    // Limit the rows for each key separately, so that a key with many contexts does not hide the
    // others.
    for of_key in uses.chunk_by(|one, other| one.key_id == other.key_id) {
        let key = if of_key[0].alias.is_empty() { &of_key[0].key_id } else { &of_key[0].alias };
        for row in of_key.iter().take(ROWS_PER_KEY_MAX) {
            let cells = [
                key,
                &row.operation,
                &row.count.to_string(),
                &row.context_text(),
                &row.caller,
                &time_text(row.last_ms),
            ];
            table.add_row(cells.map(|text| output.cell(text, CellTone::Plain)));
        }
        if of_key.len() > ROWS_PER_KEY_MAX {
            let more = format!("{} more rows with --output json", of_key.len() - ROWS_PER_KEY_MAX);
            table.add_row([key, "…", "", &more].map(|text| output.cell(text, CellTone::Faint)));
        }
    }
    output.show(&table)
}
