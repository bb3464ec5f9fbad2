//! The table of keys, and the page of service-managed keys.
//!
//! Keys that fit on one page are sorted by alias. Otherwise pages follow the order of key ids, so
//! that a page costs the same with a million keys. Sorting by a column needs all keys that
//! match, up to [`SORTED_KEYS_MAX`].

mod activity;

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use http::Uri;
use strongroom_wire::v1::{
    GetServiceKeyRequest, KeyDetails, KeyFilter, KeyListEntry, KeySpec, KeyState, KeyUsage,
    ListKeysRequest, TagFilter,
};

use self::activity::KeyActivityValue;
use crate::{
    form::Form,
    pages::{FormChoice, PageFrame, html, key::encoded},
    problem::{ConsoleError, PageResult},
    text,
    visitor::{PostedForm, Visitor},
};

/// The maximum number of keys that can be sorted by a column.
const SORTED_KEYS_MAX: u32 = 1000;
/// The page sizes that the visitor can choose.
const PAGE_SIZES: [u32; 4] = [25, 50, 100, 250];
/// The number of keys on a page of the console's key table, unless the visitor chooses another.
const PAGE_SIZE_DEFAULT: u32 = 50;
/// The name and title of each optional column.
const OPTIONAL_COLUMNS: [(&str, &str); 10] = [
    ("type", "Type"),
    ("spec", "Spec"),
    ("usage", "Usage"),
    ("used", "Last used"),
    ("rotation", "Rotation"),
    ("created", "Created"),
    ("description", "Description"),
    ("origin", "Origin"),
    ("expires", "Expires"),
    ("regions", "Regions"),
];
/// The optional columns that the console's key table shows unless the visitor chooses others.
const COLUMNS_DEFAULT: [&str; 5] = ["usage", "used", "rotation", "created", "description"];

/// The console page with the searchable table of keys.
#[derive(Template)]
#[template(path = "keys.html")]
struct KeyTablePage {
    /// The layout around the table of keys: navigation, identity and notice.
    frame: PageFrame,
    /// The keys on this page of the table.
    rows: Vec<KeyTableRow>,
    /// The filters, sorting and columns that the visitor has chosen.
    query: KeyTableQuery,
    /// The query string of the next page, or empty if this is the last one.
    next: String,
    /// The query string of the first page, or empty if this is the first one.
    first: String,
    /// The error message to show if the keys could not be listed, or empty.
    problem: String,
    /// Whether more keys match than can be sorted.
    is_cut: bool,
    /// Whether the last use and the rotation of every key could be read.
    is_whole: bool,
}

/// One key in the console's table of keys.
struct KeyTableRow {
    /// The key's id.
    id: String,
    /// The key's first alias without `alias/`, or empty if it has none.
    alias: String,
    /// The number of the key's aliases beyond the first.
    more_aliases: usize,
    /// The key's state, spec, usage, description and other properties from the listing.
    details: KeyDetails,
    /// When the key was last used for a key operation, for the "Last used" column.
    last_use: KeyActivityValue,
    /// The key's automatic rotation period in days, for the "Rotation" column.
    rotation: KeyActivityValue,
}

impl KeyTableRow {
    fn new(entry: KeyListEntry) -> Self {
        let mut details = entry.details.unwrap_or_default();
        let mut aliases = std::mem::take(&mut details.alias_names).into_iter();
        let alias = aliases.next().unwrap_or_default();
        let alias = alias.strip_prefix("alias/").unwrap_or(&alias).to_owned();
        Self {
            id: entry.key_id,
            alias,
            more_aliases: aliases.len(),
            details,
            last_use: KeyActivityValue::Unknown,
            rotation: KeyActivityValue::Unknown,
        }
    }

    /// Returns the sortable value of the "Last used" or "Rotation" column, or `None` for any other
    /// column.
    fn fact(&self, column: &str) -> Option<KeyActivityValue> {
        match column {
            "used" => Some(self.last_use),
            "rotation" => Some(self.rotation),
            _ => None,
        }
    }

    /// Returns the text of this row in `column`.
    fn value(&self, column: &str) -> String {
        let key = &self.details;
        match column {
            "alias" => self.alias.clone(),
            "state" => text::key_state(key.key_state).to_owned(),
            "type" => text::key_type(key.key_spec).to_owned(),
            "spec" => text::key_spec(key.key_spec).to_owned(),
            "usage" => text::key_usage(key.key_usage).to_owned(),
            "used" => self.last_use.as_last_use(),
            "rotation" => self.rotation.as_rotation(),
            "created" => text::time(key.created_ms),
            "description" => key.description.clone(),
            "origin" => key.origin.clone(),
            "expires" => text::time(match (key.valid_to_ms, key.deletion_date_ms) {
                (0, end) | (end, 0) => end,
                (one, other) => one.min(other),
            }),
            "regions" => if key.multi_region { "Several" } else { "One" }.to_owned(),
            _ => self.id.clone(),
        }
    }
}

/// The filters, sorting, columns and page of the key table, parsed from its URL.
struct KeyTableQuery {
    /// The text to search keys for. It can also be `tag:KEY=VALUE`, or an alias prefix that ends
    /// with `/`.
    search: String,
    /// The key state to filter by, such as `ENABLED`, or empty for any.
    state: String,
    /// The key spec to filter by, such as `RSA_2048`, or empty for any.
    spec: String,
    /// The key usage to filter by, such as `SIGN_VERIFY`, or empty for any.
    usage: String,
    /// The column to sort by, with a leading `-` for descending order, or empty for the order of
    /// key ids.
    sort: String,
    /// Whether the keys are sorted by alias although `sort` is empty, because they fit on one page.
    is_sorted_by_default: bool,
    /// The number of keys on one page.
    size: u32,
    /// The names of the optional columns to show.
    columns: Vec<&'static str>,
    /// Where the page begins: the API's marker, or an index into the keys if they are sorted. Empty
    /// for the first page.
    marker: String,
}

impl KeyTableQuery {
    /// Parses the key table's settings from a URL's query string, with defaults for the missing
    /// ones.
    fn read(text: &str) -> Self {
        let form = Form::parse(text.as_bytes());
        let is_requested = |name: &&&str| form.all("column").any(|requested| requested == **name);
        let columns: Vec<_> =
            OPTIONAL_COLUMNS.iter().map(|(name, _)| name).filter(is_requested).copied().collect();
        let size = form.number("size").filter(|size| PAGE_SIZES.contains(size));
        Self {
            search: form.trimmed("search").to_owned(),
            state: form.text("state").to_owned(),
            spec: form.text("spec").to_owned(),
            usage: form.text("usage").to_owned(),
            sort: form.text("sort").to_owned(),
            is_sorted_by_default: false,
            size: size.unwrap_or(PAGE_SIZE_DEFAULT),
            columns: if columns.is_empty() { COLUMNS_DEFAULT.to_vec() } else { columns },
            marker: form.text("marker").to_owned(),
        }
    }

    /// Returns `true` if this is the first page of keys, and no search or filter is set.
    fn shows_all(&self) -> bool {
        [&self.search, &self.state, &self.spec, &self.usage, &self.marker]
            .iter()
            .all(|it| it.is_empty())
    }

    /// Returns this query as a query string, with another sort column and marker.
    fn with(&self, sort: &str, marker: &str) -> String {
        let mut query = form_urlencoded::Serializer::new(String::new());
        for (name, value) in [
            ("search", &*self.search),
            ("state", &self.state),
            ("spec", &self.spec),
            ("usage", &self.usage),
            ("sort", sort),
            ("marker", marker),
        ] {
            if !value.is_empty() {
                query.append_pair(name, value);
            }
        }
        if self.size != PAGE_SIZE_DEFAULT {
            query.append_pair("size", &self.size.to_string());
        }
        if self.columns != COLUMNS_DEFAULT {
            query.extend_pairs(self.columns.iter().map(|column| ("column", column)));
        }
        format!("?{}", query.finish())
    }

    /// Returns the link in a column's heading, which sorts by that column, or reverses the order if
    /// it already does.
    fn sorted_by(&self, column: &str) -> String {
        let other = format!("-{column}");
        self.with(if self.direction(column) == "ascending" { &other } else { column }, "")
    }

    /// Returns a column's value for `aria-sort`: `ascending`, `descending` or `none`.
    fn direction(&self, column: &str) -> &'static str {
        match self.sort.strip_prefix('-') {
            _ if self.sort == column || (self.is_sorted_by_default && column == "alias") => {
                "ascending"
            }
            Some(sorted) if sorted == column => "descending",
            _ => "none",
        }
    }

    /// Converts the visitor's search and menu choices to the filter of a `ListKeys` request.
    fn filter(&self) -> Result<KeyFilter, ConsoleError> {
        let number = |name: &str, value: Option<i32>| match (name, value) {
            ("", _) => Ok(Vec::new()),
            (_, Some(value)) => Ok(vec![value]),
            _ => Err(ConsoleError::refused("No key has such a property.")),
        };
        let state = KeyState::from_str_name(&format!("KEY_STATE_{}", self.state));
        let spec = KeySpec::from_str_name(&format!("KEY_SPEC_{}", self.spec));
        let usage = KeyUsage::from_str_name(&format!("KEY_USAGE_{}", self.usage));
        let mut filter = KeyFilter {
            key_states: number(&self.state, state.map(Into::into))?,
            key_specs: number(&self.spec, spec.map(Into::into))?,
            key_usages: number(&self.usage, usage.map(Into::into))?,
            ..KeyFilter::default()
        };
        match self.search.strip_prefix("tag:") {
            Some(tag) => {
                let (key, value) = tag.split_once('=').map_or((tag, None), |(k, v)| (k, Some(v)));
                let tag_values = value.into_iter().map(str::to_owned).collect();
                filter.tags.push(TagFilter { tag_key: key.to_owned(), tag_values });
            }
            None if self.search.is_empty() => {}
            None if self.search.ends_with('/') || self.search.starts_with("arn:") => {
                filter.alias_name = alias_name(&self.search);
            }
            None => filter.text.clone_from(&self.search),
        }
        Ok(filter)
    }

    /// Returns the options of the menu that filters keys by state.
    fn states(&self) -> Vec<FormChoice> {
        let states = (1..=5).filter_map(|number| KeyState::try_from(number).ok());
        let pair = |state: KeyState| {
            (state.as_str_name().trim_start_matches("KEY_STATE_"), text::key_state(state.into()))
        };
        FormChoice::of([("", "Any state")].into_iter().chain(states.map(pair)), &self.state)
    }

    /// Returns the options of the menu that filters keys by spec.
    fn specs(&self) -> Vec<FormChoice> {
        let specs = (1..=19).map(|spec| (text::key_spec(spec), text::key_spec(spec)));
        FormChoice::of([("", "Any spec")].into_iter().chain(specs), &self.spec)
    }

    /// Returns the options of the menu that filters keys by usage.
    fn usages(&self) -> Vec<FormChoice> {
        let usages = (1..).map_while(|number| KeyUsage::try_from(number).ok());
        let pair = |usage: KeyUsage| {
            (usage.as_str_name().trim_start_matches("KEY_USAGE_"), text::key_usage(usage.into()))
        };
        FormChoice::of([("", "Any usage")].into_iter().chain(usages.map(pair)), &self.usage)
    }

    /// Returns the options of the menu for the number of keys on a page.
    fn sizes(&self) -> Vec<FormChoice> {
        let sizes = PAGE_SIZES.map(|size| (size.to_string(), format!("{size} keys a page")));
        FormChoice::of(sizes, &self.size.to_string())
    }

    /// Returns a checkbox for each optional column, ticked if the column is shown.
    fn all_columns(&self) -> Vec<FormChoice> {
        let column = |(name, title): (&'static str, &str)| FormChoice {
            value: name.to_owned(),
            label: title.to_owned(),
            is_chosen: self.columns.contains(&name),
        };
        OPTIONAL_COLUMNS.map(column).into()
    }

    /// Returns the heading of an optional column of the key table.
    fn title(&self, column: &str) -> &'static str {
        OPTIONAL_COLUMNS.iter().find(|(name, _)| *name == column).map_or("", |(_, title)| title)
    }
}

/// Converts a bare name, an alias or an alias ARN to the form `alias/NAME`.
fn alias_name(search: &str) -> String {
    let name = search.rsplit_once(":alias/").map_or(search, |(_, name)| name);
    format!("alias/{}", name.strip_prefix("alias/").unwrap_or(name))
}

/// Returns the key id if the search text is a key's id or ARN.
fn key_id(search: &str) -> Option<&str> {
    let id = search.rsplit_once("key/").map_or(search, |(_, id)| id);
    // The ids of multi-Region keys begin with `mrk-`.
    let digits = id.strip_prefix("mrk-").unwrap_or(id);
    let is_id = id.len() == 36 && digits.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
    is_id.then_some(id)
}

/// Shows the table of keys.
pub(crate) async fn page(visitor: Visitor, uri: Uri) -> PageResult {
    let mut query = KeyTableQuery::read(uri.query().unwrap_or_default());
    if let Some(id) = key_id(&query.search) {
        return Ok(Redirect::to(&format!("/console/keys/{id}")).into_response());
    }
    let is_sorted = !query.sort.is_empty();
    let (mut rows, mut next, mut problem) = (Vec::new(), String::new(), String::new());
    let limit = if is_sorted { SORTED_KEYS_MAX } else { query.size };
    match find(&visitor, &query, limit).await {
        Ok(found) => (rows, next) = found,
        // A visitor who may not list keys can still open one by its alias.
        Err(error) if error.is_denied() && !query.search.is_empty() => {
            let alias = encoded(&alias_name(&query.search));
            return Ok(Redirect::to(&format!("/console/keys/{alias}")).into_response());
        }
        Err(error) => problem = error.shown()?,
    }
    let mut is_whole = true;
    let is_cut = is_sorted && !next.is_empty();
    query.is_sorted_by_default = !is_sorted && next.is_empty() && query.marker.is_empty();
    if query.is_sorted_by_default {
        rows.sort_by_cached_key(|row| (row.alias.is_empty(), row.alias.to_lowercase()));
    } else if is_sorted {
        let (column, is_reversed) = match query.sort.strip_prefix('-') {
            Some(column) => (column, true),
            None => (&*query.sort, false),
        };
        is_whole &= activity::fill(&visitor.api, &mut rows, &[column]).await;
        rows.sort_by_cached_key(|row| (row.fact(column), row.value(column).to_lowercase()));
        if is_reversed {
            rows.reverse();
        }
        // When sorting, the marker is an index into the sorted keys.
        let from: usize = query.marker.parse().unwrap_or(0);
        let size = query.size as usize;
        next = if rows.len() > from.saturating_add(size) {
            from.saturating_add(size).to_string()
        } else {
            String::new()
        };
        rows = rows.into_iter().skip(from).take(size).collect();
    }
    is_whole &= activity::fill(&visitor.api, &mut rows, &query.columns).await;
    let page = KeyTablePage {
        next: if next.is_empty() { next } else { query.with(&query.sort, &next) },
        first: if query.marker.is_empty() { String::new() } else { query.with(&query.sort, "") },
        frame: PageFrame::of(&visitor),
        rows,
        query,
        problem,
        is_cut,
        is_whole,
    };
    Ok(html(&page)?)
}

/// Returns up to `limit` keys that match the query, and the marker from which the listing
/// continues.
async fn find(
    visitor: &Visitor,
    query: &KeyTableQuery,
    limit: u32,
) -> Result<(Vec<KeyTableRow>, String), ConsoleError> {
    let filter = query.filter()?;
    let (mut rows, mut marker) = (Vec::new(), String::new());
    if query.sort.is_empty() {
        marker.clone_from(&query.marker);
    }
    loop {
        let left = limit - u32::try_from(rows.len()).unwrap_or(limit);
        let request =
            ListKeysRequest { limit: left, marker, filter: Some(filter.clone()), details: true };
        let page = visitor.api.send(request).await?;
        rows.extend(page.keys.into_iter().map(KeyTableRow::new));
        marker = page.next_marker;
        if marker.is_empty() || rows.len() >= limit as usize {
            return Ok((rows, marker));
        }
    }
}

/// The console page that lists the service-managed keys.
#[derive(Template)]
#[template(path = "service_keys.html")]
struct ServiceKeysPage {
    /// The layout around the list of service-managed keys: navigation, identity, notice and CSRF
    /// token.
    frame: PageFrame,
    /// The service-managed keys, which are those with an alias under `alias/strongroom/`.
    rows: Vec<KeyTableRow>,
}

/// Shows the service-managed keys.
pub(crate) async fn services(visitor: Visitor) -> PageResult {
    let query = KeyTableQuery { search: "strongroom/".to_owned(), ..KeyTableQuery::read("") };
    let (rows, _) = find(&visitor, &query, SORTED_KEYS_MAX).await?;
    Ok(html(&ServiceKeysPage { frame: PageFrame::of(&visitor), rows })?)
}

/// Creates the service-managed key of a service, unless it exists.
pub(crate) async fn create_service_key(PostedForm { visitor, form }: PostedForm) -> PageResult {
    let service = form.trimmed("service").to_owned();
    let text = format!("The service {service} has its key.");
    visitor.report(visitor.api.send(GetServiceKeyRequest { service }).await, &text);
    Ok(Redirect::to("/console/keys/services").into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_is_an_id_an_alias_or_a_tag() {
        let id = "1234abcd-12ab-34cd-56ef-1234567890ab";
        assert_eq!(key_id(id), Some(id));
        assert_eq!(key_id(&format!("arn:aws:kms:local:111122223333:key/{id}")), Some(id));
        assert_eq!(key_id("orders"), None);
        let several = "mrk-1234abcd12ab34cd56ef1234567890ab";
        assert_eq!(key_id(several), Some(several));
        assert_eq!(alias_name("arn:aws:kms:local:111122223333:alias/shop/a"), "alias/shop/a");
        let filter =
            |search: &str| KeyTableQuery::read(&format!("search={search}")).filter().unwrap();
        assert_eq!(filter("orders").text, "orders");
        assert_eq!(filter("alias/shop/").alias_name, "alias/shop/");
        let tags = filter("tag:env%3Dprod").tags;
        assert_eq!((&*tags[0].tag_key, &tags[0].tag_values[..]), ("env", &["prod".to_owned()][..]));
        assert!(filter("tag:env").tags[0].tag_values.is_empty());
        assert!(KeyTableQuery::read("state=SLEEPING").filter().is_err());
    }

    #[test]
    fn links_keep_the_search_and_turn_the_order_round() {
        let query = KeyTableQuery::read("search=a%26b&state=ENABLED&sort=created&size=100");
        assert_eq!(query.direction("created"), "ascending");
        let link = query.sorted_by("created");
        assert_eq!(link, "?search=a%26b&state=ENABLED&sort=-created&size=100");
        assert_eq!(KeyTableQuery::read(&link[1..]).direction("created"), "descending");
        assert_eq!(query.with("", "m"), "?search=a%26b&state=ENABLED&marker=m&size=100");
    }
}
