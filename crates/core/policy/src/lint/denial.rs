//! Finds a `Deny` that can't hold in a cluster: it matches no request, one of its values is wrong
//! in every cluster, or the caller can avoid it (ADR 0123).
//!
//! Only the form of a value counts, never what exists, because people write a `Deny` before they
//! create its keys. A `Deny` of something that never happens here, such as a call without TLS or
//! from another account, does hold.

mod avoidable;
mod conditions;
mod principals;
mod resources;

use super::{DenyFlaw, PolicySite, RestrictionGap, gaps};
use crate::{
    actions::{Action, ActionSet},
    document::{Effect, PolicyDocument, Statement},
};

/// The actions that a cluster also checks for the other region of a multi-Region key.
const ACTIONS_IN_OTHER_REGIONS: [Action; 3] =
    [Action::CreateKey, Action::TagResource, Action::UpdatePrimaryRegion];

/// Returns why a statement can't hold, if it is such a `Deny`.
pub(super) fn find_gap(
    document: &PolicyDocument,
    statement: &Statement,
    site: PolicySite<'_>,
) -> Option<RestrictionGap> {
    if statement.effect == Effect::Allow {
        return None;
    }
    check(document, statement, site).err()
}

/// Checks each element of a `Deny`. Principals and resources narrow the actions that it can match.
fn check(
    document: &PolicyDocument,
    statement: &Statement,
    site: PolicySite<'_>,
) -> Result<(), RestrictionGap> {
    check_action_names(statement)?;
    let actions = gaps::decided_actions(document, statement);
    // A statement about other AWS services is not taken for a limit of this cluster.
    if actions.is_empty() || resources::are_of_other_services(statement) {
        return Ok(());
    }
    let actions = principals::check(document, statement, actions, site.scope)?;
    let actions = resources::check(document, statement, actions, site)?;
    conditions::check(statement, actions, site.scope)?;
    avoidable::check(document, statement, actions)
}

/// Refuses actions that look like this cluster's, but deny nothing.
fn check_action_names(statement: &Statement) -> Result<(), RestrictionGap> {
    let patterns = &statement.action_patterns;
    let is_ours = |pattern: &str| !ActionSet::matching(pattern).is_empty();
    // `NotAction` excepts all actions, or a resource's policy has only `iam` actions.
    if statement.actions.is_empty() && patterns.list.iter().any(|pattern| is_ours(pattern)) {
        return Err(match patterns.except {
            true => DenyFlaw::new("`NotAction` excepts every action", "list fewer").never_matches(),
            false => RestrictionGap::NoSay,
        });
    }
    // AWS has no such services, so all of their actions are known.
    let is_unknown = |pattern: &str| {
        let service = pattern.split(':').next().unwrap_or_default().to_ascii_lowercase();
        matches!(service.as_str(), "kmip" | "ssh") && !is_ours(pattern)
    };
    match patterns.list.iter().find(|pattern| !patterns.except && is_unknown(pattern)) {
        Some(pattern) => Err(RestrictionGap::for_unknown_action(pattern)),
        None => Ok(()),
    }
}

/// How one item in a list of principals, resources or condition values fits the cluster.
enum ItemFit {
    /// The item can match a request.
    Good,
    /// The item matches nothing here, but can be right for another cluster, or for AWS.
    Elsewhere(DenyFlaw),
    /// The item matches nothing anywhere.
    Malformed(DenyFlaw),
    /// The item can match a request, but not those that its author meant.
    Misleading(DenyFlaw),
}

/// Refuses a list of which no item can match, or which has a mistake. Items for elsewhere may stand
/// beside a good one, because one document often serves several regions.
fn check_items(items: impl IntoIterator<Item = ItemFit>) -> Result<(), RestrictionGap> {
    let mut can_match = false;
    let mut first_mistake = None;
    let mut first_foreign = None;
    for item in items {
        can_match |= matches!(item, ItemFit::Good | ItemFit::Misleading(_));
        match item {
            ItemFit::Good => {}
            ItemFit::Elsewhere(flaw) => first_foreign = first_foreign.or(Some(flaw)),
            ItemFit::Malformed(flaw) | ItemFit::Misleading(flaw) => {
                first_mistake = first_mistake.or(Some(flaw));
            }
        }
    }
    let gap = match can_match {
        true => first_mistake.map(RestrictionGap::MissesSome),
        false => first_mistake.or(first_foreign).map(RestrictionGap::NeverMatches),
    };
    gap.map_or(Ok(()), Err)
}
