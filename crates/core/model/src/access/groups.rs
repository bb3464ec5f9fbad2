//! Groups of users. A group's policies apply to all its members.

use std::collections::BTreeSet;

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_policy::Action;

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        creation::EntityOptions,
        entities::{EntityView, IamEntity, permitted_group, permitted_user},
        iam::require_no_iam_denial,
        listing::ListScope,
        policies::{PolicyOrGroupUsage, check_policy_or_group_name, group_row, policy_arn},
        principals::PrincipalReference,
        rights::AccessRequest,
        teams::require_same_team,
    },
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse, or_return},
    decision_context::DecisionContext,
    errors::{QuotaKind, Refusal},
    events::{EventDraft, facts},
    rows::{
        Group, PrincipalAttachments,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// A validated group name: 1 to 128 characters of `A-Z a-z 0-9 + = , . @ _ -` (AWS IAM).
/// Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct GroupName(String);

impl GroupName {
    /// Validates the group name in the request's `field`.
    pub fn new(field: &'static str, name: &str) -> Result<Self, Refusal> {
        check_policy_or_group_name(field, name).map(|()| Self(name.to_owned()))
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Adds the group's name to an audit event.
    pub(crate) fn add_to_event(&self, event: EventDraft) -> EventDraft {
        event.parameter("group", &self.0)
    }
}

/// Creates a group without members and policies.
pub fn create_group(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &GroupName,
    options: &EntityOptions,
) -> Result<DecisionOutcome<EntityView>, ReadError> {
    let operation = Operation::CreateGroup;
    let event = name.add_to_event(EventDraft::by_caller(caller, operation));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let entity = options.permit_creation(&mut reader, caller, operation, &name.0)?;
    let (entity, proof) = or_refuse!(reader, event, entity);
    let row = group_row(ctx, &name.0);
    if reader.find::<Group>(row)?.is_some() {
        return Ok(reader.refuse(event, Refusal::GroupExists));
    }
    let group = Group {
        name: name.0.clone(),
        path: entity.path,
        policies: BTreeSet::new(),
        inline: BTreeSet::new(),
        tags: entity.tags,
        created: ctx.clocks.present,
    };
    let created = EntityView::from_group(ctx.cluster, &group);
    let mut writer = reader.finish_reading(proof);
    writer.put(row, group);
    Ok(writer.allow(event, created))
}

/// Deletes a group that has neither members nor policies.
pub fn delete_group(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &GroupName,
) -> Result<DecisionOutcome<()>, ReadError> {
    let operation = Operation::DeleteGroup;
    let event = name.add_to_event(EventDraft::by_caller(caller, operation));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest::new(operation, Action::IamDeleteGroup);
    let (group, proof) =
        or_refuse!(reader, event, permitted_group(&mut reader, caller, access_request, name)?);
    let row = group_row(ctx, &name.0);
    let usage_count = PolicyOrGroupUsage::read(&mut reader, row)?;
    if usage_count.count > 0 || !group.policies.is_empty() || !group.inline.is_empty() {
        return Ok(reader.refuse(event, Refusal::GroupInUse));
    }
    let mut writer = reader.finish_reading(proof);
    writer.delete(RowTable::Groups, row);
    usage_count.delete(&mut writer);
    Ok(writer.allow(event, ()))
}

/// Adds a user to a group, or removes it. Idempotent.
pub fn change_membership(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &GroupName,
    principal: &PrincipalReference,
    add: bool,
) -> Result<DecisionOutcome<()>, ReadError> {
    let operation = if add { Operation::AddUserToGroup } else { Operation::RemoveUserFromGroup };
    let event = name.add_to_event(EventDraft::by_caller(caller, operation));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request = AccessRequest::new(
        operation,
        if add { Action::IamAddUserToGroup } else { Action::IamRemoveUserFromGroup },
    );
    let (group, proof) =
        or_refuse!(reader, event, permitted_group(&mut reader, caller, access_request, name)?);
    let found = permitted_user(&mut reader, caller, access_request, principal)?;
    let (principal, _) = or_refuse!(reader, event, found);
    if add {
        or_refuse!(reader, event, require_same_team(&mut reader, &group.path, &principal.path)?);
    }
    let event = event.fact(facts::principal(principal.id));
    let row = RowId::principal(principal.id);
    let attachments = reader.must_find::<PrincipalAttachments>(row)?;
    let mut rules = attachments.rules.clone();
    let groups = &mut rules.groups;
    let changed = if add { groups.insert(name.0.clone()) } else { groups.remove(&name.0) };
    if !changed {
        return Ok(reader.allow(proof, event, ()));
    }
    if groups.len() > limits::GROUPS_OF_PRINCIPAL_MAX {
        return Ok(reader.refuse(event, Refusal::LimitExceeded(QuotaKind::Groups)));
    }
    let usage_count = PolicyOrGroupUsage::read(&mut reader, group_row(ctx, &name.0))?;
    let request = ChangeRequest::new(operation)
        .with("group", &name.0)
        .with("principal", ctx.cluster.principal_arn(&principal));
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    writer.put(row, attachments.with_policies(rules));
    usage_count.write(&mut writer, add);
    Ok(writer.allow(event, ()))
}

/// A group as the API returns it. Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct GroupView {
    /// The group's stored row: its name, path, policies and tags.
    pub group: Group,
    /// The group's ARN, id and creation time.
    pub entity: EntityView,
    /// The ARNs of the group's attached policies. Empty in list responses.
    pub policy_arns: Vec<String>,
    /// The number of users in the group.
    pub members: u64,
}

impl GroupView {
    fn new(reader: &mut DecisionReader<'_>, group: &Group) -> Result<Self, ReadError> {
        let ctx = reader.ctx;
        Ok(Self {
            group: group.clone(),
            entity: EntityView::from_group(ctx.cluster, group),
            policy_arns: Vec::new(),
            members: PolicyOrGroupUsage::read(reader, group_row(ctx, &group.name))?.count,
        })
    }
}

/// Returns a group with the ARNs of its attached policies.
pub fn get_group(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &GroupName,
) -> ReadOutcome<GroupView> {
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let access_request =
        AccessRequest::new(Operation::GetGroup, caller.iam_action_or(Action::IamGetGroup));
    let (group, _) = or_return!(permitted_group(&mut reader, caller, access_request, name)?);
    let implied_actions = [Action::IamListAttachedGroupPolicies, Action::IamListGroupPolicies];
    or_return!(require_no_iam_denial(
        &mut reader,
        caller,
        access_request.operation,
        &implied_actions,
        IamEntity::Group(&group)
    )?);
    let mut view = GroupView::new(&mut reader, &group)?;
    for name in &group.policies {
        view.policy_arns.push(policy_arn(&mut reader, name)?);
    }
    Ok(Ok(view))
}

/// Reads the group in `row` for a list response. Returns `None` if it no longer exists or is
/// outside `scope`.
pub fn view_group(
    ctx: &DecisionContext<'_>,
    scope: &ListScope,
    row: RowId,
) -> Result<Option<GroupView>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let group = reader.find::<Group>(row)?.filter(|group| scope.includes_path(&group.path));
    group.map(|group| GroupView::new(&mut reader, &group)).transpose()
}
