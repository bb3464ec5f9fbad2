//! The page of pending changes, which need a second person's approval.

use askama::Template;
use axum::{
    extract::Path,
    response::{IntoResponse as _, Redirect},
};
use strongroom_admin_workflows::{
    changes::{self, CompletedChange, PendingChangeDescription},
    names,
};
use strongroom_wire::v1::{
    ApproveChangeRequest, ListPendingChangesRequest, PendingChange, RejectChangeRequest,
};

use crate::{
    listing::Listing,
    pages::{PageFrame, html, secret},
    problem::{ConsoleError, PageResult},
    text,
    visitor::{PostedForm, Visitor},
};

/// The console page that lists the pending changes that need a second person's approval.
#[derive(Template)]
#[template(path = "approvals.html")]
struct ApprovalsPage {
    /// The layout around the list of pending changes: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// Whether the cluster's approval rule is on, so that changes need a second person.
    required: bool,
    /// The pending changes on this page, each with its readable description.
    changes: Vec<(PendingChange, PendingChangeDescription)>,
    /// The visitor's ARN.
    own: String,
    /// The search and pagination state of the list of pending changes.
    list: Listing<PendingChange>,
    /// The id of the one change that the page is about, or `None` if it lists all.
    only: Option<String>,
}

/// Shows the list of pending changes.
pub(crate) async fn page(visitor: Visitor) -> PageResult {
    show(visitor, None).await
}

/// Shows one pending change, at the address that its author can send to an approver.
pub(crate) async fn single(visitor: Visitor, Path(id): Path<String>) -> PageResult {
    show(visitor, Some(id.to_lowercase())).await
}

async fn show(visitor: Visitor, only: Option<String>) -> PageResult {
    let mut pending = visitor.api.send(ListPendingChangesRequest {}).await?;
    pending.changes.retain(|change| only.as_ref().is_none_or(|id| *id == change.change_id));
    let mut changes = Vec::new();
    let list = Listing::of("changes", &visitor.query, pending.changes);
    for change in list.rows() {
        let described = changes::describe(&visitor.api, change).await;
        changes.push((change.clone(), described));
    }
    let (frame, own) = (PageFrame::of(&visitor), visitor.session.who.arn.clone());
    Ok(html(&ApprovalsPage { frame, required: pending.required, changes, own, list, only })?)
}

/// Approves, completes or rejects a pending change.
pub(crate) async fn decide(PostedForm { visitor, form }: PostedForm) -> PageResult {
    let change_id = form.text("change_id").to_owned();
    if form.text("action") == "approve" {
        if let Some(page) = visitor.require_recent_sign_in(&form, "approve this change") {
            return page;
        }
        let text = "Approved. The person who asked for the change can now complete it.";
        visitor.report_change(visitor.api.send(ApproveChangeRequest { change_id }).await, text);
    } else if form.text("action") == "complete" {
        if let Some(page) = visitor.require_recent_sign_in(&form, "complete this change") {
            return page;
        }
        let pending = visitor.api.send(ListPendingChangesRequest {}).await?.changes;
        let result = match pending.iter().find(|change| change.change_id == change_id) {
            // If a plan stops halfway, the page shows which of its steps are done.
            Some(change) => {
                visitor.expect_end_state_of(change).await;
                changes::complete(&visitor.api, change, &visitor.session.who.arn)
                    .await
                    .map_err(|failed| failed.cause)
            }
            None => Err(ConsoleError::refused(
                "This change no longer waits: it was completed or rejected, or has expired.",
            )),
        };
        match visitor.report(result, "The change is made.") {
            Some(CompletedChange::Token(credential)) => {
                return secret::token(&visitor, credential, "/console/approvals");
            }
            Some(CompletedChange::AccessKey(credential)) => {
                return secret::access_key(&visitor, credential, "/console/approvals");
            }
            Some(CompletedChange::Done) | None => {}
        }
    } else if form.text("action") == "reject-author" {
        let request =
            RejectChangeRequest { author: form.text("author").to_owned(), ..<_>::default() };
        visitor.report(visitor.api.send(request).await, "All changes of that author are rejected.");
    } else {
        let result = visitor.api.send(RejectChangeRequest { change_id, ..<_>::default() }).await;
        visitor.report(result, "The change is rejected.");
    }
    Ok(Redirect::to("/console/approvals").into_response())
}
