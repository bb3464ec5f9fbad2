//! Reuse of the names of deleted users and roles (ADR 0075).
//!
//! Each reuse starts a new *name generation*. A key policy, trust policy, bucket policy or grant
//! stores the generation in which it was written, and allows nothing to a principal that took over
//! a name later.

use std::collections::BTreeMap;

use strongroom_policy::{PolicyDocument, with_principal_ids};

use crate::{
    access::principals::{PrincipalName, PrincipalReference},
    decision::{DecisionReader, ReadOutcome},
    decision_context::DecisionContext,
    errors::Refusal,
    rows::{
        NameGeneration, Principal, PrincipalKind,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// The key of the only tag that a deleted principal's row can have. Its value is the owner of the
/// file that pruned the principal.
pub(crate) const PRUNED_BY_TAG: &str = "pruned_by";

/// Turns `PrincipalNotFound` into `PrincipalGone` if the name belonged to a deleted principal, or
/// into `PrincipalIsRole`. Commands that create missing principals rely on this distinction.
pub(crate) fn report_if_deleted<T>(
    reader: &mut DecisionReader<'_>,
    reference: &PrincipalReference,
    found: Result<T, Refusal>,
) -> ReadOutcome<T> {
    if !matches!(found, Err(Refusal::PrincipalNotFound)) {
        return Ok(found);
    }
    if let PrincipalReference::Name(name) = reference
        && is_name_of_role(reader, name)?
        && reader.principal_by_name(PrincipalKind::User, name)?.is_none()
    {
        return Ok(Err(Refusal::PrincipalIsRole));
    }
    let holder = match reference {
        PrincipalReference::Name(name) => reader.principal_by_name(PrincipalKind::User, name)?,
        PrincipalReference::Role(name) => reader.principal_by_name(PrincipalKind::Role, name)?,
        PrincipalReference::Id(_) | PrincipalReference::Arn(_) => None,
    };
    Ok(match holder.filter(|holder| holder.deleted) {
        Some(holder) => Err(Refusal::PrincipalGone {
            pruned_by: holder.tags.get(PRUNED_BY_TAG).map(|owner| owner.as_str().into()),
        }),
        None => found,
    })
}

/// Returns whether a role that is not deleted has this name.
pub(crate) fn is_name_of_role(
    reader: &mut DecisionReader<'_>,
    name: &PrincipalName,
) -> Result<bool, ReadError> {
    Ok(reader.principal_by_name(PrincipalKind::Role, name)?.is_some_and(|role| !role.deleted))
}

/// Returns the current name generation, to store with a new policy or grant. It is 0 until a name
/// is first reused.
pub(crate) fn name_generation(reader: &mut DecisionReader<'_>) -> Result<u64, ReadError> {
    Ok(reader.find::<NameGeneration>(RowId::singleton())?.map_or(0, |row| row.generation))
}

/// Returns the generation that starts when a name is reused. It is at least the cluster time,
/// because bucket policies survive a restore, which would roll a plain counter back.
pub(crate) fn next_name_generation(reader: &mut DecisionReader<'_>) -> Result<u64, ReadError> {
    Ok((name_generation(reader)? + 1).max(reader.ctx.cluster_time.0))
}

/// Returns the most recent principal, even a deleted one, with the name in this user, role or
/// session ARN.
pub(crate) fn latest_holder_of_name(
    reader: &mut DecisionReader<'_>,
    arn: &str,
) -> Result<Option<FoundRow<Principal>>, ReadError> {
    let cluster = reader.ctx.cluster;
    let session_arn_prefix =
        format!("arn:{}:sts::{}:assumed-role/", cluster.partition.as_str(), cluster.account);
    let (kind, name) = if let Some(rest) = arn.strip_prefix(&session_arn_prefix) {
        (PrincipalKind::Role, rest.split('/').next())
    } else if arn.starts_with(&cluster.identity_arn("role/")) {
        (PrincipalKind::Role, arn.rsplit('/').next())
    } else if arn.starts_with(&cluster.identity_arn("user/")) {
        (PrincipalKind::User, arn.rsplit('/').next())
    } else {
        return Ok(None);
    };
    match PrincipalName::new("", name.unwrap_or_default()) {
        Ok(name) => reader.principal_by_name(kind, &name),
        Err(_) => Ok(None),
    }
}

/// Returns the principal that had the name before this one. Deleted principals never change, so the
/// row stays out of the read set.
pub(crate) fn find_predecessor(
    ctx: &DecisionContext<'_>,
    principal: &Principal,
) -> Result<Option<FoundRow<Principal>>, ReadError> {
    principal
        .predecessor
        .map(|id| DecisionReader::for_cluster(ctx).must_find(RowId::principal(id)))
        .transpose()
}

/// Returns the id to display instead of `arn` in a document written in `generation`, if the
/// principal that the ARN meant then has been deleted.
pub(crate) fn former_holder_id(
    ctx: &DecisionContext<'_>,
    arn: &str,
    generation: u64,
) -> Result<Option<String>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let Some(mut holder) = latest_holder_of_name(&mut reader, arn)? else { return Ok(None) };
    if holder.name_generation <= generation && !holder.deleted {
        return Ok(None);
    }
    while holder.name_generation > generation
        && let Some(earlier) = find_predecessor(ctx, &holder)?
    {
        holder = earlier;
    }
    Ok(Some(holder.id.to_string()))
}

/// Returns a policy's text for display, with the ARNs of deleted principals replaced by their ids.
/// `generation` is the name generation in which the policy was written.
pub(crate) fn document_for_display(
    ctx: &DecisionContext<'_>,
    text: &str,
    document: &PolicyDocument,
    generation: u64,
) -> Result<String, ReadError> {
    let mut ids = BTreeMap::new();
    for arn in document.principal_arns() {
        ids.extend(former_holder_id(ctx, arn, generation)?.map(|id| (arn, id)));
    }
    Ok(if ids.is_empty() { text.to_owned() } else { with_principal_ids(text, &ids) })
}
