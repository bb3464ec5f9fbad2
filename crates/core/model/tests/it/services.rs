//! Keys of services: one for each name, whichever caller requests it, and callers can't manage
//! them.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, KeyVersion, limits};
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    DataKeysRequest, EnableKeyRotation, KeyDescription, KeyFilter, KeyManager, KeyReference,
    KeyTask, KeyView, QuotaKind, Refusal, Role, ScheduleKeyDeletion, ServiceName, TagKeys,
    cancel_key_deletion, create_alias, describe_key, disable_key, disable_key_rotation, enable_key,
    enable_key_rotation, generate_data_keys, key_rotation_status, schedule_key_deletion,
    service_key, tag_resource, untag_resource, update_alias, update_key_description,
};
use strongroom_state::TransactionVerdict;

use crate::world::{World, alias, context, key_ref, tags};

const DAY_MS: u64 = 86_400_000;

pub(crate) fn service(name: &str) -> ServiceName {
    ServiceName::new("service", name).unwrap_or_else(|refusal| panic!("{refusal}"))
}

impl World {
    pub(crate) fn service_key(&mut self, by: &TokenSecret, name: &str) -> Result<KeyView, Refusal> {
        let name = service(name);
        self.administer(by, |ctx, by, entropy| service_key(ctx, by, &name, entropy))
    }

    fn key_of(&mut self, by: &TokenSecret, name: &str) -> KeyId {
        self.service_key(by, name).unwrap_or_else(|refusal| panic!("{refusal}")).id
    }
}

fn described(world: &World, by: &TokenSecret, name: &str) -> Option<KeyView> {
    let by = world.now.login(by);
    let reference = KeyReference::parse("key_id", name).unwrap();
    describe_key(&world.now.context(), &by, &reference).unwrap().ok()
}

#[test]
fn names_that_no_service_has_are_refused() {
    let long = "a".repeat(limits::SERVICE_NAME_BYTES_MAX + 1);
    for name in ["", "Gateway", "1a", "-a", "a/b", "a_b", "a b", "é", "alias/strongroom/a", &long]
    {
        assert!(ServiceName::new("service", name).is_err(), "{name}");
    }
    for name in ["a", "gateway", "object-gateway-2", &long[1..]] {
        assert!(ServiceName::new("service", name).is_ok(), "{name}");
    }
}

#[test]
fn a_service_gets_its_key_once_and_finds_it_for_ever() {
    let (mut world, root) = World::new();
    let (one, other) =
        (world.token(&root, "one", Role::User, 0), world.token(&root, "other", Role::User, 0));
    let key = world.key_of(&one, "gateway");
    assert_eq!(world.newest_event().operation, Operation::CreateServiceKey);
    assert_eq!(world.newest_event().key, Some(key));
    for by in [&one, &other, &one] {
        assert_eq!(world.key_of(by, "gateway"), key);
        assert_eq!(world.newest_event().operation, Operation::GetServiceKey);
    }
    assert_ne!(world.key_of(&one, "backup"), key);
    let found = described(&world, &other, "alias/strongroom/gateway").unwrap();
    assert_eq!((found.id, found.manager), (key, KeyManager::Service));
}

/// Each decides on a state in which there is no key yet.
#[test]
fn of_many_who_ask_at_once_one_makes_the_key_and_the_others_find_it() {
    let (mut world, root) = World::new();
    let user = world.token(&root, "gateway", Role::User, 0);
    let (by, name) = (world.now.login(&user), service("gateway"));
    let mut entropy = world.now.entropy.clone();
    let mut access = || service_key(&world.now.context(), &by, &name, &mut entropy).unwrap();
    let asked: Vec<_> = (0..20).map(|_| access()).collect();
    let decisions: Vec<_> = asked.iter().map(|decided| &decided.decision).collect();
    let verdicts = world.propose_all(&decisions);
    let admitted = verdicts.iter().filter(|verdict| **verdict == TransactionVerdict::Admitted);
    assert_eq!(admitted.count(), 1);
    let winner =
        verdicts.iter().position(|verdict| *verdict == TransactionVerdict::Admitted).unwrap();
    let winner = asked[winner].result.as_ref().ok().unwrap().id;
    assert_eq!(world.key_of(&user, "gateway"), winner);
}

#[test]
fn nobody_manages_the_key_of_a_service() {
    let (mut world, root) = World::new();
    let user = world.token(&root, "gateway", Role::User, 0);
    let id = world.key_of(&user, "gateway");
    let (key, refused) = (key_ref(id), Some(Refusal::KeyOfService { key: id }));
    let before = world.schedule();
    let deletion = ScheduleKeyDeletion::new(key.clone(), 7).unwrap();
    let rotation = EnableKeyRotation::new(key.clone(), 90).unwrap();
    let text = KeyDescription::new("mine".into()).unwrap();
    let gone = TagKeys::new("tag_keys", ["env".to_owned()]).unwrap();
    let mine = world.key(&root);
    world
        .administer(&root, |ctx, by, _| create_alias(ctx, by, &alias("alias/mine"), &key_ref(mine)))
        .unwrap();

    let by = world.now.login(&root);
    let ctx = &world.now.context();
    let answers = [
        disable_key(ctx, &by, &key).unwrap().result.err(),
        enable_key(ctx, &by, &key).unwrap().result.err(),
        schedule_key_deletion(ctx, &by, &deletion).unwrap().result.err(),
        cancel_key_deletion(ctx, &by, &key).unwrap().result.err(),
        enable_key_rotation(ctx, &by, &rotation).unwrap().result.err(),
        disable_key_rotation(ctx, &by, &key).unwrap().result.err(),
        update_key_description(ctx, &by, &key, &text).unwrap().result.err(),
        create_alias(ctx, &by, &alias("alias/another"), &key).unwrap().result.err(),
        update_alias(ctx, &by, &alias("alias/mine"), &key).unwrap().result.err(),
        tag_resource(ctx, &by, &key, &tags(&[("env", "prod")]), None).unwrap().result.err(),
        untag_resource(ctx, &by, &key, &gone).unwrap().result.err(),
    ];
    for (position, answer) in answers.into_iter().enumerate() {
        assert_eq!(answer, refused, "call {position}");
    }
    assert_eq!(world.schedule(), before);
}

#[test]
fn the_key_of_a_service_is_used_searched_for_and_rotated_every_year() {
    let (mut world, root) = World::new();
    let user = world.token(&root, "gateway", Role::User, 0);
    let id = world.key_of(&user, "gateway");
    let by_alias = KeyReference::parse("key_id", "alias/strongroom/gateway").unwrap();
    let version = |world: &mut World| {
        let request = DataKeysRequest::one(by_alias.clone(), context(&[]), 1, 0).unwrap();
        let made = world
            .administer(&user, |ctx, by, entropy| generate_data_keys(ctx, by, &request, entropy));
        made.map(|made| made.key.version).unwrap_or_else(|refusal| panic!("{refusal}"))
    };
    assert_eq!(version(&mut world), KeyVersion(1));

    let by = world.now.login(&root);
    let status = key_rotation_status(&world.now.context(), &by, &key_ref(id)).unwrap().unwrap();
    assert_eq!(status.rotation.unwrap().period_days, 365);
    let filter = KeyFilter::default().with_alias("alias", "alias/strongroom/".into()).unwrap();
    let found = world.listing(&root, id, &filter).unwrap();
    assert_eq!(found.manager, KeyManager::Service);

    let due = world.schedule()[0];
    assert_eq!((due.task, due.key), (KeyTask::RotateKey, id));
    assert!(due.due.0.abs_diff(world.stamp + 365 * DAY_MS) < 1_000);
    world.stamp = due.due.0;
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::Admitted));
    assert_eq!(version(&mut world), KeyVersion(2));
    assert_eq!(world.key_of(&user, "gateway"), id);
}

#[test]
fn neither_one_principal_nor_all_together_make_keys_without_end() {
    let (mut world, root) = World::new();
    let mut made = 0;
    'all: loop {
        let user = world.token(&root, &format!("service-{made}"), Role::User, 0);
        for _ in 0..limits::SERVICE_KEYS_OF_PRINCIPAL_MAX {
            if made == limits::SERVICE_KEYS_MAX {
                let refused = world.service_key(&user, "one-more").err();
                assert_eq!(refused, Some(Refusal::LimitExceeded(QuotaKind::ServiceKeys)));
                break 'all;
            }
            world.key_of(&user, &format!("s{made}"));
            made += 1;
        }
        if made < limits::SERVICE_KEYS_MAX {
            let refused = world.service_key(&user, "one-more").err();
            assert_eq!(refused, Some(Refusal::LimitExceeded(QuotaKind::ServiceKeysOfPrincipal)));
            // What is there is still found.
            world.key_of(&user, "s0");
        }
    }
}
