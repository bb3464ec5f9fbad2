//! The calls that manage key policies and grants.

use std::collections::BTreeMap;

use strongroom_audit::Operation;
use strongroom_base::{GrantId, KeyId, limits};
use strongroom_model::{self as model, GrantView, NewKeyPolicy, RowTable};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
};
use strongroom_policy::GrantContextConstraint;
use strongroom_wire::v1;
use tonic::Status;

use super::KeysService;
use crate::services::{
    convert::{page_of_ids, parse_context, parse_managed_key, parse_page_limit},
    handler::HandlerError,
    markers::MarkerCodec,
};

/// Maximum number of keys with grants that one page of `ListRetirableGrants` examines.
const KEYS_SCAN_MAX: usize = 1000;

impl KeysService {
    pub(super) async fn get_key_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetKeyPolicyRequest,
    ) -> Result<v1::GetKeyPolicyResponse, HandlerError> {
        let key = parse_managed_key("key_id", &request.key_id)?;
        let policy = read(&self.core, &caller, Operation::GetKeyPolicy, Some(&key), |ctx, by| {
            model::get_key_policy(ctx, by, &key)
        });
        Ok(v1::GetKeyPolicyResponse { policy: policy.await? })
    }

    /// Handles `ListKeyPolicies`: checks the caller's access to the key, and returns the only
    /// policy name, `default`.
    pub(super) async fn list_key_policies(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListKeyPoliciesRequest,
    ) -> Result<v1::ListKeyPoliciesResponse, HandlerError> {
        const OPERATION: Operation = Operation::ListKeyPolicies;
        let key = parse_managed_key("key_id", &request.key_id)?;
        read(&self.core, &caller, OPERATION, Some(&key), |ctx, by| {
            model::list_key_policies(ctx, by, &key)
        })
        .await?;
        Ok(v1::ListKeyPoliciesResponse {
            policy_names: vec!["default".to_owned()],
            truncated: false,
        })
    }

    /// Handles `PutKeyPolicy`: replaces the policy attached to a key, and returns advice about the
    /// new one.
    pub(super) async fn put_key_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::PutKeyPolicyRequest,
    ) -> Result<v1::PutKeyPolicyResponse, HandlerError> {
        let key = parse_managed_key("key_id", &request.key_id)?;
        let bypass = request.bypass_policy_lockout_safety_check;
        let replaced = model::ReplacedDigest::parse(&request.replaced_sha256)?;
        let policy = NewKeyPolicy::new(request.policy, bypass)?.replacing(replaced);
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::put_key_policy(ctx, by, &key, &policy)
        })
        .await?;
        // `key_id` is either the id itself or an ARN that ends with it.
        let key = request.key_id.rsplit('/').next().and_then(|id| id.parse().ok());
        let advice = key
            .map(|key| {
                policy_advice(&self.core, &self.core.config.cluster.region, key, Some(&policy))
            })
            .unwrap_or_default();
        Ok(v1::PutKeyPolicyResponse { unchanged: caller.changed_nothing(), advice })
    }

    /// Handles `CreateGrant`: allows a principal certain operations with one key, optionally only
    /// with a given encryption context.
    pub(super) async fn create_grant(
        &self,
        caller: UnverifiedCaller,
        request: v1::CreateGrantRequest,
    ) -> Result<v1::CreateGrantResponse, HandlerError> {
        let key = parse_managed_key("key_id", &request.key_id)?;
        let mut validated = model::CreateGrant::new(
            key,
            request.name,
            request.grantee_principal,
            request.retiring_principal,
            request.operations,
        )?
        .dry_run(request.dry_run);
        let constraints = request.constraints.unwrap_or_default();
        let (equals, subset) =
            (constraints.encryption_context_equals, constraints.encryption_context_subset);
        match (equals.is_empty(), subset.is_empty()) {
            (true, true) => {}
            (false, true) => {
                validated = validated.with_constraint(true, &*parse_context("constraints", equals)?)
            }
            (true, false) => {
                validated =
                    validated.with_constraint(false, &*parse_context("constraints", subset)?)
            }
            (false, false) => {
                let problem =
                    "can have encryption_context_equals or encryption_context_subset, not both";
                return Err(errors::invalid_argument("constraints", problem).into());
            }
        }
        let created = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, entropy| {
            model::create_grant(ctx, by, &validated, entropy)
        })
        .await?;
        Ok(v1::CreateGrantResponse {
            unchanged: caller.changed_nothing(),
            grant_id: created.id.to_string(),
            grant_token: created.token,
        })
    }

    /// Handles `RevokeGrant`: removes a grant from a key, so that its grantee loses that access.
    pub(super) async fn revoke_grant(
        &self,
        caller: UnverifiedCaller,
        request: v1::RevokeGrantRequest,
    ) -> Result<v1::RevokeGrantResponse, HandlerError> {
        let (key, id) =
            (parse_managed_key("key_id", &request.key_id)?, parse_grant_id(&request.grant_id)?);
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::revoke_grant(ctx, by, &key, id, request.dry_run)
        })
        .await?;
        Ok(v1::RevokeGrantResponse {})
    }

    /// Handles `RetireGrant`: removes a grant that is no longer needed, given by its grant token,
    /// or by key and grant id.
    pub(super) async fn retire_grant(
        &self,
        caller: UnverifiedCaller,
        request: v1::RetireGrantRequest,
    ) -> Result<v1::RetireGrantResponse, HandlerError> {
        let (key, id) = if request.grant_token.is_empty() {
            (parse_managed_key("key_id", &request.key_id)?, parse_grant_id(&request.grant_id)?)
        } else if request.key_id.is_empty() && request.grant_id.is_empty() {
            model::parse_grant_token(&request.grant_token)?
        } else {
            let problem = "can't be combined with key_id and grant_id";
            return Err(errors::invalid_argument("grant_token", problem).into());
        };
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::retire_grant(ctx, by, &key, id, request.dry_run)
        })
        .await?;
        Ok(v1::RetireGrantResponse {})
    }

    /// Handles `ListGrants`: returns a page of one key's grants, optionally filtered by grant id or
    /// grantee.
    pub(super) async fn list_grants(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListGrantsRequest,
    ) -> Result<v1::ListGrantsResponse, HandlerError> {
        /// The operation as which `ListGrants` is authorised, and to which its markers are bound.
        const OPERATION: Operation = Operation::ListGrants;
        let core = &self.core;
        let (limit, key) = (
            parse_grants_page_limit(request.limit)?,
            parse_managed_key("key_id", &request.key_id)?,
        );
        let wanted = match request.grant_id.as_str() {
            "" => None,
            id => Some(parse_grant_id(id)?),
        };
        let grantee = Some(request.grantee_principal.as_str()).filter(|name| !name.is_empty());
        let filter = v1::ListGrantsRequest { limit: 0, marker: String::new(), ..request.clone() };
        let listing = MarkerCodec::new(OPERATION, &filter);
        let after = listing.decode_position(core, &request.marker)?;
        let after = after.and_then(|id| GrantId::from_slice(&id).ok());
        let is_wanted = |id| Some(id) > after && wanted.is_none_or(|wanted| id == wanted);
        let mut grants = read(core, &caller, OPERATION, Some(&key), |ctx, by| {
            model::list_grants(ctx, by, &key, grantee, is_wanted, limit + 1)
        })
        .await?;
        let more = grants.len() > limit;
        grants.truncate(limit);
        let last = grants.last().filter(|_| more).map(|view| view.grant.id);
        Ok(v1::ListGrantsResponse {
            next_marker: listing
                .next_marker(core, last.as_ref().map(|id| id.as_bytes().as_slice()))?,
            truncated: more,
            grants: grants.into_iter().map(grant_list_entry).collect(),
        })
    }

    /// Lists the grants that a principal may retire, across all keys. A marker's position is a key
    /// id followed by a grant id.
    pub(super) async fn list_retirable_grants(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListRetirableGrantsRequest,
    ) -> Result<v1::ListRetirableGrantsResponse, HandlerError> {
        /// The operation as which `ListRetirableGrants` is authorised, and to which its markers are
        /// bound.
        const OPERATION: Operation = Operation::ListRetirableGrants;
        let core = &self.core;
        let (limit, retiring) =
            (parse_grants_page_limit(request.limit)?, request.retiring_principal.as_str());
        if retiring.is_empty() {
            return Err(errors::invalid_argument("retiring_principal", "is required").into());
        }
        let filter = v1::ListRetirableGrantsRequest {
            retiring_principal: retiring.to_owned(),
            ..Default::default()
        };
        let listing = MarkerCodec::new(OPERATION, &filter);
        let position = listing.decode_position(core, &request.marker)?;
        let begin =
            position.as_deref().and_then(|marker_position| marker_position.split_at_checked(16));
        let (grants, next) = read(core, &caller, OPERATION, None, |ctx, by| {
            if let Err(refusal) = model::check_operation_allowed(ctx, by, OPERATION, None)? {
                return Ok(Err(refusal));
            }
            // Start with the marker's own key, which may have more grants.
            let first = begin.map(|(key, _)| key.to_vec());
            let after = begin.map(|(key, _)| key);
            let others = page_of_ids(core, RowTable::KeyGrants, after, KEYS_SCAN_MAX)?;
            let scanned = others.len();
            let (mut found, mut last) = (Vec::new(), None);
            for row in first.into_iter().chain(others) {
                let Ok(key) = KeyId::from_slice(&row) else { continue };
                let grants = match model::retirable_grants(ctx, by, retiring, key)? {
                    Ok(grants) => grants,
                    Err(refusal) => return Ok(Err(refusal)),
                };
                for view in grants {
                    let marker_position =
                        [key.as_bytes().as_slice(), view.grant.id.as_bytes()].concat();
                    if position.as_ref().is_some_and(|position| marker_position <= *position) {
                        continue;
                    }
                    if found.len() == limit {
                        return Ok(Ok((found, last)));
                    }
                    found.push(view);
                    last = Some(marker_position);
                }
                if scanned == KEYS_SCAN_MAX {
                    last = Some([key.as_bytes().as_slice(), &[0xff; 16]].concat());
                }
            }
            Ok(Ok((found, last.filter(|_| scanned == KEYS_SCAN_MAX))))
        })
        .await?;
        Ok(v1::ListRetirableGrantsResponse {
            truncated: next.is_some(),
            next_marker: listing.next_marker(core, next.as_deref())?,
            grants: grants.into_iter().map(grant_list_entry).collect(),
        })
    }
}

/// Returns advice about the new policy of a key in `region`.
pub(super) fn policy_advice(
    core: &NodeCore,
    region: &str,
    key: strongroom_base::KeyId,
    policy: Option<&NewKeyPolicy>,
) -> Vec<String> {
    let Some((policy, cluster)) = policy.zip(core.lifecycle.serving_cluster().ok()) else {
        return Vec::new();
    };
    let mut scope = cluster.arn_scope();
    scope.region = region;
    policy.advice(scope, key)
}

fn parse_grant_id(text: &str) -> Result<GrantId, Status> {
    text.parse().map_err(|_| errors::invalid_argument("grant_id", "must be the UUID of a grant"))
}

/// Converts a grant on a key to the gRPC message that the listings of grants return.
pub(crate) fn grant_list_entry(view: GrantView) -> v1::GrantListEntry {
    let pairs = |pairs: &[(Box<str>, Box<str>)]| -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
    };
    let constraints = view.grant.constraint.as_ref().map(|constraint| match constraint {
        GrantContextConstraint::Equals(equals) => {
            v1::GrantConstraints { encryption_context_equals: pairs(equals), ..Default::default() }
        }
        GrantContextConstraint::Subset(subset) => {
            v1::GrantConstraints { encryption_context_subset: pairs(subset), ..Default::default() }
        }
    });
    v1::GrantListEntry {
        key_arn: view.key_arn,
        grant_id: view.grant.id.to_string(),
        name: view.grant.name,
        grantee_principal: view.grantee,
        retiring_principal: view.grant.retiring_principal.unwrap_or_default(),
        operations: view.grant.operations.into_iter().collect(),
        constraints,
        created_ms: view.grant.created.0,
        issuing_principal_id: view.grant.created_by.to_string(),
    }
}

fn parse_grants_page_limit(limit: u32) -> Result<usize, Status> {
    parse_page_limit(limit, limits::GRANTS_PAGE_DEFAULT, limits::GRANTS_PAGE_MAX)
}
