//! Policies, key policies and grants, as in `docs/security/policies.md`.

use super::{
    ADMINISTRATOR,
    call::{Call, field},
    site::Workspace,
    uses::Keys,
};

const SHOP: &str = "shop.token";
/// As an editor on Windows saves it: with a byte-order mark, CR LF and a blank at the end.
const ORDERS: &str = "\u{feff}{\r\n  \"Version\": \"2012-10-17\",\r\n  \"Statement\": {\r\n    \
    \"Effect\": \"Allow\",\r\n    \"Action\": \"kms:GenerateDataKey*\",\r\n    \"Resource\": \"*\"\r\n  \
    }\r\n} \r\n";
const FROZEN: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Principal": {"AWS": "000000000000"}, "Action": "kms:*", "Resource": "*"},
    {"Effect": "Deny", "Principal": "*", "Action": "kms:GenerateDataKey*", "Resource": "*"}]}"#;

fn administer<'a>(site: &'a Workspace, arguments: &[&str]) -> Call<'a> {
    site.call(arguments).with_token(ADMINISTRATOR)
}

/// A user with the role `policy` may do what documents say, and nothing else.
pub(super) async fn by_policies(site: &Workspace, keys: &Keys) {
    let token = ["token", "create", "--user", "shop", "--role", "policy", "--token-out", SHOP];
    administer(site, &token).succeeds().await;
    site.learn_file(SHOP);
    let make = |key: &str| {
        let make = ["data-key", "--key-id", key, "--without-plaintext"];
        site.call(&make).with_token(SHOP)
    };
    make(&keys.first).refused("ACCESS_DENIED: ").await;

    site.write_private("orders.json", ORDERS.as_bytes());
    site.call(&["policy", "lint", "orders.json"]).succeeds().await;
    site.write_private("typo.json", ORDERS.replace("Allow", "Alow").as_bytes());
    site.call(&["policy", "lint", "typo.json"])
        .refused("typo.json is no identity-based policy")
        .await;
    administer(site, &["policy", "put", "orders", "typo.json"]).refused("MALFORMED_POLICY: ").await;
    administer(site, &["policy", "put", "orders", "orders.json"]).succeeds().await;
    let attach = ["policy", "attach", "orders", "--user", "shop"];
    administer(site, &attach).succeeds().await;
    make(&keys.first).succeeds().await;
    let encrypt = site.call(&["encrypt", "--key-id", &keys.first]).with_token(SHOP);
    encrypt.with_input(b"text").refused("ACCESS_DENIED: ").await;
    administer(site, &["policy", "delete", "orders"]).refused("POLICY_IN_USE: ").await;

    // The simulation says the same.
    let simulate = ["policy", "simulate", "shop", "kms:GenerateDataKey", "kms:Encrypt"];
    let simulate = [&simulate[..], &["--key-id", &keys.first]].concat();
    let simulated = administer(site, &simulate).prints().await;
    let decisions = simulated["decisions"].as_array().unwrap().iter();
    let allowed: Vec<_> = decisions.map(|decision| decision["allowed"].as_bool()).collect();
    assert_eq!(allowed, [Some(true), Some(false)], "{simulated}");

    // A denial in the policy of a key wins.
    site.write_private("frozen.json", FROZEN.as_bytes());
    let before = administer(site, &["key", "policy", "get", &keys.first]).succeeds().await;
    site.write_private("before.json", before.text().as_bytes());
    administer(site, &["key", "policy", "put", &keys.first, "frozen.json"]).succeeds().await;
    make(&keys.first).refused("ACCESS_DENIED: ").await;
    make(&keys.second).succeeds().await;
    administer(site, &["key", "policy", "put", &keys.first, "before.json"]).succeeds().await;
    make(&keys.first).succeeds().await;

    let detach = ["policy", "detach", "orders", "--user", "shop"];
    administer(site, &detach).succeeds().await;
    administer(site, &["policy", "delete", "orders"]).succeeds().await;
    make(&keys.first).refused("ACCESS_DENIED: ").await;
    grants(site, keys, make).await;
}

async fn grants<'a>(site: &'a Workspace, keys: &Keys, make: impl Fn(&str) -> Call<'a>) {
    let grant = ["grant", "create", &keys.first, "--user", "shop"];
    let grant = [&grant[..], &["--operation", "GenerateDataKeyWithoutPlaintext"]].concat();
    let made = administer(site, &grant).prints().await;
    make(&keys.first).succeeds().await;
    make(&keys.second).refused("ACCESS_DENIED: ").await;
    let listed = administer(site, &["grant", "list", &keys.first]).succeeds().await;
    assert!(listed.text().contains("shop"), "{}", listed.text());
    let revoke = ["grant", "revoke", &keys.first, field(&made, "grant_id")];
    administer(site, &revoke).succeeds().await;
    make(&keys.first).refused("ACCESS_DENIED: ").await;
}
