//! A directory is a cluster's store only if it has the cluster's marker or files.

use std::{assert_matches, fs, path::Path};

use strongroom_files::OverwritePolicy;
use strongroom_storage_targets::{StorageLocation, StorageLocationError, StoreOwner};

use crate::places::{backup, source};

fn location(path: &Path, is_feed: bool) -> StorageLocation {
    StorageLocation::directory_of(path, StoreOwner { cluster: "c".to_owned(), is_feed })
}

async fn write(location: &StorageLocation) -> Result<(), StorageLocationError> {
    location.write("folder/file", "content".into(), OverwritePolicy::Replace).await
}

#[tokio::test]
async fn an_empty_mount_point_is_down_and_gets_no_file() {
    let folder = tempfile::tempdir().unwrap();
    let (path, away) = (folder.path().join("share"), folder.path().join("away"));
    let share = location(&path, false);
    assert!(matches!(share.create_store().await, Err(StorageLocationError::NoDirectory { .. })));
    fs::create_dir(&path).unwrap();
    share.create_store().await.unwrap();
    write(&share).await.unwrap();

    fs::rename(&path, &away).unwrap();
    fs::create_dir(&path).unwrap();
    let errors = [
        write(&share).await.err(),
        write(&share.subfolder("folder")).await.err(),
        share.entries().await.err(),
        share.subfolder("folder").entries().await.err(),
        share.read_prefix("folder/file", 1).await.err(),
        share.delete("folder/file").await.err(),
        share.probe(1).await.err(),
    ];
    for error in errors {
        assert_matches!(error, Some(StorageLocationError::NotAStore { .. }));
    }
    assert!(share.put_backup("new.srb", source(&backup(10), false)).await.is_err());

    fs::remove_dir(&path).expect("nothing was written there");
    fs::rename(&away, &path).unwrap();
    assert_eq!(share.read_prefix("folder/file", 7).await.unwrap(), b"content");
}

#[tokio::test]
async fn only_the_clusters_own_files_replace_the_marker() {
    let own_backup = backup(10);
    let cases: [(&str, &[u8], bool, bool); 15] = [
        ("strongroom-scheduled-1.srb", &own_backup, false, true),
        ("strongroom-extra-1.srb", &own_backup, false, true),
        ("history/key", b"strongroom/c/history+1+key", false, true),
        ("2026/12/31/file", b"", true, true),
        ("AWSLogs/111122223333/CloudTrail/file", b"", true, true),
        ("2026/12/file", b"", true, false),
        ("1000/photos/01/file", b"", true, false),
        ("AWSLogs/111122223333/vpcflowlogs/file", b"", true, false),
        (".strongroom-feed-c", b"", false, false),
        ("strongroom-manual.srb", &own_backup, false, false),
        ("strongroom-scheduled-1.srb", b"no backup", false, false),
        ("history/key", b"strongroom/other/history+1+key", false, false),
        (".strongroom-other", b"", false, false),
        ("lost+found/file", b"", true, false),
        ("2026/12/31/file", b"", false, false),
    ];
    for (name, content, is_feed, is_store) in cases {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, content).unwrap();
        assert_eq!(write(&location(folder.path(), is_feed)).await.is_ok(), is_store, "{name}");
        let marker = if is_feed { ".strongroom-feed-c" } else { ".strongroom-c" };
        assert_eq!(folder.path().join(marker).exists(), is_store, "{name}");
    }
}
