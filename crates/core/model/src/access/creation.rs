//! The path, tags and permissions boundary that a new user, role, group or policy gets when it is
//! created.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_audit::Operation;
use strongroom_base::{PrincipalId, fields, limits};
use strongroom_crypto::Entropy;
use strongroom_policy::Action;

use super::AuthenticatedCaller;
use crate::{
    Role,
    access::{
        approvals::ChangeRequest,
        entities::{EntityView, IamEntity, IamResource},
        iam::permit_iam,
        policies::{PolicyName, PolicyOrGroupUsage},
        principals::{PrincipalName, principal_name_row},
        reused_names::next_name_generation,
        rights::{AccessRequest, CheckedResource},
        tags::Tags,
        teams::{require_team_boundary, stored_path, team_of_path},
    },
    decision::{DecisionReader, DecisionWriter, ReadOutcome, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    fresh::fresh_id,
    rows::{
        NameGeneration, Principal, PrincipalAttachments, PrincipalByName, PrincipalKind,
        tables::{RowId, RowTable},
    },
};

/// The path, permissions boundary and tags requested for a new user, role, group or policy.
#[derive(Clone, Default)]
pub struct EntityOptions {
    /// The path in stored form, without its leading slash. `None` means the path of the caller's
    /// team, or `/` if the caller has no team.
    path: Option<String>,
    /// The permissions boundary. Only users and roles can have one.
    boundary: Option<PolicyName>,
    /// The tags requested for the new user, role, group or policy.
    tags: Tags,
}

impl EntityOptions {
    /// Validates the options of a request. `path` looks like `/service-role/`. An empty `path` or
    /// `boundary` means that none was specified.
    pub fn new(path: &str, boundary: &str, tags: Tags) -> Result<Self, Refusal> {
        const EXPECTED_PATH_FORMAT: &str =
            "like /team/, of slashes and A-Z a-z 0-9 + = , . @ _ - only";
        let max = limits::PRINCIPAL_PATH_BYTES_MAX;
        if path.len() > max {
            return Err(Refusal::invalid("path", FieldProblem::TooLong { max, unit: "bytes" }));
        }
        let is_path = path.starts_with('/')
            && path.ends_with('/')
            && !path.contains("//")
            && path.bytes().all(|byte| byte == b'/' || fields::is_name_byte(byte));
        if !is_path && !path.is_empty() {
            return Err(Refusal::invalid("path", FieldProblem::Malformed(EXPECTED_PATH_FORMAT)));
        }
        let boundary =
            (!boundary.is_empty()).then(|| PolicyName::new("permissions_boundary", boundary));
        Ok(Self {
            path: path.strip_prefix('/').map(str::to_owned),
            boundary: boundary.transpose()?,
            tags,
        })
    }

    /// Returns whether a path other than `/` was requested.
    #[must_use]
    pub fn has_path(&self) -> bool {
        self.path.as_ref().is_some_and(|path| !path.is_empty())
    }

    /// Checks that the caller may create an entity with this name and these options. Returns the
    /// entity's path, tags and boundary, with the defaults of the caller's team filled in.
    pub(crate) fn permit_creation(
        &self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        operation: Operation,
        name: &str,
    ) -> CheckedResource<NewEntityAttributes> {
        let (kind, create, tag) = match operation {
            Operation::CreateUser => ("user", Action::IamCreateUser, Some(Action::IamTagUser)),
            Operation::CreateRole => ("role", Action::IamCreateRole, Some(Action::IamTagRole)),
            Operation::CreateGroup => ("group", Action::IamCreateGroup, None),
            _ => ("policy", Action::IamCreatePolicy, Some(Action::IamTagPolicy)),
        };
        let is_principal = matches!(operation, Operation::CreateUser | Operation::CreateRole);
        let mut path = self.path.clone().unwrap_or_default();
        let mut boundary_name = self.boundary.clone();
        if self.path.is_none()
            && let Some(team) = team_of_path(reader, &caller.principal.path)?
        {
            stored_path(&team.path()).clone_into(&mut path);
            boundary_name = boundary_name
                .or(is_principal.then(|| PolicyName::from_stored(&team.policy_name())));
        }

        let resource = IamResource {
            tags: self.tags.added_to(&BTreeMap::new()),
            boundary: boundary_name.as_ref().map(|name| name.arn(reader)).transpose()?,
            ..IamResource::new(reader.ctx.cluster, kind, &path, name)
        };
        let details = &self.tags.details();
        let access_request =
            |action| AccessRequest { details, ..AccessRequest::new(operation, action) };
        let proof = or_return!(permit_iam(
            reader,
            caller,
            access_request(create),
            IamEntity::New(&resource)
        )?);
        if let Some(tag) = tag.filter(|_| !self.tags.is_empty()) {
            or_return!(permit_iam(reader, caller, access_request(tag), IamEntity::New(&resource))?);
        }

        or_return!(super::teams::require_free_prefix(reader, &path, name)?);
        let boundary_policy_name = match boundary_name {
            Some(name) => Some(or_return!(name.find(reader)?.ok_or(Refusal::PolicyNotFound))),
            None => None,
        };
        if is_principal {
            or_return!(require_team_boundary(reader, &path, boundary_policy_name.as_ref())?);
        }
        let boundary_policy_name = boundary_policy_name.map(|policy| policy.name().to_owned());
        let boundary_usage =
            PolicyOrGroupUsage::of_policy(reader, boundary_policy_name.as_deref())?;
        Ok(Ok((
            NewEntityAttributes { path, tags: resource.tags, boundary_policy_name, boundary_usage },
            proof,
        )))
    }
}

/// The final path, tags and permissions boundary of a user, role, group or policy that is about to
/// be created.
#[derive(Default)]
pub(crate) struct NewEntityAttributes {
    /// The new entity's IAM path in stored form, without its leading slash.
    pub(crate) path: String,
    pub(crate) tags: BTreeMap<String, String>,
    boundary_policy_name: Option<String>,
    /// The number of holders of the permissions boundary policy, which the creation increments.
    /// `None` without a boundary, or for a built-in policy.
    boundary_usage: Option<PolicyOrGroupUsage>,
}

impl NewEntityAttributes {
    /// Adds the boundary and tags to the description that an approver sees.
    pub(crate) fn add_to_change_request(&self, request: ChangeRequest) -> ChangeRequest {
        request.with_each("permissions_boundary", &self.boundary_policy_name).with_tags(&self.tags)
    }
}

/// A user or role that is about to be written.
pub(crate) struct NewPrincipal {
    /// The row to store for the new user or role, still without its path and tags.
    pub(crate) principal: Principal,
}

impl NewPrincipal {
    /// Builds a principal whose name was never used before. The caller must add its rows to the
    /// read set.
    pub(crate) fn with_unused_name(
        ctx: &DecisionContext<'_>,
        id: PrincipalId,
        kind: PrincipalKind,
        name: &PrincipalName,
    ) -> Self {
        let principal = Principal {
            id,
            account: ctx.cluster.account.clone(),
            name: name.as_str().to_owned(),
            path: String::new(),
            created: ctx.clocks.present,
            tags: BTreeMap::new(),
            kind,
            access_keys: BTreeSet::new(),
            certificate_login: false,
            allowed_certificates: None,
            session_revocations: 0,
            locked: false,
            lock_out_count: 0,
            deleted: false,
            predecessor: None,
            name_generation: 0,
            lost_credentials: false,
        };
        Self { principal }
    }

    /// Builds a principal with a name that is free or that belonged to a deleted principal. Refuses
    /// if the name is in use.
    pub(crate) fn claim_name(
        reader: &mut DecisionReader<'_>,
        kind: PrincipalKind,
        name: &PrincipalName,
        entropy: &mut dyn Entropy,
    ) -> ReadOutcome<Self> {
        let id = PrincipalId::from_random(fresh_id(entropy));
        let mut new = Self::with_unused_name(reader.ctx, id, kind, name);
        match reader.principal_by_name(kind, name)? {
            None => {}
            Some(holder) if !holder.deleted => return Ok(Err(Refusal::PrincipalExists)),
            Some(holder) => {
                new.principal.predecessor = Some(holder.id);
                // A lock-out passes to the new user of the name, because only `unlock` may lift it.
                if super::locks::is_person_locked_out(reader, holder.id)? {
                    new.principal.locked = true;
                    reader.expect_absent(RowTable::Locks, RowId::principal(id));
                }
                new.principal.name_generation = next_name_generation(reader)?;
                // Certificates identify a user by name only, so those of the deleted user must not
                // log in as the new one.
                new.principal.allowed_certificates = Some(BTreeSet::new());
            }
        }
        reader.expect_absent(RowTable::Principals, RowId::principal(id));
        reader.expect_absent(RowTable::PrincipalRoles, RowId::principal(id));
        Ok(Ok(new))
    }

    /// Writes the principal's rows, and attaches the fixed role `role` if there is one.
    pub(crate) fn write(
        self,
        writer: &mut DecisionWriter,
        ctx: &DecisionContext<'_>,
        entity: NewEntityAttributes,
        role: Option<Role>,
    ) -> EntityView {
        let principal = Principal { path: entity.path, tags: entity.tags, ..self.principal };
        let since = writer.revision();
        let mut attachments = role.map_or_else(PrincipalAttachments::none, |role| {
            PrincipalAttachments::with_first_role(role, since)
        });
        attachments.rules.boundary = entity.boundary_policy_name;
        if let Some(usage_count) = entity.boundary_usage {
            usage_count.write(writer, true);
        }
        if principal.predecessor.is_some() {
            writer.put(
                RowId::singleton(),
                NameGeneration {
                    account: principal.account.clone(),
                    generation: principal.name_generation,
                },
            );
        }
        let view = EntityView::from_principal(ctx.cluster, &principal);
        let row = RowId::principal(principal.id);
        writer.put(
            principal_name_row(ctx, principal.kind, &principal.name),
            PrincipalByName(principal.id),
        );
        if principal.locked {
            writer.put(row, super::locks::new_lock(ctx, None, None));
        }
        writer.put(row, attachments);
        writer.put(row, principal);
        view
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_a_slash_at_both_ends() {
        let stored =
            |path: &str| EntityOptions::new(path, "", Tags::default()).map(|options| options.path);
        for (path, expected) in [("", None), ("/", Some("")), ("/a/b.c/", Some("a/b.c/"))] {
            assert_eq!(stored(path).unwrap().as_deref(), expected);
        }
        for path in ["a", "a/", "/a", "//", "/a*/", "/a b/", &format!("/{}/", "a".repeat(127))] {
            assert!(stored(path).is_err(), "{path}");
        }
    }
}
