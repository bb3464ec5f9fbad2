//! The search, filters, order and columns of the table of keys, as its URL holds them.

use strongroom_admin_workflows::{
    key_search::{self, KeyCondition},
    shell::shell_quote,
};
use strongroom_wire::v1::{KeyFilter, KeyState, KeyUsage};

use crate::{form::Form, pages::FormChoice, problem::ConsoleError, text};

/// The spans that the menus "Not used for" and "Not rotated for" offer, in days.
const SPAN_DAYS: [u32; 6] = [7, 30, 90, 180, 365, 730];
/// The page sizes that the visitor can choose.
const PAGE_SIZES: [u32; 4] = [25, 50, 100, 250];
/// The number of keys on a page of the console's key table, unless the visitor chooses another.
const PAGE_SIZE_DEFAULT: u32 = 50;
/// The name and title of each optional column.
const OPTIONAL_COLUMNS: [(&str, &str); 12] = [
    ("type", "Type"),
    ("spec", "Spec"),
    ("usage", "Usage"),
    ("used", "Last used"),
    ("rotation", "Rotation"),
    ("rotated", "Last rotated"),
    ("created", "Created"),
    ("description", "Description"),
    ("tags", "Tags"),
    ("origin", "Origin"),
    ("expires", "Expires"),
    ("regions", "Regions"),
];
/// The optional columns that the console's key table shows unless the visitor chooses others.
const COLUMNS_DEFAULT: [&str; 5] = ["usage", "used", "rotation", "created", "description"];

/// The filters, sorting, columns and page of the key table, parsed from its URL.
pub(super) struct KeyTableQuery {
    /// The terms that a key must all match: words, the filters of `strongroom key list`, and an alias
    /// prefix that ends with `/`.
    pub(super) search: String,
    /// The key state to filter by, such as `ENABLED`, or empty for any.
    state: String,
    /// The key spec to filter by, such as `RSA_2048`, or empty for any.
    spec: String,
    /// The key usage to filter by, such as `SIGN_VERIFY`, or empty for any.
    usage: String,
    /// The span for which keys must not have been used, such as `90d`, or empty.
    unused: String,
    /// The span for which keys must not have been rotated, or empty.
    unrotated: String,
    /// The column to sort by, with a leading `-` for descending order, or empty for the order of
    /// key ids.
    pub(super) sort: String,
    /// Whether the keys are sorted by alias although `sort` is empty, because they fit on one page.
    pub(super) is_sorted_by_default: bool,
    /// The number of keys on one page.
    pub(super) size: u32,
    /// The names of the optional columns to show.
    pub(super) columns: Vec<&'static str>,
    /// Where the page begins: the API's marker, or the position of the previous page's last key
    /// if the keys are sorted. Empty for the first page.
    pub(super) marker: String,
}

impl KeyTableQuery {
    /// Parses the key table's settings from a URL's query string, with defaults for the missing
    /// ones.
    pub(super) fn read(text: &str) -> Self {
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
            unused: form.text("unused").to_owned(),
            unrotated: form.text("unrotated").to_owned(),
            sort: form.text("sort").to_owned(),
            is_sorted_by_default: false,
            size: size.unwrap_or(PAGE_SIZE_DEFAULT),
            columns: if columns.is_empty() { COLUMNS_DEFAULT.to_vec() } else { columns },
            marker: form.text("marker").to_owned(),
        }
    }

    /// Returns `true` if this is the first page of keys, and no search or filter is set.
    pub(super) fn shows_all(&self) -> bool {
        self.search.is_empty()
            && self.marker.is_empty()
            && self.menu_choices().iter().all(|(_, value)| value.is_empty())
    }

    /// Returns the name and the chosen value of each menu that filters the keys. The names are those
    /// of `strongroom key list --filter`.
    fn menu_choices(&self) -> [(&'static str, &str); 5] {
        [
            ("state", self.state.as_str()),
            ("spec", self.spec.as_str()),
            ("usage", self.usage.as_str()),
            ("unused", self.unused.as_str()),
            ("unrotated", self.unrotated.as_str()),
        ]
    }

    /// Returns this query as a query string, with another sort column and marker.
    pub(super) fn with(&self, sort: &str, marker: &str) -> String {
        let mut query = form_urlencoded::Serializer::new(String::new());
        let filters = [("search", self.search.as_str())].into_iter().chain(self.menu_choices());
        for (name, value) in filters.chain([("sort", sort), ("marker", marker)]) {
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
    pub(super) fn sorted_by(&self, column: &str) -> String {
        let other = format!("-{column}");
        self.with(if self.direction(column) == "ascending" { &other } else { column }, "")
    }

    /// Returns a column's value for `aria-sort`: `ascending`, `descending` or `none`.
    pub(super) fn direction(&self, column: &str) -> &'static str {
        match self.sort.strip_prefix('-') {
            _ if self.sort == column || (self.is_sorted_by_default && column == "alias") => {
                "ascending"
            }
            Some(sorted) if sorted == column => "descending",
            _ => "none",
        }
    }

    /// Splits the search and the menus' choices into the values of `strongroom key list --filter`,
    /// and its search words.
    fn conditions_and_words(&self) -> (Vec<String>, Vec<String>) {
        let chosen = self.menu_choices().into_iter().filter(|(_, value)| !value.is_empty());
        let mut conditions = Vec::from_iter(chosen.map(|(name, value)| format!("{name}={value}")));
        let mut words = Vec::new();
        for term in split_terms(&self.search) {
            if KeyCondition::has_known_prefix(&term) {
                conditions.push(term);
            } else if term.ends_with('/') || term.starts_with("arn:") {
                conditions.push(format!("alias={}", alias_name(&term)));
            } else {
                words.push(term);
            }
        }
        (conditions, words)
    }

    /// Converts the visitor's search and menu choices to the filter of a request that lists keys.
    pub(super) fn filter(&self) -> Result<KeyFilter, ConsoleError> {
        let (conditions, words) = self.conditions_and_words();
        let conditions: Result<Vec<_>, _> =
            conditions.iter().map(|condition| KeyCondition::parse(condition)).collect();
        conditions
            .and_then(|conditions| key_search::build_filter(conditions, &words))
            .map_err(|problem| ConsoleError::refused(&format!("Can't search: {problem}.")))
    }

    /// Returns the arguments with which `strongroom key list` finds the same keys, each after a space.
    pub(super) fn arguments(&self) -> String {
        let (conditions, words) = self.conditions_and_words();
        let filters = conditions.iter().map(|text| format!(" --filter {}", shell_quote(text)));
        // A word that begins with a hyphen must not be taken for an option.
        let separator = words.iter().any(|word| word.starts_with('-')).then(|| " --".to_owned());
        let words = words.iter().map(|word| format!(" {}", shell_quote(word)));
        filters.chain(separator).chain(words).collect()
    }

    /// Returns the options of the menu "Not used for".
    pub(super) fn unused_spans(&self) -> Vec<FormChoice> {
        span_choices(&self.unused)
    }

    /// Returns the options of the menu "Not rotated for".
    pub(super) fn unrotated_spans(&self) -> Vec<FormChoice> {
        span_choices(&self.unrotated)
    }

    /// Returns the options of the menu that filters keys by state.
    pub(super) fn states(&self) -> Vec<FormChoice> {
        let states = (1..=5).filter_map(|number| KeyState::try_from(number).ok());
        let pair = |state: KeyState| {
            (state.as_str_name().trim_start_matches("KEY_STATE_"), text::key_state(state.into()))
        };
        FormChoice::of([("", "Any state")].into_iter().chain(states.map(pair)), &self.state)
    }

    /// Returns the options of the menu that filters keys by spec.
    pub(super) fn specs(&self) -> Vec<FormChoice> {
        let specs = (1..=19).map(|spec| (text::key_spec(spec), text::key_spec(spec)));
        FormChoice::of([("", "Any spec")].into_iter().chain(specs), &self.spec)
    }

    /// Returns the options of the menu that filters keys by usage.
    pub(super) fn usages(&self) -> Vec<FormChoice> {
        let usages = (1..).map_while(|number| KeyUsage::try_from(number).ok());
        let pair = |usage: KeyUsage| {
            (usage.as_str_name().trim_start_matches("KEY_USAGE_"), text::key_usage(usage.into()))
        };
        FormChoice::of([("", "Any usage")].into_iter().chain(usages.map(pair)), &self.usage)
    }

    /// Returns the options of the menu for the number of keys on a page.
    pub(super) fn sizes(&self) -> Vec<FormChoice> {
        let sizes = PAGE_SIZES.map(|size| (size.to_string(), format!("{size} keys a page")));
        FormChoice::of(sizes, &self.size.to_string())
    }

    /// Returns a checkbox for each optional column, ticked if the column is shown.
    pub(super) fn all_columns(&self) -> Vec<FormChoice> {
        let column = |(name, title): (&'static str, &str)| FormChoice {
            value: name.to_owned(),
            label: title.to_owned(),
            is_chosen: self.columns.contains(&name),
        };
        OPTIONAL_COLUMNS.map(column).into()
    }

    /// Returns the heading of an optional column of the key table.
    pub(super) fn title(&self, column: &str) -> &'static str {
        OPTIONAL_COLUMNS.iter().find(|(name, _)| *name == column).map_or("", |(_, title)| title)
    }
}

/// Returns the options of a menu of spans. They include `chosen`, because a URL can have any span.
fn span_choices(chosen: &str) -> Vec<FormChoice> {
    let mut spans = vec![(String::new(), "Any time".to_owned())];
    spans.extend(SPAN_DAYS.map(|days| (format!("{days}d"), format!("{days} days"))));
    if spans.iter().all(|(value, _)| value != chosen) {
        spans.push((chosen.to_owned(), chosen.to_owned()));
    }
    FormChoice::of(spans, chosen)
}

/// Splits a search at white space, except within double quotes, which a tag with a space needs.
fn split_terms(search: &str) -> Vec<String> {
    let mut is_quoted = false;
    let terms = search.split(|character: char| {
        is_quoted ^= character == '"';
        character.is_whitespace() && !is_quoted
    });
    terms.map(|term| term.replace('"', "")).filter(|term| !term.is_empty()).collect()
}

/// Converts a bare name, an alias or an alias ARN to the form `alias/NAME`.
pub(super) fn alias_name(search: &str) -> String {
    let name = search.rsplit_once(":alias/").map_or(search, |(_, name)| name);
    format!("alias/{}", name.strip_prefix("alias/").unwrap_or(name))
}

/// Returns the key id if the search text is a key's id or ARN.
pub(super) fn key_id(search: &str) -> Option<&str> {
    let id = search.rsplit_once("key/").map_or(search, |(_, id)| id);
    // The ids of multi-Region keys begin with `mrk-`.
    let digits = id.strip_prefix("mrk-").unwrap_or(id);
    let is_id = id.len() == 36 && digits.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
    is_id.then_some(id)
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
    fn the_terms_of_a_search_and_the_menus_must_all_match() {
        let search = "search=tag:env%3Dprod+shop/+orders+tag:team%3D%22night+shift%22+eu";
        let query = KeyTableQuery::read(&format!("{search}&unused=90d&unrotated=36h"));
        let filter = KeyTableQuery::read(&query.with("", "")[1..]).filter().unwrap();
        let tags = filter.tags.iter().map(|tag| format!("{}={}", tag.tag_key, tag.tag_values[0]));
        assert_eq!(Vec::from_iter(tags), ["env=prod", "team=night shift"]);
        assert_eq!((&*filter.alias_name, &*filter.text), ("alias/shop/", "orders eu"));
        assert_eq!((filter.unused_seconds, filter.unrotated_seconds), (90 * 86_400, 36 * 3600));
        assert!(query.unrotated_spans().iter().any(|span| span.is_chosen && span.value == "36h"));
        for wrong in ["search=a/+b/", "search=tag:", "unused=soon"] {
            assert!(KeyTableQuery::read(wrong).filter().is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_search_takes_the_filters_of_the_command_line_and_names_its_command() {
        let query =
            KeyTableQuery::read("search=alias%3Dorders+state%3DDisabled+-x+it's&state=ENABLED");
        let filter = query.filter().unwrap();
        assert_eq!((&*filter.alias_name, &*filter.text), ("alias/orders", "-x it's"));
        assert!(filter.key_states().eq([KeyState::Enabled, KeyState::Disabled]));
        let filters = "--filter 'state=ENABLED' --filter 'alias=orders' --filter 'state=Disabled'";
        assert_eq!(query.arguments(), format!(r" {filters} -- -x 'it'\''s'"));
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
