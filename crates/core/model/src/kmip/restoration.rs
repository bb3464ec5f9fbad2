//! Restores a single KMIP object from a backup (ADR 0087).

use super::{KmipRowChanges, creation::add_new_object, kmip_name_row, now_seconds};
use crate::{
    access::rights::AccessProof,
    decision::{DecisionReader, ReadOutcome, or_return},
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    keys::restore::{KeyParcel, KeyRestore},
    rows::{
        KmipName, KmipObject, KmipSecret, Principal, PrincipalKind, RestorationInfo, tables::RowId,
    },
};

/// Restores the KMIP object `source`, disabled. Returns `None` if its owner already has it.
pub(crate) fn restore_object(
    mut reader: DecisionReader<'_>,
    parcel: &KeyParcel,
    source: &KmipObject,
    restoration: RestorationInfo,
    mut event: EventDraft,
) -> ReadOutcome<Option<KeyRestore>> {
    let ctx = reader.ctx;
    let secret = or_return!(
        parcel.row::<KmipSecret>(source.row_id()).ok_or_else(KeyParcel::inconsistency_refusal)
    );
    // Look up the previous owner by id and never by name, which someone else may have now.
    let owner = match &parcel.owner {
        Some(name) => reader.principal_by_name(PrincipalKind::User, name)?,
        None => reader.find::<Principal>(RowId::principal(source.owner))?,
    };
    let Some(owner) = owner.filter(|owner| !owner.deleted && owner.kind == PrincipalKind::User)
    else {
        let problem = FieldProblem::Malformed(
            "a user of this cluster, who gets the object: name one with --owner",
        );
        return Ok(Err(Refusal::invalid("owner", problem)));
    };
    let mut object = KmipObject {
        owner: owner.id,
        disabled: true,
        deletion: None,
        withdrawal: None,
        restoration: Some(Box::new(restoration)),
        exposed: source.exposed || parcel.predates_recovery(ctx.cluster),
        ..source.clone()
    };
    for row in [object.row_id(), source.row_id()] {
        let requirement = match reader.find::<KmipObject>(row)? {
            None => continue,
            Some(present) if present.is_destroyed() => {
                "an object that does not wait for its deletion: run `strongroom kmip cancel-deletion`"
            }
            Some(present) if present.owner != owner.id => {
                "free, but its earlier owner still has the object"
            }
            Some(_) => return Ok(Ok(None)),
        };
        return Ok(Err(Refusal::invalid("key_id", FieldProblem::Malformed(requirement))));
    }

    let mut description = vec![
        format!(
            "Cluster {} gets the KMIP object {}. It arrives disabled.",
            ctx.cluster.id, object.id
        ),
        format!(
            "Its owner is the user {}, who can fetch its bytes once it is enabled.",
            owner.name
        ),
    ];
    if object.exposed {
        description
            .push("Its bytes were EXPOSED in a compromise. Replace it with a new one.".to_owned());
        event = event.parameter("exposed", "true");
    }
    for name in source.content.names() {
        if reader.find::<KmipName>(kmip_name_row(ctx, owner.id, name))?.is_some() {
            object.content = object.content.without_name(name, now_seconds(ctx));
            description.push(format!("It loses the name {name:?}, which another object has."));
        } else {
            description.push(format!("It has the name {name:?}."));
        }
    }
    let secret = KmipSecret(secret.0.duplicate());
    let change =
        or_return!(add_new_object(KmipRowChanges::default(), &mut reader, &object, secret)?);

    let mut writer = reader.finish_reading(AccessProof::without_caller());
    change.write(&mut writer);
    let decision = writer.finish(object.add_to_event(event.fact(facts::principal(owner.id))));
    Ok(Ok(Some(KeyRestore { decision, description })))
}
