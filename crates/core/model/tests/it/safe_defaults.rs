//! What backups and the audit log do while nobody has set anything but a backup location.

use strongroom_base::{HistoryId, LogIndex, NodeId, Revision};
use strongroom_crypto::{SecretBytes, TokenSecret};
use strongroom_model::{
    self as model, AuditArchive, AuditRetentionLimits, AuditRetentionState, BackupAttemptOutcome,
    ContinuousBackupUpdate, DiskRoom, EarlierHistory, LastBackup, LogCopyStep, MissingBackups,
    ObjectStoreAccess, UpdateBackupSchedule, migration::VERSION_PREVIOUS,
};
use strongroom_state::TransactionVerdict;

use crate::{backups::scheduled, world::World};

const GIB: u64 = 1 << 30;

fn node() -> NodeId {
    NodeId::new(1).unwrap()
}

fn to(destination: &str) -> UpdateBackupSchedule {
    UpdateBackupSchedule { destination: Some(destination.into()), ..options(None, None) }
}

fn options(continuous: Option<bool>, hold_new_material: Option<bool>) -> UpdateBackupSchedule {
    let log = ContinuousBackupUpdate { continuous, hold_new_material, keep_log_hours: None };
    UpdateBackupSchedule { every_hours: None, keep: None, destination: None, store: None, log }
}

fn to_bucket(destination: &str, endpoint: &str, key_id: &str) -> UpdateBackupSchedule {
    let store = ObjectStoreAccess {
        endpoint: endpoint.into(),
        region: String::new(),
        ca: String::new(),
        access_key_id: key_id.into(),
        secret_access_key: SecretBytes::copy_from(b"secret"),
    };
    UpdateBackupSchedule { store: Some(store), ..to(destination) }
}

fn room(bytes: u64, is_short: bool) -> DiskRoom {
    DiskRoom { bytes, reserve_bytes: GIB / 4, is_short }
}

impl World {
    fn update_schedule(&mut self, by: &TokenSecret, update: &UpdateBackupSchedule) {
        self.administer(by, |ctx, by, _| model::update_backup_schedule(ctx, by, update)).unwrap();
    }

    /// Accepts a risk for what the checklist names now.
    fn accept_risk(&mut self, by: &TokenSecret, id: &str) {
        let ctx = self.now.context();
        let subjects = MissingBackups::find(&ctx).unwrap().map(|it| it.subjects(&ctx));
        let subjects = subjects.unwrap_or_default();
        self.administer(by, |ctx, by, _| model::accept_risk(ctx, by, id, Some("why"), &subjects))
            .unwrap();
    }

    fn missing_backups(&self) -> Option<MissingBackups> {
        MissingBackups::find_unaccepted(&self.now.context()).unwrap()
    }

    fn back_up(&mut self) {
        let ctx = self.now.context();
        let backup = LastBackup {
            started_at: ctx.cluster_time,
            name: "a".into(),
            bytes: 5,
            seal_epoch: None,
        };
        let outcome = BackupAttemptOutcome::Succeeded {
            backup,
            index: ctx.applied,
            timeline: scheduled(self).progress.timelines.own_timeline_id(),
            unerased: String::new(),
            has_replaced_secrets: false,
            is_extra: false,
            deleted: Vec::new(),
            deletion_problem: String::new(),
        };
        let set_at = scheduled(self).schedule.set_at;
        let recorded = model::record_backup_run(&ctx, node(), set_at, &outcome).unwrap();
        assert_eq!(self.propose(&recorded), TransactionVerdict::Admitted);
    }

    fn copy_log(&mut self) {
        let (ctx, progress) = (self.now.context(), scheduled(self).progress);
        let step = LogCopyStep::Copied(LogIndex(ctx.applied.0));
        let recorded = model::record_log_step(&ctx, node(), &progress, &step).unwrap().unwrap();
        assert_eq!(self.propose(&recorded), TransactionVerdict::Admitted);
    }

    /// Lets the leader look after the archive, and returns the settings afterwards.
    fn audit_settings(&mut self) -> AuditRetentionState {
        if let Some(adopted) = model::adopt_backup_location(&self.now.context(), 0).unwrap() {
            assert_eq!(self.propose(&adopted), TransactionVerdict::Admitted);
        }
        model::read_audit_retention_state(&self.now.context()).unwrap()
    }

    /// Returns the archives that are read, and whether the first is written.
    fn archives(&mut self) -> (Vec<String>, bool) {
        let settings = self.audit_settings();
        let all = settings.readable_archives().map(|it| it.destination.clone()).collect();
        (all, settings.archive().is_some_and(|(_, is_paused)| !is_paused))
    }

    fn set_retention(&mut self, by: &TokenSecret, limits: Option<AuditRetentionLimits>) {
        self.administer(by, |ctx, by, _| model::set_audit_retention(ctx, by, limits)).unwrap();
    }

    fn set_archive(&mut self, by: &TokenSecret, destination: Option<&str>) {
        let archive = destination.map(|it| AuditArchive {
            destination: it.into(),
            store: None,
            first_sequence: 0,
        });
        self.administer(by, |ctx, by, _| model::set_audit_archive(ctx, by, archive.as_ref()))
            .unwrap();
    }

    /// Gives the cluster a new history, which is all that these settings see of a restore.
    fn restore(&mut self, history: u8) {
        let last_revision = Revision(self.now.context().applied.0);
        let cluster = &mut self.now.cluster;
        let history = std::mem::replace(&mut cluster.history, HistoryId::from_bytes([history; 16]));
        cluster.earlier_histories.push(EarlierHistory {
            history,
            last_revision,
            audit_size: 0,
            highest_node: 0,
            exposed_audit_key: None,
        });
    }
}

#[test]
fn a_schedule_copies_and_holds_unless_it_is_told_otherwise() {
    let (mut world, root) = World::new();
    let steps = [
        (to("/a"), (true, true)),
        (options(None, Some(false)), (true, false)),
        (to("/b"), (true, false)),
        (options(Some(true), None), (true, false)),
        (options(None, Some(true)), (true, true)),
        (options(Some(false), None), (false, false)),
        (to("/a"), (false, false)),
        (options(Some(true), None), (true, true)),
    ];
    for (number, (update, expected)) in steps.into_iter().enumerate() {
        world.update_schedule(&root, &update);
        let progress = scheduled(&world).progress;
        assert_eq!(
            (progress.is_copying_log(), progress.holds_new_material()),
            expected,
            "{number}"
        );
    }

    world.update_schedule(&root, &options(Some(false), None));
    world.administer(&root, |ctx, by, _| model::remove_backup_schedule(ctx, by)).unwrap();
    world.update_schedule(&root, &to("/a"));
    assert!(scheduled(&world).progress.holds_new_material());
}

#[test]
fn settings_stay_unless_they_are_given_but_a_new_destination_inherits_no_store() {
    let (mut world, root) = World::new();
    let first = to_bucket("s3://a", "https://one.example", "id");
    world.update_schedule(&root, &UpdateBackupSchedule { keep: Some(400), ..first });
    for (destination, endpoint) in [("s3://a/", "https://one.example"), ("s3://b", "")] {
        world.restore(endpoint.len().try_into().unwrap());
        world.update_schedule(&root, &to_bucket(destination, "", "id"));
        let schedule = scheduled(&world).schedule;
        assert_eq!((schedule.every_hours, schedule.keep), (24, Some(400)));
        assert_eq!(schedule.store.as_ref().unwrap().endpoint, endpoint);
    }
}

#[test]
fn running_without_backups_is_decided_anew_after_each_schedule_and_each_restore() {
    let (mut world, root) = World::new();
    assert_eq!(world.missing_backups(), Some(MissingBackups::NoSchedule));
    world.accept_risk(&root, "backups");
    assert_eq!(world.missing_backups(), None);
    world.update_schedule(&root, &to("/a"));
    assert_eq!(world.missing_backups(), None);
    world.administer(&root, |ctx, by, _| model::remove_backup_schedule(ctx, by)).unwrap();
    assert_eq!(world.missing_backups(), Some(MissingBackups::NoSchedule));

    world.update_schedule(&root, &to("/a"));
    world.accept_risk(&root, "backups");
    for history in [1, 2] {
        world.restore(history);
        assert_eq!(world.missing_backups(), Some(MissingBackups::Paused));
        world.accept_risk(&root, "backups");
        assert_eq!(world.missing_backups(), None);
    }
}

#[test]
fn a_rolling_upgrade_changes_nothing_until_it_has_finished() {
    let (mut world, root) = World::of_version(VERSION_PREVIOUS);
    assert_eq!(world.missing_backups(), None);
    world.update_schedule(&root, &to("/a"));
    world.back_up();
    assert_eq!(world.archives(), (vec![], false));
    world.administer(&root, |ctx, by, _| model::remove_backup_schedule(ctx, by)).unwrap();
    world.finish_migration();
    assert_eq!(world.missing_backups(), Some(MissingBackups::NoSchedule));
}

#[test]
fn a_stored_schedule_begins_to_hold_once_a_segment_has_been_read_back() {
    for (was_continuous, keep_log_hours) in [(false, Some(48)), (true, None)] {
        let (mut world, root) = World::of_version(VERSION_PREVIOUS);
        let log = options(Some(was_continuous), Some(false)).log;
        world.update_schedule(&root, &UpdateBackupSchedule { log, ..to("/a") });
        world.back_up();
        world.finish_migration();
        world.update_schedule(
            &root,
            &UpdateBackupSchedule { keep: Some(40), ..options(None, None) },
        );
        world.back_up();
        let progress = scheduled(&world).progress;
        assert!(progress.is_copying_log() && !progress.holds_new_material());
        assert_eq!(progress.options.keep_log_hours, keep_log_hours);

        world.key(&root);
        let used = world.now.context().applied;
        world.copy_log();
        let progress = scheduled(&world).progress;
        assert!(progress.holds_new_material() && progress.released >= used);
    }
}

#[test]
fn a_stored_schedule_stays_as_it_is_if_somebody_has_accepted_the_loss_of_new_keys() {
    let (mut world, root) = World::of_version(VERSION_PREVIOUS);
    let log = options(Some(false), None).log;
    world.update_schedule(&root, &UpdateBackupSchedule { log, ..to("/a") });
    world.accept_risk(&root, "new-keys");
    world.finish_migration();
    assert!(!scheduled(&world).progress.is_copying_log());
}

#[test]
fn the_archive_begins_in_the_first_location_that_works_and_a_test_restore_never_writes_there() {
    let (mut world, root) = World::new();
    let written = |all: &[&str]| (all.iter().map(|it| (*it).to_owned()).collect(), true);
    world.update_schedule(&root, &to("/typo"));
    assert_eq!(world.archives(), (vec![], false));
    for destination in ["/a", "/b"] {
        world.update_schedule(&root, &to(destination));
        world.back_up();
        assert_eq!(world.archives(), written(&["/a"]));
    }

    world.restore(1);
    assert_eq!(world.archives(), (vec!["/a".to_owned()], false));
    world.update_schedule(&root, &to("/test"));
    world.back_up();
    assert_eq!(world.archives(), written(&["/test", "/a"]));
    world.set_archive(&root, Some("/own"));
    assert_eq!(world.archives(), written(&["/own", "/test", "/a"]));
    world.set_archive(&root, None);
    assert_eq!(world.archives(), (vec![], false));
}

#[test]
fn the_default_archive_gets_the_new_credentials_of_its_location_only() {
    let (mut world, root) = World::new();
    for (destination, given, used) in
        [("s3://a", "1", "1"), ("s3://a", "2", "2"), ("s3://b", "3", "2")]
    {
        world.update_schedule(&root, &to_bucket(destination, "https://one.example", given));
        world.back_up();
        let settings = world.audit_settings();
        assert_eq!(settings.archive().unwrap().0.store.as_ref().unwrap().access_key_id, used);
    }
}

#[test]
fn the_default_retention_needs_an_archive_and_discards_nothing() {
    let (mut world, root) = World::new();
    assert_eq!(world.audit_settings().limits_in_force(Some(room(GIB, true))), None);
    world.update_schedule(&root, &to("/a"));
    world.back_up();
    let settings = world.audit_settings();
    for (disk, limit) in [(100 * GIB, 4 * GIB), (8 * GIB, 2 * GIB), (GIB / 2, GIB / 16)] {
        assert_eq!(settings.default_max_bytes(room(disk, false)), Some(limit));
    }
    assert!(!settings.discards());

    world.set_retention(&root, Some(AuditRetentionLimits::default()));
    assert_eq!(world.audit_settings().limits_in_force(Some(room(GIB, true))), None);
    world.set_retention(&root, None);
    assert!(world.audit_settings().is_default_in_force());
}

#[test]
fn after_the_migration_events_are_pruned_only_for_space_and_limits_keep_their_meaning() {
    let limits = AuditRetentionLimits { max_bytes: Some(GIB), ..<_>::default() };
    for stored in [None, Some(limits)] {
        let (mut world, root) = World::of_version(VERSION_PREVIOUS);
        world.set_retention(&root, stored);
        world.update_schedule(&root, &to("/a"));
        world.back_up();
        world.finish_migration();
        let settings = world.audit_settings();
        assert_eq!(settings.limits_in_force(Some(room(100 * GIB, false))), stored);
        assert_eq!(settings.archive().is_none(), stored.is_some());
        assert_eq!(settings.discards(), stored.is_some());
        let for_space = stored.is_none().then_some(25 * GIB);
        assert_eq!(settings.default_max_bytes(room(100 * GIB, true)), for_space);
    }
}
