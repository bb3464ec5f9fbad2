//! The condition keys, with the type of their values and whether they can have several.
//!
//! Sources: AWS's Service Authorization Reference for AWS KMS and AWS STS, and the IAM User Guide's
//! page on global condition keys.

/// The type of a condition key's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConditionValueType {
    Text,
    Number,
    /// A point in time.
    Date,
    Bool,
    Address,
    Arn,
}

macro_rules! condition_keys {
    ($($name:ident = $text:literal: $type:ident $(($several:ident))?;)*) => {
        /// A key that a policy condition can test, such as `aws:SourceIp`.
        ///
        /// If a key's name ends with `/` or `:`, the document appends a suffix of its choice, such
        /// as a tag key.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Key {
            $(#[doc = concat!("`", $text, "`.")] $name,)*
            /// `<issuer>:<claim>`: a claim in the token with which a caller assumes a role. The
            /// whole text is the key's suffix. The token determines whether it has one value or
            /// several.
            Claim,
            /// A key that this version doesn't know, and that never has a value. The whole text is
            /// the key's suffix.
            Unknown,
        }

        impl Key {
            /// Every condition key that has a fixed name.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the key's name in documents. Empty for [`Key::Claim`] and [`Key::Unknown`].
            #[must_use]
            pub const fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                    Self::Claim | Self::Unknown => "",
                }
            }

            /// Returns the type of the key's values. A claim is text.
            #[must_use]
            pub const fn value_type(self) -> ConditionValueType {
                match self {
                    $(Self::$name => ConditionValueType::$type,)*
                    Self::Claim | Self::Unknown => ConditionValueType::Text,
                }
            }

            /// Whether a request can have several values for the key, so that conditions need
            /// `ForAllValues` or `ForAnyValue`.
            #[must_use]
            pub const fn has_several_values(self) -> bool {
                match self {
                    $(Self::$name => condition_keys!(@several $($several)?),)*
                    Self::Claim | Self::Unknown => false,
                }
            }
        }
    };
    (@several several) => { true };
    (@several) => { false };
}

condition_keys! {
    CalledVia = "aws:CalledVia": Text (several);
    CalledViaFirst = "aws:CalledViaFirst": Text;
    CalledViaLast = "aws:CalledViaLast": Text;
    CurrentTime = "aws:CurrentTime": Date;
    EpochTime = "aws:EpochTime": Date;
    FederatedProvider = "aws:FederatedProvider": Text;
    MultiFactorAuthAge = "aws:MultiFactorAuthAge": Number;
    MultiFactorAuthPresent = "aws:MultiFactorAuthPresent": Bool;
    PrincipalAccount = "aws:PrincipalAccount": Text;
    PrincipalArn = "aws:PrincipalArn": Arn;
    PrincipalIsAwsService = "aws:PrincipalIsAWSService": Bool;
    PrincipalOrgId = "aws:PrincipalOrgID": Text;
    PrincipalOrgPaths = "aws:PrincipalOrgPaths": Text (several);
    PrincipalServiceName = "aws:PrincipalServiceName": Text;
    PrincipalServiceNamesList = "aws:PrincipalServiceNamesList": Text (several);
    PrincipalTag = "aws:PrincipalTag/": Text;
    PrincipalType = "aws:PrincipalType": Text;
    Referer = "aws:Referer": Text;
    RequestTag = "aws:RequestTag/": Text;
    RequestedRegion = "aws:RequestedRegion": Text;
    ResourceAccount = "aws:ResourceAccount": Text;
    ResourceOrgId = "aws:ResourceOrgID": Text;
    ResourceOrgPaths = "aws:ResourceOrgPaths": Text (several);
    ResourceTag = "aws:ResourceTag/": Text;
    SecureTransport = "aws:SecureTransport": Bool;
    SourceAccount = "aws:SourceAccount": Text;
    SourceArn = "aws:SourceArn": Arn;
    SourceIdentity = "aws:SourceIdentity": Text;
    SourceIp = "aws:SourceIp": Address;
    SourceOrgId = "aws:SourceOrgID": Text;
    SourceOrgPaths = "aws:SourceOrgPaths": Text (several);
    SourceVpc = "aws:SourceVpc": Text;
    SourceVpce = "aws:SourceVpce": Text;
    TagKeys = "aws:TagKeys": Text (several);
    TokenIssueTime = "aws:TokenIssueTime": Date;
    UserAgent = "aws:UserAgent": Text;
    UserId = "aws:userid": Text;
    Username = "aws:username": Text;
    ViaAwsService = "aws:ViaAWSService": Bool;
    VpcSourceIp = "aws:VpcSourceIp": Address;

    BypassPolicyLockoutSafetyCheck = "kms:BypassPolicyLockoutSafetyCheck": Bool;
    CallerAccount = "kms:CallerAccount": Text;
    CustomerMasterKeySpec = "kms:CustomerMasterKeySpec": Text;
    CustomerMasterKeyUsage = "kms:CustomerMasterKeyUsage": Text;
    DataKeyPairSpec = "kms:DataKeyPairSpec": Text;
    EncapsulationAlgorithm = "kms:EncapsulationAlgorithm": Text;
    EncryptionAlgorithm = "kms:EncryptionAlgorithm": Text;
    EncryptionContext = "kms:EncryptionContext:": Text;
    EncryptionContextKeys = "kms:EncryptionContextKeys": Text (several);
    ExpirationModel = "kms:ExpirationModel": Text;
    GrantConstraintSourceArn = "kms:GrantConstraintSourceArn": Arn;
    GrantConstraintType = "kms:GrantConstraintType": Text;
    GrantIsForAwsResource = "kms:GrantIsForAWSResource": Bool;
    GrantOperations = "kms:GrantOperations": Text (several);
    GranteePrincipal = "kms:GranteePrincipal": Text;
    GranteeServicePrincipal = "kms:GranteeServicePrincipal": Text;
    KeyAgreementAlgorithm = "kms:KeyAgreementAlgorithm": Text;
    KeyOrigin = "kms:KeyOrigin": Text;
    KeySpec = "kms:KeySpec": Text;
    KeyUsage = "kms:KeyUsage": Text;
    MacAlgorithm = "kms:MacAlgorithm": Text;
    MessageType = "kms:MessageType": Text;
    MultiRegion = "kms:MultiRegion": Bool;
    MultiRegionKeyType = "kms:MultiRegionKeyType": Text;
    PolicyName = "kms:PolicyName": Text;
    PrimaryRegion = "kms:PrimaryRegion": Text;
    ReEncryptOnSameKey = "kms:ReEncryptOnSameKey": Bool;
    RecipientAttestation = "kms:RecipientAttestation:": Text;
    ReplicaRegion = "kms:ReplicaRegion": Text;
    RequestAlias = "kms:RequestAlias": Text;
    ResourceAliases = "kms:ResourceAliases": Text (several);
    RetiringPrincipal = "kms:RetiringPrincipal": Text;
    RetiringServicePrincipal = "kms:RetiringServicePrincipal": Text;
    RotationPeriodInDays = "kms:RotationPeriodInDays": Number;
    ScheduleKeyDeletionPendingWindowInDays = "kms:ScheduleKeyDeletionPendingWindowInDays": Number;
    SigningAlgorithm = "kms:SigningAlgorithm": Text;
    TrailingDaysWithoutKeyUsage = "kms:TrailingDaysWithoutKeyUsage": Number;
    ValidTo = "kms:ValidTo": Date;
    ViaService = "kms:ViaService": Text;
    WrappingAlgorithm = "kms:WrappingAlgorithm": Text;
    WrappingKeySpec = "kms:WrappingKeySpec": Text;

    S3Acl = "s3:x-amz-acl": Text;
    S3AuthType = "s3:authType": Text;
    S3CopySource = "s3:x-amz-copy-source": Text;
    S3CustomerAlgorithm = "s3:x-amz-server-side-encryption-customer-algorithm": Text;
    S3Delimiter = "s3:delimiter": Text;
    S3Encryption = "s3:x-amz-server-side-encryption": Text;
    S3IfMatch = "s3:if-match": Text;
    S3IfNoneMatch = "s3:if-none-match": Text;
    S3KmsKeyId = "s3:x-amz-server-side-encryption-aws-kms-key-id": Arn;
    S3MaxKeys = "s3:max-keys": Number;
    S3MetadataDirective = "s3:x-amz-metadata-directive": Text;
    S3Prefix = "s3:prefix": Text;
    S3SignatureVersion = "s3:signatureversion": Text;
    S3TlsVersion = "s3:TlsVersion": Number;

    SshCertificateType = "ssh:CertificateType": Text;
    SshExtensions = "ssh:Extensions": Text (several);
    SshLifetimeSeconds = "ssh:LifetimeSeconds": Number;
    SshPrincipal = "ssh:Principal": Text;

    AliasPrefix = "strongroom:AliasPrefix": Text;
    FilterTag = "strongroom:FilterTag/": Text;
    IsOwnGrant = "strongroom:IsOwnGrant": Bool;
    PathPrefix = "strongroom:PathPrefix": Text;

    PermissionsBoundary = "iam:PermissionsBoundary": Arn;
    PolicyArn = "iam:PolicyARN": Arn;
    RoleResourceTag = "iam:ResourceTag/": Text;
    AwsServiceName = "sts:AWSServiceName": Text;
    DurationSeconds = "sts:DurationSeconds": Number;
    ExternalId = "sts:ExternalId": Text;
    IdentityTokenAudience = "sts:IdentityTokenAudience": Text (several);
    RequestContext = "sts:RequestContext/": Text;
    RequestContextProviders = "sts:RequestContextProviders": Arn (several);
    RoleSessionName = "sts:RoleSessionName": Text;
    StsSigningAlgorithm = "sts:SigningAlgorithm": Text;
    StsSourceIdentity = "sts:SourceIdentity": Text;
    TaskPolicyArn = "sts:TaskPolicyArn": Arn;
    TransitiveTagKeys = "sts:TransitiveTagKeys": Text (several);
}

/// The service prefixes of the known condition keys. Any other prefix is the name of a token
/// issuer.
const SERVICES: [&str; 8] = ["aws", "iam", "kmip", "kms", "s3", "ssh", "strongroom", "sts"];

impl Key {
    /// Parses the name of a condition key. Returns the key and the suffix that the document chose.
    ///
    /// Key names are compared ignoring ASCII case. By the same AWS rule, so are the tag keys and
    /// encryption context keys within them.
    #[must_use]
    pub fn parse(text: &str) -> (Self, &str) {
        for key in Self::ALL {
            let known = key.text();
            let Some(start) = text.get(..known.len()) else { continue };
            if !start.eq_ignore_ascii_case(known) {
                continue;
            }
            let rest = &text[known.len()..];
            if key.takes_suffix() != rest.is_empty() {
                return (*key, rest);
            }
        }
        let is_claim = text.split_once(':').is_some_and(|(host, rest)| {
            let has_port = rest.starts_with(|first: char| first.is_ascii_digit());
            let is_service = SERVICES.iter().any(|service| service.eq_ignore_ascii_case(host));
            !host.is_empty() && !rest.is_empty() && (has_port || !is_service)
        });
        (if is_claim { Self::Claim } else { Self::Unknown }, text)
    }

    /// Whether the key concerns a feature that Strongroom lacks, so that no request has a value for
    /// it. Examples are organisations, virtual networks, multi-factor devices, enclaves and calls
    /// by AWS services.
    #[must_use]
    pub const fn is_only_in_aws(self) -> bool {
        matches!(
            self,
            Self::AwsServiceName
                | Self::CalledVia
                | Self::CalledViaFirst
                | Self::CalledViaLast
                | Self::DurationSeconds
                | Self::GrantConstraintSourceArn
                | Self::IdentityTokenAudience
                | Self::MultiFactorAuthAge
                | Self::MultiFactorAuthPresent
                | Self::PrincipalOrgId
                | Self::PrincipalOrgPaths
                | Self::PrincipalServiceName
                | Self::PrincipalServiceNamesList
                | Self::RecipientAttestation
                | Self::RequestContext
                | Self::RequestContextProviders
                | Self::ResourceOrgId
                | Self::ResourceOrgPaths
                | Self::SourceAccount
                | Self::SourceArn
                | Self::SourceOrgId
                | Self::SourceOrgPaths
                | Self::SourceVpc
                | Self::SourceVpce
                | Self::StsSigningAlgorithm
                | Self::TaskPolicyArn
                | Self::VpcSourceIp
        )
    }

    /// Whether the key's name takes a suffix that the document chooses, such as a tag key.
    #[must_use]
    pub const fn takes_suffix(self) -> bool {
        matches!(self.text().as_bytes().last(), Some(b'/' | b':'))
    }

    /// Whether any request can have this key. The other keys belong to specific actions.
    #[must_use]
    pub fn is_global(self) -> bool {
        let limited = matches!(self, Self::RequestTag | Self::ResourceTag | Self::TagKeys);
        self.text().starts_with("aws:") && !limited
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lead_back_to_their_key_in_any_case() {
        for key in Key::ALL {
            let name = if key.takes_suffix() { "Dept" } else { "" };
            let text = format!("{}{name}", key.text());
            assert_eq!(Key::parse(&text), (*key, name));
            assert_eq!(Key::parse(&text.to_uppercase()).0, *key);
        }
    }

    #[test]
    fn a_name_that_lacks_its_end_or_has_one_too_many_is_unknown() {
        for text in ["aws:PrincipalTag/", "kms:ViaServices", "kms:EncryptionContext", "", "ſ"] {
            assert_eq!(Key::parse(text), (Key::Unknown, text));
        }
    }

    #[test]
    fn the_name_of_an_issuer_needs_no_dot() {
        for claim in ["id.example.com:sub", "keycloak:8443/realms/a:sub", "dex:aud", "sts:443:sub"]
        {
            assert_eq!(Key::parse(claim), (Key::Claim, claim));
        }
    }
}
