//! Tags of buckets, the public access block, `s3:TlsVersion`, and classes that the store lacks.

use std::fs;

use serde_json::json;
use strongroom_testkit::{AwsClient, GatewayProcess, Sse, create_access_key};

use super::{Site, header, refused};

pub(super) const TAGGED: &str = "<CreateBucketConfiguration><LocationConstraint>local</LocationConstraint>\
    <Tags><Tag><Key>team</Key><Value>a &amp; b</Value></Tag></Tags></CreateBucketConfiguration>";
const PUBLIC: &str = r#"{"Statement": [
    {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::data/*"},
    {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::000000000000:user/guest"},
     "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::data"},
    {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::data/*"}]}"#;

pub(super) async fn block(client: &AwsClient, setting: &str) -> anyhow::Result<()> {
    const ROOT: &str = "PublicAccessBlockConfiguration";
    let xml = format!("<{ROOT}><{setting}>true</{setting}></{ROOT}>");
    client.s3("PUT", "/data?publicAccessBlock=", &[], xml).await.map(drop)
}

pub(super) async fn require_tls(client: &AwsClient, least: f64) -> anyhow::Result<()> {
    let policy = json!({ "Statement": {
        "Effect": "Deny", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::data",
        "Condition": { "NumericLessThan": { "s3:TlsVersion": least } },
    }});
    client.s3("PUT", "/data?policy=", &[], policy.to_string()).await.map(drop)
}

/// A client that may only create buckets.
async fn guest(site: &Site) -> AwsClient {
    let policy =
        r#"{"Statement": {"Effect": "Allow", "Action": "s3:CreateBucket", "Resource": "*"}}"#;
    let by = site.cluster.administrator(site.cluster.node(1));
    site.gateway.client(create_access_key(&by, "guest", policy).await.unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn ownership_controls_and_the_status_of_a_policy_are_reported_as_in_amazon_s3() {
    const CONTROLS: &str = "/data?ownershipControls=";
    let site = Site::new("s3-ownership", 1, "").await;
    let (guest, owner) = (guest(&site).await, &site.client);
    let ownership = async |path| owner.s3_texts("GET", path, &[], "ObjectOwnership").await;
    let rule = |name: &str| {
        format!(
            "<OwnershipControls><Rule><ObjectOwnership>{name}</ObjectOwnership></Rule></OwnershipControls>"
        )
    };
    assert_eq!(ownership(CONTROLS).await.unwrap(), ["BucketOwnerEnforced"]);
    refused(guest.s3("PUT", CONTROLS, &[], rule("ObjectWriter")).await, "403 AccessDenied");
    refused(owner.s3("PUT", CONTROLS, &[], rule("Anybody")).await, "400 MalformedXML");
    owner.s3("PUT", CONTROLS, &[], rule("BucketOwnerPreferred")).await.unwrap();
    assert_eq!(ownership(CONTROLS).await.unwrap(), ["BucketOwnerPreferred"]);
    owner.s3("DELETE", CONTROLS, &[], "").await.unwrap();
    refused(ownership(CONTROLS).await, "404 OwnershipControlsNotFoundError");

    let is_public = async || owner.s3_texts("GET", "/data?policyStatus=", &[], "IsPublic").await;
    refused(is_public().await, "404 NoSuchBucketPolicy");
    owner.s3("PUT", "/data?policy=", &[], PUBLIC).await.unwrap();
    assert_eq!(is_public().await.unwrap(), ["true"]);
    require_tls(owner, 1.2).await.unwrap();
    assert_eq!(is_public().await.unwrap(), ["false"]);

    // A real gateway has only the cluster's region.
    owner.s3("PUT", "/far", &[], TAGGED.replace("local", "eu-west-1")).await.unwrap();
    let names = async |path| owner.s3_texts("GET", path, &[], "Name").await.unwrap();
    assert_eq!(names("/?bucket-region=local").await, ["data", "far"]);
    assert_eq!(names("/?bucket-region=eu-west-1").await, [""; 0]);
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tags_of_a_bucket_are_kept_until_it_is_deleted_and_decide_nothing() {
    let site = Site::new("s3-bucket-tags", 1, "").await;
    let (guest, owner) = (guest(&site).await, &site.client);
    let values = async || owner.s3_texts("GET", "/tagged?tagging=", &[], "Value").await;
    let put = async |count: usize| {
        let tags: Vec<_> =
            (0..count).map(|it| format!("<Tag><Key>{it}</Key><Value>v</Value></Tag>")).collect();
        let xml = format!("<Tagging><TagSet>{}</TagSet></Tagging>", tags.concat());
        owner.s3("PUT", "/tagged?tagging=", &[], xml).await
    };
    refused(guest.s3("PUT", "/tagged", &[], TAGGED.replace("team", "")).await, "400 InvalidTag");
    guest.s3("PUT", "/tagged", &[], TAGGED).await.unwrap();
    refused(guest.s3("PUT", "/tagged", &[], TAGGED.replace("a &", "c &")).await, "409");
    refused(guest.s3("DELETE", "/tagged?tagging=", &[], "").await, "403 AccessDenied");
    refused(put(51).await, "400 InvalidTag");
    assert_eq!(values().await.unwrap(), ["a &amp; b"]);

    fs::write(&site.files("tags")[0], "damaged").unwrap();
    site.says("check", 1, "its tags are damaged");
    put(50).await.unwrap();
    assert_eq!(values().await.unwrap().len(), 50);
    owner.s3("DELETE", "/tagged?tagging=", &[], "").await.unwrap();
    refused(values().await, "404 NoSuchTagSet");

    for key in ["aws:ResourceTag/team", "s3:BucketTag/team", "aws:RequestTag/team"] {
        let policy = json!({ "Statement": {
            "Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::tagged",
            "Condition": { "StringEquals": { key: "a" } },
        }});
        refused(
            owner.s3("PUT", "/tagged?policy=", &[], policy.to_string()).await,
            "400 MalformedPolicy",
        );
    }
    put(1).await.unwrap();
    let tags_file = site.files("tags").remove(0);
    let stored_tags = fs::read(&tags_file).unwrap();
    owner.s3("DELETE", "/tagged", &[], "").await.unwrap();
    assert!(site.files("tags").is_empty());

    // Gateways before 0.11.0 left the tags of a deleted bucket in the store.
    owner.s3("PUT", "/tagged", &[], "").await.unwrap();
    fs::create_dir_all(tags_file.parent().unwrap()).unwrap();
    fs::write(tags_file, stored_tags).unwrap();
    refused(values().await, "404 NoSuchTagSet");
    site.finish_with_gateway().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_public_access_block_refuses_public_policies_or_voids_their_public_statements() {
    let site = Site::new("s3-public", 1, "").await;
    let (guest, owner) = (guest(&site).await, &site.client);
    let shown =
        async || owner.s3_texts("GET", "/data?publicAccessBlock=", &[], "BlockPublicPolicy").await;
    refused(shown().await, "404 NoSuchPublicAccessBlockConfiguration");
    site.put("/data/a", Sse::S3, b"a").await.unwrap();
    owner.s3("PUT", "/data?policy=", &[], PUBLIC).await.unwrap();

    block(owner, "BlockPublicPolicy").await.unwrap();
    assert_eq!(shown().await.unwrap(), ["true"]);
    refused(owner.s3("PUT", "/data?policy=", &[], PUBLIC).await, "403 AccessDenied: Statement 1");
    guest.download("/data/a", Sse::S3).await.unwrap();

    block(owner, "RestrictPublicBuckets").await.unwrap();
    refused(guest.download("/data/a", Sse::S3).await, "403 AccessDenied");
    guest.s3("GET", "/data", &[], "").await.unwrap();
    refused(owner.s3("DELETE", "/data/a", &[], "").await, "403 AccessDenied");
    assert_eq!(owner.download("/data?policy=", Sse::S3).await.unwrap(), PUBLIC);

    owner.s3("DELETE", "/data?publicAccessBlock=", &[], "").await.unwrap();
    guest.download("/data/a", Sse::S3).await.unwrap();
    site.finish_with_gateway().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_sees_the_tls_version_of_the_connection() {
    let site = Site::new("s3-tls-version", 1, "").await;
    let old =
        site.client.with_only_tls_1_2(&fs::read(site.cluster.pki().ca_path()).unwrap()).unwrap();
    require_tls(&site.client, 1.3).await.unwrap();
    refused(old.s3("GET", "/data", &[], "").await, "403 AccessDenied");
    site.client.s3("GET", "/data", &[], "").await.unwrap();
    require_tls(&site.client, 1.2).await.unwrap();
    old.s3("GET", "/data", &[], "").await.unwrap();
    site.finish_with_gateway().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_class_that_is_not_stored_is_never_reported() {
    let site = Site::new("s3-classes", 1, "").await;
    let (client, cold) = (&site.client, header("x-amz-storage-class", "GLACIER"));
    site.says("--check-config --set store.storage_classes=true", 1, "begins with s3://");
    let warns = async || {
        site.gateway.fetch("/metrics").await.unwrap().contains("storage_class_ignored\"} 1")
    };
    client.s3("PUT", "/data/a", &header("x-amz-storage-class", "STANDARD"), "a").await.unwrap();
    assert!(!warns().await);
    client.s3("PUT", "/data/a", &cold, "a").await.unwrap();
    assert_eq!(client.s3_texts("GET", "/data", &[], "StorageClass").await.unwrap(), ["STANDARD"]);
    assert!(warns().await);

    // So this gateway is a store that ignores classes.
    let AwsClient { endpoint, access_key_id: id, secret_access_key: secret, .. } = client;
    let settings = format!(
        "[store]\nurl = 's3://data/inner'\nstorage_classes = true\nca = {:?}\n[store.options]\n\
         endpoint = '{endpoint}'\naccess_key_id = '{id}'\nsecret_access_key = '{secret}'",
        site.cluster.pki().ca_path()
    );
    let outer = GatewayProcess::start(&site.cluster, 2, &site.token, &settings).await.unwrap();
    let client = outer.client((id.clone(), secret.clone())).unwrap();
    client.s3("PUT", "/archive", &[], "").await.unwrap();
    refused(client.s3("PUT", "/archive/a", &cold, "a").await, "400 InvalidStorageClass");
    refused(client.download("/archive/a", Sse::S3).await, "404 NoSuchKey");
    drop(outer);
    site.finish_with_gateway().await;
}
