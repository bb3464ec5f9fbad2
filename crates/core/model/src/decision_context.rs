//! The inputs of every decision: the applied state, the cluster's identity and the time.

use strongroom_base::{LogIndex, Revision, UnixMillis};
use strongroom_store_proto::store::PlainName;

use crate::{
    clocks::Clocks,
    errors::Refusal,
    rows::{
        cluster::ClusterInfo,
        name_index::NameIndex,
        read::{ReadSet, RowSource},
    },
};

/// Everything that a decision needs besides its request: access to the rows, the cluster's identity
/// and version, and the time.
#[derive(Clone, Copy)]
pub struct DecisionContext<'a> {
    /// Read access to the rows of the applied state.
    pub rows: &'a dyn RowSource,
    /// Derives row ids from names.
    pub index: &'a dyn NameIndex,
    /// The cluster's identity and version.
    pub cluster: &'a ClusterInfo,
    /// The revision of the plain record that `cluster` was read from.
    pub cluster_revision: Revision,
    /// The revision of the keyring under which rows and audit bodies will be encrypted. It is in
    /// every read set, so that nothing is written under an older keyring.
    pub keyring_revision: Revision,
    /// The applied log index, taken before the decision began.
    pub applied: LogIndex,
    /// The cluster time at the applied index, or a later one learned from a `ReadIndex`.
    pub cluster_time: UnixMillis,
    /// The members' clocks.
    pub clocks: Clocks,
    /// Whether the node is part of an emulator, which accepts the policies that AWS accepts.
    pub is_emulated: bool,
}

impl DecisionContext<'_> {
    /// Returns the current time for timestamps: the later of cluster time and the believed time,
    /// because cluster time stands still while nothing is committed.
    pub(crate) fn now(&self) -> UnixMillis {
        self.cluster_time.max(self.clocks.present)
    }

    /// Returns the latest time that it may be, even if the clocks are not believed. Compare expiries
    /// and date conditions with it, but never store it.
    pub(crate) fn latest_time(&self) -> UnixMillis {
        self.now().max(self.clocks.median.unwrap_or_default())
    }

    /// Returns the time from which a period counts that starts now, such as a session or the wait
    /// for a deletion. `cluster_time` must be current.
    ///
    /// While a leap is pending, no period starts: by one of the two times it would be over at once.
    pub(crate) fn period_start(&self) -> Result<UnixMillis, Refusal> {
        match self.clocks.is_leap_pending {
            true => Err(Refusal::ClockLeap { median: self.latest_time() }),
            false => Ok(self.cluster_time),
        }
    }

    /// Adds the plain records that every decision relies on to a read set.
    pub(crate) fn add_common_reads(&self, reads: &mut ReadSet) {
        reads.expect_plain(PlainName::Keyring, self.keyring_revision);
        // A lagging node must not decide by the rules of a cluster version that has since been
        // raised, or by a hold that has ended. Otherwise the record needs no check, because the
        // newest version can't be raised while this program is a member.
        if !self.cluster.is_migrated() || self.cluster.migration.holds_anything() {
            reads.expect_plain(PlainName::Cluster, self.cluster_revision);
        }
    }
}
