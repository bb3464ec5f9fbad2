//! A parameter of a request is obeyed or refused.

use data_encoding::BASE64;
use sha2::{Digest as _, Sha256};

use super::*;

/// The MD5 of no bytes, and so of no document.
const EMPTY_MD5: &str = "1B2M2Y8AsgTpgAmY7PhCfg==";

fn sha256(body: &str) -> S3Headers {
    header("x-amz-checksum-sha256", &BASE64.encode(&Sha256::digest(body)))
}

#[tokio::test(flavor = "multi_thread")]
async fn no_parameter_is_accepted_without_its_effect() {
    let site = Site::new("s3-parameters", 1, "").await;
    documents_must_match_their_digests(&site.client).await;
    a_checksum_in_the_url_counts_unless_it_is_that_of_no_content(&site.client).await;
    the_conditions_of_an_upload_hold(&site.client).await;
    a_redirect_is_stored_but_not_copied(&site.client).await;

    let create = async |namespace| {
        site.client.s3("PUT", "/other", &header("x-amz-bucket-namespace", namespace), "").await
    };
    refused(create("account-regional").await, "501 NotImplemented");
    create("global").await.unwrap();
    site.finish_with_gateway().await;
}

async fn documents_must_match_their_digests(client: &AwsClient) {
    client.s3("PUT", "/data/a", &[], "content").await.unwrap();
    let acl = [header("x-amz-acl", "private"), header("content-md5", EMPTY_MD5)].concat();
    client.s3("PUT", "/data/a?acl=", &acl, "").await.unwrap();
    let policy = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::data/secret"}}"#;
    let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
    for (method, target, body) in [
        ("PUT", "/data?policy=", policy),
        ("PUT", "/data/a?tagging=", tags),
        ("POST", "/data?delete=", "<Delete><Object><Key>a</Key></Object></Delete>"),
    ] {
        for (digest, refusal) in [
            (header("content-md5", EMPTY_MD5), "400 BadDigest"),
            (header("content-md5", "short"), "400 InvalidDigest"),
            (sha256("another"), "400 BadDigest"),
            (header("x-amz-checksum-xxhash64", "AAAAAAAAAAA="), "400 InvalidRequest"),
        ] {
            refused(client.s3(method, target, &digest, body).await, refusal);
        }
        client.download("/data/a", Sse::S3).await.unwrap();
        client.s3(method, target, &sha256(body), body).await.unwrap();
    }
    refused(client.download("/data/a", Sse::S3).await, "404 NoSuchKey");
}

async fn a_checksum_in_the_url_counts_unless_it_is_that_of_no_content(client: &AwsClient) {
    let put = async |checksum: &str| {
        let target = format!("/data/url?x-amz-checksum-crc32={checksum}%3D%3D");
        client.s3("PUT", &target, &[], "content").await
    };
    refused(put("BAAAAA").await, "400 BadDigest");
    put("AAAAAA").await.unwrap();
}

async fn the_conditions_of_an_upload_hold(client: &AwsClient) {
    let composite = header("x-amz-checksum-algorithm", "CRC32");
    let ids =
        client.s3_texts("POST", "/data/parts?uploads=", &composite, "UploadId").await.unwrap();
    let upload = format!("/data/parts?uploadId={}", ids[0]);
    let part = format!("/data/parts?partNumber=1&uploadId={}", ids[0]);
    let part = client.s3("PUT", &part, &[], "content").await.unwrap();
    let list = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>\
         </CompleteMultipartUpload>",
        part.headers()["etag"].to_str().unwrap()
    );
    for (condition, refusal) in [
        (header("x-amz-checksum-type", "FULL_OBJECT"), "400 BadDigest"),
        (header("content-md5", EMPTY_MD5), "400 BadDigest"),
        (sha256("content"), "400 InvalidRequest"),
    ] {
        refused(client.s3("POST", &upload, &condition, list.clone()).await, refusal);
    }

    let initiated =
        async || client.s3_texts("GET", "/data?uploads=", &[], "Initiated").await.unwrap();
    let abort = async |time: &str| {
        client.s3("DELETE", &upload, &header("x-amz-if-match-initiated-time", time), "").await
    };
    refused(abort("Sat, 01 Jan 2000 08:00:00 GMT").await, "412 PreconditionFailed");
    refused(abort("yesterday").await, "400 InvalidArgument");
    let time: jiff::Timestamp = initiated().await[0].parse().unwrap();
    let time = time.strftime("%a, %d %b %Y %T GMT").to_string();
    abort(&time).await.unwrap();
    assert!(initiated().await.is_empty());
    // With this condition, a missing upload is no error.
    abort(&time).await.unwrap();
}

async fn a_redirect_is_stored_but_not_copied(client: &AwsClient) {
    const REDIRECT: &str = "x-amz-website-redirect-location";
    let write = async |path: &str, headers: S3Headers| {
        client.s3("PUT", path, &headers, "").await.unwrap().text().await.unwrap();
        let head = client.s3("HEAD", path, &[], "").await.unwrap();
        head.headers().get(REDIRECT).map(|value| value.to_str().unwrap().to_owned())
    };
    assert_eq!(write("/data/page", header(REDIRECT, "/new")).await.unwrap(), "/new");
    let copy = header("x-amz-copy-source", "/data/page");
    assert_eq!(write("/data/copy", copy.clone()).await, None);
    let copy = [copy, header(REDIRECT, "/other")].concat();
    assert_eq!(write("/data/copy", copy).await.unwrap(), "/other");
}
