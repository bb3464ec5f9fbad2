//! Standard output: tables for people, JSON for programs.

pub(crate) mod list;

use std::{
    io::{self, IsTerminal as _, Write as _},
    sync::atomic::{AtomicBool, Ordering},
};

use anstream::ColorChoice;
use anyhow::Context as _;
use comfy_table::{
    Attribute, Cell, CellAlignment, Color, ColumnConstraint, ContentArrangement, Table, presets,
};
use serde::Serialize;
use strongroom_admin_workflows::shell::shell_quote;
pub use strongroom_base::text::printable;
use strongroom_base::text::{is_unsafe_to_show, printable_json};
use unicode_width::UnicodeWidthStr as _;
use zeroize::Zeroizing;

use crate::stdio;

/// The width of a terminal that does not tell its own.
const TERMINAL_WIDTH_DEFAULT: usize = 80;

/// Whether the next JSON document gets the field `unchanged`. A global is enough, because only one
/// command of a process prints.
static IS_UNCHANGED: AtomicBool = AtomicBool::new(false);

/// How results and errors are shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// Aligned columns
    #[default]
    Table,
    /// JSON: field names as in the protocol, bytes in base64
    Json,
}

/// Prints a command's results to standard output, as text and tables or as JSON.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    /// Whether the command prints text and tables, or JSON.
    pub(crate) format: Format,
    /// Whether standard output is a terminal, so that a person reads it.
    is_terminal: bool,
    /// Whether the command's tables are printed with colours and bold titles.
    uses_colours: bool,
}

/// The meaning of a table cell, which is shown as a colour if colours are on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CellTone {
    Plain,
    Good,
    Warning,
    Bad,
    Faint,
}

impl Output {
    /// Detects whether standard output is a terminal. Colours are used only on a terminal, and not
    /// if `NO_COLOR` or a similar variable forbids them.
    pub(crate) fn new(format: Format) -> Self {
        let stdout = io::stdout();
        let colours = anstream::AutoStream::choice(&stdout) != ColorChoice::Never;
        let is_terminal = stdout.is_terminal();
        Self { format, is_terminal, uses_colours: colours && is_terminal }
    }

    /// Returns whether standard output is a terminal, so that a person reads it.
    pub(crate) fn is_terminal(self) -> bool {
        self.is_terminal
    }

    /// Returns whether results are written as JSON.
    pub fn is_json(self) -> bool {
        self.format == Format::Json
    }

    /// Creates a table cell, with control characters replaced and the colour of `tone`.
    pub(crate) fn cell(self, text: impl ToString, tone: CellTone) -> Cell {
        let cell = Cell::new(printable(&text.to_string()));
        let colour = match tone {
            _ if !self.uses_colours => return cell,
            CellTone::Plain => return cell,
            CellTone::Good => Color::Green,
            CellTone::Warning => Color::Yellow,
            CellTone::Bad => Color::Red,
            CellTone::Faint => Color::DarkGrey,
        };
        cell.fg(colour)
    }

    /// Creates an empty table with these column titles.
    pub(crate) fn table<'a>(self, titles: impl IntoIterator<Item = &'a str>) -> Table {
        let mut table = self.borderless_table();
        let title = |title: &str| {
            let cell = Cell::new(title);
            if self.uses_colours { cell.add_attribute(Attribute::Bold) } else { cell }
        };
        table.set_header(titles.into_iter().map(title).collect::<Vec<_>>());
        pad_columns(table)
    }

    /// Creates a table of names and values, with one pair on each line.
    pub(crate) fn key_value_table<'a>(
        self,
        rows: impl IntoIterator<Item = (&'a str, Cell)>,
    ) -> Table {
        let mut table = self.borderless_table();
        for (name, value) in rows {
            table.add_row([self.cell(name, CellTone::Faint), value]);
        }
        pad_columns(table)
    }

    /// Creates an empty table for standard output that has no lines, and never wraps its cells.
    fn borderless_table(self) -> Table {
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        // Never wrap cells, because an id that is split over two lines can't be copied.
        table.set_content_arrangement(ContentArrangement::Disabled);
        if !self.is_terminal {
            table.force_no_tty();
        }
        table
    }

    /// Prints a table, without trailing spaces.
    pub(crate) fn show(self, table: &Table) -> anyhow::Result<()> {
        let text = Zeroizing::new(table.to_string());
        let mut lines = Zeroizing::new(String::with_capacity(text.len() + 1));
        for line in text.lines() {
            lines.push_str(line.trim_end());
            lines.push('\n');
        }
        write_all(lines.as_bytes())
    }

    /// Returns the number of columns, if standard output is a terminal.
    fn terminal_width(self) -> Option<usize> {
        let width = self.borderless_table().width().filter(|width| *width > 0);
        self.is_terminal.then(|| width.map_or(TERMINAL_WIDTH_DEFAULT, usize::from))
    }

    /// Prints a table. On a terminal, the `optional` columns are left out in this order until it fits.
    pub(crate) fn show_fitted(self, mut table: Table, optional: &[usize]) -> anyhow::Result<()> {
        let width = self.terminal_width().unwrap_or(usize::MAX);
        let mut widths = table.column_max_content_widths();
        for &index in optional {
            if widths.iter().filter(|it| **it > 0).map(|it| usize::from(*it) + 2).sum::<usize>()
                <= width
            {
                break;
            }
            widths[index] = 0;
            table.column_mut(index).map(|it| it.set_constraint(ColumnConstraint::Hidden));
        }
        self.show(&table)
    }

    /// Like [`Output::print_text`], but breaks a line that is wider than the terminal between words.
    pub(crate) fn print_wrapped(self, line: impl AsRef<str>) -> anyhow::Result<()> {
        self.print_text(self.wrapped(line.as_ref()))
    }

    /// Returns the line as [`Output::print_wrapped`] prints it.
    pub(crate) fn wrapped(self, line: &str) -> String {
        self.terminal_width().map_or_else(|| line.to_owned(), |width| wrap(line, width))
    }

    /// Reports that the command found nothing to change, by a note or a JSON field. The result line
    /// stays the same, for scripts.
    pub(crate) fn note_unchanged(self) {
        if self.is_json() {
            // What a step has found says nothing about the command that runs it.
            IS_UNCHANGED.fetch_or(!stdio::is_in_step(), Ordering::Relaxed);
        } else {
            eprintln!("note: nothing changed");
        }
    }

    /// Writes one JSON document.
    pub fn json(self, value: &impl Serialize) -> anyhow::Result<()> {
        let mut text = Zeroizing::new(Vec::new());
        serde_json::to_writer_pretty(&mut *text, value).context("can't write JSON")?;
        if IS_UNCHANGED.swap(false, Ordering::Relaxed)
            && let Some(fields) = text.strip_suffix(b"}")
        {
            // Append the field to the text, so that the other fields keep their order.
            let fields = fields.trim_ascii_end();
            let comma: &[u8] = if fields == b"{" { b"" } else { b"," };
            text = Zeroizing::new([fields, comma, b"\n  \"unchanged\": true\n}"].concat());
        }
        write_json(&mut text)
    }

    /// Writes one JSON document on a single line, for streams of results.
    pub(crate) fn json_line(self, value: &impl Serialize) -> anyhow::Result<()> {
        let mut text = serde_json::to_vec(value).context("can't write JSON")?;
        write_json(&mut text)
    }

    /// Prints a line of text, or nothing if the output is JSON.
    pub fn print_text(self, text: impl AsRef<str>) -> anyhow::Result<()> {
        if self.is_json() {
            return Ok(());
        }
        write_all(self.to_lines(text.as_ref()).as_bytes())
    }

    /// Ends a text's last line. For a terminal, also replaces unsafe characters, because the text
    /// may be another user's, such as a policy. A file or pipe gets the exact text.
    fn to_lines(self, text: &str) -> String {
        if !self.is_terminal {
            return format!("{text}\n");
        }
        let is_unsafe = |c: char| is_unsafe_to_show(c) && c != '\n' && c != '\t';
        text.replace("\r\n", "\n").replace(is_unsafe, "\u{fffd}") + "\n"
    }
}

/// Breaks a line between words, and indents the later parts. A command in backquotes stays whole if it
/// can, so that it can be copied.
fn wrap(line: &str, width: usize) -> String {
    let indent = " ".repeat((line.len() - line.trim_start().len()).min(4) + 4);
    let mut words = Vec::<String>::new();
    for word in line.split_inclusive(' ') {
        match words.last_mut() {
            Some(last)
                if last.matches('`').count() % 2 == 1
                    && indent.len() + last.width() + word.width() <= width =>
            {
                last.push_str(word)
            }
            _ => words.push(word.to_owned()),
        }
    }
    let mut lines = vec![String::new()];
    for word in words {
        let last = lines.last_mut().expect("there is a first line");
        if last.width() + word.trim_end().width() > width && !last.trim().is_empty() && word != " "
        {
            lines.push(format!("{indent}{word}"));
        } else {
            last.push_str(&word);
        }
    }
    Vec::from_iter(lines.iter().map(|line| line.trim_end())).join("\n")
}

/// Puts two spaces between columns, and none before the first.
fn pad_columns(mut table: Table) -> Table {
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table
}

/// Right-aligns these columns, which contain numbers.
pub(crate) fn align_right(table: &mut Table, columns: &[usize]) {
    for &index in columns {
        if let Some(column) = table.column_mut(index) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
}

/// Writes serialised JSON and a line end to standard output, in a form that is safe on a terminal.
fn write_json(json: &mut Vec<u8>) -> anyhow::Result<()> {
    json.push(b'\n');
    write_all(Zeroizing::new(printable_json(str::from_utf8(json)?)).as_bytes())
}

/// Writes bytes to standard output unchanged, and flushes it.
pub(crate) fn write_all(bytes: &[u8]) -> anyhow::Result<()> {
    if stdio::is_in_step() {
        return Ok(());
    }
    let mut stdout = io::stdout().lock();
    stdout.write_all(bytes).and_then(|()| stdout.flush()).context("can't write to standard output")
}

/// Formats a path as one word of a shell command that the user can paste, quoting it if necessary.
#[must_use]
pub fn shell_word(path: &std::path::Path) -> String {
    let text = path.display().to_string();
    shell_quote(&if text.starts_with('-') { format!("./{text}") } else { text })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piped() -> Output {
        Output { format: Format::Table, is_terminal: false, uses_colours: false }
    }

    #[test]
    fn a_document_is_exact_in_a_pipe_and_harmless_on_a_terminal() {
        let document = "{\r\n\t\"a\u{202e}\rb\"}";
        assert_eq!(piped().to_lines(document), format!("{document}\n"));
        let terminal = Output { is_terminal: true, ..piped() };
        assert_eq!(terminal.to_lines(document), "{\n\t\"a\u{fffd}\u{fffd}b\"}\n");
    }

    #[test]
    fn without_colours_a_tone_changes_nothing() {
        let mut table = piped().table(["NAME", "STATE"]);
        table.add_row([piped().cell("a", CellTone::Plain), piped().cell("sealed", CellTone::Bad)]);
        assert!(!table.to_string().contains('\u{1b}'));
    }

    #[test]
    fn a_row_is_one_line_however_long() {
        let mut table = piped().table(["NAME", "TEXT"]);
        table.add_row(["a".to_owned(), "x ".repeat(500)]);
        assert_eq!(table.to_string().lines().count(), 2);
    }

    #[test]
    fn a_wrapped_line_fits_and_keeps_its_words_and_commands_whole() {
        let line = "     -> give each only its keys (`strongroom key allow --help`), then revoke the token";
        for width in 40..100 {
            let wrapped = wrap(line, width);
            assert!(wrapped.lines().all(|it| it.width() <= width), "{wrapped}");
            assert!(wrapped.split_whitespace().eq(line.split_whitespace()), "{wrapped}");
            assert!(width < 42 || wrapped.contains("`strongroom key allow --help`"), "{wrapped}");
        }
        assert_eq!(wrap(line, 100), line);
    }
}
