//! Gateways and nodes of the latest release beside those of this program.

use std::process::Command;

use strongroom_testkit::{
    Cluster, GatewayProcess, Sse,
    fixture::objects::{has_suffixed_etag, md5_for_rclone},
};

use super::{
    Site,
    bucket_settings::{TAGGED, block, require_tls},
    header, refused,
};
use crate::upgrades::earlier_program;

/// The MD5 of `a`, in base64.
const MD5_OF_A: &str = "DMF1ucDxtqgxw5niaXcmYQ==";

#[tokio::test(flavor = "multi_thread")]
async fn an_old_and_a_new_gateway_share_a_store() {
    let Some(program) = earlier_program() else { return };
    let site = Site::new("s3-old-gateway", 1, "").await;
    // `s3 init` of this program creates a store that the old one can't read. Without its marker, the
    // store is like one of an earlier release.
    site.gateway.kill();
    std::fs::remove_file(site.gateway.store().join("strongroom-s3-store")).unwrap();
    site.gateway.restart().await.unwrap();
    let settings = format!("store.directory = {:?}", site.gateway.store());
    let gateway = GatewayProcess::start(&site.cluster, 2, &site.token, &settings).await.unwrap();
    gateway.kill();
    gateway.restart_as(&program).await.unwrap();
    let new = &site.client;
    let old = gateway.client((new.access_key_id.clone(), new.secret_access_key.clone())).unwrap();
    let with_key = Sse::Kms.upload_headers(&site.tenant.key_id);

    // The old gateway reads what the new one writes, and gives Amazon's ETags in its buckets.
    new.s3("PUT", "/tagged", &[], TAGGED).await.unwrap();
    new.s3("PUT", "/data/a", &with_key, "a").await.unwrap();
    new.s3("POST", "/data/b?uploads=", &[], "").await.unwrap();
    assert_eq!(old.s3_texts("GET", "/tagged?tagging=", &[], "Key").await.unwrap(), ["team"]);
    assert_eq!(old.s3_texts("GET", "/data?uploads=", &[], "Key").await.unwrap(), ["b"]);
    assert_eq!(old.download("/data/a", Sse::Kms).await.unwrap(), "a");
    old.s3("PUT", "/data/a", &with_key, "a").await.unwrap();
    assert!(!has_suffixed_etag(new, "/data/a", Sse::Kms).await.unwrap());

    // Only the old gateway obeys its setting for ETags.
    let mut set_etags = Command::new(&program);
    set_etags.args(["s3", "--config"]).arg(gateway.config()).args(["etags", "data", "suffixed"]);
    assert!(set_etags.status().unwrap().success());
    new.s3("PUT", "/data/new", &with_key, "a").await.unwrap();
    old.s3("PUT", "/data/old", &with_key, "a").await.unwrap();
    assert!(!has_suffixed_etag(&old, "/data/new", Sse::Kms).await.unwrap());
    assert!(has_suffixed_etag(new, "/data/old", Sse::Kms).await.unwrap());

    // The old gateway still reads a record in which the new one has stored the MD5. Its copy of
    // that object has other keys, so it must not inherit the stored value.
    assert_eq!(md5_for_rclone(new, "/data/old", Sse::Kms).await.unwrap().unwrap(), MD5_OF_A);
    let copy = [with_key, header("x-amz-copy-source", "data/old")].concat();
    old.s3("PUT", "/data/copy", &copy, "").await.unwrap();
    assert_eq!(md5_for_rclone(new, "/data/copy", Sse::Kms).await.unwrap().unwrap(), MD5_OF_A);

    require_tls(new, 1.4).await.unwrap();
    refused(old.s3("GET", "/data", &[], "").await, "403 AccessDenied");
    drop(gateway);
    site.finish_with_gateway().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_gateway_serves_with_old_nodes() {
    let Some(program) = earlier_program() else { return };
    let cluster = Cluster::builder("s3-old-nodes").nodes(1).program(program).serving().await;
    let site = Site::of(cluster.unwrap(), "").await;
    site.put("/data/a", Sse::Kms, b"a").await.unwrap();
    block(&site.client, "RestrictPublicBuckets").await.unwrap();
    require_tls(&site.client, 1.4).await.unwrap();
    refused(site.client.s3("GET", "/data", &[], "").await, "403 AccessDenied");
    assert_eq!(site.client.download("/data/a", Sse::Kms).await.unwrap(), "a");
    site.finish_with_gateway().await;
}
