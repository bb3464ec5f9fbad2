//! The table of actions that policies can allow, with the resource type and condition keys of each.
//!
//! The `kms`, `s3` and `sts` actions have the names, access levels and condition keys of AWS's
//! Service Authorization Reference. That reference lacks `kms:Encapsulate` and `kms:Decapsulate`,
//! so their rows are derived from the parameters of the operations. The `strongroom` actions cover
//! features that AWS KMS doesn't have, and the `ssh` and `kmip` actions cover those protocols.

mod iam;
mod operations;
mod set;
mod table;

use std::{fmt, sync::LazyLock};

pub use operations::required_actions;
pub use set::ActionSet;
pub use table::Action;

use crate::{
    glob::{Glob, StepBudget},
    keys::Key,
};

/// AWS's classification of an action by what it can do, in five levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AccessLevel {
    /// Lists resources.
    List,
    /// Reads a resource, but changes nothing.
    Read,
    /// Changes or uses a resource.
    Write,
    /// Changes tags only.
    Tagging,
    /// Changes who has access.
    PermissionsManagement,
}

/// The type of resource that an action applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ActionResourceType {
    /// A key: `arn:<partition>:kms:<region>:<account>:key/<id>`.
    Key,
    /// An alias, and each key that it points to before or after the operation. Each needs a
    /// separate decision: identity-based policies decide about the alias, and a key is treated as
    /// for any other action.
    AliasAndKey,
    /// A role: `arn:<partition>:iam::<account>:role/<name>`.
    Role,
    /// A bucket or an object: `arn:<partition>:s3:::<bucket>[/<name>]`.
    Object,
    /// A user, role, group, policy or identity provider, whose ARN has one of these prefixes after
    /// the account. Only identity-based policies decide about it.
    Iam(&'static [&'static str]),
    /// No specific resource. Only statements with the resource `*` apply.
    Any,
}

/// The properties of one action: its name, access level, resource type and condition keys.
pub(crate) struct ActionDefinition {
    /// The action's name in policies, such as `kms:Decrypt`.
    pub(crate) name: &'static str,
    /// AWS's classification of the policy action, such as reading, writing or tagging.
    pub(crate) access_level: AccessLevel,
    /// The type of resource that the policy action applies to.
    pub(crate) resource: ActionResourceType,
    /// The groups of condition keys that requests for this action can have, besides the global ones
    /// and those of its resource.
    pub(crate) condition_keys: &'static [&'static [Key]],
    /// For an `iam` action, the `strongroom` actions that together are equivalent to it.
    pub(crate) counterparts: &'static [Action],
}

/// The condition keys that describe a KMS key, for any action on one.
const KMS_KEY_CONDITION_KEYS: &[Key] = &[
    Key::ResourceTag,
    Key::CustomerMasterKeySpec,
    Key::CustomerMasterKeyUsage,
    Key::KeyOrigin,
    Key::KeySpec,
    Key::KeyUsage,
    Key::MultiRegion,
    Key::MultiRegionKeyType,
    Key::ResourceAliases,
];

impl Key {
    /// Whether this condition key describes the KMS key of a request, as its tags and aliases do.
    pub(crate) fn describes_kms_key(self) -> bool {
        KMS_KEY_CONDITION_KEYS.contains(&self)
    }
}

/// The condition keys that describe a role, for any policy action on one.
const ROLE_CONDITION_KEYS: &[Key] = &[Key::ResourceTag, Key::RoleResourceTag];

/// The condition keys that describe the user or role that an `iam` action manages.
const PRINCIPAL_CONDITION_KEYS: &[Key] =
    &[Key::PermissionsBoundary, Key::ResourceTag, Key::RoleResourceTag];

impl Action {
    /// Returns the action's name in policies, such as `kms:Decrypt`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// Returns the action with this name, ignoring ASCII case. Wildcards are not expanded.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|action| action.name().eq_ignore_ascii_case(name))
    }

    /// Returns AWS's classification of the policy action, such as reading, writing or tagging.
    #[must_use]
    pub fn access_level(self) -> AccessLevel {
        self.row().access_level
    }

    /// Returns the type of resource that the action applies to.
    #[must_use]
    pub fn resource(self) -> ActionResourceType {
        self.row().resource
    }

    /// Returns the condition keys that the action's requests can have, other than the global ones.
    pub fn condition_keys(self) -> impl Iterator<Item = Key> {
        let of_resource = match self.resource() {
            ActionResourceType::Key | ActionResourceType::AliasAndKey => KMS_KEY_CONDITION_KEYS,
            ActionResourceType::Role => ROLE_CONDITION_KEYS,
            ActionResourceType::Object => {
                &[Key::S3AuthType, Key::S3SignatureVersion, Key::S3TlsVersion]
            }
            ActionResourceType::Iam([.., "role/" | "user/"]) => PRINCIPAL_CONDITION_KEYS,
            ActionResourceType::Iam(_) => &[Key::ResourceTag],
            ActionResourceType::Any => &[],
        };
        self.row().condition_keys.iter().copied().chain([of_resource]).flatten().copied()
    }

    /// Whether requests for this action can have a value for `key` in AWS.
    #[must_use]
    pub fn has_condition_key_in_aws(self, key: Key) -> bool {
        let claim = key == Key::Claim && self.resource() == ActionResourceType::Role;
        claim || key.is_global() || self.condition_keys().any(|own| own == key)
    }

    /// Whether requests for this action can have a value for `key` in Strongroom.
    #[must_use]
    pub fn can_have_condition_key(self, key: Key) -> bool {
        let is_anonymous = self == Self::AssumeRoleWithWebIdentity;
        let is_of_user = matches!(self, Self::GetSessionToken | Self::RenewToken)
            || self.name().starts_with("kmip:");
        match key {
            _ if key.is_only_in_aws() || !self.has_condition_key_in_aws(key) => false,
            // The S3 gateway is the only service that acts for callers, and the only one that
            // passes on HTTP headers.
            Key::ViaService => matches!(self, Self::Decrypt | Self::GenerateDataKey),
            Key::Referer | Key::UserAgent => self.resource() == ActionResourceType::Object,
            Key::Claim => {
                is_anonymous || matches!(self, Self::SetSourceIdentity | Self::TagSession)
            }
            Key::FederatedProvider => !is_of_user,
            Key::SourceIdentity | Key::TokenIssueTime => !is_anonymous && !is_of_user,
            Key::PrincipalAccount
            | Key::PrincipalArn
            | Key::PrincipalTag
            | Key::PrincipalType
            | Key::UserId
            | Key::Username => !is_anonymous,
            _ => true,
        }
    }

    /// Whether the action is allowed only by an `Allow` that names its service, and not by `*` or
    /// `NotAction`. This keeps documents that predate the action from allowing it.
    #[must_use]
    pub fn must_be_named(self) -> bool {
        self as usize >= Self::SignSshCertificate as usize
    }

    /// Whether every caller is allowed this action regardless of policies, as in AWS.
    #[must_use]
    pub const fn is_always_allowed(self) -> bool {
        matches!(self, Self::GetCallerIdentity | Self::WhoAmI)
    }

    /// Whether the action's request has an encryption context that is bound to a ciphertext.
    #[must_use]
    pub const fn has_encryption_context(self) -> bool {
        matches!(
            self,
            Self::Decrypt
                | Self::Encrypt
                | Self::GenerateDataKey
                | Self::GenerateDataKeyPair
                | Self::GenerateDataKeyPairWithoutPlaintext
                | Self::GenerateDataKeyWithoutPlaintext
                | Self::ReEncryptFrom
                | Self::ReEncryptTo
        )
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ActionSet {
    /// Returns the set without the actions that [must be named](Action::must_be_named).
    pub(crate) fn without_must_be_named(self) -> Self {
        self.iter().filter(|action| !action.must_be_named()).collect()
    }

    /// Returns the actions that match a pattern such as `kms:Describe*`, ignoring ASCII case.
    #[must_use]
    pub fn matching(pattern: &str) -> Self {
        static NAMES: LazyLock<Vec<(String, Action)>> = LazyLock::new(|| {
            let lower = |action: &Action| (action.name().to_ascii_lowercase(), *action);
            Action::ALL.iter().map(lower).collect()
        });
        if !pattern.contains(['*', '?']) {
            return Action::from_name(pattern).into_iter().collect();
        }
        let glob = Glob::new(&pattern.to_ascii_lowercase());
        // Each pattern gets its own step budget, so that its meaning doesn't depend on the rest of
        // the document.
        let steps = StepBudget::default();
        let matches = |(name, _): &&(String, Action)| glob.matches(name, &steps).unwrap_or(false);
        NAMES.iter().filter(matches).map(|(_, action)| *action).collect()
    }
}

#[cfg(test)]
mod tests;
