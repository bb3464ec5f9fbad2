//! Plans how to undo or repeat changes. It groups them by property, so that an undo spares what
//! others have changed in the same object.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::text::printable;
use strongroom_operations::{JournalProperty, ObjectKind, Operation};

use super::{
    PropertyChange,
    entry::author,
    steps::{PropertyGoal, RemediationStep},
};
use crate::{
    shell::ShellCommand,
    v1::{Change, Difference},
};

/// Whether a plan undoes changes, or makes them again after a restore.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplayDirection {
    /// Go from the current values back to the earlier ones.
    Undo,
    /// Go from the earlier values, which a restored cluster has, to the current ones.
    Repeat,
}

/// A *run*: consecutive changes of one property with nobody else's change between them, and the
/// step that undoes or repeats them.
pub(crate) struct PropertyChangeRun<'a> {
    /// The property's first change in this run, which has the value that an undo restores.
    pub(crate) first: &'a Difference,
    /// The property's last change in this run.
    last: &'a Difference,
    /// The journal entries that changed the property, oldest first.
    pub(crate) changes: Vec<&'a Change>,
    /// Whether one of the planned changes created the property's object.
    pub(crate) is_of_new_object: bool,
    /// How to undo or repeat this run: a command, a command to review, advice, or nothing.
    pub(crate) step: RemediationStep,
}

/// Returns a key that identifies the changed object, and distinguishes it from a later object with
/// the same name.
fn identity(difference: &Difference) -> &str {
    if difference.principal_id.is_empty() { &difference.object } else { &difference.principal_id }
}

/// Returns a key that identifies the changed property: its object, its name and its item.
pub(crate) fn name(difference: &Difference) -> [&str; 3] {
    [identity(difference), &difference.property, &difference.item]
}

/// Returns the property that a difference in the journal of changes is about, or `None` if its name
/// is unknown.
pub(crate) fn changed_property(difference: &Difference) -> Option<JournalProperty> {
    JournalProperty::from_name(&difference.property)
}

/// Returns the kind of object, such as a key or a role, that a difference in the journal of changes
/// is about.
pub(crate) fn kind(difference: &Difference) -> Option<ObjectKind> {
    ObjectKind::split(&difference.object).map(|(kind, _)| kind)
}

/// Returns `true` if a difference in the journal of changes records that its object was created.
pub(crate) fn is_object_creation(difference: &Difference) -> bool {
    changed_property(difference) == Some(JournalProperty::Exists)
        && difference.before.is_none()
        && !difference.before_unknown
}

/// Returns `true` if two values of a property are equivalent. The JSON formatting of a policy
/// document is ignored.
pub(crate) fn is_same_value(
    property: Option<JournalProperty>,
    one: Option<&str>,
    other: Option<&str>,
) -> bool {
    use JournalProperty::{Document, InlinePolicy, KeyPolicy, TrustPolicy};
    let parsed = |text: Option<&str>| serde_json::from_str::<serde_json::Value>(text?).ok();
    one == other
        || (matches!(property, Some(Document | InlinePolicy | KeyPolicy | TrustPolicy))
            && parsed(one).is_some_and(|one| Some(one) == parsed(other)))
}

/// Groups changes into runs, and determines the step that undoes or repeats each. Both input and
/// output are oldest first.
pub(crate) fn group_into_runs<'a>(
    changes: impl IntoIterator<Item = &'a Change>,
    direction: ReplayDirection,
) -> Vec<PropertyChangeRun<'a>> {
    let mut runs = Vec::<PropertyChangeRun<'_>>::new();
    let mut latest = BTreeMap::<_, usize>::new();
    let mut seen = BTreeSet::new();
    // The objects that the changes created, each with the difference that created it.
    let mut created = BTreeMap::new();
    for change in changes {
        // A policy that is deleted and created again is not new.
        let new = change
            .differences
            .iter()
            .filter(|it| is_object_creation(it) && !seen.contains(identity(it)));
        let new = BTreeMap::from_iter(new.map(|it| (identity(it), it)));
        created.extend(new.clone());
        // Process the creation of an object before its properties.
        let (creations, others): (Vec<_>, Vec<_>) =
            change.differences.iter().partition(|it| is_object_creation(it));
        for difference in creations.into_iter().chain(others) {
            seen.insert(identity(difference));
            let goes_with_object = new.contains_key(identity(difference))
                && !matches!(
                    changed_property(difference),
                    Some(JournalProperty::Exists | JournalProperty::Token)
                );
            if goes_with_object && direction == ReplayDirection::Undo {
                continue;
            }
            let run = latest.get(&name(difference)).map(|position| &mut runs[*position]);
            match run.filter(|run| {
                direction == ReplayDirection::Repeat || run.is_continued_by(difference)
            }) {
                Some(run) => {
                    run.last = difference;
                    run.changes.push(change);
                }
                None => {
                    latest.insert(name(difference), runs.len());
                    let is_of_new_object = created.contains_key(identity(difference));
                    runs.push(PropertyChangeRun {
                        first: difference,
                        last: difference,
                        changes: vec![change],
                        is_of_new_object,
                        step: RemediationStep::Done,
                    });
                }
            }
        }
    }
    for run in &mut runs {
        let creation = created.get(identity(run.first));
        let is_gone = creation.is_some_and(|creation| creation.present.is_none());
        run.step = match direction {
            _ if is_gone => RemediationStep::Done,
            // An undo disables a new key and locks out a new user, so it must not reverse that.
            ReplayDirection::Undo if run.is_of_new_object && run.reopens_object() => {
                RemediationStep::Done
            }
            ReplayDirection::Undo => run.undo_step(),
            // Commands can't bring back the properties of a key that the restore loses.
            ReplayDirection::Repeat
                if creation.is_some()
                    && !is_object_creation(run.first)
                    && matches!(kind(run.first), Some(ObjectKind::Key | ObjectKind::Kmip)) =>
            {
                RemediationStep::Done
            }
            ReplayDirection::Repeat => run.repeat_step(),
        };
        if direction == ReplayDirection::Repeat && creation.is_some() {
            run.step.require_review("the restored cluster lacks this object");
        }
    }
    runs
}

impl PropertyChangeRun<'_> {
    /// Returns `true` if `next` may start from the value with which this run ended, so that no
    /// other change is seen between them.
    fn is_continued_by(&self, next: &Difference) -> bool {
        self.last.after_unknown || self.last.after == next.before || next.before() == "(hidden)"
    }

    /// Names the changed object and property, such as `user/ann, tag team`.
    pub(crate) fn subject(&self) -> String {
        PropertyChange::from(self.first).subject()
    }

    /// Determines how to restore the value that the property had before this run. A command needs
    /// review if somebody else changed the property later.
    fn undo_step(&self) -> RemediationStep {
        let Self { first, last, .. } = self;
        if first.before_unknown {
            return RemediationStep::Manual("the earlier value is not known".to_owned());
        }
        // The token that replaced this one is a separate property, and is undone there.
        if self.changes[0].operation == Operation::RenewToken.name() && first.after.is_none() {
            return RemediationStep::Done;
        }
        let step = PropertyGoal::new(
            first,
            self.changes[0],
            first.before.as_deref(),
            last.present.as_deref(),
            ReplayDirection::Undo,
        )
        .step();
        // Cancelling a deletion leaves a key disabled. That is part of the undo, not somebody
        // else's change.
        let is_cancelled = last.after() == "PendingDeletion" && last.present() == "Disabled";
        let was_changed_since = !last.after_unknown && last.after != last.present && !is_cancelled;
        match step {
            RemediationStep::Run(command) | RemediationStep::Review(command, _)
                if was_changed_since =>
            {
                RemediationStep::Review(command, "this also undoes a later change by somebody else")
            }
            step => step,
        }
    }

    /// Determines how to give the property its current value again on a cluster that was restored
    /// from an earlier backup.
    fn repeat_step(&self) -> RemediationStep {
        let Self { first, last, .. } = self;
        if first.present_unknown {
            // A restore does not affect a gateway's object store.
            return RemediationStep::Done;
        }
        let ends_object = |it: &Difference| {
            it.object == last.object
                && changed_property(it) == Some(JournalProperty::Exists)
                && it.present.is_none()
        };
        let went_with_object =
            self.changes.last().is_some_and(|change| change.differences.iter().any(ends_object));
        if went_with_object && changed_property(first) != Some(JournalProperty::Exists) {
            return RemediationStep::Done;
        }
        // A lock-out revoked all of the person's credentials, so repeat it even if it has been
        // lifted since.
        if changed_property(first) == Some(JournalProperty::LockOut) && last.present.is_none() {
            return PropertyGoal::new(
                first,
                self.changes[0],
                None,
                Some(JournalProperty::LOCKED_OUT),
                ReplayDirection::Repeat,
            )
            .step();
        }
        let restored = if first.before_unknown { Some("") } else { first.before.as_deref() };
        PropertyGoal::new(
            first,
            self.changes[0],
            last.present.as_deref(),
            restored,
            ReplayDirection::Repeat,
        )
        .step()
    }

    /// Whether undoing this run would enable a key, or unlock a user.
    fn reopens_object(&self) -> bool {
        match changed_property(self.first) {
            Some(JournalProperty::State) => self.first.before() == "Enabled",
            Some(JournalProperty::LockOut) => self.first.before.is_none(),
            _ => false,
        }
    }

    /// Returns the stage of an undo in which this run's command belongs.
    fn stage(&self, all: &[Self]) -> UndoStage {
        use JournalProperty as P;
        let is_state = |run: &Self| changed_property(run.first) == Some(P::State);
        match changed_property(self.first) {
            Some(P::Token | P::AccessKey | P::CertificateLogin | P::Revoked | P::LockOut)
                if matches!(self.step, RemediationStep::Run(_)) || self.first.before.is_none() =>
            {
                UndoStage::Credentials
            }
            _ if is_object_creation(self.first) => UndoStage::DeleteObjects,
            Some(P::Exists) => match kind(self.first) {
                Some(ObjectKind::Policy) => UndoStage::CreatePolicies,
                Some(ObjectKind::Role) => UndoStage::CreateRoles,
                _ => UndoStage::CreateObjects,
            },
            Some(P::State) if self.reopens_object() || self.last.present() == "PendingDeletion" => {
                UndoStage::OpenKeys
            }
            Some(P::State) => UndoStage::CloseKeys,
            // The options of continuous backup can only be given to a schedule that exists.
            Some(P::BackupSchedule) if self.first.before.is_some() => UndoStage::CreateObjects,
            // A key policy that came after a change of state may forbid undoing that change.
            Some(P::KeyPolicy)
                if all.iter().any(|other| {
                    is_state(other)
                        && other.first.object == self.first.object
                        && other.changes[0].time_ms <= self.changes[0].time_ms
                }) =>
            {
                UndoStage::OpenKeys
            }
            _ => UndoStage::Properties,
        }
    }

    /// Returns the step that enables a key after its deletion was cancelled, if it should be enabled.
    fn step_after_cancelled_deletion(&self, direction: ReplayDirection) -> RemediationStep {
        let Self { first, last, .. } = self;
        let (wanted, actual) = match direction {
            ReplayDirection::Undo => (first.before(), last.present()),
            ReplayDirection::Repeat => (last.present(), first.before()),
        };
        if self.step == RemediationStep::Done
            || changed_property(first) != Some(JournalProperty::State)
            || (wanted, actual) != ("Enabled", "PendingDeletion")
        {
            return RemediationStep::Done;
        }
        PropertyGoal::new(first, self.changes[0], Some(wanted), Some("Disabled"), direction).step()
    }
}

/// The stages of an undo, in order. Within a stage, later changes are undone first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum UndoStage {
    /// Credentials are revoked at once.
    Credentials,
    /// A user or role can have a policy as its boundary.
    CreatePolicies,
    CreateObjects,
    /// A trust policy can name only users that exist.
    CreateRoles,
    /// Only an enabled key accepts most other changes.
    OpenKeys,
    Properties,
    CloseKeys,
    DeleteObjects,
}

/// Sorts runs into the order in which their commands must be executed.
pub(crate) fn in_execution_order<'a, 'r>(
    runs: &'r [PropertyChangeRun<'a>],
    direction: ReplayDirection,
) -> Vec<&'r PropertyChangeRun<'a>> {
    let mut ordered = Vec::from_iter(runs);
    if direction == ReplayDirection::Undo {
        ordered.reverse();
        ordered.sort_by_cached_key(|run| run.stage(runs));
    } else {
        ordered.sort_by_key(|run| match changed_property(run.first) {
            _ if is_object_creation(run.first) => 0,
            Some(JournalProperty::LockOut) => 2,
            Some(JournalProperty::Exists) => 3,
            _ => 1,
        });
    }
    ordered
}

/// One step of a plan that undoes or repeats changes.
#[derive(Clone)]
pub struct PlannedStep {
    /// The object and property that the step is for, such as `user/ann, tag team`.
    pub subject: String,
    /// The command, or `None` if no command can do it.
    pub command: Option<ShellCommand>,
    /// Why the command needs a person's consent, or the advice if there is no command. `None` for a
    /// command that only takes access away.
    pub caution: Option<String>,
    /// Who made the changes that the step undoes or repeats.
    pub authors: BTreeSet<String>,
}

impl PlannedStep {
    /// Returns the planned form of a step, or `None` if there is nothing to do.
    pub(super) fn new(subject: &str, step: RemediationStep) -> Option<Self> {
        let (command, caution) = match step {
            RemediationStep::Done => return None,
            RemediationStep::Run(command) => (Some(command), None),
            RemediationStep::Review(command, reason) => (Some(command), Some(reason.to_owned())),
            RemediationStep::Manual(advice) => (None, Some(advice)),
        };
        Some(Self { subject: subject.to_owned(), command, caution, authors: BTreeSet::new() })
    }

    /// Renders the step as lines of a shell script. A command that needs consent is a comment.
    pub(super) fn script_lines(&self) -> impl Iterator<Item = String> {
        let note = |text| printable(&format!("## {}: {text}", self.subject));
        let prefix = if self.caution.is_some() { "# " } else { "" };
        let command = self.command.iter().map(move |command| format!("{prefix}{command}"));
        self.caution.iter().map(note).chain(command)
    }
}

/// Returns the steps of all runs in the order of their execution, with each command once. The
/// `further` steps come after those that set properties.
pub(super) fn steps(
    runs: &[PropertyChangeRun<'_>],
    direction: ReplayDirection,
    mut further: Vec<PlannedStep>,
) -> Vec<PlannedStep> {
    let mut steps = Vec::new();
    for run in in_execution_order(runs, direction) {
        if !further.is_empty() && run.stage(runs) > UndoStage::Properties {
            steps.append(&mut further);
        }
        let both = [run.step.clone(), run.step_after_cancelled_deletion(direction)];
        let authors = || run.changes.iter().map(|it| author(&it.caller, &it.person)).collect();
        let planned = both.into_iter().filter_map(|step| PlannedStep::new(&run.subject(), step));
        steps.extend(planned.map(|step| PlannedStep { authors: authors(), ..step }));
    }
    steps.append(&mut further);
    let mut seen = BTreeSet::new();
    steps.retain(|step| step.command.as_ref().is_none_or(|command| seen.insert(command.clone())));
    steps
}
