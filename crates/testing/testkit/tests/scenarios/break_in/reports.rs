//! Reports and result lines don't say that all is well when it is not.

use strongroom_testkit::FrontProcess;

use super::*;
use crate::backups::{backup, restore};

#[tokio::test(flavor = "multi_thread")]
async fn a_trust_policy_that_was_put_back_leads_to_the_token_of_whom_it_let_in() {
    let site = Site::new(in_process("put-back")).await;
    site.prepare_role().await;
    let thief = site.new_token("thief", "administrator");
    let guest = site.caller(text(&new_user(&site.administrator(), "guest").await["token"]));
    let shop = site.user_with("shop", json!([statement("Allow", "sts:AssumeRole")])).await;
    site.write("open", trust_policy("*"));
    site.write("closed", trust_policy("000000000000"));

    site.run_as(&thief, "role update reader --trust open");
    let session = site.caller(&assume(&guest).await);
    let made = call(
        &session,
        "Access/CreateToken",
        json!({ "principal_name": "quiet", "role": "ROLE_USER" }),
    )
    .await;
    site.run_as(&thief, "role update reader --trust closed");
    let innocent = site.caller(&assume(&site.caller(&shop)).await);

    assert_eq!(column(&site.respond("--user thief")["open"], "operation"), "CreateToken");
    assert!(site.is_locked_out(&site.caller(text(&made["token"]))).await);
    assert!(site.is_locked_out(&session).await && !site.is_locked_out(&innocent).await);
    site.run("lock-out quiet\naudit exposure --user thief --since 1h --fail-if-open");

    // Without the journal, nobody can know that.
    let reader = site
        .user_with(
            "reader",
            json!([statement("Allow", "*"), statement("Deny", "strongroom:ListChanges")]),
        )
        .await;
    let reader = CliRunner::new(&site.cluster, &reader);
    reader.expect_output("audit exposure --user thief --since 1h", 0, "earlier values are missing");
    reader.expect_output("audit exposure --user thief --since 1h --fail-if-open", 4, "## open:");
    reader.expect_output("changes --by thief --since 1h", 3, "UpdateRole");
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_of_the_thief_yields_no_node() {
    let site = Site::new(in_process("invited")).await;
    site.run("cluster ca adopt pki");
    site.run_as(&site.new_token("thief", "administrator"), "cluster add --invitation invitation");
    site.shell().expect_output(
        "audit exposure --user thief --since 1h --commands",
        0,
        "\nstrongroom cluster remove 2",
    );
    site.shell().expect_output("lock-out thief", 0, "cluster remove 2");
    assert_eq!(column(&site.respond("--user thief")["open"], "operation"), "AddMember");
    site.shell().expect_output("join invitation --dir new", 1, "INVITATION_INVALID");
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_result_line_says_what_is_so_afterwards() {
    let site = Site::new(in_process("results")).await;
    site.prepare_role().await;
    let shell = site.shell();
    site.run("user create ann --tag Team=shop\ngroup create clerks\ngroup add clerks ann\npolicy attach all --group clerks\nkey create --alias orders");
    let said = shell.expect_output(
        "policy detach all --user ann",
        0,
        "still has the policy all, through the group clerks",
    );
    assert!(said.contains("nothing changed"));

    site.write("policy", document(json!([statement("Deny", "kms:Decrypt")])));
    for line in [
        "policy put never policy",
        "policy attach never --user ann",
        "policy inline put own policy --user ann",
        "key tag set orders a=b",
        "key disable orders",
        "key enable orders",
        "role update reader --description new",
        "policy boundary ann all",
    ] {
        assert_eq!(site.json(line)["unchanged"], Value::Null, "{line}");
        assert_eq!(site.json(line)["unchanged"], true, "{line}");
    }
    shell.expect_output("key allow orders --user ann --operation Encrypt", 0, "ann can use");
    assert!(
        !shell
            .expect_output("key allow orders --user ann", 3, "the grant is not enough")
            .contains("can use")
    );

    for (name, spelling) in [("stored", "Team"), ("given", "TEAM")] {
        let mut denial = statement("Deny", "iam:UntagUser");
        denial["Condition"] = json!({ "ForAnyValue:StringEquals": { "aws:TagKeys": spelling } });
        let token = site.user_with(name, json!([statement("Allow", "iam:*"), denial])).await;
        CliRunner::new(&site.cluster, &token).expect_output(
            "user untag ann TEAM",
            1,
            "explicit deny",
        );
    }
    site.run("user untag ann TEAM");
    assert_eq!(site.json("user show ann")["tags"], json!({}));
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_does_not_hide_the_id_of_another_kmip_object() {
    let site = Site::new(in_process("hidden-id").kmip()).await;
    let client =
        strongroom_testkit::kmip::KmipTestClient::create(&site.cluster, "db").await.unwrap();
    let meant = client.register("a", &[1; 32]).await.unwrap();
    let decoy = client.register(&meant, &[2; 32]).await.unwrap();
    site.run(&format!("kmip disable {meant}"));
    assert!(client.fetch(&meant).await.is_err() && client.fetch(&decoy).await.is_ok());
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_others_did_by_an_undone_change_keeps_it_open_and_no_command_lifts_a_quarantine() {
    let site = Site::new(in_process("relied")).await;
    site.prepare_role().await;
    let thief = site.new_token("thief", "administrator");
    let pal = site.user_with("pal", json!([statement("Allow", "sts:AssumeRole")])).await;
    for (name, effect, action) in
        [("little", "Allow", "kms:ListKeys"), ("much", "Allow", "*"), ("never", "Deny", "*")]
    {
        site.write(name, document(json!([statement(effect, action)])));
        site.run(&format!("policy put {name} {name}"));
    }
    let request = json!({ "role": "reader", "session_name": "limited", "policy_arns": ["little"] });
    let session = call(&site.caller(&pal), "Access/AssumeRole", request).await;
    let session = text(&session["token"]);

    site.write("trust", trust_policy("*"));
    site.run_as(&thief, "policy put little much\npolicy attach much --user pal\nrole create own --trust trust\npolicy attach never --role own");
    site.run_as(session, "group create gained");
    site.run_as(&pal, &format!("key disable {}", site.tenant.key_id));
    site.run_as(&thief, "policy put little little");

    let open = site.respond("--user thief")["open"].to_string();
    for reason in [
        "CreateGroup by role/reader/limited",
        "DisableKey by pal",
        "can lift a Deny",
        "take away first",
    ] {
        assert!(open.contains(reason), "{reason}: {open}");
    }
    let lists = ["strongroom:ListUsers", "strongroom:ListGroups", "strongroom:ListRoles"];
    let blind =
        site.user_with("blind", json!([statement("Allow", "*"), statement("Deny", lists)])).await;
    CliRunner::new(&site.cluster, &blind).expect_output(
        "audit exposure --user thief --since 1h",
        0,
        "CreateGroup by role/reader/limited",
    );
    site.shell().expect_output(
        "changes --since 1h --by role/reader/limited",
        0,
        "the group gained",
    );
    site.respond("--user arn:aws:iam::000000000000:role/reader");
    assert!(site.is_locked_out(&site.caller(session)).await);
    site.shell().expect_output("lock-out role/reader/limited", 0, "pal is locked out");
    site.shell().expect_output(
        &format!("lock-out https://node/console/sign-in#token=%20{thief}"),
        0,
        "thief is locked out",
    );
    site.cluster.finish().await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn events_name_the_front_of_a_call() {
        let site = Site::new(in_process("named-front").fixed_ports()).await;
        let front = FrontProcess::start(&site.cluster, 1).await.unwrap();
        for (caller, has_front) in [(front.caller().unwrap(), true), (site.administrator(), false)]
        {
            caller.with_token(&site.tenant.user).data_key(&site.tenant.key_id, &[]).await.unwrap();
            let events = site.json("audit list --operation GenerateDataKey --limit 1");
            assert_eq!(events["events"][0]["parameters"]["front"].is_string(), has_front);
        }
        front.kill().unwrap();
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_report_on_a_time_that_a_restore_has_lost_is_incomplete() {
        let site = Site::new(Cluster::builder("robbed").nodes(1)).await;
        let before_backup = jiff::Timestamp::now();
        let thief = site.new_token("thief", "user");
        let saved = backup(&site.administrator()).await.unwrap();
        let after_backup = jiff::Timestamp::now();
        site.caller(&thief).data_key(&site.tenant.key_id, &[]).await.unwrap();

        let Site { cluster: old, props: Props { tenant } } = site;
        old.kill_all().unwrap();
        let cluster = Cluster::builder("restored").nodes(1).succeeding(&old).start().await.unwrap();
        restore(&cluster.node(1).caller_as(TestIdentity::Operator).unwrap(), &saved, false)
            .await
            .unwrap();
        cluster.remember_init_secrets(old.init_secrets());
        cluster.unseal_all().await.unwrap();
        old.discard();

        let site = Site { cluster, props: Props { tenant } };
        let report = |since| format!("audit exposure --user thief --since {since}");
        site.shell().expect_output(&report(before_backup), 3, "the cluster was restored");
        site.shell().expect_output(&report(after_backup), 3, "the cluster was restored");
        site.shell().expect_output(&report(jiff::Timestamp::now()), 0, "");
        site.cluster.finish().await.unwrap();
    }
}
