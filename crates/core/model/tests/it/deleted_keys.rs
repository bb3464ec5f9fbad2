//! The records of deleted keys: what they remember, who may read them, and when they count and go.

use strongroom_audit::{AuditLeaf, FactName, Operation};
use strongroom_base::{AuditSequence, KeyId, LogIndex, MaterialId, Revision, UnixMillis, limits};
use strongroom_crypto::TokenSecret;
use strongroom_model::{recovery::RowConverter, *};
use strongroom_state::{TransactionVerdict, audit_leaf, rows_page};

use crate::{
    backups::set,
    policies::{statement, user},
    recovery::parcel,
    world::{World, alias, key_ref, tags},
};

const DAY_MS: u64 = 86_400_000;
const RECORD_TABLES: [RowTable; 4] = [
    RowTable::DeletedKeys,
    RowTable::DeletedKeyTags,
    RowTable::DeletedKeyNotes,
    RowTable::DeletionQueue,
];

impl World {
    fn schedule_to_delete(&mut self, root: &TokenSecret, key: KeyId) {
        let request = ScheduleKeyDeletion::new(key_ref(key), 7).unwrap();
        self.administer(root, |ctx, by, _| schedule_key_deletion(ctx, by, &request)).unwrap();
    }

    /// Lets time pass until no task is left.
    pub(crate) fn finish_tasks(&mut self) {
        while let Some(task) = self.schedule().first().copied() {
            self.stamp = self.stamp.max(task.due.0);
            assert_eq!(self.carry_out_first(), Some(TransactionVerdict::Admitted));
        }
    }

    pub(crate) fn delete_whole_key(&mut self, root: &TokenSecret, key: KeyId) {
        self.schedule_to_delete(root, key);
        self.finish_tasks();
    }

    pub(crate) fn deletion_of(
        &self,
        key: KeyId,
        material: Option<MaterialId>,
    ) -> Option<DeletedKeyView> {
        DeletedKeyView::read(&self.now.context(), DeletedKeyId::new(key, material)).unwrap()
    }

    fn key_record(&self, key: KeyId) -> DeletedKey {
        DeletedKey::clone(&self.deletion_of(key, None).unwrap().record)
    }

    /// Commits a decision of the leader. Returns whether there was one.
    fn lead(
        &mut self,
        decide: impl FnOnce(&DecisionContext<'_>) -> Result<Option<Decision>, ReadError>,
    ) -> bool {
        let decision = decide(&self.now.context()).unwrap();
        decision
            .inspect(|made| assert_eq!(self.propose(made), TransactionVerdict::Admitted))
            .is_some()
    }

    fn schedule_revision(&self) -> Option<Revision> {
        let backups = scheduled_backups(&self.now.context()).unwrap();
        backups.map(|backups| backups.schedule.revision())
    }

    pub(crate) fn record_destruction(&mut self, deletion: Deletion) -> bool {
        let examined = self.schedule_revision();
        self.lead(|ctx| record_destructions(ctx, examined, &[deletion]))
    }

    pub(crate) fn newest_leaf(&self) -> AuditLeaf {
        let stored = audit_leaf(&self.now.tables, AuditSequence(self.events() - 1));
        AuditLeaf::decode(&stored.unwrap().unwrap().leaf).unwrap()
    }

    fn record_rows(&self) -> [usize; RECORD_TABLES.len()] {
        RECORD_TABLES
            .map(|table| rows_page(&self.now.tables, table.number(), None, 99).unwrap().len())
    }

    fn name_key(&mut self, root: &TokenSecret, key: KeyId, name: &str) {
        self.administer(root, |ctx, by, _| create_alias(ctx, by, &alias(name), &key_ref(key)))
            .unwrap();
    }

    fn let_days_pass(&mut self, root: &TokenSecret, days: u64) {
        self.stamp += days * DAY_MS;
        self.now.node_time = UnixMillis(self.stamp);
        self.key(root);
    }

    fn described(&self, by: &TokenSecret, key: KeyId) -> Result<Vec<DeletedKeyListing>, Refusal> {
        let (caller, ids) = (self.now.login(by), [DeletedKeyId::new(key, None)]);
        let operation = Operation::DescribeDeletedKey;
        describe_deleted_key(&self.now.context(), &caller, operation, &key_ref(key), &ids).unwrap()
    }

    fn reader_with(&mut self, root: &TokenSecret, name: &str, documents: &[String]) -> TokenSecret {
        let token = self.token(root, name, Role::Policy, 0);
        for (number, document) in documents.iter().enumerate() {
            let policy = format!("{name}-{number}");
            self.put(root, &policy, document.clone());
            self.attach(root, &policy, &PolicyHolder::Principal(user(name)));
        }
        token
    }
}

fn label_texts(view: &DeletedKeyView) -> Vec<String> {
    let tags = view.labels.tags.0.iter().map(|(key, value)| format!("{key}={value}"));
    view.labels.aliases.iter().cloned().chain(tags).collect()
}

#[test]
fn a_record_has_the_names_from_the_last_scheduling_even_if_an_alias_went_since() {
    let (mut world, root) = World::new();
    let key = world.key_with(&root, &[("tenant", "old")]);
    world.name_key(&root, key, "alias/first");
    world.schedule_to_delete(&root, key);
    world.administer(&root, |ctx, by, _| cancel_key_deletion(ctx, by, &key_ref(key))).unwrap();
    assert_eq!(world.record_rows(), [0; 4], "a cancelled deletion leaves nothing");

    let tagged = tags(&[("tenant", "acme")]);
    world
        .administer(&root, |ctx, by, _| tag_resource(ctx, by, &key_ref(key), &tagged, None))
        .unwrap();
    world.name_key(&root, key, "alias/second");
    let request = ScheduleKeyDeletion::new(key_ref(key), 7).unwrap();
    let request = request.with_alias("alias/first").unwrap();
    world.administer(&root, |ctx, by, _| schedule_key_deletion(ctx, by, &request)).unwrap();
    world.administer(&root, |ctx, by, _| delete_alias(ctx, by, &alias("alias/second"))).unwrap();
    assert!(world.deletion_of(key, None).is_none(), "the key still exists");

    world.finish_tasks();
    let view = world.deletion_of(key, None).unwrap();
    assert_eq!(label_texts(&view), ["alias/first", "alias/second", "tenant=acme"]);
    assert!(view.record.has_event(Operation::DeleteKey, &world.newest_leaf()));
    let described = describe_key(&world.now.context(), &world.now.login(&root), &key_ref(key));
    assert_eq!(described.unwrap().err(), Some(Refusal::KeyNotFound));
}

#[test]
fn nothing_is_written_beside_the_previous_release_and_its_schedulings_get_a_record() {
    let (mut world, root) = World::new();
    world.now.cluster.version = ClusterInfo::VERSION_KNOWN - 1;
    let early = world.key_with(&root, &[("tenant", "early")]);
    world.delete_whole_key(&root, early);
    assert_eq!(world.newest_leaf().detail.number(FactName::DeletedMs), None);
    let late = world.key_with(&root, &[("tenant", "late")]);
    world.name_key(&root, late, "alias/late");
    world.schedule_to_delete(&root, late);
    assert!(!world.lead(|ctx| note_manual_backup(ctx, LogIndex(1))));
    assert_eq!(world.record_rows(), [0; 4]);

    world.lead(|ctx| migration::finish(ctx, &<_>::default()).map(Some));
    world.now.cluster.version = ClusterInfo::VERSION_KNOWN;
    world.finish_tasks();
    assert_eq!(label_texts(&world.deletion_of(late, None).unwrap()), ["alias/late", "tenant=late"]);

    // Nobody has counted the backups from before the upgrade, which a newer key can't be in.
    world.let_days_pass(&root, 1);
    let new = world.key(&root);
    world.delete_whole_key(&root, new);
    for (key, uncounted) in [(late, 1), (new, 0)] {
        assert!(world.record_destruction(world.key_record(key).deletion()));
        assert_eq!(world.newest_leaf().detail.number(FactName::UncountedCopies), Some(uncounted));
    }
}

#[test]
fn the_former_tags_decide_who_reads_a_record_and_a_denial_does_not_reveal_one() {
    let (mut world, root) = World::new();
    let of_acme = r#", "Condition": {"StringEquals": {"aws:ResourceTag/tenant": "acme"}}"#;
    let describes_acme = statement("Allow", "kms:DescribeKey", of_acme);
    let lists = statement("Allow", "kms:ListKeys", "");
    let narrow = world.reader_with(&root, "narrow", &[describes_acme, lists]);
    let all_but_acme = [statement("Allow", "kms:*", ""), statement("Deny", "kms:*", of_acme)];
    let wide = world.reader_with(&root, "wide", &all_but_acme);
    let [acme, other] = ["acme", "other"].map(|name| world.key_with(&root, &[("tenant", name)]));
    world.delete_whole_key(&root, acme);
    world.delete_whole_key(&root, other);

    assert!(world.described(&narrow, acme).unwrap()[0].tags.is_none(), "tags need their own right");
    assert!(world.described(&wide, other).unwrap()[0].tags.is_some());
    assert!(world.described(&wide, acme).err().unwrap().is_denial());
    let never = KeyId::from_bytes([9; 16]);
    let denial = |key: KeyId| {
        let refusal = world.described(&narrow, key).err().unwrap();
        refusal.to_string().replace(&key.to_string(), "KEY")
    };
    assert_eq!(denial(other), denial(never));
    assert_eq!(world.described(&root, never).err(), Some(Refusal::KeyNotFound));

    let verdicts = |by: &TokenSecret, filter: &KeyFilter| {
        let (ctx, caller) = (world.now.context(), world.now.login(by));
        let search = DeletedKeySearch::new(&ctx, &caller, filter).unwrap().unwrap();
        [acme, other].map(|key| match search.check(DeletedKeyId::new(key, None)).unwrap() {
            DeletedKeyVerdict::Matches(_) => "matches",
            DeletedKeyVerdict::LeftOut => "left out",
            DeletedKeyVerdict::Unchecked => "unchecked",
        })
    };
    let by_tag = |value: &str| {
        KeyFilter::default().with_tag("tags", "tenant".into(), vec![value.into()]).unwrap()
    };
    assert_eq!(verdicts(&narrow, &KeyFilter::default()), ["matches", "unchecked"]);
    assert_eq!(verdicts(&wide, &KeyFilter::default()), ["unchecked", "matches"]);
    assert_eq!(verdicts(&root, &by_tag("other")), ["left out", "matches"]);
    // A filter does not tell a caller the tags that it may not read.
    assert_eq!(verdicts(&narrow, &by_tag("acme")), verdicts(&narrow, &by_tag("other")));
    assert_eq!(verdicts(&narrow, &by_tag("acme")), ["unchecked", "unchecked"]);
}

#[test]
fn a_restored_key_has_no_record_and_its_next_deletion_starts_over() {
    let (mut world, root) = World::new();
    let key = world.key_with(&root, &[("tenant", "acme")]);
    let backed_up = parcel(&world, key);
    world.delete_whole_key(&root, key);
    let first = world.key_record(key).deletion();
    let late = record_destructions(&world.now.context(), None, &[first]).unwrap().unwrap();

    world.restore_parcel(&backed_up);
    assert_ne!(world.propose(&late), TransactionVerdict::Admitted);
    assert!(world.described(&root, key).unwrap().is_empty());
    assert!(!world.record_destruction(first));

    world.delete_whole_key(&root, key);
    assert!(!world.record_destruction(first), "what was found for the first deletion is outdated");
    assert_eq!(world.record_rows(), [1, 0, 0, 2], "it came back without its tags");
    assert!(world.record_destruction(world.key_record(key).deletion()));
    assert!(world.key_record(key).destruction.unwrap().has_uncounted_copies);
    assert!(!world.record_destruction(world.key_record(key).deletion()), "it is recorded once");

    world.restore_parcel(&backed_up);
    assert!(world.deletion_of(key, None).is_none());
    assert!(world.lead(|ctx| drop_deleted_keys(ctx, &[first.id], UnixMillis(0))));
    assert_eq!(world.record_rows(), [0; 4]);
}

#[test]
fn the_event_counts_the_copies_that_were_made_while_the_key_existed() {
    let (mut world, root) = World::new();
    let back_up = |world: &mut World, erased_through: LogIndex| {
        assert!(world.lead(|ctx| note_manual_backup(ctx, erased_through)));
    };
    set(&mut world, &root, "s3://before/p").unwrap();
    back_up(&mut world, LogIndex(0));
    set(&mut world, &root, "s3://present/p").unwrap();
    world.let_days_pass(&root, 1);

    let key = world.key(&root);
    back_up(&mut world, LogIndex(0));
    for location in ["s3://left/p", "s3://present/p", "s3://left/p", "s3://present/p"] {
        set(&mut world, &root, location).unwrap();
    }
    world.delete_whole_key(&root, key);
    let (deletion, deleted_index) = (world.key_record(key).deletion(), world.now.applied);
    // The first of these was made by a node that had not erased the material yet.
    back_up(&mut world, LogIndex(deleted_index.0 - 1));
    back_up(&mut world, deleted_index);
    let progress = DestructionProgress { deleted_index: Some(deleted_index), ..<_>::default() };
    assert!(world.lead(|ctx| set_destruction_progress(ctx, &[(deletion, progress)])));
    assert!(!world.lead(|ctx| set_destruction_progress(ctx, &[(deletion, progress)])));

    let examined = world.schedule_revision();
    set(&mut world, &root, "s3://present/p").unwrap();
    for outdated in [examined, None] {
        assert!(!world.lead(|ctx| record_destructions(ctx, outdated, &[deletion])));
    }
    let counts = |world: &mut World| {
        assert!(world.record_destruction(deletion));
        let leaf = world.newest_leaf();
        assert_eq!((leaf.key, leaf.further_keys.len()), (Some(key), 0));
        [FactName::CheckedLocation, FactName::ManualBackups, FactName::EarlierLocations]
            .map(|name| leaf.detail.number(name).unwrap())
    };
    assert_eq!(counts(&mut world.clone()), [1, 2, 1]);
    world.administer(&root, |ctx, by, _| remove_backup_schedule(ctx, by)).unwrap();
    assert_eq!(counts(&mut world), [0, 2, 2]);
}

#[test]
fn no_record_goes_before_its_destruction_has_been_on_record_for_a_month() {
    let (mut world, root) = World::new();
    let key = world.key_with(&root, &[("tenant", "acme")]);
    world.name_key(&root, key, "alias/acme");
    world.delete_whole_key(&root, key);
    let deletion = world.key_record(key).deletion();
    let drops = |world: &mut World| {
        world.lead(|ctx| drop_deleted_keys(ctx, &[deletion.id], UnixMillis::MAX))
    };
    world.let_days_pass(&root, 2 * limits::DELETED_KEYS_KEPT_MS / DAY_MS);
    assert!(!drops(&mut world));
    assert!(world.record_destruction(deletion));
    world.let_days_pass(&root, 29);
    assert!(!drops(&mut world));
    world.let_days_pass(&root, 1);
    assert_eq!(world.record_rows(), [1, 1, 1, 2]);
    assert!(drops(&mut world));
    assert_eq!(world.record_rows(), [0; 4]);
}

#[test]
fn a_proof_is_stored_only_for_the_state_that_was_searched_and_a_recovery_trusts_none() {
    let (mut world, root) = World::new();
    let key = world.key(&root);
    world.delete_whole_key(&root, key);
    let proof = |byte| Some(EventProof { entry: vec![byte], path: vec![[byte; 32]] });
    let early =
        [FoundProofs { record: world.key_record(key), deletion: proof(1), destruction: None }];
    assert!(world.record_destruction(world.key_record(key).deletion()));
    assert!(!world.lead(|ctx| store_event_proofs(ctx, &early)));
    let found =
        [FoundProofs { record: world.key_record(key), deletion: proof(1), destruction: proof(2) }];
    assert!(world.lead(|ctx| store_event_proofs(ctx, &found)));
    let record = world.key_record(key);
    assert_eq!((&record.deletion_proof, &record.destruction_proof), (&proof(1), &proof(2)));
    assert_eq!(world.record_rows(), [1, 0, 0, 1]);

    let ctx = world.now.context();
    let mut converter = RowConverter::new(ctx.cluster, ctx.index, ctx.cluster_time, &[]);
    let (id, mut entropy) = (record.id().row_id(), world.now.entropy.clone());
    let rows = converter.convert(id, record.into_typed(), &mut entropy);
    let converted = rows.iter().find_map(|(_, row)| DeletedKey::from_typed(row)).unwrap();
    assert!(converted.destruction.is_none() && converted.deletion_proof.is_none());
    assert!(converted.destruction_proof.is_none() && converted.awaits_proof);
    assert_eq!(rows.len(), 3, "it waits for its proof and its destruction again");
}

#[test]
fn the_location_that_a_recovery_gives_up_counts_as_an_earlier_one() {
    let (mut world, root) = World::new();
    set(&mut world, &root, "s3://first/p").unwrap();
    set(&mut world, &root, "s3://second/p").unwrap();
    let ctx = world.now.context();
    let mut converter = RowConverter::new(ctx.cluster, ctx.index, ctx.cluster_time, &[]);
    for table in RowConverter::tables() {
        if [RowTable::BackupSchedule, RowTable::BackupCopies].contains(&table) {
            let stored = world.now.read(table, &RowId::singleton()).unwrap().unwrap();
            let row = TypedRow::decode(table, stored.row.encode().expose()).unwrap();
            let mut entropy = world.now.entropy.clone();
            assert!(converter.convert(RowId::singleton(), row, &mut entropy).is_empty());
        }
    }
    let copies = converter.finish().copies.unwrap().into_typed().encode();
    let copies: strongroom_store_proto::store::BackupCopiesRow =
        strongroom_store_proto::decode("BackupCopiesRow", copies.expose()).unwrap();
    assert_eq!(copies.earlier_locations.len(), 2);
}
