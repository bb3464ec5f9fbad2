//! A search of the audit log that a person has typed, page by page.
//!
//! The cluster resolves the names. It can't tell at once whether some of them exist, such as those
//! of sessions. A search that ends without an event for such a name fails here, so that a mistyped
//! name never gives an empty and complete result.

use std::collections::BTreeSet;

use strongroom_base::limits;

use crate::{Calls, names, v1::*};

/// The error if a node can't search for several keys or a tag.
pub const OLD_NODE_MESSAGE: &str =
    "a node that is not upgraded yet can search only for one key, and for no tag";

/// Adds these keys and this tag to a filter, for a report that shows nothing about other keys.
#[must_use]
pub fn with_keys(filter: EventFilter, keys: &[String], tag: Option<Tag>) -> EventFilter {
    let key_ids: Vec<_> = keys.iter().map(|name| names::key(name.trim())).collect();
    // A node of the previous release knows only `key_id`.
    let key_id = match (key_ids.as_slice(), &tag) {
        ([only], None) => only.clone(),
        _ => String::new(),
    };
    EventFilter { key_id, key_ids, tag, ..filter }
}

/// Parses a tag that is written as `NAME=VALUE`.
pub fn parse_tag(text: &str) -> Result<Tag, &'static str> {
    let pair = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, value) = pair.ok_or("write the tag as NAME=VALUE")?;
    Ok(Tag { tag_key: name.to_owned(), tag_value: value.to_owned() })
}

/// The names of a search that no page has confirmed so far.
#[derive(Default)]
pub struct UnconfirmedNames(Option<BTreeSet<String>>);

impl UnconfirmedNames {
    /// Takes note of what one page says about the names in `filter`.
    ///
    /// # Errors
    ///
    /// Returns [`OLD_NODE_MESSAGE`] if the node has ignored a part of the filter.
    pub fn add_page(
        &mut self,
        filter: &EventFilter,
        names: Option<&SearchedNames>,
    ) -> Result<(), &'static str> {
        let has_new_fields = !filter.key_ids.is_empty() || filter.tag.is_some();
        if names.is_none() && has_new_fields && filter.key_id.is_empty() {
            return Err(OLD_NODE_MESSAGE);
        }
        let mut unconfirmed: BTreeSet<_> =
            names.iter().flat_map(|names| names.unconfirmed.clone()).collect();
        if let Some(earlier) = &self.0 {
            unconfirmed.retain(|name| earlier.contains(name));
        }
        self.0 = Some(unconfirmed);
        Ok(())
    }

    /// Returns a sentence about the names that are still unconfirmed, if there are any.
    #[must_use]
    pub fn message(&self) -> Option<String> {
        let names: Vec<_> = self.0.iter().flatten().map(String::as_str).collect();
        (!names.is_empty()).then(|| {
            format!(
                "no event was found for {}, and the cluster can't confirm that it exists: check \
                 the spelling, or search a longer period",
                names.join(", ")
            )
        })
    }
}

/// The state of a search between its pages.
pub struct EventSearch {
    filter: EventFilter,
    ascending: bool,
    /// The token of the next page. It is empty before the first page and after the last.
    page_token: String,
    /// Whether the search began with a token, so that it has not seen the earlier pages.
    is_resumed: bool,
    has_ended: bool,
    unconfirmed: UnconfirmedNames,
    /// The deleted keys that an alias or a tag has brought into the search.
    deleted_keys: BTreeSet<String>,
}

impl EventSearch {
    /// Prepares a search. It begins at `page_token`, unless that is empty.
    #[must_use]
    pub fn new(filter: EventFilter, ascending: bool, page_token: String) -> Self {
        let is_resumed = !page_token.is_empty();
        let unconfirmed = UnconfirmedNames::default();
        Self {
            filter,
            ascending,
            page_token,
            is_resumed,
            has_ended: false,
            unconfirmed,
            deleted_keys: BTreeSet::new(),
        }
    }

    /// Returns the next page of at most `limit` events, or `None` after the last one. A page can be
    /// empty and still be followed by another.
    ///
    /// # Errors
    ///
    /// Fails if the call does, or if the search ends and no page has confirmed one of its names.
    pub async fn next_page<C: Calls>(
        &mut self,
        calls: &C,
        limit: usize,
    ) -> Result<Option<ListEventsResponse>, C::Error> {
        if self.has_ended {
            return Ok(None);
        }
        let request = ListEventsRequest {
            filter: Some(self.filter.clone()),
            limit: u32::try_from(limit.min(limits::EVENTS_PAGE_MAX)).unwrap_or(u32::MAX),
            page_token: self.page_token.clone(),
            ascending: self.ascending,
        };
        let page = calls.events_page(request).await?;
        let noted = self.unconfirmed.add_page(&self.filter, page.names.as_ref());
        noted.map_err(|message| C::refusal(message.to_owned()))?;
        self.deleted_keys.extend(page.names.iter().flat_map(|names| names.deleted_key_ids.clone()));
        // All pages must be about the same keys, and finding them by their tag is slow.
        if let Some(names) = &page.names
            && self.filter.tag.take().is_some()
        {
            self.filter.key_ids.extend_from_slice(&names.tagged_key_ids);
        }
        self.page_token.clone_from(&page.next_page_token);
        self.has_ended = self.page_token.is_empty();
        match self.unconfirmed.message() {
            Some(message) if self.has_ended && !self.is_resumed => Err(C::refusal(message)),
            _ => Ok(Some(page)),
        }
    }

    /// Returns a sentence about the deleted keys in the search, whose names may have a new owner.
    #[must_use]
    pub fn deleted_keys_note(&self) -> Option<String> {
        let ids: Vec<_> = self.deleted_keys.iter().map(String::as_str).collect();
        (!ids.is_empty()).then(|| {
            format!(
                "this search includes deleted keys that had the alias or tag: {}",
                ids.join(", ")
            )
        })
    }

    /// Returns what the reader must know about the names of a search that has stopped.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        self.unconfirmed.message()
    }
}

/// Returns whether a page has left out events that may match.
#[must_use]
pub fn has_gaps(page: &ListEventsResponse) -> bool {
    page.lacks_events
        || page.unreadable_events > 0
        || !page.lost_histories.is_empty()
        || !page.gaps.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_page_is_enough_to_confirm_a_name() {
        let mut unconfirmed = UnconfirmedNames::default();
        for page in [["first", "typo"], ["second", "typo"]] {
            let names =
                SearchedNames { unconfirmed: page.map(str::to_owned).into(), ..<_>::default() };
            unconfirmed.add_page(&EventFilter::default(), Some(&names)).unwrap();
        }
        assert!(unconfirmed.message().unwrap().contains("found for typo, and"));
    }

    #[test]
    fn the_events_of_a_node_that_ignores_the_keys_are_refused() {
        let add = |keys: &[&str], tag: Option<&str>| {
            let keys: Vec<_> = keys.iter().map(ToString::to_string).collect();
            let filter = with_keys(<_>::default(), &keys, tag.map(|tag| parse_tag(tag).unwrap()));
            UnconfirmedNames::default().add_page(&filter, None)
        };
        assert_eq!(add(&[], None), Ok(()));
        assert_eq!(add(&["one"], None), Ok(()));
        assert_eq!(add(&["one", "two"], None), Err(OLD_NODE_MESSAGE));
        assert_eq!(add(&["one"], Some("tenant=acme")), Err(OLD_NODE_MESSAGE));
        assert_eq!(add(&[], Some("tenant=acme")), Err(OLD_NODE_MESSAGE));
    }
}
