//! The calls for groups and their members.

use strongroom_audit::Operation;
use strongroom_model::{self as model, RowTable};
use strongroom_node::commit::{
    attempt::{RequestEffect, commit, read},
    caller::UnverifiedCaller,
};
use strongroom_wire::v1;

use super::{
    PoliciesService,
    messages::{entity_message, group_message},
    parse_entity_options, parse_group_name, parse_principal,
};
use crate::services::{
    handler::HandlerError,
    scan::{ScopedListRequest, TablePageScan, parse_iam_page_limit},
};

impl PoliciesService {
    pub(super) async fn create_group(
        &self,
        caller: UnverifiedCaller,
        request: v1::CreateGroupRequest,
    ) -> Result<v1::CreateGroupResponse, HandlerError> {
        let name = parse_group_name(&request.group_name)?;
        let options = parse_entity_options(&request.path, "", request.tags)?;
        let created = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::create_group(ctx, by, &name, &options)
        })
        .await?;
        Ok(v1::CreateGroupResponse { created: Some(entity_message(created)) })
    }

    pub(super) async fn get_group(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetGroupRequest,
    ) -> Result<v1::GetGroupResponse, HandlerError> {
        let name = parse_group_name(&request.group_name)?;
        let view = read(&self.core, &caller, Operation::GetGroup, None, |ctx, by| {
            model::get_group(ctx, by, &name)
        })
        .await?;
        Ok(v1::GetGroupResponse { group: Some(group_message(view)) })
    }

    /// Handles `ListGroups`: returns a page of the IAM groups under a path prefix.
    pub(super) async fn list_groups(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListGroupsRequest,
    ) -> Result<v1::ListGroupsResponse, HandlerError> {
        let limit = parse_iam_page_limit(request.limit)?;
        let path_prefix = &request.path_prefix;
        let list = ScopedListRequest {
            operation: Operation::ListGroups,
            path_prefix,
            filter: path_prefix,
            marker: &request.marker,
        };
        let (groups, next_marker) = list
            .read(&self.core, &caller, |ctx, scope, after| {
                let scan = TablePageScan { table: RowTable::Groups, after, limit };
                scan.run(&self.core, |row| {
                    Ok(model::view_group(ctx, scope, row)?.map(group_message))
                })
            })
            .await?;
        Ok(v1::ListGroupsResponse { groups, next_marker })
    }

    pub(super) async fn delete_group(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeleteGroupRequest,
    ) -> Result<v1::DeleteGroupResponse, HandlerError> {
        let name = parse_group_name(&request.group_name)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_group(ctx, by, &name)
        })
        .await?;
        Ok(v1::DeleteGroupResponse {})
    }

    pub(super) async fn add_user_to_group(
        &self,
        caller: UnverifiedCaller,
        request: v1::AddUserToGroupRequest,
    ) -> Result<v1::AddUserToGroupResponse, HandlerError> {
        let (group, user) =
            (parse_group_name(&request.group_name)?, parse_principal(&request.principal)?);
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::change_membership(ctx, by, &group, &user, true)
        })
        .await?;
        Ok(v1::AddUserToGroupResponse { unchanged: caller.changed_nothing() })
    }

    pub(super) async fn remove_user_from_group(
        &self,
        caller: UnverifiedCaller,
        request: v1::RemoveUserFromGroupRequest,
    ) -> Result<v1::RemoveUserFromGroupResponse, HandlerError> {
        let (group, user) =
            (parse_group_name(&request.group_name)?, parse_principal(&request.principal)?);
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::change_membership(ctx, by, &group, &user, false)
        })
        .await?;
        Ok(v1::RemoveUserFromGroupResponse { unchanged: caller.changed_nothing() })
    }
}
