//! Searches for access reviews: who has a policy, is in a group, holds grants, or can use a key.
//! Each search checks the caller's access once, and then examines rows one at a time.

pub(crate) mod approvers;
pub(crate) mod credentials;
pub(crate) mod effective;
mod identity;
pub(crate) mod index;
pub(crate) mod own_rights;
pub(crate) mod removal;
mod reviewed_key;
mod steps;
mod visibility;
pub(crate) mod waiver_holders;

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_policy::{Action, ActionResourceType, ResourceFeature, ResourceSelection};

use self::index::{AccessIndex, IndexReader, ResourceKind};
use crate::{
    access::{
        AuthenticatedCaller,
        entities::{EntityView, permitted_group, permitted_policy, permitted_principal},
        groups::GroupName,
        listing::KeyReadScope,
        policies::PolicyName,
        principals::PrincipalReference,
        rights::{AccessRequest, check_operation_allowed, grants::grantee_row},
        simulate::{SimulatedAction, SimulationInput, simulate_for},
        trust::get_role,
    },
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    keys::grants::GrantView,
    references::KeyReference,
    rows::{
        GranteeGrants, Group, Principal, PrincipalAttachments,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// Lists the ids of all rows of a table. A row may be missing from the state that is being read.
pub type ListRows<'a> = &'a dyn Fn(crate::RowTable) -> Result<Vec<RowId>, ReadError>;

/// A search for the users, roles and groups that have a policy, or for the members of a group.
pub struct PolicyOrGroupSearch {
    policy_or_group_name: String,
    /// The group, if the search is for a group's members.
    pub group: Option<EntityView>,
}

/// A user, role or group that has the policy, or belongs to the group, that was searched for.
pub struct HolderView {
    /// The user, role or group that an access review found.
    pub entity: EntityView,
    /// Whether the policy is attached to the entity or, in a search for a group, whether the entity
    /// is a member.
    pub is_attached: bool,
    /// Whether the policy is the entity's permissions boundary.
    pub is_boundary: bool,
}

impl PolicyOrGroupSearch {
    /// Starts a search for the holders of a policy, if the caller may list them.
    pub fn for_policy(
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        name: &PolicyName,
    ) -> ReadOutcome<Self> {
        let access_request =
            AccessRequest::new(Operation::ListPolicyHolders, Action::IamListEntitiesForPolicy);
        let found = permitted_policy(
            &mut DecisionReader::for_caller(ctx, caller),
            caller,
            access_request,
            name,
        )?;
        Ok(found.map(|(policy, _)| Self {
            policy_or_group_name: policy.name().to_owned(),
            group: None,
        }))
    }

    /// Starts a search for the members of a group, if the caller may list them.
    pub fn for_group(
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        name: &GroupName,
    ) -> ReadOutcome<Self> {
        let access_request = AccessRequest::new(Operation::ListGroupMembers, Action::IamGetGroup);
        let found = permitted_group(
            &mut DecisionReader::for_caller(ctx, caller),
            caller,
            access_request,
            name,
        )?;
        Ok(found.map(|(group, _)| Self {
            policy_or_group_name: group.name.clone(),
            group: Some(EntityView::from_group(ctx.cluster, &group)),
        }))
    }

    /// Examines a row of [`crate::RowTable::Principals`], and returns the principal if it matches
    /// the search.
    pub fn match_principal(
        &self,
        ctx: &DecisionContext<'_>,
        row: RowId,
    ) -> Result<Option<HolderView>, ReadError> {
        let mut reader = DecisionReader::for_cluster(ctx);
        let attachments = reader.must_find::<PrincipalAttachments>(row)?;
        let rules = &attachments.rules;
        let is_attached = if self.group.is_some() { &rules.groups } else { &rules.policies }
            .contains(&self.policy_or_group_name);
        let is_boundary =
            self.group.is_none() && rules.boundary.as_ref() == Some(&self.policy_or_group_name);
        if !is_attached && !is_boundary {
            return Ok(None);
        }
        let principal = reader.must_find::<Principal>(row)?;
        Ok(Some(HolderView {
            entity: EntityView::from_principal(ctx.cluster, &principal),
            is_attached,
            is_boundary,
        }))
    }

    /// Examines a row of [`crate::RowTable::Groups`], and returns the group if it has the policy
    /// that is searched for.
    pub fn match_group(
        &self,
        ctx: &DecisionContext<'_>,
        row: RowId,
    ) -> Result<Option<HolderView>, ReadError> {
        let group = DecisionReader::for_cluster(ctx)
            .find::<Group>(row)?
            .filter(|group| group.policies.contains(&self.policy_or_group_name));
        Ok(group.map(|group| HolderView {
            entity: EntityView::from_group(ctx.cluster, &group),
            is_attached: true,
            is_boundary: false,
        }))
    }
}

/// A search for all the grants that a user or role holds.
pub struct GrantSearch<'a> {
    /// The reviewer, who sees only the grants of keys whose grants they may list.
    caller: &'a AuthenticatedCaller,
    /// The user or role whose grants are listed.
    grantee: FoundRow<Principal>,
}

impl<'a> GrantSearch<'a> {
    /// Starts a search for a principal's grants, if the caller may read that principal.
    pub fn new(
        ctx: &DecisionContext<'_>,
        caller: &'a AuthenticatedCaller,
        grantee: &PrincipalReference,
    ) -> ReadOutcome<Self> {
        let access_request = AccessRequest::new(Operation::ListPrincipalGrants, Action::IamGetUser);
        let found = permitted_principal(
            &mut DecisionReader::for_caller(ctx, caller),
            caller,
            access_request,
            Some(Action::IamGetRole),
            grantee,
        )?;
        Ok(found.map(|(grantee, _)| Self { caller, grantee }))
    }

    /// Returns at least the keys on which the principal has grants, in ascending order. Returns
    /// `None` if `is_late` before the index is up to date. The next call then continues to build it.
    pub fn candidate_keys(
        &self,
        ctx: &DecisionContext<'_>,
        list_rows: ListRows<'_>,
        index: Arc<AccessIndex>,
        is_late: &dyn Fn() -> bool,
    ) -> Result<Option<Vec<RowId>>, ReadError> {
        let index = IndexReader::new(ctx, list_rows, index);
        if !index.load(ResourceKind::GrantedKey, is_late)? {
            return Ok(None);
        }
        let grantee = ResourceFeature::caller(ctx.cluster.principal_arn(&self.grantee).as_bytes());
        index.candidates(ResourceKind::GrantedKey, &ResourceSelection::Has(grantee)).map(Some)
    }

    /// Returns the principal's grants on one key. Each entry is `None` if the caller may not list
    /// that key's grants.
    pub fn grants_on_key(
        &self,
        ctx: &DecisionContext<'_>,
        key: KeyId,
    ) -> Result<Vec<Option<GrantView>>, ReadError> {
        let arn = ctx.cluster.principal_arn(&self.grantee);
        let Some(row) =
            DecisionReader::for_cluster(ctx).find::<GranteeGrants>(grantee_row(ctx, key, &arn))?
        else {
            return Ok(Vec::new());
        };
        let is_shown = check_operation_allowed(
            ctx,
            self.caller,
            Operation::ListGrants,
            Some(&KeyReference::Id(key)),
        )?
        .is_ok();
        row.grants_applying_to(&self.grantee)
            .map(|grant| is_shown.then(|| GrantView::new(ctx, &row, grant)).transpose())
            .collect()
    }
}

/// A search for the users and roles that can use a key.
pub struct KeyUserSearch<'a> {
    /// The reviewer, whose permissions decide whether the trust policies of matching roles are
    /// shown.
    caller: &'a AuthenticatedCaller,
    /// The key and the actions whose access check is simulated for each principal.
    simulation: SimulationInput,
}

/// A user or role that can use the key that was searched for.
pub struct KeyUserView {
    /// The user or role that can use the key.
    pub entity: EntityView,
    /// The simulated actions for which the principal has an access path.
    pub decisions: Vec<SimulatedAction>,
    /// The trust policy, if the principal is a role that the caller may read.
    pub trust_policy: Option<String>,
}

impl<'a> KeyUserSearch<'a> {
    /// Starts a search for the principals that can perform the named `actions` on a key, if the
    /// caller may review that key.
    pub fn new(
        ctx: &DecisionContext<'_>,
        caller: &'a AuthenticatedCaller,
        key: &KeyReference,
        actions: &[String],
    ) -> ReadOutcome<Self> {
        // Resolve the key once, because an alias may move during the search.
        let id =
            match or_return!(KeyReadScope::new(ctx, caller, Operation::ListKeyUsers, Some(key))?) {
                KeyReadScope::Only(id) => id,
                KeyReadScope::All => or_return!(DecisionReader::for_cluster(ctx).resolve_key(key)?),
            };
        or_return!(crate::access::held_back::require_iam_released(
            &mut DecisionReader::for_cluster(ctx),
            caller
        )?);
        if !actions.iter().all(|name| {
            Action::from_name(name)
                .is_some_and(|action| action.resource() == ActionResourceType::Key)
        }) {
            return Ok(Err(Refusal::invalid(
                "actions",
                FieldProblem::Malformed("actions on keys"),
            )));
        }
        let anybody = PrincipalReference::Id(caller.principal_id());
        let simulation = SimulationInput::new(anybody, None, actions).and_then(|simulation| {
            simulation.with_request_values(Some(KeyReference::Id(id)), None, Arc::default(), [])
        });
        Ok(simulation.map(|simulation| Self { caller, simulation }))
    }

    /// Examines a row of [`crate::RowTable::Principals`], and returns the principal if it can
    /// perform any of the actions.
    pub fn match_principal(
        &self,
        ctx: &DecisionContext<'_>,
        row: RowId,
    ) -> ReadOutcome<Option<KeyUserView>> {
        let principal = DecisionReader::for_cluster(ctx).must_find::<Principal>(row)?;
        if principal.deleted {
            return Ok(Ok(None));
        }
        let mut decisions = or_return!(simulate_for(ctx, &principal, &self.simulation)?);
        decisions.retain(|decision| !decision.access_paths.is_empty());
        if decisions.is_empty() {
            return Ok(Ok(None));
        }
        let role = get_role(ctx, self.caller, &PrincipalReference::Id(principal.id))?;
        let entity = EntityView::from_principal(ctx.cluster, &principal);
        Ok(Ok(Some(KeyUserView {
            entity,
            decisions,
            trust_policy: role.ok().map(|role| role.trust_policy),
        })))
    }
}
