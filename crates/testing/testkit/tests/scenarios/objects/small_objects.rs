//! In a directory store, a small object is one file.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_small_object_is_one_file_through_overwrites_tags_copies_and_deletion() {
    const TAGS: &str =
        "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
    let site = Site::new("s3-small", 1, "default_encryption = 'none'").await;
    let (client, text) = (&site.client, content_of_a_file(0));
    let other_files = || [site.files("bodies").len(), site.files("replaced").len()];
    for sse in Sse::ALL {
        for len in [0, 1, EMBEDDED_BYTES_MAX] {
            site.put("/data/a", sse, &text[..len]).await.unwrap();
            assert!(client.download("/data/a", sse).await.unwrap() == text[..len]);
        }
        client.s3("PUT", "/data/a?tagging=", &[], TAGS).await.unwrap();
        let range = [sse.download_headers(), header("range", "bytes=5000-5009")].concat();
        let part = client.s3("GET", "/data/a", &range, "").await.unwrap().bytes().await.unwrap();
        assert_eq!(part, text[5000..5010]);
    }
    site.put("/data/a", Sse::Kms, b"source").await.unwrap();
    client.s3("PUT", "/data/b", &header("x-amz-copy-source", "data/a"), "").await.unwrap();
    client.s3("DELETE", "/data/a", &[], "").await.unwrap();
    assert_eq!(client.download("/data/b", Sse::Default).await.unwrap(), "source");
    assert_eq!((site.files("objects").len(), other_files()), (1, [0, 0]));
    site.says("check", 0, "1 object and");

    // One byte more needs a file, which is retained when a small object replaces it.
    site.put("/data/b", Sse::S3, &text[..=EMBEDDED_BYTES_MAX]).await.unwrap();
    assert_eq!(other_files(), [1, 0]);
    site.put("/data/b", Sse::S3, b"small").await.unwrap();
    assert_eq!(other_files(), [1, 1]);
    site.says("--set store.keep_replaced_hours=0 sweep", 0, "Deleted 1 file with");
    assert_eq!(client.download("/data/b", Sse::S3).await.unwrap(), "small");
    site.finish_with_gateway().await;
}
