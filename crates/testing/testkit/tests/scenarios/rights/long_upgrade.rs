//! The migration gives nobody more access than an accepted list has named.
//!
//! The program of the previous release writes the statements into each fixture, with its settings
//! off, and shows what they allowed before.

use std::collections::BTreeMap;

use strongroom_testkit::{fixture::Fixture, wait};

use super::*;
use crate::upgrades::{PATIENCE, earlier_program};

/// These fixtures can store no roles or providers until their cluster version is raised.
const WITHOUT_SESSIONS: [&str; 2] = ["0.1.0", "0.2.0"];
/// The reasons of a request that its caller may not make, or that the cluster does not have.
const REFUSALS: [&str; 3] = [DENIED, "UNSUPPORTED", "MEMBER_TOO_OLD"];
/// All that the calls of [`allowed_calls`] needed before the migration, without a wildcard.
const OWN_ACTIONS: [&str; 8] = [
    "kms:Encrypt",
    "strongroom:AttachPolicy",
    "strongroom:CreateUser",
    "strongroom:GetPolicy",
    "strongroom:GetUser",
    "strongroom:ListAccessKeys",
    "strongroom:ListEvents",
    "strongroom:ListUsers",
];

/// Returns the statements of each user's policy. Every user may also encrypt.
fn policies() -> BTreeMap<String, Value> {
    let mut statements =
        Vec::from(["iam:*", "iam:GetUser", "strongroom:GetUser", "strongroom:List*"].map(allow));
    for actions in ["iam:*", "strongroom:*", "strongroom:GetUser"] {
        statements.push(json!({ "Effect": "Allow", "NotAction": actions, "Resource": "*" }));
    }
    for resource in [&arn("user/*"), "arn:aws:kms:*:*:key/*"] {
        statements.push(with(allow("*"), "Resource", resource));
        statements.push(with(allow(&OWN_ACTIONS[1..]), "Resource", resource));
        statements.push(json!({ "Effect": "Allow", "Action": "*", "NotResource": resource }));
    }
    let mut policies = BTreeMap::new();
    for (number, statement) in statements.into_iter().enumerate() {
        let denial = with(statement.clone(), "Effect", "Deny");
        policies.insert(format!("allow-{number}"), json!([allow("kms:Encrypt"), statement]));
        policies.insert(format!("deny-{number}"), json!([allow(OWN_ACTIONS), denial]));
    }
    policies
}

/// Makes real calls as each user, and returns those that were allowed, as `USER METHOD`.
async fn allowed_calls(site: &Site, users: &[(String, Caller)], key: &str) -> Vec<String> {
    let target = json!({ "principal": "target" });
    let calls = [
        ("Crypto/Encrypt", json!({ "key_id": key, "plaintext": "aGk=" })),
        ("Policies/GetUser", target.clone()),
        ("Access/ListAccessKeys", target.clone()),
        ("Policies/AttachPolicy", with(target, "policy_name", "target")),
        ("Policies/CreateUser", json!({ "principal_name": "target" })),
        ("Policies/GetPolicy", json!({ "policy_name": "target" })),
        ("Policies/ListUsers", json!({})),
        ("Iam/ListKeyUsers", json!({ "key_id": key, "actions": ["kms:Decrypt"] })),
        ("Audit/ListEvents", json!({ "filter": { "key_id": key }, "limit": 1 })),
    ];
    let mut allowed = Vec::new();
    for (name, caller) in users {
        for (method, request) in &calls {
            // Nodes limit the rate of refusals, and read the audit log only after checking it.
            let reason = wait::until("a verdict", PATIENCE, || async {
                let reason = caller.call(method, request.clone()).await.err().map(|it| it.reason());
                let reason = reason.unwrap_or_default();
                let is_verdict = matches!(&*reason, "" | "PRINCIPAL_EXISTS");
                anyhow::ensure!(is_verdict || REFUSALS.contains(&&*reason), "{method}: {reason}");
                Ok(reason)
            });
            let is_allowed = !REFUSALS.contains(&&*reason.await.unwrap());
            allowed.extend(is_allowed.then(|| format!("{name} {method}")));
        }
    }
    for role in sign_ins::ROLES {
        match sign_ins::assume(site, "ann", role).await {
            Ok(_) => allowed.push(format!("{role} sign-in")),
            Err(status) => assert!(REFUSALS.contains(&&*status.reason()), "{status:?}"),
        }
    }
    allowed
}

/// Runs the previous release on a fixture, at the fixture's own cluster version if possible.
async fn old_site(release: &str) -> Option<Site> {
    let builder = Cluster::builder("dormant").fixed_ports().program(earlier_program()?);
    if !WITHOUT_SESSIONS.contains(&release) {
        return Some(Site::on(builder.serving_fixture(release, &[1, 2]).await.unwrap()));
    }
    Some(Site::on(builder.upgraded_from(release).await.unwrap()))
}

/// Stores the dormant statements, and returns the users who have them.
async fn store_statements(site: &Site) -> Vec<(String, Caller)> {
    let old_shell = site.shell().with_program(earlier_program().unwrap());
    let providers = || old_shell.run_json(&["identity-provider", "list"]).unwrap().output;
    if old_shell.run_json(&["policy", "iam"]).is_ok_and(|it| it.output["enabled"] == true) {
        old_shell.expect_output("policy iam off", 0, "");
    }
    sign_ins::prepare(site).await;
    let mut listed = providers()["providers"].as_array().unwrap().clone().into_iter();
    if listed.any(|it| it["url"] == sign_ins::ISSUER && it["extended_names"] == true) {
        let put = format!("identity-provider put {} --audience a", sign_ins::ISSUER);
        old_shell.expect_output(&format!("{put} --keys keys.json --extended-names off"), 0, "");
    }

    site.user("target", &allow("kms:Sign")).await;
    let mut users = Vec::new();
    for (name, statements) in policies() {
        // That release refuses some denials that would have no effect.
        if site.put(&name, &statements).await.is_ok() {
            users.push((name.clone(), site.user(&name, &statements).await.grpc));
        }
    }
    assert!(users.len() >= 18, "{} users", users.len());
    users
}

/// Returns a session with an inline policy, and one without.
async fn begin_sessions(site: &Site) -> [Caller; 2] {
    let opener = site.user("opener", &allow("sts:AssumeRole")).await.grpc;
    site.role("shop", &trust("AWS", &arn("user/opener")), &allow("kms:ListKeys")).await;
    let plain = json!({ "role": "shop", "session_name": "one" });
    let limited = with(plain.clone(), "policy", document(&allow(["kms:ListKeys", "iam:*"])));
    let begin =
        async |request| site.person(&opener.call("Access/AssumeRole", request).await.unwrap());
    [begin(limited).await.grpc, begin(plain).await.grpc]
}

async fn nobody_gains_what_the_list_did_not_name(release: &str) {
    let Some(site) = old_site(release).await else { return };
    let key = site.key(json!({})).await;
    let users = store_statements(&site).await;
    let [limited_session, plain_session] = begin_sessions(&site).await;
    let before = allowed_calls(&site, &users, &key).await;
    limited_session.call("Keys/ListKeys", json!({})).await.unwrap();
    site.shell().expect_output("backup create old.srb", 0, "");
    let shares = crate::continuous_backup::share_flags(&site.cluster);
    let drill = site.json(&format!("backup drill old.srb {shares}"));

    site.cluster.upgrade_all_at_once().await.unwrap();
    let list = site.json("cluster migration");
    assert_eq!(drill["held_back"], list);
    let while_held = allowed_calls(&site, &users, &key).await;
    let gained = Vec::from_iter(while_held.iter().filter(|call| !before.contains(call)));
    assert_eq!(gained, [""; 0], "{release}");
    let mut encryptions = before.iter().filter(|call| call.ends_with("Encrypt"));
    assert!(encryptions.all(|call| while_held.contains(call)), "{while_held:?}");
    limited_session.call("Keys/ListKeys", json!({})).await.unwrap_err();
    plain_session.call("Keys/ListKeys", json!({})).await.unwrap();

    let listed = site.cluster.held_subjects().await.unwrap();
    site.json(&format!("cluster migration --accept {}", text(&list["code"])));
    let after = allowed_calls(&site, &users, &key).await;
    let is_listed = |name: &str| listed.iter().any(|it| it.ends_with(&format!(" {name}")));
    for call in after.iter().filter(|call| !before.contains(call)) {
        assert!(is_listed(call.split(' ').next().unwrap()), "{release}: {call} in {listed:?}");
    }
    // The dormant statements are in force now, and the list has spared what gains nothing.
    let changed = |call: &str| [&before, &after].map(|calls| calls.iter().any(|it| it == call));
    assert_eq!(changed("allow-0 Policies/GetUser"), [false, true]);
    assert_eq!(changed("allow-2 Policies/GetUser"), [true, true]);
    assert!(while_held.iter().any(|call| call == "allow-2 Policies/GetUser"));
    assert_eq!(changed("deny-1 Policies/GetUser"), [true, false]);
    assert_eq!(changed("nested sign-in"), [false, true]);
    assert_eq!(changed("not-nested sign-in"), [true, false]);
    assert!(!is_listed("allow-2") && !is_listed("deny-1") && !is_listed("not-slash"), "{listed:?}");
    // This role refuses tokens without groups from now on.
    assert!(is_listed("not-groups"), "{listed:?}");
    site.finish().await;
}

/// Checks every third fixture, so that the runner can open them side by side.
async fn check_third_of_fixtures(part: usize) {
    for folder in Fixture::folders().unwrap().iter().skip(part).step_by(3) {
        let release = folder.file_name().unwrap().to_str().unwrap();
        println!("{release}");
        nobody_gains_what_the_list_did_not_name(release).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_gains_unlisted_access_in_the_first_third_of_the_fixtures() {
    check_third_of_fixtures(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_gains_unlisted_access_in_the_second_third_of_the_fixtures() {
    check_third_of_fixtures(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_gains_unlisted_access_in_the_last_third_of_the_fixtures() {
    check_third_of_fixtures(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mending_the_documents_ends_the_holds_one_by_one() {
    let Some(site) = old_site("0.8.0").await else { return };
    sign_ins::prepare(&site).await;
    let reader = site.user("reader", &allow("iam:ListUsers")).await.grpc;
    site.cluster.upgrade_all_at_once().await.unwrap();
    let list_users = async || reader.call("Policies/ListUsers", json!({})).await;
    refused(list_users().await, "UNSUPPORTED", "strongroom cluster migration");
    let code = text(&site.json("cluster migration")["code"]);

    site.put("reader", &allow("strongroom:ListUsers")).await.unwrap();
    let auditor = site.caller(&site.cluster.tenant().await.unwrap().auditor);
    let key = json!({ "key_id": site.key(json!({})).await, "actions": ["kms:Decrypt"] });
    let list_key_users = || async { Ok(auditor.call("Iam/ListKeyUsers", key.clone()).await?) };
    wait::until("IAM is released", PATIENCE, list_key_users).await.unwrap();
    list_users().await.unwrap();
    refused(sign_ins::assume(&site, "ann", "nested").await, "UNSUPPORTED", "held back");
    site.shell().expect_output(&format!("cluster migration --accept {code}"), 1, "current list");

    site.shell().expect_output("role delete slash", 0, "");
    site.shell().expect_output("role delete nested", 0, "");
    site.shell().expect_output("status", 0, "role not-groups");
    site.shell().expect_output("role delete not-groups", 0, "");
    site.shell().expect_output("role delete not-nested", 0, "");
    site.cluster.node(2).wait_warning("migration", false).await.unwrap();
    refused(sign_ins::assume(&site, "ann", "not-slash").await, DENIED, "");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_token_does_not_undo_a_detach_that_an_old_cluster_did_not_record() {
    let Some(site) = old_site("0.8.0").await else { return };
    let create = |user: &str| format!("token create --user {user} --role policy");
    let request = json!({ "principal_name": "detached", "role": "ROLE_POLICY" });
    site.administer("Access/CreateToken", request).await;
    site.shell().expect_output("role detach detached policy", 0, "");
    site.cluster.upgrade_all_at_once().await.unwrap();

    site.shell().expect_output(&create("detached"), 1, "somebody detached it");
    site.shell().expect_output("role attach detached policy", 0, "");
    site.shell().expect_output(&create("detached"), 0, "");
    // A user of the release who never had the role.
    site.shell().expect_output(&create("alice"), 0, "");
    site.finish().await;
}
