//! Groups of principals. The policies of a group apply to all its members.

use strongroom_audit::Operation;
use strongroom_base::{UnixMillis, limits};

use crate::{
    access::{
        Authenticated,
        approvals::{ChangeRequest, second_person},
        policies::{Uses, check_name, group_row},
        principals::{PrincipalReference, find_user},
        rights::{permit_call, view},
    },
    decision::{Basis, Decided, Reading, Viewed},
    errors::{Limit, Refusal},
    events::{EventDraft, facts},
    rows::{
        Attachments, Group, Users,
        read::{ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// Name of a group: 1 to 128 of `A-Z a-z 0-9 + = , . @ _ -` (AWS IAM). No `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct GroupName(String);

impl GroupName {
    /// Checks the request's `field`.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`].
    pub fn new(field: &'static str, name: &str) -> Result<Self, Refusal> {
        check_name(field, name).map(|()| Self(name.to_owned()))
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Has the record of an event name the group.
    pub(crate) fn record(&self, event: EventDraft) -> EventDraft {
        event.parameter("group", &self.0)
    }
}

/// Creates a group without members and policies.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn create_group(
    basis: &Basis<'_>,
    caller: &Authenticated,
    name: &GroupName,
) -> Result<Decided<()>, ReadError> {
    let operation = Operation::CreateGroup;
    let event = name.record(EventDraft::by(caller, operation));
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, operation)? {
        return Ok(reading.refuse(event, refusal));
    }
    let row = group_row(basis, &name.0);
    if reading.find::<Group>(row)?.is_some() {
        return Ok(reading.refuse(event, Refusal::GroupExists));
    }
    let (policies, created) = (Default::default(), basis.node_time);
    let mut writing = reading.settle();
    writing.put(row, Group { name: name.0.clone(), policies, created });
    Ok(writing.allow(event, ()))
}

/// Deletes a group that has neither members nor policies.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn delete_group(
    basis: &Basis<'_>,
    caller: &Authenticated,
    name: &GroupName,
) -> Result<Decided<()>, ReadError> {
    let operation = Operation::DeleteGroup;
    let event = name.record(EventDraft::by(caller, operation));
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, operation)? {
        return Ok(reading.refuse(event, refusal));
    }
    let row = group_row(basis, &name.0);
    let Some(group) = reading.find::<Group>(row)? else {
        return Ok(reading.refuse(event, Refusal::GroupNotFound));
    };
    let uses = Uses::read(&mut reading, row)?;
    if uses.count > 0 || !group.policies.is_empty() {
        return Ok(reading.refuse(event, Refusal::GroupInUse));
    }
    let mut writing = reading.settle();
    writing.delete(RowTable::Groups, row);
    uses.delete(&mut writing);
    Ok(writing.allow(event, ()))
}

/// Puts a principal into a group, or takes it out. Doing so again changes nothing.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn change_membership(
    basis: &Basis<'_>,
    caller: &Authenticated,
    name: &GroupName,
    principal: &PrincipalReference,
    add: bool,
) -> Result<Decided<()>, ReadError> {
    let operation = if add { Operation::AddUserToGroup } else { Operation::RemoveUserFromGroup };
    let event = name.record(EventDraft::by(caller, operation));
    let mut reading = Reading::by(basis, caller);
    if let Err(refusal) = permit_call(&mut reading, caller, operation)? {
        return Ok(reading.refuse(event, refusal));
    }
    let group = group_row(basis, &name.0);
    if reading.find::<Group>(group)?.is_none() {
        return Ok(reading.refuse(event, Refusal::GroupNotFound));
    }
    let principal = match find_user(&mut reading, principal)? {
        Ok(principal) => principal,
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    };
    let event = event.fact(facts::principal(principal.id));
    let row = RowId::principal(principal.id);
    let attachments = reading.must_find::<Attachments>(row)?;
    let mut rules = attachments.rules.clone();
    let groups = &mut rules.groups;
    let changed = if add { groups.insert(name.0.clone()) } else { groups.remove(&name.0) };
    if !changed {
        return Ok(reading.allow(event.unchanged(), ()));
    }
    if groups.len() > limits::GROUPS_OF_PRINCIPAL_MAX {
        return Ok(reading.refuse(event, Refusal::LimitExceeded(Limit::Groups)));
    }
    let uses = Uses::read(&mut reading, group)?;
    let request = ChangeRequest::new(operation)
        .with("group", &name.0)
        .with("principal", basis.cluster.principal_arn(&principal));
    if let Err(refusal) = second_person(&mut reading, caller, request)? {
        return Ok(reading.refuse(event, refusal));
    }
    let mut writing = reading.settle();
    writing.put(row, attachments.ruled(rules));
    uses.write(&mut writing, add);
    Ok(writing.allow(event, ()))
}

/// A group, as callers see it. No `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct GroupView {
    /// Name.
    pub name: String,
    /// Names of its policies, ascending.
    pub policies: Vec<String>,
    /// Number of its members.
    pub members: u64,
    /// Creation, by the deciding node's clock.
    pub created: UnixMillis,
}

fn read(basis: &Basis<'_>, row: RowId) -> Result<Option<GroupView>, ReadError> {
    let mut reads = ReadSet::default();
    let Some(group) = reads.find::<Group>(basis.rows, row)? else { return Ok(None) };
    let users = reads.find::<Users>(basis.rows, row)?;
    Ok(Some(GroupView {
        name: group.name.clone(),
        policies: group.policies.iter().cloned().collect(),
        members: users.map_or(0, |users| users.count),
        created: group.created,
    }))
}

/// Shows a group.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn get_group(basis: &Basis<'_>, caller: &Authenticated, name: &GroupName) -> Viewed<GroupView> {
    view(basis, caller, Operation::GetGroup, || {
        Ok(read(basis, group_row(basis, &name.0))?.ok_or(Refusal::GroupNotFound))
    })
}

/// The group in a row, for lists; `None` if it no longer exists.
///
/// # Errors
///
/// [`ReadError`] if the row can't be read.
pub fn view_group(
    basis: &Basis<'_>,
    caller: &Authenticated,
    row: RowId,
) -> Viewed<Option<GroupView>> {
    view(basis, caller, Operation::ListGroups, || read(basis, row).map(Ok))
}
