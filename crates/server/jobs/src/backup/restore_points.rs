//! Notices that automatic backups have disappeared, although retention has not deleted them (ADR
//! 0108).

use std::collections::{BTreeMap, BTreeSet};

use strongroom_model::{BackupBeforeFork, BackupRuns, LogCopyStep};
use strongroom_storage_targets::{StorageLocationError, name::backup_name_time_ms};

use super::{
    forks::BackupLocationSurvey,
    retention::{is_automatic_backup_name, is_scheduled_backup_name},
    store::OwnTimeline,
};

/// Compares the `recorded` restore points with a survey, and returns the step that records a
/// difference. `being_written` is this leader's newest backup, which its own attempt records.
pub(super) fn compare_restore_points(
    survey: &BackupLocationSurvey,
    recorded: &[String],
    keep: Option<u32>,
    being_written: Option<&str>,
) -> Option<LogCopyStep> {
    let unreadable = survey.unreadable_backups.keys().filter(|name| recorded.contains(name));
    let mut present = Vec::from_iter(survey.own_backups.keys().chain(unreadable).cloned());
    present.retain(|name| is_automatic_backup_name(name));
    present.sort_by_cached_key(|name| backup_name_time_ms(name));

    // A leader can stop after it has pruned, and before it has recorded that.
    let recent =
        recorded.iter().rev().take(2).map(|name| backup_name_time_ms(name)).min().flatten();
    let has_unrecorded_run =
        present.iter().any(|name| !recorded.contains(name) && backup_name_time_ms(name) >= recent);
    let scheduled = present.iter().filter(|name| is_scheduled_backup_name(name)).count();
    let may_be_pruned = |name: &str| {
        has_unrecorded_run
            && (!is_scheduled_backup_name(name)
                || keep.is_some_and(|keep| scheduled >= keep as usize))
    };
    let mut vanished = Vec::from_iter(recorded.iter().filter(|it| !present.contains(it)).cloned());
    let is_any_missing = !vanished.is_empty();
    vanished.retain(|name| !may_be_pruned(name));

    present.retain(|name| recorded.contains(name) || Some(&**name) != being_written);
    let is_any_new = recorded.len() < present.len().min(BackupRuns::RESTORE_POINTS_MAX);
    (is_any_missing || is_any_new).then_some(LogCopyStep::RestorePoints { present, vanished })
}

/// Returns the step that records backups from before a fork that are no longer listed.
///
/// `backup remove-branch` deletes a timeline from its end. So a backup has vanished if later files
/// of its timeline are still there, and these may be useless without it.
pub(super) async fn find_gone_before_forks(
    timeline: &OwnTimeline,
    survey: &BackupLocationSurvey,
    recorded: &[BackupBeforeFork],
) -> Result<Option<LogCopyStep>, StorageLocationError> {
    let listed = BTreeSet::from_iter(survey.listed_files.iter().map(|file| &file.name));
    let (mut gone, mut vanished) = (Vec::new(), Vec::new());
    let mut log_ends = BTreeMap::new();
    for BackupBeforeFork { name, branch, index } in
        recorded.iter().filter(|it| !listed.contains(&it.name))
    {
        if !log_ends.contains_key(branch) {
            let log = timeline.segment_folder_of(branch).list(*index).await?;
            log_ends.insert(branch, log.files.iter().map(|file| file.last).max());
        }
        let newest_backup = survey.other_timelines.get(branch).map(|header| header.index);
        gone.push(name.clone());
        vanished.extend((log_ends[branch].max(newest_backup) > Some(*index)).then(|| name.clone()));
    }
    Ok((!gone.is_empty()).then_some(LogCopyStep::GoneBeforeFork { gone, vanished }))
}

/// Returns the time of the oldest recorded restore point, in Unix milliseconds.
#[must_use]
pub fn oldest_restore_point_ms(runs: &BackupRuns) -> Option<u64> {
    runs.restore_points.iter().filter_map(|name| backup_name_time_ms(name)).min()
}

#[cfg(test)]
mod tests {
    use strongroom_storage_targets::name;

    use super::*;

    fn names(hours: &[u64]) -> Vec<String> {
        let name =
            |hour: &u64| name::new_backup_name(name::SCHEDULED_PREFIX, hour * 3_600_000, [0; 4]);
        hours.iter().map(name).collect()
    }

    /// Returns the points to record, and those that have vanished, under `--keep 3`.
    fn compare(recorded: &[u64], listed: &[u64]) -> Option<[Vec<String>; 2]> {
        let mut survey = BackupLocationSurvey::default();
        survey.own_backups.extend(names(listed).into_iter().map(|name| (name, <_>::default())));
        match compare_restore_points(&survey, &names(recorded), Some(3), Some(&names(&[9])[0]))? {
            LogCopyStep::RestorePoints { present, vanished } => Some([present, vanished]),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_missing_backup_has_vanished_unless_an_unrecorded_run_may_have_pruned_it() {
        assert_eq!(compare(&[1, 2, 3], &[1, 2, 3]), None);
        assert_eq!(compare(&[1, 2, 3], &[1, 2, 3, 9]), None);
        assert_eq!(compare(&[], &[1, 2]), Some([names(&[1, 2]), vec![]]));
        assert_eq!(compare(&[1, 2, 3], &[]), Some([vec![], names(&[1, 2, 3])]));
        assert_eq!(compare(&[1, 2, 3], &[2, 3]), Some([names(&[2, 3]), names(&[1])]));
        assert_eq!(compare(&[1, 2, 3], &[2, 3, 4]), Some([names(&[2, 3, 4]), vec![]]));
        assert_eq!(compare(&[1, 2, 3], &[3, 4]), Some([names(&[3, 4]), names(&[1, 2])]));
    }
}
