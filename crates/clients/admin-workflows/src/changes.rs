//! Describes pending changes, which need a second person's approval, in words.

mod complete;

use serde_json::Value;
use similar::TextDiff;
use strongroom_operations::Operation as Op;

pub use self::complete::{CompletedChange, can_be_completed, complete, sets_removed_setting};
use crate::{Calls, found, names, v1::*};

/// The title template of each operation. A name in braces is replaced by that part of the change.
/// Other operations use their own name, split into words.
const CHANGE_TITLE_TEMPLATES: &[(Op, &str)] = &[
    (Op::AcceptMigration, "Accept the list {code} of `strongroom cluster migration`"),
    (Op::AddMember, "Add the node {node}"),
    (Op::AddUserToGroup, "Add {principal} to the group {group}"),
    (Op::AttachPolicy, "Give the policy {policy} to {principal}{group}"),
    (Op::AttachRole, "Let {user} have tokens with the role {role}"),
    (Op::CreateAccessKey, "Create an access key for {user}"),
    (Op::CreateAlias, "Give the alias {alias} to the key {key}"),
    (Op::CreateGrant, "Let {grantee} use the key {key}"),
    (Op::CreateIdentityProvider, "Trust the identity provider {url}"),
    (Op::CreatePolicy, "Create the policy {policy}"),
    (Op::CreatePolicyVersion, "Add a version to the policy {policy}"),
    (Op::CreateRole, "Create the role {role}"),
    (Op::CreateToken, "Create a token with the role {role} for {user}"),
    (Op::CreateUser, "Create the user {user} with these tags"),
    (Op::DeleteAlias, "Delete the alias {alias}"),
    (Op::DeleteImportedKeyMaterial, "Delete the imported material of the key {key}"),
    (Op::DeleteInlinePolicy, "Delete the inline policy {policy} of {holder}"),
    (Op::DeletePolicy, "Delete the policy {policy}"),
    (Op::DeletePolicyVersion, "Delete version {version} of the policy {policy}"),
    (Op::DeleteRole, "Delete {principal}"),
    (Op::DeleteUser, "Delete the user {principal}"),
    (Op::DetachPolicy, "Take the policy {policy} from {principal}{group}"),
    (Op::DisableKeyRotation, "Stop rotating the key {key}"),
    (Op::EnableKey, "Enable the key {key}"),
    (Op::EnableKeyRotation, "Rotate the key {key} later"),
    (Op::KmipDestroy, "Delete the KMIP object {object} of {user} after 30 days"),
    (Op::PutInlinePolicy, "Set the inline policy {policy} of {holder}"),
    (Op::PutKeyPolicy, "Change the policy of the key {key}"),
    (Op::PutPolicy, "Set the policy {policy}"),
    (Op::RemoveMember, "Remove the node {node}"),
    (Op::RemoveUserFromGroup, "Remove {principal} from the group {group}"),
    (
        Op::RetireKeyVersions,
        "Let the key {key} decrypt only with version {min_decryption_version} and later ones",
    ),
    (Op::ScheduleKeyDeletion, "Delete the key {key} after {waiting_period_in_days} days"),
    (Op::SetCertificateLogin, "Let {user} sign in with a certificate"),
    (Op::SetDefaultPolicyVersion, "Put version {version} of the policy {policy} in force"),
    (Op::SetDigestRecording, "Set the recording of what the key {key} signs to {enabled}"),
    (Op::SetIamPermissions, "Set IAM permissions to {enabled}"),
    (Op::SetStrictPermissions, "Set strict permissions to {enabled}"),
    (Op::TagPolicy, "Change the tags of the policy {policy}"),
    (Op::TagResource, "Change the tags of the key {key} to these"),
    (Op::Unlock, "Lift the lock-out of {person}"),
    (Op::UntagResource, "Leave the key {key} only these tags"),
    (Op::UpdateAccessKey, "Activate the access key {access_key_id}"),
    (Op::UpdateAlias, "Move the alias {alias} to the key {key}"),
    (Op::UpdateIdentityProvider, "Change the identity provider {url}"),
    (Op::UpdateKmipObject, "{change}: the KMIP object {object} of {user}"),
    (Op::UpdateRole, "Change the role {role}"),
];

/// A readable description of a pending change, for the person who approves it.
pub struct PendingChangeDescription {
    /// One line that says what the change does.
    pub title: String,
    /// The name and value of each part of the change, except its policy document.
    pub parts: Vec<(String, String)>,
    /// The whole policy document as a diff. A line begins with `+` if it is added, with `-` if it
    /// is removed, and otherwise with a space.
    pub diff: Vec<String>,
}

/// Returns the value of the change's part with this name, or an empty string if it has none.
fn part<'a>(change: &'a PendingChange, name: &str) -> &'a str {
    change.parts.iter().find(|part| part.name == name).map_or("", |part| &part.value)
}

/// Describes a pending change. It includes aliases and the current policy document only if the
/// caller may read them.
pub async fn describe<C: Calls>(calls: &C, change: &PendingChange) -> PendingChangeDescription {
    let operation = Op::from_name(&change.operation);
    let document = match operation {
        Some(Op::PutPolicy | Op::CreatePolicy)
        | Some(Op::CreatePolicyVersion | Op::SetDefaultPolicyVersion | Op::PutInlinePolicy) => {
            "document"
        }
        Some(Op::PutKeyPolicy) => "policy",
        _ => "trust_policy",
    };
    let id = |arn: &str| arn.rsplit_once(":key/").map(|(_, id)| id.to_owned());
    let ids = ["key", "old_key"].into_iter().filter_map(|name| id(part(change, name))).collect();
    let aliases = names::Aliases::of(calls, ids).await;
    let mut parts = Vec::new();
    for ChangePart { name, value } in change.parts.iter().filter(|part| part.name != document) {
        let value = match name.as_str() {
            "key" | "old_key" => id(value).map_or_else(|| value.clone(), |id| aliases.label(&id)),
            "principal" | "grantee" | "retiring_principal" => names::principal(value),
            "ttl_seconds" if value == "0" => "never expires".to_owned(),
            _ => value.clone(),
        };
        parts.push((name.clone(), value));
    }
    let title = match (operation, part(change, "required")) {
        (Some(Op::SetApprovalRule), "true") => "Require a second person for changes".to_owned(),
        (Some(Op::SetApprovalRule), _) => "Stop requiring a second person for changes".to_owned(),
        _ => title(&change.operation, &parts),
    };
    for (name, _) in parts.iter_mut().filter(|(name, _)| !name.starts_with("tag ")) {
        *name = name.replace("ttl", "lifetime in").replace('_', " ");
    }
    let (current, proposed) = (present(calls, change).await, part(change, document));
    let diff = match (current, operation) {
        (
            Ok(Some(given)),
            Some(Op::AttachPolicy | Op::DetachPolicy | Op::SetPermissionsBoundary),
        ) => diff(&given, &given),
        (Ok(current), _) => diff(&current.unwrap_or_default(), proposed),
        (Err(_), _) => {
            parts.push((
                "present document".to_owned(),
                "can't be read, so nothing is compared".to_owned(),
            ));
            diff(proposed, proposed)
        }
    };
    PendingChangeDescription { title, parts, diff }
}

/// Fills in the operation's title template with the values of `parts`.
fn title(operation: &str, parts: &[(String, String)]) -> String {
    let Some((_, template)) =
        CHANGE_TITLE_TEMPLATES.iter().find(|(candidate, _)| candidate.name() == operation)
    else {
        let word = |(at, c): (usize, char)| match at > 0 && c.is_uppercase() {
            true => format!(" {}", c.to_ascii_lowercase()),
            false => c.to_string(),
        };
        return operation.char_indices().map(word).collect();
    };
    let value = |name: &str| {
        parts.iter().find(|(part_name, _)| part_name == name).map_or("", |(_, value)| value)
    };
    let pieces = template.split(['{', '}']).enumerate();
    pieces.map(|(at, piece)| if at % 2 == 0 { piece } else { value(piece) }).collect()
}

/// Fetches the current policy document that the change replaces, attaches or removes.
async fn present<C: Calls>(calls: &C, change: &PendingChange) -> Result<Option<String>, C::Error> {
    let text = |name| part(change, name).to_owned();
    Ok(match Op::from_name(&change.operation) {
        Some(Op::PutInlinePolicy | Op::DeleteInlinePolicy) => {
            let request =
                GetInlinePolicyRequest { holder: text("holder"), policy_name: text("policy") };
            found::<C, _>(calls.call(request).await)?.map(|inline| inline.document)
        }
        Some(Op::PutPolicy | Op::CreatePolicyVersion)
        | Some(Op::SetDefaultPolicyVersion | Op::DeletePolicy)
        | Some(Op::AttachPolicy | Op::DetachPolicy | Op::SetPermissionsBoundary) => {
            let policy = calls.call(GetPolicyRequest { policy_name: text("policy") }).await;
            found::<C, _>(policy)?.and_then(|it| Some(it.policy?.document))
        }
        Some(Op::PutKeyPolicy) => {
            Some(calls.call(GetKeyPolicyRequest { key_id: text("key") }).await?.policy)
        }
        Some(Op::UpdateRole) if !text("trust_policy").is_empty() => {
            calls.call(GetRoleRequest { role: text("role") }).await?.role.map(|it| it.trust_policy)
        }
        _ => None,
    })
}

/// Returns a line-by-line diff of two JSON documents, after formatting both in the same way.
#[must_use]
pub fn diff(current: &str, proposed: &str) -> Vec<String> {
    let pretty_print = |text: &str| match serde_json::from_str::<Value>(text) {
        Ok(value) => format!("{value:#}\n"),
        Err(_) => text.to_owned(),
    };
    let (current, proposed) = (pretty_print(current), pretty_print(proposed));
    let diff = TextDiff::from_lines(&current, &proposed);
    diff.iter_all_changes().map(|it| format!("{}{}", it.tag(), it.value().trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_has_the_values_as_text() {
        let parts =
            [("policy", "{group}"), ("group", "clerks")].map(|(a, b)| (a.to_owned(), b.to_owned()));
        assert_eq!(title("AttachPolicy", &parts), "Give the policy {group} to clerks");
        assert_eq!(title("SetAuditArchive", &[]), "Set audit archive");
    }

    #[test]
    fn only_what_differs_is_marked_whatever_the_layout() {
        assert_eq!(
            diff(r#"{"a":1,"b":2}"#, "{ \"a\": 1,\r\n\"b\": 3 }"),
            [" {", "   \"a\": 1,", "-  \"b\": 2", "+  \"b\": 3", " }"]
        );
    }
}
