//! Puts changes into sentences, for the command line and the console.
//!
//! The journal records a request for approval like any other change, under the operation that was
//! requested. A headline therefore says whether somebody asked for, approved, rejected or did it.

mod properties;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use strongroom_base::KeyId;
use strongroom_operations::{JournalProperty, ObjectKind, Operation};

use super::{
    ChangeHistoryEntry, PropertyChange, entry::OUTCOME_UNKNOWN, read_journal, sentence::Sentence,
};
use crate::{
    Calls, changes,
    names::{self, Aliases, CONCURRENT_CALLS_MAX},
    optional::{self, Optional},
    v1::*,
};

/// The maximum number of keys whose aliases are looked up. Each takes a call.
const ALIAS_LOOK_UPS_MAX: usize = 500;

/// One change in words.
pub struct DescribedChange {
    /// When the change was made, in Unix milliseconds.
    pub time_ms: u64,
    /// Who asked for, approved, rejected or did what.
    pub headline: Sentence,
    /// What came of it.
    pub details: Vec<ChangeDetail>,
}

/// One effect of a change.
pub struct ChangeDetail {
    /// Such as "attached the policy shop to the user bob".
    pub text: Sentence,
    /// The diff, if a policy document has changed.
    pub diff: Vec<String>,
}

impl From<Sentence> for ChangeDetail {
    fn from(text: Sentence) -> Self {
        Self { text, diff: Vec::new() }
    }
}

/// A request for approval, as the journal has recorded it.
struct ApprovalRequest {
    operation: String,
    author: Sentence,
}

/// What is needed to put a list of changes into words, besides each change itself.
#[derive(Default)]
pub struct ChangeWording {
    /// An alias of each key that has a known one, by the key's id.
    aliases: BTreeMap<String, String>,
    /// The requests by their object, `approval/ID`. An id always stands for the same request.
    requests: BTreeMap<String, ApprovalRequest>,
    /// What each request that is still pending would do, by its object.
    pending_titles: BTreeMap<String, String>,
}

impl ChangeWording {
    /// Uses only what the entries themselves contain. They must be in the order of their times.
    #[must_use]
    pub fn of(entries: &[ChangeHistoryEntry]) -> Self {
        let mut wording = Self::default();
        let mut targets = BTreeMap::new();
        for entry in entries {
            wording.note_requests(entry);
            for change in entry.differences.iter().filter(|change| is_alias_target(change)) {
                let alias = change.object.trim_start_matches("alias/");
                let last_target = change.present.as_ref().or(change.after.as_ref());
                if let Some(key) = last_target.or(change.before.as_ref()) {
                    targets.insert(alias, key);
                }
            }
        }
        // Each alias names only its last key. This also finds the aliases of deleted keys.
        let aliases = targets.into_iter().rev();
        wording.aliases = aliases.map(|(alias, key)| (key.clone(), alias.to_owned())).collect();
        wording
    }

    /// Like [`Self::of`], and asks the cluster for aliases and for requests. What the caller may
    /// not read is left out.
    pub async fn look_up<C: Calls>(calls: &C, entries: &[ChangeHistoryEntry]) -> Self {
        let mut wording = Self::of(entries);
        let newest_first = || entries.iter().rev().flat_map(|entry| &entry.differences);

        let mut keys = BTreeSet::new();
        for id in newest_first().flat_map(key_ids) {
            if keys.len() < ALIAS_LOOK_UPS_MAX {
                keys.insert(id.to_owned());
            }
        }
        let aliases = Aliases::of(calls, keys.clone()).await;
        for id in keys {
            let alias = aliases.alias(&id);
            if !alias.is_empty() {
                wording.aliases.insert(id, alias.to_owned());
            }
        }

        let approvals = newest_first().filter(|change| is_of_approval(change));
        let approvals = BTreeSet::from_iter(approvals.map(|change| change.object.clone()));
        if !approvals.is_empty() {
            wording.look_up_requests(calls, &approvals).await;
        }
        wording
    }

    /// Reads what the requests with these objects were for.
    async fn look_up_requests<C: Calls>(&mut self, calls: &C, objects: &BTreeSet<String>) {
        let pending = optional::look_up(calls, ListPendingChangesRequest {}).await.ok().flatten();
        for change in pending.unwrap_or_default().changes {
            let object = ObjectKind::Approval.object(&change.change_id);
            if objects.contains(&object) {
                let title = changes::title_of(&Optional(calls), &change).await;
                self.pending_titles.insert(object, title);
            }
        }
        // A list of one person's changes has approvals, but not the requests of the others.
        let mut searches = Vec::new();
        for object in objects {
            if !self.requests.contains_key(object) && searches.len() < CONCURRENT_CALLS_MAX {
                let request = ListChangesRequest { object: object.clone(), ..<_>::default() };
                searches.push(read_journal(calls, request, 100));
            }
        }
        for found in join_all(searches).await {
            for change in &found.ok().flatten().unwrap_or_default().changes {
                self.note_requests(&ChangeHistoryEntry::from(change));
            }
        }
    }

    fn note_requests(&mut self, entry: &ChangeHistoryEntry) {
        for change in entry.differences.iter().filter(|change| is_request(change)) {
            let request =
                ApprovalRequest { operation: entry.operation.clone(), author: author(entry) };
            self.requests.insert(change.object.clone(), request);
        }
    }

    /// Puts one of the entries into words.
    #[must_use]
    pub fn describe(&self, entry: &ChangeHistoryEntry) -> DescribedChange {
        let (approvals, mut effects): (Vec<_>, Vec<_>) =
            entry.differences.iter().partition(|change| is_of_approval(change));
        let (who, operation) = (author(entry), operation_name(&entry.operation));
        let find = |is_wanted: fn(&PropertyChange) -> bool| {
            approvals.iter().copied().find(|change| is_wanted(change))
        };
        let mut details = Vec::<ChangeDetail>::new();
        // A new request also clears away those that have expired, which is nobody's decision.
        let headline = if let Some(request) = find(is_request) {
            details.push(
                self.fate(request, "it takes effect once it is approved and completed").into(),
            );
            Sentence::new("{} asked for {}", [who, operation])
        } else if let Some(approval) = find(is_approval) {
            details.push(self.fate(approval, "it takes effect once it is completed").into());
            Sentence::new("{} approved {}", [who, self.request(approval)])
        } else if entry.operation == Operation::RejectChange.name() && !approvals.is_empty() {
            let rejected = approvals.iter().filter(|change| has(change, JournalProperty::Exists));
            let mut rejected = Vec::from_iter(rejected.map(|change| self.request(change)));
            let what = match rejected.len() {
                1 => rejected.remove(0),
                count => Sentence::value(format!("{count} requests")),
            };
            details.extend(rejected.into_iter().map(ChangeDetail::from));
            Sentence::new("{} rejected {}", [who, what])
        } else if let Some(approver) = approvals.iter().find_map(|change| used_approver(change)) {
            Sentence::new("{} did {}, approved by {}", [who, operation, principal(approver)])
        } else if effects.iter().all(|change| change.after.as_deref() == Some(OUTCOME_UNKNOWN)) {
            // The journal has no effect of this call, so it may have been a mere request.
            Sentence::new("{} called {}", [who, operation])
        } else {
            Sentence::new("{} did {}", [who, operation])
        };
        // An object is created before anything else happens to it.
        effects
            .sort_by_key(|change| !has(change, JournalProperty::Exists) || change.before.is_some());
        details.extend(effects.into_iter().filter_map(|change| self.describe_property(change)));
        if !entry.missing.is_empty() {
            details.push(Sentence::value(entry.missing.as_str()).into());
        }
        DescribedChange { time_ms: entry.time_ms, headline, details }
    }

    /// Names the request that a change of an approval is about.
    fn request(&self, change: &PropertyChange) -> Sentence {
        match self.requests.get(&change.object) {
            Some(ApprovalRequest { operation, author }) => Sentence::new(
                "the request of {} for {}",
                [author.clone(), operation_name(operation)],
            ),
            None => {
                let id = change.object.trim_start_matches("approval/");
                Sentence::new("the request {}", [Sentence::value(id)])
            }
        }
    }

    /// Says what has become of a request, with the words `if_pending` if it is still pending.
    fn fate(&self, change: &PropertyChange, if_pending: &str) -> Sentence {
        // The same request can be made again under its id, but then it has another expiry.
        if change.present != change.after {
            return Sentence::new("the request no longer waits", []);
        }
        let id = change.object.trim_start_matches("approval/");
        let title = self.pending_titles.get(&change.object).map_or(id, String::as_str);
        let link = Sentence::name(ObjectKind::Approval, title, Some(id));
        Sentence::new("{}: {}", [Sentence::new(if_pending, []), link])
    }

    /// Names a key by its alias, or else by its id.
    fn key(&self, id: &str) -> Sentence {
        // A team sees `(another key)` in place of the id of a key that is not its own.
        if id.parse::<KeyId>().is_err() {
            return Sentence::value(id);
        }
        let label = self.aliases.get(id).map_or(id, String::as_str);
        Sentence::new("the key {}", [Sentence::name(ObjectKind::Key, label, Some(id))])
    }
}

fn has(change: &PropertyChange, property: JournalProperty) -> bool {
    change.property == property.name()
}

fn is_alias_target(change: &PropertyChange) -> bool {
    has(change, JournalProperty::AliasTarget)
}

fn is_of_approval(change: &PropertyChange) -> bool {
    matches!(ObjectKind::split(&change.object), Some((ObjectKind::Approval, _)))
}

/// Whether the change stores a new request for approval.
fn is_request(change: &PropertyChange) -> bool {
    is_of_approval(change) && has(change, JournalProperty::Exists) && change.after.is_some()
}

/// Whether the change gives a request its approver.
fn is_approval(change: &PropertyChange) -> bool {
    has(change, JournalProperty::Approver) && change.after.is_some()
}

/// Returns the ARN of the approver, if the change uses an approval up.
fn used_approver(change: &PropertyChange) -> Option<&str> {
    change.before.as_deref().filter(|_| has(change, JournalProperty::Approver))
}

/// Returns the ids of the keys that a change names.
fn key_ids(change: &PropertyChange) -> impl Iterator<Item = &str> {
    let targets = change.before.iter().chain(&change.after).filter(|_| is_alias_target(change));
    let ids = change.object.strip_prefix("key/").into_iter().chain(targets.map(String::as_str));
    ids.filter(|id| id.parse::<KeyId>().is_ok())
}

fn operation_name(operation: &str) -> Sentence {
    Sentence::value(if operation == Operation::RequestPlan.name() { "a plan" } else { operation })
}

/// Names who has made a change.
fn author(entry: &ChangeHistoryEntry) -> Sentence {
    let kind = if entry.caller.starts_with("role/") { ObjectKind::Role } else { ObjectKind::User };
    Sentence::name(kind, &entry.author(), Some(&entry.principal_id))
}

/// Names a principal by its ARN. A later principal can have the same one, so it gets no id.
fn principal(arn: &str) -> Sentence {
    Sentence::value(names::principal(arn))
}
