//! Signing in through an identity provider, with OpenID Connect's authorisation code flow.
//!
//! The browser goes to the provider and comes back with a code. This node exchanges the code for a
//! token, and the token for a role session. The state between these steps is in a cookie, which the
//! browser also sends when it comes from another site. So beginning a sign-in uses no memory on
//! this node.

pub(crate) mod roles;

use std::time::{Duration, Instant};

use askama::Template;
use axum::{
    extract::State,
    response::{AppendHeaders, IntoResponse as _, Redirect},
};
use data_encoding::BASE64URL_NOPAD;
use http::{Uri, header};
use parking_lot::Mutex;
use strongroom_oidc::{
    LoginAttempt, LoginClient, LoginEndpoints, LoginError, ProviderFetchError, ProviderLocation,
    TokenClaims, session_name,
};
use strongroom_secmem::SecretText;
use strongroom_wire::v1::{AssumeRoleWithWebIdentityRequest, NodeState};

use crate::{
    app::{ConsoleState, SignInProvider},
    form::Form,
    pages::{html, sign_in::next_page},
    problem::{ConsoleError, PageResult},
    session::random_text,
    text,
    visitor::{CEREMONY_PATH, cookie, cookie_name},
};

/// How long the provider's endpoints are cached.
const ENDPOINTS_CACHE_TIME: Duration = Duration::from_mins(10);

/// How long a failure to fetch the endpoints is cached, because each attempt can take long.
const FAILURE_CACHE_TIME: Duration = Duration::from_secs(10);

/// Caches the identity provider's endpoints, with the time at which they were fetched. The inner
/// `None` caches a failure.
#[derive(Default)]
pub(crate) struct ProviderEndpointsCache(Mutex<Option<(Instant, Option<LoginEndpoints>)>>);

impl ProviderEndpointsCache {
    /// Returns the identity provider's endpoints from the cache, or fetches them by OpenID Connect
    /// discovery.
    async fn get(&self, provider: &SignInProvider) -> Result<LoginEndpoints, ConsoleError> {
        match self.0.lock().clone() {
            Some((at, Some(endpoints))) if at.elapsed() < ENDPOINTS_CACHE_TIME => {
                return Ok(endpoints);
            }
            Some((at, None)) if at.elapsed() < FAILURE_CACHE_TIME => return Err(silent()),
            _ => {}
        }
        let found = LoginEndpoints::discover(source(provider)).await;
        *self.0.lock() = Some((Instant::now(), found.as_ref().ok().cloned()));
        found.map_err(|error| log_provider_failure(&error))
    }
}

/// Encodes the value of the sign-in cookie: the attempt's secrets, and the page to show afterwards.
fn encode_sign_in_cookie(attempt: &LoginAttempt, next: &str) -> String {
    let next = BASE64URL_NOPAD.encode(next.as_bytes());
    [&attempt.state, &attempt.nonce, &attempt.verifier, &next].map(String::as_str).join(".")
}

/// Decodes the sign-in cookie into the attempt's secrets and the page to show afterwards.
fn read(cookie: &str) -> Option<(LoginAttempt, String)> {
    let mut parts = cookie.split('.').map(str::to_owned);
    let mut part = || parts.next();
    let attempt = LoginAttempt { state: part()?, nonce: part()?, verifier: part()? };
    let next = BASE64URL_NOPAD.decode(part()?.as_bytes()).ok()?;
    Some((attempt, next_page(&String::from_utf8(next).ok()?).to_owned()))
}

/// Returns the issuer URL and CA certificates with which the identity provider is reached.
fn source(provider: &SignInProvider) -> ProviderLocation<'_> {
    ProviderLocation { issuer: &provider.issuer, ca: &provider.ca }
}

/// Creates the OpenID Connect client for the console's sign-in at this identity provider.
fn login<'a>(provider: &'a SignInProvider, redirect_uri: &'a str) -> LoginClient<'a> {
    LoginClient {
        source: source(provider),
        client_id: &provider.client_id,
        client_secret: provider.client_secret.expose(),
        redirect_uri,
        scopes: &provider.scopes,
    }
}

/// Returns this node's URL to which the identity provider sends the browser back after a sign-in.
fn redirect_uri(app: &ConsoleState) -> String {
    format!("https://{}/console/sign-in/done", app.this_node().address)
}

/// Logs why the identity provider could not be reached, and returns a general error for the
/// visitor.
fn log_provider_failure(error: &ProviderFetchError) -> ConsoleError {
    tracing::warn!(error = error as &dyn std::error::Error, "nobody can sign in with the provider");
    silent()
}

/// Returns the error for an identity provider that does not respond properly.
fn silent() -> ConsoleError {
    ConsoleError::refused(
        "The identity provider does not answer as it should. The log of this node says more.",
    )
}

/// Begins a sign-in by redirecting the browser to the identity provider.
pub(crate) async fn begin(State(app): State<ConsoleState>, uri: Uri) -> PageResult {
    if app.this_node().state != NodeState::Unsealed {
        return Ok(Redirect::to(CEREMONY_PATH).into_response());
    }
    let Some(provider) = app.provider() else {
        return Err(ConsoleError::not_found("this console has no identity provider"));
    };
    let query = Form::from_query(&uri);
    let attempt =
        LoginAttempt { state: random_text(), nonce: random_text(), verifier: random_text() };
    let endpoints = app.endpoints().get(provider).await?;
    let callback_uri = redirect_uri(&app);
    let address = login(provider, &callback_uri).authorization_url(
        &endpoints,
        &attempt,
        if query.has("again") {
            strongroom_oidc::LoginPrompt::Credentials
        } else {
            strongroom_oidc::LoginPrompt::Usual
        },
    );
    let (name, value) =
        (sign_in_cookie_name(&app), encode_sign_in_cookie(&attempt, next_page(query.text("next"))));
    let cookie = format!("{name}={value}; Path=/; Secure; HttpOnly; SameSite=Lax; Max-Age=600");
    Ok(([(header::SET_COOKIE, cookie)], Redirect::to(&address)).into_response())
}

/// Returns the name of the cookie that holds a sign-in in progress.
fn sign_in_cookie_name(app: &ConsoleState) -> String {
    format!("{}-provider", cookie_name(app))
}

/// An intermediate page that forwards the browser after a sign-in. After a redirect from another
/// site, browsers would not send the `SameSite=Strict` cookie.
#[derive(Template)]
#[template(path = "signed_in.html")]
struct SignedInPage<'a> {
    /// The path of the console page to which the browser is forwarded.
    next: &'a str,
}

/// Handles the browser's return from the identity provider: redeems the code, and begins a session
/// or asks for a role.
pub(crate) async fn finish(
    State(app): State<ConsoleState>,
    request: axum::extract::Request,
) -> PageResult {
    let (parts, _) = request.into_parts();
    let Some(provider) = app.provider() else {
        return Err(ConsoleError::not_found("this console has no identity provider"));
    };
    let query = Form::from_query(&parts.uri);
    let stored_attempt =
        cookie(&parts.headers, &sign_in_cookie_name(&app)).as_deref().and_then(read);
    let Some((attempt, next)) = stored_attempt.filter(|(it, _)| it.state == query.text("state"))
    else {
        return Err(ConsoleError::refused(
            "This sign-in took too long, or began in another browser. Begin again.",
        ));
    };
    if query.text("code").is_empty() {
        let provider_message = match query.text("error_description") {
            "" => query.text("error"),
            text => text,
        };
        return Err(ConsoleError::refused(&format!(
            "The identity provider refused: {provider_message}"
        )));
    }
    let callback_uri = redirect_uri(&app);
    let endpoints = app.endpoints().get(provider).await?;
    let token =
        login(provider, &callback_uri).redeem(&endpoints, query.text("code"), &attempt).await;
    let token = match token {
        Ok(tokens) => tokens.id,
        Err(LoginError::Fetch(error)) => return Err(log_provider_failure(&error)),
        Err(refusal) => return Err(ConsoleError::refused(&refusal.to_string())),
    };
    let role = match &provider.role {
        Some(role) => role.clone(),
        None => match roles::list_offered_roles(&app.api(&parts), &token).await?.as_slice() {
            [only] => only.arn.clone(),
            _ => return roles::redirect_to_role_choice(&app, token, &next),
        },
    };
    sign_in_with_role(&app, &parts, token, role, &next).await
}

/// Exchanges the provider's token for a session of `role`, and signs the visitor in.
async fn sign_in_with_role(
    app: &ConsoleState,
    parts: &http::request::Parts,
    token: String,
    role: String,
    next: &str,
) -> PageResult {
    let now = text::now_ms() / 1000;
    let claims = TokenClaims::unverified(&token);
    let accepts_iat = app.provider().is_some_and(|provider| provider.accept_iat);
    // The provider Glewlwyd sends 0 if it does not know the time.
    let auth_time = claims.seconds("auth_time").filter(|at| *at > 0);
    let proved_at = auth_time.or(claims.seconds("iat").filter(|_| accepts_iat));
    let proof_age = proved_at.map(|at| Duration::from_secs(now.saturating_sub(at)));
    let request = AssumeRoleWithWebIdentityRequest {
        role,
        session_name: session_name(&token),
        web_identity_token: token,
        ..Default::default()
    };
    let session = app.api(parts).send(request).await?;
    let credential = SecretText::take_from(session.token);
    let copy = SecretText::take_from(credential.expose().to_owned());
    let who = app.api(parts).with(std::sync::Arc::new(copy)).sign_in().await?;
    // The claims can be trusted here, because the cluster has verified the token.
    let id = app.sessions().begin_federated(credential, who, proof_age);
    app.end_if_sealed(&id);
    let rules = "Path=/; Secure; HttpOnly; SameSite=";
    let cookies = [
        (header::SET_COOKIE, format!("{}={id}; {rules}Strict", cookie_name(app))),
        (header::SET_COOKIE, format!("{}=; {rules}Lax; Max-Age=0", sign_in_cookie_name(app))),
    ];
    let page = html(&SignedInPage { next })?;
    Ok((AppendHeaders(cookies), page).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cookie_brings_back_what_it_got_and_leads_to_no_other_site() {
        let attempt = |state: &str| LoginAttempt {
            state: state.to_owned(),
            nonce: "n".to_owned(),
            verifier: "v".to_owned(),
        };
        let (read_back, next) =
            read(&encode_sign_in_cookie(&attempt("s"), "/console/keys?a=1")).unwrap();
        assert_eq!(
            (&*read_back.state, &*read_back.verifier, &*next),
            ("s", "v", "/console/keys?a=1")
        );
        let (_, next) =
            read(&encode_sign_in_cookie(&attempt("s"), "https://evil.example/")).unwrap();
        assert_eq!(next, "/console/");
        assert!(read("s.n").is_none() && read("").is_none());
    }
}
