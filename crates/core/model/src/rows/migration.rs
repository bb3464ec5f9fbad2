//! The part of the cluster record that says how far the migration is, and what it holds back.

use std::collections::BTreeSet;

use strongroom_base::UnixMillis;
use strongroom_store_proto::store;

use super::{name_index::NameIndex, tables::RowTable};

/// The state of the migration, in the cluster record. A new cluster has the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MigrationState {
    /// Whether the version was raised, but the other steps are still to come.
    pub(crate) is_unfinished: bool,
    /// Whether the cluster skipped release 0.10.0, so that its feeds never sent AWS's event names.
    pub(crate) skipped_aws_event_names: bool,
    /// Whether policies allow only what they did before the migration on users, roles, groups,
    /// policies and providers, and on the events and users of a key.
    pub(crate) holds_iam: bool,
    /// The identity providers and feeds that are held back, and the names below. The record is
    /// not encrypted, so it has the keyed hashes of their names.
    pub(crate) held_names: BTreeSet<Vec<u8>>,
    /// A session with an inline policy has ended if it began before this cluster time.
    pub(crate) session_policies_since: UnixMillis,
}

impl MigrationState {
    /// Whether the migration has finished, and something waits for an administrator's acceptance.
    #[must_use]
    pub fn holds_anything(&self) -> bool {
        self.holds_iam || !self.held_names.is_empty()
    }

    /// Whether the migration has ended a session with an inline policy that began at `issued`.
    pub(crate) fn has_ended_session_policy(&self, issued: UnixMillis) -> bool {
        self.is_unfinished || issued < self.session_policies_since
    }

    /// Whether the provider or feed with this hash of its name is held back.
    pub(crate) fn holds_name(&self, hash: &[u8]) -> bool {
        self.is_unfinished || self.held_names.contains(hash)
    }

    /// Writes the state into a stored cluster record. The default adds no field, so the previous
    /// release can read a record of its own version.
    pub(crate) fn write_to(&self, record: &mut store::ClusterRecord) {
        let stored = store::Migration {
            unfinished: self.is_unfinished,
            holds_iam: self.holds_iam,
            held_names: Vec::from_iter(self.held_names.iter().cloned()),
            session_policies_since_ms: self.session_policies_since.0,
        };
        record.skipped_aws_event_names = self.skipped_aws_event_names;
        record.migration = Some(stored).filter(|stored| *stored != store::Migration::default());
    }

    pub(crate) fn from_record(record: &store::ClusterRecord) -> Self {
        let stored = record.migration.clone().unwrap_or_default();
        Self {
            is_unfinished: stored.unfinished,
            skipped_aws_event_names: record.skipped_aws_event_names,
            holds_iam: stored.holds_iam,
            held_names: BTreeSet::from_iter(stored.held_names),
            session_policies_since: UnixMillis(stored.session_policies_since_ms),
        }
    }
}

/// Returns the hash by which the cluster record names a provider or a feed.
pub(crate) fn name_hash(index: &dyn NameIndex, table: RowTable, name: &str) -> Vec<u8> {
    index.row_id_for_name(table, name.as_bytes()).as_bytes().to_vec()
}

/// Returns the hash by which the cluster record holds back the new condition keys. No policy can have
/// this name.
pub(crate) fn condition_keys_hash(index: &dyn NameIndex) -> Vec<u8> {
    name_hash(index, RowTable::Policies, "migration:condition-keys")
}

/// Returns the hash by which the cluster record notes that an administrator has yet to see the trust
/// policies that refuse tokens without a claim. It holds nothing back.
pub(crate) fn omitted_claims_hash(index: &dyn NameIndex) -> Vec<u8> {
    name_hash(index, RowTable::Policies, "migration:omitted-claims")
}

/// Returns the hash by which the cluster record holds back the waiver of the second person. No
/// policy can have this name.
pub(crate) fn waiver_hash(index: &dyn NameIndex) -> Vec<u8> {
    name_hash(index, RowTable::Policies, strongroom_policy::WAIVER_ACTION.name())
}
