//! The listing of everything shows what other listings hide, or fails.

use strongroom_files::OverwritePolicy;
use strongroom_storage_targets::{FileStanding, StorageLocation, StorageLocationError};
use strongroom_testkit::{FakeObjectStore, ObjectStoreFault};

use crate::places::bucket;

/// Returns the path of each file with its content, or with `upload`.
async fn everything(location: &StorageLocation) -> Vec<String> {
    let mut found = Vec::new();
    for file in location.list_everything().await.unwrap().files {
        let (path, version) = (&file.listed.name, location.at_version_of(&file));
        let content = match file.standing {
            FileStanding::Upload => b"upload".to_vec(),
            _ if path.contains("//") => Vec::new(),
            _ => version.as_ref().unwrap_or(location).read_prefix(path, 9).await.unwrap(),
        };
        found.push(format!("{path} {}", String::from_utf8(content).unwrap()));
    }
    found.sort();
    found
}

#[tokio::test]
async fn a_bucket_without_versions_shows_deep_objects_odd_names_and_uploads() {
    let store = FakeObjectStore::start().await.unwrap();
    for name in [
        "bucket/some/prefix/a",
        "bucket/some/prefix/deep/er/b",
        "bucket/some/prefix/odd//c",
        "bucket/elsewhere/d",
    ] {
        store.put(name, "x");
    }
    store.abandon_upload("bucket/some/prefix/e");
    store.abandon_upload("bucket/elsewhere/f");
    let location = bucket(&store);
    assert_eq!(everything(&location).await, ["a x", "deep/er/b x", "e upload", "odd//c "]);
    assert!(!location.list_everything().await.unwrap().keeps_versions);
}

#[tokio::test]
async fn every_old_version_is_listed_and_reads_as_itself() {
    let store = FakeObjectStore::start().await.unwrap();
    store.keep_versions();
    let location = bucket(&store);
    let mut expected = Vec::new();
    for number in 10..25 {
        let path = format!("log/{number}");
        for content in ["first", "second"] {
            location.write(&path, content.into(), OverwritePolicy::Replace).await.unwrap();
            expected.push(format!("{path} {content}"));
        }
        if number % 2 == 0 {
            location.delete(&path).await.unwrap();
        }
    }
    assert_eq!(everything(&location).await, expected);
    assert!(location.list_everything().await.unwrap().keeps_versions);
}

#[tokio::test]
async fn the_tiles_of_an_archive_are_skipped_and_what_follows_them_is_not() {
    let store = FakeObjectStore::start().await.unwrap();
    store.keep_versions();
    for number in 0..500 {
        store.put(&format!("bucket/some/prefix/audit/tile/{}/{number:03}", number % 2), "x");
    }
    for name in ["a", "audit/tile/z.srb", "audit/tile0", "z"] {
        store.put(&format!("bucket/some/prefix/{name}"), "x");
    }
    let found = everything(&bucket(&store)).await;
    assert_eq!(found, ["a x", "audit/tile/z.srb x", "audit/tile0 x", "z x"]);
    assert!(store.requests() < 10, "{}", store.requests());
}

mod extended {
    use super::*;

    #[tokio::test]
    async fn versions_that_cannot_be_listed_are_an_error() {
        let store = FakeObjectStore::start().await.unwrap();
        store.keep_versions();
        for fault in [ObjectStoreFault::DeniesVersions, ObjectStoreFault::HidesVersions] {
            store.set_fault(Some(fault));
            let error = bucket(&store).list_everything().await.unwrap_err();
            assert!(matches!(error, StorageLocationError::Unlisted { .. }), "{error}");
            assert!(error.to_string().contains("s3:ListBucketVersions"), "{error}");
        }
    }
}
