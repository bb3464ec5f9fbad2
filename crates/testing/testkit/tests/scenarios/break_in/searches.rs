//! A search accepts each name that we print, fails for a name that it can't resolve, shows a tenant
//! only its own keys, and prints its events as they arrive.

use std::{
    collections::BTreeSet,
    io::{BufRead as _, BufReader, Read as _},
    process::{Child, ChildStdout, Stdio},
};

use futures::{StreamExt as _, stream};
use strongroom_wire::v1::Role;

use super::*;

const UNKNOWN_ID: &str = "00000000-0000-4000-8000-000000000001";

/// A visitor of the console who has signed in as the auditor.
struct Browser {
    http: reqwest::Client,
    url: String,
    cookie: String,
}

impl Browser {
    async fn sign_in(site: &Site) -> Self {
        let ca = reqwest::Certificate::from_pem(&fs::read(site.cluster.pki().ca_path()).unwrap());
        let http = reqwest::Client::builder().tls_certs_only([ca.unwrap()]);
        let http = http.redirect(reqwest::redirect::Policy::none()).build().unwrap();
        let url = format!("https://{}/console", site.cluster.node(1).client_address().unwrap());
        let form = http.post(format!("{url}/sign-in"));
        let form = form.header("content-type", "application/x-www-form-urlencoded");
        let response = form.body(format!("token={}", site.tenant.auditor)).send().await.unwrap();
        let cookie = response.headers()["set-cookie"].to_str().unwrap().split(';').next();
        Self { cookie: cookie.unwrap().to_owned(), http, url }
    }

    /// Returns whether the request has succeeded, and its body.
    async fn get(&self, path: &str, query: &[(&str, &str)]) -> (bool, String) {
        let url = reqwest::Url::parse_with_params(&format!("{}/{path}", self.url), query).unwrap();
        let response = self.http.get(url).header("cookie", &self.cookie).send().await.unwrap();
        (response.status().is_success(), response.text().await.unwrap())
    }
}

impl Site {
    /// The sequence numbers that `audit list` finds with one filter.
    #[track_caller]
    fn found_by(&self, option: &str, name: &str) -> BTreeSet<u64> {
        let filter = format!("{option}={name}");
        let printed = self.shell().run_json(&["audit", "list", "--all", &filter]).unwrap().output;
        list(&printed["events"]).iter().map(|event| event["sequence"].as_u64().unwrap()).collect()
    }

    fn tenant_key(&self, alias: &str, tenant: &str) -> String {
        self.run(&format!("key create --alias {alias} --tag tenant={tenant}"));
        text(&self.json(&format!("alias list --prefix {alias}"))["aliases"][0]["target_key_id"])
            .to_owned()
    }
}

async fn encrypt(by: &Caller, key: &str, tenant: &str) -> Value {
    call(by, "Crypto/Encrypt", plaintext_item(key, tenant)).await
}

fn plaintext_item(key: &str, tenant: &str) -> Value {
    json!({ "key_id": key, "plaintext": "aGk=", "encryption_context": { "of": tenant } })
}

/// Makes events of a session, a subject, a deleted user, and a user with the name of a role.
async fn site_with_many_callers(name: &str) -> (Site, String) {
    let site = Site::new(in_process(name)).await;
    site.prepare_role().await;
    let key = site.tenant_key("orders", "acme");
    let ann = site.caller(text(&new_user(&site.administrator(), "ann").await["token"]));
    attach_all(&site.administrator(), "ann").await;
    encrypt(&site.caller(&assume(&ann).await), "alias/orders", "acme").await;
    let signer = site.prepare_provider().await;
    let session = site.sign_in(&signer, "bob", "kms").await.unwrap();
    encrypt(&site.caller(text(&session["token"])), &key, "acme").await;
    for user in ["leaver", "staff"] {
        site.run(&format!("user create {user}"));
        let token = site.new_token(user, "policy");
        site.caller(&token).encrypt(&key, b"denied", &[]).await.unwrap_err();
    }
    site.run("user delete leaver");
    (site, key)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_with_a_prefix_finds_only_its_own_caller() {
    let (site, _) = site_with_many_callers("prefixed-names").await;
    let events = site.json("audit list --all");
    let those = |is_wanted: &dyn Fn(&Value) -> bool| -> BTreeSet<u64> {
        let wanted = list(&events["events"]).iter().filter(|event| is_wanted(event));
        wanted.map(|event| event["sequence"].as_u64().unwrap()).collect()
    };
    let is_denial = |event: &Value| event["kind"] == "denial";
    let job = those(&|event| event["parameters"]["caller_session_name"] == "job");
    let role = those(&|event| event["principal_name"] == "staff" && !is_denial(event));
    let user = those(&|event| event["principal_name"] == "staff" && is_denial(event));
    let role_id =
        text(&site.json("audit list --user role/reader")["events"][0]["principal_id"]).to_owned();
    for (name, expected) in [
        ("role/reader/job", &job),
        ("assumed-role/reader/job", &job),
        ("arn:aws:sts::000000000000:assumed-role/reader/job", &job),
        (&format!("{role_id}:job"), &job),
        ("role/staff", &role),
        ("arn:aws:iam::000000000000:role/staff", &role),
        ("user/staff", &user),
        ("arn:aws:iam::000000000000:user/staff", &user),
        ("staff", &(&role | &user)),
        (
            &format!("{PROVIDER}#id-bob"),
            &those(&|event| event["parameters"]["caller_subject"] == "id-bob"),
        ),
    ] {
        assert!(!expected.is_empty(), "{name}");
        assert_eq!(&site.found_by("--user", name), expected, "{name}");
    }
    let by_cluster = site.found_by("--user", "the cluster");
    let without_principal = site.json("audit list --all --user -");
    let without_principal = list(&without_principal["events"]);
    assert!(without_principal.iter().all(|event| event["principal_id"] == ""));
    let is_by_cluster = |event: &Value| by_cluster.contains(&event["sequence"].as_u64().unwrap());
    let found = without_principal.iter().filter(|event| is_by_cluster(event));
    assert_eq!(found.filter(|event| event["certificate_id"] == "").count(), by_cluster.len());
    assert!(by_cluster.len() < without_principal.len(), "an operator has initialised the cluster");
    // Reports take a role by the name that the log prints.
    site.shell().expect_output("policy generate reader", 0, "kms:Encrypt");
    site.shell().expect_output(
        "audit exposure --since 1h --user reader",
        0,
        "revoke-sessions reader",
    );
    site.run("changes --since 1h --by reader\nchanges --since 1h --by leaver");
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_creates_a_user_beside_a_role_in_passing() {
    let site = Site::new(in_process("beside-role")).await;
    site.prepare_role().await;
    site.tenant_key("orders", "acme");
    let shell = site.shell();
    shell.expect_output("key allow orders --user reader", 1, "role/reader");
    shell.expect_output("token create --user reader --role user", 1, "user create");
    shell.expect_output("user show reader", 1, "");
    site.run(
        "key allow orders --user role/reader\nuser create reader\nkey allow orders --user reader",
    );
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_report_of_a_tenant_shows_nothing_about_another() {
    let site = Site::new(in_process("tenant-report")).await;
    let [files, mail] = ["acme-files", "acme-mail"].map(|alias| site.tenant_key(alias, "acme"));
    let other = site.tenant_key("globex", "globex");
    let service = site.caller(&site.tenant.user);
    let items = [(&files, "acme"), (&other, "globex"), (&mail, "acme")];
    let items = items.map(|(key, tenant)| plaintext_item(key, tenant));
    call(&service, "Crypto/EncryptBatch", json!({ "items": items })).await;
    let sides = [(&files, "acme"), (&other, "globex")];
    let mut moves = Vec::new();
    for [(from, from_tenant), (to, to_tenant)] in [sides, [sides[1]; 2], [sides[1], sides[0]]] {
        let request = json!({
            "ciphertext_blob": encrypt(&service, from, from_tenant).await["ciphertext_blob"],
            "source_encryption_context": { "of": from_tenant },
            "destination_key_id": to,
            "destination_encryption_context": { "of": to_tenant },
        });
        call(&service, "Crypto/ReEncrypt", request.clone()).await;
        moves.push(request);
    }
    call(&service, "Crypto/ReEncryptBatch", json!({ "items": moves })).await;
    let (shell, browser) = (site.shell(), Browser::sign_in(&site).await);
    let check = |report: &str| {
        assert!(!report.contains("globex") && !report.contains(&other), "{report}");
        assert!(report.contains("EncryptBatch") && report.contains("ReEncrypt"), "{report}");
    };
    for filter in
        ["--tag tenant=acme", "--key-id acme-files --key-id acme-mail", "--key-id acme-files"]
    {
        for format in ["--output table", "--json", "--csv"] {
            check(&shell.expect_output(&format!("audit list --all {filter} {format}"), 0, ""));
        }
    }
    check(&shell.expect_output("audit tail --key-id acme-files,acme-mail --json", 0, ""));
    for path in ["audit", "audit/export"] {
        check(&browser.get(path, &[("tag", "tenant=acme")]).await.1);
    }
    let by_name = &site.found_by("--key-id", &files) | &site.found_by("--key-id", &mail);
    assert_eq!(site.found_by("--tag", "tenant=acme"), by_name);
    let batch = &site.json("audit list --tag tenant=acme --operation EncryptBatch")["events"][0];
    assert_eq!((&batch["item_count"], list(&batch["items"]).len()), (&json!(2), 2));
    // Each side keeps its place in its pair, and the pair of the other tenant is gone.
    let batch = &site.json("audit list --tag tenant=acme --operation ReEncryptBatch")["events"][0];
    let is_own = Vec::from_iter(list(&batch["items"]).iter().map(|item| item["key_id"] == *files));
    assert_eq!((&batch["item_count"], is_own), (&json!(2), vec![true, false, false, true]));
    // A filter can't probe what is hidden.
    assert_eq!(site.json("audit list --tag tenant=acme --context of=globex")["events"], json!([]));
    site.cluster.finish().await.unwrap();
}

/// Starts `audit list --all`, and waits for its first line. The command then waits for the reader,
/// because its first page is larger than the pipe.
fn start_listing(site: &Site, token: &str, format: &str) -> (Child, BufReader<ChildStdout>) {
    let arguments = ["audit", "list", "--all", format];
    let mut command = CliRunner::new(&site.cluster, token).command(&arguments).unwrap();
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(child.stdout.take().unwrap());
    assert!(output.read_line(&mut String::new()).unwrap() > 0);
    (child, output)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_list_is_printed_page_by_page_and_says_if_it_ends_early() {
    // Together these are several pages, and more than 6 MiB.
    const EVENTS: usize = 900;
    let site = Site::new(in_process("streams")).await;
    let (user, padding) = (site.caller(&site.tenant.user), "x".repeat(7500));
    let context = [("padding", padding.as_str())];
    let uses = stream::iter(0..EVENTS).map(|_| user.data_key(&site.tenant.key_id, &context));
    uses.buffer_unordered(32).for_each(async |made| assert!(made.is_ok())).await;

    for format in ["--output=table", "--json", "--csv"] {
        let root = site.administrator();
        let created = root.create_token("lister", Role::Auditor).await.unwrap();
        let (child, mut output) = start_listing(&site, &created.token, format);
        // A command that had read all pages before it printed would not notice this.
        root.revoke_token(&created.metadata.unwrap().token_id).await.unwrap();
        let mut rest = String::new();
        output.read_to_string(&mut rest).unwrap();
        assert_eq!(child.wait_with_output().unwrap().status.code(), Some(1), "{format}");
        assert!((1..EVENTS).contains(&rest.matches(&padding).count()), "{format}");
        if format == "--json" {
            assert!(serde_json::from_str::<Value>(&format!("{{{rest}")).is_err());
        } else {
            assert!(rest.lines().last().unwrap().contains("INCOMPLETE"), "{format}");
        }
    }

    let (child, output) = start_listing(&site, &site.tenant.auditor, "--csv");
    drop(output);
    assert_eq!(String::from_utf8_lossy(&child.wait_with_output().unwrap().stderr), "");

    let browser = Browser::sign_in(&site).await;
    let (is_ok, csv) = browser.get("audit/export", &[("operation", "GenerateDataKey")]).await;
    assert!(is_ok && csv.len() > 6 << 20 && !csv.contains("INCOMPLETE"));
    assert_eq!(csv.matches(&padding).count(), EVENTS);
    site.cluster.finish().await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn more_changes_than_fit_into_memory_are_listed_in_order() {
        // Each has an earlier, a later and a present description: more than 8 MiB together.
        const CHANGES: usize = 600;
        let site = Site::new(in_process("many-changes")).await;
        let root = site.administrator();
        let description = |number: usize| format!("{number:03}").repeat(2700);
        for number in 0..CHANGES {
            let request =
                json!({ "key_id": site.tenant.key_id, "description": description(number) });
            call(&root, "Keys/UpdateKeyDescription", request).await;
        }
        let said = site.shell().expect_output("changes --since 1h --json", 3, "warning: ");
        let printed: Value = said.split_once("warning: ").unwrap().0.parse().unwrap();
        let changes = list(&printed["changes"]).iter();
        let updates = changes.filter(|change| change["operation"] == "UpdateKeyDescription");
        let texts = updates.map(|change| change["differences"][0]["after"].as_str().unwrap());
        assert!(texts.eq((0..CHANGES).map(description)));
        assert_eq!((&printed["complete"], &printed["commands"]), (&json!(false), &json!([])));
        site.shell().expect_output("changes --since 1h", 3, "--commands");
        site.shell().expect_output("changes --since 1h --commands", 0, "strongroom key");
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn each_printed_name_finds_its_event_again() {
        let (site, key) = site_with_many_callers("printed-names").await;
        let browser = Browser::sign_in(&site).await;
        // Each option and name, with the events for which it was printed.
        let mut printed = std::collections::BTreeMap::<(&str, String), BTreeSet<u64>>::new();
        let mut add = |option: &'static str, name: &str, sequence: u64| {
            if !name.is_empty() {
                printed.entry((option, name.to_owned())).or_default().insert(sequence);
            }
        };
        for line in site.shell().expect_output("audit list --all", 0, "").lines().skip(1) {
            let cells: Vec<_> =
                line.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect();
            add("--user", cells[4], cells[0].parse().unwrap());
        }
        for event in list(&site.json("audit list --all")["events"]) {
            let sequence = event["sequence"].as_u64().unwrap();
            let field = |name: &str| event[name].as_str().or(event["parameters"][name].as_str());
            for name in
                ["principal_id", "certificate_name", "caller_session_name", "caller_subject"]
            {
                add("--user", field(name).unwrap_or_default(), sequence);
            }
            for name in ["key_id", "alias_name"] {
                add("--key-id", field(name).unwrap_or_default(), sequence);
            }
        }
        let page = browser.get("audit", &[]).await.1;
        for row in page.split("<tr><td><a href=\"/console/audit/").skip(1) {
            let sequence = row.split(['?', '"']).next().unwrap().parse().unwrap();
            add(
                "--user",
                row.split("<td><bdi>").nth(1).unwrap().split('<').next().unwrap(),
                sequence,
            );
            if let Some((before, _)) = row.split_once("…</span>") {
                add("--key-id", &format!("{}…", before.rsplit('>').next().unwrap()), sequence);
            }
        }
        for name in ["reader", "staff", "leaver", "-", "–", "job", "id-bob"] {
            assert!(printed.contains_key(&("--user", name.to_owned())), "{name}: {printed:?}");
        }
        for ((option, name), sequences) in &printed {
            let found = site.found_by(option, name);
            assert!(found.is_superset(sequences), "{option} {name}: {found:?}, not {sequences:?}");
            let field = if *option == "--user" { "principal" } else { "key" };
            let csv = browser.get("audit/export", &[(field, name)]).await.1;
            assert!(
                sequences.iter().all(|at| csv.contains(&format!("\n\"{at}\","))),
                "{name}: {csv}"
            );
        }
        for (grouping, option) in [("caller", "--user"), ("key", "--key-id")] {
            for count in list(&site.json(&format!("audit stats --by {grouping}"))) {
                let found = site.found_by(option, text(&count["name"]));
                assert!(found.len() as u64 >= count["events"].as_u64().unwrap(), "{count}");
            }
        }
        assert_eq!(
            site.found_by("--key-id", &format!("orders ({key})")),
            site.found_by("--key-id", &key)
        );
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_name_that_can_not_be_resolved_is_an_error() {
        let site = Site::new(in_process("unknown-names")).await;
        site.prepare_role().await;
        site.tenant_key("orders", "acme");
        let (shell, browser) = (site.shell(), Browser::sign_in(&site).await);
        let other_cluster = format!("arn:aws:kms:elsewhere:111122223333:key/{UNKNOWN_ID}");
        let callers = [
            "raeder",
            "user/reader",
            "role/reader/nobody",
            "certificate/nobody",
            "id.example.com#nobody",
            "arn:aws:iam::111122223333:role/reader",
            UNKNOWN_ID,
        ];
        for name in callers {
            shell.expect_output(&format!("audit list --user {name} --csv"), 1, name);
            shell.expect_output(&format!("changes --since 1h --by {name}"), 1, name);
            let (is_ok, page) = browser.get("audit/export", &[("principal", name)]).await;
            assert!(!is_ok && !page.contains("sequence,time"), "{name}: {page}");
        }
        for name in
            ["ordres", UNKNOWN_ID, &other_cluster, "ffffffff…", &format!("orders,{UNKNOWN_ID}")]
        {
            let said = shell.expect_output(&format!("audit list --key-id {name} --json"), 1, "");
            assert!(!said.contains("\"complete\""), "{said}");
            let (is_ok, page) = browser.get("audit/export", &[("key", name)]).await;
            assert!(!is_ok && !page.contains("sequence,time"), "{name}: {page}");
        }
        for line in [
            "audit list --tag tenant=acmee",
            "audit list --key-id=",
            "audit list --credential AKIAIOSFODNN7EXAMPLE",
            "audit stats --user raeder",
            "audit stats --key-id ordres",
            "audit tail --user role/reader/nobody",
            "audit tail --follow --user raeder",
            "audit tail --follow --key-id ordres",
            "audit exposure --since 1h --user raeder",
            "user list --group nobody",
            "user list --policy nothing",
            "grant list --retirable-by raeder",
            "changes --since 1h --of alias/ordres",
            "changes --since 1h --of feed/nothing",
            "changes --since 1h --by AKIAIOSFODNN7EXAMPLE",
        ] {
            shell.expect_output(line, 1, "error");
        }
        let page = browser.get("audit", &[("principal", "raeder")]).await.1;
        assert!(
            page.contains("there is no user or role raeder") || page.contains("There is no user")
        );
        assert!(!page.contains("There are no events"), "{page}");

        // A name that exists has an empty result, which is complete.
        for filter in ["--user reader", "--key-id orders --operation Sign"] {
            let found = site.json(&format!("audit list {filter}"));
            assert_eq!((&found["events"], &found["complete"]), (&json!([]), &json!(true)));
        }
        site.cluster.finish().await.unwrap();
    }
}
