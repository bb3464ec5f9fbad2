//! Clients of S3 run unchanged, and leave no plaintext behind.

use strongroom_testkit::scan::{Canary, CanaryScanner};

use super::*;
use crate::programs::Programs;

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_s3_work_with_each_kind_of_encryption_and_leave_only_ciphertext() {
    let Some(programs) = Programs::install() else { return };
    // The library of the protocol would log requests with their keys.
    let site =
        Site::new("s3-programs", 3, "log.level = 'info,s3s=trace,strongroom_s3=trace'").await;
    let at_node = site.client.with_address(site.cluster.node(1).client_address().unwrap());
    let names = programs.named("s3_");
    assert!(names.len() >= 4, "{names:?}");
    programs.run_all(
        &names,
        &site.cluster,
        &at_node,
        ("AWS_ENDPOINT_URL_S3", &site.client.endpoint),
    );

    // It needs another release of botocore.
    let endpoint = ("AWS_ENDPOINT_URL_S3", &*site.client.endpoint);
    Programs::install_from("fsspec").unwrap().run_all(
        &["main.py"],
        &site.cluster,
        &at_node,
        endpoint,
    );

    site.gateway.kill();
    let scanner = CanaryScanner::new(&[
        Canary::new("content", CANARY.as_bytes()),
        Canary::new("the customer's key", Sse::CUSTOMER_KEY),
        Canary::new("the secret of the access key", site.client.secret_access_key.as_bytes()),
    ]);
    let (findings, scanned) = scanner.folder(site.gateway.folder()).unwrap();
    assert!(findings.is_empty() && scanned > 100, "{scanned} files: {findings:?}");
    site.finish_with_gateway().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_goes_cold_is_maintained_and_is_restored() {
    let Some(programs) = Programs::install_from("moto") else { return };
    let site = Site::new("s3-cold", 1, "").await;
    // The program starts it again, with other stores.
    site.gateway.kill();
    let at_node = site.client.with_address(site.cluster.node(1).client_address().unwrap());
    let config = site.gateway.config();
    programs.run_all(
        &["cold.py"],
        &site.cluster,
        &at_node,
        ("TEST_GATEWAY_CONFIG", config.to_str().unwrap()),
    );
    site.finish_with_gateway().await;
}
