//! `apply --prune` keeps what something that stays refers to, in whichever form.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn what_stays_keeps_whom_it_names() {
    let site = Site::new("prune-references").await;
    let apply = |file: &Value| {
        site.write("file.json", file.to_string());
        site.shell().expect_output("apply file.json --prune", 0, "")
    };
    let provider = json!({ "audiences": ["a"], "keys": site.signer.set() });
    let trusting = |kind, name: &str| json!({ "trust": document(&trust(kind, name)) });
    let own_role = trusting("Federated", "bare.example");
    apply(&json!({
        "owner": "platform",
        "providers": {
            "https://bare.example": provider, "https://slash.example/": provider, "https://unused.example": provider,
        },
        "policies": { "lent": document(&allow("kms:Sign")) },
        "users": { "granted": {}, "trusted": {}, "mentioned": {}, "by_hand": {}, "denied": {} },
        "roles": { "own": own_role, "in_session": trusting("AWS", &arn("user/trusted")) },
    }));

    let session = format!("arn:aws:sts::{ACCOUNT}:assumed-role/in_session/one");
    let statement = with(allow("kms:*"), "Principal", json!({ "AWS": [ACCOUNT, session] }));
    let denial = with(deny("kms:Decrypt"), "Principal", json!({ "AWS": arn("user/denied") }));
    let policy = json!({ "Id": arn("user/mentioned"), "Statement": [statement, denial] });
    let other = json!({
        "owner": "other",
        "keys": { "orders": {
            "policy": policy, "grants": { "read": { "user": "granted", "operations": ["Decrypt"] } },
        } },
        "users": { "borrower": { "policies": ["lent"] } },
        "roles": { "web": trusting("Federated", &arn("oidc-provider/slash.example/")) },
    });
    apply(&other);
    site.shell().expect_output("key allow orders --user by_hand", 0, "");

    let rest = json!({ "owner": "platform", "roles": { "own": own_role } });
    let said = apply(&rest);
    let deleted: Vec<_> =
        said.lines().filter_map(|line| Some(line.split_once(": delete")?.0)).collect();
    assert_eq!(
        deleted,
        [
            "user by_hand",
            "user denied",
            "user mentioned",
            "user trusted",
            "provider https://unused.example"
        ],
        "{said}"
    );
    assert!(said.contains("role in_session: end its sessions"), "{said}");
    site.shell().expect_output("apply file.json --prune --check", 3, "It keeps its access");
    assert!(apply(&other).contains("Nothing to change"));

    apply(
        &json!({ "owner": "other", "keys": { "orders": { "policy": key_policy(deny("kms:Sign")) } } }),
    );
    assert!(apply(&rest).contains("Changes made: 4"));
    site.finish().await;
}
