//! The calls for IAM roles and their sessions.

use strongroom_audit::Operation;
use strongroom_model::{
    self as model, PrincipalName, PrincipalReference, Refusal, RoleSettings, RowTable,
};
use strongroom_node::commit::{
    attempt::{RequestEffect, commit, read},
    caller::UnverifiedCaller,
    errors,
};
use strongroom_wire::v1;

use super::{
    PoliciesService,
    messages::{entity_message, iam_role_message},
    parse_entity_options, parse_principal, parse_pruned_by,
};
use crate::services::{
    handler::HandlerError,
    scan::{ScopedListRequest, TablePageScan, parse_iam_page_limit},
};

impl PoliciesService {
    /// Handles `CreateRole`: creates an IAM role, with a trust policy that says who may assume it.
    pub(super) async fn create_role(
        &self,
        caller: UnverifiedCaller,
        request: v1::CreateRoleRequest,
    ) -> Result<v1::CreateRoleResponse, HandlerError> {
        let name = PrincipalName::new("role_name", &request.role_name)?;
        let options =
            parse_entity_options(&request.path, &request.permissions_boundary, request.tags)?;
        if request.trust_policy.is_empty() {
            return Err(errors::invalid_argument("trust_policy", "is required").into());
        }
        let seconds = Some(request.max_session_seconds).filter(|seconds| *seconds != 0);
        let settings =
            RoleSettings::new(Some(request.trust_policy), seconds, Some(request.description))?;
        let (created, advice) =
            commit(&self.core, &caller, RequestEffect::Create, |ctx, by, entropy| {
                let advice = settings.advice(ctx)?;
                let decided = model::create_role(ctx, by, &name, &options, &settings, entropy)?;
                Ok(decided.map(|created| (created, advice)))
            })
            .await?;
        Ok(v1::CreateRoleResponse {
            principal_id: created.id.to_string(),
            advice,
            created: Some(entity_message(created)),
        })
    }

    pub(super) async fn get_role(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetRoleRequest,
    ) -> Result<v1::GetRoleResponse, HandlerError> {
        let reference = parse_iam_role(&request.role)?;
        let view = read(&self.core, &caller, Operation::GetRole, None, |ctx, by| {
            model::get_role(ctx, by, &reference)
        })
        .await?;
        Ok(v1::GetRoleResponse { role: Some(iam_role_message(view)) })
    }

    /// Handles `ListRoles`: returns a page of the IAM roles under a path prefix.
    pub(super) async fn list_roles(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListRolesRequest,
    ) -> Result<v1::ListRolesResponse, HandlerError> {
        let limit = parse_iam_page_limit(request.limit)?;
        let path_prefix = &request.path_prefix;
        let list = ScopedListRequest {
            operation: Operation::ListRoles,
            path_prefix,
            filter: path_prefix,
            marker: &request.marker,
        };
        let (roles, next_marker) = list
            .read(&self.core, &caller, |ctx, scope, after| {
                let scan = TablePageScan { table: RowTable::RoleTrusts, after, limit };
                scan.run(&self.core, |row| {
                    Ok(model::view_role(ctx, scope, row)?.map(iam_role_message))
                })
            })
            .await?;
        Ok(v1::ListRolesResponse { roles, next_marker })
    }

    /// Handles `UpdateRole`: changes an IAM role's trust policy, maximum session duration or
    /// description.
    pub(super) async fn update_role(
        &self,
        caller: UnverifiedCaller,
        request: v1::UpdateRoleRequest,
    ) -> Result<v1::UpdateRoleResponse, HandlerError> {
        let principal = parse_iam_role(&request.role)?;
        let settings = RoleSettings::new(
            request.trust_policy,
            request.max_session_seconds,
            request.description,
        )?
        .replacing(model::ReplacedDigest::parse(&request.replaced_sha256)?);
        let advice = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            let advice = settings.advice(ctx)?;
            Ok(model::update_role(ctx, by, &principal, &settings)?.map(|()| advice))
        })
        .await?;
        Ok(v1::UpdateRoleResponse { unchanged: caller.changed_nothing(), advice })
    }

    /// Handles `DeleteRole`: deletes an IAM role, and revokes its sessions.
    pub(super) async fn delete_role(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeleteRoleRequest,
    ) -> Result<v1::DeleteRoleResponse, HandlerError> {
        let principal = parse_iam_role(&request.role)?;
        let pruned_by = parse_pruned_by(&request.pruned_by)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_role(ctx, by, &principal, pruned_by)
        })
        .await?;
        Ok(v1::DeleteRoleResponse {})
    }

    /// Handles `RevokeSessions`: invalidates all temporary credentials of a role, or all that a
    /// user began.
    pub(super) async fn revoke_sessions(
        &self,
        caller: UnverifiedCaller,
        request: v1::RevokeSessionsRequest,
    ) -> Result<v1::RevokeSessionsResponse, HandlerError> {
        let v1::RevokeSessionsRequest { role, user } = request;
        let principal = if user.is_empty() {
            parse_iam_role(&role)?
        } else if role.is_empty() {
            parse_principal(&user)?
        } else {
            return Err(errors::invalid_argument("user", "can't be given with role").into());
        };
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            if user.is_empty() {
                model::revoke_sessions(ctx, by, &principal)
            } else {
                model::revoke_user_sessions(ctx, by, &principal)
            }
        })
        .await?;
        Ok(v1::RevokeSessionsResponse {})
    }
}

/// Parses a request's `role` field, which identifies an IAM role.
fn parse_iam_role(text: &str) -> Result<PrincipalReference, Refusal> {
    model::parse_role_reference("role", text)
}
