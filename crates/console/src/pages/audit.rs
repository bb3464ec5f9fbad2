//! The audit log: a list with filters, which can follow new events; one event, and the proof that it is in the log.
//!
//! The browser checks the proof itself: it computes the root from the event's record, and compares it with the roots
//! that the nodes report.

use std::collections::HashMap;

use askama::Template;
use axum::{
    Json,
    extract::Path,
    response::{IntoResponse as _, Response},
};
use data_encoding::HEXLOWER;
use http::Uri;
use serde::Serialize;
use strongroom_operations::Operation;
use strongroom_wire::v1::{
    Event, EventFilter, GetEventProofRequest, ListEventsRequest, NodeStatusRequest,
};

use crate::{
    app::SiteNode,
    form::Form,
    pages::{Choice, Frame, html},
    problem::{Answer, Problem},
    text,
    visitor::Visitor,
};

/// Events of one page.
const EVENTS: u32 = 50;
/// Uses that the charts count.
const COUNTED: u32 = 1000;
/// Bars of a chart.
const BARS: usize = 10;

/// An event in a list.
pub(crate) struct Row {
    pub(crate) event: Event,
}

impl Row {
    pub(crate) fn new(event: Event) -> Self {
        Self { event }
    }

    pub(crate) fn who(&self) -> &str {
        match (self.event.principal_name.as_str(), self.event.principal_id.as_str()) {
            ("", "") => "–",
            ("", id) => id,
            (name, _) => name,
        }
    }

    pub(crate) fn outcome(&self) -> &str {
        if self.event.reason.is_empty() { &self.event.outcome } else { &self.event.reason }
    }

    pub(crate) fn is_good(&self) -> bool {
        self.event.outcome == "success"
    }

    /// Facts, names and encryption context.
    pub(crate) fn details(&self) -> String {
        let event = &self.event;
        let facts = event.detail.iter().chain(&event.parameters).chain(&event.encryption_context);
        facts.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(", ")
    }
}

#[derive(Template)]
#[template(path = "audit.html")]
struct Page {
    frame: Frame,
    rows: Vec<Row>,
    query: Query,
    next: String,
    problem: String,
    /// Sequence number from which on new events are shown.
    following: u64,
    charts: Vec<Chart>,
}

#[derive(Template)]
#[template(path = "audit_rows.html")]
struct Rows {
    rows: Vec<Row>,
}

/// Who or what appears how often.
struct Chart {
    title: &'static str,
    field: &'static str,
    bars: Vec<(String, usize)>,
}

impl Chart {
    fn new(title: &'static str, field: &'static str, names: impl Iterator<Item = String>) -> Self {
        let mut counts = HashMap::<String, usize>::new();
        for name in names.filter(|name| !name.is_empty()) {
            *counts.entry(name).or_default() += 1;
        }
        let mut bars: Vec<_> = counts.into_iter().collect();
        bars.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        bars.truncate(BARS);
        Self { title, field, bars }
    }

    fn highest(&self) -> usize {
        self.bars.first().map_or(1, |(_, count)| *count)
    }
}

/// What the list shows, as its URL says.
struct Query {
    key: String,
    principal: String,
    operation: String,
    outcome: String,
    kind: String,
    request: String,
    page: String,
    charts: bool,
}

impl Query {
    fn read(uri: &Uri) -> Self {
        let form = Form::parse(uri.query().unwrap_or_default().as_bytes());
        let text = |name: &str| form.trimmed(name).to_owned();
        Self {
            key: text("key"),
            principal: text("principal"),
            operation: text("operation"),
            outcome: text("outcome"),
            kind: text("kind"),
            request: text("request"),
            page: text("page"),
            charts: form.has("charts"),
        }
    }

    fn filter(&self) -> EventFilter {
        let operations = Some(self.operation.clone()).filter(|name| !name.is_empty());
        EventFilter {
            key_id: self.key.clone(),
            principal: self.principal.clone(),
            operations: operations.into_iter().collect(),
            outcome: self.outcome.clone(),
            kind: self.kind.clone(),
            request_id: self.request.clone(),
            ..EventFilter::default()
        }
    }

    /// The same events, from a page on.
    fn link(&self, page: &str) -> String {
        self.link_with("page", page)
    }

    /// The same events with another value of a field, from the first page on.
    fn link_with(&self, field: &str, value: &str) -> String {
        let mut query = form_urlencoded::Serializer::new(String::new());
        for (name, present) in [
            ("key", &*self.key),
            ("principal", &self.principal),
            ("operation", &self.operation),
            ("outcome", &self.outcome),
            ("kind", &self.kind),
            ("request", &self.request),
            ("page", ""),
        ] {
            let value = if name == field { value } else { present };
            if !value.is_empty() {
                query.append_pair(name, value);
            }
        }
        format!("?{}", query.finish())
    }

    fn operations(&self) -> Vec<Choice> {
        let mut names: Vec<_> = Operation::ALL.iter().map(|operation| operation.name()).collect();
        names.sort_unstable();
        let names = names.into_iter().map(|name| (name, name));
        Choice::of([("", "Any operation")].into_iter().chain(names), &self.operation)
    }

    fn kinds(&self) -> Vec<Choice> {
        let kinds = [
            ("", "Any kind"),
            ("use", "Uses of keys"),
            ("denial", "Denials"),
            ("administration", "Administration"),
            ("ceremony", "Ceremony"),
        ];
        Choice::of(kinds, &self.kind)
    }

    fn outcomes(&self) -> Vec<Choice> {
        let outcomes = [("", "Any outcome"), ("success", "Success"), ("refused", "Refused")];
        Choice::of(outcomes, &self.outcome)
    }
}

/// The list, newest first.
pub(crate) async fn page(visitor: Visitor, uri: Uri) -> Answer {
    let query = Query::read(&uri);
    let (mut rows, mut next, mut problem) = (Vec::new(), String::new(), String::new());
    let mut charts = Vec::new();
    let limit = if query.charts { COUNTED } else { EVENTS };
    let mut filter = query.filter();
    if query.charts {
        "use".clone_into(&mut filter.kind);
    }
    let request = ListEventsRequest {
        filter: Some(filter),
        limit,
        page_token: query.page.clone(),
        ascending: false,
    };
    match visitor.api.ask(request).await {
        Ok(answer) if query.charts => {
            let rows: Vec<_> = answer.events.into_iter().map(Row::new).collect();
            charts = vec![
                Chart::new("Uses by key", "key", rows.iter().map(|row| row.event.key_id.clone())),
                Chart::new(
                    "Uses by caller",
                    "principal",
                    rows.iter().map(|row| row.who().to_owned()),
                ),
            ];
        }
        Ok(answer) => {
            rows = answer.events.into_iter().map(Row::new).collect();
            next = answer.next_page_token;
        }
        Err(status) => problem = Problem::from(status).shown()?,
    }
    let following = visitor.api.ask(NodeStatusRequest {}).await?.audit_size;
    let next = if next.is_empty() { next } else { query.link(&next) };
    let frame = Frame::of(&visitor);
    Ok(html(&Page { frame, rows, query, next, problem, following, charts })?)
}

/// Rows for events from a sequence number on: a page that follows the log asks for them.
pub(crate) async fn rows(visitor: Visitor, uri: Uri) -> Result<Response, Problem> {
    let from = Form::parse(uri.query().unwrap_or_default().as_bytes());
    let from = from.text("from").parse().unwrap_or_default();
    let part = visitor.api.events_from(Query::read(&uri).filter(), from).await?;
    let mut events = part.events;
    events.reverse();
    let rows = html(&Rows { rows: events.into_iter().map(Row::new).collect() })?;
    Ok(([("x-next-sequence", part.next_sequence.to_string())], rows).into_response())
}

#[derive(Template)]
#[template(path = "event.html")]
struct EventPage {
    frame: Frame,
    row: Row,
    nodes: Vec<SiteNode>,
}

/// One event.
pub(crate) async fn event(visitor: Visitor, Path(sequence): Path<String>) -> Answer {
    let sequence = sequence.parse::<u64>();
    let sequence = sequence.map_err(|_| Problem::not_found("there is no such event"))?;
    let part = visitor.api.events_from(EventFilter::default(), sequence).await?;
    let event = part.events.into_iter().find(|event| event.sequence == sequence);
    let event = event.ok_or_else(|| Problem::not_found("there is no such event"))?;
    let (frame, nodes) = (Frame::of(&visitor), visitor.app.nodes());
    Ok(html(&EventPage { frame, row: Row::new(event), nodes })?)
}

/// A proof in a form that a script reads. Numbers are text: a script would round large ones.
#[derive(Serialize)]
struct Proof {
    sequence: String,
    committed_ms: String,
    record: String,
    path: Vec<String>,
    tree_size: String,
}

/// The proof that an event is in the log of `size` events.
pub(crate) async fn proof(
    visitor: Visitor,
    Path(sequence): Path<u64>,
    uri: Uri,
) -> Result<Response, Problem> {
    let query = Form::parse(uri.query().unwrap_or_default().as_bytes());
    let tree_size = query.text("size").parse().unwrap_or_default();
    let proof = visitor.api.ask(GetEventProofRequest { sequence, tree_size }).await?;
    Ok(Json(Proof {
        sequence: proof.sequence.to_string(),
        committed_ms: proof.committed_ms.to_string(),
        record: HEXLOWER.encode(&proof.record),
        path: proof.audit_path.iter().map(|hash| HEXLOWER.encode(hash)).collect(),
        tree_size: proof.tree_size.to_string(),
    })
    .into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_has_the_most_frequent_names_first() {
        let names = ["b", "a", "b", "", "c", "a", "b"].map(str::to_owned);
        let chart = Chart::new("", "", names.into_iter());
        assert_eq!(chart.bars, [("b".into(), 3), ("a".into(), 2), ("c".into(), 1)]);
        assert_eq!(chart.highest(), 3);
    }

    #[test]
    fn the_next_page_has_the_same_filter() {
        let uri: Uri = "/console/audit?key=a%20b&kind=use&page=x".parse().unwrap();
        let query = Query::read(&uri);
        assert_eq!((&*query.filter().key_id, &*query.filter().kind), ("a b", "use"));
        assert_eq!(query.link("y"), "?key=a+b&kind=use&page=y");
        assert_eq!(query.link_with("principal", "ann"), "?key=a+b&principal=ann&kind=use");
    }
}
