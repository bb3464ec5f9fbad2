//! Lets an application manage its own keys without a second person, if two people have given it the
//! action `strongroom:ManageKeysWithoutApproval` for them (ADR 0121).
//!
//! Only the decisions about aliases, transit's `deletion_allowed` and scheduled deletions call this
//! module, after their usual access checks.

use strongroom_audit::Operation;
use strongroom_operations::DenialKind;
use strongroom_policy::{Key as ConditionKey, WAIVER_ACTION, find_waiving_statement};

use super::{
    AuthenticatedCaller,
    approvals::{ChangeRequest, require_approval},
    rights::{AccessRequest, AccessTarget, CallerPolicies, RequestDetail, permit_by_policies},
    tags::Tags,
};
use crate::{
    decision::{ApprovalStatus, DecisionReader, ReadOutcome, or_return},
    errors::Refusal,
    references::{AliasName, KeyReference},
    rows::{Key, KeyAliases, migration::waiver_hash, read::ReadError, tables::RowId},
};

/// The operation under which simulations and reviews evaluate the waiver, which has none of its own.
pub(crate) const WAIVER_OPERATION: Operation = Operation::ScheduleKeyDeletion;

/// A key that a change affects, and that the waiver must therefore cover.
#[derive(Clone, Copy)]
pub(crate) enum AffectedKey<'a> {
    /// The key is changed, or loses an alias.
    Changed(&'a Key),
    /// The key gets this alias.
    Named(&'a Key, &'a AliasName),
    /// The same transaction creates the key, with this alias and these tags.
    Created(&'a Key, &'a AliasName, &'a Tags),
}

/// Enforces the second-person rule as [`require_approval`] does, except for a caller who has the
/// waiver for all `affected` keys.
pub(crate) fn require_approval_unless_waived(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    request: ChangeRequest,
    affected: &[AffectedKey<'_>],
) -> ReadOutcome<()> {
    // The rehearsal of a plan must not note a waived step as one that needs approval.
    if caller.approval.is_rehearsal() && waive(reader, caller, affected)? {
        return Ok(Ok(()));
    }
    // Otherwise an approval comes first, so that it is used up and can't serve a second time.
    Ok(match require_approval(reader, caller, request)? {
        Err(refusal) if !waive(reader, caller, affected)? => Err(refusal),
        _ => Ok(()),
    })
}

/// Marks the decision as waived if the caller has the waiver for all `affected` keys, and returns
/// whether it has.
fn waive(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    affected: &[AffectedKey<'_>],
) -> Result<bool, ReadError> {
    assert!(!affected.is_empty(), "a change that can be waived affects a key");
    let mut statements = Vec::new();
    for key in affected {
        let Some(statement) = find_waiver(reader, caller, *key)? else { return Ok(false) };
        statements.push(statement);
    }
    statements.dedup();
    reader.set_approval(ApprovalStatus::Waived(statements.join(", and ")));
    Ok(true)
}

/// Returns the statement that waives the second person for a key, in words.
fn find_waiver(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    affected: AffectedKey<'_>,
) -> Result<Option<String>, ReadError> {
    // No policy adds to a fixed role.
    if caller.role_ceiling().is_some() || is_held_back(reader) {
        return Ok(None);
    }
    let (key, new_alias, details) = match affected {
        AffectedKey::Changed(key) => (key, None, Vec::new()),
        AffectedKey::Named(key, alias) => (key, Some(alias), Vec::new()),
        AffectedKey::Created(key, alias, tags) => {
            let tags = tags.pairs().map(|(name, value)| RequestDetail {
                key: ConditionKey::ResourceTag,
                name,
                value: value.into(),
            });
            let aliases = RequestDetail::new(ConditionKey::ResourceAliases, alias.as_str());
            (key, Some(alias), tags.chain([aliases]).collect())
        }
    };
    // A new key's policy needs no approval. If such a key could take a name, the caller alone would
    // choose who can read what is encrypted under that name.
    if new_alias.is_some() && key.has_policy {
        return Ok(None);
    }
    // Somebody else depends on a key that also has an alias outside of the statement.
    let mut aliases = alias_arns(reader, key)?;
    aliases.extend(new_alias.map(|alias| reader.ctx.cluster.alias_arn(alias.as_str())));

    let request =
        AccessRequest { details: &details, ..AccessRequest::new(WAIVER_OPERATION, WAIVER_ACTION) };
    let target = (WAIVER_ACTION, AccessTarget::Key(key));
    CallerPolicies::read(reader, caller)?.evaluate(reader, caller, request, target, |evaluation| {
        find_waiving_statement(&evaluation.request, &aliases, &evaluation.policies)
            .map(|statement| statement.to_string())
    })
}

/// Whether the waiver does not count yet: nodes of the previous release may be running, or nobody
/// has accepted the statements that spelt it out before the migration.
fn is_held_back(reader: &DecisionReader<'_>) -> bool {
    let cluster = reader.ctx.cluster;
    !cluster.is_migrated() || cluster.migration.holds_name(&waiver_hash(reader.ctx.index))
}

/// Returns the ARNs of a key's aliases, all of which a waiver for that key must cover.
pub(crate) fn alias_arns(
    reader: &mut DecisionReader<'_>,
    key: &Key,
) -> Result<Vec<String>, ReadError> {
    let aliases = reader.find::<KeyAliases>(RowId::key(key.id))?;
    let names = aliases.iter().flat_map(|aliases| &aliases.0);
    Ok(names.map(|name| reader.ctx.cluster.alias_arn(name)).collect())
}

/// Checks for a simulation whether the caller has the waiver for the key that `reference` names.
pub(crate) fn simulate_waiver(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    request: AccessRequest<'_>,
    reference: &KeyReference,
    key: Option<&Key>,
) -> ReadOutcome<()> {
    let denied = |kind, problem: &str| {
        let cause = format!("denied: {problem}");
        Ok(Err(Refusal::not_authorised(WAIVER_OPERATION, kind, problem, &cause)))
    };
    if caller.role_ceiling().is_some() {
        return denied(DenialKind::FixedRole, "no fixed role has this action");
    }
    let target = key.map_or(AccessTarget::Missing(reference), AccessTarget::Key);
    or_return!(permit_by_policies(reader, caller, request, target)?.map(drop));
    let problem = if is_held_back(reader) {
        "the upgrade holds this action back: see `strongroom cluster migration`"
    } else if let Some(key) = key
        && find_waiver(reader, caller, AffectedKey::Changed(key))?.is_none()
    {
        "no single statement covers the key and all its aliases"
    } else {
        return Ok(Ok(()));
    };
    denied(DenialKind::NoAllow, problem)
}
