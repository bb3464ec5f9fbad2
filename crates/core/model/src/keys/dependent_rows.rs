//! The rows that belong to a key and are deleted with it: aliases, tags, imports, policy and
//! grants.

use strongroom_base::KeyId;

use crate::{
    decision::{DecisionReader, DecisionWriter},
    keys::alias_history::rows_of_deleted_aliases,
    references::alias_row,
    rows::{
        Alias, GranteeGrants, ImportParameters, KeyAliases, KeyGrants, KeyImports, KeyPolicy,
        KeyTags,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// The ids of the alias, tag, import, policy and grant rows that are deleted with a key. There are
/// at most 1,114.
pub(crate) struct KeyDependentRows(Vec<(RowTable, RowId)>);

impl KeyDependentRows {
    /// Reads the rows that belong to a key. They enter the read set, so the deletion is superseded
    /// if the key gets another alias or tag meanwhile.
    pub(crate) fn read(reader: &mut DecisionReader<'_>, key: KeyId) -> Result<Self, ReadError> {
        let id = RowId::key(key);
        let mut rows = Vec::new();
        if let Some(aliases) = reader.find::<KeyAliases>(id)? {
            for name in &aliases.0 {
                let row = alias_row(reader.ctx, name);
                reader.must_find::<Alias>(row)?;
                rows.push((RowTable::Aliases, row));
            }
            rows.push((RowTable::KeyAliases, id));
        }
        rows.extend(rows_of_deleted_aliases(reader, key)?);
        if reader.find::<KeyTags>(id)?.is_some() {
            rows.push((RowTable::KeyTags, id));
        }
        if let Some(imports) = reader.find::<KeyImports>(id)? {
            for pending_import in &imports.pending {
                reader.must_find::<ImportParameters>(pending_import.row)?;
                rows.push((RowTable::ImportParameters, pending_import.row));
            }
            rows.push((RowTable::KeyImports, id));
        }
        if reader.find::<KeyPolicy>(id)?.is_some() {
            rows.push((RowTable::KeyPolicies, id));
        }
        if let Some(grants) = reader.find::<KeyGrants>(id)? {
            for grantee in &grants.0 {
                reader.must_find::<GranteeGrants>(*grantee)?;
                rows.push((RowTable::Grantees, *grantee));
            }
            rows.push((RowTable::KeyGrants, id));
        }
        Ok(Self(rows))
    }

    /// Deletes the rows, in the transaction that deletes the key.
    pub(crate) fn delete(self, writer: &mut DecisionWriter) {
        self.0.into_iter().for_each(|(table, id)| writer.delete(table, id));
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, sync::Arc};

    use strongroom_audit::Operation;
    use strongroom_base::{ClusterId, HistoryId, LogIndex, Revision, UnixMillis};
    use strongroom_crypto::IndexKey;

    use super::*;
    use crate::{
        Region,
        decision_context::DecisionContext,
        events::EventDraft,
        rows::{
            Row,
            cluster::ClusterInfo,
            partition::Partition,
            read::{DecryptedRow, RowSource},
        },
    };

    #[derive(Default)]
    struct Few(BTreeMap<(RowTable, RowId), Arc<DecryptedRow>>);

    impl Few {
        fn put<T: Row>(&mut self, id: RowId, row: T) {
            let opened = DecryptedRow::new(Revision(1), [1; 16], row.into_typed());
            self.0.insert((T::TABLE, id), Arc::new(opened));
        }
    }

    impl RowSource for Few {
        fn read(
            &self,
            table: RowTable,
            id: &RowId,
        ) -> Result<Option<Arc<DecryptedRow>>, ReadError> {
            Ok(self.0.get(&(table, *id)).cloned())
        }
    }

    fn deleted(rows: &Few, key: KeyId) -> Result<Vec<(RowTable, RowId)>, ReadError> {
        let cluster = ClusterInfo {
            id: ClusterId::from_bytes([1; 16]),
            history: HistoryId::from_bytes([2; 16]),
            earlier_histories: Vec::new(),
            sealed_ms: 0,
            migration: <_>::default(),
            journal_since_ms: 0,
            renewal: None,
            exposed_cas: Vec::new(),
            account: "000000000000".parse().unwrap(),
            region: Region::new("local").unwrap(),
            partition: Partition::default(),
            version: 1,
            batch_public_key: [3; 32],
        };
        let ctx = DecisionContext {
            rows,
            index: &index(),
            cluster: &cluster,
            cluster_revision: Revision(1),
            keyring_revision: Revision(1),
            applied: LogIndex(1),
            cluster_time: UnixMillis(1),
            clocks: crate::Clocks::of_one_node(UnixMillis(1)),
            is_emulated: false,
        };
        let mut reader = DecisionReader::for_cluster(&ctx);
        let belongings = KeyDependentRows::read(&mut reader, key)?;
        let mut writer =
            reader.finish_reading(crate::access::rights::AccessProof::without_caller());
        belongings.delete(&mut writer);
        let decision = writer.finish(EventDraft::by_cluster(Operation::DisableKey));
        assert!(decision.writes.iter().all(|change| change.row.is_none()));
        Ok(decision.writes.iter().map(|change| (change.table, change.id)).collect())
    }

    fn index() -> IndexKey {
        IndexKey::init_with(|key| key.fill(7))
    }

    fn row_of(name: &str) -> RowId {
        use crate::rows::name_index::NameIndex as _;
        index().row_id_for_name(RowTable::Aliases, name.as_bytes())
    }

    fn alias(name: &str, key: KeyId) -> Alias {
        Alias::new(name.into(), key, UnixMillis(1))
    }

    #[test]
    fn every_alias_and_the_tags_of_a_key_go_with_it_and_nothing_of_another() {
        let (key, other) = (KeyId::from_bytes([1; 16]), KeyId::from_bytes([2; 16]));
        let mut rows = Few::default();
        let names = ["alias/a", "alias/b"];
        rows.put(RowId::key(key), KeyAliases(names.map(str::to_owned).into()));
        rows.put(RowId::key(key), KeyTags::default());
        rows.put(RowId::key(other), KeyTags::default());
        names.into_iter().for_each(|name| rows.put(row_of(name), alias(name, key)));
        rows.put(row_of("alias/c"), alias("alias/c", other));
        let expected = [
            (RowTable::Aliases, row_of("alias/a")),
            (RowTable::Aliases, row_of("alias/b")),
            (RowTable::KeyAliases, RowId::key(key)),
            (RowTable::KeyTags, RowId::key(key)),
        ];
        assert_eq!(deleted(&rows, key).unwrap(), expected);
        assert_eq!(deleted(&rows, KeyId::from_bytes([3; 16])).unwrap(), []);
    }

    #[test]
    fn a_name_without_its_alias_stops_the_deletion() {
        let key = KeyId::from_bytes([1; 16]);
        let mut rows = Few::default();
        rows.put(RowId::key(key), KeyAliases(["alias/a".to_owned()].into()));
        assert!(deleted(&rows, key).is_err());
    }
}
