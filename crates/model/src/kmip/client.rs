//! What a KMIP client does with its own objects. Results are the payloads of its responses.

use std::cmp::Reverse;

use strongroom_audit::Operation;
use strongroom_base::{KeyId, limits};
use strongroom_crypto::{Entropy, SecretBytes, kmip as aes};
use strongroom_kmip::{Cause, Cipher, Edit, Failure, Item, Locate, Mode, New, Step, Tag, Version};

use super::{Change, id_of, name_row, not_found, now};
use crate::{
    access::{
        Authenticated,
        approvals::{ChangeRequest, second_person},
        rights::{permit_call, view},
    },
    decision::{Basis, Decided, Reading, Viewed},
    errors::Refusal,
    events::{EventDraft, facts},
    fresh::fresh_id,
    hold,
    rows::{
        KmipName, KmipObject, KmipSecret,
        read::{Found, ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

fn identifier(id: KeyId) -> Item {
    Tag::UNIQUE_IDENTIFIER.text(&id.to_string())
}

/// An object of the caller that is not destroyed.
fn own(
    reading: &mut Reading<'_>,
    caller: &Authenticated,
    id: Option<KeyId>,
) -> Viewed<Found<KmipObject>> {
    let found = id
        .map(|id| reading.find::<KmipObject>(RowId::kmip(caller.principal_id(), id)))
        .transpose()?
        .flatten();
    Ok(found.filter(|it| it.deletion.is_none()).ok_or_else(not_found))
}

/// `Create` and `Register`.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn create(
    basis: &Basis<'_>,
    caller: &Authenticated,
    new: &New,
    entropy: &mut dyn Entropy,
) -> Result<Decided<Vec<Item>>, ReadError> {
    let operation = if new.is_registered { Operation::KmipRegister } else { Operation::KmipCreate };
    let (event, mut reading) = (EventDraft::by(caller, operation), Reading::by(basis, caller));
    if let Err(refusal) = permit_call(&mut reading, caller, operation)? {
        return Ok(reading.refuse(event, refusal));
    }
    let (id, owner) = (KeyId::from_random(fresh_id(entropy)), caller.principal_id());
    let object = KmipObject {
        id,
        owner,
        content: new.object.created_at(now(basis)),
        disabled: false,
        deletion: None,
    };
    let (row, made) = (object.row(), object.recorded_in(event.clone()));
    let mut change = match Change::prepare(&mut reading, None, object)? {
        Ok(change) => change,
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    };
    if change.count(&mut reading, owner, 1)? > limits::KMIP_OBJECTS_MAX {
        let message = format!(
            "a user can have {} objects, including destroyed ones that are not deleted yet",
            limits::KMIP_OBJECTS_MAX
        );
        return Ok(reading.refuse(event, Cause::Limit.because(message).into()));
    }
    let secret = match new.is_registered {
        true => SecretBytes::copy_from(&new.secret),
        false => SecretBytes::init_with(new.secret.len(), |key| entropy.fill(key)),
    };
    change.set(&mut reading, row, Some(KmipSecret(secret)))?;
    let mut writing = reading.settle();
    change.write(&mut writing);
    let kind = (!new.is_registered).then(|| new.object.type_item());
    Ok(writing.allow(made, kind.into_iter().chain([identifier(id)]).collect()))
}

/// `Locate`: the ids of the caller's objects that match, the newest first. `rows` lists the row ids of all of them.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn locate(
    basis: &Basis<'_>,
    caller: &Authenticated,
    search: &Locate,
    rows: impl FnOnce() -> Result<Vec<Vec<u8>>, ReadError>,
) -> Viewed<Vec<String>> {
    view(basis, caller, Operation::KmipLocate, || {
        let owner = caller.principal_id();
        let ids: Vec<_> = match search.name() {
            Some(name) => Vec::from_iter(
                ReadSet::default()
                    .find::<KmipName>(basis.rows, name_row(basis, owner, name))?
                    .map(|it| it.0),
            ),
            None => rows()?.iter().filter_map(|row| id_of(row)).collect(),
        };
        let mut found = Vec::new();
        for id in ids {
            if basis.rows.abandoned() {
                return Err(ReadError::abandoned(RowTable::KmipObjects));
            }
            let (object, text) = (
                ReadSet::default().find::<KmipObject>(basis.rows, RowId::kmip(owner, id))?,
                id.to_string(),
            );
            let object = object.filter(|it| {
                it.deletion.is_none() && search.matches(&text, &it.content, now(basis))
            });
            found.extend(object.map(|it| (Reverse(it.content.created()), text)));
        }
        found.sort_unstable();
        Ok(Ok(found.into_iter().map(|(_, id)| id).collect()))
    })
}

/// `Get Attributes` with these names, or else `Get Attribute List`.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn attributes(
    basis: &Basis<'_>,
    caller: &Authenticated,
    id: Option<KeyId>,
    names: Option<&[String]>,
    version: Version,
) -> Viewed<Vec<Item>> {
    view(basis, caller, Operation::KmipGetAttributes, || {
        Ok(own(&mut Reading::by(basis, caller), caller, id)?.map(|object| {
            // Some clients watch the state, and stop when their key is withdrawn.
            let withdrawn = object.disabled.then(|| object.content.deactivated(now(basis)));
            let content = withdrawn.as_ref().unwrap_or(&object.content);
            let shown = match names {
                Some(names) => {
                    content.show_attributes(&object.id.to_string(), names, version, now(basis))
                }
                None => content.list_attributes(version),
            };
            [identifier(object.id)].into_iter().chain(shown).collect()
        }))
    })
}

/// The operation as which a step is decided and recorded.
#[must_use]
pub fn operation_of(step: &Step) -> Operation {
    match step {
        Step::Get(_) => Operation::KmipGet,
        Step::Cipher(cipher) if cipher.encrypts => Operation::KmipEncrypt,
        Step::Cipher(_) => Operation::KmipDecrypt,
        Step::Edit(Edit::Activate) => Operation::KmipActivate,
        Step::Edit(Edit::Revoke { .. }) => Operation::KmipRevoke,
        Step::Edit(_) => Operation::KmipSetAttribute,
        Step::Destroy => Operation::KmipDestroy,
    }
}

/// Does something with an object of the caller. For `Destroy`, `basis.cluster_time` must be the present.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn step(
    basis: &Basis<'_>,
    caller: &Authenticated,
    id: Option<KeyId>,
    step: &Step,
    entropy: &mut dyn Entropy,
) -> Result<Decided<Vec<Item>>, ReadError> {
    let operation = operation_of(step);
    let (mut event, mut reading) = (EventDraft::by(caller, operation), Reading::by(basis, caller));
    let found = own(&mut reading, caller, id)?;
    // Only an own object is named: the id could be that of a key, whose events nobody else may add to.
    if let Ok(object) = &found {
        event = object.recorded_in(event);
    }
    if let Step::Edit(edit) = step {
        event = event.parameter("change", &edit.summary());
    }
    let object = match permit_call(&mut reading, caller, operation)?.and(found) {
        Ok(object) if !object.disabled => object,
        Ok(_) => {
            return Ok(reading.refuse(
                event,
                Cause::Disabled.because("an administrator has disabled the object").into(),
            ));
        }
        Err(refusal) => return Ok(reading.refuse(event, refusal)),
    };
    let makes_something = matches!(operation, Operation::KmipGet | Operation::KmipEncrypt);
    if makes_something && hold::is_object_held(basis, &object)? {
        return Ok(reading.refuse(event, Refusal::MaterialHeld { key: object.id }));
    }
    let (content, now, id) = (&object.content, now(basis), identifier(object.id));
    let mut secret = || reading.must_find::<KmipSecret>(object.row());
    let done = match step {
        Step::Get(format) => content
            .expose(secret()?.0.expose(), *format)
            .map(|it| (None, vec![content.type_item(), id, it])),
        Step::Cipher(cipher) => {
            let key = secret()?;
            let done = cipher
                .mode(content, now)
                .and_then(|mode| run(cipher, mode, key.0.expose(), entropy));
            done.map(|items| (None, [id].into_iter().chain(items).collect()))
        }
        Step::Edit(edit) => content.edited(edit, now).map(|(content, shown)| {
            (
                Some(KmipObject { content, ..KmipObject::clone(&object) }),
                [id].into_iter().chain(shown).collect(),
            )
        }),
        Step::Destroy => {
            content.allow_destruction(now).map(|()| (Some(object.destroyed(basis)), vec![id]))
        }
    };
    let (after, payload) = match done {
        Ok((Some(after), payload)) => (after, payload),
        Ok((None, payload)) => return Ok(reading.allow(event, payload)),
        Err(failure) => return Ok(reading.refuse(event, failure.into())),
    };
    let deletion = after.deletion;
    let mut change = Change::prepare(&mut reading, Some(&object), after)?;
    if let Some(deletion) = deletion {
        let request = ChangeRequest::new(operation)
            .with("user", &caller.principal.name)
            .with("object", object.id)
            .with("names", Vec::from_iter(content.names()).join(", "));
        change = second_person(&mut reading, caller, request)?.and(change);
        event = event.fact(facts::due(deletion.date));
    }
    match change {
        Ok(change) => {
            let mut writing = reading.settle();
            change.write(&mut writing);
            Ok(writing.allow(event, payload))
        }
        Err(refusal) => Ok(reading.refuse(event, refusal)),
    }
}

fn run(
    cipher: &Cipher,
    mode: Mode,
    key: &[u8],
    entropy: &mut dyn Entropy,
) -> Result<Vec<Item>, Failure> {
    let Cipher { data, associated, tag, .. } = cipher;
    let (mut iv, pads) = (cipher.iv.clone(), mode == Mode::PaddedCbc);
    let chosen = iv.is_empty().then(|| {
        iv.resize(mode.iv_bytes(), 0);
        entropy.fill(&mut iv);
        Tag::IV_COUNTER_NONCE.bytes(&iv)
    });
    let done = match (mode, cipher.encrypts) {
        (Mode::Gcm, true) => {
            aes::encrypt_gcm(key, &iv, associated, data).map(|(data, tag)| (data, Some(tag)))
        }
        (Mode::Gcm, false) => {
            aes::decrypt_gcm(key, &iv, associated, data, tag).map(|data| (data, None))
        }
        (_, true) => aes::encrypt_cbc(key, &iv, pads, data).map(|data| (data, None)),
        (_, false) => aes::decrypt_cbc(key, &iv, pads, data).map(|data| (data, None)),
    };
    let (data, tag) = done.ok_or_else(|| {
        Cause::Ciphertext.because("the data does not decrypt, or the key has no length of AES")
    })?;
    let tag = tag.map(|tag| Tag::AUTHENTICATED_ENCRYPTION_TAG.bytes(&tag));
    Ok([Tag::DATA.bytes(&data)].into_iter().chain(chosen).chain(tag).collect())
}
