//! Describes sets of resources by what an index can look up: names, tags, aliases, and the callers
//! that a resource's own policy names.
//!
//! A selection may include too many resources, but never too few. Features therefore ignore ASCII
//! case, and two different things may have the same feature.

use crate::glob::{WILDCARD_MANY, WILDCARD_ONE};

/// Something that a key, user, role or group has, and by which an index finds it. Deliberately not
/// `Debug`.
///
/// The first byte is the kind, so that features of one kind with a common prefix sort together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourceFeature(Box<[u8]>);

impl ResourceFeature {
    fn new(kind: u8, parts: &[&[u8]]) -> Self {
        let text = parts.iter().flat_map(|part| part.iter().map(u8::to_ascii_lowercase));
        Self(std::iter::once(kind).chain(text).collect())
    }

    /// Returns the features of a resource whose ARN ends with `rest` after `key/`, `user/`, `role/`
    /// or `group/`.
    #[must_use]
    pub fn of_arn(rest: &str) -> Vec<Self> {
        let mut features = vec![Self::name(rest.as_bytes())];
        features.extend(rest.rsplit_once('/').map(|(_, name)| Self::name(name.as_bytes())));
        features.extend(rest.contains(':').then(Self::colon_in_path));
        features
    }

    /// The resource has this name, with or without its path.
    fn name(text: &[u8]) -> Self {
        Self::new(b'n', &[text])
    }

    /// The resource's path has a colon, so a wildcard for the region or account can reach into it.
    fn colon_in_path() -> Self {
        Self::new(b':', &[])
    }

    /// The resource has this tag.
    #[must_use]
    pub fn tag(name: &str, value: &[u8]) -> Self {
        Self::new(b't', &[name.as_bytes(), b"=", value])
    }

    /// The key has this alias.
    #[must_use]
    pub fn alias(name: &[u8]) -> Self {
        Self::new(b'a', &[name])
    }

    /// The resource's policy or a grant names the caller with this ARN.
    #[must_use]
    pub fn caller(arn: &[u8]) -> Self {
        Self::new(b'c', &[arn])
    }

    /// The resource's policy is for callers who have this tag.
    pub(super) fn caller_tag(name: &str, value: &[u8]) -> Self {
        Self::new(b'p', &[name.as_bytes(), b"=", value])
    }

    /// The common prefix of all features from [`Self::caller_tag`].
    pub(super) fn any_caller_tag() -> Self {
        Self::new(b'p', &[])
    }

    /// The resource's policy may allow something to any caller.
    pub(super) fn any_caller() -> Self {
        Self::new(b'*', &[])
    }

    /// Returns the feature's bytes, to compare prefixes and to count memory.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// A set of resources of one kind. Deliberately not `Debug`.
#[derive(Clone)]
pub enum ResourceSelection {
    /// Every resource.
    All,
    /// The resources that have this feature.
    Has(ResourceFeature),
    /// The resources that have a feature which starts with this one.
    HasPrefix(ResourceFeature),
    /// The union of these selections.
    AnyOf(Vec<Self>),
    /// The intersection of these selections.
    AllOf(Vec<Self>),
}

impl ResourceSelection {
    /// No resource.
    pub const NONE: Self = Self::AnyOf(Vec::new());

    /// Returns the union of `parts`.
    pub fn any_of(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut union = Vec::new();
        for part in parts {
            match part {
                Self::All => return Self::All,
                Self::AnyOf(inner) => union.extend(inner),
                other => union.push(other),
            }
        }
        Self::AnyOf(union)
    }

    /// Returns the intersection of `parts`.
    pub fn all_of(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut intersection = Vec::new();
        for part in parts {
            match part {
                Self::All => {}
                part if part.is_none() => return Self::NONE,
                other => intersection.push(other),
            }
        }
        if intersection.is_empty() { Self::All } else { Self::AllOf(intersection) }
    }

    /// Whether the selection is empty, whatever resources there are.
    #[must_use]
    pub fn is_none(&self) -> bool {
        matches!(self, Self::AnyOf(parts) if parts.is_empty())
    }

    /// Selects by a pattern with wildcards. `feature` turns its literal start into a feature.
    pub(super) fn by_pattern(pattern: &[u8], feature: impl Fn(&[u8]) -> ResourceFeature) -> Self {
        match pattern.iter().position(is_wildcard) {
            None => Self::Has(feature(pattern)),
            Some(end) => Self::HasPrefix(feature(&pattern[..end])),
        }
    }

    /// Selects the resources whose ARN can match `pattern`. All their ARNs start with `stem`, which
    /// ends with a slash.
    pub(super) fn by_arn(pattern: &[u8], stem: &str) -> Self {
        Self::any_of(tails(pattern, stem).map(|tail| {
            let literal_end = tail.rsplit(is_wildcard).next().unwrap_or_default();
            if tail.contains(&b':') {
                Self::Has(ResourceFeature::colon_in_path())
            } else if let Some(slash) = literal_end.iter().rposition(|byte| *byte == b'/') {
                Self::Has(ResourceFeature::name(&literal_end[slash + 1..]))
            } else if tail.first().is_some_and(is_wildcard) {
                Self::All
            } else {
                Self::by_pattern(tail, ResourceFeature::name)
            }
        }))
    }
}

/// Whether `pattern` matches every ARN that starts with `stem`.
pub(super) fn matches_every_arn(pattern: &[u8], stem: &str) -> bool {
    tails(pattern, stem).any(|tail| tail == [WILDCARD_MANY])
}

pub(super) fn is_wildcard(byte: &u8) -> bool {
    matches!(*byte, WILDCARD_MANY | WILDCARD_ONE)
}

/// Returns what can remain of `pattern` after it has matched the ASCII text `stem`. A text that
/// starts with `stem` matches the pattern exactly if its rest matches one of these tails.
fn tails<'a>(pattern: &'a [u8], stem: &str) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    // The positions in the pattern that a match can have reached, in ascending order.
    let mut positions = vec![0];
    for byte in stem.bytes() {
        let mut next = Vec::new();
        for mut position in positions {
            // A star can take this byte and stay, or match nothing and leave it to what follows.
            while pattern.get(position) == Some(&WILDCARD_MANY) {
                next.push(position);
                position += 1;
            }
            if pattern.get(position).is_some_and(|own| *own == byte || *own == WILDCARD_ONE) {
                next.push(position + 1);
            }
        }
        next.sort_unstable();
        next.dedup();
        positions = next;
    }
    positions.into_iter().map(|position| &pattern[position..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::glob::{self, StepBudget, to_pattern_byte};

    const STEM: &str = "a:b:u/";

    fn includes(selection: &ResourceSelection, rest: &str) -> bool {
        let features = ResourceFeature::of_arn(rest);
        match selection {
            ResourceSelection::All => true,
            ResourceSelection::Has(feature) => features.contains(feature),
            ResourceSelection::HasPrefix(prefix) => {
                features.iter().any(|feature| feature.as_bytes().starts_with(prefix.as_bytes()))
            }
            ResourceSelection::AnyOf(parts) => parts.iter().any(|part| includes(part, rest)),
            ResourceSelection::AllOf(parts) => parts.iter().all(|part| includes(part, rest)),
        }
    }

    /// Returns every text of up to `count` of these pieces.
    fn texts(pieces: &[&str], count: usize) -> Vec<String> {
        let shorter = if count == 0 { Vec::new() } else { texts(pieces, count - 1) };
        let longer = shorter
            .iter()
            .flat_map(|text| pieces.iter().map(move |piece| format!("{text}{piece}")));
        longer.chain([String::new()]).collect()
    }

    #[test]
    fn a_pattern_selects_every_arn_that_it_matches() {
        let rests = texts(&["x", "y", "/", ":u/"], 3);
        for text in texts(&["a:", "b", ":u/", "*", "?", "x", "/"], 5) {
            let pattern: Vec<_> = text.bytes().map(to_pattern_byte).collect();
            let selection = ResourceSelection::by_arn(&pattern, STEM);
            let matches_all = matches_every_arn(&pattern, STEM);
            for rest in &rests {
                let arn = format!("{STEM}{rest}");
                let matches = glob::matches(&pattern, arn.as_bytes(), &StepBudget::default());
                assert!(matches == Some(false) || includes(&selection, rest), "{text} {rest}");
                assert!(matches == Some(true) || !matches_all, "{text} {rest}");
            }
        }
    }

    #[test]
    fn the_usual_patterns_select_no_other_resource() {
        for (text, own, other) in [
            ("a:b:u/ann", "ann", "anna"),
            ("a:*:u/ann", "ann", "bob"),
            ("a:*:u/*/ann", "staff/ann", "staff/bob"),
            ("a:*:u/shop/shop-*", "shop/shop-ann", "bank/bank-ann"),
        ] {
            let pattern: Vec<_> = text.bytes().map(to_pattern_byte).collect();
            let selection = ResourceSelection::by_arn(&pattern, STEM);
            assert!(includes(&selection, own) && !includes(&selection, other), "{text}");
        }
    }
}
