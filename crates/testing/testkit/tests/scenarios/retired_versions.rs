//! A retired key version decrypts on no node, and by no protocol.

use data_encoding::BASE64;
use serde_json::{Value, json};
use strongroom_aws::xks_secret;
use strongroom_testkit::{AwsClient, Cluster, GatewayProcess, StatusExt as _, create_access_key};

use crate::site::Site;

#[tokio::test(flavor = "multi_thread")]
async fn a_retired_version_is_refused_everywhere_until_the_printed_command_undoes_it() {
    let cluster = Cluster::builder("retired-versions").serving().await.unwrap();
    let site = Site { props: cluster.tenant().await.unwrap(), cluster };
    let (key, user) = (&site.key_id, site.caller(&site.user));
    let access_key =
        create_access_key(&site.administrator(), "app", GatewayProcess::ALL_RIGHTS).await;
    let ca = std::fs::read(site.cluster.pki().ca_path()).unwrap();
    let aws =
        AwsClient::new(&ca, site.cluster.node(2).client_address().unwrap(), access_key.unwrap())
            .unwrap();
    let old = user.encrypt(key, b"old", &[]).await.unwrap();
    let blob = BASE64.encode(&old);
    let secret_access_key = xks_secret(&aws.secret_access_key).to_string();
    let key_store = AwsClient { secret_access_key, ..aws.clone() };
    let call_key_store = async |action: &str, mut request: Value| {
        request["encryptionAlgorithm"] = json!("AES_GCM");
        request["requestMetadata"] = json!({
            "awsPrincipalArn": "arn:aws:iam::123456789012:user/alice",
            "kmsOperation": "Decrypt",
            "kmsRequestId": "4112f4d6-db54-4af4-ae30-c55a22a8dfae",
        });
        key_store.key_store(&format!("/kms/xks/v1/keys/{key}/{action}"), &request).await.unwrap()
    };
    let of_key_store = call_key_store("encrypt", json!({ "plaintext": "b2xk" })).await.body;

    let retire = format!("key retire-versions {key}");
    site.shell().expect_output(&retire, 1, "the key was never rotated");
    site.shell().expect_output(&format!("key rotate {key}"), 0, "");
    site.shell().expect_output(&format!("{retire} --before 3"), 1, "can't be retired");
    let new = user.encrypt(key, b"new", &[]).await.unwrap();
    let said = site.shell().expect_output(&retire, 0, "Version 1 was last used at");
    site.shell().expect_output(&format!("key rotations {key}"), 0, "RETIRED");
    site.shell().expect_output("changes --since 1h", 0, "retired the versions of the key");

    for node in site.cluster.nodes() {
        let user = node.caller().with_token(&site.user);
        assert_eq!(user.decrypt(&old, &[]).await.unwrap_err().reason(), "KEY_VERSION_RETIRED");
        assert_eq!(user.decrypt(&new, &[]).await.unwrap(), b"new");
    }
    for (operation, request) in [
        ("Decrypt", json!({ "CiphertextBlob": blob })),
        ("ReEncrypt", json!({ "CiphertextBlob": blob, "DestinationKeyId": key })),
    ] {
        assert_eq!(aws.kms(operation, &request).await.unwrap().error(), "KMSInvalidStateException");
    }
    assert_eq!(call_key_store("decrypt", of_key_store).await.error(), "InvalidStateException");

    let (_, undo) = said.split_once("To undo this: strongroom ").unwrap();
    let undo = undo.lines().next().unwrap();
    let said = site.shell().expect_output(undo, 0, "decrypts with all its versions");
    assert!(said.contains("Version 1 was retired, and decrypts again"), "{said}");
    assert!(!site.shell().expect_output(undo, 0, "").contains("decrypts again"));
    assert_eq!(user.decrypt(&old, &[]).await.unwrap(), b"old");
    site.finish().await;
}
