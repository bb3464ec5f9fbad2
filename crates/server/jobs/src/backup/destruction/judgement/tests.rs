use DestructionObstacle as Obstacle;
use strongroom_storage_targets::ListedFile;

use super::*;

/// The material was deleted at log index 50, and a late entry up to 55 may still have it.
const DELETION: DeletionPoint = DeletionPoint {
    deleted_index: LogIndex(50),
    settled_index: LogIndex(55),
    deleted_at: UnixMillis(5_000),
};

type File = (StoredFile, FileContent);

fn file(name: &str, content: FileContent) -> File {
    let listed = ListedFile { name: name.to_owned(), bytes: 1, fingerprint: 0 };
    (StoredFile { listed, standing: FileStanding::Current }, content)
}

fn backup(prefix: &str, index: u64, erased_through: u64) -> File {
    let lacks = Clearance::of_backup(LogIndex(erased_through));
    file(&format!("{prefix}{index}.srb"), FileContent::Backup { index: LogIndex(index), lacks })
}

fn scheduled(index: u64) -> File {
    backup("strongroom-scheduled-", index, index)
}

fn segment(first: u64, last: u64) -> File {
    file("log/h/segment", FileContent::Segment { first, last, lacks: Clearance::of_log(first) })
}

fn old_version((file, content): File) -> File {
    (StoredFile { standing: FileStanding::OldVersion("v".to_owned()), ..file }, content)
}

/// Judges a location with `files`, and with a backup at index 90 that the cluster expects there.
fn judge(files: &[File], keeps_versions: bool) -> LocationJudgement {
    let newest = scheduled(90);
    let files = files.iter().chain([&newest]).map(|(file, content)| (file, content));
    LocationJudgement::new(files, ["strongroom-scheduled-90.srb"], keeps_versions)
}

fn obstacle(verdict: Verdict) -> Option<Obstacle> {
    match verdict {
        Verdict::Held(finding) => Some(finding.obstacle),
        _ => None,
    }
}

#[test]
fn own_files_are_judged_by_what_they_have_erased_and_by_their_first_entry() {
    let unproven = |written_ms| {
        let lacks = Clearance::of_log(60).until(UnixMillis(written_ms));
        file("log/h/segment", FileContent::Segment { first: 60, last: 61, lacks })
    };
    for (files, expected) in [
        (vec![], Verdict::Gone),
        (vec![scheduled(50), segment(56, 99)], Verdict::Gone),
        (vec![backup("strongroom-", 60, 60), old_version(scheduled(60))], Verdict::Gone),
        (vec![unproven(5_000)], Verdict::Gone),
        (vec![unproven(4_999)], Verdict::AfterBackups(3)),
        (vec![scheduled(49)], Verdict::AfterBackups(3)),
        (vec![scheduled(49), scheduled(60)], Verdict::AfterBackups(2)),
        // It was made after the deletion, by a node that had not erased the material.
        (vec![backup("strongroom-scheduled-", 70, 49)], Verdict::AfterBackups(3)),
        (vec![backup("strongroom-extra-", 70, 49)], Verdict::AfterBackups(3)),
        // Extra backups don't count towards the number to keep.
        (vec![scheduled(49), backup("strongroom-extra-", 70, 70)], Verdict::AfterBackups(3)),
        (vec![segment(55, 60), scheduled(60)], Verdict::AfterBackups(2)),
        // A segment stays as long as a backup from before its end.
        (vec![segment(55, 61), scheduled(60)], Verdict::AfterBackups(3)),
        (vec![segment(40, 61), segment(55, 56), scheduled(60)], Verdict::AfterBackups(3)),
        // Retention should have deleted it, and tries again with the next backup.
        (
            vec![scheduled(49), scheduled(60), scheduled(70), scheduled(80)],
            Verdict::AfterBackups(1),
        ),
    ] {
        assert_eq!(judge(&files, false).verdict(DELETION, Some(4)), expected, "{files:?}");
    }
}

#[test]
fn whatever_is_unknown_or_needs_a_person_prevents_the_destruction() {
    let other = |content| file("other", content);
    let cause = || "cause".to_owned();
    for (file, expected) in [
        (backup("strongroom-", 49, 49), Obstacle::ManualBackup),
        (backup("strongroom-", 60, 49), Obstacle::ManualBackup),
        (backup("strongroom-scheduled-copies/", 49, 49), Obstacle::ManualBackup),
        (other(FileContent::OtherTimeline(cause())), Obstacle::OtherTimeline),
        (other(FileContent::Unknown(cause())), Obstacle::UnknownFile),
        (other(FileContent::Unreadable(cause())), Obstacle::UnreadableFile),
        (other(FileContent::Unfinished), Obstacle::UnfinishedFile),
        (old_version(scheduled(49)), Obstacle::OldVersions),
        (old_version(segment(55, 56)), Obstacle::OldVersions),
        (old_version(other(FileContent::OtherTimeline(cause()))), Obstacle::OldVersions),
        (old_version(other(FileContent::Unknown(cause()))), Obstacle::OldVersions),
        (old_version(other(FileContent::Unreadable(cause()))), Obstacle::UnreadableFile),
    ] {
        for (keep, keeps_versions) in [(None, false), (Some(1), false), (Some(1), true)] {
            let verdict =
                judge(std::slice::from_ref(&file), keeps_versions).verdict(DELETION, keep);
            assert_eq!(obstacle(verdict), Some(expected), "{file:?}");
        }
    }
}

#[test]
fn there_is_no_day_if_all_backups_or_old_versions_are_kept() {
    let files = [scheduled(49)];
    assert_eq!(obstacle(judge(&files, false).verdict(DELETION, None)), Some(Obstacle::KeepsAll));
    assert_eq!(
        obstacle(judge(&files, true).verdict(DELETION, Some(2))),
        Some(Obstacle::OldVersions)
    );
    assert_eq!(judge(&[], true).verdict(DELETION, None), Verdict::Gone);
}

#[test]
fn a_listing_without_the_expected_backups_proves_nothing() {
    for files in [vec![], vec![old_version(scheduled(90))]] {
        let files = files.iter().map(|(file, content)| (file, content));
        let judgement = LocationJudgement::new(files, ["strongroom-scheduled-90.srb"], false);
        assert_eq!(obstacle(judgement.verdict(DELETION, Some(1))), Some(Obstacle::MissingFiles));
    }
}

#[test]
fn the_log_that_is_not_copied_yet_counts_as_a_file() {
    for (first, expected) in [(55, Verdict::AfterBackups(1)), (56, Verdict::Gone)] {
        let mut judgement = judge(&[], false);
        judgement.expect_log_from(LogIndex(first));
        assert_eq!(judgement.verdict(DELETION, Some(1)), expected);
    }
}

#[test]
fn an_obstacle_counts_however_many_others_there_are() {
    let harmless = |number| backup("a-", 100 + number, 100 + number);
    for position in [0, OBSTACLES_MAX, 3 * OBSTACLES_MAX] {
        let mut files = Vec::from_iter((0..3 * OBSTACLES_MAX as u64).map(harmless));
        assert_eq!(judge(&files, false).verdict(DELETION, Some(1)), Verdict::Gone);
        files.insert(position, backup("z-", 49, 49));
        let verdict = judge(&files, false).verdict(DELETION, Some(1));
        assert_eq!(obstacle(verdict), Some(Obstacle::ManualBackup));
    }
}
