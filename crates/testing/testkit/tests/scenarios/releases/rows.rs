//! The fixture that the current program writes has the rows and fields of its cluster version.
//!
//! Much of that data is never shown to callers, so these checks decrypt the disks of stopped nodes.

use std::path::Path;

use prost::Message;
use strongroom_model::RowTable;
use strongroom_store_proto::store::{
    AliasRow, AuditSettingsRow, BackupCopiesRow, BackupProgressRecord, BackupRunsRow,
    ClusterRecord, DeletedKeyRow, JournalRow, PendingChangeRow, PlainName,
};
use strongroom_testkit::fixture::{StoredNode, deleted_keys, migrated};

use crate::{canaries::secrets::decrypted_rows, disk::Disk};

/// The decrypted state of a node in a fixture.
struct StoredState {
    /// The table and the plaintext of each row.
    rows: Vec<(u8, Vec<u8>)>,
    cluster: ClusterRecord,
    backup_progress: BackupProgressRecord,
}

impl StoredState {
    async fn read(archive: &Path) -> Self {
        let node = StoredNode::unpack(archive).await.unwrap().unwrap();
        let disk = Disk::open(node.cluster.node(1), node.cluster.pki()).unwrap();
        let plain = |name| disk.plain(name).unwrap().value;
        let state = Self {
            rows: decrypted_rows(&node.cluster, &disk),
            cluster: ClusterRecord::decode(&plain(PlainName::Cluster)[..]).unwrap(),
            backup_progress: Message::decode(&plain(PlainName::BackupProgress)[..]).unwrap(),
        };
        drop(disk);
        node.cluster.finish().await.unwrap();
        state
    }

    fn rows_of(&self, table: RowTable) -> impl Iterator<Item = &[u8]> {
        let rows = self.rows.iter().filter(move |(number, _)| u32::from(*number) == table.number());
        rows.map(|(_, row)| row.as_slice())
    }

    /// Returns whether a row of the table passes the test.
    fn has<R: Message + Default>(&self, table: RowTable, test: impl Fn(R) -> bool) -> bool {
        self.rows_of(table).any(|row| test(R::decode(row).unwrap()))
    }
}

/// Fails with the names of all formats that the fixture lacks.
#[track_caller]
fn assert_all_stored(formats: &[(&str, bool)]) {
    let missing = formats.iter().filter(|(_, is_stored)| !is_stored).map(|(name, _)| name);
    let missing = Vec::from_iter(missing);
    assert!(missing.is_empty(), "the fixture lacks: {missing:?}");
}

/// Checks the node that [`deleted_keys::write`] has written into `folder`.
pub(super) async fn assert_deletions_and_plans(folder: &Path) {
    let state = StoredState::read(&folder.join(deleted_keys::ARCHIVE)).await;
    let tables = [
        RowTable::PendingSteps,
        RowTable::DeletedAliases,
        RowTable::KeyDeletedAliases,
        RowTable::DeletedKeyTags,
        RowTable::DeletedKeyNotes,
        RowTable::DeletionQueue,
    ];
    let empty = Vec::from_iter(tables.iter().filter(|table| state.rows_of(**table).count() == 0));
    assert!(empty.is_empty(), "the fixture has no rows in {empty:?}");

    let deletion = |test: fn(DeletedKeyRow) -> bool| state.has(RowTable::DeletedKeys, test);
    let runs = |test: fn(BackupRunsRow) -> bool| state.has(RowTable::BackupRuns, test);
    let copies = |test: fn(BackupCopiesRow) -> bool| state.has(RowTable::BackupCopies, test);
    let plan = |row: PendingChangeRow| row.steps_done > 0 && !row.new_keys.is_empty();
    let moved_alias = |row: AliasRow| !row.earlier_key_ids.is_empty();
    let request_id = |row: JournalRow| !row.request_id.is_empty();
    let moved_archive = |row: AuditSettingsRow| !row.earlier_archives.is_empty();
    assert_all_stored(&[
        ("deleted material", deletion(|row| !row.material_id.is_empty())),
        ("a restored key", deletion(|row| row.was_restored)),
        ("a postponed destruction", deletion(|row| row.postponed_from_ms > 0)),
        ("proofs", deletion(|row| row.deletion_proof.is_some() && row.destruction_proof.is_some())),
        (
            "a destruction with copies",
            deletion(|row| {
                row.destruction.is_some_and(|destruction| {
                    destruction.checked_location
                        && destruction.manual_backups > 0
                        && destruction.earlier_locations > 0
                })
            }),
        ),
        ("a manual backup", copies(|row| !row.manual_backups.is_empty())),
        ("an earlier location", copies(|row| !row.earlier_locations.is_empty())),
        ("backups before a fork", runs(|row| !row.before_forks.is_empty())),
        ("an obstacle", runs(|row| row.destruction.is_some_and(|status| status.obstacle > 0))),
        ("a purge", runs(|row| row.purge.is_some_and(|purge| purge.deleted_backups > 0))),
        ("a plan that is half done", state.has(RowTable::PendingChange, plan)),
        ("the earlier keys of an alias", state.has(RowTable::Aliases, moved_alias)),
        ("request ids in the journal", state.has(RowTable::Journal, request_id)),
        ("an earlier archive", state.has(RowTable::AuditSettings, moved_archive)),
    ]);
}

/// Checks the nodes that [`migrated::write`] has written into `folder`.
pub(super) async fn assert_migration(folder: &Path) {
    let unlimited = StoredState::read(&folder.join(migrated::ARCHIVES[0])).await;
    let held = StoredState::read(&folder.join(migrated::ARCHIVES[1])).await;
    let migration = held.cluster.migration.clone().unwrap_or_default();
    let default_archive =
        |row: AuditSettingsRow| row.archive_is_default && row.prunes_only_for_space;
    let no_archive = |row: AuditSettingsRow| row.declines_default_archive;
    let counted_since = |row: BackupCopiesRow| row.counted_since_ms > 0;
    assert_all_stored(&[
        ("a feed that is held back", !migration.held_names.is_empty()),
        ("the end of session policies", migration.session_policies_since_ms > 0),
        ("a hold that awaits its segment", held.backup_progress.hold_awaits_segment),
        ("uncounted copies", held.has(RowTable::BackupCopies, counted_since)),
        ("a declined archive", held.has(RowTable::AuditSettings, no_archive)),
        ("the default archive", unlimited.has(RowTable::AuditSettings, default_archive)),
    ]);
}
