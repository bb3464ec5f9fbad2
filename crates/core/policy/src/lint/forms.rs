//! The formats that the values of condition keys and resource ARNs can have.
//!
//! A *form* is a text with placeholders, such as `alias/<path>`. Lint messages show it as it is
//! written.

use crate::{
    glob::{WILDCARD_MANY, WILDCARD_ONE},
    keys::{ConditionValueType, Key},
};

/// The format that the policy linter expects of a KMS key's ARN.
pub(super) const KEY_ARN: &str = "arn:<partition>:kms:<region>:<account>:key/<id>";
/// The format that the policy linter expects of an alias's ARN.
pub(super) const ALIAS_ARN: &str = "arn:<partition>:kms:<region>:<account>:alias/<path>";
/// The format that the policy linter expects of an S3 bucket's ARN.
pub(super) const BUCKET_ARN: &str = "arn:<partition>:s3:::<name>";
/// The format that the policy linter expects of an S3 object's ARN.
pub(super) const OBJECT_ARN: &str = "arn:<partition>:s3:::<name>/<any>";
/// The format that the policy linter expects of a user's ARN.
pub(super) const USER_ARN: &str = "arn:<partition>:iam::<account>:user/<path>";
/// The format that the policy linter expects of a role's ARN.
pub(super) const ROLE_ARN: &str = "arn:<partition>:iam::<account>:role/<path>";
/// The format that the policy linter expects of a group's ARN.
pub(super) const GROUP_ARN: &str = "arn:<partition>:iam::<account>:group/<path>";
/// The format that the policy linter expects of a managed policy's ARN.
pub(super) const POLICY_ARN: &str = "arn:<partition>:iam::<account>:policy/<path>";
/// The format that the policy linter expects of an identity provider's ARN.
pub(super) const PROVIDER_ARN: &str = "arn:<partition>:iam::<account>:oidc-provider/<any>";
/// The format that the policy linter expects of an assumed role session's ARN.
pub(super) const SESSION_ARN: &str = "arn:<partition>:sts::<account>:assumed-role/<name>/<name>";

/// The values that the policy linter accepts for condition keys such as `kms:KeySpec`, separated by
/// spaces.
const KEY_SPECS: &str = "SYMMETRIC_DEFAULT RSA_2048 RSA_3072 RSA_4096 ECC_NIST_P256 ECC_NIST_P384 \
    ECC_NIST_P521 ECC_SECG_P256K1 ECC_NIST_EDWARDS25519 HMAC_224 HMAC_256 HMAC_384 HMAC_512 \
    ML_DSA_44 ML_DSA_65 ML_DSA_87 ML_KEM_512 ML_KEM_768 ML_KEM_1024";
/// The values that the policy linter accepts for `kms:KeyUsage`, separated by spaces.
const KEY_USAGES: &str = "ENCRYPT_DECRYPT SIGN_VERIFY GENERATE_VERIFY_MAC KEY_AGREEMENT \
    ENCAPSULATE_DECAPSULATE SIGN_SSH_CERTIFICATES";
/// The values that the policy linter accepts for `kms:SigningAlgorithm`, separated by spaces.
const SIGNING_ALGORITHMS: &str = "RSASSA_PSS_SHA_256 RSASSA_PSS_SHA_384 RSASSA_PSS_SHA_512 \
    RSASSA_PKCS1_V1_5_SHA_256 RSASSA_PKCS1_V1_5_SHA_384 RSASSA_PKCS1_V1_5_SHA_512 ECDSA_SHA_256 \
    ECDSA_SHA_384 ECDSA_SHA_512 ED25519_SHA_512 ED25519_PH_SHA_512 ML_DSA_SHAKE_256";
/// The values that the policy linter accepts for `kms:WrappingAlgorithm`, separated by spaces.
const WRAPPING_ALGORITHMS: &str =
    "RSAES_OAEP_SHA_1 RSAES_OAEP_SHA_256 RSA_AES_KEY_WRAP_SHA_1 RSA_AES_KEY_WRAP_SHA_256";

/// Returns the forms that a condition key's values can have. A test ensures that every key has an
/// entry.
pub(super) fn value_forms(key: Key) -> Option<Vec<&'static str>> {
    let forms = match key {
        // Keys that never have a value are covered by other warnings.
        _ if key.is_only_in_aws() || key == Key::Unknown => "<any>",
        Key::S3TlsVersion => "1.0 1.1 1.2 1.3",
        _ if key.value_type() == ConditionValueType::Bool => "true false",
        _ if key.value_type() == ConditionValueType::Number => "<number>",
        _ if key.value_type() == ConditionValueType::Date => "<number>-<number>-<number>T<any>Z",
        _ if key.value_type() == ConditionValueType::Address => "<address>",

        Key::PrincipalArn => return Some(vec![USER_ARN, ROLE_ARN]),
        Key::GranteePrincipal | Key::RetiringPrincipal => "arn:<any> <number> <name>.<name>",
        Key::GrantOperations => {
            let names = crate::grant::GRANTABLE_ACTIONS
                .map(|action| action.name().trim_start_matches("kms:"));
            return Some(names.into());
        }
        Key::FederatedProvider => PROVIDER_ARN,
        Key::PermissionsBoundary | Key::PolicyArn => POLICY_ARN,
        Key::CallerAccount | Key::PrincipalAccount | Key::ResourceAccount => "<account>",
        Key::RequestAlias | Key::ResourceAliases | Key::AliasPrefix => "alias/<path>",
        Key::PathPrefix => "/<path>",
        Key::UserId => "<id> <id>:<name>",
        Key::ViaService => "s3.<region>.amazonaws.com",
        Key::RequestedRegion => "<region>",
        Key::PrimaryRegion | Key::ReplicaRegion => "<name>",
        Key::Username | Key::RoleSessionName | Key::SourceIdentity | Key::StsSourceIdentity => {
            "<name>"
        }
        Key::GranteeServicePrincipal | Key::RetiringServicePrincipal => "<name>",

        Key::KeySpec | Key::CustomerMasterKeySpec | Key::DataKeyPairSpec | Key::WrappingKeySpec => {
            KEY_SPECS
        }
        Key::KeyUsage | Key::CustomerMasterKeyUsage => KEY_USAGES,
        Key::SigningAlgorithm => SIGNING_ALGORITHMS,
        Key::WrappingAlgorithm => WRAPPING_ALGORITHMS,
        Key::EncryptionAlgorithm => "SYMMETRIC_DEFAULT RSAES_OAEP_SHA_1 RSAES_OAEP_SHA_256",
        Key::MacAlgorithm => "HMAC_SHA_224 HMAC_SHA_256 HMAC_SHA_384 HMAC_SHA_512",
        Key::KeyAgreementAlgorithm => "ECDH",
        Key::EncapsulationAlgorithm => "ML_KEM",
        Key::PolicyName => "default",
        Key::MessageType => "RAW DIGEST EXTERNAL_MU PRE_HASH",
        Key::ExpirationModel => "KEY_MATERIAL_EXPIRES KEY_MATERIAL_DOES_NOT_EXPIRE",
        Key::GrantConstraintType => "EncryptionContextEquals EncryptionContextSubset",
        Key::KeyOrigin => "AWS_KMS EXTERNAL",
        Key::MultiRegionKeyType => "PRIMARY REPLICA",
        Key::PrincipalType => "User AssumedRole",
        Key::SshCertificateType => "user host",
        Key::S3AuthType => "REST-HEADER REST-QUERY-STRING POST",
        Key::S3SignatureVersion => "AWS AWS4-HMAC-SHA256",
        Key::S3Encryption => "AES256 aws:kms aws:kms:dsse",
        Key::S3CustomerAlgorithm => "AES256",
        Key::S3MetadataDirective => "COPY REPLACE",

        // Callers choose these freely.
        Key::Claim
        | Key::EncryptionContext
        | Key::EncryptionContextKeys
        | Key::ExternalId
        | Key::FilterTag
        | Key::PrincipalTag
        | Key::Referer
        | Key::RequestTag
        | Key::ResourceTag
        | Key::RoleResourceTag
        | Key::S3Acl
        | Key::S3CopySource
        | Key::S3Delimiter
        | Key::S3IfMatch
        | Key::S3IfNoneMatch
        | Key::S3KmsKeyId
        | Key::S3Prefix
        | Key::SshExtensions
        | Key::SshPrincipal
        | Key::TagKeys
        | Key::TransitiveTagKeys
        | Key::UserAgent => "<any>",
        _ => return None,
    };
    Some(forms.split(' ').collect())
}

/// Returns the forms of a condition key's values that only AWS has.
pub(super) const fn aws_only_forms(key: Key) -> &'static [&'static str] {
    match key {
        Key::PrincipalArn => &[
            "arn:<partition>:iam::<account>:root",
            "arn:<partition>:sts::<account>:federated-user/<name>",
        ],
        Key::PermissionsBoundary | Key::PolicyArn => &["arn:<partition>:iam::aws:policy/<path>"],
        Key::FederatedProvider => {
            &["<name>.<name>", "arn:<partition>:iam::<account>:saml-provider/<name>"]
        }
        Key::UserId => &["AIDA<name>", "AROA<name>:<name>"],
        Key::ViaService => &["<name>.amazonaws.<name>"],
        Key::KeySpec | Key::CustomerMasterKeySpec | Key::DataKeyPairSpec | Key::WrappingKeySpec => {
            &["SM2"]
        }
        Key::SigningAlgorithm => &["SM2DSA"],
        Key::EncryptionAlgorithm => &["SM2PKE"],
        Key::WrappingAlgorithm => &["RSAES_PKCS1_V1_5", "SM2PKE"],
        Key::KeyOrigin => &["AWS_CLOUDHSM", "EXTERNAL_KEY_STORE"],
        Key::PolicyName => &["AWS_RAM"],
        Key::PrincipalType => &["Account", "Anonymous", "FederatedUser"],
        Key::S3Encryption => &["aws:fsx"],
        _ => &[],
    }
}

/// One element of a parsed form: a literal byte or a placeholder.
#[derive(Clone, Copy)]
enum FormToken {
    Byte(u8),
    /// One hexadecimal digit in lower case.
    HexDigit,
    /// Any number of bytes that satisfy the predicate.
    Run(fn(u8) -> bool),
}

/// Splits a value format of the policy linter, such as `alias/<path>`, into literal bytes and
/// placeholders.
fn tokenise_form(form: &str) -> Vec<FormToken> {
    use strongroom_base::fields::is_name_byte;
    let mut tokens = Vec::new();
    for (position, part) in form.split(['<', '>']).enumerate() {
        if position % 2 == 0 {
            tokens.extend(part.bytes().map(FormToken::Byte));
            continue;
        }
        let digit_groups: &[usize] = match part {
            "hex" => &[32],
            "uuid" => &[8, 4, 4, 4, 12],
            _ => &[],
        };
        if !digit_groups.is_empty() {
            let groups = digit_groups.iter().map(|count| vec![FormToken::HexDigit; *count]);
            tokens.extend(Vec::from_iter(groups).join(&FormToken::Byte(b'-')));
            continue;
        }
        tokens.push(FormToken::Run(match part {
            "account" | "number" => |byte| byte.is_ascii_digit(),
            "address" => |byte| b"0123456789abcdef.:".contains(&byte),
            "id" => |byte| b"0123456789abcdef-mrk".contains(&byte),
            "name" | "partition" | "region" => is_name_byte,
            "path" => |byte| byte == b'/' || is_name_byte(byte),
            _ => |_| true,
        }));
    }
    tokens
}

/// Whether any text exists that both has the form and matches the wildcard pattern.
pub(super) fn overlaps(form: &str, pattern: &[u8], ignores_case: bool) -> bool {
    let tokens = tokenise_form(form);
    // Track the positions in the form that the pattern so far can reach. A run can be empty, so it
    // can be skipped.
    let skip_runs = |reached: &mut [bool]| {
        for (position, token) in tokens.iter().enumerate() {
            reached[position + 1] |= reached[position] && matches!(token, FormToken::Run(_));
        }
    };
    let mut reached = vec![false; tokens.len() + 1];
    reached[0] = true;

    for &byte in pattern {
        skip_runs(&mut reached);
        let Some(first) = reached.iter().position(|is_reached| *is_reached) else { return false };
        if byte == WILDCARD_MANY {
            reached[first..].fill(true);
            continue;
        }
        let spellings = match ignores_case {
            true => [byte.to_ascii_lowercase(), byte.to_ascii_uppercase()],
            false => [byte; 2],
        };
        let mut next = vec![false; reached.len()];
        for (position, token) in
            tokens.iter().enumerate().filter(|(position, _)| reached[*position])
        {
            match token {
                FormToken::Byte(own) => {
                    next[position + 1] |= byte == WILDCARD_ONE || spellings.contains(own)
                }
                FormToken::HexDigit => {
                    let is_digit = |byte: &u8| b"0123456789abcdef".contains(byte);
                    next[position + 1] |= byte == WILDCARD_ONE || spellings.iter().any(is_digit)
                }
                FormToken::Run(fits) => {
                    next[position] |= byte == WILDCARD_ONE || spellings.into_iter().any(fits)
                }
            }
        }
        reached = next;
    }
    skip_runs(&mut reached);
    reached[tokens.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_condition_key_has_a_form() {
        let missing: Vec<_> = Key::ALL.iter().filter(|key| value_forms(**key).is_none()).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }
}
