//! Text for people: what is safe to show on a terminal, and spans of time in words.

use std::fmt::Write as _;

/// Returns whether a character could control a terminal, begin a new line, or change the order in
/// which the rest of its line is shown.
///
/// These are the control characters, the line and paragraph separators, and the characters with
/// Unicode's property `Bidi_Control`. Joiners are safe, and some scripts and emoji need them.
#[must_use]
pub fn is_unsafe_to_show(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

/// Returns the text on one line and without unsafe characters, so that text from another user (a
/// description, a context) can't control the terminal or forge a line.
#[must_use]
pub fn printable(text: &str) -> String {
    let harmless = |character| match character {
        '\n' | '\t' => ' ',
        _ if is_unsafe_to_show(character) => char::REPLACEMENT_CHARACTER,
        _ => character,
    };
    text.chars().map(harmless).collect()
}

/// Writes the unsafe characters in serialised JSON as escapes, which keeps its meaning. JSON itself
/// requires that only for the characters below U+0020.
#[must_use]
pub fn printable_json(json: &str) -> String {
    // A line feed can only be between tokens, where an escape is not allowed.
    let needs_escape = |character| character != '\n' && is_unsafe_to_show(character);
    // Allocate once, because the JSON may contain a secret that the caller wipes.
    let escapes_len = json.matches(needs_escape).count() * r"\u0000".len();
    let mut escaped = String::with_capacity(json.len() + escapes_len);
    for character in json.chars() {
        if needs_escape(character) {
            write!(escaped, r"\u{:04x}", u32::from(character)).expect("a string takes any text");
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Formats a span of milliseconds in the largest unit of which it has two, rounded down, such as
/// `3 hours`.
#[must_use]
pub fn span_text(ms: u64) -> String {
    let seconds = ms / 1000;
    let units = [("days", 86_400), ("hours", 3600), ("minutes", 60)];
    let unit = units.into_iter().find(|(_, length)| seconds >= 2 * length);
    let (name, length) = unit.unwrap_or((if seconds == 1 { "second" } else { "seconds" }, 1));
    format!("{} {name}", seconds / length)
}

/// Formats a count with its noun, such as `1 key` or `2 policies`. The noun's plural must be regular.
#[must_use]
pub fn plural(count: impl std::fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    match noun.strip_suffix('y').filter(|stem| !stem.ends_with(['a', 'e', 'o'])) {
        _ if count == "1" => format!("1 {noun}"),
        Some(stem) => format!("{count} {stem}ies"),
        None if noun.ends_with('s') => format!("{count} {noun}es"),
        None => format!("{count} {noun}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_of_one_has_the_singular() {
        let counted = [(1, "policy"), (0, "policy"), (2, "key"), (11, "alias")];
        let texts = counted.map(|(count, noun)| plural(count, noun));
        assert_eq!(texts, ["1 policy", "0 policies", "2 keys", "11 aliases"]);
    }

    #[test]
    fn text_of_others_neither_controls_the_terminal_nor_reorders_a_line() {
        assert_eq!(printable("one\ntwo"), "one two");
        let direction_controls = "\u{61c}\u{200e}\u{200f}\u{202a}\u{202b}\u{202c}\u{202d}\u{202e}\
            \u{2066}\u{2067}\u{2068}\u{2069}";
        for character in direction_controls.chars().chain("\u{1b}\r\u{7f}\u{9b}\u{2028}".chars()) {
            assert_eq!(printable(&format!("a{character}b")), "a\u{fffd}b", "{character:?}");
        }
    }

    #[test]
    fn every_script_is_shown_as_it_is() {
        for text in ["grün\u{a0}鍵", "מפתח", "می\u{200c}خواهم", "👩\u{200d}💻"] {
            assert_eq!(printable(text), text);
            assert_eq!(printable_json(text), text);
        }
    }

    #[test]
    fn json_keeps_its_lines_and_gets_escapes() {
        assert_eq!(printable_json("[\n\"a\u{202e}\u{9b}\"\n]"), "[\n\"a\\u202e\\u009b\"\n]");
    }

    #[test]
    fn a_span_is_told_in_the_largest_unit_of_which_it_has_two() {
        for (seconds, text) in [
            (0, "0 seconds"),
            (1, "1 second"),
            (119, "119 seconds"),
            (120, "2 minutes"),
            (7_199, "119 minutes"),
            (86_400, "24 hours"),
            (90 * 86_400 + 5, "90 days"),
        ] {
            assert_eq!(span_text(seconds * 1000), text);
        }
    }
}
