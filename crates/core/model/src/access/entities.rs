//! Users, roles, groups, policies and identity providers as the resources of IAM actions.
//!
//! Access is checked against the entity's stored ARN, however the request refers to the entity.

use std::{collections::BTreeMap, fmt};

use sha2::{Digest as _, Sha256};
use strongroom_base::{PrincipalId, UnixMillis};
use strongroom_policy::Action;

use super::AuthenticatedCaller;
use crate::{
    Role,
    access::{
        groups::GroupName,
        iam::permit_iam,
        policies::{FoundPolicy, PolicyName, group_row, policy_arn},
        principals::PrincipalReference,
        rights::{AccessRequest, CheckedResource},
        sessions::{RoleWithTrust, find_role},
        teams::{is_team_policy, stored_path, team_of_path},
    },
    decision::{DecisionReader, or_return},
    errors::{FieldProblem, Refusal},
    rows::{
        Group, IdentityProvider, Principal, PrincipalAttachments, PrincipalKind,
        cluster::ClusterInfo,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// The user, role, group, policy or identity provider that a request manages, as the target of an
/// access check.
#[derive(Clone, Copy)]
pub(crate) enum IamEntity<'a> {
    /// A user or role that the request names.
    Principal(&'a Principal),
    /// A user or role that the request identifies only by its id or by one of its credentials. A
    /// denial does not reveal its name.
    PrincipalById(&'a Principal),
    Group(&'a Group),
    Policy(&'a FoundPolicy),
    /// An identity provider's name, and its row if it exists.
    Provider(&'a str, Option<&'a IdentityProvider>),
    /// The entity that the request would create.
    New(&'a IamResource),
    /// An entity that was read outside the read set, so that changes to it can't delay the request.
    Unguarded(&'a IamResource),
    /// An entity that does not exist: its kind, as written in an ARN, and its name.
    Missing(&'a str, &'a str),
    /// No particular entity: the resource `*`.
    All,
}

/// The attributes of a user, role, group, policy or identity provider that policies are evaluated
/// against.
#[derive(Clone, Default)]
pub(crate) struct IamResource {
    /// The entity's full ARN, with its path, which a policy's `Resource` is matched against.
    pub(crate) arn: String,
    /// The ARN that a denial message shows. It is the same whether or not the entity exists.
    pub(crate) arn_in_denials: String,
    /// The entity's tags, which policy conditions can compare.
    pub(crate) tags: BTreeMap<String, String>,
    /// The ARN of the entity's permissions boundary.
    pub(crate) boundary: Option<String>,
    /// Whether `iam:` permissions on individual entities are not enough to change this one. True
    /// for a team's policy, and for a user with a fixed role other than `policy`.
    pub(crate) is_reserved: bool,
}

impl IamResource {
    /// Describes the entity `kind/path/name` for policy evaluation, without tags or a permissions
    /// boundary.
    pub(crate) fn new(cluster: &ClusterInfo, kind: &str, path: &str, name: &str) -> Self {
        Self {
            arn: cluster.identity_arn(&format!("{kind}/{path}{name}")),
            arn_in_denials: cluster.identity_arn(&format!("{kind}/{name}")),
            is_reserved: kind == "policy" && is_team_policy(path, name),
            ..Self::default()
        }
    }
}

impl IamEntity<'_> {
    /// Reads the ARN, tags and boundary that policies see for this entity.
    pub(crate) fn to_resource(
        self,
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
    ) -> Result<IamResource, ReadError> {
        let cluster = reader.ctx.cluster;
        Ok(match self {
            Self::Principal(principal) => {
                let attachments =
                    reader.must_find::<PrincipalAttachments>(RowId::principal(principal.id))?;
                let boundary = attachments.rules.boundary.as_deref();
                IamResource {
                    tags: principal.tags.clone(),
                    boundary: boundary.map(|name| policy_arn(reader, name)).transpose()?,
                    is_reserved: attachments.roles().any(|role| role != Role::Policy),
                    ..IamResource::new(
                        cluster,
                        principal.kind.name(),
                        &principal.path,
                        &principal.name,
                    )
                }
            }
            Self::PrincipalById(principal) => IamResource {
                arn_in_denials: cluster.identity_arn("user/*"),
                ..Self::Principal(principal).to_resource(reader, caller)?
            },
            Self::Group(group) => IamResource {
                tags: group.tags.clone(),
                ..IamResource::new(cluster, "group", &group.path, &group.name)
            },
            Self::Policy(policy) => IamResource {
                tags: policy.details(reader)?.tags,
                ..IamResource::new(cluster, "policy", policy.path(), policy.name())
            },
            Self::Provider(name, found) => IamResource {
                tags: found.map(|provider| provider.tags.clone()).unwrap_or_default(),
                ..IamResource::new(cluster, "oidc-provider", "", name)
            },
            Self::Unguarded(resource) => resource.clone(),
            Self::New(resource) => {
                IamResource { arn_in_denials: resource.arn.clone(), ..resource.clone() }
            }
            // Tools check whether a name is free. Assuming the team's path and boundary lets a team
            // learn that for its own names.
            Self::Missing(kind, name) => match team_of_path(reader, &caller.principal.path)? {
                Some(team) => IamResource {
                    boundary: Some(policy_arn(reader, &team.policy_name())?),
                    ..IamResource::new(cluster, kind, stored_path(&team.path()), name)
                },
                None => IamResource::new(cluster, kind, "", name),
            },
            Self::All => IamResource {
                arn: "*".to_owned(),
                arn_in_denials: "*".to_owned(),
                ..IamResource::default()
            },
        })
    }

    /// Returns whether the caller is managing one of its own access keys. An access key carries no
    /// fixed role, so even a user who has a fixed role may rotate its own keys.
    pub(crate) fn is_own_access_key(self, caller: &AuthenticatedCaller, action: Action) -> bool {
        matches!(
            action,
            Action::IamCreateAccessKey | Action::IamUpdateAccessKey | Action::IamDeleteAccessKey
        ) && matches!(self, Self::Principal(user) | Self::PrincipalById(user) if user.id == caller.principal_id())
    }
}

/// Finds the user or role that a request names, and checks that the caller may perform the
/// requested action on it. If it is a role, `role_action` replaces the action in `access_request`.
pub(crate) fn permitted_principal(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    role_action: Option<Action>,
    reference: &PrincipalReference,
) -> CheckedResource<FoundRow<Principal>> {
    let found = reader.principal(reference)?;
    let (kind, name) = match reference {
        PrincipalReference::Id(_) => (PrincipalKind::User, "*"),
        PrincipalReference::Name(name) => (PrincipalKind::User, name.as_str()),
        PrincipalReference::Role(name) => (PrincipalKind::Role, name.as_str()),
        PrincipalReference::Arn(arn) => {
            let kind =
                if arn.contains(":role/") { PrincipalKind::Role } else { PrincipalKind::User };
            (kind, arn.rsplit('/').next().unwrap_or_default())
        }
    };
    let entity = match (found.as_deref(), reference) {
        (Some(found), PrincipalReference::Id(_)) => IamEntity::PrincipalById(found),
        (Some(found), _) => IamEntity::Principal(found),
        (None, _) => IamEntity::Missing(kind.name(), name),
    };
    let is_role = found.as_ref().map_or(kind, |found| found.kind) == PrincipalKind::Role;
    let action = role_action.filter(|_| is_role).or(access_request.action);
    let proof =
        or_return!(permit_iam(reader, caller, AccessRequest { action, ..access_request }, entity)?);
    Ok(found.map(|found| (found, proof)).ok_or(Refusal::PrincipalNotFound))
}

/// Finds the user that a request names, and checks that the caller may perform the requested action
/// on it. Refuses a role, because roles have no tokens, access keys or groups.
pub(crate) fn permitted_user(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    reference: &PrincipalReference,
) -> CheckedResource<FoundRow<Principal>> {
    let (found, proof) =
        or_return!(permitted_principal(reader, caller, access_request, None, reference)?);
    Ok(match found.kind {
        PrincipalKind::User => Ok((found, proof)),
        PrincipalKind::Role => {
            Err(Refusal::invalid("principal", FieldProblem::Malformed("a user, not a role")))
        }
    })
}

/// Finds the role that a request names, with its trust policy, and checks that the caller may
/// perform the requested action on it.
pub(crate) fn permitted_role(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    reference: &PrincipalReference,
) -> CheckedResource<RoleWithTrust> {
    let (_, proof) =
        or_return!(permitted_principal(reader, caller, access_request, None, reference)?);
    Ok(find_role(reader, reference)?.map(|role| (role, proof)).ok_or(Refusal::PrincipalNotFound))
}

/// Finds the group that a request names, and checks that the caller may perform the requested
/// action on it.
pub(crate) fn permitted_group(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    name: &GroupName,
) -> CheckedResource<FoundRow<Group>> {
    let found = reader.find::<Group>(group_row(reader.ctx, name.as_str()))?;
    let entity =
        found.as_deref().map_or(IamEntity::Missing("group", name.as_str()), IamEntity::Group);
    let proof = or_return!(permit_iam(reader, caller, access_request, entity)?);
    Ok(found.map(|found| (found, proof)).ok_or(Refusal::GroupNotFound))
}

/// Finds the policy that a request names, and checks that the caller may perform the requested
/// action on it.
pub(crate) fn permitted_policy(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    name: &PolicyName,
) -> CheckedResource<FoundPolicy> {
    let found = name.find(reader)?;
    let entity =
        found.as_ref().map_or(IamEntity::Missing("policy", name.as_str()), IamEntity::Policy);
    let proof = or_return!(permit_iam(reader, caller, access_request, entity)?);
    Ok(found.map(|found| (found, proof)).ok_or(Refusal::PolicyNotFound))
}

/// The ARN, id and creation time of a user, role, group or policy. Its `Debug` output shows only
/// the id.
#[derive(Clone, PartialEq, Eq)]
pub struct EntityView {
    /// The ARN, which contains the entity's kind, path and name.
    pub arn: String,
    /// Distinguishes the entity from earlier ones with the same name.
    pub id: PrincipalId,
    /// When the entity was created.
    pub created: UnixMillis,
}

impl EntityView {
    /// Returns the ARN, id and creation time of a user or role, for an API response.
    pub(crate) fn from_principal(cluster: &ClusterInfo, principal: &Principal) -> Self {
        Self { arn: cluster.principal_arn(principal), id: principal.id, created: principal.created }
    }

    /// Returns the ARN, derived id and creation time of a group, for an API response.
    pub(crate) fn from_group(cluster: &ClusterInfo, group: &Group) -> Self {
        Self::with_derived_id(
            cluster.identity_arn(&format!("group/{}{}", group.path, group.name)),
            group.created,
        )
    }

    /// Builds the view of a group or policy. These store no id, so one is derived from the ARN and
    /// the creation time. No decision depends on that id.
    pub(crate) fn with_derived_id(arn: String, created: UnixMillis) -> Self {
        let digest = Sha256::new_with_prefix(created.0.to_be_bytes()).chain_update(&arn).finalize();
        let id = PrincipalId::from_random(*digest.first_chunk().expect("a digest has 32 bytes"));
        Self { arn, id, created }
    }
}

impl fmt::Debug for EntityView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entity {}", self.id)
    }
}
