//! The table of audit events for a terminal: one line for each event, cut to the terminal's width,
//! with keys shown by alias.

use std::collections::BTreeSet;

use strongroom_admin_workflows::{events, names::Aliases};
use strongroom_client::proto::Event;
use unicode_width::UnicodeWidthStr as _;

use super::{detail_text, outcome_text, outcome_tone, principal_text};
use crate::{
    connect::CommandSession,
    output::{CellTone, Output, printable, write_all},
    progress::with_spinner,
    times::{time_text, unix_ms},
};

const EVENT_COLUMN_TITLES: [&str; 7] =
    ["EVENT", "TIME UTC", "OPERATION", "OUTCOME", "WHO", "KEY", "DETAIL"];
/// The index of the operation's column in the terminal's table of audit events.
const OPERATION_COLUMN: usize = 2;
/// The index of the outcome's column in the terminal's table of audit events.
const OUTCOME_COLUMN: usize = 3;
/// The index of the last column in the terminal's table of audit events, which gets the remaining
/// width.
const DETAIL_COLUMN: usize = 6;
/// The number of spaces between two columns.
const COLUMN_GAP: usize = 2;
/// The narrowest column width that is still useful.
const COLUMN_WIDTH_MIN: usize = 6;
/// The width to assume if the terminal does not report its size.
const WIDTH_DEFAULT: usize = 80;

/// The text of each cell for one audit event in the terminal's table.
type EventTableRow = [String; EVENT_COLUMN_TITLES.len()];

/// Prints audit events page by page, as a table that is cut to the terminal's width, with keys shown
/// by alias.
#[derive(Default)]
pub(super) struct TerminalEventTable {
    /// The widths of the columns under the last titles, or `None` before the first page.
    widths: Option<[usize; EVENT_COLUMN_TITLES.len()]>,
    /// Whether the text of a cell did not fit.
    is_cut: bool,
}

impl TerminalEventTable {
    pub(super) async fn print_page(
        &mut self,
        session: &CommandSession,
        events: &[Event],
    ) -> anyhow::Result<()> {
        if events.is_empty() {
            return Ok(());
        }
        let output = session.output;
        let keys = events.iter().flat_map(matched_key_ids).map(str::to_owned).collect();
        let aliases = with_spinner(output, "asking for aliases", Aliases::of(session, keys)).await;
        self.print_rows(output, &format_event_rows(events, &aliases), events)
    }

    pub(super) fn finish(mut self, output: Output) -> anyhow::Result<()> {
        if self.widths.is_none() {
            self.print_rows(output, &[], &[])?;
        }
        if self.is_cut {
            eprintln!("Cut to fit: --json shows everything.");
        }
        Ok(())
    }

    fn print_rows(
        &mut self,
        output: Output,
        rows: &[EventTableRow],
        events: &[Event],
    ) -> anyhow::Result<()> {
        let width = output.table(EVENT_COLUMN_TITLES).width().filter(|width| *width > 0);
        let widths = column_widths(rows, width.map_or(WIDTH_DEFAULT, usize::from));
        // Each page uses the width as well as it can, and repeats the titles if its columns differ.
        let has_titles = self.widths.replace(widths) != Some(widths);
        let titles: EventTableRow =
            std::array::from_fn(|at| truncate_to_width(EVENT_COLUMN_TITLES[at], widths[at]));
        let mut table = output.table(titles.each_ref().map(String::as_str));
        for (row, event) in rows.iter().zip(events) {
            table.add_row(row.iter().enumerate().map(|(at, text)| {
                let tone = match at {
                    OUTCOME_COLUMN => outcome_tone(event),
                    DETAIL_COLUMN => CellTone::Faint,
                    _ => CellTone::Plain,
                };
                output.cell(truncate_to_width(text, widths[at]), tone)
            }));
            self.is_cut |= row.iter().zip(widths).any(|(text, width)| text.width() > width);
        }
        if widths[DETAIL_COLUMN] == 0
            && let Some(column) = table.column_mut(DETAIL_COLUMN)
        {
            column.set_constraint(comfy_table::ColumnConstraint::Hidden);
        }
        let lines = table.lines().skip(usize::from(!has_titles));
        write_all(
            lines.map(|line| line.trim_end().to_owned() + "\n").collect::<String>().as_bytes(),
        )
    }
}

/// Returns the ids of an event's keys that matched the search. A batch or a `ReEncrypt` can have
/// several.
fn matched_key_ids(event: &Event) -> BTreeSet<&str> {
    events::single_operations(event)
        .map(|single| single.key_id)
        .filter(|id| !id.is_empty())
        .collect()
}

/// Formats audit events as rows of the terminal's table. The date is left out if all are from
/// today.
fn format_event_rows(events: &[Event], aliases: &Aliases) -> Vec<EventTableRow> {
    let day = |ms: u64| ms / 86_400_000;
    let are_of_today = events.iter().all(|event| day(event.committed_ms) == day(unix_ms()));
    let row = |event: &Event| {
        let time = time_text(event.committed_ms).replace('T', " ").replace('Z', "");
        let clock = time.rsplit(' ').next().unwrap_or_default();
        let name = |id| match aliases.alias(id) {
            "" => id,
            alias => alias,
        };
        let names: Vec<_> = matched_key_ids(event).into_iter().map(name).collect();
        [
            event.sequence.to_string().as_str(),
            if are_of_today { clock } else { &time },
            &event.operation,
            outcome_text(event),
            principal_text(event),
            &names.join(","),
            &detail_with_context_first(event),
        ]
        .map(printable)
    };
    events.iter().map(row).collect()
}

/// Formats an event's details with the encryption context first, because it is the most informative
/// part and the end may be cut off.
fn detail_with_context_first(event: &Event) -> String {
    let mut rest = event.clone();
    let context = std::mem::take(&mut rest.encryption_context);
    let pairs = context.iter().map(|(key, value)| format!("{key}={value} "));
    pairs.chain([detail_text(&rest)]).collect::<String>().trim_end().to_owned()
}

/// Computes column widths that fit into `total`. The widest name column shrinks first, and the
/// sequence number and time only on a very narrow screen. The details get the remaining width.
fn column_widths(rows: &[EventTableRow], total: usize) -> [usize; EVENT_COLUMN_TITLES.len()] {
    let mut widths: [usize; EVENT_COLUMN_TITLES.len()] = std::array::from_fn(|at| {
        rows.iter().map(|row| row[at].width()).fold(EVENT_COLUMN_TITLES[at].len(), usize::max)
    });
    // Count a gap after the last column too, because colour codes can prevent it from being
    // trimmed.
    let used =
        |widths: &[usize]| widths[..DETAIL_COLUMN].iter().map(|it| it + COLUMN_GAP).sum::<usize>();
    for (first, least) in [(OPERATION_COLUMN, COLUMN_WIDTH_MIN), (0, 1)] {
        while used(&widths) > total
            && let Some(widest) =
                widths[first..DETAIL_COLUMN].iter_mut().max().filter(|it| **it > least)
        {
            *widest -= 1;
        }
    }
    let rest = total.saturating_sub(used(&widths) + COLUMN_GAP);
    widths[DETAIL_COLUMN] = if rest < COLUMN_WIDTH_MIN { 0 } else { rest };
    widths
}

/// Shortens the text of a table cell to `width` terminal columns, ending with an ellipsis if it is
/// cut.
fn truncate_to_width(text: &str, width: usize) -> String {
    if text.width() <= width {
        return text.to_owned();
    }
    let beginnings = text.char_indices().map(|(at, _)| &text[..at]);
    let longest = beginnings.take_while(|beginning| beginning.width() < width).last();
    longest.map(|beginning| format!("{beginning}…")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_characters_count_twice() {
        assert_eq!(
            [6, 5, 4, 1, 0].map(|width| truncate_to_width("鍵鍵鍵", width)),
            ["鍵鍵鍵", "鍵鍵…", "鍵…", "…", ""]
        );
    }
}
