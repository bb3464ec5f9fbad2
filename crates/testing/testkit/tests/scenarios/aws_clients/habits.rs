//! What real clients, and proxies before them, send and expect.

use std::fs;

use aws_lc_rs::digest::{SHA512, digest};
use data_encoding::BASE64;
use reqwest::{Certificate, Client, Identity};
use serde_json::{Value, json};
use strongroom_testkit::{AwsClient, create_access_key};

use super::{Site, error, ok, refused};

async fn key(client: &AwsClient, request: Value) -> Value {
    ok(client, "CreateKey", request).await["KeyMetadata"]["KeyId"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_request_ids_certificates_regions_and_services_get_fitting_answers() {
    let site = Site::new("habits").await;
    let foreign = rcgen::generate_simple_self_signed(["kms.amazonaws.com".to_owned()]).unwrap();
    let foreign = foreign.cert.pem() + &foreign.signing_key.serialize_pem();
    let ca = Certificate::from_pem(&fs::read(site.cluster.pki().ca_path()).unwrap()).unwrap();
    let identity = Identity::from_pem(foreign.as_bytes()).unwrap();
    let http = Client::builder().tls_certs_only([ca]).identity(identity).build().unwrap();
    for client in [site.client.clone(), site.at_node(1)] {
        ok(&AwsClient { http: http.clone(), ..client.clone() }, "ListKeys", json!({})).await;
        for id in ["0195f3a0000040008000000000000001", "7F000001:B2A4_7F000001:1CE8", ""] {
            let answer = client.kms_with("ListKeys", &[("x-request-id", id)], "{}", "{}").await;
            assert_eq!(answer.unwrap().status, 200, "{id}");
        }
        let global = AwsClient { region: "us-east-1".to_owned(), ..client.clone() };
        assert_eq!(global.sts("Action=GetCallerIdentity&Version=2011-06-15").await.unwrap().0, 200);
        let (status, xml) =
            client.query("iam", "Action=CreateLoginProfile&Version=2010-05-08").await.unwrap();
        assert!(status == 400 && xml.contains("<Code>InvalidAction</Code>"), "{xml}");
        let upload = client.s3("PUT", "/bucket/object", &[], "content").await.unwrap_err();
        assert!(upload.to_string().starts_with("400 InvalidAction"), "{upload}");
    }
    for node in site.cluster.nodes() {
        node.seal().await.unwrap();
    }
    for client in [site.client.clone(), site.at_node(1)] {
        assert_eq!(client.sts("Action=GetSessionToken&Version=2011-06-15").await.unwrap().0, 503);
    }
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_every_kind_answer_as_in_aws_kms() {
    let site = Site::new("kinds").await;
    let client = &site.client;
    let symmetric = key(client, json!({})).await;
    let signing = json!({ "KeySpec": "ECC_NIST_EDWARDS25519", "KeyUsage": "SIGN_VERIFY" });
    let signing = key(client, signing).await;
    let mac =
        key(client, json!({ "KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC" })).await;
    for key in [&signing, &mac] {
        let status = ok(client, "GetKeyRotationStatus", json!({ "KeyId": key })).await;
        assert_eq!(status["KeyRotationEnabled"], false);
    }

    let sign = async |kind: &str, message: &[u8]| {
        let request = json!({ "KeyId": signing, "SigningAlgorithm": "ED25519_PH_SHA_512",
            "MessageType": kind, "Message": BASE64.encode(message) });
        ok(client, "Sign", request).await["Signature"].take()
    };
    let hash = digest(&SHA512, b"abc");
    assert_eq!(sign("RAW", b"abc").await, sign("PRE_HASH", hash.as_ref()).await);
    assert_eq!(sign("RAW", hash.as_ref()).await, sign("DIGEST", hash.as_ref()).await);
    ok(client, "GenerateDataKeyPair", json!({ "KeyId": symmetric, "KeyPairSpec": "ML_DSA_65" }))
        .await;

    let grant = |key: &Value, operations: Value| {
        json!({ "KeyId": key, "Operations": operations,
            "GranteePrincipal": "arn:aws:iam::000000000000:user/laptop" })
    };
    let useless = client.kms("CreateGrant", &grant(&symmetric, json!(["Sign"]))).await.unwrap();
    assert_eq!(useless.error(), "ValidationException");
    assert!(useless.body["message"].as_str().unwrap().contains("Sign"), "{useless:?}");

    // From a user without any right.
    let by = site.cluster.administrator(site.cluster.node(1));
    let nothing = r#"{"Statement": {"Effect": "Deny", "Action": "*", "Resource": "*"}}"#;
    let (id, secret) = create_access_key(&by, "nobody", nothing).await.unwrap();
    let nobody = AwsClient { access_key_id: id, secret_access_key: secret, ..site.at_node(1) };
    let (large, node) = (grant(&symmetric, json!(vec![""; 170_000])), site.cluster.node(1));
    let before = node.resident_bytes().unwrap();
    assert_eq!(error(&nobody, "CreateGrant", large).await, refused("ValidationException"));
    let peak = node.peak_resident_bytes().unwrap();
    assert!(peak < before + (32 << 20), "from {before} to {peak} bytes");
    site.finish().await;
}
