//! A restore reaches the end of the log, or the point that a person has chosen.

use data_encoding::HEXLOWER;
use strongroom_testkit::evidence;
use strongroom_wire::v1::Role;

use super::*;
use crate::{extended::rekey::rekey, long_membership::membership};

/// Replays the whole log on the first backup.
async fn replay_has_the_same_hash(site: &Site) {
    let compared =
        wait::until("a hash point is the last entry before an event", PATIENCE, || async {
            let event = site.last_event().await;
            let (index, hash) = site.cluster.require_equal_hashes().await?;
            site.administrator().create_key("").await?;

            let copy = TempDir::new()?;
            for file in site.files(".srl").iter().chain(&site.files(".srb")[..1]) {
                let target = copy.path().join(file.strip_prefix(&site.folder)?);
                fs::create_dir_all(target.parent().unwrap())?;
                fs::copy(file, target)?;
            }
            let replayed =
                site.drill(&format!("{} --until {event}", copy.path().display())).unwrap();
            ensure!(replayed["index"] == index, "the cluster did something else meanwhile");
            assert_eq!(replayed["state_hash"], HEXLOWER.encode(&hash));
            Ok(())
        });
    compared.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_names_what_an_earlier_point_undoes_and_the_commands_that_repeat_it() {
    let site = Site::new(Cluster::builder("later-changes").nodes(1)).await;
    site.protect("PLACE");
    let run = |lines: &[&str]| lines.iter().for_each(|line| _ = site.says(line, 0, ""));
    run(&[
        "user create ann",
        "user create bob",
        "group create blocked",
        "tls client --name ann --dir pki",
    ]);
    let point = site.last_event().await;
    let tag = format!("key tag set {} access=closed", site.tenant.key_id);
    let repeated = [&tag, "group add blocked ann", "lock-out user/bob"];
    run(&repeated);
    let revoked = site.try_json("certificate revoke pki/client-ann.pem").unwrap();
    let certificate = revoked["certificate_id"].as_str().unwrap();

    let mut line = format!("backup drill PLACE --until {point}");
    for (number, share) in site.cluster.init_secrets().shares.iter().enumerate() {
        fs::write(site.cluster.folder().join(format!("earlier-{number}")), share).unwrap();
        line += &format!(" --share-file earlier-{number}");
    }
    rekey(&site.cluster, 3, 2).await;
    site.create_key().await;

    let said = site.says(&line, 0, "also give 2 shares of seal epoch 2");
    for part in ["TagResource", "AddUserToGroup", &format!("certificate/{certificate}, revoked")] {
        assert!(said.contains(part), "{part}: {said}");
    }
    let said = site.with_shares(&line, 0, "key restore --missing");
    assert!(!said.contains("strongroom lock-out"), "a thief's change would look the same: {said}");
    let said = site.with_shares(
        &format!("{line} --output json"),
        0,
        &format!("\"strongroom certificate revoke {certificate}"),
    );
    for command in repeated {
        assert!(
            said.replace('\'', "").contains(&format!("strongroom {command}")),
            "{command}: {said}"
        );
    }
    assert!(!said.contains("user create"), "{said}");
    site.cluster.finish().await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_listing_of_versions_that_fails_twice_is_repeated() {
        let store = FakeObjectStore::start().await.unwrap();
        let site = Site::new(Cluster::builder("versions-retried").nodes(1)).await;
        let place = store.location_arguments();
        site.says(&format!("backup create {place}"), 0, "");
        store.set_fault(Some(ObjectStoreFault::FailsVersionListings(2)));
        let verified = site.try_json(&format!("backup verify {place}")).unwrap();
        assert_eq!([&verified["complete"], &verified["notes"]], [&json!(true), &json!([])]);
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn keys_revocations_and_events_after_the_last_backup_come_back() {
        let site = Site::new(Cluster::builder("site-lost")).await;
        let leaver = site.administrator().create_token("leaver", Role::User).await.unwrap();
        site.protect("PLACE");
        site.administrator()
            .revoke_token(&leaver.metadata.as_ref().unwrap().token_id)
            .await
            .unwrap();
        let new = site.create_key().await;
        let events = evidence::all_events(&site.administrator()).await.unwrap();
        site.rotate(&site.tenant.key_id).await.unwrap();
        let blobs = [site.encrypt(&new).await, site.encrypt(&site.tenant.key_id).await];

        let site = site.lose().await;
        let files = site.files("");
        assert_eq!(site.drill("PLACE").unwrap()["opened"]["key_versions"], 3);
        let backup = site.files(".srb").remove(0);
        assert_eq!(site.drill(backup.to_str().unwrap()).unwrap()["opened"]["key_versions"], 1);
        site.says("backup restore PLACE", 0, "3 of 5 shares");
        site.cluster.unseal_all().await.unwrap();
        for blob in &blobs {
            assert_eq!(site.user().decrypt(blob, &[]).await.unwrap(), b"data");
        }
        let refused =
            site.user().with_token(&leaver.token).decrypt(&blobs[0], &[]).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::Unauthenticated);
        assert!(evidence::all_events(&site.administrator()).await.unwrap().starts_with(&events));

        // A copy must not write to the place of the original.
        site.encrypt(&site.create_key().await).await;
        site.cluster.node(1).wait_warning("backup_failing", true).await.unwrap();
        assert_eq!(site.files(""), files);
        site.protect("PLACE");
        site.cluster.node(1).wait_warning("backup_failing", false).await.unwrap();
        assert!(
            site.drill("PLACE").unwrap_err().to_string().contains("contains all that the others")
        );
        site.says("backup verify PLACE", 0, "a restore needs --branch");

        // The earlier history lacks later revocations, so nobody may choose it by accident.
        let choices = site.drill("PLACE").unwrap_err().to_string();
        let history = |line: &str| line.split(' ').next().unwrap().to_owned();
        let (_, listed) = choices.split_once("newest first: ").unwrap();
        let (later, earlier) = listed.split_once("; ").unwrap();
        let (later, earlier) = (history(later), history(earlier));
        assert!(choices.contains(&format!("restored from {earlier} at log index")), "{choices}");
        let drill = |id| format!("backup drill PLACE --branch {id} {}", share_flags(&site.cluster));
        site.says(&drill(&earlier), 0, "this history is out of date");
        site.says(&drill(&earlier), 0, &format!("use --branch {later:.8}"));
        let warnings = site.says(&drill(&later), 0, "Everything opens");
        assert!(!warnings.contains("history"), "{warnings}");
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_earlier_point_is_restored_only_after_its_losses_were_shown() {
        let site = Site::new(Cluster::builder("until").nodes(1)).await;
        site.protect("PLACE");
        let early = site.create_key().await;
        let blob = site.encrypt(&early).await;
        let event = site.last_event().await;
        let time = jiff::Timestamp::now();
        site.says("backup list PLACE", 0, " to 20");
        site.rotate(&early).await.unwrap();
        site.administrator().set_enabled(&early, false).await.unwrap();
        site.says("backup schedule run", 0, "");
        until("a second backup", async || site.files(".srb").len() == 2).await;
        let late = site.create_key().await;

        let site = site.lose().await;
        assert_eq!(site.drill(&format!("PLACE --until {time}")).unwrap()["audit_size"], event + 1);
        site.says("backup restore PLACE --until 2020-01-01T00:00:00Z", 1, "the oldest one is of");
        site.says("backup restore PLACE --until 999999", 1, "has no event 999999");
        let shown = site.says(&format!("backup restore PLACE --until {event}"), 1, "add --yes");
        let (versions, revocations) = shown.split_once("would be undone").expect(&shown);
        assert!(versions.contains(&format!("{early} version 2")), "{shown}");
        assert!(versions.contains(&format!("{late} version 1")), "{shown}");
        assert!(!versions.contains(&format!("{early} version 1")), "{shown}");
        assert!(revocations.contains("DisableKey") && revocations.contains(&early), "{shown}");

        site.says(&format!("backup restore PLACE --until {event} --yes"), 0, "");
        site.cluster.unseal_all().await.unwrap();
        site.user().decrypt(&blob, &[]).await.unwrap();
        assert_eq!(
            site.administrator().key_state(&late).await.unwrap_err().reason(),
            "KEY_NOT_FOUND"
        );
        site.cluster.finish().await.unwrap();
    }
}

mod long_continuous_backup {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn while_versions_can_not_be_listed_each_verdict_is_incomplete_and_a_restore_asks() {
        let store = FakeObjectStore::start().await.unwrap();
        let site = Site::new(Cluster::builder("versions-fail").nodes(1)).await;
        let place = store.location_arguments();
        site.says(&format!("backup create {place}"), 0, "");
        let site = site.lose().await;
        store.set_fault(Some(ObjectStoreFault::FailsVersionListings(u32::MAX)));
        let drill = format!("backup drill {place} {}", share_flags(&site.cluster));
        std::thread::scope(|scope| {
            scope.spawn(|| site.says(&format!("backup verify {place}"), 3, "incomplete"));
            scope.spawn(|| site.says(&format!("backup list {place}"), 3, "incomplete"));
            scope.spawn(|| {
                assert!(!site.says(&drill, 3, "Incomplete").contains("Everything opens"))
            });
            site.says(&format!("backup restore {place}"), 1, "add --allow-incomplete");
        });
        site.says(&format!("backup restore {place} --allow-incomplete"), 0, "incomplete");
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_replayed_state_has_the_hash_of_the_cluster_across_a_rekey_a_rotation_and_a_new_member()
     {
        let site = Site::new(Cluster::builder("replayed-hash").spares(1)).await;
        site.protect("PLACE");
        rekey(&site.cluster, 3, 2).await;
        site.says("cluster rotate-barrier", 0, "");
        membership::add(&site.cluster, site.cluster.node(4), 3).await;
        membership::has(&site.cluster, &[1, 2, 4]).await;
        site.cluster.node(3).stop(PATIENCE).await.unwrap();
        replay_has_the_same_hash(&site).await;
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_replayed_state_has_the_hash_of_a_cluster_that_was_just_upgraded() {
        let folder = TempDir::new().unwrap();
        let builder = allow(Cluster::builder("replayed-upgrade"), &folder);
        let site = Site::of(builder.upgraded_from(EARLIER_RELEASE).await.unwrap(), folder).await;
        assert_eq!(site.schedule()["keep_log_hours"], 48);
        site.says("backup schedule set PLACE", 0, "gets the log from now on");
        site.rotate(&site.tenant.key_id).await.unwrap();
        replay_has_the_same_hash(&site).await;
        site.cluster.finish().await.unwrap();
    }
}
