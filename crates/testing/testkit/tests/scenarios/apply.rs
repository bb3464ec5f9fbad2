//! `strongroom apply`, with the files of its page.

use std::{fs, path::Path, process::Command};

use strongroom_testkit::{Cluster, fixture::CliRunner, free_address, server_binary, wait};

use crate::programs::{block, serve};

const PAGE: &str = include_str!("../../../../../docs/deployment/apply.md");
const SAME: &str = "Nothing to change.";

/// Runs a command against a new development server with the fixed key of the page.
async fn with_new_server(folder: &Path, name: &str, arguments: &str) -> Vec<u8> {
    let strongroom = |line: &str| {
        let mut command = Command::new(server_binary().unwrap());
        command
            .args(line.split(' '))
            .current_dir(folder)
            .env("STRONGROOM_CLIENT_CONFIG", format!("{name}/client.toml"));
        command
    };
    let (listen, monitor) = (free_address().unwrap(), free_address().unwrap());
    let mut dev = strongroom(&format!(
        "dev --dir {name} --listen {listen} --monitor {monitor} --apply keys.toml"
    ));
    dev.stdout(std::process::Stdio::null());
    let _server = serve(dev, listen).await;
    let is_ready = wait::until("it is ready", std::time::Duration::from_mins(1), || async {
        anyhow::ensure!(
            strongroom(&format!("health --monitor {monitor}")).output()?.status.success()
        );
        Ok(())
    });
    is_ready.await.unwrap();
    let output = strongroom(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ciphertext_of_one_development_server_opens_in_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    fs::write(folder.join("keys.toml"), block(PAGE, "toml\n[keys.test]")).unwrap();
    fs::write(folder.join("plain"), "stored").unwrap();
    with_new_server(
        folder,
        "first",
        "encrypt --key-id 1234abcd-12ab-44cd-96ef-1234567890ab --in plain --out blob",
    )
    .await;
    assert_eq!(
        with_new_server(folder, "second", "decrypt --key-id alias/test --in blob").await,
        b"stored"
    );
}

const OWNED: &str = r#"
owner = "platform"
policies.allow.Statement = { Effect = "Allow", Action = "kms:Sign", Resource = "*" }
policies.limit.Statement = { Effect = "Allow", Action = "kms:Sign", Resource = "*" }
policies.deny.Statement = { Effect = "Deny", Action = "kms:Sign", Resource = "*" }
groups.allowed.policies = ["allow"]
groups.denied.policies = ["deny"]
users.leaver = { policies = ["deny"], groups = ["denied"], boundary = "limit", tags.a = "b" }
users.earlier = { policies = ["allow"], groups = ["allowed", "denied"], boundary = "limit" }
roles.night.trust.Statement = { Effect = "Allow", Action = "sts:AssumeRole", Principal.AWS = "000000000000" }
keys.orders.grants.read = { user = "earlier", operations = ["Decrypt"], context_subset.tenant = "a" }
"#;

#[tokio::test(flavor = "multi_thread")]
async fn pruning_deletes_only_what_the_file_created_and_lifts_no_limit() {
    let cluster = Cluster::builder("prune").nodes(1).serving().await.unwrap();
    let token = cluster.init_secrets().administrator_token;
    let shell = CliRunner::new(&cluster, &token);
    let applies = |text: &str, flags: &str, code, said: &str| {
        fs::write(cluster.folder().join("file"), text).unwrap();
        shell.expect_output(&format!("apply file {flags}"), code, said)
    };
    shell.expect_output("user create earlier", 0, "");
    applies(OWNED, "--check", 3, "create the grant read");
    applies(OWNED, "--prune", 0, "Changes made");
    applies(OWNED, "--prune --check", 0, SAME);
    applies(&OWNED.replace("Decrypt", "Encrypt"), "--prune", 0, "replace the grant read");
    assert!(!shell.expect_output("user show earlier", 0, "Encrypt").contains("Decrypt"));
    shell.expect_output("access-key create leaver", 0, "");
    shell.expect_output("grant create orders --user earlier --operation DescribeKey", 0, "");

    applies("[users.x]", "--prune", 1, "needs a line");
    applies("owner = 'other'", "--prune", 0, SAME);
    applies("owner = 'other'\n[users.leaver]", "--prune", 1, "the owner platform");
    let empty = "owner = 'platform'";
    applies(empty, "--check", 0, SAME);
    applies(empty, "--prune", 0, "Changes made: 5");
    applies(empty, "--prune --check", 0, "it has a Deny for earlier");

    for gone in ["user show leaver", "role show night", "group show allowed", "policy show allow"] {
        shell.expect_output(gone, 1, "NOT_FOUND");
    }
    shell.expect_output("group show denied", 0, "policies: deny");
    shell.expect_output("user show earlier", 0, "limit");
    assert!(!shell.expect_output("grant list orders", 0, "DescribeKey").contains("Encrypt"));
    applies(OWNED, "--prune", 0, "user leaver: create");
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_change_of_an_alias_gives_the_files_grants_to_another_key() {
    const FILE: &str = "owner = 'us'\naliases.second = 'orders'\n[users.shop]\n[keys.orders]\n\
                        grants.read = { user = 'shop', operations = ['Decrypt'] }\n";
    let cluster = Cluster::builder("apply-aliases").nodes(1).serving().await.unwrap();
    let token = cluster.init_secrets().administrator_token;
    let shell = CliRunner::new(&cluster, &token);
    let applies = |text: &str, flags: &str, code, said: &str| {
        fs::write(cluster.folder().join("file"), text).unwrap();
        shell.expect_output(&format!("apply file {flags}"), code, said)
    };
    let run = |line: &str| shell.expect_output(line, 0, "");
    let id = |alias| {
        let described = shell.run_json(&["key", "describe", alias]).unwrap().output;
        described["key_metadata"]["key_id"].as_str().unwrap().to_owned()
    };
    applies(FILE, "--prune", 0, "Changes made");
    run("key create --alias foreign");
    let (own, foreign) = (id("orders"), id("foreign"));
    let with_id = |id: &str| format!("{FILE}id = '{id}'");

    // The file names the target of a further alias, so it moves that back, and is then content.
    run("alias update second foreign");
    applies(FILE, "--prune", 0, "move the alias");
    applies(FILE, "--check", 0, SAME);
    applies("aliases.third = 'second'", "--check", 1, "write the id of the right key");

    // Pruning knows the key by its id while the alias is missing.
    run("alias delete orders");
    applies(FILE, "--prune", 1, &format!("add id = \"{own}\""));
    applies(&with_id(&own), "--prune", 0, "Changes made: 1");
    applies(FILE, "--prune --check", 0, SAME);

    for changes in [
        &["alias delete orders", "alias create orders foreign"][..],
        &["alias update orders foreign"],
    ] {
        changes.iter().for_each(|line| drop(run(line)));
        for flags in ["--check --strict", "--prune"] {
            applies(FILE, flags, 1, &format!("but has named {own} before"));
        }
        let said = applies(&with_id(&own), "--prune", 1, "its entry has another id");
        assert!(!run(&format!("grant list {foreign}")).contains("shop"));
        run(said.split("`strongroom ").nth(1).unwrap().split('`').next().unwrap());
        applies(&with_id(&own), "--prune --check", 0, SAME);
    }

    run("alias update orders foreign");
    applies(&with_id(&foreign), "--prune", 0, "revoke the grant read");
    applies(&with_id(&foreign), "--prune --check", 0, SAME);
    assert!(run(&format!("grant list {foreign}")).contains("shop"));
    cluster.finish().await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_file_is_applied_once_and_what_differs_is_put_right_without_deleting() {
        let places = tempfile::tempdir().unwrap();
        let place = places.path().display().to_string();
        let builder = Cluster::builder("apply").nodes(1).set("backup", "directory", place.clone());
        let cluster = builder.set("audit", "directory", place.clone()).serving().await.unwrap();
        let token = cluster.init_secrets().administrator_token;
        let shell = CliRunner::new(&cluster, &token);
        let applies = |text: &str, flags: &str, code, said: &str| {
            fs::write(cluster.folder().join("file"), text).unwrap();
            shell.expect_output(&format!("apply file{flags}"), code, said)
        };
        let page = block(PAGE, "toml");
        applies(&page, " --dry-run", 0, "+      \"Effect\": \"Allow\"");
        shell.expect_output("key describe alias/orders", 1, "NOT_FOUND");
        applies(&page, "", 0, "Changes made");
        let settings = format!(
            "{page}backups = {{ destination = '{place}/backups', every = '6h' }}\naudit_archive.destination = '{place}/audit'\n"
        );
        fs::create_dir(places.path().join("audit")).unwrap();
        applies(&settings, "", 1, "does not exist");
        fs::create_dir(places.path().join("backups")).unwrap();
        applies(&settings, "", 0, "Changes made: 1");
        applies(&format!("\u{feff}{}", settings.replace('\n', "\r\n")), "", 0, SAME);

        let id = |alias| {
            shell.run_json(&["key", "describe", alias]).unwrap().output["key_metadata"]["key_id"]
                .as_str()
                .unwrap()
                .to_owned()
        };
        let orders = id("alias/orders");
        assert_eq!(orders, id("alias/invoices"));
        // A key that lost its alias is not taken for a new one.
        shell.expect_output("alias delete alias/orders", 0, "");
        applies(&page, "", 1, "its alias was deleted");
        shell.expect_output(&format!("key schedule-deletion {orders}"), 0, "");
        applies(&page, "", 0, "Changes made");
        assert_ne!(id("alias/orders"), orders);

        let policy = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"000000000000"},"Action":"kms:*","Resource":"*"}}"#;
        let changed = format!(
            r#"{{"keys": {{"bills": {{}}, "orders": {{"description": "é", "tags": {{"a": "b"}}, "rotation_days": 0, "enabled": false, "policy": {policy}}}}},
        "aliases": {{"invoices": "bills"}}, "groups": {{"shop": {{"policies": []}}}},
        "users": {{"orders": {{"groups": [], "roles": ["auditor"], "boundary": "orders", "tags": {{"a": "b"}}, "certificate_login": true}}}}}}"#
        );
        applies(&changed, "", 0, "Changes made: 15");
        applies(&changed, "", 0, SAME);
        assert_eq!(id("alias/invoices"), id("alias/bills"));
        shell.expect_output("role list", 0, "nightly");

        for (text, said) in [
            ("[keys.releases]\nspec = 'RSA_2048'", "another spec"),
            ("[users.x]\npolicies = ['missing']", "has the policy missing"),
            ("[keys.x]\nrotate = 1", "unknown field `rotate`"),
            ("[users.'a b']", "its name"),
            ("[users.x]\ntags.'aws:a' = 'b'", "user x"),
            ("[keys.x]\nspec = 'HMAC_256'\nusage = 'SIGN_VERIFY'", "key alias/x"),
            ("[keys.orders]\nrotation_days = 100", "not enabled"),
            ("grants.a = { user = 'nobody', operations = ['Decrypt'] }", "user or role nobody"),
            ("grants.a = { user = 'orders', operations = ['Sign'] }", "no operation of this key"),
            ("[keys.'a b']", "can't be an alias"),
            ("[keys.'alias/new']", "twice"),
            ("[policies]\nx = '{\"Statement\": 1}'", "policy x"),
            ("[cluster.audit_retention]\nmax_size = '5'", "max_size"),
            (
                "[keys.x]\nid = '1234abcd-12ab-44cd-96ef-1234567890ab'",
                "only `strongroom dev --apply`",
            ),
        ] {
            applies(&format!("[keys.new]\n{text}"), "", 1, said);
        }
        applies(r#"{"users": {"a": {"boundary": "orders"}, "a": {}}}"#, "", 1, "is there twice");
        shell.expect_output("key describe alias/new", 1, "NOT_FOUND");

        shell.expect_output(
            "token create --user second --role administrator --token-out second.token",
            0,
            "",
        );
        shell.expect_output("--token-file second.token token renew --token-out own.token", 0, "");
        for (text, said) in [
            ("cluster.second_person = true", "1 of 1"),
            ("[keys.orders]\nenabled = true\n[keys.new]", "3 of 3"),
        ] {
            applies(text, "", 1, &format!("{said} changes wait for a second person"));
            let waiting = shell.run_json(&["approval", "list"]).unwrap().output;
            for change in waiting["changes"].as_array().unwrap() {
                let change = change["change_id"].as_str().unwrap();
                shell.expect_output(
                    &format!("--token-file own.token approval approve {change}"),
                    0,
                    "",
                );
            }
            applies(text, "", 0, "Changes made");
            applies(text, "", 0, SAME);
        }
        cluster.finish().await.unwrap();
    }
}

mod long_command_line {
    use std::time::{Duration, Instant};

    use strongroom_testkit::{LinkProxy, LinkState};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn from_far_away_a_key_costs_less_than_a_round_trip() {
        const KEYS: u32 = 128;
        const ROUND_TRIP: Duration = Duration::from_millis(400);
        let cluster = Cluster::builder("apply-far-away").nodes(1).serving().await.unwrap();
        let keys = (0..KEYS).map(|number| {
            format!("[keys.k{number}.grants.reads]\nuser = 'shop'\noperations = ['Decrypt']\n")
        });
        let file = format!("owner = 'platform'\n[users.shop]\n{}", String::from_iter(keys));
        fs::write(cluster.folder().join("keys.toml"), file).unwrap();
        let token = cluster.init_secrets().administrator_token;
        CliRunner::new(&cluster, &token).run(&["apply", "keys.toml"]).unwrap();

        let link = LinkProxy::listen().await.unwrap();
        link.set_target(cluster.node(1).client_address().unwrap());
        let address = [("STRONGROOM_ADDRESS", link.address().to_string())];
        let shell = CliRunner::new(&cluster, &token).with_env(address);
        let [near, far] = [LinkState::Open, LinkState::Distant(ROUND_TRIP)].map(|state| {
            link.set(state);
            let began = Instant::now();
            // The report on access finds the test cluster's own user, who can use every key.
            let said = shell.expect_output("apply --check --prune --strict keys.toml", 3, SAME);
            assert!(said.contains("not in the file: application can call"), "{said}");
            began.elapsed()
        });
        assert!(far < near + ROUND_TRIP * KEYS, "{near:?} from nearby, {far:?} from far away");
        cluster.finish().await.unwrap();
    }
}
