//! A new `Deny` that can't hold is refused, and no other.

mod generated;

use serde_json::{Value, json};
use strongroom_policy::{
    ArnScope, LintWarning, MANAGED, PolicyDocument, PolicyKind, PolicySite, RefusalRules,
    SharedKeyActions, Team, TeamBoundary, find_refusal_reason,
};

const SCOPE: ArnScope<'_> = ArnScope { partition: "aws", account: "111122223333", region: "eu-1" };
const KEY_ID: &str = "1234abcd-12ab-34cd-56ef-1234567890ab";
const KEY: &str = "arn:aws:kms:eu-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab";

fn parse(kind: PolicyKind, statements: &Value) -> PolicyDocument {
    let text = json!({ "Version": "2012-10-17", "Statement": statements }).to_string();
    PolicyDocument::parse(kind, text.as_bytes()).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn refusal(document: &PolicyDocument, rules: RefusalRules) -> Option<LintWarning> {
    let owner = match document.kind() {
        PolicyKind::Key => Some(KEY_ID),
        PolicyKind::Bucket => Some("data"),
        _ => None,
    };
    find_refusal_reason(document, None, PolicySite { scope: SCOPE, owner }, rules)
}

/// Requires a refusal whose message has `words`, or no refusal if they are empty.
#[track_caller]
fn expect(kind: PolicyKind, statements: &Value, words: &str) {
    let document = parse(kind, statements);
    let message = refusal(&document, RefusalRules::All).map(|reason| reason.to_string());
    let message = message.unwrap_or_default();
    assert!(
        message.contains(words) && message.is_empty() == words.is_empty(),
        "{statements}\nexpected: {words}\nfound: {message}"
    );
    // A stored statement stays, and an emulator accepts it as AWS does.
    assert_eq!(
        find_refusal_reason(&document, Some(&document), SCOPE.into(), RefusalRules::All),
        None
    );
    assert_eq!(refusal(&document, RefusalRules::Aws), None);
}

fn deny(action: impl Into<Value>, resource: impl Into<Value>) -> Value {
    json!({ "Effect": "Deny", "Action": action.into(), "Resource": resource.into() })
}

fn with(mut statement: Value, name: &str, value: impl Into<Value>) -> Value {
    statement[name] = value.into();
    statement
}

fn deny_if(condition: Value) -> Value {
    with(deny("*", "*"), "Condition", condition)
}

#[test]
fn a_deny_needs_a_resource_of_this_cluster() {
    let here = "write `arn:aws:kms:eu-1:111122223333:key/<id>`";
    let elsewhere = KEY.replace("eu-1", "us-1");
    let alias = "arn:aws:kms:*:*:alias/hr";
    for (statement, words) in [
        (deny("kms:*", &*elsewhere), here),
        (deny("kms:*", "arn:aws:kms:us-1:111122223333:key/*"), here),
        (deny("*", "arn:aws:kms:us-1:*"), here),
        (deny("kms:Decrypt", KEY.replace("1111", "9999")), here),
        (deny("kms:Decrypt", KEY.replace("aws", "aws-cn")), here),
        (deny("kms:Decrypt", KEY.replace("kms", "ksm")), here),
        (deny("kms:Decrypt", KEY.replace("abcd", "ABCD")), here),
        (deny("kms:Decrypt", &KEY[..KEY.len() - 1]), here),
        (deny("kms:Decrypt", "arn:aws:dynamodb:*:*:table/a"), here),
        (deny("kms:Decrypt", [KEY, "arn:aws:kms:*:*:key/orders"]), "key/orders"),
        (deny("kms:Decrypt", alias), r#"{"kms:ResourceAliases": "alias/hr"}"#),
        (deny("kms:*", alias), "does not stand for its key"),
        (deny("s3:*", "arn:aws:s3:::data"), "add `arn:aws:s3:::data/*`"),
        (deny("s3:ListBucket", "arn:aws:s3:::data/*"), "write `arn:aws:s3:::<name>`"),
        (deny("iam:*", "arn:aws:iam::999922223333:role/a"), "iam::111122223333:role/<path>"),
        (deny("kms:CreateKey", KEY), r#"write `"Resource": "*"`"#),
        (json!({ "Effect": "Deny", "Action": "kms:*", "NotResource": "*" }), "every resource"),
        (json!({ "Effect": "Deny", "NotAction": "*", "Resource": "*" }), "every action"),
        (deny(["kms:Sign", "ssh:Sign"], "*"), "no action is named `ssh:Sign`"),
        (deny("kms:*", [KEY, &elsewhere]), ""),
        (deny("kms:*", [KEY, alias]), ""),
        (deny("kms:*", "arn:aws:kms:*:*:key/mrk-*"), ""),
        (deny("kms:*Alias", alias), ""),
        (deny("s3:List*", "arn:aws:s3:::data"), ""),
        (deny("kms:UpdatePrimaryRegion", "arn:aws:kms:us-1:111122223333:key/*"), ""),
        (deny("s3:*", ["arn:aws:s3:::data", "arn:aws:s3:::data/*"]), ""),
        (deny("iam:*", ["arn:aws:iam::*:mfa/*", "arn:aws:iam::*:user/${aws:username}"]), ""),
        (deny("*", "arn:aws:dynamodb:*:*:table/a"), ""),
        (with(deny("kms:*", &*elsewhere), "Effect", "Allow"), ""),
    ] {
        for kind in
            [PolicyKind::Managed, PolicyKind::Inline, PolicyKind::Boundary, PolicyKind::Session]
        {
            expect(kind, &statement, words);
        }
    }
}

#[test]
fn a_deny_needs_values_that_a_request_can_have() {
    let aliases = "kms:ResourceAliases";
    let any = "ForAnyValue:StringEquals";
    for (operator, key, value, words) in [
        (any, aliases, json!("hr"), "write `alias/hr`"),
        (any, aliases, json!(["alias/hr", "wages"]), "write `alias/wages`"),
        (any, aliases, json!("arn:aws:kms:eu-1:111122223333:alias/hr"), "write `alias/hr`"),
        (any, aliases, json!("alias/hr/*"), "use `StringLike`"),
        ("StringEqualsIfExists", "aws:ResourceTag/a", json!("b*"), "use `StringLike`"),
        ("StringEqualsIgnoreCase", "kms:EncryptionContext:a", json!(["a", "b*"]), "`StringLike`"),
        ("StringEquals", "kms:KeySpec", json!("rsa_2048"), "`RSA_2048`"),
        ("StringEquals", "aws:SourceIp", json!("10.0.0.0/8"), "use `IpAddress`"),
        ("StringEquals", "aws:username", json!("user/ann"), "is never `user/ann`"),
        ("StringEquals", "aws:PrincipalAccount", json!("999922223333"), "`111122223333`"),
        ("StringEquals", "kms:ViaService", json!("s3.us-1.amazonaws.com"), "s3.eu-1."),
        ("StringEquals", "kms:PolicyName", json!("AWS_RAM"), "write `default`"),
        ("StringEquals", "aws:ResourceTag/*", json!("a"), "compared literally"),
        ("ArnLike", "aws:PrincipalArn", json!("*:user/ann"), "six parts"),
        ("ArnLike", "aws:PrincipalArn", json!("arn:aws:sts::*:assumed-role/a/*"), "role/<path>"),
        ("ForAnyValue:StringLike", aliases, json!("alias/hr/*"), ""),
        ("StringEquals", "kms:EncryptionContext:a", json!("b${*}"), ""),
        ("StringEquals", "s3:if-none-match", json!("*"), ""),
        ("StringEquals", "s3:signatureversion", json!("AWS"), ""),
        ("StringEquals", "kms:KeySpec", json!(["SM2", "RSA_2048"]), ""),
        ("StringEquals", "aws:PrincipalAccount", json!(["999922223333", "111122223333"]), ""),
        ("StringEquals", "kms:EncapsulationAlgorithm", json!("ML_KEM"), ""),
        // This forbids replicas in that region.
        ("StringEquals", "aws:RequestedRegion", json!("us-1"), ""),
        ("StringNotEquals", "aws:PrincipalAccount", json!("111122223333"), ""),
        ("Bool", "aws:SecureTransport", json!(false), ""),
    ] {
        expect(PolicyKind::Managed, &deny_if(json!({ operator: { key: value } })), words);
    }
    let in_other_region = json!({ "StringEquals": { "aws:RequestedRegion": "us-1" } });
    let statement = with(deny("kms:Decrypt", "*"), "Condition", in_other_region);
    expect(PolicyKind::Managed, &statement, "write `eu-1`");
}

#[test]
fn a_deny_needs_conditions_that_can_be_true_together() {
    let (time, days) = ("aws:CurrentTime", "kms:RotationPeriodInDays");
    let (may, june) = ("2030-05-01T00:00:00Z", "2030-06-01T00:00:00Z");
    let split = "write one statement for each case";
    for (condition, words) in [
        (json!({ "DateLessThan": { time: may }, "DateGreaterThan": { time: june } }), split),
        (json!({ "DateLessThan": { time: june }, "DateGreaterThan": { time: may } }), ""),
        (json!({ "NumericLessThan": { days: 90 }, "NumericEquals": { days: 90 } }), split),
        (json!({ "NumericLessThanEquals": { days: 90 }, "NumericEquals": { days: 90 } }), ""),
        (
            json!({ "StringEquals": { "aws:username": "ann" }, "StringLike": { "aws:username": "b*" } }),
            split,
        ),
        (
            json!({ "StringEquals": { "aws:username": "ann" }, "StringLike": { "aws:username": "a*" } }),
            "",
        ),
        (
            json!({ "StringEquals": { "kms:MacAlgorithm": "HMAC_SHA_224", "kms:MessageType": "RAW" } }),
            split,
        ),
        (json!({ "StringEquals": { "kms:KeySpec": "RSA_2048", "kms:MessageType": "RAW" } }), ""),
    ] {
        expect(PolicyKind::Managed, &deny_if(condition), words);
    }
    let tagged = json!({ "StringEquals": { "aws:ResourceTag/stage": "prod" } });
    let statement = with(deny("kms:DeleteAlias", "arn:aws:kms:*:*:alias/*"), "Condition", tagged);
    expect(PolicyKind::Managed, &statement, "only keys have");
}

#[test]
fn a_deny_that_a_caller_avoids_must_say_so() {
    for (operator, key, value) in [
        ("StringEquals", "kms:RequestAlias", "alias/hr"),
        ("ForAnyValue:StringNotEquals", "kms:RequestAlias", "alias/hr"),
        ("ForAnyValue:StringNotEquals", "kms:EncryptionContext:tenant", "a"),
        ("StringEquals", "aws:SourceIdentity", "bob"),
        ("StringEquals", "sts:ExternalId", "old"),
        ("StringLike", "s3:prefix", "secret/*"),
        ("StringLike", "strongroom:AliasPrefix", "alias/hr/*"),
        ("StringLike", "strongroom:PathPrefix", "/hr/*"),
    ] {
        let condition = json!({ operator: { key: value } });
        let null = format!(r#"`"Null": {{"{key}": "false"}}`"#);
        expect(PolicyKind::Managed, &deny_if(condition.clone()), &null);
        expect(PolicyKind::Managed, &deny_if(with(condition, "Null", json!({ key: false }))), "");
    }
    let operations =
        |operator: &str| deny_if(json!({ operator: { "kms:GrantOperations": "Decrypt" } }));
    expect(PolicyKind::Managed, &operations("ForAllValues:StringEquals"), "write `ForAnyValue:`");
    expect(PolicyKind::Managed, &operations("ForAnyValue:StringEquals"), "");

    let by_alias =
        |operator: &str| deny_if(json!({ operator: { "kms:RequestAlias": "alias/hr" } }));
    expect(PolicyKind::Managed, &by_alias("StringEquals"), "kms:ResourceAliases");
    expect(PolicyKind::Managed, &by_alias("StringNotEquals"), "");
    expect(PolicyKind::Managed, &by_alias("StringEqualsIfExists"), "");
    // Another `Deny` closes the gap only if it covers the same requests.
    let by_id = deny_if(json!({ "Null": { "kms:RequestAlias": true } }));
    for (other, words) in [
        (by_id.clone(), ""),
        (with(by_id.clone(), "Action", "kms:Encrypt"), "avoids it"),
        (with(by_id, "Resource", KEY), "avoids it"),
    ] {
        expect(PolicyKind::Managed, &json!([by_alias("StringEquals"), other]), words);
    }
}

#[test]
fn the_deny_of_a_key_or_bucket_needs_its_owner_and_a_caller() {
    let account = "write one of `arn:aws:iam::111122223333:user/<path>`";
    for (principal, resource, words) in [
        (json!("*"), &*KEY.replace("eu-1", "us-1"), r#"write `"Resource": "*"`"#),
        (json!("*"), "arn:aws:kms:*:*:alias/hr", r#"write `"Resource": "*"`"#),
        (json!("*"), "arn:aws:kms:*:*:key/mrk-*", "not the ARN of this key"),
        (json!({ "AWS": "arn:aws:iam::999922223333:user/ann" }), "*", account),
        (json!({ "AWS": "999922223333" }), "*", "write `111122223333`"),
        (json!({ "Service": "s3.amazonaws.com" }), "*", "kms:ViaService"),
        (json!({ "Federated": "id.example" }), "*", "name the role"),
        (json!({ "AWS": ["999922223333", "arn:aws:iam::111122223333:user/ann"] }), KEY, ""),
    ] {
        expect(PolicyKind::Key, &with(deny("kms:*", resource), "Principal", principal), words);
    }
    expect(PolicyKind::Key, &with(deny("iam:*", "*"), "Principal", "*"), "no say");
    for (resource, words) in [("arn:aws:s3:::logs-*", "other resources"), ("arn:aws:s3:::da*", "")]
    {
        expect(PolicyKind::Bucket, &with(deny("s3:*", resource), "Principal", "*"), words);
    }
}

/// A statement of a trust policy about the tokens of `id.example`.
fn sign_in(effect: &str, condition: Value) -> Value {
    json!({
        "Effect": effect, "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": { "Federated": "id.example" }, "Condition": condition,
    })
}

#[test]
fn the_deny_of_a_trust_policy_needs_the_callers_that_it_admits() {
    let allow = sign_in("Allow", json!({ "StringLike": { "id.example:sub": "*" } }));
    let denial = |principal: Value| with(sign_in("Deny", json!({})), "Principal", principal);
    let by_claim = |key: &str| {
        with(sign_in("Deny", json!({ "StringEquals": { key: "guests" } })), "Principal", "*")
    };
    let by_tag = sign_in("Deny", json!({ "StringEquals": { "aws:RequestTag/admin": "yes" } }));
    for (statement, words) in [
        (denial(json!({ "Federated": "https://id.example" })), "without `https://`"),
        (denial(json!({ "Federated": "id.exmaple" })), "is `id.example` meant?"),
        (denial(json!({ "AWS": "111122223333" })), "as `Federated`"),
        (
            with(denial(json!({ "Federated": "id.example" })), "Action", "sts:AssumeRole"),
            "WebIdentity",
        ),
        (by_claim("id.exmaple:groups"), "is `id.example` meant?"),
        (by_claim("id.example:groups"), ""),
        (by_claim("id.example:https://example.com/groups"), ""),
        (by_tag.clone(), "avoids it"),
        (with(by_tag, "Action", "sts:TagSession"), ""),
    ] {
        expect(PolicyKind::Trust, &json!([allow, statement]), words);
    }
}

#[test]
fn a_trust_policy_must_say_whose_tokens_it_admits() {
    let everybody = r#"add `"StringLike": {"id.example:sub": "*"}`"#;
    let allow = |claim: &str| {
        sign_in("Allow", json!({ "StringLike": { format!("id.example:{claim}"): "*" } }))
    };
    expect(PolicyKind::Trust, &sign_in("Allow", json!({})), everybody);
    expect(PolicyKind::Trust, &allow("aud"), everybody);
    expect(PolicyKind::Trust, &allow("sub"), "");
    expect(PolicyKind::Trust, &allow("groups"), "");
    expect(PolicyKind::Trust, &json!([allow("aud"), with(allow("groups"), "Effect", "Deny")]), "");
    // AWS refuses this too.
    let github = json!({ "Federated": "token.actions.githubusercontent.com" });
    let open = parse(PolicyKind::Trust, &with(sign_in("Allow", json!({})), "Principal", github));
    assert!(refusal(&open, RefusalRules::Aws).is_some());
}

#[test]
fn an_operator_without_keys_is_refused_but_an_empty_condition_block_is_not() {
    for effect in ["Allow", "Deny"] {
        let statement = |condition| with(deny_if(condition), "Effect", effect);
        expect(PolicyKind::Managed, &statement(json!({ "StringEquals": {} })), "compares nothing");
        expect(PolicyKind::Managed, &statement(json!({})), "");
    }
}

#[test]
fn the_previous_release_refuses_only_wrong_names() {
    let is_refused = |statement| {
        refusal(&parse(PolicyKind::Managed, &statement), RefusalRules::PreviousRelease).is_some()
    };
    assert!(is_refused(deny("kms:Decript", "*")));
    assert!(!is_refused(deny("kms:Decrypt", KEY.replace("eu-1", "us-1"))));
}

#[test]
fn built_in_policies_and_those_of_teams_are_accepted() {
    let team = Team::new("shop").unwrap();
    let initial = team.initial_policy(SCOPE.partition, SCOPE.account);
    let boundary =
        TeamBoundary::new(&team, "arn:aws:iam::111122223333:policy/teams/team.shop", &initial);
    let shares = SharedKeyActions::from([(KEY_ID.to_owned(), ["kms:Decrypt".to_owned()].into())]);
    let with_share = boundary.with_shares(&shares).unwrap();
    for text in MANAGED.iter().map(|managed| managed.text).chain([&*initial, &*with_share]) {
        let document = PolicyDocument::parse(PolicyKind::Managed, text.as_bytes()).unwrap();
        assert_eq!(refusal(&document, RefusalRules::All), None, "{text}");
    }
}
