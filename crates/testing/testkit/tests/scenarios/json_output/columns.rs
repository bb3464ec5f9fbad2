//! The columns of piped tables and of CSV. Scripts take them by position, so new ones go at the end.

use std::collections::BTreeMap;

use strongroom_compat_check::Item;

/// The titles of each table, by its command and its first title.
#[derive(Default)]
pub(super) struct Columns(BTreeMap<String, Vec<String>>);

impl Columns {
    /// Takes the tables in the output of a command. Their titles are the only lines in capitals.
    pub(super) fn add(&mut self, command: &str, printed: &str) {
        for line in printed.lines().filter(|line| line.starts_with(char::is_uppercase)) {
            let titles = line.split("  ").map(str::trim).filter(|title| !title.is_empty());
            let titles: Vec<_> = titles.map(str::to_owned).collect();
            if titles.len() > 1 && !line.contains(char::is_lowercase) {
                self.0.insert(format!("{command}: table {}", titles[0]), titles);
            }
        }
    }

    pub(super) fn into_items(mut self) -> impl Iterator<Item = Item> {
        let csv = strongroom_admin_workflows::csv::events::COLUMNS;
        self.0.insert("audit list --csv".to_owned(), csv.map(str::to_owned).to_vec());
        let csv = strongroom_admin_workflows::access_review::COLUMNS;
        self.0.insert("key users --csv".to_owned(), csv.map(str::to_owned).to_vec());
        self.0.into_iter().map(|(table, titles)| {
            let numbered = titles.iter().zip(1..).map(|(title, place)| format!("{place} {title}"));
            numbered.fold(Item::new(table), Item::with)
        })
    }
}
