//! The console's error type, and how errors are shown to people.

use std::collections::HashMap;

use askama::Template;
use axum::response::{IntoResponse, Redirect, Response};
use http::StatusCode;
use strongroom_operations::Reason;
use strongroom_server_common::statuses;
use tonic::{Code, Status};

use crate::{pages::html, visitor};

/// An error from the cluster or the console itself, with an HTTP status and a message for the
/// visitor.
#[derive(Debug)]
pub(crate) struct ConsoleError {
    /// The HTTP status with which the error page is sent.
    status: StatusCode,
    /// The cluster's reason, such as `KEY_DISABLED`; empty if the console itself refuses.
    reason: String,
    /// The error's text, before it is turned into a sentence for the visitor.
    message: String,
    /// The metadata that the cluster sent with its reason.
    pub(crate) metadata: HashMap<String, String>,
}

/// The result of a page handler: a response, or an error to show.
pub(crate) type PageResult = Result<Response, ConsoleError>;

/// The console page that is shown in place of one whose request failed.
#[derive(Template)]
#[template(path = "problem.html")]
struct ErrorPage<'a> {
    /// The heading for the error's HTTP status, such as "Not found".
    title: &'a str,
    /// The error as a sentence for the visitor.
    message: &'a str,
    /// The cluster's reason, such as `KEY_DISABLED`, or empty if the console itself refused.
    reason: &'a str,
    /// Whether the request failed because the cluster is unavailable or too slow.
    is_unavailable: bool,
}

impl ConsoleError {
    /// Creates the error for a request that the console itself refuses.
    pub(crate) fn refused(message: &str) -> Self {
        Self {
            status: StatusCode::BAD_REQUEST,
            reason: String::new(),
            message: message.to_owned(),
            metadata: HashMap::new(),
        }
    }

    /// Creates the error for a page or resource that does not exist.
    pub(crate) fn not_found(message: &str) -> Self {
        Self { status: StatusCode::NOT_FOUND, ..Self::refused(message) }
    }

    /// Creates the error for a call that the console does not make, because it would be denied.
    pub(crate) fn denied(message: &str) -> Self {
        let reason = Reason::AccessDenied.text().to_owned();
        Self { status: StatusCode::FORBIDDEN, reason, ..Self::refused(message) }
    }

    /// Returns the cluster's error reason, or an empty string if the console itself refused.
    pub(crate) fn reason(&self) -> &str {
        &self.reason
    }

    /// Returns `true` if the visitor lacks the permission.
    pub(crate) fn is_denied(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }

    /// Returns the error as a sentence to show within the requested page.
    ///
    /// # Errors
    ///
    /// Returns the error itself if the visitor must sign in again or the node is sealed, because
    /// both need a redirect.
    pub(crate) fn shown(self) -> Result<String, Self> {
        let is_over =
            self.status == StatusCode::UNAUTHORIZED || self.reason == Reason::Sealed.text();
        if is_over { Err(self) } else { Ok(self.text()) }
    }

    /// Returns the error as a sentence for the visitor.
    ///
    /// A request that waits for approval has not failed, so its text is empty. Every page's frame
    /// then has a notice with the link to the pending change.
    pub(crate) fn text(&self) -> String {
        if self.awaited_change().is_some() { String::new() } else { to_sentence(&self.message) }
    }

    /// Returns the id of the pending change that the request has become.
    fn awaited_change(&self) -> Option<&String> {
        self.metadata.get("change_id").filter(|_| self.reason == Reason::ApprovalRequired.text())
    }
}

/// Turns an error message into a sentence. The cluster's messages begin with a lower-case letter or
/// a field name, and have no full stop.
pub(crate) fn to_sentence(message: &str) -> String {
    let (first, rest) = message.split_once(' ').unwrap_or((message, ""));
    let message =
        &match first.contains(['_', '.']) && !first.contains(['/', '`']) && !rest.is_empty() {
            true => format!("{} {rest}", first.trim_start_matches("filter.").replace('_', " ")),
            false => message.to_owned(),
        };
    let mut chars = message.chars();
    let first = chars.next().map(|first| first.to_uppercase().to_string()).unwrap_or_default();
    let end = if message.ends_with(['.', '!', '?']) { "" } else { "." };
    format!("{first}{}{end}", chars.as_str())
}

/// Returns advice to append for a refusal that the console can't resolve, and that needs a command.
fn remedy(reason: &str) -> &'static str {
    match Reason::of(reason) {
        Reason::SharedCredentials => {
            ". Somebody else made your credentials, and may have a copy. Run `strongroom token renew`, then sign in \
             with the new token and approve again"
        }
        _ => "",
    }
}

impl From<Status> for ConsoleError {
    fn from(status: Status) -> Self {
        let info = statuses::error_info(&status);
        let http = match status.code() {
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::Unauthenticated => StatusCode::UNAUTHORIZED,
            Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            Code::Unavailable | Code::DeadlineExceeded => StatusCode::SERVICE_UNAVAILABLE,
            Code::Internal | Code::Unknown | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::BAD_REQUEST,
        };
        let message = format!("{}{}", status.message(), remedy(&info.reason));
        Self { status: http, reason: info.reason, message, metadata: info.metadata }
    }
}

impl From<askama::Error> for ConsoleError {
    fn from(error: askama::Error) -> Self {
        tracing::error!(%error, "a page can't be rendered");
        let message = "This page can't be shown. The log of the node says why.";
        Self { status: StatusCode::INTERNAL_SERVER_ERROR, ..Self::refused(message) }
    }
}

impl IntoResponse for ConsoleError {
    fn into_response(self) -> Response {
        // The token was revoked or has expired, or the node was sealed meanwhile.
        if self.status == StatusCode::UNAUTHORIZED {
            return Redirect::to(&format!("{}?ended=on", visitor::SIGN_IN_PATH)).into_response();
        }
        if self.reason == Reason::Sealed.text() {
            return Redirect::to(visitor::CEREMONY_PATH).into_response();
        }
        if let Some(change_id) = self.awaited_change() {
            return Redirect::to(&format!("/console/approvals/{change_id}")).into_response();
        }
        let title = match self.status {
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::FORBIDDEN => "You may not do this",
            StatusCode::SERVICE_UNAVAILABLE => "The cluster is unavailable",
            StatusCode::TOO_MANY_REQUESTS => "Too many requests",
            StatusCode::INTERNAL_SERVER_ERROR => "An error",
            _ => "This does not work",
        };
        let is_unavailable = self.status == StatusCode::SERVICE_UNAVAILABLE;
        let page = ErrorPage {
            title,
            message: &to_sentence(&self.message),
            reason: &self.reason,
            is_unavailable,
        };
        match html(&page) {
            Ok(page) => (self.status, page).into_response(),
            Err(_) => self.status.into_response(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_a_sentence() {
        let status = statuses::status_without_metadata(
            Code::FailedPrecondition,
            Reason::KeyDisabled,
            "the key is disabled",
            None,
        );
        assert_eq!(ConsoleError::from(status).text(), "The key is disabled.");
        assert_eq!(ConsoleError::refused("No.").text(), "No.");
        assert_eq!(to_sentence(""), ".");
        assert_eq!(to_sentence("group_name must be short"), "Group name must be short.");
    }
}
