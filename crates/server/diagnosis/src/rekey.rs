//! How far the cluster has got with locking out the shares that the latest rekey replaced.
//!
//! A rekey is finished once it has replaced the keys in the keyring, every row is encrypted under
//! the new barrier key, every member has erased the old rows and records, and the old session key
//! has expired (ADR 0105).

use strongroom_base::{BarrierEpoch, NodeId};
use strongroom_node::{
    core::NodeCore,
    monitoring::warnings::{Kind, OperatorWarning},
    secrets::records::{self, LastRekey},
};
use strongroom_wire::v1::RekeyProgress;

/// Returns the work that is left after the latest rekey, or `None` if there was no rekey.
#[must_use]
pub fn progress(core: &NodeCore) -> Option<RekeyProgress> {
    let view = core.replica.state.latest();
    let state = view.reader();
    let LastRekey::Renewed(renewal) = records::read_from(&state).ok()?.last_rekey()? else {
        return Some(RekeyProgress::default());
    };
    let rows_left = strongroom_state::count_rows_below_epoch(&state, renewal.barrier_epoch).ok()?;
    let unerased_node_ids: Vec<_> = member_ids(core)
        .filter(|node| erased_below_epoch(core, *node) < Some(renewal.barrier_epoch))
        .map(NodeId::value)
        .collect();
    // Use the time of the last applied entry, because no leader can go back before it. The members'
    // clocks may be further ahead while the leader still accepts the old sessions.
    let accepts_old_sessions = core.replica.cluster_time() <= renewal.sessions_end;
    Some(RekeyProgress {
        finished: rows_left == 0 && unerased_node_ids.is_empty() && !accepts_old_sessions,
        keys_replaced: true,
        rows_left,
        unerased_node_ids,
        sessions_end_ms: if accepts_old_sessions { renewal.sessions_end.0 } else { 0 },
    })
}

fn member_ids(core: &NodeCore) -> impl Iterator<Item = NodeId> {
    core.cluster.raft.status().members.into_iter().map(|status| status.member.node)
}

/// Returns the latest rekey that a member has erased, by its barrier epoch. `None` if not known.
fn erased_below_epoch(core: &NodeCore, node: NodeId) -> Option<BarrierEpoch> {
    if node == core.node {
        return core.replica.state.erased().below_epoch;
    }
    core.cluster.reports.latest(node).map(|report| report.erased_below_epoch)
}

/// Returns a warning if the keys in the keyring should be replaced, or can't be.
pub(crate) fn keyring_warning(core: &NodeCore) -> Option<OperatorWarning> {
    let records = records::read_plain_records(&core.replica.state).ok()?;
    if records.last_rekey() == Some(LastRekey::KeptKeys) {
        return Some(OperatorWarning::new(
            Kind::Keyring,
            "the last rekey kept the barrier key, so the earlier shares and an old backup open new data",
            "drop unneeded epochs (`strongroom cluster epochs`), and run `strongroom cluster rotate-barrier`",
        ));
    }
    core.lifecycle.secrets()?.is_keyring_full().then(|| {
        OperatorWarning::new(
            Kind::Keyring,
            "the keyring is full, so a rotation does not replace all keys",
            "see `strongroom cluster epochs`, and drop the epochs that nothing needs",
        )
    })
}
