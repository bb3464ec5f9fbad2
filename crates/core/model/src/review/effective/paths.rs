//! Computes one principal's access paths to one key: those that it has, and those that it can get
//! in one step.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use strongroom_base::{KeyId, PrincipalId};
use strongroom_policy::{AccessFact, Action, Key as ConditionKey, PathOrigin, TracedAccessPath};

use super::{AccessReview, HIDDEN_PRINCIPALS, candidates::StepsByKey};
use crate::{
    Role,
    access::{rights::LoadedPolicy, sessions::Session, simulate::credential_kinds},
    decision::DecisionReader,
    decision_context::DecisionContext,
    review::{
        identity::{Identity, Paths, Premise},
        reviewed_key::ReviewedKey,
        steps::{Step, StepEffect, StepSearch, steps_on_key},
    },
    rows::{
        Principal, PrincipalAttachments, PrincipalKind,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// What allows an access path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AccessSource {
    /// The fixed role of the user's token.
    FixedRole(Role),
    /// The statement at this position of the attached policy with this name.
    Policy(String, usize),
    /// The statement at this position of an inline policy, named as `NAME, inline in HOLDER`.
    InlinePolicy(String, usize),
    /// The key's policy, or the trust policy of the role that a step assumes.
    ResourcePolicy,
    /// The grant with this name, which can be empty.
    Grant(String),
}

/// One way in which a principal can perform some actions on a key. Deliberately not `Debug`.
pub struct EffectivePath {
    /// The key to which the path leads.
    pub key: KeyId,
    /// The key's aliases, as far as the reviewer may list them.
    pub key_aliases: Vec<String>,
    /// Whether the principal has created the key.
    pub is_key_creator: bool,
    /// The actions that the path allows.
    pub actions: Vec<Action>,
    /// The statement or grant with its credential and conditions, as people read it.
    pub description: String,
    /// What allows the actions, or the step if there is one.
    pub source: AccessSource,
    /// The groups through which the user has the policy.
    pub groups: Vec<String>,
    /// The values of a request on which the access depends.
    pub conditions: BTreeSet<String>,
    /// The tags and aliases on which the access rests.
    pub facts: BTreeSet<AccessFact>,
    /// The call that the principal must make first, and what that call names.
    pub step: Option<(Action, String)>,
    /// The name that the role's session must have. Empty if any will do.
    pub session_name: String,
    /// Whether the user is known to have no working credential for this path.
    pub lacks_credential: bool,
    /// The fixed role of the credential that the path needs.
    pub(crate) credential_role: Role,
}

impl EffectivePath {
    /// Returns roughly how much of a response the path takes.
    pub(super) fn estimated_bytes(&self) -> usize {
        const FIXED_BYTES: usize = 200;
        const TEXT_BYTES: usize = 32;
        let texts = self.key_aliases.iter().chain(&self.conditions).chain(&self.groups);
        let facts = self.facts.iter().flat_map(|fact| [&fact.name, &fact.value]);
        let texts = texts.chain(facts).chain([&self.description]);
        FIXED_BYTES
            + self.actions.len() * TEXT_BYTES
            + texts.map(|text| text.len() + TEXT_BYTES).sum::<usize>()
    }
}

/// The paths of each action that has any.
type PathsByAction = Vec<(Action, Paths)>;

/// The uses of keys by principals as which others can call, by principal, fixed role and key.
#[derive(Default)]
pub(super) struct UsesByIdentity(BTreeMap<(PrincipalId, Role, KeyId), Rc<PathsByAction>>);

/// A principal with each of its kinds of credential.
pub(super) struct Subject {
    pub(super) callers: Vec<SubjectCaller>,
    /// The user's groups that have each policy, by the policy's name.
    groups_by_policy: BTreeMap<String, Vec<String>>,
}

/// One kind of credential of a principal.
pub(super) struct SubjectCaller {
    pub(super) identity: Identity,
    /// The start of each description, such as "with an access key: ".
    prefix: String,
    /// The steps that don't depend on the key.
    pub(super) steps: Vec<Step>,
    /// Which of those steps can lead to which key. [`Subject::choose_keys`] fills it.
    pub(super) steps_by_key: StepsByKey,
    /// Whether the user has no such credential, but one of another kind. What this kind allows then
    /// does not make the other kind's steps redundant.
    is_unused: bool,
}

impl Subject {
    /// Reads a principal's policies. With `finds_steps`, it also finds the steps that change or assume
    /// users, roles, groups and policies.
    pub(super) fn read(
        review: &mut AccessReview<'_>,
        principal: &FoundRow<Principal>,
        attachments: &FoundRow<PrincipalAttachments>,
        finds_steps: bool,
    ) -> Result<Self, ReadError> {
        let (ctx, mut callers) = (review.ctx, Vec::new());
        // An administrator's token uses no key, and can take every step.
        let kinds = credential_kinds(principal, attachments).into_iter();
        for (role, prefix) in kinds.filter(|(role, _)| *role != Role::Administrator) {
            let identity =
                Identity::read(ctx, (principal, attachments), role, Session::SIMULATED_NAME)?;
            let mut steps = Vec::new();
            if finds_steps {
                for step in StepSearch::run(ctx, &identity, &review.index)? {
                    match &step.effect {
                        StepEffect::CallsAs(other) if !review.reviewer.may_simulate(other)? => {
                            review.unchecked.insert(HIDDEN_PRINCIPALS);
                        }
                        _ => steps.push(step),
                    }
                }
            }
            let steps_by_key = StepsByKey::default();
            callers.push(SubjectCaller { identity, prefix, steps, steps_by_key, is_unused: false });
        }
        if callers.len() > 1 && principal.kind == PrincipalKind::User {
            let working = review.working_credentials(principal)?.unwrap_or_default();
            for caller in &mut callers {
                let role = caller.identity.caller.role;
                caller.is_unused = !working.is_empty() && working.iter().all(|it| it.role != role);
            }
        }
        let mut groups_by_policy = BTreeMap::<_, Vec<_>>::new();
        for group in attachments.rules.groups.iter().filter(|_| finds_steps) {
            let mut policies = Vec::new();
            LoadedPolicy::read_of_group(
                &mut DecisionReader::for_cluster(ctx),
                group,
                &mut policies,
            )?;
            for policy in &policies {
                let name = policy.as_named_policy().name.to_owned();
                groups_by_policy.entry(name).or_default().push(group.clone());
            }
        }
        Ok(Self { callers, groups_by_policy })
    }

    /// Returns the principal's access paths to a key.
    pub(super) fn paths_to(
        &self,
        review: &mut AccessReview<'_>,
        key: &ReviewedKey,
    ) -> Result<Vec<EffectivePath>, ReadError> {
        let ctx = review.ctx;
        let actions = self.wanted_actions(review, key)?;
        let mut found = FoundPaths { subject: self, key, paths: Vec::new() };
        let mut present = PathsByAction::new();
        for caller in &self.callers {
            let own = paths_by_action(ctx, &caller.identity, key, &actions, &Premise::default())?;
            found.add_direct(caller, "", &own);
            for (name, paths) in
                paths_of_named_sessions(ctx, &caller.identity, key, &actions, &own)?
            {
                found.add_direct(caller, name, &paths);
            }
            present.extend(own.into_iter().filter(|_| !caller.is_unused));
        }

        let mut lacking: Vec<_> = actions.into_iter().filter(|it| key.uses.contains(it)).collect();
        lacking.retain(|action| !has_unconditional(&present, *action));
        let mut uncovered = lacking.clone();
        for caller in self.callers.iter().filter(|it| !it.is_unused && !lacking.is_empty()) {
            let positions = caller.steps_by_key.positions(RowId::key(key.row.id));
            let elsewhere = positions.into_iter().map(|position| &caller.steps[position]);
            for step in steps_on_key(ctx, &caller.identity, key)?.iter().chain(elsewhere) {
                let mut gained = match &step.effect {
                    StepEffect::Premise(premise) => {
                        self.paths_under(ctx, key, &lacking, premise)?
                    }
                    // Naming each of thousands of users would add nothing to a step that is known.
                    StepEffect::CallsAs(other)
                        if other.kind == PrincipalKind::User && uncovered.is_empty() =>
                    {
                        continue;
                    }
                    StepEffect::CallsAs(other) => {
                        let role = caller.identity.role_when_calling_as(other);
                        let uses = review.borrowed.read(ctx, other, role, key)?;
                        uses.iter()
                            .filter(|(action, _)| lacking.contains(action))
                            .cloned()
                            .collect()
                    }
                };
                if matches!(step.effect, StepEffect::Premise(_)) {
                    remove_known(&mut gained, &present);
                }
                if step.paths.iter().any(|it| it.path.conditions.is_empty()) {
                    uncovered.retain(|action| !has_unconditional(&gained, *action));
                }
                found.add_step(caller, step, &gained);
            }
        }
        Ok(found.paths)
    }

    /// Returns the actions to examine: all that use or change the key, or those that the query's
    /// policies would allow this principal.
    fn wanted_actions(
        &self,
        review: &AccessReview<'_>,
        key: &ReviewedKey,
    ) -> Result<Vec<Action>, ReadError> {
        let mut actions = Vec::from_iter(key.reviewed_actions());
        if let Some(premise) = review.query.covering_premise() {
            actions.retain(|action| {
                premise
                    .added
                    .iter()
                    .any(|policy| policy.as_named_policy().document.can_allow(*action))
            });
            let mut covered = self.paths_under(review.ctx, key, &actions, &premise)?;
            let is_by_policy =
                |it: &TracedAccessPath| matches!(it.path.origin, PathOrigin::Identity { .. });
            covered.retain(|(_, paths)| paths.iter().any(is_by_policy));
            actions.retain(|action| covered.iter().any(|(other, _)| other == action));
        }
        Ok(actions)
    }

    /// Returns the paths that the principal would have under a premise, with any of its credentials.
    fn paths_under(
        &self,
        ctx: &DecisionContext<'_>,
        key: &ReviewedKey,
        actions: &[Action],
        premise: &Premise,
    ) -> Result<PathsByAction, ReadError> {
        let mut all = Vec::new();
        for caller in self.callers.iter().filter(|it| !it.is_unused) {
            all.extend(paths_by_action(ctx, &caller.identity, key, actions, premise)?);
        }
        Ok(all)
    }
}

impl UsesByIdentity {
    /// Returns the uses of a key by a user's access key, or by a role's sessions that a token of the
    /// fixed role `role` began.
    fn read(
        &mut self,
        ctx: &DecisionContext<'_>,
        principal: &FoundRow<Principal>,
        role: Role,
        key: &ReviewedKey,
    ) -> Result<Rc<PathsByAction>, ReadError> {
        let id = (principal.id, role, key.row.id);
        if let Some(known) = self.0.get(&id) {
            return Ok(Rc::clone(known));
        }
        let identity = Identity::of_principal(ctx, principal, role)?;
        let mut uses = paths_by_action(ctx, &identity, key, &key.uses, &Premise::default())?;
        for (_, mut of_session) in paths_of_named_sessions(ctx, &identity, key, &key.uses, &uses)? {
            for it in of_session.iter_mut().flat_map(|(_, paths)| paths) {
                it.path.conditions.insert(ConditionKey::RoleSessionName.text().to_owned());
            }
            uses.extend(of_session);
        }
        Ok(Rc::clone(self.0.entry(id).or_insert(Rc::new(uses))))
    }
}

/// Returns an identity's paths for each of `actions` that has any.
fn paths_by_action(
    ctx: &DecisionContext<'_>,
    identity: &Identity,
    key: &ReviewedKey,
    actions: &[Action],
    premise: &Premise,
) -> Result<PathsByAction, ReadError> {
    let mut all = Vec::new();
    for action in actions {
        let paths = identity.paths_to_key(ctx, *action, key, premise)?;
        all.extend((!paths.is_empty()).then_some((*action, paths)));
    }
    Ok(all)
}

/// For each session of a role that the key's policy or a grant names, returns the paths that it has
/// besides the `usual` ones.
fn paths_of_named_sessions<'k>(
    ctx: &DecisionContext<'_>,
    Identity { caller, .. }: &Identity,
    key: &'k ReviewedKey,
    actions: &[Action],
    usual: &PathsByAction,
) -> Result<Vec<(&'k str, PathsByAction)>, ReadError> {
    let names = key.sessions.get(&caller.principal.name).filter(|_| caller.session().is_some());
    let of_session = |name: &'k String| {
        let role = caller.role_ceiling().unwrap_or(Role::Policy);
        let session = Identity::read(ctx, (&caller.principal, &caller.attachments), role, name)?;
        let mut paths = paths_by_action(ctx, &session, key, actions, &Premise::default())?;
        remove_known(&mut paths, usual);
        Ok((name.as_str(), paths))
    };
    names.into_iter().flatten().map(of_session).collect()
}

/// Removes from `all` the paths that are among the `known` ones.
fn remove_known(all: &mut PathsByAction, known: &PathsByAction) {
    all.retain_mut(|(action, paths)| {
        let of_action = known.iter().filter(|(other, _)| other == action).flat_map(|(_, it)| it);
        paths.retain(|new| !of_action.clone().any(|old| old.path == new.path));
        !paths.is_empty()
    });
}

/// Whether some path allows the action in every request.
fn has_unconditional(all: &PathsByAction, action: Action) -> bool {
    let mut paths = all.iter().filter(|(other, _)| *other == action).flat_map(|(_, it)| it);
    paths.any(|it| it.path.conditions.is_empty())
}

/// Collects the paths of one principal to one key, and merges those that differ only in their action.
struct FoundPaths<'a> {
    subject: &'a Subject,
    key: &'a ReviewedKey,
    paths: Vec<EffectivePath>,
}

impl FoundPaths<'_> {
    /// Adds the paths that need no step.
    fn add_direct(&mut self, caller: &SubjectCaller, session_name: &str, all: &PathsByAction) {
        for (action, paths) in all {
            for traced in paths {
                let mut path = self.describe(caller, traced, *action);
                if !session_name.is_empty() {
                    path.description =
                        format!("in the session {session_name}: {}", path.description);
                    session_name.clone_into(&mut path.session_name);
                }
                self.merge(path);
            }
        }
    }

    /// Adds the actions that a step gains, once for each path that allows the step.
    fn add_step(&mut self, caller: &SubjectCaller, step: &Step, gained: &PathsByAction) {
        for (action, _) in gained {
            let afterwards = gained.iter().filter(|(it, _)| it == action).flat_map(|(_, it)| it);
            let Some(easiest) = afterwards.min_by_key(|it| it.path.conditions.len()) else {
                continue;
            };
            for traced in &step.paths {
                let mut traced = traced.clone();
                traced.path.conditions.extend(easiest.path.conditions.iter().cloned());
                let step = Some((step.action, step.target.clone()));
                self.merge(EffectivePath { step, ..self.describe(caller, &traced, *action) });
            }
        }
    }

    /// Builds the path for one action.
    fn describe(
        &self,
        caller: &SubjectCaller,
        traced: &TracedAccessPath,
        action: Action,
    ) -> EffectivePath {
        let (TracedAccessPath { path, facts }, authenticated) = (traced, &caller.identity.caller);
        let (mut label, mut facts, mut groups) = (path.to_string(), facts.clone(), Vec::new());
        let source = match &path.origin {
            PathOrigin::Resource => AccessSource::ResourcePolicy,
            PathOrigin::Grant(id) => {
                AccessSource::Grant(self.key.grant_names.get(id).cloned().unwrap_or_default())
            }
            PathOrigin::Identity { policy, index } => {
                groups = self.subject.groups_by_policy.get(policy).cloned().unwrap_or_default();
                let mut all = caller.identity.policies.identity().iter();
                let position = all.position(|it| it.as_named_policy().name == policy);
                match authenticated.role {
                    // The policy of a fixed role comes first.
                    role if role != Role::Policy && position == Some(0) => {
                        if authenticated.attachments.rules.is_empty() && !self.key.row.has_policy {
                            label = format!("the rights of the role {role}");
                        }
                        AccessSource::FixedRole(role)
                    }
                    _ if policy.contains(", inline in ") => {
                        AccessSource::InlinePolicy(policy.clone(), *index)
                    }
                    _ => AccessSource::Policy(policy.clone(), *index),
                }
            }
        };
        // A session can bring its own tags, so a condition on a role's tag is open. The role's tag
        // meets it all the same.
        for (name, value) in &authenticated.principal.tags {
            let key = ConditionKey::PrincipalTag;
            if path
                .conditions
                .iter()
                .any(|it| it.eq_ignore_ascii_case(&format!("{}{name}", key.text())))
            {
                facts.insert(AccessFact { key, name: name.clone(), value: value.clone() });
            }
        }
        EffectivePath {
            key: self.key.row.id,
            key_aliases: self.key.visible_aliases.clone(),
            is_key_creator: self.key.row.created_by == authenticated.principal.id,
            actions: vec![action],
            description: format!("{}{label}", caller.prefix),
            source,
            groups,
            conditions: path.conditions.clone(),
            facts,
            step: None,
            session_name: String::new(),
            lacks_credential: false,
            credential_role: authenticated.role,
        }
    }

    /// Adds a path for one action, or only its action if an equal path is known.
    fn merge(&mut self, new: EffectivePath) {
        let is_equal = |it: &&mut EffectivePath| {
            (&it.description, &it.step, &it.facts) == (&new.description, &new.step, &new.facts)
        };
        match self.paths.iter_mut().find(is_equal) {
            Some(known) if known.actions.contains(&new.actions[0]) => {}
            Some(known) => known.actions.extend(new.actions),
            None => self.paths.push(new),
        }
    }
}
