//! The gRPC service `strongroom.v1.Iam`: policy versions, inline policies, identity providers and
//! access reviews.

mod effective_access;
mod removals;
mod review;

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_model::{
    self as model, EntityOptions, InlinePolicyName, NewPolicy, ParsedPolicy, PolicyName,
    ProviderChange, Refusal, TagChange,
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
use strongroom_wire::v1;

use super::{
    access::access_key_metadata,
    handler::HandlerError,
    policies::{messages, parse_policy_name},
};
use crate::services::convert::parse_tags;

/// Maximum number of thumbprints of an identity provider, as in AWS IAM.
const THUMBPRINTS_MAX: usize = 5;

/// Implements the gRPC service `strongroom.v1.Iam`, which manages policies and identity providers,
/// and reviews access.
pub(crate) struct IamService {
    pub(super) core: Arc<NodeCore>,
    /// Cached signing keys of identity providers, for verifying the tokens in `ListAssumableRoles`.
    pub(super) provider_keys: ProviderKeyCache,
}

impl IamService {
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core, provider_keys: ProviderKeyCache::default() }
    }
}

/// Validates the name of a policy that callers may change, which excludes the built-in policies.
fn parse_customer_policy_name(text: &str) -> Result<PolicyName, Refusal> {
    PolicyName::new_editable("policy_name", text)
}

/// Validates the audiences, thumbprints and tags to set on an OIDC identity provider.
fn parse_identity_provider_change(
    request: v1::UpdateIdentityProviderRequest,
) -> Result<ProviderChange, HandlerError> {
    let count = limits::AUDIENCES_OF_PROVIDER_MAX;
    let max = limits::AUDIENCE_BYTES_MAX;
    let audiences = request.audiences.iter().chain(&request.removed_audiences);
    if audiences.enumerate().any(|(index, text)| index >= count || !(1..=max).contains(&text.len()))
    {
        return Err(errors::invalid_argument(
            "audiences",
            &format!("must be at most {count} texts of 1 to {max} bytes"),
        )
        .into());
    }
    let is_hash =
        |text: &String| text.len() == 40 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if request.thumbprints.len() > THUMBPRINTS_MAX || !request.thumbprints.iter().all(is_hash) {
        return Err(errors::invalid_argument(
            "thumbprints",
            "must be at most five texts of 40 hex digits",
        )
        .into());
    }
    Ok(ProviderChange {
        name: model::provider_name("url", &request.url)?,
        audiences: request.audiences.into_iter().collect(),
        removed_audiences: request.removed_audiences.into_iter().collect(),
        thumbprints: Some(request.thumbprints).filter(|all| !all.is_empty()),
        tags: TagChange::new(parse_tags(request.tags)?, request.removed_tag_keys)?,
    })
}

serve!(IamService: iam_server::Iam);

impl IamService {
    /// Handles `CreatePolicy`: creates a managed policy. Unlike `PutPolicy`, it fails if the name
    /// is taken.
    async fn create_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::CreatePolicyRequest,
    ) -> Result<v1::CreatePolicyResponse, HandlerError> {
        let name = parse_customer_policy_name(&request.policy_name)?;
        let document = ParsedPolicy::new(PolicyKind::Managed, request.document)?;
        let options = EntityOptions::new(&request.path, "", parse_tags(request.tags)?)?;
        let new = NewPolicy { document, description: request.description, options };
        let created = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::create_policy(ctx, by, &name, &new)
        })
        .await?;
        Ok(v1::CreatePolicyResponse {
            created: Some(messages::entity_message(created.entity)),
            advice: created.advice,
        })
    }

    /// Handles `TagPolicy`: adds tags to a managed policy, and removes others.
    async fn tag_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::TagPolicyRequest,
    ) -> Result<v1::TagPolicyResponse, HandlerError> {
        let name = parse_customer_policy_name(&request.policy_name)?;
        let change = TagChange::new(parse_tags(request.tags)?, request.removed_tag_keys)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::tag_policy(ctx, by, &name, &change)
        })
        .await?;
        Ok(v1::TagPolicyResponse { unchanged: caller.changed_nothing() })
    }

    async fn create_policy_version(
        &self,
        caller: UnverifiedCaller,
        request: v1::CreatePolicyVersionRequest,
    ) -> Result<v1::CreatePolicyVersionResponse, HandlerError> {
        let name = parse_customer_policy_name(&request.policy_name)?;
        let document = ParsedPolicy::new(PolicyKind::Managed, request.document)?;
        let new = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::create_policy_version(ctx, by, &name, &document, request.set_as_default)
        })
        .await?;
        Ok(v1::CreatePolicyVersionResponse {
            version: Some(v1::PolicyVersion {
                version: new.number,
                created_ms: new.created.0,
                is_default: request.set_as_default,
            }),
            advice: new.advice,
        })
    }

    async fn get_policy_version(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetPolicyVersionRequest,
    ) -> Result<v1::GetPolicyVersionResponse, HandlerError> {
        let name = parse_policy_name(&request.policy_name)?;
        let view = read(&self.core, &caller, Operation::GetPolicyVersion, None, |ctx, by| {
            model::get_policy_version(ctx, by, &name, request.version)
        })
        .await?;
        let v1::Policy { versions, document, .. } = messages::policy_message(view);
        let version = versions.into_iter().find(|it| it.version == request.version);
        Ok(v1::GetPolicyVersionResponse { version, document })
    }

    /// Handles `SetDefaultPolicyVersion`: chooses which version of a managed policy is in effect.
    async fn set_default_policy_version(
        &self,
        caller: UnverifiedCaller,
        request: v1::SetDefaultPolicyVersionRequest,
    ) -> Result<v1::SetDefaultPolicyVersionResponse, HandlerError> {
        let name = parse_customer_policy_name(&request.policy_name)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_default_policy_version(ctx, by, &name, request.version)
        })
        .await?;
        Ok(v1::SetDefaultPolicyVersionResponse { unchanged: caller.changed_nothing() })
    }

    async fn delete_policy_version(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeletePolicyVersionRequest,
    ) -> Result<v1::DeletePolicyVersionResponse, HandlerError> {
        let name = parse_customer_policy_name(&request.policy_name)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_policy_version(ctx, by, &name, request.version)
        })
        .await?;
        Ok(v1::DeletePolicyVersionResponse {})
    }

    /// Handles `PutInlinePolicy`: creates or replaces a policy that belongs to one user, role or
    /// group.
    async fn put_inline_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::PutInlinePolicyRequest,
    ) -> Result<v1::PutInlinePolicyResponse, HandlerError> {
        let name = InlinePolicyName::new(&request.holder, request.policy_name)?;
        let document = ParsedPolicy::new(PolicyKind::Inline, request.document)?;
        let advice = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_inline_policy(ctx, by, &name, Some(&document))
        })
        .await?;
        Ok(v1::PutInlinePolicyResponse { unchanged: caller.changed_nothing(), advice })
    }

    async fn get_inline_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetInlinePolicyRequest,
    ) -> Result<v1::GetInlinePolicyResponse, HandlerError> {
        let name = InlinePolicyName::new(&request.holder, request.policy_name)?;
        let document = read(&self.core, &caller, Operation::GetInlinePolicy, None, |ctx, by| {
            model::get_inline_policy(ctx, by, &name)
        })
        .await?;
        Ok(v1::GetInlinePolicyResponse { document })
    }

    async fn delete_inline_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeleteInlinePolicyRequest,
    ) -> Result<v1::DeleteInlinePolicyResponse, HandlerError> {
        let name = InlinePolicyName::new(&request.holder, request.policy_name)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_inline_policy(ctx, by, &name, None)
        })
        .await?;
        Ok(v1::DeleteInlinePolicyResponse {})
    }

    /// Handles `GetAccessKey`: returns an access key's metadata and owner, without its secret.
    async fn get_access_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetAccessKeyRequest,
    ) -> Result<v1::GetAccessKeyResponse, HandlerError> {
        let id = model::parse_access_key_id("access_key_id", &request.access_key_id)?;
        let (view, principal_name) =
            read(&self.core, &caller, Operation::GetAccessKey, None, |ctx, by| {
                model::get_access_key(ctx, by, id)
            })
            .await?;
        Ok(v1::GetAccessKeyResponse { access_key: Some(access_key_metadata(view)), principal_name })
    }

    /// Handles `CreateIdentityProvider`: registers an OIDC provider, whose tokens can then be
    /// exchanged for role sessions.
    async fn create_identity_provider(
        &self,
        caller: UnverifiedCaller,
        request: v1::CreateIdentityProviderRequest,
    ) -> Result<v1::CreateIdentityProviderResponse, HandlerError> {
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
        Ok(v1::CreateIdentityProviderResponse { arn })
    }

    /// Handles `GetIdentityProvider`: returns the settings of a registered OIDC provider.
    async fn get_identity_provider(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetIdentityProviderRequest,
    ) -> Result<v1::GetIdentityProviderResponse, HandlerError> {
        let name = model::provider_name("url", &request.url)?;
        let provider =
            read(&self.core, &caller, Operation::GetIdentityProvider, None, |ctx, by| {
                let found = model::get_identity_provider(ctx, by, &name)?;
                Ok(found.map(|found| messages::identity_provider_message(ctx.cluster, found)))
            })
            .await?;
        Ok(v1::GetIdentityProviderResponse { provider: Some(provider) })
    }

    /// Handles `UpdateIdentityProvider`: changes the audiences, thumbprints or tags of an OIDC
    /// provider.
    async fn update_identity_provider(
        &self,
        caller: UnverifiedCaller,
        request: v1::UpdateIdentityProviderRequest,
    ) -> Result<v1::UpdateIdentityProviderResponse, HandlerError> {
        let change = parse_identity_provider_change(request)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::update_identity_provider(ctx, by, &change)
        })
        .await?;
        Ok(v1::UpdateIdentityProviderResponse { unchanged: caller.changed_nothing() })
    }
}
