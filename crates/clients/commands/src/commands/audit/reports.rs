//! `strongroom audit stats`: counts audit events by key, caller or operation.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, ValueEnum};
use serde::Serialize;
use strongroom_admin_workflows::{event_search::EventSearch, events};
use strongroom_client::proto::Event;

use super::{EventFilterArgs, HistoryFilterArgs, principal_text};
use crate::{
    connect::CommandSession,
    output::{CellTone, list::ListPrinter},
    progress::with_spinner,
    times::time_text,
};

/// How many keys or callers get a row of their own. Callers can name any number of missing keys.
const NAMES_MAX: usize = 1_000_000;
/// The row that counts all further ones together.
const OTHERS: &str = "(others)";

#[derive(Args)]
#[command(after_help = "\
This reads every matching event, so limit the time range with --since.

Example:
  strongroom audit stats --by caller --key-id KEY --since yesterday")]
pub(crate) struct StatsArgs {
    /// Field to group the events by
    #[arg(long, value_name = "WHAT", default_value = "operation")]
    by: StatsGrouping,
    #[command(flatten)]
    filter: EventFilterArgs,
    #[command(flatten)]
    history: HistoryFilterArgs,
}

#[derive(Clone, Copy, ValueEnum)]
enum StatsGrouping {
    Key,
    Caller,
    Operation,
}

/// The totals for one key, caller or operation in the output of `strongroom audit stats`.
#[derive(Default, Serialize)]
struct EventCounts {
    /// The key id, caller or operation whose audit events are counted.
    name: String,
    /// The number of audit events. A batch counts as one.
    events: u64,
    /// The number of operations, counting each item of a batch.
    operations: u64,
    /// The number of operations that failed or were denied.
    refused: u64,
    /// The time of the latest audit event, in Unix milliseconds.
    last_ms: u64,
}

/// Adds an event to the counts. A batch counts as one event for each key, caller or operation in
/// it, and as one operation for each matching item.
fn count_event(
    counts: &mut BTreeMap<String, EventCounts>,
    names_max: usize,
    by: StatsGrouping,
    event: &Event,
) {
    let mut counted = BTreeSet::new();
    for single in events::single_operations(event) {
        let name = match by {
            StatsGrouping::Key => single.key_id,
            StatsGrouping::Caller => principal_text(event),
            StatsGrouping::Operation => single.operation,
        };
        // A re-encryption counts once, or once for each of its keys.
        let is_counted_with_destination =
            events::matched_destination(event, single).is_some_and(|destination| {
                !matches!(by, StatsGrouping::Key) || destination.key_id == name
            });
        if name.is_empty() || is_counted_with_destination {
            continue;
        }
        let name =
            if counts.len() < names_max || counts.contains_key(name) { name } else { OTHERS };
        let is_first = counted.insert(name);
        let count = counts.entry(name.to_owned()).or_default();
        count.events += u64::from(is_first);
        count.operations += single.count;
        count.refused += if single.reason.is_empty() { 0 } else { single.count };
        count.last_ms = count.last_ms.max(event.committed_ms);
    }
}

/// Runs `strongroom audit stats`: counts the matching events by key, caller or operation.
pub(super) async fn print_audit_stats(
    args: StatsArgs,
    session: &CommandSession,
) -> anyhow::Result<()> {
    let output = session.output;
    // Read from newest to oldest, so that the loop finishes although the log keeps growing.
    let mut search =
        EventSearch::new(args.filter.into_event_filter(args.history), false, String::new());
    let mut counts = BTreeMap::<String, EventCounts>::new();
    while let Some(page) =
        with_spinner(output, "reading events", search.next_page(session, usize::MAX)).await?
    {
        super::warn_of_gaps(&page);
        for event in &page.events {
            count_event(&mut counts, NAMES_MAX, args.by, event);
        }
    }
    super::note_deleted_keys(output, &search);
    if counts.len() > NAMES_MAX {
        eprintln!(
            "warning: only the {NAMES_MAX} that were active last have a row, and {OTHERS} counts the \
             rest. Narrow the search to see those"
        );
    }
    let mut counts: Vec<_> =
        counts.into_iter().map(|(name, count)| EventCounts { name, ..count }).collect();
    counts.sort_by_key(|count| std::cmp::Reverse(count.operations));
    let title = ["KEY", "CALLER", "OPERATION"][args.by as usize];
    let mut list =
        ListPrinter::new(output, "", &[title, "EVENTS", "OPERATIONS", "REFUSED", "LAST"])
            .with_number_columns(&[1, 2, 3]);
    let cells = |count: &EventCounts| {
        let cells = [
            count.name.clone(),
            count.events.to_string(),
            count.operations.to_string(),
            count.refused.to_string(),
            time_text(count.last_ms),
        ];
        cells.map(|text| output.cell(text, CellTone::Plain))
    };
    for page in counts.chunks(10_000) {
        list.print_page(page, |count| count, cells)?;
    }
    list.finish()
}

#[cfg(test)]
mod tests {
    use strongroom_client::proto::EventItem;

    use super::*;

    /// Returns the name, events and operations of each row, after a `ReEncryptBatch` of these keys.
    fn rows(keys: &[&str], by: StatsGrouping, names_max: usize) -> Vec<String> {
        let item = |key: &&str| EventItem { key_id: (*key).to_owned(), ..<_>::default() };
        let items = keys.iter().map(item).collect();
        let event = Event { operation: "ReEncryptBatch".to_owned(), items, ..<_>::default() };
        let mut counts = BTreeMap::new();
        count_event(&mut counts, names_max, by, &event);
        let row = |(name, count): (String, EventCounts)| {
            format!("{name} {} {}", count.events, count.operations)
        };
        counts.into_iter().map(row).collect()
    }

    #[test]
    fn a_re_encryption_counts_once_for_each_of_its_keys() {
        let keys = ["a", "a", "a", "b", "b", "b"];
        assert_eq!(rows(&keys, StatsGrouping::Key, 10), ["a 1 2", "b 1 2"]);
        assert_eq!(rows(&keys, StatsGrouping::Operation, 10), ["ReEncryptBatch 1 3"]);
    }

    #[test]
    fn names_beyond_the_limit_share_a_row_and_the_others_stay_exact() {
        let keys = ["a", "a", "b", "b", "c", "c", "d", "d", "a", "a"];
        assert_eq!(rows(&keys, StatsGrouping::Key, 2), ["(others) 1 2", "a 1 2", "b 1 1"]);
    }
}
