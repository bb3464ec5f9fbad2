//! The calls that show and set the audit log's retention limits and archive.

use strongroom_audit::Operation;
use strongroom_base::AuditSequence;
use strongroom_jobs::backup::probe::{self, LocationPurpose, ProbeTarget};
use strongroom_model::{self as model, AuditArchive, AuditRetentionLimits, AuditRetentionState};
use strongroom_node::{
    cluster::setup,
    commit::{
        attempt::{RequestEffect, commit, read, require_permission},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    monitoring::audit_sample::RetainedAuditRange,
    replica::allowed_location::{LocationError, open_archive_location},
};
use strongroom_operations::Reason;
use strongroom_state::{TablesError, window};
use strongroom_wire::v1;
use tonic::Status;

use super::AuditService;
use crate::services::{
    backup::schedule::{object_store_without_secret, parse_store_access},
    handler::HandlerError,
};

/// Reads the audit log's retention and archive settings, if the caller is allowed to perform
/// `operation`.
pub(super) async fn read_audit_retention(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    operation: Operation,
) -> Result<AuditRetentionState, Status> {
    read(core, caller, operation, None, |ctx, by| {
        match model::check_operation_allowed(ctx, by, operation, None)? {
            Ok(()) => model::read_audit_retention_state(ctx).map(Ok),
            Err(refusal) => Ok(Err(refusal)),
        }
    })
    .await
}

impl AuditService {
    /// Returns the audit log's retention limits, its archive without the secret key, and the range
    /// of events that the nodes store.
    pub(super) async fn get_audit_settings(
        &self,
        caller: UnverifiedCaller,
        _: v1::GetAuditSettingsRequest,
    ) -> Result<v1::GetAuditSettingsResponse, HandlerError> {
        let core = &self.core;
        let retention_state =
            read_audit_retention(core, &caller, Operation::GetAuditSettings).await?;
        let read = core.replica.state.read(|tables| {
            let window = RetainedAuditRange::estimate(tables)?;
            Ok::<_, TablesError>((
                window,
                strongroom_state::audit_leaf(tables, AuditSequence(window.start))?,
            ))
        });
        let (window, first) = read.map_err(|error| errors::internal(&error))?;
        Ok(v1::GetAuditSettingsResponse {
            retention: retention_state.retention().map(|(retention, _)| v1::AuditRetention {
                max_age_seconds: retention.max_age_ms.unwrap_or(0) / 1000,
                max_bytes: retention.max_bytes.unwrap_or(0),
                discard_unarchived: retention.discard_unarchived,
            }),
            retention_rests: retention_state.retention().is_some_and(|(_, is_paused)| is_paused),
            archive: retention_state.archive().map(|(archive, _)| v1::AuditArchive {
                destination: archive.destination.clone(),
                object_store: archive.store.as_ref().map(object_store_without_secret),
            }),
            archive_rests: retention_state.archive().is_some_and(|(_, is_paused)| is_paused),
            archive_problem: retention_state.archive_problem().to_owned(),
            forked: retention_state.is_forked(),
            awaits_archive: retention_state.awaits_archive(),
            first_sequence: window.start,
            first_committed_ms: first.map_or(0, |leaf| leaf.committed_at.0),
            unarchived_sequence: window.unarchived,
            next_sequence: window.end,
            retained_bytes: window.bytes(),
            archive_folder: retention_state.history.to_string(),
            retention_is_default: retention_state.has_default_retention(),
            default_max_bytes: setup::disk_room(core)
                .and_then(|room| retention_state.default_max_bytes(room))
                .unwrap_or(0),
            prunes_only_for_space: retention_state.prunes_only_for_space(),
            archive_is_default: retention_state.has_default_archive(),
        })
    }

    /// Validates and commits the age and size beyond which the nodes prune audit events. Without
    /// any limit, nothing is pruned.
    pub(super) async fn set_audit_retention(
        &self,
        caller: UnverifiedCaller,
        request: v1::SetAuditRetentionRequest,
    ) -> Result<v1::SetAuditRetentionResponse, HandlerError> {
        let v1::SetAuditRetentionRequest { retention: requested, use_default } = request;
        let v1::AuditRetention { max_age_seconds, max_bytes, discard_unarchived } =
            requested.unwrap_or_default();
        let limit = |value: u64| Some(value).filter(|value| *value > 0);
        let (max_age_ms, max_bytes) =
            (limit(max_age_seconds.saturating_mul(1000)), limit(max_bytes));
        let has_limit = max_age_ms.or(max_bytes).is_some();
        let problems = [
            (max_age_ms.is_some_and(|ms| ms < 60_000), "max_age_seconds", "must be at least 60"),
            (
                max_bytes.is_some_and(|bytes| bytes < 1 << 20),
                "max_bytes",
                "must be at least 1048576",
            ),
            (discard_unarchived && !has_limit, "discard_unarchived", "needs a limit"),
            (use_default && requested.is_some(), "use_default", "can't be given with a retention"),
        ];
        if let Some((_, field, problem)) = problems.into_iter().find(|it| it.0) {
            return Err(errors::invalid_argument(field, problem).into());
        }
        let requested = (!use_default).then_some(AuditRetentionLimits {
            max_age_ms,
            max_bytes,
            discard_unarchived,
        });
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_audit_retention(ctx, by, requested)
        })
        .await?;
        Ok(v1::SetAuditRetentionResponse { unchanged: caller.changed_nothing() })
    }

    /// Validates, tests and commits the location of the audit archive, or removes the archive.
    /// Returns the problem if the test failed.
    pub(super) async fn set_audit_archive(
        &self,
        caller: UnverifiedCaller,
        request: v1::SetAuditArchiveRequest,
    ) -> Result<v1::SetAuditArchiveResponse, HandlerError> {
        let core = &self.core;
        let first_sequence = window::first_unarchived(&core.replica.state.latest())
            .map_err(|error| errors::internal(&error))?;
        let checked = |v1::AuditArchive { destination, object_store }| {
            parse_store_access(&destination, object_store).map(|store| AuditArchive {
                destination,
                store,
                first_sequence,
            })
        };
        let requested = request.archive.map(checked).transpose()?;
        if let Some(AuditArchive { destination, store, .. }) = &requested {
            // Authorise first, so that other callers can't learn from the errors what the
            // configuration allows.
            require_permission(core, &caller, Operation::SetAuditArchive).await?;
            open_archive_location(&core.config, destination, store.as_ref()).map_err(|error| {
                match error {
                    LocationError::Form | LocationError::Keys => {
                        errors::invalid_argument("destination", &error.to_string())
                    }
                    LocationError::Access(_) => {
                        errors::invalid_argument("object_store", &error.to_string())
                    }
                    LocationError::Directory | LocationError::Http => errors::precondition(
                        Reason::ArchivePlaceRefused,
                        error.to_archive_message(),
                    ),
                }
            })?;
        }
        if requested.is_none() {
            let feeds = super::feeds::read_feeds(core, &caller, Operation::SetAuditArchive).await?;
            let start = window::first_unpruned(&core.replica.state.latest())
                .map_err(|error| errors::internal(&error))?;
            if let Some(name) = feeds
                .iter()
                .find(|feed| feed.row.progress.next_sequence < start)
                .map(|it| &it.row.target.name)
            {
                let message = format!(
                    "the feed {name} still needs events that only the archive has: wait, or delete it"
                );
                return Err(errors::precondition(Reason::ArchiveInUse, message).into());
            }
        }
        let requested = requested.as_ref();
        let problem = probe_archive(core, &caller, requested).await?;
        commit(core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_audit_archive(ctx, by, requested)
        })
        .await?;
        Ok(v1::SetAuditArchiveResponse { problem: problem.unwrap_or_default() })
    }
}

/// Has the leader test a new archive location, and returns the problem if it doesn't work. The
/// location is contacted only if the change would be allowed.
async fn probe_archive(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    requested: Option<&AuditArchive>,
) -> Result<Option<String>, Status> {
    /// Describes an audit archive's location and credentials, so that the leader can test them.
    fn archive_probe_target(archive: &AuditArchive) -> ProbeTarget<'_> {
        let (url, store) = (&archive.destination, archive.store.as_ref());
        ProbeTarget { url, store, purpose: LocationPurpose::Archive, creates_store: false }
    }
    let Some(new) = requested.map(archive_probe_target) else { return Ok(None) };
    let dry_run = read(core, caller, Operation::SetAuditArchive, None, |ctx, by| {
        let is_allowed = model::set_audit_archive(ctx, by, requested)?.result.is_ok();
        Ok(Ok(is_allowed.then_some(model::read_audit_retention_state(ctx)?)))
    });
    let Some(retention_state) = dry_run.await? else {
        return Ok(Some("it was approved during this call, and was not tried".to_owned()));
    };
    let current = retention_state
        .archive()
        .filter(|(_, is_paused)| !is_paused)
        .map(|(archive, _)| archive_probe_target(archive));
    let new = ProbeTarget { creates_store: true, ..new };
    probe::probe_before_change(core, new, current, caller.deadline().0).await
}
