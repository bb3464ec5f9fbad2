//! The sort key and the search text for each kind of row.

use strongroom_admin_workflows::{application::constraint, key_users::KeyUser, names};
use strongroom_wire::v1::{
    GrantListEntry, Group, IamRole, KeyRotation, PendingChange, Policy, TokenMetadata, User,
};

use super::ListingRow;
use crate::text;

impl ListingRow for User {
    fn sort_key(&self) -> String {
        self.principal_name.clone()
    }

    fn search_text(&self) -> String {
        let tags = self.tags.iter().map(|tag| format!("{}={}", tag.tag_key, tag.tag_value));
        let names = self.policy_names.iter().chain(&self.group_names).cloned();
        names.chain(tags).collect::<Vec<_>>().join(" ")
    }
}

impl ListingRow for IamRole {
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
    fn sort_key(&self) -> String {
        self.group_name.clone()
    }

    fn search_text(&self) -> String {
        self.policy_names.join(" ")
    }
}

impl ListingRow for Policy {
    fn sort_key(&self) -> String {
        self.policy_name.clone()
    }

    fn search_text(&self) -> String {
        self.description.clone()
    }
}

impl ListingRow for GrantListEntry {
    fn sort_key(&self) -> String {
        format!("{} {} {}", names::principal(&self.grantee_principal), self.key_arn, self.grant_id)
    }

    fn search_text(&self) -> String {
        format!("{} {} {}", self.name, self.operations.join(" "), constraint(self))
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
        text::role(self.role).to_owned()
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
        self.ways.keys().chain(self.steps.keys()).cloned().collect::<Vec<_>>().join(" ")
    }
}
