//! The page on which a person whom several roles trust chooses one. Meanwhile the node stores the
//! provider's token.

use askama::Template;
use axum::{extract::State, response::IntoResponse as _};
use http::{header, request::Parts};
use strongroom_admin_workflows::review::{assumable_roles, no_role_trusts};
use strongroom_oidc::session_name;
use strongroom_wire::v1::AssumableRole;

use super::{SignedInPage, sign_in_with_role};
use crate::{
    api::ConsoleApiClient,
    app::ConsoleState,
    form::Form,
    pages::{html, key::encoded, sign_in::next_page},
    problem::{ConsoleError, PageResult},
    visitor::{cookie, cookie_name, is_cross_site},
};

/// The console page on which a person from an identity provider chooses the role to sign in with.
#[derive(Template)]
#[template(path = "choose_role.html")]
struct ChooseRolePage<'a> {
    /// The roles that trust the person who is signing in.
    roles: Vec<AssumableRole>,
    /// The path of the console page to show after the sign-in.
    next: &'a str,
}

/// Returns the roles that the holder of `token` can assume. Fails if there is none.
pub(super) async fn list_offered_roles(
    api: &ConsoleApiClient,
    token: &str,
) -> Result<Vec<AssumableRole>, ConsoleError> {
    let name = session_name(token);
    let found = assumable_roles(api, token, &name).await?;
    if found.roles.is_empty() {
        let mut message = no_role_trusts(&name, &found);
        if let Some(warning) = strongroom_oidc::TokenClaims::unverified(token).warning() {
            message += &format!(". Note that {warning}");
        }
        return Err(tonic::Status::permission_denied(message).into());
    }
    Ok(found.roles)
}

/// Returns the name of the cookie that refers to the identity provider's token while its holder
/// chooses a role.
fn role_choice_cookie_name(app: &ConsoleState) -> String {
    format!("{}-role", cookie_name(app))
}

/// Stores the identity provider's token on the node for five minutes, and forwards the browser to
/// the page for choosing a role.
pub(super) fn redirect_to_role_choice(app: &ConsoleState, token: String, next: &str) -> PageResult {
    let id = app.role_choice_tokens().put(token.into_bytes());
    let cookie = format!(
        "{}={id}; Path=/; Secure; HttpOnly; SameSite=Strict; Max-Age=300",
        role_choice_cookie_name(app)
    );
    app.role_choice_tokens().wipe_later(id);
    let page =
        html(&SignedInPage { next: &format!("/console/sign-in/role?next={}", encoded(next)) })?;
    Ok(([(header::SET_COOKIE, cookie)], page).into_response())
}

/// Converts the identity provider's stored token to text. Fails if it is gone because the choice of
/// a role took too long.
fn token(kept: Option<Vec<u8>>) -> Result<String, ConsoleError> {
    kept.and_then(|bytes| String::from_utf8(bytes).ok()).ok_or_else(|| {
        ConsoleError::refused(
            "This sign-in took too long, or began in another browser. Begin again.",
        )
    })
}

/// Shows the roles among which a person from an identity provider can choose to sign in to the
/// console.
pub(crate) async fn page(State(app): State<ConsoleState>, parts: Parts) -> PageResult {
    let id = cookie(&parts.headers, &role_choice_cookie_name(&app));
    let token = token(id.and_then(|id| app.role_choice_tokens().get(&id)))?;
    let roles = list_offered_roles(&app.api(&parts), &token).await?;
    Ok(html(&ChooseRolePage { roles, next: Form::from_query(&parts.uri).text("next") })?)
}

/// Handles the form for choosing a role, and signs the person in to the console with that role.
pub(crate) async fn choose(
    State(app): State<ConsoleState>,
    parts: Parts,
    form: Form,
) -> PageResult {
    let id =
        cookie(&parts.headers, &role_choice_cookie_name(&app)).filter(|_| !is_cross_site(&parts));
    let token = token(id.and_then(|id| app.role_choice_tokens().take(&id)))?;
    sign_in_with_role(
        &app,
        &parts,
        token,
        form.text("role").to_owned(),
        next_page(form.text("next")),
    )
    .await
}
