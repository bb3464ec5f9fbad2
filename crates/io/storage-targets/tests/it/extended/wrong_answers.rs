//! Gives each wrong answer to each request of backups, the audit archive and feeds. The scenario
//! `objects::extended::wrong_answers` does the same for the S3 gateway.

use std::{error::Error, time::Duration};

use futures::future::join_all;
use strongroom_audit::VerifierKey;
use strongroom_files::OverwritePolicy;
use strongroom_storage_targets::{
    AuditLogArchive, BucketUrl, RetryLimits, SegmentFolder, StorageLocation,
};
use strongroom_testkit::{
    FakeObjectStore,
    StoreRequest::{self, Completion, Deletion, Head, Listing, Part, Read, Write},
    WrongAnswer,
};

use crate::places::{access, backup, source};

/// Something that a user of a storage location does.
#[derive(Clone, Copy, Debug)]
enum Task {
    CreateBackup,
    ListBackups,
    ListDeletedBackups,
    DeleteBackup,
    ListLog,
    AddToArchive,
    RepairArchive,
    ListArchive,
    DeliverFeed,
}

const CASES: [(Task, StoreRequest); 14] = [
    (Task::CreateBackup, Head("new")),
    (Task::CreateBackup, Part(1)),
    (Task::CreateBackup, Completion),
    (Task::CreateBackup, Read("new")),
    (Task::ListBackups, Listing("kms/")),
    (Task::ListDeletedBackups, Listing("kms/")),
    (Task::DeleteBackup, Deletion("old")),
    (Task::ListLog, Listing("log/")),
    (Task::AddToArchive, Head("new")),
    (Task::AddToArchive, Write("new")),
    (Task::AddToArchive, Read("new")),
    (Task::RepairArchive, Read("segments/")),
    (Task::ListArchive, Listing("segments/")),
    (Task::DeliverFeed, Write("new")),
];

impl Task {
    /// Carries out the task, and panics if it succeeds with a wrong result. `name` is a free name.
    async fn run(self, location: &StorageLocation, name: &str) -> Result<(), Box<dyn Error>> {
        let key = VerifierKey { name: "origin".to_owned(), public_key: [0; 32] };
        let archive = AuditLogArchive::new(location, None, key);
        let file = |name: &str| vec![(name.to_owned(), b"kept".to_vec())];
        match self {
            Self::CreateBackup => {
                let written = location.put_backup(name, source(&backup(1_000), false)).await?;
                written.confirm(|_| ()).await?;
            }
            Self::ListBackups => assert_eq!(location.entries().await?.len(), 1),
            Self::ListDeletedBackups => drop(location.deleted_entries("").await?),
            Self::DeleteBackup => location.delete("old.srb").await?,
            Self::ListLog => assert_eq!(SegmentFolder::branches(location).await?.len(), 1),
            Self::AddToArchive => archive.add(file(name)).await?,
            Self::RepairArchive => assert_eq!(archive.repair(file("segments/7")).await?, 0),
            Self::ListArchive => assert_eq!(archive.numbered_files_in("segments").await?, [7]),
            // A feed makes only this call.
            Self::DeliverFeed => {
                location.write(name, "events".into(), OverwritePolicy::Refuse).await?;
            }
        }
        Ok(())
    }
}

/// Starts a store that has a backup, a log and an archive.
async fn start_store(answer: WrongAnswer) -> (FakeObjectStore, StorageLocation) {
    let store = FakeObjectStore::start().await.unwrap();
    for name in ["old.srb", "log/history/1.srl", "segments/7"] {
        store.put(&format!("bucket/kms/{name}"), "kept");
    }
    let limits = RetryLimits {
        read_timeout: Duration::from_secs(if answer == WrongAnswer::Silence { 2 } else { 60 }),
        retries_max: 2,
        pause_max: Duration::from_millis(100),
    };
    let url = BucketUrl::parse("s3://bucket/kms").unwrap();
    let settings = access(&store, FakeObjectStore::ACCESS_KEY_ID);
    let location = StorageLocation::bucket_with_limits(&url, &settings, limits).unwrap();
    (store, location)
}

#[tokio::test]
async fn a_wrong_answer_is_retried_and_if_it_lasts_the_task_fails_and_deletes_nothing() {
    let mut runs = Vec::new();
    for (task, request) in CASES {
        for answer in WrongAnswer::ALL.into_iter().filter(|answer| request.can_get(*answer)) {
            let (store, location) = start_store(answer).await;
            runs.push(async move {
                let case = format!("{task:?}, {answer:?} to {request:?}");
                store.answer_wrongly(request, answer, u32::MAX);
                assert!(task.run(&location, "new-1").await.is_err(), "{case}: it succeeds");
                assert!(store.end_wrong_answers() > 1, "{case}: it is not retried");
                assert_eq!(store.deletions(), 0, "{case}");

                store.answer_wrongly(request, answer, 1);
                let outcome = task.run(&location, "new-2").await;
                assert!(outcome.is_ok(), "{case}: {outcome:?}");
                assert_eq!(store.end_wrong_answers(), 1, "{case}");
                assert_eq!(store.writes_without_checksum(), 0, "{case}");
            });
        }
    }
    join_all(runs).await;
}
