//! Managed policies, and the roles of bearer tokens as policies.

use std::collections::BTreeSet;

use strongroom_operations::{Operation, Role};
use strongroom_policy::{
    Action, ActionResourceType, ApplicablePolicies, BuiltInPolicy, MANAGED, NamedPolicy,
    PolicyCaller, PolicyDecision, PolicyDocument, PolicyKind, PolicyRequest,
    check_key_policy_lockout, decide, default_key_policy, required_actions,
};

use crate::common::Facts;

const KEY: &str = "arn:aws:kms:local:000000000000:key/1234abcd-12ab-34cd-56ef-1234567890ab";
const ROLE: &str = "arn:aws:iam::000000000000:role/worker";
const CALLER: PolicyCaller<'_> = PolicyCaller::User { arn: "arn:aws:iam::000000000000:user/alice" };

fn default_policy() -> PolicyDocument {
    let text = default_key_policy("aws", "000000000000");
    PolicyDocument::parse(PolicyKind::Key, text.as_bytes()).unwrap()
}

/// Whether a user with this policy can do something, with a key that has the default policy, or with a
/// role that trusts the account.
fn allows(managed: &BuiltInPolicy, action: Action) -> bool {
    let (document, key) = (managed.document(), default_policy());
    let trust = br#"{"Statement": {"Effect": "Allow", "Principal": {"AWS": "000000000000"},
        "Action": "sts:AssumeRole"}}"#;
    let trust = PolicyDocument::parse(PolicyKind::Trust, trust).unwrap();
    let (resource, of_resource) = match action.resource() {
        ActionResourceType::Any => ("*", &key),
        ActionResourceType::Role => (ROLE, &trust),
        _ => (KEY, &key),
    };
    let policies = ApplicablePolicies {
        identity: &[NamedPolicy { name: managed.name, document: &document }],
        resource: Some(NamedPolicy { name: "resource", document: of_resource }),
        ..ApplicablePolicies::default()
    };
    let values = &Facts::parse("strongroom:IsOwnGrant=true");
    let request = PolicyRequest { caller: CALLER, action, resource, values };
    decide(&request, &policies).is_allowed()
}

#[test]
fn a_role_as_a_policy_has_exactly_the_rights_of_the_role() {
    for (role, name) in [
        (Role::Administrator, "AdministratorRole"),
        (Role::User, "UserRole"),
        (Role::Auditor, "AuditorRole"),
    ] {
        let managed = BuiltInPolicy::find(name).unwrap();
        let mut allowed = BTreeSet::<Action>::new();
        for operation in Operation::ALL {
            let actions = required_actions(*operation);
            let expected = operation.allowed_roles().contains(&role);
            if actions.is_empty() {
                assert!(!expected, "{role}: {operation}");
                continue;
            }
            let found = actions.iter().all(|action| allows(managed, *action));
            assert_eq!(found, expected, "{role}: {operation}");
            allowed.extend(actions.iter().filter(|_| expected));
        }
        // And nothing beyond these operations, under their own names or those of IAM.
        let is_expected = |action: &Action| match action.counterparts() {
            [] => allowed.contains(action),
            own => own.iter().all(|own| allowed.contains(own)),
        };
        let more =
            Action::ALL.iter().find(|action| allows(managed, **action) && !is_expected(action));
        assert_eq!(more, None, "{role}");
    }
}

#[test]
fn duties_are_separate() {
    let find = |name| BuiltInPolicy::find(name).unwrap();
    let (keys, users) = (find("KeyAdministrator"), find("KeyUser"));
    let (auditor, operator) = (find("Auditor"), find("Operator"));
    for action in Action::ALL {
        let together = [keys, users].iter().all(|managed| allows(managed, *action));
        // Everybody may replace their own token.
        let harmless = *action == Action::RenewToken
            || matches!(
                action.access_level(),
                strongroom_policy::AccessLevel::Read | strongroom_policy::AccessLevel::List
            );
        assert!(!together || harmless, "{action}");
        assert!(!allows(auditor, *action) || harmless, "{action}");
        let of_cluster = !action.name().starts_with("kms:");
        assert!(!allows(operator, *action) || of_cluster, "{action}");
    }
    assert!(allows(keys, Action::PutKeyPolicy) && allows(users, Action::Decrypt));
    assert!(allows(auditor, Action::ListEvents) && allows(operator, Action::ReplaceMember));
}

#[test]
fn a_key_administrator_can_not_let_itself_use_a_key() {
    let document = BuiltInPolicy::find("KeyAdministrator").unwrap().document();
    let text = br#"{"Statement": {"Effect": "Allow", "Principal": {"AWS":
        "arn:aws:iam::000000000000:user/alice"}, "Action": "kms:*", "Resource": "*"}}"#;
    let key = PolicyDocument::parse(PolicyKind::Key, text).unwrap();
    let policies = ApplicablePolicies {
        identity: &[NamedPolicy { name: "KeyAdministrator", document: &document }],
        resource: Some(NamedPolicy { name: "key", document: &key }),
        ..ApplicablePolicies::default()
    };
    let values = &Facts::default();
    let request = PolicyRequest { caller: CALLER, action: Action::Decrypt, resource: KEY, values };
    let decision = decide(&request, &policies);
    let expected = "denied by statement 2 (`NeverUseThem`) of KeyAdministrator";
    assert_eq!(decision.to_string(), expected);
    let request = PolicyRequest { action: Action::PutKeyPolicy, ..request };
    assert!(matches!(decide(&request, &policies), PolicyDecision::Allowed(_)));
}

#[test]
fn names_and_descriptions_of_managed_policies_are_complete() {
    let names: BTreeSet<_> = MANAGED.iter().map(|managed| managed.name).collect();
    assert_eq!(names.len(), MANAGED.len());
    for managed in MANAGED {
        assert!(managed.description.ends_with('.'));
        assert!(managed.document().size() > 0);
    }
    assert_eq!(BuiltInPolicy::find("Nobody"), None);
}

#[test]
fn a_key_policy_that_locks_out_its_author_is_found() {
    let administrator = BuiltInPolicy::find("KeyAdministrator").unwrap().document();
    let user = BuiltInPolicy::find("KeyUser").unwrap().document();
    let keeps = |identity: &PolicyDocument, new_policy: &str, values: &str| {
        let current = default_policy();
        let policies = ApplicablePolicies {
            identity: &[NamedPolicy { name: "identity", document: identity }],
            resource: Some(NamedPolicy { name: "key", document: &current }),
            ..ApplicablePolicies::default()
        };
        let values = &Facts::parse(values);
        // The creation of a key with a policy is checked in the same way.
        let request =
            PolicyRequest { caller: CALLER, action: Action::CreateKey, resource: KEY, values };
        let new_policy = PolicyDocument::parse(PolicyKind::Key, new_policy.as_bytes()).unwrap();
        let denial = check_key_policy_lockout(&request, &policies, &new_policy).err()?.denial;
        Some(PolicyDecision::Denied(denial).to_string())
    };
    let default = default_key_policy("aws", "000000000000");
    assert_eq!(keeps(&administrator, &default, "-"), None);
    let denied = keeps(&user, &default, "-").unwrap();
    assert_eq!(denied, "denied: no identity-based policy allows it");

    let policy = |who: &str, action: &str, more: &str| {
        format!(
            r#"{{"Statement": {{"Effect": "Allow", "Principal": {{"AWS":
                "arn:aws:iam::000000000000:{who}"}}, "Action": "{action}", "Resource": "*"{more}}}}}"#
        )
    };
    assert_eq!(keeps(&user, &policy("user/alice", "kms:*", ""), "-"), None);
    assert!(keeps(&administrator, &policy("user/bob", "kms:*", ""), "-").is_some());
    assert!(keeps(&administrator, &policy("root", "kms:Decrypt", ""), "-").is_some());
    let network = r#", "Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}"#;
    let policy = policy("user/alice", "kms:*", network);
    assert_eq!(keeps(&administrator, &policy, "aws:SourceIp=192.0.2.7"), None);
    assert!(keeps(&administrator, &policy, "aws:SourceIp=198.51.100.1").is_some());
}

#[test]
fn only_a_statement_that_names_ssh_or_kmip_allows_them() {
    let allowed = |identity: &str, key: &PolicyDocument, action| {
        let identity = PolicyDocument::parse(
            PolicyKind::Managed,
            format!(r#"{{"Statement": [{identity}]}}"#).as_bytes(),
        )
        .unwrap();
        let policies = ApplicablePolicies {
            identity: &[NamedPolicy { name: "own", document: &identity }],
            resource: Some(NamedPolicy { name: "key", document: key }),
            ..ApplicablePolicies::default()
        };
        let resource = if action == Action::KmipGet { "*" } else { KEY };
        decide(
            &PolicyRequest { caller: CALLER, action, resource, values: &Facts::default() },
            &policies,
        )
        .is_allowed()
    };
    let statement =
        |effect, actions| format!(r#"{{"Effect": "{effect}", {actions}, "Resource": "*"}}"#);
    let named = statement("Allow", r#""Action": ["SSH:*", "kmip:G*"]"#);
    for action in [Action::KmipGet, Action::SignSshCertificate] {
        assert!(allowed(&named, &default_policy(), action));
        for wide in
            [r#""Action": "*""#, r#""Action": ["kms:*", "strongroom:*"]"#, r#""NotAction": "s3:*""#]
        {
            assert!(!allowed(&statement("Allow", wide), &default_policy(), action), "{wide}");
        }
        assert!(!allowed(
            &format!("{named}, {}", statement("Deny", r#""Action": "*""#)),
            &default_policy(),
            action
        ));
    }
    let to_her = default_key_policy("aws", "000000000000").replace(":root", ":user/alice");
    let to_her = PolicyDocument::parse(PolicyKind::Key, to_her.as_bytes()).unwrap();
    assert!(
        allowed(&named, &to_her, Action::Sign)
            && !allowed(&named, &to_her, Action::SignSshCertificate)
    );
}
