//! Sorts, searches and paginates the lists that the console shows.
//!
//! The API lists rows in the order of their hidden storage names. So each page reads the whole
//! list, and keeps only the rows that it shows.

mod rows;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use strongroom_admin_workflows::{
    Rpc,
    key_users::{self, KeyUsersPage},
};
use strongroom_wire::v1::*;

use crate::{api::ConsoleApiClient, form::Form, pages::FormChoice, problem::ConsoleError};

/// The number of rows on one page of a list in the web console.
const ROWS_PER_PAGE: usize = 100;
/// How long the console keeps fetching the API's pages of one list before it shows only a part.
const READ_TIME_MAX: Duration = Duration::from_secs(10);

/// A request for a list that the API returns in pages.
pub(crate) trait Paged: Rpc {
    type Row: ListingRow;

    /// Returns a copy of this list request for the page that begins at `marker`.
    fn at(&self, marker: String) -> Self;

    /// Splits a list response into its rows and the marker of the next page.
    fn split(response: Self::Response) -> (Vec<Self::Row>, String);
}

macro_rules! paged {
    ($($request:ty => $field:ident: $row:ty, $limit:literal;)*) => {$(
        impl Paged for $request {
            type Row = $row;

            fn at(&self, marker: String) -> Self {
                Self { marker, limit: $limit, ..self.clone() }
            }

            fn split(response: Self::Response) -> (Vec<$row>, String) {
                (response.$field, response.next_marker)
            }
        }
    )*};
}

paged! {
    ListGrantsRequest => grants: GrantListEntry, 100;
    ListGroupsRequest => groups: Group, 1000;
    ListKeyRotationsRequest => rotations: KeyRotation, 1000;
    ListPoliciesRequest => policies: Policy, 1000;
    ListRolesRequest => roles: IamRole, 1000;
    ListUsersRequest => users: User, 1000;
}

/// An item that a list can sort, search and paginate.
pub(crate) trait ListingRow: Send {
    /// The orders that the list offers besides that of the sort key, each with its label.
    const ORDERS: &'static [(&'static str, &'static str)] = &[];

    /// Returns the value by which one of [`Self::ORDERS`] sorts the row, largest first.
    fn rank(&self, _order: &str) -> u64 {
        0
    }

    /// Returns the row's sort key, which must be unique in its list.
    fn sort_key(&self) -> String;

    /// Returns the text that a search matches in addition to the sort key.
    fn search_text(&self) -> String;
}

/// Reads all pages of a list, and calls `visit` for each row. If the list is incomplete, returns a
/// sentence that says why.
pub(crate) async fn for_each_row<R: Paged>(
    api: &ConsoleApiClient,
    request: R,
    mut visit: impl FnMut(R::Row),
) -> Result<Option<&'static str>, ConsoleError> {
    let began = Instant::now();
    let mut marker = String::new();
    while began.elapsed() < READ_TIME_MAX {
        let rows;
        (rows, marker) = match api.send(request.at(marker)).await.map_err(ConsoleError::from) {
            Err(problem) if problem.is_denied() => return Ok(Some(LISTING_DENIED_MESSAGE)),
            response => R::split(response?),
        };
        rows.into_iter().for_each(&mut visit);
        if marker.is_empty() {
            return Ok(None);
        }
    }
    Ok(Some(
        "The list is too long to read here, so this is only a part. The command line shows all.",
    ))
}

/// Reads who can use a key, from `marker` on. If that takes too long, the result has a marker again.
pub(crate) async fn read_key_users(
    api: &ConsoleApiClient,
    key: &KeyMetadata,
    marker: &str,
) -> Result<KeyUsersPage, ConsoleError> {
    let began = Instant::now();
    let mut all = key_users::page(api, key, marker).await?;
    while !all.next_marker.is_empty() && began.elapsed() < READ_TIME_MAX {
        let page = key_users::page(api, key, &all.next_marker).await?;
        all.users.extend(page.users);
        all.unchecked.extend(page.unchecked);
        all.next_marker = page.next_marker;
    }
    all.unchecked.sort_unstable();
    all.unchecked.dedup();
    Ok(all)
}

/// The message that the console shows in place of a list that the visitor may not read.
const LISTING_DENIED_MESSAGE: &str = "You may not list them.";

/// Returns the sorted names in a list for a menu, except those in `held`.
pub(crate) async fn names_without<R: Paged>(
    api: &ConsoleApiClient,
    request: R,
    held: &[String],
) -> Result<Vec<String>, ConsoleError> {
    let mut names = Vec::new();
    for_each_row(api, request, |row| names.push(row.sort_key())).await?;
    names.retain(|name| !held.contains(name));
    names.sort_by_cached_key(|name| case_insensitive_key(name));
    Ok(names)
}

/// Returns a sort key that orders list rows regardless of letter case, and breaks ties by the exact
/// text.
fn case_insensitive_key(position: &str) -> (String, String) {
    (position.to_lowercase(), position.to_owned())
}

/// One page of a sorted, searchable list. The templates `search.html` and `pages.html` show its
/// controls.
pub(crate) struct Listing<T> {
    /// The list's name, also used for its search parameter in the URL.
    pub(crate) name: &'static str,
    /// A sentence that says why the list is incomplete, or `None` if all of it was read.
    pub(crate) gap: Option<&'static str>,
    /// The query of the page's URL, which contains this list's search text and position.
    query: Form,
    /// The rows of the page that is shown, by sort key.
    rows: BTreeMap<(String, String), T>,
    /// The number of rows that match the search. `earlier` is the number of those on earlier pages.
    matches: usize,
    /// The number of matching rows on earlier pages.
    earlier: usize,
}

impl<T: ListingRow> Listing<T> {
    /// Builds the page that `query` selects from rows that were already fetched.
    pub(crate) fn of(name: &'static str, query: &Form, rows: Vec<T>) -> Self {
        let mut listing = Self {
            name,
            gap: None,
            query: query.clone(),
            rows: BTreeMap::new(),
            matches: 0,
            earlier: 0,
        };
        rows.into_iter().for_each(|row| listing.add(row));
        listing
    }

    /// Fetches a whole list from the API, and keeps the page that `query` selects.
    pub(crate) async fn read(
        api: &ConsoleApiClient,
        name: &'static str,
        query: &Form,
        request: impl Paged<Row = T>,
    ) -> Result<Self, ConsoleError> {
        let mut listing = Self::of(name, query, Vec::new());
        listing.gap = for_each_row(api, request, |row| listing.add(row)).await?;
        Ok(listing)
    }

    /// Counts a row if it matches the search, and keeps it if it belongs on the page that is shown.
    fn add(&mut self, row: T) {
        let text = format!("{} {}", row.sort_key(), row.search_text()).to_lowercase();
        if !self.search().to_lowercase().split_whitespace().all(|word| text.contains(word)) {
            return;
        }
        self.matches += 1;
        let position = match T::ORDERS.iter().find(|(order, _)| *order == self.order()) {
            Some((order, _)) => format!("{:020} {}", u64::MAX - row.rank(order), row.sort_key()),
            None => row.sort_key(),
        };
        if case_insensitive_key(&position)
            <= case_insensitive_key(self.query.text(&self.cursor_parameter()))
        {
            self.earlier += 1;
            return;
        }
        self.rows.insert(case_insensitive_key(&position), row);
        if self.rows.len() > ROWS_PER_PAGE {
            self.rows.pop_last();
        }
    }

    /// Returns the name of the URL parameter that holds the sort key after which this page begins.
    fn cursor_parameter(&self) -> String {
        format!("{}_after", self.name)
    }

    /// Returns the name of the URL parameter that selects the list's order.
    pub(crate) fn order_parameter(&self) -> String {
        format!("{}_order", self.name)
    }

    /// Returns the order that the visitor has selected, or an empty string for the default one.
    fn order(&self) -> &str {
        self.query.text(&self.order_parameter())
    }

    /// Returns the menu of orders. It is empty if the list has only one.
    pub(crate) fn order_choices(&self) -> Vec<FormChoice> {
        let by_name = (!T::ORDERS.is_empty()).then_some(("", "Name"));
        FormChoice::of(by_name.into_iter().chain(T::ORDERS.iter().copied()), self.order())
    }

    /// Returns the rows of the page that is shown, in order.
    pub(crate) fn rows(&self) -> Vec<&T> {
        self.rows.values().collect()
    }

    /// Returns the text that the visitor entered in this list's search box.
    pub(crate) fn search(&self) -> &str {
        self.query.trimmed(self.name)
    }

    /// Returns `true` if the visitor may not read this list.
    pub(crate) fn is_denied(&self) -> bool {
        self.gap == Some(LISTING_DENIED_MESSAGE)
    }

    /// Returns the parameters of the URL that a new search in this list keeps.
    pub(crate) fn kept(&self) -> Vec<(&str, &str)> {
        self.query.pairs_without(&[self.name, &self.cursor_parameter(), &self.order_parameter()])
    }

    /// Returns the message to show when the page has no rows. `none` is the message for a list that
    /// is entirely empty.
    pub(crate) fn emptiness(&self, none: &'static str) -> &'static str {
        match self.gap {
            Some(gap) => gap,
            None if self.matches > 0 => "There are no more.",
            None if self.search().is_empty() => none,
            None => "Nothing matches.",
        }
    }

    /// Describes which rows this page shows, such as `1 to 100 of 250`. It is empty if the page
    /// shows all.
    pub(crate) fn extent(&self) -> String {
        if self.rows.is_empty() || (self.rows.len() == self.matches && self.gap.is_none()) {
            return String::new();
        }
        format!(
            "{} to {} of {}. {}",
            self.earlier + 1,
            self.earlier + self.rows.len(),
            self.matches,
            self.gap.unwrap_or_default()
        )
    }

    /// Returns the link to the list's first page, or `None` if that is the one shown.
    pub(crate) fn first_page(&self) -> Option<String> {
        (self.earlier > 0).then(|| self.link(""))
    }

    /// Returns the link to the list's next page, or `None` if this is the last one.
    pub(crate) fn next_page(&self) -> Option<String> {
        let ((_, last), _) = self.rows.last_key_value()?;
        (self.earlier + self.rows.len() < self.matches).then(|| self.link(last))
    }

    /// Returns the link to the page of this list that begins after the sort key `after`.
    fn link(&self, after: &str) -> String {
        let cursor = self.cursor_parameter();
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(self.query.pairs_without(&[&cursor])).append_pair(&cursor, after);
        format!("?{}#{}", query.finish(), self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(query: &str) -> (Vec<String>, Option<String>) {
        // The dates have different lengths, and some are equal.
        let user = |number: u64| User {
            principal_name: format!("user-{number:03}"),
            created_ms: number / 2,
            locked: number == 249,
            ..<_>::default()
        };
        let list =
            Listing::of("users", &Form::parse(query.as_bytes()), (0..250).map(user).collect());
        (list.rows().into_iter().map(ListingRow::sort_key).collect(), list.next_page())
    }

    #[test]
    fn an_order_and_a_search_cover_the_rows_of_all_pages() {
        let (mut all, mut next) = names("users_order=created");
        while let Some(link) = next {
            let page;
            (page, next) = names(link.trim_start_matches('?').trim_end_matches("#users"));
            all.extend(page);
        }
        let pair = |half: u64| [half * 2, half * 2 + 1].map(|number| format!("user-{number:03}"));
        assert_eq!(all, Vec::from_iter((0..125).rev().flat_map(pair)));
        assert_eq!(names("users=locked").0, ["user-249"]);
    }
}
