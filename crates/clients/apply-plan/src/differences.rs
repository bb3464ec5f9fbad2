//! Compares the values, lists and tags of an apply file with those in the cluster.

use std::collections::BTreeSet;

use serde_json::Value;
use strongroom_admin_workflows::v1::Tag;

use crate::{OWNER_TAG, file::TagMap};

/// Formats a JSON document with sorted keys, so that documents can be compared. Other text is
/// returned unchanged.
pub(crate) fn canonical_json(document: &str) -> String {
    let sorted = |mut value: Value| {
        value.sort_all_objects();
        format!("{value:#}\n")
    };
    serde_json::from_str(document).map_or_else(|_| document.to_owned(), sorted)
}

/// Returns the file's value if it is set and differs from the cluster's current value.
pub(crate) fn changed_value<'a, T: PartialEq>(wanted: Option<&'a T>, current: &T) -> Option<&'a T> {
    wanted.filter(|wanted| *wanted != current)
}

/// Returns the entries to add to a list and the entries to remove from it. Both are empty if the
/// file does not specify the list.
pub(crate) fn list_difference(
    wanted: Option<&BTreeSet<String>>,
    current: &[String],
) -> (Vec<String>, Vec<String>) {
    let Some(wanted) = wanted else { return <_>::default() };
    let current = current.iter().cloned().collect();
    (wanted.difference(&current).cloned().collect(), current.difference(wanted).cloned().collect())
}

/// Returns the tags to set and the keys of the tags to remove. The owner tag is never removed.
pub(crate) fn tag_difference(wanted: Option<&TagMap>, current: &[Tag]) -> (Vec<Tag>, Vec<String>) {
    let Some(wanted) = wanted else { return <_>::default() };
    let tags =
        wanted.iter().map(|(key, value)| Tag { tag_key: key.clone(), tag_value: value.clone() });
    let others = current
        .iter()
        .map(|it| &it.tag_key)
        .filter(|key| !wanted.contains_key(*key) && *key != OWNER_TAG);
    (tags.filter(|tag| !current.contains(tag)).collect(), others.cloned().collect())
}

/// Formats tags as `key=value`, separated by commas.
pub(crate) fn tags_text(tags: &[Tag]) -> String {
    tags.iter().map(|it| format!("{}={}", it.tag_key, it.tag_value)).collect::<Vec<_>>().join(", ")
}
