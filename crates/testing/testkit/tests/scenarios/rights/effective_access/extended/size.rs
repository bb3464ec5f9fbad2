//! Reviews of access in a cluster with many users and keys.

use std::time::Instant;

use super::{super::super::*, when};

const USERS: usize = 2000;
const KEYS: usize = 20;

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_20_keys_is_compared_with_the_access_of_2000_users_in_a_few_calls() {
    let site = Site::new("many-users").await;
    let keys = Value::from_iter((0..KEYS).map(|number| (format!("k{number}"), json!({}))));
    site.write("file.json", json!({ "keys": keys }).to_string());
    site.run_all(&["role detach application user", "apply file.json --strict"]);
    for number in 0..=KEYS {
        let aliases = json!({ "ForAnyValue:StringEquals": { "kms:ResourceAliases": format!("alias/k{number}") } });
        let statement =
            with(allow(json!(["kms:Decrypt", "kms:GenerateDataKey"])), "Condition", aliases);
        site.put(&format!("p{number}"), &statement).await.unwrap();
    }
    // One user in ten has a key of the file. The policies of the others match no key.
    for number in 0..USERS {
        let (user, policy) = (
            format!("user{number}"),
            if number.is_multiple_of(10) { number / 10 % KEYS } else { KEYS },
        );
        site.administer(
            "Access/CreateToken",
            json!({ "principal_name": user, "role": "ROLE_POLICY" }),
        )
        .await;
        site.administer(
            "Policies/AttachPolicy",
            json!({ "principal": user, "policy_name": format!("p{policy}") }),
        )
        .await;
    }

    let started = Instant::now();
    let (code, result) = site.json_and_code("apply file.json --check --strict");
    let elapsed = started.elapsed();
    assert_eq!((code, result["access"]["unexplained"].as_array().unwrap().len()), (3, USERS / 10));
    let metrics = site.cluster.node(1).metrics().await.unwrap().text;
    let is_pages = |line: &&str| {
        line.starts_with("strongroom_calls_total") && line.contains("ListEffectiveAccess")
    };
    let pages: u64 =
        metrics.lines().find(is_pages).unwrap().rsplit(' ').next().unwrap().parse().unwrap();
    eprintln!("{USERS} users and {KEYS} keys took {elapsed:?} and {pages} pages");
    assert!(pages <= elapsed.as_secs() + 3, "{pages} pages in {elapsed:?}");
    site.finish().await;
}

/// Returns how many rows the node has read so far.
async fn rows_read(site: &Site) -> u64 {
    let metrics = site.cluster.node(1).metrics().await.unwrap().text;
    let lines =
        metrics.lines().filter(|line| line.starts_with("strongroom_row_cache_lookups_total"));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

/// Applies a file in which each application has its own key. Returns the rows that each command reads.
#[expect(clippy::print_stderr, reason = "the test reports what it has measured")]
async fn rows_of_commands(count: usize) -> [u64; 4] {
    let site = Site::new("many-applications").await;
    let of_key = when(
        allow(json!(["kms:Decrypt", "kms:GenerateDataKey"])),
        "StringEquals",
        "aws:ResourceTag/app",
        "${aws:username}",
    );
    let mut file = json!({ "policies": { "shared": document(&of_key) }, "groups": { "apps": { "policies": ["shared"] } } });
    for name in (0..count).map(|number| format!("app{number}")) {
        let own = when(
            allow("kms:Encrypt"),
            "ForAnyValue:StringEquals",
            "kms:ResourceAliases",
            &format!("alias/{name}"),
        );
        file["keys"][&name] = json!({ "tags": { "app": name } });
        file["policies"][&name] = document(&own).into();
        file["users"][&name] = json!({ "policies": [name], "groups": ["apps"] });
    }
    site.write("file.json", file.to_string());
    site.run_all(&["role detach application user", "apply file.json"]);
    let mut rows = [0; _];
    let commands = [
        "apply file.json --check --strict",
        "key users --csv",
        "policy detach app0 --user app0",
        "policy detach shared --group apps",
    ];
    for (command, rows) in commands.into_iter().zip(&mut rows) {
        let (before, started) = (rows_read(&site).await, Instant::now());
        let said = site.shell().expect_output(command, 0, "");
        let elapsed = started.elapsed();
        assert!(!said.contains("not checked"), "{command}: {said}");
        *rows = rows_read(&site).await - before;
        eprintln!("{count} applications: `{command}` read {rows} rows in {elapsed:?}");
    }
    site.finish().await;
    rows
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_times_the_applications_make_the_commands_read_ten_times_the_rows() {
    // The larger file has more names than other requests may list.
    let count = std::env::var("APPLICATIONS").map_or(260, |count| count.parse().unwrap());
    let (small, large) = (rows_of_commands(count / 10).await, rows_of_commands(count).await);
    assert!(
        small.iter().zip(large).all(|(small, large)| large <= 12 * small),
        "{small:?} {large:?}"
    );
}
