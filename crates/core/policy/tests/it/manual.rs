//! The manual `docs/security/policies.md`: each policy decides its requests as
//! `manual_requests.md` says.

use std::{collections::BTreeMap, fs, path::Path};

use serde_json::Value;
use strongroom_policy::{
    Action, ApplicablePolicies, ArnScope, MANAGED, NamedPolicy, PolicyCaller, PolicyDocument,
    PolicyKind, PolicyRequest, RefusalRules, decide, default_key_policy, find_refusal_reason, lint,
};

use crate::common::Facts;

const REQUESTS: &str = include_str!("manual_requests.md");

fn page() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/security/policies.md");
    fs::read_to_string(path).unwrap()
}

/// The cells of a row of a table, without code marks. `None` for other lines.
fn cells(line: &str) -> Option<Vec<&str>> {
    let row = line.strip_prefix("| ")?.strip_suffix(" |")?;
    Some(row.split(" | ").map(|cell| cell.trim_matches('`')).collect())
}

/// The ARNs of the names that the examples use.
fn names(page: &str) -> BTreeMap<&str, &str> {
    let start = page.split("| name | stands for |").nth(1).unwrap();
    let rows = start.lines().skip(2).map_while(cells);
    rows.map(|cells| (cells[0], cells[1])).collect()
}

fn caller(arn: &str) -> PolicyCaller<'_> {
    match arn {
        _ if arn.contains(":user/") => PolicyCaller::User { arn },
        _ if arn.contains(":role/") => {
            let session = "arn:aws:sts::111122223333:assumed-role/shop/one";
            PolicyCaller::RoleSession { role: arn, session }
        }
        provider => PolicyCaller::WebIdentity { provider, arn: provider },
    }
}

#[test]
fn each_policy_decides_as_the_page_says() {
    let page = page();
    let names = names(REQUESTS);
    let default = default_key_policy("aws", "111122223333");
    let default = PolicyDocument::parse(PolicyKind::Key, default.as_bytes()).unwrap();
    let mut requests = 0;
    for example in page.split("\n## ").filter(|part| part.contains("```json")) {
        let (before, rest) = example.split_once("\n\n```json\n").unwrap();
        let (text, _) = rest.split_once("```").unwrap();
        let title = example.lines().next();
        let table = REQUESTS.split("\n## ").find(|section| section.lines().next() == title);
        let kind = match before.lines().last().unwrap() {
            "Identity-based policy:" => PolicyKind::Managed,
            "Key policy:" => PolicyKind::Key,
            "Trust policy:" => PolicyKind::Trust,
            other => panic!("{other}"),
        };
        let document = PolicyDocument::parse(kind, text.as_bytes()).unwrap();
        assert_eq!(lint(&document), [], "{text}");
        let own = NamedPolicy { name: "example", document: &document };
        let identity = [own];
        let policies = if kind == PolicyKind::Managed {
            let resource = Some(NamedPolicy { name: "default", document: &default });
            ApplicablePolicies { identity: &identity, resource, ..ApplicablePolicies::default() }
        } else {
            ApplicablePolicies { resource: Some(own), ..ApplicablePolicies::default() }
        };
        for row in table.unwrap_or_default().lines().filter_map(cells).skip(1) {
            let [who, action, resource, values, decision] = row[..] else { panic!("{row:?}") };
            let named = |name| names.get(name).copied().unwrap_or(name);
            let request = PolicyRequest {
                caller: caller(named(who)),
                action: Action::from_name(action).unwrap(),
                resource: named(resource),
                values: &Facts::parse(values),
            };
            let found = decide(&request, &policies);
            assert_eq!(found.is_allowed(), decision == "allowed", "{row:?}: {found}\n{text}");
            requests += 1;
        }
    }
    // A renamed heading must not leave its requests out.
    let is_request = |line: &&str| line.ends_with("| allowed |") || line.ends_with("| denied |");
    assert_eq!(requests, REQUESTS.lines().filter(is_request).count());
    assert!(requests >= 30, "{requests}");
}

/// Adds every JSON policy document in the text files at `path`, with the name of its file.
fn collect_policies(path: &Path, found: &mut Vec<(String, Value)>) {
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
        let sources =
            entries.filter(|path| !path.ends_with("node_modules") && !path.ends_with("target"));
        return sources.for_each(|path| collect_policies(&path, found));
    }
    let text = fs::read_to_string(path).unwrap_or_default();
    for (start, _) in text.match_indices('{').filter(|_| text.contains("\"Statement\"")) {
        let json = serde_json::Deserializer::from_str(&text[start..]).into_iter::<Value>().next();
        let policy = json.and_then(Result::ok).filter(|json| json.get("Statement").is_some());
        found.extend(policy.map(|policy| (path.display().to_string(), policy)));
    }
}

#[test]
fn every_policy_in_the_manual_and_the_examples_is_accepted() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let mut policies = Vec::new();
    for name in ["README.md", "deploy", "docs", "examples"] {
        collect_policies(&root.join(name), &mut policies);
    }
    assert!(policies.len() >= 13, "{}", policies.len());
    for (file, policy) in policies {
        let text = policy.to_string();
        let kind = match (text.contains("\"Principal\""), text.contains("Resource\"")) {
            (false, _) => PolicyKind::Managed,
            (true, false) => PolicyKind::Trust,
            (true, true) if text.contains("\"s3:") => PolicyKind::Bucket,
            (true, true) => PolicyKind::Key,
        };
        let document = PolicyDocument::parse(kind, text.as_bytes());
        let document = document.unwrap_or_else(|error| panic!("{file}: {error}"));
        let account = if text.contains("111122223333") { "111122223333" } else { "000000000000" };
        let scope = ArnScope { partition: "aws", account, region: "local" };
        let refusal = find_refusal_reason(&document, None, scope.into(), RefusalRules::All);
        assert_eq!(refusal, None, "{file}: {text}");
    }
}

#[test]
fn the_page_describes_every_managed_policy() {
    let page = page();
    for managed in MANAGED {
        let row = format!("| `{}` | {} |", managed.name, managed.description);
        assert!(page.contains(&row), "{row}");
    }
}

/// A new operation that changes something must be put on one of the two lists.
#[test]
fn the_page_says_of_every_change_whether_it_needs_a_second_person() {
    use strongroom_operations::{AllowedCallers, AuditEventKind, Operation};
    let page = page();
    let table = |title| page.split(title).nth(1).unwrap().split("\n\n").next().unwrap();
    let (waits, never) = (table("| needs a second person |"), table("| never waits |"));
    for operation in Operation::ALL {
        let name = operation.name();
        let reads =
            ["Describe", "Get", "KmipGet", "KmipLocate", "List", "Simulate", "Tail", "WhoAmI"];
        let is_change = operation.kind() != AuditEventKind::Use
            && matches!(operation.allowed_callers(), AllowedCallers::Roles { .. })
            // Only stored events still have these.
 && !matches!(operation, Operation::SetIamPermissions | Operation::SetStrictPermissions)
 && !reads.iter().any(|start| name.starts_with(start));
        let is_in = |table: &str| table.contains(&format!("`{name}`"));
        assert_eq!(is_in(waits), operation.can_need_approval(), "{name}");
        assert!(!is_change || is_in(waits) || is_in(never), "{name}");
    }
}
