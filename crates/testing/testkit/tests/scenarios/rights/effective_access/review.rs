//! The access review as CSV, and the keys that an application creates.

use super::{super::*, when};

/// Splits CSV into rows of fields. Each field is quoted, and has no quote or line break of its own.
fn rows(csv: &str) -> Vec<Vec<&str>> {
    let lines = csv.lines().skip(1).filter(|line| line.starts_with('"'));
    lines.map(|line| line.trim_matches('"').split("\",\"").collect()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_access_review_has_every_path_or_says_what_it_lacks() {
    let site = Site::new("access-review").await;
    let (orders, other) = (site.aliased_key("orders").await, site.aliased_key("other").await);
    site.run_all(&["role detach application user", "key tag set orders app=shop"]);
    let by_tag =
        |actions: Value| when(allow(actions), "StringEquals", "aws:ResourceTag/app", "shop");
    site.user("=sum", &by_tag(json!(["kms:Decrypt", "kms:DisableKey"]))).await;
    site.role("night", &trust("AWS", &arn("user/=sum")), &by_tag("kms:Encrypt".into())).await;
    let reviewing = by_tag(json!(["kms:DescribeKey", "strongroom:ListKeyUsers"]));
    site.user("lead", &reviewing).await;
    site.run_all(&[
        "grant create other --user lead --operation Decrypt",
        "access-key create lead --token-out lead",
    ]);

    // The key, its aliases, the principal, the actions, the step and the source.
    let review = |line: &str, code| {
        let printed = site.shell().expect_output(line, code, "key_id,key_aliases,principal,");
        let shown = |row: Vec<&str>| match row.len() {
            1 => row[0].to_owned(),
            _ => [0, 1, 2, 4, 5, 6].map(|column| row[column]).join("|"),
        };
        let mut shown = Vec::from_iter(rows(&printed).into_iter().map(shown));
        shown.sort();
        shown
    };
    let mut expected = vec![
        "*||root|*|any|fixed role administrator".to_owned(),
        format!("{orders}|alias/orders|'=sum|kms:Decrypt kms:DisableKey||policy =sum"),
        format!("{orders}|alias/orders|'=sum|kms:Encrypt|sts:AssumeRole role/night|trust policy"),
        format!("{orders}|alias/orders|role/night|kms:Encrypt||policy role-night"),
    ];
    expected.sort();
    assert_eq!(review("key users orders --csv", 0), expected);
    expected.push(format!("{other}|alias/other|lead|kms:Decrypt||grant"));
    expected.sort();
    assert_eq!(review("key users --csv", 0), expected);

    let partial = review("--token-file lead key users --csv", 3).join("\n");
    assert!(
        partial.contains(&format!("{orders}||role/night")) && !partial.contains(&other),
        "{partial}"
    );
    assert!(
        partial.contains("INCOMPLETE: not checked: keys whose users you may not list"),
        "{partial}"
    );
    site.shell().expect_output("key users missing --csv", 1, "ALIAS_NOT_FOUND");
    site.shell().expect_output("key users --csv --output json", 1, "choose either");
    let mixed = json!({ "everything": true, "principals": ["lead"] });
    refused(
        site.root.call("Iam/ListEffectiveAccess", mixed).await,
        "INVALID_ARGUMENT",
        "everything",
    );

    // The node has kept its index, which must learn of a new tag and of a new key.
    site.run_all(&["key tag set other app=shop", "key create --tag app=shop"]);
    let of_role =
        review("key users --csv", 0).into_iter().filter(|row| row.ends_with("policy role-night"));
    assert_eq!(of_role.count(), 3);
    site.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keys_that_an_application_creates_are_no_drift_but_a_key_that_is_given_its_tag_is() {
    let site = Site::new("own-keys").await;
    let tagged = |actions: Value, tag: &str| {
        when(allow(actions), "StringEquals", &format!("aws:ResourceTag/{tag}"), "shop")
    };
    let creating = when(
        allow(json!(["kms:CreateKey", "kms:TagResource"])),
        "StringEquals",
        "aws:RequestTag/app",
        "shop",
    );
    let naming = with(allow("kms:CreateAlias"), "Resource", "arn:aws:kms:*:*:alias/shop/*");
    let own = tagged(
        json!(["kms:Encrypt", "kms:CreateAlias", "strongroom:ManageKeysWithoutApproval"]),
        "app",
    );
    let file = json!({
        "policies": {
            "shop": document(&json!([creating, naming, own])),
            "reports": document(&tagged("kms:Decrypt".into(), "app")),
            "exports": document(&tagged("kms:Decrypt".into(), "export")),
        },
        "users": {
            "shop": { "policies": ["shop"] }, "reports": { "policies": ["reports"] },
            "exports": { "policies": ["exports"] },
        },
    });
    site.write("file.json", file.to_string());
    site.run_all(&[
        "role detach application user",
        "apply file.json --strict",
        "access-key create shop --token-out shop",
        "key create --alias payroll",
        "--token-file shop key create --alias shop/tenant-1 --tag app=shop",
        "apply file.json --check --strict",
    ]);
    let check = "apply file.json --check --strict";
    for (key, tag, finding) in [
        ("payroll", "app", "shop can call Encrypt"),
        ("shop/tenant-1", "export", "exports can call Decrypt"),
    ] {
        site.run_all(&[&format!("key tag set {key} {tag}=shop")]);
        site.shell().expect_output(check, 3, finding);
        site.run_all(&[&format!("key tag remove {key} {tag}"), check]);
    }
    site.finish().await;
}
