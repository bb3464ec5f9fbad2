//! The confirmation page for disabling a key or scheduling its deletion, which shows its recent key
//! operations.

use askama::Template;
use axum::{
    extract::Path,
    response::{IntoResponse as _, Redirect},
};
use strongroom_admin_workflows::names::Aliases;
use strongroom_wire::v1::{
    DescribeKeyRequest, EventFilter, GetKeyLastUsageRequest, KeyLastUsage, KeyMetadata,
    ListEventsRequest, ScheduleKeyDeletionRequest,
};

use crate::{
    pages::{PageFrame, audit::AuditEventRow, html},
    problem::{ConsoleError, PageResult},
    text,
    visitor::{PostedForm, Visitor},
};

/// The number of recent key operations that the page shows.
const RECENT_OPERATIONS_SHOWN: u32 = 10;

/// The console page that confirms disabling a key, or scheduling its deletion.
#[derive(Template)]
#[template(path = "deletion.html")]
struct KeyDeletionPage {
    /// The layout around the confirmation: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// The key that is about to be disabled or deleted.
    key: KeyMetadata,
    /// The key's last key operation, if there is one, or why it could not be read.
    last: Result<Option<KeyLastUsage>, String>,
    /// The key's most recent key operations, which show whether it is still in use.
    uses: Vec<AuditEventRow>,
    /// The error message to show if the deletion could not be scheduled, or empty.
    problem: String,
    /// The key's alias and id.
    label: String,
    /// Whether the page confirms disabling the key rather than deleting it.
    only_disables: bool,
}

/// Renders the confirmation page for disabling or deleting a key, with its recent key operations.
async fn show(visitor: &Visitor, id: String, problem: String) -> PageResult {
    let api = &visitor.api;
    let key = api.send(DescribeKeyRequest { key_id: id }).await?.key_metadata.unwrap_or_default();
    let key_id = key.key_id.clone();
    let last = match api.send(GetKeyLastUsageRequest { key_id: key_id.clone() }).await {
        Ok(response) => Ok(response.key_last_usage.filter(|last| last.timestamp_ms > 0)),
        Err(status) => Err(ConsoleError::from(status).text()),
    };
    // Not everyone who may delete a key may read the audit log.
    let filter =
        EventFilter { key_id, kind: "use".to_owned(), without_archive: true, ..Default::default() };
    let request = ListEventsRequest {
        filter: Some(filter),
        limit: RECENT_OPERATIONS_SHOWN,
        ..Default::default()
    };
    let uses = api.send(request).await.map(|response| response.events).unwrap_or_default();
    let page = KeyDeletionPage {
        frame: PageFrame::of(visitor),
        label: Aliases::of(api, [key.key_id.clone()].into()).await.label(&key.key_id),
        only_disables: visitor.path.ends_with("/disable"),
        last,
        uses: AuditEventRow::all(api, uses).await,
        key,
        problem,
    };
    Ok(html(&page)?)
}

/// Shows the form for disabling or for deleting the key, depending on the path.
pub(crate) async fn page(visitor: Visitor, Path(id): Path<String>) -> PageResult {
    show(&visitor, id, String::new()).await
}

/// Schedules the deletion of the key.
pub(crate) async fn schedule(
    Path(id): Path<String>,
    PostedForm { visitor, form }: PostedForm,
) -> PageResult {
    if !form.has("sure") {
        let problem = "Tick the box: without this key, nobody can decrypt its data.";
        return show(&visitor, id, problem.to_owned()).await;
    }
    let Some(days) = form.number("days") else {
        return show(&visitor, id, "Enter a waiting period of 7 to 30 days.".to_owned()).await;
    };
    if let Some(page) = visitor.require_recent_sign_in(
        &form,
        &format!("schedule the deletion of the key {id} in {days} days"),
    ) {
        return page;
    }
    let request = ScheduleKeyDeletionRequest {
        key_id: id.clone(),
        pending_window_in_days: days,
        ..<_>::default()
    };
    match visitor.api.send(request).await {
        Ok(response) => {
            let due = text::time(response.deletion_date_ms);
            visitor.show_success(format!(
                "The key will be deleted on {due} UTC. Until then you can cancel that."
            ));
            Ok(Redirect::to(&format!("/console/keys/{id}")).into_response())
        }
        Err(status) => show(&visitor, id, ConsoleError::from(status).text()).await,
    }
}
