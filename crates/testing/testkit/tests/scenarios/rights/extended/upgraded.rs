//! The rules that the first release lacked hold in its data as soon as that is migrated.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use strongroom_testkit::{SkewedClock, fixture::Fixture, kmip, skip, wait};

use super::*;

/// It has cluster version 1, so every rule is new to it.
const FIRST_RELEASE: &str = "0.1.0";
const PATIENCE: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread")]
async fn rules_about_access_hold_right_after_an_upgrade() {
    let builder = Cluster::builder("upgraded-access").kmip();
    let site = Site::on(builder.upgraded_from(FIRST_RELEASE).await.unwrap());
    let new_calls = [
        ("Policies/CreateGroup", json!({ "group_name": "clerks" })),
        ("Access/CreateAccessKey", json!({ "principal": "root" })),
        ("Keys/CreateKey", json!({ "multi_region": true })),
        (
            "Policies/AttachPolicy",
            json!({ "group_name": "clerks", "policy_name": "strongroom/ObjectGateway" }),
        ),
        ("Policies/CreateUser", json!({ "principal_name": "carl", "path": "/team/" })),
        ("Audit/SetAuditRetention", json!({ "retention": { "max_age_seconds": 1 << 30 } })),
    ];
    for (method, request) in new_calls {
        site.administer(method, request).await;
    }

    a_session_has_no_more_rights_than_its_token(&site).await;
    a_session_knows_its_provider(&site).await;
    a_user_with_kmip_objects_is_not_deleted(&site).await;
    own_credentials_can_approve(&site).await;
    site.finish().await;
}

async fn a_session_has_no_more_rights_than_its_token(site: &Site) {
    let auditor = site.token("inspector", "ROLE_AUDITOR").await;
    site.role("shop", &trust("AWS", &arn("user/inspector")), &allow("kms:*")).await;
    let assume = json!({ "role": "shop", "session_name": "one" });
    let session = site.person(&auditor.call("Access/AssumeRole", assume).await.unwrap());
    let encrypt = json!({ "KeyId": site.key(json!({})).await, "Plaintext": "aGk=" });
    refused(session.kms(Protocol::Aws, "Encrypt", &encrypt).await, DENIED, "auditor");
}

async fn a_session_knows_its_provider(site: &Site) {
    site.add_provider().await;
    let has_provider = json!({ "Null": { "aws:FederatedProvider": "false" } });
    let rights = with(allow("kms:ListKeys"), "Condition", has_provider);
    site.role("web", &trust("Federated", PROVIDER), &rights).await;
    let session = site.person(&site.assume_by_web("web", json!({})).await.unwrap());
    session.kms(Protocol::Aws, "ListKeys", &json!({})).await.unwrap();
}

async fn a_user_with_kmip_objects_is_not_deleted(site: &Site) {
    let client = kmip::KmipTestClient::create(&site.cluster, "db").await.unwrap();
    client.register("a", &[1; 32]).await.unwrap();
    let shell = CliRunner::new(&site.cluster, &site.token);
    shell.expect_output("policy detach strongroom/KmipClient --user db", 0, "");
    shell.expect_output("user delete db", 1, "KMIP");
}

/// A token and a session record the person who alone has had them. Only such credentials can approve.
async fn own_credentials_can_approve(site: &Site) {
    let new_token = strongroom_client::Token::generate().expose().to_owned();
    let given = site.token("eve", "ROLE_ADMINISTRATOR").await;
    given.call("Access/RenewToken", json!({ "new_token": new_token })).await.unwrap();
    let renewed = given.with_token(&new_token);
    let request = json!({ "principal_name": "eve", "role": "ROLE_ADMINISTRATOR" });
    let created = renewed.call("Access/CreateToken", request).await.unwrap();
    let eve = renewed.with_token(&text(&created["token"]));
    site.role("approver", &trust("AWS", &arn("user/eve")), &allow("strongroom:*")).await;
    let assume = json!({ "role": "approver", "session_name": "one" });
    let session = site.person(&eve.call("Access/AssumeRole", assume).await.unwrap());

    let rule = json!({ "required": true });
    let waiting = site.root.call("Policies/SetApprovalRule", rule.clone()).await.unwrap_err();
    let approval = json!({ "change_id": waiting.info("change_id") });
    session.grpc.call("Policies/ApproveChange", approval).await.unwrap();
    site.administer("Policies/SetApprovalRule", rule).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_about_backups_and_members_hold_right_after_an_upgrade() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().to_str().unwrap();
    let builder = Cluster::builder("upgraded-backups").set("backup", "directory", place);
    let site = Site::on(builder.upgraded_from(FIRST_RELEASE).await.unwrap());
    let shell = CliRunner::new(&site.cluster, &site.token);

    shell.expect_output(&format!("backup schedule set {place}"), 0, "");
    wait::until("the schedule says which shares open its backup", PATIENCE, || async {
        let shown = shell.run_json(&["backup", "schedule", "show"])?.output;
        anyhow::ensure!(shown["last_seal_epoch"] == 1, "{shown}");
        Ok(())
    })
    .await
    .unwrap();
    fs::write(site.cluster.folder().join("share"), &site.cluster.init_secrets().shares[0]).unwrap();
    shell.expect_output("share verify --share-file share", 0, "");
    shell.expect_output("cluster remove 3", 0, "");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn days_without_use_are_counted_right_after_an_upgrade() {
    const DAY_SECONDS: u64 = 86_400;
    let folder = tempfile::tempdir().unwrap();
    let Some(clock) = SkewedClock::create(folder.path().join("clock")).unwrap() else {
        return skip("libfaketime is not installed");
    };
    // At least two days after the release's keys were used, whatever this machine's date is.
    let fixture = Fixture::read(&Fixture::folder(FIRST_RELEASE).unwrap()).unwrap();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let ahead = (fixture.written_ms / 1000 + 2 * DAY_SECONDS).saturating_sub(now);
    clock.set(ahead.cast_signed()).unwrap();
    let mut builder = Cluster::builder("upgraded-last-use").certificate_days(3650);
    for node in 1..=3 {
        for (name, value) in clock.environment() {
            builder = builder.environment(node, name, value);
        }
    }
    let site = Site::on(builder.upgraded_from(FIRST_RELEASE).await.unwrap());

    let unused = json!({ "NumericGreaterThan": { "kms:TrailingDaysWithoutKeyUsage": "0" } });
    let janitor = site.user("janitor", &with(allow("kms:DisableKey"), "Condition", unused)).await;
    let new_key = json!({ "KeyId": site.key(json!({})).await });
    refused(janitor.kms(Protocol::Aws, "DisableKey", &new_key).await, DENIED, "");
    let old_key = fixture.resting.iter().find(|key| key.state.ends_with("DISABLED")).unwrap();
    janitor.kms(Protocol::Aws, "DisableKey", &json!({ "KeyId": old_key.key_id })).await.unwrap();
    site.finish().await;
}
