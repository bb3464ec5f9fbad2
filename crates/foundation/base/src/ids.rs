//! The ids of nodes, clusters, keys, principals and requests.

use std::{fmt, str::FromStr};

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Why a text or byte string is not a valid id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum IdError {
    /// Not a UUID in its hyphenated form (RFC 9562, section 4).
    #[error("not a UUID of the form xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx")]
    NotUuid,
    /// The id has the wrong length.
    #[error("must be {expected} bytes long, is {got}")]
    Length {
        /// The required number of bytes.
        expected: usize,
        /// The actual number of bytes.
        got: usize,
    },
    /// Not a node id: an integer from 1 to 2^32 - 1.
    #[error("a node id is an integer from 1 to 4294967295")]
    NotNodeId,
    /// Not a key material id, which is 64 hexadecimal digits.
    #[error("not an id of key material: 64 hexadecimal digits")]
    NotMaterialId,
    /// Not an account id: exactly twelve digits.
    #[error("an account id is exactly twelve decimal digits")]
    NotAccountId,
}

/// Declares a 16-byte id type, whose text form is implemented separately.
macro_rules! bytes_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name([u8; 16]);

        impl $name {
            /// Builds a version 4 UUID from 16 random bytes that the caller generated.
            #[must_use]
            pub fn from_random(bytes: [u8; 16]) -> Self {
                Self(uuid::Builder::from_random_bytes(bytes).into_uuid().into_bytes())
            }

            /// Wraps 16 bytes unchanged.
            #[must_use]
            pub const fn from_bytes(bytes: [u8; 16]) -> Self {
                Self(bytes)
            }

            /// Copies the id from a slice of exactly 16 bytes.
            ///
            /// # Errors
            ///
            /// [`IdError::Length`] for any other length.
            pub fn from_slice(bytes: &[u8]) -> Result<Self, IdError> {
                bytes
                    .try_into()
                    .map(Self)
                    .map_err(|_| IdError::Length { expected: 16, got: bytes.len() })
            }

            /// Returns the id's 16 bytes.
            #[must_use]
            pub const fn as_bytes(&self) -> &[u8; 16] {
                &self.0
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl TryFrom<String> for $name {
            type Error = IdError;

            fn try_from(text: String) -> Result<Self, IdError> {
                text.parse()
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> Self {
                id.to_string()
            }
        }
    };
}

/// Declares a 16-byte id type whose text form is a UUID.
macro_rules! uuid_id {
    ($(#[$doc:meta])* $name:ident) => {
        bytes_id! {
            $(#[$doc])*
            ///
            /// Text form: hyphenated lower-case UUID (RFC 9562).
            $name
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                Uuid::from_bytes(self.0).hyphenated().fmt(f)
            }
        }

        impl FromStr for $name {
            type Err = IdError;

            fn from_str(text: &str) -> Result<Self, IdError> {
                if text.len() != 36 {
                    return Err(IdError::NotUuid);
                }
                Uuid::try_parse(text).map(|id| Self(id.into_bytes())).map_err(|_| IdError::NotUuid)
            }
        }
    };
}

uuid_id! {
    /// The id of a cluster. It is fixed by `init`, and appears in each node's certificate.
    ClusterId
}
uuid_id! {
    /// The id of the history of the replicated state that starts at `init` or at a restore.
    /// Encrypted rows and audit bodies are bound to it. A fork among backups does not change it.
    HistoryId
}
uuid_id! {
    /// The random id of a node's data directory, created together with the directory.
    Incarnation
}
bytes_id! {
    /// The id of a key (`KeyId` in AWS KMS).
    ///
    /// Text form: hyphenated lower-case UUID (RFC 9562). For a multi-Region key, `mrk-` and the 32
    /// digits of a UUID of version 8, which no other key has.
    KeyId
}
uuid_id! {
    /// The id of a principal: a user or role that can be authorised.
    PrincipalId
}
uuid_id! {
    /// The public id of a bearer token, which is never the token itself.
    TokenId
}
uuid_id! {
    /// The id of a grant (`GrantId` in AWS KMS).
    GrantId
}
uuid_id! {
    /// The id of a change that is pending approval, or of a ceremony.
    ChangeId
}
uuid_id! {
    /// The id of a caller's request. Retries and hedged requests share it.
    RequestId
}
uuid_id! {
    /// The id of one attempt at an operation, which its audit record contains.
    AttemptId
}

/// The prefix of the ids of multi-Region keys.
const MULTI_REGION: &str = "mrk-";

impl KeyId {
    /// Builds the id of a multi-Region key from 16 random bytes.
    #[must_use]
    pub fn from_random_multi_region(bytes: [u8; 16]) -> Self {
        Self(uuid::Builder::from_custom_bytes(bytes).into_uuid().into_bytes())
    }

    /// Whether this is the id of a multi-Region key.
    #[must_use]
    pub fn is_multi_region(&self) -> bool {
        let id = Uuid::from_bytes(self.0);
        id.get_version() == Some(uuid::Version::Custom)
            && id.get_variant() == uuid::Variant::RFC4122
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = Uuid::from_bytes(self.0);
        if self.is_multi_region() {
            write!(f, "{MULTI_REGION}{}", id.simple())
        } else {
            id.hyphenated().fmt(f)
        }
    }
}

impl FromStr for KeyId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let digits = text.strip_prefix(MULTI_REGION);
        let length = if digits.is_some() { 32 } else { 36 };
        let text = digits.unwrap_or(text);
        let id = Uuid::try_parse(text).ok().filter(|_| text.len() == length);
        let id = Self(id.ok_or(IdError::NotUuid)?.into_bytes());
        // The prefix must match the UUID's version, so that each key has exactly one text form.
        if id.is_multi_region() == digits.is_some() { Ok(id) } else { Err(IdError::NotUuid) }
    }
}

/// The public id of key material (`KeyMaterialId` in AWS KMS): 32 bytes, shown as 64 hexadecimal
/// digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct MaterialId(pub [u8; 32]);

impl fmt::Display for MaterialId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HEXLOWER.encode_mut_str(&self.0, &mut [0; 64]))
    }
}

impl FromStr for MaterialId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok();
        let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or(IdError::NotMaterialId)
    }
}

impl fmt::Debug for MaterialId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The id of a cluster member: an integer from 1 to 2^32 - 1. It is never reused after its member
/// has lost its data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u64", into = "u64")]
pub struct NodeId(u32);

impl NodeId {
    /// Builds a node id from its number.
    ///
    /// # Errors
    ///
    /// [`IdError::NotNodeId`] if `id` is 0 or greater than 2^32 - 1.
    pub fn new(id: u64) -> Result<Self, IdError> {
        match u32::try_from(id) {
            Ok(id) if id > 0 => Ok(Self(id)),
            _ => Err(IdError::NotNodeId),
        }
    }

    /// Returns the node id as a number.
    #[must_use]
    pub const fn value(self) -> u64 {
        self.0 as u64
    }
}

impl TryFrom<u64> for NodeId {
    type Error = IdError;

    fn try_from(id: u64) -> Result<Self, IdError> {
        Self::new(id)
    }
}

impl From<NodeId> for u64 {
    fn from(id: NodeId) -> Self {
        id.value()
    }
}

impl FromStr for NodeId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        text.parse::<u64>().map_err(|_| IdError::NotNodeId).and_then(Self::new)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The number of a key version, counting from 1. Each rotation creates a new version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KeyVersion(pub u32);

impl KeyVersion {
    /// The version that `CreateKey` creates.
    pub const FIRST: Self = Self(1);
}

impl fmt::Display for KeyVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The sequence number of a record in the audit log, counting from 0 without gaps.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct AuditSequence(pub u64);

impl fmt::Display for AuditSequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The id of the account that owns keys, principals and audit events: twelve digits, as in AWS.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct AccountId(String);

impl AccountId {
    /// Returns the twelve digits.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for AccountId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        if text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit()) {
            Ok(Self(text.to_owned()))
        } else {
            Err(IdError::NotAccountId)
        }
    }
}

impl TryFrom<String> for AccountId {
    type Error = IdError;

    fn try_from(text: String) -> Result<Self, IdError> {
        text.parse()
    }
}

impl From<AccountId> for String {
    fn from(id: AccountId) -> Self {
        id.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_id_zero_and_beyond_32_bits_are_refused() {
        assert_eq!(NodeId::new(0), Err(IdError::NotNodeId));
        assert_eq!(NodeId::new(1 << 32), Err(IdError::NotNodeId));
        assert_eq!("-1".parse::<NodeId>(), Err(IdError::NotNodeId));
        assert_eq!("7".parse::<NodeId>().map(NodeId::value), Ok(7));
    }

    #[test]
    fn uuid_text_is_hyphenated_only() {
        assert_eq!("00000000000000000000000000000000".parse::<KeyId>(), Err(IdError::NotUuid));
        let id = KeyId::from_random([7; 16]);
        assert_eq!(id.to_string().parse::<KeyId>(), Ok(id));
        assert_eq!(&id.to_string()[14..15], "4");
    }

    #[test]
    fn a_multi_region_key_has_an_id_of_its_own_kind() {
        let id = KeyId::from_random_multi_region([7; 16]);
        let text = id.to_string();
        assert!(id.is_multi_region() && text.len() == 36 && text.starts_with("mrk-07"));
        assert_eq!(text.parse(), Ok(id));
        assert!(!KeyId::from_random([7; 16]).is_multi_region());
        let as_uuid = Uuid::from_bytes(*id.as_bytes()).hyphenated().to_string();
        let ordinary = KeyId::from_random([7; 16]).to_string().replace('-', "");
        for other in [as_uuid, format!("mrk-{ordinary}"), text[..35].to_owned(), text + "0"] {
            assert_eq!(other.parse::<KeyId>(), Err(IdError::NotUuid), "{other}");
        }
    }

    #[test]
    fn ids_of_material_are_sixty_four_hexadecimal_digits() {
        let text = "0aff".repeat(16);
        assert_eq!(text.parse::<MaterialId>().map(|id| id.to_string()), Ok(text.clone()));
        for other in ["", &text[1..], &text[2..], &text.replace('a', "g"), &(text.clone() + "00")] {
            assert_eq!(other.parse::<MaterialId>(), Err(IdError::NotMaterialId), "{other}");
        }
    }

    #[test]
    fn account_ids_are_twelve_digits() {
        assert!("00000000000a".parse::<AccountId>().is_err());
        assert!("123".parse::<AccountId>().is_err());
        assert!("123456789012".parse::<AccountId>().is_ok());
    }
}
