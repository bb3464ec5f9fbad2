//! `strongroom key list` as the inventory: its formats, its filters, and callers with few rights.

use super::*;
use crate::in_process::TestClock;

const DAY_SECONDS: u64 = 86_400;

fn tagged(env: &str) -> Value {
    json!({ "tags": [{ "tag_key": "env", "tag_value": env }] })
}

fn sorted<const N: usize>(ids: [&str; N]) -> Vec<String> {
    let mut ids = ids.map(str::to_owned);
    ids.sort();
    ids.into()
}

fn ids(keys: &Value) -> Vec<String> {
    keys.as_array().into_iter().flatten().map(|key| text(&key["key_id"])).collect()
}

/// Follows pages of one key. Returns the ids of the keys that match, and of the unchecked ones.
async fn search(caller: &Caller, filter: &Value) -> (Vec<String>, Vec<String>) {
    let (mut found, mut unchecked, mut marker) = (Vec::new(), Vec::new(), String::new());
    loop {
        let request = json!({ "filter": filter, "limit": 1, "marker": marker });
        let page = caller.call("Keys/ListKeys", request).await.unwrap();
        found.extend(ids(&page["keys"]));
        unchecked.extend(ids(&page["unchecked_keys"]));
        marker = page["next_marker"].as_str().unwrap_or_default().to_owned();
        if marker.is_empty() {
            return (found, unchecked);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_inventory_has_every_detail_in_each_format_and_finds_forgotten_keys() {
    let clock = TestClock::default();
    let site = Site::on(clock.cluster("inventory").fixed_ports().serving().await.unwrap());
    let shell = site.shell();
    let busy = site.key(with(tagged("prod"), "alias_name", "alias/busy")).await;
    let idle = site.cluster.tenant().await.unwrap().key_id.clone();
    let formula = json!({ "key_id": idle, "description": "=1+1" });
    site.administer("Keys/UpdateKeyDescription", formula).await;
    let signer = site
        .key(json!({ "key_spec": "KEY_SPEC_ECC_NIST_P256", "key_usage": "KEY_USAGE_SIGN_VERIFY" }))
        .await;
    let app = site.token("app", "ROLE_USER").await;
    clock.set_ahead(40 * DAY_SECONDS);
    site.key(json!({})).await;
    app.data_key(&busy, &[]).await.unwrap();
    shell.expect_output("key rotate busy", 0, "");
    shell.expect_output("key enable-rotation busy --duration 100d", 0, "");

    for filter in ["unused=30d", "unrotated=30d"] {
        let listed = site.json(&format!("key list --all --limit 1 --filter {filter}"));
        assert_eq!(ids(&listed["keys"]), sorted([&idle, &signer]), "{filter}");
    }
    assert_eq!(site.json("key list --filter unused=41d")["keys"], json!([]));
    // A span counts back from now, and still its marker serves a later command.
    let first = site.json("key list --limit 1 --filter unused=30d");
    let rest = format!("key list --filter unused=30d --marker={}", text(&first["next_marker"]));
    assert_eq!(ids(&site.json(&rest)["keys"]), sorted([&idle, &signer])[1..]);

    let listed = site.json("key list --long --filter tag:env=prod");
    let inventory = &listed["keys"][0]["inventory"];
    assert_eq!(inventory["tags"], tagged("prod")["tags"]);
    assert_eq!(inventory["rotation_period_in_days"], 100);
    let last_usage = site.json("key last-usage busy");
    assert_eq!(inventory["last_used_ms"], last_usage["key_last_usage"]["timestamp_ms"]);
    let rotations = site.json("key rotations busy");
    let current = rotations["rotations"].as_array().unwrap().last().unwrap();
    assert_eq!(inventory["last_rotated_ms"], current["rotation_date_ms"]);

    let table = shell.expect_output("key list --long", 0, "LAST USED");
    let row = table.lines().find(|line| line.starts_with(&busy)).unwrap();
    for cell in ["Enabled", "alias/busy", "SYMMETRIC_DEFAULT", "AWS_KMS", "100 days", "env=prod"] {
        assert!(row.contains(cell), "{cell} in {row}");
    }
    let csv = shell.expect_output("key list --csv --limit 1", 0, "key_id,aliases,description,tags");
    assert_eq!(csv.lines().count(), 5, "{csv}");
    let row = csv.lines().find(|line| line.contains(&idle)).unwrap();
    assert!(row.contains(r#""","'=1+1","","Enabled""#), "{row}");
    assert!(row.contains(r#""off","never","none""#), "{row}");

    // The fixed role user may read everything but the last use.
    shell.expect_output("token create --user reader --role user --token-out reader", 0, "");
    let denials = || site.json("audit list --kind denial --all")["events"].clone();
    let earlier_denials = denials();
    shell.expect_output("--token-file reader key list --csv", 0, r#""off","never","unknown""#);
    let listed = site.json("--token-file reader key list --long --filter alias=busy");
    assert_eq!(listed["keys"][0]["inventory"]["last_used_ms"], Value::Null);
    let said = shell.expect_output(
        "--token-file reader key list --filter unused=30d --output json",
        1,
        "could not be checked, because you lack kms:GetKeyLastUsage",
    );
    assert!(said.contains(r#""keys": [],"#) && said.contains(r#""unchecked": 3"#), "{said}");
    assert_eq!(denials(), earlier_denials);
    site.finish().await;
}

/// The index of summaries skips keys that don't match. It must not decide which keys are unchecked.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_with_hidden_tags_is_unchecked_whether_it_has_the_tag_or_not() {
    let site = Site::new("hidden-tags").await;
    let (prod, test) = (site.key(tagged("prod")).await, site.key(tagged("test")).await);
    let (denying, locked) = (site.key(tagged("prod")).await, site.key(tagged("test")).await);
    let last = site.key(tagged("prod")).await;
    let filters = [
        json!({ "tags": [{ "tag_key": "env", "tag_values": ["prod"] }] }),
        json!({ "text": "env=prod" }),
    ];
    assert_eq!(search(&site.root, &filters[0]).await, (sorted([&prod, &denying, &last]), vec![]));

    // Both keys get a harmless policy first, so that the last change writes only the policy's row.
    let only_root =
        with(allow("kms:PutKeyPolicy"), "Principal", json!({ "AWS": arn("user/root") }));
    let hiding =
        [(&denying, key_policy(deny("kms:ListResourceTags"))), (&locked, document(&only_root))];
    for (key, policy) in hiding {
        for policy in [key_policy(allow("kms:Encrypt")), policy] {
            search(&site.root, &filters[0]).await;
            site.administer("Keys/PutKeyPolicy", json!({ "key_id": key, "policy": policy })).await;
        }
    }
    let hidden_key = format!("arn:aws:kms:*:{ACCOUNT}:key/{test}");
    let but_one =
        json!([allow("kms:*"), with(deny("kms:ListResourceTags"), "Resource", hidden_key)]);
    let ann = site.user("ann", &but_one).await;
    let bob = site.user("bob", &allow("kms:ListKeys")).await;
    for filter in &filters {
        let found = sorted([&prod, &last]);
        assert_eq!(search(&site.root, filter).await, (found.clone(), sorted([&denying, &locked])));
        assert_eq!(search(&ann.grpc, filter).await, (found, sorted([&test, &denying, &locked])));
        let untagged = site.cluster.tenant().await.unwrap().key_id.clone();
        let all = sorted([&untagged, &prod, &test, &denying, &locked, &last]);
        assert_eq!(search(&bob.grpc, filter).await, (vec![], all));
    }
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_has_a_whole_inventory_of_its_own_keys_and_no_trace_of_others() {
    let site = Site::new("team-inventory").await;
    site.key(tagged("prod")).await;
    let token = text(&site.json("team create shop")["token"]);
    let lead = CliRunner::new(&site.cluster, &token);
    lead.expect_output("key create --alias shop/orders --tag team=shop --tag env=prod", 0, "");
    lead.expect_output("key create --alias shop/bills --tag team=shop", 0, "");
    for search in ["orders", "--filter tag:env=prod", "--filter alias=shop/orders"] {
        let csv = lead.expect_output(&format!("key list --csv {search}"), 0, "env=prod, team=shop");
        assert!(csv.lines().count() == 2 && !csv.contains("unknown"), "{csv}");
    }
    site.finish().await;
}
