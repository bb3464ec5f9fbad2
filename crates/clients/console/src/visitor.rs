//! Request extractors that identify the signed-in visitor, and protect forms against cross-site
//! requests.
//!
//! | a request for | must have |
//! |---|---|
//! | any page except those for ceremonies, signing in and outages | a session, on an unsealed node |
//! | a change | in addition, the origin of this console, and the session's CSRF token |

use std::sync::Arc;

use axum::{
    extract::{FromRequest, FromRequestParts, Request},
    response::{IntoResponse as _, Redirect, Response},
};
use http::{HeaderMap, header, request::Parts};
use strongroom_wire::v1::NodeState;
use subtle::ConstantTimeEq as _;

use crate::{
    aftermath::ClientSlot,
    api::ConsoleApiClient,
    app::ConsoleState,
    form::Form,
    notice::{NoticeTone, VisitorNotice},
    pages::{GATED_OPERATIONS, reauthenticate},
    problem::{ConsoleError, PageResult},
    session::ConsoleSession,
};

/// The header that marks a page's background requests.
const BACKGROUND_HEADER: &str = "x-console-background";
/// The path of the page for initialising and unsealing.
pub(crate) const CEREMONY_PATH: &str = "/console/ceremony";
/// The path of the sign-in page.
pub(crate) const SIGN_IN_PATH: &str = "/console/sign-in";

/// Returns the name of the session cookie. It includes the node id, because browsers share cookies
/// between all ports of a host.
pub(crate) fn cookie_name(app: &ConsoleState) -> String {
    format!("__Host-strongroom-{}", app.this_node().id)
}

/// Returns the session id in a request's cookie.
pub(crate) fn session_id(app: &ConsoleState, headers: &HeaderMap) -> Option<String> {
    cookie(headers, &cookie_name(app))
}

/// Returns the value of the request's cookie with this name.
pub(crate) fn cookie(headers: &HeaderMap, name: &str) -> Option<String> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs =
        cookies.flat_map(|line| line.split(';')).filter_map(|it| it.trim().split_once('='));
    pairs.find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
}

/// Returns the host and port that the browser requested. HTTP/2 has no `Host` header, and puts them
/// into the URI.
fn requested_host(parts: &Parts) -> Option<&str> {
    let host_header = || parts.headers.get(header::HOST)?.to_str().ok();
    parts.uri.authority().map(http::uri::Authority::as_str).or_else(host_header)
}

/// Returns `true` if a page has sent this request by itself, to stay current.
pub(crate) fn is_background(headers: &HeaderMap) -> bool {
    headers.contains_key(BACKGROUND_HEADER)
}

/// Returns `true` if the browser reports that another site sent this request.
pub(crate) fn is_cross_site(parts: &Parts) -> bool {
    let text = |name| parts.headers.get(name).and_then(|value| value.to_str().ok());
    match (text("sec-fetch-site"), text("origin")) {
        (Some(site), _) => site != "same-origin",
        (None, Some(origin)) => {
            requested_host(parts).is_none_or(|host| origin.strip_prefix("https://") != Some(host))
        }
        (None, None) => false,
    }
}

/// The signed-in person behind a request. As an extractor, it redirects if there is no session or
/// the node is not unsealed.
pub(crate) struct Visitor {
    /// Makes calls with the visitor's credentials.
    pub(crate) api: ConsoleApiClient,
    /// The visitor's console session, with its credentials and CSRF token.
    pub(crate) session: Arc<ConsoleSession>,
    /// The state that all pages of the console share.
    pub(crate) app: ConsoleState,
    /// The path of the request.
    pub(crate) path: String,
    /// The host and port that the browser requested.
    pub(crate) host: Option<String>,
    /// The form that the visitor submitted, without its secrets.
    pub(crate) sent: Form,
    /// The operations of [`GATED_OPERATIONS`] that the visitor can never do.
    pub(crate) denied: Vec<crate::Operation>,
    /// The parsed query string of the requested URL.
    pub(crate) query: Form,
}

impl Visitor {
    /// Shows a success message on the visitor's next page.
    pub(crate) fn show_success(&self, text: impl Into<String>) {
        self.session.set_notice(VisitorNotice::new(NoticeTone::Success, text));
    }

    /// Shows a failure message on the visitor's next page. If the request only waits for approval,
    /// the page says that instead.
    pub(crate) fn show_failure(&self, text: impl Into<String>) {
        let failure = || VisitorNotice {
            sent: self.sent.clone(),
            ..VisitorNotice::new(NoticeTone::Failure, text)
        };
        self.session.set_notice(self.approval_notice().unwrap_or_else(failure));
    }

    /// Shows the error of a task that reports its other outcomes itself.
    pub(crate) fn show_if_failed(&self, result: Result<(), ConsoleError>) {
        if let Err(problem) = result {
            self.show_failure(problem.text());
        }
    }

    /// Adds warnings to the message for the visitor's next page.
    pub(crate) fn add_warnings(&self, warnings: impl IntoIterator<Item = String>) {
        if let Some(notice) = self.session.notice() {
            self.session.set_notice(notice.with_warnings(warnings));
        }
    }

    /// Returns the notice for a form whose request now waits for approval, if this is one.
    pub(crate) fn approval_notice(&self) -> Option<VisitorNotice> {
        let change_id = self.api.history().awaited_change.clone()?;
        Some(VisitorNotice::awaiting_approval(change_id, self.sent.clone()))
    }

    /// Shows the outcome of a change on the next page: `text` if it succeeded, or else its error.
    /// Returns the response on success.
    pub(crate) fn report<T>(
        &self,
        result: Result<T, impl Into<ConsoleError>>,
        text: &str,
    ) -> Option<T> {
        match result {
            Ok(response) => {
                self.show_success(text);
                Some(response)
            }
            Err(problem) => {
                self.show_failure(problem.into().text());
                None
            }
        }
    }

    /// Like `report`, but adds a note if the change found nothing to do.
    pub(crate) fn report_change<T: strongroom_wire::ChangeResponse>(
        &self,
        result: Result<T, impl Into<ConsoleError>>,
        text: &str,
    ) -> Option<T> {
        let note =
            if result.as_ref().is_ok_and(T::is_unchanged) { " Nothing changed." } else { "" };
        self.report(result, &format!("{text}{note}"))
    }

    /// Returns a page that asks for the visitor's credentials and then submits `form` again.
    /// Returns `None` if they were entered recently or are in `form`.
    ///
    /// Call it before anything that destroys something or gives access. `action` completes the
    /// sentence "You are about to …".
    pub(crate) fn require_recent_sign_in(&self, form: &Form, action: &str) -> Option<PageResult> {
        let given = strongroom_files::text::normalise_word(form.text("credential"));
        if self.session.is_recently_authenticated()
            || (!given.is_empty() && self.session.reauthenticate(&given))
        {
            return None;
        }
        Some(reauthenticate::page(self, form, action, !given.is_empty()))
    }
}

/// Sends a browser to the sign-in page, which gets `more_query` and leads back to the requested page.
fn redirect_to_sign_in(parts: &Parts, is_visit: bool, more_query: &str) -> Response {
    let path = parts.uri.path_and_query().map_or("", http::uri::PathAndQuery::as_str);
    let next = match parts.method {
        http::Method::GET if is_visit => path,
        _ => "/console/",
    };
    let next: String = form_urlencoded::byte_serialize(next.as_bytes()).collect();
    Redirect::to(&format!("{SIGN_IN_PATH}?next={next}{more_query}")).into_response()
}

impl FromRequestParts<ConsoleState> for Visitor {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &ConsoleState) -> Result<Self, Response> {
        if app.this_node().state != NodeState::Unsealed {
            return Err(Redirect::to(CEREMONY_PATH).into_response());
        }
        let is_visit = !is_background(&parts.headers);
        let id = session_id(app, &parts.headers);
        let session = id.as_ref().and_then(|id| app.sessions().find(id, is_visit));
        let Some((id, session)) = id.zip(session) else {
            return Err(redirect_to_sign_in(parts, is_visit, ""));
        };
        // The client keeps the request's extensions, so it must not find the slot among them.
        let slot = parts.extensions.remove::<ClientSlot>();
        let api = app.api(parts).with(Arc::clone(&session.credential));
        if let Some(slot) = slot {
            slot.0.get_or_init(|| api.clone());
        }
        let shows_buttons =
            is_visit || ["/console/", "/console/cluster"].contains(&parts.uri.path());
        let denied = if shows_buttons {
            api.futile_operations(GATED_OPERATIONS, "").await.denied
        } else {
            Vec::new()
        };
        // That question has also tested the credentials, which a lock-out or a revocation ends.
        if api.history().is_signed_out {
            app.sessions().end(&id);
            return Err(redirect_to_sign_in(parts, is_visit, "&ended=on"));
        }
        Ok(Self {
            api,
            session,
            app: app.clone(),
            path: parts.uri.path().to_owned(),
            host: requested_host(parts).map(str::to_owned),
            query: Form::from_query(&parts.uri),
            sent: Form::default(),
            denied,
        })
    }
}

/// A submitted form that passed the CSRF checks, with the visitor who sent it.
pub(crate) struct PostedForm {
    /// The signed-in person who submitted the form to the console.
    pub(crate) visitor: Visitor,
    /// All submitted fields, including any secrets.
    pub(crate) form: Form,
}

impl FromRequest<ConsoleState> for PostedForm {
    type Rejection = Response;

    async fn from_request(request: Request, app: &ConsoleState) -> Result<Self, Response> {
        let (mut parts, body) = request.into_parts();
        let visitor = Visitor::from_request_parts(&mut parts, app).await;
        let (is_from_other_site, path) = (is_cross_site(&parts), parts.uri.path().to_owned());
        // Without a valid CSRF token, only the browser's own `Sec-Fetch-Site` header proves that
        // this console sent the form.
        let is_same_origin =
            parts.headers.get("sec-fetch-site").is_some_and(|site| site == "same-origin");
        let form = Form::from_request(Request::from_parts(parts, body), app).await?;
        let has_token = |it: &Visitor| {
            bool::from(form.text("csrf").as_bytes().ct_eq(it.session.csrf.as_bytes()))
        };
        match visitor {
            Ok(visitor) if !is_from_other_site && has_token(&visitor) => {
                Ok(Self { visitor: Visitor { sent: form.without_secrets(), ..visitor }, form })
            }
            _ if is_same_origin && path != "/console/sign-out" => Err(reauthenticate::keep(
                app,
                &path,
                &form,
                Redirect::to(reauthenticate::RESUME_PATH),
            )),
            Ok(_) => {
                let text = "This form is not of your present session. Go back, reload the page, and try again.";
                Err(ConsoleError::refused(text).into_response())
            }
            Err(redirect) => Err(redirect),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(uri: &str, headers: &[(&str, &str)]) -> Parts {
        let mut builder = http::Request::post(uri);
        for (name, value) in headers {
            builder = builder.header(*name, *value);
        }
        builder.body(()).unwrap().into_parts().0
    }

    #[test]
    fn over_http_2_the_origin_is_compared_with_the_authority() {
        let is_refused = |uri, origin| is_cross_site(&request(uri, &[("origin", origin)]));
        let uri = "https://kms-1:7400/console/sign-in";
        assert!(!is_refused(uri, "https://kms-1:7400"));
        assert!(is_refused(uri, "https://kms-1:7401"));
        assert!(is_refused("/console/sign-in", "https://") && is_refused("/", "null"));
    }

    #[test]
    fn only_the_console_itself_is_not_foreign() {
        let headers = |pairs: &[(&str, &str)]| request("/console/sign-in", pairs);
        assert!(!is_cross_site(&headers(&[("sec-fetch-site", "same-origin")])));
        // Another port of the same host is another node, or anything else.
        for site in ["same-site", "cross-site", "none"] {
            assert!(is_cross_site(&headers(&[("sec-fetch-site", site)])), "{site}");
        }
        let host = ("host", "kms-1:7400");
        assert!(!is_cross_site(&headers(&[host, ("origin", "https://kms-1:7400")])));
        for origin in ["null", "https://kms-2:7400", "http://kms-1:7400"] {
            assert!(is_cross_site(&headers(&[host, ("origin", origin)])), "{origin}");
        }
    }
}
