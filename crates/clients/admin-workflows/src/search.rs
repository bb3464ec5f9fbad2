//! Searches the audit log for reports, and extracts common facts from its events.

use std::collections::BTreeSet;

use strongroom_operations::{Operation as Op, SideEffect};

use crate::{Calls, events, v1::*};

/// Searches the audit log as it was at one moment, and collects warnings about events that are
/// missing.
pub(crate) struct AuditLogSearch<'a, C> {
    /// The cluster connection through which pages of audit events are requested.
    pub(crate) calls: &'a C,
    /// The end of the searched period: just after the newest event, by the cluster's clock.
    to_ms: u64,
    /// Warnings about events that could not be searched.
    pub(crate) gaps: BTreeSet<String>,
}

impl<'a, C: Calls> AuditLogSearch<'a, C> {
    /// Creates a search that covers the audit log up to its newest event at this moment.
    pub(crate) async fn begin(calls: &'a C) -> Result<Self, C::Error> {
        let page = calls.events_page(ListEventsRequest { limit: 1, ..<_>::default() }).await?;
        let to_ms = page.events.last().map_or(0, |event| event.committed_ms + 1);
        Ok(Self::until(calls, to_ms))
    }

    /// Creates a search that covers the audit events before `to_ms`.
    pub(crate) fn until(calls: &'a C, to_ms: u64) -> Self {
        Self { calls, to_ms, gaps: BTreeSet::new() }
    }

    /// Calls `visit` for each event that matches `filter`, oldest first.
    pub(crate) async fn for_each_event(
        &mut self,
        filter: EventFilter,
        mut visit: impl FnMut(&Event),
    ) -> Result<(), C::Error> {
        let filter = Some(EventFilter { to_ms: self.to_ms, ..filter });
        let mut request =
            ListEventsRequest { filter, limit: 1000, ascending: true, ..<_>::default() };
        loop {
            let page = self.calls.events_page(request.clone()).await?;
            page.events.iter().for_each(&mut visit);
            self.note_gaps(&page);
            if page.next_page_token.is_empty() {
                return Ok(());
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Adds a warning if a page of results reports audit events that were pruned, are unreadable,
    /// or were left out by a restore or a fork.
    fn note_gaps(&mut self, page: &ListEventsResponse) {
        if page.lacks_events {
            self.gaps
                .insert("some events of this time were pruned, and are in no archive".to_owned());
        }
        if page.unreadable_events > 0 || page.events.iter().any(|event| !event.complete) {
            self.gaps.insert("some events can't be decrypted, or are too old to name their token or certificate: search by user, too".to_owned());
        }
        self.gaps.extend(page.gaps.iter().map(|gap| gap.message.clone()));
        for history in &page.lost_histories {
            self.gaps.insert(format!("a restore left out later events: see `strongroom audit list --lost-history {history}`"));
        }
    }
}

/// Returns `true` if the event counts as a change when it succeeds. That is every event except a
/// key operation with no lasting effect.
pub(crate) fn is_change(event: &Event) -> bool {
    let is_lasting = |side_effect: &SideEffect| match side_effect {
        SideEffect::BucketChange => changes_bucket(event),
        // The report's list of key operations already shows what was fetched.
        SideEffect::KnownMaterial => false,
        SideEffect::Change(..)
        | SideEffect::NewMaterial
        | SideEffect::Upkeep
        | SideEffect::Credential => true,
    };
    event.kind != "use" || SideEffect::of_operation(events::operation(event)).iter().any(is_lasting)
}

/// Returns `true` if an S3 gateway request changes a bucket itself, as opposed to reading it or
/// acting on an object.
fn changes_bucket(event: &Event) -> bool {
    let action = value(event, "action");
    let reads = action.starts_with("s3:Get") || action.starts_with("s3:List");
    !reads && !value(event, "resource").contains('/')
}

/// Returns a parameter or public detail of an event by name, or an empty string if it has none.
pub(crate) fn value<'a>(event: &'a Event, name: &str) -> &'a str {
    event.parameters.get(name).or(event.detail.get(name)).map_or("", String::as_str)
}

/// Parses the request that an event recorded. Returns JSON `null` if it has none.
pub(crate) fn request(event: &Event) -> serde_json::Value {
    serde_json::from_str(&event.request).unwrap_or_default()
}

/// Formats who made an event's call: a user, a role session, a certificate, or the cluster.
pub(crate) fn caller(event: &Event) -> String {
    match (&*event.principal_name, value(event, "caller_session_name")) {
        ("", _) if event.principal_id.is_empty() && event.certificate_id.is_empty() => {
            "the cluster".to_owned()
        }
        ("", _) if event.principal_id.is_empty() => format!("certificate {}", event.certificate_id),
        ("", _) => event.principal_id.clone(),
        (name, "") => name.to_owned(),
        (role, session) => format!("role/{role}/{session}"),
    }
}

/// Formats the names and ids of what an event changed or created.
pub(crate) fn subject(event: &Event) -> String {
    let named = ["target", "access_key_id", "token", "grant", "ssh_serial", "change", "name"]
        .map(|name| value(event, name));
    let bucket = ["action", "resource"].map(|name| value(event, name));
    let bucket = bucket.into_iter().filter(|_| events::has_operation(event, Op::AccessObject));
    let parts: Vec<_> = [&*event.key_id]
        .into_iter()
        .chain(named)
        .chain(bucket)
        .filter(|part| !part.is_empty())
        .collect();
    parts.join(" ")
}
