//! The records of deleted imported material.

use strongroom_audit::{FactName, Operation};
use strongroom_base::KeyVersion;
use strongroom_model::{DeletedKeyView, RowTable, Tags, tag_resource};
use strongroom_state::TransactionVerdict;

use super::{
    DAY_MS, NEW,
    site::{FOREVER, How, Site, material},
};
use crate::world::key_ref;

impl Site {
    fn deletion_of(&self, byte: u8) -> Option<DeletedKeyView> {
        self.world.deletion_of(self.key, Some(material(byte).id()))
    }
}

#[test]
fn material_that_is_imported_again_has_no_record_even_after_its_key_is_deleted() {
    let mut site = Site::with(1);
    site.delete("").unwrap();
    let first = site.deletion_of(1).unwrap().record;
    assert!(first.has_event(Operation::DeleteImportedKeyMaterial, &site.world.newest_leaf()));
    site.delete("").unwrap();
    assert_eq!(
        site.deletion_of(1).unwrap().record.deleted_at,
        first.deleted_at,
        "nothing was left"
    );
    assert!(site.world.record_destruction(first.deletion()));
    let leaf = site.world.newest_leaf();
    assert_eq!(leaf.key_version, Some(KeyVersion(1)));
    assert_eq!(leaf.detail.id(FactName::Material).unwrap(), material(1).id().0[..16]);

    site.import(1, &FOREVER).unwrap();
    assert!(site.deletion_of(1).is_none());
    site.delete("").unwrap();
    let second = site.deletion_of(1).unwrap().record;
    assert!(second.destruction.is_none() && second.deleted_at > first.deleted_at);
    assert!(site.world.record_destruction(second.deletion()));

    // The backups have it again, so the destruction on record must not come back with the key's end.
    site.import(1, &FOREVER).unwrap();
    site.world.delete_whole_key(&site.root, site.key);
    assert!(site.deletion_of(1).is_none());
    assert!(site.world.deletion_of(site.key, None).unwrap().record.destruction.is_none());
}

#[test]
fn materials_that_waited_under_one_version_number_each_have_a_record() {
    let mut site = Site::with(1);
    for byte in [2, 3] {
        site.import(byte, &How { import_type: NEW, ..FOREVER }).unwrap();
        site.delete(&material(byte).id().to_string()).unwrap();
    }
    site.world.delete_whole_key(&site.root, site.key);
    for byte in [2, 3] {
        let recorded = site.deletion_of(byte).unwrap().record.material;
        assert_eq!(recorded, Some((material(byte).id(), KeyVersion(2))));
    }
}

#[test]
fn materials_that_expire_together_all_go_and_get_records_however_long_the_tags_are() {
    const MATERIALS: u8 = 10;
    let mut site = Site::new();
    let valid_to = site.world.stamp + DAY_MS;
    for byte in 1..=MATERIALS {
        site.import(byte, &How { import_type: NEW, valid_to, ..FOREVER }).unwrap();
        if byte > 1 {
            site.rotate().unwrap();
        }
    }
    let longest = |number| (format!("{number:02}{}", "語".repeat(126)), "語".repeat(256));
    let (key, tags) = (key_ref(site.key), Tags::new("tags", (0..50).map(longest)).unwrap());
    site.world
        .administer(&site.root, |ctx, by, _| tag_resource(ctx, by, &key, &tags, None))
        .unwrap();

    site.world.stamp = valid_to;
    assert_eq!(site.world.carry_out_first(), Some(TransactionVerdict::Admitted));
    let first = site.deletion_of(1).unwrap().record;
    assert!(first.has_event(Operation::DeleteExpiredKeyMaterial, &site.world.newest_leaf()));
    site.world.finish_tasks();
    assert_eq!(site.rows(RowTable::KeyMaterials), 0);
    for byte in 1..=MATERIALS {
        assert_eq!(site.deletion_of(byte).unwrap().labels.tags.0.len(), 50);
    }
}
