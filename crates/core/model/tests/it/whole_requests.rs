//! A key can be created or deleted together with its alias, and an alias remembers its earlier keys.

use std::assert_matches;

use strongroom_base::{KeyId, limits};
use strongroom_crypto::{SecretBytes, TokenSecret};
use strongroom_model::*;
use strongroom_state::TransactionVerdict;

use crate::world::{World, alias, context, key_ref, tags};

const NAME: &str = "alias/orders";

fn creation(client_token: &str) -> CreateKey {
    CreateKey::new(String::new(), 0, 0, client_token.to_owned()).unwrap().with_alias(NAME).unwrap()
}

/// Returns a key policy that allows the account everything, and has one more statement.
fn key_policy(statement: &str) -> NewKeyPolicy {
    let text = format!(
        r#"{{"Statement": [{{"Effect": "Allow", "Principal": {{"AWS": "000000000000"}},
            "Action": "kms:*", "Resource": "*"}}, {{"Principal": "*", "Resource": "*", {statement}}}]}}"#
    );
    NewKeyPolicy::new(text, false).unwrap()
}

impl World {
    fn create_from(&mut self, by: &TokenSecret, request: &CreateKey) -> Result<KeyId, Refusal> {
        self.administer(by, |ctx, by, entropy| create_key(ctx, by, request, entropy))
            .map(|key| key.id)
    }

    fn move_orders(&mut self, by: &TokenSecret, key: KeyId) {
        self.administer(by, |ctx, by, _| update_alias(ctx, by, &alias(NAME), &key_ref(key)))
            .unwrap();
    }

    fn orders_alias(&self) -> Option<Alias> {
        let row = self.now.all_rows().into_iter().find(|row| row.table == RowTable::Aliases)?;
        let found = ReadSet::default().find::<Alias>(&self.now, row.id).unwrap();
        found.as_deref().cloned()
    }
}

#[test]
fn of_two_racing_creations_with_one_alias_only_one_leaves_a_key() {
    let (mut world, root) = World::new();
    let decide = |world: &World| {
        let (caller, mut entropy) = (world.now.login(&root), world.now.entropy.clone());
        create_key(&world.now.context(), &caller, &creation(""), &mut entropy).unwrap().decision
    };
    let (first, second) = (decide(&world), decide(&world));
    let verdicts = world.propose_all(&[&first, &second]);
    assert_eq!(verdicts[0], TransactionVerdict::Admitted);
    assert_ne!(verdicts[1], TransactionVerdict::Admitted);
    assert_eq!(world.create_from(&root, &creation("")), Err(Refusal::AliasExists));
    assert_eq!(world.now.all_rows().iter().filter(|row| row.table == RowTable::Keys).count(), 1);
}

#[test]
fn the_new_keys_own_policy_and_tags_decide_about_its_alias() {
    let (mut world, root) = World::new();
    let policy = key_policy(
        r#""Effect": "Deny", "Action": "kms:CreateAlias",
           "Condition": {"StringEquals": {"aws:ResourceTag/env": "prod"}}"#,
    );
    let request = |env| creation("").with_policy(policy.clone()).with_tags(tags(&[("env", env)]));
    let rows = world.now.all_rows().len();
    assert_matches!(world.create_from(&root, &request("prod")), Err(Refusal::NotAuthorised { .. }));
    assert_eq!(world.now.all_rows().len(), rows);
    let key = world.create_from(&root, &request("test")).unwrap();
    assert_eq!(world.orders_alias().unwrap().key, key);
}

#[test]
fn a_retried_creation_succeeds_only_while_the_alias_points_to_its_key() {
    let (mut world, root) = World::new();
    let request = creation("token").with_rotation(90).unwrap();
    let key = world.create_from(&root, &request).unwrap();
    assert_eq!(world.schedule()[0].task, KeyTask::RotateKey);
    assert_eq!(world.create_from(&root, &request), Ok(key));
    let other = world.key(&root);
    world.move_orders(&root, other);
    assert_eq!(world.create_from(&root, &request), Err(Refusal::IdempotencyMismatch));
}

#[test]
fn a_deletion_takes_only_an_alias_of_its_own_key() {
    let (mut world, root) = World::new();
    let (named, other) = (world.create_from(&root, &creation("")).unwrap(), world.key(&root));
    let mut delete = |key| {
        let request = ScheduleKeyDeletion::new(key_ref(key), 0).unwrap().with_alias(NAME).unwrap();
        let result = world.administer(&root, |ctx, by, _| schedule_key_deletion(ctx, by, &request));
        (result.map(drop), world.schedule().len(), world.orders_alias().is_some())
    };
    assert_eq!(delete(other), (Err(Refusal::AliasNotFound), 0, true));
    assert_eq!(delete(named), (Ok(()), 1, false));
}

#[test]
fn an_alias_remembers_each_of_its_latest_keys_once() {
    let (mut world, root) = World::new();
    let mut keys = vec![world.create_from(&root, &creation("")).unwrap()];
    for _ in 0..=limits::EARLIER_KEYS_OF_ALIAS_MAX {
        let key = world.key(&root);
        world.move_orders(&root, key);
        keys.push(key);
    }
    assert_eq!(world.orders_alias().unwrap().earlier_keys, keys[1..keys.len() - 1]);
    world.move_orders(&root, keys[1]);
    assert_eq!(world.orders_alias().unwrap().earlier_keys, keys[2..]);
}

#[test]
fn an_alias_remembers_nothing_while_older_nodes_must_read_it() {
    let (mut world, root) = World::of_version(ClusterInfo::VERSION_KNOWN - 1);
    world.create_from(&root, &creation("")).unwrap();
    let other = world.key(&root);
    world.move_orders(&root, other);
    assert!(world.orders_alias().unwrap().earlier_keys.is_empty());
}

#[test]
fn a_right_that_rests_on_the_alias_does_not_reach_its_earlier_key() {
    let only_by_alias = key_policy(
        r#""Effect": "Deny", "Action": "kms:Decrypt",
           "Condition": {"StringNotEquals": {"kms:RequestAlias": "alias/orders"}}"#,
    );
    for rests_on_alias in [false, true] {
        let (mut world, root) = World::new();
        let user = world.token(&root, "app", Role::User, 0);
        let request = match rests_on_alias {
            true => creation("").with_policy(only_by_alias.clone()),
            false => creation(""),
        };
        let old = world.create_from(&root, &request).unwrap();
        let plaintext = SecretBytes::take_from(vec![7]);
        let request = EncryptRequest::new(key_ref(old), plaintext, context(&[])).unwrap();
        let encrypted =
            world.administer(&user, |ctx, by, entropy| encrypt(ctx, by, &request, entropy));
        let name = Some(KeyReference::Alias(alias(NAME)));
        let as_aws = DecryptRequest::new(encrypted.unwrap().blob, context(&[]), name).unwrap();
        let as_transit = as_aws.clone().opening_earlier_keys(true);
        let open = |world: &mut World, request: &DecryptRequest| {
            world.administer(&user, |ctx, by, _| decrypt(ctx, by, request)).map(drop)
        };
        assert_eq!(open(&mut world, &as_transit), Ok(()));

        let new = world.key(&root);
        world.move_orders(&root, new);
        assert_eq!(open(&mut world, &as_aws), Err(Refusal::IncorrectKey));
        match open(&mut world, &as_transit) {
            Ok(()) => assert!(!rests_on_alias),
            Err(refusal) => assert!(rests_on_alias && refusal.is_denial(), "{refusal}"),
        }
    }
}
