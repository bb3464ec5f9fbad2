//! Changes individual settings of the backup schedule, and reports what changed.

use strongroom_audit::Operation;

use super::{
    backup_progress::ContinuousBackupOptions,
    backups::{SetBackupSchedule, decide_backup_schedule},
    log_copy::ContinuousBackupUpdate,
};
use crate::{
    access::{AuthenticatedCaller, rights::permit_on_account},
    decision::{DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    rows::{
        BackupSchedule, ObjectStoreAccess,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// The interval between the backups of a new schedule, in hours.
const EVERY_HOURS_DEFAULT: u32 = 24;
/// The number of backups that a new schedule keeps.
const KEEP_DEFAULT: u32 = 30;

/// A request to change some settings of the backup schedule. A field that is `None` keeps its
/// current value, or gets its default if there is no schedule yet.
pub struct UpdateBackupSchedule {
    /// The interval between backups, in hours.
    pub every_hours: Option<u32>,
    /// The number of backups to keep, or 0 to keep all.
    pub keep: Option<u32>,
    /// The backup location. The stored credentials are never reused for another location.
    pub destination: Option<String>,
    /// New credentials for the object store. An empty endpoint, region or CA keeps its current
    /// value if the destination stays the same.
    pub store: Option<ObjectStoreAccess>,
    /// The changes to the continuous backup options.
    pub log: ContinuousBackupUpdate,
}

/// The backup schedule before and after a change.
pub struct BackupScheduleChange {
    /// The previous schedule, or `None` if there was none.
    pub before: Option<FoundRow<BackupSchedule>>,
    /// The backup schedule as the change stores it.
    pub after: BackupSchedule,
    /// The continuous backup options before the change.
    pub(super) options_before: ContinuousBackupOptions,
    /// The continuous backup options after the change.
    pub(super) options_after: ContinuousBackupOptions,
}

impl BackupScheduleChange {
    /// Returns whether the change turns off continuous backup or the hold on new key material.
    /// Operators do that when the object store is down.
    #[must_use]
    pub fn disables_copy_or_hold(&self) -> bool {
        let (before, after) = (self.options_before, self.options_after);
        (before.continuous && !after.continuous)
            || (before.hold_new_material && !after.hold_new_material)
    }

    /// Returns the name, old value and new value of each setting that changed. No secret is
    /// included.
    #[must_use]
    pub fn changed_settings(&self) -> Vec<(&'static str, String, String)> {
        let Some(before) = &self.before else { return Vec::new() };
        let before = settings_for_display(before, self.options_before).into_iter();
        let pairs = before.zip(settings_for_display(&self.after, self.options_after));
        let changed = pairs.filter(|(before, after)| before != after);
        changed.map(|((name, before), (_, after))| (name, before, after)).collect()
    }
}

/// Returns a schedule's settings as names and display values. The object store's settings come
/// last, because a directory has none.
fn settings_for_display(
    schedule: &BackupSchedule,
    options: ContinuousBackupOptions,
) -> Vec<(&'static str, String)> {
    let all = || "all".to_owned();
    let switch = |is_on| if is_on { "on" } else { "off" }.to_owned();
    let or = |text: &str, default: &str| if text.is_empty() { default } else { text }.to_owned();
    let mut settings = vec![
        ("destination", schedule.destination.clone()),
        ("every", format!("{}h", schedule.every_hours)),
        ("keep", schedule.keep.map_or_else(all, |keep| keep.to_string())),
        ("continuous", switch(options.continuous)),
        ("hold-new-material", switch(options.hold_new_material)),
        ("keep-log", options.keep_log_hours.map_or_else(all, |hours| format!("{hours}h"))),
    ];
    if let Some(store) = &schedule.store {
        settings.extend([
            ("endpoint", or(&store.endpoint, "AWS")),
            ("region", or(&store.region, "us-east-1")),
            ("store-ca", if store.ca.is_empty() { "none" } else { "a certificate" }.to_owned()),
            ("access-key-id", store.access_key_id.clone()),
        ]);
    }
    settings
}

/// Changes some settings of the backup schedule. An approver sees the complete resulting schedule.
pub fn update_backup_schedule(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    update: &UpdateBackupSchedule,
) -> Result<DecisionOutcome<BackupScheduleChange>, ReadError> {
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let present = reader.find::<BackupSchedule>(RowId::singleton())?;
    // Only naming the destination makes a restored cluster resume writing to the original's backup
    // location.
    let in_force = present.as_deref().filter(|present| present.history == ctx.cluster.history);
    let Some(destination) = update.destination.as_ref().or(in_force.map(|it| &it.destination))
    else {
        let event = EventDraft::by_caller(caller, Operation::SetBackupSchedule);
        or_refuse!(
            reader,
            event,
            permit_on_account(&mut reader, caller, Operation::SetBackupSchedule)?
        );
        let problem =
            FieldProblem::Malformed("used with a schedule that is in force: set one first");
        return Ok(reader.refuse(event, Refusal::invalid("update", problem)));
    };

    // A new destination inherits nothing, or its credentials would be sent to the old endpoint.
    let same_destination = present
        .as_deref()
        .filter(|it| it.destination.trim_end_matches('/') == destination.trim_end_matches('/'));
    let old_store = same_destination.and_then(|it| it.store.as_ref());
    let mut store = update.store.as_ref().or(old_store).map(ObjectStoreAccess::duplicate);
    if let (Some(new), Some(old)) = (&mut store, old_store) {
        let fields = [
            (&mut new.endpoint, &old.endpoint),
            (&mut new.region, &old.region),
            (&mut new.ca, &old.ca),
        ];
        for (new, old) in fields.into_iter().filter(|(new, _)| new.is_empty()) {
            new.clone_from(old);
        }
    }
    let (every_hours, keep) = present
        .as_deref()
        .map_or((EVERY_HOURS_DEFAULT, Some(KEEP_DEFAULT)), |it| (it.every_hours, it.keep));
    let request = SetBackupSchedule {
        every_hours: update.every_hours.unwrap_or(every_hours),
        keep: update.keep.or(keep).filter(|keep| *keep > 0),
        destination: same_destination.map_or(destination, |it| &it.destination).clone(),
        store,
        log: update.log,
    };
    decide_backup_schedule(reader, caller, &request)
}
