//! The sort key and the search text for each kind of row.

use strongroom_admin_workflows::{application::constraint, key_users::KeyUser, names};
use strongroom_wire::v1::{
    GrantListEntry, Group, IamRole, KeyRotation, PendingChange, Policy, TokenMetadata, User,
};

use super::ListingRow;
use crate::{pages::access, text};

/// The order by date of creation.
const NEWEST_FIRST: (&str, &str) = ("created", "Newest first");

impl ListingRow for User {
    const ORDERS: &'static [(&'static str, &'static str)] = &[NEWEST_FIRST];

    fn rank(&self, _order: &str) -> u64 {
        self.created_ms
    }

    fn sort_key(&self) -> String {
        self.principal_name.clone()
    }

    fn search_text(&self) -> String {
        let tags = self.tags.iter().map(|tag| format!("tag:{}={}", tag.tag_key, tag.tag_value));
        let names = self.policy_names.iter().chain(&self.group_names).cloned();
        // Every user has the fixed role `policy`, so the list does not show it.
        let roles =
            self.roles.iter().map(|role| text::role(*role)).filter(|role| *role != "policy");
        let state = self.locked.then_some("locked out");
        let words = names.chain(tags).chain(roles.chain(state).map(str::to_owned));
        words.chain([access::team(self), text::date(self.created_ms)]).collect::<Vec<_>>().join(" ")
    }
}

impl ListingRow for IamRole {
    const ORDERS: &'static [(&'static str, &'static str)] = &[NEWEST_FIRST];

    fn rank(&self, _order: &str) -> u64 {
        self.principal.as_ref().map_or(0, |role| role.created_ms)
    }

    fn sort_key(&self) -> String {
        self.principal.as_ref().map(ListingRow::sort_key).unwrap_or_default()
    }

    fn search_text(&self) -> String {
        format!(
            "{} {}",
            self.description,
            self.principal.as_ref().map(ListingRow::search_text).unwrap_or_default()
        )
    }
}

impl ListingRow for Group {
    const ORDERS: &'static [(&'static str, &'static str)] =
        &[NEWEST_FIRST, ("members", "Most members first")];

    fn rank(&self, order: &str) -> u64 {
        if order == "members" { self.members } else { self.created_ms }
    }

    fn sort_key(&self) -> String {
        self.group_name.clone()
    }

    fn search_text(&self) -> String {
        self.policy_names.join(" ")
    }
}

impl ListingRow for Policy {
    const ORDERS: &'static [(&'static str, &'static str)] =
        &[("changed", "Last changed first"), ("attachments", "Most attachments first")];

    fn rank(&self, order: &str) -> u64 {
        if order == "attachments" { self.attachments } else { self.updated_ms }
    }

    fn sort_key(&self) -> String {
        self.policy_name.clone()
    }

    fn search_text(&self) -> String {
        format!("{} {}", self.description, text::date(self.updated_ms))
    }
}

impl ListingRow for GrantListEntry {
    const ORDERS: &'static [(&'static str, &'static str)] = &[NEWEST_FIRST];

    fn rank(&self, _order: &str) -> u64 {
        self.created_ms
    }

    fn sort_key(&self) -> String {
        format!("{} {} {}", names::principal(&self.grantee_principal), self.key_arn, self.grant_id)
    }

    fn search_text(&self) -> String {
        let (operations, created) = (self.operations.join(" "), text::time(self.created_ms));
        format!("{} {operations} {} {created}", self.name, constraint(self))
    }
}

impl ListingRow for KeyRotation {
    fn sort_key(&self) -> String {
        // Sort the newest version first.
        format!("{:010} {}", u32::MAX - self.key_version, self.key_material_id)
    }

    fn search_text(&self) -> String {
        format!("{} {}", self.key_version, text::time(self.rotation_date_ms))
    }
}

impl ListingRow for TokenMetadata {
    fn sort_key(&self) -> String {
        format!("{:020} {}", u64::MAX - self.created_ms, self.token_id)
    }

    fn search_text(&self) -> String {
        let (created, expires) = (text::time(self.created_ms), text::time(self.expires_ms));
        format!("{} {created} {expires}", text::role(self.role))
    }
}

impl ListingRow for PendingChange {
    fn sort_key(&self) -> String {
        format!("{:020} {}", self.created_ms, self.change_id)
    }

    fn search_text(&self) -> String {
        let parts = self.parts.iter().chain(self.steps.iter().flat_map(|step| &step.parts));
        let operations = self.steps.iter().map(|step| step.operation.as_str());
        let values: Vec<_> = parts.map(|part| part.value.as_str()).chain(operations).collect();
        format!("{} {} {}", self.operation, self.requested_by, values.join(" "))
    }
}

impl ListingRow for KeyUser {
    fn sort_key(&self) -> String {
        self.name.clone()
    }

    fn search_text(&self) -> String {
        let ways = self.ways.iter().chain(&self.steps);
        let ways = ways.map(|(way, operations)| format!("{way} {}", operations.join(" ")));
        ways.chain(self.credential_problem.map(str::to_owned)).collect::<Vec<_>>().join(" ")
    }
}
