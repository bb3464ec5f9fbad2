//! Compares one principal's access paths before and after a change.
//!
//! An action on a key is *taken away* if a path for it has ended or got a further condition, and the
//! change has put nothing as wide in its place. What *remains* of it are the paths that the change
//! left alone, and the steps by which the principal can get the action back.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
};

use strongroom_base::{KeyId, PrincipalId};
use strongroom_policy::{Action, Key as ConditionKey, PathOrigin};

use super::scope::{EditedConditions, RemovalScope};
use crate::{
    AccessSource, EffectivePath, ReviewedPrincipal, Role,
    access::{rights::AccessTarget, sessions::Session},
    decision::DecisionReader,
    decision_context::DecisionContext,
    review::identity::{Identity, Premise},
    rows::{Key, Principal, PrincipalAttachments, read::ReadError, tables::RowId},
};

/// What stays the same about a path while statements are reordered, or a grant is replaced by an
/// equal one. Several paths can have one shape.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct PathShape {
    /// The source, without the position of its statement.
    source: AccessSource,
    /// The name of the step's action, and its target.
    step: Option<(&'static str, String)>,
    session_name: String,
    conditions: BTreeSet<String>,
}

impl PathShape {
    fn of(path: &EffectivePath) -> Self {
        let source = match &path.source {
            AccessSource::Policy(name, _) => AccessSource::Policy(name.clone(), 0),
            AccessSource::InlinePolicy(label, _) => AccessSource::InlinePolicy(label.clone(), 0),
            other => other.clone(),
        };
        // A condition on a role's tag is open, because a session can bring its own tags. While the
        // role has the tag, every session meets it.
        let mut conditions = path.conditions.clone();
        for fact in path.facts.iter().filter(|fact| fact.key == ConditionKey::PrincipalTag) {
            let met = format!("{}{}", fact.key.text(), fact.name);
            conditions.retain(|condition| !condition.eq_ignore_ascii_case(&met));
        }
        let step = path.step.as_ref().map(|(action, target)| (action.name(), target.clone()));
        Self { source, step, session_name: path.session_name.clone(), conditions }
    }

    /// Whether this path allows all that `other` did.
    fn replaces(&self, other: &Self) -> bool {
        (self.step.is_none() || other.step.is_some())
            && (self.session_name.is_empty() || self.session_name == other.session_name)
            && self.conditions.is_subset(&other.conditions)
    }

    /// Whether the principal has the access without changing anything.
    fn is_use(&self) -> bool {
        self.step.as_ref().is_none_or(|(step, _)| *step == Action::AssumeRole.name())
    }
}

/// How many paths of each shape allow one action on one key.
type ShapeCounts = BTreeMap<PathShape, usize>;

/// Returns the shapes among `after` that remain of an action, or none if it was not taken away.
/// `is_edited` selects the shapes whose conditions now compare other values.
fn remaining_shapes<'a>(
    before: &ShapeCounts,
    after: &'a ShapeCounts,
    is_edited: impl Fn(&PathShape) -> bool,
) -> BTreeSet<&'a PathShape> {
    let count = |counts: &ShapeCounts, shape: &PathShape| counts.get(shape).copied().unwrap_or(0);
    let is_replaced = |lost: &PathShape| {
        let mut gained = after.iter().filter(|(shape, now)| **now > count(before, shape));
        gained.any(|(shape, _)| shape.replaces(lost) && !is_edited(shape))
    };
    let lost = before.iter().filter(|(shape, had)| **had > count(after, shape) || is_edited(shape));
    let lost = Vec::from_iter(lost.map(|(shape, _)| shape).filter(|shape| !is_replaced(shape)));
    let remains = |shape: &&PathShape| {
        // Steps are listed only for an action that is lacking, so an old one can appear now.
        let is_left_alone = before.contains_key(*shape) || shape.step.is_some();
        let is_alternative = |lost: &&PathShape| lost.is_use() || lost.step == shape.step;
        // Of several paths from an edited document, it is not known which one has changed.
        let is_only_edited_path = is_edited(shape) && count(after, shape) == 1;
        is_left_alone && !is_only_edited_path && lost.iter().any(is_alternative)
    };
    after.keys().filter(remains).collect()
}

/// The two states of a change.
pub(super) struct Comparison<'a> {
    pub(super) earlier: &'a DecisionContext<'a>,
    pub(super) present: &'a DecisionContext<'a>,
    pub(super) scope: &'a RemovalScope,
    /// Whether any principal so far has lost a path.
    pub(super) has_loss: Cell<bool>,
}

impl Comparison<'_> {
    pub(super) fn note_loss(&self, is_lost: bool) {
        self.has_loss.set(self.has_loss.get() || is_lost);
    }

    /// Reduces a principal's present paths to those that remain of what was taken away.
    pub(super) fn keep_remaining_paths(
        &self,
        row: RowId,
        earlier_paths: &[EffectivePath],
        principal: &mut ReviewedPrincipal,
    ) -> Result<(), ReadError> {
        let identity = read_identity(self.present, row)?;
        let before = count_shapes(&read_identity(self.earlier, row)?, earlier_paths);
        let after = count_shapes(&identity, &principal.paths);
        let (id, none) = (identity.caller.principal_id(), ShapeCounts::new());
        for (access, shapes) in &before {
            let now = after.get(access).unwrap_or(&none);
            self.note_loss(shapes.iter().any(|(shape, count)| {
                now.get(shape) < Some(count) || self.is_edited(shape, access.0, id)
            }));
        }
        let mut remaining = BTreeMap::new();
        for (access, shapes) in &after {
            let earlier_shapes = before.get(access).unwrap_or(&none);
            let is_edited = |shape: &PathShape| self.is_edited(shape, access.0, id);
            remaining.insert(*access, remaining_shapes(earlier_shapes, shapes, is_edited));
        }

        let is_newly_bounded = self.scope.newly_bounded.contains(&row);
        for path in &mut principal.paths {
            let shape = PathShape::of(path);
            // A key policy or grant that names a user works whatever the user's boundary says.
            let may_pass_boundary = is_newly_bounded
                && shape.step.is_none()
                && matches!(shape.source, AccessSource::ResourcePolicy | AccessSource::Grant(_));
            for action in std::mem::take(&mut path.actions) {
                let shapes = remaining.get(&(path.key, action.name()));
                if shapes.is_some_and(|shapes| shapes.contains(&shape))
                    || (may_pass_boundary
                        && !self.is_within_boundary(&identity, path.key, action)?)
                {
                    path.actions.push(action);
                }
            }
        }
        principal.paths.retain(|path| !path.actions.is_empty());
        Ok(())
    }

    fn is_edited(&self, shape: &PathShape, key: KeyId, principal: PrincipalId) -> bool {
        let document = match &shape.source {
            _ if shape.conditions.is_empty() || shape.step.is_some() => return false,
            AccessSource::FixedRole(_) => return false,
            AccessSource::Policy(name, _) | AccessSource::InlinePolicy(name, _) => {
                EditedConditions::Policy(name.clone())
            }
            AccessSource::ResourcePolicy => EditedConditions::KeyPolicy(key),
            AccessSource::Grant(_) => EditedConditions::Grants(key, principal),
        };
        self.scope.edited.contains(&document)
    }

    /// Whether the principal's boundary would let one of its own policies allow the action.
    fn is_within_boundary(
        &self,
        identity: &Identity,
        key: KeyId,
        action: Action,
    ) -> Result<bool, ReadError> {
        let key = DecisionReader::for_cluster(self.present).must_find::<Key>(RowId::key(key))?;
        let premise = Premise::any_policy();
        let paths = identity.paths(self.present, action, AccessTarget::Key(&key), &premise)?;
        Ok(paths.iter().any(|way| matches!(way.path.origin, PathOrigin::Identity { .. })))
    }
}

fn read_identity(ctx: &DecisionContext<'_>, row: RowId) -> Result<Identity, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let principal = reader.must_find::<Principal>(row)?;
    let attachments = reader.must_find::<PrincipalAttachments>(row)?;
    Identity::read(ctx, (&principal, &attachments), Role::Policy, Session::SIMULATED_NAME)
}

/// Counts the shapes of a principal's paths, by key and by the name of the action.
fn count_shapes(
    identity: &Identity,
    paths: &[EffectivePath],
) -> BTreeMap<(KeyId, &'static str), ShapeCounts> {
    let mut counts = BTreeMap::<_, ShapeCounts>::new();
    for path in paths {
        // A policy that a user has both directly and through a group gives one path, but takes two
        // removals.
        let attachments = match &path.source {
            AccessSource::Policy(name, _) => {
                let policies = identity.policies.identity().iter();
                policies.filter(|policy| policy.as_named_policy().name == name).count().max(1)
            }
            _ => 1,
        };
        let shape = PathShape::of(path);
        for action in &path.actions {
            let shapes = counts.entry((path.key, action.name())).or_default();
            *shapes.entry(shape.clone()).or_default() += attachments;
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses paths such as `a`, `a?tenant` (with a condition) and `a>kms:CreateGrant` (with a step).
    fn shapes(paths: &'static str) -> ShapeCounts {
        let mut counts = ShapeCounts::new();
        for path in paths.split_whitespace() {
            let (path, step) =
                path.split_once('>').map_or((path, None), |(path, step)| (path, Some(step)));
            let mut parts = path.split('?').map(str::to_owned);
            let shape = PathShape {
                source: AccessSource::Policy(parts.next().unwrap(), 0),
                step: step.map(|step| (step, String::new())),
                session_name: String::new(),
                conditions: parts.collect(),
            };
            *counts.entry(shape).or_default() += 1;
        }
        counts
    }

    #[test]
    fn what_was_left_alone_remains_of_what_was_taken_away() {
        for (case, before, after, expected) in [
            ("nothing changes", "a b", "a b", ""),
            ("a path is added", "a", "a b", ""),
            ("the only path ends", "a", "", ""),
            ("one of two paths ends", "a b", "b", "b"),
            ("one of two statements ends", "a a", "a", "a"),
            ("a path is replaced", "a b", "c b", ""),
            ("a path is replaced by a narrower one", "a b", "c?tenant b", "b"),
            ("a path gets a condition", "a b", "a?tenant b", "b"),
            ("a Deny narrows every path", "a b", "a?tenant b?tenant", ""),
            ("a condition is dropped", "a?tenant b", "a b", ""),
            ("a condition gets other values", "edited?tenant b", "edited?tenant b", "b"),
            ("one of two conditions does", "edited?t edited?t", "edited?t edited?t", "edited?t"),
            ("a step is left", "a", "b>kms:CreateGrant", "b>kms:CreateGrant"),
            ("a role is closed", "a>sts:AssumeRole b?tenant", "b?tenant", "b?tenant"),
            ("another step ends", "a>kms:CreateGrant b?tenant", "b?tenant", ""),
            ("a step is no longer needed", "a>sts:AssumeRole b?tenant", "c b?tenant", ""),
        ] {
            let is_edited =
                |shape: &PathShape| shape.source == AccessSource::Policy("edited".to_owned(), 0);
            let (after, expected) = (shapes(after), shapes(expected));
            let remaining = remaining_shapes(&shapes(before), &after, is_edited);
            assert!(remaining.into_iter().eq(expected.keys()), "{case}");
        }
    }
}
