//! Makes Reload and Back harmless (Post/Redirect/Get): the page that a form leads to is never the
//! response to the form itself.
//!
//! The node stores the page, and redirects to it. Its session can fetch it again, but a page with a
//! secret is shown only once. Afterwards the same address shows the ordinary page.

use axum::{
    body::Body,
    extract::{FromRequestParts as _, Request, State},
    middleware::Next,
    response::{Html, IntoResponse as _, Response},
};
use http::{HeaderValue, Method, StatusCode, header};

use crate::{
    app::ConsoleState,
    form::Form,
    visitor::{Visitor, session_id},
};

/// The maximum size of a stored page: enough for a form that is shown again with every character
/// escaped.
const PAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A response extension that marks a page with a secret, which is shown only once.
#[derive(Clone, Copy)]
struct ShownOnce;

/// Marks a page as containing a secret, so that it is shown only once and is not stored in the
/// session.
pub(crate) fn show_once(mut page: Response) -> Response {
    page.extensions_mut().insert(ShownOnce);
    page
}

/// Middleware that stores the page that a `POST` produces and redirects to it, and then serves the
/// stored page.
pub(crate) async fn redirect_after_post(
    State(app): State<ConsoleState>,
    request: Request,
    next: Next,
) -> Response {
    let session =
        session_id(&app, request.headers()).and_then(|id| app.sessions().find(&id, false));
    let uri = request.uri().clone();
    let query = Form::parse(uri.query().unwrap_or_default().as_bytes());
    if request.method() != Method::POST {
        let id = query.text("result");
        if let Some(page) = session.and_then(|session| session.pages.get(id)) {
            // The credentials with which the page was made may have been revoked since.
            let visitor = Visitor::from_request_parts(&mut request.into_parts().0, &app).await;
            return visitor.map_or_else(|redirect| redirect, |_| Html(page).into_response());
        }
        return match app.secret_pages().take(id) {
            Some(page) => Html(page).into_response(),
            None => next.run(request).await,
        };
    }
    let response = next.run(request).await;
    let is_page = response
        .headers()
        .get(header::CONTENT_TYPE)
        .is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
    let is_secret = response.extensions().get::<ShownOnce>().is_some();
    // These forms are exempt: they need no session, are safe to submit twice, and can lead to pages
    // with shares.
    let is_ceremony =
        ["/console/rekey", "/console/share", "/console/sign-in"].contains(&uri.path());
    let store = match session {
        _ if !is_page || is_ceremony || response.status() != StatusCode::OK => return response,
        _ if is_secret => app.secret_pages().clone(),
        Some(session) => session.pages.clone(),
        None => return response,
    };
    let (mut parts, body) = response.into_parts();
    let Ok(page) = axum::body::to_bytes(body, PAGE_BYTES_MAX).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let id = store.put(page.into());
    let mut location = form_urlencoded::Serializer::new(String::new());
    let location =
        location.extend_pairs(query.pairs_without(&["result"])).append_pair("result", &id).finish();
    if is_secret {
        store.wipe_later(id);
    }
    parts.status = StatusCode::SEE_OTHER;
    parts.headers.remove(header::CONTENT_TYPE);
    parts.headers.remove(header::CONTENT_LENGTH);
    parts.headers.extend(
        HeaderValue::try_from(format!("{}?{location}", uri.path()))
            .map(|it| (header::LOCATION, it)),
    );
    Response::from_parts(parts, Body::empty())
}
