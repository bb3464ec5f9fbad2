//! The mapping from the cluster's operations to the policy actions that they require.

use std::sync::LazyLock;

use strongroom_operations::{AllowedCallers, Operation};

use super::Action;

/// What a caller needs in order to perform an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationRequirement {
    /// Permission for every one of these actions.
    Actions(&'static [Action]),
    /// Shares of the root key. Policies play no part.
    Shares,
    /// No caller can perform the operation. Only the cluster itself does.
    OnlyCluster,
}

/// Returns what an operation requires, given its name in the audit log, or `None` if there is no
/// such operation.
///
/// A batch operation requires the same action as its single form. Otherwise a document that denies
/// `kms:Decrypt` would still permit `DecryptBatch`.
#[must_use]
pub fn operation_requirement(operation: &str) -> Option<OperationRequirement> {
    let parsed = Operation::from_name(operation);
    match parsed.map(Operation::allowed_callers) {
        Some(AllowedCallers::Shares) => return Some(OperationRequirement::Shares),
        Some(AllowedCallers::Cluster) => return Some(OperationRequirement::OnlyCluster),
        Some(AllowedCallers::Roles { .. }) | None => {}
    }
    let actions: &'static [Action] = match parsed {
        Some(parsed) if parsed.single_operation() != parsed => {
            return operation_requirement(parsed.single_operation().name());
        }
        Some(Operation::SignSshMessage) => &[Action::Sign],
        Some(Operation::SignSshCertificate) => &[Action::SignSshCertificate],
        // Both operations determine which region has the primary key.
        Some(Operation::ForgetRegion) => &[Action::UpdatePrimaryRegion],
        // This is the gateway's permission. The caller who signed the S3 request needs an `s3`
        // action.
        Some(Operation::AccessObject) => &[Action::ServeObjects],
        Some(Operation::GetEventProof | Operation::GetCheckpoint)
        | Some(Operation::GetAuditSettings | Operation::ListAuditFeeds) => &[Action::ListEvents],
        // Like audit events, the risks reveal information about the audit log and about users.
        Some(Operation::ListRisks | Operation::ListHeldChanges) => &[Action::ListEvents],
        // No policy is enough for this one: the decision also requires the fixed role.
        Some(Operation::AcceptMigration) => &[Action::AcceptRisk],
        Some(Operation::ReissueNodeCertificates) => &[Action::SetCertificateAuthority],
        Some(Operation::UpdateAuditFeed) => &[Action::CreateAuditFeed],
        Some(Operation::CreatePolicy | Operation::CreatePolicyVersion)
        | Some(
            Operation::DeletePolicyVersion
            | Operation::SetDefaultPolicyVersion
            | Operation::TagPolicy,
        ) => &[Action::PutPolicy],
        Some(Operation::GetInlinePolicy | Operation::GetPolicyVersion) => &[Action::GetPolicy],
        Some(Operation::PutInlinePolicy) => &[Action::PutPolicy, Action::AttachPolicy],
        Some(Operation::DeleteInlinePolicy) => &[Action::DetachPolicy],
        Some(Operation::ListPolicyHolders) => {
            &[Action::ListUsers, Action::ListRoles, Action::ListGroups]
        }
        Some(Operation::ListGroupMembers) => &[Action::GetGroup],
        Some(Operation::ListPrincipalGrants) => &[Action::GetUser],
        Some(Operation::GetAccessKey) => &[Action::ListAccessKeys],
        Some(Operation::CreateIdentityProvider | Operation::UpdateIdentityProvider) => {
            &[Action::PutIdentityProvider]
        }
        Some(Operation::GetIdentityProvider) => &[Action::ListIdentityProviders],
        Some(Operation::ListLockOuts) => &[Action::ListUsers],
        Some(Operation::ListEffectiveAccess) => &[Action::ListKeyUsers],
        // Like a key policy, this setting controls who can learn something.
        Some(Operation::SetDigestRecording) => &[Action::PutKeyPolicy],
        // A new action would be missing from every existing key policy. A caller with this one can
        // already stop and allow decryption.
        Some(Operation::RetireKeyVersions) => &[Action::PutKeyPolicy],
        Some(Operation::GetOverview) => &[Action::ListKeys],
        Some(Operation::ReEncrypt) => &[Action::ReEncryptFrom, Action::ReEncryptTo],
        // These two are actions, but not operations.
        None if matches!(operation, "ReEncryptFrom" | "ReEncryptTo") => return None,
        _ => {
            let is_own = |action: &Action| match action.name().split_once(':') {
                Some(("kmip", name)) => operation.strip_prefix("Kmip") == Some(name),
                Some(("iam" | "ssh", _)) | None => false,
                Some((_, name)) => name == operation,
            };
            let at = Action::ALL.iter().position(is_own)?;
            &Action::ALL[at..=at]
        }
    };
    Some(OperationRequirement::Actions(actions))
}

/// Returns the actions that an operation requires, from a precomputed table. Empty if policies play
/// no part in it.
#[must_use]
pub fn required_actions(operation: Operation) -> &'static [Action] {
    static BY_NUMBER: LazyLock<Vec<&[Action]>> = LazyLock::new(|| {
        let last = Operation::ALL.last().map_or(0, |last| last.number());
        let actions = |number| match operation_requirement(Operation::from_number(number)?.name())?
        {
            OperationRequirement::Actions(actions) => Some(actions),
            OperationRequirement::Shares | OperationRequirement::OnlyCluster => None,
        };
        (0..=last).map(|number| actions(number).unwrap_or_default()).collect()
    });
    BY_NUMBER[usize::from(operation.number())]
}
