//! A generated `Deny` that is refused as impossible matches no request that the cluster can get.
//!
//! The requests are written out here, so that they owe nothing to the tables that the refusal uses.
//! All are about resources that can exist: a request for another region's key fails anyway.

use serde_json::{Value, json};
use strongroom_fuzz::Random;
use strongroom_policy::{
    Action, ApplicablePolicies, Effect, LintConcern, NamedPolicy, PolicyCaller, PolicyDocument,
    PolicyKind, PolicyRequest, RefusalRules, RestrictionGap, StatementMatch, trace_statements,
};

use super::{KEY, parse, refusal};
use crate::common::Facts;

const MULTI_REGION_KEY: &str =
    "arn:aws:kms:eu-1:111122223333:key/mrk-1234abcd12ab34cd56ef1234567890ab";
const REPLICA: &str = "arn:aws:kms:us-1:111122223333:key/mrk-1234abcd12ab34cd56ef1234567890ab";
const ALIAS: &str = "arn:aws:kms:eu-1:111122223333:alias/hr";
const USER: &str = "arn:aws:iam::111122223333:user/ann";
const ROLE: &str = "arn:aws:iam::111122223333:role/shop";
const SESSION: &str = "arn:aws:sts::111122223333:assumed-role/shop/one";
const PROVIDER: &str = "arn:aws:iam::111122223333:oidc-provider/id.example";

const ACTIONS: &[&str] = &[
    "*",
    "*",
    "kms:*",
    "kms:*",
    "kms:Decrypt",
    "kms:Sign",
    "kms:*Alias",
    "kms:TagResource",
    "kms:UpdatePrimaryRegion",
    "kms:CreateKey",
    "kms:ScheduleKeyDeletion",
    "iam:*",
    "s3:*",
    "s3:GetObject",
    "s3:ListBucket",
    "sts:*",
    "sts:AssumeRole",
    "sts:AssumeRoleWithWebIdentity",
];
const RESOURCES: &[&str] = &[
    "*",
    "*",
    "*",
    "*",
    KEY,
    MULTI_REGION_KEY,
    REPLICA,
    ALIAS,
    USER,
    ROLE,
    SESSION,
    "arn:aws:kms:*",
    "arn:*:kms:*:*:key/*",
    "arn:aws:kms:us-1:*:key/*",
    "arn:aws:kms:*:*:key/orders",
    "arn:aws:kms:eu-?:*:key/????????-*",
    "arn:aws:kms:*:*:key/${*}",
    "arn:aws:kms:*:999922223333:*",
    "arn:aws:*:*:*:*hr",
    "arn:aws-cn:*",
    "arn:aws:iam::*:user/${aws:username}",
    "arn:aws:s3:::data",
    "arn:aws:s3:::data/*",
    "arn:aws:s3:::d*",
    "arn:aws:s3:::logs/*",
];
const TEXT_OPERATORS: &[&str] = &[
    "StringEquals",
    "StringEquals",
    "StringLike",
    "StringEqualsIgnoreCase",
    "StringNotEquals",
    "StringLikeIfExists",
    "ForAnyValue:StringEquals",
    "ForAllValues:StringLike",
    "ArnLike",
];
const ORDER_OPERATORS: &[&str] =
    &["Equals", "NotEquals", "LessThan", "LessThanEquals", "GreaterThan", "GreaterThanEquals"];
/// Condition keys, each with right and wrong values.
const CONDITIONS: &[(&str, &[&str])] = &[
    ("kms:ResourceAliases", &["alias/hr", "hr", "ALIAS/HR", "alias/*", "*hr", ALIAS]),
    ("kms:RequestAlias", &["alias/hr", "hr", "alias/h?"]),
    ("kms:KeySpec", &["RSA_2048", "rsa_2048", "SM2", "RSA_*"]),
    ("kms:MessageType", &["RAW", "raw", "DIGEST"]),
    ("kms:EncryptionContext:tenant", &["a", "a*", "b"]),
    ("kms:ReplicaRegion", &["us-1", "us 1"]),
    ("kms:ViaService", &["s3.eu-1.amazonaws.com", "s3.us-1.amazonaws.com", "s3.*"]),
    ("aws:RequestedRegion", &["eu-1", "us-1", "us-*"]),
    ("aws:RequestTag/stage", &["prod", "pro*"]),
    ("aws:PrincipalAccount", &["111122223333", "999922223333", "1111*"]),
    (
        "aws:PrincipalArn",
        &[USER, ROLE, SESSION, "*:user/ann", "arn:aws:iam::*:root", "arn:*:*:*:*:*"],
    ),
    ("aws:username", &["ann", "bob", "user/ann", "a*", "${aws:username}"]),
    ("aws:SourceIp", &["192.0.2.7", "192.0.2.0/24", "192.0.2.*"]),
    ("id.example:groups", &["guests", "gu*"]),
    ("kms:ScheduleKeyDeletionPendingWindowInDays", &["7", "20", "30"]),
    ("aws:CurrentTime", &["2030-05-01T00:00:00Z", "2030-06-01T00:00:00Z"]),
];

struct Request {
    caller: PolicyCaller<'static>,
    action: Action,
    resource: &'static str,
    facts: Facts,
}

/// Returns the calls of users and sessions: an action, its resource, and its own values.
fn calls() -> Vec<(Action, &'static str, String)> {
    let here = "aws:RequestedRegion=eu-1";
    let of_key = "kms:ResourceAliases=alias/hr & kms:KeySpec=RSA_2048";
    let tags = "aws:RequestTag/stage=prod";
    let replica = format!("kms:ReplicaRegion=us-1 & {tags} & {of_key}");
    let mut calls = vec![
        (Action::CreateKey, "*", format!("{here} & {tags} & kms:KeySpec=RSA_2048")),
        (Action::TagResource, "arn:aws:kms:eu-1:111122223333:key/*", format!("{here} & {tags}")),
        (Action::ReplicateKey, MULTI_REGION_KEY, format!("{here} & {replica}")),
        (Action::CreateKey, "*", format!("aws:RequestedRegion=us-1 & {replica}")),
        (Action::TagResource, REPLICA, format!("aws:RequestedRegion=us-1 & {replica}")),
        (Action::UpdatePrimaryRegion, REPLICA, format!("aws:RequestedRegion=us-1 & {of_key}")),
        (Action::DeleteAlias, ALIAS, here.to_owned()),
        (Action::IamDeleteUser, USER, here.to_owned()),
        (Action::AssumeRole, ROLE, format!("{here} & {tags}")),
        (Action::GetObject, "arn:aws:s3:::data/hr", here.to_owned()),
        (Action::ListBucket, "arn:aws:s3:::data", here.to_owned()),
    ];
    let days = |days: u32| format!("kms:ScheduleKeyDeletionPendingWindowInDays={days}");
    for key in [KEY, MULTI_REGION_KEY] {
        for (action, values) in [
            (
                Action::Decrypt,
                "kms:RequestAlias=alias/hr & kms:EncryptionContext:tenant=a*".to_owned(),
            ),
            (
                Action::Decrypt,
                "kms:ViaService=s3.eu-1.amazonaws.com & kms:EncryptionContext:tenant=a".to_owned(),
            ),
            (Action::Sign, "kms:MessageType=RAW".to_owned()),
            (Action::TagResource, tags.to_owned()),
            (Action::DeleteAlias, "-".to_owned()),
            (Action::ScheduleKeyDeletion, days(7)),
            (Action::ScheduleKeyDeletion, days(20)),
            (Action::ScheduleKeyDeletion, days(30)),
        ] {
            calls.push((action, key, format!("{here} & {of_key} & {values}")));
        }
    }
    calls
}

fn requests() -> Vec<Request> {
    let user =
        (PolicyCaller::User { arn: USER }, format!("aws:PrincipalArn={USER} & aws:username=ann"));
    let session = (
        PolicyCaller::RoleSession { role: ROLE, session: SESSION },
        format!("aws:PrincipalArn={ROLE}"),
    );
    let mut requests = Vec::new();
    for day in ["04-01", "05-01", "05-15", "07-01"] {
        let common = format!("aws:CurrentTime=2030-{day}T00:00:00Z & aws:SourceIp=192.0.2.7");
        for (caller, of_caller) in [&user, &session] {
            for (action, resource, values) in calls() {
                let facts = format!(
                    "{common} & aws:PrincipalAccount=111122223333 & {of_caller} & {values}"
                );
                requests.push(Request {
                    caller: *caller,
                    action,
                    resource,
                    facts: Facts::parse(&facts),
                });
            }
        }
        requests.push(Request {
            caller: PolicyCaller::WebIdentity { provider: "id.example", arn: PROVIDER },
            action: Action::AssumeRoleWithWebIdentity,
            resource: ROLE,
            facts: Facts::parse(&format!(
                "{common} & aws:RequestedRegion=eu-1 & id.example:groups=guests"
            )),
        });
    }
    requests
}

/// Picks one or two of the choices.
fn some(random: &mut Random, choices: &[&str]) -> Value {
    let count = if random.one_in(4) { 2 } else { 1 };
    (0..count).map(|_| *random.pick(choices)).collect()
}

fn random_denial(random: &mut Random, kind: PolicyKind) -> Value {
    let mut statement = json!({ "Effect": "Deny" });
    statement[if random.one_in(10) { "NotAction" } else { "Action" }] = some(random, ACTIONS);
    if kind != PolicyKind::Trust {
        statement[if random.one_in(10) { "NotResource" } else { "Resource" }] =
            some(random, RESOURCES);
    }
    if kind.is_resource_based() {
        statement["Principal"] = match random.below(6) {
            0 => {
                json!({ "Federated": some(random, &["id.example", "https://id.example", PROVIDER]) })
            }
            1 => {
                json!({ "AWS": some(random, &[USER, ROLE, SESSION, "111122223333", "999922223333"]) })
            }
            _ => json!("*"),
        };
    }
    let mut compared = random.pick(CONDITIONS);
    for _ in 0..random.below(3) {
        let (key, values) = *compared;
        let operator = match key {
            "aws:CurrentTime" => format!("Date{}", random.pick(ORDER_OPERATORS)),
            _ if key.ends_with("Days") => format!("Numeric{}", random.pick(ORDER_OPERATORS)),
            _ => (*random.pick(TEXT_OPERATORS)).to_owned(),
        };
        statement["Condition"][operator][key] = some(random, values);
        // Conditions on the same key can contradict each other.
        if random.one_in(2) {
            compared = random.pick(CONDITIONS);
        }
    }
    statement
}

/// Whether the document has a say about the request, and its `Deny` matches.
fn denies(document: &PolicyDocument, request: &Request) -> bool {
    let Request { caller, action, resource, facts } = request;
    let has_say = match document.kind() {
        PolicyKind::Key => *resource == KEY,
        PolicyKind::Bucket => resource.starts_with("arn:aws:s3:::data"),
        PolicyKind::Trust => *resource == ROLE,
        _ => !matches!(caller, PolicyCaller::WebIdentity { .. }),
    };
    let policies =
        ApplicablePolicies { identity: &[NamedPolicy { name: "", document }], ..<_>::default() };
    let request = PolicyRequest { caller: *caller, action: *action, resource, values: facts };
    has_say
        && trace_statements(&request, &policies)
            .iter()
            .any(|trace| trace.effect == Effect::Deny && trace.outcome == StatementMatch::Applies)
}

#[test]
fn a_deny_that_is_refused_as_impossible_matches_no_request() {
    use PolicyKind::{Bucket, Key, Managed, Trust};
    let requests = requests();
    let mut impossible = 0;
    let mut accepted_and_matching = 0;
    for seed in 0..4000 {
        let mut random = Random::new(seed);
        let kind = *random.pick(&[Managed, Managed, Managed, Key, Trust, Bucket]);
        let statement = random_denial(&mut random, kind);
        let document = parse(kind, &statement);
        let matched = requests.iter().find(|request| denies(&document, request));
        match refusal(&document, RefusalRules::All).map(|reason| reason.concern) {
            Some(LintConcern::WiderThanItReads(RestrictionGap::NeverMatches(flaw))) => {
                impossible += 1;
                let matched = matched.map(|request| (request.action, request.resource));
                assert_eq!(matched, None, "seed {seed}, {kind}: {statement}\n{flaw}");
            }
            Some(_) => {}
            None => accepted_and_matching += usize::from(matched.is_some()),
        }
    }
    // Otherwise the requests have too little to do with the statements.
    assert!(
        impossible > 500 && accepted_and_matching > 500,
        "{impossible}, {accepted_and_matching}"
    );
}
