//! Writes CSV for spreadsheets. The command line and the console write all their CSV with it.

pub mod events;

use strongroom_base::text::printable_json;

/// The text of the last line of an export that failed halfway.
pub const INCOMPLETE: &str = "INCOMPLETE: an error ended this list early, so rows are missing";

/// Formats the first line. Its byte order mark makes Excel read the file as UTF-8.
#[must_use]
pub fn header(columns: &[&str]) -> String {
    format!("\u{feff}{}\r\n", columns.join(","))
}

/// Formats one row, including the line ending.
#[must_use]
pub fn line(fields: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let fields: Vec<_> = fields.into_iter().map(|text| field(text.as_ref())).collect();
    fields.join(",") + "\r\n"
}

/// Formats a time for a field, which is empty for 0.
#[must_use]
pub fn time(unix_ms: u64) -> String {
    if unix_ms == 0 { String::new() } else { crate::units::time_text(unix_ms) }
}

/// Quotes a field according to RFC 4180. A leading apostrophe keeps a spreadsheet from running a
/// caller's text as a formula.
fn field(text: &str) -> String {
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    let guard = if is_formula || text.starts_with(['\t', '\r', '\n']) { "'" } else { "" };
    // A character that is unsafe on a terminal is escaped as in JSON, so that nothing is lost.
    format!("\"{guard}{}\"", printable_json(text).replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text_in_a_spreadsheet() {
        assert_eq!(field("=1+\"2\""), r#""'=1+""2""""#);
        assert_eq!(field(" @a"), "\"' @a\"");
        assert_eq!(field("a,\nb"), "\"a,\nb\"");
    }
}
