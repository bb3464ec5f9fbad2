//! Finds the roles that the holder of an identity provider's token can assume, and records a
//! refused sign-in if there are none.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use strongroom_audit::Operation;
use strongroom_base::PrincipalId;
use strongroom_operations::DenialKind;
use strongroom_policy as policy;

use super::{
    SessionLabels, SessionName, claim_condition_values, claims_by_condition_key, find_role,
};
use crate::{
    access::{
        PresentedCredentials, authenticate,
        identity_providers::{WebIdentity, provider_subject_id},
        locks,
        principals::PrincipalReference,
        rights::{AccessRequest, RequestDetail, permit_assume_role},
    },
    decision::{Decision, DecisionReader},
    decision_context::DecisionContext,
    errors::Refusal,
    events::EventDraft,
    rows::{IdentityProvider, read::ReadError, tables::RowId},
};

/// A person who is signing in with a verified token from an identity provider, and has not chosen a
/// role yet. Not `Debug`, to keep names out of traces.
pub struct SignInApplicant {
    /// The name of the identity provider.
    pub provider: String,
    /// The provider's settings at the time the token was verified.
    pub settings: IdentityProvider,
    /// The token's `sub` claim.
    pub subject: String,
    /// The values of all the token's claims, by claim name.
    pub claims: BTreeMap<String, Vec<String>>,
    /// The names of claims that the provider left out of the token.
    pub withheld_claims: Vec<String>,
    /// The names of claims that the token has without a value.
    pub empty_claims: Vec<String>,
    /// The name that the session would have.
    pub session: SessionName,
    /// The tags and source identity that the session would have.
    pub labels: SessionLabels,
    /// The IP address that the request comes from.
    pub address: Option<IpAddr>,
}

/// A role that a person who is signing in may assume. Deliberately not `Debug`.
pub struct AssumableRole {
    pub arn: String,
    pub description: String,
    /// The role's maximum session duration, in seconds.
    pub session_seconds_max: u32,
}

/// The maximum number of roles for which a refused sign-in records why they could not be assumed.
const NEAR_MISSES_MAX: usize = 3;

/// Why the likeliest roles refuse a person. Deliberately not `Debug`.
#[derive(Default)]
pub struct NearMisses {
    /// The causes, for the audit log.
    pub causes: Vec<String>,
    /// For the person: a message for each role that refuses only because the token lacks a claim.
    pub missing_claims: Vec<String>,
}

impl SignInApplicant {
    /// Returns the id that represents this person, for example when requests are counted.
    #[must_use]
    pub fn person(&self) -> PrincipalId {
        provider_subject_id(&self.provider, &self.subject)
    }

    /// Builds the credentials with which this person would assume `role`.
    #[must_use]
    pub fn web_identity_for(&self, role: PrincipalReference) -> Arc<WebIdentity> {
        Arc::new(WebIdentity {
            provider: self.provider.clone(),
            settings: self.settings.clone(),
            subject: self.subject.clone(),
            claims: self.claims.clone(),
            withheld_claims: self.withheld_claims.clone(),
            empty_claims: self.empty_claims.clone(),
            role,
        })
    }

    /// Returns the decision that records a refused sign-in in the audit log, if no trust policy's
    /// decision has recorded it.
    pub fn record_refused_sign_in(
        &self,
        ctx: &DecisionContext<'_>,
        cause: &str,
    ) -> Result<Decision, ReadError> {
        let operation = Operation::AssumeRoleWithWebIdentity;
        let is_locked =
            locks::is_person_locked_out(&mut DecisionReader::for_cluster(ctx), self.person())?;
        let (kind, cause) = match is_locked {
            true => (DenialKind::LockedOut, "the person is locked out"),
            false => (DenialKind::TrustPolicy, cause),
        };
        let event = EventDraft::by_cluster(operation)
            .by_subject(&self.provider, &self.subject)
            .parameter(super::SESSION_NAME_PARAMETER, &self.session.0);
        let refusal = Refusal::not_authorised(operation, kind, "", &format!("denied: {cause}"));
        Ok(DecisionReader::for_cluster(ctx).refuse::<()>(event, refusal).decision)
    }

    /// Returns the role in `row`, if this person could assume it now. If the role's trust policy
    /// names the provider but still denies the request, the cause is added to `near_misses`.
    pub fn assumable_role(
        &self,
        ctx: &DecisionContext<'_>,
        row: RowId,
        near_misses: &mut NearMisses,
    ) -> Result<Option<AssumableRole>, ReadError> {
        let Ok(id) = PrincipalId::from_slice(row.as_bytes()) else { return Ok(None) };
        let role = PrincipalReference::Id(id);
        let found = find_role(&mut DecisionReader::for_cluster(ctx), &role)?;
        let found = found.filter(|found| {
            found.trust.document.can_allow(policy::Action::AssumeRoleWithWebIdentity)
        });
        let Some(found) = found else { return Ok(None) };
        let identity = self.web_identity_for(role);
        let Ok(caller) =
            authenticate(ctx, PresentedCredentials::WebIdentity(&identity), self.address)?
        else {
            return Ok(None);
        };

        let claims = claims_by_condition_key(&identity);
        let session = RequestDetail::new(policy::Key::RoleSessionName, self.session.0.as_str());
        let details: Vec<_> =
            claim_condition_values(&claims).chain(self.labels.details()).chain([session]).collect();
        let access_request =
            AccessRequest { details: &details, ..Operation::AssumeRoleWithWebIdentity.into() };
        let arn = found.arn(ctx);
        let permitted = permit_assume_role(
            &mut DecisionReader::for_caller(ctx, &caller),
            &caller,
            access_request,
            (&arn, Some(&found)),
        )?;
        if let Err(refusal) = &permitted
            && refusal.denial_kind() == Some(DenialKind::MissingClaim)
            && near_misses.missing_claims.len() < NEAR_MISSES_MAX
        {
            near_misses.missing_claims.push(refusal.to_string());
        }
        if let Err(refusal) = &permitted
            && let Some(cause) = refusal.cause()
            && found.trust.document.providers().any(|provider| provider == self.provider)
        {
            // A role with a matching `Deny` is most likely the one that the person expected, so it
            // goes first.
            let is_explicit = matches!(
                refusal.denial_kind(),
                Some(DenialKind::ExplicitDeny | DenialKind::BeyondTeam | DenialKind::MissingClaim)
            );
            let position = if is_explicit { 0 } else { near_misses.causes.len() };
            near_misses.causes.insert(position, format!("role/{}: {cause}", found.role.name));
            near_misses.causes.truncate(NEAR_MISSES_MAX);
        }
        Ok(permitted.ok().map(|_| AssumableRole {
            arn,
            description: found.trust.description.clone(),
            session_seconds_max: found.trust.session_seconds_max,
        }))
    }
}
