//! The bytes of a key file from which an unsealer's key is derived.
//!
//! **This is a stored format** (`docs/internals/seal-protocol.md`). If the result changes for any file, the
//! nodes with that file no longer unseal. So this module shares no code with the readers of other
//! text, which may change.

use zeroize::Zeroizing;

/// Returns the text of a key file without the white space around it, if that is ASCII in UTF-8 or
/// UTF-16. Returns any other file unchanged.
pub(super) fn key_file_content(file: &[u8]) -> Zeroizing<Vec<u8>> {
    let text = match file {
        // Without a byte-order mark, the zero byte of the first character shows the byte order.
        [0xff, 0xfe, ..] | [1..=255, 0, ..] => decode_utf16(file, u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=255, ..] => decode_utf16(file, u16::from_be_bytes),
        _ => str::from_utf8(file).ok().map(|text| Zeroizing::new(text.to_owned())),
    };
    let trimmed = text.as_ref().map(|text| text.trim_matches(is_padding));
    let ascii = trimmed.filter(|text| text.is_ascii() && !text.contains('\0'));
    Zeroizing::new(ascii.map_or(file, str::as_bytes).to_vec())
}

fn decode_utf16(file: &[u8], read_code_unit: fn([u8; 2]) -> u16) -> Option<Zeroizing<String>> {
    let (pairs, []) = file.as_chunks::<2>() else { return None };
    // A growing string would leave unwiped copies. A code unit needs at most three bytes in UTF-8.
    let mut text = Zeroizing::new(String::with_capacity(pairs.len() * 3));
    for character in char::decode_utf16(pairs.iter().copied().map(read_code_unit)) {
        text.push(character.ok()?);
    }
    Some(text)
}

/// Whether a character is white space or invisible, which includes the byte-order mark. The list is
/// written out, because `char::is_whitespace` follows the compiler's version of Unicode.
fn is_padding(character: char) -> bool {
    matches!(
        u32::from(character),
        0x09..=0x0d | 0x20 | 0x85 | 0xa0 | 0xad | 0x1680 | 0x2000..=0x200f | 0x2028..=0x202f
            | 0x205f..=0x2064 | 0x2066..=0x2069 | 0x3000 | 0xfeff
    )
}

/// The expected results are those of release 0.12.0. Never change them.
#[cfg(test)]
mod tests {
    use super::*;

    fn little_endian(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    fn big_endian(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_be_bytes).collect()
    }

    #[test]
    fn ascii_text_has_the_same_content_in_every_encoding() {
        for (text, content) in [
            ("a+b=", "a+b="),
            (" a+b=\r\n", "a+b="),
            ("\u{feff}a+b=\r\n", "a+b="),
            ("\u{feff}\u{feff}\u{a0}a+b=\u{200b}\u{ad}\u{3000}", "a+b="),
            ("\"a b\r\nc\u{1}\"\n", "\"a b\r\nc\u{1}\""),
        ] {
            for file in [text.as_bytes().to_vec(), little_endian(text), big_endian(text)] {
                assert_eq!(*key_file_content(&file), content.as_bytes(), "{}", file.escape_ascii());
            }
        }
    }

    #[test]
    fn any_other_file_is_its_own_content() {
        for file in [
            b"\x80\x01\x02 \n".to_vec(),
            b" gr\xfcn\n".to_vec(),
            b" ab\0\n".to_vec(),
            " grün\n".into(),
            " a\u{200b}b\n".into(),
            little_endian("\u{feff}grün\n"),
            // Without a mark, UTF-16 is recognised only if its first character has a zero byte.
            little_endian("\u{200b}ab\n"),
            // UTF-16 that is cut short, UTF-16 with half of a surrogate pair, and UTF-32.
            b"\xff\xfea\0\n".to_vec(),
            b"\xff\xfea\0\0\xd8".to_vec(),
            b"\xff\xfe\0\0a\0\0\0".to_vec(),
            b"\0\0\xfe\xff\0\0\0a".to_vec(),
        ] {
            assert_eq!(*key_file_content(&file), file, "{}", file.escape_ascii());
        }
    }

    #[test]
    fn exactly_these_characters_are_removed_from_the_ends() {
        let padding = "\t\n\u{b}\u{c}\r \u{85}\u{a0}\u{ad}\u{1680}\u{2000}\u{2001}\u{2002}\u{2003}\
            \u{2004}\u{2005}\u{2006}\u{2007}\u{2008}\u{2009}\u{200a}\u{200b}\u{200c}\u{200d}\u{200e}\
            \u{200f}\u{2028}\u{2029}\u{202a}\u{202b}\u{202c}\u{202d}\u{202e}\u{202f}\u{205f}\u{2060}\
            \u{2061}\u{2062}\u{2063}\u{2064}\u{2066}\u{2067}\u{2068}\u{2069}\u{3000}\u{feff}";
        let is_removed = |end: &char| *key_file_content(format!("ab{end}").as_bytes()) == b"ab";
        assert_eq!(String::from_iter(('\0'..='\u{ffff}').filter(is_removed)), padding);
    }
}
