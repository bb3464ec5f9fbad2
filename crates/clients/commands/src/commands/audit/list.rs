//! `strongroom audit list`: searches the audit log, and prints each page as it arrives.

use std::collections::BTreeSet;

use clap::Args;
use comfy_table::Cell;
use serde::Serialize;
use strongroom_admin_workflows::{
    csv,
    event_search::{self, EventSearch},
};
use strongroom_audit_export::JsonEvent;
use strongroom_client::proto::Event;

use super::{
    EventFilterArgs, HistoryFilterArgs, detail_text, outcome_text, outcome_tone, principal_text,
    signed, terminal::TerminalEventTable, warn_of_gaps,
};
use crate::{
    connect::CommandSession,
    output::{
        CellTone, Output,
        list::{CsvArg, ListPrinter},
        printable,
    },
    progress::with_spinner,
    times::time_text,
};

/// The titles of the table for a pipe or a file.
const TITLES: [&str; 7] =
    ["SEQUENCE", "TIME", "OPERATION", "OUTCOME", "PRINCIPAL", "KEY", "DETAIL"];

#[derive(Args)]
#[command(after_help = "\
Examples:
  strongroom audit list --since 1h --outcome refused
  strongroom audit list --tag tenant=acme --all --csv > acme.csv
  strongroom audit list --key-id orders --operation Decrypt,ReEncrypt \\
      --since yesterday --until today --all --csv > decryptions.csv")]
// The quickstart of version 0.12.0 shows `--principal`.
#[command(mut_arg("principal", |argument| argument.alias("principal")))]
pub(crate) struct ListArgs {
    #[command(flatten)]
    filter: EventFilterArgs,
    #[command(flatten)]
    history: HistoryFilterArgs,
    /// Only events that signed this file, or a digest like sha256:HEX; see `key record-digests`
    #[arg(long, value_name = "FILE")]
    signed: Option<std::path::PathBuf>,
    #[command(flatten)]
    csv: CsvArg,
    /// Maximum number of events
    #[arg(long, value_name = "N", default_value_t = 50,
        value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// List all matching events
    #[arg(long, conflicts_with_all = ["limit", "page_token"])]
    all: bool,
    /// List the oldest events first
    #[arg(long)]
    ascending: bool,
    /// Continue with the token that the previous page printed. Give the same filters again
    #[arg(long, value_name = "TOKEN", default_value = "")]
    page_token: String,
}

/// The fields that follow the events in the JSON output of `strongroom audit list`.
#[derive(Default, Serialize)]
struct SearchSummary {
    /// The `--page-token` with which the search continues, or empty if there are no more events.
    next_page_token: String,
    /// `false` if some events that may match could not be searched.
    complete: bool,
    /// The restores and forks in the searched part of the log, and where their events can be read.
    gaps: BTreeSet<String>,
}

pub(super) async fn run(args: ListArgs, session: &CommandSession) -> anyhow::Result<()> {
    let output = session.output;
    let mut list =
        ListPrinter::new(output, "events", &TITLES).with_csv(args.csv, &csv::events::COLUMNS)?;
    let is_for_terminal = output.is_terminal() && !output.is_json() && !args.csv.csv;
    let mut terminal = is_for_terminal.then(TerminalEventTable::default);
    let mut filter = args.filter.into_event_filter(args.history);
    if let Some(file) = &args.signed {
        filter.message_digests = signed::candidate_digests(file)?;
    }
    let stops_after_request = !filter.request_id.is_empty() && !args.all;
    let mut search = EventSearch::new(filter, args.ascending, args.page_token);
    let mut summary = SearchSummary { complete: true, ..<_>::default() };
    let wanted = if args.all { usize::MAX } else { args.limit as usize };
    let mut printed = 0;
    while printed < wanted {
        let next = search.next_page(session, wanted - printed);
        let Some(page) = with_spinner(output, "reading events", next).await? else { break };
        warn_of_gaps(&page);
        if args.signed.is_some() && page.unreadable_events > 0 {
            eprintln!(
                "note: only keys with `strongroom key record-digests KEY on` say what they sign"
            );
        }
        summary.complete &= !event_search::has_gaps(&page);
        summary.gaps.extend(page.gaps.into_iter().map(|gap| gap.message));
        // The events of one request are close together, and the rest of the log may be long.
        if stops_after_request && page.events.is_empty() && printed > 0 {
            summary.next_page_token.clear();
            break;
        }
        summary.next_page_token = page.next_page_token;
        printed += page.events.len();
        match &mut terminal {
            Some(table) => table.print_page(session, &page.events).await?,
            None => {
                let cells = |event: &Event| event_cells(output, event);
                list.print_page_with_csv(&page.events, JsonEvent::from, cells, csv::events::lines)?;
            }
        }
    }
    let warning = search.warning();
    summary.complete &= warning.is_none();
    match terminal {
        Some(table) => table.finish(output)?,
        None => list.finish_with(&summary)?,
    }
    super::note_deleted_keys(output, &search);
    warning.iter().for_each(|warning| eprintln!("warning: {}", printable(warning)));
    if !summary.next_page_token.is_empty() && !output.is_json() {
        let token = printable(&summary.next_page_token);
        eprintln!("There are more: use --all, or --page-token {token}");
    }
    Ok(())
}

fn event_cells(output: Output, event: &Event) -> [Cell; TITLES.len()] {
    [
        output.cell(event.sequence, CellTone::Plain),
        output.cell(time_text(event.committed_ms), CellTone::Plain),
        output.cell(&event.operation, CellTone::Plain),
        output.cell(outcome_text(event), outcome_tone(event)),
        output.cell(principal_text(event), CellTone::Plain),
        output.cell(&event.key_id, CellTone::Plain),
        output.cell(detail_text(event), CellTone::Faint),
    ]
}
