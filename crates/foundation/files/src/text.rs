//! Decodes text that a user saved or pasted, and removes the characters that editors, messengers
//! and word processors add to it.

use std::fmt;

use encoding_rs::{DecoderResult, UTF_8};
use zeroize::Zeroizing;

/// Why bytes can't be decoded as text. Never contains the bytes, which may be secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TextError {
    /// The input has zero bytes or control characters.
    #[error(
        "it is binary, or text in an unsupported encoding such as UTF-16 without a byte-order \
         mark: save text as UTF-8"
    )]
    Binary,
    /// The input is probably in a legacy encoding, such as Windows-1252. It is impossible to tell
    /// which one.
    #[error("line {line} is not UTF-8: save the file as UTF-8")]
    NotUtf8 {
        /// The first line that is not valid UTF-8, counted from 1.
        line: usize,
    },
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark, into memory that is wiped on drop. The mark is
/// dropped.
pub fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, TextError> {
    let mut decoder = UTF_8.new_decoder();
    // Allocate once, because a growing string would leave unwiped copies behind.
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = Zeroizing::new(String::with_capacity(capacity.expect("the input is in memory")));
    match decoder.decode_to_string_without_replacement(bytes, &mut text, true).0 {
        // Zero bytes are valid UTF-8, but no editor writes them into text.
        DecoderResult::InputEmpty if !text.contains('\0') => Ok(text),
        _ if bytes.iter().any(|byte| *byte < b'\t') => Err(TextError::Binary),
        _ => Err(TextError::NotUtf8 { line: 1 + text.matches('\n').count() }),
    }
}

/// True for characters that take no space on a screen: byte-order marks, zero-width spaces and
/// joiners, soft hyphens, direction marks.
#[must_use]
pub fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{ad}'
            | '\u{200b}'..='\u{200f}'
            | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{2064}'
            | '\u{2066}'..='\u{2069}'
            | '\u{feff}'
    )
}

fn is_whitespace_or_invisible(c: char) -> bool {
    c.is_whitespace() || is_invisible(c)
}

/// Removes leading and trailing white space and invisible characters.
#[must_use]
pub fn trim(text: &str) -> &str {
    text.trim_matches(is_whitespace_or_invisible)
}

/// Removes the quotes around a text, if both ends have the same kind of quote.
#[must_use]
pub fn strip_quotes(text: &str) -> &str {
    const QUOTE_CHAR_GROUPS: [&[char]; 3] = [&['"'], &['\''], &['“', '”', '„', '‘', '’', '‚']];
    let bare = |quotes: &&[char]| text.strip_prefix(*quotes)?.strip_suffix(*quotes);
    QUOTE_CHAR_GROUPS.iter().find_map(bare).unwrap_or(text)
}

/// Cleans up a pasted token, or another secret that is one ASCII word. Removes surrounding white
/// space and quotes and all invisible characters, and replaces Unicode hyphens with `-`.
#[must_use]
pub fn normalise_word(text: &str) -> Zeroizing<String> {
    filter_map_chars(trim(strip_quotes(trim(text))), |c| match c {
        c if is_invisible(c) => None,
        // Longer dashes are left alone, because they can stand for one hyphen or two.
        '\u{2010}' | '\u{2011}' => Some('-'),
        c => Some(c),
    })
}

/// Cleans up pasted ASCII words in which hyphens and white space are only separators, as in a
/// share. Removes surrounding quotes and all invisible characters, and replaces every kind of dash
/// or space with the ASCII one.
#[must_use]
pub fn normalise_words(text: &str) -> Zeroizing<String> {
    filter_map_chars(trim(strip_quotes(trim(text))), |c| match c {
        c if is_invisible(c) => None,
        '\u{2010}'..='\u{2015}' | '\u{2212}' => Some('-'),
        c if c.is_whitespace() && !c.is_ascii() => Some(' '),
        c => Some(c),
    })
}

/// Copies `text`, replacing or dropping each character as `change` says.
///
/// A replacement must not be longer than the original character. Otherwise the string could
/// reallocate and leave an unwiped copy.
pub(crate) fn filter_map_chars(
    text: &str,
    change: impl Fn(char) -> Option<char>,
) -> Zeroizing<String> {
    let mut new = Zeroizing::new(String::with_capacity(text.len()));
    for c in text.chars().filter_map(change) {
        new.push(c);
    }
    new
}

/// Finds a character that the user probably did not intend: an invisible one, a carriage return, or
/// a non-ASCII space at either end. Zero-width joiners count as intended, because some scripts and
/// emoji need them.
#[must_use]
pub fn find_unintended_char(text: &str) -> Option<char> {
    let is_unintended =
        |c: char| c == '\r' || (is_invisible(c) && !matches!(c, '\u{200c}' | '\u{200d}'));
    let ends = [text.chars().next(), text.chars().next_back()];
    let odd_end = ends.into_iter().flatten().find(|c| c.is_whitespace() && !c.is_ascii());
    text.chars().find(|c| is_unintended(*c)).or(odd_end)
}

/// A character that is invisible or looks like an ASCII one, with its line number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LookalikeChar {
    line: usize,
    character: char,
}

impl fmt::Display for LookalikeChar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.character {
            c if is_invisible(c) => "an invisible character",
            c if c.is_whitespace() => "an unusual space",
            _ => "a typographic quotation mark",
        };
        write!(f, "line {} contains {what} (U+{:04X})", self.line, u32::from(self.character))
    }
}

/// Finds the first invisible character, typographic quote or non-ASCII space outside `#` comments.
/// Such a character is the usual reason why a configuration file that looks right can't be parsed.
#[must_use]
pub fn find_lookalike_char(text: &str) -> Option<LookalikeChar> {
    let is_lookalike = |c: &char| {
        is_invisible(*c) || "“”„‘’‚".contains(*c) || (c.is_whitespace() && !c.is_ascii())
    };
    text.lines().zip(1..).find_map(|(content, line)| {
        let character = content.split('#').next()?.chars().find(is_lookalike)?;
        Some(LookalikeChar { line, character })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "id = 1\r\n# grün\r\n";

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn what_is_no_text_is_refused_by_its_cause() {
        let appended = [TEXT.as_bytes(), &utf16("\u{feff}x = 1\r\n", u16::to_le_bytes)].concat();
        for (what, bytes) in [
            ("an image", &b"\x89PNG\r\n\x1a\n\0\0"[..]),
            ("a zero byte", b"ab\0"),
            ("UTF-16 without a mark", &utf16(TEXT, u16::to_le_bytes)),
            ("the other byte order", &utf16("id = 1", u16::to_be_bytes)),
            ("UTF-16 that is cut short", b"\xff\xfea\0b"),
            ("half of a surrogate pair", b"\xff\xfe\x00\xd8"),
            ("UTF-32", b"\xff\xfe\0\0a\0\0\0"),
            ("UTF-16 after UTF-8", &appended),
        ] {
            assert_eq!(decode(bytes).unwrap_err(), TextError::Binary, "{what}");
        }
        for bytes in [&b"a = 1\n# gr\xfcn\n"[..], b"\xef\xbb\xbfa = 1\r\n\xc3"] {
            assert_eq!(decode(bytes).unwrap_err(), TextError::NotUtf8 { line: 2 });
        }
    }

    #[test]
    fn every_encoding_of_an_editor_gives_the_same_text() {
        let marked = format!("\u{feff}{TEXT}");
        for bytes in [
            TEXT.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).unwrap().as_str(), TEXT, "{bytes:?}");
        }
        assert_eq!(decode(b"").unwrap().as_str(), "");
    }

    #[test]
    fn a_word_loses_what_nobody_sees() {
        for text in
            ["srt_a-b", "\u{a0}srt_a-b\r\n", "\"srt_a-b\"\r", "“srt_a-b”", "srt_\u{200b}a\u{2011}b"]
        {
            assert_eq!(normalise_word(text).as_str(), "srt_a-b", "{text:?}");
        }
        // It is impossible to tell whether one hyphen or two were intended.
        assert_eq!(normalise_word("a\u{2013}b").as_str(), "a\u{2013}b");
        assert_eq!(normalise_words("'a\u{2013}b\u{a0}c'").as_str(), "a-b c");
    }

    #[test]
    fn quotes_are_taken_off_in_pairs_only() {
        assert_eq!(strip_quotes("\"a\""), "a");
        for text in ["\"a", "a'", "\"a'", "\""] {
            assert_eq!(strip_quotes(text), text);
        }
    }

    #[test]
    fn what_can_hardly_be_meant_is_found() {
        for text in ["a\r", "a\u{200b}b", "\u{feff}a", "a\u{a0}"] {
            assert!(find_unintended_char(text).is_some(), "{text:?}");
        }
        for text in ["", "a b ", "prix\u{a0}: 5", "👩\u{200d}💻"] {
            assert_eq!(find_unintended_char(text), None, "{text:?}");
        }
    }

    #[test]
    fn a_lookalike_is_named_with_its_line_unless_it_stands_in_a_comment() {
        assert_eq!(find_lookalike_char("a = 1 # “x”\nb = \"grün\"\n"), None);
        let found = find_lookalike_char("# \u{a0}\nid\u{a0}= 1\n").unwrap();
        assert_eq!(found.to_string(), "line 2 contains an unusual space (U+00A0)");
        let found = find_lookalike_char("id = “1”").unwrap();
        assert_eq!(found.to_string(), "line 1 contains a typographic quotation mark (U+201C)");
    }
}
