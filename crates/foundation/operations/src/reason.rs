//! Why a request failed: the one list of reasons for errors, audit events and the code that reacts
//! to them.

use std::fmt;

macro_rules! reasons {
    (
        recorded { $($(#[$doc:meta])* $name:ident = $number:literal, $text:literal;)* }
        unrecorded { $($(#[$other_doc:meta])* $other:ident, $other_text:literal;)* }
    ) => {
        /// Why a request failed. Its text is the `reason` of `google.rpc.ErrorInfo`.
        ///
        /// A reason that audit records can contain has a number. The numbers are a stored format:
        /// never changed, never reused. A new number needs a new cluster version.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Reason {
            $($(#[$doc])* $name,)*
            $($(#[$other_doc])* $other,)*
            /// The error has no reason, or one that only a newer program knows. It is never sent.
            #[default]
            Unrecognised,
        }

        impl Reason {
            /// All reasons that can be sent.
            pub const ALL: &[Self] = &[$(Self::$name,)* $(Self::$other,)*];

            /// The reasons that have a number, by ascending number.
            pub const RECORDED: &[Self] = &[$(Self::$name,)*];

            /// Returns the reason that this number stands for in an audit record.
            #[must_use]
            pub const fn from_number(number: u16) -> Option<Self> {
                match number {
                    $($number => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// Returns the number stored in audit records, which is never 0. A reason without its
            /// own number is recorded as [`Reason::Internal`], which every member can read.
            #[must_use]
            pub const fn number(self) -> u16 {
                match self {
                    $(Self::$name => $number,)*
                    _ => Self::Internal.number(),
                }
            }

            /// Parses a text such as `KEY_DISABLED`. Returns [`Reason::Unrecognised`] for an
            /// unknown one.
            #[must_use]
            pub fn of(text: &str) -> Self {
                match text {
                    $($text => Self::$name,)*
                    $($other_text => Self::$other,)*
                    _ => Self::Unrecognised,
                }
            }

            /// Returns the text used in errors and audit events, such as `KEY_DISABLED`.
            #[must_use]
            pub const fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                    $(Self::$other => $other_text,)*
                    Self::Unrecognised => "",
                }
            }
        }
    };
}

reasons! {
  recorded {
    /// The node is sealed.
    Sealed = 1, "SEALED";
    /// The node does not belong to a formed cluster yet.
    Uninitialised = 2, "UNINITIALISED";
    /// No quorum can be reached, and nothing was proposed.
    NoQuorum = 3, "NO_QUORUM";
    /// The change was proposed, but it is not known whether it took effect.
    OutcomeUnknown = 4, "OUTCOME_UNKNOWN";
    /// The rows that the decision read kept changing before it could commit.
    Contention = 5, "CONTENTION";
    /// The node is overloaded.
    Overloaded = 6, "OVERLOADED";
    /// The disk is nearly full.
    DiskReserve = 7, "DISK_RESERVE";
    /// The deadline passed.
    DeadlineExceeded = 8, "DEADLINE_EXCEEDED";
    /// The node is shutting down.
    ShuttingDown = 9, "SHUTTING_DOWN";
    /// A bug in the program.
    Internal = 10, "INTERNAL";
    /// The node's state differs from the quorum's, or has not been compared yet.
    StateUnverified = 11, "STATE_UNVERIFIED";
    /// This node is not the leader.
    NotLeader = 12, "NOT_LEADER";

    /// A field is malformed or out of range.
    InvalidArgument = 64, "INVALID_ARGUMENT";
    /// A limit on size or count is exceeded.
    LimitExceeded = 65, "LIMIT_EXCEEDED";
    /// The client token was used for another request.
    IdempotencyMismatch = 66, "IDEMPOTENCY_MISMATCH";
    /// The page token is invalid, or belongs to another listing.
    InvalidPageToken = 67, "INVALID_PAGE_TOKEN";
    /// This version, or this kind of key, does not support the request.
    Unsupported = 68, "UNSUPPORTED";
    /// The document is not a valid policy, or would prevent its author from changing it again.
    MalformedPolicy = 69, "MALFORMED_POLICY";

    /// The request has no valid credentials.
    Unauthenticated = 128, "UNAUTHENTICATED";
    /// The caller lacks the permission for this request.
    AccessDenied = 129, "ACCESS_DENIED";
    /// The call was refused, and its principal's refusals have used up their budget in the audit log.
    DenialLimit = 130, "DENIAL_LIMIT";
    /// The change would leave the cluster without an administrator.
    LastAdministrator = 131, "LAST_ADMINISTRATOR";
    /// No such principal.
    PrincipalNotFound = 132, "PRINCIPAL_NOT_FOUND";
    /// No such token.
    TokenNotFound = 133, "TOKEN_NOT_FOUND";
    /// The operation needs an operator's certificate.
    OperatorCertificateRequired = 134, "OPERATOR_CERTIFICATE_REQUIRED";
    /// The principal doesn't have the role.
    RoleNotAttached = 135, "ROLE_NOT_ATTACHED";
    /// No such policy.
    PolicyNotFound = 136, "POLICY_NOT_FOUND";
    /// The policy is still attached to a principal or group.
    PolicyInUse = 137, "POLICY_IN_USE";
    /// The principal has another permissions boundary.
    BoundaryExists = 138, "BOUNDARY_EXISTS";
    /// No such group.
    GroupNotFound = 139, "GROUP_NOT_FOUND";
    /// A group with this name already exists.
    GroupExists = 140, "GROUP_EXISTS";
    /// The group has members or policies.
    GroupInUse = 141, "GROUP_IN_USE";
    /// No such grant.
    GrantNotFound = 142, "GRANT_NOT_FOUND";
    /// A principal has or had this name.
    PrincipalExists = 143, "PRINCIPAL_EXISTS";
    /// The principal has policies, groups or access keys.
    PrincipalInUse = 144, "PRINCIPAL_IN_USE";
    /// No such access key.
    AccessKeyNotFound = 145, "ACCESS_KEY_NOT_FOUND";
    /// No such identity provider.
    IdentityProviderNotFound = 146, "IDENTITY_PROVIDER_NOT_FOUND";
    /// A second person must approve the change.
    ApprovalRequired = 147, "APPROVAL_REQUIRED";
    /// No such pending change.
    ChangeNotFound = 148, "CHANGE_NOT_FOUND";
    /// The person who requested a change can't approve it.
    OwnChange = 149, "OWN_CHANGE";
    /// Somebody else created the credentials, and may have a copy.
    SharedCredentials = 150, "SHARED_CREDENTIALS";
    /// A policy with this name already exists.
    PolicyExists = 151, "POLICY_EXISTS";
    /// An identity provider with this URL already exists.
    IdentityProviderExists = 152, "IDENTITY_PROVIDER_EXISTS";

    /// No such key.
    KeyNotFound = 192, "KEY_NOT_FOUND";
    /// The key is disabled.
    KeyDisabled = 193, "KEY_DISABLED";
    /// The key's state does not allow this.
    KeyStateInvalid = 194, "KEY_STATE_INVALID";
    /// The key has a different usage, or its spec does not support the algorithm.
    InvalidKeyUsage = 195, "INVALID_KEY_USAGE";
    /// The ciphertext can't be decrypted: it was modified, or belongs to another context or key.
    InvalidCiphertext = 196, "INVALID_CIPHERTEXT";
    /// The ciphertext belongs to another key than the one that the request names.
    IncorrectKey = 197, "INCORRECT_KEY";
    /// The region already has a replica of the multi-Region key.
    ReplicaExists = 198, "REPLICA_EXISTS";
    /// A rotation of the key waits until all regions have its new material.
    RotationInProgress = 199, "ROTATION_IN_PROGRESS";
    /// The signature is not valid for this key and message.
    InvalidSignature = 208, "INVALID_SIGNATURE";
    /// The MAC is not valid for this key and message.
    InvalidMac = 209, "INVALID_MAC";
    /// The request would have succeeded, but it was a dry run.
    DryRun = 210, "DRY_RUN";
    /// No such alias.
    AliasNotFound = 224, "ALIAS_NOT_FOUND";
    /// An alias with this name already exists.
    AliasExists = 225, "ALIAS_EXISTS";
    /// The alias's current key and its new key differ in type or usage.
    AliasTargetDiffers = 226, "ALIAS_TARGET_DIFFERS";
    /// The key material is not the one that the key expects.
    IncorrectKeyMaterial = 227, "INCORRECT_KEY_MATERIAL";
    /// The import token has expired.
    ExpiredImportToken = 228, "EXPIRED_IMPORT_TOKEN";
    /// The import token is malformed, was already used, or belongs to another key.
    InvalidImportToken = 229, "INVALID_IMPORT_TOKEN";
    /// The key never had this material.
    KeyMaterialNotFound = 230, "KEY_MATERIAL_NOT_FOUND";
    /// The key is service-managed, so only the cluster can change it.
    KeyManagedByService = 240, "KEY_MANAGED_BY_SERVICE";

    /// The share contains a typing error.
    ShareMistyped = 256, "SHARE_MISTYPED";
    /// The share was already entered.
    ShareRepeated = 257, "SHARE_REPEATED";
    /// The share belongs to another cluster.
    ShareForeignCluster = 258, "SHARE_FOREIGN_CLUSTER";
    /// The share belongs to an earlier root key.
    ShareOldEpoch = 259, "SHARE_OLD_EPOCH";
    /// The share is well formed, but does not belong to this cluster's current root key.
    ShareUnknown = 260, "SHARE_UNKNOWN";
    /// The text is not a share.
    ShareMalformed = 261, "SHARE_MALFORMED";
    /// The share has a newer format than this program knows.
    ShareUnsupportedFormat = 262, "SHARE_UNSUPPORTED_FORMAT";
    /// The root key that the shares produce does not decrypt the keyring.
    UnsealFailed = 263, "UNSEAL_FAILED";
    /// Too many shares were entered in a short time.
    ShareRateLimit = 264, "SHARE_RATE_LIMIT";

    /// The cluster is formed already.
    AlreadyInitialised = 320, "ALREADY_INITIALISED";
    /// A configured member can't be reached.
    MemberUnreachable = 321, "MEMBER_UNREACHABLE";
    /// The init token differs from that of the first `init`.
    InitTokenMismatch = 322, "INIT_TOKEN_MISMATCH";
    /// Data is still encrypted under the epoch, or it is the newest epoch.
    EpochInUse = 323, "EPOCH_IN_USE";
    /// No such epoch.
    EpochNotFound = 324, "EPOCH_NOT_FOUND";
    /// The node is unsealed already.
    AlreadyUnsealed = 325, "ALREADY_UNSEALED";
    /// No such member.
    MemberNotFound = 326, "MEMBER_NOT_FOUND";
    /// The node is a member already.
    MemberExists = 327, "MEMBER_EXISTS";
    /// The node id was used before.
    NodeIdUsed = 328, "NODE_ID_USED";
    /// The cluster would have no member left.
    LastMember = 329, "LAST_MEMBER";
    /// The cluster has no CA.
    NoCertificateAuthority = 330, "NO_CERTIFICATE_AUTHORITY";
    /// The node's invitation is unknown, was used, or has expired.
    InvitationInvalid = 331, "INVITATION_INVALID";
    /// The node's invitation was already used to issue a certificate.
    InvitationUsed = 332, "INVITATION_USED";

    /// A scheduled backup was not created.
    BackupFailed = 384, "BACKUP_FAILED";
    /// A scheduled backup was created, but older ones were not deleted.
    BackupsNotDeleted = 385, "BACKUPS_NOT_DELETED";
    /// Events can't be written to the archive.
    ArchiveFailed = 386, "ARCHIVE_FAILED";
    /// The archive has a checkpoint that contradicts the audit log.
    AuditLogForked = 387, "AUDIT_LOG_FORKED";
    /// An audit feed can't deliver events.
    FeedFailed = 388, "FEED_FAILED";
    /// Audit events that were needed have been pruned.
    EventsPruned = 389, "EVENTS_PRUNED";
    /// No feed has this name.
    FeedNotFound = 390, "FEED_NOT_FOUND";
    /// An audit feed with this name already exists.
    FeedExists = 391, "FEED_EXISTS";
    /// The key material is held back until it has reached the backup location.
    MaterialHeld = 392, "MATERIAL_HELD";
    /// The user is or was locked out.
    LockedOut = 393, "LOCKED_OUT";
    /// The ciphertext is under a key version that was retired.
    KeyVersionRetired = 394, "KEY_VERSION_RETIRED";
    /// The members' clocks have leapt ahead, and nobody has accepted that yet.
    ClockLeap = 395, "CLOCK_LEAP";
    /// An approved plan does not cover this step.
    NotInPlan = 396, "NOT_IN_PLAN";
  }
  unrecorded {
    /// A node already belongs to a cluster, so it can't form or restore one.
    AlreadyFormed, "ALREADY_FORMED";
    /// The request was carried out, but its response was dropped.
    AnswerLost, "ANSWER_LOST";
    /// A file of the audit archive is missing or was changed.
    ArchiveDamaged, "ARCHIVE_DAMAGED";
    /// A feed needs events that only the archive has.
    ArchiveInUse, "ARCHIVE_IN_USE";
    /// The audit archive is not allowed at this location.
    ArchivePlaceRefused, "ARCHIVE_PLACE_REFUSED";
    /// The node can't read the audit archive.
    ArchiveUnavailable, "ARCHIVE_UNAVAILABLE";
    /// The restarted node is still checking its audit log.
    AuditLogUnchecked, "AUDIT_LOG_UNCHECKED";
    /// Bytes of the backup were changed or are missing.
    BackupDamaged, "BACKUP_DAMAGED";
    /// The backup's signature does not match.
    BackupForged, "BACKUP_FORGED";
    /// A sealed node created the backup.
    BackupNotSigned, "BACKUP_NOT_SIGNED";
    /// The backup does not match the node's configuration.
    BackupOfAnotherCluster, "BACKUP_OF_ANOTHER_CLUSTER";
    /// Scheduled backups are not allowed at this location.
    BackupPlaceRefused, "BACKUP_PLACE_REFUSED";
    /// New key material must reach the backup location, which is unavailable.
    BackupStoreUnavailable, "BACKUP_STORE_UNAVAILABLE";
    /// A newer program created the backup.
    BackupTooNew, "BACKUP_TOO_NEW";
    /// The backup contradicts itself, or is too large.
    BackupUnusable, "BACKUP_UNUSABLE";
    /// A new key needs scheduled backups, or the decision to run without them.
    BackupsRequired, "BACKUPS_REQUIRED";
    /// The caller has exceeded its rate for this operation.
    CallerLimit, "CALLER_LIMIT";
    /// The restarted node is still rebuilding its state.
    CatchingUp, "CATCHING_UP";
    /// The server refused the client's certificate. Only clients report this.
    CertificateRefused, "CERTIFICATE_REFUSED";
    /// The client's settings are invalid. Only clients report this.
    ClientConfiguration, "CLIENT_CONFIGURATION";
    /// The stream was closed to make room for another one.
    Displaced, "DISPLACED";
    /// No such emergency access is in progress on this node.
    EmergencyAccessNotFound, "EMERGENCY_ACCESS_NOT_FOUND";
    /// The nodes' configuration does not allow the feed's destination.
    FeedPlaceRefused, "FEED_PLACE_REFUSED";
    /// No unsealer, maintenance window or key restore with this id is waiting for shares.
    HandoverNotFound, "HANDOVER_NOT_FOUND";
    /// The node can't get the identity provider's keys.
    IdentityProviderUnavailable, "IDENTITY_PROVIDER_UNAVAILABLE";
    /// The identity provider's token is not valid.
    InvalidIdentityToken, "INVALID_IDENTITY_TOKEN";
    /// The other region refused the replica.
    InvalidReplica, "INVALID_REPLICA";
    /// The node is waiting to join a running cluster.
    Joining, "JOINING";
    /// The message can't be decoded.
    MalformedMessage, "MALFORMED_MESSAGE";
    /// The node is sealed, but can't write its seal mark.
    MarkNotStored, "MARK_NOT_STORED";
    /// The configurations of two nodes list different members.
    MembersDiffer, "MEMBERS_DIFFER";
    /// A member runs an older program that lacks this feature.
    MemberTooOld, "MEMBER_TOO_OLD";
    /// The message exceeds the service's limit.
    MessageTooLarge, "MESSAGE_TOO_LARGE";
    /// The node was removed from its cluster.
    NodeRemoved, "NODE_REMOVED";
    /// Deleted key material could not be erased yet.
    NotErased, "NOT_ERASED";
    /// Deleted key material is not destroyed yet, so it has no certificate.
    NotDestroyedYet, "NOT_DESTROYED_YET";
    /// The request must go to the member with the lowest node id, which is another node.
    NotFirstMember, "NOT_FIRST_MEMBER";
    /// The request acts on one specific node, but was sent to a front.
    NotThroughAFront, "NOT_THROUGH_A_FRONT";
    /// Leadership was not transferred.
    NotTransferred, "NOT_TRANSFERRED";
    /// The cluster was never unsealed.
    NotUnsealedYet, "NOT_UNSEALED_YET";
    /// No node behind this front could take the request.
    NoServingNode, "NO_SERVING_NODE";
    /// A key or material gets no certificate of destruction, for example because it exists.
    NoCertificate, "NO_CERTIFICATE";
    /// The node could not take a snapshot.
    NoSnapshot, "NO_SNAPSHOT";
    /// The change could leave the cluster without a quorum.
    QuorumAtRisk, "QUORUM_AT_RISK";
    /// The other region can't be reached.
    RegionUnavailable, "REGION_UNAVAILABLE";
    /// No such rekey is in progress on this node.
    RekeyNotFound, "REKEY_NOT_FOUND";
    /// Another unsealed node did not accept the new root key.
    RekeyNotTaken, "REKEY_NOT_TAKEN";
    /// Another rekey is in progress on this node.
    RekeyUnderWay, "REKEY_UNDER_WAY";
    /// The node is forming a cluster from another backup.
    RestoreInProgress, "RESTORE_IN_PROGRESS";
    /// The node was restarted during the restore.
    RestoreLost, "RESTORE_LOST";
    /// The node is sealed, but a request in progress still holds secrets.
    StillBorrowed, "STILL_BORROWED";
    /// The front lost the node that served this stream.
    StreamLost, "STREAM_LOST";
    /// There is no such method.
    Unimplemented, "UNIMPLEMENTED";
    /// No connection to the server was made. Only clients report this.
    Unreachable, "UNREACHABLE";
    /// The node can't use the unsealer.
    UnsealerFailed, "UNSEALER_FAILED";
    /// The cluster has no unsealer with this name.
    UnsealerNotFound, "UNSEALER_NOT_FOUND";
    /// The server's certificate is not trusted. Only clients report this.
    UntrustedServer, "UNTRUSTED_SERVER";
  }
}

impl Reason {
    /// Whether the request names something that does not exist.
    #[must_use]
    pub fn is_not_found(self) -> bool {
        self.text().ends_with("_NOT_FOUND")
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_lead_back_to_their_reason() {
        assert_eq!(Reason::of(""), Reason::Unrecognised);
        for reason in Reason::ALL {
            assert_eq!(Reason::of(reason.text()), *reason);
        }
    }

    #[test]
    fn only_recorded_reasons_have_numbers() {
        let numbered: Vec<_> = (0..=u16::MAX).filter_map(Reason::from_number).collect();
        assert_eq!(numbered, Reason::RECORDED);
        for reason in Reason::RECORDED {
            assert_eq!(Reason::from_number(reason.number()), Some(*reason));
        }
        assert_eq!(Reason::MemberTooOld.number(), Reason::Internal.number());
    }
}
