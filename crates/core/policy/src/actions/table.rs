//! The definition of every action.
//!
//! Each row has the action's name, access level and resource type, then its groups of condition
//! keys in brackets. An `iam` action also lists its `strongroom` counterparts after `for`.

use super::{
    AccessLevel::{List, PermissionsManagement, Read, Tagging, Write},
    ActionDefinition,
    ActionResourceType::{self, AliasAndKey, Any, Key as KmsKey, Object, Role},
};
use crate::keys::Key;

macro_rules! actions {
    ($(
        $name:ident = $text:literal: $access:ident, $resource:ident [$($keys:ident),*]
        $(for $first:ident $(+ $further:ident)*)?;
    )*) => {
        /// An action that a policy can allow or deny, such as `kms:Decrypt`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        #[non_exhaustive]
        pub enum Action {
            $(#[doc = concat!("`", $text, "`.")] $name,)*
        }

        impl Action {
            /// Every action.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            pub(crate) fn row(self) -> &'static ActionDefinition {
                const ROWS: &[ActionDefinition] = &[$(ActionDefinition {
                    name: $text,
                    access_level: $access,
                    resource: $resource,
                    condition_keys: &[$($keys),*],
                    counterparts: &[$(Action::$first $(, Action::$further)*)?],
                },)*];
                &ROWS[self as usize]
            }
        }
    };
}

/// The resource type of the `iam` policy actions that apply to a group.
const GROUP: ActionResourceType = ActionResourceType::Iam(&["group/"]);
/// The resource type of the `iam` policy actions that add a user to a group or remove one, and so
/// apply to both.
const MEMBERSHIP: ActionResourceType = ActionResourceType::Iam(&["group/", "user/"]);
/// The resource type of the `iam` policy actions that apply to a managed policy.
const POLICY: ActionResourceType = ActionResourceType::Iam(&["policy/"]);
/// The resource type of the `iam` policy actions that apply to either a user or a role.
const PRINCIPAL: ActionResourceType = ActionResourceType::Iam(&["role/", "user/"]);
/// The resource type of the `iam` policy actions that apply to an OpenID Connect identity provider.
const PROVIDER: ActionResourceType = ActionResourceType::Iam(&["oidc-provider/"]);
/// The resource type of the `iam` policy actions that apply to a role.
const ROLE: ActionResourceType = ActionResourceType::Iam(&["role/"]);
/// The resource type of the `iam` policy actions that apply to a user.
const USER: ActionResourceType = ActionResourceType::Iam(&["user/"]);

/// The policy condition key for the caller's account, which is the only one of the actions on
/// custom key stores.
const ACCOUNT: &[Key] = &[Key::CallerAccount];
/// The policy condition key for the canned ACL in an S3 request that sets one.
const ACL: &[Key] = &[Key::S3Acl];
/// The policy condition key for the algorithm of `kms:DeriveSharedSecret`.
const AGREEMENT: &[Key] = &[Key::KeyAgreementAlgorithm];
/// The policy condition key for the managed policy that an `iam` action attaches or detaches.
const ATTACHED: &[Key] = &[Key::PolicyArn];
/// The policy condition key for the attestation of a recipient enclave, which only requests in AWS
/// have.
const ATTESTATION: &[Key] = &[Key::RecipientAttestation];
/// The policy condition keys of `sts:GetServiceBearerToken`.
const BEARER: &[Key] = &[Key::AwsServiceName, Key::DurationSeconds];
/// The policy condition key for the alias prefix by which a listing of keys or aliases is filtered.
const BY_ALIAS: &[Key] = &[Key::AliasPrefix];
/// The policy condition key for the tag by which a listing of keys is filtered.
const BY_TAG: &[Key] = &[Key::FilterTag];
/// The policy condition keys that the `kms` actions for managing keys share: the caller's account
/// and the calling service.
const CALL: &[Key] = &[Key::CallerAccount, Key::ViaService];
/// The policy condition keys of actions that encrypt or decrypt: the algorithm and the encryption
/// context.
const CIPHER: &[Key] =
    &[Key::EncryptionAlgorithm, Key::EncryptionContext, Key::EncryptionContextKeys];
/// The policy condition keys that describe the grant in `kms:RetireGrant`.
const RETIREMENT: &[Key] = &[Key::GrantConstraintType, Key::IsOwnGrant];
/// The policy condition keys for the encryption context, as the actions that create and retire
/// grants have them.
const CONTEXT: &[Key] = &[Key::EncryptionContext, Key::EncryptionContextKeys];
/// The policy condition key for the waiting period of `kms:ScheduleKeyDeletion`.
const DELETION: &[Key] = &[Key::ScheduleKeyDeletionPendingWindowInDays];
/// The policy condition keys for when imported key material expires, in `kms:ImportKeyMaterial`.
const EXPIRY: &[Key] = &[Key::ExpirationModel, Key::ValidTo];
/// The policy condition key for the external id that a caller passes when assuming a role.
const EXTERNAL: &[Key] = &[Key::ExternalId];
/// The policy condition key for whether an AWS service lists or revokes grants on the caller's
/// behalf.
const FOR_SERVICE: &[Key] = &[Key::GrantIsForAwsResource];
/// The policy condition keys that describe the new grant in `kms:CreateGrant`.
const GRANT: &[Key] = &[
    Key::GrantConstraintSourceArn,
    Key::GrantConstraintType,
    Key::GrantIsForAwsResource,
    Key::GrantOperations,
    Key::GranteePrincipal,
    Key::GranteeServicePrincipal,
    Key::RetiringPrincipal,
    Key::RetiringServicePrincipal,
];
/// The policy condition keys of `sts:GetWebIdentityToken`.
const IDENTITY_TOKEN: &[Key] =
    &[Key::DurationSeconds, Key::IdentityTokenAudience, Key::StsSigningAlgorithm];
/// The policy condition key for the algorithm of `kms:Encapsulate` and `kms:Decapsulate`.
const KEM: &[Key] = &[Key::EncapsulationAlgorithm];
/// The policy condition key for the name of the key policy that a request reads or sets.
const KEY_POLICY: &[Key] = &[Key::PolicyName];
/// The policy condition keys for the prefix, delimiter and page size with which an S3 bucket is
/// listed.
const LISTING: &[Key] = &[Key::S3Delimiter, Key::S3MaxKeys, Key::S3Prefix];
/// The policy condition key for whether a request skips the check that a new key policy does not
/// lock out its author.
const LOCKOUT: &[Key] = &[Key::BypassPolicyLockoutSafetyCheck];
/// The policy condition keys for the `If-Match` and `If-None-Match` headers of conditional S3
/// writes and deletions.
const MATCH: &[Key] = &[Key::S3IfMatch, Key::S3IfNoneMatch];
/// The policy condition key for the algorithm of `kms:GenerateMac` and `kms:VerifyMac`.
const MAC: &[Key] = &[Key::MacAlgorithm];
/// The policy condition keys that describe the key that `kms:CreateKey` is about to create.
const NEW_KEY: &[Key] = &[
    Key::ResourceTag,
    Key::CustomerMasterKeySpec,
    Key::CustomerMasterKeyUsage,
    Key::KeyOrigin,
    Key::KeySpec,
    Key::KeyUsage,
    Key::MultiRegion,
    Key::MultiRegionKeyType,
];
/// The policy condition key for the spec of a requested data key pair.
const PAIR: &[Key] = &[Key::DataKeyPairSpec];
/// The policy condition key for the IAM path by which a listing of users, roles, groups, policies
/// or tokens is filtered.
const PATH: &[Key] = &[Key::PathPrefix];
/// The policy condition key for the new primary region in `kms:UpdatePrimaryRegion`.
const PRIMARY: &[Key] = &[Key::PrimaryRegion];
/// The policy condition keys of `sts:SetContext`, for the context that a trusted provider supplies.
const PROVIDED: &[Key] = &[Key::RequestContext, Key::RequestContextProviders];
/// The policy condition key for the destination region of `kms:ReplicateKey`.
const REPLICA: &[Key] = &[Key::ReplicaRegion];
/// The policy condition key for the period of `kms:EnableKeyRotation`.
const ROTATION: &[Key] = &[Key::RotationPeriodInDays];
/// The policy condition key for whether `ReEncrypt` has the same source and destination key.
const SAME_KEY: &[Key] = &[Key::ReEncryptOnSameKey];
/// The policy condition keys that describe the session that is started by assuming a role.
const SESSION: &[Key] = &[Key::RoleSessionName, Key::StsSourceIdentity, Key::TransitiveTagKeys];
/// The policy condition keys of `kms:Sign` and `kms:Verify`: the message type and the algorithm.
const SIGNATURE: &[Key] = &[Key::MessageType, Key::SigningAlgorithm];
/// The policy condition keys that describe the certificate in `ssh:SignCertificate`.
const SSH: &[Key] =
    &[Key::SshCertificateType, Key::SshExtensions, Key::SshLifetimeSeconds, Key::SshPrincipal];
/// The policy condition key for the tag keys that a request removes.
const TAG_KEYS: &[Key] = &[Key::TagKeys];
/// The policy condition keys for the tags that a request sets.
const TAGS: &[Key] = &[Key::RequestTag, Key::TagKeys];
/// The policy condition key for the task policy of `sts:AssumeRoot`.
const TASK: &[Key] = &[Key::TaskPolicyArn];
/// The policy condition key for how many days a key has been unused, when it is disabled or
/// scheduled for deletion.
const UNUSED: &[Key] = &[Key::TrailingDaysWithoutKeyUsage];
/// The policy condition keys for the headers of `s3:PutObject`: the ACL, the copy source and the
/// server-side encryption.
const UPLOAD: &[Key] = &[
    Key::S3Acl,
    Key::S3CopySource,
    Key::S3CustomerAlgorithm,
    Key::S3Encryption,
    Key::S3KmsKeyId,
    Key::S3MetadataDirective,
];
/// The policy condition keys that actions which use or describe a key share: the caller's account,
/// the alias and the calling service.
const USE: &[Key] = &[Key::CallerAccount, Key::RequestAlias, Key::ViaService];
/// The policy condition keys for the wrapping algorithm and wrapping key spec of
/// `kms:GetParametersForImport`.
const WRAPPING: &[Key] = &[Key::WrappingAlgorithm, Key::WrappingKeySpec];

actions! {
    CancelKeyDeletion = "kms:CancelKeyDeletion": Write, KmsKey [CALL];
    ConnectCustomKeyStore = "kms:ConnectCustomKeyStore": Write, Any [ACCOUNT];
    CreateAlias = "kms:CreateAlias": Write, AliasAndKey [CALL];
    CreateCustomKeyStore = "kms:CreateCustomKeyStore": Write, Any [ACCOUNT];
    CreateGrant = "kms:CreateGrant": PermissionsManagement, KmsKey [CALL, CONTEXT, GRANT];
    CreateKey = "kms:CreateKey": Write, Any [CALL, TAGS, LOCKOUT, NEW_KEY];
    Decapsulate = "kms:Decapsulate": Write, KmsKey [USE, KEM, ATTESTATION];
    Decrypt = "kms:Decrypt": Write, KmsKey [USE, CIPHER, ATTESTATION];
    DeleteAlias = "kms:DeleteAlias": Write, AliasAndKey [CALL];
    DeleteCustomKeyStore = "kms:DeleteCustomKeyStore": Write, Any [ACCOUNT];
    DeleteImportedKeyMaterial = "kms:DeleteImportedKeyMaterial": Write, KmsKey [CALL];
    DeriveSharedSecret = "kms:DeriveSharedSecret": Write, KmsKey [USE, AGREEMENT, ATTESTATION];
    DescribeCustomKeyStores = "kms:DescribeCustomKeyStores": Read, Any [ACCOUNT];
    DescribeKey = "kms:DescribeKey": Read, KmsKey [USE];
    DisableKey = "kms:DisableKey": Write, KmsKey [CALL, UNUSED];
    DisableKeyRotation = "kms:DisableKeyRotation": Write, KmsKey [CALL];
    DisconnectCustomKeyStore = "kms:DisconnectCustomKeyStore": Write, Any [ACCOUNT];
    EnableKey = "kms:EnableKey": Write, KmsKey [CALL];
    EnableKeyRotation = "kms:EnableKeyRotation": Write, KmsKey [CALL, ROTATION];
    Encapsulate = "kms:Encapsulate": Write, KmsKey [USE, KEM];
    Encrypt = "kms:Encrypt": Write, KmsKey [USE, CIPHER];
    GenerateDataKey = "kms:GenerateDataKey": Write, KmsKey [USE, CIPHER, ATTESTATION];
    GenerateDataKeyPair = "kms:GenerateDataKeyPair": Write, KmsKey [USE, CIPHER, PAIR, ATTESTATION];
    GenerateDataKeyPairWithoutPlaintext = "kms:GenerateDataKeyPairWithoutPlaintext":
        Write, KmsKey [USE, CIPHER, PAIR];
    GenerateDataKeyWithoutPlaintext = "kms:GenerateDataKeyWithoutPlaintext":
        Write, KmsKey [USE, CIPHER];
    GenerateMac = "kms:GenerateMac": Write, KmsKey [USE, MAC];
    GenerateRandom = "kms:GenerateRandom": Write, Any [ATTESTATION];
    GetKeyLastUsage = "kms:GetKeyLastUsage": Read, KmsKey [CALL];
    GetKeyPolicy = "kms:GetKeyPolicy": Read, KmsKey [CALL, KEY_POLICY];
    GetKeyRotationStatus = "kms:GetKeyRotationStatus": Read, KmsKey [CALL];
    GetParametersForImport = "kms:GetParametersForImport": Read, KmsKey [CALL, WRAPPING];
    GetPublicKey = "kms:GetPublicKey": Read, KmsKey [USE];
    ImportKeyMaterial = "kms:ImportKeyMaterial": Write, KmsKey [CALL, EXPIRY];
    ListAliases = "kms:ListAliases": List, Any [BY_ALIAS];
    ListGrants = "kms:ListGrants": List, KmsKey [CALL, FOR_SERVICE];
    ListKeyPolicies = "kms:ListKeyPolicies": List, KmsKey [CALL];
    ListKeyRotations = "kms:ListKeyRotations": List, KmsKey [CALL];
    ListKeys = "kms:ListKeys": List, Any [BY_ALIAS, BY_TAG];
    ListResourceTags = "kms:ListResourceTags": List, KmsKey [CALL];
    ListRetirableGrants = "kms:ListRetirableGrants": List, Any [];
    PutKeyPolicy = "kms:PutKeyPolicy": PermissionsManagement, KmsKey [CALL, KEY_POLICY, LOCKOUT];
    ReEncryptFrom = "kms:ReEncryptFrom": Write, KmsKey [USE, CIPHER, SAME_KEY];
    ReEncryptTo = "kms:ReEncryptTo": Write, KmsKey [USE, CIPHER, SAME_KEY];
    ReplicateKey = "kms:ReplicateKey": Write, KmsKey [CALL, REPLICA];
    RetireGrant = "kms:RetireGrant": PermissionsManagement, KmsKey [CALL, CONTEXT, RETIREMENT];
    RevokeGrant = "kms:RevokeGrant": PermissionsManagement, KmsKey [CALL, FOR_SERVICE];
    RotateKeyOnDemand = "kms:RotateKeyOnDemand": Write, KmsKey [CALL];
    ScheduleKeyDeletion = "kms:ScheduleKeyDeletion": Write, KmsKey [CALL, UNUSED, DELETION];
    Sign = "kms:Sign": Write, KmsKey [USE, SIGNATURE];
    SynchronizeMultiRegionKey = "kms:SynchronizeMultiRegionKey": Write, KmsKey [];
    TagResource = "kms:TagResource": Tagging, KmsKey [CALL, TAGS];
    UntagResource = "kms:UntagResource": Tagging, KmsKey [CALL, TAG_KEYS];
    UpdateAlias = "kms:UpdateAlias": Write, AliasAndKey [CALL];
    UpdateCustomKeyStore = "kms:UpdateCustomKeyStore": Write, Any [ACCOUNT];
    UpdateKeyDescription = "kms:UpdateKeyDescription": Write, KmsKey [CALL];
    UpdatePrimaryRegion = "kms:UpdatePrimaryRegion": Write, KmsKey [CALL, PRIMARY];
    Verify = "kms:Verify": Write, KmsKey [USE, SIGNATURE];
    VerifyMac = "kms:VerifyMac": Write, KmsKey [USE, MAC];

    AbortMultipartUpload = "s3:AbortMultipartUpload": Write, Object [];
    CreateBucket = "s3:CreateBucket": Write, Object [];
    DeleteBucket = "s3:DeleteBucket": Write, Object [];
    DeleteBucketPolicy = "s3:DeleteBucketPolicy": PermissionsManagement, Object [];
    DeleteObject = "s3:DeleteObject": Write, Object [MATCH];
    DeleteObjectTagging = "s3:DeleteObjectTagging": Tagging, Object [];
    GetBucketAcl = "s3:GetBucketAcl": Read, Object [];
    GetBucketLocation = "s3:GetBucketLocation": Read, Object [];
    GetBucketOwnershipControls = "s3:GetBucketOwnershipControls": Read, Object [];
    GetBucketPolicy = "s3:GetBucketPolicy": Read, Object [];
    GetBucketPolicyStatus = "s3:GetBucketPolicyStatus": Read, Object [];
    GetBucketPublicAccessBlock = "s3:GetBucketPublicAccessBlock": Read, Object [];
    GetBucketTagging = "s3:GetBucketTagging": Read, Object [];
    GetBucketVersioning = "s3:GetBucketVersioning": Read, Object [];
    GetEncryptionConfiguration = "s3:GetEncryptionConfiguration": Read, Object [];
    GetObject = "s3:GetObject": Read, Object [];
    GetObjectAcl = "s3:GetObjectAcl": Read, Object [];
    GetObjectTagging = "s3:GetObjectTagging": Read, Object [];
    ListAllMyBuckets = "s3:ListAllMyBuckets": List, Object [];
    ListBucket = "s3:ListBucket": List, Object [LISTING];
    ListBucketMultipartUploads = "s3:ListBucketMultipartUploads": List, Object [];
    ListBucketVersions = "s3:ListBucketVersions": List, Object [LISTING];
    ListMultipartUploadParts = "s3:ListMultipartUploadParts": List, Object [];
    PutBucketAcl = "s3:PutBucketAcl": PermissionsManagement, Object [ACL];
    PutBucketOwnershipControls = "s3:PutBucketOwnershipControls": PermissionsManagement, Object [];
    PutBucketPolicy = "s3:PutBucketPolicy": PermissionsManagement, Object [];
    PutBucketPublicAccessBlock = "s3:PutBucketPublicAccessBlock": PermissionsManagement, Object [];
    PutBucketTagging = "s3:PutBucketTagging": Tagging, Object [];
    PutEncryptionConfiguration = "s3:PutEncryptionConfiguration": Write, Object [];
    PutObject = "s3:PutObject": Write, Object [UPLOAD, MATCH];
    PutObjectAcl = "s3:PutObjectAcl": PermissionsManagement, Object [ACL];
    PutObjectTagging = "s3:PutObjectTagging": Tagging, Object [];
    RestoreObject = "s3:RestoreObject": Write, Object [];

    AssumeRole = "sts:AssumeRole": Write, Role [SESSION, TAGS, EXTERNAL];
    AssumeRoleWithSaml = "sts:AssumeRoleWithSAML": Write, Role [SESSION, TAGS];
    AssumeRoleWithWebIdentity = "sts:AssumeRoleWithWebIdentity": Write, Role [SESSION, TAGS];
    AssumeRoot = "sts:AssumeRoot": Write, Any [TASK];
    DecodeAuthorizationMessage = "sts:DecodeAuthorizationMessage": Write, Any [];
    GetAccessKeyInfo = "sts:GetAccessKeyInfo": Read, Any [];
    GetCallerIdentity = "sts:GetCallerIdentity": Read, Any [];
    GetDelegatedAccessToken = "sts:GetDelegatedAccessToken": Write, Any [];
    GetFederationToken = "sts:GetFederationToken": Write, Any [TAGS];
    GetServiceBearerToken = "sts:GetServiceBearerToken": Read, Any [BEARER];
    GetSessionToken = "sts:GetSessionToken": Read, Any [];
    GetWebIdentityToken = "sts:GetWebIdentityToken": Write, Any [TAGS, IDENTITY_TOKEN];
    SetContext = "sts:SetContext": Write, Role [PROVIDED];
    SetSourceIdentity = "sts:SetSourceIdentity": Write, Role [SESSION, TAGS, EXTERNAL];
    TagGetWebIdentityToken = "sts:TagGetWebIdentityToken": Tagging, Any [TAGS];
    TagSession = "sts:TagSession": Tagging, Role [SESSION, TAGS, EXTERNAL];

    AcceptRisk = "strongroom:AcceptRisk": Write, Any [];
    AddMember = "strongroom:AddMember": Write, Any [];
    AddUserToGroup = "strongroom:AddUserToGroup": PermissionsManagement, Any [];
    ApproveChange = "strongroom:ApproveChange": PermissionsManagement, Any [];
    AttachPolicy = "strongroom:AttachPolicy": PermissionsManagement, Any [];
    AttachRole = "strongroom:AttachRole": PermissionsManagement, Any [];
    CreateAccessKey = "strongroom:CreateAccessKey": PermissionsManagement, Any [];
    CreateAuditFeed = "strongroom:CreateAuditFeed": Write, Any [];
    CreateBackup = "strongroom:CreateBackup": Write, Any [];
    CreateGroup = "strongroom:CreateGroup": PermissionsManagement, Any [];
    CreateRole = "strongroom:CreateRole": PermissionsManagement, Any [];
    CreateToken = "strongroom:CreateToken": PermissionsManagement, Any [];
    CreateUser = "strongroom:CreateUser": PermissionsManagement, Any [];
    DeleteAccessKey = "strongroom:DeleteAccessKey": PermissionsManagement, Any [];
    DeleteAuditFeed = "strongroom:DeleteAuditFeed": Write, Any [];
    DeleteGroup = "strongroom:DeleteGroup": PermissionsManagement, Any [];
    DeleteIdentityProvider = "strongroom:DeleteIdentityProvider": PermissionsManagement, Any [];
    DeletePolicy = "strongroom:DeletePolicy": PermissionsManagement, Any [];
    DeleteRole = "strongroom:DeleteRole": PermissionsManagement, Any [];
    DeleteUser = "strongroom:DeleteUser": PermissionsManagement, Any [];
    DetachPolicy = "strongroom:DetachPolicy": PermissionsManagement, Any [];
    DetachRole = "strongroom:DetachRole": PermissionsManagement, Any [];
    DropBarrierEpoch = "strongroom:DropBarrierEpoch": Write, Any [];
    EraseDeleted = "strongroom:EraseDeleted": Write, Any [];
    GetBackupSchedule = "strongroom:GetBackupSchedule": Read, Any [];
    GetCertificateAuthority = "strongroom:GetCertificateAuthority": Read, Any [];
    GetGroup = "strongroom:GetGroup": Read, Any [];
    GetPolicy = "strongroom:GetPolicy": Read, Any [];
    GetRole = "strongroom:GetRole": Read, Any [];
    GetServiceKey = "strongroom:GetServiceKey": Write, Any [];
    GetStrictPermissions = "strongroom:GetStrictPermissions": Read, Any [];
    GetUser = "strongroom:GetUser": Read, Any [];
    InviteNode = "strongroom:InviteNode": Write, Any [];
    ListAccessKeys = "strongroom:ListAccessKeys": List, Any [];
    ListCertificates = "strongroom:ListCertificates": List, Any [];
    ListChanges = "strongroom:ListChanges": List, Any [];
    ListEpochs = "strongroom:ListEpochs": List, Any [];
    ListEvents = "strongroom:ListEvents": List, Any [];
    ListGroups = "strongroom:ListGroups": List, Any [];
    ListIdentityProviders = "strongroom:ListIdentityProviders": List, Any [];
    ListKeyUsers = "strongroom:ListKeyUsers": List, Any [];
    ListKmipObjects = "strongroom:ListKmipObjects": List, Any [];
    ListMembers = "strongroom:ListMembers": List, Any [];
    ListPendingChanges = "strongroom:ListPendingChanges": List, Any [];
    ListPolicies = "strongroom:ListPolicies": List, Any [];
    ListRoles = "strongroom:ListRoles": List, Any [];
    ListTokens = "strongroom:ListTokens": List, Any [];
    ListUsers = "strongroom:ListUsers": List, Any [];
    LockOut = "strongroom:LockOut": PermissionsManagement, Any [];
    PutIdentityProvider = "strongroom:PutIdentityProvider": PermissionsManagement, Any [];
    PutPolicy = "strongroom:PutPolicy": PermissionsManagement, Any [];
    ReinstateCertificate = "strongroom:ReinstateCertificate": Write, Any [];
    RejectChange = "strongroom:RejectChange": PermissionsManagement, Any [];
    RemoveBackupSchedule = "strongroom:RemoveBackupSchedule": Write, Any [];
    RemoveCertificateAuthority = "strongroom:RemoveCertificateAuthority": Write, Any [];
    RemoveMember = "strongroom:RemoveMember": Write, Any [];
    RemoveUserFromGroup = "strongroom:RemoveUserFromGroup": PermissionsManagement, Any [];
    RenewToken = "strongroom:RenewToken": Write, Any [];
    ReplaceMember = "strongroom:ReplaceMember": Write, Any [];
    ResetUnseal = "strongroom:ResetUnseal": Write, Any [];
    RevokeCertificate = "strongroom:RevokeCertificate": Write, Any [];
    RevokeSessions = "strongroom:RevokeSessions": PermissionsManagement, Any [];
    RevokeToken = "strongroom:RevokeToken": PermissionsManagement, Any [];
    RotateBarrier = "strongroom:RotateBarrier": Write, Any [];
    Seal = "strongroom:Seal": Write, Any [];
    ServeObjects = "strongroom:ServeObjects": PermissionsManagement, Any [];
    SetApprovalRule = "strongroom:SetApprovalRule": PermissionsManagement, Any [];
    SetAuditArchive = "strongroom:SetAuditArchive": Write, Any [];
    SetAuditRetention = "strongroom:SetAuditRetention": Write, Any [];
    SetBackupSchedule = "strongroom:SetBackupSchedule": Write, Any [];
    SetCertificateAuthority = "strongroom:SetCertificateAuthority": Write, Any [];
    SetCertificateLogin = "strongroom:SetCertificateLogin": PermissionsManagement, Any [];
    SetIamPermissions = "strongroom:SetIamPermissions": PermissionsManagement, Any [];
    SetPermissionsBoundary = "strongroom:SetPermissionsBoundary": PermissionsManagement, Any [];
    SetStrictPermissions = "strongroom:SetStrictPermissions": PermissionsManagement, Any [];
    SimulatePrincipalPolicy = "strongroom:SimulatePrincipalPolicy": Read, Any [];
    TagUser = "strongroom:TagUser": Tagging, Any [];
    TailEvents = "strongroom:TailEvents": List, Any [];
    TakeSnapshot = "strongroom:TakeSnapshot": Write, Any [];
    TransferLeader = "strongroom:TransferLeader": Write, Any [];
    Unlock = "strongroom:Unlock": PermissionsManagement, Any [];
    UntagUser = "strongroom:UntagUser": Tagging, Any [];
    UpdateAccessKey = "strongroom:UpdateAccessKey": PermissionsManagement, Any [];
    UpdateKmipObject = "strongroom:UpdateKmipObject": Write, Any [];
    UpdateRole = "strongroom:UpdateRole": PermissionsManagement, Any [];
    WhoAmI = "strongroom:WhoAmI": Read, Any [];

    IamAddClientIdToProvider = "iam:AddClientIDToOpenIDConnectProvider":
        PermissionsManagement, PROVIDER [] for PutIdentityProvider;
    IamAddUserToGroup = "iam:AddUserToGroup":
        PermissionsManagement, MEMBERSHIP [] for AddUserToGroup;
    IamAttachGroupPolicy = "iam:AttachGroupPolicy":
        PermissionsManagement, GROUP [ATTACHED] for AttachPolicy;
    IamAttachRole = "iam:AttachRole": PermissionsManagement, USER [] for AttachRole;
    IamAttachRolePolicy = "iam:AttachRolePolicy":
        PermissionsManagement, ROLE [ATTACHED] for AttachPolicy;
    IamAttachUserPolicy = "iam:AttachUserPolicy":
        PermissionsManagement, USER [ATTACHED] for AttachPolicy;
    IamCreateAccessKey = "iam:CreateAccessKey": PermissionsManagement, USER [] for CreateAccessKey;
    IamCreateGroup = "iam:CreateGroup": PermissionsManagement, GROUP [TAGS] for CreateGroup;
    IamCreateProvider = "iam:CreateOpenIDConnectProvider":
        PermissionsManagement, PROVIDER [TAGS] for PutIdentityProvider;
    IamCreatePolicy = "iam:CreatePolicy": PermissionsManagement, POLICY [TAGS] for PutPolicy;
    IamCreatePolicyVersion = "iam:CreatePolicyVersion":
        PermissionsManagement, POLICY [] for PutPolicy;
    IamCreateRole = "iam:CreateRole": PermissionsManagement, ROLE [TAGS] for CreateRole;
    IamCreateToken = "iam:CreateToken": PermissionsManagement, USER [] for CreateToken;
    IamCreateUser = "iam:CreateUser": PermissionsManagement, USER [TAGS] for CreateUser;
    IamDeleteAccessKey = "iam:DeleteAccessKey": PermissionsManagement, USER [] for DeleteAccessKey;
    IamDeleteGroup = "iam:DeleteGroup": PermissionsManagement, GROUP [] for DeleteGroup;
    IamDeleteGroupPolicy = "iam:DeleteGroupPolicy":
        PermissionsManagement, GROUP [] for DetachPolicy;
    IamDeleteProvider = "iam:DeleteOpenIDConnectProvider":
        PermissionsManagement, PROVIDER [] for DeleteIdentityProvider;
    IamDeletePolicy = "iam:DeletePolicy": PermissionsManagement, POLICY [] for DeletePolicy;
    IamDeletePolicyVersion = "iam:DeletePolicyVersion":
        PermissionsManagement, POLICY [] for PutPolicy;
    IamDeleteRole = "iam:DeleteRole": PermissionsManagement, ROLE [] for DeleteRole;
    IamDeleteRolePermissionsBoundary = "iam:DeleteRolePermissionsBoundary":
        PermissionsManagement, ROLE [] for SetPermissionsBoundary;
    IamDeleteRolePolicy = "iam:DeleteRolePolicy": PermissionsManagement, ROLE [] for DetachPolicy;
    IamDeleteUser = "iam:DeleteUser": PermissionsManagement, USER [] for DeleteUser;
    IamDeleteUserPermissionsBoundary = "iam:DeleteUserPermissionsBoundary":
        PermissionsManagement, USER [] for SetPermissionsBoundary;
    IamDeleteUserPolicy = "iam:DeleteUserPolicy": PermissionsManagement, USER [] for DetachPolicy;
    IamDetachGroupPolicy = "iam:DetachGroupPolicy":
        PermissionsManagement, GROUP [ATTACHED] for DetachPolicy;
    IamDetachRole = "iam:DetachRole": PermissionsManagement, USER [] for DetachRole;
    IamDetachRolePolicy = "iam:DetachRolePolicy":
        PermissionsManagement, ROLE [ATTACHED] for DetachPolicy;
    IamDetachUserPolicy = "iam:DetachUserPolicy":
        PermissionsManagement, USER [ATTACHED] for DetachPolicy;
    IamGenerateCredentialReport = "iam:GenerateCredentialReport": Read, Any [] for ListUsers + ListAccessKeys + ListTokens;
    IamGetAccessKeyLastUsed = "iam:GetAccessKeyLastUsed": Read, USER [] for ListAccessKeys;
    IamGetAuthorizationDetails = "iam:GetAccountAuthorizationDetails": Read, Any [] for ListUsers + ListRoles + ListGroups + ListPolicies + GetPolicy;
    IamGetCredentialReport = "iam:GetCredentialReport": Read, Any [] for ListUsers + ListAccessKeys + ListTokens;
    IamGetGroup = "iam:GetGroup": Read, GROUP [] for GetGroup;
    IamGetGroupPolicy = "iam:GetGroupPolicy": Read, GROUP [] for GetPolicy;
    IamGetProvider = "iam:GetOpenIDConnectProvider": Read, PROVIDER [] for ListIdentityProviders;
    IamGetPolicy = "iam:GetPolicy": Read, POLICY [] for GetPolicy;
    IamGetPolicyVersion = "iam:GetPolicyVersion": Read, POLICY [] for GetPolicy;
    IamGetRole = "iam:GetRole": Read, ROLE [] for GetRole;
    IamGetRolePolicy = "iam:GetRolePolicy": Read, ROLE [] for GetPolicy;
    IamGetUser = "iam:GetUser": Read, USER [] for GetUser;
    IamGetUserPolicy = "iam:GetUserPolicy": Read, USER [] for GetPolicy;
    IamListAccessKeys = "iam:ListAccessKeys": List, USER [] for ListAccessKeys;
    IamListAttachedGroupPolicies = "iam:ListAttachedGroupPolicies": List, GROUP [] for GetGroup;
    IamListAttachedRolePolicies = "iam:ListAttachedRolePolicies": List, ROLE [] for GetRole;
    IamListAttachedUserPolicies = "iam:ListAttachedUserPolicies": List, USER [] for GetUser;
    IamListEntitiesForPolicy = "iam:ListEntitiesForPolicy":
        List, POLICY [] for ListUsers + ListRoles + ListGroups;
    IamListGroupPolicies = "iam:ListGroupPolicies": List, GROUP [] for GetGroup;
    IamListGroups = "iam:ListGroups": List, Any [PATH] for ListGroups;
    IamListGroupsForUser = "iam:ListGroupsForUser": List, USER [] for GetUser;
    IamListProviderTags = "iam:ListOpenIDConnectProviderTags":
        List, PROVIDER [] for ListIdentityProviders;
    IamListProviders = "iam:ListOpenIDConnectProviders": List, Any [] for ListIdentityProviders;
    IamListPolicies = "iam:ListPolicies": List, Any [PATH] for ListPolicies;
    IamListPolicyTags = "iam:ListPolicyTags": List, POLICY [] for GetPolicy;
    IamListPolicyVersions = "iam:ListPolicyVersions": List, POLICY [] for GetPolicy;
    IamListRolePolicies = "iam:ListRolePolicies": List, ROLE [] for GetRole;
    IamListRoleTags = "iam:ListRoleTags": List, ROLE [] for GetRole;
    IamListRoles = "iam:ListRoles": List, Any [PATH] for ListRoles;
    IamListTokens = "iam:ListTokens": List, Any [PATH] for ListTokens;
    IamListUserPolicies = "iam:ListUserPolicies": List, USER [] for GetUser;
    IamListUserTags = "iam:ListUserTags": List, USER [] for GetUser;
    IamListUsers = "iam:ListUsers": List, Any [PATH] for ListUsers;
    IamLockOut = "iam:LockOut": PermissionsManagement, USER [] for LockOut;
    IamPutGroupPolicy = "iam:PutGroupPolicy":
        PermissionsManagement, GROUP [] for PutPolicy + AttachPolicy;
    IamPutRolePermissionsBoundary = "iam:PutRolePermissionsBoundary":
        PermissionsManagement, ROLE [] for SetPermissionsBoundary;
    IamPutRolePolicy = "iam:PutRolePolicy":
        PermissionsManagement, ROLE [] for PutPolicy + AttachPolicy;
    IamPutUserPermissionsBoundary = "iam:PutUserPermissionsBoundary":
        PermissionsManagement, USER [] for SetPermissionsBoundary;
    IamPutUserPolicy = "iam:PutUserPolicy":
        PermissionsManagement, USER [] for PutPolicy + AttachPolicy;
    IamRemoveClientIdFromProvider = "iam:RemoveClientIDFromOpenIDConnectProvider":
        PermissionsManagement, PROVIDER [] for PutIdentityProvider;
    IamRemoveUserFromGroup = "iam:RemoveUserFromGroup":
        PermissionsManagement, MEMBERSHIP [] for RemoveUserFromGroup;
    IamRevokeSessions = "iam:RevokeSessions":
        PermissionsManagement, PRINCIPAL [] for RevokeSessions;
    IamRevokeToken = "iam:RevokeToken": PermissionsManagement, USER [] for RevokeToken;
    IamSetCertificateLogin = "iam:SetCertificateLogin":
        PermissionsManagement, USER [] for SetCertificateLogin;
    IamSetDefaultPolicyVersion = "iam:SetDefaultPolicyVersion":
        PermissionsManagement, POLICY [] for PutPolicy;
    IamSimulatePrincipalPolicy = "iam:SimulatePrincipalPolicy":
        Read, PRINCIPAL [] for SimulatePrincipalPolicy;
    IamTagProvider = "iam:TagOpenIDConnectProvider":
        Tagging, PROVIDER [TAGS] for PutIdentityProvider;
    IamTagPolicy = "iam:TagPolicy": Tagging, POLICY [TAGS] for PutPolicy;
    IamTagRole = "iam:TagRole": Tagging, ROLE [TAGS] for TagUser;
    IamTagUser = "iam:TagUser": Tagging, USER [TAGS] for TagUser;
    IamUnlock = "iam:Unlock": PermissionsManagement, USER [] for Unlock;
    IamUntagProvider = "iam:UntagOpenIDConnectProvider":
        Tagging, PROVIDER [TAG_KEYS] for PutIdentityProvider;
    IamUntagPolicy = "iam:UntagPolicy": Tagging, POLICY [TAG_KEYS] for PutPolicy;
    IamUntagRole = "iam:UntagRole": Tagging, ROLE [TAG_KEYS] for UntagUser;
    IamUntagUser = "iam:UntagUser": Tagging, USER [TAG_KEYS] for UntagUser;
    IamUpdateAccessKey = "iam:UpdateAccessKey": PermissionsManagement, USER [] for UpdateAccessKey;
    IamUpdateAssumeRolePolicy = "iam:UpdateAssumeRolePolicy":
        PermissionsManagement, ROLE [] for UpdateRole;
    IamUpdateProviderThumbprint = "iam:UpdateOpenIDConnectProviderThumbprint":
        PermissionsManagement, PROVIDER [] for PutIdentityProvider;
    IamUpdateRole = "iam:UpdateRole": PermissionsManagement, ROLE [] for UpdateRole;
    IamUpdateRoleDescription = "iam:UpdateRoleDescription":
        PermissionsManagement, ROLE [] for UpdateRole;

    SignSshCertificate = "ssh:SignCertificate": Write, KmsKey [USE, SSH];

    KmipActivate = "kmip:Activate": Write, Any [];
    KmipCreate = "kmip:Create": Write, Any [];
    KmipDecrypt = "kmip:Decrypt": Write, Any [];
    KmipDestroy = "kmip:Destroy": Write, Any [];
    KmipEncrypt = "kmip:Encrypt": Write, Any [];
    KmipGet = "kmip:Get": Write, Any [];
    KmipGetAttributes = "kmip:GetAttributes": Read, Any [];
    KmipLocate = "kmip:Locate": List, Any [];
    KmipRegister = "kmip:Register": Write, Any [];
    KmipRevoke = "kmip:Revoke": Write, Any [];
    KmipSetAttribute = "kmip:SetAttribute": Write, Any [];

    ManageKeysWithoutApproval = "strongroom:ManageKeysWithoutApproval":
        PermissionsManagement, AliasAndKey [CALL];
}
