//! The proof of an access check, without which a decision can't succeed (ADR 0104).

use strongroom_audit::Operation;

use crate::{decision::ReadOutcome, events::EventDraft};

/// Evidence that an access check has passed for one operation.
///
/// Only the checks in [`crate::access::rights`] create one for a caller. A decision can't succeed
/// without one, so an operation that forgets its check does not compile.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AccessProof {
    /// The operation that was checked, or `None` for work without a caller.
    operation: Option<Operation>,
}

/// The result of an access check that also looks up the resource: the resource together with the
/// proof.
pub(crate) type CheckedResource<T> = ReadOutcome<(T, AccessProof)>;

impl AccessProof {
    /// Creates the proof that the caller has passed the access check for `operation`.
    pub(super) fn for_operation(operation: Operation) -> Self {
        Self { operation: Some(operation) }
    }

    /// Creates the proof for work without a caller whose rights could be checked: a scheduled task,
    /// a background job, or a ceremony authorised by shares or by a certificate.
    pub(crate) fn without_caller() -> Self {
        Self { operation: None }
    }

    /// Returns whether this proof matches the operation and the kind of actor that `event` records.
    pub(crate) fn covers(self, event: &EventDraft) -> bool {
        match (self.operation, event.operation()) {
            (None, _) => !event.has_caller(),
            // A service's first request for its key creates the key.
            (Some(Operation::GetServiceKey), Operation::CreateServiceKey) => true,
            // Each setting is checked as the operation that changes it alone.
            (Some(checked), Operation::ConfigureKey) => matches!(
                checked,
                Operation::RetireKeyVersions
                    | Operation::EnableKeyRotation
                    | Operation::DisableKeyRotation
                    | Operation::TagResource
            ),
            (Some(checked), recorded) => checked == recorded,
        }
    }
}
