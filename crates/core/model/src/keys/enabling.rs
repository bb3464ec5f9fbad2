//! `EnableKey` and `DisableKey`.

use strongroom_audit::Operation;

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
    },
    decision::{DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    events::EventDraft,
    keys::{key_for_management, schedule::KeyChange, states::state_after},
    references::KeyReference,
    rows::{Key, read::ReadError},
};

/// Enables a disabled key. Idempotent.
pub fn enable_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> Result<DecisionOutcome<()>, ReadError> {
    enable_or_disable_key(ctx, caller, Operation::EnableKey, reference)
}

/// Disables a key. Once this is admitted, no key operation that starts later succeeds. Idempotent.
pub fn disable_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
) -> Result<DecisionOutcome<()>, ReadError> {
    enable_or_disable_key(ctx, caller, Operation::DisableKey, reference)
}

/// Decides `EnableKey` or `DisableKey`. Only enabling is subject to approval.
fn enable_or_disable_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    reference: &KeyReference,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = EventDraft::by_caller(caller, operation).key(reference.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (key, proof) =
        or_refuse!(reader, event, key_for_management(&mut reader, caller, operation, reference)?);
    let state = state_after(operation, key.state).expect("the operation changes the state");
    if key.state == state {
        return Ok(reader.allow(proof, event, ()));
    }
    let change = KeyChange::prepare(&mut reader, &key, Key { state, ..Key::clone(&key) })?;
    if operation == Operation::EnableKey {
        let request = ChangeRequest::new(operation).with("key", ctx.cluster.key_arn(key.id));
        if let Err(refusal) = require_approval(&mut reader, caller, request)? {
            return Ok(reader.refuse(event, refusal));
        }
    }
    let mut writer = reader.finish_reading(proof);
    change.write(&mut writer);
    Ok(writer.allow(event, ()))
}
