//! Grants: what they allow, and that they begin and end at once.

use std::assert_matches;

use strongroom_base::KeyId;
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    CreateGrant, CreatedGrant, PolicyHolder, Refusal, Role, attach_policy, create_grant,
    list_grants, parse_grant_token, retirable_grants, retire_grant, revoke_grant,
};
use strongroom_state::TransactionVerdict;

use crate::{
    policies::{policy, statement, user},
    world::{World, context, key_ref},
};

fn asked(key: KeyId, grantee: &str, operations: &[&str]) -> CreateGrant {
    let operations = operations.iter().map(ToString::to_string).collect();
    let asked =
        CreateGrant::new(key_ref(key), String::new(), grantee.into(), "root".into(), operations);
    asked.unwrap_or_else(|refusal| panic!("{refusal}"))
}

fn create(
    world: &mut World,
    by: &TokenSecret,
    request: &CreateGrant,
) -> Result<CreatedGrant, Refusal> {
    world.administer(by, |ctx, by, entropy| create_grant(ctx, by, request, entropy))
}

#[test]
fn a_grant_allows_its_operations_on_its_key_until_it_is_revoked() {
    let (mut world, root) = World::new();
    let (key, other) = (world.key(&root), world.key(&root));
    let app = world.token(&root, "app", Role::Policy, 0);
    let denied = world.data_key(&app, &key_ref(key), &[]);
    let grant = create(&mut world, &root, &asked(key, "app", &["GenerateDataKey"])).unwrap();
    assert_eq!(world.propose(&denied.decision), TransactionVerdict::Superseded);
    assert!(world.uses(&app, key, &[]) && !world.uses(&app, other, &[]));
    let in_flight = world.data_key(&app, &key_ref(key), &[]);
    let revoked =
        world.administer(&root, |ctx, by, _| revoke_grant(ctx, by, &key_ref(key), grant.id, false));
    revoked.unwrap();
    assert_eq!(world.propose(&in_flight.decision), TransactionVerdict::Superseded);
    assert!(!world.uses(&app, key, &[]));
    let again =
        world.administer(&root, |ctx, by, _| revoke_grant(ctx, by, &key_ref(key), grant.id, false));
    assert_eq!(again, Err(Refusal::GrantNotFound));
}

#[test]
fn a_constraint_compares_the_encryption_context() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let app = world.token(&root, "app", Role::Policy, 0);
    for (exactly, more) in [(true, false), (false, true)] {
        let request = asked(key, "app", &["GenerateDataKey"]);
        let request = request.with_constraint(exactly, &context(&[("tenant", "a")]));
        let grant = create(&mut world, &root, &request).unwrap();
        assert!(world.uses(&app, key, &[("tenant", "a")]));
        assert!(!world.uses(&app, key, &[("tenant", "b")]) && !world.uses(&app, key, &[]));
        assert_eq!(world.uses(&app, key, &[("tenant", "a"), ("table", "x")]), more);
        let ended = world
            .administer(&root, |ctx, by, _| revoke_grant(ctx, by, &key_ref(key), grant.id, false));
        ended.unwrap();
    }
}

#[test]
fn a_grant_allows_only_grants_that_allow_no_more() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let app = world.token(&root, "app", Role::Policy, 0);
    let helper = world.token(&root, "helper", Role::Policy, 0);
    create(&mut world, &root, &asked(key, "app", &["CreateGrant", "GenerateDataKey"])).unwrap();
    let more = create(&mut world, &app, &asked(key, "helper", &["Decrypt"]));
    assert!(more.is_err_and(|refusal| refusal.is_denial()));
    create(&mut world, &app, &asked(key, "helper", &["GenerateDataKey"])).unwrap();
    assert!(world.uses(&helper, key, &[]));
}

#[test]
fn a_grant_is_retired_by_those_who_may_and_is_nothing_to_others() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let app = world.token(&root, "app", Role::Policy, 0);
    let other = world.token(&root, "other", Role::User, 0);
    let operations = ["GenerateDataKey", "RetireGrant"].map(str::to_owned).to_vec();
    let request =
        CreateGrant::new(key_ref(key), "once".into(), "app".into(), "other".into(), operations)
            .unwrap();
    let grant = create(&mut world, &root, &request).unwrap();
    assert_eq!(create(&mut world, &root, &request).unwrap(), grant, "a repeated request");
    let caller = world.now.login(&root);
    let retirable =
        |of: &str| retirable_grants(&world.now.context(), &caller, of, key).unwrap().unwrap().len();
    assert_eq!((retirable("other"), retirable("app"), retirable("nobody")), (1, 0, 0));
    let stranger = world.token(&root, "stranger", Role::User, 0);
    let retire = |world: &mut World, by: &TokenSecret| {
        let (key, id) = parse_grant_token(&grant.token).unwrap_or_else(|it| panic!("{it}"));
        world.administer(by, |ctx, by, _| retire_grant(ctx, by, &key, id, false))
    };
    assert_eq!(retire(&mut world, &stranger), Err(Refusal::GrantNotFound));
    // Nobody needs a policy that allows it, but one can deny it.
    world.put(&root, "kept", statement("Deny", "kms:RetireGrant", ""));
    world.attach(&root, "kept", &PolicyHolder::Principal(user("other")));
    assert!(retire(&mut world, &other).is_err_and(|refusal| refusal.is_denial()));
    let detached = world.administer(&root, |ctx, by, _| {
        attach_policy(ctx, by, &policy("kept"), &PolicyHolder::Principal(user("other")), false)
    });
    detached.unwrap();
    retire(&mut world, &other).unwrap();
    assert!(!world.uses(&app, key, &[]));
    create(&mut world, &root, &request).unwrap();
    let caller = world.now.login(&root);
    let listed =
        list_grants(&world.now.context(), &caller, &key_ref(key), Some("app"), |_| true, 9)
            .unwrap()
            .unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].grantee, "arn:aws:iam::000000000000:user/app");
}

#[test]
fn a_denial_in_a_policy_wins_over_a_grant() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let app = world.token(&root, "app", Role::Policy, 0);
    create(&mut world, &root, &asked(key, "app", &["GenerateDataKey"])).unwrap();
    assert!(world.uses(&app, key, &[]));
    // It denies every use of a key.
    world.attach(&root, "strongroom/KeyAdministrator", &PolicyHolder::Principal(user("app")));
    assert!(!world.uses(&app, key, &[]));
}

#[test]
fn grants_for_nobody_and_for_what_can_not_be_granted_are_refused() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    world.token(&root, "app", Role::Policy, 0);
    let nobody = create(&mut world, &root, &asked(key, "nobody", &["Decrypt"]));
    assert_eq!(nobody, Err(Refusal::PrincipalNotFound));
    // Names of users can have dots, like those of services.
    let mistyped = create(&mut world, &root, &asked(key, "jon.doe", &["GenerateDataKey"]));
    assert_eq!(mistyped, Err(Refusal::PrincipalNotFound));
    let john = world.token(&root, "john.doe", Role::Policy, 0);
    create(&mut world, &root, &asked(key, "john.doe", &["GenerateDataKey"])).unwrap();
    assert!(world.uses(&john, key, &[]));
    create(&mut world, &root, &asked(key, "ec2.amazonaws.com", &["Decrypt"])).unwrap();
    let delete = create(&mut world, &root, &asked(key, "app", &["ScheduleKeyDeletion"]));
    assert_matches!(delete, Err(Refusal::MalformedGrant(_)));
}
