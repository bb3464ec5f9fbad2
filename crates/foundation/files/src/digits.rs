//! Lenient decoding of the base64 and hexadecimal text that users provide.

use std::sync::LazyLock;

use data_encoding::{BASE64_NOPAD, Encoding, HEXLOWER_PERMISSIVE};
use zeroize::Zeroizing;

use crate::text::{filter_map_chars, is_invisible};

/// Base64 without padding, in the standard or the URL-safe alphabet.
static BASE64_ANY_ALPHABET: LazyLock<Encoding> = LazyLock::new(|| {
    let mut specification = BASE64_NOPAD.specification();
    specification.translate.from.push_str("-_");
    specification.translate.to.push_str("+/");
    specification.encoding().expect("the two characters are not in the alphabet")
});

/// Decodes base64 (RFC 4648) in the standard or the URL-safe alphabet, with or without padding.
/// White space and invisible characters are ignored. Returns `None` if the text is not base64.
#[must_use]
pub fn base64(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    let padded = strip_whitespace(text);
    let digits = padded.trim_end_matches('=');
    let is_whole = [digits.len(), digits.len().next_multiple_of(4)].contains(&padded.len());
    decode_with(&BASE64_ANY_ALPHABET, digits).filter(|_| is_whole)
}

/// Decodes hexadecimal in upper or lower case. White space and invisible characters are ignored.
/// Returns `None` if the text is not hexadecimal.
#[must_use]
pub fn hexadecimal(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    decode_with(&HEXLOWER_PERMISSIVE, &strip_whitespace(text))
}

fn strip_whitespace(text: &str) -> Zeroizing<String> {
    filter_map_chars(text, |c| (!c.is_whitespace() && !is_invisible(c)).then_some(c))
}

/// Decodes base64 or hexadecimal digits into a buffer that is wiped on drop. Returns `None` if they
/// are malformed.
fn decode_with(encoding: &Encoding, digits: &str) -> Option<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(vec![0; encoding.decode_len(digits.len()).ok()?]);
    let written = encoding.decode_mut(digits.as_bytes(), &mut bytes).ok()?;
    bytes.truncate(written);
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &str) -> Option<Vec<u8>> {
        base64(text).map(|bytes| bytes.to_vec())
    }

    #[test]
    fn what_is_no_base64_is_refused() {
        // One digit too many, padding in the middle or of the wrong length, unused bits that are
        // not zero.
        for text in ["AAAAA", "AA==AA==", "AA=", "AAA===", "AB", "%%%%", "ä"] {
            assert_eq!(bytes(text), None, "{text}");
        }
    }

    #[test]
    fn every_spelling_of_base64_gives_the_same_bytes() {
        for text in ["+/8=", "-_8=", "-_8", "+/8", " +\r\n/\u{a0}8\u{200b}=\n"] {
            assert_eq!(bytes(text), Some(vec![0xfb, 0xff]), "{text:?}");
        }
        assert_eq!(bytes(""), Some(vec![]));
    }

    #[test]
    fn hexadecimal_is_read_in_either_case() {
        assert_eq!(hexadecimal("0fF0\r\n").unwrap().as_slice(), [0x0f, 0xf0]);
        assert!(hexadecimal("0f0").is_none() && hexadecimal("0x").is_none());
    }
}
