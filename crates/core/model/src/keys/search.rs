//! Searches for keys by words, alias, tags, state, spec, usage, last use or last rotation.
//!
//! Rows are encrypted and ordered by id, so their order can't speed up a filter. Frequent searchers
//! keep an index of key summaries in memory, which shows which keys *may* match
//! ([`KeyFilter::may_match`]). The rows themselves then decide ([`KeySearch::check`]).

mod deleted;
mod listing;
mod matching;

use std::hash::{DefaultHasher, Hash, Hasher};

use strongroom_audit::Operation;
use strongroom_base::{AccountId, KeyId, limits};
use strongroom_crypto::{KeySpec, KeyUsage};
use strongroom_policy::{self as policy, Action};

pub use self::{
    deleted::{DeletedKeyListing, DeletedKeySearch, DeletedKeyVerdict, describe_deleted_key},
    listing::{KeyInventory, KeyListing, ListedKey},
    matching::{KeyCandidates, KeySearch, KeyVerdict, UncheckedCause},
};
use crate::{
    access::{
        AuthenticatedCaller,
        rights::{AccessRequest, AccessTarget, RequestDetail, permit},
        teams::team_of_path,
    },
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    keys::words::{SearchWord, TrigramFilter},
    references::AliasName,
    rows::{Key, KeyAliases, KeyPolicy, KeyState, KeyTags},
};

/// The conditions of a key search, all of which must match. An empty condition matches every key.
/// Deliberately not `Debug`.
#[derive(Clone, Default)]
pub struct KeyFilter {
    /// The key states to search for. Empty matches every state.
    states: Vec<KeyState>,
    /// The key specs, such as `RSA_2048`, to search for. Empty matches every spec.
    specs: Vec<KeySpec>,
    /// The key usages, such as `SIGN_VERIFY`, to search for. Empty matches every usage.
    usages: Vec<KeyUsage>,
    /// The alias or alias prefix that a key must have to match the search.
    alias: Option<AliasFilter>,
    /// The tags that a key must all have to match the search.
    tags: Vec<TagFilter>,
    /// The search words, each of which must occur in an alias, the description or a tag, or at the
    /// start of the key id.
    words: Vec<SearchWord>,
    /// The span before now in which a key must have been neither created nor used.
    unused_ms: Option<u64>,
    /// The span before now in which a key must have been neither created nor rotated.
    unrotated_ms: Option<u64>,
}

/// Matches one alias or, if `name` ends with `/`, every alias with that prefix.
#[derive(Clone)]
struct AliasFilter {
    /// The alias to search for or, if it ends with `/`, a prefix of aliases.
    name: String,
    /// The bits that the alias's prefix sets in a key's Bloom filter, with which a search skips
    /// keys without decrypting them.
    bloom_bits: KeyBloomFilter,
}

/// The condition of a key search that a key has a certain tag, with any of the given values.
#[derive(Clone)]
struct TagFilter {
    /// The tag key that a KMS key must have to match the search.
    key: String,
    /// The bits that the tag key sets in a key's Bloom filter, with which a search skips keys
    /// without decrypting them.
    bloom_bits: KeyBloomFilter,
    /// The tag must have one of these values. If the list is empty, any value matches.
    values: Vec<(String, KeyBloomFilter)>,
}

impl KeyFilter {
    /// Creates a filter for keys with any of these states, specs and usages. An empty list matches
    /// everything.
    #[must_use]
    pub fn new(states: Vec<KeyState>, specs: Vec<KeySpec>, usages: Vec<KeyUsage>) -> Self {
        Self { states, specs, usages, ..Self::default() }
    }

    /// Also requires this alias or, if `name` ends with `/`, any alias with that prefix.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] if `name` can't be an alias.
    pub fn with_alias(mut self, field: &'static str, name: String) -> Result<Self, Refusal> {
        if name != AliasName::PREFIX {
            AliasName::new(field, &name)?;
        }
        let beginning = &name[..=name.rfind('/').unwrap_or_default()];
        let bloom_bits = KeyBloomFilter::for_item(&("alias", beginning));
        self.alias = Some(AliasFilter { name, bloom_bits });
        Ok(self)
    }

    /// Also requires each word of `text` to occur in an alias, the description or a tag, or at the
    /// start of the key id.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] if the text is too long.
    pub fn with_text(self, field: &'static str, text: &str) -> Result<Self, Refusal> {
        Ok(Self { words: SearchWord::parse_all(field, text)?, ..self })
    }

    /// Also requires a tag with this key and any of `values`, or with any value if `values` is
    /// empty.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] for an empty key, for more tags than a key can have, and for
    /// more than 20 values.
    pub fn with_tag(
        mut self,
        field: &'static str,
        key: String,
        values: Vec<String>,
    ) -> Result<Self, Refusal> {
        let max = limits::TAGS_OF_KEY_MAX;
        if key.is_empty() {
            return Err(Refusal::invalid(field, FieldProblem::Malformed("tags with their keys")));
        }
        if self.tags.len() >= max {
            return Err(Refusal::invalid(field, FieldProblem::TooLong { max, unit: "tags" }));
        }
        let max = limits::TAG_FILTER_VALUES_MAX;
        if values.len() > max {
            return Err(Refusal::invalid(
                field,
                FieldProblem::TooLong { max, unit: "values of a tag" },
            ));
        }
        let bloom_bits = KeyBloomFilter::for_item(&("tag", &key));
        let with_bits = |value: String| {
            let bloom_bits = KeyBloomFilter::for_item(&("tag", &key, &value));
            (value, bloom_bits)
        };
        let values = values.into_iter().map(with_bits).collect();
        self.tags.push(TagFilter { key, bloom_bits, values });
        Ok(self)
    }

    /// Also requires that a key was neither created nor used in the last `seconds`, unless that
    /// is 0.
    #[must_use]
    pub fn with_unused_seconds(self, seconds: u64) -> Self {
        Self { unused_ms: (seconds > 0).then(|| seconds.saturating_mul(1000)), ..self }
    }

    /// Also requires that a key was neither created nor rotated in the last `seconds`, unless that
    /// is 0.
    #[must_use]
    pub fn with_unrotated_seconds(self, seconds: u64) -> Self {
        Self { unrotated_ms: (seconds > 0).then(|| seconds.saturating_mul(1000)), ..self }
    }

    /// Checks that the caller may list keys with this filter.
    pub(crate) fn check_access(
        &self,
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
    ) -> ReadOutcome<()> {
        let alias = self
            .alias
            .as_ref()
            .map(|alias| RequestDetail::new(policy::Key::AliasPrefix, alias.name.as_str()));
        let tags = self.tags.iter().flat_map(|tag| {
            tag.values.iter().map(|(value, _)| RequestDetail {
                key: policy::Key::FilterTag,
                name: &tag.key,
                value: value.as_str().into(),
            })
        });
        let details: Vec<_> = tags.chain(alias).collect();
        let access_request = AccessRequest { details: &details, ..Operation::ListKeys.into() };
        Ok(permit(
            &mut DecisionReader::for_caller(ctx, caller),
            caller,
            access_request,
            AccessTarget::Account,
        )?
        .map(drop))
    }

    /// Returns whether the filter has no conditions, and so matches every key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.states.is_empty()
            && self.specs.is_empty()
            && self.usages.is_empty()
            && self.alias.is_none()
            && self.tags.is_empty()
            && self.words.is_empty()
            && self.unused_ms.is_none()
            && self.unrotated_ms.is_none()
    }

    /// Returns whether a key may match, judging by its summary. There can be false positives, but
    /// no false negatives.
    #[must_use]
    pub fn may_match(&self, id: KeyId, key: &KeySummary) -> bool {
        let tag = |tag: &TagFilter| {
            key.bloom_bits.contains(tag.bloom_bits)
                && (tag.values.is_empty()
                    || tag.values.iter().any(|(_, bits)| key.bloom_bits.contains(*bits)))
        };
        self.matches_state_spec_and_usage(key.state, key.spec, key.usage)
            && self.alias.as_ref().is_none_or(|alias| key.bloom_bits.contains(alias.bloom_bits))
            && self.tags.iter().all(tag)
            && self.words.iter().all(|word| word.may_match(id, &key.trigrams))
    }

    fn matches_state_spec_and_usage(
        &self,
        state: KeyState,
        spec: KeySpec,
        usage: KeyUsage,
    ) -> bool {
        fn is_empty_or_contains<T: PartialEq>(wanted: &[T], is: &T) -> bool {
            wanted.is_empty() || wanted.contains(is)
        }
        is_empty_or_contains(&self.states, &state)
            && is_empty_or_contains(&self.specs, &spec)
            && is_empty_or_contains(&self.usages, &usage)
    }

    /// Returns whether a key's tags meet all tag conditions of the search.
    fn matches_tags(&self, tags: &KeyTags) -> bool {
        self.tags.iter().all(|wanted| {
            let found = tags.0.get(&wanted.key);
            found.is_some_and(|found| {
                wanted.values.is_empty() || wanted.values.iter().any(|(value, _)| value == found)
            })
        })
    }

    /// Returns whether one of a key's aliases meets the search's alias condition. True if there is
    /// none.
    fn matches_aliases(&self, aliases: &KeyAliases) -> bool {
        self.alias.as_ref().is_none_or(|wanted| {
            let any = wanted.name.ends_with('/');
            aliases.0.contains(&wanted.name)
                || (any && aliases.0.iter().any(|name| name.starts_with(&wanted.name)))
        })
    }
}

/// A key's entry in the search index. It is enough to skip nearly all keys that don't match a
/// filter, and contains no names.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct KeySummary {
    /// The key's state, such as enabled, as the search index stores it.
    pub state: KeyState,
    /// The key's spec, such as `RSA_2048`, as the search index stores it.
    spec: KeySpec,
    /// The key's usage, such as signing, as the search index stores it.
    usage: KeyUsage,
    /// A Bloom filter of the key's tags and alias prefixes, for the search index.
    bloom_bits: KeyBloomFilter,
    /// A filter of the three-character sequences in the key's aliases, description and tags, for
    /// searches by word.
    trigrams: TrigramFilter,
}

impl KeySummary {
    /// The length of the output of [`KeySummary::encode`].
    pub const BYTES: usize = 19 + TrigramFilter::BYTES;

    /// Encodes the summary as: the indexes of its state, spec and usage (1 byte each) ‖ Bloom
    /// filter (16 bytes) ‖ trigrams. Only a program with the same
    /// [`KeySummary::encoding_fingerprint`] may decode the result.
    #[must_use]
    pub fn encode(&self) -> [u8; Self::BYTES] {
        /// Returns the position of an enum value among all its variants, as the byte that a key
        /// summary stores.
        fn index_of_variant<T: PartialEq>(all: &[T], one: &T) -> u8 {
            let position = all.iter().position(|other| other == one);
            position.and_then(|it| u8::try_from(it).ok()).expect("it is one of a few")
        }
        let mut bytes = [0; Self::BYTES];
        bytes[0] = index_of_variant(&KeyState::ALL, &self.state);
        bytes[1] = index_of_variant(KeySpec::ALL, &self.spec);
        bytes[2] = index_of_variant(KeyUsage::ALL, &self.usage);
        bytes[3..19].copy_from_slice(self.bloom_bits.0.map(u32::to_be_bytes).as_flattened());
        bytes[19..].iter_mut().zip(self.trigrams.encode()).for_each(|(to, from)| *to = from);
        bytes
    }

    /// Decodes the output of [`KeySummary::encode`].
    #[must_use]
    pub fn decode(bytes: &[u8; Self::BYTES]) -> Option<Self> {
        let (words, _) = bytes[3..].as_chunks();
        Some(Self {
            state: *KeyState::ALL.get(usize::from(bytes[0]))?,
            spec: *KeySpec::ALL.get(usize::from(bytes[1]))?,
            usage: *KeyUsage::ALL.get(usize::from(bytes[2]))?,
            bloom_bits: KeyBloomFilter(std::array::from_fn(|word| u32::from_be_bytes(words[word]))),
            trigrams: TrigramFilter::decode(*bytes.last_chunk()?),
        })
    }

    /// Returns a fingerprint that differs between programs whose summaries are incompatible.
    /// Another compiler can have another hash function, and a new release can have more specs or
    /// set other bits.
    #[must_use]
    pub fn encoding_fingerprint() -> Vec<u8> {
        let mut sample = Self {
            state: KeyState::Enabled,
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsage::EncryptDecrypt,
            bloom_bits: KeyBloomFilter::default(),
            trigrams: TrigramFilter::new(1),
        };
        sample.add_aliases(&KeyAliases(["alias/one/two".to_owned()].into()));
        sample.add_tags(&KeyTags([("three".to_owned(), "four".to_owned())].into()));
        let kinds = format!("{:?}", (KeyState::ALL, KeySpec::ALL, KeyUsage::ALL));
        [&sample.encode(), kinds.as_bytes()].concat()
    }

    /// Builds the summary of a key, without its aliases and tags yet.
    #[must_use]
    pub fn from_key(key: &Key) -> Self {
        let mut trigrams = TrigramFilter::new(key.id.as_bytes()[15]);
        trigrams.add_text(&key.description);
        Self {
            state: key.state,
            spec: key.spec,
            usage: key.usage,
            bloom_bits: KeyBloomFilter::default(),
            trigrams,
        }
    }

    /// Adds the key's aliases to the summary.
    pub fn add_aliases(&mut self, aliases: &KeyAliases) {
        for name in &aliases.0 {
            self.trigrams.add_text(without_alias_prefix(name));
            for (end, _) in name.match_indices('/') {
                self.bloom_bits.add(KeyBloomFilter::for_item(&("alias", &name[..=end])));
            }
        }
    }

    /// Adds the key's tags to the summary.
    pub fn add_tags(&mut self, tags: &KeyTags) {
        for (key, value) in &tags.0 {
            self.trigrams.add_text(&format!("{key}={value}"));
            self.bloom_bits.add(KeyBloomFilter::for_item(&("tag", key)));
            self.bloom_bits.add(KeyBloomFilter::for_item(&("tag", key, value)));
        }
    }

    /// Adds the key's own policy to the summary. If that may hide the key's tags or description
    /// from a caller in `account`, no search for names rules the key out. Such a caller is told
    /// that the key was not checked, and that must not depend on the hidden names.
    pub fn add_policy(&mut self, policy: &KeyPolicy, account: &AccountId) {
        let document = &policy.document;
        if !document.allows_unconditionally(Action::ListResourceTags, account.as_str())
            || document.can_deny(Action::ListResourceTags)
            || document.can_deny(Action::DescribeKey)
        {
            self.bloom_bits = KeyBloomFilter([u32::MAX; 4]);
            self.trigrams.fill();
        }
    }
}

fn without_alias_prefix(alias: &str) -> &str {
    alias.strip_prefix(AliasName::PREFIX).unwrap_or(alias)
}

/// A 128-bit Bloom filter of a key's tags and alias prefixes, each of which sets five bits. Among a
/// million keys with three tags and one alias each, a few thousand are read unnecessarily.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct KeyBloomFilter([u32; 4]);

impl KeyBloomFilter {
    /// The number of bits that each tag or alias prefix sets in the filter.
    const BITS_PER_ITEM: usize = 5;

    /// Returns a filter with only the bits of one tag or alias prefix.
    fn for_item(item: &impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        item.hash(&mut hasher);
        let mut bits = Self::default();
        for byte in &hasher.finish().to_be_bytes()[..Self::BITS_PER_ITEM] {
            let bit = usize::from(byte % 128);
            bits.0[bit / 32] |= 1 << (bit % 32);
        }
        bits
    }

    /// Adds all items of `other` to this filter of a key's tags and alias prefixes.
    fn add(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(bits, other)| *bits |= other);
    }

    /// Returns whether all bits of `other` are set, so that the key may have that tag or alias
    /// prefix.
    fn contains(self, other: Self) -> bool {
        self.0.iter().zip(other.0).all(|(bits, other)| bits & other == other)
    }
}

/// Returns the filter with which the caller may list keys: `filter` itself if that is allowed, or
/// else `filter` restricted to the caller's team.
pub fn permitted_key_filter(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    filter: &KeyFilter,
) -> ReadOutcome<KeyFilter> {
    let Err(refusal) = filter.check_access(ctx, caller)? else { return Ok(Ok(filter.clone())) };
    let Some(team) = team_of_path(&mut DecisionReader::for_cluster(ctx), &caller.principal.path)?
    else {
        return Ok(Err(refusal));
    };
    let filter = filter.clone().with_tag(
        "filter.tags",
        policy::Team::TAG.to_owned(),
        vec![team.name().to_owned()],
    );
    let filter = or_return!(filter);
    Ok(filter.check_access(ctx, caller)?.map(|()| filter))
}

#[cfg(test)]
mod tests {
    use strongroom_base::{KeyVersion, PrincipalId, UnixMillis};

    use super::*;
    use crate::rows::{KeyManager, KeyOrigin};

    const ID: KeyId = KeyId::from_bytes([1; 16]);

    fn key(state: KeyState) -> Key {
        Key {
            id: KeyId::from_bytes([1; 16]),
            account: "000000000000".parse().unwrap(),
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsage::EncryptDecrypt,
            state,
            description: String::new(),
            created: UnixMillis(1),
            current_version: KeyVersion(1),
            origin: KeyOrigin::AwsKms,
            created_by: PrincipalId::from_bytes([2; 16]),
            deletion: None,
            rotation: None,
            manager: KeyManager::Customer,
            valid_to: None,
            next_expiry: None,
            has_policy: false,
            has_grants: false,
            restoration: None,
            records_digests: false,
            exposed_through: None,
            min_decryption_version: KeyVersion::FIRST,
            multi_region: None,
        }
    }

    fn summary(aliases: &[&str], tags: &[(&str, &str)]) -> KeySummary {
        let mut summary = KeySummary::from_key(&key(KeyState::Enabled));
        summary.add_aliases(&KeyAliases(aliases.iter().map(ToString::to_string).collect()));
        let tags = tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        summary.add_tags(&KeyTags(tags.collect()));
        summary
    }

    fn alias(name: &str) -> KeyFilter {
        KeyFilter::default().with_alias("alias", name.into()).unwrap()
    }

    fn tag(key: &str, values: &[&str]) -> KeyFilter {
        let values = values.iter().map(ToString::to_string).collect();
        let filter = KeyFilter::default().with_tag("tags", key.into(), values);
        filter.unwrap()
    }

    #[test]
    fn every_kind_of_summary_is_read_back() {
        let bits = KeyBloomFilter([1, 2, 3, u32::MAX]);
        for (state, spec) in KeyState::ALL.into_iter().cycle().zip(KeySpec::ALL) {
            for usage in KeyUsage::ALL {
                let summary = KeySummary {
                    state,
                    spec: *spec,
                    usage: *usage,
                    bloom_bits: bits,
                    ..summary(&["alias/orders"], &[])
                };
                assert!(KeySummary::decode(&summary.encode()) == Some(summary));
            }
        }
        assert!(KeySummary::decode(&[u8::MAX; KeySummary::BYTES]).is_none());
    }

    #[test]
    fn a_summary_holds_each_alias_each_beginning_of_it_and_each_tag() {
        let key = summary(&["alias/shop/orders"], &[("env", "prod")]);
        for name in ["alias/", "alias/shop/", "alias/shop/orders"] {
            assert!(alias(name).may_match(ID, &key), "{name}");
        }
        assert!(tag("env", &[]).may_match(ID, &key));
        assert!(tag("env", &["test", "prod"]).may_match(ID, &key));
        let disabled = KeyFilter::new(vec![KeyState::Disabled], vec![], vec![]);
        assert!(!disabled.may_match(ID, &key));
    }

    #[test]
    fn few_of_many_keys_are_looked_at_in_vain() {
        let in_vain = (0..20_000).filter(|number| {
            let name = format!("alias/service-{number}");
            let owner = format!("owner-{number}");
            let tags = [("env", "prod"), ("owner", owner.as_str()), ("tier", "2")];
            tag("owner", &["somebody"]).may_match(ID, &summary(&[&name], &tags))
        });
        let in_vain = in_vain.count();
        assert!(in_vain < 200, "{in_vain} of 20,000");
    }

    #[test]
    fn aliases_fit_by_name_and_by_their_beginning_where_it_ends_with_a_slash() {
        let aliases = KeyAliases(["alias/shop/orders".to_owned()].into());
        assert!(alias("alias/shop/").matches_aliases(&aliases));
        assert!(alias("alias/shop/orders").matches_aliases(&aliases));
        assert!(!alias("alias/shop").matches_aliases(&aliases));
        assert!(!alias("alias/shop/orders/").matches_aliases(&aliases));
        assert!(KeyFilter::default().with_alias("alias", "orders".into()).is_err());
    }

    #[test]
    fn more_values_of_a_tag_than_are_compared_with_every_key_are_refused() {
        let of = |values| {
            let values = vec!["prod".to_owned(); values];
            KeyFilter::default().with_tag("tags", "env".into(), values)
        };
        assert!(of(limits::TAG_FILTER_VALUES_MAX).is_ok());
        assert!(of(limits::TAG_FILTER_VALUES_MAX + 1).is_err());
    }

    #[test]
    fn tags_fit_by_key_and_any_of_the_values() {
        let tags = KeyTags([("env".to_owned(), "prod".to_owned())].into());
        assert!(tag("env", &[]).matches_tags(&tags));
        assert!(tag("env", &["test", "prod"]).matches_tags(&tags));
        assert!(!tag("env", &["test"]).matches_tags(&tags));
        assert!(!tag("Env", &[]).matches_tags(&tags));
    }
}
