//! Aliases, tags, descriptions, and how they are used to find keys.

use std::assert_matches;

use strongroom_audit::{Operation, Reason};
use strongroom_base::{KeyId, limits};
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    AliasName, DataKeysRequest, DecryptRequest, KeyDescription, KeyFilter, KeyReference, KeyState,
    QuotaKind, Refusal, Role, RowId, TagKeys, aliases_of_key, create_alias, decide_denied_read,
    decrypt, delete_alias, describe_key, disable_key, generate_data_keys, list_resource_tags,
    tag_resource, untag_resource, update_alias, update_key_description, view_alias,
};
use strongroom_state::TransactionVerdict;

use crate::world::{World, alias, context, key_ref, tags, whole_list};

fn reference(text: &str) -> KeyReference {
    KeyReference::parse("key_id", text).unwrap()
}

fn named(world: &mut World, root: &TokenSecret, name: &str, key: KeyId) -> Result<(), Refusal> {
    let by = world.now.login(root);
    let decided = create_alias(&world.now.context(), &by, &alias(name), &key_ref(key));
    world.commit(decided)
}

fn names(world: &World, root: &TokenSecret, key: KeyId) -> Vec<String> {
    let by = world.now.login(root);
    let aliases = aliases_of_key(
        &world.now.context(),
        &whole_list(&world.now.context(), &by, Operation::ListAliases),
        &key_ref(key),
    )
    .unwrap();
    aliases.unwrap().into_iter().map(|a| a.name).collect()
}

#[test]
fn names_of_aliases_have_their_form_and_some_are_reserved() {
    let long = format!("alias/{}", "a".repeat(251));
    for name in ["", "alias", "alias/", "orders", "Alias/a", "alias/a b", "alias/a:b", &long] {
        assert!(AliasName::new("alias_name", name).is_err(), "{name}");
    }
    assert!(AliasName::new("alias_name", &long[..256]).is_ok());
    for name in ["alias/aws/s3", "alias/strongroom/gateway"] {
        assert!(AliasName::new("alias_name", name).is_ok(), "{name}");
        assert!(AliasName::new_editable("alias_name", name).is_err(), "{name}");
    }
    assert!(AliasName::new_editable("alias_name", "alias/awsome").is_ok());
}

#[test]
fn an_alias_names_its_key_wherever_one_is_used_or_described() {
    let (mut world, root) = World::new();
    let user = world.token(&root, "app", Role::User, 0);
    let key = world.key(&root);
    named(&mut world, &root, "alias/shop/orders", key).unwrap();
    let (by, app) = (world.now.login(&root), world.now.login(&user));
    for text in ["alias/shop/orders", "arn:aws:kms:local:000000000000:alias/shop/orders"] {
        let reference = reference(text);
        let view = describe_key(&world.now.context(), &by, &reference).unwrap();
        assert!(view.is_ok_and(|view| view.id == key), "{text}");
        let request = DataKeysRequest::one(reference.clone(), context(&[]), 1, 0).unwrap();
        let mut entropy = world.now.entropy.clone();
        let used = generate_data_keys(&world.now.context(), &app, &request, &mut entropy);
        assert!(world.commit(used).is_ok_and(|made| made.key.id == key));
        let event = world.newest_event();
        assert_eq!(event.key, Some(key));
        let parameters = event.private.unwrap().parameters;
        assert_eq!(parameters, [("alias_name".to_owned(), "alias/shop/orders".to_owned())]);
        // Calls that manage a key require the key itself.
        assert!(KeyReference::parse_without_alias("key_id", text).is_err());
        let disabled = disable_key(&world.now.context(), &by, &reference);
        assert_eq!(world.commit(disabled), Err(Refusal::KeyNotFound));
    }
    let elsewhere = reference("arn:aws:kms:local:000000000001:alias/shop/orders");
    for unknown in [reference("alias/unknown"), elsewhere] {
        let view = describe_key(&world.now.context(), &by, &unknown).unwrap();
        assert_eq!(view.err().map(|refusal| refusal.reason()), Some(Reason::AliasNotFound));
    }
}

#[test]
fn a_denied_look_is_recorded_with_the_key_that_its_alias_names() {
    let (mut world, root) = World::new();
    let user = world.token(&root, "app", Role::User, 0);
    let key = world.key(&root);
    named(&mut world, &root, "alias/shop/orders", key).unwrap();
    let app = world.now.login(&user);
    let asked = reference("alias/shop/orders");
    let denied =
        decide_denied_read(&world.now.context(), &app, Operation::GetKeyLastUsage, Some(&asked));
    let refusal = world.commit(denied.map(Option::unwrap)).unwrap_err();
    assert_matches!(refusal, Refusal::AccessDenied { .. });
    let event = world.newest_event();
    assert_eq!(event.key, Some(key));
    let parameters = event.private.unwrap().parameters;
    let cause = ("denial_cause", "denied: the role user does not allow GetKeyLastUsage");
    let kind = ("denial_kind", "fixed_role");
    assert_eq!(
        parameters,
        [("alias_name", "alias/shop/orders"), cause, kind]
            .map(|(a, b)| (a.to_owned(), b.to_owned()))
    );
}

#[test]
fn a_use_through_an_alias_that_changes_meanwhile_is_decided_again_under_the_new_key() {
    let (mut world, root) = World::new();
    let user = world.token(&root, "app", Role::User, 0);
    let (old, new) = (world.key(&root), world.key(&root));
    named(&mut world, &root, "alias/a", old).unwrap();
    let (by, app) = (world.now.login(&root), world.now.login(&user));
    let request = DataKeysRequest::one(reference("alias/a"), context(&[]), 1, 0).unwrap();
    let use_it = |world: &World| {
        let mut entropy = world.now.entropy.clone();
        generate_data_keys(&world.now.context(), &app, &request, &mut entropy).unwrap()
    };
    let in_flight = use_it(&world);
    let updated = update_alias(&world.now.context(), &by, &alias("alias/a"), &key_ref(new));
    world.commit(updated).unwrap();
    assert_eq!(world.propose(&in_flight.decision), TransactionVerdict::Superseded);
    let again = use_it(&world);
    assert!(world.commit(Ok(again)).is_ok_and(|made| made.key.id == new));
    assert_eq!(names(&world, &root, old), [""; 0]);
    assert_eq!(names(&world, &root, new), ["alias/a"]);

    let in_flight = use_it(&world);
    let deleted = delete_alias(&world.now.context(), &by, &alias("alias/a"));
    world.commit(deleted).unwrap();
    assert_eq!(world.propose(&in_flight.decision), TransactionVerdict::Superseded);
    let again = use_it(&world);
    assert_matches!(world.commit(Ok(again)).err(), Some(Refusal::AliasNotFound));
    assert_eq!(names(&world, &root, new), [""; 0]);
}

#[test]
fn of_two_who_take_a_name_at_once_one_gets_it() {
    let (mut world, root) = World::new();
    let (one, two) = (world.key(&root), world.key(&root));
    let by = world.now.login(&root);
    let ctx = world.now.context();
    let first = create_alias(&ctx, &by, &alias("alias/a"), &key_ref(one)).unwrap();
    let second = create_alias(&ctx, &by, &alias("alias/a"), &key_ref(two)).unwrap();
    let verdicts = world.propose_all(&[&first.decision, &second.decision]);
    assert_eq!(verdicts, [TransactionVerdict::Admitted, TransactionVerdict::Superseded]);
    assert_eq!(named(&mut world, &root, "alias/a", two), Err(Refusal::AliasExists));
}

#[test]
fn a_key_has_fifty_aliases_at_most() {
    let (mut world, root) = World::new();
    let (full, other) = (world.key(&root), world.key(&root));
    for number in 0..limits::ALIASES_OF_KEY_MAX {
        named(&mut world, &root, &format!("alias/{number}"), full).unwrap();
    }
    let limit = Err(Refusal::LimitExceeded(QuotaKind::Aliases));
    assert_eq!(named(&mut world, &root, "alias/more", full), limit);
    named(&mut world, &root, "alias/more", other).unwrap();
    let by = world.now.login(&root);
    let updated = update_alias(&world.now.context(), &by, &alias("alias/more"), &key_ref(full));
    assert_eq!(world.commit(updated), limit);
    let deleted = delete_alias(&world.now.context(), &by, &alias("alias/7"));
    world.commit(deleted).unwrap();
    let updated = update_alias(&world.now.context(), &by, &alias("alias/more"), &key_ref(full));
    world.commit(updated).unwrap();
    assert_eq!(names(&world, &root, full).len(), limits::ALIASES_OF_KEY_MAX);
}

#[test]
fn an_alias_in_a_list_tells_when_it_was_made_and_last_given_a_key() {
    let (mut world, root) = World::new();
    let (one, two) = (world.key(&root), world.key(&root));
    named(&mut world, &root, "alias/a", one).unwrap();
    world.now.node_time.0 += 5;
    let by = world.now.login(&root);
    let updated = update_alias(&world.now.context(), &by, &alias("alias/a"), &key_ref(two));
    world.commit(updated).unwrap();
    let ctx = world.now.context();
    let row = ctx.index.row_id_for_name(strongroom_model::RowTable::Aliases, b"alias/a");
    let view = view_alias(&ctx, &whole_list(&ctx, &by, Operation::ListAliases), row)
        .unwrap()
        .unwrap_or_else(|| panic!("gone"));
    assert_eq!((view.key, view.updated.0 - view.created.0), (two, 5));
    assert_eq!(view.arn, "arn:aws:kms:local:000000000000:alias/a");
    assert!(
        view_alias(&ctx, &whole_list(&ctx, &by, Operation::ListAliases), RowId::hashed([9; 32]))
            .unwrap()
            .is_none()
    );
}

#[test]
fn tags_are_given_changed_and_taken() {
    let (mut world, root) = World::new();
    let key = key_ref(world.key_with(&root, &[("env", "test")]));
    let by = world.now.login(&root);
    let tagged = tags(&[("env", "prod"), ("team", "shop")]);
    let decided = tag_resource(&world.now.context(), &by, &key, &tagged, None);
    world.commit(decided).unwrap();
    let event = world.newest_event().private.unwrap();
    assert_eq!(event.parameters[0], ("tag:env".to_owned(), "prod".to_owned()));
    let again = tag_resource(&world.now.context(), &by, &key, &tagged, None).unwrap();
    assert!(again.decision.writes.is_empty());
    let keys = TagKeys::new("tag_keys", ["env".to_owned(), "none".to_owned()]).unwrap();
    let decided = untag_resource(&world.now.context(), &by, &key, &keys);
    world.commit(decided).unwrap();
    let left = list_resource_tags(&world.now.context(), &by, &key).unwrap();
    let left = left.unwrap().0;
    assert_eq!(left.into_iter().collect::<Vec<_>>(), [("team".to_owned(), "shop".to_owned())]);
}

#[test]
fn a_key_has_fifty_tags_at_most_and_those_that_it_has_can_still_change() {
    let (mut world, root) = World::new();
    let many: Vec<String> = (0..limits::TAGS_OF_KEY_MAX).map(|n| format!("tag {n}")).collect();
    let many: Vec<_> = many.iter().map(|key| (key.as_str(), "v")).collect();
    let key = key_ref(world.key_with(&root, &many));
    let by = world.now.login(&root);
    let more = tag_resource(&world.now.context(), &by, &key, &tags(&[("more", "")]), None);
    assert_eq!(world.commit(more), Err(Refusal::LimitExceeded(QuotaKind::Tags)));
    let changed = tag_resource(&world.now.context(), &by, &key, &tags(&[("tag 7", "w")]), None);
    assert_eq!(world.commit(changed), Ok(()));
}

#[test]
fn a_description_changes_and_the_same_one_again_writes_nothing() {
    let (mut world, root) = World::new();
    let key = key_ref(world.key(&root));
    let by = world.now.login(&root);
    let text = KeyDescription::new("for orders".into()).unwrap();
    let decided = update_key_description(&world.now.context(), &by, &key, &text);
    world.commit(decided).unwrap();
    let view = describe_key(&world.now.context(), &by, &key).unwrap();
    assert!(view.is_ok_and(|view| view.description == "for orders"));
    let again = update_key_description(&world.now.context(), &by, &key, &text).unwrap();
    assert!(again.decision.writes.is_empty());
    assert!(KeyDescription::new("d".repeat(8193)).is_err());
}

#[test]
fn keys_are_found_by_all_that_is_known_of_them_together() {
    let (mut world, root) = World::new();
    let prod = world.key_with(&root, &[("env", "prod")]);
    let test = world.key_with(&root, &[("env", "test")]);
    named(&mut world, &root, "alias/shop/orders", prod).unwrap();
    let by = world.now.login(&root);
    let disabled = disable_key(&world.now.context(), &by, &key_ref(test));
    world.commit(disabled).unwrap();
    let found = |filter: KeyFilter| -> Vec<KeyId> {
        [prod, test].into_iter().filter(|id| world.listing(&root, *id, &filter).is_some()).collect()
    };
    let disabled = || KeyFilter::new(vec![KeyState::Disabled], vec![], vec![]);
    let tagged = |filter: KeyFilter, values: &[&str]| {
        let values = values.iter().map(ToString::to_string).collect();
        filter.with_tag("tags", "env".into(), values).unwrap()
    };
    let tag = |values: &[&str]| tagged(KeyFilter::default(), values);
    assert_eq!(found(KeyFilter::default()), [prod, test]);
    assert_eq!(found(tag(&[])), [prod, test]);
    assert_eq!(found(tag(&["prod"])), [prod]);
    assert_eq!(found(disabled()), [test]);
    assert_eq!(found(tagged(disabled(), &["prod"])), []);
    assert_eq!(found(tag(&[]).with_alias("alias", "alias/shop/".into()).unwrap()), [prod]);
    let listing = world.listing(&root, prod, &KeyFilter::default());
    assert!(listing.is_some_and(|key| key.aliases == ["alias/shop/orders"]));
}

#[test]
fn the_alias_that_a_ciphertext_was_to_be_of_is_recorded() {
    let (mut world, root) = World::new();
    let user = world.token(&root, "app", Role::User, 0);
    let key = world.key(&root);
    named(&mut world, &root, "alias/a", key).unwrap();
    let app = world.now.login(&user);
    let request = DataKeysRequest::one(key_ref(key), context(&[]), 1, 0).unwrap();
    let mut entropy = world.now.entropy.clone();
    let made = generate_data_keys(&world.now.context(), &app, &request, &mut entropy);
    let made = world.commit(made).ok().unwrap();
    let blob = made.data_keys[0].blob.clone();
    let request = DecryptRequest::new(blob, context(&[]), Some(reference("alias/a"))).unwrap();
    let opened = decrypt(&world.now.context(), &app, &request);
    assert!(world.commit(opened).is_ok());
    let event = world.newest_event();
    assert_eq!(event.key, Some(key));
    let parameters = event.private.unwrap().parameters;
    assert_eq!(parameters, [("alias_name".to_owned(), "alias/a".to_owned())]);
}
