//! What a place promises: a backup is there completely or not at all, and replaces nothing.

use std::{path::Path, time::Duration};

use futures::{Stream, stream};
use sha2::{Digest as _, Sha256};
use strongroom_backup_format::{BackupDamage, BackupEncoder, BackupFileHeader, DATA_BYTES_MAX};
use strongroom_storage_targets::{
    BackupHead, BucketUrl, ListedFile, ObjectStoreCredentials, ObjectStoreSettings, PutBackupError,
    SegmentFolder, StorageLocation, StorageLocationError, VerifiedBackup,
};
use strongroom_store_proto::store::{SnapshotFile, SnapshotManifest};
use strongroom_testkit::{FakeObjectStore, ObjectStoreFault};

const NAME: &str = "new.srb";

/// A file, and the damage that it must be found to have.
type Damaged<'a> = (&'a str, &'a [u8], fn(&BackupDamage) -> bool);

/// A backup with one file of this length.
pub(crate) fn backup(length: usize) -> Vec<u8> {
    let header = BackupFileHeader {
        forks: Vec::new(),
        restored_from: None,
        unerased: None,
        has_replaced_secrets: false,
        cluster: "c".to_owned(),
        history: "h".to_owned(),
        account: "000000000000".to_owned(),
        region: "local".to_owned(),
        partition: "aws".to_owned(),
        seal_epoch: 1,
        shares: 5,
        threshold: 3,
        index: 9,
        created: "2026-12-20T08:00:00Z".to_owned(),
        node: 1,
        program: "0.1.0".to_owned(),
        cluster_version: 2,
        audit_size: 4,
        audit_root: "00".to_owned(),
        bytes: length as u64,
    };
    let name = "1".to_owned();
    let file = SnapshotFile {
        name,
        length: length as u64,
        sha256: Sha256::digest(vec![7; length]).to_vec(),
    };
    let manifest = SnapshotManifest { files: vec![file], ..SnapshotManifest::default() };
    let (mut encoder, mut bytes) = BackupEncoder::begin(&header, &manifest, |_| b"signed".to_vec());
    for piece in vec![7; length].chunks(DATA_BYTES_MAX) {
        bytes.extend(encoder.data(piece));
    }
    bytes.extend(encoder.end());
    bytes
}

#[derive(Debug, thiserror::Error)]
#[error("the source failed")]
pub(crate) struct SourceFailed;

pub(crate) fn source(
    bytes: &[u8],
    fails: bool,
) -> impl Stream<Item = Result<Vec<u8>, SourceFailed>> + use<> {
    let mut pieces: Vec<_> = bytes.chunks(100_000).map(|piece| Ok(piece.to_vec())).collect();
    if fails {
        pieces.truncate(pieces.len() / 2);
        pieces.push(Err(SourceFailed));
    }
    stream::iter(pieces)
}

async fn put(
    archive: &StorageLocation,
    bytes: &[u8],
) -> Result<VerifiedBackup, PutBackupError<SourceFailed>> {
    Ok(archive.put_backup(NAME, source(bytes, false)).await?.confirm(|_| ()).await?)
}

pub(crate) fn access(store: &FakeObjectStore, id: &str) -> ObjectStoreSettings {
    ObjectStoreSettings {
        endpoint: store.endpoint(),
        region: String::new(),
        ca: String::new(),
        allow_http: true,
        credentials: ObjectStoreCredentials {
            access_key_id: id.to_owned(),
            secret_access_key: "secret".to_owned().into(),
            session_token: None,
        },
    }
}

pub(crate) fn bucket(store: &FakeObjectStore) -> StorageLocation {
    let url = BucketUrl::parse("s3://bucket/some/prefix").unwrap();
    StorageLocation::bucket(&url, &access(store, FakeObjectStore::ACCESS_KEY_ID)).unwrap()
}

fn names(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

#[tokio::test]
async fn what_is_cut_off_or_incomplete_leaves_nothing_behind() {
    let whole = backup(300_000);
    let (folder, store) = (tempfile::tempdir().unwrap(), FakeObjectStore::start().await.unwrap());
    for archive in [StorageLocation::directory(folder.path()), bucket(&store)] {
        let failed = archive.put_backup(NAME, source(&whole, true)).await;
        assert!(matches!(failed, Err(PutBackupError::Source(SourceFailed))));
        let short = put(&archive, &whole[..whole.len() - 1]).await;
        assert!(matches!(short, Err(PutBackupError::Damaged(BackupDamage::Short { .. }))));
        assert_eq!(archive.entries().await.unwrap(), []);
    }
    assert_eq!(names(folder.path()), <[String; 0]>::default());
    assert_eq!((store.names().len(), store.uploads()), (0, 0));
}

#[tokio::test]
async fn a_complete_backup_is_there_under_its_name_and_is_never_replaced() {
    let (first, second) = (backup(300_000), backup(400_000));
    let (folder, store) = (tempfile::tempdir().unwrap(), FakeObjectStore::start().await.unwrap());
    for name in ["deeper/other.srb", "/a", "..", "Icon&#13;", "a\tb"] {
        store.put(&format!("bucket/some/prefix/{name}"), "not in this place");
    }
    for archive in [StorageLocation::directory(folder.path()), bucket(&store)] {
        let summary = put(&archive, &first).await.unwrap();
        assert_eq!(summary.bytes, first.len() as u64);
        let refused = put(&archive, &second).await;
        assert!(matches!(
            refused,
            Err(PutBackupError::Archive(StorageLocationError::Exists { .. }))
        ));
        let [entry] = archive.entries().await.unwrap().try_into().unwrap();
        assert_eq!((&*entry.name, entry.bytes), (NAME, first.len() as u64));
        assert!(archive.verify(NAME, |_| ()).await.unwrap().is_same(&summary));
        let head = archive.read_head(&entry).await.unwrap();
        assert!(matches!(head, BackupHead::Backup { signed: true, header } if header.index == 9));
        archive.delete(NAME).await.unwrap();
        assert_eq!(archive.entries().await.unwrap(), []);
    }
}

#[tokio::test]
async fn a_store_that_does_not_know_the_key_is_told_by_its_answer() {
    let store = FakeObjectStore::start().await.unwrap();
    let url = BucketUrl::parse("s3://bucket").unwrap();
    let archive = StorageLocation::bucket(&url, &access(&store, "stranger")).unwrap();
    let refused = archive.entries().await.unwrap_err().to_string();
    assert!(refused.contains("InvalidAccessKeyId"), "{refused}");
    assert!(!refused.contains("secret"), "{refused}");
}

#[tokio::test]
async fn files_that_are_no_backups_are_told_from_damaged_ones() {
    let folder = tempfile::tempdir().unwrap();
    let archive = StorageLocation::directory(folder.path());
    let whole = backup(300_000);
    let mut changed = whole.clone();
    changed[100] ^= 1;
    let files: [Damaged<'_>; 4] = [
        ("empty", b"", |damage| matches!(damage, BackupDamage::NotABackup)),
        ("notes.txt", b"remember the milk", |damage| matches!(damage, BackupDamage::NotABackup)),
        ("changed.srb", &changed, |damage| matches!(damage, BackupDamage::Changed { .. })),
        ("short.srb", &whole[..200_000], |damage| matches!(damage, BackupDamage::Short { .. })),
    ];
    for (name, bytes, expected) in files {
        std::fs::write(folder.path().join(name), bytes).unwrap();
        let entry = ListedFile { fingerprint: 0, name: name.to_owned(), bytes: bytes.len() as u64 };
        let BackupHead::Unusable(damage) = archive.read_head(&entry).await.unwrap() else {
            panic!("{name} is taken for a backup");
        };
        assert!(expected(&damage), "{name}: {damage}");
    }
}

mod extended {
    use std::assert_matches;

    use strongroom_files::OverwritePolicy;
    use strongroom_testkit::{StoreRequest, WrongAnswer};

    use super::*;

    #[tokio::test]
    async fn a_listing_that_gets_404_is_an_error_and_not_an_empty_log() {
        let store = FakeObjectStore::start().await.unwrap();
        assert_eq!(SegmentFolder::branches(&bucket(&store)).await.unwrap(), []);
        store.set_fault(Some(ObjectStoreFault::Unrouted));
        let listed = SegmentFolder::branches(&bucket(&store)).await;
        assert_matches!(listed, Err(StorageLocationError::Store(_)));
    }

    #[tokio::test]
    async fn a_name_that_is_taken_during_the_upload_stays_with_its_file() {
        let store = FakeObjectStore::start().await.unwrap();
        store.set_fault(Some(ObjectStoreFault::TakesName));
        let refused = put(&bucket(&store), &backup(1_000)).await;
        assert_matches!(refused, Err(PutBackupError::Archive(StorageLocationError::Exists { .. })));
        assert_eq!(store.object("bucket/some/prefix/new.srb").unwrap(), "another's");
    }

    #[tokio::test]
    async fn a_backup_of_several_parts_survives_a_lost_answer() {
        let (whole, store) = (backup(17 * 1024 * 1024), FakeObjectStore::start().await.unwrap());
        store.set_fault(Some(ObjectStoreFault::LosesAnswer));
        put(&bucket(&store), &whole).await.unwrap();
        assert!(store.object("bucket/some/prefix/new.srb").unwrap() == whole);
    }

    #[tokio::test]
    async fn a_store_without_conditional_requests_is_used_all_the_same() {
        let store = FakeObjectStore::start().await.unwrap();
        store.set_fault(Some(ObjectStoreFault::Unconditional));
        put(&bucket(&store), &backup(1_000)).await.unwrap();
    }

    #[tokio::test]
    async fn a_store_without_checksums_is_used_all_the_same() {
        let store = FakeObjectStore::start().await.unwrap();
        store.set_fault(Some(ObjectStoreFault::RefusesChecksums));
        let location = bucket(&store);
        put(&location, &backup(1_000)).await.unwrap();
        location.write("a", "first".into(), OverwritePolicy::Refuse).await.unwrap();
        let second = location.write("a", "second".into(), OverwritePolicy::Refuse).await;
        assert_matches!(second, Err(StorageLocationError::Exists { .. }));
    }

    #[tokio::test]
    async fn a_later_part_that_fails_is_sent_again() {
        let whole = backup(17 * 1024 * 1024);
        for answer in [WrongAnswer::RequestTimeout, WrongAnswer::ServerError] {
            let store = FakeObjectStore::start().await.unwrap();
            store.answer_wrongly(StoreRequest::Part(2), answer, 1);
            put(&bucket(&store), &whole).await.unwrap();
            assert_eq!(store.end_wrong_answers(), 1);
        }
    }

    #[tokio::test]
    async fn a_store_that_changes_bytes_keeps_no_backup() {
        let store = FakeObjectStore::start().await.unwrap();
        store.set_fault(Some(ObjectStoreFault::ChangesBytes));
        let refused = put(&bucket(&store), &backup(300_000)).await;
        let expected = matches!(
            refused,
            Err(PutBackupError::Archive(StorageLocationError::ReadBackMismatch { .. }))
        );
        assert!(expected, "{refused:?}");
        assert_eq!(store.names(), <[String; 0]>::default());
    }

    #[tokio::test]
    async fn a_store_that_is_busy_for_seconds_is_waited_for() {
        let store = FakeObjectStore::start().await.unwrap();
        store.set_fault(Some(ObjectStoreFault::Busy));
        let (archive, whole) = (bucket(&store), backup(1_000));
        let recovers = async {
            tokio::time::sleep(Duration::from_secs(2)).await;
            store.set_fault(None);
        };
        tokio::join!(put(&archive, &whole), recovers).0.unwrap();
    }

    #[tokio::test]
    async fn an_upload_that_fails_is_aborted() {
        let store = FakeObjectStore::start().await.unwrap();
        store.set_fault(Some(ObjectStoreFault::RefusesParts));
        put(&bucket(&store), &backup(1_000)).await.unwrap_err();
        assert_eq!((store.names().len(), store.uploads()), (0, 0));
    }
}
