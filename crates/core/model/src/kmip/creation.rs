//! Creates the objects of KMIP clients. Each result is the payload of the KMIP response.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, PrincipalId, limits};
use strongroom_crypto::{Entropy, SecretBytes};
use strongroom_kmip::{KmipFailureCause, NewKmipObject, PayloadBudget, Rekey, TtlvItem};

use super::{
    KmipRowChanges,
    client::{find_own_object, require_enabled, unique_identifier_item},
    now_seconds,
};
use crate::{
    access::{AuthenticatedCaller, rights::permit_on_account},
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse, or_return},
    decision_context::DecisionContext,
    errors::Refusal,
    events::EventDraft,
    fresh::fresh_id,
    rows::{KmipObject, KmipSecret, read::ReadError},
};

/// Creates a KMIP object for the caller, by `Create` or `Register`.
pub fn create_object(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    new: &NewKmipObject,
    payload_budget: PayloadBudget,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<Vec<TtlvItem>>, ReadError> {
    let operation = if new.is_registered { Operation::KmipRegister } else { Operation::KmipCreate };
    let event = EventDraft::by_caller(caller, operation);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);

    let (object, secret) = new_object_rows(new, caller.principal_id(), now_seconds(ctx), entropy);
    let mut payload = Vec::from_iter((!new.is_registered).then(|| new.metadata.type_item()));
    payload.push(unique_identifier_item(object.id));
    or_refuse!(reader, event, payload_budget.require_fits(&payload).map_err(Refusal::from));
    let change = or_refuse!(
        reader,
        event,
        add_new_object(KmipRowChanges::default(), &mut reader, &object, secret)?
    );

    let mut writer = reader.finish_reading(proof);
    change.write(&mut writer);
    Ok(writer.allow(object.add_to_event(event), payload))
}

/// Performs KMIP's `Re-key`. It creates one object and changes another, so it needs both
/// permissions and records two audit events.
pub fn rekey(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    id: Option<KeyId>,
    request: &Rekey,
    payload_budget: PayloadBudget,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<Vec<TtlvItem>>, ReadError> {
    let event = EventDraft::by_caller(caller, Operation::KmipCreate);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof =
        or_refuse!(reader, event, permit_on_account(&mut reader, caller, Operation::KmipCreate)?);
    or_refuse!(reader, event, permit_on_account(&mut reader, caller, Operation::KmipSetAttribute)?);
    let old = or_refuse!(
        reader,
        event,
        find_own_object(&mut reader, caller, id)?.and_then(require_enabled)
    );
    let event = event.parameter("replaces", &old.id.to_string());

    let new = request.replacement(&old.content, &old.id.to_string(), now_seconds(ctx));
    let new = or_refuse!(reader, event, new.map_err(Refusal::from));
    let (object, secret) = new_object_rows(&new, old.owner, now_seconds(ctx), entropy);
    let payload = vec![unique_identifier_item(object.id)];
    or_refuse!(reader, event, payload_budget.require_fits(&payload).map_err(Refusal::from));

    let content = old.content.replaced_by(&object.id.to_string(), now_seconds(ctx));
    let content = or_refuse!(reader, event, content.map_err(Refusal::from));
    let replaced = KmipObject { content, ..KmipObject::clone(&old) };
    let change =
        or_refuse!(reader, event, KmipRowChanges::prepare(&mut reader, Some(&old), replaced)?);
    let change = or_refuse!(reader, event, add_new_object(change, &mut reader, &object, secret)?);

    let mut writer = reader.finish_reading(proof);
    change.write(&mut writer);
    let mut decided = writer.allow(object.add_to_event(event), payload);
    let old_object_event =
        EventDraft::by_caller(caller, Operation::KmipSetAttribute).parameter("change", "re-key");
    decided.decision.additional_events.push(old.add_to_event(old_object_event));
    Ok(decided)
}

/// Builds the metadata and secret rows of a new KMIP object. Generates the secret, unless the
/// client registered its own.
fn new_object_rows(
    new: &NewKmipObject,
    owner: PrincipalId,
    now: i64,
    entropy: &mut dyn Entropy,
) -> (KmipObject, KmipSecret) {
    let id = KeyId::from_random(fresh_id(entropy));
    let (content, secret) = if new.is_registered {
        (new.metadata.created_at(now), SecretBytes::copy_from(&new.secret))
    } else {
        (
            new.metadata.generated_at(now),
            SecretBytes::init_with(new.secret.len(), |key| entropy.fill(key)),
        )
    };
    (
        KmipObject {
            id,
            owner,
            content,
            disabled: false,
            deletion: None,
            withdrawal: None,
            restoration: None,
            exposed: false,
        },
        KmipSecret(secret),
    )
}

/// Adds the rows of a new KMIP object to `change`. Refuses if its owner would have too many
/// objects.
pub(super) fn add_new_object(
    change: KmipRowChanges,
    reader: &mut DecisionReader<'_>,
    object: &KmipObject,
    secret: KmipSecret,
) -> ReadOutcome<KmipRowChanges> {
    let mut change = or_return!(change.with_object(reader, None, object.clone())?);
    if change.adjust_count(reader, object.owner, 1)? > limits::KMIP_OBJECTS_MAX {
        let message = format!(
            "a user can have {} objects, including destroyed ones that are not deleted yet",
            limits::KMIP_OBJECTS_MAX
        );
        return Ok(Err(KmipFailureCause::Limit.because(message).into()));
    }
    change.set(reader, object.row_id(), Some(secret))?;
    Ok(Ok(change))
}
