//! Prints a list page by page, as a table, JSON or CSV, so that memory does not grow with its length.
//!
//! Nothing is printed before the first item, so a list that fails at once leaves standard output
//! empty. A list that fails later does not look complete: its JSON document is never closed, and
//! its table or CSV ends with a line that says so.

use anyhow::Context as _;
use clap::Args;
use comfy_table::{Cell, ColumnConstraint, Width};
use serde::Serialize;
use strongroom_admin_workflows::csv;
use strongroom_base::text::printable_json;

use super::{Output, align_right, write_all};

/// The option by which a list is printed as CSV.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct CsvArg {
    /// Print CSV for a spreadsheet
    #[arg(long)]
    pub(crate) csv: bool,
}

/// Prints one list. Call [`ListPrinter::print_page`] for each page, and then
/// [`ListPrinter::finish`]. Dropping it instead marks the list as incomplete.
pub(crate) struct ListPrinter {
    output: Output,
    /// The field of the JSON document that holds the items. Empty if the document is only an array.
    json_field: &'static str,
    /// The titles of the table's columns.
    titles: Vec<&'static str>,
    /// The width of each column so far. A column never shrinks, so that the pages line up.
    widths: Vec<u16>,
    /// The columns that are aligned to the right.
    number_columns: &'static [usize],
    /// The first line of the CSV, or `None` if the user did not ask for CSV.
    csv_header: Option<String>,
    /// Whether the list's beginning has been printed, and its end has not.
    is_open: bool,
}

impl ListPrinter {
    /// Prepares a table with these `titles`, or a JSON document with the items in `json_field`.
    pub(crate) fn new(output: Output, json_field: &'static str, titles: &[&'static str]) -> Self {
        Self {
            output,
            json_field,
            titles: titles.to_vec(),
            widths: vec![0; titles.len()],
            number_columns: &[],
            csv_header: None,
            is_open: false,
        }
    }

    /// Aligns these columns of the table to the right.
    pub(crate) fn with_number_columns(mut self, columns: &'static [usize]) -> Self {
        self.number_columns = columns;
        self
    }

    /// Prints CSV with these `columns` if the user has asked for it. The pages of such a list are
    /// printed by [`ListPrinter::print_page_with_csv`].
    pub(crate) fn with_csv(mut self, arg: CsvArg, columns: &[&str]) -> anyhow::Result<Self> {
        anyhow::ensure!(
            !(arg.csv && self.output.is_json()),
            "choose either --csv or --output json"
        );
        self.csv_header = arg.csv.then(|| csv::header(columns));
        Ok(self)
    }

    /// Prints one page. Each item is formatted by `json` or by `cells`.
    pub(crate) fn print_page<'a, T, J: Serialize, C: IntoIterator<Item = Cell>>(
        &mut self,
        items: &'a [T],
        json: impl FnMut(&'a T) -> J,
        cells: impl FnMut(&'a T) -> C,
    ) -> anyhow::Result<()> {
        assert!(self.csv_header.is_none(), "a list with CSV calls print_page_with_csv");
        self.print_page_with_csv(items, json, cells, |_| String::new())
    }

    /// Like [`ListPrinter::print_page`], for a list that offers CSV. `csv_lines` formats an item by
    /// one or more calls of [`csv::line`].
    pub(crate) fn print_page_with_csv<'a, T, J: Serialize, C: IntoIterator<Item = Cell>>(
        &mut self,
        items: &'a [T],
        json: impl FnMut(&'a T) -> J,
        cells: impl FnMut(&'a T) -> C,
        csv_lines: impl FnMut(&'a T) -> String,
    ) -> anyhow::Result<()> {
        if items.is_empty() {
            return Ok(());
        }
        let text = if self.output.is_json() {
            self.json_items(items.iter().map(json))?
        } else if let Some(header) = &self.csv_header {
            let header = (!self.is_open).then(|| header.clone());
            header.into_iter().chain(items.iter().map(csv_lines)).collect()
        } else {
            self.table_rows(items.iter().map(cells).map(Vec::from_iter))
        };
        self.is_open = true;
        write_all(text.as_bytes())
    }

    /// Ends a list that is complete.
    pub(crate) fn finish(self) -> anyhow::Result<()> {
        self.finish_with(&serde_json::Map::new())
    }

    /// Ends a list that is complete. In JSON, the fields of the struct `fields` follow the items.
    pub(crate) fn finish_with(mut self, fields: &impl Serialize) -> anyhow::Result<()> {
        let text = if self.output.is_json() {
            self.json_end(fields)?
        } else if self.is_open {
            String::new()
        } else {
            // An empty list still has its titles.
            self.csv_header.take().unwrap_or_else(|| self.table_rows(std::iter::empty()))
        };
        self.is_open = false;
        write_all(text.as_bytes())
    }

    /// Formats items as they stand in a pretty-printed document, after those of the earlier pages.
    fn json_items(&self, items: impl Iterator<Item = impl Serialize>) -> anyhow::Result<String> {
        let mut text = if self.is_open { String::new() } else { self.json_beginning() };
        let line_start = if self.json_field.is_empty() { "\n  " } else { "\n    " };
        for (index, item) in items.enumerate() {
            if self.is_open || index > 0 {
                text.push(',');
            }
            // JSON has line ends only between its tokens, so this indents and changes no string.
            let item = serde_json::to_string_pretty(&item).context("can't write JSON")?;
            text.push_str(&format!("\n{item}").replace('\n', line_start));
        }
        Ok(printable_json(&text))
    }

    fn json_beginning(&self) -> String {
        match self.json_field {
            "" => "[".to_owned(),
            field => format!("{{\n  \"{field}\": ["),
        }
    }

    /// Closes the array of items, and the document after `fields`.
    fn json_end(&self, fields: &impl Serialize) -> anyhow::Result<String> {
        if self.json_field.is_empty() {
            return Ok(if self.is_open { "\n]\n" } else { "[]\n" }.to_owned());
        }
        let array_end = if self.is_open { "\n  ]".into() } else { self.json_beginning() + "]" };
        let fields = serde_json::to_string_pretty(fields).context("can't write JSON")?;
        Ok(match fields.strip_prefix('{').context("a list's fields must be a JSON object")? {
            "}" => format!("{array_end}\n}}\n"),
            fields => format!("{array_end},{}\n", printable_json(fields)),
        })
    }

    /// Formats rows of the table, after the titles if they are the first.
    fn table_rows(&mut self, rows: impl Iterator<Item = Vec<Cell>>) -> String {
        let mut table = self.output.table(self.titles.iter().copied());
        table.add_rows(rows);
        align_right(&mut table, self.number_columns);
        let needed_widths = table.column_max_content_widths();
        let columns = table.column_iter_mut().zip(&mut self.widths).zip(needed_widths);
        for ((column, width), needed) in columns {
            *width = needed.max(*width);
            let padded = width.saturating_add(column.padding_width());
            column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(padded)));
        }
        let lines = table.lines().skip(usize::from(self.is_open));
        lines.map(|line| line.trim_end().to_owned() + "\n").collect()
    }
}

impl Drop for ListPrinter {
    fn drop(&mut self) {
        if !self.is_open {
            return;
        }
        // The error itself goes to standard error, which a reader of the file never sees.
        let last_line = match &self.csv_header {
            Some(_) => csv::line([csv::INCOMPLETE]),
            None if self.output.is_json() => "\n".to_owned(),
            None => format!("{}\n", csv::INCOMPLETE),
        };
        // The error may be that standard output is closed.
        let _ = write_all(last_line.as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::output::Format;

    fn printer(format: Format) -> ListPrinter {
        let output = Output { format, is_terminal: false, uses_colours: false };
        ListPrinter::new(output, "items", &["NAME", "STATE"])
    }

    #[test]
    fn the_pages_of_json_make_the_document_that_one_call_would() {
        let items = [json!({"a": "x\ny", "b": [1, {}]}), json!("text"), json!({})];
        for count in 0..=items.len() {
            for page_size in 1..=items.len() {
                let mut list = printer(Format::Json);
                let mut text = String::new();
                for page in items[..count].chunks(page_size) {
                    text += &list.json_items(page.iter()).unwrap();
                    list.is_open = true;
                }
                let whole = |document| serde_json::to_string_pretty(&document).unwrap() + "\n";
                let end = list.json_end(&json!({})).unwrap();
                assert_eq!(text.clone() + &end, whole(json!({"items": items[..count]})));
                let end = list.json_end(&json!({"next": ""})).unwrap();
                assert_eq!(text + &end, whole(json!({"items": items[..count], "next": ""})));
                list.is_open = false;

                list.json_field = "";
                let mut text = String::new();
                for page in items[..count].chunks(page_size) {
                    text += &list.json_items(page.iter()).unwrap();
                    list.is_open = true;
                }
                let end = list.json_end(&json!({})).unwrap();
                assert_eq!(text + &end, whole(json!(items[..count])));
                list.is_open = false;
            }
        }
    }

    #[test]
    fn a_table_has_its_titles_once_and_its_columns_never_shrink() {
        let mut list = printer(Format::Table);
        let page = |name: &str| std::iter::once(vec![Cell::new(name), Cell::new("on")]);
        assert_eq!(list.table_rows(page("longer")), "NAME    STATE\nlonger  on\n");
        list.is_open = true;
        assert_eq!(list.table_rows(page("a")), "a       on\n");
        assert_eq!(list.table_rows(page("the longest")), "the longest  on\n");
        list.is_open = false;
    }
}
