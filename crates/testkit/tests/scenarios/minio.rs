//! Backups in a real store.

use std::{fs, process::Command, time::Duration};

use data_encoding::BASE64;
use futures::{StreamExt as _, stream};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use strongroom_testkit::{AwsClient, Cluster, fixture::Shell, free_address, skip_without, wait};

use crate::programs::serve;

/// A test vector.
const KEY: (&str, &str) = ("tests", "secret-of-the-tests");
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn backups_go_into_a_bucket_with_object_lock_and_a_self_signed_certificate() {
    if skip_without("minio") {
        return;
    }
    let cluster = Cluster::builder("minio").nodes(1).serving().await.unwrap();
    let (folder, address) = (cluster.folder(), free_address().unwrap());
    // As MinIO's `certgen` makes it.
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap().pem();
    fs::write(folder.join("public.crt"), &certificate).unwrap();
    fs::write(folder.join("private.key"), key.serialize_pem()).unwrap();
    let mut minio = Command::new("minio");
    minio.args([
        "server",
        "store",
        "--quiet",
        "--certs-dir",
        ".",
        "--address",
        &address.to_string(),
    ]);
    minio
        .current_dir(folder)
        .env("HOME", folder)
        .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
    minio.envs([("MINIO_ROOT_USER", KEY.0), ("MINIO_ROOT_PASSWORD", KEY.1), ("MINIO_CI_CD", "1")]);
    let _minio = serve(minio, address).await;

    let client =
        AwsClient::new(certificate.as_bytes(), address, (KEY.0.into(), KEY.1.into())).unwrap();
    let http = reqwest::Client::builder().tls_danger_accept_invalid_certs(true).build().unwrap();
    let client = AwsClient { http, region: "us-east-1".to_owned(), ..client };
    let locked = [("x-amz-bucket-object-lock-enabled".to_owned(), "true".to_owned())];
    wait::until("MinIO is ready", PATIENCE, || client.s3("PUT", "/locked", &locked, ""))
        .await
        .unwrap();
    let rule = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                <Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    let put = async |path: &str, body: &'static str| {
        let mut sum = flate2::Crc::new();
        sum.update(body.as_bytes());
        let sum = [("x-amz-checksum-crc32".to_owned(), BASE64.encode(&sum.sum().to_be_bytes()))];
        client.s3("PUT", path, &sum, body).await.unwrap();
    };
    put("/locked/kms/M%C3%A4rz.srb", "not a backup").await;
    let deeper = stream::iter(0..1100).map(|number| format!("/locked/kms/deeper/{number}"));
    deeper.for_each_concurrent(8, async |path| put(&path, "").await).await;
    put("/locked?object-lock=", rule).await;

    let tenant = cluster.tenant().await.unwrap();
    let keys = [("AWS_ACCESS_KEY_ID", KEY.0), ("AWS_SECRET_ACCESS_KEY", KEY.1)];
    let shell = Shell::new(&cluster, &tenant.administrator).with(keys);
    let untrusted = format!("s3://locked/kms/ --endpoint https://{address}");
    shell.says(&format!("backup list {untrusted}"), 1, "--store-ca");
    let place = format!("{untrusted} --store-ca public.crt");
    shell.says(&format!("backup create {place}"), 0, "");
    shell.says(&format!("backup schedule set {place}"), 0, "");
    let scheduled = wait::until("both backups are listed", PATIENCE, || async {
        let listed = shell.says(&format!("backup list {place}"), 0, "März.srb");
        anyhow::ensure!(listed.matches("3 of 5 shares").count() == 2, "{listed}");
        assert!(listed.contains("not a backup") && !listed.contains("deeper"), "{listed}");
        Ok(())
    });
    scheduled.await.unwrap();
    cluster.finish().await.unwrap();
}
