//! Deletes the oldest scheduled backups, and the copied log before them.
//!
//! A file is deleted only if it is on this cluster's current timeline, its header has been read,
//! and a survey has just found no other writer there. Files are ordered by log index, because a
//! clock can be wrong. The caller has just read back a newer backup completely, and that one is
//! always kept.
//!
//! Extra backups, which are all that come before their time, don't count towards the number to keep.
//! Neither load nor requests can therefore push out older backups. Extras are deleted with the log
//! around them, or when there are more of them than that number.

use std::{cmp::Reverse, ops::RangeInclusive};

use futures::future::join_all;
use strongroom_base::UnixMillis;
use strongroom_storage_targets::{
    SegmentError, SegmentFile, SegmentFolder, StorageLocationError, name,
};

use super::{forks::BackupLocationSurvey, store::OwnTimeline};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Number of segments that are deleted concurrently.
const CONCURRENT_DELETIONS: usize = 16;

/// How many backups, and how much of the copied log, to keep.
#[derive(Clone, Copy)]
pub(super) struct BackupRetention {
    /// Number of the newest scheduled backups to keep, or `None` for all.
    pub(super) backups: Option<u32>,
    /// Hours of the log to keep, or `None` for everything since the oldest kept backup.
    pub(super) log_hours: Option<u32>,
    /// The time from which ages are measured.
    pub(super) now: UnixMillis,
}

impl BackupRetention {
    pub(super) fn keeps_everything(self) -> bool {
        self.backups.is_none() && self.log_hours.is_none()
    }
}

/// The result of deleting old backups.
#[derive(Default)]
pub(super) struct BackupPruningOutcome {
    /// The names of the deleted backups.
    pub(super) deleted: Vec<String>,
    /// Why some old files may not have been deleted.
    pub(super) problem: Option<String>,
}

/// The backups and log segments that are no longer needed.
#[derive(Debug, PartialEq, Eq)]
struct BackupDeletionPlan<'a> {
    /// The file names of the backups to delete.
    backups: Vec<&'a str>,
    /// Segments that end at or before this log index may be deleted.
    log_through: u64,
    /// Segments up to this log index are deleted regardless of their age. Later ones are deleted
    /// only if they are older than `unreadable_since_ms`.
    unconditional_through: u64,
    /// The time of the oldest kept backup that can't be read, and whose log index is therefore
    /// unknown.
    unreadable_since_ms: Option<u64>,
    /// A backup that would be deleted if it could be read.
    unreadable_surplus_backup: Option<&'a str>,
    /// Log ranges that lead from a backup to an unreadable segment, with that segment's error. The
    /// segment may be the end of another timeline, so the files in these ranges are kept.
    uncertain_ranges: Vec<(RangeInclusive<u64>, &'a str)>,
}

/// Deletes the backups and segments that the retention no longer covers. A file that can't be read
/// or deleted does not stop the deletion of others.
pub(super) async fn prune_backups(
    timeline: &OwnTimeline,
    survey: &BackupLocationSurvey,
    retention: BackupRetention,
    newest: &str,
) -> BackupPruningOutcome {
    let refusal = |problem| BackupPruningOutcome { deleted: Vec::new(), problem: Some(problem) };
    if survey.has_fork() {
        let problem = "the backup location has files of another branch: upgrade all members";
        return refusal(problem.to_owned());
    }
    let Some(plan) = plan_backup_deletions(survey, retention, newest) else {
        return refusal(format!("{newest} is not listed yet"));
    };

    let mut pruned = BackupPruningOutcome {
        deleted: Vec::new(),
        problem: prune_log(timeline, survey, &plan).await,
    };
    // A node that is killed during a backup leaves an unfinished file behind.
    let is_old = |name: &str| {
        name::backup_name_time_ms(name).is_some_and(|time| time + DAY_MS < retention.now.0)
    };
    // The same holds for a segment. Its file goes with the log around it.
    let is_outdated_segment = |path: &&str| {
        let segment = name::finished_name(path).and_then(SegmentFolder::parse_path);
        segment.is_some_and(|(_, segment)| segment.last <= plan.log_through)
    };
    let mut names = plan.backups.clone();
    names.extend(survey.segments.others.iter().map(String::as_str).filter(is_outdated_segment));
    names.extend(
        survey
            .listed_files
            .iter()
            .map(|it| &*it.name)
            .filter(|it| is_unfinished_backup_name(it) && is_old(it)),
    );
    for name in names {
        match delete_from_backup_location(timeline, name).await {
            Ok(()) => {
                pruned.deleted.extend(is_automatic_backup_name(name).then(|| name.to_owned()))
            }
            Err(problem) => _ = pruned.problem.get_or_insert(problem),
        }
    }
    if let Some((_, problem)) = plan.uncertain_ranges.first() {
        pruned.problem.get_or_insert(format!(
            "{problem}. It may be the end of another branch, so the files that lead to it stay: \
             make it readable"
        ));
    }
    if let Some(name) = plan.unreadable_surplus_backup {
        let cause = &survey.unreadable_backups[name];
        pruned.problem.get_or_insert(format!("{name} stays, because it can't be read: {cause}"));
    }
    pruned
}

/// Works out which backups and log segments the retention no longer covers. Returns `None` if the
/// newest backup is not in the listing.
fn plan_backup_deletions<'a>(
    survey: &'a BackupLocationSurvey,
    retention: BackupRetention,
    newest: &str,
) -> Option<BackupDeletionPlan<'a>> {
    let newest_index = survey.own_backups.get(newest)?.index;
    let own = survey.own_backups.iter().map(|(name, header)| (header.index, name.as_str()));
    let mut own: Vec<_> = own
        .filter(|(index, name)| is_automatic_backup_name(name) && *index <= newest_index)
        .collect();
    own.sort_by_key(|(index, name)| Reverse((*name == newest, *index)));
    let (mut scheduled, extras): (Vec<_>, Vec<_>) =
        own.into_iter().partition(|(_, name)| is_scheduled_backup_name(name));
    let count = retention.backups.map_or(usize::MAX, |count| count.max(1) as usize);
    let staying =
        if is_scheduled_backup_name(newest) { count.min(scheduled.len()) } else { scheduled.len() };
    let mut outdated = scheduled.split_off(staying);

    // A backup that can't be read, for example in cold storage, can be ordered only by the time in
    // its name.
    let unreadable = survey
        .unreadable_backups
        .keys()
        .map(String::as_str)
        .filter(|it| is_scheduled_backup_name(it));
    let mut by_time: Vec<_> = scheduled.iter().map(|(_, name)| *name).chain(unreadable).collect();
    by_time.sort_by_key(|name| Reverse(name::backup_name_time_ms(name)));
    let (promised, surplus) = by_time.split_at(count.min(by_time.len()));
    let is_unreadable = |name: &&str| survey.unreadable_backups.contains_key(*name);

    let by_age = retention.log_hours.and_then(|hours| {
        let since = retention.now.0.saturating_sub(u64::from(hours) * HOUR_MS);
        let is_earlier = |name| name::backup_name_time_ms(name).is_some_and(|time| time <= since);
        scheduled.iter().chain(&extras).filter(|(_, name)| is_earlier(name)).map(|it| it.0).max()
    });
    let log_through = scheduled.last().map(|(index, _)| *index).max(by_age).unwrap_or(0);
    let doubtful = survey.unreadable_tips.iter().filter_map(|(last, problem)| {
        let indexes = survey.own_backups.values().map(|header| header.index);
        let first = indexes.filter(|index| index < last).max()?;
        let would_be_deleted =
            first < log_through && survey.segments.last_reachable_index(first) >= *last;
        would_be_deleted.then_some((first..=*last, problem.as_str()))
    });
    let mut plan = BackupDeletionPlan {
        uncertain_ranges: doubtful.collect(),
        backups: Vec::new(),
        log_through,
        unconditional_through: by_age.unwrap_or(0),
        unreadable_since_ms: promised
            .iter()
            .copied()
            .rfind(is_unreadable)
            .and_then(name::backup_name_time_ms),
        unreadable_surplus_backup: surplus.iter().copied().find(is_unreadable),
    };
    let is_passed = |(index, name): &(u64, &str)| {
        plan.may_delete_log_through(index + 1, name::backup_name_time_ms(name).unwrap_or(0))
    };
    // A surplus extra stays if it is the only way to the log after it, as after a gap. That depends
    // on which earlier backups stay, so the oldest extra is judged first.
    let reach = |from| survey.segments.last_reachable_index(from);
    let mut kept_indexes: Vec<u64> = scheduled.iter().map(|(index, _)| *index).collect();
    let mut outdated_extras = Vec::new();
    for (position, extra) in extras.iter().enumerate().rev() {
        let index = extra.0;
        let earlier = kept_indexes.iter().copied().filter(|earlier| *earlier <= index).max();
        let is_needed = reach(index) > index && earlier.is_none_or(|from| reach(from) < index);
        if is_passed(extra) || (position >= count && !is_needed) {
            outdated_extras.push(*extra);
        } else {
            kept_indexes.push(index);
        }
    }
    outdated.extend(outdated_extras.into_iter().rev());
    outdated.retain(|(index, _)| !plan.is_in_uncertain_range(*index));
    plan.backups = outdated.into_iter().map(|(_, name)| name).collect();
    Some(plan)
}

impl BackupDeletionPlan<'_> {
    /// Whether this log index may lead to an unreadable segment of another timeline, so that its
    /// files must be kept.
    fn is_in_uncertain_range(&self, index: u64) -> bool {
        self.uncertain_ranges.iter().any(|(entries, _)| entries.contains(&index))
    }

    /// Whether the log up to the entry with this index and time may be deleted.
    fn may_delete_log_through(&self, index: u64, time_ms: u64) -> bool {
        // Allow an hour's margin: file names use a node's clock, but segments use cluster time.
        let is_older =
            self.unreadable_since_ms.is_none_or(|since| time_ms.saturating_add(HOUR_MS) < since);
        index <= self.unconditional_through || (index <= self.log_through && is_older)
    }
}

/// Deletes old log segments, oldest first. Returns the first error, if any.
async fn prune_log(
    timeline: &OwnTimeline,
    survey: &BackupLocationSurvey,
    plan: &BackupDeletionPlan<'_>,
) -> Option<String> {
    let files: Vec<_> = survey
        .segments
        .files
        .iter()
        .copied()
        .filter(|it| it.last <= plan.log_through && !plan.is_in_uncertain_range(it.last))
        .collect();
    let mut problem = None;
    for files in files.chunks(CONCURRENT_DELETIONS) {
        let deletions: Vec<_> =
            files.iter().map(|file| prune_segment(timeline, plan, *file)).collect();
        let outcomes = join_all(deletions).await;
        let is_stuck =
            outcomes.iter().all(Result::is_err) && timeline.location.entries().await.is_err();
        let is_done = outcomes.contains(&Ok(false));
        problem = problem.or(outcomes.into_iter().find_map(Result::err));
        if is_done || is_stuck {
            break;
        }
    }
    problem
}

/// Deletes a log segment. Returns `false` if it is too new to delete.
async fn prune_segment(
    timeline: &OwnTimeline,
    plan: &BackupDeletionPlan<'_>,
    file: SegmentFile,
) -> Result<bool, String> {
    match timeline.segment_folder().header(file).await {
        Ok(header) if !plan.may_delete_log_through(file.last, header.time_ms) => return Ok(false),
        Err(error @ SegmentError::Unreadable { .. }) if file.bytes > 0 => {
            return Err(error.to_string());
        }
        _ => {}
    }
    delete_from_backup_location(timeline, &timeline.segment_folder().path(file))
        .await
        .map(|()| true)
}

/// Deletes a backup or log segment. A file that is already gone counts as deleted.
async fn delete_from_backup_location(timeline: &OwnTimeline, path: &str) -> Result<(), String> {
    match timeline.location.delete(path).await {
        Ok(()) | Err(StorageLocationError::NotFound { .. }) => Ok(()),
        Err(error) => Err(format!("{path}: {error}")),
    }
}

/// Whether this is the name of the temporary file that an interrupted automatic backup leaves
/// behind.
fn is_unfinished_backup_name(name: &str) -> bool {
    name::finished_name(name).is_some_and(is_automatic_backup_name)
}

/// Whether this is the name of a backup that a cluster created automatically, either scheduled or
/// extra.
pub(super) fn is_automatic_backup_name(name: &str) -> bool {
    is_scheduled_backup_name(name)
        || (name.starts_with(name::EXTRA_PREFIX) && name.ends_with(name::EXTENSION))
}

pub(super) fn is_scheduled_backup_name(name: &str) -> bool {
    name.starts_with(name::SCHEDULED_PREFIX) && name.ends_with(name::EXTENSION)
}

#[cfg(test)]
mod tests {
    use strongroom_backup_format::BackupFileHeader;

    use super::*;

    fn of_day(day: u64) -> String {
        name::new_backup_name(name::SCHEDULED_PREFIX, day * DAY_MS, [0; 4])
    }

    /// The backup of a day has ten times its number as index.
    fn place(readable: &[u64], unreadable: &[u64]) -> BackupLocationSurvey {
        let mut survey = BackupLocationSurvey::default();
        for day in readable {
            survey.own_backups.insert(
                of_day(*day),
                BackupFileHeader { index: day * 10, ..<_>::default() }.into(),
            );
        }
        survey.own_backups.insert(
            name::new_backup_name(name::MANUAL_PREFIX, 0, [0; 4]),
            BackupFileHeader::default().into(),
        );
        survey
            .unreadable_backups
            .extend(unreadable.iter().map(|day| (of_day(*day), String::new())));
        survey
    }

    fn on_day_9(
        survey: &BackupLocationSurvey,
        backups: u32,
        log_hours: Option<u32>,
    ) -> BackupDeletionPlan<'_> {
        let retention =
            BackupRetention { backups: Some(backups), log_hours, now: UnixMillis(9 * DAY_MS) };
        plan_backup_deletions(survey, retention, &of_day(9)).unwrap()
    }

    #[test]
    fn only_older_scheduled_backups_are_deleted_and_never_the_newest() {
        let survey = place(&[3, 5, 7, 9, 10], &[]);
        assert_eq!(on_day_9(&survey, 0, None).backups, [7, 5, 3].map(of_day));
        assert_eq!(on_day_9(&survey, 2, None).backups, [5, 3].map(of_day));
        assert!(on_day_9(&survey, 4, None).backups.is_empty());
    }

    #[test]
    fn early_backups_push_out_only_each_other_and_never_one_that_follows_a_gap() {
        let mut survey = place(&[1, 2], &[]);
        let extra = |day| name::new_backup_name(name::EXTRA_PREFIX, day * DAY_MS, [0; 4]);
        for day in 3..=6 {
            let header = BackupFileHeader { index: day * 10, ..<_>::default() };
            survey.own_backups.insert(extra(day), header.into());
        }
        let retention = BackupRetention { backups: Some(2), log_hours: None, now: UnixMillis(0) };
        let deleted = |survey: &BackupLocationSurvey| {
            plan_backup_deletions(survey, retention, &extra(6)).unwrap().backups.join(" ")
        };
        assert_eq!(deleted(&survey), [4, 3].map(extra).join(" "));
        survey.segments.files.push(SegmentFile { first: 41, last: 60, ..<_>::default() });
        assert_eq!(deleted(&survey), extra(3));
        // The log now begins after day 3, whose backup also leads to day 4.
        survey.segments.files.insert(0, SegmentFile { first: 31, last: 40, ..<_>::default() });
        assert_eq!(deleted(&survey), extra(4));
    }

    #[test]
    fn an_unreadable_last_segment_keeps_only_the_files_that_lead_to_it() {
        let mut survey = place(&[3, 5, 7, 9], &[]);
        survey.unreadable_tips.push((55, String::new()));
        survey.segments.files.push(SegmentFile { first: 53, last: 55, ..<_>::default() });
        assert_eq!(on_day_9(&survey, 1, None).backups, [7, 5, 3].map(of_day));
        survey.segments.files.insert(0, SegmentFile { first: 51, last: 52, ..<_>::default() });
        let plan = on_day_9(&survey, 1, None);
        assert_eq!(plan.backups, [7, 3].map(of_day));
        assert_eq!(
            [40, 52, 60].map(|index| plan.is_in_uncertain_range(index)),
            [false, true, false]
        );
    }

    #[test]
    fn an_unreadable_backup_stays_and_keeps_only_the_log_that_was_promised() {
        let survey = place(&[7, 9], &[3]);
        let goes = |plan: &BackupDeletionPlan<'_>| {
            [2, 5, 8].map(|day| plan.may_delete_log_through(day * 10, day * DAY_MS))
        };
        let beyond_keep = on_day_9(&survey, 2, None);
        assert!(beyond_keep.backups.is_empty());
        assert_eq!(beyond_keep.unreadable_surplus_backup, Some(&*of_day(3)));
        assert_eq!(goes(&beyond_keep), [true, true, false]);
        assert_eq!(goes(&on_day_9(&survey, 3, None)), [true, false, false]);
        assert_eq!(goes(&on_day_9(&survey, 3, Some(24))), [true, true, false]);
    }
}
