//! How names and ciphertexts of the transit API correspond to aliases and ciphertext blobs.
//!
//! Clients store both, so neither mapping may ever change.

use std::fmt;

use data_encoding::BASE64;

use crate::{TransitError, quoted};

const ALIAS_PREFIX: &str = "alias/";
/// The longest name whose alias has at most 256 characters.
const NAME_BYTES_MAX: usize = 256 - ALIAS_PREFIX.len();

/// Returns the alias for a key's name. A name can't contain a slash and an alias can't contain a
/// dot, so replacing one with the other never gives two names the same alias.
///
/// # Errors
///
/// If Vault would not accept the name, or it is too long.
pub fn alias_for_name(name: &str) -> Result<String, TransitError> {
    let is_word = |it: char| it.is_ascii_alphanumeric() || it == '_';
    let is_valid = name.len() <= NAME_BYTES_MAX
        && name.starts_with(is_word)
        && name.ends_with(is_word)
        && name.chars().all(|it| is_word(it) || matches!(it, '-' | '.'));
    if !is_valid {
        return Err(TransitError::invalid(format!(
            "the key name {} must have at most {NAME_BYTES_MAX} letters, digits, \"_\", \"-\" and \
             \".\", and must not begin or end with the last two",
            quoted(name)
        )));
    }
    Ok(format!("{ALIAS_PREFIX}{}", name.replace('.', "/")))
}

/// Returns the name that leads to an alias, if there is one.
#[must_use]
pub fn name_for_alias(alias: &str) -> Option<String> {
    let name = alias.strip_prefix(ALIAS_PREFIX)?.replace('/', ".");
    alias_for_name(&name).is_ok().then_some(name)
}

/// A ciphertext as clients store it: `vault:vVERSION:` and a blob in base64.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ciphertext {
    pub version: u32,
    pub blob: Vec<u8>,
}

impl Ciphertext {
    pub(crate) fn parse(text: &str) -> Result<Self, TransitError> {
        let parse = || {
            let (version, blob) = text.strip_prefix("vault:v")?.split_once(':')?;
            Some(Self { version: version.parse().ok()?, blob: crate::fields::decode(blob)? })
        };
        parse().ok_or_else(|| {
            TransitError::invalid("invalid ciphertext: it must be \"vault:vN:\" followed by base64")
        })
    }
}

impl fmt::Display for Ciphertext {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "vault:v{}:{}", self.version, BASE64.encode(&self.blob))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_names_have_the_same_alias() {
        let names = ["a.b", "a-b", "a_b", "a..b", "A.b", "ab"];
        let aliases = names.map(|name| alias_for_name(name).unwrap());
        assert_eq!(aliases[0], "alias/a/b");
        assert_eq!(aliases.map(|alias| name_for_alias(&alias).unwrap()), names);
        for name in ["", "a/b", "a%2Fb", ".a", "a-", "é", &"a".repeat(251)] {
            assert!(alias_for_name(name).is_err(), "{name}");
        }
        assert_eq!(name_for_alias("alias/a/"), None);
    }

    #[test]
    fn a_ciphertext_has_exactly_two_colons() {
        let ciphertext = Ciphertext { version: 12, blob: vec![1, 2, 3, 4] };
        assert_eq!(ciphertext.to_string(), "vault:v12:AQIDBA==");
        assert_eq!(Ciphertext::parse("vault:v12:AQIDBA=="), Ok(ciphertext));
        for text in ["AQID", "vault:v:AQID", "vault:v1:AQID:", "vault:1:AQID"] {
            assert!(Ciphertext::parse(text).is_err(), "{text}");
        }
    }
}
