//! The audit log pages: a filtered list that can follow new events, and a single event with the
//! proof that it is in the log.
//!
//! The browser checks the proof itself: it computes the Merkle root from the audit record, and
//! compares it with the roots that the nodes report.

mod export;
mod query;

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use askama::Template;
use axum::{
    Json,
    extract::Path,
    response::{IntoResponse as _, Response},
};
use data_encoding::HEXLOWER;
use http::Uri;
use serde::Serialize;
use strongroom_admin_workflows::{
    denials::{self, DenialExplanation},
    event_search::EventSearch,
    events,
    names::{self, Aliases},
};
use strongroom_wire::v1::{
    Event, EventFilter, GetEventProofRequest, ListEventsResponse, NodeStatusRequest,
};

pub(crate) use self::export::export;
use self::query::AuditPageQuery;
use crate::{
    api::ConsoleApiClient,
    app::ConsoleNodeInfo,
    form::Form,
    pages::{PageFrame, html},
    problem::{ConsoleError, PageResult},
    text,
    visitor::Visitor,
};

/// How long a page searches before it shows what it has found.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(3);
/// The number of events on one page.
const EVENTS_PER_PAGE: u32 = 50;
/// The number of key operation events that the charts count.
const CHARTED_EVENTS_MAX: u32 = 1000;
/// The maximum number of bars in a chart.
const CHART_BARS_MAX: usize = 10;

/// Returns the name or id of an event's caller, or a dash if it has none.
pub(super) fn who(event: &Event) -> &str {
    match (event.principal_name.as_str(), event.principal_id.as_str()) {
        ("", "") => "–",
        ("", id) => id,
        (name, _) => name,
    }
}

/// An audit event as a row of a table.
pub(crate) struct AuditEventRow {
    /// The audit event that this table row shows.
    pub(crate) event: Event,
    /// The alias of the event's key, or empty if it has none.
    pub(crate) alias: String,
}

impl AuditEventRow {
    /// Returns the URL of the event's own page in the console. It names the key, for visitors who
    /// may read only that key's events.
    pub(crate) fn link(&self) -> String {
        let Event { sequence, key_id, items, .. } = &self.event;
        let mut keys = [key_id].into_iter().chain(items.iter().map(|item| &item.key_id));
        let query = keys.find(|id| !id.is_empty()).map(|id| format!("?key={id}"));
        format!("/console/audit/{sequence}{}", query.unwrap_or_default())
    }

    /// Converts audit events to table rows, and looks up the aliases of their keys and the names of
    /// the principals that they are about.
    pub(crate) async fn all(api: &ConsoleApiClient, mut events: Vec<Event>) -> Vec<Self> {
        let mut named = HashMap::new();
        for id in events.iter_mut().filter_map(|event| event.detail.get_mut("principal")) {
            if !named.contains_key(id) {
                // A visitor who may not look up principals sees their ids, and causes only one
                // denial.
                let Ok(found) = names::find_principal(api, id).await else { break };
                named.insert(
                    id.clone(),
                    found.map_or_else(|| id.clone(), |it| names::principal(&it.arn)),
                );
            }
            *id = named[id].clone();
        }
        let aliases =
            Aliases::of(api, events.iter().map(|event| event.key_id.clone()).collect()).await;
        events
            .into_iter()
            .map(|event| Self { alias: aliases.alias(&event.key_id).to_owned(), event })
            .collect()
    }

    /// Returns the name or id of the event's caller, or a dash if it has none.
    pub(crate) fn who(&self) -> &str {
        who(&self.event)
    }

    /// Returns the event's outcome, or the reason for its failure, in lower-case words.
    pub(crate) fn outcome(&self) -> String {
        let name = if self.event.reason.is_empty() {
            events::display_outcome(&self.event)
        } else {
            &self.event.reason
        };
        name.replace('_', " ").to_lowercase()
    }

    /// Returns the event's details as pairs of name and value, formatted for display.
    pub(crate) fn facts(&self) -> Vec<(String, String)> {
        let facts = events::display_facts(&self.event);
        facts.map(|(name, value)| text::fact(name, value)).collect()
    }

    /// Returns `true` if the event is the denial of one request, which its page explains.
    pub(crate) fn is_single_denial(&self) -> bool {
        self.event.kind == "denial" && !events::is_refusal_counts(&self.event)
    }

    /// Returns `true` if the event's request succeeded.
    pub(crate) fn is_good(&self) -> bool {
        events::display_outcome(&self.event) == "success"
    }

    /// Returns the event's details and encryption context as short lines for the table.
    pub(crate) fn details(&self) -> Vec<String> {
        // Abbreviate ids. The event's own page shows them in full.
        let short = |value: String| match value.get(..9).and_then(|it| it.strip_suffix('-')) {
            Some(first) if !names::is_alias(&names::key(&value)) && value.len() == 36 => {
                format!("{first}…")
            }
            _ => value,
        };
        let facts =
            self.facts().into_iter().map(|(name, value)| format!("{name}: {}", short(value)));
        let context =
            self.event.encryption_context.iter().map(|(name, value)| format!("{name}={value}"));
        facts.chain(context).chain(events::display_refusal_counts(&self.event)).collect()
    }
}

/// The console page that shows the filtered audit log, as a table or as charts.
#[derive(Template)]
#[template(path = "audit.html")]
struct AuditLogPage {
    /// The layout around the audit log: navigation, identity and notice.
    frame: PageFrame,
    /// The matching audit events on this page, newest first.
    rows: Vec<AuditEventRow>,
    /// The filters that the visitor has chosen.
    query: AuditPageQuery,
    /// The link to the page of older events, or empty if there is none.
    next: String,
    /// The number of older events that were not searched yet.
    remaining: u64,
    /// An error or warning about the search to show, or empty.
    problem: String,
    /// Whether the search failed, in which case an empty list would be misleading.
    has_failed: bool,
    /// The sequence number from which the page follows new events.
    following: u64,
    /// The bar charts of key operations by key and by caller, if the visitor asked for charts.
    charts: Vec<TopUsageChart>,
    /// Whether the search for the charts ran out of time, so that they lack events.
    is_cut_short: bool,
    /// The aliases of the keys in the charts.
    aliases: Aliases,
}

/// The HTML table rows of new audit events, which a page that follows the log polls for.
#[derive(Template)]
#[template(path = "audit_rows.html")]
struct AuditRowsFragment {
    /// The new audit events, newest first.
    rows: Vec<AuditEventRow>,
}

/// A bar chart of the keys or callers with the most key operations.
struct TopUsageChart {
    /// The chart's heading, such as "Operations by key".
    title: &'static str,
    /// The audit log filter that a bar's link sets: `key` or `principal`.
    field: &'static str,
    /// The key id or caller name of each bar with its number of operations, highest first.
    bars: Vec<(String, usize)>,
}

impl TopUsageChart {
    /// Sums the operation counts by key or caller, and keeps the highest as bars.
    fn new(
        title: &'static str,
        field: &'static str,
        names: impl Iterator<Item = (String, u64)>,
    ) -> Self {
        let mut counts = HashMap::<String, usize>::new();
        for (name, count) in names.filter(|(name, _)| !name.is_empty()) {
            *counts.entry(name).or_default() += usize::try_from(count).unwrap_or(1);
        }
        let mut bars: Vec<_> = counts.into_iter().collect();
        bars.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        bars.truncate(CHART_BARS_MAX);
        Self { title, field, bars }
    }

    /// Returns the number of operations in the longest bar, to which the chart is scaled.
    fn highest(&self) -> usize {
        self.bars.first().map_or(1, |(_, count)| *count)
    }
}

/// Returns up to `limit` matching events, newest first. It makes several calls if few events match,
/// and stops after a time limit.
pub(super) async fn search(
    api: &ConsoleApiClient,
    filter: &EventFilter,
    page: &str,
    limit: u32,
) -> Result<ListEventsResponse, ConsoleError> {
    let search = &mut EventSearch::new(filter.clone(), false, page.to_owned());
    collect_events(api, search, limit).await
}

/// Continues a search until it has `limit` events, or its time is up.
async fn collect_events(
    api: &ConsoleApiClient,
    search: &mut EventSearch,
    limit: u32,
) -> Result<ListEventsResponse, ConsoleError> {
    let began = Instant::now();
    let mut found = ListEventsResponse::default();
    while let Some(page) = search.next_page(api, limit as usize - found.events.len()).await? {
        found.events.extend(page.events);
        found.lacks_events |= page.lacks_events;
        found.unreadable_events += page.unreadable_events;
        found.lost_histories.extend(page.lost_histories);
        found.gaps.extend(page.gaps);
        found.next_page_token = page.next_page_token;
        found.remaining_events = page.remaining_events;
        if found.events.len() >= limit as usize || began.elapsed() > SEARCH_TIME_MAX {
            break;
        }
    }
    Ok(found)
}

/// Shows the filtered audit log, newest first.
pub(crate) async fn page(visitor: Visitor, uri: Uri) -> PageResult {
    let (api, query) = (&visitor.api, AuditPageQuery::read(&uri));
    let following = api.send(NodeStatusRequest {}).await?.audit_size;
    let (rows, next, problem, charts, aliases) = <_>::default();
    let mut page = AuditLogPage {
        frame: PageFrame::of(&visitor),
        rows,
        query,
        next,
        remaining: 0,
        has_failed: false,
        problem,
        following,
        charts,
        is_cut_short: false,
        aliases,
    };
    if let Err(problem) = page.fill(api).await {
        page.has_failed = true;
        let lacks_key =
            problem.is_denied() && page.query.key.is_empty() && page.query.tag.is_empty();
        page.problem = problem.shown()?;
        if lacks_key && !visitor.session.who.team.is_empty() {
            "In a team, a lead reads the events of its keys: enter them below."
                .clone_into(&mut page.problem);
        }
    }
    Ok(html(&page)?)
}

impl AuditLogPage {
    /// Searches the audit log with the page's filters, and fills in its rows or charts and any
    /// warning.
    async fn fill(&mut self, api: &ConsoleApiClient) -> Result<(), ConsoleError> {
        let mut filter = self.query.filter()?;
        if self.query.charts {
            "use".clone_into(&mut filter.kind);
        }
        let mut search = EventSearch::new(filter.clone(), false, self.query.page.clone());
        let limit = if self.query.charts { CHARTED_EVENTS_MAX } else { EVENTS_PER_PAGE };
        let found = collect_events(api, &mut search, limit).await?;
        if let Some(note) = search.deleted_keys_note() {
            self.problem = format!("Note that {note}.");
        }
        if let Some(warning) = search.warning() {
            self.problem = format!("So far, {warning}.");
        }
        if let Some(gap) = found.gaps.last() {
            self.problem = format!("This search is incomplete, because {}.", gap.message);
        }
        if let Some(history) = found.lost_histories.first() {
            self.problem = format!(
                "The cluster was restored. To see archived events that are newer than its backup, run: \
                 strongroom audit list --lost-history {history}"
            );
        }
        if found.unreadable_events > 0 {
            self.problem = format!(
                "{} may match, but can't be decrypted or lack the field.",
                text::plural(found.unreadable_events.into(), "more event")
            );
        }
        if found.lacks_events {
            "Some events of this time were pruned, and are in no archive."
                .clone_into(&mut self.problem);
        }
        if self.query.charts {
            self.is_cut_short = !found.next_page_token.is_empty()
                && found.events.len() < CHARTED_EVENTS_MAX as usize;
            let rows: Vec<_> = found
                .events
                .into_iter()
                .map(|event| AuditEventRow { event, alias: String::new() })
                .collect();
            let keys = TopUsageChart::new(
                "Operations by key",
                "key",
                rows.iter()
                    .flat_map(|row| events::single_operations(&row.event))
                    .map(|single| (single.key_id.to_owned(), single.count)),
            );
            let callers = TopUsageChart::new(
                "Operations by caller",
                "principal",
                rows.iter().map(|row| {
                    (
                        row.who().to_owned(),
                        events::requested_operations(&row.event).map(|single| single.count).sum(),
                    )
                }),
            );
            self.aliases =
                Aliases::of(api, keys.bars.iter().map(|(id, _)| id.clone()).collect()).await;
            self.charts = vec![keys, callers];
        } else {
            self.rows = AuditEventRow::all(api, found.events).await;
            if !found.next_page_token.is_empty() {
                self.remaining = found.remaining_events;
                self.next =
                    self.query.with_fixed_start(filter.from_ms).link(&found.next_page_token);
            }
        }
        Ok(())
    }
}

/// Returns the table rows for the events from a sequence number on. A page that follows the log
/// polls this.
pub(crate) async fn rows(visitor: Visitor, uri: Uri) -> Result<Response, ConsoleError> {
    let from = Form::from_query(&uri);
    let from = from.text("from").parse().unwrap_or_default();
    let part = visitor.api.events_from(AuditPageQuery::read(&uri).filter()?, from).await?;
    let mut events = part.events;
    events.reverse();
    let rows = html(&AuditRowsFragment { rows: AuditEventRow::all(&visitor.api, events).await })?;
    Ok(([("x-next-sequence", part.next_sequence.to_string())], rows).into_response())
}

/// The console page that shows one audit event in full.
#[derive(Template)]
#[template(path = "event.html")]
struct EventPage {
    /// The layout around an audit event's page: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// The audit event to show, with its key's alias.
    row: AuditEventRow,
    /// The cluster's nodes, against whose audit logs the browser checks the event's inclusion
    /// proof.
    nodes: Vec<ConsoleNodeInfo>,
    /// Why the event's request was denied and how to allow it, if it was denied.
    denial: Option<DenialExplanation>,
}

/// Shows one audit event, with an explanation if its request was denied.
pub(crate) async fn event(visitor: Visitor, Path(sequence): Path<String>) -> PageResult {
    let event = find_event(&visitor, &sequence).await?;
    let frame =
        PageFrame::for_key(&visitor, &denials::with_first_refused_item(event.clone()).key_id).await;
    let nodes = visitor.app.nodes();
    let denial = denials::explain(&visitor.api, &event).await;
    let row = AuditEventRow::all(&visitor.api, vec![event]).await.remove(0);
    Ok(html(&EventPage { frame, row, nodes, denial })?)
}

/// An event's inclusion proof, as JSON for the page's script. Numbers are strings, because
/// JavaScript would round large ones.
#[derive(Serialize)]
struct InclusionProofJson {
    /// The audit event's sequence number, in decimal.
    sequence: String,
    /// When the audit event was committed, in Unix milliseconds.
    committed_ms: String,
    /// The stored audit record whose inclusion is proved, in hexadecimal.
    record: String,
    /// The hashes of the Merkle audit path from the record to the root, in hexadecimal.
    path: Vec<String>,
    /// The number of records in the audit log for which the proof holds.
    tree_size: String,
}

/// Returns the proof that an event is in the audit log at the `size` given in the query.
pub(crate) async fn proof(
    visitor: Visitor,
    Path(sequence): Path<u64>,
    uri: Uri,
) -> Result<Response, ConsoleError> {
    let query = Form::from_query(&uri);
    let tree_size = query.text("size").parse().unwrap_or_default();
    let proof = visitor.api.send(GetEventProofRequest { sequence, tree_size }).await?;
    Ok(Json(InclusionProofJson {
        sequence: proof.sequence.to_string(),
        committed_ms: proof.committed_ms.to_string(),
        record: HEXLOWER.encode(&proof.record),
        path: proof.audit_path.iter().map(|hash| HEXLOWER.encode(hash)).collect(),
        tree_size: proof.tree_size.to_string(),
    })
    .into_response())
}

/// Fetches the event with this sequence number. A visitor who may read only one key's events must
/// have that key in the query.
pub(crate) async fn find_event(visitor: &Visitor, sequence: &str) -> Result<Event, ConsoleError> {
    let missing = || ConsoleError::not_found("there is no such event");
    let sequence = sequence.parse::<u64>().map_err(|_| missing())?;
    let filter = EventFilter { key_id: visitor.query.text("key").to_owned(), ..<_>::default() };
    let part = visitor.api.events_from(filter, sequence).await?;
    part.events.into_iter().find(|event| event.sequence == sequence).ok_or_else(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_has_the_most_frequent_names_first() {
        let names = ["b", "a", "b", "", "c", "a", "b"].map(str::to_owned);
        let chart = TopUsageChart::new("", "", names.into_iter().map(|name| (name, 1)));
        assert_eq!(chart.bars, [("b".into(), 3), ("a".into(), 2), ("c".into(), 1)]);
        assert_eq!(chart.highest(), 3);
    }
}
