//! What the migration holds back, and the checks by which other decisions obey that.

use std::collections::BTreeSet;

use strongroom_base::UnixMillis;
use strongroom_store_proto::store;

use crate::{
    Role,
    access::AuthenticatedCaller,
    decision::{DecisionReader, ReadOutcome},
    decision_context::DecisionContext,
    errors::Refusal,
    rows::{
        IamPermissions,
        cluster::ClusterInfo,
        name_index::NameIndex,
        tables::{RowId, RowTable},
    },
};

/// The state of the migration, in the cluster record. A new cluster has the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MigrationState {
    /// Whether the version was raised, but the other steps are still to come.
    pub(super) is_unfinished: bool,
    /// Whether the cluster skipped release 0.10.0, so that its feeds never sent AWS's event names.
    pub(super) skipped_aws_event_names: bool,
    /// Whether policies can't yet allow anything on single users, roles, groups, policies and
    /// providers, or the reading of a single key's events and users.
    pub(super) holds_iam: bool,
    /// The identity providers and feeds that are held back. The record is not encrypted, so it has
    /// the keyed hashes of their names.
    pub(super) held_names: BTreeSet<Vec<u8>>,
    /// A session with an inline policy has ended if it began before this cluster time.
    pub(super) session_policies_since: UnixMillis,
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
    pub(super) fn holds_name(&self, hash: &[u8]) -> bool {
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
pub(super) fn name_hash(index: &dyn NameIndex, table: RowTable, name: &str) -> Vec<u8> {
    index.row_id_for_name(table, name.as_bytes()).as_bytes().to_vec()
}

/// Refuses what a policy allows only since the migration, while that is held back. The fixed role
/// administrator gains nothing by it, and must be able to mend the documents.
pub(crate) fn require_iam_released(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
) -> ReadOutcome<()> {
    let ClusterInfo { version, migration, .. } = reader.ctx.cluster;
    let is_held = if *version < ClusterInfo::VERSION_KNOWN {
        // A node of the previous release can still turn the setting off, which must hold at once.
        reader.find::<IamPermissions>(RowId::singleton())?.is_none()
    } else {
        migration.is_unfinished || migration.holds_iam
    };
    let is_refused = is_held && caller.role != Role::Administrator;
    Ok(if is_refused { Err(Refusal::HeldByMigration) } else { Ok(()) })
}

/// Refuses a sign-in through the identity provider `name` while that is held back.
///
/// # Errors
///
/// [`Refusal::HeldByMigration`].
pub fn require_provider_released(ctx: &DecisionContext<'_>, name: &str) -> Result<(), Refusal> {
    let hash = name_hash(ctx.index, RowTable::IdentityProviders, name);
    if ctx.cluster.migration.holds_name(&hash) { Err(Refusal::HeldByMigration) } else { Ok(()) }
}

/// Whether the feed `name` must deliver nothing, because its event names would change.
pub(crate) fn is_feed_held(ctx: &DecisionContext<'_>, name: &str) -> bool {
    ctx.cluster.migration.holds_name(&name_hash(ctx.index, RowTable::AuditFeeds, name))
}
