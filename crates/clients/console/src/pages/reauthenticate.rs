//! Re-authentication: submits a form again after its sender has re-entered credentials or signed in
//! again.

use askama::Template;
use axum::response::{IntoResponse, Redirect, Response};
use http::{HeaderMap, header};

use crate::{
    app::ConsoleState,
    form::Form,
    pages::{PageFrame, html, sign_in::next_page},
    problem::PageResult,
    reload,
    visitor::{Visitor, cookie, cookie_name},
};

/// The path of the page that shows a form which waited for a new sign-in.
pub(crate) const RESUME_PATH: &str = "/console/resume";

/// The console page that asks for the visitor's credentials again before a dangerous action, and
/// then submits the original form.
#[derive(Template)]
#[template(path = "again.html")]
struct ReauthenticatePage<'a> {
    /// The layout around the request for credentials: navigation, identity and CSRF token.
    frame: PageFrame,
    /// The path to which the form is submitted.
    path: &'a str,
    /// What the form does, such as "seal this node". Empty if the form is resumed.
    action: &'a str,
    /// The fields of the original form.
    fields: Vec<(&'a str, &'a str)>,
    /// Whether the visitor has just entered wrong credentials.
    is_wrong: bool,
    /// Whether the visitor has just signed in again.
    is_resumed: bool,
}

/// Shows the page that asks for the visitor's credentials, and then submits `form` again.
pub(crate) fn page(visitor: &Visitor, form: &Form, action: &str, is_wrong: bool) -> PageResult {
    let (frame, fields) = (PageFrame::of(visitor), form.pairs_without(&["credential", "csrf"]));
    let page = html(&ReauthenticatePage {
        frame,
        path: &visitor.path,
        action,
        fields,
        is_wrong,
        is_resumed: false,
    })?;
    let page =
        if form.text("secret_access_key").is_empty() { page } else { reload::show_once(page) };
    // The round trip to the identity provider loses the page's fields, so store them on the node.
    Ok(if visitor.session.is_federated {
        keep(&visitor.app, &visitor.path, form, page)
    } else {
        page
    })
}

/// Stores a form, without its secrets, until [`resume`] shows it. Its id goes into a cookie instead
/// of a link, which an attacker could send.
pub(crate) fn keep(
    app: &ConsoleState,
    path: &str,
    form: &Form,
    response: impl IntoResponse,
) -> Response {
    let mut stored_form = form_urlencoded::Serializer::new(String::new());
    let stored_form = stored_form
        .append_pair("resume", path)
        .append_pair("sender", csrf_sender_part(form.text("csrf")))
        .extend_pairs(form.without_secrets().pairs_without(&[]))
        .finish();
    let id = app.parked_forms().put(stored_form.into_bytes());
    let cookie = format!(
        "{}-form={id}; Path=/; Secure; HttpOnly; SameSite=Strict; Max-Age=1800",
        cookie_name(app)
    );
    ([(header::SET_COOKIE, cookie)], response).into_response()
}

/// Shows the form that was stored during a new sign-in, so that the visitor can submit it again.
pub(crate) async fn resume(visitor: Visitor, headers: HeaderMap) -> PageResult {
    let id = cookie(&headers, &format!("{}-form", cookie_name(&visitor.app)));
    let Some(stored_form) = id.and_then(|id| visitor.app.parked_forms().take(&id)) else {
        return Ok(Redirect::to("/console/").into_response());
    };
    let form = Form::parse(&stored_form);
    // Somebody else may have signed in with the same browser.
    if form.text("sender") != csrf_sender_part(&visitor.session.csrf) {
        return Ok(Redirect::to("/console/").into_response());
    }
    // The text of the "Try it" form was not stored, because it can be a secret.
    if form.text("action") == "try" {
        visitor.show_failure("You had to sign in again, so nothing was done. Enter it once more.");
        let tab = format!("{}?tab=try", next_page(form.text("resume")));
        return Ok(Redirect::to(&tab).into_response());
    }
    let (path, fields) =
        (next_page(form.text("resume")), form.pairs_without(&["resume", "sender"]));
    Ok(html(&ReauthenticatePage {
        frame: PageFrame::of(&visitor),
        path,
        action: "",
        fields,
        is_wrong: false,
        is_resumed: true,
    })?)
}

/// Returns the part of a CSRF token that is the same in all sessions of one person.
fn csrf_sender_part(csrf: &str) -> &str {
    csrf.split_once('.').map_or("", |(_, sender)| sender)
}
