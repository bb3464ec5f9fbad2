//! Which actions an operation of the cluster needs.

use std::sync::LazyLock;

use strongroom_operations::{Operation, Who};

use super::Action;

/// What a caller needs for an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Each of these actions.
    Actions(&'static [Action]),
    /// Shares of operators. Policies have no part in it.
    Shares,
    /// Nothing: only the cluster itself does it.
    OnlyCluster,
}

/// What an operation needs, by its name in the audit log. `None` if there is no such operation.
///
/// An operation on several items needs the same action as that on one. Otherwise a document that
/// denies `kms:Decrypt` would leave `DecryptBatch` open.
#[must_use]
pub fn needs(operation: &str) -> Option<Needs> {
    match Operation::from_name(operation).map(Operation::who) {
        Some(Who::Shares) => return Some(Needs::Shares),
        Some(Who::Cluster) => return Some(Needs::OnlyCluster),
        Some(Who::Roles { .. }) | None => {}
    }
    let actions: &'static [Action] = match operation {
        "GenerateDataKeys" => &[Action::GenerateDataKey],
        "EncryptBatch" => &[Action::Encrypt],
        "DecryptBatch" => &[Action::Decrypt],
        "SignBatch" => &[Action::Sign],
        "VerifyBatch" => &[Action::Verify],
        "GenerateMacBatch" => &[Action::GenerateMac],
        "SignSshMessage" => &[Action::Sign],
        "SignSshCertificate" => &[Action::SignSshCertificate],
        // Both decide which region has the primary key.
        "ForgetRegion" => &[Action::UpdatePrimaryRegion],
        // What the gateway needs. The signer needs an action of S3.
        "AccessObject" => &[Action::ServeObjects],
        "GetEventProof" | "GetCheckpoint" | "GetAuditSettings" | "ListAuditFeeds" => {
            &[Action::ListEvents]
        }
        "UpdateAuditFeed" => &[Action::CreateAuditFeed],
        "CreatePolicy"
        | "CreatePolicyVersion"
        | "DeletePolicyVersion"
        | "SetDefaultPolicyVersion"
        | "TagPolicy" => &[Action::PutPolicy],
        "GetInlinePolicy" | "GetPolicyVersion" => &[Action::GetPolicy],
        "PutInlinePolicy" => &[Action::PutPolicy, Action::AttachPolicy],
        "DeleteInlinePolicy" => &[Action::DetachPolicy],
        "ListPolicyHolders" => &[Action::ListUsers, Action::ListRoles, Action::ListGroups],
        "ListGroupMembers" => &[Action::GetGroup],
        "ListPrincipalGrants" => &[Action::GetUser],
        "GetAccessKey" => &[Action::ListAccessKeys],
        "CreateIdentityProvider" | "UpdateIdentityProvider" => &[Action::PutIdentityProvider],
        "GetIdentityProvider" => &[Action::ListIdentityProviders],
        "GetOverview" => &[Action::ListKeys],
        "ReEncrypt" => &[Action::ReEncryptFrom, Action::ReEncryptTo],
        // These are permissions without an operation of their own.
        "ReEncryptFrom" | "ReEncryptTo" => return None,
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
    Some(Needs::Actions(actions))
}

/// The actions that an operation needs, without a search by name. Empty if policies have no part in it.
#[must_use]
pub fn actions_of(operation: Operation) -> &'static [Action] {
    static BY_NUMBER: LazyLock<Vec<&[Action]>> = LazyLock::new(|| {
        let last = Operation::ALL.last().map_or(0, |last| last.number());
        let actions = |number| match needs(Operation::from_number(number)?.name())? {
            Needs::Actions(actions) => Some(actions),
            Needs::Shares | Needs::OnlyCluster => None,
        };
        (0..=last).map(|number| actions(number).unwrap_or_default()).collect()
    });
    BY_NUMBER[usize::from(operation.number())]
}
