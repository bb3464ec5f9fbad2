//! Rows of IAM permissions, reused names, inline policies and policy versions. They have no
//! `Debug`, so that names stay out of traces.

use std::collections::BTreeMap;

use strongroom_base::{AccountId, UnixMillis};
use strongroom_policy::{PolicyDocument, PolicyKind};
use strongroom_store_proto::{self as format, store};

use super::{
    invalid_field,
    names::{decode_tags, stored_tags},
    policies::parse_stored_document,
};
use crate::rows::cluster::{ClusterInfo, RecordError};

/// The marker row by which releases up to 0.12.0 stored that *IAM permissions* were on. Only the
/// migration reads it.
#[derive(Clone)]
pub struct IamPermissions {
    /// The account for which IAM permissions are turned on.
    pub(crate) account: AccountId,
}

impl IamPermissions {
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::IamPermissionsRow { account: self.account.to_string() })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "IamPermissionsRow";
        let row: store::IamPermissionsRow = format::decode(ROW, bytes)?;
        Ok(Self { account: row.account.parse().map_err(|_| invalid_field(ROW, "account"))? })
    }
}

/// A counter that shows whether a policy or grant was written before or after a principal's name
/// was reused.
#[derive(Clone)]
pub struct NameGeneration {
    /// The account in which reuses of user and role names are counted.
    pub(crate) account: AccountId,
    /// Incremented each time the name of a deleted user or role is reused.
    pub(crate) generation: u64,
}

impl NameGeneration {
    /// Encodes the row that counts the reuses of user and role names.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::NameGenerationRow {
            account: self.account.to_string(),
            generation: self.generation,
        })
    }

    /// Decodes the row that counts the reuses of user and role names.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "NameGenerationRow";
        let row: store::NameGenerationRow = format::decode(ROW, bytes)?;
        Ok(Self {
            account: row.account.parse().map_err(|_| invalid_field(ROW, "account"))?,
            generation: row.generation,
        })
    }
}

/// The description, tags and version list of a managed policy. They have their own row, which key
/// operations don't read.
#[derive(Clone)]
pub struct PolicyDetails {
    /// The account that owns the managed policy.
    pub(crate) account: AccountId,
    pub(crate) description: String,
    pub(crate) tags: BTreeMap<String, String>,
    /// The creation time of each version, by version number.
    pub(crate) versions: BTreeMap<u64, UnixMillis>,
    /// The number of the managed policy's version that is in effect.
    pub(crate) default_version: u64,
    /// The highest version number ever assigned.
    pub(crate) last_version: u64,
}

impl PolicyDetails {
    /// Returns the details of a new policy, with one version and no tags.
    pub(crate) fn for_new_policy(
        cluster: &ClusterInfo,
        description: &str,
        created: UnixMillis,
    ) -> Self {
        Self {
            account: cluster.account.clone(),
            description: description.to_owned(),
            tags: BTreeMap::new(),
            versions: [(1, created)].into(),
            default_version: 1,
            last_version: 1,
        }
    }

    /// Encodes the row with a managed policy's description, tags and version list.
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::PolicyDetailsRow {
            account: self.account.to_string(),
            description: self.description.clone(),
            tags: stored_tags(&self.tags),
            versions: self
                .versions
                .iter()
                .map(|(number, created)| store::StoredPolicyVersion {
                    number: *number,
                    created_ms: created.0,
                })
                .collect(),
            default_version: self.default_version,
            last_version: self.last_version,
        })
    }

    /// Decodes the row with a managed policy's description, tags and version list.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "PolicyDetailsRow";
        let row: store::PolicyDetailsRow = format::decode(ROW, bytes)?;
        Ok(Self {
            account: row.account.parse().map_err(|_| invalid_field(ROW, "account"))?,
            description: row.description,
            tags: decode_tags(ROW, row.tags)?,
            versions: row
                .versions
                .iter()
                .map(|version| (version.number, UnixMillis(version.created_ms)))
                .collect(),
            default_version: row.default_version,
            last_version: row.last_version,
        })
    }
}

/// The document of a managed policy's version other than the default version.
#[derive(Clone)]
pub struct PolicyVersion {
    /// The account that owns the managed policy.
    pub(crate) account: AccountId,
    /// The version number, or 0 if the row is free for another version.
    pub(crate) number: u64,
    /// The JSON of this version of the managed policy.
    pub(crate) text: String,
}

impl PolicyVersion {
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::PolicyVersionRow {
            account: self.account.to_string(),
            number: self.number,
            document: self.text.clone(),
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "PolicyVersionRow";
        let row: store::PolicyVersionRow = format::decode(ROW, bytes)?;
        Ok(Self {
            account: row.account.parse().map_err(|_| invalid_field(ROW, "account"))?,
            number: row.number,
            text: row.document,
        })
    }
}

/// A policy that belongs to one user, role or group.
#[derive(Clone)]
pub struct InlinePolicy {
    /// The account of the user, role or group that the policy belongs to.
    pub(crate) account: AccountId,
    /// The policy's name and owner, as shown in explanations of access decisions.
    pub(crate) label: String,
    /// The policy's JSON, as shown to users.
    pub(crate) text: String,
    /// The parsed form of `text`, which access checks evaluate.
    pub(crate) document: PolicyDocument,
}

impl InlinePolicy {
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::InlinePolicyRow {
            account: self.account.to_string(),
            label: self.label.clone(),
            document: self.text.clone(),
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "InlinePolicyRow";
        let row: store::InlinePolicyRow = format::decode(ROW, bytes)?;
        Ok(Self {
            account: row.account.parse().map_err(|_| invalid_field(ROW, "account"))?,
            label: row.label,
            document: parse_stored_document(ROW, PolicyKind::Inline, &row.document)?,
            text: row.document,
        })
    }
}
