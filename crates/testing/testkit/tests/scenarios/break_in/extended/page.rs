//! `docs/security/incident-response.md`, as it is printed.

use super::*;

const PAGE: &str = include_str!("../../../../../../../docs/security/incident-response.md");

/// Runs the commands of a section in a shell, as the first of two administrators. The other one approves
/// what a command waits for. Returns what each command has printed.
fn run_section(site: &Site, [ann, bob]: &[String; 2], title: &str, variables: &str) -> Vec<String> {
    let section = PAGE.split("\n## ").find(|section| section.starts_with(title)).expect(title);
    let run = |line| run_approved(site, [ann, bob], &format!("{variables}; {line}"));
    section.lines().filter_map(|line| line.strip_prefix("$ ")).map(run).collect()
}

/// Runs a script with the first token, and again after the second has approved what it waits for.
fn run_approved(site: &Site, [ann, bob]: [&str; 2], line: &str) -> String {
    let mut output = site.try_script(ann, line);
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    let waiting = Vec::from_iter(errors.split("approval approve ").skip(1).map(|it| &it[..36]));
    waiting.iter().for_each(|id| site.run_as(bob, &format!("approval approve {id}")));
    if !waiting.is_empty() {
        output = site.try_script(ann, line);
    }
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Turns on the second-person rule, accepts the risks of a test, and returns the tokens of two
/// administrators.
async fn make_fit_for_production(site: &Site, backups: &Path) -> [String; 2] {
    let tokens = ["ann", "bob"].map(|name| {
        let renew =
            format!("strongroom token renew --token-out {name}.token >&2; cat {name}.token");
        let output = site.try_script(&site.new_token(name, "administrator"), &renew);
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    });
    site.run(&format!("backup schedule set {}", backups.display()));
    let report = site.try_script(&tokens[0], "strongroom doctor --output json").stdout;
    for risk in list(&serde_json::from_slice::<Value>(&report).unwrap()["risks"]) {
        if risk["state"] == "open" && risk["id"] != "second-person" {
            site.run(&format!("doctor accept {} --reason test", text(&risk["id"])));
        }
    }
    run_approved(site, [&tokens[0], &tokens[1]], "strongroom approval rule on");
    let passes = || async {
        let output = site.try_script(&tokens[0], "strongroom doctor --production");
        anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
        Ok(())
    };
    strongroom_testkit::wait::until("the cluster is ready", PATIENCE, passes).await.unwrap();
    tokens
}

/// Returns the credentials that the intruder has made. `guest` is an account without rights that it has, too.
async fn intrude(site: &Site, thief: &Caller, guest: &Caller) -> Vec<Caller> {
    let key_id = &site.tenant.key_id;
    decrypt(thief, site.items("acme", 256).await).await;

    let backdoor = site.caller(text(&new_user(thief, "-backdoor").await["token"]));
    call(
        thief,
        "Keys/CreateGrant",
        json!({ "key_id": key_id, "grantee_principal": "-backdoor", "operations": ["Decrypt"] }),
    )
    .await;
    decrypt(&backdoor, site.items("globex", 3).await).await;
    attach_all(thief, "-backdoor").await;

    let first = site.caller(&assume(thief).await);
    let second = site.caller(&assume(&first).await);
    decrypt(&second, site.items("initech", 5).await).await;
    let token = call(
        &backdoor,
        "Access/CreateToken",
        json!({ "principal_name": "quiet", "role": "ROLE_USER" }),
    )
    .await;
    let quiet = site.caller(text(&token["token"]));
    decrypt(&quiet, site.items("umbrella", 7).await).await;

    let closed = call(thief, "Keys/GetKeyPolicy", json!({ "key_id": key_id })).await;
    let open = document(
        json!([{ "Sid": "Open", "Effect": "Allow", "Action": "kms:*", "Resource": "*", "Principal": "*" }]),
    );
    call(thief, "Keys/PutKeyPolicy", json!({ "key_id": key_id, "policy": open })).await;
    decrypt(guest, site.items("acme", 9).await).await;
    call(thief, "Keys/PutKeyPolicy", json!({ "key_id": key_id, "policy": closed["policy"] })).await;

    // The shop has this policy already, and must keep it.
    attach_all(thief, "shop").await;
    let trust = document(
        json!([{ "Effect": "Allow", "Action": "sts:AssumeRole", "Principal": { "AWS": "*" } }]),
    );
    call(thief, "Policies/CreateRole", json!({ "role_name": "open", "trust_policy": trust })).await;
    attach_all(thief, "role/open").await;
    let session =
        call(guest, "Access/AssumeRole", json!({ "role": "open", "session_name": "late" })).await;
    vec![site.caller(text(&session["token"])), backdoor, first, second, quiet]
}

#[tokio::test(flavor = "multi_thread")]
async fn the_steps_find_and_end_all_that_an_intruder_did_while_others_keep_working() {
    let backups = tempfile::tempdir().unwrap();
    let directory = backups.path().to_str().unwrap();
    let site = Site::new(Cluster::builder("incident").set("backup", "directory", directory)).await;
    let root = site.administrator();
    site.prepare_role().await;
    call(
        &root,
        "Keys/CreateAlias",
        json!({ "alias_name": "alias/orders", "target_key_id": site.tenant.key_id }),
    )
    .await;
    let stolen = new_user(&root, "deploy").await;
    let shop = site.caller(text(&new_user(&root, "shop").await["token"]));
    let guest = site.caller(text(&new_user(&root, "guest").await["token"]));
    attach_all(&root, "deploy").await;
    attach_all(&root, "shop").await;
    let shop_session = site.caller(&assume(&shop).await);
    decrypt(&shop_session, site.items("innocent", 1).await).await;

    let certified = site.cluster.node(2).caller_as(TestIdentity::Application(1)).unwrap();
    fs::copy(
        site.cluster.pki().files(TestIdentity::Application(1)).cert,
        site.cluster.folder().join("stolen.pem"),
    )
    .unwrap();
    let thief = certified.clone().with_token(text(&stolen["token"]));
    let made = intrude(&site, &thief, &guest).await;
    let variables = format!("ACCESS_KEY={}", text(&stolen["access_key_id"]));
    let administrators = make_fit_for_production(&site, backups.path()).await;
    let run = |title| run_section(&site, &administrators, title, &variables);

    run("1.");
    assert!(site.is_locked_out(&site.caller(text(&stolen["token"]))).await);
    assert!(site.is_locked_out(&certified.with_token(&site.tenant.user)).await);

    assert!(run("2.")[1].contains("tenant=initech"));
    let report = site.json("audit exposure --user deploy --since 2d");
    let exposed: Value = list(&report["key_uses"])
        .iter()
        .map(|row| (text(&row["encryption_context"]["tenant"]), row["count"].clone()))
        .collect();
    assert_eq!(exposed, json!({ "acme": 256, "globex": 3, "initech": 5, "umbrella": 7 }));
    let changes: Vec<_> =
        list(&report["changes"]).iter().map(|change| text(&change["operation"])).collect();
    assert_eq!(
        changes.join(" "),
        "CreateUser CreateAccessKey CreateGrant AttachPolicy AssumeRole AssumeRole CreateToken PutKeyPolicy PutKeyPolicy \
         AttachPolicy CreateRole AttachPolicy"
    );
    assert!(text(&report["changes"][7]["request"]["policy"]).contains("Open"));
    assert!(
        list(&report["uses_by_others"])
            .iter()
            .any(|row| row["caller"] == "guest" && row["count"] == 9)
    );
    site.shell().expect_output(
        "audit exposure --certificate stolen.pem --since 1h",
        0,
        "add --access-key AKIA",
    );
    // An auditor may look at less, and still gets the report.
    CliRunner::new(&site.cluster, &site.tenant.auditor).expect_output(
        "audit exposure --user deploy --since 1h",
        0,
        "token revoke",
    );
    site.shell().expect_output(
        "audit exposure --user depoly --since 1h",
        1,
        "no user or role depoly",
    );

    // The lock-out has ended the two sessions of the stolen key, and nothing that it has created.
    for (caller, has_ended) in made.iter().zip([false, false, true, true, false]) {
        assert_eq!(site.is_locked_out(caller).await, has_ended);
    }
    // The script fails at each command that waits for an approval, or that an earlier round has made.
    let round =
        |_| run_section(&site, &administrators, "3.", r#"sh() { command sh "$@" || true; }"#);
    assert!((0..4).map(round).any(|printed| printed[2].is_empty()));
    site.shell().expect_output(
        "audit exposure --user deploy --since 2d --fail-if-open",
        4,
        "Decrypt by guest",
    );
    let open = site.json("audit exposure --user deploy --since 2d")["open"].take();
    let accepted = format!("IDS={}", column(&open, "id").replace(' ', ","));
    assert!(
        run_section(&site, &administrators, "4.", &accepted)[0].contains("The report is clean")
    );
    for caller in &made {
        assert!(site.is_locked_out(caller).await);
    }
    assert!(!site.shell().expect_output("grant list orders", 0, "").contains("backdoor"));
    assert!(!site.is_locked_out(&shop).await && !site.is_locked_out(&shop_session).await);

    let printed = run_section(&site, &administrators, "5.", "export STRONGROOM_OUTPUT=json");
    let new = site.caller(text(&printed[1].parse::<Value>().unwrap()["token"]));
    decrypt(&new, site.items("acme", 1).await).await;

    run("Stop everything");
    site.cluster.node(3).wait_seal("sealed").await.unwrap();
    site.cluster.finish().await.unwrap();
}
