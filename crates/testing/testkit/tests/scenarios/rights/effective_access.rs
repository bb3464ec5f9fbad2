//! The tools that report or change access tell the truth about it.

mod extended;
mod review;

use super::*;

impl Site {
    /// Runs a command as the administrator, and returns its exit code and its JSON output.
    pub(super) fn json_and_code(&self, line: &str) -> (i32, Value) {
        let arguments: Vec<_> = line.split(' ').chain(["--json"]).collect();
        let output = self.shell().command(&arguments).unwrap().output().unwrap();
        let printed = if output.stdout.is_empty() { output.stderr } else { output.stdout };
        let text = String::from_utf8(printed).unwrap();
        (output.status.code().unwrap(), text.parse().unwrap_or(Value::String(text)))
    }

    /// Runs commands of the administrator that must succeed.
    pub(super) fn run_all(&self, lines: &[&str]) {
        for line in lines {
            self.shell().expect_output(line, 0, "");
        }
    }

    pub(super) async fn aliased_key(&self, alias: &str) -> String {
        let key = self.key(json!({})).await;
        self.run_all(&[&format!("alias create {alias} {key}")]);
        key
    }
}

impl Person {
    pub(super) async fn can_encrypt(&self, key: &str) -> bool {
        self.grpc
            .call("Crypto/Encrypt", json!({ "key_id": key, "plaintext": "YQ==" }))
            .await
            .is_ok()
    }
}

pub(super) fn when(statement: Value, operator: &str, key: &str, value: &str) -> Value {
    with(statement, "Condition", json!({ operator: { key: value } }))
}

#[tokio::test(flavor = "multi_thread")]
async fn key_users_and_simulate_show_steps_lock_outs_and_revoked_credentials() {
    let site = Site::new("one-step").await;
    site.aliased_key("orders").await;
    let on_self = |action| with(allow(action), "Resource", arn("user/${aws:username}"));
    site.role("night", &trust("AWS", ACCOUNT), &allow("kms:Decrypt")).await;
    site.user("reader", &allow("kms:Decrypt")).await;
    let by_tag = when(allow("kms:Decrypt"), "StringEquals", "aws:ResourceTag/open", "yes");
    let steps = [
        ("granter", allow("kms:CreateGrant"), "after kms:CreateGrant"),
        ("owner", allow("kms:PutKeyPolicy"), "after kms:PutKeyPolicy"),
        (
            "attacher",
            on_self("iam:AttachUserPolicy"),
            "after iam:AttachUserPolicy on user/attacher",
        ),
        ("assumer", allow("sts:AssumeRole"), "after sts:AssumeRole on role/night"),
        ("tagger", json!([allow("kms:TagResource"), by_tag]), "after kms:TagResource"),
        ("issuer", allow("iam:CreateAccessKey"), "after iam:CreateAccessKey on user/"),
    ];
    for (name, statements, _) in &steps {
        site.user(name, statements).await;
    }
    site.user("denied", &json!([allow("kms:CreateGrant"), deny("kms:*crypt*"), deny("kms:Gen*")]))
        .await;
    site.user("locked", &allow("kms:Encrypt")).await;
    site.user("revoked", &allow("kms:Encrypt")).await;
    site.run_all(&["lock-out locked", "user revoke revoked"]);

    let said = site.shell().expect_output("key users orders", 0, "root can get access as an admin");
    for (name, _, step) in steps {
        let is_step =
            |line: &str| line.starts_with(&format!("note: {name} can call")) && line.contains(step);
        assert!(said.lines().any(is_step), "{name}: {said}");
        site.shell().expect_output(
            &format!("policy simulate {name} kms:Decrypt --key-id orders"),
            0,
            step,
        );
    }
    assert!(!said.contains("denied"), "{said}");
    for note in ["locked is locked out", "revoked has no credential that works"] {
        assert!(said.contains(note), "{said}");
        let name = note.split(' ').next().unwrap();
        site.shell().expect_output(&format!("policy simulate {name} kms:ListKeys"), 0, note);
    }
    let users = site.json("key users orders")["users"].take();
    let names: Vec<_> = users.as_array().unwrap().iter().map(|user| text(&user["name"])).collect();
    assert_eq!(names, ["application", "locked", "reader", "revoked", "role/night"]);

    // Somebody who may review only the key learns nothing about roles, IAM rights or credentials.
    site.user(
        "reviewer",
        &allow(json!(["kms:Describe*", "kms:Get*", "kms:List*", "strongroom:ListKeyUsers"])),
    )
    .await;
    site.run_all(&["access-key create reviewer --token-out reviewer"]);
    let said =
        site.shell().expect_output("--token-file reviewer key users orders", 0, "granter can call");
    assert!(
        said.contains("not checked: the credentials") && said.contains("not checked: the roles"),
        "{said}"
    );
    assert!(
        !["assumer", "attacher", "locked out"].iter().any(|hidden| said.contains(hidden)),
        "{said}"
    );
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_says_how_the_person_still_gets_in() {
    let site = Site::new("still-gets-in").await;
    let (key, other) = (site.aliased_key("orders").await, site.aliased_key("other").await);
    let on_key = with(allow("kms:Encrypt"), "Resource", format!("arn:aws:kms:*:*:key/{key}"));
    let ann = site.user("ann", &on_key).await;
    site.write("own.json", document(&on_key));
    let naming = with(allow("kms:Encrypt"), "Principal", json!({ "AWS": arn("user/ann") }));
    let account = with(allow("kms:*"), "Principal", json!({ "AWS": ACCOUNT }));
    site.write("named.json", document(&json!([account, naming])));
    site.write("plain.json", document(&account));
    site.run_all(&[
        "group create shop",
        "group add shop ann",
        "policy attach ann --group shop",
        "policy inline put own own.json --user ann",
        "key policy put orders named.json",
        &format!("key allow {other} --user ann"),
    ]);
    let grant = text(&site.json("grant create orders --user ann --operation Encrypt")["grant_id"]);
    for (removal, way) in [
        ("policy boundary ann strongroom/Auditor", "of the key policy"),
        ("policy boundary ann", ""),
        ("policy detach ann --user ann", "through the group shop"),
        ("group remove shop ann", "own, inline in user/ann"),
        ("key policy put orders plain.json", &format!("grant {grant}")),
        (&format!("grant revoke orders {grant}"), "ann can still call Encrypt on the key orders"),
    ] {
        site.shell().expect_output(removal, 0, way);
        assert!(ann.can_encrypt(&key).await);
    }
    // Her access to the other key is not what was taken away.
    let said = site.shell().expect_output("policy inline delete own --user ann", 0, "");
    assert!(!said.contains("warning") && !ann.can_encrypt(&key).await, "{said}");

    site.run_all(&[
        "team create bank --token-out bank",
        "team share orders --team bank --operation Decrypt",
        &format!("alias update orders {other}"),
    ]);
    let advice = format!("team unshare {key} --team bank");
    let said = site.shell().expect_output("team unshare orders --team bank", 3, &advice);
    assert!(said.contains("which alias/orders named earlier"), "{said}");
    assert!(!site.shell().expect_output(&advice, 0, "no longer shared").contains("warning"));
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pruned_user_whom_an_outside_policy_names_loses_credentials_and_policies() {
    let site = Site::new("prune-leaver").await;
    let (key, outside) = (site.aliased_key("orders").await, site.aliased_key("outside").await);
    let policies =
        json!({ "all": document(&allow("kms:*")), "never": document(&deny("kms:Sign")) });
    let apply = |users: Value, flags: &str, code, words: &str| {
        let file = json!({ "owner": "platform", "policies": policies, "users": users });
        site.write("file.json", file.to_string());
        site.shell().expect_output(&format!("apply file.json --prune{flags}"), code, words)
    };
    apply(json!({ "bob": { "policies": ["all", "never"] } }), " --strict", 0, "");
    let bob = site
        .person(&site.administer("Access/CreateAccessKey", json!({ "principal": "bob" })).await);
    let naming = with(allow("kms:*"), "Principal", json!({ "AWS": [ACCOUNT, arn("user/bob")] }));
    site.write("named.json", document(&naming));
    site.write("own.json", document(&allow("kms:Encrypt")));
    site.run_all(&[
        "key policy put outside named.json",
        "policy inline put own own.json --user bob",
    ]);
    let both = json!({ "bob": { "policies": ["all", "never"] } });
    apply(
        both.clone(),
        " --check",
        0,
        "user bob keeps inline policies, which `policies` does not cover: own",
    );
    apply(both, " --strict", 3, "not in the file: bob can call");

    let said = apply(json!({}), "", 0, "Changes made: 3");
    assert!(said.find("revoke its credentials") < said.find("detach all"), "{said}");
    assert!(!bob.can_encrypt(&key).await && !bob.can_encrypt(&outside).await);
    assert_eq!(site.json("user show bob")["policy_names"], json!(["never"]));
    apply(json!({}), "", 0, "Nothing to change");
    apply(json!({}), " --check", 3, "no credential for this works");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_generated_policy_keeps_conditions_and_denials_and_omits_grants() {
    let site = Site::new("narrowing").await;
    let (key, granted) = (site.key(json!({})).await, site.key(json!({})).await);
    let tagged = when(allow("kms:Encrypt"), "StringEquals", "aws:ResourceTag/app", "shop");
    let as_deploy = when(allow("ssh:SignCertificate"), "StringEquals", "ssh:Principal", "deploy");
    let ann = site
        .user(
            "ann",
            &json!([
                tagged,
                as_deploy,
                allow("kms:GetPublicKey"),
                allow("kms:DescribeKey"),
                deny("kms:Sign")
            ]),
        )
        .await;
    site.write(
        "id.pub",
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl",
    );
    site.run_all(&[
        &format!("key tag set {key} app=shop"),
        &format!("key allow {granted} --user ann"),
        "key create --spec ECC_NIST_EDWARDS25519 --usage SIGN_SSH_CERTIFICATES --alias ca",
        "access-key create ann --token-out ann",
        "--token-file ann ssh sign --in id.pub --key-id ca --principal deploy",
    ]);
    assert!(ann.can_encrypt(&key).await && ann.can_encrypt(&granted).await);

    let generated = site.json("policy generate ann");
    let with_action = |action: &str| {
        let all = generated["Statement"].as_array().unwrap().iter();
        Vec::from_iter(all.filter(|it| it["Action"].to_string().contains(&format!("\"{action}\""))))
    };
    let [encrypt] = with_action("kms:Encrypt")[..] else { panic!("{generated:#}") };
    assert_eq!(encrypt["Condition"], tagged["Condition"]);
    assert!(encrypt.to_string().contains(&key) && !encrypt.to_string().contains(&granted));
    assert_eq!(with_action("ssh:SignCertificate")[0]["Condition"], as_deploy["Condition"]);
    assert_eq!(with_action("kms:Sign")[0]["Effect"], "Deny");
    assert!(with_action("kms:ListKeys").is_empty(), "{generated:#}");

    site.user("reader", &allow("strongroom:ListEvents")).await;
    site.run_all(&["access-key create reader --token-out reader"]);
    let said = site.shell().expect_output("--token-file reader policy generate ann", 0, &granted);
    assert!(said.contains("warning: the present policies could not be read"), "{said}");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fewer_than_two_working_approvers_are_a_risk() {
    let site = Site::new("approvers").await;
    site.aliased_key("orders").await;
    // Whoever created this token may have a copy, so it can't approve.
    site.token("third", "ROLE_ADMINISTRATOR").await;
    site.require_second_person().await;
    let state = async || {
        let risks = site.administer("Cluster/ListRisks", json!({})).await["risks"].take();
        text(
            &risks.as_array().unwrap().iter().find(|risk| risk["id"] == "approvers").unwrap()["state"],
        )
    };
    assert_eq!(state().await, "RISK_STATE_PASSED");
    site.shell().expect_output("lock-out second", 0, "fewer than two people can approve changes");
    assert_eq!(state().await, "RISK_STATE_OPEN");
    site.run_all(&["key disable orders"]);
    site.shell().expect_output("key enable orders", 1, "emergency access");
    site.finish().await;
}
