//! A statement that matches nothing is reported, and accepted.

use strongroom_policy::{ArnScope, PolicyDocument, PolicyKind, check_values};

use super::*;

fn deny_if(operator: &str, key: &str, value: impl Into<Value>) -> Value {
    with(deny("kms:*"), "Condition", json!({ operator: { key: value.into() } }))
}

fn deny_on(resource: impl Into<Value>) -> Value {
    with(deny("*"), "Resource", resource)
}

/// Returns the notes about the statement as an `Allow`. Such a `Deny` would be refused instead.
fn impossible(statement: &Value) -> Vec<String> {
    let text = document(&with(statement.clone(), "Effect", "Allow"));
    let document = PolicyDocument::parse(PolicyKind::Managed, text.as_bytes()).unwrap();
    check_values(&document, ArnScope::UNKNOWN).impossible
}

#[test]
fn a_value_in_a_wrong_form_needs_no_cluster() {
    for (operator, key, wrong, right) in [
        ("ForAnyValue:StringEquals", "kms:ResourceAliases", "alias/hr/*", "alias/hr/db"),
        ("StringLike", "kms:RequestAlias", "hr/*", "*hr/?b"),
        ("StringNotEquals", "kms:KeySpec", "rsa_2048", "RSA_2048"),
        ("StringEqualsIgnoreCase", "kms:KeySpec", "rsa2048", "rsa_2048"),
        ("StringEquals", "aws:SourceIp", "10.0.0.0/8", "10.0.0.1"),
        ("StringEquals", "kms:MultiRegion", "True", "true"),
        ("StringEquals", "aws:username", "user/${aws:userid}", "a-${aws:userid}"),
        ("ForAnyValue:StringEquals", "kms:GrantOperations", "kms:Decrypt", "Decrypt"),
        ("ArnLike", "aws:PrincipalArn", "arn:aws:sts::*:assumed-role/a/*", "arn:aws:iam::*:role/a"),
        ("ArnLike", "aws:PrincipalArn", "*:user/ann", "*"),
    ] {
        assert_eq!(impossible(&deny_if(operator, key, wrong)).len(), 1, "{wrong}");
        assert_eq!(impossible(&deny_if(operator, key, right)), [""; 0]);
    }
    for wrong in
        ["arn:aws:kms:*:*:alias/hr/db", "arn:aws:kms:*:*:key/orders", "arn:aws:s3:::bucket"]
    {
        assert_eq!(impossible(&deny_on(wrong)).len(), 1, "{wrong}");
    }
}

#[test]
fn every_value_of_the_api_has_the_form_of_its_condition_key() {
    let pool = prost_reflect::DescriptorPool::decode(strongroom_wire::FILE_DESCRIPTOR_SET).unwrap();
    let mut checked = 0;
    for values in pool.all_enums().filter(|values| values.package_name() == "strongroom.v1") {
        let key = format!("kms:{}", values.name());
        let prefix = values.default_value().name().replace("UNSPECIFIED", "");
        for value in values
            .values()
            .skip(1)
            .filter(|_| !impossible(&deny_if("StringEquals", &key, "?")).is_empty())
        {
            assert_eq!(
                impossible(&deny_if("StringEquals", &key, value.name().replacen(&prefix, "", 1))),
                [""; 0]
            );
            checked += 1;
        }
    }
    assert!(checked > 60, "{checked}");
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn put_and_lint_compare_a_statement_with_what_exists() {
        let site = Site::new("unmatched").await;
        let shell = site.shell();
        shell.expect_output("key create --alias hr/prod/db --tag Stage=prod", 0, "");
        shell.expect_output("user create ann --path /staff/", 0, "");
        let key = format!("arn:aws:kms:local:{ACCOUNT}:key/{}", site.key(json!({})).await);
        let by_alias =
            |aliases: &[&str]| deny_if("ForAnyValue:StringLike", "kms:ResourceAliases", aliases);
        let by_tag = |value: &str| deny_if("StringEquals", "aws:ResourceTag/stage", value);
        let by_caller = |name| deny_if("ArnEquals", "aws:PrincipalArn", arn(name));
        let no_key = "this statement matches 0 of 3 keys";
        for (wrong, right, words) in [
            (by_alias(&["alias/hr/prod/bd"]), by_alias(&["alias/hr/prod/db"]), no_key),
            (
                by_alias(&["alias/hr/*", "alias/it/*"]),
                by_alias(&["alias/hr/*"]),
                "`alias/it/*` matches 0",
            ),
            (
                deny_on([&key, &key.replace("local", "eu-west-1")].map(String::as_str)),
                deny_on(&*key),
                "is never",
            ),
            (
                deny_on([&key, "arn:aws:kms:*:*:alias/hr/prod/db"]),
                deny_on("*"),
                "does not stand for",
            ),
            (
                deny_if("Null", "aws:ResourceTag/stge", false),
                deny_if("Null", "aws:ResourceTag/stage", false),
                "0 of 3 keys",
            ),
            (by_tag("Prod"), by_tag("prod"), no_key),
            (with(by_tag("prod"), "Resource", &*key), deny_on("*"), no_key),
            (by_caller("user/ann"), by_caller("user/staff/ann"), "0 of 4 users and roles"),
            (deny_on(arn("user/ann")), deny_on(arn("user/*/ann")), "0 of 4 users and roles"),
        ] {
            site.write("policy.json", document(&wrong));
            for line in [
                "policy put guard policy.json",
                "policy lint policy.json --strict",
                "policy lint --strict",
            ] {
                shell.expect_output(line, 0, words);
            }
            shell.expect_output("policy lint --pedantic", 1, words);
            site.write("policy.json", document(&right));
            shell.expect_output("policy lint policy.json --pedantic", 0, "nothing found");
        }

        let AwsClient { access_key_id: id, secret_access_key: secret, .. } =
            site.user("writer", &allow("strongroom:PutPolicy")).await.aws;
        site.write("policy.json", document(&by_tag("prod")));
        CliRunner::new(&site.cluster, &format!("{id}.{secret}")).expect_output(
            "policy put guard policy.json",
            0,
            "was not checked",
        );
        CliRunner::new(&site.cluster, "wrong").expect_output(
            "policy lint policy.json --pedantic",
            1,
            "was not compared",
        );

        site.require_second_person().await;
        site.write("policy.json", document(&by_tag("Prod")));
        shell.expect_output("policy put guard policy.json", 1, no_key);
        site.finish().await;
    }
}
