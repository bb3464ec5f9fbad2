//! The schedule of backups, between messages and decisions.

use strongroom_base::SealEpoch;
use strongroom_crypto::SecretBytes;
use strongroom_model::{
    BackupSchedule, ExtraBackup, LogChange, ScheduledBackups, SetBackupSchedule, StoreAccess,
};
use strongroom_wire::v1;
use tonic::Status;

use strongroom_node::{
    commit::errors,
    core::Core,
    jobs::backup::{PlaceError, open_place},
};

/// Hours of a year.
const HOURS_MAX: u32 = 8_760;
/// Backups that can be kept. A place can have other files, too.
const KEEP_MAX: u32 = 1_000;
/// Bytes of a destination, an endpoint, a region, or a key.
const TEXT_BYTES_MAX: usize = 1_024;
/// Bytes of certificates.
const CA_BYTES_MAX: usize = 32 * 1_024;

/// Checks a request.
pub(super) fn wanted(request: v1::SetBackupScheduleRequest) -> Result<SetBackupSchedule, Status> {
    let invalid = errors::invalid_argument;
    let schedule = request.schedule.ok_or_else(|| invalid("schedule", "is required"))?;
    let v1::BackupSchedule {
        every_hours,
        keep,
        destination,
        object_store,
        continuous,
        hold_new_material,
        keep_log_hours,
    } = schedule;
    let store = place(&destination, object_store)?;
    if !(1..=HOURS_MAX).contains(&every_hours) {
        return Err(invalid("every_hours", "must be from 1 to 8760"));
    }
    if keep > KEEP_MAX {
        return Err(invalid("keep", "must be at most 1000"));
    }
    Ok(SetBackupSchedule {
        every_hours,
        keep: Some(keep).filter(|keep| *keep > 0),
        destination,
        store,
        log: LogChange { continuous, hold_new_material, keep_log_hours },
    })
}

/// Refuses a place that this node would not write to. The others have the same configuration.
pub(super) fn require_place(core: &Core, wanted: &SetBackupSchedule) -> Result<(), Status> {
    let place = open_place(&core.config.backup, &wanted.destination, wanted.store.as_ref());
    place.map(drop).map_err(|error| match error {
        PlaceError::Form | PlaceError::Keys => {
            errors::invalid_argument("destination", &error.to_string())
        }
        PlaceError::Access(_) => errors::invalid_argument("object_store", &error.to_string()),
        PlaceError::Directory | PlaceError::Http => {
            errors::precondition("BACKUP_PLACE_REFUSED", format!("the destination {error}"))
        }
    })
}

/// What a caller sees of the schedule: everything but the secret key.
pub(super) fn shown(
    scheduled: Option<&ScheduledBackups>,
    rekeyed: Option<SealEpoch>,
) -> v1::GetBackupScheduleResponse {
    let Some(scheduled) = scheduled else { return v1::GetBackupScheduleResponse::default() };
    let (schedule, runs): (&BackupSchedule, _) = (&scheduled.schedule, &scheduled.runs);
    let store = schedule.store.as_ref().map(without_secret);
    let last = runs.last.as_ref();
    let progress = &scheduled.progress;
    let has_problem =
        progress.copies() && (progress.failing || progress.extra_backup == Some(ExtraBackup::Gap));
    v1::GetBackupScheduleResponse {
        schedule: Some(v1::BackupSchedule {
            every_hours: schedule.every_hours,
            keep: schedule.keep.unwrap_or(0),
            destination: schedule.destination.clone(),
            object_store: store,
            continuous: Some(progress.options.continuous),
            hold_new_material: Some(progress.options.hold_new_material),
            keep_log_hours: Some(progress.options.keep_log_hours.unwrap_or(0)),
        }),
        backups: Some(v1::ScheduledBackups {
            last_ms: last.map_or(0, |last| last.began.0),
            last_name: last.map(|last| last.name.clone()).unwrap_or_default(),
            last_bytes: last.map_or(0, |last| last.bytes),
            failures: runs.failures,
            failed_ms: runs.failed.0,
            problem: runs.problem.clone(),
            next_ms: scheduled.next_attempt(rekeyed).map_or(0, |next| next.0),
            last_seal_epoch: last.and_then(|last| last.seal_epoch).map_or(0, |epoch| epoch.0),
            last_needs_earlier_shares: last.is_some_and(|last| last.seal_epoch < rekeyed),
            not_deleted: runs.not_deleted.clone(),
            restorable_index: if progress.has_chain() {
                progress.copied.max(progress.base.index).0
            } else {
                0
            },
            log_problem: if has_problem { runs.log_problem.clone() } else { String::new() },
        }),
        ..Default::default()
    }
}

/// Checks the sizes of what names a place.
pub(crate) fn place(
    destination: &str,
    object_store: Option<v1::ObjectStore>,
) -> Result<Option<StoreAccess>, Status> {
    let invalid = errors::invalid_argument;
    // The secret key is wiped however this ends.
    let store = object_store.map(|store| StoreAccess {
        endpoint: store.endpoint,
        region: store.region,
        ca: store.ca,
        access_key_id: store.access_key_id,
        secret_access_key: SecretBytes::take_from(store.secret_access_key.into_bytes()),
    });
    if destination.len() > TEXT_BYTES_MAX {
        return Err(invalid("destination", "must be at most 1024 bytes long"));
    }
    if let Some(store) = &store {
        let texts = [
            ("endpoint", store.endpoint.len(), TEXT_BYTES_MAX),
            ("region", store.region.len(), TEXT_BYTES_MAX),
            ("access_key_id", store.access_key_id.len(), TEXT_BYTES_MAX),
            ("secret_access_key", store.secret_access_key.len(), TEXT_BYTES_MAX),
            ("ca", store.ca.len(), CA_BYTES_MAX),
        ];
        if let Some((field, ..)) = texts.iter().find(|(_, bytes, max)| bytes > max) {
            return Err(invalid(field, "is too long"));
        }
    }
    Ok(store)
}

pub(crate) fn without_secret(store: &StoreAccess) -> v1::ObjectStore {
    v1::ObjectStore {
        endpoint: store.endpoint.clone(),
        region: store.region.clone(),
        access_key_id: store.access_key_id.clone(),
        secret_access_key: String::new(),
        ca: store.ca.clone(),
    }
}
