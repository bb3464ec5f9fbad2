//! One certificate can be revoked, and stays so.

use strongroom_net::IssuedFiles;
use strongroom_testkit::{FrontProcess, kmip};

use super::*;

async fn wait_refused(caller: &Caller) {
    let refused = wait::until("the node has applied it", PATIENCE, || async {
        let refusal = caller.call("Seal/TestUnsealers", json!({})).await.err();
        anyhow::ensure!(refusal.is_some_and(|status| status.message().contains("is revoked")));
        Ok(())
    });
    refused.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_front_hides_no_revoked_caller_and_can_be_revoked_itself() {
    let site = Site::new(in_process("revoked-front").fixed_ports()).await;
    let front = FrontProcess::start(&site.cluster, 1).await.unwrap();
    let files = site.cluster.pki().issue_client("shop").unwrap();
    let shop = CliRunner::new(&site.cluster, &site.tenant.user)
        .with_env([("STRONGROOM_CERT", files.cert), ("STRONGROOM_KEY", files.key)]);
    let shop = shop.with_env([("STRONGROOM_ADDRESS", front.address().to_string())]);
    let data_key = format!("data-key --key-id {}", site.tenant.key_id);
    shop.expect_output(&data_key, 0, "");

    let listed = site.json("certificate list");
    let id = |holder| {
        text(
            &list(&listed["certificates"])
                .iter()
                .find(|it| text(&it["holder"]).starts_with(holder))
                .unwrap()["certificate_id"],
        )
    };
    assert_eq!(
        site.json("audit list --kind use")["events"][0]["certificate_id"],
        id("client/shop")
    );
    site.json(&format!("certificate revoke {}", id("client/shop")));
    shop.expect_output(&data_key, 1, "is revoked");

    let other =
        front.caller().unwrap().with_token(&site.tenant.user).with_deadline(Duration::from_secs(5));
    assert!(!site.is_locked_out(&other).await);
    site.json(&format!("certificate revoke {}", id("front/")));
    other.data_key(&site.tenant.key_id, &[]).await.unwrap_err();
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_cluster_revokes_and_searches_admit_what_older_events_lack() {
    let cluster = Cluster::builder("revoked-upgraded").upgraded_from("0.8.0").await.unwrap();
    let site = Site { props: Props { tenant: cluster.tenant().await.unwrap() }, cluster };
    let shop = site
        .cluster
        .node(1)
        .caller_as(TestIdentity::Application(1))
        .unwrap()
        .with_token(&site.tenant.user);
    let file = site.cluster.pki().files(TestIdentity::Application(1)).cert;
    let revoke = format!("certificate revoke {}", file.display());
    assert!(!site.is_locked_out(&shop).await);

    site.json(&revoke);
    assert!(site.is_locked_out(&shop).await);
    site.shell().expect_output(
        &format!("audit exposure --certificate {} --since 2020-01-01", file.display()),
        3,
        "too old",
    );
    site.cluster.finish().await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_revoked_operator_is_refused_by_sealed_nodes_and_the_shares_still_help() {
        let site = Site::new(Cluster::builder("leaver")).await;
        let shell = site.shell();
        let sealed = site.cluster.node(3);
        let leaver = sealed.caller_as(TestIdentity::Operator).unwrap();
        call(&leaver, "Seal/SealNode", json!({})).await;
        shell.expect_output("certificate revoke pki/node-2.pem", 1, "remove or replace");
        shell.expect_output("certificate revoke 00000000000000aa", 1, "certificate list");
        shell.expect_output("certificate revoke pki/operator-tests.pem", 0, "revoked");
        wait_refused(&leaver).await;
        sealed.restart().await.unwrap();
        wait_refused(&leaver).await;
        let operator = site.shell().as_operator();
        operator.expect_output("tls operator --renew --dir pki", 0, "");
        operator.expect_output("seal", 1, "is revoked");

        // Another revoked operator does not disturb the ceremony.
        shell.expect_output("tls operator --name thief --dir pki", 0, "");
        shell.expect_output("certificate list --dir pki", 0, "operator/thief");
        shell.expect_output("certificate revoke pki/operator-thief.pem", 0, "");
        let begun = operator
            .run_json(&["emergency-access", "begin", "--name", "rescue", "--token-out", "rescue"])
            .unwrap()
            .output;
        let thief = site.shell().with_env([
            ("STRONGROOM_CERT", "pki/operator-thief.pem"),
            ("STRONGROOM_KEY", "pki/operator-thief-key.pem"),
        ]);
        thief.expect_output("emergency-access begin --name thief --token-out thief", 0, "");
        let holder = site.cluster.node(1).caller_as(TestIdentity::Operator).unwrap();
        for share in &site.cluster.init_secrets().shares[..3] {
            call(&leaver, "Seal/SubmitShare", json!({ "share": share })).await;
            let request = json!({ "access_id": begun["access_id"], "administrator_name": "rescue", "share": share });
            call(&holder, "Seal/SubmitEmergencyShare", request).await;
        }
        shell.expect_output(
            "certificate reinstate pki/operator-tests.pem --token-file rescue",
            0,
            "valid",
        );
        call(&holder, "Seal/TestUnsealers", json!({})).await;

        let recorded = wait::until("the seal names its certificate", PATIENCE, || async {
            let report =
                site.json("audit exposure --certificate pki/operator-tests.pem --since 1h");
            anyhow::ensure!(
                list(&report["changes"]).iter().any(|change| change["operation"] == "Seal")
            );
            Ok(())
        });
        recorded.await.unwrap();
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn each_certificate_of_a_kmip_client_is_tracked_and_none_is_revived() {
        const EXPIRY: &str = "kmip_certificate_expiry";
        let site = Site::new(in_process("revived").kmip()).await;
        let create = |out: &str, flags: &str| {
            site.json(&format!("kmip create-client db --dir pki --out {out} {flags}"));
            let files = IssuedFiles::named(&site.cluster.folder().join(out), "client");
            kmip::KmipTestClient::new(site.cluster.pki(), Some(files), site.cluster.kmip_address(1))
                .unwrap()
        };
        let unused = create("unused", "--duration 90d");
        let expiring = create("expiring", "--duration 5d");
        let lasting = create("lasting", "--duration 90d");
        let object = lasting.register("orders", &[5; 32]).await.unwrap();
        expiring.fetch(&object).await.unwrap();
        site.cluster.node(1).wait_warning(EXPIRY, true).await.unwrap();

        site.json("user revoke db");
        site.cluster.node(1).wait_warning(EXPIRY, false).await.unwrap();
        site.shell().expect_output(
            "kmip create-client db --dir pki --out lasting --renew",
            1,
            "is revoked",
        );
        for new in [create("new", "--duration 90d"), create("replica", "--duration 90d")] {
            assert_eq!(new.fetch(&object).await.unwrap(), [5; 32]);
        }
        for old in [&unused, &expiring, &lasting] {
            assert_eq!(old.fetch(&object).await.unwrap_err().reason(), "UNAUTHENTICATED");
        }
        site.json("user certificate-login db on");
        lasting.fetch(&object).await.unwrap_err();
        site.cluster.finish().await.unwrap();
    }
}
