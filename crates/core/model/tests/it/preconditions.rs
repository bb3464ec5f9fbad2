//! A request with a precondition replaces only the values that its author has seen.

use std::assert_matches;

use sha2::{Digest as _, Sha256};
use strongroom_model::*;

use crate::{
    approvals::{principal, two_persons},
    world::{World, key_ref, tags},
};

fn digest(values: &[&str]) -> Option<ReplacedDigest> {
    let hex = data_encoding::HEXLOWER.encode(&Sha256::digest(values.join("\0")));
    ReplacedDigest::parse(&hex).unwrap()
}

fn key_policy(name: &str) -> String {
    format!(
        r#"{{"Statement": {{"Sid": "{name}", "Effect": "Allow", "Principal": {{"AWS": "000000000000"}},
            "Action": "kms:*", "Resource": "*"}}}}"#
    )
}

#[test]
fn an_approved_key_policy_does_not_replace_one_that_was_set_meanwhile() {
    let (mut world, root, ann) = two_persons();
    let request = CreateKey::new(String::new(), 0, 0, String::new()).unwrap();
    let created =
        world.administer(&root, |ctx, by, entropy| create_key(ctx, by, &request, entropy));
    let key = key_ref(created.unwrap().id);
    let read = |world: &World| {
        get_key_policy(&world.now.context(), &world.now.login(&root), &key).unwrap().unwrap()
    };
    let [mine, theirs] = ["Mine", "Theirs"].map(|name| {
        NewKeyPolicy::new(key_policy(name), false).unwrap().replacing(digest(&[&read(&world)]))
    });

    let change = world.waits(&root, |ctx, by, _| put_key_policy(ctx, by, &key, &mine));
    world.approve(&ann, change).unwrap();
    world.with_approval(&ann, &root, |ctx, by, _| put_key_policy(ctx, by, &key, &theirs)).unwrap();
    let late = world.administer(&root, |ctx, by, _| put_key_policy(ctx, by, &key, &mine));
    assert_matches!(late, Err(Refusal::ChangedMeanwhile { .. }));
    assert_eq!(read(&world), key_policy("Theirs"));

    // The old approval does not cover replacing the newer policy either.
    let mine = mine.replacing(digest(&[&read(&world)]));
    assert_ne!(world.waits(&root, |ctx, by, _| put_key_policy(ctx, by, &key, &mine)), change);
}

#[test]
fn only_the_tags_that_a_request_sets_must_be_as_they_were_seen() {
    let (mut world, root) = World::new();
    let request = CreateKey::new(String::new(), 0, 0, String::new()).unwrap();
    let created =
        world.administer(&root, |ctx, by, entropy| create_key(ctx, by, &request, entropy));
    let key = key_ref(created.unwrap().id);
    let mut set = |tag: (&str, &str), seen: &[&str]| {
        let (tags, seen) = (tags(&[tag]), digest(seen));
        world.administer(&root, |ctx, by, _| tag_resource(ctx, by, &key, &tags, seen.as_ref()))
    };
    set(("env", ""), &[]).unwrap();
    set(("team", "shop"), &[]).unwrap();
    assert_matches!(set(("env", "test"), &[]), Err(Refusal::ChangedMeanwhile { .. }));
    set(("env", "test"), &["env="]).unwrap();
    // A retry succeeds.
    set(("env", "test"), &["env="]).unwrap();
}

#[test]
fn only_the_settings_of_a_role_that_a_request_sets_must_be_as_they_were_seen() {
    let (mut world, root) = World::new();
    let trust = r#"{"Statement": {"Effect": "Allow", "Principal": {"AWS": "000000000000"},
        "Action": "sts:AssumeRole"}}"#;
    let settings = RoleSettings::new(Some(trust.to_owned()), None, None).unwrap();
    let (name, options) = (PrincipalName::new("role", "night").unwrap(), EntityOptions::default());
    let created = world.administer(&root, |ctx, by, entropy| {
        create_role(ctx, by, &name, &options, &settings, entropy)
    });
    assert!(created.is_ok());
    let mut update = |trust: Option<&str>, seconds, description: Option<&str>, seen: &[&str]| {
        let settings =
            RoleSettings::new(trust.map(Into::into), seconds, description.map(Into::into));
        let settings = settings.unwrap().replacing(digest(seen));
        world.administer(&root, |ctx, by, _| {
            update_role(ctx, by, &principal("role/night"), &settings)
        })
    };
    let other = trust.replace("sts:AssumeRole", "sts:*");
    update(Some(&other), Some(5400), None, &[trust, "3600"]).unwrap();
    update(None, None, Some("nightly"), &[""]).unwrap();
    for stale in [
        update(Some(trust), None, None, &[trust]),
        update(None, Some(7200), None, &["3600"]),
        update(None, None, Some("daily"), &[""]),
    ] {
        assert_matches!(stale, Err(Refusal::ChangedMeanwhile { .. }));
    }
}

#[test]
fn a_malformed_digest_is_refused_and_not_taken_for_none() {
    assert!(ReplacedDigest::parse("").unwrap().is_none());
    for text in ["00", &"AB".repeat(32), "no digest"] {
        assert!(ReplacedDigest::parse(text).is_err(), "{text}");
    }
}
