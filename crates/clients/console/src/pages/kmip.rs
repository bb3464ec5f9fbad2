//! The page that lists and manages the objects of KMIP clients.

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use http::Uri;
use strongroom_wire::v1::{
    KmipChange, KmipObject, ListKmipObjectsRequest, UpdateKmipObjectRequest,
};

use crate::{
    form::Form,
    pages::{PageFrame, html},
    problem::{ConsoleError, PageResult},
    text,
    visitor::{PostedForm, Visitor},
};

/// The console page that lists and manages the objects of KMIP clients.
#[derive(Template)]
#[template(path = "kmip.html")]
struct KmipObjectsPage<'a> {
    /// The layout around the list of KMIP objects: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// The user whose KMIP objects are listed, or empty for everybody's.
    user: &'a str,
    /// The objects, each with a description of its state.
    objects: Vec<(String, KmipObject)>,
    /// The marker of the next page of objects, or empty if this is the last one.
    next: String,
    /// The error message to show if the objects could not be listed, or empty.
    problem: String,
}

/// Shows a page of KMIP objects, optionally of one user.
pub(crate) async fn page(visitor: Visitor, uri: Uri) -> PageResult {
    let query = Form::from_query(&uri);
    let user = query.trimmed("user");
    let request = ListKmipObjectsRequest {
        user: user.to_owned(),
        limit: 0,
        marker: query.text("page").to_owned(),
    };
    let (found, problem) = match visitor.api.send(request).await {
        Ok(found) => (found, String::new()),
        Err(status) => (<_>::default(), ConsoleError::from(status).shown()?),
    };
    let objects = found
        .objects
        .into_iter()
        .map(|it| (strongroom_admin_workflows::kmip::state(&it, text::time), it))
        .collect();
    Ok(html(&KmipObjectsPage {
        frame: PageFrame::of(&visitor),
        user,
        objects,
        next: found.next_marker,
        problem,
    })?)
}

/// Disables or enables an object, or schedules or cancels its deletion.
pub(crate) async fn act(PostedForm { visitor, form }: PostedForm) -> PageResult {
    let (change, done) = match form.text("action") {
        "disable" => (KmipChange::Disable, "The object is disabled."),
        "enable" => (KmipChange::Enable, "The object is enabled."),
        "schedule-deletion" => (
            KmipChange::ScheduleDeletion,
            "The object is hidden from its client, and will be deleted in 30 days.",
        ),
        "cancel-deletion" => (
            KmipChange::CancelDeletion,
            "The object will not be deleted. It is disabled until you enable it.",
        ),
        _ => return Err(ConsoleError::refused("There is no such action.")),
    };
    if matches!(change, KmipChange::Enable | KmipChange::ScheduleDeletion) {
        let verb = if change == KmipChange::Enable { "enable" } else { "schedule the deletion of" };
        let intent = format!("{verb} the KMIP object {}", form.text("object"));
        if let Some(page) = visitor.require_recent_sign_in(&form, &intent) {
            return page;
        }
    }
    let user = form.text("user");
    let request = UpdateKmipObjectRequest {
        user: user.to_owned(),
        object_id: form.text("object").to_owned(),
        change: change.into(),
        ..Default::default()
    };
    visitor.report_change(visitor.api.send(request).await, done);
    let user: String = form_urlencoded::byte_serialize(user.as_bytes()).collect();
    Ok(Redirect::to(&format!("/console/keys/kmip?user={user}")).into_response())
}
