//! The rights of who signed a request decide, and the audit log names the signer.

use serde_json::json;

use strongroom_testkit::{StatusExt as _, evidence};
use strongroom_wire::v1::{DetachPolicyRequest, PutPolicyRequest, detach_policy_request::Holder};

use super::*;

/// Reading below `open/`, and with `decrypts` the use of keys through the gateway.
fn policy(decrypts: bool) -> String {
    let via = if decrypts { "s3.local.amazonaws.com" } else { "another" };
    let statements = json!([
        { "Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::data/open/*" },
        { "Effect": "Allow", "Action": "kms:Decrypt", "Resource": "*",
          "Condition": { "StringEquals": { "kms:ViaService": via } } },
    ]);
    json!({ "Statement": statements }).to_string()
}

async fn audit_log_names_the_reader(site: &Site) {
    let auditor = site.cluster.node(2).caller().with_token(&site.tenant.auditor);
    let mut events = evidence::all_events(&auditor).await.unwrap();
    events.retain(|event| event.principal_name == "reader");
    let (accesses, uses): (Vec<_>, Vec<_>) =
        events.iter().partition(|it| it.operation == "AccessObject");
    let has = |kind: &str, name: &str| {
        let arn = format!("arn:aws:s3:::data/{name}");
        let mut reads = accesses.iter().filter(|it| it.parameters["action"] == "s3:GetObject");
        reads.any(|it| it.kind == kind && it.parameters["resource"] == arn)
    };
    assert!(
        Sse::ALL.iter().all(|sse| has("use", &format!("open/{sse:?}"))) && has("denial", "closed")
    );
    // The second read with the bucket key has one event, which names the key.
    assert_eq!(accesses.last().unwrap().key_id, site.tenant.key_id);
    assert!(uses.iter().all(|it| it.operation == "Decrypt" && it.key_id == site.tenant.key_id));
    let mut arns: Vec<_> =
        uses.iter().map(|it| it.encryption_context["aws:s3:arn"].as_str()).collect();
    // A call that was repeated has two events.
    arns.dedup();
    assert_eq!(
        arns,
        ["arn:aws:s3:::data/open/Kms", "arn:aws:s3:::data", "arn:aws:s3:::data/open/Double"]
    );
}

async fn bucket_policies_allow_and_deny(site: &Site, reader: &AwsClient) {
    let policy = |effect| json!({ "Statement": { "Effect": effect, "Principal": "*", "Action": "s3:*", "Resource": "*" } });
    site.client.s3("PUT", "/data?policy=", &[], policy("Allow").to_string()).await.unwrap();
    assert_eq!(reader.download("/data/closed", Sse::S3).await.unwrap(), "closed");
    refused(reader.download("/data/open/Kms", Sse::Kms).await, "403 AccessDenied");
    site.client.s3("PUT", "/data?policy=", &[], policy("Deny").to_string()).await.unwrap();
    refused(site.client.s3("DELETE", "/data?policy=", &[], "").await, "403 AccessDenied");
    site.command(&["remove-policy", "data"]).unwrap();

    let shell = CliRunner::new(&site.cluster, &site.tenant.administrator);
    let said = shell.expect_output("changes --since 1h --of bucket/data", 0, "(outcome unknown)");
    assert!(said.contains("\"Principal\": \"*\""), "the earlier policy is kept: {said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_address_can_t_take_all_connections() {
    let site = Site::new("s3-connections", 1, "limits.connections = 6").await;
    let address = site.client.endpoint.trim_start_matches("https://").parse().unwrap();
    let mut silent = Vec::new();
    for _ in 0..10 {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
        silent.push(socket.connect(address).await.unwrap());
    }
    // With a new connection, which is accepted after those.
    let client = site
        .gateway
        .client((site.client.access_key_id.clone(), site.client.secret_access_key.clone()));
    client.unwrap().s3("HEAD", "/data", &[], "").await.unwrap();
    let metrics = site.gateway.fetch("/metrics").await.unwrap();
    assert!(metrics.contains("strongroom_s3_connections_refused_total 7\n"), "{metrics}");
    site.finish_with_gateway().await;
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn the_signer_s_policies_decide_at_once_and_the_audit_log_says_who_read_what() {
        let site = Site::new("s3-rights", 3, "").await;
        let by = site.cluster.administrator(site.cluster.node(1));
        let reader = site
            .gateway
            .client(create_access_key(&by, "reader", &policy(true)).await.unwrap())
            .unwrap();
        let path = |sse: Sse| format!("/data/open/{sse:?}");
        for sse in Sse::ALL {
            site.put(&path(sse), sse, b"open").await.unwrap();
            assert_eq!(reader.download(&path(sse), sse).await.unwrap(), "open");
        }
        site.put("/data/closed", Sse::S3, b"closed").await.unwrap();
        for (method, path) in [
            ("GET", "/data/closed"),
            ("GET", "/data/none"),
            ("GET", "/none/a"),
            ("PUT", "/data/open/a"),
        ] {
            refused(reader.s3(method, path, &[], "").await, "403 AccessDenied");
        }
        reader.download(&path(Sse::BucketKey), Sse::BucketKey).await.unwrap();
        audit_log_names_the_reader(&site).await;

        // The gateway holds the bucket key by now.
        let request = PutPolicyRequest {
            policy_name: "of-reader".to_owned(),
            document: policy(false),
            ..Default::default()
        };
        by.policies().put_policy(request).await.unwrap();
        for sse in [Sse::Kms, Sse::BucketKey, Sse::Double] {
            refused(reader.download(&path(sse), sse).await, "403 AccessDenied");
        }
        reader.download(&path(Sse::S3), Sse::S3).await.unwrap();
        by.set_enabled(&site.tenant.key_id, false).await.unwrap();
        for sse in [Sse::Kms, Sse::BucketKey, Sse::Double] {
            refused(site.client.download(&path(sse), sse).await, "400 KMS.DisabledException");
            refused(site.put(&path(sse), sse, b"new").await, "400 KMS.DisabledException");
        }
        bucket_policies_allow_and_deny(&site, &reader).await;

        // The gateway has no data key without a signed request, and a caller's denials throttle
        // neither the gateway nor that caller's allowed requests.
        let gateway = site.cluster.node(1).caller().with_token(&site.token);
        let direct = gateway
            .data_key("alias/strongroom/s3", &[("aws:s3:arn", "a"), ("strongroom:s3", "records")])
            .await;
        assert_eq!(direct.map(drop).unwrap_err().reason(), "ACCESS_DENIED");
        for _ in 0..25 {
            let denied = futures::future::join_all(
                (0..48).map(|_| reader.download("/data/closed", Sse::S3)),
            );
            assert!(denied.await.iter().all(Result::is_err));
            reader.download(&path(Sse::S3), Sse::S3).await.unwrap();
            site.client.download("/data/closed", Sse::S3).await.unwrap();
        }
        let (policy_name, holder) =
            ("strongroom/ObjectGateway".to_owned(), Some(Holder::Principal("gateway".to_owned())));
        by.policies().detach_policy(DetachPolicyRequest { policy_name, holder }).await.unwrap();
        refused(
            site.client.download("/data/closed", Sse::S3).await,
            "503 ServiceUnavailable: The key cluster refuses",
        );
        site.finish_with_gateway().await;
    }
}
