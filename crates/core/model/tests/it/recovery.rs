//! After the recovery from a compromise, material that comes out of an old backup counts as exposed.

use strongroom_base::{ClusterId, HistoryId, KeyId, KeyVersion, Revision};
use strongroom_crypto::TokenSecret;
use strongroom_model::{recovery::tasks::KeyRemedy, *};
use strongroom_state::TransactionVerdict;

use crate::world::{World, key_ref};

/// Returns the cluster as a recovery would have made it from this state, apart from its rows.
fn recovered(world: &World) -> World {
    let mut world = world.clone();
    let cluster = world.now.cluster.restored(HistoryId::from_bytes([0xd2; 16]), Revision(0), 0);
    // The rows of the test stay bound to their history.
    let history = world.now.cluster.history;
    world.now.cluster = ClusterInfo { history, ..cluster.with_new_secrets([0xb2; 32], [1; 32]) };
    world
}

/// Returns the rows of a key, as they come out of a backup of `world`.
pub(crate) fn parcel(world: &World, key: KeyId) -> KeyParcel {
    let mut rows = world.now.all_rows();
    let tables = [RowTable::Keys, RowTable::KeyMaterials, RowTable::KeyVersions];
    rows.retain(|row| tables.contains(&row.table) && row.id.as_bytes().starts_with(key.as_bytes()));
    let copy = |row: LeftoverRow| {
        let found = world.now.read(row.table, &row.id).unwrap().unwrap();
        (row.id, TypedRow::decode(row.table, found.row.encode().expose()).unwrap())
    };
    let cluster = &world.now.cluster;
    KeyParcel {
        source: ParcelSource {
            cluster: cluster.id,
            history: cluster.history,
            index: world.now.applied,
            state: [0; 16],
            batch_public_key: cluster.batch_public_key,
        },
        is_from_this_cluster: false,
        predates_rekey: false,
        rows: rows.into_iter().map(copy).collect(),
        owner: None,
    }
}

impl World {
    /// Restores a key, and returns whether the holders were told that it is exposed.
    pub(crate) fn restore_parcel(&mut self, parcel: &KeyParcel) -> bool {
        let restore = restore_key(&self.now.context(), parcel).unwrap().unwrap().unwrap();
        assert_eq!(self.propose(&restore.decision), TransactionVerdict::Admitted);
        restore.description.iter().any(|sentence| sentence.contains("EXPOSED"))
    }

    fn remedy_of(&self, key: KeyId) -> Option<KeyRemedy> {
        ReadSet::default().find::<Key>(&self.now, RowId::key(key)).unwrap().unwrap().remedy()
    }

    fn add_version(&mut self, by: &TokenSecret, key: KeyId) {
        self.administer(by, |ctx, by, entropy| {
            rotate_key_on_demand(ctx, by, &key_ref(key), entropy)
        })
        .unwrap();
    }
}

#[test]
fn a_key_from_before_the_recovery_needs_a_rotation_and_then_a_retirement() {
    let (mut old, root) = World::new();
    let mut new = recovered(&old);
    let key = old.key(&root);
    old.add_version(&root, key);

    assert!(new.restore_parcel(&parcel(&old, key)));
    new.administer(&root, |ctx, by, _| enable_key(ctx, by, &key_ref(key))).unwrap();
    assert_eq!(new.remedy_of(key), Some(KeyRemedy::Rotate));
    new.add_version(&root, key);
    assert_eq!(new.remedy_of(key), Some(KeyRemedy::Retire(KeyVersion(2))));
    new.administer(&root, |ctx, by, _| retire_key_versions(ctx, by, &key_ref(key), KeyVersion(3)))
        .unwrap();
    assert_eq!(new.remedy_of(key), None);
}

#[test]
fn a_version_from_before_the_recovery_reopens_a_key_that_was_safe() {
    // The old version shares the number of the current one, or lies above it.
    for old_rotations in [1, 2] {
        let (mut old, root) = World::new();
        let key = old.key(&root);
        let mut new = recovered(&old);
        new.add_version(&root, key);
        (0..old_rotations).for_each(|_| old.add_version(&root, key));
        assert_eq!(new.remedy_of(key), None);

        assert!(new.restore_parcel(&parcel(&old, key)));
        assert_eq!(new.remedy_of(key), Some(KeyRemedy::Rotate));
        new.add_version(&root, key);
        assert_eq!(new.remedy_of(key), Some(KeyRemedy::Retire(KeyVersion(1 + old_rotations))));
    }
}

#[test]
fn material_that_the_attacker_never_had_is_not_marked() {
    let (old, root) = World::new();
    let mut foreign = old.clone();
    foreign.now.cluster.id = ClusterId::from_bytes([0xc2; 16]);
    for (mut source, mut target) in
        [(old.clone(), old.clone()), (recovered(&old), recovered(&old)), (foreign, recovered(&old))]
    {
        let key = source.key(&root);
        assert!(!target.restore_parcel(&parcel(&source, key)));
        assert_eq!(target.remedy_of(key), None);
    }
}

#[test]
fn a_backup_from_after_the_recovery_passes_its_marks_on() {
    let (mut old, root) = World::new();
    let (mut source, mut target) = (recovered(&old), recovered(&old));
    let key = old.key(&root);
    source.restore_parcel(&parcel(&old, key));
    source.administer(&root, |ctx, by, _| enable_key(ctx, by, &key_ref(key))).unwrap();
    source.add_version(&root, key);

    assert!(target.restore_parcel(&parcel(&source, key)));
    assert_eq!(target.remedy_of(key), Some(KeyRemedy::Retire(KeyVersion::FIRST)));
}
