//! The tab with a key's rotation, versions and imported material, and the forms that rotate it.

use strongroom_admin_workflows::{key_versions, optional};
use strongroom_operations::Operation;
use strongroom_wire::v1::*;

use crate::{
    edit::FormEdit,
    form::Form,
    listing::Listing,
    pages::{PageFrame, keys::deleted::KeyDeletions},
    problem::ConsoleError,
    visitor::Visitor,
};

/// The content of the tab "Rotation", which an imported key calls "Key material".
pub(super) struct VersionsTab {
    /// The settings of automatic rotation, unless the key is imported or they are hidden.
    pub(super) rotation: Option<GetKeyRotationStatusResponse>,
    /// The key's versions, unless its kind has none or they are hidden.
    pub(super) versions: Option<Listing<KeyRotation>>,
    /// The imported materials that were deleted.
    pub(super) deletions: KeyDeletions,
}

impl VersionsTab {
    pub(super) async fn read(
        visitor: &Visitor,
        frame: &PageFrame,
        key: &KeyMetadata,
        deletions: KeyDeletions,
    ) -> Result<Self, ConsoleError> {
        let mut tab = Self { rotation: None, versions: None, deletions };
        if key.origin != "EXTERNAL" {
            let request = GetKeyRotationStatusRequest { key_id: key.key_id.clone() };
            tab.rotation = optional::look_up(&visitor.api, request).await?;
        }
        if frame.may(Operation::ListKeyRotations) {
            let request = key_versions::list_request(&key.key_id);
            tab.versions =
                Some(Listing::read(&visitor.api, "versions", &visitor.query, request).await?);
        }
        Ok(tab)
    }
}

/// Returns whether the cluster has the imported material of a version.
pub(super) fn has_material(version: &KeyRotation) -> bool {
    version.import_state() == ImportState::Imported
}

/// Returns whether a version's material is there, but does not encrypt yet.
pub(super) fn awaits_rotation(version: &KeyRotation) -> bool {
    version.key_material_state() == KeyMaterialState::PendingRotation
}

/// Rotates a key now.
pub(super) async fn rotate(visitor: &Visitor, key_id: String) {
    let done = visitor.api.send(RotateKeyOnDemandRequest { key_id }).await;
    visitor.report(done, "The key has a new version. Old ciphertexts stay readable.");
}

/// Turns automatic rotation on or off, unless it has changed since the form was shown.
pub(super) async fn set_rotation(
    visitor: &Visitor,
    key_id: String,
    form: &Form,
) -> Result<(), ConsoleError> {
    let api = &visitor.api;
    let present = optional::look_up(api, GetKeyRotationStatusRequest { key_id: key_id.clone() });
    if let Some(present) = present.await? {
        let (mut edit, label) = (FormEdit::new(form), "Days between rotations (0 is off)");
        let present = present.rotation_period_in_days.to_string();
        edit.changed("days", label, &present);
        // Both buttons replace the setting, even if the field is untouched.
        edit.require_unchanged("days", label, &present);
        if edit.report_conflict(visitor, "The rotation") {
            return Ok(());
        }
    }
    if form.text("action") == "rotation-off" {
        let done = api.send(DisableKeyRotationRequest { key_id }).await;
        visitor.report_change(done, "The key is no longer rotated automatically.");
    } else if let Some(days) = form.number("days").filter(|days| *days > 0) {
        let request = EnableKeyRotationRequest { key_id, rotation_period_in_days: days };
        visitor.report_change(api.send(request).await, "The key is rotated automatically.");
    } else {
        visitor.show_failure("Enter the days between two rotations, from 90 to 2560.");
    }
    Ok(())
}
