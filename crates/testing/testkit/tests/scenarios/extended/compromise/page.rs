//! `docs/security/compromised-node.md`, as it is printed, while a test plays the attacker.

use std::collections::BTreeMap;

use strongroom_testkit::{
    GatewayProcess, Sse, StatusExt as _, create_access_key, evidence,
    fixture::{self, Fixture},
    kmip::KmipTestClient,
};

use strongroom_wire::v1::KeySpec;

use super::*;
use crate::{
    extended::former_holders::thief::{Loot, Thief},
    web_identities::Key,
};

const PAGE: &str = include_str!("../../../../../../../docs/security/compromised-node.md");
const PROVIDER: &str = "https://id.example.com";
const STORE_KEY: &str = "AKIAEXPOSEDSTOREKEY0";

/// Returns the commands of one step of the page.
fn commands(step: u8) -> Vec<&'static str> {
    let section = PAGE.split("\n## ").find(|it| it.starts_with(&format!("{step}."))).unwrap();
    section.lines().filter_map(|line| line.strip_prefix("$ ")).collect()
}

impl Desk {
    fn run_step(&self, cluster: &Cluster, token: &str, step: u8) {
        for line in commands(step) {
            self.run(cluster, token, line);
        }
    }

    /// Creates the application `shop`, its key `orders` and its data.
    fn open_shop(&self, cluster: &Cluster) {
        self.run(
            cluster,
            &cluster.init_secrets().administrator_token,
            "strongroom key describe orders || strongroom key create --alias orders
            strongroom token create --user shop --role policy --token-out old-shop.token
            strongroom grant create orders --user shop --operation Decrypt --operation GenerateDataKey
            echo old orders | strongroom --token-file old-shop.token file encrypt --key-id orders --out orders.sre",
        );
    }

    /// Takes steps 1 to 5, and returns the new cluster with the token of its administrator.
    async fn recover(&self, old: &Cluster) -> (Site, String) {
        self.run_step(old, &old.init_secrets().administrator_token, 1);
        self.recover_from_backups(old).await
    }

    /// Takes steps 2 to 5.
    async fn recover_from_backups(&self, old: &Cluster) -> (Site, String) {
        self.collect(old);
        old.kill_all().unwrap();
        let replaced = self.shell(commands(2)[0]).output().unwrap();
        assert!(replaced.status.success(), "{}", printed(&replaced));

        let cluster = self.builder("recovered").succeeding(old).start().await.unwrap();
        self.run_step(&cluster, "", 3);
        cluster.leader().await.unwrap();
        self.grant_emergency_access(&cluster, &self.try_run(&cluster, "", commands(4)[0]));
        let token = self.read("responder.token");
        cluster.remember_init_secrets(strongroom_testkit::InitSecrets {
            shares: (1..=3).map(|it| self.read(&format!("new-shares/share-{it}.txt"))).collect(),
            threshold: 2,
            administrator_token: token.clone(),
            ..old.init_secrets()
        });
        assert!(self.steps_left(&cluster).await["recovery-users"].contains("shop"));
        self.run_step(&cluster, &token, 5);

        let shop = "strongroom --token-file shop.token file";
        let reads_and_writes = format!(
            "{shop} decrypt --in orders.sre; echo new | {shop} encrypt --key-id orders | {shop} decrypt"
        );
        assert_eq!(self.run(&cluster, "", &reads_and_writes), "old orders\nnew\n");
        (Site { cluster, props: () }, token)
    }

    /// Returns the open steps of the recovery, each with its message and what it concerns.
    async fn steps_left(&self, cluster: &Cluster) -> BTreeMap<String, String> {
        let token = cluster.init_secrets().administrator_token;
        let checked = wait::until("every step is checked", PATIENCE, || async {
            let report = self.try_run(cluster, &token, "strongroom doctor --json").stdout;
            let mut risks = serde_json::from_slice::<Value>(&report)?["risks"].take();
            let mut risks = std::mem::take(risks.as_array_mut().unwrap());
            risks.retain(|it| it["id"].as_str().unwrap().starts_with("recovery"));
            anyhow::ensure!(risks.iter().all(|it| it["state"] != "not_checked"), "{risks:?}");
            Ok(risks)
        });
        let open = checked.await.unwrap().into_iter().filter(|it| it["state"] == "open");
        let describe = |it: &Value| format!("{} {}", it["message"], it["remaining"]);
        open.map(|it| (it["id"].as_str().unwrap().to_owned(), describe(&it))).collect()
    }
}

fn new_key(site: &Site, flags: &str) -> String {
    site.json(&format!("key create {flags}"))["key_metadata"]["key_id"].as_str().unwrap().to_owned()
}

fn deletion_date(site: &Site, key: &str) -> u64 {
    site.json(&format!("key describe {key}"))["key_metadata"]["deletion_date_ms"].as_u64().unwrap()
}

async fn start_gateway(site: &Site, desk: &Desk, token: &str) -> GatewayProcess {
    let store = format!("[store]\ndirectory = {:?}", desk.path("objects"));
    fs::create_dir_all(desk.path("objects")).unwrap();
    GatewayProcess::start(&site.cluster, 1, token, &store).await.unwrap()
}

/// Archives the events so far, and waits until the first ones have left the nodes.
async fn prune_into_archive(site: &Site, desk: &Desk) {
    let token = site.cluster.init_secrets().administrator_token;
    let user = site.caller(&desk.read("old-shop.token"));
    for _ in 0..60 {
        let calls = (0..100).map(|_| user.data_key("alias/orders", &[]));
        futures::future::try_join_all(calls).await.unwrap();
    }
    let script =
        "strongroom audit archive set $ARCHIVE; strongroom audit retention set --max-size 1MiB";
    desk.run(&site.cluster, &token, script);
    let pruned = wait::until("events are pruned", PATIENCE, || async {
        let shown = site.json("audit retention show");
        anyhow::ensure!(shown["first_sequence"].as_u64() > Some(0), "{shown}");
        Ok(())
    });
    pruned.await.unwrap();
}

/// The attacker has the old backup, its shares and some credentials, and gets the new backup.
async fn play_the_attacker(desk: &Desk, [old, new]: [&Site; 2], access_key: &str, session: &str) {
    let mut thief = Thief::with_shares(old.cluster.init_secrets().threshold_shares());
    let stolen = thief.open_material(&Loot::of(&desk.path("places/old")));
    let new_backup = Loot::of(&desk.path("new-backup"));
    assert_eq!((thief.open_keyrings(&new_backup), thief.open_material(&new_backup).len()), (0, 0));
    let mut holder = Thief::with_shares(new.cluster.init_secrets().threshold_shares());
    assert!(!stolen.is_empty() && holder.open_material(&new_backup).is_superset(&stolen));
    let orders = new.json("key describe orders")["key_metadata"].take();
    assert!(!stolen.contains(orders["current_key_material_id"].as_str().unwrap()));
    let forged = thief.forge_session(session).unwrap();
    for credential in [
        &old.cluster.init_secrets().administrator_token,
        &desk.read("old-shop.token"),
        access_key,
        session,
        &forged,
    ] {
        let refused = new.caller(credential).call("Access/WhoAmI", json!({})).await;
        assert_eq!(refused.unwrap_err().reason(), "UNAUTHENTICATED");
    }
}

/// Earlier receipts and archives verify under the old key, and nothing of the new history does.
fn check_audit_keys(desk: &Desk, new: &Site) {
    let token = new.cluster.init_secrets().administrator_token;
    let verify = "strongroom audit verify --public-key";
    desk.run(
        &new.cluster,
        &token,
        &format!(
            "{verify} old-audit.pub receipt.txt; {verify} old-audit.pub $ARCHIVE
            strongroom audit proof --sequence 5 > new-receipt.txt; {verify} new-audit.pub new-receipt.txt"
        ),
    );
    let public_key = |file| desk.read(file).splitn(3, '+').nth(2).unwrap().to_owned();
    assert_ne!(public_key("old-audit.pub"), public_key("new-audit.pub"));
    let old_history = desk.read("old-audit.pub").split(['/', '+']).nth(2).unwrap().to_owned();
    for (line, refusal) in [
        (format!("{verify} old-audit.pub new-receipt.txt"), "error"),
        ("strongroom audit watch --once --state watch.state".to_owned(), "the log is now"),
        (format!("strongroom audit list --lost-history {old_history}"), "the attacker can sign"),
        ("strongroom doctor accept recovery --reason no".to_owned(), "must be one of"),
    ] {
        let output = desk.try_run(&new.cluster, &token, &line);
        assert!(
            !output.status.success() && printed(&output).contains(refusal),
            "{}",
            printed(&output)
        );
    }
}

/// With new credentials, a gateway reads what it stored before the recovery.
async fn read_the_gateways_store(desk: &Desk, new: &Site) {
    let access_key = new.json("access-key create writer");
    let [id, secret] = ["access_key_id", "secret_access_key"]
        .map(|field| access_key[field].as_str().unwrap().to_owned());
    let gateway_token = new.json("token create --user gateway --role policy")["token"].take();
    let gateway = start_gateway(new, desk, gateway_token.as_str().unwrap()).await;
    let s3 = gateway.client((id, secret)).unwrap();
    assert_eq!(s3.download("/photos/cat", Sse::S3).await.unwrap(), "a cat");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_recovers_a_cluster_with_one_of_everything_and_locks_the_attacker_out() {
    let desk = Desk::new();
    let old = Site { cluster: desk.builder("compromised").serving().await.unwrap(), props: () };
    let old_root = old.cluster.init_secrets().administrator_token;
    desk.open_shop(&old.cluster);
    let signer = new_key(&old, "--spec ECC_NIST_P256 --usage SIGN_VERIFY");
    let imported = new_key(&old, "--origin EXTERNAL");
    let import = async |site: &Site, byte| {
        let (by, spec) = (site.administrator(), KeySpec::SymmetricDefault);
        fixture::import(&by, &imported, spec, &[byte; 32], 0, byte > 1).await.unwrap();
    };
    import(&old, 1).await;
    let doomed = new_key(&old, "--alias doomed");
    let database = KmipTestClient::create(&old.cluster, "database").await.unwrap();
    let object = database.register("tables", &[7; 32]).await.unwrap();

    let writer = create_access_key(&old.administrator(), "writer", GatewayProcess::ALL_RIGHTS)
        .await
        .unwrap();
    let gateway_token = GatewayProcess::create_token(&old.cluster).await.unwrap();
    let gateway = start_gateway(&old, &desk, &gateway_token).await;
    let s3 = gateway.client(writer.clone()).unwrap();
    s3.s3("PUT", "/photos", &[], Vec::new()).await.unwrap();
    s3.s3("PUT", "/photos/cat", &[], b"a cat".to_vec()).await.unwrap();
    drop(gateway);
    let access_key = format!("{}.{}", writer.0, writer.1);
    let session = old.caller(&access_key).call("Access/GetSessionToken", json!({})).await.unwrap();
    let session = session["token"].as_str().unwrap().to_owned();

    let store = strongroom_testkit::FakeObjectStore::start().await.unwrap();
    fs::write(desk.path("keys.json"), Key::new("a").set().to_string()).unwrap();
    let put_provider =
        format!("strongroom identity-provider put {PROVIDER} --audience kms --keys keys.json");
    desk.run(
        &old.cluster,
        &old_root,
        &format!(
            "{put_provider}
            strongroom key schedule-deletion {doomed} --duration 7d
            strongroom cluster ca adopt {:?}
            AWS_ACCESS_KEY_ID={STORE_KEY} AWS_SECRET_ACCESS_KEY=secret strongroom backup schedule set {} --no-continuous
            strongroom audit proof --sequence 5 > receipt.txt
            strongroom audit watch --once --state watch.state",
            old.cluster.pki().ca_path().parent().unwrap(),
            store.location_arguments(),
        ),
    );
    let events = evidence::all_events(&old.administrator()).await.unwrap();
    prune_into_archive(&old, &desk).await;
    let old_deletion_date = deletion_date(&old, &doomed);

    let (new, token) = desk.recover(&old.cluster).await;
    let review = desk.read("review.txt");
    for expected in [
        STORE_KEY,
        "user/shop can call Decrypt, GenerateDataKey on",
        "user/database owns the KMIP object",
        "alias/orders",
    ] {
        assert!(review.contains(expected), "{expected}: {review}");
    }
    assert!(deletion_date(&new, &doomed) > old_deletion_date + 20 * 86_400_000);

    play_the_attacker(&desk, [&old, &new], &access_key, &session).await;
    let database = KmipTestClient::named(&new.cluster, "database").unwrap();
    assert!(database.fetch(&object).await.is_err());

    assert!(evidence::all_events(&new.administrator()).await.unwrap().starts_with(&events));
    check_audit_keys(&desk, &new);

    let left = desk.steps_left(&new.cluster).await;
    for (step, expected) in [
        ("recovery", "not complete"),
        ("recovery-users", "writer"),
        ("recovery-providers", PROVIDER),
        ("recovery-rotation", &imported),
        ("recovery-successors", &signer),
        ("recovery-successors", &object),
        ("recovery-versions", "below version 2, last used 20"),
    ] {
        assert!(left[step].contains(expected), "{expected}: {left:?}");
    }
    read_the_gateways_store(&desk, &new).await;

    import(&new, 2).await;
    desk.run(
        &new.cluster,
        &token,
        &format!(
            "{put_provider}
            strongroom lock-out root application auditor
            strongroom user certificate-login database on
            strongroom key rotate {imported}; strongroom key retire-versions {imported}
            strongroom key disable {signer}"
        ),
    );
    assert_eq!(database.fetch(&object).await.unwrap(), [7; 32]);
    new.shell().expect_output(&format!("kmip disable {object}"), 0, "");
    desk.run_step(&new.cluster, &token, 6);
    let left = desk.steps_left(&new.cluster).await;
    assert_eq!(Vec::from_iter(left.keys()), ["recovery", "recovery-versions"], "{left:?}");
    desk.run(&new.cluster, &token, "strongroom doctor accept recovery-versions --reason later");
    assert_eq!(desk.steps_left(&new.cluster).await, BTreeMap::new());
    new.finish().await;
    old.cluster.discard();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_comes_out_of_a_backup_of_the_compromised_cluster_holds_up_the_recovery() {
    let desk = Desk::new();
    let cluster = desk.builder("compromised-later").nodes(1).serving().await.unwrap();
    let old = Site { cluster, props: () };
    let old_root = old.cluster.init_secrets().administrator_token;
    desk.open_shop(&old.cluster);
    let database = KmipTestClient::create(&old.cluster, "database").await.unwrap();
    desk.run(&old.cluster, &old_root, "strongroom backup create $LOCATION");
    let symmetric = new_key(&old, "--alias later");
    let signer = new_key(&old, "--spec ECC_NIST_P256 --usage SIGN_VERIFY");
    let object = database.register("tables", &[7; 32]).await.unwrap();
    desk.run(&old.cluster, &old_root, "strongroom backup create later.srb");

    let (new, token) = desk.recover_from_backups(&old.cluster).await;
    let run = |script: &str| desk.run(&new.cluster, &token, script);
    for id in [&symmetric, &signer, &object] {
        let offered: Value = serde_json::from_str(&run(&format!(
            "strongroom --profile operator key restore {id} --from later.srb --yes --json \
             --share-file share-1.txt --share-file share-2.txt"
        )))
        .unwrap();
        assert!(offered["terms"].to_string().contains("EXPOSED"), "{offered}");
        run(&format!(
            "strongroom key restore share --id {} --yes \
             --share-file new-shares/share-1.txt --share-file new-shares/share-2.txt",
            offered["id"]
        ));
    }
    run(&format!(
        "strongroom key enable {symmetric}; strongroom key enable {signer}; strongroom kmip enable {object}"
    ));
    let left = desk.steps_left(&new.cluster).await;
    for (step, id) in [
        ("recovery-rotation", &symmetric),
        ("recovery-successors", &signer),
        ("recovery-successors", &object),
    ] {
        assert!(left[step].contains(id), "{step}: {left:?}");
    }

    run(&format!(
        "strongroom key rotate {symmetric}; strongroom key retire-versions {symmetric}
        strongroom key disable {signer}; strongroom kmip disable {object}"
    ));
    let left = format!("{:?}", desk.steps_left(&new.cluster).await);
    assert!([symmetric, signer, object].iter().all(|id| !left.contains(id)), "{left}");
    new.finish().await;
    old.cluster.discard();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_people_of_a_provider_that_is_off_are_no_approvers() {
    let desk = Desk::new();
    let old = desk.builder("compromised-approvers").nodes(1).serving().await.unwrap();
    desk.open_shop(&old);
    let file = json!({
        "providers": { PROVIDER: { "audiences": ["kms"], "keys": Key::new("a").set() } },
        "policies": { "approves": { "Statement": {
            "Effect": "Allow", "Action": "strongroom:ApproveChange", "Resource": "*" } } },
        "roles": { "staff": { "policies": ["approves"], "trust": { "Statement": {
            "Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
            "Principal": { "Federated": "id.example.com" },
            "Condition": { "StringEquals": { "id.example.com:sub": "ann" } } } } } },
    });
    fs::write(desk.path("staff.json"), file.to_string()).unwrap();
    desk.run(&old, &old.init_secrets().administrator_token, "strongroom apply staff.json");

    let (new, token) = desk.recover(&old).await;
    desk.run(
        &new.cluster,
        &token,
        "strongroom token create --user second --role administrator --token-out second.token
        strongroom --token-file second.token token renew --token-out own.token
        strongroom approval rule on || true
        change=$(strongroom approval list | awk '/SetApprovalRule/ { print $1 }')
        strongroom --token-file own.token approval approve $change
        strongroom approval rule on
        strongroom token revoke --user second",
    );
    new.shell().expect_output("doctor --production", 2, "RISK approvers: fewer than two people");
    new.finish().await;
    old.discard();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_recovers_a_cluster_of_release_0_11() {
    let desk = Desk::new();
    let old = desk.builder("compromised-0-11").upgraded_from("0.11.0").await.unwrap();
    desk.open_shop(&old);
    let (new, _) = desk.recover(&old).await;

    let folder = Fixture::folder("0.11.0").unwrap();
    let fixture = Fixture::read(&folder).unwrap();
    assert!(new.caller(&fixture.tokens.user).call("Keys/ListKeys", json!({})).await.is_err());
    let user = new.json("token create --user reader --role user")["token"].take();
    let decrypt = format!(
        "strongroom file decrypt --in {:?} --context {}",
        Fixture::envelope(&folder),
        fixture.envelope_context
    );
    let text = desk.run(&new.cluster, user.as_str().unwrap(), &decrypt);
    assert_eq!(text.as_bytes(), Fixture::envelope_text());
    new.finish().await;
    old.discard();
}
