//! Adds, removes and lists the tags of keys.

use strongroom_audit::Operation;

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessRequest, read_key_if_permitted},
        tags::{TagKeys, Tags},
        waiver::{AffectedKey, require_approval_unless_waived},
    },
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    errors::{QuotaKind, Refusal},
    events::EventDraft,
    keys::key_for_management,
    precondition::ReplacedDigest,
    references::KeyReference,
    rows::{KeyTags, read::ReadError, tables::RowId},
};

/// Adds tags to a key, replacing the values of existing tag keys. Idempotent.
///
/// If `replaced` is given, the present tags with these tag keys must have that digest.
pub fn tag_resource(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
    tags: &Tags,
    replaced: Option<&ReplacedDigest>,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = tags.add_to_event(EventDraft::by_caller(caller, Operation::TagResource));
    let access_request =
        AccessRequest { details: &tags.details(), ..Operation::TagResource.into() };
    change_key_tags(ctx, caller, access_request, reference, event, |present| {
        if let Some(replaced) = replaced {
            let requested = KeyTags::default().with(tags);
            let named_in_request = |tags: &KeyTags| {
                let named = tags.0.iter().filter(|(key, _)| requested.0.contains_key(*key));
                Vec::from_iter(named.map(|(key, value)| format!("{key}={value}")))
            };
            replaced.check("the tag", &named_in_request(present), &named_in_request(&requested))?;
        }
        Ok((present.with(tags), replaced))
    })
}

/// Removes tags from a key. Tag keys that it doesn't have are ignored.
pub fn untag_resource(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
    keys: &TagKeys,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = keys.add_to_event(EventDraft::by_caller(caller, Operation::UntagResource));
    let access_request =
        AccessRequest { details: &keys.details(), ..Operation::UntagResource.into() };
    change_key_tags(ctx, caller, access_request, reference, event, |present| {
        Ok((KeyTags(keys.removed_from(&present.0)), None))
    })
}

/// Decides `TagResource` or `UntagResource`: applies `change` to a key's tags, subject to the tag
/// limits and to approval. `change` returns the new tags, and the precondition that it has checked.
fn change_key_tags<'a>(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    reference: &KeyReference,
    event: EventDraft,
    change: impl FnOnce(&KeyTags) -> Result<(KeyTags, Option<&'a ReplacedDigest>), Refusal>,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = event.key(reference.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (key, proof) = or_refuse!(
        reader,
        event,
        key_for_management(&mut reader, caller, access_request, reference)?
    );
    let row = RowId::key(key.id);
    let present = reader.find::<KeyTags>(row)?;
    let present = present.as_deref().cloned().unwrap_or_default();
    let (changed, replaced) = or_refuse!(reader, event, change(&present));
    if changed == present {
        return Ok(reader.allow(proof, event, ()));
    }
    if !changed.is_within_limits() {
        return Ok(reader.refuse(event, Refusal::LimitExceeded(QuotaKind::Tags)));
    }
    let request = ChangeRequest::new(access_request.operation)
        .with("key", ctx.cluster.key_arn(key.id))
        .with_tags(&changed.0)
        .with_each(ReplacedDigest::FIELD, replaced.map(ReplacedDigest::as_str));
    let approval = if sets_only_deletion_allowed(&present, &changed) {
        require_approval_unless_waived(&mut reader, caller, request, &[AffectedKey::Changed(&key)])?
    } else {
        require_approval(&mut reader, caller, request)?
    };
    or_refuse!(reader, event, approval);
    let mut writer = reader.finish_reading(proof);
    writer.put(row, changed);
    Ok(writer.allow(event, ()))
}

/// Whether a change of tags only sets transit's `deletion_allowed`. Every other tag can give access.
pub(super) fn sets_only_deletion_allowed(present: &KeyTags, changed: &KeyTags) -> bool {
    const NAME: &str = "deletion_allowed";
    let is_other = |(name, _): &(&String, &String)| *name != NAME;
    changed.0.get(NAME).is_some_and(|value| value.parse::<bool>().is_ok())
        && present.0.iter().filter(is_other).eq(changed.0.iter().filter(is_other))
}

/// Returns a key's tags, sorted by tag key.
pub fn list_resource_tags(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> ReadOutcome<KeyTags> {
    read_key_if_permitted(ctx, caller, Operation::ListResourceTags, reference, |reader, key| {
        let tags = reader.find::<KeyTags>(RowId::key(key.id))?;
        Ok(Ok(tags.as_deref().cloned().unwrap_or_default()))
    })
}
