//! With the rule on, nobody destroys something or weakens a protection alone.

use std::time::Duration;

use strongroom_testkit::{kmip, wait};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn what_destroys_or_weakens_waits_and_what_stops_a_leak_does_not() {
    let folder = tempfile::tempdir().unwrap();
    let backups = folder.path().to_str().unwrap();
    let builder = Cluster::builder("second-person").nodes(1).set("backup", "directory", backups);
    let builder = builder.set("audit", "directory", backups).set("feeds", "directory", backups);
    let retention = |days: u32| json!({ "retention": { "max_age_seconds": days * 86_400 } });
    let site = Site::on(builder.serving().await.unwrap());
    let schedule = |hours, keep| json!({ "schedule": { "destination": backups, "every_hours": hours, "keep": keep } });
    let (key, disabled) = (
        json!({ "key_id": site.key(json!({})).await }),
        json!({ "key_id": site.key(json!({})).await }),
    );
    let rotation = |days: u32| with(key.clone(), "rotation_period_in_days", days);
    let adopt =
        format!("cluster ca adopt {}", site.cluster.pki().ca_path().parent().unwrap().display());
    assert!(site.command(&adopt).0);
    site.put("unused", &allow("kms:Sign")).await.unwrap();
    site.create_role("shop", &trust("AWS", ACCOUNT)).await.unwrap();
    for (method, request) in [
        ("Audit/SetAuditRetention", retention(30)),
        ("Backup/SetBackupSchedule", schedule(24, 7)),
        ("Keys/EnableKeyRotation", rotation(365)),
        ("Keys/DisableKey", disabled.clone()),
        ("Policies/CreateUser", json!({ "principal_name": "bob" })),
        ("Cluster/RotateBarrier", json!({})),
    ] {
        site.administer(method, request).await;
    }
    let new_token = strongroom_client::Token::generate().expose().to_owned();
    let ann = site.token("ann", "ROLE_ADMINISTRATOR").await;
    ann.call("Access/RenewToken", json!({ "new_token": new_token })).await.unwrap();
    let ann = ann.with_token(&new_token);
    let with_approval = async |method, request: Value| {
        let waits = site.root.call(method, request.clone()).await.expect_err(method);
        let change_id = waits.info("change_id").unwrap_or_else(|| panic!("{method}: {waits:?}"));
        ann.call("Policies/ApproveChange", json!({ "change_id": change_id })).await.unwrap();
        site.administer(method, request).await;
    };
    with_approval("Policies/SetApprovalRule", json!({ "required": true, "valid_hours": 1 })).await;

    for (method, request) in [
        ("Audit/SetAuditRetention", retention(90)),
        ("Backup/SetBackupSchedule", schedule(24, 30)),
        ("Keys/EnableKeyRotation", rotation(90)),
        ("Policies/RevokeSessions", json!({ "role": "shop" })),
    ] {
        site.administer(method, request).await;
    }
    let access_key =
        site.administer("Access/CreateAccessKey", json!({ "principal": "root" })).await;
    let active = |active| json!({ "access_key_id": access_key["access_key_id"], "active": active });
    site.administer("Access/UpdateAccessKey", active(false)).await;
    with_approval("Access/UpdateAccessKey", active(true)).await;
    assert!(site.command(&adopt).1.contains("APPROVAL_REQUIRED"));
    wait::until("no row is under the first epoch", Duration::from_mins(1), || async {
        let epochs = site.administer("Cluster/ListEpochs", json!({})).await["epochs"].take();
        let is_empty = |it: &Value| {
            it["kind"] == "EPOCH_KIND_BARRIER" && it["epoch"] == 1 && it["count"] == "0"
        };
        anyhow::ensure!(epochs.as_array().unwrap().iter().any(is_empty), "{epochs}");
        Ok(())
    })
    .await
    .unwrap();
    for (method, request) in [
        ("Audit/SetAuditRetention", retention(60)),
        (
            "Audit/SetAuditRetention",
            json!({ "retention": { "max_age_seconds": 1 << 30, "discard_unarchived": true } }),
        ),
        ("Audit/SetAuditArchive", json!({ "archive": { "destination": backups } })),
        ("Audit/SetAuditArchive", json!({})),
        ("Audit/CreateAuditFeed", json!({ "name": "trail", "destination": backups })),
        (
            "Audit/CreateAuditFeed",
            json!({ "name": "trail", "destination": backups, "replace": true }),
        ),
        ("Audit/UpdateAuditFeed", json!({ "feed": { "name": "trail" } })),
        ("Audit/UpdateAuditFeed", json!({ "feed": { "name": "trail" }, "rewind_to_ms": 1 })),
        ("Audit/DeleteAuditFeed", json!({ "name": "trail" })),
        ("Backup/SetBackupSchedule", schedule(24, 1)),
        ("Backup/SetBackupSchedule", schedule(1, 1)),
        ("Backup/RemoveBackupSchedule", json!({})),
        ("Keys/EnableKey", disabled),
        ("Keys/EnableKeyRotation", rotation(2000)),
        ("Keys/DisableKeyRotation", key.clone()),
        ("Certificates/RemoveCertificateAuthority", json!({})),
        ("Cluster/DropEpoch", json!({ "kind": "EPOCH_KIND_BARRIER", "epoch": 1 })),
        ("Policies/DeletePolicy", json!({ "policy_name": "unused" })),
        ("Policies/DeleteUser", json!({ "principal": "bob" })),
        ("Policies/DeleteRole", json!({ "role": "shop" })),
    ] {
        with_approval(method, request).await;
    }
    site.administer("Keys/DisableKey", key.clone()).await;
    site.administer("Seal/SealNode", json!({})).await;
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn destroying_or_enabling_a_kmip_object_waits() {
    let site = Site::new("second-person-kmip").await;
    let client = kmip::KmipTestClient::create(&site.cluster, "db").await.unwrap();
    let (id, ann) = (
        client.register("a", &[1; 32]).await.unwrap(),
        site.token("ann", "ROLE_ADMINISTRATOR").await,
    );
    let new_token = strongroom_client::Token::generate().expose().to_owned();
    ann.call("Access/RenewToken", json!({ "new_token": new_token })).await.unwrap();
    let ann = ann.with_token(&new_token);
    let approve = async || {
        let waiting = site.administer("Policies/ListPendingChanges", json!({})).await;
        let change_id = &waiting["changes"][0]["change_id"];
        ann.call("Policies/ApproveChange", json!({ "change_id": change_id })).await.unwrap();
    };
    let update = |change| json!({ "user": "db", "object_id": id, "change": format!("KMIP_CHANGE_{change}") });
    let rule = ("Policies/SetApprovalRule", json!({ "required": true, "valid_hours": 1 }));
    site.administer("Kmip/UpdateKmipObject", update("DISABLE")).await;
    for (method, request) in [rule, ("Kmip/UpdateKmipObject", update("ENABLE"))] {
        refused(site.root.call(method, request.clone()).await, "APPROVAL_REQUIRED", "");
        approve().await;
        site.administer(method, request).await;
    }

    // The name is free at once, but nothing is deleted.
    let token = site.cluster.init_secrets().administrator_token;
    let shell = strongroom_testkit::fixture::CliRunner::new(&site.cluster, &token);
    client.call_on_object(kmip::code::DESTROY, &id).await.unwrap();
    assert_eq!(client.fetch(&id).await.unwrap_err().reason(), "KEY_NOT_FOUND");
    let successor = client.register("a", &[2; 32]).await.unwrap();
    shell.expect_output("kmip list", 0, "its deletion needs a second person");
    shell.expect_output("kmip schedule-deletion a", 1, "2 objects have that name");
    let complete = async || {
        let waiting = site.administer("Policies/ListPendingChanges", json!({})).await;
        let line = format!("approval complete {}", text(&waiting["changes"][0]["change_id"]));
        shell.expect_output(&line, 1, "waits for another administrator");
        approve().await;
        shell.expect_output(&line, 0, "done");
    };
    complete().await;
    shell.expect_output("kmip list", 0, "deleted on");

    // The first object comes back with its name.
    shell.expect_output("kmip cancel-deletion a", 1, "kmip give-name");
    shell.expect_output(&format!("kmip give-name {id} a"), 1, "APPROVAL_REQUIRED");
    complete().await;
    shell.expect_output("kmip cancel-deletion a", 0, "");
    shell.expect_output("kmip enable a", 1, "APPROVAL_REQUIRED");
    complete().await;
    assert_eq!(client.fetch(&client.locate("a").await.unwrap()).await.unwrap(), [1; 32]);
    assert_eq!(client.fetch(&successor).await.unwrap(), [2; 32]);

    // An approval does not outlive the cancelled deletion.
    client.call_on_object(kmip::code::DESTROY, &successor).await.unwrap();
    approve().await;
    shell.expect_output(&format!("kmip cancel-deletion {successor}"), 0, "Disabled");
    assert!(!shell.expect_output("approval list", 0, "").contains("KmipDestroy"));

    // A client that repeats its call completes the change itself.
    client.call_on_object(kmip::code::DESTROY, &id).await.unwrap();
    approve().await;
    client.call_on_object(kmip::code::DESTROY, &id).await.unwrap();
    shell.expect_output("kmip list", 0, "deleted on");
    site.administer("Kmip/UpdateKmipObject", update("CANCEL_DELETION")).await;
    refused(
        site.root.call("Kmip/UpdateKmipObject", update("SCHEDULE_DELETION")).await,
        "APPROVAL_REQUIRED",
        "",
    );
    site.finish().await;
}
