//! The requests that the cluster may store with a pending change, and send later (ADR 0120).
//!
//! These are lists of what is allowed, because each entry is a claim about its handler. An
//! operation that is missing still works: its author repeats the request after its own approval.

use crate::Operation;

impl Operation {
    /// Whether a request of this operation can be a step of a plan.
    ///
    /// A rehearsal runs the step's handler up to its decision. So the handler must make its whole
    /// change by one decision, and must change nothing before it unless that decision would succeed.
    #[must_use]
    #[rustfmt::skip]
    pub const fn can_be_step(self) -> bool {
        use Operation::*;
        matches!(
            self,
            // Keys and KMIP objects.
            CreateKey | EnableKey | DisableKey | UpdateKeyDescription | ScheduleKeyDeletion
            | CancelKeyDeletion | EnableKeyRotation | DisableKeyRotation | RetireKeyVersions
            | SetDigestRecording | DeleteImportedKeyMaterial | CreateAlias | UpdateAlias
            | DeleteAlias | TagResource | UntagResource | PutKeyPolicy | CreateGrant | RevokeGrant
            | ConfigureKey | UpdateKmipObject
            // Users, roles and groups.
            | CreateUser | DeleteUser | TagUser | UntagUser | CreateRole | UpdateRole | DeleteRole
            | CreateGroup | DeleteGroup | AddUserToGroup | RemoveUserFromGroup | AttachRole
            | DetachRole | Unlock
            // Policies.
            | CreatePolicy | PutPolicy | DeletePolicy | TagPolicy | CreatePolicyVersion
            | SetDefaultPolicyVersion | DeletePolicyVersion | PutInlinePolicy | DeleteInlinePolicy
            | AttachPolicy | DetachPolicy | SetPermissionsBoundary
            // Credentials and identity providers.
            | CreateToken | CreateAccessKey | UpdateAccessKey | DeleteAccessKey | RevokeSessions
            | SetCertificateLogin | ReinstateCertificate | CreateIdentityProvider
            | PutIdentityProvider | UpdateIdentityProvider | DeleteIdentityProvider
            // Settings of the cluster.
            | SetApprovalRule | AcceptRisk | SetAuditRetention | SetAuditArchive | CreateAuditFeed
            | DeleteAuditFeed | SetBackupSchedule | RemoveBackupSchedule
        )
    }

    /// Whether a pending change keeps a request of this operation, unless that has a secret.
    #[must_use]
    pub const fn has_storable_request(self) -> bool {
        // These involve other nodes, regions or the backup location, which no rehearsal can stand in for.
        self.can_be_step()
            || matches!(
                self,
                Self::PurgeBackups
                    | Self::RemoveMember
                    | Self::UpdatePrimaryRegion
                    | Self::ForgetRegion
                    | Self::AcceptMigration
            )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_request_is_a_change_whose_call_has_the_name_of_its_operation() {
        for operation in Operation::ALL.iter().filter(|operation| operation.has_storable_request())
        {
            assert!(operation.can_change(), "{operation}");
            assert_eq!(operation.call().map(|call| call.method()), Some(operation.name()));
        }
    }
}
