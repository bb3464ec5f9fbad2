//! Principals, which are users and the roles that callers assume: their names, how they are looked
//! up and deleted, and how fixed roles are attached to users.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use strongroom_audit::Operation;
use strongroom_base::{PrincipalId, fields, limits};
use strongroom_policy::Action;

use crate::{
    Role,
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        entities::permitted_user,
        iam::permit_undelegated,
        policies::PolicyOrGroupUsage,
        read_referenced_row,
        reused_names::{PRUNED_BY_TAG, find_predecessor, latest_holder_of_name},
        rights::{AccessProof, AccessRequest},
    },
    decision::{DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, LastAdministratorRisk, Refusal},
    events::{EventDraft, facts},
    rows::{
        Principal, PrincipalAttachments, PrincipalByName, PrincipalKind, RoleTrust,
        read::{FoundRow, ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// A validated user or role name: 1 to 64 characters of `A-Z a-z 0-9 + = , . @ _ -` (as for AWS IAM
/// users). It can't be a UUID, because requests can also refer to principals by UUID. Deliberately
/// not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct PrincipalName {
    name: String,
}

impl PrincipalName {
    /// Validates the length and characters of the name in the request's `field`.
    pub fn new(field: &'static str, name: &str) -> Result<Self, Refusal> {
        Refusal::for_field(field, fields::check_principal_name(name))?;
        Ok(Self { name: name.to_owned() })
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.name
    }
}

/// A request's reference to a user or role: by id, by name or by ARN.
#[derive(Clone, PartialEq, Eq)]
pub enum PrincipalReference {
    /// A user or role, by its UUID.
    Id(PrincipalId),
    /// A user by its name.
    Name(PrincipalName),
    /// A role by its name: `role/<name>`.
    Role(PrincipalName),
    /// A user or role, by its ARN.
    Arn(Box<str>),
}

impl PrincipalReference {
    /// Parses the request's `field`: a UUID, an ARN, `role/<name>`, `user/<name>`, or a bare user
    /// name.
    pub fn parse(field: &'static str, text: &str) -> Result<Self, Refusal> {
        if let Ok(id) = text.parse() {
            return Ok(Self::Id(id));
        }
        if text.starts_with("arn:") {
            let max = limits::PRINCIPAL_ARN_CHARS_MAX;
            let problem = FieldProblem::TooLong { max, unit: "bytes" };
            return if text.len() > max {
                Err(Refusal::invalid(field, problem))
            } else {
                Ok(Self::Arn(text.into()))
            };
        }
        let user = text.strip_prefix("user/").unwrap_or(text);
        match text.strip_prefix("role/") {
            Some(role) if role.parse::<PrincipalId>().is_ok() => Self::parse(field, role),
            Some(role) => PrincipalName::new(field, role).map(Self::Role),
            None => PrincipalName::new(field, user).map(Self::Name),
        }
    }
}

/// Returns the id of the row that maps a name to its principal. Users and roles have separate
/// namespaces.
pub(crate) fn principal_name_row(
    ctx: &DecisionContext<'_>,
    kind: PrincipalKind,
    name: &str,
) -> RowId {
    let text = match kind {
        PrincipalKind::User => Cow::Borrowed(name),
        // This can't collide with a user, because no user name contains a slash.
        PrincipalKind::Role => Cow::Owned(format!("role/{name}")),
    };
    ctx.index.row_id_for_name(RowTable::PrincipalNames, text.as_bytes())
}

/// Returns the principal with this name, even a deleted one, or `None` if the name was never used.
pub(crate) fn find_principal_by_name(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    kind: PrincipalKind,
    name: &PrincipalName,
) -> Result<Option<FoundRow<Principal>>, ReadError> {
    match reads.find::<PrincipalByName>(ctx.rows, principal_name_row(ctx, kind, name.as_str()))? {
        Some(found) => read_referenced_row(reads, ctx, RowId::principal(found.0)).map(Some),
        None => Ok(None),
    }
}

/// Returns the user or role of this cluster that has this ARN, unless it was deleted.
pub(crate) fn find_principal_by_arn(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    arn: &str,
) -> Result<Option<FoundRow<Principal>>, ReadError> {
    let rest = arn.strip_prefix(&ctx.cluster.identity_arn(""));
    let (kind, name) = match rest.and_then(|rest| rest.split_once('/')) {
        Some(("user", name)) => (PrincipalKind::User, name),
        Some(("role", name)) => (PrincipalKind::Role, name),
        _ => return Ok(None),
    };
    let (path, name) = name.split_at(name.rfind('/').map_or(0, |slash| slash + 1));
    let Ok(name) = PrincipalName::new("", name) else { return Ok(None) };
    // The path must match too: a policy that names the principal under another path would never
    // apply to it.
    Ok(find_principal_by_name(reads, ctx, kind, &name)?
        .filter(|found| !found.deleted && found.path == path))
}

/// Returns the user or role that a reference identifies, unless it was deleted.
pub(crate) fn look_up_principal(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    principal: &PrincipalReference,
) -> Result<Option<FoundRow<Principal>>, ReadError> {
    let found = match principal {
        PrincipalReference::Id(id) => reads.find(ctx.rows, RowId::principal(*id))?,
        PrincipalReference::Name(name) => {
            find_principal_by_name(reads, ctx, PrincipalKind::User, name)?
        }
        PrincipalReference::Role(name) => {
            find_principal_by_name(reads, ctx, PrincipalKind::Role, name)?
        }
        PrincipalReference::Arn(arn) => find_principal_by_arn(reads, ctx, arn)?,
    };
    Ok(found.filter(|found| !found.deleted))
}

/// Returns the user or role that a reference identifies, unless it was deleted, and adds its rows
/// to the decision's read set.
pub(crate) fn find_principal(
    reader: &mut DecisionReader<'_>,
    principal: &PrincipalReference,
) -> Result<Option<FoundRow<Principal>>, ReadError> {
    reader.principal(principal)
}

/// Resolves the principal filter of an audit log query to ids. A name matches every principal that
/// ever had it.
pub fn resolve_principals(
    ctx: &DecisionContext<'_>,
    reference: &PrincipalReference,
) -> Result<BTreeSet<PrincipalId>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let mut next = match reference {
        // An id is accepted without a row, because audit events outlive the principals that they
        // name.
        PrincipalReference::Id(id) => return Ok([*id].into()),
        PrincipalReference::Name(name) => reader.principal_by_name(PrincipalKind::User, name)?,
        PrincipalReference::Role(name) => reader.principal_by_name(PrincipalKind::Role, name)?,
        PrincipalReference::Arn(arn) => latest_holder_of_name(&mut reader, arn)?,
    };
    let mut ids = BTreeSet::new();
    while let Some(holder) = next {
        let is_meant = match reference {
            // The ARNs of sessions, and those in CloudTrail's records, have no path.
            PrincipalReference::Arn(arn) => {
                let without_path = format!("{}/{}", holder.kind.name(), holder.name);
                **arn == ctx.cluster.principal_arn(&holder)
                    || **arn == ctx.cluster.identity_arn(&without_path)
                    || arn.contains(":assumed-role/")
            }
            _ => true,
        };
        if is_meant {
            ids.insert(holder.id);
        }
        next = find_predecessor(ctx, &holder)?;
    }
    Ok(ids)
}

/// Deletes a user or role that has no policies, groups or access keys. Its tokens and sessions
/// become invalid. If the principal is being pruned by a file that no longer lists it, `pruned_by`
/// is that file's owner.
pub(crate) fn delete_principal(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    caller: &AuthenticatedCaller,
    event: EventDraft,
    principal: &Principal,
    pruned_by: Option<&str>,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = event.fact(facts::principal(principal.id));
    let row = RowId::principal(principal.id);
    let attachments = reader.must_find::<PrincipalAttachments>(row)?;
    let is_caller = principal.id == caller.principal_id();
    let is_administrator = attachments.attached_since(Role::Administrator).is_some();
    let risk = match () {
        () if is_caller => Some(LastAdministratorRisk::OwnRights),
        () if is_administrator => {
            last_administrator_risk(caller, principal.id, Role::Administrator)
        }
        () => None,
    };
    if let Some(risk) = risk {
        return Ok(reader.refuse(event, Refusal::LastAdministrator(risk)));
    }
    if attachments.rules.can_allow() || !principal.access_keys.is_empty() {
        return Ok(reader.refuse(event, Refusal::PrincipalInUse));
    }
    if reader.find::<crate::rows::KmipObjectCount>(row)?.is_some() {
        return Ok(reader.refuse(event, Refusal::PrincipalHasObjects));
    }
    let is_role = principal.kind == PrincipalKind::Role;
    if is_role {
        reader.must_find::<RoleTrust>(row)?;
    }
    let arn = reader.ctx.cluster.principal_arn(principal);
    let request = ChangeRequest::new(event.operation())
        .with("principal", arn)
        .with_each(PRUNED_BY_TAG, pruned_by);
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let boundary_usage =
        PolicyOrGroupUsage::of_policy(&mut reader, attachments.rules.boundary.as_deref())?;
    let mut writer = reader.finish_reading(proof);
    if let Some(usage_count) = boundary_usage {
        usage_count.write(&mut writer, false);
    }

    writer.put(row, attachments.cleared());
    writer.put(
        row,
        Principal {
            deleted: true,
            certificate_login: false,
            tags: BTreeMap::from_iter(
                pruned_by.map(|owner| (PRUNED_BY_TAG.to_owned(), owner.to_owned())),
            ),
            ..principal.clone()
        },
    );
    if is_role {
        writer.delete(RowTable::RoleTrusts, row);
    }
    Ok(writer.allow(event, ()))
}

/// Attaches a fixed role to a user. Idempotent.
pub fn attach_role(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    principal: &PrincipalReference,
    role: Role,
) -> Result<DecisionOutcome<()>, ReadError> {
    change_fixed_role(ctx, caller, Operation::AttachRole, principal, role)
}

/// Detaches a fixed role from a user, and permanently disables the user's tokens for that role. The
/// role is recorded as detached even if the user did not have it.
pub fn detach_role(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    principal: &PrincipalReference,
    role: Role,
) -> Result<DecisionOutcome<()>, ReadError> {
    change_fixed_role(ctx, caller, Operation::DetachRole, principal, role)
}

/// Decides `AttachRole` or `DetachRole` for a user. Attaching is subject to approval, and detaching
/// must leave the cluster an administrator.
fn change_fixed_role(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    principal: &PrincipalReference,
    role: Role,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = EventDraft::by_caller(caller, operation).fact(facts::role(role));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let action = if operation == Operation::AttachRole {
        Action::IamAttachRole
    } else {
        Action::IamDetachRole
    };
    let found =
        permitted_user(&mut reader, caller, AccessRequest::new(operation, action), principal)?;
    let (principal, proof) = or_refuse!(reader, event, found);
    if role != Role::Policy {
        or_refuse!(reader, event, permit_undelegated(&mut reader, caller, operation)?);
    }
    let event = event.fact(facts::principal(principal.id));
    let row = RowId::principal(principal.id);
    let attachments = reader.must_find::<PrincipalAttachments>(row)?;
    let is_attached = attachments.attached_since(role).is_some();
    let changed = if operation == Operation::DetachRole {
        if is_attached && let Some(risk) = last_administrator_risk(caller, principal.id, role) {
            return Ok(reader.refuse(event, Refusal::LastAdministrator(risk)));
        }
        attachments.without_role(role)
    } else if is_attached {
        None
    } else {
        let request = ChangeRequest::new(operation)
            .with("role", role.name())
            .with("user", principal.name.as_str());
        if let Err(refusal) = require_approval(&mut reader, caller, request)? {
            return Ok(reader.refuse(event, refusal));
        }
        Some(attachments.with_role(role, reader.revision()))
    };
    let mut writer = reader.finish_reading(proof);
    if let Some(changed) = changed {
        writer.put(row, changed);
    }
    Ok(writer.allow(event, ()))
}

/// Returns the reason why detaching `role` from `principal` could leave the cluster without an
/// administrator, or `None` if it is safe.
fn last_administrator_risk(
    caller: &AuthenticatedCaller,
    principal: PrincipalId,
    role: Role,
) -> Option<LastAdministratorRisk> {
    if role != Role::Administrator {
        None
    } else if principal == caller.principal_id() {
        Some(LastAdministratorRisk::OwnRights)
    } else {
        (!caller.is_permanent_administrator()).then_some(LastAdministratorRisk::ExpiringCaller)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_outside_their_form_are_refused_by_field() {
        for name in [
            "",
            "two words",
            "naïve",
            "a/b",
            "00000000-0000-4000-8000-000000000000",
            &"x".repeat(limits::PRINCIPAL_NAME_BYTES_MAX + 1),
        ] {
            let refusal = PrincipalName::new("principal_name", name).map(|_| ()).unwrap_err();
            let Refusal::InvalidArgument { field, .. } = refusal else { panic!("{refusal}") };
            assert_eq!(field, "principal_name");
        }
        for name in ["a", "Ops+1=x,y.z@h_i-j", &"x".repeat(64)] {
            assert!(PrincipalName::new("principal_name", name).is_ok(), "{name}");
        }
    }

    #[test]
    fn a_uuid_names_a_principal_by_its_id() {
        let id = PrincipalId::from_bytes([7; 16]);
        let by_id = PrincipalReference::parse("principal", &id.to_string());
        assert!(by_id.is_ok_and(|reference| reference == PrincipalReference::Id(id)));
        let by_name = PrincipalReference::parse("principal", "app");
        assert!(by_name.is_ok_and(|reference| matches!(reference, PrincipalReference::Name(_))));
    }

    #[test]
    fn roles_are_named_apart_from_users() {
        let parse = |text| PrincipalReference::parse("principal", text);
        assert!(parse("role/app").is_ok_and(|it| matches!(it, PrincipalReference::Role(_))));
        assert!(parse("user/app") == parse("app"));
        for refused in ["role/", "user/", "role/a/b", "group/app"] {
            assert!(parse(refused).is_err(), "{refused}");
        }
    }
}
