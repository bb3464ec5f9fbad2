//! The changes that one state of a cluster has and another lacks, and the steps that make them again.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_operations::{JournalProperty, ObjectKind};

use super::{
    History, PlannedStep,
    entry::author,
    plan::{self, ReplayDirection},
};
use crate::v1::{Change, Difference, ListChangesResponse};

/// The changes that a restore would lose, or that another branch of the backups has.
pub struct LostChanges {
    /// The changes, with the commands for a cluster that lacks the new keys among them.
    pub history: History,
    /// The journal's entries, oldest first.
    changes: Vec<Change>,
    /// Who made each change, by its attempt id.
    authors: BTreeMap<String, String>,
}

impl LostChanges {
    /// Takes the entries of the other state's journal. The two states have parted at `time_ms`.
    #[must_use]
    pub fn new(journal: ListChangesResponse, time_ms: u64) -> Self {
        let mut changes = journal.changes;
        changes.reverse();
        let mut history = History::of(&changes, repeat(&changes));
        if time_ms < journal.complete_from_ms {
            history.complete = false;
            history.warnings.insert("the journal does not reach back to that point: only the events above list the earlier changes".to_owned());
        }
        let authors = changes
            .iter()
            .map(|it| (it.attempt_id.clone(), author(&it.caller, &it.person)))
            .collect();
        Self { history, changes, authors }
    }

    /// Returns who made the change whose audit event has this attempt id.
    #[must_use]
    pub fn author_of(&self, attempt_id: &str) -> Option<String> {
        self.authors.get(attempt_id).cloned()
    }

    /// Returns the steps that make the changes in a cluster to which `key restore` has brought the new
    /// keys. Such a key is disabled, and has only its material.
    #[must_use]
    pub fn steps_after_key_restore(&self) -> Vec<PlannedStep> {
        use JournalProperty as P;
        let is_key =
            |it: &Difference| matches!(plan::kind(it), Some(ObjectKind::Key | ObjectKind::Kmip));
        let all = self.changes.iter().flat_map(|change| &change.differences);
        let created = all.filter(|it| is_key(it) && plan::is_object_creation(it));
        let (arrived, gone): (Vec<_>, Vec<_>) = created.partition(|it| it.present.is_some());
        let objects =
            |all: Vec<&Difference>| BTreeSet::from_iter(all.iter().map(|it| it.object.clone()));
        let (arrived, gone) = (objects(arrived), objects(gone));

        let mut changes = self.changes.clone();
        for change in &mut changes {
            change.differences.retain_mut(|it| match plan::changed_property(it) {
                _ if gone.contains(&it.object) => false,
                Some(P::KeyVersion | P::Restoration) => false,
                Some(
                    P::Exists | P::ImportedMaterial | P::Region | P::KmipName | P::KmipAttributes,
                ) => !arrived.contains(&it.object),
                Some(P::State) if it.before.is_none() && arrived.contains(&it.object) => {
                    it.before = Some("Disabled".to_owned());
                    true
                }
                _ => true,
            });
        }
        repeat(&changes)
    }
}

/// Returns the steps that make these changes again.
fn repeat(changes: &[Change]) -> Vec<PlannedStep> {
    let runs = plan::group_into_runs(changes, ReplayDirection::Repeat);
    plan::steps(&runs, ReplayDirection::Repeat, Vec::new())
}
