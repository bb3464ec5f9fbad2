//! Chooses the keys on which a principal is examined, and for each key the steps that can lead to it.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::limits;
use strongroom_policy::{ActionSet, ResourceSelection};

use super::{AccessReview, paths::Subject};
use crate::{
    review::{
        identity::{Identity, Premise},
        index::ResourceKind,
        reviewed_key::{ALIAS_ACTIONS, REVIEWED_ACTIONS, USE_ACTIONS},
        steps::{Step, StepEffect},
    },
    rows::{read::ReadError, tables::RowId},
};

/// A step that can lead to more keys than this is tried on every key. A principal can have a step for
/// each user and role, and their keys are all in memory.
const KEYS_OF_STEP_MAX: usize = 1024;

/// The positions of a caller's steps, by the keys to which they can lead.
#[derive(Default)]
pub(super) struct StepsByKey {
    on_every_key: Vec<usize>,
    by_key: BTreeMap<RowId, Vec<usize>>,
}

impl StepsByKey {
    /// Returns the positions of the steps to try on a key, in ascending order.
    pub(super) fn positions(&self, key: RowId) -> Vec<usize> {
        let own = self.by_key.get(&key).into_iter().flatten();
        let mut positions = Vec::from_iter(self.on_every_key.iter().chain(own).copied());
        positions.sort_unstable();
        positions
    }
}

impl Subject {
    /// Sorts the steps by key, and returns the keys to which the principal can have a path. `None`
    /// stands for all keys.
    pub(super) fn choose_keys(
        &mut self,
        review: &AccessReview<'_>,
    ) -> Result<Option<BTreeSet<RowId>>, ReadError> {
        let select = |selection: &ResourceSelection, max| match review.query.needs_key_index() {
            true => review.index.select(ResourceKind::Key, selection, max),
            false => Ok(None),
        };
        let mut wanted = vec![self.select_without_steps(review)?];
        let mut keys_of_steps = BTreeSet::new();
        for position in 0..self.callers.len() {
            let mut sorted = StepsByKey::default();
            for (position_of_step, step) in self.callers[position].steps.iter().enumerate() {
                let selection =
                    self.select_after(review, &self.callers[position].identity, step)?;
                let Some(keys) = select(&selection, KEYS_OF_STEP_MAX)? else {
                    sorted.on_every_key.push(position_of_step);
                    wanted.push(selection);
                    continue;
                };
                for key in keys {
                    sorted.by_key.entry(key).or_default().push(position_of_step);
                    keys_of_steps.insert(key);
                }
            }
            self.callers[position].steps_by_key = sorted;
        }

        let wanted = select(&ResourceSelection::any_of(wanted), limits::ACCESS_CANDIDATES_MAX)?;
        let wanted = wanted.map(|keys| &keys | &keys_of_steps);
        // Only what the query's documents would allow is reported, if it has any.
        let covered = match review.query.covering_premise() {
            Some(premise) => {
                let selection = self.select_under(review, *REVIEWED_ACTIONS, &premise)?;
                select(&selection, limits::ACCESS_CANDIDATES_MAX)?
            }
            None => None,
        };
        Ok([wanted, covered].into_iter().flatten().reduce(|one, other| &one & &other))
    }

    /// Selects the keys that the principal can use or change. A step on a key is such a change.
    fn select_without_steps(
        &self,
        review: &AccessReview<'_>,
    ) -> Result<ResourceSelection, ReadError> {
        let unchanged = Premise::default();
        // The right to set aliases is often given for all keys, and leads only to those that an alias
        // would open.
        let by_new_alias = ResourceSelection::all_of([
            self.select_under(review, *ALIAS_ACTIONS, &unchanged)?,
            self.select_under(review, *USE_ACTIONS, &Premise::any_aliases())?,
        ]);
        let direct = self.select_under(review, *REVIEWED_ACTIONS, &unchanged)?;
        Ok(ResourceSelection::any_of([direct, by_new_alias]))
    }

    /// Selects the keys that the principal can use after a step of `identity`.
    fn select_after(
        &self,
        review: &AccessReview<'_>,
        identity: &Identity,
        step: &Step,
    ) -> Result<ResourceSelection, ReadError> {
        match &step.effect {
            _ if !review.query.needs_key_index() => Ok(ResourceSelection::All),
            StepEffect::Premise(premise) => self.select_under(review, *USE_ACTIONS, premise),
            StepEffect::CallsAs(other) => {
                let role = identity.role_when_calling_as(other);
                Identity::of_principal(review.ctx, other, role)?.select(
                    review.ctx,
                    ResourceKind::Key,
                    *USE_ACTIONS,
                    &Premise::default(),
                )
            }
        }
    }

    /// Selects the keys on which any credential allows one of the actions under a premise.
    fn select_under(
        &self,
        review: &AccessReview<'_>,
        actions: ActionSet,
        premise: &Premise,
    ) -> Result<ResourceSelection, ReadError> {
        let each = self
            .callers
            .iter()
            .map(|caller| caller.identity.select(review.ctx, ResourceKind::Key, actions, premise));
        Ok(ResourceSelection::any_of(each.collect::<Result<Vec<_>, _>>()?))
    }
}
