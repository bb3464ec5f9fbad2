//! The gRPC service `strongroom.v1.Policies`: policies, users, groups and roles.

mod approvals;
mod lists;
pub(super) mod messages;
mod providers;
mod simulate;

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_model::{
    self as model, EntityOptions, GroupName, ParsedPolicy, PolicyHolder, PolicyName, PrincipalName,
    PrincipalReference, Refusal, RoleSettings, TagKeys,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
};
use strongroom_policy::PolicyKind;
use strongroom_wire::v1;
use tonic::{Request, Response, Status};

use self::messages::{
    entity_message, group_message, iam_role_message, policy_message, user_message,
};
use super::convert::parse_tags;

/// Implements the gRPC service `strongroom.v1.Policies`, which manages policies, users, groups,
/// roles and approvals.
#[derive(Clone)]
pub(crate) struct PoliciesService {
    core: Arc<NodeCore>,
}

impl PoliciesService {
    #[must_use]
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core }
    }
}

pub(super) fn refusal_to_status(refusal: Refusal) -> Status {
    errors::refused(&refusal)
}

/// Parses a request's `principal` field, which identifies a user or role.
pub(super) fn parse_principal(text: &str) -> Result<PrincipalReference, Status> {
    PrincipalReference::parse("principal", text).map_err(refusal_to_status)
}

pub(super) fn parse_policy_name(text: &str) -> Result<PolicyName, Status> {
    PolicyName::new("policy_name", text).map_err(refusal_to_status)
}

pub(super) fn parse_group_name(text: &str) -> Result<GroupName, Status> {
    GroupName::new("group_name", text).map_err(refusal_to_status)
}

/// Parses a request's `role` field, which identifies an IAM role.
fn parse_iam_role(text: &str) -> Result<PrincipalReference, Status> {
    model::parse_role_reference("role", text).map_err(refusal_to_status)
}

/// Validates the path, permissions boundary and tags of a new user, role or group.
fn parse_entity_options(
    path: &str,
    boundary: &str,
    requested_tags: Vec<v1::Tag>,
) -> Result<EntityOptions, Status> {
    let options = EntityOptions::new(path, boundary, parse_tags(requested_tags)?)
        .map_err(refusal_to_status)?;
    Ok(options)
}

/// Parses the principal or group that a policy is attached to or detached from.
fn parse_policy_holder(
    principal_name: Option<String>,
    group: Option<String>,
) -> Result<PolicyHolder, Status> {
    match (principal_name, group) {
        (Some(name), _) => parse_principal(&name).map(PolicyHolder::Principal),
        (None, Some(name)) => parse_group_name(&name).map(PolicyHolder::Group),
        (None, None) => Err(errors::invalid_argument("holder", "is required")),
    }
}

/// Validates the optional `pruned_by` field of a deletion.
fn parse_pruned_by(text: &str) -> Result<Option<&str>, Status> {
    if text.is_empty() {
        return Ok(None);
    }
    strongroom_base::fields::check_policy_or_group_name(text)
        .map(|()| Some(text))
        .map_err(|problem| errors::invalid_argument("pruned_by", &problem.to_string()))
}

serve!(PoliciesService: policies_server::Policies);

impl PoliciesService {
    /// Handles `PutPolicy`: creates a managed IAM policy, or replaces its document.
    async fn put_policy(
        &self,
        request: Request<v1::PutPolicyRequest>,
    ) -> Result<Response<v1::PutPolicyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let name = PolicyName::new_editable("policy_name", &request.policy_name)
            .map_err(refusal_to_status)?;
        let document =
            ParsedPolicy::new(PolicyKind::Managed, request.document).map_err(refusal_to_status)?;
        let advice = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            let replaced_version = Some(request.replaced_version).filter(|version| *version > 0);
            model::put_policy(ctx, by, &name, &document, replaced_version)
        })
        .await?;
        Ok(Response::new(v1::PutPolicyResponse { unchanged: caller.changed_nothing(), advice }))
    }

    async fn get_policy(
        &self,
        request: Request<v1::GetPolicyRequest>,
    ) -> Result<Response<v1::GetPolicyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let name = parse_policy_name(&request.into_inner().policy_name)?;
        let view = read(&self.core, &caller, Operation::GetPolicy, None, |ctx, by| {
            model::get_policy(ctx, by, &name)
        })
        .await?;
        Ok(Response::new(v1::GetPolicyResponse { policy: Some(policy_message(view)) }))
    }

    async fn list_policies(
        &self,
        request: Request<v1::ListPoliciesRequest>,
    ) -> Result<Response<v1::ListPoliciesResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lists::list_policies(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    async fn delete_policy(
        &self,
        request: Request<v1::DeletePolicyRequest>,
    ) -> Result<Response<v1::DeletePolicyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let name = request.into_inner().policy_name;
        let name = PolicyName::new_editable("policy_name", &name).map_err(refusal_to_status)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_policy(ctx, by, &name)
        })
        .await?;
        Ok(Response::new(v1::DeletePolicyResponse {}))
    }

    /// Handles `AttachPolicy`: attaches a managed policy to a user, role or group.
    async fn attach_policy(
        &self,
        request: Request<v1::AttachPolicyRequest>,
    ) -> Result<Response<v1::AttachPolicyResponse>, Status> {
        use v1::attach_policy_request::Holder;
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let name = parse_policy_name(&request.policy_name)?;
        let holder = match request.holder {
            Some(Holder::Principal(principal)) => parse_policy_holder(Some(principal), None)?,
            Some(Holder::GroupName(group)) => parse_policy_holder(None, Some(group))?,
            None => parse_policy_holder(None, None)?,
        };
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::attach_policy(ctx, by, &name, &holder, true)
        })
        .await?;
        Ok(Response::new(v1::AttachPolicyResponse { unchanged: caller.changed_nothing() }))
    }

    /// Handles `DetachPolicy`: detaches a managed policy from a user, role or group.
    async fn detach_policy(
        &self,
        request: Request<v1::DetachPolicyRequest>,
    ) -> Result<Response<v1::DetachPolicyResponse>, Status> {
        use v1::detach_policy_request::Holder;
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let name = parse_policy_name(&request.policy_name)?;
        let holder = match request.holder {
            Some(Holder::Principal(principal)) => parse_policy_holder(Some(principal), None)?,
            Some(Holder::GroupName(group)) => parse_policy_holder(None, Some(group))?,
            None => parse_policy_holder(None, None)?,
        };
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::attach_policy(ctx, by, &name, &holder, false)
        })
        .await?;
        Ok(Response::new(v1::DetachPolicyResponse { unchanged: caller.changed_nothing() }))
    }

    /// Handles `SetPermissionsBoundary`: sets or removes the policy that limits what a principal's
    /// other policies can allow.
    async fn set_permissions_boundary(
        &self,
        request: Request<v1::SetPermissionsBoundaryRequest>,
    ) -> Result<Response<v1::SetPermissionsBoundaryResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let principal = parse_principal(&request.principal)?;
        let boundary = match request.policy_name.as_str() {
            "" => None,
            name => Some(parse_policy_name(name)?),
        };
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_permissions_boundary(ctx, by, &principal, boundary.as_ref(), request.replace)
        })
        .await?;
        Ok(Response::new(v1::SetPermissionsBoundaryResponse {
            unchanged: caller.changed_nothing(),
        }))
    }

    async fn create_group(
        &self,
        request: Request<v1::CreateGroupRequest>,
    ) -> Result<Response<v1::CreateGroupResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let name = parse_group_name(&request.group_name)?;
        let options = parse_entity_options(&request.path, "", request.tags)?;
        let created = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::create_group(ctx, by, &name, &options)
        })
        .await?;
        Ok(Response::new(v1::CreateGroupResponse { created: Some(entity_message(created)) }))
    }

    async fn get_group(
        &self,
        request: Request<v1::GetGroupRequest>,
    ) -> Result<Response<v1::GetGroupResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let name = parse_group_name(&request.into_inner().group_name)?;
        let view = read(&self.core, &caller, Operation::GetGroup, None, |ctx, by| {
            model::get_group(ctx, by, &name)
        })
        .await?;
        Ok(Response::new(v1::GetGroupResponse { group: Some(group_message(view)) }))
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lists::list_groups(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let name = parse_group_name(&request.into_inner().group_name)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_group(ctx, by, &name)
        })
        .await?;
        Ok(Response::new(v1::DeleteGroupResponse {}))
    }

    async fn add_user_to_group(
        &self,
        request: Request<v1::AddUserToGroupRequest>,
    ) -> Result<Response<v1::AddUserToGroupResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let (group, user) =
            (parse_group_name(&request.group_name)?, parse_principal(&request.principal)?);
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::change_membership(ctx, by, &group, &user, true)
        })
        .await?;
        Ok(Response::new(v1::AddUserToGroupResponse { unchanged: caller.changed_nothing() }))
    }

    async fn remove_user_from_group(
        &self,
        request: Request<v1::RemoveUserFromGroupRequest>,
    ) -> Result<Response<v1::RemoveUserFromGroupResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let (group, user) =
            (parse_group_name(&request.group_name)?, parse_principal(&request.principal)?);
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::change_membership(ctx, by, &group, &user, false)
        })
        .await?;
        Ok(Response::new(v1::RemoveUserFromGroupResponse { unchanged: caller.changed_nothing() }))
    }

    /// Handles `GetUser`: returns a user with its fixed roles, policies, groups and tags.
    async fn get_user(
        &self,
        request: Request<v1::GetUserRequest>,
    ) -> Result<Response<v1::GetUserResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let reference = parse_principal(&request.into_inner().principal)?;
        let view = read(&self.core, &caller, Operation::GetUser, None, |ctx, by| {
            model::get_user(ctx, by, &reference)
        })
        .await?;
        Ok(Response::new(v1::GetUserResponse { user: Some(user_message(view)) }))
    }

    async fn list_users(
        &self,
        request: Request<v1::ListUsersRequest>,
    ) -> Result<Response<v1::ListUsersResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lists::list_users(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    async fn tag_user(
        &self,
        request: Request<v1::TagUserRequest>,
    ) -> Result<Response<v1::TagUserResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let (principal, tags) = (parse_principal(&request.principal)?, parse_tags(request.tags)?);
        if tags.is_empty() {
            return Err(errors::invalid_argument("tags", "is required"));
        }
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::tag_user(ctx, by, &principal, &tags)
        })
        .await?;
        Ok(Response::new(v1::TagUserResponse { unchanged: caller.changed_nothing() }))
    }

    async fn untag_user(
        &self,
        request: Request<v1::UntagUserRequest>,
    ) -> Result<Response<v1::UntagUserResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let principal = parse_principal(&request.principal)?;
        let keys = TagKeys::new("tag_keys", request.tag_keys).map_err(refusal_to_status)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::untag_user(ctx, by, &principal, &keys)
        })
        .await?;
        Ok(Response::new(v1::UntagUserResponse { unchanged: caller.changed_nothing() }))
    }

    /// Handles `CreateUser`: creates a user without any rights.
    async fn create_user(
        &self,
        request: Request<v1::CreateUserRequest>,
    ) -> Result<Response<v1::CreateUserResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let name = PrincipalName::new("principal_name", &request.principal_name)
            .map_err(refusal_to_status)?;
        let options =
            parse_entity_options(&request.path, &request.permissions_boundary, request.tags)?;
        let created = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, entropy| {
            model::create_user(ctx, by, &name, &options, entropy)
        })
        .await?;
        Ok(Response::new(v1::CreateUserResponse {
            principal_id: created.id.to_string(),
            created: Some(entity_message(created)),
        }))
    }

    /// Handles `DeleteUser`: deletes a user, and revokes its tokens.
    async fn delete_user(
        &self,
        request: Request<v1::DeleteUserRequest>,
    ) -> Result<Response<v1::DeleteUserResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let user = parse_principal(&request.principal)?;
        let pruned_by = parse_pruned_by(&request.pruned_by)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_user(ctx, by, &user, pruned_by)
        })
        .await?;
        Ok(Response::new(v1::DeleteUserResponse {}))
    }

    /// Handles `SetCertificateLogin`: sets whether a user can log in with only a TLS client
    /// certificate.
    async fn set_certificate_login(
        &self,
        request: Request<v1::SetCertificateLoginRequest>,
    ) -> Result<Response<v1::SetCertificateLoginResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let v1::SetCertificateLoginRequest { principal: user, allowed, certificate_id } =
            request.into_inner();
        let invalid = |problem| errors::invalid_argument("certificate_id", problem);
        let only = match certificate_id.as_str() {
            "" => None,
            _ if !allowed => {
                return Err(invalid("needs allowed; RevokeCertificate ends one certificate"));
            }
            id => Some(id.parse().map_err(invalid)?),
        };
        let user = parse_principal(&user)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_certificate_login(ctx, by, &user, allowed, only)
        })
        .await?;
        Ok(Response::new(v1::SetCertificateLoginResponse { unchanged: caller.changed_nothing() }))
    }

    /// Handles `CreateRole`: creates an IAM role, with a trust policy that says who may assume it.
    async fn create_role(
        &self,
        request: Request<v1::CreateRoleRequest>,
    ) -> Result<Response<v1::CreateRoleResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let name =
            PrincipalName::new("role_name", &request.role_name).map_err(refusal_to_status)?;
        let options =
            parse_entity_options(&request.path, &request.permissions_boundary, request.tags)?;
        if request.trust_policy.is_empty() {
            return Err(errors::invalid_argument("trust_policy", "is required"));
        }
        let seconds = Some(request.max_session_seconds).filter(|seconds| *seconds != 0);
        let settings =
            RoleSettings::new(Some(request.trust_policy), seconds, Some(request.description))
                .map_err(refusal_to_status)?;
        let (created, advice) =
            commit(&self.core, &caller, RequestEffect::Create, |ctx, by, entropy| {
                let advice = settings.advice(ctx)?;
                let decided = model::create_role(ctx, by, &name, &options, &settings, entropy)?;
                Ok(decided.map(|created| (created, advice)))
            })
            .await?;
        Ok(Response::new(v1::CreateRoleResponse {
            principal_id: created.id.to_string(),
            advice,
            created: Some(entity_message(created)),
        }))
    }

    async fn get_role(
        &self,
        request: Request<v1::GetRoleRequest>,
    ) -> Result<Response<v1::GetRoleResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let reference = parse_iam_role(&request.into_inner().role)?;
        let view = read(&self.core, &caller, Operation::GetRole, None, |ctx, by| {
            model::get_role(ctx, by, &reference)
        })
        .await?;
        Ok(Response::new(v1::GetRoleResponse { role: Some(iam_role_message(view)) }))
    }

    async fn list_roles(
        &self,
        request: Request<v1::ListRolesRequest>,
    ) -> Result<Response<v1::ListRolesResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lists::list_roles(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    /// Handles `UpdateRole`: changes an IAM role's trust policy, maximum session duration or
    /// description.
    async fn update_role(
        &self,
        request: Request<v1::UpdateRoleRequest>,
    ) -> Result<Response<v1::UpdateRoleResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let principal = parse_iam_role(&request.role)?;
        let settings = RoleSettings::new(
            request.trust_policy,
            request.max_session_seconds,
            request.description,
        )
        .map_err(refusal_to_status)?;
        let advice = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            let advice = settings.advice(ctx)?;
            Ok(model::update_role(ctx, by, &principal, &settings)?.map(|()| advice))
        })
        .await?;
        Ok(Response::new(v1::UpdateRoleResponse { unchanged: caller.changed_nothing(), advice }))
    }

    /// Handles `DeleteRole`: deletes an IAM role, and revokes its sessions.
    async fn delete_role(
        &self,
        request: Request<v1::DeleteRoleRequest>,
    ) -> Result<Response<v1::DeleteRoleResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let principal = parse_iam_role(&request.role)?;
        let pruned_by = parse_pruned_by(&request.pruned_by)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_role(ctx, by, &principal, pruned_by)
        })
        .await?;
        Ok(Response::new(v1::DeleteRoleResponse {}))
    }

    /// Handles `RevokeSessions`: invalidates all temporary credentials of a role, or all that a
    /// user began.
    async fn revoke_sessions(
        &self,
        request: Request<v1::RevokeSessionsRequest>,
    ) -> Result<Response<v1::RevokeSessionsResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let v1::RevokeSessionsRequest { role, user } = request.into_inner();
        let principal = if user.is_empty() {
            parse_iam_role(&role)?
        } else if role.is_empty() {
            parse_principal(&user)?
        } else {
            return Err(errors::invalid_argument("user", "can't be given with role"));
        };
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            if user.is_empty() {
                model::revoke_sessions(ctx, by, &principal)
            } else {
                model::revoke_user_sessions(ctx, by, &principal)
            }
        })
        .await?;
        Ok(Response::new(v1::RevokeSessionsResponse {}))
    }

    /// Handles `PutIdentityProvider`: registers an OIDC provider, or replaces its settings.
    async fn put_identity_provider(
        &self,
        request: Request<v1::PutIdentityProviderRequest>,
    ) -> Result<Response<v1::PutIdentityProviderResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let provider = request.into_inner().provider;
        providers::put_identity_provider(&self.core, &caller, provider).await.map(Response::new)
    }

    async fn list_identity_providers(
        &self,
        request: Request<v1::ListIdentityProvidersRequest>,
    ) -> Result<Response<v1::ListIdentityProvidersResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        providers::list_identity_providers(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `DeleteIdentityProvider`: removes an OIDC provider, so that its tokens can begin no
    /// more sessions.
    async fn delete_identity_provider(
        &self,
        request: Request<v1::DeleteIdentityProviderRequest>,
    ) -> Result<Response<v1::DeleteIdentityProviderResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let name =
            model::provider_name("url", &request.into_inner().url).map_err(refusal_to_status)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_identity_provider(ctx, by, &name)
        })
        .await?;
        Ok(Response::new(v1::DeleteIdentityProviderResponse {}))
    }

    /// Handles `SimulatePrincipalPolicy`: reports whether a principal may perform certain actions,
    /// and why, without performing them.
    async fn simulate_principal_policy(
        &self,
        request: Request<v1::SimulatePrincipalPolicyRequest>,
    ) -> Result<Response<v1::SimulatePrincipalPolicyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        simulate::simulate_principal_policy(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `SetApprovalRule`: sets whether dangerous changes need another administrator's
    /// approval.
    async fn set_approval_rule(
        &self,
        request: Request<v1::SetApprovalRuleRequest>,
    ) -> Result<Response<v1::SetApprovalRuleResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        approvals::set_approval_rule(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `ListPendingChanges`: returns the approval rule, and the changes that wait for
    /// another administrator.
    async fn list_pending_changes(
        &self,
        request: Request<v1::ListPendingChangesRequest>,
    ) -> Result<Response<v1::ListPendingChangesResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        approvals::list_pending_changes(&self.core, &caller).await.map(Response::new)
    }

    /// Handles `ApproveChange`: gives the second person's approval to a pending change that
    /// somebody else requested.
    async fn approve_change(
        &self,
        request: Request<v1::ApproveChangeRequest>,
    ) -> Result<Response<v1::ApproveChangeResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        approvals::approve_pending_change(&self.core, &caller, &request.into_inner().change_id)
            .await?;
        Ok(Response::new(v1::ApproveChangeResponse { unchanged: caller.changed_nothing() }))
    }

    /// Handles `RejectChange`: removes a pending change, whether or not a second person has
    /// approved it.
    async fn reject_change(
        &self,
        request: Request<v1::RejectChangeRequest>,
    ) -> Result<Response<v1::RejectChangeResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        approvals::reject_pending_change(&self.core, &caller, &request.into_inner().change_id)
            .await?;
        Ok(Response::new(v1::RejectChangeResponse {}))
    }
}
