//! Documents and requests that somebody made to get around a rule, or to keep a node busy.

use std::assert_matches;

use strongroom_policy::{
    Action, ApplicablePolicies, ConstraintPairs, Grant, GrantContextConstraint, GrantError,
    NamedPolicy, PolicyCaller, PolicyDocument, PolicyKind, PolicyRequest, decide, limits,
};

use crate::common::Facts;

const KEY: &str = "arn:aws:kms:eu-1:111122223333:key/1234";
const ALICE: PolicyCaller<'_> = PolicyCaller::User { arn: "arn:aws:iam::111122223333:user/alice" };

fn statement(elements: &str) -> String {
    format!(r#"{{"Version": "2012-10-17", "Statement": {{"Effect": "Allow", {elements}}}}}"#)
}

fn refused(kind: PolicyKind, text: &[u8]) -> String {
    PolicyDocument::parse(kind, text).unwrap_err().to_string()
}

/// Whether a key policy alone lets Alice decrypt.
fn allows(policy: &str, facts: &Facts) -> bool {
    let document = PolicyDocument::parse(PolicyKind::Key, policy.as_bytes()).unwrap();
    let source = NamedPolicy { name: "key", document: &document };
    let policies = ApplicablePolicies { resource: Some(source), ..ApplicablePolicies::default() };
    let request =
        PolicyRequest { caller: ALICE, action: Action::Decrypt, resource: KEY, values: facts };
    decide(&request, &policies).is_allowed()
}

#[test]
fn documents_as_windows_writes_them_are_read() {
    let text = "\u{feff}{\r\n  \"Statement\": {\r\n\"Effect\": \"Allow\",\r\n\"Action\": \"*\",\r\n\
                \"Resource\": \"*\"\r\n}\r\n}\r\n";
    PolicyDocument::parse(PolicyKind::Managed, text.as_bytes()).unwrap();
    assert_eq!(
        refused(PolicyKind::Managed, b"\xff\xfe{\x00}\x00"),
        "the document is not UTF-8 text"
    );
}

#[test]
fn documents_beyond_the_size_are_refused_and_white_space_does_not_count() {
    let sized = |kind: PolicyKind, size: usize| {
        let (who, what) = match kind {
            PolicyKind::Key => (r#""Principal": "*", "#, r#", "Resource": "*""#),
            PolicyKind::Trust => (r#""Principal": "*", "#, ""),
            _ => ("", r#", "Resource": "*""#),
        };
        let document = |action: &str| statement(&format!(r#"{who}"Action": "{action}"{what}"#));
        let length = |text: &str| match kind {
            PolicyKind::Key => text.len(),
            _ => text.split_ascii_whitespace().map(str::len).sum(),
        };
        let text = document(&format!("kms:{}", "a".repeat(size - length(&document("kms:")))));
        assert_eq!(length(&text), size);
        text
    };
    for (kind, max) in [
        (PolicyKind::Managed, 6_144),
        (PolicyKind::Boundary, 6_144),
        (PolicyKind::Inline, 10_240),
        (PolicyKind::Session, 2_048),
        (PolicyKind::Trust, 4_096),
        (PolicyKind::Key, 32_768),
    ] {
        let document = PolicyDocument::parse(kind, sized(kind, max).as_bytes()).unwrap();
        assert_eq!(document.size(), max);
        let error = refused(kind, sized(kind, max + 1).as_bytes());
        assert!(error.contains(&format!("and may have {max}")), "{error}");
    }
    let spaces = sized(PolicyKind::Managed, 6_144) + &" ".repeat(100_000);
    PolicyDocument::parse(PolicyKind::Managed, spaces.as_bytes()).unwrap();
    let spaces = " ".repeat(limits::TEXT_BYTES_MAX + 1);
    assert!(refused(PolicyKind::Managed, spaces.as_bytes()).contains("131073 bytes"));
}

#[test]
fn deep_nesting_is_refused_at_the_limit() {
    for deep in ["[".repeat(6_000), r#"{"Statement":"#.repeat(400), r#"[{"a":"#.repeat(1000)] {
        let error = refused(PolicyKind::Managed, deep.as_bytes());
        assert!(error.contains("more than 8 lists and objects are nested at line 1"), "{error}");
    }
}

#[test]
fn a_name_that_occurs_twice_is_refused_however_it_is_written() {
    let twice = r#""Action": "kms:Decrypt", "\u0041ction": "*", "Resource": "*""#;
    assert!(
        refused(PolicyKind::Managed, statement(twice).as_bytes()).contains("`Action` occurs twice")
    );
}

#[test]
fn look_alikes_of_names_are_other_names() {
    // A Cyrillic letter, a combining accent, a zero-width space, a full-width letter, another case.
    for name in ["\u{430}lice", "alice\u{301}", "al\u{200b}ice", "\u{ff41}lice", "Alice", "alice/"]
    {
        let principal = format!(r#"{{"AWS": "arn:aws:iam::111122223333:user/{name}"}}"#);
        let policy =
            statement(&format!(r#""Principal": {principal}, "Action": "*", "Resource": "*""#));
        assert!(!allows(&policy, &Facts::default()), "{name}");
    }
}

#[test]
fn wildcards_of_a_hostile_document_end_after_a_bounded_number_of_steps() {
    let value = "a".repeat(8_000);
    let facts = Facts::parse(&format!("kms:EncryptionContext:x={value}"));
    let pattern = format!("*{}b", "a?".repeat(1000));
    let patterns = vec![format!(r#""{pattern}""#); 15].join(", ");
    let condition = |effect: &str, operator: &str| {
        let all = r#""Principal": "*", "Action": "*", "Resource": "*""#;
        format!(
            r#"{{"Statement": [{{"Effect": "Allow", {all}}}, {{"Effect": "{effect}", {all},
                "Condition": {{"{operator}": {{"kms:EncryptionContext:x": [{patterns}]}}}}}}]}}"#
        )
    };
    // No pattern fits, but finding that out takes too long. So the `Deny` applies.
    assert!(!allows(&condition("Deny", "StringLike"), &facts));
    assert!(!allows(&condition("Deny", "StringNotLike"), &facts));
    // Nor can a caller use up the steps to get around a `Deny` that comes later.
    let all = r#""Principal": "*", "Action": "*""#;
    let other = format!(
        r#"{{"Statement": [{{"Effect": "Allow", {all}, "Resource": "*"}},
            {{"Effect": "Deny", {all}, "Resource": "*", "Condition": {{
                "ForAnyValue:StringLike": {{"kms:EncryptionContext:x": [{patterns}]}},
                "Null": {{"kms:EncryptionContext:x": "true"}}}}}},
            {{"Effect": "Deny", {all}, "Resource": "arn:aws:kms:*:*:key/5*"}}]}}"#
    );
    assert!(!allows(&other, &facts));
    let short = Facts::parse("kms:EncryptionContext:x=a");
    assert!(allows(&other, &short));
    assert!(allows(&condition("Deny", "StringLike"), &short));
}

#[test]
fn a_caller_can_not_name_itself_a_wildcard() {
    let policy = statement(
        r#""Principal": "*", "Action": "*", "Resource": "*",
            "Condition": {"StringLike": {"aws:ResourceTag/owner": "${aws:PrincipalTag/team}*"}}"#,
    );
    assert!(!allows(&policy, &Facts::parse("aws:PrincipalTag/team=* & aws:ResourceTag/owner=bob")));
    assert!(allows(&policy, &Facts::parse("aws:PrincipalTag/team=b & aws:ResourceTag/owner=bob")));
}

#[test]
fn tenants_are_separated_by_the_encryption_context() {
    let policy = statement(
        r#""Principal": "*", "Action": "*", "Resource": "*",
            "Condition": {"StringEquals": {"kms:EncryptionContext:tenant": "a"}}"#,
    );
    let context = |text| Facts::parse(text);
    assert!(allows(&policy, &context("kms:EncryptionContext:tenant=a")));
    for other in [
        "-",
        "kms:EncryptionContext:tenant=b",
        "kms:EncryptionContext:tenant=A",
        "kms:EncryptionContext:tenant=b & kms:EncryptionContext:Tenant=a",
        "kms:EncryptionContext:tenant2=a",
    ] {
        assert!(!allows(&policy, &context(other)), "{other}");
    }
}

fn pairs(pairs: &[(&str, &str)]) -> ConstraintPairs {
    pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect()
}

fn grant(
    operations: &[&str],
    constraint: Option<GrantContextConstraint>,
) -> Result<Grant, GrantError> {
    let operations = operations.iter().copied();
    Grant::new(
        "grant",
        ALICE.arn(),
        Some("arn:aws:iam::111122223333:role/ops"),
        operations,
        constraint,
    )
}

#[test]
fn constraints_of_a_grant_compare_values_by_bytes_and_names_without_case() {
    let constraint = pairs(&[("Department", "Finance"), ("Class", "Public")]);
    let allows = |constraint: GrantContextConstraint, context: &str, action| {
        let grant = grant(&["Decrypt", "DescribeKey"], Some(constraint)).unwrap();
        let values = &Facts::parse(context);
        let request = PolicyRequest { caller: ALICE, action, resource: KEY, values };
        decide(&request, &ApplicablePolicies { grants: &[&grant], ..ApplicablePolicies::default() })
            .is_allowed()
    };
    let exact = "kms:EncryptionContext:Class=Public & kms:EncryptionContext:Department=Finance";
    let more = &format!("{exact} & kms:EncryptionContext:Purpose=Test");
    for (context, equals, subset) in [
        (exact, true, true),
        (more, false, true),
        ("kms:EncryptionContext:Department=Finance", false, false),
        (
            "kms:EncryptionContext:department=Finance & kms:EncryptionContext:Class=Public",
            true,
            true,
        ),
        (&format!("{exact} & kms:EncryptionContext:department=Wages"), false, false),
        (
            "kms:EncryptionContext:Department=finance & kms:EncryptionContext:Class=Public",
            false,
            false,
        ),
        ("-", false, false),
    ] {
        let decrypt = Action::Decrypt;
        assert_eq!(
            allows(GrantContextConstraint::Equals(constraint.clone()), context, decrypt),
            equals
        );
        assert_eq!(
            allows(GrantContextConstraint::Subset(constraint.clone()), context, decrypt),
            subset
        );
    }
    // An operation without an encryption context is not limited by it.
    assert!(allows(GrantContextConstraint::Equals(constraint.clone()), "-", Action::DescribeKey));
    assert!(!allows(GrantContextConstraint::Equals(constraint), exact, Action::Encrypt));
}

#[test]
fn a_grant_of_a_grant_allows_no_more() {
    let subset = |list: &[(&str, &str)]| Some(GrantContextConstraint::Subset(pairs(list)));
    let equals = |list: &[(&str, &str)]| Some(GrantContextConstraint::Equals(pairs(list)));
    let (a, b) = (("a", "1"), ("b", "2"));
    let parent = grant(&["CreateGrant", "Decrypt"], subset(&[a])).unwrap();
    for (operations, constraint, covered) in [
        (&["Decrypt"][..], subset(&[a]), true),
        (&["Decrypt", "CreateGrant"], subset(&[a, b]), true),
        (&["Decrypt"], equals(&[a, b]), true),
        (&["Decrypt"], equals(&[b]), false),
        (&["Decrypt"], subset(&[b]), false),
        (&["Decrypt"], None, false),
        (&["Encrypt"], subset(&[a]), false),
    ] {
        let child = grant(operations, constraint).unwrap();
        assert_eq!(parent.allows_creating(&child), covered, "{child:?}");
    }
    let parent = grant(&["CreateGrant", "Decrypt"], equals(&[a])).unwrap();
    assert!(parent.allows_creating(&grant(&["Decrypt"], equals(&[a])).unwrap()));
    assert!(!parent.allows_creating(&grant(&["Decrypt"], equals(&[a, b])).unwrap()));
    assert!(!parent.allows_creating(&grant(&["Decrypt"], subset(&[a])).unwrap()));
    let parent = grant(&["Decrypt"], None).unwrap();
    assert!(!parent.allows_creating(&grant(&["Decrypt"], None).unwrap()));
}

#[test]
fn grants_that_can_not_be_are_refused() {
    let refused =
        |operations: &[&str], constraint| grant(operations, constraint).unwrap_err().to_string();
    assert_eq!(
        refused(&["ScheduleKeyDeletion"], None),
        "a grant can't allow `ScheduleKeyDeletion`"
    );
    assert_eq!(refused(&[], None), "a grant needs at least one operation");
    let constraint = || Some(GrantContextConstraint::Equals(pairs(&[("a", "1")])));
    assert!(refused(&["Sign"], constraint()).contains("`Sign` has no encryption context"));
    let long = Some(GrantContextConstraint::Subset(pairs(&[("a", &"x".repeat(385))])));
    assert!(refused(&["Decrypt"], long).contains("384 characters"));
    let many = vec![("a", "1"); 9];
    assert!(
        refused(&["Decrypt"], Some(GrantContextConstraint::Subset(pairs(&many))))
            .contains("8 pairs")
    );
    for grantee in ["*", "", "alice", "arn:aws:iam::111122223333:user/*", "arn:aws:s3:::bucket"] {
        let error = Grant::new("grant", grantee, None, ["Decrypt"], None).unwrap_err();
        assert_matches!(error, GrantError::Principal { .. }, "{grantee}");
    }
}

#[test]
fn a_grant_is_retired_by_whom_it_names() {
    let role = "arn:aws:iam::111122223333:role/ops";
    let session = "arn:aws:sts::111122223333:assumed-role/ops/one";
    let plain = grant(&["Decrypt"], None).unwrap();
    assert!(plain.can_be_retired_by(PolicyCaller::RoleSession { role, session }));
    assert!(!plain.can_be_retired_by(ALICE));
    assert!(grant(&["Decrypt", "RetireGrant"], None).unwrap().can_be_retired_by(ALICE));
}

#[test]
fn a_document_in_the_place_of_another_kind_allows_nobody() {
    let parse = |kind, text: &str| PolicyDocument::parse(kind, text.as_bytes()).unwrap();
    let all = r#""Action": "*", "Resource": "*""#;
    let managed = parse(PolicyKind::Managed, &statement(all));
    let trust = parse(PolicyKind::Trust, &statement(r#""Principal": "*", "Action": "*""#));
    let key = parse(
        PolicyKind::Key,
        &statement(&format!(r#""Principal": {{"AWS": "111122223333"}}, {all}"#)),
    );
    let source = |document| NamedPolicy { name: "document", document };
    let values = &Facts::default();
    let request = PolicyRequest { caller: ALICE, action: Action::Decrypt, resource: KEY, values };
    for (identity, resource) in [(&managed, &managed), (&managed, &trust), (&key, &key)] {
        let identity = &[source(identity)];
        let resource = Some(source(resource));
        let policies = ApplicablePolicies { identity, resource, ..ApplicablePolicies::default() };
        assert!(!decide(&request, &policies).is_allowed());
    }
    let policies = ApplicablePolicies {
        identity: &[source(&managed)],
        resource: Some(source(&key)),
        ..ApplicablePolicies::default()
    };
    assert!(decide(&request, &policies).is_allowed());
}
