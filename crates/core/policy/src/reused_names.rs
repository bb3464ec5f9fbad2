//! Handles policies that name a user or role that has since been deleted, so that its name can be
//! reused (ADR 0075).
//!
//! A name is bound to one principal only where it favours that principal: in an `Allow`, or in the
//! `NotPrincipal` of a `Deny`. A `Deny` for a name applies to everybody who ever has that name.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::{
    document::{Effect, PolicyDocument, Statement},
    principal::{PolicyCaller, PrincipalPattern},
};

impl Statement {
    /// Whether being named in the statement benefits a principal: it is an `Allow`, or a `Deny`
    /// with `NotPrincipal`.
    fn benefits_named_principals(&self) -> bool {
        self.principals.as_ref().is_some_and(|who| who.except || self.effect == Effect::Allow)
    }
}

impl PolicyDocument {
    /// Returns the document as it applies to a caller who got its name after the document was
    /// written, so that no statement favours that name. Returns `None` if nothing changes.
    #[must_use]
    pub fn without_favours_for(&self, caller: PolicyCaller<'_>) -> Option<Self> {
        let is_caller = |principal: &PrincipalPattern| {
            matches!(principal, PrincipalPattern::Arn(_))
                && principal.match_caller(caller).is_some()
        };
        let favours = |statement: &Statement| {
            statement.benefits_named_principals()
                && statement.principals.iter().flat_map(|who| &who.list).any(is_caller)
        };
        if !self.statements.iter().any(favours) {
            return None;
        }
        let mut document = self.clone();
        let favouring = document.statements.iter_mut().filter(|statement| favours(statement));
        for who in favouring.filter_map(|statement| statement.principals.as_mut()) {
            who.list = who.list.iter().filter(|principal| !is_caller(principal)).cloned().collect();
        }
        Some(document)
    }

    /// Returns the first principal id that the document has in place of a deleted principal's ARN.
    /// A document with such an id must not be stored.
    #[must_use]
    pub fn deleted_principal(&self) -> Option<&str> {
        self.principal_arns().find(|arn| !arn.starts_with("arn:"))
    }
}

/// Rewrites the JSON of a valid document so that favoured principals whose ARN is in `ids` are
/// shown by their id.
#[must_use]
pub fn with_principal_ids(text: &str, ids: &BTreeMap<&str, String>) -> String {
    let mut document = crate::policy_json(text);
    let mut is_changed = false;
    for statement in one_or_many(document.get_mut("Statement")) {
        let json_pointer =
            if statement["Effect"] == "Allow" { "/Principal/AWS" } else { "/NotPrincipal/AWS" };
        for principal in one_or_many(statement.pointer_mut(json_pointer)) {
            if let Some(id) = principal.as_str().and_then(|arn| ids.get(arn)) {
                *principal = id.as_str().into();
                is_changed = true;
            }
        }
    }
    if is_changed { document.to_string() } else { text.to_owned() }
}

/// Returns a policy's JSON element as a list, whether it is an array, a single value or absent.
pub(crate) fn one_or_many(value: Option<&mut Value>) -> &mut [Value] {
    match value {
        Some(Value::Array(all)) => all,
        Some(one) => std::slice::from_mut(one),
        None => &mut [],
    }
}
