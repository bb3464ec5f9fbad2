//! Recognises the pending changes that name an end state, so that completing one ends like the task
//! that asked for it. The cluster keeps only their requests.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_operations::Operation;
use strongroom_policy::{Team, TeamBoundary};

use super::{EndState, Holders, KeyAccess, holder_of};
use crate::{Calls, changes::part, optional::Optional, pages::list_all, teams, v1::*};

/// Returns the end state of a change that takes operations out of a user's grants, or that ends the
/// sharing of a key. Call it before the change is completed.
///
/// # Errors
///
/// Fails if it can be such a change, but what it replaces can't be read.
pub async fn end_state_of_change<C: Calls>(
    calls: &C,
    change: &PendingChange,
) -> Result<Option<EndState>, C::Error> {
    let calls = &Optional(calls);
    let access = match Team::from_policy_name(part(change, "policy")) {
        Some(team) if change.operation == Operation::PutPolicy.name() => {
            let policy = teams::fetch_team_policy(calls, &team).await?;
            unshared_access(team, &policy, part(change, "document"))
        }
        _ => disallowed_access(calls, &change.steps).await?,
    };
    Ok(access.map(EndState::NoAccess))
}

/// Returns what a team loses if `document` replaces its policy, if that is a share of one key.
fn unshared_access(team: Team, policy: &Policy, document: &str) -> Option<KeyAccess> {
    let shares = |document: &str| TeamBoundary::new(&team, &policy.arn, document).shares().ok();
    let (before, after) = (shares(&policy.document)?, shares(document)?);
    let mut reduced = before.into_iter().filter_map(|(key_id, actions)| match after.get(&key_id) {
        // `team unshare` without operations ends the whole share.
        None => Some((key_id, None)),
        // `team share` can replace one operation by another.
        Some(kept) => {
            (kept.is_subset(&actions) && *kept != actions).then(|| (key_id, Some(&actions - kept)))
        }
    });
    let (key_id, actions) = reduced.next().filter(|_| reduced.next().is_none())?;
    Some(KeyAccess { key_id, holders: Holders::Team(team), actions, context: BTreeMap::new() })
}

fn step_part<'a>(step: &'a PendingStep, name: &str) -> &'a str {
    step.parts.iter().find(|part| part.name == name).map_or("", |part| &part.value)
}

/// Returns what a grantee loses by a plan that only replaces its grants on one key by narrower ones.
async fn disallowed_access<C: Calls>(
    calls: &C,
    steps: &[PendingStep],
) -> Result<Option<KeyAccess>, C::Error> {
    let of = |operation: Operation| {
        Vec::from_iter(steps.iter().filter(|step| step.operation == operation.name()))
    };
    let (created, revoked) = (of(Operation::CreateGrant), of(Operation::RevokeGrant));
    let (Some(creation), Some(revocation)) = (created.first(), revoked.first()) else {
        return Ok(None);
    };
    if created.len() + revoked.len() != steps.len() {
        return Ok(None);
    }
    let (key_id, grantee) = (step_part(revocation, "key_id"), step_part(creation, "grantee"));
    let request = ListGrantsRequest {
        key_id: key_id.to_owned(),
        grantee_principal: grantee.to_owned(),
        ..<_>::default()
    };
    let is_revoked = |grant: &GrantListEntry| {
        revoked.iter().any(|step| step_part(step, "grant_id") == grant.grant_id)
    };
    let (ending, staying): (Vec<_>, Vec<_>) =
        list_all(calls, request).await?.into_iter().partition(is_revoked);

    let kept = BTreeSet::from_iter(
        created.iter().flat_map(|step| step_part(step, "operations").split(", ")),
    );
    let granted = ending.iter().flat_map(|grant| &grant.operations);
    let taken = BTreeSet::from_iter(granted.filter(|operation| !kept.contains(operation.as_str())));
    // If the plan spares a grant with such an operation, it has selected by the encryption context.
    let is_selective = staying
        .iter()
        .flat_map(|grant| &grant.operations)
        .any(|operation| taken.contains(operation));
    let constraints =
        ending.first().filter(|_| is_selective).and_then(|grant| grant.constraints.clone());
    Ok(holder_of(grantee).filter(|_| !taken.is_empty()).map(|holder| KeyAccess {
        key_id: key_id.to_owned(),
        holders: Holders::One(holder),
        actions: Some(taken.iter().map(|operation| format!("kms:{operation}")).collect()),
        context: constraints.unwrap_or_default().encryption_context_subset,
    }))
}
