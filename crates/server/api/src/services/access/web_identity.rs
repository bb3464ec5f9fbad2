//! `AssumeRoleWithWebIdentity` and `ListAssumableRoles`, which accept the tokens of identity
//! providers.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_model::{
    self as model, AssumableRole, AssumeRole, IdentityProvider, Refusal, RowTable, SessionLabels,
    SignInApplicant,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, acquire_search_slot, commit},
        caller::{RequestCredentials, UnverifiedCaller},
        errors, internal_transactions,
        sign_ins::record_refusal,
    },
    core::NodeCore,
    monitoring::warnings::Kind,
};
use strongroom_oidc::{
    ProviderKeyCache, ProviderKeySet, ProviderLocation, TokenClaims, TokenError, TokenExpectations,
    unverified_issuer,
};
use strongroom_operations::{DenialKind, Reason};
use strongroom_server_common::statuses;
use strongroom_wire::v1;
use tonic::{Code, Status};

use super::{AccessService, parse_session_name, session_response, with_session_limits};
use crate::services::{
    handler::HandlerError, iam::IamService, markers::MarkerCodec, scan::TablePageScan,
};

/// How long to wait for this node to catch up if a provider is unknown, since it may just have been
/// created through another node.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the error for an identity provider's token that can't be accepted.
fn invalid_identity_token_error(message: &str) -> Status {
    errors::invalid_message(Reason::InvalidIdentityToken, message)
}

/// Whether a sign-in was denied only because its token lacks a claim, which the caller may learn.
fn is_for_missing_claim(status: &Status) -> bool {
    let metadata = statuses::error_info(status).metadata;
    metadata.get(DenialKind::FIELD).is_some_and(|kind| kind == DenialKind::MissingClaim.name())
}

impl AccessService {
    /// Starts a role session for the holder of an identity provider's token.
    pub(super) async fn assume_role_with_web_identity(
        &self,
        caller: UnverifiedCaller,
        request: v1::AssumeRoleWithWebIdentityRequest,
    ) -> Result<v1::AssumeRoleResponse, HandlerError> {
        let core = &self.core;
        let validated = AssumeRole::new(
            &request.role,
            parse_session_name(&request.session_name)?,
            request.duration_seconds,
            String::new(),
            request.policy,
        )?;
        let VerifiedWebIdentity { applicant, audience, warning } = authenticate_web_identity(
            core,
            &self.provider_keys,
            &caller,
            &request.web_identity_token,
            &request.session_name,
        )
        .await?;
        let validated =
            with_session_limits(validated, request.policy_arns, applicant.labels.clone())?;
        let role = model::parse_role_reference("role", &request.role)?;
        let caller = caller
            .with_credentials(RequestCredentials::WebIdentity(applicant.web_identity_for(role)));
        let session = commit(core, &caller, RequestEffect::Schedule, |ctx, by, entropy| {
            model::assume_role(ctx, by, &validated, entropy)
        });
        let session = session.await;
        if session.as_ref().is_err_and(|status| status.code() == Code::Unauthenticated) {
            let cause = format!("there is no role {}", request.role);
            if !record_refusal(core, &caller, &applicant, &cause).await {
                return Err(errors::denials_limit(Reason::AccessDenied).into());
            }
        }
        let warning = warning.map(|warning| format!(": {warning}")).unwrap_or_default();
        let session = session.map_err(|status| match status.code() {
            Code::PermissionDenied if is_for_missing_claim(&status) => status,
            // Return the same error in both cases, so that callers who can't assume a role don't
            // learn whether it exists.
            Code::Unauthenticated | Code::PermissionDenied => {
                errors::refused(&Refusal::not_authorised(
                    Operation::AssumeRoleWithWebIdentity,
                    DenialKind::TrustPolicy,
                    &format!("not authorized to perform sts:AssumeRoleWithWebIdentity{warning}"),
                    "",
                ))
            }
            _ => status,
        })?;
        let SignInApplicant { subject, provider, .. } = applicant;
        Ok(v1::AssumeRoleResponse {
            subject,
            audience,
            provider,
            ..session_response(&self.core, session)
        })
    }
}

/// Looks up an identity provider's settings. If this node doesn't know the provider, catches up and
/// tries once more.
async fn find_provider(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    name: &str,
) -> Result<Option<IdentityProvider>, Status> {
    let find = || {
        let secrets =
            core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
        let found = internal_transactions::decide_on(core, &secrets, |ctx| {
            model::migration::require_provider_released(ctx, name)
                .map(|()| model::find_identity_provider(ctx, name))
        });
        found
            .map_err(|refusal| errors::refused(&refusal))?
            .map_err(|error| errors::internal(&error))
    };
    // This node may not yet know that the provider was created, or that its hold has ended.
    if let Ok(Some(found)) = find() {
        return Ok(Some(found));
    }
    let until = caller.deadline().0.min(Instant::now() + CATCH_UP_TIMEOUT);
    core.replica.reads.wait(until).await.map_err(|_| errors::no_quorum())?;
    find()
}

/// Verifies a token with its provider's keys, which are either stored in the cluster or fetched
/// from the provider.
async fn verify_token(
    core: &NodeCore,
    keys: &ProviderKeyCache,
    caller: &UnverifiedCaller,
    token: &str,
    provider: &IdentityProvider,
) -> Result<strongroom_oidc::TokenIdentity, Status> {
    let (issuer, now) = (&provider.issuer, core.clock.now());
    let expected = TokenExpectations { issuer, audiences: &provider.audiences, now };
    let verified = if provider.keys.is_empty() {
        let source = ProviderLocation { issuer: &provider.issuer, ca: &provider.ca };
        let verification = keys.verify(source, token, &expected, Instant::now());
        let result = tokio::time::timeout_at(caller.deadline().0.into(), verification).await;
        if let Ok(Err(error)) = &result {
            tracing::warn!(issuer, %error, "the keys of an identity provider can't be fetched");
            core.monitoring.warnings.failed(Kind::IdentityProvider);
        }
        result
            .map_err(|_| errors::deadline_exceeded())?
            .map_err(|error| identity_provider_unavailable_error(&error))?
    } else {
        let keys = ProviderKeySet::parse(provider.keys.as_bytes());
        keys.map_err(|error| errors::internal(&error))?.verify(token, &expected)
    };
    verified.map_err(|error| invalid_identity_token_error(&error.to_string()))
}

/// Logs that an identity provider's signing keys can't be fetched, and returns the error for the
/// caller.
fn identity_provider_unavailable_error(error: &strongroom_oidc::ProviderFetchError) -> Status {
    tracing::warn!(error = error as &dyn std::error::Error, "no keys of an identity provider");
    let message = format!("the keys of the identity provider are not available: {error}");
    errors::unavailable(Reason::IdentityProviderUnavailable, message)
}

/// The holder of an identity provider's token that has been verified.
struct VerifiedWebIdentity {
    /// The token's provider, subject and claims, against which the trust policies of roles are
    /// evaluated.
    applicant: SignInApplicant,
    /// The audience (`aud` claim) for which the identity provider's token was accepted.
    audience: String,
    /// A warning if the token omits claims that its holder has.
    warning: Option<String>,
}

/// Verifies an OIDC token against the identity provider that the cluster has for its issuer, and
/// returns its subject and claims.
async fn authenticate_web_identity(
    core: &NodeCore,
    keys: &ProviderKeyCache,
    caller: &UnverifiedCaller,
    token: &str,
    session: &str,
) -> Result<VerifiedWebIdentity, HandlerError> {
    let session = parse_session_name(session)?;
    let token = token.trim();
    if token.is_empty() {
        return Err(errors::invalid_argument("web_identity_token", "is required").into());
    }
    let issuer = unverified_issuer(token)
        .ok_or_else(|| invalid_identity_token_error(&TokenError::Malformed.to_string()))?;
    let unknown = || {
        invalid_identity_token_error("the cluster does not know the identity provider of the token")
    };
    let name = model::provider_name("iss", &issuer).map_err(|_| unknown())?;
    let settings = find_provider(core, caller, &name).await?.ok_or_else(unknown)?;
    if settings.unconfirmed {
        return Err(invalid_identity_token_error(
            "the provider is off until an administrator sets it again: see `strongroom doctor`",
        )
        .into());
    }
    if issuer != settings.issuer {
        return Err(invalid_identity_token_error(&format!(
            "the provider's URL in the cluster must be exactly {issuer}"
        ))
        .into());
    }
    let identity = verify_token(core, keys, caller, token, &settings).await?;

    let warning = identity.claims.warning();
    let missing_claim =
        settings.required_claims.iter().find(|it| !identity.claims.mentions(it)).cloned();
    let TokenClaims { flat: mut claims, nested, withheld, empty_lists, .. } = identity.claims;
    let labels = SessionLabels::from_claims(&claims);
    claims.extend(nested);
    let mut applicant = SignInApplicant {
        provider: name,
        settings,
        subject: identity.subject,
        claims,
        withheld_claims: withheld,
        empty_claims: empty_lists,
        session,
        labels: SessionLabels::default(),
        address: caller.source_address,
    };
    if let Some(claim) = missing_claim {
        let problem = format!("the token lacks the required claim {claim}");
        record_refusal(core, caller, &applicant, &problem).await;
        let advice = "sign in with the scope that adds it, such as `--scope groups`";
        return Err(invalid_identity_token_error(&format!("{problem}: {advice}")).into());
    }
    if let Err(refusal) = &labels {
        record_refusal(core, caller, &applicant, &refusal.to_string()).await;
    }
    applicant.labels = labels?;
    Ok(VerifiedWebIdentity { applicant, audience: identity.audience, warning })
}

impl IamService {
    /// Handles `ListAssumableRoles`: lists the roles whose trust policies accept the holder of a
    /// token.
    pub(in crate::services) async fn list_assumable_roles(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListAssumableRolesRequest,
    ) -> Result<v1::ListAssumableRolesResponse, HandlerError> {
        let core = &self.core;
        let VerifiedWebIdentity { applicant, .. } = authenticate_web_identity(
            core,
            &self.provider_keys,
            &caller,
            &request.web_identity_token,
            &request.session_name,
        )
        .await?;
        let listing = MarkerCodec::new(Operation::AssumeRoleWithWebIdentity, &());
        let after = listing.decode_position(core, &request.marker)?;
        core.lifecycle.wait_for_scrub(caller.deadline().0).await;
        core.replica.reads.wait(caller.deadline().0).await.map_err(|_| errors::no_quorum())?;
        let search_slot = acquire_search_slot(core, &caller).await?;
        let secrets =
            core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;

        let node = Arc::clone(core);
        let search = search_slot.spawn(move || {
            let mut near_misses = model::NearMisses::default();
            let page = internal_transactions::decide_on(&node, &secrets, |ctx| {
                let scan = TablePageScan {
                    table: RowTable::RoleTrusts,
                    after: after.as_deref(),
                    limit: limits::POLICIES_PAGE_DEFAULT,
                };
                scan.run(&node, |row| {
                    Ok(applicant
                        .assumable_role(ctx, row, &mut near_misses)?
                        .map(assumable_role_message))
                })
            });
            (page, applicant, near_misses)
        });
        let (page, applicant, near_misses) =
            search.await.map_err(|_| errors::fault("a search of roles failed unexpectedly"))?;
        drop(search_slot);
        let page = page.map_err(|error| errors::internal(&error))?;

        let has_seen_all = request.marker.is_empty() && page.resume_after.is_none();
        if page.entries.is_empty() && has_seen_all {
            let cause = match near_misses.causes.is_empty() {
                true => format!("no trust policy names {}", applicant.provider),
                false => {
                    format!("no trust policy admits the token; {}", near_misses.causes.join("; "))
                }
            };
            record_refusal(core, &caller, &applicant, &cause).await;
        }
        Ok(v1::ListAssumableRolesResponse {
            request_id: caller.info.request_id.to_string(),
            roles: page.entries,
            advice: near_misses.missing_claims,
            next_marker: listing.next_marker(core, page.resume_after.as_deref())?,
        })
    }
}

/// Converts a role that a web identity may assume to its entry in the `ListAssumableRoles`
/// response.
fn assumable_role_message(role: AssumableRole) -> v1::AssumableRole {
    v1::AssumableRole {
        arn: role.arn,
        description: role.description,
        max_session_seconds: role.session_seconds_max,
    }
}
