//! The keys that a search of the audit log covers, also after their deletion.

use std::collections::BTreeSet;

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    PolicyHolder, PrincipalReference, ReadError, Refusal, Role, RowId, RowTable,
    ScheduleKeyDeletion, create_alias, delete_alias, schedule_key_deletion,
    search_names::{KeyName, KeySelection, SearchedKeys},
    update_alias,
};
use strongroom_operations::Reason;

use crate::{
    policies::statement,
    world::{World, alias, key_ref},
};

/// Resolves one name, or a tag if it has the form `NAME=VALUE`.
fn search(world: &World, by: &TokenSecret, text: &str) -> Result<SearchedKeys, Refusal> {
    let selection = match text.split_once('=') {
        Some((name, value)) => {
            KeySelection { names: Vec::new(), tag: Some((name.to_owned(), value.to_owned())) }
        }
        None => KeySelection { names: vec![KeyName::parse("key_id", text)?], tag: None },
    };
    let list_rows = |table: RowTable| -> Result<Vec<RowId>, ReadError> {
        let rows = world.now.all_rows().into_iter().filter(|row| row.table == table);
        Ok(rows.map(|row| row.id).collect())
    };
    let caller = world.now.login(by);
    let resolved =
        selection.resolve(&world.now.context(), &caller, Operation::ListEvents, &list_rows);
    resolved.unwrap().map(|(_, keys)| keys)
}

fn ids(world: &World, by: &TokenSecret, text: &str) -> Result<BTreeSet<KeyId>, Reason> {
    search(world, by, text).map(|keys| keys.ids).map_err(|refusal| refusal.reason())
}

fn tenant_key(world: &mut World, root: &TokenSecret, tenant: &str) -> KeyId {
    let key = world.key_with(root, &[("tenant", tenant)]);
    let name = alias(&format!("alias/{tenant}"));
    world.administer(root, |ctx, by, _| create_alias(ctx, by, &name, &key_ref(key))).unwrap();
    key
}

fn delete(world: &mut World, root: &TokenSecret, key: KeyId) {
    let request = ScheduleKeyDeletion::new(key_ref(key), 7).unwrap();
    world.administer(root, |ctx, by, _| schedule_key_deletion(ctx, by, &request)).unwrap();
    while let Some(task) = world.schedule().first().copied() {
        world.stamp = task.due.0;
        world.carry_out_first().unwrap();
    }
}

#[test]
fn a_deleted_key_is_found_by_its_alias_its_tag_and_the_start_of_its_id() {
    let (mut world, root) = World::new();
    let (deleted, _other) = (tenant_key(&mut world, &root, "acme"), world.key(&root));
    delete(&mut world, &root, deleted);
    let shortened = format!("{}…", &deleted.to_string()[..8]);
    for name in ["alias/acme", "tenant=acme", &deleted.to_string(), &shortened] {
        let found = search(&world, &root, name).ok().unwrap();
        assert_eq!((found.ids, found.unconfirmed), ([deleted].into(), [].into()), "{name}");
    }

    let successor = tenant_key(&mut world, &root, "acme");
    for name in ["alias/acme", "tenant=acme"] {
        assert_eq!(ids(&world, &root, name), Ok([deleted, successor].into()), "{name}");
    }
    assert_eq!(search(&world, &root, "tenant=acme").ok().unwrap().deleted, [deleted].into());
    assert_eq!(ids(&world, &root, "alias/acmee"), Err(Reason::AliasNotFound));
    assert_eq!(ids(&world, &root, "tenant=acmee"), Err(Reason::KeyNotFound));
}

#[test]
fn a_reader_of_one_tenant_finds_its_deleted_key_and_learns_no_other_name() {
    let (mut world, root) = World::new();
    let (own, other) =
        (tenant_key(&mut world, &root, "acme"), tenant_key(&mut world, &root, "bank"));
    let reader = world.token(&root, "reader", Role::Policy, 0);
    let condition = r#", "Condition": {"StringEquals": {"aws:ResourceTag/tenant": "acme"}}"#;
    world.put(&root, "acme", statement("Allow", "strongroom:ListEvents", condition));
    let holder = PolicyHolder::Principal(PrincipalReference::parse("", "reader").unwrap());
    world.attach(&root, "acme", &holder);

    for is_deleted in [false, true] {
        if is_deleted {
            delete(&mut world, &root, own);
            delete(&mut world, &root, other);
        }
        for name in ["alias/acme", "tenant=acme", &own.to_string()] {
            assert_eq!(ids(&world, &reader, name), Ok([own].into()), "{name}");
        }
        let other = other.to_string();
        let prefix = format!("{}…", &other[..8]);
        let names = ["alias/bank", "alias/nobody", "tenant=bank", "tenant=nobody", &other, &prefix];
        let refusals = names.map(|name| search(&world, &reader, name).err().unwrap());
        assert!(refusals.iter().all(|refusal| refusal.is_denial() && *refusal == refusals[0]));
    }
}

#[test]
fn an_alias_that_was_moved_or_deleted_never_brings_in_a_whole_other_key() {
    let (mut world, root) = World::new();
    let (first, second) = (tenant_key(&mut world, &root, "acme"), world.key(&root));
    let name = alias("alias/acme");
    world.administer(&root, |ctx, by, _| update_alias(ctx, by, &name, &key_ref(second))).unwrap();
    let found = search(&world, &root, "alias/acme").ok().unwrap();
    assert_eq!(found.ids, [second].into());
    assert_eq!(Vec::from_iter(found.by_earlier_alias.into_keys()), [first]);

    world.administer(&root, |ctx, by, _| delete_alias(ctx, by, &name)).unwrap();
    let refusal = search(&world, &root, "alias/acme").err().unwrap();
    assert!(refusal.to_string().contains(&first.to_string()), "{refusal}");
}
