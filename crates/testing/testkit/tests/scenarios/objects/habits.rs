//! What real clients of S3 send and expect.

use strongroom_testkit::{ObjectStoreFault, StoreRequest, WrongAnswer};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn names_are_read_as_clients_write_them_and_errors_have_what_clients_read() {
    let site = Site::new("s3-habits", 1, "").await;
    let client = &site.client;
    for name in ["dir/", "dir/a%26b", "a%20b", "a%2Bb"] {
        site.put(&format!("/data/{name}"), Sse::S3, name.as_bytes()).await.unwrap();
    }
    let delete = "<Delete><Object><Key>dir/<![CDATA[a&b]]></Key></Object></Delete>";
    let mut sum = flate2::Crc::new();
    sum.update(delete.as_bytes());
    let sum =
        header("x-amz-checksum-crc32", &data_encoding::BASE64.encode(&sum.sum().to_be_bytes()));
    client.s3("POST", "/data?delete=", &sum, delete).await.unwrap();
    assert_eq!(client.s3_texts("GET", "/data", &[], "Key").await.unwrap(), ["a b", "a+b", "dir/"]);

    for (source, copied) in [("data/a+b", "a%20b"), ("data/a%2Bb", "a%2Bb")] {
        client.s3("PUT", "/data/copy", &header("x-amz-copy-source", source), "").await.unwrap();
        assert_eq!(client.download("/data/copy", Sse::S3).await.unwrap(), copied);
    }
    let acl = |value| header("x-amz-acl", value);
    client.s3("PUT", "/data/copy?acl=", &acl("private"), "").await.unwrap();
    client.s3("PUT", "/data?acl=", &acl("private"), "").await.unwrap();
    client.s3("PUT", "/data/copy?acl=", &acl("public-read"), "").await.unwrap_err();

    let only_new = header("if-none-match", "*");
    let answer = client.send_s3("PUT", "/data/copy", &only_new, "").await.unwrap();
    let id = answer.headers()["x-amz-request-id"].to_str().unwrap().to_owned();
    let end = format!("<Condition>If-None-Match</Condition><RequestId>{id}</RequestId></Error>");
    let xml = answer.text().await.unwrap();
    assert!(xml.ends_with(&end), "{xml}");
    site.finish_with_gateway().await;
}

/// Python's `smart_open` seeks to an object's end by asking for a range behind it, and reads the size from the
/// error.
#[tokio::test(flavor = "multi_thread")]
async fn the_error_about_a_range_has_the_size_of_the_object() {
    let site = Site::new("s3-details", 1, "").await;
    let s3 = &site.client;
    s3.s3("PUT", "/details", &[], Vec::new()).await.unwrap();
    s3.s3("PUT", "/details/a", &[], b"12345".to_vec()).await.unwrap();
    let range = [("range".to_owned(), "bytes=5-".to_owned())];
    let error =
        s3.send_s3("GET", "/details/a", &range, Vec::new()).await.unwrap().text().await.unwrap();
    let details = "<RangeRequested>bytes=5-</RangeRequested><ActualObjectSize>5</ActualObjectSize>";
    assert!(error.contains(details), "{error}");
    site.finish().await;
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_remote_store_is_not_read_for_strangers_and_a_slow_one_makes_no_copy_time_out() {
        let store = FakeObjectStore::start().await.unwrap();
        store.set_fault(Some(ObjectStoreFault::Unconditional));
        let settings = remote_store_settings(&store, "only_gateway = true");
        let site = Site::new("s3-unconditional", 1, &settings).await;
        let (client, name) = (&site.client, "/data/payroll");
        site.put(name, Sse::Kms, b"content").await.unwrap();
        refused(client.s3("PUT", name, &header("if-none-match", "*"), "").await, "412");

        let stranger =
            site.gateway.client((client.access_key_id.clone(), "wrong".to_owned())).unwrap();
        let before = store.requests();
        for _ in 0..20 {
            refused(stranger.download(name, Sse::Kms).await, "403 SignatureDoesNotMatch");
        }
        // The gateway's own work may have asked, too.
        assert!(store.requests() < before + 10, "{} after {before}", store.requests());

        store.set_fault(Some(ObjectStoreFault::HoldsWrites));
        let copy = client.s3("PUT", "/data/copy", &header("x-amz-copy-source", name), "").await;
        let mut copy = copy.unwrap();
        while copy.chunk().await.unwrap().unwrap() != " " {}
        store.set_fault(None);
        assert!(copy.text().await.unwrap().trim_start().starts_with("<CopyObjectResult"));

        store.set_fault(Some(ObjectStoreFault::Refuses));
        refused(client.download(name, Sse::Kms).await, "50");
        refused(site.gateway.fetch("/readyz").await, "503");
        let log = fs::read_to_string(site.gateway.folder().join("gateway.log")).unwrap();
        let hexadecimal = data_encoding::HEXLOWER.encode(b"payroll");
        assert!(
            log.contains("403") && !log.contains("payroll") && !log.contains(&hexadecimal),
            "{log}"
        );

        site.gateway.kill();
        for fault in [ObjectStoreFault::Unconditional, ObjectStoreFault::IgnoresConditions] {
            store.set_fault(Some(fault));
            for command in ["--check-config", "sweep"] {
                let line = format!("--set store.only_gateway=false {command}");
                site.says(&line, 1, "it has no conditional writes");
            }
        }
        // A test that gets no answer proves nothing.
        store.answer_wrongly(StoreRequest::Write(""), WrongAnswer::ServerError, u32::MAX);
        site.says("--set store.only_gateway=false --check-config", 1, "can't test its conditional");
        site.finish_with_gateway().await;
    }
}
