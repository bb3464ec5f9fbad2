//! Finds the key that a request names, with the checks that all management operations share.

use crate::{
    access::{
        AuthenticatedCaller,
        rights::{AccessRequest, CheckedResource, permitted_key},
    },
    decision::DecisionReader,
    errors::Refusal,
    keys::capabilities::require_manageable,
    references::KeyReference,
    rows::{Key, KeyManager, read::FoundRow},
};

/// Finds the key that a management request names. Checks that the caller may perform the operation,
/// and that the key's state and kind allow it.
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
        require_manageable(&key, access_request.operation)?;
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
