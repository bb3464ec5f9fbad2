//! The transit API is a thin layer over keys, aliases and tokens. `cargo xtask deploy
//! transit-clients` has the real clients, and the comparison with OpenBao.

mod batches;

use data_encoding::BASE64;
use futures::future::try_join_all;
use serde_json::{Value, json};
use strongroom_testkit::{Cluster, FrontProcess, StatusExt as _, TransitClient, evidence};
use strongroom_wire::v1::EventFilter;

use crate::site::Site;

const NOTHING: Value = Value::Null;

async fn start(name: &str, nodes: u64) -> (Site, TransitClient) {
    let builder = Cluster::builder(name).nodes(nodes).set("transit", "enabled", true);
    let site = Site { cluster: builder.serving().await.unwrap(), props: () };
    let client = client(&site, 1, &site.cluster.init_secrets().administrator_token);
    (site, client)
}

fn client(site: &Site, node: u64, token: &str) -> TransitClient {
    let address = site.cluster.node(node).client_address().unwrap();
    TransitClient::new(&site.cluster, address, token).unwrap()
}

/// Returns the token of a new user who may use a key.
fn allow(site: &Site, key: &str, user: &str) -> String {
    site.shell().expect_output(&format!("key allow {key} --user {user} --token-out {user}"), 0, "");
    std::fs::read_to_string(site.path(user)).unwrap().trim().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn it_is_off_by_default() {
    let cluster = Cluster::builder("transit-off").nodes(1).serving().await.unwrap();
    let site = Site { cluster, props: () };
    let root = client(&site, 1, &site.cluster.init_secrets().administrator_token);
    for line in ["GET sys/health", "POST transit/keys/a"] {
        root.refused(line, NOTHING, 400, "transit.enabled").await.unwrap();
    }
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ciphertext_is_a_blob_that_is_bound_to_its_key_and_context() -> anyhow::Result<()> {
    let (site, root) = start("transit-blobs", 1).await;
    for name in ["shop.orders", "other"] {
        root.data(&format!("transit/keys/{name}"), NOTHING).await?;
    }
    let token = allow(&site, "shop/orders", "app");
    let app = client(&site, 1, &token);
    let request = json!({ "plaintext": "b2xk", "context": "YQ==", "associated_data": "Yg==" });
    let old = app.data("transit/encrypt/shop.orders", request).await?["ciphertext"].take();
    let blob =
        BASE64.decode(old.as_str().unwrap().strip_prefix("vault:v1:").unwrap().as_bytes())?;
    let context = [("transit:context", "YQ=="), ("transit:associated_data", "Yg==")];
    assert_eq!(site.caller(&token).decrypt(&blob, &context).await?, b"old");

    let old = json!({ "ciphertext": old, "context": "YQ==", "associated_data": "Yg==" });
    let with = |name: &str, value: Value| {
        let mut request = old.clone();
        request[name] = value;
        request
    };
    let (decrypt, of_vault) = ("transit/decrypt/shop.orders", BASE64.encode(&[7; 90]));
    for (request, words) in [
        (with("context", NOTHING), "INVALID_CIPHERTEXT"),
        (with("associated_data", json!("YQ==")), "INVALID_CIPHERTEXT"),
        (with("ciphertext", json!(format!("vault:v1:{of_vault}"))), "A ciphertext of Vault"),
        (with("ciphertext", json!(format!("vault:v2:{}", BASE64.encode(&blob)))), "prefix"),
    ] {
        app.refused(decrypt, request, 400, words).await?;
    }
    site.shell().expect_output("key allow other --user app", 0, "");
    app.refused("transit/decrypt/other", old.clone(), 400, "INCORRECT_KEY").await?;

    root.data("transit/keys/shop.orders/rotate", NOTHING).await?;
    let new = app.data("transit/rewrap/shop.orders", old.clone()).await?;
    assert_eq!(new["key_version"], 2);
    root.data("transit/keys/shop.orders/config", json!({ "min_decryption_version": "2" })).await?;
    let batch =
        [old.clone(), with("ciphertext", new["ciphertext"].clone()), json!({ "reference": "c" })];
    let (status, body) = app.send(decrypt, json!({ "batch_input": batch })).await?;
    let results = &body["data"]["batch_results"];
    assert_eq!(
        (status, &results[1]["plaintext"], &results[2]["reference"]),
        (400, &json!("b2xk"), &json!("c"))
    );
    assert!(results[0]["error"].as_str().unwrap().contains("KEY_VERSION_RETIRED"), "{body}");
    let outdated = json!({ "plaintext": "b2xk", "key_version": 1 });
    app.refused("transit/encrypt/shop.orders", outdated, 400, "key_version").await?;
    let full = json!({ "batch_input": vec![json!({ "bits": 512 }); 256] });
    let keys = app.data("transit/datakey/wrapped/shop.orders", full).await?["batch_results"].take();
    assert!(keys[255]["ciphertext"].is_string() && keys[255]["plaintext"].is_null());

    let key = root.data("GET transit/keys/shop.orders", NOTHING).await?;
    assert_eq!([&key["latest_version"], &key["min_decryption_version"]], [2, 2]);
    assert_eq!(Vec::from_iter(key["keys"].as_object().unwrap().keys()), ["2"]);
    assert_eq!(app.data("GET transit/keys/shop.orders", NOTHING).await?["latest_version"], 2);

    let events = evidence::events(&site.administrator(), EventFilter::default()).await?;
    // The token of `key allow` may not make three of the look-ups, so they were skipped.
    assert_eq!(events.iter().find(|event| event.kind == "denial"), None);
    for operation in ["CreateKey", "Encrypt", "ReEncrypt", "RetireKeyVersions"] {
        let event = events.iter().rfind(|it| it.operation == operation).unwrap();
        assert!(event.parameters.get("protocol").is_some_and(|it| it == "transit"), "{event:?}");
    }
    site.finish().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_opens_the_ciphertexts_of_its_earlier_keys() -> anyhow::Result<()> {
    let (site, root) = start("transit-moved", 1).await;
    for line in [
        "key create --alias old",
        "key create --alias new",
        "key create --alias foreign",
        "alias create alias/orders old",
    ] {
        site.shell().expect_output(line, 0, "");
    }
    let token = allow(&site, "old", "app");
    let app = client(&site, 1, &token);
    site.shell().expect_output("key allow foreign --user app", 0, "");
    let encrypt = async |name: &str| {
        let request = json!({ "plaintext": "aGk=" });
        let made = app.data(&format!("transit/encrypt/{name}"), request).await.unwrap();
        json!({ "ciphertext": made["ciphertext"] })
    };
    let (old, foreign) = (encrypt("orders").await, encrypt("foreign").await);
    site.shell().expect_output("alias update alias/orders new", 0, "");

    let decrypt = "transit/decrypt/orders";
    assert_eq!(app.data(decrypt, old.clone()).await?["plaintext"], "aGk=");
    app.refused("transit/rewrap/orders", old.clone(), 403, "kms:ReEncryptTo").await?;
    site.shell().expect_output("key allow new --user app", 0, "");
    app.refused(decrypt, foreign, 400, "INCORRECT_KEY").await?;
    let rewrapped = app.data("transit/rewrap/orders", old.clone()).await?;
    let new = json!({ "ciphertext": rewrapped["ciphertext"] });
    assert_eq!(app.data("transit/decrypt/new", new.clone()).await?["plaintext"], "aGk=");
    let listed = site.json("alias list --prefix orders");
    let old_id = &site.json("key show old")["key_metadata"]["key_id"];
    assert_eq!(listed["aliases"][0]["earlier_key_ids"], json!([old_id]));

    // The other protocols keep AWS's rule.
    let blob = old["ciphertext"].as_str().unwrap().strip_prefix("vault:v1:");
    let request = json!({ "ciphertext_blob": blob, "key_id": "alias/orders" });
    let refusal = site.caller(&token).call("Crypto/Decrypt", request).await.unwrap_err();
    assert_eq!(refusal.reason(), "INCORRECT_KEY");

    // A disabled earlier key fails only its own items.
    site.shell().expect_output("key disable old", 0, "");
    let (status, body) = app.send(decrypt, json!({ "batch_input": [old, new] })).await?;
    let results = &body["data"]["batch_results"];
    assert_eq!((status, &results[1]["plaintext"]), (400, &json!("aGk=")), "{body}");
    assert!(results[0]["error"].as_str().unwrap().contains("KEY_DISABLED"), "{body}");
    let events = evidence::events(&site.administrator(), EventFilter::default()).await?;
    for (parameter, is_refused) in [("former_alias", true), ("alias_name", false)] {
        let batches = events.iter().filter(|event| event.operation == "DecryptBatch");
        let named =
            Vec::from_iter(batches.filter(|event| event.parameters.contains_key(parameter)));
        assert_eq!(named.len(), 1, "{parameter}");
        assert_eq!(named[0].parameters[parameter], "alias/orders");
        assert_eq!(named[0].items[0].reason == "KEY_DISABLED", is_refused);
    }

    // node-vault repeats the name in each body.
    root.data("transit/keys/orders/rotate", json!({ "name": "orders" })).await?;
    let config = "transit/keys/orders/config";
    root.data(config, json!({ "min_encryption_version": 2 })).await?;
    root.refused(config, json!({ "min_encryption_version": 1 }), 400, "0 or 2").await?;
    site.finish().await;
    Ok(())
}

/// Ceph 19's SSE-S3, after `rgw_kms.cc`, as the lead of a team.
#[tokio::test(flavor = "multi_thread")]
async fn ceph_creates_uses_and_deletes_the_key_of_a_bucket() -> anyhow::Result<()> {
    let (site, root) = start("transit-ceph", 1).await;
    let command = "team create ceph --token-out ceph.token";
    assert!(include_str!("../../../../../docs/integrations/ceph.md").contains(command));
    site.shell().expect_output(command, 0, "");
    let ceph = client(&site, 1, std::fs::read_to_string(site.path("ceph.token"))?.trim());
    let name = "ceph.5c3b1f0e-7a52-4c1d-9d0b-2f6f0a8e4b77.4137.1";
    let (key, kind) =
        (format!("transit/keys/{name}"), json!({ "type": "chacha20-poly1305", "derived": true }));
    let mut earlier = None;
    for _ in 0..2 {
        let racing = (0..8).map(|_| ceph.send(&key, kind.clone()));
        assert_eq!(try_join_all(racing).await?, vec![(204, NOTHING); 8]);
        let context = json!({ "context": "eyJhd3M6czM6YXJuIjoiYSJ9" });
        let made = ceph.data(&format!("transit/datakey/plaintext/{name}"), context.clone()).await?;
        let read = json!({ "context": context["context"], "ciphertext": made["ciphertext"] });
        let decrypt = format!("transit/decrypt/{name}");
        assert_eq!(ceph.data(&decrypt, read.clone()).await?["plaintext"], made["plaintext"]);
        if let Some(earlier) = earlier.replace(read.clone()) {
            ceph.refused(&decrypt, earlier, 400, "").await?;
        }
        assert_eq!(ceph.data("LIST transit/keys", NOTHING).await?["keys"], json!([name]));

        ceph.refused(&format!("DELETE {key}"), NOTHING, 400, "deletion is not allowed").await?;
        let allowed =
            ceph.send(&format!("{key}/config"), json!({ "deletion_allowed": true })).await?;
        assert_eq!(
            [allowed, ceph.send(&format!("DELETE {key}"), NOTHING).await?],
            [(204, NOTHING), (204, NOTHING)]
        );
        ceph.refused(&decrypt, read, 400, "encryption key not found").await?;
        assert_eq!(
            ceph.send(&format!("GET {key}"), NOTHING).await?,
            (404, json!({ "errors": [] }))
        );
    }
    // A caller that loses a race leaves no key. The test cluster has one of its own.
    let keys = site.administrator().call("Keys/ListKeys", json!({})).await?;
    assert_eq!(keys["keys"].as_array().unwrap().len(), 1 + 2, "{keys}");

    // The team reaches no key outside its own names.
    root.data("transit/keys/bank", NOTHING).await?;
    for (line, body) in [
        ("transit/keys/mine", NOTHING),
        ("GET transit/keys/bank", NOTHING),
        ("transit/keys/bank/rotate", NOTHING),
        ("transit/keys/bank/config", json!({ "deletion_allowed": true })),
        ("DELETE transit/keys/bank", NOTHING),
        ("transit/encrypt/bank", json!({ "batch_input": [{ "plaintext": "aGk=" }] })),
        ("transit/datakey/plaintext/bank", NOTHING),
    ] {
        ceph.refused(line, body, 403, "permission denied").await?;
    }
    assert_eq!(ceph.send("LIST transit/keys", NOTHING).await?.0, 404);
    site.finish().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_holds_at_once_on_every_node_and_through_a_front() -> anyhow::Result<()> {
    let (site, root) = start("transit-revoked", 3).await;
    let front = FrontProcess::start(&site.cluster, 1).await?;
    let administrator = site.cluster.init_secrets().administrator_token;
    let at_front = TransitClient::new(&site.cluster, front.address(), &administrator)?;
    assert_eq!(at_front.send("transit/keys/a", NOTHING).await?, (204, NOTHING));
    at_front.data("transit/keys/a/config", json!({ "auto_rotate_period": "2160h" })).await?;
    assert_eq!(
        at_front.data("GET transit/keys/a", NOTHING).await?["auto_rotate_period"],
        7_776_000
    );
    at_front.refused("auth/approle/login", NOTHING, 404, "no logins").await?;
    let token = allow(&site, "a", "app");
    let mut clients = Vec::from([1, 2, 3].map(|node| client(&site, node, &token)));
    clients.push(TransitClient::new(&site.cluster, front.address(), &token)?);
    for (command, status, words) in [
        ("key enable a", 200, ""),
        ("key disable a", 400, "KEY_DISABLED"),
        ("key enable a", 200, ""),
        ("user revoke app", 403, "permission denied"),
    ] {
        site.shell().expect_output(command, 0, "");
        for client in &clients {
            client.refused("transit/datakey/plaintext/a", NOTHING, status, words).await?;
        }
    }
    clients[3].refused("GET auth/token/lookup-self", NOTHING, 403, "permission denied").await?;

    site.cluster.node(1).seal().await?;
    root.refused("GET transit/keys/a", NOTHING, 503, "Vault is sealed").await?;
    let (status, health) = root.send("GET sys/health", NOTHING).await?;
    assert_eq!((status, &health["sealed"]), (503, &json!(true)));
    assert_eq!(at_front.send("HEAD sys/health", NOTHING).await?, (200, NOTHING));
    drop(front);
    site.finish().await;
    Ok(())
}
