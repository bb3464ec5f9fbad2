//! The review of a file's access in a cluster with many users.

use std::time::Instant;

use super::super::super::*;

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
