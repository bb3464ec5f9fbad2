//! The calls for users.

use strongroom_audit::Operation;
use strongroom_model::{self as model, PrincipalName, PrincipalView, RowTable, TagKeys};
use strongroom_node::commit::{
    attempt::{RequestEffect, commit, read},
    caller::UnverifiedCaller,
    errors,
};
use strongroom_wire::v1;

use super::{
    PoliciesService,
    messages::{entity_message, user_message},
    parse_entity_options, parse_group_name, parse_policy_name, parse_principal, parse_pruned_by,
};
use crate::services::{
    convert::parse_tags,
    handler::HandlerError,
    scan::{ScopedListRequest, TablePageScan, parse_iam_page_limit},
};

impl PoliciesService {
    /// Handles `CreateUser`: creates a user without any rights.
    pub(super) async fn create_user(
        &self,
        caller: UnverifiedCaller,
        request: v1::CreateUserRequest,
    ) -> Result<v1::CreateUserResponse, HandlerError> {
        let name = PrincipalName::new("principal_name", &request.principal_name)?;
        let options =
            parse_entity_options(&request.path, &request.permissions_boundary, request.tags)?;
        let created = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, entropy| {
            model::create_user(ctx, by, &name, &options, entropy)
        })
        .await?;
        Ok(v1::CreateUserResponse {
            principal_id: created.id.to_string(),
            created: Some(entity_message(created)),
        })
    }

    /// Handles `GetUser`: returns a user with its fixed roles, policies, groups and tags.
    pub(super) async fn get_user(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetUserRequest,
    ) -> Result<v1::GetUserResponse, HandlerError> {
        let reference = parse_principal(&request.principal)?;
        let view = read(&self.core, &caller, Operation::GetUser, None, |ctx, by| {
            model::get_user(ctx, by, &reference)
        })
        .await?;
        Ok(v1::GetUserResponse { user: Some(user_message(view)) })
    }

    /// Handles `ListUsers`: returns a page of users, optionally only those in a group or with a
    /// policy.
    pub(super) async fn list_users(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListUsersRequest,
    ) -> Result<v1::ListUsersResponse, HandlerError> {
        let limit = parse_iam_page_limit(request.limit)?;
        let of_group = Some(request.group_name.as_str()).filter(|name| !name.is_empty());
        let of_policy = Some(request.policy_name.as_str()).filter(|name| !name.is_empty());
        of_group.map(parse_group_name).transpose()?;
        let of_policy = of_policy.map(parse_policy_name).transpose()?;
        let is_wanted = |view: &PrincipalView| {
            of_group.is_none_or(|name| view.rules.groups.contains(name))
                && of_policy.as_ref().is_none_or(|name| view.rules.policies.contains(name.as_str()))
        };
        let filter = &v1::ListUsersRequest { limit: 0, marker: String::new(), ..request.clone() };
        let path_prefix = &request.path_prefix;
        let list = ScopedListRequest {
            operation: Operation::ListUsers,
            path_prefix,
            filter,
            marker: &request.marker,
        };
        let (users, next_marker) = list
            .read(&self.core, &caller, |ctx, scope, after| {
                let scan = TablePageScan { table: RowTable::Principals, after, limit };
                scan.run(&self.core, |row| {
                    Ok(model::view_user(ctx, scope, row)?.filter(is_wanted).map(user_message))
                })
            })
            .await?;
        Ok(v1::ListUsersResponse { users, next_marker })
    }

    pub(super) async fn tag_user(
        &self,
        caller: UnverifiedCaller,
        request: v1::TagUserRequest,
    ) -> Result<v1::TagUserResponse, HandlerError> {
        let (principal, tags) = (parse_principal(&request.principal)?, parse_tags(request.tags)?);
        if tags.is_empty() {
            return Err(errors::invalid_argument("tags", "is required").into());
        }
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::tag_user(ctx, by, &principal, &tags)
        })
        .await?;
        Ok(v1::TagUserResponse { unchanged: caller.changed_nothing() })
    }

    pub(super) async fn untag_user(
        &self,
        caller: UnverifiedCaller,
        request: v1::UntagUserRequest,
    ) -> Result<v1::UntagUserResponse, HandlerError> {
        let principal = parse_principal(&request.principal)?;
        let keys = TagKeys::new("tag_keys", request.tag_keys)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::untag_user(ctx, by, &principal, &keys)
        })
        .await?;
        Ok(v1::UntagUserResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `SetCertificateLogin`: sets whether a user can log in with only a TLS client
    /// certificate.
    pub(super) async fn set_certificate_login(
        &self,
        caller: UnverifiedCaller,
        request: v1::SetCertificateLoginRequest,
    ) -> Result<v1::SetCertificateLoginResponse, HandlerError> {
        let v1::SetCertificateLoginRequest { principal: user, allowed, certificate_id } = request;
        let invalid = |problem| errors::invalid_argument("certificate_id", problem);
        let only = match certificate_id.as_str() {
            "" => None,
            _ if !allowed => {
                return Err(invalid("needs allowed; RevokeCertificate ends one certificate").into());
            }
            id => Some(id.parse().map_err(invalid)?),
        };
        let user = parse_principal(&user)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_certificate_login(ctx, by, &user, allowed, only)
        })
        .await?;
        Ok(v1::SetCertificateLoginResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `DeleteUser`: deletes a user, and revokes its tokens.
    pub(super) async fn delete_user(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeleteUserRequest,
    ) -> Result<v1::DeleteUserResponse, HandlerError> {
        let user = parse_principal(&request.principal)?;
        let pruned_by = parse_pruned_by(&request.pruned_by)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_user(ctx, by, &user, pruned_by)
        })
        .await?;
        Ok(v1::DeleteUserResponse {})
    }
}
