//! Validates, sets and shows the backup schedule.

use strongroom_audit::Operation;
use strongroom_base::SealEpoch;
use strongroom_crypto::SecretBytes;
use strongroom_jobs::backup::probe::{self, LocationPurpose, ProbeTarget};
use strongroom_model::{
    self as model, AuthenticatedCaller, BackupSchedule, BackupScheduleChange,
    ContinuousBackupUpdate, DecisionContext, DecisionOutcome, ObjectStoreAccess, ReadError,
    ScheduledBackups, SetBackupSchedule, UpdateBackupSchedule,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read, require_permission},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    replica::allowed_location::{LocationError, open_backup_location},
};
use strongroom_operations::Reason;
use strongroom_wire::v1;
use tonic::Status;

/// Maximum interval between scheduled backups: one year.
const INTERVAL_HOURS_MAX: u32 = 8_760;
/// Maximum number of backups that a schedule can keep. The backup location may contain other files
/// too.
const KEEP_MAX: u32 = 1_000;
/// Maximum length of a destination, an endpoint, a region or a credential.
const TEXT_BYTES_MAX: usize = 1_024;
/// Maximum size of an object store's CA certificates.
const CA_BYTES_MAX: usize = 32 * 1_024;

/// A validated request to replace or update the backup schedule.
pub(super) enum BackupScheduleRequest {
    Replace(SetBackupSchedule),
    Update(UpdateBackupSchedule),
}

impl BackupScheduleRequest {
    /// Validates the interval, the number of backups to keep and the object store settings of a
    /// `SetBackupSchedule` request.
    pub(super) fn from_request(request: v1::SetBackupScheduleRequest) -> Result<Self, Status> {
        if let Some(update) = request.update {
            let v1::BackupScheduleUpdate {
                every_hours,
                keep,
                destination,
                object_store,
                continuous,
                hold_new_material,
                keep_log_hours,
            } = update;
            let store =
                parse_store_access(destination.as_deref().unwrap_or_default(), object_store)?;
            require_valid_schedule_limits(every_hours, keep)?;
            let log = ContinuousBackupUpdate { continuous, hold_new_material, keep_log_hours };
            return Ok(Self::Update(UpdateBackupSchedule {
                every_hours,
                keep,
                destination,
                store,
                log,
            }));
        }
        let schedule =
            request.schedule.ok_or_else(|| errors::invalid_argument("schedule", "is required"))?;
        let v1::BackupSchedule {
            every_hours,
            keep,
            destination,
            object_store,
            continuous,
            hold_new_material,
            keep_log_hours,
        } = schedule;
        let store = parse_store_access(&destination, object_store)?;
        require_valid_schedule_limits(Some(every_hours), Some(keep))?;
        Ok(Self::Replace(SetBackupSchedule {
            every_hours,
            keep: Some(keep).filter(|keep| *keep > 0),
            destination,
            store,
            log: ContinuousBackupUpdate { continuous, hold_new_material, keep_log_hours },
        }))
    }

    /// Authorises the caller, then refuses a backup location that is invalid, or that this node's
    /// configuration does not allow.
    pub(super) async fn require_allowed_location(
        &self,
        core: &NodeCore,
        caller: &UnverifiedCaller,
    ) -> Result<(), Status> {
        // Authorise first, so that other callers can't learn from the errors what the configuration
        // allows.
        require_permission(core, caller, Operation::SetBackupSchedule).await?;
        match self {
            Self::Replace(SetBackupSchedule { destination, store, .. })
            | Self::Update(UpdateBackupSchedule {
                destination: Some(destination), store, ..
            }) => require_allowed_location(core, destination, store.as_ref()),
            Self::Update(UpdateBackupSchedule { store: Some(_), .. }) => {
                Err(errors::invalid_argument("destination", "is required with object_store"))
            }
            Self::Update(_) => Ok(()),
        }
    }

    /// Tests the backup location, and commits the schedule.
    pub(super) async fn probe_and_commit(
        &self,
        core: &NodeCore,
        caller: &UnverifiedCaller,
    ) -> Result<v1::SetBackupScheduleResponse, Status> {
        // Do a dry run first, so that no node contacts a location before the change has its
        // approval.
        let dry_run = read(core, caller, Operation::SetBackupSchedule, None, |ctx, by| {
            Ok(Ok(self.decide(ctx, by)?.result.ok()))
        });
        let problem = match dry_run.await? {
            Some(change) => {
                let is_named =
                    !matches!(self, Self::Update(update) if update.destination.is_none());
                probe_new_backup_location(core, caller, &change, is_named).await?
            }
            None => Some("it was approved during this call, and was not tried".to_owned()),
        };
        let change =
            commit(core, caller, RequestEffect::Schedule, |ctx, by, _| self.decide(ctx, by))
                .await?;
        let changed = change.changed_settings().into_iter().map(|(name, before, after)| {
            v1::ChangedSetting { name: name.to_owned(), before, after }
        });
        Ok(v1::SetBackupScheduleResponse {
            problem: problem.unwrap_or_default(),
            changed: changed.collect(),
        })
    }

    /// Computes the change to the backup schedule, including its access check, without committing
    /// it.
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
        by: &AuthenticatedCaller,
    ) -> Result<DecisionOutcome<BackupScheduleChange>, ReadError> {
        match self {
            Self::Replace(requested) => model::set_backup_schedule(ctx, by, requested),
            Self::Update(requested) => model::update_backup_schedule(ctx, by, requested),
        }
    }
}

/// Has the leader test the backup location of a changed schedule, and returns the problem if it
/// does not work. A directory becomes a store only if the request has named it.
async fn probe_new_backup_location(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    change: &BackupScheduleChange,
    is_named: bool,
) -> Result<Option<String>, Status> {
    /// Describes a backup schedule's location and credentials, so that the leader can test them.
    fn backup_probe_target(schedule: &BackupSchedule) -> ProbeTarget<'_> {
        ProbeTarget {
            url: &schedule.destination,
            store: schedule.store.as_ref(),
            purpose: LocationPurpose::Backups,
            creates_store: false,
        }
    }
    let creates_store = is_named && change.after.store.is_none();
    let new = ProbeTarget { creates_store, ..backup_probe_target(&change.after) };
    let in_force = change.before.as_deref().filter(|before| before.history == change.after.history);
    let present = in_force.map(backup_probe_target);
    if change.disables_copy_or_hold()
        && !creates_store
        && present.is_some_and(|present| present.is_same(&new))
    {
        return Ok(None);
    }
    probe::probe_before_change(core, new, present, caller.deadline().0).await
}

/// Refuses a backup schedule whose interval, or number of backups to keep, is out of range.
fn require_valid_schedule_limits(
    every_hours: Option<u32>,
    keep: Option<u32>,
) -> Result<(), Status> {
    if every_hours.is_some_and(|hours| !(1..=INTERVAL_HOURS_MAX).contains(&hours)) {
        return Err(errors::invalid_argument("every_hours", "must be from 1 to 8760"));
    }
    if keep > Some(KEEP_MAX) {
        return Err(errors::invalid_argument("keep", "must be at most 1000"));
    }
    Ok(())
}

/// Refuses a backup location that this node would not write to. The other nodes are assumed to have
/// the same configuration.
fn require_allowed_location(
    core: &NodeCore,
    destination: &str,
    store: Option<&ObjectStoreAccess>,
) -> Result<(), Status> {
    let location = open_backup_location(&core.config, destination, store);
    location.map(drop).map_err(|error| match error {
        LocationError::Form | LocationError::Keys => {
            errors::invalid_argument("destination", &error.to_string())
        }
        LocationError::Access(_) => errors::invalid_argument("object_store", &error.to_string()),
        LocationError::Directory | LocationError::Http => {
            errors::precondition(Reason::BackupPlaceRefused, format!("the destination {error}"))
        }
    })
}

/// Converts the backup schedule and its status to a response, without the secret access key.
pub(super) fn schedule_response(
    scheduled: Option<&ScheduledBackups>,
    rekeyed: Option<SealEpoch>,
) -> v1::GetBackupScheduleResponse {
    let Some(scheduled) = scheduled else { return v1::GetBackupScheduleResponse::default() };
    let (schedule, runs): (&BackupSchedule, _) = (&scheduled.schedule, &scheduled.runs);
    let store = schedule.store.as_ref().map(object_store_without_secret);
    let last = runs.last.as_ref();
    let progress = &scheduled.progress;
    let has_problem = (progress.is_copying_log() && progress.failing)
        || progress.has_gap()
        || progress.unreachable;
    let only_if = |is_shown: bool, text: &str| if is_shown { text } else { "" }.to_owned();
    let fork =
        if runs.fork.is_empty() { "it was found under an earlier schedule" } else { &runs.fork };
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
            last_ms: last.map_or(0, |last| last.started_at.0),
            last_name: last.map(|last| last.name.clone()).unwrap_or_default(),
            last_bytes: last.map_or(0, |last| last.bytes),
            failures: runs.failures,
            failed_ms: runs.last_failure_at.0,
            problem: runs.problem.clone(),
            next_ms: scheduled.next_attempt(rekeyed).map_or(0, |next| next.0),
            last_seal_epoch: last.and_then(|last| last.seal_epoch).map_or(0, |epoch| epoch.0),
            last_needs_earlier_shares: last.is_some_and(|last| last.seal_epoch < rekeyed),
            not_deleted: runs.deletion_problem.clone(),
            restorable_index: if progress.has_chain() {
                progress.copied.max(progress.base.index).0
            } else {
                0
            },
            log_problem: only_if(has_problem, &runs.log_problem),
            mended_problem: only_if(
                !has_problem && runs.log_problem != runs.fork,
                &runs.log_problem,
            ),
            branch: progress.timelines.own_timeline_id(),
            fork: only_if(progress.timelines.has_unacknowledged_fork, fork),
            unerased: match runs.unerased.as_str() {
                "" => only_if(
                    runs.has_replaced_secrets,
                    strongroom_jobs::backup::REPLACED_SECRETS_WARNING,
                ),
                deleted => deleted.to_owned(),
            },
            stored_index: progress.last_index_in_location().0,
            oldest_ms: strongroom_jobs::backup::oldest_restore_point_ms(runs).unwrap_or(0),
            vanished_restore_points: progress.findings.vanished_restore_points,
            other_writer: progress.findings.other_writer.clone(),
            hold_awaits_segment: progress.hold_awaits_segment,
            destruction_obstacle: (runs.destruction.hold.as_ref())
                .map(model::DestructionHold::full_description)
                .unwrap_or_default(),
            purge: runs.purge.as_ref().map(strongroom_jobs::backup::purge_message),
        }),
        ..Default::default()
    }
}

/// Checks the lengths of a destination and its object store settings, and converts the settings.
pub(crate) fn parse_store_access(
    destination: &str,
    object_store: Option<v1::ObjectStore>,
) -> Result<Option<ObjectStoreAccess>, Status> {
    let invalid = errors::invalid_argument;
    // Move the secret key into protected memory first, so that it is wiped on every path.
    let store = object_store.map(|store| ObjectStoreAccess {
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
        // The approver and every reader of the settings would see it.
        if store.ca.contains("PRIVATE KEY") {
            return Err(invalid("ca", "must have no private key"));
        }
    }
    Ok(store)
}

/// Converts an object store's settings to the gRPC message, with the secret access key left empty.
pub(crate) fn object_store_without_secret(store: &ObjectStoreAccess) -> v1::ObjectStore {
    v1::ObjectStore {
        endpoint: store.endpoint.clone(),
        region: store.region.clone(),
        access_key_id: store.access_key_id.clone(),
        secret_access_key: String::new(),
        ca: store.ca.clone(),
    }
}
