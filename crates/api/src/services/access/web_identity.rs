//! `AssumeRoleWithWebIdentity`: tokens of identity providers.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_model::{
    self as model, Applicant, AssumableRole, AssumeRole, IdentityProvider, Refusal, RowTable,
    SessionLabels, WebIdentity,
};
use strongroom_node::{
    cluster::clock,
    commit::{
        attempt::{Effect, commit, search_turn},
        caller::{Caller, Credentials},
        errors, own_acts,
    },
    core::Core,
};
use strongroom_oidc::{Expected, KeyCache, KeySet, Source, TokenError, issuer_of};
use strongroom_wire::v1;
use tonic::{Code, Status};

use super::{begun, refused, session_name, with_limits};
use crate::services::{markers::Listing, scan::Scan};

/// An unknown provider may have been created on another node just now.
const LAG: Duration = Duration::from_secs(2);

fn invalid(message: &str) -> Status {
    errors::invalid_message("INVALID_IDENTITY_TOKEN", message)
}

/// Begins a session for the holder of a token.
pub(super) async fn assume_role(
    core: &Core,
    keys: &KeyCache,
    caller: Caller,
    request: v1::AssumeRoleWithWebIdentityRequest,
) -> Result<v1::AssumeRoleResponse, Status> {
    let asked = AssumeRole::new(
        &request.role,
        session_name(&request.session_name)?,
        request.duration_seconds,
        String::new(),
        request.policy,
    )
    .map_err(refused)?;
    let Verified { name, settings, identity } =
        verified(core, keys, &caller, &request.web_identity_token).await?;
    let labels = SessionLabels::of_claims(&identity.claims).map_err(refused)?;
    let asked = with_limits(core, asked, request.policy_arns, labels)?;
    let (subject, audience, provider) = (identity.subject.clone(), identity.audience, name.clone());
    let identity = Arc::new(WebIdentity {
        provider: name,
        settings,
        subject: identity.subject,
        claims: identity.claims,
        role: model::role_reference("role", &request.role).map_err(refused)?,
    });
    let caller = caller.with(Credentials::WebIdentity(identity));
    let session = commit(core, &caller, Effect::Schedule, |basis, by, entropy| {
        model::assume_role(basis, by, &asked, entropy)
    });
    let session = session.await.map_err(|status| match status.code() {
        // Whether the role exists does not matter to those who can't assume it.
        Code::Unauthenticated | Code::PermissionDenied => refused(Refusal::NotAuthorised {
            operation: Operation::AssumeRoleWithWebIdentity,
            message: "not authorized to perform sts:AssumeRoleWithWebIdentity".into(),
            cause: "".into(),
        }),
        _ => status,
    })?;
    Ok(v1::AssumeRoleResponse { subject, audience, provider, ..begun(session) })
}

/// The settings of a provider, as this node knows them.
async fn provider(
    core: &Core,
    caller: &Caller,
    name: &str,
) -> Result<Option<IdentityProvider>, Status> {
    let find = || {
        let secrets =
            core.seal.lifecycle.serving().map_err(|phase| errors::sealed(phase.name()))?;
        let found =
            own_acts::decide_on(core, &secrets, |basis| model::find_identity_provider(basis, name));
        found.map_err(|error| errors::internal(&error))
    };
    if let Some(found) = find()? {
        return Ok(Some(found));
    }
    let until = caller.deadline().0.min(Instant::now() + LAG);
    core.replica.reads.wait(until).await.map_err(|_| errors::no_quorum())?;
    find()
}

/// Verifies a token with the keys of its provider.
async fn verify(
    keys: &KeyCache,
    caller: &Caller,
    token: &str,
    provider: &IdentityProvider,
) -> Result<strongroom_oidc::Identity, Status> {
    let expected = Expected {
        issuer: &provider.issuer,
        audiences: &provider.audiences,
        now: clock::wall_now(),
    };
    let verified = if provider.keys.is_empty() {
        let source = Source { issuer: &provider.issuer, ca: &provider.ca };
        let asked = keys.verify(source, token, &expected, Instant::now());
        let answer = tokio::time::timeout_at(caller.deadline().0.into(), asked).await;
        answer.map_err(|_| errors::deadline_exceeded())?.map_err(|error| unavailable(&error))?
    } else {
        let keys = KeySet::parse(provider.keys.as_bytes());
        keys.map_err(|error| errors::internal(&error))?.verify(token, &expected)
    };
    verified.map_err(|error| invalid(&error.to_string()))
}

fn unavailable(error: &strongroom_oidc::FetchError) -> Status {
    tracing::warn!(error = error as &dyn std::error::Error, "no keys of an identity provider");
    let message = format!("the keys of the identity provider are not available: {error}");
    errors::unavailable("IDENTITY_PROVIDER_UNAVAILABLE", message)
}

/// A genuine token, and its provider.
struct Verified {
    name: String,
    settings: IdentityProvider,
    identity: strongroom_oidc::Identity,
}

async fn verified(
    core: &Core,
    keys: &KeyCache,
    caller: &Caller,
    token: &str,
) -> Result<Verified, Status> {
    let token = token.trim();
    if token.is_empty() {
        return Err(errors::invalid_argument("web_identity_token", "is required"));
    }
    let issuer = issuer_of(token).ok_or_else(|| invalid(&TokenError::Malformed.to_string()))?;
    let unknown = || invalid("the cluster does not know the identity provider of the token");
    let name = model::provider_name("iss", &issuer).map_err(|_| unknown())?;
    let settings = provider(core, caller, &name).await?.ok_or_else(unknown)?;
    let identity = verify(keys, caller, token, &settings).await?;
    Ok(Verified { name, settings, identity })
}

/// Answers `ListAssumableRoles`.
pub(crate) async fn assumable_roles(
    core: &Arc<Core>,
    keys: &KeyCache,
    caller: &Caller,
    request: v1::ListAssumableRolesRequest,
) -> Result<v1::ListAssumableRolesResponse, Status> {
    let session = session_name(&request.session_name)?;
    let Verified { name, settings, identity } =
        verified(core, keys, caller, &request.web_identity_token).await?;
    let labels = SessionLabels::of_claims(&identity.claims).map_err(refused)?;
    let listing = Listing::new(Operation::AssumeRoleWithWebIdentity, &());
    let after = listing.position(core, &request.marker)?;
    core.seal.lifecycle.wait_for_scrub(caller.deadline().0).await;
    core.replica.reads.wait(caller.deadline().0).await.map_err(|_| errors::no_quorum())?;
    let turn = search_turn(core, caller).await?;
    let secrets = core.seal.lifecycle.serving().map_err(|phase| errors::sealed(phase.name()))?;

    let applicant = Applicant {
        provider: name,
        settings,
        subject: identity.subject,
        claims: identity.claims,
        session,
        labels,
        address: caller.source_address,
    };
    let node = Arc::clone(core);
    let search = turn.begin(move || {
        own_acts::decide_on(&node, &secrets, |basis| {
            let scan = Scan {
                table: RowTable::RoleTrusts,
                after: after.as_deref(),
                limit: limits::POLICIES_PAGE_DEFAULT,
            };
            scan.run(&node, |row| Ok(applicant.assumable(basis, row)?.map(assumable_role)))
        })
    });
    let page = search.await.map_err(|_| errors::fault("a search of roles failed unexpectedly"))?;
    let page = page.map_err(|error| errors::internal(&error))?;
    Ok(v1::ListAssumableRolesResponse {
        roles: page.entries,
        next_marker: listing.next(core, page.next.as_deref())?,
    })
}

fn assumable_role(role: AssumableRole) -> v1::AssumableRole {
    v1::AssumableRole {
        arn: role.arn,
        description: role.description,
        max_session_seconds: role.session_seconds_max,
    }
}
