//! A session's labels: its tags and its source identity.
//!
//! Source: the IAM User Guide's pages on session tags and source identities.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::limits;
use strongroom_policy::Key as Of;

use super::check_session_identifier;
use crate::{
    access::{
        rights::RequestDetail,
        tags::{Tags, tags_within_limits},
    },
    errors::{FieldProblem, Refusal},
    events::EventDraft,
};

/// The prefix of the token claims that set session tags. The tag's key follows it.
const TAG_CLAIM_PREFIX: &str = "https://aws.amazon.com/tags/principal_tags/";
/// The claim of an identity provider's token that lists the session tags that chained sessions
/// inherit.
const TRANSITIVE_TAG_KEYS_CLAIM: &str = "https://aws.amazon.com/tags/transitive_tag_keys";
/// The claim of an identity provider's token that sets a role session's source identity.
const SOURCE_IDENTITY_CLAIM: &str = "https://aws.amazon.com/source_identity";

/// The tags and source identity of a session. Not `Debug`, to keep names out of traces.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SessionLabels {
    /// The session's tags. No two keys differ only in case.
    pub(crate) tags: BTreeMap<String, String>,
    /// The keys of the tags that chained sessions inherit.
    pub(crate) transitive_keys: BTreeSet<String>,
    /// The value of `sts:SourceIdentity`: a name for whoever started the session. Chained sessions
    /// inherit it and can't change it.
    pub(crate) source_identity: Option<String>,
}

impl SessionLabels {
    /// Validates the labels of a request. An empty `source` means no source identity.
    pub fn new(tags: &Tags, transitive_keys: &[String], source: &str) -> Result<Self, Refusal> {
        let mut labels = Self::default();
        for (key, value) in tags.pairs() {
            labels.add_tag(key, value, "tags whose keys differ in more than their case")?;
        }
        for key in transitive_keys {
            let problem = FieldProblem::Malformed("keys of the session's tags");
            let key = labels
                .find_tag_key_ignoring_case(key)
                .ok_or(Refusal::invalid("transitive_tag_keys", problem))?;
            labels.transitive_keys.insert(key.clone());
        }
        if !source.is_empty() {
            check_session_identifier("source_identity", source, limits::SOURCE_IDENTITY_BYTES_MAX)?;
            labels.source_identity = Some(source.to_owned());
        }
        Ok(labels)
    }

    /// Extracts and validates the labels in the claims of an identity provider's token.
    pub fn from_claims(claims: &BTreeMap<String, Vec<String>>) -> Result<Self, Refusal> {
        const TOKEN_FIELD_NAME: &str = "web_identity_token";
        let only = |values: &[String]| match values {
            [value] => Ok(value.clone()),
            _ => {
                let problem = "a token with one value for each tag and for the source identity";
                Err(Refusal::invalid(TOKEN_FIELD_NAME, FieldProblem::Malformed(problem)))
            }
        };
        let tags = claims.iter().filter_map(|(claim, values)| {
            let key = claim.strip_prefix(TAG_CLAIM_PREFIX)?.to_owned();
            Some(only(values).map(|value| (key, value)))
        });
        let tags = Tags::new(TOKEN_FIELD_NAME, tags.collect::<Result<Vec<_>, _>>()?)?;
        let source = claims.get(SOURCE_IDENTITY_CLAIM).map(|values| only(values)).transpose()?;
        let transitive_keys = claims.get(TRANSITIVE_TAG_KEYS_CLAIM).map_or(&[][..], Vec::as_slice);
        Self::new(&tags, transitive_keys, &source.unwrap_or_default())
    }

    fn find_tag_key_ignoring_case(&self, key: &str) -> Option<&String> {
        self.tags.keys().find(|stored| stored.eq_ignore_ascii_case(key))
    }

    /// Adds a session tag. Refuses a key that is already present in any letter case, with `form` as
    /// the explanation.
    fn add_tag(&mut self, key: &str, value: &str, form: &'static str) -> Result<(), Refusal> {
        if self.find_tag_key_ignoring_case(key).is_some() {
            return Err(Refusal::invalid("tags", FieldProblem::Malformed(form)));
        }
        self.tags.insert(key.to_owned(), value.to_owned());
        Ok(())
    }

    /// Returns these labels plus the transitive tags and the source identity of the calling
    /// session, `earlier`. Refuses an attempt to override an inherited label.
    pub(super) fn with_inherited(&self, earlier: Option<&Self>) -> Result<Self, Refusal> {
        let mut labels = self.clone();
        let Some(earlier) = earlier else { return Ok(labels) };
        for (key, value) in earlier.tags.iter().filter(|it| earlier.transitive_keys.contains(it.0))
        {
            labels.add_tag(
                key,
                value,
                "tags with other keys than those that the session inherits",
            )?;
            labels.transitive_keys.insert(key.clone());
        }
        if !tags_within_limits(&labels.tags) {
            let problem = FieldProblem::TooLong { max: limits::TAGS_OF_KEY_MAX, unit: "tags" };
            return Err(Refusal::invalid("tags", problem));
        }
        if let Some(source) = &earlier.source_identity
            && labels.source_identity.get_or_insert_with(|| source.clone()) != source
        {
            let problem = FieldProblem::Malformed("that of the session that calls");
            return Err(Refusal::invalid("source_identity", problem));
        }
        Ok(labels)
    }

    /// Returns the labels as condition key values for the request that starts the session.
    pub(super) fn details(&self) -> impl Iterator<Item = RequestDetail<'_>> {
        let tags = self.tags.iter().flat_map(|(name, value)| {
            let tag = RequestDetail { key: Of::RequestTag, name, value: value.as_str().into() };
            [tag, RequestDetail::new(Of::TagKeys, name.as_str())]
        });
        let transitive = self.transitive_keys.iter();
        let transitive =
            transitive.map(|key| RequestDetail::new(Of::TransitiveTagKeys, key.as_str()));
        let source = self.source_identity.as_deref();
        tags.chain(transitive).chain(source.map(|it| RequestDetail::new(Of::StsSourceIdentity, it)))
    }

    /// Adds the labels to the audit event of the request that starts the session.
    pub(super) fn add_to_event(&self, event: EventDraft) -> EventDraft {
        let tags = self.tags.iter().map(|(key, value)| (format!("tag:{key}"), value));
        let source = self.source_identity.iter().map(|it| ("source_identity".to_owned(), it));
        tags.chain(source).fold(event, |event, (name, value)| event.parameter(name, value))
    }
}
