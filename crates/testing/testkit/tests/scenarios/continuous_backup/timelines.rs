//! Branches, restored histories and the time after `--until` are one tree, with one comparison.

mod random_trees;

use strongroom_wire::v1::Role;

use super::*;

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_rehearsal_does_not_outdate_production_and_one_ceremony_brings_over_what_it_lacks() {
        let site = Site::new(watchful("production")).await;
        let place = site.with_place("PLACE");
        let leaver = site.administrator().create_token("leaver", Role::User).await.unwrap();
        let doomed = site.import_key("");
        site.protect("PLACE");
        let production = site.branch();
        let rehearsal = site.empty_neighbour(&site.folder).await;
        rehearsal.says(&format!("backup restore {place}"), 0, "");
        rehearsal.cluster.unseal_all().await.unwrap();
        rehearsal.says(&format!("key delete-material {doomed}"), 0, "");
        rehearsal.protect(&place);
        let rehearsed = rehearsal.branch();
        site.cluster.node(1).wait_warning("backup_other_writer", true).await.unwrap();

        site.says("lock-out user/leaver", 0, "");
        site.says("user create backdoor", 0, "");
        site.says("key create --alias orders", 0, "");
        site.says("grant create orders --user backdoor --operation Decrypt", 0, "");
        let newer = site.create_key().await;
        let blobs = [
            site.encrypt("alias/orders").await,
            site.encrypt(&newer).await,
            site.rotate_and_encrypt().await,
        ];
        rehearsal.cluster.node(1).wait_warning("backup_other_writer", true).await.unwrap();
        site.cluster.kill_all().unwrap();

        let shown =
            rehearsal.with_shares(&format!("backup drill {place}"), 1, "No end has everything");
        assert!(shown.contains(&newer) && shown.contains(", by root"), "{shown}");
        for branch in [&production, &rehearsed] {
            let shown =
                rehearsal.with_shares(&format!("backup drill {place} --branch {branch}"), 0, "");
            assert!(!shown.contains("out of date"), "{shown}");
        }
        let shown = rehearsal.says(&format!("backup verify {place}"), 0, &newer);
        assert!(shown.find("LockOut").unwrap() < shown.find("CreateGrant").unwrap(), "{shown}");
        let remove = format!("backup remove-branch {place} --branch {production}");
        assert!(rehearsal.says(&remove, 1, "LockOut").contains(&newer));

        // A second ceremony leaves the first one waiting.
        let shares = share_flags(&rehearsal.cluster);
        let restore =
            format!("key restore --missing --from {place} --branch {production} {shares}");
        let as_operator = |line: &str| {
            rehearsal
                .shell()
                .as_operator()
                .run_json(&Vec::from_iter(line.split(' ')))
                .unwrap()
                .output
        };
        let offered = as_operator(&restore);
        assert_eq!(offered["key_ids"].as_array().unwrap().len(), 3, "{offered:#}");
        rehearsal.says(&restore, 0, &format!("{doomed} comes only if you name it"));
        let id = offered["id"].as_str().unwrap();
        rehearsal.with_shares(&format!("key restore share --id {id}"), 0, "It is done");
        assert_eq!(
            rehearsal.administrator().key_state(&newer).await.unwrap().as_str_name(),
            "KEY_STATE_DISABLED"
        );
        let leaver = rehearsal.user().with_token(&leaver.token);
        leaver.encrypt(&site.tenant.key_id, b"data", &[]).await.unwrap();

        let steps = offered["steps"].as_array().unwrap();
        assert!(
            steps.iter().all(|it| it["authors"] == json!(["root"]) && it["state"] == "not_run"),
            "{offered:#}"
        );
        let wanted =
            steps.iter().filter(|it| it["id"].is_string() && !it.to_string().contains("backdoor"));
        let ids = Vec::from_iter(wanted.map(|it| it["id"].as_str().unwrap())).join(",");
        let (code, resumed) = rehearsal.json_with_piped_token(
            &rehearsal.shell().as_operator(),
            &format!("{restore} {doomed} --yes --allow {ids}"),
        );
        assert_eq!(code, 0, "{resumed:#}");
        assert_eq!(resumed["key_ids"], json!([doomed]));
        for blob in &blobs {
            assert!(rehearsal.decrypts(blob).await, "{resumed:#}");
        }
        rehearsal.encrypt("alias/orders").await;
        leaver.encrypt(&site.tenant.key_id, b"data", &[]).await.unwrap_err();
        rehearsal.says("user show backdoor", 1, "");

        rehearsal.says(&format!("{remove} --yes"), 0, "have every key version");
        rehearsal.says("backup acknowledge-fork", 0, "");
        rehearsal.cluster.node(1).wait_warning("backup_other_writer", false).await.unwrap();
        rehearsal.cluster.finish().await.unwrap();
        site.cluster.discard();
    }
}
