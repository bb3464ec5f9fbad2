//! The calls for managed policies, and for attaching them to users, roles and groups.

use strongroom_audit::Operation;
use strongroom_model::{
    self as model, DecisionContext, ListScope, ParsedPolicy, PolicyHolder, PolicyName, ReadError,
    RowTable,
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

use super::{
    PoliciesService, messages::policy_message, parse_group_name, parse_policy_name, parse_principal,
};
use crate::services::{
    handler::HandlerError,
    scan::{ListingPage, ScopedListRequest, TablePageScan, parse_iam_page_limit},
};

impl PoliciesService {
    /// Handles `PutPolicy`: creates a managed IAM policy, or replaces its document.
    pub(super) async fn put_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::PutPolicyRequest,
    ) -> Result<v1::PutPolicyResponse, HandlerError> {
        let name = PolicyName::new_editable("policy_name", &request.policy_name)?;
        let document = ParsedPolicy::new(PolicyKind::Managed, request.document)?;
        let advice = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            let replaced_version = Some(request.replaced_version).filter(|version| *version > 0);
            model::put_policy(ctx, by, &name, &document, replaced_version)
        })
        .await?;
        Ok(v1::PutPolicyResponse { unchanged: caller.changed_nothing(), advice })
    }

    pub(super) async fn get_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetPolicyRequest,
    ) -> Result<v1::GetPolicyResponse, HandlerError> {
        let name = parse_policy_name(&request.policy_name)?;
        let view = read(&self.core, &caller, Operation::GetPolicy, None, |ctx, by| {
            model::get_policy(ctx, by, &name)
        })
        .await?;
        Ok(v1::GetPolicyResponse { policy: Some(policy_message(view)) })
    }

    /// Handles `ListPolicies`: returns a page of the built-in and the cluster's own IAM policies,
    /// without their documents.
    pub(super) async fn list_policies(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListPoliciesRequest,
    ) -> Result<v1::ListPoliciesResponse, HandlerError> {
        let limit = parse_iam_page_limit(request.limit)?;
        let path_prefix = &request.path_prefix;
        let list = ScopedListRequest {
            operation: Operation::ListPolicies,
            path_prefix,
            filter: path_prefix,
            marker: &request.marker,
        };
        let (policies, next_marker) = list
            .read(&self.core, &caller, |ctx, scope, after| {
                page_of_policies(&self.core, ctx, scope, after, limit)
            })
            .await?;
        Ok(v1::ListPoliciesResponse { policies, next_marker })
    }

    pub(super) async fn delete_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeletePolicyRequest,
    ) -> Result<v1::DeletePolicyResponse, HandlerError> {
        let name = PolicyName::new_editable("policy_name", &request.policy_name)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_policy(ctx, by, &name)
        })
        .await?;
        Ok(v1::DeletePolicyResponse {})
    }

    /// Handles `AttachPolicy`: attaches a managed policy to a user, role or group.
    pub(super) async fn attach_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::AttachPolicyRequest,
    ) -> Result<v1::AttachPolicyResponse, HandlerError> {
        use v1::attach_policy_request::Holder;
        let name = parse_policy_name(&request.policy_name)?;
        let holder = match request.holder {
            Some(Holder::Principal(principal)) => {
                PolicyHolder::Principal(parse_principal(&principal)?)
            }
            Some(Holder::GroupName(group)) => PolicyHolder::Group(parse_group_name(&group)?),
            None => return Err(errors::invalid_argument("holder", "is required").into()),
        };
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::attach_policy(ctx, by, &name, &holder, true)
        })
        .await?;
        Ok(v1::AttachPolicyResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `DetachPolicy`: detaches a managed policy from a user, role or group.
    pub(super) async fn detach_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::DetachPolicyRequest,
    ) -> Result<v1::DetachPolicyResponse, HandlerError> {
        use v1::detach_policy_request::Holder;
        let name = parse_policy_name(&request.policy_name)?;
        let holder = match request.holder {
            Some(Holder::Principal(principal)) => {
                PolicyHolder::Principal(parse_principal(&principal)?)
            }
            Some(Holder::GroupName(group)) => PolicyHolder::Group(parse_group_name(&group)?),
            None => return Err(errors::invalid_argument("holder", "is required").into()),
        };
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::attach_policy(ctx, by, &name, &holder, false)
        })
        .await?;
        Ok(v1::DetachPolicyResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `SetPermissionsBoundary`: sets or removes the policy that limits what a principal's
    /// other policies can allow.
    pub(super) async fn set_permissions_boundary(
        &self,
        caller: UnverifiedCaller,
        request: v1::SetPermissionsBoundaryRequest,
    ) -> Result<v1::SetPermissionsBoundaryResponse, HandlerError> {
        let principal = parse_principal(&request.principal)?;
        let boundary = match request.policy_name.as_str() {
            "" => None,
            name => Some(parse_policy_name(name)?),
        };
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_permissions_boundary(ctx, by, &principal, boundary.as_ref(), request.replace)
        })
        .await?;
        Ok(v1::SetPermissionsBoundaryResponse { unchanged: caller.changed_nothing() })
    }
}

/// Reads a page of policies: first the built-in ones, then the cluster's own. A one-byte position
/// is an index into the built-in ones.
fn page_of_policies(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    scope: &ListScope,
    after: Option<&[u8]>,
    limit: usize,
) -> Result<ListingPage<v1::Policy>, ReadError> {
    let without_document = |view| v1::Policy { document: String::new(), ..policy_message(view) };
    let first = match after {
        None => 0,
        Some([last]) => usize::from(*last) + 1,
        Some(_) => usize::MAX,
    };
    let managed = model::built_in_policies(ctx, scope)?.into_iter().skip(first).take(limit);
    let mut entries: Vec<_> = managed.map(without_document).collect();
    if entries.len() == limit {
        let resume_after = u8::try_from(first + limit - 1).ok().map(|last| vec![last]);
        return Ok(ListingPage { entries, resume_after });
    }
    let after = after.filter(|after| after.len() > 1);
    let scan = TablePageScan { table: RowTable::Policies, after, limit: limit - entries.len() };
    let own =
        scan.run(core, |row| Ok(model::view_policy(ctx, scope, row)?.map(without_document)))?;
    entries.extend(own.entries);
    Ok(ListingPage { entries, resume_after: own.resume_after })
}
