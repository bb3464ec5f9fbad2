//! Builds the filter of `ListKeys` from what people type, and reports what it could not check.

use std::{collections::BTreeMap, fmt};

use crate::{
    names,
    units::span_seconds,
    v1::{
        KeyFilter, KeyListEntry, KeySpec, KeyState, KeyUsage, TagFilter, UncheckedCause,
        UncheckedKey,
    },
};

/// The texts with which a condition can begin.
const PREFIXES: [&str; 7] =
    ["alias=", "tag:", "state=", "spec=", "usage=", "unused=", "unrotated="];

/// One condition of a search for keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyCondition {
    /// An alias or, if it ends with `/`, the beginning of one.
    Alias(String),
    /// A tag's key, and its value unless any will do.
    Tag(String, Option<String>),
    State(KeyState),
    Spec(KeySpec),
    Usage(KeyUsage),
    /// The seconds for which a key has not been used.
    Unused(u64),
    /// The seconds for which a key has not been rotated.
    Unrotated(u64),
}

impl KeyCondition {
    /// Returns whether a search term has the form of a condition, as opposed to a word.
    #[must_use]
    pub fn has_known_prefix(term: &str) -> bool {
        PREFIXES.iter().any(|prefix| term.starts_with(prefix))
    }

    /// Parses a condition such as `tag:env=prod`, `state=Disabled` or `unused=90d`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (text, None),
        };
        if let Some(key) = name.strip_prefix("tag:").filter(|key| !key.is_empty()) {
            return Ok(Self::Tag(key.to_owned(), value.map(str::to_owned)));
        }
        let value = value.unwrap_or_default();
        let condition = match name {
            "alias" if !value.is_empty() => Some(Self::Alias(names::alias(value))),
            "state" => find_by_name(value, "KEY_STATE_", KeyState::as_str_name).map(Self::State),
            "spec" => find_by_name(value, "KEY_SPEC_", KeySpec::as_str_name).map(Self::Spec),
            "usage" => find_by_name(value, "KEY_USAGE_", KeyUsage::as_str_name).map(Self::Usage),
            "unused" => Some(Self::Unused(span_seconds(value)?)),
            "unrotated" => Some(Self::Unrotated(span_seconds(value)?)),
            _ => {
                let [others @ .., last] = PREFIXES;
                return Err(format!("a filter begins with {} or {last}", others.join(", ")));
            }
        };
        condition.ok_or_else(|| format!("there is no {name} {value:?}"))
    }
}

/// Finds a value of a protocol's enum by its name without `prefix`. Case and underscores are
/// ignored, so that `PendingImport` and `PENDING_IMPORT` are the same.
fn find_by_name<T: TryFrom<i32>>(
    wanted: &str,
    prefix: &str,
    name_of: impl Fn(&T) -> &'static str,
) -> Option<T> {
    let normalise = |name: &str| name.replace('_', "").to_uppercase();
    // The value 0 is always `UNSPECIFIED`, and the numbers can have gaps.
    let mut values = (1..=i32::from(u8::MAX)).filter_map(|number| T::try_from(number).ok());
    values.find(|value| normalise(name_of(value).trim_start_matches(prefix)) == normalise(wanted))
}

/// Combines conditions into one filter. Those with the same name are alternatives, and those with
/// different names must all hold.
///
/// # Errors
///
/// Fails for two aliases, because the cluster can search for only one.
pub fn build_filter(
    conditions: impl IntoIterator<Item = KeyCondition>,
    words: &[impl AsRef<str>],
) -> Result<KeyFilter, String> {
    let text = Vec::from_iter(words.iter().map(AsRef::as_ref)).join(" ");
    let mut filter = KeyFilter { text, ..KeyFilter::default() };
    let mut tag_values = BTreeMap::<String, Vec<Option<String>>>::new();
    // Of two spans, the shorter one matches every key that the longer one does.
    let shorter = |earlier: u64, seconds: u64| match earlier {
        0 => seconds,
        _ => earlier.min(seconds),
    };
    for condition in conditions {
        match condition {
            KeyCondition::Alias(name) if filter.alias_name.is_empty() => filter.alias_name = name,
            KeyCondition::Alias(_) => return Err("only one alias filter is allowed".to_owned()),
            KeyCondition::Tag(key, value) => tag_values.entry(key).or_default().push(value),
            KeyCondition::State(state) => filter.key_states.push(state.into()),
            KeyCondition::Spec(spec) => filter.key_specs.push(spec.into()),
            KeyCondition::Usage(usage) => filter.key_usages.push(usage.into()),
            KeyCondition::Unused(seconds) => {
                filter.unused_seconds = shorter(filter.unused_seconds, seconds);
            }
            KeyCondition::Unrotated(seconds) => {
                filter.unrotated_seconds = shorter(filter.unrotated_seconds, seconds);
            }
        }
    }
    for (tag_key, values) in tag_values {
        // If one alternative takes any value, the filter has none.
        let tag_values = values.into_iter().collect::<Option<_>>().unwrap_or_default();
        filter.tags.push(TagFilter { tag_key, tag_values });
    }
    Ok(filter)
}

/// Returns whether a filter asks for the last use or rotation. Its request must set `inventory`,
/// for [`require_filter_applied`].
#[must_use]
pub fn has_span(filter: &KeyFilter) -> bool {
    filter.unused_seconds > 0 || filter.unrotated_seconds > 0
}

/// Refuses a page from a node that has ignored the filter's spans, and so lists keys that are in use.
pub fn require_filter_applied(filter: &KeyFilter, keys: &[KeyListEntry]) -> Result<(), String> {
    if has_span(filter) && keys.iter().any(|key| key.inventory.is_none()) {
        let message = "a node is too old to filter by last use or rotation: finish the upgrade";
        return Err(message.to_owned());
    }
    Ok(())
}

/// Counts the keys that the cluster could not check against a filter. Its `Display` says why.
#[derive(Default)]
pub struct UncheckedKeys {
    /// For each cause, the number of keys and the id of the first.
    by_cause: BTreeMap<UncheckedCause, (u64, String)>,
}

impl UncheckedKeys {
    /// Adds the unchecked keys of one page.
    pub fn add(&mut self, keys: &[UncheckedKey]) {
        for key in keys {
            self.by_cause.entry(key.cause()).or_insert_with(|| (0, key.key_id.clone())).0 += 1;
        }
    }

    #[must_use]
    pub fn count(&self) -> u64 {
        self.by_cause.values().map(|(count, _)| count).sum()
    }
}

impl fmt::Display for UncheckedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.by_cause.iter().map(|(cause, (count, first))| {
            let keys = match count {
                1 => format!("the key {first}"),
                _ => format!("{count} keys, such as {first},"),
            };
            let reason = match cause {
                UncheckedCause::Aliases => "you lack kms:ListAliases",
                UncheckedCause::Description => "you lack kms:DescribeKey",
                UncheckedCause::Tags => "you lack kms:ListResourceTags",
                UncheckedCause::LastUse => "you lack kms:GetKeyLastUsage",
                UncheckedCause::LastRotation => "you lack kms:ListKeyRotations",
                UncheckedCause::Restore => "a restore within that span may have lost uses",
                UncheckedCause::Unspecified => "a detail is unknown",
            };
            format!("{keys} could not be checked, because {reason}")
        });
        f.write_str(&Vec::from_iter(parts).join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(texts: &[&str]) -> Result<KeyFilter, String> {
        build_filter(texts.iter().map(|text| KeyCondition::parse(text).unwrap()), &["a", "b"])
    }

    #[test]
    fn what_is_no_condition_is_refused() {
        let no_names = ["", "env=prod", "tag:", "tag:=x", "alias="];
        let no_values = ["state=", "state=UNKNOWN", "spec=", "usage=unspecified"];
        let no_spans = ["unused", "unused=90", "unused=0d", "unrotated=-1d", "unrotated=soon"];
        for text in no_names.into_iter().chain(no_values).chain(no_spans) {
            assert!(KeyCondition::parse(text).is_err(), "{text:?}");
        }
        assert!(filter(&["alias=a", "alias=b"]).is_err());
    }

    #[test]
    fn conditions_of_one_name_are_alternatives() {
        let states = filter(&["state=disabled", "state=PendingImport", "state=PENDING_DELETION"]);
        let expected = [KeyState::Disabled, KeyState::PendingImport, KeyState::PendingDeletion];
        assert!(states.unwrap().key_states().eq(expected));
        let tags = filter(&["tag:env=a", "tag:env=b", "tag:owner=ann", "tag:owner"]).unwrap().tags;
        let tags = Vec::from_iter(tags.iter().map(|tag| (&*tag.tag_key, tag.tag_values.len())));
        assert_eq!(tags, [("env", 2), ("owner", 0)]);
        let spans = filter(&["unused=2h", "unused=1h", "unused=3h", "unrotated=1d"]).unwrap();
        assert_eq!((spans.unused_seconds, spans.unrotated_seconds), (3600, 86_400));
    }

    #[test]
    fn a_page_of_a_node_that_ignores_spans_is_refused() {
        let old = [KeyListEntry::default()];
        let new = [KeyListEntry { inventory: Some(<_>::default()), ..<_>::default() }];
        let unused = filter(&["unused=90d"]).unwrap();
        assert!(require_filter_applied(&unused, &old).is_err());
        assert!(require_filter_applied(&unused, &new).is_ok());
        assert!(require_filter_applied(&filter(&["tag:env"]).unwrap(), &old).is_ok());
    }
}
