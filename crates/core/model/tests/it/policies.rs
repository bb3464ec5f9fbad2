//! What policies allow and deny, and that a change of any of them applies at once.

use strongroom_audit::{AuditEventKind, Operation, Reason};
use strongroom_base::{KeyId, PrincipalId};
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    CreateKey, DataKeys, DataKeysRequest, DecisionOutcome, EntityOptions, GroupName, KeyReference,
    NewKeyPolicy, ParsedPolicy, PolicyHolder, PolicyName, PrincipalReference, Refusal, Role,
    SimulationInput, attach_policy, change_membership, create_alias, create_group, create_key,
    delete_group, delete_policy, describe_key, detach_role, generate_data_keys, get_key_policy,
    get_policy, list_resource_tags, put_key_policy, put_policy, set_permissions_boundary, simulate,
    tag_user,
};
use strongroom_policy::PolicyKind as Document;
use strongroom_state::TransactionVerdict;

use crate::world::{World, alias, context, key_ref, tags};

pub(crate) fn policy(name: &str) -> PolicyName {
    PolicyName::new("policy_name", name).unwrap_or_else(|refusal| panic!("{refusal}"))
}

pub(crate) fn user(name: &str) -> PrincipalReference {
    PrincipalReference::parse("principal", name).unwrap_or_else(|refusal| panic!("{refusal}"))
}

fn group(name: &str) -> GroupName {
    GroupName::new("group_name", name).unwrap_or_else(|refusal| panic!("{refusal}"))
}

/// A statement about every resource.
pub(crate) fn statement(effect: &str, action: &str, more: &str) -> String {
    format!(
        r#"{{"Statement": {{"Effect": "{effect}", "Action": "{action}", "Resource": "*"{more}}}}}"#
    )
}

impl World {
    pub(crate) fn put(&mut self, by: &TokenSecret, name: &str, document: String) {
        let checked = ParsedPolicy::new(Document::Managed, document);
        let checked = checked.unwrap_or_else(|refusal| panic!("{refusal}"));
        let put =
            self.administer(by, |ctx, by, _| put_policy(ctx, by, &policy(name), &checked, None));
        put.unwrap_or_else(|refusal| panic!("{refusal}"));
    }

    pub(crate) fn attach(&mut self, by: &TokenSecret, name: &str, holder: &PolicyHolder) {
        let attached =
            self.administer(by, |ctx, by, _| attach_policy(ctx, by, &policy(name), holder, true));
        attached.unwrap_or_else(|refusal| panic!("{refusal}"));
    }

    /// A data key, decided on the present state.
    pub(crate) fn data_key(
        &self,
        by: &TokenSecret,
        key: &KeyReference,
        pairs: &[(&str, &str)],
    ) -> DecisionOutcome<DataKeys> {
        let request = DataKeysRequest::one(key.clone(), context(pairs), 1, 0);
        let request = request.unwrap_or_else(|refusal| panic!("{refusal}"));
        let (caller, mut entropy) = (self.now.login(by), self.now.entropy.clone());
        generate_data_keys(&self.now.context(), &caller, &request, &mut entropy).unwrap()
    }

    pub(crate) fn uses(&self, by: &TokenSecret, key: KeyId, pairs: &[(&str, &str)]) -> bool {
        match self.data_key(by, &key_ref(key), pairs).result {
            Ok(_) => true,
            Err(refusal) => {
                assert!(refusal.is_denial(), "{refusal}");
                false
            }
        }
    }
}

fn message(refused: Result<DataKeys, Refusal>) -> String {
    refused.map(drop).unwrap_err().to_string()
}

#[test]
fn a_token_with_the_role_policy_does_what_its_policies_say_and_no_more() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let app = world.token(&root, "app", Role::Policy, 0);
    assert!(!world.uses(&app, key, &[("tenant", "a")]));
    let tenant = r#", "Condition": {"StringEquals": {"kms:EncryptionContext:tenant": "a"}}"#;
    world.put(&root, "tenant-a", statement("Allow", "kms:GenerateDataKey", tenant));
    world.attach(&root, "tenant-a", &PolicyHolder::Principal(user("app")));
    assert!(world.uses(&app, key, &[("tenant", "a")]));
    assert!(!world.uses(&app, key, &[("tenant", "b")]));
    assert!(!world.uses(&app, key, &[]));
    assert!(!world.uses(&app, key, &[("tenant", "a"), ("Tenant", "b")]));
    let described = world.now.context();
    let caller = world.now.login(&app);
    let described = describe_key(&described, &caller, &key_ref(key)).unwrap();
    assert!(described.is_err_and(|refusal| refusal.is_denial()));
}

#[test]
fn a_denial_names_who_what_and_why_and_is_recorded() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let app = world.token(&root, "app", Role::Policy, 0);
    let denied = world.data_key(&app, &key_ref(key), &[]);
    assert_eq!(world.propose(&denied.decision), TransactionVerdict::Admitted);
    let event = world.newest_event();
    assert_eq!((event.kind, event.operation), (AuditEventKind::Denial, Operation::GenerateDataKey));
    let refusal = denied.result.map(drop).unwrap_err();
    assert_eq!(refusal.reason(), Reason::AccessDenied);
    let expected = format!(
        "User: arn:aws:iam::000000000000:user/app is not authorized to perform: \
         kms:GenerateDataKey on resource: arn:aws:kms:local:000000000000:key/{key} because no \
         identity-based policy allows the kms:GenerateDataKey action"
    );
    assert_eq!(refusal.to_string(), expected);
}

#[test]
fn a_stranger_does_not_learn_whether_a_key_or_alias_exists() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let named = world.administer(&root, |ctx, by, _| {
        create_alias(ctx, by, &alias("alias/known"), &key_ref(key))
    });
    named.unwrap();
    let app = world.token(&root, "app", Role::Policy, 0);
    let parse =
        |text: &str| KeyReference::parse("key_id", text).unwrap_or_else(|it| panic!("{it}"));
    let missing = KeyId::from_bytes([9; 16]);
    let by_id = |id: KeyId| message(world.data_key(&app, &key_ref(id), &[]).result);
    assert_eq!(
        by_id(key).replace(&key.to_string(), "K"),
        by_id(missing).replace(&missing.to_string(), "K")
    );
    let by_alias = |name: &str| message(world.data_key(&app, &parse(name), &[]).result);
    let known = by_alias("alias/known");
    assert!(!known.contains(&key.to_string()), "{known}");
    assert_eq!(known.replace("known", "other"), by_alias("alias/other"));

    // Whoever may use any key learns it.
    world.attach(&root, "strongroom/KeyUser", &PolicyHolder::Principal(user("app")));
    let refused = world.data_key(&app, &key_ref(missing), &[]).result.map(drop);
    assert_eq!(refused, Err(Refusal::KeyNotFound));
    let refused = world.data_key(&app, &parse("alias/other"), &[]).result.map(drop);
    assert_eq!(refused, Err(Refusal::AliasNotFound));
}

/// Each way to take a right away, and what gave it.
#[test]
fn a_right_that_is_taken_away_anywhere_ends_what_was_decided_with_it() {
    type Change = fn(&mut World, &TokenSecret);
    let changes: [(&str, Change); 7] = [
        ("the document", |world, root| {
            world.put(root, "use", statement("Allow", "kms:Encrypt", ""))
        }),
        ("the policy", |world, root| {
            let detached = world.administer(root, |ctx, by, _| {
                attach_policy(ctx, by, &policy("use"), &PolicyHolder::Group(group("apps")), false)
            });
            detached.unwrap();
        }),
        ("the group", |world, root| {
            let left = world.administer(root, |ctx, by, _| {
                change_membership(ctx, by, &group("apps"), &user("app"), false)
            });
            left.unwrap();
        }),
        ("a denial", |world, root| {
            world.put(root, "no", statement("Deny", "kms:*", ""));
            world.attach(root, "no", &PolicyHolder::Principal(user("app")));
        }),
        ("the boundary", |world, root| {
            let limit = policy("strongroom/Auditor");
            let limited = world.administer(root, |ctx, by, _| {
                set_permissions_boundary(ctx, by, &user("app"), Some(&limit), false)
            });
            limited.unwrap();
        }),
        ("the key's policy", |world, root| {
            let key = world.first_key();
            let text = r#"{"Statement": {"Effect": "Allow", "Principal": {"AWS":
                "arn:aws:iam::000000000000:user/root"}, "Action": "kms:*", "Resource": "*"}}"#;
            let own = NewKeyPolicy::new(text.to_owned(), false).unwrap_or_else(|it| panic!("{it}"));
            let set =
                world.administer(root, |ctx, by, _| put_key_policy(ctx, by, &key_ref(key), &own));
            set.unwrap();
        }),
        ("the role", |world, root| {
            let detached = world
                .administer(root, |ctx, by, _| detach_role(ctx, by, &user("app"), Role::Policy));
            detached.unwrap();
        }),
    ];
    for (what, change) in changes {
        let (mut world, root) = World::new();
        let key = world.key(&root);
        let app = world.token(&root, "app", Role::Policy, 0);
        world.put(&root, "use", statement("Allow", "kms:GenerateDataKey", ""));
        world
            .administer(&root, |ctx, by, _| {
                create_group(ctx, by, &group("apps"), &EntityOptions::default())
            })
            .unwrap();
        world.attach(&root, "use", &PolicyHolder::Group(group("apps")));
        let joined = world.administer(&root, |ctx, by, _| {
            change_membership(ctx, by, &group("apps"), &user("app"), true)
        });
        joined.unwrap();
        assert!(world.uses(&app, key, &[]), "{what}");
        let in_flight = world.data_key(&app, &key_ref(key), &[]);
        change(&mut world, &root);
        assert_eq!(world.propose(&in_flight.decision), TransactionVerdict::Superseded, "{what}");
        assert!(world.now.try_login(&app).is_err() || !world.uses(&app, key, &[]), "{what}");
    }
}

#[test]
fn policies_limit_the_fixed_roles_and_never_extend_them() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let app = world.token(&root, "app", Role::User, 0);
    let auditor = world.token(&root, "ann", Role::Auditor, 0);
    assert!(world.uses(&app, key, &[]) && !world.uses(&auditor, key, &[]));
    world.put(&root, "all", statement("Allow", "*", ""));
    world.attach(&root, "all", &PolicyHolder::Principal(user("ann")));
    assert!(!world.uses(&auditor, key, &[]));
    world.put(&root, "no", statement("Deny", "kms:GenerateDataKey", ""));
    world.attach(&root, "no", &PolicyHolder::Principal(user("app")));
    assert!(!world.uses(&app, key, &[]));
    let caller = world.now.login(&app);
    assert!(describe_key(&world.now.context(), &caller, &key_ref(key)).unwrap().is_ok());
}

#[test]
fn no_policy_locks_an_administrator_out_of_access() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    world.put(&root, "no", statement("Deny", "*", ""));
    world.attach(&root, "no", &PolicyHolder::Principal(user("root")));
    let caller = world.now.login(&root);
    assert!(describe_key(&world.now.context(), &caller, &key_ref(key)).unwrap().is_err());
    let text = get_key_policy(&world.now.context(), &caller, &key_ref(key)).unwrap().unwrap();
    assert!(text.contains("Enable IAM User Permissions"));
    let detached = world.administer(&root, |ctx, by, _| {
        attach_policy(ctx, by, &policy("no"), &PolicyHolder::Principal(user("root")), false)
    });
    detached.unwrap();
    let caller = world.now.login(&root);
    assert!(describe_key(&world.now.context(), &caller, &key_ref(key)).unwrap().is_ok());
}

#[test]
fn a_key_policy_that_locks_its_author_out_or_names_a_stranger_is_refused() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    world.token(&root, "app", Role::Policy, 0);
    let text = |who: &str| {
        format!(
            r#"{{"Statement": {{"Effect": "Allow", "Principal": {{"AWS":
                "arn:aws:iam::000000000000:{who}"}}, "Action": "kms:*", "Resource": "*"}}}}"#
        )
    };
    let mut put = |who: &str, bypass: bool| {
        let own = NewKeyPolicy::new(text(who), bypass).unwrap_or_else(|it| panic!("{it}"));
        world.administer(&root, |ctx, by, _| put_key_policy(ctx, by, &key_ref(key), &own))
    };
    let Err(Refusal::KeyPolicyLockout(message)) = put("user/app", false) else {
        panic!("accepted")
    };
    assert!(message.contains("will not allow you to update the key policy"), "{message}");
    let Err(Refusal::MalformedPolicy(message)) = put("user/nobody", true) else {
        panic!("accepted")
    };
    assert!(message.contains("user/nobody, which does not exist"), "{message}");
    put("user/app", true).unwrap();
    let caller = world.now.login(&root);
    assert!(describe_key(&world.now.context(), &caller, &key_ref(key)).unwrap().is_err());
    let shown = get_key_policy(&world.now.context(), &caller, &key_ref(key)).unwrap().unwrap();
    assert_eq!(shown, text("user/app"));

    // A new key can have one, too.
    let own = NewKeyPolicy::new(text("user/root"), false).unwrap_or_else(|it| panic!("{it}"));
    let request = CreateKey::new(String::new(), 0, 0, String::new()).unwrap().with_policy(own);
    let made = world.administer(&root, |ctx, by, entropy| create_key(ctx, by, &request, entropy));
    let made = made.unwrap_or_else(|refusal| panic!("{refusal}")).id;
    let user = world.token(&root, "other", Role::User, 0);
    assert!(!world.uses(&user, made, &[]));
}

#[test]
fn a_policy_or_group_that_is_in_use_stays() {
    let (mut world, root) = World::new();
    world.token(&root, "app", Role::Policy, 0);
    world.put(&root, "use", statement("Allow", "kms:*", ""));
    world
        .administer(&root, |ctx, by, _| {
            create_group(ctx, by, &group("apps"), &EntityOptions::default())
        })
        .unwrap();
    world.attach(&root, "use", &PolicyHolder::Group(group("apps")));
    world.attach(&root, "use", &PolicyHolder::Principal(user("app")));
    let delete = |world: &mut World| {
        world.administer(&root, |ctx, by, _| delete_policy(ctx, by, &policy("use")))
    };
    assert_eq!(delete(&mut world), Err(Refusal::PolicyInUse { users: 2 }));
    let gone = world.administer(&root, |ctx, by, _| delete_group(ctx, by, &group("apps")));
    assert_eq!(gone, Err(Refusal::GroupInUse));
    for holder in [PolicyHolder::Group(group("apps")), PolicyHolder::Principal(user("app"))] {
        let detached = world
            .administer(&root, |ctx, by, _| attach_policy(ctx, by, &policy("use"), &holder, false));
        detached.unwrap();
    }
    delete(&mut world).unwrap();
    world.administer(&root, |ctx, by, _| delete_group(ctx, by, &group("apps"))).unwrap();
    let caller = world.now.login(&root);
    let shown = get_policy(&world.now.context(), &caller, &policy("use")).unwrap();
    assert!(shown.is_err_and(|refusal| refusal == Refusal::PolicyNotFound));
}

#[test]
fn tags_of_user_and_key_can_be_compared() {
    let (mut world, root) = World::new();
    let (ours, theirs) =
        (world.key_with(&root, &[("team", "shop")]), world.key_with(&root, &[("team", "bank")]));
    let app = world.token(&root, "app", Role::Policy, 0);
    let same = r#", "Condition": {"StringEquals":
        {"aws:ResourceTag/team": "${aws:PrincipalTag/team}"}}"#;
    let document =
        statement("Allow", "kms:*", same).replacen('{', r#"{"Version": "2012-10-17", "#, 1);
    world.put(&root, "own-team", document);
    world.attach(&root, "own-team", &PolicyHolder::Principal(user("app")));
    assert!(!world.uses(&app, ours, &[]));
    let tagged = world.administer(&root, |ctx, by, _| {
        tag_user(ctx, by, &user("app"), &tags(&[("team", "shop")]))
    });
    tagged.unwrap();
    assert!(world.uses(&app, ours, &[]) && !world.uses(&app, theirs, &[]));
    let caller = world.now.login(&app);
    assert!(list_resource_tags(&world.now.context(), &caller, &key_ref(ours)).unwrap().is_ok());
}

#[test]
fn a_decision_by_the_time_is_made_again_if_it_comes_late() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let app = world.token(&root, "app", Role::Policy, 0);
    let end = r#", "Condition": {"DateLessThan": {"aws:CurrentTime": "1970-01-01T00:01:00Z"}}"#;
    world.put(&root, "until", statement("Allow", "kms:GenerateDataKey", end));
    world.attach(&root, "until", &PolicyHolder::Principal(user("app")));
    let early = world.data_key(&app, &key_ref(key), &[]);
    assert!(early.result.is_ok());
    world.stamp = 60_000;
    assert_eq!(world.propose(&early.decision), TransactionVerdict::TooLate);
    assert!(!world.uses(&app, key, &[]));
}

#[test]
fn the_simulation_agrees_with_the_decision_and_names_the_statement() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let app = world.token(&root, "app", Role::Policy, 0);
    world.put(&root, "use", statement("Allow", "kms:GenerateDataKey", ""));
    world.attach(&root, "use", &PolicyHolder::Principal(user("app")));
    let asked = |role, actions: &[&str]| {
        let actions: Vec<_> = actions.iter().map(ToString::to_string).collect();
        let asked = SimulationInput::new(user("app"), Some(role), &actions);
        let asked = asked.and_then(|asked| {
            asked.with_request_values(Some(key_ref(key)), None, context(&[]), [])
        });
        let caller = world.now.login(&root);
        let asked = asked.unwrap_or_else(|refusal| panic!("{refusal}"));
        simulate(&world.now.context(), &caller, &asked).unwrap().unwrap()
    };
    let told = asked(Role::Policy, &["kms:GenerateDataKey", "kms:Decrypt", "kms:ListKeys"]);
    assert_eq!(told.iter().map(|it| it.allowed).collect::<Vec<_>>(), [true, false, false]);
    let reason = "allowed by statement 1 of use, and statement 1 (`Enable IAM User Permissions`) \
                  of the default key policy";
    assert_eq!(told[0].reason, reason);
    let denied = world.data_key(&app, &key_ref(key), &[]);
    assert!(denied.result.is_ok());
    assert!(told[1].message.as_ref().is_some_and(|it| it.contains("not authorized to perform")));
    let by_role = asked(Role::Auditor, &["kms:GenerateDataKey"]);
    assert_eq!(by_role[0].reason, "denied: the role auditor does not allow GenerateDataKey");
}

#[test]
fn ids_of_nobody_are_no_users() {
    let (mut world, root) = World::new();
    let nobody = PrincipalReference::Id(PrincipalId::from_bytes([5; 16]));
    let name = policy("strongroom/KeyUser");
    for add in [true, false] {
        let holder = PolicyHolder::Principal(nobody.clone());
        let changed =
            world.administer(&root, |ctx, by, _| attach_policy(ctx, by, &name, &holder, add));
        assert_eq!(changed, Err(Refusal::PrincipalNotFound));
    }
    let unknown = policy("nothing");
    let holder = PolicyHolder::Principal(user("root"));
    let changed =
        world.administer(&root, |ctx, by, _| attach_policy(ctx, by, &unknown, &holder, true));
    assert_eq!(changed, Err(Refusal::PolicyNotFound));
}
