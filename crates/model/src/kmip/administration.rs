//! What administrators do with the objects of KMIP clients. They never get the bytes.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, PrincipalId};
use strongroom_kmip::{Cause, State};

use super::{Change, not_found, now};
use crate::{
    access::{
        Authenticated,
        approvals::{ChangeRequest, second_person},
        principals::{PrincipalReference, find_principal},
        rights::{permit_call, view},
    },
    decision::{Approval, Basis, Decided, Reading, Viewed},
    errors::Refusal,
    events::{EventDraft, facts},
    rows::{
        KmipObject, Principal,
        read::{ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// An object, as administrators see it.
pub struct ObjectView {
    /// Its row.
    pub object: KmipObject,
    /// Name of its owner.
    pub user: String,
    /// Its state now.
    pub state: State,
}

/// The objects in the rows that `rows` lists, which gets the owner if only one is asked for.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn list(
    basis: &Basis<'_>,
    caller: &Authenticated,
    user: Option<&PrincipalReference>,
    rows: impl FnOnce(Option<PrincipalId>) -> Result<Vec<Vec<u8>>, ReadError>,
) -> Viewed<Vec<ObjectView>> {
    view(basis, caller, Operation::ListKmipObjects, || {
        let mut reading = Reading::by_itself(basis);
        let owner = user.map(|user| find_principal(&mut reading, user)).transpose()?;
        if let Some(None) = owner {
            return Ok(Err(Refusal::PrincipalNotFound));
        }
        let mut found = Vec::new();
        for row in rows(owner.flatten().map(|it| it.id))? {
            let row =
                RowId::from_slice(&row).map_err(|_| ReadError::dangling(RowTable::KmipObjects))?;
            if let Some(object) = ReadSet::default().find::<KmipObject>(basis.rows, row)? {
                let user =
                    reading.must_find::<Principal>(RowId::principal(object.owner))?.name.clone();
                found.push(ObjectView {
                    state: object.content.state(now(basis)),
                    object: KmipObject::clone(&object),
                    user,
                });
            }
        }
        Ok(Ok(found))
    })
}

/// What an administrator does with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    /// Its owner can't fetch, use or change it.
    Disable,
    /// Its owner can again.
    Enable,
    /// As its owner's `Destroy`, in any state.
    ScheduleDeletion,
    /// It is back, and disabled.
    CancelDeletion,
}

/// Changes an object. `basis.cluster_time` must be the present.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn update(
    basis: &Basis<'_>,
    caller: &Authenticated,
    (user, id): (&PrincipalReference, KeyId),
    update: Update,
) -> Result<Decided<ObjectView>, ReadError> {
    const OPERATION: Operation = Operation::UpdateKmipObject;
    let what = format!("{update:?}");
    let (event, mut reading) =
        (EventDraft::by(caller, OPERATION).parameter("change", &what), Reading::by(basis, caller));
    if let Err(refusal) = permit_call(&mut reading, caller, OPERATION)? {
        return Ok(reading.refuse(event, refusal));
    }
    let Some(user) = find_principal(&mut reading, user)? else {
        return Ok(reading.refuse(event, Refusal::PrincipalNotFound));
    };
    let Some(before) = reading.find::<KmipObject>(RowId::kmip(user.id, id))? else {
        return Ok(reading.refuse(event, not_found()));
    };
    let mut event = before.recorded_in(event.fact(facts::principal(user.id)));
    let after = match (update, before.deletion) {
        (Update::Disable, None) | (Update::CancelDeletion, Some(_)) => {
            KmipObject { disabled: true, deletion: None, ..KmipObject::clone(&before) }
        }
        (Update::Enable, None) => KmipObject { disabled: false, ..KmipObject::clone(&before) },
        (Update::ScheduleDeletion, None) => before.destroyed(basis),
        (_, deletion) => {
            let message = if deletion.is_some() {
                "the object waits for its deletion"
            } else {
                "the object is not destroyed"
            };
            return Ok(reading.refuse(event, Cause::State.because(message).into()));
        }
    };
    let view = ObjectView {
        state: after.content.state(now(basis)),
        object: after.clone(),
        user: user.name.clone(),
    };
    let mut change = Change::prepare(&mut reading, Some(&before), after)?;
    if matches!(update, Update::Enable | Update::ScheduleDeletion) && view.object != *before {
        let names = Vec::from_iter(before.content.names()).join(", ");
        let request = ChangeRequest::new(OPERATION)
            .with("change", what)
            .with("user", &user.name)
            .with("object", id)
            .with("names", names);
        change = second_person(&mut reading, caller, request)?.and(change);
    } else {
        reading.approval(Approval::Unneeded);
    }
    if let Some(deletion) = view.object.deletion {
        event = event.fact(facts::due(deletion.date));
    }
    match change {
        Ok(change) => {
            let mut writing = reading.settle();
            change.write(&mut writing);
            Ok(writing.allow(event, view))
        }
        Err(refusal) => Ok(reading.refuse(event, refusal)),
    }
}
