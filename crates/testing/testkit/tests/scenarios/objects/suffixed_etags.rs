//! Stored objects whose ETag ends with `-1`. rclone must not take a changed file for one of them.

use std::{fs, process::Command};

use strongroom_testkit::{
    AwsClient, Cluster, GatewayProcess, Sse, create_access_key,
    fixture::{
        CliRunner, Fixture,
        objects::{has_suffixed_etag, md5_for_rclone, serve},
    },
    skip_without,
};

/// The last release that gave such ETags in every bucket.
const RELEASE: &str = "0.8.0";

async fn old_store(name: &str) -> (Cluster, GatewayProcess, AwsClient) {
    let cluster = Cluster::builder(name).upgraded_from(RELEASE).await.unwrap();
    let (gateway, client) = serve(&cluster, &Fixture::folder(RELEASE).unwrap()).await.unwrap();
    (cluster, gateway, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_caller_who_can_decrypt_an_object_learns_its_md5() {
    const PATH: &str = "/kept/a/Kms";
    let (cluster, gateway, owner) = old_store("s3-suffixed").await;
    let policy = r#"{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}}"#;
    let administrator = cluster.administrator(cluster.node(1));
    let access_key = create_access_key(&administrator, "without-key", policy).await.unwrap();
    let without_key = gateway.client(access_key).unwrap();
    let token = cluster.tenant().await.unwrap().user;
    let check = format!("s3 --config {} check", gateway.config().display());
    let check_says = |text| CliRunner::new(&cluster, &token).expect_output(&check, 0, text);
    check_says("4 objects have an ETag that ends with -1");

    let md5 = md5_for_rclone(&owner, PATH, Sse::Kms).await.unwrap().unwrap();
    check_says("3 objects have an ETag that ends with -1");
    assert!(has_suffixed_etag(&owner, PATH, Sse::Kms).await.unwrap());

    // Without any MD5, rclone would compare only the sizes.
    let substitute = md5_for_rclone(&without_key, PATH, Sse::Kms).await.unwrap().unwrap();
    assert_ne!(substitute, md5);
    let response = without_key.s3("HEAD", PATH, &[], "").await.unwrap();
    assert!(response.headers().keys().all(|name| !name.as_str().contains("md5")), "{response:?}");
    drop(gateway);
    cluster.finish().await.unwrap();
}

mod long_s3 {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn rclone_uploads_a_changed_file_of_the_same_size_and_skips_an_unchanged_one() {
        if skip_without("rclone") {
            return;
        }
        let (cluster, gateway, client) = old_store("s3-suffixed-rclone").await;
        let folder = cluster.folder().join("files");
        let (local, remote) = (folder.to_str().unwrap(), ":s3:kept/a");
        let rclone = |arguments: &[&str]| {
            let mut command = Command::new("rclone");
            command.args(arguments).args(["--include", "{Kms,BucketKey,Double}"]);
            command.env_remove("AWS_CA_BUNDLE").env("RCLONE_CA_CERT", cluster.pki().ca_path());
            command.envs([
                ("AWS_EC2_METADATA_DISABLED", "true"),
                ("RCLONE_CONFIG", "/dev/null"),
                ("RCLONE_RETRIES", "1"),
                ("RCLONE_S3_PROVIDER", "Other"),
                ("RCLONE_S3_ENDPOINT", &client.endpoint),
                ("RCLONE_S3_ACCESS_KEY_ID", &client.access_key_id),
                ("RCLONE_S3_SECRET_ACCESS_KEY", &client.secret_access_key),
            ]);
            let output = tokio::task::block_in_place(|| command.output().unwrap());
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        };
        // These objects can be downloaded and compared without telling rclone about the encryption.
        rclone(&["copy", remote, local]);
        rclone(&["sync", "--checksum", local, remote]);

        let changed = fs::read_to_string(folder.join("Kms")).unwrap().to_uppercase();
        fs::write(folder.join("Kms"), &changed).unwrap();
        rclone(&["sync", "--checksum", "--s3-server-side-encryption=aws:kms", local, remote]);
        assert_eq!(client.download("/kept/a/Kms", Sse::Kms).await.unwrap(), changed);
        assert!(!has_suffixed_etag(&client, "/kept/a/Kms", Sse::Kms).await.unwrap());
        for unchanged in ["/kept/a/BucketKey", "/kept/a/Double"] {
            assert!(has_suffixed_etag(&client, unchanged, Sse::Kms).await.unwrap(), "{unchanged}");
        }
        drop(gateway);
        cluster.finish().await.unwrap();
    }
}
