//! Lists the stored rules that give access, for people to review: the attacker can have added any.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Principal, PrincipalAttachments, PrincipalKind, RowId, TypedRow};

/// The rules of a state, one line for each. It must see a principal before its other rows.
#[derive(Default)]
pub(super) struct AccessList {
    /// The kind and name of each user and role that exists, by row id.
    principals: BTreeMap<RowId, String>,
    pub(super) lines: BTreeSet<String>,
}

impl AccessList {
    /// Adds the row's line, if it is a row that gives access.
    pub(super) fn add(&mut self, id: RowId, row: &TypedRow) {
        let principal = self.principals.get(&id);
        let line = match row {
            TypedRow::Principal(Principal { deleted: false, kind, path, name, .. }) => {
                let kind = PrincipalKind::name(*kind);
                self.principals.insert(id, format!("{kind} {path}{name}"));
                None
            }
            TypedRow::Attachments(attached) => {
                principal.map(|principal| format!("{principal} has {}", describe(attached)))
            }
            TypedRow::RoleTrust(trust) => {
                principal.map(|role| format!("{role} trusts {}", one_line(&trust.text)))
            }
            TypedRow::Group(group) => {
                let parts = [list("the policies", &group.policies), list("inline", &group.inline)];
                Some(format!("group {} has {}", group.name, join(parts)))
            }
            TypedRow::Policy(it) => Some(format!("policy {} is {}", it.name, one_line(&it.text))),
            TypedRow::InlinePolicy(it) => {
                Some(format!("inline policy {} is {}", it.label, one_line(&it.text)))
            }
            TypedRow::KeyPolicy(policy) => strongroom_base::KeyId::from_slice(id.as_bytes())
                .ok()
                .map(|key| format!("key {key} has the policy {}", one_line(&policy.text))),
            TypedRow::Grantee(it) => {
                let operations = it.grants.iter().flat_map(|grant| grant.operations.clone());
                list(&format!("key {} grants {}", it.key, it.grantee), &operations.collect())
            }
            TypedRow::Alias(alias) => Some(format!("{} names the key {}", alias.name, alias.key)),
            _ => None,
        };
        self.lines.extend(line);
    }
}

fn describe(attached: &PrincipalAttachments) -> String {
    let rules = &attached.rules;
    join([
        list("the fixed roles", &attached.roles().map(|role| role.to_string()).collect()),
        list("the policies", &rules.policies),
        list("inline", &rules.inline),
        list("the groups", &rules.groups),
        rules.boundary.as_ref().map(|name| format!("the boundary {name}")),
    ])
}

fn list(title: &str, names: &BTreeSet<String>) -> Option<String> {
    let names = Vec::from_iter(names.iter().map(String::as_str));
    (!names.is_empty()).then(|| format!("{title} {}", names.join(", ")))
}

fn join(parts: impl IntoIterator<Item = Option<String>>) -> String {
    let parts = Vec::from_iter(parts.into_iter().flatten());
    if parts.is_empty() { "no policy".to_owned() } else { parts.join("; ") }
}

fn one_line(document: &str) -> String {
    Vec::from_iter(document.lines().map(str::trim)).join(" ")
}
