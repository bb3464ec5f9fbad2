//! OpenID Connect identity providers, whose tokens let their holders assume roles.
//!
//! A node verifies a token's signature before it decides anything. The provider's row is in the
//! decision's read set, so nobody gets in under the settings of a provider that has since been
//! changed or deleted.

pub(crate) mod changes;

use std::{collections::BTreeMap, sync::Arc};

use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_base::PrincipalId;
use strongroom_policy::Action;

use crate::{
    access::{
        AuthenticatedCaller, AuthenticationFailure, LoginMethod, VerifiedCredentials,
        entities::IamEntity,
        iam::permit_iam,
        listing::ListScope,
        principals::{PrincipalReference, look_up_principal},
        rights::{AccessRequest, CheckedResource},
    },
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    errors::Refusal,
    rows::{
        IdentityProvider, PrincipalKind,
        read::{ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// The name of the audit event parameter that holds an identity provider's name.
const PROVIDER_PARAMETER: &str = "provider";
/// Derives the name by which policies refer to an identity provider: its issuer URL without
/// `https://` and without a trailing slash.
///
/// # Errors
///
/// [`Refusal::InvalidArgument`] if `issuer` is not a valid issuer URL.
pub fn provider_name(field: &'static str, issuer: &str) -> Result<String, Refusal> {
    Refusal::for_field(field, strongroom_base::fields::provider_name(issuer)).map(str::to_owned)
}

pub(super) fn identity_provider_row_id(ctx: &DecisionContext<'_>, name: &str) -> RowId {
    ctx.index.row_id_for_name(RowTable::IdentityProviders, name.as_bytes())
}

/// Reads the identity provider in `row` for a list response. Returns `None` if it no longer exists.
pub fn view_identity_provider(
    ctx: &DecisionContext<'_>,
    _allowed: &ListScope,
    row: RowId,
) -> Result<Option<IdentityProvider>, ReadError> {
    Ok(ReadSet::default().find::<IdentityProvider>(ctx.rows, row)?.as_deref().cloned())
}

/// Returns an identity provider's settings, if the caller may read them.
pub fn get_identity_provider(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    name: &str,
) -> ReadOutcome<IdentityProvider> {
    let access_request = AccessRequest::new(
        Operation::GetIdentityProvider,
        caller.iam_action_or(Action::IamGetProvider),
    );
    let (found, _) = or_return!(permitted_provider(
        &mut DecisionReader::for_caller(ctx, caller),
        caller,
        access_request,
        name
    )?);
    Ok(found.ok_or(Refusal::IdentityProviderNotFound))
}

/// Checks that the caller may perform the requested action on the identity provider `name`, and
/// returns the provider if it exists.
fn permitted_provider(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    name: &str,
) -> CheckedResource<Option<IdentityProvider>> {
    let found = reader.find::<IdentityProvider>(identity_provider_row_id(reader.ctx, name))?;
    let proof = or_return!(permit_iam(
        reader,
        caller,
        access_request,
        IamEntity::Provider(name, found.as_deref())
    )?);
    Ok(Ok((found.as_deref().cloned(), proof)))
}

/// Looks up an identity provider without an access check, so that a token can be verified against
/// its settings.
pub fn find_identity_provider(
    ctx: &DecisionContext<'_>,
    name: &str,
) -> Result<Option<IdentityProvider>, ReadError> {
    let found = ReadSet::default()
        .find::<IdentityProvider>(ctx.rows, identity_provider_row_id(ctx, name))?;
    Ok(found.map(|found| IdentityProvider::clone(&found)))
}

/// The holder of a verified token from an identity provider, and the role that it wants to assume.
/// Not `Debug`, to keep names out of traces.
pub struct WebIdentity {
    /// The name of the identity provider.
    pub provider: String,
    /// The provider's settings at the time the token was verified.
    pub settings: IdentityProvider,
    /// The token's `sub` claim.
    pub subject: String,
    /// The values of all the token's claims, by claim name.
    pub claims: BTreeMap<String, Vec<String>>,
    /// The names of claims that apply to the holder, but that the provider left out of the token.
    pub withheld_claims: Vec<String>,
    /// The names of claims that the token has without a value, such as an empty list of groups.
    pub empty_claims: Vec<String>,
    /// The role that the holder wants to assume.
    pub role: PrincipalReference,
}

impl WebIdentity {
    /// Returns the condition keys under which a trust policy can refer to `claim`.
    pub(crate) fn condition_keys(&self, claim: &str) -> impl Iterator<Item = String> + use<> {
        let provider = &self.provider;
        let with_slash =
            self.settings.is_named_with_slash().then(|| format!("{provider}/:{claim}"));
        [format!("{provider}:{claim}")].into_iter().chain(with_slash)
    }

    /// Returns whether the provider left out the claim that this condition key refers to.
    pub(crate) fn withholds(&self, key: &str) -> bool {
        let mut keys = self.withheld_claims.iter().flat_map(|claim| self.condition_keys(claim));
        keys.any(|withheld| withheld.eq_ignore_ascii_case(key))
    }

    /// Returns whether this condition key refers to a claim of the token's provider about which the
    /// token says nothing. The holder may have signed in without its scope.
    pub(crate) fn omits(&self, key: &str) -> bool {
        let claim = self.condition_keys("").find_map(|prefix| {
            let (start, claim) = key.split_at_checked(prefix.len())?;
            start.eq_ignore_ascii_case(&prefix).then_some(claim)
        });
        let mut mentioned =
            self.claims.keys().chain(&self.empty_claims).chain(&self.withheld_claims);
        claim.is_some_and(|claim| !mentioned.any(|name| name.eq_ignore_ascii_case(claim)))
    }

    /// Returns the id of the token's holder. Requests are counted under this id, because the role
    /// is not responsible for them.
    pub(crate) fn holder_id(&self) -> PrincipalId {
        provider_subject_id(&self.provider, &self.subject)
    }
}

/// Derives a stable id for a subject of an identity provider, who has no user row.
pub(crate) fn provider_subject_id(provider: &str, subject: &str) -> PrincipalId {
    let digest =
        Sha256::new_with_prefix(provider).chain_update([0]).chain_update(subject).finalize();
    PrincipalId::from_random(*digest.first_chunk().expect("a digest has 32 bytes"))
}

/// Authenticates the holder of an identity provider's token as the role that it wants to assume.
/// Rejects it if the provider's settings have changed since the token was verified, or if the
/// holder is locked out.
pub(crate) fn authenticate_web_identity(
    reads: &mut ReadSet,
    ctx: &DecisionContext<'_>,
    identity: &Arc<WebIdentity>,
) -> Result<Result<VerifiedCredentials, AuthenticationFailure>, ReadError> {
    let provider = reads
        .find::<IdentityProvider>(ctx.rows, identity_provider_row_id(ctx, &identity.provider))?;
    if provider.is_none_or(|provider| provider.unconfirmed || *provider != identity.settings) {
        return Ok(Err(AuthenticationFailure::Unknown));
    }
    if super::locks::find_lock(reads, ctx, identity.holder_id())?.is_some_and(|lock| lock.locked) {
        return Ok(Err(AuthenticationFailure::Disabled));
    }
    let role = look_up_principal(reads, ctx, &identity.role)?;
    let Some(role) = role.filter(|role| role.kind == PrincipalKind::Role) else {
        return Ok(Err(AuthenticationFailure::Unknown));
    };
    VerifiedCredentials::without_fixed_role(
        reads,
        ctx,
        LoginMethod::WebIdentity(Arc::clone(identity)),
        role.id,
    )
}
