//! A tenant learns when its key is destroyed, and gets a certificate that it can check offline.

mod extended {
    use futures::{StreamExt as _, stream};

    use super::super::*;

    const DAY_SECONDS: i64 = 86_400;

    impl Site {
        /// Waits for a certificate, and returns it.
        async fn certificate(&self, arguments: &str) -> String {
            let line = format!("key destruction-certificate {arguments}");
            until("the certificate", async || self.try_json(&line).is_ok()).await;
            self.says(&line, 0, "certificate of destruction")
        }

        /// Verifies a certificate with the public key that the cluster has now.
        #[track_caller]
        fn verify_certificate(&self, certificate: &str, code: i32, text: &str) {
            self.write("audit.pub", self.says("audit key", 0, ""));
            self.write("certificate.txt", certificate);
            self.says("audit verify --public-key audit.pub certificate.txt", code, text);
        }

        fn tenant_key(&self, tenant: &str) -> String {
            let created = self.json(&format!("key create --alias {tenant} --tag tenant={tenant}"));
            created["key_metadata"]["key_id"].as_str().unwrap().to_owned()
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_deleted_key_is_shown_to_its_tenant_and_certified_until_it_is_restored() {
        let folder = TempDir::new().unwrap();
        let Some((site, clock)) = Site::with_clock("certified-key", &folder).await else { return };
        let [acme, other] = ["acme", "other"].map(|tenant| site.tenant_key(tenant));
        let condition = json!({ "StringEquals": { "aws:ResourceTag/tenant": "acme" } });
        let statement = json!({
            "Effect": "Allow", "Action": "kms:DescribeKey", "Resource": "*", "Condition": condition
        });
        site.write("policy.json", json!({ "Statement": statement }).to_string());
        for line in [
            "token create --user acme --role policy --token-out acme",
            "policy put acme policy.json",
            "policy attach acme --user acme",
            "backup create PLACE",
            "key schedule-deletion acme --duration 7d",
            "key schedule-deletion other --duration 7d",
            "alias delete acme",
        ] {
            site.says(line, 0, "");
        }
        let as_tenant = |line: String, code, text| {
            site.shell().expect_output(&format!("--token-file acme {line}"), code, text)
        };
        as_tenant(format!("key destruction-certificate {acme}"), 1, "NO_CERTIFICATE");

        let metadata = |key: &str| site.json(&format!("key show {key}"))["key_metadata"].take();
        let date = |key: &str| metadata(key)["deletion_date_ms"].as_u64();
        let planned = date(&other);
        clock.set(8 * DAY_SECONDS).unwrap();
        site.cluster.accept_time().await.unwrap();
        until("both are announced", async || date(&acme).min(date(&other)) > planned).await;
        clock.set(9 * DAY_SECONDS + 600).unwrap();
        site.cluster.accept_time().await.unwrap();
        let is_deleted = |key: &str| metadata(key)["key_state"] == "Deleted";
        until("both are deleted", async || is_deleted(&acme) && is_deleted(&other)).await;

        site.says(&format!("key show {acme}"), 0, "alias/acme");
        assert!(
            !site.says("key list --deleted --filter tag:tenant=acme", 0, &acme).contains(&other)
        );
        site.says("key list --deleted --csv other", 0, "tenant=other");
        site.says("key list --deleted --filter state=Disabled", 1, "deleted keys");
        let described =
            site.administrator().call("Keys/DescribeKey", json!({ "key_id": acme })).await;
        assert_eq!(described.unwrap_err().reason(), "KEY_NOT_FOUND");
        let denials = || site.json("audit list --outcome refused --user acme")["events"].take();
        as_tenant(format!("key show {acme}"), 0, "Deleted");
        assert_eq!(denials(), json!([]));
        as_tenant(format!("key show {other}"), 1, "ACCESS_DENIED");

        let of_other = site.certificate(&other).await;
        site.certificate(&acme).await;
        as_tenant(format!("key destruction-certificate {other}"), 1, "ACCESS_DENIED");
        let certificate = as_tenant(format!("key destruction-certificate {acme}"), 0, &acme);
        assert!(!certificate.contains(&other));
        site.verify_certificate(&certificate, 0, "Manual backups: 1");
        site.verify_certificate(&certificate.replace('\n', "\r\n"), 0, "had no backup location");
        site.verify_certificate(&certificate.replace("backups: 1", "backups: 0"), 1, "its line 12");
        site.verify_certificate(&of_other.replace(&other, &acme), 1, "its line 3");

        site.with_shares(&format!("key restore {acme} --from PLACE --yes"), 0, "state Disabled");
        site.says(&format!("key destruction-certificate {acme}"), 1, "NO_CERTIFICATE");
        assert!(!site.says("key list --deleted", 0, &other).contains(&acme));
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_certificate_needs_neither_the_audit_log_nor_an_archive_nor_the_original_cluster() {
        let site = Site::new(Cluster::builder("certified-material").nodes(1)).await;
        let key = site.import_key("");
        // A sealed node can't note its backup until it is unsealed.
        site.cluster.node(1).seal().await.unwrap();
        site.says("backup create while-sealed.srb", 0, "");
        site.cluster.unseal_all().await.unwrap();
        site.says(&format!("key delete-material {key}"), 0, "");
        let shown = site.json(&format!("key show {key}"));
        let material = shown["deletions"][0]["key_material_id"].as_str().unwrap();
        let arguments = format!("{key} --material-id {material}");
        let command = format!("key destruction-certificate {arguments}");
        site.says(&command, 1, "NOT_DESTROYED_YET");
        let certificate = site.certificate(&arguments).await;
        assert!(certificate.contains("Manual backups: 1\n"), "{certificate}");

        let last = site.last_event().await;
        site.says("audit retention set --max-size 1MiB", 0, "");
        let (user, value) = (site.user(), "x".repeat(2000));
        let encrypt = async |_| {
            user.encrypt(&site.tenant.key_id, b"data", &[("filler", &value)]).await.unwrap();
        };
        stream::iter(0..1200).for_each_concurrent(32, encrypt).await;
        let first_kept = || site.json("audit retention show")["first_sequence"].as_u64().unwrap();
        until("the events are pruned", async || first_kept() > last).await;
        site.says(&format!("audit proof --sequence {last}"), 1, "EVENTS_PRUNED");
        assert_eq!(site.says(&command, 0, ""), certificate);
        site.verify_certificate(&certificate, 0, &material[..32]);

        site.says("backup create PLACE", 0, "");
        let site = site.lose().await;
        site.says("backup restore PLACE", 0, "");
        site.cluster.unseal_all().await.unwrap();
        // A restored cluster has a log with another name, and signs only under that.
        site.verify_certificate(&certificate, 1, "not signed with this key");
        site.verify_certificate(&site.certificate(&arguments).await, 0, &key);

        site.import(&key, 0xa7, "");
        site.says(&command, 1, "NO_CERTIFICATE");
        site.cluster.finish().await.unwrap();
    }
}
