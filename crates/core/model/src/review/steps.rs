//! Finds the single calls with which a user or role can give itself access to a key.
//!
//! A step is a call that the evaluator allows, together with the premise that the call would
//! establish. Chains of two or more changes are not followed.

use std::collections::BTreeSet;

use strongroom_policy::{Action, Key as ConditionKey, PathOrigin};

use super::{
    ListRows,
    identity::{Identity, Paths, Premise},
    index::{IndexReader, ResourceKind},
    reviewed_key::ReviewedKey,
};
use crate::{
    access::{
        entities::IamEntity,
        policies::{PolicyName, group_row},
        rights::{AccessTarget, LoadedPolicy},
        sessions::RoleWithTrust,
    },
    decision::DecisionReader,
    decision_context::DecisionContext,
    rows::{
        Group, Principal, PrincipalKind, RoleTrust,
        read::{FoundRow, ReadError},
        tables::{RowId, RowTable},
    },
};

/// A call that a principal may make, and that can give it access.
pub(super) struct Step {
    pub(super) action: Action,
    /// What the call changes or assumes, such as `group/ops`. Empty for the key itself.
    pub(super) target: String,
    /// The access paths that allow the call.
    pub(super) paths: Paths,
    pub(super) effect: StepEffect,
}

/// What a step leads to.
pub(super) enum StepEffect {
    /// The principal's own access is decided under this premise.
    Premise(Premise),
    /// The principal can call as this other user or role.
    CallsAs(FoundRow<Principal>),
}

/// Returns the steps that change the key: its grants, its policy, its tags or its aliases.
pub(super) fn steps_on_key(
    ctx: &DecisionContext<'_>,
    identity: &Identity,
    key: &ReviewedKey,
) -> Result<Vec<Step>, ReadError> {
    let tags = || Premise { changeable: &[ConditionKey::ResourceTag], ..Premise::default() };
    let mut steps = Vec::new();
    for (action, premise) in [
        (Action::CreateGrant, Premise { has_grant: true, ..Premise::default() }),
        (Action::PutKeyPolicy, Premise { replaces_key_policy: true, ..Premise::default() }),
        (Action::TagResource, tags()),
        (Action::UntagResource, tags()),
        (Action::CreateAlias, Premise::any_aliases()),
        (Action::UpdateAlias, Premise::any_aliases()),
        (Action::DeleteAlias, Premise::any_aliases()),
    ] {
        let mut paths = identity.paths_to_key(ctx, action, key, &Premise::default())?;
        // A grant lets its grantee pass on only what that grant allows already.
        paths.retain(|it| !matches!(it.path.origin, PathOrigin::Grant(_)));
        if key.is_customer_managed() && !paths.is_empty() {
            let effect = StepEffect::Premise(premise);
            steps.push(Step { action, target: String::new(), paths, effect });
        }
    }
    Ok(steps)
}

/// Collects the steps of one identity that don't depend on a key.
pub(super) struct StepSearch<'a, 'i> {
    ctx: &'a DecisionContext<'a>,
    identity: &'a Identity,
    index: &'a IndexReader<'i>,
    steps: Vec<Step>,
}

impl<'a, 'i> StepSearch<'a, 'i> {
    /// Returns the steps that change users, roles, groups or policies, or that assume a role. Those
    /// that create credentials for others come last.
    pub(super) fn run(
        ctx: &'a DecisionContext<'a>,
        identity: &'a Identity,
        index: &'a IndexReader<'i>,
    ) -> Result<Vec<Step>, ReadError> {
        let mut search = Self { ctx, identity, index, steps: Vec::new() };
        search.add_roles()?;
        search.add_own_changes()?;
        search.add_policy_changes()?;
        search.add_group_changes()?;
        search.add_new_credentials()?;
        Ok(search.steps)
    }

    /// Whether a policy of the identity names the `iam:` action, or what it stands for.
    fn may_call(&self, action: Action) -> bool {
        let mut names = action.counterparts().iter().chain([&action]);
        names.any(|it| self.identity.policies.can_allow(*it))
    }

    /// Returns the rows of a kind on which the identity might perform an action, in ascending order.
    fn candidates(&self, kind: ResourceKind, action: Action) -> Result<Vec<RowId>, ReadError> {
        let actions = [action].into_iter().collect();
        let selection = self.identity.select(self.ctx, kind, actions, &Premise::default())?;
        self.index.candidates(kind, &selection)
    }

    /// Adds a step, if the identity may perform the `iam:` action on `entity`.
    fn add(
        &mut self,
        action: Action,
        (entity, target): (IamEntity<'_>, &str),
        effect: impl FnOnce() -> StepEffect,
    ) -> Result<(), ReadError> {
        if self.may_call(action) {
            let paths = self.identity.paths_to_entity(self.ctx, action, entity)?;
            if !paths.is_empty() {
                self.steps.push(Step {
                    action,
                    target: target.to_owned(),
                    paths,
                    effect: effect(),
                });
            }
        }
        Ok(())
    }

    /// Adds a step for each role that the identity may assume.
    fn add_roles(&mut self) -> Result<(), ReadError> {
        let (action, identity) = (Action::AssumeRole, self.identity);
        let (caller, by_account) = (identity.policies.policy_caller(), self.may_call(action));
        let may_trust =
            |role: &RoleWithTrust| role.trust.document.can_allow_caller(action, caller, by_account);
        for row in self.candidates(ResourceKind::Role, action)? {
            let Some(found) = read_role(self.ctx, row)?.filter(may_trust) else { continue };
            let target = AccessTarget::Role { arn: &found.arn(self.ctx), found: Some(&found) };
            let paths = identity.paths(self.ctx, action, target, &Premise::default())?;
            if !paths.is_empty() && found.role.id != identity.caller.principal_id() {
                let effect = StepEffect::CallsAs(found.role.clone());
                self.steps.push(Step { action, target: name_of(&found.role), paths, effect });
            }
        }
        Ok(())
    }

    /// Adds the steps that change the policies, boundary or tags of the principal itself.
    fn add_own_changes(&mut self) -> Result<(), ReadError> {
        use Action as A;
        let identity = self.identity;
        let (principal, rules) = (&identity.caller.principal, &identity.caller.attachments.rules);
        let name = name_of(principal);
        let inline: Vec<_> =
            rules.inline.iter().map(|it| format!("{it}, inline in {name}")).collect();
        let without = |removed| Premise { removed, ..Premise::default() };
        let unbounded = || Premise { removes_boundary: true, ..Premise::default() };
        let tags = || Premise { changeable: &[ConditionKey::PrincipalTag], ..Premise::default() };
        for (of_user, of_role, premise) in [
            (A::IamAttachUserPolicy, A::IamAttachRolePolicy, Premise::any_policy()),
            (
                A::IamPutUserPolicy,
                A::IamPutRolePolicy,
                Premise { removed: inline.clone(), ..Premise::any_policy() },
            ),
            (
                A::IamDetachUserPolicy,
                A::IamDetachRolePolicy,
                without(self.denying(&rules.policies)),
            ),
            (A::IamDeleteUserPolicy, A::IamDeleteRolePolicy, without(self.denying(&inline))),
            (A::IamDeleteUserPermissionsBoundary, A::IamDeleteRolePermissionsBoundary, unbounded()),
            (A::IamPutUserPermissionsBoundary, A::IamPutRolePermissionsBoundary, unbounded()),
            (A::IamTagUser, A::IamTagRole, tags()),
            (A::IamUntagUser, A::IamUntagRole, tags()),
        ] {
            let action = if principal.kind == PrincipalKind::User { of_user } else { of_role };
            let entity = (IamEntity::Principal(principal), name.as_str());
            self.add(action, entity, || StepEffect::Premise(premise))?;
        }
        Ok(())
    }

    /// Returns those of `names` that belong to a policy of the identity with a `Deny`.
    fn denying<'n>(&self, names: impl IntoIterator<Item = &'n String>) -> Vec<String> {
        let policies = self.identity.policies.identity().iter().map(LoadedPolicy::as_named_policy);
        let denies =
            |name: &&String| policies.clone().any(|it| it.name == *name && it.document.has_deny());
        names.into_iter().filter(denies).cloned().collect()
    }

    /// Adds the steps that put another document in force in one of the identity's policies, or in
    /// its boundary.
    fn add_policy_changes(&mut self) -> Result<(), ReadError> {
        let identity = self.identity;
        let boundary = identity.caller.attachments.rules.boundary.as_deref();
        let stored = identity.policies.identity().iter().filter_map(|policy| match policy {
            LoadedPolicy::Stored(policy) => Some(policy.name.as_str()),
            _ => None,
        });
        for action in [Action::IamCreatePolicyVersion, Action::IamSetDefaultPolicyVersion] {
            if !self.may_call(action) {
                continue;
            }
            for name in stored.clone().chain(boundary) {
                let Ok(parsed) = PolicyName::new("policy", name) else { continue };
                let found = parsed.find(&mut DecisionReader::for_cluster(self.ctx))?;
                let Some(found) = found.filter(|_| !name.starts_with(PolicyName::BUILT_IN_PREFIX))
                else {
                    continue;
                };
                let is_attached = stored.clone().any(|attached| attached == name);
                let premise = Premise {
                    removed: vec![name.to_owned()],
                    removes_boundary: boundary == Some(name),
                    ..if is_attached { Premise::any_policy() } else { Premise::default() }
                };
                let entity = (IamEntity::Policy(&found), &*format!("policy/{name}"));
                self.add(action, entity, || StepEffect::Premise(premise))?;
            }
        }
        Ok(())
    }

    /// Adds the steps that change or leave one of the user's groups, or that join another.
    fn add_group_changes(&mut self) -> Result<(), ReadError> {
        let caller = &self.identity.caller;
        let groups = &caller.attachments.rules.groups;
        let mut rows = BTreeSet::from_iter(groups.iter().map(|name| group_row(self.ctx, name)));
        if caller.principal.kind == PrincipalKind::User && self.may_call(Action::IamAddUserToGroup)
        {
            rows.extend(self.candidates(ResourceKind::Group, Action::IamAddUserToGroup)?);
        }
        for row in rows {
            let mut reader = DecisionReader::for_cluster(self.ctx);
            let Some(group) = reader.find::<Group>(row)? else { continue };
            let mut policies = Vec::new();
            LoadedPolicy::read_of_group(&mut reader, &group.name, &mut policies)?;
            let entity = (IamEntity::Group(&group), &*format!("group/{}", group.name));
            if !groups.contains(&group.name) {
                let premise = Premise { added: policies, ..Premise::default() };
                self.add(Action::IamAddUserToGroup, entity, || StepEffect::Premise(premise))?;
                continue;
            }
            let names =
                Vec::from_iter(policies.iter().map(|it| it.as_named_policy().name.to_owned()));
            let without = |removed| Premise { removed, ..Premise::default() };
            for (action, premise) in [
                (Action::IamAttachGroupPolicy, Premise::any_policy()),
                (Action::IamPutGroupPolicy, Premise::any_policy()),
                (Action::IamDetachGroupPolicy, without(self.denying(&names))),
                (Action::IamDeleteGroupPolicy, without(self.denying(&names))),
                (Action::IamRemoveUserFromGroup, without(names.clone())),
            ] {
                self.add(action, entity, || StepEffect::Premise(premise))?;
            }
        }
        Ok(())
    }

    /// Adds the steps that create a token for a new user, or a credential for an existing one.
    fn add_new_credentials(&mut self) -> Result<(), ReadError> {
        let (action, unchanged) = (Action::CreateToken, &Premise::default());
        if self.may_call(action) {
            let paths = self.identity.paths(self.ctx, action, AccessTarget::Account, unchanged)?;
            let premise =
                Premise { removes_all: true, removes_boundary: true, ..Premise::any_policy() };
            let (target, effect) = ("a new user".to_owned(), StepEffect::Premise(premise));
            self.steps.extend((!paths.is_empty()).then_some(Step {
                action,
                target,
                paths,
                effect,
            }));
        }
        let actions = [Action::IamCreateAccessKey, Action::IamCreateToken];
        let mut rows = BTreeSet::new();
        for action in actions.into_iter().filter(|action| self.may_call(*action)) {
            rows.extend(self.candidates(ResourceKind::Principal, action)?);
        }
        for row in rows {
            let found = DecisionReader::for_cluster(self.ctx).find::<Principal>(row)?;
            let is_other_user = |it: &FoundRow<Principal>| {
                it.kind == PrincipalKind::User && it.id != self.identity.caller.principal_id()
            };
            let Some(user) = found.filter(|it| is_other_user(it) && !it.deleted && !it.locked)
            else {
                continue;
            };
            for action in actions {
                let entity = (IamEntity::Principal(&user), &*name_of(&user));
                self.add(action, entity, || StepEffect::CallsAs(user.clone()))?;
            }
        }
        Ok(())
    }
}

/// Returns `user/NAME` or `role/NAME`.
fn name_of(principal: &Principal) -> String {
    format!("{}/{}", principal.kind.name(), principal.name)
}

/// Reads every role with its trust policy.
pub(super) fn read_roles(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
) -> Result<Vec<RoleWithTrust>, ReadError> {
    let rows = list_rows(RowTable::RoleTrusts)?.into_iter();
    rows.map(|row| read_role(ctx, row)).filter_map(Result::transpose).collect()
}

/// Reads a role with its trust policy. Returns `None` for a user, or for a role that was deleted.
pub(super) fn read_role(
    ctx: &DecisionContext<'_>,
    row: RowId,
) -> Result<Option<RoleWithTrust>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let role = reader.find::<Principal>(row)?.filter(|role| !role.deleted);
    Ok(role.zip(reader.find::<RoleTrust>(row)?).map(|(role, trust)| RoleWithTrust { role, trust }))
}
