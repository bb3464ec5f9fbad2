use super::*;
use crate::document::PolicyKind;

fn parse(kind: PolicyKind, effect: &str, members: &str) -> PolicyDocument {
    let text = format!(
        r#"{{"Version": "2012-10-17", "Statement": [{{"Effect": "{effect}", {members}}}]}}"#
    );
    PolicyDocument::parse(kind, text.as_bytes()).unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[test]
fn a_statement_is_listed_if_iam_permissions_can_make_it_give_more() {
    const ALL: &str = r#""Resource": "*""#;
    const USER: &str = r#""Resource": "arn:aws:iam::1:user/ann""#;
    const NOT_USER: &str = r#""NotResource": "arn:aws:iam::1:user/ann""#;
    const KEY: &str = r#""Resource": "arn:aws:kms:*:*:key/1""#;
    const NOT_KEY: &str = r#""NotResource": "arn:aws:kms:*:*:key/1""#;
    const TAGGED: &str =
        r#""Resource": "*", "Condition": {"StringNotEquals": {"aws:ResourceTag/team": "a"}}"#;
    const FROM_OFFICE: &str =
        r#""Resource": "*", "Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}"#;
    for (effect, actions, rest, is_listed) in [
        ("Allow", r#""Action": "iam:*""#, ALL, true),
        ("Allow", r#""Action": "iam:DeleteUser""#, USER, true),
        ("Allow", r#""Action": "iam:DeleteUser""#, KEY, false),
        ("Allow", r#""Action": "strongroom:DeleteUser""#, ALL, false),
        ("Allow", r#""Action": "strongroom:DeleteUser""#, FROM_OFFICE, false),
        ("Allow", r#""Action": "strongroom:DeleteUser""#, USER, true),
        ("Allow", r#""Action": "strongroom:DeleteUser""#, NOT_USER, false),
        ("Allow", r#""Action": "strongroom:DeleteUser""#, TAGGED, true),
        ("Allow", r#""Action": "strongroom:List*""#, ALL, true),
        ("Allow", r#""Action": "strongroom:ListEvents""#, ALL, false),
        ("Allow", r#""Action": "strongroom:ListEvents""#, KEY, true),
        ("Allow", r#""Action": "strongroom:GetGroup""#, ALL, true),
        ("Allow", r#""Action": ["strongroom:GetGroup", "strongroom:ListUsers"]"#, ALL, false),
        ("Allow", r#""Action": "*""#, KEY, true),
        ("Allow", r#""Action": "kms:*""#, ALL, false),
        ("Allow", r#""NotAction": "kms:*""#, USER, true),
        ("Deny", r#""Action": "iam:*""#, ALL, false),
        ("Deny", r#""Action": "*""#, FROM_OFFICE, false),
        ("Deny", r#""Action": "strongroom:DeleteUser""#, USER, false),
        ("Deny", r#""Action": "strongroom:DeleteUser""#, NOT_USER, true),
        ("Deny", r#""Action": "strongroom:DeleteUser""#, NOT_KEY, false),
        ("Deny", r#""Action": "strongroom:DeleteUser""#, TAGGED, true),
        ("Deny", r#""Action": "strongroom:ListEvents""#, NOT_KEY, true),
        ("Deny", r#""Action": "strongroom:ListUsers""#, ALL, true),
        ("Deny", r#""Action": "strongroom:SimulatePrincipalPolicy""#, ALL, true),
        ("Deny", r#""NotAction": "iam:DeleteUser""#, ALL, true),
        ("Deny", r#""NotAction": "kms:Decrypt""#, ALL, false),
    ] {
        let members = format!("{actions}, {rest}");
        let gains = gains_from_iam_permissions(&parse(PolicyKind::Managed, effect, &members));
        assert_eq!(!gains.is_empty(), is_listed, "{effect} {members}: {gains:?}");
    }
}

#[test]
fn a_statement_is_listed_if_extended_names_can_make_it_admit_more() {
    const PLAIN: &str = "https://id.example";
    const SLASH: &str = "https://id.example/";
    let on = |operator: &str, key: &str| format!(r#"{{"{operator}": {{"{key}": "a"}}}}"#);
    let (sub, nested) = ("id.example:sub", "id.example:realm.role");
    let variable = format!(r#"{{"StringEquals": {{"sts:RoleSessionName": "${{{nested}}}"}}}}"#);
    for (issuer, effect, principal, condition, is_listed) in [
        (SLASH, "Allow", "id.example/", on("StringEquals", sub), true),
        (PLAIN, "Allow", "id.example/", on("StringEquals", sub), false),
        (SLASH, "Deny", "id.example/", on("StringEquals", sub), false),
        (SLASH, "Allow", "id.example", on("StringEquals", sub), false),
        (SLASH, "Allow", "id.example", on("StringEquals", "id.example/:sub"), true),
        (PLAIN, "Allow", "id.example", on("StringEquals", nested), true),
        (PLAIN, "Allow", "id.example", on("StringNotEquals", nested), false),
        (PLAIN, "Allow", "id.example", variable, true),
        (PLAIN, "Deny", "id.example", on("StringEquals", nested), false),
        (PLAIN, "Deny", "id.example", on("StringNotEquals", nested), true),
        (PLAIN, "Deny", "id.example", on("StringEqualsIfExists", nested), true),
        ("https://other.example", "Allow", "id.example", on("StringEquals", nested), false),
    ] {
        let members = format!(
            r#""Action": "sts:AssumeRoleWithWebIdentity",
               "Principal": {{"Federated": "{principal}"}}, "Condition": {condition}"#
        );
        let gains = gains_from_extended_names(&parse(PolicyKind::Trust, effect, &members), issuer);
        assert_eq!(!gains.is_empty(), is_listed, "{issuer} {effect} {members}: {gains:?}");
    }
}
