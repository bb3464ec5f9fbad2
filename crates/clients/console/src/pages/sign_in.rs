//! Signing in to the console with a token or an access key, and signing out.

use askama::Template;
use axum::{
    extract::{Request, State},
    response::{IntoResponse as _, Redirect, Response},
};
use http::{HeaderMap, Uri, header};
use strongroom_files::text::normalise_word;
use strongroom_secmem::SecretText;
use strongroom_wire::v1::NodeState;

use crate::{
    app::ConsoleState,
    form::Form,
    pages::{html, trouble},
    problem::{ConsoleError, PageResult},
    visitor::{CEREMONY_PATH, PostedForm, cookie_name, is_cross_site, session_id},
};

/// The console page on which people sign in with a token, an access key or an identity provider.
#[derive(Template)]
#[template(path = "sign_in.html")]
struct SignInPage<'a> {
    /// The name of the node that serves the page.
    node: &'a str,
    /// The path of the console page to show after the sign-in.
    next: &'a str,
    /// Why the last sign-in failed or the session expired, or empty.
    problem: &'a str,
    /// The name of the identity provider, or empty if there is none.
    provider: &'a str,
    /// Whether `strongroom dev` runs the node.
    is_development: bool,
}

/// Returns `requested` if it is a path of this console, and otherwise the overview's path. This
/// prevents open redirects.
pub(crate) fn next_page(requested: &str) -> &str {
    let is_ours = requested.starts_with("/console/")
        && !requested.contains("//")
        && !requested.contains('\\');
    if is_ours && requested.chars().all(|c| c.is_ascii_graphic()) { requested } else { "/console/" }
}

/// Renders the console's sign-in form, or redirects to the ceremony page if the node is not
/// unsealed.
fn show(app: &ConsoleState, next: &str, problem: &str) -> PageResult {
    let node = app.this_node();
    if node.state != NodeState::Unsealed {
        return Ok(Redirect::to(CEREMONY_PATH).into_response());
    }
    let provider = app.provider().map_or("", |provider| &provider.name);
    let is_development = app.is_development();
    Ok(html(&SignInPage {
        node: &node.name,
        next: next_page(next),
        problem,
        provider,
        is_development,
    })?)
}

/// Shows the sign-in form.
pub(crate) async fn page(State(app): State<ConsoleState>, uri: Uri) -> PageResult {
    let query = Form::from_query(&uri);
    let problem = match query.has("ended") {
        true => {
            "Your credentials are no longer valid: they have expired, or somebody revoked them."
        }
        false if query.text("next") == super::reauthenticate::RESUME_PATH => {
            "Your session has expired. Sign in again: your input is kept."
        }
        false => "",
    };
    show(&app, query.text("next"), problem)
}

/// Reads the credentials from the sign-in form: a token, or an access key.
fn credential(form: &Form) -> Result<SecretText, &'static str> {
    let (token, id) =
        (normalise_word(form.text("token")), normalise_word(form.text("access_key_id")));
    let secret = normalise_word(form.text("secret_access_key"));
    let text = match (token.is_empty(), id.is_empty(), secret.is_empty()) {
        (false, _, _) => token.to_string(),
        (true, false, false) => format!("{}.{}", *id, *secret),
        (true, true, true) => return Err("Enter a token, or an access key."),
        (true, false, true) => return Err("Enter the secret of the access key, too."),
        (true, true, false) => return Err("Enter the id of the access key, too."),
    };
    Ok(SecretText::take_from(text))
}

/// Handles the sign-in form: verifies the credentials, and begins a session.
pub(crate) async fn sign_in(
    State(app): State<ConsoleState>,
    request: Request,
) -> Result<Response, Response> {
    use axum::extract::FromRequest as _;
    let (parts, body) = request.into_parts();
    let (api, is_from_other_site) = (app.api(&parts), is_cross_site(&parts));
    let old_session_id = session_id(&app, &parts.headers);
    let form = Form::from_request(Request::from_parts(parts, body), &app).await?;
    let next = next_page(form.text("next")).to_owned();
    let refused =
        |problem: &str| show(&app, &next, problem).unwrap_or_else(ConsoleError::into_response);
    if is_from_other_site {
        return Ok(refused("Another site sent you here. Sign in with this form."));
    }
    let credential = match credential(&form) {
        Ok(credential) => credential,
        Err(problem) => return Ok(refused(problem)),
    };
    drop(form);
    let copy = SecretText::take_from(credential.expose().to_owned());
    let Some(who) = trouble::unless_down(api.with(std::sync::Arc::new(copy)).sign_in()).await
    else {
        return Ok(trouble::redirect());
    };
    match who {
        Ok(who) => {
            if let Some(old_session_id) = old_session_id {
                app.sessions().end(&old_session_id);
            }
            let id = app.sessions().begin(credential, who);
            app.end_if_sealed(&id);
            let name = cookie_name(&app);
            let cookie = format!("{name}={id}; Path=/; Secure; HttpOnly; SameSite=Strict");
            Ok(([(header::SET_COOKIE, cookie)], Redirect::to(&next)).into_response())
        }
        Err(status) if status.code() == tonic::Code::Unauthenticated => Ok(refused(
            "The cluster does not know these credentials. They may be mistyped, expired or revoked.",
        )),
        Err(status) => Ok(refused(&ConsoleError::from(status).text())),
    }
}

/// Ends the visitor's session, and clears its cookie.
pub(crate) async fn sign_out(
    State(app): State<ConsoleState>,
    headers: HeaderMap,
    posted: PostedForm,
) -> Response {
    drop(posted);
    if let Some(id) = session_id(&app, &headers) {
        app.sessions().end(&id);
    }
    let cookie =
        format!("{}=; Path=/; Secure; HttpOnly; SameSite=Strict; Max-Age=0", cookie_name(&app));
    ([(header::SET_COOKIE, cookie)], Redirect::to("/console/sign-in")).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_signing_in_nobody_is_led_to_another_site() {
        assert_eq!(next_page("/console/keys?state=Enabled"), "/console/keys?state=Enabled");
        for elsewhere in [
            "",
            "https://evil.example/console/",
            "//evil.example",
            "/console//evil",
            "/x",
            "/console/\r\nx",
        ] {
            assert_eq!(next_page(elsewhere), "/console/", "{elsewhere}");
        }
    }

    #[test]
    fn a_token_or_a_whole_access_key_is_needed() {
        let of = |text: &str| credential(&Form::parse(text.as_bytes()));
        assert_eq!(of("token=+srt_1%0D%0A").ok().unwrap().expose(), "srt_1");
        let key = of("token=&access_key_id=AKIA1&secret_access_key=s");
        assert_eq!(key.ok().unwrap().expose(), "AKIA1.s");
        for text in ["", "access_key_id=AKIA1", "secret_access_key=s"] {
            assert!(of(text).is_err(), "{text}");
        }
    }
}
