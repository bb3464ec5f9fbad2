//! A lock-out that the thief's own changes supersede gets through in two steps.

use strongroom_model::*;
use strongroom_state::TransactionVerdict;

use crate::world::World;

#[test]
fn a_change_of_the_user_supersedes_the_whole_lock_out_but_not_its_first_step() {
    let (mut world, root) = World::new();
    let stolen = world.token(&root, "thief", Role::Administrator, 0);
    let suspects = &[LockOutSuspect::parse("thief")];
    let lock = |world: &World, by: &AuthenticatedCaller, step| {
        let plan = LockOutInput { suspects, administrator_tokens: &[], step };
        lock_out(&world.now.context(), by, plan).unwrap().decision
    };
    // Naming itself, the thief is spared, and writes the row of its user.
    let thiefs_change = |world: &World| {
        let mut thief = world.now.login(&stolen);
        assert!(!is_locked_out(&world.now.context(), &mut thief).unwrap());
        lock(world, &thief, LockOutStep::Whole)
    };
    let responder = world.now.login(&root);
    let whole = lock(&world, &responder, LockOutStep::Whole);
    let first_step = lock(&world, &responder, LockOutStep::StopChanges);

    assert_eq!(world.propose(&thiefs_change(&world)), TransactionVerdict::Admitted);
    assert_ne!(world.propose(&whole), TransactionVerdict::Admitted);

    let in_flight = thiefs_change(&world);
    assert_eq!(world.propose(&first_step), TransactionVerdict::Admitted);
    assert_ne!(world.propose(&in_flight), TransactionVerdict::Admitted);
    assert!(is_locked_out(&world.now.context(), &mut world.now.login(&stolen)).unwrap());

    assert_eq!(
        world.propose(&lock(&world, &responder, LockOutStep::Whole)),
        TransactionVerdict::Admitted
    );
    assert!(world.now.try_login(&stolen).is_err());
}

#[test]
fn a_change_whose_approver_is_locked_out_is_listed_as_waiting_until_another_approves() {
    let (mut world, root) = World::new();
    let max = world.token(&root, "max", Role::Administrator, 0);
    let max = world.renew(&max);
    let ann = world.require_second_person(&root);
    let approver = |world: &World| {
        let listed = pending_changes(&world.now.context(), &world.now.login(&root)).unwrap();
        let mut listed = listed.unwrap_or_else(|refusal| panic!("{refusal}"));
        listed.changes.remove(0).change.approver.map(|approver| approver.arn)
    };
    let change = world.waits(&root, |ctx, by, _| set_approval_rule(ctx, by, None));
    world.approve(&ann, change).unwrap();
    assert!(approver(&world).unwrap().ends_with("user/ann"));

    let suspects = &[LockOutSuspect::parse("ann")];
    let input = LockOutInput { suspects, administrator_tokens: &[], step: LockOutStep::Whole };
    world.administer(&root, |ctx, by, _| lock_out(ctx, by, input)).map(drop).unwrap();
    assert_eq!(approver(&world), None);

    world.approve(&max, change).unwrap();
    assert!(approver(&world).unwrap().ends_with("user/max"));
    world.administer(&root, |ctx, by, _| set_approval_rule(ctx, by, None)).unwrap();
}
