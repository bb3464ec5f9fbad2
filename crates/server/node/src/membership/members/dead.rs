//! Removes dead members automatically, if `cluster.remove_dead_after_minutes` is set.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use strongroom_base::NodeId;
use strongroom_model::{self as model, DesiredMemberList, Refusal};
use strongroom_raft::{MemberStatus, RaftStatus};

use super::{SILENCE_MAX, risk_of_removal};
use crate::{
    cluster::{
        member_list::{desired_members, voters},
        reports::REPORT_TIMEOUT,
    },
    commit::internal_transactions,
    core::NodeCore,
    monitoring::warnings::Kind,
};

/// The minimum number of voters that remain. With fewer, a removal would not let the cluster
/// survive a further loss.
const REMAINING_VOTERS_MIN: usize = 3;
/// The pause after a removal that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Tracks, on the leader, since when each member has been silent, and removes those that stay
/// silent too long.
#[derive(Default)]
pub(super) struct DeadMemberRemover {
    /// Since when the leader has heard nothing from each silent member.
    silent_since: BTreeMap<NodeId, Instant>,
    /// When the leader last tried to remove a dead member, which delays the next attempt.
    last_attempt: Option<Instant>,
}

impl DeadMemberRemover {
    /// Removes one member that has been silent for too long, if that is enabled and safe.
    pub(super) async fn remove_if_due(
        &mut self,
        core: &NodeCore,
        status: &RaftStatus,
        members: &DesiredMemberList,
    ) {
        let minutes = u64::from(core.config.cluster.remove_dead_after_minutes);
        let longest = Duration::from_secs(60 * minutes);
        let Some(node) = self.observe(core.node, &status.members, longest) else { return };
        let pauses = self.last_attempt.is_some_and(|at| at.elapsed() < RETRY_PAUSE);
        let is_wanted = |member: &&MemberStatus| {
            // A vote that is not committed may still be taken back.
            member.voter && member.settled_voter && members.contains(member.member.node)
        };
        if minutes == 0 || status.members.iter().filter(is_wanted).count() <= REMAINING_VOTERS_MIN {
            return;
        }
        if pauses {
            core.monitoring.warnings.failed(Kind::MemberChange);
            return;
        }
        self.last_attempt = Some(Instant::now());
        if let Some(risk) = risk_of_removal(core, node, REPORT_TIMEOUT).await {
            tracing::warn!(%node, risk, "a dead member is not removed");
            return;
        }
        match commit_dead_member_removal(core, node).await {
            Ok(()) => tracing::warn!(%node, minutes, "a dead member is removed"),
            Err(error) => tracing::warn!(%node, error, "a dead member was not removed"),
        }
    }

    /// Records which members are silent, and returns one that has been silent for at least
    /// `longest`.
    fn observe(
        &mut self,
        own: NodeId,
        members: &[MemberStatus],
        longest: Duration,
    ) -> Option<NodeId> {
        let is_silent = |member: &&MemberStatus| {
            member.member.node != own && member.heard_ago.is_none_or(|ago| ago > SILENCE_MAX)
        };
        let silent: Vec<NodeId> =
            members.iter().filter(is_silent).map(|member| member.member.node).collect();
        self.silent_since.retain(|node, _| silent.contains(node));
        for node in silent {
            self.silent_since.entry(node).or_insert_with(Instant::now);
        }
        self.silent_since
            .iter()
            .find(|(_, since)| since.elapsed() >= longest)
            .map(|(node, _)| *node)
    }
}

/// Commits a signed list of desired members from which the dead member is removed.
async fn commit_dead_member_removal(core: &NodeCore, node: NodeId) -> Result<(), String> {
    let secrets =
        internal_transactions::secrets_if_leading(core).ok_or("this node does not serve")?;
    let desired = desired_members(core).map_err(|error| error.to_string())?;
    let voters = voters(&core.cluster);
    let signer = std::sync::Arc::clone(&secrets);
    let mut refused = None;
    let refusal = &mut refused;
    // The closure owns `signer`, so those secrets are dropped as soon as it has decided.
    let committed = internal_transactions::commit(core, secrets, move |ctx| {
        let sign = |list: &[u8]| {
            // Under another keyring, the decision would be superseded anyway.
            let same = signer.keyring_revision() == ctx.keyring_revision;
            same.then(|| signer.member_signer().sign_members(list).to_vec())
                .ok_or(Refusal::Unauthenticated)
        };
        let present = (&desired.members, desired.revision);
        Ok(model::remove_dead_member(ctx, present, node, &voters, sign).unwrap_or_else(|why| {
            *refusal = Some(why.to_string());
            None
        }))
    });
    committed.await.map_err(|error| error.to_string())?;
    refused.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use strongroom_raft::Member;

    use super::*;

    fn member(id: u64, heard_ago: Option<Duration>) -> MemberStatus {
        let node = NodeId::new(id).unwrap();
        let (address, name) = (String::new(), String::new());
        MemberStatus {
            member: Member { node, address, incarnation: None, name },
            voter: true,
            settled_voter: true,
            matched: None,
            lag: None,
            heard_ago,
        }
    }

    #[test]
    fn only_a_member_that_stays_silent_is_dead() {
        let own = NodeId::new(1).unwrap();
        let (heard, silent) = (Some(Duration::ZERO), Some(SILENCE_MAX * 2));
        let mut seen = DeadMemberRemover::default();
        let dead = |seen: &mut DeadMemberRemover, of_two, longest| {
            seen.observe(own, &[member(1, None), member(2, of_two)], longest)
        };
        assert_eq!(dead(&mut seen, heard, Duration::ZERO), None);
        assert_eq!(dead(&mut seen, silent, Duration::from_mins(1)), None);
        assert_eq!(dead(&mut seen, None, Duration::ZERO), NodeId::new(2).ok());
        assert_eq!(dead(&mut seen, heard, Duration::ZERO), None);
        assert_eq!(dead(&mut seen, silent, Duration::from_mins(1)), None, "it began anew");
    }
}
