//! The daily tasks of an administrator on the command line.

use std::{fs, future::ready, time::Duration};

use anyhow::Context as _;
use serde_json::{Value, json};
use strongroom_testkit::{Cluster, fixture::CliRunner, wait};

fn json(shell: &CliRunner<'_>, line: &str) -> Value {
    shell.run_json(&line.split(' ').collect::<Vec<_>>()).unwrap().output
}

fn write(cluster: &Cluster, name: &str, statements: &Value) {
    let document = json!({ "Version": "2012-10-17", "Statement": statements });
    fs::write(cluster.folder().join(name), document.to_string()).unwrap();
}

fn create_key(shell: &CliRunner<'_>, flags: &str) -> String {
    json(shell, &format!("key create {flags}"))["key_metadata"]["key_id"]
        .as_str()
        .unwrap()
        .to_owned()
}

const PATIENCE: Duration = Duration::from_mins(1);
const ACCOUNT: &str = "arn:aws:iam::000000000000";

#[tokio::test(flavor = "multi_thread")]
async fn a_file_with_another_context_than_the_expected_one_is_not_decrypted() {
    let cluster = Cluster::builder("tasks-context").nodes(1).serving().await.unwrap();
    let token = cluster.init_secrets().administrator_token;
    let shell = CliRunner::new(&cluster, &token);
    create_key(&shell, "--alias orders");
    shell.expect_output("key allow orders --user shop --token-out shop", 0, "");
    fs::write(cluster.folder().join("order"), "two pears").unwrap();
    let file = |line, code, text| {
        shell.expect_output(&format!("--token-file shop file {line}"), code, text)
    };

    file("encrypt --key-id orders --context table=orders --in order --out order.sre", 0, "");
    file("decrypt --context table=other --in order.sre --out nothing", 1, "expected pairs");
    assert!(!cluster.folder().join("nothing").exists());
    file("decrypt --context table=orders --in order.sre", 0, "two pears");
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_grant_that_explain_suggests_works_for_the_next_call_and_can_be_given_twice() {
    let cluster = Cluster::builder("tasks-advice").nodes(1).serving().await.unwrap();
    let shell = CliRunner::new(&cluster, &cluster.init_secrets().administrator_token);
    create_key(&shell, "--alias other");
    shell.expect_output("key allow other --user shop --token-out shop", 0, "");
    fs::write(cluster.folder().join("order"), "two pears").unwrap();
    // The context of a signed message has a public key, which differs from call to call.
    for (key, format) in [("plain", ""), ("signed", " --format aws-esdk")] {
        create_key(&shell, &format!("--alias {key}"));
        let encrypt = format!(
            "--token-file shop file encrypt{format} --key-id {key} --context order=7 --in order --out {key}"
        );
        shell.expect_output(&encrypt, 1, "ACCESS_DENIED");
        let explained = shell.expect_output("audit explain --user shop", 0, "order=7");
        let advice = explained.lines().find_map(|line| line.split_once("strongroom ")).unwrap().1;
        for _ in 0..2 {
            shell.expect_output(&advice.replace('\'', ""), 0, "");
        }
        let grants = shell.expect_output(&format!("grant list {key}"), 0, "");
        assert_eq!(grants.matches("GenerateDataKey").count(), 1, "{grants}");
        shell.expect_output(&encrypt, 0, "");
        let other = format!("{} --force", encrypt.replace("order=7", "order=8"));
        shell.expect_output(&other, 1, "ACCESS_DENIED");
    }

    // A command that can't write its file gives no right.
    create_key(&shell, "--alias last");
    let advice = "access-key create shop --token-out second";
    shell.expect_output("key allow last --user shop --token-out second", 1, advice);
    assert!(!shell.expect_output("grant list last", 0, "").contains("shop"));
    shell.expect_output(advice, 0, "");
    shell.expect_output("grant create last --user shop --operation Encrypt,Decrypt", 0, "");
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encryption_context_cannot_reverse_a_line_of_the_audit_list() {
    const CONTEXT: &str = "a\u{202e}b\u{2067}c\u{9b}d";
    let cluster = Cluster::builder("tasks-direction").nodes(1).serving().await.unwrap();
    let shell = CliRunner::new(&cluster, &cluster.init_secrets().administrator_token);
    create_key(&shell, "--alias orders");
    shell.expect_output("key allow orders --user shop --token-out shop", 0, "");
    fs::write(cluster.folder().join("order"), "two pears").unwrap();
    let encrypt = "--token-file shop encrypt --key-id orders --in order --out blob";
    shell.expect_output(&format!("{encrypt} --context note={CONTEXT}"), 0, "");

    let list = "audit list --operation Encrypt";
    let escaped = r"a\u202eb\u2067c\u009bd";
    for (flags, shown) in
        [("", "a\u{fffd}b\u{fffd}c\u{fffd}d"), (" --csv", escaped), (" --output json", escaped)]
    {
        let printed = shell.expect_output(&format!("{list}{flags}"), 0, shown);
        assert!(!printed.contains(['\u{202e}', '\u{2067}', '\u{9b}']), "{printed:?}");
    }
    assert_eq!(json(&shell, list)["events"][0]["encryption_context"]["note"], CONTEXT);
    cluster.finish().await.unwrap();
}

/// Each needs a second person when its turn comes.
const CHANGES: &str = "policy put p wide; policy put p narrow; policy attach p --user ann; policy detach p --user ann; \
    policy attach p --group clerks; policy detach p --group clerks; policy boundary ann p; policy boundary ann; \
    group add clerks ann; group remove clerks ann; user tag ann a=b c=d; user untag ann a; role attach ann auditor; \
    token create --user ann --role auditor --duration 1h; user certificate-login ann on; access-key create root2; \
    role create night --trust trust --path /team/ --description late; role update night --max-session 2h; \
    role delete night; user delete ann; policy delete p; alias create second orders; alias update second bills; \
    alias delete second; key tag set orders a=b c=d; key tag remove orders a; key enable bills; key policy put orders key; \
    grant create orders --user root2 --operation Encrypt --operation Decrypt --context-equals a=b --retiring-principal root; \
    key enable-rotation orders --duration 900d; key disable-rotation orders; key schedule-deletion bills --duration 8d; \
    identity-provider put https://127.0.0.1:9/a --audience a --audience b; \
    audit retention set --max-age 30d; backup schedule set PLACE --keep 3; backup schedule run; backup schedule remove; \
    approval rule off";

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn keys_are_found_and_managed_by_their_names() {
        let cluster = Cluster::builder("tasks-names").nodes(1).serving().await.unwrap();
        let token = cluster.init_secrets().administrator_token;
        let shell = CliRunner::new(&cluster, &token);
        let ids = [
            "--alias shop/orders-db",
            "--description Old-ORDERS",
            "--tag service=orders",
            "--alias bills",
        ]
        .map(|flags| create_key(&shell, flags));
        let found = |words: &str| {
            let said = shell.expect_output(&format!("key list {words}"), 0, "");
            ids.each_ref().map(|id| said.contains(id))
        };
        assert_eq!(found("orders"), [true, true, true, false]);
        assert_eq!(found("rders shop"), [true, false, false, false]);
        assert_eq!(found(&ids[3][..13]), [false, false, false, true]);
        assert_eq!(found("alia"), [false; 4]);
        shell.expect_output("key update-description bills orders", 0, "");
        assert_eq!(found("orders"), [true; 4]);
        shell.expect_output("key list", 0, "alias/bills");

        shell.expect_output("key create --alias bills", 1, "no key was created");
        shell.expect_output("key create --alias a*b", 1, "--alias");
        assert_eq!(
            json(&shell, "key list")["keys"].as_array().unwrap().len(),
            5,
            "with that of the test kit"
        );
        let again = || create_key(&shell, "--alias once --client-token t");
        assert_eq!(again(), again());
        for line in [
            "key rotate bills",
            "key tag set alias/bills a=b",
            "alias create second bills",
            "grant list second",
        ] {
            shell.expect_output(line, 0, "");
        }
        for former in [
            "key describe bills",
            "key policy get bills",
            "policy get strongroom/Auditor",
            "audit list --principal root",
        ] {
            shell.expect_output(former, 0, "");
        }
        shell.expect_output("key delete bills", 1, "key schedule-deletion");
        shell.expect_output(
            "key schedule-deletion bills",
            0,
            &format!("alias/bills is the key {}", ids[3]),
        );
        shell.expect_output("audit list --operation Decipher", 1, "--operation must");

        // A search tells nothing that a Deny hides.
        let statements = json!([
            { "Effect": "Allow", "Action": "kms:ListKeys", "Resource": "*" },
            { "Effect": "Deny", "Action": ["kms:DescribeKey", "kms:ListResourceTags"], "Resource": "*" },
        ]);
        write(&cluster, "lister", &statements);
        for line in [
            "user create app",
            "token create --user app --role policy --token-out app",
            "policy put lister lister",
        ] {
            shell.expect_output(line, 0, "");
        }
        shell.expect_output("policy attach lister --user app", 0, "");
        let said = shell.expect_output("key list orders --token-file app", 1, "5 keys, such as");
        let is_listed = |id: &String| said.lines().any(|line| line.starts_with(id));
        assert_eq!(ids.each_ref().map(is_listed), [true, false, false, false]);
        shell.expect_output("token create --user app --role auditor", 1, "strongroom role attach");
        write(&cluster, "wide", &json!({ "Effect": "Allow", "Action": "*", "Resource": "*" }));
        shell.expect_output("policy lint wide", 0, "");
        shell.expect_output("policy lint wide --strict", 1, "");
        cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_application_gets_one_key_and_a_denial_is_explained_and_fixed() {
        let cluster = Cluster::builder("tasks-application").nodes(1).serving().await.unwrap();
        let token = cluster.init_secrets().administrator_token;
        let shell = CliRunner::new(&cluster, &token);
        let orders = create_key(&shell, "--alias orders");
        create_key(&shell, "--alias bills");
        fs::write(cluster.folder().join("text"), "text").unwrap();
        shell.expect_output(
            "key allow orders --user shop --operation Sign",
            1,
            "choose operations",
        );
        shell.expect_output("user show shop", 1, "NOT_FOUND");
        shell.expect_output(
            "key allow orders --user shop --operation Encrypt --token-out shop",
            0,
            "",
        );
        shell.expect_output(
            "--token-file shop encrypt --key-id orders --in text --out blob",
            0,
            "",
        );
        shell.expect_output(
            "--token-file shop encrypt --key-id bills --in text",
            1,
            "ACCESS_DENIED",
        );
        shell.expect_output("--token-file shop key list", 1, "ACCESS_DENIED");
        shell.expect_output("audit list --user shopp", 1, "there is no user or role shopp");

        let denied = shell.expect_output("--token-file shop decrypt --in blob", 1, "ACCESS_DENIED");
        let command = |text: &str, begins: &str| {
            text[text.find(begins).unwrap()..].split(['`', '\n']).next().unwrap().to_owned()
        };
        let explained = shell.expect_output(
            &command(&denied, "audit explain"),
            0,
            &format!("orders ({orders})"),
        );
        shell.expect_output(&command(&explained, "key allow"), 0, "");
        shell.expect_output("--token-file shop decrypt --in blob", 0, "text");

        let decryptions =
            "audit list --key-id orders --operation Decrypt --outcome success --all --csv";
        let lines = |times: &str| {
            shell
                .expect_output(&format!("{decryptions} {times}"), 0, "")
                .matches("\"shop\"")
                .count()
        };
        assert_eq!((lines("--since 1h"), lines("--since 2d --until 1h")), (1, 0));

        shell.expect_output("token create --user shop --role policy --token-out further", 0, "");
        write(
            &cluster,
            "trust",
            &json!({ "Effect": "Allow", "Action": "sts:AssumeRole", "Principal": { "AWS": format!("{ACCOUNT}:user/shop") } }),
        );
        shell.expect_output("role create night --trust trust", 0, "");
        shell.expect_output(
            "--token-file shop role assume night --session late --token-out session",
            0,
            "",
        );
        let credentials = json(&shell, "user credentials shop");
        assert_eq!(
            ["tokens", "access_keys", "sessions"]
                .map(|it| credentials[it].as_array().unwrap().len()),
            [1; 3]
        );
        assert!(
            !shell
                .expect_output("user credentials role/night", 0, "late")
                .contains("may be missing")
        );

        // Newer sessions push the first one out of the list.
        for _ in 0..50 {
            shell.expect_output(
                "--token-file shop role assume night --session newer --output json",
                0,
                "",
            );
        }
        for who in ["shop", "role/night"] {
            let cut = shell.expect_output(
                &format!("user credentials {who}"),
                0,
                "sessions may be missing",
            );
            shell.expect_output(&command(&cut, "audit list"), 0, "session_name=late");
        }
        assert_eq!(json(&shell, "token list --user shop")["tokens"], credentials["tokens"]);
        shell.expect_output("user revoke shop", 0, "revoked: 2");
        for file in ["shop", "further"] {
            shell.expect_output(&format!("--token-file {file} whoami"), 1, "UNAUTHENTICATED");
        }
        cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn everybody_who_can_use_a_key_is_listed_with_each_way_and_nobody_else() {
        let cluster = Cluster::builder("tasks-users").nodes(1).serving().await.unwrap();
        let token = cluster.init_secrets().administrator_token;
        let shell = CliRunner::new(&cluster, &token);
        create_key(&shell, "--alias orders --tag team=shop");
        let statement = |effect, condition: Value| json!({ "Effect": effect, "Action": "kms:Decrypt", "Resource": "*", "Condition": condition });
        let (tenant, team) = ("kms:EncryptionContext:tenant", "aws:ResourceTag/team");
        let plain = json!({ "Effect": "Allow", "Action": "kms:Decrypt", "Resource": "*" });
        for (name, statements) in [
            ("plain", plain.clone()),
            ("tenant", statement("Allow", json!({ "StringEquals": { tenant: "a" } }))),
            (
                "network",
                json!([
                    plain,
                    statement("Deny", json!({ "NotIpAddress": { "aws:SourceIp": "10.0.0.0/8" } }))
                ]),
            ),
            (
                "variable",
                statement(
                    "Allow",
                    json!({ "StringEquals": { team: "${kms:EncryptionContext:team}" } }),
                ),
            ),
            ("other-team", statement("Allow", json!({ "StringEquals": { team: "bank" } }))),
            (
                "denied",
                json!([plain, statement("Deny", json!({ "StringEquals": { team: "shop" } }))]),
            ),
        ] {
            write(&cluster, name, &statements);
            for line in ["policy put _ _", "user create _", "policy attach _ --user _"] {
                shell.expect_output(&line.replace('_', name), 0, "");
            }
        }
        let named = |name: &str, action| json!({ "Effect": "Allow", "Action": action, "Resource": "*", "Principal": { "AWS": format!("{ACCOUNT}:{name}") } });
        write(
            &cluster,
            "key",
            &json!([named("root", "kms:*"), named("user/named", "kms:Encrypt")]),
        );
        write(
            &cluster,
            "closed",
            &json!([named("user/root", "kms:*"), named("user/named", "kms:Encrypt")]),
        );
        write(
            &cluster,
            "trust",
            &json!({ "Effect": "Allow", "Action": "sts:AssumeRole", "Principal": { "AWS": format!("{ACCOUNT}:user/nobody") } }),
        );
        for line in "user create named; user create nobody; user create granted; user create member; key policy put orders key; \
                 group create clerks; group add clerks member; policy attach plain --group clerks; \
                 role create night --trust trust; policy attach plain --role night; token create --user old --role user; \
                 grant create orders --user granted --operation Decrypt --context-subset a=b; \
                 grant create orders --user plain --operation Decrypt; grant create orders --user denied --operation Decrypt"
        .split("; ")
    {
        shell.expect_output(line, 0, "");
    }
        let users = || {
            let all = json(&shell, "key users orders");
            let ways = |it: &Value| {
                format!(
                    "{} {}",
                    it["name"].as_str().unwrap(),
                    it["ways"].as_object().unwrap().len()
                )
            };
            all["users"].as_array().unwrap().iter().map(ways).collect::<Vec<_>>().join(", ")
        };
        assert_eq!(
            users(),
            "application 1, granted 1, member 1, named 1, network 1, old 1, plain 2, role/night 1, tenant 1, variable 1"
        );
        shell.expect_output("key users orders", 0, &format!("depending on {tenant}"));
        shell.expect_output("key users orders", 0, "can be assumed by nobody");

        let allowed = |line: &str| {
            json(&shell, &format!("policy simulate {line} --key-id orders"))["decisions"][0]["allowed"]
                == true
        };
        assert!(
            allowed("nobody kms:Decrypt --draft tenant --context tenant=a")
                && !allowed("nobody kms:Decrypt --draft tenant")
        );
        assert!(
            allowed("member kms:Decrypt --draft tenant")
                && !allowed("member kms:Decrypt --draft tenant --draft-name plain")
        );
        assert!(!allowed("member kms:Decrypt --draft-key-policy closed"));
        assert!(allowed("old kms:Decrypt") && !allowed("old kms:Decrypt --draft denied"));
        shell.expect_output("key policy put orders closed", 0, "");
        assert_eq!(users(), "granted 1, named 1, plain 1");
        cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn status_says_what_is_wrong_without_a_quorum() {
        let cluster = Cluster::builder("tasks-quorum").fixed_ports().serving().await.unwrap();
        let token = cluster.init_secrets().administrator_token;
        let addresses: Vec<_> =
            cluster.nodes().iter().map(|it| it.client_address().unwrap().to_string()).collect();
        let shell = CliRunner::new(&cluster, &token);
        let mut status = shell.command(&["status", "--address", &addresses.join(",")]).unwrap();
        [2, 3].iter().for_each(|id| cluster.node(*id).kill().unwrap());
        let mut says = || {
            let said = String::from_utf8(status.output()?.stdout)?;
            said.contains("1 of 3 nodes respond").then_some(()).context(said)
        };
        wait::until("status tells", PATIENCE, || ready(says())).await.unwrap();
        cluster.finish().await.unwrap();
    }
}

mod long_command_line {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn an_approved_change_is_completed_by_its_id() {
        let place = tempfile::tempdir().unwrap();
        let place = place.path().to_str().unwrap();
        let cluster = Cluster::builder("tasks-approvals")
            .nodes(1)
            .set("backup", "directory", place)
            .serving()
            .await
            .unwrap();
        let token = cluster.init_secrets().administrator_token;
        let shell = CliRunner::new(&cluster, &token);
        let allowing = |action| json!({ "Effect": "Allow", "Action": action, "Resource": "*" });
        write(&cluster, "wide", &allowing("kms:Encrypt"));
        write(&cluster, "narrow", &allowing("kms:Decrypt"));
        write(
            &cluster,
            "key",
            &json!({ "Effect": "Allow", "Action": "kms:*", "Resource": "*", "Principal": { "AWS": format!("{ACCOUNT}:root") } }),
        );
        write(
            &cluster,
            "trust",
            &json!({ "Effect": "Allow", "Action": "sts:AssumeRole", "Principal": { "AWS": format!("{ACCOUNT}:user/root") } }),
        );
        for line in "key create --alias orders; key create --alias bills; key disable bills; key enable-rotation orders; \
                 user create ann; user create root2; group create clerks; \
                 token create --user eve --role administrator --token-out given; --token-file given token renew --token-out eve"
        .split("; ")
    {
        shell.expect_output(line, 0, "");
    }
        let mut shown = String::new();
        for line in
            ["approval rule on"].into_iter().chain(CHANGES.replace("PLACE", place).split("; "))
        {
            let said = shell.expect_output(line, 1, "APPROVAL_REQUIRED");
            let id = &said[said.find("approval approve ").unwrap() + 17..][..36];
            if shown.is_empty() {
                shell.expect_output(&format!("approval complete {id}"), 1, "waits for another");
            }
            shown += &shell.expect_output("approval list", 0, id);
            shell.expect_output(&format!("--token-file eve approval approve {id}"), 0, "");
            if line.ends_with("wide") {
                shell.expect_output(
                    &format!("--token-file eve approval complete {id}"),
                    1,
                    "only root can",
                );
            }
            if line.starts_with("access-key") {
                shell.expect_output(
                    &format!("approval complete {id} --env-out approved.env"),
                    0,
                    "",
                );
                let settings = fs::read_to_string(cluster.folder().join("approved.env")).unwrap();
                assert!(settings.contains("AWS_SECRET_ACCESS_KEY="));
            } else {
                shell.expect_output(&format!("approval complete {id}"), 0, "");
            }
            if line.starts_with("backup schedule") && !line.ends_with("remove") {
                let count = if line.ends_with("run") { 2 } else { 1 };
                let listed =
                    || json(&shell, &format!("backup list {place}")).as_array().unwrap().len();
                let shown = || {
                    shell
                        .expect_output("audit list --operation RunBackupSchedule", 0, "")
                        .matches("success")
                        .count()
                };
                let is_done =
                    || (shown() == count && listed() == count).then_some(()).context("not yet");
                wait::until("the backup", PATIENCE, || ready(is_done())).await.unwrap();
            }
        }
        assert_eq!(
            json(&shell, "approval list"),
            json!({ "required": false, "valid_hours": 0, "changes": [] })
        );
        for text in [
            "Delete the key bills (",
            "-    \"Action\": \"kms:Encrypt\",",
            "+    \"Action\": \"kms:Decrypt\",",
        ] {
            assert!(shown.contains(text), "{text}: {shown}");
        }
        cluster.finish().await.unwrap();
    }
}
