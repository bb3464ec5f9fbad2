//! The API through which AWS KMS uses the keys of an external key store (AWS KMS External Key Store
//! Proxy API Specification, version 1).
//!
//! AWS KMS signs its requests with a separate secret, derived from an access key's secret. So the
//! secret that AWS holds is useless for any other call.

use aws_lc_rs::hmac;
use data_encoding::BASE64;
use serde_json::json;
use strongroom_operations::Reason;
use zeroize::Zeroizing;

use crate::{AwsError, RefusalDetails, RequestValue};

/// The service name in the signatures of XKS requests.
pub const XKS_SERVICE: &str = "kms-xks-proxy";
/// The prefix of all XKS paths, which AWS KMS calls `XksProxyUriPath`.
pub const XKS_PATH: &str = "/kms/xks/v1";
/// The HMAC input from which an XKS secret is derived.
const SECRET_DERIVATION_LABEL: &[u8] = b"strongroom kms-xks-proxy";
/// The maximum length of an error message.
const MESSAGE_CHARS_MAX: usize = 500;

/// Derives the secret with which AWS KMS signs XKS requests from an access key's secret. The result
/// is 44 characters of base64, as AWS KMS requires.
#[must_use]
pub fn xks_secret(access_key_secret: &str) -> Zeroizing<String> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, access_key_secret.as_bytes());
    Zeroizing::new(BASE64.encode(hmac::sign(&key, SECRET_DERIVATION_LABEL).as_ref()))
}

/// An operation of the external key store (XKS) proxy API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum XksOperation {
    /// Returns a key's spec, usage and state.
    GetKeyMetadata,
    Encrypt,
    Decrypt,
    /// Checks whether the cluster responds.
    GetHealthStatus,
}

impl XksOperation {
    /// Parses a request's path to the operation and the key id. Returns `None` if the path belongs
    /// to another API.
    ///
    /// # Errors
    ///
    /// `InvalidUriPathException`.
    #[must_use]
    pub fn from_path(path: &str) -> Option<Result<(Self, &str), AwsError>> {
        let rest =
            path.strip_prefix(XKS_PATH).filter(|rest| rest.is_empty() || rest.starts_with('/'))?;
        let parts: Vec<&str> = rest.split('/').skip(1).collect();
        let found = match parts.as_slice() {
            ["health"] => Some((Self::GetHealthStatus, "")),
            ["keys", key, "metadata"] => Some((Self::GetKeyMetadata, *key)),
            ["keys", key, "encrypt"] => Some((Self::Encrypt, *key)),
            ["keys", key, "decrypt"] => Some((Self::Decrypt, *key)),
            _ => None,
        };
        Some(found.ok_or_else(|| AwsError::new("InvalidUriPathException", "there is no such path")))
    }

    /// Returns the name of the gRPC method that corresponds to this operation.
    #[must_use]
    pub const fn grpc_method(self) -> &'static str {
        match self {
            Self::GetKeyMetadata => "DescribeKey",
            Self::Encrypt => "Encrypt",
            Self::Decrypt => "Decrypt",
            Self::GetHealthStatus => "Check",
        }
    }

    /// Parses the body of a request for this operation.
    ///
    /// # Errors
    ///
    /// `ValidationException` if a member is missing or malformed.
    pub fn parse_request(self, body: &[u8]) -> Result<XksRequest, AwsError> {
        let value = RequestValue::parse(body)
            .map_err(|_| validation_error("the body is not JSON, or too long"))?;
        let metadata = value.get("requestMetadata");
        let id = metadata.and_then(|metadata| metadata.text("kmsRequestId"));
        let id = id
            .ok_or_else(|| validation_error("requestMetadata.kmsRequestId is missing"))?
            .to_owned();
        let bytes = |name: &str| match value.get(name) {
            None => Ok(None),
            Some(RequestValue::Text(text)) => match BASE64.decode(text.as_bytes()) {
                Ok(bytes) => Ok(Some(Zeroizing::new(bytes))),
                Err(_) => Err(validation_error(&format!("{name} is not base64"))),
            },
            Some(_) => Err(validation_error(&format!("{name} is no text"))),
        };
        let need = |name: &str| {
            bytes(name)?.ok_or_else(|| validation_error(&format!("{name} is missing")))
        };
        let associated =
            || Ok::<_, AwsError>(bytes("additionalAuthenticatedData")?.unwrap_or_default());
        let is = |name: &str, wanted: &str| match value.text(name) {
            Some(text) if text == wanted => Ok(()),
            _ => Err(validation_error(&format!("{name} must be {wanted}"))),
        };
        let what = match self {
            Self::GetKeyMetadata | Self::GetHealthStatus => XksBody::Empty,
            Self::Encrypt => {
                is("encryptionAlgorithm", "AES_GCM")?;
                let needs_integrity_hash =
                    value.get("ciphertextDataIntegrityValueAlgorithm").is_some();
                if needs_integrity_hash {
                    is("ciphertextDataIntegrityValueAlgorithm", "SHA_256")?;
                }
                XksBody::Encrypt {
                    plaintext: need("plaintext")?,
                    associated_data: associated()?,
                    needs_integrity_hash,
                }
            }
            Self::Decrypt => {
                is("encryptionAlgorithm", "AES_GCM")?;
                XksBody::Decrypt {
                    ciphertext: need("ciphertext")?,
                    metadata: bytes("ciphertextMetadata")?.unwrap_or_default(),
                    iv: need("initializationVector")?,
                    tag: need("authenticationTag")?,
                    associated_data: associated()?,
                }
            }
        };
        Ok(XksRequest { id, body: what })
    }
}

/// A parsed request of the external key store API. Has no `Debug`, because it may contain a
/// plaintext.
pub struct XksRequest {
    /// The request id that AWS KMS assigned. CloudTrail shows it too.
    pub id: String,
    /// The parameters that are specific to the operation, such as the plaintext.
    pub body: XksBody,
}

/// The operation-specific parameters of an XKS request.
pub enum XksBody {
    /// `GetKeyMetadata` and `GetHealthStatus` have no parameters.
    Empty,
    Encrypt {
        plaintext: Zeroizing<Vec<u8>>,
        /// The additional authenticated data.
        associated_data: Zeroizing<Vec<u8>>,
        /// Whether the response must contain a hash of the ciphertext.
        needs_integrity_hash: bool,
    },
    Decrypt {
        ciphertext: Zeroizing<Vec<u8>>,
        /// The `ciphertextMetadata` from the response to `Encrypt`.
        metadata: Zeroizing<Vec<u8>>,
        /// Initialisation vector.
        iv: Zeroizing<Vec<u8>>,
        /// The authentication tag.
        tag: Zeroizing<Vec<u8>>,
        /// The additional authenticated data.
        associated_data: Zeroizing<Vec<u8>>,
    },
}

/// Builds the JSON body of an XKS response from names and bytes, which it encodes as base64.
#[must_use]
pub fn xks_response(parts: &[(&str, &[u8])]) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(16 * 1024));
    for (name, bytes) in parts {
        let begin = if text.is_empty() { '{' } else { ',' };
        text.push(begin);
        // Names are letters, and base64 needs no escapes.
        text.push_str(&format!("\"{name}\":\""));
        BASE64.encode_append(bytes, &mut text);
        text.push('"');
    }
    text.push('}');
    text
}

/// An error response of the external key store API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct XksError {
    /// The error's name, such as `KeyNotFoundException`.
    pub name: &'static str,
    /// The human-readable message. AWS KMS writes it to CloudWatch.
    pub message: String,
}

impl XksError {
    /// Translates a refusal of the cluster to the XKS error that AWS KMS expects.
    #[must_use]
    pub fn from_refusal(details: RefusalDetails<'_>) -> Self {
        let name = match details.reason {
            Reason::KeyNotFound | Reason::KeyMaterialNotFound => "KeyNotFoundException",
            Reason::KeyDisabled
            | Reason::KeyStateInvalid
            | Reason::KeyVersionRetired
            | Reason::Sealed => "InvalidStateException",
            Reason::InvalidCiphertext => "InvalidCiphertextException",
            Reason::InvalidKeyUsage | Reason::IncorrectKey => "InvalidKeyUsageException",
            Reason::Unauthenticated => "AuthenticationFailedException",
            Reason::AccessDenied => "AccessDeniedException",
            Reason::CallerLimit | Reason::DenialLimit | Reason::Overloaded => "ThrottlingException",
            Reason::NoQuorum
            | Reason::DeadlineExceeded
            | Reason::Contention
            | Reason::ShuttingDown
            | Reason::NoServingNode
            | Reason::DiskReserve
            | Reason::MaterialHeld => "DependencyTimeoutException",
            Reason::InvalidArgument if details.field == "key_id" => "KeyNotFoundException",
            Reason::InvalidArgument | Reason::MessageTooLarge => "ValidationException",
            _ => "InternalException",
        };
        Self { name, message: details.message.to_owned() }
    }

    #[must_use]
    pub fn http_status(&self) -> u16 {
        match self.name {
            "AuthenticationFailedException" => 401,
            "AccessDeniedException" => 403,
            "InvalidUriPathException" | "KeyNotFoundException" => 404,
            "ThrottlingException" => 429,
            "InternalException" => 500,
            "DependencyTimeoutException" => 503,
            _ => 400,
        }
    }

    /// Returns the JSON body of the error response. The message is reduced to printable ASCII, as
    /// the API requires.
    #[must_use]
    pub fn body(&self) -> String {
        let printable = self.message.chars().filter(|char| matches!(char, ' '..='~'));
        let message: String = printable.take(MESSAGE_CHARS_MAX).collect();
        json!({ "errorName": self.name, "errorMessage": message }).to_string()
    }
}

/// The XKS API has fewer error names, so most errors become `AuthenticationFailedException`.
impl From<AwsError> for XksError {
    fn from(error: AwsError) -> Self {
        let name = match error.name {
            name @ ("InvalidUriPathException"
            | "ValidationException"
            | "InvalidCiphertextException") => name,
            _ => "AuthenticationFailedException",
        };
        Self { name, message: error.message.unwrap_or_default() }
    }
}

/// Builds the `ValidationException` for a malformed request of the external key store API.
fn validation_error(message: &str) -> AwsError {
    AwsError::new("ValidationException", message)
}

#[cfg(test)]
mod tests {
    use serde_json::Value as Json;

    use super::*;

    #[test]
    fn paths_name_operation_and_key() {
        fn of(path: &str) -> Option<Result<(XksOperation, &str), &'static str>> {
            XksOperation::from_path(path).map(|found| found.map_err(|error| error.name))
        }
        assert_eq!(of("/"), None);
        assert_eq!(of("/kms/xks/v10/health"), None);
        assert_eq!(of("/kms/xks/v1/health"), Some(Ok((XksOperation::GetHealthStatus, ""))));
        let encrypt = of("/kms/xks/v1/keys/a-b/encrypt");
        assert_eq!(encrypt, Some(Ok((XksOperation::Encrypt, "a-b"))));
        for path in
            ["", "/", "/keys", "/keys/a", "/keys/a/sign", "/keys/a/encrypt/", "/keys/a/b/encrypt"]
        {
            let path = format!("{XKS_PATH}{path}");
            assert_eq!(of(&path), Some(Err("InvalidUriPathException")), "{path}");
        }
    }

    #[test]
    fn a_request_without_what_it_needs_is_refused_by_the_name_of_it() {
        let whole = json!({
            "requestMetadata": { "kmsRequestId": "1", "kmsOperation": "Encrypt" },
            "plaintext": "SGk=",
            "encryptionAlgorithm": "AES_GCM",
        });
        let read = |value: &Json| XksOperation::Encrypt.parse_request(value.to_string().as_bytes());
        let request = read(&whole).ok().unwrap();
        assert_eq!(request.id, "1");
        assert!(matches!(request.body, XksBody::Encrypt { plaintext, .. } if *plaintext == b"Hi"));
        for (name, value) in [
            ("requestMetadata", Json::Null),
            ("plaintext", Json::Null),
            ("plaintext", "?".into()),
            ("encryptionAlgorithm", "AES_CBC".into()),
            ("ciphertextDataIntegrityValueAlgorithm", "MD5".into()),
        ] {
            let mut changed = whole.clone();
            changed[name] = value;
            let error = read(&changed).err().unwrap();
            assert_eq!(error.name, "ValidationException");
            assert!(error.message.unwrap().contains(name), "{name}");
        }
    }

    #[test]
    fn secrets_have_the_form_that_aws_demands_and_are_no_use_elsewhere() {
        let access_key = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
        let secret = xks_secret(access_key);
        assert_eq!(secret.len(), 44);
        assert_ne!(*xks_secret("another"), *secret);
        assert!(!secret.contains(&access_key[..8]));
    }

    #[test]
    fn errors_are_printable_and_short() {
        let error =
            XksError { name: "InternalException", message: "é\n".repeat(9) + &"a".repeat(900) };
        let body: Json = serde_json::from_str(&error.body()).unwrap();
        assert_eq!(body["errorMessage"].as_str().unwrap().len(), MESSAGE_CHARS_MAX);
        assert_eq!(xks_response(&[("a", b"Hi"), ("b", b"")]).as_str(), r#"{"a":"SGk=","b":""}"#);
    }
}
