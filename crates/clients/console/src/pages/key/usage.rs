//! The usage charts of a key, computed from its newest audit events. Nothing is stored for them.

use std::collections::BTreeMap;

use strongroom_admin_workflows::events;
use strongroom_wire::v1::{Event, EventFilter};

use crate::{api::ConsoleApiClient, pages::audit, problem::ConsoleError, text};

/// The maximum number of events that the charts count.
const USAGE_EVENTS_MAX: u32 = 5000;
/// The minimum number of bars on the time axis.
const BARS_MIN: u64 = 12;
/// The maximum number of bars on the time axis of a key's usage chart.
const BARS_MAX: u64 = 40;
/// The number of series with their own colour. The style sheet has one more colour, for all others.
const SERIES_MAX: usize = 4;
/// The height of the highest bar.
const BAR_HEIGHT_MAX: f64 = 100.0;

const MINUTE_SECONDS: u64 = 60;
const HOUR_SECONDS: u64 = 60 * MINUTE_SECONDS;
const DAY_SECONDS: u64 = 24 * HOUR_SECONDS;
/// The durations in seconds that one bar can cover, apart from whole days.
const BAR_DURATIONS_SECONDS: [u64; 12] = [
    1,
    2,
    5,
    15,
    30,
    MINUTE_SECONDS,
    2 * MINUTE_SECONDS,
    5 * MINUTE_SECONDS,
    15 * MINUTE_SECONDS,
    HOUR_SECONDS,
    3 * HOUR_SECONDS,
    12 * HOUR_SECONDS,
];

/// The usage charts of a key, for the template `usage.html`.
#[derive(Default)]
pub(super) struct KeyUsageCharts {
    /// A sentence on what the charts cover, or why there are none.
    pub(super) summary: String,
    /// The charts of the key's operations over time: one by caller, and one by operation.
    pub(super) charts: Vec<StackedUsageChart>,
    /// The labels at both ends of the time axis.
    pub(super) ends: [String; 2],
}

/// A stacked bar chart of one key's operations over time, split by caller or by operation.
pub(super) struct StackedUsageChart {
    /// The chart's heading, such as "By caller".
    pub(super) title: &'static str,
    /// The filter of the audit log page that selects one series.
    pub(super) field: &'static str,
    /// The name and total of each series, most frequent first. The empty name stands for all
    /// others.
    pub(super) series: Vec<(String, u64)>,
    /// One bar for each interval on the time axis, oldest first.
    pub(super) bars: Vec<StackedBar>,
    /// The number of key operations in the highest bar, to which the chart is scaled.
    pub(super) highest: u64,
}

/// One bar of a key's usage chart: the operations in one interval of time.
pub(super) struct StackedBar {
    /// The start of the bar's interval and its total number of key operations, as text.
    pub(super) label: String,
    /// One segment for each caller or operation that occurs in the bar, from the bottom up.
    pub(super) parts: Vec<BarSegment>,
}

/// The segment that one series adds to a stacked bar.
pub(super) struct BarSegment {
    /// The index of the segment's series in the usage chart, which determines its colour.
    pub(super) series: usize,
    /// The y coordinate of the segment's upper edge in the usage chart, measured from the top.
    pub(super) top: f64,
    /// The segment's height in the usage chart, in proportion to its number of key operations.
    pub(super) height: f64,
}

/// An audit event with successful operations on the key.
struct Use<'a> {
    /// The audit event, which supplies the time, caller and operation for a key's usage chart.
    event: &'a Event,
    /// The number of the event's operations on this key. A batch can have several.
    count: u64,
}

/// The time axis of a key's usage charts, divided into bars of equal duration.
struct TimeAxis {
    /// The start of the usage chart's first bar, in Unix milliseconds.
    from_ms: u64,
    /// The duration that one bar of the usage chart covers.
    step_ms: u64,
    /// The number of bars in the usage chart.
    bars: u64,
}

impl KeyUsageCharts {
    /// Builds the charts from the key's newest audit events. If the search fails, its message
    /// replaces the charts.
    pub(super) async fn read(api: &ConsoleApiClient, key_id: &str) -> Result<Self, ConsoleError> {
        let filter = EventFilter {
            key_id: key_id.to_owned(),
            kind: "use".to_owned(),
            without_archive: true,
            ..<_>::default()
        };
        Ok(match audit::search(api, &filter, "", USAGE_EVENTS_MAX).await {
            Ok(found) => Self::of(&found.events, !found.next_page_token.is_empty()),
            Err(problem) => Self { summary: problem.shown()?, ..Self::default() },
        })
    }

    /// Builds the charts from the events in `found`, which are newest first.
    fn of(found: &[Event], has_older: bool) -> Self {
        let mut uses = Vec::new();
        let mut refused = 0;
        // Skip incomplete events: pruning spares the last operation of each key version, which
        // would stretch the time axis over a gap.
        for event in found.iter().filter(|event| event.complete) {
            let mut count = 0;
            for single in events::requested_operations(event) {
                if single.reason.is_empty() {
                    count += single.count;
                } else {
                    refused += single.count;
                }
            }
            uses.extend((count > 0).then_some(Use { event, count }));
        }

        let source = if has_older {
            format!(
                "the newest {} of this key; older ones were not read",
                text::plural(found.len() as u64, "event")
            )
        } else {
            "all events of this key that the nodes still keep".to_owned()
        };
        let left_out = not_counted(refused, found);
        let (Some(newest), Some(oldest)) = (uses.first(), uses.last()) else {
            let summary = match found.iter().find(|it| !it.complete && it.reason.is_empty()) {
                Some(last) => format!(
                    "It was last used on {} UTC. The nodes no longer have the details.",
                    text::time(last.committed_ms)
                ),
                None if has_older && found.is_empty() => "The search did not finish.".to_owned(),
                None => format!("There is no use in {source}.{left_out}"),
            };
            return Self { summary, ..Self::default() };
        };
        let (from_ms, to_ms) = (oldest.event.committed_ms, newest.event.committed_ms);
        let axis = TimeAxis::over(from_ms, to_ms);
        Self {
            summary: format!(
                "{} from {} to {} UTC, in {source}. Each bar is {}.{left_out}",
                text::plural(uses.iter().map(|it| it.count).sum(), "operation"),
                text::exact_time(from_ms),
                text::exact_time(to_ms),
                text::span(axis.step_ms),
            ),
            charts: vec![
                StackedUsageChart::new("By caller", "principal", &axis, &uses, audit::who),
                StackedUsageChart::new("By operation", "operation", &axis, &uses, |event| {
                    &event.operation
                }),
            ],
            ends: [axis.time(0), axis.time(axis.bars)],
        }
    }
}

/// Returns a sentence about what the charts leave out, or an empty string.
fn not_counted(refused: u64, found: &[Event]) -> String {
    let unreadable = found.iter().filter(|event| !event.complete).count() as u64;
    let kinds = [(refused, "failed operation"), (unreadable, "pruned or unreadable event")];
    let present = kinds.into_iter().filter(|(count, _)| *count > 0);
    let parts: Vec<_> = present.map(|(count, what)| text::plural(count, what)).collect();
    if parts.is_empty() { String::new() } else { format!(" Not counted: {}.", parts.join(" and ")) }
}

impl TimeAxis {
    /// Chooses a round duration for the bars, so that a usage chart covers this period with at most
    /// `BARS_MAX` of them.
    fn over(oldest_ms: u64, newest_ms: u64) -> Self {
        // Keep one bar spare, because the first begins at a round time.
        let least = (newest_ms - oldest_ms).div_ceil((BARS_MAX - 1) * 1000);
        let step = BAR_DURATIONS_SECONDS.into_iter().find(|step| *step >= least);
        let step_ms = step.unwrap_or(least.next_multiple_of(DAY_SECONDS)) * 1000;
        let from_ms = oldest_ms - oldest_ms % step_ms;
        Self { from_ms, step_ms, bars: ((newest_ms - from_ms) / step_ms + 1).max(BARS_MIN) }
    }

    /// Formats the time at which a bar of the usage chart begins, as precisely as the bars'
    /// duration requires.
    fn time(&self, bar: u64) -> String {
        let ms = self.from_ms + bar * self.step_ms;
        match self.step_ms / 1000 {
            0..MINUTE_SECONDS => text::exact_time(ms),
            MINUTE_SECONDS..DAY_SECONDS => text::time(ms),
            _ => text::date(ms),
        }
    }
}

impl StackedUsageChart {
    /// Counts a key's operations in each bar, with one series for each value that `name` returns.
    /// The rarest are combined.
    fn new(
        title: &'static str,
        field: &'static str,
        axis: &TimeAxis,
        uses: &[Use<'_>],
        name: fn(&Event) -> &str,
    ) -> Self {
        let mut totals = BTreeMap::<String, u64>::new();
        for it in uses {
            *totals.entry(name(it.event).to_owned()).or_default() += it.count;
        }
        let mut series = Vec::from_iter(totals);
        series.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        if series.len() > SERIES_MAX + 1 {
            let others = series.drain(SERIES_MAX..).map(|(_, count)| count).sum();
            series.push((String::new(), others));
        }

        let mut counts = vec![[0_u64; SERIES_MAX + 1]; axis.bars as usize];
        for it in uses {
            let bar = (it.event.committed_ms - axis.from_ms) / axis.step_ms;
            let own = series.iter().position(|(known, _)| known == name(it.event));
            counts[bar as usize][own.unwrap_or(SERIES_MAX)] += it.count;
        }
        let highest: u64 = counts.iter().map(|bar| bar.iter().sum()).max().unwrap_or(1);
        let bars =
            counts.iter().zip(0..).map(|(bar, at)| StackedBar::new(&axis.time(at), bar, highest));
        Self { title, field, series, bars: bars.collect(), highest }
    }
}

impl StackedBar {
    /// Stacks the counts of all series in one bar, scaled to the chart's `highest` bar.
    fn new(time: &str, counts: &[u64], highest: u64) -> Self {
        let total: u64 = counts.iter().sum();
        // Scale up a small bar, so that it is still visible.
        let scale = (BAR_HEIGHT_MAX / highest as f64).max(2.0 / total.max(1) as f64);
        let mut parts = Vec::new();
        let mut top = BAR_HEIGHT_MAX;
        for (series, count) in counts.iter().enumerate().filter(|(_, count)| **count > 0) {
            let height = *count as f64 * scale;
            top -= height;
            parts.push(BarSegment { series, top, height });
        }
        Self { label: format!("{time}: {total}"), parts }
    }
}

#[cfg(test)]
mod tests {
    use strongroom_wire::v1::EventItem;

    use super::*;

    const NOW_MS: u64 = 1_766_300_000_999;

    fn event(age_ms: u64, caller: &str) -> Event {
        Event {
            committed_ms: NOW_MS - age_ms,
            principal_name: caller.to_owned(),
            complete: true,
            ..Event::default()
        }
    }

    #[test]
    fn any_span_fits_the_axis() {
        for age_ms in (0..40).map(|power| 1 << power).chain([0, 39_000, 39_001]) {
            let usage = KeyUsageCharts::of(&[event(0, "a"), event(age_ms, "b")], false);
            let bars = &usage.charts[0].bars;
            assert!(bars.len() as u64 <= BARS_MAX, "{age_ms}");
            assert_eq!(bars.iter().flat_map(|bar| &bar.parts).count(), 2, "{age_ms}");
        }
    }

    #[test]
    fn only_successful_items_of_this_key_count_and_rare_callers_are_summed() {
        let failed = EventItem { reason: "KEY_DISABLED".to_owned(), ..<_>::default() };
        let foreign = EventItem { unmatched: true, ..<_>::default() };
        let items = vec![EventItem::default(), EventItem::default(), failed, foreign];
        let mut found = vec![Event { items, ..event(0, "z") }];
        found.extend(["a", "b", "c", "d", "e", "f"].map(|name| event(1000, name)));
        found.push(Event { complete: false, ..event(9_000_000, "pruned") });

        let usage = KeyUsageCharts::of(&found, true);
        let expected = [("z", 2), ("a", 1), ("b", 1), ("c", 1), ("", 3)];
        assert_eq!(usage.charts[0].series, expected.map(|(name, count)| (name.to_owned(), count)));
        assert_eq!(
            usage.summary,
            "8 operations from 2025-12-21 06:53:19 to 2025-12-21 06:53:20 UTC, in the newest 8 events \
             of this key; older ones were not read. Each bar is 1 second. Not counted: 1 failed operation \
             and 1 pruned or unreadable event."
        );
    }
}
