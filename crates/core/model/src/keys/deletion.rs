//! Schedules and cancels the deletion of keys. A key is never deleted before its waiting period is
//! over.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, UnixMillis, limits};

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::ChangeRequest,
        rights::{AccessRequest, RequestDetail},
        waiver::{AffectedKey, require_approval_unless_waived},
    },
    decision::{DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    keys::{
        aliases::{AliasDeletion, start_alias_audit_event},
        import::with_import_state,
        key_for_management,
        schedule::KeyChange,
    },
    references::{AliasName, KeyReference},
    rows::{
        Key, KeyImports, KeyOrigin, KeyState, ScheduledDeletion, read::ReadError,
        schedule::days_to_ms, tables::RowId,
    },
};

/// A validated request to delete a key after a waiting period.
#[derive(Clone)]
pub struct ScheduleKeyDeletion {
    key: KeyReference,
    waiting_period_days: u32,
    /// An alias of the key that is deleted at once.
    alias: Option<AliasName>,
}

impl ScheduleKeyDeletion {
    /// Validates the waiting period: 7 to 30 days, or 0 for the default of 30.
    pub fn new(key: KeyReference, waiting_period_days: u32) -> Result<Self, Refusal> {
        let (min, max) = (limits::DELETION_DAYS_MIN, limits::DELETION_DAYS_MAX);
        match waiting_period_days {
            0 => Ok(Self { key, waiting_period_days: max, alias: None }),
            waiting_period_days if (min..=max).contains(&waiting_period_days) => {
                Ok(Self { key, waiting_period_days, alias: None })
            }
            _ => {
                let problem = FieldProblem::OutOfRange { min: min.into(), max: max.into() };
                Err(Refusal::invalid("pending_window_in_days", problem))
            }
        }
    }

    /// Also deletes this alias of the key, in the same transaction. An empty name means none.
    pub fn with_alias(self, name: &str) -> Result<Self, Refusal> {
        Ok(Self { alias: AliasName::new_optional("alias_name", name)?, ..self })
    }
}

/// The result of scheduling a key's deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingDeletion {
    /// The id of the KMS key whose deletion was scheduled.
    pub key: KeyId,
    /// The ARN of the KMS key whose deletion was scheduled.
    pub arn: String,
    /// The cluster time from which the key may be deleted.
    pub deletion: UnixMillis,
    /// The waiting period, in days.
    pub days: u32,
}

/// Makes a key unusable, and schedules its deletion for the end of the waiting period.
/// `ctx.cluster_time` must be current, because the period counts from it.
pub fn schedule_key_deletion(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &ScheduleKeyDeletion,
) -> Result<DecisionOutcome<PendingDeletion>, ReadError> {
    const OPERATION: Operation = Operation::ScheduleKeyDeletion;
    let event = EventDraft::by_caller(caller, OPERATION).key(request.key.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let period = strongroom_policy::Key::ScheduleKeyDeletionPendingWindowInDays;
    let access_request = AccessRequest {
        details: &[RequestDetail::number(period, request.waiting_period_days)],
        ..OPERATION.into()
    };
    let (key, proof) = or_refuse!(
        reader,
        event,
        key_for_management(&mut reader, caller, access_request, &request.key)?
    );
    let alias = request.alias.as_ref();
    let alias_deletion =
        alias.map(|name| AliasDeletion::prepare_with_key(&mut reader, caller, name, &key));
    let alias_deletion = or_refuse!(reader, event, alias_deletion.transpose()?.transpose());
    let days = request.waiting_period_days;
    let deletion = or_refuse!(reader, event, ctx.period_start()).plus_ms(days_to_ms(days));
    let state = KeyState::PendingDeletion;
    let planned = ScheduledDeletion { date: deletion, announced: false };
    let after = Key { state, deletion: Some(planned), ..Key::clone(&key) };
    let change = KeyChange::prepare(&mut reader, &key, after)?;
    let request = ChangeRequest::new(OPERATION)
        .with("key", ctx.cluster.key_arn(key.id))
        .with("waiting_period_in_days", days)
        .with_each("alias", alias.map(AliasName::as_str));
    let affected = [AffectedKey::Changed(&key)];
    or_refuse!(
        reader,
        event,
        require_approval_unless_waived(&mut reader, caller, request, &affected)?
    );
    let mut writer = reader.finish_reading(proof);
    change.write(&mut writer);
    if let Some(alias_deletion) = alias_deletion {
        alias_deletion.write(&mut writer);
    }
    let arn = ctx.cluster.key_arn(key.id);
    let pending = PendingDeletion { key: key.id, arn, deletion, days };
    let alias_event = alias.map(|name| {
        start_alias_audit_event(caller, Operation::DeleteAlias, name).key(Some(key.id))
    });
    Ok(writer.allow(event.fact(facts::due(deletion)), pending).with_events(alias_event))
}

/// Cancels a key's deletion, and returns its ARN. The key becomes disabled, or pending import if
/// imported material is missing.
pub fn cancel_key_deletion(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> Result<DecisionOutcome<String>, ReadError> {
    const OPERATION: Operation = Operation::CancelKeyDeletion;
    let event = EventDraft::by_caller(caller, OPERATION).key(reference.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (key, proof) =
        or_refuse!(reader, event, key_for_management(&mut reader, caller, OPERATION, reference)?);
    let mut after = Key { state: KeyState::Disabled, deletion: None, ..Key::clone(&key) };
    if key.origin == KeyOrigin::External {
        let imports = reader.find::<KeyImports>(RowId::key(key.id))?;
        after = with_import_state(&after, imports.as_deref().unwrap_or(&KeyImports::default()));
    }
    let change = KeyChange::prepare(&mut reader, &key, after)?;
    let mut writer = reader.finish_reading(proof);
    change.write(&mut writer);
    Ok(writer.allow(event, ctx.cluster.key_arn(key.id)))
}
