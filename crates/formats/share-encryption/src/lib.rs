//! Encrypts shares and tokens as [age](https://c2sp.org/age) files, which only their holders can
//! decrypt.

#![expect(deprecated, reason = "`age-keygen` makes classic keys unless it is told otherwise")]

use std::{
    collections::BTreeSet,
    io::{Read as _, Write as _},
    iter,
};

use age::{
    DecryptError, Decryptor, Encryptor, IdentityFile,
    armor::{ArmoredReader, ArmoredWriter, Format},
};
use data_encoding::HEXLOWER;
use sha2::{Digest as _, Sha256};
use strongroom_files::text;
use strongroom_secmem::scrubbed_deep;
use zeroize::Zeroizing;

/// The first line of an age-encrypted file in its text form.
const AGE_ARMOR_HEADER: &str = "-----BEGIN AGE ENCRYPTED FILE-----";
/// The first bytes of an age-encrypted file in its binary form.
const AGE_BINARY_HEADER: &[u8] = b"age-encryption.org/";
/// The maximum size of a decrypted secret: more than any share or token needs.
const SECRET_BYTES_MAX: usize = 4096;

/// Why a share holder's name or public key is refused. No message quotes the key, because it may be
/// a secret one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HolderError {
    /// The name is empty or too long, or has characters that are not allowed.
    #[error("a name must have 1 to 32 characters: a-z, 0-9, and after the first . _ - @")]
    Name,
    /// The key is a secret key instead of a public one.
    #[error(
        "this is a secret key, which only its holder may see: `age-keygen -y FILE` prints the public one"
    )]
    Secret,
    /// The key is not a supported age recipient.
    #[error(
        "a public key must be a whole recipient of age: age1…, age1pq1…, age1tag1… or age1tagpq1…. Keys of SSH and \
         of plugins don't work"
    )]
    Recipient,
    /// The name or key is that of another holder, so one person would hold two shares.
    #[error("{0} has the name or the key of another holder")]
    Twice(String),
}

/// Why an age file can't be decrypted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AgeDecryptError {
    /// The identity file is not in a supported format.
    #[error("the identity must be a file of `age-keygen`, or of a plugin of age")]
    Identity,
    /// The file is encrypted for another key.
    #[error("it is encrypted for another key than this identity")]
    OtherKey,
    /// The file was modified or truncated.
    #[error("it is damaged: {0}")]
    Damaged(String),
}

/// An age public key, for which a share or token can be encrypted.
pub struct AgeRecipient {
    /// The parsed public key, of any recipient type that is supported.
    key: Box<dyn age::Recipient + Send + Sync>,
    /// The first 32 hexadecimal digits of the SHA-256 of the public key's text.
    fingerprint: String,
}

impl AgeRecipient {
    /// Parses a public key as `age-keygen -y` prints it.
    pub fn parse(text: &str) -> Result<Self, HolderError> {
        fn parse_age_recipient_as<T: std::str::FromStr + age::Recipient + Send + Sync + 'static>(
            text: &str,
        ) -> Option<Box<dyn age::Recipient + Send + Sync>> {
            Some(Box::new(text.parse::<T>().ok()?))
        }
        let text = Zeroizing::new(text.to_ascii_lowercase());
        if text.contains("age-secret-key-") || text.contains("age-plugin-") {
            return Err(HolderError::Secret);
        }
        let key = parse_age_recipient_as::<age::x25519::Recipient>(&text)
            .or_else(|| parse_age_recipient_as::<age::pq::Recipient>(&text))
            .or_else(|| parse_age_recipient_as::<age::tag::Recipient>(&text))
            .or_else(|| parse_age_recipient_as::<age::tagpq::Recipient>(&text))
            .ok_or(HolderError::Recipient)?;
        let recipient =
            Self { key, fingerprint: HEXLOWER.encode(&Sha256::digest(text.as_bytes())[..16]) };
        // Try the key once: the library panics on a low-order point, with which anybody could
        // decrypt the file.
        let works =
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| recipient.try_encrypt("")));
        works.ok().flatten().map(|_| recipient).ok_or(HolderError::Recipient)
    }

    /// Returns the first 32 hexadecimal digits of the SHA-256 of the key's text.
    #[must_use]
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    /// Encrypts `secret`, as one line, to an ASCII-armored age file.
    #[must_use]
    pub fn encrypt(&self, secret: &str) -> String {
        scrubbed_deep(|| self.try_encrypt(secret)).expect("`parse` has tried it")
    }

    /// Encrypts a share or token to an ASCII-armored age file, or returns `None` if the library
    /// fails.
    fn try_encrypt(&self, secret: &str) -> Option<String> {
        let encryptor = Encryptor::with_recipients(iter::once(&*self.key as _)).ok()?;
        let armor = ArmoredWriter::wrap_output(Vec::new(), Format::AsciiArmor).ok()?;
        let mut file = encryptor.wrap_output(armor).ok()?;
        writeln!(file, "{secret}").ok()?;
        let file = String::from_utf8(file.finish().ok()?.finish().ok()?).ok()?;
        Some(file.trim_end().to_owned())
    }
}

/// A person who receives a share, encrypted for their public key.
pub struct ShareRecipient {
    /// The holder's name, which is public and becomes part of a file name.
    pub name: String,
    /// The share is encrypted for this key.
    pub recipient: AgeRecipient,
}

/// Parses and validates share holders from pairs of a name and a public key.
///
/// # Errors
///
/// The index of the first invalid pair, and what is wrong with it.
pub fn parse_holders<'a>(
    pairs: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Result<Vec<ShareRecipient>, (usize, HolderError)> {
    let (mut names, mut keys) = (BTreeSet::new(), BTreeSet::new());
    let mut read = |name: &'a str, key| {
        let fits = |(at, it): (usize, u8)| {
            it.is_ascii_lowercase() || it.is_ascii_digit() || (at > 0 && b"._-@".contains(&it))
        };
        if !(1..=32).contains(&name.len()) || !name.bytes().enumerate().all(fits) {
            return Err(HolderError::Name);
        }
        let recipient = AgeRecipient::parse(key)?;
        let is_new = names.insert(name) && keys.insert(recipient.fingerprint.clone());
        is_new
            .then(|| ShareRecipient { name: name.to_owned(), recipient })
            .ok_or_else(|| HolderError::Twice(name.to_owned()))
    };
    pairs
        .into_iter()
        .enumerate()
        .map(|(at, (name, key))| read(name, key).map_err(|error| (at, error)))
        .collect()
}

/// Whether the bytes are an age file, binary or armored.
#[must_use]
pub fn is_encrypted(file: &[u8]) -> bool {
    file.starts_with(AGE_BINARY_HEADER) || extract_armor(file).is_some()
}

/// Extracts the armored block from a text, in the exact form that age requires. Mail programs and
/// editors may have indented it or changed its line endings.
#[must_use]
pub fn extract_armor(file: &[u8]) -> Option<String> {
    let text = text::decode(file).ok()?;
    let lines = text[text.find(AGE_ARMOR_HEADER)?..]
        .lines()
        .map(text::trim)
        .filter(|line| !line.is_empty());
    let mut armor = String::new();
    for line in lines {
        armor.extend([line, "\n"]);
        if line.starts_with("-----END") {
            break;
        }
    }
    Some(armor)
}

/// Decrypts an age file. `identity` is the content of an age identity file.
pub fn decrypt(file: &[u8], identity: &str) -> Result<Zeroizing<Vec<u8>>, AgeDecryptError> {
    let identities = IdentityFile::from_buffer(identity.as_bytes())
        .ok()
        .and_then(|it| it.into_identities().ok());
    let identities = identities.filter(|all| !all.is_empty()).ok_or(AgeDecryptError::Identity)?;
    let armor = extract_armor(file);
    let file = ArmoredReader::new(armor.as_ref().map_or(file, String::as_bytes));
    let opened = Decryptor::new_buffered(file)
        .and_then(|it| it.decrypt(identities.iter().map(|it| &**it as _)));
    let opened = opened.map_err(|error| match error {
        DecryptError::NoMatchingKeys => AgeDecryptError::OtherKey,
        error => AgeDecryptError::Damaged(error.to_string()),
    })?;
    let mut secret = Zeroizing::new(Vec::with_capacity(2 * SECRET_BYTES_MAX));
    let read = opened.take(SECRET_BYTES_MAX as u64).read_to_end(&mut secret);
    read.map(|_| secret).map_err(|error| AgeDecryptError::Damaged(error.to_string()))
}

#[cfg(test)]
mod tests {
    use age::secrecy::ExposeSecret as _;

    use super::*;

    #[test]
    fn a_file_opens_for_its_holder_only_also_after_mail() {
        let (classic, hybrid) = (age::x25519::Identity::generate(), age::pq::Identity::generate());
        let pairs = [
            (classic.to_public().to_string(), classic.to_string()),
            (hybrid.to_public().to_string(), hybrid.to_string()),
        ];
        for (at, (public, secret)) in pairs.iter().enumerate() {
            let file = AgeRecipient::parse(public).unwrap().encrypt("share");
            let mailed =
                format!("\u{feff}Hello,\r\n\r\n  {}\r\nRegards", file.replace('\n', "\r\n  "));
            assert!(is_encrypted(mailed.as_bytes()));
            assert_eq!(**decrypt(mailed.as_bytes(), secret.expose_secret()).unwrap(), *b"share\n");
            assert_eq!(
                decrypt(file.as_bytes(), pairs[1 - at].1.expose_secret()),
                Err(AgeDecryptError::OtherKey)
            );
            let cut = decrypt(&file.as_bytes()[..file.len() - 50], secret.expose_secret());
            assert!(matches!(cut, Err(AgeDecryptError::Damaged(_))));
            assert_eq!(
                AgeRecipient::parse(secret.expose_secret()).err(),
                Some(HolderError::Secret)
            );
        }
    }

    #[test]
    fn nobody_gets_two_shares_and_no_name_leaves_its_folder() {
        let key = age::x25519::Identity::generate().to_public().to_string();
        let refused = |pairs: &[(&str, &str)]| parse_holders(pairs.iter().copied()).err().unwrap();
        assert_eq!(
            refused(&[("a", &key), ("b", &key.to_uppercase())]),
            (1, HolderError::Twice("b".to_owned()))
        );
        assert_eq!(refused(&[("../a", &key)]), (0, HolderError::Name));
        // The point zero.
        let zero = "age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq5cu47z";
        assert_eq!(refused(&[("a", zero)]), (0, HolderError::Recipient));
    }
}
