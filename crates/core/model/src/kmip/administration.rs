//! Administrators' operations on the objects of KMIP clients. Administrators never get an object's
//! secret bytes.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, PrincipalId};
use strongroom_kmip::{
    KmipAttribute, KmipFailure, KmipFailureCause, KmipObjectEdit, KmipObjectState,
};

use super::{KmipRowChanges, kmip_name_row, kmip_object_not_found, now_seconds};
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, consume_approval, discard_pending_change, require_approval},
        principals::{PrincipalReference, find_principal},
        rights::{permit_on_account, read_if_permitted},
    },
    decision::{ApprovalStatus, DecisionOutcome, DecisionReader, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    errors::Refusal,
    events::{EventDraft, facts},
    rows::{
        KmipName, KmipObject, Principal,
        read::{ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// A KMIP object as administrators see it, without its secret.
pub struct KmipObjectView {
    /// The object's id, owner, attributes and deletion status.
    pub object: KmipObject,
    /// The name of the user who owns the object.
    pub user: String,
    /// The object's current KMIP state.
    pub state: KmipObjectState,
}

/// Lists KMIP objects for an administrator: all of them, or those of `user`. `rows` supplies the
/// row ids, and is given the owner's id if there is one.
pub fn list_objects(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    user: Option<&PrincipalReference>,
    rows: impl FnOnce(Option<PrincipalId>) -> Result<Vec<Vec<u8>>, ReadError>,
) -> ReadOutcome<Vec<KmipObjectView>> {
    read_if_permitted(ctx, caller, Operation::ListKmipObjects, || {
        let mut reader = DecisionReader::for_cluster(ctx);
        let owner = user.map(|user| find_principal(&mut reader, user)).transpose()?;
        if let Some(None) = owner {
            return Ok(Err(Refusal::PrincipalNotFound));
        }
        let mut found = Vec::new();
        for row in rows(owner.flatten().map(|it| it.id))? {
            let row =
                RowId::from_slice(&row).map_err(|_| ReadError::dangling(RowTable::KmipObjects))?;
            if let Some(object) = ReadSet::default().find::<KmipObject>(ctx.rows, row)? {
                let user =
                    reader.must_find::<Principal>(RowId::principal(object.owner))?.name.clone();
                found.push(KmipObjectView {
                    state: object.content.state(now_seconds(ctx)),
                    object: KmipObject::clone(&object),
                    user,
                });
            }
        }
        Ok(Ok(found))
    })
}

/// A change that an administrator makes to a KMIP object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KmipAdminUpdate<'a> {
    /// Prevents the owner from fetching, using or changing the object.
    Disable,
    /// Lets the owner fetch, use and change the object again.
    Enable,
    /// Schedules the deletion as the owner's `Destroy` would, but in any state.
    ScheduleDeletion,
    /// Cancels the deletion, which leaves the object disabled.
    CancelDeletion,
    /// Gives the object this name, taking it from any other object that has it.
    GiveName(&'a str),
}

impl KmipAdminUpdate<'_> {
    /// Returns the update's name for audit events and pending changes.
    const fn name(self) -> &'static str {
        match self {
            Self::Disable => "Disable",
            Self::Enable => "Enable",
            Self::ScheduleDeletion => "ScheduleDeletion",
            Self::CancelDeletion => "CancelDeletion",
            Self::GiveName(_) => "GiveName",
        }
    }
}

/// Applies an administrator's change to a KMIP object. `ctx.cluster_time` must be current.
pub fn update_object(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    (user, id): (&PrincipalReference, KeyId),
    update: KmipAdminUpdate<'_>,
) -> Result<DecisionOutcome<KmipObjectView>, ReadError> {
    const OPERATION: Operation = Operation::UpdateKmipObject;

    let (event, mut reader) = (
        EventDraft::by_caller(caller, OPERATION).parameter("change", update.name()),
        DecisionReader::for_caller(ctx, caller),
    );
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, OPERATION)?);
    let Some(user) = find_principal(&mut reader, user)? else {
        return Ok(reader.refuse(event, Refusal::PrincipalNotFound));
    };
    let Some(before) = reader.find::<KmipObject>(RowId::kmip(user.id, id))? else {
        return Ok(reader.refuse(event, kmip_object_not_found()));
    };
    let mut event = before.add_to_event(event.fact(facts::principal(user.id)));
    if matches!(update, KmipAdminUpdate::ScheduleDeletion) {
        or_refuse!(reader, event, ctx.period_start());
    }
    let after =
        or_refuse!(reader, event, apply_admin_update(ctx, &before, update).map_err(Refusal::from));
    let mut change = KmipRowChanges::default();
    let mut event_of_other = None;
    let mut request = ChangeRequest::new(OPERATION)
        .with("change", update.name())
        .with("user", &user.name)
        .with("object", id)
        .with("names", Vec::from_iter(before.content.names()).join(", "));
    if let KmipAdminUpdate::GiveName(name) = update {
        request = request.with("name", name);
        let holder = reader.find::<KmipName>(kmip_name_row(ctx, user.id, name))?;
        if let Some(holder) = holder.filter(|holder| holder.0 != id) {
            let other = reader.must_find::<KmipObject>(RowId::kmip(user.id, holder.0))?;
            let content = other.content.without_name(name, now_seconds(ctx));
            let nameless = KmipObject { content, ..KmipObject::clone(&other) };
            change =
                or_refuse!(reader, event, change.with_object(&mut reader, Some(&other), nameless)?);
            request = request.with("taken_from", other.id);
            event = event.parameter("taken_from", &other.id.to_string());
            event_of_other = Some(
                other.add_to_event(
                    EventDraft::by_caller(caller, OPERATION)
                        .parameter("name_taken_by", &id.to_string()),
                ),
            );
        }
    }
    let change =
        or_refuse!(reader, event, change.with_object(&mut reader, Some(&before), after.clone())?);
    if let Some(deletion) = after.deletion {
        event = event.fact(facts::due(deletion.date));
    }

    match (update, before.withdrawal.and_then(|withdrawal| withdrawal.change)) {
        (KmipAdminUpdate::CancelDeletion, Some(asked)) => {
            discard_pending_change(&mut reader, asked)?
        }
        (KmipAdminUpdate::Disable | KmipAdminUpdate::CancelDeletion, _) => {
            reader.set_approval(ApprovalStatus::NotRequired)
        }
        (KmipAdminUpdate::Enable, _) if !before.disabled => {
            reader.set_approval(ApprovalStatus::NotRequired)
        }
        // The client already requested this deletion, and someone has approved it.
        (KmipAdminUpdate::ScheduleDeletion, Some(asked))
            if consume_approval(&mut reader, asked)? => {}
        _ => or_refuse!(reader, event, require_approval(&mut reader, caller, request)?),
    }
    let mut writer = reader.finish_reading(proof);
    change.write(&mut writer);
    let state = after.content.state(now_seconds(ctx));
    let mut decided =
        writer.allow(event, KmipObjectView { object: after, user: user.name.clone(), state });
    decided.decision.additional_events.extend(event_of_other);
    Ok(decided)
}

/// Returns a KMIP object as it is after an administrator's change, or a failure if its state does
/// not allow the change.
fn apply_admin_update(
    ctx: &DecisionContext<'_>,
    before: &KmipObject,
    update: KmipAdminUpdate<'_>,
) -> Result<KmipObject, KmipFailure> {
    let same = before.clone();
    match (update, before.is_destroyed()) {
        (KmipAdminUpdate::Disable, false) | (KmipAdminUpdate::CancelDeletion, true) => {
            Ok(KmipObject { disabled: true, deletion: None, withdrawal: None, ..same })
        }
        (KmipAdminUpdate::Enable, false) => Ok(KmipObject { disabled: false, ..same }),
        (KmipAdminUpdate::ScheduleDeletion, _) if before.deletion.is_none() => {
            Ok(before.with_deletion_scheduled(ctx))
        }
        (KmipAdminUpdate::GiveName(name), _) if before.content.names().any(|own| own == name) => {
            Ok(same)
        }
        (KmipAdminUpdate::GiveName(name), _) => {
            let (content, _) = before.content.with_edit(
                &KmipObjectEdit::Add(KmipAttribute::name_attribute(name)),
                now_seconds(ctx),
            )?;
            Ok(KmipObject { content, ..same })
        }
        (_, true) => Err(KmipFailureCause::State.because("the object waits for its deletion")),
        (_, false) => Err(KmipFailureCause::State.because("the object is not destroyed")),
    }
}
