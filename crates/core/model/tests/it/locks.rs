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
