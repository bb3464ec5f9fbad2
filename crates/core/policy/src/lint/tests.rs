use super::{ArnScope, LintWarning, PolicySite, RefusalRules, lint};
use crate::{MANAGED, PolicyDocument, PolicyKind, default_key_policy};

/// The advice about a document with these statements, as text.
fn advice(kind: PolicyKind, statements: &str) -> Vec<String> {
    let text = format!(r#"{{"Version": "2012-10-17", "Statement": {statements}}}"#);
    let document = PolicyDocument::parse(kind, text.as_bytes()).unwrap();
    lint(&document).iter().map(ToString::to_string).collect()
}

#[track_caller]
fn expect(kind: PolicyKind, statements: &str, expected: &[&str]) {
    let found = advice(kind, statements);
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (found, expected) in found.iter().zip(expected) {
        assert!(found.contains(expected), "{found}\n{expected}");
    }
}

#[test]
fn our_own_policies_need_no_advice() {
    for managed in MANAGED {
        assert_eq!(lint(&managed.document()), [], "{}", managed.name);
    }
    let text = default_key_policy("aws", "111122223333");
    assert_eq!(lint(&PolicyDocument::parse(PolicyKind::Key, text.as_bytes()).unwrap()), []);
}

#[test]
fn a_mistyped_action_is_named_with_the_right_one() {
    let statement = r#"{"Effect": "Allow", "Action": ["kms:Decript", "kms:Encrypt", "sqs:SendMessage",
        "kmss:Encrypt", "kms:Generate*Keys"], "Resource": "*"}"#;
    expect(
        PolicyKind::Managed,
        statement,
        &[
            "Statement[0]: no action is named `kms:Decript`: is `kms:Decrypt` meant?",
            "`sqs:SendMessage` is an action of another service",
            "`kmss:Encrypt`: is `kms:Encrypt` meant?",
            "no action is named `kms:Generate*Keys`",
        ],
    );
}

#[test]
fn a_mistyped_condition_key_is_named_and_the_statement_never_applies() {
    let statement = r#"{"Effect": "Allow", "Action": "kms:Decrypt", "Resource": "*",
        "Condition": {"StringEquals": {"kms:ViaServices": "s3", "aws:PrincipalTag/${x}": "a"}}}"#;
    expect(
        PolicyKind::Managed,
        statement,
        &[
            "there is no condition key `kms:ViaServices`: is `kms:ViaService` meant?",
            "no request has the value that its condition on `kms:ViaServices` needs",
            "neither allows nor denies anything",
        ],
    );
}

#[test]
fn a_key_of_another_type_or_of_other_actions_is_named() {
    let statement = r#"{"Effect": "Deny", "Action": "kms:Decrypt", "Resource": "*", "Condition": {
        "StringNotEquals": {"kms:RotationPeriodInDays": "365"},
        "NumericEquals": {"kms:ViaService": "1"},
        "IpAddress": {"aws:CurrentTime": "192.0.2.1"}}}"#;
    expect(
        PolicyKind::Managed,
        statement,
        &[
            "the values of `aws:CurrentTime` are dates",
            "the values of `kms:ViaService` are texts",
            "no action of this statement has the condition key `kms:RotationPeriodInDays`",
        ],
    );
}

#[test]
fn several_values_need_a_set_operator_and_an_allow_needs_a_value() {
    let statement = |condition: &str| {
        format!(
            r#"{{"Effect": "Allow", "Action": "kms:Encrypt", "Resource": "*",
                "Condition": {condition}}}"#
        )
    };
    let one = statement(r#"{"StringEquals": {"kms:EncryptionContextKeys": "a"}}"#);
    expect(
        PolicyKind::Managed,
        &one,
        &["put `ForAllValues:` or `ForAnyValue:` before the operator"],
    );
    let all = statement(r#"{"ForAllValues:StringEquals": {"kms:EncryptionContextKeys": "a"}}"#);
    expect(
        PolicyKind::Managed,
        &all,
        &["add `\"Null\": {\"kms:EncryptionContextKeys\": \"false\"}`"],
    );
    let both = statement(
        r#"{"ForAllValues:StringEquals": {"kms:EncryptionContextKeys": "a"},
            "Null": {"kms:EncryptionContextKeys": "false"}}"#,
    );
    expect(PolicyKind::Managed, &both, &[]);
}

#[test]
fn a_statement_that_never_applies_is_explained() {
    let never = |elements: &str, reason: &str| {
        let effective = r#"{"Effect": "Allow", "Action": "kms:Encrypt", "Resource": "*"}"#;
        let found = advice(
            PolicyKind::Managed,
            &format!(r#"[{{"Effect": "Allow", {elements}}}, {effective}]"#),
        );
        let expected = format!("Statement[0]: this statement never applies: {reason}");
        assert_eq!(found.last(), Some(&expected), "{found:#?}");
    };
    never(r#""Action": "sqs:*", "Resource": "*""#, "it names no action of this cluster");
    let other = "its actions have other resources";
    never(r#""Action": "kms:Decrypt", "Resource": "arn:aws:s3:::bucket/*""#, other);
    never(r#""Action": "kms:Decrypt", "Resource": "arn:aws:kms:*:*:alias/*""#, other);
    never(r#""Action": "kms:Decrypt", "Resource": "arn:aws:kms:*:*:keys/*""#, other);
    never(r#""Action": "sts:AssumeRole", "Resource": "arn:aws:iam::*:user/*""#, other);
    never(
        r#""Action": "kms:CreateKey", "Resource": "arn:aws:kms:*:*:key/*""#,
        "its actions have other resources; some of them need `*`",
    );
    never(
        r#""Action": "kms:Decrypt", "Resource": "*",
            "Condition": {"NumericLessThan": {"kms:RotationPeriodInDays": 9}}"#,
        "no request has the value that its condition on `kms:RotationPeriodInDays` needs",
    );
    never(
        r#""Action": "kms:Decrypt", "Resource": "*", "Condition":
            {"StringEquals": {"aws:username": "a"}, "Null": {"aws:username": true}}"#,
        "one condition needs `aws:username` to be missing, and another needs a value of it",
    );
}

#[test]
fn statements_that_can_apply_are_not_accused() {
    for resource in [
        "arn:aws:kms:eu-1:111122223333:key/1234",
        "arn:aws:kms:*",
        "arn:*:kms:*:*:*",
        "arn:aws:kms:*:*:k*",
        "arn:aws:kms:*:*:?ey/1",
        "arn:aws:kms:*:*:${aws:PrincipalTag/key}",
        "arn:aws:kms:*:*:key/${aws:username}",
    ] {
        let statement =
            format!(r#"{{"Effect": "Allow", "Action": "kms:Decrypt", "Resource": "{resource}"}}"#);
        expect(PolicyKind::Managed, &statement, &[]);
    }
    let alias = r#"{"Effect": "Allow", "Action": "kms:CreateAlias",
        "Resource": ["arn:aws:kms:*:*:alias/shop/*", "arn:aws:kms:*:*:key/*"]}"#;
    expect(PolicyKind::Managed, alias, &[]);
}

#[test]
fn documents_that_allow_everything_are_named() {
    let all = r#"{"Effect": "Allow", "Action": "*", "Resource": "*"}"#;
    expect(PolicyKind::Managed, all, &["this allows every action on every resource"]);
    expect(PolicyKind::Boundary, all, &[]);
    let rest = r#"{"Effect": "Allow", "NotAction": "kms:Decrypt", "Resource": "*"}"#;
    expect(PolicyKind::Managed, rest, &["`NotAction` allows everything else"]);
    let rest = r#"{"Effect": "Allow", "Action": "kms:Decrypt",
        "NotResource": "arn:aws:kms:*:*:key/1"}"#;
    expect(PolicyKind::Managed, rest, &["`NotResource` allows everything else"]);
    let public =
        r#"{"Effect": "Allow", "Principal": "*", "Action": "kms:Decrypt", "Resource": "*"}"#;
    expect(PolicyKind::Key, public, &["this allows every caller of every account"]);
    let limited = r#"{"Effect": "Allow", "Principal": "*", "Action": "kms:Decrypt", "Resource": "*",
        "Condition": {"StringEquals": {"kms:CallerAccount": "111122223333"}}}"#;
    expect(PolicyKind::Key, limited, &[]);
}

#[test]
fn variables_need_the_second_version_and_one_value() {
    let text = br#"{"Statement": {"Effect": "Allow", "Action": "kms:Decrypt",
        "Resource": "arn:aws:kms:*:*:key/${aws:username}"}}"#;
    let document = PolicyDocument::parse(PolicyKind::Managed, text).unwrap();
    let found = lint(&document);
    assert!(found[0].to_string().contains("plain text in this document"), "{found:?}");
    let statement = r#"{"Effect": "Allow", "Action": "kms:Decrypt",
        "Resource": ["arn:aws:kms:*:*:key/${aws:TagKeys}", "arn:aws:kms:*:*:key/${aws:usename}"]}"#;
    let expected = ["`aws:TagKeys` can have several values", "is `aws:username` meant?"];
    expect(PolicyKind::Managed, statement, &expected);
}

#[test]
fn a_hostile_document_gets_a_bounded_number_of_advice() {
    let actions: Vec<_> = (0..1000).map(|number| format!("\"kms:a{number}\"")).collect();
    let statement = format!(
        r#"{{"Effect": "Allow", "Principal": {{"AWS": "111122223333"}}, "Resource": "*",
            "Action": [{}]}}"#,
        actions.join(",")
    );
    let found = advice(PolicyKind::Key, &statement);
    assert_eq!(found.len(), crate::limits::ADVICE_MAX + 1);
    assert!(found.last().unwrap().contains("neither allows nor denies"));
}

fn document(kind: PolicyKind, statements: &str) -> PolicyDocument {
    let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{statements}]}}"#);
    PolicyDocument::parse(kind, text.as_bytes()).unwrap()
}

/// Returns why any cluster refuses `document`, which is the policy of the key `owner` if one is given.
fn refusal(
    document: &PolicyDocument,
    before: Option<&PolicyDocument>,
    owner: Option<&str>,
) -> Option<LintWarning> {
    let site = PolicySite { scope: ArnScope::UNKNOWN, owner };
    super::find_refusal_reason(document, before, site, RefusalRules::All)
}

/// Why a cluster refuses a new document; empty if it does not.
fn refused(kind: PolicyKind, statements: &str) -> String {
    refusal(&document(kind, statements), None, None).map(|it| it.to_string()).unwrap_or_default()
}

fn conditional(effect: &str, condition: &str) -> String {
    format!(
        r#"{{"Effect": "{effect}", "Action": "kms:*", "Resource": "*", "Condition": {condition}}}"#
    )
}

#[test]
fn a_key_without_values_is_refused_where_it_widens_and_named_everywhere() {
    for (effect, condition, is_refused) in [
        ("Deny", r#"{"Bool": {"aws:MultiFactorAuthPresent": false}}"#, true),
        ("Deny", r#"{"BoolIfExists": {"aws:MultiFactorAuthPresent": false}}"#, false),
        ("Deny", r#"{"ForAnyValue:StringEquals": {"aws:CalledVia": "a"}}"#, true),
        ("Deny", r#"{"StringNotEquals": {"aws:PrincipalOrgID": "o-1"}}"#, false),
        ("Deny", r#"{"Null": {"aws:SourceVpc": false}}"#, true),
        ("Deny", r#"{"StringLike": {"aws:UserAgent": "curl*"}}"#, true),
        ("Deny", r#"{"StringEquals": {"kms:EncryptionContex:tenant": "hr"}}"#, true),
        ("Allow", r#"{"StringEquals": {"aws:PrincipalOrgID": "o-1"}}"#, false),
        ("Allow", r#"{"StringEqualsIfExists": {"aws:SourceVpce": "v"}}"#, true),
        ("Allow", r#"{"StringNotEquals": {"aws:SourceVpc": "v"}}"#, true),
        ("Allow", r#"{"ForAllValues:StringEquals": {"aws:PrincipalOrgPaths": "p"}}"#, true),
        ("Allow", r#"{"Null": {"aws:SourceVpc": true}}"#, false),
    ] {
        let statement = conditional(effect, condition);
        assert_eq!(!refused(PolicyKind::Managed, &statement).is_empty(), is_refused, "{statement}");
        assert_ne!(advice(PolicyKind::Managed, &statement), [""; 0], "{statement}");
    }
}

#[test]
fn other_limits_that_limit_nothing_are_refused() {
    let all = r#"{"Effect": "Allow", "Action": "*", "Resource": "*"}"#;
    for (elements, expected) in [
        (
            r#""Deny", "Action": ["kms:Sign", "kms:Decript"], "Resource": "*""#,
            "`kms:Decrypt` meant",
        ),
        (r#""Allow", "NotAction": "kms:Decript", "Resource": "*""#, "`kms:Decrypt` meant"),
        (r#""Deny", "Action": "iam:*", "Resource": "*""#, ""),
        (r#""Deny", "Action": "sts:AsumeRole", "Resource": "*""#, "`sts:AssumeRole` meant"),
        (r#""Deny", "Action": "ksm:Decrypt", "Resource": "*""#, "`kms:Decrypt` meant"),
        (r#""Deny", "Action": "sts:GetCallerIdentity", "Resource": "*""#, "no say"),
        (r#""Deny", "Action": "kms:Decrypt", "Resource": "arn:aws:kms:*:*:alias/a""#, "its key"),
        (r#""Deny", "Action": "strongroom:*", "Resource": "arn:aws:iam::*:user/a""#, ""),
        (r#""Allow", "Action": "kms:Sign", "NotResource": "arn:aws:kms:*:*:alias/a""#, "excepts"),
        (r#""Deny", "Action": "kms:*", "Resource": "arn:aws:kms:*:*:key/${aws:usr}""#, "variable"),
        (r#""Deny", "Action": ["iam:*", "strongroom:*"], "Resource": "*""#, ""),
        (
            r#""Deny", "Action": ["ec2:*", "fms:TagResource", "s3:PutBucketAcl"], "Resource": "*""#,
            "",
        ),
        (r#""Deny", "Action": "*", "Resource": "arn:aws:dynamodb:*:*:table/a""#, ""),
    ] {
        let found = refused(PolicyKind::Managed, &format!(r#"{all}, {{"Effect": {elements}}}"#));
        assert!(found.contains(expected), "{elements}: {found}");
        assert_eq!(found.is_empty(), expected.is_empty(), "{elements}: {found}");
    }
}

#[test]
fn a_statement_is_judged_with_what_other_documents_and_keys_make_of_it() {
    let alone = r#"{"Effect": "Deny", "Action": "iam:CreateAccessKey", "Resource": "*"}"#;
    assert!(refusal(&document(PolicyKind::Managed, alone), None, None).is_none());
    let of_service = r#"{"Effect": "Allow", "Principal": {"Service": "logs.amazonaws.com"}, "Action": "kms:Encrypt",
        "Resource": "*", "Condition": {"StringEqualsIfExists": {"aws:SourceAccount": "111122223333"}}}"#;
    assert_eq!(refused(PolicyKind::Key, of_service), "");
    let pasted = r#"{"Effect": "Deny", "Principal": "*", "Action": "kms:Sign", "Resource": "arn:aws:kms:*:*:key/a"}"#;
    let pasted = document(PolicyKind::Key, pasted);
    assert!(refusal(&pasted, None, Some("b")).is_some());
    assert_eq!(refusal(&pasted, None, Some("a")), None);
    assert_eq!(refusal(&pasted, Some(&pasted), Some("b")), None);
}

#[test]
fn only_new_and_changed_statements_are_refused() {
    let idle = conditional("Deny", r#"{"StringEquals": {"aws:SourceVpc": "a"}}"#);
    let other = conditional("Deny", r#"{"StringEquals": {"aws:username": "a"}}"#);
    let before = document(PolicyKind::Managed, &idle);
    let with_other = document(PolicyKind::Managed, &format!("{other},\n {idle}"));
    assert_eq!(refusal(&with_other, Some(&before), None), None);
    let changed = document(PolicyKind::Managed, &idle.replace("\"a\"", "\"b\""));
    assert!(refusal(&changed, Some(&before), None).is_some());
}

#[test]
fn a_trust_in_a_shared_issuer_must_name_a_customer() {
    const GITHUB: &str = "token.actions.githubusercontent.com";
    let trust = |principal: &str, operator: &str, claim: &str, values: &str| {
        format!(
            r#"{{"Effect": "Allow", "Principal": {principal},
                "Action": "sts:AssumeRoleWithWebIdentity",
                "Condition": {{"{operator}": {{"{GITHUB}:{claim}": {values}}}}}}}"#
        )
    };
    let by_name = format!(r#"{{"Federated": "{GITHUB}"}}"#);
    let by_arn = format!(r#"{{"Federated": "arn:aws:iam::111122223333:oidc-provider/{GITHUB}"}}"#);
    for principal in [&by_name, &by_arn, r#""*""#] {
        for (operator, claim, values, is_refused) in [
            ("StringEquals", "aud", r#""strongroom""#, true),
            ("StringLike", "sub", r#""*""#, true),
            ("StringLike", "sub", r#"["repo:shop/*", "repo:*"]"#, true),
            ("StringLike", "sub", r#""*:ref:refs/heads/main""#, true),
            ("StringNotEquals", "sub", r#""repo:evil/a:ref:b""#, true),
            ("Null", "sub", "false", true),
            ("StringEqualsIfExists", "repository_owner", r#""shop""#, true),
            ("StringEquals", "repository_owner", r#""shop""#, false),
            ("StringLike", "sub", r#""repo:shop/*""#, false),
        ] {
            let statement = trust(principal, operator, claim, values);
            assert_eq!(
                !refused(PolicyKind::Trust, &statement).is_empty(),
                is_refused,
                "{statement}"
            );
        }
    }
    let own = trust(&by_name, "StringEquals", "aud", r#""a""#).replace(GITHUB, "keycloak:8443");
    expect(
        PolicyKind::Trust,
        &own,
        &["add a condition on `keycloak:8443:sub`", "admits everybody"],
    );
}

/// The notes about a statement that allows or denies everything under this condition.
fn notes_on(effect: &str, operator: &str, key: &str, value: &str) -> Vec<String> {
    let text = serde_json::json!({ "Version": "2012-10-17", "Statement": {
        "Effect": effect, "Action": "*", "Resource": "*", "Condition": { operator: { key: value } },
    } });
    let document = PolicyDocument::parse(PolicyKind::Managed, text.to_string().as_bytes()).unwrap();
    super::check_values(&document, ArnScope::UNKNOWN).impossible
}

#[test]
fn an_asterisk_without_wildcards_gets_a_note_for_every_condition_key() {
    let names = crate::Key::ALL
        .iter()
        .map(|key| format!("{}{}", key.text(), if key.takes_suffix() { "a" } else { "" }));
    for name in names.chain(["id.example:groups".to_owned()]) {
        for operator in ["StringEquals", "StringNotEqualsIgnoreCase", "ForAnyValue:StringEquals"] {
            let notes = notes_on("Allow", operator, &name, "a*");
            assert!(
                matches!(&notes[..], [note] if note.contains("no wildcards")),
                "{name}: {notes:?}"
            );
        }
    }
    assert!(notes_on("Allow", "StringLike", "kms:EncryptionContext:a", "a*").is_empty());
}
