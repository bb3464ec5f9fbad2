//! Finds the key that a request names, with the checks that all management operations share.

use strongroom_audit::Operation;

use crate::{
    access::{
        AuthenticatedCaller,
        rights::{AccessRequest, CheckedResource, permitted_key},
    },
    decision::DecisionReader,
    errors::Refusal,
    keys::states::require_state,
    references::KeyReference,
    rows::{Key, KeyManager, read::FoundRow},
};

/// Finds the key that a management request names. Checks that the caller may perform the operation,
/// that callers may manage the key in this way, and that its state allows the operation.
pub(crate) fn key_for_management<'a>(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: impl Into<AccessRequest<'a>>,
    reference: &KeyReference,
) -> CheckedResource<FoundRow<Key>> {
    let access_request = access_request.into();
    // Requests that manage a key accept no alias.
    if reference.alias().is_some() {
        return Ok(Err(Refusal::KeyNotFound));
    }
    let key = permitted_key(reader, caller, access_request, reference)?;
    Ok(key.and_then(|(key, proof)| {
        // After a leak, the versions of a service's key must be replaced like those of any other.
        if !matches!(
            access_request.operation,
            Operation::RotateKeyOnDemand | Operation::RetireKeyVersions
        ) {
            require_customer_managed(&key)?;
        }
        require_state(&key, access_request.operation)?;
        Ok((key, proof))
    }))
}

/// Refuses a service-managed key.
pub(super) fn require_customer_managed(key: &Key) -> Result<(), Refusal> {
    match key.manager {
        KeyManager::Customer => Ok(()),
        KeyManager::Service => Err(Refusal::KeyOfService { key: key.id }),
    }
}
