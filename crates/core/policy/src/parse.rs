//! Parses policy documents in the JSON format of AWS IAM.
//!
//! Source: the IAM User Guide's pages on policy grammar and elements. Unknown elements are refused,
//! because a misspelt `Condition` would otherwise allow more than its author intended.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    actions::{Action, ActionSet},
    condition::Condition,
    document::{Effect, NegatableList, PolicyDocument, PolicyKind, Statement},
    error::{PolicyParseError, PolicyProblem, nearest_name},
    json::StrictJson,
    limits::{NAME_CHARS_SHOWN, TEXT_BYTES_MAX},
    operator::ConditionOperator,
    principal::PrincipalPattern,
    text::{PatternSyntax, PolicyPattern},
};

/// The members of a JSON object in a policy document, by name.
type StrictJsonObject = BTreeMap<String, StrictJson>;

/// The only names that are allowed at the top level of a policy's JSON.
const DOCUMENT_ELEMENTS: [&str; 3] = ["Version", "Id", "Statement"];
/// The only names that are allowed in the JSON of a policy statement.
const STATEMENT_ELEMENTS: [&str; 9] = [
    "Sid",
    "Effect",
    "Principal",
    "NotPrincipal",
    "Action",
    "NotAction",
    "Resource",
    "NotResource",
    "Condition",
];

impl PolicyDocument {
    /// Parses and validates a policy document. A byte-order mark and Windows line endings are
    /// accepted.
    ///
    /// # Errors
    ///
    /// [`PolicyParseError`], which says where the problem is and how to fix it. A document that
    /// exceeds AWS's size limits is refused before it is parsed.
    pub fn parse(kind: PolicyKind, text: &[u8]) -> Result<Self, PolicyParseError> {
        let too_long = |size, max, unit| Err(PolicyProblem::TooLong { size, max, unit }.into());
        let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text);
        if text.len() > TEXT_BYTES_MAX {
            return too_long(text.len(), TEXT_BYTES_MAX, "bytes");
        }
        let text = std::str::from_utf8(text).map_err(|_| PolicyProblem::NotUtf8)?;
        let (size, unit) = match kind {
            PolicyKind::Key | PolicyKind::Bucket => (text.len(), "bytes"),
            _ => (count_significant_chars(text), "characters"),
        };
        if size > kind.size_max() {
            return too_long(size, kind.size_max(), unit);
        }
        let json = StrictJson::parse(text)?;
        let document = expect_object(&json)?;
        check_known_elements(document, "element of a document", &DOCUMENT_ELEMENTS)?;
        let has_variables = match document.get("Version") {
            None => false,
            Some(version) => version_has_variables(version).map_err(|it| it.within("Version"))?,
        };
        let id = document.get("Id").map(expect_string).transpose().map_err(|it| it.within("Id"))?;
        let statements =
            document.get("Statement").ok_or(PolicyProblem::Missing { element: "Statement" })?;
        let statements = match statements {
            StrictJson::List(list) if list.is_empty() => Err(PolicyProblem::Empty.into()),
            StrictJson::List(list) => (list.iter().enumerate())
                .map(|(at, json)| {
                    parse_statement(kind, json, has_variables).map_err(|error| error.at_index(at))
                })
                .collect::<Result<Vec<_>, _>>(),
            one => parse_statement(kind, one, has_variables).map(|statement| vec![statement]),
        };
        let statements = statements.and_then(|statements| {
            check_unique_sids(kind, &statements)?;
            Ok(statements)
        });
        let mut statements = statements.map_err(|error| error.within("Statement"))?;
        let is_team_policy = crate::waiver::restrict_statements(kind, &mut statements);
        let actions =
            statements.iter().fold(ActionSet::default(), |all, one| all.union(one.actions));
        let id = id.map(Into::into);
        Ok(Self {
            kind,
            id,
            statements: statements.into(),
            actions,
            size,
            has_variables,
            is_team_policy,
        })
    }
}

/// Counts the characters of a document, excluding the white space between JSON tokens.
fn count_significant_chars(text: &str) -> usize {
    let (mut quoted, mut escaped, mut count) = (false, false, 0);
    for character in text.chars() {
        count += usize::from(quoted || !character.is_ascii_whitespace());
        match character {
            _ if escaped => escaped = false,
            '\\' if quoted => escaped = true,
            '"' => quoted = !quoted,
            _ => {}
        }
    }
    count
}

/// Parses the `Version` element, and returns whether that version has policy variables. Only
/// `2012-10-17` does. A document without a version counts as `2008-10-17`.
fn version_has_variables(json: &StrictJson) -> Result<bool, PolicyParseError> {
    match expect_string(json)? {
        "2012-10-17" => Ok(true),
        "2008-10-17" => Ok(false),
        other => Err(unknown_name_problem("version", other, &["2012-10-17"]).into()),
    }
}

/// Parses one statement of a policy's JSON, and checks that its elements are allowed in this kind
/// of policy.
fn parse_statement(
    kind: PolicyKind,
    json: &StrictJson,
    variables: bool,
) -> Result<Statement, PolicyParseError> {
    let object = expect_object(json)?;
    check_known_elements(object, "element of a statement", &STATEMENT_ELEMENTS)?;
    let sid = object.get("Sid").map(|json| parse_sid(kind, json)).transpose();
    let sid = sid.map_err(|error| error.within("Sid"))?;
    let effect = object.get("Effect").ok_or(PolicyProblem::Missing { element: "Effect" })?;
    let effect = self::parse_effect(effect).map_err(|error| error.within("Effect"))?;

    let missing = |element| PolicyParseError::from(PolicyProblem::Missing { element });
    let principals = parse_negatable(object, "Principal", "NotPrincipal", parse_principals)?;
    let principals = match principals {
        Some(_) if !kind.is_resource_based() => {
            let element = present_element(object, "Principal", "NotPrincipal");
            return Err(PolicyProblem::NotHere { element, kind }.into());
        }
        Some(NegatableList { except: true, .. }) if kind == PolicyKind::Trust => {
            return Err(PolicyProblem::NotHere { element: "NotPrincipal", kind }.into());
        }
        Some(NegatableList { except: true, .. }) if effect == Effect::Allow => {
            return Err(PolicyProblem::AllowNotPrincipal.into());
        }
        None if kind.is_resource_based() => return Err(missing("Principal")),
        principals => principals,
    };

    let action_patterns = parse_negatable(object, "Action", "NotAction", |json| {
        parse_strings(json, parse_action_pattern)
    })?;
    let action_patterns = action_patterns.ok_or_else(|| missing("Action"))?;
    let actions = expand_actions(
        &action_patterns,
        effect,
        principals.as_ref().filter(|_| kind == PolicyKind::Key),
    );
    let actions = if kind.is_resource_based() { actions.without_iam() } else { actions };

    let resource = |text: &str| parse_resource(text, variables);
    let resources =
        parse_negatable(object, "Resource", "NotResource", |json| parse_strings(json, resource))?;
    match (&resources, kind) {
        (Some(_), PolicyKind::Trust) => {
            let element = present_element(object, "Resource", "NotResource");
            return Err(PolicyProblem::NotHere { element, kind }.into());
        }
        (None, PolicyKind::Trust) | (Some(_), _) => {}
        (None, _) => return Err(missing("Resource")),
    }
    let conditions =
        object.get("Condition").map(|json| parse_conditions(json, variables)).transpose();
    let conditions = conditions.map_err(|error| error.within("Condition"))?.unwrap_or_default();
    Ok(Statement {
        sid,
        effect,
        principals,
        actions,
        action_patterns,
        resources,
        conditions: conditions.into(),
        empty_operator: object.get("Condition").and_then(find_empty_operator),
    })
}

/// Returns the first operator in a statement's `Condition` block that has no condition key.
fn find_empty_operator(json: &StrictJson) -> Option<Box<str>> {
    let is_empty = |keys: &StrictJson| expect_object(keys).is_ok_and(BTreeMap::is_empty);
    let (name, _) = expect_object(json).ok()?.iter().find(|(_, keys)| is_empty(keys))?;
    Some(name.as_str().into())
}

/// Expands a statement's action patterns into a set of actions. `key_policy_principals` is set only
/// for a statement in a key policy.
fn expand_actions(
    patterns: &NegatableList<Box<str>>,
    effect: Effect,
    key_policy_principals: Option<&NegatableList<PrincipalPattern>>,
) -> ActionSet {
    let is_limited = |pattern: &str| {
        effect == Effect::Allow
            && !patterns.except
            && pattern.split(':').next().is_some_and(|it| it.contains(['*', '?']))
    };
    let named = patterns.list.iter().map(|pattern| match ActionSet::matching(pattern) {
        all if is_limited(pattern) => all.without_must_be_named(),
        all => all,
    });
    let is_forbidden = (effect == Effect::Deny) != patterns.except;
    let mut actions =
        match named.fold(ActionSet::default(), ActionSet::union).with_iam(is_forbidden) {
            named if !patterns.except => named,
            named if effect == Effect::Allow => named.complement().without_must_be_named(),
            named => named.complement(),
        };
    // A key policy that denies all of `kms:*`, or delegates it to the account's policies, means
    // every key operation, including SSH certificates.
    let delegates = |principals: &NegatableList<PrincipalPattern>| {
        principals.list.iter().all(|it| matches!(it, PrincipalPattern::Account(_)))
    };
    if key_policy_principals
        .is_some_and(|principals| effect == Effect::Deny || delegates(principals))
        && !patterns.except
        && actions.union(ActionSet::matching("kms:*")) == actions
    {
        actions.insert(Action::SignSshCertificate);
    }
    actions
}

/// Returns the name of whichever of the two elements the statement has.
fn present_element(
    object: &StrictJsonObject,
    plain: &'static str,
    except: &'static str,
) -> &'static str {
    if object.contains_key(plain) { plain } else { except }
}

/// Parses an element or its negated form, such as `Action` or `NotAction`. Returns `None` if the
/// statement has neither.
fn parse_negatable<T>(
    object: &StrictJsonObject,
    plain: &'static str,
    except: &'static str,
    read: impl Fn(&StrictJson) -> Result<Vec<T>, PolicyParseError>,
) -> Result<Option<NegatableList<T>>, PolicyParseError> {
    let (name, json) = match (object.get(plain), object.get(except)) {
        (Some(_), Some(_)) => return Err(PolicyProblem::Both(plain, except).into()),
        (Some(json), None) => (plain, json),
        (None, Some(json)) => (except, json),
        (None, None) => return Ok(None),
    };
    let list = read(json).map_err(|error| error.within(name))?.into();
    Ok(Some(NegatableList { except: name == except, list }))
}

/// Parses a policy statement's `Sid` label. Outside resource-based policies, it can have only
/// letters and digits.
fn parse_sid(kind: PolicyKind, json: &StrictJson) -> Result<Box<str>, PolicyParseError> {
    let sid = expect_string(json)?;
    if !kind.is_resource_based() && !sid.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(PolicyProblem::Sid { kind }.into());
    }
    Ok(sid.into())
}

/// Refuses duplicate `Sid`s in identity-based policies, as AWS does.
fn check_unique_sids(kind: PolicyKind, statements: &[Statement]) -> Result<(), PolicyParseError> {
    let mut seen = BTreeSet::new();
    for (at, statement) in statements.iter().enumerate() {
        let Some(sid) = statement.sid.as_deref().filter(|sid| !sid.is_empty()) else { continue };
        if !seen.insert(sid) && !kind.is_resource_based() {
            return Err(PolicyParseError::from(PolicyProblem::SameSid {
                sid: truncate_for_message(sid),
            })
            .at_index(at));
        }
    }
    Ok(())
}

/// Parses a policy statement's `Effect`, which must be `Allow` or `Deny`.
fn parse_effect(json: &StrictJson) -> Result<Effect, PolicyParseError> {
    match expect_string(json)? {
        "Allow" => Ok(Effect::Allow),
        "Deny" => Ok(Effect::Deny),
        other => Err(unknown_name_problem("effect", other, &["Allow", "Deny"]).into()),
    }
}

/// Parses a policy statement's `Principal` or `NotPrincipal`: `*`, or an object that lists
/// principals by kind.
fn parse_principals(json: &StrictJson) -> Result<Vec<PrincipalPattern>, PolicyParseError> {
    let StrictJson::Object(kinds) = json else {
        return match json {
            StrictJson::Text(text) if text == "*" => Ok(vec![PrincipalPattern::Everyone]),
            _ => {
                Err(PolicyProblem::Type { expected: "`*`, or an object: {\"AWS\": \"…\"}" }.into())
            }
        };
    };
    if kinds.is_empty() {
        return Err(PolicyProblem::Empty.into());
    }
    let mut all = Vec::new();
    for (kind, json) in kinds {
        let some = parse_strings(json, |text| PrincipalPattern::parse(kind, text));
        all.extend(some.map_err(|error| error.within(kind))?);
    }
    Ok(all)
}

/// Parses `*` or `service:action`. Only the action's name can contain wildcards.
fn parse_action_pattern(text: &str) -> Result<Box<str>, PolicyProblem> {
    let valid = |name: &str, more: &str| {
        let valid = |c: char| c.is_ascii_alphanumeric() || more.contains(c);
        !name.is_empty() && name.chars().all(valid)
    };
    let parts = text.split_once(':');
    if text == "*" || text == "*:*" || parts.is_some_and(|(a, b)| valid(a, "-") && valid(b, "*?")) {
        return Ok(text.into());
    }
    Err(PolicyProblem::Action { action: truncate_for_message(text) })
}

/// Parses one value of a policy statement's `Resource` or `NotResource`: `*`, or an ARN pattern.
fn parse_resource(text: &str, variables: bool) -> Result<PolicyPattern, PolicyProblem> {
    if text != "*" && !text.starts_with("arn:") {
        return Err(PolicyProblem::Resource { resource: truncate_for_message(text) });
    }
    let before = text.split_once("${").filter(|_| variables).map(|(before, _)| before);
    if before.is_some_and(|before| before.matches(':').count() < 5) {
        return Err(PolicyProblem::EarlyVariable);
    }
    PolicyPattern::parse(text, PatternSyntax { wildcards: true, variables })
}

/// Parses a policy statement's `Condition` block into one condition for each operator and key.
fn parse_conditions(
    json: &StrictJson,
    variables: bool,
) -> Result<Vec<Condition>, PolicyParseError> {
    let mut conditions = Vec::new();
    for (name, json) in expect_object(json)? {
        let operator = ConditionOperator::parse(name)?;
        for (key, json) in expect_object(json).map_err(|error| error.within(name))? {
            let condition = Condition::parse(operator, key, json, variables);
            conditions.push(condition.map_err(|error| error.within(key).within(name))?);
        }
    }
    Ok(conditions)
}

/// Returns the members of a JSON value in a policy, or a parse error if it is not an object.
fn expect_object(json: &StrictJson) -> Result<&StrictJsonObject, PolicyParseError> {
    match json {
        StrictJson::Object(object) => Ok(object),
        _ => Err(PolicyProblem::Type { expected: "an object: {…}" }.into()),
    }
}

/// Returns the text of a JSON value in a policy, or a parse error if it is not a string.
fn expect_string(json: &StrictJson) -> Result<&str, PolicyParseError> {
    match json {
        StrictJson::Text(text) => Ok(text),
        _ => Err(PolicyProblem::Type { expected: "a text" }.into()),
    }
}

/// Parses a string, or a non-empty list of strings, with `read`.
fn parse_strings<T>(
    json: &StrictJson,
    read: impl Fn(&str) -> Result<T, PolicyProblem>,
) -> Result<Vec<T>, PolicyParseError> {
    let one = |json| expect_string(json).and_then(|text| Ok(read(text)?));
    match json {
        StrictJson::List(list) if list.is_empty() => Err(PolicyProblem::Empty.into()),
        StrictJson::List(list) => (list.iter().enumerate())
            .map(|(at, json)| one(json).map_err(|error| error.at_index(at)))
            .collect(),
        StrictJson::Text(_) => Ok(vec![one(json)?]),
        _ => Err(PolicyProblem::Type { expected: "a text or a list of texts" }.into()),
    }
}

/// Refuses an object with any element that is not in `names`.
fn check_known_elements(
    object: &StrictJsonObject,
    what: &'static str,
    names: &[&'static str],
) -> Result<(), PolicyParseError> {
    match object.keys().find(|name| !names.contains(&name.as_str())) {
        Some(other) => Err(unknown_name_problem(what, other, names).into()),
        None => Ok(()),
    }
}

/// Builds the parse error for an unknown element, version or effect in a policy, with the name that
/// was probably meant.
fn unknown_name_problem(what: &'static str, name: &str, names: &[&'static str]) -> PolicyProblem {
    PolicyProblem::NoSuch {
        what,
        name: truncate_for_message(name),
        nearest: nearest_name(name, names.iter().copied()),
    }
}

/// Truncates a text from the document for use in an error message.
fn truncate_for_message(text: &str) -> String {
    text.chars().take(NAME_CHARS_SHOWN).collect()
}
