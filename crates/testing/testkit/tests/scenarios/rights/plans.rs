//! Under the second-person rule, a command of several steps takes one approval.

use strongroom_testkit::FakeObjectStore;

use super::*;

/// A first file, with 11 changes. Most depend on an earlier one.
const FILE: &str = r#"
owner = "platform"
[policies]
orders = '{"Statement": {"Effect": "Allow", "Action": "kms:DescribeKey", "Resource": "*"}}'
[groups.clerks]
policies = ["orders"]
[users.shop]
groups = ["clerks"]
tags = { floor = "2" }
[keys.orders]
rotation_days = 365
grants.shop = { user = "shop", operations = ["Encrypt"] }
[aliases]
current = "orders"
"#;

impl Site {
    /// Runs a command that must wait, and has its one pending change approved. Returns the id.
    async fn ask_once(&self, line: &str) -> String {
        self.shell().expect_output(line, 1, "APPROVAL_REQUIRED");
        let [change] = self.approve_all().await.try_into().unwrap();
        change
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_apply_takes_one_approval_and_two_runs() {
    let site = Site::new("plans-apply").await;
    site.require_second_person().await;
    site.write("file.toml", FILE);
    let shell = site.shell();

    let keys = site.json("key list");
    shell.expect_output("apply file.toml", 1, "11 of 11 changes wait for a second person");
    assert_eq!(site.json("key list"), keys);
    let listed = shell.expect_output("approval list", 0, "a plan of 11 steps");
    for text in ["Step 7: Create key", "alias/orders to the key (new in step 7)", "kms:DescribeKey"]
    {
        assert!(listed.contains(text), "{text}: {listed}");
    }
    assert_eq!(site.approve_all().await.len(), 1);
    shell.expect_output("apply file.toml", 0, "Changes made");
    site.run_all(&["apply file.toml --check"]);
    assert_eq!(site.json("approval list")["changes"], json!([]));

    // A leaver's credentials end at once, and the rest of the pruning takes one approval, too.
    let change = site.ask_once("access-key create shop").await;
    site.run_all(&[
        &format!("approval complete {change} --token-out shop"),
        "--token-file shop whoami",
    ]);
    // But not before its successor exists.
    site.write("file.toml", "owner = 'platform'\n[keys.orders]\n[users.successor]");
    site.ask_once("apply file.toml --prune").await;
    site.run_all(&["--token-file shop whoami"]);
    site.ask_once("apply file.toml --prune").await;
    assert!(!site.command("--token-file shop whoami").0);
    site.run_all(&["user show shop", "apply file.toml --prune"]);
    assert!(!site.command("user show shop").0);
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn completing_a_plan_is_done_only_when_every_step_is() {
    let site = Site::new("plans-complete").await;
    site.aliased_key("orders").await;
    site.require_second_person().await;
    let change = site.ask_once("key allow orders --user shop").await;
    let complete = format!("approval complete {change} --token-out shop");
    let shell = site.shell();

    site.run_all(&["key disable orders"]);
    shell.expect_output(&complete, 1, "1 of 3 steps are done");
    shell.expect_output("approval list", 0, "Step 1 (done)");
    shell.expect_output("key enable orders", 1, "APPROVAL_REQUIRED");
    site.approve_all().await;
    site.run_all(&["key enable orders", &complete, "--token-file shop key show orders"]);
    shell.expect_output(&format!("approval complete {change}"), 1, "no such change waits");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_is_created_and_its_lead_applies_a_file_with_one_approval_each() {
    let site = Site::new("plans-team").await;
    site.require_second_person().await;
    let create = "team create shop --token-out lead";
    site.ask_once(create).await;
    site.run_all(&[create]);

    // A rehearsal has the author's rights, and its refusal leaves no pending change.
    let lead = site.caller(std::fs::read_to_string(site.path("lead")).unwrap().trim());
    let empty_step = json!({ "steps": [{ "operation": "RemoveBackupSchedule" }] });
    refused(lead.call("Policies/RequestPlan", empty_step).await, DENIED, "step 1 of the plan");
    let approval = json!({ "steps": [{ "operation": "ApproveChange" }] });
    refused(
        lead.call("Policies/RequestPlan", approval).await,
        "INVALID_ARGUMENT",
        "part of a plan",
    );

    site.write("file.toml", "team = 'shop'\n[keys.'shop/orders']\n[keys.'shop/bills']");
    let apply = "--token-file lead apply file.toml";
    site.ask_once(apply).await;
    site.run_all(&[apply, "key show shop/bills"]);
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_tests_and_marks_its_backup_location_only_after_the_approval() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().to_str().unwrap();
    let builder = Cluster::builder("plans-backups").nodes(1).set("backup", "directory", place);
    let site = Site::on(builder.serving().await.unwrap());
    site.require_second_person().await;
    site.write("file.toml", format!("[cluster.backups]\ndestination = '{place}'\n[keys.orders]"));
    site.ask_once("apply file.toml").await;
    assert_eq!(std::fs::read_dir(place).unwrap().count(), 0);
    site.run_all(&["apply file.toml", "key show orders"]);
    assert_ne!(std::fs::read_dir(place).unwrap().count(), 0);
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_with_a_secret_is_finished_only_by_its_author_with_the_same_secret() {
    let store = FakeObjectStore::start().await.unwrap();
    let builder = Cluster::builder("plans-secret").nodes(1).set("audit", "allow_http", true);
    let site = Site::on(builder.serving().await.unwrap());
    site.require_second_person().await;
    let archive =
        format!("destination = 's3://bucket/kms'\nstore.endpoint = '{}'", store.endpoint());
    site.write(
        "file.toml",
        format!("[cluster.audit_archive]\n{archive}\nstore.allow_http = true\n[keys.orders]"),
    );
    let shell = site.shell().with_env(FakeObjectStore::CREDENTIAL_VARIABLES);
    shell.expect_output("apply file.toml", 1, "3 of 3 changes wait");
    assert_eq!(store.requests(), 0);
    let [change] = site.approve_all().await.try_into().unwrap();
    shell.expect_output(&format!("approval complete {change}"), 1, "does not keep all");

    let step =
        |request: Value| json!({ "change_id": change, "step_number": 1, "request": request });
    let complete = async |request| site.root.call("Policies/CompleteChange", step(request)).await;
    refused(complete(Value::Null).await, "INVALID_ARGUMENT", "secret");
    // An empty request would turn the archive off.
    refused(complete(json!("")).await, "NOT_IN_PLAN", "");
    let other_secret = site.shell().with_env(FakeObjectStore::CREDENTIAL_VARIABLES);
    let other_secret = other_secret.with_env([("AWS_SECRET_ACCESS_KEY", "another")]);
    assert!(
        !other_secret.expect_output("apply file.toml", 1, "APPROVAL_REQUIRED").contains(&change)
    );

    shell.expect_output("apply file.toml", 0, "Changes made: 3");
    assert_ne!(store.requests(), 0);
    site.finish().await;
}
