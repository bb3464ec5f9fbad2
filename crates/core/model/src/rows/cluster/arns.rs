//! The ARNs of the cluster's keys, aliases, principals and other resources.

use std::fmt::Write as _;

use strongroom_base::KeyId;

use super::ClusterInfo;
use crate::rows::{Principal, PrincipalKind};

impl ClusterInfo {
    /// Returns the ARN of a key: `arn:<partition>:kms:<region>:<account>:key/<key id>`.
    #[must_use]
    pub fn key_arn(&self, key: KeyId) -> String {
        self.key_arn_in_region(self.region.as_str(), key)
    }

    /// Returns the ARN that a key has in `region`.
    #[must_use]
    pub fn key_arn_in_region(&self, region: &str, key: KeyId) -> String {
        // Every key operation needs this ARN, and `format!` would grow its string three times.
        let mut arn = String::with_capacity(128);
        let (partition, account) = (self.partition.as_str(), self.account.as_str());
        arn.extend(["arn:", partition, ":kms:", region, ":", account, ":key/"]);
        write!(arn, "{key}").expect("a string takes any text");
        arn
    }

    /// Returns the wildcard ARN that stands for a key that is about to be created in `region`, as
    /// in AWS.
    pub(crate) fn any_key_arn(&self, region: &str) -> String {
        format!("arn:{}:kms:{region}:{}:key/*", self.partition.as_str(), self.account)
    }

    /// Returns the ARN of an alias:
    /// `arn:<partition>:kms:<region>:<account>:alias/<name>`. The name includes `alias/`.
    #[must_use]
    pub fn alias_arn(&self, name: &str) -> String {
        format!("{}{name}", self.arn_prefix())
    }

    /// Returns the ARN of a user or role: `arn:<partition>:iam::<account>:user/<path><name>`.
    #[must_use]
    pub fn principal_arn(&self, principal: &Principal) -> String {
        let kind = match principal.kind {
            PrincipalKind::User => ":user/",
            PrincipalKind::Role => ":role/",
        };
        let (partition, account) = (self.partition.as_str(), self.account.as_str());
        ["arn:", partition, ":iam::", account, kind, &principal.path, &principal.name].concat()
    }

    /// Returns the ARN of a session:
    /// `arn:<partition>:sts::<account>:assumed-role/<role>/<session>`.
    #[must_use]
    pub fn session_arn(&self, role: &str, session: &str) -> String {
        let (partition, account) = (self.partition.as_str(), &self.account);
        format!("arn:{partition}:sts::{account}:assumed-role/{role}/{session}")
    }

    /// Returns the ARN of an identity provider:
    /// `arn:<partition>:iam::<account>:oidc-provider/<name>`.
    #[must_use]
    pub fn provider_arn(&self, name: &str) -> String {
        self.identity_arn(&format!("oidc-provider/{name}"))
    }

    /// Returns the ARN of an IAM resource: `arn:<partition>:iam::<account>:<resource>`.
    #[must_use]
    pub fn identity_arn(&self, resource: &str) -> String {
        format!("arn:{}:iam::{}:{resource}", self.partition.as_str(), self.account)
    }

    /// Returns the prefix of this cluster's KMS ARNs: `arn:<partition>:kms:<region>:<account>:`.
    #[must_use]
    pub fn arn_prefix(&self) -> String {
        let (partition, region) = (self.partition.as_str(), self.region.as_str());
        format!("arn:{partition}:kms:{region}:{}:", self.account)
    }
}
