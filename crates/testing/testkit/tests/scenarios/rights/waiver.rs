//! Applications that manage their own keys under the second-person rule, by the manual's recipes,
//! and one that lacks the action.

use strongroom_base::limits::PENDING_CHANGES_OF_PERSON_MAX;
use strongroom_testkit::TransitClient;

use super::*;
use crate::production::comes_to_say;

const WAITS: &str = "APPROVAL_REQUIRED";

/// Returns the first block of this language after `words` in a page of the manual.
fn block_after<'a>(page: &'a str, words: &str, language: &str) -> &'a str {
    let (_, rest) = page.split_once(words).unwrap();
    let (_, rest) = rest.split_once(&format!("```{language}\n")).unwrap();
    rest.split_once("```").unwrap().0
}

/// Returns the statements of the manual's policy for an application that signs up tenants.
fn statements_of_manual() -> Vec<Value> {
    let page = include_str!("../../../../../../docs/security/policies.md");
    let policy = block_after(page, "## Let an application manage its own keys", "json");
    serde_json::from_value(serde_json::from_str::<Value>(policy).unwrap()["Statement"].take())
        .unwrap()
}

impl Site {
    /// Runs a command that must wait, has it approved, and runs it again.
    async fn run_with_approval(&self, line: &str) {
        assert!(!self.command(line).0, "{line}");
        self.approve_all().await;
        let (has_succeeded, said) = self.command(line);
        assert!(has_succeeded, "{line}: {said}");
    }
}

impl Person {
    async fn aws_call(&self, operation: &str, request: Value) -> Result<Value, Refused> {
        self.kms(Protocol::Aws, operation, &request).await
    }

    async fn new_tenant_key(&self) -> String {
        let request = json!({ "Tags": [{ "TagKey": "app", "TagValue": "signup" }] });
        text(&self.aws_call("CreateKey", request).await.unwrap()["KeyMetadata"]["KeyId"])
    }

    async fn name_key(&self, alias: &str, key: &str) -> Result<Value, Refused> {
        self.aws_call("CreateAlias", json!({ "AliasName": alias, "TargetKeyId": key })).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_waits_only_if_it_has_a_step_that_is_not_waived() {
    let site = Site::new("waiver-plans").await;
    site.shell().expect_output("token create --user signup --role policy --token-out app", 0, "");
    let mut statements = statements_of_manual();
    statements.push(allow(json!(["kms:Describe*", "kms:Get*", "kms:List*"])));
    site.give("signup", &statements.into()).await;
    site.require_second_person().await;
    let keys = |name: &str, tenant: &str| {
        format!("[keys.\"tenants/{name}\"]\ntags = {{ app = \"signup\", tenant = \"{tenant}\" }}\n")
    };
    site.write("keys.toml", keys("a", "a") + &keys("b", "b"));
    let apply = "--token-file app apply keys.toml";
    site.shell().expect_output(apply, 0, "");
    assert_eq!(site.json("approval list")["changes"], json!([]));

    site.write("keys.toml", keys("c", "c") + &keys("b", "other") + &keys("d", "d"));
    site.run_with_approval(apply).await;
    assert_eq!(site.json("approval list")["changes"], json!([]));
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_application_without_the_action_fills_only_its_share() {
    let site = Site::new("waiver-share").await;
    let mut statements = statements_of_manual();
    statements.retain(|statement| statement["Sid"] != "WithoutApproval");
    let app = site.user("signup", &statements.into()).await;
    site.require_second_person().await;
    let key = app.new_tenant_key().await;
    for number in 0..PENDING_CHANGES_OF_PERSON_MAX {
        refused(app.name_key(&format!("alias/tenants/{number}"), &key).await, WAITS, "");
    }
    refused(app.name_key("alias/tenants/more", &key).await, "LIMIT_EXCEEDED", "--author");

    let shell = site.shell();
    comes_to_say(&shell, "status", "approval reject --author").await;
    shell.expect_output("approval reject --author signup", 0, "rejected: 20");
    shell.expect_output("approval reject --author signup", 0, "rejected: 0");
    assert!(!site.command("status").1.contains("approval reject --author"));
    refused(app.name_key("alias/tenants/more", &key).await, WAITS, "");
    site.finish().await;
}

/// The requests are those of Ceph 19's SSE-S3, after `rgw_kms.cc`.
#[tokio::test(flavor = "multi_thread")]
async fn the_recipe_for_ceph_works_under_the_rule() -> anyhow::Result<()> {
    let site = Site::on(in_process("waiver-ceph").set("transit", "enabled", true).serving().await?);
    site.shell().expect_output("key create --alias bank", 0, "");
    site.shell().expect_output("team create ceph --token-out ceph.token", 0, "");
    site.require_second_person().await;
    let token = fs::read_to_string(site.path("ceph.token"))?;
    let address = site.cluster.node(1).client_address().unwrap();
    let ceph = TransitClient::new(&site.cluster, address, token.trim())?;
    let name = "ceph.5c3b1f0e-7a52-4c1d-9d0b-2f6f0a8e4b77.4137.1";
    let (key, kind) =
        (format!("transit/keys/{name}"), json!({ "type": "chacha20-poly1305", "derived": true }));

    // The team's policy does not give its lead the action.
    let (status, body) = ceph.send(&key, kind.clone()).await?;
    assert!(status >= 400 && body.to_string().contains(WAITS), "{status} {body}");
    site.shell().expect_output("approval reject --author ceph-lead", 0, "rejected: 1");

    let page = include_str!("../../../../../../docs/integrations/ceph.md");
    site.write("ceph-keys.json", block_after(page, "`ceph-keys.json`", "json"));
    for line in block_after(page, "`ceph-keys.json`", "console").lines() {
        site.run_with_approval(line.strip_prefix("$ strongroom ").unwrap()).await;
    }
    for _ in 0..2 {
        ceph.data(&key, kind.clone()).await?;
        let context = json!({ "context": "eyJhd3M6czM6YXJuIjoiYSJ9" });
        let made = ceph.data(&format!("transit/datakey/plaintext/{name}"), context.clone()).await?;
        let read = json!({ "context": context["context"], "ciphertext": made["ciphertext"] });
        let opened = ceph.data(&format!("transit/decrypt/{name}"), read).await?;
        assert_eq!(opened["plaintext"], made["plaintext"]);
        ceph.data(&format!("{key}/config"), json!({ "deletion_allowed": true })).await?;
        ceph.data(&format!("DELETE {key}"), Value::Null).await?;
        assert_eq!(ceph.send(&format!("GET {key}"), Value::Null).await?.0, 404);
    }
    ceph.data(&key, kind).await?;
    let more_rotation = json!({ "deletion_allowed": true, "auto_rotate_period": "2160h" });
    ceph.data(&format!("{key}/config"), more_rotation).await?;
    assert_eq!(site.json("approval list")["changes"], json!([]));

    // A setting that the action does not cover makes the whole request wait.
    ceph.data(&format!("{key}/rotate"), Value::Null).await?;
    let both = json!({ "deletion_allowed": false, "min_decryption_version": 2 });
    let (status, body) = ceph.send(&format!("{key}/config"), both).await?;
    assert!(status >= 400 && body.to_string().contains(WAITS), "{status} {body}");
    assert_eq!(ceph.data(&format!("GET {key}"), Value::Null).await?["deletion_allowed"], true);
    ceph.refused("DELETE transit/keys/bank", Value::Null, 403, "permission denied").await?;
    site.finish().await;
    Ok(())
}

mod extended {
    use futures::{StreamExt as _, stream};
    use strongroom_testkit::evidence;
    use strongroom_wire::v1::EventFilter;

    use super::*;

    const TENANTS: usize = 200;

    #[tokio::test(flavor = "multi_thread")]
    async fn an_application_signs_up_200_tenants_and_removes_them_and_touches_no_other_key() {
        let site = Site::new("waiver-tenants").await;
        let app = &site.user("signup", &statements_of_manual().into()).await;
        site.shell().expect_output("key create --alias tenants/not-its-own", 0, "");
        let other = text(&site.json("key show tenants/not-its-own")["key_metadata"]["key_id"]);
        site.require_second_person().await;

        let sign_ups = stream::iter(0..TENANTS).map(|number| async move {
            let (alias, key) = (format!("alias/tenants/{number}"), app.new_tenant_key().await);
            app.name_key(&alias, &key).await.unwrap();
            let request = json!({ "KeyId": alias, "KeySpec": "AES_256" });
            app.aws_call("GenerateDataKey", request).await.unwrap();
            (alias, key)
        });
        let tenants: Vec<_> = sign_ups.buffered(8).collect().await;

        let (own_alias, own_key) = &tenants[0];
        let shown = site.json(&format!("key users {own_key}"));
        assert_eq!(shown["without_approval"][0]["name"], "signup", "{shown}");
        assert_eq!(site.json(&format!("key users {other}"))["without_approval"], json!([]));
        let simulate = |who: &str, key: &str| {
            site.command(&format!(
                "policy simulate {who} strongroom:ManageKeysWithoutApproval --key-id {key}"
            ))
            .1
        };
        assert!(simulate("signup", own_key).contains("allowed by statement 4"));
        assert!(simulate("signup", &other).contains("denied: "));
        assert!(simulate("second", own_key).contains("no fixed role has this action"));
        let said = site.command("doctor --production").1;
        assert!(said.contains("ok   own-keys: ") && said.contains("own keys of signup"), "{said}");

        // Another key is denied to it. With every usual action, it still waits for a second person.
        let foreign = "alias/tenants/not-its-own";
        let tags = [("app", "signup"), ("team", "bank")]
            .map(|(name, value)| json!({ "TagKey": name, "TagValue": value }));
        refused(app.aws_call("CreateKey", json!({ "Tags": tags })).await, DENIED, "");
        let attempts = [
            ("CreateAlias", json!({ "AliasName": "alias/tenants/new", "TargetKeyId": other })),
            ("CreateAlias", json!({ "AliasName": "alias/bank", "TargetKeyId": own_key })),
            ("UpdateAlias", json!({ "AliasName": own_alias, "TargetKeyId": other })),
            ("UpdateAlias", json!({ "AliasName": foreign, "TargetKeyId": own_key })),
            ("DeleteAlias", json!({ "AliasName": foreign })),
            ("ScheduleKeyDeletion", json!({ "KeyId": other })),
            (
                "TagResource",
                json!({ "KeyId": other, "Tags": [{ "TagKey": "app", "TagValue": "signup" }] }),
            ),
        ];
        for (operation, request) in &attempts {
            refused(app.aws_call(operation, request.clone()).await, DENIED, "");
        }
        site.run_with_approval("policy attach strongroom/KeyAdministrator --user signup").await;
        for (operation, request) in &attempts {
            refused(app.aws_call(operation, request.clone()).await, WAITS, "");
        }

        let removals = stream::iter(&tenants).for_each_concurrent(8, |(alias, key)| async move {
            app.aws_call("ScheduleKeyDeletion", json!({ "KeyId": key })).await.unwrap();
            app.aws_call("DeleteAlias", json!({ "AliasName": alias })).await.unwrap();
        });
        removals.await;
        let aliases = site.administer("Keys/ListAliases", json!({})).await;
        assert_eq!(aliases["aliases"].as_array().unwrap().len(), 1, "{aliases}");
        let events = evidence::events(&site.root, EventFilter::default()).await.unwrap();
        let waived =
            events.iter().filter(|event| event.parameters.contains_key("approval_waived_by"));
        assert_eq!(waived.count(), 3 * TENANTS);

        site.write("all.json", document(&allow("strongroom:ManageKeysWithoutApproval")));
        site.run_with_approval("policy put signup all.json").await;
        assert!(site.command("doctor --production").1.contains("RISK own-keys: "));
        site.finish().await;
    }
}
