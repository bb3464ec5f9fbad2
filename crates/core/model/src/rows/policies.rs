//! Rows of policies and groups, and the counts of their attachments.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::UnixMillis;
use strongroom_policy::{PolicyDocument, PolicyKind};
use strongroom_store_proto::{self as format, store};

use super::invalid_field;
use crate::rows::{
    cluster::RecordError,
    names::{decode_tags, stored_tags},
};

/// A managed identity-based policy, parsed when its row is decoded. Has no `Debug`, so that names
/// stay out of traces.
pub struct ManagedPolicy {
    /// Unique within the account.
    pub name: String,
    /// The policy's JSON, as shown to users.
    pub text: String,
    /// The parsed form of `text`.
    pub document: PolicyDocument,
    /// Creation time.
    pub created: UnixMillis,
    /// When the document was last replaced.
    pub updated: UnixMillis,
    /// The IAM path that precedes the name in the ARN, such as `team/`. Usually empty.
    pub path: String,
}

impl ManagedPolicy {
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::PolicyRow {
            name: self.name.clone(),
            document: self.text.clone(),
            created_ms: self.created.0,
            path: self.path.clone(),
            updated_ms: self.updated.0,
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "PolicyRow";
        let row: store::PolicyRow = format::decode(ROW, bytes)?;
        Ok(Self {
            document: parse_stored_document(ROW, PolicyKind::Managed, &row.document)?,
            name: row.name,
            text: row.document,
            created: UnixMillis(row.created_ms),
            path: row.path,
            updated: UnixMillis(row.updated_ms),
        })
    }
}

/// The key policy that is attached to one key.
pub struct KeyPolicy {
    /// The policy's JSON, as shown to users.
    pub text: String,
    /// The parsed form of `text`.
    pub document: PolicyDocument,
    /// The name generation at the time when the policy was written.
    pub name_generation: u64,
}

impl KeyPolicy {
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::KeyPolicyRow {
            document: self.text.clone(),
            name_generation: self.name_generation,
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "KeyPolicyRow";
        let row: store::KeyPolicyRow = format::decode(ROW, bytes)?;
        Ok(Self {
            document: parse_stored_document(ROW, PolicyKind::Key, &row.document)?,
            name_generation: row.name_generation,
            text: row.document,
        })
    }
}

/// Parses the JSON of a policy that was read from a row. A failure makes the row unreadable.
pub(super) fn parse_stored_document(
    row: &'static str,
    kind: PolicyKind,
    text: &str,
) -> Result<PolicyDocument, RecordError> {
    PolicyDocument::parse(kind, text.as_bytes()).map_err(|_| invalid_field(row, "document"))
}

/// An IAM group, whose policies apply to all its members.
#[derive(Clone, PartialEq, Eq)]
pub struct Group {
    /// Unique within the account.
    pub name: String,
    /// Names of the managed policies that are attached to the group.
    pub policies: BTreeSet<String>,
    /// Creation time.
    pub created: UnixMillis,
    /// The IAM path that precedes the name in the ARN, such as `team/`. Usually empty.
    pub path: String,
    /// Names of the group's inline policies.
    pub inline: BTreeSet<String>,
    /// Tag values by tag key.
    pub tags: BTreeMap<String, String>,
}

impl Group {
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::GroupRow {
            name: self.name.clone(),
            path: self.path.clone(),
            inline_policies: self.inline.iter().cloned().collect(),
            tags: stored_tags(&self.tags),
            policies: self.policies.iter().cloned().collect(),
            created_ms: self.created.0,
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "GroupRow";
        let row: store::GroupRow = format::decode(ROW, bytes)?;
        Ok(Self {
            name: row.name,
            path: row.path,
            inline: decode_sorted_names(ROW, "inline_policies", row.inline_policies)?,
            tags: decode_tags(ROW, row.tags)?,
            policies: decode_sorted_names(ROW, "policies", row.policies)?,
            created: UnixMillis(row.created_ms),
        })
    }
}

/// Decodes a stored list of names, which must be in strictly ascending order.
pub(super) fn decode_sorted_names(
    row: &'static str,
    name: &'static str,
    names: Vec<String>,
) -> Result<BTreeSet<String>, RecordError> {
    if !names.is_sorted_by(|one, next| one < next) {
        return Err(invalid_field(row, name));
    }
    Ok(names.into_iter().collect())
}

/// The number of principals and groups that a policy is attached to, or the number of members of a
/// group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AttachmentCount {
    /// How many principals and groups have the policy, or how many members the group has.
    pub count: u64,
}

impl AttachmentCount {
    /// Encodes the row that counts a policy's attachments or a group's members.
    pub(super) fn encode(self) -> Vec<u8> {
        format::encode(&store::UsersRow { count: self.count })
    }

    /// Decodes the row that counts a policy's attachments or a group's members.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::UsersRow = format::decode("UsersRow", bytes)?;
        Ok(Self { count: row.count })
    }
}

/// The marker row by which releases up to 0.12.0 stored that *strict permissions* were on. Only the
/// migration reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StrictPermissions {
    /// When strict permissions were turned on.
    pub since: UnixMillis,
}

impl StrictPermissions {
    pub(super) fn encode(self) -> Vec<u8> {
        format::encode(&store::StrictPermissionsRow { since_ms: self.since.0 })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::StrictPermissionsRow = format::decode("StrictPermissionsRow", bytes)?;
        Ok(Self { since: UnixMillis(row.since_ms) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_with_a_document_that_is_none_is_refused() {
        let row = |document: &str| {
            ManagedPolicy::decode(&format::encode(&store::PolicyRow {
                path: String::new(),
                name: "p".into(),
                document: document.into(),
                created_ms: 1,
                updated_ms: 2,
            }))
        };
        let text = r#"{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;
        let read = row(text).unwrap_or_else(|error| panic!("{error}"));
        assert!(ManagedPolicy::decode(&read.encode()).is_ok_and(|again| again.text == text));
        assert_eq!(row("{}").err(), Some(invalid_field("PolicyRow", "document")));
        let key =
            format::encode(&store::KeyPolicyRow { document: text.into(), name_generation: 0 });
        // The policy of a key names principals.
        assert_eq!(KeyPolicy::decode(&key).err(), Some(invalid_field("KeyPolicyRow", "document")));
    }

    #[test]
    fn names_out_of_order_are_refused() {
        let group = |policies: &[&str]| {
            let policies = policies.iter().map(ToString::to_string).collect();
            Group::decode(&format::encode(&store::GroupRow { policies, ..Default::default() }))
        };
        assert!(group(&["b", "a"]).is_err());
        assert!(group(&["a", "a"]).is_err());
        assert!(group(&["a", "b"]).is_ok_and(|group| group.policies.len() == 2));
    }
}
