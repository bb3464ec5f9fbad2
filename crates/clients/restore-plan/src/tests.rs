//! Tables of backup locations, each with what is restored from it. [`model`] explains the notation.

mod model;

use std::collections::BTreeSet;

use strongroom_base::KeyId;
use strongroom_storage_targets::StorageLocation;

use self::model::{FORK, RESTORED_HISTORY, ShownLines, WordReplayer, write_files};
use crate::{
    BackupCatalog, BackupFeeder, KeySearch,
    RestoreLimit::{self, Event, Time},
    VerifiedTimelines, replay_to_restore_point,
};

/// Runs `choose` on a location with these files. Returns its result or error, and then all that a
/// person would have seen.
async fn with_files(
    files: &str,
    choose: impl AsyncFnOnce(BackupFeeder<'_, WordReplayer>) -> anyhow::Result<String>,
) -> (String, String) {
    let folder = tempfile::tempdir().unwrap();
    write_files(folder.path(), files);
    let location = StorageLocation::directory(folder.path());
    let catalog = BackupCatalog::read(&location).await.unwrap();
    let shown = ShownLines::default();
    let feeder = BackupFeeder {
        location: &location,
        catalog: &catalog,
        replayer: WordReplayer::default(),
        allow_unsigned: false,
        observer: &shown,
    };
    let result = choose(feeder).await.unwrap_or_else(|error| format!("error: {error:#}"));
    (result, shown.0.take().join("\n"))
}

/// Describes a restore: the state, the backup, the keys that are lost, and why it stops short.
async fn restore(
    files: &str,
    named: Option<&str>,
    until: Option<RestoreLimit>,
) -> (String, String) {
    with_files(files, async |mut feeder| {
        let replayed = replay_to_restore_point(&mut feeder, named, until).await?;
        let WordReplayer { backup, state, .. } = &feeder.replayer;
        // The cluster is formed from what the replayer holds, so that must be what was described.
        assert_eq!(*state, replayed.preview.state_hash, "{files}");
        let comparisons = [&replayed.later].into_iter().chain(&replayed.other_ends);
        let lost = comparisons.flat_map(|comparison| &comparison.losses.lost_versions);
        let lost = String::from_iter(lost.map(|version| format!(", without {}", version.key_id)));
        let shortfall = replayed.shortfall().map(|text| format!(", but {text}"));
        Ok(format!("{state} from {backup}{lost}{}", shortfall.unwrap_or_default()))
    })
    .await
}

#[tokio::test]
async fn a_restore_takes_the_newest_backup_before_its_limit_and_names_what_it_loses() {
    let straight = "main a, main a+bK, main abK, main abK+dL";
    let forked = "main abc, main abc+K, fork abcL";
    for (files, named, until, expected) in [
        (straight, None, None, "abKdL from abK"),
        (straight, None, Some(Event(1)), "ab from a, without K, without L"),
        (straight, None, Some(Event(2)), "abK from abK, without L"),
        (straight, None, Some(Time(2999)), "ab from a, without K, without L"),
        (straight, None, Some(Time(4000)), "abKd from abK, without L"),
        // The log makes up for a backup that can't be used.
        ("main a, main a+bc, main abc damaged, main abc+de", None, None, "abcde from a"),
        ("main a, main a+bc, main abc unsigned", None, None, "abc from a"),
        // A fork leaves no choice if its parent has nothing of its own.
        ("main abc, fork abcL", None, None, "abcL from abcL"),
        ("main a, main a+bc, fork abcL", None, Some(Event(1)), "ab from a, without L"),
        (forked, Some(FORK), None, "abcL from abcL, without K"),
        (forked, Some("11111111"), None, "abcK from abc, without L"),
        ("main abc, restored abcL", Some(RESTORED_HISTORY), None, "abcL from abcL"),
    ] {
        assert_eq!(restore(files, named, until).await.0, expected, "{files}");
    }
}

#[tokio::test]
async fn a_restore_that_stops_short_says_why() {
    for (files, expected) in [
        ("main a, main abc+de", "the entries 2 to 3 are missing"),
        ("main a, main a+bc damaged, main abc+de", "its signature does not match"),
        ("main a, main abc unsigned", "it has no signature"),
        ("main a, main abc damaged", ".srb: "),
    ] {
        let (result, _) = restore(files, None, None).await;
        assert!(result.starts_with("a from a, but ") && result.contains(expected), "{result}");
    }
}

#[tokio::test]
async fn no_branch_is_chosen_for_the_user() {
    for (files, expected) in [
        ("main abc, main abc+K, fork abcL", "the history has forked, and has 2 ends"),
        // No header tells of these forks: a replay finds one, and overlapping segments the other.
        ("main ab, main abK, main abLm", "the history has forked, and has 2 ends"),
        ("main a, main a+bK, main a+Lmn", "the history has forked, and has 2 ends"),
        ("main abc, main abc+K, restored abcL", "No end has everything"),
    ] {
        let (result, shown) = restore(files, None, None).await;
        assert!(result.starts_with("error: ") && result.contains(expected), "{files}: {result}");
        assert!(shown.contains("key K version 1") && shown.contains("key L version 1"), "{shown}");
    }
}

#[tokio::test]
async fn a_point_that_the_location_lacks_is_refused() {
    for (files, named, until, expected) in [
        ("", None, None, "there is no backup in this location"),
        ("main a+bc", None, None, "the backup location has a log, but its backups are missing"),
        ("main abc", Some(FORK), None, "the backup location has no such branch"),
        ("main abc", Some(RESTORED_HISTORY), None, "the backup location has no such history"),
        ("main abc", None, Some(Event(1)), "ends with event 2"),
        ("main abc", None, Some(Event(3)), "the backup location has no event 3: its last one is 2"),
        ("main abc, restored abcL", None, None, "Branch 22222222 contains all that the others"),
    ] {
        let (result, _) = restore(files, named, until).await;
        assert!(result.starts_with("error: ") && result.contains(expected), "{files}: {result}");
    }
}

#[tokio::test]
async fn a_deleted_key_comes_from_the_last_point_that_has_it() {
    let id = KeyId::from_random([1; 16]);
    let absent = format!("error: {id} is not in these backups");
    for (files, until, expected) in [
        ("main a, main a+Kb", None, "aKb."),
        ("main a, main a+KbXc", None, "aKb."),
        ("main a, main a+KbXc", Some(Event(1)), "aK."),
        ("main aK, main aKb, main aKbPc", None, "aKb."),
        ("main a, main a+KX, fork aKXb", None, "aK."),
        ("main a, main a+KX", Some(Event(2)), absent.as_str()),
        ("main a, main abc", None, absent.as_str()),
    ] {
        let (result, _) = with_files(files, async |mut feeder| {
            let (timelines, branch) = VerifiedTimelines::choose(&mut feeder, None).await?;
            let mut search = KeySearch { feeder, timelines, branch, until };
            let state = |replayer: &WordReplayer, _| Ok(format!("{}.", replayer.state));
            let keys = search.extract_keys(&BTreeSet::from([id]), &BTreeSet::new(), state).await?;
            Ok(keys[&id].clone())
        })
        .await;
        assert!(result.starts_with(expected), "{files}: {result}");
    }
}

#[tokio::test]
async fn deleted_keys_share_a_replay_unless_one_has_changed_since() {
    let ids = BTreeSet::from([[1; 16], [2; 16]].map(KeyId::from_random));
    for (files, expected) in [
        ("main a, main a+KLbXcYd", "aKLb aKLb"),
        ("main a, main a+KLbYcXd", "aKLb aKLb"),
        ("main a, main a+KLXRbYd", "aKL aKLXRb"),
        ("main a, main a+KXLbYd", "aK aKXLb"),
    ] {
        let (result, _) = with_files(files, async |mut feeder| {
            let (timelines, branch) = VerifiedTimelines::choose(&mut feeder, None).await?;
            let mut search = KeySearch { feeder, timelines, branch, until: None };
            let state = |replayer: &WordReplayer, _| Ok(replayer.state.clone());
            let keys = search.extract_keys(&ids, &BTreeSet::new(), state).await?;
            Ok(Vec::from_iter(keys.into_values()).join(" "))
        })
        .await;
        assert_eq!(result, expected, "{files}");
    }
}
