//! What is wrong shows in `status` and in a metric, and no command reports a success that means nothing.

use std::{
    fs,
    time::{Duration, SystemTime},
};

use anyhow::ensure;
use strongroom_net::{CaDirectory, ValidityPeriod};
use strongroom_testkit::{
    Cluster, FakeObjectStore, FrontProcess, ObjectStoreFault, StatusExt as _, TestIdentity,
    evidence, fixture::CliRunner, wait,
};

use crate::extended::rekey::rekey;

const PATIENCE: Duration = Duration::from_mins(1);
const DAY: Duration = Duration::from_hours(24);

/// With the keys of the test's store, on a machine without CAs.
fn with_store<'a>(cluster: &'a Cluster, token: &'a str) -> CliRunner<'a> {
    CliRunner::new(cluster, token).with_env([
        ("AWS_ACCESS_KEY_ID", FakeObjectStore::ACCESS_KEY_ID),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("SSL_CERT_FILE", "/dev/null"),
        ("SSL_CERT_DIR", "/nonexistent"),
    ])
}

async fn backups_come_to(store: &FakeObjectStore, count: usize) {
    let enough = wait::until("a backup is there", PATIENCE, || async {
        let backups = store.names().into_iter().filter(|name| name.contains(".srb"));
        ensure!(backups.count() == count, "{:?}", store.names());
        Ok(())
    });
    enough.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rekey_makes_a_backup_due_and_what_is_left_undone_is_shown() {
    const EARLIER: &str = "backup_needs_earlier_shares";
    let store = FakeObjectStore::start().await.unwrap();
    let cluster = Cluster::builder("rekeyed").nodes(1).set("backup", "allow_http", true);
    let cluster = cluster.serving().await.unwrap();
    let (node, tenant) = (cluster.node(1), cluster.tenant().await.unwrap());
    let shell = with_store(&cluster, &tenant.administrator);
    let place = format!("s3://bucket/a --endpoint {} --allow-http", store.endpoint());

    // Without a schedule, the warning stays until somebody creates a backup.
    rekey(&cluster, 4, 2).await;
    node.wait_warning(EARLIER, true).await.unwrap();
    shell.expect_output("backup create /dev/full", 1, "can't write the backup");
    let events = evidence::all_events(&node.caller().with_token(&tenant.auditor)).await.unwrap();
    assert_eq!(events.iter().filter(|event| event.operation == "CreateBackup").count(), 1);
    shell.expect_output("status", 0, "no backup opens with the present shares");
    shell.expect_output("backup create own.srb", 0, "");
    node.wait_warning(EARLIER, false).await.unwrap();

    shell.expect_output(&format!("backup schedule set {place} --keep 1 --no-continuous"), 0, "");
    backups_come_to(&store, 1).await;
    store.set_fault(Some(ObjectStoreFault::KeepsObjects));
    rekey(&cluster, 3, 3).await;
    backups_come_to(&store, 2).await;
    node.wait_warning(EARLIER, false).await.unwrap();
    // The backup after the rekey is an extra, which only another extra pushes out.
    shell.expect_output("backup schedule run", 0, "");
    node.wait_warning("backups_not_deleted", true).await.unwrap();
    shell.expect_output("backup schedule show", 0, "old backups not deleted");
    let listed =
        shell.expect_output(&format!("backup list {place}"), 0, "3 of 3 shares, seal epoch 3");
    assert!(listed.contains("2 of 4 shares, seal epoch 2"), "{listed}");
    let events = evidence::all_events(&node.caller().with_token(&tenant.auditor)).await.unwrap();
    assert!(events.iter().any(|event| event.reason == "BACKUPS_NOT_DELETED"));
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_s_certificate_is_announced_named_when_it_has_expired_and_renewed() {
    const KIND: &str = "operator_certificate_expiry";
    let cluster = Cluster::builder("expiry").nodes(1).serving().await.unwrap();
    let (node, tenant) = (cluster.node(1), cluster.tenant().await.unwrap());
    let ca = CaDirectory::load(&cluster.folder().join("pki")).unwrap();
    let now = SystemTime::now();
    let ends = |not_after| ValidityPeriod { not_before: now - DAY * 300, not_after };
    let files = ca.issue_operator(cluster.folder(), "ann", ends(now + DAY * 10)).unwrap();
    let variables = [("STRONGROOM_CERT", &files.cert), ("STRONGROOM_KEY", &files.key)];
    let ann = CliRunner::new(&cluster, &tenant.auditor).with_env(variables);

    ann.expect_output("key list", 0, "expires on");
    node.wait_warning(KIND, true).await.unwrap();
    // Others hear of it, too, and a restart does not make the node forget.
    cluster.restart_and_unseal(node).await.unwrap();
    node.wait_warning(KIND, true).await.unwrap();
    CliRunner::new(&cluster, &tenant.user).expect_output(
        "status",
        0,
        "an operator's certificate expires on",
    );

    ca.renew(&files, None, ends(now - DAY)).unwrap();
    let refused = ann.expect_output("seal", 1, "CERTIFICATE_REFUSED");
    assert!(refused.contains("expired on"), "{refused}");
    ann.expect_output("tls operator --renew --dir pki", 0, "");
    ann.expect_output("seal", 0, "sealed");
    node.wait_warning(KIND, false).await.unwrap();
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_material_is_announced_as_expiring_and_not_the_wrapping_key_of_an_import() {
    use strongroom_wire::v1::KeySpec;
    let cluster = Cluster::builder("material-expiry").nodes(1).serving().await.unwrap();
    let token = cluster.init_secrets().administrator_token;
    let (node, shell) = (cluster.node(1), CliRunner::new(&cluster, &token));
    let mut keys = Vec::new();
    for name in ["waiting", "imported"] {
        let created = shell.run_json(&["key", "create", "--origin", "EXTERNAL"]).unwrap().output;
        let key = created["key_metadata"]["key_id"].as_str().unwrap().to_owned();
        shell.expect_output(&format!("key import-parameters {key} --out {name}"), 0, "");
        keys.push(key);
    }
    // The unused wrapping keys of both expire tomorrow, which must not hide the material's date.
    let end = (SystemTime::now() + DAY * 10).duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let end_ms = end.as_secs() * 1000;
    let (by, spec) = (node.caller().with_token(&token), KeySpec::SymmetricDefault);
    strongroom_testkit::fixture::import(&by, &keys[1], spec, &[1; 32], end_ms, false)
        .await
        .unwrap();

    node.wait_warning("material_expiry", true).await.unwrap();
    let day = strongroom_model::utc_date(strongroom_base::UnixMillis(end_ms));
    shell.expect_output("status", 0, &format!("imported key material expires on {day}"));
    shell.expect_output(&format!("key delete-material {}", keys[1]), 0, "");
    node.wait_warning("material_expiry", false).await.unwrap();
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_certificates_of_nodes_and_fronts_are_announced() {
    let cluster = Cluster::builder("expiries").nodes(1).fixed_ports().certificate_days(20);
    let cluster = cluster.start().await.unwrap();
    cluster.node(1).wait_warning("certificate_expiry", true).await.unwrap();
    let front = FrontProcess::start(&cluster, 1).await.unwrap();
    front.kill().unwrap();
    let ca = CaDirectory::load(&cluster.folder().join("pki")).unwrap();
    let files = cluster.pki().files(TestIdentity::Front(1));
    ca.renew(&files, None, ValidityPeriod::days(SystemTime::now(), 20)).unwrap();
    front.restart().await.unwrap();
    let (_, status) = front.fetch("/status").await.unwrap();
    assert!(status.contains("expires on"), "{status}");
    let at_front = CliRunner::new(&cluster, "")
        .with_env([("STRONGROOM_ADDRESS", front.address().to_string())]);
    let refused =
        at_front.with_env([("STRONGROOM_TOKEN_FILE", "")]).expect_output("status", 1, "is a front");
    assert!(!refused.contains("OtherError"), "{refused}");
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unsealed_node_checks_a_share_and_a_removed_one_gives_up_its_keys() {
    let cluster = Cluster::builder("removed").direct_links().serving().await.unwrap();
    let (tenant, share) =
        (cluster.tenant().await.unwrap(), cluster.init_secrets().shares.remove(4));
    let shell = CliRunner::new(&cluster, &tenant.administrator);
    let (start, last) = share.split_at(share.len() - 1);
    let mistyped = format!("{start}{}", if last == "a" { 'b' } else { 'a' });
    for (share, code, text) in [(&share, 0, "The share is correct"), (&mistyped, 1, "SHARE_")] {
        fs::write(cluster.folder().join("share"), share).unwrap();
        shell.expect_output("unseal --share-file share", code, text);
    }

    shell.expect_output("cluster remove 3", 0, "");
    let removed = cluster.node(3);
    removed.wait_seal("sealed").await.unwrap();
    removed.wait_warning("removed", true).await.unwrap();
    let noted = wait::until("it has noted that", PATIENCE, || async {
        Ok(fs::metadata(removed.data_dir().join("removed"))?)
    });
    noted.await.unwrap();
    cluster.kill_all().unwrap();
    removed.start().await.unwrap();
    assert_eq!(removed.submit_share(&share).await.unwrap_err().reason(), "NODE_REMOVED");
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn status_says_that_no_key_can_be_used_and_fails_for_a_script_that_asks() {
    let cluster = Cluster::builder("not-serving").nodes(1).serving().await.unwrap();
    let (node, tenant) = (cluster.node(1), cluster.tenant().await.unwrap());
    let shell = CliRunner::new(&cluster, &tenant.user);
    shell.expect_output("status --require-serving", 0, "unsealed");

    let config = node.folder().join("server.toml");
    let reserve = format!("[limits]\ndisk_reserve_bytes = {}", 1_u64 << 50);
    fs::write(&config, fs::read_to_string(&config).unwrap().replace("[limits]", &reserve)).unwrap();
    cluster.restart_and_unseal(node).await.unwrap();
    shell.expect_output("status", 0, "NOT SERVING");
    shell.expect_output("status --require-serving", 2, "less free space");
    cluster.finish().await.unwrap();
}
