//! The schedule of the backups that the cluster creates by itself.

use strongroom_audit::{LeafOutcome, Operation, Reason};
use strongroom_base::{LogIndex, NodeId, SealEpoch, UnixMillis};
use strongroom_crypto::{SecretBytes, TokenSecret};
use strongroom_model::{
    BackupAttemptOutcome, ContinuousBackupUpdate, LastBackup, ObjectStoreAccess, Refusal, Role,
    ScheduledBackups, SetBackupSchedule, record_backup_run, remove_backup_schedule,
    scheduled_backups, set_backup_schedule,
};
use strongroom_state::TransactionVerdict;

use crate::world::World;

const HOUR: u64 = 3_600_000;

fn wanted(destination: &str) -> SetBackupSchedule {
    let store = ObjectStoreAccess {
        endpoint: "https://store.example".into(),
        region: String::new(),
        ca: String::new(),
        access_key_id: "id".into(),
        secret_access_key: SecretBytes::copy_from(b"secret"),
    };
    SetBackupSchedule {
        every_hours: 6,
        keep: Some(2),
        destination: destination.into(),
        store: Some(store),
        log: ContinuousBackupUpdate { continuous: Some(false), ..<_>::default() },
    }
}

pub(crate) fn set(world: &mut World, by: &TokenSecret, destination: &str) -> Result<(), Refusal> {
    world.administer(by, |ctx, by, _| set_backup_schedule(ctx, by, &wanted(destination))).map(drop)
}

pub(crate) fn scheduled(world: &World) -> ScheduledBackups {
    scheduled_backups(&world.now.context()).unwrap().unwrap()
}

fn good(began: u64) -> BackupAttemptOutcome {
    let seal_epoch = Some(SealEpoch(1));
    let backup =
        LastBackup { started_at: UnixMillis(began), name: "a".into(), bytes: 5, seal_epoch };
    BackupAttemptOutcome::Succeeded {
        timeline: String::new(),
        unerased: String::new(),
        has_replaced_secrets: false,
        backup,
        index: LogIndex(3),
        is_extra: false,
        deleted: Vec::new(),
        deletion_problem: String::new(),
    }
}

fn failed(at: u64) -> BackupAttemptOutcome {
    BackupAttemptOutcome::Failed { at: UnixMillis(at), problem: "é".repeat(400) }
}

fn record(world: &mut World, set: UnixMillis, run: &BackupAttemptOutcome) {
    let node = NodeId::new(2).unwrap();
    let decision = record_backup_run(&world.now.context(), node, set, run).unwrap();
    assert_eq!(world.propose(&decision), TransactionVerdict::Admitted);
}

#[test]
fn only_administrators_set_and_remove_the_schedule() {
    let (mut world, root) = World::new();
    let user = world.token(&root, "app", Role::User, 0);
    assert!(matches!(set(&mut world, &user, "s3://b"), Err(Refusal::AccessDenied { .. })));
    set(&mut world, &root, "s3://b").unwrap();
    let removed = world.administer(&user, |ctx, by, _| remove_backup_schedule(ctx, by));
    assert!(matches!(removed, Err(Refusal::AccessDenied { .. })));
    for _ in 0..2 {
        world.administer(&root, |ctx, by, _| remove_backup_schedule(ctx, by)).unwrap();
        assert!(scheduled_backups(&world.now.context()).unwrap().is_none());
    }
}

#[test]
fn a_failure_delays_the_next_attempt_ever_longer_but_never_the_date() {
    let (mut world, root) = World::new();
    set(&mut world, &root, "s3://b").unwrap();
    let schedule = scheduled(&world);
    let set = schedule.schedule.set_at;
    assert_eq!((schedule.next_due_time(None), schedule.next_attempt(None)), (set, Some(set)));

    let mut pauses = Vec::new();
    for number in 1..=12 {
        let at = set.0 + number * HOUR;
        record(&mut world, set, &failed(at));
        let schedule = scheduled(&world);
        assert_eq!(schedule.next_due_time(None), set);
        assert!(schedule.runs.problem.len() <= 500);
        pauses.push(schedule.next_attempt(None).unwrap().0 - at);
    }
    assert!(pauses.is_sorted() && pauses[0] < pauses[1], "{pauses:?}");
    assert_eq!(pauses.last(), Some(&HOUR));
    let event = world.newest_event();
    assert_eq!(event.operation, Operation::RunBackupSchedule);
    assert_eq!(event.outcome, LeafOutcome::Refused(Reason::BackupFailed));

    record(&mut world, set, &good(set.0 + 20 * HOUR));
    let schedule = scheduled(&world);
    assert_eq!(schedule.next_attempt(None), Some(UnixMillis(set.0 + 26 * HOUR)));
    assert_eq!(schedule.next_due_time(Some(SealEpoch(1))), UnixMillis(set.0 + 26 * HOUR));
    assert_eq!(
        schedule.next_due_time(Some(SealEpoch(2))),
        UnixMillis(set.0 + 20 * HOUR),
        "after a rekey"
    );
    assert_eq!((schedule.runs.failures, &*schedule.runs.problem), (0, ""));
}

#[test]
fn a_good_backup_counts_only_for_its_own_place() {
    let (mut world, root) = World::new();
    set(&mut world, &root, "s3://b/one").unwrap();
    let first = scheduled(&world).schedule.set_at;
    record(&mut world, first, &good(first.0 + 1));
    set(&mut world, &root, "s3://b/one").unwrap();
    assert!(scheduled(&world).runs.last.is_some());
    set(&mut world, &root, "s3://b/two").unwrap();
    assert!(scheduled(&world).runs.last.is_none());
    // An attempt of the earlier schedule that ends late.
    record(&mut world, first, &good(first.0 + 2));
    assert!(scheduled(&world).runs.last.is_none());
}
