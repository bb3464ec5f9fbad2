//! Compares the settings of the members. A difference causes a warning, but never stops a start, a
//! join or a running job.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::NodeId;

use crate::{
    cluster::setup,
    config::{
        FeedsConfig,
        shared::{self, SharedSettings},
    },
    core::NodeCore,
    monitoring::warnings::{Kind, OperatorWarning},
    text::node_list,
};

/// The configuration settings that all members should share, as each member reports them.
type SettingsByMember = BTreeMap<NodeId, SharedSettings>;

/// Collects the settings that should be equal on all members, from this node and those that
/// reported recently.
fn settings_by_member(core: &NodeCore) -> SettingsByMember {
    let setups = setup::setup_by_member(core).into_iter();
    setups.filter_map(|(node, setup)| Some((node, setup?.settings.clone()))).collect()
}

/// Returns, for each setting, the largest group of members that agree on it. A tie goes to a group
/// that sets it, and then to the group with the lowest node id.
fn majorities(members: &SettingsByMember) -> impl Iterator<Item = (&String, Vec<NodeId>)> {
    let keys: BTreeSet<_> = members.values().flat_map(SharedSettings::keys).collect();
    keys.into_iter().filter_map(move |key| {
        let mut groups = BTreeMap::<_, Vec<NodeId>>::new();
        for (node, settings) in members {
            let value = settings.get(key).map(|value| shared::comparable_value(key, value));
            groups.entry(value).or_default().push(*node);
        }
        let (_, largest) = groups
            .into_iter()
            .min_by_key(|(value, it)| (members.len() - it.len(), value.is_none(), it[0]))?;
        Some((key, largest))
    })
}

/// Returns warnings about members whose settings differ, worded identically on every member. They
/// can be read without logging in, so they contain no values.
pub fn warnings(core: &NodeCore) -> Vec<OperatorWarning> {
    let advice = "give all members the same settings, and restart those that you change";
    let problems = describe_setting_differences(&settings_by_member(core)).into_iter();
    problems.map(|problem| OperatorWarning::new(Kind::Settings, problem, advice)).collect()
}

/// Returns sentences that name each member whose settings differ from the majority's, and those
/// settings.
fn describe_setting_differences(members: &SettingsByMember) -> Vec<String> {
    let mut keys = BTreeMap::<_, Vec<&str>>::new();
    for (key, majority) in majorities(members) {
        for node in members.keys().filter(|node| !majority.contains(node)) {
            keys.entry((*node, majority.clone())).or_default().push(key);
        }
    }
    let lines = keys.into_iter().map(|((node, majority), keys)| {
        format!("node {node} differs from {} in {}", node_list(majority), keys.join(", "))
    });
    lines.collect()
}

/// Returns the settings that most members have, in two parts: those that a new node can copy, and
/// those that an operator must set by hand.
pub fn for_new_node(core: &NodeCore) -> (SharedSettings, SharedSettings) {
    let members = settings_by_member(core);
    majorities(&members)
        .filter_map(|(key, nodes)| Some((key.clone(), members[&nodes[0]].get(key)?.clone())))
        .partition(|(key, _)| !shared::MANUAL_SETTINGS.contains(&key.as_str()))
}

/// Names the members whose `[feeds]` settings satisfy `forbids`, if they are at least half of the
/// members that report.
pub fn forbidding_members(
    core: &NodeCore,
    forbids: impl Fn(&FeedsConfig) -> bool,
) -> Option<String> {
    let mut members = settings_by_member(core);
    let count = members.len();
    members
        .retain(|_, settings| shared::feeds_config(settings).is_some_and(|feeds| forbids(&feeds)));
    (!members.is_empty() && 2 * members.len() >= count).then(|| node_list(members.into_keys()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compared(key: &str, values: &[Option<&str>]) -> Vec<String> {
        let members = values.iter().zip(1..).map(|(value, id)| {
            let settings = value.map(|value| (key.to_owned(), value.to_owned()));
            (NodeId::new(id).unwrap(), SharedSettings::from_iter(settings))
        });
        describe_setting_differences(&members.collect())
    }

    #[test]
    fn the_minority_is_named_and_in_a_tie_the_newer_node() {
        let named = compared("feeds.hosts", &[None, Some("[]"), Some("[]")]);
        assert_eq!(named, ["node 1 differs from nodes 2, 3 in feeds.hosts"]);
        let named = compared("backup.allow_http", &[Some("true"), None]);
        assert_eq!(named, ["node 2 differs from node 1 in backup.allow_http"]);
    }

    #[test]
    fn order_and_the_paths_of_secrets_are_no_difference() {
        for (key, one, other) in [
            ("feeds.hosts", r#"["a","b"]"#, r#"["b","a"]"#),
            ("backup.directory", r#""/a""#, r#""/a/""#),
            ("unsealers", r#"[{"name":"a","key_file":"1"}]"#, r#"[{"name":"a","key_file":"2"}]"#),
            ("console.identity_provider.client_secret", r#""/1""#, r#""/2""#),
        ] {
            assert!(compared(key, &[Some(one), Some(other)]).is_empty(), "{key}");
            assert_eq!(compared(key, &[Some(one), None]).len(), 1, "{key}");
        }
    }
}
