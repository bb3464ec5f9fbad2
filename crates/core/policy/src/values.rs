//! The values of a request's condition keys, which the user of this crate provides.

use std::{borrow::Cow, fmt, net::IpAddr, ops::ControlFlow};

use strongroom_base::UnixMillis;

use crate::{
    keys::Key,
    number::{FixedDecimal, parse_timestamp_ms},
};

/// Provides the values of a request's condition keys on demand. A value is requested only if a
/// policy names its key.
pub trait ConditionValues {
    /// Calls `visit` with each value of `key` until it breaks. `name` is the key's suffix, such as
    /// a tag key, and is empty for most keys.
    ///
    /// Most keys have one value or none, and some have several ([`Key::has_several_values`]). As in
    /// AWS, a tag or a pair of the encryption context must be found in any ASCII case
    /// (`eq_ignore_ascii_case`), so it has several values if the request spells its name in more
    /// than one case. Visit all of them, so that a caller can't bypass a condition on `tenant` by
    /// adding `Tenant`.
    fn each_value(
        &self,
        key: Key,
        name: &str,
        see: &mut dyn FnMut(&ConditionValue<'_>) -> ControlFlow<()>,
    );

    /// Whether the caller has the claim with this condition key, but its token does not show the
    /// values.
    fn is_withheld(&self, _claim: &str) -> bool {
        false
    }

    /// Whether the caller's token could have the claim with this condition key, but says nothing
    /// about it. An empty list is not omitted.
    fn is_omitted(&self, _claim: &str) -> bool {
        false
    }

    /// Whether the key had no value before an upgrade, and its value must not give access yet.
    fn is_held_back(&self, _key: Key) -> bool {
        false
    }

    /// Returns the number of pairs in the request's encryption context.
    fn context_len(&self) -> usize;
}

/// One value of a condition key in a request. Its `Debug` prints only the type, because traces must
/// not contain values.
#[derive(Clone, PartialEq, Eq)]
pub enum ConditionValue<'a> {
    /// Text, including an ARN.
    Text(Cow<'a, str>),
    /// A whole number.
    Number(i64),
    Bool(bool),
    /// A point in time.
    Time(UnixMillis),
    Address(IpAddr),
    Bytes(Cow<'a, [u8]>),
}

impl fmt::Debug for ConditionValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Text(_) => "a text",
            Self::Number(_) => "a number",
            Self::Bool(_) => "true or false",
            Self::Time(_) => "a time",
            Self::Address(_) => "an address",
            Self::Bytes(_) => "bytes",
        })
    }
}

impl<'a> From<&'a str> for ConditionValue<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(Cow::Borrowed(text))
    }
}

impl From<String> for ConditionValue<'_> {
    fn from(text: String) -> Self {
        Self::Text(Cow::Owned(text))
    }
}

impl ConditionValue<'_> {
    /// Converts the value to text. Returns `None` for bytes.
    pub(crate) fn text(&self) -> Option<Cow<'_, str>> {
        Some(match self {
            Self::Text(text) => Cow::Borrowed(text),
            Self::Number(number) => Cow::Owned(number.to_string()),
            Self::Bool(value) => Cow::Borrowed(if *value { "true" } else { "false" }),
            Self::Time(time) => Cow::Owned(to_timestamp(*time)?.to_string()),
            Self::Address(address) => Cow::Owned(address.to_canonical().to_string()),
            Self::Bytes(_) => return None,
        })
    }

    /// Converts the value to a number. A time counts as seconds since 1970.
    pub(crate) fn number(&self) -> Option<FixedDecimal> {
        match self {
            Self::Number(number) => Some(FixedDecimal::from(*number)),
            Self::Text(text) => FixedDecimal::parse(text),
            Self::Time(time) => i64::try_from(time.0 / 1000).ok().map(FixedDecimal::from),
            _ => None,
        }
    }

    /// Converts the value to a time in milliseconds since 1970.
    pub(crate) fn time(&self) -> Option<i64> {
        match self {
            Self::Time(time) => i64::try_from(time.0).ok(),
            Self::Text(text) => parse_timestamp_ms(text),
            Self::Number(seconds) => seconds.checked_mul(1000),
            _ => None,
        }
    }

    /// Converts the value to a boolean.
    pub(crate) fn bool(&self) -> Option<bool> {
        match self {
            Self::Bool(value) => Some(*value),
            Self::Text(text) => parse_bool(text),
            _ => None,
        }
    }

    /// Converts the value to an IP address. An IPv4-mapped IPv6 address counts as IPv4.
    pub(crate) fn address(&self) -> Option<IpAddr> {
        let address = match self {
            Self::Address(address) => *address,
            Self::Text(text) => text.parse().ok()?,
            _ => return None,
        };
        Some(address.to_canonical())
    }

    /// Returns the value as bytes, which for text is its UTF-8.
    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::Text(text) => Some(text.as_bytes()),
            _ => None,
        }
    }
}

/// Parses `true` or `false` in any ASCII case.
pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    [("true", true), ("false", false)]
        .into_iter()
        .find_map(|(name, value)| text.eq_ignore_ascii_case(name).then_some(value))
}

/// Converts a time in a request to a timestamp that policy conditions can compare as text. `None`
/// if it is out of range.
fn to_timestamp(time: UnixMillis) -> Option<jiff::Timestamp> {
    jiff::Timestamp::from_millisecond(i64::try_from(time.0).ok()?).ok()
}
