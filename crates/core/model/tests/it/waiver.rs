//! What `strongroom:ManageKeysWithoutApproval` spares the second person, and what it does not.

use std::assert_matches;

use serde_json::json;
use strongroom_base::{KeyId, fields::WAIVER_PARAMETER};
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    CreateKey, NewKeyPolicy, PolicyHolder, Refusal, Role, ScheduleKeyDeletion, TagKeys,
    create_alias, create_key, delete_alias, disable_key, enable_key, migration, put_key_policy,
    schedule_key_deletion, tag_resource, untag_resource, update_alias,
};

use crate::{
    policies::{statement, user},
    world::{World, alias, key_ref, tags},
};

const WAIVER: &str = "strongroom:ManageKeysWithoutApproval";
const OWN: &[(&str, &str)] = &[("app", "shop")];

/// A change to a key or an alias.
#[derive(Clone, Copy, Debug)]
enum Change {
    CreateAlias(&'static str, KeyId),
    UpdateAlias(&'static str, KeyId),
    DeleteAlias(&'static str),
    Tag(KeyId, &'static [(&'static str, &'static str)]),
    Untag(KeyId, &'static str),
    ScheduleDeletion(KeyId),
    PutKeyPolicy(KeyId),
    Enable(KeyId),
}

impl World {
    fn make(&mut self, by: &TokenSecret, change: Change) -> Result<(), Refusal> {
        self.administer(by, |ctx, by, _| match change {
            Change::CreateAlias(name, key) => create_alias(ctx, by, &alias(name), &key_ref(key)),
            Change::UpdateAlias(name, key) => update_alias(ctx, by, &alias(name), &key_ref(key)),
            Change::DeleteAlias(name) => delete_alias(ctx, by, &alias(name)),
            Change::Tag(key, pairs) => tag_resource(ctx, by, &key_ref(key), &tags(pairs), None),
            Change::Untag(key, name) => {
                let names = TagKeys::new("tag_keys", [name.to_owned()]).unwrap();
                untag_resource(ctx, by, &key_ref(key), &names)
            }
            Change::ScheduleDeletion(key) => {
                let request = ScheduleKeyDeletion::new(key_ref(key), 7).unwrap();
                schedule_key_deletion(ctx, by, &request).map(|outcome| outcome.map(drop))
            }
            Change::PutKeyPolicy(key) => {
                let text = statement("Allow", "kms:*", r#", "Principal": {"AWS": "000000000000"}"#);
                let policy =
                    NewKeyPolicy::new(text, false).unwrap_or_else(|error| panic!("{error}"));
                put_key_policy(ctx, by, &key_ref(key), &policy).map(|outcome| outcome.map(drop))
            }
            Change::Enable(key) => {
                enable_key(ctx, by, &key_ref(key)).map(|outcome| outcome.map(drop))
            }
        })
    }

    #[track_caller]
    fn must_wait(&mut self, by: &TokenSecret, change: Change) {
        assert_matches!(self.make(by, change), Err(Refusal::ApprovalRequired { .. }), "{change:?}");
    }

    /// Returns the token of a user who may do everything with every key, and who has the waiver for
    /// the aliases `shop/*` and the keys with the tag `app=shop`.
    fn application(&mut self, root: &TokenSecret) -> TokenSecret {
        let app = self.token(root, "app", Role::Policy, 0);
        let waiver = json!({ "Statement": {
            "Effect": "Allow", "Action": WAIVER,
            "Resource": ["arn:aws:kms:*:*:alias/shop/*", "arn:aws:kms:*:*:key/*"],
            "Condition": { "StringEquals": { "aws:ResourceTag/app": "shop" } },
        }});
        for (name, text) in [("keys", statement("Allow", "kms:*", "")), ("own", waiver.to_string())]
        {
            self.put(root, name, text);
            self.attach(root, name, &PolicyHolder::Principal(user("app")));
        }
        app
    }
}

#[test]
fn a_holder_manages_its_own_keys_alone_and_each_event_says_so() {
    let (mut world, root) = World::new();
    let app = world.application(&root);
    world.require_second_person(&root);
    let (first, second) = (world.key_with(&app, OWN), world.key_with(&app, OWN));
    for change in [
        Change::CreateAlias("alias/shop/a", first),
        Change::UpdateAlias("alias/shop/a", second),
        Change::Tag(second, &[("deletion_allowed", "true")]),
        Change::Tag(second, &[("deletion_allowed", "false")]),
        Change::ScheduleDeletion(second),
        Change::DeleteAlias("alias/shop/a"),
        Change::ScheduleDeletion(first),
    ] {
        assert_eq!(world.make(&app, change), Ok(()), "{change:?}");
        let parameters = world.newest_event().private.unwrap().parameters;
        let expected = (WAIVER_PARAMETER.to_owned(), "statement 1 of own".to_owned());
        assert!(parameters.into_iter().any(|pair| pair == expected), "{change:?}");
    }
    assert_eq!(world.waiting(&root), 0);
}

#[test]
fn every_way_to_another_key_or_to_a_right_waits() {
    let (mut world, root) = World::new();
    let app = world.application(&root);
    let [own, shared, with_policy, disabled] = [(); 4].map(|()| world.key_with(&app, OWN));
    let foreign = world.key_with(&root, &[("app", "bank")]);
    let untagged = world.key(&root);
    for change in [
        Change::CreateAlias("alias/shop/own", own),
        Change::CreateAlias("alias/shop/foreign", foreign),
        Change::CreateAlias("alias/bank/shared", shared),
        Change::Tag(own, &[("plan", "free")]),
        Change::PutKeyPolicy(with_policy),
    ] {
        world.make(&root, change).unwrap();
    }
    world.administer(&root, |ctx, by, _| disable_key(ctx, by, &key_ref(disabled))).unwrap();
    world.require_second_person(&root);

    let changes = [
        // Another key.
        Change::CreateAlias("alias/shop/new", foreign),
        Change::CreateAlias("alias/shop/new", untagged),
        Change::UpdateAlias("alias/shop/own", foreign),
        Change::UpdateAlias("alias/shop/foreign", own),
        Change::DeleteAlias("alias/shop/foreign"),
        Change::ScheduleDeletion(foreign),
        Change::Tag(foreign, &[("deletion_allowed", "true")]),
        Change::Tag(untagged, OWN),
        // Another alias, or a key on which somebody else's alias depends.
        Change::CreateAlias("alias/bank/new", own),
        Change::UpdateAlias("alias/bank/shared", own),
        Change::ScheduleDeletion(shared),
        // Rights.
        Change::Tag(own, &[("deletion_allowed", "true"), ("plan", "paid")]),
        Change::Tag(own, &[("deletion_allowed", "bank")]),
        Change::Tag(own, &[("Deletion_Allowed", "true")]),
        Change::Untag(own, "plan"),
        Change::PutKeyPolicy(own),
        Change::UpdateAlias("alias/shop/own", with_policy),
        Change::Enable(disabled),
    ];
    changes.into_iter().for_each(|change| world.must_wait(&app, change));
    assert_eq!(world.waiting(&root), changes.len());
}

#[test]
fn a_key_is_created_with_its_alias_only_if_the_statement_covers_both() {
    let (mut world, root) = World::new();
    let app = world.application(&root);
    world.require_second_person(&root);
    let open = statement("Allow", "kms:*", r#", "Principal": {"AWS": "000000000000"}"#);
    for (name, pairs, policy, is_waived) in [
        ("alias/shop/a", OWN, None, true),
        ("alias/bank/a", OWN, None, false),
        ("alias/shop/b", &[][..], None, false),
        ("alias/shop/c", OWN, Some(open), false),
    ] {
        let request = CreateKey::new(String::new(), 0, 0, String::new()).unwrap();
        let mut request = request.with_tags(tags(pairs)).with_alias(name).unwrap();
        if let Some(text) = policy {
            request = request.with_policy(NewKeyPolicy::new(text, false).unwrap());
        }
        let created =
            world.administer(&app, |ctx, by, entropy| create_key(ctx, by, &request, entropy));
        match created {
            Ok(_) => assert!(is_waived, "{name}"),
            Err(Refusal::ApprovalRequired { .. }) => assert!(!is_waived, "{name}"),
            Err(refusal) => panic!("{name}: {refusal}"),
        }
    }
}

#[test]
fn it_allows_no_request_and_adds_nothing_to_a_fixed_role() {
    let (mut world, root) = World::new();
    let app = world.token(&root, "app", Role::Policy, 0);
    world.put(&root, "waiver", statement("Allow", WAIVER, ""));
    for name in ["app", "root"] {
        world.attach(&root, "waiver", &PolicyHolder::Principal(user(name)));
    }
    world.require_second_person(&root);
    let change = Change::ScheduleDeletion(world.key(&root));
    assert!(world.make(&app, change).unwrap_err().is_denial());
    world.must_wait(&root, change);
}

#[test]
fn a_statement_from_before_the_migration_counts_once_two_people_have_accepted_it() {
    let (mut world, root) = World::of_version(migration::VERSION_PREVIOUS);
    let app = world.application(&root);
    let ann = world.require_second_person(&root);
    let change = Change::CreateAlias("alias/shop/a", world.key_with(&app, OWN));
    world.must_wait(&app, change);
    world.finish_migration();
    world.must_wait(&app, change);

    let held = world.held();
    let [only] = held.changes.as_slice() else { panic!("one statement gains") };
    assert_eq!(only.subject, "policy own");
    let Err(Refusal::ApprovalRequired { change: id }) = world.accept(&root, &held.code()) else {
        panic!("one person was enough");
    };
    world.approve(&ann, id).unwrap();
    world.accept(&root, &held.code()).unwrap();
    assert_eq!(world.make(&app, change), Ok(()));
}
