//! A KMIP client reaches its own objects, and nothing else. `cargo xtask deploy kmip-clients` has
//! the clients of others.

mod life_cycle;
mod products;

use std::time::Duration;

use serde_json::json;
use strongroom_testkit::{
    Cluster, StatusExt as _, TestIdentity, evidence,
    fixture::CliRunner,
    kmip::{
        KmipAttribute, KmipCallFailure, KmipTestClient, TtlvTag, TtlvValue, attribute, code,
        example_payload, key_material, text_field,
    },
    scan::{Canary, CanaryScanner},
    wait,
};
use strongroom_wire::v1::{EventFilter, Role};

use crate::in_process::TestClock;

/// Every operation that names an object, in an order in which all succeed.
const ON_AN_OBJECT: [u32; 13] = [
    code::GET,
    code::CHECK,
    code::GET_ATTRIBUTES,
    code::GET_ATTRIBUTE_LIST,
    code::ADD_ATTRIBUTE,
    code::MODIFY_ATTRIBUTE,
    code::DELETE_ATTRIBUTE,
    code::ACTIVATE,
    code::ENCRYPT,
    code::DECRYPT,
    code::REKEY,
    code::REVOKE,
    code::DESTROY,
];
const ITEM_NOT_FOUND: u32 = 1;
const AUTHENTICATION: u32 = 3;
const INVALID_MESSAGE: u32 = 4;
const PERMISSION_DENIED: u32 = 12;
const DAY_SECONDS: u64 = 86_400;

#[track_caller]
fn refused<T>(result: Result<T, KmipCallFailure>, code: u32, words: &str) {
    let refusal = result.err().unwrap_or_else(|| panic!("it is allowed: {words}"));
    assert!(refusal.code == code && refusal.message.contains(words), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_reaches_an_ordinary_key_or_an_object_of_another_client() {
    let cluster = Cluster::builder("kmip-reach").nodes(1).kmip().serving().await.unwrap();
    let (tenant, root) = (cluster.tenant().await.unwrap(), cluster.administrator(cluster.node(1)));
    let (ann, bob) = (
        KmipTestClient::create(&cluster, "ann").await.unwrap(),
        KmipTestClient::create(&cluster, "bob").await.unwrap(),
    );
    let document = json!({ "Statement": { "Effect": "Allow", "Action": ["*", "kms:*", "kmip:*"], "Resource": "*" } });
    for (method, request) in [
        ("Policies/PutPolicy", json!({ "policy_name": "all", "document": document.to_string() })),
        ("Policies/AttachPolicy", json!({ "policy_name": "all", "principal": "bob" })),
        (
            "Keys/CreateAlias",
            json!({ "alias_name": "alias/orders", "target_key_id": tenant.key_id }),
        ),
    ] {
        root.call(method, request).await.unwrap();
    }
    let secret: [u8; 32] = rand::random();
    let own = ann.register("orders", &secret).await.unwrap();
    let described =
        root.call("Keys/DescribeKey", json!({ "key_id": tenant.key_id })).await.unwrap();
    let arn = described["key_metadata"]["arn"].as_str().unwrap();
    for id in [&tenant.key_id, arn, "alias/orders", "orders", &own] {
        for operation in ON_AN_OBJECT {
            refused(bob.call_on_object(operation, id).await, ITEM_NOT_FOUND, "KEY_NOT_FOUND");
        }
        assert_eq!(
            text_field(
                &bob.call_on_object(code::LOCATE, id).await.unwrap(),
                TtlvTag::UNIQUE_IDENTIFIER
            ),
            ""
        );
        assert_eq!(bob.locate(id).await.unwrap(), "");
    }
    assert_eq!(
        text_field(&bob.call(code::LOCATE, Vec::new()).await.unwrap(), TtlvTag::UNIQUE_IDENTIFIER),
        ""
    );
    let filter = EventFilter { key_id: tenant.key_id.clone(), ..<_>::default() };
    assert!(
        evidence::events(&root, filter)
            .await
            .unwrap()
            .iter()
            .all(|it| !it.operation.starts_with("Kmip"))
    );
    // Nor is an object a key.
    let user = cluster.node(1).caller().with_token(&tenant.user);
    assert_eq!(user.data_key(&own, &[]).await.unwrap_err().reason(), "KEY_NOT_FOUND");

    // Each client has names of its own.
    assert_ne!(bob.register("orders", &[1; 32]).await.unwrap(), own);
    refused(ann.register("orders", &[2; 32]).await, 7, "has this name");
    let locate = (code::LOCATE, vec![attribute(KmipAttribute::name_attribute("orders"))]);
    let found = ann.batch(vec![locate, (code::GET, Vec::new())]).await.unwrap();
    assert_eq!(key_material(found[1].as_ref().unwrap()), secret);
    for operation in ON_AN_OBJECT {
        ann.call_on_object(operation, &own)
            .await
            .unwrap_or_else(|refusal| panic!("{operation}: {refusal}"));
    }
    let filter = EventFilter { key_id: own, ..<_>::default() };
    let events = evidence::events(&root, filter).await.unwrap();
    assert_eq!(events.iter().filter(|it| it.operation == "KmipGet").count(), 2, "{events:?}");
    cluster.node(1).stop(Duration::from_secs(20)).await.unwrap();
    let (found, files) = CanaryScanner::new(&[Canary::new("an object", &secret)])
        .folder(cluster.node(1).folder())
        .unwrap();
    assert!(found.is_empty() && files > 0, "{found:?}");
    cluster.discard();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_certificate_of_a_user_whose_policy_names_kmip_gets_in() {
    let cluster = Cluster::builder("kmip-callers").nodes(1).kmip().serving().await.unwrap();
    let (root, pki) = (cluster.administrator(cluster.node(1)), cluster.pki());
    // Users with the names in the certificates of the operator and of the node.
    let client = KmipTestClient::create(&cluster, "tests").await.unwrap();
    KmipTestClient::create(&cluster, "1").await.unwrap();
    for files in [
        Some(pki.files(TestIdentity::Operator)),
        Some(pki.files(TestIdentity::Node(1))),
        pki.issue_front(1).ok(),
        None,
    ] {
        let other = KmipTestClient::new(pki, files, cluster.kmip_address(1)).unwrap();
        refused(
            other.call_on_object(code::CREATE, "a").await,
            AUTHENTICATION,
            "the certificate of a client",
        );
    }
    refused(
        KmipTestClient::named(&cluster, "nobody").unwrap().call_on_object(code::CREATE, "a").await,
        AUTHENTICATION,
        "no user",
    );

    let old = KmipTestClient::named(&cluster, "old").unwrap();
    root.create_token("old", Role::Administrator).await.unwrap();
    refused(old.call_on_object(code::CREATE, "a").await, AUTHENTICATION, "no user");
    let document = json!({ "Statement": { "Effect": "Allow", "Action": "*", "Resource": "*" } });
    for (method, request) in [
        ("Access/AttachRole", json!({ "principal": "old", "role": "ROLE_USER" })),
        ("Policies/PutPolicy", json!({ "policy_name": "all", "document": document.to_string() })),
        ("Policies/AttachPolicy", json!({ "policy_name": "all", "principal": "old" })),
        ("Policies/SetCertificateLogin", json!({ "principal": "old", "allowed": true })),
    ] {
        root.call(method, request).await.unwrap();
    }
    for operation in ON_AN_OBJECT.into_iter().chain([code::CREATE, code::REGISTER, code::LOCATE]) {
        refused(old.call_on_object(operation, "a").await, PERMISSION_DENIED, "ACCESS_DENIED");
    }

    let deep = (0..40)
        .fold(TtlvTag::DATA.text(""), |it, _| TtlvTag::REQUEST_MESSAGE.structure([it]))
        .encode();
    for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0x42, 0, 0x78, 1, 255, 255, 255, 255], &deep] {
        refused(client.send(bytes).await.unwrap().remove(0), INVALID_MESSAGE, "");
    }
    let mut wrapped = example_payload(code::GET, "a");
    wrapped.push(TtlvTag::KEY_WRAPPING_SPECIFICATION.with(TtlvValue::Structure(Vec::new())));
    refused(client.call(code::GET, wrapped).await, 8, "KEY_WRAPPING_SPECIFICATION");
    client.call_on_object(code::CREATE, "a").await.unwrap();
    client.call(code::LOCATE, vec![TtlvTag::OBJECT_GROUP_MEMBER.choice(2)]).await.unwrap();

    // Handshakes end in any order, so some more leave no place by chance.
    let mut idle = Vec::new();
    for _ in 0..2 * strongroom_base::limits::KMIP_CLIENT_CONNECTIONS_MAX {
        idle.push(old.connect().await.unwrap());
    }
    wait::until("one more is closed", Duration::from_secs(20), || async {
        anyhow::ensure!(old.call(code::QUERY, Vec::new()).await.is_err());
        Ok(())
    })
    .await
    .unwrap();
    client.call(code::QUERY, Vec::new()).await.unwrap();
    drop(idle);

    let token = cluster.init_secrets().administrator_token;
    let shell = CliRunner::new(&cluster, &token);
    root.call("Policies/SetCertificateLogin", json!({ "principal": "tests" })).await.unwrap();
    shell.expect_output("kmip create-client tests --dir pki", 0, "");
    assert!(client.locate("a").await.is_err());
    shell.expect_output("kmip create-client old --dir pki", 1, "has other rights");
    cluster.node(1).seal().await.unwrap();
    refused(client.call(code::QUERY, Vec::new()).await, 256, "SEALED");
    cluster.finish().await.unwrap();
}

mod extended {
    mod appliances;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_disabled_object_stays_on_every_node_and_none_is_released_without_a_quorum() {
        let cluster = Cluster::builder("kmip-disabled").kmip().serving().await.unwrap();
        let (client, token) = (
            KmipTestClient::create(&cluster, "db").await.unwrap(),
            cluster.init_secrets().administrator_token,
        );
        let (id, shell) =
            (client.register("orders", &[5; 32]).await.unwrap(), CliRunner::new(&cluster, &token));
        let clients = [1, 2, 3].map(|node| client.with_address(cluster.kmip_address(node)));
        client.call_on_object(code::ACTIVATE, &id).await.unwrap();
        shell.expect_output("kmip disable orders", 0, "isabled");
        let state =
            vec![TtlvTag::UNIQUE_IDENTIFIER.text(&id), TtlvTag::ATTRIBUTE_NAME.text("State")];
        let state = client.call(code::GET_ATTRIBUTES, state).await.unwrap();
        assert!(
            state.field(TtlvTag::ATTRIBUTE).unwrap().field(TtlvTag::ATTRIBUTE_VALUE)
                == Some(&TtlvValue::Enumeration(3))
        );
        for (state, found) in [(2, ""), (3, id.as_str())] {
            let filter = attribute(KmipAttribute::new("State", TtlvValue::Enumeration(state)));
            let located =
                client.call(code::LOCATE, vec![TtlvTag::TEMPLATE_ATTRIBUTE.structure([filter])]);
            assert_eq!(text_field(&located.await.unwrap(), TtlvTag::UNIQUE_IDENTIFIER), found);
        }
        for client in &clients {
            refused(client.fetch(&id).await, PERMISSION_DENIED, "KEY_DISABLED");
            refused(
                client.call_on_object(code::DESTROY, &id).await,
                PERMISSION_DENIED,
                "KEY_DISABLED",
            );
        }
        shell.expect_output(&format!("kmip enable {id} --user db"), 0, " Active");
        for client in &clients {
            assert_eq!(client.fetch(&id).await.unwrap(), [5; 32]);
        }
        for node in [2, 3] {
            cluster.node(node).kill().unwrap();
        }
        refused(client.fetch(&id).await, 256, "NO_QUORUM");
        cluster.discard();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_destroyed_object_waits_is_announced_and_can_be_brought_back() {
        let clock = TestClock::default();
        let cluster = clock.cluster("kmip-destroyed").kmip().serving().await.unwrap();
        let (client, token) = (
            KmipTestClient::create(&cluster, "db").await.unwrap(),
            cluster.init_secrets().administrator_token,
        );
        let (shell, root) =
            (CliRunner::new(&cluster, &token), cluster.administrator(cluster.node(1)));
        let (kept, lost) = (
            client.register("kept", &[1; 32]).await.unwrap(),
            client.register("lost", &[2; 32]).await.unwrap(),
        );
        client.call_on_object(code::ACTIVATE, &lost).await.unwrap();
        refused(
            client.call_on_object(code::DESTROY, &lost).await,
            PERMISSION_DENIED,
            "KEY_STATE_INVALID",
        );
        client.call_on_object(code::REVOKE, &lost).await.unwrap();
        for id in [&kept, &lost] {
            client.call_on_object(code::DESTROY, id).await.unwrap();
            refused(client.fetch(id).await, ITEM_NOT_FOUND, "");
        }
        let has_happened = async |operation: &str| {
            let look = || async {
                let events =
                    evidence::events(&root, EventFilter { key_id: lost.clone(), ..<_>::default() })
                        .await?;
                anyhow::ensure!(events.iter().any(|it| it.operation == operation), "{events:?}");
                Ok(())
            };
            wait::until(operation, Duration::from_secs(90), look).await.unwrap();
        };
        // However far the clock jumps, a day remains.
        clock.set_ahead(40 * DAY_SECONDS);
        has_happened("AnnounceKeyDeletion").await;
        shell.expect_output("kmip list", 0, &lost);
        shell.expect_output("kmip cancel-deletion kept", 0, "kmip enable");
        refused(client.fetch(&kept).await, PERMISSION_DENIED, "KEY_DISABLED");
        let date_ms = shell.run_json(&["kmip", "list"]).unwrap().output["objects"]
            .as_array()
            .unwrap()
            .iter()
            .find_map(|it| it["deletion_ms"].as_i64().filter(|it| *it > 0));
        let left = (date_ms.unwrap() / 1000 - jiff::Timestamp::now().as_second()).cast_unsigned();
        assert!(left > 41 * DAY_SECONDS - 600, "{left}");
        clock.set_ahead(left + 60);
        has_happened("DeleteKey").await;
        assert!(!shell.expect_output("kmip enable kept", 0, &kept).contains(&lost));
        shell.expect_output("kmip cancel-deletion lost", 1, "no object");
        assert_eq!(client.fetch(&client.locate("kept").await.unwrap()).await.unwrap(), [1; 32]);
        cluster.finish().await.unwrap();
    }
}
