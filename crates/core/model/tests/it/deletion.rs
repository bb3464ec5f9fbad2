//! Deletion of keys: never early, never after it was cancelled, and always complete.

use strongroom_audit::{AuditEventKind, LeafOutcome, Operation};
use strongroom_base::{KeyId, KeyVersion, UnixMillis, limits};
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    AuthenticatedCaller, CreateKey, DecisionContext, KeyState, KeyTask, Refusal, RowTable,
    ScheduleKeyDeletion, ScheduledKeyTask, cancel_key_deletion, create_alias, create_key,
    delete_alias, describe_key, enable_key, perform_due_tasks, rotate_key_on_demand,
    schedule_key_deletion, tag_resource,
};
use strongroom_state::{TransactionVerdict, rows_page};

use crate::world::{World, alias, key_ref, tags};

const DAY_MS: u64 = 86_400_000;
const HOUR_MS: u64 = 3_600_000;

fn schedule(world: &mut World, root: &TokenSecret, key: KeyId, days: u32) -> u64 {
    let request = ScheduleKeyDeletion::new(key_ref(key), days).unwrap();
    let scheduled = world.administer(root, |ctx, by, _| schedule_key_deletion(ctx, by, &request));
    scheduled.unwrap().deletion.0
}

/// Schedules and announces a deletion; returns its date.
fn announced(world: &mut World, root: &TokenSecret, key: KeyId) -> u64 {
    let date = schedule(world, root, key, 7);
    world.stamp = world.schedule()[0].due.0;
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::Admitted));
    assert_eq!(world.newest_event().operation, Operation::AnnounceKeyDeletion);
    assert_eq!(
        world.schedule()[0],
        ScheduledKeyTask { task: KeyTask::DeleteKey, key, due: UnixMillis(date), kmip_owner: None }
    );
    date
}

fn state(world: &World, root: &TokenSecret, key: KeyId) -> Result<KeyState, Refusal> {
    let by = world.now.login(root);
    describe_key(&world.now.context(), &by, &key_ref(key)).unwrap().map(|view| view.state)
}

#[test]
fn waiting_periods_outside_their_bounds_are_refused_by_field() {
    let key = key_ref(KeyId::from_bytes([1; 16]));
    for days in [1, limits::DELETION_DAYS_MIN - 1, limits::DELETION_DAYS_MAX + 1, u32::MAX] {
        let refused = ScheduleKeyDeletion::new(key.clone(), days).map(|_| ());
        let field = "pending_window_in_days";
        assert!(
            matches!(refused, Err(Refusal::InvalidArgument { field: of, .. }) if of == field),
            "{days}"
        );
    }
}

#[test]
fn no_key_is_deleted_before_cluster_time_has_come_to_its_date() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let begin = world.stamp;
    let due = schedule(&mut world, &root, key, 0);
    assert_eq!(due, begin + 30 * DAY_MS);
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::TooEarly));
    world.stamp = due - DAY_MS - HOUR_MS;
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::Admitted));
    // The last millisecond before: the proposal itself is stamped one later.
    world.stamp = due - 2;
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::TooEarly));
    assert_eq!(state(&world, &root, key), Ok(KeyState::PendingDeletion));
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::Admitted));
    assert_eq!(state(&world, &root, key), Err(Refusal::KeyNotFound));
    assert_eq!(world.schedule(), []);
}

/// Lets time pass without any activity.
fn pass(world: &mut World, root: &TokenSecret, until: u64) {
    world.stamp = until;
    world.key(root);
}

fn date(world: &World, root: &TokenSecret, key: KeyId) -> u64 {
    let by = world.now.login(root);
    let view = describe_key(&world.now.context(), &by, &key_ref(key)).unwrap().unwrap();
    view.deletion.unwrap().0
}

#[test]
fn a_date_that_passed_while_nobody_could_do_anything_leaves_another_day() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let due = schedule(&mut world, &root, key, 7);
    // The cluster was off for a month, or the call that scheduled the deletion was committed that
    // late.
    pass(&mut world, &root, due + 30 * DAY_MS);
    let back = world.stamp;
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::Admitted));
    assert_eq!(world.newest_event().operation, Operation::AnnounceKeyDeletion);
    let due = date(&world, &root, key);
    assert!((back + DAY_MS..back + DAY_MS + HOUR_MS).contains(&due));
    pass(&mut world, &root, back + DAY_MS);
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::TooEarly));
    let cancelled =
        world.administer(&root, |ctx, by, _| cancel_key_deletion(ctx, by, &key_ref(key)));
    assert!(cancelled.is_ok());
    assert_eq!((state(&world, &root, key), world.schedule()), (Ok(KeyState::Disabled), vec![]));
    // An earlier announcement does not count when the deletion is scheduled again.
    schedule(&mut world, &root, key, 7);
    assert_eq!(world.schedule()[0].task, KeyTask::AnnounceKeyDeletion);
}

#[test]
fn an_announced_deletion_that_is_overdue_is_announced_again() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let due = announced(&mut world, &root, key);
    let scheduled = world.schedule()[0];
    assert_eq!(scheduled.task_at(UnixMillis(due + HOUR_MS)), KeyTask::DeleteKey);
    assert_eq!(scheduled.task_at(UnixMillis(due + HOUR_MS + 1)), KeyTask::AnnounceKeyDeletion);
    pass(&mut world, &root, due + 2 * HOUR_MS);
    let announce = |world: &World| {
        let due = [(KeyTask::AnnounceKeyDeletion, scheduled)];
        perform_due_tasks(&world.now.context(), &due, &mut world.now.entropy.clone()).unwrap()
    };
    let again = announce(&world).unwrap();
    assert_eq!(world.propose(&again), TransactionVerdict::Admitted);
    assert!(date(&world, &root, key) >= due + 2 * HOUR_MS + DAY_MS);
    assert_eq!(world.schedule().len(), 1);
    assert!(announce(&world).is_none());
}

#[test]
fn what_leads_to_a_deletion_is_committed_at_once_or_never() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let decide = |world: &World| {
        let (first, mut entropy) = (world.schedule()[0], world.now.entropy.clone());
        perform_due_tasks(&world.now.context(), &[(first.task, first)], &mut entropy)
            .unwrap()
            .unwrap()
    };
    schedule(&mut world, &root, key, 7);
    let announcement = decide(&world);
    let mut late = world.clone();
    late.stamp = world.schedule()[0].due.0 + HOUR_MS;
    assert_eq!(late.propose(&announcement), TransactionVerdict::TooLate);
    world.stamp = world.schedule()[0].due.0;
    assert_eq!(world.propose(&announcement), TransactionVerdict::Admitted);
    let deletion = decide(&world);
    world.stamp = world.schedule()[0].due.0 + HOUR_MS;
    assert_eq!(world.propose(&deletion), TransactionVerdict::TooLate);
    assert_eq!(state(&world, &root, key), Ok(KeyState::PendingDeletion));
}

#[test]
fn a_deletion_that_was_called_off_never_happens_however_late_that_was() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    world.stamp = announced(&mut world, &root, key);
    let first = world.schedule()[0];
    let mut entropy = world.now.entropy.clone();
    let deletion = perform_due_tasks(&world.now.context(), &[(first.task, first)], &mut entropy)
        .unwrap()
        .unwrap();
    let cancel = |world: &mut World| {
        world.administer(&root, |ctx, by, _| cancel_key_deletion(ctx, by, &key_ref(key)))
    };
    assert!(cancel(&mut world).unwrap().ends_with(&key.to_string()));
    assert_eq!(world.propose(&deletion), TransactionVerdict::Superseded);
    assert_eq!(state(&world, &root, key), Ok(KeyState::Disabled));
    assert!(
        perform_due_tasks(&world.now.context(), &[(first.task, first)], &mut entropy)
            .unwrap()
            .is_none()
    );
    assert!(matches!(cancel(&mut world), Err(Refusal::KeyStateInvalid { .. })));
    // Scheduled again, it waits again.
    let again = schedule(&mut world, &root, key, 7);
    assert!(again >= world.stamp + 7 * DAY_MS - 1);
    assert_eq!(world.propose(&deletion), TransactionVerdict::Superseded);
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::TooEarly));
}

#[test]
fn two_who_delete_one_key_at_once_delete_it_once() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    world.stamp = announced(&mut world, &root, key);
    let first = world.schedule()[0];
    let mut entropy = world.now.entropy.clone();
    let ctx = world.now.context();
    let one = perform_due_tasks(&ctx, &[(first.task, first)], &mut entropy).unwrap().unwrap();
    let two = perform_due_tasks(&ctx, &[(first.task, first)], &mut entropy).unwrap().unwrap();
    assert_eq!(
        world.propose_all(&[&one, &two]),
        [TransactionVerdict::Admitted, TransactionVerdict::Superseded]
    );
    assert_eq!(world.events_of(key).len(), 4);
}

#[test]
fn nothing_of_a_deleted_key_is_left_but_its_record_and_its_events() {
    let (mut world, root) = World::new();
    let (key, other) = (world.key(&root), world.key(&root));
    for _ in 0..3 {
        let rotate = world.administer(&root, |ctx, by, entropy| {
            rotate_key_on_demand(ctx, by, &key_ref(key), entropy)
        });
        rotate.unwrap();
    }
    world.stamp = announced(&mut world, &root, key);
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::Admitted));
    for table in RowTable::ALL {
        let rows = rows_page(&world.now.tables, table.number(), None, 10_000).unwrap();
        let left = rows.iter().filter(|(id, _)| id.starts_with(key.as_bytes()));
        assert_eq!(left.count(), usize::from(table == RowTable::DeletedKeys), "{table:?}");
    }
    let event = world.newest_event();
    assert_eq!(
        (event.kind, event.operation),
        (AuditEventKind::Administration, Operation::DeleteKey)
    );
    assert_eq!((event.outcome, event.principal), (LeafOutcome::Success, None));
    let deleted_ms = world.deletion_of(key, None).unwrap().record.deleted_at.0.to_string();
    assert_eq!(event.detail, [("count", "4".to_owned()), ("deleted_ms", deleted_ms)]);
    assert_eq!(world.events_of(key).len(), 1 + 3 + 3);
    assert_eq!(state(&world, &root, other), Ok(KeyState::Enabled));
}

#[test]
fn aliases_and_tags_go_with_their_key_and_its_alias_is_free_again() {
    let (mut world, root) = World::new();
    let (key, other) = (world.key(&root), world.key(&root));
    for name in ["alias/one", "alias/two"] {
        let named = |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller, _: &mut _| {
            create_alias(ctx, by, &alias(name), &key_ref(key))
        };
        world.administer(&root, named).unwrap();
    }
    let tagged = tags(&[("env", "prod")]);
    world
        .administer(&root, |ctx, by, _| tag_resource(ctx, by, &key_ref(key), &tagged, None))
        .unwrap();
    world.stamp = announced(&mut world, &root, key);

    // A deletion that was decided with two aliases does not happen with one.
    let first = world.schedule()[0];
    let mut entropy = world.now.entropy.clone();
    let deletion = perform_due_tasks(&world.now.context(), &[(first.task, first)], &mut entropy)
        .unwrap()
        .unwrap();
    world.administer(&root, |ctx, by, _| delete_alias(ctx, by, &alias("alias/two"))).unwrap();
    assert_eq!(world.propose(&deletion), TransactionVerdict::Superseded);

    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::Admitted));
    for table in [RowTable::Aliases, RowTable::KeyAliases, RowTable::KeyTags] {
        assert_eq!(rows_page(&world.now.tables, table.number(), None, 9).unwrap().len(), 0);
    }
    let again = |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller, _: &mut _| {
        create_alias(ctx, by, &alias("alias/one"), &key_ref(other))
    };
    assert_eq!(world.administer(&root, again), Ok(()));
}

#[test]
fn a_client_token_whose_key_was_deleted_makes_no_other() {
    let (mut world, root) = World::new();
    let request = CreateKey::new(String::new(), 0, 0, "once".into()).unwrap();
    let create = |world: &mut World| {
        world.administer(&root, |ctx, by, entropy| create_key(ctx, by, &request, entropy))
    };
    let key = create(&mut world).map(|view| view.id).unwrap();
    world.stamp = announced(&mut world, &root, key);
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::Admitted));
    assert_eq!(create(&mut world).map(|view| view.id), Err(Refusal::KeyNotFound));
}

/// `limits::VERSIONS_ON_DEMAND_MAX` rests on this.
#[test]
fn a_key_of_many_versions_is_deleted_in_one_transaction() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    let versions = 2500;
    for _ in 1..versions {
        // As the cluster does it by itself: without the limits for requests.
        world.rotate_once(&root, key);
    }
    let by = world.now.login(&root);
    let view = describe_key(&world.now.context(), &by, &key_ref(key)).unwrap().unwrap();
    assert_eq!(view.current_version, KeyVersion(versions));
    world.stamp = announced(&mut world, &root, key);
    assert_eq!(world.carry_out_first(), Some(TransactionVerdict::Admitted));
    assert_eq!(state(&world, &root, key), Err(Refusal::KeyNotFound));
}

#[test]
fn a_key_that_waits_for_its_deletion_can_not_be_enabled() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    schedule(&mut world, &root, key, 7);
    let enabled = world.administer(&root, |ctx, by, _| enable_key(ctx, by, &key_ref(key)));
    assert!(matches!(enabled, Err(Refusal::KeyStateInvalid { .. })));
}
