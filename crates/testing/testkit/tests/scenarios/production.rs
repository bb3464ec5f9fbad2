//! The production checklist, the members' settings, and a new CA.

mod certificates;

use std::{fs, time::Duration};

use serde_json::Value;
use strongroom_testkit::{Cluster, fixture::CliRunner, wait};

const PATIENCE: Duration = Duration::from_mins(1);

fn report(shell: &CliRunner<'_>) -> Value {
    let output = shell.command(&["doctor", "--output", "json"]).unwrap().output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Waits until exactly these risks have a state: some follow from the members' reports.
async fn has_risks(shell: &CliRunner<'_>, state: &str, expected: &str) {
    let check = || async {
        let report = report(shell);
        let risks =
            report["risks"].as_array().unwrap().iter().filter(|risk| risk["state"] == state);
        let found = risks.map(|risk| risk["id"].as_str().unwrap()).collect::<Vec<_>>().join(" ");
        anyhow::ensure!(found == expected, "{found}");
        Ok(())
    };
    wait::until(expected, PATIENCE, check).await.unwrap();
}

/// Waits until a command prints this text.
pub(crate) async fn comes_to_say(shell: &CliRunner<'_>, line: &str, text: &str) {
    let says = || async {
        let output = shell.command(&Vec::from_iter(line.split(' ')))?.output()?;
        let said = String::from_utf8([output.stdout, output.stderr].concat())?;
        anyhow::ensure!(said.contains(text), "{said}");
        Ok(())
    };
    wait::until(text, PATIENCE, says).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acceptance_covers_only_those_who_could_use_every_key_then() {
    let cluster = Cluster::builder("acceptance").nodes(1).serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let root = CliRunner::new(&cluster, &tenant.administrator);
    let user = CliRunner::new(&cluster, &tenant.user);
    assert!(!user.expect_output("doctor", 2, "ACCESS_DENIED").contains("every key can"));
    CliRunner::new(&cluster, &tenant.auditor).expect_output(
        "doctor accept all-keys --reason old",
        1,
        "ACCESS_DENIED",
    );
    root.expect_output("doctor accept all_keys --reason old", 1, "must be one of backups, ");
    root.expect_output("doctor accept all-keys --reason a\nb", 1, "must be one line");
    root.expect_output("doctor accept all-keys --reason migrating", 0, "accepted risk all-keys: ");
    root.expect_output("audit list --operation AcceptRisk --output json", 0, "migrating");

    let file = r#"
        users.shop.policies = ["shop"]
        policies.shop.Version = "2012-10-17"
        [[policies.shop.Statement]]
        Effect = "Allow"
        Action = "kms:*"
        Resource = "*"
        Condition.StringEquals."aws:ResourceTag/team" = "shop""#;
    fs::write(cluster.folder().join("shop.toml"), file).unwrap();
    root.expect_output("apply shop.toml", 0, "");
    root.expect_output(&format!("key allow {} --user orders", tenant.key_id), 0, "");
    has_risks(&root, "accepted", "all-keys").await;
    root.expect_output("policy attach strongroom/KeyUser --user orders", 0, "");
    root.expect_output("doctor", 2, "It was not accepted for orders (a policy)");
    has_risks(&root, "accepted", "").await;
    // A condition that is not about the key limits no key.
    for (condition, is_named) in [
        (r#"IpAddress."aws:SourceIp" = "10.0.0.0/8""#, true),
        (r#"StringEquals."kms:RequestAlias" = "alias/shop""#, false),
        (r#""ForAnyValue:StringEquals"."kms:ResourceAliases" = "alias/shop""#, false),
    ] {
        let (rest, _) = file.split_once("Condition.").unwrap();
        fs::write(cluster.folder().join("shop.toml"), format!("{rest}Condition.{condition}"))
            .unwrap();
        root.expect_output("apply shop.toml", 0, "");
        assert_eq!(
            root.expect_output("doctor", 2, "").contains("shop (a policy)"),
            is_named,
            "{condition}"
        );
    }
    root.expect_output("doctor reopen all-keys", 0, "RISK all-keys: ");
    cluster.finish().await.unwrap();
}

mod extended {
    mod settings;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn the_printed_advice_removes_risks_and_the_rest_can_be_accepted() {
        let folder = tempfile::tempdir().unwrap();
        let place = folder.path().to_str().unwrap();
        let builder = Cluster::builder("checklist").shares(3, 2).set("backup", "directory", place);
        let cluster = builder.set("audit", "directory", place).serving().await.unwrap();
        let tenant = cluster.tenant().await.unwrap();
        let (root, auditor) = (
            CliRunner::new(&cluster, &tenant.administrator),
            CliRunner::new(&cluster, &tenant.auditor),
        );
        // One address is enough.
        comes_to_say(&root, "doctor", "3 of 3 nodes serve").await;
        let open = "backups new-keys unverified-shares ca-key all-keys shared-administrator second-person \
        audit-limit machines shared-address manual-unseal certificate-renewal monitoring";
        has_risks(&auditor, "open", open).await;
        let piped =
            String::from_utf8(root.command(&["doctor"]).unwrap().output().unwrap().stdout).unwrap();
        // A report that is saved to a file is whole.
        for start in ["SERVING", "ok   seal", "RISK backups: "] {
            assert!(piped.lines().any(|line| line.starts_with(start)), "{start}: {piped}");
        }
        assert_eq!(
            report(&root)["findings"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|it| it["check"] == "swap")
                .count(),
            3
        );

        root.expect_output("audit retention set --max-size 900TiB", 0, "");
        has_risks(&root, "open", &open.replace("audit-limit", "audit-limit audit-archive")).await;
        fs::write(cluster.folder().join("share"), &cluster.init_secrets().shares[2]).unwrap();
        for line in [
            &format!("backup schedule set {place} --continuous --hold-new-material"),
            &format!("audit archive set {place}"),
            "audit retention set --max-size 100MiB",
            "share verify --share-file share",
            "cluster ca adopt pki",
            "token revoke --role user",
            "token create --user ann --role administrator --token-out ann",
            "--token-file ann user revoke root",
        ] {
            root.expect_output(line, 0, "");
        }
        for node in cluster.nodes() {
            node.metrics().await.unwrap();
        }
        let ann = root.with_env([("STRONGROOM_TOKEN_FILE", "ann")]);
        let open = "backup-site ca-key second-person machines shared-address manual-unseal";
        has_risks(&ann, "open", open).await;
        ann.expect_output("doctor --production", 2, "NOT READY FOR PRODUCTION");

        let lines: Vec<_> = open.split(' ').map(|id| format!("{id} = 'a laboratory'\n")).collect();
        fs::write(
            cluster.folder().join("risks.toml"),
            format!("[cluster.accepted_risks]\n{}", lines.concat()),
        )
        .unwrap();
        ann.expect_output("apply risks.toml", 0, "Changes made: 6");
        auditor.expect_output("apply --check risks.toml", 0, "Nothing to change");
        has_risks(&auditor, "accepted", open).await;
        has_risks(&auditor, "not_checked", "").await;
        auditor.expect_output("changes --since 1h", 0, "a laboratory");

        let mut anonymous = ann.command(&["doctor", "--production"]).unwrap();
        let anonymous = anonymous.env_remove("STRONGROOM_TOKEN_FILE").output().unwrap();
        let said = String::from_utf8(anonymous.stdout).unwrap();
        assert!(
            said.contains("not checked: unsealer-key, ca-key, all-keys")
                && !said.contains("laboratory"),
            "{said}"
        );
        assert_eq!(anonymous.status.code(), Some(2));
        cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn risks_can_be_accepted_in_an_upgraded_cluster() {
        let cluster = Cluster::builder("checklist-upgrade").upgraded_from("0.8.0").await.unwrap();
        let token = cluster.init_secrets().administrator_token;
        let root = CliRunner::new(&cluster, &token);
        root.expect_output("doctor accept machines --reason test", 0, "accepted risk machines");
        // These nodes have another CA than that in the data, as after a restore.
        root.expect_output("doctor", 2, "node 1 does not trust the cluster's CA");
        root.expect_output("cluster ca adopt pki", 0, "");
        comes_to_say(&root, "cluster ca status", "All were last seen under").await;
        cluster.finish().await.unwrap();
    }
}
