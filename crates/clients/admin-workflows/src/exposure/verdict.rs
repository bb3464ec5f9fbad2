//! Decides which of the intruder's changes are still open. A change is open unless it was undone
//! and its effects were traced, a command of the report will undo it, or a person accepted it.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_operations::{JournalProperty, ObjectKind, Operation, SideEffect};

use super::{
    ExposureInvestigation, OpenChange,
    reliance::{AdministrationTimeline, AffectedCalls, ChangeReach, restores_earlier_value},
    remedies::is_assume_role_event,
};
use crate::{
    Calls, events,
    history::{
        ChangeHistoryEntry,
        caution::{self, UndoOccasion},
        plan::{self, PropertyChangeRun, ReplayDirection},
        short_change_id,
        steps::RemediationStep,
    },
    search::caller,
    v1::*,
};

/// The maximum number of callers that one reason lists.
const CALLERS_SHOWN: usize = 10;

/// The undo commands that are derived from the journal of changes.
#[derive(Default)]
pub(super) struct UndoCommands {
    /// The commands that restore the earlier values of changed properties.
    pub(super) property_commands: Vec<String>,
    /// The commands that delete objects. They run after all others.
    pub(super) objects: Vec<String>,
}

impl<C: Calls> ExposureInvestigation<'_, C> {
    /// Returns `true` if a person has reviewed the change with this attempt id and accepted it as
    /// legitimate.
    fn is_change_accepted(&self, attempt: &str) -> bool {
        self.suspicion.accepted.contains(&short_change_id(attempt))
    }

    /// Marks the change with this attempt id as open, for `reason`.
    fn open(
        &mut self,
        attempt: &str,
        entry: impl FnOnce() -> ChangeHistoryEntry,
        reason: String,
    ) -> &mut OpenChange {
        let open = self.open.entry(short_change_id(attempt)).or_insert_with(|| OpenChange {
            change: entry(),
            reasons: Vec::new(),
            commands: Vec::new(),
        });
        if !open.reasons.contains(&reason) {
            open.reasons.push(reason);
        }
        open
    }

    /// Reports each unaccepted change of a run as one that a person must undo or accept, with
    /// `reason` and any undo command to review.
    fn mark_run_open(&mut self, run: &PropertyChangeRun<'_>, reason: &str) {
        for change in &run.changes {
            if !self.is_change_accepted(&change.attempt_id) {
                let open = self.open(
                    &change.attempt_id,
                    || ChangeHistoryEntry::from(*change),
                    format!("{}: {reason}", run.subject()),
                );
                if let RemediationStep::Review(command, _) = &run.step
                    && !open.commands.contains(&command.to_string())
                {
                    open.commands.push(command.to_string());
                }
            }
        }
    }

    /// Groups the intruder's changes by property, and determines how to undo each group.
    pub(super) async fn plan_undo<'c>(
        &self,
        changes: &[&'c Change],
    ) -> Result<Vec<PropertyChangeRun<'c>>, C::Error> {
        let mut runs = plan::group_into_runs(changes.iter().copied(), ReplayDirection::Undo);
        for run in &mut runs {
            // The last change determines the value, so accepting it keeps that value.
            if run.changes.last().is_some_and(|change| self.is_change_accepted(&change.attempt_id))
            {
                run.step.require_review("a later change of it was accepted");
            }
        }
        caution::mark_risky_for_review(self.search.calls, &mut runs, UndoOccasion::Theft).await?;
        Ok(runs)
    }

    /// Returns the commands that undo the runs, and marks as open the changes that can't be undone
    /// automatically.
    pub(super) fn collect_undo_commands(
        &mut self,
        changes: &[&Change],
        runs: &[PropertyChangeRun<'_>],
    ) -> UndoCommands {
        let mut undo = UndoCommands::default();
        for run in plan::in_execution_order(runs, ReplayDirection::Undo) {
            match &run.step {
                RemediationStep::Done => {}
                RemediationStep::Run(command) if plan::is_object_creation(run.first) => {
                    undo.objects.push(command.to_string())
                }
                RemediationStep::Run(command) => undo.property_commands.push(command.to_string()),
                RemediationStep::Review(_, reason) => {
                    self.mark_run_open(run, &format!("not undone, because {reason}"))
                }
                RemediationStep::Manual(advice) => self.mark_run_open(run, advice),
            }
        }
        for change in changes.iter().filter(|change| change.omitted + change.counted > 0) {
            if !self.is_change_accepted(&change.attempt_id) {
                let entry = ChangeHistoryEntry::from(*change);
                self.open(&change.attempt_id, || entry.clone(), entry.missing.clone());
            }
        }
        undo
    }

    /// Marks as open what only audit events show: changes without a journal entry, credentials that
    /// the cluster can't revoke, and disclosed key material.
    pub(super) fn mark_unjournaled_events_open(&mut self) {
        let events = std::mem::take(&mut self.trails.footholds);
        for event in events.values().chain(
            &std::mem::take(&mut self.trails.material_disclosures)
                .into_values()
                .collect::<Vec<_>>(),
        ) {
            self.intruder_change_ids.insert(short_change_id(&event.attempt_id));
            // The report's commands revoke sessions, so they are not open.
            let is_session = is_assume_role_event(event)
                || events::has_operation(event, Operation::GetSessionToken);
            if is_session || !event.reason.is_empty() || self.is_change_accepted(&event.attempt_id)
            {
                continue;
            }
            let has_entry = self.trails.journaled_attempt_ids.contains(&event.attempt_id);
            for side_effect in SideEffect::of_operation(events::operation(event)) {
                let reason = match side_effect {
                    SideEffect::KnownMaterial => {
                        "the intruder may know key material, in the clear or encrypted"
                    }
                    SideEffect::Upkeep => continue,
                    _ if has_entry => continue,
                    SideEffect::Credential => "the cluster can't end this credential",
                    SideEffect::Change(..) | SideEffect::BucketChange | SideEffect::NewMaterial => {
                        "its earlier values are not known"
                    }
                };
                self.open(&event.attempt_id, || ChangeHistoryEntry::from(event), reason.to_owned());
            }
        }
    }

    /// Adds to the report what others did while an intruder's change was in force, and marks such a
    /// change as open.
    pub(super) async fn follow_reliance(
        &mut self,
        timeline: &AdministrationTimeline<'_>,
        runs: &[PropertyChangeRun<'_>],
        journal: &[Change],
    ) -> Result<(), C::Error> {
        let mut scopes = BTreeMap::<AffectedCalls, Vec<&PropertyChangeRun<'_>>>::new();
        for run in runs {
            match timeline.change_reach(self.search.calls, run).await? {
                ChangeReach::Calls(all) => {
                    all.into_iter().for_each(|scope| scopes.entry(scope).or_default().push(run))
                }
                ChangeReach::Unseen if run.step == RemediationStep::Done => self
                    .mark_run_open(run, "it is undone, but no event shows all that it has caused"),
                ChangeReach::Unseen | ChangeReach::Followed => {}
            }
        }
        let cleanups = cleanup_attempt_ids(journal, runs, &self.trails.owners.values().collect());
        for (scope, runs) in scopes {
            let mut windows = Vec::from_iter(
                runs.iter().map(|run| (timeline.sequences_in_force(run), BTreeSet::new())),
            );
            let from_ms = runs.iter().map(|run| timeline.began_ms(run)).min().flatten();
            let mut filter = EventFilter {
                from_ms: from_ms.unwrap_or(self.suspicion.since_ms),
                outcome: "success".to_owned(),
                ..<_>::default()
            };
            let mut visit = |event: &Event| {
                let is_other = !self.intruder_sequences.contains(&event.sequence)
                    && !event.principal_id.is_empty()
                    && !event.parameters.contains_key("unchanged")
                    && !cleanups.contains(event.attempt_id.as_str());
                for (_, callers) in windows
                    .iter_mut()
                    .filter(|(window, _)| is_other && window.contains(&event.sequence))
                {
                    self.report.add_event_of_other(event);
                    callers.insert(format!(
                        "{} by {}",
                        events::single_operation_name(&event.operation),
                        caller(event)
                    ));
                }
            };
            match scope {
                AffectedCalls::Key(id) => filter.key_id = id,
                AffectedCalls::Principal(id) => {
                    timeline.events_about(&id).for_each(&mut visit);
                    filter.principal = id;
                }
                AffectedCalls::Everybody => {}
            }
            self.search.for_each_event(filter, &mut visit).await?;

            // Accepting a change would drop its undo command, so a change is marked open only after
            // that command has run.
            for (run, (_, callers)) in
                runs.into_iter().zip(windows).filter(|(run, (_, callers))| {
                    !callers.is_empty() && !matches!(run.step, RemediationStep::Run(_))
                })
            {
                let more = if callers.len() > CALLERS_SHOWN { ", and more" } else { "" };
                let callers = Vec::from_iter(callers.into_iter().take(CALLERS_SHOWN)).join(", ");
                self.mark_run_open(run, &format!("others may have relied on it: {callers}{more}"));
            }
        }
        Ok(())
    }
}

/// Returns the attempt ids of the changes that only undo the intruder's runs, or revoke credentials
/// of the users in `victim_ids`.
fn cleanup_attempt_ids<'a>(
    journal: &'a [Change],
    runs: &[PropertyChangeRun<'_>],
    victim_ids: &BTreeSet<&String>,
) -> BTreeSet<&'a str> {
    let by_name = BTreeMap::from_iter(runs.iter().rev().map(|run| (plan::name(run.first), run)));
    let is_cleanup = |it: &Difference| {
        let run = by_name.get(&plan::name(it));
        let is_of_new_key = by_name.contains_key(&[&it.object, JournalProperty::Exists.name(), ""]);
        match (plan::changed_property(it), it.after()) {
            _ if plan::kind(it) == Some(ObjectKind::Approval) => true,
            // These properties only accompany a change of another one.
            (
                Some(
                    JournalProperty::DefaultVersion
                    | JournalProperty::DetachedRole
                    | JournalProperty::PolicyVersion,
                ),
                _,
            ) => true,
            (
                Some(
                    JournalProperty::Token
                    | JournalProperty::AccessKey
                    | JournalProperty::CertificateLogin,
                ),
                "" | "inactive",
            ) => run.is_some() || victim_ids.contains(&it.principal_id),
            (Some(JournalProperty::State), "Disabled")
                if is_of_new_key || (run.is_some() && it.before() == "PendingDeletion") =>
            {
                true
            }
            _ => run.is_some_and(|run| restores_earlier_value(it, run)),
        }
    };
    let whole = journal.iter().filter(|change| change.omitted + change.counted == 0);
    whole
        .filter(|change| change.differences.iter().all(is_cleanup))
        .map(|change| change.attempt_id.as_str())
        .collect()
}
