//! The confirmation page for disabling a key, scheduling its deletion, or deleting its imported
//! material. It shows the key's recent key operations.

use askama::Template;
use axum::extract::Path;
use strongroom_admin_workflows::names::Aliases;
use strongroom_operations::Operation;
use strongroom_wire::v1::{
    DeleteImportedKeyMaterialRequest, EventFilter, GetKeyLastUsageRequest, KeyLastUsage,
    KeyMetadata, KeyState, ListEventsRequest, ScheduleKeyDeletionRequest,
};

use crate::{
    pages::{
        PageFrame,
        audit::AuditEventRow,
        html,
        key::{describe, redirect_to_tab},
    },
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
    /// The key's alias and id.
    label: String,
    /// The operation that the page confirms.
    operation: Operation,
    /// The id of the imported material to delete, or empty for the current one.
    material: String,
}

impl KeyDeletionPage {
    fn disables(&self) -> bool {
        self.operation == Operation::DisableKey
    }

    /// Returns the id of the material to delete. The form always names it, because a rotation can
    /// change which one is current.
    fn material_id(&self) -> &str {
        if self.material.is_empty() { &self.key.current_key_material_id } else { &self.material }
    }

    fn deletes_material(&self) -> bool {
        self.operation == Operation::DeleteImportedKeyMaterial
    }
}

/// Shows the confirmation of the operation that the path names, with the key's recent key operations.
pub(crate) async fn page(visitor: Visitor, Path(id): Path<String>) -> PageResult {
    let api = &visitor.api;
    let key = describe(&visitor, &id).await?;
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
        frame: PageFrame::for_key(&visitor, &key.key_id).await,
        label: Aliases::of(api, [key.key_id.clone()].into()).await.label(&key.key_id),
        operation: match visitor.path.rsplit('/').next() {
            Some("disable") => Operation::DisableKey,
            Some("delete-material") => Operation::DeleteImportedKeyMaterial,
            _ => Operation::ScheduleKeyDeletion,
        },
        material: requested_material(&visitor)?,
        last,
        uses: AuditEventRow::all(api, uses).await,
        key,
    };
    Ok(html(&page)?)
}

/// Returns the material id in the page's address, which the page also prints in a command.
fn requested_material(visitor: &Visitor) -> Result<String, ConsoleError> {
    let material = visitor.query.text("material");
    if material.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        Ok(material.to_owned())
    } else {
        Err(ConsoleError::not_found("there is no such material"))
    }
}

/// Schedules the deletion of the key.
pub(crate) async fn schedule(
    Path(id): Path<String>,
    PostedForm { visitor, form }: PostedForm,
) -> PageResult {
    if !form.has("sure") {
        visitor.show_failure("Tick the box: without this key, nobody can decrypt its data.");
        return page(visitor, Path(id)).await;
    }
    let Some(days) = form.number("days").filter(|days| *days > 0) else {
        visitor.show_failure("Enter a waiting period of 7 to 30 days.");
        return page(visitor, Path(id)).await;
    };
    let intent = format!("schedule the deletion of the key {id} in {days} days");
    if let Some(page) = visitor.require_recent_sign_in(&form, &intent) {
        return page;
    }
    let request = ScheduleKeyDeletionRequest {
        key_id: id.clone(),
        pending_window_in_days: days,
        ..<_>::default()
    };
    let result = visitor.api.send(request).await;
    let due = text::time(result.as_ref().map_or(0, |response| response.deletion_date_ms));
    let done = format!("The key will be deleted on {due} UTC. Until then you can cancel that.");
    match visitor.report(result, &done) {
        Some(_) => Ok(redirect_to_tab(&id, "configuration")),
        None => page(visitor, Path(id)).await,
    }
}

/// Deletes one imported material of the key.
pub(crate) async fn delete_material(
    Path(id): Path<String>,
    PostedForm { visitor, form }: PostedForm,
) -> PageResult {
    let intent = format!("delete imported material of the key {id}");
    if let Some(page) = visitor.require_recent_sign_in(&form, &intent) {
        return page;
    }
    let key_material_id = form.text("material").to_owned();
    let request = DeleteImportedKeyMaterialRequest { key_id: id.clone(), key_material_id };
    let result = visitor.api.send(request).await;
    // The key keeps working if the material was only waiting for a rotation.
    let consequence = match describe(&visitor, &id).await.map(|key| key.key_state()) {
        Ok(KeyState::PendingImport) => " The key works again after you import the same material.",
        _ => "",
    };
    visitor.report(result, &format!("The material is deleted.{consequence}"));
    Ok(redirect_to_tab(&id, "versions"))
}
