//! Decides whether a new policy document is refused, for the cluster, the S3 gateway and `apply`
//! (ADR 0123).
//!
//! Only new or changed statements are refused. The parser never refuses them, because stored
//! documents must keep working.

use super::{
    ArnScope, LintConcern, LintWarning, NeverAppliesReason, RestrictionGap, denial, gaps,
    web_identity,
};
use crate::document::{PolicyDocument, Statement};

/// Where a policy document is stored, which determines the ARNs that it can match.
#[derive(Clone, Copy, Debug)]
pub struct PolicySite<'a> {
    /// The partition, account and region of the cluster.
    pub scope: ArnScope<'a>,
    /// The id of the key or the name of the bucket whose policy this is, if that is known.
    pub owner: Option<&'a str>,
}

impl<'a> From<ArnScope<'a>> for PolicySite<'a> {
    fn from(scope: ArnScope<'a>) -> Self {
        Self { scope, owner: None }
    }
}

/// Which new statements are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalRules {
    /// Only those that AWS refuses too. The emulator has these rules.
    Aws,
    /// Those that the previous release refuses, whose nodes must decide alike during an upgrade.
    PreviousRelease,
    /// Every statement that restricts less than it appears to.
    All,
}

impl RefusalRules {
    /// Returns the rules of an emulator, or else those of a cluster of this release.
    #[must_use]
    pub const fn new(is_emulated: bool) -> Self {
        if is_emulated { Self::Aws } else { Self::All }
    }
}

/// Returns the reason to refuse `document` as a replacement for `before`: its first new or changed
/// statement that restricts less than it appears to.
#[must_use]
pub fn find_refusal_reason(
    document: &PolicyDocument,
    before: Option<&PolicyDocument>,
    site: PolicySite<'_>,
    rules: RefusalRules,
) -> Option<LintWarning> {
    let statements = document.statements.iter().enumerate();
    statements.filter(|(index, _)| document.is_statement_new(*index, before)).find_map(
        |(index, statement)| {
            let concern = find_refused_concern(document, statement, site, rules)?;
            Some(LintWarning { statement: Some(index), concern })
        },
    )
}

impl PolicyDocument {
    /// Whether the statement at `index` is absent from the earlier document `before`.
    #[must_use]
    pub fn is_statement_new(&self, index: usize, before: Option<&Self>) -> bool {
        let statement = self.statements.get(index).zip(before);
        !statement.is_some_and(|(statement, before)| before.statements.contains(statement))
    }
}

/// Returns why a statement would be refused if it were new.
pub(super) fn find_refused_concern(
    document: &PolicyDocument,
    statement: &Statement,
    site: PolicySite<'_>,
    rules: RefusalRules,
) -> Option<LintConcern> {
    let basic_gap = || gaps::find_restriction_gap(document, statement, site.owner);
    let denial_gap = || denial::find_gap(document, statement, site);
    let gap = match rules {
        RefusalRules::Aws => web_identity::find_open_trust_gap(document, statement)
            .filter(|gap| matches!(gap, RestrictionGap::SharedIssuer { .. })),
        RefusalRules::PreviousRelease => basic_gap(),
        RefusalRules::All if let Some(operator) = &statement.empty_operator => {
            return Some(LintConcern::EmptyCondition { operator: operator.to_string() });
        }
        RefusalRules::All => match basic_gap() {
            // The closer look also says which resource was probably meant.
            Some(gap @ RestrictionGap::Deny(NeverAppliesReason::Resource(_))) => {
                denial_gap().or(Some(gap))
            }
            Some(gap) => Some(gap),
            None => {
                denial_gap().or_else(|| web_identity::find_unnamed_holders(document, statement))
            }
        },
    };
    gap.map(LintConcern::WiderThanItReads)
}
