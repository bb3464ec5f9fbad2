//! The gRPC service `strongroom.v1.Iam`: policy versions, inline policies, identity providers and
//! access reviews.

mod effective_access;
mod review;

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_model::{
    self as model, EntityOptions, InlinePolicyName, NewPolicy, ParsedPolicy, PolicyName,
    ProviderChange, TagChange,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
};
use strongroom_oidc::ProviderKeyCache;
use strongroom_policy::PolicyKind;
use strongroom_wire::{AuditedRequest, v1};
use tonic::{Request, Response, Status};

use super::{
    access::{access_key_metadata, web_identity},
    policies::{messages, parse_policy_name, refusal_to_status},
};
use crate::services::convert::parse_tags;

/// Maximum number of thumbprints of an identity provider, as in AWS IAM.
const THUMBPRINTS_MAX: usize = 5;

/// Implements the gRPC service `strongroom.v1.Iam`, which manages policies and identity providers,
/// and reviews access.
pub(crate) struct IamService {
    core: Arc<NodeCore>,
    /// Cached signing keys of identity providers, for verifying the tokens in `ListAssumableRoles`.
    provider_keys: ProviderKeyCache,
}

impl IamService {
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core, provider_keys: ProviderKeyCache::default() }
    }

    /// Returns a request's caller and message.
    fn accept_iam_request<T: AuditedRequest>(
        &self,
        request: Request<T>,
    ) -> Result<(UnverifiedCaller, T), Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        Ok((caller, request.into_inner()))
    }
}

/// Validates the name of a policy that callers may change, which excludes the built-in policies.
fn parse_customer_policy_name(text: &str) -> Result<PolicyName, Status> {
    PolicyName::new_editable("policy_name", text).map_err(refusal_to_status)
}

/// Validates the audiences, thumbprints and tags to set on an OIDC identity provider.
fn parse_identity_provider_change(
    request: v1::UpdateIdentityProviderRequest,
) -> Result<ProviderChange, Status> {
    let count = limits::AUDIENCES_OF_PROVIDER_MAX;
    let max = limits::AUDIENCE_BYTES_MAX;
    let audiences = request.audiences.iter().chain(&request.removed_audiences);
    if audiences.enumerate().any(|(index, text)| index >= count || !(1..=max).contains(&text.len()))
    {
        return Err(errors::invalid_argument(
            "audiences",
            &format!("must be at most {count} texts of 1 to {max} bytes"),
        ));
    }
    let is_hash =
        |text: &String| text.len() == 40 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if request.thumbprints.len() > THUMBPRINTS_MAX || !request.thumbprints.iter().all(is_hash) {
        return Err(errors::invalid_argument(
            "thumbprints",
            "must be at most five texts of 40 hex digits",
        ));
    }
    Ok(ProviderChange {
        name: model::provider_name("url", &request.url).map_err(refusal_to_status)?,
        audiences: request.audiences.into_iter().collect(),
        removed_audiences: request.removed_audiences.into_iter().collect(),
        thumbprints: Some(request.thumbprints).filter(|all| !all.is_empty()),
        tags: TagChange::new(parse_tags(request.tags)?, request.removed_tag_keys)
            .map_err(refusal_to_status)?,
    })
}

serve!(IamService: iam_server::Iam);

impl IamService {
    /// Handles `CreatePolicy`: creates a managed policy. Unlike `PutPolicy`, it fails if the name
    /// is taken.
    async fn create_policy(
        &self,
        request: Request<v1::CreatePolicyRequest>,
    ) -> Result<Response<v1::CreatePolicyResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let name = parse_customer_policy_name(&request.policy_name)?;
        let document =
            ParsedPolicy::new(PolicyKind::Managed, request.document).map_err(refusal_to_status)?;
        let options = EntityOptions::new(&request.path, "", parse_tags(request.tags)?)
            .map_err(refusal_to_status)?;
        let new = NewPolicy { document, description: request.description, options };
        let created = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::create_policy(ctx, by, &name, &new)
        })
        .await?;
        Ok(Response::new(v1::CreatePolicyResponse {
            created: Some(messages::entity_message(created.entity)),
            advice: created.advice,
        }))
    }

    /// Handles `TagPolicy`: adds tags to a managed policy, and removes others.
    async fn tag_policy(
        &self,
        request: Request<v1::TagPolicyRequest>,
    ) -> Result<Response<v1::TagPolicyResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let name = parse_customer_policy_name(&request.policy_name)?;
        let change = TagChange::new(parse_tags(request.tags)?, request.removed_tag_keys)
            .map_err(refusal_to_status)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::tag_policy(ctx, by, &name, &change)
        })
        .await?;
        Ok(Response::new(v1::TagPolicyResponse { unchanged: caller.changed_nothing() }))
    }

    async fn create_policy_version(
        &self,
        request: Request<v1::CreatePolicyVersionRequest>,
    ) -> Result<Response<v1::CreatePolicyVersionResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let name = parse_customer_policy_name(&request.policy_name)?;
        let document =
            ParsedPolicy::new(PolicyKind::Managed, request.document).map_err(refusal_to_status)?;
        let new = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::create_policy_version(ctx, by, &name, &document, request.set_as_default)
        })
        .await?;
        Ok(Response::new(v1::CreatePolicyVersionResponse {
            version: Some(v1::PolicyVersion {
                version: new.number,
                created_ms: new.created.0,
                is_default: request.set_as_default,
            }),
            advice: new.advice,
        }))
    }

    async fn get_policy_version(
        &self,
        request: Request<v1::GetPolicyVersionRequest>,
    ) -> Result<Response<v1::GetPolicyVersionResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let name = parse_policy_name(&request.policy_name)?;
        let view = read(&self.core, &caller, Operation::GetPolicyVersion, None, |ctx, by| {
            model::get_policy_version(ctx, by, &name, request.version)
        })
        .await?;
        let v1::Policy { versions, document, .. } = messages::policy_message(view);
        let version = versions.into_iter().find(|it| it.version == request.version);
        Ok(Response::new(v1::GetPolicyVersionResponse { version, document }))
    }

    /// Handles `SetDefaultPolicyVersion`: chooses which version of a managed policy is in effect.
    async fn set_default_policy_version(
        &self,
        request: Request<v1::SetDefaultPolicyVersionRequest>,
    ) -> Result<Response<v1::SetDefaultPolicyVersionResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let name = parse_customer_policy_name(&request.policy_name)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_default_policy_version(ctx, by, &name, request.version)
        })
        .await?;
        Ok(Response::new(v1::SetDefaultPolicyVersionResponse {
            unchanged: caller.changed_nothing(),
        }))
    }

    async fn delete_policy_version(
        &self,
        request: Request<v1::DeletePolicyVersionRequest>,
    ) -> Result<Response<v1::DeletePolicyVersionResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let name = parse_customer_policy_name(&request.policy_name)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_policy_version(ctx, by, &name, request.version)
        })
        .await?;
        Ok(Response::new(v1::DeletePolicyVersionResponse {}))
    }

    /// Handles `PutInlinePolicy`: creates or replaces a policy that belongs to one user, role or
    /// group.
    async fn put_inline_policy(
        &self,
        request: Request<v1::PutInlinePolicyRequest>,
    ) -> Result<Response<v1::PutInlinePolicyResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let name = InlinePolicyName::new(&request.holder, request.policy_name)
            .map_err(refusal_to_status)?;
        let document =
            ParsedPolicy::new(PolicyKind::Inline, request.document).map_err(refusal_to_status)?;
        let advice = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_inline_policy(ctx, by, &name, Some(&document))
        })
        .await?;
        Ok(Response::new(v1::PutInlinePolicyResponse {
            unchanged: caller.changed_nothing(),
            advice,
        }))
    }

    async fn get_inline_policy(
        &self,
        request: Request<v1::GetInlinePolicyRequest>,
    ) -> Result<Response<v1::GetInlinePolicyResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let name = InlinePolicyName::new(&request.holder, request.policy_name)
            .map_err(refusal_to_status)?;
        let document = read(&self.core, &caller, Operation::GetInlinePolicy, None, |ctx, by| {
            model::get_inline_policy(ctx, by, &name)
        })
        .await?;
        Ok(Response::new(v1::GetInlinePolicyResponse { document }))
    }

    async fn delete_inline_policy(
        &self,
        request: Request<v1::DeleteInlinePolicyRequest>,
    ) -> Result<Response<v1::DeleteInlinePolicyResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let name = InlinePolicyName::new(&request.holder, request.policy_name)
            .map_err(refusal_to_status)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_inline_policy(ctx, by, &name, None)
        })
        .await?;
        Ok(Response::new(v1::DeleteInlinePolicyResponse {}))
    }

    /// Handles `ListPolicyHolders`: lists the users, roles and groups that have a policy attached,
    /// or as their boundary.
    async fn list_policy_holders(
        &self,
        request: Request<v1::ListPolicyHoldersRequest>,
    ) -> Result<Response<v1::ListPolicyHoldersResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        review::list_policy_holders(&self.core, &caller, request).await.map(Response::new)
    }

    async fn list_group_members(
        &self,
        request: Request<v1::ListGroupMembersRequest>,
    ) -> Result<Response<v1::ListGroupMembersResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        review::list_group_members(&self.core, &caller, request).await.map(Response::new)
    }

    /// Handles `ListPrincipalGrants`: lists the grants on any key whose grantee is a given user or
    /// role.
    async fn list_principal_grants(
        &self,
        request: Request<v1::ListPrincipalGrantsRequest>,
    ) -> Result<Response<v1::ListPrincipalGrantsResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        review::list_principal_grants(&self.core, &caller, request).await.map(Response::new)
    }

    /// Handles `ListKeyUsers`: lists the users and roles that can use a key.
    async fn list_key_users(
        &self,
        request: Request<v1::ListKeyUsersRequest>,
    ) -> Result<Response<v1::ListKeyUsersResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        review::list_key_users(&self.core, &caller, request).await.map(Response::new)
    }

    /// Handles `ListEffectiveAccess`: lists who can use or change keys, or can get that access.
    async fn list_effective_access(
        &self,
        request: Request<v1::ListEffectiveAccessRequest>,
    ) -> Result<Response<v1::ListEffectiveAccessResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        effective_access::list(&self.core, &caller, request).await.map(Response::new)
    }

    /// Handles `CheckOwnRights`: says which look-ups of the caller would be denied.
    async fn check_own_rights(
        &self,
        request: Request<v1::CheckOwnRightsRequest>,
    ) -> Result<Response<v1::CheckOwnRightsResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        review::check_own_rights(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    /// Handles `GetAccessKey`: returns an access key's metadata and owner, without its secret.
    async fn get_access_key(
        &self,
        request: Request<v1::GetAccessKeyRequest>,
    ) -> Result<Response<v1::GetAccessKeyResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let id = model::parse_access_key_id("access_key_id", &request.access_key_id)
            .map_err(refusal_to_status)?;
        let (view, principal_name) =
            read(&self.core, &caller, Operation::GetAccessKey, None, |ctx, by| {
                model::get_access_key(ctx, by, id)
            })
            .await?;
        Ok(Response::new(v1::GetAccessKeyResponse {
            access_key: Some(access_key_metadata(view)),
            principal_name,
        }))
    }

    /// Handles `CreateIdentityProvider`: registers an OIDC provider, whose tokens can then be
    /// exchanged for role sessions.
    async fn create_identity_provider(
        &self,
        request: Request<v1::CreateIdentityProviderRequest>,
    ) -> Result<Response<v1::CreateIdentityProviderResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let v1::CreateIdentityProviderRequest { url, audiences, thumbprints, tags } = request;
        let new = parse_identity_provider_change(v1::UpdateIdentityProviderRequest {
            url: url.clone(),
            audiences,
            thumbprints,
            tags,
            ..Default::default()
        })?;
        let arn = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            let decided = model::create_identity_provider(ctx, by, &url, &new)?;
            Ok(decided.map(|()| ctx.cluster.provider_arn(&new.name)))
        })
        .await?;
        Ok(Response::new(v1::CreateIdentityProviderResponse { arn }))
    }

    /// Handles `GetIdentityProvider`: returns the settings of a registered OIDC provider.
    async fn get_identity_provider(
        &self,
        request: Request<v1::GetIdentityProviderRequest>,
    ) -> Result<Response<v1::GetIdentityProviderResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let name = model::provider_name("url", &request.url).map_err(refusal_to_status)?;
        let provider =
            read(&self.core, &caller, Operation::GetIdentityProvider, None, |ctx, by| {
                let found = model::get_identity_provider(ctx, by, &name)?;
                Ok(found.map(|found| messages::identity_provider_message(ctx.cluster, found)))
            })
            .await?;
        Ok(Response::new(v1::GetIdentityProviderResponse { provider: Some(provider) }))
    }

    /// Handles `UpdateIdentityProvider`: changes the audiences, thumbprints or tags of an OIDC
    /// provider.
    async fn update_identity_provider(
        &self,
        request: Request<v1::UpdateIdentityProviderRequest>,
    ) -> Result<Response<v1::UpdateIdentityProviderResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        let change = parse_identity_provider_change(request)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::update_identity_provider(ctx, by, &change)
        })
        .await?;
        Ok(Response::new(v1::UpdateIdentityProviderResponse {
            unchanged: caller.changed_nothing(),
        }))
    }

    /// Handles `ListAssumableRoles`: lists the roles that can be assumed with an identity
    /// provider's token.
    async fn list_assumable_roles(
        &self,
        request: Request<v1::ListAssumableRolesRequest>,
    ) -> Result<Response<v1::ListAssumableRolesResponse>, Status> {
        let (caller, request) = self.accept_iam_request(request)?;
        web_identity::list_assumable_roles(&self.core, &self.provider_keys, &caller, request)
            .await
            .map(Response::new)
    }
}
