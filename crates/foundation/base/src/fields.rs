//! Validation of the names, tags and descriptions in requests.
//!
//! Nodes refuse requests by these rules, and the command line checks a file against them before it
//! makes its first change.

use std::{collections::BTreeMap, net::IpAddr};

use crate::{PrincipalId, limits};

/// The prefix of tag keys that is reserved for AWS, in any case.
const RESERVED_TAG_PREFIX: &str = "aws:";

/// Why the value of a request's field is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FieldProblem {
    /// The field is required, but was not set.
    #[error("is required")]
    Missing,
    /// The value does not have the exact length that is required.
    #[error("must be exactly {0} bytes long")]
    WrongLength(usize),
    /// The value is longer than allowed.
    #[error("must be at most {max} {unit} long")]
    TooLong {
        /// The maximum length.
        max: usize,
        /// The unit of the length.
        unit: &'static str,
    },
    /// The value is outside its range.
    #[error("must be from {min} to {max}")]
    OutOfRange {
        /// The smallest valid value.
        min: u64,
        /// The largest valid value.
        max: u64,
    },
    /// The value does not have the described format.
    #[error("must be {0}")]
    Malformed(&'static str),
    /// The value of an enumeration is not defined.
    #[error("has an unknown value")]
    UnknownValue,
    /// The field was set together with the named field, which excludes it.
    #[error("can't be combined with {0}: set exactly one of them")]
    Conflict(&'static str),
}

/// Whether the name of a user, role, group or policy can contain this character (AWS IAM).
#[must_use]
pub fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte)
}

/// Checks the name of a user or role. It must not be a UUID, because requests can also refer to
/// principals by id.
pub fn check_principal_name(text: &str) -> Result<(), FieldProblem> {
    check_iam_name(text, limits::PRINCIPAL_NAME_BYTES_MAX)?;
    if text.parse::<PrincipalId>().is_ok() {
        return Err(FieldProblem::Malformed("a name, not a UUID"));
    }
    Ok(())
}

/// Checks the name of a policy or group.
pub fn check_policy_or_group_name(text: &str) -> Result<(), FieldProblem> {
    check_iam_name(text, limits::POLICY_NAME_BYTES_MAX)
}

/// Checks that the name of a user, role, group or policy is not empty, has at most `max` bytes, and
/// has only IAM's characters.
fn check_iam_name(text: &str, max: usize) -> Result<(), FieldProblem> {
    if text.is_empty() {
        Err(FieldProblem::Missing)
    } else if text.len() > max {
        Err(FieldProblem::TooLong { max, unit: "bytes" })
    } else if !text.bytes().all(is_name_byte) {
        Err(FieldProblem::Malformed("of A-Z a-z 0-9 + = , . @ _ - only"))
    } else {
        Ok(())
    }
}

/// Validates an identity provider's URL, and returns the name by which policies refer to it: the
/// URL without `https://` and without a trailing slash.
pub fn provider_name(issuer: &str) -> Result<&str, FieldProblem> {
    let max = limits::PROVIDER_URL_BYTES_MAX;
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b".-_~:/%[]".contains(&byte);
    match issuer.strip_prefix("https://").map(|name| name.trim_end_matches('/')) {
        _ if issuer.is_empty() => Err(FieldProblem::Missing),
        _ if issuer.len() > max => Err(FieldProblem::TooLong { max, unit: "bytes" }),
        Some(name) if !name.is_empty() && name.bytes().all(fits) => Ok(name),
        _ => Err(FieldProblem::Malformed("the URL of a provider, such as https://id.example.com")),
    }
}

/// Whether a name can refer to a nested claim, because it has a dot after its last slash. The dots
/// in `https://example.com/roles` don't count.
#[must_use]
pub fn can_be_nested_claim(name: &str) -> bool {
    name.rfind('.') > name.rfind('/')
}

/// Extracts the role's name and the session's name from `role/ROLE/SESSION`, or from a session's
/// ARN.
#[must_use]
pub fn split_role_and_session(text: &str) -> Option<(&str, &str)> {
    let names =
        text.strip_prefix("role/").or(text.split_once("assumed-role/").map(|(_, rest)| rest));
    names?.split_once('/')
}

/// Checks that a text has at most `max` characters.
pub fn check_length(text: &str, max: usize) -> Result<(), FieldProblem> {
    if text.chars().count() > max {
        return Err(FieldProblem::TooLong { max, unit: "characters" });
    }
    Ok(())
}

/// Checks the number, lengths and characters of tags, and returns them as a map (AWS KMS API,
/// `TagResource`).
pub fn validate_tags(
    tags: impl IntoIterator<Item = (String, String)>,
) -> Result<BTreeMap<String, String>, FieldProblem> {
    let mut map = BTreeMap::new();
    for (key, value) in tags {
        check_tag_key(&key)?;
        check_tag_text(&value, limits::TAG_VALUE_CHARS_MAX)?;
        if map.insert(key, value).is_some() {
            return Err(FieldProblem::Malformed("tags with distinct keys"));
        }
    }
    check_tags_size(&map)?;
    Ok(map)
}

/// Checks the number and total size of all tags of one key or principal.
pub fn check_tags_size(tags: &BTreeMap<String, String>) -> Result<(), FieldProblem> {
    check_tag_count(tags.len())?;
    let bytes: usize = tags.iter().map(|(key, value)| key.len() + value.len()).sum();
    let max = limits::TAGS_OF_KEY_BYTES_MAX;
    if bytes > max {
        return Err(FieldProblem::TooLong { max, unit: "bytes" });
    }
    Ok(())
}

/// Checks the number of tags in a request.
pub fn check_tag_count(count: usize) -> Result<(), FieldProblem> {
    let max = limits::TAGS_OF_KEY_MAX;
    if count > max {
        return Err(FieldProblem::TooLong { max, unit: "tags" });
    }
    Ok(())
}

/// Checks the key of a tag.
pub fn check_tag_key(key: &str) -> Result<(), FieldProblem> {
    if key.is_empty() {
        return Err(FieldProblem::Malformed("tags whose keys are not empty"));
    }
    let head = key.get(..RESERVED_TAG_PREFIX.len());
    if head.is_some_and(|head| head.eq_ignore_ascii_case(RESERVED_TAG_PREFIX)) {
        return Err(FieldProblem::Malformed("tags whose keys don't begin with aws:"));
    }
    check_tag_text(key, limits::TAG_KEY_CHARS_MAX)
}

/// Checks the length and characters of a tag's key or value.
fn check_tag_text(text: &str, max: usize) -> Result<(), FieldProblem> {
    let fits = |char: char| {
        char.is_alphanumeric()
            || (char.is_whitespace() && !char.is_control())
            || "_.:/=+-@".contains(char)
    };
    check_length(text, max)?;
    if !text.chars().all(fits) {
        return Err(FieldProblem::Malformed(
            "tags of letters, digits, spaces and _ . : / = + - @ only",
        ));
    }
    Ok(())
}

/// The rule of [`is_risk_reason`], as error messages show it.
pub const RISK_REASON_RULE: &str = "must be one line of 1 to 500 bytes";

/// Whether a text is valid as the reason for accepting a risk.
#[must_use]
pub fn is_risk_reason(text: &str) -> bool {
    (1..=500).contains(&text.len()) && !text.contains(char::is_control)
}

/// The id of the production checklist's risk that the cluster has no backups.
pub const RISK_NO_BACKUPS: &str = "backups";
/// The id of the risk that a key is used before a backup has it.
pub const RISK_NEW_KEYS: &str = "new-keys";
/// The id of the risk that somebody can use every key. Its acceptance names those people.
pub const RISK_ALL_KEYS: &str = "all-keys";
/// The id of the risk that somebody can manage every key without a second person. Its acceptance
/// names those people.
pub const RISK_OWN_KEYS: &str = "own-keys";
/// The parameter of an audit event that names the statements which waived the second person.
pub const WAIVER_PARAMETER: &str = "approval_waived_by";

/// Returns whether the host in `HOST:PORT` is `localhost` or a loopback IP address.
#[must_use]
pub fn is_loopback_address(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
