//! Backups in a real store.

use std::{fs, process::Command, time::Duration};

use data_encoding::BASE64;
use futures::{StreamExt as _, stream};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use strongroom_testkit::{
    AwsClient, Cluster, fixture::CliRunner, free_address, skip_without, wait,
};

use crate::{
    continuous_backup::{damage, long_stores::archive_works, share_flags},
    programs::serve,
};

/// A test vector.
const KEY: (&str, &str) = ("tests", "secret-of-the-tests");
const PATIENCE: Duration = Duration::from_mins(1);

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
    let put = async |path: &str, body: &str| upload(&client, path, body.as_bytes()).await;
    put("/locked/kms/M%C3%A4rz.srb", "not a backup").await;
    let deeper = stream::iter(0..1100).map(|number| format!("/locked/kms/deeper/{number}"));
    deeper.for_each_concurrent(8, async |path| put(&path, "").await).await;
    put("/locked?object-lock=", rule).await;

    let tenant = cluster.tenant().await.unwrap();
    let keys = [("AWS_ACCESS_KEY_ID", KEY.0), ("AWS_SECRET_ACCESS_KEY", KEY.1)];
    let shell = CliRunner::new(&cluster, &tenant.administrator).with_env(keys);
    let untrusted = format!("s3://locked/kms/ --endpoint https://{address}");
    shell.expect_output(&format!("backup list {untrusted}"), 1, "--store-ca");
    let place = format!("{untrusted} --store-ca public.crt");
    shell.expect_output(&format!("backup create {place}"), 0, "");
    shell.expect_output(&format!("backup schedule set {place} --no-continuous"), 0, "");
    let scheduled = wait::until("both backups are listed", PATIENCE, || async {
        let listed = shell.expect_output(&format!("backup list {place}"), 0, "März.srb");
        anyhow::ensure!(listed.matches("3 of 5 shares").count() == 2, "{listed}");
        assert!(listed.contains("not a backup") && !listed.contains("deeper"), "{listed}");
        Ok(())
    });
    scheduled.await.unwrap();

    archive_works(
        &shell,
        &cluster.administrator(cluster.node(1)),
        &place.replace("/kms/", "/audit/"),
    )
    .await;
    destruction_waits_for_old_versions(&cluster, &shell, &client, &place).await;
    damaged_segments_are_named(&cluster, &shell, &client, &place.replace("/kms/", "/continuous/"))
        .await;
    cluster.finish().await.unwrap();
}

/// Purges a bucket with versions, and then removes the old versions as a lifecycle rule would.
async fn destruction_waits_for_old_versions(
    cluster: &Cluster,
    shell: &CliRunner<'_>,
    client: &AwsClient,
    place: &str,
) {
    client.s3("PUT", "/versioned", &[], "").await.unwrap();
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    upload(client, "/versioned?versioning=", enabled.as_bytes()).await;
    let place = place.replace("//locked/", "//versioned/");
    shell.expect_output(&format!("backup schedule set {place} --continuous"), 0, "has a backup");
    let json = |line: &str| shell.run_json(&Vec::from_iter(line.split(' '))).unwrap().output;
    let key = json("key create --origin external")["key_metadata"]["key_id"].take();
    let key = key.as_str().unwrap();
    fs::write(cluster.folder().join("material"), [0xa7; 32]).unwrap();
    shell.expect_output(&format!("key import {key} material"), 0, "");
    shell.expect_output(&format!("key delete-material {key}"), 0, "");
    shell.expect_output(&format!("backup purge {key} --yes"), 3, "rules decide the date");

    let send = async |method: &str, path: &str| {
        client.s3(method, path, &[], "").await.unwrap().text().await.unwrap()
    };
    let field = |xml: &str, name: &str| {
        let (_, rest) = xml.split_once(&format!("<{name}>")).unwrap();
        rest.split_once('<').unwrap().0.to_owned()
    };
    let upload_id = field(&send("POST", "/versioned/kms/killed.srb?uploads=").await, "UploadId");
    let listing = send("GET", "/versioned?versions=").await;
    let versions = listing.split("<Version>").skip(1);
    let old = Vec::from_iter(versions.filter(|version| field(version, "IsLatest") == "false"));
    assert!(old.iter().any(|version| field(version, "Key").ends_with(".srb")), "{listing}");
    for version in old {
        let (name, id) = (field(version, "Key"), field(version, "VersionId"));
        send("DELETE", &format!("/versioned/{name}?versionId={id}")).await;
    }
    shell.expect_output(&format!("backup purge {key} --yes"), 3, "killed.srb");
    send("DELETE", &format!("/versioned/kms/killed.srb?uploadId={upload_id}")).await;
    shell.expect_output(&format!("backup purge {key} --yes"), 0, "It is destroyed");
}

/// A bucket with Object Lock requires a checksum.
async fn upload(client: &AwsClient, path: &str, body: &[u8]) {
    let mut sum = flate2::Crc::new();
    sum.update(body);
    let sum = [("x-amz-checksum-crc32".to_owned(), BASE64.encode(&sum.sum().to_be_bytes()))];
    client.s3("PUT", path, &sum, body.to_vec()).await.unwrap();
}

async fn damaged_segments_are_named(
    cluster: &Cluster,
    shell: &CliRunner<'_>,
    client: &AwsClient,
    place: &str,
) {
    damage::fill(shell, place);
    // Otherwise it would mend the chain with a backup.
    cluster.node(1).seal().await.unwrap();
    let get =
        async |path: &str| client.s3("GET", path, &[], "").await.unwrap().bytes().await.unwrap();
    let listing = get("/locked?list-type=2&prefix=continuous%2Flog").await;
    let listing = String::from_utf8_lossy(&listing);
    let (key, _) = listing.rsplit("<Key>").nth(1).unwrap().split_once('<').unwrap();
    let (_, name) = key.rsplit_once('/').unwrap();
    let path = format!("/locked/{key}");
    let replace = async |bytes: Option<&[u8]>| match bytes {
        Some(bytes) => upload(client, &path, bytes).await,
        None => drop(client.s3("DELETE", &path, &[], "").await.unwrap()),
    };
    damage::each_is_named(cluster, shell, place, (name, &get(&path).await), replace).await;

    // Somebody deletes one file after the other, the newest first.
    let drill = format!("backup drill {place} {}", share_flags(cluster));
    let whole = shell.expect_output(&drill, 0, "");
    let end = whole.lines().find(|line| line.starts_with("state hash")).unwrap();
    let backups = get("/locked?list-type=2&prefix=continuous%2Fstrongroom").await;
    let listing = String::from_utf8_lossy(&backups) + &*listing;
    for (key, _) in listing.rsplit("<Key>").filter_map(|rest| rest.split_once("</Key>")) {
        client.s3("DELETE", &format!("/locked/{key}"), &[], "").await.unwrap();
        assert!(shell.expect_output(&drill, 0, end).contains("behind the delete markers"));
    }
}
