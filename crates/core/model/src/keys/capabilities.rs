//! What a key allows by its kind: its spec, origin, manager and regions.
//!
//! The decisions make these checks. The console asks [`inapplicable_operations`], which makes the
//! same ones, so that it offers nothing that would be refused.

use strongroom_audit::Operation;
use strongroom_crypto::KeySpec;

use crate::{
    decision::{DecisionReader, or_return},
    decision_context::DecisionContext,
    errors::Refusal,
    keys::{
        multi_region::regions_of_primary_key,
        require_customer_managed,
        rotation::{next_imported_material, require_room_for_version},
        states::{require_state, state_rules},
    },
    references::KeyReference,
    rows::{Key, KeyImports, KeyOrigin, read::ReadError, tables::RowId},
};

/// Checks that a key's manager, state, spec, origin and regions allow a request that manages it.
pub(super) fn require_manageable(key: &Key, operation: Operation) -> Result<(), Refusal> {
    // After a leak, the versions of a service's key must be replaced like those of any other.
    if !matches!(operation, Operation::RotateKeyOnDemand | Operation::RetireKeyVersions) {
        require_customer_managed(key)?;
    }
    require_state(key, operation)?;
    require_support(key, operation)?;
    require_region_role(key, operation)
}

/// Refuses an operation that no key of this spec and origin supports.
pub(super) fn require_support(key: &Key, operation: Operation) -> Result<(), Refusal> {
    let is_symmetric = key.spec == KeySpec::SymmetricDefault;
    let is_supported = match operation {
        // An imported key can't rotate automatically, because only its owner has the next material.
        Operation::EnableKeyRotation | Operation::DisableKeyRotation => {
            is_symmetric && key.origin == KeyOrigin::AwsKms
        }
        Operation::RotateKeyOnDemand
        | Operation::ListKeyRotations
        | Operation::RetireKeyVersions => is_symmetric,
        Operation::GetParametersForImport
        | Operation::ImportKeyMaterial
        | Operation::DeleteImportedKeyMaterial => key.origin == KeyOrigin::External,
        Operation::GetPublicKey => key.spec.is_asymmetric(),
        Operation::ForgetRegion => key.multi_region.is_some(),
        _ => true,
    };
    if is_supported {
        Ok(())
    } else {
        Err(Refusal::UnsupportedOperation { key: key.id, operation })
    }
}

/// Refuses an operation that this region may not perform, as the key's primary region or a replica.
fn require_region_role(key: &Key, operation: Operation) -> Result<(), Refusal> {
    match (operation, &key.multi_region) {
        (Operation::ReplicateKey | Operation::UpdatePrimaryRegion, _) => {
            regions_of_primary_key(key, operation).map(drop)
        }
        // Replicas follow the primary key's rotation.
        (
            Operation::EnableKeyRotation
            | Operation::DisableKeyRotation
            | Operation::RotateKeyOnDemand,
            Some(regions),
        ) if !regions.is_primary() => Err(regions.primary_only_refusal(key.id, operation)),
        (Operation::ScheduleKeyDeletion, Some(regions))
            if regions.is_primary() && !regions.others.is_empty() =>
        {
            Err(Refusal::KeyHasReplicas { key: key.id })
        }
        _ => Ok(()),
    }
}

/// Returns those of `operations` that a key's state or kind rules out for every caller, each with its
/// refusal. Returns none for an alias or a missing key. Checks no access.
pub fn inapplicable_operations(
    ctx: &DecisionContext<'_>,
    operations: &[Operation],
    reference: &KeyReference,
) -> Result<Vec<(Operation, Refusal)>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let Some(id) = reference.local_key_id(ctx.cluster) else { return Ok(Vec::new()) };
    let Some(key) = reader.find::<Key>(RowId::key(id))? else { return Ok(Vec::new()) };
    let mut refusals = Vec::new();
    for &operation in operations {
        if let Err(refusal) = require_applicable(&mut reader, &key, operation)? {
            refusals.push((operation, refusal));
        }
    }
    Ok(refusals)
}

/// Makes those checks of an operation that depend neither on its caller nor on its request.
fn require_applicable(
    reader: &mut DecisionReader<'_>,
    key: &Key,
    operation: Operation,
) -> Result<Result<(), Refusal>, ReadError> {
    if state_rules(operation).is_none() {
        return Ok(Ok(()));
    }
    // The lasting reason comes first: enabling a key does not change its spec.
    or_return!(require_support(key, operation));
    if !operation.can_change() {
        return Ok(require_state(key, operation));
    }
    or_return!(require_manageable(key, operation));
    if operation == Operation::RotateKeyOnDemand {
        or_return!(require_room_for_version(key));
        if key.origin == KeyOrigin::External {
            let imports = reader.must_find::<KeyImports>(RowId::key(key.id))?;
            return Ok(next_imported_material(reader.ctx, key, &imports).map(drop));
        }
    }
    Ok(Ok(()))
}
