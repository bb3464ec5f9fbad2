//! `CreateKey`. Key material that is slow to generate is generated before the decision, only once,
//! and only for callers who will get the key.

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_model::{
    self as model, AuthenticatedCaller, CreateKey, DecisionContext, KeyView, NewKeyPolicy,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, commit_blocking, pregenerate_key},
        caller::UnverifiedCaller,
    },
    core::NodeCore,
    entropy::OsEntropy,
};
use strongroom_wire::v1;
use tonic::Status;

use super::{KeysService, access, localstack};
use crate::services::{
    convert::{enum_from_wire, key_metadata, parse_tags},
    handler::HandlerError,
};

impl KeysService {
    /// Handles `CreateKey`: creates a KMS key, optionally with a key policy, tags and an alias.
    pub(super) async fn create_key(
        &self,
        caller: UnverifiedCaller,
        mut request: v1::CreateKeyRequest,
    ) -> Result<v1::CreateKeyResponse, HandlerError> {
        let is_emulated = self.core.config.is_emulated;
        let custom = is_emulated.then(|| localstack::CustomKey::take_from(&mut request)).flatten();
        let policy = match request.policy.is_empty() {
            true => None,
            false => {
                let bypass = request.bypass_policy_lockout_safety_check;
                Some(NewKeyPolicy::new(request.policy, bypass))
            }
        };
        let policy = policy.transpose()?;
        let fixed = request
            .client_token
            .rsplit_once('-')
            .and_then(|(name, _)| self.core.config.fixed_keys.keys.get(name));
        let validated = CreateKey::new(
            request.description,
            enum_from_wire(request.key_spec),
            enum_from_wire(request.key_usage),
            request.client_token,
        )
        .and_then(|validated| validated.with_origin(&request.origin))
        .and_then(|validated| validated.with_multi_region(request.multi_region))
        .and_then(|validated| validated.with_alias(&request.alias_name))
        .and_then(|validated| validated.with_rotation(request.rotation_period_in_days))
        .and_then(|validated| validated.with_intended_alias(&request.intended_alias))?
        .with_tags(parse_tags(request.tags)?)
        .with_lockout_check_bypass(request.bypass_policy_lockout_safety_check);
        let validated = match policy.clone() {
            Some(policy) => validated.with_policy(policy),
            None => validated,
        };
        let validated = match (fixed, custom) {
            (Some((id, material)), _) => validated.dangerous_with_fixed_key(
                *id,
                material.as_ref().map(strongroom_crypto::KeyMaterial::duplicate),
            ),
            (None, Some(custom)) => custom.apply_to(validated),
            (None, None) => validated,
        };
        let wanted_id = validated.fixed_key_id();
        let view = commit_new_key(&self.core, caller, validated).await?;
        let mut advice = access::policy_advice(
            &self.core,
            &self.core.config.cluster.region,
            view.id,
            policy.as_ref(),
        );
        if let Some(id) = wanted_id.filter(|id| *id != view.id) {
            let problem =
                format!("the new key gets a random id, because another key has the id {id}");
            // AWS's clients show no advice.
            tracing::warn!("{problem}");
            advice.push(problem);
        }
        Ok(v1::CreateKeyResponse {
            key_metadata: Some(key_metadata(&view)),
            advice,
            alias_name: request.alias_name,
        })
    }
}

/// Commits a new KMS key. Material that is slow to generate, such as an RSA key, is generated
/// beforehand on another thread.
async fn commit_new_key(
    core: &Arc<NodeCore>,
    caller: UnverifiedCaller,
    validated: CreateKey,
) -> Result<KeyView, Status> {
    if !validated.is_slow_to_generate() || caller.is_rehearsal() {
        return commit(core, &caller, RequestEffect::Create, |ctx, by, entropy| {
            model::create_key(ctx, by, &validated, entropy)
        })
        .await;
    }
    let validated = Arc::new(validated);
    let making = Arc::clone(&validated);
    let make = move || {
        making.generate_material(&mut OsEntropy);
    };
    let wanted =
        |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller| validated.would_create_key(ctx, by);
    let caller = caller.with_key_generation_deadline(validated.spec());
    pregenerate_key(core, &caller, Operation::CreateKey, validated.spec(), wanted, make).await?;
    // Decide on a separate thread: even if no material was needed a moment ago, the decision may
    // have to generate it.
    commit_blocking(core, caller, RequestEffect::Create, move |ctx, by, entropy| {
        model::create_key(ctx, by, &validated, entropy)
    })
    .await
}
