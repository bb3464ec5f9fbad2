//! The steps of the migration, and what its holds refuse.

use strongroom_audit::Operation;
use strongroom_base::{Revision, UnixMillis};
use strongroom_crypto::TokenSecret;
use strongroom_model::{
    ClusterInfo, Decision, ListScope, NameIndex, PolicyHolder, ReadError, Refusal, Role, Row,
    RowId, RowSource as _,
    migration::{self, HeldChanges, OldSetting, RowScanner},
};
use strongroom_state::{TransactionVerdict, read_plain_record, rows_page};
use strongroom_store_proto::store::PlainName;

use crate::{
    policies::{statement, user},
    world::{View, World, key_ref},
};

impl RowScanner for View {
    fn cluster(&self) -> &ClusterInfo {
        &self.cluster
    }

    fn index(&self) -> &dyn NameIndex {
        self.context().index
    }

    fn scan<T: Row>(&self, mut visit: impl FnMut(RowId, &T)) -> Result<(), ReadError> {
        for (id, _) in rows_page(&self.tables, T::TABLE.number(), None, 10_000).unwrap() {
            let id = RowId::from_slice(&id).unwrap();
            visit(id, T::from_typed(&self.read(T::TABLE, &id)?.unwrap().row).unwrap());
        }
        Ok(())
    }
}

impl World {
    /// Reads the cluster record again, as a node does when that has changed.
    pub(crate) fn reload_cluster(&mut self) {
        let record = read_plain_record(&self.now.tables, PlainName::Cluster).unwrap().unwrap();
        self.now.cluster = ClusterInfo::decode(&record.value).unwrap();
    }

    fn take_step(&mut self, step: &Decision) {
        assert_eq!(self.propose(step), TransactionVerdict::Admitted);
        self.reload_cluster();
    }

    pub(crate) fn held(&self) -> HeldChanges {
        migration::held_changes(&self.now).unwrap()
    }

    fn raise(&mut self) {
        let wrap = |revision: Revision| revision.0.to_be_bytes().to_vec();
        self.take_step(&migration::raise_version(&self.now.context(), wrap));
    }

    pub(crate) fn finish_migration(&mut self) {
        self.take_step(&migration::finish(&self.now.context(), &self.held()).unwrap());
    }

    pub(crate) fn accept(&mut self, by: &TokenSecret, code: &str) -> Result<(), Refusal> {
        let held = self.held();
        let result = self.administer(by, |ctx, by, _| migration::accept(ctx, by, code, &held));
        self.reload_cluster();
        result
    }

    fn lists_users(&self, by: &TokenSecret) -> Result<(), Refusal> {
        let (ctx, caller) = (self.now.context(), self.now.login(by));
        ListScope::new(&ctx, &caller, Operation::ListUsers, "").unwrap().map(drop)
    }
}

/// Returns a cluster of `version` with its administrator, and a user with a dormant `Allow`.
fn with_dormant_allow(version: u32) -> (World, TokenSecret, TokenSecret) {
    let (mut world, root) = World::of_version(version);
    let app = world.token(&root, "app", Role::Policy, 0);
    world.put(&root, "dormant", statement("Allow", "iam:*", ""));
    world.put(&root, "keys", statement("Allow", "kms:*", ""));
    world.put(&root, "risks", statement("Allow", "strongroom:AcceptRisk", ""));
    for policy in ["dormant", "keys", "risks"] {
        world.attach(&root, policy, &PolicyHolder::Principal(user("app")));
    }
    (world, root, app)
}

#[test]
fn a_dormant_allow_has_no_effect_at_any_step_until_an_administrator_accepts_its_list() {
    for version in [3, 16, migration::VERSION_PREVIOUS] {
        let (mut world, root, app) = with_dormant_allow(version);
        let key = world.key(&root);
        let code = world.held().code();
        for step in [|_: &mut World| (), World::raise, World::finish_migration] {
            step(&mut world);
            assert_eq!(world.lists_users(&app), Err(Refusal::HeldByMigration));
            assert_eq!(world.lists_users(&root), Ok(()));
            assert!(world.uses(&app, key, &[]));
            let subjects = Vec::from_iter(world.held().changes.into_iter().map(|it| it.subject));
            assert_eq!(
                (subjects, world.held().code()),
                (vec!["policy dormant".into()], code.clone())
            );
        }

        assert!(world.accept(&app, &code).unwrap_err().is_denial());
        // The same statement in another document is another list.
        world.put(&root, "dormant", statement("Allow", "iam:*", r#", "Sid": "Changed""#));
        assert!(world.accept(&root, &code).is_err());
        assert_eq!(world.lists_users(&app), Err(Refusal::HeldByMigration));

        let code = world.held().code();
        for _ in 0..2 {
            assert_eq!(world.accept(&root, &code), Ok(()));
            assert_eq!(world.lists_users(&app), Ok(()));
            assert!(world.held().changes.is_empty());
        }
    }
}

#[test]
fn a_hold_refuses_nothing_that_was_allowed_before_and_is_allowed_now() {
    let (mut world, root, _) = with_dormant_allow(9);
    let reader = world.token(&root, "reader", Role::Policy, 0);
    world.put(&root, "reads", statement("Allow", "strongroom:ListUsers", ""));
    world.attach(&root, "reads", &PolicyHolder::Principal(user("reader")));
    world.raise();
    world.finish_migration();
    assert_eq!(world.lists_users(&reader), Ok(()));

    // A dormant `Deny` is not held back.
    world.put(&root, "denies", statement("Deny", "iam:ListUsers", ""));
    world.attach(&root, "denies", &PolicyHolder::Principal(user("reader")));
    assert!(world.lists_users(&reader).unwrap_err().is_denial());
}

#[test]
fn a_hold_ends_when_its_document_is_mended_and_never_comes_back() {
    let (mut world, root, app) = with_dormant_allow(9);
    world.raise();
    world.finish_migration();
    assert!(migration::release_unneeded_holds(&world.now.context(), &world.held()).is_none());

    world.put(&root, "dormant", statement("Allow", "strongroom:ListUsers", ""));
    world.take_step(
        &migration::release_unneeded_holds(&world.now.context(), &world.held()).unwrap(),
    );
    assert_eq!(world.lists_users(&app), Ok(()));

    world.put(&root, "dormant", statement("Allow", "iam:*", ""));
    assert!(world.held().changes.is_empty());
    assert_eq!(world.lists_users(&app), Ok(()));
}

#[test]
fn the_raise_supersedes_even_a_decision_that_does_not_guard_the_cluster_version() {
    let (mut world, root, app) = with_dormant_allow(migration::VERSION_PREVIOUS);
    let key = key_ref(world.key(&root));
    // Like the previous release, this one does not guard the newest version that it knows.
    let mut old_node = world.clone();
    old_node.now.cluster.version = ClusterInfo::VERSION_KNOWN;
    let lagging = old_node.data_key(&app, &key, &[]);

    world.raise();
    assert_eq!(world.propose(&lagging.decision), TransactionVerdict::Superseded);
}

#[test]
fn a_decision_by_the_previous_cluster_version_is_superseded_by_a_rolling_upgrade() {
    let (mut world, root, app) = with_dormant_allow(migration::VERSION_PREVIOUS);
    let key = key_ref(world.key(&root));
    let lagging = world.data_key(&app, &key, &[]);
    world.finish_migration();
    assert_eq!(world.propose(&lagging.decision), TransactionVerdict::Superseded);
    let again = world.data_key(&app, &key, &[]);
    assert_eq!(world.propose(&again.decision), TransactionVerdict::Admitted);
}

#[test]
fn a_restore_of_an_older_version_leads_through_the_migration() {
    let (world, _, _) = with_dormant_allow(migration::VERSION_PREVIOUS);
    let off = migration::settings_that_are_off(&world.now).unwrap();
    assert_eq!(off, [OldSetting::StrictPermissions, OldSetting::IamPermissions].into());

    let now = UnixMillis(7);
    for (version, journal_since_ms) in [(1, now.0), (20, now.0), (21, 0), (24, 0)] {
        let raised = ClusterInfo { version, ..world.now.cluster.clone() }.raised(now);
        assert_eq!(ClusterInfo::decode(&raised.encode()).as_ref(), Ok(&raised));
        assert_eq!(raised.journal_since_ms, journal_since_ms);
        assert!(raised.version == ClusterInfo::VERSION_KNOWN && !raised.is_migrated());
        assert_eq!(raised.raised(UnixMillis(8)), raised);
    }
    assert!(World::new().0.now.cluster.raised(now).is_migrated());
}
