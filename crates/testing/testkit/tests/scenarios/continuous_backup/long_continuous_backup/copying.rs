//! What the leader writes to the store, and what it does about gaps.

use std::io::Write as _;

use strongroom_wire::v1::Role;

use super::*;

/// Longer than key operations wait for their segment.
const IDLE: Duration = Duration::from_secs(25);

#[tokio::test(flavor = "multi_thread")]
async fn changes_and_operations_are_copied_and_then_an_idle_cluster_writes_nothing() {
    let site = Site::new(Cluster::builder("copied").nodes(1)).await;
    site.says("backup schedule set PLACE --continuous", 0, "");
    site.encrypt(&site.create_key().await).await;
    until("the key is stored", async || site.drill("PLACE").unwrap()["opened"]["keys"] == 2).await;
    site.encrypt(&site.tenant.key_id).await;
    let size = site.last_event().await + 1;
    until("the operation is stored", async || site.drill("PLACE").unwrap()["audit_size"] == size)
        .await;

    let files = site.files("");
    tokio::time::sleep(IDLE).await;
    assert_eq!(site.files(""), files);
    assert_eq!(site.last_event().await + 1, size);
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gap_is_closed_by_an_extra_backup_that_pushes_no_scheduled_one_out() {
    let site = Site::new(Cluster::builder("gap").nodes(1)).await;
    site.protect("PLACE --keep 1");
    let scheduled = site.files("scheduled");
    site.create_key().await;
    site.files(".srl").iter().for_each(|file| fs::remove_file(file).unwrap());
    until("an extra backup", async || site.files("extra").len() == 1).await;
    site.cluster.node(1).wait_warning("backup_log", false).await.unwrap();
    site.create_key().await;
    assert_eq!(site.drill("PLACE").unwrap()["opened"]["keys"], 3);
    assert_eq!(site.files("scheduled"), scheduled);

    // A backup on request is an extra, too. It does not replace the only way to the log after the gap.
    let after_gap = site.files("extra").remove(0);
    site.says("backup schedule run", 0, "");
    until("a second extra", async || site.files("extra").len() == 2).await;
    let surplus = site.files("extra").into_iter().find(|file| *file != after_gap).unwrap();
    site.create_key().await;
    site.says("backup schedule run", 0, "");
    until("the surplus extra is deleted", async || !surplus.exists()).await;
    assert!(after_gap.exists());
    assert_eq!(site.files("extra").len(), 2);
    assert_eq!(site.files("scheduled"), scheduled);
    // `verify` rightly reports the lost entries for as long as the backup before them stays.
    assert_eq!(site.drill("PLACE").unwrap()["opened"]["keys"], 4);
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_keep_uncopied_entries_through_snapshots_and_the_next_leader_copies_them() {
    let store = FakeObjectStore::start().await.unwrap();
    let site = Site::new(Cluster::builder("uncopied").snapshot_every(20, 5)).await;
    site.says(
        &format!(
            "backup schedule set {} --continuous --no-hold-new-material",
            store.location_arguments()
        ),
        0,
        "",
    );
    store.set_fault(Some(ObjectStoreFault::Refuses));
    for _ in 0..100 {
        site.create_key().await;
    }
    for node in site.cluster.nodes() {
        node.wait_warning("backup_log", true).await.unwrap();
    }
    site.cluster.leader().await.unwrap().kill().unwrap();
    store.set_fault(None);
    site.cluster.leader().await.unwrap().wait_warning("backup_log", false).await.unwrap();
    assert_eq!(site.drill(&store.location_arguments()).unwrap()["opened"]["keys"], 101);
    assert!(store.names().iter().all(|name| !name.contains("extra")));
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn options_that_are_left_out_stay_and_turning_one_off_needs_the_second_person() {
    let site = Site::new(Cluster::builder("options").nodes(1)).await;
    site.says("backup schedule set PLACE --no-continuous --keep-log 2d", 1, "continuous");
    site.protect("PLACE");
    site.says("backup schedule set PLACE --keep 40", 0, "");
    assert_eq!(site.try_json("backup schedule show").unwrap()["hold_new_material"], true);

    let second = site.administrator().create_token("second", Role::Administrator).await.unwrap();
    let second = site.user().with_token(&second.token);
    let own_token = strongroom_client::Token::generate();
    second.call("Access/RenewToken", json!({ "new_token": own_token.expose() })).await.unwrap();
    let second = second.with_token(own_token.expose());
    let rule = json!({ "required": true });
    let waiting =
        site.administrator().call("Policies/SetApprovalRule", rule.clone()).await.unwrap_err();
    let approval = json!({ "change_id": waiting.info("change_id") });
    second.call("Policies/ApproveChange", approval).await.unwrap();
    site.administrator().call("Policies/SetApprovalRule", rule).await.unwrap();
    for less in ["--no-hold-new-material", "--no-continuous", "--keep-log 1h"] {
        site.says(&format!("backup schedule set PLACE --keep 50 {less}"), 1, "APPROVAL_REQUIRED");
    }
    site.says("backup schedule set PLACE --keep 50", 0, "");
    site.says("backup schedule update --keep 60", 0, "");
    site.says("backup schedule update --keep 5", 1, "APPROVAL_REQUIRED");

    let store = FakeObjectStore::start().await.unwrap();
    let change = format!("backup schedule update {}", store.location_arguments());
    site.says(&change, 1, "APPROVAL_REQUIRED");
    assert_eq!(store.requests(), 0, "no place is tried before it is approved");
    let waiting = site.try_json("approval list").unwrap()["changes"].take();
    for change in waiting.as_array().unwrap() {
        second
            .call("Policies/ApproveChange", json!({ "change_id": change["change_id"] }))
            .await
            .unwrap();
    }
    site.says(&change, 0, "destination:");
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_with_a_changed_byte_is_replaced() {
    let site = Site::new(Cluster::builder("changed-base").nodes(1)).await;
    site.protect("PLACE");
    let backup = site.files("scheduled").remove(0);
    let mut bytes = fs::read(&backup).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    // In place, because a check could see the length of a file that is being rewritten.
    fs::File::options().write(true).open(&backup).unwrap().write_all(&bytes).unwrap();
    assert!(site.files("extra").is_empty());
    // Three regular checks may be needed.
    let replaced = wait::until("an extra backup", Duration::from_secs(150), || async {
        anyhow::ensure!(site.files("extra").len() == 1);
        Ok(())
    });
    replaced.await.unwrap();
    site.cluster.finish().await.unwrap();
}
