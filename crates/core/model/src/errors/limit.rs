//! The quotas that a change can exceed.

use strongroom_base::limits;

/// A quota that a refused change would have exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuotaKind {
    /// The number of barrier epochs in the keyring.
    #[error("the keyring is full: first drop a barrier epoch that is not in use")]
    BarrierEpochs,
    /// The number of versions of a key that on-demand rotations create.
    #[error("a key can have at most {max} versions from rotations on demand", max = limits::VERSIONS_ON_DEMAND_MAX)]
    Versions,
    /// The number of imported key materials of a key.
    #[error("a key can have at most {max} imported materials", max = limits::IMPORTED_MATERIALS_MAX)]
    Materials,
    /// The number of audit feeds.
    #[error("a cluster can have at most {max} feeds", max = crate::FEEDS_MAX)]
    Feeds,
    /// The number of revoked certificates.
    #[error("at most {max} certificates can be revoked: reinstate those that have expired", max = limits::CERTIFICATES_MAX)]
    RevokedCertificates,
    /// The number of cluster members.
    #[error("a cluster can have at most {max} members", max = limits::MEMBERS_MAX)]
    Members,
    /// The number of aliases of a key.
    #[error("a key can have at most {max} aliases", max = limits::ALIASES_OF_KEY_MAX)]
    Aliases,
    /// The number or total size of a key's tags.
    #[error(
        "a key can have at most {max} tags, with at most {bytes} bytes in total",
        max = limits::TAGS_OF_KEY_MAX,
        bytes = limits::TAGS_OF_KEY_BYTES_MAX
    )]
    Tags,
    /// The number or total size of the tags of a principal, policy or identity provider.
    #[error(
        "a principal or policy can have at most {max} tags, with at most {bytes} bytes in total",
        max = limits::TAGS_OF_KEY_MAX,
        bytes = limits::TAGS_OF_KEY_BYTES_MAX
    )]
    UserTags,
    /// The number of policies of a principal or group.
    #[error("a principal or group can have at most {max} policies", max = limits::POLICIES_OF_ONE_MAX)]
    Policies,
    /// The number of groups that a user belongs to.
    #[error("a principal can belong to at most {max} groups", max = limits::GROUPS_OF_PRINCIPAL_MAX)]
    Groups,
    /// The number of access keys of a user.
    #[error(
        "a user can have at most {max} access keys, also counting inactive ones: delete one first",
        max = limits::ACCESS_KEYS_OF_USER_MAX
    )]
    AccessKeys,
    /// The number of grantees of a key, or of grants for one grantee.
    #[error(
        "a key can have at most {max} grantees, each with at most {grants} grants",
        max = limits::GRANTEES_OF_KEY_MAX,
        grants = limits::GRANTS_OF_GRANTEE_MAX
    )]
    Grants,
    /// The number of pending changes.
    #[error(
        "{max} changes already wait for a second person: have some approved or rejected first",
        max = limits::PENDING_CHANGES_MAX
    )]
    PendingChanges,
    /// The number of pending changes of one person, or of all sessions of one role.
    #[error(
        "too many of your changes wait for a second person ({of_person} of one user, or {of_role} of \
         one role): have some completed or rejected first. `strongroom approval reject --author` \
         rejects them all",
        of_person = limits::PENDING_CHANGES_OF_PERSON_MAX,
        of_role = limits::PENDING_CHANGES_OF_ROLE_MAX
    )]
    OwnPendingChanges,
    /// The smaller number of pending changes that applies to a team or a KMIP client.
    #[error(
        "too many changes wait for a second person ({of_team} of one team, or {all} of all teams and \
         KMIP clients): have some completed or rejected first",
        of_team = limits::PENDING_CHANGES_OF_TEAM_MAX,
        all = limits::PENDING_CHANGES_MAX / 2
    )]
    ShareOfPendingChanges,
    /// The size of a plan that is approved as a whole.
    #[error("a plan can have at most {steps} steps and {kib} KiB, with their descriptions: make \
         the changes in several parts", steps = limits::PLAN_STEPS_MAX, kib = limits::PLAN_BYTES_MAX / 1024)]
    Plan,
    /// The number of services that have a service-managed key.
    #[error("at most {max} services can have keys", max = limits::SERVICE_KEYS_MAX)]
    ServiceKeys,
    /// The number of service-managed keys that one principal has created.
    #[error(
        "one principal can create the keys of at most {max} services",
        max = limits::SERVICE_KEYS_OF_PRINCIPAL_MAX
    )]
    ServiceKeysOfPrincipal,
    /// The number of versions of a policy.
    #[error("a policy can have at most {max} versions: delete one first", max = limits::POLICY_VERSIONS_MAX)]
    PolicyVersions,
    /// The size of an identity provider's row, or the number of its audiences.
    #[error("the identity provider would be too large: remove tags or audiences")]
    IdentityProvider,
}

/// The maximum number of audit feeds in a cluster.
pub const FEEDS_MAX: u8 = 8;
