//! Validates Raft requests from peers before openraft sees them.
//!
//! Refuses requests that a correct leader never sends, and that openraft would panic on or write
//! into the log, such as entries with a gap or in a contradictory order. This module checks what
//! can be seen from the request itself; openraft checks what depends on this node's log, and
//! responds. Does no I/O.

use std::time::{SystemTime, UNIX_EPOCH};

use openraft::EntryPayload;
use prost::Message;
use strongroom_base::limits::{STAMP_AHEAD_MS_MAX, TERMS_AHEAD_MAX};
use tonic::Status;

use crate::{
    guards::known_members::KnownMembers,
    types::{AppendRequest, LogId, Members, SnapshotMeta, Vote},
};

/// The Raft rule that a peer's request violates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RaftRuleViolation {
    /// The sender's vote was not granted by a quorum, but only an elected leader may send entries
    /// and snapshots.
    #[error("its vote is not that of an elected leader")]
    NotElectedLeader,
    /// An entry's index does not follow the previous one, or is `u64::MAX`, which no entry can
    /// follow.
    #[error("the entry at index {index} is out of order")]
    IndexOutOfOrder { index: u64 },
    /// An entry comes from an earlier leader than the entry before it.
    #[error("the entry at index {index} is older than the entry before it")]
    LeaderOutOfOrder { index: u64 },
    /// An entry comes from a later leader than the sender.
    #[error("the entry at index {index} is newer than the leader that sends it")]
    NewerThanSender { index: u64 },
    /// The term is further ahead than elections could have taken it.
    #[error("its term {term} is too far ahead of the known term {known}")]
    TermTooFarAhead {
        term: u64,
        /// The newest term that this node knows.
        known: u64,
    },
    /// A membership has no voters, and therefore no quorum. (A membership with a voter that has no
    /// address already fails to decode.)
    #[error("the membership at index {index} has no majority that can be reached")]
    MembershipWithoutQuorum {
        /// Index of the membership entry, or of the last entry of the snapshot that contains it.
        index: u64,
    },
    /// A snapshot lacks entries that are committed on this node, or has different ones.
    #[error("a snapshot that ends at index {index} contradicts what is committed here")]
    SnapshotContradictsLog {
        /// Index of the snapshot's last entry.
        index: u64,
    },
    /// A different entry is committed at this index on this node. The logs of leader and follower
    /// have diverged, and continuing would hide that.
    #[error("a different entry is committed here at index {index}")]
    LogsDiverged { index: u64 },
    /// The commit index is inconsistent with the terms of the entries around it.
    #[error("its committed index contradicts its own log")]
    InconsistentCommitIndex,
    /// An entry's timestamp is too far in the future. Cluster time never goes back and decides when
    /// tokens expire, so a sender that could set it freely could make all tokens expire.
    #[error("the timestamp of the entry at index {index} is too far ahead")]
    TimestampTooFarAhead { index: u64 },
    /// Another node claims to be leader or candidate, although this node is the only voter and
    /// alone decides who votes. One of the two has an outdated log.
    #[error("the node that is called is the only voter")]
    OnlyVoter,
    /// A membership was not requested by the administrators, so the sender is an impostor with a
    /// member's certificate.
    #[error("the membership at index {index} is not one that the administrators asked for")]
    UnauthorisedMembership {
        /// Index of the membership entry, or of the last entry of the snapshot that contains it.
        index: u64,
    },
}

impl From<RaftRuleViolation> for Status {
    fn from(invalid: RaftRuleViolation) -> Self {
        Self::invalid_argument(format!("the request breaks a rule of Raft: {invalid}"))
    }
}

/// Checks that the term of a peer's vote is not too far ahead of `known`, the newest term that this
/// node knows. A node that knows no term yet accepts any.
pub(crate) fn check_term(known: u64, vote: &Vote) -> Result<(), RaftRuleViolation> {
    let term = vote.leader_id.term;
    if known > 0 && term.saturating_sub(known) > TERMS_AHEAD_MAX {
        return Err(RaftRuleViolation::TermTooFarAhead { term, known });
    }
    Ok(())
}

/// Checks that an AppendEntries request is consistent in itself: the entries follow `prev_log_id`
/// without gaps, their leaders never go back, none is from a later leader than the sender, every
/// membership has voters, and the commit index fits the same log. openraft and the log store check
/// the request against this node's own log.
pub(crate) fn check_append(request: &AppendRequest) -> Result<(), RaftRuleViolation> {
    let mut before: Option<LogId> = request.prev_log_id;
    for entry in &request.entries {
        let LogId { leader_id, index } = entry.log_id;
        let expected = before.map_or(Some(0), |before| before.index.checked_add(1));
        if expected != Some(index) || index == u64::MAX {
            return Err(RaftRuleViolation::IndexOutOfOrder { index });
        }
        if before.is_some_and(|before| leader_id < before.leader_id) {
            return Err(RaftRuleViolation::LeaderOutOfOrder { index });
        }
        if let EntryPayload::Membership(members) = &entry.payload
            && !has_quorum(members)
        {
            return Err(RaftRuleViolation::MembershipWithoutQuorum { index });
        }
        before = Some(entry.log_id);
    }
    if let (Some(last), Some(committed)) = (before, request.leader_commit)
        && last.index.cmp(&committed.index) != last.cmp(&committed)
        && last.leader_id != committed.leader_id
    {
        return Err(RaftRuleViolation::InconsistentCommitIndex);
    }
    // Leaders never go back, so checking the last entry covers all of them.
    check_sent_by_leader(&request.vote, before)
}

/// Returns the newest log id in an AppendEntries request whose index is not beyond `committed`, the
/// newest entry known to be committed on this node. Every leader has that entry, because it has
/// everything that was committed before its election.
pub(crate) fn newest_committed(request: &AppendRequest, committed: LogId) -> Option<LogId> {
    let entries = request.entries.iter().map(|entry| entry.log_id);
    let positions = request.prev_log_id.into_iter().chain(entries);
    positions.take_while(|position| position.index <= committed.index).last()
}

/// Checks that no command's timestamp is more than [`STAMP_AHEAD_MS_MAX`] after `now`, the latest
/// time that this node finds plausible.
pub(crate) fn check_timestamps(
    request: &AppendRequest,
    now: SystemTime,
) -> Result<(), RaftRuleViolation> {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let latest = u64::try_from(now).unwrap_or(u64::MAX).saturating_add(STAMP_AHEAD_MS_MAX);
    let ahead = request.entries.iter().find(|entry| match &entry.payload {
        // Bytes that do not decode as a command have no effect when applied, so they pass.
        EntryPayload::Normal(command) => CommandTimestamp::decode(command.0.as_ref())
            .is_ok_and(|stamped| stamped.stamp_ms > latest),
        EntryPayload::Blank | EntryPayload::Membership(_) => false,
    });
    ahead.map_or(Ok(()), |entry| {
        Err(RaftRuleViolation::TimestampTooFarAhead { index: entry.log_id.index })
    })
}

/// Decodes only the timestamp of a command, and skips its other fields.
#[derive(Clone, PartialEq, Message)]
struct CommandTimestamp {
    /// The time at which the leader proposed the Raft command, in Unix milliseconds.
    #[prost(uint64, tag = "2")]
    stamp_ms: u64,
}

/// Returns the membership entries of an AppendEntries request, with their log ids.
pub(crate) fn memberships(request: &AppendRequest) -> Vec<(LogId, &Members)> {
    let members = request.entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Membership(members) => Some((entry.log_id, members)),
        EntryPayload::Blank | EntryPayload::Normal(_) => None,
    });
    members.collect()
}

/// Checks a sequence of membership changes against the signed member list. Starting from `present`,
/// each of `next` (log index and membership) may add only wanted members and may drop none of them.
/// This stops the holder of a member's certificate from making itself the only member.
pub(crate) fn check_membership_changes<'m>(
    mut present: &'m Members,
    next: &[(u64, &'m Members)],
    known: &KnownMembers,
) -> Result<(), RaftRuleViolation> {
    if present.nodes().next().is_none() {
        // A new node knows no members yet, nor whose signature to trust.
        return Ok(());
    }
    for (index, next) in next {
        if !known.allows_change(present, next, *index) {
            return Err(RaftRuleViolation::UnauthorisedMembership { index: *index });
        }
        present = next;
    }
    Ok(())
}

/// Checks a snapshot's metadata. Its last entry must not be from a later leader than the sender. If
/// that entry is newer than `committed`, the newest entry known to be committed on this node, it
/// must also have a higher index.
pub(crate) fn check_snapshot(
    vote: &Vote,
    meta: &SnapshotMeta,
    committed: Option<LogId>,
) -> Result<(), RaftRuleViolation> {
    check_sent_by_leader(vote, meta.last_log_id)?;
    match (meta.last_log_id, committed) {
        (Some(last), Some(committed)) if last > committed && last.index <= committed.index => {
            Err(RaftRuleViolation::SnapshotContradictsLog { index: last.index })
        }
        _ => Ok(()),
    }
}

/// Returns whether every voter set of the membership is non-empty. Without voters, openraft would
/// treat any set of nodes as a quorum.
fn has_quorum(members: &Members) -> bool {
    let configs = members.get_joint_config();
    !configs.is_empty() && configs.iter().all(|voters| !voters.is_empty())
}

/// Checks that the sender is an elected leader, and that `last`, the newest entry it sent, is not
/// from a later leader. A leader is elected after all the entries that it inherits.
fn check_sent_by_leader(vote: &Vote, last: Option<LogId>) -> Result<(), RaftRuleViolation> {
    match last {
        _ if !vote.committed => Err(RaftRuleViolation::NotElectedLeader),
        Some(LogId { leader_id, index }) if leader_id > vote.leader_id => {
            Err(RaftRuleViolation::NewerThanSender { index })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::{
        collections::{BTreeMap, BTreeSet},
        time::Duration,
    };

    use openraft::vote::RaftLeaderId as _;
    use strongroom_store_proto::store::Command;

    use super::*;
    use crate::{
        codec,
        guards::authority::Authority,
        types::{Entry, PeerNode, TypeConfig},
    };

    type LeaderId = openraft::alias::LeaderIdOf<TypeConfig>;

    /// An entry of node 2 in a term.
    fn log_id(term: u64, index: u64) -> LogId {
        LogId::new(LeaderId::new(term, 2), index)
    }

    /// From node 2, which leads in term 3.
    fn request(prev_log_id: Option<LogId>, entries: &[LogId]) -> AppendRequest {
        let entry = |log_id: &LogId| Entry { log_id: *log_id, payload: EntryPayload::Blank };
        AppendRequest {
            vote: Vote::new_committed(3, 2),
            prev_log_id,
            entries: entries.iter().map(entry).collect(),
            leader_commit: None,
        }
    }

    fn meta(last_log_id: Option<LogId>) -> SnapshotMeta {
        SnapshotMeta { last_log_id, ..SnapshotMeta::default() }
    }

    #[test]
    fn entries_that_leave_a_hole_or_come_twice_are_refused() {
        let wrong = |prev, entries: &[LogId]| check_append(&request(prev, entries)).unwrap_err();
        assert_eq!(wrong(None, &[log_id(1, 1)]), RaftRuleViolation::IndexOutOfOrder { index: 1 });
        let prev = Some(log_id(1, 6));
        for index in [0, 6, 8] {
            assert_eq!(
                wrong(prev, &[log_id(1, index)]),
                RaftRuleViolation::IndexOutOfOrder { index }
            );
        }
        let hole = [log_id(1, 7), log_id(1, 9)];
        assert_eq!(wrong(prev, &hole), RaftRuleViolation::IndexOutOfOrder { index: 9 });
        let twice = [log_id(1, 7), log_id(1, 7)];
        assert_eq!(wrong(prev, &twice), RaftRuleViolation::IndexOutOfOrder { index: 7 });
        for (before, index) in [(u64::MAX, 0), (u64::MAX - 1, u64::MAX)] {
            let prev = Some(log_id(1, before));
            assert_eq!(
                wrong(prev, &[log_id(1, index)]),
                RaftRuleViolation::IndexOutOfOrder { index }
            );
        }
    }

    #[test]
    fn entries_of_earlier_leaders_after_later_ones_and_beyond_the_sender_are_refused() {
        let wrong = |prev, entries: &[LogId]| check_append(&request(prev, entries)).unwrap_err();
        let prev = Some(log_id(2, 6));
        assert_eq!(wrong(prev, &[log_id(1, 7)]), RaftRuleViolation::LeaderOutOfOrder { index: 7 });
        let falling = [log_id(3, 7), log_id(2, 8)];
        assert_eq!(wrong(prev, &falling), RaftRuleViolation::LeaderOutOfOrder { index: 8 });
        assert_eq!(wrong(prev, &[log_id(4, 7)]), RaftRuleViolation::NewerThanSender { index: 7 });
        assert_eq!(wrong(Some(log_id(4, 6)), &[]), RaftRuleViolation::NewerThanSender { index: 6 });
        // The same term, another node: leaders are ordered by both.
        let other = LogId::new(LeaderId::new(3, 9), 7);
        assert_eq!(wrong(prev, &[other]), RaftRuleViolation::NewerThanSender { index: 7 });
    }

    #[test]
    fn what_is_committed_here_is_compared_at_the_newest_position_that_both_have() {
        let newest = |prev, entries: &[LogId], committed| {
            newest_committed(&request(prev, entries), log_id(2, committed))
        };
        let entries = [log_id(1, 7), log_id(2, 8), log_id(3, 9)];
        assert_eq!(newest(Some(log_id(1, 6)), &entries, 5), None);
        assert_eq!(newest(Some(log_id(1, 6)), &entries, 6), Some(log_id(1, 6)));
        assert_eq!(newest(Some(log_id(1, 6)), &entries, 8), Some(log_id(2, 8)));
        assert_eq!(newest(Some(log_id(1, 6)), &entries, 20), Some(log_id(3, 9)));
        assert_eq!(newest(None, &[], 20), None);
    }

    #[test]
    fn a_stamp_far_ahead_of_this_nodes_clock_is_refused() {
        let now = UNIX_EPOCH + Duration::from_secs(1_000_000_000);
        let latest = 1_000_000_000_000 + STAMP_AHEAD_MS_MAX;
        let stamped = |stamp_ms| {
            let mut request = request(Some(log_id(1, 6)), &[log_id(1, 7), log_id(1, 8)]);
            let command = Command { format: 1, stamp_ms, ..Command::default() };
            let command = crate::types::Command(command.encode_to_vec().into());
            request.entries[1].payload = EntryPayload::Normal(command);
            check_timestamps(&request, now)
        };
        assert_eq!(stamped(latest + 1), Err(RaftRuleViolation::TimestampTooFarAhead { index: 8 }));
        assert_eq!(stamped(u64::MAX), Err(RaftRuleViolation::TimestampTooFarAhead { index: 8 }));
        assert_eq!(stamped(latest), Ok(()));
        assert_eq!(stamped(0), Ok(()));
    }

    #[test]
    fn a_commit_index_of_another_log_is_refused() {
        let check = |committed| {
            let mut request = request(Some(log_id(1, 6)), &[log_id(2, 7)]);
            request.leader_commit = Some(committed);
            check_append(&request)
        };
        assert_eq!(check(log_id(1, 9)), Err(RaftRuleViolation::InconsistentCommitIndex));
        assert_eq!(check(log_id(3, 5)), Err(RaftRuleViolation::InconsistentCommitIndex));
        assert_eq!(check(log_id(3, 7)), Err(RaftRuleViolation::InconsistentCommitIndex));
        for committed in [log_id(1, 5), log_id(2, 7), log_id(2, 9), log_id(3, 9)] {
            assert_eq!(check(committed), Ok(()), "{committed}");
        }
    }

    #[test]
    fn a_leader_names_the_members_that_there_are() {
        let named = |ids: &[u64]| {
            let nodes: BTreeMap<u64, PeerNode> =
                ids.iter().map(|id| (*id, PeerNode::default())).collect();
            let voters = vec![ids.iter().copied().collect::<BTreeSet<u64>>()];
            openraft::Membership::new(voters, nodes).unwrap()
        };
        let known = KnownMembers::new(Authority::anyone().members);
        let check = |present: &Members, next: &[u64]| {
            check_membership_changes(present, &[(7, &named(next))], &known)
        };
        assert_eq!(check(&Members::default(), &[2]), Ok(()), "the forming of the cluster");
        let present = named(&[1, 2, 3]);
        for others in [&[2][..], &[1, 2], &[1, 2, 3, 4], &[1, 2, 4]] {
            let refused = Err(RaftRuleViolation::UnauthorisedMembership { index: 7 });
            assert_eq!(check(&present, others), refused, "{others:?}");
        }
        assert_eq!(check(&present, &[1, 2, 3]), Ok(()));
        // The same members, of which only one may vote.
        let nodes = present.nodes().map(|(id, node)| (*id, node.clone()));
        let nodes: BTreeMap<u64, PeerNode> = nodes.collect();
        let alone = openraft::Membership::new(vec![BTreeSet::from([1])], nodes).unwrap();
        let refused = check_membership_changes(&present, &[(7, &alone)], &known);
        assert_eq!(refused, Err(RaftRuleViolation::UnauthorisedMembership { index: 7 }));
    }

    #[test]
    fn a_candidate_sends_neither_entries_nor_snapshots() {
        let mut request = request(None, &[]);
        request.vote = Vote::new(3, 2);
        assert_eq!(check_append(&request), Err(RaftRuleViolation::NotElectedLeader));
        assert_eq!(
            check_snapshot(&request.vote, &meta(None), None),
            Err(RaftRuleViolation::NotElectedLeader)
        );
    }

    #[test]
    fn a_term_that_no_elections_lead_to_is_refused() {
        let check = |next| check_term(5, &Vote::new(next, 2));
        let far = TERMS_AHEAD_MAX + 6;
        for term in [far, u64::MAX] {
            assert_eq!(check(term), Err(RaftRuleViolation::TermTooFarAhead { term, known: 5 }));
        }
        for term in [0, 5, far - 1] {
            assert_eq!(check(term), Ok(()));
        }
        assert_eq!(check_term(0, &Vote::new(far, 2)), Ok(()));
    }

    #[test]
    fn memberships_without_a_quorum_that_can_be_called_are_refused() {
        let members = |bytes: &[u8]| -> Members { codec::decode_payload(1, bytes).unwrap() };
        // No set of voters; an empty set.
        for bytes in [&[0, 0][..], &[1, 0, 0]] {
            let mut request = request(None, &[log_id(1, 0)]);
            request.entries[0].payload = EntryPayload::Membership(members(bytes));
            assert_eq!(
                check_append(&request),
                Err(RaftRuleViolation::MembershipWithoutQuorum { index: 0 })
            );
        }
        // Node 7 votes, but has no address. openraft must refuse that, or it would end at each start.
        assert_eq!(
            codec::decode_payload::<Members>(1, &[1, 1, 7, 0]),
            Err(codec::DecodeError::Malformed)
        );
    }

    #[test]
    fn what_leaders_send_is_taken() {
        let first = LogId::new(LeaderId::new(0, 9), 0);
        let grown = [first, log_id(1, 1), log_id(1, 2), log_id(3, 3)];
        for (prev, entries) in [
            (None, &grown[..0]),
            (None, &grown[..1]),
            (None, &grown[..]),
            (Some(grown[0]), &grown[1..]),
            (Some(grown[3]), &grown[..0]),
            (Some(log_id(3, u64::MAX)), &grown[..0]),
        ] {
            let mut request = request(prev, entries);
            assert_eq!(check_append(&request), Ok(()));
            // The log after the last entry of the request, whatever that is.
            request.leader_commit =
                prev.is_none_or(|prev| prev.index < 99).then_some(log_id(9, 99));
            assert_eq!(check_append(&request), Ok(()));
        }
    }

    #[test]
    fn a_snapshot_beyond_its_sender_or_against_what_is_committed_is_refused() {
        let vote = Vote::new_committed(3, 2);
        let check = |last, committed| check_snapshot(&vote, &meta(Some(last)), committed);
        assert_eq!(check(log_id(4, 9), None), Err(RaftRuleViolation::NewerThanSender { index: 9 }));
        let committed = Some(log_id(2, 8));
        for index in [7, 8] {
            assert_eq!(
                check(log_id(3, index), committed),
                Err(RaftRuleViolation::SnapshotContradictsLog { index })
            );
        }
        // Older than the entries here: the library ignores it.
        assert_eq!(check(log_id(2, 8), committed), Ok(()));
        assert_eq!(check(log_id(1, 5), committed), Ok(()));
        assert_eq!(check(log_id(3, 9), committed), Ok(()));
        assert_eq!(check(log_id(3, 9), None), Ok(()));
        assert_eq!(check_snapshot(&vote, &meta(None), committed), Ok(()));
    }
}
