//! The forms of the cluster page that replace settings: the backup schedule and the approval rule.

use strongroom_base::limits;
use strongroom_wire::v1::*;

use crate::{edit::FormEdit, form::Form, problem::ConsoleError, visitor::Visitor};

/// Returns the schedule with which the form is filled in: the `present` one, or a default.
pub(super) fn shown_schedule(present: Option<BackupSchedule>) -> BackupSchedule {
    let (continuous, hold_new_material) = (Some(true), Some(true));
    present.unwrap_or(BackupSchedule {
        every_hours: 24,
        keep: 30,
        continuous,
        hold_new_material,
        ..<_>::default()
    })
}

/// Returns the hours to approve with which the rule's form is filled in.
pub(super) fn shown_hours(rule: &ListPendingChangesResponse) -> u32 {
    if rule.required { rule.valid_hours } else { limits::APPROVAL_HOURS_DEFAULT }
}

/// Returns what a browser sends for a checkbox.
pub(super) fn checkbox_value(is_ticked: impl std::borrow::Borrow<bool>) -> &'static str {
    if *is_ticked.borrow() { "on" } else { "" }
}

fn parse_number(text: &str) -> Result<u32, ConsoleError> {
    text.parse()
        .map_err(|_| ConsoleError::refused("Enter a whole number in each field for a number."))
}

/// Builds the request that changes only what the visitor has changed in the `present` schedule.
fn schedule_request(
    form: &Form,
    edit: &mut FormEdit<'_>,
    present: BackupSchedule,
) -> Result<SetBackupScheduleRequest, ConsoleError> {
    // The other settings were meant for the destination that the visitor has seen.
    edit.require_unchanged("destination", "Destination", &present.destination);
    let mut number = |field: &str, label: &str, present: u32| {
        edit.changed(field, label, &present.to_string()).as_deref().map(parse_number).transpose()
    };
    let every_hours = number("every_hours", "Every (hours)", present.every_hours)?;
    let keep = number("keep", "Keep the newest", present.keep)?;
    let mut tick = |field: &str, label: &str, present: bool| {
        edit.changed(field, label, checkbox_value(present)).map(|value| !value.is_empty())
    };
    let continuous = tick("continuous", "Copy every change", present.continuous());
    let hold = tick(
        "hold_new_material",
        "Use new keys only once they are copied",
        present.hold_new_material(),
    );
    let merged = BackupSchedule {
        every_hours: every_hours.unwrap_or(present.every_hours),
        keep: keep.unwrap_or(present.keep),
        continuous: continuous.or(present.continuous),
        hold_new_material: hold.or(present.hold_new_material),
        ..present.clone()
    };

    let (mut is_location_changed, mut is_cleared) = (false, false);
    let mut text = |field: &str, label: &str, present: &str| {
        let changed = edit.changed(field, label, present);
        is_location_changed |= changed.is_some();
        is_cleared |= changed.as_deref() == Some("");
        changed.unwrap_or_else(|| present.to_owned())
    };
    let destination = text("destination", "Destination", &present.destination);
    let store = present.object_store.unwrap_or_default();
    let store = ObjectStore {
        endpoint: text("endpoint", "Endpoint", &store.endpoint),
        region: text("region", "Region", &store.region),
        access_key_id: text("access_key_id", "Access key id", &store.access_key_id),
        secret_access_key: form.trimmed("secret_access_key").to_owned(),
        ca: text("ca", "CA", &store.ca),
    };
    let is_other_changed = every_hours.or(keep).is_some() || continuous.or(hold).is_some();
    // A form without changes confirms the location, which resumes a schedule after a restore.
    let has_location =
        is_location_changed || !store.secret_access_key.is_empty() || !is_other_changed;
    let object_store = (has_location && destination.starts_with("s3:")).then_some(store);

    // An update can't clear a setting of the object store, and has its own defaults for a new schedule.
    if is_cleared || present.destination.is_empty() {
        let schedule = BackupSchedule { destination, object_store, ..merged };
        return Ok(SetBackupScheduleRequest { schedule: Some(schedule), ..<_>::default() });
    }
    let update = BackupScheduleUpdate {
        every_hours,
        keep,
        destination: has_location.then_some(destination),
        object_store,
        continuous,
        // If this were left out, it would follow `continuous`.
        hold_new_material: continuous.or(hold).and(merged.hold_new_material),
        keep_log_hours: None,
    };
    Ok(SetBackupScheduleRequest { update: Some(update), ..<_>::default() })
}

/// Sets the backup schedule.
pub(super) async fn set_schedule(visitor: &Visitor, form: &Form) -> Result<(), ConsoleError> {
    let present = visitor.api.send(GetBackupScheduleRequest::default()).await?.schedule;
    let mut edit = FormEdit::new(form);
    let request = schedule_request(form, &mut edit, shown_schedule(present))?;
    if edit.report_conflict(visitor, "The schedule") {
        return Ok(());
    }
    match visitor.api.send(request).await?.problem.as_str() {
        "" => visitor.show_success("The schedule is set. A backup that is due begins now."),
        problem => visitor.show_failure(format!(
            "The schedule is set, but its destination does not work: {problem}"
        )),
    }
    Ok(())
}

/// Removes the backup schedule, unless it has another destination than the visitor has seen.
pub(super) async fn remove_schedule(visitor: &Visitor, form: &Form) -> Result<(), ConsoleError> {
    let mut edit = FormEdit::new(form);
    if let Some(present) = visitor.api.send(GetBackupScheduleRequest::default()).await?.schedule {
        edit.require_unchanged("destination", "Destination", &present.destination);
        edit.changed("destination", "Destination", &present.destination);
    }
    if !edit.report_conflict(visitor, "The schedule") {
        let result = visitor.api.send(RemoveBackupScheduleRequest {}).await;
        visitor.report_change(result, "The cluster creates no more backups. Existing ones stay.");
    }
    Ok(())
}

/// Sets the second-person rule.
pub(super) async fn set_rule(visitor: &Visitor, form: &Form) -> Result<(), ConsoleError> {
    let present = visitor.api.send(ListPendingChangesRequest {}).await?;
    let mut edit = FormEdit::new(form);
    let required = edit.changed("required", "A second person", checkbox_value(present.required));
    let hours = edit.changed("hours", "Hours to approve", &shown_hours(&present).to_string());
    if required.is_none() && hours.is_none() {
        visitor.show_untouched();
    } else if !edit.report_conflict(visitor, "The rule") {
        let request = SetApprovalRuleRequest {
            required: required.map_or(present.required, |value| !value.is_empty()),
            valid_hours: hours.as_deref().map_or(Ok(shown_hours(&present)), parse_number)?,
        };
        let text = if request.required {
            "The rule is in force."
        } else {
            "Nobody needs a second person."
        };
        visitor.report_change(visitor.api.send(request).await, text);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edit::encode_seen;

    /// Returns the request of a form in which the visitor has made `edits`.
    fn request(edits: &[(&str, &str)]) -> Result<SetBackupScheduleRequest, ConsoleError> {
        let fields = [
            ("destination", "s3://b/p"),
            ("endpoint", "https://store"),
            ("every_hours", "24"),
            ("keep", "30"),
            ("continuous", "on"),
            ("hold_new_material", "on"),
        ];
        let mut form = Form::default();
        for (field, value) in fields {
            form.set(field, Some(value));
            form.set(&format!("seen_{field}"), Some(&encode_seen(value)));
        }
        edits.iter().for_each(|(field, value)| form.set(field, Some(value)));
        // Somebody else has changed the interval since.
        let present = BackupSchedule {
            destination: "s3://b/p".to_owned(),
            object_store: Some(ObjectStore { endpoint: "https://store".into(), ..<_>::default() }),
            every_hours: 6,
            keep_log_hours: Some(48),
            ..shown_schedule(None)
        };
        schedule_request(&form, &mut FormEdit::new(&form), present)
    }

    #[test]
    fn a_schedule_keeps_every_setting_that_nobody_has_touched() {
        let update = BackupScheduleUpdate { keep: Some(7), ..<_>::default() };
        assert!(request(&[("keep", "7")]).unwrap().update == Some(update));

        let cleared = request(&[("endpoint", "")]).unwrap().schedule.unwrap();
        assert_eq!((cleared.every_hours, cleared.keep_log_hours), (6, Some(48)));
        assert_eq!(cleared.object_store.unwrap().endpoint, "");
        assert!(request(&[("every_hours", "daily")]).is_err());
    }

    #[test]
    fn only_a_schedule_for_an_object_store_has_its_keys() {
        let store = |destination| {
            let edits = [("destination", destination), ("access_key_id", "a")];
            request(&edits).unwrap().update.unwrap().object_store
        };
        assert_eq!(store("s3://b/q").unwrap().access_key_id, "a");
        assert!(store("/mnt/backup").is_none());
    }
}
