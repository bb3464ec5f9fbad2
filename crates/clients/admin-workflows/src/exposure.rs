//! Investigates what an intruder did with stolen credentials, and with all credentials created from
//! them.
//!
//! The investigation only reads. `trails` follows the credentials through the audit log, and
//! `report` summarises their events. The journal of changes shows what is still in force: `verdict`
//! uses it to decide which changes are open, and `reliance` finds those who benefited from a
//! change. `remedies` builds the commands for sessions, and for changes without a journal entry.

mod reliance;
mod remedies;
mod report;
mod trails;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};

pub use self::report::{ExposureReport, IntruderChange, KeyOperationSummary, OpenChange};
use self::{reliance::AdministrationTimeline, trails::CredentialTrails};
use crate::{
    Calls,
    history::{
        self,
        plan::{self, ReplayDirection},
        short_change_id,
    },
    lock_out, names,
    search::{AuditLogSearch, is_change, request, value},
    v1::{self, Event, EventFilter, ListChangesRequest},
};

/// The input of an exposure investigation: which credentials may be stolen, and since when.
#[derive(Clone, Default)]
pub struct SuspectedCompromise {
    /// The suspected users or roles, by name or id, or people from an identity provider as
    /// `PROVIDER#SUBJECT`.
    pub principals: Vec<String>,
    /// The ids of the suspected access keys.
    pub access_keys: Vec<String>,
    /// The ids of the suspected tokens.
    pub tokens: Vec<String>,
    /// The ids of the suspected certificates.
    pub certificates: Vec<String>,
    /// The earliest time of the theft, in Unix milliseconds.
    pub since_ms: u64,
    /// The current time in Unix milliseconds, which determines whether sessions have expired.
    pub now_ms: u64,
    /// The ids of the changes that a person has reviewed and accepted.
    pub accepted: BTreeSet<String>,
}

impl SuspectedCompromise {
    /// Returns the ids of all suspected access keys, tokens and certificates.
    fn credential_ids(&self) -> impl Iterator<Item = &String> {
        self.access_keys.iter().chain(&self.tokens).chain(&self.certificates)
    }
}

/// The working state of one exposure investigation.
struct ExposureInvestigation<'a, C> {
    /// The credentials that may be stolen, and the earliest time of the theft.
    suspicion: &'a SuspectedCompromise,
    /// The audit log search that finds the intruder's events, and collects warnings about missing
    /// ones.
    search: AuditLogSearch<'a, C>,
    /// Tracks the stolen credentials and those created from them, whose audit events are the
    /// intruder's.
    trails: CredentialTrails,
    /// The sequence numbers of the audit events attributed to the intruder.
    intruder_sequences: BTreeSet<u64>,
    /// The short ids of the intruder's changes.
    intruder_change_ids: BTreeSet<String>,
    /// The intruder's changes that a person must still undo or accept, by short change id.
    open: BTreeMap<String, OpenChange>,
    /// The findings so far about what the intruder did.
    report: ExposureReport,
}

/// Reports what the suspected credentials did, from the audit log, the journal of changes, and the
/// current state of what they touched.
///
/// # Errors
///
/// Fails if a call does, or if a suspected user is unknown.
pub async fn investigate<C: Calls>(
    calls: &C,
    suspicion: &SuspectedCompromise,
) -> Result<ExposureReport, C::Error> {
    let mut resolved = suspicion.clone();
    for name in resolved.principals.iter_mut().filter(|name| !name.contains('#')) {
        *name = names::searched_principal(calls, name).await?;
    }
    let suspicion = &resolved;
    let mut investigation = ExposureInvestigation {
        suspicion,
        search: AuditLogSearch::begin(calls).await?,
        trails: CredentialTrails::of(suspicion),
        intruder_sequences: BTreeSet::new(),
        intruder_change_ids: BTreeSet::new(),
        open: BTreeMap::new(),
        report: ExposureReport::default(),
    };
    // Read the journal after the search has fixed its end, so that it has entries for all events
    // that are searched.
    let request = ListChangesRequest { from_ms: suspicion.since_ms, ..<_>::default() };
    let journal = history::read_journal(calls, request, usize::MAX).await?;
    investigation
        .report
        .warnings
        .extend(journal.is_none().then(|| history::NO_JOURNAL_WARNING.to_owned()));
    let gaps = journal.iter().flat_map(|journal| &journal.gaps);
    investigation.search.gaps.extend(gaps.map(|gap| gap.message.clone()));
    let journal = journal.unwrap_or_default().changes;
    investigation.trails.journaled_attempt_ids = journal
        .iter()
        .filter(|it| it.counted + it.omitted == 0)
        .map(|it| it.attempt_id.clone())
        .collect();

    investigation.find_sign_ins().await?;
    let mut timeline = None;
    let changes = loop {
        investigation.follow_trails().await?;
        let changes = investigation.trails.follow_journal(&journal);
        if timeline.is_none() && !changes.is_empty() {
            timeline = Some(
                AdministrationTimeline::read(
                    &mut investigation.search,
                    &journal,
                    suspicion.since_ms,
                )
                .await?,
            );
        }
        for run in plan::group_into_runs(changes.iter().copied(), ReplayDirection::Undo) {
            timeline
                .iter()
                .flat_map(|timeline| timeline.sign_ins(&run))
                .for_each(|event| investigation.count(event));
        }
        if investigation.trails.is_done() {
            break changes;
        }
    };

    let runs = investigation.plan_undo(&changes).await?;
    let undo = investigation.collect_undo_commands(&changes, &runs);
    if let Some(timeline) = &timeline {
        investigation.follow_reliance(timeline, &runs, &journal).await?;
    }
    investigation.find_uses_by_others().await?;
    investigation.report.commands =
        remedies::commands(&mut investigation.search, suspicion, &investigation.trails, undo)
            .await?;
    investigation
        .intruder_change_ids
        .extend(changes.iter().map(|change| short_change_id(&change.attempt_id)));
    let mut report = investigation.into_report(&changes);
    let aliases = names::Aliases::of(calls, report.key_ids()).await;
    report.fill_in_aliases(&aliases);
    Ok(report)
}

impl<C: Calls> ExposureInvestigation<'_, C> {
    /// Attributes an event to the intruder, once: follows any credentials that it created, and adds
    /// it to the report.
    fn count(&mut self, event: &Event) {
        if self.intruder_sequences.insert(event.sequence) {
            self.trails.follow(event);
            self.report.add(event);
        }
    }

    /// Finds the sign-ins with which the suspected sessions began, which can be older than the
    /// theft.
    async fn find_sign_ins(&mut self) -> Result<(), C::Error> {
        let SuspectedCompromise { principals, access_keys, since_ms, .. } = self.suspicion;
        let mut unseen = BTreeSet::from_iter(principals.iter().filter(|name| name.contains('#')));
        // Search by user where possible. Only suspected sessions need a slow search of everybody's
        // sign-ins, because they have no index.
        let by_user = principals
            .iter()
            .filter(|name| !name.contains('#') && !name.starts_with("role/"))
            .cloned();
        let by_anybody = (!unseen.is_empty()
            || access_keys.iter().any(|id| id.starts_with("ASIA")))
        .then(String::new);
        // Use a separate search, so that events pruned from before the theft don't count as a gap
        // in the report.
        let mut search = AuditLogSearch::begin(self.search.calls).await?;
        for principal in Vec::from_iter(by_user.chain(by_anybody)) {
            let filter = EventFilter {
                principal: names::with_user_prefix(&principal),
                ..lock_out::sign_in_filter(*since_ms)
            };
            let visit = |event: &Event| {
                let person =
                    lock_out::person_of(event).filter(|person| principals.contains(person));
                let is_named = access_keys.iter().any(|id| id == value(event, "access_key_id"));
                if remedies::is_assume_role_event(event)
                    && (is_named || person.is_some() || !principal.is_empty())
                {
                    unseen.retain(|name| Some(*name) != person.as_ref());
                    self.trails.follow(event);
                }
            };
            search.for_each_event(filter, visit).await?;
        }
        match unseen.first() {
            Some(name) => {
                Err(C::refusal(format!("no sign-in of this time is by {name}: check the name")))
            }
            None => Ok(()),
        }
    }

    /// Searches the audit log for each suspected credential or principal, and adds its events to
    /// the report, until no new credentials turn up.
    async fn follow_trails(&mut self) -> Result<(), C::Error> {
        while let Some(trail) = self.trails.next_trail() {
            let visit = |event: &Event| {
                self.trails.note_credentials(&trail, event);
                if trail.matches_event(event) && self.intruder_sequences.insert(event.sequence) {
                    self.trails.follow(event);
                    self.report.add(event);
                }
            };
            self.search.for_each_event(trail.event_filter(), visit).await?;
        }
        Ok(())
    }

    /// Finds key operations by others on the keys, or by the principals, that the intruder changed
    /// without a journal entry. The intruder may hold other credentials that such changes made
    /// useful.
    async fn find_uses_by_others(&mut self) -> Result<(), C::Error> {
        for ((key_id, principal), from_ms) in std::mem::take(&mut self.trails.changed_access) {
            let filter = EventFilter {
                key_id,
                principal,
                from_ms,
                kind: "use".to_owned(),
                ..<_>::default()
            };
            let visit = |event: &Event| {
                if !self.intruder_sequences.contains(&event.sequence) {
                    self.report.add_event_of_other(event);
                }
            };
            self.search.for_each_event(filter, visit).await?;
        }
        Ok(())
    }

    /// Completes the report on the stolen credentials with its warnings, gaps and open changes.
    fn into_report(mut self, changes: &[&v1::Change]) -> ExposureReport {
        for id in self.suspicion.credential_ids().filter(|id| !self.trails.owners.contains_key(*id))
        {
            self.report.warnings.insert(format!("no event of this time has {id}: check the id"));
            if id.starts_with("ASIA") && !self.trails.has_sign_in_of(id) {
                self.trails.gaps.insert("calls of a session from GetSessionToken have the access key that began it: search by that, or by user".to_owned());
            }
        }
        let unfollowed = Vec::from_iter(self.trails.unfollowed_warnings());
        self.report.warnings.extend(self.trails.advice());
        self.mark_unjournaled_events_open();
        if let Some(id) = self.suspicion.accepted.difference(&self.intruder_change_ids).next() {
            self.report.warnings.insert(format!("the accepted id {id} is not among these changes"));
        }

        let mut report = self.report;
        report.open = self.open.into_values().collect();
        report.finish(changes, self.search.gaps.into_iter().chain(self.trails.gaps).collect());
        report.clean &= unfollowed.is_empty();
        report.warnings.extend(unfollowed);
        report
    }
}
