//! A place is tried before it is said to work, and no setting changes in silence.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn set_and_update_change_only_what_they_are_given() {
    let store = FakeObjectStore::start().await.unwrap();
    let site = Site::new(Cluster::builder("updated").nodes(1)).await;
    site.says("backup schedule update --keep 3", 1, "set one first");
    site.protect(&format!("{} --every 6h --keep 365 --region far", store.location_arguments()));
    site.says("backup schedule update", 1, "give a setting");
    site.says("backup schedule update --region near", 1, "DEST");
    let without_keys = CliRunner::new(&site.cluster, &site.tenant.administrator);
    without_keys.expect_output("backup schedule update --keep-log 2d", 0, "keep-log: all → 48h");
    let destination = site.schedule()["destination"].take();
    let line = format!("backup schedule set {}", destination.as_str().unwrap());
    let said = site.store_shell().with_env([("AWS_CA_BUNDLE", "")]).expect_output(&line, 0, "");
    assert!(!said.contains('→'), "{said}");
    let shown = site.schedule();
    let kept =
        ["every_hours", "keep", "region", "endpoint", "hold_new_material"].map(|it| &shown[it]);
    assert_eq!(json!(kept), json!([6, 365, "far", store.endpoint(), true]));

    site.cluster.finish().await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn the_leader_tries_new_keys_and_a_schedule_that_works_is_not_replaced_by_one_that_does_not()
     {
        let store = FakeObjectStore::start().await.unwrap();
        let place = store.location_arguments();
        let site = Site::new(Cluster::builder("probed").set("audit", "allow_http", true)).await;
        let follower = site.cluster.follower().await.unwrap().client_address().unwrap().to_string();
        let mistyped = site
            .store_shell()
            .with_env([("AWS_ACCESS_KEY_ID", "typo"), ("STRONGROOM_ADDRESS", &follower)]);
        let on_leader = format!("on node {}", site.cluster.leader().await.unwrap().id);
        for (set, code, reason) in [
            ("audit archive set", 0, "ARCHIVE_PLACE_REFUSED"),
            ("backup schedule set", 1, "BACKUP_PLACE_REFUSED"),
        ] {
            let line = format!("{set} {place}");
            assert!(
                mistyped
                    .expect_output(&line, code, "does not know the access key")
                    .contains(&on_leader)
            );
            assert!(!site.says(&line, 0, "").contains("warning"));
            mistyped.expect_output(&line, 1, reason);
        }
        assert_eq!(site.schedule()["access_key_id"], FakeObjectStore::ACCESS_KEY_ID);
        site.protect(&place);
        store.set_fault(Some(ObjectStoreFault::Conflicts));
        site.create_key().await;

        store.set_fault(Some(ObjectStoreFault::Busy));
        assert!(
            !site
                .says("backup schedule update --no-hold-new-material", 0, "on → off")
                .contains("warning")
        );
        site.says("backup schedule update --keep 7", 0, "does not respond");
        store.set_fault(None);
        site.cluster.finish().await.unwrap();
    }
}
