//! Finds the tags and aliases on which an access path rests.
//!
//! A tag gives access without any change to a policy. To find out whether one matters, the search
//! hides it from the evaluator, and checks whether the path is still there.

use std::{cell::RefCell, collections::BTreeSet, ops::ControlFlow};

use super::{ChangeableValues, OpenKeys, PolicyAccessPath, find_paths};
use crate::{
    condition::{Condition, EvaluationScope},
    decide::{ApplicablePolicies, PolicyRequest},
    document::Effect,
    glob::StepBudget,
    keys::Key,
    values::{ConditionValue, ConditionValues},
};

/// A tag of the caller or of the resource, or an alias of the key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccessFact {
    /// `PrincipalTag`, `ResourceTag`, `RoleResourceTag` or `ResourceAliases`.
    pub key: Key,
    /// The tag's key as the policy spells it. Empty for an alias.
    pub name: String,
    /// The tag's value, or the alias.
    pub value: String,
}

/// An access path, and the facts that it needs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TracedAccessPath {
    /// The statement or grant, and its open conditions.
    pub path: PolicyAccessPath,
    /// The tags and aliases without which the path would not exist.
    pub facts: BTreeSet<AccessFact>,
}

/// Returns the caller's access paths to an existing resource, each with the facts that it needs.
///
/// Conditions on the `changeable` values count as met, because the caller can set them.
#[must_use]
pub fn trace_access_paths(
    request: &PolicyRequest<'_>,
    policies: &ApplicablePolicies<'_>,
    changeable: ChangeableValues<'_>,
) -> Vec<TracedAccessPath> {
    let open = OpenKeys::new(request, true, changeable);
    let search = |hidden: &BTreeSet<AccessFact>| {
        let values = MaskedValues { values: request.values, hidden, read: RefCell::default() };
        let paths = find_paths(&PolicyRequest { values: &values, ..*request }, policies, open);
        (paths, values.read.into_inner())
    };
    let (paths, read) = search(&BTreeSet::new());
    let trace = |mut path: PolicyAccessPath| {
        let mut hidden = BTreeSet::new();
        for fact in &read {
            hidden.insert(fact.clone());
            if !search(&hidden).0.contains(&path) {
                hidden.remove(fact);
            }
        }
        path.conditions.retain(|key| !changeable.keys.contains(&Key::parse(key).0));
        TracedAccessPath { path, facts: &read - &hidden }
    };
    paths.into_iter().map(trace).collect()
}

/// The values of a request without some facts. It notes which facts the evaluator reads.
struct MaskedValues<'a> {
    values: &'a dyn ConditionValues,
    /// The facts that the evaluator must not see.
    hidden: &'a BTreeSet<AccessFact>,
    /// The facts that the evaluator has asked for.
    read: RefCell<BTreeSet<AccessFact>>,
}

impl ConditionValues for MaskedValues<'_> {
    fn each_value(
        &self,
        key: Key,
        name: &str,
        see: &mut dyn FnMut(&ConditionValue<'_>) -> ControlFlow<()>,
    ) {
        use Key::{PrincipalTag, ResourceAliases, ResourceTag, RoleResourceTag};
        if !matches!(key, PrincipalTag | ResourceAliases | ResourceTag | RoleResourceTag) {
            return self.values.each_value(key, name, see);
        }
        let facts = texts_of(self.values, key, name).into_iter();
        let facts = facts.map(|value| AccessFact { key, name: name.to_owned(), value });
        let facts: Vec<_> = facts.filter(|fact| !self.hidden.contains(fact)).collect();
        let _done = facts.iter().try_for_each(|fact| see(&fact.value.as_str().into()));
        self.read.borrow_mut().extend(facts);
    }

    fn is_held_back(&self, key: Key) -> bool {
        self.values.is_held_back(key)
    }

    fn context_len(&self) -> usize {
        self.values.context_len()
    }
}

/// Returns all values of a condition key as text.
pub(super) fn texts_of(values: &dyn ConditionValues, key: Key, name: &str) -> Vec<String> {
    let mut texts = Vec::new();
    values.each_value(key, name, &mut |value| {
        texts.extend(value.text().map(String::from));
        ControlFlow::Continue(())
    });
    texts
}

/// Whether a condition on `kms:RequestAlias` holds if the request names the key by its id, or by any
/// of its aliases.
pub(super) fn holds_for_any_name_of_key(
    condition: &Condition,
    effect: Effect,
    values: &dyn ConditionValues,
) -> bool {
    let holds = |alias: Option<&str>| {
        let values = &WithRequestAlias { values, alias };
        condition.holds(effect, &EvaluationScope { values, steps: StepBudget::default() })
    };
    holds(None) || texts_of(values, Key::ResourceAliases, "").iter().any(|it| holds(Some(it)))
}

/// The values of a request that names its key by `alias`, or by its id.
struct WithRequestAlias<'a> {
    values: &'a dyn ConditionValues,
    alias: Option<&'a str>,
}

impl ConditionValues for WithRequestAlias<'_> {
    fn each_value(
        &self,
        key: Key,
        name: &str,
        see: &mut dyn FnMut(&ConditionValue<'_>) -> ControlFlow<()>,
    ) {
        if key != Key::RequestAlias {
            return self.values.each_value(key, name, see);
        }
        let _done = self.alias.into_iter().try_for_each(|alias| see(&alias.into()));
    }

    fn context_len(&self) -> usize {
        self.values.context_len()
    }
}
