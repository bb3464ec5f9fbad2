//! Retires the old versions of a symmetric key, so that they no longer decrypt (ADR 0106).
//!
//! Data that is rarely read shows no uses, so nobody can be sure that a version is no longer needed.
//! Retiring therefore destroys nothing, and can be undone. The limit is in the key's row, which is
//! in the read set of every key operation.

use strongroom_audit::Operation;
use strongroom_base::KeyVersion;

use super::key_for_management;
use crate::{
    AuthenticatedCaller, DecisionContext, DecisionOutcome, EventDraft, FieldProblem, FoundRow, Key,
    ReadError, Refusal, RowId,
    access::{
        approvals::{ChangeRequest, require_approval},
        rights::CheckedResource,
    },
    decision::{DecisionReader, or_refuse, or_return},
    references::KeyReference,
};

/// The name of the request field, and of the part of a pending change, with the lowest version.
pub(super) const VERSION_FIELD: &str = "min_decryption_version";

/// Sets the lowest version of a key that still decrypts, in this region only. A version lower than
/// before lets the versions in between decrypt again.
pub fn retire_key_versions(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
    min_decryption_version: KeyVersion,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::RetireKeyVersions;
    let event = EventDraft::by_caller(caller, OPERATION).key(reference.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let (key, proof) = or_refuse!(
        reader,
        event,
        key_for_retirement(&mut reader, caller, reference, min_decryption_version)?
    );
    if key.min_decryption_version == min_decryption_version {
        return Ok(reader.allow(proof, event, ()));
    }
    // Both directions need approval: one takes data away, and the other lets a leaked version back.
    let request = ChangeRequest::new(OPERATION)
        .with("key", ctx.cluster.key_arn(key.id))
        .with(VERSION_FIELD, min_decryption_version.0);
    or_refuse!(reader, event, require_approval(&mut reader, caller, request)?);
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::key(key.id), Key { min_decryption_version, ..Key::clone(&key) });
    Ok(writer.allow(event, ()))
}

/// Finds the key whose versions a request retires, and makes all checks but that for approval.
pub(super) fn key_for_retirement(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    reference: &KeyReference,
    min_decryption_version: KeyVersion,
) -> CheckedResource<FoundRow<Key>> {
    const OPERATION: Operation = Operation::RetireKeyVersions;
    let (key, proof) = or_return!(key_for_management(reader, caller, OPERATION, reference)?);
    if !(KeyVersion::FIRST..=key.current_version).contains(&min_decryption_version) {
        let problem = FieldProblem::OutOfRange { min: 1, max: key.current_version.0.into() };
        return Ok(Err(Refusal::invalid(VERSION_FIELD, problem)));
    }
    Ok(Ok((key, proof)))
}
