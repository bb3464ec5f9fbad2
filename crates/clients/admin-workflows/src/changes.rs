//! Describes pending changes, which need a second person's approval, in words.

mod complete;

use serde_json::Value;
use similar::TextDiff;
use strongroom_operations::Operation as Op;

pub use self::complete::{
    CompletedChange, CompletionError, can_be_completed, complete, creates_credential,
    last_operation, sets_removed_setting,
};
use crate::{Calls, found, names, v1::*};

/// A readable description of a pending change, for the person who approves it.
pub struct PendingChangeDescription {
    /// One line that says what the change does.
    pub title: String,
    /// The name and value of each part of the change, except its policy document.
    pub parts: Vec<(String, String)>,
    /// The policy document as a diff, without the unchanged statements of a long one. A line begins
    /// with `+` if it is added, with `-` if it is removed, and otherwise with a space.
    pub diff: Vec<String>,
    /// The steps, if the change is a plan.
    pub steps: Vec<PendingChangeDescription>,
}

/// Returns the value of the change's part with this name, or an empty string if it has none.
pub(crate) fn part<'a>(change: &'a PendingChange, name: &str) -> &'a str {
    change.parts.iter().find(|part| part.name == name).map_or("", |part| &part.value)
}

/// Describes a pending change. It includes aliases and the current policy document only if the
/// caller may read them.
pub async fn describe<C: Calls>(calls: &C, change: &PendingChange) -> PendingChangeDescription {
    if change.steps.is_empty() {
        return describe_one(calls, change).await;
    }
    let mut steps = Vec::new();
    // The policies that earlier steps write. The cluster does not have those documents yet.
    let mut written_policies = Vec::new();
    for (number, step) in (1..).zip(&change.steps) {
        let (operation, parts) = (step.operation.clone(), step.parts.clone());
        let alone = PendingChange { operation, parts, ..<_>::default() };
        let mut described = match step.needs_approval {
            true => describe_one(calls, &alone).await,
            false => describe_fields(&alone),
        };
        let policy = part(&alone, "policy").to_owned();
        // An inline policy of the same name, or a version that is not the default, must not hide
        // the document that a later step attaches.
        let replaces_document = match Op::from_name(&alone.operation) {
            Some(Op::CreatePolicy | Op::PutPolicy | Op::SetDefaultPolicyVersion) => true,
            Some(Op::CreatePolicyVersion) => part(&alone, "set_as_default") == "true",
            _ => false,
        };
        if replaces_document {
            written_policies.push(policy);
        } else if part(&alone, "document").is_empty() && written_policies.contains(&policy) {
            described.diff.clear();
        }
        let state = if number <= change.steps_done { " (done)" } else { "" };
        described.title = format!("Step {number}{state}: {}", described.title);
        steps.push(described);
    }
    let title = title_of(calls, change).await;
    PendingChangeDescription { title, parts: Vec::new(), diff: Vec::new(), steps }
}

/// Returns the one line that says what a pending change does.
pub(crate) async fn title_of<C: Calls>(calls: &C, change: &PendingChange) -> String {
    match change.steps.len() {
        0 => describe_one(calls, change).await.title,
        count => format!("Carry out a plan of {count} steps"),
    }
}

/// Describes a step that needs no approval itself. Its parts are the fields of its request.
fn describe_fields(step: &PendingChange) -> PendingChangeDescription {
    let parts = step.parts.iter().map(|part| (part.name.replace('_', " "), part.value.clone()));
    let title = split_into_words(&step.operation);
    PendingChangeDescription { title, parts: parts.collect(), diff: Vec::new(), steps: Vec::new() }
}

/// Describes one request that needs approval.
async fn describe_one<C: Calls>(calls: &C, change: &PendingChange) -> PendingChangeDescription {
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
    // A digest tells the approver nothing. It only keeps the change from replacing a later one.
    let is_shown = |part: &&ChangePart| part.name != document && part.name != "replaced_sha256";
    let mut parts = Vec::new();
    for ChangePart { name, value } in change.parts.iter().filter(is_shown) {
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
        (Ok(Some(current)), _)
            if let Some((shortened, count)) = diff_of_changed_statements(&current, proposed) =>
        {
            parts
                .push(("unchanged statements".to_owned(), format!("{count}, which are not shown")));
            shortened
        }
        (Ok(current), _) => diff(&current.unwrap_or_default(), proposed),
        (Err(_), _) => {
            parts.push((
                "present document".to_owned(),
                "can't be read, so nothing is compared".to_owned(),
            ));
            diff(proposed, proposed)
        }
    };
    PendingChangeDescription { title, parts, diff, steps: Vec::new() }
}

/// Turns an operation's name, such as `CreateKey`, into `Create key`.
fn split_into_words(operation: &str) -> String {
    let word = |(at, c): (usize, char)| match at > 0 && c.is_uppercase() {
        true => format!(" {}", c.to_ascii_lowercase()),
        false => c.to_string(),
    };
    operation.char_indices().map(word).collect()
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
    let Some(template) = template else { return split_into_words(operation) };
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

/// Like [`diff`], but leaves out the unchanged statements of a long policy.
#[must_use]
pub fn short_diff(before: &str, after: &str) -> Vec<String> {
    diff_of_changed_statements(before, after)
        .map_or_else(|| diff(before, after), |(lines, _)| lines)
}

/// Returns the diff of two long policies without the statements that both have, and their number.
/// Returns `None` if the whole documents should be shown.
///
/// A changed statement stays whole: a line means nothing without its effect and its conditions.
fn diff_of_changed_statements(current: &str, proposed: &str) -> Option<(Vec<String>, usize)> {
    /// An approver finds the change among this many further statements.
    const UNCHANGED_SHOWN_MAX: usize = 3;
    let mut current: Value = serde_json::from_str(current).ok()?;
    let mut proposed: Value = serde_json::from_str(proposed).ok()?;
    // The version decides what the variables in every statement mean.
    if current.get("Version") != proposed.get("Version") {
        return None;
    }
    let before = current.get_mut("Statement")?.as_array_mut()?;
    let after = proposed.get_mut("Statement")?.as_array_mut()?;
    let unchanged = Vec::from_iter(before.extract_if(.., |statement| after.contains(statement)));
    after.retain(|statement| !unchanged.contains(statement));
    let is_worth_it = unchanged.len() > UNCHANGED_SHOWN_MAX && before.len() + after.len() > 0;
    is_worth_it.then(|| (diff(&current.to_string(), &proposed.to_string()), unchanged.len()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_long_policy_shows_only_its_changed_statements_and_those_whole() {
        let policy = |actions: &[&str]| {
            let statement = |action| json!({ "Effect": "Deny", "Action": action });
            json!({ "Statement": Vec::from_iter(actions.iter().map(statement)) }).to_string()
        };
        let current = policy(&["a", "b", "old", "c", "d"]);
        let shortened = diff_of_changed_statements(&current, &policy(&["d", "new", "a", "b", "c"]));
        assert_eq!(shortened, Some((diff(&policy(&["old"]), &policy(&["new"])), 4)));

        let of_other_version = current.replacen('{', r#"{"Version":"2012-10-17","#, 1);
        for proposed in [
            policy(&["a", "b", "c"]),
            current.clone(),
            of_other_version.replace("old", "new"),
            String::new(),
        ] {
            assert_eq!(diff_of_changed_statements(&current, &proposed), None, "{proposed}");
        }
    }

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
