//! Notices that another timeline in the backup location advances, such as that of a restore that
//! somebody rehearses with the same schedule (ADR 0108).

use std::cmp::Reverse;

use strongroom_backup_format::BackupFileHeader;
use strongroom_model::{BackupProgress, LogCopyStep};
use strongroom_node::{core::NodeCore, membership::restore::ancestry};
use strongroom_storage_targets::{SegmentFolder, StorageLocationError};

use super::{forks::BackupLocationSurvey, store::OwnTimeline};

/// The number of other timelines whose log an inspection lists.
const LISTED_LOGS_MAX: usize = 8;

/// Returns the step that reports another timeline with a file from after this cluster's own timeline
/// began, and after the last acknowledgement.
pub(super) async fn find_other_writer(
    core: &NodeCore,
    timeline: &OwnTimeline,
    survey: &BackupLocationSurvey,
    progress: &BackupProgress,
) -> anyhow::Result<Option<LogCopyStep>> {
    if !progress.findings.other_writer.is_empty() {
        return Ok(None);
    }
    let began_ms = if progress.timelines.forks.is_empty() {
        let secrets = core.lifecycle.secrets();
        let earlier = secrets.as_ref().and_then(|it| it.cluster.earlier_histories.last());
        let restored = |it| core.replica.state.read(|tables| ancestry::restored_at(tables, it));
        earlier.map(restored).transpose()?.map_or(0, |time| time.0)
    } else {
        survey.own_backups.values().map(|it| it.created_ms()).min().unwrap_or(u64::MAX)
    };
    let since_ms = began_ms.max(progress.findings.acknowledged_ms);

    let mut others = Vec::from_iter(survey.other_timelines.values());
    others.sort_by_key(|header| Reverse(header.created_ms()));
    for header in others.into_iter().take(LISTED_LOGS_MAX) {
        if header.created_ms() > since_ms || end_of_log_ms(timeline, header).await? > since_ms {
            let timeline = header.branch().to_owned();
            return Ok(Some(LogCopyStep::OtherWriter { timeline, audit_size: survey.audit_size }));
        }
    }
    Ok(None)
}

/// Returns the time of the last segment after another timeline's backup, or 0 if none can be read.
async fn end_of_log_ms(
    timeline: &OwnTimeline,
    backup: &BackupFileHeader,
) -> Result<u64, StorageLocationError> {
    let folder = SegmentFolder::new(&timeline.location, &backup.history, backup.branch());
    let known = timeline.other_logs.lock().get(backup.branch()).copied();
    let log = match known {
        Some((file, _)) => folder.list_from(file.first).await?,
        None => folder.list(backup.index).await?,
    };
    let last = log.files.into_iter().max_by_key(|file| file.last);
    let mut time_ms = known.map_or(0, |(_, time_ms)| time_ms);
    if let Some(file) = last.filter(|file| known.is_none_or(|(known, _)| known != *file))
        && let Ok(segment) = timeline.read_segment_beside(backup, file).await
    {
        time_ms = segment.header.time_ms;
        timeline.other_logs.lock().insert(backup.branch().to_owned(), (file, time_ms));
    }
    Ok(time_ms)
}
