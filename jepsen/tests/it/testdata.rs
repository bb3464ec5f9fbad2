//! Each checker on the histories in `testdata/<checker>/`. The name of a file is
//! the verdict: `good-…`, `bad-…`, `unknown-…`. Its first lines say what it shows,
//! and of those that are not good which law the verdict names, and a part of what
//! it says.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use strongroom_jepsen::{
    checkers::{
        AuditLogChecker, AuditRetentionChecker, BackupBranchesChecker, BackupChecker,
        BarrierRotationChecker, DecryptionChecker, KeyDeletionChecker, KeyImportChecker,
        KeySetChecker, KeyStateChecker, KeyVersionChecker, LivenessChecker, MembershipChecker,
        ProcessExitChecker, RaftTermChecker, RevocationChecker, ScheduledWorkChecker, SealChecker,
        SiteLossChecker, StateHashChecker,
    },
    history::{read_edn, read_json_lines, write_edn, write_json_lines},
    verdict::HistoryChecker,
};

/// Folder, checker, and every law that it says is broken.
#[expect(clippy::too_many_lines, reason = "a list")]
fn checkers() -> Vec<(&'static str, Box<dyn HistoryChecker>, Vec<&'static str>)> {
    vec![
        ("key-state", Box::new(KeyStateChecker::default()), vec!["key state is linearizable"]),
        (
            "revoke",
            Box::new(RevocationChecker),
            vec![
                "a use invoked after an acknowledged enabling is never refused as disabled",
                "a use invoked after an acknowledged revocation never succeeds",
            ],
        ),
        (
            "envelope",
            Box::new(DecryptionChecker { nodes: vec![1, 2], sweeps: vec!["end".to_owned()] }),
            vec!["a blob always decrypts to the same bytes", "no blob is lost"],
        ),
        (
            "key-set",
            Box::new(KeySetChecker),
            vec![
                "every new key belongs to a creation",
                "no acknowledged key is lost",
                "no key is listed twice",
                "one client token creates one key",
            ],
        ),
        (
            "audit",
            Box::new(AuditLogChecker { first: 1 }),
            vec![
                "copies of the log differ only in length",
                "every record belongs to a call",
                "every success has one record",
                "logs of equal size have equal roots",
                "no call has too many records",
                "sequence numbers have no gaps",
            ],
        ),
        (
            "seal",
            Box::new(SealChecker { threshold: 2, unattended: vec![9] }),
            vec![
                "a refused share does not change the progress",
                "a sealed cluster stays sealed until it gets shares",
                "a sealed node answers only calls about its state and its seal",
                "each correct share counts once",
                "no wrong, repeated or old share is accepted",
                "only a threshold of correct shares unseals a node",
            ],
        ),
        (
            "versions",
            Box::new(KeyVersionChecker),
            vec![
                "a rotation adds one version",
                "no version of a key is lost",
                "versions of a key never change",
            ],
        ),
        (
            "deletion",
            Box::new(KeyDeletionChecker),
            vec![
                "a key is deleted once its date has come",
                "a key that was not deleted decrypts what it encrypted",
                "a key whose deletion was cancelled is never deleted",
                "no key is deleted before its date",
            ],
        ),
        (
            "scheduled-work",
            Box::new(ScheduledWorkChecker),
            vec![
                "a key that is due is rotated",
                "a key that is due is rotated only once",
                "no key is rotated before its date",
            ],
        ),
        (
            "import",
            Box::new(KeyImportChecker),
            vec![
                "a key accepts only its first material",
                "a key can be used while its material is imported",
                "a key cannot be used after its material was deleted",
                "material that is imported again decrypts what it encrypted",
            ],
        ),
        (
            "rotation",
            Box::new(BarrierRotationChecker),
            vec![
                "a rotation loses no key and no blob",
                "barrier epochs only increase",
                "no barrier epoch is created twice",
            ],
        ),
        (
            "members",
            Box::new(MembershipChecker { first: vec![1, 2, 3] }),
            vec![
                "a removed node never uses a key again",
                "after healing, the members are those that were asked for",
                "no node id is a member twice",
            ],
        ),
        (
            "branches",
            Box::new(BackupBranchesChecker),
            vec![
                "every ciphertext that a caller got decrypts after the restore of some listed branch",
                "no restore gives up in silence a key version that the location has",
            ],
        ),
        (
            "site-loss",
            Box::new(SiteLossChecker),
            vec!["every ciphertext that a caller got decrypts after the loss of the site"],
        ),
        (
            "backup",
            Box::new(BackupChecker),
            vec![
                "every backup is valid",
                "every key from before a backup is there after its restore",
                "every success from before a backup is in its audit log",
                "the audit log continues after a restore",
                "what was encrypted before a backup decrypts after its restore",
            ],
        ),
        (
            "retention",
            Box::new(AuditRetentionChecker),
            vec![
                "a feed has every event before its cursor, in order",
                "a feed has the events of the log",
                "every pruned event is in the archive",
            ],
        ),
        (
            "hashes",
            Box::new(StateHashChecker { nodes: vec![1, 2] }),
            vec!["nodes have equal state hashes at the same index"],
        ),
        (
            "liveness",
            Box::new(LivenessChecker { recovery_ms: 1000, latency_ms: 500, grace_ms: 100 }),
            vec![
                "the cluster serves within the time limit after healing",
                "while one node is dead or paused, the others answer within the time limit",
            ],
        ),
        (
            "processes",
            Box::new(ProcessExitChecker),
            vec![
                "a node whose sync failed ends by itself",
                "a node with an older copy of its directory does not take part",
                "a node with an older copy of its directory ends",
                "no process ends or panics without a fault that explains it",
            ],
        ),
        (
            "terms",
            Box::new(RaftTermChecker),
            vec![
                "in one term, leadership only passes to nodes with higher ids",
                "no node forgets a term in which it led",
            ],
        ),
    ]
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata")
}

/// Paths in a folder, sorted, without their folder.
fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    let mut names: Vec<_> = entries.map(|entry| name(entry.unwrap())).collect();
    assert!(!names.is_empty(), "{} is empty", folder.display());
    names.sort();
    names
}

#[test]
fn every_checker_says_of_each_history_what_its_file_says() {
    for (folder_name, checker, laws) in checkers() {
        let (mut kinds, mut broken) = (BTreeMap::new(), BTreeSet::new());
        let folder = folder().join(folder_name);
        for name in names(&folder) {
            let text = fs::read_to_string(folder.join(&name)).unwrap();
            let place = format!("{folder_name}/{name}");
            let history = read_edn(&text).unwrap_or_else(|error| panic!("{place}: {error:?}"));
            let verdict = checker.check(&history);
            let word = match name.split('-').next() {
                Some("good") => "valid",
                Some("bad") => "invalid",
                Some("unknown") => "unknown",
                _ => panic!("{place}: the name has no verdict"),
            };
            assert_eq!(verdict.word(), word, "{place}: {verdict:#?}");
            *kinds.entry(word).or_insert(0) += 1;
            let line = |mark: &str| text.lines().find_map(|line| line.strip_prefix(mark));
            for violation in verdict.violations() {
                let (law, says) = (line("; law: "), line("; says: "));
                assert_eq!(law, Some(violation.law), "{place}: {violation}");
                // Where one fault shows in more than one operation, one of them.
                let said = |says| verdict.violations().iter().any(|v| v.explanation.contains(says));
                assert!(says.is_some_and(said), "{place}: {violation}");
                let indexes: BTreeSet<_> = history.entries().iter().map(|e| e.index).collect();
                assert!(violation.entries.iter().all(|entry| indexes.contains(entry)));
                if word == "invalid" {
                    assert!(!violation.entries.is_empty(), "{place} names no operation");
                    broken.insert(violation.law);
                }
            }
        }
        assert!(kinds.contains_key("valid") && kinds.contains_key("invalid"), "{folder_name}");
        assert_eq!(broken.into_iter().collect::<Vec<_>>(), laws, "{folder_name}: laws broken");
    }
}

#[test]
fn every_folder_has_its_checker() {
    let known: BTreeSet<_> = checkers().iter().map(|(name, ..)| (*name).to_owned()).collect();
    assert_eq!(names(&folder()).into_iter().collect::<BTreeSet<_>>(), known);
}

#[test]
fn histories_come_back_from_both_notations_as_they_were() {
    for (folder_name, ..) in checkers() {
        let folder = folder().join(folder_name);
        for name in names(&folder) {
            let history = read_edn(&fs::read_to_string(folder.join(name)).unwrap()).unwrap();
            assert_eq!(read_edn(&write_edn(&history)).unwrap(), history);
            assert_eq!(read_json_lines(&write_json_lines(&history)).unwrap(), history);
        }
    }
}
