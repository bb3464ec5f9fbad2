//! Guards around a TOML parser.
//!
//! The parser limits the depth of brackets and the length of dotted keys, but not their product, so a
//! small file can overflow the stack. Its errors quote whole lines and values, however long they are.

use std::fmt::Display;

use toml_parser::{Source, lexer::TokenKind};

/// The maximum depth of a value below its table's header.
const DEPTH_MAX: usize = 64;
/// A longer line of an error keeps only its first and last characters.
const LINE_CHARS_MAX: usize = 400;

/// Why a text is no acceptable TOML.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TomlError(String);

/// Runs `parse` on `text`, unless it is nested too deeply. An error quotes at most one line of it.
pub fn parse_with<T, E: Display>(
    text: &str,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, TomlError> {
    // For each open bracket, the depth at which its current element begins.
    let (mut starts, mut depth) = (Vec::new(), 0);
    for token in Source::new(text).lex() {
        match token.kind() {
            TokenKind::Dot => depth += 1,
            TokenKind::LeftSquareBracket | TokenKind::LeftCurlyBracket => {
                depth += 1;
                starts.push(depth);
            }
            TokenKind::RightSquareBracket | TokenKind::RightCurlyBracket => {
                depth = starts.pop().map_or(0, |start| start - 1);
            }
            TokenKind::Comma => depth = starts.last().copied().unwrap_or(0),
            TokenKind::Newline if starts.is_empty() => depth = 0,
            _ => {}
        }
        if depth > DEPTH_MAX {
            let line = text[..token.span().start()].matches('\n').count() + 1;
            return Err(TomlError(format!(
                "line {line} is nested more than {DEPTH_MAX} levels deep"
            )));
        }
    }
    parse(text).map_err(|error| TomlError(shorten(&error.to_string())))
}

/// Shortens a parser's message to one line, which quotes at most a part of one line of the input.
#[must_use]
pub fn shorten(message: &str) -> String {
    let shorten_line = |line: &str| {
        // A quoted value has `\n` in place of each line break.
        let line = match (line.find("string \"").and(line.find("\\n")), line.rfind('"')) {
            (Some(first_break), Some(end)) if first_break < end => {
                format!("{}…{}", &line[..first_break], &line[end..])
            }
            _ => line.to_owned(),
        };
        let chars: Vec<_> = line.chars().collect();
        if chars.len() <= LINE_CHARS_MAX {
            return line;
        }
        let (head, tail) =
            (&chars[..LINE_CHARS_MAX / 2], &chars[chars.len() - LINE_CHARS_MAX / 2..]);
        head.iter().chain(&['…']).chain(tail).collect()
    };
    // The parser draws a gutter beside the quoted line, and carets below it.
    let lines = message.lines().filter(|line| line.contains(|it| !" |^".contains(it)));
    Vec::from_iter(lines.map(shorten_line)).join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<(), String> {
        parse_with(text, |_| Ok::<_, String>(())).map_err(|error| error.to_string())
    }

    #[test]
    fn depth_counts_brackets_and_dots_together_but_not_in_strings() {
        let key = ["a"; 9].join(".");
        let nested = |levels| {
            format!("\np = {}1{}", format!("{{{key} = ").repeat(levels), "}".repeat(levels))
        };
        assert_eq!(check(&nested(7)), Ok(()));
        assert_eq!(check(&nested(8)).unwrap_err(), "line 2 is nested more than 64 levels deep");
        assert_eq!(
            check(&format!("a = [{}] # {}", "1.5, '[[.', ".repeat(99), "[".repeat(99))),
            Ok(())
        );
        assert_eq!(check(&"[a.b]\nc.d = [[1]]\n".repeat(99)), Ok(()));
    }

    #[test]
    fn an_error_quotes_at_most_one_short_line() {
        let message =
            format!("1 | {}\ninvalid type: string \"a\\nb\\nc\", expected u32", "x".repeat(9999));
        let short = shorten(&message);
        assert!(short.len() < 500 && short.ends_with("string \"a…\", expected u32"), "{short}");
        let drawn = "at line 2\n  |\n2 | rotation = 30\n  | ^^^^^^^^\nunknown field\n";
        assert_eq!(shorten(drawn), "at line 2: 2 | rotation = 30: unknown field");
    }
}
