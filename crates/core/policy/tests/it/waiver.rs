//! Which documents give `strongroom:ManageKeysWithoutApproval`, and which let it through.

use serde_json::{Value, json};
use strongroom_policy::{
    ApplicablePolicies, NamedPolicy, PolicyCaller, PolicyDocument, PolicyKind, PolicyRequest,
    SharedKeyActions, Team, TeamBoundary, WAIVER_ACTION, find_waiving_statement,
};

use crate::common::Facts;

const WAIVER: &str = "strongroom:ManageKeysWithoutApproval";
const PREFIX: &str = "arn:aws:kms:local:111122223333:";
const CALLER: &str = "arn:aws:iam::111122223333:user/app";

fn parse(kind: PolicyKind, statements: &Value) -> PolicyDocument {
    let text = json!({ "Version": "2012-10-17", "Statement": statements }).to_string();
    PolicyDocument::parse(kind, text.as_bytes()).unwrap()
}

fn managed(statements: &Value) -> PolicyDocument {
    parse(PolicyKind::Managed, statements)
}

fn everywhere(effect: &str, element: &str, action: &str) -> Value {
    json!({ "Effect": effect, element: action, "Resource": "*" })
}

/// The waiver for the aliases and the keys of one application.
fn for_application(name: &str) -> Value {
    json!({
        "Effect": "Allow", "Action": WAIVER,
        "Resource": [format!("{PREFIX}alias/{name}/*"), format!("{PREFIX}key/*")],
        "Condition": { "StringEquals": { "aws:ResourceTag/team": name } },
    })
}

fn named(document: &PolicyDocument) -> NamedPolicy<'_> {
    NamedPolicy { name: "a policy", document }
}

/// Whether the policies waive the second person for these aliases and a key with this tag.
fn waives(policies: &ApplicablePolicies<'_>, aliases: &[&str], team: &str) -> bool {
    let request = PolicyRequest {
        caller: PolicyCaller::User { arn: CALLER },
        action: WAIVER_ACTION,
        resource: &format!("{PREFIX}key/1"),
        values: &Facts::parse(&format!("aws:ResourceTag/team={team}")),
    };
    let aliases = Vec::from_iter(aliases.iter().map(|alias| format!("{PREFIX}alias/{alias}")));
    find_waiving_statement(&request, &aliases, policies).is_some()
}

fn waives_own_key(policies: &ApplicablePolicies<'_>) -> bool {
    waives(policies, &["shop/a"], "shop")
}

#[test]
fn only_a_statement_that_spells_it_out_gives_it_or_lets_it_through() {
    let spelt = managed(&for_application("shop"));
    for (element, action, counts) in [
        ("Action", WAIVER, true),
        ("Action", "STRONGROOM:managekeyswithoutapproval", true),
        ("Action", "*", false),
        ("Action", "*:*", false),
        ("Action", "kms:*", false),
        ("Action", "strongroom:*", false),
        ("Action", "strongroom:ManageKeysWithoutApproval*", false),
        ("Action", "strongroom:ManageKeysWithoutApprova?", false),
        ("NotAction", "kms:Decrypt", false),
        ("NotAction", WAIVER, false),
    ] {
        let document = managed(&everywhere("Allow", element, action));
        let (tried, identity) = ([named(&document)], [named(&spelt)]);
        let holder = ApplicablePolicies { identity: &identity, ..<_>::default() };
        let found = [
            ApplicablePolicies { identity: &tried, ..holder },
            ApplicablePolicies { boundary: Some(tried[0]), ..holder },
            ApplicablePolicies { session: &tried, ..holder },
        ];
        assert_eq!(found.each_ref().map(waives_own_key), [counts; 3], "{element} {action}");
    }
}

#[test]
fn a_boundary_a_session_policy_or_a_key_policy_does_not_give_it() {
    let limit = managed(&everywhere("Allow", "Action", WAIVER));
    let mut statement = everywhere("Allow", "Action", WAIVER);
    statement["Principal"] = json!({ "AWS": CALLER });
    let (key_policy, all) =
        (parse(PolicyKind::Key, &statement), everywhere("Allow", "Action", "*"));
    assert!(!waives_own_key(&ApplicablePolicies {
        identity: &[named(&managed(&all))],
        boundary: Some(named(&limit)),
        session: &[named(&limit)],
        resource: Some(named(&key_policy)),
        grants: &[],
    }));
}

#[test]
fn every_kind_of_deny_takes_it_away() {
    let spelt = managed(&for_application("shop"));
    for (element, action) in
        [("Action", WAIVER), ("Action", "*"), ("Action", "strongroom:*"), ("NotAction", "kms:*")]
    {
        let mut statement = everywhere("Deny", element, action);
        statement["Sid"] = "NoOtherActions".into();
        let own = managed(&statement);
        assert!(!waives_own_key(&ApplicablePolicies {
            identity: &[named(&spelt), named(&own)],
            ..<_>::default()
        }));
        statement["Principal"] = "*".into();
        assert!(!waives_own_key(&ApplicablePolicies {
            identity: &[named(&spelt)],
            resource: Some(named(&parse(PolicyKind::Key, &statement))),
            ..<_>::default()
        }));
    }
}

#[test]
fn one_statement_must_cover_the_key_and_every_alias() {
    let both = managed(&json!([for_application("shop"), for_application("bank")]));
    let policies = ApplicablePolicies { identity: &[named(&both)], ..<_>::default() };
    assert!(waives(&policies, &["bank/a", "bank/b"], "bank") && waives(&policies, &[], "shop"));
    assert!(!waives(&policies, &["shop/a"], "bank"));
    assert!(!waives(&policies, &["shop/a", "bank/a"], "shop"));

    let only = |resource: &str| json!({ "Effect": "Allow", "Action": WAIVER, "Resource": format!("{PREFIX}{resource}") });
    let apart = managed(&json!([only("alias/shop/*"), only("key/*")]));
    assert!(!waives_own_key(&ApplicablePolicies { identity: &[named(&apart)], ..<_>::default() }));
}

#[test]
fn a_teams_policy_lets_it_through_for_the_teams_keys_and_gives_it_to_nobody() {
    let team = Team::new("shop").unwrap();
    let initial = team.initial_policy("aws", "111122223333");
    let shares = SharedKeyActions::from([("1".to_owned(), ["kms:Decrypt".to_owned()].into())]);
    let editor =
        TeamBoundary::new(&team, "arn:aws:iam::111122223333:policy/teams/team.shop", &initial);
    let unlimited = managed(&everywhere("Allow", "Action", WAIVER));
    for text in [editor.with_shares(&shares).unwrap(), initial] {
        assert!(!text.contains(WAIVER), "stored policies lack it too");
        let own = PolicyDocument::parse(PolicyKind::Managed, text.as_bytes()).unwrap();
        let lead = ApplicablePolicies {
            identity: &[named(&own)],
            boundary: Some(named(&own)),
            ..<_>::default()
        };
        assert!(!waives_own_key(&lead));
        let holder = ApplicablePolicies { identity: &[named(&own), named(&unlimited)], ..lead };
        assert!(waives_own_key(&holder));
        assert!(!waives(&holder, &["shop/a"], "bank") && !waives(&holder, &["bank/a"], "shop"));
    }
}
