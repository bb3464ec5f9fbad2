//! Exchanges an OIDC ID token for a session of an IAM role, or explains why that is refused.

use anyhow::{Context as _, bail, ensure};
use strongroom_admin_workflows::{names, review};
use strongroom_client::proto::{
    AssumableRole, AssumeRoleResponse, AssumeRoleWithWebIdentityRequest,
};
use strongroom_oidc::TokenClaims;
use strongroom_operations::DenialKind;

use super::LoginArgs;
use crate::{connect::CommandSession, output::printable, sign_in::terminal};

/// Assumes the role `wanted`, or else one that trusts the token, and returns the role's name and
/// the new session.
pub(super) async fn assume_role_with_id_token(
    args: &LoginArgs,
    wanted: Option<&str>,
    token: String,
    session: &CommandSession,
) -> anyhow::Result<(String, AssumeRoleResponse)> {
    let claims = TokenClaims::unverified(&token);
    if args.explain {
        print_id_token_claims(&claims);
    }
    if let Some(warning) = claims.warning() {
        eprintln!("warning: {}", printable(&warning));
    }

    let session_name = strongroom_oidc::session_name(&token);
    let found = review::assumable_roles(session, &token, &session_name).await?;
    let offered = Vec::from_iter(found.roles.iter().map(|role| role_name(&role.arn))).join(", ");
    if args.explain {
        eprintln!("roles that trust you: {}", if offered.is_empty() { "none" } else { &offered });
        eprintln!("request id: {}", found.request_id);
    }
    ensure!(
        !found.roles.is_empty(),
        "{}. --explain shows your claims; for groups, the provider may need --scope groups",
        printable(&review::no_role_trusts(&session_name, &found))
    );
    if wanted.is_none() || args.explain {
        found.advice.iter().for_each(|advice| eprintln!("note: {}", printable(advice)));
    }

    let name = match wanted {
        Some(name) => name.to_owned(),
        None => choose_role(&found.roles)?.with_context(|| {
            format!("several roles trust you: give --role with one of {offered}")
        })?,
    };
    let is_wanted = |role: &&AssumableRole| {
        [&role.arn, &names::principal(&role.arn), role_name(&role.arn)].contains(&&*name)
    };
    let role = found.roles.iter().find(is_wanted);
    // Request the role even if it was not offered, so that the refusal is recorded in the audit
    // log.
    let request = AssumeRoleWithWebIdentityRequest {
        role: role.map_or(&name, |role| &role.arn).clone(),
        session_name,
        web_identity_token: token,
        duration_seconds: args.duration.or(role.map(|role| role.max_session_seconds)).unwrap_or(0),
        ..<_>::default()
    };
    match session.client.assume_role_with_web_identity(request).await {
        Err(error) if role.is_none() => {
            let id =
                error.request_id().filter(|_| error.kind() == strongroom_client::ErrorKind::Denied);
            let advice = id.map(|id| review::explain_hint(&id.to_string())).unwrap_or_default();
            let cause = error
                .metadata()
                .get(DenialKind::FIELD)
                .map(|_| format!(", because {}", error.message()));
            let cause = cause.unwrap_or_default();
            bail!(
                "{name} is none of the roles that trust you: {offered}{}{advice}",
                printable(&cause)
            )
        }
        begun => Ok((role_name(&name).to_owned(), begun?)),
    }
}

/// Extracts the bare name from a role's name, `role/NAME` or ARN.
pub(super) fn role_name(role: &str) -> &str {
    role.rsplit('/').next().unwrap_or(role)
}

/// Prints the claims of an OIDC token under the names that trust policies use, for
/// `login --explain`.
fn print_id_token_claims(claims: &TokenClaims) {
    let issuer = claims.first("iss").unwrap_or_default();
    let provider = strongroom_base::fields::provider_name(issuer).unwrap_or(issuer);
    eprintln!("Your claims, as trust policies name them:");
    for (name, values) in claims.flat.iter().chain(&claims.nested) {
        eprintln!("  {}", printable(&format!("{provider}:{name} = {}", serde_json::json!(values))));
    }
}

/// Returns the only role, or lets the user choose one. Returns `None` if there are several and no
/// terminal is available.
fn choose_role(roles: &[AssumableRole]) -> anyhow::Result<Option<String>> {
    if let [only] = roles {
        return Ok(Some(only.arn.clone()));
    }
    if !terminal::is_terminal_available() {
        return Ok(None);
    }
    for (number, role) in (1..).zip(roles) {
        terminal::print_to_terminal(&printable(&format!(
            "{number:3}  {:24}  {}",
            role_name(&role.arn),
            role.description
        )));
    }
    let answer = terminal::prompt_on_terminal("Which role? ")?;
    let numbered =
        answer.parse::<usize>().ok().and_then(|number| roles.get(number.checked_sub(1)?));
    Ok(Some(numbered.map_or(answer, |role| role.arn.clone())))
}
