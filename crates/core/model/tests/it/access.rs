//! Who is accepted, and what a role allows.

use strongroom_audit::{AuditEventKind, LeafOutcome, Operation, Reason};
use strongroom_base::{BarrierEpoch, KeyId, LogIndex, Revision, UnixMillis};
use strongroom_model::{
    AuthenticationFailure, CreateToken, PrincipalReference, Refusal, RevokeToken, Role, RowId,
    RowTable, attach_role, check_operation_allowed, create_token, decide_denied_read, detach_role,
    revoke_token, rewrite_rows, view_token,
};
use strongroom_state::TransactionVerdict;

use crate::world::{World, operations, token_of, whole_list};

fn name(name: &str) -> PrincipalReference {
    PrincipalReference::parse("principal", name).unwrap()
}

#[test]
fn each_role_allows_its_operations_and_no_other() {
    let (mut world, root) = World::new();
    let user = world.token(&root, "app", Role::User, 0);
    let auditor = world.token(&root, "auditor", Role::Auditor, 0);
    for operation in operations() {
        for token in [&root, &user, &auditor] {
            let caller = world.now.login(token);
            let allowed = operation.allowed_roles().contains(&caller.role);
            assert_eq!(
                check_operation_allowed(&world.now.context(), &caller, operation, None)
                    .unwrap()
                    .is_ok(),
                allowed,
                "{} {operation}",
                caller.role
            );
            let denial =
                decide_denied_read(&world.now.context(), &caller, operation, None).unwrap();
            assert_eq!(denial.is_none(), allowed);
        }
    }
}

#[test]
fn a_denial_is_recorded_with_who_and_what() {
    let (mut world, root) = World::new();
    let user = world.token(&root, "app", Role::User, 0);
    let caller = world.now.login(&user);
    let request = CreateToken::new("me", Role::Administrator.number(), 0).unwrap();
    let mut entropy = world.now.entropy.clone();
    let decided = create_token(&world.now.context(), &caller, &request, &mut entropy);
    let refusal = world.commit(decided).map(|_| ()).unwrap_err();
    let operation = Operation::CreateToken;
    assert_eq!(refusal, Refusal::AccessDenied { role: Role::User, operation });
    let event = world.newest_event();
    assert_eq!((event.kind, event.operation), (AuditEventKind::Denial, operation));
    assert_eq!(event.outcome, LeafOutcome::Refused(Reason::AccessDenied));
    assert_eq!(event.principal, Some(caller.principal_id()));
    assert_eq!(event.private.unwrap().principal_name, "app");
}

#[test]
fn an_unknown_token_is_nobody() {
    let (world, _) = World::new();
    let mut entropy = world.now.entropy.clone();
    let stranger = strongroom_crypto::TokenSecret::generate(&mut entropy);
    assert_eq!(world.now.try_login(&stranger).err(), Some(AuthenticationFailure::Unknown));
}

#[test]
fn a_token_ends_after_its_last_millisecond_and_what_it_began_with_it() {
    let (mut world, root) = World::new();
    let token = world.token(&root, "app", Role::Auditor, 2);
    let caller = world.now.login(&token);
    let end = caller.expires.unwrap();
    assert_eq!(end, UnixMillis(world.stamp - 1 + 2_000));
    let denied = decide_denied_read(&world.now.context(), &caller, Operation::CreateKey, None)
        .unwrap()
        .unwrap();
    assert_eq!(denied.decision.not_after, Some(end));

    world.stamp = end.0 - 1;
    assert_eq!(world.propose(&denied.decision), TransactionVerdict::Admitted);
    assert!(world.now.try_login(&token).is_ok());
    assert_eq!(world.propose(&denied.decision), TransactionVerdict::TooLate);
    assert_eq!(world.now.try_login(&token).err(), Some(AuthenticationFailure::Expired));
}

#[test]
fn a_revoked_token_is_nobody_and_its_attempt_in_flight_is_superseded() {
    let (mut world, root) = World::new();
    let token = world.token(&root, "app", Role::Auditor, 0);
    let caller = world.now.login(&token);
    let in_flight = decide_denied_read(&world.now.context(), &caller, Operation::CreateKey, None)
        .unwrap()
        .unwrap();

    let by = world.now.login(&root);
    let revoked = revoke_token(&world.now.context(), &by, RevokeToken::One(token_of(&caller)));
    world.commit(revoked).unwrap();
    assert_eq!(world.propose(&in_flight.decision), TransactionVerdict::Superseded);
    assert_eq!(world.now.try_login(&token).err(), Some(AuthenticationFailure::Unknown));
    let again = revoke_token(&world.now.context(), &by, RevokeToken::One(token_of(&caller)));
    assert_eq!(world.commit(again), Err(Refusal::TokenNotFound));
    assert_eq!(
        view_token(
            &world.now.context(),
            &whole_list(&world.now.context(), &by, Operation::ListTokens),
            token_of(&caller)
        )
        .unwrap()
        .map(|_| ()),
        None
    );
}

#[test]
fn revoking_a_roles_tokens_kills_those_issued_so_far_and_no_later_one() {
    let (mut world, root) = World::new();
    let one = world.token(&root, "app", Role::User, 0);
    let two = world.token(&root, "other", Role::User, 0);
    let auditor = world.token(&root, "auditor", Role::Auditor, 0);
    let by = world.now.login(&root);
    let revoked = revoke_token(&world.now.context(), &by, RevokeToken::Role(Role::User));
    world.commit(revoked).unwrap();
    for dead in [&one, &two] {
        assert_eq!(world.now.try_login(dead).err(), Some(AuthenticationFailure::RevokedByRole));
    }
    assert!(world.now.try_login(&auditor).is_ok());
    let later = world.token(&root, "app", Role::User, 0);
    assert!(world.now.try_login(&later).is_ok());
}

#[test]
fn a_revocation_by_role_decided_without_a_new_token_is_superseded() {
    let (mut world, root) = World::new();
    let lagging = world.now.clone();
    let token = world.token(&root, "app", Role::User, 0);

    let by = lagging.login(&root);
    let stale = revoke_token(&lagging.context(), &by, RevokeToken::Role(Role::User)).unwrap();
    assert_eq!(world.propose(&stale.decision), TransactionVerdict::Superseded);
    assert!(world.now.try_login(&token).is_ok());

    // With the same rows but an applied index that lags, it invalidates the token.
    let mut behind = world.now.clone();
    behind.applied = LogIndex(1);
    let by = behind.login(&root);
    let revoked = revoke_token(&behind.context(), &by, RevokeToken::Role(Role::User));
    world.commit(revoked).unwrap();
    assert_eq!(world.now.try_login(&token).err(), Some(AuthenticationFailure::RevokedByRole));
}

#[test]
fn revoking_the_administrators_tokens_spares_the_one_that_does_it() {
    let (mut world, root) = World::new();
    let second = world.token(&root, "second", Role::Administrator, 0);
    let by = world.now.login(&second);
    let revoked = revoke_token(&world.now.context(), &by, RevokeToken::Role(Role::Administrator));
    world.commit(revoked).unwrap();
    assert_eq!(world.now.try_login(&root).err(), Some(AuthenticationFailure::RevokedByRole));
    let spared = world.now.login(&second);
    let view = view_token(
        &world.now.context(),
        &whole_list(&world.now.context(), &spared, Operation::ListTokens),
        token_of(&spared),
    )
    .unwrap()
    .unwrap();
    assert!(view.valid);
}

#[test]
fn a_role_that_comes_back_revives_no_token() {
    let (mut world, root) = World::new();
    let token = world.token(&root, "app", Role::User, 0);
    let by = world.now.login(&root);
    let detached = detach_role(&world.now.context(), &by, &name("app"), Role::User);
    world.commit(detached).unwrap();
    assert_eq!(world.now.try_login(&token).err(), Some(AuthenticationFailure::Detached));
    let request = CreateToken::new("app", Role::User.number(), 0).unwrap();
    let mut entropy = world.now.entropy.clone();
    let refused = create_token(&world.now.context(), &by, &request, &mut entropy);
    let refusal = world.commit(refused).map(|_| ()).unwrap_err();
    assert_eq!(refusal, Refusal::RoleNotAttached { role: Role::User, detached: true });

    // Attached again by a node whose applied index lags far behind.
    let mut behind = world.now.clone();
    behind.applied = LogIndex(1);
    let by = behind.login(&root);
    let attached = attach_role(&behind.context(), &by, &name("app"), Role::User);
    world.commit(attached).unwrap();
    assert_eq!(world.now.try_login(&token).err(), Some(AuthenticationFailure::Detached));
    let fresh = world.token(&root, "app", Role::User, 0);
    assert!(world.now.try_login(&fresh).is_ok());
}

#[test]
fn no_applied_index_however_low_revives_a_later_token() {
    let (mut world, root) = World::new();
    world.token(&root, "app", Role::User, 0);
    for _ in 0..8 {
        world.key(&root);
    }
    let later = world.token(&root, "app", Role::User, 0);
    // Both are decided on current rows by a node that read its applied index long ago.
    for change in [detach_role, attach_role] {
        let mut behind = world.now.clone();
        behind.applied = LogIndex(1);
        let by = behind.login(&root);
        let changed = change(&behind.context(), &by, &name("app"), Role::User);
        world.commit(changed).unwrap();
    }
    assert_eq!(world.now.try_login(&later).err(), Some(AuthenticationFailure::Detached));
}

#[test]
fn a_role_given_or_taken_supersedes_what_was_decided_without_it() {
    let (mut world, root) = World::new();
    let token = world.token(&root, "app", Role::User, 0);
    let caller = world.now.login(&token);
    let in_flight = decide_denied_read(&world.now.context(), &caller, Operation::CreateKey, None)
        .unwrap()
        .unwrap();
    let by = world.now.login(&root);
    let attached = attach_role(&world.now.context(), &by, &name("app"), Role::Auditor);
    world.commit(attached).unwrap();
    assert_eq!(world.propose(&in_flight.decision), TransactionVerdict::Superseded);
    assert!(world.now.try_login(&token).is_ok());
}

#[test]
fn giving_twice_and_taking_twice_change_nothing() {
    let (mut world, root) = World::new();
    world.token(&root, "app", Role::User, 0);
    let by = world.now.login(&root);
    world.commit(detach_role(&world.now.context(), &by, &name("app"), Role::Auditor)).unwrap();
    let by = world.now.login(&root);
    let before = world.now.all_rows().len();
    let ctx = world.now.context();
    let attach = attach_role(&ctx, &by, &name("app"), Role::User).unwrap();
    let detach = detach_role(&ctx, &by, &name("app"), Role::Auditor).unwrap();
    for decided in [attach, detach] {
        assert!(decided.decision.writes.is_empty());
        assert_eq!(world.propose(&decided.decision), TransactionVerdict::Admitted);
    }
    assert_eq!(world.now.all_rows().len(), before);
    let nobody = attach_role(&world.now.context(), &by, &name("nobody"), Role::User);
    assert_eq!(world.commit(nobody), Err(Refusal::PrincipalNotFound));
}

#[test]
fn two_principals_of_one_name_are_never_made() {
    let (mut world, root) = World::new();
    let by = world.now.login(&root);
    let request = CreateToken::new("twin", Role::User.number(), 0).unwrap();
    let mut entropy = world.now.entropy.clone();
    let ctx = world.now.context();
    let one = create_token(&ctx, &by, &request, &mut entropy).unwrap();
    let two = create_token(&ctx, &by, &request, &mut entropy).unwrap();
    let verdicts = world.propose_all(&[&one.decision, &two.decision]);
    assert_eq!(verdicts, [TransactionVerdict::Admitted, TransactionVerdict::Superseded]);
}

#[test]
fn what_is_written_is_newer_than_all_that_was_read() {
    let (mut world, root) = World::new();
    world.token(&root, "app", Role::User, 0);
    let mut behind = world.now.clone();
    behind.applied = LogIndex(0);
    let by = behind.login(&root);
    let decided = revoke_token(&behind.context(), &by, RevokeToken::Role(Role::User)).unwrap();
    assert!(decided.decision.revision() > decided.decision.reads.newest_revision());
    assert!(decided.decision.revision() > Revision(1));
}

#[test]
fn rewriting_rows_changes_nothing_that_they_say_and_revives_nothing() {
    let (mut world, root) = World::new();
    let dead = world.token(&root, "app", Role::User, 0);
    let by = world.now.login(&root);
    let revoked = revoke_token(&world.now.context(), &by, RevokeToken::Role(Role::User));
    world.commit(revoked).unwrap();
    let alive = world.token(&root, "app", Role::User, 0);
    world.key(&root);

    let before = world.now.all_rows();
    let in_flight = decide_denied_read(
        &world.now.context(),
        &world.now.login(&alive),
        Operation::CreateKey,
        None,
    )
    .unwrap();
    for row in &before {
        let rows = [(row.table, row.id), (row.table, row.id)];
        let epoch = BarrierEpoch(2);
        let decision = rewrite_rows(&world.now.context(), &rows, epoch).unwrap().unwrap();
        assert_eq!(decision.writes.len(), 1);
        assert_eq!(world.propose(&decision), TransactionVerdict::Admitted);
    }
    let after = world.now.all_rows();
    assert_eq!(before.len(), after.len());
    for (old, new) in before.iter().zip(&after) {
        assert!((old.table, old.id) == (new.table, new.id));
        assert!(old.version.revision < new.version.revision);
    }
    assert_eq!(world.now.try_login(&dead).err(), Some(AuthenticationFailure::RevokedByRole));
    assert!(world.now.try_login(&alive).is_ok());
    assert_eq!(world.propose(&in_flight.unwrap().decision), TransactionVerdict::Superseded);
    let gone = [(RowTable::Keys, RowId::key(KeyId::from_bytes([9; 16])))];
    assert!(rewrite_rows(&world.now.context(), &gone, BarrierEpoch(2)).unwrap().is_none());
}
