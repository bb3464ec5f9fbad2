//! The lint warnings for valid policy documents, and their messages.

use std::fmt;

use crate::{actions::Action, error::nearest_name, keys::ConditionValueType};

/// A lint warning about a policy document, with the statement that it concerns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LintWarning {
    /// The index of the statement, or `None` for a warning about the whole document.
    pub statement: Option<usize>,
    /// The probable mistake that the linter found in the policy.
    pub concern: LintConcern,
}

/// A probable mistake in a valid policy document.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LintConcern {
    /// An action pattern matches no action that the cluster has.
    #[error("no action is named `{action}`{}", meant(*.nearest))]
    NoSuchAction {
        /// The pattern as the document writes it.
        action: String,
        /// The action that was probably meant.
        nearest: Option<&'static str>,
    },
    /// An action of a service that the cluster doesn't have.
    #[error("`{action}` is an action of another service, and has no effect here")]
    OtherService {
        /// The action as the document writes it.
        action: String,
    },
    /// A condition matches a name that also belonged to a deleted user or role.
    #[error(
        "a condition matches {name}, whose name was somebody else's before: check who is meant"
    )]
    ReusedName { name: String },
    /// A condition key does not exist.
    #[error("there is no condition key `{key}`{}", meant(*.nearest))]
    NoSuchKey {
        /// The condition key as the document writes it.
        key: String,
        /// The key that was probably meant.
        nearest: Option<&'static str>,
    },
    /// Requests for the statement's actions never have this condition key.
    #[error("no action of this statement has the condition key `{key}`")]
    KeyOfOtherActions { key: String },
    /// The condition key has a value for the statement's actions in AWS, but never in Strongroom.
    #[error("`{key}` never has a value here for what this statement is about")]
    NoValueHere { key: String },
    /// The statement allows more, or denies less, than its reader expects.
    #[error("this statement limits less than it says: {0}")]
    WiderThanItReads(RestrictionGap),
    /// A condition operator has no keys, so it is always true. New statements with one are refused.
    #[error(
        "`\"{operator}\": {{}}` compares nothing: add the condition key, or remove the operator"
    )]
    EmptyCondition { operator: String },
    /// Anyone with a token from the identity provider can assume the role.
    #[error(
        "this does not say whose tokens of {provider} are meant: add a condition on `{provider}:sub`"
    )]
    NoSubject { provider: String },
    /// The operator compares a different type than the condition key has.
    #[error("the values of `{key}` are {}, which the operator can't compare", name(*.found))]
    OtherType {
        key: String,
        /// The type of the key's values.
        found: ConditionValueType,
    },
    /// A multi-valued condition key is used with an operator for single values.
    #[error(
        "`{key}` can have several values: put `ForAllValues:` or `ForAnyValue:` before the operator"
    )]
    SeveralValues { key: String },
    /// An `Allow` with `ForAllValues` also applies if the request has no value at all.
    #[error(
        "`ForAllValues` is true if the request has no `{key}`: add \
         `\"Null\": {{\"{key}\": \"false\"}}`"
    )]
    TrueWithoutValue { key: String },
    /// A policy variable uses a multi-valued key, so it never has a value.
    #[error("`{key}` can have several values, so it can't be a variable")]
    SeveralValuesInVariable { key: String },
    /// `${…}` in a document whose version has no variables.
    #[error("`${{…}}` is plain text in this document: set `\"Version\": \"2012-10-17\"`")]
    NoVariables,
    /// The statement never applies.
    #[error("this statement never applies: {0}")]
    NeverApplies(NeverAppliesReason),
    /// An `Allow` uses `NotAction` or `NotResource`, and so allows everything that is not listed.
    #[error(
        "`{element}` allows everything else, also what later versions add: list what is allowed"
    )]
    AllowsTheRest { element: &'static str },
    /// The statement allows every caller, without any condition.
    #[error("this allows every caller of every account: name principals, or add a condition")]
    Public,
    /// The document allows every action on every resource.
    #[error("this allows every action on every resource")]
    AllowsAll,
    /// The document has no effect at all.
    #[error("this document neither allows nor denies anything")]
    NoEffect,
}

/// Why a policy statement can never apply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NeverAppliesReason {
    /// The statement names no action that the cluster has.
    #[error("it names no action of this cluster")]
    Action,
    /// The statement's resources don't match its actions. True if some of the actions need the
    /// resource `*`.
    #[error("its actions have other resources{}", if *.0 { "; some of them need `*`" } else { "" })]
    Resource(bool),
    /// A condition needs a value that no request has.
    #[error("no request has the value that its condition on `{0}` needs")]
    Condition(String),
    /// Two conditions exclude each other.
    #[error("one condition needs `{0}` to be missing, and another needs a value of it")]
    MissingAndPresent(String),
}

/// A way in which a policy statement allows more, or denies less, than its reader expects. New
/// statements with such a gap are refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RestrictionGap {
    /// A `Deny` or a `NotAction` names an action that does not exist.
    #[error("no action is named `{action}`{}", meant(*.nearest))]
    Action {
        /// The action as the document writes it.
        action: String,
        /// The action that was probably meant.
        nearest: Option<&'static str>,
    },
    /// A `Deny` names only actions that this kind of document has no effect on.
    #[error("a document of this kind has no say about its actions: remove the statement")]
    NoSay,
    /// A `Deny` in a key policy names only other keys.
    #[error("this `Deny` names only other keys: in a key policy, write `\"Resource\": \"*\"`")]
    OtherKeys,
    /// A `Deny` can never apply.
    #[error("this `Deny` can never apply, because {0}: correct or remove it")]
    Deny(NeverAppliesReason),
    /// A `Deny` matches no request for a resource of the cluster.
    #[error("this `Deny` can never apply, because {0}")]
    NeverMatches(DenyFlaw),
    /// A `Deny` can match some requests, but not all that its author meant.
    #[error("this `Deny` does not hold, because {0}")]
    MissesSome(DenyFlaw),
    /// A condition of an `Allow` is always true.
    #[error(
        "its condition on `{0}` is always true, because no request has a value of it: remove it"
    )]
    Condition(String),
    /// A policy variable never has a value.
    #[error(
        "a variable in it never has a value: correct its name, or the `Version` of the document"
    )]
    Variable,
    /// An `Allow` has a `NotResource` that excludes nothing, because its actions have other
    /// resources.
    #[error("`NotResource` excepts nothing, because its actions have other resources")]
    NotResource,
    /// Anybody in the world can get a token that the statement accepts.
    #[error(
        "everybody can get tokens of {provider}: add a condition on `{provider}:{claim}` that names \
         your own account there"
    )]
    SharedIssuer {
        provider: String,
        /// The claim that distinguishes the provider's customers.
        claim: &'static str,
    },
    /// The statement accepts tokens from every identity provider.
    #[error(
        "it admits the tokens of every identity provider: name one in `Principal`, and compare `sub`"
    )]
    EveryIssuer,
    /// The statement accepts every token of an identity provider, without saying so.
    #[error(
        "it admits everybody with a token of {provider}: compare `{provider}:sub`, or a claim such \
         as `groups`. To admit everybody, add `\"StringLike\": {{\"{provider}:sub\": \"*\"}}`"
    )]
    EveryHolder { provider: String },
}

impl RestrictionGap {
    /// Returns the gap for an action pattern that matches nothing, with the name that was probably
    /// meant.
    pub(super) fn for_unknown_action(pattern: &str) -> Self {
        let nearest = nearest_name(pattern, Action::ALL.iter().map(|action| action.name()));
        Self::Action { action: pattern.to_owned(), nearest }
    }
}

/// What is wrong with a `Deny`, and how to write what its author probably meant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}: {advice}")]
pub struct DenyFlaw {
    problem: String,
    advice: String,
}

impl DenyFlaw {
    pub(super) fn new(problem: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { problem: problem.into(), advice: advice.into() }
    }

    pub(super) fn never_matches(self) -> RestrictionGap {
        RestrictionGap::NeverMatches(self)
    }

    pub(super) fn misses_some(self) -> RestrictionGap {
        RestrictionGap::MissesSome(self)
    }
}

/// Formats the end of a policy lint warning that proposes the name that was probably meant. Empty
/// if there is none.
fn meant(nearest: Option<&'static str>) -> String {
    nearest.map_or_else(String::new, |nearest| format!(": is `{nearest}` meant?"))
}

/// Returns the type of a condition key's values in the plural, as policy lint warnings word it.
const fn name(found: ConditionValueType) -> &'static str {
    match found {
        ConditionValueType::Text => "texts",
        ConditionValueType::Number => "numbers",
        ConditionValueType::Date => "dates",
        ConditionValueType::Bool => "true or false",
        ConditionValueType::Address => "IP addresses",
        ConditionValueType::Arn => "ARNs",
    }
}

impl fmt::Display for LintWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(index) = self.statement {
            write!(f, "Statement[{index}]: ")?;
        }
        write!(f, "{}", self.concern)
    }
}
