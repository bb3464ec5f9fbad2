//! Asks how far the members have erased deleted key material from their own files.

use strongroom_base::{LogIndex, NodeId};
use strongroom_node::core::NodeCore;

/// What each member, voter or not, has erased.
#[derive(Clone, PartialEq)]
pub(super) struct MemberErasure {
    /// The log index of the last deletion of key material.
    last_deletion: LogIndex,
    /// The index up to which each member has erased, or `None` if it does not respond. An old
    /// report does not count, because a member may have received another's files since.
    erased: Vec<(NodeId, Option<LogIndex>)>,
}

/// A member that may still have deleted material.
#[derive(Debug, PartialEq)]
pub(super) struct UnerasedMember {
    pub(super) node: NodeId,
    pub(super) responds: bool,
}

impl MemberErasure {
    pub(super) fn ask(core: &NodeCore) -> anyhow::Result<Self> {
        let erased_by = |node| {
            if node == core.node {
                return Some(core.commit.backup_location.erased_through(core));
            }
            let report = core.cluster.reports.latest(node);
            report.filter(|report| report.is_fresh()).map(|report| report.erased_through)
        };
        let members = core.cluster.raft.status().members.into_iter();
        let erased = members.map(|status| (status.member.node, erased_by(status.member.node)));
        Ok(Self { erased: erased.collect(), last_deletion: super::last_deletion(core)? })
    }

    /// Returns a member that may have material which was deleted up to `deleted_index`.
    pub(super) fn find_unerased(&self, deleted_index: LogIndex) -> Option<UnerasedMember> {
        // A key can be deleted without material, before any material ever was.
        let needed = if self.last_deletion == LogIndex(0) && deleted_index == LogIndex(1) {
            LogIndex(0)
        } else {
            deleted_index
        };
        let (node, erased) = self.erased.iter().min_by_key(|(_, erased)| *erased)?;
        (*erased < Some(needed))
            .then_some(UnerasedMember { node: *node, responds: erased.is_some() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_must_respond_and_have_erased() {
        let node = |number| NodeId::new(number).unwrap();
        for (last_deletion, deleted_index, second, expected) in [
            (60, 50, Some(50), None),
            (60, 50, Some(49), Some(true)),
            (60, 50, None, Some(false)),
            (0, 1, Some(0), None),
            (0, 1, None, Some(false)),
            // The deletion is newer than the question.
            (0, 50, Some(0), Some(true)),
        ] {
            let erased = vec![(node(1), Some(LogIndex(60))), (node(2), second.map(LogIndex))];
            let members = MemberErasure { last_deletion: LogIndex(last_deletion), erased };
            assert_eq!(
                members.find_unerased(LogIndex(deleted_index)),
                expected.map(|responds| UnerasedMember { node: node(2), responds })
            );
        }
    }
}
