//! The lint for conditions whose meaning depends on who currently has a name.

use super::{LintConcern, LintWarning};
use crate::{
    condition::{Condition, ExpectedValues},
    document::PolicyDocument,
    glob::{self, StepBudget},
    keys::Key,
    text::PolicyPattern,
};

/// Returns a warning for each statement with a condition that matches the user or role `arn` by
/// name. Unlike `Principal`, such a condition can't distinguish it from an earlier principal with
/// the same name.
#[must_use]
pub fn lint_conditions_on_name(document: &PolicyDocument, arn: &str) -> Vec<LintWarning> {
    let name = arn.rsplit('/').next().unwrap_or_default();
    let matches = |condition: &Condition| {
        let value = match condition.key {
            Key::Username if arn.contains(":user/") => name,
            Key::PrincipalArn => arn,
            _ => return false,
        };
        let (ExpectedValues::Text(_, texts) | ExpectedValues::Arn(texts)) = &condition.expected
        else {
            return false;
        };
        texts.iter().any(|text| match text {
            PolicyPattern::Fixed(pattern) => {
                pattern.eq_ignore_ascii_case(value.as_bytes())
                    || glob::matches(pattern, value.as_bytes(), &StepBudget::default())
                        .unwrap_or(true)
            }
            PolicyPattern::Template(_) => false,
        })
    };
    let statements = document.statements.iter().enumerate();
    let matching = statements.filter(|(_, statement)| statement.conditions.iter().any(matches));
    matching
        .map(|(index, _)| LintWarning {
            statement: Some(index),
            concern: LintConcern::ReusedName { name: name.to_owned() },
        })
        .collect()
}
