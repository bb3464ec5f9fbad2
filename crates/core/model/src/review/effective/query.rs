//! The request for a review: which keys, users and roles it examines.

use std::sync::Arc;

use strongroom_policy::{PolicyDocument, PolicyKind};

use crate::{
    access::{policies::holders::PolicyHolder, rights::LoadedPolicy},
    errors::{FieldProblem, Refusal},
    references::KeyReference,
    review::identity::Premise,
};

/// The maximum number of keys, and of principals, that one request names.
const NAMES_MAX: usize = 10_000;
/// The maximum number of documents in the filter `covered_by`.
const DOCUMENTS_MAX: usize = 64;
/// Up to this many named keys are simply examined for each principal, which saves indexing all keys.
const KEYS_WITHOUT_INDEX_MAX: usize = 8;
/// Up to this many named principals are looked up. With more, each page would repeat many look-ups,
/// so the review goes through all principals instead.
const LOOKED_UP_PRINCIPALS_MAX: usize = 100;

/// A validated request for the effective access.
#[derive(Default)]
pub struct AccessQuery {
    /// The keys to examine, each with the text that named it.
    pub(super) keys: Vec<(String, KeyReference)>,
    /// The users, roles and groups to examine.
    pub(super) holders: Vec<PolicyHolder>,
    /// Whether the named principals are examined on all keys.
    pub all_keys: bool,
    /// Whether the named keys are examined for all principals.
    pub all_principals: bool,
    /// Whether every principal is examined on every key, also on those of services.
    pub(super) is_everything: bool,
    /// Whether an earlier page has said which keys and groups the reviewer may not see.
    pub is_later_page: bool,
    /// If there are any, only access that these policies would give is reported.
    pub(super) covered_by: Vec<LoadedPolicy>,
}

impl AccessQuery {
    /// Validates the keys, the principals and the policy documents of a request.
    pub fn new(
        keys: &[String],
        principals: &[String],
        covered_by: &[String],
    ) -> Result<Self, Refusal> {
        for (field, count, max) in [
            ("key_ids", keys.len(), NAMES_MAX),
            ("principals", principals.len(), NAMES_MAX),
            ("covered_by", covered_by.len(), DOCUMENTS_MAX),
        ] {
            if count > max {
                return Err(Refusal::invalid(field, FieldProblem::TooLong { max, unit: "items" }));
            }
        }
        let key = |text: &String| Ok((text.clone(), KeyReference::parse("key_ids", text)?));
        let policy = |text: &String| {
            let document = PolicyDocument::parse(PolicyKind::Inline, text.as_bytes());
            let document = document.map_err(|error| Refusal::from_policy_parse_error(&error))?;
            Ok(LoadedPolicy::Draft(Arc::new((String::new(), document))))
        };
        Ok(Self {
            keys: keys.iter().map(key).collect::<Result<_, Refusal>>()?,
            holders: principals
                .iter()
                .map(|name| PolicyHolder::parse("principals", name))
                .collect::<Result<_, _>>()?,
            covered_by: covered_by.iter().map(policy).collect::<Result<_, Refusal>>()?,
            ..Self::default()
        })
    }

    /// Returns the query for every user and role on every key.
    #[must_use]
    pub fn everything() -> Self {
        Self { all_keys: true, all_principals: true, is_everything: true, ..Self::default() }
    }

    /// Whether somebody is examined on keys that the query does not name.
    pub(super) fn has_unnamed_keys(&self) -> bool {
        self.is_everything || (self.all_keys && !self.holders.is_empty())
    }

    /// Whether there are enough keys to choose among them by the index.
    pub(super) fn needs_key_index(&self) -> bool {
        self.has_unnamed_keys() || self.keys.len() > KEYS_WITHOUT_INDEX_MAX
    }

    /// Whether the review goes through all principals, rather than looking up the named ones.
    pub(super) fn walks_all_principals(&self) -> bool {
        self.all_principals
            || self.holders.len() > LOOKED_UP_PRINCIPALS_MAX
            || self.holders.iter().any(|holder| matches!(holder, PolicyHolder::Group(_)))
    }

    /// Returns the premise that a principal has only the documents of `covered_by`, if there are any.
    pub(super) fn covering_premise(&self) -> Option<Premise> {
        let added = self.covered_by.clone();
        (!added.is_empty()).then(|| Premise { removes_all: true, added, ..Premise::default() })
    }
}
