//! A KMIP client's operations on its own objects. Each result is the payload of the KMIP response.

use std::ops::Deref;

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_crypto::{Entropy, kmip as aes};
use strongroom_kmip::{
    CipherMode, CipherRequest, KmipFailure, KmipFailureCause, KmipObjectAction, KmipObjectEdit,
    PayloadBudget, TtlvItem, TtlvTag,
};

use super::{KmipRowChanges, kmip_object_not_found, now_seconds};
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::permit_on_account,
    },
    decision::{DecisionOutcome, DecisionReader, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    errors::Refusal,
    events::{EventDraft, facts},
    hold,
    rows::{
        KmipObject, KmipSecret, KmipWithdrawal,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// Builds the Unique Identifier field with which a KMIP response names an object.
pub(super) fn unique_identifier_item(id: KeyId) -> TtlvItem {
    TtlvTag::UNIQUE_IDENTIFIER.text(&id.to_string())
}

/// Finds one of the caller's KMIP objects, unless it is destroyed.
pub(super) fn find_own_object(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    id: Option<KeyId>,
) -> ReadOutcome<FoundRow<KmipObject>> {
    let found = find_own_object_even_if_withdrawn(reader, caller, id)?;
    Ok(found.ok().filter(|it| !it.is_destroyed()).ok_or_else(kmip_object_not_found))
}

/// Finds one of the caller's KMIP objects, including one whose `Destroy` is still pending approval.
fn find_own_object_even_if_withdrawn(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    id: Option<KeyId>,
) -> ReadOutcome<FoundRow<KmipObject>> {
    let found = id
        .map(|id| reader.find::<KmipObject>(RowId::kmip(caller.principal_id(), id)))
        .transpose()?
        .flatten();
    Ok(found.filter(|it| it.deletion.is_none()).ok_or_else(kmip_object_not_found))
}

/// Refuses a KMIP object that an administrator has disabled.
pub(super) fn require_enabled<T: Deref<Target = KmipObject>>(object: T) -> Result<T, Refusal> {
    if object.disabled {
        return Err(KmipFailureCause::Disabled
            .because("an administrator has disabled the object")
            .into());
    }
    Ok(object)
}

/// Returns the operation under which a KMIP request on an object is authorised and audited.
#[must_use]
pub fn operation_of(action: &KmipObjectAction) -> Operation {
    match action {
        KmipObjectAction::Get(_) => Operation::KmipGet,
        KmipObjectAction::Cipher(cipher) if cipher.encrypts => Operation::KmipEncrypt,
        KmipObjectAction::Cipher(_) => Operation::KmipDecrypt,
        KmipObjectAction::Edit(KmipObjectEdit::Activate) => Operation::KmipActivate,
        KmipObjectAction::Edit(KmipObjectEdit::Revoke { .. }) => Operation::KmipRevoke,
        KmipObjectAction::Edit(_) => Operation::KmipSetAttribute,
        KmipObjectAction::Destroy => Operation::KmipDestroy,
    }
}

/// Performs a KMIP operation on one of the caller's objects: `Get`, `Encrypt`, `Decrypt`, an edit,
/// or `Destroy`. For `Destroy`, `ctx.cluster_time` must be current.
pub fn perform_object_operation(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    id: Option<KeyId>,
    action: &KmipObjectAction,
    payload_budget: PayloadBudget,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<Vec<TtlvItem>>, ReadError> {
    let operation = operation_of(action);
    let (mut event, mut reader) =
        (EventDraft::by_caller(caller, operation), DecisionReader::for_caller(ctx, caller));
    let found = match action {
        // A client can complete an approved deletion by sending `Destroy` again.
        KmipObjectAction::Destroy => find_own_object_even_if_withdrawn(&mut reader, caller, id)?,
        _ => find_own_object(&mut reader, caller, id)?,
    };
    // The event names the id only if it is the caller's own object. Otherwise it could be a key's
    // id, and the caller could add events to that key's audit trail.
    if let Ok(object) = &found {
        event = object.add_to_event(event);
    }
    if let KmipObjectAction::Edit(edit) = action {
        event = event.parameter("change", &edit.summary());
    }
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    let object = or_refuse!(reader, event, found.and_then(require_enabled));
    let makes_something = matches!(operation, Operation::KmipGet | Operation::KmipEncrypt);
    if makes_something && hold::is_object_held(ctx, &object)? {
        return Ok(reader.refuse(event, Refusal::MaterialHeld { key: object.id }));
    }
    if matches!(action, KmipObjectAction::Destroy) {
        or_refuse!(reader, event, ctx.period_start());
    }
    let (content, now, id) = (&object.content, now_seconds(ctx), unique_identifier_item(object.id));
    let mut secret = || reader.must_find::<KmipSecret>(object.row_id());
    let done = match action {
        KmipObjectAction::Get(format) => content
            .expose(secret()?.0.expose(), *format)
            .map(|it| (None, vec![content.type_item(), id, it])),
        KmipObjectAction::Cipher(cipher) => {
            let key = secret()?;
            let done = cipher
                .resolve_mode(content, key.0.expose(), (ctx.latest_time().0 / 1000).cast_signed())
                .and_then(|mode| run_kmip_cipher(cipher, mode, key.0.expose(), entropy));
            done.map(|items| (None, [id].into_iter().chain(items).collect()))
        }
        KmipObjectAction::Edit(edit) => content.with_edit(edit, now).map(|(content, shown)| {
            (
                Some(KmipObject { content, ..KmipObject::clone(&object) }),
                [id].into_iter().chain(shown).collect(),
            )
        }),
        KmipObjectAction::Destroy => content
            .require_destroyable(now)
            .map(|()| (Some(object.with_deletion_scheduled(ctx)), vec![id])),
    };
    let done = done.and_then(|(after, payload)| {
        payload_budget.require_fits(&payload).map(|()| (after, payload))
    });
    let (after, payload) = match done {
        Ok((Some(after), payload)) => (after, payload),
        Ok((None, payload)) => return Ok(reader.allow(proof, event, payload)),
        Err(failure) => return Ok(reader.refuse(event, failure.into())),
    };
    let after = match action {
        KmipObjectAction::Destroy => {
            or_refuse!(reader, event, destroy_or_withdraw(&mut reader, caller, after)?)
        }
        _ => after,
    };
    if let Some(deletion) = after.deletion {
        event = event.fact(facts::due(deletion.date));
    }
    if let Some(change) = after.withdrawal.and_then(|withdrawal| withdrawal.change) {
        event = event.fact(facts::change(change));
    }
    let change =
        or_refuse!(reader, event, KmipRowChanges::prepare(&mut reader, Some(&object), after)?);
    let mut writer = reader.finish_reading(proof);
    change.write(&mut writer);
    Ok(writer.allow(event, payload))
}

/// Returns `destroyed` if no approval is needed or it was given. Otherwise the object is withdrawn
/// from the client until approval, because some clients never retry their `Destroy`.
fn destroy_or_withdraw(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    destroyed: KmipObject,
) -> ReadOutcome<KmipObject> {
    let request = ChangeRequest::new(Operation::KmipDestroy)
        .with("user", &caller.principal.name)
        .with("object", destroyed.id)
        .with("names", Vec::from_iter(destroyed.content.names()).join(", "));
    Ok(match require_approval(reader, caller, request)? {
        Ok(()) => Ok(destroyed),
        Err(Refusal::ApprovalRequired { .. } | Refusal::LimitExceeded(_)) => {
            let withdrawal = Some(KmipWithdrawal { change: reader.defer_approval() });
            Ok(KmipObject { deletion: None, withdrawal, ..destroyed })
        }
        Err(refusal) => Err(refusal),
    })
}

/// Performs KMIP's `Encrypt` or `Decrypt` with AES-GCM or AES-CBC, and returns the response's
/// fields. Draws an IV if the request has none.
fn run_kmip_cipher(
    cipher: &CipherRequest,
    mode: CipherMode,
    key: &[u8],
    entropy: &mut dyn Entropy,
) -> Result<Vec<TtlvItem>, KmipFailure> {
    let CipherRequest { data, associated_data, tag, .. } = cipher;
    let (mut iv, pads) = (cipher.iv.clone(), mode == CipherMode::PaddedCbc);
    let generated_iv = iv.is_empty().then(|| {
        iv.resize(mode.iv_bytes(), 0);
        entropy.fill(&mut iv);
        TtlvTag::IV_COUNTER_NONCE.bytes(&iv)
    });
    let done = match (mode, cipher.encrypts) {
        (CipherMode::Gcm, true) => {
            aes::encrypt_gcm(key, &iv, associated_data, data).map(|(data, tag)| (data, Some(tag)))
        }
        (CipherMode::Gcm, false) => {
            aes::decrypt_gcm(key, &iv, associated_data, data, tag).map(|data| (data, None))
        }
        (_, true) => aes::encrypt_cbc(key, &iv, pads, data).map(|data| (data, None)),
        (_, false) => aes::decrypt_cbc(key, &iv, pads, data).map(|data| (data, None)),
    };
    let (data, tag) = done.ok_or_else(|| {
        KmipFailureCause::Ciphertext
            .because("the data does not decrypt, or the key has no length of AES")
    })?;
    let tag = tag.map(|tag| TtlvTag::AUTHENTICATED_ENCRYPTION_TAG.bytes(&tag));
    Ok([TtlvTag::DATA.bytes(&data)].into_iter().chain(generated_iv).chain(tag).collect())
}
