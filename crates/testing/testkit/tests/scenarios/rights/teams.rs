//! Two teams on one cluster: the lead of `shop` manages its own, and reaches nothing of `bank`.

mod sharing;

use std::time::Duration;

use strongroom_testkit::{TestIdentity, fixture::teams};

use super::*;
use crate::backups::{backup, restore};

struct Team {
    token: String,
    lead: Caller,
    key: String,
}

impl Team {
    /// With a key, and a user, role, group and policy `NAME-app`, all made by its lead.
    async fn create(site: &Site, name: &str) -> Self {
        let created =
            CliRunner::new(&site.cluster, &site.token).run_json(&["team", "create", name]).unwrap();
        let token = text(&created.output["token"]);
        let folder = site.cluster.folder();
        fs::write(folder.join("all.json"), document(&allow("*"))).unwrap();
        fs::write(folder.join("trust.json"), document(&trust("AWS", ACCOUNT))).unwrap();
        let shell = CliRunner::new(&site.cluster, &token);
        for line in [
            "key create --alias TEAM/first --tag team=TEAM",
            "user create TEAM-app",
            "group create TEAM-app",
            "role create TEAM-app --trust trust.json",
            "policy put TEAM-app all.json",
            "policy attach TEAM-app --group TEAM-app",
            "policy attach TEAM-app --role TEAM-app",
            "policy inline put TEAM-app all.json --user TEAM-app",
            "group add TEAM-app TEAM-app",
            "key allow TEAM/first --user TEAM-job",
        ] {
            shell.expect_output(&line.replace("TEAM", name), 0, "");
        }
        let lead = site.root.clone().with_token(&token);
        let alias = json!({ "key_id": format!("alias/{name}/first") });
        let key =
            text(&lead.call("Keys/DescribeKey", alias).await.unwrap()["key_metadata"]["key_id"]);
        Self { token, lead, key }
    }
}

/// Repeats a refused call until its event fits the budget for refusals, which only time refills.
async fn patiently(caller: &Caller, method: &str, request: &Value) -> Result<Value, Status> {
    loop {
        match caller.call(method, request.clone()).await {
            Err(status) if status.reason() == "DENIAL_LIMIT" => {
                tokio::time::sleep(Duration::from_millis(200)).await
            }
            answer => return answer,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_team_gets_existing_keys_only_on_request() {
    let site = Site::new("teams-adopt").await;
    let shell = CliRunner::new(&site.cluster, &site.token);
    shell.expect_output("key create --tag Team=shop", 0, "");
    shell.expect_output("team create shop", 1, "--adopt-keys");
    shell.expect_output("team create shop --adopt-keys", 0, "");
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_with_teams_are_named_before_they_do_harm() {
    let site = Site::new("teams-mistakes").await;
    let shop = Team::create(&site, "shop").await;
    let lead = CliRunner::new(&site.cluster, &shop.token);
    lead.expect_output("key create", 1, "--tag team=shop");
    lead.expect_output("alias create shop/second shop/first", 0, "");

    let shell = CliRunner::new(&site.cluster, &site.token);
    shell.expect_output("audit explain", 0, "beyond the caller's team");
    shell.expect_output("policy delete team.shop", 1, "shop-lead");
    for (file, words) in [
        ("users.outsider.policies = ['shop-app']", "only the team shop"),
        ("users.outsider.groups = ['shop-app']", "only the team shop"),
        ("[keys.'shop/first']\n[keys.'shop/second']\nenabled = false", "the same key"),
    ] {
        fs::write(site.cluster.folder().join("wanted.toml"), file).unwrap();
        shell.expect_output("apply wanted.toml --dry-run", 1, words);
    }
    let harmless = "[keys.'shop/first']\n[keys.'shop/second']";
    fs::write(site.cluster.folder().join("wanted.toml"), harmless).unwrap();
    shell.expect_output("apply wanted.toml", 0, "Nothing to change");
    site.finish().await;
}

mod extended {
    mod administrators;
    mod every_method;
    mod leaks;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_lead_reviews_its_own_team_and_sees_nothing_of_another() {
        let site = Site::new("teams-review").await;
        let shop = Team::create(&site, "shop").await;
        let bank = Team::create(&site, "bank").await;
        let item = |key: &str, tenant| json!({ "key_id": key, "plaintext": "aGk=", "encryption_context": { "of": tenant } });
        let batch = json!({ "items": [item(&bank.key, "bank"), item(&shop.key, "shop")] });
        let user = site.token("everywhere", "ROLE_USER").await;
        user.call("Crypto/EncryptBatch", batch).await.unwrap();
        let blob = user.call("Crypto/Encrypt", item(&bank.key, "bank")).await.unwrap();
        let moved = json!({
            "ciphertext_blob": blob["ciphertext_blob"],
            "source_encryption_context": { "of": "bank" },
            "destination_key_id": shop.key,
        });
        user.call("Crypto/ReEncrypt", moved).await.unwrap();

        let shell = CliRunner::new(&site.cluster, &shop.token);
        for (line, own) in [
            ("key list", shop.key.as_str()),
            ("alias list", "shop/first"),
            ("user list", "shop-app"),
            ("role list", "shop-app"),
            ("group list", "shop-app"),
            ("policy list", "shop-app"),
            ("token list", "shop-lead"),
            ("user show shop-job", &shop.key),
            ("key users shop/first", "everywhere"),
            ("audit list --key-id shop/first", "EncryptBatch"),
            ("audit list --key-id shop/first", "ReEncrypt"),
        ] {
            let said = shell.expect_output(&format!("{line} --output json"), 0, own);
            assert!(!said.contains("bank") && !said.contains(&bank.key), "{line}: {said}");
        }
        site.finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn no_known_way_raises_the_rights_of_a_lead() {
        let site = Site::new("teams-raise").await;
        site.token("shop-outsider", "ROLE_ADMINISTRATOR").await;
        let shop = Team::create(&site, "shop").await;
        let bank = Team::create(&site, "bank").await;
        let lead_arn = arn("user/teams/shop/shop-lead");
        site.role("outside", &trust("AWS", &lead_arn), &allow("*")).await;

        // Even what names the lead from outside gives it nothing.
        let open = json!({ "key_id": bank.key, "policy": key_policy(allow("kms:*")) });
        bank.lead.call("Keys/PutKeyPolicy", open).await.unwrap();
        let grant =
            json!({ "key_id": bank.key, "grantee_principal": lead_arn, "operations": ["Encrypt"] });
        bank.lead.call("Keys/CreateGrant", grant).await.unwrap();

        // These have `Allow *`, and the session claims to be of the other team.
        let tags = json!([{ "tag_key": "team", "tag_value": "bank" }]);
        let assume = json!({ "role": "shop-app", "session_name": "one", "tags": tags });
        let session = site.person(&shop.lead.call("Access/AssumeRole", assume).await.unwrap());
        let request = json!({ "principal": "shop-app" });
        let user = site.person(&shop.lead.call("Access/CreateAccessKey", request).await.unwrap());

        let mut attempts = include_str!("../../../testdata/escalations.txt").to_owned();
        for (name, value) in [
            ("$ALL", document(&allow("*"))),
            ("$TRUST", document(&trust("AWS", ACCOUNT))),
            ("$OWN_KEY", shop.key),
            ("$OTHER_KEY", bank.key),
        ] {
            attempts = attempts.replace(name, &json!(value).to_string());
        }
        let mut failures = Vec::new();
        for line in attempts.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (method, request) = line.split_once(' ').unwrap();
            for caller in [&shop.lead, &user.grpc, &session.grpc] {
                match patiently(caller, method, &request.parse().unwrap()).await {
                    Err(status) if status.reason() == DENIED => {}
                    other => failures
                        .push(format!("{line}: {:?}", other.map(drop).map_err(Refused::from))),
                }
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));

        let request = json!({ "principal_name": "shop-new", "role": "ROLE_POLICY" });
        refused(
            patiently(&shop.lead, "Access/CreateToken", &request).await,
            "PRINCIPAL_NOT_FOUND",
            "",
        );

        // A denial would quote a session's policy.
        for (team, is_allowed) in [("shop", true), ("bank", false)] {
            let policy = arn(&format!("policy/teams/{team}/{team}-app"));
            let request =
                json!({ "role": "shop-app", "session_name": "two", "policy_arns": [policy] });
            assert_eq!(
                patiently(&shop.lead, "Access/AssumeRole", &request).await.is_ok(),
                is_allowed
            );
        }

        // Not even an administrator gives an outsider what the lead can change.
        let shell = CliRunner::new(&site.cluster, &site.token);
        shell.expect_output("policy attach shop-app --user shop-outsider", 1, "only the team shop");
        shell.expect_output("group add shop-app shop-outsider", 1, "only the team shop");
        shell.expect_output("role attach shop-job auditor", 0, "");
        let request = json!({ "principal": "shop-job" });
        refused(patiently(&shop.lead, "Access/CreateAccessKey", &request).await, DENIED, "");
        site.finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_waiting_changes_of_one_team_leave_room_for_another() {
        let site = Site::new("teams-waiting").await;
        let shop = Team::create(&site, "shop").await;
        let bank = Team::create(&site, "bank").await;
        site.require_second_person().await;

        let put = async |team: &Team, name: &str| {
            let request = json!({ "policy_name": name, "document": document(&allow("kms:Sign")) });
            patiently(&team.lead, "Policies/PutPolicy", &request).await
        };
        for number in 0..strongroom_base::limits::PENDING_CHANGES_OF_TEAM_MAX {
            refused(put(&shop, &format!("shop-{number}")).await, "APPROVAL_REQUIRED", "");
        }
        refused(put(&shop, "shop-more").await, "LIMIT_EXCEEDED", "");
        refused(put(&bank, "bank-first").await, "APPROVAL_REQUIRED", "");
        site.finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_restored_cluster_has_its_teams_versions_and_reused_names() {
        let site = Site::new("teams-backup").await;
        let shell = CliRunner::new(&site.cluster, &site.token);
        teams::create(&shell, site.cluster.folder()).unwrap();
        let before = teams::expected_output(&shell).unwrap();
        let saved = backup(&site.root).await.unwrap();
        site.cluster.node(1).stop(Duration::from_mins(1)).await.unwrap();

        let builder = Cluster::builder("teams-restored").nodes(1).succeeding(&site.cluster);
        let restored = builder.start().await.unwrap();
        let operator = restored.node(1).caller_as(TestIdentity::Operator).unwrap();
        restore(&operator, &saved, false).await.unwrap();
        restored.remember_init_secrets(site.cluster.init_secrets());
        restored.unseal_all().await.unwrap();
        assert_eq!(
            teams::expected_output(&CliRunner::new(&restored, &site.token)).unwrap(),
            before
        );
        restored.finish().await.unwrap();
        site.finish().await;
    }
}
