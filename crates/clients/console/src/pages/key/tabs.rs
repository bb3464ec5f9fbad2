//! The tabs of a key's page, in five groups.

use strongroom_operations::Operation;
use strongroom_wire::v1::KeyMetadata;

use super::attempt::OperationPair;
use crate::text;

/// The tab that opens first, and that every visitor may see.
pub(super) static SUMMARY: KeyTab = tab("Details", "configuration", "Summary");

/// One tab of a key's page.
#[derive(Clone, Copy)]
pub(super) struct KeyTab {
    /// The title of the group that the tab is in.
    pub(super) group: &'static str,
    /// The value of `tab` in the page's address.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
}

const fn tab(group: &'static str, name: &'static str, title: &'static str) -> KeyTab {
    KeyTab { group, name, title }
}

/// The tabs that a key has and a visitor may see. Those of one group are next to each other.
pub(super) struct KeyTabs(Vec<KeyTab>);

impl KeyTabs {
    /// Selects the tabs. `may` says whether the visitor and the key allow an operation.
    pub(super) fn of(key: &KeyMetadata, may: impl Fn(Operation) -> bool) -> Self {
        let kind = text::key_type(key.key_spec);
        let is_imported = key.origin == "EXTERNAL";
        let material = if is_imported { "Key material" } else { "Rotation" };
        let has_versions =
            is_imported || may(Operation::ListKeyRotations) || may(Operation::RotateKeyOnDemand);
        let may_see_users = may(Operation::ListKeyUsers) || may(Operation::SimulatePrincipalPolicy);
        let all = [
            (SUMMARY, true),
            (tab("Details", "aliases", "Aliases"), true),
            (tab("Details", "tags", "Tags"), may(Operation::ListResourceTags)),
            (tab("Use it", "try", "Try it"), OperationPair::of(key).is_some()),
            (tab("Use it", "use", "Examples"), kind == "Symmetric"),
            (tab("Use it", "public-key", "Public key"), may(Operation::GetPublicKey)),
            (tab(material, "versions", material), has_versions),
            (tab("Permissions", "users", "Who can use it"), may_see_users),
            (tab("Permissions", "policy", "Policy"), may(Operation::GetKeyPolicy)),
            (tab("Permissions", "grants", "Grants"), may(Operation::ListGrants)),
            (tab("Activity", "events", "Audit events"), may(Operation::ListEvents)),
            (tab("Activity", "history", "History"), may(Operation::ListChanges)),
        ];
        Self(all.into_iter().filter_map(|(tab, is_shown)| is_shown.then_some(tab)).collect())
    }

    pub(super) fn find(&self, name: &str) -> Option<&KeyTab> {
        self.0.iter().find(|tab| tab.name == name)
    }

    /// Returns the tabs of each group, and whether the tab `selected` is among them.
    pub(super) fn groups(&self, selected: &str) -> Vec<(&[KeyTab], bool)> {
        let groups = self.0.chunk_by(|one, other| one.group == other.group);
        groups.map(|tabs| (tabs, tabs.iter().any(|tab| tab.name == selected))).collect()
    }
}
