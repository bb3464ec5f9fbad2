//! Translates the cluster's refusals to AWS KMS errors.
//!
//! Clients decide by an error's name whether to retry, and SDKs retry every call after an HTTP
//! status of 500 or above. So a change with an unknown outcome never gets such a status.

use strongroom_operations::{CallEffect, ErrorCause, Reason, find_call};

use crate::{errors::AwsError, operations::AwsKmsOperation, value::RequestValue};

/// The details of a refusal that are needed to build its AWS error. Unknown values are empty
/// strings.
#[derive(Clone, Copy, Default)]
pub struct RefusalDetails<'a> {
    /// The cluster's reason, such as `KEY_DISABLED`.
    pub reason: Reason,
    /// Distinguishes the refusal from others with the same reason.
    pub cause: Option<ErrorCause>,
    /// The cluster's error message, used for errors that have no fixed text in AWS.
    pub message: &'a str,
    /// ARN of the key.
    pub key: &'a str,
    /// The request field that the refusal is about.
    pub field: &'a str,
    /// State of the key, such as `PendingDeletion`.
    pub key_state: &'a str,
    /// The key's usage, if that caused the refusal.
    pub key_usage: &'a str,
    /// The key's spec, if that caused the refusal.
    pub key_spec: &'a str,
    /// The common prefix of the ARNs of the cluster's keys and aliases.
    pub arn_prefix: &'a str,
    /// The request's body, if it was parsed.
    pub request: Option<&'a RequestValue>,
}

/// Creates an error without a message, for the errors that AWS sends that way.
const fn error_without_message(name: &'static str) -> AwsError {
    AwsError { name, message: None }
}

impl<'a> RefusalDetails<'a> {
    /// Returns the value of a string member of the request.
    fn request_text(&self, member: &str) -> Option<&'a str> {
        self.request?.text(member)
    }

    /// Returns the value of the first of these string members that the request has.
    fn first_request_text(&self, members: &[&str]) -> Option<&'a str> {
        members.iter().find_map(|member| self.request_text(member))
    }

    /// Builds the error for a key or alias that does not exist.
    fn unknown_key_error(&self, operation: AwsKmsOperation) -> AwsError {
        let members = ["KeyId", "TargetKeyId", "DestinationKeyId", "SourceKeyId", "AliasName"];
        let Some(named) = self.first_request_text(&members) else {
            return AwsError::new("NotFoundException", self.message);
        };
        let parts: Vec<&str> = named.splitn(6, ':').collect();
        let region = self.arn_prefix.split(':').nth(3).unwrap_or_default();
        let message = match parts.as_slice() {
            ["arn", _, _, other, _, _] if !region.is_empty() && *other != region => {
                format!("Invalid arn {other}")
            }
            ["arn", _, _, _, _, resource] if resource.starts_with("alias/") => {
                format!("Alias {named} is not found.")
            }
            ["arn", _, _, _, _, _] => format!("Key '{named}' does not exist"),
            ["arn", ..] => format!("Invalid arn {named}"),
            _ if named.starts_with("alias/") => {
                format!("Alias {}{named} is not found.", self.arn_prefix)
            }
            // A UUID, or the id of a multi-Region key.
            _ if named.len() == 36 && self.field.is_empty() => {
                format!("Key '{}key/{named}' does not exist", self.arn_prefix)
            }
            _ if operation.name() == "RetireGrant" => format!("Invalid arn {named}"),
            _ => format!("Invalid keyId '{named}'"),
        };
        AwsError::new("NotFoundException", message)
    }

    /// Builds the error for a key whose usage or spec does not fit the request.
    fn wrong_usage_error(&self, operation: AwsKmsOperation) -> AwsError {
        let Self { key, key_usage, key_spec, .. } = self;
        let algorithms = [
            "EncryptionAlgorithm",
            "DestinationEncryptionAlgorithm",
            "SigningAlgorithm",
            "MacAlgorithm",
            "KeyAgreementAlgorithm",
            "EncapsulationAlgorithm",
        ];
        let message = if !key_usage.is_empty() {
            let operation = operation.name();
            format!("{key} key usage is {key_usage} which is not valid for {operation}.")
        } else if !key_spec.is_empty() {
            let algorithm = self.first_request_text(&algorithms).unwrap_or("SYMMETRIC_DEFAULT");
            format!("Algorithm {algorithm} is incompatible with key spec {key_spec}.")
        } else {
            self.message.to_owned()
        };
        AwsError::new("InvalidKeyUsageException", message)
    }

    /// Builds the error for a request field with an invalid value.
    fn invalid_value_error(&self, operation: AwsKmsOperation) -> AwsError {
        let with_cluster_message = |name| AwsError::new(name, self.message);
        let invalid = |message: String| AwsError::new("ValidationException", message);
        match (self.field, operation.name()) {
            ("marker", "ListResourceTags") => {
                let marker = self.request_text("Marker").unwrap_or_default();
                AwsError::new("InvalidMarkerException", format!("Invalid NextMarker: {marker}"))
            }
            ("marker", _) => error_without_message("InvalidMarkerException"),
            ("grant_id", name) => {
                let grant = self.request_text("GrantId").unwrap_or_default();
                // AWS's grant ids have this form, and Strongroom's never do.
                let has_aws_format = grant.len() == 64 && grant.bytes().all(|it| it.is_ascii_hexdigit());
                match name {
                    "RevokeGrant" if has_aws_format => self.unknown_grant_error(operation),
                    "RetireGrant" if has_aws_format => self.unknown_grant_error(operation),
                    _ => with_cluster_message("InvalidGrantIdException"),
                }
            }
            ("grant_token", _) => with_cluster_message("InvalidGrantTokenException"),
            ("public_key", _) => error_without_message("ValidationException"),
            ("key_usage", _) => match self.request_text("KeyUsage") {
                None => invalid(
                    "You must specify a KeyUsage value for all KMS keys except for symmetric encryption keys."
                        .to_owned(),
                ),
                Some(usage) => {
                    let spec = self.first_request_text(&["KeySpec", "CustomerMasterKeySpec"]);
                    let spec = spec.unwrap_or("SYMMETRIC_DEFAULT");
                    invalid(format!("KeyUsage {usage} is not compatible with KeySpec {spec}"))
                }
            },
            ("valid_to_ms", "ImportKeyMaterial")
                if self.request.is_some_and(|request| request.get("ValidTo").is_none()) =>
            {
                invalid(
                    "A validTo date must be set if the ExpirationModel is KEY_MATERIAL_EXPIRES"
                        .to_owned(),
                )
            }
            ("message", _) if self.request_text("MessageType") == Some("DIGEST") => {
                let algorithm = self.request_text("SigningAlgorithm").unwrap_or_default();
                invalid(format!("Digest is invalid length for algorithm {algorithm}."))
            }
            ("plaintext", "Encrypt") => self.too_long_for_rsa().unwrap_or(with_cluster_message("ValidationException")),
            (_, name) if name.starts_with("GenerateDataKey") && self.has_key_spec_and_length() => {
                invalid("Please specify either number of bytes or key spec.".to_owned())
            }
            (field, _) if field.ends_with("key_id") => self.unknown_key_error(operation),
            _ => with_cluster_message("ValidationException"),
        }
    }

    /// Whether a request for a data key has both `KeySpec` and `NumberOfBytes`, which exclude each
    /// other.
    fn has_key_spec_and_length(&self) -> bool {
        self.request
            .is_some_and(|it| it.get("KeySpec").is_some() && it.get("NumberOfBytes").is_some())
    }

    /// Builds the error for a plaintext that is too long for an RSA key. Derives the key's size
    /// from the maximum length in the cluster's message (RFC 8017, section 7.1.1).
    fn too_long_for_rsa(&self) -> Option<AwsError> {
        let algorithm = self.request_text("EncryptionAlgorithm")?;
        let hash_bytes = match algorithm {
            "RSAES_OAEP_SHA_1" => 20,
            "RSAES_OAEP_SHA_256" => 32,
            _ => return None,
        };
        let max: u32 = self.message.split(' ').find_map(|word| word.parse().ok())?;
        let bits = (max + 2 + 2 * hash_bytes) * 8;
        Some(AwsError::new(
            "ValidationException",
            format!(
                "Algorithm {algorithm} and key spec RSA_{bits} cannot encrypt data larger than {max} bytes."
            ),
        ))
    }

    /// Builds the error for a grant that does not exist. `RetireGrant` gets a denial instead,
    /// because AWS reveals whether a grant exists only to the key's managers.
    fn unknown_grant_error(&self, operation: AwsKmsOperation) -> AwsError {
        if operation.name() == "RetireGrant" {
            let message = "you are not authorized to perform kms:RetireGrant on this resource, or it does not exist";
            return AwsError::new("AccessDeniedException", message);
        }
        let grant = self.request_text("GrantId").unwrap_or_default();
        AwsError::new("NotFoundException", format!("Grant ID {grant} not found"))
    }

    /// Builds the error for an operation that this kind of key does not support.
    fn unsupported(&self, operation: AwsKmsOperation) -> AwsError {
        const UNSUPPORTED_ERROR_NAME: &str = "UnsupportedOperationException";
        match operation.name() {
            "GetPublicKey" | "RotateKeyOnDemand" => error_without_message(UNSUPPORTED_ERROR_NAME),
            "ReplicateKey" => AwsError::new(
                UNSUPPORTED_ERROR_NAME,
                format!("{} is not a multi-region primary key.", self.key),
            ),
            "UpdatePrimaryRegion" => AwsError::new(
                UNSUPPORTED_ERROR_NAME,
                format!("{} is not a multi-region key.", self.key),
            ),
            "GetParametersForImport" | "ImportKeyMaterial" | "DeleteImportedKeyMaterial" => {
                let message = format!(
                    "{} origin is AWS_KMS which is not valid for this operation.",
                    self.key
                );
                AwsError::new(UNSUPPORTED_ERROR_NAME, message)
            }
            _ => AwsError::new(UNSUPPORTED_ERROR_NAME, self.message),
        }
    }
}

impl AwsKmsOperation {
    /// Whether the operation changes stored state, so that a retry may not be safe.
    fn is_change(self) -> bool {
        let paths =
            ["Keys", "Crypto"].map(|service| format!("/strongroom.v1.{service}/{}", self.name()));
        let call = paths.iter().find_map(|path| find_call(path));
        call.is_some_and(|call| !matches!(call.effect, CallEffect::Reads | CallEffect::Uses))
    }

    /// Translates a refusal of this operation to the error that an AWS client expects.
    #[must_use]
    pub fn to_aws_error(self, details: RefusalDetails<'_>) -> AwsError {
        let RefusalDetails { reason, message, key, key_state, .. } = details;
        let with_cluster_message = |name| AwsError::new(name, message);
        match reason {
            Reason::KeyNotFound | Reason::AliasNotFound => details.unknown_key_error(self),
            Reason::KeyMaterialNotFound => with_cluster_message("NotFoundException"),
            Reason::GrantNotFound => details.unknown_grant_error(self),
            Reason::PrincipalNotFound => {
                let principal =
                    details.first_request_text(&["GranteePrincipal", "RetiringPrincipal"]);
                let principal = principal.unwrap_or_default();
                let text = format!("ARN does not refer to a valid principal: {principal}");
                AwsError::new("InvalidArnException", text)
            }
            Reason::KeyDisabled => {
                AwsError::new("DisabledException", format!("{key} is disabled."))
            }
            Reason::KeyStateInvalid => {
                let state = match key_state {
                    "PendingDeletion" => "is pending deletion.",
                    "PendingImport" => "is pending import.",
                    _ if self.name() == "CancelKeyDeletion" => "is not pending deletion.",
                    _ => return with_cluster_message("KMSInvalidStateException"),
                };
                AwsError::new("KMSInvalidStateException", format!("{key} {state}"))
            }
            // Not `InvalidCiphertextException`: a client might conclude that its data is damaged.
            Reason::KeyVersionRetired => with_cluster_message("KMSInvalidStateException"),
            Reason::InvalidKeyUsage => details.wrong_usage_error(self),
            Reason::Unsupported => details.unsupported(self),
            Reason::InvalidCiphertext => error_without_message("InvalidCiphertextException"),
            Reason::InvalidSignature => error_without_message("KMSInvalidSignatureException"),
            Reason::InvalidMac => error_without_message("KMSInvalidMacException"),
            Reason::IncorrectKey => AwsError::new(
                "IncorrectKeyException",
                "The key ID in the request does not identify a CMK that can perform this operation.",
            ),
            Reason::DryRun => AwsError::new(
                "DryRunOperationException",
                "The request would have succeeded, but the DryRun option is set.",
            ),
            Reason::AliasExists => {
                let alias = details.request_text("AliasName").unwrap_or_default();
                let text =
                    format!("An alias with the name {}{alias} already exists", details.arn_prefix);
                AwsError::new("AlreadyExistsException", text)
            }
            Reason::ReplicaExists => with_cluster_message("AlreadyExistsException"),
            Reason::RotationInProgress => with_cluster_message("ConflictException"),
            Reason::InvalidReplica => with_cluster_message("ValidationException"),
            Reason::IncorrectKeyMaterial => with_cluster_message("IncorrectKeyMaterialException"),
            Reason::ExpiredImportToken => with_cluster_message("ExpiredImportTokenException"),
            Reason::InvalidImportToken => error_without_message("InvalidImportTokenException"),
            // Only these operations say which part of a policy is wrong.
            Reason::MalformedPolicy
                if self.errors().contains(&"InvalidArnException")
                    && details.cause == Some(ErrorCause::InvalidPrincipal) =>
            {
                let text = "An ARN in the specified key policy is invalid.";
                AwsError::new("InvalidArnException", text)
            }
            Reason::MalformedPolicy => with_cluster_message("MalformedPolicyDocumentException"),
            Reason::LimitExceeded if self.name() == "TagResource" => {
                AwsError::new("TagException", "Too many tags")
            }
            Reason::LimitExceeded => with_cluster_message("LimitExceededException"),
            Reason::Unauthenticated => AwsError::new(
                "UnrecognizedClientException",
                "The security token included in the request is invalid.",
            ),
            Reason::AccessDenied | Reason::ApprovalRequired | Reason::KeyManagedByService => {
                with_cluster_message("AccessDeniedException")
            }
            Reason::CallerLimit | Reason::DenialLimit | Reason::Overloaded => AwsError::new(
                "ThrottlingException",
                "You have exceeded the rate at which you may call KMS. Reduce the frequency of your calls.",
            ),
            Reason::InvalidArgument => details.invalid_value_error(self),
            Reason::AliasTargetDiffers | Reason::MessageTooLarge => {
                with_cluster_message("ValidationException")
            }
            // Retrying does not help, because an administrator must decide.
            Reason::BackupsRequired | Reason::ClockLeap => {
                with_cluster_message("UnsupportedOperationException")
            }
            // Clients must not retry, because the change may have taken effect.
            Reason::OutcomeUnknown | Reason::AnswerLost => {
                with_cluster_message("OutcomeUnknownException")
            }
            // Nothing was done, so clients may retry even a change.
            Reason::Sealed
            | Reason::NoQuorum
            | Reason::ShuttingDown
            | Reason::Contention
            | Reason::NoServingNode
            | Reason::DiskReserve
            | Reason::BackupStoreUnavailable
            | Reason::MaterialHeld => with_cluster_message("KMSInternalException"),
            // For example a missed deadline, an internal error or a broken connection.
            _ if self.is_change() => with_cluster_message("OutcomeUnknownException"),
            _ => with_cluster_message("KMSInternalException"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(operation: &str, reason: &str, key_state: &str) -> AwsError {
        let operation = AwsKmsOperation::from_target(&format!("TrentService.{operation}")).unwrap();
        let key = "arn:aws:kms:local:000000000000:key/1";
        operation.to_aws_error(RefusalDetails {
            reason: Reason::of(reason),
            message: "why",
            key,
            key_state,
            ..RefusalDetails::default()
        })
    }

    #[test]
    fn errors_have_the_names_and_texts_that_clients_compare() {
        let key = "arn:aws:kms:local:000000000000:key/1";
        for (operation, reason, state, body) in [
            (
                "Encrypt",
                "KEY_DISABLED",
                "",
                format!(r#"{{"__type":"DisabledException","message":"{key} is disabled."}}"#),
            ),
            (
                "Decrypt",
                "INVALID_CIPHERTEXT",
                "",
                r#"{"__type":"InvalidCiphertextException"}"#.to_owned(),
            ),
            (
                "EnableKey",
                "KEY_STATE_INVALID",
                "PendingDeletion",
                format!(
                    r#"{{"__type":"KMSInvalidStateException","message":"{key} is pending deletion."}}"#
                ),
            ),
            (
                "CancelKeyDeletion",
                "KEY_STATE_INVALID",
                "Enabled",
                format!(
                    r#"{{"__type":"KMSInvalidStateException","message":"{key} is not pending deletion."}}"#
                ),
            ),
        ] {
            assert_eq!(refused(operation, reason, state).body(), body);
        }
    }

    #[test]
    fn clients_repeat_what_did_nothing_and_no_change_of_unknown_outcome() {
        for reason in ["SEALED", "NO_QUORUM", "SHUTTING_DOWN", "NO_SERVING_NODE"] {
            assert_eq!(refused("CreateKey", reason, "").status(), 500, "{reason}");
        }
        for reason in ["OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED", "INTERNAL", ""] {
            assert_eq!(refused("CreateKey", reason, "").status(), 400, "{reason}");
        }
        assert_eq!(refused("Decrypt", "DEADLINE_EXCEEDED", "").status(), 500);
        assert_eq!(refused("Decrypt", "CALLER_LIMIT", "").name, "ThrottlingException");
    }

    #[test]
    fn errors_of_the_model_are_those_that_aws_documents_for_the_operation() {
        for (operation, reason) in [
            ("Decrypt", "KEY_NOT_FOUND"),
            ("Decrypt", "KEY_DISABLED"),
            ("Decrypt", "INCORRECT_KEY"),
            ("Verify", "INVALID_SIGNATURE"),
            ("VerifyMac", "INVALID_MAC"),
            ("CreateAlias", "ALIAS_EXISTS"),
            ("TagResource", "LIMIT_EXCEEDED"),
            ("PutKeyPolicy", "MALFORMED_POLICY"),
            ("ImportKeyMaterial", "EXPIRED_IMPORT_TOKEN"),
            ("RotateKeyOnDemand", "UNSUPPORTED"),
        ] {
            let known = AwsKmsOperation::from_target(&format!("TrentService.{operation}")).unwrap();
            let name = refused(operation, reason, "").name;
            assert!(known.errors().contains(&name), "{operation}: {name}");
        }
    }

    #[test]
    fn texts_name_what_the_request_named() {
        let place = "arn:aws:kms:local:000000000000:";
        let of = |name: &str, request: &str, details: RefusalDetails<'_>| {
            let operation = AwsKmsOperation::from_name(name).unwrap();
            let request = operation.parse_request(request.as_bytes()).ok().unwrap();
            let fault = operation.to_aws_error(RefusalDetails {
                arn_prefix: place,
                request: Some(&request),
                ..details
            });
            fault.message.unwrap_or_default()
        };
        let uuid = "6f1ed002-ab5c-4a35-8f43-1b6b3e9f2d11";
        for (named, field, text) in [
            (uuid.to_owned(), "", format!("Key '{place}key/{uuid}' does not exist")),
            (format!("{place}key/{uuid}"), "", format!("Key '{place}key/{uuid}' does not exist")),
            ("alias/a".to_owned(), "", format!("Alias {place}alias/a is not found.")),
            ("x".to_owned(), "key_id", "Invalid keyId 'x'".to_owned()),
            ("arn:aws:kms:eu-west-1:1:key/2".to_owned(), "", "Invalid arn eu-west-1".to_owned()),
            ("arn:aws".to_owned(), "key_id", "Invalid arn arn:aws".to_owned()),
        ] {
            let request = format!(r#"{{"KeyId":"{named}"}}"#);
            let reason = if field.is_empty() { "KEY_NOT_FOUND" } else { "INVALID_ARGUMENT" };
            let details =
                RefusalDetails { reason: Reason::of(reason), field, ..RefusalDetails::default() };
            assert_eq!(of("DescribeKey", &request, details), text);
        }
        let long = RefusalDetails {
            reason: Reason::InvalidArgument,
            field: "plaintext",
            message: "plaintext must be at most 190 bytes long",
            ..RefusalDetails::default()
        };
        let request =
            r#"{"KeyId":"a","Plaintext":"AA==","EncryptionAlgorithm":"RSAES_OAEP_SHA_256"}"#;
        assert!(of("Encrypt", request, long).contains("key spec RSA_2048 cannot encrypt data"));
    }
}
