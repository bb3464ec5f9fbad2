//! The policy linter, which warns about documents that are valid but probably not what their author
//! intended.

mod concern;
mod denial;
mod forms;
mod gaps;
mod matching;
mod probe;
pub(crate) mod reach;
mod refusal;
mod reused_names;
pub(crate) mod web_identity;

pub use concern::{DenyFlaw, LintConcern, LintWarning, NeverAppliesReason, RestrictionGap};
pub use matching::{ArnScope, PolicyValueChecks, check_values};
pub use probe::{InventoryItem, InventoryKind, InventoryProbe};
pub use refusal::{PolicySite, RefusalRules, find_refusal_reason};
pub use reused_names::lint_conditions_on_name;

use crate::{
    actions::{Action, ActionSet},
    condition::{Condition, ExpectedValues},
    document::{Effect, PolicyDocument, PolicyKind, Statement},
    error::nearest_name,
    glob::{self, WILDCARD_MANY},
    keys::Key,
    limits::{ADVICE_MAX, NAME_CHARS_SHOWN},
    operator::SetQuantifier,
    principal::PrincipalPattern,
    text::PolicyPattern,
};

/// Marks, as part of its `Sid`, an `Allow` that names aliases deliberately. A request for an alias
/// that does not exist has that alias as its resource.
pub const MISSING_ALIAS_SID_PART: &str = "ToLearnThatAnAliasIsMissing";

/// Returns the lint warnings that a document has in any cluster.
#[must_use]
pub fn lint(document: &PolicyDocument) -> Vec<LintWarning> {
    lint_at(document, ArnScope::UNKNOWN.into())
}

/// Returns the lint warnings for a document at `site`, in the order of its statements. After
/// [`ADVICE_MAX`] warnings, only those about the whole document are added.
#[must_use]
pub fn lint_at(document: &PolicyDocument, site: PolicySite<'_>) -> Vec<LintWarning> {
    let (mut all, mut effective, mut everything) = (Vec::new(), false, false);
    for (index, statement) in document.statements.iter().enumerate() {
        let is_intended = |never: &NeverAppliesReason| {
            matches!(never, NeverAppliesReason::Resource(_)) && is_for_missing_aliases(statement)
        };
        let never = reach::never_applies_reason(statement).filter(|never| !is_intended(never));
        effective |= never.is_none();
        everything |=
            never.is_none() && allows_everything(statement) && !document.kind.is_resource_based();
        let concerns = lint_actions(statement)
            .chain(statement.conditions.iter().flat_map(|it| lint_condition(statement, it)))
            .chain(lint_variables(statement))
            .chain(lint_broad_allow(document, statement))
            .chain(web_identity::lint_missing_subject(document, statement))
            .chain(never.map(LintConcern::NeverApplies))
            .chain(refusal::find_refused_concern(document, statement, site, RefusalRules::All));
        let to_warning = |concern| LintWarning { statement: Some(index), concern };
        let warnings_left = ADVICE_MAX.saturating_sub(all.len());
        all.extend(concerns.take(warnings_left).map(to_warning));
    }
    let document_warning = |concern| LintWarning { statement: None, concern };
    if seems_to_have_variables(document) {
        all.push(document_warning(LintConcern::NoVariables));
    }
    if everything && document.kind != PolicyKind::Boundary {
        all.push(document_warning(LintConcern::AllowsAll));
    }
    if !effective {
        all.push(document_warning(LintConcern::NoEffect));
    }
    all
}

/// Warns about each action pattern in a policy statement that matches no action, because it is
/// misspelt or of another AWS service.
fn lint_actions(statement: &Statement) -> impl Iterator<Item = LintConcern> {
    let unknown = |pattern: &&str| ActionSet::matching(pattern).is_empty();
    let concern = |pattern: &str| {
        let action = pattern.to_owned();
        let service = pattern.split_once(':').map_or("", |(service, _)| service);
        let services = ["kmip", "kms", "s3", "ssh", "sts", "strongroom"];
        if services.iter().any(|services| services.eq_ignore_ascii_case(service)) {
            let names = Action::ALL.iter().map(|action| action.name());
            LintConcern::NoSuchAction { nearest: nearest_name(&action, names), action }
        } else if let Some(nearest) = nearest_name(&action, Action::ALL.iter().map(|it| it.name()))
        {
            LintConcern::NoSuchAction { nearest: Some(nearest), action }
        } else {
            LintConcern::OtherService { action }
        }
    };
    statement.action_patterns.list.iter().map(|pattern| &**pattern).filter(unknown).map(concern)
}

/// Warns about a policy condition whose key is unknown, has no value for the statement's actions,
/// or does not fit the operator.
fn lint_condition(statement: &Statement, condition: &Condition) -> Vec<LintConcern> {
    let (key, text) = (condition.key, condition.key_text());
    let has_key_in_aws =
        statement.actions.iter().any(|action| action.has_condition_key_in_aws(key));
    if key == Key::Unknown || (key == Key::Claim && !has_key_in_aws && !text.contains('.')) {
        return vec![unknown_key_concern(text)];
    }
    let mut concerns = Vec::new();
    let is_on_key = statement.effect == Effect::Allow
        && statement.actions.iter().any(|action| action.has_condition_key_on_single_key(key));
    if !statement.actions.is_empty() && !has_key_in_aws && !is_on_key {
        concerns.push(LintConcern::KeyOfOtherActions { key: text.clone() });
    } else if has_key_in_aws
        && !reach::has_value(statement, statement.actions, key, &condition.name)
    {
        concerns.push(LintConcern::NoValueHere { key: text.clone() });
    }
    if !condition.operator.family.can_compare(key.value_type()) {
        concerns.push(LintConcern::OtherType { key: text.clone(), found: key.value_type() });
    }
    let is_null = matches!(condition.expected, ExpectedValues::Null(_));
    match condition.operator.quantifier {
        None if key.has_several_values() && !is_null => {
            concerns.push(LintConcern::SeveralValues { key: text });
        }
        Some(SetQuantifier::All) if statement.effect == Effect::Allow => {
            let present = |other: &Condition| {
                other.key == key && other.name == condition.name && reach::needs_value(other)
            };
            if !statement.conditions.iter().any(present) {
                concerns.push(LintConcern::TrueWithoutValue { key: text });
            }
        }
        _ => {}
    }
    concerns
}

/// Returns warnings about an `Allow` that is broader than its author may intend.
fn lint_broad_allow(document: &PolicyDocument, statement: &Statement) -> Vec<LintConcern> {
    let mut concerns = Vec::new();
    if statement.effect == Effect::Deny {
        return concerns;
    }
    if statement.action_patterns.except && document.kind != PolicyKind::Boundary {
        concerns.push(LintConcern::AllowsTheRest { element: "NotAction" });
    }
    if statement.resources.as_ref().is_some_and(|resources| resources.except) {
        concerns.push(LintConcern::AllowsTheRest { element: "NotResource" });
    }
    let everyone = statement
        .principals
        .as_ref()
        .is_some_and(|who| who.list.contains(&PrincipalPattern::Everyone));
    if everyone && statement.conditions.is_empty() {
        concerns.push(LintConcern::Public);
    }
    concerns
}

/// Whether the statement deliberately matches no key: its `Sid` says so, and its only resources are
/// `alias/*`.
fn is_for_missing_aliases(statement: &Statement) -> bool {
    let is_any_alias = |text: &PolicyPattern| {
        text.with_variables_as_wildcards()
            .strip_suffix(&[WILDCARD_MANY])
            .is_some_and(|start| start.ends_with(b":alias/"))
    };
    let resources = statement.resources.as_ref();
    statement.effect == Effect::Allow
        && statement.sid.as_ref().is_some_and(|sid| sid.contains(MISSING_ALIAS_SID_PART))
        && resources.is_some_and(|it| !it.except && it.list.iter().all(is_any_alias))
}

/// Whether a policy statement unconditionally allows every action on every resource, as `*` does.
fn allows_everything(statement: &Statement) -> bool {
    let resources = statement.resources.as_ref();
    statement.effect == Effect::Allow
        && statement.conditions.is_empty()
        && ActionSet::all()
            .without_must_be_named()
            .without_iam()
            .without(statement.actions)
            .is_empty()
        && resources.is_none_or(|it| !it.except && it.list.iter().any(PolicyPattern::is_any))
}

/// Returns the statement's resources and condition strings, which can contain policy variables.
pub(crate) fn statement_texts(statement: &Statement) -> impl Iterator<Item = &PolicyPattern> {
    let resources = statement.resources.iter().flat_map(|resources| &resources.list);
    resources.chain(statement.conditions.iter().flat_map(|condition| match &condition.expected {
        ExpectedValues::Text(_, texts) | ExpectedValues::Arn(texts) => &**texts,
        _ => &[],
    }))
}

/// Warns about each policy variable in a statement that is unknown or can never have a single
/// value.
fn lint_variables(statement: &Statement) -> impl Iterator<Item = LintConcern> {
    let concern = |(key, name): (Key, &str)| {
        let text = format!("{}{name}", key.text());
        match key {
            Key::Unknown => Some(unknown_key_concern(text)),
            Key::Claim if statement.resources.is_some() => Some(unknown_key_concern(text)),
            _ if key.is_only_in_aws() => Some(LintConcern::NoValueHere { key: text }),
            _ if key.has_several_values() => {
                Some(LintConcern::SeveralValuesInVariable { key: text })
            }
            _ => None,
        }
    };
    statement_texts(statement).flat_map(PolicyPattern::variables).filter_map(concern)
}

/// Builds the lint warning for a condition key that does not exist, with the name that was probably
/// meant.
fn unknown_key_concern(key: String) -> LintConcern {
    let nearest = nearest_name(&key, Key::ALL.iter().map(|key| key.text()));
    LintConcern::NoSuchKey { key, nearest }
}

/// Whether a document whose version has no policy variables contains text that looks like one.
fn seems_to_have_variables(document: &PolicyDocument) -> bool {
    !document.has_variables
        && document.statements.iter().flat_map(statement_texts).any(looks_like_variable)
}

/// Whether a literal text in a policy contains `${`, which suggests that its author meant a policy
/// variable.
fn looks_like_variable(text: &PolicyPattern) -> bool {
    matches!(text, PolicyPattern::Fixed(fixed) if fixed.windows(2).any(|two| two == b"${"))
}

/// Converts a policy's wildcard pattern back to text, shortened for a lint message.
fn pattern_for_message(pattern: &[u8]) -> String {
    format!("{:.NAME_CHARS_SHOWN$}", glob::pattern_to_text(pattern))
}

#[cfg(test)]
mod tests;
