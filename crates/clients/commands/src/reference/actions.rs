//! Every action, with the condition keys that its requests can have.

use std::collections::BTreeMap;

use strongroom_policy::{Action, ActionResourceType, Key};

use super::{code_list, section};

const INTRODUCTION: &str = "\
# Actions and condition keys

A [policy](../security/policies.md) can allow or deny these actions. Each row has the resource that a statement must name, and the
condition keys that a request can have in a cluster. The [global keys](#global-condition-keys) come in addition.
An `Allow` of `*` does not include the actions of `kmip` and `ssh`: name them. No wildcard allows
[`strongroom:ManageKeysWithoutApproval`](../security/policies.md#let-an-application-manage-its-own-keys).";

pub(super) fn page() -> Vec<String> {
    let mut services = BTreeMap::<_, Vec<_>>::new();
    for &action in Action::ALL {
        let (service, _) = action.name().split_once(':').unwrap();
        services.entry(service).or_default().push(row(action));
    }
    let mut lines = vec![INTRODUCTION.to_owned()];
    for (service, mut rows) in services {
        rows.sort();
        lines.push(section(service, &["action", "resource", "condition keys"]));
        lines.extend(rows);
    }

    let (never, possible): (Vec<_>, Vec<_>) =
        Key::ALL.iter().copied().partition(|key| key.is_only_in_aws());
    for (title, is_global) in [("Global condition keys", true), ("Other condition keys", false)] {
        lines.push(section(title, &["key", "type", "values"]));
        for &key in possible.iter().filter(|key| key.is_global() == is_global) {
            let values = if key.has_several_values() { "several" } else { "one" };
            lines.push(format!("| `{}` | {:?} | {values} |", name(key), key.value_type()));
        }
    }
    lines.push("\n## Keys that have a value only in AWS\n".to_owned());
    lines.push(code_list(never.into_iter().map(name)));
    lines
}

fn row(action: Action) -> String {
    let resource = match action.resource() {
        ActionResourceType::Key => "key".to_owned(),
        ActionResourceType::AliasAndKey => "alias and key".to_owned(),
        ActionResourceType::Role => "role".to_owned(),
        ActionResourceType::Object => "bucket or object".to_owned(),
        ActionResourceType::Iam(kinds) => kinds.join(", ").replace('/', ""),
        ActionResourceType::Any => "`*`".to_owned(),
    };
    let keys = action
        .condition_keys()
        .chain([Key::Claim])
        .filter(|key| action.can_have_condition_key(*key));
    let keys: std::collections::BTreeSet<_> = keys.map(name).collect();
    format!("| `{action}` | {resource} | {} |", code_list(keys))
}

fn name(key: Key) -> String {
    match key {
        Key::Claim => "ISSUER:CLAIM".to_owned(),
        _ if key.takes_suffix() => format!("{}NAME", key.text()),
        _ => key.text().to_owned(),
    }
}
