//! Describes pending changes, which need a second person's approval, in words.

mod complete;

use serde_json::Value;
use similar::TextDiff;
use strongroom_operations::Operation as Op;

pub use self::complete::{CompletedChange, can_be_completed, complete, sets_removed_setting};
use crate::{Calls, found, names, v1::*};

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
    let title = match operation {
        Some(Op::SetApprovalRule) if part(change, "required") != "true" => {
            "Stop requiring a second person for changes".to_owned()
        }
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

/// Fills in the operation's title with the values of `parts`. An operation of a later release gets
/// its name, split into words.
fn title(operation: &str, parts: &[(String, String)]) -> String {
    let template = match Op::from_name(operation) {
        // Nobody can request these any more, but 0.12.0 may have stored a pending change.
        Some(Op::SetIamPermissions) => Some("Set IAM permissions to {enabled}"),
        Some(Op::SetStrictPermissions) => Some("Set strict permissions to {enabled}"),
        known => known.and_then(Op::approval).map(|approval| approval.title),
    };
    let Some(template) = template else {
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
        assert_eq!(title("MoveAuditLog", &[]), "Move audit log");
    }

    #[test]
    fn only_what_differs_is_marked_whatever_the_layout() {
        assert_eq!(
            diff(r#"{"a":1,"b":2}"#, "{ \"a\": 1,\r\n\"b\": 3 }"),
            [" {", "   \"a\": 1,", "-  \"b\": 2", "+  \"b\": 3", " }"]
        );
    }
}
