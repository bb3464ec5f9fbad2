//! Divides the queue of pending changes, so that no caller can fill it for the others, and lets an
//! approver reject all changes of one author.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_audit::Operation;
use strongroom_base::{ChangeId, PrincipalId, limits};
use strongroom_policy::Team;

use super::{
    AuthenticatedCaller,
    approvals::deletions_of_change,
    principals::PrincipalReference,
    rights::permit_on_account,
    teams::{stored_path, team_of_path},
};
use crate::{
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    errors::{QuotaKind, Refusal},
    events::{EventDraft, facts},
    rows::{
        PendingChange, PendingChanges, PrincipalKind,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// A part of the queue that has a limit. A change counts towards each one that it belongs to.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum QueueShare {
    /// The changes of one user, or of one subject of an identity provider, in whichever session.
    Person(PrincipalId),
    /// The changes of all sessions of the role with this name. One workload can have many subjects.
    Role(String),
    /// The changes of all members of the team with this name.
    Team(String),
    /// The changes of all teams and KMIP clients, which must leave room for administrators.
    Delegated,
    /// The whole queue.
    All,
}

impl QueueShare {
    /// Returns how many changes the share has room for, and the quota that a further one exceeds.
    fn limit(&self) -> (usize, QuotaKind) {
        match self {
            Self::Person(_) => {
                (limits::PENDING_CHANGES_OF_PERSON_MAX, QuotaKind::OwnPendingChanges)
            }
            Self::Role(_) => (limits::PENDING_CHANGES_OF_ROLE_MAX, QuotaKind::OwnPendingChanges),
            Self::Team(_) => {
                (limits::PENDING_CHANGES_OF_TEAM_MAX, QuotaKind::ShareOfPendingChanges)
            }
            Self::Delegated => (limits::PENDING_CHANGES_MAX / 2, QuotaKind::ShareOfPendingChanges),
            Self::All => (limits::PENDING_CHANGES_MAX, QuotaKind::PendingChanges),
        }
    }

    /// Returns the shares of a change that `person` has requested as `arn`, the narrowest first.
    fn of_change(
        person: PrincipalId,
        arn: &str,
        team: Option<Team>,
        operation: Operation,
    ) -> impl Iterator<Item = Self> + use<> {
        let is_delegated = team.is_some() || operation.is_kmip_operation();
        let shares = [
            Some(Self::Person(person)),
            role_of_session(arn).map(|role| Self::Role(role.to_owned())),
            team.map(|team| Self::Team(team.name().to_owned())),
            is_delegated.then_some(Self::Delegated),
            Some(Self::All),
        ];
        shares.into_iter().flatten()
    }
}

/// Returns the name of the role if this is the ARN of a session.
fn role_of_session(arn: &str) -> Option<&str> {
    Some(arn.split_once(":assumed-role/")?.1.split_once('/')?.0)
}

/// Reads the changes of the list that have not expired.
fn read_unexpired(
    reader: &mut DecisionReader<'_>,
    pending_list: &PendingChanges,
) -> Result<Vec<(ChangeId, FoundRow<PendingChange>)>, ReadError> {
    let now = reader.ctx.latest_time();
    let mut changes = Vec::new();
    for (id, _) in pending_list.0.iter().filter(|(_, expires)| **expires > now) {
        let change = reader.find::<PendingChange>(RowId::change(*id))?;
        changes.extend(change.map(|change| (*id, change)));
    }
    Ok(changes)
}

/// Counts the changes in each share. Their rows enter no read set, because a decision that has read
/// the list is superseded by every new change anyway.
fn count_by_share(
    ctx: &DecisionContext<'_>,
    pending_list: &PendingChanges,
) -> Result<BTreeMap<QueueShare, usize>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let mut counts = BTreeMap::new();
    for (_, change) in read_unexpired(&mut reader, pending_list)? {
        let arn = &change.requester_arn;
        // A session's ARN has no path, so a team's sessions are recognised by the role's name.
        let named_team =
            role_of_session(arn).map_or_else(|| Team::from_arn(arn), Team::from_prefixed_name);
        let team = match named_team {
            Some(team) => team_of_path(&mut reader, stored_path(&team.path()))?,
            None => None,
        };
        for share in QueueShare::of_change(change.requested_by, arn, team, change.operation) {
            // A large plan takes several places, so that the list of all changes fits one response.
            *counts.entry(share).or_insert(0) += change.step_rows.max(1) as usize;
        }
    }
    Ok(counts)
}

/// Checks that the queue has room for a further change of `person`, who calls as `requester`.
pub(super) fn require_room(
    reader: &mut DecisionReader<'_>,
    (requester, person): (&AuthenticatedCaller, PrincipalId),
    operation: Operation,
    pending_list: &PendingChanges,
) -> ReadOutcome<()> {
    let counts = count_by_share(reader.ctx, pending_list)?;
    let team = team_of_path(reader, &requester.principal.path)?;
    let arn = requester.arn(reader.ctx.cluster);
    let exceeded = QueueShare::of_change(person, &arn, team, operation).find_map(|share| {
        let (max, quota) = share.limit();
        counts.get(&share).is_some_and(|count| *count >= max).then_some(quota)
    });
    Ok(exceeded.map_or(Ok(()), |quota| Err(Refusal::LimitExceeded(quota))))
}

/// Checks that the queue has room for a request to turn the rule off.
///
/// Such requests have places of their own. A person has only one, so these are full only if many
/// people want the same, and then any of their requests can be approved.
pub(super) fn require_room_to_turn_rule_off(pending_list: &PendingChanges) -> Result<(), Refusal> {
    let max = limits::PENDING_CHANGES_MAX + limits::PENDING_CHANGES_RESERVED;
    if pending_list.0.len() < max {
        Ok(())
    } else {
        Err(Refusal::LimitExceeded(QuotaKind::PendingChanges))
    }
}

/// Returns whether somebody's next change would be refused because a share of the queue is used up.
pub fn is_any_share_used_up(ctx: &DecisionContext<'_>) -> Result<bool, ReadError> {
    let pending_list =
        DecisionReader::for_cluster(ctx).find::<PendingChanges>(RowId::singleton())?;
    let Some(pending_list) = pending_list else { return Ok(false) };
    let counts = count_by_share(ctx, &pending_list)?;
    Ok(counts.iter().any(|(share, count)| *count >= share.limit().0))
}

/// Removes all pending changes of one author, approved or not, and returns their ids.
///
/// `author` is a user with its sessions, a role with all its sessions, or an ARN as the list of
/// changes shows it. An ARN also finds a deleted user, and the person behind a session.
pub fn reject_changes_of_author(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    author: &PrincipalReference,
) -> Result<DecisionOutcome<Vec<ChangeId>>, ReadError> {
    const OPERATION: Operation = Operation::RejectChange;
    let event = EventDraft::by_caller(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, OPERATION)?);
    let pending_list = reader.find::<PendingChanges>(RowId::singleton())?;
    let mut pending_list = pending_list.as_deref().cloned().unwrap_or_default();
    let changes = read_unexpired(&mut reader, &pending_list)?;

    let principal = reader.principal(author)?;
    let role = principal.as_deref().filter(|principal| principal.kind == PrincipalKind::Role);
    let mut people = BTreeSet::from_iter(principal.as_ref().map(|principal| principal.id));
    if let PrincipalReference::Arn(arn) = author {
        let with_arn = changes.iter().filter(|(_, change)| change.requester_arn == **arn);
        people.extend(with_arn.map(|(_, change)| change.requested_by));
    }
    if people.is_empty() {
        return Ok(reader.refuse(event, Refusal::PrincipalNotFound));
    }
    let is_of_author = |change: &PendingChange| {
        people.contains(&change.requested_by)
            || role.is_some_and(|role| role_of_session(&change.requester_arn) == Some(&role.name))
    };
    let rejected = changes.iter().filter(|(_, change)| is_of_author(change));
    let rejected = Vec::from_iter(rejected.map(|(id, _)| *id));
    if rejected.is_empty() {
        return Ok(reader.allow(proof, event, rejected));
    }

    let mut deletions = Vec::new();
    for id in &rejected {
        pending_list.0.remove(id);
        deletions.extend(deletions_of_change(&mut reader, *id)?);
    }
    let mut writer = reader.finish_reading(proof);
    for deletion in deletions {
        writer.delete(deletion.table, deletion.id);
    }
    writer.put(RowId::singleton(), pending_list);
    let ids = Vec::from_iter(rejected.iter().map(ToString::to_string)).join(", ");
    let event = event.fact(facts::count(rejected.len() as u64)).parameter("rejected", &ids);
    Ok(writer.allow(event, rejected))
}
