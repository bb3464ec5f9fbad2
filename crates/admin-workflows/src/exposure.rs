//! What somebody did with stolen credentials, and with all that they created.
//!
//! It only reads. `trails` follows the credentials through the audit log, `report` sums their events up,
//! and `remedies` finds out what is still valid.

mod remedies;
mod report;
mod trails;

use std::collections::BTreeSet;

pub use self::report::{Change, KeyUse, Report};
use strongroom_operations::Trace;

use self::trails::Trails;
use crate::{
    Calls,
    events::{self, SingleOperation},
    names,
    v1::*,
};

/// What may be in the wrong hands, and since when.
#[derive(Default)]
pub struct Suspicion {
    /// Users or roles, by name or id.
    pub principals: Vec<String>,
    /// Ids of access keys.
    pub access_keys: Vec<String>,
    /// Ids of tokens.
    pub tokens: Vec<String>,
    /// Ids of certificates.
    pub certificates: Vec<String>,
    /// Unix milliseconds.
    pub since_ms: u64,
    /// The present, for the expiry of sessions.
    pub now_ms: u64,
}

/// Reads the audit log, and the present state of what it finds there.
///
/// # Errors
///
/// Those of the calls; a refusal if a user is unknown.
pub async fn investigate<C: Calls>(calls: &C, suspicion: &Suspicion) -> Result<Report, C::Error> {
    let mut search = Search::begin(calls).await?;
    let mut report = Report::default();
    let mut trails = Trails::of(suspicion);
    let mut counted = BTreeSet::new();
    while let Some(trail) = trails.next_trail() {
        let mut has_events = false;
        search
            .each(trail.filter(), |event| {
                has_events = true;
                trails.note_credentials(&trail, event);
                if trail.leads_to(event) && counted.insert(event.sequence) {
                    trails.follow(event);
                    report.add(event);
                }
            })
            .await?;
        if !has_events
            && suspicion.principals.contains(&trail.principal)
            && let Some(problem) = names::misspelt(calls, &trail.filter()).await
        {
            return Err(C::refusal(problem));
        }
    }

    // The intruder may have other credentials, which only these changes have made useful.
    let mut counted_items = BTreeSet::new();
    for ((key_id, principal), from_ms) in std::mem::take(&mut trails.opened) {
        let filter =
            EventFilter { key_id, principal, from_ms, kind: "use".to_owned(), ..<_>::default() };
        search
            .each(filter, |event| {
                if !counted.contains(&event.sequence) {
                    // A batch can match several of these searches, each with other items.
                    let is_new = |single: &SingleOperation<'_>| {
                        counted_items.insert((event.sequence, single.item))
                    };
                    report.add_uses(event, events::operations(event).filter(is_new), true);
                }
            })
            .await?;
    }
    for id in suspicion.credentials().filter(|id| !trails.owners.contains_key(*id)) {
        report.warnings.insert(format!("no event of this time has {id}: check the id"));
        if id.starts_with("ASIA") {
            trails.gaps.insert("calls of a session from GetSessionToken have the access key that began it: search by that, or by user".to_owned());
        }
    }
    report.warnings.extend(trails.loose_ends());
    report.commands = remedies::commands(&mut search, suspicion, &trails).await?;
    report.finish(search.gaps.into_iter().chain(trails.gaps).collect());
    let aliases = names::Aliases::of(calls, report.key_ids()).await;
    report.name_keys(&aliases);
    Ok(report)
}

impl Suspicion {
    fn credentials(&self) -> impl Iterator<Item = &String> {
        self.access_keys.iter().chain(&self.tokens).chain(&self.certificates)
    }
}

/// Searches of the audit log as it was at one moment.
struct Search<'a, C> {
    calls: &'a C,
    /// Just after the newest event, by the cluster's time.
    to_ms: u64,
    /// What could not be searched.
    gaps: BTreeSet<String>,
}

impl<'a, C: Calls> Search<'a, C> {
    async fn begin(calls: &'a C) -> Result<Self, C::Error> {
        let newest =
            calls.call(ListEventsRequest { limit: 1, ..<_>::default() }).await?.events.pop();
        Ok(Self {
            calls,
            to_ms: newest.map_or(0, |event| event.committed_ms + 1),
            gaps: BTreeSet::new(),
        })
    }

    /// Visits the events that match, oldest first.
    async fn each(
        &mut self,
        filter: EventFilter,
        mut visit: impl FnMut(&Event),
    ) -> Result<(), C::Error> {
        let filter = Some(EventFilter { to_ms: self.to_ms, ..filter });
        let mut request =
            ListEventsRequest { filter, limit: 1000, ascending: true, ..<_>::default() };
        loop {
            let page = self.calls.call(request.clone()).await?;
            if !page.searched_items {
                return Err(C::refusal(
                    "a node is older than version 0.10.0: upgrade the cluster".to_owned(),
                ));
            }
            page.events.iter().for_each(&mut visit);
            self.note_gaps(&page);
            if page.next_page_token.is_empty() {
                return Ok(());
            }
            request.page_token = page.next_page_token;
        }
    }

    fn note_gaps(&mut self, page: &ListEventsResponse) {
        if page.lacks_events {
            self.gaps
                .insert("some events of this time were pruned, and are in no archive".to_owned());
        }
        if page.unreadable_events > 0 || page.events.iter().any(|event| !event.complete) {
            self.gaps.insert("some events can't be decrypted, or are too old to name their token or certificate: search by user, too".to_owned());
        }
        for history in &page.lost_histories {
            self.gaps.insert(format!("a restore left out later events: see `strongroom audit list --lost-history {history}`"));
        }
    }
}

/// Whether the event belongs among the changes, if it succeeded: all but a key operation that leaves nothing
/// but its result.
fn is_change(event: &Event) -> bool {
    let is_lasting = |trace: &Trace| match trace {
        Trace::BucketChange => changes_bucket(event),
        // The key operations show what was fetched.
        Trace::KnownMaterial => false,
        Trace::Change | Trace::NewMaterial | Trace::Upkeep | Trace::Credential => true,
    };
    event.kind != "use" || Trace::of(events::operation(event)).iter().any(is_lasting)
}

/// Whether a request to a gateway is about a bucket itself, and does more than read.
fn changes_bucket(event: &Event) -> bool {
    let action = value(event, "action");
    let reads = action.starts_with("s3:Get") || action.starts_with("s3:List");
    !reads && !value(event, "resource").contains('/')
}

/// A parameter or public fact of an event; empty if it has none.
fn value<'a>(event: &'a Event, name: &str) -> &'a str {
    event.parameters.get(name).or(event.detail.get(name)).map_or("", String::as_str)
}

/// The request of an event; `null` if it has none.
fn request(event: &Event) -> serde_json::Value {
    serde_json::from_str(&event.request).unwrap_or_default()
}
