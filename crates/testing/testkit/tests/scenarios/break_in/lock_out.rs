//! One command ends all that a person has, whatever they do meanwhile.

use std::sync::atomic::{AtomicU32, Ordering};

use super::*;

async fn renew(caller: &Caller) -> Result<String, tonic::Status> {
    let token = strongroom_client::Token::generate().expose().to_owned();
    caller.call("Access/RenewToken", json!({ "new_token": token })).await.map(|_| token)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_of_a_provider_is_locked_out_alone_and_in_every_role() {
    let site = Site::new(in_process("subjects")).await;
    site.prepare_role().await;
    let signer = site.prepare_provider().await;
    let sessions = async |name| {
        let first = site.caller(text(&site.sign_in(&signer, name, "kms").await.unwrap()["token"]));
        [site.caller(&assume(&first).await), first]
    };
    let colleague = sessions("bob").await;
    let person = format!("{PROVIDER}#id-ann");
    for form in ["ann", &person, &web_token(&signer, "ann", "kms")] {
        let stolen = sessions("ann").await;
        let tags = json!([{ "tag_key": form.len().to_string() }]);
        call(&stolen[0], "Keys/TagResource", json!({ "key_id": site.tenant.key_id, "tags": tags }))
            .await;
        site.shell().expect_output(
            &format!("lock-out {form}"),
            0,
            &format!("{person} is locked out"),
        );
        assert!(site.sign_in(&signer, "ann", "kms").await.is_err());
        assert!(
            column(&site.respond(&format!("--user {person}"))["open"], "operation")
                .contains("TagResource")
        );
        site.run(&format!("user unlock {person}"));
        for (ended, kept) in stolen.iter().zip(&colleague) {
            assert!(site.is_locked_out(ended).await && !site.is_locked_out(kept).await);
        }
    }
    assert_eq!(list(&site.json(&format!("changes --since 1h --by {person}"))["changes"]).len(), 3);

    site.run(&format!("identity-provider delete https://{PROVIDER}"));
    assert!(site.is_locked_out(&colleague[0]).await, "a chained session ends with its provider");
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn parallel_revocations_of_ssh_certificates_all_remain() {
    let site = Site::new(in_process("krl")).await;
    site.run("key create --alias ca --spec ECC_NIST_P256 --usage SIGN_SSH_CERTIFICATES");
    let serials = 7_000_001..=7_000_020_u64;
    let revoke =
        |serial| format!("strongroom ssh revoke --krl krl --ca-key ca.pub --serial {serial} &\n");
    site.script(&format!(
        "strongroom ssh public-key ca > ca.pub\n{} wait",
        String::from_iter(serials.clone().map(revoke))
    ));
    let list = fs::read(site.cluster.folder().join("krl")).unwrap();
    assert_eq!(
        serials.filter(|serial| list.windows(8).any(|bytes| bytes == serial.to_be_bytes())).count(),
        20
    );
    site.cluster.finish().await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_thief_who_renews_assumes_and_changes_its_user_in_loops_does_not_outrun_it() {
        let site = Site::new(Cluster::builder("outrun")).await;
        site.prepare_role().await;
        let leaked = site.new_token("thief", "policy");
        attach_all(&site.administrator(), "thief").await;
        let responder =
            site.user_with("responder", json!([statement("Allow", "strongroom:LockOut")])).await;
        // The thief is at the leader, and so sees each change before the responder's node does.
        let leader = site.cluster.leader().await.unwrap().caller();
        let thief = |token: &str| leader.clone().with_token(token);
        let first_session = assume(&thief(&leaked)).await;
        let first_token = renew(&thief(&leaked)).await.unwrap();

        let rounds = &AtomicU32::new(0);
        let keep_going = async |mut token: String, kind: u32| loop {
            let round = rounds.fetch_add(1, Ordering::Relaxed);
            let caller = thief(&token);
            let next = match kind {
                0 => renew(&caller).await,
                1 => {
                    let request = json!({ "role": "reader", "session_name": "again" });
                    caller
                        .call("Access/AssumeRole", request)
                        .await
                        .map(|it| text(&it["token"]).to_owned())
                }
                _ => {
                    let tags = json!([{ "tag_key": "n", "tag_value": round.to_string() }]);
                    caller
                        .call("Policies/TagUser", json!({ "principal": "thief", "tags": tags }))
                        .await
                        .map(|_| token.clone())
                }
            };
            match next {
                Ok(next) => token = next,
                Err(status) if status.reason() == "UNAUTHENTICATED" => return token,
                Err(_) => {}
            }
        };
        let loops = (0..16).map(|kind| {
            keep_going(if kind == 0 { &first_token } else { &first_session }.clone(), kind)
        });
        let lock = async {
            let running = || async {
                anyhow::ensure!(rounds.load(Ordering::Relaxed) > 60);
                Ok(())
            };
            wait::until("the loops run", PATIENCE, running).await.unwrap();
            let follower = site.cluster.follower().await.unwrap().caller().with_token(&responder);
            call(&follower, "Access/LockOut", json!({ "suspects": [leaked] })).await
        };
        let (last_tokens, locked) = tokio::join!(futures::future::join_all(loops), lock);

        assert_eq!(column(&locked["persons"], "name"), "thief");
        for caller in last_tokens.iter().flat_map(|token| site.cluster.callers(token)) {
            assert!(site.is_locked_out(&caller).await);
        }
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn any_name_or_string_leads_to_the_person_and_unlocking_revives_nothing() {
        let site = Site::new(in_process("locks")).await;
        site.prepare_role().await;
        let shell = site.shell();
        site.run("user create ann\npolicy attach all --user ann");
        for form in 0..8 {
            let token = site.json("token create --user ann --role policy");
            let key = site.json("access-key create ann --env-out ann.env --force");
            let other_key = site.json("access-key create ann");
            let ann = site.caller(text(&other_key["token"]));
            let session = assume(&site.caller(&assume(&ann).await)).await;
            let own_session = call(&ann, "Access/GetSessionToken", json!({})).await;
            let note = format!(
                "\u{feff}AKIAIOSFODNN7EXAMPLE is of AWS, but not \"{}\".\r\n",
                text(&token["token"])
            );
            site.write("note.txt", Vec::from_iter(note.encode_utf16().flat_map(u16::to_le_bytes)));
            let forms = [
                "ann",
                "ann.env",
                "note.txt",
                text(&token["metadata"]["token_id"]),
                text(&other_key["token"]),
                &session,
                &session[..20],
                text(&own_session["session_token"]),
            ];

            shell.expect_output(&format!("lock-out -- {}", forms[form]), 0, "ann is locked out:");
            for _ in ["locked", "unlocked"] {
                for ended in [&token, &other_key, &own_session]
                    .map(|it| text(&it["token"]))
                    .into_iter()
                    .chain([&*session])
                {
                    assert!(site.is_locked_out(&site.caller(ended)).await, "form {form}");
                }
                site.run("user unlock ann");
            }
            for id in [&key, &other_key].map(|it| text(&it["access_key_id"])) {
                shell.expect_output(&format!("access-key activate {id}"), 1, "create a new one");
                site.run(&format!("access-key delete {id}"));
            }
        }

        let secret = "wJalrXUtnFEMIK7MDENGbPxRfiCYEXAMPLEKEY12";
        assert!(
            !shell
                .expect_output(&format!("lock-out ann {secret}"), 1, "nobody was locked out")
                .contains(secret)
        );
        assert!(!site.script("strongroom audit list --all --output json").contains(secret));
        assert!(!site.is_locked_out(&site.caller(&site.new_token("ann", "policy"))).await);
        shell.expect_output("lock-out role/reader", 1, "role revoke-sessions");

        site.run("lock-out ann");
        shell.expect_output("lock-out ann", 0, "nothing changed");
        for line in [
            "token create --user ann --role policy",
            "access-key create ann",
            "user certificate-login ann on",
        ] {
            shell.expect_output(line, 1, "user unlock");
        }
        site.run("policy detach all --user ann\nuser delete ann\nuser create ann");
        shell.expect_output("access-key create ann", 1, "user unlock");
        assert_eq!(column(&site.json("lock-out --list")["persons"], "name"), "ann");
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_last_administrator_stays_and_older_denials_and_the_second_person_hold() {
        let site = Site::new(in_process("lock-rights")).await;
        let all = statement("Allow", "strongroom:*");
        let responder = site.user_with("responder", json!([all])).await;
        let responder = CliRunner::new(&site.cluster, &responder);
        responder.expect_output("lock-out root", 1, "token create --user");
        let leaked = site.new_token("root", "administrator");
        let renewed = renew(&site.caller(&leaked)).await.unwrap();
        site.shell().expect_output(&format!("lock-out {leaked}"), 0, "All other credentials");
        assert!(site.is_locked_out(&site.caller(&renewed)).await);
        for shell in [&site.shell(), &responder] {
            shell.expect_output(
                &format!("lock-out {}", site.tenant.administrator),
                1,
                "nothing was done",
            );
            let second = site.new_token("root", "administrator");
            shell.expect_output(&format!("lock-out {second}"), 3, "root is NOT locked out");
            assert!(site.is_locked_out(&site.caller(&second)).await);
        }
        site.new_token("ann", "administrator");
        responder.expect_output("lock-out ann", 0, "ann is locked out");

        let denied = statement("Deny", ["strongroom:RevokeToken", "strongroom:CreateAccessKey"]);
        let limited = site.user_with("limited", json!([all, denied])).await;

        for line in ["lock-out responder", "user unlock ann"] {
            CliRunner::new(&site.cluster, &limited).expect_output(line, 1, "explicit deny");
        }

        let eve = renew(&site.caller(&site.new_token("eve", "administrator"))).await.unwrap();
        let approve = |line| {
            site.shell().expect_output(line, 1, "approv");
            site.run_as(
                &eve,
                &format!(
                    "approval approve {}",
                    column(&site.json("approval list")["changes"], "change_id")
                ),
            );
        };
        approve("approval rule on");
        site.run("approval rule on\nlock-out responder");
        approve("user unlock responder");
        site.run("user unlock responder");
        approve("user unlock ann");
        site.run("lock-out eve");
        site.shell().expect_output("user unlock ann", 1, "approv");
        site.cluster.finish().await.unwrap();
    }
}
