//! Accessors for the columns of the operations table.

use std::{collections::HashMap, fmt, sync::LazyLock};

use crate::{
    AccessEffect, AllowedCallers, Approval, AuditEventKind, AwsService, CallSpec, KeyHandling,
    Role, SideEffect, Undo, table::Operation,
};

impl Operation {
    /// Whether the operation can add an entry to the journal of changes.
    #[must_use]
    pub fn can_change(self) -> bool {
        self.side_effects().iter().any(|side_effect| match side_effect {
            SideEffect::Change(..) | SideEffect::NewMaterial | SideEffect::BucketChange => true,
            SideEffect::Upkeep | SideEffect::Credential | SideEffect::KnownMaterial => false,
        })
    }

    /// Returns how the operation affects access, or `None` if it makes no [`SideEffect::Change`].
    #[must_use]
    pub fn access_effect(self) -> Option<AccessEffect> {
        self.change().map(|(access_effect, _)| access_effect)
    }

    /// Returns how the operation is undone, or `None` if it makes no [`SideEffect::Change`].
    #[must_use]
    pub fn undo(self) -> Option<Undo> {
        self.change().map(|(_, undo)| undo)
    }

    fn change(self) -> Option<(AccessEffect, Undo)> {
        self.side_effects().iter().find_map(|side_effect| match *side_effect {
            SideEffect::Change(access_effect, undo) => Some((access_effect, undo)),
            _ => None,
        })
    }

    /// Returns what the operation does with an existing key.
    #[must_use]
    pub const fn key_handling(self) -> KeyHandling {
        self.row().key_handling
    }

    /// Returns the number that identifies the operation in audit leaves.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Whether the operation is one that KMIP clients request.
    #[must_use]
    pub const fn is_kmip_operation(self) -> bool {
        Self::KmipCreate.number() <= self.number() && self.number() <= Self::KmipDecrypt.number()
    }

    /// Returns the name used in audit events and filters.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// Looks up an operation by the name used in audit events and filters.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        static BY_NAME: LazyLock<HashMap<&str, Operation>> =
            LazyLock::new(|| Operation::ALL.iter().map(|it| (it.name(), *it)).collect());
        BY_NAME.get(name).copied()
    }

    /// Returns the kind of the operation's audit events.
    #[must_use]
    pub const fn kind(self) -> AuditEventKind {
        self.row().kind
    }

    /// Returns who may request the operation.
    #[must_use]
    pub const fn allowed_callers(self) -> AllowedCallers {
        self.row().who
    }

    /// Returns the fixed roles that allow the operation. If there are none, no bearer token of a
    /// fixed role can request it.
    #[must_use]
    pub const fn allowed_roles(self) -> &'static [Role] {
        match self.row().who {
            AllowedCallers::Roles { roles, .. } => roles,
            AllowedCallers::Shares | AllowedCallers::Cluster => &[],
        }
    }

    /// Whether the second-person rule can require approval for the operation.
    #[must_use]
    pub const fn can_need_approval(self) -> bool {
        self.approval().is_some()
    }

    /// Returns how a pending change is shown, if the operation can need approval.
    #[must_use]
    pub const fn approval(self) -> Option<Approval> {
        match self.row().who {
            AllowedCallers::Roles { approval, .. } => approval,
            AllowedCallers::Shares | AllowedCallers::Cluster => None,
        }
    }

    /// Returns the gRPC call that requests the operation, if there is one.
    #[must_use]
    pub const fn call(self) -> Option<&'static CallSpec> {
        self.row().call.as_ref()
    }

    /// Returns the operation that this one performs several times, such as `Decrypt` for
    /// `DecryptBatch`. Any other operation returns itself.
    #[must_use]
    pub const fn single_operation(self) -> Self {
        match self.row().single {
            Some(single) => single,
            None => self,
        }
    }

    /// Whether a request has several items, each with its own key, context and outcome.
    #[must_use]
    pub const fn is_batch(self) -> bool {
        // The data keys of `GenerateDataKeys` share one key, context and outcome.
        self.row().single.is_some()
            && !matches!(self, Self::GenerateDataKeys | Self::GenerateDataKeysWithoutPlaintext)
    }

    /// Returns the AWS service under which audit feeds report the operation.
    #[must_use]
    pub const fn aws_service(self) -> AwsService {
        self.row().service
    }

    /// Returns the side effects that the operation can have if it succeeds, besides its audit
    /// event.
    #[must_use]
    pub const fn side_effects(self) -> &'static [SideEffect] {
        self.row().traces
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CallEffect;

    #[test]
    fn a_call_that_changes_something_declares_it_and_no_other_does() {
        for operation in Operation::ALL {
            let Some(call) = operation.call() else { continue };
            let is_stored = |side_effect: &SideEffect| {
                matches!(side_effect, SideEffect::Change(..) | SideEffect::NewMaterial)
            };
            match call.effect {
                CallEffect::Reads => assert_eq!(operation.side_effects(), [], "{operation}"),
                CallEffect::Uses => {
                    assert!(!operation.side_effects().iter().any(is_stored), "{operation}")
                }
                // Calls to one node count as changes only so that clients never repeat them.
                _ if *operation == Operation::GetBackupSchedule => {}
                _ => assert_ne!(operation.side_effects(), [], "{operation}"),
            }
        }
    }

    #[test]
    fn an_unknown_operation_counts_as_a_change() {
        assert_eq!(
            SideEffect::of_operation(Operation::from_name("OfALaterRelease")),
            [SideEffect::Change(AccessEffect::MayRevoke, Undo::Journal)]
        );
    }

    #[test]
    fn names_and_numbers_lead_back_to_their_operation() {
        assert_eq!(Operation::from_number(0), None);
        assert_eq!(Operation::from_name("encrypt"), None);
        for operation in Operation::ALL {
            assert_eq!(Operation::from_number(operation.number()), Some(*operation));
            assert_eq!(Operation::from_name(operation.name()), Some(*operation));
        }
        assert!(Operation::ALL.is_sorted_by_key(|operation| operation.number()));
    }
}
